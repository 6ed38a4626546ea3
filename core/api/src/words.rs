//! Lists the word for every value of the API's enums, with Docker's words where Docker has the enum. Command lines,
//! stack files, JSON and both of Docker's APIs use this table in both directions.

use crate::v1::{
    Availability, CheckLevel, Executor, FailureAction, FileRecordState, LocalState, MountKind, NodeState, OnChange,
    OperatorRole, PlanAction, Protocol, ReceiverKind, RestartCondition, Role, RollOrder, RotationCause, RotationPhase,
    ServiceSpec, TaskState, UpdateState, VersionState,
};

/// Each word with the number of its value. If a word or a value is repeated, its first row counts.
pub type Words = &'static [(&'static str, i32)];

pub trait Word: Copy + Into<i32> + TryFrom<i32> {
    const WORDS: Words;

    fn word(self) -> &'static str {
        word_of(Self::WORDS, self.into())
    }

    /// The value of a word, or `None` if there is no such word.
    fn of_word(text: &str) -> Option<Self> {
        value_of(Self::WORDS, text).and_then(|value| Self::try_from(value).ok())
    }
}

/// The word for a number in a message. A value that only newer managers know is `unknown`.
pub fn word_of(words: Words, value: i32) -> &'static str {
    words.iter().find(|(_, known)| *known == value).map_or("unknown", |(word, _)| word)
}

pub fn value_of(words: Words, text: &str) -> Option<i32> {
    words.iter().find(|(word, _)| *word == text).map(|(_, value)| *value)
}

macro_rules! words {
    ($($kind:ident: $($word:literal = $value:ident),+;)+) => {$(
        impl Word for $kind {
            const WORDS: Words = &[$(($word, Self::$value as i32)),+];
        }
    )+};
}
words!(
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

/// Docker's modes of a service, with whether it has one task on every node, and whether its tasks end.
pub const MODES: [(&str, bool, bool); 4] = [
    ("replicated", false, false),
    ("global", true, false),
    ("replicated-job", false, true),
    ("global-job", true, true),
];

impl ServiceSpec {
    /// Docker's word for the service's mode.
    pub fn mode(&self) -> &'static str {
        let own = (self.global, self.is_job());
        MODES.iter().find(|(_, global, job)| (*global, *job) == own).map_or("", |(word, ..)| word)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn check<T: Word + Debug>() {
        let values: Vec<T> = (1..1_000).filter_map(|number| T::try_from(number).ok()).collect();
        assert!(values.len() > 1);
        for value in values {
            let same = T::of_word(value.word()).map(Into::into);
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
        assert_eq!(TaskState::of_word("allocated"), Some(TaskState::New));
        assert_eq!(Role::of_word("boss"), None);
        assert_eq!(word_of(Role::WORDS, 99), "unknown");
        assert_eq!(FailureAction::Unspecified.word(), "pause");
    }
}
