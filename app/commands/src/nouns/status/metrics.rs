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

use super::metrics_page::{page, up};
use crate::nouns::status;
use crate::session::Session;

/// Only the owner of a unix socket and its group may read the metrics.
const SOCKET_MODE: u32 = 0o660;
/// How many connections may wait there.
const BACKLOG: u32 = 128;
/// The deadline of one connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The deadline for reading the cluster. Shorter than [`CONNECTION_TIMEOUT`], so that the client still receives the
/// error of a manager that does not answer.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit of simultaneous connections. Further ones wait.
const CONNECTIONS_MAX: usize = 64;
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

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
    // One request at a time reads the cluster.
    let session = Mutex::new(session);
    let serve = async |stream: BoxStream| {
        let answer = service_fn(async |request: Request<Incoming>| {
            Ok::<_, Infallible>(answer(request.uri().path(), *session.lock().await).await)
        });
        let mut http = hyper::server::conn::http1::Builder::new();
        let served = http.keep_alive(false).serve_connection(TokioIo::new(stream), answer);
        // Ignore errors: a client that disconnects or is too slow can send another request.
        let _ = tokio::time::timeout(CONNECTION_TIMEOUT, served).await;
    };
    let mut served = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if served.len() < CONNECTIONS_MAX => match accepted {
                Ok(stream) => served.push(serve(stream)),
                // Too many files are open. Wait until connections are closed.
                Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
            },
            Some(()) = served.next() => {}
        }
    }
}

enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

impl Listener {
    /// Listens on an address, or on a socket with a path such as `/run/wardroom/metrics.sock`.
    async fn bind(place: &str) -> std::io::Result<Self> {
        let place = place.strip_prefix("unix://").unwrap_or(place);
        if !place.starts_with('/') {
            return TcpListener::bind(place).await.map(Self::Tcp);
        }
        let is_socket = std::fs::symlink_metadata(place).is_ok_and(|existing| existing.file_type().is_socket());
        // Removes the socket of a process that was killed. No process listens on it.
        if is_socket && UnixStream::connect(place).await.is_err() {
            std::fs::remove_file(place)?;
        }
        // The mode is set before the socket listens, so that no other user connects first, whatever the umask is.
        let socket = UnixSocket::new_stream()?;
        socket.bind(place)?;
        std::fs::set_permissions(place, std::fs::Permissions::from_mode(SOCKET_MODE))?;
        Ok(Self::Unix(socket.listen(BACKLOG)?, place.into()))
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

async fn answer(path: &str, session: &mut Session) -> Response<Full<Bytes>> {
    let read = tokio::time::timeout(READ_TIMEOUT, status::read(session)).await;
    let timed_out =
        || Report::failure(format!("the cluster did not respond within {} seconds", READ_TIMEOUT.as_secs()));
    let (status, text) = match (path, read.unwrap_or_else(|_elapsed| Err(timed_out()))) {
        ("/metrics", Ok(read)) => (StatusCode::OK, page(&read)),
        // A cluster that does not answer is a metric, too.
        ("/metrics", Err(_)) => (StatusCode::OK, up(false)),
        ("/healthz", Ok(read)) if read.raft.leader.is_empty() => {
            (StatusCode::SERVICE_UNAVAILABLE, "the cluster has no leader\n".to_owned())
        }
        ("/healthz", Ok(_)) => (StatusCode::OK, "ok\n".to_owned()),
        ("/healthz", Err(report)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", report.message)),
        _ => (StatusCode::NOT_FOUND, "not found; use /metrics or /healthz\n".to_owned()),
    };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let kind = hyper::header::HeaderValue::from_static(TEXT);
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_users_cannot_connect_to_the_socket() -> std::io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("m.sock");
        let _listener = Listener::bind(&path.display().to_string()).await?;
        assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o777, 0o660);
        UnixStream::connect(&path).await.map(drop)
    }
}
