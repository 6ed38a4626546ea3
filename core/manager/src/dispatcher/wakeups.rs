//! Tells the streams of the workers that a change concerns which tasks to look at. It costs the other workers nothing.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{NodeId, SecretId, TaskId};
use wardroom_state::model::node::Node;
use wardroom_state::model::task::Task;

use crate::context::Context;
use crate::context::wakeups::Wakeups;
use crate::replica::Changes;

/// Runs while this manager leads.
pub(crate) async fn run(context: Context) {
    let Wakeups { assignments, instructions } = &context.tables.wakeups;
    let mut applied = context.replica.subscribe();
    let mut known = KnownNodes::default();
    let mut changes = Changes::everything();
    loop {
        let current = std::mem::take(&mut changes);
        if current.everything {
            // Streams may have looked at the state before this task followed it.
            known = context.replica.read(KnownNodes::of);
            assignments.wake_all();
            instructions.wake_all();
        }
        let concerned = context.replica.read(|state| known.concerned(state, &current));
        concerned.assignments.into_iter().for_each(|(node, tasks)| assignments.wake(&node, tasks));
        if concerned.everybody {
            instructions.wake_all();
        }
        concerned.instructions.iter().for_each(|node| instructions.wake(node, BTreeSet::new()));
        for node in &concerned.removed {
            assignments.close(node);
            instructions.close(node);
        }
        if !changes.next(&mut applied).await {
            return;
        }
    }
}

/// What a change does not tell: the node of a removed task, and what all nodes' instructions were made from.
#[derive(Default)]
pub(super) struct KnownNodes {
    of_tasks: BTreeMap<TaskId, NodeId>,
    managers: BTreeSet<NodeId>,
    settings: Settings,
}

/// The index of the last change of the cluster's settings, and the state's format. A join changes neither.
type Settings = (Option<u64>, u8);

/// The nodes whose streams may have something to send.
#[derive(Debug, Default, PartialEq)]
pub(super) struct AffectedNodes {
    /// With the tasks that may have changed.
    pub(super) assignments: BTreeMap<NodeId, BTreeSet<TaskId>>,
    instructions: BTreeSet<NodeId>,
    removed: BTreeSet<NodeId>,
    /// Whether every node may get new instructions.
    everybody: bool,
}

impl KnownNodes {
    pub(super) fn of(state: &State) -> Self {
        let placed = state.tasks().values().filter_map(|task| Some((task.id.clone(), task.node.clone()?)));
        let managers = state.managers().map(|node| node.id.clone()).collect();
        Self { of_tasks: placed.collect(), managers, settings: settings(state) }
    }

    pub(super) fn concerned(&mut self, state: &State, changes: &Changes) -> AffectedNodes {
        let mut concerned = AffectedNodes::default();
        for key in &changes.keys {
            match key {
                ObjectKey::Task(id) => {
                    let node = match state.tasks().get(id) {
                        Some(task) => {
                            self.of_tasks.extend(task.node.clone().map(|node| (id.clone(), node)));
                            task.node.clone()
                        }
                        None => self.of_tasks.remove(id),
                    };
                    concerned.add(node.as_ref(), id);
                }
                ObjectKey::Service(id) => concerned.add_tasks(state.tasks_of(id)),
                ObjectKey::FileRecord(key) => concerned.add(Some(&key.node), &key.task),
                // A revocation or the end of a rotation ends the time for which programs may keep replaced files open.
                ObjectKey::Secret(id) => concerned.add_holders(state, id),
                ObjectKey::Rotation(id) => {
                    if let Some(ended) = state.rotations().get(id).filter(|rotation| rotation.phase.is_final()) {
                        concerned.add_holders(state, &ended.secret);
                    }
                }
                ObjectKey::Node(id) => {
                    let node = state.nodes().get(id);
                    let was_manager = self.managers.remove(id);
                    let is_manager = node.is_some_and(Node::is_in_raft) && self.managers.insert(id.clone());
                    concerned.everybody |= was_manager || is_manager;
                    let nodes = if node.is_some() { &mut concerned.instructions } else { &mut concerned.removed };
                    nodes.insert(id.clone());
                }
                ObjectKey::Cluster => {
                    let before = std::mem::replace(&mut self.settings, settings(state));
                    concerned.everybody |= before != self.settings;
                }
                ObjectKey::Operator(_) | ObjectKey::Monitoring | ObjectKey::Teams | ObjectKey::Audit(_) => {}
            }
        }
        concerned
    }
}

fn settings(state: &State) -> Settings {
    (state.cluster().map(|cluster| cluster.version_index), state.format())
}

impl AffectedNodes {
    fn add(&mut self, node: Option<&NodeId>, task: &TaskId) {
        if let Some(node) = node {
            self.assignments.entry(node.clone()).or_default().insert(task.clone());
        }
    }

    fn add_tasks<'a>(&mut self, tasks: impl Iterator<Item = &'a Task>) {
        tasks.for_each(|task| self.add(task.node.as_ref(), &task.id));
    }

    /// Adds the tasks that have or had a version of the secret.
    fn add_holders(&mut self, state: &State, secret: &SecretId) {
        self.add_tasks(state.tasks_with(secret));
        state.file_records_of_secret(secret).for_each(|(key, _)| self.add(Some(&key.node), &key.task));
    }
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::event::Event;
    use wardroom_state::model::ids::ServiceId;
    use wardroom_state::model::rotation::RotationCause;
    use wardroom_state::model::service::{Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    /// `web` runs on `w1` with `db`. `api` runs on `w2` with `key`.
    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(2);
        for (service, secret) in [("web", "db"), ("api", "key")] {
            cluster.secret(secret);
            cluster.service(service, Mode::Replicated(1), vec![TestCluster::grant(secret, OnChange::Swap)]);
            cluster.schedule();
        }
        cluster
    }

    fn after(known: &mut KnownNodes, cluster: &mut TestCluster, command: Command) -> AffectedNodes {
        let keys = cluster.apply_unchecked(command).iter().map(Event::key).cloned().collect();
        known.concerned(&cluster.state, &Changes { everything: false, keys })
    }

    #[test]
    fn a_change_wakes_only_the_workers_that_it_concerns() {
        let mut cluster = cluster();
        let mut known = KnownNodes::of(&cluster.state);
        let [web, api] = ["w1", "w2"].map(|node| cluster.task_on(node));
        let only = |node: &str, task: &TaskId| {
            let assignments = [(node_id(node), [task.clone()].into())].into();
            AffectedNodes { assignments, ..AffectedNodes::default() }
        };
        assert_eq!(after(&mut known, &mut cluster, TestCluster::creation("new")), AffectedNodes::default());
        let rotation = TestCluster::rotation("db", 2, RotationCause::Operator);
        assert_eq!(after(&mut known, &mut cluster, rotation), only("w1", &web));
        let remove = Command::RemoveService { id: ServiceId::new("api") };
        assert_eq!(after(&mut known, &mut cluster, remove), only("w2", &api));
        cluster.settle();
        assert!(!cluster.state.tasks().contains_key(&api));
        let removed = Changes { everything: false, keys: [ObjectKey::Task(api.clone())].into() };
        let its_worker = only("w2", &api);
        assert_eq!(known.concerned(&cluster.state, &removed), its_worker, "it deletes what it has of the task");
    }

    #[test]
    fn a_change_of_one_service_concerns_no_task_of_the_others() {
        let tasks_of_changes = |services: u32| {
            let mut cluster = TestCluster::with_workers(1);
            for name in (0..services).map(|number| format!("s{number}")) {
                cluster.secret(&name);
                cluster.service(&name, Mode::Replicated(2), vec![TestCluster::grant(&name, OnChange::Swap)]);
            }
            cluster.schedule();
            let mut known = KnownNodes::of(&cluster.state);
            let revoke = Command::RevokeSecret { secret: SecretId::new("s1"), version: None, expected: None };
            let changes = [
                TestCluster::rotation("s0", 2, RotationCause::Operator),
                revoke,
                Command::RemoveService { id: ServiceId::new("s1") },
            ];
            changes.map(|change| {
                let concerned = after(&mut known, &mut cluster, change);
                concerned.assignments.values().map(BTreeSet::len).sum::<usize>()
            })
        };
        assert_eq!((tasks_of_changes(2), tasks_of_changes(40)), ([2; 3], [2; 3]));
    }

    #[test]
    fn only_changes_of_managers_and_settings_concern_the_instructions_of_all_nodes() {
        let mut cluster = TestCluster::with_managers(2);
        let mut known = KnownNodes::of(&cluster.state);
        let address = |node: &str| Command::SetNodeAddress { node: node_id(node), address: "other:1".into() };
        assert!(after(&mut known, &mut cluster, address("m2")).everybody);
        assert!(after(&mut known, &mut cluster, Command::SetPolicy { refuse_env: true }).everybody);
        assert!(!after(&mut known, &mut cluster, Command::OrderDek).everybody);
        let worker = Command::DescribeNode { node: node_id("w1"), hostname: "new".into(), version: "1".into() };
        let concerned = after(&mut known, &mut cluster, worker);
        assert_eq!((concerned.everybody, concerned.instructions), (false, [node_id("w1")].into()));
        let removed = after(&mut known, &mut cluster, Command::RemoveNode { node: node_id("w1"), force: true });
        assert_eq!((removed.everybody, removed.removed), (false, [node_id("w1")].into()));
    }
}
