//! Draws the way of each value from the selected source, through its secret, to the tasks.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::sources::Source;
use wardroom_view::{format, secrets, time};

use super::diagram::{Station, chain};
use crate::model::Model;
use crate::rows::lists::secrets::secret::file_dots;
use crate::rows::lists::secrets::sources::{cause, checks, first_followers, followers, path};
use crate::screens::{Canvas, secret};
use crate::theme::{Tone, sign};
use crate::widgets::text::hint;
use crate::widgets::{Border, Text, below, dim, plain, warning};

const FILE_DOTS: usize = 8;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, source: Option<&Source<'_>>) {
    let Some(source) = source else {
        let text = "A source is a store outside the cluster. A synced secret is updated whenever its value \
            changes in the source.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };
    let shown = first_followers(model, source);
    let cause = cause(source, &shown);
    let mut rest = canvas.section(area, "From the source to the tasks", Text::default(), false);
    if !cause.is_empty() {
        rest = canvas.paragraph(rest, cause, Tone::Warning);
    }
    canvas.lines(rest, [dim("checks  ") + checks(model, source, &shown)]);
    rest = below(rest, 1);
    if shown.is_empty() {
        return canvas.lines(below(rest, 1), [hint("no secret uses this source yet: press i to import secrets")]);
    }
    rest = flow(canvas, rest, model, source, &shown);
    if let Some(newest) = shown.iter().max_by_key(|secret| secrets::created_at_ms(secret)) {
        secret::draw_preview(canvas, below(rest, 1), model, newest);
    }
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
        Station::listing(source.name(), lines(&|secret| plain(path(secret)))).bordered(border),
        Station::listing(format!("managers {kept}").trim_end(), lines(&|secret| version(model, secret))),
        Station::listing("tasks", lines(&|secret| readers(model, secret))),
    ];
    chain(canvas, area, stations)
}

fn version(model: &Model, secret: &Secret) -> Text {
    let name = format!("{} v{}", secret.name, secret.current);
    if secret.schedule_error.is_empty() {
        plain(name) + dim(format!("  {}", time::clock_or_day(model.now_ms, secrets::created_at_ms(secret))))
    } else {
        warning(format!("{} {name} keeps its last value", sign::WARNING))
    }
}

fn readers(model: &Model, secret: &Secret) -> Text {
    match model.states.readers(&secret.id) {
        readers if readers.is_empty() => dim("no service"),
        readers => file_dots(model.states.files(&secret.id), FILE_DOTS) + plain(format!(" {readers}")),
    }
}
