//! Matches names with patterns, in which `*` stands for any text.

/// Matches a pattern in which `*` stands for any text, even none. Each part takes the first match from the left, which
/// leaves the most text for the remaining parts.
pub fn glob(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or("");
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

/// Whether one of the patterns matches the name, in any letter case.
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
