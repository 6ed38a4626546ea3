//! Binds the keys of services, stacks, the matrix of access, and the output of tasks.

use super::{ENTER, NO_KEY};
use crate::input::{Code, char_key, ctrl, key};
use crate::keymap::{Action, Binding, BindingScope};
use crate::model::ListId;
use crate::operations::OperationId;

const OPENED: BindingScope = BindingScope::Lists(&[ListId::Services, ListId::Why]);
const SERVICES: BindingScope = BindingScope::Lists(&[ListId::Services]);
const ANY_SERVICE: BindingScope = BindingScope::Lists(&[ListId::Services, ListId::ServiceTasks, ListId::ServiceGrants]);
const RESTARTED: BindingScope = BindingScope::Lists(&[ListId::Services, ListId::ServiceTasks]);
const GRANTS: BindingScope = BindingScope::Lists(&[ListId::ServiceGrants]);
const STACKS: BindingScope = BindingScope::Lists(&[ListId::Stacks]);
const MATRIX: BindingScope = BindingScope::Lists(&[ListId::Matrix, ListId::MatrixSecrets]);
const WHY: BindingScope = BindingScope::Lists(&[ListId::Why]);
const LOGS: BindingScope = BindingScope::Lists(&[ListId::Logs]);
const MARKED: BindingScope = BindingScope::Lists(&[ListId::Secrets, ListId::Services, ListId::Nodes]);

pub static BINDINGS: &[Binding] = &[
    Binding::new("open", ENTER, Action::Open, OPENED).bar("open").help("the screen of the selected row"),
    Binding::change("new", &[char_key('n')], OperationId::CreateService, SERVICES).bar("new").help("a new service"),
    Binding::new("logs", &[char_key('l')], Action::Logs, ANY_SERVICE)
        .bar("logs")
        .help("the output of the selected task or service"),
    Binding::change("scale", &[char_key('s')], OperationId::ScaleService, ANY_SERVICE)
        .bar("scale")
        .help("more tasks, or fewer"),
    Binding::new("edit", &[char_key('e')], Action::Edit, ANY_SERVICE)
        .writing()
        .bar("edit")
        .help("every setting as text, in your $EDITOR"),
    Binding::change("replace-tasks", &[char_key('r')], OperationId::ReplaceTasks, RESTARTED)
        .bar("restart")
        .help("replace every task with a new one"),
    Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret, GRANTS)
        .bar("rotate")
        .help("a new value under the same name"),
    Binding::change("grant", &[char_key('a')], OperationId::GrantSecret, ANY_SERVICE)
        .bar("access")
        .help("let it read a secret"),
    Binding::change("withdraw", &[char_key('x'), ctrl('d')], OperationId::WithdrawSecret, GRANTS)
        .bar("remove access")
        .help("stop the service from reading this secret"),
    Binding::change("roll-back", &[char_key('b')], OperationId::RollBackService, ANY_SERVICE)
        .bar("roll back")
        .help("the settings before its last update"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveService, SERVICES)
        .bar("remove")
        .help("stop its tasks, and erase their files"),
    Binding::new("matrix", &[char_key('m')], Action::Matrix, SERVICES)
        .menu("matrix of access")
        .help("which service may read which secret"),
    // stacks
    Binding::new("open", ENTER, Action::Open, STACKS).bar("its services").help("the services of the stack"),
    Binding::change("new", &[char_key('n')], OperationId::DeployStack, STACKS)
        .bar("new")
        .help("deploy a stack file, after its plan"),
    Binding::change("edit", &[char_key('e')], OperationId::UpdateStack, STACKS)
        .bar("edit")
        .help("deploy a changed file for this stack"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveStack, STACKS)
        .bar("remove")
        .help("remove its services, secrets and configs"),
    // the matrix
    Binding::new("toggle", &[char_key(' ')], Action::Toggle, MATRIX)
        .writing()
        .bar("give or take")
        .help("mark this access to be given or removed; again: no mark"),
    Binding::new("mark-all", &[char_key('*')], Action::ToggleColumn, MATRIX)
        .writing()
        .bar("whole column")
        .help("the same for every service that is shown"),
    Binding::new("plan", &[char_key('y')], Action::Plan, MATRIX)
        .writing()
        .bar("send the marks")
        .help("their plan, as one change"),
    Binding::change("grant", &[char_key('a'), char_key('e')], OperationId::GrantSecret, MATRIX)
        .bar("access")
        .help("with file, mode, owner and rotation"),
    Binding::new("filter", &[char_key('/')], Action::Filter, MATRIX)
        .bar("filter")
        .help("by the name of a service or of a secret"),
    Binding::new("undo", NO_KEY, Action::Undo, MATRIX).menu("remove the mark").help("of this pair"),
    Binding::new("right", &[key(Code::Right)], Action::Right, MATRIX).help("next secret"),
    Binding::new("left", &[key(Code::Left)], Action::Left, MATRIX).help("previous secret"),
    // from the grant to the program
    Binding::new("remedy", &[char_key('f')], Action::Remedy, WHY)
        .writing()
        .bar("remedy")
        .help("the page of the command that helps"),
    Binding::new("copy", &[char_key('c')], Action::Copy, WHY).bar("copy").help("the command that helps"),
    // the output of tasks
    Binding::new("hold", &[char_key(' ')], Action::Hold, LOGS).bar("stop scrolling").help("again: show the new lines"),
    Binding::new("wrap", &[char_key('W')], Action::Wrap, LOGS).bar("wrap").help("break long lines; again: cut them"),
    Binding::new("right", &[key(Code::Right)], Action::Right, LOGS).help("scroll long lines to the right"),
    Binding::new("left", &[key(Code::Left)], Action::Left, LOGS).help("scroll back to the left"),
    Binding::new("filter", &[char_key('/')], Action::Filter, LOGS)
        .bar("find")
        .help("mark every line that has the text"),
    Binding::new("next-hit", &[char_key('n')], Action::NextHit, LOGS)
        .bar("next hit")
        .help("the next older line that has the text"),
    Binding::new("previous-hit", &[char_key('N')], Action::PreviousHit, LOGS)
        .help("the next newer line that has the text"),
    // several objects at once
    Binding::new("mark", &[char_key(' ')], Action::Mark, MARKED)
        .menu("mark")
        .help("the next change is for all marked rows"),
    Binding::new("mark-all", &[char_key('*')], Action::MarkAll, MARKED)
        .help("mark every row that is shown; again: none"),
];
