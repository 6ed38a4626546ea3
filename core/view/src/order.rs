//! Sorts names in natural order: `web.2` comes before `web.10`.

use std::cmp::Ordering;

/// Compares names with their numbers as numbers. Only identical names are equal.
pub fn natural_order(left: &str, right: &str) -> Ordering {
    let mut a = left.as_bytes();
    let mut b = right.as_bytes();
    while let ([first_a, rest_a @ ..], [first_b, rest_b @ ..]) = (a, b) {
        if first_a.is_ascii_digit() && first_b.is_ascii_digit() {
            let (number_a, rest_a) = split_number(a);
            let (number_b, rest_b) = split_number(b);
            let order = number_a.len().cmp(&number_b.len()).then(number_a.cmp(number_b));
            if order.is_ne() {
                return order;
            }
            a = rest_a;
            b = rest_b;
        } else if first_a == first_b {
            a = rest_a;
            b = rest_b;
        } else {
            return first_a.cmp(first_b);
        }
    }
    a.len().cmp(&b.len()).then_with(|| left.cmp(right))
}

/// The digits at the start, without leading zeros, and the text after them.
fn split_number(text: &[u8]) -> (&[u8], &[u8]) {
    let zeros = text.iter().take_while(|byte| **byte == b'0').count();
    let text = &text[zeros..];
    text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count())
}

/// A name as a sort key, or as a part of one.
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
