//! Describes the list of the environments: a row for each variable, and a column for each environment.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::Secret;
use wardroom_view::attention::Check;
use wardroom_view::environments::{self, Variable};
use wardroom_view::{format, history, secrets, time};

use crate::input::{Code, char_key, key};
use crate::model::gathered::Gathered;
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, ENTER};
use crate::rows::details::{Details, Facts};
use crate::rows::{Cell, Description, Destination, Row, Selection, Table};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain, strong, warning};

pub static VARIABLES: Description = Description {
    tabs: &[Tab::new(4, "Environments", ScreenId::Environments).noun("env")],
    gather,
    select,
    details: |model, row| Some(Details::new(row.key, variable_facts(model, row.key)?)),
    open: Destination::secret,
    fix: create_missing,
    audit_name: |_, row| Some(row.secret?.name.clone()),
    actions: &[
        Binding::new("right", &[key(Code::Right)], Action::Right)
            .bar("environment")
            .help("select the next environment"),
        Binding::new("open", ENTER, Action::Open)
            .bar("open")
            .help("show the secret in the selected cell")
            .only_if(|_, row| row.secret.is_some()),
        Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret)
            .bar("rotate")
            .help("set a new value in this environment only")
            .only_if(|_, row| row.secret.is_some()),
        Binding::new("remedy", &[char_key('f')], Action::Fix)
            .writing()
            .bar("fix")
            .help("give the missing variable a value"),
        Binding::new("edit", &[char_key('e')], Action::EditSecret)
            .writing()
            .menu("edit")
            .help("change the secret's settings and labels")
            .only_if(|_, row| row.secret.is_some()),
        Binding::change("import", &[char_key('i'), char_key('n')], OperationId::ImportEnvironment)
            .bar("import")
            .help("import a .env file as an environment"),
    ],
    ..Description::new(table)
};

fn gather(model: &Model, gathered: &mut Gathered) {
    for secret in model.cluster.secrets.values() {
        let Some(Variable { environment, name }) = environments::variable(secret) else { continue };
        gathered.environments.insert(environment.to_owned());
        gathered.variables.entry(name.to_owned()).or_default().insert(environment.to_owned(), secret.id.clone());
    }
}

/// What is known about the values of one variable. The console never sees them.
pub enum Comparison<'a> {
    /// Fewer than two environments have a value.
    Single,
    /// The leader has found the same password or key in these environments.
    Equal(Vec<&'a str>),
    /// No two values have the same length.
    Different,
    Unknown,
}

impl<'a> Comparison<'a> {
    pub fn of(model: &'a Model, variable: &str) -> Self {
        let ids = model.gathered.variables.get(variable).into_iter().flat_map(BTreeMap::values);
        let secrets: Vec<&Secret> = ids.filter_map(|id| model.cluster.secrets.get(id)).collect();
        let sizes: Vec<u32> = secrets.iter().filter_map(|secret| Some(secret.current_version()?.size)).collect();
        if sizes.len() < 2 {
            return Self::Single;
        }
        // Docker reports every size as 0. The sizes come first, because a finding outlasts its cause for a while.
        if !sizes.contains(&0) && sizes.iter().collect::<BTreeSet<_>>().len() == sizes.len() {
            return Self::Different;
        }
        for secret in secrets {
            let equal: Vec<&str> = with_same_value(model, secret)
                .filter(|other| other.name == variable)
                .map(|other| other.environment)
                .collect();
            if equal.len() > 1 {
                return Self::Equal(equal);
            }
        }
        Self::Unknown
    }

    fn text(&self) -> Text {
        match self {
            Self::Single => Text::default(),
            Self::Equal(environments) => warning(format!("{} {}", sign::WARNING, environments.join(" = "))),
            Self::Different => strong("!=") + dim(" all differ"),
            Self::Unknown => dim("?  unknown"),
        }
    }
}

/// The variables in which the leader has found this secret's value, including its own.
pub fn with_same_value<'a>(model: &'a Model, secret: &Secret) -> impl Iterator<Item = Variable<'a>> + use<'a> {
    let mut findings = model.cluster.monitoring.iter().flat_map(|monitoring| &monitoring.findings);
    let same = findings.find(|it| Check::of(&it.name) == Some(Check::SameValue) && it.secret_ids.contains(&secret.id));
    let ids = same.into_iter().flat_map(|finding| &finding.secret_ids);
    ids.filter_map(|id| environments::variable(model.cluster.secrets.get(id)?))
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
                (version + dim(format!(", {age} old"))).by_number(secret.current)
            }
        };
        let readers = in_each.values().map(|id| model.states.readers(id)).filter(|readers| !readers.is_empty());
        let readers = readers.collect::<Vec<_>>().join(", ");
        let readers = if readers.is_empty() { dim("no service") } else { plain(readers) };
        Some(
            std::iter::once(Cell::from(plain(name)))
                .chain(environments.iter().map(cell))
                .chain([Comparison::of(model, name).text().into(), readers.into()])
                .collect(),
        )
    };
    let columns = std::iter::once(Column::new("VARIABLE")).chain(environments.iter().map(Column::new));
    let columns = columns.chain([Column::new("VALUES").optional(1), Column::new("USED BY").optional(2)]);
    Table::new(columns.collect::<Vec<_>>(), rows, cells)
        .by_name()
        .or_empty("no environments yet: press i to import a .env file")
}

/// The environment of the selected cell.
fn environment(model: &Model) -> Option<&String> {
    let environments = &model.gathered.environments;
    environments.iter().nth(model.list(ListId::Variables)?.cell).or(environments.last())
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let Some((name, in_each)) = model.gathered.variables.get_key_value(row.key) else { return };
    row.name = Some(name);
    row.secret = environment(model).and_then(|environment| model.cluster.secrets.get(in_each.get(environment)?));
}

fn create_missing(model: &Model, row: &Selection<'_>) -> Option<String> {
    if row.secret.is_some() {
        return None;
    }
    Some(format!("wardroom secret create {}.{}", environment(model)?, row.name?))
}

/// The secret of the variable in each environment.
fn variable_facts<'a>(model: &'a Model, name: &str) -> Option<Facts<'a>> {
    let in_each = model.gathered.variables.get(name)?;
    let fact = |environment: &'a String| {
        let Some(secret) = in_each.get(environment).and_then(|id| model.cluster.secrets.get(id)) else {
            return (environment.as_str(), warning("missing"));
        };
        let value = secret.current_version().map_or_else(
            || "revoked".to_owned(),
            |it| {
                // Docker does not tell the size.
                let size = if it.size == 0 { String::new() } else { format!("{}, ", format::count(it.size, "byte")) };
                let by = history::by(&model.cluster, &it.created_by);
                format!("v{}, {size}set {}{by}", it.number, time::day_and_minute(it.created_at_ms))
            },
        );
        let readers = Some(model.states.readers(&secret.id)).filter(|readers| !readers.is_empty());
        let readers = readers.map_or_else(String::new, |readers| format!(", used by {readers}"));
        (environment.as_str(), plain(value) + dim(readers))
    };
    Some(model.gathered.environments.iter().map(fact).collect())
}
