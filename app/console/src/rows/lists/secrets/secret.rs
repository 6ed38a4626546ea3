//! Describes the lists of the secrets and of the configs.

use wardroom_api::teams::{STACK_LABEL, owns};
use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{Secret, Team};
use wardroom_spec::config_name::display_name;
use wardroom_view::due::{self, Renewal};
use wardroom_view::secret_index::FileCounts;
use wardroom_view::secrets::{SecretState, partly_revoked_label, value_created_at_ms};
use wardroom_view::{format, managers, sources, time};

use crate::input::{char_key, ctrl};
use crate::model::list::PrefixFold;
use crate::model::secret_order::Origin;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::lists::actions;
use crate::rows::lists::secrets::{prefixes, search};
use crate::rows::{Cell, Description, Destination, Selection, Status, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Column, Text, accent, dim, good, plain, strong, styled, warning};

/// The maximum number of symbols for the files of one secret.
const FILE_DOTS: usize = 6;
const SHORT_NAME_MAX: usize = 16;
/// The labels in the ORIGIN column for values that an operator has entered, and for those that wardroom has generated.
pub const MANUAL: &str = "manual";
pub const GENERATED: &str = "generated";

pub static SECRETS: Description = Description {
    tabs: &[Tab::new(4, "Secrets", ScreenId::Secrets).noun("secret").aliases(&["sec"])],
    set_rows: search::set_rows,
    select,
    open: Destination::secret,
    actions: &[
        actions::OPEN,
        actions::CREATE_SECRET,
        actions::ROTATE_SECRET,
        actions::GRANT_TO_SERVICE,
        actions::ROLL_BACK_SECRET,
        actions::REVOKE_SECRET,
        actions::EDIT_SECRET,
        actions::SHOW_LEAK,
        actions::FIND_LEAK,
        actions::PRUNE_SECRET,
        actions::WRITE_OFF_COPIES,
        actions::REMOVE_SECRET,
        actions::USED_BY,
        actions::MARK,
        actions::MARK_ALL,
        actions::WHO_CAN_READ,
    ],
    ..Description::new(table)
};

pub static CONFIGS: Description = Description {
    tabs: &[Tab::new(4, "Configs", ScreenId::Configs).noun("config").aliases(&["cm"])],
    set_rows: search::set_rows,
    select,
    open: Destination::secret,
    actions: &[
        actions::OPEN,
        Binding::change("new", &[char_key('n')], OperationId::CreateConfig)
            .bar("new")
            .help("create a config from a file"),
        Binding::new("edit", &[char_key('e')], Action::EditSecret)
            .writing()
            .bar("edit")
            .help("change the text in your $EDITOR"),
        Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret)
            .menu("rotate")
            .help("replace the text with a file's contents"),
        actions::GRANT_TO_SERVICE,
        actions::ROLL_BACK_SECRET,
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveSecret)
            .bar("remove")
            .help("remove a config that no service uses"),
        actions::USED_BY,
    ],
    ..Description::new(configs_table)
};

pub fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.secret = model.cluster.secrets.get(row.key);
}

pub fn secret_status(state: SecretState) -> Status {
    match state {
        SecretState::Erasing => Status::new(symbol::BAD, Tone::Bad, "erasure pending"),
        SecretState::Failed => Status::new(symbol::WARNING, Tone::Warning, "rolled back"),
        SecretState::Stale => Status::new(symbol::WARNING, Tone::Warning, "too old"),
        SecretState::Rotating => Status::new(symbol::UNDER_WAY, Tone::Accent, "rotating"),
        SecretState::Paused => Status::new(symbol::WARNING, Tone::Warning, "paused"),
        SecretState::Unused => Status::new(symbol::WAITING, Tone::Dim, "unused"),
        SecretState::Ok => Status::new(symbol::GOOD, Tone::Good, "granted"),
        SecretState::Revoked => Status::new(symbol::NOTHING, Tone::Dim, "revoked"),
    }
}

/// The columns of the list of secrets. The list may be very long, so each cell can be built on its own, without the
/// rest of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretColumn {
    Name,
    Version,
    State,
    Origin,
    Due,
    InMemory,
    UsedBy,
    Age,
    Size,
    Labels,
}

impl SecretColumn {
    /// All columns, from left to right.
    pub const ALL: [Self; 10] = [
        Self::Name,
        Self::Version,
        Self::State,
        Self::Origin,
        Self::Due,
        Self::InMemory,
        Self::UsedBy,
        Self::Age,
        Self::Size,
        Self::Labels,
    ];

    fn definition(self) -> Column {
        match self {
            Self::Name => Column::new("SECRET"),
            Self::Version => Column::new("VERSION"),
            Self::State => Column::new("STATE"),
            Self::Origin => Column::new("ORIGIN").optional(4),
            Self::Due => Column::new("DUE").optional(1).requires(|cluster| cluster.has_rotation_policies),
            Self::InMemory => Column::new("IN MEMORY").optional(2),
            Self::UsedBy => Column::new("USED BY").optional(3),
            Self::Age => Column::new("AGE").right_aligned().optional(6),
            Self::Size => {
                Column::new("SIZE").right_aligned().optional(8).requires(|cluster| cluster.reads_stored_values)
            }
            Self::Labels => Column::new("LABELS").optional(7),
        }
    }
}

pub fn table(model: &Model) -> Table<'_> {
    build_table(model, &SecretColumn::ALL).with_empty_hint("no secrets yet", 'n', "to create one")
}

pub fn configs_table(model: &Model) -> Table<'_> {
    use SecretColumn::{Age, InMemory, Labels, Name, Size, State, UsedBy, Version};
    let mut table = build_table(model, &[Name, Version, State, InMemory, UsedBy, Age, Size, Labels]);
    table.columns[0] = Column::new("CONFIG");
    table.with_empty_hint("no configs yet", 'n', "to create one")
}

/// Says where the secret's next value comes from: an external source, a hook program, wardroom's generator, or a
/// person. It is a warning if the source or the hook is failing.
fn origin_text(secret: &Secret) -> Text {
    let is_failing = !secret.schedule_error.is_empty();
    match secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
        Some(Source::Follow(_)) if is_failing => {
            failing_text(sources::followed_source_name(secret).unwrap_or_default())
        }
        Some(Source::Follow(follow)) => good(symbol::GOOD) + plain(format!(" {}", follow.from)),
        Some(Source::Hook(name)) if is_failing => failing_text(&format!("hook {name}")),
        Some(Source::Hook(name)) => plain(format!("hook {name}")),
        _ if matches!(Origin::of(secret), Origin::Generated) => dim(GENERATED),
        _ => dim(MANUAL),
    }
}

fn failing_text(origin: &str) -> Text {
    warning(format!("{} {origin} failing", symbol::WARNING))
}

/// Shows when a secret's value is due for renewal, and whether that happens automatically. It is a warning if somebody
/// has to renew the value by hand soon.
pub fn due_cell(model: &Model, due: Option<(i64, Renewal)>) -> Cell {
    let Some((at_ms, renewal)) = due else { return Text::default().into() };
    let remaining_ms = at_ms.saturating_sub(model.now_ms);
    let when = if remaining_ms <= 0 && renewal != Renewal::Manual {
        "due now".to_owned()
    } else if remaining_ms <= 0 {
        format!("{} ago", time::age(model.now_ms, at_ms))
    } else if remaining_ms < 2 * time::DAY_MS {
        format!("in {}", time::short_duration(remaining_ms))
    } else {
        // Round to the nearest day, as `time::relative` does.
        format!("in {}", time::short_duration(remaining_ms.saturating_add(time::DAY_MS / 2)))
    };
    let text = match renewal {
        Renewal::Automatic { .. } => accent(symbol::RENEWED) + plain(format!(" {when}")),
        Renewal::Manual if remaining_ms < due::WARNING_PERIOD_MS => warning(format!("{} {when}", symbol::WARNING)),
        Renewal::Manual => dim(symbol::WAITING) + plain(format!(" {when}")),
    };
    text.by_time(at_ms)
}

/// Draws a symbol for each file that workers have in memory, the worst state first.
pub fn file_dots(files: FileCounts, max_symbols: usize) -> Text {
    let groups = [
        Dots { count: files.erasure_pending, symbol: symbol::BAD, tone: Tone::Bad },
        Dots { count: files.unknown, symbol: symbol::UNKNOWN, tone: Tone::Warning },
        Dots { count: files.waiting, symbol: symbol::WAITING, tone: Tone::Warning },
        Dots { count: files.verified, symbol: symbol::GOOD, tone: Tone::Good },
    ];
    dots(&groups, max_symbols)
}

pub fn files_cell(files: FileCounts) -> Cell {
    match files.held() {
        0 if files.unanswered > 0 => dim(symbol::UNKNOWN).by_number(0),
        0 => dim(symbol::NOTHING).into(),
        held => file_dots(files, FILE_DOTS).by_number(held),
    }
}

/// Returns the team of the operator who is using this console, if that operator is in one.
pub fn own_team(model: &Model) -> Option<&Team> {
    let myself = model.current_operator()?;
    model.cluster.teams.as_ref()?.teams.iter().find(|team| team.name == myself.team)
}

/// Returns the stack with which a name starts, or else its first word, such as `prod.`, if another secret begins with
/// it too. The separator is included.
pub fn shared_prefix<'a>(model: &Model, secret: &'a Secret) -> Option<&'a str> {
    if let Some((stack, _)) = model.split_stack(secret) {
        return Some(&secret.name[..=stack.len()]);
    }
    let name = display_name(&secret.name);
    let separator_index = name.find(['.', '_', '-'])?;
    let prefix = &name[..=separator_index];
    // One of the matches is the secret with this name itself.
    let is_shared = model.secrets.ids_with_prefix(&prefix.to_lowercase()).take(2).count() == 2;
    is_shared.then_some(prefix)
}

fn name_cell(model: &Model, secret: &Secret) -> Text {
    let fold = prefixes::enclosing_fold(model, display_name(&secret.name)).map(|(_, fold)| fold);
    prefixes::secret_indent(model, fold) + name_text(model, secret, fold)
}

/// Styles the name of a secret. `fold` is the open group of secrets in which it is listed, if any.
///
/// If the user is a member of a team, that team's secrets are emphasized and all others are dimmed. For other users,
/// the prefix that the name shares with other secrets is coloured.
pub fn name_text(model: &Model, secret: &Secret, fold: Option<&PrefixFold>) -> Text {
    let name = display_name(&secret.name);
    let (prefix, suffix) = if let Some(fold) = fold {
        prefixes::split_name(name, fold)
    } else {
        let prefix = shared_prefix(model, secret).unwrap_or_default();
        (prefix.to_owned(), &name[prefix.len()..])
    };
    match own_team(model) {
        Some(team) if owns(&team.patterns, &secret.name) => strong(prefix + suffix),
        Some(_) => dim(prefix + suffix),
        None => styled(prefix, Tone::FirstSeries) + plain(suffix),
    }
}

/// Builds a table with these columns. Each row is a secret, or a group of secrets with a common name prefix.
fn build_table<'a>(model: &'a Model, columns: &'static [SecretColumn]) -> Table<'a> {
    let definitions = columns.iter().map(|column| column.definition()).collect();
    Table::from_cell_fn(definitions, move |key, column_index| {
        let column = *columns.get(column_index)?;
        match prefixes::find_fold(model, key) {
            Some(fold) => Some(prefixes::fold_cell(model, fold, column)),
            None => Some(secret_cell(model, model.cluster.secrets.get(key)?, column)),
        }
    })
}

fn secret_cell(model: &Model, secret: &Secret, column: SecretColumn) -> Cell {
    match column {
        SecretColumn::Name => name_cell(model, secret).into(),
        SecretColumn::Version if secret.current == 0 => plain("-").into(),
        SecretColumn::Version => plain(format!("v{}", secret.current)).by_number(secret.current),
        SecretColumn::State => match (model.states.state(secret, model.now_ms), partly_revoked_label(secret)) {
            (SecretState::Revoked, Some(label)) => Status::new(symbol::WARNING, Tone::Warning, label).text().into(),
            (SecretState::Revoked, None) if !managers::without_erasure(&model.cluster, secret).is_empty() => {
                Status::new(symbol::UNKNOWN, Tone::Warning, "may remain").text().into()
            }
            (state, _) => secret_status(state).text().into(),
        },
        SecretColumn::Age => {
            plain(time::age(model.now_ms, value_created_at_ms(secret))).by_age(value_created_at_ms(secret))
        }
        SecretColumn::InMemory => files_cell(model.states.files_of_secret(&secret.id)),
        SecretColumn::UsedBy => used_by_text(model, secret).into(),
        SecretColumn::Origin => origin_text(secret).into(),
        SecretColumn::Due => due_cell(model, due::secret_due_date(secret)),
        SecretColumn::Size => match secret.current_version() {
            Some(version) if version.size != 0 => plain(format::size(version.size.into())).by_number(version.size),
            _ => dim("-").into(),
        },
        SecretColumn::Labels => dim(own_labels(secret)).into(),
    }
}

/// Names the services that are granted the secret, or counts them if their names would be cut.
fn used_by_text(model: &Model, secret: &Secret) -> Text {
    let names = model.states.granted_service_names(&secret.id);
    let count = names.split(", ").count();
    // The secret's name has the stack already.
    if count == 1 && names.len() > SHORT_NAME_MAX {
        return plain(format::strip_stack_prefix(model.split_stack(secret).map(|(stack, _)| stack), &names));
    }
    if count == 1 || names.len() <= usize::from(model.size.width / 4) {
        return plain(names);
    }
    plain(format::count(count, "service"))
}

/// Formats the labels of a secret, except those that every deployment of a stack adds.
pub fn own_labels(secret: &Secret) -> String {
    let is_own = |key: &str| key != STACK_LABEL && !key.starts_with("com.wardroom.stack.");
    let labels: Vec<_> = secret.labels.iter().filter(|(key, _)| is_own(key)).collect();
    if labels.is_empty() { String::new() } else { format::labels(labels) }
}

/// Returns the first lines of the selected config's text, or one line that says why the text cannot be shown.
pub fn config_lines(model: &Model, max_lines: usize) -> Vec<Text> {
    let Some(config_text) = &model.config_text else { return vec![dim("this config has no current version")] };
    let data = match &config_text.data {
        None => return vec![dim("loading the text")],
        Some(Err(error)) => return vec![warning(error)],
        Some(Ok(data)) => data,
    };
    match std::str::from_utf8(data) {
        Ok(text) => text.lines().take(max_lines).map(|line| plain(line.replace('\t', "    "))).collect(),
        Err(_) => vec![dim(format!("{}, not text", format::size(data.len() as u64)))],
    }
}
