//! Parses sizes such as `64M`, and CPU counts and ratios such as `0.5`. As in Docker, the units are powers of 1024.

/// Why a text is not a quantity. Each variant has that text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    #[error("invalid size {0:?}: write a number with a unit, e.g. 512M or 2G")]
    Size(String),
    #[error("invalid number of CPUs {0:?}: use a value such as 0.5 or 2")]
    Cpus(String),
    #[error("invalid ratio {0:?}: write a number from 0 to 1, e.g. 0.2")]
    Ratio(String),
}

/// Parses a size in bytes. A number without a unit is a number of bytes.
pub fn bytes(text: &str) -> Result<i64, QuantityError> {
    let invalid = || QuantityError::Size(text.to_owned());
    let lower = text.trim().to_ascii_lowercase();
    let end = lower.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(lower.len());
    let (number, unit) = lower.split_at(end);
    let shift = match unit.trim() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return Err(invalid()),
    };
    scaled(number, 1 << shift).ok_or_else(invalid)
}

/// Parses a number of CPUs, in billionths.
pub fn cpus(text: &str) -> Result<i64, QuantityError> {
    let invalid = || QuantityError::Cpus(text.to_owned());
    scaled(text.trim(), 1_000_000_000).ok_or_else(invalid)
}

/// Parses a ratio from 0 to 1, in millionths.
pub fn ratio(text: &str) -> Result<u32, QuantityError> {
    let millionths = scaled(text, 1_000_000).and_then(|ratio| u32::try_from(ratio).ok());
    let ratio = millionths.filter(|ratio| *ratio <= 1_000_000);
    ratio.ok_or_else(|| QuantityError::Ratio(text.to_owned()))
}

/// Formats a number of such parts: 0.5 for 500 thousandths.
pub fn decimal(number: i64, parts: i64) -> String {
    let digits = parts.to_string().len() - 1;
    let text = format!("{}.{:0digits$}", number / parts, number % parts);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Multiplies a decimal number with a unit and rounds down. Digits beyond the precision are ignored.
pub fn scaled(number: &str, unit: i128) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.len() + fraction.len() == 0 || whole.len() > 18 || !digits(whole) || !digits(fraction) {
        return None;
    }
    let fraction = &fraction[..fraction.len().min(12)];
    let value = |text: &str| text.parse::<i128>().unwrap_or(0);
    let parts = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    i64::try_from(value(whole) * unit + value(fraction) * unit / parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_dockers_units() {
        for (text, size) in [("64M", 64 << 20), ("1.5g", 3 << 29), ("512", 512), ("10kb", 10 << 10), ("1 GiB", 1 << 30)]
        {
            assert_eq!(bytes(text), Ok(size), "{text}");
        }
        for wrong in ["", "M", "-1", "1x", "1.2.3", "99999999999999999999"] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
        assert_eq!((cpus("0.5"), cpus("2"), cpus(".25")), (Ok(500_000_000), Ok(2_000_000_000), Ok(250_000_000)));
        assert!(cpus("half").is_err());
    }

    #[test]
    fn ratios_are_parsed_and_printed() {
        for (written, millionths, printed) in
            [("0", 0, "0"), ("0.2", 200_000, "0.2"), ("1", 1_000_000, "1"), (".5", 500_000, "0.5")]
        {
            assert_eq!(ratio(written), Ok(millionths));
            assert_eq!(decimal(millionths.into(), 1_000_000), printed);
        }
        for wrong in ["", ".", "-1", "1.1", "2", "x", "0.1x", "50%"] {
            assert!(ratio(wrong).is_err_and(|error| error.to_string().contains("0.2")), "{wrong}");
        }
    }
}
