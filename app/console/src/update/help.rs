//! Opens the help, which the table of keys provides.

use crate::keymap::{self, Action, Binding, Offer};
use crate::model::overlay::TextPage;
use crate::model::{Model, Overlay};
use crate::rows::details::wrapped;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, key as key_text, plain, strong, styled};

/// A section of the help.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    Change,
    Look,
    Find,
    Move,
}

impl Group {
    fn title(self) -> &'static str {
        match self {
            Self::Change => "Change the cluster",
            Self::Look => "Inspect",
            Self::Find => "Find, sort and mark",
            Self::Move => "Move",
        }
    }
}

/// `None` for a key that needs no line of its own.
fn group(binding: &Binding) -> Option<Group> {
    Some(match binding.action {
        _ if binding.writes => Group::Change,
        Action::Tab(_) | Action::Help | Action::QuitHint | Action::Redraw => return None,
        Action::Command
        | Action::Filter
        | Action::SortByName
        | Action::SortByAge
        | Action::SortByColumn
        | Action::ReverseOrder
        | Action::Columns
        | Action::ProblemsOnly
        | Action::Mark
        | Action::MarkAll => Group::Find,
        Action::Down
        | Action::Up
        | Action::Top
        | Action::Bottom
        | Action::PageDown
        | Action::PageUp
        | Action::Left
        | Action::Right
        | Action::NextGrant
        | Action::PreviousGrant
        | Action::Next
        | Action::Previous
        | Action::Back
        | Action::Refresh
        | Action::NextTab
        | Action::PreviousTab
        | Action::Suspend
        | Action::Quit => Group::Move,
        _ => Group::Look,
    })
}

const SYMBOLS: [(&str, Tone, &str); 8] = [
    (symbol::GOOD, Tone::Good, "works, verified"),
    (symbol::UNDER_WAY, Tone::Accent, "under way"),
    (symbol::WAITING, Tone::Warning, "not yet"),
    (symbol::WARNING, Tone::Warning, "needs attention"),
    (symbol::BAD, Tone::Bad, "failed"),
    (symbol::LEADER, Tone::Accent, "the leader"),
    (symbol::UNVERIFIED, Tone::Accent, "not verified"),
    (symbol::NOTHING, Tone::Dim, "none, or ended"),
];
const SYMBOL_COLUMN: usize = 19;

const COMMANDS: [(&str, &str); 6] = [
    (":db_pass", "go to a name"),
    (":scale web 5", "any wardroom command"),
    (":due :teams", "open a list by name"),
    (":leak", "find a leaked value"),
    (":messages", "earlier messages"),
    (":ro :rw :ctx", "read-only, read-write, switch cluster"),
];

const WORDS: [(&str, &str); 4] = [
    ("verified", "the worker's file matches the stored value"),
    ("read", "the task's program has opened the file"),
    ("kept", "an old version that you can roll back to with b"),
    ("behind", "a manager has not stored the latest changes yet"),
];

/// The space between two columns.
const GAP: usize = 2;
/// The least width of a column.
const COLUMN_MIN: usize = 56;

/// Keys or a word, and what they mean.
struct Entry {
    term: String,
    meaning: Text,
}

impl Entry {
    fn of_offer(Offer { keys, binding }: &Offer) -> Self {
        let term = match keymap::menu_key(binding) {
            _ if !keys.is_empty() => keys.iter().map(|key| key.name()).collect::<Vec<_>>().join(" "),
            Some(letter) => format!(". {}", letter.name()),
            None => ".".to_owned(),
        };
        let word = if binding.word.is_empty() { Text::default() } else { strong(format!("{}: ", binding.word)) };
        Self { term, meaning: word + plain(binding.help) }
    }

    fn new((term, meaning): (&str, &str)) -> Self {
        Self { term: term.to_owned(), meaning: plain(meaning) }
    }
}

/// Shows what the symbols mean, every key that works here in groups, and what the words on the screens mean.
pub fn open(model: &mut Model) {
    let offers = keymap::offers(model, keymap::context(model));
    let width = usize::from(model.size.width.saturating_sub(2));
    let mut sections = Vec::new();
    for wanted in [Group::Change, Group::Look, Group::Find, Group::Move] {
        let of_group = offers.iter().filter(|offer| group(offer.binding) == Some(wanted));
        let mut entries: Vec<Entry> = of_group.map(Entry::of_offer).collect();
        if wanted == Group::Move {
            entries.insert(0, Entry::new(("1 to 9", "switch between the main screens")));
        }
        sections.push((wanted.title(), entries));
    }
    sections.push(("Commands", COMMANDS.map(Entry::new).into()));
    sections.push(("Terms", WORDS.map(Entry::new).into()));
    sections.retain(|(_, entries)| !entries.is_empty());
    let grid = Grid::new(width, sections.iter().flat_map(|(_, entries)| entries));
    let mut lines = legend(width);
    for (title, entries) in &sections {
        lines.push(strong(*title));
        lines.extend(grid.lines(entries));
        lines.push(Text::default());
    }
    lines.pop();
    model.overlay = Some(Overlay::Page(TextPage::new("Symbols and keys", lines)));
}

/// The symbols in as many columns as fit, and an empty line.
fn legend(width: usize) -> Vec<Text> {
    let mut lines = Vec::new();
    for symbols in SYMBOLS.chunks((width / SYMBOL_COLUMN).max(1)) {
        let mut line = Text::default();
        for (symbol, tone, meaning) in symbols {
            line = line + (styled(*symbol, *tone) + plain(format!(" {meaning}"))).padded(SYMBOL_COLUMN);
        }
        lines.push(line);
    }
    lines.push(Text::default());
    lines
}

/// The columns that all sections share.
struct Grid {
    columns: usize,
    column_width: usize,
    /// With the space before the meaning.
    term_width: usize,
}

impl Grid {
    fn new<'a>(width: usize, entries: impl Iterator<Item = &'a Entry>) -> Self {
        let columns = (width / COLUMN_MIN).max(1);
        let widest = entries.map(|entry| entry.term.len()).max().unwrap_or(0);
        Self { columns, column_width: (width + GAP) / columns, term_width: widest + GAP }
    }

    /// Fills the columns from the top, one after the other.
    fn lines(&self, entries: &[Entry]) -> Vec<Text> {
        let mut lines = Vec::new();
        for (at, column) in entries.chunks(entries.len().div_ceil(self.columns)).enumerate() {
            let texts: Vec<Text> = column.iter().flat_map(|entry| self.entry_lines(entry)).collect();
            lines.resize(lines.len().max(texts.len()), Text::default());
            for (line, text) in lines.iter_mut().zip(texts) {
                *line = std::mem::take(line).padded(at * self.column_width) + text;
            }
        }
        lines
    }

    fn entry_lines(&self, entry: &Entry) -> Vec<Text> {
        let room = self.column_width.saturating_sub(self.term_width + GAP).max(1);
        let mut term = key_text(&entry.term);
        let parts = wrapped(&entry.meaning, room).into_iter();
        parts.map(|part| std::mem::take(&mut term).padded(self.term_width) + part).collect()
    }
}
