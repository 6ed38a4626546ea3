//! A value that a command has reported as erased is in no file, in no other version, on no former manager's disk, and
//! nowhere in the Docker Swarm.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::Role;

use super::{Check, Turn, Verdict};

#[derive(Default)]
pub(super) struct Erased {
    /// What each machine with a fault had in its state when the fault began, if it is a manager.
    on_disk: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Check for Erased {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.before.intent;
        for machine in turn.now.machines.faults.keys().filter(|machine| turn.before.machines.works(machine)) {
            let mut stored = BTreeSet::new();
            if intent.view.nodes.values().any(|node| node.hostname == *machine && node.role() == Role::Manager) {
                let markers = intent.view.secrets.values().flat_map(|secret| intent.stored_markers(secret));
                stored.extend(markers.map(str::to_owned));
            }
            self.on_disk.insert(machine, stored);
        }
        let mut reported = turn.erased_versions().into_iter().filter_map(|version| intent.marker(version));
        reported.try_for_each(|marker| self.check_gone(turn, marker))
    }
}

impl Erased {
    fn check_gone(&self, turn: &Turn<'_>, marker: &str) -> Verdict {
        let (world, name) = (turn.now, &turn.step.names[0]);
        if let Some(file) = world.copies(name, marker).next() {
            return Err(format!("{marker} is said to be erased, but is in {}", file.path.display()));
        }
        let secret = world.intent.view.secret_named(name);
        if secret.is_some_and(|secret| world.intent.stored_markers(secret).any(|stored| stored == marker)) {
            return Err(format!("{marker} is said to be erased, but another version still has it"));
        }
        // The remaining places do not show from which secret they have the value.
        if world.intent.is_shared(marker) {
            return Ok(());
        }
        if let Some(container) = world.swarm.container_with(marker) {
            return Err(format!("{marker} is said to be erased, but is in the Docker Swarm: {container:?}"));
        }
        if let Some(name) = world.swarm.stored_as(&world.intent.contents_with(marker)) {
            return Err(format!("{marker} is said to be erased, but Docker stores it as {name}"));
        }
        if let Some(machine) = world.machines.removed
            && self.on_disk[machine].contains(marker)
        {
            return Err(format!("{marker} is said to be erased, but is in the state of the former manager {machine}"));
        }
        Ok(())
    }
}
