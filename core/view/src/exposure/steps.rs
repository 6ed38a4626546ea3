//! Lists the steps that close a leak, each with its proof or with what is missing.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::service_of;
use wardroom_api::v1::{CredentialUse, CredentialUseEnd, Secret, Task, TaskState};

use super::remains::{named_or_counted, readers};
use super::{Exposure, when};
use crate::copies::{self, Copies};
use crate::{Capabilities, credentials, format, history, rotations, secrets};

/// What has to be true for a leak to be closed, in the order in which a revocation gets there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    Replaced,
    Delivered,
    Destroyed,
    RemovedFromDocker,
    Erased,
    RemovedFromContainers,
    Disabled,
    Disconnected,
    Retired,
    Withdrawn,
    Unused,
}

impl Goal {
    /// The goal as a statement. Scripts read it.
    pub fn text(self) -> &'static str {
        self.words()[0]
    }

    /// The goal as an order, and what to say once it is carried out.
    pub fn title(self, is_done: bool) -> &'static str {
        self.words()[if is_done { 2 } else { 1 }]
    }

    #[rustfmt::skip] // a table reads by its rows
    fn words(self) -> [&'static str; 3] {
        match self {
            Self::Replaced => ["the value is no longer current", "Replace the value", "No longer current"],
            Self::Delivered =>
                ["every running task has a different value", "Deliver another value", "No task is given it"],
            Self::Destroyed =>
                ["the value is destroyed on the managers", "Destroy it on the managers", "Destroyed on the managers"],
            Self::RemovedFromDocker =>
                ["Docker no longer stores the value", "Remove it from Docker", "Removed from Docker"],
            Self::Erased =>
                ["every worker has confirmed the erasure", "Erase it on the workers", "Erased on the workers"],
            Self::RemovedFromContainers =>
                ["no container has the value", "Remove it from the containers", "Removed from the containers"],
            Self::Disabled => ["its database account is disabled", "Disable the account", "Account disabled"],
            Self::Disconnected => ["the account's sessions have ended", "End its sessions", "Sessions ended"],
            Self::Retired => ["the key is retired at its provider", "Retire the key", "Key retired"],
            Self::Withdrawn => ["the value no longer works", "Withdraw it yourself", "Withdrawn"],
            Self::Unused =>
                ["no running program still uses the value", "Restart its readers", "No running program uses it"],
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub goal: Goal,
    pub is_done: bool,
    /// Whether the last attempt at a database or a provider has failed.
    pub has_failed: bool,
    /// How that is known, or what is missing.
    pub proof: String,
    /// The same in a few words, if `proof` lists places.
    pub summary: Option<String>,
    /// The services that have to be restarted. `command` restarts the first.
    pub restarts: Vec<String>,
    /// The command that does the step. Empty if the cluster does it by itself, or an earlier step does.
    pub command: String,
    /// Whether `command` rotates the secret, which takes a new value.
    pub is_rotation: bool,
    /// The statement with which an admin can do a failed step at a database. Otherwise empty.
    pub sql: String,
}

impl Step {
    pub(super) fn done(goal: Goal, proof: String) -> Self {
        Self { is_done: true, ..Self::open(goal, proof, String::new()) }
    }

    pub(super) fn open(goal: Goal, proof: String, command: String) -> Self {
        Self {
            goal,
            is_done: false,
            has_failed: false,
            proof,
            summary: None,
            restarts: Vec::new(),
            command,
            is_rotation: false,
            sql: String::new(),
        }
    }
}

pub(super) fn all(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Vec<Step> {
    let mut steps = vec![replaced(view, secret, leak), delivered(view, secret, leak)];
    // A Docker Swarm does not know what programs read.
    if Capabilities::of(view).tracks_reads {
        steps.push(unused(view, secret, leak));
    }
    steps.extend([destroyed(view, secret, leak), erased(view, secret, leak)]);
    steps.extend(super::credential_steps::all(view, secret, &leak.credentials));
    steps
}

fn running(view: &ClusterView) -> impl Iterator<Item = &Task> {
    view.tasks.values().filter(|task| task.state() == TaskState::Running)
}

fn is_current(secret: &Secret, leak: &Exposure) -> bool {
    leak.versions.contains(&secret.current)
}

/// Whether a rotation is replacing the value. A command would then only disturb the tasks that still have it.
fn is_rotating(view: &ClusterView, secret: &Secret) -> bool {
    view.rotations.of(&secret.id).any(|rotation| rotations::is_running(rotation) && !rotation.paused)
}

fn replaced(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Replaced;
    match secret.current_version() {
        None if !view.secrets.contains_key(&secret.id) => Step::done(goal, "the secret is removed".to_owned()),
        None => Step::done(goal, "the secret is revoked".to_owned()),
        Some(current) if is_current(secret, leak) => {
            let command = format!("wardroom secret rotate --erase-old {}", secret.name);
            let proof = format!("new tasks still receive it as v{}", current.number);
            Step { is_rotation: true, ..Step::open(goal, proof, command) }
        }
        Some(current) => {
            let when = when(current.created_at_ms);
            let who = history::who(view, &current.created_by);
            let by = if who.is_empty() { String::new() } else { format!(" by {who}") };
            Step::done(goal, format!("v{} was created on {when}{by}", current.number))
        }
    }
}

fn delivered(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Delivered;
    let files = running(view).flat_map(|task| task.files.iter().map(move |file| (task, file)));
    let files: Vec<_> = files.filter(|(_, file)| file.secret_id == secret.id).collect();
    let others = files.iter().filter(|(_, file)| !leak.versions.contains(&file.version));
    let verified = others.filter(|(task, file)| secrets::is_verified(view, task, file)).count();
    let proof = match files.len() {
        0 => "no running task holds the secret".to_owned(),
        all => format!("{verified} of {} {}", format::count(all, "file"), secrets::verified(view)),
    };
    if let Some(proof) = use_in_swarm(view, secret, leak) {
        return Step::open(goal, proof, String::new());
    }
    if verified == files.len() { Step::done(goal, proof) } else { Step::open(goal, proof, String::new()) }
}

/// Names the services of a synced Docker Swarm whose containers have the value, if there are any.
fn use_in_swarm(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Option<String> {
    let leaked = view.unconfirmed_copies.of(&secret.id).filter(|copy| leak.versions.contains(&copy.version));
    let users = copies::swarm::users(leaked).filter(|user| user.service.tasks > 0);
    let names: Vec<String> = users.map(|user| user.service.name.clone()).collect();
    (!names.is_empty()).then(|| format!("still used by {} in the Docker Swarm", copies::list(&names)))
}

fn unused(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = Goal::Unused;
    // For a credential the leader has looked further, also at programs that may have read it.
    let lasts = |reason: &&CredentialUse| matches!(reason.end(), CredentialUseEnd::Timed | CredentialUseEnd::ByPerson);
    if let Some(reason) = leak.credentials.iter().flat_map(|credential| &credential.uses).find(lasts) {
        return Step::open(goal, reason.text.clone(), reason.command.clone());
    }
    let users = readers(view, &secret.id, |number| leak.versions.contains(&number));
    let services: BTreeSet<&str> = users.iter().map(|file| service_of(&file.task_name)).collect();
    let Some(first) = services.first() else {
        return match use_in_swarm(view, secret, leak) {
            Some(proof) => Step::open(goal, proof, String::new()),
            None => Step::done(goal, "according to the workers".to_owned()),
        };
    };
    let places = format::with_hostnames(view, &copies::list(&copies::places(view, users.iter().copied())));
    let mut step = Step::open(goal, format!("still used by {places}"), String::new());
    let tasks = users.iter().map(|file| format::with_hostnames(view, &file.task_name)).collect();
    step.summary = Some(format!("still used by {}", named_or_counted(tasks, "running program")));
    if !is_current(secret, leak) && !is_rotating(view, secret) {
        step.command = format!("wardroom service update --force {first}");
        step.restarts = services.iter().map(|name| (*name).to_owned()).collect();
    }
    step
}

fn destroyed(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let destroys_values = Capabilities::of(view).destroys_revoked_values;
    let goal = if destroys_values { Goal::Destroyed } else { Goal::RemovedFromDocker };
    if let Some(kept) = leak.credentials.iter().find(|credential| credential.value_kept) {
        return Step::open(goal, format!("v{} is kept until its retire hook has run", kept.version), String::new());
    }
    let Some(stored) = leak.versions.iter().find(|number| secrets::is_encrypted(view, &secret.id, **number)) else {
        return match leak.destroyed_at_ms {
            None | Some(0) => Step::done(goal, "it is no longer listed".to_owned()),
            Some(at_ms) => Step::done(goal, format!("{}, on {}", leak.version_names(), when(at_ms))),
        };
    };
    if !is_current(secret, leak) && is_rotating(view, secret) {
        return Step::open(goal, format!("v{stored} is still stored; wait for the rotation"), String::new());
    }
    // A revoke would withdraw the credential from the programs that still use it.
    if !is_current(secret, leak) && leak.credentials.iter().any(credentials::works) {
        return Step::open(goal, format!("v{stored} is kept for as long as it works"), String::new());
    }
    let is_revoked = secret.version(*stored).is_some_and(|version| !version.has_value());
    let command = match &secret.name {
        _ if *stored == secret.current => String::new(),
        name if is_revoked && !destroys_values => format!("wardroom secret prune --keep 0 {name}"),
        name => format!("wardroom secret revoke {name}@{stored}"),
    };
    Step::open(goal, format!("v{stored} is still stored"), command)
}

fn erased(view: &ClusterView, secret: &Secret, leak: &Exposure) -> Step {
    let goal = if Capabilities::of(view).confirms_erasures { Goal::Erased } else { Goal::RemovedFromContainers };
    let mut pending = BTreeSet::new();
    let mut lost = BTreeSet::new();
    for number in &leak.versions {
        let of_version = Copies { machines: leak.machines.iter().collect(), ..Copies::of(view, &secret.id, *number) };
        pending.extend(of_version.pending_places(view));
        lost.extend(of_version.lost_places(view));
    }
    let named = |places: BTreeSet<String>| format::with_hostnames(view, &copies::list(&Vec::from_iter(places)));
    let verb = if lost.is_empty() { "still" } else { "may still be" };
    let summary = Some(format!("{verb} in {}", named_or_counted(&pending | &lost, "place")));
    let mut missing = Vec::new();
    if !pending.is_empty() {
        missing.push(format!("still in {}", named(pending)));
    }
    if !lost.is_empty() {
        missing.push(format!("may still be in {}", named(lost)));
    }
    if !missing.is_empty() {
        return Step { summary, ..Step::open(goal, missing.join("; "), String::new()) };
    }
    match leak.holders.iter().find(|holder| !holder.is_erased()) {
        Some(holder) => Step::open(goal, format!("{} held it on a removed node", holder.name), String::new()),
        None => Step::done(goal, "no task has a file with it".to_owned()),
    }
}
