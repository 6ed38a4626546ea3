//! A retire hook gets each replaced value once nothing uses it, and never a value that is current or in use.

use std::collections::BTreeSet;
use std::fs;

use wardroom_api::v1::{Executor, HoldingState, RotationPhase, Secret, ServiceSpec, Version};

use super::{Check, Turn, Verdict};
use crate::intent::is_stored;
use crate::machines::Program;
use crate::world::World;

#[derive(Default)]
pub(super) struct Retired {
    /// How many runs of the hook were checked.
    checked: usize,
    /// The tasks whose programs were seen with a version, and the id of that version.
    readers: BTreeSet<(String, String)>,
}

impl Check for Retired {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        for secret in world.intent.view.secrets.values() {
            for version in &secret.versions {
                self.readers.extend(programs_with(world, version).map(|it| (it.task.clone(), version.id.clone())));
            }
        }
        for secret in world.intent.view.secrets.values().filter(|_| world.intent.is_current && world.is_calm()) {
            let pending = secret.retire_hook.iter().flat_map(|hook| &hook.pending);
            let mut pending = pending.filter_map(|it| secret.version(it.number));
            if let Some(version) = pending.find(|version| !self.may_wait(world, secret, version)) {
                return Err(format!("nothing uses {} v{}, but it is not retired", secret.name, version.number));
            }
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let log = fs::read_to_string(turn.lab.disks.join("retired")).unwrap_or_default();
        let runs: Vec<&str> = log.lines().collect();
        let new = &runs[std::mem::replace(&mut self.checked, runs.len())..];
        if !turn.now.intent.is_current || turn.step.is_restore {
            return Ok(());
        }
        new.iter().try_for_each(|run| was_unused(turn, run))?;
        was_not_dropped(turn, &runs)
    }
}

impl Retired {
    fn may_wait(&self, world: &World, secret: &Secret, version: &Version) -> bool {
        let view = &world.intent.view;
        let has_failed = view.rotation_of_secret(&secret.id).is_some_and(|it| it.phase() == RotationPhase::Failed);
        let pins = |spec: &ServiceSpec| spec.grants.iter().any(|it| it.secret_id == secret.id && it.pinned > 0);
        let is_pinned = view.services.values().any(|it| it.spec.iter().chain(&it.previous_spec).any(pins));
        let Some(current) = secret.current_version() else { return true };
        let may_use = world.running().any(|it| {
            let has_read = |same: &Version| self.readers.contains(&(it.task.id.clone(), same.id.clone()));
            let has = |version| programs_with(world, version).any(|program| program.task == it.task.id);
            // The test cannot see what their programs have read.
            let is_unknown = it.spec.one_off || it.spec.executor() == Executor::Files;
            // A worker reports no reads of a template that it could never expand.
            let mut files = view.holdings_of_secret(&secret.id).filter(|file| file.task_id == it.task.id);
            let was_not_written = files.any(|file| file.state() == HoldingState::Failed);
            is_unknown
                || was_not_written
                || has(version)
                || (secret.versions_with_value_of(version).any(has_read) && !has(current))
        });
        // Without a sync, nobody learns that the Swarm's services have ended.
        let may_be_in_swarm = match world.syncing() {
            Some(_) => world.intent.marker(version).is_some_and(|it| world.swarm.container_with(it).is_some()),
            None => !world.swarm.list("secrets").is_empty(),
        };
        has_failed || is_pinned || may_use || may_be_in_swarm
    }
}

fn programs_with<'a>(world: &'a World, version: &Version) -> impl Iterator<Item = &'a Program> + use<'a> {
    let marker = world.intent.marker(version);
    let has = move |text: &String| marker.is_some_and(|marker| text.contains(marker));
    world.machines.programs().iter().filter(move |program| program.has.values().any(has))
}

/// `run` is a line of the hook in `lab.sh`: the secret, the version and the value.
fn was_unused(turn: &Turn<'_>, run: &str) -> Verdict {
    let world = turn.now;
    let [name, number, text] = run.splitn(3, ' ').collect::<Vec<_>>()[..] else { return Err(format!("got {run}")) };
    let Some(secret) = world.intent.view.secret_named(name) else { return Ok(()) };
    let version = secret.version(number.parse().unwrap()).unwrap();
    if world.intent.text(version) != text {
        return Err(format!("the hook got {text} for {name} v{number}"));
    }
    if secret.current_version().is_some_and(|current| world.intent.text(current) == text) {
        return Err(format!("the hook got {text}, which is the current value of {name}"));
    }
    let in_swarm = world.intent.marker(version).and_then(|marker| world.swarm.container_with(marker));
    if let Some(container) = in_swarm.filter(|_| turn.before.syncing().is_some()) {
        return Err(format!("the hook got {text}, which the Docker Swarm still uses: {container:?}"));
    }
    // What still runs on a machine that was removed by force is no task any more.
    match programs_with(world, version).find(|_| world.machines.removed.is_none()) {
        Some(program) => Err(format!("the hook got {text}, which a program still has: {program:?}")),
        None => Ok(()),
    }
}

/// A value that was current or waited for the hook is still stored, unless it was retired or the command has warned.
fn was_not_dropped(turn: &Turn<'_>, runs: &[&str]) -> Verdict {
    let (before, now) = (&turn.before.intent, &turn.now.intent);
    for secret in before.view.secrets.values().filter(|_| !turn.output.text.contains("will not retire")) {
        let Some(hook) = &secret.retire_hook else { continue };
        let owed = hook.pending.iter().map(|it| it.number).chain([secret.current]);
        for text in owed.filter_map(|number| secret.version(number)).map(|version| before.text(version)) {
            let mut versions = now.view.secrets.get(&secret.id).into_iter().flat_map(|secret| &secret.versions);
            let is_kept = versions.any(|version| is_stored(version) && now.text(version) == text);
            if !is_kept && !runs.iter().any(|run| run.ends_with(text)) {
                return Err(format!("{text} of {} is gone, but was not retired", secret.name));
            }
        }
    }
    Ok(())
}
