//! Reports a lost quorum, and managers that are unreachable, lag behind or have a slow disk.

use wardroom_api::v1::ManagerStatus;
use wardroom_api::{ClusterView, FREE_BYTES_MIN};

use super::{About, Check, Findings, Severity};
use crate::managers::{LAG_WARNING_ENTRIES, Manager, Quorum, managers};
use crate::{format, keys};

/// A manager's disk is reported as slow if its median write takes at least this long.
pub const SLOW_WRITE_MS: u64 = 50;
const RAFT_STATUS_COMMAND: &str = "wardroom raft status";

pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    let quorum = Quorum::of(view);
    if quorum.voters > 0 && !quorum.is_met() {
        report_lost_quorum(quorum, findings);
    } else if quorum.voters > 0 && quorum.voters.is_multiple_of(2) {
        report_even_voter_count(quorum.voters, findings);
    }

    for manager in managers(view) {
        let display_name = format::node_name(view, manager.node);
        report_replication(view, &manager, &display_name, findings);
        if manager.is_reachable()
            && let Some(status) = manager.status
        {
            report_status_problems(status, &manager.node.hostname, &display_name, findings);
        }
    }
}

fn report_lost_quorum(quorum: Quorum, findings: &mut Findings) {
    let reachable = format!("{} of {} managers are reachable", quorum.reachable, quorum.voters);
    let has_majority = quorum.reachable * 2 > quorum.voters;
    let what = if has_majority { "no leader" } else { "no quorum" };
    let consequence = if has_majority { " and are electing a leader" } else { ", so nothing can be changed" };
    findings
        .add(Severity::Failure, Check::Quorum, what, About::Managers)
        .why(format!("{reachable}{consequence}"))
        .command(RAFT_STATUS_COMMAND);
}

/// Adds a notice that an even number of managers is wasteful. For example, four managers survive one failure, just as
/// three do.
fn report_even_voter_count(voters: usize, findings: &mut Findings) {
    let tolerated_failures = format::failure_count(voters / 2 - 1);
    let noun = if voters == 2 { "manager" } else { "managers" };
    let what = format!("{voters} managers tolerate {tolerated_failures}, the same as {} {noun}", voters - 1);
    findings
        .add(Severity::Notice, Check::EvenManagers, what, About::ALL_NODES)
        .why("promote or demote a node to get an odd number of managers")
        .command("wardroom node ls");
}

/// Reports a manager that does not keep up with the Raft log, because it is unreachable, stalled or far behind.
fn report_replication(view: &ClusterView, manager: &Manager<'_>, display_name: &str, findings: &mut Findings) {
    let hostname = &manager.node.hostname;
    if let Some(reason) = manager.unreachable_reason {
        // A manager that waits for its unlock key looks the same as one that is down.
        let may_be_locked = keys::of_manager(view, &manager.node.id).is_some_and(|keys| keys.needs_unlock_key());
        let locked_note = if may_be_locked { " or locked" } else { "" };
        let what = format!("{display_name} is unreachable{locked_note}");
        let command = if may_be_locked { "wardroom swarm unlock" } else { RAFT_STATUS_COMMAND };
        findings
            .add(Severity::Failure, Check::ManagerDown.finding_name(hostname), what, About::Managers)
            .why(if may_be_locked { format!("{reason}; unlock it on that machine") } else { reason.to_owned() })
            .command(command);
    } else if manager.is_stalled && !manager.is_disk_full() {
        // A full disk stalls a manager too, but the manager lists that problem in its own status.
        let what = format!("{display_name} is not accepting log entries");
        findings
            .add(Severity::Failure, Check::ManagerLag.finding_name(hostname), what, About::Managers)
            .why("it does not count toward the quorum; check whether its disk is hanging")
            .command(RAFT_STATUS_COMMAND);
    } else if manager.lag >= LAG_WARNING_ENTRIES {
        let what = format!("{display_name} is {} entries behind", manager.lag);
        findings
            .add(Severity::Warning, Check::ManagerLag.finding_name(hostname), what, About::Managers)
            .command(RAFT_STATUS_COMMAND);
    }
}

/// Reports the problems that a manager lists in its own status, and a slow or nearly full disk.
fn report_status_problems(status: &ManagerStatus, hostname: &str, display_name: &str, findings: &mut Findings) {
    for problem in &status.troubles {
        findings
            .add(Severity::Failure, Check::ManagerTrouble.finding_name(hostname), problem, About::Managers)
            .command(RAFT_STATUS_COMMAND);
    }

    let Some(log) = &status.log else { return };
    if log.is_disk_low {
        let name = Check::ManagerTrouble.finding_name(format!("{hostname}/disk"));
        let what = format!("the disk of manager {display_name} has less than {} MiB free", FREE_BYTES_MIN >> 20);
        findings
            .add(Severity::Warning, name, what, About::Managers)
            .why("a manager with a full disk accepts no changes; free up space")
            .command(RAFT_STATUS_COMMAND);
    }
    let write_ms = log.fsync_p50_us / 1000;
    if write_ms >= SLOW_WRITE_MS {
        let what = format!("the disk of manager {display_name} is slow");
        findings
            .add(Severity::Warning, Check::SlowDisk.finding_name(hostname), what, About::Managers)
            .why(format!("a write takes {write_ms} ms, so changes and elections take longer; use an SSD"))
            .command(RAFT_STATUS_COMMAND);
    }
}
