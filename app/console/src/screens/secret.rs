//! Draws one secret: versions, readers, rotation, history, and the people who can read it.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::{Rotation, Secret};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::{self, Copies, Erasure};
use wardroom_view::{credentials, format, rotations, secrets, time};

use super::charts::axis;
use super::parts::layout::{Height, columns, flow, gone, stack, subject};
use super::parts::list::{self, height};
use super::rotation::{self, Outcome};
use super::{Canvas, map};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::operations::catalog::{edit_config, unconfirmed_copies};
use crate::rows::lists::secrets::readers;
use crate::rows::lists::secrets::versions::{copies_table, history_table, lifetime, pinned_by, versions_table};
use crate::rows::lists::services::grants::people;
use crate::rows::{Row, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, below, dim, good, plain, table, to_u16, warning};

/// The most open copies on the page of a secret.
const COPIES_SHOWN: u16 = 5;
/// The most versions in the preview of a secret.
const VERSIONS_SHOWN: u16 = 6;
/// The most services in one state that the progress of a rotation names.
const SERVICES_NAMED: usize = 3;
/// How long a finished rotation stays on the page.
const ROTATION_SHOWN_MS: i64 = 3_600_000;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(secret) = model.cluster.secrets.get(id) else {
        let is_unread = model.unread.as_ref().is_some_and(|unread| !unread.removed.contains(id));
        let reads = [dim("loading this secret")];
        return if is_unread { canvas.lines(area, reads) } else { gone(canvas, area, "secret") };
    };
    let area = subject(canvas, area, "Secrets", &secret.name, facts(model, secret));
    let roomy = area.height > 22;
    let rotation = shown_rotation(model, secret);
    let progress = rotation.map_or(0, |rotation| progress_height(rotation, roomy));
    let versions = height(model, ListId::Versions);
    let readers = height(model, ListId::Readers);
    let history = if roomy { 8 } else { 0 };
    let open = model.cluster.unconfirmed_copies.of(id).count() + Copies::of(&model.cluster, id, 0).machines.len();
    let open = u16::try_from(open).unwrap_or(u16::MAX);
    let copies = if open == 0 { 0 } else { open.min(COPIES_SHOWN) + 2 };
    let parts = stack(
        area,
        [
            Height::new(2, versions),
            Height::new(4, readers),
            Height::new(progress, progress),
            Height::new(copies.min(3), copies),
            Height::new(0, history),
        ],
    );
    list::draw(canvas, parts[0], model, ListId::Versions, "Versions", Text::default());
    // The axis takes the line that is left below the versions.
    if parts[0].height == versions {
        axis::of_list(canvas, parts[0].bottom() - 1, ListId::Versions, &lifetime(model, secret));
    }
    let mut note = in_memory(model, secret);
    if parts[1].height < readers {
        let services = format::count(model.cluster.services_granted(id).count(), "service");
        note = dim(format!("tab scrolls {services}   ")) + note;
    }
    list::draw(canvas, parts[1], model, ListId::Readers, "Who reads it", note);
    if let Some(rotation) = rotation {
        self::rotation(canvas, parts[2], model, rotation);
    }
    // The selected reader is drawn below, if there is room.
    let rest = Rect { height: area.bottom().saturating_sub(parts[4].y), ..parts[4] };
    history_and_people(canvas, if model.focused() == ListId::Readers { parts[4] } else { rest }, model, secret);
    if open > 0 {
        let can_write_off = unconfirmed_copies::needs_write_off(&model.cluster, secret);
        let note = dim(format!("{open}{}", if can_write_off { "; press . (dot) to write them off" } else { "" }));
        list::draw_static(canvas, parts[3], "Copies that no worker will erase", note, &copies_table(model, id));
    }
    if model.focused() != ListId::Readers {
        map::draw_in_spare_room(canvas, area, model, secret);
    }
}

pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let mut area = newest_versions(canvas, area, model, secret);
    if let Some(rotation) = shown_rotation(model, secret).filter(|it| rotations::is_running(it)) {
        let height = progress_height(rotation, false);
        self::rotation(canvas, Rect { height: height.min(area.height), ..area }, model, rotation);
        area = below(area, height + 1);
    }
    draw_readers(canvas, area, model, secret);
}

/// Draws the tasks that read the secret, and below them its history.
pub fn draw_readers(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let readers = readers::table(model, &secret.id);
    let area = list::draw_static(canvas, area, "Who reads it", in_memory(model, secret), &readers);
    history_and_people(canvas, area, model, secret);
}

/// Draws both side by side if there is room, and else the history first.
fn history_and_people(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let history = history_table(model, &[secret]);
    // Every viewer can read a config.
    if edit_config::is_config(secret) {
        list::draw_filling(canvas, area, "History", Text::default(), &history);
        return;
    }
    let rest = if area.width >= WIDE {
        let [left, right] = columns(area, area.width / 2);
        list::draw_filling(canvas, left, "History", Text::default(), &history);
        right
    } else {
        list::draw_static(canvas, area, "History", Text::default(), &history)
    };
    let people = people::of(model, secret);
    let count = people.len();
    let note = if count >= usize::from(rest.height) { dim("more in the . menu") } else { Text::default() };
    let table = Table::of(
        vec![Column::untitled(); 2],
        people,
        |person| Row::new(person.name.clone(), ""),
        |person| vec![plain(&person.name), person.reason.clone()],
    );
    list::draw_filling(canvas, rest, "People with access", note, &table);
}

fn facts(model: &Model, secret: &Secret) -> Text {
    let mut facts = Vec::new();
    if let Some(current) = secret.current_version() {
        facts.extend((current.size > 0).then(|| format::size(current.size.into())));
    }
    match (secrets::next_value(secret, model.now_ms), i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX)) {
        (Some(next), _) => facts.push(next),
        (None, 0) => {}
        (None, age) => facts.push(format!("rotate it manually {}", time::every(age))),
    }
    facts.extend((!secret.rotate_hours.is_empty()).then(|| format!("only {}", secret.rotate_hours)));
    facts.extend(secret.retire_hook.as_ref().map(|hook| format!("hook {} retires old values", hook.name)));
    if !secret.labels.is_empty() {
        facts.push(format::labels(&secret.labels));
    }
    let mut facts = dim(facts.join(", "));
    let mut unfinished = credentials::unfinished(secret);
    unfinished.retain(|credential| !credentials::is_current_again(credential));
    let unretired = secrets::version_names(unfinished.iter().map(|credential| credential.version));
    if !unretired.is_empty() {
        facts = warning(format!("{unretired} not retired yet  ")) + facts;
    }
    match secret.schedule_error.as_str() {
        "" => facts,
        error => warning(format!("the next value could not be created: {error}  ")) + facts,
    }
}

fn in_memory(model: &Model, secret: &Secret) -> Text {
    let files = model.states.files(&secret.id);
    if files.erasure_pending > 0 {
        // These belong to tasks that have ended, so no row shows them.
        let left = model.states.pending_erasures(&model.cluster, &secret.id);
        let workers: BTreeSet<String> = left.map(|file| model.cluster.hostname(&file.node_id).to_owned()).collect();
        let workers = copies::list(&Vec::from_iter(workers));
        return bad(format!("{} {} to erase on {workers}", symbol::BAD, format::count(files.erasure_pending, "file")));
    }
    if files.sum() == 0 { Text::default() } else { dim(format!("{} in memory", format::count(files.sum(), "file"))) }
}

/// Draws the newest versions on their time line. Returns the area below.
pub fn newest_versions(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) -> Rect {
    if area.height < 2 {
        return below(area, area.height);
    }
    let inner = canvas.section(area, shown(&secret.name), facts(model, secret), false);
    let versions = versions_table(model, &secret.id, area.width);
    let newest = versions.rows().into_iter().take(inner.height.min(VERSIONS_SHOWN).into());
    let rows: Vec<Vec<Text>> = newest.map(|row| versions.cells(&row.key)).collect();
    let layout = table::draw_with(canvas, inner, &versions.columns, &rows, table::Options::default());
    let rest = below(inner, to_u16(rows.len()));
    if let Some(place) = layout.time_line.filter(|_| rest.height > 0) {
        axis::draw(canvas, place, rest.y, &lifetime(model, secret));
    }
    below(rest, if area.height > 16 { 2 } else { 1 })
}

fn shown_rotation<'a>(model: &'a Model, secret: &Secret) -> Option<&'a Rotation> {
    let newest = model.cluster.rotation_of_secret(&secret.id)?;
    let fresh = model.now_ms.saturating_sub(newest.finished_at_ms) < ROTATION_SHOWN_MS;
    let has_news = !newest.services.is_empty() || newest.erases_old;
    (rotations::is_running(newest) || fresh && has_news).then_some(newest)
}

fn progress_height(rotation: &Rotation, roomy: bool) -> u16 {
    let outcome_lines = u16::from(roomy || !rotation.message.is_empty());
    if roomy { 5 + outcome_lines } else { 3 + outcome_lines }
}

/// Draws the progress of a rotation: a bar, and the state of each service. A failure comes first.
fn rotation(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, rotation::title(rotation), rotation::keys(model, rotation), false);
    canvas.lines(inner, [rotation::measure(model, rotation, inner.width)]);
    let mut rest = below(inner, if inner.height > 4 { 2 } else { 1 });
    let Outcome { text, tone } = rotation::outcome(model, rotation);
    if tone == Tone::Bad {
        rest = canvas.paragraph(rest, &text, tone);
    }
    let states = service_states(model, rotation);
    let is_running = rotations::is_running(rotation);
    let is_destroyed = !secrets::is_encrypted(&model.cluster, &rotation.secret_id, rotation.from);
    let is_pinned = !pinned_by(model, &rotation.secret_id, rotation.from).is_empty();
    let erased = (rotation.erases_old && rotation.from > 0 && (is_running || is_destroyed || is_pinned)).then(|| {
        let left = Erasure::after_rotation(&model.cluster, rotation);
        if is_pinned {
            warning(symbol::WARNING) + plain(format!(" v{} stays, because it is pinned", rotation.from))
        } else if !left.lost.is_empty() {
            bad(format!("{} v{} is not erased everywhere", symbol::BAD, rotation.from))
        } else if left.is_complete() && unconfirmed_copies::is_synced(&model.cluster, &rotation.secret_id) {
            accent(symbol::UNVERIFIED)
                + plain(format!(" v{} is erased (in the Swarm, according to Docker)", rotation.from))
        } else if left.is_complete() {
            good(symbol::GOOD) + plain(format!(" v{} is erased on managers and workers", rotation.from))
        } else {
            dim(format!("{} v{} is still to be erased", symbol::WAITING, rotation.from))
        }
    });
    let used = flow(canvas, rest, states.into_iter().chain(erased));
    if tone != Tone::Bad {
        canvas.paragraph(below(rest, used), text, tone);
    }
}

/// Many services in the same state are counted, and come after the others.
fn service_states(model: &Model, rotation: &Rotation) -> Vec<Text> {
    let mut by_state: Vec<(Text, Vec<&str>)> = Vec::new();
    for part in &rotation.services {
        let state = rotation::service_state(model, rotation, part);
        match by_state.iter_mut().find(|(known, _)| *known == state) {
            Some((_, names)) => names.push(&part.service_name),
            None => by_state.push((state, vec![&part.service_name])),
        }
    }
    by_state.sort_by_key(|(_, names)| names.len() > SERVICES_NAMED);
    let mut texts = Vec::new();
    for (state, names) in by_state {
        if names.len() > SERVICES_NAMED {
            texts.push(plain(format!("each of {}: ", format::count(names.len(), "service"))) + state);
        } else {
            texts.extend(names.iter().map(|name| plain(format!("{name} ")) + state.clone()));
        }
    }
    texts
}
