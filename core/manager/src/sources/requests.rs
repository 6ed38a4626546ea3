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
use wardroom_state::validate::SOURCE;
use wardroom_view::sources::KIND_LABEL;

use crate::context::Context;
use crate::hooks::{SourceOperation, SourceReply};
use crate::secret_values;
use crate::wire::error::Failure;

/// How often a source is asked for new values, unless the schedule says otherwise.
const EVERY_MS: u64 = 300_000;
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
        if matches!(operation, SourceOperation::Make { .. } | SourceOperation::Withdraw(..)) {
            check_may_change(context, self.source)?;
        }
        self.send(context, operation).await
    }

    /// Like [`Self::ask`], but also while an earlier cluster may still use the source's logins.
    pub(super) async fn send(self, context: &Context, operation: SourceOperation<'_>) -> Result<SourceReply, Failure> {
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

pub(crate) fn current(context: &Context, id: &SecretId) -> Result<Option<SecretBytes>, Failure> {
    let encrypted = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let version = secret.versions.get(&secret.current?)?;
        Some((version.id.clone(), version.encrypted.clone()?))
    });
    let opened = encrypted.map(|(version, encrypted)| secret_values::open(context, id, &version, &encrypted));
    opened.transpose()
}

pub(super) fn issues_certificates(state: &State, source: &str) -> bool {
    let credentials = state.find_secret(&format!("{SOURCE}{source}"));
    credentials.is_ok_and(|credentials| credentials.labels.get(KIND_LABEL).is_some_and(|kind| kind == "certificate"))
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
                statuses.note_login(source, answer.credentials_expire_at_ms, String::new());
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

/// The path at which the source creates logins for this secret, if it does.
pub(crate) fn logins(secret: &Secret) -> Option<&str> {
    match secret.schedule.as_deref() {
        Some(Schedule::Follow { from, every_ms: 0 }) => Some(from),
        _ => None,
    }
}

/// The same, unless the source issues certificates.
pub(crate) fn database_of<'a>(state: &State, secret: &'a Secret) -> Option<&'a str> {
    logins(secret).filter(|from| !issues_certificates(state, from.split(':').next().unwrap_or(from)))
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
