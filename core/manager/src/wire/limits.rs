//! Limits the size of every text and list that a call may put into the Raft log.
//!
//! An entry that is too large to reach the other managers would stop the cluster permanently.

use std::collections::BTreeMap;

use prost::Message as _;
use wardroom_api::v1;
use wardroom_state::model::ids::ID_LENGTH;

use crate::wire::error::Failure;

const TARGET_BYTES_MAX: usize = 255;
/// Total size of the labels of one object, keys and values, in bytes.
const LABELS_BYTES_MAX: usize = 64 * 1024;
const LABELS_MAX: usize = 1_000;
/// The maximum total size of a command line, counting one separator byte per argument. Linux has the same limit for a
/// single argument.
const COMMAND_BYTES_MAX: usize = 128 * 1024;
/// The maximum encoded size of a service's run spec. It is low because one Raft entry may contain several specs, and
/// because each service also keeps the old specs that its tasks still use.
const RUN_BYTES_MAX: usize = 192 * 1024;
const GRANTS_MAX: usize = 1_000;
const CONSTRAINTS_MAX: usize = 100;
/// The maximum length of each list (task states, delivery receipts, read receipts) in one report from a worker. A
/// worker that has more to report sends the rest in its next report.
pub(crate) const REPORT_ITEMS_MAX: usize = 2_000;
/// The maximum length of each list in an inventory, the report in which a worker lists all its tasks and files. It is
/// higher than the limit for other reports, because an inventory cannot be split.
const INVENTORY_ITEMS_MAX: usize = 8_000;

pub(super) fn check_id(what: &str, text: &str) -> Result<(), Failure> {
    check_at_most(text.len(), ID_LENGTH, &format!("a {what} id"), "bytes")
}

pub(super) fn check_target(text: &str) -> Result<(), Failure> {
    check_at_most(text.len(), TARGET_BYTES_MAX, "a secret's target", "bytes")
}

pub(crate) fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), Failure> {
    check_at_most(labels.len(), LABELS_MAX, "the labels", "entries")?;
    let bytes = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    check_at_most(bytes, LABELS_BYTES_MAX, "the labels", "bytes in total")
}

/// Checks the total size of a run spec, and its command.
pub(super) fn check_run_spec(run: &v1::RunSpec) -> Result<(), Failure> {
    check_command(&run.command)?;
    check_at_most(run.encoded_len(), RUN_BYTES_MAX, "the run spec of a service", "bytes in total")
}

fn check_command(arguments: &[String]) -> Result<(), Failure> {
    let bytes = arguments.iter().map(|argument| argument.len() + 1).sum();
    check_at_most(bytes, COMMAND_BYTES_MAX, "the command", "bytes in total")
}

pub(crate) fn check_grant_count(count: usize) -> Result<(), Failure> {
    check_at_most(count, GRANTS_MAX, "the grants of a service", "entries")
}

pub(super) fn check_constraint_count(count: usize) -> Result<(), Failure> {
    check_at_most(count, CONSTRAINTS_MAX, "the placement constraints of a service", "entries")
}

pub(super) fn check_report(report: &v1::ReportRequest) -> Result<(), Failure> {
    let (what, limit) =
        if report.inventory { ("an inventory", INVENTORY_ITEMS_MAX) } else { ("a report", REPORT_ITEMS_MAX) };
    check_at_most(report.tasks.len(), limit, what, "tasks")?;
    check_at_most(report.receipts.len(), limit, what, "receipts")?;
    check_at_most(report.memory.len(), limit, what, "memory receipts")?;
    check_at_most(report.reads.len(), limit, what, "read receipts")
}

fn check_at_most(actual: usize, limit: usize, what: &str, unit: &str) -> Result<(), Failure> {
    if actual <= limit {
        return Ok(());
    }
    Err(Failure::invalid(format!("{what} may have at most {limit} {unit}, not {actual}; send less")))
}

#[cfg(test)]
mod tests {
    use wardroom_state::refusal::RefusalKind;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::wire::WorkerReport;
    use crate::wire::requested_service_spec;

    fn receipt_of(task: &str, target: &str) -> v1::Receipt {
        v1::Receipt {
            task_id: task.into(),
            secret_id: "s1".into(),
            version: 1,
            target: target.into(),
            state: v1::FileRecordState::Present.into(),
            message: "x".repeat(5_000),
            ..Default::default()
        }
    }

    fn report_with(tasks: usize, receipts: usize) -> v1::ReportRequest {
        v1::ReportRequest {
            tasks: vec![v1::TaskReport::default(); tasks],
            receipts: vec![receipt_of("t1", "db"); receipts],
            ..Default::default()
        }
    }

    fn is_invalid<T>(outcome: Result<T, Failure>) -> bool {
        matches!(outcome, Err(Failure::Refused { kind: RefusalKind::Invalid, text }) if text.contains("at most"))
    }

    fn take(report_with: v1::ReportRequest) -> Result<WorkerReport, Failure> {
        crate::wire::report_from_proto(report_with, 0)
    }

    #[test]
    fn a_worker_s_reports_are_limited() {
        assert!(take(report_with(2_000, 2_000)).is_ok());
        assert!(is_invalid(take(report_with(2_001, 0))));
        assert!(is_invalid(take(report_with(0, 2_001))));
        let long = "x".repeat(256);
        let task = v1::TaskReport { task_id: long.clone(), ..Default::default() };
        let tasks = v1::ReportRequest { tasks: vec![task], ..Default::default() };
        assert!(is_invalid(take(tasks)));
        let given = |receipt: v1::Receipt| take(v1::ReportRequest { receipts: vec![receipt], ..Default::default() });
        assert!(is_invalid(given(receipt_of(&long, "db"))));
        assert!(is_invalid(given(receipt_of("t1", &long))));
        let secret = v1::Receipt { secret_id: long, ..receipt_of("t1", "db") };
        assert!(is_invalid(given(secret)));
        assert_eq!(given(receipt_of("t1", "db")).unwrap().receipts[0].message.len(), 1_024);
    }

    #[test]
    fn an_inventory_has_a_higher_limit() {
        let inventory = |receipts| v1::ReportRequest { inventory: true, ..report_with(0, receipts) };
        assert!(take(inventory(8_000)).is_ok());
        assert!(is_invalid(take(inventory(8_001))));
    }

    fn arguments(spec: &mut v1::ServiceSpec) -> &mut Vec<String> {
        &mut spec.run.get_or_insert_default().command
    }

    #[test]
    fn a_spec_is_checked_before_it_is_proposed() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        let spec = |change: &dyn Fn(&mut v1::ServiceSpec)| {
            let mut spec = v1::ServiceSpec {
                name: "web".into(),
                run: Some(v1::RunSpec { command: vec!["true".into()], ..Default::default() }),
                ..Default::default()
            };
            change(&mut spec);
            requested_service_spec(&cluster.state, spec, &[])
        };
        let granted = |target: String| v1::Grant { secret_name: "db".into(), target, ..Default::default() };
        assert!(spec(&|_| {}).is_ok());
        assert!(is_invalid(spec(&|spec| {
            spec.labels.insert("a".into(), "x".repeat(65_536));
        })));
        assert!(is_invalid(spec(&|spec| {
            spec.labels = (0..1_001).map(|number| (number.to_string(), String::new())).collect();
        })));
        assert!(is_invalid(spec(&|spec| arguments(spec).push("x".repeat(131_072)))));
        assert!(is_invalid(spec(&|spec| *arguments(spec) = vec![String::new(); 131_073])));
        let run = |spec: &mut v1::ServiceSpec| {
            spec.run.get_or_insert_default().env = vec!["A=".to_owned() + &"x".repeat(200_000)];
        };
        assert!(is_invalid(spec(&|spec| run(spec))));
        assert!(is_invalid(spec(&|spec| spec.grants = (0..1_001).map(|number| granted(number.to_string())).collect())));
        assert!(is_invalid(spec(&|spec| spec.grants = vec![granted("x/".repeat(200))])));
        // Specs that the state would refuse are not proposed either.
        assert!(spec(&|spec| spec.name = "x".repeat(1_000_000)).is_err());
        assert!(
            spec(&|spec| spec.grants = vec![v1::Grant {
                on_change: v1::OnChange::Signal.into(),
                signal: "x".repeat(1_000_000),
                ..granted(String::new())
            }])
            .is_err()
        );
    }
}
