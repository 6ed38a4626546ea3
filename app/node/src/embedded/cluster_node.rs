//! Starts and stops one node of an embedded cluster.

use std::path::PathBuf;
use std::sync::Arc;

use wardroom_api::TcpNet;
use wardroom_ca::Clock;
use wardroom_keys::{OsRandom, SeededRandom};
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
use crate::unlocking::Locks;

pub struct ClusterNode {
    pub dir: PathBuf,
    pub environment: DaemonEnvironment,
    pub router: ControlRouter,
    pub running: Option<RunningNode>,
    /// Whether it has ended on its own since its last start.
    pub has_failed: bool,
}

impl ClusterNode {
    pub fn new(
        cluster: &ClusterDir,
        hostname: &str,
        options: DemoOptions,
        clock: &Arc<dyn Clock>,
        locks: &Locks,
        router: &ControlRouter,
    ) -> Self {
        let faults = Faults::default();
        let seed = options.seed.filter(|_| cluster.first_change.is_some());
        Self {
            dir: cluster.dir.join(hostname),
            environment: DaemonEnvironment {
                is_embedded: true,
                clock: Arc::clone(clock),
                random: match seed {
                    Some(seed) => Arc::new(SeededRandom::new(seed).derive(hostname)),
                    None => Arc::new(OsRandom),
                },
                net: if options.has_faults { faults.net(Arc::new(TcpNet)) } else { Arc::new(TcpNet) },
                hostname: hostname.to_owned(),
                hooks: Some(cluster.dir.join(hooks::FOLDER)),
                service_paths: None,
                state_dir: None,
                facts: [].into(),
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

    /// Returns the current role, or `None` if the cluster has removed the node.
    pub fn role(&self) -> Option<NodeRole> {
        if let Some(running) = &self.running {
            return running.status.borrow().role;
        }
        let manifest = Manifest::read(&self.dir).ok().flatten()?;
        (manifest.phase != Phase::Removed).then_some(manifest.role)
    }

    pub fn is_locked(&self) -> bool {
        self.environment.locks.has(self.hostname())
    }

    /// Starts the node. Returns once its manager runs or waits for its unlock key. If it cannot run, stops it.
    pub async fn start(&mut self) -> Result<(), Report> {
        let mut supervisor = Supervisor::new(self.environment.clone(), StateDir::open(&self.dir)?);
        supervisor.router = self.router.clone();
        self.has_failed = false;
        let running = self.running.insert(supervisor.start());
        if let Err(report) = running.begun().await {
            self.running = None;
            return Err(report);
        }
        let MembershipState::Error(why) = running.status.borrow().membership.clone() else { return Ok(()) };
        self.stop().await;
        Err(Report::failure(format!("{} failed to start: {why}", self.hostname())))
    }

    pub async fn stop(&mut self) {
        if let Some(running) = self.running.take()
            && let Err(report) = running.stop().await
        {
            tracing::error!(node = self.hostname(), %report, "the node did not stop cleanly");
        }
    }
}
