//! Draws boxes. The console uses a box only for something that contains other things, such as a machine or a key.

use ratatui::layout::{Margin, Rect};

use super::{Canvas, Text, styled, to_u16};
use crate::theme::{Tone, symbol};

/// The thickness of the border on one side of a box.
pub const BORDER: u16 = 1;

/// The line around a box.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Border {
    Solid(Tone),
    /// A dashed line, for something that is unreachable.
    Broken(Tone),
}

impl<G> Canvas<'_, G> {
    /// Draws a box with a title at the left of its top border. The note goes at the right of that border, if it fits.
    /// Returns the area inside the box, which has no height if `area` is too small for a box.
    pub fn draw_box(&mut self, area: Rect, border: Border, title: Text, note: Text) -> Rect {
        const MIN_WIDTH: u16 = 6;
        /// The piece of the top border that stays visible beside a corner, and between the title and the note.
        const MIN_RULE_WIDTH: u16 = 1;

        if area.width < MIN_WIDTH || area.height < 2 * BORDER {
            return Rect { height: 0, ..area };
        }
        self.draw_border(area, border);
        let inner = area.inner(Margin::new(BORDER, BORDER));

        // A title that needs the whole top border starts directly at the corner.
        let title = between_spaces(title);
        let title_x = if to_u16(title.width()) < inner.width { inner.x + MIN_RULE_WIDTH } else { inner.x };
        let title_end = self.text((title_x, area.y), inner.right() - title_x, title);

        let has_note = note.width() > 0;
        let note = between_spaces(note);
        let note_x = title_end + MIN_RULE_WIDTH;
        let max_note_width = inner.right().saturating_sub(note_x + MIN_RULE_WIDTH);
        if has_note && to_u16(note.width()) <= max_note_width {
            self.text_right_aligned((note_x, area.y), max_note_width, note);
        }
        inner
    }

    pub fn draw_border(&mut self, area: Rect, border: Border) {
        let (tone, horizontal, vertical) = match border {
            Border::Solid(tone) => (tone, symbol::RULE, symbol::VERTICAL),
            Border::Broken(tone) => (tone, symbol::BROKEN_RULE, symbol::BROKEN_VERTICAL),
        };
        let [top_left, top_right, bottom_right, bottom_left] = symbol::CORNERS;
        let rule = horizontal.to_string().repeat(usize::from(area.width - 2 * BORDER));
        let bottom_y = area.bottom() - BORDER;
        self.text((area.x, area.y), area.width, styled(format!("{top_left}{rule}{top_right}"), tone));
        self.text((area.x, bottom_y), area.width, styled(format!("{bottom_left}{rule}{bottom_right}"), tone));
        for y in area.y + BORDER..bottom_y {
            self.text((area.x, y), BORDER, styled(vertical, tone));
            self.text((area.right() - BORDER, y), BORDER, styled(vertical, tone));
        }
    }
}

fn between_spaces(text: Text) -> Text {
    Text::from(" ") + text + " ".into()
}
