//! Types for the map, the console's first screen, which draws the managers and workers and lists the secrets they hold.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_view::secret_index::FileCounts;

/// A machine on the cluster map, by node id. A manager that also runs tasks is drawn twice, once in each role.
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
    /// Where the machine would be if the screen were large enough to show the whole map at once.
    pub area: Rect,
    /// The area in which the machine is actually drawn. It is empty for a machine on another page of the map.
    pub drawn_area: Rect,
    pub shows_tasks: bool,
}

/// One row in the cluster map's list of the secrets that workers hold. It stands for a single secret, or for all
/// secrets with a common name prefix.
#[derive(Debug, PartialEq, Eq)]
pub struct SecretGroup {
    pub prefix: String,
    pub first_id: String,
    /// How many secrets the row stands for.
    pub count: usize,
    pub files: FileCounts,
}

impl SecretGroup {
    /// Returns the row's key: the secret's id for a single secret, and otherwise the prefix with a `*`, such as
    /// `prod.*`. The star keeps a prefix from colliding with an id.
    pub fn key(&self) -> String {
        if self.count == 1 { self.first_id.clone() } else { format!("{}*", self.prefix) }
    }
}

#[derive(Debug, Default)]
pub struct MapCache {
    /// The rows of the map's list of secrets, if it groups them by name prefix. Empty if it lists them one by one.
    pub groups: Vec<SecretGroup>,
    /// The ids of the secrets that workers hold only inside an expanded template, and not as files of their own.
    pub only_in_templates: BTreeSet<String>,
}
