//! Builds the rows of the secrets, and of one secret's versions, open copies and history.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use wardroom_api::audit::Event;
use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{AuditRecord, Secret, Version, VersionState};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::Erasure;
use wardroom_view::due::{self, Renewal};
use wardroom_view::secrets::{self, SecretState, created_at_ms};
use wardroom_view::sources;
use wardroom_view::{copies, format, history, keys, rotations, time};

use crate::model::secret_order::Entry;
use crate::model::{Filter, ListId, Model};
use crate::rows::lists::Status;
use crate::rows::lists::monitoring::audit;
use crate::rows::lists::services::grants;
use crate::rows::{Cell, Row, Table};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, accent, bad, dim, plain, span, warning};
use crate::widgets::{good, toned};

/// With more secrets than this, the overview shows each as one sign instead of a row in a table.
pub const TABLE_MAX: usize = 60;
pub const LIFE: usize = 26;
/// The most records that the history of a secret shows.
const HISTORY: usize = 20;

/// The secrets of a list, by name, unless it shows only those of some services.
pub fn in_order(model: &Model, id: ListId) -> Option<&Rc<Vec<String>>> {
    // Of many secrets, the overview shows only those in memory.
    let only_held = id == ListId::Memory && model.cluster.secret_count() > TABLE_MAX;
    let is_listed = match id {
        ListId::Secrets | ListId::Configs | ListId::Memory => true,
        ListId::MatrixSecrets => grants::filtered_services(model).is_none(),
        _ => false,
    };
    is_listed.then_some(if only_held { &model.secrets.held } else { &model.secrets.all })
}

/// Returns the wanted secrets that pass the filter, by name. A word is searched in what an operator has named, and in
/// the state. The other columns are only searched if the filter names them.
pub fn search<'a>(
    model: &'a Model,
    table: &'a Table<'_>,
    filter: &'a Filter,
    wanted: impl Fn(&Entry) -> bool + 'a,
) -> Box<dyn DoubleEndedIterator<Item = (&'a String, &'a Entry)> + 'a> {
    let granted = |word: &str| {
        let specs = model.cluster.services.values().filter_map(|service| service.spec.as_ref());
        let specs = specs.filter(|spec| spec.name.to_lowercase().contains(word));
        specs.flat_map(|spec| &spec.grants).map(|grant| grant.secret_id.as_str()).collect::<BTreeSet<_>>()
    };
    // Few services have the word in their names. They are searched once, and not for each secret.
    let granted: BTreeMap<_, _> = filter.words().map(|(_, word)| (word, granted(word))).collect();
    let passes = move |(id, entry): &(&String, &Entry)| {
        #[cfg(test)]
        crate::model::count_visits(1);
        filter.passes(|name, word| {
            let is_searched = |column| name.is_none_or(|name| name == column);
            entry.text.has(name, word)
                || is_searched("state") && status_of(entry.state).word.contains(word)
                || is_searched("used") && granted[word].contains(id.as_str())
                || name.is_some_and(|name| !["name", "state", "used"].contains(&name) && table.has(id, name, word))
        })
    };
    Box::new(model.secrets.iter().filter(move |(_, entry)| wanted(entry)).filter(passes))
}

fn status_of(state: SecretState) -> Status {
    match state {
        SecretState::Erasing => Status::new(sign::BAD, Tone::Bad, "to be erased"),
        SecretState::Failed => Status::new(sign::WARNING, Tone::Warning, "rolled back"),
        SecretState::Stale => Status::new(sign::WARNING, Tone::Warning, "too old"),
        SecretState::Rolling => Status::new(sign::UNDER_WAY, Tone::Accent, "rotating"),
        SecretState::Paused => Status::new(sign::WARNING, Tone::Warning, "paused"),
        SecretState::Unused => Status::new(sign::WAITING, Tone::Dim, "unused"),
        SecretState::Ok => Status::new(sign::GOOD, Tone::Good, "in use"),
        SecretState::Revoked => Status::new(sign::NOTHING, Tone::Dim, "revoked"),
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
            Self::Version => Column::new("VERSION").optional(4),
            Self::State => Column::new("STATE"),
            Self::Origin => Column::new("COMES FROM").optional(2),
            Self::Due => Column::new("DUE").optional(3).unknown_to_docker(),
            Self::InMemory => Column::new("IN MEMORY").optional(5),
            Self::UsedBy => Column::new("USED BY").optional(1),
            Self::Age => Column::new("AGE").right_aligned().optional(6),
            Self::Size => Column::new("SIZE").right_aligned().optional(8).unknown_to_docker(),
            Self::Labels => Column::new("LABELS").optional(7),
        }
    }
}

pub fn table(model: &Model) -> Table<'_> {
    with_columns(model, &SecretColumn::ALL).or_empty("there is no secret yet: n creates one")
}

pub fn configs_table(model: &Model) -> Table<'_> {
    use SecretColumn::{Age, Labels, Name, Size, State, UsedBy, Version};
    let mut table = with_columns(model, &[Name, Version, State, UsedBy, Age, Size, Labels]);
    table.columns[0] = Column::new("CONFIG");
    table.or_empty("there is no config yet: n creates one")
}

/// Where the next value comes from, and whether that works.
fn origin(secret: &Secret) -> Text {
    let failed = |what: &str| warning(format!("{} {what} fails", sign::WARNING));
    match (secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()), secret.schedule_error.is_empty()) {
        (Some(Source::Follow(follow)), true) => good(sign::GOOD) + plain(format!(" {}", follow.from)),
        (Some(Source::Follow(_)), false) => failed(sources::source_of(secret).unwrap_or_default()),
        (Some(Source::Hook(name)), true) => plain(format!("hook {name}")),
        (Some(Source::Hook(name)), false) => failed(&format!("hook {name}")),
        (Some(Source::Generate(_)), _) => plain("generated"),
        (None, _) if secret.current_version().or(secret.versions.last()).is_some_and(|version| version.generated) => {
            plain("generated")
        }
        (None, _) => plain("given"),
    }
}

fn due_cell(model: &Model, secret: &Secret) -> Cell {
    match due::of_secret(secret) {
        None => dim("-").into(),
        Some((at_ms, Renewal::Automatic { every_ms })) => plain(time::every(every_ms)).by_time(at_ms),
        Some((at_ms, renewal)) => {
            let tone = if crate::rows::lists::secrets::due::is_soon(model, at_ms, renewal) {
                Tone::Warning
            } else {
                Tone::Plain
            };
            toned(format!("{}, by hand", time::relative(model.now_ms, at_ms)), tone).by_time(at_ms)
        }
    }
}

fn with_columns<'a>(model: &'a Model, columns: &'static [SecretColumn]) -> Table<'a> {
    let cell = move |id: &str, column: usize| {
        let secret = model.cluster.secrets.get(id)?;
        Some(match columns.get(column)? {
            SecretColumn::Name => plain(shown(&secret.name)).into(),
            SecretColumn::Version => match secret.current {
                0 => plain("-").into(),
                current => plain(format!("v{current}")).by_number(current),
            },
            SecretColumn::State => status_of(model.states.state(secret, model.now_ms)).text().into(),
            SecretColumn::Age => plain(time::age(model.now_ms, created_at_ms(secret))).by_age(created_at_ms(secret)),
            SecretColumn::InMemory => match (model.states.files(id).proved, model.states.files(id).sum()) {
                (_, 0) => dim(sign::NOTHING).into(),
                (proved, all) if proved == all => plain(format::count(all, "file")).by_number(all),
                (proved, all) => {
                    warning(format!("{proved} of {all} {}", secrets::proved(&model.cluster))).by_number(all)
                }
            },
            SecretColumn::UsedBy => plain(model.states.readers(id)).into(),
            SecretColumn::Origin => origin(secret).into(),
            SecretColumn::Due => due_cell(model, secret),
            SecretColumn::Size => match secret.current_version().map_or(0, |version| version.size) {
                0 => dim("-").into(),
                size => plain(format::size(size.into())).by_number(size),
            },
            SecretColumn::Labels => dim(format::labels(&secret.labels)).into(),
        })
    };
    Table::of_cells(columns.iter().map(|column| column.definition()).collect(), cell)
}

pub fn copies_table<'a>(model: &'a Model, id: &str) -> Table<'a> {
    let view = &model.cluster;
    let since = |at_ms| dim(time::clock_or_day(model.now_ms, at_ms));
    let mut rows = Vec::new();
    for copy in view.open_copies.of(id) {
        let place = copies::place(view, copy);
        let place = if copies::is_rendered(copy) { plain(place) } else { bad(place) };
        rows.push((copy.id(), vec![plain(format!("v{}", copy.version)), since(copy.since_ms), place]));
    }
    for machine in copies::Copies::of(view, id, 0).machines {
        rows.push((machine.node_id.clone(), vec![plain("any"), since(machine.since_ms), bad(&machine.place)]));
    }
    Table::of(vec![Column::untitled(); 3], rows, |(key, _)| Row::new(key.clone(), ""), |(_, cells)| cells.clone())
}

pub fn versions_table<'a>(model: &'a Model, id: &str) -> Table<'a> {
    let secret = model.cluster.secrets.get(id).into_iter();
    let versions = secret.flat_map(|secret| secret.versions.iter().rev().map(move |version| (secret, version)));
    let row = |(_, version): &(&Secret, &'a Version)| {
        Row::new(version.number.to_string(), &version.name).at(version.created_at_ms)
    };
    let cells = |(secret, version): &(&Secret, &Version)| version_cells(model, secret, version);
    Table::of(
        vec![Column::untitled(), Column::untitled(), Column::untitled().optional(1), Column::untitled()],
        versions.collect(),
        row,
        cells,
    )
}

/// The time from the creation of the first version until now.
pub fn lifetime(model: &Model, secret: &Secret) -> Range<i64> {
    let first = secret.versions.first().map_or(model.now_ms, |version| version.created_at_ms);
    first..model.now_ms.max(first + 1)
}

/// What a version's row says about it.
#[derive(Clone, Copy)]
enum VersionPhase {
    ToBeErased,
    Arriving,
    Unused,
    InUse,
    Failed,
    NotErased,
    Revoked,
    Erased,
    Kept,
}

impl VersionPhase {
    fn status(self) -> Status {
        match self {
            Self::ToBeErased => Status::new(sign::BAD, Tone::Bad, "to be erased"),
            Self::Arriving => Status::new(sign::UNDER_WAY, Tone::Accent, "arriving"),
            Self::Unused => Status::new(sign::WAITING, Tone::Dim, "unused"),
            Self::InUse => Status::new(sign::GOOD, Tone::Good, "in use"),
            Self::Failed => Status::new(sign::BAD, Tone::Bad, "failed"),
            Self::NotErased => Status::new(sign::BAD, Tone::Bad, "not erased"),
            Self::Revoked => Status::new(sign::NOTHING, Tone::Dim, "revoked"),
            Self::Erased => Status::new(sign::NOTHING, Tone::Dim, "erased"),
            Self::Kept => Status::new(sign::WAITING, Tone::Dim, "kept"),
        }
    }
}

fn version_cells(model: &Model, secret: &Secret, version: &Version) -> Vec<Text> {
    let view = &model.cluster;
    let running = view.rotation_of_secret(&secret.id).filter(|it| rotations::is_running(it));
    let arrives = running.is_some_and(|it| it.to == version.number);
    let leaves = running.is_some_and(|it| it.from == version.number);
    let owed = model.states.pending_erasures(view, &secret.id).filter(|it| it.version == version.number).count();
    let left = Erasure::after_revoke(view, &secret.id, version.number);
    let is_current = version.state() == VersionState::Current;
    let is_unused = matches!(model.states.state(secret, model.now_ms), SecretState::Unused);
    // Tasks that were replaced still owe the erasure of a version that others use.
    let phase = match version.state() {
        _ if owed > 0 && !arrives && !leaves && !is_current => VersionPhase::ToBeErased,
        _ if arrives => VersionPhase::Arriving,
        _ if is_current && is_unused => VersionPhase::Unused,
        _ if is_current || leaves => VersionPhase::InUse,
        VersionState::Failed => VersionPhase::Failed,
        VersionState::Revoked | VersionState::Destroyed if !left.is_complete() => VersionPhase::NotErased,
        VersionState::Revoked => VersionPhase::Revoked,
        VersionState::Destroyed => VersionPhase::Erased,
        _ => VersionPhase::Kept,
    };
    let status = phase.status();
    let day = |at_ms| time::clock_or_day(model.now_ms, at_ms);
    let from = version.created_at_ms;
    let until = version.state_since_ms;
    let lives = is_current || leaves;
    let life = span(lifetime(model, secret), from, (!lives).then_some(until), LIFE, status.tone);
    let who = history::who(view, &version.created_by);
    // Docker does not report the size.
    let size = match version.size {
        0 => String::new(),
        size => format!(", {}", format::size(size.into())),
    };
    let note = match phase {
        VersionPhase::ToBeErased if keys::is_docker_swarm(view) => {
            bad(format!("still in {}", format::count(owed, "file")))
        }
        VersionPhase::ToBeErased => bad(format!("{} of erasure missing", format::count(owed, "proof"))),
        VersionPhase::NotErased if !left.stored.is_empty() => {
            bad(format!("its value stays in {}", secrets::version_names(left.stored)))
        }
        VersionPhase::NotErased if left.lost.is_empty() => {
            bad(format!("{} of erasure missing", format::count(left.pending.len(), "proof")))
        }
        VersionPhase::NotErased => bad(format!("{} never confirmed", format::count(left.lost.len(), "erasure"))),
        VersionPhase::InUse if leaves => {
            let next = running.map_or(0, |it| it.to);
            plain(format!("since {}, until v{next} is {}", day(from), secrets::proved(view)))
        }
        VersionPhase::Arriving | VersionPhase::InUse | VersionPhase::Unused if who.is_empty() => {
            plain(format!("since {}{size}", day(from)))
        }
        VersionPhase::Arriving | VersionPhase::InUse | VersionPhase::Unused => {
            plain(format!("since {}, by {who}{size}", day(from)))
        }
        VersionPhase::Revoked if secrets::is_sealed(view, &secret.id, version.number) => {
            warning("still stored by Docker")
        }
        // Docker does not record when a version has ended.
        _ if keys::is_docker_swarm(view) => dim(format!("made {}", day(from))),
        VersionPhase::Kept if model.read_only() => dim(format!("{} to {}", day(from), day(until))),
        VersionPhase::Kept => dim(format!("{} to {}; b rolls back", day(from), day(until))),
        _ => dim(format!("{} to {}", day(from), day(until))),
    };
    let note = if version.same_as == 0 { note } else { plain(format!("as v{}; ", version.same_as)) + note };
    let number = format!("v{}", version.number);
    vec![if status.tone == Tone::Accent { accent(number) } else { plain(number) }, status.text(), life, note]
}

fn is_receipt(record: &AuditRecord) -> bool {
    matches!(record.event(), Some(Event::Receipt(_) | Event::CopyErased { .. }))
}

/// The changes of the secret, newest first. Deliveries, reads and erasures are shown in the parts above.
pub fn history_table<'a>(model: &'a Model, secret: &Secret) -> Table<'a> {
    let name = secret.name.clone();
    let rows = move || {
        let of_it = model.records().rev().filter(|record| record.object_name() == name && !is_receipt(record));
        of_it.take(HISTORY).map(audit::row).collect()
    };
    let cells = move |key: &str| {
        let record = model.record_of(key)?;
        Some(vec![
            dim(time::clock_or_day(model.now_ms, record.at_ms)),
            plain(history::who(&model.cluster, &record.actor)),
            audit::sentence(model, record),
            dim(format!("record {}", record.sequence)),
        ])
    };
    Table::new(
        vec![Column::untitled(), Column::untitled().optional(1), Column::untitled(), Column::untitled().optional(2)],
        rows,
        cells,
    )
    .or_empty(if keys::is_docker_swarm(&model.cluster) {
        "no change with wardroom is on record"
    } else if model.has_all_records() {
        "no record is left"
    } else {
        "none among the newest records; h shows all"
    })
}
