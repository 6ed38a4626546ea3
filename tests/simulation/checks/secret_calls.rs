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
        let newest = secret.versions.last();
        let gone =
            |version: &v1::Version| matches!(version.state(), v1::VersionState::Revoked | v1::VersionState::Destroyed);
        Self::Present { newest: newest.map_or(0, |version| version.number), revoked: newest.is_some_and(gone) }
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
    let created = history.calls.iter().filter(|call| matches!(call.ask, ClientRequest::CreateSecret { .. }));
    let mut findings: Findings = created.filter_map(|created| check_secret(history, created)).collect();
    for list in &history.lists {
        let is_before = |call: &&Call| call.answered_ms.is_some_and(|answered_ms| answered_ms < list.asked_ms);
        let lacks = |call: &&Call| call.answer().is_some_and(|answer| answer.index > list.index);
        let missing = history.calls.iter().filter(is_before).find(lacks);
        findings.extend(missing.map(|call| format!("L {list} lacks an earlier change: {call}")));
    }
    findings
}

/// Checks the secret that `created` has created, or may have.
fn check_secret(history: &History, created: &Call) -> Option<String> {
    let ClientRequest::CreateSecret { name, .. } = &created.ask else { return None };
    let id = created.answer().map(|answer| answer.id.as_str());
    let mut operations = Vec::new();
    let mut sources = Vec::new();
    for call in &history.calls {
        let is_this = call.number == created.number || call.ask.secret().is_some_and(|secret| Some(secret) == id);
        if is_this && may_be_a_lost_rotation(call) {
            operations.push(Operation { effect: Effect::Rotate(None), asked_ms: call.asked_ms, answered_ms: None });
            sources.push(call.to_string());
        }
        if let Some(effect) = effect(call).filter(|_| is_this && !is_merged(history, call)) {
            let answered_ms = call.answered_ms.filter(|_| !matches!(call.outcome, Outcome::Unknown(_)));
            operations.push(Operation { effect, asked_ms: call.asked_ms, answered_ms });
            sources.push(call.to_string());
        }
    }
    for list in &history.lists {
        let seen = list.secrets.get(name).copied().unwrap_or(SecretView::Absent);
        operations.push(Operation {
            effect: Effect::Read(seen),
            asked_ms: list.asked_ms,
            answered_ms: Some(list.answered_ms),
        });
        sources.push(format!("{list}: {seen:?}"));
    }
    let impossible = first_impossible(SecretView::Absent, &operations, step)?;
    let before = |operation: &Operation<Effect>| {
        !matches!(operation.effect, Effect::Read(_))
            && operation.asked_ms <= operations[impossible].answered_ms.unwrap_or(0)
    };
    let earlier =
        operations.iter().zip(&sources).filter(|(operation, _)| before(operation)).map(|(_, source)| source.as_str());
    let earlier: Vec<&str> = earlier.collect();
    Some(format!("L secret {name} is not linearizable at {}; its changes: {}", sources[impossible], earlier.join("; ")))
}

/// Whether the call may have created a version although its answer is "not found": a manager also answers so if the
/// secret was removed after the rotation, before that manager had applied it.
fn may_be_a_lost_rotation(call: &Call) -> bool {
    let is_rotation = matches!(call.ask, ClientRequest::RotateSecret { .. });
    is_rotation && matches!(effect(call), Some(Effect::Read(SecretView::Absent)))
}

/// Whether an equal call was answered with the same entry of the log. If two managers are asked at once to remove a
/// secret, one change can answer both.
fn is_merged(history: &History, call: &Call) -> bool {
    let index = |call: &Call| call.answer().map(|answer| answer.index);
    let mut earlier = history.calls.iter().take(call.number).filter(|earlier| earlier.ask == call.ask);
    index(call).is_some() && earlier.any(|earlier| index(earlier) == index(call))
}

/// The call's effect on its secret. `None` if the call was refused for a reason that says nothing about the secret.
fn effect(call: &Call) -> Option<Effect> {
    match &call.outcome {
        Outcome::Refused(why) if why.ends_with("not found") => return Some(Effect::Read(SecretView::Absent)),
        Outcome::Refused(_) => return None,
        Outcome::Ok(_) | Outcome::Unknown(_) => {}
    }
    match &call.ask {
        ClientRequest::CreateSecret { .. } => Some(Effect::Create),
        ClientRequest::RotateSecret { .. } => {
            Some(Effect::Rotate(call.answer().map(|answer| answer.version).filter(|version| *version > 0)))
        }
        ClientRequest::RevokeSecret { .. } => Some(Effect::Revoke),
        ClientRequest::RemoveSecret { .. } => Some(Effect::Remove),
        ClientRequest::CreateService { .. } | ClientRequest::RemoveService { .. } => None,
    }
}

/// The secrets of a list by name.
pub(crate) fn listed(objects: Vec<v1::Object>) -> BTreeMap<String, SecretView> {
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
            let created = history.ask("m1", created, 0);
            history.answered(created, Ok(Answer { index: 1, id: "s".to_owned(), version: 1 }), 1);
            for index in indexes {
                let removed = history.ask("m1", ClientRequest::RemoveSecret { secret: "s".to_owned() }, 2);
                history.answered(removed, Ok(Answer { index, id: "s".to_owned(), version: 0 }), 3);
            }
            check(&history).len()
        };
        assert_eq!(findings([2, 2]), 0);
        assert_eq!(findings([2, 3]), 1);
    }
}
