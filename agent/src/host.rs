//! Cleans up what an earlier run of a worker has left on this machine: containers, units, paths of services and files.
//! Tasks that can be adopted stay, unless they are to end too. Containers get their grace period.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use crate::executor::{Containers, LocalEngine, stop_bound_units};
use crate::files::service_paths::ServicePaths;
use crate::files::{Files, FilesError, RootError, TmpfsFiles, erase_node_files, lock_root, wipe_other_roots};
use crate::ids::TaskId;
use crate::task::Leftovers;

/// Where a worker has its tasks on this machine.
#[derive(Clone, Debug)]
pub struct Host {
    pub cluster_id: String,
    pub node_id: String,
    pub engine: LocalEngine,
    /// The folder in which services of the files executor get their paths.
    pub service_paths: Option<PathBuf>,
    /// The state directory of a daemon. The tasks of a worker without one end with it.
    pub state_dir: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum HostError {
    #[error(transparent)]
    Root(#[from] RootError),
    #[error(transparent)]
    Files(#[from] FilesError),
}

/// What a worker needs of its machine. It has only the workloads of adoptable tasks, but may have other files.
pub(crate) struct Prepared {
    pub(crate) files: TmpfsFiles,
    pub(crate) containers: Containers,
    pub(crate) service_paths: Option<Arc<ServicePaths>>,
}

impl Host {
    /// Fails while an agent of the node runs.
    pub(crate) fn prepare(&self) -> Result<Prepared, RootError> {
        let files = TmpfsFiles::new(lock_root(&self.node_id)?).owned_by(self.state_dir.clone());
        let kept = Leftovers::find(&files).adoptable_ids();
        self.remove_workloads(files, &kept)
    }

    /// For a node whose agent cannot run yet: ends the tasks that it could not adopt, and counts the others.
    pub fn keep_tasks(&self) -> Result<usize, HostError> {
        let Prepared { files, .. } = self.prepare()?;
        let leftovers = Leftovers::find(&files);
        leftovers.erase_unadoptable(&files)?;
        if leftovers.adoptable.is_empty() {
            files.leave()?;
        }
        Ok(leftovers.adoptable.len())
    }

    /// Ends all tasks that an earlier run has left, and erases their files. Fails while an agent of the node runs.
    pub fn end_tasks(&self) -> Result<(), RootError> {
        match lock_root(&self.node_id) {
            Ok(root) => {
                self.remove_workloads(TmpfsFiles::new(root), &BTreeSet::new())?;
            }
            // No task can have run here.
            Err(RootError::Nothing { .. }) => {}
            Err(error) => return Err(error),
        }
        erase_node_files(&self.node_id)
    }

    /// Stops the units that are bound to the path of any service, before a daemon stops for good.
    pub async fn stop_units(&self) {
        if let Some(base_dir) = &self.service_paths {
            stop_bound_units(base_dir, &["*".to_owned()]).await;
        }
    }

    fn containers(&self) -> Containers {
        Containers::on(self.engine.clone(), &self.cluster_id, &self.node_id)
    }

    fn remove_workloads(&self, files: TmpfsFiles, kept: &BTreeSet<TaskId>) -> Result<Prepared, RootError> {
        let containers = self.containers().adopting(kept);
        let service_paths = self.service_paths.clone().map(|base_dir| Arc::new(ServicePaths::new(base_dir)));
        let directories: Vec<PathBuf> = kept.iter().map(|task| files.directory(task)).collect();
        block_on(async {
            if let Some(paths) = &service_paths {
                let lost = paths.stale_services(&directories);
                // A unit has copies of the files, which the managers are about to count as erased.
                stop_bound_units(paths.base_dir(), &lost).await;
                for service in &lost {
                    paths.unlink(service);
                }
            }
            // A task without a record may have a lease, which does not wait for a grace period. The caller erases the
            // other files, and reports a failure.
            let _ = files.wipe_except(&Leftovers::find(&files).ids_with_records());
            containers.sweep().await;
        });
        wipe_other_roots(&self.node_id, files.root())?;
        Ok(Prepared { files, containers, service_paths })
    }
}

/// The start of a worker is synchronous, and may happen inside a runtime.
fn block_on(work: impl Future<Output = ()> + Send) {
    std::thread::scope(|scope| {
        scope.spawn(|| match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(work),
            Err(error) => tracing::error!(%error, "containers and units of an earlier run may still be running"),
        });
    });
}
