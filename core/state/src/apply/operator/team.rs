//! Changes teams, their members, and the roles of Unix users.

use crate::apply::cluster::audit_policy;
use crate::apply::transaction::Transaction;
use crate::command::TeamChange;
use crate::event::ObjectKey;
use crate::model::ids::OperatorId;
use crate::model::operator::OperatorRole;
use crate::model::team::{Teams, overlap};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::store::indexes::TEAMS;
use crate::validate;

pub(in crate::apply) fn apply(transaction: &mut Transaction<'_>, change: &TeamChange) -> Result<(), Refusal> {
    if transaction.state.format() < 6 {
        return Ok(());
    }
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
    pub(super) fn edit_teams(&mut self, edit: impl FnOnce(&mut Teams)) {
        let mut teams = self.state.teams().clone();
        edit(&mut teams);
        self.set_part(TEAMS, |state| &mut state.format6.teams, ObjectKey::Teams, teams);
    }

    /// The owner of a service decides what members see of it, and which nodes run it.
    fn emit_all_services_and_tasks(&mut self) {
        let services = self.state.services().keys().cloned().map(ObjectKey::Service);
        let tasks = self.state.tasks().keys().cloned().map(ObjectKey::Task);
        for key in services.chain(tasks).collect::<Vec<_>>() {
            self.emit_change(key);
        }
    }
}

fn patterns_of<'a>(state: &'a State, team: &str) -> Result<&'a Vec<String>, Refusal> {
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

fn update(transaction: &mut Transaction<'_>, name: &str, add: &[String], remove: &[String]) -> Result<(), Refusal> {
    let mut kept = patterns_of(transaction.state, name)?.clone();
    for pattern in remove {
        let missing = || Refusal::NotFound { noun: Noun::Pattern, reference: pattern.clone() };
        kept.remove(kept.iter().position(|known| known.eq_ignore_ascii_case(pattern)).ok_or_else(missing)?);
    }
    set_patterns(transaction, name, kept, add)?;
    transaction.emit_all_services_and_tasks();
    let changes = remove.iter().map(|pattern| format!("-{pattern}")).chain(add.iter().map(|it| format!("+{it}")));
    transaction.audit("team.update", name, changes.collect::<Vec<_>>().join(" "));
    Ok(())
}

fn set_patterns(
    transaction: &mut Transaction<'_>,
    name: &str,
    mut all: Vec<String>,
    add: &[String],
) -> Result<(), Refusal> {
    if !add.is_empty() {
        validate::team_patterns(add)?;
    }
    for pattern in add {
        for (team, patterns) in transaction.state.teams().patterns.iter().filter(|(team, _)| *team != name) {
            if let Some(other) = patterns.iter().find(|other| overlap(pattern, other)) {
                return Err(Refusal::PatternsOverlap {
                    pattern: pattern.clone(),
                    other: other.clone(),
                    team: team.clone(),
                });
            }
        }
        if !all.iter().any(|known| known.eq_ignore_ascii_case(pattern)) {
            all.push(pattern.clone());
        }
    }
    validate::team_patterns(&all)?;
    transaction.edit_teams(|teams| _ = teams.patterns.insert(name.to_owned(), all));
    Ok(())
}

/// A member without its team would reach everything.
fn remove(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    let patterns = patterns_of(transaction.state, name)?.join(" ");
    let members = transaction.state.teams().members.iter().filter(|(_, team)| *team == name);
    let members = members.filter_map(|(id, _)| Some(transaction.state.operators().get(id)?.name.clone()));
    let members: Vec<String> = members.collect();
    if !members.is_empty() {
        return Err(Refusal::TeamHasMembers { team: name.to_owned(), members });
    }
    transaction.edit_teams(|teams| _ = teams.patterns.remove(name));
    transaction.audit("team.rm", name, patterns);
    Ok(())
}

fn set_team(transaction: &mut Transaction<'_>, id: &OperatorId, team: Option<&str>) -> Result<(), Refusal> {
    let operator = transaction.state.require(id)?.clone();
    if let Some(team) = team {
        patterns_of(transaction.state, team)?;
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
    transaction.audit(
        "operator.update",
        operator.name,
        team.map_or("no team".to_owned(), |team| format!("team {team}")),
    );
    Ok(())
}

fn set_unix_user(transaction: &mut Transaction<'_>, id: &OperatorId, user: &str) -> Result<(), Refusal> {
    validate::unix_user(user)?;
    let name = transaction.state.require(id)?.name.clone();
    if let Some(other) =
        transaction.state.teams().unix_users.get(user).and_then(|id| transaction.state.operators().get(id))
    {
        return Err(Refusal::UnixUserTaken { user: user.to_owned(), operator: other.name.clone() });
    }
    transaction.edit_teams(|teams| _ = teams.unix_users.insert(user.to_owned(), id.clone()));
    transaction.emit_change(ObjectKey::Operator(id.clone()));
    transaction.audit("operator.update", name, format!("Unix user {user}"));
    Ok(())
}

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

fn allow_group_admins(transaction: &mut Transaction<'_>, allowed: bool) {
    if transaction.state.teams().refuses_group_admins != allowed {
        return;
    }
    transaction.edit_teams(|teams| teams.refuses_group_admins = !allowed);
    audit_policy(transaction, "admins by the socket's group", allowed);
    if allowed {
        transaction.alert("new-admin", "the users of the socket's group are admins again");
    }
}
