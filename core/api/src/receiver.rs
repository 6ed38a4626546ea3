//! Finds the part of a receiver's address that may be shown. Its login and its path may be secrets.

use tonic::codegen::http::uri::Authority;

pub const EMPTY_KEY: &str = "the key is empty; create one with `echo whsec_$(openssl rand -base64 32) > FILE`";

/// Whether everybody could sign with this key of a webhook.
pub fn is_empty_key(key: &[u8]) -> bool {
    matches!(key.trim_ascii(), b"" | b"whsec_")
}

/// No text repeats a part of the address.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("it must start with https:// or http://")]
    NoScheme,
    #[error("it must be a single line without spaces")]
    Blank,
    #[error("it has no valid host")]
    NoHost,
    #[error("its port is not a number up to 65535")]
    Port,
}

/// The host of the address, with the port if it names one. It copies nothing else, so nothing else has to be wiped.
pub fn host(address: &str) -> Result<String, AddressError> {
    let (scheme, rest) = address.split_once("://").ok_or(AddressError::NoScheme)?;
    if !["https", "http"].iter().any(|known| scheme.eq_ignore_ascii_case(known)) {
        return Err(AddressError::NoScheme);
    }
    if rest.contains(char::is_whitespace) {
        return Err(AddressError::Blank);
    }
    let before_path = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let after_login = before_path.rsplit('@').next().unwrap_or_default().trim_end_matches(':');
    let authority = Authority::try_from(after_login).map_err(|_| AddressError::NoHost)?;
    if authority.host().is_empty() {
        return Err(AddressError::NoHost);
    }
    if authority.host() != after_login && authority.port_u16().is_none() {
        return Err(AddressError::Port);
    }
    Ok(after_login.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_has_no_login_and_no_path() {
        for (address, expected) in [
            ("https://chat.example/services/T0/token", "chat.example"),
            ("HTTP://ada:p@ss@127.0.0.1:9093?key=a@b", "127.0.0.1:9093"),
            ("http://[::1]:9093#token", "[::1]:9093"),
            ("http://[::1]", "[::1]"),
            ("https://chat.example:/", "chat.example"),
        ] {
            assert_eq!(host(address).as_deref(), Ok(expected), "{address}");
        }
    }

    #[test]
    fn each_mistake_has_its_cause() {
        for (address, expected) in [
            ("chat.example/token", AddressError::NoScheme),
            ("ftp://chat.example", AddressError::NoScheme),
            ("https://chat.example/a\nb", AddressError::Blank),
            ("https:///token", AddressError::NoHost),
            ("https://ada@:9093", AddressError::NoHost),
            ("https://chat.example:99999/", AddressError::Port),
            ("https://ada:pass/word@chat.example", AddressError::Port),
        ] {
            assert_eq!(host(address), Err(expected), "{address}");
        }
    }
}
