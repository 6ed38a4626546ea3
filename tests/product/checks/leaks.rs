//! No value is in the output of a command, in a log, in a state directory or in a backup.

use std::fs;

use super::{Check, Turn, Verdict};
use crate::machines::{CI, NODES, files_below};
use crate::step::Disturbs;
use crate::values::has_value;

pub(super) struct Leaks;

impl Check for Leaks {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        match turn.plan.into_iter().chain([turn.output]).find(|output| has_value(output.text.as_bytes())) {
            Some(output) => Err(format!("a value is in this output:\n{}", output.text)),
            None => Ok(()),
        }
    }

    /// A log segment has megabytes, so the disks are searched only after a fault and at the end.
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        if turn.step.disturbs == Disturbs::Nobody {
            return Ok(());
        }
        let disks = NODES.into_iter().chain([CI]).flat_map(|machine| files_below(&turn.lab.disks.join(machine)));
        let mut paths = disks.chain([turn.lab.disks.join("backup.age")]);
        match paths.find(|path| fs::read(path).is_ok_and(|bytes| has_value(&bytes))) {
            Some(path) => Err(format!("a value is in {}", path.display())),
            None => Ok(()),
        }
    }
}
