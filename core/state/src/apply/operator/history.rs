//! Records who had which access, and when.
//!
//! After every command, this module works out what access the changed operators and services have now, and compares
//! that with the history.
//!
//! Because this happens in one place, no command can end an access without leaving a record.

use std::collections::BTreeSet;

use crate::apply::transaction::Transaction;
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::access::{Access, Period, Rights, Share, Subject};
use crate::model::operator::Operator;
use crate::model::service::Service;
use crate::store::State;
use crate::store::indexes::{ACCESS_SINCE, ENDED_ACCESS, OPEN_ACCESS};

/// How many past periods of access, such as a removed operator's time as an admin, the access history keeps.
const ENDED_KEPT: usize = if cfg!(test) { 8 } else { 5_000 };

/// Starts the access history when the state reaches a format that has one.
///
/// Nothing is known about the past, so the current access of each operator and service is assumed to date from its
/// creation. If an existing cluster is being upgraded (`is_upgrade`), the history is marked as complete only from now
/// on.
pub(in crate::apply) fn begin(transaction: &mut Transaction<'_>, is_upgrade: bool) {
    if is_upgrade {
        set_complete_since(transaction, transaction.now_ms);
    }
    for (subject, created_at_ms) in all_subjects(transaction.state) {
        update_periods(transaction, &subject, created_at_ms);
    }
    // Clients get the access history together with the teams.
    transaction.emit_change(ObjectKey::Teams);
}

/// Updates the access history of every operator and service that the current command has changed.
///
/// If it has changed a team, all operators and services are checked, because any of them may be affected.
pub(in crate::apply) fn record_access_changes(transaction: &mut Transaction<'_>) {
    if !transaction.state.supports(Feature::ACCESS_HISTORY) {
        return;
    }
    let mut subjects = BTreeSet::new();
    for key in transaction.changed() {
        match key {
            ObjectKey::Operator(id) => _ = subjects.insert(Subject::Operator(id.clone())),
            ObjectKey::Service(id) => _ = subjects.insert(Subject::Service(id.clone())),
            ObjectKey::Teams => {
                subjects.extend(all_subjects(transaction.state).into_iter().map(|(subject, _)| subject));
            }
            _ => {}
        }
    }
    for subject in subjects {
        update_periods(transaction, &subject, transaction.now_ms);
    }
}

/// Moves every time in the access history that lies in the future back to the present. This is needed after a wrong
/// clock has been corrected.
pub(in crate::apply) fn set_back(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    let history = transaction.state.access_history().clone();
    for (subject, periods) in history.open {
        let periods = periods.into_iter().map(|period| clamp_to_now(period, now_ms)).collect();
        set_open_periods(transaction, &subject, periods);
    }
    for (number, period) in history.ended {
        set_ended_period(transaction, number, Some(clamp_to_now(period, now_ms)));
    }
    if history.complete_since_ms > now_ms {
        set_complete_since(transaction, now_ms);
    }
}

fn clamp_to_now(period: Period, now_ms: i64) -> Period {
    Period {
        from_ms: period.from_ms.min(now_ms),
        until_ms: period.until_ms.map(|until_ms| until_ms.min(now_ms)),
        ..period
    }
}

/// All operators and services, each with the time of its creation.
fn all_subjects(state: &State) -> Vec<(Subject, i64)> {
    let operators =
        state.operators().values().map(|operator| (Subject::Operator(operator.id.clone()), operator.created_at_ms));
    let services =
        state.services().values().map(|service| (Subject::Service(service.id.clone()), service.created_at_ms));
    operators.chain(services).collect()
}

/// Brings the history of one operator or service in line with the access that it has now.
///
/// Periods for access that it has lost are ended, and a period starting at `from_ms` is opened for each new access.
fn update_periods(transaction: &mut Transaction<'_>, subject: &Subject, from_ms: i64) {
    let accesses = current_accesses(transaction.state, subject);
    let old_periods = transaction.state.access_history().open.get(subject).cloned().unwrap_or_default();
    let (mut open_periods, ended_periods): (Vec<_>, Vec<_>) =
        old_periods.into_iter().partition(|period| accesses.contains(&period.access));

    for access in accesses {
        let is_new = open_periods.iter().all(|period| period.access != access);
        if is_new {
            open_periods.push(Period { access, from_ms, until_ms: None });
        }
    }
    set_open_periods(transaction, subject, open_periods);
    for period in ended_periods {
        end_period(transaction, period);
    }
}

/// Returns the current rights of an operator, or the secrets that a service currently shares with its team. The list is
/// empty if the operator or service was removed.
fn current_accesses(state: &State, subject: &Subject) -> Vec<Access> {
    match subject {
        Subject::Operator(id) => match state.operators().get(id) {
            Some(operator) => vec![Access::Operator(operator_rights(state, operator))],
            None => Vec::new(),
        },
        Subject::Service(id) => match state.services().get(id) {
            Some(service) => shared_secrets(state, service),
            None => Vec::new(),
        },
    }
}

/// Collects what an operator may do, and until when. Only a runner's token is limited to a list of secrets.
fn operator_rights(state: &State, operator: &Operator) -> Rights {
    let (secrets, expires_ms) = match state.runner(&operator.id) {
        Some(runner) => (runner.secrets.clone(), runner.expires_at_ms),
        None => (Vec::new(), operator.certificate.not_after_ms),
    };
    // Two values mean "never expires": 0, for a Unix user, who has no certificate, and `i64::MAX`, for a token without
    // an expiry date.
    let never_expires = expires_ms == 0 || expires_ms == i64::MAX;
    Rights {
        name: operator.name.clone(),
        role: operator.role,
        team: state.teams().team_of(&operator.id).map(|(name, patterns)| (name.to_owned(), patterns.to_vec())),
        secrets,
        expires_ms: (!never_expires).then_some(expires_ms),
    }
}

/// Returns the secrets that the service uses but its team does not own. The team can access them through the service.
/// The list is empty if the service belongs to no team.
fn shared_secrets(state: &State, service: &Service) -> Vec<Access> {
    let Some(team) = state.teams().owner(&service.spec.name) else { return Vec::new() };
    // Until an update has finished, some tasks still have the secrets of the previous spec.
    let previous_grants = if service.has_unfinished_update() { service.previous_grants() } else { &[] };

    let mut accesses = Vec::new();
    for grant in service.spec.grants.iter().chain(previous_grants) {
        let secret = state.secret_name(&grant.secret);
        if state.teams().owner(secret) != Some(team) {
            let share = Share { team: team.to_owned(), service: service.spec.name.clone(), secret: secret.to_owned() };
            accesses.push(Access::Share(share));
        }
    }
    accesses
}

/// Ends a period of access now, and adds it to the list of ended periods.
///
/// If that list is full, its oldest period is dropped, and the history is marked as complete only since the end of the
/// dropped period.
fn end_period(transaction: &mut Transaction<'_>, period: Period) {
    let history = transaction.state.access_history();
    let number = match history.ended.last_key_value() {
        Some((newest_number, _)) => newest_number + 1,
        None => 0,
    };
    if history.ended.len() >= ENDED_KEPT
        && let Some((&oldest_number, oldest)) = history.ended.first_key_value()
    {
        let since_ms = history.complete_since_ms.max(oldest.until_ms.unwrap_or(0));
        set_complete_since(transaction, since_ms);
        set_ended_period(transaction, oldest_number, None);
    }
    set_ended_period(transaction, number, Some(Period { until_ms: Some(transaction.now_ms), ..period }));
}

fn set_open_periods(transaction: &mut Transaction<'_>, subject: &Subject, periods: Vec<Period>) {
    let entry = (!periods.is_empty()).then_some(periods);
    if transaction.state.access_history().open.get(subject) != entry.as_ref() {
        transaction.set_map_entry(OPEN_ACCESS, |state| &mut state.access.history.open, subject, entry);
        // Clients get the access history together with the teams.
        transaction.emit_change(ObjectKey::Teams);
    }
}

fn set_ended_period(transaction: &mut Transaction<'_>, number: u64, period: Option<Period>) {
    transaction.set_map_entry(ENDED_ACCESS, |state| &mut state.access.history.ended, &number, period);
    transaction.emit_change(ObjectKey::Teams);
}

fn set_complete_since(transaction: &mut Transaction<'_>, since_ms: i64) {
    transaction.set_hashed_field(
        ACCESS_SINCE,
        |state| &mut state.access.history.complete_since_ms,
        ObjectKey::Teams,
        since_ms,
    );
}
