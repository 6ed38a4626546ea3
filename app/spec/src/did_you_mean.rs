//! Suggests the known name that is closest to a mistyped one.

/// The most similar name, if at most a third of the letters differ.
pub fn suggest<'a>(wanted: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wanted = wanted.to_lowercase();
    let most = (wanted.chars().count() / 3).max(1);
    names
        .map(|name| (strsim::osa_distance(&wanted, &name.to_lowercase()), name))
        .filter(|(distance, name)| *distance <= most || (wanted.len() >= 3 && name.to_lowercase().starts_with(&wanted)))
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = ["db_password", "api_key", "tls_key"];
        assert_eq!(suggest("db_pasword", names.into_iter()), Some("db_password"));
        assert_eq!(suggest("DB_PASSWORD", names.into_iter()), Some("db_password"));
        assert_eq!(suggest("db_pass", names.into_iter()), Some("db_password"));
        assert_eq!(suggest("pai_key", names.into_iter()), Some("api_key"));
        assert_eq!(suggest("nope", names.into_iter()), None);
    }
}
