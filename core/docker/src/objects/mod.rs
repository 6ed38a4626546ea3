//! The objects of a Docker Swarm, as far as they are read: from an engine's answers, and from the requests of Docker's
//! clients. [`wardroom_engine::json`] has the rules of these structs.

mod node;
mod secret;
mod service;
mod swarm;
mod task;

use serde::Deserialize;
use wardroom_engine::objects::Labels;

pub(crate) use node::{Node, NodeSpec};
pub(crate) use secret::{Secret, SecretSpec, Templating};
pub(crate) use service::{Mode, Reference, Service, ServiceSpec, TaskSpec, change_files};
pub(crate) use swarm::{Swarm, SwarmSpec, TlsInfo};
pub(crate) use task::Task;

/// The answer to the creation of an object.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Created {
    #[serde(rename = "ID")]
    pub(crate) id: String,
}

/// The spec of any object.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AnySpec {
    pub(crate) labels: Labels,
}
