//! Chooses the proxy that the environment names for an address, and opens a tunnel through it.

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

/// Reads the environment like curl, which accepts `http_proxy` only in lower case. A proxy that cannot be used is an
/// error, so that no request goes around it.
pub(crate) fn of(address: &Uri, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Intercept>, SourceError> {
    let set = |names: &[&str]| names.iter().find_map(|name| variable(name)).filter(|text| !text.is_empty());
    let is_secure = address.scheme_str() == Some("https");
    let names: &[&str] = if is_secure { &["https_proxy", "HTTPS_PROXY"] } else { &["http_proxy"] };
    let Some(proxy) = set(names) else { return Ok(None) };
    // The matcher ends the login at the first `@`, which may belong to the password.
    let proxy = proxy.replacen('@', "%40", proxy.matches('@').count().saturating_sub(1));
    // It also knows neither blanks nor brackets in this list, and its `*` covers only names.
    let direct = set(&["no_proxy", "NO_PROXY"]).unwrap_or_default().replace(' ', ",").replace(['[', ']'], "");
    let direct = if direct.split(',').any(|entry| entry == "*") { "*,0.0.0.0/0,::/0".to_owned() } else { direct };
    let through = |proxy: &str, direct: &str| Matcher::builder().all(proxy).no(direct).build().intercept(address);
    if address.host().is_some_and(is_local) || through("http://proxy", &direct).is_none() {
        return Ok(None);
    }
    match through(&proxy, "") {
        Some(proxy) if proxy.uri().scheme_str() == Some("http") => Ok(Some(proxy)),
        Some(_) => Err(format!("{} is not an http:// proxy; no other kind is supported", names[0]).into()),
        None => Err(format!("{} is not the address of a proxy", names[0]).into()),
    }
}

pub(crate) async fn connect(proxy: &Uri) -> Result<TcpStream, SourceError> {
    http_client::connect(proxy.host().unwrap_or_default(), http_client::port_of(proxy, 80)?).await
}

pub(crate) async fn tunnel(proxy: &Intercept, address: &Uri) -> Result<TcpStream, SourceError> {
    let connector = service_fn(|proxy: Uri| async move { Ok::<_, io::Error>(TokioIo::new(connect(&proxy).await?)) });
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
    if let Some(login) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(login.clone());
    }
    let opened = tunnel.oneshot(address.clone()).await;
    opened.map(TokioIo::into_inner).map_err(|error| {
        let why = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        let proxy = proxy.uri().host().unwrap_or_default();
        let host = address.host().unwrap_or_default();
        SourceError::unavailable(format!("the proxy {proxy} cannot connect to {host}: {why}"))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn the_proxy_is_read_from_the_environment() {
        let of = |host: &str, is_secure: bool, set: &[(&str, &str)]| {
            let variable = |name: &str| {
                let mut set = set.iter();
                set.find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            };
            let address = format!("{}://{host}/", if is_secure { "https" } else { "http" });
            of(&address.parse().unwrap(), &variable).map(|proxy| proxy.map(|proxy| proxy.uri().to_string()))
        };
        let one = ("HTTPS_PROXY", "proxy:3128");
        assert_eq!(of("vault.corp", true, &[one]), Ok(Some("http://proxy:3128/".into())));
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
            assert_eq!(of(host, is_secure, &[one, ("NO_PROXY", direct)]), Ok(None), "{host} {direct}");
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
            let proxy = of(host, true, &[one, ("NO_PROXY", direct)]);
            assert!(proxy.is_ok_and(|proxy| proxy.is_some()), "{host} {direct}");
        }
        assert!(of("vault.corp", true, &[("https_proxy", "socks5://p")]).is_err());
        assert!(of("vault.corp", true, &[("https_proxy", "ftp://p")]).is_err());
        assert_eq!(of("vault.corp", true, &[("https_proxy", "socks5://p"), ("no_proxy", "corp")]), Ok(None));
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
            let proxy = of(&address, &|name| (name == "https_proxy").then(|| named.clone())).unwrap().unwrap();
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
