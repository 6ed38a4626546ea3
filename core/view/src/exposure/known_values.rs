//! Determines which values an operator may know, because it set them or could read them before it lost access.

use wardroom_api::CONFIG;
use wardroom_api::v1::{AccessHistory, AccessPeriod, FormerOperator, Secret, Version};

use crate::access::history::{SharePeriodsBySecret, TimeSpan, could_read};

/// Why an operator may know a secret value. Having set it is stronger evidence than having had access, so it sorts
/// first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Knowledge {
    HasSet,
    CouldRead,
}

impl Knowledge {
    pub fn text(self) -> &'static str {
        match self {
            Self::HasSet => "set the value",
            Self::CouldRead => "could read it",
        }
    }
}

/// The recorded access of an operator, looked up by name. If the name was reused, this covers everyone who has had it.
pub struct PastAccess<'a> {
    /// One record for each time that the operator was removed, moved into a team or made a viewer.
    departures: Vec<&'a FormerOperator>,
    /// Each recorded period of the operator's access, paired with its time span. That span is cut short if the
    /// operator's certificate or token expired earlier.
    periods: Vec<(&'a AccessPeriod, TimeSpan)>,
    shares: SharePeriodsBySecret<'a>,
}

impl<'a> PastAccess<'a> {
    /// Collects the records about the operator `name` from the access history and the list of former operators.
    pub fn for_operator(
        name: &str,
        history: Option<&'a AccessHistory>,
        former_operators: &'a [FormerOperator],
        now_ms: i64,
    ) -> Self {
        let all_periods: &[AccessPeriod] = match history {
            Some(history) => &history.operators,
            None => &[],
        };
        let periods = all_periods.iter().filter(|period| period.name.eq_ignore_ascii_case(name));
        Self {
            departures: former_operators.iter().filter(|former| former.name.eq_ignore_ascii_case(name)).collect(),
            periods: periods.map(|period| (period, TimeSpan::of_period(period, now_ms))).collect(),
            shares: SharePeriodsBySecret::from_history(history),
        }
    }

    /// Whether the operator was removed, moved into a team or made a viewer.
    pub fn has_departed(&self) -> bool {
        !self.departures.is_empty()
    }

    /// Whether a former access lets the operator know the secret's current value, and why: it set it or could read it.
    pub fn knowledge_of_current(&self, secret: &Secret) -> Option<Knowledge> {
        self.knowledge_of_version(secret, secret.current_version()?)
    }

    /// How the operator may know the value of `version` from its past access, if at all. Configs are not sensitive, so
    /// the result for them is always `None`.
    pub fn knowledge_of_version(&self, secret: &Secret, version: &Version) -> Option<Knowledge> {
        if secret.name.starts_with(CONFIG) {
            return None;
        }
        // A rollback stores an earlier value in a new version, so what counts is the first version with this value.
        let original = secret.version(version.first_with_value()).unwrap_or(version);
        let from_departures =
            self.departures.iter().filter_map(|former| knowledge_at_departure(former, secret, original));
        // The strongest evidence sorts first.
        from_departures.chain(self.knowledge_from_history(secret, original)).min()
    }

    /// Whether the access history shows that the operator set or could read the value, which was first stored in
    /// version `original`. Returns `None` if it shows neither. Also returns `None` if the operator can still read the
    /// secret, because only access that has ended is reported.
    fn knowledge_from_history(&self, secret: &Secret, original: &Version) -> Option<Knowledge> {
        let since_creation = TimeSpan::since(original.created_at_ms);
        // An operator who lets the managers generate a value never sees it, and so does not count as its author.
        let author = match original.created_by.split_once(':') {
            Some((_role, name)) if !original.generated => Some(name),
            _ => None,
        };

        let mut knowledge = None;
        for (period, period_span) in &self.periods {
            let Some(overlap) = period_span.overlap(since_creation) else { continue };
            let readable_spans = self.shares.readable_spans(period, &secret.name, overlap);
            let can_still_read = readable_spans.iter().any(|(span, _reason)| span.end_ms().is_none());
            if can_still_read {
                return None;
            }
            // The name may have been reused, so it identifies the author only in a period that includes the creation.
            let includes_creation = overlap.from_ms == original.created_at_ms;
            if includes_creation && author == Some(&period.name) {
                knowledge = Some(Knowledge::HasSet);
            } else if !readable_spans.is_empty() && knowledge.is_none() {
                knowledge = Some(Knowledge::CouldRead);
            }
        }
        knowledge
    }
}

/// Whether a former operator had set or could read the value by the time it lost access. `original` is the first
/// version that had the value.
fn knowledge_at_departure(former: &FormerOperator, secret: &Secret, original: &Version) -> Option<Knowledge> {
    if original.created_at_ms > former.removed_at_ms {
        None
    } else if original.created_by == former.actor && !original.generated {
        Some(Knowledge::HasSet)
    } else if could_read(former, secret) {
        Some(Knowledge::CouldRead)
    } else {
        None
    }
}
