//! Lists the steps that close a leak, each with the evidence that it is done or with what is still missing.

use std::collections::BTreeSet;

use wardroom_api::service_of;
use wardroom_api::v1::{CredentialUseEnd, FileRecord, FileRecordState, Reading, Secret, TaskState};
use wardroom_api::{ClusterView, VersionScope};

use super::remains::{self, list_or_count};
use super::{Exposure, UNKNOWN_TIME_MS, credential_steps, format_time};
use crate::copies::{self, Copies};
use crate::evidence::Evidence;
use crate::grants;
use crate::{Capabilities, credentials, format, history, managers, members, rotations, secrets};

/// A condition that must hold before a leaked value counts as dealt with. The variants are in the order in which they
/// become true during a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    Replaced,
    Delivered,
    Destroyed,
    RemovedFromDocker,
    Erased,
    RemovedFromContainers,
    NotShared,
    NotInSettings,
    Disabled,
    Disconnected,
    NoOtherAccess,
    Retired,
    Withdrawn,
    Unused,
}

impl Goal {
    /// The goal as a statement. Scripts depend on this text, so it must not change.
    pub fn text(self) -> &'static str {
        match self {
            Self::Replaced => "the value is no longer current",
            Self::Delivered => "every running task has a different value",
            Self::Destroyed => "the value is destroyed on the managers",
            Self::RemovedFromDocker => "Docker no longer stores the value",
            Self::Erased => "every worker has confirmed the erasure",
            Self::RemovedFromContainers => "no container has the value",
            Self::NotShared => "no other secret has the value",
            Self::NotInSettings => "no setting of a service has the value",
            Self::Disabled => "its database account is disabled",
            Self::Disconnected => "the account's sessions have ended",
            Self::NoOtherAccess => "the account has no other way in",
            Self::Retired => "the key is retired at its provider",
            Self::Withdrawn => "the value no longer works",
            Self::Unused => "its readers have ended, or read a newer version",
        }
    }

    /// The title of the goal's step: an instruction while it is pending, and its result once it is done.
    pub fn title(self, is_done: bool) -> &'static str {
        let (instruction, result) = match self {
            Self::Replaced => ("Replace the value", "No longer current"),
            Self::Delivered => ("Deliver another value", "No task is given it"),
            Self::Destroyed => ("Erase it on the managers", "Erased on the managers"),
            Self::RemovedFromDocker => ("Remove it from Docker", "Removed from Docker"),
            Self::Erased => ("Erase it on the workers", "Erased on the workers"),
            Self::RemovedFromContainers => ("Remove it from the containers", "Removed from the containers"),
            Self::NotShared => ("Replace it in other secrets", "In no other secret"),
            Self::NotInSettings => ("Remove it from services", "In no service's settings"),
            Self::Disabled => ("Disable the account", "Account disabled"),
            Self::Disconnected => ("End its sessions", "Sessions ended"),
            Self::NoOtherAccess => ("End its other access", "No other access"),
            Self::Retired => ("Retire the key", "Key retired"),
            Self::Withdrawn => ("Withdraw it yourself", "Withdrawn"),
            Self::Unused => ("Restart its readers", "Readers restarted or reloaded"),
        };
        if is_done { result } else { instruction }
    }
}

/// One step toward closing a leak.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub goal: Goal,
    pub evidence: Evidence,
    /// Whether the last attempt to disable the leaked database account or key, or to end its sessions, has failed.
    pub has_failed: bool,
    /// The evidence that the step is done, or what is still missing.
    pub detail: String,
    /// A shorter text to show in place of `detail`. It is set when `detail` lists many locations.
    pub summary: Option<String>,
    /// The services that must be restarted to drop the leaked value. `command` restarts the first of them.
    pub services_to_restart: Vec<String>,
    /// The command that does the step. Empty if the cluster does it by itself, or if an earlier step does it.
    pub command: String,
    /// Whether `command` rotates the secret, so that it needs a new value.
    pub is_rotation: bool,
    /// Whether `command` only records that the operator has done the step.
    pub is_write_off: bool,
    /// The SQL statement with which an admin can do a failed step by hand. Empty if there is none.
    pub sql: String,
}

impl Step {
    pub(super) fn done(goal: Goal, detail: String) -> Self {
        Self { evidence: Evidence::Confirmed, ..Self::pending(goal, detail) }
    }

    pub(super) fn unknown(goal: Goal, detail: String) -> Self {
        Self { evidence: Evidence::Unknown, ..Self::pending(goal, detail) }
    }

    pub fn is_done(&self) -> bool {
        self.evidence.is_confirmed()
    }

    /// The step's state in one word.
    pub fn state(&self) -> &'static str {
        match self.evidence {
            Evidence::Confirmed => "done",
            Evidence::UnderWay => "open",
            Evidence::Unknown => "unknown",
        }
    }

    /// A step that is not done yet, and has no command.
    pub(super) fn pending(goal: Goal, detail: String) -> Self {
        Self {
            goal,
            evidence: Evidence::UnderWay,
            has_failed: false,
            detail,
            summary: None,
            services_to_restart: Vec::new(),
            command: String::new(),
            is_rotation: false,
            is_write_off: false,
            sql: String::new(),
        }
    }
}

/// All steps that close the leak, in the order in which they are shown.
pub(super) fn steps_to_close(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Vec<Step> {
    let mut steps = vec![replace_value_step(view, secret, leak), deliver_new_value_step(view, secret, leak)];
    if Capabilities::of(view).tracks_reads {
        steps.push(restart_readers_step(view, secret, leak));
    }
    steps.push(destroy_stored_value_step(view, secret, leak));
    steps.push(erase_copies_step(view, secret, leak));
    if let Some(current) = leak.versions.iter().find_map(|number| secrets::recreated_after(view, &secret.id, *number))
        && !is_leaked_value_current(secret, leak)
    {
        let detail = format!("v{} is not from a rotation, and may have the same value", current.number);
        for step in steps.iter_mut().filter(|step| step.is_done()) {
            *step = Step::unknown(step.goal, detail.clone());
        }
        (steps[0].command, steps[0].is_rotation) = (rotation_command(secret), true);
    }
    if is_unsynced_in_swarm(view, secret) {
        for step in steps.iter_mut().filter(|step| step.is_done() && matches!(step.goal, Goal::Unused | Goal::Erased)) {
            *step = Step::unknown(step.goal, "the Docker Swarm is not synced, and may have it".to_owned());
        }
    }
    steps.extend(other_secrets_step(view, secret, leak));
    steps.extend(settings_step(secret, leak));
    steps.extend(credential_steps::withdrawal_steps(view, secret, &leak.credentials));
    if let Some(warning) = credentials::unmanaged_warning(secret, |number| leak.versions.contains(&number)) {
        steps.push(Step::unknown(Goal::Withdrawn, warning));
    }
    for Step { command, detail, is_rotation, .. } in &mut steps {
        crate::advice::explain_obstacle(view, Some(&secret.id), command, detail);
        *is_rotation &= command.starts_with("wardroom secret rotate");
    }
    steps
}

/// Whether a sync service cannot confirm which value its Docker Swarm has under the secret's name.
fn is_unsynced_in_swarm(view: &ClusterView, secret: &Secret) -> bool {
    let running = view.tasks.values().filter(|task| task.state() == TaskState::Running);
    running.filter(|task| view.services.get(&task.service_id).is_some_and(copies::swarm::is_sync_service)).any(|task| {
        task.files.iter().any(|file| file.secret_id == secret.id && !secrets::is_verified(view, task, file))
    })
}

fn rotation_command(secret: &Secret) -> String {
    format!("wardroom secret rotate --erase-old {}", secret.name)
}

fn is_leaked_value_current(secret: &Secret, leak: &Exposure) -> bool {
    leak.versions.contains(&secret.current)
}

/// Whether the secret has a rotation that is running and not paused.
///
/// While it does, we do not suggest restarting programs or revoking the old value. That would only disturb the tasks
/// that the rotation has not reached yet.
fn has_active_rotation(view: &ClusterView, secret: &Secret) -> bool {
    view.rotations.owned_by(&secret.id).any(|rotation| rotations::is_running(rotation) && !rotation.paused)
}

/// Checks that the leaked value is no longer the secret's current value.
fn replace_value_step(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Replaced;
    let Some(current) = secret.current_version() else {
        let detail =
            if view.secrets.contains_key(&secret.id) { "the secret is revoked" } else { "the secret is removed" };
        return Step::done(goal, detail.to_owned());
    };
    if is_leaked_value_current(secret, leak) {
        let command = rotation_command(secret);
        let detail = format!("new tasks still receive it as v{}", current.number);
        return Step { command, is_rotation: true, ..Step::pending(goal, detail) };
    }

    let created_at = format_time(current.created_at_ms);
    let author = history::actor_name(view, &current.created_by);
    let by_author = if author.is_empty() { String::new() } else { format!(" by {author}") };
    Step::done(goal, format!("v{} was created on {created_at}{by_author}", current.number))
}

/// Builds the checklist step for delivering a replacement. The step is done once every running task that uses the
/// secret has a verified file with a value other than the leaked one.
fn deliver_new_value_step(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Delivered;
    if let Some(detail) = describe_use_in_swarm(view, secret, leak) {
        return Step::pending(goal, detail);
    }

    let mut total_files: usize = 0;
    let mut replaced_files: usize = 0;
    for task in view.tasks.values().filter(|task| task.state() == TaskState::Running) {
        for file in task.files.iter().filter(|file| file.secret_id == secret.id) {
            total_files += 1;
            if !leak.versions.contains(&file.version) && secrets::is_verified(view, task, file) {
                replaced_files += 1;
            }
        }
    }

    // A task keeps a file that was taken from it until its worker hears of that.
    let unerased = |number: &u32| Copies::find(view, &secret.id, VersionScope::One(*number)).pending;
    let locations = copies::locations(view, leak.versions.iter().flat_map(unerased));
    if replaced_files == total_files && !locations.is_empty() {
        return Step::unknown(goal, format!("{} may still have it", copies::abbreviated_list(&locations)));
    }

    let detail = if total_files == 0 {
        "no running task holds this value".to_owned()
    } else if replaced_files < total_files {
        format!("{replaced_files} of {} replaced", format::count(total_files, "file"))
    } else {
        format!("{replaced_files} of {} {}", format::count(total_files, "file"), secrets::verified_label(view))
    };
    if replaced_files == total_files { Step::done(goal, detail) } else { Step::pending(goal, detail) }
}

/// Names the services of a synced Docker Swarm whose containers have the value. Returns `None` if there are none.
fn describe_use_in_swarm(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Option<String> {
    let leaked_copies =
        view.unconfirmed_copies.owned_by(&secret.id).filter(|copy| leak.versions.contains(&copy.version));
    let users = copies::swarm::users(leaked_copies).filter(|user| user.service.tasks > 0);
    let names: Vec<String> = users.map(|user| user.service.name.clone()).collect();
    (!names.is_empty()).then(|| format!("still used by {} in the Docker Swarm", copies::abbreviated_list(&names)))
}

/// Checks for proof that no running program has the leaked value in its memory.
fn restart_readers_step(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Unused;
    let mut files = remains::files_in_use(view, &secret.id, |number| leak.versions.contains(&number));
    if secret.id.is_empty() {
        // The id of a removed secret may be unknown.
        let left = view
            .file_records
            .values()
            .chain(view.insertions.values())
            .filter(|file| file.memory.is_some() && !view.secrets.contains_key(&file.secret_id));
        files.extend(left.filter(|file| file.secret_name == secret.name && leak.versions.contains(&file.version)));
    }
    let Some(first) = files.first() else { return step_without_known_readers(view, secret, leak) };

    let readers: BTreeSet<String> = files.iter().map(|file| remains::describe_readers(view, file)).collect();
    let restartable = files.iter().filter(|file| remains::can_restart_readers(view, file));
    let services: BTreeSet<String> = restartable.map(|file| service_of(&file.task_name).to_owned()).collect();
    let is_unknown = files.iter().any(|file| {
        remains::is_unreachable(view, file)
            || file.memory.as_ref().is_some_and(|copy| !copy.ends_with_task || file.reading() != Reading::Read)
    });
    let (evidence, used) =
        if is_unknown { (Evidence::Unknown, "may still be used") } else { (Evidence::UnderWay, "still used") };
    let detail = format!("{used} by {}", copies::abbreviated_list(&Vec::from_iter(readers)));
    let mut step = Step { evidence, ..Step::pending(goal, detail) };
    if !is_unknown {
        let task_names = files.iter().map(|file| format::with_hostnames(view, &file.task_name)).collect();
        step.summary = Some(format!("{used} by {}", list_or_count(task_names, "running program")));
    }
    // Suggest a restart only once the replacement is complete. Before that, a program could get the leaked value again.
    if is_leaked_value_current(secret, leak) || has_active_rotation(view, secret) {
        return step;
    }
    let action = remains::action_for_host_programs(secret.current != 0);
    if !services.is_empty() && grants::awaits_value(view, secret) {
        // A new task would wait for a value, so a restart would stop the service.
        step.detail = format!("{}; give the secret a new value, or stop that", step.detail);
        (step.command, step.is_rotation) = (format!("wardroom secret rotate {}", secret.name), true);
    } else if let Some(service) = services.first() {
        step.command = format!("wardroom service update --force {service}");
        if let Some(file) = files.iter().find(|file| grants::has_lost_grant(view, file)) {
            step.detail =
                format!("{}; if they need a secret, first grant one: {}", step.detail, wardroom_api::WITHOUT_FILE);
            step.command = grants::replacement_command(wardroom_api::service_of(&file.task_name), &file.target);
        } else if files.iter().any(|file| copies::reads::has_ignored_signal(view, file)) {
            step.detail = format!("{}; {}", step.detail, copies::reads::CHECK_BEFORE_RESTART);
        }
        step.services_to_restart = services.into_iter().collect();
    } else if files.iter().any(|file| has_named_reader(view, file)) {
        // The worker confirms such a restart by itself.
        let is_stored = step.detail.contains("(until it is recreated)");
        step.detail = format!("{}; {} that", step.detail, if is_stored { "remove or recreate" } else { action });
    } else if first.memory.is_some() && !leak.credentials.iter().any(credentials::still_works) {
        step.detail = format!("{}; {action} that, and write it off only if this step stays unknown", step.detail);
        step.command = format!("wardroom secret write-off {}@{}", secret.name, first.version);
        step.is_write_off = true;
    }
    step
}

fn has_named_reader(view: &ClusterView, file: &FileRecord) -> bool {
    file.memory.as_ref().is_some_and(|copy| !copy.units.is_empty() || copy.location.contains("process "))
        && !remains::is_unreachable(view, file)
}

/// The step about running programs if none is known to have the value. That proves nothing while they can still get it.
fn step_without_known_readers(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Unused;
    let mut uses = leak.credentials.iter().flat_map(|credential| &credential.uses);
    if let Some(usage) = uses.find(|usage| usage.end() == CredentialUseEnd::ByPerson) {
        return Step { command: usage.command.clone(), ..Step::pending(goal, usage.text.clone()) };
    }
    if let Some(detail) = describe_use_in_swarm(view, secret, leak) {
        return Step::pending(goal, detail);
    }
    let leaked = view.unconfirmed_copies.owned_by(&secret.id).filter(|copy| leak.versions.contains(&copy.version));
    let nodes: Vec<String> =
        leaked.filter_map(copies::swarm::copy_of).flat_map(|copy| copy.unreachable.clone()).collect();
    if !nodes.is_empty() {
        return Step::unknown(goal, format!("may still be used on {}", copies::abbreviated_list(&nodes)));
    }
    let mut files = view.file_records.owned_by(&secret.id).filter(|file| leak.versions.contains(&file.version));
    if files.any(|file| file.state() != FileRecordState::Erased) {
        return Step::pending(goal, "once its files are erased".to_owned());
    }
    if leak.write_offs > 0 {
        return Step::done(goal, "by an admin's word: readers that were written off may still run".to_owned());
    }
    Step::done(goal, "no reader of the value is left".to_owned())
}

/// Checks that the managers, or Docker on a Docker Swarm, no longer store the leaked value in any version.
fn destroy_stored_value_step(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let destroys_revoked_values = Capabilities::of(view).destroys_revoked_values;
    let goal = if destroys_revoked_values { Goal::Destroyed } else { Goal::RemovedFromDocker };
    if let Some(credential) = leak.credentials.iter().find(|credential| credential.value_kept) {
        return Step::pending(goal, format!("v{} is kept until its retire hook has run", credential.version));
    }
    let stored_version =
        leak.versions.iter().copied().find(|number| secrets::is_value_stored(view, &secret.id, *number));
    let Some(number) = stored_version else {
        let behind = managers::without_erasure(view, secret);
        if !behind.is_empty() {
            let hostnames = Vec::from_iter(behind.iter().map(|manager| manager.node.hostname.clone()));
            let step = if behind.iter().all(managers::Manager::is_reachable) { Step::pending } else { Step::unknown };
            return step(goal, format!("may still be on {}", copies::abbreviated_list(&hostnames)));
        }
        return match leak.destroyed_at_ms {
            None | Some(UNKNOWN_TIME_MS) => Step::done(goal, "it is no longer listed".to_owned()),
            Some(at_ms) => {
                // Once all copies are erased, the version only has the time of the last erasure.
                Step::done(goal, format!("{}, no later than {}", leak.version_names(), format_time(at_ms)))
            }
        };
    };

    if !is_leaked_value_current(secret, leak) {
        if has_active_rotation(view, secret) {
            return Step::pending(goal, format!("v{number} is still stored; wait for the rotation"));
        }
        // Do not suggest revoking the version yet. That would disable an account or key that programs still use.
        if leak.credentials.iter().any(credentials::still_works) {
            return Step::pending(goal, format!("v{number} is kept for as long as it works"));
        }
    }

    let name = &secret.name;
    let is_revoked = secret.version(number).is_some_and(|version| !version.has_value());
    let is_deployed = view
        .tasks
        .values()
        .filter(|task| task.desired() <= TaskState::Running)
        .flat_map(|task| &task.files)
        .any(|file| file.secret_id == secret.id && file.version == number);
    let command = if number == secret.current {
        // The value must be replaced first, and an earlier step has the command for that.
        String::new()
    } else if is_revoked && !destroys_revoked_values && !is_deployed {
        // Docker keeps storing a revoked version until the version is removed.
        format!("wardroom secret prune --keep 0 {name}")
    } else if let Some(service) = grants::service_that_pins(view, &secret.id, number) {
        format!("wardroom why {service} {name}")
    } else if view.rotation_of_secret(&secret.id).is_some_and(rotations::is_paused) {
        // A single version cannot be revoked until the rotation has finished.
        format!("wardroom rotation resume {name}")
    } else {
        format!("wardroom secret revoke {name}@{number}")
    };
    Step { command, ..Step::pending(goal, format!("v{number} is still stored")) }
}

/// Checks that the erasure of every copy of the leaked value is confirmed.
fn erase_copies_step(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = if Capabilities::of(view).confirms_erasures { Goal::Erased } else { Goal::RemovedFromContainers };
    let mut pending = BTreeSet::new();
    let mut lost = BTreeSet::new();
    let mut is_unreachable = false;
    for number in &leak.versions {
        // Use the suspect machines that the leak analysis has found. `Copies::find` would miss them for a version that
        // the view no longer lists.
        let copies = Copies {
            suspect_machines: leak.suspect_machines.iter().collect(),
            ..Copies::find(view, &secret.id, VersionScope::One(*number))
        };
        is_unreachable |= copies.pending.iter().any(|file| remains::is_unreachable(view, file));
        let mut suspects = copies.suspect_machines.iter().filter_map(|machine| view.nodes.get(&machine.node_id));
        is_unreachable |= suspects.any(members::is_down);
        pending.extend(copies.pending_locations(view));
        lost.extend(copies.lost_locations(view));
    }
    if pending.is_empty() && lost.is_empty() {
        // The view lists no copy, but the audit log may show a file whose node was removed before it confirmed.
        return match leak.holders.iter().find(|holder| !holder.is_erased()) {
            Some(holder) => Step::unknown(goal, format!("{} held it on a removed node", holder.name)),
            None => Step::done(goal, "no task has a file with it".to_owned()),
        };
    }

    let evidence = if is_unreachable || !lost.is_empty() { Evidence::Unknown } else { Evidence::UnderWay };
    let certainty = if evidence == Evidence::UnderWay { "still" } else { "may still be" };
    let summary = format!("{certainty} in {}", list_or_count(pending.union(&lost).cloned().collect(), "place"));
    let mut details = Vec::new();
    if !pending.is_empty() {
        let certainty = if is_unreachable { "may still be" } else { "still" };
        details.push(format!("{certainty} in {}", list_locations(view, pending)));
    }
    if !lost.is_empty() {
        details.push(format!("may still be in {}", list_locations(view, lost)));
    }
    Step { summary: Some(summary), evidence, ..Step::pending(goal, details.join("; ")) }
}

/// The step for variables and arguments of services that still contain the leaked value.
fn settings_step(secret: &Secret, leak: &Exposure) -> Option<Step> {
    let shared = secret.shared_settings.iter().filter(|shared| leak.versions.contains(&shared.version));
    let locations = Vec::from_iter(BTreeSet::from_iter(shared.map(|shared| shared.location.clone())));
    let list = copies::abbreviated_list(&locations);
    let detail = format!("it is also in {list}; have that program read a secret's file instead");
    (!locations.is_empty()).then(|| Step::pending(Goal::NotInSettings, detail))
}

/// The step for other secrets that still store the leaked value, or whose programs may have it.
fn other_secrets_step(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Option<Step> {
    let shared = secret.shared_values.iter().filter(|shared| leak.versions.contains(&shared.version));
    let others: BTreeSet<String> = shared
        .filter(|shared| shared.other_secret_id != secret.id || !leak.versions.contains(&shared.other_version))
        .filter_map(|shared| {
            let Some(other) = view.secrets.get(&shared.other_secret_id) else {
                // Its programs outlive a removed secret.
                let files =
                    remains::files_in_use(view, &shared.other_secret_id, |number| number == shared.other_version);
                return Some(format!("{}@{}", files.first()?.secret_name, shared.other_version));
            };
            let versions = remains::versions_with_same_value(other, VersionScope::One(shared.other_version));
            let is_stored = versions.iter().any(|number| secrets::is_value_stored(view, &other.id, *number));
            let is_used = !remains::files_in_use(view, &other.id, |number| versions.contains(&number)).is_empty();
            (is_stored || is_used).then(|| format!("{}@{}", other.name, shared.other_version))
        })
        .collect();
    let command = format!("wardroom secret exposure {}", others.first()?);
    let detail = format!("it is also in {}", copies::abbreviated_list(&Vec::from_iter(others)));
    Some(Step { command, ..Step::pending(Goal::NotShared, detail) })
}

fn list_locations(view: &ClusterView, locations: BTreeSet<String>) -> String {
    format::with_hostnames(view, &copies::abbreviated_list(&Vec::from_iter(locations)))
}
