//! Starts and stops one node of an embedded cluster.

use std::path::PathBuf;
use std::sync::Arc;

use wardroom_api::TcpNet;
use wardroom_ca::Clock;
use wardroom_keys::{OsRandom, Random, SeededRandom};
use wardroom_manager::Timing;
use wardroom_report::Report;

use super::cluster_dir::ClusterDir;
use super::embedded_cluster::DemoOptions;
use crate::daemon::start_node::DaemonEnvironment;
use crate::daemon::state_dir::StateDir;
use crate::daemon::supervisor::{RunningNode, Supervisor};
use crate::faults::Faults;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::hooks;
use crate::node_status::MembershipState;
use crate::server::control_router::ControlRouter;
use crate::unlocking::LockedManagers;

/// One node of an embedded cluster, which may be running or stopped.
pub struct ClusterNode {
    pub dir: PathBuf,
    pub environment: DaemonEnvironment,
    pub router: ControlRouter,
    pub running: Option<RunningNode>,
    /// Whether the node has stopped because of an error since it was last started.
    pub has_failed: bool,
}

impl ClusterNode {
    pub fn new(
        cluster: &ClusterDir,
        hostname: &str,
        options: DemoOptions,
        clock: &Arc<dyn Clock>,
        locks: &LockedManagers,
        router: &ControlRouter,
    ) -> Self {
        let faults = Faults::default();
        let is_new_cluster = cluster.first_change.is_some();
        // An existing cluster ignores the seed, because the same random numbers would repeat encryption nonces.
        let random: Arc<dyn Random> = match options.seed {
            Some(seed) if is_new_cluster => Arc::new(SeededRandom::new(seed).derive(hostname)),
            _ => Arc::new(OsRandom),
        };
        Self {
            dir: cluster.dir.join(hostname),
            environment: DaemonEnvironment {
                is_embedded: true,
                clock: Arc::clone(clock),
                random,
                net: if options.has_faults { faults.wrap_net(Arc::new(TcpNet)) } else { Arc::new(TcpNet) },
                hostname: hostname.to_owned(),
                hooks_dir: Some(cluster.dir.join(hooks::HOOKS_DIR)),
                service_paths: None,
                state_dir: None,
                machine_info: [].into(),
                timing: Timing::default(),
                faults,
                locks: locks.clone(),
            },
            router: router.for_node(hostname),
            running: None,
            has_failed: false,
        }
    }

    pub fn hostname(&self) -> &str {
        &self.environment.hostname
    }

    /// Returns the node's current role. For a stopped node, it is read from the manifest, and is `None` if the cluster
    /// has removed the node or the manifest cannot be read.
    pub fn role(&self) -> Option<NodeRole> {
        if let Some(running) = &self.running {
            return running.status.borrow().role;
        }
        match Manifest::read(&self.dir) {
            Ok(Some(manifest)) if manifest.phase != Phase::Removed => Some(manifest.role),
            _ => None,
        }
    }

    pub fn is_locked(&self) -> bool {
        self.environment.locks.is_manager_locked(self.hostname())
    }

    /// Starts the node, and returns once it runs or waits for its unlock key. A node that reports an error is stopped
    /// again.
    pub async fn start(&mut self) -> Result<(), Report> {
        let mut supervisor = Supervisor::new(self.environment.clone(), StateDir::open(&self.dir)?);
        // All nodes of the cluster share one router, which replaces the supervisor's own.
        supervisor.router = self.router.clone();
        self.has_failed = false;
        let running = self.running.insert(supervisor.start());
        if let Err(report) = running.wait_until_started().await {
            self.running = None;
            return Err(report);
        }

        let membership = running.status.borrow().membership.clone();
        if let MembershipState::Error(reason) = membership {
            self.stop().await;
            return Err(Report::failure(format!("{} failed to start: {reason}", self.hostname())));
        }
        Ok(())
    }

    pub async fn stop(&mut self) {
        if let Some(running) = self.running.take()
            && let Err(report) = running.stop().await
        {
            tracing::error!(node = self.hostname(), %report, "the node did not stop cleanly");
        }
    }
}
