//! Sends HTTP/1.1 requests, over TLS for `https` addresses, and through a proxy if the environment names one. Each
//! request opens its own connection, because there are few.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::{Request, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore, version};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::{SourceError, masking, proxy, sanitize};

/// The time limit for a request, from the connection to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(15);
/// A value has up to 500 KB, and JSON may need six bytes for each.
const LONGEST_ANSWER: usize = 4 * 1024 * 1024;

pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: SecretBytes,
}

pub(crate) struct HttpClient {
    tls: TlsConnector,
    /// What the user can do if a server's CA is not trusted.
    untrusted: &'static str,
    /// What an error response must not repeat.
    secrets: Vec<Zeroizing<String>>,
}

impl HttpClient {
    /// `roots` replace the CAs that this machine trusts. `certificate` is a client certificate with its key. Both are
    /// PEM.
    pub(crate) fn with(roots: Option<&str>, certificate: Option<&str>) -> Result<Self, SourceError> {
        let store = roots.map_or_else(|| Ok(machine_store()), |pem| with_roots(RootCertStore::empty(), pem))?;
        Self::trusting(store, certificate)
    }

    /// Trusts the CAs in this PEM text in addition to those of the machine.
    pub(crate) fn with_extra_roots(pem: &str) -> Result<Self, SourceError> {
        Self::trusting(with_roots(machine_store(), pem)?, None)
    }

    fn trusting(roots: RootCertStore, certificate: Option<&str>) -> Result<Self, SourceError> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
        let config = match certificate {
            None => builder.with_no_client_auth(),
            Some(pem) => {
                let unreadable = |error| format!("cannot read the client certificate: {error}");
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
    pub(crate) async fn ask(&self, request: http::Result<Request<Bytes>>) -> Result<HttpResponse, SourceError> {
        let request = request.map_err(|error| error.to_string())?;
        let host = host_of(request.uri())?.to_owned();
        let secrets = [masking::tokens(request.headers()), self.secrets.clone()].concat();
        let HttpResponse { status, headers, body } = with_timeout(&host, self.ask_without_limit(request)).await?;
        Ok(HttpResponse { status, headers, body: if status < 300 { body } else { masking::masked(body, &secrets) } })
    }

    async fn ask_without_limit(&self, request: Request<Bytes>) -> Result<HttpResponse, SourceError> {
        let uri = request.uri().clone();
        let host = host_of(&uri)?.to_owned();
        let is_secure = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => {
                return Err(format!("{} is not a valid address; write https://HOST", sanitize(&uri.to_string())).into());
            }
        };
        let port = port_of(&uri, if is_secure { 443 } else { 80 })?;
        let stream = match proxy::of(&uri, &|name| std::env::var(name).ok())? {
            Some(proxy) if is_secure => proxy::tunnel(&proxy, &uri).await?,
            Some(proxy) => return exchange(proxy::connect(proxy.uri()).await?, request, Some(&proxy)).await,
            None if is_secure => connect(&host, port).await?,
            None => return exchange(connect(&host, port).await?, request, None).await,
        };
        exchange(self.secure(&host, stream).await?, request, None).await
    }

    pub(crate) async fn secure(&self, host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, SourceError> {
        let name = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(name).map_err(|_| format!("{host} is not a valid host name"))?;
        let stream = self.tls.connect(name, stream).await;
        stream.map_err(|error| tls_words(host, &error, self.untrusted).into())
    }
}

/// Limits the time of a request or a login.
pub(crate) async fn with_timeout<T>(
    host: &str,
    asked: impl Future<Output = Result<T, SourceError>>,
) -> Result<T, SourceError> {
    let late = || format!("{host} did not respond within {} seconds", TIMEOUT.as_secs());
    tokio::time::timeout(TIMEOUT, asked).await.map_err(|_elapsed| SourceError::unavailable(late()))?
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
pub(crate) fn system_roots() -> &'static [CertificateDer<'static>] {
    static MACHINE: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    MACHINE.get_or_init(|| {
        let mut roots = rustls_native_certs::load_native_certs().certs;
        // Skips unreadable certificates and keeps the others.
        roots.retain(|root| RootCertStore::empty().add(root.clone()).is_ok());
        roots
    })
}

fn machine_store() -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(system_roots().iter().cloned());
    store
}

fn with_roots(mut store: RootCertStore, pem: &str) -> Result<RootCertStore, SourceError> {
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("cannot read the --ca-file: {error}"))?;
        store.add(certificate).map_err(|error| error.to_string())?;
    }
    Ok(store)
}

fn host_of(uri: &Uri) -> Result<&str, SourceError> {
    uri.host().ok_or_else(|| format!("{} has no host", sanitize(&uri.to_string())).into())
}

/// `Uri` reports a port that is out of range as absent, so the request would go to the default one.
pub(crate) fn port_of(uri: &Uri, default: u16) -> Result<u16, SourceError> {
    let host = host_of(uri)?;
    let authority = uri.authority().map_or("", http::uri::Authority::as_str);
    let has_no_port = authority.trim_end_matches(':').ends_with(host);
    let port = uri.port_u16().or(has_no_port.then_some(default));
    port.ok_or_else(|| format!("the port of {host} is not a number up to 65535").into())
}

pub(crate) async fn connect(host: &str, port: u16) -> Result<TcpStream, SourceError> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let stream = TcpStream::connect((bare, port)).await;
    stream.map_err(|error| SourceError::unavailable(format!("{host}:{port} cannot be reached: {error}")))
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    mut request: Request<Bytes>,
    proxy: Option<&Intercept>,
) -> Result<HttpResponse, SourceError> {
    let uri = request.uri().clone();
    let host = host_of(&uri)?.to_owned();
    let failed =
        |error: &dyn std::fmt::Display| SourceError::unavailable(format!("the connection to {host} was lost: {error}"));
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let headers = request.headers_mut();
    if !headers.contains_key(header::HOST) {
        headers.insert(header::HOST, authority.parse().map_err(|error| failed(&error))?);
    }
    headers.insert(header::USER_AGENT, header::HeaderValue::from_static("wardroom"));
    if let Some(login) = proxy.and_then(Intercept::basic_auth) {
        headers.insert(header::PROXY_AUTHORIZATION, login.clone());
    }
    if proxy.is_none() {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        *request.uri_mut() = path.parse().map_err(|error| failed(&error))?;
    }
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| failed(&error))?;
    let response = async {
        let response = sender.send_request(request.map(Full::new)).await;
        let response = response.map_err(|error| failed(&error))?;
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        let body = Limited::new(response.into_body(), LONGEST_ANSWER).collect().await;
        let body = body.map_err(|_| format!("the response of {host} is too long or incomplete"))?;
        Ok(HttpResponse { status, headers, body: SecretBytes::new(body.to_bytes().into()) })
    };
    tokio::pin!(response);
    tokio::select! {
        response = &mut response => response,
        // When the connection has ended, the response is complete or has failed.
        _ended = connection => response.await,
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
        )) => format!("cannot open a TLS connection to {host}: {error}; use an address that the certificate lists"),
        Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
            format!("{host} does not use TLS on this port; check the port, and whether it expects http://")
        }
        // rustls has no kind of its own for this error of its certificate library.
        Some(error) if error.to_string().contains("CaUsedAsEndEntity") => format!(
            "{host}'s certificate is a CA certificate, which a server cannot use; create it again with \
             basicConstraints=CA:FALSE"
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
    fn a_wrong_port_is_not_replaced_by_the_default() {
        for (address, port) in [
            ("http://vault/x", Some(80)),
            ("http://vault:/x", Some(80)),
            ("http://ada:pw@[::1]", Some(80)),
            ("http://[::1]:8200", Some(8200)),
            ("http://vault:99999/x", None),
            ("http://vault:82oo", None),
        ] {
            assert_eq!(port_of(&Uri::from_static(address), 80).ok(), port, "{address}");
        }
    }

    #[test]
    fn a_path_is_escaped_for_an_address() {
        assert_eq!(encoded("kv/a b#ü"), "kv/a%20b%23%C3%BC");
    }
}
