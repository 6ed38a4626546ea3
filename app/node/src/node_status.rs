//! Describes the state of this node for `swarm info`, error messages and systemd.

use std::path::Path;

use wardroom_api::v1;

use crate::files::manifest::{Manifest, NodeRole};

/// The state of this node, with Docker's names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MembershipState {
    #[default]
    Inactive,
    /// The state is changing or not known yet, so the previous one is not reported. The text completes the sentence
    /// "this node is".
    Changing(&'static str),
    /// The node is joining, or has not reached its cluster since its start.
    Pending,
    Active,
    Locked,
    /// The reason, and what to do next.
    Error(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    pub membership: MembershipState,
    pub role: Option<NodeRole>,
    /// The tasks that go on while this manager is locked.
    pub kept_tasks: usize,
    /// The answer for clients, except for the state and its error.
    pub facts: v1::InfoResponse,
}

impl NodeStatus {
    pub fn inactive(hostname: &str, state_dir: &Path) -> Self {
        let facts = v1::InfoResponse {
            hostname: hostname.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state_dir: state_dir.display().to_string(),
            pid: std::process::id(),
            ..v1::InfoResponse::default()
        };
        Self { facts, ..Self::default() }
    }

    /// Returns the state of a manifest's node on the same machine.
    #[must_use]
    pub fn of(self, manifest: &Manifest, membership: MembershipState, certificate_not_after_ms: i64) -> Self {
        let facts = v1::InfoResponse {
            node_id: manifest.node_id.clone(),
            role: v1::Role::from(manifest.role).into(),
            cluster_id: manifest.cluster_id.clone(),
            listen: manifest.listen.clone(),
            address: manifest.advertise.clone(),
            managers: manifest.managers.clone(),
            certificate_not_after_ms,
            ..self.facts
        };
        Self { membership, role: Some(manifest.role), kept_tasks: 0, facts }
    }

    /// Whether a manager may answer in a moment. Commands then wait instead of failing.
    pub fn is_transient(&self) -> bool {
        match self.membership {
            MembershipState::Changing(_) => true,
            MembershipState::Pending => self.role == Some(NodeRole::Manager),
            _ => false,
        }
    }

    pub fn info(&self) -> v1::InfoResponse {
        let locked = crate::messages::locked(self.kept_tasks);
        let (state, error) = match &self.membership {
            MembershipState::Inactive => (v1::LocalState::Inactive, ""),
            MembershipState::Changing(_) | MembershipState::Pending => (v1::LocalState::Pending, ""),
            MembershipState::Active => (v1::LocalState::Active, ""),
            MembershipState::Locked => (v1::LocalState::Locked, locked.as_str()),
            MembershipState::Error(why) => (v1::LocalState::Error, why.as_str()),
        };
        v1::InfoResponse { state: state.into(), error: error.to_owned(), ..self.facts.clone() }
    }

    /// Returns the status line for `systemctl status`.
    pub fn line(&self) -> String {
        let role = match self.role {
            Some(NodeRole::Manager) => "manager",
            Some(NodeRole::Worker) => "worker",
            None => "node",
        };
        let cluster = &self.facts.cluster_id;
        match &self.membership {
            MembershipState::Inactive => {
                "Not part of a cluster; see `wardroom swarm init` and `wardroom swarm join`".to_owned()
            }
            MembershipState::Changing(step) => format!("This node is {step}"),
            MembershipState::Pending => format!("{role} of cluster {cluster}, not connected to it yet"),
            MembershipState::Active => format!("{role} of cluster {cluster}"),
            MembershipState::Locked => format!("{role} of cluster {cluster}, locked"),
            MembershipState::Error(why) => format!("{role} of cluster {cluster}, not working: {why}"),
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
        let member = machine.of(&manifest, MembershipState::Error("the disk is full".into()), 7);
        let info = member.info();
        assert_eq!((info.state(), info.role()), (v1::LocalState::Error, v1::Role::Manager));
        assert_eq!((info.error.as_str(), info.address.as_str()), ("the disk is full", "192.0.2.1:2377"));
        assert_eq!((info.hostname.as_str(), info.certificate_not_after_ms), ("ada", 7));
        assert_eq!(member.line(), "manager of cluster c1, not working: the disk is full");
    }
}
