//! Records wardroom's own changes in the labels of a config, because Docker keeps no audit log. No service uses the
//! config. Every manager has a copy. Any client that may change the swarm may also change the records.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use wardroom_api::v1::AuditRecord;
use wardroom_engine::{Engine, EngineError, json};
use wardroom_keys::hex;

use crate::objects::AnySpec;

/// The name of the config.
pub(crate) const NAME: &str = "wardroom-audit";
/// The prefix of a record's number.
const LABEL_PREFIX: &str = "com.wardroom.audit.";
/// The number of records that are kept. Older ones are removed.
const RECORDS_MAX: usize = 200;

/// A record in its label. Its hash is computed again.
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

/// The user of this program, and its host.
pub(crate) struct Caller {
    pub(crate) user: String,
    pub(crate) host: String,
}

pub(crate) fn caller() -> Caller {
    let user = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|name| std::env::var(name).ok());
    Caller { user: user.unwrap_or_else(|| "root".to_owned()), host: wardroom_api::hostname().unwrap_or_default() }
}

/// Adds a record after the change. A failure is only logged, because the change is made already.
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
        let mut written = write(engine, &record).await;
        if written.as_ref().is_err_and(EngineError::is_not_found) {
            // Docker requires data in a config. An error is ignored, because another client may have created it
            // meanwhile.
            let config = json!({ "Name": NAME, "Data": "QQ==", "Labels": {} });
            let _ = engine.post("/configs/create", &config).await;
            written = write(engine, &record).await;
        }
        if let Err(error) = written {
            tracing::warn!(action, object, why = error.to_string(), "the change was made, but could not be recorded");
        }
    })
}

async fn write(engine: &Engine, record: &AuditRecord) -> Result<(), EngineError> {
    let change = |spec: &mut Value| {
        let mut all = json::read::<AnySpec>(spec).labels;
        append(&mut all, record.clone());
        spec["Labels"] = json!(all);
        true
    };
    engine.edit(&format!("configs/{NAME}"), change).await.map(drop)
}

fn append(all: &mut BTreeMap<String, String>, record: AuditRecord) {
    let last = read_records(all).pop().unwrap_or_default();
    let mut record = AuditRecord { sequence: last.sequence + 1, previous: last.hash, ..record };
    record.hash = digest(&record);
    let text = json!({
        "at": record.at_ms, "by": record.actor, "from": record.from, "action": record.action, "object": record.object,
        "detail": record.detail, "previous": record.previous, "hash": record.hash,
    });
    all.insert(format!("{LABEL_PREFIX}{:010}", record.sequence), text.to_string());
    while all.len() > RECORDS_MAX {
        all.pop_first();
    }
}

/// Digest of all fields of a record except its own hash.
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
        digest.update([0]);
    }
    hex(&digest.finalize())
}

/// Returns the records, oldest first. If a record was altered, the next one does not contain its hash.
pub(crate) fn read_records(all: &BTreeMap<String, String>) -> Vec<AuditRecord> {
    let read = |(label, written): (&String, &String)| {
        let written: StoredRecord = json::read(&serde_json::from_str(written).ok()?);
        let mut record = AuditRecord {
            sequence: label.strip_prefix(LABEL_PREFIX)?.parse().ok()?,
            at_ms: written.at?,
            actor: written.by,
            from: written.from,
            action: written.action,
            object: written.object,
            outcome: "ok".to_owned(),
            detail: written.detail,
            previous: written.previous,
            ..AuditRecord::default()
        };
        record.hash = digest(&record);
        Some(record)
    };
    all.iter().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_has_the_previous_hash_and_the_oldest_are_removed() {
        let mut all = BTreeMap::new();
        for number in 0..RECORDS_MAX + 5 {
            append(&mut all, AuditRecord { object: number.to_string(), ..AuditRecord::default() });
        }
        let kept = read_records(&all);
        assert_eq!((kept.len(), kept[0].object.as_str()), (RECORDS_MAX, "5"));
        assert!(kept.windows(2).all(|pair| pair[1].previous == pair[0].hash));
        let altered = all.values_mut().next().expect("there are records");
        *altered = altered.replace("\"5\"", "\"6\"");
        let kept = read_records(&all);
        assert_ne!(kept[1].previous, kept[0].hash);
    }
}
