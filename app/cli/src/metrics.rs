//! `wardroom metrics`: prints or serves the state of the cluster in Prometheus format. The metrics contain no names of
//! objects.

use std::convert::Infallible;
use std::fmt::Write as _;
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
use wardroom_api::v1::{HoldingState, NodeState, TaskState};
use wardroom_report::Report;
use wardroom_view::attention::Severity;
use wardroom_view::{members, rotations};

use crate::Session;
use crate::status::{self, Status};

/// Only the owner of a unix socket and its group may read the metrics.
const SOCKET_MODE: u32 = 0o660;
/// How many connections may wait there.
const BACKLOG: u32 = 128;
/// The deadline of one connection.
const PATIENCE: Duration = Duration::from_secs(10);
/// The deadline for reading the cluster. Shorter than [`PATIENCE`], so that the client still receives the error of a
/// manager that does not answer.
const LOOK: Duration = Duration::from_secs(5);
/// The limit of simultaneous connections. Further ones wait.
const CONNECTIONS: usize = 64;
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
        let _ = tokio::time::timeout(PATIENCE, served).await;
    };
    let mut served = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if served.len() < CONNECTIONS => match accepted {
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
        let is_socket = std::fs::symlink_metadata(place).is_ok_and(|there| there.file_type().is_socket());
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
    let read = tokio::time::timeout(LOOK, status::read(session)).await;
    let late = || Report::failure(format!("the cluster has not answered within {} seconds", LOOK.as_secs()));
    let (status, text) = match (path, read.unwrap_or_else(|_elapsed| Err(late()))) {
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

fn up(is_up: bool) -> String {
    let mut page = String::new();
    gauge(&mut page, "up", "Whether the cluster answers.", &[("", usize::from(is_up))]);
    page
}

fn page(read: &Status) -> String {
    let (status, view) = (&read.raft, &read.view);
    let mut page = up(true);
    let count = |severity| read.attention.iter().filter(|entry| entry.severity == severity).count();
    let attention = [
        ("{severity=\"failure\"}", count(Severity::Failure)),
        ("{severity=\"warning\"}", count(Severity::Warning)),
        ("{severity=\"notice\"}", count(Severity::Notice)),
    ];
    gauge(&mut page, "attention", "Entries that need attention in `wardroom status`.", &attention);
    let managers = [("{state=\"answers\"}", status.managers.len()), ("{state=\"lost\"}", status.lost.len())];
    gauge(&mut page, "managers", "Managers of the cluster.", &managers);
    let has_leader = usize::from(!status.leader.is_empty());
    gauge(&mut page, "has_leader", "Whether the cluster has a leader.", &[("", has_leader)]);
    let figure = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let term = status.managers.iter().map(|manager| manager.term).max().unwrap_or(0);
    gauge(&mut page, "raft_term", "Raft term; increases with each election.", &[("", figure(term))]);
    let applied = "Raft index of the last change that this manager has applied.";
    gauge(&mut page, "raft_index", applied, &[("", figure(status.index))]);

    let (ready, other): (Vec<_>, Vec<_>) = members::workers(view).partition(|node| node.state() == NodeState::Ready);
    let workers = [("{state=\"ready\"}", ready.len()), ("{state=\"down\"}", other.len())];
    gauge(&mut page, "workers", "Workers of the cluster.", &workers);
    gauge(&mut page, "secrets", "Secrets and configs.", &[("", view.secret_count())]);
    gauge(&mut page, "services", "Services.", &[("", view.services.len())]);
    let running = view.tasks.values().filter(|task| task.state() == TaskState::Running).count();
    gauge(&mut page, "tasks_running", "Running tasks.", &[("", running)]);
    let present = view.holdings.values().filter(|file| file.state() == HoldingState::Present);
    let owed = view.holdings.values().filter(|file| file.owed).count();
    let files = [("{state=\"present\"}", present.count()), ("{state=\"erasure_unproved\"}", owed)];
    gauge(&mut page, "files", "Secret files in the memory of workers.", &files);
    let rotations = view.rotations.values().filter(|rotation| rotations::is_running(rotation)).count();
    gauge(&mut page, "rotations_running", "Unfinished rotations.", &[("", rotations)]);
    page
}

fn gauge(page: &mut String, name: &str, help: &str, samples: &[(&str, usize)]) {
    // Writing to a string cannot fail.
    let _ = writeln!(page, "# HELP wardroom_{name} {help}\n# TYPE wardroom_{name} gauge");
    for (labels, value) in samples {
        let _ = writeln!(page, "wardroom_{name}{labels} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_present_even_if_it_is_zero() {
        let empty = page(&Status::default());
        let names: Vec<&str> = empty.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        assert_eq!(names.len(), 12);
        assert!(empty.contains("\nwardroom_attention{severity=\"warning\"} 0\n"), "{empty}");
        assert!(empty.contains("\nwardroom_has_leader 0\n"), "{empty}");
        assert!(up(false).ends_with("\nwardroom_up 0\n"));
    }

    #[tokio::test]
    async fn other_users_cannot_connect_to_the_socket() -> std::io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("m.sock");
        let _listener = Listener::bind(&path.display().to_string()).await?;
        assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o777, 0o660);
        UnixStream::connect(&path).await.map(drop)
    }
}
