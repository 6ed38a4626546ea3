//! Recognizes the object that a step of the leader's plan is about.

use wardroom_api::v1::PlanStep;

/// The object that a plan step is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StepSubject<'a> {
    Version(u32),
    Service(&'a str),
    RetireHook(&'a str),
    /// The database accounts of one credential, such as `app_1` or `app_1 and app_2`.
    Accounts(&'a str),
    /// Any other subject, such as a hostname or a path in a source.
    Other(&'a str),
}

impl<'a> StepSubject<'a> {
    /// The API has no field for the kind of a step's object, only a text such as `service web`. This function converts
    /// that text.
    pub(super) fn of(step: &'a PlanStep) -> Self {
        match step.subject.split_once(' ') {
            Some(("version", number)) => number.parse().map_or(Self::Other(&step.subject), Self::Version),
            Some(("service", name)) => Self::Service(name),
            Some(("hook", name)) => Self::RetireHook(name),
            Some(("account", names)) => Self::Accounts(names),
            _ => Self::Other(&step.subject),
        }
    }
}
