//! Tells how a user has named an object: by its name, by its id, or by the beginning of its id.

/// The shortest prefix of an id that selects an object for a grant or a change. Managers have the same limit.
pub const ID_PREFIX_MIN: usize = 6;

/// Whether the reference has found the object only because the object's id begins with it.
pub fn is_id_prefix(reference: &str, id: &str, name: &str) -> bool {
    id != reference && id.starts_with(reference) && !name.eq_ignore_ascii_case(reference)
}

/// Whether the reference may be a mistyped name with which the object's id begins by chance. It must change nothing.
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
            let found = (is_id_prefix(reference, "db7k2x9q", name), is_short_prefix(reference, "db7k2x9q", name));
            assert_eq!(found, expected, "{reference} {name}");
        }
    }
}
