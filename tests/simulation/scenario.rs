//! Chooses what a seed adds to the faults that all seeds have. The choice and the added faults have random streams of
//! their own, so that a new scenario leaves the others as they are.

use crate::random_choices::Dice;

/// The number of nodes that are promoted and demoted during a run.
const SPARES: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scenario {
    /// Adds nothing.
    Plain,
    /// Reads of the managers' disks fail, also during a start.
    FailedReads,
    /// Five managers lose single links. At the end, only a majority of them is sure to be connected.
    FiveManagers,
    /// A manager's disk is put back to an earlier copy.
    RestoredDisk,
    /// Managers start with a clock that is ahead, and issue their own certificates by it.
    ClockAhead,
    /// A worker that has values is removed by force, and perhaps a manager that is lost.
    ForcedRemoval,
}

/// The seeds that once failed. Each keeps its scenario, whatever the shares are.
pub(crate) const ONCE_FAILED: &[(Scenario, &[u64])] = &[
    // A file outlasted its task.
    (Scenario::Plain, &[58, 960]),
    // A snapshot was replaced while it was sent.
    (Scenario::Plain, &[371, 441, 493, 761, 766, 1474, 1562, 1907, 1958]),
    // A file of a removed secret counted as never sent.
    (Scenario::ClockAhead, &[637]),
    // A manager went on after its log had failed to begin a segment.
    (Scenario::ClockAhead, &[2243]),
    // A fault that was due during the last step was left out.
    (Scenario::RestoredDisk, &[6994]),
    // A certificate that a manager had issued for itself did not show its promotion.
    (Scenario::ClockAhead, &[8281]),
    // A torn write counted as damage, because the length field of its first record lay in two sectors.
    (Scenario::Plain, &[7081]),
    // A restarted manager that heard no other clock trusted its own.
    (Scenario::RestoredDisk, &[71672]),
    // A leader with a slow disk restarted its loops while their last proposal was still in the log.
    (Scenario::ForcedRemoval, &[1_798_679_439_930]),
    // A late receipt counted as proof that a newer version, which was on its way, had never arrived.
    (Scenario::ForcedRemoval, &[1_798_683_449_356]),
    // After a snapshot, a follower took an earlier refusal for the result of the proposal that it had sent again.
    (Scenario::ForcedRemoval, &[1_798_718_216_353]),
    // On a full tmpfs, the link to a revoked file stayed after one failed attempt to erase it.
    (Scenario::Plain, &[1_798_874_881_281]),
    // The cluster counted as stable while a restarted worker's inventory was still in the leader's log.
    (Scenario::ForcedRemoval, &[1_799_092_376_496]),
    // A leader that stepped down never did the purge that it had postponed.
    (Scenario::ForcedRemoval, &[1_799_407_178_709]),
    // A rollback waited for a task that a paused update held at a still earlier version.
    (Scenario::ForcedRemoval, &[1_799_526_577_006]),
];

impl Scenario {
    /// Every scenario with its name, and its share of the seeds.
    const ALL: [(Self, &'static str, usize); 6] = [
        (Self::Plain, "plain", 2),
        (Self::FailedReads, "failed-reads", 2),
        (Self::FiveManagers, "five-managers", 1),
        (Self::RestoredDisk, "restored-disk", 1),
        (Self::ClockAhead, "clock-ahead", 2),
        (Self::ForcedRemoval, "forced-removal", 2),
    ];

    pub(crate) fn of(seed: u64) -> Self {
        if let Some((scenario, _)) = ONCE_FAILED.iter().find(|(_, seeds)| seeds.contains(&seed)) {
            return *scenario;
        }
        let shares = Self::ALL.iter().flat_map(|(scenario, _, share)| std::iter::repeat_n(*scenario, *share));
        *Dice::new(seed, "scenario").pick(&shares.collect::<Vec<_>>())
    }

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.iter().find(|(scenario, ..)| *scenario == self).map_or("", |(_, name, _)| *name)
    }

    /// Parses the scenario's name. Returns `None` for an unknown one.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, scenario_name, _)| *scenario_name == name).map(|(scenario, ..)| *scenario)
    }

    /// The number of initial managers.
    pub(crate) fn initial_managers(self) -> usize {
        if self == Self::FiveManagers { 5 } else { 3 }
    }

    /// The number of nodes that are managers or may become one.
    pub(crate) fn managers(self) -> usize {
        self.initial_managers() + SPARES
    }
}
