//! Defines teams, their members, and the Unix users that are operators. Since format 6.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wardroom_text::patterns::glob;

use crate::model::ids::OperatorId;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Teams {
    /// By the name of the team. No name matches patterns of two teams.
    pub patterns: BTreeMap<String, Vec<String>>,
    /// The team of each operator that has one.
    pub members: BTreeMap<OperatorId, String>,
    /// An entry outlasts its operator, so that a removed person does not become an admin by the socket's group.
    pub unix_users: BTreeMap<String, OperatorId>,
    pub refuses_group_admins: bool,
}

/// The start of the subject of a Unix user who is an admin only by the socket's group. No id has a colon.
pub const GROUP_ADMIN: &str = "unix:";
/// What stands before the number of a Unix user whose name the machine does not know. No name has a blank.
pub const NAMELESS: &str = "uid ";

impl Teams {
    /// The name and the patterns of the operator's team.
    pub fn of(&self, operator: &OperatorId) -> Option<(&str, &[String])> {
        let name = self.members.get(operator)?;
        Some((name, self.patterns.get(name)?))
    }

    /// The team that owns the secret, config or service with that name, by the rule of `wardroom_api::teams::owns`.
    pub fn owner(&self, name: &str) -> Option<&str> {
        let name = name.to_lowercase();
        let name = name.strip_prefix("config/").unwrap_or(&name);
        let owns = |pattern: &String| !pattern.contains(':') && glob(&pattern.to_lowercase(), name);
        self.patterns.iter().find(|(_, patterns)| patterns.iter().any(owns)).map(|(team, _)| team.as_str())
    }

    pub fn unix_user_of(&self, operator: &OperatorId) -> Option<&str> {
        self.unix_users.iter().find(|(_, id)| *id == operator).map(|(user, _)| user.as_str())
    }

    /// Whether the socket's group makes that user an admin.
    pub fn is_group_admin(&self, user: &str) -> bool {
        // No operator can name a user without a name, who may well be one with a role.
        let is_nameless = user.starts_with(NAMELESS) && self.restricts_group_admins();
        !self.refuses_group_admins && !self.unix_users.contains_key(user) && !is_nameless
    }

    /// Whether some users of the socket's group are no admins by it.
    pub fn restricts_group_admins(&self) -> bool {
        self.refuses_group_admins || !self.unix_users.is_empty()
    }
}

/// Whether a text matches both patterns, in any letter case. If both have a `*`, it takes what the other one needs in
/// between, so only their beginnings and ends can differ.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    // A pattern with a colon is for paths at sources, and one without it for names.
    if one.contains(':') != other.contains(':') {
        return false;
    }
    let one = one.to_lowercase();
    let other = other.to_lowercase();
    match (ends(&one), ends(&other)) {
        (None, _) => glob(&other, &one),
        (_, None) => glob(&one, &other),
        (Some((start, end)), Some((other_start, other_end))) => {
            (start.starts_with(other_start) || other_start.starts_with(start))
                && (end.ends_with(other_end) || other_end.ends_with(end))
        }
    }
}

/// The text before the first `*`, and that after the last.
fn ends(pattern: &str) -> Option<(&str, &str)> {
    Some((pattern.split_once('*')?.0, pattern.rsplit_once('*')?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All texts of these letters, up to that length.
    fn texts(letters: &str, length: usize) -> Vec<String> {
        if length == 0 {
            return vec![String::new()];
        }
        let shorter = texts(letters, length - 1);
        let longer = shorter.iter().flat_map(|text| letters.chars().map(move |letter| format!("{letter}{text}")));
        longer.chain([String::new()]).collect()
    }

    #[test]
    fn patterns_overlap_exactly_if_a_name_matches_both() {
        let names = texts("ab", 6);
        let patterns = texts("ab*", 3);
        for one in &patterns {
            for other in &patterns {
                let has_common = names.iter().any(|name| glob(one, name) && glob(other, name));
                assert_eq!(overlap(&one.to_uppercase(), other), has_common, "{one} and {other}");
            }
        }
    }
}
