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

use super::{test_on_manager, test_request};
use crate::batch;
use crate::nouns::secret::requests::external_source_settings;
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

/// The maximum number of entries that one `source import` reads from an external store. More suggest that the user gave
/// the wrong path, and the managers wouldn't list more anyway.
const VALUES_MAX: usize = 1_000;

/// What `source import` has found below the given path in an external store, such as Vault.
#[derive(Default)]
struct FoundValues {
    /// Maps the name of each secret to the `SOURCE:PATH[#FIELD]` of its value.
    secrets: BTreeMap<String, String>,
    /// The keys of `secrets`, by their lower-case spelling.
    spellings: BTreeMap<String, String>,
    /// The entries of the external store that could not be read, each with the reason.
    unreadable: Vec<(String, String)>,
    /// The errors for the entries in `unreadable`. The command first imports all other entries, and then fails with
    /// these errors.
    errors: Vec<Report>,
}

impl FoundValues {
    /// Records that the value at `from` should become the secret `name`.
    ///
    /// Two values can end up with the same name. If an existing secret is already synced from one of them (it is in
    /// `synced_paths`), the name goes to the other value. If neither is synced, this fails.
    fn add_secret(&mut self, name: String, from: &str, synced_paths: &BTreeSet<String>) -> Result<(), Report> {
        // Names are unique regardless of their case.
        let name = self.spellings.entry(name.to_lowercase()).or_insert(name).clone();
        let Some(earlier) = self.secrets.insert(name.clone(), from.to_owned()) else { return Ok(()) };
        if synced_paths.contains(&earlier) {
            return Ok(());
        }
        if synced_paths.contains(from) {
            // Undo the insertion above.
            self.secrets.insert(name, earlier);
            return Ok(());
        }
        Err(Report::failure(format!("{earlier} and {from} would both be named {name}"))
            .hint("create one of them manually with `wardroom secret create NAME --from SOURCE:PATH`"))
    }

    fn add_unreadable(&mut self, location: &str, mut report: Report) {
        let reason = format!("cannot be read: {}", sanitize(&report.message));
        report.message = format!("{location} {reason}");
        self.unreadable.push((location.to_owned(), reason));
        self.errors.push(report);
    }
}

/// `source import`: reads all entries under a path of the source, asks for confirmation, and creates a synced secret
/// for each value whose name isn't taken yet.
pub async fn run(import: &SourceImport, session: &mut Session) -> Result<(), Report> {
    let Some((_, prefix)) = import.from.split_once(':') else {
        return Err(Report::usage(format!("{} has no path", sanitize(&import.from))).hint("use SOURCE:PREFIX"));
    };
    session.check_confirmable()?;
    let locations = list_locations(&import.from, session).await?;
    let existing = session.secrets().await?;
    let found = scan_entries(&locations, prefix, import, &existing, session).await?;

    let is_approved = session.approve_plan(Ask::Always, plan(import, &found, &existing)).await?;
    let FoundValues { secrets: mut new_secrets, mut errors, .. } = found;
    new_secrets.retain(|name, _| !is_name_taken(name, &existing));
    if !is_approved {
        // The user only wanted the plan. Still report any name that the managers would refuse.
        if let Err(report) = session.check_new_secrets(new_secrets.keys().map(String::as_str)).await {
            errors.push(report);
        }
        return batch::combine_errors(errors);
    }

    for (name, from) in &new_secrets {
        match create(name, from, import, session).await {
            Ok(index) => session.output.line_or_json(name, &json!({ "name": name, "from": from, "index": index }))?,
            Err(report) => errors.push(report),
        }
    }
    batch::combine_errors(errors)?;
    session.output.done(format!("imported {}", import.from));
    Ok(())
}

/// Returns the `SOURCE:PATH` of each entry at or under `from`.
async fn list_locations(from: &str, session: &Session) -> Result<Vec<String>, Report> {
    let request = v1::TestSourceRequest { list: true, ..test_request(from) };
    let mut locations = test_on_manager(request, session).await?.locations;
    // A final slash asks only for the entries below the path.
    if locations.is_empty() || !from.ends_with('/') {
        match location_of_single_value(from, session).await {
            Ok(location) if !locations.contains(&location) => locations.push(location),
            Err(report) if locations.is_empty() || !may_concern_one_value(&report) => return Err(report),
            _ => {}
        }
    }
    if locations.len() > VALUES_MAX {
        return Err(Report::failure(format!("there are more than {VALUES_MAX} values under {}", sanitize(from)))
            .hint("use a longer prefix, and import the values in several parts"));
    }
    Ok(locations)
}

/// Has a manager read each entry, and chooses a secret name for each of its values. An entry has either one value, or
/// one for each of its fields. The names omit `imported_path`, and start with the user's `import.prefix`.
async fn scan_entries(
    locations: &[String],
    imported_path: &str,
    import: &SourceImport,
    existing: &[v1::Secret],
    session: &Session,
) -> Result<FoundValues, Report> {
    let synced_paths: BTreeSet<String> =
        existing.iter().filter_map(external_source_settings).map(|follow| follow.from.clone()).collect();
    let mut found = FoundValues::default();
    for location in locations {
        let entry = match test_on_manager(test_request(location), session).await {
            Ok(entry) => entry,
            Err(report) if may_concern_one_value(&report) => {
                // The error may concern just this entry, or the whole source. Test the source by itself: if that fails,
                // we stop, and otherwise we only skip this entry.
                let source = location.split(':').next().unwrap_or_default();
                test_on_manager(test_request(source), session).await?;
                found.add_unreadable(location, report);
                continue;
            }
            Err(report) => return Err(report),
        };

        let has_fields = !entry.fields.is_empty();
        let path = path_for_name(location, imported_path, has_fields);
        if !has_fields {
            found.add_secret(secret_name(&import.prefix, path, ""), location, &synced_paths)?;
        }
        for field in &entry.fields {
            found.add_secret(
                secret_name(&import.prefix, path, field),
                &format!("{location}#{field}"),
                &synced_paths,
            )?;
        }
    }
    Ok(found)
}

/// Returns the part of an entry's `location` (a `SOURCE:PATH`) that its secrets are named after. That is usually the
/// part of the path that follows the imported `prefix`.
fn path_for_name<'a>(location: &'a str, prefix: &str, has_fields: bool) -> &'a str {
    let (_, path) = location.split_once(':').unwrap_or_default();
    let path = path.trim_start_matches('/');
    let Some(after_prefix) = path.strip_prefix(prefix.trim_matches('/')) else { return path };

    // AWS matches prefixes by characters, so it also lists `production/db` for the prefix `prod`. Stripping the prefix
    // would name that entry `uction_db`, so we keep the whole path.
    let splits_word = prefix.ends_with(char::is_alphanumeric) && after_prefix.starts_with(char::is_alphanumeric);
    if splits_word {
        return path;
    }
    // If the entry's path is exactly the prefix and it has no fields, its name would be empty. Use the last component
    // of the path instead.
    if after_prefix.is_empty() && !has_fields {
        return path.rsplit('/').next().unwrap_or(path);
    }
    after_prefix
}

fn is_name_taken(name: &str, existing: &[v1::Secret]) -> bool {
    existing.iter().any(|secret| secret.name.eq_ignore_ascii_case(name))
}

fn plan(import: &SourceImport, found: &FoundValues, existing: &[v1::Secret]) -> Plan {
    let mut table = Table::new(&["SECRET", "FROM", "STATE"]);
    let mut plan = Plan::new(format!("Import from {}", import.from), "import it", &import.from);
    for (name, from) in &found.secrets {
        if is_name_taken(name, existing) {
            table.row([name.as_str(), from, "exists already"]);
            plan.step(PlanAction::Keep, name, "exists already");
        } else {
            table.row([name.as_str(), from, "new"]);
            plan.step(PlanAction::Create, name, format!("synced from {from}"));
        }
    }
    for (location, reason) in &found.unreadable {
        table.row(["-", location, reason]);
    }
    plan.listing = Some(table.into());
    plan
}

/// Whether the error may concern just one value: the source answered, but couldn't or wouldn't return the value. This
/// is false if the source couldn't be reached at all.
fn may_concern_one_value(report: &Report) -> bool {
    matches!(report.exit, Exit::Conflict | Exit::NotFound | Exit::Permission)
}

/// Checks whether the path `from` is itself a value, and returns it without trailing slashes if so. We need this
/// because listing a path only returns the entries below it.
async fn location_of_single_value(from: &str, session: &Session) -> Result<String, Report> {
    let from = from.trim_end_matches('/');
    let has_path = !from.ends_with(':');
    if !has_path {
        return Err(no_values_error(from, ""));
    }
    match test_on_manager(test_request(from), session).await {
        Ok(_) => Ok(from.to_owned()),
        Err(report) if may_concern_one_value(&report) => Err(no_values_error(from, &format!(": {}", report.message))),
        Err(report) => Err(report),
    }
}

fn no_values_error(from: &str, reason: &str) -> Report {
    Report::new(Exit::NotFound, format!("{} has no values{reason}", sanitize(from)))
        .hint("check the path; `wardroom source test SOURCE:PATH` reads a single value")
}

/// Builds a secret's name from a path and a field, either of which may be empty. Letters, digits and hyphens are kept;
/// other characters become an underscore.
fn secret_name(prefix: &str, path: &str, field: &str) -> String {
    let mut parts = Vec::new();
    for text in [path, field] {
        let cleaned = text.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-', "_");
        let part = cleaned.trim_matches(['_', '-']);
        if !part.is_empty() {
            parts.push(part.to_owned());
        }
    }
    format!("{prefix}{}", parts.join("_"))
}

/// Creates a secret that is kept in sync with the value at `from`. Returns the Raft index of the change.
async fn create(name: &str, from: &str, import: &SourceImport, session: &Session) -> Result<u64, Report> {
    let follow = Follow { from: from.to_owned(), every_ms: millis(import.check_every.unwrap_or_default()) };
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
    use super::secret_name;

    #[test]
    fn a_path_is_converted_to_a_name() {
        assert_eq!(secret_name("", "/db", "password"), "db_password");
        assert_eq!(secret_name("shop_", "team/a b", ""), "shop_team_a_b");
        assert_eq!(secret_name("", "", "user"), "user");
    }
}
