//! Gets new values for the secrets that are due, and proposes their rotations. The leader generates a value, runs a
//! hook on its machine or asks a source. It encrypts and proposes the value like an operator's. It also closes old
//! database logins and retires old values that no program uses any more.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;
use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, RotateSecret};
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::{Schedule, Secret, Version, VersionState};
use wardroom_state::refusal::Refusal;
use wardroom_state::{State, validate};

use crate::context::Context;
use crate::raft::ProposeError;
use crate::replica::{Changes, next_change};
use crate::secret_values;
use crate::sources::database_logins::{Closed, closable_at_ms, open_login};
use crate::sources::due_secrets::{LastRequests, due_at};
use crate::sources::{requests, retirements};
use crate::wire::error::Failure;
use crate::wire::value_origin::ValueOrigin;
use crate::worklist::{Scope, Timetable};

/// Most requests to one hook or source at a time. Each hook and source has its own limit, so one that hangs does not
/// block the others.
const CONCURRENT_MAX: usize = 4;
/// Pause after a proposal that was not confirmed.
const PAUSE: Duration = Duration::from_millis(500);
/// Pause before a database is asked again to close a login, after a failure.
const CLOSE_RETRY: Duration = Duration::from_secs(60);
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

/// Work for one secret. Each secret has only one at a time, so that a login is not closed while the next one is
/// created.
enum Work {
    Make(SecretId),
    Retire {
        secret: SecretId,
        version: u32,
    },
    /// Closes the login before the version with the number `newest`, at the source `from`.
    Close {
        secret: SecretId,
        newest: u32,
        from: String,
    },
}

impl Work {
    fn secret(&self) -> &SecretId {
        match self {
            Self::Make(secret) | Self::Retire { secret, .. } | Self::Close { secret, .. } => secret,
        }
    }

    async fn is_done(&self, context: &Context) -> bool {
        match self {
            Self::Make(secret) => make(context, secret).await,
            Self::Retire { secret, version } => retirements::run(context, secret, *version).await,
            Self::Close { secret, from, .. } => {
                let closed = requests::close_before(context, secret, from).await;
                closed
                    .inspect_err(
                        |error| tracing::warn!(from, %error, "cannot disable the previous database account yet"),
                    )
                    .is_ok()
            }
        }
    }
}

/// When there is work for each secret with a schedule or a retire hook.
#[derive(Default)]
struct DueWork {
    values: Timetable<SecretId>,
    logins: Timetable<SecretId>,
    /// The secrets with old values to retire. They are few, and almost any change may end their wait.
    unretired: BTreeSet<SecretId>,
    requests: LastRequests,
    closed: Closed,
}

impl DueWork {
    /// Computes the times of the secrets that the changes may concern.
    fn update(&mut self, state: &State, changes: &Changes) {
        if changes.everything {
            self.values = Timetable::default();
            self.logins = Timetable::default();
            self.unretired.extend(state.retire_hooks().keys().cloned());
        }
        let mut scope = Scope::default();
        scope.add(state, changes);
        for id in &scope.secrets {
            let secret = state.secrets().get(id);
            self.values.set(id, secret.and_then(|secret| due_at(state, secret, &self.requests)));
            self.logins.set(id, secret.and_then(|secret| closable_at_ms(state, &self.closed, secret)));
        }
        self.unretired.extend(scope.secrets.into_iter().filter(|id| state.retire_hooks().contains_key(id)));
        self.unretired.retain(|id| !state.unretired(id).is_empty());
    }

    fn close(&self, state: &State, id: &SecretId) -> Option<Work> {
        let (newest, from) = open_login(&self.closed, state.secrets().get(id)?)?;
        Some(Work::Close { secret: id.clone(), newest, from: from.to_owned() })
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
    // The earliest times for the next attempts after a failure.
    let mut make_at = Instant::now();
    let mut close_at = Instant::now();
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
            due.update(state, &std::mem::take(&mut changes));
            let to_make = due.values.due(now_ms).filter(|_| make_at <= now).cloned().map(Work::Make);
            let to_close = due.logins.due(now_ms).filter(|_| close_at <= now).filter_map(|id| due.close(state, id));
            let runs = due.unretired.iter().filter_map(|id| Some((id, retirements::next(state, id)?)));
            let (to_retire, later): (Vec<_>, Vec<_>) = runs.partition(|(_, (at_ms, _))| *at_ms <= now_ms);
            let to_retire = to_retire.into_iter().filter(|_| make_at <= now);
            let to_retire = to_retire.map(|(id, (_, version))| Work::Retire { secret: id.clone(), version });
            // An old key goes first, because many providers allow only two.
            let work = to_retire.chain(to_make).chain(to_close).map(|work| (provider_of(state, &work), work));
            let next_ms = [due.values.next_ms(now_ms), due.logins.next_ms(now_ms)].into_iter().flatten();
            let next_ms = next_ms.chain(later.into_iter().map(|(_, (at_ms, _))| at_ms)).min();
            Round { work: work.collect(), again_at_ms: next_ms, now_ms }
        });
        for (provider, work) in work {
            let has_room = busy.values().filter(|other| **other == provider).count() < CONCURRENT_MAX;
            if !has_room || busy.contains_key(work.secret()) {
                continue;
            }
            busy.insert(work.secret().clone(), provider);
            if let Work::Make(secret) = &work {
                due.requests.insert(secret.clone(), now_ms);
            }
            in_flight.push(async move { (work.is_done(context).await, work) });
        }
        let next = again_at_ms.map(|at_ms| {
            let wait_ms = u64::try_from(at_ms.saturating_sub(now_ms)).unwrap_or(0).max(1);
            now + Duration::from_millis(wait_ms)
        });
        let after_failure = [make_at, close_at].into_iter().filter(|at| *at > now);
        let again = after_failure.chain(next).min();
        tokio::select! {
            biased;
            Some((is_done, work)) = in_flight.next() => {
                busy.remove(work.secret());
                // The time of its next work depends on this one, even if the state has not changed.
                changes.keys.insert(ObjectKey::Secret(work.secret().clone()));
                match work {
                    Work::Close { secret, newest, .. } if is_done => drop(due.closed.insert(secret, newest)),
                    Work::Close { .. } => close_at = Instant::now() + CLOSE_RETRY,
                    Work::Make(_) | Work::Retire { .. } if is_done => {}
                    Work::Make(_) | Work::Retire { .. } => make_at = Instant::now() + PAUSE,
                }
            }
            open = changes.next(&mut applied) => if !open { return },
            Ok(()) = corrections.changed() => {}
            () = tokio::time::sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
        }
    }
}

/// The source or the hook that does the work.
fn provider_of(state: &State, work: &Work) -> String {
    let secret = work.secret();
    if let (Work::Retire { .. }, Some(hook)) = (work, state.retire_hooks().get(secret)) {
        return format!("hook {}", hook.name);
    }
    let schedule = state.secrets().get(secret).and_then(|secret| secret.schedule.as_deref());
    match schedule {
        Some(Schedule::Follow { from, .. }) => from.split(':').next().unwrap_or_default().to_lowercase(),
        Some(Schedule::Hook(name)) => format!("hook {name}"),
        Some(Schedule::Generate(_)) | None => String::new(),
    }
}

/// Gets a new value and proposes its rotation, or records why that failed. Returns `false` if the proposal has to be
/// repeated.
async fn make(context: &Context, id: &SecretId) -> bool {
    let Some(secret) = context.replica.read(|state| state.secrets().get(id).cloned()) else {
        return true;
    };
    let reason = match new_value(context, &secret).await {
        Ok(Some(value)) => return propose(context, &secret, rotation(context, &secret, &value)).await,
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
    #[error("the secret no longer has a rotation schedule")]
    NoSchedule,
    #[error(transparent)]
    Size(Refusal),
    #[error(transparent)]
    Template(Failure),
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
async fn new_value(context: &Context, secret: &Secret) -> Result<Option<SecretBytes>, NewValueError> {
    let mut remark = String::new();
    let value = match secret.schedule.as_deref() {
        Some(Schedule::Generate(length)) => {
            wardroom_keys::password(&*context.random, usize::try_from(*length).unwrap_or(usize::MAX))
        }
        Some(Schedule::Hook(name)) => {
            let made = context.hooks.run(name, &secret.name).await;
            made.map_err(|source| NewValueError::Hook { name: name.clone(), source })?
        }
        Some(Schedule::Follow { from, .. }) => {
            let answer = requests::next(context, from, Some(&secret.id), secret.max_age_ms).await;
            let answer = answer.map_err(NewValueError::Source)?;
            remark = answer.remark;
            answer.value
        }
        None => return Err(NewValueError::NoSchedule),
    };
    validate::secret_size(value.len()).map_err(NewValueError::Size)?;
    secret_values::check_template(secret.template, &value).map_err(NewValueError::Template)?;
    let root = context.keyring.sealing_root();
    let fingerprint = root.fingerprint(&context.config.cluster_id, secret.id.as_str(), &value);
    let has_value = |version: &&Version| version.fingerprint == fingerprint;
    if !copies_source(secret) {
        let current = secret.current.and_then(|number| secret.versions.get(&number));
        return match current.filter(has_value) {
            Some(_) => Err(NewValueError::Unchanged),
            None => Ok(Some(value)),
        };
    }
    match secret.versions.values().rev().find(has_value) {
        Some(same) if same.state == VersionState::Current && remark.is_empty() => Ok(None),
        // A new value comes first. A warning of the source is reported with the next answer.
        Some(same) if same.state == VersionState::Current => Err(NewValueError::Warning { remark }),
        // A value that has failed or was destroyed must not come back by itself, so the source has to change it.
        Some(same) if same.state != VersionState::Superseded || secret.current < Some(same.number) => {
            Err(NewValueError::Withdrawn { version: same.name.to_string(), secret: secret.name.to_string() })
        }
        _ => Ok(Some(value)),
    }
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

fn rotation(context: &Context, secret: &Secret, value: &SecretBytes) -> Command {
    let is_generated = matches!(secret.schedule.as_deref(), Some(Schedule::Generate(_)));
    let origin = if is_generated { ValueOrigin::Generated } else { ValueOrigin::Given };
    let version = secret_values::seal(context, &secret.id, value, origin);
    let end = secret_values::end_of(context, &secret.id, &version, value, None).unwrap_or_default();
    let rotation = Command::RotateSecret(RotateSecret {
        secret: secret.id.clone(),
        version,
        rotation: RotationId::new(context.new_id()),
        cause: if copies_source(secret) { RotationCause::Source } else { RotationCause::Age },
        // An operator's change in between takes precedence.
        expected: Some(secret.version_index),
    });
    match end {
        Some(end) => Command::All(vec![rotation, end]),
        None => rotation,
    }
}
