//! `wardroom scan`: searches files, repositories and images for secret values; no value leaves the managers. The
//! managers send marks, a few bits of each value. This process sends them the passages that match a mark, and the
//! managers report which ones contain a value.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;
use wardroom_api::{CallError, CallKind, Cause, Word, v1};
use wardroom_report::Report;
use wardroom_scan::{Marks, PassagePlaces, StagedFile};
use zeroize::Zeroizing;

use crate::input::Input;
use crate::object;
use crate::output::{Outcome, Output, Table};
use crate::session::Session;

/// How long a commit waits for a sign of life from the cluster.
const REACH_DEADLINE: Duration = Duration::from_secs(3);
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
    if begun.marks.is_empty() {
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
    if begun.marks.is_empty() {
        return skip(NO_VALUES, &session.output);
    }
    let (rows, seen) = search(&begun, &[], Some(files), session).await?;
    match verdict(&rows, &seen) {
        Ok(clean) => session.output.note(&clean),
        Err(unsearched) if rows.is_empty() => session.output.warn(&unsearched.message),
        Err(found) => {
            return Err(found.hint(
                "remove the values from these files and stage them again; if a value was already committed, rotate its \
                 secret",
            ));
        }
    }
    Ok(())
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
    let (sender, mut passages) = mpsc::channel(2);
    let marks = Marks::new(&begun.marks, begun.key, begun.bits);
    let places = places.to_vec();
    let typed = match &session.input {
        Input::Standard => None,
        Input::Form(typed) => Some(Zeroizing::new(typed.as_ref().map(|typed| typed.bytes.clone()).unwrap_or_default())),
    };
    let searching = tokio::task::spawn_blocking(move || {
        // Nobody receives the passages after an error of the cluster, so the search ends.
        let mut send = |some| sender.blocking_send(some).map_err(|_| io::ErrorKind::Interrupted.into());
        let staged = staged.as_deref();
        match typed {
            Some(typed) => wardroom_scan::find_passages(marks, &places, staged, &mut typed.as_slice(), &mut send),
            None => wardroom_scan::find_passages(marks, &places, staged, &mut io::stdin().lock(), &mut send),
        }
    });
    let mut leaks = Vec::new();
    let mut sent = 0;
    while let Some(some) = passages.recv().await {
        let count = some.len();
        let answer = check_passages(some, session).await?;
        leaks.extend(answer.leaks.into_iter().map(|leak| (sent + leak.passage as usize, leak)));
        sent += count;
    }
    let seen = searching.await.map_err(|error| Report::failure(error.to_string()))?;
    let seen = seen.map_err(|error| Report::failure(format!("the search failed: {error}")))?;
    let mut rows = BTreeSet::new();
    let mut known = HashMap::new();
    for (number, leak) in &leaks {
        for place in seen.places.get(*number).into_iter().flatten() {
            // Cached, because searching a long history takes time.
            let in_history = known.entry(place).or_insert_with(|| wardroom_scan::in_history(place));
            let place = in_history.as_ref().unwrap_or(place).clone();
            let state = leak.state().word();
            rows.insert(Leak { secret: leak.secret.clone(), version: leak.version, state, place });
        }
    }
    session
        .output
        .frontend
        .report(Outcome::Leaks(rows.iter().map(|leak| (leak.secret.clone(), leak.version)).collect()));
    show(&rows, &seen, &begun.too_plain, session)?;
    Ok((rows, seen))
}

async fn check_passages(passages: Vec<Vec<u8>>, session: &Session) -> Result<v1::ScanResponse, Report> {
    Ok(session.call(v1::ScanRequest { passages }).await?)
}

fn show(
    rows: &BTreeSet<Leak>,
    seen: &PassagePlaces,
    too_plain: &[String],
    session: &mut Session,
) -> Result<(), Report> {
    if session.output.is_json() {
        let leak = |leak: &Leak| object!(leak => secret, version, state, place);
        session.output.json(&json!({
            "leaks": rows.iter().map(leak).collect::<Value>(),
            "bytes": seen.bytes,
            "not_opened": seen.missed,
            "left_out": seen.left_out,
            "not_looked_for": too_plain,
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
    }
    Ok(())
}

/// The result in words: an error if a value was found, or if a place was not searched completely.
fn verdict(rows: &BTreeSet<Leak>, seen: &PassagePlaces) -> Result<String, Report> {
    let secrets: BTreeSet<&str> = rows.iter().map(|leak| leak.secret.as_str()).collect();
    if !secrets.is_empty() {
        let names: Vec<&str> = secrets.into_iter().collect();
        return Err(Report::failure(format!("found values of {}", names.join(", ")))
            .hint("rotate each secret with `wardroom secret rotate`, then remove the old value from these places"));
    }
    let size = seen.bytes.div_ceil(1_000_000);
    match seen.missed.as_slice() {
        [] => Ok(format!("no secret value found in {size} MB: {}", seen.named.join(", "))),
        [missed] if seen.has_unknown_name => {
            Err(Report::failure(format!("cannot search {missed}")).hint("check the name"))
        }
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
