//! Cleans up what an earlier run of a worker has left on this machine: containers, units, service paths and files.
//! Tasks that can be adopted stay, unless the caller ends all tasks. Containers get their grace period.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use crate::executor::{Containers, LocalEngine, stop_bound_units};
use crate::files::service_paths::ServicePaths;
use crate::files::{Files, FilesError, RootError, TmpfsFiles, erase_node_files, lock_root, wipe_other_roots};
use crate::ids::TaskId;
use crate::task::Leftovers;

/// Describes where on this machine a worker keeps the containers, files and state of its tasks.
#[derive(Clone, Debug)]
pub struct Host {
    pub cluster_id: String,
    pub node_id: String,
    pub engine: LocalEngine,
    /// The directory in which each service of the files executor gets a stable symlink to its current secret files.
    pub service_paths: Option<PathBuf>,
    /// The daemon's state directory. Without one, tasks are never adopted, and end together with the worker.
    pub state_dir: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum HostError {
    #[error(transparent)]
    Root(#[from] RootError),
    #[error(transparent)]
    Files(#[from] FilesError),
}

/// What `Host::prepare` hands to a starting worker. Leftover workloads have been stopped unless they can be adopted,
/// but the files of the stopped tasks may not all be erased yet.
pub(crate) struct Prepared {
    pub(crate) files: TmpfsFiles,
    pub(crate) containers: Containers,
    pub(crate) service_paths: Option<Arc<ServicePaths>>,
}

impl Host {
    /// Locks the node's directory for secrets, and removes the workloads that cannot be adopted. Fails while another
    /// agent of the node is running.
    pub(crate) fn prepare(&self) -> Result<Prepared, RootError> {
        let files = TmpfsFiles::new(lock_root(&self.node_id)?).owned_by(self.state_dir.clone());
        let adoptable = Leftovers::find(&files).adoptable_ids();
        self.remove_workloads_except(files, &adoptable)
    }

    /// Ends and erases the leftover tasks that cannot be adopted, and returns how many adoptable tasks remain. This is
    /// for a node whose agent cannot start yet.
    pub fn keep_adoptable_tasks(&self) -> Result<usize, HostError> {
        let Prepared { files, .. } = self.prepare()?;
        let leftovers = Leftovers::find(&files);
        leftovers.erase_unadoptable(&files)?;
        if leftovers.adoptable.is_empty() {
            files.wipe_and_release()?;
        }
        Ok(leftovers.adoptable.len())
    }

    /// Ends all tasks that an earlier run has left, and erases their files. Fails while an agent of the node runs.
    pub fn end_tasks(&self) -> Result<(), RootError> {
        match lock_root(&self.node_id) {
            Ok(root) => {
                self.remove_workloads_except(TmpfsFiles::new(root), &BTreeSet::new())?;
            }
            // Without any location for secrets, no task can have run on this machine.
            Err(RootError::NoLocation { .. }) => {}
            Err(error) => return Err(error),
        }
        erase_node_files(&self.node_id)
    }

    /// Stops the systemd units that depend on the secret files of any service. Call this before a daemon stops for
    /// good.
    pub async fn stop_units(&self) {
        if let Some(base_dir) = &self.service_paths {
            stop_bound_units(base_dir, &["*".to_owned()]).await;
        }
    }

    /// Stops the units and containers of all tasks except the `adopted` ones, and removes their service paths. Also
    /// erases the files of tasks without a record, and the secrets directories that killed workers have left.
    fn remove_workloads_except(&self, files: TmpfsFiles, adopted: &BTreeSet<TaskId>) -> Result<Prepared, RootError> {
        let containers = Containers::new(self.engine.clone(), &self.cluster_id, &self.node_id).adopting(adopted);
        let service_paths = self.service_paths.clone().map(|base_dir| Arc::new(ServicePaths::new(base_dir)));
        let adopted_directories: Vec<PathBuf> = adopted.iter().map(|task| files.directory(task)).collect();
        block_on(async {
            if let Some(paths) = &service_paths {
                let stale_services = paths.stale_services(&adopted_directories);
                // The units must stop, because they have copies of files that the managers will count as erased.
                stop_bound_units(paths.base_dir(), &stale_services).await;
                for service in &stale_services {
                    paths.unlink(service);
                }
            }
            // Stopping the containers can take a whole grace period. Tasks without a record may hold values with a time
            // limit (a lease), so erase their files first. Errors can be ignored, because the caller erases again and
            // reports them.
            let _ = files.wipe_except(&Leftovers::find(&files).ids_with_records());
            containers.remove_leftovers().await;
        });
        wipe_other_roots(&self.node_id, files.root())?;
        Ok(Prepared { files, containers, service_paths })
    }
}

/// Runs `work` to its end on a separate thread with its own runtime. The caller is synchronous, but may itself be
/// running inside a runtime, where it must not block on another one.
fn block_on(work: impl Future<Output = ()> + Send) {
    std::thread::scope(|scope| {
        scope.spawn(|| match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(work),
            Err(error) => tracing::error!(%error, "containers and units of an earlier run may still be running"),
        });
    });
}
