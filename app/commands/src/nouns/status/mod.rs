//! `wardroom status` and `raft status`. The first prints the state of the cluster and everything that needs attention.
//! The second prints each manager's position in the Raft log. [`metrics`] and [`version`] are here too, because they
//! also describe the whole cluster.

pub mod findings;
pub mod metrics;
mod metrics_page;
pub mod version;

use std::fmt::Write as _;

use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::v1::{self, FileRecordState, Kind, NodeState, VersionState};
use wardroom_api::{Client, ClusterView, NO_LEADER};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::enum_names;
use wardroom_view::attention::Severity;
use wardroom_view::attention::{self, ClusterFinding};
use wardroom_view::evidence::Evidence;
use wardroom_view::managers::Quorum;
use wardroom_view::managers::with_managers;
use wardroom_view::secret_index::SecretIndex;
use wardroom_view::{copies, members, rotations};

use crate::arguments::Choice;
use crate::arguments::choice;
use crate::command::{Command, command};
use crate::nouns::swarm;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::{object, time};

#[derive(Debug, Subcommand)]
pub enum Raft {
    Status,
}

#[rustfmt::skip] // a table reads by its rows
pub const RAFT_COMMANDS: &[Command] = &[
    command("raft", "status", "Show the Raft status of every manager").key("2"),
];

const SEVERITIES: &[Choice<Severity>] = &[
    Choice {
        word: "warning",
        help: "Something is unsafe or will fail; also matches failures",
        value: Severity::Warning,
    },
    Choice { word: "failure", help: "Something is broken now", value: Severity::Failure },
];

#[derive(Debug, Args)]
pub struct Status {
    /// Show all checks, including those that passed or are muted
    #[arg(short, long)]
    pub all: bool,
    /// Exit with status 1 if an unmuted finding has at least this severity
    #[arg(long, value_name = "SEVERITY", value_parser = choice(SEVERITIES))]
    pub fail_on: Option<Severity>,
}

#[derive(Debug, Default)]
pub struct ClusterStatus {
    pub raft: v1::StatusResponse,
    pub view: ClusterView,
    /// All findings, including the muted ones.
    pub findings: Vec<ClusterFinding>,
}

/// Reads the cluster's state from the connected manager, and works out its findings. This works even if the cluster has
/// no leader: it then sets `session.stale`, which allows outdated answers.
pub async fn read(session: &mut Session) -> Result<ClusterStatus, Report> {
    let mut status = session.status().await?;
    session.stale = may_be_stale(&status);
    let view = with_managers(session.summary(&attention::KINDS).await?, &status);
    forget_leader_without_quorum(&mut status, &view);
    let now_ms = time::now_ms();
    let findings = attention::all_findings(&view, &SecretIndex::build(&view, now_ms), now_ms);
    Ok(ClusterStatus { raft: status, view, findings })
}

pub async fn run(arguments: &Status, session: &mut Session) -> Result<(), Report> {
    let ClusterStatus { raft: status, view, findings } = read(session).await?;
    if session.output.is_json() {
        let mut document = summary_json(&status, &view, &session.client);
        findings::add_json(&mut document, &view, &findings, arguments.all, &session.output.advice);
        session.output.json(&document)?;
    } else {
        let address = session.target.to_string();
        let advice = &session.output.advice;
        // With --all, the findings are in the checklist instead of the summary.
        let lines = if arguments.all { Vec::new() } else { findings::lines(&view, &findings, advice) };
        session.output.text(&summary_page(&status, &view, &lines, &address))?;
        if arguments.all {
            let checklist = findings::table(&view, &findings, time::now_ms(), advice);
            session.output.text(&format!("\n{}", checklist.render()))?;
        }
    }

    check_leader(&status)?;
    if let Some(severity) = arguments.fail_on {
        findings::fail_at_severity(&view, &findings, severity)?;
    }
    Ok(())
}

struct Counts {
    ready_workers: usize,
    workers: usize,
    running_tasks: usize,
    /// The secret files in the memory of workers.
    files: usize,
}

fn counts(view: &ClusterView) -> Counts {
    Counts {
        ready_workers: members::workers(view).filter(|node| node.state() == NodeState::Ready).count(),
        workers: members::workers(view).count(),
        running_tasks: view.tasks.values().filter(|task| members::is_task_running(view, task)).count(),
        files: present_files(view).count(),
    }
}

fn present_files(view: &ClusterView) -> impl Iterator<Item = &v1::FileRecord> {
    view.file_records.values().filter(|file_record| file_record.state() == FileRecordState::Present)
}

/// Returns the text that `wardroom status` prints. `findings` are the lines at the end, as pairs of label and text.
/// `address` is the cluster's address.
fn summary_page(status: &v1::StatusResponse, view: &ClusterView, findings: &[(&str, String)], address: &str) -> String {
    let name = view.cluster.as_ref().map_or_default(|cluster| cluster.name.as_str());
    let reachable_managers = status.managers.len();
    let mut lines = vec![
        ("Cluster:", format!("{name}, index {}", status.index)),
        ("Host:", address.to_owned()),
        ("Leader:", leader_text(status, view)),
        ("Managers:", format!("{reachable_managers} of {} reachable", reachable_managers + status.lost.len())),
    ];
    if let Some(cluster) = &view.cluster {
        lines.push(("Autolock:", swarm::autolock_text(cluster)));
    }

    let Counts { ready_workers, workers, running_tasks, files } = counts(view);
    lines.push(("Workers:", format!("{ready_workers} of {workers} ready")));
    lines.push(("Secrets:", secrets_text(view)));
    lines.push(("Services:", services_text(view, running_tasks)));
    lines.push(("Files:", files_text(view, files)));

    let running = view.rotations.values().filter(|rotation| rotations::is_running(rotation));
    let rotating: Vec<String> = running.map(|rotation| rotation.secret_name.clone()).collect();
    if !rotating.is_empty() {
        lines.push(("Rotating:", copies::abbreviated_list(&rotating)));
    }
    let quorum = Quorum::of(view);
    let are_managers_known = quorum.voters > 0;
    if are_managers_known && !quorum.is_met() {
        lines.push(("As of:", format!("index {}; without a quorum, newer changes are unknown", status.index)));
    }

    let mut page = String::new();
    for (label, text) in lines.iter().chain(findings) {
        // Writing to a string cannot fail.
        let _ = writeln!(page, "{label:<10} {}", sanitize(text));
    }
    page
}

fn leader_text(status: &v1::StatusResponse, view: &ClusterView) -> String {
    let leader = if status.leader.is_empty() { "none" } else { view.hostname(&status.leader) };
    let term = status.managers.iter().map(|manager| manager.term).max().unwrap_or(0);
    // A Docker Swarm reports no term.
    if term == 0 { leader.to_owned() } else { format!("{leader}, term {term}") }
}

fn secrets_text(view: &ClusterView) -> String {
    // The managers count what they leave out of a summary, and do not tell configs from secrets.
    let (current, total) = (view.current_secret_count(), view.secret_count());
    let text = format!("{current} of {total} secrets and configs have a current version");
    let versions = view.secrets.values().flat_map(|secret| &secret.versions);
    let revoked = versions.filter(|version| version.state() == VersionState::Revoked).count();
    if revoked == 0 { text } else { format!("{text}, {} not yet erased", enum_names::count(revoked, "version")) }
}

fn services_text(view: &ClusterView, running_tasks: usize) -> String {
    let text = format!("{}, {} running", view.services.len(), enum_names::count(running_tasks, "task"));
    let running = view.tasks.values().filter(|task| members::is_task_running(view, task));
    let unreachable = running.filter(|task| !wardroom_view::evidence::is_responding(view, &task.node_id)).count();
    if unreachable == 0 { text } else { format!("{text}, {unreachable} of them on unreachable nodes") }
}

/// Describes the secret files in the workers' memory, of which there are `files` in total.
fn files_text(view: &ClusterView, files: usize) -> String {
    let text = format!("{} in workers' memory", enum_names::count(files, "file"));
    let unreachable = unknown_file_count(view);
    if unreachable == 0 { text } else { format!("{text}, {unreachable} of them on unreachable nodes") }
}

fn unknown_file_count(view: &ClusterView) -> usize {
    present_files(view).filter(|file| Evidence::of_file(view, file) == Evidence::Unknown).count()
}

fn cluster_json(cluster: &v1::Cluster) -> Value {
    object!(cluster =>
        id, name, root_fingerprint, autolock,
        unlock_key_epoch: cluster.keys.as_ref().map_or(0, |keys| keys.unlock_key_epoch),
        audit_length, audit_head,
    )
}

/// Returns the JSON of `wardroom status`, without the findings.
fn summary_json(status: &v1::StatusResponse, view: &ClusterView, client: &Client) -> Value {
    let Counts { ready_workers, workers, running_tasks, files } = counts(view);
    let mut document = status_json(status, view);
    document["host"] = client.address().into();
    document["cluster"] = json!(view.cluster.as_ref().map(cluster_json));
    document["workers"] = json!({ "ready": ready_workers, "known": workers });
    document["secrets"] = view.secret_count().into();
    document["services"] = view.services.len().into();
    document["tasks_running"] = running_tasks.into();
    document["files_held"] = files.into();
    document["files_unknown"] = unknown_file_count(view).into();
    document
}

pub async fn raft(session: &mut Session) -> Result<(), Report> {
    let mut status = session.status().await?;
    // Accept outdated data if need be, so that the command also works without a leader.
    session.stale |= may_be_stale(&status);
    let view = with_managers(session.view(&[Kind::Node]).await?, &status);
    forget_leader_without_quorum(&mut status, &view);
    if session.output.is_json() {
        session.output.json(&status_json(&status, &view))?;
    } else {
        session.output.table(&raft_table(&status, &view))?;
    }
    check_leader(&status)
}

/// Whether the connected manager may have outdated data, because there is no leader, or the manager reports problems or
/// does not reach most of the others.
pub fn may_be_stale(status: &v1::StatusResponse) -> bool {
    let connected_manager = status.managers.iter().find(|manager| manager.node_id == status.answered_by);
    let has_troubles = connected_manager.is_some_and(|manager| !manager.troubles.is_empty());
    status.leader.is_empty() || has_troubles || status.lost.len() >= status.managers.len()
}

/// A leader that is cut off from its quorum still calls itself the leader.
fn forget_leader_without_quorum(status: &mut v1::StatusResponse, view: &ClusterView) {
    if view.has_lost_quorum() {
        status.leader.clear();
    }
}

/// Fails if the cluster has no leader. Commands call this after printing their output, so that the user sees the status
/// even then.
pub fn check_leader(status: &v1::StatusResponse) -> Result<(), Report> {
    if !status.leader.is_empty() {
        return Ok(());
    }
    let reachable_managers = status.managers.len();
    let has_majority = reachable_managers > status.lost.len();
    let hint = if has_majority {
        "enough managers are reachable, so a leader should be elected soon; try again"
    } else {
        "start managers until more than half of them are reachable; if they are permanently lost, `wardroom swarm init \
         --force-new-cluster` recovers the cluster with one manager"
    };
    Err(Report::new(Exit::NoQuorum, NO_LEADER).hint(hint))
}

const RAFT_HEADINGS: &[&str] =
    &["MANAGER", "RAFT ID", "ROLE", "TERM", "LAST", "COMMITTED", "APPLIED", "SNAPSHOT", "FSYNC P50/P99", "DIGEST"];

fn raft_table(status: &v1::StatusResponse, view: &ClusterView) -> Table {
    let mut table = Table::new(RAFT_HEADINGS);
    for manager in managers_by_hostname(status) {
        if manager.term == 0 {
            // A Docker Swarm reports only the leader and which managers are reachable.
            table.row([manager.hostname.as_str(), "-", &manager.role, "-", "-", "-", "-", "-", "-", "-"]);
            continue;
        }
        let log = manager.log.unwrap_or_default();
        table.row([
            manager.hostname.clone(),
            manager.raft_id.to_string(),
            // See `forget_leader_without_quorum`.
            if manager.role == "leader" && status.leader.is_empty() { "no quorum" } else { &manager.role }.to_owned(),
            manager.term.to_string(),
            manager.last_index.to_string(),
            manager.committed.to_string(),
            manager.applied.to_string(),
            manager.snapshot_index.to_string(),
            format!("{}/{} us", log.fsync_p50_us, log.fsync_p99_us),
            if manager.digest.is_empty() { "-".to_owned() } else { manager.digest.clone() },
        ]);
    }
    for lost in &status.lost {
        table.row([view.hostname(&lost.node_id), "", "lost", "", "", "", "", "", "", &lost.reason]);
    }
    table
}

fn managers_by_hostname(status: &v1::StatusResponse) -> Vec<&v1::ManagerStatus> {
    let mut managers: Vec<&v1::ManagerStatus> = status.managers.iter().collect();
    managers.sort_by(|a, b| natural_order(&a.hostname, &b.hostname));
    managers
}

pub fn status_json(status: &v1::StatusResponse, view: &ClusterView) -> Value {
    json!({
        "index": status.index,
        "answered_by": status.answered_by,
        "leader": status.leader,
        "leader_hostname": if status.leader.is_empty() { "" } else { view.hostname(&status.leader) },
        "managers": managers_by_hostname(status).into_iter().map(manager_json).collect::<Value>(),
        "lost": status.lost.iter().map(|lost| json!({
            "node_id": lost.node_id,
            "hostname": view.hostname(&lost.node_id),
            "reason": lost.reason,
        })).collect::<Value>(),
    })
}

fn manager_json(manager: &v1::ManagerStatus) -> Value {
    object!(manager =>
        node_id, troubles, hostname, raft_id, role, term, voted_for, leader, answer_us,
        disk_full: manager.is_disk_full,
        election_timeout_ms: manager.election_max_ms,
        first_index, last_index, committed, applied, snapshot_index, digest,
        followers: manager.followers.iter().map(|follower| json!({
            "raft_id": follower.raft_id, "node_id": follower.node_id, "matched": follower.matched,
        })).collect::<Value>(),
        elections: manager.elections.iter().map(|election| json!({
            "term": election.term, "leader": election.leader,
            "at": time::rfc3339(election.at_ms), "gap_ms": election.gap_ms,
        })).collect::<Value>(),
        log: manager.log.as_ref().map(log_json),
        keys: manager.keys.as_ref().map(keys_json),
    )
}

fn log_json(log: &v1::LogStatus) -> Value {
    object!(log =>
        segments, bytes, appends, records, fsync_p50_us, fsync_p99_us, write_us, snapshot_bytes,
        unsaved_snapshot_bytes, is_disk_low,
        snapshot_at: time::rfc3339(log.snapshot_at_ms),
    )
}

/// Builds the JSON about a manager's keys: their epochs (sequence numbers), ages and check values (short fingerprints).
/// The API doesn't return the keys themselves.
fn keys_json(keys: &v1::KeyStatus) -> Value {
    object!(keys =>
        kek_epoch, autolock, kek_check, dek_epoch,
        dek_created: time::rfc3339(keys.dek_created_at_ms),
        dek_records, dek_check, certificate_fingerprint,
        certificate_not_after: time::rfc3339(keys.certificate_not_after_ms),
        dek_order, step, trouble, memory_locked, memory,
    )
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    #[test]
    fn each_attention_entry_names_the_command_that_helps() {
        let status = v1::StatusResponse::default();
        let mut view = ClusterView::default();
        let worker = v1::Node {
            role: v1::Role::Worker.into(),
            state: NodeState::Down.into(),
            message: "no heartbeat".into(),
            ..testing::node("w", "worker-1")
        };
        view.nodes.insert("w".into(), worker);
        let found = attention::visible_findings(&view, 1);
        let page = summary_page(
            &status,
            &view,
            &findings::lines(&view, &found, &crate::advice::Advice::default()),
            "unix:///x",
        );
        assert!(page.contains("Host:      unix:///x\nLeader:    none\n"), "{page}");
        assert!(page.contains("worker-1 down"), "{page}");
        assert!(page.contains(" (wardroom node ps worker-1) [failure "), "{page}");
        let mut document = json!({});
        findings::add_json(&mut document, &view, &found, false, &crate::advice::Advice::default());
        let document = &document["needs"][0];
        assert_eq!((&document["severity"], &document["what"]), (&"failure".into(), &"worker-1 down for -".into()));
    }
}

#[cfg(test)]
mod raft_tests {
    use super::*;
    use crate::fixture::nodes;

    #[test]
    fn a_manager_that_does_not_answer_has_a_row() {
        let status = v1::StatusResponse {
            managers: vec![v1::ManagerStatus {
                hostname: "manager-1".into(),
                role: "leader".into(),
                ..Default::default()
            }],
            lost: vec![v1::ManagerLost { node_id: "b".into(), reason: "connection refused".into() }],
            ..v1::StatusResponse::default()
        };
        let text = raft_table(&status, &nodes(&[("b", "manager-2")])).render();
        assert!(text.lines().nth(2).unwrap().starts_with("manager-2"), "{text}");
        assert!(text.contains("connection refused"));
        assert_eq!(check_leader(&status).unwrap_err().exit, Exit::NoQuorum);
    }

    #[test]
    fn a_new_cluster_is_suggested_only_if_too_few_managers_answer() {
        let hint = |answering: usize, lost: usize| {
            let status = v1::StatusResponse {
                managers: vec![v1::ManagerStatus::default(); answering],
                lost: vec![v1::ManagerLost::default(); lost],
                ..v1::StatusResponse::default()
            };
            check_leader(&status).unwrap_err().hint.unwrap()
        };
        assert!(hint(1, 2).contains("--force-new-cluster"));
        assert!(hint(1, 1).contains("--force-new-cluster"));
        assert!(hint(2, 1).contains("a leader should be elected soon"));
    }
}
