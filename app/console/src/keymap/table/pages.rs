//! Binds the keys of pages, overlays and typed lines.

use super::{ENTER, ESC};
use crate::input::{Code, char_key, ctrl, key};
use crate::keymap::{Action, Binding, BindingScope, Context};

const CHANGE: BindingScope = BindingScope::Only(Context::Change);
const TEXT: BindingScope = BindingScope::Only(Context::Text);
const COLUMNS: BindingScope = BindingScope::Only(Context::Columns);
const MENU: BindingScope = BindingScope::Only(Context::Menu);
const SHOWN: BindingScope = BindingScope::Only(Context::Shown);
const LINE: BindingScope = BindingScope::Only(Context::Line);
const LOCK: BindingScope = BindingScope::Only(Context::Lock);

pub static BINDINGS: &[Binding] = &[
    // the page of a change
    Binding::new("run", &[char_key('y')], Action::Run, CHANGE).bar("run it").help("run it, once its plan is shown"),
    Binding::new("next", &[key(Code::Tab), key(Code::Down)], Action::Next, CHANGE)
        .bar("next field")
        .help("next field; in a path: complete it"),
    Binding::new("previous", &[key(Code::BackTab), key(Code::Up)], Action::Previous, CHANGE).help("previous field"),
    Binding::new("accept", ENTER, Action::Accept, CHANGE).help("next field; after a typed name: run it"),
    Binding::new("back", ESC, Action::Back, CHANGE).bar("leave").help("leave; nothing has changed"),
    Binding::new("page-down", &[key(Code::PageDown)], Action::PageDown, CHANGE).help("scroll the plan down"),
    Binding::new("page-up", &[key(Code::PageUp)], Action::PageUp, CHANGE).help("scroll the plan up"),
    Binding::new("copy", &[char_key('c')], Action::Copy, CHANGE)
        .bar("copy the command")
        .help("the same from a shell, to the terminal's clipboard"),
    Binding::new("clear", &[ctrl('u'), ctrl('w')], Action::Clear, CHANGE).help("empty the field"),
    Binding::new("edit", &[char_key('e')], Action::Edit, CHANGE).help("open the edited text again"),
    // text
    Binding::new("back", &[key(Code::Esc), char_key('q')], Action::Back, TEXT).bar("back").help("close it"),
    Binding::new("help", &[char_key('?')], Action::Help, TEXT).bar("manual").help("the pages of the manual"),
    Binding::new("command", &[char_key(':')], Action::Command, TEXT).help("close it, and type a command"),
    Binding::new("filter", &[char_key('/')], Action::Filter, TEXT)
        .bar("find")
        .help("mark every line that has the text"),
    Binding::new("next-hit", &[char_key('n')], Action::NextHit, TEXT)
        .bar("next hit")
        .help("the next line that has the text"),
    Binding::new("next", &[key(Code::Tab)], Action::Next, TEXT)
        .bar("next link")
        .help("the next link, or row that can be chosen"),
    Binding::new("previous", &[key(Code::BackTab)], Action::Previous, TEXT).help("the previous link"),
    Binding::new("open", ENTER, Action::Open, TEXT).bar("open").help("follow the link"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down, TEXT).help("next line"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up, TEXT).help("previous line"),
    Binding::new("page-down", &[key(Code::PageDown), ctrl('f'), char_key(' ')], Action::PageDown, TEXT)
        .help("a page down"),
    Binding::new("page-up", &[key(Code::PageUp), ctrl('u')], Action::PageUp, TEXT).help("a page up"),
    Binding::new("top", &[char_key('g'), key(Code::Home)], Action::Top, TEXT).help("first line"),
    Binding::new("bottom", &[char_key('G'), key(Code::End)], Action::Bottom, TEXT).help("last line"),
    Binding::new("right", &[key(Code::Right)], Action::Right, TEXT).bar("scroll").help("the rest of long lines"),
    Binding::new("left", &[key(Code::Left)], Action::Left, TEXT).help("scroll back to the left"),
    // the menu
    Binding::new("open", ENTER, Action::Open, MENU).bar("choose").help("the selected action"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down, MENU).help("next action"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up, MENU).help("previous action"),
    Binding::new("back", &[key(Code::Esc), char_key('q'), char_key('.')], Action::Back, MENU)
        .bar("back")
        .help("close it"),
    // the columns of a list
    Binding::new("toggle", &[char_key(' ')], Action::Toggle, COLUMNS)
        .bar("show or hide")
        .help("show the column, or hide it"),
    Binding::new("open", ENTER, Action::Open, COLUMNS)
        .bar("sort by it")
        .help("sort by the column; again: in reverse order"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down, COLUMNS).help("next column"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up, COLUMNS).help("previous column"),
    Binding::new("back", &[key(Code::Esc), char_key('q'), char_key('C')], Action::Back, COLUMNS)
        .bar("back")
        .help("close it"),
    // revealed join tokens and unlock keys
    Binding::new("run", &[char_key('y')], Action::Run, SHOWN)
        .bar("show it")
        .help("show it; if an unlock key is shown: confirm it"),
    Binding::new("next", &[key(Code::Tab), char_key('j'), key(Code::Down)], Action::Next, SHOWN)
        .bar("the other token")
        .help("the token of the other role"),
    Binding::new("copy", &[char_key('c')], Action::Copy, SHOWN).bar("copy").help("to the terminal's clipboard"),
    Binding::new("back", &[key(Code::Esc), char_key('q')], Action::Back, SHOWN)
        .bar("hide, back")
        .help("hide it at once, and go back"),
    // lines that are typed
    Binding::new("accept", ENTER, Action::Accept, LINE).bar("run").help("run the command, or keep the filter"),
    Binding::new("next", &[key(Code::Tab)], Action::Next, LINE).bar("complete").help("complete the word"),
    Binding::new("back", ESC, Action::Back, LINE).bar("leave").help("close the line; a filter is cleared"),
    Binding::new("down", &[key(Code::Down)], Action::Down, LINE).help("next suggestion"),
    Binding::new("up", &[key(Code::Up)], Action::Up, LINE).help("previous suggestion"),
    Binding::new("clear", &[ctrl('u'), ctrl('w')], Action::Clear, LINE).help("empty the line"),
    Binding::new("erase", &[key(Code::Backspace)], Action::Erase, LINE).help("erase; an empty line closes"),
    // a locked manager
    Binding::new("accept", ENTER, Action::Accept, LOCK).bar("unlock").help("send the key or share, and wipe it here"),
    Binding::new("clear", &[key(Code::Esc), ctrl('u'), ctrl('w')], Action::Clear, LOCK)
        .bar("empty the field")
        .help("empty the field"),
    Binding::new("erase", &[key(Code::Backspace)], Action::Erase, LOCK).help("erase the last character"),
];
