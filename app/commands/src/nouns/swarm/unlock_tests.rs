//! Tests the prompts, errors and exit codes of an unlock.

use tonic::Status;
use wardroom_api::WRONG_KEY;

use super::*;

fn manager(name: &str, epoch: u32, check: &str) -> v1::LockedManager {
    v1::LockedManager {
        node_id: format!("id-{name}"),
        hostname: name.into(),
        unlock_key_epoch: epoch,
        unlock_key_check: check.into(),
    }
}

fn locked() -> v1::LockStatus {
    v1::LockStatus {
        locked: true,
        cluster_id: "c".into(),
        managers: vec![manager("m10", 3, "0a1b2c3d"), manager("m2", 3, "0a1b2c3d"), manager("m1", 2, "ffee0011")],
        ..v1::LockStatus::default()
    }
}

#[test]
fn each_missing_unlock_key_is_named() {
    assert_eq!(
        describe_awaited_keys(&locked()),
        "m1 waits for the unlock key of epoch 2 (check ffee0011); \
         m2, m10 wait for the unlock key of epoch 3 (check 0a1b2c3d)"
    );
}

#[test]
fn unlocking_an_unlocked_swarm_is_an_error() {
    assert!(check_locked(&locked()).is_ok());
    let open = v1::LockStatus { locked: false, ..locked() };
    let report = check_locked(&open).unwrap_err();
    assert_eq!((report.message.as_str(), report.exit), ("swarm is not locked", Exit::Conflict));
    let report = check_locked(&v1::LockStatus::default()).unwrap_err();
    assert_eq!(report.message, "this node is not part of a swarm");
}

#[test]
fn the_prompt_counts_accepted_shares() {
    assert_eq!(prompt(&locked()), "Enter unlock key: ");
    let shared = v1::LockStatus { shares_have: 2, shares_need: 3, ..locked() };
    assert_eq!(prompt(&shared), "share 2 of 3 accepted; Enter unlock key or share: ");
    assert_eq!(progress_note(&locked(), &shared).unwrap(), "share 2 of 3 accepted");
    assert_eq!(progress_note(&shared, &shared).unwrap(), "this share was already accepted");
    let left = v1::LockStatus { managers: vec![manager("m1", 2, "")], ..locked() };
    assert_eq!(progress_note(&locked(), &left).unwrap(), "unlocked: m10, m2; m1 waits for the unlock key of epoch 2");
    let open = v1::LockStatus { locked: false, ..locked() };
    assert_eq!(progress_note(&locked(), &open), None);
}

#[test]
fn the_error_for_incomplete_input_says_what_is_missing() {
    let report = incomplete_input_error(&locked(), false, false);
    assert_eq!((report.message.as_str(), report.exit), ("no unlock key was entered", Exit::Usage));
    assert_eq!(incomplete_input_error(&locked(), false, true).exit, Exit::Locked);
    let shared = v1::LockStatus { shares_have: 1, shares_need: 3, ..locked() };
    let report = incomplete_input_error(&shared, true, true);
    assert_eq!(report.message, "the swarm is still locked: 1 of 3 shares were accepted");
    assert_eq!(report.exit, Exit::Locked);
    assert!(incomplete_input_error(&locked(), true, false).message.contains("m1 waits for"));
}

#[test]
fn each_refusal_has_its_exit_code_and_message() {
    let report = |status: Status, wait_ms| {
        let lock = v1::LockStatus { wait_ms, ..locked() };
        let report = explain_refusal(status.into(), &lock);
        (report.exit, report.message, report.hint.unwrap_or_default())
    };
    let (exit, text, hint) = report(Status::invalid_argument("invalid key string"), 0);
    assert_eq!((exit, text.as_str()), (Exit::Usage, "invalid key string"));
    assert!(hint.contains("SWMKEY-1-"));

    let (exit, text, hint) = report(Status::unauthenticated(WRONG_KEY), 0);
    assert_eq!((exit, text.as_str()), (Exit::Permission, WRONG_KEY));
    assert!(hint.starts_with("m1 waits for the unlock key of epoch 2") && hint.contains("unlock-key --epoch"));
    let longer = format!("{WRONG_KEY}: that one is of epoch 1");
    assert_eq!(report(Status::unauthenticated(longer.as_str()), 0).1, longer);

    let (exit, text, _) = report(Status::resource_exhausted("slow down"), 7_200);
    assert_eq!(exit, Exit::Conflict);
    assert_eq!(text, "swarm could not be unlocked: too many wrong keys; try again in 8 seconds");

    let (exit, text, _) = report(Status::failed_precondition("open"), 0);
    assert_eq!((exit, text.as_str()), (Exit::Conflict, "swarm is not locked"));
    assert_eq!(report(Status::failed_precondition(wardroom_api::LOCKED), 0).0, Exit::Locked);
    assert_eq!(report(Status::internal("broken"), 0).0, Exit::Failure);
}

#[test]
fn the_json_contains_the_epochs_and_no_key() {
    let document = lock_status_json(&locked());
    assert_eq!(document["managers"][2]["unlock_key_epoch"], 2);
    assert_eq!(document["locked"], true);
    assert!(document.get("key").is_none());
}

#[test]
fn the_answer_names_the_key_that_unlocks() {
    let status = v1::LockStatus {
        locked: true,
        managers: vec![v1::LockedManager {
            hostname: "m1\u{1b}".into(),
            unlock_key_epoch: 4,
            unlock_key_check: "0a0b0c0d".into(),
            ..v1::LockedManager::default()
        }],
        ..v1::LockStatus::default()
    };
    assert_eq!(
        locked_message(&status),
        "Swarm locked.\nm1\u{fffd} waits for the unlock key of epoch 4 (check 0a0b0c0d)\n"
    );
    assert_eq!(locked_message(&v1::LockStatus::default()), "Swarm locked.\n");
}
