//! Defines teams, their members, and the Unix users that are operators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wardroom_text::patterns::glob;

use crate::model::ids::OperatorId;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Teams {
    /// For each team name, the patterns that say what the team owns, such as `shop_*`. No name can match the patterns
    /// of two teams.
    pub patterns: BTreeMap<String, Vec<String>>,
    /// The team of each operator that has one.
    pub members: BTreeMap<OperatorId, String>,
    /// Maps the name of a Unix user to the operator that the user acts as on a manager's local socket.
    ///
    /// An entry stays after its operator is removed. Without the entry, a user in the socket's Unix group would become
    /// an admin.
    pub unix_users: BTreeMap<String, OperatorId>,
    /// By default, users in the Unix group that owns a manager's local socket are admins. If this is set, they are not.
    pub refuses_group_admins: bool,
}

/// The prefix of the caller id of a Unix user who is an admin only through membership in the local socket's group, as
/// in `unix:ada`.
///
/// The ids of nodes and operators contain no colon, so they cannot be confused with such a caller.
pub const GROUP_ADMIN_PREFIX: &str = "unix:";
/// If a Unix user's name cannot be resolved, this prefix and the numeric id are used instead, as in `uid 1000`. Real
/// user names contain no space, so the two cannot be confused.
pub const NAMELESS_USER_PREFIX: &str = "uid ";

impl Teams {
    /// The name of the operator's team, and the patterns such as `shop_*` that say what the team owns.
    pub fn team_of(&self, operator: &OperatorId) -> Option<(&str, &[String])> {
        let name = self.members.get(operator)?;
        Some((name, self.patterns.get(name)?))
    }

    /// Returns the name of the team that owns the secret, config or service called `name`, if any team does. The rule
    /// is the same as in `wardroom_api::teams::owns`.
    pub fn owner(&self, name: &str) -> Option<&str> {
        let name = name.to_lowercase();
        let name = name.strip_prefix("config/").unwrap_or(&name);
        for (team, patterns) in &self.patterns {
            let mut name_patterns = patterns.iter().filter(|pattern| !is_external_path_pattern(pattern));
            if name_patterns.any(|pattern| glob(&pattern.to_lowercase(), name)) {
                return Some(team);
            }
        }
        None
    }

    pub fn unix_user_of(&self, operator: &OperatorId) -> Option<&str> {
        self.unix_users.iter().find(|(_, id)| *id == operator).map(|(user, _)| user.as_str())
    }

    /// Whether `user` is an admin by being in the Unix group of the local socket. The caller must have checked that the
    /// user is in that group.
    pub fn is_group_admin(&self, user: &str) -> bool {
        let has_own_role = self.unix_users.contains_key(user);
        // Roles are given by name, so a user whose name cannot be resolved might be one of those who have a role.
        let may_have_own_role = user.starts_with(NAMELESS_USER_PREFIX) && self.restricts_group_admins();
        !self.refuses_group_admins && !has_own_role && !may_have_own_role
    }

    /// Whether being in the Unix group of a manager's local socket does not always make a user an admin.
    pub fn restricts_group_admins(&self) -> bool {
        self.refuses_group_admins || !self.unix_users.is_empty()
    }
}

/// Whether a team's pattern matches paths in an external secret store, as `vault:kv/shop/*` does. Other patterns match
/// the names of secrets and services.
pub(crate) fn is_external_path_pattern(pattern: &str) -> bool {
    pattern.contains(':')
}

/// Whether any name matches both patterns, ignoring letter case.
pub(crate) fn patterns_overlap(one: &str, other: &str) -> bool {
    // A pattern for paths in an external store never competes with a pattern for names.
    if is_external_path_pattern(one) != is_external_path_pattern(other) {
        return false;
    }
    let one = one.to_lowercase();
    let other = other.to_lowercase();
    match (prefix_and_suffix(&one), prefix_and_suffix(&other)) {
        // A pattern without `*` is a single name, which the other pattern must match.
        (None, _) => glob(&other, &one),
        (_, None) => glob(&one, &other),
        // Each pattern has a `*` that can match the middle of the other, so only the prefixes and suffixes can
        // conflict.
        (Some((prefix, suffix)), Some((other_prefix, other_suffix))) => {
            (prefix.starts_with(other_prefix) || other_prefix.starts_with(prefix))
                && (suffix.ends_with(other_suffix) || other_suffix.ends_with(suffix))
        }
    }
}

/// The text before the first `*` and the text after the last one. `None` if the pattern has no `*`.
fn prefix_and_suffix(pattern: &str) -> Option<(&str, &str)> {
    let (prefix, _) = pattern.split_once('*')?;
    let (_, suffix) = pattern.rsplit_once('*')?;
    Some((prefix, suffix))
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
                assert_eq!(patterns_overlap(&one.to_uppercase(), other), has_common, "{one} and {other}");
            }
        }
    }
}
