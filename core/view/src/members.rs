//! Finds nodes that change role, certificates from older roots, and facts about join tokens.

use wardroom_api::v1::{JoinTokenInfo, Node, NodeState, Operator, OperatorRole, Role, Task, TaskState};
use wardroom_api::{ClusterView, Word};

use crate::managers;

/// The workers that belong to the cluster. Runners come and go with their programs.
pub fn workers(view: &ClusterView) -> impl Iterator<Item = &Node> {
    view.nodes.values().filter(|node| node.role() == Role::Worker && !node.has_left() && !node.runner)
}

/// Whether the node is being promoted or demoted.
pub fn is_changing(node: &Node) -> bool {
    node.desired_role() != node.role()
}

/// `worker`, `runner`, or `worker -> manager` during a promotion.
pub fn role_words(node: &Node, arrow: &str) -> String {
    let role = if node.runner { "runner" } else { node.role().word() };
    if is_changing(node) { format!("{role} {arrow} {}", node.desired_role().word()) } else { role.to_owned() }
}

/// A node's status among the managers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftStatus {
    /// It is no manager, and is not becoming one.
    Worker,
    Leader,
    Voter,
    Learner,
    /// It is becoming a manager, and is no learner yet.
    Waiting,
    Unreachable,
    Unknown,
}

pub fn manager_status(view: &ClusterView, node: &Node) -> RaftStatus {
    let status = view.managers.get(&node.id);
    let unreachable = view.lost_managers.contains_key(&node.id);
    let is_manager = node.role() == Role::Manager;
    match status {
        _ if !is_manager && node.desired_role() != Role::Manager => RaftStatus::Worker,
        _ if unreachable && is_manager => RaftStatus::Unreachable,
        Some(status) if status.role == "learner" && !unreachable => RaftStatus::Learner,
        Some(status) if status.role == "leader" && is_manager && !view.has_lost_quorum() => RaftStatus::Leader,
        Some(_) if is_manager => RaftStatus::Voter,
        None if is_manager && !managers::learns(view, node) => RaftStatus::Unknown,
        _ => RaftStatus::Waiting,
    }
}

/// Whether the issuer is a root that is being replaced. Unknown issuers do not count.
pub fn is_under_older_root(view: &ClusterView, issuer: &str) -> bool {
    let current = view.cluster.as_ref().map_or("", |cluster| &cluster.root_fingerprint);
    !issuer.is_empty() && !current.is_empty() && issuer != current
}

pub fn is_down(node: &Node) -> bool {
    node.state() == NodeState::Down
}

/// Whether the task has not ended and its node is down, so that nobody knows whether it still runs.
pub fn is_unreachable(view: &ClusterView, task: &Task) -> bool {
    task.state() <= TaskState::Running && view.nodes.get(&task.node_id).is_some_and(is_down)
}

/// Whether the task is known to run.
pub fn is_running(view: &ClusterView, task: &Task) -> bool {
    task.state() == TaskState::Running && !is_unreachable(view, task)
}

/// Whether the node is a runner that does not answer. The cluster removes it soon.
pub fn is_lost_runner(node: &Node) -> bool {
    node.runner && is_down(node)
}

/// Whether the node does not answer, as a manager or as a worker.
pub fn is_node_unreachable(view: &ClusterView, node: &Node) -> bool {
    is_down(node) || view.lost_managers.contains_key(&node.id)
}

/// The known facts about the join token for a role.
pub fn join_token(view: &ClusterView, role: Role) -> Option<&JoinTokenInfo> {
    let cluster = view.cluster.as_ref()?;
    cluster.join_tokens.iter().find(|facts| facts.role() == role)
}

pub fn operator_role(operator: &Operator) -> &'static str {
    operator.role().word()
}

/// How the operator proves who it is.
pub fn comes_in_with(operator: &Operator) -> String {
    match &operator.identity {
        Some(identity) => format!("a job at {}", identity.issuer.trim_start_matches("https://")),
        None if operator.role() == OperatorRole::Runner => "a token".to_owned(),
        None if operator.unix_user.is_empty() => "a certificate".to_owned(),
        None => format!("Unix user {}", operator.unix_user),
    }
}

/// From when until when the operator's certificate is valid, or the token of a runner.
pub fn operator_lifetime(operator: &Operator) -> (i64, i64) {
    match operator.role() {
        OperatorRole::Runner => (operator.created_at_ms, operator.ends_at_ms),
        _ => (operator.certificate_not_before_ms, operator.certificate_not_after_ms),
    }
}

/// The cluster's name, which must be typed to confirm some changes.
pub fn cluster_name(view: &ClusterView) -> String {
    let Some(cluster) = &view.cluster else { return "cluster".to_owned() };
    if cluster.name.is_empty() { cluster.id.clone() } else { cluster.name.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wardroom_api::v1::{Cluster, ManagerStatus};

    fn node(role: Role, desired: Role) -> Node {
        Node { id: "n".into(), role: role.into(), desired_role: desired.into(), ..Default::default() }
    }

    fn heard(role: &str) -> ClusterView {
        let mut view = ClusterView::default();
        let status = ManagerStatus { node_id: "n".into(), role: role.into(), ..Default::default() };
        view.managers.insert("n".into(), status);
        view
    }

    #[test]
    fn a_changing_role_shows_the_old_and_the_new_one() {
        assert_eq!(role_words(&node(Role::Worker, Role::Manager), "->"), "worker -> manager");
        assert_eq!(role_words(&node(Role::Manager, Role::Manager), "->"), "manager");
        assert_eq!(role_words(&Node { runner: true, ..node(Role::Worker, Role::Worker) }, "->"), "runner");
    }

    #[test]
    fn runners_do_not_count_as_workers() {
        let mut view = ClusterView::default();
        for (id, runner) in [("w", false), ("r", true)] {
            view.nodes.insert(id.into(), Node { id: id.into(), runner, ..node(Role::Worker, Role::Worker) });
        }
        assert_eq!(workers(&view).map(|node| node.id.as_str()).collect::<Vec<_>>(), ["w"]);
    }

    #[test]
    fn the_manager_status_follows_the_managers_reports() {
        let manager = node(Role::Manager, Role::Manager);
        let promoted = node(Role::Worker, Role::Manager);
        assert_eq!(manager_status(&heard("leader"), &manager), RaftStatus::Leader);
        assert_eq!(manager_status(&heard("follower"), &manager), RaftStatus::Voter);
        assert_eq!(manager_status(&heard("learner"), &manager), RaftStatus::Learner);
        assert_eq!(manager_status(&ClusterView::default(), &manager), RaftStatus::Unknown);
        assert_eq!(manager_status(&heard("learner"), &promoted), RaftStatus::Learner);
        assert_eq!(manager_status(&ClusterView::default(), &promoted), RaftStatus::Waiting);
        assert_eq!(manager_status(&heard("leader"), &node(Role::Worker, Role::Worker)), RaftStatus::Worker);
        let mut unreachable = heard("follower");
        unreachable.lost_managers.insert("n".into(), "no answer".into());
        assert_eq!(manager_status(&unreachable, &manager), RaftStatus::Unreachable);
    }

    #[test]
    fn only_known_issuers_are_older() {
        let mut view = ClusterView {
            cluster: Some(Cluster { root_fingerprint: "new".into(), ..Default::default() }),
            ..Default::default()
        };
        assert!(is_under_older_root(&view, "old"));
        assert!(!is_under_older_root(&view, "new") && !is_under_older_root(&view, ""));
        view.cluster = None;
        assert!(!is_under_older_root(&view, "old"));
    }
}
