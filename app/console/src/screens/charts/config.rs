//! Draws the text of the selected config with its last change marked, and then its readers and its history.

use ratatui::layout::Rect;
use similar::ChangeTag;
use wardroom_api::v1::Secret;

use crate::model::Model;
use crate::model::screen_cache::Difference;
use crate::rows::lists::secrets::secret::config_lines;
use crate::screens::{Canvas, secret};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, bad, below, dim, good, line, plain, to_u16};

/// The unchanged lines above the first change, if the text is too long to begin at its top.
const CONTEXT: usize = 2;
/// The lines that a long text leaves to the readers.
const READERS_HEIGHT: u16 = 7;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, config: Option<&Secret>) {
    let Some(config) = config else {
        let text = "A config is a non-sensitive file for a service. It has versions like a secret, and you can read \
            and edit its text here.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };
    let text = model.config_text.as_ref();
    let whole = area;
    let area = Rect { height: area.height - READERS_HEIGHT.min(area.height / 2), ..area };
    let used = if let Some(difference) = text.and_then(|text| text.difference.as_ref()) {
        let title = format!("Changes from v{} to v{}", difference.since_version, config.current);
        let inner = canvas.section(area, title, counts(difference), false);
        draw_difference(canvas, inner, difference)
    } else {
        let inner = canvas.section(area, format!("Text of v{}", config.current), dim("d shows the full text"), false);
        let mut lines = config_lines(model, inner.height.into());
        if text.is_some_and(|text| matches!(text.data, Some(Ok(_)))) {
            lines = (1..).zip(lines).map(|(number, text)| gutter(Some(number)) + text).collect();
        }
        let used = to_u16(lines.len());
        canvas.lines(inner, lines);
        used
    };
    secret::draw_readers(canvas, below(whole, used + 2), model, config);
}

fn counts(difference: &Difference) -> Text {
    let count = |wanted| difference.lines.iter().filter(|(tag, _)| *tag == wanted).count();
    good(format!("+{} ", count(ChangeTag::Insert))) + bad(format!("-{}", count(ChangeTag::Delete)))
}

fn gutter(number: Option<usize>) -> Text {
    let number = number.map(|number| number.to_string()).unwrap_or_default();
    dim(format!("{number:>3} ")) + line(format!("{} ", symbol::VERTICAL))
}

/// Returns the number of lines that were drawn.
fn draw_difference(canvas: &mut Canvas<'_>, area: Rect, difference: &Difference) -> u16 {
    let lines = &difference.lines;
    let first_change = lines.iter().position(|(tag, _)| *tag != ChangeTag::Equal).unwrap_or(0);
    let skipped = first_change.saturating_sub(CONTEXT).min(lines.len().saturating_sub(area.height.into()));
    let mut number = skipped;
    for (row, (tag, text)) in area.rows().zip(&lines[skipped..]) {
        let text = text.replace('\t', "    ");
        number += usize::from(*tag != ChangeTag::Delete);
        let (text, tint) = match tag {
            ChangeTag::Equal => (gutter(Some(number)) + plain(format!("  {text}")), None),
            ChangeTag::Insert => (gutter(Some(number)) + good(format!("+ {text}")), Some(Tint::Good)),
            ChangeTag::Delete => (gutter(None) + bad(format!("- {text}")), Some(Tint::Bad)),
        };
        canvas.lines(row, [text]);
        if let Some(tint) = tint {
            canvas.tint(Rect { x: row.x + 1, width: row.width.saturating_sub(2), ..row }, tint);
        }
    }
    to_u16(lines.len() - skipped).min(area.height)
}
