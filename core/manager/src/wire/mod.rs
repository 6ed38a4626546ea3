//! Converts between the state's types and the protos. No other code uses both.

/// Builds a struct whose fields in brackets have the same names and values as those of another one.
macro_rules! copied {
    ($from:ident => $($to:ident)::+ [$($same:ident)+] { $($field:ident $(: $value:expr)?,)* }) => {
        $($to)::+ { $($same: $from.$same.clone(),)+ $($field $(: $value)?,)* }
    };
}

pub(crate) mod credentials;
mod enums;
pub(crate) mod error;
pub(crate) mod hours;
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
pub(crate) use members::{access_history, node, operator, token_facts};
pub(crate) use monitoring::{former_operator, monitoring};
pub(crate) use networks::{complete_networks, network_settings};
pub(crate) use objects::{audit, changes, objects, secret_summary};
pub(crate) use requests::{
    Reported, check_on_change, checked, grant, granted_reference, report, schedule, service_spec, template,
};
pub(crate) use run_spec::{controls_machine, own_networks, registry_credentials, run, way_out_of_container};
pub(crate) use secrets::{file_record, rotation, secret, secret_without_ends, template_driver, version_named};
pub(crate) use services::{secret_file, service, task};
pub(crate) use swarm_copies::assigned_swarm_values;
