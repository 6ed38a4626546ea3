//! A replaced key or login stops working without an operator once there is proof that nothing uses it, and the retire
//! hook gets the value of its version.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use wardroom_api::RENDERED_FILES_LABEL;
use wardroom_api::v1::{Executor, OnChange, RotationPhase, Secret, Version};

use crate::checks::{Check, Turn, Verdict};
use crate::lab::Lab;
use crate::machines::{CI, entries, traces_of_orphans};
use crate::units;
use crate::values::{is_password, markers};
use crate::world::{RunningTask, World};

/// How long wardroom waits after the first failure of a step. Each further wait is twice as long.
const FIRST_RETRY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Retired {
    /// How many runs of the hook were checked.
    checked: usize,
    /// The values that their servers have refused, so that they need no further check.
    done: BTreeSet<String>,
    /// The id of a task and a marker, for each value that a task was assigned.
    assigned: BTreeSet<(String, String)>,
    /// The same for each value that a task's program was seen with.
    reads: BTreeSet<(String, String)>,
    /// The tasks of files services, whose readers outlive them.
    files_tasks: BTreeSet<String>,
    /// The tasks whose programs may have read their files while no daemon watched.
    unwatched: BTreeSet<String>,
    /// The values that may be left in places where nobody can confirm an erasure.
    unconfirmed: BTreeSet<String>,
    /// The values that `render` has written into a file. Nobody knows who has read them.
    rendered: BTreeSet<String>,
    database: Outage,
    provider: Outage,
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
        for path in entries(&lab.memory.join("n1/rendered")) {
            self.rendered.extend(markers(&std::fs::read_to_string(path).unwrap_or_default()).map(str::to_owned));
        }
    }

    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        self.remember_tasks(turn.now);
        self.remember_new_versions(turn);
        self.remember_late_jobs(turn);
        for task in turn.before.intent.view.tasks.values() {
            // A command, such as a drain, leaves the daemon running.
            if turn.disturbs(task) && !turn.step.is_command() {
                self.unwatched.insert(task.id.clone());
            }
        }
        if let Some(name) = turn.step.restored_login() {
            // A revived password needs an operator.
            self.done.extend(turn.before.intent.markers_of(name).map(str::to_owned));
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
        for credential in world.intent.credentials.values().filter(|credential| credential.is_managed) {
            let marker = &credential.marker;
            let outage = if is_password(marker) { &self.database } else { &self.provider };
            if self.done.contains(marker) || outage.delays_steps() || self.may_wait(turn, marker) {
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
            self.rendered.retain(|rendered| {
                intent.is_shared(rendered) || intent.markers_of(name).all(|marker| marker != rendered)
            });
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
            let versions =
                task.files.iter().filter_map(|file| view.secrets.get(&file.secret_id)?.version(file.version));
            let assigned = versions.filter_map(|version| world.intent.marker(version));
            self.assigned.extend(assigned.map(|marker| (task.id.clone(), marker.to_owned())));
        }
        for (service, _) in world.intent.specs().filter(|(_, spec)| spec.executor() == Executor::Files && !spec.one_off)
        {
            self.files_tasks.extend(view.tasks_of_service(&service.id).map(|task| task.id.clone()));
        }
        // A value whose rotation is rolled back may be in a rendered file too briefly for the test to see it.
        for running in world.running().filter(|running| running.spec.labels.contains_key(RENDERED_FILES_LABEL)) {
            let assigned = self.assigned.iter().filter(|(task, _)| *task == running.task.id);
            self.rendered.extend(assigned.map(|(_, marker)| marker.clone()));
        }
        for program in world.machines.programs() {
            let read = program.contents.values().flat_map(|text| markers(text));
            self.reads.extend(read.map(|marker| (program.task.clone(), marker.to_owned())));
        }
    }

    /// Counts each new version as assigned to the tasks that follow its secret. If its rotation was rolled back, the
    /// test has never seen it there.
    fn remember_new_versions(&mut self, turn: &Turn<'_>) {
        let (before, now) = (&turn.before.intent, &turn.now.intent);
        for (_, new) in now.credentials.iter().filter(|(id, _)| !before.credentials.contains_key(*id)) {
            for RunningTask { task, spec, .. } in turn.before.running() {
                if spec.grants.iter().any(|grant| grant.secret_name == new.secret && grant.pinned == 0) {
                    self.assigned.insert((task.id.clone(), new.marker.clone()));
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
                let assigned = versions.filter_map(|version| turn.before.intent.marker(version));
                self.assigned.extend(assigned.map(|marker| (task.id.clone(), marker.to_owned())));
            }
        }
    }

    fn remember_files(&mut self, world: &World) {
        for file in world.machines.files() {
            if file.machine == CI || world.machines.removed == Some(file.machine) {
                self.unconfirmed.extend(markers(&file.text).map(str::to_owned));
            }
        }
    }

    /// Whether wardroom has a reason to leave a value working.
    fn may_wait(&self, turn: &Turn<'_>, marker: &str) -> bool {
        let world = turn.now;
        // A revocation waits for nothing.
        if !world.intent.stores(marker) {
            return false;
        }
        // Without a sync, nobody learns that the Swarm's services have ended.
        let may_be_in_swarm = match world.syncing() {
            Some(_) => world.swarm.container_with(marker).is_some(),
            None => !world.swarm.list("secrets").is_empty(),
        };
        world.intent.view.secrets.values().any(|secret| may_deliver(world, secret, marker))
            || world.machines.files_with(marker).next().is_some()
            || self.rendered.contains(marker)
            || self.unconfirmed.contains(marker)
            || world.running().any(|running| self.may_be_in_task(turn.lab, &running, marker))
            || self.may_be_on_host(turn.lab, marker)
            || may_be_in_swarm
            || self.may_be_in_orphan(marker)
    }

    /// Whether a process that could have inherited the value has outlived its task.
    fn may_be_in_orphan(&self, marker: &str) -> bool {
        let traces = traces_of_orphans();
        self.assigned.iter().any(|(task, assigned)| assigned == marker && traces.contains(task))
    }

    /// Whether a task may have read the value. Its program reads through a child, so only its end is proof then.
    fn may_be_in_task(&self, lab: &Lab, running: &RunningTask<'_>, marker: &str) -> bool {
        let RunningTask { task, spec, .. } = running;
        let key = (task.id.clone(), marker.to_owned());
        // After a signal, the program may have had the value too briefly for the test to see it.
        let is_signalled = spec.grants.iter().any(|grant| grant.on_change() == OnChange::Signal);
        let is_unknown = spec.one_off || is_signalled || !self.knows_readers(lab, &task.id);
        self.reads.contains(&key) || (is_unknown && self.assigned.contains(&key))
    }

    /// Whether a unit has the value, or a files service has had a reader for which there can be no proof.
    fn may_be_on_host(&self, lab: &Lab, marker: &str) -> bool {
        let mut unknown = self.files_tasks.iter().filter(|task| !self.knows_readers(lab, task));
        unknown.any(|task| self.assigned.contains(&(task.clone(), marker.to_owned())))
            || units::is_untraced(lab, marker)
            || units::processes(lab).iter().any(|process| process.text.contains(marker))
    }

    fn knows_readers(&self, lab: &Lab, task: &str) -> bool {
        lab.inspector.has_cgroup() && !self.unwatched.contains(task)
    }
}

/// Whether a secret has the value, and may still give it to a task.
fn may_deliver(world: &World, secret: &Secret, marker: &str) -> bool {
    let intent = &world.intent;
    let versions: Vec<&Version> =
        secret.versions.iter().filter(|version| intent.marker(version) == Some(marker)).collect();
    if versions.is_empty() {
        return false;
    }
    let Some(current) = secret.current_version() else { return true };
    let phase = intent.view.rotation_of_secret(&secret.id).map(wardroom_api::v1::Rotation::phase);
    // The hook may have revoked the current key before it failed, and then the other one is the last that works.
    let is_current_in_doubt = secret.credentials.iter().any(|old| {
        old.failure.is_some()
            && !old.hook.is_empty()
            && secret.versions_with_value_of(current).any(|same| same.number == old.version)
    });
    is_current_in_doubt
        || !matches!(phase, Some(RotationPhase::Done | RotationPhase::RolledBack))
        || intent.marker(current) == Some(marker)
        || is_pinned(world, secret, &versions)
        || intent.view.services_granted(&secret.id).any(|service| world.is_stuck(service))
}

/// Whether the current or the previous spec of any service pins one of these versions of a secret.
fn is_pinned(world: &World, secret: &Secret, versions: &[&Version]) -> bool {
    let services = world.intent.view.services.values();
    let specs = services.flat_map(|service| service.spec.iter().chain(&service.previous_spec));
    let mut grants = specs.flat_map(|spec| &spec.grants).filter(|grant| grant.secret_id == secret.id);
    grants.any(|grant| versions.iter().any(|version| version.number == grant.pinned))
}
