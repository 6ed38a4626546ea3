//! Lists every key binding with its name, keys, action, context and help.

use super::{Action, Binding, BindingScope, Context, PAUSE, bind, change};
use crate::input::{Code, Key, char_key, ctrl, key};
use crate::model::ListId;

macro_rules! scopes {
    ($($name:ident: $($list:ident)+;)+) => {
        $(const $name: BindingScope = BindingScope::Lists(&[$(ListId::$list),+]);)+
    };
}
scopes! {
    SECRETS: Secrets Memory;
    OF_SECRET: Versions Readers;
    ANY_SECRET: Secrets Memory Versions Readers;
    ROTATIONS: Rotations RotationTasks;
    STEERED: Rotations RotationTasks Versions Readers;
    SERVICES: Services;
    ANY_SERVICE: Services ServiceTasks ServiceGrants;
    GRANTS: ServiceGrants;
    MATRIX: Matrix MatrixSecrets;
    EXPLAINED: Versions Readers ServiceTasks ServiceGrants Matrix MatrixSecrets;
    TASKS: Attention Services ServiceTasks Tasks NodeTasks RotationTasks;
    WITH_OUTPUT: ServiceGrants Why Versions Readers;
    WHY: Why;
    NODES: Nodes;
    ANY_NODE: Nodes NodeFiles NodeTasks;
    FAULTY: Attention Memory Services Managers Nodes NodeFiles NodeTasks;
    ALL_SECRETS: Secrets;
    KEYS: Keys KeyChanges;
    ROOTS: Keys KeyChanges Certificates;
    CERTIFICATES: Certificates;
    TOKENS: Tokens;
    WITH_TOKENS: Nodes Keys KeyChanges;
    RAFT: Managers;
    ACROSS: Managers RotationTasks;
    HOME: Attention;
    AUDIT: Audit;
    LOGS: Logs;
    SORTED: Secrets Services;
    RESTARTED: Services ServiceTasks;
    OPENED: Secrets Memory Services Nodes Rotations RotationTasks Keys Why;
    MARKED: Secrets Services Nodes;
}
const ANY: BindingScope = BindingScope::Any;
const CHANGE: BindingScope = BindingScope::Only(Context::Change);
const TEXT: BindingScope = BindingScope::Only(Context::Text);
const COLUMNS: BindingScope = BindingScope::Only(Context::Columns);
const SHOWN: BindingScope = BindingScope::Only(Context::Shown);
const LINE: BindingScope = BindingScope::Only(Context::Line);
const LOCK: BindingScope = BindingScope::Only(Context::Lock);

const ENTER: &[Key] = &[key(Code::Enter)];
const ESC: &[Key] = &[key(Code::Esc)];

#[rustfmt::skip] // a table reads by its rows
pub const BINDINGS: &[Binding] = &[
    bind("open", ENTER, Action::Open, OPENED, ("open", "the screen of the selected row")),
    // secrets and their rotations
    change("rotate", &[char_key('r')], "secret rotate SECRET", ANY_SECRET, ("rotate", "a new value under the same name")),
    change("rotate", &[char_key('r')], "secret rotate SECRET", GRANTS, ("rotate", "a new value under the same name")),
    Binding { writes: true, ..bind("edit", &[char_key('e')], Action::EditConfig, ANY_SECRET, ("edit", "the text of a config, in your $EDITOR")) },
    change("new", &[char_key('n')], "secret create", SECRETS, ("new", "a new secret")),
    change("grant", &[char_key('a')], "service update --secret-add", ANY_SECRET, ("access", "let a service read it")),
    change("revoke", &[char_key('x'), ctrl('d')], "secret revoke VERSION", SECRETS, ("revoke", "destroy one version, or revoke the whole secret")),
    change("revoke", &[char_key('x')], "secret revoke VERSION", OF_SECRET, ("destroy a version", "destroy one version, or revoke the whole secret")),
    change("prune", &[char_key('P')], "secret prune SECRET", SECRETS, ("", "destroy old versions that no task uses")),
    change("remove", &[char_key('D')], "secret rm SECRET", ALL_SECRETS, ("", "remove a secret that no service uses")),
    bind("used-by", &[char_key('u')], Action::UsedBy, SECRETS, ("", "the services that may read it")),
    change("hold", &[char_key('p')], PAUSE, STEERED, ("pause", "pause or resume the rotation")),
    change("call-off", &[char_key('x'), ctrl('d')], "rotation CANCEL SECRET", ROTATIONS, ("cancel", "every task returns to the previous version")),
    change("call-off", &[ctrl('d')], "rotation CANCEL SECRET", OF_SECRET, ("", "cancel: every task returns to the previous value")),
    // the matrix
    Binding { writes: true, ..bind("toggle", &[char_key(' ')], Action::Toggle, MATRIX, ("give or take", "give or take access; again: remove the mark")) },
    Binding { writes: true, ..bind("plan", &[char_key('p')], Action::Plan, MATRIX, ("plan", "the plan of all marked pairs, sent as one change")) },
    change("grant", &[char_key('e'), char_key('a')], "service update --secret-add", MATRIX, ("file options", "file, mode, owner, and the effect of a rotation")),
    bind("undo", &[char_key('u')], Action::Undo, MATRIX, ("", "remove the mark from this pair")),
    bind("right", &[key(Code::Right)], Action::Right, MATRIX, ("", "next secret")),
    bind("left", &[key(Code::Left)], Action::Left, MATRIX, ("", "previous secret")),
    // services
    change("scale", &[char_key('s')], "service scale SERVICE", ANY_SERVICE, ("scale", "more tasks, or fewer")),
    Binding { writes: true, ..bind("edit", &[char_key('e')], Action::Edit, ANY_SERVICE, ("edit", "every setting as text, in your $EDITOR")) },
    bind("logs", &[char_key('l'), char_key('L')], Action::Logs, TASKS, ("logs", "the output of the selected task or service")),
    bind("logs", &[char_key('L')], Action::Logs, WITH_OUTPUT, ("logs", "the output of the selected task or service")),
    bind("why", &[char_key('w')], Action::Why, EXPLAINED, ("why", "every step from the grant to the program")),
    change("new", &[char_key('n')], "service create", SERVICES, ("new", "a new service")),
    change("withdraw", &[char_key('x'), ctrl('d')], "service update --secret-rm SECRET SERVICE", GRANTS, ("withdraw", "stop the service from reading this secret")),
    change("remove", &[char_key('x'), ctrl('d')], "service rm SERVICE", SERVICES, ("remove", "stop its tasks, and erase their files")),
    bind("by-column", &[char_key('O')], Action::SortByColumn, SORTED, ("sort", "sort by the next column, or click on a heading")),
    change("replace-tasks", &[char_key('r')], "service update --force SERVICE", RESTARTED, ("restart", "replace every task with a new one")),
    change("grant", &[char_key('a')], "service update --secret-add", ANY_SERVICE, ("give a secret", "let it read a secret")),
    bind("matrix", &[char_key('m')], Action::Matrix, SERVICES, ("matrix", "which service may read which secret")),
    change("roll-back", &[char_key('b')], "service rollback SERVICE", ANY_SERVICE, ("roll back", "the settings before its last update")),
    change("replace-tasks", &[char_key('f')], "service update --force SERVICE", ANY_SERVICE, ("", "replace every task with a new one")),
    // from the grant to the program
    bind("remedy", &[char_key('y')], Action::Remedy, WHY, ("remedy", "the page of the command that solves it")),
    bind("copy", &[char_key('c')], Action::Copy, WHY, ("copy the command", "copy the command that solves it")),
    // nodes
    change("role", &[char_key('p')], "node PROMOTE NODE", ANY_NODE, ("promote, demote", "make it a manager, or a worker")),
    change("availability", &[char_key('a')], "node update NODE", ANY_NODE, ("drain", "set whether it takes tasks")),
    change("labels", &[char_key('e')], "node update --label-add", NODES, ("labels", "edit the labels that constraints use")),
    change("remove", &[char_key('x'), ctrl('d')], "node rm NODE", NODES, ("remove", "remove it; it has to join again to come back")),
    // keys
    bind("show-unlock-key", &[char_key('u')], Action::ShowUnlockKey, KEYS, ("show the unlock key", "show it for 30 seconds")),
    change("unlock-key", &[char_key('r')], "swarm unlock-key --rotate", KEYS, ("new unlock key", "a new unlock key")),
    change("autolock", &[char_key('a')], "swarm update AUTOLOCK", KEYS, ("autolock", "require the unlock key at every start, or not")),
    change("disk-keys", &[char_key('R')], "swarm dek --rotate", KEYS, ("new disk keys", "every manager encrypts its disk with a new key")),
    change("lock", &[char_key('L')], "swarm lock", KEYS, ("lock", "lock the connected manager")),
    change("root", &[char_key('c')], "swarm ca --rotate", ROOTS, ("new root", "a new root certificate; nobody is disconnected")),
    bind("tokens", &[char_key('t')], Action::ShowToken, WITH_TOKENS, ("join token", "show a token that lets machines join")),
    change("remove", &[char_key('x'), ctrl('d')], "operator rm OPERATOR", CERTIFICATES, ("remove an operator", "refuse the certificate from now on")),
    bind("open", ENTER, Action::ShowToken, TOKENS, ("show", "for 30 seconds")),
    change("new", &[char_key('r'), char_key('n')], "swarm join-token --rotate ROLE", TOKENS, ("new token", "the old token is refused at once")),
    // raft, home, audit, logs
    change("step-down", &[char_key('s')], "swarm step-down", RAFT, ("let another manager lead", "the selected one, if it can")),
    bind("right", &[key(Code::Right)], Action::Down, ACROSS, ("", "next one")),
    bind("left", &[key(Code::Left)], Action::Up, ACROSS, ("", "previous one")),
    change("new", &[char_key('n')], "secret create", HOME, ("", "a new secret")),
    bind("remedy", &[char_key('f')], Action::Remedy, HOME, ("remedy", "the page or screen of the command that solves it")),
    bind("copy", &[char_key('c')], Action::Copy, HOME, ("", "copy the command that solves it")),
    change("backup", &[char_key('b')], "backup create", HOME, ("back up", "save the cluster in an encrypted file")),
    change("fault", &[char_key('D')], "demo fault", FAULTY, ("demo: break a node", "only in a demo: stop, freeze or cut off a node")),
    bind("refused", &[char_key('n')], Action::NextRefused, AUDIT, ("next refusal", "the next record of a refused call")),
    bind("hold", &[char_key('f'), char_key(' ')], Action::Hold, LOGS, ("pause", "stop scrolling; again: show the new lines")),
    bind("wrap", &[char_key('w')], Action::Wrap, LOGS, ("wrap", "break long lines; again: cut them")),
    bind("right", &[key(Code::Right)], Action::Right, LOGS, ("", "scroll long lines to the right")),
    bind("left", &[key(Code::Left)], Action::Left, LOGS, ("", "scroll back to the left")),
    bind("filter", &[char_key('/')], Action::Filter, LOGS, ("find", "mark every line that has the text")),
    bind("next-hit", &[char_key('n')], Action::NextHit, LOGS, ("next hit", "the next older line that has the text")),
    bind("previous-hit", &[char_key('N')], Action::PreviousHit, LOGS, ("", "the next newer line that has the text")),
    bind("mark", &[char_key(' ')], Action::Mark, MARKED, ("mark", "mark it: the next change is for all marked")),
    bind("mark-all", &[char_key('*')], Action::MarkAll, MARKED, ("", "mark every row that is shown; again: none")),
    // every list
    bind("open", ENTER, Action::Open, ANY, ("open", "more about the selected row")),
    bind("next", &[key(Code::Tab)], Action::Next, ANY, ("next part", "the next list of the screen")),
    bind("previous", &[key(Code::BackTab)], Action::Previous, ANY, ("", "the previous list")),
    bind("right", &[key(Code::Right)], Action::Right, ANY, ("", "the hidden columns, or the next list")),
    bind("left", &[key(Code::Left)], Action::Left, ANY, ("", "back, or the previous list")),
    bind("back", ESC, Action::Back, ANY, ("", "clear the filter, then go back")),
    bind("command", &[char_key(':')], Action::Command, ANY, ("", "a command as in a shell, or part of a name")),
    bind("filter", &[char_key('/')], Action::Filter, ANY, ("", "text, a|b, !without, state=running, label=value")),
    bind("help", &[char_key('?')], Action::Help, ANY, ("", "every key of this screen")),
    bind("audit", &[char_key('l'), char_key('h')], Action::AuditOf, ANY, ("audit", "the audit records of the selected row")),
    bind("details", &[char_key('d')], Action::Details, ANY, ("", "all details of the selected row")),
    bind("copy", &[char_key('c')], Action::Copy, ANY, ("", "copy its name to the terminal's clipboard")),
    bind("down", &[char_key('j'), key(Code::Down)], Action::Down, ANY, ("", "next row")),
    bind("up", &[char_key('k'), key(Code::Up)], Action::Up, ANY, ("", "previous row")),
    bind("top", &[char_key('g'), key(Code::Home)], Action::Top, ANY, ("", "first row")),
    bind("bottom", &[char_key('G'), key(Code::End)], Action::Bottom, ANY, ("", "last row")),
    bind("page-down", &[key(Code::PageDown), ctrl('f')], Action::PageDown, ANY, ("", "a page down")),
    bind("page-up", &[key(Code::PageUp), ctrl('u')], Action::PageUp, ANY, ("", "a page up")),
    bind("by-name", &[char_key('N')], Action::SortByName, ANY, ("", "sort by name; again: in reverse order")),
    bind("by-age", &[char_key('A')], Action::SortByAge, ANY, ("", "sort by age")),
    bind("by-column", &[char_key('O')], Action::SortByColumn, ANY, ("", "sort by the next column, or click on a heading")),
    bind("reverse", &[char_key('I')], Action::ReverseOrder, ANY, ("", "reverse the order")),
    bind("columns", &[char_key('C')], Action::Columns, ANY, ("", "choose the columns")),
    bind("problems", &[char_key('!')], Action::ProblemsOnly, ANY, ("", "only what needs attention; again: everything")),
    bind("refresh", &[ctrl('r')], Action::Refresh, ANY, ("", "read the managers' status again")),
    bind("screen-1", &[char_key('1')], Action::Tab(0), ANY, ("", "an overview of the cluster")),
    bind("screen-2", &[char_key('2')], Action::Tab(1), ANY, ("", "Raft: the leader and the logs")),
    bind("screen-3", &[char_key('3')], Action::Tab(2), ANY, ("", "keys and certificates")),
    bind("screen-4", &[char_key('4')], Action::Tab(3), ANY, ("", "secrets")),
    bind("screen-5", &[char_key('5')], Action::Tab(4), ANY, ("", "services")),
    bind("screen-6", &[char_key('6')], Action::Tab(5), ANY, ("", "nodes")),
    bind("screen-7", &[char_key('7')], Action::Tab(6), ANY, ("", "the audit records")),
    bind("screen-8", &[char_key('8')], Action::Tab(7), ANY, ("", "rotations and tasks")),
    bind("redraw", &[ctrl('l')], Action::Redraw, ANY, ("", "redraw the screen")),
    bind("suspend", &[ctrl('z')], Action::Suspend, ANY, ("", "return to the shell; fg comes back")),
    bind("quit", &[ctrl('c')], Action::Quit, ANY, ("", "quit, pressed twice; or :q")),
    bind("how-to-quit", &[char_key('q')], Action::QuitHint, ANY, ("", "says how to quit")),
    // the page of a change
    bind("run", &[char_key('y')], Action::Run, CHANGE, ("run it", "run it, once its plan is shown")),
    bind("next", &[key(Code::Tab), key(Code::Down)], Action::Next, CHANGE, ("change", "next field")),
    bind("previous", &[key(Code::BackTab), key(Code::Up)], Action::Previous, CHANGE, ("", "previous field")),
    bind("accept", ENTER, Action::Accept, CHANGE, ("", "next field; after a typed name: run it")),
    bind("back", ESC, Action::Back, CHANGE, ("leave", "leave; nothing has changed")),
    bind("page-down", &[key(Code::PageDown)], Action::PageDown, CHANGE, ("", "scroll the plan down")),
    bind("page-up", &[key(Code::PageUp)], Action::PageUp, CHANGE, ("", "scroll the plan up")),
    bind("copy", &[char_key('c')], Action::Copy, CHANGE, ("copy the command", "the same from a shell, to the terminal's clipboard")),
    bind("clear", &[ctrl('w')], Action::Clear, CHANGE, ("", "empty the field")),
    bind("edit", &[char_key('e')], Action::Edit, CHANGE, ("", "open the edited text again")),
    // text
    bind("back", &[key(Code::Esc), char_key('q')], Action::Back, TEXT, ("back", "close it")),
    bind("help", &[char_key('?')], Action::Help, TEXT, ("manual", "the pages of the manual")),
    bind("filter", &[char_key('/')], Action::Filter, TEXT, ("find", "mark every line that has the text")),
    bind("next-hit", &[char_key('n')], Action::NextHit, TEXT, ("next hit", "the next line that has the text")),
    bind("next", &[key(Code::Tab)], Action::Next, TEXT, ("next link", "the next link, or row that can be chosen")),
    bind("previous", &[key(Code::BackTab)], Action::Previous, TEXT, ("", "the previous link")),
    bind("open", ENTER, Action::Open, TEXT, ("open", "follow the link")),
    bind("down", &[char_key('j'), key(Code::Down)], Action::Down, TEXT, ("", "next line")),
    bind("up", &[char_key('k'), key(Code::Up)], Action::Up, TEXT, ("", "previous line")),
    bind("page-down", &[key(Code::PageDown), ctrl('f'), char_key(' ')], Action::PageDown, TEXT, ("", "a page down")),
    bind("page-up", &[key(Code::PageUp), ctrl('u')], Action::PageUp, TEXT, ("", "a page up")),
    bind("top", &[char_key('g'), key(Code::Home)], Action::Top, TEXT, ("", "first line")),
    bind("bottom", &[char_key('G'), key(Code::End)], Action::Bottom, TEXT, ("", "last line")),
    // the columns of a list
    bind("toggle", &[char_key(' ')], Action::Toggle, COLUMNS, ("show or hide", "show the column, or hide it")),
    bind("open", ENTER, Action::Open, COLUMNS, ("sort by it", "sort by the column; again: in reverse order")),
    bind("down", &[char_key('j'), key(Code::Down)], Action::Down, COLUMNS, ("", "next column")),
    bind("up", &[char_key('k'), key(Code::Up)], Action::Up, COLUMNS, ("", "previous column")),
    bind("back", &[key(Code::Esc), char_key('q'), char_key('C')], Action::Back, COLUMNS, ("back", "close it")),
    // revealed join tokens and unlock keys
    bind("run", &[char_key('y')], Action::Run, SHOWN, ("show it", "show it; if an unlock key is shown: confirm it")),
    bind("next", &[key(Code::Tab), char_key('j'), key(Code::Down)], Action::Next, SHOWN, ("the other token", "the token of the other role")),
    bind("copy", &[char_key('c')], Action::Copy, SHOWN, ("copy", "to the terminal's clipboard")),
    bind("back", &[key(Code::Esc), char_key('q')], Action::Back, SHOWN, ("hide, back", "hide it at once; or go back")),
    // lines that are typed
    bind("accept", ENTER, Action::Accept, LINE, ("run", "run the command, or keep the filter")),
    bind("next", &[key(Code::Tab)], Action::Next, LINE, ("complete", "complete the word")),
    bind("back", ESC, Action::Back, LINE, ("leave", "close the line; a filter is cleared")),
    bind("down", &[key(Code::Down)], Action::Down, LINE, ("", "next suggestion")),
    bind("up", &[key(Code::Up)], Action::Up, LINE, ("", "previous suggestion")),
    bind("clear", &[ctrl('w')], Action::Clear, LINE, ("", "empty the line")),
    bind("erase", &[key(Code::Backspace)], Action::Erase, LINE, ("", "erase; an empty line closes")),
    // a locked manager
    bind("accept", ENTER, Action::Accept, LOCK, ("unlock", "send the key or share, and wipe it here")),
    bind("clear", &[key(Code::Esc), ctrl('w')], Action::Clear, LOCK, ("empty the field", "empty the field")),
    bind("erase", &[key(Code::Backspace)], Action::Erase, LOCK, ("", "erase the last character")),
];
