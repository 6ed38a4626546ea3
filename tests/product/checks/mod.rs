//! Checks wardroom's guarantees, one in each file. Add the check of a new file to [`all`].

mod closed_files;
mod converged;
mod credentials;
mod erased;
mod exact_files;
mod kept_files;
mod leaks;
mod leases;
mod new_values;
mod obeyed;
mod paced_hooks;
mod plans;
mod records;
mod refusals;
mod restarts;
mod setbacks;
mod single_copies;
mod status;
mod survivors;
mod synced;

use wardroom_api::v1::{Secret, Service, ServiceSpec, Task, Version};

use self::credentials::{logins, open_leaks, retired, revived, unfinished, withdrawn};
use crate::lab::{Lab, Output};
use crate::step::{Disturbs, Effect, Erases, Step};
use crate::world::World;

/// The result of a check. The error describes the violation.
pub(crate) type Verdict = Result<(), String>;

/// A step whose command has ended.
pub(crate) struct Turn<'a> {
    pub lab: &'a Lab,
    pub step: &'a Step,
    /// The output of the same command with `--plan`, which ran just before.
    pub plan: Option<&'a Output>,
    pub output: &'a Output,
    pub before: &'a World,
    pub now: &'a World,
}

impl<'a> Turn<'a> {
    /// The versions of which the command has said that they are erased.
    fn erased_versions(&self) -> Vec<&'a Version> {
        // A source without a new value begins no rotation, and the command says so.
        let has_erased = self.output.code == 0 && !self.output.text.contains("nothing was erased");
        if !has_erased {
            return Vec::new();
        }
        let Some(erases) = self.step.erases else { return Vec::new() };
        let Some(secret) = self.before.intent.view.secret_named(&self.step.names[0]) else { return Vec::new() };
        let versions = secret.versions.iter().filter(|version| match erases {
            Erases::All => true,
            Erases::Version(number) => version.number == number,
            Erases::Current => version.number == secret.current,
        });
        versions.collect()
    }

    /// The name of the secret whose copies the step has successfully written off.
    fn written_off_secret(&self) -> Option<&'a str> {
        match &self.step.effects[..] {
            [Effect::WriteOff(name)] if self.output.code == 0 => Some(name),
            _ => None,
        }
    }

    /// The markers of a secret that the step has written off while it was not synced. The Docker Swarm may keep them.
    fn written_off_in_swarm(&self) -> Vec<String> {
        let Some(name) = self.written_off_secret() else { return Vec::new() };
        if self.before.syncing().is_some_and(|spec| spec.grants.iter().any(|grant| grant.secret_name == name)) {
            return Vec::new();
        }
        self.before.intent.markers_of(name).map(str::to_owned).collect()
    }

    /// Whether the step disturbs the node on which the task ran.
    fn disturbs(&self, task: &Task) -> bool {
        match self.step.disturbs {
            Disturbs::Nobody => false,
            Disturbs::Node(node) | Disturbs::Daemon { node, .. } => self.before.hostname(task) == node,
            Disturbs::Everybody => true,
        }
    }

    /// Whether the step names the service or one of its secrets, or is about machines.
    fn concerns(&self, service: &Service) -> bool {
        let spec = service.spec.as_ref().unwrap();
        let mut names = spec.grants.iter().map(|grant| &grant.secret_name).chain([&spec.name]);
        self.step.names.is_empty() || names.any(|name| self.step.is_about(name))
    }

    /// Whether the step has given one of the service's secrets a value with which programs exit, even for a moment.
    fn gave_bad_value_to(&self, spec: &ServiceSpec) -> bool {
        let intent = &self.now.intent;
        let secrets = spec.grants.iter().filter_map(|grant| intent.view.secrets.get(&grant.secret_id));
        let mut versions = secrets.flat_map(|secret| &secret.versions);
        versions.any(|version| intent.is_bad(version) && !self.before.intent.credentials.contains_key(&version.id))
    }

    /// The secrets that the step names, and those of the services that it names. Configs are left out.
    fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let intent = &self.now.intent;
        intent.view.secrets.values().filter(|secret| {
            let is_of_service =
                intent.specs().any(|(_, spec)| self.step.is_about(&spec.name) && spec.grants_secret(&secret.id));
            !secret.name.starts_with(wardroom_api::CONFIG) && (self.step.is_about(&secret.name) || is_of_service)
        })
    }

    /// Whether the state of a node has changed during the step. On a busy machine, that can happen without a fault.
    fn has_node_changed(&self) -> bool {
        let nodes = &self.now.intent.view.nodes;
        self.before.intent.view.nodes.values().any(|before| {
            !before.runner && nodes.get(&before.id).is_none_or(|now| now.state_since_ms != before.state_since_ms)
        })
    }
}

/// One guarantee. For each step, the methods are called in the order in which they are declared.
pub(crate) trait Check {
    fn begin(&mut self, _step: &Step, _before: &World) {}

    /// Called again and again until the step has settled.
    fn watch(&mut self, _lab: &Lab) {}

    /// Must hold as soon as the command has ended.
    fn at_once(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }

    /// The step has settled once this holds for all checks. A check is asked only if it holds for those before it.
    fn eventually(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }

    /// Whether the run must end if [`Self::eventually`] never holds. Otherwise it continues without this check.
    fn is_needed_by_others(&self) -> bool {
        true
    }

    fn when_settled(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }
}

/// All checks, with their names. Those that read files come after `new values`, because a worker can mistake the test's
/// read for one by the program.
pub(crate) fn all() -> Vec<(&'static str, Box<dyn Check>)> {
    vec![
        ("logins", Box::<logins::Logins>::default()),
        ("withdrawn", Box::<withdrawn::Withdrawn>::default()),
        ("obeyed", Box::<obeyed::Obeyed>::default()),
        ("converged", Box::new(converged::Converged)),
        ("setbacks", Box::new(setbacks::Setbacks)),
        ("new values", Box::<new_values::NewValues>::default()),
        ("synced", Box::new(synced::Synced)),
        ("retired", Box::<retired::Retired>::default()),
        ("exact files", Box::new(exact_files::ExactFiles)),
        ("closed files", Box::new(closed_files::ClosedFiles)),
        ("leases", Box::new(leases::Leases)),
        ("erased", Box::<erased::Erased>::default()),
        ("kept files", Box::<kept_files::KeptFiles>::default()),
        ("restarts", Box::new(restarts::Restarts)),
        ("paced hooks", Box::<paced_hooks::PacedHooks>::default()),
        ("survivors", Box::new(survivors::Survivors)),
        ("single copies", Box::<single_copies::SingleCopies>::default()),
        ("plans", Box::new(plans::Plans)),
        ("refusals", Box::new(refusals::Refusals)),
        ("status", Box::new(status::Status)),
        ("unfinished", Box::new(unfinished::Unfinished)),
        ("revived", Box::<revived::Revived>::default()),
        ("open leaks", Box::<open_leaks::OpenLeaks>::default()),
        ("records", Box::<records::Records>::default()),
        ("leaks", Box::new(leaks::Leaks)),
    ]
}
