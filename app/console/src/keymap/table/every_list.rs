//! Binds the keys that every list has.

use crate::input::{Code, char_key, ctrl, key};
use crate::rows::binding::{Action, Binding, ESC};
use crate::rows::lists::actions;

pub static BINDINGS: &[Binding] = &[
    Binding::open().help("show more about the selected row"),
    Binding::new("next", &[key(Code::Tab)], Action::Next).bar("next pane").help("on this screen"),
    Binding::new("previous", &[key(Code::BackTab)], Action::Previous).help("previous pane"),
    Binding::new("next-tab", &[char_key(']')], Action::NextTab).bar("next tab").help("on this screen"),
    Binding::new("previous-tab", &[char_key('[')], Action::PreviousTab).help("previous tab"),
    Binding::new("right", &[key(Code::Right)], Action::Right).help("more columns"),
    Binding::new("left", &[key(Code::Left)], Action::Left).help("previous columns"),
    Binding::new("back", ESC, Action::Back).help("clear the filter, or go back"),
    Binding::new("command", &[char_key(':')], Action::Command).help("type a command or a name"),
    Binding::new("filter", &[char_key('/')], Action::Filter).help("filter: a|b !c state=ok"),
    actions::SHOW_LEAK,
    Binding::new("logs", &[char_key('l')], Action::Logs).bar("logs").help("show the logs of the task or service"),
    Binding::new("why", &[char_key('w')], Action::Why).bar("why").help("trace each step from the grant to the program"),
    Binding::new("audit", &[char_key('h')], Action::ShowHistory)
        .bar("history")
        .help("show the audit records for this row"),
    Binding::new("slow-motion", &[char_key('Z')], Action::SlowMotion)
        .writing()
        .bar("slow motion")
        .only_if(|model, _| model.is_demo)
        .help("demo only: slow down deliveries and elections; press again for full speed"),
    Binding::new("details", &[char_key('d')], Action::Details).menu("details").help("show all details of this row"),
    Binding::new("copy", &[char_key('c')], Action::Copy).menu("copy").help("copy the name or command to the clipboard"),
    Binding::new("menu", &[char_key('.')], Action::Menu).bar("more").help("list all actions for this row"),
    Binding::new("help", &[char_key('?')], Action::Help).bar("help").help("list the keys for this screen"),
    Binding::new("down", &[char_key('j'), key(Code::Down)], Action::Down).help("next row"),
    Binding::new("up", &[char_key('k'), key(Code::Up)], Action::Up).help("previous row"),
    Binding::new("top", &[char_key('g'), key(Code::Home)], Action::Top).help("first row"),
    Binding::new("bottom", &[char_key('G'), key(Code::End)], Action::Bottom).help("last row"),
    Binding::new("page-down", &[key(Code::PageDown), ctrl('f')], Action::PageDown).help("page down"),
    Binding::new("page-up", &[key(Code::PageUp), ctrl('u')], Action::PageUp).help("page up"),
    Binding::new("by-name", &[char_key('N')], Action::SortByName).help("sort by name"),
    Binding::new("by-age", &[char_key('A')], Action::SortByAge).help("sort by age"),
    Binding::new("by-column", &[char_key('o'), char_key('O')], Action::SortByColumn)
        .menu("sort")
        .help("by the next column"),
    Binding::new("reverse", &[char_key('I')], Action::ReverseOrder).help("reverse the order"),
    Binding::new("columns", &[char_key('C')], Action::Columns).help("choose the columns"),
    Binding::new("problems", &[char_key('!')], Action::ProblemsOnly).help("toggle showing only problems"),
    Binding::new("refresh", &[ctrl('r')], Action::Refresh).help("refresh the status"),
    Binding::new("screen-1", &[char_key('1')], Action::Tab(0)).help("the map, health, alerts and backups"),
    Binding::new("screen-2", &[char_key('2')], Action::Tab(1)).help("Raft: the leader and the logs"),
    Binding::new("screen-3", &[char_key('3')], Action::Tab(2)).help("keys and certificates"),
    Binding::new("screen-4", &[char_key('4')], Action::Tab(3)).help("secrets, configs, environments, sources"),
    Binding::new("screen-5", &[char_key('5')], Action::Tab(4)).help("services and grants"),
    Binding::new("screen-6", &[char_key('6')], Action::Tab(5)).help("nodes, and how to add one"),
    Binding::new("screen-7", &[char_key('7')], Action::Tab(6)).help("the audit log"),
    Binding::new("screen-8", &[char_key('8')], Action::Tab(7)).help("rotations and tasks"),
    Binding::new("screen-9", &[char_key('9')], Action::Tab(8)).help("people, runners and teams"),
    Binding::new("redraw", &[ctrl('l')], Action::Redraw).help("redraw the screen"),
    Binding::new("suspend", &[ctrl('z')], Action::Suspend).help("suspend; fg resumes"),
    Binding::new("quit", &[ctrl('c')], Action::Quit).help("press twice to quit, or type :q"),
    Binding::new("how-to-quit", &[char_key('q')], Action::QuitHint).help("show how to quit"),
];
