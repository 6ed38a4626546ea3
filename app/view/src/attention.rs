//! Lists everything in the cluster that needs attention, worst first.
//!
//! Each group of facts has a function that adds its entries. To report another fact, add it to the function of its
//! group.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Service, Task};

use super::managers::{LAG_NOTED, Quorum, managers};
use super::secrets;
use super::service_status::{self, ServiceStatus};
use super::states::States;
use super::{
    attention_certificates, attention_machines, attention_secrets, attention_upgrade, format, keys, members, reads,
    rotations, time,
};

/// Median time of a write from which a manager's disk is reported as slow.
pub const SLOW_WRITE_MS: u64 = 50;

/// How long a rolled-back update is reported.
const ROLL_BACK_NOTED_MS: i64 = 24 * 60 * 60 * 1000;

/// Ordered from worst to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something does not work now.
    Failure,
    /// Something will fail or is unsafe unless an operator acts.
    Warning,
    /// Useful to know, and harmless.
    Notice,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Self::Failure => "failure",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// The object of an entry, by id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    Managers,
    Keys,
    Operators,
    /// The list of nodes, secrets or services with this filter, as the console's `/` takes it.
    Nodes(&'static str),
    Secrets(&'static str),
    Services(&'static str),
    Node(String),
    Secret(String),
    Service(String),
    /// The rotation of this secret.
    Rotation {
        secret_id: String,
    },
}

impl About {
    /// The filter of the list. Empty for anything else.
    pub fn filter(&self) -> &'static str {
        match self {
            Self::Nodes(filter) | Self::Secrets(filter) | Self::Services(filter) => filter,
            _ => "",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attention {
    /// Stays the same as long as the problem does.
    pub key: String,
    pub severity: Severity,
    pub what: String,
    /// The reason. Empty if `what` is sufficient.
    pub why: String,
    /// The command that solves the problem or shows more.
    pub command: String,
    pub about: About,
}

impl Attention {
    pub fn text(&self) -> String {
        if self.why.is_empty() { self.what.clone() } else { format!("{}: {}", self.what, self.why) }
    }
}

#[derive(Default)]
pub struct Findings(Vec<Attention>);

impl Findings {
    pub fn add(
        &mut self,
        severity: Severity,
        key: impl Into<String>,
        (what, why): (impl Into<String>, impl Into<String>),
        command: impl Into<String>,
        about: About,
    ) {
        self.0.push(Attention {
            key: key.into(),
            severity,
            what: what.into(),
            why: why.into(),
            command: command.into(),
            about,
        });
    }
}

/// Everything that needs attention, worst first.
pub fn attention(view: &ClusterView, now_ms: i64) -> Vec<Attention> {
    attention_with(view, &States::of(view, now_ms), now_ms)
}

/// The same for a client that has kept the states of the secrets.
pub fn attention_with(view: &ClusterView, states: &States, now_ms: i64) -> Vec<Attention> {
    let mut found = Findings::default();
    about_managers(view, &mut found);
    about_nodes(view, now_ms, &mut found);
    attention_machines::add_findings(view, &mut found);
    about_rotations(view, &mut found);
    about_services(view, now_ms, &mut found);
    attention_secrets::add_findings(view, states, now_ms, &mut found);
    about_old_cluster(view, &mut found);
    attention_upgrade::add_findings(view, &mut found);
    attention_certificates::add_findings(view, now_ms, &mut found);
    found.0.sort_by_key(|entry| entry.severity);
    found.0
}

/// More entries of one matter than this are one line in [`summed`].
const NAMED: usize = 3;

/// What can concern many objects at once: the severity, the beginning of the keys, what is said about all of them, and
/// the command and the list that show them.
const MATTERS: [(Severity, &str, &str, &str, About); 13] = [
    (Severity::Failure, "service", "services have failed", "service ls", About::Services("state=failed|paused|rolled")),
    (Severity::Failure, "down", "nodes are down", "node ls", About::Nodes("state=down|left")),
    (Severity::Failure, "old-value", "secrets still have an old value", "secret ls", About::Secrets("state=erased")),
    (Severity::Failure, "secret", "secrets have unconfirmed erasures", "secret ls", About::Secrets("state=erased")),
    (Severity::Failure, "machine", "nodes cannot deliver secrets", "status", About::Nodes("")),
    (Severity::Warning, "machine", "nodes lack rights that tasks need", "status", About::Nodes("")),
    (Severity::Warning, "service", "services have failed recently", "service ls", About::Services("")),
    (Severity::Warning, "update", "services have failed updates", "service ls", About::Services("state=paused|rolled")),
    (Severity::Warning, "earlier", "services still use an earlier value", "service ls", About::Services("")),
    (Severity::Warning, "failed", "rotations have failed", "rotation ls", About::Secrets("state=rolled")),
    (Severity::Warning, "schedule", "scheduled rotations did not begin", "secret ls", About::Secrets("")),
    (Severity::Warning, "certificate", "certificates have expired or end soon", "node ls", About::Keys),
    (Severity::Warning, "future-certificate", "certificates are not valid yet", "node ls", About::Keys),
];

/// The entries for a screen: a value that should be gone comes first, and many entries of one matter are one line, with
/// the reason that they have in common.
pub fn summed(mut entries: Vec<Attention>) -> Vec<Attention> {
    entries.sort_by_key(|entry| (entry.severity, !entry.key.starts_with("old-value/")));
    for (severity, key, what, command, about) in MATTERS {
        let is_one = |entry: &Attention| {
            entry.severity == severity && entry.key.split_once('/').is_some_and(|(matter, _)| matter == key)
        };
        let all: Vec<&Attention> = entries.iter().filter(|entry| is_one(entry)).collect();
        // One object can have several entries.
        let objects: BTreeSet<&str> = all.iter().filter_map(|entry| entry.key.split('/').nth(1)).collect();
        let Some(first) = entries.iter().position(is_one).filter(|_| objects.len() > NAMED) else { continue };
        let is_common = all.iter().all(|entry| entry.why == all[0].why);
        let sum = Attention {
            key: what.to_owned(),
            severity,
            what: format!("{} {what}", format::number(objects.len())),
            why: if is_common { all[0].why.clone() } else { String::new() },
            command: format!("wardroom {command}"),
            about,
        };
        entries[first] = sum;
        entries.retain(|entry| !is_one(entry));
    }
    entries
}

fn about_managers(view: &ClusterView, found: &mut Findings) {
    const COMMAND: &str = "wardroom raft status";
    let quorum = Quorum::of(view);
    if quorum.members > 0 && !quorum.holds() {
        let answering = format!("{} of {} managers answer", quorum.answering, quorum.members);
        let text = if quorum.answering * 2 > quorum.members {
            ("no leader", format!("{answering} and elect one"))
        } else {
            ("no quorum", format!("{answering}, nothing can be changed"))
        };
        found.add(Severity::Failure, "quorum", text, COMMAND, About::Managers);
    } else if quorum.members > 0 && quorum.members.is_multiple_of(2) {
        let survives = format::losses(quorum.members / 2 - 1);
        let what = format!(
            "{} managers survive {survives}, as {} {}",
            quorum.members,
            quorum.members - 1,
            if quorum.members == 2 { "does" } else { "do" }
        );
        let text = (what, "promote or demote one");
        found.add(Severity::Notice, "even", text, "wardroom node ls", About::Nodes(""));
    }
    for manager in managers(view) {
        let (id, name) = (&manager.node.id, format::node_name(view, manager.node));
        if let Some(reason) = manager.lost {
            // A manager that waits for its unlock key looks like one that is down.
            let locks = keys::of_manager(view, id).is_some_and(|keys| keys.locks());
            let or = if locks { ", or is locked" } else { "" };
            let command = if locks { "wardroom swarm unlock" } else { COMMAND };
            let text = (format!("{name} does not answer{or}"), reason);
            found.add(Severity::Failure, format!("lost/{id}"), text, command, About::Managers);
        } else if manager.lag >= LAG_NOTED {
            let text = (format!("{name} is {} entries behind", manager.lag), "");
            found.add(Severity::Warning, format!("lag/{id}"), text, COMMAND, About::Managers);
        }
        let troubles = manager.status.filter(|_| manager.answers());
        for trouble in troubles.iter().flat_map(|status| &status.troubles) {
            let key = format!("trouble/{id}/{trouble}");
            found.add(Severity::Failure, key, (trouble, ""), COMMAND, About::Managers);
        }
        let write_ms = troubles.and_then(|status| status.log).map_or(0, |log| log.fsync_p50_us / 1000);
        if write_ms >= SLOW_WRITE_MS {
            let why = format!("a write takes {write_ms} ms, so changes and elections take longer; use an SSD");
            let text = (format!("the disk of manager {name} is slow"), why);
            found.add(Severity::Warning, format!("slow-disk/{id}"), text, COMMAND, About::Managers);
        }
    }
}

fn about_nodes(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    for node in view.nodes.values().filter(|node| members::is_down(node) && !members::is_lost_runner(node)) {
        let holdings = || secrets::holdings_on(view, &node.id);
        let owed = holdings().filter(|holding| holding.owed).count();
        // The node has left the cluster. Only unconfirmed erasures are reported.
        if node.has_left() && owed == 0 {
            continue;
        }
        let held = holdings().filter(|holding| secrets::is_in_memory(holding));
        let held: BTreeSet<&str> = held.map(|holding| holding.secret_id.as_str()).collect();
        let mut why = format!("last known holder of {}", format::count(held.len(), "secret"));
        if owed > 0 {
            why = format!("{why}, {} not confirmed", format::count(owed, "erasure"));
        }
        if !node.message.is_empty() {
            why = format!("{}; {why}", node.message);
        }
        let name = format::node_name(view, node);
        let text = (format!("{name} down {}", time::age(now_ms, node.state_since_ms)), why);
        // The id, because another node may get the name before the command is typed.
        let command = format!("wardroom node ps {}", node.id);
        found.add(Severity::Failure, format!("down/{}", node.id), text, command, About::Node(node.id.clone()));
    }
}

/// Reports secrets that wait after a restore, because the old cluster may still use the same logins.
fn about_old_cluster(view: &ClusterView, found: &mut Findings) {
    let held = view.cluster.as_ref().map_or(&[][..], |cluster| &cluster.held_secrets);
    let secrets = match held {
        [] => return,
        [only] => only.clone(),
        several => format!("{} secrets", several.len()),
    };
    let what = format!("{secrets} cannot get a new value yet");
    let why = "old managers of this cluster may still run and change the same logins; confirm that they are gone";
    found.add(
        Severity::Warning,
        "old-cluster",
        (what, why),
        "wardroom swarm update --old-cluster-gone",
        About::Managers,
    );
}

/// Reports rotations that wait for an operator.
fn about_rotations(view: &ClusterView, found: &mut Findings) {
    let paused = view.rotations.values().filter(|rotation| rotations::is_paused(rotation));
    for rotation in paused {
        let count = rotations::count(rotation);
        let have = format::count(count.tasks, "task");
        let why = format!("{} of {have} have v{}", count.proven, rotation.to);
        let is_paused = if keys::is_docker_swarm(view) {
            // Docker does not show whether another program runs the rotation.
            "is not over, and does not run here"
        } else {
            "is paused"
        };
        let text = (format!("the rotation of {} {is_paused}", rotation.secret_name), why);
        let command = format!("wardroom rotation resume {}", rotation.secret_name);
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        found.add(Severity::Warning, format!("rotation/{}", rotation.id), text, command, about);
    }
}

/// Reports services that do not run as they should.
fn about_services(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    let tasks = service_status::tasks_by_service(view);
    for service in view.services.values() {
        let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
        if tasks.iter().any(|task| view.nodes.get(&task.node_id).is_some_and(members::is_lost_runner)) {
            continue;
        }
        let status = service.update_status.as_ref();
        let verdict = service_status::verdict(view, service, tasks, None, now_ms);
        let mut note = |matter: &str, severity, verdict: &ServiceStatus| {
            let Some(failure) = verdict.failure() else { return };
            let name = format::service_name(service);
            let text = (format!("service {name}"), failure.reason.as_str());
            let command = format!("wardroom service ps --no-trunc {name}");
            found.add(severity, format!("{matter}/{}", service.id), text, command, About::Service(service.id.clone()));
        };
        match &verdict {
            // The update has stopped, but the tasks may still run well, so they are checked separately.
            ServiceStatus::Paused(_) | ServiceStatus::RolledBack(_) => {
                let is_old =
                    status.is_some_and(|status| now_ms.saturating_sub(status.completed_at_ms) > ROLL_BACK_NOTED_MS);
                if !is_old || matches!(verdict, ServiceStatus::Paused(_)) {
                    note("update", Severity::Warning, &verdict);
                }
                let tasks = service_status::verdict(view, service, tasks, status, now_ms);
                note("service", Severity::Failure, &tasks);
            }
            ServiceStatus::Failed(_) => note("service", Severity::Failure, &verdict),
            ServiceStatus::Settled => fails_again(service, tasks, now_ms, found),
            _ => note("service", Severity::Warning, &verdict),
        }
        if !matches!(verdict, ServiceStatus::Waiting(_)) {
            reads::note(view, service, tasks, now_ms, found);
        }
    }
}

/// Reports a service that runs at the moment, but has failed repeatedly.
fn fails_again(service: &Service, tasks: &[&Task], now_ms: i64, found: &mut Findings) {
    let Some((failures, last)) = service_status::repeated_failures(service, tasks, now_ms) else { return };
    let name = format::service_name(service);
    let often = format!("{failures} failures in {} minutes", service_status::FAILURES_WITHIN_MINUTES);
    let text = (format!("service {name} fails repeatedly"), format!("{often}; {}: {}", last.name, last.error));
    let command = format!("wardroom service logs {name}");
    let about = About::Service(service.id.clone());
    found.add(Severity::Warning, format!("service/{}", service.id), text, command, about);
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Holding, LogStatus, ManagerStatus, Node, NodeState, Role, Secret, ServiceSpec, Task};

    use super::*;

    #[test]
    fn many_entries_of_one_matter_are_one_line() {
        let entry = |number: usize, key: &str, why: &str| Attention {
            key: format!("{key}/{number}"),
            severity: Severity::Failure,
            what: format!("service {number}"),
            why: why.into(),
            command: String::new(),
            about: About::Managers,
        };
        let texts = |entries: Vec<Attention>| summed(entries).iter().map(Attention::text).collect::<Vec<_>>();
        let equal = |count: usize| (0..count).map(|number| entry(number, "service", "exit code 1"));
        assert_eq!(texts(equal(3).collect()).len(), 3);
        let quorum = entry(0, "quorum", "");
        let many = std::iter::once(quorum).chain(equal(1200)).chain([entry(7, "lost", "")]).collect();
        assert_eq!(texts(many), ["service 0", "1,200 services have failed: exit code 1", "service 7"]);
        let different = equal(3).chain([entry(4, "service", "exit code 2")]).collect();
        assert_eq!(texts(different), ["4 services have failed"]);
    }

    #[test]
    fn a_killed_job_is_no_failure_of_the_cluster() {
        let failures = |runner| {
            let node = Node { id: "r".into(), runner, state: NodeState::Down.into(), ..Node::default() };
            let spec = ServiceSpec { name: "run-r".into(), replicas: 1, one_off: true, ..ServiceSpec::default() };
            let service = Service { id: "s".into(), spec: Some(spec), ..Service::default() };
            let task = |id: &str, node: &str| {
                let task =
                    Task { id: id.into(), service_id: "s".into(), node_id: node.into(), slot: 1, ..Task::default() };
                (id.to_owned(), Task { created_at_ms: i64::from(node.is_empty()), ..task })
            };
            let secret = Secret { id: "db".into(), name: "db".into(), ..Secret::default() };
            let holding = Holding { secret_id: "db".into(), node_id: "r".into(), owed: true, ..Holding::default() };
            let view = ClusterView {
                nodes: [("r".to_owned(), node)].into(),
                services: [("s".to_owned(), service)].into(),
                tasks: [task("old", "r"), task("new", "")].into(),
                secrets: [("db".to_owned(), secret)].into(),
                holdings: [(holding.id(), holding)].into(),
                ..ClusterView::default()
            };
            let found = attention(&view, 60_000).into_iter().filter(|entry| entry.severity == Severity::Failure);
            found.map(|entry| entry.key).collect::<Vec<_>>()
        };
        assert_eq!(failures(true), [""; 0]);
        assert_eq!(failures(false), ["down/r", "service/s", "secret/db"]);
    }

    #[test]
    fn a_slow_disk_is_reported_with_the_time_of_a_write() {
        let about_disks = |fsync_p50_us| {
            let node = Node { id: "a".into(), hostname: "mgr-1".into(), role: Role::Manager.into(), ..Node::default() };
            let log = Some(LogStatus { fsync_p50_us, ..LogStatus::default() });
            let status = ManagerStatus { node_id: "a".into(), role: "leader".into(), log, ..ManagerStatus::default() };
            let view = ClusterView {
                nodes: [("a".to_owned(), node)].into(),
                managers: [("a".to_owned(), status)].into(),
                ..ClusterView::default()
            };
            let found = attention(&view, 0).into_iter().filter(|entry| entry.key.starts_with("slow-disk"));
            found.map(|entry| entry.text()).collect::<Vec<_>>()
        };
        assert_eq!(about_disks(49_000), Vec::<String>::new());
        let slow = about_disks(100_900);
        assert!(slow[0].starts_with("the disk of manager mgr-1 is slow: a write takes 100 ms"), "{slow:?}");
    }
}
