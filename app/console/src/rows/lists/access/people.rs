//! Builds the rows of the people and runners that may use the cluster, and of their teams.

use wardroom_api::FormerAccess;
use wardroom_api::v1::{AuditRecord, Operator, OperatorRole, Team};
use wardroom_view::attention::certificates::is_expiring;
use wardroom_view::attention::{Attention, Check, Checked};
use wardroom_view::due::Renewal;
use wardroom_view::order::natural_order;
use wardroom_view::{access, format, members, time};

use crate::model::Model;
use crate::rows::lists::secrets::due::is_soon;
use crate::rows::{Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, plain, warning};

/// The name of the operator in audit records.
pub fn actor(operator: &Operator) -> String {
    let is_remote_admin = operator.role() == OperatorRole::Admin && operator.unix_user.is_empty();
    let role = if is_remote_admin { "remote-admin" } else { members::operator_role(operator) };
    format!("{role}:{}", operator.name)
}

fn last_record<'a>(model: &'a Model, operator: &Operator) -> Option<&'a AuditRecord> {
    let last = model.record(*model.gathered.audit.last_of_actor.get(&actor(operator))?);
    last.filter(|record| record.at_ms >= since_ms(model, operator))
}

/// Records before this time are of an earlier operator with the same name.
pub fn since_ms(model: &Model, operator: &Operator) -> i64 {
    model.gathered.audit.operator_since_ms.get(&operator.name).copied().unwrap_or(operator.created_at_ms)
}

fn ends_soon(model: &Model, operator: &Operator) -> bool {
    let (from_ms, until_ms) = members::operator_life(operator);
    until_ms > 0 && (is_soon(model, until_ms, Renewal::ByPerson) || is_expiring(model.now_ms, from_ms, until_ms))
}

pub fn access_ends(model: &Model, operator: &Operator) -> Text {
    match members::operator_life(operator).1 {
        0 => dim("never"),
        at_ms if ends_soon(model, operator) => {
            warning(format!("{} {}", sign::WARNING, time::relative(model.now_ms, at_ms)))
        }
        at_ms => plain(time::relative(model.now_ms, at_ms)),
    }
}

/// The removed operators who could read a value that is still current, each with that finding.
fn removed(model: &Model) -> impl Iterator<Item = (&str, &Attention)> {
    let findings = model.gathered.checklist.iter().filter_map(Checked::finding);
    let findings = findings.filter(|finding| finding.check == Check::FormerOperator);
    findings.filter_map(|finding| Some((finding.object()?, finding)))
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let row = |it: &'a Operator| Row::new(&it.id, &it.name).at(it.created_at_ms).problem(ends_soon(model, it));
        let mut rows: Vec<Row<'a>> = model.cluster.operators.values().map(row).collect();
        rows.sort_by(|a, b| natural_order(&a.name, &b.name));
        rows.extend(removed(model).map(|(name, finding)| Row::new(&finding.name, name).problem(true)));
        rows
    };
    let cells = |id: &str| {
        if let Some((name, finding)) = removed(model).find(|(_, finding)| finding.name == id) {
            let known = match FormerAccess::parse(&finding.what) {
                Some(access) => format!("could read {}", format::count(access.readable_values, "current value")),
                None => finding.what.clone(),
            };
            let known = warning(format!("{} {known}", sign::WARNING));
            return Some(cells![dim(name), dim("removed"), dim("-"), dim("-"), dim("-"), known]);
        }
        let operator = model.cluster.operators.get(id)?;
        Some(cells![
            plain(&operator.name),
            plain(members::operator_role(operator)),
            if operator.team.is_empty() { dim("all") } else { plain(&operator.team) },
            plain(members::comes_in_with(operator)),
            match last_record(model, operator) {
                Some(record) => plain(time::relative(model.now_ms, record.at_ms)).by_age(record.at_ms),
                None => dim("-").into(),
            },
            access_ends(model, operator).by_time(members::operator_life(operator).1),
        ])
    };
    let columns = [
        Column::new("NAME"),
        Column::new("ROLE"),
        Column::new("TEAM"),
        Column::new("COMES IN WITH").optional(2),
        Column::new("LAST RECORD").optional(1),
        Column::new("ACCESS ENDS"),
    ];
    Table::new(columns, rows, cells).or_empty("nobody has a role yet: n adds a person or a runner")
}

pub fn team<'a>(model: &'a Model, name: &str) -> Option<&'a Team> {
    access::teams(&model.cluster).iter().find(|team| team.name == name)
}

pub fn teams(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let rows = || access::teams(view).iter().map(|team| Row::new(&team.name, &team.name)).collect();
    let cells = |name: &str| {
        let team = team(model, name)?;
        let secrets = model.gathered.secrets_of_team.get(name).copied().unwrap_or(0);
        let services = access::services(view, team).len();
        let or_dash = |names: Vec<&str>| if names.is_empty() { dim("-") } else { plain(names.join(", ")) };
        Some(cells![
            plain(&team.name),
            plain(team.patterns.join(" ")),
            or_dash(access::members(view, team)),
            plain(format::number(secrets)).by_number(secrets),
            plain(services.to_string()).by_number(services),
            or_dash(access::nodes(view, team)),
        ])
    };
    let columns = [
        Column::new("TEAM"),
        Column::new("OWNS THE NAMES"),
        Column::new("MEMBERS"),
        Column::new("SECRETS"),
        Column::new("SERVICES").optional(1),
        Column::new("OWN NODES").optional(2),
    ];
    Table::new(columns, rows, cells).by_name().or_empty("every operator can read every value: n creates a team")
}
