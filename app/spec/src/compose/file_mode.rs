//! Decides whether a `mode` without a leading zero is decimal or octal.
//!
//! YAML and Docker read such a number as decimal, and `docker stack config` writes 0400 as 256. People, however, often
//! write 440 when they mean 0440. Docker turns that into 0670, which lets the group write the file.

use super::fields::{Located, read_located_text};
use super::problem::Problems;
use super::yaml_tree::Node;
use crate::grant::is_plausible;

/// The largest valid mode of a secret's file.
pub const FILE_MAX: u32 = 0o777;
/// The largest valid mode of a directory, which may have the setuid, setgid and sticky bits.
pub const DIRECTORY_MAX: u32 = 0o7777;
const READ_BY_GROUP_OR_OTHERS: u32 = 0o044;

/// Reads a mode, and returns it as octal text with a leading zero. A number without a leading zero is read as decimal
/// or as octal, whichever is more plausible. Any other text is returned unchanged, for the caller to parse or refuse.
pub fn read_as_octal(node: &Node, subject: &str, max_mode: u32, problems: &mut Problems) -> Option<Located<String>> {
    // It does not matter whether the number is quoted, because Docker converts a quoted number in the same way.
    let original = read_located_text(node, subject, problems)?;
    let text = &original.value;
    // A leading zero already determines the base. A sign is left to the caller, like any text that is not just digits.
    if text.starts_with(['0', '+']) {
        return Some(original);
    }

    // If both readings are valid, octal wins, unless they are equal or only the decimal one is plausible.
    let as_decimal = parse_mode(text, 10, max_mode);
    let as_octal = parse_mode(text, 8, max_mode);
    let mode = match (as_decimal, as_octal) {
        (None, None) => return Some(original),
        (Some(decimal), None) => decimal,
        (Some(decimal), Some(octal)) if decimal == octal || (is_plausible(decimal) && !is_plausible(octal)) => {
            // Warn if the decimal mode lets more users read the file, in case the user did mean the octal one.
            let additional_permissions = decimal & !octal;
            if additional_permissions & READ_BY_GROUP_OR_OTHERS != 0 {
                let warning = format!(
                    "{subject} {text} is read as decimal, as in Docker, which gives 0{decimal:o} and lets users other \
                     than the owner read the file"
                );
                problems.warn(&original.location, warning);
            }
            decimal
        }
        (_, Some(octal)) => {
            let warning =
                format!("{subject} {text} is read as 0{octal:o}, but Docker reads it as decimal; write a leading 0");
            problems.warn(&original.location, warning);
            octal
        }
    };
    Some(Located::new(original.location, format!("0{mode:o}")))
}

fn parse_mode(text: &str, radix: u32, max_mode: u32) -> Option<u32> {
    let mode = u32::from_str_radix(text, radix).ok()?;
    (mode <= max_mode).then_some(mode)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::parse_file;

    /// Returns the mode in octal, and whether it has caused a warning.
    fn read_mode(written: &str, max: u32) -> (String, bool) {
        let mut problems = Problems::default();
        let node = parse_file("f", written.as_bytes(), &mut problems).unwrap();
        let mode = read_as_octal(&node, "mode", max, &mut problems).unwrap().value;
        (mode, problems.warnings().count() > 0)
    }

    #[test]
    fn the_numbers_of_dockers_client_are_decimal() {
        for mode in [0o400, 0o440, 0o444, 0o500, 0o550, 0o555, 0o600, 0o640, 0o644, 0o660, 0o664, 0o666, 0o700, 0o755] {
            assert_eq!(read_mode(&mode.to_string(), FILE_MAX).0, format!("0{mode:o}"));
        }
        for (written, has_note) in [("256", false), ("292", false), ("420", true), ("416", true)] {
            assert_eq!(read_mode(written, FILE_MAX).1, has_note, "{written}");
        }
        assert_eq!(read_mode("'256'", FILE_MAX), ("0400".to_owned(), false));
        assert_eq!(read_mode("1023", DIRECTORY_MAX).0, "01777");
    }

    #[test]
    fn a_number_that_makes_sense_as_octal_is_octal_with_a_note() {
        for mode in ["40", "400", "404", "440", "444", "500", "511", "550", "600", "640", "644", "700", "755", "777"] {
            assert_eq!(read_mode(mode, FILE_MAX), (format!("0{mode}"), true));
            assert_eq!(read_mode(mode, DIRECTORY_MAX), (format!("0{mode}"), true));
        }
        assert_eq!(read_mode("1777", DIRECTORY_MAX), ("01777".to_owned(), true));
    }

    #[test]
    fn other_texts_are_left_to_the_caller() {
        for (written, unchanged) in
            [("0256", "0256"), ("0o400", "0o400"), ("'0400'", "0400"), ("999", "999"), ("rw", "rw")]
        {
            assert_eq!(read_mode(written, FILE_MAX), (unchanged.to_owned(), false));
        }
    }
}
