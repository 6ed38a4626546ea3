//! Opens the help, which the table of keys provides.

use crate::input::Key;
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
    Screens,
}

impl Group {
    fn title(self) -> &'static str {
        match self {
            Self::Change => "Change the cluster",
            Self::Look => "Look closer",
            Self::Find => "Find, sort and mark",
            Self::Move => "Move",
            Self::Screens => "Screens; the digit again shows its next list",
        }
    }
}

fn group(binding: &Binding) -> Group {
    match binding.action {
        _ if binding.writes => Group::Change,
        Action::Tab(_) => Group::Screens,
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
        | Action::Redraw
        | Action::Suspend
        | Action::Quit
        | Action::QuitHint => Group::Move,
        _ => Group::Look,
    }
}

/// Shows every key that works here, in groups, and what the marks mean. If there is room, in two columns.
pub fn open(model: &mut Model) {
    let found = keymap::offers(model, keymap::context(model));
    // An action without a key is in the menu.
    let names = |keys: &[Key]| {
        if keys.is_empty() { ".".to_owned() } else { keys.iter().map(|key| key.name()).collect::<Vec<_>>().join(" ") }
    };
    let widest = found.iter().map(|offer| names(&offer.keys).len()).max().unwrap_or(0);
    let section = |wanted: Group| {
        let of_group = found.iter().filter(|offer| group(offer.binding) == wanted);
        let line = |Offer { keys, binding }: &Offer| {
            let word = if binding.word.is_empty() { Text::default() } else { strong(format!("{}: ", binding.word)) };
            key_text(format!("{:<widest$}  ", names(keys))) + word + plain(binding.help)
        };
        let lines: Vec<Text> = of_group.map(line).collect();
        let title = (!lines.is_empty()).then(|| strong(wanted.title()));
        let end = (!lines.is_empty()).then(Text::default);
        title.into_iter().chain(lines).chain(end).collect::<Vec<_>>()
    };
    let commands = [
        ("db_password", "go to the object with this part in its name"),
        ("secret rotate db_password", "a wardroom command opens its page; y runs it"),
        ("scale web 5", "the noun may be omitted"),
        ("doctor", "any other command runs, and shows its output"),
        ("sources  due  people", "a list by its name; services web: filtered"),
        ("leak", "a value has leaked: find its secret"),
        ("manual secrets", "a page of the manual"),
        ("messages", "earlier messages"),
        ("ro  rw  q", "read-only, read and write, quit"),
        ("ctx NAME", "another cluster"),
    ];
    let commands = commands.map(|(line, help)| key_text(format!("{line:<27}")) + plain(help));
    let left: Vec<Text> = section(Group::Change).into_iter().chain(section(Group::Look)).collect();
    let right: Vec<Text> = [Group::Find, Group::Move, Group::Screens].into_iter().flat_map(section).collect();
    let width = left.iter().map(Text::width).max().unwrap_or(0) + 4;
    let both = width + right.iter().map(Text::width).max().unwrap_or(0);
    let mut lines: Vec<Text> = if both + 2 <= usize::from(model.size.width) {
        let rows = 0..left.len().max(right.len());
        let at = |column: &[Text], row: usize| column.get(row).cloned().unwrap_or_default();
        rows.map(|row| at(&left, row).padded(width) + at(&right, row)).collect()
    } else {
        left.into_iter().chain(right).collect()
    };
    let marks = [
        ("verified", "the worker has shown that its file has the right value"),
        ("read", "the task's own program has opened the file"),
        ("kept", "an old version to which b can roll back"),
        ("behind", "changes that a manager has not stored yet"),
    ];
    lines.push(strong("In a line after :"));
    lines.extend(commands);
    lines.extend([Text::default(), strong("Words")]);
    lines.extend(marks.map(|(word, means)| key_text(format!("{word:<9}")) + plain(means)));
    model.overlay = Some(Overlay::Page(TextPage::new("Keys that work here", lines)));
}
