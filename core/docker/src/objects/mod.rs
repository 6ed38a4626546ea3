//! Defines the parts of Docker's JSON that wardroom reads, both from an engine's responses and from the requests of
//! Docker's clients. [`wardroom_engine::json`] describes how these structs are parsed.

mod node;
mod secret;
mod service;
mod swarm;
mod task;

use serde::Deserialize;
use wardroom_engine::objects::Labels;

pub(crate) use node::{Node, NodeSpec};
pub(crate) use secret::{Secret, SecretSpec, Templating};
pub(crate) use service::{
    FileChange, Mode, PortConfig, Reference, Service, ServiceSpec, TaskSpec, UpdateConfig, change_files,
};
pub(crate) use swarm::{Swarm, SwarmSpec, TlsInfo};
pub(crate) use task::Task;

/// Docker's response to a request that creates an object.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Created {
    #[serde(rename = "ID")]
    pub(crate) id: String,
}

/// The labels in the spec of any kind of object.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AnySpec {
    pub(crate) labels: Labels,
}
