//! Reformats unquoted YAML numbers as Docker does when it uses them as the values of variables and labels. For example,
//! `1.10` becomes `1.1`, and `0x10` becomes `16`.

/// Returns the text that Docker produces for an unquoted YAML number. Returns `None` if the text is not a number, or if
/// it is too large for a float.
pub fn normalize_number(text: &str) -> Option<String> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return None;
    }
    let text = text.replace('_', "");
    if let Some(integer) = parse_integer(&text) {
        return Some(integer.to_string());
    }
    if !is_float(&text) {
        return None;
    }
    format_float(text.parse().ok()?)
}

fn strip_sign(text: &str) -> &str {
    text.strip_prefix(['+', '-']).unwrap_or(text)
}

/// Parses a binary, octal, decimal or hexadecimal YAML integer. Like Docker's parser, this returns `None` unless the
/// number fits into an `i64` if it has a sign, or into a `u64` if it has none.
fn parse_integer(text: &str) -> Option<i128> {
    let unsigned_text = strip_sign(text).to_ascii_lowercase();
    let (digits, radix) = split_radix_prefix(&unsigned_text);
    // Without this check, `from_str_radix` would accept a second sign.
    if !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }
    let magnitude = i128::from(u64::from_str_radix(digits, radix).ok()?);
    let number = if text.starts_with('-') { -magnitude } else { magnitude };

    let has_sign = text.starts_with(['+', '-']);
    if has_sign && i64::try_from(number).is_err() {
        return None;
    }
    Some(number)
}

/// Returns the digits of an integer without their prefix, and the radix that the prefix selects. A leading zero selects
/// octal, unless it is the only digit.
fn split_radix_prefix(text: &str) -> (&str, u32) {
    for (prefix, radix) in [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)] {
        if text != "0"
            && let Some(digits) = text.strip_prefix(prefix)
        {
            return (digits, radix);
        }
    }
    (text, 10)
}

/// Whether the text consists of digits with an optional sign, decimal point and exponent.
fn is_float(text: &str) -> bool {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let mantissa = strip_sign(mantissa);
    let exponent = strip_sign(exponent);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

    let has_mantissa = !whole.is_empty() || !fraction.is_empty();
    has_mantissa && !exponent.is_empty() && [whole, fraction, exponent].into_iter().all(has_only_digits)
}

fn has_only_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Formats a float as Docker does: with as few digits as possible, and with an exponent if its magnitude is at least a
/// million or less than 0.0001. Returns `None` for infinity, which is the result of parsing a number such as `1e999`.
fn format_float(number: f64) -> Option<String> {
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    if (-4..6).contains(&exponent) {
        return Some(number.to_string());
    }
    let exponent_sign = if exponent < 0 { '-' } else { '+' };
    Some(format!("{mantissa}e{exponent_sign}{:02}", exponent.abs()))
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
            assert_eq!(normalize_number(written).as_deref(), Some(read), "{written}");
        }
        for word in ["1.2.3", "12:30:45", "0b12", "0x", "_1", "nginx", "", ".", "-", "1e", "1e999", "2001-01-01"] {
            assert_eq!(normalize_number(word), None, "{word}");
        }
    }
}
