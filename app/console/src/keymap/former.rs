//! Remembers what some letters meant up to version 0.3. A lesson that presses them gets that meaning, so that lessons
//! of users keep working. A person who presses one is told where its action is now.

use super::Action;
use crate::input::Key;
use crate::model::ListId::{
    self, Attention, Certificates, KeyChanges, Keys, Logs, Managers, Matrix, MatrixSecrets, Memory, NodeFiles,
    NodeTasks, Nodes, Readers, RotationTasks, Secrets, ServiceGrants, ServiceTasks, Services, Tasks, Versions, Why,
};
use crate::operations::OperationId;

const WITH_LOGS: &[ListId] = &[Attention, Services, ServiceTasks, Tasks, NodeTasks, RotationTasks];
const KEYS: &[ListId] = &[Keys, KeyChanges];
const NODES: &[ListId] = &[Nodes, NodeFiles, NodeTasks];
const MATRIX: &[ListId] = &[Matrix, MatrixSecrets];
const EVERY_LIST: &[ListId] = &[];

/// The first row that fits counts.
const MEANINGS: &[(char, &[ListId], Action)] = &[
    ('l', WITH_LOGS, Action::Logs),
    ('l', EVERY_LIST, Action::AuditOf),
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
    ('y', &[Why], Action::Remedy),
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
    ('f', &[Logs], Action::Hold),
    ('w', &[Logs], Action::Wrap),
];

pub fn action(list: ListId, key: Key) -> Option<Action> {
    let fits = |(letter, lists, _): &&(char, &[ListId], Action)| {
        key.typed() == Some(*letter) && (lists.is_empty() || lists.contains(&list))
    };
    MEANINGS.iter().find(fits).map(|(_, _, action)| *action)
}
