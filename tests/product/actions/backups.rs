//! Makes backups, and restores them while the workers keep running.

use super::Action;
use crate::random_choices::Dice;
use crate::scenario::Sketch;
use crate::step::{Disturbs, Effect, Step};

pub(super) const ACTIONS: &[(usize, Action)] = &[(2, back_up), (2, restore)];

fn back_up(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // A machine with a fault may be removed and join again as a new node, which the backup would not know.
    if !sketch.faults.is_empty() {
        return None;
    }
    sketch.backup = Some(sketch.objects.clone());
    Some(Step::shell("backup").with_effect(Effect::Backup))
}

fn restore(_: &Dice, sketch: &mut Sketch) -> Option<Step> {
    // The restored cluster needs the database, to try its logins.
    if sketch.is_database_down {
        return None;
    }
    let backup = sketch.backup.take()?;
    if sketch.managers != 1 {
        return None;
    }
    sketch.objects = backup;
    Some(Step::shell("restore").about("*").disturbing(Disturbs::Everybody).with_effect(Effect::Restore))
}
