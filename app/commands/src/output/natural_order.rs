//! Sorts names as people expect, with their numbers as numbers.

/// Compares names with their numbers as numbers: `2-foo` comes before `10-foo`.
pub fn natural_order(left: &str, right: &str) -> std::cmp::Ordering {
    let mut left = left;
    let mut right = right;
    loop {
        let digits_left = leading_digits(left);
        let digits_right = leading_digits(right);
        if !digits_left.is_empty() && !digits_right.is_empty() {
            let a = digits_left.trim_start_matches('0');
            let b = digits_right.trim_start_matches('0');
            let order = a.len().cmp(&b.len()).then_with(|| a.cmp(b));
            if order.is_ne() {
                return order;
            }
            left = &left[digits_left.len()..];
            right = &right[digits_right.len()..];
            continue;
        }
        match (left.chars().next(), right.chars().next()) {
            (Some(a), Some(b)) if a == b => {
                left = &left[a.len_utf8()..];
                right = &right[b.len_utf8()..];
            }
            (a, b) => return a.cmp(&b),
        }
    }
}

fn leading_digits(text: &str) -> &str {
    &text[..text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::cmp::Ordering;

    use super::*;

    #[test]
    fn numbers_in_names_sort_by_their_value() {
        assert_eq!(natural_order("2-foo", "10-foo"), Ordering::Less);
        assert_eq!(natural_order("web.10", "web.9"), Ordering::Greater);
        assert_eq!(natural_order("a", "a"), Ordering::Equal);
        assert_eq!(natural_order("a1b", "a01c"), Ordering::Less);
    }
}
