//! Checks the files of a task in its container: content, owner and mode, read-only access, and updates without a gap.

use wardroom_agent::executor::{Executor, Exit};
use wardroom_agent::files::Files;
use wardroom_api::v1::{Mount, MountKind};

use super::fixture::{TIMEOUT, bench, lines, task, until_line};

#[tokio::test(flavor = "multi_thread")]
async fn files_have_content_owner_and_mode_and_cannot_be_written() {
    let Some(bench) = bench("files_have_content_owner_and_mode_and_cannot_be_written") else {
        return;
    };
    bench.publish(&[("tls/db_password", "one")]);
    let job = bench.job(
        "cat /run/secrets/tls/db_password; echo; stat -L -c '%u %g %a' /run/secrets/tls/db_password
         (: > /run/secrets/x) 2>/dev/null || echo read-only
         grep -c ' /run/secrets ro.* tmpfs ' /proc/self/mountinfo; exit 3",
    );
    let (written, exit) = bench.run(&job).await;
    assert_eq!(written, ["one", "4242 4343 440", "read-only", "1"]);
    assert_eq!(exit, Exit { code: 3, error: "exit code 3".into() });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_never_sees_a_missing_or_partial_file() {
    let Some(bench) = bench("a_reader_never_sees_a_missing_or_partial_file") else {
        return;
    };
    let old = "o".repeat(3000);
    let new = "n".repeat(3000);
    bench.publish(&[("db", &old), ("/etc/deep/er/db", &old)]);
    let script = format!(
        "echo reading
         while :; do
           for file in /run/secrets/db /etc/deep/er/db; do
             value=$(cat $file) || {{ echo missing $file; exit 1; }}
             case $value in {old}) ;; {new}) seen=$seen.$file ;; *) echo torn; exit 1 ;; esac
           done
           case $seen in *secrets/db*er/db*) echo swapped; exit 0 ;; esac
         done"
    );
    let job = bench.job(&script);
    let mut running = bench.start_with(&job, &["/etc/deep/er/db"]).await;
    until_line(&job, "reading").await;
    bench.publish(&[("db", &new), ("/etc/deep/er/db", &new)]);
    let exit = tokio::time::timeout(TIMEOUT, running.wait()).await.unwrap();
    assert_eq!((lines(&job), exit.code), (vec!["reading".into(), "swapped".into()], 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_absolute_target_is_a_link_in_a_directory_that_every_user_can_enter() {
    let Some(bench) = bench("an_absolute_target_is_a_link_in_a_directory_that_every_user_can_enter") else {
        return;
    };
    bench.publish(&[("/etc/new/key.pem", "pem")]);
    let script = "readlink /etc/new/key.pem; cat /etc/new/key.pem; echo; stat -c %a /etc /etc/new; id -u; echo ready
                  while :; do test -e /opt/late && cat /opt/late && exit 0; done";
    let job = bench.job_with(script, |run| run.user = "4242:4343".into());
    let mut running = bench.start_with(&job, &["/etc/new/key.pem"]).await;
    until_line(&job, "ready").await;
    bench.publish(&[("/etc/new/key.pem", "pem"), ("/opt/late", "late")]);
    running.notify_changed(&["/etc/new/key.pem".into(), "/opt/late".into()]).await.unwrap();
    assert_eq!(tokio::time::timeout(TIMEOUT, running.wait()).await.unwrap().code, 0);
    let expected = ["/run/secrets/..absolute/etc/new/key.pem", "pem", "755", "755", "4242", "ready", "late"];
    assert_eq!(lines(&job), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_container_has_links_for_its_absolute_targets() {
    let Some(bench) = bench("a_read_only_container_has_links_for_its_absolute_targets") else {
        return;
    };
    bench.publish(&[("db", "one"), ("/etc/key", "two")]);
    let script = "cat /run/secrets/db; echo; cat /etc/key; echo; touch /x 2>/dev/null || echo closed";
    let job = bench.job_with(script, |run| run.read_only = true);
    let mut running = bench.start_with(&job, &["/etc/key"]).await;
    let exit = tokio::time::timeout(TIMEOUT, running.wait()).await.unwrap();
    assert_eq!((lines(&job), exit.code), (vec!["one".into(), "two".into(), "closed".into()], 0));
    assert!(bench.files.directory(&task()).exists(), "the files are kept until the task is removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_leads_into_a_bind_mount_leaves_the_file_of_the_host_alone() {
    for (mounted_at, target) in
        [("/etc/app", "/etc/app/db"), ("/run/app", "/var/run/app/db"), ("/var/run/app", "/run/app/db")]
    {
        let Some(bench) = bench("a_target_that_leads_into_a_bind_mount_leaves_the_file_of_the_host_alone") else {
            return;
        };
        let host = tempfile::tempdir().unwrap();
        std::fs::write(host.path().join("db"), "of the host").unwrap();
        let source = host.path().display().to_string();
        let mount = Mount { kind: MountKind::Bind.into(), source, target: mounted_at.into(), ..Mount::default() };
        bench.publish(&[(target, "secret")]);
        let job = bench.job_with("true", |run| run.mounts = vec![mount]);
        bench.containers.prepare(&job).await.unwrap();
        let refusal = bench.containers.start(&job, &[target.into()]).await.err().expect("it is refused").to_string();
        assert!(refusal.contains(target) && refusal.contains(mounted_at), "{refusal}");
        assert_eq!(std::fs::read_to_string(host.path().join("db")).unwrap(), "of the host");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_at_var_run_does_not_hide_the_secrets() {
    for kind in [MountKind::Tmpfs, MountKind::Volume] {
        let Some(bench) = bench("a_mount_at_var_run_does_not_hide_the_secrets") else { return };
        bench.publish(&[("db", "one")]);
        let job = bench.job_with("touch /var/run/pid && cat /run/secrets/db", |run| {
            run.read_only = true;
            run.mounts = vec![Mount { kind: kind.into(), target: "/var/run".into(), ..Mount::default() }];
        });
        let mut running = bench.start_with(&job, &[]).await;
        let exit = tokio::time::timeout(TIMEOUT, running.wait()).await.unwrap();
        assert_eq!((lines(&job), exit.code), (vec!["one".into()], 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_may_lie_below_var_run() {
    const TARGETS: [&str; 2] = ["/var/run/secrets/tls/key", "/var/run/app/db"];
    for read_only in [false, true] {
        let Some(bench) = bench("a_target_may_lie_below_var_run") else {
            return;
        };
        bench.publish(&[(TARGETS[0], "one"), (TARGETS[1], "two")]);
        let job = bench.job_with(&format!("cat {}", TARGETS.join(" ")), |run| run.read_only = read_only);
        let mut running = bench.start_with(&job, &TARGETS).await;
        let exit = tokio::time::timeout(TIMEOUT, running.wait()).await.unwrap();
        assert_eq!((lines(&job), exit.code), (vec!["onetwo".into()], 0));
    }
}
