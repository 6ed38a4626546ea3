//! Divides an area into parts, and draws the title line of an object.

use ratatui::layout::Rect;

use crate::screens::Canvas;
use crate::theme::symbol;
use crate::widgets::{Text, below, dim, strong, to_u16};

/// From this height, empty lines separate the parts of a screen even if a list then shows fewer rows.
const HIGH: u16 = 30;

/// The number of lines that a part of a screen asks for.
#[derive(Clone, Copy, Debug)]
pub struct Height {
    required: u16,
    wanted: u16,
}

impl Height {
    /// A part never gets more than `wanted`, even if `required` is larger.
    pub fn new(required: u16, wanted: u16) -> Self {
        Self { required, wanted }
    }
}

/// Stacks parts vertically. Every part gets its required rows before any
/// part gets more. Empty lines separate the parts if there is room for all, and always on a high screen.
pub fn stack<const N: usize>(area: Rect, parts: [Height; N]) -> [Rect; N] {
    let whole: u16 = parts.iter().fold(0, |sum, part| sum.saturating_add(part.wanted));
    let shown = parts.iter().filter(|part| part.wanted > 0).count();
    let gaps = to_u16(shown.saturating_sub(1));
    let spacing = u16::from(whole.saturating_add(gaps) <= area.height || area.height >= HIGH);
    let room = area.height - spacing * gaps;
    let mut heights = parts.map(|part| part.required.min(part.wanted));
    let mut left = room;
    for height in &mut heights {
        *height = (*height).min(left);
        left -= *height;
    }
    while left > 0 {
        let before = left;
        for (height, part) in heights.iter_mut().zip(parts) {
            if *height < part.wanted && left > 0 {
                *height += 1;
                left -= 1;
            }
        }
        if left == before {
            break;
        }
    }
    let mut y = area.y;
    heights.map(|height| {
        let part = Rect { y, height, ..area };
        y += height + if height > 0 { spacing } else { 0 };
        part
    })
}

/// Splits an area into two parts side by side.
pub fn columns(area: Rect, left: u16) -> [Rect; 2] {
    let left = left.min(area.width);
    let first = Rect { width: left, ..area };
    let second = Rect { x: area.x + left, width: area.width - left, ..area };
    [first, second]
}

/// Writes short texts one after the other, on as many lines as they need. Returns the number of lines.
pub fn flow(canvas: &mut Canvas<'_>, area: Rect, items: impl IntoIterator<Item = Text>) -> u16 {
    let mut x = area.x + 1;
    let mut y = area.y;
    let right = area.right().saturating_sub(1);
    for item in items {
        let width = to_u16(item.width());
        if x > area.x + 1 && x.saturating_add(width) > right {
            x = area.x + 1;
            y += 1;
        }
        if y >= area.bottom() {
            return area.height;
        }
        x = canvas.text((x, y), right.saturating_sub(x), item) + 3;
    }
    y + 1 - area.y
}

/// Draws the name of an object, its most important facts and the way back. The last facts are left out if they do not
/// fit.
pub fn subject(canvas: &mut Canvas<'_>, area: Rect, tab: &str, name: &str, mut facts: Text) -> Rect {
    let into = symbol::INTO;
    let title = dim(format!("{tab} {into} ")) + strong(name) + "   ".into();
    let back = dim("esc back");
    let room = area.width.saturating_sub(12);
    while title.width() + facts.width() > usize::from(room)
        && let Some((text, _)) = facts.0.last_mut()
        && let Some(end) = text.as_str().rfind(", ")
    {
        *text = text.part(0, end);
    }
    canvas.text((area.x + 1, area.y), room, title + facts);
    canvas.right((area.x, area.y), area.width.saturating_sub(1), back);
    let spacing = if area.height > 22 { 2 } else { 1 };
    below(area, spacing)
}

pub fn gone(canvas: &mut Canvas<'_>, area: Rect, what: &str) {
    canvas.text((area.x + 1, area.y), area.width, dim(format!("this {what} was removed; esc goes back")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_gets_its_required_rows_before_any_part_gets_more() {
        let heights = |height, wanted| stack(Rect::new(0, 2, 80, height), wanted).map(|part| (part.y, part.height));
        assert_eq!(heights(20, [Height::new(3, 5), Height::new(2, 4)]), [(2, 5), (8, 4)]);
        assert_eq!(heights(8, [Height::new(3, 50), Height::new(2, 4)]), [(2, 5), (7, 3)]);
        assert_eq!(heights(4, [Height::new(3, 5), Height::new(3, 4)]), [(2, 3), (5, 1)]);
        assert_eq!(heights(0, [Height::new(3, 5), Height::new(3, 4)]), [(2, 0), (2, 0)]);
    }
}
