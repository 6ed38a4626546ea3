//! Runs the leader's loops, which compare the cluster's actual state with its desired state and propose changes.
//!
//! A round starts when a change is applied or a wait ends. It examines the objects that the change concerns
//! (`worklist/scope.rs`), and runs the loops in the order of [`run_loops`] until one of them has commands to propose.
//!
//! # Guarantees
//!
//! - No step is proposed twice. A round starts only after the proposals of the previous round have been applied or
//!   refused, even if the leader received no confirmation for them.
//! - A new leader continues where the previous one stopped, because the loops derive every step from the replicated
//!   state and the cluster time. Only heartbeats are kept in memory, so a new leader waits for them again.
//! - A rotation is done only after every reachable task that follows the secret has verified the new version, and has
//!   stayed healthy with it. If the new version makes a task fail, the rotation returns to the previous version,
//!   provided that it still exists.
//! - Each service runs its update first and then its rotations (`rollout_queue`), so that a failure has one cause.
//! - A version is destroyed only if `State::reason_to_keep` finds nothing that needs it (`retention`).
//! - The record of a task is deleted only when its worker has no erasure left to confirm (`reaper`).
//!
//! # Assumptions
//!
//! - The caller runs [`lead`] only on the leader, and drops the future when this manager stops leading.
//! - The state machine checks each command when it applies it. A worker's report can change the state between a
//!   decision and its proposal, so a refusal is normal, and the next round decides again.
//! - [`Scope`] contains every object that a change can affect. This keeps a round cheap in a large cluster. If an
//!   object is missing, it is delayed until the next round that examines everything.
//! - A task on a node that is down probably still runs (`unreachable`). Rollouts do not wait for it, because one lost
//!   node would otherwise block every change. The exception is the first trial of a change (`settled`). A finished
//!   rotation therefore does not prove that the old value is unused; `crate::sources::uses` decides that.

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
pub(crate) mod settled;
mod shared_units;
mod slots;
mod slow_motion;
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

use lost_workers::WorkersFirstSeen;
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
use crate::reconcile::slow_motion::StepPauses;
use crate::replica::{Applied, Changes, ScanThrottle};
use crate::worklist::{Scope, earliest, time_until};

/// How long to pause after a proposal has failed. The cluster state is probably changing just then, so deciding again
/// at once would be pointless.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often a round examines all objects, and not only those that a change affects.
///
/// This is a safety net: if `worklist/scope.rs` overlooks a dependency, a service is delayed by at most this long. It
/// needs no timer of its own, because the leader wakes often anyway to check the workers' heartbeats.
const FULL_ROUND_INTERVAL: Duration = Duration::from_secs(600);
/// The extra time that workers get to connect to a new leader in a demo's slow motion. An election then takes so long
/// that their retries have backed off to this interval.
const SLOW_MOTION_GRACE: Duration = Duration::from_secs(8);

/// Runs the reconcile loops, and accepts worker sessions, while this manager leads. The caller drops the future when
/// the leadership ends. It returns by itself only if the manager is stopping.
pub(crate) async fn lead(context: Context) {
    let context = &context;
    context.replica.read(|state| context.time.begin_term(state));
    // Workers can open sessions until this guard is dropped.
    let _term_guard = context.tables.sessions.begin_term(Instant::now());
    let mut applied = context.replica.subscribe();
    let mut time_corrections = context.time.corrections();
    let mut disconnections = context.tables.sessions.watch_disconnections();
    let mut leader = Leader::default();
    let mut changes = Changes::everything();
    let mut throttle = ScanThrottle::default();
    let mut step_pauses = StepPauses::default();
    let mut next_full_round = Instant::now() + FULL_ROUND_INTERVAL;
    // A leader that briefly loses its quorum restarts this function in the same term. So even at the start, a proposal
    // from the previous run may be pending.
    let mut may_have_pending_proposal = true;

    loop {
        // A proposal that timed out can still be applied later. Wait for it, because a round that does not see its
        // effect could, for example, create the same replica twice.
        if may_have_pending_proposal {
            if context.consensus.wait_for_proposed_entries().await.is_err() {
                return;
            }
            may_have_pending_proposal = false;
        }

        throttle.wait().await;
        if next_full_round <= Instant::now() {
            changes.everything = true;
            next_full_round = Instant::now() + FULL_ROUND_INTERVAL;
        }
        let round = leader.run_round(context, &mut changes, &mut applied);
        throttle.record_scan(round.objects_examined);

        if step_pauses.pause_before(context, &round.commands).await {
            // The commands may be outdated by now.
            continue;
        }

        let mut wake_at = round.wake_at;
        if !round.commands.is_empty() {
            match propose_all(context, round.commands).await {
                Ok(()) => continue,
                // The state changed between the decision and the proposal, typically through a worker's report. The
                // next round takes that into account.
                Err(ProposeError::Refused(refusal)) => tracing::debug!(%refusal, "a reconcile step was refused"),
                Err(error) => {
                    tracing::warn!(%error, "a reconcile step was not confirmed");
                    may_have_pending_proposal = true;
                }
            }
            wake_at = Some(Instant::now() + RETRY_PAUSE);
        }

        tokio::select! {
            biased;
            is_running = changes.wait_for_any(&mut applied) => if !is_running { return },
            Ok(()) = time_corrections.changed() => {}
            Ok(()) = disconnections.changed() => leader.next_heartbeat_check = Some(Instant::now()),
            () = tokio::time::sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {}
        }
    }
}

/// The result of one round: either commands to propose, or the time of the next round.
struct Round {
    commands: Vec<Command>,
    wake_at: Option<Instant>,
    objects_examined: usize,
}

/// What the leader keeps in memory between the rounds of one term.
#[derive(Default)]
struct Leader {
    agenda: Agenda,
    first_seen: Option<WorkersFirstSeen>,
    /// The earliest time at which a worker can miss its heartbeat deadline.
    next_heartbeat_check: Option<Instant>,
}

impl Leader {
    /// Decides what to propose next. Marking workers as down or ready has priority, and the reconcile loops run only if
    /// there is nothing of that kind to do.
    fn run_round(&mut self, context: &Context, changes: &mut Changes, applied: &mut Receiver<Arc<Applied>>) -> Round {
        let now = Instant::now();
        context.replica.read(|state| {
            // Collect the queued changes while holding the lock on the state. That way, the agenda knows of every
            // change that this state contains.
            changes.take_queued(applied);
            let changes = std::mem::take(changes);
            let now_ms =
                if is_planted("reconcile.own-clock") { context.clock.now_ms() } else { context.time.now_ms(state) };
            self.agenda.add(state, &changes, now_ms);
            let mut objects_examined = self.agenda.count_objects(state);

            // Check the heartbeats after a change to a node, and also after a change to the cluster's settings, which
            // include the heartbeat period.
            let affects_workers = changes.touches(|key| matches!(key, ObjectKey::Node(_) | ObjectKey::Cluster));
            if affects_workers || self.next_heartbeat_check.is_some_and(|at| at <= now) {
                objects_examined += state.nodes().len();
                let commands = self.check_heartbeats(context, state, now);
                if !commands.is_empty() {
                    return Round { commands, wake_at: None, objects_examined };
                }
            }

            let decision = self.agenda.run_round(state, now_ms, &mut || TaskId::new(context.new_id()));
            if !decision.commands.is_empty() {
                return Round { commands: decision.commands, wake_at: None, objects_examined };
            }

            let loops_due_at = decision.wake_at_ms.map(|at_ms| now + time_until(at_ms, now_ms));
            let wake_at = earliest(self.next_heartbeat_check, loops_due_at);
            Round { commands: Vec::new(), wake_at, objects_examined }
        })
    }

    /// Returns the commands that mark workers as down, unknown or ready, and schedules the next check.
    fn check_heartbeats(&mut self, context: &Context, state: &State, now: Instant) -> Vec<Command> {
        let period = Duration::from_millis(heartbeat_ms(state));
        let Some(mut liveness) = context.tables.sessions.liveness(period) else {
            return Vec::new();
        };
        let first_seen = self.first_seen.get_or_insert_with(|| WorkersFirstSeen::new(state, liveness.leading_since));
        if *context.consensus.timing.slow_motion().borrow() {
            // In a demo's slow motion, workers need longer to find a new leader, so start their deadlines later.
            liveness.leading_since += SLOW_MOTION_GRACE;
        }
        first_seen.update(state, now);

        let commands = lost_workers::decide(state, &liveness, first_seen, now);
        // The commands may be refused, so if there are any, the next round has to check again.
        self.next_heartbeat_check =
            if commands.is_empty() { lost_workers::next_deadline(state, &liveness, first_seen) } else { Some(now) };
        commands
    }
}

/// Runs the reconcile loops in order for the objects in `scope`, and returns the commands of the first loop that has
/// any. If no loop has commands, the result has the times at which the loops must run again.
fn run_loops(state: &State, scope: &Scope, usage: &Usage, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Decision {
    // Two of the loops create tasks, so they share the generator of ids.
    let new_id = RefCell::new(new_id);
    // The order matters. Rotations and updates must see a failed task before it is replaced, so that they can react to
    // the failure. And a task must be replaced before its record is deleted.
    let loops: [&dyn Fn() -> Decision; 9] = [
        &|| rotation::decide(state, usage, now_ms),
        &|| update::decide(state, scope, now_ms),
        &|| tasks::decide(state, scope, usage, now_ms, &mut **new_id.borrow_mut()),
        &|| rollout::decide(state, scope, usage, now_ms, &mut **new_id.borrow_mut()),
        &|| reaper::remove_one_off_services(state, scope),
        &|| reaper::decide(state, scope),            // deletes ended tasks
        &|| retention::decide(state, scope, now_ms), // destroys old secret versions
        &|| roots::decide(state, now_ms),            // retires old root certificates
        &|| runners::decide(state, now_ms),          // removes expired temporary workers
    ];

    let mut commands = Vec::new();
    let mut progress_updates = Vec::new();
    let mut wakeups = Decision::default();
    for run_loop in loops {
        let mut decision = run_loop();
        // Commands that only update a rotation's progress do not end the round. The progress changes with every report
        // from a worker, so they would keep the later loops from running.
        let only_progress = decision.commands.extract_if(.., |command| rotation::only_updates_progress(state, command));
        progress_updates.extend(only_progress);
        commands.append(&mut decision.commands);
        if !commands.is_empty() {
            break;
        }
        wakeups.merge_wakeups(decision);
    }

    commands.append(&mut progress_updates);
    if commands.is_empty() { wakeups } else { Decision { commands, ..Decision::default() } }
}

/// Proposes the commands one after another, and stops at the first that fails. Each command is applied to this
/// manager's state before the next one is proposed.
async fn propose_all(context: &Context, commands: Vec<Command>) -> Result<(), ProposeError> {
    for command in commands {
        if let Command::SetNodeState { node, state: NodeState::Down, .. } = &command {
            // End the session of a worker that is marked as down. If the worker was only slow, it then has to
            // reconnect, which marks it as ready again.
            context.tables.sessions.end_session(node);
        }
        context.proposer.propose_as_system(command).await?;
    }
    Ok(())
}
