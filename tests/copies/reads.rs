//! Checks that wardroom tells programs that have read a version from those that only received it, with and without
//! root, and that a rotation does not disturb programs that still read the old version.

use harness::process::Demo;
use harness::skip::{installed_or_skip, root_or_skip};
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// Whether the only task of `service` has read this version, as `secret holders` reports it: null, true or false.
fn read(demo: &Demo, service: &str, version: u64) -> Value {
    let holders = demo.run(&["secret", "holders", "pw", "--format", "json"]).json();
    let task = format!("{service}.1");
    let mut found = holders.as_array().unwrap().iter();
    let of_task = found.find(|holder| holder["task"] == *task && holder["version"] == version);
    let holder = of_task.unwrap_or_else(|| panic!("{task} has no v{version}: {holders}"));
    assert_eq!(holder["read"] == true, holder["read_at"].is_string(), "{holder}");
    holder["read"].clone()
}

fn create(demo: &Demo, name: &str, options: &[&str], script: &str) {
    let fixed = ["--secret", "source=pw,target=pw,on-change=swap", "--update-monitor", "0s"];
    let command = ["--", "sh", "-c", script];
    let arguments = [&["service", "create", "--name", name][..], &fixed, options, &command].concat();
    demo.run(&arguments).ok();
}

#[test]
fn a_delivered_version_counts_as_read_only_after_a_read() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"one").ok();
    create(&demo, "once", &[], "pw=$(cat $WARDROOM_SECRETS_DIR/pw); exec sleep 1000");
    // The reader forks twice, as daemons do.
    let again = "(setsid sh -c 'while cat $WARDROOM_SECRETS_DIR/pw; do sleep 0.1; done' >/dev/null &); exec sleep 1000";
    create(&demo, "again", &[], again);
    create(&demo, "never", &[], "exec sleep 1000");
    until("both reads are recorded", || {
        (read(&demo, "once", 1) == true && read(&demo, "again", 1) == true).then_some(())
    });
    assert_eq!(read(&demo, "never", 1), false);

    let rotation = demo.feed(&["secret", "rotate", "pw", "-", "--yes"], b"two");
    assert!((rotation.out + &rotation.err).contains("not read yet, so untested"));
    until("the repeated reader has read v2", || (read(&demo, "again", 2) == true).then_some(()));
    assert_eq!(read(&demo, "once", 2), false, "v2 was delivered, but not read");
    let page = demo.run(&["why", "once", "pw"]).ok();
    assert!(page.contains("its program has not read v2 and still uses v1"), "{page}");
    assert!(page.contains("complete: 1 file in place and verified"), "{page}");
}

/// The lines that the program of a service has written so far.
fn logs(demo: &Demo, service: &str) -> Vec<String> {
    demo.run(&["service", "logs", "--raw", service]).ok().lines().map(ToOwned::to_owned).collect()
}

#[test]
fn a_program_that_uses_the_old_value_is_restarted_although_its_child_has_read_the_new_one() {
    if !root_or_skip("a_program_that_uses_the_old_value_is_restarted_although_its_child_has_read_the_new_one") {
        return;
    }
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"one\n").ok();
    // `read` is part of the shell, and the child is a copy of the shell. So both have the value that they have read.
    let script = "read pw < $WARDROOM_SECRETS_DIR/pw
        (while sleep 0.05; do read new < $WARDROOM_SECRETS_DIR/pw; echo child $new; done) &
        while sleep 0.05; do echo program $pw; done";
    let options = ["--secret", "source=pw,target=pw,on-change=auto", "--update-monitor", "2s"];
    let command = ["--", "sh", "-c", script];
    demo.run(&[&["service", "create", "--name", "web"][..], &options, &command].concat()).ok();
    demo.feed(&["secret", "rotate", "pw", "-", "--yes", "--detach"], b"two\n").ok();
    until("the child has read v2", || logs(&demo, "web").contains(&"child two".to_owned()).then_some(()));
    until("the program uses v2", || logs(&demo, "web").contains(&"program two".to_owned()).then_some(()));
}

#[test]
fn a_server_is_restarted_although_a_helper_rereads_its_file() {
    if !root_or_skip("a server and a helper") || !installed_or_skip("a server", "tools", &["/usr/bin/python3"]) {
        return;
    }
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"one").ok();
    let script = r#"while sleep 0.05; do cat $WARDROOM_SECRETS_DIR/pw >/dev/null; done &
        PW=$(cat $WARDROOM_SECRETS_DIR/pw) exec /usr/bin/python3 -uc \
            'import os, signal; print(os.environ["PW"]); signal.pause()'"#;
    let options = ["--secret", "pw", "--update-monitor", "1s", "--", "sh", "-c", script];
    demo.run(&[&["service", "create", "--name", "web"][..], &options].concat()).ok();
    demo.feed(&["secret", "rotate", "pw", "-", "--yes"], b"two").ok();
    until("the server has v2", || logs(&demo, "web").contains(&"two".to_owned()).then_some(()));
}

#[test]
fn a_program_reads_its_open_file_until_it_is_restarted_or_the_file_is_revoked() {
    if !installed_or_skip("a program that keeps its file open", "tools", &["/usr/bin/python3"]) {
        return;
    }
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"one").ok();
    let script = "
import mmap, os, time
opened = open(os.environ['WARDROOM_SECRETS_DIR'] + '/pw', 'rb')
mapped = mmap.mmap(opened.fileno(), 0, prot=mmap.PROT_READ)
while True:
    print(mapped[:].decode(), os.pread(opened.fileno(), 9, 0).decode(), flush=True)
    time.sleep(0.05)";
    let start = |name: &str, monitor: &str| {
        let options = ["--detach", "--secret", "source=pw,target=pw,on-change=auto", "--update-monitor", monitor];
        let command = ["--", "/usr/bin/python3", "-c", script];
        demo.run(&[&["service", "create", "--name", name][..], &options, &command].concat()).ok();
        until("the program reads", || (!logs(&demo, name).is_empty()).then_some(()));
    };
    // Without a reader, the old file is erased after half a second.
    start("web", "2s");
    demo.feed(&["secret", "rotate", "pw", "-", "--yes"], b"two").ok();
    until("the program is restarted", || logs(&demo, "web").contains(&"two two".to_owned()).then_some(()));
    let output = logs(&demo, "web");
    assert_eq!(output.iter().find(|line| *line != "one one" && *line != "two two"), None);
    demo.run(&["service", "rm", "web"]).ok();

    // A revocation does not wait for the restart. This program crashes, and starts again with v3.
    start("slow", "1h");
    demo.feed(&["secret", "rotate", "pw", "-", "--yes", "--detach"], b"six").ok();
    until("v3 is there", || {
        demo.files("slow", "pw")
            .iter()
            .any(|file| std::fs::read(file).is_ok_and(|content| content == b"six"))
            .then_some(())
    });
    demo.run(&["secret", "revoke", "pw@2", "--yes"]).ok();
    until("the program uses v3", || logs(&demo, "slow").contains(&"six six".to_owned()).then_some(()));
}

#[test]
fn a_read_by_a_health_check_does_not_count_for_the_program() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"one").ok();
    let out = tempfile::tempdir().unwrap();
    let script = |text: &str| text.replace("OUT", out.path().to_str().unwrap());
    let check = script("cat $WARDROOM_SECRETS_DIR/pw && echo >> OUT/checks");
    let program =
        script("while [ ! -e OUT/go ]; do sleep 0.02; done; while cat $WARDROOM_SECRETS_DIR/pw; do sleep 0.02; done");
    let options = ["--health-cmd", &check, "--health-interval", "100ms"];
    create(&demo, "checked", &options, &program);
    until("several checks have read it", || {
        let checks = std::fs::read(out.path().join("checks")).unwrap_or_default();
        (checks.len() > 3).then_some(())
    });
    // Without root the kernel does not report which process has read the file.
    assert_ne!(read(&demo, "checked", 1), true);
    // The cluster's time may differ from this process's clock.
    demo.run(&["secret", "create", "before", "--generate", "9"]).ok();
    let before = demo.run(&["secret", "inspect", "before"]).json()[0]["CreatedAt"].clone();
    std::fs::write(out.path().join("go"), "").unwrap();
    until("the program itself has read it", || (read(&demo, "checked", 1) == true).then_some(()));
    let holders = demo.run(&["secret", "holders", "pw", "--format", "json"]).json();
    let time = |value: &Value| -> jiff::Timestamp { value.as_str().unwrap().parse().unwrap() };
    assert!(time(&holders[0]["read_at"]) >= time(&before), "a read by a health check was counted: {holders}");
}
