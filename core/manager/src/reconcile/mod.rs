//! Runs the leader's loops, which compare what is with what should be and propose changes.
//!
//! The loops run on the leader only, and start when a change is applied or a wait ends. They look at what the change
//! concerns (`worklist/scope.rs`), decide, propose, and decide again only once their own proposal is applied, so that
//! nothing is proposed twice.

mod agenda;
#[cfg(test)]
pub(crate) mod cluster_fixture;
mod decision;
mod lost_workers;
mod reaper;
mod restart;
mod retention;
mod rollout;
pub(crate) mod rollout_queue;
mod roots;
mod rotation;
mod runners;
mod settled;
mod slots;
mod tasks;
#[cfg(test)]
mod tests;
mod unreachable;
mod update;
#[cfg(test)]
mod worker_fixture;

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use lost_workers::FirstSeen;
use tokio::sync::broadcast::Receiver;
use tokio::time::Instant;
use wardroom_keys::failpoint::is_planted;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::TaskId;
use wardroom_state::model::node::NodeState;

use crate::context::Context;
use crate::context::sessions::heartbeat_ms;
use crate::placement::Usage;
use crate::raft::ProposeError;
use crate::reconcile::agenda::Agenda;
use crate::reconcile::decision::Decision;
use crate::replica::{Applied, Changes, ScanThrottle};
use crate::worklist::Scope;

/// Pause after a failed proposal, because the state that it was based on is about to change.
const PAUSE: Duration = Duration::from_millis(500);
/// How often a round looks at everything. So a dependency that `worklist/scope.rs` does not know delays a service, but
/// does not stop it for good. This needs no timer, because the loop wakes often to check the workers' heartbeats.
const FULL_ROUND: Duration = Duration::from_secs(600);
/// How much later workers may register in slow motion: during a long election they come to look only this often.
const SLOW_MOTION_GRACE: Duration = Duration::from_secs(8);

/// Runs the loops for one term. Returns only if the replica is gone; the caller drops the future when the term ends.
pub(crate) async fn lead(context: Context) {
    let context = &context;
    context.replica.read(|state| context.time.begin(state));
    let _term = context.tables.sessions.lead(Instant::now());
    let mut applied = context.replica.subscribe();
    let mut corrections = context.time.corrections();
    let mut leader = Leader::default();
    let mut changes = Changes::everything();
    let mut throttle = ScanThrottle::default();
    let mut full_round = Instant::now() + FULL_ROUND;
    // A leader that misses its quorum for a moment drops these loops, and starts them again in the same term.
    let mut may_have_proposed = true;
    loop {
        // A proposal that was not confirmed can still be applied. A round before that would fill a slot twice.
        if std::mem::take(&mut may_have_proposed) && context.consensus.apply_proposed().await.is_err() {
            return;
        }
        throttle.wait().await;
        if full_round <= Instant::now() {
            changes.everything = true;
            full_round = Instant::now() + FULL_ROUND;
        }
        let round = leader.decide(context, &mut changes, &mut applied);
        throttle.record_scan(round.objects);
        let mut again = round.again;
        if !round.commands.is_empty() {
            match propose_all(context, round.commands).await {
                Ok(()) => continue,
                // A worker's report changed the state in between; the next round takes it into account.
                Err(ProposeError::Refused(refusal)) => tracing::debug!(%refusal, "a reconcile step was refused"),
                Err(error) => {
                    tracing::warn!(%error, "a reconcile step was not confirmed");
                    may_have_proposed = true;
                }
            }
            again = Some(Instant::now() + PAUSE);
        }
        tokio::select! {
            biased;
            open = changes.next(&mut applied) => if !open { return },
            Ok(()) = corrections.changed() => {}
            () = tokio::time::sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
        }
    }
}

/// The result of one round: commands to propose, or when to decide again.
struct Round {
    commands: Vec<Command>,
    again: Option<Instant>,
    /// The number of objects that it has looked at.
    objects: usize,
}

/// What the loops remember during a term.
#[derive(Default)]
struct Leader {
    agenda: Agenda,
    seen: Option<FirstSeen>,
    /// When a worker may count as lost.
    workers_again: Option<Instant>,
}

impl Leader {
    /// Returns the commands of the first loop that has any. The other loops decide again after its change.
    fn decide(&mut self, context: &Context, changes: &mut Changes, applied: &mut Receiver<Arc<Applied>>) -> Round {
        let now = Instant::now();
        let mut new_id = || TaskId::new(context.new_id());
        context.replica.read(|state| {
            // Under the state's lock, because the agenda has to know every change that this state contains.
            changes.take_queued(applied);
            let changes = std::mem::take(changes);
            let now_ms =
                if is_planted("reconcile.own-clock") { context.clock.now_ms() } else { context.time.now_ms(state) };
            self.agenda.add(state, &changes, now_ms);
            let mut objects = self.agenda.objects(state);
            // The cluster's settings include the heartbeat period.
            if changes.touches(|key| matches!(key, ObjectKey::Node(_) | ObjectKey::Cluster))
                || self.workers_again.is_some_and(|at| at <= now)
            {
                objects += state.nodes().len();
                let lost = self.lost_workers(context, state, now);
                if !lost.is_empty() {
                    return Round { commands: lost, again: None, objects };
                }
            }
            let decision = self.agenda.round(state, now_ms, &mut new_id);
            let due = decision.again_at_ms.map(|at_ms| {
                let wait_ms = u64::try_from(at_ms.saturating_sub(now_ms)).unwrap_or(0).max(1);
                now + Duration::from_millis(wait_ms)
            });
            let again = self.workers_again.into_iter().chain(due).min();
            Round { again: again.filter(|_| decision.commands.is_empty()), commands: decision.commands, objects }
        })
    }

    /// Marks workers as down, unknown or ready. Without such a change, sets when to look again.
    fn lost_workers(&mut self, context: &Context, state: &State, now: Instant) -> Vec<Command> {
        let period = Duration::from_millis(heartbeat_ms(state));
        let Some(mut liveness) = context.tables.sessions.liveness(period) else {
            return Vec::new();
        };
        let seen = self.seen.get_or_insert_with(|| FirstSeen::begin(state, liveness.leading_since));
        if *context.consensus.timing.slow_motion().borrow() {
            liveness.leading_since += SLOW_MOTION_GRACE;
        }
        seen.update(state, now);
        let lost = lost_workers::decide(state, &liveness, seen, now);
        self.workers_again = if lost.is_empty() { lost_workers::next(state, &liveness, seen) } else { Some(now) };
        lost
    }
}

/// Runs the loops for the objects in the scope. Returns the commands of the first loop that has any, or else when to
/// decide again.
fn loops(state: &State, scope: &Scope, usage: &Usage, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Decision {
    let new_id = RefCell::new(new_id);
    // Judge failures before replacing tasks, and replace tasks before deleting their history.
    let loops: [&dyn Fn() -> Decision; 9] = [
        &|| rotation::decide(state, now_ms),
        &|| update::decide(state, scope, now_ms),
        &|| tasks::decide(state, scope, usage, now_ms, &mut **new_id.borrow_mut()),
        &|| rollout::decide(state, scope, usage, now_ms, &mut **new_id.borrow_mut()),
        &|| reaper::remove_one_off_services(state, scope),
        &|| reaper::decide(state, scope),
        &|| retention::decide(state, scope, now_ms),
        &|| roots::decide(state, now_ms),
        &|| runners::decide(state, now_ms),
    ];
    let mut commands = Vec::new();
    let mut progress = Vec::new();
    let mut waits = Decision::default();
    for decide in loops {
        let mut decision = decide();
        // The progress of a rotation changes with each receipt, so the other loops must not wait until it is recorded.
        progress.extend(decision.commands.extract_if(.., |command| rotation::is_progress(state, command)));
        commands.append(&mut decision.commands);
        if !commands.is_empty() {
            break;
        }
        waits.add_times(decision);
    }
    commands.append(&mut progress);
    if commands.is_empty() { waits } else { Decision { commands, ..Decision::default() } }
}

/// Proposes the commands in order, and stops at the first that fails. Each is applied here when its call returns.
async fn propose_all(context: &Context, commands: Vec<Command>) -> Result<(), ProposeError> {
    for command in commands {
        if let Command::SetNodeState { node, state: NodeState::Down, .. } = &command {
            // A worker that was only slow then has to register again, which makes it ready again.
            context.tables.sessions.drop_node(node);
        }
        context.proposer.propose_as_system(command).await?;
    }
    Ok(())
}
