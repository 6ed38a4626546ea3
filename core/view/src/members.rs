//! Answers questions about nodes, operators and join tokens, such as a node's role and whether it is reachable.

use wardroom_api::v1::{JoinTokenInfo, Node, NodeState, Operator, OperatorRole, Role, Task, TaskState};
use wardroom_api::{ClusterView, Labeled, NodeMessage, RaftRole};

use crate::{format, managers};

/// The nodes that are lasting members of the cluster. This leaves out nodes that have left. It also leaves out runners,
/// the temporary nodes that exist only while one program runs.
pub(crate) fn permanent_nodes(view: &ClusterView) -> impl Iterator<Item = &Node> {
    view.nodes.values().filter(|node| !node.has_left() && !node.runner)
}

/// The workers that belong to the cluster, without runners and without nodes that have left.
pub fn workers(view: &ClusterView) -> impl Iterator<Item = &Node> {
    permanent_nodes(view).filter(|node| node.role() == Role::Worker)
}

/// Whether the node is being promoted or demoted.
pub fn is_changing_role(node: &Node) -> bool {
    node.desired_role() != node.role()
}

/// Describes the node's role, such as `worker`, `runner`, or `worker -> manager` during a promotion.
pub fn role_label(node: &Node, arrow: &str) -> String {
    let role = if node.runner { "runner" } else { node.role().label() };
    if is_changing_role(node) { format!("{role} {arrow} {}", node.desired_role().label()) } else { role.to_owned() }
}

/// A node's status among the managers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftStatus {
    /// The node is not a manager, and is not becoming one.
    Worker,
    Leader,
    Voter,
    Learner,
    /// The node is becoming a manager, but is not a learner yet.
    Waiting,
    Unreachable,
    Unknown,
}

/// The node's status among the managers. `Waiting` means that it is becoming a manager, but has not reported that it is
/// a learner. `Unknown` means that it is a manager which has not sent us its status.
pub fn raft_status(view: &ClusterView, node: &Node) -> RaftStatus {
    let is_manager = node.role() == Role::Manager;
    if !is_manager && node.desired_role() != Role::Manager {
        return RaftStatus::Worker;
    }
    let is_unreachable = view.unreachable_managers.contains_key(&node.id);
    if is_manager && is_unreachable {
        return RaftStatus::Unreachable;
    }

    let status = view.managers.get(&node.id);
    if !is_unreachable && status.is_some_and(|status| status.raft_role() == Some(RaftRole::Learner)) {
        return RaftStatus::Learner;
    }
    if !is_manager {
        return RaftStatus::Waiting;
    }
    match status {
        Some(status) if status.raft_role() == Some(RaftRole::Leader) && !view.has_lost_quorum() => RaftStatus::Leader,
        Some(_) => RaftStatus::Voter,
        None if managers::is_learner(view, node) => RaftStatus::Waiting,
        None => RaftStatus::Unknown,
    }
}

/// Whether a certificate's `issuer` fingerprint differs from that of the cluster's current root CA. Returns false if
/// either fingerprint is unknown.
pub fn is_old_root(view: &ClusterView, issuer: &str) -> bool {
    let Some(cluster) = &view.cluster else { return false };
    !issuer.is_empty() && !cluster.root_fingerprint.is_empty() && issuer != cluster.root_fingerprint
}

pub fn is_down(node: &Node) -> bool {
    node.state() == NodeState::Down
}

/// Whether the leader has lost its connection to the worker, but has not marked it as down yet.
pub fn is_disconnected(node: &Node) -> bool {
    node.state() == NodeState::Unknown
        && matches!(NodeMessage::parse(&node.message), Some(NodeMessage::NotReported | NodeMessage::Disconnected))
}

/// Whether the task has not ended and its node is down, so that nobody knows whether it still runs.
pub fn is_task_unreachable(view: &ClusterView, task: &Task) -> bool {
    task.state() <= TaskState::Running && view.nodes.get(&task.node_id).is_some_and(is_down)
}

/// Whether the task was last reported as running, and its node is neither down nor disconnected.
pub fn is_task_running(view: &ClusterView, task: &Task) -> bool {
    let is_silent = |node| is_down(node) || is_disconnected(node);
    task.state() == TaskState::Running && !view.nodes.get(&task.node_id).is_some_and(is_silent)
}

/// Whether the node is a runner (a temporary node for one program) that is down. The cluster soon removes such a node.
pub fn is_unreachable_runner(node: &Node) -> bool {
    node.runner && is_down(node)
}

/// Whether the node is unreachable, either as a manager or as a worker.
pub fn is_node_unreachable(view: &ClusterView, node: &Node) -> bool {
    is_down(node) || is_disconnected(node) || view.unreachable_managers.contains_key(&node.id)
}

/// Whether the task had not ended when its worker became unreachable.
pub fn may_run_unseen(view: &ClusterView, task: &Task) -> bool {
    let Some(node) = view.nodes.get(&task.node_id) else { return false };
    // It is the managers that mark a task as orphaned. It has ended only if its worker has been back since.
    let is_orphan = task.state() == TaskState::Orphaned && task.state_since_ms >= node.state_since_ms;
    (task.state() <= TaskState::Running || is_orphan) && is_node_unreachable(view, node)
}

/// The service's active tasks whose workers cannot receive a change at present.
pub fn cut_off_tasks<'a>(view: &'a ClusterView, service_id: &'a str) -> impl Iterator<Item = &'a Task> {
    view.tasks_of_service(service_id).filter(|task| {
        format::is_active(task) && view.nodes.get(&task.node_id).is_some_and(|node| is_node_unreachable(view, node))
    })
}

/// The age, expiry date and usage of the join token for a role. The token itself is never part of a view.
pub fn join_token(view: &ClusterView, role: Role) -> Option<&JoinTokenInfo> {
    let cluster = view.cluster.as_ref()?;
    cluster.join_tokens.iter().find(|token| token.role() == role)
}

pub fn operator_role_label(operator: &Operator) -> &'static str {
    operator.role().label()
}

/// Describes how the operator authenticates, such as `a certificate` or `Unix user ada`.
pub fn authentication_method(operator: &Operator) -> String {
    match &operator.identity {
        Some(identity) => format!("a job at {}", identity.issuer.trim_start_matches("https://")),
        None if operator.role() == OperatorRole::Runner => "a token".to_owned(),
        None if operator.unix_user.is_empty() => "a certificate".to_owned(),
        None => format!("Unix user {}", operator.unix_user),
    }
}

/// Returns the start and the end of the period in which the operator's certificate, or a runner's token, is valid.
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

    fn view_with_status(role: &str) -> ClusterView {
        let mut view = ClusterView::default();
        let status = ManagerStatus { node_id: "n".into(), role: role.into(), ..Default::default() };
        view.managers.insert("n".into(), status);
        view
    }

    #[test]
    fn a_changing_role_shows_the_old_and_the_new_one() {
        assert_eq!(role_label(&node(Role::Worker, Role::Manager), "->"), "worker -> manager");
        assert_eq!(role_label(&node(Role::Manager, Role::Manager), "->"), "manager");
        assert_eq!(role_label(&Node { runner: true, ..node(Role::Worker, Role::Worker) }, "->"), "runner");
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
        assert_eq!(raft_status(&view_with_status("leader"), &manager), RaftStatus::Leader);
        assert_eq!(raft_status(&view_with_status("follower"), &manager), RaftStatus::Voter);
        assert_eq!(raft_status(&view_with_status("learner"), &manager), RaftStatus::Learner);
        assert_eq!(raft_status(&ClusterView::default(), &manager), RaftStatus::Unknown);
        assert_eq!(raft_status(&view_with_status("learner"), &promoted), RaftStatus::Learner);
        assert_eq!(raft_status(&ClusterView::default(), &promoted), RaftStatus::Waiting);
        assert_eq!(raft_status(&view_with_status("leader"), &node(Role::Worker, Role::Worker)), RaftStatus::Worker);
        let mut unreachable = view_with_status("follower");
        unreachable.unreachable_managers.insert("n".into(), "no answer".into());
        assert_eq!(raft_status(&unreachable, &manager), RaftStatus::Unreachable);
    }

    #[test]
    fn only_known_issuers_are_older() {
        let mut view = ClusterView {
            cluster: Some(Cluster { root_fingerprint: "new".into(), ..Default::default() }),
            ..Default::default()
        };
        assert!(is_old_root(&view, "old"));
        assert!(!is_old_root(&view, "new") && !is_old_root(&view, ""));
        view.cluster = None;
        assert!(!is_old_root(&view, "old"));
    }
}
