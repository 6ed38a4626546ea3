//! Tracks the first steps on a cluster that was empty when the console opened.

use wardroom_api::v1::VersionState;
use wardroom_view::{Backend, Capabilities, grants, rotations};

use super::{Link, Model};

/// Whoever has more secrets than this is past the first steps.
const SECRETS_MAX: usize = 4;

/// Which of the first steps the cluster's state shows as done.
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

    /// Returns `None` if the user needs no first steps, or has taken them all.
    pub fn first_steps(&self) -> Option<FirstSteps> {
        let view = &self.cluster;
        let is_new = self.has_started_empty == Some(true) && view.secret_count() <= SECRETS_MAX;
        // A demo is empty only while it is being filled, and a Docker Swarm gets its services from elsewhere.
        let can_follow = !self.is_demo && !self.is_read_only() && Capabilities::of(view).backend == Backend::Wardroom;
        if !is_new || !can_follow {
            return None;
        }
        let mut versions = view.secrets.values().flat_map(|secret| &secret.versions);
        let is_rotated =
            versions.clone().any(|version| version.number > 1) && !view.rotations.values().any(rotations::is_running);
        let is_revoked = versions.any(|version| version.state() == VersionState::Revoked);
        // Revoking a secret removes its grants.
        let is_granted = view.services.values().any(|service| is_revoked || !grants::of_service(service).is_empty());
        let are_done = [view.secret_count() > 0, is_granted, is_rotated, is_revoked];
        are_done.contains(&false).then_some(FirstSteps { are_done })
    }

    /// Whether the console may quit to start a demo or a lesson. Quitting stops the user's own cluster, so that must
    /// not run any service.
    pub fn offers_demo(&self) -> bool {
        self.options.offers_demo && self.cluster.services.is_empty() && self.first_steps().is_some()
    }
}
