//! Validates the address and the signing key of an alert receiver. Only the host of the address may be displayed,
//! because the credentials and the path in the address may be secret.

use tonic::codegen::http::uri::Authority;

pub const EMPTY_KEY: &str = "the key is empty; create one with `echo whsec_$(openssl rand -base64 32) > FILE`";

/// Returns whether the signing key of a webhook is empty, so that anybody could sign requests with it.
pub fn is_empty_key(key: &[u8]) -> bool {
    matches!(key.trim_ascii(), b"" | b"whsec_")
}

/// Why a receiver's address is invalid. The messages never quote the address, because it may contain secrets.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("it must start with https:// or http://")]
    NoScheme,
    #[error("it must be a single line without spaces")]
    Whitespace,
    #[error("it has no valid host")]
    NoHost,
    #[error("its port is not a number up to 65535")]
    Port,
}

/// Validates the address, and returns its host, including the port if there is one. No other part of the address is
/// copied, so this function leaves no secret behind that would have to be wiped.
pub fn host(address: &str) -> Result<String, AddressError> {
    let (scheme, after_scheme) = address.split_once("://").ok_or(AddressError::NoScheme)?;
    if !scheme.eq_ignore_ascii_case("https") && !scheme.eq_ignore_ascii_case("http") {
        return Err(AddressError::NoScheme);
    }
    if after_scheme.contains(char::is_whitespace) {
        return Err(AddressError::Whitespace);
    }

    let before_path = after_scheme.split(['/', '?', '#']).next().unwrap_or_default();
    let after_credentials = before_path.rsplit('@').next().unwrap_or_default();
    let host_and_port = after_credentials.trim_end_matches(':');

    let authority = Authority::try_from(host_and_port).map_err(|_| AddressError::NoHost)?;
    if authority.host().is_empty() {
        return Err(AddressError::NoHost);
    }
    let has_port = authority.host() != host_and_port;
    if has_port && authority.port_u16().is_none() {
        return Err(AddressError::Port);
    }
    Ok(host_and_port.to_owned())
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
            ("https://chat.example/a\nb", AddressError::Whitespace),
            ("https:///token", AddressError::NoHost),
            ("https://ada@:9093", AddressError::NoHost),
            ("https://chat.example:99999/", AddressError::Port),
            ("https://ada:pass/word@chat.example", AddressError::Port),
        ] {
            assert_eq!(host(address), Err(expected), "{address}");
        }
    }
}
