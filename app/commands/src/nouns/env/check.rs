//! `wardroom env check`: compares `.env` files with a template, and finds weak values.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use wardroom_report::Report;
use wardroom_spec::compose::Problems;
use wardroom_spec::compose::dotenv::{self, Dollar, Variable};
use zeroize::Zeroizing;

use super::file_bytes;
use crate::input::Input;
use crate::output::{Output, Table};

/// Endings that mark a part of a variable's name as secret.
const SECRET: [&str; 10] =
    ["PASS", "PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "KEY", "PWD", "CREDENTIAL", "CREDENTIALS"];

/// Words that mark a value as a placeholder.
const PLACEHOLDERS: [&str; 7] = ["change", "example", "password", "secret", "todo", "xxx", "1234"];

const SECRET_LENGTH_MIN: usize = 12;

pub fn run(template_file: &Path, files: &[PathBuf], input: &Input, output: &Output) -> Result<(), Report> {
    let mut problems = Problems::default();
    let mut read = |path: &Path| {
        let (name, bytes) = file_bytes(path, input)?;
        Ok::<_, Report>(dotenv::parse(&name, &bytes, Dollar::Literal, &mut problems))
    };
    let template = read(template_file)?;
    let files = files.iter().map(|path| Ok((path, read(path)?)));
    let files: Vec<_> = files.collect::<Result<_, Report>>()?;
    for warning in problems.warnings() {
        output.note(&warning);
    }
    problems.check_as("cannot read the file")?;
    let mut table = Table::new(&["FILE", "VARIABLE", "STATE"]);
    let mut count = 0;
    for (path, file) in &files {
        for Mismatch { name, state } in findings(&template, file) {
            table.row([&path.display().to_string(), &name, &state]);
            count += 1;
        }
    }
    if count > 0 || output.is_json() {
        output.rows(&table)?;
    }
    output.flush()?;
    match count {
        0 => {
            output.note(&format!("all {} variables are set", template.len()));
            Ok(())
        }
        count => {
            let variables = if count == 1 { "variable does" } else { "variables do" };
            Err(Report::failure(format!("{count} {variables} not match {}", template_file.display()))
                .hint("correct the variables or the template"))
        }
    }
}

/// A variable that does not match the template.
struct Mismatch {
    name: String,
    state: String,
}

fn findings(template: &[Variable], file: &[Variable]) -> Vec<Mismatch> {
    let in_template: BTreeSet<&String> = template.iter().map(|(name, _)| name).collect();
    let in_file: BTreeMap<_, _> = file.iter().map(|(name, at)| (name, at)).collect();
    let mut found = Vec::new();
    for (name, in_template_file) in template {
        let Some(at) = in_file.get(name) else {
            found.push(Mismatch { name: name.clone(), state: "missing".to_owned() });
            continue;
        };
        let line = at.place.line;
        let value = at.value.as_ref().filter(|value| !value.is_empty());
        match value {
            None => found.push(Mismatch { name: name.clone(), state: format!("empty, in line {line}") }),
            Some(value) => {
                let reason = weak(name, value, in_template_file.value.as_ref());
                found.extend(
                    reason.map(|reason| Mismatch {
                        name: name.clone(),
                        state: format!("weak, in line {line}: {reason}"),
                    }),
                );
            }
        }
    }
    let unknown = file.iter().filter(|(name, _)| !in_template.contains(name));
    found.extend(unknown.map(|(name, at)| {
        // A line without a value can be a part of a key.
        let name = if at.value.is_some() { name.as_str() } else { "-" };
        Mismatch { name: name.to_owned(), state: format!("not in the template, in line {}", at.place.line) }
    }));
    found
}

/// Returns why a value is weak. Only variables whose name marks a secret are checked.
fn weak(name: &str, value: &str, in_template_file: Option<&Zeroizing<String>>) -> Option<&'static str> {
    let name = name.to_uppercase();
    let plain = value.to_lowercase();
    let is_secret = |part: &str| {
        let part = part.trim_end_matches(|letter: char| letter.is_ascii_digit());
        SECRET.iter().any(|end| part.ends_with(end))
    };
    let mut parts = name.split(['_', '-', '.']);
    // A number or a switch: `ACCESS_TOKEN_EXPIRE_MINUTES=30` contains no token.
    let is_switch = value.parse::<f64>().is_ok() || ["true", "false"].contains(&plain.as_str());
    let counts = if is_switch { parts.next_back().is_some_and(is_secret) } else { parts.any(is_secret) };
    if !counts || name.ends_with("_FILE") {
        None
    } else if in_template_file.is_some_and(|in_template_file| in_template_file.as_str() == value) {
        Some("same as in the template")
    } else if value.len() < SECRET_LENGTH_MIN {
        Some("shorter than 12 characters")
    } else if PLACEHOLDERS.iter().any(|word| plain.contains(word)) {
        Some("looks like a placeholder")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_from_the_template_are_reported() {
        let mut problems = Problems::default();
        let mut parse = |text: &str| dotenv::parse("f", text.as_bytes(), Dollar::Unclear, &mut problems);
        let template = parse("HOST=\nDB_PASSWORD=change-me-now\nAPI_TOKEN\nKEY_A=\nKEY_B=\nPORT=80\n");
        let file =
            parse("HOST=\nDB_PASSWORD=change-me-now\nKEY_A=short\nKEY_B=Zq8vT2mB-Zq8vT2\nPORT=80\nDBUG=1\nMIICdwIB\n");
        let found: Vec<String> =
            findings(&template, &file).into_iter().map(|Mismatch { name, state }| format!("{name} {state}")).collect();
        assert_eq!(
            found,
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
