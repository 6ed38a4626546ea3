//! P: checks that a stable cluster copes with one fault that leaves enough managers working: it accepts changes again
//! within a bound, and decides rightly. The faults of the schedule end too early for that.

use wardroom_state::model::service::UpdateState;
use wardroom_state::model::task::TaskState;

use crate::checks::describe;
use crate::faults::Faults;
use crate::history::ClientRequest;
use crate::hosts::ADOPTING_WORKER;
use crate::ordered_calls::OrderedCall;
use crate::run::Run;
use crate::schedule::SYNC_MS_MAX;
use crate::service_changes::FAILING_SERVICE;
use crate::world::RunningManager;

/// The longest time without a change.
const BOUND_MS: u64 = 30_000;
/// The time in which the managers may notice the fault.
const NOTICED_WITHIN_MS: u64 = 10_000;
/// The error of a wrong clock.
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
        Self::ALL.iter().find(|(_, known)| *known == name).map(|(drill, _)| *drill)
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
                self.until(NOTICED_WITHIN_MS, faults, Self::have_measured_slow_disks)?;
                let leader = self.leader().unwrap_or(leader);
                faults.kill_manager(self, leader);
            }
            Drill::FullLeader => {
                let disk = &self.world.cluster.managers[leader].disk;
                disk.set_full(true).expect("a manager that leads has files");
                // The log needs another segment for a new key, and finds no space for it.
                self.world.order(OrderedCall::RotateDeks);
                self.until(NOTICED_WITHIN_MS, faults, |run| run.knows_that_its_disk_is_full(leader))?;
            }
            Drill::WrongClock => {
                self.world.cluster.managers[leader].clock.jump(AHEAD_MS);
                self.world.order(OrderedCall::UpdateToFailingProgram);
                let is_over = |state| !matches!(state, UpdateState::Updating | UpdateState::RollbackStarted);
                self.until(BOUND_MS, faults, |run| run.failing_update().is_some_and(is_over))?;
                let ended = self.failing_update();
                if ended != Some(UpdateState::RollbackCompleted) {
                    return self.found(vec![format!("P {drill:?}: an update whose program fails ended as {ended:?}")]);
                }
            }
            Drill::PowerCut => {
                let machines = self.world.cluster.managers.iter().enumerate();
                for (_, machine) in
                    machines.filter(|(place, _)| *place != (leader + 1) % self.world.cluster.scenario.founders())
                {
                    machine.disk.set_sync_time(SYNC_MS_MAX / 3);
                }
                // The first change may still be written quickly.
                for _ in 0..2 {
                    let since = self.now_ms;
                    self.until(BOUND_MS, faults, |run| run.has_changed_since(since))?;
                }
                self.world.work_until_ms.set(self.now_ms);
                return Some(()); // each run ends with a power cut and a look at the disks
            }
            Drill::RevokeInGap => {
                faults.kill_worker(self, ADOPTING_WORKER);
                let revoke = OrderedCall::RevokeOn(ADOPTING_WORKER);
                self.world.order(revoke);
                let is_made = |run: &Self| run.world.confirmed_calls.borrow().contains(&revoke);
                self.expect("no revoke was made", faults, is_made)?;
            }
            Drill::UpdateInCut => {
                Faults::isolate_workers(self);
                let since = self.now_ms;
                self.expect("no running task was given up", faults, |run| run.has_orphaned_since(since))?;
            }
        }
        self.expect_change(faults)?;
        self.heal_and_rest(faults)
    }

    /// Lets the clients make calls again. They leave the managers as they are, because another leader would end a
    /// fault.
    pub(crate) fn resume_work(&mut self) {
        self.world.managers_stay.set(true);
        self.world.work_until_ms.set(u64::MAX);
    }

    pub(crate) fn heal_and_rest(&mut self, faults: &mut Faults) -> Option<()> {
        self.world.work_until_ms.set(self.now_ms);
        faults.heal(self);
        self.rest(faults)
    }

    /// Runs until a value is confirmed that a client sends from now on.
    pub(crate) fn expect_change(&mut self, faults: &mut Faults) -> Option<()> {
        let since = self.now_ms;
        self.expect("no change was confirmed", faults, |run| run.has_changed_since(since))
    }

    /// Runs until `done`. If that takes too long, `missing` is the finding.
    pub(crate) fn expect(&mut self, missing: &str, faults: &mut Faults, done: impl Fn(&Self) -> bool) -> Option<()> {
        if self.until(BOUND_MS, faults, done)? {
            return Some(());
        }
        let managers = describe(&self.world);
        self.found(vec![format!("P {missing} within {BOUND_MS} ms: {managers}")])
    }

    /// Runs until `done`, but not longer than `limit_ms`. Returns whether it is done, or `None` if a check failed.
    pub(crate) fn until(&mut self, limit_ms: u64, faults: &mut Faults, done: impl Fn(&Self) -> bool) -> Option<bool> {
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
        let lives = self.world.lives.borrow();
        lives.iter().find(|(_, life)| life.leadership().mine).map(|(place, _)| *place)
    }

    fn have_measured_slow_disks(&self) -> bool {
        let is_slow =
            |life: &RunningManager| life.status().log.is_some_and(|log| log.write_us >= SYNC_MS_MAX * 1_000 / 3);
        self.world.lives.borrow().values().all(is_slow)
    }

    fn knows_that_its_disk_is_full(&self, place: usize) -> bool {
        self.world.lives.borrow().get(&place).is_some_and(|life| life.status().is_disk_full)
    }

    /// Whether the managers have given up a task that had started, since that simulated time.
    fn has_orphaned_since(&self, since_ms: u64) -> bool {
        let passed_ms = i64::try_from(self.now_ms - since_ms).expect("a simulation lasts seconds");
        self.world.lives.borrow().values().any(|life| {
            life.manager.replica().read(|state| {
                let mut statuses = state.tasks().values().map(|task| &task.status);
                statuses.any(|status| {
                    let is_recent = status.since_ms >= state.at_ms() - passed_ms / 2;
                    status.state == TaskState::Orphaned && status.running_since_ms > 0 && is_recent
                })
            })
        })
    }

    /// The state of the update to a program that fails.
    fn failing_update(&self) -> Option<UpdateState> {
        self.world.lives.borrow().values().find_map(|life| {
            life.manager.replica().read(|state| {
                let service = state.services().values().find(|service| service.spec.name == FAILING_SERVICE)?;
                service.update_status.as_ref().map(|status| status.state)
            })
        })
    }

    /// Whether a new value was confirmed that a client has sent since then. A full manager still takes other changes.
    fn has_changed_since(&self, since_ms: u64) -> bool {
        let is_value = |ask: &ClientRequest| {
            matches!(ask, ClientRequest::CreateSecret { .. } | ClientRequest::RotateSecret { .. })
        };
        let history = self.world.history.borrow();
        history
            .calls
            .iter()
            .rev()
            .any(|call| call.asked_ms >= since_ms && is_value(&call.ask) && call.answer().is_some())
    }
}
