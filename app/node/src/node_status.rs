//! Describes the state of this node for `swarm info`, error messages and systemd.

use std::path::Path;

use wardroom_api::v1;

use crate::files::manifest::{Manifest, NodeRole};

/// Whether this node belongs to a cluster and works. The states have the same names as in Docker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MembershipState {
    #[default]
    Inactive,
    /// The node is starting or handling a request. The text completes the sentence "This node is ...".
    Changing(&'static str),
    /// The node is joining, or has not reached its cluster since its start.
    Pending,
    Active,
    Locked,
    /// The node does not work. The text gives the reason, and says what to do next.
    Error(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    pub membership: MembershipState,
    pub role: Option<NodeRole>,
    /// While this manager is locked, how many tasks from before the daemon's restart are still running.
    pub surviving_tasks: usize,
    /// The response to `swarm info`, without the fields `state` and `error`, which [`Self::info`] fills in.
    pub details: v1::InfoResponse,
}

impl NodeStatus {
    /// Returns the status of a machine that is not part of a cluster.
    pub fn inactive(hostname: &str, state_dir: &Path) -> Self {
        let details = v1::InfoResponse {
            hostname: hostname.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state_dir: state_dir.display().to_string(),
            pid: std::process::id(),
            ..v1::InfoResponse::default()
        };
        Self { details, ..Self::default() }
    }

    /// Extends the status of a machine with the node that `manifest` describes.
    #[must_use]
    pub fn with_node(self, manifest: &Manifest, membership: MembershipState, certificate_not_after_ms: i64) -> Self {
        let details = v1::InfoResponse {
            node_id: manifest.node_id.clone(),
            role: v1::Role::from(manifest.role).into(),
            cluster_id: manifest.cluster_id.clone(),
            listen: manifest.listen.clone(),
            address: manifest.advertise.clone(),
            managers: manifest.managers.clone(),
            certificate_not_after_ms,
            ..self.details
        };
        Self { membership, role: Some(manifest.role), surviving_tasks: 0, details }
    }

    /// Whether a manager may be ready on this node in a moment. If so, commands wait for it instead of failing.
    pub fn manager_may_start(&self) -> bool {
        match self.membership {
            MembershipState::Changing(_) => true,
            MembershipState::Pending => self.role == Some(NodeRole::Manager),
            _ => false,
        }
    }

    /// Returns the response to `swarm info`.
    pub fn info(&self) -> v1::InfoResponse {
        let locked_message = crate::messages::locked_message(self.surviving_tasks);
        let (state, error) = match &self.membership {
            MembershipState::Inactive => (v1::LocalState::Inactive, ""),
            MembershipState::Changing(_) | MembershipState::Pending => (v1::LocalState::Pending, ""),
            MembershipState::Active => (v1::LocalState::Active, ""),
            MembershipState::Locked => (v1::LocalState::Locked, locked_message.as_str()),
            MembershipState::Error(reason) => (v1::LocalState::Error, reason.as_str()),
        };
        v1::InfoResponse { state: state.into(), error: error.to_owned(), ..self.details.clone() }
    }

    /// Returns the status line for `systemctl status`.
    pub fn status_line(&self) -> String {
        let role = match self.role {
            Some(NodeRole::Manager) => "manager",
            Some(NodeRole::Worker) => "worker",
            None => "node",
        };
        let cluster = &self.details.cluster_id;
        match &self.membership {
            MembershipState::Inactive => {
                "Not part of a cluster; see `wardroom swarm init` and `wardroom swarm join`".to_owned()
            }
            MembershipState::Changing(activity) => format!("This node is {activity}"),
            MembershipState::Pending => format!("{role} of cluster {cluster}, not connected to it yet"),
            MembershipState::Active => format!("{role} of cluster {cluster}"),
            MembershipState::Locked => format!("{role} of cluster {cluster}, locked"),
            MembershipState::Error(reason) => format!("{role} of cluster {cluster}, not working: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::manifest::Phase;

    #[test]
    fn the_status_describes_a_machine_and_its_node() {
        let machine = NodeStatus::inactive("ada", Path::new("/var/lib/wardroom"));
        let mut manifest = Manifest::new(Phase::Member, "c1".into(), "n1".into(), NodeRole::Manager);
        manifest.advertise = "192.0.2.1:2377".into();
        let info = machine.info();
        assert_eq!(
            (info.state(), info.role(), info.hostname.as_str()),
            (v1::LocalState::Inactive, v1::Role::Unspecified, "ada")
        );
        let member = machine.with_node(&manifest, MembershipState::Error("the disk is full".into()), 7);
        let info = member.info();
        assert_eq!((info.state(), info.role()), (v1::LocalState::Error, v1::Role::Manager));
        assert_eq!((info.error.as_str(), info.address.as_str()), ("the disk is full", "192.0.2.1:2377"));
        assert_eq!((info.hostname.as_str(), info.certificate_not_after_ms), ("ada", 7));
        assert_eq!(member.status_line(), "manager of cluster c1, not working: the disk is full");
    }
}
