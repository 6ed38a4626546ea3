//! Describes the lists of the secrets and of the configs.

use wardroom_api::teams::owns;
use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{Secret, Team};
use wardroom_spec::config_name::shown;
use wardroom_view::due::{self, Renewal};
use wardroom_view::secrets::{SecretState, created_at_ms};
use wardroom_view::states::FileCounts;
use wardroom_view::{format, sources, time};

use crate::input::{char_key, ctrl};
use crate::model::list::Prefix;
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

/// The most symbols for the files of one secret.
const FILE_DOTS: usize = 6;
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

pub fn status_of(state: SecretState) -> Status {
    match state {
        SecretState::Erasing => Status::new(symbol::BAD, Tone::Bad, "copies not erased"),
        SecretState::Failed => Status::new(symbol::WARNING, Tone::Warning, "rolled back"),
        SecretState::Stale => Status::new(symbol::WARNING, Tone::Warning, "too old"),
        SecretState::Rolling => Status::new(symbol::UNDER_WAY, Tone::Accent, "rotating"),
        SecretState::Paused => Status::new(symbol::WARNING, Tone::Warning, "paused"),
        SecretState::Unused => Status::new(symbol::WAITING, Tone::Dim, "unused"),
        SecretState::Ok => Status::new(symbol::GOOD, Tone::Good, "in use"),
        SecretState::Revoked => Status::new(symbol::NOTHING, Tone::Dim, "revoked"),
    }
}

/// The columns of the list of secrets. Its cells are built one by one, because it may be very long.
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
    /// From left to right.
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
    with_columns(model, &SecretColumn::ALL).or_empty("no secrets yet: press n to create one")
}

pub fn configs_table(model: &Model) -> Table<'_> {
    use SecretColumn::{Age, InMemory, Labels, Name, Size, State, UsedBy, Version};
    let mut table = with_columns(model, &[Name, Version, State, InMemory, UsedBy, Age, Size, Labels]);
    table.columns[0] = Column::new("CONFIG");
    table.or_empty("no configs yet: press n to create one")
}

/// Where the next value comes from, and whether that works.
fn origin(secret: &Secret) -> Text {
    let failed = |what: &str| warning(format!("{} {what} failing", symbol::WARNING));
    match (secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()), secret.schedule_error.is_empty()) {
        (Some(Source::Follow(follow)), true) => good(symbol::GOOD) + plain(format!(" {}", follow.from)),
        (Some(Source::Follow(_)), false) => failed(sources::source_of(secret).unwrap_or_default()),
        (Some(Source::Hook(name)), true) => plain(format!("hook {name}")),
        (Some(Source::Hook(name)), false) => failed(&format!("hook {name}")),
        _ if matches!(Origin::of(secret), Origin::Generated) => dim(GENERATED),
        _ => dim(MANUAL),
    }
}

pub fn due_cell(model: &Model, due: Option<(i64, Renewal)>) -> Cell {
    let Some((at_ms, renewal)) = due else { return Text::default().into() };
    let when = match at_ms.saturating_sub(model.now_ms) {
        ..=0 => format!("{} ago", time::age(model.now_ms, at_ms)),
        left if left < 2 * time::DAY => format!("in {}", time::span(left)),
        // To the nearest day, like `time::relative`.
        left => format!("in {}", time::span(left.saturating_add(time::DAY / 2))),
    };
    let text = match renewal {
        Renewal::Automatic { .. } => accent(symbol::RENEWED) + plain(format!(" {when}")),
        Renewal::ByPerson if at_ms.saturating_sub(model.now_ms) < due::SOON_MS => {
            warning(format!("{} {when}", symbol::WARNING))
        }
        Renewal::ByPerson => dim(symbol::WAITING) + plain(format!(" {when}")),
    };
    text.by_time(at_ms)
}

/// A symbol for each file in the memory of workers, the worst first.
pub fn file_dots(files: FileCounts, most: usize) -> Text {
    let groups = [
        Dots { count: files.erasure_pending, symbol: symbol::BAD, tone: Tone::Bad },
        Dots { count: files.waiting, symbol: symbol::WAITING, tone: Tone::Warning },
        Dots { count: files.verified, symbol: symbol::GOOD, tone: Tone::Good },
    ];
    dots(&groups, most)
}

pub fn files_cell(files: FileCounts) -> Cell {
    if files.sum() == 0 { dim(symbol::NOTHING).into() } else { file_dots(files, FILE_DOTS).by_number(files.sum()) }
}

/// The team that limits the operator of this session.
pub fn own_team(model: &Model) -> Option<&Team> {
    let myself = model.myself()?;
    model.cluster.teams.as_ref()?.teams.iter().find(|team| team.name == myself.team)
}

/// The first word of a name with the separator after it, such as `prod.`, if another secret begins with it too.
pub fn shared_prefix<'a>(model: &Model, name: &'a str) -> Option<&'a str> {
    let prefix = &name[..=name.find(['.', '_', '-'])?];
    model.secrets.beginning_with(&prefix.to_lowercase()).nth(1)?;
    Some(prefix)
}

fn name_cell(model: &Model, secret: &Secret) -> Text {
    let fold = prefixes::around(model, shown(&secret.name)).map(|(_, fold)| fold);
    prefixes::indent_of_secret(model, fold) + name_in(model, secret, fold)
}

/// The name of a secret that is shown in this fold, or in none.
pub fn name_in(model: &Model, secret: &Secret, fold: Option<&Prefix>) -> Text {
    let name = shown(&secret.name);
    let (prefix, rest) = if let Some(fold) = fold {
        prefixes::split_name(name, fold)
    } else {
        let (prefix, rest) = name.split_at(shared_prefix(model, name).map_or(0, str::len));
        (prefix.to_owned(), rest)
    };
    match own_team(model) {
        Some(team) if owns(&team.patterns, &secret.name) => strong(prefix + rest),
        Some(_) => dim(prefix + rest),
        None => styled(prefix, Tone::FirstTask) + plain(rest),
    }
}

fn with_columns<'a>(model: &'a Model, columns: &'static [SecretColumn]) -> Table<'a> {
    let cell = move |id: &str, column: usize| {
        if let Some(fold) = prefixes::of_key(model, id) {
            return Some(prefixes::cell(model, fold, *columns.get(column)?));
        }
        let secret = model.cluster.secrets.get(id)?;
        Some(match columns.get(column)? {
            SecretColumn::Name => name_cell(model, secret).into(),
            SecretColumn::Version => match secret.current {
                0 => plain("-").into(),
                current => plain(format!("v{current}")).by_number(current),
            },
            SecretColumn::State => status_of(model.states.state(secret, model.now_ms)).text().into(),
            SecretColumn::Age => plain(time::age(model.now_ms, created_at_ms(secret))).by_age(created_at_ms(secret)),
            SecretColumn::InMemory => files_cell(model.states.files(id)),
            SecretColumn::UsedBy => plain(model.states.readers(id)).into(),
            SecretColumn::Origin => origin(secret).into(),
            SecretColumn::Due => due_cell(model, due::of_secret(secret)),
            SecretColumn::Size => match secret.current_version().map_or(0, |version| version.size) {
                0 => dim("-").into(),
                size => plain(format::size(size.into())).by_number(size),
            },
            SecretColumn::Labels if secret.labels.is_empty() => Text::default().into(),
            SecretColumn::Labels => dim(format::labels(&secret.labels)).into(),
        })
    };
    Table::of_cells(columns.iter().map(|column| column.definition()).collect(), cell)
}

/// The first lines of the selected config's text.
pub fn config_lines(model: &Model, most: usize) -> Vec<Text> {
    match model.config_text.as_ref().map(|text| &text.data) {
        None => vec![dim("this config has no current version")],
        Some(None) => vec![dim("loading the text")],
        Some(Some(Err(error))) => vec![warning(error)],
        Some(Some(Ok(data))) => match std::str::from_utf8(data) {
            Ok(text) => text.lines().take(most).map(|line| plain(line.replace('\t', "    "))).collect(),
            Err(_) => vec![dim(format!("{}, not text", format::size(data.len() as u64)))],
        },
    }
}
