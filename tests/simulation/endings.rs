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

/// An entry that a manager has confirmed, and to which leader.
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
            Scenario::RestoredDisk => self.put_disk_back(&dice, faults)?,
            Scenario::ForcedRemoval if dice.one_in(3) => self.lose_manager(&dice, faults)?,
            _ => return Some(()),
        }
        self.expect_change(faults)?;
        self.heal_and_rest(faults)
    }

    /// Leaves a majority connected, and cuts other links. In half of the seeds the only other link is from the leader
    /// to one of that majority, who then still hears a leader that has no quorum.
    fn cut_links(&mut self, dice: &Dice, faults: &mut Faults) -> Option<()> {
        self.resume_work();
        let leader = self.leader().expect("a stable cluster has a leader");
        let is_voter = |place: &usize| self.world.cluster.managers[*place].votes.get();
        let voters: Vec<usize> = self.places().filter(is_voter).collect();
        let is_leader_outside = dice.one_in(2);
        let mut majority = voters.clone();
        majority.retain(|place| !(is_leader_outside && *place == leader));
        while majority.len() > voters.len() / 2 + 1 {
            majority.remove(dice.index(majority.len()));
        }
        let leaders_link = [leader, *dice.pick(&majority)];
        for (position, one) in voters.iter().enumerate() {
            for other in &voters[position + 1..] {
                let joins = |group: &[usize]| group.contains(one) && group.contains(other);
                let stays = joins(&majority) || if is_leader_outside { joins(&leaders_link) } else { dice.one_in(3) };
                if !stays {
                    self.cut_link(*one, *other);
                    self.note("all", &format!("m{} and m{} are disconnected", one + 1, other + 1));
                }
            }
        }
        faults.count("lasting-cuts");
        self.until(CUTS_NOTICED_MS, faults, |_| false).map(drop)
    }

    /// Puts a manager's disk back to its copy. The manager must stop and be named by the leader. It may catch up
    /// instead if the leader is another one, or has to send it a whole snapshot anyway.
    ///
    /// Only the leader to which the manager has confirmed an entry can know that it is lost. With another leader, the
    /// manager's vote could elect one that lacks the entry. So the disk is put back only once the others have all of
    /// its entries.
    fn put_disk_back(&mut self, dice: &Dice, faults: &mut Faults) -> Option<()> {
        self.resume_work();
        let (place, copy) = faults.copy.take().expect("the scenario copies a disk");
        let confirmed = self.confirm_new_entry(place, faults)?;
        faults.kill_manager(self, place);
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
        let machine = &world.cluster.managers[place];
        machine.put_back(&copy, dice.seed());
        self.checks.restored(place, &world);
        faults.restored = Some(place);
        faults.start_manager(self, place);
        let leadership = self.leadership();
        let has_stopped = |run: &Self| run.ask(place, RunningManager::failure).flatten().is_some();
        let has_caught_up = |run: &Self| run.ask(place, |life| life.manager.replica().index()) >= Some(index);
        let missing = format!("{} with an earlier copy of its disk neither caught up nor stopped", machine.name);
        self.expect(&missing, faults, |run| has_stopped(run) || has_caught_up(run))?;
        if !has_stopped(self) {
            faults.count("restored-and-caught-up");
            return self.check_loss_was_unknown(&confirmed, faults);
        }
        faults.count("restored-and-stopped");
        let trouble = format!("manager {} has lost entries", machine.name);
        let names_it = |life: &RunningManager| life.status().troubles.iter().any(|text| text.starts_with(&trouble));
        let is_named = |run: &Self| run.world.lives.borrow().values().any(names_it);
        let missing = format!("the leader did not say that {trouble}");
        self.expect(&missing, faults, |run| is_named(run) || run.leadership() != leadership)?;
        self.repair_lost_entries(place, faults)
    }

    /// Runs until the manager has confirmed an entry that is newer than any copy of its disk.
    fn confirm_new_entry(&mut self, place: usize, faults: &mut Faults) -> Option<Confirmed> {
        let index = self.indexes().max().unwrap_or_default() + 1;
        let raft_id = self.world.cluster.managers[place].raft_id.get();
        let has_heard = |life: &RunningManager| {
            life.status().followers.iter().any(|follower| follower.raft_id == raft_id && follower.matched >= index)
        };
        let is_confirmed =
            |run: &Self| run.leader().is_some_and(|leader| leader == place || run.ask(leader, has_heard) == Some(true));
        self.expect("no new entry was confirmed", faults, is_confirmed)?;
        Some(Confirmed { index, leadership: self.leadership() })
    }

    /// Checks that the leader could not know that a manager which has caught up had lost the entry.
    fn check_loss_was_unknown(&mut self, confirmed: &Confirmed, faults: &mut Faults) -> Option<()> {
        let Some((leader, _)) = self.leadership().filter(|now| Some(*now) == confirmed.leadership) else {
            return Some(());
        };
        let has_purged = |life: &RunningManager| life.status().first_index > confirmed.index;
        if self.until(STATUS_WITHIN_MS, faults, |run| run.ask(leader, has_purged) == Some(true))? {
            return Some(());
        }
        let index = confirmed.index;
        self.found(vec![format!("P a manager goes on that has lost entry {index}, which it confirmed to this leader")])
    }

    /// The manager must refuse to start, until it was demoted and promoted again.
    fn repair_lost_entries(&mut self, place: usize, faults: &mut Faults) -> Option<()> {
        faults.kill_manager(self, place);
        faults.start_manager(self, place);
        let has_refused = |run: &Self| run.world.refused_starts.borrow().contains_key(&place);
        self.expect("a manager that has lost entries did not refuse to start", faults, has_refused)?;
        self.demote(place, faults)?;
        faults.kill_manager(self, place);
        faults.restored = None;
        self.world.cluster.managers[place].raft_id.set(0);
        self.call(OrderedCall::SetRole(place, Role::Manager), faults)?;
        faults.start_manager(self, place);
        Some(())
    }

    /// A manager's machine is lost for good. It is demoted, and removed by force.
    fn lose_manager(&mut self, dice: &Dice, faults: &mut Faults) -> Option<()> {
        self.resume_work();
        let place = dice.index(self.world.cluster.scenario.founders());
        faults.kill_manager(self, place);
        let machine = &self.world.cluster.managers[place];
        machine.is_removed.set(true);
        machine.votes.set(false);
        self.demote(place, faults)?;
        self.call(OrderedCall::RemoveManager(place), faults)
    }

    /// Demotes a manager that does not run, and waits until it has left Raft.
    fn demote(&mut self, place: usize, faults: &mut Faults) -> Option<()> {
        self.call(OrderedCall::SetRole(place, Role::Worker), faults)?;
        let has_left = |run: &Self| spare_node::wanted(&run.world.cluster.managers[place], &run.world) == Some(0);
        self.expect("a demoted manager did not leave Raft", faults, has_left)
    }

    /// Runs until a client has made the call.
    fn call(&mut self, call: OrderedCall, faults: &mut Faults) -> Option<()> {
        self.world.order(call);
        let is_confirmed = |run: &Self| run.world.confirmed_calls.borrow().contains(&call);
        self.expect(&format!("{call:?} was not confirmed"), faults, is_confirmed)
    }

    /// Asks a manager, if it runs.
    fn ask<T>(&self, place: usize, question: impl Fn(&RunningManager) -> T) -> Option<T> {
        self.world.lives.borrow().get(&place).map(question)
    }

    /// The applied index of each manager that runs.
    fn indexes(&self) -> impl Iterator<Item = u64> {
        self.places().filter_map(|place| self.ask(place, |life| life.manager.replica().index()))
    }

    /// The number of the leader, and its term.
    fn leadership(&self) -> Option<(usize, u64)> {
        let leader = self.leader()?;
        Some((leader, self.ask(leader, |life| life.leadership().term)?))
    }
}
