//! Gets new values for the secrets that are due, and proposes their rotations. The leader generates a value, runs a
//! hook on its machine or asks a source. It encrypts and proposes the value like an operator's. It also withdraws the
//! old credentials that nothing uses any more.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;
use wardroom_state::command::{Command, CredentialChange, RotateSecret};
use wardroom_state::event::ObjectKey;
use wardroom_state::model::credential::{CredentialKey, Use};
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::{Schedule, Secret, Version, VersionState};
use wardroom_state::refusal::Refusal;
use wardroom_state::{State, validate};

use crate::context::Context;
use crate::hooks::SourceReply;
use crate::raft::ProposeError;
use crate::replica::{Changes, next_change};
use crate::secret_values;
use crate::sources::due_secrets::{LastRequests, due_at};
use crate::sources::identities::{self, NewValue};
use crate::sources::withdrawals::{self, Next};
use crate::sources::{accounts, requests};
use crate::wire::error::Failure;
use crate::wire::hours::{Hours, HoursError};
use crate::wire::value_origin::ValueOrigin;
use crate::worklist::{Scope, Timetable};

/// Most requests to one hook or source at a time. Each hook and source has its own limit, so one that hangs does not
/// block the others.
const CONCURRENT_MAX: usize = 4;
/// Pause after a proposal that was not confirmed.
const PAUSE: Duration = Duration::from_millis(500);
/// Shortest pause between two rounds in which sources may renew their logins.
const RENEWAL_PAUSE_MIN: Duration = Duration::from_secs(1);
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Runs while this manager leads. A running hook is killed when the lead is lost.
pub(crate) async fn lead(context: Context) {
    tokio::select! {
        biased;
        () = get_values(&context) => {}
        () = renew_logins(&context) => {}
    }
}

/// Renews the logins of sources until the caller drops the future.
async fn renew_logins(context: &Context) {
    let mut applied = context.replica.subscribe();
    let is_source = |key: &ObjectKey| match key {
        ObjectKey::Secret(id) => context.replica.read(|state| {
            let secret = state.secrets().get(id);
            secret.is_some_and(|secret| secret.name.starts_with(validate::SOURCE))
        }),
        _ => false,
    };
    loop {
        let due = requests::renew_logins(context).await;
        let pause = due.unwrap_or(RENEWAL_PAUSE_MAX).clamp(RENEWAL_PAUSE_MIN, RENEWAL_PAUSE_MAX);
        // The login of a new source may have to be renewed sooner.
        let _ = tokio::time::timeout(pause, next_change(&mut applied, |applied| applied.touches(is_source))).await;
    }
}

/// Work for one secret. Each secret has only one at a time, so that an account is not disabled while the next one is
/// issued.
enum Work {
    Make(SecretId),
    Track(SecretId),
    Wait(CredentialKey, Vec<Use>),
    Withdraw(CredentialKey),
}

impl Work {
    fn secret(&self) -> &SecretId {
        match self {
            Self::Make(secret) | Self::Track(secret) => secret,
            Self::Wait(key, _) | Self::Withdraw(key) => &key.secret,
        }
    }

    /// Returns `false` if a proposal has to be repeated.
    async fn run(&self, context: &Context) -> bool {
        match self {
            Self::Make(secret) => make(context, secret).await,
            Self::Track(secret) => {
                let commands = identities::track_stored(context, secret);
                commands.is_empty() || context.proposer.propose_as_system(Command::All(commands)).await.is_ok()
            }
            Self::Wait(key, uses) => {
                withdrawals::record(context, CredentialChange::Wait { key: key.clone(), uses: uses.clone() }).await
            }
            Self::Withdraw(key) => withdrawals::withdraw(context, key).await,
        }
    }

    /// The source or the hook that does the work. Empty for the leader's own.
    fn provider(&self, state: &State) -> String {
        let secret = match self {
            Self::Make(secret) => state.secrets().get(secret),
            Self::Withdraw(key) => return withdrawals::provider(state, key),
            Self::Track(_) | Self::Wait(..) => None,
        };
        match secret.and_then(|secret| secret.schedule.as_deref()) {
            Some(Schedule::Follow { from, .. }) => from.split(':').next().unwrap_or_default().to_lowercase(),
            Some(Schedule::Hook(name)) => format!("hook {name}"),
            Some(Schedule::Generate(_)) | None => String::new(),
        }
    }
}

/// When there is work for each secret with a schedule or a credential.
#[derive(Default)]
struct DueWork {
    values: Timetable<SecretId>,
    /// The secrets whose stored values have to be identified.
    untracked: BTreeSet<SecretId>,
    /// The secrets with old credentials. They are few, and almost any change may end their wait.
    withdrawing: BTreeSet<SecretId>,
    requests: LastRequests,
}

impl DueWork {
    /// Computes the times of the secrets that the changes may concern.
    fn update(&mut self, state: &State, changes: &Changes, now_ms: i64) {
        if changes.everything {
            self.values = Timetable::default();
        }
        let mut scope = Scope::default();
        scope.add(state, changes);
        // The scope of a new leader has only the secrets that reconciling concerns.
        if changes.touches(|key| matches!(key, ObjectKey::Cluster)) {
            scope.secrets.extend(state.retire_hooks().keys().cloned());
            scope.secrets.extend(state.credentials().filter(|(_, it)| it.is_open()).map(|(key, _)| key.secret.clone()));
        }
        for id in &scope.secrets {
            let secret = state.secrets().get(id);
            self.values.set(id, secret.and_then(|secret| due_at(state, secret, &self.requests, now_ms)));
            if secret.is_some_and(|secret| identities::lacks_records(state, secret)) {
                self.untracked.insert(id.clone());
            }
            if state.old_credentials(id).next().is_some() {
                self.withdrawing.insert(id.clone());
            }
        }
        self.withdrawing.retain(|id| state.old_credentials(id).next().is_some());
    }

    fn round(&self, state: &State, now_ms: i64) -> Round {
        let mut work: Vec<Work> = self.untracked.iter().cloned().map(Work::Track).collect();
        let mut times = Vec::from_iter(self.values.next_ms(now_ms));
        for id in &self.withdrawing {
            match withdrawals::next(state, id, now_ms) {
                Next::Wait(key, uses) => work.push(Work::Wait(key, uses)),
                Next::Withdraw(key) => work.push(Work::Withdraw(key)),
                Next::Idle(again_at_ms) => times.extend(again_at_ms),
            }
        }
        let due = self.values.due(now_ms).filter(|id| !withdrawals::is_imminent(state, id));
        work.extend(due.cloned().map(Work::Make));
        let work = work.into_iter().map(|work| (work.provider(state), work)).collect();
        Round { work, again_at_ms: times.into_iter().min(), now_ms }
    }
}

/// The work that is due in one state.
struct Round {
    /// Each with the source or hook that does it.
    work: Vec<(String, Work)>,
    /// When more work is due.
    again_at_ms: Option<i64>,
    now_ms: i64,
}

/// Returns only if the replica is gone; the caller drops the future when the term ends.
async fn get_values(context: &Context) {
    let mut applied = context.replica.subscribe();
    let mut corrections = context.time.corrections();
    let mut due = DueWork::default();
    let mut changes = Changes::everything();
    // The earliest time for the next attempt after a proposal has failed.
    let mut resume_at = Instant::now();
    let mut in_flight = FuturesUnordered::new();
    // The hook or source that works for each secret now.
    let mut busy: BTreeMap<SecretId, String> = BTreeMap::new();
    loop {
        if requests::is_taking_over(context) {
            if !Changes::default().next(&mut applied).await {
                return;
            }
            changes = Changes::everything();
            continue;
        }
        let now = Instant::now();
        let Round { work, again_at_ms, now_ms } = context.replica.read(|state| {
            let now_ms = context.time.now_ms(state);
            if changes.touches(|key| matches!(key, ObjectKey::Cluster)) {
                // The state's time may have been set back. A request in the future would delay the next one until then.
                due.requests.values_mut().for_each(|asked_ms| *asked_ms = now_ms.min(*asked_ms));
            }
            due.update(state, &std::mem::take(&mut changes), now_ms);
            due.round(state, now_ms)
        });
        for (provider, work) in work {
            let has_room = busy.values().filter(|other| **other == provider).count() < CONCURRENT_MAX;
            if resume_at > now || !has_room || busy.contains_key(work.secret()) {
                continue;
            }
            busy.insert(work.secret().clone(), provider);
            match &work {
                Work::Make(secret) => _ = due.requests.insert(secret.clone(), now_ms),
                Work::Track(secret) => _ = due.untracked.remove(secret),
                Work::Wait(..) | Work::Withdraw(_) => {}
            }
            in_flight.push(async move { (work.run(context).await, work) });
        }
        let next = again_at_ms.map(|at_ms| {
            let wait_ms = u64::try_from(at_ms.saturating_sub(now_ms)).unwrap_or(0).max(1);
            now + Duration::from_millis(wait_ms)
        });
        let again = if resume_at > now { Some(resume_at) } else { next };
        tokio::select! {
            biased;
            Some((is_done, work)) = in_flight.next() => {
                busy.remove(work.secret());
                // The time of its next work depends on this one, even if the state has not changed. But a value that
                // is no credential would be identified again and again.
                if !is_done || !matches!(work, Work::Track(_)) {
                    changes.keys.insert(ObjectKey::Secret(work.secret().clone()));
                }
                if !is_done {
                    resume_at = Instant::now() + PAUSE;
                }
            }
            open = changes.next(&mut applied) => if !open { return },
            Ok(()) = corrections.changed() => {}
            () = tokio::time::sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
        }
    }
}

/// Gets a new value and proposes its rotation, or records why that failed. Returns `false` if the proposal has to be
/// repeated.
async fn make(context: &Context, id: &SecretId) -> bool {
    let found = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let now_ms = context.time.now_ms(state);
        // Its hours may have ended while it waited for its turn.
        let is_due = copies_source(secret) || due_at(state, secret, &LastRequests::new(), now_ms)? <= now_ms;
        is_due.then(|| secret.clone())
    });
    let Some(secret) = found else { return true };
    let reason = match new_value(context, &secret).await {
        Ok(Some(new)) => {
            let cause = if copies_source(&secret) { RotationCause::Source } else { RotationCause::Age };
            return propose(context, &secret, one_change(rotation(context, &secret, &new, cause))).await;
        }
        Ok(None) => String::new(),
        Err(error) => error.to_string(),
    };
    let recorded = secret.schedule_failure.as_deref().map_or("", |(_, reason)| reason);
    if copies_source(&secret) && reason == recorded {
        return true;
    }
    if !reason.is_empty() {
        tracing::warn!(secret = %secret.name, reason, "cannot start a scheduled rotation");
    }
    let note = Command::NoteScheduleFailure { secret: secret.id.clone(), reason };
    propose(context, &secret, note).await
}

/// Whether the secret gets the value that its source has, and not one that is made for it.
fn copies_source(secret: &Secret) -> bool {
    matches!(secret.schedule.as_deref(), Some(Schedule::Follow { every_ms: 1.., .. }))
}

/// Why a secret that is due gets no new value. The state records the text as the failure of its schedule.
#[derive(Debug, thiserror::Error)]
enum NewValueError {
    #[error("hook {name}: {source}")]
    Hook { name: String, source: io::Error },
    #[error(transparent)]
    Source(Failure),
    #[error("--rotate-hours: {0}")]
    Hours(HoursError),
    #[error("the secret no longer has a rotation schedule")]
    NoSchedule,
    #[error(transparent)]
    Size(Refusal),
    #[error(transparent)]
    Template(Failure),
    #[error("{refusal}")]
    Placeholder { refusal: String },
    #[error("the new value is the same as the current value")]
    Unchanged,
    /// The source still has the current value, and warns of a problem in its own words.
    #[error("{remark}")]
    Warning { remark: String },
    #[error(
        "its source returned the value of {version}, which was rolled back or revoked; change the value at the source, \
         or accept it again with `wardroom secret rotate {secret}`"
    )]
    Withdrawn { version: String, secret: String },
}

/// Gets the next value, or `None` if the source still has the current one.
async fn new_value(context: &Context, secret: &Secret) -> Result<Option<SourceReply>, NewValueError> {
    check_hours(context, secret)?;
    let mut reply = SourceReply::default();
    match secret.schedule.as_deref() {
        Some(Schedule::Generate(length)) => {
            reply.value = wardroom_keys::password(&*context.random, usize::try_from(*length).unwrap_or(usize::MAX));
        }
        Some(Schedule::Hook(name)) => {
            let made = context.hooks.run(name, &secret.name).await;
            reply.value = made.map_err(|source| NewValueError::Hook { name: name.clone(), source })?;
        }
        Some(Schedule::Follow { from, .. }) => {
            let answer = accounts::next(context, from, Some(&secret.id), secret.max_age_ms).await;
            reply = answer.map_err(NewValueError::Source)?;
        }
        None => return Err(NewValueError::NoSchedule),
    }
    validate::secret_size(reply.value.len()).map_err(NewValueError::Size)?;
    secret_values::check_template(secret.template, &reply.value).map_err(NewValueError::Template)?;
    let current = super::current(context, &secret.id).ok().flatten();
    if let Some(refusal) =
        current.and_then(|current| secret_values::placeholder_refusal(secret, &current, &reply.value))
    {
        return Err(NewValueError::Placeholder { refusal });
    }
    let root = context.keyring.master_key();
    let fingerprint = root.fingerprint(&context.config.cluster_id, secret.id.as_str(), &reply.value);
    let has_value = |version: &&Version| version.fingerprint == fingerprint;
    if !copies_source(secret) {
        let current = secret.current.and_then(|number| secret.versions.get(&number));
        return match current.filter(has_value) {
            Some(_) => Err(NewValueError::Unchanged),
            None => Ok(Some(reply)),
        };
    }
    match secret.versions.values().rev().find(has_value) {
        Some(same) if same.state == VersionState::Current && reply.remark.is_empty() => Ok(None),
        // A new value comes first. A warning of the source is reported with the next answer.
        Some(same) if same.state == VersionState::Current => Err(NewValueError::Warning { remark: reply.remark }),
        // A value that has failed or was destroyed must not come back by itself, so the source has to change it.
        Some(same) if same.state != VersionState::Superseded || secret.current < Some(same.number) => {
            Err(NewValueError::Withdrawn { version: same.name.to_string(), secret: secret.name.to_string() })
        }
        _ => Ok(Some(reply)),
    }
}

/// A leader that does not know the time zone cannot tell whether it may rotate now, which only an expiry outweighs.
fn check_hours(context: &Context, secret: &Secret) -> Result<(), NewValueError> {
    context
        .replica
        .read(|state| {
            let is_urgent = state.renewal_urgent_ms(secret).is_some_and(|at_ms| at_ms <= context.time.now_ms(state));
            match state.rotate_hours(&secret.id) {
                Some(hours) if !is_urgent && !copies_source(secret) => Hours::parse(hours).map(drop),
                _ => Ok(()),
            }
        })
        .map_err(NewValueError::Hours)
}

/// A single command stays in its own format, which older managers understand.
fn one_change(mut commands: Vec<Command>) -> Command {
    if commands.len() == 1 { commands.remove(0) } else { Command::All(commands) }
}

async fn propose(context: &Context, secret: &Secret, command: Command) -> bool {
    match context.proposer.propose_as_system(command).await {
        // `OutOfSequence`: the secret was changed meanwhile, and the next round uses its new state.
        Ok(_) | Err(ProposeError::Refused(Refusal::OutOfSequence)) => true,
        Err(ProposeError::Refused(refusal)) => {
            let note = Command::NoteScheduleFailure { secret: secret.id.clone(), reason: refusal.to_string() };
            context.proposer.propose_as_system(note).await.is_ok()
        }
        Err(error) => {
            tracing::warn!(secret = %secret.name, %error, "a scheduled rotation was not confirmed");
            false
        }
    }
}

/// The commands that rotate the secret to a value from its schedule.
pub(crate) fn rotation(context: &Context, secret: &Secret, new: &SourceReply, cause: RotationCause) -> Vec<Command> {
    let is_generated = matches!(secret.schedule.as_deref(), Some(Schedule::Generate(_)));
    let origin = if is_generated { ValueOrigin::Generated } else { ValueOrigin::Given };
    let version = secret_values::encrypt(context, &secret.id, &new.value, origin);
    let end =
        secret_values::end_of(context, &secret.id, &version, &new.value, new.value_ends_at_ms).unwrap_or_default();
    let version_id = version.id.clone();
    let rotation = Command::RotateSecret(RotateSecret {
        secret: secret.id.clone(),
        version,
        rotation: RotationId::new(context.new_id()),
        cause,
        // An operator's change in between takes precedence.
        expected: Some(secret.version_index),
    });
    let value = NewValue { secret: &secret.id, version: &version_id, bytes: &new.value };
    let mut commands = identities::with_rotation(context, &value, rotation);
    commands.extend(end);
    commands
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::RetireChange;
    use wardroom_state::model::credential::Identity;
    use wardroom_state::model::ids::VersionId;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn work_of_new_leader(cluster: &TestCluster) -> Vec<Work> {
        let mut due = DueWork::default();
        due.update(&cluster.state, &Changes::everything(), cluster.now_ms);
        due.round(&cluster.state, cluster.now_ms).work.into_iter().map(|(_, work)| work).collect()
    }

    #[test]
    fn a_new_leader_continues_with_secrets_that_no_service_or_schedule_refers_to() {
        let mut cluster = TestCluster::with_workers(1);
        let secret = SecretId::new("db");
        cluster.secret("db");
        cluster.apply(Command::Retire { secret: secret.clone(), change: RetireChange::SetHook(Some("drop".into())) });
        assert!(matches!(work_of_new_leader(&cluster)[..], [Work::Track(_)]));

        let (version, identity) = (VersionId::new("db-version-1"), Identity::Key([1; 32]));
        cluster.apply(Command::Credential(CredentialChange::Track { secret: secret.clone(), version, identity }));
        cluster.apply(Command::RevokeSecret { secret, version: None, expected: None });
        assert!(matches!(work_of_new_leader(&cluster)[..], [Work::Withdraw(_)]));
    }
}
