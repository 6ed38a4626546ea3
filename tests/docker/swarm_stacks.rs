//! Checks that deployments on a real Docker Swarm respect rotations and revocations.

use harness::until::until;
use serde_json::json;

use super::swarm::{IMAGE, Swarm, file};

const LEAKED: &str = r#"
version: "3.8"
services:
  web: {image: wardroom-test, command: [sleep, "100000"], secrets: [ext, db], deploy: {replicas: 0}}
secrets:
  ext: {external: true}
  db: {file: leaked}
"#;

#[test]
fn no_deployment_brings_back_a_rotated_or_revoked_value() {
    let Some(swarm) = Swarm::or_skip("a leak in a Docker Swarm") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "ext", &file(dir.path(), "leaked")]).ok();
    let stack = dir.path().join("app.yml").display().to_string();
    std::fs::write(&stack, LEAKED).unwrap();
    let deploy = |more: &[&str]| {
        swarm.run(&[&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"], more].concat())
    };
    let granted = || {
        let format = "{{range .Spec.TaskTemplate.ContainerSpec.Secrets}}{{.File.Name}}={{.SecretName}} {{end}}";
        let granted = swarm.docker(&["service", "inspect", "app_web", "--format", format]).ok();
        let mut granted: Vec<&str> = granted.split_whitespace().collect();
        granted.sort_unstable();
        granted.join(" ")
    };
    deploy(&[]).ok();
    swarm.run(&["secret", "rotate", "ext", "--generate", "8", "--yes"]).ok();
    swarm.run(&["service", "rollback", "--detach", "app_web"]).refused(7, &["which was replaced by a rotation"]);
    let new_value = file(dir.path(), "new");
    swarm.docker(&["service", "scale", "-d", "app_web=1"]).ok();
    swarm.run(&["secret", "rotate", "app_db", &new_value, "--erase-old", "--yes"]).ok();
    deploy(&[]).refused(7, &["the deleted version 1"]);
    let outdated = swarm.docker(&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"]);
    outdated.refused(1, &["only updates to Labels"]);
    std::fs::write(&stack, LEAKED.replace("{file: leaked}", "{external: true, name: app_db}")).unwrap();
    deploy(&[]).ok();
    assert_eq!(granted(), "db=app_db_v2 ext=ext_v2", "another name would restart its task");

    for (revoked, name) in [("app_db", "app_db"), ("ext@2", "ext")] {
        swarm.run(&["secret", "revoke", revoked, "--yes"]).ok();
        for more in [&["--plan"][..], &[]] {
            deploy(more).refused(7, &[&format!("secret {name} is revoked")]);
        }
        assert!(!swarm.docker(&["secret", "ls"]).ok().contains(&format!("{name}_v2")));
        if revoked == name {
            swarm
                .docker(&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"])
                .refused(1, &["secret not found"]);
        }
        swarm.run(&["secret", "rotate", name, "--generate", "8", "--yes"]).ok();
        deploy(&[]).ok();
    }
    assert_eq!(granted(), "db=app_db ext=ext_v3");

    // The audit log is all that is left of a removed secret, and by now it has more than nine records.
    swarm.run(&["secret", "revoke", "app_db", "--yes"]).ok();
    swarm.run(&["secret", "rm", "app_db"]).ok();
    std::fs::write(&stack, LEAKED).unwrap();
    deploy(&[]).refused(7, &["was revoked and then removed"]);

    // Docker's own client returns to the first version of `ext`.
    std::fs::write(&stack, LEAKED.replace("replicas: 0", "replicas: 1")).unwrap();
    swarm.docker(&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"]).ok();
    assert!(swarm.run(&["status"]).out.contains("has created app_db again after its revocation"));
    let why = || swarm.run(&["why", "app_web", "ext"]).out;
    until("`why` stops waiting", || why().contains("no rotation is running").then_some(()));
}

#[test]
fn a_deployment_restarts_tasks_only_for_a_new_value_and_reports_its_failure() {
    let Some(swarm) = Swarm::or_skip("a deployment after --erase-old") else { return };
    let dir = tempfile::tempdir().unwrap();
    let stack = dir.path().join("app.yml").display().to_string();
    let web = json!({
        "image": IMAGE, "secrets": ["key"], "networks": ["host"], "stop_signal": "SIGKILL",
        "command": ["sh", "-c", "grep -q good /run/secrets/key && exec sleep 100000"],
        "deploy": { "update_config": { "failure_action": "rollback" } },
    });
    let content = json!({
        "version": "3.8", "services": { "web": web },
        "secrets": { "key": { "file": "good" } }, "networks": { "host": { "external": true } },
    });
    std::fs::write(&stack, content.to_string()).unwrap();
    let key = file(dir.path(), "good");
    let deploy = || swarm.run(&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"]);
    deploy().ok();

    std::fs::write(&key, "good too").unwrap();
    swarm.run(&["secret", "rotate", "app_key", &key, "--erase-old", "--yes"]).ok();
    let template = || swarm.docker(&["service", "inspect", "app_web", "--format", "{{json .Spec.TaskTemplate}}"]).ok();
    let before = template();
    deploy().ok();
    assert_eq!(template(), before);

    std::fs::write(&key, "bad").unwrap();
    deploy().refused(1, &["app_web is down while its only task restarts", "rolled back"]);
}

#[test]
fn a_name_that_a_stack_has_created_again_may_have_any_value() {
    let Some(swarm) = Swarm::or_skip("a stack that is removed and deployed again") else { return };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "ext", &file(dir.path(), "leaked")]).ok();
    let stack = dir.path().join("app.yml").display().to_string();
    std::fs::write(&stack, LEAKED).unwrap();
    let deploy = || swarm.docker(&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"]).ok();
    let run = |line: &str| swarm.run(&line.split(' ').collect::<Vec<_>>());
    deploy();
    run("secret rotate app_db --generate 8 --yes").ok();
    swarm.docker(&["service", "rm", "app_web"]).ok();
    swarm.docker(&["secret", "rm", "app_db"]).ok();
    deploy();

    assert!(run("why app_web app_db").out.contains("v3 was created again without wardroom"));
    run("secret prune app_db --keep 0 --yes").ok();
    swarm.docker(&["secret", "inspect", "app_db_v2"]).ok();
    assert!(run("secret revoke app_db@2 --yes").ok().contains("may have the same value"));
    run("secret prune app_db --keep 0 --yes").ok();
    let report = run("secret exposure app_db@2").ok();
    assert!(report.contains("(not closed)") && report.contains("rotate --erase-old app_db"), "{report}");
}

#[test]
fn no_stack_file_restores_a_revoked_secret() {
    let Some(swarm) = Swarm::or_skip("a revoked secret of a stack") else { return };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "ext", &file(dir.path(), "leaked")]).ok();
    let stack = dir.path().join("app.yml").display().to_string();
    let deploy = |definition: &str| {
        std::fs::write(&stack, LEAKED.replace("{file: leaked}", definition)).unwrap();
        swarm.docker(&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"])
    };
    let run = |line: &str| swarm.run(&line.split(' ').collect::<Vec<_>>());
    deploy("{file: leaked}").ok();
    run("secret revoke app_db --yes").ok();
    run("secret prune app_db --keep 0 --yes").ok();
    swarm.docker(&["stack", "rm", "app"]).ok();
    let names = || swarm.docker(&["secret", "ls", "--format", "{{.Name}}"]).ok();
    assert_eq!(names().split_whitespace().collect::<Vec<_>>(), ["APP_DB", "ext"]);
    deploy("{file: leaked}").refused(1, &["only updates to Labels"]);
    deploy("{external: true, name: app_db}").refused(1, &["secret not found"]);

    run(&format!("secret rotate app_db {} --yes", file(dir.path(), "new"))).ok();
    assert_eq!(names().split_whitespace().collect::<Vec<_>>(), ["app_db", "app_db_v2", "ext"]);
    deploy("{file: new}").ok();
}
