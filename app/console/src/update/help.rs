//! Opens the help, which the table of keys provides.

use crate::keymap::{self, Action, Binding, Offer};
use crate::model::overlay::TextPage;
use crate::model::{Model, Overlay};
use crate::widgets::{Text, key as key_text, plain, strong};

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
            Self::Look => "Look closer",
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

const COMMANDS: [(&str, &str); 6] = [
    (":db_pass", "go to a name"),
    (":scale web 5", "any wardroom command"),
    (":due :teams", "a list by its name"),
    (":leak", "find a leaked value"),
    (":messages", "earlier messages"),
    (":ro :rw :ctx", "read-only; other cluster"),
];

const WORDS: [(&str, &str); 4] = [
    ("verified", "the worker has shown that its file is right"),
    ("read", "the task's program has opened the file"),
    ("kept", "an old version to which b can roll back"),
    ("behind", "changes that a manager has not stored yet"),
];

/// The space between two columns.
const GAP: usize = 3;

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

/// Shows every key that works here, in groups, and what the words on the screens mean.
pub fn open(model: &mut Model) {
    let offers = keymap::offers(model, keymap::context(model));
    let width = usize::from(model.size.width.saturating_sub(2));
    let mut lines = Vec::new();
    for wanted in [Group::Change, Group::Look, Group::Find, Group::Move] {
        let of_group = offers.iter().filter(|offer| group(offer.binding) == Some(wanted));
        let mut entries: Vec<Entry> = of_group.map(Entry::of_offer).collect();
        if wanted == Group::Move {
            entries.insert(0, Entry::new(("1 to 9", "the screens on line 2")));
        }
        lines.extend(section(wanted.title(), &entries, width));
    }
    lines.extend(section("Commands", &COMMANDS.map(Entry::new), width));
    lines.extend(section("Words", &WORDS.map(Entry::new), width));
    lines.pop();
    model.overlay = Some(Overlay::Page(TextPage::new("Keys that work here", lines)));
}

/// The title, the entries in as many columns as fit, and an empty line.
fn section(title: &str, entries: &[Entry], width: usize) -> Vec<Text> {
    if entries.is_empty() {
        return Vec::new();
    }
    let fits = |lines: &Vec<Text>| lines.iter().all(|line| line.width() <= width);
    let lines = (2..=4).rev().map(|count| in_columns(entries, count)).find(fits);
    [vec![strong(title)], lines.unwrap_or_else(|| in_columns(entries, 1)), vec![Text::default()]].concat()
}

fn in_columns(entries: &[Entry], count: usize) -> Vec<Text> {
    let mut lines = vec![Text::default(); entries.len().div_ceil(count)];
    let mut start = 0;
    for column in entries.chunks(lines.len()) {
        let widest = column.iter().map(|entry| entry.term.len()).max().unwrap_or(0);
        for (line, Entry { term, meaning }) in lines.iter_mut().zip(column) {
            *line = std::mem::take(line).padded(start) + key_text(format!("{term:<widest$}  ")) + meaning.clone();
        }
        start = lines.iter().map(Text::width).max().unwrap_or(0) + GAP;
    }
    lines
}
