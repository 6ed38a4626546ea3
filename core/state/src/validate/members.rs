//! Checks hostnames, addresses, operator names, teams and cluster settings.

use super::{SECRET_NAME_MAX, escape_input, has_space_or_control, is_alphanumeric_or, starts_with_alphanumeric};
use crate::model::team::is_external_path_pattern;
use crate::refusal::Refusal;

pub const HOSTNAME_MAX: usize = 255;
pub const OPERATOR_NAME_MAX: usize = 64;
const ADDRESS_MAX: usize = 300;
const PATTERN_LENGTH_MAX: usize = SECRET_NAME_MAX * 2;
const SECRET_PATTERNS_MAX: usize = 100;
const TEAMS_MAX: usize = 1_000;
const TEAM_PATTERNS_MAX: usize = 32;
/// The longest time for which a runner's token may be valid: 90 days, as for the certificates of nodes.
pub const RUNNER_LIFETIME_MAX_MS: u64 = 90 * 86_400_000;

pub const CERTIFICATE_LIFETIME_MIN_MS: u64 = 3_600_000;
/// The longest lifetime that can be configured for the certificates of nodes and operators. It is ten years, which is
/// less than the lifetime of a root certificate.
pub const CERTIFICATE_LIFETIME_MAX_MS: u64 = 3_650 * 86_400_000;
pub const HEARTBEAT_MIN_MS: u64 = 1_000;
pub const HEARTBEAT_MAX_MS: u64 = 60_000;
pub const SNAPSHOT_EVERY_MIN: u64 = 100;
pub const LEASE_MIN_MS: u64 = 10_000;
pub const LEASE_MAX_MS: u64 = 365 * 86_400_000;

/// Checks a machine's hostname, which has at most 255 characters.
pub fn hostname(name: &str) -> Result<(), Refusal> {
    if name.is_empty() || name.chars().count() > HOSTNAME_MAX || has_space_or_control(name) {
        return Err(Refusal::NodeInvalid {
            problem: "its hostname must have 1 to 255 characters, without spaces or control characters".into(),
        });
    }
    Ok(())
}

/// Checks an address `host:port`. The host is a name, an IPv4 address or an IPv6 address in brackets.
pub fn address(text: &str) -> Result<(), Refusal> {
    if !is_host_and_port(text) || text.len() > ADDRESS_MAX || has_space_or_control(text) {
        return Err(Refusal::AddressInvalid { address: escape_input(text) });
    }
    Ok(())
}

fn is_host_and_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    let is_valid_host = !host.is_empty() && (is_bracketed || !host.contains(':'));
    is_valid_host && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// Checks an operator's name: letters, digits, `-`, `_`, `.` and `@`, with a letter or digit first.
///
/// A colon is not allowed, because it separates the role from the name in audit records, as in `admin:ada`.
pub fn operator_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(Refusal::NameMissing);
    }
    if name.len() > OPERATOR_NAME_MAX || !starts_with_alphanumeric(name) || !is_alphanumeric_or(name, b"-_.@") {
        return Err(Refusal::OperatorNameInvalid { name: escape_input(name) });
    }
    Ok(())
}

/// Checks the name patterns that say which secrets a runner's token can fetch.
pub fn secret_patterns(patterns: &[String]) -> Result<(), Refusal> {
    let is_valid = (1..=SECRET_PATTERNS_MAX).contains(&patterns.len())
        && patterns.iter().all(|pattern| is_valid_pattern(pattern, b"-_.*/"));
    require_setting("the secrets of a runner", is_valid, "1 to 100 names, in which * matches any text")
}

/// Checks a team that an admin wants to add to a cluster that already has `team_count` teams.
pub fn new_team(name: &str, team_count: usize) -> Result<(), Refusal> {
    let has_valid_characters =
        name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte));
    let is_valid = (1..=OPERATOR_NAME_MAX).contains(&name.len()) && has_valid_characters && !name.starts_with('-');
    require_setting("the name of a team", is_valid, "1 to 64 of [a-z0-9-_]")?;
    require_setting("the number of teams", team_count < TEAMS_MAX, "at most 1,000")
}

/// Checks the patterns that say what a team owns. A pattern matches either names, like `shop_*`, or paths in an
/// external secret store, like `vault:kv/shop/*`.
pub fn team_patterns(patterns: &[String]) -> Result<(), Refusal> {
    let is_valid = (1..=TEAM_PATTERNS_MAX).contains(&patterns.len())
        && patterns.iter().all(|pattern| is_valid_team_pattern(pattern));
    require_setting(
        "the patterns of a team",
        is_valid,
        "1 to 32 separate patterns, such as 'shop_*' or 'vault:kv/shop/*'",
    )
}

fn is_valid_team_pattern(pattern: &str) -> bool {
    let punctuation: &[u8] = if is_external_path_pattern(pattern) { b"-_.*:/@+=" } else { b"-_.*" };
    is_valid_pattern(pattern, punctuation)
}

/// Whether the pattern has a valid length, and contains only letters, digits and the given punctuation.
fn is_valid_pattern(pattern: &str, punctuation: &[u8]) -> bool {
    (1..=PATTERN_LENGTH_MAX).contains(&pattern.len()) && is_alphanumeric_or(pattern, punctuation)
}

/// Checks the name of a Unix user who is to get a role.
pub fn unix_user(name: &str) -> Result<(), Refusal> {
    let is_valid = (1..=OPERATOR_NAME_MAX).contains(&name.len()) && is_alphanumeric_or(name, b"-_.@$");
    require_setting("a Unix user", is_valid, "1 to 64 of [a-zA-Z0-9-_.@$]")?;
    require_setting("a Unix user", name != "root", "a user other than root, who is always an admin")
}

/// Checks that the lifetime of certificates is between one hour and ten years.
pub fn certificate_lifetime(ms: u64) -> Result<(), Refusal> {
    if ms < CERTIFICATE_LIFETIME_MIN_MS {
        return Err(Refusal::CertificateLifetimeTooShort);
    }
    require_setting("certificate life", ms <= CERTIFICATE_LIFETIME_MAX_MS, "at most 10 years")
}

/// Checks the time between two heartbeats.
pub fn heartbeat(ms: u64) -> Result<(), Refusal> {
    let is_valid = (HEARTBEAT_MIN_MS..=HEARTBEAT_MAX_MS).contains(&ms);
    require_setting("heartbeat period", is_valid, "between 1 second and 1 minute")
}

/// Checks the number of applied entries between two snapshots.
pub fn snapshot_every(entries: u64) -> Result<(), Refusal> {
    require_setting("snapshot interval", entries >= SNAPSHOT_EVERY_MIN, "at least 100 entries")
}

/// Checks a secret's lease, which is how long a worker keeps the secret's files while it cannot reach a manager. 0
/// means without a limit.
pub fn lease(ms: u64) -> Result<(), Refusal> {
    if ms == 0 || (LEASE_MIN_MS..=LEASE_MAX_MS).contains(&ms) { Ok(()) } else { Err(Refusal::LeaseInvalid) }
}

/// Refuses a setting unless it is valid. The message reads "`name` must be `limits`".
fn require_setting(name: &str, is_valid: bool, limits: &str) -> Result<(), Refusal> {
    if is_valid {
        return Ok(());
    }
    Err(Refusal::SettingInvalid { setting: name.into(), limits: limits.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for text in ["10.0.0.5:2377", "ember:1", "[::1]:65535", "node-1.example.org:2377"] {
            assert_eq!(address(text), Ok(()), "{text}");
        }
        let long = format!("{}:2377", "x".repeat(300));
        for text in ["", ":2377", "ember", "ember:", "ember:0", "ember:65536", "::1:2377", "a b:2377", "a\n:1", &long] {
            assert!(matches!(address(text), Err(Refusal::AddressInvalid { .. })), "{text:?}");
        }
    }

    #[test]
    fn limits_are_inclusive() {
        assert_eq!(heartbeat(1_000).and(heartbeat(60_000)), Ok(()));
        assert_eq!(lease(LEASE_MIN_MS).and(lease(LEASE_MAX_MS)), Ok(()));
        assert_eq!(certificate_lifetime(3_600_000).and(certificate_lifetime(CERTIFICATE_LIFETIME_MAX_MS)), Ok(()));
        assert_eq!(snapshot_every(100), Ok(()));
        assert_eq!(operator_name(&"a".repeat(64)), Ok(()));
        assert!(operator_name(&"a".repeat(65)).is_err());
        assert_eq!(hostname(&"h".repeat(255)), Ok(()));
    }
}
