//! `wardroom swarm update`: changes the cluster's settings.
//!
//! On a terminal, the command asks before it turns autolock on or off, because both have consequences. With autolock, a
//! restarted manager needs the unlock key. Without it, a stolen disk can be decrypted.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use wardroom_api::v1::{self};
use wardroom_report::Report;
use wardroom_spec::duration;

use super::unlock_key;
use crate::follow::Verbosity;
use crate::follow::keys::LockChange;
use crate::nouns::swarm;
use crate::nouns::swarm::requests::update_request;
use crate::output::Ask;
use crate::output::Change;
use crate::output::KeyTarget;
use crate::output::Plan;
use crate::session::Session;

#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct SwarmUpdate {
    /// Turn autolock on or off; turning it on prints the unlock key
    #[arg(long, value_name = "true|false")]
    pub autolock: Option<bool>,
    /// Set how long node certificates are valid, at least 1h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub cert_expiry: Option<Duration>,
    /// Set the heartbeat interval of workers
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub dispatcher_heartbeat: Option<Duration>,
    /// Set the number of finished tasks to keep per replica
    #[arg(long, value_name = "N")]
    pub task_history_limit: Option<u32>,
    /// Set the number of Raft log entries between snapshots
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_interval: Option<u64>,
    /// Forbid `wardroom run --env`, because environment variables leak easily
    #[arg(long, value_name = "true|false")]
    pub refuse_env: Option<bool>,
    /// Allow the operator role to run process tasks on managers; such tasks could take over the cluster
    #[arg(long, value_name = "true|false")]
    pub operators_on_managers: Option<bool>,
    /// Treat members of the control socket's Unix group as admins unless they have an assigned role
    #[arg(long, value_name = "true|false")]
    pub group_admins: Option<bool>,
    /// Allow runners, such as CI jobs, to fetch secrets with a token
    #[arg(long, conflicts_with = "no_runners")]
    pub runners: bool,
    /// Deny access to all runners, including those that are connected
    #[arg(long)]
    pub no_runners: bool,
    /// After a restore, confirm that the original cluster is no longer running
    #[arg(long)]
    pub old_cluster_gone: bool,
    /// Return without waiting for all managers to apply the change
    #[arg(short, long)]
    pub detach: bool,
}

/// `swarm update`: changes the settings. If that turns autolock on, also prints and activates the unlock key. If it
/// turns autolock on or off, waits for the managers unless detached.
pub async fn run(update: &SwarmUpdate, session: &mut Session) -> Result<(), Report> {
    let mut request = update_request(update)?;
    let autolock_change = autolock_change(update, session).await?;
    let mut plan = match autolock_change {
        Some(AutolockChange::On) => Plan::for_cluster("Turn autolock on", "turn autolock on"),
        Some(AutolockChange::Off) => Plan::for_cluster("Turn autolock off", "turn autolock off")
            .caution("a manager's disk can then be read without a key"),
        None => Plan::for_cluster("Change the cluster's settings", "change them"),
    };
    let mut erases_values = false;
    if update.old_cluster_gone {
        let v1::Plan { steps, checks, .. } = session.leader_plan(&request, plan.kind, &plan.name).await?;
        let checks = checks.into_iter().filter(|check| check.level() == v1::CheckLevel::Warn);
        plan.warnings = checks.map(|check| check.text).collect();
        // Workers may have the only copies of values that are newer than the backup.
        for step in steps.iter().filter(|step| step.action() == v1::PlanAction::Destroy) {
            erases_values = true;
            plan.warnings.insert(format!("{}: {}", step.subject, step.detail));
        }
    }
    let is_risky = autolock_change.is_some() || !plan.warnings.is_empty();
    let ask = if erases_values { Ask::Always } else { Ask::on_terminal_if(is_risky) };
    if !session.approve_request(ask, &mut request, plan).await? {
        return Ok(());
    }

    let answer = session.call(request).await?;
    let without_lock = KeyTarget { locks: Some(false), ..KeyTarget::default() };
    match autolock_change {
        Some(AutolockChange::On) => session.output.accepted(answer.index, Change::UnlockKey),
        Some(AutolockChange::Off) => session.output.accepted(answer.index, Change::Lock(without_lock)),
        None => session.output.done("updated the settings"),
    }
    session.output.line_or_json("Swarm updated.", &json!({ "index": answer.index }))?;

    // The console shows a new key on a page of its own, and activates it there.
    if session.output.frontend.follows_changes() {
        return Ok(());
    }
    let change = match autolock_change {
        None => return Ok(()),
        // JSON output does not contain the key, so the key is not activated yet.
        Some(AutolockChange::On) if session.output.is_json() => {
            session.output.note(unlock_key::KEY_NOT_ACTIVE_NOTE);
            return Ok(());
        }
        Some(AutolockChange::On) => unlock_key::show_and_activate_new_key(session).await?,
        Some(AutolockChange::Off) => LockChange { index: answer.index, target: without_lock },
    };
    if update.detach {
        return Ok(());
    }
    change.wait(Verbosity::Normal, session).await
}

/// Whether autolock is turned on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AutolockChange {
    On,
    Off,
}

async fn autolock_change(update: &SwarmUpdate, session: &Session) -> Result<Option<AutolockChange>, Report> {
    match update.autolock {
        None => Ok(None),
        Some(wanted) => Ok(required_autolock_change(&session.cluster().await?, wanted)),
    }
}

/// Returns the change that brings autolock to the requested setting, or `None` if it has that setting already.
fn required_autolock_change(cluster: &v1::Cluster, turn_on: bool) -> Option<AutolockChange> {
    // Autolock only takes effect once its key has been shown and activated. Until then we treat it as off, so that
    // turning it on again shows and activates the key.
    let is_in_effect = cluster.autolock && swarm::inactive_key_epoch(cluster).is_none();
    if turn_on && !is_in_effect {
        Some(AutolockChange::On)
    } else if !turn_on && cluster.autolock {
        Some(AutolockChange::Off)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn autolock_changes_only_if_the_setting_differs() {
        let cluster = |autolock, unlock_key_kept_at_ms| v1::Cluster {
            autolock,
            keys: Some(v1::ClusterKeys { unlock_key_epoch: 2, unlock_key_kept_at_ms, ..v1::ClusterKeys::default() }),
            ..v1::Cluster::default()
        };
        assert_eq!(required_autolock_change(&cluster(false, 5), true), Some(AutolockChange::On));
        assert_eq!(required_autolock_change(&cluster(false, 5), false), None);
        assert_eq!(required_autolock_change(&cluster(true, 5), true), None);
        assert_eq!(required_autolock_change(&cluster(true, 5), false), Some(AutolockChange::Off));
        assert_eq!(
            required_autolock_change(&cluster(true, 0), true),
            Some(AutolockChange::On),
            "the key was never shown"
        );
    }
}
