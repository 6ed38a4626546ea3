//! Sends HTTP/1.1 requests, over TLS for `https` addresses, and through a proxy if the environment sets one. Requests
//! are rare, so each one opens its own connection.

use std::fmt::Display;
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

/// The time limit for a request, from opening the connection to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The size limit for a response. A value can have 500 KB, and JSON may need six bytes to escape each of its bytes.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;

pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: SecretBytes,
}

pub(crate) struct HttpClient {
    tls: TlsConnector,
    /// The advice that an error gives if the CA of a server's certificate is not trusted.
    untrusted_ca_hint: &'static str,
    /// The source's credentials. If an error response echoes one of them, it is replaced with `***`.
    secrets: Vec<Zeroizing<String>>,
}

impl HttpClient {
    /// Creates a client that trusts only the CAs in `roots`, or this machine's CAs if that is `None`.
    /// `client_certificate` includes its private key. Both arguments are in PEM.
    pub(crate) fn new(roots: Option<&str>, client_certificate: Option<&str>) -> Result<Self, SourceError> {
        let store = match roots {
            Some(pem) => add_roots(RootCertStore::empty(), pem)?,
            None => system_root_store(),
        };
        Self::with_root_store(store, client_certificate)
    }

    pub(crate) fn with_system_roots() -> Result<Self, SourceError> {
        Self::with_root_store(system_root_store(), None)
    }

    /// Creates a client that trusts the CAs in this PEM text in addition to this machine's CAs.
    pub(crate) fn with_extra_roots(pem: &str) -> Result<Self, SourceError> {
        Self::with_root_store(add_roots(system_root_store(), pem)?, None)
    }

    fn with_root_store(roots: RootCertStore, client_certificate: Option<&str>) -> Result<Self, SourceError> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
        let config = match client_certificate {
            None => builder.with_no_client_auth(),
            Some(pem) => {
                let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
                let chain = chain.map_err(client_certificate_error)?;
                let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(client_certificate_error)?;
                builder.with_client_auth_cert(chain, key).map_err(client_certificate_error)?
            }
        };
        Ok(Self {
            tls: TlsConnector::from(Arc::new(config)),
            untrusted_ca_hint: "add that CA with --ca-file",
            secrets: Vec::new(),
        })
    }

    /// Sets the credentials that are masked if an error response repeats them.
    pub(crate) fn with_masked_secrets<'a>(self, secrets: impl Iterator<Item = &'a str>) -> Self {
        Self { secrets: secrets.map(|secret| Zeroizing::new(secret.to_owned())).collect(), ..self }
    }

    pub(crate) fn with_untrusted_ca_hint(self, untrusted_ca_hint: &'static str) -> Self {
        Self { untrusted_ca_hint, ..self }
    }

    /// Sends a request with a timeout, and reads the whole response. `request` is what `http::request::Builder::body`
    /// returns. If the response is an error that echoes credentials, they are replaced with `***`.
    pub(crate) async fn send(&self, request: http::Result<Request<Bytes>>) -> Result<HttpResponse, SourceError> {
        let request = request.map_err(|error| error.to_string())?;
        let host = host_of(request.uri())?.to_owned();
        let secrets = [masking::tokens_in_headers(request.headers()), self.secrets.clone()].concat();

        let mut response = with_timeout(&host, self.connect_and_send(request)).await?;
        if response.status >= 300 {
            response.body = masking::mask_secrets(response.body, &secrets);
        }
        Ok(response)
    }

    /// Connects to the server, directly or through a proxy, and sends the request without a time limit.
    async fn connect_and_send(&self, request: Request<Bytes>) -> Result<HttpResponse, SourceError> {
        let uri = request.uri().clone();
        let host = host_of(&uri)?.to_owned();
        let is_https = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => {
                return Err(format!("{} is not a valid address; write https://HOST", sanitize(&uri.to_string())).into());
            }
        };
        let port = port_of(&uri, if is_https { 443 } else { 80 })?;
        let proxy = proxy::find(&uri, &|name| std::env::var(name).ok())?;

        // For HTTPS, the proxy only provides a tunnel to the server. For HTTP, it reads the request and forwards it.
        if is_https {
            let stream = match &proxy {
                Some(proxy) => proxy::tunnel(proxy, &uri).await?,
                None => connect(&host, port).await?,
            };
            exchange(self.start_tls(&host, stream).await?, request, None).await
        } else {
            let stream = match &proxy {
                Some(proxy) => proxy::connect(proxy.uri()).await?,
                None => connect(&host, port).await?,
            };
            exchange(stream, request, proxy.as_ref()).await
        }
    }

    /// Performs the TLS handshake on an open connection, and verifies that the certificate is valid for `host`.
    pub(crate) async fn start_tls(&self, host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, SourceError> {
        let name = without_brackets(host).to_owned();
        let name = ServerName::try_from(name).map_err(|_| format!("{host} is not a valid host name"))?;
        let stream = self.tls.connect(name, stream).await;
        stream.map_err(|error| describe_tls_error(host, &error, self.untrusted_ca_hint).into())
    }
}

fn client_certificate_error(error: impl Display) -> String {
    format!("cannot read the client certificate: {error}")
}

/// Runs an HTTP request or a database login. Reports `host` as unavailable if that takes longer than [`TIMEOUT`].
pub(crate) async fn with_timeout<T>(
    host: &str,
    operation: impl Future<Output = Result<T, SourceError>>,
) -> Result<T, SourceError> {
    let Ok(result) = tokio::time::timeout(TIMEOUT, operation).await else {
        return Err(SourceError::unavailable(format!("{host} did not respond within {} seconds", TIMEOUT.as_secs())));
    };
    result
}

/// Whether the host is this machine, or has a link-local IPv4 address, as the metadata services of clouds do.
pub(crate) fn is_local(host: &str) -> bool {
    match without_brackets(host).parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

/// Removes the brackets that surround an IPv6 address in a URL.
fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

/// The certificates of the CAs that this machine trusts. They are loaded only once.
pub(crate) fn system_roots() -> &'static [CertificateDer<'static>] {
    static ROOTS: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    ROOTS.get_or_init(|| {
        let mut roots = rustls_native_certs::load_native_certs().certs;
        // A certificate that rustls cannot parse is skipped, so that the others can still be used.
        roots.retain(|root| RootCertStore::empty().add(root.clone()).is_ok());
        roots
    })
}

fn system_root_store() -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(system_roots().iter().cloned());
    store
}

fn add_roots(mut store: RootCertStore, pem: &str) -> Result<RootCertStore, SourceError> {
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("cannot read the --ca-file: {error}"))?;
        store.add(certificate).map_err(|error| error.to_string())?;
    }
    Ok(store)
}

fn host_of(uri: &Uri) -> Result<&str, SourceError> {
    uri.host().ok_or_else(|| format!("{} has no host", sanitize(&uri.to_string())).into())
}

/// Returns the port in a URI, or `default` if it has none. An invalid port is an error.
pub(crate) fn port_of(uri: &Uri, default: u16) -> Result<u16, SourceError> {
    let host = host_of(uri)?;
    if let Some(port) = uri.port_u16() {
        return Ok(port);
    }
    // `Uri` returns no port both if there is none and if it is invalid, as in `host:99999`. Tell the two apart, so that
    // a mistyped port does not send the request to the default port.
    let has_no_port = authority_of(uri).trim_end_matches(':').ends_with(host);
    if has_no_port { Ok(default) } else { Err(format!("the port of {host} is not a number up to 65535").into()) }
}

/// The part of a URI between the scheme and the path, such as `vault:8200`.
fn authority_of(uri: &Uri) -> &str {
    uri.authority().map_or_default(http::uri::Authority::as_str)
}

pub(crate) async fn connect(host: &str, port: u16) -> Result<TcpStream, SourceError> {
    let stream = TcpStream::connect((without_brackets(host), port)).await;
    stream.map_err(|error| SourceError::unavailable(format!("{host}:{port} cannot be reached: {error}")))
}

pub(crate) fn connection_lost_error(host: &str, cause: impl Display) -> SourceError {
    SourceError::unavailable(format!("the connection to {host} was lost: {cause}"))
}

/// Sends one request over an open connection, and reads the whole response. `proxy` is set if the connection leads to
/// a proxy that forwards the request, and not to the server or into a tunnel.
async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    mut request: Request<Bytes>,
    proxy: Option<&Intercept>,
) -> Result<HttpResponse, SourceError> {
    let host = host_of(request.uri())?.to_owned();
    prepare_request(&mut request, &host, proxy)?;

    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| connection_lost_error(&host, error))?;
    let response = async {
        let response = sender.send_request(request.map(Full::new)).await;
        let response = response.map_err(|error| connection_lost_error(&host, error))?;
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|_| format!("the response of {host} is too long or incomplete"))?;
        Ok(HttpResponse { status, headers, body: SecretBytes::new(body.to_bytes().into()) })
    };

    // hyper transfers data only while `connection` is being polled, so poll it alongside the response.
    tokio::pin!(response);
    tokio::select! {
        result = &mut response => result,
        // Once the connection has closed, the response is either complete or has failed.
        _closed = connection => response.await,
    }
}

/// Adds the headers that every request needs. Unless the request goes to a proxy, also reduces its URI to the path.
fn prepare_request(request: &mut Request<Bytes>, host: &str, proxy: Option<&Intercept>) -> Result<(), SourceError> {
    let uri = request.uri().clone();
    let headers = request.headers_mut();
    if !headers.contains_key(header::HOST) {
        let authority = authority_of(&uri).parse().map_err(|error| connection_lost_error(host, error))?;
        headers.insert(header::HOST, authority);
    }
    headers.insert(header::USER_AGENT, header::HeaderValue::from_static("wardroom"));

    if let Some(proxy) = proxy {
        if let Some(credentials) = proxy.basic_auth() {
            headers.insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
    } else {
        let path = match uri.path_and_query() {
            Some(path) => path.as_str(),
            None => "/",
        };
        *request.uri_mut() = path.parse().map_err(|error| connection_lost_error(host, error))?;
    }
    Ok(())
}

/// Explains a failed TLS handshake, with advice for the common causes.
fn describe_tls_error(host: &str, error: &std::io::Error, untrusted_ca_hint: &str) -> String {
    let tls_error = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match tls_error {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            format!("this machine does not trust the CA of {host}'s certificate; {untrusted_ca_hint}")
        }
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => format!("cannot open a TLS connection to {host}: {error}; use an address that the certificate lists"),
        Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
            format!("{host} does not use TLS on this port; check the port, and whether it expects http://")
        }
        // rustls has no variant for this error of its certificate library, so only the text identifies it.
        Some(error) if error.to_string().contains("CaUsedAsEndEntity") => format!(
            "{host}'s certificate is a CA certificate, which a server cannot use; create it again with \
             basicConstraints=CA:FALSE"
        ),
        _ => format!("cannot open a TLS connection to {host}: {error}"),
    }
}

/// Escapes a path for use in a URL. Slashes are not escaped.
pub(crate) fn percent_encode_path(path: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
    utf8_percent_encode(path, ESCAPED).to_string()
}

/// Escapes a text, including its slashes, for a form, a query or one segment of a path.
pub(crate) fn percent_encode(text: &str) -> String {
    percent_encode_path(text).replace('/', "%2F")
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
        assert_eq!(percent_encode_path("kv/a b#ü"), "kv/a%20b%23%C3%BC");
    }
}
