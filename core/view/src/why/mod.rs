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

/// The steps on a secret's way to a program, in order. Each is checked to explain why a service cannot read the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The service's spec grants the secret.
    Grant,
    /// The version that the grant refers to exists.
    Version,
    /// A task of the service is placed on a node, and the leader has assigned the secret file to it.
    Assignment,
    /// The task's node has confirmed that it received the expected version of the secret.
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

/// The result of one step on a secret's way to a program, such as its delivery, with an explanation.
///
/// The texts contain names from the cluster, and must be sanitized before they are written to a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub step: Step,
    pub result: StepResult,
    pub text: String,
    /// For a task that runs as a process, the `File` step's `text` gives both the path that the process sees and the
    /// path on the host. This is that text without the host path.
    pub text_without_host_path: Option<String>,
    uses_earlier_version: bool,
    /// The result in a few words, such as `v2` or `verified`. Empty if the step failed or is waiting.
    pub short_text: String,
    /// What the user should do next. Empty if the step succeeded.
    pub advice: String,
    /// The command line that `advice` suggests, if any. It contains no secret value, because the command prompts for
    /// that.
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
            text_without_host_path: None,
            uses_earlier_version: false,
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

    /// Sets the command that the user should run. If there is no advice text yet, the command is used as the advice
    /// too.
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

    /// Whether this result says that a running program still uses an earlier version of the secret.
    pub fn uses_earlier_version(&self) -> bool {
        self.uses_earlier_version
    }
}

/// A service's grant of a secret, while we check whether the service's tasks have received that secret.
#[derive(Clone, Copy)]
struct CheckedGrant<'a> {
    grant: &'a Grant,
    /// The version of the secret that the service's tasks should have: the pinned one, or else the current one.
    version: u32,
    /// The index of the entry in [`Why::links`] which says that the service has this grant.
    grant_link_index: usize,
}

/// The results of following one secret file to one task, step by step from `Assignment` to `Read`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskChain {
    /// The id of the task. Empty if these results are about a whole service in a Docker Swarm instead of a single task.
    pub task_id: String,
    /// The name of the task, such as `web.1`, or of the Swarm service.
    pub task_name: String,
    /// The hostname of the task's node, or the id of a removed node. Empty if the task has no node.
    pub hostname: String,
    pub target: String,
    /// The index of the entry in [`Why::links`] which says that the service is granted this secret file. The next entry
    /// says whether the granted version exists.
    pub grant_link_index: usize,
    /// The results of the steps, up to the first one that fails.
    pub links: Vec<Link>,
}

/// The explanation of why a service can or cannot read a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Why {
    /// The Raft index of the cluster state that this explanation is based on.
    pub index: u64,
    pub service: String,
    pub secret: String,
    /// The results of the steps that apply to the whole service: `Grant` and `Version` for each grant, and `Assignment`
    /// if the service has no task to check.
    pub links: Vec<Link>,
    /// One list of step results for each secret file of each task that should run. A grant whose `Grant` or `Version`
    /// step has failed gets none.
    pub tasks: Vec<TaskChain>,
}

impl Why {
    /// Whether no step has failed or is waiting.
    pub fn has_no_problem(&self) -> bool {
        self.first_problem().is_none()
    }

    /// The result that the user should look at: the first failed step, or else the first that is waiting. If that step
    /// is about one task, the task's results are returned with it.
    pub fn first_problem(&self) -> Option<(Option<&TaskChain>, &Link)> {
        if let Some(failed) = self.all_links().find(|(_, link)| link.result == StepResult::Failed) {
            return Some(failed);
        }
        self.all_links().find(|(_, link)| link.result == StepResult::Waiting)
    }

    /// All step results: first those for the whole service, then those for each task, paired with the task's
    /// `TaskChain`.
    fn all_links(&self) -> impl Iterator<Item = (Option<&TaskChain>, &Link)> {
        let service_links = self.links.iter().map(|link| (None, link));
        let task_links = self.tasks.iter().flat_map(|chain| chain.links.iter().map(move |link| (Some(chain), link)));
        service_links.chain(task_links)
    }
}

/// Explains why a service can or cannot read a secret. If `task_id` is given, only that task is checked.
pub fn explain(view: &ClusterView, service_id: &str, secret_id: &str, task_id: Option<&str>) -> Why {
    let mut why = service::check_service(view, service_id, secret_id, task_id);
    for link in why.links.iter_mut().chain(why.tasks.iter_mut().flat_map(|task| &mut task.links)) {
        crate::advice::explain_obstacle(view, Some(secret_id), &mut link.command, &mut link.advice);
    }
    why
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
    // The explanation covers every Swarm service that has the secret. Keep only the requested one, plus the tasks of
    // the service in wardroom that does the syncing (only those have a task id).
    explanation.tasks.retain(|chain| !chain.task_id.is_empty() || chain.task_name == name);
    Some(explanation)
}

#[cfg(test)]
mod tests;
