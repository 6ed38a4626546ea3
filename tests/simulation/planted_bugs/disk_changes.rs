//! Changes a manager's disk while its machine is off, as if its last process had written something else.

use std::error::Error;
use std::sync::Arc;

use wardroom_keys::{Random, SeededRandom};
use wardroom_log::{Disk, Identity, Log, LogOptions, Record, Snapshots};
use wardroom_state::State;
use wardroom_state::command::{Actor, Command, Proposal};

use super::PlantedBug;
use crate::node_setup::ManagerMachine;

type Changed = Result<(), Box<dyn Error>>;

/// Plants a bug that shows after a restart. Does nothing for other bugs.
pub(crate) fn change_disk(bug: PlantedBug, machine: &ManagerMachine, seed: u64) {
    // A disk without log or snapshot has nothing to forget.
    let _: Changed = match bug {
        PlantedBug::ForgottenVote => forget_vote(machine, seed),
        PlantedBug::ForgetfulSnapshot => forget_secret(machine, seed),
        _ => Ok(()),
    };
}

fn disk(machine: &ManagerMachine, seed: u64) -> (Arc<dyn Disk>, Identity, Arc<dyn Random>) {
    let identity = Identity { cluster: machine.cluster_id.clone(), node: machine.node_id.clone() };
    let random = SeededRandom::new(seed).derive("planted bug");
    (Arc::new(machine.disk.memory.clone()), identity, Arc::new(random))
}

/// Replaces the vote by one of the term before.
fn forget_vote(machine: &ManagerMachine, seed: u64) -> Changed {
    let (disk, identity, random) = disk(machine, seed);
    let (mut log, _) = Log::open(disk, identity, machine.keyring(), random, LogOptions::default())?;
    // A vote is a version byte, the term, the candidate's Raft id, and whether a quorum has granted it.
    let mut vote = log.reader().vote().ok_or("the manager has not voted")?;
    let term = u64::from_le_bytes(vote[1..9].try_into()?);
    vote[1..9].copy_from_slice(&term.saturating_sub(1).to_le_bytes());
    Ok(log.append(&[Record::Vote(vote)])?)
}

/// Removes a secret from the snapshot.
fn forget_secret(machine: &ManagerMachine, seed: u64) -> Changed {
    let (disk, identity, random) = disk(machine, seed);
    let snapshots = Snapshots::open(disk, identity, machine.keyring(), random)?;
    let newest = snapshots.newest()?.ok_or("there is no snapshot")?;
    let meta = newest.meta.clone();
    let mut state = State::decode(&newest.read_all()?)?;
    let ids: Vec<_> = state.secrets().keys().cloned().collect();
    for secret in ids {
        let actor = Actor { name: "system".to_owned(), from: "local".to_owned() };
        let proposal = Proposal { at_ms: state.at_ms(), actor, command: Command::RemoveSecret { secret } };
        if state.apply(state.index(), &proposal).is_ok() {
            snapshots.save(&meta, |take| state.snapshot().encode(take))?;
            return Ok(());
        }
    }
    Ok(())
}
