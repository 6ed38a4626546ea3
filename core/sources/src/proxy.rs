//! Finds the proxy that the environment sets for an address, and opens a tunnel through it.

use std::error::Error;
use std::io;

use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::{ServiceExt, service_fn};

use crate::SourceError;
use crate::http_client::{self, is_local};

/// Returns the proxy for an address, or `None` if the request goes directly to the server.
///
/// The environment variables are read as curl reads them, so `http_proxy` counts only in lower case. If the configured
/// proxy cannot be used, this fails rather than letting the request bypass the proxy.
pub(crate) fn find(
    address: &Uri,
    read_variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Intercept>, SourceError> {
    let is_https = address.scheme_str() == Some("https");
    let variable_names: &[&str] = if is_https { &["https_proxy", "HTTPS_PROXY"] } else { &["http_proxy"] };
    let proxy_url = variable_names.iter().find_map(|name| read_variable(name)).unwrap_or_default();
    if proxy_url.is_empty() {
        return Ok(None);
    }

    let no_proxy = ["no_proxy", "NO_PROXY"].into_iter().find_map(read_variable).unwrap_or_default();
    if address.host().is_some_and(is_local) || is_excluded(address, &no_proxy) {
        return Ok(None);
    }

    let variable_name = variable_names[0]; // Errors always use the name in lower case.
    match Matcher::builder().all(escape_at_signs(&proxy_url)).build_lossy().intercept(address) {
        Some(proxy) if proxy.uri().scheme_str() == Some("http") => Ok(Some(proxy)),
        Some(_) => Err(format!("{variable_name} is not an http:// proxy; no other kind is supported").into()),
        None => Err(format!("{variable_name} is not the address of a proxy").into()),
    }
}

/// Whether the value of `no_proxy` lists this address.
fn is_excluded(address: &Uri, no_proxy: &str) -> bool {
    // Unlike curl, hyper's matcher accepts neither spaces as separators nor brackets around IPv6 addresses.
    let mut exclusions = no_proxy.replace(' ', ",").replace(['[', ']'], "");
    if exclusions.split(',').any(|entry| entry == "*") {
        // In curl, `*` excludes every host from the proxy. In hyper's matcher it covers only host names, so add ranges
        // for all IPv4 and IPv6 addresses.
        "*,0.0.0.0/0,::/0".clone_into(&mut exclusions);
    }
    // Only the matcher's handling of `no_proxy` is wanted here. It needs some proxy for that, so give it a dummy.
    Matcher::builder().all("http://proxy").no(exclusions).build_lossy().intercept(address).is_none()
}

/// Escapes every `@` in a proxy's URL except the last. hyper's matcher would end the credentials at the first `@`,
/// which may be a part of the password.
fn escape_at_signs(proxy_url: &str) -> String {
    let count_in_credentials = proxy_url.matches('@').count().saturating_sub(1);
    proxy_url.replacen('@', "%40", count_in_credentials)
}

/// Opens a connection to the proxy itself.
pub(crate) async fn connect(proxy: &Uri) -> Result<TcpStream, SourceError> {
    http_client::connect(proxy.host().unwrap_or_default(), http_client::port_of(proxy, 80)?).await
}

/// Opens a connection to `address` through the proxy, with an HTTP `CONNECT` request.
pub(crate) async fn tunnel(proxy: &Intercept, address: &Uri) -> Result<TcpStream, SourceError> {
    let connector = service_fn(|proxy: Uri| async move { Ok::<_, io::Error>(TokioIo::new(connect(&proxy).await?)) });
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }

    match tunnel.oneshot(address.clone()).await {
        Ok(stream) => Ok(stream.into_inner()),
        Err(error) => {
            let cause = error.source().unwrap_or(&error);
            let proxy_host = proxy.uri().host().unwrap_or_default();
            let host = address.host().unwrap_or_default();
            Err(SourceError::unavailable(format!("the proxy {proxy_host} cannot connect to {host}: {cause}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// The URL of the proxy for a host, in an environment that has only these variables.
    fn proxy_for(host: &str, is_secure: bool, variables: &[(&str, &str)]) -> Result<Option<String>, SourceError> {
        let read_variable = |name: &str| {
            let (_, value) = variables.iter().find(|(variable, _)| *variable == name)?;
            Some((*value).to_owned())
        };
        let address = format!("{}://{host}/", if is_secure { "https" } else { "http" });
        let proxy = find(&address.parse().unwrap(), &read_variable)?;
        Ok(proxy.map(|proxy| proxy.uri().to_string()))
    }

    #[test]
    fn the_proxy_is_read_from_the_environment() {
        let one = ("HTTPS_PROXY", "proxy:3128");
        assert_eq!(proxy_for("vault.corp", true, &[one]), Ok(Some("http://proxy:3128/".into())));
        for (host, is_secure, direct) in [
            ("127.0.0.1", true, ""),
            ("vault.corp", false, ""),
            ("vault.corp", true, "corp"),
            ("vault.corp", true, "a, .corp"),
            ("vault.corp", true, "*"),
            ("10.1.2.3", true, "corp,10.0.0.0/8"),
            ("10.1.2.3", true, "10.1.2.3"),
            ("10.1.2.3", true, "*"),
            ("10.1.2.3", true, "0.0.0.0/0"),
            ("[fd00::1]", true, "corp fd00::/8"),
            ("[fd00::1]", true, "[fd00::1]"),
        ] {
            assert_eq!(proxy_for(host, is_secure, &[one, ("NO_PROXY", direct)]), Ok(None), "{host} {direct}");
        }
        for (host, direct) in [
            ("vault.corp", "orp"),
            ("127.corp", ""),
            ("11.1.2.3", "10.0.0.0/8"),
            ("10.1.2.3", "2.3"),
            ("10.1.2.3", "10.0.0.0/x"),
            ("10.1.2.3", "::/0"),
            ("[fe00::1]", "fd00::/8"),
        ] {
            let proxy = proxy_for(host, true, &[one, ("NO_PROXY", direct)]);
            assert!(proxy.is_ok_and(|proxy| proxy.is_some()), "{host} {direct}");
        }
        assert!(proxy_for("vault.corp", true, &[("https_proxy", "socks5://p")]).is_err());
        assert!(proxy_for("vault.corp", true, &[("https_proxy", "ftp://p")]).is_err());
        assert_eq!(proxy_for("vault.corp", true, &[("https_proxy", "socks5://p"), ("no_proxy", "corp")]), Ok(None));
    }

    #[tokio::test]
    async fn a_tunnel_is_opened_with_the_login_of_the_proxy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: Uri = "https://vault.corp:8200/v1".parse().unwrap();
        for (password, status, expected) in [
            ("p%40ss", "200 OK", Ok(7)),
            ("p@ss", "407 Proxy Authentication Required", Err("proxy authorization required")),
        ] {
            let named = format!("http://ada:{password}@{}", listener.local_addr().unwrap());
            let proxy = find(&address, &|name| (name == "https_proxy").then(|| named.clone())).unwrap().unwrap();
            let server = async {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n") {
                    assert_ne!(stream.read_line(&mut request).await.unwrap(), 0);
                }
                stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await.unwrap();
                (request, stream.read_u8().await.ok())
            };
            let client = async {
                tunnel(&proxy, &address).await?.write_u8(7).await.unwrap();
                Ok::<_, SourceError>(())
            };
            let ((request, received), sent) = tokio::join!(server, client);
            assert!(request.starts_with("CONNECT vault.corp:8200 ") && request.contains("Basic YWRhOnBAc3M="));
            match expected {
                Ok(byte) => assert_eq!(received, Some(byte)),
                Err(why) => assert!(sent.unwrap_err().text.ends_with(why)),
            }
        }
    }
}
