//! Changes teams, their members, and the roles of Unix users.

use crate::apply::cluster::audit_allowed_or_refused;
use crate::apply::transaction::Transaction;
use crate::command::TeamChange;
use crate::event::ObjectKey;
use crate::model::ids::OperatorId;
use crate::model::operator::OperatorRole;
use crate::model::team::{Teams, patterns_overlap};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::store::indexes::TEAMS;
use crate::validate;

pub(in crate::apply) fn apply(transaction: &mut Transaction<'_>, change: &TeamChange) -> Result<(), Refusal> {
    match change {
        TeamChange::Create { name, patterns } => create(transaction, name, patterns),
        TeamChange::Update { name, add, remove } => update(transaction, name, add, remove),
        TeamChange::Remove { name } => remove(transaction, name),
        TeamChange::SetTeam { operator, team } => set_team(transaction, operator, team.as_deref()),
        TeamChange::SetUnixUser { operator, user } => set_unix_user(transaction, operator, user),
        TeamChange::SetRole { operator, role } => set_role(transaction, operator, *role),
        TeamChange::AllowGroupAdmins { allowed } => {
            allow_group_admins(transaction, *allowed);
            Ok(())
        }
    }
}

impl Transaction<'_> {
    /// Changes the teams, and emits an event if that makes a difference.
    pub(super) fn edit_teams(&mut self, edit: impl FnOnce(&mut Teams)) {
        let mut teams = self.state.teams().clone();
        edit(&mut teams);
        self.set_hashed_field(TEAMS, |state| &mut state.access.teams, ObjectKey::Teams, teams);
    }

    /// Marks every service and task as changed, so that subscribers read them again.
    ///
    /// This is needed after a change of teams. The team that owns a service determines who can see the service and
    /// which nodes may run it.
    fn emit_all_services_and_tasks(&mut self) {
        let services = self.state.services().keys().cloned().map(ObjectKey::Service);
        let tasks = self.state.tasks().keys().cloned().map(ObjectKey::Task);
        for key in services.chain(tasks).collect::<Vec<_>>() {
            self.emit_change(key);
        }
    }
}

/// The name patterns, such as `shop_*`, that say what the team owns. Refuses with `NotFound` if there is no such team.
fn require_team<'a>(state: &'a State, team: &str) -> Result<&'a Vec<String>, Refusal> {
    state.teams().patterns.get(team).ok_or_else(|| Refusal::NotFound { noun: Noun::Team, reference: team.to_owned() })
}

fn create(transaction: &mut Transaction<'_>, name: &str, patterns: &[String]) -> Result<(), Refusal> {
    validate::new_team(name, transaction.state.teams().patterns.len())?;
    if transaction.state.teams().patterns.contains_key(name) {
        return Err(Refusal::NameTaken { noun: Noun::Team, name: name.to_owned() });
    }
    set_patterns(transaction, name, Vec::new(), patterns)?;
    transaction.audit("team.create", name, patterns.join(" "));
    Ok(())
}

/// Removes, then adds, patterns such as `shop_*` that say what a team owns. That may change which team owns a service,
/// so subscribers are told to read all services and tasks again.
fn update(transaction: &mut Transaction<'_>, name: &str, add: &[String], remove: &[String]) -> Result<(), Refusal> {
    let mut patterns = require_team(transaction.state, name)?.clone();
    for pattern in remove {
        let Some(position) = patterns.iter().position(|existing| existing.eq_ignore_ascii_case(pattern)) else {
            return Err(Refusal::NotFound { noun: Noun::Pattern, reference: pattern.clone() });
        };
        patterns.remove(position);
    }
    set_patterns(transaction, name, patterns, add)?;
    transaction.emit_all_services_and_tasks();

    let removals = remove.iter().map(|pattern| format!("-{pattern}"));
    let additions = add.iter().map(|pattern| format!("+{pattern}"));
    let changes: Vec<String> = removals.chain(additions).collect();
    transaction.audit("team.update", name, changes.join(" "));
    Ok(())
}

/// Sets the name patterns of the team `name` to `patterns` plus `additions`, skipping duplicates. Fails if an addition
/// is invalid or overlaps a pattern of another team.
fn set_patterns(
    transaction: &mut Transaction<'_>,
    name: &str,
    mut patterns: Vec<String>,
    additions: &[String],
) -> Result<(), Refusal> {
    // `team_patterns` refuses an empty list. That is right for the result, but there need not be any additions.
    if !additions.is_empty() {
        validate::team_patterns(additions)?;
    }
    for pattern in additions {
        check_no_overlap(transaction.state, name, pattern)?;
        if !patterns.iter().any(|existing| existing.eq_ignore_ascii_case(pattern)) {
            patterns.push(pattern.clone());
        }
    }
    validate::team_patterns(&patterns)?;
    transaction.edit_teams(|teams| _ = teams.patterns.insert(name.to_owned(), patterns));
    Ok(())
}

/// Checks that no name can match both this pattern and a pattern of another team.
fn check_no_overlap(state: &State, own_team: &str, pattern: &str) -> Result<(), Refusal> {
    for (team, patterns) in &state.teams().patterns {
        if team != own_team
            && let Some(other) = patterns.iter().find(|other| patterns_overlap(pattern, other))
        {
            return Err(Refusal::PatternsOverlap {
                pattern: pattern.to_owned(),
                other: other.clone(),
                team: team.clone(),
            });
        }
    }
    Ok(())
}

/// Removes a team. Refused while it has members, because an operator without a team can access everything.
fn remove(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    let patterns = require_team(transaction.state, name)?.join(" ");
    let members: Vec<String> = transaction
        .state
        .teams()
        .members
        .iter()
        .filter(|(_, team)| *team == name)
        .filter_map(|(id, _)| transaction.state.operators().get(id))
        .map(|operator| operator.name.clone())
        .collect();
    if !members.is_empty() {
        return Err(Refusal::TeamHasMembers { team: name.to_owned(), members });
    }
    transaction.edit_teams(|teams| _ = teams.patterns.remove(name));
    transaction.audit("team.rm", name, patterns);
    Ok(())
}

/// Moves an operator into a team, or out of its team if `team` is `None`. That changes what the operator can see, so
/// subscribers are told to read all services and tasks again.
fn set_team(transaction: &mut Transaction<'_>, id: &OperatorId, team: Option<&str>) -> Result<(), Refusal> {
    let operator = transaction.state.require(id)?.clone();
    if let Some(team) = team {
        require_team(transaction.state, team)?;
        if operator.role == OperatorRole::Admin {
            return Err(Refusal::AdminInTeam);
        }
    }
    if transaction.state.teams().members.get(id).map(String::as_str) == team {
        return Ok(());
    }

    transaction.edit_teams(|teams| match team {
        Some(team) => _ = teams.members.insert(id.clone(), team.to_owned()),
        None => _ = teams.members.remove(id),
    });
    transaction.emit_change(ObjectKey::Operator(id.clone()));
    transaction.emit_all_services_and_tasks();

    let detail = match team {
        Some(team) => format!("team {team}"),
        None => "no team".to_owned(),
    };
    transaction.audit("operator.update", operator.name, detail);
    Ok(())
}

/// Lets a Unix user act as this operator at the managers' local sockets.
fn set_unix_user(transaction: &mut Transaction<'_>, id: &OperatorId, user: &str) -> Result<(), Refusal> {
    validate::unix_user(user)?;
    let name = transaction.state.require(id)?.name.clone();
    if let Some(other_id) = transaction.state.teams().unix_users.get(user)
        && let Some(other) = transaction.state.operators().get(other_id)
    {
        return Err(Refusal::UnixUserTaken { user: user.to_owned(), operator: other.name.clone() });
    }
    transaction.edit_teams(|teams| _ = teams.unix_users.insert(user.to_owned(), id.clone()));
    transaction.emit_change(ObjectKey::Operator(id.clone()));
    transaction.audit("operator.update", name, format!("Unix user {user}"));
    Ok(())
}

/// Changes the role of an operator who is a local Unix user. This is refused for other operators, because their role is
/// written into their certificate. The runner role is refused too, because it needs a token.
fn set_role(transaction: &mut Transaction<'_>, id: &OperatorId, role: OperatorRole) -> Result<(), Refusal> {
    let operator = transaction.state.require(id)?.clone();
    if operator.role == role {
        return Ok(());
    }
    if transaction.state.teams().unix_user_of(id).is_none() || role == OperatorRole::Runner {
        return Err(Refusal::RoleIsFixed { name: operator.name });
    }
    if role == OperatorRole::Admin {
        if transaction.state.teams().members.contains_key(id) {
            return Err(Refusal::AdminInTeam);
        }
        transaction.alert("new-admin", &format!("{} was made an admin", operator.name));
    }
    transaction.edit(id, |operator| operator.role = role);
    transaction.audit("operator.update", operator.name, format!("{} -> {}", operator.role.as_str(), role.as_str()));
    Ok(())
}

/// Sets whether users in the Unix group of a manager's local socket are admins, unless they were given a role of their
/// own.
fn allow_group_admins(transaction: &mut Transaction<'_>, allowed: bool) {
    let was_allowed = !transaction.state.teams().refuses_group_admins;
    if was_allowed == allowed {
        return;
    }
    transaction.edit_teams(|teams| teams.refuses_group_admins = !allowed);
    audit_allowed_or_refused(transaction, "admins by the socket's group", allowed);
    if allowed {
        transaction.alert("new-admin", "the users of the socket's group are admins again");
    }
}
