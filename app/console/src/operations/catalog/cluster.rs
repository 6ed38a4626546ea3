//! Rotates the keys, join tokens and root certificate of the cluster, locks a manager, and backs the cluster up.

use wardroom_api::v1::{
    BackupRequest, Node, PlanAction, Role, RotateDekRequest, RotateRootRequest, RotateUnlockKeyRequest,
};
use wardroom_api::{ClusterView, Word};
use wardroom_commands::arguments::{BackupCreate, SwarmCa, SwarmJoinToken, SwarmUpdate};
use wardroom_commands::requests::swarm;
use wardroom_spec::duration;
use wardroom_view::managers::Quorum;
use wardroom_view::{format, keys, members};

use crate::operations::form::{Form, choice, hidden, line, new_path};
use crate::operations::page::{PassphraseFields, words};
use crate::operations::plan::{blocked, plan, plan_without_quorum, step, warning};
use crate::operations::{BackupJob, Call, ConsoleChange, Operation, OperationError, Page, TrackedChange};

pub fn unlock_key() -> Operation {
    let call = Call::RotateUnlockKey(RotateUnlockKeyRequest::default());
    let operation = Operation::new("New unlock key", "create it", call, TrackedChange::UnlockKey);
    operation.warning("the new key is shown next; the old key only opens the disks of managers that are down")
}

/// Rotates the DEK of every manager.
pub fn disk_keys() -> Operation {
    let call = Call::RotateDek(RotateDekRequest::default());
    let operation = Operation::new("New disk keys on every manager", "create them", call, TrackedChange::DiskKeys);
    operation.warning("older copies of the disks stay readable with the old keys")
}

/// Replaces the root certificate without disconnecting any node.
pub fn root(line: &SwarmCa) -> Operation {
    let certificate_life_ms = line.cert_expiry.map(duration::millis);
    let call = Call::RotateRoot(RotateRootRequest { certificate_life_ms, ..RotateRootRequest::default() });
    let operation = Operation::new("New root certificate", "create it", call, TrackedChange::Root);
    operation.warning("a node that is down gets its certificate when it returns")
}

/// Changes the cluster's settings, including autolock.
pub fn settings(line: &SwarmUpdate) -> Result<Operation, OperationError> {
    let call = Call::UpdateCluster(swarm::update_request(line)?);
    let done = |text: &str| TrackedChange::Done(text.to_owned());
    Ok(match line.autolock {
        Some(true) => Operation::new("Turn autolock on", "turn it on", call, TrackedChange::UnlockKey),
        Some(false) => Operation::new("Turn autolock off", "turn it off", call, done("autolock is off"))
            .warning("a manager's disk can then be read without a key"),
        None => Operation::new("Change the cluster's settings", "change them", call, done("the settings are changed")),
    })
}

pub fn token_page(role: Role) -> Page {
    let mut form = Form::default();
    let ttl = form.add(line("Ends after", "").hint("such as 1h or 7d; empty: never"));
    let max_uses = form.add(line("Machines", "").hint("how many may join with it; empty: any number"));
    Page::new(form, move |form| {
        let mut line = words(["swarm", "join-token", "--rotate"]);
        for (option, field) in [("--ttl", ttl), ("--max-uses", max_uses)] {
            if !field.text(form).is_empty() {
                line.extend(words([option, field.text(form)]));
            }
        }
        line.push(role.word().to_owned());
        line
    })
}

pub fn token(line: &SwarmJoinToken, view: &ClusterView) -> Result<Operation, OperationError> {
    let request = swarm::rotate_join_token_request(line)?;
    let role = request.role();
    let used = members::join_token(view, role).map_or(0, |facts| facts.uses);
    let word = role.word();
    let steps = [
        step(PlanAction::Create, format!("new {word} token"), "admits machines from now on".to_owned()),
        step(PlanAction::Cut, "old token".to_owned(), format!("used {used} times; refused at once")),
    ];
    // Docker's tokens cannot expire.
    let endless = role == Role::Manager && request.ttl_ms == 0 && !keys::is_docker_swarm(view);
    let endless = endless.then(|| warning("managers get every key: let their token expire".to_owned()));
    let tracked = TrackedChange::Done(format!("the {word} token was replaced; enter on it shows the new one"));
    let title = format!("New join token for {word}s");
    let operation = Operation::new(title, "make it", Call::RotateJoinToken(request), tracked);
    Ok(operation.planned(plan(view, steps, endless)))
}

pub fn lock_page() -> Page {
    Page::of_console_change(ConsoleChange::Lock, words(["swarm", "lock"]))
}

/// Locks the manager that the console is connected to. In an embedded cluster, that locks all managers and ends the
/// tasks of the workers, because they share one process. `attached` is the node id of that manager.
pub fn lock(attached: Option<&str>, is_whole: bool, view: &ClusterView) -> Result<Operation, OperationError> {
    let node = attached.and_then(|id| view.nodes.get(id)).ok_or(OperationError::ManagerUnknown)?;
    let managers = view.nodes.values().filter(|other| other.role() == Role::Manager);
    let mut locks: Vec<&Node> = if is_whole { managers.collect() } else { vec![node] };
    locks.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let names: Vec<&str> = locks.iter().map(|node| node.hostname.as_str()).collect();
    let mut steps: Vec<_> = names
        .iter()
        .map(|name| {
            step(PlanAction::Cut, (*name).to_owned(), "wipes its keys from memory and stops serving".to_owned())
        })
        .collect();
    let tasks = view.tasks.values().filter(|task| format::is_active(task)).count();
    if is_whole && tasks > 0 {
        let text = "end, because the workers run in the same process".to_owned();
        steps.push(step(PlanAction::Cut, format::count(tasks, "task"), text));
    }
    steps.push(step(PlanAction::Keep, "disks".to_owned(), "unchanged; the unlock key opens them".to_owned()));
    let quorum = Quorum::of(view);
    let left = quorum.answering.saturating_sub(locks.len());
    let mut checks = Vec::new();
    if !keys::autolock(view) {
        let text = "autolock is off, so the keys on its disk are not protected; turn it on first";
        checks.push(blocked(text.to_owned()));
    }
    if left * 2 <= quorum.members {
        let text = format!("{left} of {} managers are left: the cluster loses its quorum", quorum.members);
        checks.push(warning(text));
    }
    let cluster = members::cluster_name(view);
    let what = if is_whole { format!("the whole cluster {cluster}") } else { node.hostname.clone() };
    let tracked = TrackedChange::Done(format!("{what} is locked"));
    let operation = Operation::new(format!("Lock {what}"), "lock it", Call::CloseLock, tracked);
    let operation = operation.planned(plan(view, steps, checks));
    Ok(if is_whole {
        operation.confirm_name(&cluster).warning("have the unlock key at hand: without it the cluster stays locked")
    } else {
        operation.warning("have the unlock key at hand: without it this manager stays locked")
    })
}

#[derive(PartialEq, Eq)]
enum BackupKey {
    Passphrase,
    Recipients,
}

pub fn backup_page(view: &ClusterView, file: Option<&str>) -> Page {
    let mut form = Form::default();
    let default_file = format!("{}.age", members::cluster_name(view));
    let path = form.add(new_path("File", file.unwrap_or(&default_file)).hint("a new file on this machine"));
    let options = [(BackupKey::Passphrase, "a passphrase"), (BackupKey::Recipients, "age recipients")];
    let key = form.add(choice("Opened by", options));
    let first = form.add(hidden("Passphrase").only_with(&key, &BackupKey::Passphrase));
    let repeated = hidden("Once more").hint("a typing mistake would lock it for good");
    let repeated = form.add(repeated.only_with(&key, &BackupKey::Passphrase));
    let recipients = line("Recipients", "")
        .required()
        .checked(super::monitoring::backups::are_recipients)
        .hint("age1..., separated by spaces");
    let recipients = form.add(recipients.only_with(&key, &BackupKey::Recipients));
    let page = Page::new(form, move |form| {
        let mut line = words(["backup", "create"]);
        if *key.chosen(form) == BackupKey::Recipients {
            for recipient in recipients.text(form).split_whitespace() {
                line.extend(words(["--recipient", recipient]));
            }
        }
        line.push(path.text(form).to_owned());
        line
    });
    page.with_passphrase(PassphraseFields { first, repeated })
}

/// Without recipients, the passphrase is added when the operation runs.
pub fn backup(line: &BackupCreate) -> Operation {
    let path = line.file.display().to_string();
    let by = match line.recipients.len() {
        0 => "opened by the passphrase; anybody with the file can guess without a limit, so make it long".to_owned(),
        _ => format!("opened by {}", line.recipients.join(", ")),
    };
    let no_path = path.is_empty().then(|| blocked("type the path of the file to write".to_owned()));
    let plan = plan_without_quorum([step(PlanAction::Create, path.clone(), by)], no_path);
    let tracked =
        TrackedChange::Done(format!("the backup is in {path}; v on the list of backups checks that it opens"));
    let call = Call::Backup(BackupJob {
        path,
        request: BackupRequest { recipients: line.recipients.clone(), passphrase: None },
    });
    let operation = Operation::new("Back up the cluster", "write it", call, tracked);
    operation.planned(plan).warning("the file contains every secret: store it and its key separately")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_api::v1::{Cluster, Task, TaskState};

    use super::*;

    fn view() -> ClusterView {
        let manager = |number: u32| {
            let name = format!("manager-{number}");
            let role = Role::Manager.into();
            (name.clone(), Node { id: name.clone(), hostname: name, role, ..Node::default() })
        };
        let running = TaskState::Running.into();
        let task = Task { id: "t".into(), desired: running, state: running, ..Task::default() };
        ClusterView {
            cluster: Some(Cluster { name: "demo".into(), autolock: true, ..Cluster::default() }),
            nodes: (1..=3).map(manager).collect(),
            tasks: [("t".to_owned(), task)].into(),
            ..ClusterView::default()
        }
    }

    #[test]
    fn locking_an_embedded_cluster_names_everything_and_asks_for_its_name() {
        let operation = lock(Some("manager-1"), true, &view()).unwrap();
        let subjects: Vec<String> = operation.plan.unwrap().steps.into_iter().map(|step| step.subject).collect();
        assert_eq!(subjects, ["manager-1", "manager-2", "manager-3", "1 task", "disks"]);
        assert_eq!(operation.confirm_name.as_deref(), Some("demo"));
    }

    #[test]
    fn a_manager_with_its_own_machine_is_locked_alone() {
        let operation = lock(Some("manager-1"), false, &view()).unwrap();
        assert_eq!((operation.title.as_str(), operation.confirm_name), ("Lock manager-1", None));
        assert_eq!(operation.plan.unwrap().steps.len(), 2);
    }
}
