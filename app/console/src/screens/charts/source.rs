//! Draws the way of each value from the selected source, through its secret, to the tasks.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::due::{self, Renewal};
use wardroom_view::sources::Source;
use wardroom_view::{format, secrets, time};

use super::diagram::{Station, chain};
use super::secrets::time_lines;
use crate::model::Model;
use crate::model::size::WIDE;
use crate::rows::details::Details;
use crate::rows::lists::secrets::secret::file_dots;
use crate::rows::lists::secrets::sources::{cause, facts, first_followers, followers, next_sync, path};
use crate::rows::lists::secrets::versions::history_table;
use crate::screens::parts::{details, list};
use crate::screens::{Canvas, map};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Track, hint};
use crate::widgets::{Border, Column, Text, accent, below, dim, good, plain, table, to_u16, warning};

const FILE_DOTS: usize = 8;
/// With fewer lines below the diagram, the history gets them all.
const FACTS_FROM: u16 = 9;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, source: Option<&Source<'_>>) {
    let Some(source) = source else {
        let text = "A source is a store outside the cluster. A synced secret is updated whenever its value \
            changes in the source.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };
    let shown = first_followers(model, source);
    let cause = cause(source, &shown);
    let next = next_sync(model, source);
    let note = if next.width() == 0 { next } else { dim("next sync ") + next };
    let mut rest = canvas.section(area, "From the source to the tasks", note, false);
    if !cause.is_empty() {
        rest = canvas.paragraph(rest, cause, Tone::Warning);
    }
    if shown.is_empty() {
        return canvas.lines(rest, [hint("no secret uses this source yet: press i to import secrets")]);
    }
    rest = flow(canvas, rest, model, source, &shown);
    rest = below(rest, 1);
    if rest.height >= FACTS_FROM {
        rest = details::draw(
            canvas,
            rest,
            &Details::new(format!("Source {}", source.name()), facts(model, source, &shown)),
        );
    }
    rest = if shown.iter().any(|secret| secrets::ends_at_ms(secret).is_some()) {
        validity(canvas, rest, model, &shown)
    } else {
        time_lines(canvas, rest, model, &shown)
    };
    let title = if shown.len() < followers(model, source).len() { "History of these secrets" } else { "History" };
    list::draw_filling(canvas, rest, title, Text::default(), &history_table(model, &shown));
    if let [only] = shown.as_slice() {
        map::draw_in_spare_room(canvas, area, model, only);
    }
}

/// Draws the life of each value that expires. Returns the area below.
fn validity(canvas: &mut Canvas<'_>, area: Rect, model: &Model, shown: &[&Secret]) -> Rect {
    let width = usize::from(area.width / 3);
    let rows: Vec<Vec<Text>> = shown.iter().filter_map(|secret| validity_cells(model, secret, width)).collect();
    let height = to_u16(rows.len()).saturating_add(2);
    if height > area.height {
        return area;
    }
    let legend = good(symbol::NOW.to_string()) + dim(" now   ") + accent(symbol::RENEWED) + dim(" renewal");
    let inner = canvas.section(area, "How long the values are valid", legend, false);
    let columns = [
        Column::new("SECRET"),
        Column::new("ISSUED").optional(2),
        Column::untitled().optional(1),
        Column::new("RENEWS"),
        Column::new("EXPIRES"),
    ];
    table::draw(canvas, inner, &columns, &rows);
    below(area, height + 1)
}

fn validity_cells(model: &Model, secret: &Secret, width: usize) -> Option<Vec<Text>> {
    let life = secrets::created_at_ms(secret)..secrets::ends_at_ms(secret)?;
    let tone = if model.now_ms >= life.end {
        Tone::Bad
    } else if secret.schedule_error.is_empty() {
        Tone::Good
    } else {
        Tone::Warning
    };
    let mut track = Track::new(life.clone(), width);
    track.fill(life.clone(), symbol::EMPTY, Tone::Line);
    track.fill(life.start..model.now_ms, symbol::FULL, tone);
    track.fill(model.now_ms..model.now_ms, symbol::NOW, tone);
    let mut renewal = dim("not scheduled");
    if let Some((at_ms, Renewal::Automatic { .. })) = due::of_secret(secret) {
        track.mark(at_ms, symbol::RENEWED, Tone::Accent);
        renewal = plain(time::relative(model.now_ms, at_ms));
    }
    Some(vec![
        plain(format!("{} v{}", secret.name, secret.current)),
        dim(time::clock_or_day(model.now_ms, life.start)),
        track.text(),
        renewal,
        plain(time::relative(model.now_ms, life.end)),
    ])
}

/// Draws a box for the source, the managers and the tasks. Each secret is one line through all three. Returns the area
/// below.
fn flow(canvas: &mut Canvas<'_>, area: Rect, model: &Model, source: &Source<'_>, shown: &[&Secret]) -> Rect {
    let shown = &shown[..shown.len().min(area.height.saturating_sub(2).into())];
    if shown.is_empty() {
        return area;
    }
    let count = followers(model, source).len();
    let kept =
        if shown.len() < count { format!("{} of {}", shown.len(), format::number(count)) } else { String::new() };
    let border = if source.error().is_some() { Border::Broken(Tone::Warning) } else { Border::Solid(Tone::Accent) };
    let lines = |text: &dyn Fn(&Secret) -> Text| shown.iter().map(|secret| text(secret)).collect();
    let stations = [
        Station::listing(format!("source {}", source.name()), lines(&|secret| plain(path(secret)))).bordered(border),
        Station::listing(format!("managers {kept}").trim_end(), lines(&|secret| version(model, secret))),
        Station::listing("tasks", lines(&|secret| readers(model, secret))),
    ];
    chain(canvas, area, stations)
}

fn version(model: &Model, secret: &Secret) -> Text {
    let name = format!("{} v{}", secret.name, secret.current);
    if secret.schedule_error.is_empty() && model.size.width < WIDE {
        plain(name)
    } else if secret.schedule_error.is_empty() {
        plain(name) + dim(format!("  {}", time::clock_or_day(model.now_ms, secrets::created_at_ms(secret))))
    } else {
        warning(format!("{} {name} keeps its last value", symbol::WARNING))
    }
}

fn readers(model: &Model, secret: &Secret) -> Text {
    match model.states.readers(&secret.id) {
        readers if readers.is_empty() => dim("no service"),
        readers => file_dots(model.states.files(&secret.id), FILE_DOTS) + plain(format!(" {readers}")),
    }
}
