//! Draws text pages, the menu, the choice of columns, and a revealed join token or unlock key with its countdown.

use ratatui::layout::Rect;
use wardroom_api::v1::Role;
use wardroom_view::{Backend, Capabilities};

use super::Canvas;
use super::parts::layout::{Height, flow, stack};
use crate::keymap::{self, Offer};
use crate::model::overlay::{Columns, Reveal, RevealKind, RevealStage, TextPage, word_lines};
use crate::model::{Model, Sort, SortOrder};
use crate::rows::selection;
use crate::theme::Tone;
use crate::widgets::{Column, key, strong, table};
use crate::widgets::{Text, accent, below, dim, plain, to_u16, warning};

pub fn page(canvas: &mut Canvas<'_>, area: Rect, page: &TextPage) {
    let target = page.link.and_then(|at| page.links.get(at));
    let note = match target {
        Some(link) => dim(format!("enter opens {}", link.section.page().name)),
        None => dim("esc back"),
    };
    let inner = canvas.section(area, &page.title, note, true);
    let height = usize::from(inner.height);
    let top = page.top.min(page.lines.len().saturating_sub(height));
    canvas.geometry.text_page_height = Some(height);
    canvas.lines(inner, page.lines.iter().skip(top).map(|line| line.clone().marked(&page.search).scrolled(page.left)));
    if let Some((link, line)) = target.and_then(|link| Some((link, link.line.checked_sub(top)?)))
        && line < height
    {
        let x = inner.x.saturating_add(1).saturating_add(to_u16(link.column));
        let y = inner.y + to_u16(line);
        canvas.highlight(Rect::new(x, y, to_u16(link.width), 1));
    }
}

/// Draws all that can be done with the selected row.
pub fn menu(canvas: &mut Canvas<'_>, area: Rect, model: &Model, selected: usize) {
    let offers = keymap::menu(model);
    let title = selection::name(model)
        .map_or_else(|| "What you can do here".to_owned(), |name| format!("What you can do with {name}"));
    let inner = canvas.section(area, title, dim("you review a plan before any change"), true);
    let height = to_u16(offers.len()).min(inner.height.saturating_sub(2).max(1));
    let common = keymap::common_offers(model);
    let hint = |offer: &Offer| Some(key(offer.keys.first()?.name()) + plain(format!(" {}", offer.binding.word)));
    if offers.is_empty() && common.is_empty() {
        return canvas.lines(inner, [dim("no actions; ? lists the keys for this screen")]);
    }
    flow(canvas, below(inner, height + u16::from(height > 0)), common.iter().filter_map(hint));
    let inner = Rect { height: height.min(inner.height), ..inner };
    if inner.height == 0 {
        return;
    }
    let first = (selected + 1).saturating_sub(inner.height.into());
    let cells = |offer: &Offer| {
        let word = if offer.binding.writes { strong(offer.binding.word) } else { plain(offer.binding.word) };
        vec![key(offer.keys.first().map_or_else(String::new, |key| key.name())), word, dim(offer.binding.help)]
    };
    let rows: Vec<Vec<Text>> = offers.iter().skip(first).map(cells).collect();
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
    canvas.select(Rect { y: inner.y + to_u16(selected - first), height: 1, ..inner }.intersection(inner));
}

pub fn columns(canvas: &mut Canvas<'_>, area: Rect, model: &Model, columns: &Columns) {
    let inner = canvas.section(area, "Columns of this list", dim("esc back"), true);
    let hidden = model.hidden_columns.get(&columns.list);
    let order = model.list(columns.list).and_then(|list| list.sort);
    for (at, (y, title)) in (inner.y..inner.bottom()).zip(&columns.titles).enumerate() {
        let is_hidden = hidden.is_some_and(|hidden| hidden.contains(title));
        let mark = if is_hidden { dim("[ ] ") } else { accent("[x] ") };
        let sorted = match order {
            Some(order) if order == SortOrder::by(Sort::Column(at)) => "  sorted",
            Some(order) if order.by == Sort::Column(at) => "  sorted in reverse order",
            _ => "",
        };
        canvas.text((inner.x + 1, y), inner.width - 2, mark + plain(title) + dim(sorted));
        if at == columns.at {
            canvas.select(Rect { y, height: 1, ..inner });
        }
    }
}

pub fn shown(canvas: &mut Canvas<'_>, area: Rect, model: &Model, shown: &Reveal) {
    let title = match shown.what {
        RevealKind::Token(Role::Manager) => "Join token for managers",
        RevealKind::Token(_) => "Join token for workers",
        RevealKind::UnlockKey => "Unlock key",
        RevealKind::RunnerToken => "Token of the new runner",
    };
    let [area] = stack(area, [Height::new(area.height.min(12), 16)]);
    let inner = canvas.section(area, title, Text::default(), true);
    let text = Rect { x: inner.x + 1, width: inner.width - 2, ..inner };
    let caution = match shown.what {
        RevealKind::Token(_) => "Anyone with this token can add nodes. It is shown for 30 seconds.",
        RevealKind::RunnerToken => "This token is not stored anywhere. If you lose it, renew the runner.",
        RevealKind::UnlockKey => "This key decrypts the managers' disks. Save it now: it is shown for 30 seconds.",
    };
    match &shown.stage {
        RevealStage::Hidden(message) => {
            let rest =
                if message.is_empty() { inner } else { below(canvas.paragraph(inner, message, Tone::Warning), 1) };
            canvas.paragraph(rest, caution, Tone::Plain);
        }
        RevealStage::Waiting(_) => {
            canvas.text((text.x, text.y), text.width, dim("asking the manager ..."));
        }
        RevealStage::Open { text: hidden, address, until_ms, .. } => {
            let seconds = (until_ms.saturating_sub(model.now_ms).max(0) + 999) / 1000;
            canvas.text(
                (text.x, text.y),
                text.width,
                warning(format!("hidden again in {seconds} s; esc hides it now")),
            );
            let lines = word_lines(&hidden.bytes, text.width.into());
            // A part of the text would be useless, so show all of it or nothing.
            if lines.len() + 2 > usize::from(text.height) {
                canvas.text((text.x, text.y + 1), text.width, "the terminal is too small to show all of it");
                return;
            }
            let mut y = text.y + 2;
            for line in lines {
                canvas.ascii((text.x, y), text.width, line);
                y += 1;
            }
            let message = match shown.what {
                RevealKind::Token(_) if Capabilities::of(&model.cluster).backend == Backend::DockerSwarm => {
                    format!("docker swarm join --token TOKEN {address}")
                }
                RevealKind::Token(_) => {
                    format!("on the new machine: sudo wardroom swarm join {address}, then paste it")
                }
                RevealKind::RunnerToken => "shown only now: store it as WARDROOM_TOKEN in the CI system".to_owned(),
                RevealKind::UnlockKey => "press y once you have saved the key; managers may then require it".to_owned(),
            };
            if y + 1 < text.bottom() {
                canvas.text((text.x, y), text.width, dim("ignore the line breaks, or press c to copy it"));
                canvas.text((text.x, y + 1), text.width, plain(message));
            }
        }
    }
}
