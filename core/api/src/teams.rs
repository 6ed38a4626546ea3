//! Decides what a team owns and can read. Managers enforce these rules, and clients explain them.

use crate::patterns::glob;
use crate::{CONFIG, SOURCE};

/// The label of a node that runs only the services of the team that it names.
pub const NODE_LABEL: &str = "wardroom.team";
/// Docker's label with the name of the stack that an object belongs to.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Whether the patterns own the secret, config, service, network or volume with that name. No team owns a source.
pub fn owns(patterns: &[String], name: &str) -> bool {
    let name = name.to_lowercase();
    let is_match = |name: &str| of_kind(patterns, false).any(|pattern| glob(&pattern, name));
    !name.starts_with(SOURCE) && is_match(name.strip_prefix(CONFIG).unwrap_or(&name))
}

/// Why a team can read a secret or config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TeamAccess<'a> {
    Owned,
    /// An admin has granted it to these services of the team. Whoever changes a service can read its secrets.
    Shared(Vec<&'a str>),
}

/// Whether a team with these patterns can read the secret with that name, which is granted to `services`.
pub fn access<'a>(
    patterns: &[String],
    secret: &str,
    services: impl IntoIterator<Item = &'a str>,
) -> Option<TeamAccess<'a>> {
    if owns(patterns, secret) {
        return Some(TeamAccess::Owned);
    }
    let own: Vec<&str> = services.into_iter().filter(|service| owns(patterns, service)).collect();
    if own.is_empty() { None } else { Some(TeamAccess::Shared(own)) }
}

/// Whether the patterns own `SOURCE:PATH#FIELD`. A certificate's path is a list of names, and each must match.
pub fn owns_path(patterns: &[String], from: &str) -> bool {
    let from = from.split('#').next().unwrap_or_default().to_lowercase();
    let Some((source, paths)) = from.split_once(':') else { return false };
    // A source could read these as a way out of the folder.
    if paths.contains("..") || paths.contains(['%', '?', '\\']) {
        return false;
    }
    paths.split(',').all(|path| of_kind(patterns, true).any(|pattern| glob(&pattern, &format!("{source}:{path}"))))
}

/// The name of the service in a task's name, such as `web.1`. The name of a service has no dot.
pub fn service_of_task(task: &str) -> &str {
    task.split('.').next().unwrap_or_default()
}

fn of_kind(patterns: &[String], for_paths: bool) -> impl Iterator<Item = String> {
    patterns.iter().filter(move |pattern| pattern.contains(':') == for_paths).map(|pattern| pattern.to_lowercase())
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
