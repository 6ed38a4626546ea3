//! `wardroom swarm unlock` and `lock`. An unlock takes a key or shares until all managers behind the socket are
//! unlocked. Malformed keys, wrong keys, too many attempts and unlocked managers have different errors and exit codes.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use serde_json::Value;
use wardroom_api::{CallError, Cause, v1};
use wardroom_report::sanitize::clean_lines;
use wardroom_report::{Exit, Report};

use super::unlock_key_input::KeySource;
use crate::output::Ask;
use crate::output::Outcome;
use crate::output::natural_order;
use crate::session::{Calls, LONG_DEADLINE, Session};
use crate::{object, time};

#[derive(Debug, Default, Args)]
pub struct SwarmUnlock {
    /// Read the unlock key or its shares (one per line) from a file (- for stdin)
    #[arg(long, value_name = "FILE|-", conflicts_with = "key_fd")]
    pub key_file: Option<PathBuf>,
    /// Read the unlock key from this open file descriptor
    #[arg(long, value_name = "N")]
    pub key_fd: Option<u16>,
    // Accepts a key that was given as an argument, so that the error does not repeat it.
    #[arg(hide = true)]
    pub misplaced: Vec<OsString>,
}

/// Docker's error messages.
const NOT_LOCKED: &str = "swarm is not locked";
const NOT_PART: &str = "this node is not part of a swarm";

pub async fn run(unlock: &SwarmUnlock, session: &mut Session) -> Result<(), Report> {
    let mut source = KeySource::open(unlock)?;
    let mut facts = facts(session).await?;
    check_locked(&facts)?;
    if source.is_interactive() {
        session.output.info(&waits(&facts));
    }
    let mut is_begun = false;
    while facts.locked {
        let Some(key) = source.next(&prompt(&facts))? else {
            return Err(ended(&facts, is_begun, source.is_interactive()));
        };
        is_begun = true;
        let message = v1::UnlockRequest { key: Some(v1::Confidential::new(key.expose().to_vec())) };
        match session.client.call_within(LONG_DEADLINE, message).await {
            Ok(next) => {
                // On a terminal, the next prompt shows the accepted shares.
                let is_prompted = source.is_interactive() && next.shares_have > facts.shares_have;
                if let Some(progress_note) = progress_note(&facts, &next).filter(|_| !is_prompted) {
                    session.output.info(&progress_note);
                }
                facts = next;
            }
            // After the first accepted share, a typing error does not end the command, because other people may have
            // entered their shares already.
            Err(CallError::Invalid(text)) if source.is_interactive() && facts.shares_have > 0 => {
                session.output.info(&text);
            }
            Err(refused) => return Err(refusal(refused, &self::facts(session).await.unwrap_or(facts))),
        }
    }
    if session.output.is_json() {
        return session.output.json(&facts_json(&facts));
    }
    Ok(())
}

/// The state of the managers behind the socket.
pub async fn facts(session: &Session) -> Result<v1::LockStatus, Report> {
    session.call_lock(v1::GetLockRequest {}).await
}

fn check_locked(facts: &v1::LockStatus) -> Result<(), Report> {
    if facts.locked {
        return Ok(());
    }
    if facts.cluster_id.is_empty() {
        return Err(Report::new(Exit::Conflict, NOT_PART)
            .hint("create a cluster with `wardroom swarm init`, or join one with `wardroom swarm join`"));
    }
    Err(Report::new(Exit::Conflict, NOT_LOCKED).hint("`wardroom swarm info` shows the state of this machine"))
}

/// `manager-1, manager-2 wait for the unlock key of epoch 2 (check 0a1b2c3d)`, with one part for each key.
pub fn waits(facts: &v1::LockStatus) -> String {
    let mut by_key: BTreeMap<(u32, &str), Vec<&str>> = BTreeMap::new();
    for manager in &facts.managers {
        let key = (manager.unlock_key_epoch, manager.unlock_key_check.as_str());
        let name = if manager.hostname.is_empty() { &manager.node_id } else { &manager.hostname };
        by_key.entry(key).or_default().push(name);
    }
    let part = |((epoch, check), mut names): ((u32, &str), Vec<&str>)| {
        names.sort_by(|a, b| natural_order(a, b));
        let verb = if names.len() == 1 { "waits" } else { "wait" };
        let check = if check.is_empty() { String::new() } else { format!(" (check {check})") };
        format!("{} {verb} for the unlock key of epoch {epoch}{check}", names.join(", "))
    };
    by_key.into_iter().map(part).collect::<Vec<_>>().join("; ")
}

fn prompt(facts: &v1::LockStatus) -> String {
    if facts.shares_have == 0 {
        return "Enter unlock key: ".to_owned();
    }
    format!("{}; Enter unlock key or share: ", accepted(facts))
}

fn accepted(facts: &v1::LockStatus) -> String {
    format!("share {} of {} accepted", facts.shares_have, facts.shares_need)
}

/// Describes what an accepted key or share has changed.
fn progress_note(before: &v1::LockStatus, now: &v1::LockStatus) -> Option<String> {
    if !now.locked {
        return None;
    }
    let is_open = |manager: &&v1::LockedManager| !now.managers.iter().any(|left| left.node_id == manager.node_id);
    let opened: Vec<&str> = before.managers.iter().filter(is_open).map(|manager| manager.hostname.as_str()).collect();
    if !opened.is_empty() {
        return Some(format!("unlocked: {}; {}", opened.join(", "), waits(now)));
    }
    if now.shares_have > before.shares_have {
        return Some(accepted(now));
    }
    Some("this share was already accepted".to_owned())
}

/// The error if the input ended before all managers were unlocked.
fn ended(facts: &v1::LockStatus, is_begun: bool, is_interactive: bool) -> Report {
    if !is_begun && is_interactive {
        return Report::new(Exit::Locked, "cancelled, the swarm is still locked").hint(waits(facts));
    }
    if !is_begun {
        return Report::usage("no unlock key was entered")
            .hint("put the key (SWMKEY-1-...) or each share (SWMSHARE-1-...) on its own line");
    }
    if facts.shares_have > 0 {
        let text =
            format!("the swarm is still locked: {} of {} shares were accepted", facts.shares_have, facts.shares_need);
        return Report::new(Exit::Locked, text)
            .hint("continue with `wardroom swarm unlock`; accepted shares are kept for 15 minutes after the last one");
    }
    Report::new(Exit::Locked, format!("the swarm is still locked: {}", waits(facts))).hint(EARLIER_KEY)
}

const EARLIER_KEY: &str =
    "to show the key of an earlier epoch, run `wardroom swarm unlock-key --epoch N` on an unlocked manager";

/// Explains why a key was refused. `facts` is the state after the refusal.
fn refusal(error: CallError, facts: &v1::LockStatus) -> Report {
    let text = clean_lines(&error.to_string());
    match error {
        CallError::Invalid(_) => {
            Report::usage(text).hint("a key starts with SWMKEY-1-, and a share starts with SWMSHARE-1-")
        }
        _ if error.cause() == Some(Cause::WrongUnlockKey) => {
            let waiting = if facts.managers.is_empty() { String::new() } else { waits(facts) + "; " };
            Report::new(Exit::Permission, text).hint(waiting + EARLIER_KEY)
        }
        CallError::Unavailable(_) if facts.wait_ms > 0 => Report::new(Exit::Conflict, too_many(facts))
            .hint("wait, then enter the correct key; every key is refused during the waiting period"),
        CallError::Precondition(_) => {
            Report::new(Exit::Conflict, NOT_LOCKED).hint("another operator has unlocked the swarm in the meantime")
        }
        other => other.into(),
    }
}

fn too_many(facts: &v1::LockStatus) -> String {
    // Rounded up, so that the next attempt after this time is accepted.
    let left_ms = facts.wait_ms.saturating_add(999);
    let left = time::duration(i64::try_from(left_ms).unwrap_or(i64::MAX)).to_lowercase();
    format!("swarm could not be unlocked: too many wrong keys; try again in {left}")
}

pub fn facts_json(facts: &v1::LockStatus) -> Value {
    let manager = |manager: &v1::LockedManager| {
        object!(manager =>
            node_id, hostname, unlock_key_epoch, unlock_key_check,
        )
    };
    object!(facts =>
        locked, cluster_id,
        managers: facts.managers.iter().map(manager).collect::<Value>(),
        shares_have, shares_need,
        wrong_keys: facts.wrong,
        wait_ms,
    )
}

/// `wardroom swarm lock`: locks the managers behind this socket until an operator gives the unlock key.
pub async fn lock(session: &mut Session) -> Result<(), Report> {
    if !session.approve(Ask::OnTerminal, Calls::of(&v1::CloseRequest {}), super::plans::lock(session)).await? {
        return Ok(());
    }
    let facts = session.call_lock(v1::CloseRequest {}).await?;
    session.output.frontend.report(Outcome::Locked(facts.clone()));
    if session.output.is_json() {
        return session.output.json(&facts_json(&facts));
    }
    session.output.text(&closed(&facts))
}

fn closed(facts: &v1::LockStatus) -> String {
    let waits = waits(facts);
    if waits.is_empty() {
        return "Swarm locked.\n".to_owned();
    }
    format!("Swarm locked.\n{}\n", clean_lines(&waits))
}

#[cfg(test)]
#[path = "unlock_tests.rs"]
mod tests;
