//! The promises. Each file has one; a new file goes into [`all`].

mod closed_files;
mod converged;
mod erased;
mod exact_files;
mod kept_files;
mod leaks;
mod leases;
mod new_values;
mod plans;
mod records;
mod refusals;
mod restarts;
mod retired;
mod status;
mod survivors;
mod synced;

use wardroom_api::v1::Secret;

use crate::lab::{Lab, Output};
use crate::step::Step;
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

impl Turn<'_> {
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
    fn begin(&mut self, _before: &World) {}

    /// Called again and again until the step has settled.
    fn watch(&mut self) {}

    /// Must hold as soon as the command has ended.
    fn at_once(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }

    /// The step has settled once this holds for all checks. A check is asked only if it holds for those before it.
    fn eventually(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }

    fn when_settled(&mut self, _turn: &Turn<'_>) -> Verdict {
        Ok(())
    }
}

/// Those that read files come after `new values`, which a read could mislead.
pub(crate) fn all() -> Vec<(&'static str, Box<dyn Check>)> {
    vec![
        ("converged", Box::new(converged::Converged)),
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
        ("plans", Box::new(plans::Plans)),
        ("refusals", Box::new(refusals::Refusals)),
        ("status", Box::new(status::Status)),
        ("records", Box::<records::Records>::default()),
        ("leaks", Box::new(leaks::Leaks)),
    ]
}
