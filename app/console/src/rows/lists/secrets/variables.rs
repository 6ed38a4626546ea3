//! Builds the rows of the environments: a row for each variable, and a column for each environment.

use std::collections::BTreeMap;

use wardroom_api::v1::Secret;
use wardroom_view::attention::Check;
use wardroom_view::{environments, secrets, time};

use crate::model::Model;
use crate::rows::{Cell, Row, Table};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain, warning};

/// Names the other environments in which the leader has found the same value.
fn same_as(model: &Model, secret: &Secret) -> Text {
    let mut findings = model.cluster.monitoring.iter().flat_map(|monitoring| &monitoring.findings);
    let same = findings.find(|it| Check::of(&it.name) == Some(Check::SameValue) && it.secret_ids.contains(&secret.id));
    let others = same.into_iter().flat_map(|it| &it.secret_ids).filter(|id| **id != secret.id);
    let others = others.filter_map(|id| environments::variable(model.cluster.secrets.get(id)?));
    let others: Vec<&str> = others.map(|variable| variable.environment).collect();
    if others.is_empty() { Text::default() } else { warning(format!(" = {}", others.join(", "))) }
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let environments = &model.gathered.environments;
    let rows = || {
        let row = |(name, in_each): (&'a String, &BTreeMap<_, _>)| {
            Row::new(name, name).problem(in_each.len() < environments.len())
        };
        model.gathered.variables.iter().map(row).collect()
    };
    let cells = |name: &str| {
        let in_each = model.gathered.variables.get(name)?;
        let cell = |environment| match in_each.get(environment).and_then(|id| model.cluster.secrets.get(id)) {
            None => warning(format!("{} missing", sign::WARNING)).into(),
            Some(secret) if secret.current == 0 => warning(format!("{} revoked", sign::WARNING)).into(),
            Some(secret) => {
                let age = time::age(model.now_ms, secrets::created_at_ms(secret));
                let version = good(sign::GOOD) + plain(format!(" v{}", secret.current));
                (version + dim(format!(", {age} old")) + same_as(model, secret)).by_number(secret.current)
            }
        };
        let readers = in_each.values().map(|id| model.states.readers(id)).filter(|readers| !readers.is_empty());
        let readers = readers.collect::<Vec<_>>().join(", ");
        let readers = if readers.is_empty() { dim("-") } else { plain(readers) };
        Some(
            std::iter::once(Cell::from(plain(name)))
                .chain(environments.iter().map(cell))
                .chain([readers.into()])
                .collect(),
        )
    };
    let columns = std::iter::once(Column::new("VARIABLE")).chain(environments.iter().map(Column::new));
    let columns = columns.chain([Column::new("USED BY").optional(1)]);
    Table::new(columns.collect::<Vec<_>>(), rows, cells)
        .by_name()
        .or_empty("there is no environment yet: i imports a .env file")
}
