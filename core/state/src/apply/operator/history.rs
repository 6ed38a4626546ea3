//! Keeps the history of access. After every command, it compares the access that follows from the changed objects with
//! the open periods, so no command can end an access without a record.

use std::collections::BTreeSet;

use crate::apply::secret::may_return_to_previous_spec;
use crate::apply::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::access::{Access, Period, Rights, Share, Subject};
use crate::model::operator::Operator;
use crate::model::service::Service;
use crate::store::State;
use crate::store::indexes::{ACCESS_SINCE, ENDED_ACCESS, OPEN_ACCESS};

/// The most periods that are kept after their end.
const ENDED_KEPT: usize = if cfg!(test) { 8 } else { 5_000 };

/// Begins the history. What an operator or a service has now counts since its creation, because nothing else is known.
pub(in crate::apply) fn begin(transaction: &mut Transaction<'_>, is_upgrade: bool) {
    if is_upgrade {
        set_complete_since(transaction, transaction.now_ms);
    }
    for (subject, created_at_ms) in subjects(transaction.state) {
        compare(transaction, &subject, created_at_ms);
    }
    transaction.emit_change(ObjectKey::Teams);
}

/// Records how a command has changed access.
pub(in crate::apply) fn follow(transaction: &mut Transaction<'_>) {
    if transaction.state.format() < 7 {
        return;
    }
    let mut changed = BTreeSet::new();
    for key in transaction.changed() {
        match key {
            ObjectKey::Operator(id) => _ = changed.insert(Subject::Operator(id.clone())),
            ObjectKey::Service(id) => _ = changed.insert(Subject::Service(id.clone())),
            ObjectKey::Teams => changed.extend(subjects(transaction.state).into_iter().map(|(subject, _)| subject)),
            _ => {}
        }
    }
    for subject in changed {
        compare(transaction, &subject, transaction.now_ms);
    }
}

/// Moves the times that are in the future to the present.
pub(in crate::apply) fn set_back(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    let limited = |period: Period| Period {
        from_ms: period.from_ms.min(now_ms),
        until_ms: period.until_ms.map(|until_ms| until_ms.min(now_ms)),
        ..period
    };
    let history = transaction.state.access_history().clone();
    for (subject, periods) in history.open {
        set_open(transaction, &subject, periods.into_iter().map(limited).collect());
    }
    for (number, period) in history.ended {
        set_ended(transaction, number, Some(limited(period)));
    }
    if history.complete_since_ms > now_ms {
        set_complete_since(transaction, now_ms);
    }
}

/// All operators and services, each with the time of its creation.
fn subjects(state: &State) -> Vec<(Subject, i64)> {
    let operators = state.operators().values().map(|it| (Subject::Operator(it.id.clone()), it.created_at_ms));
    let services = state.services().values().map(|it| (Subject::Service(it.id.clone()), it.created_at_ms));
    operators.chain(services).collect()
}

/// Ends the periods of the subject whose access is gone, and begins one at `from_ms` for each new access.
fn compare(transaction: &mut Transaction<'_>, subject: &Subject, from_ms: i64) {
    let state = &*transaction.state;
    let present: Vec<Access> = match subject {
        Subject::Operator(id) => state.operators().get(id).map(|it| rights(state, it)).into_iter().collect(),
        Subject::Service(id) => state.services().get(id).map(|it| shares(state, it)).unwrap_or_default(),
    };
    let before = state.access_history().open.get(subject).cloned().unwrap_or_default();
    let (mut open, over): (Vec<_>, Vec<_>) = before.into_iter().partition(|period| present.contains(&period.access));
    for access in present {
        if open.iter().all(|period| period.access != access) {
            open.push(Period { access, from_ms, until_ms: None });
        }
    }
    set_open(transaction, subject, open);
    for period in over {
        end(transaction, period);
    }
}

fn rights(state: &State, operator: &Operator) -> Access {
    let runner = state.runner(&operator.id);
    // A Unix user has no certificate, and a token may have no end.
    let expires_ms = runner.map_or(operator.certificate.not_after_ms, |runner| runner.ends_at_ms);
    Access::Operator(Rights {
        name: operator.name.clone(),
        role: operator.role,
        team: state.teams().of(&operator.id).map(|(name, patterns)| (name.to_owned(), patterns.to_vec())),
        secrets: runner.map(|runner| runner.secrets.clone()).unwrap_or_default(),
        expires_ms: Some(expires_ms).filter(|at_ms| *at_ms != 0 && *at_ms != i64::MAX),
    })
}

fn shares(state: &State, service: &Service) -> Vec<Access> {
    let Some(team) = state.teams().owner(&service.spec.name) else { return Vec::new() };
    // Until an update has ended, some tasks have the secrets of the previous spec.
    let previous = service.previous.iter().filter(|_| may_return_to_previous_spec(service));
    let grants = std::iter::once(&service.spec).chain(previous).flat_map(|spec| &spec.grants);
    let secrets = grants.map(|grant| state.secret_name(&grant.secret));
    let share = |secret: &str| {
        Access::Share(Share { team: team.to_owned(), service: service.spec.name.clone(), secret: secret.to_owned() })
    };
    secrets.filter(|secret| state.teams().owner(secret) != Some(team)).map(share).collect()
}

fn end(transaction: &mut Transaction<'_>, period: Period) {
    let ended = &transaction.state.access_history().ended;
    let number = ended.last_key_value().map_or(0, |(newest, _)| newest + 1);
    if let Some((&oldest, dropped)) = ended.first_key_value().filter(|_| ended.len() >= ENDED_KEPT) {
        let since_ms = transaction.state.access_history().complete_since_ms.max(dropped.until_ms.unwrap_or(0));
        set_complete_since(transaction, since_ms);
        set_ended(transaction, oldest, None);
    }
    set_ended(transaction, number, Some(Period { until_ms: Some(transaction.now_ms), ..period }));
}

fn set_open(transaction: &mut Transaction<'_>, subject: &Subject, periods: Vec<Period>) {
    let periods = Some(periods).filter(|periods| !periods.is_empty());
    if transaction.state.access_history().open.get(subject) != periods.as_ref() {
        transaction.set_entry(OPEN_ACCESS, |state| &mut state.format7.access.open, subject, periods);
        transaction.emit_change(ObjectKey::Teams);
    }
}

fn set_ended(transaction: &mut Transaction<'_>, number: u64, period: Option<Period>) {
    transaction.set_entry(ENDED_ACCESS, |state| &mut state.format7.access.ended, &number, period);
    transaction.emit_change(ObjectKey::Teams);
}

fn set_complete_since(transaction: &mut Transaction<'_>, since_ms: i64) {
    let part: fn(&mut State) -> &mut i64 = |state| &mut state.format7.access.complete_since_ms;
    transaction.set_part(ACCESS_SINCE, part, ObjectKey::Teams, since_ms);
}
