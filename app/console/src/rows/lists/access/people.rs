//! Describes the list of the people and runners that may use the cluster, grouped by team.

use std::collections::BTreeSet;

use wardroom_api::teams::owns;
use wardroom_api::v1::{AuditRecord, Operator, OperatorRole};
use wardroom_api::{FormerAccess, SOURCE};
use wardroom_view::access::Way;
use wardroom_view::attention::certificates::is_expiring;
use wardroom_view::attention::{Attention, Check, Checked};
use wardroom_view::due::Renewal;
use wardroom_view::order::Natural;
use wardroom_view::{access, format, history, members, time};

use crate::input::char_key;
use crate::model::screen_cache::ScreenCache;
use crate::model::{ListId, Model, ScreenId, Tab, group_key, group_name};
use crate::operations::OperationId;
use crate::operations::catalog::edit_config::is_config;
use crate::rows::binding::Binding;
use crate::rows::details::{Details, labelled};
use crate::rows::lists::access::teams;
use crate::rows::lists::actions;
use crate::rows::lists::monitoring::{audit, checks};
use crate::rows::lists::secrets::due::is_soon;
use crate::rows::{Cell, Description, Row, Selection, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, bar, dim, line, plain, warning};

pub static PEOPLE: Description = Description {
    tabs: &[Tab::new(9, "People", ScreenId::People).noun("operator").requires(|cluster| cluster.has_operators)],
    gather: |model, screen_cache| {
        checks::gather(model, screen_cache);
        audit::gather(model, screen_cache);
        teams::gather(model, screen_cache);
        gather_readable(model, screen_cache);
    },
    groups: Some(ListId::Teams),
    first_row: |model| Some(rows(model).into_iter().find(|row| group_name(&row.key).is_none())?.key.into_owned()),
    follows_records: true,
    needs_older_records: true,
    select: |model, row| {
        row.operator = model.cluster.operators.get(row.key);
        row.finding = checks::of_key(model, row.key).and_then(Checked::finding);
    },
    details,
    actions: &[
        Binding::change("new", &[char_key('n')], OperationId::AddOperator)
            .bar("new")
            .help("add a person or a CI runner"),
        Binding::change("edit", &[char_key('e')], OperationId::EditOperator)
            .bar("edit")
            .help("change the role or the team"),
        actions::RENEW_OPERATOR,
        actions::REMOVE_OPERATOR,
        Binding::change("new-group", &[char_key('+')], OperationId::CreateTeam)
            .bar("new team")
            .help("restrict people to their team's resources"),
        actions::FIX,
        actions::MUTE,
    ],
    ..Description::new(table)
};

/// How many of an operator's records its details show.
const LATEST: usize = 5;

/// The cells of the bar that shows which part of the secrets somebody can read.
const BAR: usize = 8;

pub fn unnamed_admins(model: &Model) -> Text {
    dim(format!("Also admins: {}.", access::unnamed_admins(&model.cluster)))
}

fn secret_count(model: &Model) -> usize {
    model.cluster.secret_count().saturating_sub(model.secrets.config_count())
}

/// Counts the secrets that each operator can read, by the team that owns them.
fn gather_readable(model: &Model, screen_cache: &mut ScreenCache) {
    let view = &model.cluster;
    let teams = access::teams(view);
    let mut all: Vec<usize> =
        teams.iter().map(|team| screen_cache.secrets_of_team.get(&team.name).map_or(0, |owned| owned.count)).collect();
    all.push(secret_count(model).saturating_sub(all.iter().sum()));
    let owner = |name: &str| teams.iter().position(|team| owns(&team.patterns, name)).unwrap_or(teams.len());
    for operator in view.operators.values() {
        let own = teams.iter().position(|team| team.name == operator.team);
        // What a role or a team gives is counted already. Only the exceptions are checked one by one.
        let mut counts = vec![0; all.len()];
        let mut candidates: BTreeSet<&str> = BTreeSet::new();
        match (operator.role(), own) {
            (OperatorRole::Admin, _) | (OperatorRole::Operator, None) => counts.clone_from(&all),
            (OperatorRole::Operator, Some(own)) => {
                counts[own] = all[own];
                candidates.extend(access::services(view, &teams[own]).into_iter().flat_map(access::granted));
            }
            (OperatorRole::Runner, _) => {
                candidates.extend(model.secrets.matching(&operator.secrets).into_iter().map(String::as_str));
            }
            _ => {}
        }
        let reach = access::Reach::of(view, operator);
        for secret in candidates.into_iter().filter_map(|id| view.secrets.get(id)).filter(|it| !is_config(it)) {
            if matches!(reach.way(secret), Some(Way::Shared(_) | Way::Token)) {
                counts[owner(&secret.name)] += 1;
            }
        }
        // Only admins can read the credentials of sources.
        if operator.role() == OperatorRole::Operator {
            let credentials = model.secrets.beginning_with(SOURCE).filter_map(|id| view.secrets.get(id));
            for at in credentials.map(|secret| owner(&secret.name)).filter(|at| own.is_none_or(|own| own == *at)) {
                counts[at] = counts[at].saturating_sub(1);
            }
        }
        screen_cache.readable.insert(operator.id.clone(), counts);
    }
}

/// How many secrets the operator can read: in all, of each team, and of no team.
fn readable_cells(model: &Model, operator: &Operator) -> Vec<Cell> {
    let counts = model.screen_cache.readable.get(&operator.id).map_or(&[][..], Vec::as_slice);
    let is_loading = model.cluster.left_out.all > 0;
    let number = |count: usize| match count {
        _ if is_loading => dim("?").by_number(0),
        0 => line(symbol::NOTHING).by_number(0),
        count => plain(format::number(count)).by_number(count),
    };
    let sum: usize = counts.iter().sum();
    let share = bar(sum as u64, secret_count(model) as u64, BAR, Tone::Accent);
    let mut cells = match sum {
        _ if is_loading => cells![dim("loading")],
        0 => cells![(share + dim(" none")).by_number(0)],
        _ => cells![(share + plain(format!(" {}", format::number(sum)))).by_number(sum)],
    };
    if counts.len() > 1 {
        cells.extend(counts.iter().copied().map(number));
    }
    cells
}

/// The name of the operator in audit records.
pub fn actor(operator: &Operator) -> String {
    let is_remote_admin = operator.role() == OperatorRole::Admin && operator.unix_user.is_empty();
    let role = if is_remote_admin { "remote-admin" } else { members::operator_role(operator) };
    format!("{role}:{}", operator.name)
}

fn last_record<'a>(model: &'a Model, operator: &Operator) -> Option<&'a AuditRecord> {
    let last = model.record(*model.screen_cache.audit.last_of_actor.get(&actor(operator))?);
    last.filter(|record| record.at_ms >= since_ms(model, operator))
}

/// Records before this time are of an earlier operator with the same name.
pub fn since_ms(model: &Model, operator: &Operator) -> i64 {
    model.screen_cache.audit.operator_since_ms.get(&operator.name).copied().unwrap_or(operator.created_at_ms)
}

pub fn expires_soon(model: &Model, operator: &Operator) -> bool {
    let (from_ms, until_ms) = members::operator_lifetime(operator);
    until_ms > 0 && (is_soon(model, until_ms, Renewal::ByPerson) || is_expiring(model.now_ms, from_ms, until_ms))
}

pub fn access_ends(model: &Model, operator: &Operator) -> Text {
    match members::operator_lifetime(operator).1 {
        0 => dim("never"),
        at_ms if expires_soon(model, operator) => {
            warning(format!("{} {}", symbol::WARNING, time::relative(model.now_ms, at_ms)))
        }
        at_ms => plain(time::relative(model.now_ms, at_ms)),
    }
}

/// The removed operators who could read a value that is still current, each with that finding.
fn removed(model: &Model) -> impl Iterator<Item = (&str, &Attention)> {
    let findings = model.screen_cache.checklist.iter().filter_map(Checked::finding);
    let findings = findings.filter(|finding| finding.check == Check::FormerOperator);
    findings.filter_map(|finding| Some((finding.object()?, finding)))
}

/// Those without a team, then each team above its members, then those who were removed.
fn rows<'a>(model: &'a Model) -> Vec<Row<'a>> {
    let view = &model.cluster;
    let mut operators: Vec<&Operator> = view.operators.values().collect();
    operators.sort_by_key(|operator| Natural(&operator.name));
    let members = |team: Option<&str>| {
        let row = |it: &&'a Operator| Row::new(&it.id, &it.name).at(it.created_at_ms).problem(expires_soon(model, it));
        operators.iter().filter(|it| team_name(model, it) == team).map(row).collect::<Vec<_>>()
    };
    let mut teams: Vec<&str> = access::teams(view).iter().map(|team| team.name.as_str()).collect();
    teams.sort_by_key(|name| Natural(*name));
    let mut rows = members(None);
    for team in teams {
        rows.push(Row::new(group_key(team), team));
        rows.extend(members(Some(team)));
    }
    rows.extend(removed(model).map(|(name, finding)| Row::new(&finding.name, name).problem(true)));
    rows
}

fn team_name<'a>(model: &'a Model, operator: &Operator) -> Option<&'a str> {
    Some(&access::team_of(&model.cluster, operator)?.name)
}

fn cells(model: &Model, key: &str) -> Option<Vec<Cell>> {
    if let Some(team) = teams::of_key(model, key) {
        return Some(teams::cells(model, team));
    }
    if let Some((name, finding)) = removed(model).find(|(_, finding)| finding.name == key) {
        let known = match FormerAccess::parse(&finding.what) {
            Some(access) => format!("could read {}", format::count(access.readable_values, "current value")),
            None => finding.what.clone(),
        };
        return Some(cells![dim(name), dim("removed, ") + warning(format!("{} {known}", symbol::WARNING))]);
    }
    let operator = model.cluster.operators.get(key)?;
    let team = if operator.team.is_empty() { dim("all") } else { plain(&operator.team) };
    let mut cells = cells![plain(&operator.name), plain(members::operator_role(operator)), team];
    cells.extend(readable_cells(model, operator));
    cells.extend(cells![
        plain(members::comes_in_with(operator)),
        match last_record(model, operator) {
            Some(record) => plain(time::relative(model.now_ms, record.at_ms)).by_age(record.at_ms),
            None => dim("-").into(),
        },
        access_ends(model, operator).by_time(members::operator_lifetime(operator).1),
    ]);
    Some(cells)
}

pub fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let mut columns = Vec::from(["NAME", "ROLE", "TEAM", "CAN READ"].map(Column::new));
    if !access::teams(view).is_empty() {
        let owners = access::teams(view).iter().map(|team| team.name.as_str()).chain(["no team"]);
        columns.extend(owners.map(|name| Column::new(name).right_aligned().optional(2)));
    }
    columns.extend([
        Column::new("SIGNS IN WITH").optional(4),
        Column::new("LAST ACTION").optional(3),
        Column::new("EXPIRES"),
    ]);
    let table = Table::new(columns, || rows(model), |key| cells(model, key))
        .or_empty("nobody has a role yet: press n to add a person or a runner");
    if access::teams(view).is_empty() {
        return table;
    }
    let heading = |key: &str| match view.operators.get(key) {
        Some(operator) if team_name(model, operator).is_none() => Some("No team".to_owned()),
        None if group_name(key).is_none() => Some("Removed".to_owned()),
        _ => None,
    };
    table.grouped(heading).with_tree("TEAM", |key| Some(view.operators.get(key)?.team.clone()))
}

/// `11 secrets and 6 services`
fn everything(model: &Model) -> String {
    format!(
        "{} and {}",
        format::count(secret_count(model), "secret"),
        format::count(model.cluster.services.len(), "service")
    )
}

/// What the role allows, and what it does not.
fn rights(model: &Model, operator: &Operator) -> (String, &'static str) {
    let team = &operator.team;
    match operator.role() {
        OperatorRole::Runner if !team.is_empty() => (
            format!("get the secrets of team {team} that match {}", operator.secrets.join(", ")),
            "see or change anything else",
        ),
        OperatorRole::Operator if !team.is_empty() => (
            format!("change team {team}'s resources, and therefore read its services' secrets"),
            "change or read what others own; change nodes, keys, people or sources",
        ),
        OperatorRole::Viewer if !team.is_empty() => (
            format!("see names, states and audit records, and the configs and variables of team {team}"),
            "change anything, or read secret values or task output",
        ),
        OperatorRole::Runner => (
            format!("get the values of {}, for a program that it runs", operator.secrets.join(", ")),
            "see or change anything else",
        ),
        OperatorRole::Operator => (
            format!("change {}, and therefore read any value through a service", everything(model)),
            "change nodes, keys, people or sources, or create a backup",
        ),
        OperatorRole::Admin => ("change everything, and read any value through a service or a backup".to_owned(), ""),
        OperatorRole::Viewer | OperatorRole::Unspecified => (
            "see names, states, configs and audit records".to_owned(),
            "change anything, or read secret values or task output",
        ),
    }
}

pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let Some(operator) = row.operator else { return checks::finding_details(model, row) };
    let (can, cannot) = rights(model, operator);
    let added =
        format!("{} by {}", time::date(operator.created_at_ms), history::who(&model.cluster, &operator.created_by));
    let claims = operator.identity.iter().flat_map(|identity| &identity.claims);
    let mut facts = vec![("can", plain(can))];
    if let Some(reach) = teams::Reach::of(model, row) {
        facts.extend(teams::access_facts(model, reach));
    }
    facts.extend([
        ("cannot", plain(cannot)),
        ("signs in", plain(format!("with {}", members::comes_in_with(operator)))),
        ("claims", plain(claims.map(|(name, pattern)| format!("{name}={pattern}")).collect::<Vec<_>>().join(" "))),
        (if since_ms(model, operator) < operator.created_at_ms { "renewed" } else { "added" }, plain(added)),
        ("expires", access_ends(model, operator)),
    ]);
    let actor = actor(operator);
    let since_ms = since_ms(model, operator);
    let own = model.records().rev().take_while(|record| record.at_ms >= since_ms);
    let line = |record: &AuditRecord| {
        dim(format!("{}  ", time::day_and_minute(record.at_ms))) + audit::sentence(model, record)
    };
    facts.extend(labelled("latest", own.filter(|record| record.actor == actor).take(LATEST).map(line)));
    let details = Details::new(format!("{}, {}", operator.name, members::operator_role(operator)), facts);
    Some(details.with_technical(vec![("sha256", dim(&operator.certificate_fingerprint))]))
}
