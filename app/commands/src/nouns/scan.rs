//! `wardroom scan`: searches files, repositories and images for secret values, without any value leaving the managers.
//!
//! The managers send us a "mark" for each value, which consists of just a few bits derived from it. We search for
//! passages of data that match a mark and send those passages to the managers, which tell us whether they really
//! contain a value.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;
use wardroom_api::scan::NOT_SENSITIVE;
use wardroom_api::{CallError, CallKind, Cause, Labeled, v1};
use wardroom_report::Report;
use wardroom_scan::{Location, Marks, PassageSearch, StagedFile};
use wardroom_view::{copies, format};
use zeroize::Zeroizing;

use crate::input::Input;
use crate::object;
use crate::output::{Outcome, Output, Table};
use crate::session::Session;

/// How long `scan --staged` waits for the cluster to respond. After that, it gives up and lets the git commit go ahead
/// unchecked.
const PROBE_DEADLINE: Duration = Duration::from_secs(3);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
const NO_VALUES: &str = "the cluster has no values to search for";

/// A location at which a secret value was found. The order of the fields is the sort order of the table.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Leak {
    secret: String,
    version: u32,
    state: &'static str,
    location: String,
}

/// `scan`: searches the given paths and images. Fails if it finds a value or cannot search everything.
pub async fn run(targets: &[String], session: &mut Session) -> Result<(), Report> {
    let marks = fetch_marks(session).await?;
    if has_no_values(&marks) {
        return Err(Report::failure(NO_VALUES));
    }
    let (leaks, coverage) = search(&marks, targets, None, session).await?;
    let summary = verdict(&leaks, &coverage)?;
    session.output.note(&summary);
    Ok(())
}

/// `scan --staged`: searches the files that are staged in git.
///
/// This is meant to run before every commit. A problem that the committer can't fix, such as an unreachable cluster,
/// therefore only causes a warning and doesn't block the commit.
pub async fn staged(session: &mut Session) -> Result<(), Report> {
    let files = wardroom_scan::staged_files().map_err(|error| {
        Report::failure(format!("cannot list the staged files: {error}"))
            .hint("run the command in a git work tree where `git status` works")
    })?;
    // Check reachability with a cheap call of its own. We can't put this short deadline on the real request, because a
    // large cluster may need longer to answer that.
    let probe = v1::ListRequest { kind: v1::Kind::Cluster.into(), ..Default::default() };
    match session.client.call_within(PROBE_DEADLINE, probe).await {
        Ok(_) => {}
        Err(error) if is_unreachable(&error) => return skip(&error.to_string(), &session.output),
        Err(error) => return Err(error.into()),
    }

    let marks = fetch_marks(session).await?;
    if has_no_values(&marks) {
        return skip(NO_VALUES, &session.output);
    }
    let (leaks, coverage) = search(&marks, &[], Some(files), session).await?;
    match verdict(&leaks, &coverage) {
        Ok(summary) => session.output.note(&summary),
        Err(incomplete_search) if leaks.is_empty() => session.output.warn(&incomplete_search.message),
        Err(leak_error) => {
            return Err(leak_error.hint(format!(
                "remove the values from these files and stage them again; if a value was already committed, rotate its \
                 secret; {}",
                exemption_hint(&leaks)
            )));
        }
    }
    Ok(())
}

/// Whether the cluster has no secret values to search for, in which case `scan` fails and `scan --staged` only warns. A
/// secret that is labeled as not sensitive is never searched for, but counts as a value here, so that labeling the last
/// one doesn't break scans.
fn has_no_values(marks: &v1::ScanResponse) -> bool {
    marks.marks.is_empty() && marks.not_sensitive.is_empty()
}

/// Explains how to exempt a secret from scans, with the first leaked secret as the example.
fn exemption_hint(leaks: &BTreeSet<Leak>) -> String {
    let name = match leaks.first() {
        Some(leak) => &leak.secret,
        None => "NAME",
    };
    format!("if a secret is not sensitive, exempt it: `wardroom secret update --label-add {NOT_SENSITIVE} {name}`")
}

/// Whether the error means that the cluster can't answer at the moment, in which case `scan --staged` lets the commit
/// pass. A denied request doesn't count: it won't fix itself, so every commit would pass unchecked until somebody
/// noticed.
fn is_unreachable(error: &CallError) -> bool {
    if let CallError::Socket(failure) = error {
        return !failure.is_denied;
    }
    matches!(error.kind(), CallKind::Unavailable | CallKind::Timeout | CallKind::NoQuorum | CallKind::Locked)
        || error.cause() == Some(Cause::NotAManager)
}

/// Warns that the staged files weren't scanned and returns success, so that the commit goes ahead. The JSON output has
/// no `leaks` field, because an empty list would claim that there are no leaks.
pub fn skip(reason: &str, output: &Output) -> Result<(), Report> {
    output.warn(&format!("the staged files were not scanned: {reason}"));
    if output.is_json() {
        output.json(&json!({ "skipped": reason }))?;
    }
    Ok(())
}

/// Searches `targets`, or the files staged in git, for secret values, and prints the result. `marks` has a few bits
/// derived from each value, enough to spot possible matches. Returns the leaks, and what was and wasn't searched.
async fn search(
    marks: &v1::ScanResponse,
    targets: &[String],
    staged: Option<Vec<StagedFile>>,
    session: &mut Session,
) -> Result<(BTreeSet<Leak>, PassageSearch), Report> {
    const QUEUED_BATCHES: usize = 2;
    // A thread finds the candidates, while this task has the managers confirm them.
    let (sender, passages) = mpsc::channel(QUEUED_BATCHES);
    let bytes_searched = Arc::new(AtomicU64::new(0));
    let search_thread =
        spawn_search(Marks::new(marks), targets.to_vec(), staged, &session.input, &bytes_searched, sender);
    let confirmed = tokio::select! {
        confirmed = confirmed_leaks(passages, session) => confirmed,
        never = show_progress(&bytes_searched, &session.output) => match never {},
    };
    session.output.end_progress();
    let confirmed = confirmed?;
    let search_result = search_thread.await.map_err(|error| Report::failure(error.to_string()))?;
    let coverage = search_result.map_err(|error| Report::failure(format!("the search failed: {error}")))?;

    let leaks = locate_leaks(&confirmed, &coverage.locations);
    let leaked_versions = leaks.iter().map(|leak| (leak.secret.clone(), leak.version)).collect();
    session.output.frontend.report(Outcome::Leaks(leaked_versions));
    print_result(&leaks, &coverage, marks, &session.output)?;
    Ok((leaks, coverage))
}

/// Starts a thread that searches for passages (runs of bytes) that may contain a secret value, and sends them to
/// `sender` in batches. It spots them by `marks`, which has a few bits derived from each value.
fn spawn_search(
    marks: Marks,
    targets: Vec<String>,
    staged: Option<Vec<StagedFile>>,
    input: &Input,
    bytes_searched: &Arc<AtomicU64>,
    sender: mpsc::Sender<Vec<Vec<u8>>>,
) -> tokio::task::JoinHandle<io::Result<PassageSearch>> {
    let counter = Arc::clone(bytes_searched);
    // In the console, the target `-` is the text of a form instead of standard input.
    let form_input = match input {
        Input::Standard => None,
        Input::Form(Some(typed)) => Some(Zeroizing::new(typed.bytes.clone())),
        Input::Form(None) => Some(Zeroizing::new(Vec::new())),
    };
    tokio::task::spawn_blocking(move || {
        // If a call to the cluster fails, the channel's receiver is dropped. The next send then fails, which stops the
        // search.
        let mut send = |batch| sender.blocking_send(batch).map_err(|_| io::ErrorKind::Interrupted.into());
        let reader: &mut dyn io::Read = match &form_input {
            Some(bytes) => &mut bytes.as_slice(),
            None => &mut io::stdin().lock(),
        };
        wardroom_scan::find_passages(marks, &targets, staged.as_deref(), reader, &counter, &mut send)
    })
}

/// Sends each batch of `passages`, the runs of bytes that a scan found suspicious, to the managers, which check them
/// for secret values. Returns each confirmed leak with the index of its passage, counted across all batches.
async fn confirmed_leaks(
    mut passages: mpsc::Receiver<Vec<Vec<u8>>>,
    session: &Session,
) -> Result<Vec<(usize, v1::Leak)>, Report> {
    let mut leaks = Vec::new();
    let mut batch_start = 0;
    while let Some(batch) = passages.recv().await {
        let batch_len = batch.len();
        let response = check_passages(batch, session).await?;
        leaks.extend(response.leaks.into_iter().map(|leak| (batch_start + leak.passage as usize, leak)));
        batch_start += batch_len;
    }
    Ok(leaks)
}

/// Updates the progress line periodically, until the future is dropped.
async fn show_progress(bytes_searched: &AtomicU64, output: &Output) -> Infallible {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let megabytes = bytes_searched.load(Ordering::Relaxed) / 1_000_000;
        // Nothing is shown before the first megabyte, because the user may be typing the input.
        if megabytes > 0 {
            output.progress(&format!("searched {megabytes} MB"));
        }
    }
}

/// Works out where each leak was found. `confirmed` pairs each leak with an index into `locations_by_passage`, which
/// lists the places where each suspicious run of bytes (passage) occurs.
///
/// The search also decodes data, such as base64, so it can find the same value in one file several times. For each
/// file, we only report the matches that needed the fewest decoding steps.
fn locate_leaks(confirmed: &[(usize, v1::Leak)], locations_by_passage: &[Vec<Location>]) -> BTreeSet<Leak> {
    let mut matches_by_value_and_file: BTreeMap<_, Vec<(&v1::Leak, &Location)>> = BTreeMap::new();
    for (passage_index, leak) in confirmed {
        let Some(locations) = locations_by_passage.get(*passage_index) else { continue };
        for location in locations {
            let key = (&leak.secret, leak.version, &location.name);
            matches_by_value_and_file.entry(key).or_default().push((leak, location));
        }
    }

    let mut leaks = BTreeSet::new();
    // Finding out where a blob occurs in git's history is slow, so we cache the answers.
    let mut history_names = HashMap::new();
    for matches in matches_by_value_and_file.values() {
        let fewest_encodings = matches.iter().map(|(_, location)| location.encodings.len()).min().unwrap_or(0);
        for (leak, Location { name, encodings }) in matches {
            if encodings.len() > fewest_encodings {
                continue;
            }
            let history_name = history_names.entry(name).or_insert_with(|| wardroom_scan::describe_blob_location(name));
            let name = history_name.as_ref().unwrap_or(name);
            let location =
                if encodings.is_empty() { name.clone() } else { format!("{name} ({})", encodings.join(", then ")) };
            let state = leak.state().label();
            leaks.insert(Leak { secret: leak.secret.clone(), version: leak.version, state, location });
        }
    }
    leaks
}

/// Fetches the marks: a few bits derived from each secret value, with which a scan can spot possible leaks without
/// knowing the values. The managers return them in response to an empty scan request.
async fn fetch_marks(session: &Session) -> Result<v1::ScanResponse, Report> {
    check_passages(Vec::new(), session).await
}

async fn check_passages(passages: Vec<Vec<u8>>, session: &Session) -> Result<v1::ScanResponse, Report> {
    Ok(session.call(v1::ScanRequest { passages }).await?)
}

/// Prints the leaks, the locations that were not searched, and the secrets that were not searched for.
fn print_result(
    leaks: &BTreeSet<Leak>,
    coverage: &PassageSearch,
    response: &v1::ScanResponse,
    output: &Output,
) -> Result<(), Report> {
    let v1::ScanResponse { too_plain, not_sensitive, .. } = response;
    if output.is_json() {
        let leaks = leaks.iter().map(|leak| object!(leak => secret, version, state, place: leak.location));
        return output.json(&json!({
            "leaks": leaks.collect::<Value>(),
            "bytes": coverage.bytes_searched,
            "not_opened": coverage.failures,
            "left_out": coverage.omissions,
            "not_looked_for": too_plain,
            "not_sensitive": not_sensitive,
        }));
    }

    if !leaks.is_empty() {
        let mut table = Table::new(&["SECRET", "VERSION", "STATE", "PLACE"]);
        for Leak { secret, version, state, location } in leaks {
            table.row([secret, &format!("v{version}"), *state, location]);
        }
        output.table(&table)?;
    }
    for missed in coverage.failures.iter().chain(&coverage.omissions) {
        output.note(&format!("not searched: {missed}"));
    }
    if !too_plain.is_empty() {
        let names = too_plain.join(", ");
        output.note(&format!("skipped because the value is public, too short or too simple: {names}"));
    }
    if !not_sensitive.is_empty() {
        let count = format::count(not_sensitive.len(), "secret");
        let names = copies::abbreviated_list(not_sensitive);
        output.note(&format!("skipped {count} with the label {NOT_SENSITIVE}: {names}"));
    }
    Ok(())
}

/// Returns the summary of a clean scan, or an error if a value was found or a location was not searched completely.
fn verdict(leaks: &BTreeSet<Leak>, coverage: &PassageSearch) -> Result<String, Report> {
    let secrets: BTreeSet<&str> = leaks.iter().map(|leak| leak.secret.as_str()).collect();
    if !secrets.is_empty() {
        let names: Vec<&str> = secrets.into_iter().collect();
        return Err(Report::failure(format!("found values of {}", names.join(", "))).hint(format!(
            "rotate each secret with `wardroom secret rotate`, then remove the old value from these places; {}",
            exemption_hint(leaks)
        )));
    }

    let size = wardroom_view::format::size(coverage.bytes_searched);
    match coverage.failures.as_slice() {
        [] => {
            let targets = coverage.target_labels.join(", ");
            Ok(format!("no secret value found in {size}: {targets}; revoked and erased values cannot be found"))
        }
        [missed] if coverage.has_missing_target => Err(Report::failure(format!("cannot search {missed}"))
            .hint("check the name; to search a remote repository, clone it first")),
        [missed] => Err(Report::failure(format!("cannot search {missed}"))
            .hint("unpack the file or make it readable, then search again; no secret value was found elsewhere")),
        missed => Err(Report::failure(format!("cannot search {} places completely", missed.len())).hint(
            "the notes above list them; unpack them or make them readable, then search again; no secret value was \
             found elsewhere",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_is_clean_only_if_every_place_was_searched() {
        let verdict = |missed: &[&str]| {
            let missed = missed.iter().map(|&missed| missed.to_owned()).collect();
            let seen = PassageSearch {
                locations: Vec::new(),
                bytes_searched: 1,
                failures: missed,
                has_missing_target: false,
                omissions: Vec::new(),
                target_labels: vec!["folder x".to_owned()],
            };
            super::verdict(&BTreeSet::new(), &seen).map_err(|report| report.message)
        };
        assert!(verdict(&[]).unwrap().starts_with("no secret value found in 1 byte: folder x; revoked and erased"));
        assert_eq!(
            verdict(&["a.zip: zip files are not searched"]).unwrap_err(),
            "cannot search a.zip: zip files are not searched"
        );
        assert_eq!(verdict(&["a", "b"]).unwrap_err(), "cannot search 2 places completely");
    }
}
