//! `wardroom swarm unlock-key`: shows or rotates the unlock key. The key can be shown whole, or split into shares for
//! several people. Keys are written only to standard output.

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::CallError;
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Exit, Report};
use zeroize::Zeroizing;

use crate::connection::endpoint::ClusterEndpoint;
use crate::follow::Verbosity;
use crate::follow::keys::LockChange;
use crate::nouns::swarm;
use crate::output::Ask;
use crate::output::Change;
use crate::output::KeyTarget;
use crate::output::Plan;
use crate::session::Session;

#[derive(Debug, Default, Args)]
pub struct SwarmUnlockKey {
    /// Create a new unlock key for all managers
    #[arg(long, conflicts_with = "epoch")]
    pub rotate: bool,
    /// Print only the key or its shares (one per line)
    #[arg(short, long)]
    pub quiet: bool,
    /// Split the key into N shares
    #[arg(long, value_name = "N", requires = "threshold", value_parser = clap::value_parser!(u32).range(2..=255))]
    pub shares: Option<u32>,
    /// Set the number of shares required to unlock a manager
    #[arg(long, value_name = "K", requires = "shares", value_parser = clap::value_parser!(u32).range(2..=255))]
    pub threshold: Option<u32>,
    /// Show the unlock key for epoch N; each key rotation starts a new epoch
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub epoch: Option<u32>,
    /// Return without waiting for all managers to use the new key
    #[arg(short, long)]
    pub detach: bool,
}

/// The note that we print when autolock is turned on with JSON output. That output doesn't contain the new unlock key,
/// so the user still has to display and activate it.
pub const KEY_NOT_ACTIVE_NOTE: &str =
    "autolock takes effect once the unlock key is active; `wardroom swarm unlock-key` shows and activates it";

/// `swarm unlock-key`: prints the unlock key, or rotates it. If the printed key is new and not active yet, printing it
/// also activates it.
pub async fn run(arguments: &SwarmUnlockKey, session: &mut Session) -> Result<(), Report> {
    super::check_plan_has_rotate(arguments.rotate, session)?;
    check_threshold(arguments)?;
    if arguments.rotate {
        return rotate(arguments, session).await;
    }
    let cluster = session.cluster().await?;
    let answer = read_key(arguments, session).await?;
    let printed_key = PrintedKey::new(&answer, arguments)?;
    print_key(&answer, &printed_key, arguments, session)?;

    if swarm::inactive_key_epoch(&cluster) == Some(answer.epoch) {
        return activate_shown_key(answer.epoch, arguments, session).await;
    }
    if !arguments.quiet && !session.output.is_json() {
        note_managers_with_other_keys(&cluster, answer.epoch, session).await;
    }
    Ok(())
}

/// Activates a key that was created earlier but never shown, now that we have printed it. Such a key is left over from
/// an interrupted command or from the console.
async fn activate_shown_key(epoch: u32, arguments: &SwarmUnlockKey, session: &mut Session) -> Result<(), Report> {
    if session.read_only {
        session.output.note("this key is not active yet; run the command without --read-only to activate it");
        return Ok(());
    }
    if !arguments.quiet {
        session.output.note("this is a new key; the managers require it from now on");
    }
    activate_and_wait(epoch, arguments, session).await
}

fn check_threshold(arguments: &SwarmUnlockKey) -> Result<(), Report> {
    match (arguments.shares, arguments.threshold) {
        (Some(shares), Some(threshold)) if threshold > shares => {
            Err(Report::usage(format!("--threshold {threshold} is larger than --shares {shares}"))
                .hint("choose a --threshold that is not larger than --shares"))
        }
        _ => Ok(()),
    }
}

async fn read_key(arguments: &SwarmUnlockKey, session: &Session) -> Result<v1::GetUnlockKeyResponse, CallError> {
    // An omitted option becomes 0, which selects the current key and doesn't split it into shares.
    let message = v1::GetUnlockKeyRequest {
        epoch: arguments.epoch.unwrap_or_default(),
        shares: arguments.shares.unwrap_or_default(),
        threshold: arguments.threshold.unwrap_or_default(),
    };
    session.call(message).await
}

/// Creates a new unlock key, prints it, and only then activates it. That order ensures that the managers don't require
/// a key that nobody has seen.
async fn rotate(arguments: &SwarmUnlockKey, session: &mut Session) -> Result<(), Report> {
    let mut request = v1::RotateUnlockKeyRequest::default();
    let plan = Plan::for_cluster("New unlock key", "rotate its unlock key")
        .caution("the new key is shown next; the old key will unlock only managers that are currently down");
    if !session.approve_request(Ask::OnTerminal, &mut request, plan).await? {
        return Ok(());
    }
    let index = session.call(request).await?.index;
    session.output.accepted(index, Change::UnlockKey);
    // The console shows the key on a page of its own, and activates it there.
    if session.output.frontend.follows_changes() {
        return Ok(());
    }

    let answer = read_key(arguments, session).await;
    let answer = answer.map_err(|error| key_not_shown_error(error.into()))?;
    let printed_key = PrintedKey::new(&answer, arguments).map_err(key_not_shown_error)?;
    print_key(&answer, &printed_key, arguments, session).map_err(key_not_shown_error)?;
    activate_and_wait(answer.epoch, arguments, session).await
}

/// Prints and flushes the key, so that it is visible before it is activated.
fn print_key(
    answer: &v1::GetUnlockKeyResponse,
    printed_key: &PrintedKey<'_>,
    arguments: &SwarmUnlockKey,
    session: &mut Session,
) -> Result<(), Report> {
    if arguments.quiet {
        return session.output.text(&printed_key.plain_text());
    }
    if session.output.is_json() {
        return session.output.json(&document(answer, printed_key));
    }
    if arguments.rotate {
        session.output.text("Successfully rotated manager unlock key.\n\n")?;
    }
    session.output.text(&printed_key.with_instructions(unlock_program(&session.target)))?;
    if let Some(threshold) = printed_key.threshold {
        session.output.info(&format!(
            "WARNING: give each share to a different person; any {threshold} shares together are equivalent to the key"
        ));
    }
    Ok(())
}

/// Returns the name of the program that unlocks the managers: `wardroom`, or `docker` for a Docker Swarm.
fn unlock_program(target: &ClusterEndpoint) -> &'static str {
    target.capabilities().cli_name
}

/// Prints the unlock key after autolock was turned on, and then tells the managers to start requiring it. Returns the
/// keys that every manager should end up with, so that the caller can wait for them.
pub async fn show_and_activate_new_key(session: &mut Session) -> Result<LockChange, Report> {
    let message = v1::GetUnlockKeyRequest::default();
    let answer = session.call(message).await.map_err(|error| key_not_shown_error(error.into()))?;
    let key = answer.key.as_ref().ok_or_else(|| key_not_shown_error(no_key_error()))?;
    let key = swarm::key_text(key).map_err(key_not_shown_error)?;
    let program = unlock_program(&session.target);
    session.output.text(&key_instructions(program, key, "after it restarts")).map_err(key_not_shown_error)?;
    activate(answer.epoch, session).await
}

/// Prints a note for each manager that the printed key does not unlock.
async fn note_managers_with_other_keys(cluster: &v1::Cluster, printed_epoch: u32, session: &mut Session) {
    // Errors are ignored, because this is only a note.
    let (Some(keys), Ok(view)) = (&cluster.keys, session.view(&[Kind::Node]).await) else {
        return;
    };
    for manager in &keys.managers {
        if let Some(remark) = other_key_remark(manager, printed_epoch) {
            session.output.note(&format!("{} {remark}", view.hostname(&manager.node_id)));
        }
    }
}

/// Describes which unlock key a manager needs, if it isn't the key of `printed_epoch` that the user was just shown.
fn other_key_remark(manager: &v1::ManagerKeys, printed_epoch: u32) -> Option<String> {
    let needs_unlock_key = manager.locks;
    if !needs_unlock_key {
        return Some("does not need a key yet".to_owned());
    }
    let epoch = manager.unlock_key_epoch;
    if epoch == printed_epoch {
        return None;
    }
    Some(format!(
        "still needs the unlock key of epoch {epoch}; show it with `wardroom swarm unlock-key --epoch {epoch}`"
    ))
}

/// Builds the JSON output with the key or its shares. No other command prints an unlock key in JSON.
fn document(answer: &v1::GetUnlockKeyResponse, printed_key: &PrintedKey<'_>) -> Value {
    let mut document = json!({ "epoch": answer.epoch, "index": answer.index });
    if let Some(threshold) = printed_key.threshold {
        document["shares"] = json!(printed_key.lines);
        document["threshold"] = threshold.into();
    } else {
        document["unlock_key"] = printed_key.lines[0].into();
    }
    document
}

/// Activates the unlock key of this epoch after it was printed. Returns the key state that every manager must reach.
///
/// Managers do not require a new key before it is activated, so a key that was never shown cannot lock anyone out.
pub async fn activate(epoch: u32, session: &Session) -> Result<LockChange, Report> {
    let message = v1::KeepUnlockKeyRequest { epoch };
    let response = session.call(message).await.map_err(|error| {
        let report = Report::from(error).with_context("the printed unlock key is not active yet");
        report.hint("run `wardroom swarm unlock-key` to show and activate the new key")
    })?;
    let target = KeyTarget { dek_order: response.order, unlock_key_epoch: epoch, locks: Some(true) };
    Ok(LockChange { index: response.index, target })
}

/// Tells the managers to start requiring the unlock key of this epoch. Unless detached, waits until all do.
async fn activate_and_wait(epoch: u32, arguments: &SwarmUnlockKey, session: &Session) -> Result<(), Report> {
    let change = activate(epoch, session).await?;
    if arguments.detach {
        return Ok(());
    }
    change.wait(Verbosity::quiet_if(arguments.quiet), session).await
}

/// Rewords an error that kept a new unlock key from being read or printed. The message explains that the key isn't
/// active, so nobody is locked out.
pub fn key_not_shown_error(mut report: Report) -> Report {
    if report.quiet {
        report = Report::failure("the output is closed");
    }
    let report = report.with_context("a new unlock key was created, but could not be shown and is not active");
    report.hint("run `wardroom swarm unlock-key` to show and activate it")
}

/// Returns Docker's error for a cluster without autolock.
pub fn no_key_error() -> Report {
    Report::new(Exit::Conflict, "no unlock key is set").hint("set one with `wardroom swarm update --autolock=true`")
}

/// Returns Docker's instructions for a new unlock key, as printed by `swarm init --autolock`.
pub fn unlock_text(key: &str) -> Zeroizing<String> {
    key_instructions("wardroom", key, "after it restarts")
}

fn key_instructions(program: &str, key: &str, when: &str) -> Zeroizing<String> {
    Zeroizing::new(format!(
        "To unlock a swarm manager {when}, run the `{program} swarm unlock`\n\
         command and provide the following key:\n\n    {key}\n\n\
         Remember to store this key in a password manager, since without it you\n\
         will not be able to restart the manager.\n"
    ))
}

/// An unlock key, or its shares, ready to be printed.
pub struct PrintedKey<'a> {
    /// The lines to print: either the whole unlock key, or one line for each share that it was split into.
    lines: Vec<&'a str>,
    /// How many shares unlock a manager. `None` for the whole key.
    threshold: Option<u32>,
    /// The epoch that the user asked for with `--epoch`.
    requested_epoch: Option<u32>,
}

impl<'a> PrintedKey<'a> {
    /// Takes the shares from the answer, or the whole key if there are none. Fails if the answer has neither.
    pub fn new(answer: &'a v1::GetUnlockKeyResponse, arguments: &SwarmUnlockKey) -> Result<Self, Report> {
        let is_whole = answer.shares.is_empty();
        let parts = if is_whole { answer.key.as_slice() } else { &answer.shares };
        let lines: Vec<&str> = parts.iter().map(swarm::key_text).collect::<Result<_, _>>()?;
        if lines.concat().is_empty() {
            return Err(no_key_error());
        }
        let threshold = if is_whole { None } else { arguments.threshold };
        Ok(Self { lines, threshold, requested_epoch: arguments.epoch })
    }

    /// Returns only the key, or one share per line, for `--quiet`.
    pub fn plain_text(&self) -> Zeroizing<String> {
        Zeroizing::new(self.lines.join("\n") + "\n")
    }

    /// Returns the key or its numbered shares, with instructions for unlocking a manager with `program`.
    pub fn with_instructions(&self, program: &str) -> Zeroizing<String> {
        let Some(threshold) = self.threshold else {
            // The key is not split into shares, so it is the only line.
            let when = match self.requested_epoch {
                Some(epoch) => format!("that needs the unlock key of epoch {epoch}"),
                None => "after it restarts".to_owned(),
            };
            return key_instructions(program, self.lines[0], &when);
        };
        let numbered = self.lines.iter().zip(1..).map(|(share, number)| format!("{number:>5}  {share}\n"));
        Zeroizing::new(format!(
            "To unlock a swarm manager after it restarts, any {threshold} of {} people must run the \
             `{program} swarm unlock`\ncommand, one after another, and provide their share:\n\n{}\nThese shares cannot \
             be combined with shares from another run of this command.\n",
            self.lines.len(),
            numbered.collect::<String>()
        ))
    }
}

#[cfg(test)]
#[path = "unlock_key_tests.rs"]
mod tests;
