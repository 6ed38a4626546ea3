//! Tests that each worker receives exactly what it needs, once, and nothing of other workers.

use std::collections::BTreeSet;

use wardroom_state::command::{Command, Receipt, TaskChange, UpdateSecret};
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::ids::{NodeId, SecretId, VersionId};
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::service::{Mode, OnChange};
use wardroom_state::model::task::TaskState;

use super::assignments::{AssignmentUpdate, SentAssignments, receipts_for_unsent_files};
use super::wakeups::NodeTracker;
use crate::context::wakeups::ChangedTasks;
use crate::reconcile::cluster_fixture::{TestCluster, node_id};

/// One worker's session in a test cluster.
struct Session {
    node: NodeId,
    sent: SentAssignments,
    tracker: NodeTracker,
    /// How many changes of the cluster this session has processed.
    followed: usize,
}

impl Session {
    fn open(cluster: &TestCluster, node: &str) -> Self {
        Self {
            node: node_id(node),
            sent: SentAssignments::default(),
            tracker: NodeTracker::new(&cluster.state),
            followed: 0,
        }
    }

    /// Returns the next message, and checks that examining all tasks would have found no further change.
    fn step(&mut self, cluster: &TestCluster) -> Option<AssignmentUpdate> {
        let is_new = self.followed == 0;
        let changes = cluster.changes_after(&mut self.followed);
        let affected = self.tracker.affected_nodes(&cluster.state, &changes).assignments.remove(&self.node);
        let tasks = if is_new { ChangedTasks::All } else { ChangedTasks::These(affected.unwrap_or_default()) };
        let step = self.compare(cluster, tasks);
        assert_eq!(self.compare(cluster, ChangedTasks::All), None, "not all changes concern this worker");
        step
    }

    fn compare(&mut self, cluster: &TestCluster, changed: ChangedTasks) -> Option<AssignmentUpdate> {
        let tasks = self.sent.changed_task_ids(&cluster.state, &self.node, changed);
        self.sent.next_update(&cluster.state, &self.node, &tasks)
    }

    /// Files of its tasks whose erasure only the leader can confirm.
    fn unsent(&self, cluster: &TestCluster) -> Vec<Receipt> {
        let tasks = self.sent.changed_task_ids(&cluster.state, &self.node, ChangedTasks::All);
        receipts_for_unsent_files(&cluster.state, &tasks, &self.sent)
    }
}

/// `web` runs on both workers with the secret `db`. `api` runs only on `w2` with `key`.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.secret("db");
    cluster.secret("key");
    cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
    cluster.schedule();
    cluster.availability("w1", wardroom_state::model::node::Availability::Pause);
    cluster.service("api", Mode::Replicated(1), vec![TestCluster::grant("key", OnChange::Swap)]);
    cluster.schedule();
    cluster
}

fn names(step: &AssignmentUpdate) -> (Vec<&str>, Vec<&str>) {
    let versions = step.versions.iter().map(|(version, _)| version.version_id.as_str()).collect();
    (versions, step.tasks.iter().map(|task| task.name.as_str()).collect())
}

fn roll_out(cluster: &mut TestCluster) {
    let rolled = cluster.roll_out();
    cluster.carry_out(rolled);
}

#[test]
fn the_first_message_is_complete_even_if_it_is_empty() {
    let cluster = TestCluster::with_workers(1);
    let mut session = Session::open(&cluster, "w1");
    let step = session.step(&cluster).unwrap();
    assert!(step.complete && step.tasks.is_empty());
    assert_eq!((step.applies_to, step.results_in), (0, 1));
    assert_eq!(session.step(&cluster), None);
}

#[test]
fn a_worker_gets_its_own_tasks_and_their_versions_only() {
    let cluster = cluster();
    let first = Session::open(&cluster, "w1").step(&cluster).unwrap();
    assert_eq!(names(&first), (vec!["db-version-1"], vec!["web.1"]));
    let second = Session::open(&cluster, "w2").step(&cluster).unwrap();
    assert_eq!(names(&second).0, ["db-version-1", "key-version-1"]);
    assert_eq!(second.tasks.len(), 2);
}

#[test]
fn a_version_is_sent_once_however_many_tasks_use_it() {
    let mut cluster = cluster();
    let mut session = Session::open(&cluster, "w2");
    session.step(&cluster);
    cluster.update("web", |spec| spec.mode = Mode::Replicated(4));
    cluster.schedule();
    let step = session.step(&cluster).unwrap();
    assert_eq!(names(&step), (vec![], vec!["web.3", "web.4"]));
    assert!(!step.complete);
    assert_eq!((step.applies_to, step.results_in), (1, 2));
}

#[test]
fn a_rotation_sends_the_new_version_and_withdraws_the_old_one() {
    let mut cluster = cluster();
    let mut session = Session::open(&cluster, "w1");
    session.step(&cluster);
    cluster.rotate("db");
    roll_out(&mut cluster);
    let step = session.step(&cluster).unwrap();
    assert_eq!(names(&step), (vec!["db-version-2"], vec!["web.1"]));
    assert_eq!(step.versions_removed, [VersionId::new("db-version-1")]);
    assert_eq!(step.tasks[0].files[0].version, 2);
}

#[test]
fn a_revocation_withdraws_the_file_and_the_version() {
    let mut cluster = cluster();
    let mut session = Session::open(&cluster, "w1");
    session.step(&cluster);
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: None, expected: None });
    let step = session.step(&cluster).unwrap();
    assert_eq!(names(&step), (vec![], vec!["web.1"]));
    assert!(step.tasks[0].files.is_empty());
    assert_eq!(step.versions_removed, [VersionId::new("db-version-1")]);
}

#[test]
fn a_worker_s_report_causes_no_message_to_it() {
    let mut cluster = cluster();
    let mut session = Session::open(&cluster, "w1");
    session.step(&cluster);
    cluster.run_workers();
    assert_eq!(session.step(&cluster), None);
}

#[test]
fn an_ended_task_is_withdrawn_when_its_files_are_erased() {
    let mut cluster = cluster();
    cluster.run_workers();
    let mut session = Session::open(&cluster, "w1");
    session.step(&cluster);
    let task = cluster.task_on("w1");
    cluster.report(&task, TaskState::Failed);
    let step = session.step(&cluster).unwrap();
    assert_eq!(
        step.tasks[0].desired(),
        wardroom_api::v1::TaskState::Shutdown,
        "an ended task must not be started again"
    );
    assert_eq!(step.versions_removed.len(), 1);
    cluster.run_workers();
    let step = session.step(&cluster).unwrap();
    assert_eq!(step.tasks_removed, [task]);
}

#[test]
fn a_reconnected_worker_gets_no_values_for_tasks_that_are_stopping() {
    let mut cluster = cluster();
    cluster.run_workers();
    cluster.availability("w1", wardroom_state::model::node::Availability::Drain);
    cluster.schedule();
    let step = Session::open(&cluster, "w1").step(&cluster).unwrap();
    assert_eq!(names(&step), (vec![], vec!["web.1"]));
    assert_eq!(step.tasks[0].desired(), wardroom_api::v1::TaskState::Shutdown);
}

/// I4 over a long random run: a worker only ever receives versions that its own live tasks use.
#[test]
fn no_message_contains_a_version_without_a_task_that_uses_it() {
    let mut cluster = cluster();
    let mut sessions = [Session::open(&cluster, "w1"), Session::open(&cluster, "w2")];
    for round in 0..12 {
        match round % 4 {
            0 => drop(cluster.rotate("db")),
            1 => cluster.update("web", |spec| spec.mode = Mode::Replicated(1 + round % 5)),
            2 => drop(cluster.rotate("key")),
            _ => cluster.node_state("w2", wardroom_state::model::node::NodeState::Ready),
        }
        cluster.schedule();
        roll_out(&mut cluster);
        for session in &mut sessions {
            let Some(step) = session.step(&cluster) else { continue };
            let own = cluster.live().into_iter().filter(|task| task.node.as_ref() == Some(&session.node));
            let named: BTreeSet<_> = own.flat_map(|task| &task.files).map(|file| file.version_id.to_string()).collect();
            assert!(step.versions.iter().all(|(version, _)| named.contains(&version.version_id)), "round {round}");
        }
        cluster.run_workers();
    }
}

#[test]
fn programs_may_keep_a_replaced_file_open_until_its_rotation_ends_or_it_is_revoked() {
    for is_revoked in [true, false] {
        let mut cluster = cluster();
        cluster.run_workers();
        let mut session = Session::open(&cluster, "w1");
        session.step(&cluster).unwrap();
        let rotation = cluster.rotate("db");
        roll_out(&mut cluster);
        let step = session.step(&cluster).unwrap();
        assert_eq!((step.tasks[0].files[0].version, step.tasks[0].withdrawn.len()), (2, 0));
        cluster.apply(if is_revoked {
            Command::RevokeSecret { secret: SecretId::new("db"), version: Some(1), expected: None }
        } else {
            let phase = RotationPhase::Failed;
            Command::AdvanceRotation { rotation, phase, progress: Vec::new(), message: String::new() }
        });
        let step = session.step(&cluster).unwrap();
        let [file] = &step.tasks[0].withdrawn[..] else { panic!("{:?}", step.tasks[0].withdrawn) };
        assert_eq!((file.secret_id.as_str(), file.version, file.target.as_str()), ("db", 1, "db"));
    }
}

#[test]
fn files_that_a_worker_never_learned_of_count_as_erased() {
    let mut cluster = cluster();
    let mut informed = Session::open(&cluster, "w1");
    let uninformed = Session::open(&cluster, "w1");
    informed.step(&cluster);
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: None, expected: None });
    assert_eq!(informed.unsent(&cluster), [], "the worker will send a receipt");
    let unseen = uninformed.unsent(&cluster);
    let [receipt] = &unseen[..] else { panic!("{unseen:?}") };
    assert_eq!((receipt.secret.as_str(), receipt.version, receipt.target.as_str()), ("db", 1, "db"));
}

#[test]
fn the_first_message_names_the_tasks_that_the_worker_has_started() {
    let mut cluster = cluster();
    let started = |cluster: &TestCluster| Session::open(cluster, "w1").step(cluster).unwrap().started;
    assert_eq!(started(&cluster), BTreeSet::new());
    cluster.run_workers();
    assert_eq!(started(&cluster), [cluster.task_on("w1")].into(), "a worker without this task has lost it");
}

#[test]
fn a_worker_learns_when_an_ended_task_is_no_longer_listed() {
    let mut cluster = cluster();
    let mut session = Session::open(&cluster, "w1");
    session.step(&cluster).unwrap();
    let task = cluster.task_on("w1");
    cluster.report(&task, TaskState::Failed);
    cluster.receipt(&task, "db", 1, FileRecordState::Erased);
    let step = session.step(&cluster).unwrap();
    assert_eq!((step.tasks_removed, step.tasks_forgotten), (vec![task.clone()], Vec::new()), "its output is kept");
    let changes = vec![TaskChange::Reap { task: task.clone() }];
    cluster.apply(Command::ChangeTasks { changes });
    assert_eq!(session.step(&cluster).unwrap().tasks_forgotten, [task]);
    assert_eq!(session.step(&cluster), None);
}

#[test]
fn a_changed_lease_is_sent_once_to_the_workers_that_have_the_value() {
    let mut cluster = cluster();
    let mut sessions = ["w1", "w2"].map(|node| Session::open(&cluster, node));
    for session in &mut sessions {
        session.step(&cluster);
    }
    for lease_ms in [10_000, 3_600_000, 0] {
        cluster.apply(Command::UpdateSecret(UpdateSecret {
            secret: SecretId::new("key"),
            labels: None,
            max_age_ms: None,
            keep_versions: None,
            lease_ms: Some(lease_ms),
            expected: None,
        }));
        assert_eq!(sessions[0].step(&cluster), None);
        let step = sessions[1].step(&cluster).unwrap();
        assert_eq!(names(&step), (vec!["key-version-1"], vec![]));
        assert_eq!(step.versions[0].0.lease_ms, lease_ms);
    }
}

#[test]
fn a_session_does_not_grow_with_the_rotations() {
    let mut cluster = TestCluster::with_workers(1);
    cluster.secret("db");
    cluster.service("web", Mode::Replicated(1), vec![TestCluster::grant("db", OnChange::Swap)]);
    let mut session = Session::open(&cluster, "w1");
    for _ in 0..20 {
        cluster.rotate("db");
        cluster.settle_in_time();
        assert!(session.step(&cluster).is_some());
    }
    assert_eq!(session.sent.remembered_files(), 1);
}
