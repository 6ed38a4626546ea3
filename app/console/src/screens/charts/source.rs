//! Draws the way of each value from the selected source, through its secret, to the tasks.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::sources::Source;
use wardroom_view::{format, secrets, time};

use super::diagram::{Station, arrow, chain, fan};
use crate::model::Model;
use crate::operations::catalog::sources::kind_name;
use crate::rows::lists::secrets::secret::file_dots;
use crate::rows::lists::secrets::sources::{cause, checks, first_followers, followers, path};
use crate::screens::{Canvas, secret};
use crate::theme::{Tone, sign};
use crate::widgets::{Border, Text, below, dim, plain, strong, toned, warning};

const FILE_DOTS: usize = 8;
/// The width of the arrow after the longest text of a column.
const ARROW_MIN: usize = 3;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, source: Option<&Source<'_>>) {
    let Some(source) = source else {
        let text = "A source is a store outside the cluster. A secret that follows it gets each new value from there.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };
    let shown = first_followers(model, source);
    let count = followers(model, source).len();
    let cause = cause(source, &shown);
    let mut rest = canvas.section(area, "From the source to the tasks", Text::default(), false);
    if !cause.is_empty() {
        rest = canvas.paragraph(rest, cause, Tone::Warning);
    }
    if usize::from(rest.height) >= shown.len() + 6 {
        rest = overview(canvas, rest, model, source);
    }
    canvas.lines(rest, [dim("checks  ") + checks(model, source, &shown)]);
    rest = below(rest, 2);
    if shown.is_empty() {
        canvas.paragraph(rest, "No secret follows it yet: i imports some.", Tone::Dim);
        return;
    }
    rest = fan(canvas, rest, strong(source.name()), count, branches(model, &shown).into_iter());
    if let Some(newest) = shown.iter().max_by_key(|secret| secrets::created_at_ms(secret)) {
        secret::draw_preview(canvas, below(rest, 1), model, newest);
    }
}

/// Returns the area below.
fn overview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, source: &Source<'_>) -> Rect {
    let border = if source.error().is_some() { Border::Broken(Tone::Warning) } else { Border::Solid(Tone::Accent) };
    let count = followers(model, source).len();
    let stations = [
        Station::new(source.name(), plain(kind_name(source.kind()))).bordered(border),
        Station::new("managers", plain(format!("store {}", format::count(count, "secret")))),
        Station::new("tasks", plain("get them as files")),
    ];
    chain(canvas, area, stations)
}

/// `kv/shop#stripe --> stripe_key v2 --> ** api`, with the arrows of all secrets ending below each other.
fn branches(model: &Model, followers: &[&Secret]) -> Vec<Vec<Text>> {
    let paths = with_arrows(followers.iter().map(|secret| plain(path(secret))).collect());
    let name = |secret: &&Secret| {
        let tone = if secret.schedule_error.is_empty() { Tone::Plain } else { Tone::Warning };
        toned(format!("{} v{}", secret.name, secret.current), tone)
    };
    let names = with_arrows(followers.iter().map(name).collect());
    let mut rows = Vec::new();
    for ((secret, path), name) in followers.iter().zip(paths).zip(names) {
        let tasks = match model.states.readers(&secret.id) {
            readers if readers.is_empty() => dim("no service"),
            readers => file_dots(model.states.files(&secret.id), FILE_DOTS) + plain(format!(" {readers}")),
        };
        let change = if secret.schedule_error.is_empty() {
            dim(format!("changed {}", time::clock_or_day(model.now_ms, secrets::created_at_ms(secret))))
        } else {
            warning(format!("{} keeps its last value", sign::WARNING))
        };
        rows.push(vec![path, name, tasks, change]);
    }
    rows
}

fn with_arrows(texts: Vec<Text>) -> Vec<Text> {
    let widest = texts.iter().map(Text::width).max().unwrap_or(0);
    let with_arrow = |text: Text| {
        let arrow = arrow(widest - text.width() + ARROW_MIN);
        text + " ".into() + arrow
    };
    texts.into_iter().map(with_arrow).collect()
}
