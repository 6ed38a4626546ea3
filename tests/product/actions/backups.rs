//! Makes backups, and restores them while the workers keep running.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Disturbs, Effect, Step};

pub(super) const ACTIONS: &[(usize, Action)] = &[(2, back_up), (2, restore)];

fn back_up(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // A machine that is removed now will join as a new node.
    if !sketch.faults.is_empty() {
        return None;
    }
    sketch.backup = Some(sketch.objects.clone());
    Some(Step::shell("backup").with_effect(Effect::Backup))
}

fn restore(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // The restored cluster has to try its logins.
    if sketch.is_database_down {
        return None;
    }
    sketch.objects = sketch.backup.take().filter(|_| sketch.managers == 1)?;
    Some(Step::shell("restore").about("*").disturbing(Disturbs::Everybody).with_effect(Effect::Restore))
}
