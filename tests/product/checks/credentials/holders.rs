//! Lists the running programs that have a value. Reads no file of a task, which a worker would notice.

use std::fs;

use crate::checks::Turn;
use crate::lab::Lab;
use crate::machines::{Machines, entries};
use crate::units;
use crate::values::markers;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub description: String,
    pub machine: &'static str,
    pub marker: String,
}

impl Holder {
    pub(super) fn still_has_value(&self, lab: &Lab) -> bool {
        holders(lab, &Machines::read(lab)).contains(self)
    }
}

/// The programs of tasks, jobs and units, and those that use rendered files.
pub(super) fn holders(lab: &Lab, machines: &Machines) -> Vec<Holder> {
    let mut holders = Vec::new();
    let mut add = |program: &str, machine: &'static str, text: &str| {
        for marker in markers(text) {
            holders.push(Holder { description: format!("{program} on {machine}"), machine, marker: marker.to_owned() });
        }
    };
    for program in machines.programs() {
        for text in program.contents.values() {
            add(&format!("the program {} of task {}", program.pid, program.task), program.machine, text);
        }
    }
    for process in units::processes(lab).iter().filter(|process| process.is_running) {
        add(&format!("the process {} of unit {}", process.pid, process.unit), process.machine, &process.text);
    }
    for path in entries(&lab.memory.join("n1/rendered")).chain(entries(&lab.disks.join("loaded"))) {
        add(&format!("the program of {}", path.display()), "n1", &fs::read_to_string(&path).unwrap_or_default());
    }
    holders
}

/// The programs on lost machines whose values the step has written off. The admin answers for them from now on.
pub(super) fn written_off(turn: &Turn<'_>) -> Vec<Holder> {
    let Some(name) = turn.written_off_secret() else { return Vec::new() };
    let world = turn.before;
    let mut holders = holders(turn.lab, &world.machines);
    holders.retain(|holder| {
        !world.machines.works(holder.machine) && world.intent.markers_of(name).any(|marker| marker == holder.marker)
    });
    holders
}
