//! Defines the key bindings of everything other than lists: forms, text pages, menus and prompts.

use crate::input::{Code, char_key, ctrl, key};
use crate::rows::binding::{Action, Binding, ENTER, ESC};

/// The keys of the page on which the user fills in a form and confirms a change to the cluster.
pub static OPERATION: &[Binding] = &[
    Binding::new("run", &[char_key('y')], Action::Run).bar("run it").help("run the command after reviewing its plan"),
    Binding::new("accept", ENTER, Action::Accept).help("next field; after you type a name to confirm, run the change"),
    Binding::new("next", &[key(Code::Tab), key(Code::Down)], Action::Next)
        .bar("next field")
        .help("go to the next field, or complete a path"),
    Binding::new("previous", &[key(Code::BackTab), key(Code::Up)], Action::Previous).help("previous field"),
    Binding::new("back", ESC, Action::Back).bar("close").help("close the form without changing anything"),
    Binding::new("page-down", &[key(Code::PageDown)], Action::PageDown).help("scroll the plan down"),
    Binding::new("page-up", &[key(Code::PageUp)], Action::PageUp).help("scroll the plan up"),
    Binding::new("copy", &[char_key('c')], Action::Copy)
        .bar("copy the command")
        .help("copy the equivalent shell command to the clipboard"),
    Binding::new("clear", &[ctrl('u'), ctrl('w')], Action::Clear).help("clear the field"),
    Binding::new("edit", &[char_key('e')], Action::Edit).help("reopen the text in the editor"),
];

/// The keys of a scrollable text page, such as the help or the manual.
pub static TEXT: &[Binding] = &[
    Binding::new("back", &[key(Code::Esc), char_key('q')], Action::Back).bar("back").help("close this page"),
    Binding::new("help", &[char_key('?')], Action::Help).bar("manual").help("open the manual"),
    Binding::new("command", &[char_key(':')], Action::Command).help("close this page and type a command"),
    Binding::new("filter", &[char_key('/')], Action::Filter).bar("find").help("search and highlight matching lines"),
    Binding::new("next-hit", &[char_key('n')], Action::NextHit).bar("next match").help("go to the next matching line"),
    Binding::new("next", &[key(Code::Tab)], Action::Next)
        .bar("next link")
        .help("go to the next link or selectable row"),
    Binding::new("previous", &[key(Code::BackTab)], Action::Previous).help("previous link"),
    Binding::open().help("follow the link"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down).help("next line"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up).help("previous line"),
    Binding::new("page-down", &[key(Code::PageDown), ctrl('f'), char_key(' ')], Action::PageDown).help("page down"),
    Binding::new("page-up", &[key(Code::PageUp), ctrl('u')], Action::PageUp).help("page up"),
    Binding::new("top", &[char_key('g'), key(Code::Home)], Action::Top).help("first line"),
    Binding::new("bottom", &[char_key('G'), key(Code::End)], Action::Bottom).help("last line"),
    Binding::new("right", &[key(Code::Right)], Action::Right).bar("scroll").help("scroll long lines to the right"),
    Binding::new("left", &[key(Code::Left)], Action::Left).help("scroll back to the left"),
];

pub static MENU: &[Binding] = &[
    Binding::new("open", ENTER, Action::Open).bar("choose").help("the selected action"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down).help("next action"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up).help("previous action"),
    Binding::new("back", &[key(Code::Esc), char_key('q'), char_key('.')], Action::Back)
        .bar("back")
        .help("close this page"),
];

pub static COLUMNS: &[Binding] = &[
    Binding::new("toggle", &[char_key(' ')], Action::Toggle).bar("show or hide").help("show or hide the column"),
    Binding::new("open", ENTER, Action::Open).bar("sort by it").help("sort by the column; press again to reverse"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down).help("next column"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up).help("previous column"),
    Binding::new("back", &[key(Code::Esc), char_key('q'), char_key('C')], Action::Back)
        .bar("back")
        .help("close this page"),
];

/// The keys of the page that reveals a join token or an unlock key.
pub static REVEAL: &[Binding] = &[
    Binding::new("run", &[char_key('y')], Action::Run)
        .bar("show it")
        .help("show the token or key, or confirm a new unlock key"),
    Binding::new("next", &[key(Code::Tab), char_key('j'), key(Code::Down)], Action::Next)
        .bar("the other token")
        .help("switch between the worker and manager tokens"),
    Binding::new("copy", &[char_key('c')], Action::Copy).bar("copy").help("to the terminal's clipboard"),
    Binding::new("back", &[key(Code::Esc), char_key('q')], Action::Back)
        .bar("hide, back")
        .help("hide the token or key, and go back"),
];

/// The keys of the one-line prompt for a command, a filter or a search.
pub static PROMPT: &[Binding] = &[
    Binding::new("accept", ENTER, Action::Accept).bar("run").help("run the command, or keep the filter"),
    Binding::new("next", &[key(Code::Tab)], Action::Next).bar("complete").help("complete the word"),
    Binding::new("back", ESC, Action::Back).bar("close").help("close the prompt and clear the filter"),
    Binding::new("down", &[key(Code::Down)], Action::Down).help("next suggestion"),
    Binding::new("up", &[key(Code::Up)], Action::Up).help("previous suggestion"),
    Binding::new("clear", &[ctrl('u'), ctrl('w')], Action::Clear).help("clear the line"),
    Binding::new("erase", &[key(Code::Backspace)], Action::Erase).help("delete a character, or close an empty prompt"),
];

/// The keys of the unlock screen, which is shown while the connected manager is locked.
pub static LOCK: &[Binding] = &[
    Binding::new("accept", ENTER, Action::Accept).bar("unlock").help("send the key or share, then wipe it from memory"),
    Binding::new("clear", &[key(Code::Esc), ctrl('u'), ctrl('w')], Action::Clear)
        .bar("clear the field")
        .help("clear the field"),
    Binding::new("erase", &[key(Code::Backspace)], Action::Erase).help("delete the last character"),
];
