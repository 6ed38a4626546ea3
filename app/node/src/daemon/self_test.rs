//! Tests whether this machine can do what tasks need. The test runs inside the daemon, so that the restrictions of its
//! systemd unit apply: when the daemon starts, and for `wardroom doctor`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use wardroom_agent::executor::LocalEngine;
use wardroom_agent::sandbox;
use wardroom_agent::self_test::SelfTest;
use wardroom_api::{Net, v1};
use wardroom_ca::{ExpectPeer, NodeTls};

use super::advertised_address::{self, LoopbackNet};
use super::start_node::OWN_EXECUTABLE;
use crate::files::manifest::Manifest;

/// How long a manager may take to answer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// What a running node needs to connect to its managers.
#[derive(Clone)]
pub struct SelfTestContext {
    pub net: Arc<dyn Net>,
    pub tls: NodeTls,
    pub manifest: Manifest,
    pub managers: Vec<String>,
}

/// Tries out at the daemon's start whether this machine can do what tasks need, and logs each trial that fails.
/// `service_paths` is the directory for the symlinks to the secret files of services.
///
/// Returns the failures as key-value pairs, which the agent reports to the managers. Containers are not tested, because
/// Docker may still be starting.
pub async fn run_at_start(service_paths: PathBuf) -> BTreeMap<String, String> {
    let test = SelfTest::run(OWN_EXECUTABLE.into(), Some(service_paths), None).await;
    for trial in test.trials.iter().filter(|trial| !trial.problem.is_empty()) {
        tracing::warn!("this node cannot {}: {}", trial.ability().action(), trial.problem);
    }
    test.trials.iter().filter_map(v1::Trial::problem_fact).collect()
}

/// Tests for `wardroom doctor` whether this machine can run tasks, including containers, and reach the managers. The
/// response has the path of a file that the test has written. It exists until the returned [`SelfTest`] is dropped.
///
/// `self_test_context` is `None` unless a node runs. `service_paths` is the directory for the symlinks to the secret
/// files of services.
pub async fn run_on_request(
    self_test_context: Option<SelfTestContext>,
    service_paths: Option<PathBuf>,
) -> (v1::SelfTestResponse, SelfTest) {
    let test = SelfTest::run(OWN_EXECUTABLE.into(), service_paths, Some(LocalEngine::from_environment())).await;
    let mut response = v1::SelfTestResponse {
        trials: test.trials.clone(),
        file: test.file().unwrap_or_default().display().to_string(),
        swap_free: test.is_swap_free(),
        system_service: sandbox::is_system_service(),
        ..v1::SelfTestResponse::default()
    };
    if let Some(SelfTestContext { net, tls, manifest, managers }) = self_test_context {
        if advertised_address::has_stopped_working(&*net, &tls, &manifest).await {
            response.address_problem = format!("this machine no longer has the address {}", manifest.advertise);
        }
        let net = LoopbackNet::new(net, &manifest);
        response.managers = join_all(managers.into_iter().map(|address| probe_manager(&net, &tls, address))).await;
    }
    (response, test)
}

/// Tries a TLS handshake with the manager at `address`. If it succeeds, the `problem` in the result is empty.
pub async fn probe_manager(net: &dyn Net, tls: &NodeTls, address: String) -> v1::ManagerContact {
    let connect = async {
        let stream = net.connect(&address).await.map_err(|error| error.to_string())?;
        tls.connect(stream, ExpectPeer::AnyManager).await.map_err(|error| error.to_string())
    };
    let problem = match timeout(CONNECT_TIMEOUT, connect).await {
        Ok(Ok(_stream)) => String::new(),
        Ok(Err(error)) => error,
        Err(_elapsed) => format!("no response within {} s", CONNECT_TIMEOUT.as_secs()),
    };
    v1::ManagerContact { address, problem }
}
