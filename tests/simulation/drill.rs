//! P: checks that a stable cluster tolerates one persistent fault that leaves enough managers working: it accepts
//! changes again within a time limit, and makes the right decisions. The scheduled faults end too early to show that.

use wardroom_state::model::service::UpdateState;
use wardroom_state::model::task::TaskState;

use crate::checks::describe;
use crate::faults::Faults;
use crate::hosts::ADOPTING_WORKER;
use crate::ordered_calls::OrderedCall;
use crate::run::Run;
use crate::schedule::SYNC_MS_MAX;
use crate::service_changes::FAILING_SERVICE;

/// The longest time for which a drill waits for an expected event, such as the next confirmed change.
const TIME_LIMIT_MS: u64 = 30_000;
/// The time in which the managers may notice the fault.
const NOTICED_WITHIN_MS: u64 = 10_000;
/// How far a wrong clock is ahead.
const AHEAD_MS: i64 = 2 * 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Drill {
    /// Each sync takes up to 300 ms on all disks, and the leader crashes.
    SlowDisks,
    /// The leader's disk is full, and the others have space.
    FullLeader,
    /// The leader's clock is two hours ahead, and a service is updated to a program that fails.
    WrongClock,
    /// Only one manager has a quick disk, which is not the leader's, and the power fails right after a change.
    PowerCut,
    /// A worker that adopts its tasks is killed, and one of its values is revoked before it starts again.
    RevokeInGap,
    /// All workers are cut off, and services are updated before they return.
    UpdateInCut,
}

impl Drill {
    pub(crate) const ALL: [(Self, &'static str); 6] = [
        (Self::SlowDisks, "slow-disks"),
        (Self::FullLeader, "full-leader"),
        (Self::WrongClock, "wrong-clock"),
        (Self::PowerCut, "power-cut"),
        (Self::RevokeInGap, "revoke-in-gap"),
        (Self::UpdateInCut, "update-in-cut"),
    ];

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.iter().find(|(drill, _)| *drill == self).map_or("", |(_, name)| *name)
    }

    /// Parses the drill's name. Returns `None` for an unknown one.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, drill_name)| *drill_name == name).map(|(drill, _)| *drill)
    }
}

impl Run {
    /// Runs the drill on a stable cluster. Afterwards everything is repaired, and the cluster must be stable again.
    pub(crate) fn drill(&mut self, drill: Drill, faults: &mut Faults) -> Option<()> {
        let leader = self.leader().expect("a stable cluster has a leader");
        self.resume_work();
        match drill {
            Drill::SlowDisks => {
                for machine in &self.world.cluster.managers {
                    machine.disk.set_sync_time(self.dice.between(SYNC_MS_MAX / 3, SYNC_MS_MAX));
                }
                self.run_until(NOTICED_WITHIN_MS, faults, Self::have_measured_slow_disks)?;
                let leader = self.leader().unwrap_or(leader);
                faults.kill_manager(self, leader);
            }
            Drill::FullLeader => {
                let disk = &self.world.cluster.managers[leader].disk;
                disk.set_full(true).expect("a manager that leads has files");
                // The log needs another segment for a new key, and finds no space for it.
                self.world.order(OrderedCall::RotateDeks);
                self.run_until(NOTICED_WITHIN_MS, faults, |run| run.knows_that_its_disk_is_full(leader))?;
            }
            Drill::WrongClock => {
                self.world.cluster.managers[leader].clock.jump(AHEAD_MS);
                self.world.order(OrderedCall::UpdateToFailingProgram);
                self.run_until(TIME_LIMIT_MS, faults, Self::has_failing_update_ended)?;
                let state = self.failing_update();
                if state != Some(UpdateState::RollbackCompleted) {
                    return self.record_findings(vec![format!(
                        "P {drill:?}: an update whose program fails ended as {state:?}"
                    )]);
                }
            }
            Drill::PowerCut => {
                let fast_follower = (leader + 1) % self.world.cluster.scenario.initial_managers();
                for (number, machine) in self.world.cluster.managers.iter().enumerate() {
                    if number != fast_follower {
                        machine.disk.set_sync_time(SYNC_MS_MAX / 3);
                    }
                }
                // The first change may still be written quickly.
                for _ in 0..2 {
                    let since = self.now_ms;
                    self.run_until(TIME_LIMIT_MS, faults, |run| run.has_changed_since(since))?;
                }
                self.world.work_until_ms.set(self.now_ms);
                return Some(()); // every run ends with a power cut, after which the disks are checked
            }
            Drill::RevokeInGap => {
                faults.kill_worker(self, ADOPTING_WORKER);
                let revoke = OrderedCall::RevokeOn(ADOPTING_WORKER);
                self.world.order(revoke);
                self.expect("no revoke was made", faults, |run| run.world.is_confirmed(revoke))?;
            }
            Drill::UpdateInCut => {
                Faults::isolate_workers(self);
                let since = self.now_ms;
                self.expect("no running task was given up", faults, |run| run.has_orphaned_since(since))?;
            }
        }
        self.expect_change(faults)?;
        self.heal_and_stabilize(faults)
    }

    /// Lets the clients make calls again. They do not change the managers, because a new leader could end the effect
    /// of a fault.
    pub(crate) fn resume_work(&mut self) {
        self.world.managers_stay.set(true);
        self.world.work_until_ms.set(u64::MAX);
    }

    pub(crate) fn heal_and_stabilize(&mut self, faults: &mut Faults) -> Option<()> {
        self.world.work_until_ms.set(self.now_ms);
        faults.heal(self);
        self.run_until_stable(faults)
    }

    /// Runs until a value is confirmed that a client sends from now on.
    pub(crate) fn expect_change(&mut self, faults: &mut Faults) -> Option<()> {
        let since = self.now_ms;
        self.expect("no change was confirmed", faults, |run| run.has_changed_since(since))
    }

    /// Runs until `done`. If that takes too long, `missing` is the finding.
    pub(crate) fn expect(&mut self, missing: &str, faults: &mut Faults, done: impl Fn(&Self) -> bool) -> Option<()> {
        if self.run_until(TIME_LIMIT_MS, faults, done)? {
            return Some(());
        }
        let managers = describe(&self.world);
        self.record_findings(vec![format!("P {missing} within {TIME_LIMIT_MS} ms: {managers}")])
    }

    /// Runs until `done`, but not longer than `limit_ms`. Returns whether it is done, or `None` if a check failed.
    pub(crate) fn run_until(
        &mut self,
        limit_ms: u64,
        faults: &mut Faults,
        done: impl Fn(&Self) -> bool,
    ) -> Option<bool> {
        let end = self.now_ms + limit_ms;
        while self.now_ms < end {
            if done(self) {
                return Some(true);
            }
            faults.strike(self);
            self.step()?;
        }
        Some(false)
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let running_managers = self.world.running_managers.borrow();
        running_managers.iter().find(|(_, process)| process.leadership().leads_here).map(|(number, _)| *number)
    }

    fn have_measured_slow_disks(&self) -> bool {
        let managers = self.world.running_managers.borrow();
        managers.values().all(|process| process.status().log.is_some_and(|log| log.write_us >= SYNC_MS_MAX * 1_000 / 3))
    }

    fn knows_that_its_disk_is_full(&self, number: usize) -> bool {
        self.world.running_managers.borrow().get(&number).is_some_and(|process| process.status().is_disk_full)
    }

    /// Whether the managers have given up a task that had started, since that simulated time.
    fn has_orphaned_since(&self, since_ms: u64) -> bool {
        let passed_ms = i64::try_from(self.now_ms - since_ms).expect("a simulation lasts seconds");
        self.world.running_managers.borrow().values().any(|process| {
            process.manager.replica().read(|state| {
                let mut statuses = state.tasks().values().map(|task| &task.status);
                statuses.any(|status| {
                    let is_recent = status.since_ms >= state.at_ms() - passed_ms / 2;
                    status.state == TaskState::Orphaned && status.running_since_ms > 0 && is_recent
                })
            })
        })
    }

    fn has_failing_update_ended(&self) -> bool {
        !matches!(self.failing_update(), None | Some(UpdateState::Updating | UpdateState::RollbackStarted))
    }

    /// The state of the update to a program that fails.
    fn failing_update(&self) -> Option<UpdateState> {
        self.world.running_managers.borrow().values().find_map(|process| {
            process.manager.replica().read(|state| {
                let service = state.services().values().find(|service| service.spec.name == FAILING_SERVICE)?;
                service.update_status.as_ref().map(|status| status.state)
            })
        })
    }

    /// Whether a client has sent a new value since that time, and it was confirmed. Other changes do not count, because
    /// a manager with a full disk still accepts them.
    fn has_changed_since(&self, since_ms: u64) -> bool {
        let history = self.world.history.borrow();
        let mut confirmed = history.calls.iter().rev().filter(|call| call.answer().is_some());
        confirmed.any(|call| call.sent_ms >= since_ms && call.request.value().is_some())
    }
}
