//! Restarts daemons. Stops, kills, cuts off, drains and removes machines. One machine at a time has a fault.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Disturbs, Step};

pub(super) const ACTIONS: &[(usize, Action)] =
    &[(7, fail), (8, remove_by_force), (24, heal), (1, drain), (7, restart_daemon)];

fn fail(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.fault.is_some() || sketch.objects.services.is_empty() {
        return None;
    }
    let node = *dice.pick(&["n1", "n1", "n2", "n2", "n3", "n3", "n4"]);
    let can_be_cut = sketch.powers.cuts_networks && node != "n1";
    let fault = if can_be_cut && dice.one_in(2) { "cut_off" } else { dice.pick(&["stop", "crash"]) };
    sketch.fault = Some(node);
    Some(Step::shell(format!("{fault} {node}")).disturbing(Disturbs::Node(node)))
}

fn restart_daemon(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    if sketch.fault.is_some() || sketch.objects.services.is_empty() {
        return None;
    }
    Some(restart_of(dice.pick::<&str>(&["n2", "n3", "n4"]), dice.pick::<&str>(&["HUP", "KILL"])))
}

pub(crate) fn restart_of(node: &'static str, signal: &str) -> Step {
    Step::shell(format!("restart_daemon {node} {signal}")).disturbing(Disturbs::Daemon(node))
}

fn remove_by_force(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let node = sketch.fault.filter(|node| ["n2", "n3"].contains(node))?;
    // The machine will join as a new node, which the backup does not know.
    sketch.backup = None;
    Some(Step::shell(format!("remove_by_force {node}")).disturbing(Disturbs::Node(node)))
}

pub(super) fn heal(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    let node = sketch.fault.take()?;
    Some(Step::shell("heal").disturbing(Disturbs::Node(node)))
}

/// The last step of every scenario.
pub(crate) fn healing() -> Step {
    Step::shell("heal").about("*").disturbing(Disturbs::Everybody)
}

/// Only `n2`, so that the services can still run.
fn drain(dice: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.service(dice)?;
    let step = Step::wardroom(format!("node update --availability {} n2", dice.pick(&["drain", "active"])));
    Some(step.planned().disturbing(Disturbs::Node("n2")))
}
