//! Matches names against patterns, in which `*` stands for any text.

/// Whether the whole text matches a pattern in which `*` stands for any text, including the empty one.
pub fn glob(pattern: &str, text: &str) -> bool {
    let mut literals = pattern.split('*');
    let prefix = literals.next().unwrap_or("");
    let Some(mut unmatched) = text.strip_prefix(prefix) else {
        return false;
    };
    let Some(suffix) = literals.next_back() else {
        // The pattern has no `*`.
        return unmatched.is_empty();
    };

    // Find the parts between the stars in order, each at its leftmost position. That leaves as much text as possible
    // for the later parts, so no backtracking is needed.
    for literal in literals {
        match unmatched.find(literal) {
            Some(start) => unmatched = &unmatched[start + literal.len()..],
            None => return false,
        }
    }
    unmatched.ends_with(suffix)
}

/// Whether at least one of the patterns matches the name, ignoring case.
pub fn any_matches(patterns: &[String], name: &str) -> bool {
    let name = name.to_lowercase();
    patterns.iter().any(|pattern| glob(&pattern.to_lowercase(), &name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text_however_many_there_are() {
        for (pattern, text, matches) in [
            ("*", "", true),
            ("a*a", "a", false),
            ("a*b*c", "abbc", true),
            ("*b*a*", "ab", false),
            ("*ab*b", "ab", false),
            (&("*".repeat(200) + "!"), &"a".repeat(100), false),
            (&("*a".repeat(100) + "*!*"), &"a".repeat(200), false),
        ] {
            assert_eq!(glob(pattern, text), matches, "{pattern} {text}");
        }
    }
}
