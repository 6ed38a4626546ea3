//! Reports what is left of a value that should be gone: copies, versions, credentials, running programs and backups.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_report::{Exit, Report};
use wardroom_view::backups::{self, Containing};
use wardroom_view::exposure::remains;
use wardroom_view::{Capabilities, copies, credentials, format, secrets};

use super::{Facts, Verdict};
use crate::output::NoteLevel;

/// Longer than a hook or a database may take.
const STEP_PATIENCE: Duration = Duration::from_secs(75);
/// A program may be about to read the new value, and `render --watch` about to confirm its files.
const USE_PATIENCE: Duration = Duration::from_secs(4);

/// The error for copies that nobody will erase. `done` says what has succeeded, and `reference` names the value.
pub fn lost(done: &str, reference: &str, places: &BTreeSet<String>) -> Report {
    let places = copies::list(&Vec::from_iter(places.clone()));
    Report::failure(format!(
        "{done}, but the value may still exist in these places, where its erasure was never confirmed: {places}"
    ))
    .hint(format!(
        "erase the value there, or treat it as leaked; an admin can then write off the copy with `wardroom secret \
         write-off {reference}`"
    ))
}

/// The error for versions that still have a value which should be gone.
pub fn stored(done: &str, name: &str, versions: &BTreeSet<u32>) -> Report {
    let revokes: Vec<String> =
        versions.iter().map(|number| format!("`wardroom secret revoke {name}@{number}`")).collect();
    Report::failure(format!("{done} {}", secrets::version_names(versions.iter().copied())))
        .hint(format!("erase it with {}", revokes.join(" and ")))
}

/// Judges the withdrawal of the database accounts or keys of a version, or of all with 0. `None` once none works.
pub(super) fn withdrawal(facts: &Facts<'_>, secret_id: &str, version: u32, done: &str) -> Option<Verdict> {
    let open = credentials::unfinished_in(facts.view, secret_id, version);
    let newest = open.last()?;
    let patience = if open.iter().all(|credential| credential.failure.is_some()) {
        Duration::ZERO
    } else if open.iter().all(credentials::is_held_up) {
        USE_PATIENCE
    } else {
        STEP_PATIENCE
    };
    Some(Verdict::waiting(facts, credentials::problem(newest), patience, || {
        let mut text = format!("{done}, but {}", credentials::problem(newest));
        let mut hint = credentials::next_steps(newest);
        if let Some(other) = open.iter().rfind(|other| other.accounts != newest.accounts) {
            text = format!("{text}; also, {}", credentials::summary(other));
            hint = format!("{hint} {}", credentials::sql(other));
        }
        Report::new(Exit::Timeout, text).hint(hint.trim_end())
    }))
}

/// The backups that contain the value of a version, or of any with 0. The error says why that is not known.
pub fn backups<'a>(facts: &Facts<'a>, secret_id: &str, version: u32) -> Result<Vec<Containing>, &'a str> {
    match facts.view.secrets.get(secret_id) {
        Some(secret) if Capabilities::of(facts.view).has_backups => {
            Ok(backups::containing(facts.view, secret, &remains::with_value_of(secret, version), facts.records?))
        }
        _ => Ok(Vec::new()),
    }
}

/// Warns of the places from which wardroom cannot erase a value.
pub(super) fn warn(verdict: &mut Verdict, facts: &Facts<'_>, secret_id: &str, version: u32) {
    let files = remains::readers(facts.view, secret_id, |number| version == 0 || number == version);
    let tasks: BTreeSet<String> =
        files.iter().map(|file| format::with_hostnames(facts.view, &file.task_name)).collect();
    if !tasks.is_empty() {
        let tasks = copies::list(&Vec::from_iter(tasks));
        verdict.note(NoteLevel::Warning, format!("restart the running programs that have read the value: {tasks}"));
        verdict.note(NoteLevel::Info, "`wardroom service update --force SERVICE` restarts those of a service");
    }
    match backups(facts, secret_id, version) {
        Ok(found) => {
            if let Some(sentence) = backups::sentence(&found) {
                // A backup that the schedule has removed matters only if somebody has copied it.
                let is_left = found.iter().any(|backup| !backup.is_removed);
                let level = if is_left { NoteLevel::Warning } else { NoteLevel::Note };
                verdict.note(level, sentence);
            }
        }
        Err(cause) => {
            verdict.note(NoteLevel::Warning, format!("cannot determine which backups contain the value: {cause}"));
        }
    }
}
