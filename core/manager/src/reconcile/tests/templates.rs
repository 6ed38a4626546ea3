//! Tests that a template follows its own `on-change` when a value that it inserts changes.

use wardroom_state::command::Command;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::service::{FailureAction, OnChange, UpdateState};

use crate::reconcile::cluster_fixture::{INPUT, Programs, TEMPLATE, TestCluster};

fn web(programs: Programs, input: OnChange, template: OnChange) -> TestCluster {
    let grants = [(INPUT, input), ("key", OnChange::Swap), (TEMPLATE, template)];
    TestCluster::with_web(programs, 2, &grants, |spec| spec.update.on_failure = FailureAction::Rollback)
}

#[test]
fn a_rotation_of_the_input_restarts_tasks_as_the_template_says() {
    let signal = || OnChange::Signal("SIGHUP".into());
    for (programs, input, template, changed_at_once, is_restarted) in [
        (Programs::ReadAtStart, OnChange::Swap, OnChange::Auto, 2, true),
        (Programs::ReadAgain, OnChange::Swap, OnChange::Auto, 2, false),
        (Programs::ReadAgain, OnChange::Swap, OnChange::Restart, 1, true),
        (Programs::ReadAtStart, OnChange::Auto, OnChange::Swap, 2, false),
        (Programs::ReadAtStart, OnChange::Auto, signal(), 1, false),
    ] {
        let case = format!("{programs:?}, {input:?}, {template:?}");
        let mut cluster = web(programs, input, template);
        let before = cluster.live_ids();
        let id = cluster.rotate(INPUT);
        cluster.settle();
        assert_eq!(cluster.versions(INPUT).iter().filter(|version| **version == 2).count(), changed_at_once, "{case}");
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&id), cluster.versions(INPUT)), (RotationPhase::Done, vec![2, 2]), "{case}");
        assert!(cluster.live_ids().iter().all(|task| before.contains(task) != is_restarted), "{case}");
    }
}

#[test]
fn a_template_that_has_lost_its_input_undoes_no_removal_and_holds_up_no_rotation() {
    let mut cluster = web(Programs::ReadAgain, OnChange::Swap, OnChange::Swap);
    cluster.update("web", |spec| spec.grants.retain(|grant| grant.target != INPUT));
    cluster.settle_in_time();
    let update = cluster.state.services()[&ServiceId::new("web")].update_status.as_ref().map(|status| status.state);
    assert_eq!(update, Some(UpdateState::Completed));
    let id = cluster.rotate("key");
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
}

#[test]
fn a_template_that_restarts_does_so_when_its_revoked_input_gets_a_value_again() {
    let mut cluster = web(Programs::ReadAgain, OnChange::Swap, OnChange::Restart);
    let before = cluster.live_ids();
    cluster.apply(Command::RevokeSecret { secret: SecretId::new(INPUT), version: Some(1), expected: None });
    cluster.settle_in_time();
    assert_eq!(cluster.live_ids(), before);
    let id = cluster.rotate(INPUT);
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&id), RotationPhase::Done);
    assert!(cluster.live_ids().iter().all(|task| !before.contains(task)));
}
