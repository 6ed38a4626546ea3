//! Converts between the state's types and the protos.
//!
//! Functions named `*_to_proto` convert objects for clients and workers. Functions named `requested_*` check and
//! convert the parts of a request.

/// Builds a struct from another one. `copy_fields!(from => To [a b] { c: 1, })` expands to
/// `To { a: from.a.clone(), b: from.b.clone(), c: 1 }`.
macro_rules! copy_fields {
    ($from:ident => $($to:ident)::+ [$($same:ident)+] { $($field:ident $(: $value:expr)?,)* }) => {
        $($to)::+ { $($same: $from.$same.clone(),)+ $($field $(: $value)?,)* }
    };
}

pub(crate) mod credentials;
mod enums;
pub(crate) mod error;
pub(crate) mod hours;
pub(crate) mod legacy;
pub(crate) mod limits;
mod members;
mod monitoring;
mod networks;
mod objects;
mod requests;
mod run_spec;
mod secrets;
mod services;
mod swarm_copies;
pub(crate) mod value_origin;

pub(crate) use enums::{
    SameNames, requested_availability, requested_operator_role, requested_role, requested_role_if_any,
};
pub(crate) use members::{
    access_history_to_proto, job_identity_to_proto, join_token_info, node_to_proto, operator_to_proto,
};
pub(crate) use monitoring::{former_operator_to_proto, monitoring_to_proto};
pub(crate) use networks::{add_shared_network_settings, encode_network_settings};
pub(crate) use objects::{audit_record_to_proto, changes_to_proto, objects_of_kind, secret_summary};
pub(crate) use requests::{
    WorkerReport, granted_reference, report_from_proto, requested_grant, requested_schedule, requested_service_spec,
    requested_template, validate_spec,
};
pub(crate) use run_spec::{
    controls_machine, networks_created_by_workers, registry_credentials, run_spec_to_proto, runs_once,
    setting_that_leaves_container,
};
pub(crate) use secrets::{
    file_record_to_proto, rotation_to_proto, secret_basics_to_proto, secret_name_to_proto, secret_to_proto,
    template_driver, version_named,
};
pub(crate) use services::{secret_file_to_proto, service_to_proto, spec_to_proto, task_to_proto};
pub(crate) use swarm_copies::assigned_swarm_values;
