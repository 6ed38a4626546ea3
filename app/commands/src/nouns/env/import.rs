//! `wardroom env import`: creates or rotates a secret for each variable of a `.env` file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use clap::ValueEnum;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_docker::earlier_values::{Replaced, last_deployed_version, reason_to_skip_deployment, restored_version};
use wardroom_report::{Exit, Report};
use wardroom_scan::GitStatus;
use wardroom_spec::compose::dotenv::{self, DollarMode, Variable};
use wardroom_spec::compose::{Problems, is_valid_name};
use zeroize::Zeroizing;

use super::{LABEL, read_env_file};
use crate::batch;
use crate::follow::change::wait_for_rotations;
use crate::nouns::stack::compare::check_recreated_secrets;
use crate::nouns::stack::record_deployed_version;
use crate::output::Ask;
use crate::output::Plan;
use crate::output::{Output, Table};
use crate::output::{check_runnable, warn_about_value};
use crate::secret_value::{VALUE_SIZE_LIMIT, placeholder_note};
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
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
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
    /// The variable has the same value as an earlier version of its secret, which has this number.
    Restore(u32),
    /// The variable has the same value as an earlier version of its secret, which has this number and was revoked or
    /// destroyed.
    RestoreDestroyed(u32),
    /// The secret was rotated or revoked since the last import, so the file's value is not imported.
    KeepNewer(Replaced),
    /// The secret already has the file's value.
    Unchanged,
    /// The secret's current version, which has this number, already has the variable's value, but wasn't created by an
    /// import. We only set the label that marks this version as imported.
    LabelAsImported(u32),
    /// The variable is empty in the file, so it is skipped.
    Empty,
}

impl ImportStep {
    fn action(self) -> PlanAction {
        match self {
            Self::Create => PlanAction::Create,
            Self::Rotate | Self::Restore(_) | Self::RestoreDestroyed(_) => PlanAction::Swap,
            Self::KeepNewer(_) | Self::Unchanged | Self::LabelAsImported(_) | Self::Empty => PlanAction::Keep,
        }
    }

    /// Describes the step for the plan. `keeps_value` says that the variable is empty in the file while its secret
    /// already has a value, which the import leaves alone.
    fn description(self, keeps_value: bool) -> &'static str {
        match self {
            Self::Create => "new",
            Self::Rotate => "another value",
            Self::Restore(_) => "an earlier value again",
            Self::RestoreDestroyed(_) => "a revoked or destroyed value again",
            Self::KeepNewer(_) => "stays: it was rotated or revoked since the last import",
            Self::Unchanged | Self::LabelAsImported(_) => "unchanged",
            Self::Empty if keeps_value => "keeps its value: it is empty in the file",
            Self::Empty => "skipped: the value is empty",
        }
    }
}

/// A variable of the `.env` file, and what `env import` does with it.
struct PlannedImport {
    secret: String,
    value: Zeroizing<String>,
    step: ImportStep,
}

/// `env import`: works out what to do with each variable of the file, asks for confirmation, and then creates or
/// rotates the secrets. A variable `VAR` becomes the secret `NAME.VAR`.
pub async fn run(import: &EnvImport, session: &mut Session) -> Result<(), Report> {
    let mut problems = Problems::default();
    let (file, bytes) = read_env_file(&import.file, &session.input)?;
    let variables = parse_variables(import, &file, &bytes, &mut problems);
    for warning in problems.warnings() {
        session.output.note(&warning);
    }
    problems.check_with_heading("cannot import the file")?;
    if variables.is_empty() {
        return Err(Report::usage(format!("{file} contains no variables"))
            .hint("check that it is the right file, and that the command that generates it did not fail"));
    }
    session.check_confirmable()?;
    warn_unless_ignored(&import.file, &session.output);

    let existing = session.secrets_with_prefix(&format!("{}.", import.name)).await?;
    let absent = absent_from_file(&import.name, &variables, &existing);
    let existing: BTreeMap<String, v1::Secret> =
        existing.into_iter().map(|secret| (secret.name.clone(), secret)).collect();
    check_case_conflicts(&import.name, &variables, &existing)?;

    let mut table = Table::new(&["VARIABLE", "SECRET", "BYTES", "STATE"]);
    let mut plan = Plan::new(format!("Import the environment {}", import.name), "import it", &import.name);
    let mut steps = Vec::new();
    for (name, entry) in variables {
        let value = entry.value.unwrap_or_default();
        let secret = format!("{}.{name}", import.name);
        let (step, effects) = choose_step(existing.get(&secret), &value, session).await?;
        let keeps_value = absent.contains_key(&secret);
        let mut state = step.description(keeps_value).to_owned();
        for effect in effects {
            state = format!("{state}; {effect}");
        }
        table.row([&name, &secret, &value.len().to_string(), &state]);
        plan.step(step.action(), &secret, state);
        steps.push(PlannedImport { secret, value, step });
    }

    note_placeholders(&steps, &session.output);
    let creations = steps.iter().filter(|planned| planned.step == ImportStep::Create);
    let new_names: Vec<&str> = creations.map(|planned| planned.secret.as_str()).collect();
    session.check_new_secrets(new_names.iter().copied()).await?;
    check_recreated_secrets(&new_names, &format!("{LABEL}={}", import.name), session).await?;
    note_absent(&import.name, &absent, &mut table, &session.output);
    plan.listing = Some(table.into());
    if !session.approve_plan(Ask::Always, plan).await? {
        return Ok(());
    }

    // `note_absent` has already reported each empty variable whose secret keeps its value. Drop those steps, so that we
    // don't report them again.
    steps.retain(|planned| !(planned.step == ImportStep::Empty && absent.contains_key(&planned.secret)));
    import_all(import, steps, session).await?;
    session.output.done(format!("imported environment {}", import.name));
    Ok(())
}

/// Parses a `.env` file, and adds a problem for each variable that cannot become a secret.
fn parse_variables(import: &EnvImport, file: &str, bytes: &[u8], problems: &mut Problems) -> Vec<Variable> {
    let dollar = match import.dollar {
        None => DollarMode::Refuse,
        Some(DollarChoice::Literal) => DollarMode::Literal,
        Some(DollarChoice::Expand) => DollarMode::Expand(&|name| std::env::var(name).ok()),
    };
    let variables = dotenv::parse_decrypted(file, bytes, dollar, problems);

    for (_, entry) in variables.iter().filter(|(_, entry)| entry.value.is_none()) {
        // The message does not quote the line, because it may be a part of a private key.
        problems.refuse(&entry.location, "this line has no value; use NAME=value, and put multi-line values in quotes");
    }
    check_names_and_sizes(&import.name, &variables, problems);
    merge_spellings(variables, problems)
}

/// Names are case-insensitive, so `http_proxy` and `HTTP_PROXY` are one secret. It gets the name in lower case, for
/// which `run --env-prefix` sets both variables.
fn merge_spellings(mut variables: Vec<Variable>, problems: &mut Problems) -> Vec<Variable> {
    let mut by_lowercase_name: BTreeMap<String, &Variable> = BTreeMap::new();
    let mut dropped = BTreeSet::new();
    for variable @ (name, entry) in &variables {
        let Some((other, other_entry)) = by_lowercase_name.insert(name.to_ascii_lowercase(), variable) else {
            continue;
        };
        let (uppercase, kept) = (name.min(other), name.max(other));
        if entry.value == other_entry.value && *uppercase == name.to_ascii_uppercase() {
            problems.warn(&entry.location, format!("{uppercase} has the same value as {kept}, so they are one secret"));
            dropped.insert(uppercase.clone());
        } else {
            let cause = "because names are case-insensitive; remove one of them";
            problems.refuse(&entry.location, format!("{name} and {other} would be the same secret, {cause}"));
        }
    }
    variables.retain(|(name, _)| !dropped.contains(name));
    variables
}

/// Fails if the name of a new secret differs only in case from the name of an existing one.
fn check_case_conflicts(
    env: &str,
    variables: &[Variable],
    existing: &BTreeMap<String, v1::Secret>,
) -> Result<(), Report> {
    let by_lowercase_name: BTreeMap<String, &String> =
        existing.keys().map(|name| (name.to_ascii_lowercase(), name)).collect();
    for (name, _) in variables {
        let secret = format!("{env}.{name}");
        if !existing.contains_key(&secret)
            && let Some(other) = by_lowercase_name.get(&secret.to_ascii_lowercase())
        {
            return Err(Report::new(Exit::Conflict, format!("{secret} would be the same secret as {other}"))
                .hint("names are case-insensitive: use the existing spelling, or remove the existing secret"));
        }
    }
    Ok(())
}

/// Carries out all steps, even if some of them fail, waits for their rotations, and returns the errors together.
async fn import_all(import: &EnvImport, steps: Vec<PlannedImport>, session: &mut Session) -> Result<(), Report> {
    let mut errors = Vec::new();
    let mut rotations = 0_usize;
    let mut started = Vec::new();
    for PlannedImport { secret, value, step } in steps {
        match import_one(&import.name, &secret, &value, step, &mut started, session).await {
            Ok(Some(index)) => {
                if step == ImportStep::Rotate {
                    rotations += 1;
                }
                session.output.line_or_json(&secret, &json!({ "name": secret, "index": index }))?;
            }
            Ok(None) => {}
            Err(report) => errors.push(report),
        }
    }

    if session.waits(import.detach)
        && let Err(report) = wait_for_rotations(&started, session).await
    {
        errors.push(report);
        return batch::combine_errors(errors);
    }
    // Someone who imports the wrong file would overwrite real values. Without this note, the output would look just
    // like that of a harmless first import.
    if rotations > 0 {
        let note = format!(
            "{rotations} of these had another value; `wardroom secret rollback NAME` returns to it unless it is retired"
        );
        session.output.note(&note);
    }
    batch::combine_errors(errors)
}

/// Prints a note for each value to be stored that looks like a placeholder.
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

/// Carries out the step for one variable. Returns the Raft index of the change if a value was stored.
async fn import_one(
    env: &str,
    secret: &str,
    value: &Zeroizing<String>,
    step: ImportStep,
    started: &mut Vec<v1::RotateSecretResponse>,
    session: &mut Session,
) -> Result<Option<u64>, Report> {
    let fix = format!(
        "unless the file's value has leaked, you can type only that value into `wardroom secret rotate {secret} -`"
    );
    let note = match step {
        ImportStep::Create => return create(env, secret, value, session).await.map(Some),
        ImportStep::Rotate => return import_value(secret, value, started, session).await.map(Some),
        ImportStep::Restore(version) => {
            session.output.note(&format!("{secret} is set back to the value of version {version}"));
            return import_value(secret, value, started, session).await.map(Some);
        }
        ImportStep::RestoreDestroyed(version) => {
            session.output.warn(&format!(
                "{secret} is set back to the value of version {version}, which was revoked or destroyed; if that value \
                 has leaked, rotate the secret"
            ));
            return import_value(secret, value, started, session).await.map(Some);
        }
        ImportStep::Unchanged => return Ok(None),
        ImportStep::LabelAsImported(version) => {
            return record_deployed_version(secret, version, session).await.map(|()| None);
        }
        ImportStep::KeepNewer(Replaced::Since(version)) => {
            format!(
                "was not changed: the file still has the value of version {version}, which has since been replaced; \
                 {fix}"
            )
        }
        ImportStep::KeepNewer(Replaced::Unknown(version)) => {
            let cause = format!("version {version} was deleted, so it is unknown whether the file has changed");
            return Err(Report::new(Exit::Conflict, format!("{secret} was not changed: {cause}"))
                .hint(format!("remove the variable from the file, or {fix}")));
        }
        ImportStep::Empty => "was not created, because the value is empty".to_owned(),
    };
    session.output.note(&format!("{secret} {note}"));
    Ok(None)
}

/// Why the `.env` file has no value for an existing secret: the variable is empty, or isn't in the file at all.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    Empty,
    Missing,
}

/// Finds the environment's secrets that have a value, but are empty or missing in the file. They keep their values,
/// because an import never removes a secret.
fn absent_from_file(env: &str, variables: &[Variable], existing: &[v1::Secret]) -> BTreeMap<String, Absence> {
    let mut has_value_in_file = BTreeMap::new();
    for (name, entry) in variables {
        let has_value = entry.value.as_ref().is_some_and(|value| !value.is_empty());
        has_value_in_file.insert(format!("{env}.{name}"), has_value);
    }

    let mut absent = BTreeMap::new();
    for secret in existing.iter().filter(|secret| secret.current > 0) {
        // The secrets of an environment `prod.eu` also start with `prod.`, but don't belong to `prod`. Only their label
        // tells us which environment they are in.
        let is_in_other_env = secret.labels.get(LABEL).is_some_and(|other| !other.eq_ignore_ascii_case(env));
        let absence = match has_value_in_file.get(&secret.name) {
            Some(false) => Absence::Empty,
            None if !is_in_other_env => Absence::Missing,
            _ => continue,
        };
        absent.insert(secret.name.clone(), absence);
    }
    absent
}

/// Prints a note for each existing secret that keeps its value because the file has none for it. If the variable isn't
/// in the file at all, also adds a row for it to `table`.
fn note_absent(env: &str, absent: &BTreeMap<String, Absence>, table: &mut Table, output: &Output) {
    for (secret, absence) in absent {
        let reason = match absence {
            Absence::Empty => "empty in the file",
            Absence::Missing => {
                // The secret is named `ENV.VARIABLE`.
                let variable = secret.get(env.len() + ".".len()..).unwrap_or(secret);
                table.row([variable, secret, "-", "keeps its value: it is not in the file"]);
                "not in the file"
            }
        };
        output.note(&format!(
            "{secret} is {reason}, so it keeps its value; to remove the secret, run `wardroom secret rm {secret}`"
        ));
    }
}

/// Adds a problem for each name or value that the managers would refuse, so that the import fails before it begins.
fn check_names_and_sizes(env: &str, variables: &[Variable], problems: &mut Problems) {
    const NAME_LENGTH_MAX: usize = 64;
    for (name, entry) in variables {
        if !is_valid_name(&format!("{env}.{name}"), NAME_LENGTH_MAX, "-_.") {
            let text = format!(
                "{env}. followed by this variable's name is not a valid secret name; use at most 64 letters, digits, \
                 -, _ and ., and start and end with a letter or digit"
            );
            problems.refuse(&entry.location, text);
        }
        if entry.value.as_ref().is_some_and(|value| value.len() >= VALUE_SIZE_LIMIT) {
            problems.refuse(&entry.location, "this value is too long: a secret must be smaller than 500 KiB");
        }
    }
}

fn to_request_value(value: &Zeroizing<String>) -> v1::Value {
    v1::Value::from_bytes(value.as_bytes().to_vec())
}

/// Creates a secret that is labeled as part of the environment `env`. Returns the Raft index of the change.
async fn create(env: &str, name: &str, value: &Zeroizing<String>, session: &Session) -> Result<u64, Report> {
    let message = v1::CreateSecretRequest {
        name: name.to_owned(),
        value: Some(to_request_value(value)),
        labels: [(LABEL.to_owned(), env.to_owned())].into(),
        ..Default::default()
    };
    Ok(session.call(message).await?.index)
}

/// Decides what to do with a variable that has `value` in the file. `existing` is the variable's secret, if there is
/// one already. Also returns what the step may do to services. Fails if the managers would refuse the rotation.
///
/// If the secret was rotated or revoked after the last import, and the file hasn't changed, we leave the secret alone.
/// Otherwise importing the same file again would undo that rotation or revocation.
async fn choose_step(
    existing: Option<&v1::Secret>,
    value: &Zeroizing<String>,
    session: &Session,
) -> Result<(ImportStep, Vec<String>), Report> {
    if value.is_empty() {
        return Ok((ImportStep::Empty, Vec::new()));
    }
    let Some(secret) = existing else { return Ok((ImportStep::Create, Vec::new())) };

    let request = v1::RotateSecretRequest { plan_only: true, ..rotate_request(&secret.name, value) };
    let Some(plan) = session.call(request).await?.plan else {
        // The secret already has this value. If no version was recorded yet, version 1 counts as the imported one.
        let is_recorded = last_deployed_version(secret).max(1) == secret.current;
        let step = if is_recorded { ImportStep::Unchanged } else { ImportStep::LabelAsImported(secret.current) };
        return Ok((step, Vec::new()));
    };
    if let Some(replaced) = reason_to_skip_deployment(secret, &plan) {
        return Ok((ImportStep::KeepNewer(replaced), Vec::new()));
    }
    let subject = format!("secret {}", secret.name);
    check_runnable(&plan).map_err(|report| report.with_context(&subject))?;
    warn_about_value(&subject, &plan, &session.output);

    let step = match restored_version(secret, &plan) {
        Some(number) if secret.version(number).is_some_and(|version| !version.has_value()) => {
            ImportStep::RestoreDestroyed(number)
        }
        Some(number) => ImportStep::Restore(number),
        None => ImportStep::Rotate,
    };
    let restarts = plan.steps.iter().filter(|step| step.action() == v1::PlanAction::Restart);
    let mut restarted_services: Vec<String> = restarts.map(|step| step.subject.clone()).collect();
    restarted_services.dedup();
    let restarts = (!restarted_services.is_empty()).then(|| format!("may restart {}", restarted_services.join(", ")));
    Ok((step, restarts.into_iter().chain(plan.outages()).collect()))
}

/// Rotates the secret to the file's value, and records the new version as the one that came from the file. Returns the
/// Raft index of the rotation, and adds the rotation to `started`.
async fn import_value(
    name: &str,
    value: &Zeroizing<String>,
    started: &mut Vec<v1::RotateSecretResponse>,
    session: &Session,
) -> Result<u64, Report> {
    let answer = session.call(rotate_request(name, value)).await?;
    let has_created_version = answer.version > 0;
    if has_created_version {
        record_deployed_version(name, answer.version, session).await?;
    }
    let index = answer.index;
    started.push(answer);
    Ok(index)
}

/// Builds the request for a new version. If the secret already has this value, the request changes nothing, and its
/// answer has no plan.
fn rotate_request(name: &str, value: &Zeroizing<String>) -> v1::RotateSecretRequest {
    v1::RotateSecretRequest {
        reference: name.to_owned(),
        value: Some(to_request_value(value)),
        if_changed: true,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_without_a_value_in_the_file_are_kept() {
        let variables = dotenv::parse("f", b"A=1\nB=\nNEW=\n", DollarMode::Literal, &mut Problems::default());
        let secret = |(name, env, current): (&str, &str, u32)| v1::Secret {
            name: name.into(),
            current,
            labels: [(LABEL.to_owned(), env.to_owned())].into(),
            ..Default::default()
        };
        let there = [("m.A", "m", 1), ("m.B", "m", 1), ("m.C", "m", 2), ("m.REVOKED", "m", 0), ("m.eu.D", "m.eu", 1)];
        let expected = [("m.B".to_owned(), Absence::Empty), ("m.C".to_owned(), Absence::Missing)];
        assert_eq!(absent_from_file("m", &variables, &there.map(secret)), expected.into());
    }

    #[test]
    fn what_no_secret_can_be_is_refused_with_its_line() {
        let refused = |env: &str, text: &str| {
            let mut problems = Problems::default();
            let variables = dotenv::parse("f", text.as_bytes(), DollarMode::Literal, &mut problems);
            check_names_and_sizes(env, &variables, &mut problems);
            problems.all_error_lines()
        };
        let long = |bytes| format!("A=1\nB={}\n", "x".repeat(bytes));
        assert_eq!(refused("prod", &long(VALUE_SIZE_LIMIT - 1)), [""; 0]);
        assert_eq!(
            refused("prod", &long(VALUE_SIZE_LIMIT)),
            ["f:2:1: this value is too long: a secret must be smaller than 500 KiB"]
        );
        for (env, name) in [("prod/x", "A"), ("prod", "A_"), ("prod", &"A".repeat(60))] {
            let lines = refused(env, &format!("{name}=1\n"));
            assert!(lines.len() == 1 && lines[0].contains("is not a valid secret name"), "{env} {name}: {lines:?}");
        }
    }
}
