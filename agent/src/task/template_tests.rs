//! Tests that the file of a template is a copy of the values that it inserts. Time is simulated.

use tokio::time::sleep;
use wardroom_api::v1::FileRecordState::{Erased, Failed, Present};

use super::fixture::{TestWorker, assigned, file, test_worker, value, version_id};
use super::*;
use crate::assignments::Desired;
use crate::output::Stream;

const TEMPLATE: u32 = 9;
const INSERTED: &str = "url/../pw";
const LEASE: Duration = Duration::from_secs(60);

fn url() -> AssignedFile {
    AssignedFile { signal: Some("SIGHUP".into()), ..file("url", TEMPLATE) }
}

/// A running task with `pw` of version 1, which has a lease, and a template that inserts it.
async fn with_template() -> TestWorker {
    let mut test = test_worker();
    // A value without an action expands to itself.
    test.driver = "golang".into();
    test.contents.insert(TEMPLATE, br#"postgres://app:{{secret "pw"}}@db/shop"#.to_vec());
    test.leases.insert(version_id(1), LEASE);
    test.running(vec![file("pw", 1), url()]).await;
    test.until(|received| received.file_record("t1", 1, INSERTED) == Some(Present)).await;
    test
}

fn targets(test: &TestWorker) -> Vec<String> {
    test.files.targets(&TaskId::new("t1"))
}

#[tokio::test(start_paused = true)]
async fn a_template_is_erased_before_the_receipt_of_its_input_and_returns_with_it() {
    for failures in [0, u32::MAX] {
        let mut test = with_template().await;
        test.files.fail_publish(failures);
        test.assign(Desired::Running, vec![url()]);
        test.until(|received| received.file_record("t1", 1, "pw") == Some(Erased)).await;
        assert!(!test.files.contains(&value(1)), "with {failures} failures of a new set");
        assert_eq!(test.received.file_record("t1", 1, INSERTED), Some(Erased));

        test.files.fail_publish(0);
        test.assign(Desired::Running, vec![file("pw", 2), url()]);
        test.until(|received| received.file_record("t1", 2, INSERTED) == Some(Present)).await;
        assert!(test.files.contains(b"postgres://app:c4n4ry-2@db/shop"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_withheld_template_is_reported_and_holds_up_no_other_file() {
    let mut test = with_template().await;
    test.assign(Desired::Running, vec![file("other", 3), url()]);
    test.until(|received| received.file_record("t1", TEMPLATE, "url") == Some(Failed)).await;
    assert_eq!(targets(&test), ["other"]);
    test.until(|received| !received.tasks["t1"].error.is_empty()).await;
    assert_eq!(test.received.tasks["t1"].error, "the template of url needs pw, which the task no longer has");
}

#[tokio::test(start_paused = true)]
async fn a_new_version_with_a_mistake_leaves_the_previous_one_in_place() {
    let mut test = with_template().await;
    test.contents.insert(10, br#"{{secret "typo"}}"#.to_vec());
    test.assign(Desired::Running, vec![file("pw", 1), file("url", 10)]);
    test.until(|received| received.file_record("t1", 10, "url") == Some(Failed)).await;
    assert!(test.files.contains(b"postgres://app:c4n4ry-1@db/shop"));
}

#[tokio::test(start_paused = true)]
async fn a_template_follows_the_lease_of_its_input() {
    let mut test = with_template().await;
    sleep(LEASE + Duration::from_secs(1)).await;
    assert!(!test.files.contains(&value(1)));
    assert_eq!(targets(&test), [""; 0]);
    test.received.receipts.clear();
    test.reconnect_with(assigned(Desired::Running, vec![file("pw", 1), url()]));
    test.until(|received| received.file_record("t1", TEMPLATE, "url") == Some(Present)).await;
    assert_eq!(targets(&test), ["pw", "url"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_input_sends_the_signal_of_the_template() {
    let mut test = with_template().await;
    test.assign(Desired::Running, vec![file("pw", 2), url()]);
    test.until(|received| received.file_record("t1", 1, "pw") == Some(Erased)).await;
    assert!(!test.files.contains(&value(1)));
    assert_eq!(test.workloads.signals(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_expanded_secret_is_masked_and_a_config_only_if_it_disguises_a_value() {
    for (template, is_config, expanded, shown) in [
        ("hunter-two@{{.Task.Slot}}", false, "hunter-two@1", "•••••"),
        (r#"password={{secret "pw"}}"#, true, "password=c4n4ry-1", "password=•••••"),
        (r#"password={{slice (secret "pw") 1}}"#, true, "password=4n4ry-1", "•••••"),
    ] {
        let mut test = test_worker();
        test.driver = "golang".into();
        test.contents.insert(TEMPLATE, template.into());
        test.running(vec![file("pw", 1), AssignedFile { is_config, ..url() }]).await;
        assert!(test.files.contains(expanded.as_bytes()));
        let log = test.logs.find(&TaskId::new("t1")).unwrap();
        log.write(Stream::Output, expanded.as_bytes());
        assert_eq!(log.lines()[0].text.expose(), shown.as_bytes(), "{template}");
    }
}
