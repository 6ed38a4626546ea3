//! Defines how well a claim is known, such as "this file is erased" or "no program uses this key".

/// What the cluster knows about a claim. The variants are ordered from the strongest to the weakest.
///
/// Only a confirmed claim may be counted as done, drawn in green or called closed. Silence confirms nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// Whoever can know has confirmed it: a worker, a database, a hook or Docker.
    Confirmed,
    /// It is not confirmed yet, but whoever can confirm it is responding.
    UnderWay,
    /// Nobody can tell at present, for example because a worker is unreachable.
    Unknown,
}

impl Evidence {
    /// The evidence for a claim that needs all of `parts`, which is that of the weakest part.
    pub fn of_all(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().max().unwrap_or(Self::Confirmed)
    }

    pub fn is_confirmed(self) -> bool {
        self == Self::Confirmed
    }

    /// The word for people and for JSON.
    pub fn text(self) -> &'static str {
        match self {
            Self::Confirmed => "confirmed",
            Self::UnderWay => "under way",
            Self::Unknown => "unknown",
        }
    }
}
