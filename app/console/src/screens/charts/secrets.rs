//! Draws the list of secrets, with brackets around rows whose names share a prefix. Also draws the preview of a group
//! of secrets, and a chart of the versions of several secrets over time.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::format;

use super::axis;
use crate::model::list::PrefixFold;
use crate::model::size::WIDE;
use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::prefixes;
use crate::rows::lists::secrets::secret::{name_text, own_team, secret_status, shared_prefix};
use crate::rows::lists::secrets::versions::lifetime;
use crate::rows::{lists, selection};
use crate::screens::Canvas;
use crate::screens::parts::layout::{
    BLANK_LINE, COLUMN_GAP, HEADINGS_HEIGHT, MARGIN, TABLE_HEADER_HEIGHT, TITLE_HEIGHT, blank_line_if, draw_flowing,
    first_lines,
};
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Text, below, dim, key, line, strong, styled, table, to_u16};

/// The chart of versions over time is drawn only if it leaves this many lines for the preview of the selected secret.
const PREVIEW_HEIGHT: u16 = 22;
/// If the preview of a group of secrets has at least this many lines below its title, a blank line separates the counts
/// by state from the table of secrets.
const MIN_HEIGHT_FOR_STATES_GAP: u16 = 9;
/// The height of a note such as `and 5 more` below a table.
const MORE_NOTE_HEIGHT: usize = 1;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(list) = model.list(ListId::Secrets) else { return };
    list::draw_under_tabs(canvas, area, model, ListId::Secrets, title_note(model, list));

    let rows_area = below(area, TABLE_HEADER_HEIGHT);
    if model.cluster.secret_count() == 0 {
        let text = "A secret is stored encrypted on the managers. When you grant a secret to a service, the service \
            gets it as an in-memory file.";
        canvas.paragraph(rows_area, text, Tone::Dim);
    } else if list.sort.is_none() && list.prefixes.is_empty() {
        // Brackets would add nothing to a list that is already grouped, and another sort order would scatter them.
        draw_prefix_brackets(canvas, rows_area, model, list);
    }
}

/// Returns the note for the list's heading. For a team member, it explains the bold names. Otherwise, if the list is
/// grouped by prefix, it says how to close the current group or counts the secrets.
fn title_note(model: &Model, list: &List) -> Text {
    if let Some(team) = own_team(model) {
        return strong("bold") + dim(format!(": team {} owns it", team.name));
    }
    if list.prefixes.is_empty() {
        return Text::default();
    }
    let total = format::count(list.total, "secret");
    match selection::secret(model).and_then(|secret| prefixes::enclosing_fold(model, &secret.name)) {
        // Name the group that contains the selected secret, because the group's own row may have scrolled out of view.
        Some((_, fold)) if model.size.width < WIDE => key("left") + dim(format!(" closes {}*", fold.text)),
        Some((_, fold)) => key("left") + dim(format!(" closes {}*   {total}", fold.text)),
        None => dim(total),
    }
}

/// Draws the preview of a group of secrets with a common name prefix: how many of them are in each state, and as many
/// of the secrets as fit.
pub fn draw_fold(canvas: &mut Canvas<'_>, area: Rect, model: &Model, row_key: &str, fold: &PrefixFold) {
    let inner = canvas.section(area, format!("{}*", fold.text), dim(prefixes::count_text(model, fold)));
    let states_height = draw_flowing(canvas, inner, prefixes::state_counts(model, fold));
    let table_area = below(inner, states_height + blank_line_if(inner.height >= MIN_HEIGHT_FOR_STATES_GAP));
    let max_rows = usize::from(table_area.height.saturating_sub(HEADINGS_HEIGHT));
    if max_rows <= MORE_NOTE_HEIGHT {
        return;
    }

    let secrets = lists::table(model, ListId::Secrets);
    let max_secrets = if fold.count > max_rows { max_rows - MORE_NOTE_HEIGHT } else { max_rows };
    let mut rows = Vec::new();
    for secret in
        prefixes::secret_ids_in_fold(model, row_key).take(max_secrets).filter_map(|id| model.cluster.secrets.get(id))
    {
        let mut cells = secrets.cells(&secret.id);
        cells[0] = name_text(model, secret, Some(fold));
        rows.push(cells);
    }
    if fold.count > max_secrets {
        rows.push(vec![dim(format!("and {} more", format::number(fold.count - max_secrets)))]);
    }
    table::draw(canvas, table_area, &secrets.columns, &rows);
}

/// The height of the time lines for this many secrets, including their title and their axis.
fn time_lines_height(secret_count: usize) -> u16 {
    to_u16(secret_count).saturating_add(TITLE_HEIGHT + axis::HEIGHT)
}

/// Draws the time lines of all listed secrets at the bottom of the area, if there are several, the list is not grouped
/// by prefix, and enough space is left for the preview. Returns the area above them.
pub fn draw_time_lines_at_bottom(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let Some(list) = model.list(ListId::Secrets) else { return area };
    let height = time_lines_height(list.keys.len());
    if list.keys.len() < 2 || !list.prefixes.is_empty() || area.height < height.saturating_add(PREVIEW_HEIGHT) {
        return area;
    }
    let secrets: Vec<&Secret> = list.keys.iter().filter_map(|id| model.cluster.secrets.get(id)).collect();
    let lines_above = area.height - height;
    draw_time_lines(canvas, below(area, lines_above), model, &secrets);
    first_lines(area, lines_above - BLANK_LINE)
}

/// Draws a time line with the versions of each secret, if all of them fit. Returns the area below.
pub fn draw_time_lines(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secrets: &[&Secret]) -> Rect {
    let longest_lifetime = secrets.iter().map(|secret| lifetime(model, secret)).min_by_key(|period| period.start);
    let Some(period) = longest_lifetime else { return area };
    let height = time_lines_height(secrets.len());
    if height > area.height {
        return area;
    }
    let legend = line(format!("{0}{0}{1}", symbol::FULL, symbol::END)) + dim(" an earlier value");
    let inner = canvas.section(first_lines(area, height), "Values over time", legend);

    let longest_name = secrets.iter().map(|secret| secret.name.len()).max().unwrap_or(0);
    let name_width = to_u16(longest_name).min(inner.width / 3);
    let track_x = inner.x + MARGIN + name_width + COLUMN_GAP;
    let track_columns = track_x..inner.right().saturating_sub(MARGIN);
    for (row, secret) in inner.rows().zip(secrets) {
        let is_selected = model.selected(ListId::Secrets) == Some(&secret.id);
        let name = if is_selected { strong(&secret.name) } else { dim(&secret.name) };
        canvas.text((row.x + MARGIN, row.y), name_width, name);
        let track = versions_track(model, secret, Track::new(period.clone(), track_columns.len()));
        canvas.text((track_x, row.y), to_u16(track_columns.len()), track);
    }
    axis::draw(canvas, track_columns, inner.bottom() - axis::HEIGHT, &period);
    below(area, height + BLANK_LINE)
}

/// Draws a bar for each version on the empty `track`. The current version has the colour of the secret's state.
fn versions_track(model: &Model, secret: &Secret, mut track: Track) -> Text {
    // One version ends in the same screen cell in which the next one starts. Draw from newest to oldest, so that the
    // end marks are not overwritten.
    for version in secret.versions.iter().rev().filter(|version| version.number != secret.current) {
        track.span(version.created_at_ms, Some(version.state_since_ms), Tone::Line);
    }
    if let Some(current) = secret.current_version() {
        track.span(current.created_at_ms, None, secret_status(model.states.state(secret, model.now_ms)).tone);
    }
    track.text()
}

/// Draws a bracket in the left margin of each run of rows whose names share a prefix.
fn draw_prefix_brackets(canvas: &mut Canvas<'_>, area: Rect, model: &Model, list: &List) {
    let Some(selected_row) = list.position() else { return };
    let [top_corner, .., bottom_corner] = symbol::CORNERS;
    let height = usize::from(area.height);
    // The selected row is always visible, so no visible row is further from it than the height of the area.
    for row in selected_row.saturating_sub(height)..selected_row + height {
        let Some(line) = canvas.geometry.viewport(ListId::Secrets, list).line_of(row) else { continue };
        let Some(prefix) = prefix_of_row(model, list, row) else { continue };
        let joins_previous = row > 0 && prefix_of_row(model, list, row - 1) == Some(prefix);
        let joins_next = prefix_of_row(model, list, row + 1) == Some(prefix);
        let glyph = match (joins_previous, joins_next) {
            (false, true) => top_corner,
            (true, true) => symbol::VERTICAL,
            (true, false) => bottom_corner,
            (false, false) => continue,
        };
        // A row that the user has marked shows a check mark in the margin. Do not draw over it.
        if !list.marked.contains(&list.keys[row]) {
            canvas.text((area.x, area.y + to_u16(line)), 1, styled(glyph, Tone::FirstSeries));
        }
    }
}

/// The prefix that the secret in this row shares with another secret, if there is one.
fn prefix_of_row<'a>(model: &'a Model, list: &List, row: usize) -> Option<&'a str> {
    let secret = model.cluster.secrets.get(list.keys.get(row)?)?;
    shared_prefix(model, secret)
}
