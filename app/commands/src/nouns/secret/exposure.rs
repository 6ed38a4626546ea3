//! `wardroom secret exposure`: shows who had access to a leaked value, and which steps remain to contain the leak.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::v1::{self, AuditFilter, AuditRecord};
use wardroom_api::{Labeled, VersionScope};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::access::history::Reader;
use wardroom_view::backups::BackupWithValue;
use wardroom_view::exposure::{self, Exposure, Holder, LeakedVersion, Step};
use wardroom_view::members;

use crate::nouns::secret::requests::{external_source_settings, missing_version_error, split_version};
use crate::output::columns::holder::{NOW, WHEN, WHERE, WHO};
use crate::output::{Output, Table};
use crate::session::Session;
use crate::time;
use crate::verdict::{VerdictInputs, leftovers};
use wardroom_view::advice::how_to_supply_value;

#[derive(Debug, Args)]
pub struct SecretExposure {
    /// Secret name, or NAME@N for one version (default: the current version)
    #[arg(value_name = "NAME[@N]")]
    pub name: String,
    /// Write the report as Markdown to this new file (- for stdout)
    #[arg(long, value_name = "FILE|-")]
    pub report: Option<PathBuf>,
}

/// `secret exposure`: reports who had access to one version of a secret, as text, as JSON or as a Markdown file.
pub async fn run(arguments: &SecretExposure, session: &mut Session) -> Result<(), Report> {
    let (name, version) = split_version(&arguments.name)?;
    // No view lists the credentials of sources, so they would look like a removed secret.
    if name.starts_with(wardroom_api::SOURCE) {
        return Err(Report::usage(format!("{name} names the credentials of a source, which have no report"))
            .hint("if they have leaked, change them at the source, and add the source again with --replace"));
    }
    // A missing secret is not an error yet, because the audit log may still describe a secret that was removed.
    let lookup = match session.secret(name).await {
        Err(report) if report.exit != Exit::NotFound => return Err(report),
        lookup => lookup,
    };
    let mut view = session.view(exposure::KINDS).await?;
    crate::follow::change::add_managers(&mut view, session).await?;
    let (_, records) = session.audit_records(AuditFilter::default()).await?;
    let records: Vec<&AuditRecord> = records.iter().collect();

    // Without `@N`, the name may be that of a version. If not, the number is 0, which selects the current version.
    let number = version.to_proto();
    let (name, number) = match &lookup {
        Ok(secret) if version == VersionScope::All => {
            (secret.name.as_str(), later_version_named(secret, name).unwrap_or(0))
        }
        Ok(secret) => (secret.name.as_str(), number),
        Err(_) => (name, number),
    };
    // Look the secret up again in the view, which may be newer than the result of the lookup above.
    let Some(leaked) = LeakedVersion::find(&view, name, number, &records) else {
        // If the secret itself is missing, report that instead of the missing version.
        let secret = lookup?;
        return Err(missing_version_error(&secret, number));
    };
    let exposure = Exposure::analyze(&view, &leaked, &records, time::now_ms());

    if let Some(path) = &arguments.report {
        let markdown = exposure.to_markdown(&members::cluster_name(&view), time::now_ms());
        if path.as_os_str() == "-" {
            return session.output.text(&markdown);
        }
        write_new_file(path, &markdown)?;
        return session.output.line_or_json(&format!("saved the report to {}", path.display()), &document(&exposure));
    }
    if session.output.is_json() {
        return session.output.json(&document(&exposure));
    }
    let value_advice = lookup.as_ref().ok().and_then(how_to_supply_value);
    print(&exposure, value_advice.as_deref(), &session.output)
}

/// If `name` is the name of one of the secret's versions, such as `db_v2`, returns that version's number. Version 1
/// doesn't count, because it has the same name as the secret itself.
fn later_version_named(secret: &v1::Secret, name: &str) -> Option<u32> {
    let version =
        secret.versions.iter().find(|version| version.number > 1 && version.name.eq_ignore_ascii_case(name))?;
    Some(version.number)
}

fn write_new_file(path: &Path, text: &str) -> Result<(), Report> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Report::new(Exit::Conflict, format!("{} already exists", path.display()))
            .hint("a report never overwrites a file; choose another name"),
        _ => Report::failure(format!("cannot write {}: {error}", path.display())).hint("check the directory"),
    })
}

/// Prints the exposure report as text. `value_advice` says how to supply a new value, if a rotation needs one.
fn print(exposure: &Exposure, value_advice: Option<&str>, output: &Output) -> Result<(), Report> {
    output.line(&format!(
        "Who had {} {}, {} (UTC):",
        exposure.secret_name,
        exposure.version_names(),
        exposure.describe_period()
    ))?;
    let holders = Table::of(&[WHO, WHERE, WHEN, NOW], &exposure.holders, &());
    if exposure.holders.is_empty() {
        output.line(exposure.no_holders_text())?;
    } else {
        output.text(&holders.render())?;
    }
    for sentence in &exposure.other_exposure {
        output.line(&sanitize(sentence))?;
    }

    output.text("\n")?;
    print_steps(exposure, output)?;
    if let Some(step) = exposure.next_step() {
        output.line(&format!("Next: {}", output.advice.add_cluster_options(&step.command)))?;
        if step.is_write_off {
            output.line("      but only once you have ended or restarted its readers; wardroom cannot check that")?;
        }
        if let Some(how) = value_advice.filter(|_| step.is_rotation) {
            output.line(&format!("      {}", sanitize(how)))?;
        }
    }
    if let Some(sql) = exposure.next_sql() {
        output.line(&format!("To do it yourself: {}", sanitize(sql)))?;
    }

    output.text("\nWhat wardroom cannot know or do:\n")?;
    exposure.limitations.iter().try_for_each(|sentence| output.line(sentence))
}

/// Prints the steps to contain the leak, each marked as done, open or unknown.
fn print_steps(exposure: &Exposure, output: &Output) -> Result<(), Report> {
    let progress = format!("{} of {} done", exposure.steps_done(), exposure.steps.len());
    output.text(&format!("Steps to contain the leak, {progress} ({}):\n", exposure.describe_state()))?;
    let mut steps = Table::without_headings();
    for step in &exposure.steps {
        steps.row([step.state(), step.goal.text(), &step.detail]);
    }
    output.text(&steps.render())
}

fn steps_json(exposure: &Exposure) -> Value {
    exposure.steps.iter().map(step_json).collect()
}

fn step_json(step: &Step) -> Value {
    let Step { goal, evidence, detail, command, sql, .. } = step;
    json!({
        "goal": goal.text(), "done": step.is_done(), "evidence": evidence.text(), "proof": detail, "command": command,
        "sql": sql,
    })
}

fn holder_json(holder: &Holder) -> Value {
    json!({
        "name": holder.name,
        "runner": holder.is_runner,
        "tasks": holder.tasks,
        "hostnames": holder.hostnames,
        "from": time::rfc3339(holder.from_ms),
        "until": holder.until_ms().map(time::rfc3339),
        "erased": holder.is_erased(),
        "remaining": holder.remaining_file_hosts,
    })
}

fn machine_json(machine: &v1::SuspectMachine) -> Value {
    json!({ "hostname": machine.hostname, "place": machine.location })
}

fn document(exposure: &Exposure) -> Value {
    json!({
        "secret": exposure.secret_name,
        "versions": exposure.versions,
        "created": time::rfc3339(exposure.created_at_ms),
        "destroyed": exposure.destroyed_at_ms.map(time::rfc3339),
        "closed": exposure.is_closed(),
        "holders": exposure.holders.iter().map(holder_json).collect::<Value>(),
        "readers": exposure.readers.iter().map(reader_json).collect::<Value>(),
        "backups": exposure.backups.iter().map(backup_json).collect::<Value>(),
        "suspect_machines": exposure.suspect_machines.iter().map(machine_json).collect::<Value>(),
        "others": exposure.other_exposure,
        "steps": steps_json(exposure),
        "limits": exposure.limitations,
    })
}

pub fn reader_json(reader: &Reader) -> Value {
    json!({
        "name": reader.name,
        "role": reader.role.label(),
        "team": reader.team,
        "why": reader.reason,
        "from": time::rfc3339(reader.span.from_ms),
        "until": reader.span.end_ms().map(time::rfc3339),
        "former": reader.is_former,
    })
}

fn backup_json(backup: &BackupWithValue) -> Value {
    json!({
        "at": time::rfc3339(backup.at_ms),
        "place": backup.location.as_ref().map_or_default(ToString::to_string),
        "by": backup.created_by,
        "scheduled": backup.is_scheduled,
        "removed": backup.is_removed,
    })
}

/// Completes the JSON `document` of a revocation or rotation with the backups that still contain the erased value.
///
/// If the secret's values are credentials for another system, such as a database, erasing them isn't enough. In that
/// case, this also adds the steps to contain a leak to the document, and prints them.
pub(super) fn report_backups_and_leak_steps(
    inputs: &VerdictInputs<'_>,
    secret: &v1::Secret,
    version: VersionScope,
    document: &mut Value,
    output: &Output,
) -> Result<(), Report> {
    document["backups"] = match leftovers::affected_backups(inputs, &secret.id, version) {
        Ok(backups) => backups.iter().map(backup_json).collect(),
        Err(_unknown) => Value::Null,
    };

    // An `every_ms` of 0 means that the source isn't polled. Such a source, like a database, creates a new credential
    // on request.
    let source_creates_values = external_source_settings(secret).is_some_and(|follow| follow.every_ms == 0);
    let has_credentials = !secret.credentials.is_empty() || secret.retire_hook.is_some() || source_creates_values;
    if !has_credentials {
        return Ok(());
    }

    // The steps stay null if we can't work them out.
    document["steps"] = Value::Null;
    let Ok(records) = inputs.records else { return Ok(()) };
    // If all versions were erased, the steps are those for the last version.
    let Some(leaked) = LeakedVersion::find(inputs.view, &secret.name, version.to_proto(), records) else {
        return Ok(());
    };
    let exposure = Exposure::analyze(inputs.view, &leaked, records, inputs.now_ms);
    document["steps"] = steps_json(&exposure);
    if !output.is_json() && !exposure.credentials.is_empty() {
        print_steps(&exposure, output)?;
    }
    Ok(())
}
