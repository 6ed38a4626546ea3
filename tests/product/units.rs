//! Reads which values the host programs of `units.sh` have. Nothing here asks wardroom.

use std::fs;
use std::path::Path;

use crate::lab::Lab;
use crate::machines::{NODES, entries, file_name, variable};

/// A process of a unit that was not stopped.
pub(crate) struct HostProcess {
    pub pid: u32,
    pub unit: String,
    pub machine: &'static str,
    /// Contains the values that it has, or had when it crashed.
    pub text: String,
    pub is_running: bool,
}

pub(crate) fn processes(lab: &Lab) -> Vec<HostProcess> {
    let files = entries(&lab.disks.join("units")).flat_map(|unit| entries(&unit));
    files.filter_map(|file| read_process(&file)).collect()
}

/// Whether a process has read the value that had no unit, or may have exited before wardroom could identify it.
pub(crate) fn is_untraced(lab: &Lab, marker: &str) -> bool {
    fs::read_to_string(lab.disks.join("untraced")).is_ok_and(|text| text.contains(marker))
}

fn read_process(file: &Path) -> Option<HostProcess> {
    let pid = file_name(file).strip_prefix("has.")?.parse().ok()?;
    let directory = file.parent()?;
    let unit = file_name(directory);
    let machine = NODES.into_iter().find(|node| unit.starts_with(node))?;
    let text = fs::read_to_string(file).ok()?;
    let environment = fs::read_to_string(format!("/proc/{pid}/environ")).unwrap_or_default();
    let is_running = variable(&environment, "UNIT") == directory.to_str();
    Some(HostProcess { pid, unit, machine, text, is_running })
}
