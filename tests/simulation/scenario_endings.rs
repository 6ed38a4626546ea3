//! P: ends a scenario with a lasting fault in a stable cluster, as a drill does. The cluster must cope with the fault,
//! or name it, and the repair that the manual gives must work.

use std::rc::Rc;

use wardroom_api::v1::Role;

use crate::faults::Faults;
use crate::ordered_calls::OrderedCall;
use crate::random_choices::Dice;
use crate::run::Run;
use crate::scenario::Scenario;
use crate::spare_node;
use crate::world::RunningManager;

/// Longer than an election timeout, so that changes must go on while managers that are cut off try to be elected.
const CUTS_NOTICED_MS: u64 = 400;
/// The time within which a manager's status shows a change.
const STATUS_WITHIN_MS: u64 = 400;

/// An entry that a manager has confirmed, with the number and the term of the leader to which it did.
struct Confirmed {
    index: u64,
    leadership: Option<(usize, u64)>,
}

impl Run {
    /// Runs the scenario's ending, if it has one. Afterwards the cluster must be stable again.
    pub(crate) fn end_scenario(&mut self, faults: &mut Faults) -> Option<()> {
        let dice = Dice::new(self.world.seed, "ending");
        match self.world.cluster.scenario {
            Scenario::FiveManagers => self.cut_links(&dice, faults)?,
            Scenario::RestoredDisk => self.revert_disk(&dice, faults)?,
            Scenario::ForcedRemoval if dice.one_in(3) => self.lose_manager(&dice, faults)?,
            _ => return Some(()),
        }
        self.expect_change(faults)?;
        self.heal_and_stabilize(faults)
    }

    /// Leaves a majority connected, and cuts other links. In half of the seeds the leader is outside that majority and
    /// keeps only a link to one member of it, which then still hears from a leader that has no quorum.
    fn cut_links(&mut self, dice: &Dice, faults: &mut Faults) -> Option<()> {
        self.resume_work();
        let leader = self.leader().expect("a stable cluster has a leader");
        let managers = &self.world.cluster.managers;
        let voters: Vec<usize> = self.manager_numbers().filter(|number| managers[*number].votes.get()).collect();
        let is_leader_outside = dice.one_in(2);
        let mut majority = voters.clone();
        if is_leader_outside {
            majority.retain(|number| *number != leader);
        }
        while majority.len() > voters.len() / 2 + 1 {
            majority.remove(dice.index(majority.len()));
        }
        let leaders_link = [leader, *dice.pick(&majority)];

        for (position, one) in voters.iter().enumerate() {
            for other in &voters[position + 1..] {
                let stays = if majority.contains(one) && majority.contains(other) {
                    true
                } else if is_leader_outside {
                    leaders_link.contains(one) && leaders_link.contains(other)
                } else {
                    dice.one_in(3)
                };
                if !stays {
                    self.cut_link(*one, *other);
                    self.note("all", &format!("m{} and m{} are disconnected", one + 1, other + 1));
                }
            }
        }
        faults.count("lasting-cuts");
        self.run_until(CUTS_NOTICED_MS, faults, |_| false).map(drop)
    }

    /// Reverts a manager's disk to its earlier copy. The manager must stop, and the leader must report it. It may catch
    /// up instead if the leader has changed, or has to send it a whole snapshot anyway.
    ///
    /// Only the leader to which the manager has confirmed an entry can know that it is lost. With another leader, the
    /// manager's vote could elect one that lacks the entry. So the disk is put back only once the others have all of
    /// its entries.
    fn revert_disk(&mut self, dice: &Dice, faults: &mut Faults) -> Option<()> {
        self.resume_work();
        let (number, copy) = faults.copy.take().expect("the scenario copies a disk");
        let confirmed = self.confirm_new_entry(number, faults)?;
        faults.kill_manager(self, number);
        if dice.one_in(5) {
            self.call(OrderedCall::StepDown, faults)?;
        }
        if dice.one_in(5) {
            self.call(OrderedCall::RotateDeks, faults)?; // purges the log, so that only a snapshot can help
        }
        self.expect_change(faults)?;
        let index = self.indexes().max().unwrap_or_default();
        self.expect("the other managers did not catch up", faults, |run| run.indexes().all(|other| other >= index))?;

        let world = Rc::clone(&self.world);
        let machine = &world.cluster.managers[number];
        machine.put_back(&copy, dice.seed());
        self.checks.forget_vote(number, &world);
        faults.restored = Some(number);
        faults.start_manager(self, number);
        let leadership = self.leadership();
        let missing = format!("{} with an earlier copy of its disk neither caught up nor stopped", machine.name);
        self.expect(&missing, faults, |run| run.has_stopped(number) || run.has_applied(number, index))?;
        if !self.has_stopped(number) {
            faults.count("restored-and-caught-up");
            return self.check_loss_was_unknown(&confirmed, faults);
        }

        faults.count("restored-and-stopped");
        let trouble = format!("manager {} has lost entries", machine.name);
        let missing = format!("the leader did not say that {trouble}");
        self.expect(&missing, faults, |run| run.is_trouble_reported(&trouble) || run.leadership() != leadership)?;
        self.repair_lost_entries(number, faults)
    }

    fn has_stopped(&self, number: usize) -> bool {
        self.inspect(number, RunningManager::failure).flatten().is_some()
    }

    fn has_applied(&self, number: usize, index: u64) -> bool {
        self.inspect(number, |process| process.manager.replica().index() >= index) == Some(true)
    }

    /// Whether the status of any manager has a trouble that begins with `prefix`.
    fn is_trouble_reported(&self, prefix: &str) -> bool {
        let managers = self.world.running_managers.borrow();
        managers.values().any(|process| process.status().troubles.iter().any(|text| text.starts_with(prefix)))
    }

    /// Whether a manager leads, or the leader knows that its log reaches `index`.
    fn has_confirmed(&self, number: usize, raft_id: u64, index: u64) -> bool {
        let Some(leader) = self.leader() else { return false };
        if leader == number {
            return true;
        }
        let Some(status) = self.inspect(leader, RunningManager::status) else { return false };
        status.followers.iter().any(|follower| follower.raft_id == raft_id && follower.matched >= index)
    }

    /// Runs until the manager has confirmed an entry that is newer than any copy of its disk.
    fn confirm_new_entry(&mut self, number: usize, faults: &mut Faults) -> Option<Confirmed> {
        let index = self.indexes().max().unwrap_or_default() + 1;
        let raft_id = self.world.cluster.managers[number].raft_id.get();
        self.expect("no new entry was confirmed", faults, |run| run.has_confirmed(number, raft_id, index))?;
        Some(Confirmed { index, leadership: self.leadership() })
    }

    /// Checks that the leader could not know that a manager which has caught up had lost the entry.
    fn check_loss_was_unknown(&mut self, confirmed: &Confirmed, faults: &mut Faults) -> Option<()> {
        let Some((leader, term)) = self.leadership() else { return Some(()) };
        if confirmed.leadership != Some((leader, term)) {
            return Some(());
        }
        let has_purged_entry = self.run_until(STATUS_WITHIN_MS, faults, |run| {
            run.inspect(leader, |process| process.status().first_index > confirmed.index) == Some(true)
        })?;
        if has_purged_entry {
            return Some(());
        }
        let index = confirmed.index;
        self.record_findings(vec![format!(
            "P a manager goes on that has lost entry {index}, which it confirmed to this leader"
        )])
    }

    /// Checks that a manager with lost entries refuses to start. Then repairs it by demoting and promoting it.
    fn repair_lost_entries(&mut self, number: usize, faults: &mut Faults) -> Option<()> {
        faults.kill_manager(self, number);
        faults.start_manager(self, number);
        self.expect("a manager that has lost entries did not refuse to start", faults, |run| {
            run.world.refused_starts.borrow().contains_key(&number)
        })?;
        self.demote(number, faults)?;
        faults.kill_manager(self, number);
        faults.restored = None;
        self.world.cluster.managers[number].raft_id.set(0);
        self.call(OrderedCall::SetRole(number, Role::Manager), faults)?;
        faults.start_manager(self, number);
        Some(())
    }

    /// A manager's machine is lost for good. It is demoted, and removed by force.
    fn lose_manager(&mut self, dice: &Dice, faults: &mut Faults) -> Option<()> {
        self.resume_work();
        let number = dice.index(self.world.cluster.scenario.initial_managers());
        faults.kill_manager(self, number);
        let machine = &self.world.cluster.managers[number];
        machine.is_removed.set(true);
        machine.votes.set(false);
        self.demote(number, faults)?;
        self.call(OrderedCall::RemoveManager(number), faults)
    }

    /// Demotes a manager that does not run, and waits until it has left Raft.
    fn demote(&mut self, number: usize, faults: &mut Faults) -> Option<()> {
        self.call(OrderedCall::SetRole(number, Role::Worker), faults)?;
        self.expect("a demoted manager did not leave Raft", faults, |run| {
            spare_node::assigned_raft_id(&run.world.cluster.managers[number], &run.world) == Some(0)
        })
    }

    /// Runs until a client has made the call.
    fn call(&mut self, call: OrderedCall, faults: &mut Faults) -> Option<()> {
        self.world.order(call);
        self.expect(&format!("{call:?} was not confirmed"), faults, |run| run.world.is_confirmed(call))
    }

    /// Reads something from the process of a manager. Returns `None` if the manager does not run.
    fn inspect<T>(&self, number: usize, question: impl Fn(&RunningManager) -> T) -> Option<T> {
        self.world.running_managers.borrow().get(&number).map(question)
    }

    /// The applied index of each manager that runs.
    fn indexes(&self) -> impl Iterator<Item = u64> {
        self.manager_numbers().filter_map(|number| self.inspect(number, |process| process.manager.replica().index()))
    }

    /// The number of the leader, and its term.
    fn leadership(&self) -> Option<(usize, u64)> {
        let leader = self.leader()?;
        Some((leader, self.inspect(leader, |process| process.leadership().term)?))
    }
}
