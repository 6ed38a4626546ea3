//! Remembers what keys meant in earlier versions of the console.
//!
//! Users' lessons in the old file format 1 still press those keys, and get the old meaning so that they keep working. A
//! person who presses an old key is told how to reach its action now.

mod lessons;

pub use lessons::translate;

use super::Action;
use crate::input::{Code, Key};
use crate::model::ListId::{
    self, Alerts, Attention, Backups, Certificates, Joined, KeyChanges, Keys, Logs, Managers, Matrix, MatrixSecrets,
    Memory, NodeFiles, NodeTasks, Nodes, People, Readers, RotationTasks, Secrets, ServiceGrants, ServiceTasks,
    Services, Tasks, Versions, Why,
};
use crate::operations::OperationId;

const WITH_LOGS: &[ListId] = &[Attention, Services, ServiceTasks, Tasks, NodeTasks, RotationTasks];
const KEYS: &[ListId] = &[Keys, KeyChanges];
const NODES: &[ListId] = &[Nodes, NodeFiles, NodeTasks];
const MATRIX: &[ListId] = &[Matrix, MatrixSecrets];
const EVERY_LIST: &[ListId] = &[];

/// What each letter key did in wardroom 0.3, and in which of the console's lists. The first matching entry is used.
const MEANINGS: &[(char, &[ListId], Action)] = &[
    ('l', WITH_LOGS, Action::Logs),
    ('l', EVERY_LIST, Action::ShowHistory),
    ('L', KEYS, Action::Change(OperationId::Lock)),
    ('L', WITH_LOGS, Action::Logs),
    ('L', &[ServiceGrants, Why, Versions, Readers], Action::Logs),
    ('P', &[Secrets, Memory], Action::Change(OperationId::PruneSecret)),
    ('W', &[Secrets, Memory, Versions, Readers], Action::Change(OperationId::WriteOffCopies)),
    ('D', &[Secrets], Action::Change(OperationId::RemoveSecret)),
    ('x', &[Readers], Action::Change(OperationId::RevokeSecret)),
    ('p', MATRIX, Action::Plan),
    ('u', MATRIX, Action::Undo),
    ('f', &[Services, ServiceTasks, ServiceGrants], Action::Change(OperationId::ReplaceTasks)),
    ('y', &[Why], Action::Fix),
    ('y', MATRIX, Action::Plan),
    ('y', EVERY_LIST, Action::Details),
    ('p', NODES, Action::Change(OperationId::PromoteOrDemoteNode)),
    ('a', NODES, Action::Change(OperationId::SetAvailability)),
    ('u', KEYS, Action::ShowUnlockKey),
    ('a', KEYS, Action::Change(OperationId::ToggleAutolock)),
    ('R', KEYS, Action::Change(OperationId::RotateDiskKeys)),
    ('c', &[Keys, KeyChanges, Certificates], Action::Change(OperationId::RotateRoot)),
    ('t', &[Nodes, Keys, KeyChanges], Action::ShowToken),
    ('s', &[Managers], Action::Change(OperationId::StepDown)),
    ('b', &[Attention], Action::Change(OperationId::BackUp)),
    ('f', &[Logs], Action::PauseScrolling),
    ('w', &[Logs], Action::Wrap),
];

/// Returns what the key did in this list in earlier versions. `None` if the key needs no translation.
pub fn action(list: ListId, key: Key) -> Option<Action> {
    for (letter, lists, action) in MEANINGS {
        let applies_to_list = *lists == EVERY_LIST || lists.contains(&list);
        if key.typed_char() == Some(*letter) && applies_to_list {
            return Some(*action);
        }
    }
    movement(list, key)
}

/// Translates arrow keys, `j` and `k` for lists whose rows and columns have been swapped since. In earlier versions the
/// managers were side by side, and the grant matrix had a row per service and a column per secret.
fn movement(list: ListId, key: Key) -> Option<Action> {
    match (list, key.code) {
        (Managers | Matrix | MatrixSecrets, Code::Right) => Some(Action::Down),
        (Managers | Matrix | MatrixSecrets, Code::Left) => Some(Action::Up),
        (Matrix | MatrixSecrets, Code::Down | Code::Char('j')) => Some(Action::Right),
        (Matrix | MatrixSecrets, Code::Up | Code::Char('k')) => Some(Action::Left),
        _ => None,
    }
}

const PRUNE: Action = Action::Change(OperationId::PruneSecret);
const WRITE_OFF: Action = Action::Change(OperationId::WriteOffCopies);
const REMOVE: Action = Action::Change(OperationId::RemoveSecret);
const FIND_LEAK: Action = Action::Change(OperationId::FindLeak);
const DRAIN: Action = Action::Change(OperationId::SetAvailability);
const PROMOTE: Action = Action::Change(OperationId::PromoteOrDemoteNode);
const END_SCHEDULE: Action = Action::Change(OperationId::EndBackupSchedule);

/// Returns the actions in this list's menu in earlier releases, where the key 1 chose the first, 2 the second, and so
/// on.
fn numbered_entries(list: ListId) -> &'static [Action] {
    match list {
        Attention => &[Action::Change(OperationId::BackUp), Action::Checks],
        Memory => &[PRUNE, WRITE_OFF, REMOVE, Action::Leak, FIND_LEAK, Action::Checks],
        Secrets => &[PRUNE, WRITE_OFF, REMOVE, Action::Leak, FIND_LEAK, Action::WhoCanRead],
        Versions => &[WRITE_OFF, Action::Leak, Action::WhoCanRead],
        Readers => &[WRITE_OFF, Action::Leak],
        Managers => &[Action::Change(OperationId::StepDown)],
        Keys | KeyChanges => &[
            Action::Change(OperationId::ToggleAutolock),
            Action::Change(OperationId::Lock),
            Action::Change(OperationId::RotateDiskKeys),
            Action::Change(OperationId::RotateRoot),
            Action::ShowUnlockKey,
            Action::ShowToken,
        ],
        Certificates => &[Action::Change(OperationId::RotateRoot)],
        Nodes | NodeFiles | NodeTasks => &[DRAIN, PROMOTE, Action::ShowToken],
        Joined => &[Action::ShowToken],
        Backups => &[END_SCHEDULE, Action::Change(OperationId::ExportBackup)],
        Alerts => &[Action::Change(OperationId::EditAlertSettings)],
        People => &[Action::Change(OperationId::AssignNodeToTeam)],
        Matrix | MatrixSecrets => &[Action::Undo],
        _ => &[],
    }
}

/// Returns the menu entry that this digit chose in earlier versions. `WRITE_OFF` and `END_SCHEDULE` had a number only
/// while they were offered, so the numbers of later entries depend on `is_offered`.
pub fn menu_entry(list: ListId, key: Key, is_offered: impl Fn(Action) -> bool) -> Option<Action> {
    let entries = numbered_entries(list).iter().copied();
    let numbered = entries.filter(|action| ![WRITE_OFF, END_SCHEDULE].contains(action) || is_offered(*action));
    let (action, _) = numbered.zip('1'..='9').find(|(_, digit)| key.typed_char() == Some(*digit))?;
    Some(action)
}
