//! The promises. Each file has one; a new file goes into [`all`].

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
mod plans;
mod records;
mod refusals;
mod restarts;
mod setbacks;
mod single_copies;
mod status;
mod survivors;
mod synced;

use wardroom_api::v1::{Secret, Service, ServiceSpec, Version};

use self::credentials::{logins, retired, unfinished, withdrawn};
use crate::lab::{Lab, Output};
use crate::step::{Effect, Erases, Step};
use crate::world::World;

/// The error says what is wrong.
pub(crate) type Verdict = Result<(), String>;

/// A step whose command has ended.
pub(crate) struct Turn<'a> {
    pub lab: &'a Lab,
    pub step: &'a Step,
    /// Of the same line with `--plan`, just before.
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
        let (Some(erases), true) = (self.step.erases, has_erased) else { return Vec::new() };
        let Some(secret) = self.before.intent.view.secret_named(&self.step.names[0]) else { return Vec::new() };
        let is_meant = |version: &&Version| match erases {
            Erases::All => true,
            Erases::Version(named) => version.number == named,
            Erases::Current => version.number == secret.current,
        };
        secret.versions.iter().filter(is_meant).collect()
    }

    /// The markers of a secret that the step has written off while it was not synced. The Docker Swarm may keep them.
    fn written_off_in_swarm(&self) -> Vec<String> {
        let ([Effect::WriteOff(name)], 0) = (&self.step.effects[..], self.output.code) else { return Vec::new() };
        if self.before.syncing().is_some_and(|spec| spec.grants.iter().any(|grant| grant.secret_name == *name)) {
            return Vec::new();
        }
        let credentials = self.before.intent.credentials.values().filter(|it| it.secret == *name);
        credentials.map(|credential| credential.marker.clone()).collect()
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

    /// The secrets that the step names, and those of the services that it names. No configs.
    fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let intent = &self.now.intent;
        intent.view.secrets.values().filter(|secret| {
            let is_of_service =
                intent.specs().any(|(_, it)| self.step.is_about(&it.name) && it.grants_secret(&secret.id));
            !secret.name.starts_with(wardroom_api::CONFIG) && (self.step.is_about(&secret.name) || is_of_service)
        })
    }

    /// Whether the managers took a node for dead, or for alive again. On a busy machine that needs no fault.
    fn has_node_changed(&self) -> bool {
        let nodes = &self.now.intent.view.nodes;
        self.before.intent.view.nodes.values().any(|before| {
            !before.runner && nodes.get(&before.id).is_none_or(|now| now.state_since_ms != before.state_since_ms)
        })
    }
}

/// The methods are called in this order for each step.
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

    /// Whether the later steps are left out if [`Self::eventually`] never holds. If not, only this check is.
    fn is_needed_by_others(&self) -> bool {
        true
    }

    fn when_settled(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }
}

/// Those that read files come after `new values`, which a read could mislead.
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
        ("survivors", Box::new(survivors::Survivors)),
        ("single copies", Box::<single_copies::SingleCopies>::default()),
        ("plans", Box::new(plans::Plans)),
        ("refusals", Box::new(refusals::Refusals)),
        ("status", Box::new(status::Status)),
        ("unfinished", Box::new(unfinished::Unfinished)),
        ("records", Box::<records::Records>::default()),
        ("leaks", Box::new(leaks::Leaks)),
    ]
}
