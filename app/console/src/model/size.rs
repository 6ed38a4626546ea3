//! Defines the sizes of the terminal at which the layout changes.

use ratatui::layout::Size;

/// Minimum size of the terminal. On a smaller one the console shows only a message, and ignores keys.
pub const MIN_TERMINAL_SIZE: Size = Size { width: 40, height: 10 };

/// The minimum terminal width at which a screen puts two panes side by side.
pub const WIDE: u16 = 110;
/// Minimum width for a list with the details of its selected row beside it.
pub const WIDEST: u16 = 140;

/// Minimum width for showing a lesson beside the screen.
pub const LESSON_AT_SIDE_MIN_WIDTH: u16 = 110;
/// The width of the lesson panel when it is beside the screen, including a margin of two columns.
pub const LESSON_WIDTH: u16 = 43;

/// Returns how many of the `width` columns a screen's lists get. If `width` is at least `WIDEST`, that is about 55%,
/// and the rest is for the details of the selected row. On a narrower screen, the lists get all columns.
pub fn lists_width(width: u16) -> u16 {
    if width >= WIDEST { width / 20 * 11 } else { width }
}
