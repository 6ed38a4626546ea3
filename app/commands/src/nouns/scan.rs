//! `wardroom scan`: searches files, repositories and images for secret values; no value leaves the managers. The
//! managers send marks, a few bits of each value. This process sends them the passages that match a mark, and the
//! managers report which ones contain a value.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;
use wardroom_api::scan::NOT_SENSITIVE;
use wardroom_api::{CallError, CallKind, Cause, Word, v1};
use wardroom_report::Report;
use wardroom_scan::{Marks, PassagePlaces, Place, StagedFile};
use wardroom_view::{copies, format};
use zeroize::Zeroizing;

use crate::input::Input;
use crate::object;
use crate::output::{Outcome, Output, Table};
use crate::session::Session;

/// How long a commit waits for a sign of life from the cluster.
const REACH_DEADLINE: Duration = Duration::from_secs(3);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
const NO_VALUES: &str = "the cluster has no values to search for";

/// A place with a value. Sorts as the table does.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Leak {
    secret: String,
    version: u32,
    state: &'static str,
    place: String,
}

pub async fn run(places: &[String], session: &mut Session) -> Result<(), Report> {
    let begun = check_passages(Vec::new(), session).await?;
    if has_no_values(&begun) {
        return Err(Report::failure(NO_VALUES));
    }
    let (rows, seen) = search(&begun, places, None, session).await?;
    verdict(&rows, &seen).map(|clean| session.output.note(&clean))
}

/// `scan --staged`. It runs before every commit, so what the committer cannot fix is only a warning.
pub async fn staged(session: &mut Session) -> Result<(), Report> {
    let files = wardroom_scan::staged_files().map_err(|error| {
        Report::failure(format!("cannot list the staged files: {error}"))
            .hint("run the command in a git work tree where `git status` works")
    })?;
    // A call of its own, because a large cluster may need longer for its marks.
    let probe = v1::ListRequest { kind: v1::Kind::Cluster.into(), ..Default::default() };
    match session.client.call_within(REACH_DEADLINE, probe).await {
        Ok(_) => {}
        Err(error) if is_unreachable(&error) => return skip(&error.to_string(), &session.output),
        Err(error) => return Err(error.into()),
    }
    let begun = check_passages(Vec::new(), session).await?;
    if has_no_values(&begun) {
        return skip(NO_VALUES, &session.output);
    }
    let (rows, seen) = search(&begun, &[], Some(files), session).await?;
    match verdict(&rows, &seen) {
        Ok(clean) => session.output.note(&clean),
        Err(unsearched) if rows.is_empty() => session.output.warn(&unsearched.message),
        Err(found) => {
            return Err(found.hint(format!(
                "remove the values from these files and stage them again; if a value was already committed, rotate its \
                 secret; {}",
                exemption(&rows)
            )));
        }
    }
    Ok(())
}

/// Secrets that were exempted count as values, so that exempting the last one does not make the scan fail.
fn has_no_values(begun: &v1::ScanResponse) -> bool {
    begun.marks.is_empty() && begun.not_sensitive.is_empty()
}

/// How to stop the search for a secret, with the first one that was found as the example.
fn exemption(rows: &BTreeSet<Leak>) -> String {
    let name = rows.first().map_or("NAME", |leak| &leak.secret);
    format!("if a secret is not sensitive, exempt it: `wardroom secret update --label-add {NOT_SENSITIVE} {name}`")
}

/// A refusal does not count: it would turn the check off until somebody notices.
fn is_unreachable(error: &CallError) -> bool {
    if let CallError::Socket(failure) = error {
        return !failure.is_denied;
    }
    matches!(error.kind(), CallKind::Unavailable | CallKind::Timeout | CallKind::NoQuorum | CallKind::Locked)
        || error.cause() == Some(Cause::NotAManager)
}

/// Lets a commit pass unchecked. The JSON has no `leaks`, because an empty list would mean that there are none.
pub fn skip(reason: &str, output: &Output) -> Result<(), Report> {
    output.warn(&format!("the staged files were not scanned: {reason}"));
    if output.is_json() {
        output.json(&json!({ "skipped": reason }))?;
    }
    Ok(())
}

/// Searches for the values whose marks are in `begun`, and shows what was found.
async fn search(
    begun: &v1::ScanResponse,
    places: &[String],
    staged: Option<Vec<StagedFile>>,
    session: &mut Session,
) -> Result<(BTreeSet<Leak>, PassagePlaces), Report> {
    let (sender, passages) = mpsc::channel(2);
    let marks = Marks::new(begun);
    let progress = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&progress);
    let places = places.to_vec();
    let typed = match &session.input {
        Input::Standard => None,
        Input::Form(typed) => Some(Zeroizing::new(typed.as_ref().map(|typed| typed.bytes.clone()).unwrap_or_default())),
    };
    let searching = tokio::task::spawn_blocking(move || {
        // Nobody receives the passages after an error of the cluster, so the search ends.
        let mut send = |some| sender.blocking_send(some).map_err(|_| io::ErrorKind::Interrupted.into());
        let find = |input: &mut dyn io::Read| {
            wardroom_scan::find_passages(marks, &places, staged.as_deref(), input, &counter, &mut send)
        };
        match typed {
            Some(typed) => find(&mut typed.as_slice()),
            None => find(&mut io::stdin().lock()),
        }
    });
    let leaks = tokio::select! {
        leaks = confirmed_leaks(passages, session) => leaks,
        never = show_progress(&progress, &session.output) => match never {},
    };
    session.output.end_progress();
    let leaks = leaks?;
    let seen = searching.await.map_err(|error| Report::failure(error.to_string()))?;
    let seen = seen.map_err(|error| Report::failure(format!("the search failed: {error}")))?;
    let rows = rows(&leaks, &seen.places);
    session
        .output
        .frontend
        .report(Outcome::Leaks(rows.iter().map(|leak| (leak.secret.clone(), leak.version)).collect()));
    show(&rows, &seen, begun, session)?;
    Ok((rows, seen))
}

/// Has the managers check all passages. Returns each leak with the number of its passage.
async fn confirmed_leaks(
    mut passages: mpsc::Receiver<Vec<Vec<u8>>>,
    session: &Session,
) -> Result<Vec<(usize, v1::Leak)>, Report> {
    let mut leaks = Vec::new();
    let mut sent = 0;
    while let Some(some) = passages.recv().await {
        let count = some.len();
        let answer = check_passages(some, session).await?;
        leaks.extend(answer.leaks.into_iter().map(|leak| (sent + leak.passage as usize, leak)));
        sent += count;
    }
    Ok(leaks)
}

async fn show_progress(searched: &AtomicU64, output: &Output) -> Infallible {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let megabytes = searched.load(Ordering::Relaxed) / 1_000_000;
        // Before the first megabyte, somebody may be typing the input.
        if megabytes > 0 && output.is_live() {
            output.progress(&format!("searched {megabytes} MB"));
        }
    }
}

/// Decoding the text around a value finds it again, so only the forms with the fewest encodings count in each place.
fn rows(leaks: &[(usize, v1::Leak)], places: &[Vec<Place>]) -> BTreeSet<Leak> {
    let mut found: BTreeMap<_, Vec<(&v1::Leak, &Place)>> = BTreeMap::new();
    for (number, leak) in leaks {
        for place in places.get(*number).into_iter().flatten() {
            found.entry((&leak.secret, leak.version, &place.name)).or_default().push((leak, place));
        }
    }
    let mut rows = BTreeSet::new();
    let mut known = HashMap::new();
    for forms in found.values() {
        let fewest = forms.iter().map(|(_, place)| place.encodings.len()).min();
        for (leak, Place { name, encodings }) in forms.iter().filter(|(_, it)| Some(it.encodings.len()) == fewest) {
            // Cached, because searching a long history takes time.
            let name = known.entry(name).or_insert_with(|| wardroom_scan::in_history(name)).as_ref().unwrap_or(name);
            let place =
                if encodings.is_empty() { name.clone() } else { format!("{name} ({})", encodings.join(", then ")) };
            rows.insert(Leak { secret: leak.secret.clone(), version: leak.version, state: leak.state().word(), place });
        }
    }
    rows
}

async fn check_passages(passages: Vec<Vec<u8>>, session: &Session) -> Result<v1::ScanResponse, Report> {
    Ok(session.call(v1::ScanRequest { passages }).await?)
}

fn show(
    rows: &BTreeSet<Leak>,
    seen: &PassagePlaces,
    begun: &v1::ScanResponse,
    session: &mut Session,
) -> Result<(), Report> {
    let v1::ScanResponse { too_plain, not_sensitive, .. } = begun;
    if session.output.is_json() {
        let leak = |leak: &Leak| object!(leak => secret, version, state, place);
        session.output.json(&json!({
            "leaks": rows.iter().map(leak).collect::<Value>(),
            "bytes": seen.bytes,
            "not_opened": seen.missed,
            "left_out": seen.left_out,
            "not_looked_for": too_plain,
            "not_sensitive": not_sensitive,
        }))?;
    } else {
        if !rows.is_empty() {
            let mut table = Table::new(&["SECRET", "VERSION", "STATE", "PLACE"]);
            for Leak { secret, version, state, place } in rows {
                table.row([secret, &format!("v{version}"), *state, place]);
            }
            session.output.table(&table)?;
        }
        for missed in seen.missed.iter().chain(&seen.left_out) {
            session.output.note(&format!("not searched: {missed}"));
        }
        if !too_plain.is_empty() {
            let names = too_plain.join(", ");
            session.output.note(&format!("skipped because the value is public, too short or too simple: {names}"));
        }
        if !not_sensitive.is_empty() {
            let count = format::count(not_sensitive.len(), "secret");
            let names = copies::list(not_sensitive);
            session.output.note(&format!("skipped {count} with the label {NOT_SENSITIVE}: {names}"));
        }
    }
    Ok(())
}

/// The result in words: an error if a value was found, or if a place was not searched completely.
fn verdict(rows: &BTreeSet<Leak>, seen: &PassagePlaces) -> Result<String, Report> {
    let secrets: BTreeSet<&str> = rows.iter().map(|leak| leak.secret.as_str()).collect();
    if !secrets.is_empty() {
        let names: Vec<&str> = secrets.into_iter().collect();
        return Err(Report::failure(format!("found values of {}", names.join(", "))).hint(format!(
            "rotate each secret with `wardroom secret rotate`, then remove the old value from these places; {}",
            exemption(rows)
        )));
    }
    let size = seen.bytes.div_ceil(1_000_000);
    match seen.missed.as_slice() {
        [] => Ok(format!("no secret value found in {size} MB: {}", seen.named.join(", "))),
        [missed] if seen.has_unknown_name => Err(Report::failure(format!("cannot search {missed}"))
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
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn the_result_is_clean_only_if_every_place_was_searched() {
        let verdict = |missed: &[&str]| {
            let missed = missed.iter().map(|&missed| missed.to_owned()).collect();
            let seen = PassagePlaces {
                places: Vec::new(),
                bytes: 1,
                missed,
                has_unknown_name: false,
                left_out: Vec::new(),
                named: vec!["folder x".to_owned()],
            };
            super::verdict(&BTreeSet::new(), &seen).map_err(|report| report.message)
        };
        assert_eq!(verdict(&[]).unwrap(), "no secret value found in 1 MB: folder x");
        assert_eq!(
            verdict(&["a.zip: zip files are not searched"]).unwrap_err(),
            "cannot search a.zip: zip files are not searched"
        );
        assert_eq!(verdict(&["a", "b"]).unwrap_err(), "cannot search 2 places completely");
    }
}
