//! `wardroom swarm`: dispatches its subcommands and implements `step-down`. Also has the helpers that describe
//! autolock, the unlock key and unfinished DEK rotations.

pub mod ca;
pub mod dek;
pub mod info;
pub mod init_join_leave;
pub mod join_token;
pub mod plans;
pub mod requests;
pub mod unlock;
pub mod unlock_key;
mod unlock_key_input;
pub mod update;

use clap::Subcommand;
use serde_json::json;
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_spec::enum_names;

use crate::command::Review;
use crate::command::{Command, command};
use crate::nouns::swarm::ca::SwarmCa;
use crate::nouns::swarm::dek::SwarmDek;
use crate::nouns::swarm::init_join_leave::SwarmInit;
use crate::nouns::swarm::init_join_leave::SwarmJoin;
use crate::nouns::swarm::join_token::SwarmJoinToken;
use crate::nouns::swarm::unlock::SwarmUnlock;
use crate::nouns::swarm::unlock_key::SwarmUnlockKey;
use crate::nouns::swarm::update::SwarmUpdate;
use crate::output::Ask;
use crate::output::Change;
use crate::session::{Calls, LONG_DEADLINE, Session};

#[derive(Debug, Subcommand)]
pub enum Swarm {
    Init(SwarmInit),
    Join(SwarmJoin),
    JoinToken(SwarmJoinToken),
    Leave {
        /// Leave even if this node is a manager
        #[arg(short, long)]
        force: bool,
    },
    Update(SwarmUpdate),
    Unlock(SwarmUnlock),
    UnlockKey(SwarmUnlockKey),
    Lock,
    Dek(SwarmDek),
    Ca(SwarmCa),
    StepDown {
        /// New leader (default: the manager with the most complete log)
        #[arg(value_name = "NODE")]
        to: Option<String>,
    },
    Info,
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("swarm", "init", "Create a cluster with this machine as its first manager").changing().review(Review::None),
    command("swarm", "join", "Join this machine to a cluster").changing().review(Review::None),
    command("swarm", "join-token", "Show or rotate a join token").key("6 n enter").changing_with("rotate"),
    command("swarm", "leave", "Leave the cluster and erase this machine's state and secrets").changing(),
    command("swarm", "update", "Update the settings of the cluster").key("3 .").changing().asking(),
    command("swarm", "unlock", "Unlock the managers on this machine").changing().review(Review::None),
    command("swarm", "unlock-key", "Show or rotate the unlock key").key("3 r").changing_with("rotate").asking(),
    command("swarm", "lock", "Lock the managers on this machine").key("3 .").changing().asking().destroying(),
    command("swarm", "dek", "Show or rotate the managers' DEKs, which the console calls disk keys")
        .key("3 .").changing_with("rotate").asking(),
    command("swarm", "ca", "Show or rotate the root certificate").key("3 .").changing_with("rotate").asking(),
    command("swarm", "step-down", "Transfer leadership to another manager").key("2 .").changing(),
    command("swarm", "info", "Show this machine's role and state in its cluster"),
];

pub async fn dispatch(command: &Swarm, session: &mut Session) -> Result<(), Report> {
    match command {
        Swarm::Init(args) => init_join_leave::init(args, session).await,
        Swarm::Join(args) => init_join_leave::join(args, session).await,
        Swarm::JoinToken(args) => join_token::run(args, session).await,
        Swarm::Leave { force } => init_join_leave::leave(*force, session).await,
        Swarm::Update(args) => update::run(args, session).await,
        Swarm::Unlock(args) => unlock::run(args, session).await,
        Swarm::UnlockKey(args) => unlock_key::run(args, session).await,
        Swarm::Lock => unlock::lock(session).await,
        Swarm::Dek(args) => dek::run(args, session).await,
        Swarm::Ca(args) => ca::run(args, session).await,
        Swarm::StepDown { to } => step_down(to.as_deref(), session).await,
        Swarm::Info => info::run(session).await,
    }
}

/// Converts an unlock key, one share of a split key, or a join token to text for printing. Fails unless it is printable
/// ASCII, as all valid ones are.
pub fn key_text(key: &v1::Confidential) -> Result<&str, Report> {
    match std::str::from_utf8(&key.bytes) {
        Ok(text) if text.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(text),
        _ => Err(Report::failure("the manager returned an invalid key or token")
            .hint("check that wardroom and the manager have the same version")),
    }
}

/// Refuses `--plan` without `--rotate`, because the command then changes nothing that could be planned.
fn check_plan_has_rotate(rotates: bool, session: &Session) -> Result<(), Report> {
    if session.only_plans() && !rotates {
        return Err(Report::usage("`--plan` flag requires the `--rotate` flag")
            .hint("without --rotate the command changes nothing"));
    }
    Ok(())
}

/// Describes the autolock setting, for example `off` or `on, unlock key epoch 2`.
pub fn autolock_text(cluster: &v1::Cluster) -> String {
    if !cluster.autolock {
        return "off".to_owned();
    }
    match &cluster.keys {
        Some(keys) => format!("on, unlock key epoch {}", keys.unlock_key_epoch),
        None => "on".to_owned(),
    }
}

/// If a new unlock key was created but hasn't been shown to the user and activated yet, returns its epoch (sequence
/// number). No manager requires such a key yet.
pub fn inactive_key_epoch(cluster: &v1::Cluster) -> Option<u32> {
    let keys = cluster.keys.as_ref()?;
    let is_initial_key = keys.unlock_key_epoch <= 1;
    let was_activated = keys.unlock_key_kept_at_ms != 0;
    let is_inactive = !is_initial_key && !was_activated;
    (cluster.autolock && is_inactive).then_some(keys.unlock_key_epoch)
}

/// Describes a disk key (DEK) rotation, and names the managers that haven't finished it. Returns `None` if all have.
pub fn describe_unfinished_rotation(order: &v1::DekOrder, view: &ClusterView) -> Option<String> {
    let unfinished_manager_ids = &order.owing;
    if unfinished_manager_ids.is_empty() {
        return None;
    }
    let hostnames: Vec<&str> = unfinished_manager_ids.iter().map(|id| view.hostname(id)).collect();
    Some(format!(
        "DEK rotation {} ({}) is not finished on {}",
        order.number,
        enum_names::describe_dek_reason(order),
        hostnames.join(", ")
    ))
}

/// `swarm step-down`: transfers leadership to the manager `to`, or to any other manager, and prints the new leader.
pub async fn step_down(to: Option<&str>, session: &mut Session) -> Result<(), Report> {
    let reference = to.unwrap_or_default();
    let message = v1::StepDownRequest { to: reference.to_owned() };
    if !session.approve(Ask::Never, Calls::of(&message), plans::step_down(to, session)).await? {
        return Ok(());
    }
    let answer = session.client.call_within(LONG_DEADLINE, message).await;
    let answer = session.explain_result(answer, Kind::Node, reference).await?;
    session.output.accepted(answer.index, Change::Leader { id: answer.leader.clone(), gap_ms: answer.gap_ms });
    let view = session.view(&[Kind::Node]).await?;
    let leader = view.hostname(&answer.leader);
    let document = json!({
        "leader": leader, "leader_id": answer.leader, "gap_ms": answer.gap_ms, "index": answer.index,
    });
    let text = format!("Manager {leader} is now the leader; changes were delayed by {} ms.", answer.gap_ms);
    session.output.line_or_json(&text, &document)
}

#[cfg(test)]
mod lock_state_tests {
    use super::*;
    use crate::fixture::nodes;

    fn cluster(autolock: bool, epoch: u32, kept_at_ms: i64) -> v1::Cluster {
        let manager = |node_id: &str, unlock_key_epoch, locks| v1::ManagerKeys {
            node_id: node_id.into(),
            unlock_key_epoch,
            locks,
            ..v1::ManagerKeys::default()
        };
        v1::Cluster {
            autolock,
            keys: Some(v1::ClusterKeys {
                unlock_key_epoch: epoch,
                unlock_key_kept_at_ms: kept_at_ms,
                managers: vec![manager("a", epoch, true), manager("b", epoch - 1, true), manager("c", 1, false)],
                ..v1::ClusterKeys::default()
            }),
            ..v1::Cluster::default()
        }
    }

    #[test]
    fn a_key_that_was_never_shown_is_not_active() {
        assert_eq!(inactive_key_epoch(&cluster(true, 2, 0)), Some(2));
        assert_eq!(inactive_key_epoch(&cluster(true, 2, 5)), None);
        assert_eq!(inactive_key_epoch(&cluster(false, 2, 0)), None);
        assert_eq!(inactive_key_epoch(&v1::Cluster::default()), None);
    }

    #[test]
    fn an_unfinished_dek_rotation_names_its_managers() {
        let mut order = v1::DekOrder { number: 4, owing: vec!["b".into(), "x".into()], ..v1::DekOrder::default() };
        order.set_reason(v1::DekReason::Demand);
        let managers = nodes(&[("a", "m1"), ("b", "m2"), ("c", "m3")]);
        assert_eq!(
            describe_unfinished_rotation(&order, &managers).unwrap(),
            "DEK rotation 4 (on demand) is not finished on m2, x"
        );
        order.owing.clear();
        assert_eq!(describe_unfinished_rotation(&order, &managers), None);
    }

    #[test]
    fn the_text_says_whether_autolock_is_on() {
        assert_eq!(autolock_text(&cluster(true, 3, 7)), "on, unlock key epoch 3");
        assert_eq!(autolock_text(&cluster(false, 3, 7)), "off");
    }
}
