//! Restarts daemons. Stops, kills, locks, cuts off, drains and removes machines. Two machines at a time can have a
//! fault.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::{Sketch, pick};
use crate::step::{Disturbs, Effect, Step};

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(7, fail), (1, lock), (8, remove_by_force), (24, heal), (2, drain), (7, restart_daemon)];

const FAULTS_MAX: usize = 2;

/// Begins a fault on a node that has none. `fault` is a function of `lab.sh`.
fn begin(sketch: &mut Sketch, fault: &str, node: &'static str) -> Option<Step> {
    if sketch.faults.len() >= FAULTS_MAX || sketch.objects.services.is_empty() || !sketch.faults.insert(node) {
        return None;
    }
    Some(Step::shell(format!("{fault} {node}")).disturbing(Disturbs::Node(node)))
}

pub(super) fn fail(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let node = *dice.pick(&["n1", "n1", "n2", "n2", "n3", "n3", "n4"]);
    let can_be_cut = sketch.capabilities.cuts_networks && node != "n1";
    let fault = if can_be_cut && dice.one_in(2) { "cut_off" } else { dice.pick(&["stop", "crash"]) };
    begin(sketch, fault, node)
}

fn lock(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let node = if sketch.managers == 1 { "n1" } else { *dice.pick(&["n1", "n2", "n3"]) };
    if sketch.faults.is_empty() { begin(sketch, "lock", node) } else { None }
}

pub(super) fn restart_daemon(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if !sketch.faults.is_empty() || sketch.objects.services.is_empty() {
        return None;
    }
    let node = *dice.pick(&["n2", "n2", "n3", "n3", "n4"]);
    let signal = *dice.pick(&["HUP", "KILL"]);
    let while_down = if dice.one_in(4) { "" } else { " read_again" };
    Some(restart_of(node, &format!("{signal}{while_down}")))
}

/// Restarts a node's daemon. `how` is the signal, optionally followed by a command that runs while the daemon is down.
pub(crate) fn restart_of(node: &'static str, how: &str) -> Step {
    let crashes = how.starts_with("KILL");
    Step::shell(format!("restart_daemon {node} {how}")).disturbing(Disturbs::Daemon { node, crashes })
}

fn remove_by_force(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let node = pick(dice, sketch.faults.iter().copied().filter(|node| ["n2", "n3"].contains(node)))?;
    // The machine will join as a new node, which the backup does not know.
    sketch.backup = None;
    let step = Step::shell(format!("remove_by_force {node}")).with_effect(Effect::Unknown(format!("node {node}")));
    Some(step.disturbing(Disturbs::Node(node)))
}

pub(super) fn heal(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let disturbs = match std::mem::take(&mut sketch.faults).into_iter().collect::<Vec<_>>()[..] {
        [] => return None,
        [node] => Disturbs::Node(node),
        _ => Disturbs::Everybody,
    };
    Some(ending_faults("heal").disturbing(disturbs))
}

/// The last step of every scenario.
pub(crate) fn healing() -> Step {
    ending_faults("repair_servers && heal").about("*").disturbing(Disturbs::Everybody)
}

/// A step that ends faults. A removed machine then joins as a new node, so the model cannot predict `n2` and `n3`.
fn ending_faults(line: &str) -> Step {
    let step = Step::shell(line).with_effect(Effect::Unknown("node n2".to_owned()));
    step.with_effect(Effect::Unknown("node n3".to_owned()))
}

/// Drains or activates `n2`. The other nodes stay active, so that the services can still run.
pub(super) fn drain(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.service(dice)?;
    sketch.objects.is_drained = !sketch.objects.is_drained;
    let availability = if sketch.objects.is_drained { "drain" } else { "active" };
    let step = Step::wardroom(format!("node update --availability {availability} n2"));
    let effect = Effect::Set("node n2".to_owned(), "availability", Some(availability.to_owned()));
    Some(step.with_effect(effect).planned().disturbing(Disturbs::Node("n2")))
}
