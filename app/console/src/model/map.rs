//! Identifies the machines on the map, and caches what the map has computed for its list of secrets.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_view::secret_index::FileCounts;

/// A manager that runs tasks is on the map twice, once in each role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine<'a> {
    Manager(&'a str),
    Worker(&'a str),
}

impl<'a> Machine<'a> {
    /// The key of the machine's row in the list of machines.
    pub fn key(self) -> String {
        match self {
            Self::Manager(id) => format!("manager/{id}"),
            Self::Worker(id) => format!("worker/{id}"),
        }
    }

    pub fn from_key(key: &'a str) -> Option<Self> {
        match key.split_once('/')? {
            ("manager", id) => Some(Self::Manager(id)),
            (_, id) => Some(Self::Worker(id)),
        }
    }

    pub fn node_id(self) -> &'a str {
        match self {
            Self::Manager(id) | Self::Worker(id) => id,
        }
    }
}

/// Where a frame has drawn a machine. The arrow keys and the mouse use this to find machines.
#[derive(Clone, Debug)]
pub struct MachineArea {
    pub key: String,
    /// The area that the machine would have if all machines fitted on the screen.
    pub area: Rect,
    /// The area in which the machine is actually drawn. It is empty for a machine on another page of the map.
    pub drawn_area: Rect,
    pub shows_tasks: bool,
}

/// One row in the map's list of secrets in memory: the secrets with a common prefix, or a single secret.
#[derive(Debug, PartialEq, Eq)]
pub struct SecretGroup {
    pub prefix: String,
    pub first_id: String,
    /// The number of its secrets.
    pub count: usize,
    pub files: FileCounts,
}

impl SecretGroup {
    /// The key of the group's row. The key of several secrets ends with a star, so it cannot collide with an id.
    pub fn key(&self) -> String {
        if self.count == 1 { self.first_id.clone() } else { format!("{}*", self.prefix) }
    }
}

#[derive(Debug, Default)]
pub struct MapCache {
    /// Empty if the secrets are listed one by one.
    pub groups: Vec<SecretGroup>,
    /// The ids of the secrets that are in memory only as a part of a template's file.
    pub inserted: BTreeSet<String>,
}
