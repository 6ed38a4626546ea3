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

pub(in crate::apply) fn apply(step: &mut Transaction<'_>, change: &TeamChange) -> Result<(), Refusal> {
    if step.state.format() < 6 {
        return Ok(());
    }
    match change {
        TeamChange::Create { name, patterns } => create(step, name, patterns),
        TeamChange::Update { name, add, remove } => update(step, name, add, remove),
        TeamChange::Remove { name } => remove(step, name),
        TeamChange::SetTeam { operator, team } => set_team(step, operator, team.as_deref()),
        TeamChange::SetUnixUser { operator, user } => set_unix_user(step, operator, user),
        TeamChange::SetRole { operator, role } => set_role(step, operator, *role),
        TeamChange::AllowGroupAdmins { allowed } => {
            allow_group_admins(step, *allowed);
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
    fn put_services(&mut self) {
        let services = self.state.services().keys().cloned().map(ObjectKey::Service);
        let tasks = self.state.tasks().keys().cloned().map(ObjectKey::Task);
        for key in services.chain(tasks).collect::<Vec<_>>() {
            self.put(key);
        }
    }
}

fn patterns_of<'a>(state: &'a State, team: &str) -> Result<&'a Vec<String>, Refusal> {
    state.teams().patterns.get(team).ok_or_else(|| Refusal::NotFound { noun: Noun::Team, reference: team.to_owned() })
}

fn create(step: &mut Transaction<'_>, name: &str, patterns: &[String]) -> Result<(), Refusal> {
    validate::new_team(name, step.state.teams().patterns.len())?;
    if step.state.teams().patterns.contains_key(name) {
        return Err(Refusal::NameTaken { noun: Noun::Team, name: name.to_owned() });
    }
    set_patterns(step, name, Vec::new(), patterns)?;
    step.audit("team.create", name, patterns.join(" "));
    Ok(())
}

fn update(step: &mut Transaction<'_>, name: &str, add: &[String], remove: &[String]) -> Result<(), Refusal> {
    let mut kept = patterns_of(step.state, name)?.clone();
    for pattern in remove {
        let missing = || Refusal::NotFound { noun: Noun::Pattern, reference: pattern.clone() };
        kept.remove(kept.iter().position(|known| known.eq_ignore_ascii_case(pattern)).ok_or_else(missing)?);
    }
    set_patterns(step, name, kept, add)?;
    step.put_services();
    let changes = remove.iter().map(|pattern| format!("-{pattern}")).chain(add.iter().map(|it| format!("+{it}")));
    step.audit("team.update", name, changes.collect::<Vec<_>>().join(" "));
    Ok(())
}

fn set_patterns(step: &mut Transaction<'_>, name: &str, mut all: Vec<String>, add: &[String]) -> Result<(), Refusal> {
    if !add.is_empty() {
        validate::team_patterns(add)?;
    }
    for pattern in add {
        for (team, patterns) in step.state.teams().patterns.iter().filter(|(team, _)| *team != name) {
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
    step.edit_teams(|teams| _ = teams.patterns.insert(name.to_owned(), all));
    Ok(())
}

/// A member without its team would reach everything.
fn remove(step: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    let patterns = patterns_of(step.state, name)?.join(" ");
    let members = step.state.teams().members.iter().filter(|(_, team)| *team == name);
    let members = members.filter_map(|(id, _)| Some(step.state.operators().get(id)?.name.clone()));
    let members: Vec<String> = members.collect();
    if !members.is_empty() {
        return Err(Refusal::TeamHasMembers { team: name.to_owned(), members });
    }
    step.edit_teams(|teams| _ = teams.patterns.remove(name));
    step.audit("team.rm", name, patterns);
    Ok(())
}

fn set_team(step: &mut Transaction<'_>, id: &OperatorId, team: Option<&str>) -> Result<(), Refusal> {
    let operator = step.state.known(id)?.clone();
    if let Some(team) = team {
        patterns_of(step.state, team)?;
        if operator.role == OperatorRole::Admin {
            return Err(Refusal::AdminInTeam);
        }
    }
    if step.state.teams().members.get(id).map(String::as_str) == team {
        return Ok(());
    }
    step.edit_teams(|teams| match team {
        Some(team) => _ = teams.members.insert(id.clone(), team.to_owned()),
        None => _ = teams.members.remove(id),
    });
    step.put(ObjectKey::Operator(id.clone()));
    step.put_services();
    step.audit("operator.update", operator.name, team.map_or("no team".to_owned(), |team| format!("team {team}")));
    Ok(())
}

fn set_unix_user(step: &mut Transaction<'_>, id: &OperatorId, user: &str) -> Result<(), Refusal> {
    validate::unix_user(user)?;
    let name = step.state.known(id)?.name.clone();
    if let Some(other) = step.state.teams().unix_users.get(user).and_then(|id| step.state.operators().get(id)) {
        return Err(Refusal::UnixUserTaken { user: user.to_owned(), operator: other.name.clone() });
    }
    step.edit_teams(|teams| _ = teams.unix_users.insert(user.to_owned(), id.clone()));
    step.put(ObjectKey::Operator(id.clone()));
    step.audit("operator.update", name, format!("Unix user {user}"));
    Ok(())
}

fn set_role(step: &mut Transaction<'_>, id: &OperatorId, role: OperatorRole) -> Result<(), Refusal> {
    let operator = step.state.known(id)?.clone();
    if operator.role == role {
        return Ok(());
    }
    if step.state.teams().unix_user_of(id).is_none() || role == OperatorRole::Runner {
        return Err(Refusal::RoleIsFixed { name: operator.name });
    }
    if role == OperatorRole::Admin {
        if step.state.teams().members.contains_key(id) {
            return Err(Refusal::AdminInTeam);
        }
        step.alert("new-admin", &format!("{} was made an admin", operator.name));
    }
    step.edit(id, |operator| operator.role = role);
    step.audit("operator.update", operator.name, format!("{} -> {}", operator.role.as_str(), role.as_str()));
    Ok(())
}

fn allow_group_admins(step: &mut Transaction<'_>, allowed: bool) {
    if step.state.teams().refuses_group_admins != allowed {
        return;
    }
    step.edit_teams(|teams| teams.refuses_group_admins = !allowed);
    audit_policy(step, "admins by the socket's group", allowed);
    if allowed {
        step.alert("new-admin", "the users of the socket's group are admins again");
    }
}
