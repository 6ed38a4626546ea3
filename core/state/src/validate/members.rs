//! Checks hostnames, addresses, operator names, teams and cluster settings.

use super::SECRET_NAME_MAX;
use crate::refusal::Refusal;

pub const HOSTNAME_MAX: usize = 255;
pub const OPERATOR_NAME_MAX: usize = 64;
const ADDRESS_MAX: usize = 300;
const SECRET_PATTERNS_MAX: usize = 100;
const TEAMS_MAX: usize = 1_000;
const TEAM_PATTERNS_MAX: usize = 32;
/// The longest time for which a runner's token may be valid: 90 days, as for the certificates of nodes.
pub const RUNNER_LIFETIME_MAX_MS: u64 = 90 * 86_400_000;

pub const CERTIFICATE_LIFETIME_MIN_MS: u64 = 3_600_000;
/// Ten years, which is less than the lifetime of a root.
pub const CERTIFICATE_LIFETIME_MAX_MS: u64 = 3_650 * 86_400_000;
pub const HEARTBEAT_MIN_MS: u64 = 1_000;
pub const HEARTBEAT_MAX_MS: u64 = 60_000;
pub const SNAPSHOT_EVERY_MIN: u64 = 100;
pub const LEASE_MIN_MS: u64 = 10_000;
pub const LEASE_MAX_MS: u64 = 365 * 86_400_000;

/// Checks a machine's hostname, which has at most 255 characters.
pub fn hostname(name: &str) -> Result<(), Refusal> {
    if name.is_empty() || name.chars().count() > HOSTNAME_MAX || name.chars().any(is_unprintable) {
        return Err(Refusal::NodeInvalid {
            problem: "its hostname must have 1 to 255 characters, without spaces or control characters".into(),
        });
    }
    Ok(())
}

/// Checks an address `host:port`. The host is a name, an IPv4 address or an IPv6 address in brackets.
pub fn address(text: &str) -> Result<(), Refusal> {
    let well_formed = text.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        let named = !host.is_empty() && (bracketed || !host.contains(':'));
        named && port.parse::<u16>().is_ok_and(|port| port != 0)
    });
    if !well_formed || text.len() > ADDRESS_MAX || text.chars().any(is_unprintable) {
        return Err(Refusal::AddressInvalid { address: text.escape_default().take(80).collect() });
    }
    Ok(())
}

/// Checks an operator's name: letters, digits, `-`, `_`, `.` and `@`, with a letter or digit first. A colon is not
/// allowed, because actors are written `admin:NAME`.
pub fn operator_name(name: &str) -> Result<(), Refusal> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    if name.is_empty() {
        return Err(Refusal::NameMissing);
    }
    let begins_well = name.as_bytes()[0].is_ascii_alphanumeric();
    if name.len() > OPERATOR_NAME_MAX || !begins_well || !name.bytes().all(fits) {
        return Err(Refusal::OperatorNameInvalid { name: name.escape_default().take(80).collect() });
    }
    Ok(())
}

/// Checks the patterns for the secrets that a runner may get.
pub fn secret_patterns(patterns: &[String]) -> Result<(), Refusal> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.*/".contains(&byte);
    let is_pattern = |text: &String| (1..=SECRET_NAME_MAX * 2).contains(&text.len()) && text.bytes().all(fits);
    let is_valid = (1..=SECRET_PATTERNS_MAX).contains(&patterns.len()) && patterns.iter().all(is_pattern);
    setting("the secrets of a runner", is_valid, "1 to 100 names, in which * matches any text")
}

/// `others` is the number of teams that exist.
pub fn new_team(name: &str, others: usize) -> Result<(), Refusal> {
    let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    let is_valid = (1..=OPERATOR_NAME_MAX).contains(&name.len()) && name.bytes().all(fits) && !name.starts_with('-');
    setting("the name of a team", is_valid, "1 to 64 of [a-z0-9-_]")?;
    setting("the number of teams", others < TEAMS_MAX, "at most 1,000")
}

pub fn team_patterns(patterns: &[String]) -> Result<(), Refusal> {
    let is_pattern = |text: &String| {
        let signs: &[u8] = if text.contains(':') { b"-_.*:/@+=" } else { b"-_.*" };
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || signs.contains(&byte);
        (1..=SECRET_NAME_MAX * 2).contains(&text.len()) && text.bytes().all(fits)
    };
    let is_valid = (1..=TEAM_PATTERNS_MAX).contains(&patterns.len()) && patterns.iter().all(is_pattern);
    setting("the patterns of a team", is_valid, "1 to 32 separate patterns, such as 'shop_*' or 'vault:kv/shop/*'")
}

pub fn unix_user(name: &str) -> Result<(), Refusal> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@$".contains(&byte);
    let is_valid = (1..=OPERATOR_NAME_MAX).contains(&name.len()) && name.bytes().all(fits);
    setting("a Unix user", is_valid, "1 to 64 of [a-zA-Z0-9-_.@$]")?;
    setting("a Unix user", name != "root", "a user other than root, who is always an admin")
}

/// Checks the lifetime of certificates, which is at least one hour.
pub fn certificate_lifetime(ms: u64) -> Result<(), Refusal> {
    if ms < CERTIFICATE_LIFETIME_MIN_MS {
        return Err(Refusal::CertificateLifetimeTooShort);
    }
    setting("certificate life", ms <= CERTIFICATE_LIFETIME_MAX_MS, "at most 10 years")
}

pub fn heartbeat(ms: u64) -> Result<(), Refusal> {
    let fits = (HEARTBEAT_MIN_MS..=HEARTBEAT_MAX_MS).contains(&ms);
    setting("heartbeat period", fits, "between 1 second and 1 minute")
}

/// Checks the number of applied entries between two snapshots.
pub fn snapshot_every(entries: u64) -> Result<(), Refusal> {
    setting("snapshot interval", entries >= SNAPSHOT_EVERY_MIN, "at least 100 entries")
}

/// Checks the time of a lease; 0 means never.
pub fn lease(ms: u64) -> Result<(), Refusal> {
    if ms == 0 || (LEASE_MIN_MS..=LEASE_MAX_MS).contains(&ms) { Ok(()) } else { Err(Refusal::LeaseInvalid) }
}

fn setting(name: &str, fits: bool, limits: &str) -> Result<(), Refusal> {
    if fits {
        return Ok(());
    }
    Err(Refusal::SettingInvalid { setting: name.into(), limits: limits.into() })
}

fn is_unprintable(character: char) -> bool {
    character.is_control() || character.is_whitespace()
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
