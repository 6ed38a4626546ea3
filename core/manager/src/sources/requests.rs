//! Sends requests to external sources.
//!
//! The address and credentials of a source are stored as a secret that no service can be granted. They are decrypted
//! here for each request.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use wardroom_api::source_error;
use wardroom_api::v1::SourceCheck;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::validate::SOURCE_PREFIX;
use wardroom_view::sources::KIND_LABEL;

use crate::context::Context;
use crate::hooks::{SourceOperation, SourceReply};
use crate::secret_values;
use crate::wire::error::Failure;

/// How often a source is polled for a new value, unless the schedule sets an interval.
const DEFAULT_POLL_INTERVAL_MS: u64 = 300_000;
/// How long to wait before the next attempt, if a source's credentials could not be renewed.
const RENEWAL_RETRY: Duration = Duration::from_secs(10);

/// A path in an external source, such as a secret store or a database, together with the settings that are needed to
/// send a request there.
pub(crate) struct SourcePath<'a> {
    pub(crate) source: &'a str,
    pub(crate) path: &'a str,
    /// The source's decrypted settings, including its credentials.
    pub(crate) definition: SecretBytes,
}

impl<'a> SourcePath<'a> {
    /// Parses `SOURCE:PATH#FIELD`, and decrypts the definition of that source. The definition is stored as a secret,
    /// under the source's name with [`SOURCE_PREFIX`] in front.
    pub(crate) fn resolve(context: &Context, from: &'a str) -> Result<Self, Failure> {
        let (source, path) = from.split_once(':').unwrap_or((from, ""));
        let secret_id = context.replica.read(|state| match state.find_secret(&format!("{SOURCE_PREFIX}{source}")) {
            Ok(secret) if secret.name.starts_with(SOURCE_PREFIX) => Ok(secret.id.clone()),
            _ => Err(Failure::not_found(format!("source {source} not found; `wardroom source ls` lists them"))),
        })?;
        let Some(definition) = current_value(context, &secret_id)? else {
            return Err(Failure::precondition(format!(
                "source {source} has no stored credentials; add the source again"
            )));
        };
        Ok(Self { source, path, definition })
    }

    /// Sends a request, and records in this manager's status whether the source is working. A source that reports a
    /// missing value counts as working.
    pub(crate) async fn request_and_record_status(
        self,
        context: &Context,
        operation: SourceOperation<'_>,
    ) -> Result<SourceReply, Failure> {
        let source = self.source;
        let result = self.request(context, operation).await;
        // An empty error is recorded as a success.
        let error = match &result {
            Ok(_) | Err(Failure::Source { kind: ErrorKind::NotFound, .. }) => String::new(),
            Err(Failure::Source { text, .. }) => text.clone(),
            // This manager refused the request before sending it, so the error says nothing about the health of the
            // source.
            Err(_) => return result,
        };
        context.tables.source_statuses.record_check(source, SourceCheck { at_ms: context.clock.now_ms(), error });
        result
    }

    /// Sends a request to the source.
    ///
    /// After a restore or a forced new cluster, requests that create or withdraw credentials are refused until an admin
    /// confirms that the original cluster is gone.
    pub(crate) async fn request(
        self,
        context: &Context,
        operation: SourceOperation<'_>,
    ) -> Result<SourceReply, Failure> {
        if matches!(operation, SourceOperation::Generate { .. } | SourceOperation::Withdraw(..)) {
            check_may_change_credentials(context, self.source)?;
        }
        self.request_unchecked(context, operation).await
    }

    /// Like [`Self::request`], but creates or withdraws credentials even after a restore, while the original cluster
    /// may still use them.
    pub(super) async fn request_unchecked(
        self,
        context: &Context,
        operation: SourceOperation<'_>,
    ) -> Result<SourceReply, Failure> {
        let result = context.hooks.query_source(self.definition, self.path, operation).await;
        result.map_err(|error| Failure::Source { kind: error.kind(), text: source_error(self.source, &error) })
    }
}

/// The `SOURCE` in `SOURCE:PATH`.
pub(super) fn source_name(from: &str) -> &str {
    from.split(':').next().unwrap_or(from)
}

/// Checks that credentials may be created or withdrawn at the source `from`. After a restore or a forced new cluster
/// they may not, because the original cluster may still use them, until an admin confirms that it is gone.
pub(crate) fn check_may_change_credentials(context: &Context, from: &str) -> Result<(), Failure> {
    // `schedule_suspended_since_ms` takes a schedule and not a source, so make up a schedule for this source. The
    // interval of 0 marks a source that creates credentials.
    let schedule = Schedule::Follow { from: from.to_owned(), every_ms: 0 };
    check_is_not_suspended(context, &schedule, &format!("source {}", source_name(from)))
}

/// Fails after a restore if the schedule changes credentials. `provider` names its source or hook.
pub(super) fn check_is_not_suspended(context: &Context, schedule: &Schedule, provider: &str) -> Result<(), Failure> {
    let must_wait = context.is_new_cluster_uncommitted()
        || context.replica.read(|state| state.schedule_suspended_since_ms(schedule)).is_some();
    if !must_wait {
        return Ok(());
    }
    Err(Failure::precondition(format!(
        "{provider} does not change credentials yet, because this cluster's old managers may still be running and \
         using them; after the old managers are shut down, an administrator must run `wardroom swarm update \
         --old-cluster-gone`"
    )))
}

/// Decrypts the current value of a secret. Returns `None` if the secret does not exist or has no current value.
pub(crate) fn current_value(context: &Context, id: &SecretId) -> Result<Option<SecretBytes>, Failure> {
    let stored = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let version = secret.versions.get(&secret.current?)?;
        Some((version.id.clone(), version.encrypted.clone()?))
    });
    let Some((version_id, encrypted)) = stored else { return Ok(None) };
    secret_values::decrypt(context, id, &version_id, &encrypted).map(Some)
}

pub(super) fn issues_certificates(state: &State, source: &str) -> bool {
    let Ok(definition) = state.find_secret(&format!("{SOURCE_PREFIX}{source}")) else { return false };
    definition.labels.get(KIND_LABEL).is_some_and(|kind| kind == "certificate")
}

/// Renews the credentials with which this manager logs in to each source, which could otherwise expire between two
/// requests. It also drops removed sources from this manager's status.
///
/// Returns the time until the next renewal is due, or `None` if none is needed.
pub(crate) async fn renew_all_credentials(context: &Context) -> Option<Duration> {
    let sources: Vec<String> = context.replica.read(|state| {
        let definitions = state.secrets_with_prefix(SOURCE_PREFIX);
        definitions.filter_map(|secret| secret.name.strip_prefix(SOURCE_PREFIX)).map(str::to_owned).collect()
    });
    context.tables.source_statuses.retain_sources(&sources);

    let renewal_waits = join_all(sources.iter().map(|source| renew_credentials(context, source))).await;
    renewal_waits.into_iter().flatten().min()
}

/// Renews the credentials of one source, and records the result in this manager's status. Returns how long to wait
/// until the next renewal, or `None` if the credentials need none.
async fn renew_credentials(context: &Context, source: &str) -> Option<Duration> {
    let result = match SourcePath::resolve(context, source) {
        Ok(source_path) => source_path.request(context, SourceOperation::Renew).await,
        Err(failure) => Err(failure),
    };
    match result {
        Ok(reply) => {
            context.tables.source_statuses.record_renewal(source, reply.credentials_expire_at_ms, String::new());
            reply.renew_after
        }
        Err(error) => {
            context.tables.source_statuses.record_renewal(source, 0, error.to_string());
            Some(RENEWAL_RETRY)
        }
    }
}

/// Returns the secret's `SOURCE:PATH` if that source creates a new value for each rotation, such as a database account
/// or a certificate. Such a source is not polled, so it is recognized by a polling interval of 0.
pub(crate) fn issuing_source_path(secret: &Secret) -> Option<&str> {
    match secret.schedule.as_deref() {
        Some(Schedule::Follow { from, every_ms: 0 }) => Some(from),
        _ => None,
    }
}

/// The secret's `SOURCE:ROLE`, if its values are accounts that a database issues.
pub(crate) fn database_path<'a>(state: &State, secret: &'a Secret) -> Option<&'a str> {
    let from = issuing_source_path(secret)?;
    (!issues_certificates(state, source_name(from))).then_some(from)
}

/// Fills in how often the source of `schedule` is polled for a new value.
///
/// A secret store gets the default interval, unless the schedule has one. A source that creates values gets 0, which
/// means no polling, because the secret's age decides when the next value is requested.
pub(crate) fn set_polling_interval(context: &Context, schedule: &mut Schedule) -> Result<(), Failure> {
    let Schedule::Follow { from, every_ms } = schedule else { return Ok(()) };
    let issues_values = context.hooks.generates_values(&SourcePath::resolve(context, from)?.definition);
    if issues_values {
        *every_ms = 0;
    } else if *every_ms == 0 {
        *every_ms = DEFAULT_POLL_INTERVAL_MS;
    }
    Ok(())
}
