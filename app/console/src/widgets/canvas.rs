//! Draws text, sections and input lines. All drawing goes through a `Canvas`, which accepts only safe text, clips
//! everything to the terminal's size, and applies the theme.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::style::{Color, Modifier, Style};
use wardroom_view::Capabilities;

use super::text::Text;
use super::{SafeText, line, strong, styled};
use crate::input::LineInput;
use crate::theme::{Theme, Tint, Tone, symbol};

/// The free column between an edge of an area and its text.
pub const MARGIN: u16 = 1;

/// The surface on which one frame of the console is drawn. While drawing, screens record in a value of type `G` where
/// they have put things, because the caller needs that layout afterwards.
pub struct Canvas<'a, G> {
    buffer: &'a mut Buffer,
    pub theme: Theme,
    /// The position of the terminal's own cursor: the selected row or the focused field.
    pub cursor: Option<Position>,
    /// Whether the data on the screen is out of date. If so, text is dimmed instead of having its usual colour, such as
    /// green for a healthy state.
    is_faded: bool,
    /// Whether dimmed text also shows the symbol for "unknown" in place of the one for "confirmed".
    pub doubts_faded_states: bool,
    /// The features that the connected cluster supports. Tables leave out columns that depend on a missing feature.
    pub capabilities: Capabilities,
    pub geometry: G,
}

impl<'a, G> Canvas<'a, G> {
    pub fn new(buffer: &'a mut Buffer, theme: Theme) -> Self
    where
        G: Default,
    {
        let (capabilities, geometry) = (Capabilities::WARDROOM, G::default());
        Self { buffer, theme, cursor: None, is_faded: false, doubts_faded_states: false, capabilities, geometry }
    }

    /// Sets whether the following drawing is dimmed, to show that its data is out of date.
    pub fn set_faded(&mut self, is_faded: bool) {
        self.is_faded = is_faded;
    }

    /// Runs `draw` with dimming turned off. This is for information that is up to date even when the rest of the screen
    /// is not.
    pub fn without_dimming(&mut self, draw: impl FnOnce(&mut Self)) {
        let was_faded = std::mem::take(&mut self.is_faded);
        draw(self);
        self.is_faded = was_faded;
    }

    /// Fills `area` around `front` with a dimmed drawing. Its cursor and layout are dropped, so it takes no input.
    pub fn draw_behind(&mut self, area: Rect, front: Rect, draw: impl FnOnce(&mut Canvas<'_, G>))
    where
        G: Default,
    {
        let mut behind = Buffer::empty(self.area());
        draw(&mut Canvas { capabilities: self.capabilities, ..Canvas::new(&mut behind, self.theme) });
        for position in area.intersection(self.area()).positions().filter(|position| !front.contains(*position)) {
            self.buffer[position].set_symbol(behind[position].symbol()).set_style(self.theme.style(Tone::Line));
        }
    }

    fn style(&self, tone: Tone) -> Style {
        let never_fades = matches!(tone, Tone::Line | Tone::Heading | Tone::Key | Tone::Hit);
        if self.is_faded && !never_fades { self.theme.style(Tone::Dim) } else { self.theme.style(tone) }
    }

    pub fn area(&self) -> Rect {
        *self.buffer.area()
    }

    /// Writes text at `(x, y)`, using at most `width` columns. Text that does not fit is cut and ends with an ellipsis.
    /// Returns the x coordinate just after the text.
    pub fn text(&mut self, (x, y): (u16, u16), width: u16, text: impl Into<Text>) -> u16 {
        let area = self.area();
        if y < area.y || y >= area.bottom() || x < area.x || x >= area.right() {
            return x;
        }

        let end_x = x.saturating_add(width).min(area.right());
        let mut next_x = x;
        for (part, tone) in text.into().0 {
            let space = usize::from(end_x.saturating_sub(next_x));
            if space == 0 {
                break;
            }
            let mut part = part.cut(space);
            if tone == Tone::Good && self.is_faded && self.doubts_faded_states {
                part = SafeText::new(&part.as_str().replace(symbol::GOOD, symbol::UNKNOWN));
            }
            // Reset the style first, so that text that is written over a rule or a border does not inherit its colour.
            let reset_style = Style::new().fg(Color::Reset).remove_modifier(Modifier::DIM | Modifier::BOLD);
            let style = reset_style.patch(self.style(tone));
            (next_x, _) = self.buffer.set_stringn(next_x, y, part.as_str(), space, style);
        }
        next_x
    }

    /// Writes each text on a row of its own, with a margin of one column on both sides.
    pub fn lines(&mut self, area: Rect, lines: impl IntoIterator<Item = Text>) {
        for (y, line) in (area.y..area.bottom()).zip(lines) {
            self.text((area.x + MARGIN, y), area.width.saturating_sub(2 * MARGIN), line);
        }
    }

    /// Writes right-aligned within `width` columns. Returns the column where the text begins.
    pub fn text_right_aligned(&mut self, (x, y): (u16, u16), width: u16, text: impl Into<Text>) -> u16 {
        let text = text.into();
        let text_width = to_u16(text.width()).min(width);
        let start_x = x.saturating_add(width - text_width);
        self.text((start_x, y), text_width, text);
        start_x
    }

    /// Writes secret text, such as a key, directly into the screen's cells, so that no temporary string with a copy of
    /// it is left on the heap. A byte that is not a visible ASCII character is drawn as `?`.
    pub fn secret_ascii(&mut self, (x, y): (u16, u16), width: u16, bytes: &[u8]) {
        let style = self.theme.style(Tone::Strong);
        for (x, byte) in (x..x.saturating_add(width)).zip(bytes) {
            let character = if byte.is_ascii_graphic() { char::from(*byte) } else { '?' };
            if let Some(cell) = self.buffer.cell_mut((x, y)) {
                cell.set_char(character).set_style(style);
            }
        }
    }

    /// Writes word-wrapped text, with a margin of one column on both sides. Returns the area below the text.
    pub fn paragraph(&mut self, area: Rect, text: impl Into<SafeText>, tone: Tone) -> Rect {
        let lines = wrap(text.into().as_str(), area.width.saturating_sub(2 * MARGIN).into());
        let height = to_u16(lines.len());
        self.lines(area, lines.into_iter().map(|line| styled(line, tone)));
        below(area, height)
    }

    /// Highlights a part of a row, such as one symbol. The terminal's cursor is not moved there, because the cursor
    /// would hide the symbol.
    pub fn highlight(&mut self, part: Rect) {
        self.buffer.set_style(part.intersection(self.area()), self.theme.selected());
    }

    /// Colours the background of an area. Does nothing while the screen is dimmed because its data is out of date.
    pub fn tint(&mut self, part: Rect, tint: Tint) {
        if !self.is_faded {
            self.buffer.set_style(part.intersection(self.area()), self.theme.tint(tint));
        }
    }

    /// Writes text on a tinted background, with one space on both sides. Returns the column after it.
    pub fn chip(&mut self, (x, y): (u16, u16), width: u16, text: Text, tint: Tint) -> u16 {
        let end = self.text((x, y), width, Text::from(" ") + text + " ".into());
        self.tint(Rect::new(x, y, end - x, 1), tint);
        end
    }

    /// Highlights the selected row, and puts the terminal's cursor at its start.
    pub fn select(&mut self, row: Rect) {
        let row = row.intersection(self.area());
        self.highlight(row);
        self.cursor = Some(row.as_position());
    }

    /// The part of the area below the last row on which anything is drawn.
    pub fn unused_area(&self, area: Rect) -> Rect {
        let area = area.intersection(self.area());
        let used_height = match area.rows().rfind(|row| !self.is_blank(*row)) {
            Some(last_used_row) => last_used_row.bottom() - area.y,
            None => 0,
        };
        below(area, used_height)
    }

    fn is_blank(&self, area: Rect) -> bool {
        area.positions().all(|position| self.buffer[position].symbol() == " ")
    }

    /// Returns every location within the area at which this text is drawn.
    pub fn find(&self, area: Rect, text: &str) -> Vec<Rect> {
        let area = area.intersection(self.area());
        let width = to_u16(text.chars().count());
        if width == 0 {
            return Vec::new();
        }
        area.positions()
            .map(|start| Rect::new(start.x, start.y, width, 1))
            .filter(|candidate| candidate.right() <= area.right() && self.shows_text(*candidate, text))
            .collect()
    }

    /// Whether these cells show this text. Compares cell by cell, so that no secret is copied to the heap.
    fn shows_text(&self, cells: Rect, text: &str) -> bool {
        let mut expected_cells = cells.positions().zip(text.chars());
        expected_cells.all(|(position, character)| self.buffer[position].symbol().starts_with(character))
    }

    pub fn clear(&mut self, area: Rect) {
        let area = area.intersection(self.area());
        for position in area.positions() {
            self.buffer[position].reset();
        }
    }

    /// Draws the heading of a section in the first row of `area`: the title, a horizontal line, and the note at the
    /// right end. Returns the area below the heading.
    pub fn section(&mut self, area: Rect, title: impl Into<SafeText>, note: Text) -> Rect {
        self.focusable_section(area, strong(title), note, false)
    }

    /// Like [`Self::section`], but for a section that always has the focus.
    pub fn focused_section(&mut self, area: Rect, title: impl Into<SafeText>, note: Text) -> Rect {
        self.focusable_section(area, strong(title), note, true)
    }

    /// Like [`Self::section`], but puts a marker into the left margin if the section has the focus. The caller styles
    /// the title.
    pub fn focusable_section(&mut self, area: Rect, title: Text, note: Text, has_focus: bool) -> Rect {
        const MIN_WIDTH: u16 = 4;
        const GAP_BEFORE_NOTE: u16 = 1;

        if area.height == 0 || area.width < MIN_WIDTH {
            return Rect { height: 0, ..area };
        }
        if has_focus {
            self.text((area.x, area.y), MARGIN, styled(symbol::FOCUS.to_string(), Tone::Accent));
        }

        let title_x = area.x + MARGIN;
        let end_x = area.right() - MARGIN;
        let title_end = self.text((title_x, area.y), end_x - title_x, title + " ".into());

        // The rule fills the space between the title and the note.
        let note_width = to_u16(note.width());
        let rule_limit = if note_width == 0 { end_x } else { end_x.saturating_sub(note_width + GAP_BEFORE_NOTE) };
        let rule_width = rule_limit.saturating_sub(title_end);
        let rule: String = std::iter::repeat_n(symbol::RULE, usize::from(rule_width)).collect();
        let rule_end = self.text((title_end, area.y), rule_width, line(rule));

        if note_width > 0 {
            let note_x = rule_end + GAP_BEFORE_NOTE;
            self.text((note_x, area.y), end_x.saturating_sub(note_x), note);
        }
        below(area, 1)
    }

    /// Draws a one-line text field, and returns the x coordinate just after its text. If the text is too long, the part
    /// around its cursor is shown. If the field has the focus, the terminal's cursor is moved there.
    pub fn input(&mut self, (x, y): (u16, u16), width: u16, line: &LineInput, has_focus: bool) -> u16 {
        let (before, after) = line.split_at_cursor();
        // Keep one column free for a cursor after the last character.
        let head = SafeText::new(before).tail(usize::from(width.saturating_sub(1)));
        let cursor_x = self.text((x, y), width, head);
        let head_width = cursor_x - x;
        let end = self.text((cursor_x, y), width.saturating_sub(head_width), after);
        if has_focus {
            self.cursor = Some(Position::new(cursor_x, y));
        }
        end
    }
}

/// Converts a number of rows or columns to the type of screen coordinates. A number that is too large saturates.
pub fn to_u16(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

/// Returns the area without its first `rows` rows.
pub fn below(area: Rect, rows: u16) -> Rect {
    let rows = rows.min(area.height);
    Rect { y: area.y + rows, height: area.height - rows, ..area }
}

/// Breaks text between words, so that no line is wider than `width` columns. A longer word keeps its own line.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    let mut line_width = 0;
    for word in text.split_whitespace() {
        let word_width = SafeText::new(word).width();
        if line_width > 0 && line_width + 1 + word_width > width {
            lines.push(std::mem::take(&mut line));
            line_width = 0;
        }
        if line_width > 0 {
            line.push(' ');
            line_width += 1;
        }
        line.push_str(word);
        line_width += word_width;
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::key::Key;

    #[test]
    fn a_canvas_clips_at_any_size() {
        for (width, height) in [(0, 0), (1, 1), (3, 2), (20, 3)] {
            let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
            let mut canvas = Canvas::<()>::new(&mut buffer, Theme::default());
            let inner = canvas.focused_section(Rect::new(0, 0, 200, 100), "a title that is long", "note".into());
            canvas.text((inner.x, inner.y), 500, "text");
            canvas.text((u16::MAX, u16::MAX), u16::MAX, "text");
            canvas.text_right_aligned((0, 0), u16::MAX, "right");
            canvas.select(Rect::new(5, 5, 100, 100));
        }
    }

    #[test]
    fn words_are_broken_at_the_width() {
        assert_eq!(wrap("one two three", 7), ["one two", "three"]);
        assert_eq!(wrap("unbreakable", 4), ["unbreakable"]);
        assert_eq!(wrap("", 4), [""]);
    }

    #[test]
    fn the_cursor_of_a_line_is_always_in_view() {
        for (text, keys, shown, at) in
            [("abc", "<left>", "abc", 2), ("abcdefgh", "", "defgh", 5), ("abcdefgh", "<home>", "abcde…", 0)]
        {
            let mut line = LineInput::with_text(text);
            for key in Key::script(keys) {
                line.handle_key(key);
            }
            let mut buffer = Buffer::empty(Rect::new(0, 0, 8, 1));
            let mut canvas = Canvas::<()>::new(&mut buffer, Theme::default());
            canvas.input((0, 0), 6, &line, true);
            assert_eq!(canvas.cursor, Some(Position::new(at, 0)));
            let cells = buffer.content().iter().map(ratatui::buffer::Cell::symbol);
            assert_eq!(cells.collect::<String>().trim_end(), shown);
        }
    }
}
