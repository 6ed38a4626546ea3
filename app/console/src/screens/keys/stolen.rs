//! Draws the list of things that could be stolen, with what each theft would expose, and explains the selected theft.

use ratatui::layout::Rect;

use super::gap_below_title;
use crate::model::key_cache::Theft;
use crate::model::{ListId, Model};
use crate::rows::lists::access::keys::stolen;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, TITLE_HEIGHT, blank_line_if, first_lines, wrap_width};
use crate::screens::parts::list;
use crate::screens::parts::text::wrap_styled;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, below, dim, key, plain, to_u16};

const TITLE: list::Title<'_> = list::Title::Text("If this is stolen");
/// The width that the list of thefts needs in its narrow form, which has no bars and omits the word "secrets".
pub const MIN_WIDTH: u16 = 35;
/// The height that is reserved for the explanation of the selected theft, if there is room. Most explanations fit into
/// it, so the list above rarely changes its height while the selection moves.
const EXPLANATION_HEIGHT: u16 = 7;
/// The height for the list's title, its headings and a few rows.
const MIN_LIST_HEIGHT: u16 = 9;

pub fn has_space_for_explanation(area: Rect) -> bool {
    area.height >= MIN_LIST_HEIGHT + BLANK_LINE + EXPLANATION_HEIGHT
}

/// Draws the list "If this is stolen", and below it what the selected theft would expose. The list gets at least half
/// of the area if it needs that much.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let text_height = match stolen::selected(model) {
        Some(theft) => Explanation::new(model, theft, wrap_width(area)).height(),
        None => 0,
    };
    let mut reserved_height = to_u16(text_height).saturating_add(TITLE_HEIGHT);
    let is_spacious = has_space_for_explanation(area);
    if is_spacious {
        reserved_height = reserved_height.max(EXPLANATION_HEIGHT) + BLANK_LINE;
    }

    let gap = gap_below_title(area);
    let max_list_height = area.height.saturating_sub(reserved_height).max(area.height / 2);
    let list_height = list::full_height(model, ListId::Stolen).saturating_add(gap).min(max_list_height);
    list::draw_spaced(canvas, first_lines(area, list_height), model, ListId::Stolen, TITLE, Text::default(), gap);
    draw_explanation(canvas, below(area, list_height + blank_line_if(is_spacious)), model);
}

pub fn draw_list(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw_spaced(canvas, area, model, ListId::Stolen, TITLE, Text::default(), gap_below_title(area));
}

/// Explains the row (a theft) that is selected in the list "If this is stolen", and what to do about it.
pub fn draw_explanation(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(theft) = stolen::selected(model) else { return };
    let inner = canvas.section(area, format!("Stolen: {}", theft.name), Text::default());
    let explanation = Explanation::new(model, theft, wrap_width(area));
    canvas.lines(inner, explanation.into_lines(inner.height.into()));
}

/// The explanation of one theft that is shown below the list, already wrapped into lines.
struct Explanation {
    /// Why a thief could, or could not, read secrets with the stolen item.
    reason: Vec<Text>,
    /// What to do about the theft, starting with a heading.
    advice: Vec<Text>,
}

impl Explanation {
    fn new(model: &Model, theft: &Theft, width: usize) -> Self {
        let mut heading = dim(if theft.fix.is_preventive { "To prevent it" } else { "Afterwards" });
        if model.focused_list() == ListId::Stolen && stolen::first_step(model, theft).is_some() {
            heading = heading + dim(": ") + key("f") + dim(" opens the fix");
        }
        let mut advice = vec![heading];
        advice.extend(wrap_styled(theft.fix.steps, width, Tone::Plain));
        Self { reason: wrap_styled(&theft.reason, width, Tone::Plain), advice }
    }

    /// The height of the whole text, with a blank line between the reason and the advice.
    fn height(&self) -> usize {
        self.reason.len() + usize::from(BLANK_LINE) + self.advice.len()
    }

    /// Joins the reason and the advice into one text. If that would exceed `max_height` lines, the blank line between
    /// them is dropped and the reason is shortened, because the advice matters more. At least one line of the reason is
    /// kept.
    fn into_lines(self, max_height: usize) -> Vec<Text> {
        let fits = self.height() <= max_height;
        let reason_height = max_height.saturating_sub(self.advice.len()).max(1);
        let mut lines = self.reason;
        if fits {
            lines.push(Text::default());
        } else if lines.len() > reason_height {
            lines.truncate(reason_height);
            let last_line = &mut lines[reason_height - 1];
            *last_line = std::mem::take(last_line) + plain(format!(" {}", symbol::MORE));
        }
        lines.extend(self.advice);
        lines
    }
}
