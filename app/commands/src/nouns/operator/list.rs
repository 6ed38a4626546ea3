//! `wardroom operator ls`, and the JSON of an operator.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::{Labeled, v1};
use wardroom_report::Report;

use crate::arguments::List;
use crate::filter::Filters;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::{object, time};

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, &["id", "name"])?;
    if !session.target.capabilities().has_operators {
        session.output.note(&wardroom_api::not_on_docker_swarm("operators"));
        session.output.note("anyone who can access the Docker Engine of a Swarm manager is an admin");
    }
    let mut operators = session.operators().await?;
    operators.retain(|operator| filters.matches_object(&operator.id, &operator.name, &BTreeMap::new()));
    operators.sort_by(|a, b| natural_order(&a.name, &b.name));
    session.output.list(&operators, list.quiet, |operator| &operator.id, document, || table(&operators, time::now_ms()))
}

fn table(operators: &[v1::Operator], now_ms: i64) -> Table {
    Table::with_rows(operators)
        .column("ID", |operator| &operator.id)
        .column("NAME", |operator| &operator.name)
        .column("ROLE", |operator| operator.role().label())
        .column("CREATED", |operator| time::ago(operator.created_at_ms, now_ms))
        .column("BY", |operator| &operator.created_by)
        .column("CERTIFICATE", |operator| credentials_text(operator, now_ms))
        .column("TEAM", |operator| &operator.team)
        .build()
}

/// Describes how the operator authenticates, and for how long or for which CI jobs those credentials are valid.
fn credentials_text(operator: &v1::Operator, now_ms: i64) -> String {
    if operator.role() == v1::OperatorRole::Runner {
        let limit = match &operator.identity {
            Some(identity) if identity.pins_owner() => format!("for jobs of {}", identity.issuer),
            // No claim restricts the token to one owner, so a stranger's job at the same CI system could use it.
            Some(identity) => format!("for jobs of any owner at {}; add the runner again", identity.issuer),
            None => time::validity(operator.ends_at_ms, now_ms),
        };
        format!("token for {}, {limit}", operator.secrets.join(" "))
    } else if operator.unix_user.is_empty() {
        time::validity(operator.certificate_not_after_ms, now_ms)
    } else {
        format!("none: Unix user {}", operator.unix_user)
    }
}

pub(super) fn document(operator: &v1::Operator) -> Value {
    object!(operator =>
        id, name, team, unix_user,
        role: operator.role().label(),
        created: time::rfc3339(operator.created_at_ms),
        created_by, certificate_fingerprint, certificate_issuer,
        certificate_not_before: time::rfc3339(operator.certificate_not_before_ms),
        certificate_not_after: time::rfc3339(operator.certificate_not_after_ms),
        secrets, ends: time::rfc3339(operator.ends_at_ms),
        issuer: operator.identity.as_ref().map_or_default(|identity| identity.issuer.as_str()),
        audience: operator.identity.as_ref().map_or_default(|identity| identity.audience.as_str()),
        claims: operator.identity.as_ref().map(|identity| &identity.claims),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_shows_roles_and_expiry() {
        let operator = v1::Operator {
            id: "n8kdc5".into(),
            name: "ada".into(),
            role: v1::OperatorRole::Viewer.into(),
            created_at_ms: 1_000,
            created_by: "admin:root".into(),
            certificate_not_after_ms: 1_000 + 90 * 24 * 3_600_000,
            ..v1::Operator::default()
        };
        assert_eq!(
            table(std::slice::from_ref(&operator), 361_000).render(),
            "ID       NAME   ROLE     CREATED         BY           CERTIFICATE                                 TEAM\n\
             n8kdc5   ada    viewer   6 minutes ago   admin:root   valid for 3 months (1970-04-01T00:00:01Z)\n"
        );
        assert_eq!(document(&operator)["role"], "viewer");
    }
}
