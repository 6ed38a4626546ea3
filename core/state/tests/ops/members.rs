//! Generates commands about nodes, operators, tokens, roots and settings.

use proptest::prelude::*;
use wardroom_state::State;
use wardroom_state::command::{Command, RotateRoot, UpdateCluster, UpdateSecret};
use wardroom_state::model::cluster::JoinToken;
use wardroom_state::model::ids::{NodeId, OperatorId, SecretId};
use wardroom_state::model::node::{Certificate, Node, Role};
use wardroom_state::model::operator::{Operator, OperatorRole};

use super::nth;
use super::world::{node, token};

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Admit,
    Rejoin,
    RotateToken,
    UpdateCluster,
    RotateRoot,
    RetireRoot,
    Promote,
    Demote,
    FollowRole,
    SetRole,
    Renew,
    Address,
    Labels,
    Remove,
    ForceNewCluster,
    AddOperator,
    RemoveOperator,
    UpdateSecret,
    CreateNetwork,
    RemoveNetwork,
    AllowOperatorsOnManagers,
    ConfirmOldClusterGone,
}

pub(super) fn action() -> impl Strategy<Value = Action> {
    use Action::*;
    prop_oneof![
        6 => prop_oneof![Just(Admit), Just(FollowRole), Just(Promote), Just(Demote)],
        3 => prop_oneof![Just(Rejoin), Just(SetRole), Just(Renew), Just(Address), Just(Labels), Just(Remove)],
        2 => prop_oneof![Just(RotateToken), Just(UpdateCluster), Just(UpdateSecret)],
        2 => prop_oneof![Just(RotateRoot), Just(RetireRoot), Just(AddOperator), Just(RemoveOperator)],
        1 => prop_oneof![Just(ForceNewCluster), Just(ConfirmOldClusterGone), Just(AllowOperatorsOnManagers)],
        1 => prop_oneof![Just(CreateNetwork), Just(RemoveNetwork)],
    ]
}

/// The random numbers of an operation, and its index.
#[derive(Clone, Copy)]
pub(super) struct Picks<'a> {
    pub(super) state: &'a State,
    pub(super) index: u64,
    pub(super) pick: usize,
    pub(super) other: usize,
}

impl Picks<'_> {
    pub(super) fn command(self, action: Action) -> Command {
        match action {
            Action::Admit => self.admit(&self.joiner(&format!("n{}", self.index))),
            Action::Rejoin => self.admit(&self.known()),
            Action::RotateToken => self.rotate_token(),
            Action::UpdateCluster => self.update_cluster(),
            Action::RotateRoot => self.rotate_root(),
            Action::RetireRoot => self.retire_root(),
            Action::Promote => self.desire(Role::Manager),
            Action::Demote => self.desire(Role::Worker),
            Action::FollowRole => self.follow_role(),
            Action::SetRole => Command::SetRole {
                node: self.known().id,
                role: self.role(),
                certificate: (self.other < 8).then(|| self.certificate("stolen")),
            },
            Action::Renew => Command::SetCertificate {
                node: self.known().id,
                certificate: Certificate {
                    key_fingerprint: self.known().certificate.key_fingerprint,
                    ..self.certificate("")
                },
            },
            Action::Address => Command::SetNodeAddress {
                node: self.known().id,
                address: ["ember:1", "10.0.0.1:2377", "nowhere"][self.other % 3].to_owned(),
            },
            Action::Labels => Command::SetLabels {
                node: self.known().id,
                labels: [("zone".to_owned(), self.other.to_string())].into(),
            },
            Action::Remove => Command::RemoveNode { node: self.known().id, force: self.other.is_multiple_of(2) },
            Action::ForceNewCluster => Command::ForceNewCluster { node: self.survivor() },
            Action::AddOperator => self.add_operator(),
            Action::RemoveOperator => Command::RemoveOperator {
                id: nth(self.state.operators().keys(), self.pick).unwrap_or_else(|| OperatorId::new("none")),
            },
            Action::UpdateSecret => self.update_secret(),
            Action::CreateNetwork => {
                Command::CreateNetwork { name: ["edge", "back", "a b"][self.other % 3].to_owned(), settings: vec![1] }
            }
            Action::RemoveNetwork => match nth(self.state.networks().keys(), self.pick) {
                Some(name) => Command::RemoveNetwork { name },
                // Few sequences have created a network before.
                None => Command::All(vec![
                    Command::CreateNetwork { name: "edge".to_owned(), settings: vec![1] },
                    Command::RemoveNetwork { name: "edge".to_owned() },
                ]),
            },
            Action::AllowOperatorsOnManagers => {
                Command::AllowOperatorsOnManagers { allowed: self.other.is_multiple_of(2) }
            }
            Action::ConfirmOldClusterGone => Command::ConfirmOldClusterGone,
        }
    }

    fn role(self) -> Role {
        [Role::Worker, Role::Manager][self.other % 2]
    }

    /// Mostly a new Raft id, sometimes one that may have been used.
    fn raft_id(self) -> u64 {
        let ago = if self.other.is_multiple_of(6) { self.pick as u64 } else { 0 };
        100 + self.index.saturating_sub(ago)
    }

    /// A certificate that expires soon, mostly from the newest root.
    fn certificate(self, key: &str) -> Certificate {
        let cluster = self.state.cluster().unwrap();
        let issuer = match cluster.retiring.first() {
            Some(oldest_root) if self.other.is_multiple_of(5) => &oldest_root.key_id,
            _ => &cluster.root_key_id,
        };
        Certificate {
            fingerprint: format!("cert-{}", self.index),
            key_fingerprint: key.to_owned(),
            issuer: issuer.clone(),
            not_before_ms: 0,
            not_after_ms: 1_000 + i64::try_from(self.index).unwrap() + i64::try_from(self.other).unwrap(),
        }
    }

    /// A joining node, sometimes with an id or a Raft id that was used before.
    fn joiner(self, id: &str) -> Node {
        let reused = if self.other % 5 == 4 { nth(self.state.removed().keys(), self.pick) } else { None };
        let raft_id = match self.role() {
            Role::Manager => self.raft_id(),
            Role::Worker => 0,
        };
        Node {
            certificate: self.certificate(&format!("key-{id}")),
            ..node(&reused.unwrap_or_else(|| id.to_owned()), raft_id)
        }
    }

    fn known(self) -> Node {
        nth(self.state.nodes().values(), self.pick).unwrap_or_else(|| self.joiner("none"))
    }

    /// Admits the node, mostly with the token of its role.
    fn admit(self, node: &Node) -> Command {
        let cluster = self.state.cluster().unwrap();
        let token_digest = match self.other % 8 {
            0 => [99; 32],
            1 => cluster.manager_token.digest,
            2 => cluster.worker_token.digest,
            _ => cluster.token(node.desired_role).digest,
        };
        Command::AdmitNode { node: node.clone(), token_digest }
    }

    fn fresh_token(self, most: u8) -> JoinToken {
        let byte = u8::try_from(self.index % 80).unwrap() + most;
        JoinToken {
            expires_at_ms: if self.other < 8 { 1_010 + i64::try_from(self.index).unwrap() } else { 0 },
            max_uses: u32::try_from(self.other % 4).unwrap(),
            ..token(byte)
        }
    }

    fn rotate_token(self) -> Command {
        Command::RotateToken { role: self.role(), token: self.fresh_token(100) }
    }

    fn update_cluster(self) -> Command {
        let wide = self.pick.is_multiple_of(2);
        Command::UpdateCluster(UpdateCluster {
            certificate_lifetime_ms: wide.then_some(3_600_000 * (self.other as u64 + 1)),
            heartbeat_ms: Some(500 * self.other as u64),
            task_history: wide.then_some(3),
            snapshot_every: None,
        })
    }

    fn rotate_root(self) -> Command {
        let number = if self.other == 13 { 1 } else { self.index };
        Command::RotateRoot(RotateRoot {
            root_certificate: format!("PEM {number}"),
            root_fingerprint: format!("f{number}"),
            root_key_id: format!("k{number}"),
            root_not_after_ms: 9_999,
            encrypted_root_key: vec![1],
            cross_signed: format!("cross {number}"),
            worker_token: self.fresh_token(10),
            manager_token: self.fresh_token(150),
            expected: (self.other == 14).then_some(0),
        })
    }

    fn retire_root(self) -> Command {
        let retiring = &self.state.cluster().unwrap().retiring;
        Command::RetireRoot {
            fingerprint: nth(retiring.iter(), self.pick).map_or_else(String::new, |root| root.fingerprint),
        }
    }

    fn desire(self, role: Role) -> Command {
        Command::SetDesiredRole { node: self.known().id, role, raft_id: self.raft_id() }
    }

    /// Sets a node's role to its desired role, as the membership loop does.
    fn follow_role(self) -> Command {
        let moving = self.state.nodes().values().filter(|node| node.role != node.desired_role);
        let node = nth(moving, self.pick).unwrap_or_else(|| self.known());
        Command::SetRole { node: node.id, role: node.desired_role, certificate: None }
    }

    /// An existing manager or a new machine, rarely a worker, which is refused.
    fn survivor(self) -> Node {
        match self.other % 4 {
            0 => self.joiner(&format!("n{}", self.index)),
            1 => self.known(),
            _ => nth(self.state.managers(), self.pick).unwrap_or_else(|| self.known()),
        }
    }

    fn add_operator(self) -> Command {
        let id = if self.other == 7 { "n1".to_owned() } else { format!("o{}", self.index) };
        Command::AddOperator {
            operator: Operator {
                id: OperatorId::new(id),
                name: ["ada", "grace", "ADA", "no name"][self.pick % 4].to_owned(),
                role: OperatorRole::Operator,
                certificate: self.certificate("operator"),
                created_at_ms: 0,
                created_by: String::new(),
                version_index: 0,
            },
        }
    }

    fn update_secret(self) -> Command {
        Command::UpdateSecret(UpdateSecret {
            secret: nth(self.state.secrets().keys(), self.pick).unwrap_or_else(|| SecretId::new("none")),
            labels: None,
            max_age_ms: None,
            keep_versions: Some(u32::try_from(self.other % 3).unwrap()),
            lease_ms: Some(5_000 * self.other as u64),
            expected: (self.other == 3).then_some(0),
        })
    }
}

/// A node, sometimes one that does not exist.
pub(super) fn any_node(state: &State, pick: usize) -> NodeId {
    if pick == 63 {
        return NodeId::new("n9");
    }
    nth(state.nodes().keys(), pick).unwrap_or_else(|| NodeId::new("none"))
}
