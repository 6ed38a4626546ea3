//! Answers who could read a value at any time in its life, from the managers' history of access.

use std::collections::BTreeMap;

use wardroom_api::teams::owns;
use wardroom_api::v1::{AccessHistory, AccessPeriod, FormerOperator, OperatorRole, Secret, SharePeriod};
use wardroom_api::{ClusterView, SOURCE, patterns};

use super::{ByRole, Way, by_role};
use crate::time;

/// A time that includes both of its ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub from_ms: i64,
    /// `i64::MAX` if it has no end.
    pub until_ms: i64,
}

impl Span {
    pub fn since(from_ms: i64) -> Self {
        Self { from_ms, until_ms: i64::MAX }
    }

    /// In the API, 0 stands for no end.
    fn of(from_ms: i64, until_ms: i64) -> Self {
        if until_ms == 0 { Self::since(from_ms) } else { Self { from_ms, until_ms } }
    }

    /// When the period was in force. A certificate or token that ends later than now may still be renewed.
    pub(crate) fn of_period(period: &AccessPeriod, now_ms: i64) -> Self {
        let span = Self::of(period.from_ms, period.until_ms);
        let has_expired = period.expires_ms != 0 && period.expires_ms <= now_ms;
        if has_expired { Self { until_ms: span.until_ms.min(period.expires_ms), ..span } } else { span }
    }

    pub(crate) fn common(self, other: Self) -> Option<Self> {
        let both = Self { from_ms: self.from_ms.max(other.from_ms), until_ms: self.until_ms.min(other.until_ms) };
        (both.from_ms <= both.until_ms).then_some(both)
    }

    pub fn end_ms(self) -> Option<i64> {
        (self.until_ms != i64::MAX).then_some(self.until_ms)
    }
}

/// The shares of a history, by the name of their secret.
pub struct Shares<'a>(BTreeMap<&'a str, Vec<&'a SharePeriod>>);

impl<'a> Shares<'a> {
    pub fn of(history: Option<&'a AccessHistory>) -> Self {
        let mut shares: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for share in history.iter().flat_map(|history| &history.shares) {
            shares.entry(&share.secret).or_default().push(share);
        }
        Self(shares)
    }

    /// When and how the operator of that period could read the secret with this name during `time`.
    pub(crate) fn reads(&self, period: &'a AccessPeriod, secret: &str, time: Span) -> Vec<(Span, Way<'a>)> {
        let team = match by_role(period.role(), period.team.as_ref(), &period.secrets, secret) {
            ByRole::Decided(None) => return Vec::new(),
            ByRole::Decided(Some(way)) => return vec![(time, way)],
            ByRole::LikeTeam(team) => team,
        };
        if owns(&team.patterns, secret) {
            return vec![(time, Way::Team(&team.name))];
        }
        let mut reads = Vec::new();
        for share in self.0.get(secret).into_iter().flatten().filter(|share| share.team == team.name) {
            if let Some(shared) = Span::of(share.from_ms, share.until_ms).common(time) {
                reads.push((shared, Way::Shared(vec![&share.service])));
            }
        }
        reads
    }
}

/// An operator who could read a value. Role, team and reason are those of the last time at which it could.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    pub name: String,
    /// Unspecified if that is not on record.
    pub role: OperatorRole,
    pub team: String,
    pub why: String,
    /// From the first time to the last.
    pub time: Span,
    /// Whether the access ended while the value still existed.
    pub is_former: bool,
}

impl Reader {
    /// `ada`, `runner ci`, or `ben (until 3 Nov 09:12)`.
    pub fn text(&self) -> String {
        let kind = if self.role == OperatorRole::Runner { "runner " } else { "" };
        if self.is_former {
            return format!("{kind}{} (until {})", self.name, time::day_and_minute(self.time.until_ms));
        }
        format!("{kind}{}", self.name)
    }
}

pub fn history(view: &ClusterView) -> Option<&AccessHistory> {
    view.teams.as_ref()?.history.as_ref()
}

/// The operators that were noted when they were removed or moved. This record is older than the history.
pub fn former_operators(view: &ClusterView) -> &[FormerOperator] {
    view.monitoring.as_ref().map_or(&[], |monitoring| &monitoring.former_operators)
}

pub(crate) fn could_read(former: &FormerOperator, secret: &Secret) -> bool {
    let matches = patterns::any_matches(&former.patterns, &secret.name) && !secret.name.starts_with(SOURCE);
    matches || former.shared_ids.contains(&secret.id)
}

/// The operators who could read the secret at any time of `life`, sorted by name.
pub fn readers(view: &ClusterView, secret: &Secret, life: Span, now_ms: i64) -> Vec<Reader> {
    let mut found = Vec::new();
    let mut add = |name: &str, role, team: &str, why, time: Span| {
        let is_former = time.until_ms < life.until_ms;
        found.push(Reader { name: name.to_owned(), role, team: team.to_owned(), why, time, is_former });
    };
    let history = history(view);
    let shares = Shares::of(history);
    for period in history.iter().flat_map(|history| &history.operators) {
        let Some(time) = Span::of_period(period, now_ms).common(life) else { continue };
        let team = period.team.as_ref().map_or("", |team| &team.name);
        for (time, way) in shares.reads(period, &secret.name, time) {
            add(&period.name, period.role(), team, way.reason(), time);
        }
    }
    if history.is_none() {
        for (operator, way) in super::readers(view, secret) {
            if let Some(time) = Span::since(operator.created_at_ms).common(life) {
                add(&operator.name, operator.role(), &operator.team, way.reason(), time);
            }
        }
    }
    let complete_since_ms = history.map_or(i64::MAX, |history| history.complete_since_ms);
    for former in former_operators(view).iter().filter(|former| former.removed_at_ms <= complete_since_ms) {
        if let Some(time) = Span::of(0, former.removed_at_ms).common(life).filter(|_| could_read(former, secret)) {
            add(&former.name, OperatorRole::Unspecified, "", "was removed, or moved to another team".to_owned(), time);
        }
    }
    found.sort_by_key(|reader| reader.time.until_ms);
    let mut by_name: BTreeMap<String, Reader> = BTreeMap::new();
    for mut reader in found {
        if let Some(earlier) = by_name.get(&reader.name) {
            reader.time.from_ms = reader.time.from_ms.min(earlier.time.from_ms);
        }
        by_name.insert(reader.name.clone(), reader);
    }
    by_name.into_values().collect()
}

/// Says why [`readers`] may lack some for a value that was created at that time.
pub fn gap(view: &ClusterView, created_at_ms: i64) -> Option<String> {
    match history(view) {
        None => Some("The access history is incomplete until all managers are upgraded.".to_owned()),
        Some(history) if history.complete_since_ms != 0 && history.complete_since_ms >= created_at_ms => Some(format!(
            "The access history is complete only since {}. Operators who had access before then may be missing.",
            time::day_and_minute(history.complete_since_ms)
        )),
        Some(_) => None,
    }
}
