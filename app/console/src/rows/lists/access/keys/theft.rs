//! Works out what a thief could read after stealing a disk, a key, a token or the like, and what to do about it. The
//! answers must be kept in agreement with `security.md` in the manual.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{BackupRecord, Node, Operator, OperatorRole, Role, Secret, Team};
use wardroom_api::{CONFIG, ClusterView, Labeled};
use wardroom_commands::advice::quoted;
use wardroom_view::access::{self, OperatorAccess};
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, copies, keys, members, secrets, time};

use super::tokens;
use crate::model::Model;
use crate::model::key_cache::{Opens, StolenItem, Theft, TheftAdvice};
use crate::operations::lookup::node_reference;

/// The maximum number of workers that are listed. Those with the most secrets are chosen.
const WORKERS_LISTED: usize = 50;
const ROTATE_UNLOCK_KEY: &str = "wardroom swarm unlock-key --rotate";

/// How well the managers' disks are protected by autolock, the setting that makes a disk unreadable without the unlock
/// key.
#[derive(Debug, PartialEq, Eq)]
pub enum Protection {
    /// Autolock is off.
    Off,
    /// Autolock is on, but has no effect until an admin confirms that the unlock key has been stored.
    Unconfirmed,
    /// The managers with these names have not applied autolock yet.
    NotAppliedOn(Vec<String>),
    /// Autolock is on, but some manager has not reported whether it has applied it.
    Unknown,
    /// No manager's disk can be read without the unlock key.
    Full,
}

impl Protection {
    /// Determines how well the disks are protected, from the autolock setting and from what each manager has reported.
    pub fn of(view: &ClusterView) -> Self {
        if !keys::is_autolock_on(view) {
            return Self::Off;
        }
        // A Docker Swarm reports nothing about its managers' disks, so its autolock setting has to be trusted.
        if !Capabilities::of(view).reports_disk_keys {
            return Self::Full;
        }
        let managers = keys::of_managers(view);
        let unprotected = managers.iter().filter(|manager| manager.has_reported() && !manager.needs_unlock_key());
        let hostnames: Vec<String> = unprotected.map(|manager| manager.node.hostname.clone()).collect();
        if !hostnames.is_empty() {
            let is_confirmed = keys::is_unlock_key_active(view);
            return if is_confirmed { Self::NotAppliedOn(hostnames) } else { Self::Unconfirmed };
        }
        if managers.iter().all(keys::ManagerKeyInfo::has_reported) { Self::Full } else { Self::Unknown }
    }

    /// Whether a disk is known to be readable without the unlock key.
    pub fn has_readable_disk(&self) -> bool {
        matches!(self, Self::Off | Self::Unconfirmed | Self::NotAppliedOn(_))
    }
}

impl TheftAdvice {
    /// Creates advice on what to do after a theft. `steps` describes it in words, and `command` carries out the first
    /// step.
    fn after_theft(steps: &'static str, command: impl Into<String>) -> Self {
        Self { is_preventive: false, steps, command: Some(command.into()) }
    }

    /// Creates advice on what to do now, so that a future theft would expose nothing.
    fn preventive(steps: &'static str, command: &str) -> Self {
        Self { is_preventive: true, ..Self::after_theft(steps, command) }
    }

    /// Creates advice on what to do after a theft, without a command to run.
    fn without_command(steps: &'static str) -> Self {
        Self { is_preventive: false, steps, command: None }
    }

    fn enable_autolock() -> Self {
        Self::preventive("Turn autolock on.", "wardroom swarm update --autolock=true")
    }
}

/// Whether the secret has a current value and is not a config.
pub fn is_worth_stealing(secret: &Secret) -> bool {
    secret.current != 0 && !secret.name.starts_with(CONFIG)
}

pub fn newest_backup(view: &ClusterView) -> Option<&BackupRecord> {
    view.monitoring.as_ref()?.backups.iter().max_by_key(|backup| backup.at_ms)
}

/// Lists everything that could be stolen from this cluster, with the consequences. `secrets_in_backup` is the number of
/// current values in the newest backup, if that is known.
pub fn possible_thefts(model: &Model, secrets_in_backup: Option<usize>) -> Vec<Theft> {
    let view = &model.cluster;
    let capabilities = Capabilities::of(view);
    let mut thefts = vec![disk_theft(&Protection::of(view))];
    if keys::is_autolock_on(view) || capabilities.always_has_unlock_key {
        thefts.extend([unlock_key_theft(view), disk_and_key_theft(view)]);
    }
    if capabilities.has_backups {
        thefts.extend([backup_theft(), backup_and_key_theft(view, secrets_in_backup)]);
    }
    thefts.extend([Role::Manager, Role::Worker].map(|role| join_token_theft(view, role, model.now_ms)));
    thefts.extend(worker_thefts(view));
    thefts.extend(operator_thefts(model));
    thefts
}

/// Describes what a thief could read with a manager's disk alone, and what to do about it.
fn disk_theft(protection: &Protection) -> Theft {
    let (opens, reason, fix) = match protection {
        Protection::Off => (
            Opens::Everything,
            "Autolock is off, so the key to the data is on the same disk as the data.".to_owned(),
            TheftAdvice::enable_autolock(),
        ),
        Protection::Unconfirmed => (
            Opens::Everything,
            "Autolock has no effect until the unlock key is confirmed, so the disk still holds its key.".to_owned(),
            TheftAdvice::preventive("Show the unlock key, store it, and confirm it.", "wardroom swarm unlock-key"),
        ),
        Protection::NotAppliedOn(names) => (
            Opens::Everything,
            format!(
                "Autolock is not in effect on {} yet, so the key is still on the disk.",
                copies::abbreviated_list(names)
            ),
            TheftAdvice::preventive("Check that every manager is running.", "wardroom raft status"),
        ),
        Protection::Unknown => (
            Opens::Unknown,
            "Autolock is on, but a manager has not reported whether its disk needs the unlock key.".to_owned(),
            TheftAdvice::preventive("Check that every manager is running.", "wardroom raft status"),
        ),
        Protection::Full => (
            Opens::Nothing,
            "Autolock is on, so a thief also needs the unlock key. Disk copies made before autolock are still readable."
                .to_owned(),
            TheftAdvice::after_theft(
                "Rotate the unlock key and destroy the old one. Remove the affected manager.",
                ROTATE_UNLOCK_KEY,
            ),
        ),
    };
    Theft { item: StolenItem::Disk, name: "a manager's disk".to_owned(), opens, reason, fix }
}

/// Describes what a thief could read with the unlock key alone, and what to do about it.
fn unlock_key_theft(view: &ClusterView) -> Theft {
    let reason =
        "The unlock key and its shares are useless without a manager's disk or a copy of that disk.".to_owned();
    let fix = if keys::is_autolock_on(view) {
        TheftAdvice::after_theft(
            "Rotate the unlock key. The old key can still decrypt older disk copies.",
            ROTATE_UNLOCK_KEY,
        )
    } else {
        TheftAdvice::without_command("Nothing, because the key is not in use while autolock is off.")
    };
    Theft { item: StolenItem::UnlockKey, name: "the unlock key".to_owned(), opens: Opens::Nothing, reason, fix }
}

/// Describes what a thief could read with both a manager's disk and the unlock key, and what to do about it.
fn disk_and_key_theft(view: &ClusterView) -> Theft {
    let reason = "The unlock key decrypts the disk, which holds every stored version of every secret.".to_owned();
    let fix = if keys::is_autolock_on(view) {
        TheftAdvice::after_theft(
            "Rotate the unlock key, remove the manager, then rotate the root CA and every secret.",
            ROTATE_UNLOCK_KEY,
        )
    } else {
        TheftAdvice::after_theft(
            "Remove the manager, then rotate the root CA and every secret.",
            "wardroom swarm ca --rotate",
        )
    };
    Theft {
        item: StolenItem::DiskAndKey,
        name: "disk and unlock key".to_owned(),
        opens: Opens::Everything,
        reason,
        fix,
    }
}

/// Describes what a thief could read with a backup but without its key, and what to do about it.
fn backup_theft() -> Theft {
    Theft {
        item: StolenItem::Backup,
        name: "a backup".to_owned(),
        opens: Opens::Nothing,
        reason: "A backup is encrypted before it leaves the manager. Only its passphrase or age key can decrypt it."
            .to_owned(),
        fix: TheftAdvice::after_theft(
            "Use a different passphrase or age key for new backups.",
            "wardroom backup create",
        ),
    }
}

/// Describes what a thief could read with a backup and the key that decrypts it. `secrets_in_backup` is the number of
/// current values in the newest backup, if that is known.
fn backup_and_key_theft(view: &ClusterView, secrets_in_backup: Option<usize>) -> Theft {
    let count_note = match newest_backup(view) {
        Some(backup) => {
            let created = time::day_and_minute(backup.at_ms);
            format!("The number shows how many current values are in the backup from {created}.")
        }
        None => "No backup has been recorded.".to_owned(),
    };
    Theft {
        item: StolenItem::BackupAndKey,
        name: "backup and its key".to_owned(),
        opens: Opens::Backup(secrets_in_backup),
        reason: format!("A backup contains all secrets and keys, and does not need the unlock key. {count_note}"),
        fix: TheftAdvice::after_theft(
            "Rotate the root CA, which also replaces the join tokens. Then rotate every secret.",
            "wardroom swarm ca --rotate",
        ),
    }
}

/// Describes what a thief could read by joining the cluster with the join token for this role.
fn join_token_theft(view: &ClusterView, role: Role, now_ms: i64) -> Theft {
    let is_expired_or_used_up =
        members::join_token(view, role).is_some_and(|token| tokens::is_expired_or_used_up(token, now_ms));
    let (opens, reason) = if is_expired_or_used_up {
        (Opens::Nothing, "The token has expired or is used up, so no machine can join with it.")
    } else if role == Role::Manager {
        (Opens::Everything, "Anyone with this token can join as a manager and get every secret.")
    } else {
        (
            Opens::UpTo(granted_secret_count(view)),
            "Anyone with this token can join as a worker and get the secrets of the tasks placed on that worker.",
        )
    };
    let fix = if is_expired_or_used_up {
        TheftAdvice::without_command("Remove any nodes that you do not recognize.")
    } else {
        TheftAdvice::after_theft(
            "Rotate the token, and remove any nodes that you do not recognize.",
            format!("wardroom swarm join-token --rotate {}", role.label()),
        )
    };
    let name = format!("the {} token", role.label());
    Theft { item: StolenItem::JoinToken(role), name, opens, reason: reason.to_owned(), fix }
}

fn granted_secret_count(view: &ClusterView) -> usize {
    let granted_ids: BTreeSet<&str> = view.services.values().flat_map(access::granted_secret_ids).collect();
    granted_ids.into_iter().filter_map(|id| view.secrets.get(id)).filter(|secret| is_worth_stealing(secret)).count()
}

/// Describes what the theft of a worker would expose, for the `WORKERS_LISTED` workers that have the most secrets in
/// memory.
fn worker_thefts(view: &ClusterView) -> Vec<Theft> {
    let mut workers = workers_with_secret_names(view);
    workers.sort_by_key(|(node, names)| (Reverse(names.len()), Natural(node.hostname.as_str())));

    let listed_workers = workers.iter().take(WORKERS_LISTED);
    let mut thefts: Vec<Theft> = listed_workers.map(|(node, names)| worker_theft(view, node, names)).collect();
    if workers.len() > WORKERS_LISTED {
        for theft in &mut thefts {
            theft.reason =
                format!("{} Only the {WORKERS_LISTED} workers with the most secrets are listed.", theft.reason);
        }
    }
    thefts
}

/// Returns each worker with the sorted names of the secrets in its memory. Configs are omitted.
fn workers_with_secret_names(view: &ClusterView) -> Vec<(&Node, Vec<&str>)> {
    let mut names_by_node: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for file_record in view.file_records.values().chain(view.insertions.values()) {
        if secrets::may_be_in_memory(file_record) && !file_record.secret_name.starts_with(CONFIG) {
            names_by_node.entry(&file_record.node_id).or_default().push(&file_record.secret_name);
        }
    }

    let mut workers = Vec::new();
    for node in members::workers(view) {
        let mut names = names_by_node.remove(node.id.as_str()).unwrap_or_default();
        names.sort_unstable();
        names.dedup();
        workers.push((node, names));
    }
    workers
}

/// Describes what root on a stolen worker could read. `secret_names` are the secrets in the worker's memory.
fn worker_theft(view: &ClusterView, node: &Node, secret_names: &[&str]) -> Theft {
    let names: Vec<String> = secret_names.iter().map(|name| (*name).to_owned()).collect();
    let suspect = copies::suspect_machines(view).find(|machine| machine.node_id == node.id);
    let reason = if let Some(machine) = suspect {
        format!("Any secret may still be in {}.", machine.location)
    } else if names.is_empty() {
        "This node holds no secrets now, but will receive those of any task placed on it.".to_owned()
    } else {
        format!("Root on this node can read the secrets of the node's tasks: {}.", copies::abbreviated_list(&names))
    };
    let command = format!("wardroom node rm --force {}", quoted(node_reference(node)));
    Theft {
        item: StolenItem::Worker(node.id.clone()),
        name: node.hostname.clone(),
        opens: if suspect.is_some() { Opens::Unknown } else { Opens::Exactly(names.len()) },
        reason,
        fix: TheftAdvice::after_theft("Remove the node, then rotate the secrets it held.", command),
    }
}

/// Describes what the theft of each operator's credential would expose: first the certificates of people, then the
/// tokens of runners such as CI jobs. Operators who sign in as a Unix user have no credential to steal.
fn operator_thefts(model: &Model) -> Vec<Theft> {
    let mut operators: Vec<&Operator> =
        model.cluster.operators.values().filter(|operator| operator.unix_user.is_empty()).collect();
    operators.sort_by_key(|operator| (operator.role() == OperatorRole::Runner, Natural(operator.name.as_str())));
    let mut counts_by_team = SecretCountsByTeam::new();
    operators.into_iter().map(|operator| operator_theft(model, operator, &mut counts_by_team)).collect()
}

/// Caches how many secrets each team can read, by the team's name. The number is the same for all of its members.
type SecretCountsByTeam<'a> = BTreeMap<&'a str, usize>;

/// Describes what a thief could read with the operator's certificate or token, and what to do about it.
/// `counts_by_team` caches how many secrets the members of each team can read.
fn operator_theft<'a>(model: &Model, operator: &'a Operator, counts_by_team: &mut SecretCountsByTeam<'a>) -> Theft {
    let (opens, reason) = operator_exposure(model, operator, counts_by_team);
    let (credential, steps) = if operator.role() == OperatorRole::Runner {
        ("token", "Renew the token, which revokes the old one. Rotate the secrets it could read.")
    } else {
        ("certificate", "Renew the certificate, which revokes the old one. Rotate the secrets it could read.")
    };
    Theft {
        item: StolenItem::Operator(operator.id.clone()),
        name: format!("{}'s {credential}", operator.name),
        opens,
        reason,
        fix: TheftAdvice::after_theft(steps, format!("wardroom operator renew {}", quoted(&operator.name))),
    }
}

/// Returns what a thief can read with the operator's certificate or token, and the reason.
fn operator_exposure<'a>(
    model: &Model,
    operator: &'a Operator,
    counts_by_team: &mut SecretCountsByTeam<'a>,
) -> (Opens, String) {
    let (_, expires_ms) = members::operator_lifetime(operator);
    if expires_ms > 0 && expires_ms <= model.now_ms {
        return (Opens::Nothing, "This credential has expired, so the managers refuse it.".to_owned());
    }
    match (operator.role(), access::team_of(&model.cluster, operator)) {
        (OperatorRole::Runner, _) => runner_exposure(model, operator),
        (OperatorRole::Admin, _) => {
            (Opens::Everything, "An admin can read every value, through a service or a backup.".to_owned())
        }
        (OperatorRole::Operator, None) => {
            (Opens::Everything, "An operator without a team can grant any secret to a program of their own.".to_owned())
        }
        (OperatorRole::Operator, Some(team)) => {
            let count =
                *counts_by_team.entry(&operator.team).or_insert_with(|| member_secret_count(model, operator, team));
            let reason = format!(
                "A member can read the secrets that team {} owns and the secrets granted to its services.",
                team.name
            );
            (Opens::Exactly(count), reason)
        }
        (OperatorRole::Viewer | OperatorRole::Unspecified, _) => {
            (Opens::Nothing, "A viewer can see names, states and audit records, but not secret values.".to_owned())
        }
    }
}

/// Returns what a thief can read with the runner's token, and the reason.
fn runner_exposure(model: &Model, runner: &Operator) -> (Opens, String) {
    if model.cluster.cluster.as_ref().is_some_and(|cluster| cluster.refuses_runners) {
        return (Opens::Nothing, "The cluster refuses all runners.".to_owned());
    }
    // If `identity` is set, the runner must also present the identity token of a CI job.
    if runner.identity.is_some() {
        let reason =
            format!("The token is not enough by itself. Only {} can use it.", members::authentication_method(runner));
        return (Opens::Nothing, reason);
    }
    let reason = format!(
        "Anyone with this token can read only the secrets that match {}.",
        copies::abbreviated_list(&runner.secrets)
    );
    (Opens::Exactly(readable_count(model, runner, &runner.secrets, BTreeSet::new())), reason)
}

/// Counts the secrets that a member of a team can read: the secrets that the team owns, and the secrets that are
/// granted to the team's services.
fn member_secret_count(model: &Model, member: &Operator, team: &Team) -> usize {
    let granted_ids =
        access::team_services(&model.cluster, team).into_iter().flat_map(access::granted_secret_ids).collect();
    readable_count(model, member, &team.patterns, granted_ids)
}

/// Counts the secrets that the operator can read.
///
/// Testing every secret would be slow, so there are only two kinds of candidates: the secrets in `granted_ids`, and the
/// secrets whose names start like one of the `patterns`, such as `pay_` for `pay_*`.
fn readable_count(model: &Model, operator: &Operator, patterns: &[String], granted_ids: BTreeSet<&str>) -> usize {
    let prefixes: Vec<String> =
        patterns.iter().map(|pattern| pattern.split('*').next().unwrap_or_default().to_lowercase()).collect();
    let mut candidate_ids = granted_ids;
    candidate_ids.extend(prefixes.iter().flat_map(|prefix| model.secrets.ids_with_prefix(prefix)).map(String::as_str));

    let operator_access = OperatorAccess::new(&model.cluster, operator);
    let candidates = candidate_ids.into_iter().filter_map(|id| model.cluster.secrets.get(id));
    candidates.filter(|secret| is_worth_stealing(secret) && operator_access.reason_for(secret).is_some()).count()
}
