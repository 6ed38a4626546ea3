//! Defines the sizes of the terminal at which the layout changes.

use ratatui::layout::Size;

/// Minimum size of the terminal. On a smaller one the console shows only a message, and ignores keys.
pub const MIN_TERMINAL_SIZE: Size = Size { width: 40, height: 10 };

/// Minimum width for two parts side by side.
pub const WIDE: u16 = 110;
/// Minimum width for a list with the details of its selected row beside it.
pub const WIDEST: u16 = 140;

/// Minimum width for showing a lesson beside the screen.
pub const LESSON_AT_SIDE_MIN_WIDTH: u16 = 110;
/// The width of a lesson beside the screen, including a margin of two columns.
pub const LESSON_WIDTH: u16 = 43;

/// Returns the width of a screen's lists. On a very wide screen they get 55%, and the details get the rest.
pub fn lists_width(width: u16) -> u16 {
    if width >= WIDEST { width / 20 * 11 } else { width }
}
