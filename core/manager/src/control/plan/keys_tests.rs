//! Tests that plans for new keys list the managers that get them, those that are down, and copies that they do not
//! reach.

use wardroom_api::v1::{self, CheckLevel, Plan as Wire, PlanAction};
use wardroom_state::command::{Command, NewUnlockKey};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::keys::ManagerKeys;

use super::*;
use crate::reconcile::cluster_fixture::{TestCluster, node_id};

fn health(unreachable: &[&str]) -> Health {
    Health {
        leader: "host-m1".into(),
        unreachable: unreachable.iter().map(ToString::to_string).collect(),
        is_leader_confirmed: false,
    }
}

fn lock(cluster: &mut TestCluster, epoch: u32) {
    cluster.apply(Command::SetLock {
        autolock: true,
        unlock_key: Some(NewUnlockKey { epoch, check: [1; 4], encrypted: vec![1; 40].into() }),
        expected: None,
    });
    cluster.apply(Command::ConfirmUnlockKey { epoch });
}

fn report_keys(cluster: &mut TestCluster, name: &str, kek_epoch: u32, locks: bool) {
    cluster.apply(Command::RecordKeys {
        node: node_id(name),
        keys: ManagerKeys {
            kek_epoch,
            needs_unlock_key: locks,
            dek_epoch: 1,
            dek_check: [1; 4],
            dek_created_at_ms: 1,
            dek_order: 0,
            at_ms: 0,
        },
    });
}

fn update(cluster: &TestCluster, on: bool, unreachable: &[&str]) -> Wire {
    let request = v1::UpdateClusterRequest { autolock: Some(on), ..Default::default() };
    cluster_update(&cluster.state, &request, &health(unreachable)).unwrap().proto
}

fn steps(plan: &Wire) -> Vec<(PlanAction, &str)> {
    let steps = plan.steps.iter();
    steps.map(|step| (step.action(), step.subject.as_str())).collect()
}

fn texts(plan: &Wire, level: CheckLevel) -> String {
    let checks = plan.checks.iter().filter(|check| check.level() == level);
    checks.map(|check| check.text.as_str()).collect::<Vec<_>>().join("\n")
}

#[test]
fn turning_autolock_on_encrypts_all_keys_again() {
    let cluster = TestCluster::with_managers(3);
    let plan = update(&cluster, true, &[]);
    let wanted =
        [(PlanAction::Create, "unlock key"), (PlanAction::Swap, "3 managers"), (PlanAction::Swap, "3 managers")];
    assert_eq!(steps(&plan), wanted);
    assert!(plan.runnable);
    assert!(plan.steps[0].detail.starts_with("generation 2; "), "{:?}", plan.steps[0]);
    assert!(texts(&plan, CheckLevel::Warn).contains("stays locked until an operator unlocks it"));
}

#[test]
fn a_rotation_lists_managers_that_are_down_and_the_keys_they_need() {
    let mut cluster = TestCluster::with_managers(3);
    let blocked = unlock_key_rotation(&cluster.state, &health(&[])).unwrap();
    assert_eq!(blocked.check_runnable().unwrap_err().to_string(), "cannot rotate because autolock is not turned on");
    lock(&mut cluster, 2);
    report_keys(&mut cluster, "m3", 2, true);
    let plan = unlock_key_rotation(&cluster.state, &health(&["m3"])).unwrap().proto;
    let wanted = [
        (PlanAction::Create, "unlock key"),
        (PlanAction::Swap, "2 managers"),
        (PlanAction::Swap, "2 managers"),
        (PlanAction::Keep, "manager host-m3"),
    ];
    assert_eq!(steps(&plan), wanted);
    assert!(plan.runnable, "a rotation does not wait for a manager that is down");
    assert_eq!((plan.stays.as_slice(), plan.arrives.len()), (&["host-m3".to_owned()][..], 2));
    let warned = texts(&plan, CheckLevel::Warn);
    assert!(warned.contains("host-m3 is down: it needs the unlock key of generation 2 to start"), "{warned}");
    assert!(warned.contains("earlier backups can still be decrypted"), "{warned}");
}

#[test]
fn turning_autolock_off_does_not_unlock_managers_that_are_down() {
    let mut cluster = TestCluster::with_managers(3);
    let nothing = update(&cluster, false, &[]);
    assert_eq!(steps(&nothing), [(PlanAction::Keep, "the cluster")]);
    lock(&mut cluster, 2);
    report_keys(&mut cluster, "m3", 2, true);
    let plan = update(&cluster, false, &["m3"]);
    let wanted = [(PlanAction::Keep, "unlock key"), (PlanAction::Keep, "manager host-m3")];
    assert_eq!(steps(&plan), wanted);
    assert!(plan.steps[1].detail.contains("with the key of generation 2"), "{:?}", plan.steps[1]);
    assert!(texts(&plan, CheckLevel::Warn).contains("can read everything on it"));
    report_keys(&mut cluster, "m3", 1, false);
    assert_eq!(steps(&update(&cluster, false, &["m3"])), wanted[..1]);
    assert!(texts(&update(&cluster, false, &["m3"]), CheckLevel::Warn).contains("starts without an unlock key"));
}

#[test]
fn a_shred_also_destroys_old_records_but_no_backups() {
    let mut cluster = TestCluster::with_managers(2);
    cluster.secret("db");
    let shred = |cluster: &TestCluster, unreachable: &[&str]| {
        let secret = &cluster.state.secrets()[&SecretId::new("db")];
        revocation(&cluster.state, secret, None, true, &health(unreachable)).unwrap().proto
    };
    let plan = shred(&cluster, &["m2"]);
    let wanted = [
        (PlanAction::Destroy, "version 1"),
        (PlanAction::Swap, "1 manager"),
        (PlanAction::Keep, "manager host-m2"),
        (PlanAction::Destroy, "old records"),
    ];
    assert_eq!(steps(&plan), wanted);
    assert!(texts(&plan, CheckLevel::Warn).contains("earlier backups still contain the value"));
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: None, expected: None });
    // The secret was revoked before, but its old records still exist.
    assert!(shred(&cluster, &[]).runnable);
}

#[test]
fn a_plan_is_bound_to_the_keys_and_the_managers() {
    let mut cluster = TestCluster::with_managers(2);
    let basis = |cluster: &TestCluster| dek_rotation(&cluster.state, &health(&[])).unwrap().proto.basis;
    let first = basis(&cluster);
    assert_eq!(basis(&cluster), first);
    cluster.secret("unrelated");
    assert_eq!(basis(&cluster), first);
    cluster.apply(Command::OrderDek);
    let ordered = basis(&cluster);
    assert_ne!(ordered, first);
    lock(&mut cluster, 2);
    assert_ne!(basis(&cluster), ordered);
    assert_ne!(update(&cluster, false, &[]).basis, update(&cluster, true, &[]).basis);
}

#[test]
fn only_changed_settings_are_listed() {
    let cluster = TestCluster::with_managers(1);
    let request = v1::UpdateClusterRequest { heartbeat_ms: Some(2_000), task_history: Some(5), ..Default::default() };
    let plan = cluster_update(&cluster.state, &request, &health(&[])).unwrap().proto;
    assert_eq!(steps(&plan), [(PlanAction::Swap, "heartbeat")]);
    assert_eq!(plan.steps[0].detail, "5000 ms -> 2000 ms");
}
