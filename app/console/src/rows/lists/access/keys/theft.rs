//! Decides what a thief can read with each thing that can be stolen, and what to do about it. The answers follow
//! `security.md` of the manual, and have to change with it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{BackupRecord, Node, Operator, OperatorRole, Role, Secret};
use wardroom_api::{CONFIG, ClusterView, Word};
use wardroom_commands::advice::quoted;
use wardroom_view::access::{self, Reach};
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, copies, keys, members, secrets, time};

use super::tokens;
use crate::model::Model;
use crate::model::key_cache::{Fix, Item, Opens, Theft};
use crate::operations::lookup::node_reference;

/// Of the workers, only those with the most secrets are listed.
const WORKERS_LISTED: usize = 50;
const ROTATE_UNLOCK_KEY: &str = "wardroom swarm unlock-key --rotate";

/// Whether the managers' disks need the unlock key.
#[derive(Debug, PartialEq, Eq)]
pub enum Protection {
    Off,
    /// Autolock is on, but has no effect before its key is confirmed.
    Unconfirmed,
    /// The managers with these names have not applied autolock yet.
    Lacking(Vec<String>),
    Unknown,
    Full,
}

impl Protection {
    pub fn of(view: &ClusterView) -> Self {
        if !keys::autolock(view) {
            return Self::Off;
        }
        if !Capabilities::of(view).reports_disk_keys {
            return Self::Full;
        }
        let managers = keys::of_managers(view);
        let lacking = managers.iter().filter(|manager| manager.is_known() && !manager.locks());
        let lacking: Vec<String> = lacking.map(|manager| manager.node.hostname.clone()).collect();
        if !lacking.is_empty() {
            return if keys::is_unlock_key_active(view) { Self::Lacking(lacking) } else { Self::Unconfirmed };
        }
        if managers.iter().all(keys::ManagerKeyInfo::is_known) { Self::Full } else { Self::Unknown }
    }

    /// Whether a disk is known to be readable without the unlock key.
    pub fn is_readable(&self) -> bool {
        matches!(self, Self::Off | Self::Unconfirmed | Self::Lacking(_))
    }
}

impl Fix {
    fn afterwards(steps: &'static str, command: impl Into<String>) -> Self {
        Self { is_preventive: false, steps, command: Some(command.into()) }
    }

    fn beforehand(steps: &'static str, command: &str) -> Self {
        Self { is_preventive: true, ..Self::afterwards(steps, command) }
    }

    fn advice(steps: &'static str) -> Self {
        Self { is_preventive: false, steps, command: None }
    }

    fn autolock() -> Self {
        Self::beforehand("Turn autolock on.", "wardroom swarm update --autolock=true")
    }
}

/// Whether the secret has a current value, and is no config.
pub fn is_worth_stealing(secret: &Secret) -> bool {
    secret.current != 0 && !secret.name.starts_with(CONFIG)
}

pub fn newest_backup(view: &ClusterView) -> Option<&BackupRecord> {
    view.monitoring.as_ref()?.backups.iter().max_by_key(|backup| backup.at_ms)
}

/// All thefts that are possible on this kind of cluster.
pub fn all(model: &Model, secrets_in_backup: Option<usize>) -> Vec<Theft> {
    let view = &model.cluster;
    let capabilities = Capabilities::of(view);
    let mut thefts = vec![disk(&Protection::of(view))];
    if keys::autolock(view) || capabilities.always_has_unlock_key {
        thefts.extend([unlock_key(view), disk_and_key(view)]);
    }
    if capabilities.has_backups {
        thefts.extend([backup(), backup_and_key(view, secrets_in_backup)]);
    }
    thefts.extend([Role::Manager, Role::Worker].map(|role| join_token(view, role, model.now_ms)));
    thefts.extend(workers(view));
    thefts.extend(operators(model));
    thefts
}

fn disk(protection: &Protection) -> Theft {
    let (opens, reason, fix) = match protection {
        Protection::Off => (
            Opens::Everything,
            "Autolock is off, so the key to the data is on the same disk as the data.".to_owned(),
            Fix::autolock(),
        ),
        Protection::Unconfirmed => (
            Opens::Everything,
            "Autolock has no effect until the unlock key is confirmed, so the disk still holds its key.".to_owned(),
            Fix::beforehand("Show the unlock key, store it, and confirm it.", "wardroom swarm unlock-key"),
        ),
        Protection::Lacking(names) => (
            Opens::Everything,
            format!("Autolock is not in effect on {} yet, so the key is still on the disk.", copies::list(names)),
            Fix::beforehand("Check that every manager is running.", "wardroom raft status"),
        ),
        Protection::Unknown => (
            Opens::Unknown,
            "Autolock is on, but a manager has not reported whether its disk needs the unlock key.".to_owned(),
            Fix::beforehand("Check that every manager is running.", "wardroom raft status"),
        ),
        Protection::Full => (
            Opens::Nothing,
            "Autolock is on, so a thief also needs the unlock key. Disk copies made before autolock are still readable."
                .to_owned(),
            Fix::afterwards(
                "Rotate the unlock key and destroy the old one. Remove the affected manager.",
                ROTATE_UNLOCK_KEY,
            ),
        ),
    };
    Theft { item: Item::Disk, name: "a manager's disk".to_owned(), opens, reason, fix }
}

fn unlock_key(view: &ClusterView) -> Theft {
    let reason =
        "The unlock key and its shares are useless without a manager's disk or a copy of that disk.".to_owned();
    let fix = if keys::autolock(view) {
        Fix::afterwards("Rotate the unlock key. The old key can still decrypt older disk copies.", ROTATE_UNLOCK_KEY)
    } else {
        Fix::advice("Nothing, because the key is not in use while autolock is off.")
    };
    Theft { item: Item::UnlockKey, name: "the unlock key".to_owned(), opens: Opens::Nothing, reason, fix }
}

fn disk_and_key(view: &ClusterView) -> Theft {
    let reason = "The unlock key decrypts the disk, which holds every stored version of every secret.".to_owned();
    let fix = if keys::autolock(view) {
        Fix::afterwards(
            "Rotate the unlock key, remove the manager, then rotate the root CA and every secret.",
            ROTATE_UNLOCK_KEY,
        )
    } else {
        Fix::afterwards("Remove the manager, then rotate the root CA and every secret.", "wardroom swarm ca --rotate")
    };
    Theft { item: Item::DiskAndKey, name: "disk and unlock key".to_owned(), opens: Opens::Everything, reason, fix }
}

fn backup() -> Theft {
    Theft {
        item: Item::Backup,
        name: "a backup".to_owned(),
        opens: Opens::Nothing,
        reason: "A backup is encrypted before it leaves the manager. Only its passphrase or age key can decrypt it."
            .to_owned(),
        fix: Fix::afterwards("Use a different passphrase or age key for new backups.", "wardroom backup create"),
    }
}

fn backup_and_key(view: &ClusterView, secrets_in_backup: Option<usize>) -> Theft {
    let counted = match newest_backup(view) {
        Some(backup) => {
            format!(
                "The number shows how many current values are in the backup from {}.",
                time::day_and_minute(backup.at_ms)
            )
        }
        None => "No backup has been recorded.".to_owned(),
    };
    Theft {
        item: Item::BackupAndKey,
        name: "backup and its key".to_owned(),
        opens: Opens::Backup(secrets_in_backup),
        reason: format!("A backup contains all secrets and keys, and does not need the unlock key. {counted}"),
        fix: Fix::afterwards(
            "Rotate the root CA, which also replaces the join tokens. Then rotate every secret.",
            "wardroom swarm ca --rotate",
        ),
    }
}

fn join_token(view: &ClusterView, role: Role, now_ms: i64) -> Theft {
    let is_spent = members::join_token(view, role).is_some_and(|facts| tokens::is_spent(facts, now_ms));
    let (opens, reason) = match role {
        _ if is_spent => (Opens::Nothing, "The token has expired or is used up, so no machine can join with it."),
        Role::Manager => (Opens::Everything, "Anyone with this token can join as a manager and get every secret."),
        _ => (
            Opens::UpTo(granted_secrets(view)),
            "Anyone with this token can join as a worker and get the secrets of the tasks placed on that worker.",
        ),
    };
    let fix = if is_spent {
        Fix::advice("Remove any nodes that you do not recognize.")
    } else {
        Fix::afterwards(
            "Rotate the token, and remove any nodes that you do not recognize.",
            format!("wardroom swarm join-token --rotate {}", role.word()),
        )
    };
    let name = format!("the {} token", role.word());
    Theft { item: Item::JoinToken(role), name, opens, reason: reason.to_owned(), fix }
}

fn granted_secrets(view: &ClusterView) -> usize {
    let granted: BTreeSet<&str> = view.services.values().flat_map(access::granted).collect();
    granted.into_iter().filter_map(|id| view.secrets.get(id)).filter(|secret| is_worth_stealing(secret)).count()
}

fn workers(view: &ClusterView) -> Vec<Theft> {
    let mut in_memory: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for file_record in view.file_records.values().chain(view.insertions.values()) {
        if secrets::is_in_memory(file_record) && !file_record.secret_name.starts_with(CONFIG) {
            in_memory.entry(&file_record.node_id).or_default().push(&file_record.secret_name);
        }
    }
    let mut workers = Vec::new();
    for node in members::workers(view) {
        let mut names = in_memory.remove(node.id.as_str()).unwrap_or_default();
        names.sort_unstable();
        names.dedup();
        workers.push((node, names));
    }
    workers.sort_by_key(|(node, names)| (Reverse(names.len()), Natural(node.hostname.as_str())));
    let mut thefts: Vec<Theft> = workers.iter().take(WORKERS_LISTED).map(|(node, names)| worker(node, names)).collect();
    if workers.len() > WORKERS_LISTED {
        for theft in &mut thefts {
            theft.reason =
                format!("{} Only the {WORKERS_LISTED} workers with the most secrets are listed.", theft.reason);
        }
    }
    thefts
}

fn worker(node: &Node, secret_names: &[&str]) -> Theft {
    let names: Vec<String> = secret_names.iter().map(|name| (*name).to_owned()).collect();
    let reason = if names.is_empty() {
        "This node holds no secrets now, but will receive those of any task placed on it.".to_owned()
    } else {
        format!("Root on this node can read the secrets of the node's tasks: {}.", copies::list(&names))
    };
    let command = format!("wardroom node rm --force {}", quoted(node_reference(node)));
    Theft {
        item: Item::Worker(node.id.clone()),
        name: node.hostname.clone(),
        opens: Opens::Exactly(names.len()),
        reason,
        fix: Fix::afterwards("Remove the node, then rotate the secrets it held.", command),
    }
}

/// Operators who are Unix users have neither a certificate nor a token.
fn operators(model: &Model) -> Vec<Theft> {
    let mut operators: Vec<&Operator> = model.cluster.operators.values().filter(|it| it.unix_user.is_empty()).collect();
    operators.sort_by_key(|it| (it.role() == OperatorRole::Runner, Natural(it.name.as_str())));
    let mut of_teams = BTreeMap::new();
    operators.into_iter().map(|it| operator(model, it, &mut of_teams)).collect()
}

/// `of_teams` keeps the number of secrets that each team can read, which is the same for all its members.
fn operator<'a>(model: &Model, operator: &'a Operator, of_teams: &mut BTreeMap<&'a str, usize>) -> Theft {
    let has_expired = (1..=model.now_ms).contains(&members::operator_lifetime(operator).1);
    let (opens, reason) = match (operator.role(), access::team_of(&model.cluster, operator)) {
        _ if has_expired => (Opens::Nothing, "This credential has expired, so the managers refuse it.".to_owned()),
        (OperatorRole::Runner, _) => runner(model, operator),
        (OperatorRole::Admin, _) => {
            (Opens::Everything, "An admin can read every value, through a service or a backup.".to_owned())
        }
        (OperatorRole::Operator, None) => {
            (Opens::Everything, "An operator without a team can grant any secret to a program of their own.".to_owned())
        }
        (OperatorRole::Operator, Some(team)) => {
            let count = *of_teams.entry(&operator.team).or_insert_with(|| {
                let shared = access::services(&model.cluster, team).into_iter().flat_map(access::granted);
                readable(model, operator, &team.patterns, shared.collect())
            });
            let reason = format!(
                "A member can read the secrets that team {} owns and the secrets granted to its services.",
                team.name
            );
            (Opens::Exactly(count), reason)
        }
        (OperatorRole::Viewer | OperatorRole::Unspecified, _) => {
            (Opens::Nothing, "A viewer can see names, states and audit records, but not secret values.".to_owned())
        }
    };
    let (what, steps) = if operator.role() == OperatorRole::Runner {
        ("token", "Renew the token, which revokes the old one. Rotate the secrets it could read.")
    } else {
        ("certificate", "Renew the certificate, which revokes the old one. Rotate the secrets it could read.")
    };
    Theft {
        item: Item::Operator(operator.id.clone()),
        name: format!("{}'s {what}", operator.name),
        opens,
        reason,
        fix: Fix::afterwards(steps, format!("wardroom operator renew {}", quoted(&operator.name))),
    }
}

fn runner(model: &Model, runner: &Operator) -> (Opens, String) {
    if model.cluster.cluster.as_ref().is_some_and(|cluster| cluster.refuses_runners) {
        return (Opens::Nothing, "The cluster refuses all runners.".to_owned());
    }
    if runner.identity.is_some() {
        let reason = format!("The token is not enough by itself. Only {} can use it.", members::comes_in_with(runner));
        return (Opens::Nothing, reason);
    }
    let reason =
        format!("Anyone with this token can read only the secrets that match {}.", copies::list(&runner.secrets));
    (Opens::Exactly(readable(model, runner, &runner.secrets, BTreeSet::new())), reason)
}

/// Counts the secrets that the operator can read. So that not all secrets are tested, the candidates are those whose
/// names begin like one of the patterns, beside the given ids.
fn readable(model: &Model, operator: &Operator, patterns: &[String], shared: BTreeSet<&str>) -> usize {
    let prefix = |pattern: &String| pattern.split('*').next().unwrap_or_default().to_lowercase();
    let prefixes: Vec<String> = patterns.iter().map(prefix).collect();
    let mut candidates = shared;
    candidates.extend(prefixes.iter().flat_map(|prefix| model.secrets.beginning_with(prefix)).map(String::as_str));
    let reach = Reach::of(&model.cluster, operator);
    let secrets = candidates.into_iter().filter_map(|id| model.cluster.secrets.get(id));
    secrets.filter(|secret| is_worth_stealing(secret) && reach.way(secret).is_some()).count()
}
