//! Provides an engine with fixed responses, for tests of the client.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixListener;
use wardroom_api::EngineHost;

use super::Engine;

/// An engine that listens on a temporary socket. The socket is removed when this is dropped.
pub(crate) struct MockEngine {
    socket: PathBuf,
    connections: Arc<AtomicUsize>,
}

impl MockEngine {
    /// Starts the engine. `respond` gets the path of each request without the API version, and returns the body of the
    /// response, or `None` for a 404.
    pub(crate) fn start(respond: fn(&str) -> Option<Value>) -> Self {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let socket = std::env::temp_dir().join(format!("wardroom-engine-{}-{number}.sock", std::process::id()));
        let listener = UnixListener::bind(&socket).expect("the test's socket can be created");
        let connections = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&connections);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::Relaxed);
                let service = service_fn(move |request: Request<Incoming>| async move {
                    let path = request.uri().path();
                    let path = path.strip_prefix("/v1.41").unwrap_or(path);
                    let body = match respond(path) {
                        None if path == "/_ping" => Some(Value::Null),
                        body => body,
                    };
                    let status = if body.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
                    let body = body.unwrap_or_default().to_string();
                    Response::builder().status(status).body(Full::new(Bytes::from(body)))
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Self { socket, connections }
    }

    pub(crate) fn client(&self) -> Engine {
        Engine::find(&EngineHost::Socket(self.socket.clone()), &|_| None).expect("a socket needs no files")
    }

    /// How many connections were opened so far.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

impl Drop for MockEngine {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.socket);
    }
}
