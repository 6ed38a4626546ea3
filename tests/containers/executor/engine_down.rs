//! Checks that a container is not reported as ended while its engine cannot be reached.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};
use tokio::task::{JoinHandle, JoinSet};
use wardroom_agent::executor::{Containers, Executor, LocalEngine, WorkloadEvent};

use super::fixture::{TIMEOUT, bench, docker, next, until_line};

/// A connection to the engine that can be interrupted.
struct Way {
    path: PathBuf,
    open: Option<JoinHandle<()>>,
}

impl Way {
    fn new(home: &Path) -> Self {
        let mut way = Self { path: home.join("docker.sock"), open: None };
        way.reconnect_engine();
        way
    }

    fn reconnect_engine(&mut self) {
        let listener = UnixListener::bind(&self.path).unwrap();
        self.open = Some(tokio::spawn(async move {
            // Aborting this task drops the set, which closes all connections.
            let mut connections = JoinSet::new();
            while let Ok((mut near, _)) = listener.accept().await {
                connections.spawn(async move {
                    let mut far = UnixStream::connect(LocalEngine::from_environment().socket().unwrap()).await?;
                    tokio::io::copy_bidirectional(&mut near, &mut far).await
                });
            }
        }));
    }

    async fn cut(&mut self) {
        let open = self.open.take().unwrap();
        open.abort();
        assert!(open.await.unwrap_err().is_cancelled());
        std::fs::remove_file(&self.path).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_followed_again_after_its_engine_was_unreachable() {
    let Some(bench) = bench("a_container_is_followed_again_after_its_engine_was_unreachable") else {
        return;
    };
    bench.publish(&[("db", "one")]);
    let home = tempfile::tempdir().unwrap();
    let mut way = Way::new(home.path());
    let engine = LocalEngine::at(way.path.to_str().unwrap());
    let containers = Containers::new(engine, "cluster1", &bench.node);
    let job = bench.job("trap '' TERM; echo ready; while :; do sleep 0.01; done");
    containers.prepare(&job).await.unwrap();
    let mut running = containers.start(&job, &[]).await.unwrap();
    until_line(&job, "ready").await;
    let early = tokio::time::timeout(Duration::from_millis(50), running.next_event()).await;
    assert!(early.is_err(), "a running container causes no event");
    way.cut().await;
    let WorkloadEvent::Unknown(words) = next(&mut running).await else {
        panic!("the state of the container was not reported as unknown");
    };
    assert!(words.contains("state of the container is unknown: no container engine at"), "{words}");
    way.reconnect_engine();
    assert_eq!(next(&mut running).await, WorkloadEvent::KnownAgain, "the state is known again");
    way.cut().await;
    let stopped = tokio::time::timeout(Duration::from_millis(500), running.stop(Duration::from_millis(10))).await;
    assert!(stopped.is_err(), "the stop cannot be confirmed without the engine");
    let id = || docker(&["ps", "-q", "--filter", &format!("name={}", bench.container())]);
    assert_ne!(id(), "", "the container still runs");
    way.reconnect_engine();
    let exit = tokio::time::timeout(TIMEOUT, running.stop(Duration::from_millis(10))).await.unwrap();
    assert_eq!((exit.code, id().as_str()), (137, ""));
}
