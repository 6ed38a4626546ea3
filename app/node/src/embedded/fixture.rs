//! Test support: starts embedded clusters, and waits for changes of their state.

use wardroom_api::{Client, ClusterObject};
use wardroom_ca::SystemClock;
use wardroom_keys::OsRandom;
use wardroom_manager::state::State;

use super::*;
use crate::embedded::cluster_dir::{self, OpenOutcome};
use crate::embedded::create_cluster::NewCluster;
use crate::embedded::in_process_client;

pub const DEADLINE: Duration = Duration::from_secs(60);

pub fn open(dir: &Path, managers: u8, workers: u8) -> Box<ClusterDir> {
    let spec = NewCluster { name: "test".into(), managers, workers, age: Duration::ZERO };
    match cluster_dir::open(dir, &spec, &OsRandom).unwrap() {
        OpenOutcome::Acquired(cluster_dir) => cluster_dir,
        OpenOutcome::Running { .. } => panic!("another process has the lock"),
    }
}

/// Starts a cluster with three managers and a worker.
pub async fn started(dir: &Path, has_faults: bool) -> (EmbeddedCluster, Client) {
    started_at(dir, has_faults, Arc::new(SystemClock)).await
}

pub async fn started_at(dir: &Path, has_faults: bool, clock: Arc<dyn Clock>) -> (EmbeddedCluster, Client) {
    let (client, streams) = in_process_client::open("embedded".to_owned());
    let options = DemoOptions { seed: None, has_faults };
    (start_with_clock(open(dir, 3, 1), options, streams, clock).await.unwrap(), client)
}

pub async fn list<T: ClusterObject>(client: &Client) -> Vec<T> {
    let message = v1::ListRequest { kind: T::KIND.into(), ..v1::ListRequest::default() };
    client.call(message).await.unwrap().objects.into_iter().filter_map(T::from_object).collect()
}

impl EmbeddedCluster {
    /// Returns the managers of a cluster that has a leader.
    pub fn managers(&self) -> Vec<Manager> {
        assert!(*self.is_ready.borrow(), "the cluster has no leader");
        self.router.managers()
    }

    /// Waits until no manager is locked, and returns how many run then.
    pub async fn running_when_unlocked(&self) -> usize {
        self.locks.subscribe().wait_for(|locked| !locked.is_locked()).await.unwrap();
        self.router.managers().len()
    }

    /// Waits until the replicated state fulfils a condition.
    pub async fn state_is(&self, what: &str, condition: impl Fn(&State) -> bool) {
        let managers = self.managers();
        let replica = managers[0].replica();
        let mut state_changes = replica.subscribe_index();
        let wait = async {
            // Do not read the state while the index is borrowed: an apply locks the state and then waits for the index.
            while !replica.read(&condition) {
                state_changes.changed().await.unwrap();
            }
        };
        let result = tokio::time::timeout(DEADLINE, wait).await;
        assert!(result.is_ok(), "waited in vain until {what}: {:?}", replica.read(|state| state.keys().clone()));
    }
}
