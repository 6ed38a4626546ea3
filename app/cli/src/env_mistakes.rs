//! Finds `.env` files that can be parsed, but whose import would store wrong values.

use crate::compose::Problems;
use crate::compose::dotenv::Variable;

/// How the encrypted values of other tools begin, and the command that decrypts such a file.
const ENCRYPTED: [(&str, &str); 2] = [("ENC[", "sops -d"), ("encrypted:", "dotenvx decrypt --stdout")];
/// The widths at which `openssl` and `base64` break their lines.
const WIDTHS: [usize; 2] = [64, 76];

/// Refuses the last line of a base64 value that is broken over several lines. Its padding makes it look like a variable.
/// No message has its text, which is a part of the value.
pub fn check_broken_values(variables: &[Variable], problems: &mut Problems) {
    let mut before = "";
    for (name, at) in variables {
        let Some(value) = at.value.as_ref().map(|value| value.as_str()) else { continue };
        if is_end_of_value(before, name, value) {
            problems.refuse(
                &at.place,
                "this line looks like the end of a base64 value; join the lines of that value, or put it in quotes",
            );
        }
        before = value;
    }
}

/// `before` is the value of the previous variable.
fn is_end_of_value(before: &str, name: &str, value: &str) -> bool {
    let is_base64 = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte));
    let is_padded = (name.len() + 1 + value.len()).is_multiple_of(4);
    let follows_line = before.len() >= 16 && is_base64(before);
    let has_both_cases = name.contains(char::is_lowercase) && name.contains(char::is_uppercase);
    match value {
        // An ordinary empty variable may follow a key.
        "" => is_padded && follows_line && WIDTHS.contains(&before.len()) && name.contains(char::is_lowercase),
        _ => value.bytes().all(|byte| byte == b'=') && (follows_line || has_both_cases),
    }
}

/// Refuses a file that is still encrypted, with one message for all its values.
pub fn check_decrypted(variables: &[Variable], problems: &mut Problems) {
    let encrypted = variables.iter().find_map(|(_, at)| {
        let value = at.value.as_ref()?;
        let (_, command) = ENCRYPTED.iter().find(|(start, _)| value.starts_with(start))?;
        Some((at, command))
    });
    if let Some((at, command)) = encrypted {
        problems.refuse(&at.place, format!("this value is still encrypted; pipe the output of `{command}` into -"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::dotenv::{self, Dollar};

    #[test]
    fn broken_and_encrypted_values_are_refused_without_their_text() {
        let line = "Zq8v".repeat(16);
        for (text, refused) in [
            (format!("KEY={line}\nMDAwMDAwMDAwMDAwMDAwNw==\n"), "2:1: this line looks like the end"),
            (format!("KEY={line}\nMDAwMDA=\nB=1\n"), "2:1: this line looks like the end"),
            ("KEY=\nMDAwNw==\n".to_owned(), "2:1: this line looks like the end"),
            (format!("KEY={line}\nLOGPATH=\n"), ""),
            (format!("KEY=\"{line}\nMDAwNw==\"\n"), ""),
            ("A=1\nSEPARATOR='='\nB=MDAwNw==\n".to_owned(), ""),
            ("A=1\nDB=ENC[AES256_GCM,data:MDAw,type:str]\nC=ENC[x]\n".to_owned(), "2:1: this value is still encrypted"),
            ("DB=\"encrypted:MDAw\"\n".to_owned(), "1:1: this value is still encrypted"),
        ] {
            let mut problems = Problems::default();
            let variables = dotenv::parse("f", text.as_bytes(), Dollar::Literal, &mut problems);
            check_broken_values(&variables, &mut problems);
            check_decrypted(&variables, &mut problems);
            let lines = problems.lines();
            assert_eq!(lines.len(), usize::from(!refused.is_empty()), "{text}: {lines:?}");
            assert!(lines.concat().contains(refused) && !lines.concat().contains("MDAw"), "{text}: {lines:?}");
        }
    }
}
