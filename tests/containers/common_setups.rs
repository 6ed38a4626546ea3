//! Runs two setups that are common with Docker: a stack with its own network, and an image from a registry with a
//! login.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use harness::engine::image_or_skip;
use harness::ports::reserved_address;
use harness::process::Demo;
use harness::skip::{root_or_skip, skipped};
use harness::until::until;

use crate::binary;
use crate::containers::docker;

#[test]
fn services_of_a_stack_share_a_network_that_is_removed_with_them() {
    const TEST: &str = "services_of_a_stack_share_a_network_that_is_removed_with_them";
    let Some(image) = root_or_skip(TEST).then(|| image_or_skip(TEST)).flatten() else {
        return;
    };
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("shop.yml");
    let text = format!(
        r#"
services:
  db:
    image: {image}
    command: httpd -f -p 80 -h /srv
    networks: {{back: {{aliases: [database]}}}}
    configs: [{{source: page, target: /srv/index.html}}]
  web:
    image: {image}
    command: >-
      sh -c 'for name in db database tasks.db; do until wget -q -O - http://$$name/; do :; done; done;
      exec sleep 1000'
    depends_on: [db]
    networks: [back]
    deploy: {{resources: {{limits: {{memory: 64M}}}}}}
networks: {{back: {{driver: overlay, attachable: true}}}}
configs: {{page: {{content: "hello from db\n"}}}}
"#
    );
    std::fs::write(&file, text).unwrap();
    let stack = format!("wr{}", std::process::id());
    let network = format!("{stack}_back");
    let deploy = ["stack", "deploy", "--detach=false", "-c", file.to_str().unwrap(), &stack];
    demo.run(&deploy).ok();
    until("the page was served under each name", || {
        let logs = demo.run(&["service", "logs", "--raw", &format!("{stack}_web")]).out;
        (logs.matches("hello from db").count() == 3).then_some(())
    });
    assert_eq!(docker(&["network", "inspect", "-f", "{{.Driver}}", &network]), "bridge");
    demo.run(&["stack", "rm", &stack]).ok();
    until("the network is gone", || {
        let there = docker(&["network", "ls", "-q", "-f", &format!("name={network}")]);
        there.is_empty().then_some(())
    });
}

const USER: &str = "ada";
const PASSWORD: &str = "s3cret-pw";
/// The bcrypt hash of the password, for the registry.
const HASH: &str = "$2b$04$c/4QYJVpjkdWuUvTWP256Os7zqZQMumu6WZsOaWs0vCoR6oBp/Him";

/// A registry on this machine that accepts one user.
struct Registry {
    child: Child,
    host: String,
}

impl Registry {
    fn start(dir: &Path) -> Option<Self> {
        let address = reserved_address();
        let dir_text = dir.display();
        let config = format!(
            "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {dir_text}/data}}}}\nhttp: {{addr: '{address}'}}\n\
             auth: {{htpasswd: {{realm: test, path: {dir_text}/users}}}}\n"
        );
        std::fs::write(dir.join("users"), format!("{USER}:{HASH}\n")).unwrap();
        std::fs::write(dir.join("registry.yml"), config).unwrap();
        let login = STANDARD.encode(format!("{USER}:{PASSWORD}"));
        let logins = serde_json::json!({ "auths": { &address: { "auth": login } } });
        std::fs::write(dir.join("config.json"), logins.to_string()).unwrap();
        let child = Command::new("docker-registry")
            .args(["serve", dir.join("registry.yml").to_str().unwrap()])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;
        until("the registry listens", || std::net::TcpStream::connect(&address).ok().map(drop));
        Some(Self { child, host: address })
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn an_image_is_pulled_with_the_callers_login_and_by_its_digest() {
    const TEST: &str = "an_image_is_pulled_with_the_callers_login_and_by_its_digest";
    let Some(local) = root_or_skip(TEST).then(|| image_or_skip(TEST)).flatten() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let Some(registry) = Registry::start(dir.path()) else {
        return skipped(TEST, "registry", "the program docker-registry");
    };
    let image = format!("{}/web:1", registry.host);
    docker(&["tag", local, &image]);
    docker(&["--config", dir.path().to_str().unwrap(), "push", "-q", &image]);
    docker(&["rmi", &image]);

    let demo = Demo::empty(&binary());
    let create = ["service", "create", "--name", "pulled", &image, "sleep", "1000"];
    let nobody = dir.path().join("nobody");
    let output: harness::process::CommandOutput =
        demo.command(&create).env("DOCKER_CONFIG", nobody).output().unwrap().into();
    output.refused(1, &["cannot be pulled", "no basic auth credentials", "--with-registry-auth"]);
    let update = ["service", "update", "--with-registry-auth", "--image", &image, "pulled"];
    let output: harness::process::CommandOutput =
        demo.command(&update).env("DOCKER_CONFIG", dir.path()).output().unwrap().into();
    output.ok();
    let resolved = demo.run(&["service", "inspect", "-f", "{{.Spec.TaskTemplate.Image}}", "pulled"]).ok();
    assert!(resolved.starts_with(&format!("{image}@sha256:")), "{resolved}");
    demo.run(&["service", "rm", "pulled"]).ok();
    until("its container is gone", || {
        // Containers of other tests have the same image.
        let there = docker(&["ps", "-aq", "-f", "label=com.docker.swarm.service.name=pulled"]);
        there.is_empty().then_some(())
    });
    docker(&["rmi", resolved.trim()]);
}
