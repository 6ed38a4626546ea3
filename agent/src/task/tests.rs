//! Tests the order of a task's states, files and receipts, with simulated files, workloads and time.

use tokio::time::{Instant, sleep};
use wardroom_api::v1::{Executor, FileRecordState, RunSpec, TaskState};
use wardroom_keys::receipt_digest;

use super::fixture::{KEY, assigned, file, test_worker, value, version_id, wanted};
use super::*;
use crate::assignments::Desired;
use crate::assignments::tests::Change;
use crate::executor::WorkloadEvent;
use crate::files::Target;
use crate::ids::TaskId;
use crate::simulated::Behaviour;

#[tokio::test(start_paused = true)]
async fn a_task_runs_with_its_files_and_proves_them() {
    let mut test = test_worker();
    test.running(vec![file("a", 1), file("tls/b", 2)]).await;
    let report = &test.received.tasks["t1"];
    assert!(report.pid > 0);
    assert_eq!(report.secrets_dir, "/memory/t1/secrets");
    let receipt = &test.received.receipts[&("t1".into(), 2, "tls/b".into())];
    assert_eq!(receipt.state(), FileRecordState::Present);
    assert_eq!(receipt.digest, receipt_digest(KEY, &value(2)));
    assert_eq!(test.files.targets(&TaskId::new("t1")), ["a", "tls/b"]);
}

#[tokio::test(start_paused = true)]
async fn i5_a_task_does_not_start_without_complete_files() {
    let mut test = test_worker();
    test.files.fail_publish(1);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Rejected)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Failed));
    assert!(test.received.tasks["t1"].error.contains("no space left"), "{}", test.received.tasks["t1"].error);
    assert_eq!(test.workloads.running(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_task_with_a_missing_value_is_rejected_and_gets_no_empty_file() {
    let mut test = test_worker();
    test.send(vec![Change::Task(wanted(Desired::Running, vec![file("a", 1)]))]);
    test.until(|received| received.state("t1") == Some(TaskState::Rejected)).await;
    assert!(test.received.tasks["t1"].error.contains("value is missing"));
    assert_eq!(test.files.targets(&TaskId::new("t1")), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_target_outside_the_tasks_directory_is_refused() {
    let mut test = test_worker();
    test.assign(Desired::Running, vec![file("../../etc/passwd", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Rejected)).await;
    assert_eq!(test.received.file_record("t1", 1, "../../etc/passwd"), Some(FileRecordState::Failed));
}

#[tokio::test(start_paused = true)]
async fn a_ready_task_has_its_files_and_waits_to_be_started() {
    let mut test = test_worker();
    test.assign(Desired::Ready, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Ready)).await;
    assert_eq!(
        (test.workloads.running(), test.received.file_record("t1", 1, "a")),
        (0, Some(FileRecordState::Present))
    );
    test.running(vec![file("a", 1)]).await;
    assert_eq!(test.workloads.running(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_file_is_erased_after_the_grace_period() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    let begun = Instant::now();
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
    assert_eq!(begun.elapsed(), Duration::ZERO, "the new version is there at once");
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Present));
    assert!(test.files.contains(&value(1)), "who opened the old file just before still reads it");
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert!(begun.elapsed() >= TaskTimings::default().swap_grace);
    assert!(!test.files.contains(&value(1)));
    assert_eq!(test.received.state("t1"), Some(TaskState::Running), "the process went on");
}

#[tokio::test(start_paused = true)]
async fn a_replaced_file_stays_while_a_program_has_it_open() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.keep_open(true);
    test.assign(Desired::Running, vec![file("a", 2)]);
    sleep(Duration::from_secs(3600)).await;
    assert!(test.files.contains(&value(1)), "the program reads the old bytes until it has closed the file");
    test.files.keep_open(false);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert!(!test.files.contains(&value(1)) && test.files.contains(&value(2)));
}

#[tokio::test(start_paused = true)]
async fn i6_a_withdrawn_file_is_erased_even_if_a_program_has_it_open() {
    for is_withdrawn_later in [true, false] {
        let mut test = test_worker();
        test.running(vec![file("a", 1)]).await;
        test.files.keep_open(true);
        if is_withdrawn_later {
            test.assign(Desired::Running, vec![file("a", 2)]);
            sleep(Duration::from_secs(60)).await;
        }
        let begun = Instant::now();
        let mut changes = assigned(Desired::Running, vec![file("a", 2)]);
        let Some(Change::Task(task)) = changes.last_mut() else { panic!("{changes:?}") };
        task.withdrawn = vec![file("a", 1).key()];
        test.send(changes);
        test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
        let grace = if is_withdrawn_later { Duration::ZERO } else { TaskTimings::default().swap_grace };
        assert!((grace..grace + Duration::from_millis(50)).contains(&begun.elapsed()), "{:?}", begun.elapsed());
        assert!(!test.files.contains(&value(1)) && test.files.contains(&value(2)));
    }
}

#[tokio::test(start_paused = true)]
async fn i6_a_removed_file_is_erased_from_every_set_at_once() {
    let mut test = test_worker();
    test.running(vec![file("a", 1), file("b", 2)]).await;
    // Replacing b leaves an old set behind that still contains a.
    test.assign(Desired::Running, vec![file("a", 1), file("b", 3)]);
    test.until(|received| received.file_record("t1", 3, "b") == Some(FileRecordState::Present)).await;
    let begun = Instant::now();
    test.send(vec![Change::Task(wanted(Desired::Running, vec![file("b", 3)])), Change::ValueRemoved(version_id(1))]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert_eq!(begun.elapsed(), Duration::ZERO, "a revoke waits for nothing");
    assert!(!test.files.contains(&value(1)), "no set has it any more");
    assert!(test.values.find(&version_id(1)).is_none(), "nor has this worker's own memory");
    assert!(test.files.contains(&value(3)));
}

#[tokio::test(start_paused = true)]
async fn a_failed_replacement_keeps_the_previous_set_and_is_reported() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.fail_publish(1);
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Failed)).await;
    assert_eq!(test.received.state("t1"), Some(TaskState::Running));
    assert!(test.received.tasks["t1"].error.contains("no space left"));
    assert!(test.files.read(&TaskId::new("t1"), &Target::parse("a").unwrap()).unwrap().equals(&value(1)));
    // The manager rolls back. Version 1 still exists and gets another receipt, and the error is cleared.
    test.received.receipts.clear();
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.tasks["t1"].error.is_empty()).await;
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Erased)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Present));
    test.assign(Desired::Running, vec![file("a", 3)]);
    test.until(|received| received.file_record("t1", 3, "a") == Some(FileRecordState::Present)).await;
}

#[tokio::test(start_paused = true)]
async fn an_ended_task_erases_its_files_then_reports_then_sends_receipts() {
    for (code, state) in [(0, TaskState::Complete), (3, TaskState::Failed)] {
        let mut test = test_worker();
        test.workloads.behave(Behaviour::ExitAfter(Duration::from_secs(5), code));
        test.running(vec![file("a", 1)]).await;
        test.until(|received| received.state("t1") == Some(state)).await;
        assert!(!test.files.contains(&value(1)), "I5: none keeps its files after it ended");
        assert_eq!(test.received.tasks["t1"].exit_code, code);
        assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Erased), "in the same report");
        // The file was assigned before the manager received the report of the end. The receipt says that it does not
        // exist.
        test.assign(Desired::Running, vec![file("a", 2)]);
        test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Erased)).await;
        assert_eq!(test.workloads.running(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_workload_that_does_not_start_keeps_no_files() {
    let mut test = test_worker();
    test.workloads.behave(Behaviour::FailToStart);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Failed)).await;
    assert!(test.received.tasks["t1"].error.contains("told to fail"));
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Erased));
    assert!(!test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn a_task_to_stop_ends_even_if_it_never_ran_here() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.assign(Desired::Stopped, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Shutdown)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Erased));
    assert_eq!(test.workloads.running(), 0);

    let mut test = self::test_worker();
    test.assign(Desired::Stopped, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Shutdown)).await;
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_erasure_is_reported_and_retried_until_it_succeeds() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.fail_erase(3);
    test.assign(Desired::Stopped, vec![file("a", 1)]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Failed)).await;
    assert!(test.files.contains(&value(1)));
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert!(!test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn a_file_withdrawn_and_assigned_again_gets_a_new_receipt() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.received.receipts.clear();
    // Both orders arrive before the task has handled the first. For the manager, version 1 is new again.
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Present)).await;
    assert_eq!(test.received.file_record("t1", 2, "a"), Some(FileRecordState::Erased));
}

#[tokio::test(start_paused = true)]
async fn files_withdrawn_before_they_were_written_get_receipts() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    // Both orders arrive before the task has handled the first.
    test.assign(Desired::Running, vec![file("a", 1), file("b", 2)]);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.file_record("t1", 2, "b") == Some(FileRecordState::Erased)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Present));
    // The same, if only the end of the task follows.
    test.assign(Desired::Running, vec![file("a", 3)]);
    test.send(vec![Change::TaskRemoved(TaskId::new("t1"))]);
    test.until(|received| received.file_record("t1", 3, "a") == Some(FileRecordState::Erased)).await;
    assert!(!test.files.contains(b"c4n4ry"));
}

#[tokio::test(start_paused = true)]
async fn a_grant_with_a_signal_signals_the_workload_once() {
    let mut test = test_worker();
    let with_signal = |target, version| AssignedFile { signal: Some("SIGHUP".into()), ..file(target, version) };
    test.running(vec![with_signal("a", 1), with_signal("b", 2), file("c", 3)]).await;
    assert_eq!(test.workloads.signals(), 0, "at the start there is nobody to tell");
    test.assign(Desired::Running, vec![with_signal("a", 4), with_signal("b", 5), file("c", 3)]);
    test.until(|received| received.file_record("t1", 5, "b") == Some(FileRecordState::Present)).await;
    assert_eq!(test.workloads.signals(), 1);
    test.assign(Desired::Running, vec![with_signal("a", 4), with_signal("b", 5), file("c", 6)]);
    test.until(|received| received.file_record("t1", 6, "c") == Some(FileRecordState::Present)).await;
    assert_eq!(test.workloads.signals(), 1, "what changed asks for no signal");
    test.assign(Desired::Running, vec![with_signal("a", 4), with_signal("b", 5), with_signal("c", 6), file("d", 7)]);
    test.until(|received| received.file_record("t1", 7, "d") == Some(FileRecordState::Present)).await;
    assert_eq!(test.workloads.signals(), 2, "the program has not heard of c's new version yet");
}

#[tokio::test(start_paused = true)]
async fn a_version_that_arrives_while_the_workload_is_signalled_is_published_next() {
    let mut test = test_worker();
    let with_signal = |version| vec![AssignedFile { signal: Some("SIGHUP".into()), ..file("a", version) }];
    test.running(with_signal(1)).await;
    test.workloads.delay_signals(1_000);
    for version in [2, 3] {
        test.assign(Desired::Running, with_signal(version));
        test.until(|received| received.file_record("t1", version, "a") == Some(FileRecordState::Present)).await;
    }
    assert_eq!(test.workloads.signals(), 1, "the second one is under way");
}

#[tokio::test(start_paused = true)]
async fn a_failed_signal_is_repeated_even_if_another_file_changes_first() {
    let mut test = test_worker();
    let with_signal = |version| AssignedFile { signal: Some("SIGHUP".into()), ..file("a", version) };
    test.running(vec![with_signal(1), file("b", 2)]).await;
    test.workloads.refuse_signals(1);
    test.assign(Desired::Running, vec![with_signal(3), file("b", 2)]);
    test.until(|received| received.file_record("t1", 3, "a") == Some(FileRecordState::Failed)).await;
    test.assign(Desired::Running, vec![with_signal(3), file("b", 4)]);
    test.until(|received| received.file_record("t1", 4, "b") == Some(FileRecordState::Present)).await;
    assert_eq!(test.workloads.signals(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_container_task_is_refused_with_a_clear_error() {
    let mut test = test_worker();
    let run = RunSpec { executor: Executor::Container.into(), ..RunSpec::default() };
    let task = AssignedTask { run: Arc::new(run), ..wanted(Desired::Running, Vec::new()) };
    test.send(vec![Change::Task(task)]);
    test.until(|received| received.state("t1") == Some(TaskState::Rejected)).await;
    assert!(test.received.tasks["t1"].error.contains("does not run containers"));
}

#[tokio::test(start_paused = true)]
async fn a_task_keeps_the_run_spec_it_was_created_with() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    let pid = test.received.tasks["t1"].pid;
    let run = RunSpec { command: vec!["something else".into()], ..RunSpec::default() };
    let task = AssignedTask { run: Arc::new(run), ..wanted(Desired::Running, vec![file("a", 2)]) };
    test.send(vec![Change::Value(version_id(2)), Change::Task(task)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
    assert_eq!(test.received.tasks["t1"].pid, pid);
    assert_eq!(test.workloads.running(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_task_with_a_health_check_is_running_once_it_is_healthy() {
    let mut test = test_worker();
    test.workloads.behave(Behaviour::Checked(Duration::from_secs(5), WorkloadEvent::Healthy));
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.tasks.get("t1").is_some_and(|task| task.health == "starting")).await;
    assert_eq!(test.received.state("t1"), Some(TaskState::Starting));
    let begun = Instant::now();
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
    assert_eq!(test.received.state("t1"), Some(TaskState::Starting), "its files change meanwhile");
    test.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert!(begun.elapsed() >= Duration::from_secs(4));
    assert_eq!(test.received.tasks["t1"].health, "healthy");
}

#[tokio::test(start_paused = true)]
async fn an_unhealthy_task_is_stopped_and_its_files_are_erased() {
    let mut test = test_worker();
    let unhealthy = WorkloadEvent::Unhealthy("no response".into());
    test.workloads.behave(Behaviour::Checked(Duration::from_secs(5), unhealthy));
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Failed)).await;
    assert_eq!(test.received.tasks["t1"].error, "unhealthy: no response");
    assert_eq!(test.workloads.running(), 0);
    assert!(!test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn a_log_keeps_only_the_values_of_existing_files() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    let log = test.logs.find(&TaskId::new("t1")).unwrap();
    log.write(crate::output::Stream::Output, &value(1));
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    log.write(crate::output::Stream::Error, &value(2));
    let texts: Vec<_> = log.lines().iter().map(|line| line.text.expose().to_vec()).collect();
    assert_eq!(texts, ["•••••".as_bytes(), "•••••".as_bytes()]);
    assert!(log.masked_values().keys().eq([&version_id(2)]), "what is erased is held nowhere");
    test.send(vec![Change::TaskRemoved(TaskId::new("t1"))]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Erased)).await;
    assert!(log.masked_values().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_task_assigned_again_waits_until_its_old_files_are_erased() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.fail_erase(2);
    test.send(vec![Change::TaskRemoved(TaskId::new("t1"))]);
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
    assert!(!test.files.contains(&value(1)), "the earlier life is over first");
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Erased));
}

#[tokio::test(start_paused = true)]
async fn a_closed_worker_has_no_files_or_values() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    let ending = test.worker().close();
    for over in ending {
        over.await;
    }
    assert!(!test.files.contains(b"c4n4ry"));
    assert!(test.values.find(&version_id(1)).is_none());
    assert_eq!(test.workloads.running(), 0);
    test.until(|received| received.state("t1") == Some(TaskState::Shutdown)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Erased));
    test.assign(Desired::Running, vec![file("a", 2)]);
    assert!(test.values.find(&version_id(2)).is_none(), "it takes nothing more");
}

#[tokio::test(start_paused = true)]
async fn a_template_is_expanded_and_its_receipt_has_the_templates_digest() {
    let mut test = test_worker();
    test.driver = "golang".into();
    test.contents.insert(1, b"user={{.Task.Name}} password={{secret \"pw\"}}".to_vec());
    test.running(vec![file("conf", 1), file("pw", 2)]).await;
    let target = Target::parse("conf").unwrap();
    let read = test.files.read(&TaskId::new("t1"), &target).unwrap();
    assert_eq!(read.expose(), b"user=web.1.t1 password=c4n4ry-2");
    let receipt = &test.received.receipts[&("t1".into(), 1, "conf".into())];
    assert_eq!(receipt.digest, receipt_digest(KEY, &test.contents[&1]));
    test.assign(Desired::Running, vec![file("conf", 1), file("pw", 3)]);
    test.until(|received| received.file_record("t1", 3, "pw") == Some(FileRecordState::Present)).await;
    let read = test.files.read(&TaskId::new("t1"), &target).unwrap();
    assert_eq!(read.expose(), b"user=web.1.t1 password=c4n4ry-3", "it follows what it names");
}

#[tokio::test(start_paused = true)]
async fn a_task_whose_template_cannot_be_expanded_is_rejected() {
    let mut test = test_worker();
    test.driver = "golang".into();
    test.contents.insert(1, b"{{secret \"pw\"}}".to_vec());
    test.assign(Desired::Running, vec![file("conf", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Rejected)).await;
    assert_eq!(test.received.file_record("t1", 1, "conf"), Some(FileRecordState::Failed));
    let receipt = &test.received.receipts[&("t1".into(), 1, "conf".into())];
    assert!(receipt.message.contains("\"pw\" is not a target of this task"), "{}", receipt.message);
}
