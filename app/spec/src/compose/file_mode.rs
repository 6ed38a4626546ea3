//! Decides what a `mode` without a leading zero means. For YAML and Docker it is decimal, and `docker stack config`
//! writes 0400 as 256. People write 440 for 0440, which Docker would make writable for the group.

use super::fields::{At, at};
use super::problem::Problems;
use super::yaml_tree::Node;

/// The largest mode of a secret's file, and of a folder.
pub const FILE_MAX: u32 = 0o777;
pub const FOLDER_MAX: u32 = 0o7777;
const READ_BY_GROUP_OR_OTHERS: u32 = 0o044;

/// The text of a mode. A decimal number is converted to octal.
pub fn in_octal(node: &Node, what: &str, max: u32, problems: &mut Problems) -> Option<At<String>> {
    let written = at(node, what, problems)?;
    let text = &written.value;
    // Docker converts a number in quotes in the same way.
    let is_bare = !text.starts_with(['0', '+']);
    let of_base = |base| u32::from_str_radix(text, base).ok().filter(|mode| is_bare && *mode <= max);
    let mode = match (of_base(10), of_base(8)) {
        (None, None) => return Some(written),
        (Some(decimal), None) => decimal,
        (Some(decimal), Some(octal)) if decimal == octal || is_sensible(decimal) && !is_sensible(octal) => {
            // Earlier releases read the number as octal.
            if decimal & !octal & READ_BY_GROUP_OR_OTHERS != 0 {
                let remark = format!(
                    "{what} {text} is read as decimal, as in Docker, which gives 0{decimal:o} and lets users other \
                     than the owner read the file"
                );
                problems.warn(&written.place, remark);
            }
            decimal
        }
        (_, Some(octal)) => {
            let remark =
                format!("{what} {text} is read as 0{octal:o}, but Docker reads it as decimal; write a leading 0");
            problems.warn(&written.place, remark);
            octal
        }
    };
    Some(At { value: format!("0{mode:o}"), ..written })
}

/// Whether the owner may read, nobody may do more than the owner, and nobody may write without reading.
fn is_sensible(mode: u32) -> bool {
    const READ: u32 = 4;
    const WRITE: u32 = 2;
    let [owner, group, others] = [6, 3, 0].map(|shift| (mode >> shift) & 7);
    let fits = |rights: u32| rights & !owner == 0 && rights & (READ | WRITE) != WRITE;
    owner & READ != 0 && fits(group) && fits(others)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;
    use crate::compose::read;

    /// The mode in octal, and whether it has a note.
    fn of(written: &str, max: u32) -> (String, bool) {
        let mut problems = Problems::default();
        let node = read("f", written.as_bytes(), &mut problems).unwrap();
        let mode = in_octal(&node, "mode", max, &mut problems).unwrap().value;
        (mode, problems.warnings().count() > 0)
    }

    #[test]
    fn the_numbers_of_dockers_client_are_decimal() {
        for mode in [0o400, 0o440, 0o444, 0o500, 0o550, 0o555, 0o600, 0o640, 0o644, 0o660, 0o664, 0o666, 0o700, 0o755] {
            assert_eq!(of(&mode.to_string(), FILE_MAX).0, format!("0{mode:o}"));
        }
        for (written, has_note) in [("256", false), ("292", false), ("420", true), ("416", true)] {
            assert_eq!(of(written, FILE_MAX).1, has_note, "{written}");
        }
        assert_eq!(of("'256'", FILE_MAX), ("0400".to_owned(), false));
        assert_eq!(of("1023", FOLDER_MAX).0, "01777");
    }

    #[test]
    fn a_number_that_makes_sense_as_octal_is_octal_with_a_note() {
        for mode in ["40", "400", "404", "440", "444", "500", "511", "550", "600", "640", "644", "700", "755", "777"] {
            assert_eq!(of(mode, FILE_MAX), (format!("0{mode}"), true));
            assert_eq!(of(mode, FOLDER_MAX), (format!("0{mode}"), true));
        }
        assert_eq!(of("1777", FOLDER_MAX), ("01777".to_owned(), true));
    }

    #[test]
    fn other_texts_are_left_to_the_caller() {
        for (written, kept) in [("0256", "0256"), ("0o400", "0o400"), ("'0400'", "0400"), ("999", "999"), ("rw", "rw")]
        {
            assert_eq!(of(written, FILE_MAX), (kept.to_owned(), false));
        }
    }
}
