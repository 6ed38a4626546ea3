//! Determines how a user has referred to an object: by its name, by its id, or by a prefix of its id.

/// The minimum length of an abbreviated id that is accepted for granting a secret or changing an object. Managers
/// enforce the same limit.
pub const ID_PREFIX_MIN: usize = 6;

/// Returns whether the reference matches the object only as a prefix of its id, and not as its full id or its name.
pub fn is_id_prefix(reference: &str, id: &str, name: &str) -> bool {
    id != reference && id.starts_with(reference) && !name.eq_ignore_ascii_case(reference)
}

/// Returns whether the reference is an id prefix that is too short to select the object for a change. It could be a
/// mistyped name that happens to match the start of the id.
pub fn is_short_prefix(reference: &str, id: &str, name: &str) -> bool {
    reference.len() < ID_PREFIX_MIN && is_id_prefix(reference, id, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_few_characters_of_an_id_are_a_short_prefix() {
        for (reference, name, expected) in [
            ("db", "s912", (true, true)),
            ("db7k2", "s912", (true, true)),
            ("db7k2x", "s912", (true, false)),
            ("db7k2x9q", "s912", (false, false)),
            ("db", "DB", (false, false)),
            ("s912", "s912", (false, false)),
        ] {
            let actual = (is_id_prefix(reference, "db7k2x9q", name), is_short_prefix(reference, "db7k2x9q", name));
            assert_eq!(actual, expected, "{reference} {name}");
        }
    }
}
