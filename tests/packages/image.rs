//! Builds the image with the recipe, and uses it as a CI job, a sidecar, an init container and a manager.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use harness::engine::{busybox_image, image_or_skip};
use harness::process::{CommandOutput, Demo};
use harness::skip::skipped;
use harness::until::until;

use super::{ASSETS, copy_libraries, found, run};
use crate::binary;
use crate::docs::recipes;

const VALUE: &str = "image-canary-7a03";

fn docker(arguments: &[&str]) -> CommandOutput {
    Command::new("docker").args(arguments).stdin(Stdio::null()).output().unwrap().into()
}

/// An image and a container of this test. Removed on drop.
struct Removed(String);

impl Drop for Removed {
    fn drop(&mut self) {
        docker(&["rm", "--force", "--volumes", &self.0]);
        docker(&["image", "rm", "--force", &self.0, &format!("{}-base", self.0)]);
    }
}

/// Follows the steps in the sample stack, with these images.
fn deploy_sidecar(demo: &Demo, folder: &Path, image: &str, busybox: &str) {
    let sample = fs::read_to_string(format!("{ASSETS}/compose/sidecar.yml")).unwrap();
    let own = [("wardroom", image), ("busybox", busybox)].iter().fold(sample.clone(), |text, (named, own)| {
        text.replace(&format!("image: {named}"), &format!("stop_signal: SIGKILL\n    image: {own}"))
    });
    fs::write(folder.join("sidecar.yml"), own).unwrap();
    let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    for step in sample.lines().filter_map(|line| line.strip_prefix("#   ")) {
        let mut shell = Command::new("sh");
        shell.args(["-c", step]).current_dir(folder).env("PATH", &path).env("WARDROOM_HOST", demo.host());
        run(&mut shell);
    }
    until("the program has read its file", || {
        demo.run(&["service", "logs", "shop_app"]).out.contains("password=").then_some(())
    });
    let show = ["run", "--rm", "--volume", "shop_config:/config:ro", busybox, "cat", "/config/app.conf"];
    let before = docker(&show).ok();
    demo.run(&["secret", "rotate", "db_password", "--generate", "32", "--yes", "--detach"]).ok();
    until("the file has the new value", || (docker(&show).ok() != before).then_some(()));
    demo.run(&["stack", "rm", "shop"]).ok();
    until("the volume is free", || (docker(&["volume", "rm", "shop_config"]).code == 0).then_some(()));
}

#[test]
fn a_job_a_sidecar_and_a_manager_run_in_a_container() {
    const NAME: &str = "a_job_a_sidecar_and_a_manager_run_in_a_container";
    let Some(busybox) = image_or_skip(NAME) else { return };
    if found("strip").is_none() {
        return skipped(NAME, "packages", "strip");
    }
    let removed = Removed(format!("wardroom-packages-{}", std::process::id()));
    let name = removed.0.as_str();
    let base = format!("{}-base", removed.0);
    // The tests' program is not static, so it needs a base with its libraries.
    assert!(busybox_image(&base, |root| copy_libraries(&binary(), root)));
    let context = tempfile::tempdir().unwrap();
    run(Command::new("strip").arg("-o").arg(context.path().join("wardroom")).arg(binary()));
    fs::copy("/etc/ssl/certs/ca-certificates.crt", context.path().join("ca-certificates.crt")).unwrap();
    let recipe = format!("{ASSETS}/packages/Dockerfile");
    let folder = context.path().display().to_string();
    docker(&["build", "--tag", name, "--build-arg", &format!("BASE={base}"), "--file", &recipe, &folder]).ok();

    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "prod.db", "-"], VALUE.as_bytes()).ok();
    let token = demo.run(&["operator", "add", "ci", "--role", "runner", "--secret", "prod.*"]).ok();
    let migrate = context.path().join("migrate");
    fs::write(&migrate, "#!/bin/sh\nexec cat $WARDROOM_SECRETS_DIR/prod.db\n").unwrap();
    run(Command::new("chmod").arg("755").arg(&migrate));
    let mount = format!("{folder}:/job");
    let job = Command::new("docker")
        .args(["run", "--rm", "--network", "host", "--volume", &mount, "--workdir", "/job", "--env", "WARDROOM_TOKEN"])
        .args([name, "run", "--secret", "prod.db", "--", "./migrate"])
        .env("WARDROOM_TOKEN", token.trim())
        .output();
    assert_eq!(CommandOutput::from(job.unwrap()).ok(), VALUE);
    deploy_sidecar(&demo, context.path(), name, busybox);
    recipes::an_init_container_goes_first(&demo, name, busybox);

    let options = ["--read-only", "--tmpfs", "/run", "--cap-drop", "ALL", "--cap-add", "IPC_LOCK", "--network", "none"];
    let state = ["--volume", "/var/lib/wardroom"];
    docker(&[&["run", "--detach", "--name", name][..], &options, &state, &[name, "daemon"]].concat()).ok();
    let manager =
        |line: &str| docker(&[&["exec", name, "wardroom"], &line.split(' ').collect::<Vec<_>>()[..]].concat());
    until("the daemon answers", || (manager("swarm info").code == 0).then_some(()));
    manager("swarm init --advertise-addr 127.0.0.1 --availability drain").ok();
    manager("secret create db --generate 32").ok();
    docker(&["restart", name]).ok();
    until("the manager has its state", || manager("secret ls").out.contains("db").then_some(()));
}
