//! Determines who could read a value at any time during its lifetime, from the access history that the managers keep.

use std::collections::BTreeMap;

use wardroom_api::teams::owns;
use wardroom_api::v1::{AccessHistory, AccessPeriod, FormerOperator, OperatorRole, Secret, SharePeriod};
use wardroom_api::{ClusterView, SOURCE, patterns};

use super::{AccessReason, RoleAccess, access_by_role};
use crate::time;

/// A period of time that includes both its start and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeSpan {
    pub from_ms: i64,
    /// `i64::MAX` if the period has no end.
    pub until_ms: i64,
}

impl TimeSpan {
    /// The period that starts at `from_ms` and has no end.
    pub fn since(from_ms: i64) -> Self {
        Self { from_ms, until_ms: i64::MAX }
    }

    /// Converts a period from the API, where an `until_ms` of 0 means that it has no end.
    fn from_api(from_ms: i64, until_ms: i64) -> Self {
        if until_ms == 0 { Self::since(from_ms) } else { Self { from_ms, until_ms } }
    }

    /// The time during which an operator really had the access that `period` records.
    ///
    /// If the operator's certificate or token has expired, the span ends at the expiry. A future expiry is ignored,
    /// because the certificate or token may still be renewed.
    pub(crate) fn of_period(period: &AccessPeriod, now_ms: i64) -> Self {
        let span = Self::from_api(period.from_ms, period.until_ms);
        let has_expired = period.expires_ms != 0 && period.expires_ms <= now_ms;
        if has_expired { Self { until_ms: span.until_ms.min(period.expires_ms), ..span } } else { span }
    }

    /// The time that both periods have in common, or `None` if they do not overlap.
    pub(crate) fn overlap(self, other: Self) -> Option<Self> {
        let from_ms = self.from_ms.max(other.from_ms);
        let until_ms = self.until_ms.min(other.until_ms);
        (from_ms <= until_ms).then_some(Self { from_ms, until_ms })
    }

    /// The end of the period, or `None` if it has no end.
    pub fn end_ms(self) -> Option<i64> {
        (self.until_ms != i64::MAX).then_some(self.until_ms)
    }
}

/// The periods during which a team could read a secret because it was granted to one of the team's services. The map is
/// keyed by the secret's name.
pub struct SharePeriodsBySecret<'a>(BTreeMap<&'a str, Vec<&'a SharePeriod>>);

impl<'a> SharePeriodsBySecret<'a> {
    pub fn from_history(history: Option<&'a AccessHistory>) -> Self {
        let mut by_secret: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        if let Some(history) = history {
            for share in &history.shares {
                by_secret.entry(&share.secret).or_default().push(share);
            }
        }
        Self(by_secret)
    }

    /// Lists the parts of `span` during which the operator of `period` could read the secret, each with the reason.
    pub(crate) fn readable_spans(
        &self,
        period: &'a AccessPeriod,
        secret_name: &str,
        span: TimeSpan,
    ) -> Vec<(TimeSpan, AccessReason<'a>)> {
        let team = match access_by_role(period.role(), period.team.as_ref(), &period.secrets, secret_name) {
            RoleAccess::Denied => return Vec::new(),
            RoleAccess::Allowed(reason) => return vec![(span, reason)],
            RoleAccess::DependsOnTeam(team) => team,
        };
        if owns(&team.patterns, secret_name) {
            return vec![(span, AccessReason::Team(&team.name))];
        }

        let Some(shares) = self.0.get(secret_name) else { return Vec::new() };
        let mut spans = Vec::new();
        for share in shares.iter().filter(|share| share.team == team.name) {
            if let Some(shared_span) = TimeSpan::from_api(share.from_ms, share.until_ms).overlap(span) {
                spans.push((shared_span, AccessReason::Shared(vec![&share.service])));
            }
        }
        spans
    }
}

/// An operator who could read a value. The role, team and reason are those of the last time that it had access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    pub name: String,
    /// `Unspecified` if the role was not recorded.
    pub role: OperatorRole,
    pub team: String,
    /// Why the operator had access, such as `team shop owns it`.
    pub reason: String,
    /// The period from the operator's first access to its last. There may have been gaps in between.
    pub span: TimeSpan,
    /// Whether the access ended while the value still existed.
    pub is_former: bool,
}

impl Reader {
    /// Describes the reader, such as `ada`, `runner ci`, or `ben (until 3 Nov 09:12)`.
    pub fn text(&self) -> String {
        let prefix = if self.role == OperatorRole::Runner { "runner " } else { "" };
        if self.is_former {
            return format!("{prefix}{} (until {})", self.name, time::day_and_minute(self.span.until_ms));
        }
        format!("{prefix}{}", self.name)
    }
}

/// The cluster's access history, or `None` if its managers do not keep one yet.
pub fn history(view: &ClusterView) -> Option<&AccessHistory> {
    view.teams.as_ref()?.history.as_ref()
}

/// The operators that were removed or moved to another team. The managers kept this list before they kept an access
/// history, so it covers the time before the history starts.
pub fn former_operators(view: &ClusterView) -> &[FormerOperator] {
    match &view.monitoring {
        Some(monitoring) => &monitoring.former_operators,
        None => &[],
    }
}

/// Whether a former operator could read the secret at the time when it lost its access.
pub(crate) fn could_read(former: &FormerOperator, secret: &Secret) -> bool {
    // No pattern gives access to the credentials of a source.
    let matches_pattern = patterns::any_matches(&former.patterns, &secret.name) && !secret.name.starts_with(SOURCE);
    // `shared_ids` are the secrets outside its patterns that it could read too.
    matches_pattern || former.shared_ids.contains(&secret.id)
}

/// The operators who could read the secret at any time during the `lifetime` of a value, sorted by name.
pub fn readers_during(view: &ClusterView, secret: &Secret, lifetime: TimeSpan, now_ms: i64) -> Vec<Reader> {
    let mut readers = match history(view) {
        Some(history) => readers_in_history(history, secret, lifetime, now_ms),
        None => current_readers(view, secret, lifetime),
    };
    readers.extend(readers_missing_from_history(view, secret, lifetime));
    merge_by_name(readers)
}

/// One reader for each period of the history in which an operator could read the secret during `lifetime`.
fn readers_in_history(history: &AccessHistory, secret: &Secret, lifetime: TimeSpan, now_ms: i64) -> Vec<Reader> {
    let shares = SharePeriodsBySecret::from_history(Some(history));
    let mut readers = Vec::new();
    for period in &history.operators {
        let Some(period_span) = TimeSpan::of_period(period, now_ms).overlap(lifetime) else { continue };
        for (span, reason) in shares.readable_spans(period, &secret.name, period_span) {
            readers.push(Reader {
                name: period.name.clone(),
                role: period.role(),
                team: period.team.as_ref().map_or_default(|team| team.name.clone()),
                reason: reason.text(),
                span,
                is_former: span.until_ms < lifetime.until_ms,
            });
        }
    }
    readers
}

/// The operators who can read the secret now, for a cluster without an access history. Each is assumed to have had
/// access since it was added.
fn current_readers(view: &ClusterView, secret: &Secret, lifetime: TimeSpan) -> Vec<Reader> {
    let mut readers = Vec::new();
    for (operator, reason) in super::readers(view, secret) {
        let Some(span) = TimeSpan::since(operator.created_at_ms).overlap(lifetime) else { continue };
        readers.push(Reader {
            name: operator.name.clone(),
            role: operator.role(),
            team: operator.team.clone(),
            reason: reason.text(),
            span,
            is_former: false,
        });
    }
    readers
}

/// Finds the readers that the access history misses: operators who could read the secret during `lifetime`, but lost
/// their access before the time from which the history is complete.
fn readers_missing_from_history(view: &ClusterView, secret: &Secret, lifetime: TimeSpan) -> Vec<Reader> {
    let complete_since_ms = match history(view) {
        Some(history) => history.complete_since_ms,
        // Without a history, every former operator is missed.
        None => i64::MAX,
    };
    let mut readers = Vec::new();
    for former in former_operators(view).iter().filter(|former| former.removed_at_ms <= complete_since_ms) {
        // The start of the access is not recorded, so assume that the operator had it from the beginning.
        if let Some(span) = TimeSpan::from_api(0, former.removed_at_ms).overlap(lifetime)
            && could_read(former, secret)
        {
            readers.push(Reader {
                name: former.name.clone(),
                role: OperatorRole::Unspecified,
                team: String::new(),
                reason: "was removed, or moved to another team".to_owned(),
                span,
                is_former: span.until_ms < lifetime.until_ms,
            });
        }
    }
    readers
}

/// Merges the entries that have the same operator name into one. The entry whose access ended last is kept, and its
/// start is moved back to the earliest start among them.
fn merge_by_name(mut readers: Vec<Reader>) -> Vec<Reader> {
    readers.sort_by_key(|reader| reader.span.until_ms);
    let mut by_name: BTreeMap<String, Reader> = BTreeMap::new();
    for mut reader in readers {
        if let Some(earlier) = by_name.get(&reader.name) {
            reader.span.from_ms = reader.span.from_ms.min(earlier.span.from_ms);
        }
        by_name.insert(reader.name.clone(), reader);
    }
    by_name.into_values().collect()
}

/// A warning that the list of readers may be incomplete for a value that was created at `created_at_ms`. Returns `None`
/// if the history covers the value's whole lifetime.
pub fn incomplete_history_warning(view: &ClusterView, created_at_ms: i64) -> Option<String> {
    let Some(history) = history(view) else {
        return Some("The access history is incomplete until all managers are upgraded.".to_owned());
    };
    let has_always_been_complete = history.complete_since_ms == 0;
    if has_always_been_complete || history.complete_since_ms < created_at_ms {
        return None;
    }
    Some(format!(
        "The access history is complete only since {}. Operators who had access before then may be missing.",
        time::day_and_minute(history.complete_since_ms)
    ))
}
