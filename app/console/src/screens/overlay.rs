//! Draws text pages, the menu, the choice of columns, and a revealed join token or unlock key with its countdown.

use ratatui::layout::Rect;
use wardroom_api::v1::Role;
use wardroom_view::{Backend, Capabilities};

use super::Canvas;
use super::parts::layout::{
    BLANK_LINE, MARGIN, below_section, content_width, draw_flowing, first_lines, line_at, scroll_offset,
};
use crate::keymap::{self, Offer};
use crate::model::overlay::{Columns, Reveal, RevealKind, RevealStage, TextPage, token_lines};
use crate::model::{Model, Sort, SortOrder};
use crate::rows::selection;
use crate::theme::Tone;
use crate::widgets::{Column, Text, accent, below, dim, key, plain, strong, table, to_u16, warning};

/// The lines that are reserved below the menu for a summary of the keys that all screens share, including a blank line.
const COMMON_KEYS_HEIGHT: u16 = 2;
/// The maximum height of the page that reveals a token or key.
const REVEAL_HEIGHT: u16 = 16;

/// Draws a scrollable page of text, such as a page of the manual.
pub fn draw_text_page(canvas: &mut Canvas<'_>, area: Rect, page: &TextPage) {
    let selected_link = page.selected_link.and_then(|index| page.links.get(index));
    let note = match selected_link {
        Some(link) => dim(format!("enter opens {}", link.section.page().name)),
        None => dim("esc back"),
    };
    let inner = canvas.focused_section(area, &page.title, note);

    let height = usize::from(inner.height);
    let top = page.top.min(page.lines.len().saturating_sub(height));
    canvas.geometry.text_page_height = Some(height);
    canvas.lines(
        inner,
        page.lines
            .iter()
            .skip(top)
            .map(|line| line.clone().highlight_matches(&page.search).skip_characters(page.scrolled_columns)),
    );

    if let Some(link) = selected_link
        && (top..top + height).contains(&link.line)
    {
        let x = inner.x.saturating_add(MARGIN).saturating_add(to_u16(link.column));
        let y = inner.y + to_u16(link.line - top);
        canvas.highlight(Rect::new(x, y, to_u16(link.width), 1));
    }
}

/// The number of lines that the menu needs below its title.
pub fn menu_height(model: &Model) -> usize {
    keymap::menu(model).len() + usize::from(COMMON_KEYS_HEIGHT)
}

/// Draws the menu of all actions for the selected row. `selected` is the index of the selected action.
pub fn draw_menu(canvas: &mut Canvas<'_>, area: Rect, model: &Model, selected: usize) {
    let title = match selection::name(model) {
        Some(name) => format!("What you can do with {name}"),
        None => "What you can do here".to_owned(),
    };
    let inner = canvas.focused_section(area, title, dim("you review a plan before any change"));
    let offers = keymap::menu(model);
    // Actions that apply to nearly every row, such as copy, are only hinted at below the menu.
    let general_actions = keymap::common_offers(model);
    if offers.is_empty() && general_actions.is_empty() {
        canvas.lines(inner, [dim("no actions; ? lists the keys for this screen")]);
        return;
    }

    let max_height = inner.height.saturating_sub(COMMON_KEYS_HEIGHT).max(1);
    let menu_height = to_u16(offers.len()).min(max_height);
    draw_flowing(canvas, below_section(inner, menu_height), general_actions.iter().filter_map(key_hint));

    let menu_area = first_lines(inner, menu_height);
    if menu_area.height == 0 {
        return;
    }
    let first = scroll_offset(Some(selected), menu_area.height.into());
    let rows: Vec<Vec<Text>> = offers.iter().skip(first).map(menu_cells).collect();
    table::draw(canvas, menu_area, &vec![Column::untitled(); 3], &rows);
    let selected_y = menu_area.y + to_u16(selected - first);
    canvas.select(line_at(menu_area, selected_y).intersection(menu_area));
}

/// The first key of an action, and its label. `None` if the action has no key.
fn key_hint(offer: &Offer) -> Option<Text> {
    let first_key = offer.keys.first()?;
    Some(key(first_key.name()) + plain(format!(" {}", offer.binding.label)))
}

/// The key, the label and the help text of an action. The label is bold if the action changes something.
fn menu_cells(offer: &Offer) -> Vec<Text> {
    let key_name = offer.keys.first().map_or_default(|first_key| first_key.name());
    let label = if offer.binding.writes { strong(offer.binding.label) } else { plain(offer.binding.label) };
    vec![key(key_name), label, dim(offer.binding.help)]
}

/// Draws a checkbox for each column of a list, with which the user hides or shows that column.
pub fn draw_column_picker(canvas: &mut Canvas<'_>, area: Rect, model: &Model, columns: &Columns) {
    let inner = canvas.focused_section(area, "Columns of this list", dim("esc back"));
    let hidden_titles = model.hidden_columns.get(&columns.list);
    let sort_order = model.list(columns.list).and_then(|list| list.sort);
    for (index, (y, title)) in (inner.y..inner.bottom()).zip(&columns.titles).enumerate() {
        let is_hidden = hidden_titles.is_some_and(|titles| titles.contains(title));
        let checkbox = if is_hidden { dim("[ ] ") } else { accent("[x] ") };
        let sort_note = match sort_order {
            Some(order) if order == SortOrder::by(Sort::Column(index)) => "  sorted",
            Some(order) if order.by == Sort::Column(index) => "  sorted in reverse order",
            _ => "",
        };
        canvas.text((inner.x + MARGIN, y), content_width(inner), checkbox + plain(title) + dim(sort_note));
        if index == columns.selected {
            canvas.select(line_at(inner, y));
        }
    }
}

/// Draws the page that reveals a token or an unlock key. It first shows a warning. Once the user asks for the token or
/// key, it shows that with a countdown until it is hidden again.
pub fn draw_reveal(canvas: &mut Canvas<'_>, area: Rect, model: &Model, reveal: &Reveal) {
    let title = match reveal.kind {
        RevealKind::Token(Role::Manager) => "Join token for managers",
        RevealKind::Token(_) => "Join token for workers",
        RevealKind::UnlockKey => "Unlock key",
        RevealKind::RunnerToken => "Token of the new runner",
    };
    let inner = canvas.focused_section(first_lines(area, REVEAL_HEIGHT), title, Text::default());
    let text_area = Rect { x: inner.x + MARGIN, width: content_width(inner), ..inner };

    match &reveal.stage {
        RevealStage::Hidden(why_hidden) => {
            let mut caution_area = inner;
            if !why_hidden.is_empty() {
                caution_area = below(canvas.paragraph(inner, why_hidden, Tone::Warning), BLANK_LINE);
            }
            canvas.paragraph(caution_area, caution(reveal), Tone::Plain);
        }
        RevealStage::Waiting(_) => {
            canvas.text((text_area.x, text_area.y), text_area.width, dim("asking the manager ..."));
        }
        RevealStage::Open { text, address, until_ms, .. } => {
            // Round up to the next full second.
            let seconds = (until_ms.saturating_sub(model.now_ms).max(0) + 999) / 1000;
            let countdown = warning(format!("hidden again in {seconds} s; esc hides it now"));
            canvas.text((text_area.x, text_area.y), text_area.width, countdown);
            draw_revealed_text(canvas, text_area, &text.bytes, usage_hint(model, reveal, address));
        }
    }
}

/// The warning that is shown before the user asks to reveal a token or an unlock key.
fn caution(reveal: &Reveal) -> &'static str {
    match reveal.kind {
        RevealKind::Token(_) => "Anyone with this token can add nodes. It is shown for 30 seconds.",
        RevealKind::RunnerToken => "This token is not stored anywhere. If you lose it, renew the runner.",
        RevealKind::UnlockKey => "This key decrypts the managers' disks. Save it now: it is shown for 30 seconds.",
    }
}

/// Returns a hint on how to use the token or key that is being shown. `address` is the manager's address, which a new
/// machine needs to join.
fn usage_hint(model: &Model, reveal: &Reveal, address: &str) -> String {
    match reveal.kind {
        RevealKind::Token(_) if Capabilities::of(&model.cluster).backend == Backend::DockerSwarm => {
            format!("docker swarm join --token TOKEN {address}")
        }
        RevealKind::Token(_) => format!("on the new machine: sudo wardroom swarm join {address}, then paste it"),
        RevealKind::RunnerToken => "shown only now: store it as WARDROOM_TOKEN in the CI system".to_owned(),
        RevealKind::UnlockKey => "press y once you have saved the key; managers may then require it".to_owned(),
    }
}

/// Draws the token or key below the countdown, which is on the first line of the area, and then how to use it.
fn draw_revealed_text(canvas: &mut Canvas<'_>, area: Rect, secret_text: &[u8], usage_hint: String) {
    const COUNTDOWN_HEIGHT: u16 = 1;
    const HINTS_HEIGHT: u16 = 2;

    let lines = token_lines(secret_text, area.width.into());
    let offset = COUNTDOWN_HEIGHT + BLANK_LINE;
    // A partly visible token or key would be useless, so show all of it or nothing.
    if usize::from(offset) + lines.len() > usize::from(area.height) {
        canvas.text((area.x, area.y + COUNTDOWN_HEIGHT), area.width, "the terminal is too small to show all of it");
        return;
    }

    let mut y = area.y + offset;
    for line in lines {
        canvas.secret_ascii((area.x, y), area.width, line);
        y += 1;
    }
    if y + HINTS_HEIGHT <= area.bottom() {
        canvas.text((area.x, y), area.width, dim("ignore the line breaks, or press c to copy it"));
        canvas.text((area.x, y + 1), area.width, plain(usage_hint));
    }
}
