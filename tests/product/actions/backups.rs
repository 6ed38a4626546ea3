//! Makes backups, and restores them while the workers keep running.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Disturbs, Step};

pub(super) const ACTIONS: &[(usize, Action)] = &[(2, back_up), (2, restore)];

fn back_up(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // A machine that is removed now will join as a new node.
    if sketch.fault.is_some() {
        return None;
    }
    sketch.backup = Some(sketch.objects.clone());
    Some(Step::shell("backup"))
}

fn restore(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    sketch.objects = sketch.backup.take().filter(|_| sketch.managers == 1)?;
    let mut step = Step::shell("restore").about("*").disturbing(Disturbs::Everybody);
    step.is_restore = true;
    Some(step)
}
