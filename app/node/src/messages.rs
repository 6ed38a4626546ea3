//! Defines the messages about a node's state. They follow Docker's wording, but name wardroom's commands.

use crate::files::manifest::NodeRole;
use crate::node_status::{MembershipState, NodeStatus};
use crate::refusal::Refusal;

/// The error for an init or join on a node that is already in a cluster. Unlike Docker's message, it does not suggest
/// leaving, because that may erase the only copy of the cluster's data.
pub const ALREADY_IN_CLUSTER: &str = "This node is already part of a swarm. \"wardroom swarm info\" shows which one; \
    \"wardroom help cluster\" explains how to add and remove nodes.";
/// The error for restoring a backup on a node that is already in a cluster. It suggests another machine, because
/// leaving would delete what may be the only copy of the current cluster.
pub const RESTORE_ELSEWHERE: &str = "This node is already part of a swarm. Restore on a machine that is not in a \
                                     swarm; `wardroom help recovery` explains how to replace this node's data.";
pub const NOT_IN_CLUSTER: &str = "This node is not part of a swarm";
pub const NOT_INITIALISED: &str = "This node is not a swarm manager. Use \"wardroom swarm init\" or \"wardroom swarm \
                                   join\" to connect this node to swarm and try again.";
pub const NOT_READY: &str = "This node is not a swarm manager. Manager is being prepared or has trouble connecting to \
                             the cluster. If this persists, see the daemon's log.";
pub const WORKER_IS_NOT_MANAGER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or \
    modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
pub const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"wardroom \
    swarm unlock\" to unlock it.";
pub const NOT_LOCKED: &str = "swarm is not locked";
pub const AUTOLOCK_OFF: &str = "this manager cannot be locked, because autolock is off: its keys are on its disk. Turn \
                                it on first with \"wardroom swarm update --autolock=true\", and save the unlock key.";
pub const LOCKED_LEAVE: &str = "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this \
                                message.";
pub const BROKEN_LEAVE: &str = "This manager is not running, and its data may be the last copy. Read \"wardroom help \
    recovery\" first. With `--force`, the data is erased if another manager responds, and otherwise moved aside.";
/// Prefix of errors for requests that need an unlocked manager.
pub const UNLOCK_FIRST: &str = "This manager is locked. Unlock it first with \"wardroom swarm unlock\"";
pub const ONLY_MANAGERS_LOCK: &str = "only managers can be locked: a worker has no encrypted data on its disk";
pub const CERTIFICATES_EXPIRED: &str =
    "Swarm certificates have expired. To replace them, leave the swarm and join again.";
pub const JOIN_TIMED_OUT: &str = "Timeout was reached before node joined. The attempt to join the swarm will continue \
    in the background. Use the \"wardroom swarm info\" command to see the current swarm status of your node.";

const LEAVE_INTRO: &str = "You are attempting to leave the swarm on a node that is participating as a manager. ";
const LEAVE_LAST_MANAGER: &str = "Removing the last manager erases all current state of the swarm, including every \
    secret. Save it with `wardroom backup create FILE` first. Use `--force` to ignore this message. ";
const LEAVE_OUTRO: &str = "The only way to restore a swarm that has lost consensus is to reinitialize it with \
    `--force-new-cluster`. Use `--force` to suppress this message.";

/// Returns the message of a locked manager. It mentions the tasks that keep running from before a restart, if any.
pub fn locked_message(surviving_tasks: usize) -> String {
    let (tasks, their) = match surviving_tasks {
        0 => return LOCKED.to_owned(),
        1 => ("1 task".to_owned(), "its"),
        count => (format!("{count} tasks"), "their"),
    };
    format!("{LOCKED} This manager keeps {tasks} running; {their} files cannot be revoked until it is unlocked.")
}

pub fn majority_is_running(others: &[String]) -> String {
    format!(
        "a majority of the managers is running, including {}, so a new cluster would split this one in two; if they \
         cannot work together, first stop their daemons for good: see `wardroom help recovery`",
        others.join(" and ")
    )
}

/// Returns the status of a node that the manager at `address` refuses after a restore or a forced new cluster.
pub fn left_behind(address: &str) -> String {
    format!(
        "the manager at {address} was restored or forced without this node, whose tasks keep their values; if the old \
         cluster is gone for good, run `wardroom swarm leave --force` here, which stops its tasks and deletes its \
         data, and join again; on a manager, first save any newer values with `wardroom backup create FILE`"
    )
}

/// Returns the error for a restore at the address of a manager whose `running` peers still respond.
pub fn old_managers_running(running: &[String]) -> String {
    format!(
        "nothing was restored, because the cluster still has running managers, with newer data than the backup: {}. To \
         keep that data, see \"Lost managers\" in `wardroom help recovery`. To go back to the backup, first stop those \
         managers",
        running.join(", ")
    )
}

/// Returns the error for a command that needs a manager, on a node that has no manager ready to answer it.
pub fn no_manager_error(status: &NodeStatus) -> Refusal {
    match (&status.membership, status.role) {
        (MembershipState::Changing(activity), _) => {
            Refusal::unreachable(format!("This node is {activity}: try again in a moment."))
        }
        (MembershipState::Inactive, _) => Refusal::wrong_state(NOT_INITIALISED),
        (MembershipState::Error(reason), _) => Refusal::wrong_state(reason.clone()),
        (MembershipState::Locked, _) => Refusal::wrong_state(locked_message(status.surviving_tasks)),
        (MembershipState::Active | MembershipState::Pending, Some(NodeRole::Worker)) => {
            Refusal::wrong_state(WORKER_IS_NOT_MANAGER)
        }
        (MembershipState::Active | MembershipState::Pending, _) => Refusal::wrong_state(NOT_READY),
    }
}

/// How many of the cluster's managers are reachable and unreachable, as seen from this manager, which counts itself as
/// reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManagerCounts {
    pub reachable: usize,
    pub unreachable: usize,
}

/// Returns the warning with which a manager refuses to leave without `--force`. `counts` is `None` if this manager is
/// not a voter.
pub fn manager_leave_warning(counts: Option<ManagerCounts>) -> String {
    let Some(ManagerCounts { reachable, unreachable }) = counts else {
        return format!("{LEAVE_INTRO}Doing so may lose the consensus of your cluster. {LEAVE_OUTRO}");
    };
    // The quorum is safe if more than half of all managers are still reachable after this one leaves, that is, if
    // `reachable - 1 > (reachable + unreachable) / 2`. That simplifies to the following. Docker uses the same rule.
    let keeps_quorum = reachable > unreachable + 2;
    if keeps_quorum {
        return format!("{LEAVE_INTRO}{LEAVE_OUTRO}");
    }
    let is_last_manager = reachable == 1 && unreachable == 0;
    if is_last_manager {
        return format!("{LEAVE_INTRO}{LEAVE_LAST_MANAGER}");
    }
    let remaining = reachable.saturating_sub(1);
    let total = reachable + unreachable;
    format!(
        "{LEAVE_INTRO}Removing this node leaves {remaining} managers out of {total}. Without a Raft quorum your swarm \
         will be inaccessible. {LEAVE_OUTRO}"
    )
}

#[cfg(test)]
mod tests {
    use wardroom_api::{CallError, Cause};

    use super::*;

    fn local(membership: MembershipState, role: Option<NodeRole>) -> NodeStatus {
        NodeStatus { membership, role, ..NodeStatus::default() }
    }

    #[test]
    fn every_state_without_a_manager_has_its_message() {
        let answer = |membership, role| no_manager_error(&local(membership, role)).text;
        assert!(answer(MembershipState::Inactive, None).contains("\"wardroom swarm init\" or \"wardroom swarm join\""));
        assert_eq!(
            answer(MembershipState::Changing("starting"), None),
            "This node is starting: try again in a moment."
        );
        assert_eq!(answer(MembershipState::Active, Some(NodeRole::Worker)), WORKER_IS_NOT_MANAGER);
        assert_eq!(answer(MembershipState::Pending, Some(NodeRole::Worker)), WORKER_IS_NOT_MANAGER);
        assert_eq!(answer(MembershipState::Pending, Some(NodeRole::Manager)), NOT_READY);
        assert_eq!(answer(MembershipState::Locked, Some(NodeRole::Manager)), LOCKED);
        assert_eq!(
            answer(MembershipState::Error(CERTIFICATES_EXPIRED.into()), Some(NodeRole::Worker)),
            CERTIFICATES_EXPIRED
        );
    }

    #[test]
    fn a_leaving_manager_gets_a_warning_about_the_consequences() {
        let leave = |reachable, unreachable| manager_leave_warning(Some(ManagerCounts { reachable, unreachable }));
        let closing = "The only way to restore a swarm that has lost consensus is to reinitialize it with \
                       `--force-new-cluster`. Use `--force` to suppress this message.";
        let last = leave(1, 0);
        assert!(last.ends_with("Use `--force` to ignore this message. "), "{last}");
        let two = leave(2, 0);
        assert!(two.contains("leaves 1 managers out of 2. Without a Raft quorum"), "{two}");
        assert!(leave(3, 1).contains("leaves 2 managers out of 4"));
        for safe in [leave(3, 0), leave(5, 2)] {
            assert_eq!(
                safe,
                format!(
                    "You are attempting to leave the swarm on a node that is participating as a manager. {closing}"
                )
            );
        }
        let apart = manager_leave_warning(None);
        assert!(apart.contains("may lose the consensus of your cluster. The only way"), "{apart}");
    }

    #[test]
    fn clients_recognise_a_node_that_is_no_manager() {
        for message in [NOT_INITIALISED, NOT_READY, WORKER_IS_NOT_MANAGER] {
            assert_eq!(CallError::Precondition(message.to_owned()).cause(), Some(Cause::NotAManager), "{message}");
        }
    }
}
