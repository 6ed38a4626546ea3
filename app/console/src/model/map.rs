//! Types for the map, the console's first screen, which draws the managers and workers and lists the secrets they hold.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::audit::Outcome;
use wardroom_view::secret_index::FileCounts;
use wardroom_view::{Backend, Capabilities, grants, rotations};

use super::{Link, Model};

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

/// Whoever has more secrets than this is past the first steps.
const FIRST_STEPS_SECRETS_MAX: usize = 4;

/// Which of the first steps are done, on a cluster that was empty when the console opened.
#[derive(Clone, Copy, Debug)]
pub struct FirstSteps {
    /// Create, grant, rotate and revoke.
    pub are_done: [bool; 4],
}

impl Model {
    /// Notes whether the cluster has no service, when its data first arrives.
    pub fn note_empty_start(&mut self) {
        if self.link == Link::Live {
            self.has_started_empty.get_or_insert(self.cluster.services.is_empty());
        }
    }

    /// Returns `None` if the user needs no first steps, or has taken the last one.
    pub fn first_steps(&self) -> Option<FirstSteps> {
        let view = &self.cluster;
        let is_new = self.has_started_empty == Some(true) && view.secret_count() <= FIRST_STEPS_SECRETS_MAX;
        // A demo is empty only while it is being filled, and a Docker Swarm gets its services from elsewhere.
        let can_follow = !self.is_demo && !self.is_read_only() && Capabilities::of(view).backend == Backend::Wardroom;
        if !is_new || !can_follow {
            return None;
        }
        // The other steps need a value, so revoking ends them all. Only the audit log tells a revoked version from a
        // replaced one once it is destroyed.
        let mut changes = self.records().filter(|record| record.outcome == Outcome::Ok.as_str());
        if changes.any(|record| matches!(record.action.as_str(), "secret.revoke" | "secret.shred")) {
            return None;
        }
        let mut versions = view.secrets.values().flat_map(|secret| &secret.versions);
        let is_rotated =
            versions.any(|version| version.number > 1) && !view.rotations.values().any(rotations::is_running);
        let is_granted = view.services.values().any(|service| !grants::of_service(service).is_empty());
        Some(FirstSteps { are_done: [view.secret_count() > 0, is_granted, is_rotated, false] })
    }

    /// Whether the console may quit to start a demo or a lesson. Quitting stops the user's own cluster, so that must
    /// not run any service.
    pub fn offers_demo(&self) -> bool {
        self.options.offers_demo && self.cluster.services.is_empty() && self.first_steps().is_some()
    }
}
