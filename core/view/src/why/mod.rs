//! Explains why a service can or cannot read a secret, by following the secret from its grant to the program.
//!
//! The check covers the grant and its version, and then for each task the assignment, the delivery, the file, its
//! digest, and whether the program has read it. The results form a chain of links, which ends at the first step that
//! fails. That link gives the reason and says what to do.

mod service;
mod swarm;
mod task;

use wardroom_api::ClusterView;
use wardroom_api::v1::Grant;

use crate::copies;

/// The steps of the check, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The service's spec grants the secret.
    Grant,
    /// The version that the grant refers to exists.
    Version,
    /// A task of the service has a node, and should have the file.
    Assignment,
    /// The node has confirmed that it has the version.
    Delivery,
    /// The file exists at its path.
    File,
    /// The file's content matches the stored value.
    Digest,
    /// The task's own program has read the file.
    Read,
}

impl Step {
    pub fn name(self) -> &'static str {
        match self {
            Self::Grant => "grant",
            Self::Version => "version",
            Self::Assignment => "assignment",
            Self::Delivery => "delivery",
            Self::File => "file",
            Self::Digest => "digest",
            Self::Read => "read",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepResult {
    Passed,
    /// The step is in progress and will complete by itself.
    Waiting,
    /// The step failed, and an operator must act.
    Failed,
    /// The step is optional or cannot be checked, such as whether a program has read its file.
    Inconclusive,
}

impl StepResult {
    pub fn name(self) -> &'static str {
        match self {
            Self::Passed => "ok",
            Self::Waiting => "waiting",
            Self::Failed => "broken",
            Self::Inconclusive => "open",
        }
    }
}

/// The result of one step, with its reason. The texts contain names from the cluster, and must be sanitized before they
/// go to a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub step: Step,
    pub result: StepResult,
    pub text: String,
    /// Whether the step fails because the program has ended.
    has_program_ended: bool,
    /// The result in a few words, such as `v2` or `verified`. Empty if the step failed or is waiting.
    pub short_text: String,
    /// What the user should do next. Empty if the step succeeded.
    pub advice: String,
    /// The command line within the advice, if there is one. It never includes a value, because the command asks for it.
    pub command: String,
    /// Since when the step has had this result, in Unix milliseconds, or 0 if that is unknown.
    pub since_ms: i64,
}

impl Link {
    fn new(step: Step, result: StepResult, text: impl Into<String>) -> Self {
        Self {
            step,
            result,
            text: text.into(),
            has_program_ended: false,
            short_text: String::new(),
            advice: String::new(),
            command: String::new(),
            since_ms: 0,
        }
    }

    fn passed(step: Step, text: impl Into<String>) -> Self {
        Self::new(step, StepResult::Passed, text)
    }

    fn waiting(step: Step, text: impl Into<String>) -> Self {
        Self::new(step, StepResult::Waiting, text)
    }

    fn failed(step: Step, text: impl Into<String>) -> Self {
        Self::new(step, StepResult::Failed, text)
    }

    fn inconclusive(step: Step, text: impl Into<String>) -> Self {
        Self::new(step, StepResult::Inconclusive, text)
    }

    fn with_short_text(self, short_text: impl Into<String>) -> Self {
        Self { short_text: short_text.into(), ..self }
    }

    fn with_advice(self, advice: impl Into<String>) -> Self {
        Self { advice: advice.into(), ..self }
    }

    /// Sets the command. If the link has no advice yet, the command also becomes its advice.
    fn with_command(mut self, command: impl Into<String>) -> Self {
        self.command = command.into();
        if self.advice.is_empty() {
            self.advice.clone_from(&self.command);
        }
        self
    }

    fn since(self, since_ms: i64) -> Self {
        Self { since_ms, ..self }
    }

    /// Whether this link reports a running program that still uses an earlier version. That is the only case in which
    /// the read step of a running program has a command.
    pub fn uses_earlier_version(&self) -> bool {
        self.step == Step::Read && !self.command.is_empty() && !self.has_program_ended
    }
}

/// A grant whose delivery to the tasks is being checked.
#[derive(Clone, Copy)]
struct CheckedGrant<'a> {
    grant: &'a Grant,
    /// The version that the tasks should have.
    version: u32,
    /// The index of the grant's link in [`Why::links`].
    link_index: usize,
}

/// The results for one file of one task, starting with its assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskChain {
    /// Empty if the chain is about a service of a Docker Swarm, which has one chain for all its tasks.
    pub task_id: String,
    /// The name of the task, such as `web.1`, or of the Swarm service.
    pub task_name: String,
    /// The hostname of the task's node, or the id of a removed node. Empty if the task has no node.
    pub hostname: String,
    pub target: String,
    /// The index of the grant's link in [`Why::links`]. The link for the grant's version comes right after it.
    pub grant_link_index: usize,
    /// The results of the steps, up to the first one that fails.
    pub links: Vec<Link>,
}

/// The explanation of why a service can or cannot read a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Why {
    /// The Raft index of the view.
    pub index: u64,
    pub service: String,
    pub secret: String,
    /// The results for the service as a whole: a grant link and a version link for each grant, and an assignment link
    /// if the service has no task to check.
    pub links: Vec<Link>,
    /// The results for each file of each task that should run. Empty if an earlier step fails.
    pub tasks: Vec<TaskChain>,
}

impl Why {
    /// Whether no step has failed or is waiting.
    pub fn has_no_problem(&self) -> bool {
        self.first_problem().is_none()
    }

    /// The link that the user should look at, with its task's chain if it has one. This is the first link that failed,
    /// or else the first that is waiting.
    pub fn first_problem(&self) -> Option<(Option<&TaskChain>, &Link)> {
        if let Some(failed) = self.all_links().find(|(_, link)| link.result == StepResult::Failed) {
            return Some(failed);
        }
        self.all_links().find(|(_, link)| link.result == StepResult::Waiting)
    }

    /// The links of the service, followed by the links of each task together with that task's chain.
    fn all_links(&self) -> impl Iterator<Item = (Option<&TaskChain>, &Link)> {
        let service_links = self.links.iter().map(|link| (None, link));
        let task_links = self.tasks.iter().flat_map(|chain| chain.links.iter().map(move |link| (Some(chain), link)));
        service_links.chain(task_links)
    }
}

/// Explains why a service can or cannot read a secret. If `task_id` is given, only that task is checked.
pub fn explain(view: &ClusterView, service_id: &str, secret_id: &str, task_id: Option<&str>) -> Why {
    service::check_service(view, service_id, secret_id, task_id)
}

/// Explains why the Docker Swarm service `name` can or cannot read a synced secret. Returns `None` if no Swarm service
/// with this name has any synced secret, because the managers do not learn about the other services of a Swarm.
pub fn explain_swarm_service(view: &ClusterView, name: &str, secret_id: &str) -> Option<Why> {
    let mut users = copies::swarm::users(view.unconfirmed_copies.owned_by(secret_id));
    let Some(user) = users.find(|user| user.service.name == name) else {
        return swarm::explain_missing_secret(view, name, view.secrets.get(secret_id)?);
    };

    let sync_service = copies::swarm::sync_service_of(view, user.copy)?;
    let mut explanation = explain(view, &sync_service.id, secret_id, None);
    // Keep the chains of the sync service's own tasks, and drop those of the other Swarm services.
    explanation.tasks.retain(|chain| !chain.task_id.is_empty() || chain.task_name == name);
    Some(explanation)
}

#[cfg(test)]
mod tests;
