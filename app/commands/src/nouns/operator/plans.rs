//! Builds the plans for changes to operators and teams, which show the access that is gained and lost.

use std::collections::BTreeSet;

use wardroom_api::teams::owns;
use wardroom_api::v1::{self, Kind, OperatorRole, PlanAction};
use wardroom_api::{ClusterView, Labeled};
use wardroom_report::Exit;
use wardroom_report::Report;
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_spec::duration;
use wardroom_view::access::history::former_operators;
use wardroom_view::access::history::history;
use wardroom_view::access::{self, OperatorAccess};
use wardroom_view::due::WARNING_PERIOD_MS;
use wardroom_view::exposure::known_values::PastAccess;
use wardroom_view::format::{count, service_name};
use wardroom_view::{copies, members, time};

use crate::nouns::operator::OperatorAdd;
use crate::nouns::operator::OperatorRenew;
use crate::output::{Plan, PlanRefusal};
use crate::session::Session;

/// The kinds of object that determine who can read which secret.
const KINDS: &[Kind] = &[Kind::Cluster, Kind::Teams, Kind::Monitoring, Kind::Operator, Kind::Service, Kind::Secret];

/// The names of the secrets and services that an operator can access.
#[derive(Default)]
struct Access {
    secrets: BTreeSet<String>,
    services: BTreeSet<String>,
}

impl Access {
    fn of(view: &ClusterView, operator: &v1::Operator) -> Self {
        let operator_access = OperatorAccess::new(view, operator);
        let secrets = view.secrets.values().filter(|secret| operator_access.reason_for(secret).is_some());
        let services = match (operator.role(), access::team_of(view, operator)) {
            (OperatorRole::Runner | OperatorRole::Viewer, _) => Vec::new(),
            (_, Some(team)) => access::team_services(view, team),
            (_, None) => view.services.values().collect(),
        };
        Self {
            secrets: secrets.map(|secret| secret.name.clone()).collect(),
            services: services.into_iter().map(|service| service_name(service).to_owned()).collect(),
        }
    }

    /// Returns what a member of `team` could access if they had the role `operator`. The result is empty if the team
    /// doesn't exist.
    fn of_team(view: &ClusterView, team: &str) -> Self {
        let member = v1::Operator { role: OperatorRole::Operator.into(), team: team.to_owned(), ..Default::default() };
        if access::team_of(view, &member).is_some() { Self::of(view, &member) } else { Self::default() }
    }

    /// Adds steps to the plan that list the secrets and services that are gained and lost when the access changes from
    /// `self` to `after`.
    fn add_gains_and_losses(&self, after: &Self, plan: &mut Plan) {
        let differences = [
            ("gains secrets", &after.secrets - &self.secrets),
            ("gains services", &after.services - &self.services),
            ("loses secrets", &self.secrets - &after.secrets),
            ("loses services", &self.services - &after.services),
        ];
        for (subject, names) in differences {
            if !names.is_empty() {
                plan.step(PlanAction::Swap, subject, copies::abbreviated_list(&Vec::from_iter(names)));
            }
        }
    }
}

/// Plans `operator add`: how the new operator will authenticate, and which secrets and services they can access.
pub async fn add(add: &OperatorAdd, session: &Session) -> Result<Plan, Report> {
    let name = &add.name;
    let role = add.role.label();
    let credentials = match &add.unix_user {
        Some(user) => format!("{role} as the Unix user {user}, on every manager's local socket"),
        None if add.role == OperatorRole::Runner => "a token for CI jobs, shown only once and not stored".to_owned(),
        None => format!("{role}, with a key and certificate in {}", super::unused_bundle_path(add)?.display()),
    };
    let mut plan =
        Plan::new(format!("New {role} {name}"), "add it", name).with_step(PlanAction::Create, name, credentials);
    let operator = v1::Operator {
        role: add.role.into(),
        team: add.team.clone().unwrap_or_default(),
        secrets: super::runner::runner_patterns(add),
        ..Default::default()
    };
    Access::default().add_gains_and_losses(&Access::of(&session.view(KINDS).await?, &operator), &mut plan);
    Ok(plan)
}

/// Describes the role and team that the request sets, such as `viewer in team shop`.
pub fn describe_role_and_team(request: &v1::UpdateOperatorRequest) -> String {
    let role = if request.role() == OperatorRole::Unspecified { "" } else { request.role().label() };
    let team = match request.team.as_deref() {
        None => String::new(),
        Some("") => "without a team".to_owned(),
        Some(team) => format!("in team {team}"),
    };
    format!("{role} {team}").trim().to_owned()
}

/// Plans `operator update`: the new role or team, and the access that the operator gains and loses.
pub async fn update(request: &v1::UpdateOperatorRequest, session: &Session) -> Result<Plan, Report> {
    let before: v1::Operator = session.look_up(&request.reference).await?;
    let name = &before.name;
    let mut after = before.clone();
    if let Some(team) = &request.team {
        after.team.clone_from(team);
    }
    if request.role() != OperatorRole::Unspecified {
        after.role = request.role;
    }
    let mut plan = Plan::new(format!("Change the access of {name}"), "change it", name);
    plan.step(PlanAction::Swap, name, format!("is {} from now on", describe_role_and_team(request)));
    let view = session.view(KINDS).await?;
    if !after.team.is_empty() {
        find_team(&view, &after.team)?;
    }
    Access::of(&view, &before).add_gains_and_losses(&Access::of(&view, &after), &mut plan);
    Ok(plan)
}

/// Plans `operator renew`: the current certificate or token stops working, and a new one is issued. Unless the user
/// chose a lifetime, the new one is shown with the same lifetime as the old one.
pub fn renew(existing: &v1::Operator, renew: &OperatorRenew, now_ms: i64) -> Plan {
    let name = &existing.name;
    let is_runner = existing.role() == OperatorRole::Runner;
    let noun = if is_runner { "token" } else { "certificate" };
    let mut plan = Plan::new(format!("New {noun} for {name}"), "renew it", &renew.reference);
    let jobs = if is_runner { ", and running jobs lose their secrets" } else { "" };
    plan.step(PlanAction::Cut, format!("the current {noun}"), format!("stops working immediately{jobs}"));

    let (_, old_expiry_ms) = members::operator_lifetime(existing);
    let mut detail = "to be sent to the operator".to_owned();
    let has_expiry = old_expiry_ms > 0;
    if has_expiry {
        let lifetime_ms = match renew.expiry {
            Some(lifetime) => duration::millis(lifetime),
            None => old_expiry_ms.abs_diff(existing.created_at_ms),
        };
        let new_expiry_ms = now_ms.saturating_add_unsigned(lifetime_ms);
        detail =
            format!("expires {} UTC (was {})", time::date_and_time(new_expiry_ms), time::date_and_time(old_expiry_ms));
        if renew.expiry.is_none() && new_expiry_ms < now_ms + WARNING_PERIOD_MS {
            let when = time::relative(now_ms, new_expiry_ms);
            plan.warn(format!("it will expire again {when}; specify a longer validity"));
        }
    }
    plan.with_step(PlanAction::Create, format!("a new {noun}"), detail)
}

/// Plans `operator rm`. Warns if this is the last admin, and lists the values that the operator could read.
pub async fn remove(reference: &str, session: &Session) -> Result<Plan, Report> {
    let operator: v1::Operator = session.look_up(reference).await?;
    let name = &operator.name;
    let view = session.view_for_plan(KINDS).await?;
    let mut plan = Plan::new(format!("Remove {name}"), "remove it", reference);
    plan.step(
        PlanAction::Cut,
        name,
        format!("{}; open connections are closed immediately", members::operator_role_label(&operator)),
    );
    let admins = view.operators.values().filter(|other| other.role() == OperatorRole::Admin).count();
    if operator.role() == OperatorRole::Admin && admins == 1 {
        plan.warn("this is the last admin: afterwards, admin access is possible only through a manager's local socket");
    }

    let exposed = exposed_secrets(&view, &operator);
    if !exposed.is_empty() {
        let values = count(exposed.len(), "current value");
        let names = copies::abbreviated_list(&exposed);
        plan.warn(format!("{name} could read {values}, which you should rotate afterwards: {names}"));
    }
    Ok(plan)
}

/// Returns the sorted names of the secrets whose current value the operator may know. The operator can read the value
/// now, could read it earlier, or set it.
fn exposed_secrets(view: &ClusterView, operator: &v1::Operator) -> Vec<String> {
    let operator_access = OperatorAccess::new(view, operator);
    let past = PastAccess::for_operator(&operator.name, history(view), former_operators(view), crate::time::now_ms());
    let mut names: Vec<String> = view
        .secrets
        .values()
        .filter(|secret| secret.current != 0 && !secret.name.starts_with(CONFIG_PREFIX))
        .filter(|secret| operator_access.reason_for(secret).is_some() || past.knowledge_of_current(secret).is_some())
        .map(|secret| secret.name.clone())
        .collect();
    names.sort();
    names
}

pub async fn create_team(name: &str, patterns: &[String], session: &Session) -> Result<Plan, Report> {
    let view = session.view(KINDS).await?;
    let mut plan = Plan::new(format!("New team {name}"), "create it", name);
    plan.step(PlanAction::Create, name, format!("its members can access {}", patterns.join(" ")));
    if find_team(&view, name).is_ok() {
        plan.refuse(format!("{}: choose another name", PlanRefusal::NameTaken { name }));
    } else {
        add_new_patterns(view, v1::Team { name: name.to_owned(), patterns: patterns.to_vec() }, &mut plan);
    }
    Ok(plan)
}

pub async fn update_team(request: &v1::UpdateTeamRequest, session: &Session) -> Result<Plan, Report> {
    let view = session.view(KINDS).await?;
    let mut team = find_team(&view, &request.name)?.clone();
    if let Some(missing) = request.remove.iter().find(|pattern| !team.patterns.contains(pattern)) {
        let report = Report::new(Exit::NotFound, format!("pattern {missing} not found"));
        return Err(report.hint("`wardroom team ls` lists the patterns"));
    }
    team.patterns.retain(|pattern| !request.remove.contains(pattern));
    team.patterns.extend_from_slice(&request.add);
    let mut plan = Plan::new(format!("Patterns of team {}", team.name), "change them", &team.name);
    plan.step(PlanAction::Swap, &team.name, format!("its members can access {}", team.patterns.join(" ")));
    add_new_patterns(view, team, &mut plan);
    Ok(plan)
}

/// Adds to the plan what the members of `team` gain and lose through its new name patterns.
///
/// A name can't belong to two teams, so the plan is refused if one of the patterns includes another team's pattern, or
/// is included in it. Partial overlaps aren't detected here, but the managers check for them.
fn add_new_patterns(mut view: ClusterView, team: v1::Team, plan: &mut Plan) {
    let name = team.name.clone();
    let before = Access::of_team(&view, &name);
    // Replace the team in our copy of the view, so that we can compute its access after the change.
    let teams = &mut view.teams.get_or_insert_default().teams;
    teams.retain(|other| other.name != name);
    for other in teams.iter() {
        for theirs in &other.patterns {
            let overlapping =
                team.patterns.iter().find(|ours| pattern_includes(ours, theirs) || pattern_includes(theirs, ours));
            if let Some(ours) = overlapping {
                let other = &other.name;
                plan.refuse(format!("{ours} overlaps {theirs} of team {other}, and a name cannot belong to two teams"));
            }
        }
    }
    teams.push(team);
    before.add_gains_and_losses(&Access::of_team(&view, &name), plan);
}

/// Whether `pattern` matches every name that `other` matches.
fn pattern_includes(pattern: &String, other: &str) -> bool {
    owns(std::slice::from_ref(pattern), other)
}

pub async fn remove_team(name: &str, session: &Session) -> Result<Plan, Report> {
    let view = session.view_for_plan(KINDS).await?;
    let team = find_team(&view, name)?;
    let mut plan = Plan::new(format!("Remove the team {name}"), "remove it", name);
    plan.step(PlanAction::Destroy, name, format!("the team and its patterns {}", team.patterns.join(" ")));
    let Access { secrets, services } = Access::of_team(&view, name);
    for (noun, names) in [("secret", secrets), ("service", services)] {
        if !names.is_empty() {
            plan.step(PlanAction::Keep, count(names.len(), noun), copies::abbreviated_list(&Vec::from_iter(names)));
        }
    }
    let members = access::team_members(&view, team);
    if !members.is_empty() {
        plan.refuse(format!(
            "team {name} still has members: {}; remove them, or move them to another team",
            members.join(", ")
        ));
    }
    Ok(plan)
}

fn find_team<'a>(view: &'a ClusterView, name: &str) -> Result<&'a v1::Team, Report> {
    access::teams(view).iter().find(|team| team.name == name).ok_or_else(|| {
        Report::new(Exit::NotFound, format!("team {name} not found")).hint("`wardroom team ls` lists all teams")
    })
}
