//! Converts objects and changes of the state for clients, without sealed values.

use std::borrow::Borrow;

use wardroom_api::{SOURCE, v1};
use wardroom_keys::hex;
use wardroom_state::State;
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::model::audit::AuditRecord;

use super::members::{cluster, node, operator, teams};
use super::monitoring::monitoring;
use super::secrets::{file_record, rotation, secret};
use super::services::{service, task};

/// The changes for a client that has the state of the previous index: the current versions of all objects that the
/// events name. The cluster object is included with audit records, because it names the newest one. It is also included
/// with nodes and operators, because it counts those that still need an older root.
pub(crate) fn changes(state: &State, events: &[Event]) -> Vec<v1::Change> {
    let mut changes: Vec<v1::Change> = events.iter().map(|event| change(state, event)).collect();
    let touched = events.iter().any(|event| {
        let (Event::Put(key) | Event::Removed(key)) = event;
        matches!(key, ObjectKey::Audit(_) | ObjectKey::Node(_) | ObjectKey::Operator(_))
    });
    if touched && !events.contains(&Event::Put(ObjectKey::Cluster)) {
        changes.extend(cluster(state).map(put));
    }
    changes
}

fn change(state: &State, event: &Event) -> v1::Change {
    match event {
        Event::Put(key) => match object(state, key) {
            Some(found) => put(found),
            None => removed(key),
        },
        Event::Removed(key) => removed(key),
    }
}

fn put(object: v1::Object) -> v1::Change {
    v1::Change { action: Some(v1::change::Action::Put(object)) }
}

fn removed(key: &ObjectKey) -> v1::Change {
    v1::Change { action: Some(v1::change::Action::Removed(object_key(key))) }
}

fn object(state: &State, key: &ObjectKey) -> Option<v1::Object> {
    match key {
        ObjectKey::Cluster => cluster(state),
        ObjectKey::Monitoring => monitoring(state).map(Into::into),
        ObjectKey::Teams => teams(state),
        ObjectKey::Node(id) => state.nodes().get(id).map(|found| node(state, found)),
        ObjectKey::Operator(id) => state.operators().get(id).map(|found| operator(state, found)),
        ObjectKey::Secret(id) => state.secrets().get(id).map(|found| secret(state, found)),
        ObjectKey::Service(id) => state.services().get(id).map(|found| service(state, found)),
        ObjectKey::Task(id) => state.tasks().get(id).map(|found| task(state, found)),
        ObjectKey::Rotation(id) => state.rotations().get(id).map(|found| rotation(state, found)),
        ObjectKey::FileRecord(key) => state.file_records().get(key).map(|found| file_record(state, key, found)),
        ObjectKey::Audit(sequence) => state.audit_record(*sequence).map(audit),
    }
}

/// Kind and id of an object. The id of a holding is `node/task/secret/version/target`.
fn object_key(key: &ObjectKey) -> v1::ObjectKey {
    let (kind, id) = match key {
        ObjectKey::Cluster => (v1::Kind::Cluster, String::new()),
        ObjectKey::Monitoring => (v1::Kind::Monitoring, String::new()),
        ObjectKey::Teams => (v1::Kind::Teams, String::new()),
        ObjectKey::Node(id) => (v1::Kind::Node, id.to_string()),
        ObjectKey::Operator(id) => (v1::Kind::Operator, id.to_string()),
        ObjectKey::Secret(id) => (v1::Kind::Secret, id.to_string()),
        ObjectKey::Service(id) => (v1::Kind::Service, id.to_string()),
        ObjectKey::Task(id) => (v1::Kind::Task, id.to_string()),
        ObjectKey::Rotation(id) => (v1::Kind::Rotation, id.to_string()),
        ObjectKey::FileRecord(key) => {
            (v1::Kind::FileRecord, format!("{}/{}/{}/{}/{}", key.node, key.task, key.secret, key.version, key.target))
        }
        ObjectKey::Audit(sequence) => (v1::Kind::Audit, sequence.to_string()),
    };
    v1::ObjectKey { kind: kind.into(), id }
}

/// All objects of a kind, ordered by id. Audit records are ordered by sequence, and only those after `after_sequence`
/// are included.
pub(crate) fn objects(state: &State, kind: v1::Kind, after_sequence: u64) -> Box<dyn Iterator<Item = v1::Object> + '_> {
    match kind {
        v1::Kind::Unspecified => Box::new(std::iter::empty()),
        v1::Kind::Cluster => Box::new(cluster(state).into_iter()),
        v1::Kind::Monitoring => Box::new(monitoring(state).into_iter().map(Into::into)),
        v1::Kind::Teams => Box::new(teams(state).into_iter()),
        v1::Kind::Node => Box::new(state.nodes().values().map(|found| node(state, found))),
        v1::Kind::Operator => Box::new(state.operators().values().map(|found| operator(state, found))),
        v1::Kind::Secret => Box::new(state.secrets().values().map(|found| secret(state, found))),
        v1::Kind::Service => Box::new(state.services().values().map(|found| service(state, found))),
        v1::Kind::Task => Box::new(state.tasks().values().map(|found| task(state, found))),
        v1::Kind::Rotation => Box::new(state.rotations().values().map(|found| rotation(state, found))),
        v1::Kind::FileRecord => {
            Box::new(state.file_records().iter().map(|(key, found)| file_record(state, key, found)))
        }
        v1::Kind::Audit => {
            // Newest first, because each record has to be decoded.
            let newer = state.audit().rev().take_while(|record| record.sequence > after_sequence);
            let mut records: Vec<v1::Object> = newer.map(audit).collect();
            records.reverse();
            Box::new(records.into_iter())
        }
    }
}

/// The secrets that may need attention and the logins of sources, and the numbers of all other secrets.
pub(crate) fn secret_summary(state: &State, now_ms: i64) -> (Vec<v1::Object>, v1::SecretsLeftOut) {
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let summary = state.secret_summary(now_ms);
    let left_out = v1::SecretsLeftOut {
        all: count(summary.left_out),
        current: count(summary.left_out_current),
        alike: summary.alike.into_iter().map(|(id, others)| (id.to_string(), count(others))).collect(),
    };
    let logins = state.secrets_by_name(SOURCE, "");
    (summary.included.into_iter().chain(logins).map(|found| secret(state, found)).collect(), left_out)
}

pub(crate) fn audit(record: impl Borrow<AuditRecord>) -> v1::Object {
    let record = record.borrow();
    copied!(record => v1::AuditRecord [sequence index at_ms actor from action object outcome detail] {
        previous: hex(&record.previous),
        hash: hex(&record.hash),
    })
    .into()
}
