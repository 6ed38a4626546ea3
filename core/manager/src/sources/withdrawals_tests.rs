//! Tests when the leader withdraws an old credential, and what it waits for.

use std::collections::BTreeMap;

use wardroom_state::command::{Command, CredentialChange, MemoryReceipt, RetireChange, Statements, StepResult};
use wardroom_state::model::credential::{CredentialKey, DatabaseCheck, Identity, Kind, Stage, Use};
use wardroom_state::model::ids::{NodeId, RotationId, SecretId, ServiceId};
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::{RotationPhase, RotationSteer};
use wardroom_state::model::secret::Schedule;
use wardroom_state::model::service::{Executor, Mode, OnChange, Reload};
use wardroom_state::model::unconfirmed_copy::RENDERED_FILES_LABEL;

use super::uses;
use super::withdrawals::{self, NextStep};
use crate::reconcile::cluster_fixture::{Programs, TestCluster};

/// A secret `db` whose values are keys or accounts, and a service `web` that has read it on two workers.
struct Site {
    cluster: TestCluster,
    kind: Kind,
}

fn db() -> SecretId {
    SecretId::new("db")
}

const HOUR_MS: i64 = 3_600_000;

impl Site {
    fn new(kind: Kind, change: OnChange) -> Self {
        let mut cluster = TestCluster::with_workers(2);
        cluster.programs = Programs::ReadAtStart;
        cluster.secret("db");
        if kind == Kind::Key {
            cluster.apply(Command::Retire { secret: db(), change: RetireChange::SetHook(Some("drop".into())) });
        }
        let mut site = Self { cluster, kind };
        site.track(1);
        site.change(CredentialChange::SetRetireAfter { secret: db(), ms: 0 });
        site.cluster.service("web", Mode::Global, vec![TestCluster::grant("db", change)]);
        site.settle();
        site
    }

    fn with_scheduled_account() -> Self {
        let mut site = Self::new(Kind::Account, OnChange::Restart);
        site.cluster.set_max_age("db", 24 * HOUR_MS);
        site.cluster.set_schedule("db", Some(Schedule::Follow { from: "pg:app".into(), every_ms: 0 }));
        site
    }

    fn change(&mut self, change: CredentialChange) {
        self.cluster.apply(Command::Credential(change));
    }

    /// Tracks the current version as the key, or the account, with this number.
    fn track(&mut self, number: u8) {
        let secret = &self.cluster.state.secrets()[&db()];
        let version = secret.versions[&secret.current.unwrap()].id.clone();
        let account = |number: u8| [format!("app_{}", 2 - number % 2)].into();
        let identity = match self.kind {
            Kind::Key => Identity::Key([number; 32]),
            Kind::Account => {
                Identity::Account { from: "pg:app".into(), names: account(number), others: account(number + 1) }
            }
        };
        self.change(CredentialChange::Track { secret: db(), version, identity });
    }

    fn start_rotation(&mut self, number: u8) -> RotationId {
        let rotation = self.cluster.rotate("db");
        self.track(number);
        rotation
    }

    fn rotate(&mut self, number: u8) {
        self.start_rotation(number);
        self.settle();
    }

    fn settle(&mut self) {
        self.cluster.settle_in_time();
        self.cluster.wait_ms(2_000);
    }

    fn key(&self, version: u32) -> CredentialKey {
        CredentialKey { secret: db(), version, kind: self.kind }
    }

    fn uses(&self, version: u32) -> Vec<Use> {
        uses::uses_of_credential(&self.cluster.state, &self.key(version), self.cluster.now_ms)
    }

    fn next(&self) -> NextStep {
        withdrawals::next_step(&self.cluster.state, &db(), self.cluster.now_ms)
    }

    fn attempt(&mut self, version: u32, result: StepResult) {
        assert_eq!(self.next(), NextStep::Withdraw(self.key(version)));
        self.change(CredentialChange::Begin { key: self.key(version) });
        assert_eq!(self.next(), NextStep::Withdraw(self.key(version)), "a new leader repeats the step at once");
        self.change(CredentialChange::End { key: self.key(version), result });
    }

    fn stage(&self, version: u32) -> Stage {
        self.cluster.state.credential(&self.key(version)).unwrap().stage
    }

    /// Lets the worker prove that none of its programs has the version.
    fn prove(&mut self, node: &str, version: u32) {
        let node = NodeId::new(node);
        let keys = self.cluster.state.file_records().keys().filter(|key| key.node == node).cloned();
        let memory = keys
            .map(|key| MemoryReceipt {
                task: key.task,
                secret: db(),
                version,
                target: key.target,
                is_released: true,
                outlives_task: false,
                outlives_boot: false,
                programs: Vec::new(),
            })
            .collect();
        self.cluster.apply(Command::ReportWithMemory {
            node,
            tasks: Vec::new(),
            receipts: Vec::new(),
            reads: Vec::new(),
            inventory: false,
            swarms: Vec::new(),
            syncing: BTreeMap::new(),
            memory,
        });
    }

    fn boot(&mut self, node: &str, id: &str) {
        let info = [(wardroom_api::BOOT_ID_FACT.to_owned(), id.to_owned())].into();
        self.cluster.apply(Command::SetNodeInfo { node: NodeId::new(node), info });
    }
}

const CLOSED: StepResult = StepResult::Closed { sessions: 0 };

#[test]
fn a_read_of_the_new_value_is_not_enough_and_each_worker_has_to_give_its_proof() {
    for kind in [Kind::Account, Kind::Key] {
        let mut site = Site::new(kind, OnChange::Swap);
        site.cluster.programs = Programs::ReadAgain;
        site.rotate(2);
        site.prove("w1", 1);
        assert!(matches!(site.uses(1)[..], [Use::InMemory { service: Some(_), .. }]), "{:?}", site.uses(1));
        site.prove("w2", 1);
        site.attempt(1, CLOSED);
        assert_eq!(site.next(), NextStep::Idle(None));
    }
}

#[test]
fn a_task_without_a_proof_is_restarted_if_its_grant_allows_that() {
    let mut site = Site::new(Kind::Key, OnChange::Auto);
    site.cluster.programs = Programs::ReadAgain;
    let task = site.cluster.task_on("w1");
    site.rotate(2);
    assert_ne!(site.cluster.task_on("w1"), task);
    site.attempt(1, CLOSED);
}

#[test]
fn a_program_of_the_host_outlives_its_service_until_a_proof_or_a_reboot() {
    let mut site = Site::new(Kind::Key, OnChange::Swap);
    site.boot("w2", "first");
    site.cluster.update("web", |spec| {
        spec.run.executor = Executor::Files;
        spec.run.command.clear();
        spec.run.reload = Some(Reload::Unit("web".into()));
    });
    site.settle();
    let id = site.cluster.state.find_service("web").unwrap().id.clone();
    site.cluster.apply(Command::RemoveService { id });
    site.rotate(2);
    assert!(site.cluster.state.tasks().is_empty());
    site.prove("w1", 1);
    site.boot("w2", "first");
    assert!(matches!(site.uses(1)[..], [Use::InMemory { service: None, .. }]), "{:?}", site.uses(1));
    site.boot("w2", "second");
    assert!(site.cluster.state.file_records().is_empty());
    site.attempt(1, CLOSED);
}

#[test]
fn a_credential_stays_valid_for_a_rollback_unless_it_is_erased_or_needed() {
    let mut site = Site::new(Kind::Account, OnChange::Restart);
    site.change(CredentialChange::SetRetireAfter { secret: db(), ms: 3_600_000 });
    site.rotate(2);
    let [Use::TimeToGoBack { until_ms }] = site.uses(1)[..] else { panic!("{:?}", site.uses(1)) };
    assert!((HOUR_MS - 60_000..HOUR_MS).contains(&(until_ms - site.cluster.now_ms)));
    site.change(CredentialChange::Wait { key: site.key(1), uses: site.uses(1) });
    assert_eq!(site.next(), NextStep::Idle(Some(until_ms)));
    site.cluster.now_ms = until_ms;
    site.attempt(1, CLOSED);

    site.rotate(3);
    site.change(CredentialChange::NoteNeeded { key: site.key(2) });
    site.attempt(2, CLOSED);

    let rotation = site.start_rotation(4);
    site.cluster.apply(Command::EraseOld { rotation });
    site.settle();
    site.attempt(3, CLOSED);
}

#[test]
fn the_previous_account_stays_valid_until_the_next_rotation_if_its_successor_has_failed() {
    let mut site = Site::with_scheduled_account();
    let rotation = site.start_rotation(2);
    let (phase, progress, message) = (RotationPhase::Failed, Vec::new(), String::new());
    site.cluster.apply(Command::AdvanceRotation { rotation, phase, progress, message });
    site.settle();
    assert!(site.uses(1).iter().any(|reason| matches!(reason, Use::TimeToGoBack { .. })), "{:?}", site.uses(1));
}

#[test]
fn the_previous_account_stays_valid_until_the_next_rotation_while_the_current_one_is_refused() {
    let mut site = Site::with_scheduled_account();
    site.rotate(2);
    assert_eq!(site.uses(1), []);
    let check = DatabaseCheck { refused_version: Some(2), ..DatabaseCheck::default() };
    let expected = site.cluster.state.secrets()[&db()].version_index;
    site.change(CredentialChange::NoteCheck { secret: db(), check, expected });
    assert!(matches!(site.uses(1)[..], [Use::TimeToGoBack { .. }]), "{:?}", site.uses(1));
    site.change(CredentialChange::NoteNeeded { key: site.key(1) });
    site.attempt(1, CLOSED);
}

#[test]
fn a_node_that_is_down_is_waited_for_without_a_limit() {
    for kind in [Kind::Account, Kind::Key] {
        let mut site = Site::new(kind, OnChange::Restart);
        site.cluster.node_state("w2", NodeState::Down);
        site.rotate(2);
        site.cluster.wait_ms(100 * HOUR_MS);
        assert!(matches!(site.uses(1)[..], [Use::NodeDown { .. }]), "{:?}", site.uses(1));
        site.cluster.node_state("w2", NodeState::Ready);
        site.settle();
        assert_eq!(site.uses(1), []);
    }
}

#[test]
fn a_rendered_file_keeps_its_version_in_use() {
    let mut site = Site::new(Kind::Key, OnChange::Restart);
    let mut spec = site.cluster.state.find_service("web").unwrap().spec.clone();
    spec.name = "render".into();
    spec.one_off = true;
    spec.mode = Mode::Replicated(1);
    spec.labels.insert(RENDERED_FILES_LABEL.into(), "/dev/shm/app.conf".into());
    let id = ServiceId::new("render");
    site.cluster.apply(Command::CreateService { id: id.clone(), spec });
    site.cluster.rounds();
    site.cluster.apply(Command::RemoveService { id });
    site.rotate(2);
    assert!(
        matches!(&site.uses(1)[0], Use::RenderedFile { location: place } if place.starts_with("/dev/shm/app.conf"))
    );
}

#[test]
fn the_restart_of_a_sidecar_is_no_proof_for_the_readers_of_its_file() {
    let mut site = Site::new(Kind::Key, OnChange::Restart);
    site.cluster
        .update("web", |spec| spec.run.command = ["render", "--secrets-dir=/run/secrets"].map(String::from).into());
    site.settle();
    site.rotate(2);
    site.prove("w1", 1);
    site.prove("w2", 1);
    assert!(matches!(site.uses(1)[..], [Use::InMemory { service: None, .. }, ..]), "{:?}", site.uses(1));
}

#[test]
fn the_same_key_in_another_version_is_retired_only_with_that() {
    let mut site = Site::new(Kind::Key, OnChange::Restart);
    site.rotate(1);
    assert_eq!(site.uses(1), [Use::Current { version: 2 }]);
    site.rotate(3);
    site.attempt(2, CLOSED);
    assert_eq!((site.stage(1), site.next()), (Stage::Closed, NextStep::Idle(None)));
}

#[test]
fn a_revoke_does_not_wait_for_programs() {
    let mut site = Site::new(Kind::Account, OnChange::Swap);
    site.rotate(2);
    site.cluster.apply(Command::RevokeSecret { secret: db(), version: None, expected: None });
    site.attempt(2, CLOSED);
    assert_eq!((site.stage(1), site.stage(2)), (Stage::Closed, Stage::Closed));
}

#[test]
fn sessions_that_remain_are_left_alone_while_their_account_is_current_again() {
    let mut site = Site::new(Kind::Account, OnChange::Restart);
    let denied = || StepResult::SessionsRemain { error: "denied".into(), sql: Statements::new() };
    site.rotate(2);
    site.attempt(1, denied());
    site.rotate(3);
    assert_eq!(site.uses(1), [Use::Current { version: 3 }]);
    site.attempt(2, denied());
    site.rotate(4);
    site.attempt(3, CLOSED);
    assert_eq!([site.stage(1), site.stage(2), site.stage(3)], [Stage::Closed, Stage::Disabled, Stage::Closed]);
}

#[test]
fn a_cancelled_version_is_retried_with_growing_waits() {
    for (kind, longest) in [(Kind::Key, 3_600), (Kind::Account, 60)] {
        let mut site = Site::new(kind, OnChange::Restart);
        let rotation = site.start_rotation(2);
        site.cluster.apply(Command::SteerRotation { rotation, steer: RotationSteer::Cancel });
        assert_eq!(site.uses(2), [Use::Rotation]);
        site.settle();
        for doubled in (0..12).map(|failures| 5 << failures) {
            site.attempt(2, StepResult::StillWorks { error: "503".into(), sql: Statements::new() });
            let retry_ms = site.cluster.state.at_ms() + doubled.min(longest) * 1_000;
            assert_eq!(site.next(), NextStep::Idle(Some(retry_ms)));
            site.cluster.now_ms = retry_ms;
        }
        site.attempt(2, StepResult::StillWorks { error: "503".into(), sql: Statements::new() });
        site.change(CredentialChange::Retry { secret: db() });
        site.attempt(2, CLOSED);
    }
}
