//! Draws the list of secrets, with a bracket around the rows that share a prefix, the selected fold, and a time
//! line of all secrets.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::format;

use super::axis;
use crate::model::list::Prefix;
use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::prefixes;
use crate::rows::lists::secrets::secret::{name_in, own_team, shared_prefix, status_of};
use crate::rows::lists::secrets::versions::lifetime;
use crate::rows::{lists, selection};
use crate::screens::Canvas;
use crate::screens::parts::layout::flow;
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Text, below, dim, key, line, strong, styled, table, to_u16};

/// The lines of the title and the headings.
const HEAD: u16 = 2;
/// The lines that the time lines leave to the selected secret.
const PREVIEW_HEIGHT: u16 = 22;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(list) = model.list(ListId::Secrets) else { return };
    let note = match own_team(model) {
        Some(team) => strong("bold") + dim(format!(": team {} owns it", team.name)),
        None if list.prefixes.is_empty() => Text::default(),
        None => match selection::secret(model).and_then(|secret| prefixes::around(model, &secret.name)) {
            // The row of the fold may be far above.
            Some((_, fold)) => key("left") + dim(format!(" closes {}*", fold.text)),
            None => dim(format::count(list.total, "secret")),
        },
    };
    list::draw(canvas, area, model, ListId::Secrets, "", note);
    if model.cluster.secret_count() == 0 {
        let text = "A secret is stored encrypted on the managers. When you grant a secret to a service, the service \
            gets it as an in-memory file.";
        canvas.paragraph(below(area, HEAD), text, Tone::Dim);
    } else if list.sort.is_none() && list.prefixes.is_empty() {
        brackets(canvas, below(area, HEAD), model, list);
    }
}

/// Draws the states of the fold's secrets, and the first of them.
pub fn draw_fold(canvas: &mut Canvas<'_>, area: Rect, model: &Model, row: &str, fold: &Prefix) {
    let inner = canvas.section(area, format!("{}*", fold.text), dim(prefixes::count(model, fold)), false);
    let used = flow(canvas, inner, prefixes::states(model, fold));
    let rest = below(inner, used + u16::from(inner.height > 8));
    if rest.height < 3 {
        return;
    }
    let secrets = lists::table(model, ListId::Secrets);
    let room = usize::from(rest.height - 1);
    let shown = if fold.count > room { room - 1 } else { room };
    let mut rows = Vec::new();
    for secret in prefixes::members(model, row).take(shown).filter_map(|id| model.cluster.secrets.get(id)) {
        let mut cells = secrets.cells(&secret.id);
        cells[0] = name_in(model, secret, Some(fold));
        rows.push(cells);
    }
    if fold.count > shown {
        rows.push(vec![dim(format!("and {} more", format::number(fold.count - shown)))]);
    }
    table::draw(canvas, rest, &secrets.columns, &rows);
}

/// Draws the versions of all rows on one time line, at the bottom of a screen that has room for it. Returns the area
/// above.
pub fn draw_time_lines(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let Some(list) = model.list(ListId::Secrets) else { return area };
    let height = to_u16(list.keys.len()).saturating_add(2);
    if list.keys.len() < 2 || !list.prefixes.is_empty() || area.height < height.saturating_add(PREVIEW_HEIGHT) {
        return area;
    }
    let secrets: Vec<&Secret> = list.keys.iter().filter_map(|id| model.cluster.secrets.get(id)).collect();
    time_lines(canvas, below(area, area.height - height), model, &secrets);
    Rect { height: area.height - height - 1, ..area }
}

/// Draws the versions of each secret on a line. The current one has the colour of the secret's state. Returns the area
/// below.
pub fn time_lines(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secrets: &[&Secret]) -> Rect {
    let height = to_u16(secrets.len()).saturating_add(2);
    let period = secrets.iter().map(|secret| lifetime(model, secret)).min_by_key(|period| period.start);
    let Some(period) = period else { return area };
    if height > area.height {
        return area;
    }
    let legend = line(format!("{0}{0}{1}", symbol::FULL, symbol::END)) + dim(" an earlier value");
    let inner = canvas.section(Rect { height, ..area }, "Values over time", legend, false);
    let names_width = to_u16(secrets.iter().map(|secret| secret.name.len()).max().unwrap_or(0)).min(inner.width / 3);
    let place = inner.x + names_width + 3..inner.right().saturating_sub(1);
    for (row, secret) in inner.rows().zip(secrets) {
        let mut track = Track::new(period.clone(), place.len());
        // The end of a version shares its cell with the beginning of the next one.
        for version in secret.versions.iter().rev().filter(|version| version.number != secret.current) {
            track.span(version.created_at_ms, Some(version.state_since_ms), Tone::Line);
        }
        if let Some(current) = secret.current_version() {
            track.span(current.created_at_ms, None, status_of(model.states.state(secret, model.now_ms)).tone);
        }
        let is_selected = model.selected(ListId::Secrets) == Some(&secret.id);
        canvas.text(
            (row.x + 1, row.y),
            names_width,
            if is_selected { strong(&secret.name) } else { dim(&secret.name) },
        );
        canvas.text((place.start, row.y), to_u16(place.len()), track.text());
    }
    axis::draw(canvas, place, inner.bottom() - 1, &period);
    below(area, height + 1)
}

fn brackets(canvas: &mut Canvas<'_>, area: Rect, model: &Model, list: &List) {
    let prefix = |row: usize| shared_prefix(model, &model.cluster.secrets.get(list.keys.get(row)?)?.name);
    let Some(selected) = list.position() else { return };
    let [top, .., bottom] = symbol::CORNERS;
    let height = usize::from(area.height);
    // The selected row is always shown, so all others are near it.
    for row in selected.saturating_sub(height)..selected + height {
        let Some(line) = canvas.geometry.viewport(ListId::Secrets, list).line_of(row) else { continue };
        let Some(own) = prefix(row) else { continue };
        let continues = row > 0 && prefix(row - 1) == Some(own);
        let glyph = match (continues, prefix(row + 1) == Some(own)) {
            (false, true) => top,
            (true, true) => symbol::VERTICAL,
            (true, false) => bottom,
            (false, false) => continue,
        };
        // The mark of a row has the same place.
        if !list.marked.contains(&list.keys[row]) {
            canvas.text((area.x, area.y + to_u16(line)), 1, styled(glyph, Tone::FirstTask));
        }
    }
}
