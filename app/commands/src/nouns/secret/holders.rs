//! Formats the output of `secret holders`: which tasks have a secret in memory, whether the delivery was verified, and
//! whether the task has read the file. There is one row for each node, task, version and target.

use serde_json::Value;
use wardroom_api::audit::{DOCKER_SWARM, Receipt};
use wardroom_api::v1::{self};
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::copies::{self, swarm};
use wardroom_view::evidence::{self, Evidence};

use crate::output::{Table, natural_order};
use crate::{object, time};

/// Sorts the records of a secret's files on the workers by node, task, version and file name.
pub fn sorted(mut file_records: Vec<v1::FileRecord>, view: &ClusterView) -> Vec<v1::FileRecord> {
    file_records.sort_by(|a, b| {
        natural_order(copies::hostname(view, a), copies::hostname(view, b))
            .then_with(|| natural_order(&a.task_name, &b.task_name))
            .then_with(|| a.task_id.cmp(&b.task_id))
            .then_with(|| a.version.cmp(&b.version))
            .then_with(|| a.target.cmp(&b.target))
    });
    file_records
}

/// Builds the JSON of `secret holders`, with one object for each file.
///
/// `node` is a hostname, and `since` and `read_at` are RFC 3339 times. `state` is `present`, `erased`, `failed` or
/// `pending`, as last reported, and `evidence` says how well that is known now.
/// `read` is null if the worker can't detect reads.
pub fn json(secret: &v1::Secret, file_records: &[v1::FileRecord], view: &ClusterView) -> Value {
    file_records
        .iter()
        .map(|file_record| {
            object!(file_record =>
                node: copies::hostname(view, file_record),
                node_id,
                task: task_name(file_record),
                task_id,
                secret: secret.name,
                secret_id: secret.id,
                version,
                version_name: version_name(secret, file_record.version),
                target: target(file_record),
                state: file_record.state().label(),
                evidence: Evidence::of_file(view, file_record).text(),
                since: time::rfc3339(file_record.since_ms),
                proven: file_record.verified,
                owed: file_record.erasure_pending,
                message, never_confirmed,
                place: copies::location(view, file_record),
                swarm: swarm::copy_of(file_record).map(swarm_json),
                read: is_read(view, file_record),
                read_at: read_at(file_record),
            )
        })
        .collect()
}

pub fn table(file_records: &[v1::FileRecord], view: &ClusterView, now_ms: i64) -> Table {
    let mut table = Table::new(&["NODE", "TASK", "VERSION", "TARGET", "STATE", "SINCE", "RECEIPT", "READ"]);
    for file_record in file_records {
        if let Some(copy) = swarm::copy_of(file_record) {
            let (version, since) = (format!("v{}", file_record.version), time::ago(file_record.since_ms, now_ms));
            for SwarmRow { holder, state, note } in swarm_rows(file_record, copy) {
                table.row([DOCKER_SWARM, &holder, &version, &copy.names.join(", "), state, &since, &note, ""]);
            }
            continue;
        }
        let is_unreachable = !file_record.never_confirmed && Evidence::of_file(view, file_record) == Evidence::Unknown;
        let (state, receipt) = if is_unreachable {
            ("unknown", last_receipt(file_record))
        } else {
            (state(file_record), receipt(file_record))
        };
        table.row([
            copies::hostname(view, file_record),
            task_name(file_record),
            &format!("v{}", file_record.version),
            target(file_record),
            state,
            &time::ago(file_record.since_ms, now_ms),
            &receipt,
            &read_text(view, file_record, now_ms),
        ]);
    }
    table
}

fn swarm_json(copy: &v1::SwarmCopy) -> Value {
    let services: Value =
        copy.services.iter().map(|service| object!(service => name, tasks, hostnames, problem,)).collect();
    object!(copy => synced_by: copy.service, swarm_id, names, services: services, unreachable, revoked,)
}

/// One row of the `secret holders` table for a value that was synced into a Docker Swarm. `holder` says who has the
/// value: the Swarm's own store, one of its services, or an unreachable node.
struct SwarmRow {
    holder: String,
    state: &'static str,
    note: String,
}

impl SwarmRow {
    fn new(holder: &str, state: &'static str, note: &str) -> Self {
        Self { holder: holder.to_owned(), state, note: note.to_owned() }
    }
}

/// Returns the table rows for a value that was synced into a Docker Swarm: one for the Swarm's store, one for each
/// service that uses the value, and one for each unreachable node.
fn swarm_rows(file_record: &v1::FileRecord, copy: &v1::SwarmCopy) -> Vec<SwarmRow> {
    let state = if copy.revoked { "revoked" } else { "synced" };
    let mut rows = Vec::new();
    let is_reported = !copy.swarm_id.is_empty();
    let is_in_docker_store = !copy.names.is_empty();
    if !is_reported {
        rows.push(SwarmRow::new(Receipt::SWARM_STORE, "pending", "not reported yet"));
    } else if is_in_docker_store {
        rows.push(SwarmRow::new(Receipt::SWARM_STORE, state, "not verified"));
    }
    for user in swarm::users([file_record]) {
        let problem = if user.service.problem.is_empty() { "not verified" } else { &user.service.problem };
        rows.push(SwarmRow::new(&user.service.name, state, &format!("{}; {problem}", user.describe_tasks())));
    }
    for node in copy.unreachable.iter().map(|text| wardroom_api::LostSwarmNode::parse(text)) {
        let note = if node.is_removed { "the node was removed" } else { "the node is not responding" };
        rows.push(SwarmRow::new(&format!("(node {})", node.hostname), "unknown", note));
    }
    rows
}

/// Returns the text of the TARGET column: the file name under which the task sees the secret. For a value that `render`
/// has written into other files, it is the paths of those files.
fn target(file_record: &v1::FileRecord) -> &str {
    match &file_record.copy {
        Some(copy) if copies::is_rendered(file_record) => &copy.rendered_files,
        _ => file_record.file_target(),
    }
}

/// Returns the text of the STATE column. A copy is `rendered` if it is in files that `render` has written, and `lost`
/// if no worker will confirm its erasure.
fn state(file_record: &v1::FileRecord) -> &'static str {
    if copies::is_rendered(file_record) {
        "rendered"
    } else if file_record.never_confirmed {
        "lost"
    } else {
        file_record.state().label()
    }
}

/// Returns the text of the RECEIPT column: what the worker has confirmed about the file, and its message, if any.
fn receipt(file_record: &v1::FileRecord) -> String {
    // `copy` is set only if no worker will confirm the erasure. For the files of `render`, that is expected.
    if let Some(copy) = &file_record.copy
        && !copies::is_rendered(file_record)
    {
        return format!("erasure never confirmed ({})", copy.location);
    }
    if file_record.insertion().is_some() && wardroom_view::secrets::is_verified_delivery(file_record) {
        return "inserted by its template".to_owned();
    }

    let programs = file_record.memory.as_ref().filter(|copy| !copy.ends_with_task);
    let message = &programs.map_or(file_record.message.clone(), |copy| format!("{} may have the value", copy.location));
    match receipt_label(file_record) {
        Some(label) if message.is_empty() => label.to_owned(),
        Some(label) => format!("{label} ({message})"),
        None => message.clone(),
    }
}

/// Returns the text of the RECEIPT column for a file on an unreachable worker.
fn last_receipt(file_record: &v1::FileRecord) -> String {
    let delivery = if evidence::was_held(file_record) { "had it" } else { "delivery not confirmed" };
    let erasure = if file_record.erasure_pending { ", erasure not confirmed" } else { "" };
    format!("node unreachable: {delivery}{erasure}")
}

/// Summarizes what the worker has confirmed about writing or erasing a secret's file. Returns `None` for a failed
/// delivery, for which we show the worker's own message instead.
fn receipt_label(file_record: &v1::FileRecord) -> Option<&'static str> {
    if file_record.erasure_pending {
        return Some("erasure not confirmed");
    }
    if file_record.never_confirmed {
        return Some("none: no worker has this copy");
    }
    match v1::FileRecordState::try_from(file_record.state) {
        Ok(v1::FileRecordState::Present) if file_record.verified => Some("digest matches"),
        Ok(v1::FileRecordState::Present) if file_record.assumed => Some("none: the container is running"),
        Ok(v1::FileRecordState::Present) => Some("digest does not match"),
        Ok(v1::FileRecordState::Erased) => Some("erasure confirmed"),
        Ok(v1::FileRecordState::Pending) => Some("none yet"),
        _ => None,
    }
}

/// Whether the task's own program has read the file; `None` if that is unknown.
fn is_read(view: &ClusterView, file_record: &v1::FileRecord) -> Option<bool> {
    match wardroom_view::evidence::reading(view, file_record) {
        v1::Reading::Unknown => None,
        v1::Reading::Watched => Some(false),
        v1::Reading::Read => Some(true),
    }
}

/// The time at which the task first read the file, in RFC 3339 format.
fn read_at(file_record: &v1::FileRecord) -> Option<String> {
    (file_record.reading() == v1::Reading::Read).then(|| time::rfc3339(file_record.read_at_ms))
}

/// Returns the text of the READ column, which says whether and when the task read the file. The text is empty if the
/// file was never read and doesn't currently exist.
fn read_text(view: &ClusterView, file_record: &v1::FileRecord, now_ms: i64) -> String {
    let is_present = file_record.state() == v1::FileRecordState::Present;
    match is_read(view, file_record) {
        Some(true) => time::ago(file_record.read_at_ms, now_ms),
        Some(false) if is_present => "not read".to_owned(),
        None if is_present => "unknown".to_owned(),
        _ => String::new(),
    }
}

/// The name of the file's task, or its id if the name is unknown.
fn task_name(file_record: &v1::FileRecord) -> &str {
    if file_record.task_name.is_empty() { &file_record.task_id } else { &file_record.task_name }
}

fn version_name(secret: &v1::Secret, number: u32) -> &str {
    match secret.versions.iter().find(|version| version.number == number) {
        Some(version) => &version.name,
        None => "",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use wardroom_view::testing;

    use super::*;
    use crate::fixture::nodes;
    use crate::verdict::delivery::DeliveryStatus;

    fn secret() -> v1::Secret {
        let version = |number, name: &str| v1::Version { number, name: name.into(), ..v1::Version::default() };
        v1::Secret {
            current: 2,
            versions: vec![version(1, "db_password"), version(2, "db_password_v2")],
            ..testing::secret("s1", "db_password")
        }
    }

    fn file_record(node: &str, task: &str, version: u32, state: v1::FileRecordState) -> v1::FileRecord {
        v1::FileRecord {
            node_id: node.into(),
            task_id: format!("id-{task}"),
            task_name: task.into(),
            secret_id: "s1".into(),
            version,
            target: "db_password".into(),
            state: state as i32,
            since_ms: 1_767_323_045_595,
            verified: state == v1::FileRecordState::Present,
            ..v1::FileRecord::default()
        }
    }

    fn workers() -> ClusterView {
        nodes(&[("n1", "worker-1"), ("n2", "worker-2")])
    }

    #[test]
    fn the_json_contains_hostnames_and_rfc_3339_times() {
        let list = json(&secret(), &[file_record("n1", "web.1", 2, v1::FileRecordState::Present)], &workers());
        let row = &list.as_array().unwrap()[0];
        assert_eq!(row["node"], "worker-1");
        assert_eq!(row["node_id"], "n1");
        assert_eq!(row["task"], "web.1");
        assert_eq!(row["version"], 2);
        assert_eq!(row["version_name"], "db_password_v2");
        assert_eq!(row["target"], "db_password");
        assert_eq!(row["state"], "present");
        assert_eq!(row["since"], "2026-01-02T03:04:05.595Z");
        assert_eq!(row["proven"], true);
    }

    #[test]
    fn only_an_erasure_stays_confirmed_without_its_worker() {
        use v1::FileRecordState::{Erased, Pending, Present};
        let mut view = workers();
        view.nodes.get_mut("n2").unwrap().set_state(v1::NodeState::Down);
        for (node, expected) in [
            ("n1", ["under way", "confirmed", "confirmed"]),
            ("n2", ["unknown", "unknown", "confirmed"]),
            ("removed", ["unknown", "unknown", "confirmed"]),
        ] {
            let list =
                json(&secret(), &[Pending, Present, Erased].map(|state| file_record(node, "web.1", 1, state)), &view);
            assert_eq!([0, 1, 2].map(|row| list[row]["evidence"].clone()), expected, "{node}");
            assert_eq!(list[1]["state"], "present");
        }
    }

    #[test]
    fn without_holders_the_list_is_empty() {
        assert_eq!(json(&secret(), &[], &workers()).to_string(), "[]");
    }

    #[test]
    fn rows_are_sorted_by_node_task_version_and_target() {
        let rows = sorted(
            vec![
                file_record("n2", "web.2", 1, v1::FileRecordState::Present),
                file_record("n1", "web.10", 1, v1::FileRecordState::Present),
                file_record("n1", "web.9", 2, v1::FileRecordState::Present),
                file_record("n1", "web.9", 1, v1::FileRecordState::Erased),
            ],
            &workers(),
        );
        let order: Vec<String> = rows.iter().map(|row| format!("{} v{}", row.task_name, row.version)).collect();
        assert_eq!(order, ["web.9 v1", "web.9 v2", "web.10 v1", "web.2 v1"]);
    }

    #[test]
    fn only_a_matching_digest_is_a_proof() {
        let mut present = file_record("n1", "web.1", 1, v1::FileRecordState::Present);
        assert_eq!(receipt(&present), "digest matches");
        present.verified = false;
        assert_eq!(receipt(&present), "digest does not match");
        present.erasure_pending = true;
        assert_eq!(receipt(&present), "erasure not confirmed");
        let failed = v1::FileRecord {
            message: "no space left".into(),
            ..file_record("n1", "web.1", 1, v1::FileRecordState::Failed)
        };
        assert_eq!(receipt(&failed), "no space left");
        assert_eq!(receipt(&file_record("n1", "web.1", 1, v1::FileRecordState::Erased)), "erasure confirmed");
    }

    #[test]
    fn delivered_and_read_are_separate_states() {
        let mut file_record = file_record("n1", "web.1", 2, v1::FileRecordState::Present);
        let printed = |file_record: &v1::FileRecord| {
            let json = json(&secret(), std::slice::from_ref(file_record), &workers());
            (read_text(&workers(), file_record, 1_767_323_050_595), json[0]["read"].clone(), json[0]["read_at"].clone())
        };
        assert_eq!(printed(&file_record), ("unknown".into(), Value::Null, Value::Null));
        file_record.reading = v1::Reading::Watched as i32;
        assert_eq!(printed(&file_record), ("not read".into(), json!(false), Value::Null));
        file_record.reading = v1::Reading::Read as i32;
        file_record.read_at_ms = 1_767_323_045_595;
        assert_eq!(printed(&file_record), ("5 seconds ago".into(), json!(true), json!("2026-01-02T03:04:05.595Z")));
        assert_eq!(receipt(&file_record), "digest matches");
    }

    #[test]
    fn a_removed_node_is_shown_by_its_id() {
        let list = json(&secret(), &[file_record("n9", "web.1", 1, v1::FileRecordState::Erased)], &workers());
        assert_eq!(list[0]["node"], "n9");
    }

    #[test]
    fn only_tasks_with_a_matching_digest_have_verified_a_version() {
        let mut view = workers();
        for (node, task, state, verified) in [
            ("n1", "web.1", v1::FileRecordState::Present, true),
            ("n2", "web.2", v1::FileRecordState::Present, false),
            ("n2", "web.3", v1::FileRecordState::Pending, false),
            ("n1", "web.0", v1::FileRecordState::Erased, false),
        ] {
            let file_record = v1::FileRecord { verified, ..file_record(node, task, 2, state) };
            view.file_records.insert(file_record.id(), file_record);
        }
        let proof = DeliveryStatus::of_version(&view, "s1", 2);
        assert_eq!(proof.verified, ["web.1 on worker-1"]);
        assert_eq!(proof.waiting, ["web.2 on worker-2", "web.3 on worker-2"]);
        assert_eq!(proof.verified_text(), "verified in 1 task on worker-1");
        assert_eq!(proof.waiting_text().unwrap(), "waiting for web.2 on worker-2, web.3 on worker-2");
        assert_eq!(DeliveryStatus::of_version(&view, "other", 2).verified_text(), "no task uses it");
    }

    #[test]
    fn a_task_on_a_node_that_is_down_still_uses_its_secret() {
        let mut view = workers();
        view.nodes.get_mut("n1").unwrap().set_state(v1::NodeState::Down);
        let file_record = file_record("n1", "web.1", 1, v1::FileRecordState::Present);
        view.file_records.insert(file_record.id(), file_record);
        let proof = DeliveryStatus::of_version(&view, "s1", 2);
        assert_eq!(proof.unreachable, ["web.1 on worker-1"]);
        assert_eq!(proof.verified_text(), "no task has received it yet");
    }
}
