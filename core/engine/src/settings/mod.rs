//! Lists every setting of a service once, with its key in a stack file, its option on the command line, and its field
//! in Docker's API. The code that reads and writes these three formats is driven by these tables.

mod json;
mod parts;
mod service;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use wardroom_api::LabelTable;
use wardroom_api::v1::{ContainerOptions, Device, HealthCheck, RestartCondition, ServiceSpec, Ulimit};

pub use json::{POLICIES, clear, container_request, field_mut, read, to_json_object, without_empty, write};
pub use parts::{MOUNT, NETWORK, NETWORK_USE, SUBNET};
pub use service::SETTINGS;

/// A function that returns a mutable reference to one setting's value inside an object, such as a service's spec. If an
/// optional struct on the way to the value is missing, the function creates it.
pub type Access<O, T> = fn(&mut O) -> &mut T;

/// Describes one setting of an object `O`, such as a service or a mount: its type, and what it is called in a stack
/// file, on the command line and in Docker's API.
pub struct Setting<O: 'static = ServiceSpec> {
    /// The setting's key in a stack file, relative to the object, such as `deploy.replicas`. It is empty if stack files
    /// have no such key inside the object.
    pub key: &'static str,
    /// The setting's name on the command line. That is an option of `service create`, such as `replicas`, or a key
    /// inside an option's value, such as `target` in `--mount`. It is empty if the setting has no such name.
    pub option: &'static str,
    /// The placeholder for the option's value in the help text.
    pub value_name: &'static str,
    pub help: &'static str,
    /// The JSON pointer to the setting's field in Docker's API. It is empty if no single field corresponds to it.
    pub field: &'static str,
    /// The JSON pointer to the setting's field in a request that creates a container. It is empty if that request does
    /// not have the setting, or if other code writes it.
    pub container_field: &'static str,
    pub form: Form<O>,
}

/// The type of a setting, which determines how its value is parsed and formatted. Most variants hold the function that
/// accesses the value.
pub enum Form<O: 'static> {
    Text(Access<O, String>),
    /// A signal, written as `TERM` or `SIGTERM`.
    Signal(Access<O, String>),
    Switch(Access<O, bool>),
    /// A number that must be within the given range.
    Number(Access<O, i64>, &'static RangeInclusive<i64>),
    Count(Access<O, u32>),
    Attempts(Access<O, u64>),
    Bytes(Access<O, i64>),
    /// A number of CPUs, stored in billionths.
    Cpus(Access<O, i64>),
    /// A duration, stored in milliseconds.
    Duration(Access<O, u64>),
    /// A duration in milliseconds, for a setting where an explicit 0 differs from leaving it unset.
    OptionalDuration(Access<O, Option<u64>>),
    /// A fraction, stored in millionths.
    Ratio(Access<O, u32>),
    Permissions(Access<O, u32>),
    /// One of a fixed set of words, such as `pause` or `continue`. The table maps each to the number that is stored.
    Choice(Access<O, i32>, LabelTable),
    Texts(Access<O, Vec<String>>),
    /// A list that has an opposite, as `cap_add` has `cap_drop`. A value that is added to the first list is removed
    /// from the second.
    ListWithOpposite(Access<O, Vec<String>>, Access<O, Vec<String>>),
    /// Entries for /etc/hosts, each written as `NAME:ADDRESS` or `NAME=ADDRESS`.
    Hosts(Access<O, Vec<String>>),
    /// Placement constraints, such as `node.role==worker`.
    Constraints(Access<O, Vec<String>>),
    /// A command line, stored as a list of arguments.
    Command(Access<O, Vec<String>>),
    /// The command of a health check. The first element is its type, such as `CMD-SHELL`.
    HealthCommand(Access<O, Vec<String>>),
    /// Environment variables, each as `NAME=value`. Other code parses them, because a value may come from the user's
    /// own environment or from a file.
    Environment(Access<O, Vec<String>>),
    /// A map whose entries are written as `NAME=VALUE`.
    Pairs(Access<O, BTreeMap<String, String>>),
    /// A map whose entries are written as `NAME=VALUE`, or as `NAME` for an empty value.
    Labels(Access<O, BTreeMap<String, String>>),
    /// A map that is written like labels. An update replaces all of its entries, instead of adding to them.
    LogOptions(Access<O, BTreeMap<String, String>>),
    /// Resource limits, each written as `NAME=SOFT[:HARD]`.
    Ulimits(Access<O, Vec<Ulimit>>),
    /// Devices, each written as `HOST[:CONTAINER[:PERMISSIONS]]`.
    Devices(Access<O, Vec<Device>>),
    /// A switch that disables all health checks, including the one in the image.
    NoHealthCheck(Access<O, Option<HealthCheck>>),
    /// The mode of the service, which is one of [`wardroom_api::MODES`].
    Mode(Access<O, ServiceSpec>),
    /// A list whose elements have settings of their own, such as mounts. Other code reads and writes these lists.
    Part(Part),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Secrets,
    Configs,
    Networks,
    Mounts,
    Ports,
}

impl<O> Setting<O> {
    /// Creates a setting of the given type whose names are all empty. Each table entry uses this with `..` to fill in
    /// the names that it does not set.
    const fn new(form: Form<O>) -> Self {
        Self { key: "", option: "", value_name: "", help: "", field: "", container_field: "", form }
    }

    /// Whether the setting has a field in Docker's API.
    fn has_docker_field(&self) -> bool {
        !self.field.is_empty()
    }
}

// `Copy` and `Clone` are not derived, because the derived implementations would require `O` to have these traits too.
impl<O> Copy for Setting<O> {}
impl<O> Copy for Form<O> {}

impl<O> Clone for Setting<O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<O> Clone for Form<O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<O> Form<O> {
    /// Whether a setting of this type has several entries, as a list or a map does.
    pub fn is_list(&self) -> bool {
        matches!(
            self,
            Self::Texts(_)
                | Self::ListWithOpposite(..)
                | Self::Hosts(_)
                | Self::Constraints(_)
                | Self::Environment(_)
                | Self::Pairs(_)
                | Self::Labels(_)
                | Self::LogOptions(_)
                | Self::Ulimits(_)
                | Self::Devices(_)
                | Self::Part(_)
        )
    }
}

/// Brings a spec into its canonical form, so that equivalent specs compare as equal. Call this after applying settings.
///
/// Container options and a health check that have only default values are removed. For a job, the restart condition
/// `any` becomes `on-failure`, because the job could otherwise never complete.
pub fn normalize(spec: &mut ServiceSpec) {
    let is_job = spec.is_job();
    if let Some(run) = &mut spec.run {
        if let Some(options) = &mut run.options {
            // `tuning` has the container's numeric kernel settings by name. For these, 0 is the same as not set.
            options.tuning.retain(|_, number| *number != 0);
        }
        run.options.take_if(|options| **options == ContainerOptions::default());
        run.health.take_if(|health| *health == HealthCheck::default());
    }

    if is_job && spec.restart_or_default().condition() == RestartCondition::Any {
        service::restart(spec).set_condition(RestartCondition::OnFailure);
    }
}

/// Returns the full name of a signal, such as `SIGTERM` for `term`. A number is left as it is, because real-time
/// signals have no names.
pub fn signal_name(text: &str) -> String {
    let name = text.to_ascii_uppercase();
    let needs_no_prefix = name.is_empty() || name.starts_with("SIG") || name.parse::<u8>().is_ok();
    if needs_no_prefix { name } else { format!("SIG{name}") }
}

/// Normalizes a placement constraint: `node.Role == worker` becomes `node.role==worker`. Returns `None` if the
/// constraint has no operator or no value, or if its key is not a property of nodes.
pub fn normalize_constraint(text: &str) -> Option<String> {
    let operator_start = ["==", "!="].into_iter().filter_map(|operator| text.find(operator)).min()?;
    let operator_end = operator_start + 2;
    let key = normalize_constraint_key(text[..operator_start].trim())?;
    let operator = &text[operator_start..operator_end];
    let value = text[operator_end..].trim();
    (!value.is_empty()).then(|| format!("{key}{operator}{value}"))
}

/// Converts the key of a constraint to lower case, except for the name of a label, which is case-sensitive. Returns
/// `None` if the key is not a property of nodes.
fn normalize_constraint_key(key: &str) -> Option<String> {
    let lowercase_key = key.to_ascii_lowercase();
    for prefix in ["node.labels.", "engine.labels."] {
        if lowercase_key.starts_with(prefix) {
            let label = &key[prefix.len()..];
            return (!label.is_empty()).then(|| format!("{prefix}{label}"));
        }
    }
    match lowercase_key.as_str() {
        "node.id" | "node.hostname" | "node.role" | "node.platform.os" | "node.platform.arch" => Some(lowercase_key),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::RunSpec;

    use super::*;

    #[test]
    fn keys_of_constraints_are_read_in_any_case() {
        for (sent, normal) in [
            ("node.Role == worker", Some("node.role==worker")),
            ("node.Labels.Zone!=EU", Some("node.labels.Zone!=EU")),
            ("NODE.PLATFORM.OS==linux", Some("node.platform.os==linux")),
            ("node.id", None),
            ("node.colour==red", None),
            ("node.labels.==x", None),
        ] {
            assert_eq!(normalize_constraint(sent).as_deref(), normal, "{sent}");
        }
    }

    #[test]
    fn spellings_of_a_signal_become_one_name() {
        assert_eq!(["hup", "SIGHUP", "usr1", "40", ""].map(signal_name), ["SIGHUP", "SIGHUP", "SIGUSR1", "40", ""]);
    }

    #[test]
    fn a_time_that_docker_cannot_have_becomes_the_longest_one() {
        let health = HealthCheck { start_interval_ms: u64::MAX, ..HealthCheck::default() };
        let run = RunSpec { health: Some(health), ..RunSpec::default() };
        assert_eq!(container_request(&run)["Healthcheck"]["StartInterval"], i64::MAX);
    }
}
