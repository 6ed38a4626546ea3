//! Chooses the version of Docker's API for requests about containers. Later versions refuse sysctls of `eth0`, and
//! leave out fields that clients of wardroom's socket expect.

/// The newest version whose containers wardroom knows.
pub(crate) const FOR_CONTAINERS: &str = "1.47";

/// Whether `version` is later than [`FOR_CONTAINERS`]. False if it is not a version.
pub(crate) fn is_later(version: &str) -> bool {
    let number = |text: &str| {
        let (major, minor) = text.split_once('.')?;
        Some((major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
    };
    number(version) > number(FOR_CONTAINERS)
}

/// The version for an engine with a later one. `oldest` is the oldest version that it accepts, if that is known.
pub(crate) fn for_later_engine(oldest: Option<&str>) -> &str {
    oldest.filter(|oldest| is_later(oldest)).unwrap_or(FOR_CONTAINERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_engine_is_asked_for_the_known_version_if_it_accepts_it() {
        assert_eq!(["1.41", "1.47", "1.48", "1.100", ""].map(is_later), [false, false, true, true, false]);
        assert_eq!([None, Some("1.44"), Some("1.50")].map(for_later_engine), ["1.47", "1.47", "1.50"]);
    }
}
