//! Draws the keys around one value as nested boxes. One manager's disk key is drawn open, and those of the other
//! managers stand beside or below it.

use ratatui::layout::{Margin, Position, Rect};
use wardroom_api::v1::Secret;
use wardroom_spec::config_name::shown;
use wardroom_view::{Capabilities, format, keys};

use super::gap_below_title;
use crate::model::geometry::NO_ROW;
use crate::model::key_cache::{Opens, Theft};
use crate::model::{ListId, Model};
use crate::rows::lists::access::keys::layers::{self, Alert, Layer};
use crate::rows::lists::access::keys::{stolen, values};
use crate::rows::selection;
use crate::screens::Canvas;
use crate::screens::parts::{details, list};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, bad, bar, below, dim, key, line, plain, strong, styled, to_u16, warning, wrap};

/// Taller boxes would only hold more air.
const HEIGHT_PER_BOX: u16 = 6;
/// The least height of the details below the boxes.
const DETAILS_MIN: u16 = 6;
/// From this width on, the other managers have boxes of their own.
const BESIDE_FROM: u16 = 70;
const BESIDE_WIDTH: u16 = 20;
const BESIDE_HEIGHT_MAX: u16 = 11;

/// The layers as they are drawn.
struct Picture<'a> {
    model: &'a Model,
    /// From the outside in.
    nested: Vec<Layer>,
    /// The disk keys of the other managers.
    others: Vec<Layer>,
    selected: Option<&'a str>,
    /// The selected theft, while its list has the focus. What it opens is red.
    theft: Option<&'a Theft>,
}

/// How the boxes use their room.
#[derive(Clone, Copy)]
struct Spacing {
    /// The columns between a border and what is inside it.
    margin: u16,
    are_others_beside: bool,
    /// Whether the captions have lines of their own. Otherwise they are written on the bottom borders.
    are_captions_inside: bool,
    /// The lines that nothing needs.
    air: u16,
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let is_focused = list::is_focused(model, ListId::Keys);
    let title = "What protects a value";
    let note = choice(model, usize::from(area.width).saturating_sub(title.len() + 6));
    let inner = below(canvas.section(area, title, note, is_focused), gap_below_title(area));
    let picture = Picture::of(model);
    let height = inner.height.min(HEIGHT_PER_BOX * to_u16(picture.nested.len()) + 2);
    let boxes = Rect { height, ..inner }.inner(Margin::new(1, 0));
    picture.draw(canvas, boxes);
    let rest = below(inner, boxes.height + 1);
    if is_focused
        && rest.height >= DETAILS_MIN
        && let Some(facts) = selection::details(model)
    {
        details::draw(canvas, rest, &facts);
    }
}

/// The chosen secret between the arrows that change it, and its place among the others if that fits.
fn choice(model: &Model, width: usize) -> Text {
    let Some(list) = model.list(ListId::KeyValues) else { return Text::default() };
    let (Some(secret), Some(at)) = (values::chosen(model), list.position()) else { return Text::default() };
    let arrow = |symbol: &str, leads_on: bool| if leads_on { key(symbol) } else { line(symbol) };
    let between_arrows = |text: Text| {
        arrow(symbol::LEFT, at > 0) + " ".into() + text + " ".into() + arrow(symbol::RIGHT, at + 1 < list.keys.len())
    };
    let count = if list.filter.is_empty() { format::number(list.total) } else { list.count() };
    let place = format!("{} of {count}", format::number(at + 1));
    let place = if list.filter.is_empty() { dim(place) } else { warning(format!("/{}: {place}", list.filter.text())) };
    let whole = between_arrows(strong(shown(&secret.name)) + "  ".into() + place.clone());
    if whole.width() <= width { whole } else { between_arrows(place) }
}

impl<'a> Picture<'a> {
    /// The open disk key is the selected one, or else the first.
    fn of(model: &'a Model) -> Self {
        let selected = model.selected(ListId::Keys).filter(|_| list::is_focused(model, ListId::Keys));
        let all = layers::all(model);
        let disks = || all.iter().filter(|layer| layer.hostname.is_some());
        let open = disks().find(|disk| Some(disk.key.as_str()) == selected).or_else(|| disks().next());
        let open = open.map(|disk| disk.key.clone());
        let (nested, others) = all.into_iter().partition(|it| it.hostname.is_none() || Some(&it.key) == open.as_ref());
        let theft = if list::is_focused(model, ListId::Stolen) { stolen::selected(model) } else { None };
        Self { model, nested, others, selected, theft }
    }

    fn spacing(&self, area: Rect) -> Spacing {
        let margin = if area.width >= BESIDE_FROM { 2 } else { 1 };
        // The borders, the value and the other versions.
        let needed = 2 * to_u16(self.nested.len()) + 2;
        let are_others_beside =
            !self.others.is_empty() && area.width >= BESIDE_FROM && area.height >= 2 * to_u16(self.others.len()) + 5;
        let needed = needed + u16::from(!self.others.is_empty() && !are_others_beside);
        let mut width = area.width;
        let mut captions = 0;
        for (depth, layer) in self.nested.iter().enumerate() {
            width = width.saturating_sub(2 + 2 * margin);
            captions += to_u16(caption(layer, width).len());
            if depth == 0 && are_others_beside {
                width -= beside_width(width) + margin;
            }
        }
        let are_captions_inside = area.height >= needed + captions;
        let air = area.height.saturating_sub(needed + if are_captions_inside { captions } else { 0 });
        Spacing { margin, are_others_beside, are_captions_inside, air }
    }

    fn draw(&self, canvas: &mut Canvas<'_>, whole: Rect) {
        let spacing = self.spacing(whole);
        let mut row_of_line = vec![NO_ROW; whole.height.into()];
        let rows = self.model.list(ListId::Keys);
        let mut area = whole;
        for (depth, layer) in self.nested.iter().enumerate() {
            // A click selects the innermost box on its line.
            let row = rows.and_then(|list| list.keys.iter().position(|key| *key == layer.key));
            for line in row_of_line.iter_mut().skip((area.y - whole.y).into()).take(area.height.into()) {
                *line = row.unwrap_or(NO_ROW);
            }
            area = self.draw_layer(canvas, area, layer, spacing, self.nested.len() - depth - 1);
            if depth == 0 {
                area = self.draw_others(canvas, area, spacing);
            }
            if area.is_empty() {
                break;
            }
        }
        self.draw_value(canvas, area, spacing);
        if let Some(list) = rows {
            let viewport = canvas.geometry.viewport(ListId::Keys, list);
            viewport.scroll_to(None, list.keys.len(), list.keys.len());
            viewport.set_lines(whole, row_of_line);
        }
    }

    /// Draws a box that has `inner_boxes` inside it. Returns the area for its content.
    fn draw_layer(
        &self,
        canvas: &mut Canvas<'_>,
        area: Rect,
        layer: &Layer,
        spacing: Spacing,
        inner_boxes: usize,
    ) -> Rect {
        let mut inner = self.frame(canvas, area, layer, &layer.name, &layer.note).inner(Margin::new(spacing.margin, 0));
        if !spacing.are_captions_inside {
            on_bottom_border(canvas, area, short_caption(layer));
        } else if inner_boxes > 0 {
            let lines = caption(layer, inner.width);
            let used = to_u16(lines.len());
            write(canvas, inner, lines);
            inner = below(inner, used);
        }
        if inner_boxes == 0 || inner.is_empty() {
            return inner;
        }
        // The value gets the first two lines of air, then each box from the inside out one above, then one below.
        let rank = 2 + to_u16(inner_boxes);
        inner = below(inner, u16::from(spacing.air >= rank));
        if inner_boxes == 1 && Capabilities::of(&self.model.cluster).has_master_key {
            let is_open = self.theft.is_some_and(|theft| theft.opens == Opens::Everything && layer.is_opened_by(theft));
            let versions = values::chosen(self.model).map(|secret| other_versions(secret, is_open, inner.width));
            inner = last_line(canvas, inner, versions.unwrap_or_default());
        } else if spacing.air >= rank + 2 {
            inner.height = inner.height.saturating_sub(1);
        }
        inner
    }

    /// A backup has only the keys of the versions that existed then.
    fn is_opened(&self, layer: &Layer, theft: &Theft) -> bool {
        let is_spared = values::chosen(self.model).is_some_and(|secret| !stolen::exposes(self.model, theft, secret));
        layer.is_opened_by(theft) && !(layer.key == layers::VERSION && is_spared)
    }

    /// Draws the border of a key with its title. Returns the area inside.
    fn frame(&self, canvas: &mut Canvas<'_>, area: Rect, layer: &Layer, name: &str, note: &str) -> Rect {
        let is_selected = self.selected == Some(layer.key.as_str());
        // Of the disks, a thief has only the one that is drawn open.
        let is_nested = self.nested.iter().any(|nested| nested.key == layer.key);
        let is_opened = is_nested && self.theft.is_some_and(|theft| self.is_opened(layer, theft));
        let (tone, title, note) = if is_opened {
            (Tone::Bad, bad(format!("{} {name}", symbol::BAD)), "open")
        } else {
            (if is_selected { Tone::Accent } else { layer.tone }, symbol(layer) + strong(format!(" {name}")), note)
        };
        let border = if layer.is_broken || is_opened { Border::Broken(tone) } else { Border::Solid(tone) };
        // A note that does not fit loses its second part.
        let fits = title.width() + note.len() + 10 <= usize::from(area.width);
        let note = if fits { note } else { note.split(';').next().unwrap_or_default() };
        let inner = canvas.boxed(area, border, title, if is_opened { bad(note) } else { dim(note) });
        if is_selected && area.height > 1 {
            canvas.highlight(Rect { height: 1, ..area });
            // The terminal's cursor would hide the corner.
            canvas.cursor = Some(Position::new(area.x.saturating_sub(1), area.y));
        }
        inner
    }

    /// Returns the area that is left for the open disk key.
    fn draw_others(&self, canvas: &mut Canvas<'_>, area: Rect, spacing: Spacing) -> Rect {
        if self.others.is_empty() {
            return area;
        }
        if !spacing.are_others_beside {
            return last_line(canvas, area, other_disks(&self.others, area.width));
        }
        let width = beside_width(area.width);
        let height = (area.height / to_u16(self.others.len())).min(BESIDE_HEIGHT_MAX);
        let mut place = Rect { x: area.right() - width, width, height, ..area };
        for disk in &self.others {
            let inner = self.frame(canvas, place, disk, disk.hostname.as_deref().unwrap_or_default(), "");
            let inner = inner.inner(Margin::new(1, 0));
            let lines = closed_disk(disk, width.saturating_sub(4));
            if inner.is_empty() {
                on_bottom_border(canvas, place, lines.into_iter().next().unwrap_or_default());
            } else {
                write_centred(canvas, inner, lines);
            }
            place.y += height;
        }
        Rect { width: area.width.saturating_sub(width + spacing.margin), ..area }
    }

    /// Draws the value, and below it the caption of the innermost box.
    fn draw_value(&self, canvas: &mut Canvas<'_>, area: Rect, spacing: Spacing) {
        if area.is_empty() {
            return;
        }
        let innermost = self.nested.last().filter(|_| spacing.are_captions_inside);
        let lines = innermost.map(|layer| caption(layer, area.width)).unwrap_or_default();
        let spare = area.height.saturating_sub(1 + to_u16(lines.len()));
        let gap = u16::from(spare >= 3);
        let area = below(area, (spare - gap) / 2);
        match values::chosen(self.model) {
            Some(secret) if secret.current != 0 => {
                let is_exposed = self.theft.is_some_and(|theft| stolen::exposes(self.model, theft, secret));
                let tint = if is_exposed { Tint::Bad } else { Tint::Good };
                canvas.chip((area.x, area.y), area.width, value(secret, is_exposed, area.width), tint)
            }
            Some(secret) => canvas.text((area.x, area.y), area.width, plain(shown(&secret.name)) + dim(": no value")),
            None => canvas.text((area.x, area.y), area.width, dim(why_no_value(self.model))),
        };
        write(canvas, below(area, 1 + gap), lines);
    }
}

fn beside_width(inner_width: u16) -> u16 {
    BESIDE_WIDTH.max(inner_width / 4).min(inner_width)
}

fn symbol(layer: &Layer) -> Text {
    match &layer.alert {
        Some(alert) => styled(alert.symbol(), alert.tone()),
        None => styled(symbol::KEY, layer.tone),
    }
}

fn wrapped(text: &str, width: u16, tone: Tone) -> Vec<Text> {
    wrap(text, width.into()).into_iter().map(|part| styled(part, tone)).collect()
}

/// What the key encrypts, and what is wrong with it.
fn caption(layer: &Layer, width: u16) -> Vec<Text> {
    let size = layer.bytes.map(|bytes| format!(", {}", format::size(bytes))).unwrap_or_default();
    let mut lines = wrapped(&format!("{}{size}", layer.purpose), width, Tone::Dim);
    if let Some(alert) = &layer.alert {
        lines.extend(wrapped(&alert.text(), width, alert.tone()));
    }
    lines
}

/// The more important part of the caption.
fn short_caption(layer: &Layer) -> Text {
    match &layer.alert {
        Some(alert) => styled(alert.text(), alert.tone()),
        None => dim(&layer.purpose),
    }
}

/// The content of the box of another manager's disk key, most important first.
fn closed_disk(disk: &Layer, width: u16) -> Vec<Text> {
    let mut lines = match &disk.alert {
        Some(Alert::Replacing(step)) => {
            let progress = bar(step - 1, keys::STEPS.len() as u64, width.into(), Tone::Accent);
            vec![styled("changing key", Tone::Accent), progress]
        }
        Some(alert) => wrapped(&alert.text(), width, alert.tone()),
        None => vec![dim("its own disk key"), dim(&disk.note)],
    };
    let inner_keys = styled(symbol::KEY, Tone::SecondTask) + " ".into() + styled(symbol::KEY, Tone::FourthTask);
    lines.extend([Text::default(), inner_keys + dim(" same layers")]);
    lines
}

/// The disk keys of the other managers on one line, with their names if those fit.
fn other_disks(disks: &[Layer], width: u16) -> Text {
    let mut named = Text::default();
    let mut symbols = Text::default();
    for disk in disks {
        named = named + symbol(disk) + plain(format!(" {}  ", disk.hostname.as_deref().unwrap_or_default()));
        symbols = symbols + symbol(disk) + " ".into();
    }
    let counted = symbols + dim(format::count(disks.len(), "other disk key"));
    let choices = [named.clone() + dim("own disk keys"), named];
    choices.into_iter().find(|text| text.width() <= width.into()).unwrap_or(counted)
}

/// The keys of the versions that are not current, newest first, as many as fit.
fn other_versions(secret: &Secret, is_open: bool, width: u16) -> Text {
    let mut text = Text::default();
    let mut is_explained = false;
    for version in secret.versions.iter().rev().filter(|version| version.number != secret.current) {
        let name = format!(" v{}", version.number);
        let entry = if !version.key_check.is_empty() && is_open {
            bad(format!("{}{name}", symbol::BAD))
        } else if !version.key_check.is_empty() {
            styled(symbol::KEY, Tone::FourthTask) + dim(name)
        } else if std::mem::replace(&mut is_explained, true) {
            line(symbol::DESTROYED_KEY) + dim(name)
        } else {
            line(symbol::DESTROYED_KEY) + dim(format!("{name}: key destroyed"))
        };
        let entry = if text.width() == 0 { entry } else { Text::from("  ") + entry };
        if text.width() + entry.width() > width.into() {
            return text + dim(symbol::MORE.to_string());
        }
        text = text + entry;
    }
    if text.width() == 0 { dim("no other version") } else { text }
}

/// The name and version of the value, and dots in its place as far as they fit.
fn value(secret: &Secret, is_exposed: bool, width: u16) -> Text {
    let name = strong(shown(&secret.name)) + plain(format!(" v{}", secret.current));
    if is_exposed {
        let fits = name.width() + " readable".len() + 4 <= usize::from(width);
        return bad(format!("{} ", symbol::BAD)) + name + bad(if fits { " readable" } else { "" });
    }
    match usize::from(width).saturating_sub(name.width() + 3).min(8) {
        0 => name,
        dots => name + dim(format!(" {}", symbol::HIDDEN.repeat(dots))),
    }
}

fn why_no_value(model: &Model) -> &'static str {
    if model.cluster.left_out.all > 0 {
        "loading secrets"
    } else if model.list(ListId::KeyValues).is_some_and(|list| !list.filter.is_empty()) {
        "no secret matches"
    } else {
        "no secret yet"
    }
}

fn write(canvas: &mut Canvas<'_>, area: Rect, lines: Vec<Text>) {
    for (y, text) in (area.y..area.bottom()).zip(lines) {
        canvas.text((area.x, y), area.width, text);
    }
}

fn write_centred(canvas: &mut Canvas<'_>, area: Rect, lines: Vec<Text>) {
    let above = area.height.saturating_sub(to_u16(lines.len())) / 2;
    write(canvas, below(area, above), lines);
}

/// Writes on the last line of the area, unless that is needed for a box. Returns the area above.
fn last_line(canvas: &mut Canvas<'_>, area: Rect, text: Text) -> Rect {
    if area.height < 4 {
        return area;
    }
    canvas.text((area.x, area.bottom() - 1), area.width, text);
    Rect { height: area.height - 1, ..area }
}

fn on_bottom_border(canvas: &mut Canvas<'_>, area: Rect, text: Text) {
    if area.height > 1 {
        canvas.text((area.x + 2, area.bottom() - 1), area.width.saturating_sub(3), Text::from(" ") + text + " ".into());
    }
}
