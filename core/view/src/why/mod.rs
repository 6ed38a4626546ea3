//! Explains why a service can or cannot read a secret, from the grant to the bytes. Checks the grant, the version, and
//! for each task its assignment, delivery, file and digest, and whether its program has read the file. Stops at the
//! first step that fails, with the reason and what to do. The functions are pure, so the command line and the console
//! show the same result.

mod service;
mod swarm;
mod task;

use wardroom_api::ClusterView;

use crate::copies;

/// The steps of the check, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The service's spec names the secret.
    Grant,
    /// The version of the grant exists.
    Version,
    /// A task of the service has a node, and should have the file.
    Assignment,
    /// The node has confirmed that it has the version.
    Delivery,
    File,
    /// The file's content matches the sealed value.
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
    Yes,
    /// The step is under way and will complete by itself.
    NotYet,
    /// The step failed, and an operator must act.
    No,
    /// The step is optional or cannot be checked, such as whether a program has read its file.
    Open,
}

impl StepResult {
    pub fn name(self) -> &'static str {
        match self {
            Self::Yes => "ok",
            Self::NotYet => "waiting",
            Self::No => "broken",
            Self::Open => "open",
        }
    }
}

/// The result of one step, with its reason. The texts contain names from the cluster, and must be sanitized before they
/// go to a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub step: Step,
    pub holds: StepResult,
    pub text: String,
    /// Whether the step fails because the program has ended.
    has_ended: bool,
    /// The result in a few words, such as `v2` or `verified`. Empty if the step failed or is waiting.
    pub short: String,
    /// What to do next. Empty if the step succeeded.
    pub next: String,
    /// The command line in `next`, if it has one. A value is left out, because the command asks for it.
    pub command: String,
    /// Unix milliseconds since when this is the state; 0 if unknown.
    pub since_ms: i64,
}

impl Link {
    fn new(step: Step, holds: StepResult, text: impl Into<String>) -> Self {
        let text = text.into();
        let short = String::new();
        let next = String::new();
        let command = String::new();
        Self { step, has_ended: false, holds, text, short, next, command, since_ms: 0 }
    }

    fn yes(step: Step, text: impl Into<String>) -> Self {
        Self::new(step, StepResult::Yes, text)
    }

    fn short(self, short: impl Into<String>) -> Self {
        Self { short: short.into(), ..self }
    }

    /// Whether the program still uses an earlier version.
    pub fn uses_old(&self) -> bool {
        self.step == Step::Read && !self.command.is_empty() && !self.has_ended
    }

    fn next(self, next: impl Into<String>) -> Self {
        Self { next: next.into(), ..self }
    }

    /// Sets the command. It is the whole advice, unless [`Self::next`] has said more.
    fn command(mut self, command: impl Into<String>) -> Self {
        self.command = command.into();
        if self.next.is_empty() {
            self.next.clone_from(&self.command);
        }
        self
    }

    fn since(self, since_ms: i64) -> Self {
        Self { since_ms, ..self }
    }
}

/// The results for one file of one task, from its assignment on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskChain {
    /// Empty for a service of a Docker Swarm, which stands for all its tasks.
    pub task_id: String,
    /// `web.1`
    pub task: String,
    /// The hostname, or the id of a removed node. Empty without a node.
    pub node: String,
    pub target: String,
    /// The place of its grant in [`Why::links`], which the version follows.
    pub grant: usize,
    /// Up to the first step that fails.
    pub links: Vec<Link>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Why {
    /// The Raft index of the view.
    pub index: u64,
    pub service: String,
    pub secret: String,
    /// The results for the service as a whole: grant and version of each grant, and an assignment only if the service
    /// has no task for the file.
    pub links: Vec<Link>,
    /// The results for each task that should run, and each of its files. Empty if an earlier step fails.
    pub tasks: Vec<TaskChain>,
}

impl Why {
    /// Whether no step has failed or is waiting.
    pub fn is_whole(&self) -> bool {
        self.first_problem().is_none()
    }

    /// The step to look at, with its task: the first that failed, otherwise the first that is waiting.
    pub fn first_problem(&self) -> Option<(Option<&TaskChain>, &Link)> {
        let first = |holds| self.with_tasks().find(move |(_, link)| link.holds == holds);
        first(StepResult::No).or_else(|| first(StepResult::NotYet))
    }

    fn with_tasks(&self) -> impl Iterator<Item = (Option<&TaskChain>, &Link)> {
        let of_tasks = self.tasks.iter().flat_map(|chain| chain.links.iter().map(move |link| (Some(chain), link)));
        self.links.iter().map(|link| (None, link)).chain(of_tasks)
    }
}

/// Checks a service and a secret, both by id. With `task_id`, only checks that task.
pub fn why(view: &ClusterView, service_id: &str, secret_id: &str, task_id: Option<&str>) -> Why {
    service::chain(view, service_id, secret_id, task_id)
}

/// Checks a service of a Docker Swarm, by name, with the service that syncs the secret. `None` if no Swarm's service of
/// that name has any synced secret, because the others are not reported.
pub fn why_in_swarm(view: &ClusterView, name: &str, secret_id: &str) -> Option<Why> {
    let Some(user) = copies::swarm::users(view.unconfirmed_copies.of(secret_id)).find(|user| user.service.name == name)
    else {
        return swarm::without_secret(view, name, view.secrets.get(secret_id)?);
    };
    let mut why = why(view, &copies::swarm::service_of(view, user.copy)?.id, secret_id, None);
    why.tasks.retain(|chain| !chain.task_id.is_empty() || chain.task == name);
    Some(why)
}

#[cfg(test)]
mod tests;
