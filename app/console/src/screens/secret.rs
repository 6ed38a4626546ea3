//! Defines the list of secrets, and draws one secret: versions, readers, rotation and history.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ratatui::layout::Rect;
use wardroom_api::v1::{Rotation, Secret, Version, VersionState};
use wardroom_view::secrets::{self, SecretState, created_at_ms};
use wardroom_view::{format, history, rotations, time};

use super::{Row, Table, audit, below, gone, grants, height, list, readers, rotation, stack, state, strips, subject};
use crate::model::secret_order::Entry;
use crate::model::{Filter, ListId, Model};
use crate::theme::{Tone, sign};
use crate::widgets::{Canvas, Text, accent, bad, columns_of, dim, extent, good, plain, span, warning};

const LIFE: usize = 26;
/// The most records that the history of a secret shows.
const HISTORY: usize = 20;
/// How long a finished rotation stays on the page.
const ROTATION_SHOWN_MS: i64 = 3_600_000;

/// The secrets of a list, by name, unless it shows only those of some services.
pub fn in_order(model: &Model, id: ListId) -> Option<&Rc<Vec<String>>> {
    // Of many secrets, the overview shows only those in memory.
    let only_held = id == ListId::Memory && model.cluster.secret_count() > strips::TABLE_MAX;
    let is_listed = match id {
        ListId::Secrets | ListId::Memory => true,
        ListId::MatrixSecrets => grants::filtered_services(model).is_none(),
        _ => false,
    };
    is_listed.then_some(if only_held { &model.secrets.held } else { &model.secrets.all })
}

/// Returns the wanted secrets that pass the filter, by name. A word is searched in what an operator has named, and in the
/// state. The other columns are only searched if the filter names them.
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
        list::VISITED.set(list::VISITED.get() + 1);
        filter.passes(|name, word| {
            let is_asked = |column| name.is_none_or(|name| name == column);
            entry.text.has(name, word)
                || is_asked("state") && look(entry.state).2.contains(word)
                || is_asked("used") && granted[word].contains(id.as_str())
                || name.is_some_and(|name| !["name", "state", "used"].contains(&name) && table.has(id, name, word))
        })
    };
    Box::new(model.secrets.iter().filter(move |(_, entry)| wanted(entry)).filter(passes))
}

/// The character of a state, its tone and its word.
fn look(state: SecretState) -> (&'static str, Tone, &'static str) {
    match state {
        SecretState::Erasing => (sign::BAD, Tone::Bad, "to be erased"),
        SecretState::Failed => (sign::WARNING, Tone::Warning, "rolled back"),
        SecretState::Stale => (sign::WARNING, Tone::Warning, "too old"),
        SecretState::Rolling => (sign::UNDER_WAY, Tone::Accent, "rotating"),
        SecretState::Paused => (sign::WARNING, Tone::Warning, "paused"),
        SecretState::Unused => (sign::WAITING, Tone::Dim, "unused"),
        SecretState::Ok => (sign::GOOD, Tone::Good, "in use"),
        SecretState::Revoked => (sign::NOTHING, Tone::Dim, "revoked"),
    }
}

pub fn table(model: &Model) -> Table<'_> {
    let cell = |id: &str, column: usize| {
        let secret = model.cluster.secrets.get(id)?;
        Some(match column {
            0 => plain(&secret.name),
            1 => plain(if secret.current == 0 { "-".to_owned() } else { format!("v{}", secret.current) }),
            2 => {
                let (glyph, tone, word) = look(model.states.state(secret, model.now_ms));
                state(glyph, tone, word)
            }
            3 => plain(time::age(model.now_ms, created_at_ms(secret))),
            4 => match (model.states.files(id).proved, model.states.files(id).sum()) {
                (_, 0) => dim(sign::NOTHING),
                (proved, all) if proved == all => plain(format::count(all, "file")),
                (proved, all) => warning(format!("{proved} of {all} {}", secrets::proved(&model.cluster))),
            },
            5 => plain(model.states.readers(id)),
            6 => match i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX) {
                0 => dim("never"),
                policy if secret.schedule.is_none() => plain(format!("{}, by hand", time::span(policy))),
                policy => plain(format!("every {}", time::long(policy))),
            },
            7 => match secret.current_version().map_or(0, |version| version.size) {
                0 => dim("-"),
                size => plain(format::size(size.into())),
            },
            _ => dim(format::labels(&secret.labels)),
        })
    };
    Table::of_cells(
        columns_of("SECRET | VERSION/4 | STATE | >AGE/5 | IN MEMORY/2 | USED BY/1 | ROTATES/6 | >SIZE/8 | LABELS/7"),
        cell,
    )
    .or_empty("there is no secret yet: n creates one")
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(secret) = model.cluster.secrets.get(id) else {
        let is_unread = model.unread.as_ref().is_some_and(|unread| !unread.removed.contains(id));
        let reads = [dim("this secret is being read")];
        return if is_unread { canvas.lines(area, reads) } else { gone(canvas, area, "secret") };
    };
    let area = subject(canvas, area, ("Secrets", &secret.name), facts(model, secret));
    let roomy = area.height > 22;
    let rotation = shown_rotation(model, secret);
    let progress = rotation.map_or(0, |rotation| progress_height(rotation, roomy));
    let versions = height(model, ListId::Versions) - 1 + u16::from(roomy);
    let readers = height(model, ListId::Readers);
    let history = if roomy { 8 } else { 0 };
    let parts = stack(area, [(2, versions), (4, readers), (progress, progress), (0, history)]);
    list::draw(canvas, parts[0], model, ListId::Versions, ("Versions", Text::default()));
    if roomy {
        axis(canvas, parts[0], model, secret);
    }
    list::draw(canvas, parts[1], model, ListId::Readers, ("Who reads it", Text::default()));
    if let Some(rotation) = rotation {
        self::rotation(canvas, parts[2], model, rotation);
    }
    if history > 0 {
        let table = history_table(model, secret);
        list::still(canvas, parts[3], ("History", Text::default()), &table);
    }
}

pub fn beside(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let id = secret.id.as_str();
    let title = (secret.name.as_str(), facts(model, secret));
    let mut area = list::still(canvas, area, title, &versions_table(model, id));
    if let Some(rotation) = shown_rotation(model, secret).filter(|it| rotations::is_running(it)) {
        let height = progress_height(rotation, false);
        self::rotation(canvas, Rect { height: height.min(area.height), ..area }, model, rotation);
        area = below(area, height + 1);
    }
    let area = list::still(canvas, area, ("Who reads it", Text::default()), &readers::table(model, id));
    list::still(canvas, area, ("History", Text::default()), &history_table(model, secret));
}

fn facts(model: &Model, secret: &Secret) -> Text {
    let mut facts = Vec::new();
    if let Some(current) = secret.current_version() {
        facts.extend((current.size > 0).then(|| format::size(current.size.into())));
    }
    match (secrets::next_value(secret, model.now_ms), i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX)) {
        (Some(next), _) => facts.push(next),
        (None, 0) => {}
        (None, age) => facts.push(format!("a new value is due every {}", time::span(age))),
    }
    facts.extend(Some(format::labels(&secret.labels)).filter(|labels| labels != "-"));
    let facts = dim(facts.join(", "));
    match secret.schedule_error.as_str() {
        "" => facts,
        error => warning(format!("the next value could not be created: {error}  ")) + facts,
    }
}

pub fn versions_table<'a>(model: &'a Model, id: &str) -> Table<'a> {
    let secret = model.cluster.secrets.get(id).into_iter();
    let versions = secret.flat_map(|secret| secret.versions.iter().rev().map(move |version| (secret, version)));
    let row = |(_, version): &(&Secret, &'a Version)| {
        Row::new(version.number.to_string(), &version.name).at(version.created_at_ms)
    };
    let cells = |(secret, version): &(&Secret, &Version)| version_cells(model, secret, version);
    Table::of(columns_of(" |  | /1 | "), versions.collect(), row, cells)
}

/// Returns when the first version was created, and the current time.
fn lifetime(model: &Model, secret: &Secret) -> (i64, i64) {
    let first = secret.versions.first().map_or(model.now_ms, |version| version.created_at_ms);
    (first, model.now_ms.max(first + 1))
}

fn version_cells(model: &Model, secret: &Secret, version: &Version) -> Vec<Text> {
    let view = &model.cluster;
    let running = view.rotation_of_secret(&secret.id).filter(|it| rotations::is_running(it));
    let arrives = running.is_some_and(|it| it.to == version.number);
    let leaves = running.is_some_and(|it| it.from == version.number);
    let owed = model.states.pending_erasures(view, &secret.id).filter(|it| it.version == version.number).count();
    let is_current = version.state() == VersionState::Current;
    let is_unused = matches!(model.states.state(secret, model.now_ms), SecretState::Unused);
    // Tasks that were replaced still owe the erasure of a version that others use.
    let (glyph, tone, word) = match version.state() {
        _ if owed > 0 && !arrives && !leaves && !is_current => (sign::BAD, Tone::Bad, "to be erased"),
        _ if arrives => (sign::UNDER_WAY, Tone::Accent, "arriving"),
        _ if is_current && is_unused => (sign::WAITING, Tone::Dim, "unused"),
        _ if is_current || leaves => (sign::GOOD, Tone::Good, "in use"),
        VersionState::Failed => (sign::BAD, Tone::Bad, "failed"),
        VersionState::Revoked => (sign::NOTHING, Tone::Dim, "revoked"),
        VersionState::Destroyed => (sign::NOTHING, Tone::Dim, "erased"),
        _ => (sign::WAITING, Tone::Dim, "kept"),
    };
    let day = |at_ms| time::clock_or_day(model.now_ms, at_ms);
    let (from, until) = (version.created_at_ms, version.state_since_ms);
    let lives = is_current || leaves;
    let life = span(lifetime(model, secret), from, (!lives).then_some(until), LIFE, tone);
    let who = history::who(view, &version.created_by);
    // Docker does not report the size.
    let size = match version.size {
        0 => String::new(),
        size => format!(", {}", format::size(size.into())),
    };
    let note = match word {
        "to be erased" => bad(format!("{} of erasure missing", format::count(owed, "proof"))),
        "in use" if leaves => {
            let next = running.map_or(0, |it| it.to);
            plain(format!("since {}, until v{next} is proved", day(from)))
        }
        "arriving" | "in use" | "unused" => plain(format!("since {}, by {who}{size}", day(from))),
        "kept" => dim(format!("{} to {}, for a roll-back", day(from), day(until))),
        _ => dim(format!("{} to {}", day(from), day(until))),
    };
    let number = format!("v{}", version.number);
    vec![if tone == Tone::Accent { accent(number) } else { plain(number) }, state(glyph, tone, word), life, note]
}

/// Draws the start and the end time below the timeline.
fn axis(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let widths = model.list(ListId::Versions).map(|list| list.seen.table.borrow().widths.clone());
    let Some([number, word, ..]) = widths.as_deref() else { return };
    let rows = extent(secret.versions.len());
    let (x, y) = (area.x + 1 + number + word + 6, area.y.saturating_add(rows).saturating_add(1));
    if y < area.bottom() && area.width > 90 {
        let (first, _) = lifetime(model, secret);
        canvas.text((x, y), 12, dim(time::clock_or_day(model.now_ms, first)));
        canvas.right((x, y), extent(LIFE), dim("now"));
    }
}

fn shown_rotation<'a>(model: &'a Model, secret: &Secret) -> Option<&'a Rotation> {
    let newest = model.cluster.rotation_of_secret(&secret.id)?;
    let fresh = model.now_ms.saturating_sub(newest.finished_at_ms) < ROTATION_SHOWN_MS;
    (rotations::is_running(newest) || fresh).then_some(newest)
}

fn progress_height(rotation: &Rotation, roomy: bool) -> u16 {
    let said = u16::from(roomy || !rotation.message.is_empty());
    if roomy { 5 + said } else { 3 + said }
}

/// Draws the progress of a rotation: a bar, and the state of each service. A failure comes first.
fn rotation(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, rotation::title(rotation), rotation::keys(model, rotation), false);
    canvas.lines(inner, [rotation::measure(model, rotation, inner.width)]);
    let mut rest = below(inner, if inner.height > 4 { 2 } else { 1 });
    let (_, said, tone) = rotation::outcome(model, rotation);
    if tone == Tone::Bad {
        rest = canvas.paragraph(rest, &said, tone);
    }
    let states = rotation.services.iter().map(|part| {
        let state = rotation::service_state(model, rotation, part);
        plain(format!("{} ", part.service_name)) + state
    });
    let is_running = rotations::is_running(rotation);
    let gone = !secrets::is_sealed(&model.cluster, &rotation.secret_id, rotation.from);
    let erased = (rotation.erases_old && (is_running || gone)).then(|| {
        let text = format!(" v{} is erased everywhere", rotation.from);
        if gone { good(sign::GOOD) + plain(text) } else { dim(format!("{}{text}", sign::WAITING)) }
    });
    let used = super::flow(canvas, rest, states.chain(erased));
    if tone != Tone::Bad {
        canvas.paragraph(below(rest, used), said, tone);
    }
}

/// The changes of the secret, newest first. Deliveries, reads and erasures are shown in the parts above.
fn history_table<'a>(model: &'a Model, secret: &Secret) -> Table<'a> {
    let (name, version) = (secret.name.clone(), format!("{} v", secret.name));
    let is_receipt = |action: &str| matches!(action, "secret.deliver" | "secret.read" | "secret.erase");
    let rows = move || {
        let records = model.cluster.audit.values().rev().filter(|it| !is_receipt(&it.action));
        let of_it = records.filter(|record| record.object == name || record.object.starts_with(&version));
        of_it.take(HISTORY).map(audit::row).collect()
    };
    let cells = move |key: &str| {
        let record = model.cluster.audit.get(&key.parse().ok()?)?;
        Some(vec![
            dim(time::clock_or_day(model.now_ms, record.at_ms)),
            plain(history::who(&model.cluster, &record.actor)),
            audit::told(model, record),
            dim(format!("record {}", record.sequence)),
        ])
    };
    Table::new(columns_of(" | /1 |  | /2"), rows, cells).or_empty("no record is left")
}
