//! Finds lines of `.env` files that are valid syntax, but would result in wrong values. Messages never quote a line,
//! because it may be part of a private key.

use wardroom_keys::Placeholder;

use super::problem::Problems;
use super::yaml_tree::SourceLocation;

/// The widths at which the programs `openssl` and `base64` wrap their output.
const WRAP_WIDTHS: [usize; 2] = [64, 76];
/// The minimum length of a text that is taken for base64. Anything shorter is too likely to be an ordinary word.
const BASE64_LENGTH_MIN: usize = 16;

/// Whether a line of a `.env` file ends with base64. That decides whether the next line could be the rest of a value
/// that was wrapped.
#[derive(Clone, Copy, Default, PartialEq)]
enum LineEnd {
    #[default]
    Other,
    /// The line ends with base64 that does not look wrapped: its length is neither 64 nor 76, the usual widths of a
    /// wrapped line, or it has only hex digits.
    Base64,
    /// The line ends with exactly 64 or 76 characters of base64, so the value may continue on the next line.
    FullBase64Line,
    /// The line continues a wrapped base64 value, and is full (64 or 76 characters), so another may follow. An error
    /// has already been reported for that value.
    ReportedContinuation,
}

/// Detects base64 values that were wrapped over several lines. Such a file may parse without an error, because the `=`
/// padding makes the last line of the value look like a variable.
#[derive(Default)]
pub struct WrappedBase64Detector {
    previous_line: LineEnd,
}

impl WrappedBase64Detector {
    /// Examines the next line of the file, which was split into `name` and `value`. Returns true if the line continues
    /// the base64 value of the previous line. In that case it also reports an error, but only once for each value.
    pub fn refuse_continuation(
        &mut self,
        name: &str,
        value: Option<&str>,
        location: &SourceLocation,
        problems: &mut Problems,
    ) -> bool {
        let is_continuation = self.is_continuation(name, value);
        if is_continuation && self.previous_line != LineEnd::ReportedContinuation {
            let message = "this line looks like part of the base64 value above; join the lines of that value";
            problems.refuse(location, message);
        }
        self.previous_line = classify_line_end(value.unwrap_or(name), is_continuation);
        is_continuation
    }

    /// Whether a line that was split into `name` and `value` is really more base64 of the previous line's value.
    fn is_continuation(&self, name: &str, value: Option<&str>) -> bool {
        if !is_base64(name) {
            return false;
        }
        match value {
            // The line is just `NAME` or `NAME=`, which could also be an ordinary variable without a value. Take it for
            // base64 only if the previous line had the 64 or 76 characters at which base64 is wrapped, and this line
            // consists of whole groups of four base64 digits and does not look like a name.
            None | Some("") => {
                let follows_full_line =
                    matches!(self.previous_line, LineEnd::FullBase64Line | LineEnd::ReportedContinuation);
                let line_length = if value.is_some() { name.len() + "=".len() } else { name.len() };
                follows_full_line && line_length.is_multiple_of(4) && !looks_like_variable_name(name)
            }
            // The line is base64 only if it looks like `dGV4dA==`, whose "value" is the rest of the `=` padding.
            Some(value) => {
                let is_padding = value.bytes().all(|byte| byte == b'=');
                let follows_base64 = self.previous_line != LineEnd::Other;
                is_padding && (follows_base64 || has_mixed_case(name))
            }
        }
    }
}

/// Determines whether a line ends with base64 that could continue on the next line. `last_part` is the line's value, or
/// the whole line if it has no `=`. `is_continuation` is true if this line itself continues the previous line's value,
/// which has then been reported as an error.
fn classify_line_end(last_part: &str, is_continuation: bool) -> LineEnd {
    // The base64 may follow a prefix such as `base64:` or `whsec_`.
    let mut after_prefixes = last_part.match_indices([':', '_']).map(|(index, _)| &last_part[index + 1..]);
    let last_part = after_prefixes.find(|rest| WRAP_WIDTHS.contains(&rest.len())).unwrap_or(last_part);
    if last_part.len() < BASE64_LENGTH_MIN || !is_base64(last_part) {
        return LineEnd::Other;
    }
    // A 256-bit key in hex also has 64 characters and looks like base64. But it is a complete value, not a wrapped one.
    let is_hex = last_part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let fills_line = WRAP_WIDTHS.contains(&last_part.len()) && !is_hex;
    if !fills_line {
        LineEnd::Base64
    } else if is_continuation {
        LineEnd::ReportedContinuation
    } else {
        LineEnd::FullBase64Line
    }
}

/// Whether the text follows a convention for variable names, such as `log_dir` or `HOME`, which base64 rarely does.
fn looks_like_variable_name(text: &str) -> bool {
    let is_snake_case = text.contains('_') && !has_mixed_case(text);
    let is_upper_case_name = text.trim_end_matches(char::is_numeric).bytes().all(|byte| byte.is_ascii_uppercase());
    is_snake_case || is_upper_case_name
}

fn has_mixed_case(text: &str) -> bool {
    text.contains(char::is_lowercase) && text.contains(char::is_uppercase)
}

/// Whether the text has only base64 digits, of the standard or the URL-safe alphabet, and no padding.
fn is_base64(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte))
}

/// Reports an error if the file is encrypted as a whole, and returns whether it is.
pub fn refuse_encrypted_file(file_start: &SourceLocation, bytes: &[u8], problems: &mut Problems) -> bool {
    let Some(encrypted @ Placeholder::Encrypted { .. }) = Placeholder::detect_at_start(bytes) else { return false };
    problems.refuse(file_start, format!("this file {encrypted}"));
    true
}

/// Reports an error for the first value that sops or dotenvx has encrypted. These two tools encrypt each value of a
/// file separately, and one message is enough to tell the user to decrypt the file.
pub fn refuse_encrypted_values<'a>(
    values: impl Iterator<Item = (&'a SourceLocation, &'a str)>,
    problems: &mut Problems,
) {
    for (location, value) in values {
        if let Some(placeholder) = Placeholder::detect_at_start(value.as_bytes())
            && [Placeholder::SOPS, Placeholder::DOTENVX].contains(&placeholder)
        {
            problems.refuse(location, format!("this value {placeholder}"));
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::dotenv::{self, DollarMode};
    use crate::compose::env_file;

    #[test]
    fn both_formats_refuse_broken_and_encrypted_values_without_their_text() {
        const BROKEN: &str = "f:2:1: this line looks like part of the base64 value above";
        let line = "MDAw".repeat(16);
        for (text, refused) in [
            (format!("KEY={line}\nMDAwMDAwMDAwMDAwMDAwNw==\n"), BROKEN),
            (format!("KEY={line}\r\nMDAwMDA=\r\nB=1\r\n"), BROKEN),
            (format!("KEY={line}\n{line}\nMDAwNw==\n"), BROKEN),
            (format!("KEY={line}\nMDAwMDAw\n"), BROKEN),
            ("KEY=\nMDAwNw==\n".to_owned(), BROKEN),
            (format!("KEY={line}\nN5A=\n"), BROKEN),
            (format!("KEY={line}\nLOGPATH=\n"), ""),
            (format!("KEY={line}\nlog_dir=\n"), ""),
            (format!("KEY={line}\nHOME\n"), ""),
            (format!("KEY={}\nlogfile=\n", "a0".repeat(32)), ""),
            ("A=1\nSEPARATOR='='\nB=MDAwNw==\n".to_owned(), ""),
            (
                "A=1\nDB=ENC[AES256_GCM,data:MDAw,type:str]\nC=ENC[x]\n".to_owned(),
                "f:2:1: this value is still encrypted",
            ),
            ("DB=\"encrypted:MDAw\"\n".to_owned(), "f:1:1: this value is still encrypted"),
            ("$ANSIBLE_VAULT;1.1;AES256\nMDAw\n".to_owned(), "f:1:1: this file is still encrypted"),
        ] {
            let [mut of_compose, mut of_docker] = [(); 2].map(|()| Problems::default());
            dotenv::parse_decrypted("f", text.as_bytes(), DollarMode::Literal, &mut of_compose);
            env_file::parse(&"f".into(), text.as_bytes(), &mut of_docker);
            for lines in [of_compose.all_error_lines(), of_docker.all_error_lines()] {
                assert_eq!(lines.len(), usize::from(!refused.is_empty()), "{text}: {lines:?}");
                assert!(lines.concat().starts_with(refused) && !lines.concat().contains("MDAw"), "{text}: {lines:?}");
            }
        }
    }

    #[test]
    fn a_wrapped_value_may_have_a_prefix() {
        for prefix in ["base64:", "whsec_"] {
            let mut problems = Problems::default();
            let text = format!("KEY={prefix}{}\norQNm3cGVA0=\n", "MDAw".repeat(16));
            dotenv::parse("f", text.as_bytes(), DollarMode::Literal, &mut problems);
            assert!(problems.all_error_lines().concat().starts_with("f:2:1: this line looks like"), "{prefix}");
        }
    }

    #[test]
    fn a_wrapped_value_may_stand_in_quotes_and_end_with_any_character() {
        let line = "MDAw".repeat(16);
        let mut problems = Problems::default();
        dotenv::parse("f", format!("KEY=\"{line}\nMDAwNw==\"\nA='='\n").as_bytes(), DollarMode::Literal, &mut problems);
        assert_eq!(problems.all_error_lines(), [""; 0]);
        env_file::parse(&"f".into(), format!("KEY={line}\n7+/A=\nB={line}\n7+/=\n").as_bytes(), &mut problems);
        assert!(problems.all_error_lines().concat().starts_with("f:4:1: this line looks like"), "{problems:?}");
    }
}
