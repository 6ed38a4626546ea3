//! Represents one line of text whose parts have different tones, and draws the charts that fit into one line.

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

/// An explanation that names a key after its colon: `no secrets yet: press n to create one`.
pub fn hint(text: &str) -> Text {
    let parts = text.split_once(": press ").and_then(|(state, advice)| Some((state, advice.split_once(' ')?)));
    match parts {
        Some((state, (name, effect))) if name.len() == 1 => {
            dim(format!("{state}: press ")) + key(name) + dim(format!(" {effect}"))
        }
        _ => dim(text),
    }
}

impl Text {
    pub fn width(&self) -> usize {
        self.0.iter().map(|(text, _)| text.width()).sum()
    }

    /// The same text in the tone of explanations, for what is not known to be true any more.
    pub fn dimmed(self) -> Self {
        Self(self.0.into_iter().map(|(text, _)| (text, Tone::Dim)).collect())
    }

    /// The text without its tones.
    pub fn string(&self) -> String {
        self.0.iter().map(|(text, _)| text.as_str()).collect()
    }

    /// Whether the text contains `search`, which is in lower case.
    pub fn has(&self, search: &str) -> bool {
        !search.is_empty() && self.string().to_ascii_lowercase().contains(search)
    }

    /// Marks every place where the text has `search`, which is in lower case.
    pub fn marked(self, search: &str) -> Self {
        if search.is_empty() {
            return self;
        }
        let mut marked = Self::default();
        for (text, tone) in self.0 {
            let lower = text.as_str().to_ascii_lowercase();
            let mut at = 0;
            while let Some(found) = lower[at..].find(search) {
                let from = at + found;
                let to = at + found + search.len();
                marked.0.extend([(text.part(at, from), tone), (text.part(from, to), Tone::Hit)]);
                at = to;
            }
            marked.0.push((text.part(at, lower.len()), tone));
        }
        marked
    }

    /// The text without its first characters.
    pub fn scrolled(mut self, mut characters: usize) -> Self {
        for (text, _) in &mut self.0 {
            let whole = text.as_str();
            let start = whole.char_indices().nth(characters).map_or(whole.len(), |(at, _)| at);
            characters = characters.saturating_sub(whole.chars().count());
            *text = text.part(start, whole.len());
        }
        self
    }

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

/// Returns how many cells of a bar `part` of `whole` fills. Only 0 gives an empty bar, and only the whole a full one.
fn filled(part: u64, whole: u64, width: usize) -> usize {
    if whole == 0 || width == 0 {
        return 0;
    }
    let exact = u128::from(part.min(whole)) * width as u128 / u128::from(whole);
    let filled = usize::try_from(exact).unwrap_or(width);
    if part > 0 && filled == 0 { 1 } else { filled }
}

/// `part` of `whole` as a thin bar.
pub fn bar(part: u64, whole: u64, width: usize, tone: Tone) -> Text {
    bar_with_pending(part, 0, whole, width, tone)
}

/// The same, followed by dashes for what is almost done.
pub fn bar_with_pending(part: u64, pending: u64, whole: u64, width: usize, tone: Tone) -> Text {
    let full = filled(part, whole, width);
    let begun = filled(part.saturating_add(pending), whole, width);
    let cells = |glyph: char, count: usize| std::iter::repeat_n(glyph, count).collect::<String>();
    styled(cells(symbol::FULL, full) + &cells(symbol::BROKEN_RULE, begun - full), tone)
        + line(cells(symbol::EMPTY, width - begun))
}

/// Counts as a row of small bars, the highest one full. A time about which nothing is known stays empty.
pub fn spark(counts: &[Option<u32>], tone: Tone) -> Text {
    let most = counts.iter().flatten().max().copied().unwrap_or(0);
    let bar = |count: &Option<u32>| match count {
        None => ' ',
        Some(count) => symbol::LEVELS[(count * 7).div_ceil(most.max(1)).min(7) as usize],
    };
    let bars: String = counts.iter().map(bar).collect();
    styled(bars, if most == 0 { Tone::Line } else { tone })
}

/// Some things that are in the same state, and the symbol for one of them.
pub struct Dots {
    pub count: usize,
    pub symbol: &'static str,
    pub tone: Tone,
}

/// One symbol for each thing. More than `most` things share that many symbols, and their number follows. A state never
/// loses its last symbol.
pub fn dots(groups: &[Dots], most: usize) -> Text {
    let all: usize = groups.iter().map(|group| group.count).sum();
    let mut shown: Vec<usize> = groups.iter().map(|group| group.count).collect();
    if all > most {
        shown = shown.into_iter().map(|count| (count * most).div_ceil(all)).collect();
        let surplus = shown.iter().sum::<usize>() - most;
        if let Some(largest) = shown.iter_mut().max() {
            *largest = largest.saturating_sub(surplus).max(1);
        }
    }
    let mut text = Text::default();
    for (group, count) in groups.iter().zip(shown) {
        text = text + styled(group.symbol.repeat(count), group.tone);
    }
    if all > most { text + plain(format!(" {}", wardroom_view::format::number(all))) } else { text }
}

/// One line of a time line. What is drawn later covers what was drawn before.
pub struct Track {
    period: Range<i64>,
    cells: Vec<(char, Tone)>,
}

impl Track {
    pub fn new(period: Range<i64>, width: usize) -> Self {
        let width = if period.is_empty() { 0 } else { width };
        Self { period, cells: vec![(' ', Tone::Plain); width] }
    }

    /// The cell of a time. Times outside the period are at its ends.
    pub fn place(&self, at_ms: i64) -> usize {
        let Range { start, end } = self.period;
        let Some(last) = self.cells.len().checked_sub(1) else { return 0 };
        let share = i128::from(at_ms.clamp(start, end) - start) * last as i128 / i128::from(end - start);
        usize::try_from(share).unwrap_or(0)
    }

    pub fn fill(&mut self, times: Range<i64>, glyph: char, tone: Tone) {
        let first = self.place(times.start);
        let last = self.place(times.end).max(first);
        if let Some(cells) = self.cells.get_mut(first..=last) {
            cells.fill((glyph, tone));
        }
    }

    /// Draws a bar from `start` to `end`, or to now if it has no end.
    pub fn span(&mut self, start: i64, end: Option<i64>, tone: Tone) {
        let last = end.unwrap_or(self.period.end).max(start);
        self.fill(start..last, symbol::FULL, tone);
        self.fill(last..last, if end.is_some() { symbol::END } else { symbol::NOW }, tone);
    }

    /// Draws a symbol, unless its time is before the period.
    pub fn mark(&mut self, at_ms: i64, symbol: &str, tone: Tone) {
        if let Some(glyph) = symbol.chars().next()
            && at_ms >= self.period.start
        {
            self.fill(at_ms..at_ms, glyph, tone);
        }
    }

    pub fn text(&self) -> Text {
        let mut text = Text::default();
        for run in self.cells.chunk_by(|a, b| a.1 == b.1) {
            text = text + styled(run.iter().map(|(glyph, _)| glyph).collect::<String>(), run[0].1);
        }
        text
    }
}

/// Draws a time span on a time line, from `start` to `end`, or to now if it has no end. The whole line covers
/// `timeline`.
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
        let drawn = |part, whole, width| bar(part, whole, width, Tone::Good).string();
        assert_eq!(drawn(5, 10, 10), "━━━━━─────");
        assert_eq!(bar_with_pending(2, 3, 10, 10, Tone::Good).string(), "━━╌╌╌─────");
        assert_eq!(drawn(1, 1000, 10), "━─────────");
        assert_eq!(drawn(999, 1000, 10), "━━━━━━━━━─");
        assert_eq!((drawn(0, 0, 4), drawn(9, 3, 4)), ("────".to_owned(), "━━━━".to_owned()));
    }

    #[test]
    fn many_dots_keep_the_one_that_differs() {
        let drawn = |failed, well| {
            let failed = Dots { count: failed, symbol: symbol::BAD, tone: Tone::Bad };
            dots(&[failed, Dots { count: well, symbol: symbol::GOOD, tone: Tone::Good }], 5).string()
        };
        assert_eq!(drawn(1, 2), "✕●●");
        assert_eq!(drawn(1, 1999), "✕●●●● 2,000");
        assert_eq!(drawn(0, 0), "");
    }

    #[test]
    fn searched_text_is_marked() {
        let parts = (plain("ERROR db: Timeout!") + dim(" timeout")).marked("timeout").0;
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
        let drawn = |counts: &[Option<u32>]| spark(counts, Tone::Bad).string();
        assert_eq!(drawn(&[None, Some(0), Some(1), Some(50), Some(100)]), " ▁▂▅█");
        assert_eq!(drawn(&[Some(0), Some(0)]), "▁▁");
    }

    #[test]
    fn spans_start_and_end_in_proportion() {
        let drawn = |time, start, end, width| span(time, start, end, width, Tone::Good).string();
        assert_eq!(drawn(0..9, 0, Some(4), 10), "━━━━╸     ");
        assert_eq!(drawn(0..9, 5, None, 10), "     ━━━━▶");
        assert_eq!(drawn(0..9, -5, Some(90), 3), "━━╸");
        assert_eq!(drawn(5..5, 5, None, 3), "");
    }
}
