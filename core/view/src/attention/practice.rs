//! Gives advice on good practice: turn on autolock, run several managers, configure an alert receiver, and remove
//! grants that are not used.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Monitoring, Reading, Role, Service, Task, TaskState};

use super::{About, Check, Findings, Severity};
use crate::time::DAY_MS;
use crate::{copies, format, grants, keys};

pub(super) fn add_findings(view: &ClusterView, monitoring: &Monitoring, now_ms: i64, findings: &mut Findings) {
    if !keys::is_autolock_on(view) {
        findings
            .add(Severity::Advice, Check::Autolock, "autolock is off", About::Keys)
            .why("anyone who obtains a manager's disk can read every secret")
            .command("wardroom swarm update --autolock=true");
    }

    if view.nodes.values().filter(|node| node.role() == Role::Manager).count() == 1 {
        findings
            .add(Severity::Advice, Check::SingleManager, "there is only one manager", About::ALL_NODES)
            .why("a cluster with three managers survives the loss of one")
            .command("wardroom help cluster");
    }

    let has_unix_users = view.operators.values().any(|operator| !operator.unix_user.is_empty());
    if has_unix_users && view.cluster.as_ref().is_some_and(|cluster| !cluster.refuses_group_admins) {
        findings
            .add(Severity::Advice, Check::GroupAdmins, "members of the socket's group are admins", About::Operators)
            .why(
                "a member with no role has full access, even if the cause is a misspelled user name; first give \
                 yourself a role, unless you are root",
            )
            .command("wardroom swarm update --group-admins=false");
    }

    if monitoring.receivers.is_empty() {
        findings
            .add(Severity::Advice, Check::NoAlerts, "no alert receiver is configured", About::Alerts)
            .why("nobody is notified of problems")
            .command("wardroom alert add");
    }

    for service in view.services.values() {
        report_unread_secrets(view, service, now_ms, findings);
    }
}

/// Reports the secrets that no task of the service has read, once all its running tasks have run for more than a day.
fn report_unread_secrets(view: &ClusterView, service: &Service, now_ms: i64, findings: &mut Findings) {
    let tasks: BTreeMap<&str, &Task> =
        view.tasks_of_service(&service.id).map(|task| (task.id.as_str(), task)).collect();
    let mut running_tasks = tasks.values().filter(|task| task.state() == TaskState::Running).peekable();
    if running_tasks.peek().is_none() || !running_tasks.all(|task| is_over_a_day_ago(task.state_since_ms, now_ms)) {
        return;
    }

    let unread_secrets: BTreeSet<&String> = grants::of_service(service)
        .iter()
        .filter(|grant| is_unread(view, &grant.secret_id, &tasks, now_ms))
        .map(|grant| &grant.secret_name)
        .collect();
    let Some(first_secret) = unread_secrets.first() else { return };

    let name = format::service_name(service);
    let secret_names: Vec<String> = unread_secrets.iter().copied().cloned().collect();
    let what = format!("service {name} has not read {}", copies::abbreviated_list(&secret_names));
    findings
        .add(Severity::Advice, Check::UnreadGrant.finding_name(name), what, About::Service(service.id.clone()))
        .why("its tasks have been running for more than a day")
        .command(format!("wardroom why {name} {first_secret}"));
}

/// Whether the secret is known to be unused by these tasks: none of them has read its file, and at least one has had
/// the file for more than a day. Returns false if a worker cannot tell whether the file was read.
fn is_unread(view: &ClusterView, secret_id: &str, tasks_by_id: &BTreeMap<&str, &Task>, now_ms: i64) -> bool {
    let files = view.file_records_of_secret(secret_id).chain(view.insertions.owned_by(secret_id));
    let mut has_old_file = false;
    for file in files.filter(|file| tasks_by_id.contains_key(file.task_id.as_str())) {
        // `Watched` means that the worker watches the file and has seen no read.
        if file.reading() != Reading::Watched {
            return false;
        }
        has_old_file |= is_over_a_day_ago(file.since_ms, now_ms);
    }
    has_old_file
}

fn is_over_a_day_ago(at_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(at_ms) > DAY_MS
}
