//! Checks that a plan refuses what its change refuses, and that a change that cannot reach a task says so.

use harness::process::Demo;
use harness::until::until;

use super::backup::RECIPIENT;
use crate::binary;

#[test]
fn a_plan_fails_with_the_exit_code_of_its_change() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"same").ok();
    for flag in ["--plan", "--yes"] {
        assert_eq!(demo.feed(&["secret", "rotate", "db", "-", flag], b"same").code, 7, "{flag}");
    }
    demo.line("secret revoke db --yes").ok();
    for flag in ["--plan", "--yes"] {
        assert_eq!(demo.run(&["secret", "revoke", "db", flag]).code, 7, "{flag}");
    }
}

#[test]
fn a_service_of_files_cannot_get_a_signal() {
    let demo = Demo::reused(&binary());
    demo.line("secret create db --generate 8").ok();
    demo.line("service create -d --name f --executor files --secret source=db,on-change=signal:HUP")
        .refused(2, &["no process to signal"]);
}

#[test]
fn a_service_without_its_revoked_version_is_a_finding() {
    let demo = Demo::reused(&binary());
    demo.line("secret create db --generate 8").ok();
    demo.line("service create --name web --update-monitor 1s --secret db -- sleep 1000").ok();
    demo.line("secret revoke db@1 --yes").ok();
    until("the finding", || demo.line("status").out.contains("service web is running without db").then_some(()));
}

#[test]
fn an_import_warns_of_a_revoked_value() {
    let demo = Demo::reused(&binary());
    let import = |text: &[u8]| demo.feed(&["env", "import", "p", "-", "--yes"], text);
    import(b"A=first").ok();
    import(b"A=second").ok();
    demo.line("secret revoke p.A@1 --yes").ok();
    let output = import(b"A=first").err;
    assert!(output.contains("set back to the value of version 1, which was revoked"), "{output}");
}

#[test]
fn a_certificate_can_be_renewed_while_a_program_uses_an_earlier_one() {
    let demo = Demo::reused(&binary());
    demo.line("source add ca certificate").ok();
    demo.line("secret create tls --max-age 30d --from ca:web.example.org").ok();
    let create =
        ["service", "create", "--name", "web", "--update-monitor", "1s", "--secret", "source=tls,on-change=swap"];
    demo.run(&[&create[..], &["--", "sh", "-c", "wc -c $WARDROOM_SECRETS_DIR/tls; exec sleep 1000"]].concat()).ok();
    for flag in ["--yes", "--plan", "--yes"] {
        demo.run(&["secret", "rotate", "tls", flag]).ok();
    }
}

#[test]
fn only_a_checked_plan_finds_no_problem_and_none_acts_outside_the_cluster() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    assert!(demo.line("secret create db --generate 8 --plan").ok().starts_with("Plan: no problem found"));
    let backups = dir.path().join("backups");
    for line in [
        // Nothing listens there, so a test message would fail the plan.
        "alert add ops webhook --url http://127.0.0.1:9".to_owned(),
        format!("backup schedule --every 9h --folder {} --recipient {RECIPIENT}", backups.display()),
        "source add ca certificate".to_owned(),
        "swarm step-down".to_owned(),
    ] {
        let plan = demo.line(&format!("{line} --plan")).ok();
        assert!(plan.starts_with("Plan: not fully checked"), "{line}: {plan}");
        assert_eq!(demo.line(&format!("{line} --plan --format json")).json()["checked"], false, "{line}");
    }
    assert!(!backups.exists());
    assert_eq!(demo.line("secret ls --quiet").ok(), "");
}

#[test]
fn a_plan_without_a_quorum_fails_like_its_command() {
    let demo = Demo::empty(&binary());
    for line in ["demo fault stop manager-2", "demo fault stop manager-3"] {
        demo.line(line).ok();
    }
    until("the quorum is lost", || (demo.line("secret ls").code == 6).then_some(()));
    for line in ["swarm step-down", "swarm dek --rotate"] {
        for flag in ["--plan", "--yes"] {
            demo.line(&format!("{line} {flag}")).refused(6, &[]);
        }
    }
}

#[test]
fn the_plan_of_an_update_names_settings_that_replace_no_task() {
    let demo = Demo::reused(&binary());
    demo.line("service create --detach --name web -- sleep 1000").ok();
    for (option, text) in [
        ("--label-add a=b", "changes its labels"),
        ("--constraint-add node.hostname!=nope", "changes its constraints"),
        ("--replicas-max-per-node 2", "changes its replicas per node"),
        ("--restart-delay 9s", "changes its restart policy"),
        ("--update-delay 9s --rollback-delay 9s", "changes its update settings, rollback settings"),
        ("--replicas 1", "nothing changes"),
    ] {
        let plan = demo.line(&format!("service update --plan {option} web")).ok();
        assert!(plan.contains(text), "{option}: {plan}");
    }
}

#[test]
fn the_plan_of_a_deployment_lists_the_grants_that_come_and_go() {
    let demo = Demo::reused(&binary());
    for name in ["kept", "old", "new"] {
        demo.line(&format!("secret create {name} --generate 8")).ok();
    }
    let deploy = |services: &[(&str, &str)], more: &[&str]| {
        let mut file = "secrets: {kept: {external: true}, old: {external: true}, new: {external: true}}\n".to_owned();
        file.push_str("services:\n");
        for (name, secrets) in services {
            file.extend(["  ", name, ": {x-wardroom: {executor: files}, secrets: [", secrets, "]}\n"]);
        }
        demo.feed(&[&["stack", "deploy", "--prune", "-c", "-", "s"], more].concat(), file.as_bytes())
    };
    deploy(&[("web", "kept, old"), ("gone", "kept")], &[]).ok();
    let plan = deploy(&[("web", "kept, new")], &["--plan", "--format", "json"]).json();
    let rows = plan["steps"].as_array().unwrap().iter();
    let rows = rows.map(|row| format!("{} {}", row["action"].as_str().unwrap(), row["subject"].as_str().unwrap()));
    assert_eq!(
        rows.collect::<Vec<_>>(),
        [
            "update service s_web",
            "remove service s_gone",
            "take-away secret old for service s_web",
            "grant secret new for service s_web",
            "take-away secret kept for service s_gone",
        ]
    );
}

#[test]
fn a_plan_option_after_the_image_is_refused_unless_dashes_pass_it_on() {
    let demo = Demo::reused(&binary());
    let create = "service create --detach --replicas 0 --no-resolve-image --name s";
    for option in ["--plan", "--dry-run", "--dry-run=client"] {
        for line in [
            format!("{create} none:1"),
            format!("{create} --image none:1 program"),
            format!("{create} --executor process program"),
            "run --secret db --image none:1 program".to_owned(),
            "run --secret db program".to_owned(),
        ] {
            demo.line(&format!("{line} {option}")).refused(2, &["would be passed to the program", "put -- "]);
        }
    }
    assert_eq!(demo.line("service ls --quiet").ok(), "");
    demo.line(&format!("{create} none:1 -- program --plan")).ok();
    let service = demo.line("service inspect s").json().to_string();
    assert!(service.contains(r#"["program","--plan"]"#), "{service}");
    demo.line("secret create db --generate 8").ok();
    assert_eq!(demo.line("run --secret db -- echo --dry-run").ok(), "--dry-run\n");
}
