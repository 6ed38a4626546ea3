//! Converts numbers without quotes into the text that Docker makes of them in variables and labels: `1.10` becomes
//! `1.1`, and `0x10` becomes `16`.

/// `None` if the text is not a number in YAML, or too large for one.
pub fn as_docker_writes(text: &str) -> Option<String> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return None;
    }
    let plain = text.replace('_', "");
    integer(&plain).or_else(|| is_float(&plain).then(|| float(plain.parse().ok()?)).flatten())
}

fn unsigned(text: &str) -> &str {
    text.strip_prefix(['+', '-']).unwrap_or(text)
}

fn integer(text: &str) -> Option<String> {
    let lower = unsigned(text).to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)];
    let of_base = prefixes.iter().find_map(|(prefix, base)| Some((lower.strip_prefix(prefix)?, *base)));
    let (digits, base) = of_base.filter(|_| lower.len() > 1).unwrap_or((lower.as_str(), 10));
    if !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }
    let size = i128::from(u64::from_str_radix(digits, base).ok()?);
    let number = if text.starts_with('-') { -size } else { size };
    // A number with a sign has to fit into 64 bits with one.
    let fits = i64::try_from(number).is_ok() || !text.starts_with(['+', '-']);
    fits.then(|| number.to_string())
}

/// Whether the text has digits with at most one dot, and perhaps an exponent.
fn is_float(text: &str) -> bool {
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let number = unsigned(number);
    let exponent = unsigned(exponent);
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let has_digits = !whole.is_empty() || !part.is_empty();
    has_digits && are_digits(whole) && are_digits(part) && !exponent.is_empty() && are_digits(exponent)
}

/// The shortest text for the number, with an exponent from a million on and below 0.0001.
fn float(number: f64) -> Option<String> {
    let short = format!("{number:e}");
    // A number that is too large, such as 1e999, is infinite and has no exponent here.
    let (digits, exponent) = short.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    if (-4..6).contains(&exponent) {
        return Some(number.to_string());
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    Some(format!("{digits}e{sign}{:02}", exponent.abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The right column is the output of `docker stack config`.
    #[test]
    fn numbers_become_the_text_of_dockers_client() {
        for (written, read) in [
            ("1.0", "1"),
            ("1.10", "1.1"),
            ("0x10", "16"),
            ("0440", "288"),
            ("0o17", "15"),
            ("0b11", "3"),
            ("-0b11", "-3"),
            ("1_000", "1000"),
            ("089", "89"),
            ("0", "0"),
            ("+5", "5"),
            ("12345678901234567890", "12345678901234567890"),
            ("99999999999999999999", "1e+20"),
            ("1e3", "1000"),
            ("123456.0", "123456"),
            ("1234567.0", "1.234567e+06"),
            ("0.0001", "0.0001"),
            ("0.00001", "1e-05"),
            ("-0.0", "-0"),
            (".5", "0.5"),
            ("5.", "5"),
        ] {
            assert_eq!(as_docker_writes(written).as_deref(), Some(read), "{written}");
        }
        for word in ["1.2.3", "12:30:45", "0b12", "0x", "_1", "nginx", "", ".", "-", "1e", "1e999", "2001-01-01"] {
            assert_eq!(as_docker_writes(word), None, "{word}");
        }
    }
}
