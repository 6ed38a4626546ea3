//! Plants a known bug in a simulated cluster, to test that the checks detect it. A normal run has none. Most bugs are
//! in wrappers around disk, files and calls. The others are switched on by failpoints in wardroom's own code.

mod disk_changes;
mod files;

#[cfg(debug_assertions)]
use wardroom_keys::failpoint::{Armed, arm};

use crate::drill::Drill;
use crate::scenario::Scenario;

pub(crate) use disk_changes::change_disk;
pub(crate) use files::PlantedFiles;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlantedBug {
    NothingPlanted,
    /// Managers acknowledge a write before it is on the disk.
    LyingDisk,
    /// Managers create files, and do not make their names durable.
    UnsyncedNames,
    /// A manager forgets its last vote in a restart.
    ForgottenVote,
    /// A manager's snapshot lacks a secret.
    ForgetfulSnapshot,
    /// Managers write the values that they receive to a debug log.
    LoggedValue,
    /// A rotation is applied twice, as if its proposal were sent again after it was applied.
    RepeatedCall,
    /// Workers report erasures that they have not made.
    KeepingWorker,
    /// Workers write a value again after they have erased it.
    ReturningValue,
    /// Values are also delivered to another worker.
    WrongWorker,
    /// Each manager records changes with the time of its own clock, so that one wrong clock moves the cluster's time.
    OwnClock,
    /// The leader decides by its own clock, so that a task seems to have run for long when that clock is ahead.
    TwoTimes,
    /// Election timeouts do not follow slow disks.
    FixedTimeouts,
    /// A leader whose disk is full does not hand over.
    FullLeaderStays,
    /// A leader counts itself for an entry that its disk does not have yet.
    UnsyncedLeader,
    /// A manager whose Raft has stopped after a failed read goes on, and reports no failure.
    HiddenFailure,
    /// A leader without a quorum goes on with its heartbeats, so that the others elect no other one.
    NoQuorumCheck,
    /// A leader does not notice that a manager has lost entries.
    UnnoticedLoss,
    /// A manager keeps a certificate of its own that is not valid yet.
    FutureCertificate,
    /// A worker keeps its files when it hears that it was removed.
    RemovedWorkerKeeps,
    /// Answers leave out the copies on a node that was removed before it confirmed their erasure.
    FalseErasure,
    /// A restarted worker sends its first inventory before it has adopted its tasks.
    EarlyInventory,
    /// A worker starts a task while the one that it replaces is still stopping.
    EarlySuccessor,
}

impl PlantedBug {
    /// Every bug with its name, and the prefixes of the findings that it should cause.
    pub(crate) const ALL: [(Self, &'static str, &'static [&'static str]); 22] = [
        (Self::LyingDisk, "lying-disk", &["I1", "I2"]),
        (Self::UnsyncedNames, "unsynced-names", &["I1", "I2"]),
        (Self::ForgottenVote, "forgotten-vote", &["O"]),
        (Self::ForgetfulSnapshot, "forgetful-snapshot", &["I1", "I2"]),
        (Self::LoggedValue, "logged-value", &["I3"]),
        (Self::RepeatedCall, "repeated-call", &["L"]),
        (Self::KeepingWorker, "keeping-worker", &["I5", "I6"]),
        (Self::ReturningValue, "returning-value", &["I5", "I6"]),
        (Self::WrongWorker, "wrong-worker", &["I4", "I6"]),
        (Self::OwnClock, "own-clock", &["T"]),
        (Self::TwoTimes, "two-times", &["P"]),
        (Self::FixedTimeouts, "fixed-timeouts", &["P"]),
        (Self::FullLeaderStays, "full-leader-stays", &["P"]),
        (Self::UnsyncedLeader, "unsynced-leader", &["I1", "I2"]),
        (Self::HiddenFailure, "hidden-failure", &["C"]),
        (Self::NoQuorumCheck, "no-quorum-check", &["P"]),
        // openraft then computes a negative position. That panics, because the simulation has overflow checks.
        (Self::UnnoticedLoss, "unnoticed-loss", &["P", "N"]),
        (Self::FutureCertificate, "future-certificate", &["C"]),
        (Self::RemovedWorkerKeeps, "removed-worker-keeps", &["C"]),
        (Self::FalseErasure, "false-erasure", &["E"]),
        (Self::EarlyInventory, "early-inventory", &["I6", "E"]),
        (Self::EarlySuccessor, "early-successor", &["S"]),
    ];

    /// Parses the bug's name. Returns `None` for an unknown one.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, bug_name, _)| *bug_name == name).map(|(bug, ..)| *bug)
    }

    /// The seed that is tried first, because it is known to detect the bug. A change to wardroom may change that.
    pub(crate) fn known_seed(self) -> u64 {
        match self {
            Self::KeepingWorker | Self::UnsyncedLeader | Self::HiddenFailure | Self::FutureCertificate => 2,
            Self::UnnoticedLoss => 7,
            Self::ReturningValue | Self::EarlySuccessor => 3,
            _ => 1,
        }
    }

    /// The scenario in which the bug shows.
    pub(crate) fn scenario(self) -> Scenario {
        match self {
            Self::HiddenFailure => Scenario::FailedReads,
            Self::NoQuorumCheck => Scenario::FiveManagers,
            Self::UnnoticedLoss => Scenario::RestoredDisk,
            Self::FutureCertificate => Scenario::ClockAhead,
            Self::RemovedWorkerKeeps | Self::FalseErasure => Scenario::ForcedRemoval,
            _ => Scenario::Plain,
        }
    }

    /// The drill that shows the bug, if the faults of the schedule do not.
    pub(crate) fn drill(self) -> Option<Drill> {
        match self {
            Self::OwnClock | Self::TwoTimes => Some(Drill::WrongClock),
            Self::FixedTimeouts => Some(Drill::SlowDisks),
            Self::FullLeaderStays => Some(Drill::FullLeader),
            Self::UnsyncedLeader => Some(Drill::PowerCut),
            Self::EarlyInventory => Some(Drill::RevokeInGap),
            Self::EarlySuccessor => Some(Drill::UpdateInCut),
            _ => None,
        }
    }

    /// Arms the bug's failpoint until the result is dropped. Returns `None` if the bug has no failpoint.
    #[cfg(debug_assertions)]
    pub(crate) fn arm_failpoint(self) -> Option<Armed> {
        let point = match self {
            Self::OwnClock => "time.own-clock",
            Self::TwoTimes => "reconcile.own-clock",
            Self::FixedTimeouts => "raft.fixed-timeouts",
            Self::FullLeaderStays => "membership.full-leader-stays",
            Self::UnsyncedLeader => "raft.unsynced-leader",
            Self::HiddenFailure => "manager.hidden-failure",
            Self::NoQuorumCheck => "raft.no-quorum-check",
            Self::UnnoticedLoss => "raft.unnoticed-loss",
            Self::FutureCertificate => "issuer.only-expired",
            Self::RemovedWorkerKeeps => "agent.removed-keeps-files",
            Self::EarlyInventory => "agent.reports-before-adoption",
            Self::EarlySuccessor => "agent.starts-beside-predecessor",
            _ => return None,
        };
        Some(arm(point, || {}))
    }
}
