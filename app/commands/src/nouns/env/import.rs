//! `wardroom env import`: creates or rotates a secret for each variable of a `.env` file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use clap::ValueEnum;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_docker::earlier_values::{Replaced, last_deployed, replaced, restored};
use wardroom_report::{Exit, Report};
use wardroom_scan::GitStatus;
use wardroom_spec::compose::dotenv::{self, Dollar, Variable};
use wardroom_spec::compose::{Problems, is_name};
use zeroize::Zeroizing;

use super::{LABEL, file_bytes};
use crate::batch;
use crate::nouns::stack::compare::note_removed;
use crate::nouns::stack::note_deployed;
use crate::output::Ask;
use crate::output::Plan;
use crate::output::check_runnable;
use crate::output::{Output, Table};
use crate::secret_value::{TOO_LONG, placeholder_note};
use crate::session::Session;

#[derive(Debug, Args)]
pub struct EnvImport {
    /// Name of the environment; its secrets are named NAME.VARIABLE
    pub name: String,
    /// Environment file to import, such as .env
    pub file: PathBuf,
    /// Set how a dollar sign in a value is interpreted
    #[arg(long, value_enum, value_name = "MEANING")]
    pub dollar: Option<DollarChoice>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DollarChoice {
    /// As a literal character
    Literal,
    /// As a variable reference, as in Compose
    Expand,
}

/// What the import does with a variable.
#[derive(Clone, Copy, PartialEq)]
enum ImportStep {
    Create,
    Rotate,
    /// The file was changed back to the value of this version.
    Restore(u32),
    /// The same for a version that was revoked or destroyed.
    Revive(u32),
    /// The secret was rotated or revoked since the last import.
    Replaced(Replaced),
    Stays,
    /// The file has the value of this version, which is current but did not come from an import.
    Record(u32),
    Empty,
}

impl ImportStep {
    fn action(self) -> PlanAction {
        match self {
            Self::Create => PlanAction::Create,
            Self::Rotate | Self::Restore(_) | Self::Revive(_) => PlanAction::Swap,
            Self::Replaced(_) | Self::Stays | Self::Record(_) | Self::Empty => PlanAction::Keep,
        }
    }
}

/// A variable of the file, and what becomes of it.
struct PlannedImport {
    secret: String,
    value: Zeroizing<String>,
    step: ImportStep,
}

pub async fn run(import: &EnvImport, session: &mut Session) -> Result<(), Report> {
    let mut problems = Problems::default();
    let (file, bytes) = file_bytes(&import.file, &session.input)?;
    let dollar = match import.dollar {
        None => Dollar::Unclear,
        Some(DollarChoice::Literal) => Dollar::Literal,
        Some(DollarChoice::Expand) => Dollar::Expand(&|name| std::env::var(name).ok()),
    };
    let variables = dotenv::parse_decrypted(&file, &bytes, dollar, &mut problems);
    for (_, at) in variables.iter().filter(|(_, at)| at.value.is_none()) {
        // Without its text, which can be a line of a key.
        problems.refuse(&at.place, "this line has no value; use NAME=value, and put multi-line values in quotes");
    }
    check_secrets(&import.name, &variables, &mut problems);
    let mut spellings = BTreeMap::new();
    for (name, at) in &variables {
        if let Some(other) = spellings.insert(name.to_ascii_lowercase(), name) {
            problems.refuse(
                &at.place,
                format!(
                    "{name} and {other} would be the same secret, because names are case-insensitive; remove one \
                     of them"
                ),
            );
        }
    }
    problems.warnings().for_each(|warning| session.output.note(&warning));
    problems.check_as("cannot import the file")?;
    if variables.is_empty() {
        return Err(Report::usage(format!("{file} contains no variables"))
            .hint("check that it is the right file, and that the command that generates it did not fail"));
    }
    session.check_confirmable()?;
    warn_unless_ignored(&import.file, &session.output);

    let existing = session.secrets_below(&format!("{}.", import.name)).await?;
    let kept = kept(&import.name, &variables, &existing);
    let existing: BTreeMap<String, v1::Secret> =
        existing.into_iter().map(|secret| (secret.name.clone(), secret)).collect();
    let in_lower_case: BTreeMap<String, &String> =
        existing.keys().map(|name| (name.to_ascii_lowercase(), name)).collect();
    let secrets = variables.iter().map(|(name, _)| format!("{}.{name}", import.name));
    for secret in secrets.filter(|secret| !existing.contains_key(secret)) {
        if let Some(other) = in_lower_case.get(&secret.to_ascii_lowercase()) {
            return Err(Report::new(Exit::Conflict, format!("{secret} would be the same secret as {other}"))
                .hint("names are case-insensitive: use the existing spelling, or remove the existing secret"));
        }
    }
    let mut table = Table::new(&["VARIABLE", "SECRET", "BYTES", "STATE"]);
    let mut plan = Plan::new(format!("Import the environment {}", import.name), "import it", &import.name);
    let mut steps = Vec::new();
    for (name, at) in variables {
        let value = at.value.unwrap_or_default();
        let secret = format!("{}.{name}", import.name);
        let (step, restarted) = match existing.get(&secret) {
            _ if value.is_empty() => (ImportStep::Empty, Vec::new()),
            None => (ImportStep::Create, Vec::new()),
            Some(known) => compare(known, &value, session).await?,
        };
        let state = match step {
            ImportStep::Create => "new",
            ImportStep::Rotate => "another value",
            ImportStep::Restore(_) => "an earlier value again",
            ImportStep::Revive(_) => "a revoked or destroyed value again",
            ImportStep::Replaced(_) => "stays: it was rotated or revoked since the last import",
            ImportStep::Stays | ImportStep::Record(_) => "unchanged",
            ImportStep::Empty if kept.contains_key(&secret) => "keeps its value: it is empty in the file",
            ImportStep::Empty => "skipped: the value is empty",
        };
        let restarts =
            if restarted.is_empty() { String::new() } else { format!("; may restart {}", restarted.join(", ")) };
        table.row([&name, &secret, &value.len().to_string(), &format!("{state}{restarts}")]);
        plan.step(step.action(), &secret, format!("{state}{restarts}"));
        steps.push(PlannedImport { secret, value, step });
    }
    note_placeholders(&steps, &session.output);
    let created = steps.iter().filter(|planned| planned.step == ImportStep::Create);
    let created: Vec<&str> = created.map(|planned| planned.secret.as_str()).collect();
    session.check_new_secrets(created.iter().copied()).await?;
    note_removed(&created, session).await?;
    note_kept(&import.name, &kept, &mut table, &session.output);
    plan.listing = Some(table.into());
    if !session.approve_plan(Ask::Always, plan).await? {
        return Ok(());
    }
    steps.retain(|planned| planned.step != ImportStep::Empty || !kept.contains_key(&planned.secret));
    import_all(&import.name, steps, session).await?;
    session.output.done(format!("imported environment {}", import.name));
    Ok(())
}

/// A failure does not stop the others.
async fn import_all(environment: &str, steps: Vec<PlannedImport>, session: &mut Session) -> Result<(), Report> {
    let mut missed = Vec::new();
    let mut rotated = 0;
    for PlannedImport { secret, value, step } in steps {
        let is_rotation = step == ImportStep::Rotate;
        match import_one(environment, &secret, &value, step, session).await {
            Ok(Some(index)) => {
                rotated += usize::from(is_rotation);
                session.output.line_or_json(&secret, &json!({ "name": secret, "index": index }))?;
            }
            Ok(None) => {}
            Err(report) => missed.push(report),
        }
    }
    // The output looks like that of a first import, also if the wrong file has replaced the real values.
    if rotated > 0 {
        session
            .output
            .note(&format!("{rotated} of these had another value; `wardroom secret rollback NAME` returns to it"));
    }
    batch::combine_errors(missed)
}

fn note_placeholders(steps: &[PlannedImport], output: &Output) {
    for planned in steps.iter().filter(|planned| planned.step.action() != PlanAction::Keep) {
        if let Some(note) = placeholder_note(planned.value.as_bytes()) {
            output.note(&format!("{}: {note}", planned.secret));
        }
    }
}

/// Warns if the file's values can get into a git commit.
fn warn_unless_ignored(path: &Path, output: &Output) {
    if path.as_os_str() == "-" {
        return;
    }
    let file = path.display();
    match wardroom_scan::git_status(path) {
        Some(GitStatus::Untracked) => output.warn(&format!(
            "{file} is in a git work tree and is not ignored; add it to .gitignore, or delete it after the import"
        )),
        Some(GitStatus::Tracked) => output.warn(&format!(
            "{file} is tracked by git; untrack it with `git rm --cached` and add it to .gitignore; if its values were \
             ever committed, rotate them, because they remain in the git history"
        )),
        Some(GitStatus::Ignored) | None => {}
    }
}

/// Returns the index of the change, if the secret has got a value.
async fn import_one(
    env: &str,
    secret: &str,
    value: &Zeroizing<String>,
    step: ImportStep,
    session: &mut Session,
) -> Result<Option<u64>, Report> {
    let rotate = format!("to use the file's value, run `wardroom secret rotate {secret} FILE`");
    let note = match step {
        ImportStep::Create => return create(env, secret, value, session).await.map(Some),
        ImportStep::Rotate => return import_value(secret, value, session).await.map(Some),
        ImportStep::Restore(version) => {
            session.output.note(&format!("{secret} is set back to the value of version {version}"));
            return import_value(secret, value, session).await.map(Some);
        }
        ImportStep::Revive(version) => {
            session.output.warn(&format!(
                "{secret} is set back to the value of version {version}, which was revoked or destroyed; if that value \
                 has leaked, rotate the secret"
            ));
            return import_value(secret, value, session).await.map(Some);
        }
        ImportStep::Stays => return Ok(None),
        ImportStep::Record(version) => return note_deployed(secret, version, session).await.map(|()| None),
        ImportStep::Replaced(Replaced::Since(version)) => {
            format!(
                "was not changed: the file still has the value of version {version}, which has since been replaced; \
                 {rotate}"
            )
        }
        ImportStep::Replaced(Replaced::Unknown(version)) => {
            format!(
                "was not changed: version {version} was deleted, so it is unknown whether the file has changed; \
                 {rotate}"
            )
        }
        ImportStep::Empty => "was not created, because the value is empty".to_owned(),
    };
    session.output.note(&format!("{secret} {note}"));
    Ok(None)
}

/// Why the file has no value for a secret.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    Empty,
    Missing,
}

/// The secrets of the environment that keep a value which the file no longer has. An import removes nothing.
fn kept(env: &str, variables: &[Variable], existing: &[v1::Secret]) -> BTreeMap<String, Absence> {
    let has_value =
        |(name, at): &Variable| (format!("{env}.{name}"), at.value.as_ref().is_some_and(|it| !it.is_empty()));
    let in_file: BTreeMap<String, bool> = variables.iter().map(has_value).collect();
    let kept = existing.iter().filter(|secret| secret.current > 0).filter_map(|secret| {
        let is_of_other = secret.labels.get(LABEL).is_some_and(|other| !other.eq_ignore_ascii_case(env));
        match in_file.get(&secret.name) {
            Some(false) => Some((secret.name.clone(), Absence::Empty)),
            None if !is_of_other => Some((secret.name.clone(), Absence::Missing)),
            _ => None,
        }
    });
    kept.collect()
}

fn note_kept(env: &str, kept: &BTreeMap<String, Absence>, table: &mut Table, output: &Output) {
    for (secret, absence) in kept {
        let reason = match absence {
            Absence::Empty => "empty in the file",
            Absence::Missing => {
                let variable = secret.get(env.len() + 1..).unwrap_or(secret);
                table.row([variable, secret, "-", "keeps its value: it is not in the file"]);
                "not in the file"
            }
        };
        output.note(&format!(
            "{secret} is {reason}, so it keeps its value; to remove the secret, run `wardroom secret rm {secret}`"
        ));
    }
}

/// Refuses what the managers would refuse, before any secret is created.
fn check_secrets(env: &str, variables: &[Variable], problems: &mut Problems) {
    for (name, at) in variables {
        if !is_name(&format!("{env}.{name}"), 64, "-_.") {
            let text = format!(
                "{env}. followed by this variable's name is not a valid secret name; use at most 64 letters, digits, \
                 -, _ and ., and start and end with a letter or digit"
            );
            problems.refuse(&at.place, text);
        }
        if at.value.as_ref().is_some_and(|value| value.len() >= TOO_LONG) {
            problems.refuse(&at.place, "this value is too long: a secret must be smaller than 500 KiB");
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

/// Returns the step, and the services that it may restart. Refuses what the rotation would refuse. As with a stack, an
/// unchanged file does not undo a rotation or a revocation.
async fn compare(
    secret: &v1::Secret,
    value: &Zeroizing<String>,
    session: &Session,
) -> Result<(ImportStep, Vec<String>), Report> {
    let Some(plan) = rotate(&secret.name, value, true, session).await?.plan else {
        let is_recorded = last_deployed(secret).max(1) == secret.current;
        return Ok((if is_recorded { ImportStep::Stays } else { ImportStep::Record(secret.current) }, Vec::new()));
    };
    if let Some(replaced) = replaced(secret, &plan) {
        return Ok((ImportStep::Replaced(replaced), Vec::new()));
    }
    check_runnable(&plan).map_err(|report| report.after(format!("secret {}", secret.name)))?;
    let step = match restored(secret, &plan) {
        Some(number) if secret.version(number).is_some_and(|it| !it.has_value()) => ImportStep::Revive(number),
        Some(number) => ImportStep::Restore(number),
        None => ImportStep::Rotate,
    };
    let restarts = plan.steps.iter().filter(|step| step.action() == v1::PlanAction::Restart);
    let mut restarted: Vec<String> = restarts.map(|step| step.subject.clone()).collect();
    restarted.dedup();
    Ok((step, restarted))
}

/// Rotates the secret, and records which version has the file's value. Returns the index of the rotation.
async fn import_value(name: &str, value: &Zeroizing<String>, session: &Session) -> Result<u64, Report> {
    let answer = rotate(name, value, false, session).await?;
    if answer.version > 0 {
        note_deployed(name, answer.version, session).await?;
    }
    Ok(answer.index)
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
            ["f:2:1: this value is too long: a secret must be smaller than 500 KiB"]
        );
        for (env, name) in [("prod/x", "A"), ("prod", "A_"), ("prod", &"A".repeat(60))] {
            let lines = refused(env, &format!("{name}=1\n"));
            assert!(lines.len() == 1 && lines[0].contains("is not a valid secret name"), "{env} {name}: {lines:?}");
        }
    }
}
