//! Forms the plural of regular nouns.

/// Returns the noun unchanged for a count of 1, and with an `s` for any other count.
pub fn plural(count: impl TryInto<u64>, noun: &str) -> String {
    match count.try_into() {
        Ok(1) => noun.to_owned(),
        _ => format!("{noun}s"),
    }
}

/// Returns a count followed by its noun, such as `1 file` or `2000 files`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {}", plural(count, noun))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 2000].map(|count| counted(count, "file")), ["0 files", "1 file", "2000 files"]);
    }
}
