//! Tests that messages always lead from the held to the assigned state: first with examples, then with random ones.

use std::slice;

use proptest::prelude::*;

use super::*;

fn version(name: &str) -> VersionId {
    VersionId::new(name)
}

fn task(id: &str, desired: Desired, versions: &[&str]) -> AssignedTask {
    let files = versions.iter().map(|name| AssignedFile {
        target: format!("file-{name}"),
        secret: SecretId::new(format!("secret-{name}")),
        version_id: version(name),
        version: 1,
        uid: 0,
        gid: 0,
        mode: 0o444,
        is_config: false,
        signal: None,
    });
    AssignedTask {
        id: TaskId::new(id),
        name: format!("web.{id}"),
        service: Arc::default(),
        slot: 1,
        run: Arc::default(),
        desired,
        files: files.collect(),
        expired: Vec::new(),
        withdrawn: Vec::new(),
        credentials: None,
        swarm_values: Vec::new(),
        monitor_ms: 0,
        loses_revoked_file: false,
        revoked_targets: Vec::new(),
    }
}

/// A change in a message of the manager.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Value(VersionId),
    Task(AssignedTask),
    ValueRemoved(VersionId),
    TaskRemoved(TaskId),
}

impl Update {
    /// Adds changes, in which each version has the value that `value` returns.
    pub(crate) fn with(mut self, changes: Vec<Change>, value: impl Fn(&VersionId) -> Value) -> Self {
        for change in changes {
            match change {
                Change::Value(version) => _ = self.values.insert(version.clone(), Some(value(&version))),
                Change::ValueRemoved(version) => _ = self.values.insert(version, None),
                Change::Task(wanted) => _ = self.tasks.insert(wanted.id.clone(), Some(wanted)),
                Change::TaskRemoved(id) => _ = self.tasks.insert(id, None),
            }
        }
        self
    }
}

fn complete(results_in: u64, changes: Vec<Change>) -> Update {
    Update { complete: true, results_in, ..Update::default() }.with(changes, |_| Value::default())
}

fn next(applies_to: u64, changes: Vec<Change>) -> Update {
    let update = Update { applies_to, results_in: applies_to + 1, ..Update::default() };
    update.with(changes, |_| Value::default())
}

/// The versions that the worker has to keep.
fn versions(held: &Assignments) -> Vec<VersionId> {
    held.values.keys().cloned().collect()
}

#[test]
fn a_complete_message_is_applied_and_has_no_effect_when_repeated() {
    let mut held = Assignments::default();
    let a = task("a", Desired::Running, &["v1"]);
    let message = || complete(1, vec![Change::Value(version("v1")), Change::Task(a.clone())]);
    assert_eq!(held.apply(&mut message()).unwrap(), slice::from_ref(&a));
    held.disconnected();
    assert_eq!(held.apply(&mut message()).unwrap(), []);
    assert_eq!(versions(&held), [version("v1")]);
}

#[test]
fn tasks_and_values_missing_from_a_complete_message_are_removed() {
    let mut held = Assignments::default();
    let a = task("a", Desired::Running, &["v1"]);
    held.apply(&mut complete(1, vec![Change::Value(version("v1")), Change::Task(a)])).unwrap();
    assert_eq!(held.apply(&mut complete(7, vec![])).unwrap(), []);
    assert!(held.tasks.is_empty() && held.values.is_empty());
}

#[test]
fn a_gap_changes_nothing() {
    let mut held = Assignments::default();
    assert_eq!(held.apply(&mut next(0, vec![])), Err(Gap::NotComplete));
    held.apply(&mut complete(5, vec![])).unwrap();
    let a = Change::Task(task("a", Desired::Running, &[]));
    assert_eq!(held.apply(&mut next(4, vec![a.clone()])), Err(Gap::Sequence { current: 5, applies_to: 4 }));
    assert_eq!(held.apply(&mut next(5, vec![a])).unwrap().len(), 1, "the refused message left no trace");
    held.disconnected();
    assert_eq!(held.apply(&mut next(6, vec![])), Err(Gap::NotComplete));
}

#[test]
fn a_value_is_wiped_with_the_last_task_that_lists_it() {
    let mut held = Assignments::default();
    let a = task("a", Desired::Running, &["v1"]);
    let b = task("b", Desired::Running, &["v1"]);
    held.apply(&mut complete(1, vec![Change::Value(version("v1")), Change::Task(a), Change::Task(b)])).unwrap();
    held.apply(&mut next(1, vec![Change::TaskRemoved(TaskId::new("a"))])).unwrap();
    assert_eq!(versions(&held), [version("v1")]);
    // A task that is to stop still lists its files, because another task with the same value may be assigned.
    let stopping = task("b", Desired::Stopped, &["v1"]);
    assert_eq!(held.apply(&mut next(2, vec![Change::Task(stopping.clone())])).unwrap(), [stopping]);
    assert_eq!(versions(&held), [version("v1")]);
    held.apply(&mut next(3, vec![Change::TaskRemoved(TaskId::new("b"))])).unwrap();
    assert_eq!(versions(&held), []);
}

#[test]
fn a_value_may_arrive_before_its_task() {
    let mut held = Assignments::default();
    held.apply(&mut complete(1, vec![])).unwrap();
    held.apply(&mut next(1, vec![Change::Value(version("v1"))])).unwrap();
    assert_eq!(versions(&held), [version("v1")]);
    let a = task("a", Desired::Running, &["v1"]);
    assert_eq!(held.apply(&mut next(2, vec![Change::Task(a.clone())])).unwrap(), [a]);
    assert_eq!(versions(&held), [version("v1")]);
}

#[test]
fn a_removed_value_is_wiped_even_if_its_task_stays() {
    let mut held = Assignments::default();
    let a = task("a", Desired::Running, &["v1"]);
    held.apply(&mut complete(1, vec![Change::Value(version("v1")), Change::Task(a)])).unwrap();
    let without = task("a", Desired::Running, &[]);
    let changes = vec![Change::ValueRemoved(version("v1")), Change::Task(without.clone())];
    assert_eq!(held.apply(&mut next(1, changes)).unwrap(), [without]);
    assert_eq!(versions(&held), []);
}

fn any_task() -> impl Strategy<Value = AssignedTask> {
    let desired = prop_oneof![Just(Desired::Ready), Just(Desired::Running), Just(Desired::Stopped)];
    (0..4u8, desired, proptest::collection::btree_set(0..5u8, 0..4)).prop_map(|(id, desired, versions)| {
        let names: Vec<String> = versions.iter().map(|number| format!("v{number}")).collect();
        task(&format!("t{id}"), desired, &names.iter().map(String::as_str).collect::<Vec<_>>())
    })
}

/// A manager's view of one worker: its tasks with the values that they list.
fn any_view() -> impl Strategy<Value = BTreeMap<TaskId, AssignedTask>> {
    proptest::collection::vec(any_task(), 0..4)
        .prop_map(|tasks| tasks.into_iter().map(|task| (task.id.clone(), task)).collect())
}

fn versions_of(view: &BTreeMap<TaskId, AssignedTask>) -> BTreeSet<VersionId> {
    view.values().flat_map(|task| &task.files).map(|file| file.version_id.clone()).collect()
}

/// The message with which a manager changes one view into another.
fn changes(before: &BTreeMap<TaskId, AssignedTask>, after: &BTreeMap<TaskId, AssignedTask>) -> Vec<Change> {
    let had = versions_of(before);
    let has = versions_of(after);
    let mut changes: Vec<Change> = has.difference(&had).cloned().map(Change::Value).collect();
    changes.extend(after.values().filter(|task| before.get(&task.id) != Some(*task)).cloned().map(Change::Task));
    changes.extend(before.keys().filter(|id| !after.contains_key(*id)).cloned().map(Change::TaskRemoved));
    changes.extend(had.difference(&has).cloned().map(Change::ValueRemoved));
    changes
}

proptest! {
    #[test]
    fn the_worker_reaches_every_state_that_the_manager_assigns(
        views in proptest::collection::vec((any_view(), any::<bool>()), 1..8),
    ) {
        let mut held = Assignments::default();
        let mut before = BTreeMap::new();
        for (number, (view, reconnect)) in views.into_iter().enumerate() {
            let at = number as u64;
            let mut update = if at == 0 || reconnect {
                held.disconnected();
                complete(at + 1, changes(&BTreeMap::new(), &view))
            } else {
                next(at, changes(&before, &view))
            };
            let changed = held.apply(&mut update).unwrap();
            prop_assert!(changed.iter().eq(view.values().filter(|task| before.get(&task.id) != Some(*task))));
            prop_assert_eq!(&held.tasks, &view);
            prop_assert!(held.values.keys().eq(&versions_of(&view)), "I4: exactly the versions its tasks list");
            before = view;
        }
    }

    #[test]
    fn an_unchanged_assignment_needs_no_action(view in any_view()) {
        let mut held = Assignments::default();
        held.apply(&mut complete(1, changes(&BTreeMap::new(), &view))).unwrap();
        prop_assert_eq!(held.apply(&mut complete(2, changes(&BTreeMap::new(), &view))).unwrap(), []);
    }
}
