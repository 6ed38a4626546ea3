//! Runs the leader's loop that rotates the secrets that are due, and withdraws old credentials that nothing uses.
//!
//! To get a new value, the leader generates it, runs a hook on its own machine, or requests it from a source. It then
//! encrypts the value and proposes the rotation, as it does for an operator's value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;
use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, CredentialChange, RotateSecret};
use wardroom_state::event::ObjectKey;
use wardroom_state::model::credential::{CredentialKey, Use};
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::{Schedule, Secret, VersionState};
use wardroom_state::refusal::Refusal;
use wardroom_state::{State, validate};

use crate::context::Context;
use crate::hooks::SourceReply;
use crate::raft::ProposeError;
use crate::replica::{Changes, next_change};
use crate::secret_values;
use crate::sources::due_secrets::{LastRequests, due_at};
use crate::sources::identities::{self, NewValue};
use crate::sources::withdrawals::{self, NextStep};
use crate::sources::{accounts, requests, rotate_hook};
use crate::wire::error::Failure;
use crate::wire::hours::{Hours, HoursError};
use crate::wire::value_origin::ValueOrigin;
use crate::worklist::{Scope, Timetable, earliest, time_until};

/// The maximum number of concurrent jobs that call the same hook or source. The limit is separate for each, so that a
/// hook or source that hangs does not block the others.
const JOBS_PER_PROVIDER_MAX: usize = 4;
/// How long to wait before starting further jobs after a job could not commit its result.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The shortest and the longest wait between two renewals of the sources' credentials.
const RENEWAL_PAUSE_MIN: Duration = Duration::from_secs(1);
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Runs scheduled rotations, withdraws old credentials and renews the logins to sources, for as long as this manager
/// leads. The caller drops the future when the leadership ends, which kills any running hook.
pub(crate) async fn lead(context: Context) {
    tokio::select! {
        biased;
        () = run_jobs(&context) => {}
        () = keep_renewing_credentials(&context) => {}
        () = super::database_checks::keep_checking(&context) => {}
    }
}

/// Renews the credentials of all sources whenever one is due, until the caller drops the future.
async fn keep_renewing_credentials(context: &Context) {
    let mut applied = context.replica.subscribe();
    loop {
        let next_renewal = requests::renew_all_credentials(context).await;
        let pause = next_renewal.unwrap_or(RENEWAL_PAUSE_MAX).clamp(RENEWAL_PAUSE_MIN, RENEWAL_PAUSE_MAX);
        // A change to a source ends the pause, because its new credentials may have to be renewed sooner.
        let source_changed = next_change(&mut applied, |applied| applied.touches(|key| is_source(context, key)));
        let _ = tokio::time::timeout(pause, source_changed).await;
    }
}

/// Whether `key` refers to a secret that stores the definition of a source.
fn is_source(context: &Context, key: &ObjectKey) -> bool {
    let ObjectKey::Secret(id) = key else { return false };
    context
        .replica
        .read(|state| state.secrets().get(id).is_some_and(|secret| secret.name.starts_with(validate::SOURCE_PREFIX)))
}

/// One piece of background work for a secret. Only one job runs for a secret at a time, so that a database account is
/// never disabled while it is being given a new password.
enum Job {
    /// Gets a new value, and proposes its rotation.
    Rotate(SecretId),
    /// Records which database account or key each existing version of the secret is, so that it can be withdrawn later.
    RecordCredentials(SecretId),
    /// Records what still uses an old database account or key, so that operators can see why it is not withdrawn yet.
    RecordUses(CredentialKey, Vec<Use>),
    /// Disables an old database account, or revokes an old key, that nothing uses any more.
    Withdraw(CredentialKey),
}

impl Job {
    fn secret(&self) -> &SecretId {
        match self {
            Self::Rotate(secret) | Self::RecordCredentials(secret) => secret,
            Self::RecordUses(key, _) | Self::Withdraw(key) => &key.secret,
        }
    }

    /// Does the job. Returns `false` if its result could not be recorded, so that it has to be repeated.
    async fn run(&self, context: &Context) -> bool {
        match self {
            Self::Rotate(secret) => rotate(context, secret).await,
            Self::RecordCredentials(secret) => {
                let commands = identities::track_stored_versions(context, secret);
                if commands.is_empty() {
                    return true;
                }
                context.proposer.propose_as_system(Command::All(commands)).await.is_ok()
            }
            Self::RecordUses(key, uses) => {
                withdrawals::record(context, CredentialChange::Wait { key: key.clone(), uses: uses.clone() }).await
            }
            Self::Withdraw(key) => withdrawals::withdraw(context, key).await,
        }
    }

    /// The name of the source or hook that the job calls, or an empty string if it calls nothing external. The number
    /// of concurrent jobs is limited for each name.
    fn provider(&self, state: &State) -> String {
        match self {
            Self::Rotate(id) => match state.secrets().get(id).and_then(|secret| secret.schedule.as_deref()) {
                Some(Schedule::Follow { from, .. }) => requests::source_name(from).to_lowercase(),
                Some(Schedule::Hook(name)) => format!("hook {name}"),
                Some(Schedule::Generate(_)) | None => String::new(),
            },
            Self::Withdraw(key) => withdrawals::provider(state, key),
            Self::RecordCredentials(_) | Self::RecordUses(..) => String::new(),
        }
    }
}

/// Tracks which secrets need background work, such as a scheduled rotation or disabling an old account, and when.
#[derive(Default)]
struct Scheduler {
    /// When each secret is due for a new value.
    rotation_times: Timetable<SecretId>,
    /// The secrets that have versions which still need to be recorded as a database account or a key.
    with_untracked_versions: BTreeSet<SecretId>,
    /// The secrets with old accounts or keys that are not withdrawn yet. Every round examines all of them, because
    /// there are few, and almost any change may end the last use of one.
    with_old_credentials: BTreeSet<SecretId>,
    last_requests: LastRequests,
}

impl Scheduler {
    /// Recomputes what is due for the secrets that `changes` may affect.
    fn update(&mut self, state: &State, changes: &Changes, now_ms: i64) {
        if changes.everything {
            self.rotation_times = Timetable::default();
        }
        let mut scope = Scope::default();
        scope.add(state, changes);
        if changes.touches(|key| matches!(key, ObjectKey::Cluster)) {
            // The cluster's time may have been set back, which would leave these timestamps in the future and delay the
            // next poll. Limit them to the current time.
            for requested_at_ms in self.last_requests.values_mut() {
                *requested_at_ms = now_ms.min(*requested_at_ms);
            }
            // `Scope` includes only secrets with a schedule, or with a rotation that erases the old value. Other
            // secrets can have keys or accounts to withdraw too, and a new leader has to find those.
            scope.secrets.extend(state.retire_hooks().keys().cloned());
            let open_credentials = state.credentials().filter(|(_, credential)| credential.is_open());
            scope.secrets.extend(open_credentials.map(|(key, _)| key.secret.clone()));
        }

        for id in &scope.secrets {
            let secret = state.secrets().get(id);
            let due_at_ms = secret.and_then(|secret| due_at(state, secret, &self.last_requests, now_ms));
            self.rotation_times.set(id, due_at_ms);
            if secret.is_some_and(|secret| identities::has_untracked_versions(state, secret)) {
                self.with_untracked_versions.insert(id.clone());
            }
            if state.old_credentials(id).next().is_some() {
                self.with_old_credentials.insert(id.clone());
            }
        }
        self.with_old_credentials.retain(|id| state.old_credentials(id).next().is_some());
    }

    /// Lists the jobs that are due at `now_ms`, and finds out when the next one will be.
    fn plan_round(&self, state: &State, now_ms: i64) -> Round {
        let mut jobs: Vec<Job> = self.with_untracked_versions.iter().cloned().map(Job::RecordCredentials).collect();
        let mut wake_at_ms = self.rotation_times.next_after_ms(now_ms);
        for id in &self.with_old_credentials {
            match withdrawals::next_step(state, id, now_ms) {
                NextStep::RecordUses(key, uses) => jobs.push(Job::RecordUses(key, uses)),
                NextStep::Withdraw(key) => jobs.push(Job::Withdraw(key)),
                NextStep::Idle(until_ms) => wake_at_ms = earliest(wake_at_ms, until_ms),
            }
        }
        for id in self.rotation_times.due(now_ms) {
            // Let an old credential be withdrawn first, because the provider may have no room for another one.
            if !withdrawals::is_imminent(state, id) {
                jobs.push(Job::Rotate(id.clone()));
            }
        }

        let jobs = jobs.into_iter().map(|job| (job.provider(state), job)).collect();
        Round { jobs, wake_at_ms, now_ms }
    }

    /// Remembers that the job has started, so that the next round does not plan it again.
    fn note_started(&mut self, job: &Job, now_ms: i64) {
        match job {
            Job::Rotate(secret) => {
                self.last_requests.insert(secret.clone(), now_ms);
            }
            Job::RecordCredentials(secret) => {
                self.with_untracked_versions.remove(secret);
            }
            Job::RecordUses(..) | Job::Withdraw(_) => {}
        }
    }
}

/// The background jobs for secrets, such as scheduled rotations, that are due at `now_ms`.
struct Round {
    /// The jobs, each with the name of the source or hook that it calls (see `Job::provider`).
    jobs: Vec<(String, Job)>,
    /// When the next job is due.
    wake_at_ms: Option<i64>,
    now_ms: i64,
}

/// Starts each job when it is due, and runs the jobs concurrently. Returns only if the replica is gone.
async fn run_jobs(context: &Context) {
    let mut applied = context.replica.subscribe();
    let mut time_corrections = context.time.corrections();
    let mut scheduler = Scheduler::default();
    let mut changes = Changes::everything();
    // After a job could not record its result, no job starts before this time.
    let mut resume_at = Instant::now();
    let mut running_jobs = FuturesUnordered::new();
    // The secrets that have a running job, each with the name of the source or hook that the job calls.
    let mut busy_secrets: BTreeMap<SecretId, String> = BTreeMap::new();

    loop {
        if context.is_new_cluster_uncommitted() {
            // This manager has just been restored or forced into a new cluster. Start no job until that is recorded in
            // the cluster state, which then says which jobs must wait. Afterwards examine every secret.
            if !Changes::default().wait_for_any(&mut applied).await {
                return;
            }
            changes = Changes::everything();
            continue;
        }

        let now = Instant::now();
        let Round { jobs, wake_at_ms, now_ms } = context.replica.read(|state| {
            let now_ms = context.time.now_ms(state);
            scheduler.update(state, &std::mem::take(&mut changes), now_ms);
            scheduler.plan_round(state, now_ms)
        });

        let is_paused = resume_at > now;
        for (provider, job) in jobs {
            let jobs_at_provider = busy_secrets.values().filter(|other| **other == provider).count();
            if is_paused || jobs_at_provider >= JOBS_PER_PROVIDER_MAX || busy_secrets.contains_key(job.secret()) {
                continue;
            }
            busy_secrets.insert(job.secret().clone(), provider);
            scheduler.note_started(&job, now_ms);
            running_jobs.push(async move { (job.run(context).await, job) });
        }

        let next_job_at = wake_at_ms.map(|at_ms| now + time_until(at_ms, now_ms));
        let wake_at = if is_paused { Some(resume_at) } else { next_job_at };
        tokio::select! {
            biased;
            Some((is_recorded, job)) = running_jobs.next() => {
                busy_secrets.remove(job.secret());
                // Examine the secret again even if the state has not changed, because another job may have been waiting
                // for this one. Skip that after a successful `RecordCredentials` job: for a value that turns out to be
                // no credential, the job would be planned again forever.
                if !is_recorded || !matches!(job, Job::RecordCredentials(_)) {
                    changes.keys.insert(ObjectKey::Secret(job.secret().clone()));
                }
                if !is_recorded {
                    resume_at = Instant::now() + RETRY_PAUSE;
                }
            }
            is_running = changes.wait_for_any(&mut applied) => if !is_running { return },
            Ok(()) = time_corrections.changed() => {}
            () = tokio::time::sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {}
        }
    }
}

/// Performs a scheduled rotation: gets the secret's next value and proposes it. If no value can be had, the reason is
/// recorded for operators.
///
/// Returns `false` if the result could not be committed, so that the job has to be repeated.
async fn rotate(context: &Context, id: &SecretId) -> bool {
    let Some(secret) = context.replica.read(|state| secret_if_still_due(context, state, id)) else { return true };

    let failure = match new_value(context, &secret).await {
        Ok(Some(reply)) => {
            let cause = if is_polled_from_source(&secret) { RotationCause::Source } else { RotationCause::Age };
            let command = combine_commands(rotation_commands(context, &secret, &reply, cause));
            // Only a hook's key is needed after a refusal.
            let key = matches!(secret.schedule.as_deref(), Some(Schedule::Hook(_))).then_some(reply.value);
            return propose(context, &secret, command, key).await;
        }
        // The source works and has no new value. An empty reason clears an earlier failure.
        Ok(None) => String::new(),
        Err(error) => error.to_string(),
    };

    // A source is polled often. To save log entries, record the result of a poll only if it differs from the recorded
    // one.
    let recorded_failure = match secret.schedule_failure.as_deref() {
        Some((_, reason)) => reason.as_str(),
        None => "",
    };
    if is_polled_from_source(&secret) && failure == recorded_failure {
        return true;
    }

    if !failure.is_empty() {
        tracing::warn!(secret = %secret.name, reason = failure, "cannot start a scheduled rotation");
    }
    let command = Command::NoteScheduleFailure { secret: secret.id.clone(), reason: failure };
    propose(context, &secret, command, None).await
}

/// Returns a copy of the secret if it is still due for a new value.
///
/// The hours in which it may be rotated can have ended while the job was waiting to start. Such hours do not apply to a
/// secret that copies its value from a source.
fn secret_if_still_due(context: &Context, state: &State, id: &SecretId) -> Option<Secret> {
    let secret = state.secrets().get(id)?;
    let now_ms = context.time.now_ms(state);
    // `due_at` needs the times of the last requests only for a secret that copies its source, so pass none.
    let is_due = is_polled_from_source(secret) || due_at(state, secret, &LastRequests::new(), now_ms)? <= now_ms;
    is_due.then(|| secret.clone())
}

/// Whether the secret copies a value that is stored at a source, as opposed to getting a newly created value.
fn is_polled_from_source(secret: &Secret) -> bool {
    matches!(secret.schedule.as_deref(), Some(Schedule::Follow { every_ms: 1.., .. }))
}

/// Why a secret that is due gets no new value. The state records the text as the failure of its schedule.
#[derive(Debug, thiserror::Error)]
enum NewValueError {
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
    Refused { refusal: String },
    #[error("the new value is the same as the current value")]
    Unchanged,
    /// The value at the source has not changed, but the source has sent a warning that operators should see.
    #[error("{remark}")]
    Warning { remark: String },
    #[error(
        "its source returned the value of {version}, which was rolled back or revoked; change the value at the source, \
         or accept it again with `wardroom secret rotate {secret}`"
    )]
    Withdrawn { version: String, secret: String },
}

/// Gets and validates the secret's next value. Returns `None` if the secret copies a source that still has the current
/// value.
async fn new_value(context: &Context, secret: &Secret) -> Result<Option<SourceReply>, NewValueError> {
    check_rotation_hours(context, secret)?;
    let reply = fetch_value(context, secret).await?;

    validate::secret_size(reply.value.len()).map_err(NewValueError::Size)?;
    secret_values::check_template(secret.template, &reply.value).map_err(NewValueError::Template)?;
    // A mere placeholder for a secret must not replace a real value.
    if let Ok(Some(current_value)) = super::current_value(context, &secret.id)
        && let Some(refusal) = secret_values::unattended_refusal(context, secret, (&current_value, &reply.value))
    {
        return Err(NewValueError::Refused { refusal });
    }

    let master_key = context.keyring.master_key();
    let fingerprint = master_key.fingerprint(&context.config.cluster_id, secret.id.as_str(), &reply.value);
    let is_new = secret.versions.values().all(|version| version.fingerprint != fingerprint);
    if is_new && let Some(refusal) = super::equal_values::retirement_refusal(context, &reply.value) {
        return Err(NewValueError::Refused { refusal });
    }
    if is_polled_from_source(secret) {
        return accept_polled_value(secret, reply, fingerprint);
    }
    let current_version = secret.current.and_then(|number| secret.versions.get(&number));
    if current_version.is_some_and(|version| version.fingerprint == fingerprint) {
        return Err(NewValueError::Unchanged);
    }
    Ok(Some(reply))
}

/// Generates a value, runs the hook or sends a request to the source, according to the secret's schedule.
async fn fetch_value(context: &Context, secret: &Secret) -> Result<SourceReply, NewValueError> {
    let value = match secret.schedule.as_deref() {
        Some(Schedule::Generate(length)) => {
            wardroom_keys::password(&*context.random, usize::try_from(*length).unwrap_or(usize::MAX))
        }
        Some(Schedule::Hook(_)) => rotate_hook::run(context, secret).await.map_err(NewValueError::Source)?,
        Some(Schedule::Follow { from, .. }) => {
            let reply = accounts::next_value(context, from, Some(&secret.id), secret.max_age_ms).await;
            return reply.map_err(NewValueError::Source);
        }
        None => return Err(NewValueError::NoSchedule),
    };
    Ok(SourceReply { value, ..SourceReply::default() })
}

/// Compares a value that was polled from a source with the secret's versions. Returns the reply if the secret should be
/// rotated to it, and `None` if it is the current value.
fn accept_polled_value(
    secret: &Secret,
    reply: SourceReply,
    fingerprint: [u8; 32],
) -> Result<Option<SourceReply>, NewValueError> {
    let Some(same_version) = secret.versions.values().rfind(|version| version.fingerprint == fingerprint) else {
        // The value is new. If the source has sent a warning with it, rotate anyway, and let the next poll report the
        // warning.
        return Ok(Some(reply));
    };
    if same_version.state == VersionState::Current {
        return if reply.remark.is_empty() { Ok(None) } else { Err(NewValueError::Warning { remark: reply.remark }) };
    }

    // A value that was rolled back, revoked or destroyed must not become current again without an operator.
    let has_newer_current_version = secret.current.is_some_and(|current| current >= same_version.number);
    let was_replaced_normally = same_version.state == VersionState::Superseded && has_newer_current_version;
    if !was_replaced_normally {
        let version = same_version.name.to_string();
        return Err(NewValueError::Withdrawn { version, secret: secret.name.to_string() });
    }
    Ok(Some(reply))
}

/// Checks that this leader can parse the hours in which the secret may be rotated. That can fail, for example, if this
/// machine does not know their time zone.
///
/// The check is skipped where the hours do not apply: for a value that is about to expire, and for a polled secret.
fn check_rotation_hours(context: &Context, secret: &Secret) -> Result<(), NewValueError> {
    context.replica.read(|state| {
        let is_urgent = state.renewal_urgent_ms(secret).is_some_and(|at_ms| at_ms <= context.time.now_ms(state));
        if is_urgent || is_polled_from_source(secret) {
            return Ok(());
        }
        if let Some(hours) = state.rotate_hours(&secret.id) {
            Hours::parse(hours).map_err(NewValueError::Hours)?;
        }
        Ok(())
    })
}

/// Combines the commands into one change. A single command is not wrapped, so that older managers understand it.
fn combine_commands(mut commands: Vec<Command>) -> Command {
    if commands.len() == 1 { commands.remove(0) } else { Command::All(commands) }
}

/// Proposes the command, and records a refusal as the failure of the secret's schedule. Returns `false` if the proposal
/// has to be repeated. `key` is what a rotate hook has created for the command.
async fn propose(context: &Context, secret: &Secret, command: Command, key: Option<SecretBytes>) -> bool {
    let result = context.proposer.propose_as_system(command).await;
    if let (Err(ProposeError::Refused(refusal)), Some(key)) = (&result, key) {
        let cleanup = rotate_hook::discard(context, secret, &key).await;
        tracing::warn!(secret = %secret.name, "a scheduled rotation was refused: {refusal}{cleanup}");
    }
    match result {
        // `OutOfSequence` means that the secret has changed in the meantime. The next round uses its new state.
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

/// Encrypts a new value that was obtained according to the secret's schedule. Returns the commands that rotate the
/// secret to it, record which account or key it is, and store its expiry date.
pub(crate) fn rotation_commands(
    context: &Context,
    secret: &Secret,
    reply: &SourceReply,
    cause: RotationCause,
) -> Vec<Command> {
    let is_generated = matches!(secret.schedule.as_deref(), Some(Schedule::Generate(_)));
    // `Manual` stands for every value that wardroom has not generated itself, including those of hooks and sources.
    let origin = if is_generated { ValueOrigin::Generated } else { ValueOrigin::Manual };
    let version = secret_values::encrypt(context, &secret.id, &reply.value, origin);
    // An expiry date that fails its check is left out, and does not prevent the rotation.
    let set_expiry =
        secret_values::set_expiry_command(context, &secret.id, &version, &reply.value, reply.value_expires_at_ms)
            .unwrap_or_default();

    let version_id = version.id.clone();
    let rotate_secret = Command::RotateSecret(RotateSecret {
        secret: secret.id.clone(),
        version,
        rotation: RotationId::new(context.new_id()),
        cause,
        // If an operator has changed the secret in the meantime, this rotation is refused.
        expected: Some(secret.version_index),
    });

    let new_value = NewValue { secret: &secret.id, version: &version_id, bytes: &reply.value };
    let mut commands = identities::rotation_with_tracking(context, &new_value, rotate_secret);
    if let Some(command) = set_expiry {
        commands.push(command);
    }
    commands
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::RetireChange;
    use wardroom_state::model::credential::Identity;
    use wardroom_state::model::ids::VersionId;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn jobs_of_new_leader(cluster: &TestCluster) -> Vec<Job> {
        let mut scheduler = Scheduler::default();
        scheduler.update(&cluster.state, &Changes::everything(), cluster.now_ms);
        scheduler.plan_round(&cluster.state, cluster.now_ms).jobs.into_iter().map(|(_, job)| job).collect()
    }

    #[test]
    fn a_new_leader_continues_with_secrets_that_no_service_or_schedule_refers_to() {
        let mut cluster = TestCluster::with_workers(1);
        let secret = SecretId::new("db");
        cluster.secret("db");
        cluster.apply(Command::Retire { secret: secret.clone(), change: RetireChange::SetHook(Some("drop".into())) });
        assert!(matches!(jobs_of_new_leader(&cluster)[..], [Job::RecordCredentials(_)]));

        let (version, identity) = (VersionId::new("db-version-1"), Identity::Key([1; 32]));
        cluster.apply(Command::Credential(CredentialChange::Track { secret: secret.clone(), version, identity }));
        cluster.apply(Command::RevokeSecret { secret, version: None, expected: None });
        assert!(matches!(jobs_of_new_leader(&cluster)[..], [Job::Withdraw(_)]));
    }
}
