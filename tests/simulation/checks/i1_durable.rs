//! I1: checks the disks alone, while all machines are off. Each acknowledged index must be on a majority of the disks,
//! and the logs must agree at each committed index.

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_keys::{Random, SeededRandom};
use wardroom_log::{Disk, Identity, Log, LogOptions};

use super::Findings;
use crate::node_setup::ManagerMachine;
use crate::world::World;

/// The log on one disk.
struct Scan {
    manager: String,
    /// The last index that was purged from the log because a snapshot covers it.
    purged: u64,
    last: u64,
    /// Term and payload of each index.
    entries: BTreeMap<u64, (u64, Arc<[u8]>)>,
}

pub(crate) fn check(world: &World) -> Findings {
    let mut findings = Findings::new();
    let mut scans = Vec::new();
    let voters: Vec<_> = world.cluster.managers.iter().filter(|machine| machine.votes.get()).collect();
    for machine in &voters {
        match scan(machine, world.seed) {
            Ok(scan) => scans.push(scan),
            Err(error) => findings.push(format!("I1 the log of {} does not open: {error}", machine.name)),
        }
    }
    let acknowledged =
        world.history.borrow().calls.iter().filter_map(|call| call.answer()).map(|answer| answer.index).max();
    let acknowledged = acknowledged.unwrap_or(0);
    let majority = voters.len() / 2 + 1;
    let holders = scans.iter().filter(|scan| scan.last >= acknowledged).count();
    if holders < majority {
        let reached: Vec<_> = scans.iter().map(|scan| (&scan.manager, scan.last)).collect();
        findings
            .push(format!("I1 index {acknowledged} was acknowledged and only {holders} disks have it: {reached:?}"));
    }
    findings.extend(disagreements(&scans, acknowledged));
    findings
}

/// Finds entries up to `committed` that differ between two disks. Later entries may differ, because they were never
/// acknowledged.
fn disagreements(scans: &[Scan], committed: u64) -> Findings {
    let mut findings = Findings::new();
    for (position, one) in scans.iter().enumerate() {
        for other in &scans[position + 1..] {
            let differs = one.entries.range(..=committed).find(|(index, entry)| {
                **index > other.purged && other.entries.get(*index).is_some_and(|theirs| theirs != *entry)
            });
            if let Some((index, _)) = differs {
                findings.push(format!("I1 the logs of {} and {} differ at {index}", one.manager, other.manager));
            }
        }
    }
    findings
}

fn scan(machine: &ManagerMachine, seed: u64) -> Result<Scan, Box<dyn std::error::Error>> {
    let disk: Arc<dyn Disk> = Arc::new(machine.disk.memory.clone());
    let random: Arc<dyn Random> = Arc::new(SeededRandom::new(seed).derive(&format!("scan {}", machine.name)));
    let identity = Identity { cluster: machine.cluster_id.clone(), node: machine.node_id.clone() };
    let (log, _) = Log::open(disk, identity, machine.keyring(), random, LogOptions::default())?;
    let entries = log.reader().read(..)?;
    let purged = log.reader().purged().map_or(0, |purged| purged.index);
    Ok(Scan {
        manager: machine.name.clone(),
        purged,
        last: entries.last().map_or(purged, |entry| entry.index),
        entries: entries.into_iter().map(|entry| (entry.index, (entry.term, entry.payload))).collect(),
    })
}
