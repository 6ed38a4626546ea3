//! Draws the preview of the selected source: the path of each value from the source through its secret to the tasks.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::due::{self, Renewal};
use wardroom_view::sources::Source;
use wardroom_view::{format, secrets, time};

use super::diagram::{ChainBox, draw_chain};
use super::secrets::draw_time_lines;
use crate::model::Model;
use crate::model::size::WIDE;
use crate::rows::details::Details;
use crate::rows::lists::secrets::secret::file_dots;
use crate::rows::lists::secrets::sources::{
    failure_cause, first_sourced_secrets, next_sync, path_in_source, source_properties, sourced_secret_ids,
};
use crate::rows::lists::secrets::versions::history_table;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, BORDER, table_height};
use crate::screens::parts::{details, list};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Hint, Track};
use crate::widgets::{Border, Column, Text, accent, below, dim, good, plain, table, warning};

const MAX_FILE_DOTS: usize = 8;
/// If fewer lines than this remain below the diagram, the source's details are left out, so that there is room for the
/// time lines and the history.
const MIN_HEIGHT_FOR_DETAILS: u16 = 9;

/// Draws the preview of the selected source, or explains what a source is if none is selected.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, source: Option<&Source<'_>>) {
    let Some(source) = source else {
        let text = "A source is a store outside the cluster. A synced secret is updated whenever its value \
            changes in the source.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };
    // A follower is a secret that gets its values from the source. If there are many, only the first ones are shown.
    let synced_secrets = first_sourced_secrets(model, source);
    let mut note = next_sync(model, source);
    if note.width() > 0 {
        note = dim("next sync ") + note;
    }
    let mut free_area = canvas.section(area, "From the source to the tasks", note);
    let problem = failure_cause(source, &synced_secrets);
    if !problem.is_empty() {
        free_area = canvas.paragraph(free_area, problem, Tone::Warning);
    }
    if synced_secrets.is_empty() {
        canvas.lines(free_area, [Hint::with_key("no secret uses this source yet", 'i', "to import secrets").styled()]);
        return;
    }

    free_area = below(draw_value_paths(canvas, free_area, model, source, &synced_secrets), BLANK_LINE);
    if free_area.height >= MIN_HEIGHT_FOR_DETAILS {
        let source_details =
            Details::new(format!("Source {}", source.name()), source_properties(model, source, &synced_secrets));
        free_area = details::draw(canvas, free_area, &source_details);
    }
    if synced_secrets.iter().any(|secret| secrets::expires_at_ms(secret).is_some()) {
        free_area = draw_validity(canvas, free_area, model, &synced_secrets);
    } else {
        free_area = draw_time_lines(canvas, free_area, model, &synced_secrets);
    }

    let has_more_secrets = synced_secrets.len() < sourced_secret_ids(model, source).len();
    let title = if has_more_secrets { "History of these secrets" } else { "History" };
    list::draw_static_filling(canvas, free_area, title, Text::default(), &history_table(model, &synced_secrets));
}

/// Draws the lifetime of each value that expires, if all of them fit. Returns the area below.
fn draw_validity(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secrets: &[&Secret]) -> Rect {
    let track_width = usize::from(area.width / 3);
    let rows: Vec<Vec<Text>> = secrets.iter().filter_map(|secret| validity_cells(model, secret, track_width)).collect();
    let height = table_height(rows.len());
    if height > area.height {
        return area;
    }
    let legend = good(symbol::NOW.to_string()) + dim(" now   ") + accent(symbol::RENEWED) + dim(" renewal");
    let inner = canvas.section(area, "How long the values are valid", legend);
    let columns = [
        Column::new("SECRET"),
        Column::new("ISSUED").optional(2),
        Column::untitled().optional(1),
        Column::new("RENEWS"),
        Column::new("EXPIRES"),
    ];
    table::draw(canvas, inner, &columns, &rows);
    below(area, height + BLANK_LINE)
}

/// Builds a table row that shows how long a secret's current value is valid, with a bar for the part of its lifetime
/// that has passed. Returns `None` if the value does not expire.
fn validity_cells(model: &Model, secret: &Secret, track_width: usize) -> Option<Vec<Text>> {
    let lifetime = secrets::value_created_at_ms(secret)..secrets::expires_at_ms(secret)?;
    let tone = if model.now_ms >= lifetime.end {
        Tone::Bad
    } else if secret.schedule_error.is_empty() {
        Tone::Good
    } else {
        Tone::Warning
    };
    let mut track = Track::new(lifetime.clone(), track_width);
    track.fill(lifetime.clone(), symbol::EMPTY, Tone::Line);
    track.fill(lifetime.start..model.now_ms, symbol::FULL, tone);
    track.fill(model.now_ms..model.now_ms, symbol::NOW, tone);

    let mut renewal = dim("not scheduled");
    if let Some((renews_at_ms, Renewal::Automatic { .. })) = due::secret_due_date(secret) {
        track.mark(renews_at_ms, symbol::RENEWED, Tone::Accent);
        renewal = plain(time::relative(model.now_ms, renews_at_ms));
    }
    Some(vec![
        plain(format!("{} v{}", secret.name, secret.current)),
        dim(time::clock_or_day(model.now_ms, lifetime.start)),
        track.text(),
        renewal,
        plain(time::relative(model.now_ms, lifetime.end)),
    ])
}

/// Draws a diagram of three boxes through which secret values travel: the external source, the managers and the tasks.
/// Each secret takes up one line across all three boxes. Returns the area below.
fn draw_value_paths(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    source: &Source<'_>,
    secrets: &[&Secret],
) -> Rect {
    let visible_count = secrets.len().min(area.height.saturating_sub(2 * BORDER).into());
    if visible_count == 0 {
        return area;
    }
    let secrets = &secrets[..visible_count];
    let paths = secrets.iter().map(|secret| plain(path_in_source(secret))).collect();
    let versions = secrets.iter().map(|secret| stored_version(model, secret)).collect();
    let readers = secrets.iter().map(|secret| reading_services(model, secret)).collect();

    let synced_count = sourced_secret_ids(model, source).len();
    let managers_title = if visible_count < synced_count {
        format!("managers {visible_count} of {}", format::number(synced_count))
    } else {
        "managers".to_owned()
    };
    let border = if source.error().is_some() { Border::Broken(Tone::Warning) } else { Border::Solid(Tone::Accent) };
    let boxes = [
        ChainBox::with_lines(format!("source {}", source.name()), paths).with_border(border),
        ChainBox::with_lines(managers_title, versions),
        ChainBox::with_lines("tasks", readers),
    ];
    draw_chain(canvas, area, boxes)
}

/// Returns a secret's line in the box of the managers: its name and current version, and on a wide screen when that
/// version was created. It is a warning if the last sync from the source has failed.
fn stored_version(model: &Model, secret: &Secret) -> Text {
    let name = format!("{} v{}", secret.name, secret.current);
    if !secret.schedule_error.is_empty() {
        warning(format!("{} {name} keeps its last value", symbol::WARNING))
    } else if model.size.width >= WIDE {
        plain(name) + dim(format!("  {}", time::clock_or_day(model.now_ms, secrets::value_created_at_ms(secret))))
    } else {
        plain(name)
    }
}

/// Dots for the files of a secret, followed by the names of the services that read it.
fn reading_services(model: &Model, secret: &Secret) -> Text {
    let service_names = model.states.granted_service_names(&secret.id);
    if service_names.is_empty() {
        return dim("no service");
    }
    file_dots(model.states.files_of_secret(&secret.id), MAX_FILE_DOTS) + plain(format!(" {service_names}"))
}
