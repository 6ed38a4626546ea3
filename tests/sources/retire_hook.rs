//! Checks that a retire hook revokes replaced keys. The provider is a file to which the hook adds what it gets.

use std::fs;

use harness::process::Demo;
use harness::skip::installed_or_skip;
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// A cluster with the secret `key` and its hook `drop`, which fails as long as the file `down` exists.
pub(super) fn demo() -> Demo {
    let demo = Demo::empty(&binary());
    let script = format!(
        r#"cd "{}"
        if [ -e down ]; then echo "the provider is down, and cannot revoke $(cat)" >&2; exit 1; fi
        echo "$WARDROOM_SECRET v$WARDROOM_SECRET_VERSION $(cat)" >>retired"#,
        demo.dir.display()
    );
    put_hook(&demo, "drop", &script);
    demo.feed(&["secret", "create", "--retire-after=0", "--retire-hook", "drop", "key", "-"], b"alpha").ok();
    demo
}

pub(super) fn put_hook(demo: &Demo, name: &str, script: &str) {
    harness::executable::write(&demo.dir.join("hooks").join(name), format!("#!/bin/sh\n{script}\n"));
}

pub(super) fn rotate(demo: &Demo, value: &str) -> harness::process::CommandOutput {
    demo.feed(&["secret", "rotate", "key", "-", "--yes"], value.as_bytes())
}

pub(super) fn retired(demo: &Demo) -> String {
    fs::read_to_string(demo.dir.join("retired")).unwrap_or_default()
}

fn state(demo: &Demo, version: usize) -> Value {
    demo.line("secret inspect key").json()[0]["Versions"][version - 1]["State"].clone()
}

pub(super) fn await_destroyed(demo: &Demo, version: usize) {
    until("the retired version is destroyed", || (state(demo, version) == "destroyed").then_some(()));
}

/// The finding about a version as JSON text, or nothing.
fn finding(demo: &Demo, version: usize) -> String {
    let status = demo.line("status --format json").json();
    let mut findings = status["findings"].as_array().unwrap().iter();
    findings.find(|finding| finding["name"] == format!("retire/key/v{version}")).map_or_default(Value::to_string)
}

pub(super) fn await_finding(demo: &Demo, version: usize, text: &str) -> String {
    until(text, || Some(finding(demo, version)).filter(|finding| finding.contains(text)))
}

#[test]
fn the_old_key_is_retired_after_a_rotation_and_the_new_one_after_a_rollback() {
    let demo = demo();
    let service = "service create --name web --update-monitor 1s --restart-delay 1s --secret key -- sh -c";
    let script = "case $(cat $WARDROOM_SECRETS_DIR/key) in alpha|bravo) exec sleep 1000;; esac; exit 3";
    demo.run(&service.split(' ').chain([script]).collect::<Vec<_>>()).ok();
    let plan = demo.line("secret rotate key --generate 8 --plan").ok();
    assert!(plan.contains("is permanently retired by hook drop"), "{plan}");

    rotate(&demo, "bravo").ok();
    await_destroyed(&demo, 1);
    assert_eq!(retired(&demo), "key v1 alpha\n");
    demo.line("secret rollback --to 1 key --yes").refused(7, &["version 1 of key was retired"]);

    rotate(&demo, "wrong").refused(1, &["rolled back"]);
    await_destroyed(&demo, 3);
    assert_eq!(retired(&demo), "key v1 alpha\nkey v3 wrong\n");
    assert!(demo.line("status").out.contains("the last rotation of key was rolled back"));
    let audit = demo.line("audit ls --format json").ok();
    assert!(audit.contains("v1, by hook drop") && audit.contains("v3, by hook drop"), "{audit}");
}

#[test]
fn a_scheduled_rotation_creates_a_key_and_then_retires_the_old_one() {
    let demo = demo();
    put_hook(&demo, "make", "printf 'made %s' $$ >&3");
    demo.line("secret update --max-age 2s --rotate-hook make key").ok();
    await_destroyed(&demo, 2);
    assert!(retired(&demo).starts_with("key v1 alpha\nkey v2 made "), "{}", retired(&demo));
}

#[test]
fn a_failing_hook_is_a_finding_and_is_retried_until_it_succeeds() {
    let demo = demo();
    fs::write(demo.dir.join("down"), "").unwrap();
    demo.line("secret update --keep 0 key").ok();
    demo.feed(&["secret", "rotate", "key", "-", "--yes", "--erase-old"], b"bravo")
        .refused(124, &["key v1 is not retired at its provider yet", "the provider is down"]);
    let found = await_finding(&demo, 1, "the provider is down");
    assert!(found.contains("failure") && !found.contains("alpha"), "{found}");
    assert_eq!(state(&demo, 1), "superseded");

    fs::remove_file(demo.dir.join("down")).unwrap();
    await_destroyed(&demo, 1);
    assert_eq!((retired(&demo).as_str(), finding(&demo, 1).as_str()), ("key v1 alpha\n", ""));
}

#[test]
fn a_revoke_retires_the_current_key_and_a_removal_does_not() {
    let demo = demo();
    demo.line("secret rm key").refused(7, &["wardroom secret revoke key", "--retire-off"]);
    fs::write(demo.dir.join("down"), "").unwrap();
    let failed = demo.line("secret revoke key --yes");
    assert!(failed.out.contains("v1 is kept until its retire hook has run"), "{}", failed.out);
    failed.refused(124, &["key is revoked, but key v1 is not retired at its provider yet"]);
    assert_eq!(demo.line("secret exposure key@1 --format json").json()["closed"], false);

    fs::remove_file(demo.dir.join("down")).unwrap();
    demo.line("secret revoke key --shred --yes").ok();
    assert_eq!(retired(&demo), "key v1 alpha\n");
    demo.line("secret rm key").ok();
    let report = demo.line("secret exposure key@1 --report -").ok();
    assert!(report.contains("- [x] the key is retired at its provider"), "{report}");
}

#[test]
fn a_key_is_the_same_without_its_newline_and_never_comes_back() {
    let demo = demo();
    demo.feed(&["secret", "rotate", "key", "-", "--yes", "--erase-old"], b"alpha\n").refused(7, &["--trim"]);
    rotate(&demo, "alpha\n").ok();
    until("the leader has compared the keys", || {
        let first = demo.line("secret inspect key").json()[0]["Credentials"][0]["Uses"][0].clone();
        (first == "the current v2 has the same key").then_some(())
    });
    assert_eq!((retired(&demo).as_str(), finding(&demo, 1).as_str()), ("", ""));
    assert_eq!(demo.line("secret exposure key@1 --format json").json()["versions"], serde_json::json!([1, 2]));
    rotate(&demo, "bravo").ok();
    await_destroyed(&demo, 1);
    assert_eq!(retired(&demo), "key v2 alpha\nkey v1 alpha\n", "the provider may know only one spelling");
    rotate(&demo, "alpha\r\n").refused(7, &["revoked or retired at its provider"]);
    demo.line("secret rotate key --generate 8 --yes").ok();
}

#[test]
fn a_version_from_before_the_hook_keeps_the_same_key_in_use() {
    let demo = demo();
    demo.line("secret update --retire-off key").ok();
    demo.line("service create --name old --secret source=key@1 -- sleep 1000").ok();
    rotate(&demo, "bravo").ok();
    demo.line("secret update --retire-hook drop key").ok();
    rotate(&demo, "alpha").ok();
    rotate(&demo, "charlie").ok();
    await_finding(&demo, 3, "old pins it");
    await_destroyed(&demo, 2);
    assert_eq!(retired(&demo), "key v2 bravo\n");
}

#[test]
fn a_revoke_does_not_wait_for_a_revoked_version_from_before_the_hook() {
    let demo = demo();
    demo.line("secret update --retire-off key").ok();
    rotate(&demo, "bravo").ok();
    rotate(&demo, "alpha").ok();
    demo.line("secret update --retire-hook drop key").ok();
    demo.line("secret revoke key --yes").ok();
    assert_eq!(retired(&demo), "key v3 alpha\n");
}

#[test]
fn a_pinned_key_waits_and_can_be_given_up() {
    let demo = demo();
    demo.line("service create --name old --secret source=key@1 -- sleep 1000").ok();
    rotate(&demo, "bravo").ok();
    await_finding(&demo, 1, "old pins it");
    rotate(&demo, "charlie").ok();
    await_destroyed(&demo, 2);
    assert_eq!(retired(&demo), "key v2 bravo\n");

    let plan = demo.line("secret revoke key@1 --plan").ok();
    assert!(plan.contains("revokes v1 at its provider, even if programs still use it"), "{plan}");
    let off = demo.line("secret update --retire-off key");
    assert!(off.code == 0 && off.err.contains("hook drop will not retire key v1:"), "{}", off.err);
    assert_eq!(finding(&demo, 1), "");
}

#[test]
fn a_key_waits_for_its_copy_in_another_secret_and_is_then_refused_everywhere() {
    let demo = demo();
    demo.feed(&["secret", "create", "copy", "-"], b"alpha\n").ok();
    rotate(&demo, "beta").ok();
    await_finding(&demo, 1, "the secret copy has the same value");
    assert_eq!(retired(&demo), "");
    demo.line("secret rm copy").ok();
    await_destroyed(&demo, 1);
    demo.line("secret revoke key --yes").ok();
    demo.line("secret rm key").ok();
    demo.feed(&["secret", "create", "key", "-"], b"alpha").refused(7, &["was retired at its provider"]);
}

#[test]
fn a_key_waits_while_it_is_in_use_in_another_format() {
    let demo = demo();
    let value = |key: &str, other: &str| {
        format!(
            r#"{{"key":"sk_{key}9fK2mQ7xLp4Rt8Wz","webhook":"{other}3dVn5Zq8vT2mBx4K","model":"gpt-4-0613",
            "tenant":"72f988bf-86f1-41af-91ab-2d7cd011db47",
            "cert_url":"https://www.example.com/robot/v1/metadata/x509/ci%40shop-402113.iam.example.com"}}"#
        )
    };
    rotate(&demo, &value("A", "X")).ok();
    rotate(&demo, &value("A", "Y")).ok();
    await_finding(&demo, 2, "the secret key has the same value or key in its v3");

    demo.feed(&["secret", "create", "copy", "-"], b"\xef\xbb\xbfKEY=sk_A9fK2mQ7xLp4Rt8Wz\r\n").ok();
    rotate(&demo, &value("B", "Z")).ok();
    await_finding(&demo, 2, "the secret copy has");
    await_finding(&demo, 3, "the secret copy has");
    assert_eq!(retired(&demo), "key v1 alpha\n");
    demo.line("secret rm copy").ok();
    await_destroyed(&demo, 2);
    await_destroyed(&demo, 3);
}

#[test]
fn an_error_with_an_id_does_not_replace_a_key() {
    let demo = demo();
    rotate(&demo, "sk_9fK2mQ7xLp4Rt8Wz").ok();
    for error in ["Forbidden", "Request failed (id 3f2a9c1e77b44d0a9c55)", r#"{"trace":"3f2a9c1e77b44d0a9c55"}"#] {
        rotate(&demo, error).refused(7, &["does not look like a key"]);
    }
}

#[test]
fn a_key_waits_while_it_is_in_use_in_another_encoding() {
    let plain = "sk+A9fK2/mQ7xLp4Rt8Wz";
    let docker_config = r#"{"auths":{"registry.example":{"auth":"Y2k6c2srQTlmSzIvbVE3eExwNFJ0OFd6"}}}"#;
    let url = "https://ci:sk%2BA9fK2%2FmQ7xLp4Rt8Wz@api.example";
    let encoded = [(plain, docker_config), (docker_config, plain), (docker_config, url), (url, docker_config)];
    for (value, copy) in encoded.into_iter().chain([("<sk+A9fK2/mQ7xLp4Rt8Wz>", plain), (plain, &plain[1..])]) {
        let demo = demo();
        rotate(&demo, value).ok();
        demo.feed(&["secret", "create", "copy", "-"], copy.as_bytes()).ok();
        rotate(&demo, "sk_B3dVn5Zq8vT2mBx4Kd").ok();
        await_finding(&demo, 2, "the secret copy has");
        demo.line("secret rm copy").ok();
        await_destroyed(&demo, 2);
    }
}

#[test]
fn a_supplied_key_outlasts_a_generated_successor() {
    let demo = demo();
    demo.line("secret rotate key --generate 32 --yes").ok();
    await_finding(&demo, 1, "may be the only one that works");
    demo.line("secret rollback key --yes").ok();
    await_destroyed(&demo, 2);
    assert!(!retired(&demo).contains("alpha"));
}

#[test]
fn the_key_of_a_rotate_hook_that_fails_is_retired() {
    let demo = demo();
    put_hook(&demo, "make", "printf orphan >&3; exit 1");
    demo.line("secret update --max-age 1s --rotate-hook make key").ok();
    until("the key is retired", || (retired(&demo) == "key v0 orphan\n").then_some(()));
}

#[test]
fn a_key_is_in_use_while_a_daemon_outlives_its_run_or_its_task() {
    for command in ["run --secret key", "service create --name web --update-monitor 1s --secret key"] {
        let demo = demo();
        let stop = demo.dir.join("stop");
        let daemon = format!(
            "KEY=$(cat $WARDROOM_SECRETS_DIR/key) setsid -f timeout 99 \
             sh -c 'until [ -e {} ]; do sleep 0.2; done' >/dev/null 2>&1",
            stop.display()
        );
        let program = if command.starts_with("run") { daemon } else { daemon + "; exec sleep 999" };
        demo.run(&command.split(' ').chain(["--", "sh", "-c", &program]).collect::<Vec<_>>()).ok();
        rotate(&demo, "beta").ok();
        await_finding(&demo, 1, "(timeout)");
        assert_eq!(retired(&demo), "", "{command}");
        fs::write(stop, "").unwrap();
        await_destroyed(&demo, 1);
    }
}

#[test]
fn a_daemon_that_a_runner_leaves_is_found_without_its_variables() {
    let demo = demo();
    let token = demo.line("operator add ci --role runner --secret key").ok();
    let program = format!(
        "env -i KEY=$(cat $WARDROOM_SECRETS_DIR/key) setsid -f timeout 99 \
         sh -c 'while [ -e {} ]; do sleep 0.2; done' >/dev/null 2>&1",
        demo.dir.display()
    );
    let mut job = demo.command(&["run", "--secret", "key", "--", "sh", "-c", &program]);
    assert!(job.env_remove("WARDROOM_HOST").env("WARDROOM_TOKEN", token.trim()).status().unwrap().success());
    rotate(&demo, "beta").ok();
    await_finding(&demo, 1, "(timeout)");
    assert_eq!(retired(&demo), "");
}

/// A shell command that creates the file `waiting`, and returns once the file `go` exists.
fn pause(demo: &Demo) -> String {
    format!("cd {}; touch waiting; until [ -e go ]; do sleep 0.1; done", demo.dir.display())
}

fn await_pause(demo: &Demo) {
    until("the script is waiting", || demo.dir.join("waiting").exists().then_some(()));
}

#[test]
fn a_task_that_runs_once_keeps_its_key_until_it_has_finished() {
    let demo = demo();
    let program = format!("key=$(cat $WARDROOM_SECRETS_DIR/key); {}; echo $key >>used", pause(&demo));
    let service = "service create -d --name job --update-monitor 1s --restart-condition none --secret key -- sh -c";
    demo.run(&service.split(' ').chain([program.as_str()]).collect::<Vec<_>>()).ok();
    await_pause(&demo);
    rotate(&demo, "beta").ok();
    await_finding(&demo, 1, "job.1");
    assert_eq!(retired(&demo), "");
    fs::write(demo.dir.join("go"), "").unwrap();
    await_destroyed(&demo, 1);
    assert_eq!(fs::read_to_string(demo.dir.join("used")).unwrap(), "alpha\n");
}

#[test]
fn a_key_is_refused_while_its_hook_is_retiring_it() {
    let demo = demo();
    put_hook(&demo, "drop", &pause(&demo));
    rotate(&demo, "beta").ok();
    await_pause(&demo);
    demo.feed(&["secret", "create", "copy", "-"], b"alpha").refused(7, &["is being retired"]);
    fs::write(demo.dir.join("go"), "").unwrap();
    await_destroyed(&demo, 1);
}

#[test]
fn a_rotation_without_a_value_runs_the_rotate_hook_and_its_plan_does_not() {
    let demo = demo();
    put_hook(&demo, "make", "echo >&3");
    demo.line("secret update --max-age 90d --rotate-hook make key").ok();
    demo.line("secret rotate key --yes").refused(7, &["contains only whitespace"]);
    put_hook(&demo, "make", &format!("echo run >>{}/runs; echo made >&3", demo.dir.display()));
    assert!(demo.line("secret rotate key --plan").err.contains("hook make will run"));
    demo.line("secret rotate key --erase-old --yes").ok();
    assert_eq!(fs::read_to_string(demo.dir.join("runs")).unwrap(), "run\n");
    demo.line("secret revoke key --yes").ok();
    assert_eq!(retired(&demo), "key v1 alpha\nkey v2 made\n");
}

#[test]
fn the_key_of_a_scheduled_rotation_that_an_operator_overtakes_is_retired() {
    let demo = demo();
    put_hook(&demo, "make", &format!("{}; printf orphan >&3", pause(&demo)));
    demo.line("secret update --max-age 1s --rotate-hook make key").ok();
    await_pause(&demo);
    demo.line("secret update --max-age 90d key").ok();
    fs::write(demo.dir.join("go"), "").unwrap();
    until("the key is retired", || (retired(&demo) == "key v0 orphan\n").then_some(()));
}

#[test]
fn a_copy_of_a_key_cannot_be_removed_while_a_program_has_it() {
    let demo = demo();
    demo.feed(&["secret", "create", "copy", "-"], b"alpha").ok();
    let daemon = format!("setsid -f timeout 99 sh -c '{}' >/dev/null 2>&1", pause(&demo));
    demo.run(&["run", "--env", "KEY=copy", "--", "sh", "-c", &daemon]).ok();
    demo.line("secret rm copy").refused(7, &["a credential of another secret", "(timeout)"]);
    demo.line("secret revoke key --yes").ok();
    demo.line("secret rm copy").ok();
    let is_closed = || demo.line("secret exposure key@1 --format json").json()["closed"] == true;
    assert!(!is_closed());
    fs::write(demo.dir.join("go"), "").unwrap();
    until("the leak is closed", || is_closed().then_some(()));
}

#[test]
fn a_key_waits_for_the_readers_of_a_removed_secret_that_had_it() {
    let demo = demo();
    demo.feed(&["secret", "create", "earlier", "-"], b"beta\n").ok();
    let daemon = format!("setsid -f timeout 99 sh -c '{}' >/dev/null 2>&1", pause(&demo));
    demo.run(&["run", "--env", "KEY=earlier", "--", "sh", "-c", &daemon]).ok();
    demo.line("secret rm earlier").ok();
    rotate(&demo, "beta").ok();
    rotate(&demo, "gamma").ok();
    await_finding(&demo, 2, "(timeout)");
    assert!(!retired(&demo).contains("beta"));
    fs::write(demo.dir.join("go"), "").unwrap();
    await_destroyed(&demo, 2);
}

#[test]
fn the_end_of_a_container_client_is_no_proof() {
    for is_runner in [false, true] {
        let demo = demo();
        put_hook(&demo, "docker", "exit 0");
        let client = demo.dir.join("hooks/docker");
        let mut run = demo.command(&["run", "--env", "KEY=key", "--", client.to_str().unwrap(), "run", "-d", "app"]);
        if is_runner {
            let token = demo.line("operator add ci --role runner --secret key").ok();
            run.env_remove("WARDROOM_HOST").env("WARDROOM_TOKEN", token.trim());
        }
        assert!(run.output().unwrap().status.success());
        rotate(&demo, "beta").ok();
        await_finding(&demo, 1, "got the value from `run`");
        assert_eq!(retired(&demo), "");
        demo.line("secret revoke key@1 --yes").ok();
        assert_eq!(retired(&demo), "key v1 alpha\n");
    }
}

#[test]
fn a_key_from_before_the_hook_is_not_called_retired() {
    let demo = demo();
    demo.feed(&["secret", "create", "late", "-"], b"one").ok();
    demo.feed(&["secret", "rotate", "late", "-", "--yes"], b"two").ok();
    demo.line("secret update --retire-hook drop late").ok();
    let revoked = demo.line("secret revoke late --yes");
    assert!(revoked.code == 0 && revoked.err.contains("v1 may still work"), "{}", revoked.err);
    let is_closed = |name| demo.line(&format!("secret exposure {name} --format json")).json()["closed"] == true;
    assert!(!is_closed("late") && !is_closed("late@1") && is_closed("late@2"));
}

#[test]
fn a_revoked_key_names_the_other_version_that_it_waits_for() {
    let demo = demo();
    let daemon = format!("setsid -f timeout 99 sh -c '{}' >/dev/null 2>&1", pause(&demo));
    demo.run(&["run", "--env", "KEY=key", "--", "sh", "-c", &daemon]).ok();
    for value in ["beta", "alpha", "gamma"] {
        rotate(&demo, value).ok();
    }
    await_finding(&demo, 3, "(timeout)");
    demo.line("secret revoke key@3 --yes").refused(124, &["secret revoke key@1"]);
    demo.line("secret revoke key@1 --yes").ok();
    assert!(retired(&demo).contains("alpha"));
    fs::write(demo.dir.join("go"), "").unwrap();
}

#[test]
fn a_rollback_to_a_key_whose_hook_has_failed_keeps_the_other_key() {
    let demo = demo();
    fs::write(demo.dir.join("down"), "").unwrap();
    rotate(&demo, "beta").ok();
    await_finding(&demo, 1, "the provider is down");
    demo.line("secret rollback key --yes").ok();
    fs::remove_file(demo.dir.join("down")).unwrap();
    await_finding(&demo, 2, "the only value that works");
    assert_eq!(retired(&demo), "");
    rotate(&demo, "gamma").ok();
    await_destroyed(&demo, 2);
}

#[test]
fn a_retired_key_is_refused_by_a_secret_that_had_it_before_its_own_hook() {
    let demo = demo();
    demo.feed(&["secret", "create", "copy", "-"], b"alpha").ok();
    demo.feed(&["secret", "rotate", "copy", "-", "--erase-old", "--yes"], b"other").ok();
    demo.line("secret update --retire-hook drop copy").ok();
    rotate(&demo, "beta").ok();
    await_destroyed(&demo, 1);
    demo.feed(&["secret", "rotate", "copy", "-", "--yes"], b"alpha").refused(7, &["was retired at its provider"]);
}

#[test]
fn a_rotation_warns_of_a_program_that_is_only_reloaded() {
    let demo = demo();
    demo.line("service create --name reloaded --secret source=key,on-change=signal:HUP -- sleep 1000").ok();
    demo.line("service create --name restarted --secret source=key,on-change=restart -- sleep 1000").ok();
    let warnings = demo.feed(&["secret", "rotate", "key", "-", "--yes", "--detach"], b"bravo").err;
    assert!(warnings.contains("reloaded can fail when v1 is withdrawn"), "{warnings}");
    assert!(!warnings.contains("restarted can fail"), "{warnings}");
}

#[test]
fn a_signalled_program_that_has_not_read_the_new_key_does_not_verify_it() {
    let demo = demo();
    let create = "service create --name deaf --update-monitor 1s --secret source=key,on-change=signal:CONT";
    demo.line(&format!("{create} -- sleep 1000")).ok();
    let result = rotate(&demo, "bravo").ok();
    assert!(result.contains("not read yet, so untested") && !result.contains("verified"), "{result}");
}

#[test]
fn the_old_value_is_erased_only_once_a_signalled_program_has_read_the_new_one() {
    let demo = demo();
    demo.feed(&["secret", "create", "tls", "-"], b"first").ok();
    let read = r#"read -r value <"$WARDROOM_SECRETS_DIR/tls"; echo "has $value""#;
    let script = format!(
        "trap : HUP; {read}; until [ -e {}/go ]; do sleep 0.1; done; {read}; exec sleep 1000",
        demo.dir.display()
    );
    let grant = "--secret=source=tls,on-change=signal:HUP";
    demo.feed(&["service", "create", "--name=web", "--update-monitor=1s", grant, "--", "sh", "-c", &script], b"").ok();
    until("the first read", || demo.line("service logs web").ok().contains("has").then_some(()));

    let rotation = demo.feed(&["secret", "rotate", "tls", "-", "--erase-old", "--yes"], b"second");
    rotation.refused(124, &["until web reads the new value", "read its logs first", "rollback tls --to 1"]);
    assert!(demo.line("status --all").out.contains("web still uses an earlier value of tls"));
    let first_state = || demo.line("secret inspect tls").json()[0]["Versions"][0]["State"].clone();
    demo.line("secret update --keep 0 tls").ok();
    demo.line("secret prune --keep 0 --yes tls");
    assert_ne!(first_state(), "destroyed");
    fs::write(demo.dir.join("go"), "").unwrap();
    until("the erasure", || (first_state() == "destroyed").then_some(()));
}

#[test]
fn a_task_is_restarted_although_it_rereads_its_key() {
    let demo = demo();
    let script =
        "import os, time\nwhile True: open(os.environ['WARDROOM_SECRETS_DIR'] + '/key').read(); time.sleep(0.1)";
    if !installed_or_skip("a_task_is_restarted_although_it_rereads_its_key", "tools", &["/usr/bin/python3"]) {
        return;
    }
    let service = "service create --name web --update-monitor 1s --secret key -- /usr/bin/python3 -c";
    demo.run(&service.split(' ').chain([script]).collect::<Vec<_>>()).ok();
    let task = || demo.line("service ps -q --filter desired-state=running web").ok();
    let first = task();
    rotate(&demo, "bravo").ok();
    assert_ne!(task(), first);
    await_destroyed(&demo, 1);
}
