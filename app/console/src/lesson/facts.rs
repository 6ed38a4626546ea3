//! Lists the facts about a cluster that lessons can check and show. They come from the functions that the screens use,
//! so a lesson and a screen never disagree.

use wardroom_api::v1::{Node, Operator, Role, Secret, TaskState};
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::attention::visible_findings_with_index;
use wardroom_view::managers::{Quorum, elections};
use wardroom_view::secret_index::{FileCounts, SecretIndex};
use wardroom_view::{members, secrets, service_status, time};

/// The state of the cluster and the console from which facts are read.
#[derive(Debug)]
pub struct FactSource<'a> {
    pub view: &'a ClusterView,
    pub states: &'a SecretIndex,
    pub now_ms: i64,
    pub screen: String,
    pub selected: String,
    /// The names of the service and the secret that the selected row belongs to.
    pub service: &'a str,
    pub secret: &'a str,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd)]
pub enum Value {
    Number(i64),
    Text(String),
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => f.write_str(text),
        }
    }
}

/// A function that reads one fact, such as the version, of the object with the given name. If the object does not
/// exist, numeric facts are 0 and text facts are `missing`.
pub type Read = fn(&FactSource<'_>, &str) -> Value;

/// A kind of object, with the facts that lessons can read about it.
pub struct Subject {
    pub kind: &'static str,
    /// Whether a condition must name the object. This is false if there is only one, such as the cluster.
    pub is_named: bool,
    pub facts: &'static [(&'static str, Read)],
}

/// Returns the values that a fact can have. The list is empty if the fact can be any name or number.
pub fn possible_values(kind: &str, fact: &str) -> &'static [&'static str] {
    match (kind, fact) {
        ("secret", "state") => {
            &["used", "unused", "old", "rotating", "paused", "erasing", "failed", "revoked", "missing"]
        }
        ("secret", "rotation") => &["rolling", "verifying", "done", "rolling back", "rolled back", "failed", "missing"],
        ("service", "state") => &[
            "running",
            "done",
            "starting",
            "restarting",
            "updating",
            "rolling back",
            "paused",
            "failed",
            "rolled back",
            "missing",
        ],
        ("node", "state") => &["ready", "down", "missing"],
        ("node", "availability") => &["active", "pause", "drain", "missing"],
        ("operator", "role") => &["viewer", "operator", "admin", "runner", "missing"],
        ("cluster", "autolock") => &["on", "off"],
        _ => &[],
    }
}

/// Returns other spellings that a lesson may use for a fact's values, as pairs of an alias and the real value.
pub fn aliases(kind: &str, fact: &str) -> &'static [(&'static str, &'static str)] {
    match (kind, fact) {
        ("console", "screen") => &[
            ("map", "cluster"),
            ("grants", "matrix"),
            // These had screens of their own up to version 0.4.
            ("checks", "health"),
            ("due", "health"),
            ("teams", "people"),
            ("stacks", "services"),
        ],
        _ => &[],
    }
}

pub const SUBJECTS: &[Subject] = &[
    Subject {
        kind: "secret",
        is_named: true,
        facts: &[
            ("state", secret_state),
            ("version", |source, name| number(find_secret(source, name).map_or(0, |secret| secret.current))),
            ("size", secret_size),
            ("values", stored_value_count),
            ("files", |source, name| number(file_counts(source, name).verified)),
            ("erasing", pending_erasure_count),
            ("rotation", rotation_phase),
        ],
    },
    Subject {
        kind: "service",
        is_named: true,
        facts: &[
            ("state", service_state),
            ("tasks", |source, name| task_count(source, name, TaskState::Running)),
            ("failures", |source, name| task_count(source, name, TaskState::Failed)),
            ("secrets", grant_count),
        ],
    },
    Subject {
        kind: "node",
        is_named: true,
        facts: &[("state", node_state), ("availability", node_availability), ("files", node_file_count)],
    },
    Subject {
        kind: "operator",
        is_named: true,
        facts: &[
            ("role", |source, name| text_or_missing(find_operator(source, name).map(members::operator_role_label))),
            ("reads", readable_secret_count),
        ],
    },
    Subject {
        kind: "audit",
        is_named: true,
        facts: &[("records", |source, action| {
            number(source.view.audit.values().filter(|record| record.action == action).count())
        })],
    },
    Subject {
        kind: "cluster",
        is_named: false,
        facts: &[
            ("leader", |source, _| leader_hostname(source.view)),
            ("term", |source, _| number(source.view.leader().map_or(0, |leader| leader.term))),
            ("pause", |source, _| {
                let gap_ms = elections(source.view).last().map_or(0, |election| election.gap_ms);
                Value::Text(time::precise_duration(gap_ms))
            }),
            ("managers", |source, _| number(Quorum::of(source.view).reachable)),
            ("workers", |source, _| {
                let workers = source.view.nodes.values().filter(|node| node.role() == Role::Worker);
                number(workers.filter(|node| !members::is_node_unreachable(source.view, node)).count())
            }),
            ("secrets", |source, _| number(source.view.secrets.len())),
            ("services", |source, _| number(source.view.services.len())),
            ("teams", |source, _| number(wardroom_view::access::teams(source.view).len())),
            ("problems", |source, _| {
                let findings = visible_findings_with_index(source.view, source.states, source.now_ms).into_iter();
                number(findings.filter(|finding| finding.severity.is_problem()).count())
            }),
            ("autolock", |source, _| {
                let is_on = source.view.cluster.as_ref().is_some_and(|cluster| cluster.autolock);
                Value::Text(if is_on { "on" } else { "off" }.to_owned())
            }),
            ("locking", |source, _| locking_manager_count(source.view)),
        ],
    },
    Subject {
        kind: "console",
        is_named: false,
        facts: &[
            ("screen", |source, _| Value::Text(source.screen.clone())),
            ("selected", |source, _| Value::Text(source.selected.clone())),
            ("service", |source, _| Value::Text(source.service.to_owned())),
            ("secret", |source, _| Value::Text(source.secret.to_owned())),
        ],
    },
];

fn text_or_missing(text: Option<&str>) -> Value {
    Value::Text(text.unwrap_or("missing").to_owned())
}

fn number(count: impl TryInto<i64>) -> Value {
    Value::Number(count.try_into().unwrap_or(i64::MAX))
}

fn find_secret<'a>(source: &FactSource<'a>, name: &str) -> Option<&'a Secret> {
    source.view.secret_named(name)
}

fn find_node<'a>(source: &FactSource<'a>, name: &str) -> Option<&'a Node> {
    source.view.nodes.values().find(|node| node.hostname == name)
}

fn find_operator<'a>(source: &FactSource<'a>, name: &str) -> Option<&'a Operator> {
    source.view.operators.values().find(|operator| operator.name == name)
}

fn secret_state(source: &FactSource<'_>, name: &str) -> Value {
    text_or_missing(find_secret(source, name).map(|secret| source.states.state(secret, source.now_ms).label()))
}

fn secret_size(source: &FactSource<'_>, name: &str) -> Value {
    match find_secret(source, name).and_then(Secret::current_version) {
        Some(version) => number(version.size),
        None => number(0),
    }
}

/// Counts the versions of the secret whose value the managers still have.
fn stored_value_count(source: &FactSource<'_>, name: &str) -> Value {
    let Some(secret) = find_secret(source, name) else { return number(0) };
    let versions = secret.versions.iter();
    number(versions.filter(|version| secrets::is_value_stored(source.view, &secret.id, version.number)).count())
}

/// Counts the files on workers that hold the named secret, by their state.
fn file_counts(source: &FactSource<'_>, name: &str) -> FileCounts {
    match find_secret(source, name) {
        Some(secret) => source.states.files_of_secret(&secret.id),
        None => FileCounts::default(),
    }
}

fn rotation_phase(source: &FactSource<'_>, name: &str) -> Value {
    let rotation = find_secret(source, name).and_then(|secret| source.view.rotation_of_secret(&secret.id));
    text_or_missing(rotation.map(|rotation| rotation.phase().label()))
}

fn service_state(source: &FactSource<'_>, name: &str) -> Value {
    let service = source.view.service_named(name);
    text_or_missing(service.map(|service| service_status::of_service(source.view, service, source.now_ms).label()))
}

fn task_count(source: &FactSource<'_>, service_name: &str, state: TaskState) -> Value {
    let Some(service) = source.view.service_named(service_name) else { return number(0) };
    number(source.view.tasks_of_service(&service.id).filter(|task| task.state() == state).count())
}

fn grant_count(source: &FactSource<'_>, service_name: &str) -> Value {
    let Some(service) = source.view.service_named(service_name) else { return number(0) };
    number(service.spec.as_ref().map_or(0, |spec| spec.grants.len()))
}

fn node_state(source: &FactSource<'_>, name: &str) -> Value {
    let Some(node) = find_node(source, name) else { return text_or_missing(None) };
    let state = if members::is_node_unreachable(source.view, node) { "down" } else { "ready" };
    Value::Text(state.to_owned())
}

fn node_availability(source: &FactSource<'_>, name: &str) -> Value {
    text_or_missing(find_node(source, name).map(|node| node.availability().label()))
}

fn pending_erasure_count(source: &FactSource<'_>, name: &str) -> Value {
    let Some(secret) = source.view.secret_named(name) else { return number(0) };
    number(source.states.pending_erasures(source.view, &secret.id).count())
}

fn node_file_count(source: &FactSource<'_>, name: &str) -> Value {
    let Some(node) = find_node(source, name) else { return number(0) };
    number(source.states.files_of_node(&node.id).total())
}

/// Counts the secrets whose value the operator can access in some way.
fn readable_secret_count(source: &FactSource<'_>, name: &str) -> Value {
    let Some(operator) = find_operator(source, name) else { return number(0) };
    let access = wardroom_view::access::OperatorAccess::new(source.view, operator);
    number(source.view.secrets.values().filter(|secret| access.reason_for(secret).is_some()).count())
}

/// Returns the leader's hostname, or `none` if there is no leader or no quorum.
fn leader_hostname(view: &ClusterView) -> Value {
    let hostname = match view.leader() {
        Some(leader) if Quorum::of(view).is_met() => view.hostname(&leader.node_id),
        _ => "none",
    };
    Value::Text(hostname.to_owned())
}

/// Counts the managers that would be locked after a restart.
fn locking_manager_count(view: &ClusterView) -> Value {
    let Some(keys) = view.cluster.as_ref().and_then(|cluster| cluster.keys.as_ref()) else { return number(0) };
    number(keys.managers.iter().filter(|manager| manager.locks).count())
}
