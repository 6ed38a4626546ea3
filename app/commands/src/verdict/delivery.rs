//! Works out which tasks are confirmed to have a version of a secret, and which tasks we are still waiting for.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{Executor, FileRecord, FileRecordState, Reading, Service, ServiceSpec, Task};
use wardroom_api::{ClusterView, ProgramHealth, RENDERED_FILES_LABEL, RESTARTS_LABEL, TaskActivity};
use wardroom_spec::enum_names;
use wardroom_view::copies::swarm;
use wardroom_view::{copies, format, members, secrets};

/// The most nodes that a progress message lists by name. For more, it gives their number.
const NAMED_HOSTS_MAX: usize = 6;

/// How far one version of a secret has been delivered. The lists name each task with its node, for example
/// `web.1 on worker-1`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DeliveryStatus {
    pub verified: Vec<String>,
    /// Those of the `verified` tasks whose program was not seen running with the version, by the reason.
    pub only_delivered: BTreeMap<String, Vec<String>>,
    pub waiting: Vec<String>,
    /// The tasks on nodes that are down, for which a rotation does not wait.
    pub unreachable: Vec<String>,
    /// The nodes on which the `verified` tasks run. Tasks that only copy the secret into a Docker Swarm aren't counted.
    hosts: BTreeSet<String>,
    /// Whether we only have a Docker Swarm's word for some delivery. Unlike wardroom's workers, a Docker Swarm sends no
    /// receipt that proves what a file contains.
    has_delivery_without_receipt: bool,
    /// Whether some host program is only known not to have crashed.
    lacks_health_check: bool,
    /// How many of the `verified` tasks only pass the version on to a Docker Swarm.
    sync_tasks: usize,
    /// If the version is synced into a Docker Swarm, maps each service of that Swarm to the number of its tasks that
    /// have the version. `None` if no Docker Swarm stores the version.
    swarm_services: Option<BTreeMap<String, u32>>,
}

impl DeliveryStatus {
    /// Works out which tasks are confirmed to have the version, which are still awaited, and which are on nodes that
    /// are down.
    pub fn of_version(view: &ClusterView, secret_id: &str, version: u32) -> Self {
        let mut status = Self::default();
        let mut counted_tasks = BTreeSet::new();
        for file in view.file_records_of_secret(secret_id).filter(|file| file.version == version) {
            if secrets::is_verified_delivery(file) {
                // A task may have the secret at several targets.
                if counted_tasks.insert(&file.task_id) {
                    status.add_verified(view, file);
                }
            } else if !is_erased_or_erasing(file) {
                status.waiting.push(copies::location(view, file));
            }
        }
        let files = view.file_records_of_secret(secret_id);
        status.unreachable =
            copies::locations(view, files.filter(|file| is_outdated_on_down_node(view, file, version)));
        status.swarm_services = swarm_services(view, secret_id, version);
        status
    }

    /// Counts the task that has `file` as one that has received the version.
    fn add_verified(&mut self, view: &ClusterView, file: &FileRecord) {
        let service = view.service_named(wardroom_api::service_of(&file.task_name));
        if service.is_some_and(swarm::is_sync_service) {
            self.sync_tasks += 1;
        } else if let Some(reason) =
            units_left_behind(view, service, file).or_else(|| why_only_delivered(view, file).map(str::to_owned))
        {
            self.only_delivered
                .entry(reason)
                .or_default()
                .push(format::with_hostnames(view, &copies::location(view, file)));
        } else {
            self.hosts.insert(view.hostname(&file.node_id).to_owned());
            self.lacks_health_check |=
                service.and_then(|service| service.spec.as_ref()).is_some_and(ServiceSpec::has_unchecked_hook);
        }
        // A Docker Swarm sends no receipts, so its running containers are only assumed to have their files.
        self.has_delivery_without_receipt |= file.assumed;
        self.verified.push(copies::location(view, file));
    }

    /// Describes where the version has arrived, such as `verified in 4 tasks on worker-1, worker-2`.
    pub fn verified_text(&self) -> String {
        if self.verified.is_empty() {
            let is_used = !self.waiting.is_empty() || !self.unreachable.is_empty();
            let text = if is_used { "no task has received it yet" } else { "no task uses it" };
            return text.to_owned();
        }

        let mut clauses = Vec::new();
        // Sync tasks only copy the secret into a Docker Swarm, so they are described by the clause about that Swarm.
        let watched = self.verified.len() - self.sync_tasks - self.only_delivered.values().flatten().count();
        if watched > 0 {
            let hosts = if self.hosts.len() > NAMED_HOSTS_MAX {
                enum_names::count(self.hosts.len(), "node")
            } else {
                Vec::from_iter(self.hosts.clone()).join(", ")
            };
            let tasks = enum_names::count(watched, "task");
            let verb = if self.has_delivery_without_receipt { "present" } else { "verified" };
            let limit = if self.lacks_health_check { " (no crash, but no health check)" } else { "" };
            clauses.push(format!("{verb} in {tasks} on {hosts}{limit}"));
        }
        for (reason, tasks) in &self.only_delivered {
            clauses.push(format!("delivered to {} ({reason})", copies::abbreviated_list(tasks)));
        }
        match &self.swarm_services {
            None if self.sync_tasks > 0 => clauses.push("the Docker Swarm does not store it yet".to_owned()),
            None => {}
            Some(services) if services.values().all(|tasks| *tasks == 0) => {
                clauses.push("the Docker Swarm stores it, and no task runs with it".to_owned());
            }
            Some(services) => {
                let tasks = enum_names::count(services.values().sum::<u32>() as usize, "task");
                let running = services.iter().filter(|(_, tasks)| **tasks > 0).map(|(name, _)| name.clone());
                let names = copies::abbreviated_list(&running.collect::<Vec<_>>());
                clauses.push(format!("the Docker Swarm runs {names} with it, in {tasks} (as reported by Docker)"));
            }
        }
        clauses.join("; ")
    }

    /// Returns a warning if a finished rotation has not reached some tasks because their nodes are down.
    pub fn unreachable_text(&self) -> Option<String> {
        if self.unreachable.is_empty() {
            return None;
        }
        Some(format!(
            "the rotation did not wait for {}; an offline node gets its turn when it reconnects, and a failure at that \
             point is not rolled back",
            copies::abbreviated_list(&self.unreachable)
        ))
    }

    /// Lists the tasks that have not confirmed the version yet.
    pub fn waiting_text(&self) -> Option<String> {
        (!self.waiting.is_empty()).then(|| format!("waiting for {}", self.waiting.join(", ")))
    }
}

/// Whether a worker is about to name the units that still have `version`. It does so when it erases the replaced file,
/// which may be after a short monitor time.
pub(super) fn awaits_readers_of(view: &ClusterView, secret_id: &str, version: u32) -> bool {
    let files = view.file_records_of_secret(secret_id).chain(view.insertions.owned_by(secret_id));
    let mut read = files.filter(|file| file.version == version && file.reading() == Reading::Read);
    read.any(|file| {
        let spec = view.service_named(wardroom_api::service_of(&file.task_name)).and_then(|found| found.spec.as_ref());
        let task = view.tasks.get(&file.task_id);
        let is_assigned =
            |task: &Task| task.files.iter().any(|own| own.secret_id == secret_id && own.version == version);
        file.state() != FileRecordState::Erased
            && spec.is_some_and(|spec| spec.reload_hook().is_some())
            && task.is_some_and(|task| !is_assigned(task))
            && !view.nodes.get(&file.node_id).is_some_and(members::is_down)
    })
}

fn units_left_behind(view: &ClusterView, service: Option<&Service>, file: &FileRecord) -> Option<String> {
    let units = Vec::from_iter(copies::reads::units_left_behind(view, service?.spec.as_ref()?, file)).join(", ");
    (!units.is_empty()).then(|| format!("{units} may keep the old value until you restart it"))
}

/// Says why it is unknown whether a program works with the file, for the programs that wardroom does not restart.
fn why_only_delivered(view: &ClusterView, file: &FileRecord) -> Option<&'static str> {
    let task = view.tasks.get(&file.task_id)?;
    let spec = view.services.get(&task.service_id)?.spec.as_ref()?;
    if spec.labels.contains_key(RENDERED_FILES_LABEL) || spec.passes_values_on() {
        return Some("its readers are not watched");
    } else if spec.executor() == Executor::Files {
        let has_reloaded = TaskActivity::parse(&task.message) == Some(TaskActivity::Reloaded);
        match ProgramHealth::parse(&task.health) {
            _ if has_reloaded && spec.labels.contains_key(RESTARTS_LABEL) => return None,
            ProgramHealth::Stopped => return Some("stopped"),
            ProgramHealth::Running => {}
            _ if has_reloaded => {}
            _ => return Some("not watched"),
        }
    } else if !spec.runs_once() && !copies::reads::is_signalled(view, spec, &file.secret_id) {
        let mut used = copies::reads::values_in_use(view, task).into_iter();
        let uses_earlier = used.any(|used| used.secret_id == file.secret_id && used.version < file.version);
        return uses_earlier.then_some("not read yet, so untested");
    }
    let insertions = secrets::insertions_of_task(view, task);
    let mut copies =
        insertions.filter(|copy| copy.secret_id == file.secret_id && copy.version == file.version).chain([file]);
    copies.all(|copy| copy.reading() == Reading::Watched).then_some("not read yet, so untested")
}

fn is_erased_or_erasing(file: &FileRecord) -> bool {
    file.erasure_pending || file.state() == FileRecordState::Erased
}

/// Whether the file is on a node that is down, and may still hold an older value. That is, the file isn't being erased,
/// and isn't confirmed to contain `version`.
fn is_outdated_on_down_node(view: &ClusterView, file: &FileRecord, version: u32) -> bool {
    let has_version = file.version == version && secrets::is_verified_delivery(file);
    !is_erased_or_erasing(file) && !has_version && view.nodes.get(&file.node_id).is_some_and(members::is_down)
}

/// If the version is synced into a Docker Swarm, returns each service that uses it there, with its number of tasks.
/// Returns `None` if no Docker Swarm stores the version.
fn swarm_services(view: &ClusterView, secret_id: &str, version: u32) -> Option<BTreeMap<String, u32>> {
    // No worker can confirm what a Docker Swarm stores, so its copies are among the unconfirmed ones.
    let swarm_copies: Vec<&FileRecord> = view
        .unconfirmed_copies
        .owned_by(secret_id)
        .filter(|copy| copy.version == version && swarm::copy_of(copy).is_some())
        .collect();
    if swarm_copies.is_empty() {
        return None;
    }
    let users = swarm::users(swarm_copies.iter().copied());
    Some(users.map(|user| (user.service.name.clone(), user.service.tasks)).collect())
}
