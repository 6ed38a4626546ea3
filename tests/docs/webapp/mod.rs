//! Follows the web app guide in each of its three ways, with the real programs, and checks that no request fails.

mod client;
mod images;
mod site;

use std::process::{Command, Stdio};

use harness::process::{CommandOutput, STEAL};
use harness::skip::skipped;
use harness::until::until;
use serde_json::Value;

use client::Client;
use site::Site;

const ON_WARDROOM: &str = "Run it on wardroom";
const CLEAN_UP: &str = "Clean up";
const SERIAL: &str = "openssl x509 -noout -serial";

#[test]
fn no_request_fails_on_wardroom() {
    let Some(site) = Site::or_skip("webapp::no_request_fails_on_wardroom", 1) else { return };
    site.prepare();
    site.follow(ON_WARDROOM);
    let nginx = site.await_programs();
    roll_back(&site);
    rotate(&site);
    assert_eq!(site.await_programs(), nginx, "nginx was restarted");
    clean_up(&site, "wardroom stack rm");
}

#[test]
fn no_request_fails_with_compose() {
    const NAME: &str = "webapp::no_request_fails_with_compose";
    let works = |line: &&str| {
        // The guide is followed without the plugins in the user's home directory.
        let output = Command::new("sh").args(["-c", &format!("{line} version")]).env("HOME", "/nonexistent").output();
        output.unwrap().status.success()
    };
    let Some(compose) = ["docker compose", "docker-compose"].into_iter().find(works) else {
        return skipped(NAME, "compose", "Docker Compose");
    };
    let Some(mut site) = Site::or_skip(NAME, 1) else { return };
    site.replace("docker compose", compose);
    site.prepare();
    site.follow("Run it with Compose");
    let nginx = site.await_programs();
    rotate(&site);
    assert_eq!(site.await_programs(), nginx, "nginx was restarted");

    // A new task has a new directory, which the running container cannot see.
    site.ok("wardroom service update --force --update-monitor 500ms proxy");
    assert_ne!(site.await_programs(), nginx, "nginx has no certificate to reload");
    clean_up(&site, "docker compose down");
}

#[test]
fn no_request_fails_on_a_docker_swarm() {
    let Some(mut site) = Site::or_skip("webapp::no_request_fails_on_a_docker_swarm", 2) else { return };
    site.create_swarm();
    site.replace("shop.example:443:10.0.0.1", "shop.example:443:10.0.0.1,10.0.0.2");
    site.replace("ssh 10.0.0.2 docker", format!("docker --host {}", site.docker_host(1)));
    site.prepare();
    site.save_files(ON_WARDROOM);
    site.follow("Run it on a Docker Swarm");
    site.await_programs();
    rotate(&site);
    deploy_again(&site);
    clean_up(&site, "docker stack rm");
    assert_eq!(site.ok("docker secret ls --quiet"), "");
}

/// Rotates to an account that `PostgreSQL` accepts from wardroom, but not from a container.
fn roll_back(site: &Site) {
    let examples = Site::examples("Rotate");
    let client = Client::start(site, &examples[0]);
    let rules = "host shop shop_2 10.0.0.1/32 scram-sha-256\\nhost shop shop_2 all reject";
    site.ok(&format!("sed -i '1i {rules}' $PGDATA/pg_hba.conf; psql -c 'SELECT pg_reload_conf()'"));
    CommandOutput::from(site.shell(&examples[1]).output().unwrap()).refused(1, &["rolled back"]);
    client.await_responses("shop_1");
    site.ok("sed -i 1,2d $PGDATA/pg_hba.conf; psql -c 'SELECT pg_reload_conf()'");
}

fn rotate(site: &Site) {
    let [requests, credentials, accounts, certificate] = &Site::examples("Rotate")[..] else {
        panic!("the section has other examples than this test expects")
    };
    let client = Client::start(site, requests);
    client.await_responses("shop_1");

    site.ok(credentials);
    client.await_responses("shop_2");
    assert!(!site.ok(accounts).contains("Cannot login"), "there is time to go back");
    site.ok("wardroom secret update --retire-after 0 db_url");
    until("only the old account is disabled", || {
        let roles = site.ok(accounts);
        let mut disabled = roles.lines().filter(|role| role.contains("Cannot login"));
        (disabled.next()?.contains("shop_1") && disabled.next().is_none()).then_some(())
    });
    client.await_responses("shop_2");

    let printed = site.ok(certificate);
    let current = site.ok(&format!("wardroom run --secret web_tls -- sh -c '{SERIAL} <$WARDROOM_SECRETS_DIR/web_tls'"));
    assert!(printed.starts_with("serial=") && !printed.starts_with(&current), "{printed}");
    assert!(printed.ends_with(&current), "nginx does not serve the certificate with {current}:\n{printed}");
    for address in site.addresses() {
        assert_eq!(site.ok(&format!("echo | openssl s_client {address}:443 2>&1 | {SERIAL}")), current);
    }
    client.await_responses("shop_2");
    drill_leak(site);
    client.await_responses("shop_1");
    drop(client);

    site.follow("Rotate on a schedule");
}

fn deploy_again(site: &Site) {
    let [good, broken] = &Site::examples("Deploy again on a Docker Swarm")[..] else {
        panic!("the section has other examples than this test expects")
    };
    let client = Client::start(site, &Site::examples("Rotate")[0]);
    let app = |format: &str| site.ok(&format!("docker service inspect --format '{format}' shop_app"));
    site.ok(good);
    until("the deployment has ended", || app("{{json .UpdateStatus}}").contains("completed").then_some(()));
    client.await_responses("shop_1");
    assert!(app("{{json .Spec}}").contains(r#""SecretName":"db_url""#), "wardroom has corrected the deployment");

    site.ok(broken);
    client.await_responses("shop_2");
    assert_eq!(app("{{.Spec.TaskTemplate.ContainerSpec.Image}}"), "shop:2\n");
}

/// An intruder is logged in with the current credentials, and is out when the report says that the leak is closed.
fn drill_leak(site: &Site) {
    let url = site.ok(&format!("wardroom run --secret db_url -- sh -c '{STEAL}' db_url"));
    let login = format!("psql '{url}' -c");
    let mut intruder = site.shell(&format!("{login} 'SELECT pg_sleep(600)'")).stderr(Stdio::null()).spawn().unwrap();
    let sessions = || site.ok("psql -Atc \"SELECT count(*) FROM pg_stat_activity WHERE query ~ '^SELECT pg_sleep'\"");
    until("the intruder is logged in", || (sessions() == "1\n").then_some(()));
    let secrets: Value = serde_json::from_str(&site.ok("wardroom secret inspect db_url")).unwrap();
    let version = &secrets[0]["Current"];

    site.follow("Respond to a leak");
    let report = site.ok(&format!("wardroom secret exposure db_url@{version} --report -"));
    assert!(report.starts_with(&format!("# Leak of db_url v{version}: closed")), "{report}");
    assert_eq!(sessions(), "0\n");
    assert!(!intruder.wait().unwrap().success());
    assert!(!site.shell(&format!("{login} 'SELECT 1'")).output().unwrap().status.success());
}

/// Types the example that starts with `first`, and then the example that all three ways share.
fn clean_up(site: &Site, first: &str) {
    let examples = Site::examples(CLEAN_UP);
    let script = format!("set -e\n{}", examples.iter().find(|example| example.starts_with(first)).unwrap());
    // `docker stack rm` does not wait for the tasks before it removes their network, and then has to be repeated.
    let attempt = || Some(CommandOutput::from(site.shell(&script).output().unwrap()));
    until("the network is released", || attempt().filter(|result| !result.err.contains("is in use by task"))).ok();
    site.ok(examples.last().unwrap());
    for kind in ["secret", "service"] {
        assert_eq!(site.ok(&format!("wardroom {kind} ls --quiet")), "", "a {kind} is left");
    }
    assert_eq!(site.ok("psql -Atc \"SELECT rolname FROM pg_roles WHERE rolname ~ 'shop|wardroom'\""), "");
}
