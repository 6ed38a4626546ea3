//! Reports a lost quorum, and managers that do not answer, lag behind or have a slow disk.

use wardroom_api::ClusterView;
use wardroom_api::v1::Node;

use super::{About, Check, Findings, Severity};
use crate::managers::{LAG_NOTED, Quorum, managers};
use crate::{format, keys};

/// Median time of a write from which a manager's disk is reported as slow.
pub const SLOW_WRITE_MS: u64 = 50;

pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    const COMMAND: &str = "wardroom raft status";
    let quorum = Quorum::of(view);
    if quorum.members > 0 && !quorum.holds() {
        let answering = format!("{} of {} managers are reachable", quorum.answering, quorum.members);
        let has_majority = quorum.answering * 2 > quorum.members;
        let what = if has_majority { "no leader" } else { "no quorum" };
        let consequence = if has_majority { " and are electing a leader" } else { ", so nothing can be changed" };
        let why = format!("{answering}{consequence}");
        findings.add(Severity::Failure, Check::Quorum, what, About::Managers).why(why).command(COMMAND);
    } else if quorum.members > 0 && quorum.members.is_multiple_of(2) {
        let survives = format::losses(quorum.members / 2 - 1);
        let what = format!(
            "{} managers tolerate {survives}, the same as {} {}",
            quorum.members,
            quorum.members - 1,
            if quorum.members == 2 { "manager" } else { "managers" }
        );
        let why = "promote or demote a node to get an odd number of managers";
        findings
            .add(Severity::Notice, Check::EvenManagers, what, About::Nodes(""))
            .why(why)
            .command("wardroom node ls");
    }
    for manager in managers(view) {
        let Node { id, hostname, .. } = manager.node;
        let name = format::node_name(view, manager.node);
        if let Some(reason) = manager.lost {
            // A manager that waits for its unlock key looks like one that is down.
            let locks = keys::of_manager(view, id).is_some_and(|keys| keys.locks());
            let or = if locks { " or locked" } else { "" };
            let command = if locks { "wardroom swarm unlock" } else { COMMAND };
            let what = format!("{name} is unreachable{or}");
            findings
                .add(Severity::Failure, Check::ManagerDown.about(hostname), what, About::Managers)
                .why(reason)
                .command(command);
        } else if manager.is_stalled && !manager.status.is_some_and(|status| status.is_disk_full) {
            findings
                .add(
                    Severity::Failure,
                    Check::ManagerLag.about(hostname),
                    format!("{name} is not accepting log entries"),
                    About::Managers,
                )
                .why("it does not count toward the quorum; check whether its disk is hanging")
                .command(COMMAND);
        } else if manager.lag >= LAG_NOTED {
            let what = format!("{name} is {} entries behind", manager.lag);
            findings.add(Severity::Warning, Check::ManagerLag.about(hostname), what, About::Managers).command(COMMAND);
        }
        let troubles = manager.status.filter(|_| manager.answers());
        for trouble in troubles.iter().flat_map(|status| &status.troubles) {
            findings
                .add(Severity::Failure, Check::ManagerTrouble.about(hostname), trouble, About::Managers)
                .command(COMMAND);
        }
        let write_ms = troubles.and_then(|status| status.log).map_or(0, |log| log.fsync_p50_us / 1000);
        if write_ms >= SLOW_WRITE_MS {
            let why = format!("a write takes {write_ms} ms, so changes and elections take longer; use an SSD");
            let what = format!("the disk of manager {name} is slow");
            findings
                .add(Severity::Warning, Check::SlowDisk.about(hostname), what, About::Managers)
                .why(why)
                .command(COMMAND);
        }
    }
}
