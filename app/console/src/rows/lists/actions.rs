//! Defines the actions that several lists offer. An action of a single list is in the description of that list.

use crate::input::{Code, char_key, ctrl, key};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};

pub const OPEN: Binding = Binding::open().help("show the selected row on its own screen");

// Actions on secrets
pub const CREATE_SECRET: Binding =
    Binding::change("new", &[char_key('n')], OperationId::CreateSecret).bar("new").help("create a secret");
pub const ROTATE_SECRET: Binding = Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret)
    .bar("rotate")
    .help("give the secret a new value");
pub const GRANT_TO_SERVICE: Binding = Binding::change("grant", &[char_key('a')], OperationId::GrantSecret)
    .bar("access")
    .help("let a service read the secret");
pub const ROLL_BACK_SECRET: Binding = Binding::change("roll-back", &[char_key('b')], OperationId::RollBackSecret)
    .bar("roll back")
    .help("make an earlier value current again");
pub const REVOKE_SECRET: Binding = Binding::change("revoke", &[char_key('x'), ctrl('d')], OperationId::RevokeSecret)
    .bar("revoke")
    .help("destroy one version, or the whole secret");
pub const EDIT_SECRET: Binding = Binding::new("edit", &[char_key('e')], Action::EditSecret)
    .writing()
    .menu("edit")
    .help("change settings and labels, or a config's text");
pub const SHOW_LEAK: Binding = Binding::new("leak", &[char_key('X')], Action::Leak)
    .bar("trace leak")
    .help("show who had this value and how to respond");
pub const FIND_LEAK: Binding = Binding::new("find-leak", NO_KEY, Action::Change(OperationId::FindLeak))
    .menu("find a leaked value")
    .help("paste a value to find its secret");
pub const PRUNE_SECRET: Binding = Binding::change("prune", NO_KEY, OperationId::PruneSecret)
    .menu("prune")
    .help("destroy old versions that no task uses");
pub const WRITE_OFF_COPIES: Binding = Binding::change("write-off", NO_KEY, OperationId::WriteOffCopies)
    .menu("write off")
    .help("stop reporting copies that nobody can erase");
pub const REMOVE_SECRET: Binding = Binding::change("remove", NO_KEY, OperationId::RemoveSecret)
    .menu("remove")
    .help("remove a secret that no service uses");
pub const USED_BY: Binding = Binding::new("used-by", &[char_key('u')], Action::UsedBy)
    .menu("used by")
    .help("list the services that may read the secret");

// Actions on rotations
pub const PAUSE_ROTATION: Binding = Binding::change("hold", &[char_key('p')], OperationId::PauseOrResumeRotation)
    .bar("pause")
    .help("pause or resume the rotation");
pub const ROLL_BACK_ROTATION: Binding =
    Binding::change("call-off", &[char_key('b'), char_key('x'), ctrl('d')], OperationId::CancelRotation)
        .bar("roll back")
        .help("cancel the rotation and restore the old value");
pub const CANCEL_ROTATION: Binding =
    Binding::change("call-off", &[ctrl('d')], OperationId::CancelRotation).help("cancel the secret's rotation");

// Actions on services
pub const SERVICE_LOGS: Binding = Binding::new("logs", &[char_key('l')], Action::Logs)
    .bar("logs")
    .help("show the logs of the selected task or service");
pub const SCALE_SERVICE: Binding = Binding::change("scale", &[char_key('s')], OperationId::ScaleService)
    .bar("scale")
    .help("change the number of tasks");
pub const EDIT_SERVICE: Binding = Binding::new("edit", &[char_key('e')], Action::Edit)
    .writing()
    .bar("edit")
    .help("change the settings in your $EDITOR");
pub const RESTART_SERVICE: Binding = Binding::change("replace-tasks", &[char_key('r')], OperationId::ReplaceTasks)
    .bar("restart")
    .help("replace every task with a new one");
pub const GRANT_A_SECRET: Binding = Binding::change("grant", &[char_key('a')], OperationId::GrantSecret)
    .bar("access")
    .help("let the service read a secret");
pub const ROLL_BACK_SERVICE: Binding = Binding::change("roll-back", &[char_key('b')], OperationId::RollBackService)
    .bar("roll back")
    .help("restore the settings from before the last update");

// Actions on other rows
pub const MARK: Binding =
    Binding::new("mark", &[char_key(' ')], Action::Mark).menu("mark").help("select several rows for one change");
pub const MARK_ALL: Binding =
    Binding::new("mark-all", &[char_key('*')], Action::MarkAll).help("mark or unmark all rows");
pub const FIX: Binding = Binding::new("remedy", &[char_key('f')], Action::Fix)
    .writing()
    .bar("fix")
    .help("open the command that solves the problem");
pub const NEXT_ACROSS: Binding = Binding::new("right", &[key(Code::Right)], Action::Down).help("next item");
pub const PREVIOUS_ACROSS: Binding = Binding::new("left", &[key(Code::Left)], Action::Up).help("previous item");
pub const RENEW_OPERATOR: Binding = Binding::change("renew", &[char_key('r')], OperationId::RenewOperator)
    .bar("renew")
    .help("replace the certificate or token with a new one");
pub const WHO_CAN_READ: Binding = Binding::new("who-can-read", NO_KEY, Action::WhoCanRead)
    .menu("who can read it")
    .help("list people and runners, including indirect access");
pub const REMOVE_OPERATOR: Binding =
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveOperator)
        .bar("remove")
        .help("revoke this operator's access");
pub const SHOW_JOIN_TOKEN: Binding = Binding::new("tokens", NO_KEY, Action::ShowToken)
    .menu("show a join token")
    .help("needed to add a node to the cluster");
pub const BREAK_NODE: Binding = Binding::change("fault", &[char_key('D')], OperationId::CauseFault)
    .bar("break a node")
    .help("demo only: stop, freeze or disconnect a node");
pub const MUTE: Binding = Binding::change("mute", &[char_key('z')], OperationId::MuteOrUnmute)
    .bar("mute")
    .help("hide the finding for a while, or unmute it");
