//! Decides what a team owns and can read. Managers enforce these rules, and clients explain them.

use crate::patterns::glob;
use crate::{CONFIG, SOURCE};

/// The label that reserves a node for the services of one team. Its value is the name of the team.
pub const NODE_LABEL: &str = "wardroom.team";
/// Docker's label with the name of the stack that an object belongs to.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Returns whether a team with these patterns owns the secret, config, service, network or volume with this name. No
/// team owns a source.
pub fn owns(patterns: &[String], name: &str) -> bool {
    let name = name.to_lowercase();
    // Sources (external secret stores) and configs are stored as secrets, with the name prefix `source/` or `config/`.
    if name.starts_with(SOURCE) {
        return false;
    }
    let name = name.strip_prefix(CONFIG).unwrap_or(&name);
    patterns.iter().any(|pattern| !is_path_pattern(pattern) && glob(&pattern.to_lowercase(), name))
}

/// Why a team can read a secret or config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TeamAccess<'a> {
    Owned,
    /// An admin has granted the secret to these services of the team. That lets the team read it, because anyone who
    /// can change a service can read its secrets.
    Shared(Vec<&'a str>),
}

/// Returns why a team with these patterns can read a secret, or `None` if it cannot. `services` are the names of the
/// services to which the secret is granted.
pub fn access<'a>(
    patterns: &[String],
    secret: &str,
    services: impl IntoIterator<Item = &'a str>,
) -> Option<TeamAccess<'a>> {
    if owns(patterns, secret) {
        return Some(TeamAccess::Owned);
    }
    let team_services: Vec<&str> = services.into_iter().filter(|service| owns(patterns, service)).collect();
    (!team_services.is_empty()).then_some(TeamAccess::Shared(team_services))
}

/// Returns whether a team with these patterns may use the value at `from`, a location in an external source of the form
/// `SOURCE:PATH#FIELD`.
///
/// For a source that issues certificates, the path is a comma-separated list of names, and each name must match.
pub fn owns_path(patterns: &[String], from: &str) -> bool {
    let without_field = from.split('#').next().unwrap_or_default().to_lowercase();
    let Some((source, paths)) = without_field.split_once(':') else { return false };
    // With these characters, a path could match a pattern and still lead outside of the team's directory at the source.
    if paths.contains("..") || paths.contains(['%', '?', '\\']) {
        return false;
    }
    paths.split(',').all(|path| matches_path_pattern(patterns, &format!("{source}:{path}")))
}

/// Returns whether a team's `patterns` include one for external stores, such as `vault:kv/shop/*`, that matches
/// `source_and_path`. That text has the form `SOURCE:PATH`, and must be in lower case.
fn matches_path_pattern(patterns: &[String], source_and_path: &str) -> bool {
    patterns.iter().any(|pattern| is_path_pattern(pattern) && glob(&pattern.to_lowercase(), source_and_path))
}

/// Returns whether a pattern is for paths at a source, as `vault:kv/shop/*` is, rather than for the names of objects.
fn is_path_pattern(pattern: &str) -> bool {
    pattern.contains(':')
}

/// Returns the service part of a task's name, such as `web` for `web.1`. The name of a service never contains a dot.
pub fn service_of_task(task: &str) -> &str {
    task.split('.').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_paths_have_patterns_of_their_own() {
        let patterns = ["shop*", "*_shop", "vault:kv/shop/*", "ca:*.shop.example"].map(str::to_owned);
        for (name, is_owned) in [
            ("Shop_db", true),
            ("config/shop_conf", true),
            ("db", false),
            ("source/my_shop", false),
            ("config/x", false),
        ] {
            assert_eq!(owns(&patterns, name), is_owned, "{name}");
        }
        for (from, is_owned) in [
            ("vault:kv/shop/db#password", true),
            ("ca:a.shop.example,b.shop.example", true),
            ("ca:bank.example,b.shop.example", false),
            ("vault:kv/billing#kv/shop/x", false),
            ("vault:kv/shop/../billing", false),
            ("vault:kv/shop/%2e%2e/billing", false),
            ("shopvault:kv/billing", false),
            ("vault", false),
        ] {
            assert_eq!(owns_path(&patterns, from), is_owned, "{from}");
        }
    }
}
