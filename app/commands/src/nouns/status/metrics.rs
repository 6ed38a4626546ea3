//! `wardroom metrics`: prints or serves the state of the cluster in Prometheus format.

use std::convert::Infallible;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::PathBuf;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, UnixListener, UnixSocket, UnixStream};
use tokio::sync::Mutex;
use wardroom_api::BoxStream;
use wardroom_report::Report;

use super::metrics_page::{page, up_metric};
use crate::nouns::status;
use crate::session::Session;

/// The file mode of the Unix socket that we listen on. It lets only the socket's owner and group read the metrics.
const SOCKET_MODE: u32 = 0o660;
/// How many connections to a unix socket may wait to be accepted.
const BACKLOG: u32 = 128;
/// How long one HTTP connection may last, from accepting it to sending the response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long we wait for the cluster's state. This is shorter than [`CONNECTION_TIMEOUT`], so that the HTTP client still
/// gets a response if the manager is unreachable.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of connections that we serve at once. Further connections wait to be accepted.
const CONNECTIONS_MAX: usize = 64;
const METRICS_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Prints the metrics once, or serves them over HTTP at the address `listen` until the command is interrupted.
pub async fn run(listen: Option<&str>, session: &mut Session) -> Result<(), Report> {
    let Some(address) = listen else {
        let page = page(&status::read(session).await?);
        return session.output.text(&page);
    };
    let listener = Listener::bind(address).await.map_err(|error| {
        Report::failure(format!("cannot listen on {address}: {error}"))
            .hint("use an address of this machine, such as 127.0.0.1:9464, or the path of a socket")
    })?;
    session.output.line(&listener.url())?;
    session.output.flush()?;

    // The mutex lets only one request at a time read the cluster.
    let session = Mutex::new(session);
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok(stream) => connections.push(serve_connection(stream, &session)),
                // The usual cause is too many open files, so wait before trying again.
                Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
            },
            Some(()) = connections.next() => {}
        }
    }
}

/// Answers one HTTP request, and closes the connection.
async fn serve_connection(stream: BoxStream, session: &Mutex<&mut Session>) {
    let service = service_fn(async |request: Request<Incoming>| {
        let mut session = session.lock().await;
        Ok::<_, Infallible>(respond(request.uri().path(), &mut session).await)
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    let connection = http.keep_alive(false).serve_connection(TokioIo::new(stream), service);
    // Ignore errors: a client that disconnects or is too slow can send another request.
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
}

enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

impl Listener {
    /// Listens on an address, or on a socket with a path such as `/run/wardroom/metrics.sock`.
    async fn bind(address: &str) -> std::io::Result<Self> {
        let address = address.strip_prefix("unix://").unwrap_or(address);
        if !address.starts_with('/') {
            return TcpListener::bind(address).await.map(Self::Tcp);
        }
        let is_socket = std::fs::symlink_metadata(address).is_ok_and(|existing| existing.file_type().is_socket());
        // If the socket file exists but nothing listens on it, it was left behind by a killed process. Remove it, so
        // that we can bind.
        if is_socket && UnixStream::connect(address).await.is_err() {
            std::fs::remove_file(address)?;
        }
        // Set the mode after binding but before listening. Otherwise, with a permissive umask, another user could
        // connect before the mode is set.
        let socket = UnixSocket::new_stream()?;
        socket.bind(address)?;
        std::fs::set_permissions(address, std::fs::Permissions::from_mode(SOCKET_MODE))?;
        Ok(Self::Unix(socket.listen(BACKLOG)?, address.into()))
    }

    fn url(&self) -> String {
        match self {
            Self::Tcp(listener) => {
                let address = listener.local_addr().map(|address| address.to_string());
                format!("http://{}/metrics", address.unwrap_or_default())
            }
            Self::Unix(_, path) => format!("unix://{}", path.display()),
        }
    }

    async fn accept(&self) -> std::io::Result<BoxStream> {
        Ok(match self {
            Self::Tcp(listener) => Box::new(listener.accept().await?.0),
            Self::Unix(listener, _) => Box::new(listener.accept().await?.0),
        })
    }
}

/// Reads the state of the cluster, and builds the response to a request for `path`.
async fn respond(path: &str, session: &mut Session) -> Response<Full<Bytes>> {
    let cluster = match tokio::time::timeout(READ_TIMEOUT, status::read(session)).await {
        Ok(result) => result,
        Err(_elapsed) => {
            Err(Report::failure(format!("the cluster did not respond within {} seconds", READ_TIMEOUT.as_secs())))
        }
    };
    let (status, text) = match (path, cluster) {
        ("/metrics", Ok(cluster)) => (StatusCode::OK, page(&cluster)),
        // An unreachable cluster is reported as a metric, not as an HTTP error.
        ("/metrics", Err(_)) => (StatusCode::OK, up_metric(false)),
        ("/healthz", Ok(cluster)) if cluster.raft.leader.is_empty() => {
            (StatusCode::SERVICE_UNAVAILABLE, "the cluster has no leader\n".to_owned())
        }
        ("/healthz", Ok(_)) => (StatusCode::OK, "ok\n".to_owned()),
        ("/healthz", Err(report)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", report.message)),
        _ => (StatusCode::NOT_FOUND, "not found; use /metrics or /healthz\n".to_owned()),
    };

    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let kind = hyper::header::HeaderValue::from_static(METRICS_CONTENT_TYPE);
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_users_cannot_connect_to_the_socket() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("m.sock");
        let _listener = Listener::bind(&path.display().to_string()).await?;
        assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o777, 0o660);
        UnixStream::connect(&path).await.map(drop)
    }
}
