//! Lists the label for every value of the API's enums. If Docker has the same enum, the labels are Docker's. Command
//! lines, stack files, JSON output and both adapters for Docker's API use this table to parse and to print values.

use crate::v1::{
    Availability, CheckLevel, Executor, FailureAction, FileRecordState, LocalState, MountKind, NodeState, OnChange,
    OperatorRole, PlanAction, Protocol, ReceiverKind, RestartCondition, Role, RollOrder, RotationCause, RotationPhase,
    ServiceSpec, TaskState, UpdateState, VersionState,
};

/// A table of labels, each with the protobuf number of its value. If a label or a number occurs twice, lookups return
/// its first row, so later rows act as aliases.
pub type LabelTable = &'static [(&'static str, i32)];

/// An enum of the API whose values have labels.
pub trait Labeled: Copy + Into<i32> + TryFrom<i32> {
    const LABELS: LabelTable;

    /// Returns the label of this value.
    fn label(self) -> &'static str {
        label_of_number(Self::LABELS, self.into())
    }

    /// Returns the value that has this label, or `None` if there is no such label.
    fn from_label(text: &str) -> Option<Self> {
        let number = number_of_label(Self::LABELS, text)?;
        Self::try_from(number).ok()
    }
}

/// Returns the label for the protobuf number of a value. A number that only newer managers know is labeled `unknown`.
pub fn label_of_number(table: LabelTable, number: i32) -> &'static str {
    match table.iter().find(|(_, row_number)| *row_number == number) {
        Some((label, _)) => label,
        None => "unknown",
    }
}

/// Returns the protobuf number of the value that has this label.
pub fn number_of_label(table: LabelTable, label: &str) -> Option<i32> {
    table.iter().find(|(row_label, _)| *row_label == label).map(|(_, number)| *number)
}

/// Implements [`Labeled`]. Each row is `Enum: "label" = Variant, ...;`.
macro_rules! labels {
    ($($kind:ident: $($label:literal = $value:ident),+;)+) => {$(
        impl Labeled for $kind {
            const LABELS: LabelTable = &[$(($label, Self::$value as i32)),+];
        }
    )+};
}
labels!(
    TaskState: "new" = New, "allocated" = New, "pending" = Pending, "assigned" = Assigned, "accepted" = Accepted,
        "preparing" = Preparing, "ready" = Ready, "starting" = Starting, "running" = Running, "complete" = Complete,
        "shutdown" = Shutdown, "failed" = Failed, "rejected" = Rejected, "remove" = Remove, "orphaned" = Orphaned;
    UpdateState: "updating" = Updating, "paused" = Paused, "completed" = Completed,
        "rollback_started" = RollbackStarted, "rollback_paused" = RollbackPaused,
        "rollback_completed" = RollbackCompleted;
    FailureAction: "pause" = Pause, "continue" = Continue, "rollback" = Rollback, "pause" = Unspecified;
    RollOrder: "stop-first" = StopFirst, "start-first" = StartFirst, "stop-first" = Unspecified;
    RestartCondition: "none" = None, "on-failure" = OnFailure, "any" = Any, "any" = Unspecified;
    MountKind: "bind" = Bind, "volume" = Volume, "tmpfs" = Tmpfs;
    Protocol: "tcp" = Tcp, "udp" = Udp, "sctp" = Sctp, "tcp" = Unspecified;
    Availability: "active" = Active, "pause" = Pause, "drain" = Drain;
    Role: "worker" = Worker, "manager" = Manager;
    NodeState: "ready" = Ready, "down" = Down, "disconnected" = Down, "unknown" = Unknown;
    OperatorRole: "viewer" = Viewer, "operator" = Operator, "admin" = Admin, "runner" = Runner;
    LocalState: "inactive" = Inactive, "pending" = Pending, "active" = Active, "locked" = Locked, "error" = Error;
    Executor: "container" = Container, "process" = Process, "files" = Files, "swarm" = Swarm;
    OnChange: "auto" = Auto, "swap" = Swap, "restart" = Restart, "signal" = Signal;
    VersionState: "current" = Current, "superseded" = Superseded, "revoked" = Revoked, "destroyed" = Destroyed,
        "failed" = Failed;
    FileRecordState: "pending" = Pending, "present" = Present, "erased" = Erased, "failed" = Failed;
    RotationPhase: "rolling" = Rolling, "verifying" = Verifying, "done" = Done, "rolling back" = RollingBack,
        "rolled back" = RolledBack, "failed" = Failed;
    RotationCause: "operator" = Operator, "age" = Age, "source" = Source;
    PlanAction: "create" = Create, "move" = Move, "swap" = Swap, "restart" = Restart, "signal" = Signal,
        "erase" = Erase, "cut" = Cut, "destroy" = Destroy, "keep" = Keep, "blocked" = Blocked, "write off" = WriteOff;
    CheckLevel: "ok" = Ok, "warning" = Warn, "blocked" = Blocked;
    ReceiverKind: "webhook" = Webhook, "slack" = Slack, "alertmanager" = Alertmanager, "hook" = Hook;
);

/// Docker's service modes. Each row is the label, whether the mode is global (one task on every node), and whether it
/// is a job (its tasks are expected to exit).
pub const MODES: [(&str, bool, bool); 4] = [
    ("replicated", false, false),
    ("global", true, false),
    ("replicated-job", false, true),
    ("global-job", true, true),
];

impl ServiceSpec {
    /// Returns Docker's label for the service's mode.
    pub fn mode(&self) -> &'static str {
        for (label, is_global, is_job) in MODES {
            if is_global == self.global && is_job == self.is_job() {
                return label;
            }
        }
        "" // not reached, because `MODES` has all four combinations
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn check<T: Labeled + Debug>() {
        let values: Vec<T> = (1..1_000).filter_map(|number| T::try_from(number).ok()).collect();
        assert!(values.len() > 1);
        for value in values {
            let same = T::from_label(value.label()).map(Into::into);
            assert_eq!(same, Some(value.into()), "{value:?} has no word of its own");
        }
    }

    #[test]
    fn every_value_has_a_word_that_is_read_back() {
        check::<TaskState>();
        check::<UpdateState>();
        check::<FailureAction>();
        check::<RollOrder>();
        check::<RestartCondition>();
        check::<MountKind>();
        check::<Protocol>();
        check::<Availability>();
        check::<Role>();
        check::<NodeState>();
        check::<OperatorRole>();
        check::<LocalState>();
        check::<Executor>();
        check::<OnChange>();
        check::<VersionState>();
        check::<FileRecordState>();
        check::<RotationPhase>();
        check::<RotationCause>();
        check::<PlanAction>();
        check::<CheckLevel>();
        assert_eq!(TaskState::from_label("allocated"), Some(TaskState::New));
        assert_eq!(Role::from_label("boss"), None);
        assert_eq!(label_of_number(Role::LABELS, 99), "unknown");
        assert_eq!(FailureAction::Unspecified.label(), "pause");
    }
}
