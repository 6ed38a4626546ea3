//! Sorts names in natural order: `web.2` comes before `web.10`.

use std::cmp::Ordering;

/// Compares two names, treating each run of digits as a number. Only identical names compare as equal.
pub fn natural_order(left: &str, right: &str) -> Ordering {
    let mut left_bytes = left.as_bytes();
    let mut right_bytes = right.as_bytes();
    while let ([left_first, left_tail @ ..], [right_first, right_tail @ ..]) = (left_bytes, right_bytes) {
        if left_first.is_ascii_digit() && right_first.is_ascii_digit() {
            let (left_number, left_tail) = split_number(left_bytes);
            let (right_number, right_tail) = split_number(right_bytes);
            // Without leading zeros, the number with more digits is the larger one.
            let order = left_number.len().cmp(&right_number.len()).then(left_number.cmp(right_number));
            if order.is_ne() {
                return order;
            }
            left_bytes = left_tail;
            right_bytes = right_tail;
        } else if left_first == right_first {
            left_bytes = left_tail;
            right_bytes = right_tail;
        } else {
            return left_first.cmp(right_first);
        }
    }
    // The name that ended first is smaller. Names that differ only in leading zeros are compared as plain text.
    left_bytes.len().cmp(&right_bytes.len()).then_with(|| left.cmp(right))
}

/// Splits the text into its leading digits, without leading zeros, and the text after them.
fn split_number(text: &[u8]) -> (&[u8], &[u8]) {
    let zeros = text.iter().take_while(|byte| **byte == b'0').count();
    let text = &text[zeros..];
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    text.split_at(digits)
}

/// Wraps a name so that it sorts in natural order, for use in a sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Natural<S>(pub S);

impl<S: AsRef<str> + Eq> Ord for Natural<S> {
    fn cmp(&self, other: &Self) -> Ordering {
        natural_order(self.0.as_ref(), other.0.as_ref())
    }
}

impl<S: AsRef<str> + Eq> PartialOrd for Natural<S> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_names_sort_by_their_value() {
        let sorted = ["", "2-foo", "10-foo", "a", "a0", "a01", "a1", "a1b", "a01c", "ab", "web.9", "web.10", "wüst"];
        for (i, left) in sorted.iter().enumerate() {
            for (j, right) in sorted.iter().enumerate() {
                assert_eq!(natural_order(left, right), i.cmp(&j), "{left}, {right}");
            }
        }
    }
}
