//! Draws one secret: versions, readers, rotation, history, and the people who can read it.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::teams::STACK_LABEL;
use wardroom_api::v1::{Rotation, Secret};
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::{self, Copies, ErasureStatus};
use wardroom_view::{credentials, format, managers, rotations, secrets, time};

use super::charts::axis;
use super::parts::layout::{
    BLANK_LINE, Height, TITLE_HEIGHT, blank_line_if, draw_flowing, first_lines, split_by_heights, split_columns,
    table_height,
};
use super::parts::list;
use super::parts::page::{draw_page_title, draw_removed_notice, is_spacious_page};
use super::rotation::{self, Outcome};
use super::{Canvas, map};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::operations::catalog::{edit_config, unconfirmed_copies};
use crate::rows::lists::cluster::files::{self, describe_counts};
use crate::rows::lists::secrets::readers;
use crate::rows::lists::secrets::secret::own_labels;
use crate::rows::lists::secrets::versions::{copies_table, history_table, lifetime, pinned_by, versions_table};
use crate::rows::lists::services::grants::people;
use crate::rows::{Row, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, below, dim, good, plain, table, to_u16, warning};

/// A secret's page makes room for at most this many rows in the list "Copies that no worker will erase".
const MAX_COPIES: usize = 5;
/// The maximum number of versions in the preview of a secret.
const MAX_PREVIEW_VERSIONS: u16 = 6;
/// If more services than this are in the same state of a rotation, they are counted instead of named.
const MAX_NAMED_SERVICES: usize = 3;
/// How long a finished rotation stays on the page.
const FINISHED_ROTATION_VISIBLE_MS: i64 = 3_600_000;
/// The height of the "History" section on a secret's page, if the screen is tall enough to show it.
const HISTORY_HEIGHT: u16 = 8;
/// If the preview of a secret has at least this many lines, a blank line follows the time axis below its versions.
const MIN_HEIGHT_FOR_AXIS_GAP: u16 = 17;
/// If the section about a rotation has at least this many lines below its title, a blank line follows the progress bar.
const MIN_HEIGHT_FOR_BAR_GAP: u16 = 5;

/// Draws the page of the secret with this id.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(secret) = model.cluster.secrets.get(id) else {
        // A large cluster's secrets are fetched page by page. `unread_secrets` is set until the last page has arrived.
        let may_be_loading = model.unread_secrets.as_ref().is_some_and(|unread| !unread.removed.contains(id));
        if may_be_loading {
            canvas.lines(area, [dim("loading this secret")]);
        } else {
            draw_removed_notice(canvas, area, "secret");
        }
        return;
    };
    let area = draw_page_title(canvas, area, "Secrets", &secret.name, summary(model, secret));

    let is_spacious = is_spacious_page(area);
    let rotation = recent_rotation(model, secret);
    // Count the copies that no worker will erase. Suspect machines, such as former managers, may have the value
    // although no file record says so.
    let copy_count = model.cluster.unconfirmed_copies.owned_by(id).count()
        + Copies::find_for_all_versions(&model.cluster, secret).suspect_machines.len();
    let versions_height = list::full_height(model, ListId::Versions);
    let rotation_height = rotation.map_or_default(|rotation| rotation_height(rotation, is_spacious));
    let copies_height = if copy_count == 0 { 0 } else { table_height(copy_count.min(MAX_COPIES)) };
    let [versions_area, readers_area, rotation_area, copies_area, mut history_area] = split_by_heights(
        area,
        [
            Height::between(TITLE_HEIGHT + 1, versions_height),
            Height::between(table_height(2), list::full_height(model, ListId::Readers)),
            Height::exact(rotation_height),
            Height::between(table_height(1), copies_height),
            Height::between(0, if is_spacious { HISTORY_HEIGHT } else { 0 }),
        ],
    );

    list::draw(canvas, versions_area, model, ListId::Versions, "Versions", Text::default());
    // `full_height` includes a line for column headings, which the list of versions does not have. So if the list got
    // its full height, its last line is free for the time axis.
    if versions_area.height == versions_height {
        axis::draw_for_list(canvas, versions_area.bottom() - 1, ListId::Versions, &lifetime(model, secret));
    }
    draw_readers_list(canvas, readers_area, model, secret);
    if let Some(rotation) = rotation {
        draw_rotation(canvas, rotation_area, model, rotation);
    }

    // The history and the map normally fill the rest of the page. But while the list "Who reads it" has the focus, that
    // space is needed for the preview of the selected task.
    let may_fill_page = model.focused_list() != ListId::Readers;
    if may_fill_page {
        history_area.height = area.bottom().saturating_sub(history_area.y);
    }
    draw_history_and_people(canvas, history_area, model, secret);
    if copy_count > 0 {
        draw_unconfirmed_copies(canvas, copies_area, model, secret, to_u16(copy_count));
    }
    if may_fill_page {
        map::draw_in_free_space(canvas, area, model, secret);
    }
}

/// Draws the scrollable list of the tasks that read the secret.
fn draw_readers_list(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let mut note = files_note(model, secret);
    if area.height < list::full_height(model, ListId::Readers) {
        let services = format::count(model.cluster.services_granted(&secret.id).count(), "service");
        note = dim(format!("tab scrolls {services}   ")) + note;
    }
    list::draw(canvas, area, model, ListId::Readers, "Who reads it", note);
}

/// Lists the places, such as removed workers, that may still have the secret's value but will never confirm erasing it.
/// If needed, it shows the shortcut with which an admin stops waiting for that confirmation ("writes them off").
fn draw_unconfirmed_copies(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret, copy_count: u16) {
    let can_write_off = unconfirmed_copies::needs_write_off(&model.cluster, secret);
    let hint = if can_write_off { "; press . (dot) to write them off" } else { "" };
    let note = dim(format!("{copy_count}{hint}"));
    list::draw_static(canvas, area, "Copies that no worker will erase", note, &copies_table(model, &secret.id));
}

pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let mut area = draw_newest_versions(canvas, area, model, secret);
    if let Some(rotation) = recent_rotation(model, secret)
        && rotations::is_running(rotation)
    {
        let height = compact_rotation_height(rotation);
        draw_rotation(canvas, first_lines(area, height), model, rotation);
        area = below(area, height + BLANK_LINE);
    }
    draw_readers_and_history(canvas, area, model, secret);
}

/// Draws the tasks that read the secret, and below them its history and the people who can read it.
pub fn draw_readers_and_history(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let readers = readers::table(model, &secret.id);
    let area = list::draw_static(canvas, area, "Who reads it", files_note(model, secret), &readers);
    draw_history_and_people(canvas, area, model, secret);
}

/// Draws the secret's history and the people who can read it: side by side on a wide screen, and otherwise stacked.
fn draw_history_and_people(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) {
    let history = history_table(model, &[secret]);
    // A config is not confidential, and even the viewer role may read it. So there is no list of people with access.
    if edit_config::is_config(secret) {
        list::draw_static_filling(canvas, area, "History", Text::default(), &history);
        return;
    }
    let people_area = if area.width >= WIDE {
        let [left, right] = split_columns(area, area.width / 2);
        list::draw_static_filling(canvas, left, "History", Text::default(), &history);
        right
    } else {
        list::draw_static(canvas, area, "History", Text::default(), &history)
    };

    let people = people::with_access_to(model, secret);
    let overflows = usize::from(TITLE_HEIGHT) + people.len() > usize::from(people_area.height);
    let note = if overflows {
        dim(format!("{} in all; the . menu lists them", format::number(people.len())))
    } else {
        Text::default()
    };
    let table = Table::from_objects(
        vec![Column::untitled(); 2],
        people,
        |person| Row::new(person.name.clone(), ""),
        |person| vec![plain(&person.name), person.reason.clone()],
    );
    list::draw_static_filling(canvas, people_area, "People with access", note, &table);
}

/// The text after the secret's name: first its warnings, then its properties. It warns if the database accounts or keys
/// of old versions are not disabled yet, or if the next value could not be created.
fn summary(model: &Model, secret: &Secret) -> Text {
    let mut summary = dim(properties(model, secret).join(", "));

    // An old credential that the current version uses too has to keep working, so it is no reason for a warning.
    let mut unretired = credentials::pending_withdrawals(secret);
    unretired.retain(|credential| !credentials::is_reused_by_current_version(credential));
    let unretired_versions = secrets::version_names(unretired.iter().map(|credential| credential.version));
    if !unretired_versions.is_empty() {
        summary = warning(format!("{unretired_versions} not retired yet  ")) + summary;
    }
    if !secret.schedule_error.is_empty() {
        summary = warning(format!("the next value could not be created: {}  ", secret.schedule_error)) + summary;
    }
    summary
}

/// Describes the size, the rotation policy and the labels of a secret, as far as it has them.
fn properties(model: &Model, secret: &Secret) -> Vec<String> {
    let mut properties = Vec::new();
    if let Some(current) = secret.current_version()
        && current.size > 0
    {
        properties.push(format::size(current.size.into()));
    }
    if let Some(next_value) = secrets::describe_next_value(secret, model.now_ms) {
        properties.push(next_value);
    } else if secret.max_age_ms != 0 {
        let max_age_ms = i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX);
        properties.push(format!("rotate it manually {}", time::every(max_age_ms)));
    }
    if !secret.rotate_hours.is_empty() {
        properties.push(format!("only {}", secret.rotate_hours));
    }
    if let Some(hook) = &secret.retire_hook {
        properties.push(format!("hook {} retires old values", hook.name));
    }
    if let Some(stack) = secret.labels.get(STACK_LABEL) {
        properties.push(format!("stack {stack}"));
    }
    let labels = own_labels(secret);
    if !labels.is_empty() {
        properties.push(labels);
    }
    properties
}

/// Names the workers that still have to erase files of the secret, or else counts its files in memory.
fn files_note(model: &Model, secret: &Secret) -> Text {
    let files = model.states.files_of_secret(&secret.id);
    let mut pending = files::of_secret(&model.cluster, &secret.id);
    pending.retain(|file| file.must_be_erased(&model.cluster));
    if !pending.is_empty() {
        // Name the workers here, because these files usually belong to tasks that have ended, which the list does not
        // show.
        let workers: BTreeSet<String> =
            pending.iter().map(|file| model.cluster.hostname(&file.file_record.node_id).to_owned()).collect();
        let workers = copies::abbreviated_list(&Vec::from_iter(workers));
        return bad(format!("{} {} to erase on {workers}", symbol::BAD, format::count(pending.len(), "file")));
    }
    if files.total() == 0 { Text::default() } else { dim(describe_counts(files)) }
}

/// Draws the newest versions on their time line. Returns the area below.
pub fn draw_newest_versions(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret) -> Rect {
    if area.height <= TITLE_HEIGHT {
        return below(area, area.height);
    }
    let inner = canvas.section(area, display_name(&secret.name), summary(model, secret));
    let versions = versions_table(model, &secret.id, area.width);
    let newest = versions.rows().into_iter().take(inner.height.min(MAX_PREVIEW_VERSIONS).into());
    let rows: Vec<Vec<Text>> = newest.map(|row| versions.cells(&row.key)).collect();
    let column_layout = table::draw_with(canvas, inner, &versions.columns, &rows, table::Options::default());

    let free_area = below(inner, to_u16(rows.len()));
    if let Some(time_line_columns) = column_layout.time_line
        && free_area.height > 0
    {
        axis::draw(canvas, time_line_columns, free_area.y, &lifetime(model, secret));
    }
    below(free_area, axis::HEIGHT + blank_line_if(area.height >= MIN_HEIGHT_FOR_AXIS_GAP))
}

/// Returns the rotation to show on a secret's page. That is its newest rotation, if it is still running, or if it
/// finished within the last hour and either changed a service or was to erase the old version.
fn recent_rotation<'a>(model: &'a Model, secret: &Secret) -> Option<&'a Rotation> {
    let rotation = model.cluster.rotation_of_secret(&secret.id)?;
    let is_recent = model.now_ms.saturating_sub(rotation.finished_at_ms) < FINISHED_ROTATION_VISIBLE_MS;
    let had_effects = !rotation.services.is_empty() || rotation.erases_old;
    (rotations::is_running(rotation) || (is_recent && had_effects)).then_some(rotation)
}

/// The height of a rotation's section on the page of a secret.
fn rotation_height(rotation: &Rotation, is_spacious: bool) -> u16 {
    const SPACIOUS_HEIGHT: u16 = 6;

    if is_spacious { SPACIOUS_HEIGHT } else { compact_rotation_height(rotation) }
}

/// The height for the title, the progress bar, one line of services, and the rotation's message if it has one.
fn compact_rotation_height(rotation: &Rotation) -> u16 {
    let height = TITLE_HEIGHT + rotation::PROGRESS_BAR_HEIGHT + 1;
    if rotation.message.is_empty() { height } else { height + 1 }
}

/// Draws the progress of a rotation: a bar, the state of each service, and a sentence about the outcome. If the
/// rotation has failed, that sentence comes before the services, so that it is not lost when space is short.
fn draw_rotation(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, rotation::title(rotation), rotation::title_note(model, rotation));
    canvas.lines(inner, [rotation::progress_bar(model, rotation, inner.width)]);
    let gap = blank_line_if(inner.height >= MIN_HEIGHT_FOR_BAR_GAP);
    let body = below(inner, rotation::PROGRESS_BAR_HEIGHT + gap);

    let mut states = service_states(model, rotation);
    if let Some(state) = old_version_state(model, rotation) {
        states.push(state);
    }
    let Outcome { text, tone } = rotation::outcome(model, rotation);
    let has_failed = tone == Tone::Bad;
    if has_failed {
        let states_area = canvas.paragraph(body, text, tone);
        draw_flowing(canvas, states_area, states);
    } else {
        let states_height = draw_flowing(canvas, body, states);
        canvas.paragraph(below(body, states_height), text, tone);
    }
}

/// Says whether the version that a rotation replaces has been erased, or stays because a grant pins it. `None` if the
/// rotation was not meant to erase a version, or has ended and left an unpinned one stored.
fn old_version_state(model: &Model, rotation: &Rotation) -> Option<Text> {
    let old_version = rotation.from;
    let is_first_value = old_version == 0;
    if !rotation.erases_old || is_first_value {
        return None;
    }
    if !pinned_by(model, &rotation.secret_id, old_version).is_empty() {
        return Some(warning(symbol::WARNING) + plain(format!(" v{old_version} stays, because it is pinned")));
    }
    let is_still_stored = secrets::is_value_stored(&model.cluster, &rotation.secret_id, old_version);
    if is_still_stored && !rotations::is_running(rotation) {
        return None;
    }

    let erasure = ErasureStatus::after_rotation(&model.cluster, rotation);
    // A location is lost if no machine is left that could confirm the erasure of its copy.
    Some(if !erasure.lost_locations.is_empty() {
        bad(format!("{} v{old_version} may remain somewhere", symbol::BAD))
    } else if !erasure.is_complete() {
        dim(format!("{} v{old_version} is still to be erased", symbol::WAITING))
    } else if let Some(text) = managers::may_remain_on(&model.cluster, &rotation.secret_id, old_version) {
        warning(format!("{} v{old_version} {text}", symbol::UNKNOWN))
    } else if unconfirmed_copies::is_synced(&model.cluster, &rotation.secret_id) {
        accent(symbol::UNVERIFIED) + plain(format!(" v{old_version} is erased (in the Swarm, according to Docker)"))
    } else {
        good(symbol::GOOD) + plain(format!(" v{old_version} is erased on managers and workers"))
    })
}

/// Returns a short text for each service that says how far it has got in the rotation. If more than
/// `MAX_NAMED_SERVICES` services are in the same state, they are combined into one text such as
/// `each of 12 services: waiting`, which goes at the end.
fn service_states(model: &Model, rotation: &Rotation) -> Vec<Text> {
    let mut names_by_state: Vec<(Text, Vec<&str>)> = Vec::new();
    for service in &rotation.services {
        let state = rotation::service_state(model, rotation, service);
        match names_by_state.iter_mut().find(|(existing_state, _)| *existing_state == state) {
            Some((_, names)) => names.push(&service.service_name),
            None => names_by_state.push((state, vec![&service.service_name])),
        }
    }
    names_by_state.sort_by_key(|(_, names)| names.len() > MAX_NAMED_SERVICES);

    let mut items = Vec::new();
    for (state, names) in names_by_state {
        if names.len() > MAX_NAMED_SERVICES {
            items.push(plain(format!("each of {}: ", format::count(names.len(), "service"))) + state);
        } else {
            items.extend(names.iter().map(|name| plain(format!("{name} ")) + state.clone()));
        }
    }
    items
}
