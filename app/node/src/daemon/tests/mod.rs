//! Tests the life of a daemon. Several supervisors run in one process, each with its own directory, port and agent.
//! They share a clock that a test can advance.

mod departure;
mod expiry;
mod halfway;
mod life;
mod locks;
mod loss;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use wardroom_api::{CallError, Client, ClusterObject, ClusterView, FeedEvent, TcpNet, WatchFeed, v1};
use wardroom_ca::{Clock, ManualClock, SystemClock};
use wardroom_keys::{OsRandom, SecretBytes};
use wardroom_manager::Timing;

use super::start_node::DaemonEnvironment;
use super::state_dir::StateDir;
use super::supervisor::{RunningNode, Supervisor};
use crate::embedded::in_process_client;
use crate::faults::Faults;
use crate::initial_state::system_actor;
use crate::node_status::{MembershipState, NodeStatus};
use crate::refusal::{Refusal, Reply};
use crate::requests::DaemonRequest;
use crate::server::local_server::LocalServer;
use crate::unlocking::LockedManagers;

/// Far longer than any successful step takes.
const DEADLINE: Duration = Duration::from_secs(60);

/// A running daemon without its socket.
struct Machine {
    status: watch::Receiver<NodeStatus>,
    client: Client,
    locks: LockedManagers,
    running: RunningNode,
    _server: LocalServer,
}

fn clock() -> Arc<ManualClock> {
    Arc::new(ManualClock::new(SystemClock.now_ms()))
}

fn address() -> String {
    wardroom_workbench::ports::reserved_address()
}

fn open_state_dir(dir: &Path) -> StateDir {
    StateDir::open(dir).unwrap()
}

impl Machine {
    /// Starts the daemon of a directory. Returns once the daemon has resumed the node in that directory.
    async fn start(dir: &Path, clock: &Arc<ManualClock>) -> Self {
        Self::start_with(dir, clock, Vec::new()).await
    }

    /// Starts the daemon with credentials, as systemd does.
    async fn start_with(dir: &Path, clock: &Arc<ManualClock>, credentials: Vec<SecretBytes>) -> Self {
        let clock: Arc<dyn Clock> = Arc::<ManualClock>::clone(clock);
        let locks = LockedManagers::new(Arc::clone(&clock));
        let environment = DaemonEnvironment {
            clock,
            random: Arc::new(OsRandom),
            net: Arc::new(TcpNet),
            hostname: dir.file_name().unwrap().to_string_lossy().into_owned(),
            hooks_dir: None,
            service_paths: None,
            state_dir: None,
            machine_info: [].into(),
            timing: Timing::fast(),
            faults: Faults::default(),
            locks: locks.clone(),
            is_embedded: false,
        };
        let supervisor = Supervisor::new(environment, open_state_dir(dir));
        let (client, connections) = in_process_client::open("machine".to_owned());
        let server = LocalServer::start(connections, supervisor.routes());
        let mut running = supervisor.start();
        tokio::time::timeout(DEADLINE, running.wait_until_started()).await.expect("it begins").unwrap();
        locks.try_credential(credentials).await;
        Self { status: running.status.clone(), client, locks, running, _server: server }
    }

    /// Creates a cluster on this machine, at a free port. Returns its address and the workers' token.
    async fn init(&self) -> (String, Vec<u8>) {
        let listen = address();
        let message = v1::InitRequest { listen, ..v1::InitRequest::default() };
        let mut response = self.request(|reply| DaemonRequest::Init(message, system_actor(), reply)).await.unwrap();
        (response.address.clone(), response.worker_token.take().unwrap().take())
    }

    async fn join(&self, token: &[u8], remote: &str) -> Result<v1::JoinResponse, Refusal> {
        let message = v1::JoinRequest {
            token: Some(v1::Confidential::new(token.to_vec())),
            remotes: vec![remote.to_owned()],
            listen: address(),
            ..v1::JoinRequest::default()
        };
        self.request(|reply| DaemonRequest::Join(message, reply)).await
    }

    async fn leave(&self, force: bool) -> Result<v1::LeaveResponse, Refusal> {
        self.request(|reply| DaemonRequest::Leave(v1::LeaveRequest { force }, system_actor(), reply)).await
    }

    async fn request<T>(&self, request: impl FnOnce(Reply<T>) -> DaemonRequest) -> Result<T, Refusal> {
        let answered = tokio::time::timeout(DEADLINE, self.running.request(request)).await;
        answered.expect("the request is answered in time")
    }

    /// Waits until this machine's state fulfils a condition.
    async fn wait_for_status(&self, what: &str, condition: impl FnMut(&NodeStatus) -> bool) -> NodeStatus {
        let mut status = self.status.clone();
        let result = tokio::time::timeout(DEADLINE, status.wait_for(condition)).await;
        let Ok(result) = result else { panic!("waited in vain until it is {what}: {:?}", self.status.borrow()) };
        result.expect("the supervisor is running").clone()
    }

    async fn wait_until_active(&self) -> NodeStatus {
        self.wait_for_status("active", |status| status.membership == MembershipState::Active).await
    }

    /// Returns this manager's join token for a role.
    async fn token(&self, role: v1::Role) -> Vec<u8> {
        let mut answer = self.client.call(v1::GetJoinTokenRequest { role: role.into() }).await.unwrap();
        answer.token.take().unwrap().take()
    }

    async fn list<T: ClusterObject>(&self) -> Result<Vec<T>, CallError> {
        let message = v1::ListRequest { kind: T::KIND.into(), ..v1::ListRequest::default() };
        Ok(self.client.call(message).await?.objects.into_iter().filter_map(T::from_object).collect())
    }

    async fn nodes(&self) -> Result<Vec<v1::Node>, CallError> {
        self.list().await
    }

    async fn set_role(&self, node: &str, role: v1::Role) {
        let message =
            v1::UpdateNodeRequest { reference: node.to_owned(), role: role.into(), ..v1::UpdateNodeRequest::default() };
        self.client.call(message).await.unwrap();
    }

    /// Waits until the cluster fulfils a condition, as this manager sees it.
    async fn wait_for_view(&self, what: &str, condition: impl Fn(&ClusterView) -> bool) {
        let mut feed = WatchFeed::everything(self.client.clone());
        let mut view = ClusterView::default();
        let looking = async {
            while view.index == 0 || !condition(&view) {
                if let FeedEvent::Message(message) = feed.next_event().await {
                    view.apply(&message);
                }
            }
        };
        let seen = tokio::time::timeout(DEADLINE, looking).await.is_ok();
        assert!(seen, "waited in vain until {what}: {:?} {:?}", view.nodes, view.tasks);
    }

    /// Creates a service with one task, which only gets its files and runs no process.
    async fn create_service(&self, name: &str) {
        let spec = v1::ServiceSpec {
            name: name.to_owned(),
            run: Some(v1::RunSpec { executor: v1::Executor::Files.into(), ..v1::RunSpec::default() }),
            replicas: 1,
            ..v1::ServiceSpec::default()
        };
        self.client.call(v1::CreateServiceRequest { spec: Some(spec), ..Default::default() }).await.unwrap();
    }

    async fn create_secret(&self, name: &str) {
        let message = v1::CreateSecretRequest {
            name: name.to_owned(),
            value: Some(v1::Value::generated(8)),
            ..v1::CreateSecretRequest::default()
        };
        self.client.call(message).await.unwrap();
    }

    async fn secrets(&self) -> Vec<String> {
        self.list().await.unwrap().into_iter().map(|secret: v1::Secret| secret.name).collect()
    }

    /// Stops the daemon as SIGTERM does.
    async fn stop(self) {
        tokio::time::timeout(DEADLINE, self.running.stop()).await.expect("it ends").unwrap();
    }
}
