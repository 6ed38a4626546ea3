//! Runs the manual's example of a template in a container, and searches the worker's files for the value.

use std::path::Path;

use harness::canary::Canary;
use harness::engine::image_or_skip;
use harness::process::Demo;
use harness::skip::root_or_skip;

use crate::binary;
use crate::containers::docker;

const FIRST: &str = "canary-of-templates-71c2";
const SECOND: &str = "other-template-canary-e05b";

#[test]
fn no_file_has_the_input_of_a_template_after_its_rotation_or_revoke() {
    const TEST: &str = "no_file_has_the_input_of_a_template_after_its_rotation_or_revoke";
    let Some(image) = root_or_skip(TEST).then(|| image_or_skip(TEST)).flatten() else {
        return;
    };
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db_password", "-"], FIRST.as_bytes()).ok();
    let template = br#"postgres://app:{{secret "db_password"}}@db/shop"#;
    demo.feed(&["secret", "create", "--template-driver", "golang", "db_url", "-"], template).ok();
    let options = "--secret db_password --secret db_url --update-monitor 1s --stop-grace-period 0s";
    let create = format!("service create --name app --constraint node.hostname==worker-1 {options} {image} sh -c");
    let script = "cp /run/secrets/db_url /dev/null; exec sleep 1000";
    demo.run(&create.split(' ').chain([script]).collect::<Vec<_>>()).ok();

    let task = || {
        let tasks = demo.line("service ps app --format json").json();
        tasks.as_array().unwrap().iter().find(|task| task["state"] == "running").unwrap().clone()
    };
    let in_container = |script: &str| {
        let label = format!("label=com.docker.swarm.task.id={}", task()["id"].as_str().unwrap());
        docker(&["exec", &docker(&["ps", "--quiet", "--filter", &label]), "sh", "-c", script])
    };
    let first = task();
    let worker = Path::new(first["secrets_dir"].as_str().unwrap()).ancestors().nth(2).unwrap();
    let files_with = |value: &str| Canary::new(value.as_bytes()).found_below(worker);
    assert_eq!(files_with(FIRST).len(), 2, "the search finds the secret and the template");

    demo.feed(&["secret", "rotate", "db_password", "-", "--erase-old", "--yes"], SECOND.as_bytes()).ok();
    assert_eq!(files_with(FIRST), [""; 0]);
    assert_ne!(task()["id"], first["id"], "the program had read the old value in the template");
    assert_eq!(in_container("cat /run/secrets/db_url"), format!("postgres://app:{SECOND}@db/shop"));

    assert!(demo.line("secret revoke db_password --yes").ok().contains("no task has a file with it"));
    assert_eq!(files_with(SECOND), [""; 0]);
    assert_eq!(in_container("grep -rl postgres /run/secrets/ || true"), "");
    demo.line("service rm app").ok();
}
