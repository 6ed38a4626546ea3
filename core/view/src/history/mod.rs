//! Describes audit records as sentences, and lists past leaders. [`index`] relates records to each other.

pub mod index;

use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditRecord, Election};

use crate::managers::elections;
use crate::{format, time};

/// How long after an election its step-down may be recorded.
const HAND_OVER_NOTED_MS: i64 = 10_000;

/// The text for each audited action, which is followed by the object.
const VERBS: &[(&str, &str)] = &[
    ("alert.add", "stored the receiver"),
    ("alert.mute", "muted"),
    ("alert.rm", "removed the receiver"),
    ("alert.unmute", "unmuted"),
    ("alert.update", "changed the alerts of"),
    ("backup.read", "took a backup of"),
    ("backup.schedule", "scheduled the backups of"),
    ("backup.verify", "verified a backup of"),
    ("backup.write", "wrote a backup of"),
    ("cluster.autolock", "changed autolock of"),
    ("cluster.bootstrap", "created"),
    ("cluster.time", "set back the time of"),
    ("cluster.update", "changed settings of"),
    ("cluster.upgrade", "upgraded"),
    ("dek.done", "finished new disk keys,"),
    ("dek.rotate", "requested new disk keys,"),
    ("join-token.read", "read the join token of a"),
    ("leader.step-down", "handed over to"),
    ("network.create", "created network"),
    ("network.rm", "removed network"),
    ("node.address", "reported a new address of"),
    ("node.availability", "changed the availability of"),
    ("node.certificate", "renewed the certificate of"),
    ("node.demote", "demoted"),
    ("node.describe", "described"),
    ("node.join", "joined:"),
    ("node.labels", "changed labels of"),
    ("node.promote", "promoted"),
    ("node.rm", "removed"),
    ("node.role", "changed the role of"),
    ("node.state", "reported"),
    ("node.write-off", "wrote off all copies on"),
    ("operator.add", "added"),
    ("operator.rm", "removed"),
    ("operator.update", "changed"),
    ("root.retire", "retired a root certificate of"),
    ("root.rotate", "created a new root certificate for"),
    ("rotation.cancel", "cancelled the rotation of"),
    ("rotation.done", "finished the rotation of"),
    ("rotation.failed", "could not complete the rotation of"),
    ("rotation.pause", "paused the rotation of"),
    ("rotation.resume", "resumed the rotation of"),
    ("rotation.rollback", "rolled back"),
    ("secret.create", "created secret"),
    ("secret.deliver", "received"),
    ("secret.destroy", "destroyed"),
    ("secret.erase", "erased"),
    ("secret.read", "read"),
    ("secret.remove", "removed secret"),
    ("secret.revoke", "revoked"),
    ("secret.rotate", "rotated"),
    ("secret.scan", "searched for values in"),
    ("secret.shred", "shredded"),
    ("secret.write-off", "wrote off a copy of"),
    ("secret.update", "changed the policy of"),
    ("service.create", "created service"),
    ("service.remove", "removed service"),
    ("service.rollback", "rolled back service"),
    ("service.rollback.done", "finished the roll-back of"),
    ("service.rollback.pause", "stopped the roll-back of"),
    ("service.update", "changed"),
    ("service.update.done", "finished the update of"),
    ("service.update.pause", "stopped the update of"),
    ("source.back", "reconnected to the source of"),
    ("source.failed", "could not read the source of"),
    ("stack.deploy", "deployed stack"),
    ("task.enter", "ran a program in"),
    ("team.create", "created team"),
    ("team.rm", "removed team"),
    ("team.update", "changed team"),
    ("swarm.lock", "locked"),
    ("swarm.unlock", "unlocked"),
    ("token.rotate", "created a new join token for a"),
    ("unlock-key.keep", "confirmed unlock key"),
    ("unlock-key.read", "read unlock key"),
    ("unlock-key.rotate", "created a new unlock key for"),
];

/// A record in three parts: `rotated`, `db_password`, ` to v2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sentence {
    pub verb: String,
    pub object: String,
    pub rest: String,
}

impl Sentence {
    pub fn text(&self) -> String {
        format!("{} {}{}", self.verb, self.object, self.rest)
    }
}

/// Converts an audit record to a sentence, with hostnames instead of node ids.
pub fn sentence(view: &ClusterView, record: &AuditRecord) -> Sentence {
    if record.action == "service.update"
        && let Some((verb, rest)) = update(&record.detail)
    {
        return Sentence { verb: verb.to_owned(), object: record.object.clone(), rest };
    }
    if record.action == "access.refuse" {
        return refusal(record);
    }
    let known = VERBS.iter().find(|(action, _)| *action == record.action);
    let verb = match (record.action.as_str(), record.outcome.as_str()) {
        ("secret.erase", "failed") => "could not confirm the erasure of".to_owned(),
        ("secret.rotate", _) if earlier_value(record).is_some() => "rolled back".to_owned(),
        ("secret.deliver", "failed") => "did not receive".to_owned(),
        _ => known.map_or_else(|| record.action.replace('.', " "), |(_, verb)| (*verb).to_owned()),
    };
    // `db_password v2 -> worker-1 web.2`
    let (object, rest) = match record.object.split_once(" -> ") {
        Some((what, whom)) => {
            let task = whom.split_once(' ').map_or(whom, |(_, task)| task);
            let preposition = if record.action == "secret.read" { "in" } else { "for" };
            (what, format!(" {preposition} {}", format::with_hostnames(view, task)))
        }
        None => (record.object.as_str(), rest(record)),
    };
    let (object, rest) = match object.split_once(" v") {
        Some((name, version)) => (name, format!(" v{version}{rest}")),
        None => (object, rest),
    };
    // Configs and the logins of sources are stored as secrets, under names such as `config/web_conf`.
    let (verb, object) = match (verb.strip_suffix("secret"), object.split_once('/')) {
        (Some(done), Some((noun @ ("config" | "source"), name))) => (format!("{done}{noun}"), name),
        _ => (verb, object),
    };
    let object = object.strip_prefix("epoch ").unwrap_or(object);
    Sentence { verb, object: format::with_hostnames(view, object), rest }
}

/// The version whose value a rotation has made current again, such as `v1`.
fn earlier_value(record: &AuditRecord) -> Option<&str> {
    record.detail.split_once(", the value of ").map(|(_, version)| version)
}

/// `was not allowed to remove secrets`. Other reasons have no such words, and the method is named instead.
fn refusal(record: &AuditRecord) -> Sentence {
    let action = record.detail.split_once(" may not ").and_then(|(_, rest)| rest.split([';', ':']).next());
    let (verb, object) = match action {
        Some(action) => ("was not allowed to", action),
        None => ("was refused the call", record.object.as_str()),
    };
    Sentence { verb: verb.to_owned(), object: object.to_owned(), rest: String::new() }
}

/// What an update has changed in the service, if it is one thing: `scaled web 3 -> 36`, `let web read db_password`.
fn update(detail: &str) -> Option<(&'static str, String)> {
    let tasks =
        |words: &str| words.strip_suffix(" replicas").or_else(|| words.strip_suffix(" replica")).map(str::to_owned);
    let name = |grant: &str| grant.split(' ').next().unwrap_or_default().to_owned();
    if let [(before, after)] = changes(detail).as_slice()
        && let (Some(before), Some(after)) = (tasks(before), tasks(after))
    {
        return Some(("scaled", format!(" {before} -> {after}")));
    }
    match detail.split_at_checked(1).filter(|_| !detail.contains(", "))? {
        ("+", grant) => Some(("let", format!(" read {}", name(grant)))),
        ("-", grant) => Some(("stopped", format!(" from reading {}", name(grant)))),
        _ => None,
    }
}

/// The settings before and after a change, from a detail such as `3 replicas -> 36 replicas, new labels`.
pub fn changes(detail: &str) -> Vec<(&str, &str)> {
    detail.split(", ").filter_map(|part| part.split_once(" -> ")).collect()
}

fn rest(record: &AuditRecord) -> String {
    match record.action.as_str() {
        "secret.rotate" => {
            let to = record.detail.split_once("-> ").map_or("", |(_, to)| to);
            let to = to.split(' ').next().unwrap_or_default();
            match earlier_value(record) {
                Some(earlier) => format!(" to the value of {earlier}, as {to}"),
                None => format!(" to {to}"),
            }
        }
        // The detail begins with the role.
        "operator.add" | "operator.rm" => format!(" as {}", record.detail.split(',').next().unwrap_or_default()),
        // The detail begins with the place of the copy.
        "secret.erase" | "secret.write-off" => format!(" in {}", record.detail.split(": ").next().unwrap_or_default()),
        "node.state" | "node.role" | "node.availability" | "service.update" | "secret.update" | "cluster.update"
        | "cluster.autolock" | "operator.update" | "team.create" | "team.update"
            if !record.detail.is_empty() =>
        {
            format!(": {}", record.detail)
        }
        _ => String::new(),
    }
}

/// The name of an actor: `ada` for `admin:ada`, and the hostname for a node.
pub fn who<'a>(view: &'a ClusterView, actor: &'a str) -> &'a str {
    let name = actor.split_once(':').map_or(actor, |(_, name)| name);
    view.hostname(name)
}

/// ` by ada`, or nothing if the actor is not known, as on a Docker Swarm.
pub fn by(view: &ClusterView, actor: &str) -> String {
    if actor.is_empty() { String::new() } else { format!(" by {}", who(view, actor)) }
}

/// Checks that every record contains the hash of the previous one. Returns the number of records that do, or the first
/// that does not.
pub fn chain(view: &ClusterView) -> Result<usize, u64> {
    let pairs = view.audit.values().zip(view.audit.values().skip(1));
    let follows =
        |a: &AuditRecord, b: &AuditRecord| b.previous == a.hash && a.sequence.checked_add(1) == Some(b.sequence);
    match pairs.into_iter().find(|(a, b)| !follows(a, b)) {
        Some((_, broken)) => Err(broken.sequence),
        None => Ok(view.audit.len()),
    }
}

/// Why a term has begun if the leader before it has not handed over.
pub const FELL_SILENT: &str = "fell silent";

/// A period in which one manager led.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderTerm {
    pub leader: String,
    pub term: u64,
    pub from_ms: i64,
    /// `None` while it still leads.
    pub until_ms: Option<i64>,
    /// How the previous leader's term ended, if that is known.
    pub why: &'static str,
    /// The time without a leader before this term, from the last heartbeat of the previous one. No change was possible.
    pub gap_ms: u64,
}

/// The past leaders, oldest first.
pub fn leader_terms(view: &ClusterView) -> Vec<LeaderTerm> {
    let known = elections(view);
    let leads = view.leader().is_some();
    let reign = |(at, election): (usize, &Election)| {
        let next = known.get(at + 1);
        let until = next.map(|next| next.at_ms.saturating_sub(i64::try_from(next.gap_ms).unwrap_or(0)));
        let lost = (!leads && next.is_none()).then(|| view.managers.get(&election.leader).map_or(0, |it| it.at_ms));
        LeaderTerm {
            leader: election.leader.clone(),
            term: election.term,
            from_ms: election.at_ms,
            until_ms: until.or(lost),
            why: match at.checked_sub(1).map(|before| &known[before]) {
                None => "",
                Some(_) if was_handed_over(view, election) => "step-down requested",
                Some(before) if before.leader == election.leader => "re-elected",
                Some(_) => FELL_SILENT,
            },
            gap_ms: election.gap_ms,
        }
    };
    known.iter().enumerate().map(reign).collect()
}

fn was_handed_over(view: &ClusterView, election: &Election) -> bool {
    let name = view.hostname(&election.leader);
    let recent = view.audit.values().rev().take_while(|record| record.at_ms >= election.at_ms);
    recent
        .filter(|record| record.at_ms - election.at_ms < HAND_OVER_NOTED_MS)
        .any(|record| record.action == "leader.step-down" && record.object == name)
}

/// `0.4 s without a leader`
pub fn gap(gap_ms: u64) -> String {
    match gap_ms {
        0 => String::new(),
        gap => format!("{} without a leader", time::precise(gap)),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::ManagerStatus;

    use super::*;

    fn record(action: &str, object: &str, detail: &str) -> AuditRecord {
        AuditRecord { action: action.into(), object: object.into(), detail: detail.into(), ..AuditRecord::default() }
    }

    #[test]
    fn records_become_sentences() {
        let described =
            |action, object, detail| sentence(&ClusterView::default(), &record(action, object, detail)).text();
        assert_eq!(described("secret.rotate", "db", "v1 -> v2 (db_v2), 12 bytes"), "rotated db to v2");
        let back = described("secret.rotate", "db", "v2 -> v3 (db_v3), 12 bytes, the value of v1");
        assert_eq!(back, "rolled back db to the value of v1, as v3");
        assert_eq!(described("operator.add", "ci", "runner, for prod.*, ends in 1d"), "added ci as runner");
        assert_eq!(described("unlock-key.read", "epoch 2", ""), "read unlock key 2");
        assert_eq!(described("secret.deliver", "db v2 -> ember web.1", "target db"), "received db v2 for web.1");
        assert_eq!(described("secret.revoke", "db v2", ""), "revoked db v2");
        assert_eq!(described("node.state", "w", "ready -> down"), "reported w: ready -> down");
        assert_eq!(described("service.update", "web", "3 replicas -> 36 replicas"), "scaled web 3 -> 36");
        assert_eq!(described("service.update", "web", "+db_password (auto)"), "let web read db_password");
        assert_eq!(described("service.update", "web", "-db_password (auto)"), "stopped web from reading db_password");
        let several = "1 replica -> 2 replicas, image a:1 -> a:2";
        assert_eq!(described("service.update", "web", several), format!("changed web: {several}"));
        assert_eq!(changes(several), [("1 replica", "2 replicas"), ("image a:1", "a:2")]);
        assert_eq!(described("new.thing", "x", ""), "new thing x");
    }

    #[test]
    fn an_erasure_names_its_place_and_a_failed_one_is_not_called_erased() {
        let view = ClusterView::default();
        let rendered = record("secret.erase", "db v1", "/dev/shm/a on ember: the rendered copy is gone");
        assert_eq!(sentence(&view, &rendered).text(), "erased db v1 in /dev/shm/a on ember");
        let failed = AuditRecord { outcome: "failed".into(), ..record("secret.erase", "db v1 -> ember web.1", "") };
        assert_eq!(sentence(&view, &failed).text(), "could not confirm the erasure of db v1 for web.1");
    }

    #[test]
    fn the_first_record_that_breaks_the_chain_is_found() {
        let mut view = ClusterView::default();
        for sequence in 5..9_u64 {
            let record = AuditRecord {
                sequence,
                previous: (sequence - 1).to_string(),
                hash: sequence.to_string(),
                ..AuditRecord::default()
            };
            view.audit.insert(sequence, record);
        }
        assert_eq!(chain(&view), Ok(4));
        view.audit.remove(&6);
        assert_eq!(chain(&view), Err(7));
    }

    #[test]
    fn a_step_down_differs_from_a_lost_leader() {
        let election = |term, leader: &str, at_ms, gap_ms| Election { term, leader: leader.into(), at_ms, gap_ms };
        let mut view = ClusterView::default();
        let status = ManagerStatus {
            node_id: "a".into(),
            role: "leader".into(),
            elections: vec![election(1, "a", 1000, 0), election(2, "b", 5000, 100), election(3, "a", 90_000, 400)],
            ..ManagerStatus::default()
        };
        view.managers.insert("a".into(), status);
        let handed = AuditRecord { sequence: 1, at_ms: 5020, ..record("leader.step-down", "b", "") };
        view.audit.insert(1, handed);
        let described: Vec<_> = leader_terms(&view).into_iter().map(|it| (it.why, it.until_ms)).collect();
        let expected = [("", Some(4900)), ("step-down requested", Some(89_600)), (FELL_SILENT, None)];
        assert_eq!(described, expected);
    }
}
