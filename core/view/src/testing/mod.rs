//! Builds objects and views for the tests of this crate, the commands and the console. Programs do not use it.
//!
//! Each function sets only the fields that it names. A test sets others with `..`, as in
//! `Secret { current: 2, ..testing::secret("s", "db") }`.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    Availability, Grant, Node, NodeState, Object, Secret, Service, ServiceSpec, Snapshot, Task, TaskState, Version,
    VersionState,
};

/// Collects objects into a view, which stores each under its id.
#[derive(Default)]
pub struct ViewBuilder {
    objects: Vec<Object>,
}

impl ViewBuilder {
    #[must_use]
    pub fn with(self, object: impl Into<Object>) -> Self {
        self.with_all([object])
    }

    #[must_use]
    pub fn with_all(mut self, objects: impl IntoIterator<Item = impl Into<Object>>) -> Self {
        self.objects.extend(objects.into_iter().map(Into::into));
        self
    }

    pub fn build(self) -> ClusterView {
        ClusterView::from_snapshot(Snapshot { objects: self.objects, ..Snapshot::default() })
    }
}

/// Starts building a view, which is empty at first.
pub fn view() -> ViewBuilder {
    ViewBuilder::default()
}

pub fn secret(id: impl Into<String>, name: impl Into<String>) -> Secret {
    Secret { id: id.into(), name: name.into(), ..Secret::default() }
}

pub fn version(number: u32, state: VersionState) -> Version {
    Version { number, state: state.into(), ..Version::default() }
}

pub fn node(id: impl Into<String>, hostname: impl Into<String>) -> Node {
    Node { id: id.into(), hostname: hostname.into(), ..Node::default() }
}

/// A node that is ready and active, and runs tasks.
pub fn available_node(id: impl Into<String>, hostname: impl Into<String>) -> Node {
    Node {
        state: NodeState::Ready.into(),
        availability: Availability::Active.into(),
        runs_tasks: true,
        ..node(id, hostname)
    }
}

pub fn service(id: impl Into<String>, spec: ServiceSpec) -> Service {
    Service { id: id.into(), spec: Some(spec), ..Service::default() }
}

pub fn spec(name: impl Into<String>, replicas: u32) -> ServiceSpec {
    ServiceSpec { name: name.into(), replicas, ..ServiceSpec::default() }
}

pub fn grant(secret_id: impl Into<String>, target: impl Into<String>) -> Grant {
    Grant { secret_id: secret_id.into(), target: target.into(), ..Grant::default() }
}

pub fn task(id: impl Into<String>, service_id: impl Into<String>, node_id: impl Into<String>) -> Task {
    Task { id: id.into(), service_id: service_id.into(), node_id: node_id.into(), ..Task::default() }
}

/// A task that is running and should keep running.
pub fn running_task(id: impl Into<String>, service_id: impl Into<String>, node_id: impl Into<String>) -> Task {
    let running = TaskState::Running.into();
    Task { desired: running, state: running, ..task(id, service_id, node_id) }
}
