//! Finds lines of `.env` files that can be parsed, but would give wrong values. No message has the text of a line,
//! which can be a part of a key.

use wardroom_keys::Placeholder;

use super::problem::Problems;
use super::yaml_tree::SourceLocation;

/// The widths at which `openssl` and `base64` break their lines.
const WIDTHS: [usize; 2] = [64, 76];

/// What the previous line ends with.
#[derive(Clone, Copy, Default, PartialEq)]
enum Previous {
    #[default]
    Other,
    Base64,
    /// As much base64 as fits into a line.
    FullLine,
    /// A full line that continues a value, which was refused.
    Continuation,
}

/// Finds base64 values that are broken over several lines. Padding makes the last one look like a variable.
#[derive(Default)]
pub struct WrappedValues(Previous);

impl WrappedValues {
    /// Takes the next line. If it continues the value of an earlier one, refuses that value once and returns true.
    pub fn refuses(
        &mut self,
        name: &str,
        value: Option<&str>,
        place: &SourceLocation,
        problems: &mut Problems,
    ) -> bool {
        let continues = self.is_continued_by(name, value);
        if continues && self.0 != Previous::Continuation {
            problems.refuse(place, "this line looks like part of the base64 value above; join the lines of that value");
        }
        let end = value.unwrap_or(name);
        // A key in hex has 64 characters, too, and is followed by ordinary variables.
        let is_full = WIDTHS.contains(&end.len()) && !end.bytes().all(|byte| byte.is_ascii_hexdigit());
        self.0 = match () {
            () if end.len() < 16 || !is_base64(end) => Previous::Other,
            () if is_full && continues => Previous::Continuation,
            () if is_full => Previous::FullLine,
            () => Previous::Base64,
        };
        continues
    }

    fn is_continued_by(&self, name: &str, value: Option<&str>) -> bool {
        let follows_full_line = matches!(self.0, Previous::FullLine | Previous::Continuation);
        let has_both_cases = name.contains(char::is_lowercase) && name.contains(char::is_uppercase);
        let is_usual_name = !has_both_cases && name.contains('_')
            || !name.starts_with(|first: char| first.is_ascii_digit())
                && !name.contains(|c: char| c.is_lowercase() || "+/".contains(c));
        let length = name.len() + value.map_or(0, |value| value.len() + 1);
        match value {
            _ if !is_base64(name) => false,
            // An ordinary variable that is empty, or has no value, may follow a key.
            None | Some("") => follows_full_line && length.is_multiple_of(4) && !is_usual_name,
            Some(value) => value.bytes().all(|byte| byte == b'=') && (self.0 != Previous::Other || has_both_cases),
        }
    }
}

fn is_base64(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte))
}

/// Refuses a file that is encrypted as a whole, and then returns true.
pub fn refuses_encrypted(start: &SourceLocation, bytes: &[u8], problems: &mut Problems) -> bool {
    let Some(encrypted @ Placeholder::Encrypted { .. }) = Placeholder::at_start(bytes) else { return false };
    problems.refuse(start, format!("this file {encrypted}"));
    true
}

/// Refuses a file whose values are still encrypted, with one message for all. Only two tools encrypt a file that way.
pub fn check_decrypted<'a>(mut values: impl Iterator<Item = (&'a SourceLocation, &'a str)>, problems: &mut Problems) {
    let encrypted = values.find_map(|(place, value)| {
        let found = Placeholder::at_start(value.as_bytes())?;
        [Placeholder::SOPS, Placeholder::DOTENVX].contains(&found).then_some((place, found))
    });
    if let Some((place, encrypted)) = encrypted {
        problems.refuse(place, format!("this value {encrypted}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::dotenv::{self, Dollar};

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
            dotenv::parse_decrypted("f", text.as_bytes(), Dollar::Literal, &mut of_compose);
            dotenv::parse_env_file(&"f".into(), text.as_bytes(), &mut of_docker);
            for lines in [of_compose.lines(), of_docker.lines()] {
                assert_eq!(lines.len(), usize::from(!refused.is_empty()), "{text}: {lines:?}");
                assert!(lines.concat().starts_with(refused) && !lines.concat().contains("MDAw"), "{text}: {lines:?}");
            }
        }
    }

    #[test]
    fn a_wrapped_value_may_stand_in_quotes_and_end_with_any_character() {
        let line = "MDAw".repeat(16);
        let mut problems = Problems::default();
        dotenv::parse("f", format!("KEY=\"{line}\nMDAwNw==\"\nA='='\n").as_bytes(), Dollar::Literal, &mut problems);
        assert_eq!(problems.lines(), [""; 0]);
        dotenv::parse_env_file(&"f".into(), format!("KEY={line}\n7+/A=\nB={line}\n7+/=\n").as_bytes(), &mut problems);
        assert!(problems.lines().concat().starts_with("f:4:1: this line looks like"), "{problems:?}");
    }
}
