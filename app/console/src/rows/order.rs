//! Compares the cells of a column. Numbers are compared by value and with their units: `9m` is less than `2h`, and
//! `900 bytes` less than `1.2 KiB`.

/// How the units of ages and sizes begin in the lists, and their values.
const UNITS: [(&str, u64); 9] = [
    ("ms", 1),
    ("s", 1000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
    ("y", 31_536_000_000),
    ("K", 1024),
    ("M", 1_048_576),
    ("G", 1_073_741_824),
];

/// What a cell is sorted by: numbers first, then text, then empty cells.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey {
    Number { value: u64, text: String },
    Text(String),
    Empty,
}

pub fn key(cell: &str) -> SortKey {
    let text = cell.trim_start_matches(|character: char| !character.is_alphanumeric());
    if text.is_empty() {
        return SortKey::Empty;
    }
    match number(text) {
        Some(value) => SortKey::Number { value, text: text.to_lowercase() },
        None => SortKey::Text(padded(text)),
    }
}

/// The number that the text begins with, in thousandths of its smallest unit.
fn number(text: &str) -> Option<u64> {
    let end = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let whole: u64 = text[..end].parse().ok()?;
    let rest = &text[end..];
    let (tenths, rest) = match rest.strip_prefix('.') {
        Some(rest) => {
            let end = rest.find(|character: char| !character.is_ascii_digit()).unwrap_or(rest.len());
            (rest[..end].chars().next().and_then(|digit| digit.to_digit(10)).unwrap_or(0), &rest[end..])
        }
        None => (0, rest),
    };
    let word = rest.trim_start().split(|character: char| !character.is_alphabetic()).next().unwrap_or_default();
    let unit = UNITS.iter().find(|(name, _)| word.starts_with(name)).map_or(1, |(_, unit)| *unit);
    Some(whole.saturating_mul(unit).saturating_mul(1000).saturating_add(u64::from(tenths) * unit * 100))
}

/// The text in lower case, with numbers of equal length: `web.9` comes before `web.10`.
fn padded(text: &str) -> String {
    let mut padded = String::with_capacity(text.len() + 8);
    let mut digits = String::new();
    for character in text.chars().flat_map(char::to_lowercase).chain(['\0']) {
        if character.is_ascii_digit() {
            digits.push(character);
            continue;
        }
        if !digits.is_empty() {
            padded.extend(std::iter::repeat_n('0', 12_usize.saturating_sub(digits.len())));
            padded.push_str(&digits);
            digits.clear();
        }
        padded.push(character);
    }
    padded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_compared_by_value() {
        let sorted = |mut cells: Vec<&'static str>| {
            cells.sort_by_key(|cell| key(cell));
            cells
        };
        for expected in [
            vec!["<1m", "9m", "2h", "47h", "14d", "-"],
            vec!["32 bytes", "900 bytes", "1.1 KiB", "1.2 KiB", "3.0 MiB"],
            vec!["9 files", "10 files", "."],
            vec!["every 9 days", "every 90 days", "never"],
            vec!["web.9", "web.10"],
            vec!["v2", "v10"],
            vec!["* in use", "~ rotating"],
        ] {
            let reversed = expected.iter().rev().copied().collect();
            assert_eq!(sorted(reversed), expected);
        }
    }
}
