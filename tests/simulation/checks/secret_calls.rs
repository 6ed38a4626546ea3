//! L: checks that the calls on each secret are linearizable: creations, rotations, revocations, removals and lists,
//! from all clients. A refusal as "not found" counts as a read, too.

use std::collections::BTreeMap;

use wardroom_api::v1;

use super::Findings;
use crate::history::{Call, ClientRequest, History, Outcome};
use crate::linearizable::{Operation, first_impossible};

/// What clients can see of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SecretView {
    Absent,
    Present {
        /// The number of the newest version.
        newest: u32,
        /// Whether the newest version was revoked.
        revoked: bool,
    },
}

impl SecretView {
    pub(crate) fn of(secret: &v1::Secret) -> Self {
        let Some(newest) = secret.versions.last() else { return Self::Present { newest: 0, revoked: false } };
        let revoked = matches!(newest.state(), v1::VersionState::Revoked | v1::VersionState::Destroyed);
        Self::Present { newest: newest.number, revoked }
    }
}

#[derive(Debug)]
enum Effect {
    Create,
    /// Creates this version. `None` if the caller does not know its number, because it got no answer or the secret was
    /// removed before the answer.
    Rotate(Option<u32>),
    Revoke,
    Remove,
    Read(SecretView),
}

/// The secret after `effect`, or `None` if the effect is impossible.
fn step(before: SecretView, effect: &Effect) -> Option<SecretView> {
    match (before, effect) {
        (SecretView::Absent, Effect::Create) => Some(SecretView::Present { newest: 1, revoked: false }),
        (SecretView::Present { newest, .. }, Effect::Rotate(number))
            if number.is_none_or(|number| number == newest + 1) =>
        {
            Some(SecretView::Present { newest: newest + 1, revoked: false })
        }
        (SecretView::Present { newest, .. }, Effect::Revoke) => Some(SecretView::Present { newest, revoked: true }),
        (SecretView::Present { .. }, Effect::Remove) => Some(SecretView::Absent),
        (before, Effect::Read(seen)) if before == *seen => Some(before),
        _ => None,
    }
}

pub(crate) fn check(history: &History) -> Findings {
    let created = history.calls.iter().filter(|call| matches!(call.request, ClientRequest::CreateSecret { .. }));
    let mut findings: Findings = created.filter_map(|created| check_secret(history, created)).collect();
    for list in &history.lists {
        let mut earlier_calls =
            history.calls.iter().filter(|call| call.answered_ms.is_some_and(|answered_ms| answered_ms < list.sent_ms));
        if let Some(call) = earlier_calls.find(|call| call.index().is_some_and(|index| index > list.index)) {
            findings.push(format!("L {list} lacks an earlier change: {call}"));
        }
    }
    findings
}

/// Checks the secret that `created` has created, or may have.
fn check_secret(history: &History, created: &Call) -> Option<String> {
    let ClientRequest::CreateSecret { name, .. } = &created.request else { return None };
    let id = created.answer().map(|answer| answer.id.as_str());
    let mut operations = Vec::new();
    let mut sources = Vec::new();
    for call in &history.calls {
        let is_about_secret = call.number == created.number || (id.is_some() && call.request.secret() == id);
        if !is_about_secret {
            continue;
        }
        if may_be_a_lost_rotation(call) {
            operations.push(Operation { effect: Effect::Rotate(None), sent_ms: call.sent_ms, answered_ms: None });
            sources.push(call.to_string());
        }
        if let Some(effect) = effect(call)
            && !is_merged(history, call)
        {
            let answered_ms = if matches!(call.outcome, Outcome::Unknown(_)) { None } else { call.answered_ms };
            operations.push(Operation { effect, sent_ms: call.sent_ms, answered_ms });
            sources.push(call.to_string());
        }
    }
    for list in &history.lists {
        let seen = list.secrets.get(name).copied().unwrap_or(SecretView::Absent);
        operations.push(Operation {
            effect: Effect::Read(seen),
            sent_ms: list.sent_ms,
            answered_ms: Some(list.answered_ms),
        });
        sources.push(format!("{list}: {seen:?}"));
    }

    let impossible = first_impossible(SecretView::Absent, &operations, step)?;
    let impossible_at_ms = operations[impossible].answered_ms.unwrap_or(0);
    let mut earlier = Vec::new();
    for (operation, source) in operations.iter().zip(&sources) {
        if !matches!(operation.effect, Effect::Read(_)) && operation.sent_ms <= impossible_at_ms {
            earlier.push(source.as_str());
        }
    }
    Some(format!("L secret {name} is not linearizable at {}; its changes: {}", sources[impossible], earlier.join("; ")))
}

/// Whether the call may have created a version although its answer is "not found": a manager also answers so if the
/// secret was removed after the rotation, before that manager had applied it.
fn may_be_a_lost_rotation(call: &Call) -> bool {
    let is_rotation = matches!(call.request, ClientRequest::RotateSecret { .. });
    is_rotation && matches!(effect(call), Some(Effect::Read(SecretView::Absent)))
}

/// Whether an equal call was answered with the same entry of the log. If two managers are asked at once to remove a
/// secret, one change can answer both.
fn is_merged(history: &History, call: &Call) -> bool {
    let Some(index) = call.index() else { return false };
    history
        .calls
        .iter()
        .take(call.number)
        .any(|earlier| earlier.request == call.request && earlier.index() == Some(index))
}

/// The call's effect on its secret. `None` if the call was refused for a reason that says nothing about the secret.
fn effect(call: &Call) -> Option<Effect> {
    match &call.outcome {
        Outcome::Refused(why) if why.ends_with("not found") => return Some(Effect::Read(SecretView::Absent)),
        Outcome::Refused(_) => return None,
        Outcome::Ok(_) | Outcome::Unknown(_) => {}
    }
    match &call.request {
        ClientRequest::CreateSecret { .. } => Some(Effect::Create),
        ClientRequest::RotateSecret { .. } => match call.answer() {
            Some(answer) if answer.version > 0 => Some(Effect::Rotate(Some(answer.version))),
            _ => Some(Effect::Rotate(None)),
        },
        ClientRequest::RevokeSecret { .. } => Some(Effect::Revoke),
        ClientRequest::RemoveSecret { .. } => Some(Effect::Remove),
        ClientRequest::CreateService { .. } | ClientRequest::RemoveService { .. } => None,
    }
}

/// The secrets of a list by name.
pub(crate) fn secret_views(objects: Vec<v1::Object>) -> BTreeMap<String, SecretView> {
    let secrets = objects.into_iter().filter_map(|object| match object.kind {
        Some(v1::object::Kind::Secret(secret)) => Some((secret.name.clone(), SecretView::of(&secret))),
        _ => None,
    });
    secrets.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Answer;

    #[test]
    fn a_secret_can_be_removed_only_once_except_by_equal_calls() {
        let findings = |indexes: [u64; 2]| {
            let mut history = History::default();
            let created = ClientRequest::CreateSecret { name: "db".to_owned(), value: "value".to_owned() };
            let created = history.record_request("m1", created, 0);
            history.record_answer(created, Ok(Answer { index: 1, id: "s".to_owned(), version: 1 }), 1);
            for index in indexes {
                let removed = history.record_request("m1", ClientRequest::RemoveSecret { secret: "s".to_owned() }, 2);
                history.record_answer(removed, Ok(Answer { index, id: "s".to_owned(), version: 0 }), 3);
            }
            check(&history).len()
        };
        assert_eq!(findings([2, 2]), 0);
        assert_eq!(findings([2, 3]), 1);
    }
}
