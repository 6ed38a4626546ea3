//! Sends HTTP/1.1 requests, over TLS for `https` addresses, and through a proxy if the environment names one. Each
//! request opens its own connection, because there are few.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{Request, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore, version};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::{SourceError, masking, shown};

/// The time limit for a request, from the connection to the end of the response.
const PATIENCE: Duration = Duration::from_secs(15);
/// A value has up to 500 KB, and JSON may need six bytes for each.
const LONGEST_ANSWER: usize = 4 * 1024 * 1024;
const LONGEST_PROXY_ANSWER: usize = 8 * 1024;

pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) body: SecretBytes,
}

pub(crate) struct Web {
    tls: TlsConnector,
    /// What the user can do if a server's CA is not trusted.
    untrusted: &'static str,
    /// What an error response must not repeat.
    secrets: Vec<Zeroizing<String>>,
}

impl Web {
    /// `roots` replace the CAs that this machine trusts. `certificate` is a client certificate with its key. Both are
    /// PEM.
    pub(crate) fn with(roots: Option<&str>, certificate: Option<&str>) -> Result<Self, SourceError> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(|error| error.to_string())?
            .with_root_certificates(trusted(roots)?);
        let config = match certificate {
            None => builder.with_no_client_auth(),
            Some(pem) => {
                let unreadable = |error| format!("cannot read the certificate of its login: {error}");
                let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
                let chain = chain.map_err(|error| unreadable(error.to_string()))?;
                let key =
                    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| unreadable(error.to_string()))?;
                let config = builder.with_client_auth_cert(chain, key);
                config.map_err(|error| unreadable(error.to_string()))?
            }
        };
        Ok(Self {
            tls: TlsConnector::from(Arc::new(config)),
            untrusted: "add that CA with --ca-file",
            secrets: Vec::new(),
        })
    }

    pub(crate) fn masking<'a>(self, secrets: impl Iterator<Item = &'a str>) -> Self {
        Self { secrets: secrets.map(|secret| Zeroizing::new(secret.to_owned())).collect(), ..self }
    }

    pub(crate) fn advising(self, untrusted: &'static str) -> Self {
        Self { untrusted, ..self }
    }

    /// Sends a request, as its builder returns it.
    pub(crate) async fn ask(&self, request: http::Result<Request<Bytes>>) -> Result<Answer, SourceError> {
        let request = request.map_err(|error| error.to_string())?;
        let host = host_of(request.uri())?.to_owned();
        let secrets = [masking::tokens(request.headers()), self.secrets.clone()].concat();
        let Answer { status, body } = in_time(&host, self.ask_without_limit(request)).await?;
        Ok(Answer { status, body: if status < 300 { body } else { masking::masked(body, &secrets) } })
    }

    async fn ask_without_limit(&self, request: Request<Bytes>) -> Result<Answer, SourceError> {
        let uri = request.uri().clone();
        let host = host_of(&uri)?.to_owned();
        let is_secure = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(format!("{} is not an address; write https://HOST", shown(&uri.to_string())).into()),
        };
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let proxy = proxy(&host, is_secure, &|name| std::env::var(name).ok())?;
        let stream = match &proxy {
            Some(proxy) => connect(host_of(proxy)?, proxy.port_u16().unwrap_or(80)).await?,
            None => connect(&host, port).await?,
        };
        if !is_secure {
            return exchange(stream, request, proxy.as_ref()).await;
        }
        let stream = match &proxy {
            Some(proxy) => tunnel(stream, proxy, &host, port).await?,
            None => stream,
        };
        exchange(self.secure(&host, stream).await?, request, None).await
    }

    pub(crate) async fn secure(&self, host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, SourceError> {
        let name = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(name).map_err(|_| format!("{host} is not a host name"))?;
        let stream = self.tls.connect(name, stream).await;
        stream.map_err(|error| tls_words(host, &error, self.untrusted).into())
    }
}

/// Limits the time of a request or a login.
pub(crate) async fn in_time<T>(
    host: &str,
    asked: impl Future<Output = Result<T, SourceError>>,
) -> Result<T, SourceError> {
    let late = || format!("{host} did not respond within {} seconds", PATIENCE.as_secs());
    tokio::time::timeout(PATIENCE, asked).await.map_err(|_elapsed| SourceError::unavailable(late()))?
}

/// Whether the host is this machine, or the link-local address of its cloud host.
pub(crate) fn is_local(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || address(host).is_some_and(|address| match address {
            IpAddr::V4(address) => address.is_loopback() || address.is_link_local(),
            IpAddr::V6(address) => address.is_loopback(),
        })
}

/// The address, if the host is one. IPv6 addresses may be in brackets.
fn address(host: &str) -> Option<IpAddr> {
    host.trim_start_matches('[').trim_end_matches(']').parse().ok()
}

/// The CAs that this machine trusts.
pub(crate) fn of_machine() -> &'static [CertificateDer<'static>] {
    static MACHINE: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    MACHINE.get_or_init(|| {
        let mut roots = rustls_native_certs::load_native_certs().certs;
        // Skips unreadable certificates and keeps the others.
        roots.retain(|root| RootCertStore::empty().add(root.clone()).is_ok());
        roots
    })
}

fn trusted(given: Option<&str>) -> Result<RootCertStore, SourceError> {
    let mut store = RootCertStore::empty();
    let Some(pem) = given else {
        store.add_parsable_certificates(of_machine().iter().cloned());
        return Ok(store);
    };
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("cannot read its --ca-file: {error}"))?;
        store.add(certificate).map_err(|error| error.to_string())?;
    }
    Ok(store)
}

fn host_of(uri: &Uri) -> Result<&str, SourceError> {
    uri.host().ok_or_else(|| format!("{} has no host", shown(&uri.to_string())).into())
}

/// Reads the environment like curl, which accepts `http_proxy` only in lower case.
fn proxy(host: &str, is_secure: bool, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Uri>, SourceError> {
    let set = |names: &[&str]| names.iter().find_map(|name| variable(name)).filter(|text| !text.is_empty());
    let direct = set(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
    if is_local(host) || direct.split([',', ' ']).any(|entry| entry == "*" || covers(entry, host)) {
        return Ok(None);
    }
    let names: &[&str] = if is_secure { &["https_proxy", "HTTPS_PROXY"] } else { &["http_proxy"] };
    let Some(text) = set(names) else { return Ok(None) };
    let text = if text.contains("://") { text } else { format!("http://{text}") };
    let proxy: Uri = text.parse().map_err(|_| format!("{} is not the address of a proxy", names[0]))?;
    if proxy.scheme_str() != Some("http") {
        return Err(format!("{} is not an http:// proxy; no other kind is supported", names[0]).into());
    }
    Ok(Some(proxy))
}

/// Whether an entry of `NO_PROXY` covers the host. An entry is a domain, an address, or a network such as `10.0.0.0/8`.
fn covers(entry: &str, host: &str) -> bool {
    let Some(address) = self::address(host) else {
        let domain = entry.trim_start_matches('.');
        let before = host.strip_suffix(domain);
        return !domain.is_empty() && before.is_some_and(|before| before.is_empty() || before.ends_with('.'));
    };
    let (network, bits) = match entry.split_once('/') {
        Some((network, bits)) => (network, bits.parse().ok()),
        None => (entry, Some(128)),
    };
    let is_same = |one: u128, other: u128, length: u32, bits: u32| {
        // A shift by the whole length leaves nothing to compare.
        (one ^ other).checked_shr(length.saturating_sub(bits)).unwrap_or(0) == 0
    };
    match (address, self::address(network), bits) {
        (IpAddr::V4(address), Some(IpAddr::V4(network)), Some(bits)) => {
            is_same(address.to_bits().into(), network.to_bits().into(), 32, bits)
        }
        (IpAddr::V6(address), Some(IpAddr::V6(network)), Some(bits)) => {
            is_same(address.to_bits(), network.to_bits(), 128, bits)
        }
        _ => false,
    }
}

pub(crate) async fn connect(host: &str, port: u16) -> Result<TcpStream, SourceError> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let stream = TcpStream::connect((bare, port)).await;
    stream.map_err(|error| SourceError::unavailable(format!("{host}:{port} cannot be reached: {error}")))
}

/// The user and password in a proxy's address, where signs such as `@` are percent-encoded.
fn proxy_login(proxy: &Uri) -> Option<String> {
    let authority = proxy.authority()?.as_str();
    let (login, _) = authority.rsplit_once('@')?;
    let login = Zeroizing::new(percent_decode_str(login).collect::<Vec<u8>>());
    Some(format!("Basic {}", STANDARD.encode(&*login)))
}

async fn tunnel(mut stream: TcpStream, proxy: &Uri, host: &str, port: u16) -> Result<TcpStream, SourceError> {
    let failed = |why: String| {
        let proxy = proxy.host().unwrap_or("");
        SourceError::unavailable(format!("the proxy {proxy} cannot connect to {host}: {why}"))
    };
    let login = proxy_login(proxy).map_or_else(String::new, |login| format!("Proxy-Authorization: {login}\r\n"));
    let request = format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n{login}\r\n");
    let sent = stream.write_all(request.as_bytes()).await;
    sent.map_err(|error| failed(error.to_string()))?;
    let mut answer = Vec::new();
    // Reads single bytes, because the bytes after the response belong to the connection behind the proxy.
    while !answer.ends_with(b"\r\n\r\n") {
        let byte = stream.read_u8().await.map_err(|error| failed(error.to_string()))?;
        answer.push(byte);
        if answer.len() > LONGEST_PROXY_ANSWER {
            return Err(failed("its response is too long".to_owned()));
        }
    }
    let line = String::from_utf8_lossy(&answer);
    let line = line.lines().next().unwrap_or("");
    let status = line.split(' ').nth(1).unwrap_or_default();
    if status.starts_with('2') { Ok(stream) } else { Err(failed(shown(line))) }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    mut request: Request<Bytes>,
    proxy: Option<&Uri>,
) -> Result<Answer, SourceError> {
    let uri = request.uri().clone();
    let host = host_of(&uri)?.to_owned();
    let failed = |error: &dyn std::fmt::Display| SourceError::unavailable(format!("{host} broke off: {error}"));
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let headers = request.headers_mut();
    if !headers.contains_key(header::HOST) {
        headers.insert(header::HOST, authority.parse().map_err(|error| failed(&error))?);
    }
    headers.insert(header::USER_AGENT, header::HeaderValue::from_static("wardroom"));
    if let Some(login) = proxy.and_then(proxy_login) {
        headers.insert(header::PROXY_AUTHORIZATION, login.parse().map_err(|error| failed(&error))?);
    }
    if proxy.is_none() {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        *request.uri_mut() = path.parse().map_err(|error| failed(&error))?;
    }
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| failed(&error))?;
    let answer = async {
        let answer = sender.send_request(request.map(Full::new)).await;
        let answer = answer.map_err(|error| failed(&error))?;
        let status = answer.status().as_u16();
        let body = Limited::new(answer.into_body(), LONGEST_ANSWER).collect().await;
        let body = body.map_err(|_| format!("the response of {host} is too long or incomplete"))?;
        Ok(Answer { status, body: SecretBytes::new(body.to_bytes().into()) })
    };
    tokio::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        // When the connection has ended, the response is complete or has failed.
        _ended = connection => answer.await,
    }
}

fn tls_words(host: &str, error: &std::io::Error, untrusted: &str) -> String {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match tls {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            format!("this machine does not trust the CA of {host}'s certificate; {untrusted}")
        }
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => format!("cannot open a TLS connection to {host}: {error}; use a name of the certificate as the address"),
        // rustls has no kind of its own for this error of its certificate library.
        Some(error) if error.to_string().contains("CaUsedAsEndEntity") => format!(
            "{host}'s certificate is that of a CA, which cannot be a server's; create it again with basicConstraints=CA:FALSE"
        ),
        _ => format!("cannot open a TLS connection to {host}: {error}"),
    }
}

/// Escapes a path for an address, except its slashes.
pub(crate) fn encoded(path: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
    utf8_percent_encode(path, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_is_read_from_the_environment() {
        let of = |host: &str, is_secure, set: &[(&str, &str)]| {
            let variable = |name: &str| {
                let mut set = set.iter();
                set.find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            };
            proxy(host, is_secure, &variable).map(|proxy| proxy.map(|uri| uri.to_string()))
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
        let login = proxy_login(&"http://ada:pw@p:1".parse().unwrap_or_default());
        assert_eq!(login.as_deref(), Some("Basic YWRhOnB3"));
        let login = proxy_login(&"http://ada:p%40ss@p:1".parse().unwrap_or_default());
        assert_eq!(login, Some(format!("Basic {}", STANDARD.encode("ada:p@ss"))));
    }

    #[test]
    fn a_path_is_escaped_for_an_address() {
        assert_eq!(encoded("kv/a b#ü"), "kv/a%20b%23%C3%BC");
    }
}
