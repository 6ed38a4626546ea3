//! Gives advice on good practice: autolock, several managers, a receiver of alerts, and no grant without a use.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Monitoring, Reading, Role, Service, TaskState};

use super::{About, Check, Findings, Severity};
use crate::time::DAY;
use crate::{copies, format, keys};

pub(super) fn add_findings(view: &ClusterView, monitoring: &Monitoring, now_ms: i64, findings: &mut Findings) {
    if !keys::autolock(view) {
        findings
            .add(Severity::Advice, Check::Autolock, "autolock is off", About::Keys)
            .why("anyone who obtains a manager's disk can read every secret")
            .command("wardroom swarm update --autolock=true");
    }
    if view.nodes.values().filter(|node| node.role() == Role::Manager).count() == 1 {
        findings
            .add(Severity::Advice, Check::SingleManager, "there is only one manager", About::Nodes(""))
            .why("a cluster with three managers survives the loss of one")
            .command("wardroom help cluster");
    }
    let has_unix_users = view.operators.values().any(|operator| !operator.unix_user.is_empty());
    if has_unix_users && view.cluster.as_ref().is_some_and(|cluster| !cluster.refuses_group_admins) {
        findings
            .add(Severity::Advice, Check::GroupAdmins, "members of the socket's group are admins", About::Operators)
            .why("a member with no role has full access, even if the cause is a misspelled user name")
            .command("wardroom swarm update --group-admins=false");
    }
    if monitoring.receivers.is_empty() {
        findings
            .add(Severity::Advice, Check::NoAlerts, "no alert receiver is configured", About::Alerts)
            .why("nobody is notified of problems")
            .command("wardroom alert add");
    }
    for service in view.services.values() {
        about_unread(view, service, now_ms, findings);
    }
}

/// Reports the secrets that no task of the service has read, although each has watched their files for a day.
fn about_unread(view: &ClusterView, service: &Service, now_ms: i64, findings: &mut Findings) {
    let is_old = |since_ms: i64| now_ms.saturating_sub(since_ms) > DAY;
    let tasks: BTreeMap<&str, _> = view.tasks_of_service(&service.id).map(|task| (task.id.as_str(), task)).collect();
    let mut running = tasks.values().filter(|task| task.state() == TaskState::Running).peekable();
    if running.peek().is_none() || !running.all(|task| is_old(task.state_since_ms)) {
        return;
    }
    let is_unread = |secret_id: &str| {
        let all = || view.file_records_of_secret(secret_id).chain(view.insertions.of(secret_id));
        let own = || all().filter(|file_record| tasks.contains_key(file_record.task_id.as_str()));
        own().any(|file_record| file_record.reading() == Reading::Watched && is_old(file_record.since_ms))
            && own().all(|file_record| file_record.reading() == Reading::Watched)
    };
    let grants = service.spec.iter().flat_map(|spec| &spec.grants).filter(|grant| is_unread(&grant.secret_id));
    let unread: BTreeSet<&String> = grants.map(|grant| &grant.secret_name).collect();
    let Some(first) = unread.first() else { return };
    let name = format::service_name(service);
    let names: Vec<String> = unread.iter().copied().cloned().collect();
    let what = format!("service {name} has not read {}", copies::list(&names));
    findings
        .add(Severity::Advice, Check::UnreadGrant.about(name), what, About::Service(service.id.clone()))
        .why("its tasks have been running for more than a day")
        .command(format!("wardroom why {name} {first}"));
}
