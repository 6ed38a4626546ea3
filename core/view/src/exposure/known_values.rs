//! Decides which current values an operator has set or could read before a removal or a change of teams.

use wardroom_api::v1::{FormerOperator, Secret};
use wardroom_api::{CONFIG, patterns};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Knowledge {
    HasSet,
    CouldRead,
}

impl Knowledge {
    /// What an operator can know of the secret's current value, from all the access that it has lost.
    pub fn of<'a>(lost: impl IntoIterator<Item = &'a FormerOperator>, secret: &Secret) -> Option<Self> {
        lost.into_iter().filter_map(|former| Self::by(former, secret)).min()
    }

    /// A rollback makes an earlier value current again.
    fn by(former: &FormerOperator, secret: &Secret) -> Option<Self> {
        let current = secret.current_version().filter(|_| !secret.name.starts_with(CONFIG))?;
        let first = secret.version(current.first_with_value()).unwrap_or(current);
        if first.created_at_ms > former.removed_at_ms {
            return None;
        }
        if first.created_by == former.actor && !first.generated {
            return Some(Self::HasSet);
        }
        let could_read =
            patterns::any_matches(&former.patterns, &secret.name) || former.shared_ids.contains(&secret.id);
        could_read.then_some(Self::CouldRead)
    }

    pub fn words(self) -> &'static str {
        match self {
            Self::HasSet => "has set it",
            Self::CouldRead => "could read it",
        }
    }
}
