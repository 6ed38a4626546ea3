//! Defines the sizes of the terminal at which the layout changes.

use ratatui::layout::Size;

/// Minimum size of the terminal. On a smaller one the console shows only a message, and ignores keys.
pub const MIN_TERMINAL_SIZE: Size = Size { width: 40, height: 10 };

/// Minimum width for two parts side by side.
pub const WIDE: u16 = 110;
/// Minimum width for a list with the page of its selected row beside it.
pub const WIDEST: u16 = 140;

/// From this width on, the lesson stands beside the screen.
pub const LESSON_AT_SIDE_FROM: u16 = 110;
/// The columns beside the screen, with two of air.
pub const LESSON_WIDTH: u16 = 43;

/// The width that the lists of a screen get.
pub fn left_width(width: u16) -> u16 {
    if width >= WIDEST { width / 20 * 11 } else { width }
}
