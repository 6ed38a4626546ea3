//! Finds the team of a caller, and decides what its members can access.

use std::collections::BTreeMap;

use wardroom_api::teams::{self, STACK_LABEL, owns, owns_path};
use wardroom_state::State;
use wardroom_state::model::ids::OperatorId;
use wardroom_state::model::secret::{Secret, SharedSetting, SharedValue};
use wardroom_state::validate::{CONFIG_PREFIX, SOURCE_PREFIX};

use crate::auth::caller::Caller;
use crate::auth::denial::Denial;

/// A denial quotes at most this many characters of a name that the caller has sent.
const QUOTED_CHARS_MAX: usize = 128;

/// An operator who belongs to a team, and so may access only that team's objects. It borrows the cluster state against
/// which access is checked.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) state: &'a State,
    name: &'a str,
    pub(crate) team: &'a str,
    /// The patterns of the names that the team owns.
    pub(crate) patterns: &'a [String],
}

impl<'a> Member<'a> {
    /// Returns `None` if the caller is not restricted by a team.
    pub(crate) fn for_caller(state: &'a State, caller: &Caller) -> Option<Self> {
        Self::for_operator(state, &OperatorId::new(caller.subject.as_deref()?))
    }

    /// Returns `None` if the operator does not exist or is not in a team.
    pub(crate) fn for_operator(state: &'a State, id: &OperatorId) -> Option<Self> {
        let (team, patterns) = state.teams().team_of(id)?;
        let operator = state.operators().get(id)?;
        Some(Self { state, name: &operator.name, team, patterns })
    }

    /// Whether the name matches one of the team's patterns.
    pub(crate) fn owns(&self, name: &str) -> bool {
        owns(self.patterns, name)
    }

    /// Whether the member may know that the other secret has the same value. It could otherwise test guesses of
    /// another team's values.
    pub(crate) fn sees_value(&self, shared: &SharedValue) -> bool {
        self.owns(self.state.secret_name(&shared.other_secret))
    }

    /// Like [`Self::sees_value`], for a service's setting.
    pub(crate) fn sees_setting(&self, shared: &SharedSetting) -> bool {
        self.state.services().get(&shared.service).is_some_and(|service| self.owns(&service.spec.name))
    }

    /// Whether the team owns the secret or config, or an admin has granted it to one of the team's services.
    pub(crate) fn can_read(&self, secret: &Secret) -> bool {
        // `services_with` also returns services that were granted the secret only before their last update. Such an old
        // grant gives no access, so look at the current spec of each service.
        let specs = self.state.services_with(&secret.id).map(|service| &service.spec);
        let specs_with_grant = specs.filter(|spec| spec.grants.iter().any(|grant| grant.secret == secret.id));
        let service_names = specs_with_grant.map(|spec| spec.name.as_str());
        teams::access(self.patterns, &secret.name, service_names).is_some()
    }

    /// Checks that the team owns the object called `name`.
    ///
    /// `action` is for the error message, and has to end with the kind of object. For example, `change service` gives
    /// "may not change service web".
    pub(crate) fn check_owns(&self, action: &str, name: &str) -> Result<(), Denial> {
        if self.owns(name) {
            return Ok(());
        }
        Err(self.not_owned(action, name, |patterns| owns(patterns, name)))
    }

    /// Checks that the team owns the secret, config or source called `name`.
    ///
    /// `verb` is for the error message, which takes the kind of object from the prefix of `name`. For example, `rotate`
    /// gives "may not rotate secret db".
    pub(crate) fn check_secret(&self, verb: &str, name: &str) -> Result<(), Denial> {
        if self.owns(name) {
            return Ok(());
        }
        let (noun, display_name) = if let Some(config) = name.strip_prefix(CONFIG_PREFIX) {
            ("config", config)
        } else if let Some(source) = name.strip_prefix(SOURCE_PREFIX) {
            ("source", source)
        } else {
            ("secret", name)
        };
        Err(self.not_owned(&format!("{verb} {noun}"), display_name, |patterns| owns(patterns, name)))
    }

    /// Checks that `labels` do not add the object `name` to another team's stack. That team could then no longer remove
    /// or prune its stack.
    ///
    /// The objects of a stack are named `STACK_*`. So the label is allowed if `name` begins that way, or if the
    /// member's team owns such names.
    pub(crate) fn check_stack(&self, name: &str, labels: &BTreeMap<String, String>) -> Result<(), Denial> {
        let Some(stack) = labels.get(STACK_LABEL) else { return Ok(()) };
        let stack_prefix = format!("{stack}_");
        let is_named_after_stack = name.strip_prefix(CONFIG_PREFIX).unwrap_or(name).starts_with(&stack_prefix);
        if is_named_after_stack || self.owns(&stack_prefix) {
            return Ok(());
        }
        Err(self.not_owned("add objects to stack", stack, |patterns| owns(patterns, &stack_prefix)))
    }

    /// Checks that the team owns `from`, which is the path of a value in a source (an external secret store).
    pub(crate) fn check_path(&self, from: &str) -> Result<(), Denial> {
        if owns_path(self.patterns, from) {
            return Ok(());
        }
        Err(self.not_owned("use the path", from, |patterns| owns_path(patterns, from)))
    }

    /// Builds the denial for an object that the member's team does not own.
    ///
    /// The denial names the team that does own the object, if there is one. To find that team, `is_owner` is called
    /// with the name patterns of each team.
    fn not_owned(&self, action: &str, name: &str, is_owner: impl Fn(&[String]) -> bool) -> Denial {
        let owner = self.state.teams().patterns.iter().find(|(_, patterns)| is_owner(patterns));
        let reason = match owner {
            Some((team, _)) => format!("team {team} owns it"),
            None => format!("the team owns only names that match {}", self.patterns.join(" or ")),
        };
        let display_name: String = name.escape_default().take(QUOTED_CHARS_MAX).collect();
        self.denial(format!("{action} {display_name}"), reason)
    }

    /// Builds the denial that says that this member may not do `action`, and why.
    pub(crate) fn denial(&self, action: impl Into<String>, reason: impl Into<String>) -> Denial {
        let member = format!("{} of team {}", self.name, self.team);
        Denial::OutsideTeam { member, action: action.into(), reason: reason.into() }
    }
}
