//! Builds the help page from the key bindings.

use super::text_pages::page_width;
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

/// Returns the section of the help that lists a binding, or `None` if the binding is not listed.
fn group_of(binding: &Binding) -> Option<Group> {
    if binding.writes {
        return Some(Group::Change);
    }
    Some(match binding.action {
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
const LEGEND_COLUMN_WIDTH: usize = 19;

const COMMANDS: [(&str, &str); 6] = [
    (":db_pass", "go to a name"),
    (":scale web 5", "any wardroom command"),
    (":due :teams", "open a list by name"),
    (":leak", "find a leaked value"),
    (":messages", "earlier messages"),
    (":ro :rw :ctx", "read-only, read-write, switch cluster"),
];

const TERMS: [(&str, &str); 4] = [
    ("verified", "the worker's file matches the stored value"),
    ("read", "the task's program has opened the file"),
    ("kept", "an old version that you can roll back to with b"),
    ("behind", "a manager has not stored the latest changes yet"),
];

/// The space between two columns.
const GAP: usize = 2;
const COLUMN_WIDTH_MIN: usize = 56;

/// One entry of the help: keys, a command or a term, and its meaning.
struct Entry {
    term: String,
    meaning: Text,
}

impl Entry {
    /// Creates the help entry for an action. If the action has no key of its own, the entry shows how to reach it
    /// through the menu, such as `. P`.
    fn from_offer(Offer { keys, binding }: &Offer) -> Self {
        let term = if !keys.is_empty() {
            keys.iter().map(|key| key.name()).collect::<Vec<_>>().join(" ")
        } else if let Some(menu_key) = keymap::menu_key(binding) {
            format!(". {}", menu_key.name())
        } else {
            ".".to_owned()
        };
        let label = if binding.label.is_empty() { Text::default() } else { strong(format!("{}: ", binding.label)) };
        Self { term, meaning: label + plain(binding.help) }
    }

    fn new((term, meaning): (&str, &str)) -> Self {
        Self { term: term.to_owned(), meaning: plain(meaning) }
    }
}

/// Opens the help. It explains the symbols, every key that works here, the commands, and the terms on the screens.
pub fn open(model: &mut Model) {
    let offers = keymap::offers(model, keymap::current_context(model));
    let mut sections = Vec::new();
    for group in [Group::Change, Group::Look, Group::Find, Group::Move] {
        let offers_of_group = offers.iter().filter(|offer| group_of(offer.binding) == Some(group));
        let mut entries: Vec<Entry> = offers_of_group.map(Entry::from_offer).collect();
        if group == Group::Move {
            entries.insert(0, Entry::new(("1 to 9", "switch between the main screens")));
        }
        sections.push((group.title(), entries));
    }
    sections.push(("Commands", COMMANDS.map(Entry::new).into()));
    sections.push(("Terms", TERMS.map(Entry::new).into()));
    sections.retain(|(_, entries)| !entries.is_empty());

    let width = page_width(model);
    let grid = Grid::new(width, sections.iter().flat_map(|(_, entries)| entries));
    let mut lines = legend(width);
    for (title, entries) in &sections {
        lines.push(Text::default());
        lines.push(strong(*title));
        lines.extend(grid.lines(entries));
    }
    model.overlay = Some(Overlay::Page(TextPage::new("Symbols and keys", lines)));
}

/// Lists the symbols and their meanings, in as many columns as fit into `width`.
fn legend(width: usize) -> Vec<Text> {
    let mut lines = Vec::new();
    for symbols in SYMBOLS.chunks((width / LEGEND_COLUMN_WIDTH).max(1)) {
        let mut line = Text::default();
        for (symbol, tone, meaning) in symbols {
            let entry = styled(*symbol, *tone) + plain(format!(" {meaning}"));
            line = line + entry.padded(LEGEND_COLUMN_WIDTH);
        }
        lines.push(line);
    }
    lines
}

/// The column layout of the help page. All sections share it, so that they line up.
struct Grid {
    column_count: usize,
    column_width: usize,
    /// The width reserved for an entry's key or term: that of the widest one, plus the gap before the explanation.
    term_width: usize,
}

impl Grid {
    fn new<'a>(width: usize, entries: impl Iterator<Item = &'a Entry>) -> Self {
        let column_count = (width / COLUMN_WIDTH_MIN).max(1);
        let widest_term = entries.map(|entry| entry.term.len()).max().unwrap_or(0);
        // Each column includes the gap after it. The last one needs no gap, so that much more width can be shared.
        Self { column_count, column_width: (width + GAP) / column_count, term_width: widest_term + GAP }
    }

    /// Lays out the entries of one section. Each column is filled from top to bottom before the next one starts.
    fn lines(&self, entries: &[Entry]) -> Vec<Text> {
        let entries_per_column = entries.len().div_ceil(self.column_count);
        let mut lines = Vec::new();
        for (column_index, column) in entries.chunks(entries_per_column).enumerate() {
            let column_lines: Vec<Text> = column.iter().flat_map(|entry| self.entry_lines(entry)).collect();
            lines.resize(lines.len().max(column_lines.len()), Text::default());
            for (line, column_line) in lines.iter_mut().zip(column_lines) {
                *line = std::mem::take(line).padded(column_index * self.column_width) + column_line;
            }
        }
        lines
    }

    /// Wraps the meaning of an entry to the width of a column, and puts the term before its first line.
    fn entry_lines(&self, entry: &Entry) -> Vec<Text> {
        let meaning_width = self.column_width.saturating_sub(self.term_width + GAP).max(1);
        let mut lines = Vec::new();
        for meaning_line in wrapped(&entry.meaning, meaning_width) {
            let term = if lines.is_empty() { key_text(&entry.term) } else { Text::default() };
            lines.push(term.padded(self.term_width) + meaning_line);
        }
        lines
    }
}
