//! A replaced key or login stops working once nothing uses it, and the retire hook gets the value of its version.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use wardroom_api::v1::{Executor, RotationPhase, Secret, Version};

use crate::checks::{Check, Turn, Verdict};
use crate::lab::Lab;
use crate::machines::CI;
use crate::values::{is_login, is_password, markers};
use crate::world::{RunningTask, World};

/// How long wardroom waits after the first failure of a step. Each further wait is twice as long.
const FIRST_RETRY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Retired {
    /// How many runs of the hook were checked.
    checked: usize,
    /// The values that their servers have refused, so that they need no further check.
    done: BTreeSet<String>,
    /// The id of a task and the id of a version, for each version that a task was assigned.
    assigned: BTreeSet<(String, String)>,
    /// Every value that a task's program was seen with.
    reads: BTreeSet<Read>,
    /// The tasks whose programs may have read their files while no daemon watched.
    unwatched: BTreeSet<String>,
    /// The values that may be left in places where nobody can confirm an erasure.
    unconfirmed: BTreeSet<String>,
    /// What each rendered file had last. Its record outlives the file.
    rendered: BTreeMap<PathBuf, String>,
    database: Outage,
    provider: Outage,
}

/// The program of `task` has read the value with `marker` from its file `target`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    task: String,
    marker: String,
    target: String,
}

/// The last time that a server was down.
#[derive(Default)]
struct Outage {
    began: Option<Instant>,
    /// The time by which wardroom has retried every step that failed during the outage.
    retried_at: Option<Instant>,
}

impl Outage {
    fn update(&mut self, is_down: bool) {
        let now = Instant::now();
        if is_down {
            // As the waits double, the next one is at most as long as all earlier ones together, plus the first.
            let began = *self.began.get_or_insert(now);
            self.retried_at = Some(now + (now - began) + FIRST_RETRY);
        } else if !self.delays_steps() {
            self.began = None;
        }
    }

    fn delays_steps(&self) -> bool {
        self.retried_at.is_some_and(|retried_at| Instant::now() < retried_at)
    }
}

impl Check for Retired {
    fn watch(&mut self, lab: &Lab) {
        self.database.update(lab.servers.is_database_down());
        self.provider.update(lab.servers.is_provider_down());
    }

    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        self.remember_tasks(turn.now);
        self.remember_late_jobs(turn);
        for task in turn.before.intent.view.tasks.values() {
            if turn.disturbs(task) {
                self.unwatched.insert(task.id.clone());
            }
        }
        if turn.step.is_restore() {
            self.unconfirmed
                .extend(turn.before.intent.credentials.values().map(|credential| credential.marker.clone()));
        }
        Ok(())
    }

    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        self.watch(turn.lab);
        self.remember_tasks(world);
        self.remember_files(world);
        if !world.intent.is_current || !world.machines.faults.is_empty() {
            return Ok(());
        }
        for (id, credential) in world.intent.credentials.iter().filter(|(_, credential)| credential.is_managed) {
            let marker = &credential.marker;
            let outage = if is_password(marker) { &self.database } else { &self.provider };
            if self.done.contains(marker) || outage.delays_steps() || self.may_wait(world, id, marker) {
                continue;
            }
            match turn.lab.servers.remaining_access(marker) {
                Some(access) => return Err(format!("nothing uses {credential}, but it {access}")),
                None => self.done.insert(marker.clone()),
            };
        }
        Ok(())
    }

    fn is_needed_by_others(&self) -> bool {
        false
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.now.intent;
        if let Some(name) = turn.written_off_secret() {
            for credential in intent.credentials.values().filter(|credential| credential.secret == name) {
                self.rendered.retain(|path, text| path.exists() || !text.contains(&credential.marker));
            }
        }

        let runs = turn.lab.servers.revocations();
        let new_runs = &runs[self.checked..];
        self.checked = runs.len();
        if !intent.is_current || turn.step.is_restore() {
            return Ok(());
        }
        for run in new_runs {
            let expected = intent.credential(&run.secret, run.number).map(|credential| credential.marker.as_str());
            if markers(&run.text).next() != expected {
                return Err(format!("the hook got {} for {} v{}", run.text, run.secret, run.number));
            }
        }
        Ok(())
    }
}

impl Retired {
    fn remember_tasks(&mut self, world: &World) {
        let view = &world.intent.view;
        for task in view.tasks.values() {
            for file in &task.files {
                if let Some(secret) = view.secrets.get(&file.secret_id)
                    && let Some(version) = secret.version(file.version)
                {
                    self.assigned.insert((task.id.clone(), version.id.clone()));
                }
            }
        }
        for program in world.machines.programs() {
            for (target, text) in &program.contents {
                for marker in markers(text) {
                    let read = Read { task: program.task.clone(), marker: marker.to_owned(), target: target.clone() };
                    self.reads.insert(read);
                }
            }
        }
    }

    /// Counts a new job as assigned the versions from before the step. A `render` whose file already exists looks
    /// started before it has a task, so its task may appear only during the next step, and still get the old version.
    fn remember_late_jobs(&mut self, turn: &Turn<'_>) {
        let (before, now) = (&turn.before.intent.view, &turn.now.intent.view);
        for (service, spec) in turn.now.intent.specs().filter(|(_, spec)| spec.one_off) {
            for task in now.tasks_of_service(&service.id).filter(|task| !before.tasks.contains_key(&task.id)) {
                let versions = spec.grants.iter().filter_map(|grant| turn.before.intent.version(grant));
                self.assigned.extend(versions.map(|version| (task.id.clone(), version.id.clone())));
            }
        }
    }

    fn remember_files(&mut self, world: &World) {
        for file in world.machines.files() {
            if file.is_rendered() {
                self.rendered.insert(file.path.clone(), file.text.clone());
            } else if file.machine == CI || world.machines.removed == Some(file.machine) {
                self.unconfirmed.extend(markers(&file.text).map(str::to_owned));
            }
        }
    }

    /// Whether wardroom has a reason to leave the version with this id working.
    fn may_wait(&self, world: &World, id: &str, marker: &str) -> bool {
        let intent = &world.intent;
        let mut secrets = intent.view.secrets.values();
        let Some(secret) = secrets.find(|secret| secret.versions.iter().any(|version| version.id == id)) else {
            return false;
        };
        // A revocation waits for nothing.
        if !intent.stores(marker) {
            return false;
        }
        let Some(current) = secret.current_version() else { return true };
        let phase = intent.view.rotation_of_secret(&secret.id).map(wardroom_api::v1::Rotation::phase);
        let is_settled = matches!(phase, Some(RotationPhase::Done | RotationPhase::RolledBack));
        let versions: Vec<&Version> =
            secret.versions.iter().filter(|version| intent.marker(version) == Some(marker)).collect();
        // Without a sync, nobody learns that the Swarm's services have ended.
        let may_be_in_swarm = match world.syncing() {
            Some(_) => world.swarm.container_with(marker).is_some(),
            None => !world.swarm.list("secrets").is_empty(),
        };
        !is_settled
            || intent.marker(current) == Some(marker)
            || is_pinned(world, secret, &versions)
            || intent.view.services_granted(&secret.id).any(|service| world.is_stuck(service))
            || world.machines.files_with(marker).next().is_some()
            || self.rendered.values().any(|text| text.contains(marker))
            || self.unconfirmed.contains(marker)
            || world.running().any(|running| self.may_use(world, &running, secret, &versions))
            || may_be_in_swarm
    }

    /// Whether the program of a task may still use the value that these versions share, as far as wardroom can know.
    fn may_use(&self, world: &World, running: &RunningTask<'_>, secret: &Secret, versions: &[&Version]) -> bool {
        let task = &running.task.id;
        let marker = world.intent.marker(versions[0]).unwrap();
        let was_assigned = versions.iter().any(|version| self.assigned.contains(&(task.clone(), version.id.clone())));
        let reads: Vec<&Read> = self.reads.iter().filter(|read| read.task == *task && read.marker == marker).collect();
        if !was_assigned && reads.is_empty() {
            return false;
        }

        // The test cannot see what jobs and services of the files executor have read.
        let is_unknown = running.spec.one_off || running.spec.executor() == Executor::Files;
        // Other processes of the task may keep a login for hours.
        let lingers = is_login(&secret.name) && running.spec.executor() != Executor::Swarm;
        // Only a later read of the same file shows that a program no longer uses a value.
        let program = world.machines.programs().iter().find(|program| program.task == *task);
        let has_replaced_value = reads.iter().all(|read| {
            let latest = program.and_then(|program| program.contents.get(&read.target));
            latest.is_some_and(|text| !text.contains(marker))
        });
        is_unknown || lingers || self.unwatched.contains(task) || !has_replaced_value
    }
}

/// Whether the current or the previous spec of any service pins one of these versions of a secret.
fn is_pinned(world: &World, secret: &Secret, versions: &[&Version]) -> bool {
    let services = world.intent.view.services.values();
    let specs = services.flat_map(|service| service.spec.iter().chain(&service.previous_spec));
    let mut grants = specs.flat_map(|spec| &spec.grants).filter(|grant| grant.secret_id == secret.id);
    grants.any(|grant| versions.iter().any(|version| version.number == grant.pinned))
}
