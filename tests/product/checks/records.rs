//! `holders` and `access` list every machine that has a value and everybody who can get it. `exposure` also lists those
//! that had it or could get it earlier, and calls no leak closed while a file has the value.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{Secret, Version};

use super::{Check, Turn, Verdict};
use crate::machines::CI;
use crate::world::World;

#[derive(Default)]
pub(super) struct Records {
    /// The machines and people that had each value or could get it, by the id of a version with that value.
    history: BTreeMap<String, BTreeSet<String>>,
    /// See [`Turn::written_off_in_swarm`].
    written_off: BTreeSet<String>,
    /// Counts the checked steps, to take turns between the commands and between the versions.
    turns: usize,
}

impl Check for Records {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        self.written_off.extend(turn.written_off_in_swarm());
        if turn.step.is_restore() {
            // The restored cluster has no records of what happened after the backup.
            self.history.clear();
        }
        if !world.intent.is_current || turn.output.is_refusal() {
            return Ok(());
        }
        self.remember(world);
        self.turns += 1;
        let mut secrets: Vec<&Secret> = turn.secrets().collect();
        if secrets.is_empty() {
            // The step is about people or machines, so any secret may show it.
            let secrets_and_configs = world.intent.view.secrets.values();
            let candidates = secrets_and_configs.filter(|secret| !secret.name.starts_with(wardroom_api::CONFIG));
            if let Some(secret) = candidates.cycle().nth(self.turns) {
                secrets.push(secret);
            }
        }
        for secret in secrets {
            // The commands take turns, because each of them takes as long as a whole step.
            match self.turns % 3 {
                0 => check_holders(turn, secret)?,
                1 => check_access(turn, secret)?,
                _ => {}
            }
            self.check_exposure(turn, secret, &secret.versions[self.turns % secret.versions.len()])?;
        }
        Ok(())
    }
}

impl Records {
    fn remember(&mut self, world: &World) {
        for secret in world.intent.view.secrets.values() {
            for version in &secret.versions {
                let Some(marker) = world.intent.marker(version) else { continue };
                let names = self.history.entry(version.id.clone()).or_default();
                names.extend(world.intent.readers(secret, version).into_iter().map(str::to_owned));
                names.extend(machines_with(world, secret, marker).map(str::to_owned));
            }
        }
    }

    fn check_exposure(&self, turn: &Turn<'_>, secret: &Secret, version: &Version) -> Verdict {
        let line = format!("w secret exposure {}@{} --format json", secret.name, version.number);
        let report = turn.lab.run(&line);
        if let Some(missing) = self.history[&version.id].iter().find(|name| !report.has_word(name)) {
            return Err(format!("`{line}` does not name {missing}: {}", report.json()));
        }
        let marker = turn.now.intent.marker(version).unwrap();
        let admits_write_off = self.written_off.contains(marker) && report.text.contains("No erasure was confirmed");
        if let Some(container) = turn.now.swarm.container_with(marker)
            && report.json()["closed"] == true
            && !admits_write_off
        {
            return Err(format!("`{line}` calls the leak closed, but the Docker Swarm has the value: {container:?}"));
        }
        match turn.now.machines.files_with(marker).find(|file| file.path.exists()) {
            Some(file) if report.json()["closed"] == true => {
                Err(format!("`{line}` calls the leak closed, but {} has the value", file.path.display()))
            }
            _ => Ok(()),
        }
    }
}

/// The machines that have a file with this value. For jobs, that is the name of their runner, as wardroom reports it.
fn machines_with<'a>(world: &'a World, secret: &'a Secret, marker: &'a str) -> impl Iterator<Item = &'static str> {
    // A replaced file is erased after a short while, which may have passed during the command.
    let files = world.copies(&secret.name, marker).filter(|file| file.path.exists());
    files.map(|file| if file.machine == CI { "cid" } else { file.machine })
}

fn check_holders(turn: &Turn<'_>, secret: &Secret) -> Verdict {
    let line = format!("w secret holders {}", secret.name);
    let mut table = turn.lab.run(&line);
    let whole = table.text.clone();
    table.text = whole.lines().filter(|row| !row.contains("erasure confirmed")).collect::<Vec<_>>().join("\n");
    let markers = secret.versions.iter().filter_map(|version| turn.now.intent.marker(version));
    match markers.flat_map(|marker| machines_with(turn.now, secret, marker)).find(|machine| !table.has_word(machine)) {
        Some(machine) => Err(format!("`{line}` does not say that {machine} has it:\n{whole}")),
        None => Ok(()),
    }
}

fn check_access(turn: &Turn<'_>, secret: &Secret) -> Verdict {
    let Some(current) = secret.current_version() else { return Ok(()) };
    let line = format!("w secret access {}", secret.name);
    let table = turn.lab.run(&line);
    match turn.now.intent.readers(secret, current).into_iter().find(|reader| !table.has_word(reader)) {
        Some(reader) => Err(format!("`{line}` does not name {reader}:\n{}", table.text)),
        None => Ok(()),
    }
}
