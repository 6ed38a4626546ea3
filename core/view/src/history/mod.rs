//! Describes audit records as sentences, and lists past leaders. [`index`] relates records to each other.

pub mod index;

use wardroom_api::audit::{AutolockTurnedOn, DOCKER_SWARM, Event, Receipt, ReceiptKind, ServiceChange, UnlockEpoch};
use wardroom_api::v1::{AuditRecord, Election};
use wardroom_api::{CONFIG, ClusterView, SOURCE};

use crate::format;
use crate::managers::elections;

/// A leader's voluntary step-down is written to the audit log only after its successor is elected. We treat such a
/// record as the cause of an election if it follows the election within this time.
const STEP_DOWN_RECORD_DELAY_MS: i64 = 10_000;
/// How much older than its election the record of a step-down may seem. Each manager dates an election by its own
/// clock when it learns of it, and the one that learned first forgets that time when it restarts.
const STEP_DOWN_RECORD_LEAD_MS: i64 = 1_000;

/// The verb phrase for each audited action. In a sentence, the record's object follows it.
const VERBS: &[(&str, &str)] = &[
    ("alert.add", "saved the receiver"),
    ("alert.mute", "muted"),
    ("alert.rm", "removed the receiver"),
    ("alert.unmute", "unmuted"),
    ("alert.update", "changed the alert settings of"),
    ("backup.read", "created a backup of"),
    ("backup.schedule", "scheduled the backups of"),
    ("backup.verify", "verified a backup of"),
    ("backup.write", "wrote a backup of"),
    ("cluster.autolock", "changed the autolock setting of"),
    ("cluster.bootstrap", "created"),
    ("cluster.time", "set back the time of"),
    ("cluster.update", "changed settings of"),
    ("cluster.upgrade", "upgraded"),
    ("dek.done", "finished the disk key rotation,"),
    ("dek.rotate", "started a disk key rotation,"),
    ("join-token.read", "read the join token of a"),
    ("leader.step-down", "handed leadership to"),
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
    ("node.unknown", "reported the unknown node"),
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
    ("secret.create", "created"),
    ("secret.deliver", "received"),
    ("secret.destroy", "destroyed"),
    ("secret.disable", "disabled an account of"),
    ("secret.disable.failed", "could not disable an account of"),
    ("secret.disconnect", "ended the sessions of"),
    ("secret.disconnect.failed", "could not end the sessions of"),
    ("secret.erase", "erased"),
    ("secret.give-up", "gave up withdrawing a value of"),
    ("secret.read", "read"),
    ("secret.remove", "removed"),
    ("secret.retire", "retired a value of"),
    ("secret.retire.failed", "could not retire a value of"),
    ("secret.revoke", "revoked"),
    ("secret.rotate", "rotated"),
    ("secret.scan", "searched for values in"),
    ("secret.shred", "shredded"),
    ("secret.write-off", "wrote off a copy of"),
    ("secret.update", "changed the policy of"),
    ("service.create", "created service"),
    ("service.remove", "removed service"),
    ("service.rollback", "rolled back service"),
    ("service.rollback.done", "finished the rollback of"),
    ("service.rollback.pause", "stopped the rollback of"),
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

/// An audit record as a sentence in three parts, such as `rotated`, `db_password` and ` to v2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sentence {
    pub verb: String,
    pub object: String,
    /// The text after the object, including its leading space or colon. May be empty.
    pub suffix: String,
}

impl Sentence {
    pub fn text(&self) -> String {
        format!("{} {}{}", self.verb, self.object, self.suffix)
    }
}

/// Converts an audit record to a sentence, with hostnames instead of node ids.
pub fn describe_record(view: &ClusterView, record: &AuditRecord) -> Sentence {
    let mut sentence = basic_sentence(record);
    if let Some(event) = record.event() {
        add_event_details(view, &mut sentence, &event);
    }
    sentence.object = format::with_hostnames(view, &sentence.object);

    // The records call the number of an unlock key its epoch, but the console calls it its generation.
    if record.action.starts_with("unlock-key.")
        && let Some(UnlockEpoch(epoch)) = UnlockEpoch::parse(&record.object)
    {
        sentence.object = format!("generation {epoch}");
    }
    if record.action == "cluster.autolock"
        && let Some(AutolockTurnedOn { epoch, dek_order }) = AutolockTurnedOn::parse(&record.detail)
    {
        sentence.suffix = format!(": off -> on: unlock key generation {epoch}");
        if let Some(dek_order) = dek_order {
            sentence.suffix = format!("{}, DEK order {dek_order}", sentence.suffix);
        }
    }
    sentence
}

/// Builds a sentence from the record's action and object. For some actions, the record's detail is appended as it is.
fn basic_sentence(record: &AuditRecord) -> Sentence {
    let mut verb = match VERBS.iter().find(|(action, _)| *action == record.action) {
        Some((_, verb)) => (*verb).to_owned(),
        None => record.action.replace('.', " "),
    };
    let mut object = record.object.as_str();
    let mut suffix = String::new();
    match record.action.as_str() {
        "secret.create" | "secret.remove" => {
            let (noun, name) = noun_and_name(object);
            verb = format!("{verb} {noun}");
            object = name;
        }
        // The managers have deleted the value before. This record marks the end of its last file.
        "secret.destroy" if record.actor.starts_with("worker:") => "erased its last file of".clone_into(&mut verb),
        // The start and the end of a rollback have the same action. The start has the outcome "failed".
        "rotation.rollback" if record.outcome == "failed" => "started to roll back".clone_into(&mut verb),
        "node.state" | "node.role" | "node.availability" | "service.update" | "secret.update" | "cluster.update"
        | "cluster.autolock" | "operator.update" | "team.create" | "team.update"
            if !record.detail.is_empty() =>
        {
            suffix = format!(": {}", record.detail);
        }
        _ => {}
    }
    Sentence { verb, object: object.to_owned(), suffix }
}

/// Splits a stored name such as `config/web_conf` into the noun and the name that users know. Configs and the
/// credentials of sources are stored as secrets with such a prefix.
fn noun_and_name(stored_name: &str) -> (&'static str, &str) {
    if let Some(name) = stored_name.strip_prefix(CONFIG) {
        ("config", name)
    } else if let Some(name) = stored_name.strip_prefix(SOURCE) {
        ("source", name)
    } else {
        ("secret", stored_name)
    }
}

/// Makes the sentence more specific with the fields of the record's event, such as a version, a task or a role.
fn add_event_details(view: &ClusterView, sentence: &mut Sentence, event: &Event<'_>) {
    if let Some(versions) = event.versions() {
        versions.secret.clone_into(&mut sentence.object);
        sentence.suffix = versions.number.map_or_default(|number| format!(" v{number}"));
    }
    match event {
        Event::Receipt(receipt) if receipt.hostname == DOCKER_SWARM => {
            let location = match receipt.task {
                Receipt::SWARM_STORE => "Docker's store".to_owned(),
                service => format!("Swarm service {service}"),
            };
            let preposition = if receipt.kind == ReceiptKind::Erasure { "removed from" } else { "in" };
            "reported".clone_into(&mut sentence.verb);
            sentence.suffix = format!("{} {preposition} {location}", sentence.suffix);
        }
        Event::Receipt(receipt) => {
            let preposition = if receipt.kind == ReceiptKind::Read { "in" } else { "for" };
            receipt_verb(receipt).clone_into(&mut sentence.verb);
            sentence.suffix =
                format!("{} {preposition} {}", sentence.suffix, format::with_hostnames(view, receipt.task));
        }
        Event::Rotated { to, same_as: Some(earlier), .. } => {
            "rolled back".clone_into(&mut sentence.verb);
            sentence.suffix = format!(" to the value of v{earlier}, as v{to}");
        }
        Event::Rotated { to, .. } => sentence.suffix = format!(" to v{to}"),
        Event::RotatedOnSwarm { to, .. } => sentence.suffix = format!(" to {to}"),
        Event::CopyErased { location, .. } | Event::WrittenOff { location, .. } => {
            sentence.suffix = format!("{} in {location}", sentence.suffix);
        }
        Event::OperatorAdded { role, .. } | Event::OperatorRemoved { role, .. } => {
            sentence.suffix = format!(" as {role}");
        }
        Event::ServiceUpdated { changes, .. } => {
            if let Some((verb, suffix)) = describe_single_change(changes) {
                verb.clone_into(&mut sentence.verb);
                sentence.suffix = suffix;
            }
        }
        Event::Denied { method, call } => {
            let (verb, object) = match call.forbidden_action() {
                Some(action) => ("was not allowed to", action),
                None => ("was refused a call to", *method),
            };
            verb.clone_into(&mut sentence.verb);
            object.clone_into(&mut sentence.object);
        }
        _ => {}
    }
}

fn receipt_verb(receipt: &Receipt<'_>) -> &'static str {
    match receipt.kind {
        ReceiptKind::Delivery if receipt.has_failed => "did not receive",
        ReceiptKind::Delivery => "received",
        ReceiptKind::Read => "read",
        ReceiptKind::Erasure if receipt.has_failed => "could not confirm the erasure of",
        ReceiptKind::Erasure => "erased",
    }
}

/// Finds a more specific wording for a service update that only scales the service, or only adds or removes one grant.
///
/// Returns the words before and after the service's name. For example, `("let", " read db_password")` becomes `let web
/// read db_password`. Returns `None` for any other update.
fn describe_single_change(changes: &[ServiceChange]) -> Option<(&'static str, String)> {
    match changes {
        [ServiceChange::Scaled { from, to }] => Some(("scaled", format!(" {from} -> {to}"))),
        [ServiceChange::GrantAdded { secret, .. }] => Some(("let", format!(" read {secret}"))),
        [ServiceChange::GrantRemoved { secret, .. }] => Some(("stopped", format!(" from reading {secret}"))),
        _ => None,
    }
}

/// The name to show for an actor: `ada` for `admin:ada`, and the hostname for a node.
pub fn actor_name<'a>(view: &'a ClusterView, actor: &'a str) -> &'a str {
    let name = match actor.split_once(':') {
        Some((_role, name)) => name,
        None => actor,
    };
    view.hostname(name)
}

/// A suffix such as ` by ada`. Empty if the actor is not known, as on a Docker Swarm.
pub fn by_actor(view: &ClusterView, actor: &str) -> String {
    if actor.is_empty() { String::new() } else { format!(" by {}", actor_name(view, actor)) }
}

/// Verifies the hash chain of the audit records in the view: they must be consecutive, and each must contain the hash
/// of the one before it.
///
/// Returns the number of records on success. The error is the sequence number of the first record that fails.
pub fn verify_audit_chain(view: &ClusterView) -> Result<usize, u64> {
    for (earlier, later) in view.audit.values().zip(view.audit.values().skip(1)) {
        let is_consecutive = earlier.sequence.checked_add(1) == Some(later.sequence);
        if !is_consecutive || later.previous != earlier.hash {
            return Err(later.sequence);
        }
    }
    Ok(view.audit.len())
}

/// Why a leader's term began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermCause {
    /// The previous leader was asked to step down.
    StepDown,
    /// The previous leader was elected again.
    Reelection,
    /// Nobody asked the previous leader to step down. It became unreachable, or its disk was full.
    LeaderLost,
}

/// A period in which one manager was the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderTerm {
    /// The node id of the leader.
    pub leader: String,
    pub term: u64,
    pub from_ms: i64,
    /// `None` while the manager is still the leader.
    pub until_ms: Option<i64>,
    /// `None` for the oldest term that is known.
    pub cause: Option<TermCause>,
    /// How long the cluster had no leader before this term, counted from the previous leader's last heartbeat.
    pub gap_ms: u64,
}

/// The terms of the current and past leaders, oldest first.
pub fn leader_terms(view: &ClusterView) -> Vec<LeaderTerm> {
    let elections = elections(view);
    let mut terms = Vec::with_capacity(elections.len());
    let mut previous_election = None;
    for (position, election) in elections.iter().enumerate() {
        terms.push(LeaderTerm {
            leader: election.leader.clone(),
            term: election.term,
            from_ms: election.at_ms,
            until_ms: term_end_ms(view, election, elections.get(position + 1)),
            cause: previous_election.map(|previous| term_cause(view, previous, election)),
            gap_ms: election.gap_ms,
        });
        previous_election = Some(election);
    }
    terms
}

/// When the term that began with `election` ended, or `None` if it is still going on.
fn term_end_ms(view: &ClusterView, election: &Election, next_election: Option<&Election>) -> Option<i64> {
    if let Some(next) = next_election {
        // `gap_ms` is how long the cluster had no leader before that election.
        return Some(next.at_ms.saturating_sub(i64::try_from(next.gap_ms).unwrap_or(0)));
    }
    if view.leader().is_some() {
        return None;
    }
    // The leader is gone and has no successor yet. Its last status update is our best estimate of when its term ended,
    // and 0 means that the time is unknown.
    match view.managers.get(&election.leader) {
        Some(last_status) => Some(last_status.at_ms),
        None => Some(0),
    }
}

fn term_cause(view: &ClusterView, previous_election: &Election, election: &Election) -> TermCause {
    if was_handed_over(view, election) {
        TermCause::StepDown
    } else if previous_election.leader == election.leader {
        TermCause::Reelection
    } else {
        TermCause::LeaderLost
    }
}

/// Whether the audit log shows, at about the time of the election, that the previous leader handed over to the winner.
fn was_handed_over(view: &ClusterView, election: &Election) -> bool {
    let winner = view.hostname(&election.leader);
    let earliest_ms = election.at_ms.saturating_sub(STEP_DOWN_RECORD_LEAD_MS);
    let records_since_election = view.audit.values().rev().take_while(|record| record.at_ms >= earliest_ms);
    records_since_election
        .filter(|record| record.at_ms - election.at_ms < STEP_DOWN_RECORD_DELAY_MS)
        .any(|record| record.action == "leader.step-down" && record.object == winner)
}

#[cfg(test)]
mod tests {
    use wardroom_api::audit::{DeniedCall, Versions};
    use wardroom_api::v1::ManagerStatus;

    use super::index::tests::{change, receipt};
    use super::*;

    fn described(record: impl Into<AuditRecord>) -> String {
        describe_record(&ClusterView::default(), &record.into()).text()
    }

    #[test]
    fn records_become_sentences() {
        let rotated = |same_as| Event::Rotated { secret: "db", from: Some(2), to: 3, name: "db_v3", size: 9, same_as };
        assert_eq!(described(rotated(None)), "rotated db to v3");
        assert_eq!(described(rotated(Some(1))), "rolled back db to the value of v1, as v3");
        assert_eq!(described(Event::RotatedOnSwarm { secret: "db", from: "db", to: "db_v2" }), "rotated db to db_v2");
        let added = Event::OperatorAdded { name: "ci", role: "runner", note: "for prod.*, ends in 1d" };
        assert_eq!(described(added), "added ci as runner");
        assert_eq!(described(change("unlock-key.read", "epoch 2")), "read unlock key generation 2");
        assert_eq!(described(change("secret.create", "db")), "created secret db");
        assert_eq!(described(change("secret.remove", "config/web")), "removed config web");
        assert_eq!(described(receipt(ReceiptKind::Delivery, "db", 2, "ember", "web.1")), "received db v2 for web.1");
        assert_eq!(described(Event::Revoked { versions: Versions::one("db", 2), note: "" }), "revoked db v2");
        let down = Event::NodeState { hostname: "w", from: "ready", to: "down", reason: "" };
        assert_eq!(described(down), "reported w: ready -> down");
        let denied = Event::Denied { method: "List", call: DeniedCall { reason: "no", count: 1 } };
        assert_eq!(described(denied), "was refused a call to List");
        assert_eq!(described(change("new.thing", "x")), "new thing x");
    }

    #[test]
    fn an_update_with_one_change_has_its_own_verb() {
        let updated = |changes| described(Event::ServiceUpdated { service: "web", changes });
        assert_eq!(updated(vec![ServiceChange::Scaled { from: 3, to: 36 }]), "scaled web 3 -> 36");
        let added = ServiceChange::GrantAdded { secret: "db".into(), settings: "(auto)".into() };
        assert_eq!(updated(vec![added]), "let web read db");
        let removed = ServiceChange::GrantRemoved { secret: "db".into(), settings: "(auto)".into() };
        assert_eq!(updated(vec![removed]), "stopped web from reading db");
        let several = vec![ServiceChange::Scaled { from: 1, to: 2 }, ServiceChange::Other("image a:1 -> a:2".into())];
        assert_eq!(updated(several), "changed web: 1 replica -> 2 replicas, image a:1 -> a:2");
    }

    #[test]
    fn an_erasure_names_its_place_and_a_failed_one_is_not_called_erased() {
        let rendered = Event::CopyErased { versions: Versions::one("db", 1), location: "/dev/shm/a on ember" };
        assert_eq!(described(rendered), "erased db v1 in /dev/shm/a on ember");
        let failed =
            AuditRecord { outcome: "failed".into(), ..receipt(ReceiptKind::Erasure, "db", 1, "ember", "web.1") };
        assert_eq!(described(failed), "could not confirm the erasure of db v1 for web.1");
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
        assert_eq!(verify_audit_chain(&view), Ok(4));
        view.audit.remove(&6);
        assert_eq!(verify_audit_chain(&view), Err(7));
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
        let handed = AuditRecord { sequence: 1, at_ms: 5020, ..change("leader.step-down", "b") };
        view.audit.insert(1, handed);
        let described: Vec<_> = leader_terms(&view).into_iter().map(|term| (term.cause, term.until_ms)).collect();
        let expected =
            [(None, Some(5000)), (Some(TermCause::StepDown), Some(89_600)), (Some(TermCause::LeaderLost), None)];
        assert_eq!(described, expected);

        let dated_before_election = AuditRecord { sequence: 1, at_ms: 4980, ..change("leader.step-down", "b") };
        view.audit.insert(1, dated_before_election);
        assert_eq!(leader_terms(&view)[1].cause, Some(TermCause::StepDown));
    }
}
