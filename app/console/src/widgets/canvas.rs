//! Draws text, sections and typed lines. All drawing goes through a `Canvas`: it accepts only safe text, clips at its
//! area for every size of the terminal, and has the theme and the characters.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::style::{Color, Modifier, Style};
use wardroom_view::Capabilities;

use super::text::Text;
use super::{SafeText, line, strong, styled};
use crate::input::LineInput;
use crate::theme::{Theme, Tint, Tone, symbol};

/// The surface of one frame. `G` collects what its user has to know later about the places of things.
pub struct Canvas<'a, G> {
    buffer: &'a mut Buffer,
    pub theme: Theme,
    /// The position of the terminal's own cursor: the selected row or the focused field.
    pub cursor: Option<Position>,
    /// Whether the colours of states are left out, because the data is old.
    fades: bool,
    /// What the cluster can do. Tables leave out the columns that it cannot fill.
    pub capabilities: Capabilities,
    pub geometry: G,
}

impl<'a, G> Canvas<'a, G> {
    pub fn new(buffer: &'a mut Buffer, theme: Theme) -> Self
    where
        G: Default,
    {
        Self { buffer, theme, cursor: None, fades: false, capabilities: Capabilities::WARDROOM, geometry: G::default() }
    }

    pub fn fade(&mut self, fades: bool) {
        self.fades = fades;
    }

    /// Draws something that is current on a screen whose other data may be old.
    pub fn unfaded(&mut self, draw: impl FnOnce(&mut Self)) {
        let fades = std::mem::take(&mut self.fades);
        draw(self);
        self.fades = fades;
    }

    fn style(&self, tone: Tone) -> Style {
        let tone = match tone {
            Tone::Line | Tone::Heading | Tone::Key | Tone::Hit => tone,
            _ if self.fades => Tone::Dim,
            _ => tone,
        };
        self.theme.style(tone)
    }

    pub fn area(&self) -> Rect {
        *self.buffer.area()
    }

    /// Writes into at most `width` columns, and marks the end of a text that does not fit. Returns the column after the
    /// text.
    pub fn text(&mut self, (x, y): (u16, u16), width: u16, text: impl Into<Text>) -> u16 {
        let area = self.area();
        if y < area.y || y >= area.bottom() || x < area.x || x >= area.right() {
            return x;
        }
        let end = x.saturating_add(width).min(area.right());
        let mut at = x;
        for (text, tone) in text.into().0 {
            let room = end.saturating_sub(at);
            if room == 0 {
                break;
            }
            let text = text.cut(usize::from(room));
            // Text that is written over a rule or a border does not take its colour.
            let style =
                Style::new().fg(Color::Reset).remove_modifier(Modifier::DIM | Modifier::BOLD).patch(self.style(tone));
            at = self.buffer.set_stringn(at, y, text.as_str(), usize::from(room), style).0;
        }
        at
    }

    /// Writes each text on a row of its own, with a free column at both sides.
    pub fn lines(&mut self, area: Rect, lines: impl IntoIterator<Item = Text>) {
        for (y, line) in (area.y..area.bottom()).zip(lines) {
            self.text((area.x + 1, y), area.width.saturating_sub(2), line);
        }
    }

    /// Writes right-aligned within `width` columns. Returns the column where the text begins.
    pub fn right(&mut self, (x, y): (u16, u16), width: u16, text: impl Into<Text>) -> u16 {
        let text = text.into();
        let used = to_u16(text.width()).min(width);
        let from = x.saturating_add(width - used);
        self.text((from, y), used, text);
        from
    }

    /// Writes printable ASCII cell by cell, for secret text that must leave no copy on the heap. Other bytes become
    /// `?`.
    pub fn ascii(&mut self, (x, y): (u16, u16), width: u16, bytes: &[u8]) {
        let style = self.theme.style(Tone::Strong);
        for (x, byte) in (x..x.saturating_add(width)).zip(bytes) {
            let shown = if byte.is_ascii_graphic() { char::from(*byte) } else { '?' };
            if let Some(cell) = self.buffer.cell_mut((x, y)) {
                cell.set_char(shown).set_style(style);
            }
        }
    }

    /// Writes text over several rows, broken between words, with a free column at both sides. Returns the area below.
    pub fn paragraph(&mut self, area: Rect, text: impl Into<SafeText>, tone: Tone) -> Rect {
        let lines = wrap(text.into().as_str(), area.width.saturating_sub(2).into());
        let used = to_u16(lines.len());
        self.lines(area, lines.into_iter().map(|line| styled(line, tone)));
        below(area, used)
    }

    /// Highlights a part of a row, such as one sign. The terminal's cursor would hide it.
    pub fn highlight(&mut self, part: Rect) {
        self.buffer.set_style(part.intersection(self.area()), self.theme.selected());
    }

    /// Colours the background of a part. Old data has no colours.
    pub fn tint(&mut self, part: Rect, tint: Tint) {
        if !self.fades {
            self.buffer.set_style(part.intersection(self.area()), self.theme.tint(tint));
        }
    }

    /// Writes text on a tinted background, with a free cell at both sides. Returns the column after it.
    pub fn chip(&mut self, (x, y): (u16, u16), width: u16, text: Text, tint: Tint) -> u16 {
        let end = self.text((x, y), width, Text::from(" ") + text + " ".into());
        self.tint(Rect::new(x, y, end - x, 1), tint);
        end
    }

    pub fn select(&mut self, row: Rect) {
        let row = row.intersection(self.area());
        self.highlight(row);
        self.cursor = Some(row.as_position());
    }

    /// The part of the area below the last row on which anything is drawn.
    pub fn unused(&self, area: Rect) -> Rect {
        let area = area.intersection(self.area());
        let is_used = |row: &Rect| row.positions().any(|position| self.buffer[position].symbol() != " ");
        below(area, area.rows().rfind(is_used).map_or(0, |row| row.bottom() - area.y))
    }

    /// The places in the area at which this text is drawn. Compares cell by cell, so that a secret text on the screen
    /// leaves no copy on the heap.
    pub fn find(&self, area: Rect, text: &str) -> Vec<Rect> {
        let area = area.intersection(self.area());
        let width = to_u16(text.chars().count());
        let has_text = |place: &Rect| {
            let mut cells = place.positions().zip(text.chars());
            cells.all(|(position, character)| self.buffer[position].symbol().starts_with(character))
        };
        let places = area.positions().map(|at| Rect::new(at.x, at.y, width, 1));
        places.filter(|place| width > 0 && place.right() <= area.right()).filter(has_text).collect()
    }

    pub fn clear(&mut self, area: Rect) {
        let area = area.intersection(self.area());
        for position in area.positions() {
            self.buffer[position].reset();
        }
    }

    /// Draws a title with a thin rule and a note at its end. Returns the area below.
    pub fn section(&mut self, area: Rect, title: impl Into<SafeText>, note: Text, focused: bool) -> Rect {
        self.titled_section(area, strong(title), note, focused)
    }

    /// The same with a title of several tones.
    pub fn titled_section(&mut self, area: Rect, title: Text, note: Text, focused: bool) -> Rect {
        if area.height == 0 || area.width < 4 {
            return Rect { height: 0, ..area };
        }
        if focused {
            self.text((area.x, area.y), 1, styled(symbol::FOCUS.to_string(), Tone::Accent));
        }
        let room = area.width - 2;
        let at = self.text((area.x + 1, area.y), room, title + " ".into());
        let end = area.x + 1 + room;
        let note_width = to_u16(note.width());
        let note_from = if note_width == 0 { end } else { end.saturating_sub(note_width + 1).max(at) };
        let rule: String = std::iter::repeat_n(symbol::RULE, usize::from(note_from.saturating_sub(at))).collect();
        let at = self.text((at, area.y), note_from.saturating_sub(at), line(rule));
        if note_width > 0 {
            self.text((at + 1, area.y), end.saturating_sub(at + 1), note);
        }
        below(area, 1)
    }

    /// Draws a line that is being typed. If the line is too long, shows the part around the cursor.
    pub fn input(&mut self, (x, y): (u16, u16), width: u16, line: &LineInput, focused: bool) -> u16 {
        let (before, after) = line.parts();
        // Keep one column free for a cursor behind the last character.
        let head = SafeText::new(before).tail(usize::from(width.saturating_sub(1)));
        let cursor = self.text((x, y), width, head);
        let end = self.text((cursor, y), width.saturating_sub(cursor - x), after);
        if focused {
            self.cursor = Some(Position::new(cursor, y));
        }
        end
    }
}

/// A number of rows or columns, as positions on the screen are counted.
pub fn to_u16(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

/// The area without its first rows.
pub fn below(area: Rect, used: u16) -> Rect {
    let used = used.min(area.height);
    Rect { y: area.y + used, height: area.height - used, ..area }
}

/// Breaks text between words, so that no line is wider than `width` columns. A longer word keeps its own line.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in text.split_whitespace() {
        let needed = SafeText::new(word).width();
        if used > 0 && used + 1 + needed > width {
            lines.push(String::new());
            used = 0;
        }
        if let Some(line) = lines.last_mut() {
            if used > 0 {
                line.push(' ');
                used += 1;
            }
            line.push_str(word);
            used += needed;
        }
    }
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
            let inner = canvas.section(Rect::new(0, 0, 200, 100), "a title that is long", "note".into(), true);
            canvas.text((inner.x, inner.y), 500, "text");
            canvas.text((u16::MAX, u16::MAX), u16::MAX, "text");
            canvas.right((0, 0), u16::MAX, "right");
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
            let mut line = LineInput::with(text);
            for key in Key::script(keys) {
                line.input(key);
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
