//! Tests when the leader withdraws an old credential, and what it waits for.

use wardroom_state::command::{Command, CredentialChange, ReadReceipt, RetireChange, Statements, StepResult};
use wardroom_state::model::credential::{CredentialKey, Identity, Kind, Program, Stage, Use};
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::RotationSteer;
use wardroom_state::model::service::{Executor, Mode, OnChange, Reload};
use wardroom_state::model::unconfirmed_copy::RENDERED_FILES_LABEL;

use super::uses::{self, CONNECTIONS_MS};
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

fn web() -> Program {
    Program { service: "web".into(), is_restartable: true }
}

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
        site.cluster.service("web", Mode::Global, vec![TestCluster::grant("db", change)]);
        site.settle();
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
        self.cluster.wait_ms(1_000);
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

    /// What a worker reports of a version that its programs may have read while its daemon was down.
    fn forget_reads(&mut self, version: u32) {
        let task = self.cluster.task_on("w1");
        let node = self.cluster.state.tasks()[&task].node.clone().unwrap();
        let reads = vec![ReadReceipt { task, secret: db(), version, target: "db".into(), reading: None }];
        self.cluster.apply(Command::ReportWithReads {
            node,
            tasks: Vec::new(),
            receipts: Vec::new(),
            reads,
            inventory: false,
        });
    }
}

const CLOSED: StepResult = StepResult::Closed { sessions: 0 };

#[test]
fn a_key_is_retired_once_the_programs_have_read_the_new_one() {
    let mut site = Site::new(Kind::Key, OnChange::Swap);
    site.rotate(2);
    assert_eq!(site.next(), NextStep::RecordUses(site.key(1), vec![Use::Read(web())]));
    site.cluster.programs = Programs::ReadAgain;
    site.settle();
    site.attempt(1, CLOSED);
    assert_eq!(site.next(), NextStep::Idle(None));
}

#[test]
fn an_account_stays_enabled_for_hours_unless_its_programs_restart() {
    let mut site = Site::new(Kind::Account, OnChange::Swap);
    site.cluster.programs = Programs::ReadAgain;
    site.rotate(2);
    let uses = site.uses(1);
    let Some(&Use::Connections { until_ms, .. }) = uses.last() else { panic!("{uses:?}") };
    assert!((CONNECTIONS_MS - 60_000..CONNECTIONS_MS).contains(&(until_ms - site.cluster.now_ms)));
    site.cluster.now_ms = until_ms;
    assert_eq!(site.uses(1), []);

    let mut site = Site::new(Kind::Account, OnChange::Restart);
    site.rotate(2);
    site.attempt(1, CLOSED);
}

#[test]
fn a_version_that_may_have_been_read_is_in_use_until_a_later_one_is_read() {
    let mut site = Site::new(Kind::Key, OnChange::Swap);
    site.rotate(2);
    site.forget_reads(2);
    site.rotate(3);
    assert_eq!((site.uses(1), site.uses(2)), (vec![Use::Read(web())], vec![Use::MaybeRead(web())]));
    site.cluster.programs = Programs::ReadAgain;
    site.settle();
    assert_eq!((site.uses(1), site.uses(2)), (vec![], vec![]));
}

#[test]
fn the_restart_of_a_unit_ends_the_doubt() {
    let mut site = Site::new(Kind::Account, OnChange::Swap);
    site.cluster.programs = Programs::Unseen;
    site.cluster.update("web", |spec| {
        spec.run.executor = Executor::Files;
        spec.run.command.clear();
        spec.run.reload = Some(Reload::Command(["systemctl", "restart", "--", "web"].map(str::to_owned).into()));
    });
    site.settle();
    site.rotate(2);
    assert_eq!(site.uses(1), []);
}

#[test]
fn a_program_of_the_host_outlives_its_task() {
    let mut site = Site::new(Kind::Key, OnChange::Swap);
    site.cluster.programs = Programs::NeverRead;
    site.cluster.update("web", |spec| {
        spec.run.executor = Executor::Files;
        spec.run.command.clear();
    });
    site.settle();
    site.rotate(2);
    assert_eq!(site.uses(1), [Use::Read(Program { is_restartable: false, ..web() })]);
}

#[test]
fn a_node_that_is_down_is_waited_for_without_a_limit() {
    for kind in [Kind::Account, Kind::Key] {
        let mut site = Site::new(kind, OnChange::Restart);
        site.cluster.node_state("w2", NodeState::Down);
        site.rotate(2);
        site.cluster.wait_ms(10 * CONNECTIONS_MS);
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
    let id = wardroom_state::model::ids::ServiceId::new("render");
    site.cluster.apply(Command::CreateService { id: id.clone(), spec });
    site.cluster.rounds();
    site.cluster.apply(Command::RemoveService { id });
    site.rotate(2);
    assert!(
        matches!(&site.uses(1)[0], Use::RenderedFile { location: place } if place.starts_with("/dev/shm/app.conf"))
    );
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
