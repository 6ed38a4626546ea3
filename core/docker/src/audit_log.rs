//! Keeps an audit log of the changes that wardroom makes to a Docker Swarm, because Docker has none.
//!
//! The records are stored as labels of a Docker config that no service uses, so Docker replicates them to every
//! manager. Any client that may change the Swarm can also change the records.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};
use wardroom_api::v1::AuditRecord;
use wardroom_engine::{Engine, EngineError, json};
use wardroom_keys::hex;

use crate::objects::AnySpec;

/// The name of the Docker config in whose labels the audit log is stored.
pub(crate) const NAME: &str = "wardroom-audit";
/// The name of a record's label is this prefix, followed by the record's sequence number.
const LABEL_PREFIX: &str = "com.wardroom.audit.";
/// The number of records that are kept. Older ones are removed.
const RECORDS_MAX: usize = 200;

/// An audit record as it is stored in a label, in JSON. The label also has the record's hash, but that is not read. The
/// hash is computed again instead, so that an altered record can be detected.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredRecord {
    #[serde(deserialize_with = "json::optional")]
    at: Option<i64>,
    by: String,
    from: String,
    action: String,
    object: String,
    detail: String,
    previous: String,
}

/// The user who runs this process, and the machine that it runs on.
pub(crate) struct Caller {
    pub(crate) user: String,
    pub(crate) host: String,
}

pub(crate) fn caller() -> Caller {
    let user = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|name| std::env::var(name).ok());
    Caller { user: user.unwrap_or_else(|| "root".to_owned()), host: wardroom_api::hostname().unwrap_or_default() }
}

/// Adds a record to the Swarm's audit log, after a change has been made. If the record cannot be written, this logs a
/// warning instead of failing, because the change itself has already happened.
pub fn record<'a>(engine: &'a Engine, action: &'a str, object: &'a str, detail: &'a str) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let Caller { user: actor, host: from } = caller();
        let record = AuditRecord {
            at_ms: Timestamp::now().as_millisecond(),
            actor,
            from,
            action: action.to_owned(),
            object: object.to_owned(),
            outcome: "ok".to_owned(),
            detail: detail.to_owned(),
            ..AuditRecord::default()
        };
        let mut result = write_record(engine, &record).await;
        if result.as_ref().is_err_and(EngineError::is_not_found) {
            // The config that holds the log does not exist yet, so create it. Docker refuses an empty config, hence the
            // dummy `Data`. An error is ignored, because another client may have just created the config.
            let config = json!({ "Name": NAME, "Data": "QQ==", "Labels": {} });
            let _ = engine.post("/configs/create", &config).await;
            result = write_record(engine, &record).await;
        }
        if let Err(error) = result {
            tracing::warn!(action, object, why = error.to_string(), "the change was made, but could not be recorded");
        }
    })
}

/// Appends the record to the labels of the audit config, which must exist.
async fn write_record(engine: &Engine, record: &AuditRecord) -> Result<(), EngineError> {
    let path = format!("configs/{NAME}");
    let edit = engine.edit(&path, |spec| {
        let mut labels = json::read::<AnySpec>(spec).labels;
        append(&mut labels, record.clone());
        spec["Labels"] = json!(labels);
        true // The spec has changed.
    });
    edit.await?;
    Ok(())
}

/// Adds a label for the record, and removes the oldest records if there are too many. The record gets the next sequence
/// number and the hash of the record before it, so that the records form a hash chain.
fn append(labels: &mut BTreeMap<String, String>, record: AuditRecord) {
    let previous = read_records(labels).pop().unwrap_or_default();
    let mut record = AuditRecord { sequence: previous.sequence + 1, previous: previous.hash, ..record };
    record.hash = digest(&record);

    let stored_record = json!({
        "at": record.at_ms, "by": record.actor, "from": record.from, "action": record.action, "object": record.object,
        "detail": record.detail, "previous": record.previous, "hash": record.hash,
    });
    labels.insert(format!("{LABEL_PREFIX}{:010}", record.sequence), stored_record.to_string());
    while labels.len() > RECORDS_MAX {
        labels.pop_first();
    }
}

/// Hashes the stored fields of a record, except its own hash.
fn digest(record: &AuditRecord) -> String {
    let mut digest = Sha256::new();
    for part in [
        &record.sequence.to_string(),
        &record.at_ms.to_string(),
        &record.actor,
        &record.from,
        &record.action,
        &record.object,
        &record.detail,
        &record.previous,
    ] {
        digest.update(part);
        digest.update([0]); // A separator, so that moving text from one field to the next changes the hash.
    }
    hex(&digest.finalize())
}

/// Reads the records from the labels of the audit config, oldest first. If a record was altered, its hash differs from
/// the `previous` field of the next record.
pub(crate) fn read_records(labels: &BTreeMap<String, String>) -> Vec<AuditRecord> {
    labels.iter().filter_map(|(name, value)| parse_record(name, value)).collect()
}

/// Parses one label. The record's hash is computed again and not read, so that an altered record breaks the hash chain.
fn parse_record(label_name: &str, label_value: &str) -> Option<AuditRecord> {
    let stored_record: StoredRecord = json::read(&serde_json::from_str(label_value).ok()?);
    let mut record = AuditRecord {
        sequence: label_name.strip_prefix(LABEL_PREFIX)?.parse().ok()?,
        at_ms: stored_record.at?,
        actor: stored_record.by,
        from: stored_record.from,
        action: stored_record.action,
        object: stored_record.object,
        outcome: "ok".to_owned(),
        detail: stored_record.detail,
        previous: stored_record.previous,
        ..AuditRecord::default()
    };
    record.hash = digest(&record);
    Some(record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_has_the_previous_hash_and_the_oldest_are_removed() {
        let mut labels = BTreeMap::new();
        for number in 0..RECORDS_MAX + 5 {
            append(&mut labels, AuditRecord { object: number.to_string(), ..AuditRecord::default() });
        }
        let records = read_records(&labels);
        assert_eq!((records.len(), records[0].object.as_str()), (RECORDS_MAX, "5"));
        assert!(records.windows(2).all(|pair| pair[1].previous == pair[0].hash));
        let altered = labels.values_mut().next().expect("there are records");
        *altered = altered.replace("\"5\"", "\"6\"");
        let records = read_records(&labels);
        assert_ne!(records[1].previous, records[0].hash);
    }
}
