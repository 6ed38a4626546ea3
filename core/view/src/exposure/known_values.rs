//! Decides which values an operator has set or could read before it lost access, however it lost it.

use wardroom_api::CONFIG;
use wardroom_api::v1::{AccessHistory, AccessPeriod, FormerOperator, Secret, Version};

use crate::access::history::{Shares, Span, could_read};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Knowledge {
    HasSet,
    CouldRead,
}

impl Knowledge {
    pub fn words(self) -> &'static str {
        match self {
            Self::HasSet => "set the value",
            Self::CouldRead => "could read it",
        }
    }
}

/// All that is on record about the access of the operators with one name.
pub struct PastAccess<'a> {
    departures: Vec<&'a FormerOperator>,
    periods: Vec<(&'a AccessPeriod, Span)>,
    shares: Shares<'a>,
}

impl<'a> PastAccess<'a> {
    pub fn of(name: &str, history: Option<&'a AccessHistory>, former: &'a [FormerOperator], now_ms: i64) -> Self {
        let periods = history.into_iter().flat_map(|history| &history.operators);
        let periods = periods.filter(|period| period.name.eq_ignore_ascii_case(name));
        Self {
            departures: former.iter().filter(|former| former.name.eq_ignore_ascii_case(name)).collect(),
            periods: periods.map(|period| (period, Span::of_period(period, now_ms))).collect(),
            shares: Shares::of(history),
        }
    }

    /// Whether the operator was removed, moved into a team or made a viewer.
    pub fn has_departed(&self) -> bool {
        !self.departures.is_empty()
    }

    /// What the operator can know of the secret's current value.
    pub fn of_current(&self, secret: &Secret) -> Option<Knowledge> {
        self.of_version(secret, secret.current_version()?)
    }

    /// What the operator can know of a value that is still stored.
    pub fn of_version(&self, secret: &Secret, version: &Version) -> Option<Knowledge> {
        if secret.name.starts_with(CONFIG) {
            return None;
        }
        // A rollback makes an earlier value current again.
        let first = secret.version(version.first_with_value()).unwrap_or(version);
        let at_departures = self.departures.iter().filter_map(|former| at_departure(former, secret, first));
        at_departures.chain(self.by_history(secret, first)).min()
    }

    /// Nothing is lost as long as the operator can read the value.
    fn by_history(&self, secret: &Secret, first: &Version) -> Option<Knowledge> {
        let life = Span::since(first.created_at_ms);
        let author = first.created_by.split_once(':').map(|(_, name)| name).filter(|_| !first.generated);
        let mut known = None;
        for (period, time) in &self.periods {
            let Some(time) = time.common(life) else { continue };
            let reads = self.shares.reads(period, &secret.name, time);
            if reads.iter().any(|(time, _)| time.end_ms().is_none()) {
                return None;
            }
            if time.from_ms == life.from_ms && author == Some(&period.name) {
                known = Some(Knowledge::HasSet);
            } else if !reads.is_empty() {
                known.get_or_insert(Knowledge::CouldRead);
            }
        }
        known
    }
}

fn at_departure(former: &FormerOperator, secret: &Secret, first: &Version) -> Option<Knowledge> {
    if first.created_at_ms > former.removed_at_ms {
        return None;
    }
    if first.created_by == former.actor && !first.generated {
        return Some(Knowledge::HasSet);
    }
    could_read(former, secret).then_some(Knowledge::CouldRead)
}
