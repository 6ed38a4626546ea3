//! Draws the keys that protect one value as nested boxes, with the value in the innermost one. Only one manager's disk
//! key is among the nested boxes. The disk keys of the other managers are drawn beside or below it.

use ratatui::layout::{Margin, Position, Rect};
use wardroom_api::v1::Secret;
use wardroom_spec::config_name::display_name;
use wardroom_view::{Capabilities, format, keys, managers};

use super::gap_below_title;
use crate::model::geometry::NO_ROW;
use crate::model::key_cache::{Opens, Theft};
use crate::model::{ListId, Model};
use crate::rows::lists::access::keys::layers::{self, Alert, Layer, Note};
use crate::rows::lists::access::keys::{stolen, values};
use crate::rows::selection;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, BORDER, BOX_INSET, MARGIN, blank_line_if, first_lines, line_at};
use crate::screens::parts::text::{first_that_fits, join_texts, wrap_styled};
use crate::screens::parts::{details, list};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, bad, bar, below, dim, key, line, plain, strong, styled, to_u16, warning};

/// The height of the picture is limited to this many lines for each nested box. More would only add blank lines.
const MAX_HEIGHT_PER_BOX: u16 = 6;
/// The lines that the picture of nested keys needs besides its boxes: one for the secret's masked value, and one that
/// lists the encryption keys of the secret's other versions.
const CONTENT_HEIGHT: u16 = 2;
/// The minimum height of the details section below the picture of nested encryption keys.
const MIN_DETAILS_HEIGHT: u16 = 6;
/// From this width on, the picture of nested keys has wider margins, and can give every manager's disk key a box.
const MIN_WIDTH_FOR_SIDE_BOXES: u16 = 70;
/// One manager's disk key is among the nested boxes of keys. The other disk keys get boxes beside it only if this many
/// lines remain after subtracting the borders of those side boxes.
const SIDE_BOXES_EXTRA_HEIGHT: u16 = 5;
const MIN_SIDE_BOX_WIDTH: u16 = 20;
const MAX_SIDE_BOX_HEIGHT: u16 = 11;
/// The width in the section's heading that is taken by margins, spaces and the horizontal line, and so is not available
/// for the title and the note.
const SECTION_TITLE_SPACING: usize = 6;
/// The width in a box's top border that is taken by corners, spaces and the line itself, and so is not available for
/// the title and the note.
const BOX_TITLE_SPACING: usize = 10;
/// The maximum number of dots that are drawn in place of a secret's value, as in a password field.
const MAX_VALUE_DOTS: usize = 8;

/// The picture of nested boxes on the Keys screen. Each box is one layer of encryption, that is, one key.
struct Picture<'a> {
    model: &'a Model,
    /// The encryption keys that are drawn as nested boxes, outermost first. Each key encrypts the one inside it.
    nested_layers: Vec<Layer>,
    /// The disk keys of the other managers. Only one manager's disk key is among the nested boxes, and these are drawn
    /// beside or below it.
    other_disks: Vec<Layer>,
    /// The list row key that identifies the selected box in this picture of encryption keys. `None` without the focus.
    selected_row_key: Option<&'a str>,
    /// The item that is selected in the list "If this is stolen", while that list has the focus. The layers that a
    /// thief could decrypt with it are drawn in red.
    theft: Option<&'a Theft>,
}

/// How the nested boxes of keys are laid out in the available space.
#[derive(Clone, Copy)]
struct Spacing {
    /// The columns between a border and the content of its box.
    margin: u16,
    /// Whether every manager's disk key gets a box. If not, only one does, and the others are listed on a single line.
    has_side_boxes: bool,
    /// Whether each box's caption, which says what its key encrypts, is written inside the box. Otherwise it is written
    /// on the bottom border to save a line.
    are_captions_inside: bool,
    /// The number of lines left over after the nested boxes of keys have got what they need. They become padding.
    spare_lines: u16,
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let has_focus = list::is_focused(model, ListId::Keys);
    let title = "What protects a value";
    let note = secret_selector(model, usize::from(area.width).saturating_sub(title.len() + SECTION_TITLE_SPACING));
    let inner = below(canvas.focusable_section(area, strong(title), note, has_focus), gap_below_title(area));

    let picture = Picture::new(model);
    let max_height = MAX_HEIGHT_PER_BOX * to_u16(picture.nested_layers.len()) + CONTENT_HEIGHT;
    let picture_area = first_lines(inner, max_height).inner(Margin::new(MARGIN, 0));
    picture.draw(canvas, picture_area);

    let details_area = below(inner, picture_area.height + BLANK_LINE);
    if has_focus
        && details_area.height >= MIN_DETAILS_HEIGHT
        && let Some(layer_details) = selection::details(model)
    {
        details::draw(canvas, details_area, &layer_details);
    }
}

/// Returns the control with which the user steps through the secrets, such as `◀ db_password  1 of 6 ▶`. The name is
/// left out if it does not fit into `width`.
fn secret_selector(model: &Model, width: usize) -> Text {
    let Some(list) = model.list(ListId::KeyValues) else { return Text::default() };
    let (Some(secret), Some(index)) = (values::selected_secret(model), list.position()) else { return Text::default() };
    let left_arrow = if index > 0 { key(symbol::LEFT) } else { line(symbol::LEFT) };
    let right_arrow = if index + 1 < list.keys.len() { key(symbol::RIGHT) } else { line(symbol::RIGHT) };

    let number = format::number(index + 1);
    let position = if list.filter.is_empty() {
        dim(format!("{number} of {}", format::number(list.total)))
    } else {
        warning(format!("/{}: {number} of {}", list.filter.text(), list.count_label()))
    };

    let with_name = strong(display_name(&secret.name)) + "  ".into() + position.clone();
    let long_text = join_texts([left_arrow.clone(), with_name, right_arrow.clone()], " ");
    if long_text.width() <= width { long_text } else { join_texts([left_arrow, position, right_arrow], " ") }
}

impl<'a> Picture<'a> {
    /// Arranges the keys for drawing. The disk key that goes among the nested boxes is the selected one, or the first
    /// manager's if no disk key is selected.
    fn new(model: &'a Model) -> Self {
        let selected_row_key = if list::is_focused(model, ListId::Keys) { model.selected(ListId::Keys) } else { None };
        let theft = if list::is_focused(model, ListId::Stolen) { stolen::selected(model) } else { None };

        let all_layers = layers::all(model);
        let mut disks = all_layers.iter().filter(|layer| is_disk_key(layer));
        let selected_disk = disks.clone().find(|disk| Some(disk.key.as_str()) == selected_row_key);
        let nested_disk_row_key = selected_disk.or(disks.next()).map(|disk| disk.key.clone());
        let (nested_layers, other_disks) = all_layers
            .into_iter()
            .partition(|layer| !is_disk_key(layer) || Some(&layer.key) == nested_disk_row_key.as_ref());
        Self { model, nested_layers, other_disks, selected_row_key, theft }
    }

    /// Decides which optional parts of the picture fit into `area`, and how many lines are left over.
    fn spacing(&self, area: Rect) -> Spacing {
        let is_wide = area.width >= MIN_WIDTH_FOR_SIDE_BOXES;
        let margin = if is_wide { 2 } else { 1 };
        let side_boxes_height = 2 * BORDER * to_u16(self.other_disks.len()) + SIDE_BOXES_EXTRA_HEIGHT;
        let has_side_boxes = !self.other_disks.is_empty() && is_wide && area.height >= side_boxes_height;

        let mut needed_height = 2 * BORDER * to_u16(self.nested_layers.len()) + CONTENT_HEIGHT;
        if !self.other_disks.is_empty() && !has_side_boxes {
            // The other disk keys then share a single line.
            needed_height += 1;
        }

        // A caption wraps at the width of its box. Each box is narrower than the one around it, and the side boxes take
        // their width from the inside of the outermost one.
        let mut width = area.width;
        let mut captions_height = 0;
        for (depth, layer) in self.nested_layers.iter().enumerate() {
            width = width.saturating_sub(2 * (BORDER + margin));
            captions_height += to_u16(caption(layer, width).len());
            if depth == 0 && has_side_boxes {
                width -= side_box_width(width) + margin;
            }
        }
        let are_captions_inside = area.height >= needed_height + captions_height;
        if are_captions_inside {
            needed_height += captions_height;
        }
        Spacing { margin, has_side_boxes, are_captions_inside, spare_lines: area.height.saturating_sub(needed_height) }
    }

    /// Draws the boxes from the outside in, and then the value. Records the lines of each box for the mouse.
    fn draw(&self, canvas: &mut Canvas<'_>, whole_area: Rect) {
        let spacing = self.spacing(whole_area);
        let list = self.model.list(ListId::Keys);
        let mut row_of_line = vec![NO_ROW; whole_area.height.into()];
        let mut area = whole_area;
        for (depth, layer) in self.nested_layers.iter().enumerate() {
            // Record which box a mouse click on each screen line selects. That is the innermost box on the line, so
            // inner boxes overwrite what outer ones have recorded.
            let row = list.and_then(|list| list.keys.iter().position(|key| *key == layer.key));
            let lines_above_box = usize::from(area.y - whole_area.y);
            for line in row_of_line.iter_mut().skip(lines_above_box).take(area.height.into()) {
                *line = row.unwrap_or(NO_ROW);
            }

            let inner_box_count = self.nested_layers.len() - depth - 1;
            area = self.draw_layer(canvas, area, layer, spacing, inner_box_count);
            if depth == 0 {
                area = self.draw_other_disks(canvas, area, spacing);
            }
            if area.is_empty() {
                break;
            }
        }
        self.draw_value(canvas, area, spacing);

        if let Some(list) = list {
            let viewport = canvas.geometry.viewport(ListId::Keys, list);
            // The picture never scrolls, so tell the viewport that all rows fit.
            viewport.scroll_to(None, list.keys.len(), list.keys.len());
            viewport.set_lines(whole_area, row_of_line);
        }
    }

    /// Draws the box and the caption of one encryption key (`layer`), which has `inner_box_count` boxes inside it.
    /// Returns the area that is left for those boxes, or for the secret's masked value.
    fn draw_layer(
        &self,
        canvas: &mut Canvas<'_>,
        area: Rect,
        layer: &Layer,
        spacing: Spacing,
        inner_box_count: usize,
    ) -> Rect {
        /// This many spare lines are used as padding around the value, before any are used between the boxes.
        const SPARE_LINES_FOR_VALUE: u16 = 2;

        let inside_border = self.draw_border(canvas, area, layer, &layer.name, &layer.note);
        let mut inner = inside_border.inner(Margin::new(spacing.margin, 0));
        if !spacing.are_captions_inside {
            draw_on_bottom_border(canvas, area, short_caption(layer));
        } else if inner_box_count > 0 {
            let lines = caption(layer, inner.width);
            let caption_height = to_u16(lines.len());
            draw_without_margins(canvas, inner, lines);
            inner = below(inner, caption_height);
        }
        if inner_box_count == 0 || inner.is_empty() {
            return inner;
        }

        // Use any further spare lines as padding above the inner boxes, starting with the innermost. If there are still
        // more, pad below the boxes too.
        let min_spare_for_gap_above = SPARE_LINES_FOR_VALUE + to_u16(inner_box_count);
        let min_spare_for_gap_below = min_spare_for_gap_above + 2;
        inner = below(inner, blank_line_if(spacing.spare_lines >= min_spare_for_gap_above));
        // The master key's box holds just one more box, that of the current version's key.
        let is_master_key = inner_box_count == 1 && Capabilities::of(&self.model.cluster).has_master_key;
        if is_master_key {
            // The master key also encrypts the keys of the secret's other versions, so list them inside its box.
            let are_stolen =
                self.theft.is_some_and(|theft| theft.opens == Opens::Everything && layer.is_exposed_by(theft));
            let versions = values::selected_secret(self.model)
                .map(|secret| other_version_keys(self.model, secret, are_stolen, inner.width));
            inner = draw_on_last_line(canvas, inner, versions.unwrap_or_default());
        } else if spacing.spare_lines >= min_spare_for_gap_below {
            inner.height = inner.height.saturating_sub(BLANK_LINE);
        }
        inner
    }

    /// Whether stealing the item that is selected in the list "If this is stolen" would reveal the key of this layer.
    fn is_opened_by_theft(&self, layer: &Layer) -> bool {
        let Some(theft) = self.theft else { return false };
        // A theft concerns only one manager's disk. It is shown as the disk in the nested boxes, so the other managers'
        // disks stay protected.
        let is_nested = self.nested_layers.iter().any(|nested| nested.key == layer.key);
        if !is_nested || !layer.is_exposed_by(theft) {
            return false;
        }
        // The innermost layer is the key of the secret's current version, which the thief may still lack. For example,
        // a backup has only the versions that existed when it was made.
        let is_version_key = layer.key == layers::VERSION;
        !is_version_key
            || values::selected_secret(self.model).is_none_or(|secret| stolen::exposes(self.model, theft, secret))
    }

    /// Draws the border of an encryption key's box, with the key's name and a note. Returns the area inside.
    fn draw_border(&self, canvas: &mut Canvas<'_>, area: Rect, layer: &Layer, name: &str, note: &Note) -> Rect {
        let is_selected = self.selected_row_key == Some(layer.key.as_str());
        let inner = if self.is_opened_by_theft(layer) {
            canvas.draw_box(area, Border::Broken(Tone::Bad), bad(format!("{} {name}", symbol::BAD)), bad("open"))
        } else {
            let tone = if is_selected { Tone::Accent } else { layer.tone };
            // A layer is broken if its key currently protects nothing, or if its state is unknown.
            let border = if layer.is_broken { Border::Broken(tone) } else { Border::Solid(tone) };
            let title = layer_symbol(layer) + strong(format!(" {name}"));
            let full_note = note.full_text();
            let note_fits = title.width() + full_note.len() + BOX_TITLE_SPACING <= usize::from(area.width);
            let note = if note_fits { full_note } else { note.summary.clone() };
            canvas.draw_box(area, border, title, dim(note))
        };

        if is_selected && area.height > 1 {
            canvas.highlight(line_at(area, area.y));
            // The terminal's cursor is placed left of the box, because it would hide the corner.
            canvas.cursor = Some(Position::new(area.x.saturating_sub(1), area.y));
        }
        inner
    }

    /// Draws the managers' disk keys, except the one that appears among the nested boxes of keys. Returns the area that
    /// is left for the nested boxes.
    fn draw_other_disks(&self, canvas: &mut Canvas<'_>, area: Rect, spacing: Spacing) -> Rect {
        if self.other_disks.is_empty() {
            return area;
        }
        if !spacing.has_side_boxes {
            return draw_on_last_line(canvas, area, disks_in_one_line(&self.other_disks, area.width));
        }

        let width = side_box_width(area.width);
        let height = (area.height / to_u16(self.other_disks.len())).min(MAX_SIDE_BOX_HEIGHT);
        let mut box_area = Rect { x: area.right() - width, width, height, ..area };
        for disk in &self.other_disks {
            let hostname = disk.hostname.as_deref().unwrap_or_default();
            let inner =
                self.draw_border(canvas, box_area, disk, hostname, &Note::default()).inner(Margin::new(MARGIN, 0));
            let lines = side_box_lines(disk, width.saturating_sub(2 * BOX_INSET));
            if inner.is_empty() {
                draw_on_bottom_border(canvas, box_area, lines.into_iter().next().unwrap_or_default());
            } else {
                let lines_above = inner.height.saturating_sub(to_u16(lines.len())) / 2;
                draw_without_margins(canvas, below(inner, lines_above), lines);
            }
            box_area.y += height;
        }
        Rect { width: area.width.saturating_sub(width + spacing.margin), ..area }
    }

    /// Draws the contents of the innermost box, centred vertically: the secret's masked value, and below it the box's
    /// caption.
    fn draw_value(&self, canvas: &mut Canvas<'_>, area: Rect, spacing: Spacing) {
        const VALUE_HEIGHT: u16 = 1;
        const MIN_SPARE_LINES_FOR_GAP: u16 = 3;

        if area.is_empty() {
            return;
        }
        let caption = match self.nested_layers.last() {
            Some(innermost) if spacing.are_captions_inside => caption(innermost, area.width),
            _ => Vec::new(),
        };
        let spare_lines = area.height.saturating_sub(VALUE_HEIGHT + to_u16(caption.len()));
        let gap = blank_line_if(spare_lines >= MIN_SPARE_LINES_FOR_GAP);
        let lines_above = (spare_lines - gap) / 2;
        let area = below(area, lines_above);

        match values::selected_secret(self.model) {
            // The current version is 0 if the secret has no value.
            Some(secret) if secret.current != 0 => {
                let is_exposed = self.theft.is_some_and(|theft| stolen::exposes(self.model, theft, secret));
                let tint = if is_exposed { Tint::Bad } else { Tint::Good };
                canvas.chip((area.x, area.y), area.width, value_label(secret, is_exposed, area.width), tint)
            }
            Some(secret) => {
                canvas.text((area.x, area.y), area.width, plain(display_name(&secret.name)) + dim(": no value"))
            }
            None => canvas.text((area.x, area.y), area.width, dim(no_secret_message(self.model))),
        };
        draw_without_margins(canvas, below(area, VALUE_HEIGHT + gap), caption);
    }
}

fn is_disk_key(layer: &Layer) -> bool {
    layer.hostname.is_some()
}

/// Returns the width of the boxes for the other managers' disk keys: a quarter of the available width, but at least
/// `MIN_SIDE_BOX_WIDTH` if there is room.
fn side_box_width(available_width: u16) -> u16 {
    MIN_SIDE_BOX_WIDTH.max(available_width / 4).min(available_width)
}

/// The symbol for an encryption key: that of its problem or ongoing replacement, or else a key icon in its colour.
fn layer_symbol(layer: &Layer) -> Text {
    match &layer.alert {
        Some(alert) => styled(alert.symbol(), alert.tone()),
        None => styled(symbol::KEY, layer.tone),
    }
}

/// Says what the layer's key encrypts, followed by its alert if it has one.
fn caption(layer: &Layer, width: u16) -> Vec<Text> {
    let size = layer.bytes.map_or_default(|bytes| format!(", {}", format::size(bytes)));
    let mut lines = wrap_styled(&format!("{}{size}", layer.purpose), width.into(), Tone::Dim);
    if let Some(alert) = &layer.alert {
        lines.extend(wrap_styled(&alert.text(), width.into(), alert.tone()));
    }
    lines
}

/// Returns a one-line caption for a key's box: the warning or progress message if the key has one, and otherwise what
/// the key encrypts.
fn short_caption(layer: &Layer) -> Text {
    match &layer.alert {
        Some(alert) => styled(alert.text(), alert.tone()),
        None => dim(&layer.purpose),
    }
}

/// The lines in the box of another manager's disk key, with the most important one first.
fn side_box_lines(disk: &Layer, width: u16) -> Vec<Text> {
    let mut lines = match &disk.alert {
        Some(Alert::Replacing(running_step)) => {
            let finished_steps = running_step - 1;
            let progress = bar(finished_steps, keys::DEK_ROTATION_STEPS.len() as u64, width.into(), Tone::Accent);
            vec![styled("changing key", Tone::Accent), progress]
        }
        Some(alert) => wrap_styled(&alert.text(), width.into(), alert.tone()),
        None => vec![dim("its own disk key"), dim(disk.note.full_text())],
    };
    // The nested boxes are not repeated here. Two key symbols in the colours of those boxes stand for them.
    let inner_keys = styled(symbol::KEY, Tone::SecondSeries) + " ".into() + styled(symbol::KEY, Tone::FourthSeries);
    lines.extend([Text::default(), inner_keys + dim(" same layers")]);
    lines
}

/// Lists managers' disk keys on one line, each as a symbol, with the managers' hostnames if those fit.
fn disks_in_one_line(disks: &[Layer], width: u16) -> Text {
    let mut with_names = Text::default();
    let mut symbols = Text::default();
    for disk in disks {
        let hostname = disk.hostname.as_deref().unwrap_or_default();
        with_names = with_names + layer_symbol(disk) + plain(format!(" {hostname}  "));
        symbols = symbols + layer_symbol(disk) + " ".into();
    }
    let with_count = symbols + dim(format::count(disks.len(), "other disk key"));
    first_that_fits([with_names.clone() + dim("own disk keys"), with_names], width.into()).unwrap_or(with_count)
}

/// Lists the encryption keys of the secret's versions other than the current one, newest first, as far as they fit. If
/// `are_stolen` is true, the keys that still exist are shown as known to a thief.
fn other_version_keys(model: &Model, secret: &Secret, are_stolen: bool, width: u16) -> Text {
    let mut text = Text::default();
    let mut has_explained_symbol = false;
    for version in secret.versions.iter().rev().filter(|version| version.number != secret.current) {
        let name = format!(" v{}", version.number);
        let may_remain = managers::may_remain_on(&model.cluster, &secret.id, version.number).is_some();
        // The check value that identifies a version's key is empty once that key is destroyed.
        let is_destroyed = version.key_check.is_empty();
        let item = if is_destroyed && may_remain {
            warning(symbol::UNKNOWN) + dim(format!("{name}: may remain"))
        } else if is_destroyed && has_explained_symbol {
            line(symbol::DESTROYED_KEY) + dim(name)
        } else if is_destroyed {
            has_explained_symbol = true;
            line(symbol::DESTROYED_KEY) + dim(format!("{name}: key destroyed"))
        } else if are_stolen {
            bad(format!("{}{name}", symbol::BAD))
        } else {
            styled(symbol::KEY, Tone::FourthSeries) + dim(name)
        };

        let item = if text.width() == 0 { item } else { Text::from("  ") + item };
        if text.width() + item.width() > width.into() {
            return text + dim(symbol::MORE.to_string());
        }
        text = text + item;
    }
    if text.width() == 0 { dim("no other version") } else { text }
}

/// Returns the label for the value in the innermost box, such as `db_password v4`. If `width` allows, it is followed by
/// dots that stand for the hidden value, or by a warning that a thief can read it.
fn value_label(secret: &Secret, is_exposed: bool, width: u16) -> Text {
    let text_width = usize::from(width.saturating_sub(2 * MARGIN));
    let name = strong(display_name(&secret.name)) + plain(format!(" v{}", secret.current));
    if is_exposed {
        let label = bad(format!("{} ", symbol::BAD)) + name;
        let suffix = bad(" readable");
        return if label.width() + suffix.width() <= text_width { label + suffix } else { label };
    }
    let space_for_dots = text_width.saturating_sub(name.width() + " ".len());
    match space_for_dots.min(MAX_VALUE_DOTS) {
        0 => name,
        dot_count => name + dim(format!(" {}", symbol::HIDDEN.repeat(dot_count))),
    }
}

fn no_secret_message(model: &Model) -> &'static str {
    let has_unloaded_secrets = model.cluster.left_out.all > 0;
    if has_unloaded_secrets {
        "loading secrets"
    } else if model.list(ListId::KeyValues).is_some_and(|list| !list.filter.is_empty()) {
        "no secret matches"
    } else {
        "no secret yet"
    }
}

fn draw_without_margins(canvas: &mut Canvas<'_>, area: Rect, lines: Vec<Text>) {
    for (y, text) in (area.y..area.bottom()).zip(lines) {
        canvas.text((area.x, y), area.width, text);
    }
}

/// Draws a text on the last line of the area, unless that would leave too few lines for a box. Returns the area above.
fn draw_on_last_line(canvas: &mut Canvas<'_>, area: Rect, text: Text) -> Rect {
    const MIN_BOX_HEIGHT: u16 = 2 * BORDER + 1;

    if area.height <= MIN_BOX_HEIGHT {
        return area;
    }
    canvas.text((area.x, area.bottom() - 1), area.width, text);
    first_lines(area, area.height - 1)
}

fn draw_on_bottom_border(canvas: &mut Canvas<'_>, box_area: Rect, text: Text) {
    if box_area.height > 1 {
        let width = box_area.width.saturating_sub(BOX_INSET + BORDER);
        canvas.text((box_area.x + BOX_INSET, box_area.bottom() - BORDER), width, Text::from(" ") + text + " ".into());
    }
}
