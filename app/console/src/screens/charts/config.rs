//! Draws the preview of the selected config: its text with the last change marked, the services that read it, and its
//! history.

use ratatui::layout::Rect;
use similar::ChangeTag;
use wardroom_api::v1::Secret;

use crate::model::Model;
use crate::model::screen_cache::Difference;
use crate::rows::lists::secrets::secret::config_lines;
use crate::screens::parts::layout::{BLANK_LINE, MARGIN, TITLE_HEIGHT, content_width, first_lines};
use crate::screens::{Canvas, secret};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, bad, below, dim, good, key, line, plain, to_u16};

/// If a config's text has to be scrolled to show its first changed line, this many unchanged lines stay visible above
/// it.
const CONTEXT_LINES: usize = 2;
/// The lines that are reserved below a config's text for the services that read it.
const READERS_HEIGHT: u16 = 7;

/// Draws the preview of the selected config, or explains what a config is if none is selected.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, config: Option<&Secret>) {
    let Some(config) = config else {
        let text = "A config is a non-sensitive file for a service. It has versions like a secret, and you can read \
            and edit its text here.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };

    let readers_height = READERS_HEIGHT.min(area.height / 2);
    let text_area = first_lines(area, area.height - readers_height);
    let text_height = if let Some(difference) = model.config_text.as_ref().and_then(|text| text.difference.as_ref()) {
        let title = format!("Changes from v{} to v{}", difference.since_version, config.current);
        let keys = key(format!("{} {}", symbol::LEFT, symbol::RIGHT)) + dim(" other versions   ");
        let keys = if config.versions.len() > 2 { keys } else { Text::default() };
        let inner = canvas.section(text_area, title, keys + changed_line_counts(difference));
        draw_difference(canvas, inner, difference)
    } else {
        let title = format!("Text of v{}", config.current);
        let inner = canvas.section(text_area, title, dim("d shows the full text"));
        draw_text(canvas, inner, model)
    };
    secret::draw_readers_and_history(canvas, below(area, TITLE_HEIGHT + text_height + BLANK_LINE), model, config);
}

/// Draws the start of the config's text, or a message if the text is not loaded. Returns the number of lines drawn.
fn draw_text(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> u16 {
    let mut lines = config_lines(model, area.height.into());
    let is_loaded = model.config_text.as_ref().is_some_and(|text| matches!(text.data, Some(Ok(_))));
    if is_loaded {
        lines = (1..).zip(lines).map(|(line_number, text)| gutter(Some(line_number)) + text).collect();
    }
    let used_height = to_u16(lines.len());
    canvas.lines(area, lines);
    used_height
}

/// Returns the numbers of inserted and deleted lines, as in `+3 -1`.
fn changed_line_counts(difference: &Difference) -> Text {
    let inserted = difference.lines.iter().filter(|(tag, _)| *tag == ChangeTag::Insert).count();
    let deleted = difference.lines.iter().filter(|(tag, _)| *tag == ChangeTag::Delete).count();
    good(format!("+{inserted} ")) + bad(format!("-{deleted}"))
}

/// The number of a line, and the vertical rule that separates it from the text.
fn gutter(line_number: Option<usize>) -> Text {
    let number = line_number.map_or_default(|number| number.to_string());
    dim(format!("{number:>3} ")) + line(format!("{} ", symbol::VERTICAL))
}

/// Draws a diff between two versions of a config, scrolled to the first change. Returns the number of lines drawn.
fn draw_difference(canvas: &mut Canvas<'_>, area: Rect, difference: &Difference) -> u16 {
    let lines = &difference.lines;
    let first_change = lines.iter().position(|(tag, _)| *tag != ChangeTag::Equal).unwrap_or(0);
    let max_skipped = lines.len().saturating_sub(area.height.into());
    let skipped_count = first_change.saturating_sub(CONTEXT_LINES).min(max_skipped);

    // Line numbers refer to the new version, so deleted lines get none. The skipped lines are all unchanged.
    let mut line_number = skipped_count;
    for (row, (tag, text)) in area.rows().zip(&lines[skipped_count..]) {
        if *tag != ChangeTag::Delete {
            line_number += 1;
        }
        let text = text.replace('\t', "    ");
        let (text, tint) = match tag {
            ChangeTag::Equal => (gutter(Some(line_number)) + plain(format!("  {text}")), None),
            ChangeTag::Insert => (gutter(Some(line_number)) + good(format!("+ {text}")), Some(Tint::Good)),
            ChangeTag::Delete => (gutter(None) + bad(format!("- {text}")), Some(Tint::Bad)),
        };
        canvas.lines(row, [text]);
        if let Some(tint) = tint {
            canvas.tint(Rect { x: row.x + MARGIN, width: content_width(row), ..row }, tint);
        }
    }
    to_u16(lines.len() - skipped_count).min(area.height)
}
