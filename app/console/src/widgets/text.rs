//! Defines `Text`, one line of text whose parts have different tones (colours), and small charts that fit into one
//! line.

use std::ops::{Add, Range};

use super::SafeText;
use crate::theme::{Tone, symbol};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text(pub Vec<(SafeText, Tone)>);

pub fn styled(text: impl Into<SafeText>, tone: Tone) -> Text {
    Text(vec![(text.into(), tone)])
}

macro_rules! tones {
    ($($name:ident $tone:ident),*) => {
        $(pub fn $name(text: impl Into<SafeText>) -> Text { styled(text, Tone::$tone) })*
    };
}
tones!(plain Plain, strong Strong, dim Dim, heading Heading, line Line, accent Accent, key Key, good Good,
       warning Warning, bad Bad);

/// Says why there is nothing to show, and may suggest a key, as in `no secrets yet: press n to create one`.
#[derive(Clone, Copy, Debug)]
pub struct Hint {
    situation: &'static str,
    /// The key to press and its purpose, such as `to create one`.
    advice: Option<(char, &'static str)>,
}

impl Hint {
    pub fn new(situation: &'static str) -> Self {
        Self { situation, advice: None }
    }

    pub fn with_key(situation: &'static str, key: char, purpose: &'static str) -> Self {
        Self { situation, advice: Some((key, purpose)) }
    }

    /// Returns the hint as dimmed text, with the key highlighted.
    pub fn styled(self) -> Text {
        let Some((letter, purpose)) = self.advice else { return dim(self.situation) };
        dim(format!("{}: press ", self.situation)) + key(letter.to_string()) + dim(format!(" {purpose}"))
    }
}

impl Text {
    pub fn width(&self) -> usize {
        self.0.iter().map(|(text, _)| text.width()).sum()
    }

    /// Returns the same text in the dim tone, for information that may be out of date.
    pub fn dimmed(self) -> Self {
        Self(self.0.into_iter().map(|(text, _)| (text, Tone::Dim)).collect())
    }

    /// The text without its tones.
    pub fn to_plain_string(&self) -> String {
        self.0.iter().map(|(text, _)| text.as_str()).collect()
    }

    /// Whether the text contains `search`, which must be in lower case. An empty search matches nothing.
    pub fn matches_search(&self, search: &str) -> bool {
        !search.is_empty() && self.to_plain_string().to_ascii_lowercase().contains(search)
    }

    /// Highlights every occurrence of `search`, which must be in lower case.
    pub fn highlight_matches(self, search: &str) -> Self {
        if search.is_empty() {
            return self;
        }
        let mut parts = Vec::new();
        for (text, tone) in self.0 {
            let lowercase = text.as_str().to_ascii_lowercase();
            let mut previous_end = 0;
            for (start, _) in lowercase.match_indices(search) {
                let end = start + search.len();
                parts.push((text.slice(previous_end, start), tone));
                parts.push((text.slice(start, end), Tone::Hit));
                previous_end = end;
            }
            parts.push((text.slice(previous_end, lowercase.len()), tone));
        }
        Self(parts)
    }

    /// Removes the first `count` characters, as scrolling to the right does.
    pub fn skip_characters(mut self, mut count: usize) -> Self {
        for (text, _) in &mut self.0 {
            let whole_part = text.as_str();
            let start = match whole_part.char_indices().nth(count) {
                Some((offset, _)) => offset,
                None => whole_part.len(),
            };
            count = count.saturating_sub(whole_part.chars().count());
            *text = text.slice(start, whole_part.len());
        }
        self
    }

    /// Appends spaces until the text is `width` columns wide.
    pub fn padded(self, width: usize) -> Self {
        let missing = width.saturating_sub(self.width());
        self + plain(" ".repeat(missing))
    }
}

impl Add for Text {
    type Output = Self;

    fn add(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }
}

impl<T: Into<SafeText>> From<T> for Text {
    fn from(text: T) -> Self {
        plain(text)
    }
}

/// Returns how many cells to fill in a progress bar that is `width` cells wide and shows `part` out of `whole`.
///
/// The result is rounded down, so that unfinished work does not look complete, but any progress fills at least one
/// cell.
fn filled_cells(part: u64, whole: u64, width: usize) -> usize {
    if whole == 0 || width == 0 {
        return 0;
    }
    let rounded_down = u128::from(part.min(whole)) * width as u128 / u128::from(whole);
    let cells = usize::try_from(rounded_down).unwrap_or(width);
    if part > 0 && cells == 0 { 1 } else { cells }
}

/// Returns a thin progress bar that shows `part` of `whole`.
pub fn bar(part: u64, whole: u64, width: usize, tone: Tone) -> Text {
    let filled = filled_cells(part, whole, width);
    styled(repeat(symbol::FULL, filled), tone) + line(repeat(symbol::EMPTY, width - filled))
}

fn repeat(glyph: char, count: usize) -> String {
    std::iter::repeat_n(glyph, count).collect()
}

/// Returns a sparkline with one bar for each count, scaled so that the highest bar is full. `None` leaves a blank.
pub fn sparkline(counts: &[Option<u32>], tone: Tone) -> Text {
    /// The index of the full bar in `symbol::LEVELS`.
    const TOP_LEVEL: u32 = 7;

    let highest = counts.iter().flatten().max().copied().unwrap_or(0);
    let bars: String = counts
        .iter()
        .map(|count| match count {
            None => ' ',
            Some(count) => symbol::LEVELS[(count * TOP_LEVEL).div_ceil(highest.max(1)).min(TOP_LEVEL) as usize],
        })
        .collect();
    styled(bars, if highest == 0 { Tone::Line } else { tone })
}

/// A group of items in the same state, such as all failed tasks. [`dots`] draws the symbol once for each item.
pub struct Dots {
    pub count: usize,
    pub symbol: &'static str,
    pub tone: Tone,
}

/// Returns one symbol for each item, such as `●●●○` for four tasks.
///
/// If there are more than `symbols_max` items, each group gets a proportional share of the symbols, and the total
/// follows as a number. A group that has items always keeps at least one symbol.
pub fn dots(groups: &[Dots], symbols_max: usize) -> Text {
    let total: usize = groups.iter().map(|group| group.count).sum();
    let mut symbol_counts: Vec<usize> = groups.iter().map(|group| group.count).collect();
    if total > symbols_max {
        for count in &mut symbol_counts {
            *count = (*count * symbols_max).div_ceil(total);
        }
        // Rounding up may give too many symbols, so take the surplus from the largest group.
        let surplus = symbol_counts.iter().sum::<usize>() - symbols_max;
        if let Some(largest) = symbol_counts.iter_mut().max() {
            *largest = largest.saturating_sub(surplus).max(1);
        }
    }

    let mut text = Text::default();
    for (group, count) in groups.iter().zip(symbol_counts) {
        text = text + styled(group.symbol.repeat(count), group.tone);
    }
    if total > symbols_max { text + plain(format!(" {}", wardroom_view::format::number(total))) } else { text }
}

/// One row of a time line chart. It maps a period of time onto a row of character cells, and whatever is drawn later
/// overwrites what was drawn before.
pub struct Track {
    period: Range<i64>,
    cells: Vec<(char, Tone)>,
}

impl Track {
    pub fn new(period: Range<i64>, width: usize) -> Self {
        let width = if period.is_empty() { 0 } else { width };
        Self { period, cells: vec![(' ', Tone::Plain); width] }
    }

    /// Returns the index of the cell that shows this time. A time outside the period gets the first or the last cell.
    pub fn cell_index(&self, at_ms: i64) -> usize {
        let Range { start, end } = self.period;
        let Some(last_index) = self.cells.len().checked_sub(1) else { return 0 };
        let elapsed_ms = at_ms.clamp(start, end) - start;
        let index = i128::from(elapsed_ms) * last_index as i128 / i128::from(end - start);
        usize::try_from(index).unwrap_or(0)
    }

    /// Draws the glyph into every cell from the start of `times` to its end, including both.
    pub fn fill(&mut self, times: Range<i64>, glyph: char, tone: Tone) {
        let first = self.cell_index(times.start);
        let last = self.cell_index(times.end).max(first);
        if let Some(cells) = self.cells.get_mut(first..=last) {
            cells.fill((glyph, tone));
        }
    }

    /// Draws a bar from the time `start` to the time `end`, or to the right edge if `end` is `None`. Its last cell
    /// shows whether it has ended or is still going on.
    pub fn span(&mut self, start: i64, end: Option<i64>, tone: Tone) {
        let last = end.unwrap_or(self.period.end).max(start);
        self.fill(start..last, symbol::FULL, tone);
        self.fill(last..last, if end.is_some() { symbol::END } else { symbol::NOW }, tone);
    }

    /// Draws a symbol in the cell for the time `at_ms`. Does nothing if that time is before the start of the time line.
    pub fn mark(&mut self, at_ms: i64, symbol: &str, tone: Tone) {
        if let Some(glyph) = symbol.chars().next()
            && at_ms >= self.period.start
        {
            self.fill(at_ms..at_ms, glyph, tone);
        }
    }

    /// Converts the cells to text, with one part for each run of cells that have the same tone.
    pub fn text(&self) -> Text {
        let mut text = Text::default();
        for run in self.cells.chunk_by(|(_, tone), (_, next_tone)| tone == next_tone) {
            let (_, tone) = run[0];
            let glyphs: String = run.iter().map(|(glyph, _)| glyph).collect();
            text = text + styled(glyphs, tone);
        }
        text
    }
}

/// Returns a time line of `width` cells that covers the period `timeline`, with a single bar on it. The bar runs from
/// `start` to `end`, or to the right edge if `end` is `None`.
pub fn span(timeline: Range<i64>, start: i64, end: Option<i64>, width: usize, tone: Tone) -> Text {
    let mut track = Track::new(timeline, width);
    track.span(start, end, tone);
    track.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_empty_only_at_zero_and_full_only_at_the_end() {
        let drawn = |part, whole, width| bar(part, whole, width, Tone::Good).to_plain_string();
        assert_eq!(drawn(5, 10, 10), "━━━━━─────");
        assert_eq!(drawn(1, 1000, 10), "━─────────");
        assert_eq!(drawn(999, 1000, 10), "━━━━━━━━━─");
        assert_eq!((drawn(0, 0, 4), drawn(9, 3, 4)), ("────".to_owned(), "━━━━".to_owned()));
    }

    #[test]
    fn many_dots_keep_the_one_that_differs() {
        let drawn = |failed, well| {
            let failed = Dots { count: failed, symbol: symbol::BAD, tone: Tone::Bad };
            dots(&[failed, Dots { count: well, symbol: symbol::GOOD, tone: Tone::Good }], 5).to_plain_string()
        };
        assert_eq!(drawn(1, 2), "✕●●");
        assert_eq!(drawn(1, 1999), "✕●●●● 2,000");
        assert_eq!(drawn(0, 0), "");
    }

    #[test]
    fn searched_text_is_marked() {
        let parts = (plain("ERROR db: Timeout!") + dim(" timeout")).highlight_matches("timeout").0;
        let parts = parts.into_iter().filter(|(part, _)| part.width() > 0);
        let parts: Vec<(String, Tone)> = parts.map(|(part, tone)| (part.as_str().to_owned(), tone)).collect();
        let expected = [
            ("ERROR db: ", Tone::Plain),
            ("Timeout", Tone::Hit),
            ("!", Tone::Plain),
            (" ", Tone::Dim),
            ("timeout", Tone::Hit),
        ];
        assert_eq!(parts, expected.map(|(part, tone)| (part.to_owned(), tone)));
    }

    #[test]
    fn counts_are_bars_in_proportion() {
        let drawn = |counts: &[Option<u32>]| sparkline(counts, Tone::Bad).to_plain_string();
        assert_eq!(drawn(&[None, Some(0), Some(1), Some(50), Some(100)]), " ▁▂▅█");
        assert_eq!(drawn(&[Some(0), Some(0)]), "▁▁");
    }

    #[test]
    fn spans_start_and_end_in_proportion() {
        let drawn = |time, start, end, width| span(time, start, end, width, Tone::Good).to_plain_string();
        assert_eq!(drawn(0..9, 0, Some(4), 10), "━━━━╸     ");
        assert_eq!(drawn(0..9, 5, None, 10), "     ━━━━▶");
        assert_eq!(drawn(0..9, -5, Some(90), 3), "━━╸");
        assert_eq!(drawn(5..5, 5, None, 3), "");
    }
}
