//! A value that a command has reported as erased is in no file, in no other version, on no former manager's disk, and
//! nowhere in the Docker Swarm.

use std::collections::BTreeSet;

use wardroom_api::v1::Role;

use super::{Check, Turn, Verdict};
use crate::step::Erases;

#[derive(Default)]
pub(super) struct Erased {
    /// What the machine with the fault had in its state when the fault began, if it is a manager.
    on_its_disk: BTreeSet<String>,
}

impl Check for Erased {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.before.intent;
        if turn.before.machines.faults.is_empty() {
            let mut failed = intent.view.nodes.values().filter(|node| !turn.now.machines.works(&node.hostname));
            let stored = intent.view.secrets.values().flat_map(|secret| intent.stored_markers(secret));
            let is_manager = failed.any(|node| node.role() == Role::Manager);
            self.on_its_disk = stored.filter(|_| is_manager).map(str::to_owned).collect();
        }
        reported(turn).into_iter().try_for_each(|marker| self.is_gone(turn, marker))
    }
}

impl Erased {
    fn is_gone(&self, turn: &Turn<'_>, marker: &str) -> Verdict {
        let world = turn.now;
        if let Some(file) = world.machines.files_with(marker).next() {
            return Err(format!("{marker} is said to be erased, but is in {}", file.path.display()));
        }
        if let Some(container) = world.swarm.container_with(marker) {
            return Err(format!("{marker} is said to be erased, but is in the Docker Swarm: {container:?}"));
        }
        if let Some(name) = world.swarm.stored_as(&world.intent.contents_with(marker)) {
            return Err(format!("{marker} is said to be erased, but Docker stores it as {name}"));
        }
        if let Some(machine) = world.machines.removed.filter(|_| self.on_its_disk.contains(marker)) {
            return Err(format!("{marker} is said to be erased, but is in the state of the former manager {machine}"));
        }
        if world.intent.view.secrets.values().any(|it| world.intent.stored_markers(it).any(|it| it == marker)) {
            return Err(format!("{marker} is said to be erased, but another version still has it"));
        }
        Ok(())
    }
}

/// The markers of which the command has said that they are erased.
fn reported<'a>(turn: &Turn<'a>) -> Vec<&'a str> {
    let intent = &turn.before.intent;
    // A source without a new value begins no rotation, and the command says so.
    let has_erased = turn.output.code == 0 && !turn.output.text.contains("nothing was erased");
    let Some(erases) = turn.step.erases.filter(|_| has_erased) else { return Vec::new() };
    let Some(secret) = intent.view.secret_named(&turn.step.names[0]) else { return Vec::new() };
    let is_meant = |number| match erases {
        Erases::All => true,
        Erases::Version(named) => number == named,
        Erases::Current => number == secret.current,
    };
    secret.versions.iter().filter(|it| is_meant(it.number)).filter_map(|version| intent.marker(version)).collect()
}
