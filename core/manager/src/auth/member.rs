//! Finds the team of a caller, and decides what its members can access.

use std::collections::BTreeMap;

use wardroom_api::teams::{self, STACK_LABEL, owns, owns_path};
use wardroom_state::State;
use wardroom_state::model::ids::OperatorId;
use wardroom_state::model::secret::Secret;
use wardroom_state::validate::{CONFIG, SOURCE};

use crate::auth::caller::Caller;
use crate::auth::denial::Denial;

/// The most characters of a caller's text in a denial.
const SHOWN_MAX: usize = 128;

/// An operator in a team, in one state.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) state: &'a State,
    name: &'a str,
    pub(crate) team: &'a str,
    pub(crate) patterns: &'a [String],
}

impl<'a> Member<'a> {
    /// `None` if no team limits the caller.
    pub(crate) fn of(state: &'a State, caller: &Caller) -> Option<Self> {
        Self::with_id(state, &OperatorId::new(caller.subject.as_deref()?))
    }

    pub(crate) fn with_id(state: &'a State, id: &OperatorId) -> Option<Self> {
        let (team, patterns) = state.teams().of(id)?;
        Some(Self { state, name: &state.operators().get(id)?.name, team, patterns })
    }

    pub(crate) fn owns(&self, name: &str) -> bool {
        owns(self.patterns, name)
    }

    /// Whether the team owns the secret or config, or an admin has granted it to one of the team's services.
    pub(crate) fn can_read(&self, secret: &Secret) -> bool {
        // The index also lists services that have the secret only in their previous spec.
        let specs = self.state.services_with(&secret.id).map(|service| &service.spec);
        let granted = specs.filter(|spec| spec.grants.iter().any(|grant| grant.secret == secret.id));
        teams::access(self.patterns, &secret.name, granted.map(|spec| spec.name.as_str())).is_some()
    }

    /// `action` ends with the noun of the name: `change service`.
    pub(crate) fn check(&self, action: &str, name: &str) -> Result<(), Denial> {
        if self.owns(name) { Ok(()) } else { Err(self.not_owned(action, name, |patterns| owns(patterns, name))) }
    }

    /// The same for a secret, a config or a source, which its name tells apart.
    pub(crate) fn check_secret(&self, verb: &str, name: &str) -> Result<(), Denial> {
        if self.owns(name) {
            return Ok(());
        }
        let config = name.strip_prefix(CONFIG).map(|name| ("config", name));
        let source = name.strip_prefix(SOURCE).map(|name| ("source", name));
        let (noun, shown) = config.or(source).unwrap_or(("secret", name));
        Err(self.not_owned(&format!("{verb} {noun}"), shown, |patterns| owns(patterns, name)))
    }

    /// Refuses to make an object a part of another team's stack, whose removal and pruning would then fail.
    pub(crate) fn check_stack(&self, name: &str, labels: &BTreeMap<String, String>) -> Result<(), Denial> {
        let Some(stack) = labels.get(STACK_LABEL) else { return Ok(()) };
        let prefix = format!("{stack}_");
        if name.strip_prefix(CONFIG).unwrap_or(name).starts_with(&prefix) || self.owns(&prefix) {
            return Ok(());
        }
        Err(self.not_owned("add objects to stack", stack, |patterns| owns(patterns, &prefix)))
    }

    pub(crate) fn check_path(&self, from: &str) -> Result<(), Denial> {
        let is_owner = |patterns: &[String]| owns_path(patterns, from);
        if is_owner(self.patterns) { Ok(()) } else { Err(self.not_owned("use the path", from, is_owner)) }
    }

    fn not_owned(&self, action: &str, name: &str, is_owner: impl Fn(&[String]) -> bool) -> Denial {
        let owner = self.state.teams().patterns.iter().find(|(_, patterns)| is_owner(patterns));
        let reason = match owner {
            Some((team, _)) => format!("team {team} owns it"),
            None => format!("the team owns only names that match {}", self.patterns.join(" or ")),
        };
        let shown: String = name.escape_default().take(SHOWN_MAX).collect();
        self.denial(format!("{action} {shown}"), reason)
    }

    pub(crate) fn denial(&self, action: impl Into<String>, reason: impl Into<String>) -> Denial {
        let member = format!("{} of team {}", self.name, self.team);
        Denial::OutsideTeam { member, action: action.into(), reason: reason.into() }
    }
}
