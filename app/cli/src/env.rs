//! `wardroom env`: checks and imports `.env` files, and lists environments.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::json;
use wardroom_api::v1;
use wardroom_report::{Exit, Report};
use zeroize::Zeroizing;

use crate::arguments::{DollarChoice, EnvImport, EnvLs};
use crate::compose::dotenv::{self, Dollar, Variable};
use crate::compose::{Problems, is_name};
use crate::output::{Output, Table};
use crate::secret_value::TOO_LONG;
use crate::{Session, batch, env_mistakes, password_prompt, plan};

/// The label with the name of the environment that a secret belongs to.
const LABEL: &str = "env";

/// What the import does with a variable.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    Create,
    Rotate,
    Stays,
    Empty,
}

pub async fn import(import: &EnvImport, session: &mut Session) -> Result<(), Report> {
    plan::check_confirmable(import.asking)?;
    let mut problems = Problems::default();
    let (file, bytes) = file_bytes(&import.file)?;
    let dollar = match import.dollar {
        None => Dollar::Unclear,
        Some(DollarChoice::Literal) => Dollar::Literal,
        Some(DollarChoice::Expand) => Dollar::Expand(&|name| std::env::var(name).ok()),
    };
    let variables = dotenv::parse(&file, &bytes, dollar, &mut problems);
    for (_, at) in variables.iter().filter(|(_, at)| at.value.is_none()) {
        // Without its text, which can be a line of a key.
        problems
            .refuse(&at.place, "this line has no value; write NAME=value, or put a value of several lines in quotes");
    }
    env_mistakes::check_broken_values(&variables, &mut problems);
    env_mistakes::check_decrypted(&variables, &mut problems);
    check_secrets(&import.name, &variables, &mut problems);
    let mut spellings = BTreeMap::new();
    for (name, at) in &variables {
        if let Some(other) = spellings.insert(name.to_ascii_lowercase(), name) {
            problems.refuse(
                &at.place,
                format!("{name} and {other} would be the same secret, because names ignore case; remove one"),
            );
        }
    }
    problems.remarks().for_each(|remark| session.output.note(&format!("note: {remark}")));
    problems.check_as("cannot import the file")?;
    if variables.is_empty() {
        return Err(Report::usage(format!("{file} contains no variables"))
            .hint("check that it is the right file, and that the command that writes it has not failed"));
    }

    let there = session.secrets_below(&format!("{}.", import.name)).await?;
    let kept = kept(&import.name, &variables, &there);
    let there: BTreeSet<String> = there.into_iter().map(|secret| secret.name).collect();
    let secrets = variables.iter().map(|(name, _)| format!("{}.{name}", import.name));
    for secret in secrets.filter(|secret| !there.contains(secret)) {
        if let Some(other) = there.iter().find(|other| other.eq_ignore_ascii_case(&secret)) {
            return Err(Report::new(Exit::Conflict, format!("{secret} would be the same secret as {other}"))
                .hint("names ignore case: use the existing spelling, or remove that secret"));
        }
    }
    let mut table = Table::new(&["VARIABLE", "SECRET", "BYTES", "STATE"]);
    let mut steps = Vec::new();
    for (name, at) in variables {
        let value = at.value.unwrap_or_default();
        let secret = format!("{}.{name}", import.name);
        let step = match () {
            () if value.is_empty() => Step::Empty,
            () if !there.contains(&secret) => Step::Create,
            () if rotate(&secret, &value, true, session).await?.plan.is_some() => Step::Rotate,
            () => Step::Stays,
        };
        let state = match step {
            Step::Create => "new",
            Step::Rotate => "another value",
            Step::Stays => "unchanged",
            Step::Empty if kept.contains_key(&secret) => "keeps its value: it is empty in the file",
            Step::Empty => "skipped: the value is empty",
        };
        table.row([&name, &secret, &value.len().to_string(), state]);
        steps.push((secret, value, step));
    }
    note_kept(&import.name, &kept, &mut table, &mut session.output);
    if !plan::confirm_list(import.asking, &table, &import.name, "import", session)? {
        return Ok(());
    }
    let mut missed = Vec::new();
    for (secret, value, step) in steps {
        let index = match step {
            Step::Create => create(&import.name, &secret, &value, session).await,
            Step::Rotate => rotate(&secret, &value, false, session).await.map(|answer| answer.index),
            Step::Stays => continue,
            Step::Empty if kept.contains_key(&secret) => continue,
            Step::Empty => {
                session.output.note(&format!("note: {secret} was not created, because the value is empty"));
                continue;
            }
        };
        match index {
            Ok(index) => session.output.tell(&secret, &json!({ "name": secret, "index": index }))?,
            Err(report) => missed.push(report),
        }
    }
    batch::combine_errors(missed)
}

/// Why the file has no value for a secret.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    Empty,
    Missing,
}

/// The secrets of the environment that keep a value which the file no longer has. An import removes nothing.
fn kept(env: &str, variables: &[Variable], there: &[v1::Secret]) -> BTreeMap<String, Absence> {
    let has_value =
        |(name, at): &Variable| (format!("{env}.{name}"), at.value.as_ref().is_some_and(|it| !it.is_empty()));
    let in_file: BTreeMap<String, bool> = variables.iter().map(has_value).collect();
    let kept = there.iter().filter(|secret| secret.current > 0).filter_map(|secret| {
        let is_of_other = secret.labels.get(LABEL).is_some_and(|other| !other.eq_ignore_ascii_case(env));
        match in_file.get(&secret.name) {
            Some(false) => Some((secret.name.clone(), Absence::Empty)),
            None if !is_of_other => Some((secret.name.clone(), Absence::Missing)),
            _ => None,
        }
    });
    kept.collect()
}

fn note_kept(env: &str, kept: &BTreeMap<String, Absence>, table: &mut Table, output: &mut Output) {
    for (secret, absence) in kept {
        let why = match absence {
            Absence::Empty => "empty in the file",
            Absence::Missing => {
                let variable = secret.get(env.len() + 1..).unwrap_or(secret);
                table.row([variable, secret, "-", "keeps its value: it is not in the file"]);
                "not in the file"
            }
        };
        output.note(&format!(
            "note: {secret} is {why}, and keeps its value; remove it with `wardroom secret rm {secret}`"
        ));
    }
}

/// Refuses what the managers would refuse, before any secret is created.
fn check_secrets(env: &str, variables: &[Variable], problems: &mut Problems) {
    for (name, at) in variables {
        if !is_name(&format!("{env}.{name}"), 64, "-_.") {
            let text = format!(
                "{env}. and the name of this variable are not a valid name of a secret; use letters, digits, -, _ and ., with \
                 a letter or digit at both ends, at most 64"
            );
            problems.refuse(&at.place, text);
        }
        if at.value.as_ref().is_some_and(|value| value.len() >= TOO_LONG) {
            problems.refuse(&at.place, "this value is too long for a secret, which has less than 500 KiB");
        }
    }
}

fn bytes_of(value: &Zeroizing<String>) -> v1::Value {
    v1::Value::from_bytes(value.as_bytes().to_vec())
}

async fn create(env: &str, name: &str, value: &Zeroizing<String>, session: &Session) -> Result<u64, Report> {
    let message = v1::CreateSecretRequest {
        name: name.to_owned(),
        value: Some(bytes_of(value)),
        labels: [(LABEL.to_owned(), env.to_owned())].into(),
        ..Default::default()
    };
    Ok(session.call(message).await?.index)
}

/// Creates a new version. If the secret has this value already, nothing changes, and the answer has no plan.
async fn rotate(
    name: &str,
    value: &Zeroizing<String>,
    plan_only: bool,
    session: &Session,
) -> Result<v1::RotateSecretResponse, Report> {
    let message = v1::RotateSecretRequest {
        reference: name.to_owned(),
        value: Some(bytes_of(value)),
        if_changed: true,
        plan_only,
        ..Default::default()
    };
    Ok(session.call(message).await?)
}

/// Prints a row for each variable and a column for each environment, so that missing variables are visible.
pub async fn list(list: &EnvLs, session: &mut Session) -> Result<(), Report> {
    let mut variables: BTreeMap<String, BTreeMap<String, u32>> = BTreeMap::new();
    let mut names = BTreeSet::new();
    for secret in session.secrets().await? {
        let Some(env) = secret.labels.get(LABEL) else { continue };
        let variable = secret.name.strip_prefix(env.as_str()).and_then(|rest| rest.strip_prefix('.'));
        if let Some(variable) = variable.filter(|_| list.names.is_empty() || list.names.contains(env)) {
            names.insert(env.clone());
            variables.entry(variable.to_owned()).or_default().insert(env.clone(), secret.current);
        }
    }
    if list.differing {
        variables.retain(|_, versions| versions.len() < names.len());
    }
    if session.output.is_json() {
        return session.output.json(&json!(variables));
    }
    let headings: Vec<&str> = std::iter::once("VARIABLE").chain(names.iter().map(String::as_str)).collect();
    let mut table = Table::new(&headings);
    for (variable, versions) in &variables {
        let version = |env: &String| versions.get(env).map_or_else(|| "-".to_owned(), |number| format!("v{number}"));
        table.row(std::iter::once(variable.clone()).chain(names.iter().map(version)));
    }
    session.output.table(&table)
}

/// Endings that mark a part of a variable's name as secret.
const SECRET: [&str; 10] =
    ["PASS", "PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "KEY", "PWD", "CREDENTIAL", "CREDENTIALS"];
/// Words that mark a value as a placeholder.
const PLACEHOLDERS: [&str; 7] = ["change", "example", "password", "secret", "todo", "xxx", "1234"];
const SHORTEST: usize = 12;
const MOST: usize = 1024 * 1024;

pub fn check(template_file: &Path, files: &[PathBuf], output: &mut Output) -> Result<(), Report> {
    let mut problems = Problems::default();
    let mut read = |path: &Path| {
        let (name, bytes) = file_bytes(path)?;
        let variables = dotenv::parse(&name, &bytes, Dollar::Literal, &mut problems);
        env_mistakes::check_broken_values(&variables, &mut problems);
        Ok::<_, Report>(variables)
    };
    let template = read(template_file)?;
    let files = files.iter().map(|path| Ok((path, read(path)?)));
    let files: Vec<_> = files.collect::<Result<_, Report>>()?;
    for remark in problems.remarks() {
        output.note(&format!("note: {remark}"));
    }
    problems.check_as("cannot read the file")?;
    let (mut table, mut count) = (Table::new(&["FILE", "VARIABLE", "STATE"]), 0);
    for (path, file) in &files {
        for (name, state) in findings(&template, file) {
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
            output.note(&format!("note: all {} variables are set", template.len()));
            Ok(())
        }
        count => Err(Report::failure(format!("{count} variables do not match {}", template_file.display()))
            .hint("correct the variables or the template")),
    }
}

fn findings(template: &[Variable], file: &[Variable]) -> Vec<(String, String)> {
    let in_template: BTreeSet<&String> = template.iter().map(|(name, _)| name).collect();
    let in_file: BTreeMap<_, _> = file.iter().map(|(name, at)| (name, at)).collect();
    let mut found = Vec::new();
    for (name, asked) in template {
        let Some(at) = in_file.get(name) else {
            found.push((name.clone(), "missing".to_owned()));
            continue;
        };
        let line = at.place.line;
        let value = at.value.as_ref().filter(|value| !value.is_empty());
        match value {
            None => found.push((name.clone(), format!("empty, in line {line}"))),
            Some(value) => {
                let why = weak(name, value, asked.value.as_ref());
                found.extend(why.map(|why| (name.clone(), format!("weak, in line {line}: {why}"))));
            }
        }
    }
    let unknown = file.iter().filter(|(name, _)| !in_template.contains(name));
    found.extend(unknown.map(|(name, at)| {
        // A line without a value can be a part of a key.
        let name = if at.value.is_some() { name.as_str() } else { "-" };
        (name.to_owned(), format!("not in the template, in line {}", at.place.line))
    }));
    found
}

/// Returns why a value is weak. Only variables whose name marks a secret are checked.
fn weak(name: &str, value: &str, asked: Option<&Zeroizing<String>>) -> Option<&'static str> {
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
    } else if asked.is_some_and(|asked| asked.as_str() == value) {
        Some("same as in the template")
    } else if value.len() < SHORTEST {
        Some("shorter than 12 characters")
    } else if PLACEHOLDERS.iter().any(|word| plain.contains(word)) {
        Some("looks like a placeholder")
    } else {
        None
    }
}

/// Reads a `.env` file, or standard input for `-`. Returns it with its name for messages.
fn file_bytes(path: &Path) -> Result<(String, Zeroizing<Vec<u8>>), Report> {
    let is_stdin = path.as_os_str() == "-";
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let failed = |why: String| {
        Report::failure(format!("cannot read {name}: {why}")).hint("name a .env file, or - for standard input")
    };
    match password_prompt::read(path, MOST) {
        Err(error) => Err(failed(error.to_string())),
        Ok(bytes) if bytes.len() > MOST => Err(failed("it is larger than 1 MiB".to_owned())),
        Ok(bytes) => Ok((name, bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_without_a_value_in_the_file_are_kept() {
        let variables = dotenv::parse("f", b"A=1\nB=\nNEW=\n", Dollar::Literal, &mut Problems::default());
        let secret = |(name, env, current): (&str, &str, u32)| v1::Secret {
            name: name.into(),
            current,
            labels: [(LABEL.to_owned(), env.to_owned())].into(),
            ..Default::default()
        };
        let there = [("m.A", "m", 1), ("m.B", "m", 1), ("m.C", "m", 2), ("m.REVOKED", "m", 0), ("m.eu.D", "m.eu", 1)];
        let expected = [("m.B".to_owned(), Absence::Empty), ("m.C".to_owned(), Absence::Missing)];
        assert_eq!(kept("m", &variables, &there.map(secret)), expected.into());
    }

    #[test]
    fn what_no_secret_can_be_is_refused_with_its_line() {
        let refused = |env: &str, text: &str| {
            let mut problems = Problems::default();
            let variables = dotenv::parse("f", text.as_bytes(), Dollar::Literal, &mut problems);
            check_secrets(env, &variables, &mut problems);
            problems.lines()
        };
        let long = |bytes| format!("A=1\nB={}\n", "x".repeat(bytes));
        assert_eq!(refused("prod", &long(TOO_LONG - 1)), [""; 0]);
        assert_eq!(
            refused("prod", &long(TOO_LONG)),
            ["f:2:1: this value is too long for a secret, which has less than 500 KiB"]
        );
        for (env, name) in [("prod/x", "A"), ("prod", "A_"), ("prod", &"A".repeat(60))] {
            let lines = refused(env, &format!("{name}=1\n"));
            assert!(
                lines.len() == 1 && lines[0].contains("are not a valid name of a secret"),
                "{env} {name}: {lines:?}"
            );
        }
    }
}

#[cfg(test)]
mod check_tests {
    use super::*;

    #[test]
    fn differences_from_the_template_are_reported() {
        let mut problems = Problems::default();
        let mut parse = |text: &str| dotenv::parse("f", text.as_bytes(), Dollar::Unclear, &mut problems);
        let template = parse("HOST=\nDB_PASSWORD=change-me-now\nAPI_TOKEN\nKEY_A=\nKEY_B=\nPORT=80\n");
        let file =
            parse("HOST=\nDB_PASSWORD=change-me-now\nKEY_A=short\nKEY_B=Zq8vT2mB-Zq8vT2\nPORT=80\nDBUG=1\nMIICdwIB\n");
        let found: Vec<String> =
            findings(&template, &file).into_iter().map(|(name, what)| format!("{name} {what}")).collect();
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
