//! Chooses the version of Docker's API for requests about containers.
//!
//! That is not always the engine's newest version. Versions after 1.47 refuse sysctls for `eth0`. Their responses also
//! lack fields that Docker clients expect, which matters when wardroom forwards a client's request to the engine.

/// The newest version of the API that wardroom uses for containers, unless the engine no longer accepts it.
pub(crate) const NEWEST_FOR_CONTAINERS: &str = "1.47";

/// Parses a version such as `1.41` into its major and minor number.
pub(crate) fn parse(version: &str) -> Option<(u32, u32)> {
    let (major, minor) = version.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Whether `version` is later than [`NEWEST_FOR_CONTAINERS`]. A text that is not a valid version is not later.
pub(crate) fn is_too_new_for_containers(version: &str) -> bool {
    parse(version) > parse(NEWEST_FOR_CONTAINERS)
}

/// Chooses the API version for requests about containers, on an engine whose newest version is too new for them. That
/// is [`NEWEST_FOR_CONTAINERS`] if the engine still accepts it, and otherwise the oldest version that it accepts.
pub(crate) fn choose_for_containers(oldest_accepted: Option<&str>) -> &str {
    match oldest_accepted {
        Some(oldest) if is_too_new_for_containers(oldest) => oldest,
        _ => NEWEST_FOR_CONTAINERS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_engine_is_asked_for_the_known_version_if_it_accepts_it() {
        assert_eq!(
            ["1.41", "1.47", "1.48", "1.100", ""].map(is_too_new_for_containers),
            [false, false, true, true, false]
        );
        assert_eq!([None, Some("1.44"), Some("1.50")].map(choose_for_containers), ["1.47", "1.47", "1.50"]);
    }
}
