//! Converts objects and changes of the state for clients, without encrypted values.

use std::borrow::Borrow;

use wardroom_api::v1;
use wardroom_keys::hex;
use wardroom_state::State;
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::model::audit::AuditRecord;
use wardroom_state::validate::SOURCE_PREFIX;

use super::members::{cluster_to_proto, node_to_proto, operator_to_proto, teams_to_proto};
use super::monitoring::monitoring_to_proto;
use super::secrets::{file_record_to_proto, rotation_to_proto, secret_to_proto};
use super::services::{service_to_proto, task_to_proto};

/// Converts events into changes for a watching client. Each change has the current version of its object.
pub(crate) fn changes_to_proto(state: &State, events: &[Event]) -> Vec<v1::Change> {
    let mut changes: Vec<v1::Change> = events.iter().map(|event| event_to_change(state, event)).collect();

    // The cluster object contains derived data: the hash of the newest audit record, and the number of nodes and
    // operators that still use an old root CA. So we must send it again whenever an audit record, a node or an operator
    // changes, even if it has no event of its own.
    let affects_cluster = events.iter().any(|event| {
        let (Event::Put(key) | Event::Removed(key)) = event;
        matches!(key, ObjectKey::Audit(_) | ObjectKey::Node(_) | ObjectKey::Operator(_))
    });
    if affects_cluster
        && !events.contains(&Event::Put(ObjectKey::Cluster))
        && let Some(cluster) = cluster_to_proto(state)
    {
        changes.push(put_change(cluster));
    }
    changes
}

fn event_to_change(state: &State, event: &Event) -> v1::Change {
    match event {
        Event::Put(key) => match find_object(state, key) {
            Some(object) => put_change(object),
            // The object has been removed since this event.
            None => removal_change(key),
        },
        Event::Removed(key) => removal_change(key),
    }
}

fn put_change(object: v1::Object) -> v1::Change {
    v1::Change { action: Some(v1::change::Action::Put(object)) }
}

fn removal_change(key: &ObjectKey) -> v1::Change {
    v1::Change { action: Some(v1::change::Action::Removed(object_key_to_proto(key))) }
}

fn find_object(state: &State, key: &ObjectKey) -> Option<v1::Object> {
    match key {
        ObjectKey::Cluster => cluster_to_proto(state),
        ObjectKey::Monitoring => monitoring_to_proto(state).map(Into::into),
        ObjectKey::Teams => teams_to_proto(state),
        ObjectKey::Node(id) => state.nodes().get(id).map(|node| node_to_proto(state, node)),
        ObjectKey::Operator(id) => state.operators().get(id).map(|operator| operator_to_proto(state, operator)),
        ObjectKey::Secret(id) => state.secrets().get(id).map(|secret| secret_to_proto(state, secret)),
        ObjectKey::Service(id) => state.services().get(id).map(|service| service_to_proto(state, service)),
        ObjectKey::Task(id) => state.tasks().get(id).map(|task| task_to_proto(state, task)),
        ObjectKey::Rotation(id) => state.rotations().get(id).map(|rotation| rotation_to_proto(state, rotation)),
        ObjectKey::FileRecord(key) => {
            state.file_records().get(key).map(|record| file_record_to_proto(state, key, record))
        }
        ObjectKey::Audit(sequence) => state.audit_record(*sequence).map(audit_record_to_proto),
    }
}

/// Returns the kind and the id of an object. The id of a file record is `node/task/secret/version/target`.
fn object_key_to_proto(key: &ObjectKey) -> v1::ObjectKey {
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
pub(crate) fn objects_of_kind(
    state: &State,
    kind: v1::Kind,
    after_sequence: u64,
) -> Box<dyn Iterator<Item = v1::Object> + '_> {
    match kind {
        v1::Kind::Unspecified => Box::new(std::iter::empty()),
        v1::Kind::Cluster => Box::new(cluster_to_proto(state).into_iter()),
        v1::Kind::Monitoring => Box::new(monitoring_to_proto(state).into_iter().map(Into::into)),
        v1::Kind::Teams => Box::new(teams_to_proto(state).into_iter()),
        v1::Kind::Node => Box::new(state.nodes().values().map(|node| node_to_proto(state, node))),
        v1::Kind::Operator => Box::new(state.operators().values().map(|operator| operator_to_proto(state, operator))),
        v1::Kind::Secret => Box::new(state.secrets().values().map(|secret| secret_to_proto(state, secret))),
        v1::Kind::Service => Box::new(state.services().values().map(|service| service_to_proto(state, service))),
        v1::Kind::Task => Box::new(state.tasks().values().map(|task| task_to_proto(state, task))),
        v1::Kind::Rotation => Box::new(state.rotations().values().map(|rotation| rotation_to_proto(state, rotation))),
        v1::Kind::FileRecord => {
            Box::new(state.file_records().iter().map(|(key, record)| file_record_to_proto(state, key, record)))
        }
        v1::Kind::Audit => {
            // Read backwards from the newest record, so that the older ones do not have to be decoded.
            let newest_first = state.audit().rev().take_while(|record| record.sequence > after_sequence);
            let mut records: Vec<v1::Object> = newest_first.map(audit_record_to_proto).collect();
            records.reverse();
            Box::new(records.into_iter())
        }
    }
}

/// Builds the short list of secrets that clients of a large cluster load first. It has the secrets that may need
/// attention, and those that hold the credentials of sources. The second value counts the secrets that were left out.
pub(crate) fn secret_summary(state: &State, now_ms: i64) -> (Vec<v1::Object>, v1::SecretsLeftOut) {
    let summary = state.secret_summary(now_ms);
    let left_out = v1::SecretsLeftOut {
        all: count_to_proto(summary.left_out),
        current: count_to_proto(summary.left_out_current),
        // For an included secret, the number of omitted secrets with the same problem.
        alike: summary.alike.into_iter().map(|(id, others)| (id.to_string(), count_to_proto(others))).collect(),
    };
    let secrets = summary.included.into_iter().chain(state.secrets_with_prefix(SOURCE_PREFIX));
    (secrets.map(|secret| secret_to_proto(state, secret)).collect(), left_out)
}

fn count_to_proto(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

pub(crate) fn audit_record_to_proto(record: impl Borrow<AuditRecord>) -> v1::Object {
    let record = record.borrow();
    copy_fields!(record => v1::AuditRecord [sequence index at_ms actor from action object outcome detail] {
        previous: hex(&record.previous),
        hash: hex(&record.hash),
    })
    .into()
}
