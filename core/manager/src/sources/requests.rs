//! Asks outside sources for values, with logins that are stored as secrets.
//!
//! No service can be granted such a login. It is decrypted here for each request.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use wardroom_api::source_error;
use wardroom_api::v1::SourceCheck;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::Node;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::model::task::Task;
use wardroom_state::refusal::Refusal;
use wardroom_state::validate::SOURCE;
use wardroom_view::sources::KIND_LABEL;

use crate::context::Context;
use crate::hooks::{SourceOperation, SourceReply};
use crate::secret_values;
use crate::sources::database_logins::{LINGER_HOURS, is_free, last_possible_user};
use crate::stale_values::{swarm_user_of_earlier, user_of_earlier};
use crate::wire::error::Failure;

/// How often a source is asked for new values, unless the schedule says otherwise.
const EVERY_MS: u64 = 300_000;
/// How long a source may take to close logins. The caller waits meanwhile.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Pause before a login is renewed again, after a failure.
const RENEWAL_RETRY: Duration = Duration::from_secs(10);

/// A path at a source, with the source's decrypted login.
pub(crate) struct SourcePath<'a> {
    pub(crate) source: &'a str,
    pub(crate) path: &'a str,
    pub(crate) definition: SecretBytes,
}

impl<'a> SourcePath<'a> {
    /// Parses `SOURCE:PATH#FIELD` and decrypts the source's login.
    pub(crate) fn of(context: &Context, from: &'a str) -> Result<Self, Failure> {
        let (source, path) = from.split_once(':').unwrap_or((from, ""));
        let definition = context.replica.read(|state| {
            let secret = state.find_secret(&format!("{SOURCE}{source}"));
            let secret = secret.ok().filter(|secret| secret.name.starts_with(SOURCE));
            secret.map(|secret| secret.id.clone()).ok_or_else(|| {
                Failure::not_found(format!("source {source} not found; `wardroom source ls` lists them"))
            })
        })?;
        let definition = current(context, &definition)?;
        let missing =
            || Failure::precondition(format!("source {source} has no stored credentials; add the source again"));
        Ok(Self { source, path, definition: definition.ok_or_else(missing)? })
    }

    /// Like [`Self::ask`], and records in this manager's status whether the source has answered. A missing value is an
    /// answer, too.
    pub(crate) async fn check(self, context: &Context, operation: SourceOperation<'_>) -> Result<SourceReply, Failure> {
        let source = self.source;
        let answer = self.ask(context, operation).await;
        let error = match &answer {
            Ok(_) | Err(Failure::Source { kind: ErrorKind::NotFound, .. }) => String::new(),
            Err(Failure::Source { text, .. }) => text.clone(),
            // The source was not asked.
            Err(_) => return answer,
        };
        context.tables.sources.note_check(source, SourceCheck { at_ms: context.clock.now_ms(), error });
        answer
    }

    pub(crate) async fn ask(self, context: &Context, operation: SourceOperation<'_>) -> Result<SourceReply, Failure> {
        if matches!(operation, SourceOperation::Make { .. } | SourceOperation::Close(_)) {
            check_may_change(context, self.source)?;
        }
        let answer = context.hooks.ask(self.definition, self.path, operation).await;
        answer.map_err(|error| Failure::Source { kind: error.kind(), text: source_error(self.source, &error) })
    }
}

/// Whether this manager leads a forced or restored cluster whose state still has to record that. Until then the state
/// does not show whether changes outside have to wait.
pub(crate) fn is_taking_over(context: &Context) -> bool {
    let is_other = |node: &Node| node.id.as_str() != context.config.node_id;
    context.new_cluster_marker.is_set() && context.replica.read(|state| state.managers().any(is_other))
}

/// Refuses to create or close the logins of a source while an earlier cluster may still use them.
pub(crate) fn check_may_change(context: &Context, from: &str) -> Result<(), Failure> {
    let logins = Schedule::Follow { from: from.to_owned(), every_ms: 0 };
    if !is_taking_over(context) && context.replica.read(|state| state.held_since_ms(&logins)).is_none() {
        return Ok(());
    }
    Err(Failure::precondition(format!(
        "source {} does not change credentials yet, because this cluster's old managers may still be running and using \
         them; after the old managers are shut down, an administrator must run `wardroom swarm update \
         --old-cluster-gone`",
        from.split(':').next().unwrap_or(from)
    )))
}

fn current(context: &Context, id: &SecretId) -> Result<Option<SecretBytes>, Failure> {
    let sealed = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let version = secret.versions.get(&secret.current?)?;
        Some((version.id.clone(), version.sealed.clone()?))
    });
    let opened = sealed.map(|(version, sealed)| secret_values::open(context, id, &version, &sealed));
    opened.transpose()
}

/// Reads or generates the next value of a secret, or its first one.
pub(crate) async fn next(
    context: &Context,
    from: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<SourceReply, Failure> {
    let place = SourcePath::of(context, from)?;
    if !context.hooks.makes(&place.definition) {
        return place.check(context, SourceOperation::Read).await;
    }
    check_may_make(context, &place, from, secret, max_age_ms)?;
    let current = secret.map(|id| current(context, id)).transpose()?.flatten();
    let fresh = fresh(context, secret, current.as_ref());
    let operation = SourceOperation::Make { current, fresh: &fresh, max_age_ms };
    place.check(context, operation).await
}

/// Refuses what [`next`] would for a secret that follows a source, but changes nothing there.
pub(crate) async fn check_next(context: &Context, id: &SecretId) -> Result<(), Failure> {
    let followed = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let Schedule::Follow { from, .. } = secret.schedule.as_deref()? else { return None };
        Some((from.clone(), secret.max_age_ms))
    });
    let Some((from, max_age_ms)) = followed else { return Ok(()) };
    let place = SourcePath::of(context, &from)?;
    if context.hooks.makes(&place.definition) {
        return check_may_make(context, &place, &from, Some(id), max_age_ms);
    }
    place.check(context, SourceOperation::Read).await.map(drop)
}

fn check_may_make(
    context: &Context,
    place: &SourcePath<'_>,
    from: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<(), Failure> {
    if max_age_ms == 0 {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    context.replica.read(|state| match secret {
        // A new certificate leaves the earlier ones valid.
        _ if issues_certificates(state, place.source) => Ok(()),
        Some(id) => check_previous_login_unused(state, id, context.time.now_ms(state)),
        None => check_is_free(state, from),
    })?;
    check_may_change(context, place.source)
}

fn issues_certificates(state: &State, source: &str) -> bool {
    let login = state.find_secret(&format!("{SOURCE}{source}"));
    login.is_ok_and(|login| login.labels.get(KIND_LABEL).is_some_and(|kind| kind == "certificate"))
}

/// Random bytes for a new value. For an existing secret they are derived from its state, so that two managers that
/// generate the next value at the same time generate the same one. Otherwise a database could keep one password while
/// the state keeps the other.
fn fresh(context: &Context, secret: Option<&SecretId>, current: Option<&SecretBytes>) -> [u8; 20] {
    let mut fresh = [0; 20];
    let Some((id, current)) = secret.zip(current) else {
        context.random.fill(&mut fresh);
        return fresh;
    };
    let number = context.replica.read(|state| {
        let newest = state.secrets().get(id).and_then(|secret| secret.versions.keys().next_back().copied());
        newest.unwrap_or(0)
    });
    let root = context.keyring.sealing_root();
    let drawn = root.fingerprint(&context.config.cluster_id, &format!("{id} after v{number}"), current);
    fresh.copy_from_slice(&drawn[..20]);
    fresh
}

/// Refuses a new login while a task may still use the one before the current one, because the source is about to
/// replace that one.
fn check_previous_login_unused(state: &State, id: &SecretId, now_ms: i64) -> Result<(), Failure> {
    if is_free(state, id, now_ms) {
        return Ok(());
    }
    let name = |task: &Task| {
        let service = state.services().get(&task.service);
        service.map_or("a removed service", |service| &service.spec.name).to_owned()
    };
    let lingers = last_possible_user(state, id)
        .filter(|(_, until_ms)| *until_ms > now_ms && state.running_rotation(id).is_none())
        .map(|(task, _)| task);
    let why = match (user_of_earlier(state, id), lingers) {
        (Some(task), _) => {
            format!("a task of {} may still be using the previous credentials; restart the task first", name(task))
        }
        (None, Some(task)) if state.is_unreachable(task) => format!(
            "a task of {} may be using the previous credentials on a node that is down; bring the node back, drain it, \
             or wait until it has been down for {LINGER_HOURS} hours",
            name(task)
        ),
        (None, Some(task)) => format!(
            "processes of {} may keep using the previous credentials for {LINGER_HOURS} hours after one process has \
             read the current credentials; restart the service, or wait",
            name(task)
        ),
        (None, None) => match swarm_user_of_earlier(state, id).filter(|_| state.running_rotation(id).is_none()) {
            Some(service) => format!(
                "Docker Swarm service {service} still runs with the previous credentials; `docker service ps \
                 {service}` shows why. If the Swarm is no longer synced, use `wardroom secret write-off` to stop \
                 tracking it"
            ),
            None => "the secret's last rotation is still running or has just finished; try again in a few seconds"
                .to_owned(),
        },
    };
    Err(Failure::precondition(why))
}

/// Refuses a second secret for the same database role, because the two would replace each other's logins.
fn check_is_free(state: &State, from: &str) -> Result<(), Failure> {
    // The names of sources are not case-sensitive.
    let role = |from: &str| from.split('#').next().unwrap_or_default().to_lowercase();
    let follows = |secret: &&Secret| logins(secret).is_some_and(|other| role(other) == role(from));
    match state.scheduled_secrets().find(follows) {
        None => Ok(()),
        Some(secret) => Err(Failure::precondition(format!(
            "secret {} already holds the credentials from {}; grant that secret instead",
            secret.name,
            from.split('#').next().unwrap_or_default()
        ))),
    }
}

/// Renews the logins of all sources. A login could expire before the next value is read, or while no secret follows its
/// source. Returns after which time the first one has to be renewed again.
pub(crate) async fn renew_logins(context: &Context) -> Option<Duration> {
    let sources: Vec<String> = context.replica.read(|state| {
        let names = state.secrets_by_name(SOURCE, "").filter_map(|secret| secret.name.strip_prefix(SOURCE));
        names.map(str::to_owned).collect()
    });
    let statuses = &context.tables.sources;
    statuses.keep(&sources);
    let renewed = join_all(sources.iter().map(|source| async move {
        let renewed = async { SourcePath::of(context, source)?.ask(context, SourceOperation::Renew).await };
        match renewed.await {
            Ok(answer) => {
                statuses.note_login(source, answer.login_ends_at_ms, String::new());
                answer.renew_after
            }
            Err(error) => {
                statuses.note_login(source, 0, error.to_string());
                Some(RENEWAL_RETRY)
            }
        }
    }));
    renewed.await.into_iter().flatten().min()
}

/// Closes the login before the current one, which is no longer used.
pub(crate) async fn close_before(context: &Context, id: &SecretId, from: &str) -> Result<(), Failure> {
    let Some(current) = current(context, id)? else {
        return Ok(());
    };
    let place = SourcePath::of(context, from)?;
    place.ask(context, SourceOperation::Close(Some(current))).await.map(drop)
}

/// The path at which the source creates logins for this secret, if it does.
pub(crate) fn logins(secret: &Secret) -> Option<&str> {
    match secret.schedule.as_deref() {
        Some(Schedule::Follow { from, every_ms: 0 }) => Some(from),
        _ => None,
    }
}

/// Closes all logins of a secret. The error tells `done`, which is what has already happened to the secret, and `next`,
/// which is how to repeat this step.
pub(crate) async fn close_all(context: &Context, from: &str, done: &str, next: &str) -> Result<(), Failure> {
    let closed = async { SourcePath::of(context, from)?.ask(context, SourceOperation::Close(None)).await };
    let why = match tokio::time::timeout(CLOSE_TIMEOUT, closed).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(failure)) => failure.to_string(),
        Err(_elapsed) => format!("{from} did not respond in time, so its accounts may still be able to log in"),
    };
    Err(Failure::precondition(format!("{done}, but {why}; {next}")))
}

/// Sets how often the source is asked. A source that generates values is asked when the current one is old enough, so
/// its interval is 0.
pub(crate) fn set_polling_interval(context: &Context, schedule: &mut Schedule) -> Result<(), Failure> {
    if let Schedule::Follow { from, every_ms } = schedule {
        let makes = context.hooks.makes(&SourcePath::of(context, from)?.definition);
        *every_ms = match *every_ms {
            _ if makes => 0,
            0 => EVERY_MS,
            given => given,
        };
    }
    Ok(())
}
