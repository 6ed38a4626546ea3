//! Parses sizes such as `64M`, and CPU counts and ratios such as `0.5`. As in Docker, the units are powers of 1024.

/// The API stores a number of CPUs in billionths.
pub(crate) const NANO_CPUS_PER_CPU: i64 = 1_000_000_000;
/// The API stores a ratio in millionths, so this stands for a ratio of 1.
pub(crate) const RATIO_SCALE: i64 = 1_000_000;
/// How many digits a decimal number may have before its point, and how many are used after it.
const WHOLE_DIGITS_MAX: usize = 18;
const FRACTION_DIGITS_MAX: usize = 12;

/// Why a text is not a valid quantity. Each variant contains the invalid text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    #[error("invalid size {0:?}: write a number with a unit, e.g. 512M or 2G")]
    Size(String),
    #[error("invalid number of CPUs {0:?}: use a value such as 0.5 or 2")]
    Cpus(String),
    #[error("invalid ratio {0:?}: write a number from 0 to 1, e.g. 0.2")]
    Ratio(String),
}

/// Parses a size such as `64M` into a number of bytes. A number without a unit is a number of bytes.
pub fn parse_bytes(text: &str) -> Result<i64, QuantityError> {
    let lowercase = text.trim().to_ascii_lowercase();
    let number_end = lowercase.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(lowercase.len());
    let (number, unit) = lowercase.split_at(number_end);
    let bytes_per_unit = match unit.trim() {
        "" | "b" => 1,
        "k" | "kb" | "kib" => 1 << 10,
        "m" | "mb" | "mib" => 1 << 20,
        "g" | "gb" | "gib" => 1 << 30,
        "t" | "tb" | "tib" => 1 << 40,
        _ => return Err(QuantityError::Size(text.to_owned())),
    };
    scale_decimal(number, bytes_per_unit).ok_or_else(|| QuantityError::Size(text.to_owned()))
}

/// Parses a number of CPUs such as `0.5`, and returns it in billionths of a CPU.
pub fn parse_cpus(text: &str) -> Result<i64, QuantityError> {
    scale_decimal(text.trim(), NANO_CPUS_PER_CPU.into()).ok_or_else(|| QuantityError::Cpus(text.to_owned()))
}

/// Parses a ratio from 0 to 1, and returns it in millionths.
pub fn parse_ratio(text: &str) -> Result<u32, QuantityError> {
    if let Some(millionths) = scale_decimal(text, RATIO_SCALE.into())
        && millionths <= RATIO_SCALE
        && let Ok(millionths) = u32::try_from(millionths)
    {
        return Ok(millionths);
    }
    Err(QuantityError::Ratio(text.to_owned()))
}

/// Formats `number / scale` as a decimal without trailing zeros. `scale` must be a power of ten. For example, 500 with
/// a scale of 1000 is `0.5`.
pub fn format_decimal(number: i64, scale: i64) -> String {
    let fraction_digits = scale.to_string().len() - 1;
    let text = format!("{}.{:0fraction_digits$}", number / scale, number % scale);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Parses an unsigned decimal number such as `1.5`, multiplies it by `factor`, and rounds down. Only the first 12
/// digits after the point are used. Returns `None` if the text is not such a number, or if the result is too large.
pub fn scale_decimal(number: &str, factor: i128) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let has_digits = !whole.is_empty() || !fraction.is_empty();
    let has_only_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    if !has_digits || !has_only_digits || whole.len() > WHOLE_DIGITS_MAX {
        return None;
    }

    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    // Either part may be empty, as in `.5`, and then counts as 0.
    let whole_value: i128 = whole.parse().unwrap_or(0);
    let numerator: i128 = fraction.parse().unwrap_or(0);
    let denominator = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    i64::try_from(whole_value * factor + numerator * factor / denominator).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_dockers_units() {
        for (text, size) in [("64M", 64 << 20), ("1.5g", 3 << 29), ("512", 512), ("10kb", 10 << 10), ("1 GiB", 1 << 30)]
        {
            assert_eq!(parse_bytes(text), Ok(size), "{text}");
        }
        for wrong in ["", "M", "-1", "1x", "1.2.3", "99999999999999999999"] {
            assert!(parse_bytes(wrong).is_err(), "{wrong}");
        }
        assert_eq!(
            (parse_cpus("0.5"), parse_cpus("2"), parse_cpus(".25")),
            (Ok(500_000_000), Ok(2_000_000_000), Ok(250_000_000))
        );
        assert!(parse_cpus("half").is_err());
    }

    #[test]
    fn ratios_are_parsed_and_printed() {
        for (written, millionths, printed) in
            [("0", 0, "0"), ("0.2", 200_000, "0.2"), ("1", 1_000_000, "1"), (".5", 500_000, "0.5")]
        {
            assert_eq!(parse_ratio(written), Ok(millionths));
            assert_eq!(format_decimal(millionths.into(), 1_000_000), printed);
        }
        for wrong in ["", ".", "-1", "1.1", "2", "x", "0.1x", "50%"] {
            assert!(parse_ratio(wrong).is_err_and(|error| error.to_string().contains("0.2")), "{wrong}");
        }
    }
}
