//! Lists the facts about a cluster that lessons can check and show. They come from the functions that the screens use,
//! so a lesson and a screen never disagree.

use wardroom_api::v1::{Node, Role, Secret, Service, TaskState};
use wardroom_api::{ClusterView, Word};
use wardroom_view::attention::attention_with;
use wardroom_view::managers::{Quorum, elections};
use wardroom_view::states::{FileCounts, States};
use wardroom_view::{members, secrets, service_status, time};

/// What a fact is read from.
#[derive(Debug)]
pub struct FactSource<'a> {
    pub view: &'a ClusterView,
    pub states: &'a States,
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

/// Reads a fact about the object with that name. Without such an object, a number is 0 and a text `missing`.
pub type Read = fn(&FactSource<'_>, &str) -> Value;

/// A kind of object, whether a condition names one of them, and its facts.
pub struct Subject {
    pub kind: &'static str,
    pub is_named: bool,
    pub facts: &'static [(&'static str, Read)],
}

/// The words that a fact can be. Empty if its values are names or numbers.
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

/// Other names for the values of a fact, each with the value that it stands for.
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
            ("state", |source, name| {
                word(secret(source, name).map(|it| source.states.state(it, source.now_ms).word()))
            }),
            ("version", |source, name| number(secret(source, name).map_or(0, |it| it.current))),
            ("size", |source, name| {
                number(secret(source, name).and_then(Secret::current_version).map_or(0, |version| version.size))
            }),
            ("values", |source, name| {
                let encrypted = |it: &Secret| {
                    let numbers = it.versions.iter().map(|version| version.number);
                    numbers.filter(|number| secrets::is_encrypted(source.view, &it.id, *number)).count()
                };
                number(secret(source, name).map_or(0, encrypted))
            }),
            ("files", |source, name| number(files(source, name).verified)),
            ("erasing", |source, name| number(files(source, name).erasure_pending)),
            ("rotation", |source, name| {
                let newest = secret(source, name).and_then(|it| source.view.rotation_of_secret(&it.id));
                word(newest.map(|rotation| rotation.phase().word()))
            }),
        ],
    },
    Subject {
        kind: "service",
        is_named: true,
        facts: &[
            ("state", |source, name| {
                let service = source.view.service_named(name);
                word(service.map(|it| service_status::of_service(source.view, it, source.now_ms).word()))
            }),
            ("tasks", |source, name| number(tasks(source, name, |state| state == TaskState::Running))),
            ("failures", |source, name| number(tasks(source, name, |state| state == TaskState::Failed))),
            ("secrets", |source, name| {
                let spec = source.view.service_named(name).and_then(|service| service.spec.as_ref());
                number(spec.map_or(0, |spec| spec.grants.len()))
            }),
        ],
    },
    Subject {
        kind: "node",
        is_named: true,
        facts: &[
            ("state", |source, name| {
                word(
                    node(source, name)
                        .map(|node| if members::is_node_unreachable(source.view, node) { "down" } else { "ready" }),
                )
            }),
            ("availability", |source, name| word(node(source, name).map(|node| node.availability().word()))),
            ("files", |source, name| {
                number(node(source, name).map_or(0, |node| source.states.files_of_node(&node.id).sum()))
            }),
        ],
    },
    Subject {
        kind: "operator",
        is_named: true,
        facts: &[
            ("role", |source, name| {
                let operator = source.view.operators.values().find(|operator| operator.name == name);
                word(operator.map(members::operator_role))
            }),
            ("reads", |source, name| {
                let operator = source.view.operators.values().find(|operator| operator.name == name);
                let reach = operator.map(|operator| wardroom_view::access::Reach::of(source.view, operator));
                number(reach.map_or(0, |reach| source.view.secrets.values().filter_map(|it| reach.way(it)).count()))
            }),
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
            ("leader", |source, _| {
                let leader = source.view.leader().filter(|_| Quorum::of(source.view).holds());
                Value::Text(leader.map_or("none", |leader| source.view.hostname(&leader.node_id)).to_owned())
            }),
            ("term", |source, _| number(source.view.leader().map_or(0, |leader| leader.term))),
            ("pause", |source, _| {
                let last = elections(source.view).last().map_or(0, |election| election.gap_ms);
                Value::Text(time::precise(last))
            }),
            ("managers", |source, _| number(Quorum::of(source.view).answering)),
            ("workers", |source, _| {
                let workers = source.view.nodes.values().filter(|node| node.role() == Role::Worker);
                number(workers.filter(|node| !members::is_node_unreachable(source.view, node)).count())
            }),
            ("secrets", |source, _| number(source.view.secrets.len())),
            ("services", |source, _| number(source.view.services.len())),
            ("teams", |source, _| number(wardroom_view::access::teams(source.view).len())),
            ("problems", |source, _| {
                let found = attention_with(source.view, source.states, source.now_ms).into_iter();
                number(found.filter(|entry| entry.severity.is_problem()).count())
            }),
            ("autolock", |source, _| {
                let is_on = source.view.cluster.as_ref().is_some_and(|cluster| cluster.autolock);
                Value::Text(if is_on { "on" } else { "off" }.to_owned())
            }),
            ("locking", |source, _| {
                let keys = source.view.cluster.as_ref().and_then(|cluster| cluster.keys.as_ref());
                number(keys.map_or(0, |keys| keys.managers.iter().filter(|manager| manager.locks).count()))
            }),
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

fn word(found: Option<&str>) -> Value {
    Value::Text(found.unwrap_or("missing").to_owned())
}

fn number(count: impl TryInto<i64>) -> Value {
    Value::Number(count.try_into().unwrap_or(i64::MAX))
}

fn secret<'a>(source: &FactSource<'a>, name: &str) -> Option<&'a Secret> {
    source.view.secret_named(name)
}

fn node<'a>(source: &FactSource<'a>, name: &str) -> Option<&'a Node> {
    source.view.nodes.values().find(|node| node.hostname == name)
}

/// The files of the secret in the workers' memory.
fn files(source: &FactSource<'_>, name: &str) -> FileCounts {
    secret(source, name).map_or_else(FileCounts::default, |it| source.states.files(&it.id))
}

fn tasks(source: &FactSource<'_>, service: &str, counts: impl Fn(TaskState) -> bool) -> usize {
    let of_service = |it: &Service| source.view.tasks_of_service(&it.id).filter(|task| counts(task.state())).count();
    source.view.service_named(service).map_or(0, of_service)
}
