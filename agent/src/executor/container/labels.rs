//! Puts Docker labels on the containers, networks and images that a worker creates, so that they can be found and
//! cleaned up after the worker has crashed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::executor::Job;
use crate::ids::TaskId;

pub(super) const TASK_LABEL: &str = "wardroom.task";
pub(super) const SERVICE_LABEL: &str = "wardroom.service";
pub(crate) const NODE_LABEL: &str = "wardroom.node";
pub(super) const CLUSTER_LABEL: &str = "wardroom.cluster";
/// The label that tells one run of a worker from the next. Its value changes each time the worker starts.
pub(super) const INSTANCE_LABEL: &str = "wardroom.life";
/// The label with the path of the worker's secrets directory. A running worker keeps that directory locked, so other
/// workers can test the lock to see whether a container's creator is still alive.
pub(super) const ROOT_LABEL: &str = "wardroom.root";
/// The label that marks a helper image, and the temporary container that it is built from. Such an image is a copy of a
/// service's image with symlinks to the secret files added.
pub(super) const LINKS_LABEL: &str = "wardroom.links";

/// The labels that identify the agent which has created a container, a network or an image.
pub(super) type OwnerLabels = [(&'static str, String); 3];

/// Identifies this run of the agent in labels.
pub(crate) struct Labels {
    pub(super) cluster: String,
    pub(super) node: String,
    pub(super) instance: String,
    /// The tasks that this run of the worker takes over from an earlier run. The cleanup must spare their containers.
    pub(super) adopted: BTreeSet<TaskId>,
}

impl Labels {
    pub(super) fn new(cluster: &str, node: &str) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            cluster: cluster.to_owned(),
            node: node.to_owned(),
            instance: format!("{}-{}", std::process::id(), now.as_nanos()),
            adopted: BTreeSet::new(),
        }
    }

    /// The labels for everything that this agent creates for a job. They tell a later cleanup, by this node or by
    /// another agent on the machine, whether the creator is still running.
    pub(super) fn owner(&self, job: &Job) -> OwnerLabels {
        let root = job.secrets_root.as_deref().unwrap_or(Path::new("")).display().to_string();
        [(NODE_LABEL, self.node.clone()), (INSTANCE_LABEL, self.instance.clone()), (ROOT_LABEL, root)]
    }

    /// All labels of a task's container. Those of wardroom override the service's labels of the same name.
    pub(super) fn for_container(&self, job: &Job) -> BTreeMap<String, String> {
        let task_labels = [
            (TASK_LABEL, job.task.to_string()),
            (SERVICE_LABEL, job.service.name.clone()),
            (CLUSTER_LABEL, self.cluster.clone()),
            // Docker's own labels, which scripts and log collectors use to find a service's containers.
            ("com.docker.swarm.node.id", self.node.clone()),
            ("com.docker.swarm.service.id", job.service.id.clone()),
            ("com.docker.swarm.service.name", job.service.name.clone()),
            ("com.docker.swarm.task", String::new()),
            ("com.docker.swarm.task.id", job.task.to_string()),
            ("com.docker.swarm.task.name", format!("{}.{}", job.name, job.task)),
        ];

        let mut labels = job.run.container_labels.clone();
        // Do not let a service set this label. It marks helper images that are deleted with their container, so we
        // would end up deleting the service's real image.
        labels.remove(LINKS_LABEL);
        for (name, value) in task_labels.into_iter().chain(self.owner(job)) {
            labels.insert(name.to_owned(), value);
        }
        labels
    }
}
