//! Draws boxes. The console uses a box only for something that contains other things, such as a machine or a key.

use ratatui::layout::{Margin, Rect};

use super::{Canvas, Text, styled, to_u16};
use crate::theme::{Tone, symbol};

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
        if area.width < 6 || area.height < 2 {
            return Rect { height: 0, ..area };
        }
        self.draw_border(area, border);

        let indent = if to_u16(title.width()).saturating_add(5) <= area.width { 2 } else { 1 };
        let title_end = self.text((area.x + indent, area.y), area.width - indent - 1, between_spaces(title));
        let space_for_note = area.right().saturating_sub(title_end + 3);
        if note.width() > 0 && to_u16(note.width() + 2) <= space_for_note {
            self.text_right_aligned((title_end + 1, area.y), space_for_note, between_spaces(note));
        }
        area.inner(Margin::new(1, 1))
    }

    fn draw_border(&mut self, area: Rect, border: Border) {
        let (tone, horizontal, vertical) = match border {
            Border::Solid(tone) => (tone, symbol::RULE, symbol::VERTICAL),
            Border::Broken(tone) => (tone, symbol::BROKEN_RULE, symbol::BROKEN_VERTICAL),
        };
        let [top_left, top_right, bottom_right, bottom_left] = symbol::CORNERS;
        let rule = horizontal.to_string().repeat(usize::from(area.width - 2));
        self.text((area.x, area.y), area.width, styled(format!("{top_left}{rule}{top_right}"), tone));
        self.text((area.x, area.bottom() - 1), area.width, styled(format!("{bottom_left}{rule}{bottom_right}"), tone));
        for y in area.y + 1..area.bottom() - 1 {
            self.text((area.x, y), 1, styled(vertical, tone));
            self.text((area.right() - 1, y), 1, styled(vertical, tone));
        }
    }
}

fn between_spaces(text: Text) -> Text {
    Text::from(" ") + text + " ".into()
}
