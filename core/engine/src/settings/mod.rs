//! Lists every setting of a service once: its key in a stack file, its option on the command line, and its field in
//! Docker's API. All of them are read and written by these tables.

mod json;
mod parts;
mod service;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use wardroom_api::Words;
use wardroom_api::v1::{ContainerOptions, Device, HealthCheck, RestartCondition, ServiceSpec, Ulimit};

pub use json::{POLICIES, clear, container_request, field, object, read, without_empty, write};
pub use parts::{MOUNT, NETWORK, NETWORK_USE, SUBNET};
pub use service::SETTINGS;

/// Finds a value in an object. Creates the part of the object that contains it, if it is missing.
pub type Access<O, T> = fn(&mut O) -> &mut T;

/// One row of a table: a setting of an object `O`, and its names in each format.
pub struct Setting<O: 'static = ServiceSpec> {
    /// The path in a stack file, below the service or another object. Empty if the file has it elsewhere.
    pub key: &'static str,
    /// The option of `service create`, or the key in a value such as that of `--mount`. Empty if there is none.
    pub option: &'static str,
    /// The placeholder of the option's value.
    pub value: &'static str,
    pub help: &'static str,
    /// The JSON pointer to the field in Docker's API. Empty if Docker has none, or if it has another structure.
    pub field: &'static str,
    /// The JSON pointer to the field in the request that creates a container. Empty if others write it.
    pub container: &'static str,
    pub form: Form<O>,
}

/// The type of a value, which determines how it is read and written.
pub enum Form<O: 'static> {
    Text(Access<O, String>),
    /// `TERM` or `SIGTERM`
    Signal(Access<O, String>),
    Switch(Access<O, bool>),
    /// A number within these limits.
    Number(Access<O, i64>, &'static RangeInclusive<i64>),
    Count(Access<O, u32>),
    Attempts(Access<O, u64>),
    Bytes(Access<O, i64>),
    Cpus(Access<O, i64>),
    /// A duration in milliseconds.
    Span(Access<O, u64>),
    /// A duration that may be 0.
    OptionalSpan(Access<O, Option<u64>>),
    /// A share in millionths.
    Ratio(Access<O, u32>),
    Permissions(Access<O, u32>),
    Choice(Access<O, i32>, Words),
    Texts(Access<O, Vec<String>>),
    /// A value that is added to the first list is removed from the second.
    Either(Access<O, Vec<String>>, Access<O, Vec<String>>),
    /// `NAME:ADDRESS` or `NAME=ADDRESS`
    Hosts(Access<O, Vec<String>>),
    /// `node.role==worker`
    Constraints(Access<O, Vec<String>>),
    /// A command, which is split into words.
    Command(Access<O, Vec<String>>),
    /// The command of a health check, after its type.
    Test(Access<O, Vec<String>>),
    /// Variables as `NAME=value`. A value may come from the caller's environment or from files, so others read them.
    Environment(Access<O, Vec<String>>),
    /// `NAME=VALUE`
    Pairs(Access<O, BTreeMap<String, String>>),
    /// `NAME=VALUE`, or `NAME` for an empty value.
    Labels(Access<O, BTreeMap<String, String>>),
    /// Like labels. An update replaces all of them.
    LogOptions(Access<O, BTreeMap<String, String>>),
    /// `NAME=SOFT[:HARD]`
    Ulimits(Access<O, Vec<Ulimit>>),
    /// `HOST[:CONTAINER[:PERMISSIONS]]`
    Devices(Access<O, Vec<Device>>),
    /// Whether the task has no health check, not even that of its image.
    NoHealthCheck(Access<O, Option<HealthCheck>>),
    /// One of [`wardroom_api::MODES`].
    Mode(Access<O, ServiceSpec>),
    /// Others read and write these lists, whose elements have settings of their own.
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
    /// A setting that has no key, option or field yet.
    const fn new(form: Form<O>) -> Self {
        Self { key: "", option: "", value: "", help: "", field: "", container: "", form }
    }
}

// Not derived, because that would ask for an object that is `Copy`.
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
    pub fn is_list(&self) -> bool {
        matches!(
            self,
            Self::Texts(_)
                | Self::Either(..)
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

/// Removes parts that have no setting, and lets a job end after its program has succeeded.
pub fn normalize(spec: &mut ServiceSpec) {
    let is_job = spec.is_job();
    if let Some(run) = &mut spec.run {
        run.options.iter_mut().for_each(|options| options.tuning.retain(|_, number| *number != 0));
        run.options.take_if(|options| **options == ContainerOptions::default());
        run.health.take_if(|health| *health == HealthCheck::default());
    }
    if is_job && spec.restart_or_default().condition() == RestartCondition::Any {
        service::restart(spec).set_condition(RestartCondition::OnFailure);
    }
}

/// Writes `term` as `SIGTERM`. Real-time signals have only numbers.
pub fn signal_name(text: &str) -> String {
    let upper = text.to_ascii_uppercase();
    let is_whole = upper.is_empty() || upper.starts_with("SIG") || upper.parse::<u8>().is_ok();
    if is_whole { upper } else { format!("SIG{upper}") }
}

/// Writes `node.Role == worker` as `node.role==worker`. Only the name of a label has its own case. Returns `None` for a
/// constraint that no node can be compared with.
pub fn constraint(text: &str) -> Option<String> {
    let at = ["==", "!="].into_iter().filter_map(|operator| text.find(operator)).min()?;
    let key = text[..at].trim();
    let value = text[at + 2..].trim();
    let label = key.to_ascii_lowercase().find(".labels.").map_or(key.len(), |dot| dot + ".labels.".len());
    let (known, label) = key.split_at(label);
    let known = known.to_ascii_lowercase();
    let is_known = match known.as_str() {
        "node.labels." | "engine.labels." => !label.is_empty(),
        "node.id" | "node.hostname" | "node.role" | "node.platform.os" | "node.platform.arch" => true,
        _ => false,
    };
    (is_known && !value.is_empty()).then(|| format!("{known}{label}{}{value}", &text[at..at + 2]))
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
            assert_eq!(constraint(sent).as_deref(), normal, "{sent}");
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
