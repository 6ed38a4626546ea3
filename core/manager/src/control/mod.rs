//! Serves the calls of operators and nodes: validates, plans, encrypts and proposes.
//!
//! `control_service` passes each API request to the module for its kind of object. Writes go through `forward`, so that
//! any manager can accept them. `plan/` previews changes, and `rehearsal` does dry runs on a copy of the state. `list`
//! and `watch` answer reads from this manager's copy of the replicated state.

mod admin_settings;
mod call;
mod cluster;
mod control_service;
pub(crate) mod forward;
mod issuer;
mod list;
mod monitoring;
mod nodes;
mod operator_limits;
mod operators;
mod plan;
mod rehearsal;
pub(crate) mod secrets;
mod services;
mod teams;
mod watch;

use wardroom_api::channel::{MESSAGE_BYTES_MAX, WATCH_BYTES_MAX};
use wardroom_api::v1::ca_server::{Ca, CaServer};
use wardroom_api::v1::control_server::{Control, ControlServer};
use wardroom_api::v1::join_server::{Join, JoinServer};

use self::control_service::ControlHandler;
use self::nodes::certificates::CaHandler;
use self::nodes::join::JoinHandler;
use crate::context::Context;

/// Largest request, in bytes, to join or to renew a certificate.
const JOIN_BYTES_MAX: usize = 16 * 1024;

/// Creates the gRPC service that operators (people and scripts) use to manage the cluster.
pub(crate) fn service(context: &Context) -> ControlServer<impl Control> {
    ControlServer::new(ControlHandler { context: context.clone() })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(WATCH_BYTES_MAX)
}

/// Creates the gRPC service through which machines join the cluster.
pub(crate) fn join_service(context: &Context) -> JoinServer<impl Join> {
    JoinServer::new(JoinHandler { context: context.clone() }).max_decoding_message_size(JOIN_BYTES_MAX)
}

/// Creates the gRPC service through which nodes renew their certificates or leave the cluster.
pub(crate) fn ca_service(context: &Context) -> CaServer<impl Ca> {
    CaServer::new(CaHandler { context: context.clone() }).max_decoding_message_size(JOIN_BYTES_MAX)
}
