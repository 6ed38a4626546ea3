//! `wardroom source import`: creates a secret for every value below a path. For an entry with several fields, each
//! field becomes a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Follow, schedule};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::duration;
use wardroom_spec::duration::millis;

use super::{call_test, test_request};
use crate::batch;
use crate::output::Ask;
use crate::output::Plan;
use crate::output::Table;
use crate::session::Session;

#[derive(Debug, Args)]
pub struct SourceImport {
    /// Source and path to import the values from
    #[arg(value_name = "SOURCE:PREFIX")]
    pub from: String,
    /// Add this prefix to the secret names
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Set how often the source is checked
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub check_every: Option<Duration>,
}

/// A limit that detects a wrong prefix. The managers do not list more values either.
const VALUES_MAX: usize = 1_000;

pub async fn run(import: &SourceImport, session: &mut Session) -> Result<(), Report> {
    let Some((_, prefix)) = import.from.split_once(':') else {
        return Err(Report::usage(format!("{} has no path", sanitize(&import.from))).hint("use SOURCE:PREFIX"));
    };
    session.check_confirmable()?;
    let list = v1::TestSourceRequest { list: true, ..test_request(&import.from) };
    let mut places = call_test(list, session).await?.places;
    if places.is_empty() {
        places.push(single(&import.from, session).await?);
    }
    if places.len() > VALUES_MAX {
        return Err(Report::failure(format!(
            "there are more than {VALUES_MAX} values under {}",
            sanitize(&import.from)
        ))
        .hint("use a longer prefix, and import the values in several parts"));
    }
    let secrets = session.secrets().await?;
    let followed = secrets.iter().filter_map(crate::nouns::secret::requests::followed);
    let followed: BTreeSet<String> = followed.map(|follow| follow.from.clone()).collect();
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    let mut missed = Vec::new();
    let mut unread = Vec::new();
    for place in &places {
        let read = match call_test(test_request(place), session).await {
            Ok(read) => read,
            Err(mut report) if concerns_value(&report) => {
                // Skips only this entry, unless the source itself fails.
                let source = place.split(':').next().unwrap_or_default();
                call_test(test_request(source), session).await?;
                let reason = format!("cannot be read: {}", sanitize(&report.message));
                report.message = format!("{place} {reason}");
                unread.push((place, reason));
                missed.push(report);
                continue;
            }
            Err(report) => return Err(report),
        };
        let fields: Vec<Option<&String>> = match read.fields.as_slice() {
            [] => vec![None],
            fields => fields.iter().map(Some).collect(),
        };
        for field in fields {
            let below = place.split_once(':').map_or("", |(_, path)| path);
            let below = below.trim_start_matches('/');
            // AWS lists `production/db` for the prefix `prod`, although the path differs.
            let rest = below.strip_prefix(prefix.trim_matches('/'));
            let is_cut =
                |rest: &&str| prefix.ends_with(char::is_alphanumeric) && rest.starts_with(char::is_alphanumeric);
            let rest = rest.filter(|rest| !is_cut(rest));
            let below = match rest {
                // A value without fields is named after the last part of its path.
                Some("") if field.is_none() => below.rsplit('/').next().unwrap_or(below),
                rest => rest.unwrap_or(below),
            };
            let name = name(&import.prefix, below, field.map_or("", String::as_str));
            let from = field.map_or_else(|| place.clone(), |field| format!("{place}#{field}"));
            if let Some(other) = found.insert(name.clone(), from.clone()) {
                // The secret for one of the two values exists already.
                if followed.contains(&other) {
                    continue;
                }
                if followed.contains(&from) {
                    found.insert(name, other);
                    continue;
                }
                return Err(Report::failure(format!("{other} and {from} would both be named {name}"))
                    .hint("create one of them manually with `wardroom secret create NAME --from SOURCE:PATH`"));
            }
        }
    }
    let present: Vec<String> = secrets.into_iter().map(|secret| secret.name).collect();
    let exists = |name: &str| present.iter().any(|existing| existing.eq_ignore_ascii_case(name));
    let mut table = Table::new(&["SECRET", "FROM", "STATE"]);
    let mut plan = Plan::new(format!("Import from {}", import.from), "import it", &import.from);
    for (name, from) in &found {
        let (action, state) =
            if exists(name) { (PlanAction::Keep, "exists already") } else { (PlanAction::Create, "new") };
        table.row([name.as_str(), from, state]);
        plan.step(action, name, if exists(name) { state.to_owned() } else { format!("synced from {from}") });
    }
    for (place, reason) in &unread {
        table.row(["-", place, reason]);
    }
    plan.listing = Some(table.into());
    if !session.approve_plan(Ask::Always, plan).await? {
        let new = found.keys().map(String::as_str).filter(|name| !exists(name));
        missed.extend(session.check_new_secrets(new).await.err());
        return batch::combine_errors(missed);
    }
    for (name, from) in found.iter().filter(|(name, _)| !exists(name)) {
        match create(name, from, import, session).await {
            Ok(index) => session.output.line_or_json(name, &json!({ "name": name, "from": from, "index": index }))?,
            Err(report) => missed.push(report),
        }
    }
    batch::combine_errors(missed)?;
    session.output.done(format!("imported {}", import.from));
    Ok(())
}

/// Whether the source has answered that it cannot return this value.
fn concerns_value(report: &Report) -> bool {
    matches!(report.exit, Exit::Conflict | Exit::NotFound | Exit::Permission)
}

/// Checks that the path itself has a value, because a list contains only the paths below.
async fn single(from: &str, session: &Session) -> Result<String, Report> {
    let from = from.trim_end_matches('/');
    let missing = |reason: &str| {
        Report::new(Exit::NotFound, format!("{} has no values{reason}", sanitize(from)))
            .hint("check the path; `wardroom source test SOURCE:PATH` reads a single value")
    };
    if from.ends_with(':') {
        return Err(missing(""));
    }
    match call_test(test_request(from), session).await {
        Ok(_) => Ok(from.to_owned()),
        Err(report) if concerns_value(&report) => Err(missing(&format!(": {}", report.message))),
        Err(report) => Err(report),
    }
}

/// Converts a path to a name. Letters, digits and hyphens are kept; other characters become an underscore.
fn name(prefix: &str, path: &str, field: &str) -> String {
    let parts = [path, field].map(|part| {
        let plain = part.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-', "_");
        plain.trim_matches(['_', '-']).to_owned()
    });
    let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    format!("{prefix}{}", parts.join("_"))
}

async fn create(name: &str, from: &str, import: &SourceImport, session: &Session) -> Result<u64, Report> {
    let follow = Follow { from: from.to_owned(), every_ms: import.check_every.map_or(0, millis) };
    let message = v1::CreateSecretRequest {
        name: name.to_owned(),
        value: Some(v1::Value::at_source(from)),
        schedule: Some(v1::Schedule { source: Some(schedule::Source::Follow(follow)) }),
        ..Default::default()
    };
    Ok(session.call(message).await?.index)
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn a_path_is_converted_to_a_name() {
        assert_eq!(name("", "/db", "password"), "db_password");
        assert_eq!(name("shop_", "team/a b", ""), "shop_team_a_b");
        assert_eq!(name("", "", "user"), "user");
    }
}
