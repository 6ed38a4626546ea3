//! `wardroom secret exposure`: prints who had a value that has leaked, and how far the leak is closed.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::Word;
use wardroom_api::v1::{self, AuditFilter, AuditRecord};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::access::history::Reader;
use wardroom_view::backups::Containing;
use wardroom_view::exposure::{self, Exposure, Holder, Leaked, Step};
use wardroom_view::members;

use crate::nouns::secret::requests::{followed, no_version, split_version};
use crate::output::columns::holder::{NOW, WHEN, WHERE, WHO};
use crate::output::{Output, Table};
use crate::session::Session;
use crate::time;
use crate::verdict::{Facts, leftovers};

#[derive(Debug, Args)]
pub struct SecretExposure {
    /// Secret name, or NAME@N for one version (default: the current version)
    #[arg(value_name = "NAME[@N]")]
    pub name: String,
    /// Write the report as Markdown to this new file (- for stdout)
    #[arg(long, value_name = "FILE|-")]
    pub report: Option<PathBuf>,
}

pub async fn run(arguments: &SecretExposure, session: &mut Session) -> Result<(), Report> {
    let (name, number) = split_version(&arguments.name)?;
    let found = session.secret(name).await;
    if let Err(report) = &found
        && report.exit != Exit::NotFound
    {
        return found.map(drop);
    }
    let view = session.view(exposure::KINDS).await?;
    let (_, records) = session.audit_records(AuditFilter::default()).await?;
    let records: Vec<&AuditRecord> = records.iter().collect();
    let versions = found.iter().flat_map(|secret| &secret.versions);
    let mut named = versions.filter(|version| version.number > 1 && version.name.eq_ignore_ascii_case(name));
    let number = named.next().filter(|_| number == 0).map_or(number, |version| version.number);
    let name = found.as_ref().map_or(name, |secret| &secret.name);
    // All facts are from the view, in which the secret may be newer.
    let Some(leaked) = Leaked::find(&view, name, number, &records) else {
        return Err(found.map_or_else(|missing| missing, |secret| no_version(&secret, number)));
    };
    let exposure = Exposure::of(&view, &leaked, &records, time::now_ms());
    let markdown = || exposure.markdown(&members::cluster_name(&view), time::now_ms());
    match &arguments.report {
        Some(path) if path.as_os_str() == "-" => session.output.text(&markdown()),
        Some(path) => {
            write_new(path, &markdown())?;
            session.output.line_or_json(&format!("saved the report to {}", path.display()), &document(&exposure))
        }
        None if session.output.is_json() => session.output.json(&document(&exposure)),
        None => print(&exposure, found.as_ref().is_ok_and(|secret| followed(secret).is_some()), &session.output),
    }
}

fn write_new(path: &Path, text: &str) -> Result<(), Report> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Report::new(Exit::Conflict, format!("{} already exists", path.display()))
            .hint("a report never overwrites a file; choose another name"),
        _ => Report::failure(format!("cannot write {}: {error}", path.display())).hint("check the directory"),
    })
}

fn print(exposure: &Exposure, has_source: bool, output: &Output) -> Result<(), Report> {
    output.line(&format!("Who had {} {}, {} (UTC):", exposure.secret, exposure.version_names(), exposure.period()))?;
    let holders = Table::of(&[WHO, WHERE, WHEN, NOW], &exposure.holders, &());
    if exposure.holders.is_empty() {
        output.line(exposure.without_holders())?;
    } else {
        output.text(&holders.render())?;
    }
    exposure.others.iter().try_for_each(|sentence| output.line(&sanitize(sentence)))?;
    output.text("\n")?;
    print_steps(exposure, output)?;
    if let Some(step) = exposure.next_step() {
        output.line(&format!("Next: {}", output.advice.complete(&step.command)))?;
        if step.is_rotation && !has_source {
            output.line("Add the new value to that command: a FILE, - to type or pipe it, or --generate 32.")?;
        }
    }
    if let Some(sql) = exposure.next_sql() {
        output.line(&format!("To do it yourself: {}", sanitize(sql)))?;
    }
    output.text("\nWhat wardroom cannot know or do:\n")?;
    exposure.limits.iter().try_for_each(|sentence| output.line(sentence))
}

fn print_steps(exposure: &Exposure, output: &Output) -> Result<(), Report> {
    let done = format!("{} of {} done", exposure.steps_done(), exposure.steps.len());
    output.text(&format!("Steps to contain the leak, {done} ({}):\n", exposure.state()))?;
    let mut steps = Table::without_headings();
    for step in &exposure.steps {
        steps.row([if step.is_done { "done" } else { "open" }, step.goal.text(), &step.proof]);
    }
    output.text(&steps.render())
}

fn steps_json(exposure: &Exposure) -> Value {
    let step = |step: &Step| {
        let Step { goal, is_done, proof, command, sql, .. } = step;
        json!({ "goal": goal.text(), "done": is_done, "proof": proof, "command": command, "sql": sql })
    };
    exposure.steps.iter().map(step).collect()
}

fn document(exposure: &Exposure) -> Value {
    let holder = |holder: &Holder| {
        json!({
            "name": holder.name,
            "runner": holder.is_runner,
            "tasks": holder.tasks,
            "hostnames": holder.hostnames,
            "from": time::rfc3339(holder.from_ms),
            "until": holder.until_ms().map(time::rfc3339),
            "erased": holder.is_erased(),
            "remaining": holder.remaining,
        })
    };
    let machine = |machine: &v1::SuspectMachine| json!({ "hostname": machine.hostname, "place": machine.place });
    json!({
        "secret": exposure.secret,
        "versions": exposure.versions,
        "created": time::rfc3339(exposure.created_at_ms),
        "destroyed": exposure.destroyed_at_ms.map(time::rfc3339),
        "closed": exposure.is_closed(),
        "holders": exposure.holders.iter().map(holder).collect::<Value>(),
        "readers": exposure.readers.iter().map(reader).collect::<Value>(),
        "backups": exposure.backups.iter().map(backup).collect::<Value>(),
        "suspect_machines": exposure.machines.iter().map(machine).collect::<Value>(),
        "others": exposure.others,
        "steps": steps_json(exposure),
        "limits": exposure.limits,
    })
}

pub fn reader(reader: &Reader) -> Value {
    json!({
        "name": reader.name,
        "role": reader.role.word(),
        "team": reader.team,
        "why": reader.why,
        "from": time::rfc3339(reader.time.from_ms),
        "until": reader.time.end_ms().map(time::rfc3339),
        "former": reader.is_former,
    })
}

fn backup(backup: &Containing) -> Value {
    json!({
        "at": time::rfc3339(backup.at_ms),
        "place": backup.place,
        "by": backup.by,
        "scheduled": backup.is_scheduled,
        "removed": backup.is_removed,
    })
}

/// Adds the backups that contain an erased version, or any with 0, to the document of a change. If its secret has
/// credentials, also prints their steps and adds them.
pub(super) fn report_erased(
    facts: &Facts<'_>,
    secret: &v1::Secret,
    version: u32,
    document: &mut Value,
    output: &Output,
) -> Result<(), Report> {
    document["backups"] = match leftovers::backups(facts, &secret.id, version) {
        Ok(found) => found.iter().map(backup).collect(),
        Err(_unknown) => Value::Null,
    };
    let issues_logins = followed(secret).is_some_and(|follow| follow.every_ms == 0);
    if secret.credentials.is_empty() && secret.retire_hook.is_none() && !issues_logins {
        return Ok(());
    }
    document["steps"] = Value::Null;
    let Ok(records) = facts.records else { return Ok(()) };
    let Some(leaked) = Leaked::find(facts.view, &secret.name, version, records) else { return Ok(()) };
    let exposure = Exposure::of(facts.view, &leaked, records, facts.now_ms);
    document["steps"] = steps_json(&exposure);
    if output.is_json() || exposure.credentials.is_empty() { Ok(()) } else { print_steps(&exposure, output) }
}
