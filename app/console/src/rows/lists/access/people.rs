//! Describes the list of operators, grouped by team. An operator is a person, or a runner such as a CI job, that may
//! use the cluster.

use std::collections::BTreeSet;

use wardroom_api::teams::owns;
use wardroom_api::v1::{AuditRecord, Operator, OperatorRole, Secret, Team, Version};
use wardroom_api::{FormerAccess, SOURCE};
use wardroom_view::access::AccessReason;
use wardroom_view::attention::certificates::is_expiring;
use wardroom_view::attention::{Check, CheckResult, ClusterFinding};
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
        count_readable_secrets(model, screen_cache);
    },
    group_list: Some(ListId::Teams),
    initial_row: first_person,
    follows_records: true,
    needs_older_records: true,
    select: |model, row| {
        row.operator = model.cluster.operators.get(row.key);
        row.finding = checks::find_result(model, row.key).and_then(CheckResult::finding);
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

/// How many of an operator's latest audit records the details show.
const LATEST_RECORDS: usize = 5;

const FEW_TEAMS: usize = 3;

/// The width of the bar that shows the share of all secrets that somebody can read.
const BAR_WIDTH: usize = 8;

/// Returns a note about the admins who are not registered as operators, such as root on a manager. They have no row in
/// the list.
pub fn unnamed_admins_note(model: &Model) -> Text {
    dim(format!("Also admins: {}.", access::describe_implicit_admins(&model.cluster)))
}

/// Returns the number of secrets, without configs.
fn secret_count(model: &Model) -> usize {
    model.cluster.secret_count().saturating_sub(model.secrets.config_count())
}

/// Counts the secrets that each operator can read, and stores the result in the screen cache. There is one count for
/// the secrets of each team, and a last one for the secrets that no team owns.
fn count_readable_secrets(model: &Model, screen_cache: &mut ScreenCache) {
    let teams = access::teams(&model.cluster);
    let mut totals: Vec<usize> = teams.iter().map(|team| teams::owned_secret_count(screen_cache, team)).collect();
    let unowned_count = secret_count(model).saturating_sub(totals.iter().sum());
    totals.push(unowned_count);
    let without_value = model.secrets.iter().filter(|(_, entry)| !entry.is_config && !entry.has_stored_value());
    for secret in without_value.filter_map(|(id, _)| model.cluster.secrets.get(id)) {
        let total = &mut totals[owner_index(teams, &secret.name)];
        *total = total.saturating_sub(1);
    }

    for operator in model.cluster.operators.values() {
        screen_cache.readable.insert(operator.id.clone(), readable_counts(model, operator, &totals));
    }
}

/// Counts the secrets that the operator can read, separately for each owning team. Both the result and `totals`, which
/// counts all secrets, have one entry for each team and a last one for the secrets without a team (see
/// [`owner_index`]).
fn readable_counts(model: &Model, operator: &Operator, totals: &[usize]) -> Vec<usize> {
    let view = &model.cluster;
    let teams = access::teams(view);
    let team_index = teams.iter().position(|team| team.name == operator.team);

    // A role or a team gives access to all secrets of an owner at once, so those counts are copied from `totals`. Only
    // secrets that are shared with a team, or that match a runner's patterns, are checked one by one.
    let mut counts = vec![0; totals.len()];
    let mut candidate_ids: BTreeSet<&str> = BTreeSet::new();
    match (operator.role(), team_index) {
        (OperatorRole::Admin, _) | (OperatorRole::Operator, None) => counts.copy_from_slice(totals),
        (OperatorRole::Operator, Some(index)) => {
            counts[index] = totals[index];
            candidate_ids
                .extend(access::team_services(view, &teams[index]).into_iter().flat_map(access::granted_secret_ids));
        }
        (OperatorRole::Runner, _) => {
            candidate_ids.extend(model.secrets.matching(&operator.secrets).into_iter().map(String::as_str));
        }
        (OperatorRole::Viewer | OperatorRole::Unspecified, _) => {}
    }
    let operator_access = access::OperatorAccess::new(view, operator);
    let has_value = |secret: &&Secret| !is_config(secret) && secret.versions.iter().any(Version::has_value);
    for secret in candidate_ids.into_iter().filter_map(|id| view.secrets.get(id)).filter(has_value) {
        // Access for any other reason is already included in the counts that were copied from `totals`.
        if matches!(operator_access.reason_for(secret), Some(AccessReason::Shared(_) | AccessReason::Token)) {
            counts[owner_index(teams, &secret.name)] += 1;
        }
    }

    // The totals include the secrets with which managers log in to external sources. Only admins can read those, so
    // subtract them again.
    if operator.role() == OperatorRole::Operator {
        for credentials in model.secrets.ids_with_prefix(SOURCE).filter_map(|id| view.secrets.get(id)) {
            let owner = owner_index(teams, &credentials.name);
            let was_counted = team_index.is_none_or(|index| index == owner);
            if was_counted {
                counts[owner] = counts[owner].saturating_sub(1);
            }
        }
    }
    counts
}

/// Returns the index of the team that owns the secret, or `teams.len()` if no team does.
fn owner_index(teams: &[Team], secret_name: &str) -> usize {
    teams.iter().position(|team| owns(&team.patterns, secret_name)).unwrap_or(teams.len())
}

/// Builds the cells that show how many secrets the operator can read: the total and, if there are teams, the number
/// among each team's secrets and among those that no team owns.
fn readable_cells(model: &Model, operator: &Operator) -> Vec<Cell> {
    let counts = model.screen_cache.readable.get(&operator.id).map_or_default(Vec::as_slice);
    let mut cells = vec![readable_total_cell(model, counts.iter().sum())];
    let has_teams = counts.len() > 1;
    if has_teams {
        cells.extend(counts.iter().map(|count| readable_count_cell(model, *count)));
    }
    cells
}

fn readable_total_cell(model: &Model, total: usize) -> Cell {
    if is_loading_secrets(model) {
        return dim("loading").into();
    }
    let share = bar(total as u64, secret_count(model) as u64, BAR_WIDTH, Tone::Accent);
    let number = if total == 0 { dim(" none") } else { plain(format!(" {}", format::number(total))) };
    (share + number).by_number(total)
}

fn readable_count_cell(model: &Model, count: usize) -> Cell {
    if is_loading_secrets(model) {
        return dim("?").by_number(0);
    }
    let text = if count == 0 { line(symbol::NOTHING) } else { plain(format::number(count)) };
    text.by_number(count)
}

fn is_loading_secrets(model: &Model) -> bool {
    model.cluster.left_out.all > 0
}

/// Returns the name under which the operator appears as the actor of audit records.
pub fn actor_name(operator: &Operator) -> String {
    let is_remote_admin = operator.role() == OperatorRole::Admin && operator.unix_user.is_empty();
    let role = if is_remote_admin { "remote-admin" } else { members::operator_role_label(operator) };
    format!("{role}:{}", operator.name)
}

/// Returns the audit record of the operator's latest action.
fn last_record<'a>(model: &'a Model, operator: &Operator) -> Option<&'a AuditRecord> {
    let sequence = model.screen_cache.audit.last_record_by_actor.get(&actor_name(operator))?;
    let record = model.record(*sequence)?;
    (record.at_ms >= first_added_ms(model, operator)).then_some(record)
}

/// Returns when the operator was first added, ignoring later renewals of its certificate or token. Older audit records
/// with the same name belong to a different operator, which has since been removed.
fn first_added_ms(model: &Model, operator: &Operator) -> i64 {
    model.screen_cache.audit.operator_added_at_ms.get(&operator.name).copied().unwrap_or(operator.created_at_ms)
}

/// Whether the operator's certificate or token should be renewed.
pub fn expires_soon(model: &Model, operator: &Operator) -> bool {
    let (from_ms, until_ms) = members::operator_lifetime(operator);
    // A runner's token is often meant to be short-lived.
    let is_person = operator.role() != OperatorRole::Runner;
    (is_person && until_ms > 0 && is_soon(model, until_ms, Renewal::Manual))
        || is_expiring(model.now_ms, from_ms, until_ms)
}

/// Shows when the operator's certificate or token expires, as a warning if that is soon.
fn expiry_cell(model: &Model, operator: &Operator) -> Cell {
    let (_, expires_ms) = members::operator_lifetime(operator);
    let text = if expires_ms == 0 {
        dim("never")
    } else if expires_soon(model, operator) {
        warning(format!("{} {}", symbol::WARNING, time::relative(model.now_ms, expires_ms)))
    } else {
        plain(time::relative(model.now_ms, expires_ms))
    };
    text.by_time(expires_ms)
}

/// Returns the operators who were removed, but could read a secret value that has not been rotated since. Each item is
/// the operator's name and the finding that reports this.
fn removed_operators(model: &Model) -> impl Iterator<Item = (&str, &ClusterFinding)> {
    let findings = model.screen_cache.checklist.iter().filter_map(CheckResult::finding);
    findings
        .filter(|finding| finding.check == Check::FormerOperator)
        .filter_map(|finding| Some((finding.object_name()?, finding)))
}

/// Returns the key of the first row that is not the heading of a team.
fn first_person(model: &Model) -> Option<String> {
    let row = rows(model).into_iter().find(|row| group_name(&row.key).is_none())?;
    Some(row.key.into_owned())
}

/// Lists the operators without a team, then each team followed by its members, then the removed operators.
fn rows(model: &Model) -> Vec<Row<'_>> {
    let view = &model.cluster;
    let mut operators: Vec<&Operator> = view.operators.values().collect();
    operators.sort_by_key(|operator| Natural(&operator.name));
    let mut team_names: Vec<&str> = access::teams(view).iter().map(|team| team.name.as_str()).collect();
    team_names.sort_by_key(|name| Natural(*name));

    let mut rows = member_rows(model, &operators, None);
    for team in team_names {
        rows.push(Row::new(group_key(team), team));
        rows.extend(member_rows(model, &operators, Some(team)));
    }
    rows.extend(removed_operators(model).map(|(name, finding)| Row::new(&finding.name, name).with_problem_flag(true)));
    rows
}

/// Builds the rows of the operators who are in this team, or in no team if `team` is `None`.
fn member_rows<'a>(model: &Model, operators: &[&'a Operator], team: Option<&str>) -> Vec<Row<'a>> {
    let members = operators.iter().filter(|operator| team_name(model, operator) == team);
    let rows = members.map(|operator| {
        Row::new(&operator.id, &operator.name)
            .with_sort_time(operator.created_at_ms)
            .with_problem_flag(expires_soon(model, operator))
    });
    rows.collect()
}

fn team_name<'a>(model: &'a Model, operator: &Operator) -> Option<&'a str> {
    Some(&access::team_of(&model.cluster, operator)?.name)
}

/// Builds the cells of a row, which is a team, a removed operator or an operator.
fn row_cells(model: &Model, key: &str) -> Option<Vec<Cell>> {
    if let Some(team) = teams::find_team(model, key) {
        return Some(teams::team_cells(model, team));
    }
    if let Some((name, finding)) = removed_operators(model).find(|(_, finding)| finding.name == key) {
        return Some(removed_operator_cells(name, finding));
    }
    Some(operator_cells(model, model.cluster.operators.get(key)?))
}

/// Builds the row of a removed operator. `finding` is the health check's report of what the operator could read.
fn removed_operator_cells(name: &str, finding: &ClusterFinding) -> Vec<Cell> {
    let summary = match FormerAccess::parse(&finding.what) {
        Some(access) => format!("could read {}", format::count(access.readable_values, "current value")),
        None => finding.what.clone(),
    };
    cells![dim(name), dim("removed, ") + warning(format!("{} {summary}", symbol::WARNING))]
}

fn operator_cells(model: &Model, operator: &Operator) -> Vec<Cell> {
    let team = if operator.team.is_empty() { dim("all") } else { plain(&operator.team) };
    let last_action = match last_record(model, operator) {
        Some(record) => plain(time::relative(model.now_ms, record.at_ms)).by_age(record.at_ms),
        None => dim("-").into(),
    };
    let mut cells = cells![plain(&operator.name), plain(members::operator_role_label(operator)), team];
    cells.extend(readable_cells(model, operator));
    cells.extend(cells![plain(members::authentication_method(operator)), last_action, expiry_cell(model, operator)]);
    cells
}

pub fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let teams = access::teams(view);
    let mut columns = Vec::from(["NAME", "ROLE", "TEAM", "CAN READ"].map(Column::new));
    if !teams.is_empty() {
        let owners = teams.iter().map(|team| team.name.as_str()).chain(["no team"]);
        // Many teams would push out the other columns, and then not fit either.
        let rank = if teams.len() > FEW_TEAMS { 5 } else { 2 };
        columns.extend(owners.map(|name| Column::new(name).right_aligned().optional(rank)));
    }
    columns.extend([
        Column::new("SIGNS IN WITH").optional(4),
        Column::new("LAST ACTION").optional(3),
        Column::new("EXPIRES"),
    ]);

    let table = Table::new(columns, || rows(model), |key| row_cells(model, key)).with_empty_hint(
        "nobody has a role yet",
        'n',
        "to add a person or a runner",
    );
    if teams.is_empty() {
        return table;
    }
    table.grouped(|key| group_heading(model, key)).with_tree("TEAM", |key| Some(view.operators.get(key)?.team.clone()))
}

/// Returns the heading under which a row is listed: `No team` or `Removed`. Returns `None` for teams and their members,
/// because a team's own row serves as the heading.
fn group_heading(model: &Model, key: &str) -> Option<String> {
    match model.cluster.operators.get(key) {
        Some(operator) if team_name(model, operator).is_none() => Some("No team".to_owned()),
        None if group_name(key).is_none() => Some("Removed".to_owned()),
        _ => None,
    }
}

/// Counts the secrets and services of the cluster, as in `11 secrets and 6 services`.
fn cluster_totals(model: &Model) -> String {
    let secrets = format::count(secret_count(model), "secret");
    let services = format::count(model.cluster.services.len(), "service");
    format!("{secrets} and {services}")
}

/// What an operator's role allows and forbids, as phrases that follow "can" and "cannot".
struct Rights {
    can: String,
    cannot: &'static str,
}

/// Says in words what the operator's role and team allow. A runner's `secrets` are the name patterns that it may read.
fn rights(model: &Model, operator: &Operator) -> Rights {
    let team = &operator.team;
    match operator.role() {
        OperatorRole::Runner if !team.is_empty() => Rights {
            can: format!("get the secrets of team {team} that match {}", operator.secrets.join(", ")),
            cannot: "see or change anything else",
        },
        OperatorRole::Operator if !team.is_empty() => Rights {
            can: format!("change team {team}'s resources, and therefore read its services' secrets"),
            cannot: "change or read what others own; change nodes, keys, people or sources",
        },
        OperatorRole::Viewer if !team.is_empty() => Rights {
            can: format!("see names, states and audit records, and the configs and variables of team {team}"),
            cannot: "change anything, or read secret values or task output",
        },
        OperatorRole::Runner => Rights {
            can: format!("get the values of {}, for a program that it runs", operator.secrets.join(", ")),
            cannot: "see or change anything else",
        },
        OperatorRole::Operator => Rights {
            can: format!("change {}, and therefore read any value through a service", cluster_totals(model)),
            cannot: "change nodes, keys, people or sources, or create a backup",
        },
        OperatorRole::Admin => {
            Rights { can: "change everything, and read any value through a service or a backup".to_owned(), cannot: "" }
        }
        OperatorRole::Viewer | OperatorRole::Unspecified => Rights {
            can: "see names, states, configs and audit records".to_owned(),
            cannot: "change anything, or read secret values or task output",
        },
    }
}

/// Returns the details of the selected operator. If the row is a removed operator, returns the details of the finding
/// that warns about that operator.
pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let Some(operator) = row.operator else { return checks::finding_details(model, row) };
    let Rights { can, cannot } = rights(model, operator);
    // A renewal resets the operator's creation time.
    let was_renewed = first_added_ms(model, operator) < operator.created_at_ms;
    let creator = history::actor_name(&model.cluster, &operator.created_by);
    let created = format!("{} by {creator}", time::date_and_time(operator.created_at_ms));

    let mut properties = vec![("can", plain(can))];
    if let Some(scope) = teams::AccessScope::of_selection(model, row) {
        properties.extend(teams::access_properties(model, scope));
    }
    properties.extend([
        ("cannot", plain(cannot)),
        ("signs in", plain(format!("with {}", members::authentication_method(operator)))),
        ("claims", plain(required_claims(operator))),
        (if was_renewed { "renewed" } else { "added" }, plain(created)),
        ("expires", expiry_cell(model, operator).text),
    ]);
    properties.extend(labelled("latest", latest_actions(model, operator)));

    let details = Details::new(format!("{}, {}", operator.name, members::operator_role_label(operator)), properties);
    Some(details.with_technical(vec![("sha256", dim(&operator.certificate_fingerprint))]))
}

/// Lists the claims that a CI job's identity token must contain for the job to sign in as this runner, each as
/// `name=pattern`. The result is empty if the operator needs no such token.
fn required_claims(operator: &Operator) -> String {
    let Some(identity) = &operator.identity else { return String::new() };
    let claims: Vec<String> = identity.claims.iter().map(|(name, pattern)| format!("{name}={pattern}")).collect();
    claims.join(" ")
}

/// Returns a line for each of the operator's latest audit records, newest first.
fn latest_actions(model: &Model, operator: &Operator) -> Vec<Text> {
    let actor = actor_name(operator);
    let added_ms = first_added_ms(model, operator);
    model
        .records()
        .rev()
        .take_while(|record| record.at_ms >= added_ms)
        .filter(|record| record.actor == actor)
        .take(LATEST_RECORDS)
        .map(|record| dim(format!("{}  ", time::day_and_minute(record.at_ms))) + audit::sentence(model, record))
        .collect()
}
