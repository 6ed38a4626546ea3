//! `wardroom swarm unlock` and `lock`.
//!
//! `unlock` keeps reading keys, or shares of a split key, until all managers that the local socket serves are unlocked.
//! A malformed key, a wrong key, too many attempts and an already unlocked manager each get their own error.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use serde_json::Value;
use wardroom_api::{CallError, Cause, v1};
use wardroom_report::sanitize::sanitize_lines;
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
const NOT_IN_SWARM: &str = "this node is not part of a swarm";

/// `swarm unlock`: reads keys or shares one at a time and sends them to the local managers, until none of them is
/// locked.
pub async fn run(unlock: &SwarmUnlock, session: &mut Session) -> Result<(), Report> {
    let mut source = KeySource::open(unlock)?;
    let mut status = lock_status(session).await?;
    check_locked(&status)?;
    if source.is_interactive() {
        session.output.info(&describe_awaited_keys(&status));
    }

    let mut has_entered_key = false;
    while status.locked {
        let Some(key) = source.next(&prompt(&status))? else {
            return Err(incomplete_input_error(&status, has_entered_key, source.is_interactive()));
        };
        has_entered_key = true;
        let message = v1::UnlockRequest { key: Some(v1::Confidential::new(key.expose().to_vec())) };
        match session.client.call_within(LONG_DEADLINE, message).await {
            Ok(next) => {
                // On a terminal, the next prompt already says how many shares were accepted, so we don't print a note
                // as well.
                let prompt_shows_progress = source.is_interactive() && next.shares_have > status.shares_have;
                if !prompt_shows_progress && let Some(note) = progress_note(&status, &next) {
                    session.output.info(&note);
                }
                status = next;
            }
            // Once a share has been accepted, a typo shouldn't end the command, because other people may already have
            // entered their shares. Report the mistake and prompt again.
            Err(CallError::Invalid(text)) if source.is_interactive() && status.shares_have > 0 => {
                session.output.info(&text);
            }
            Err(error) => {
                let latest_status = lock_status(session).await.unwrap_or(status);
                return Err(explain_refusal(error, &latest_status));
            }
        }
    }
    if session.output.is_json() {
        return session.output.json(&lock_status_json(&status));
    }
    Ok(())
}

/// Reads the lock status of the managers that the session's local socket serves.
pub async fn lock_status(session: &Session) -> Result<v1::LockStatus, Report> {
    session.call_lock(v1::GetLockRequest {}).await
}

fn check_locked(status: &v1::LockStatus) -> Result<(), Report> {
    if status.locked {
        return Ok(());
    }
    if status.cluster_id.is_empty() {
        return Err(Report::new(Exit::Conflict, NOT_IN_SWARM)
            .hint("create a cluster with `wardroom swarm init`, or join one with `wardroom swarm join`"));
    }
    Err(Report::new(Exit::Conflict, NOT_LOCKED).hint("`wardroom swarm info` shows the state of this machine"))
}

/// Describes which locked managers are waiting for which unlock key. For example,
/// `manager-1, manager-2 wait for the unlock key of epoch 2 (check 0a1b2c3d)`.
pub fn describe_awaited_keys(status: &v1::LockStatus) -> String {
    let mut by_key: BTreeMap<(u32, &str), Vec<&str>> = BTreeMap::new();
    for manager in &status.managers {
        let key = (manager.unlock_key_epoch, manager.unlock_key_check.as_str());
        let name = if manager.hostname.is_empty() { &manager.node_id } else { &manager.hostname };
        by_key.entry(key).or_default().push(name);
    }

    let mut parts = Vec::new();
    for ((epoch, check), mut names) in by_key {
        names.sort_by(|a, b| natural_order(a, b));
        let verb = if names.len() == 1 { "waits" } else { "wait" };
        let check = if check.is_empty() { String::new() } else { format!(" (check {check})") };
        parts.push(format!("{} {verb} for the unlock key of epoch {epoch}{check}", names.join(", ")));
    }
    parts.join("; ")
}

fn prompt(status: &v1::LockStatus) -> String {
    if status.shares_have == 0 {
        return "Enter unlock key: ".to_owned();
    }
    format!("{}; Enter unlock key or share: ", accepted_shares_text(status))
}

fn accepted_shares_text(status: &v1::LockStatus) -> String {
    format!("share {} of {} accepted", status.shares_have, status.shares_need)
}

/// Describes the effect of a key or share that was just accepted, by comparing the lock status `before` and `now`.
/// Returns `None` once all managers are unlocked.
fn progress_note(before: &v1::LockStatus, now: &v1::LockStatus) -> Option<String> {
    if !now.locked {
        return None;
    }
    let mut unlocked_names = Vec::new();
    for manager in &before.managers {
        let is_still_locked = now.managers.iter().any(|locked| locked.node_id == manager.node_id);
        if !is_still_locked {
            unlocked_names.push(manager.hostname.as_str());
        }
    }
    if !unlocked_names.is_empty() {
        return Some(format!("unlocked: {}; {}", unlocked_names.join(", "), describe_awaited_keys(now)));
    }
    if now.shares_have > before.shares_have {
        return Some(accepted_shares_text(now));
    }
    Some("this share was already accepted".to_owned())
}

/// Builds the error for input that ended before all managers were unlocked.
fn incomplete_input_error(status: &v1::LockStatus, has_entered_key: bool, is_interactive: bool) -> Report {
    if !has_entered_key && is_interactive {
        return Report::new(Exit::Locked, "cancelled, the swarm is still locked").hint(describe_awaited_keys(status));
    }
    if !has_entered_key {
        return Report::usage("no unlock key was entered")
            .hint("put the key (SWMKEY-1-...) or each share (SWMSHARE-1-...) on its own line");
    }
    if status.shares_have > 0 {
        let text =
            format!("the swarm is still locked: {} of {} shares were accepted", status.shares_have, status.shares_need);
        return Report::new(Exit::Locked, text)
            .hint("continue with `wardroom swarm unlock`; accepted shares are kept for 15 minutes after the last one");
    }
    Report::new(Exit::Locked, format!("the swarm is still locked: {}", describe_awaited_keys(status)))
        .hint(EARLIER_KEY_HINT)
}

const EARLIER_KEY_HINT: &str =
    "to show the key of an earlier epoch, run `wardroom swarm unlock-key --epoch N` on an unlocked manager";

/// Explains why a key was refused. `status` is the state after the refusal.
fn explain_refusal(error: CallError, status: &v1::LockStatus) -> Report {
    let text = sanitize_lines(&error.to_string());
    match error {
        CallError::Invalid(_) => {
            Report::usage(text).hint("a key starts with SWMKEY-1-, and a share starts with SWMSHARE-1-")
        }
        _ if error.cause() == Some(Cause::WrongUnlockKey) => {
            let waiting = if status.managers.is_empty() { String::new() } else { describe_awaited_keys(status) + "; " };
            Report::new(Exit::Permission, text).hint(waiting + EARLIER_KEY_HINT)
        }
        CallError::Unavailable(_) if status.wait_ms > 0 => Report::new(Exit::Conflict, too_many_attempts_text(status))
            .hint("wait, then enter the correct key; every key is refused during the waiting period"),
        CallError::Precondition(_) => {
            Report::new(Exit::Conflict, NOT_LOCKED).hint("another operator has unlocked the swarm in the meantime")
        }
        other => other.into(),
    }
}

fn too_many_attempts_text(status: &v1::LockStatus) -> String {
    // Round the time up to whole seconds. Otherwise a user who waits exactly as long as we say would still be refused.
    let left_ms = status.wait_ms.saturating_add(999);
    let left = time::duration(i64::try_from(left_ms).unwrap_or(i64::MAX)).to_lowercase();
    format!("swarm could not be unlocked: too many wrong keys; try again in {left}")
}

fn locked_manager_json(manager: &v1::LockedManager) -> Value {
    object!(manager =>
        node_id, hostname, unlock_key_epoch, unlock_key_check,
    )
}

pub fn lock_status_json(status: &v1::LockStatus) -> Value {
    object!(status =>
        locked, cluster_id,
        managers: status.managers.iter().map(locked_manager_json).collect::<Value>(),
        shares_have, shares_need,
        wrong_keys: status.wrong,
        wait_ms,
    )
}

/// `wardroom swarm lock`: locks the managers that the local socket serves. They stay locked until an operator enters
/// the unlock key.
pub async fn lock(session: &mut Session) -> Result<(), Report> {
    // In the API, locking is called `Close`.
    if !session.approve(Ask::OnTerminal, Calls::of(&v1::CloseRequest {}), super::plans::lock(session)).await? {
        return Ok(());
    }
    let status = session.call_lock(v1::CloseRequest {}).await?;
    session.output.frontend.report(Outcome::Locked(status.clone()));
    if session.output.is_json() {
        return session.output.json(&lock_status_json(&status));
    }
    session.output.text(&locked_message(&status))
}

fn locked_message(status: &v1::LockStatus) -> String {
    let awaited_keys = describe_awaited_keys(status);
    if awaited_keys.is_empty() {
        return "Swarm locked.\n".to_owned();
    }
    format!("Swarm locked.\n{}\n", sanitize_lines(&awaited_keys))
}

#[cfg(test)]
#[path = "unlock_tests.rs"]
mod tests;
