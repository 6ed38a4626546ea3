//! Names the machines on the map, and keeps what its list of secrets has gathered.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_view::states::FileCounts;

/// A manager that runs tasks is on the map twice, once in each role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine<'a> {
    Manager(&'a str),
    Worker(&'a str),
}

impl<'a> Machine<'a> {
    /// The key of its row.
    pub fn key(self) -> String {
        match self {
            Self::Manager(id) => format!("manager/{id}"),
            Self::Worker(id) => format!("worker/{id}"),
        }
    }

    pub fn of_key(key: &'a str) -> Option<Self> {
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

/// Where a frame has put a machine. The arrow keys and the mouse go by these places.
#[derive(Clone, Debug)]
pub struct MachinePlace {
    pub key: String,
    /// Its place if all machines fitted on the screen.
    pub area: Rect,
    /// Where it is drawn. Empty for a machine on another page.
    pub drawn: Rect,
    pub shows_tasks: bool,
}

/// Secrets in memory whose names begin alike, or a single one.
#[derive(Debug, PartialEq, Eq)]
pub struct SecretGroup {
    pub prefix: String,
    pub first_id: String,
    /// The number of its secrets.
    pub count: usize,
    pub files: FileCounts,
}

impl SecretGroup {
    /// The key of its row. No id has a star.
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
