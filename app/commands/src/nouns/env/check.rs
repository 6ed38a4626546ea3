//! `wardroom env check`: compares `.env` files with a template, and finds weak values.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use wardroom_report::Report;
use wardroom_spec::compose::Problems;
use wardroom_spec::compose::dotenv::{self, DollarMode, Variable};
use zeroize::Zeroizing;

use super::read_env_file;
use crate::input::Input;
use crate::output::{Output, Table};

/// A variable is considered a secret if a part of its name ends with one of these words.
const SECRET_SUFFIXES: [&str; 10] =
    ["PASS", "PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "KEY", "PWD", "CREDENTIAL", "CREDENTIALS"];

/// Words that mark a value as a placeholder.
const PLACEHOLDERS: [&str; 7] = ["change", "example", "password", "secret", "todo", "xxx", "1234"];

const SECRET_LENGTH_MIN: usize = 12;

/// `env check`: prints a row for each variable in `files` that is missing, empty, weak or not in the template. Fails if
/// there is any such variable.
pub fn run(template_file: &Path, files: &[PathBuf], input: &Input, output: &Output) -> Result<(), Report> {
    let mut problems = Problems::default();
    let template = read_variables(template_file, input, &mut problems)?;
    let mut parsed_files = Vec::new();
    for path in files {
        parsed_files.push((path, read_variables(path, input, &mut problems)?));
    }
    for warning in problems.warnings() {
        output.note(&warning);
    }
    problems.check_with_heading("cannot read the file")?;

    let mut table = Table::new(&["FILE", "VARIABLE", "STATE"]);
    let mut count = 0;
    for (path, variables) in &parsed_files {
        for Mismatch { name, state } in mismatches(&template, variables) {
            table.row([&path.display().to_string(), &name, &state]);
            count += 1;
        }
    }
    if count > 0 || output.is_json() {
        output.rows(&table)?;
    }
    output.flush()?;

    if count > 0 {
        let variables = if count == 1 { "variable does" } else { "variables do" };
        return Err(Report::failure(format!("{count} {variables} not match {}", template_file.display()))
            .hint("correct the variables or the template"));
    }
    output.note(&format!("all {} variables are set", template.len()));
    Ok(())
}

fn read_variables(path: &Path, input: &Input, problems: &mut Problems) -> Result<Vec<Variable>, Report> {
    let (name, bytes) = read_env_file(path, input)?;
    Ok(dotenv::parse(&name, &bytes, DollarMode::Literal, problems))
}

/// A variable of a `.env` file that is missing, empty or weak, or that the template file doesn't list.
struct Mismatch {
    name: String,
    state: String,
}

/// Finds the variables that are missing, empty or weak in the file, and those that the template does not have.
fn mismatches(template: &[Variable], file: &[Variable]) -> Vec<Mismatch> {
    let file_entries: BTreeMap<_, _> = file.iter().map(|(name, entry)| (name, entry)).collect();
    let mut mismatches = Vec::new();
    for (name, template_entry) in template {
        let Some(entry) = file_entries.get(name) else {
            mismatches.push(Mismatch { name: name.clone(), state: "missing".to_owned() });
            continue;
        };
        let line = entry.location.line;
        let value = entry.value.as_ref().map_or_default(|value| value.as_str());
        if value.is_empty() {
            mismatches.push(Mismatch { name: name.clone(), state: format!("empty, in line {line}") });
        } else if let Some(reason) = weakness(name, value, template_entry.value.as_ref()) {
            mismatches.push(Mismatch { name: name.clone(), state: format!("weak, in line {line}: {reason}") });
        }
    }

    let template_names: BTreeSet<&String> = template.iter().map(|(name, _)| name).collect();
    for (name, entry) in file.iter().filter(|(name, _)| !template_names.contains(name)) {
        // A line without `=` may be a stray piece of a private key, so we don't print its text as a name.
        let name = if entry.value.is_some() { name.as_str() } else { "-" };
        let state = format!("not in the template, in line {}", entry.location.line);
        mismatches.push(Mismatch { name: name.to_owned(), state });
    }
    mismatches
}

/// Returns the reason why a value is too weak for a secret. Returns `None` if the value is fine, or if the variable's
/// name doesn't suggest a secret.
fn weakness(name: &str, value: &str, template_value: Option<&Zeroizing<String>>) -> Option<&'static str> {
    let lowercase_value = value.to_lowercase();
    let is_number_or_boolean = value.parse::<f64>().is_ok() || ["true", "false"].contains(&lowercase_value.as_str());
    let name = name.to_uppercase();
    let mut name_parts = name.split(['_', '-', '.']);
    let is_secret = if is_number_or_boolean {
        // For a number or a boolean, only the last word of the name counts. For example,
        // `ACCESS_TOKEN_EXPIRE_MINUTES=30` is not a token.
        name_parts.next_back().is_some_and(has_secret_suffix)
    } else {
        name_parts.any(has_secret_suffix)
    };
    let is_path_to_secret = name.ends_with("_FILE");
    if !is_secret || is_path_to_secret {
        return None;
    }

    if template_value.is_some_and(|template_value| template_value.as_str() == value) {
        Some("same as in the template")
    } else if value.len() < SECRET_LENGTH_MIN {
        Some("shorter than 12 characters")
    } else if PLACEHOLDERS.iter().any(|word| lowercase_value.contains(word)) {
        Some("looks like a placeholder")
    } else {
        None
    }
}

/// Whether a part of a variable's name ends with a word such as `KEY`. Trailing digits are ignored.
fn has_secret_suffix(name_part: &str) -> bool {
    let without_digits = name_part.trim_end_matches(|letter: char| letter.is_ascii_digit());
    SECRET_SUFFIXES.iter().any(|suffix| without_digits.ends_with(suffix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_from_the_template_are_reported() {
        let mut problems = Problems::default();
        let mut parse = |text: &str| dotenv::parse("f", text.as_bytes(), DollarMode::Refuse, &mut problems);
        let template = parse("HOST=\nDB_PASSWORD=change-me-now\nAPI_TOKEN\nKEY_A=\nKEY_B=\nPORT=80\n");
        let file =
            parse("HOST=\nDB_PASSWORD=change-me-now\nKEY_A=short\nKEY_B=Zq8vT2mB-Zq8vT2\nPORT=80\nDBUG=1\nMIICdwIB\n");
        let lines: Vec<String> = mismatches(&template, &file)
            .into_iter()
            .map(|Mismatch { name, state }| format!("{name} {state}"))
            .collect();
        assert_eq!(
            lines,
            [
                "HOST empty, in line 1",
                "DB_PASSWORD weak, in line 2: same as in the template",
                "API_TOKEN missing",
                "KEY_A weak, in line 3: shorter than 12 characters",
                "DBUG not in the template, in line 6",
                "- not in the template, in line 7",
            ]
        );
    }
}
