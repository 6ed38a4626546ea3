//! Gives secrets to each kind of reader on an installed machine: commands, processes, containers, a systemd service and
//! a Compose project.

use harness::until::until;

use crate::machine::Machine;
use crate::manual::Manual;

const COMPOSE: &str = "docker-compose -f /srv/shop/compose.yaml";
const FIND_CONTAINER: &str = "$(docker ps --quiet --filter label=wardroom.service=container)";

/// `run`, `render` and `build`, as root and as a member of the group.
pub(crate) fn use_commands(m1: &Machine) {
    m1.ok("printf Zq8vT2mB | wardroom secret create pw -; useradd --create-home --groups wardroom ada");
    m1.write("/srv/template", "pw={{ secret \"pw\" }}");
    for user in ["root", "ada"] {
        let read = format!("sudo -u {user} wardroom run --secret pw -- sh -c 'cat $WARDROOM_SECRETS_DIR/pw'");
        assert_eq!(m1.ok(&read), "Zq8vT2mB");
        let render =
            format!("sudo -u {user} wardroom render /srv/template:/dev/shm/out; cat /dev/shm/out; rm /dev/shm/out");
        assert_eq!(m1.ok(&render), "pw=Zq8vT2mB");
    }
    assert_eq!(m1.ok("wardroom run --secret pw --image shop -- cat /run/secrets/pw"), "Zq8vT2mB");
    m1.write("/srv/build/Dockerfile", "FROM shop\nRUN --mount=type=secret,id=pw test -s /run/secrets/pw\n");
    m1.ok("DOCKER_BUILDKIT=1 wardroom build --secret pw -- docker build --network none /srv/build");

    let create = "wardroom service create --update-monitor 1s --constraint node.hostname==m1 --secret pw";
    m1.ok(&format!("{create} --name never -- sleep 999; cat /run/wardroom/secrets/*/*/secrets/pw"));
    // Reads are recorded in their order.
    m1.ok(&format!("{create} --name once -- sh -c 'cat /run/secrets/pw; exec sleep 999'"));
    wait_for_read(m1, "pw", "once.1");
    assert_eq!(has_read(m1, "pw", "never.1"), Some(false), "an administrator has read the file, not the program");
    m1.ok("wardroom service rm never once; wardroom secret rm pw");
}

/// `None` if that is not known.
fn has_read(m1: &Machine, secret: &str, task: &str) -> Option<bool> {
    let holders = m1.run(&format!("wardroom secret holders {secret} --format json")).json();
    holders.as_array()?.iter().find(|holder| holder["task"] == task)?["read"].as_bool()
}

fn wait_for_read(m1: &Machine, secret: &str, task: &str) {
    until(&format!("{task} has read {secret}"), || has_read(m1, secret, task)?.then_some(()));
}

/// A process of another user and a container, both on `w1`.
pub(crate) fn start_tasks(m1: &Machine, w1: &Machine) {
    let create = "wardroom service create --update-monitor 2s --constraint node.hostname==w1 --secret session_key";
    m1.ok("wardroom secret create session_key --generate 32");
    m1.ok(&format!("{create} --name process --user nobody -- sh -c 'id -un; exec app'"));
    w1.ok("docker network create of-the-engine");
    m1.ok(&format!("{create} --name container --network of-the-engine --no-resolve-image shop"));
    assert!(m1.ok("wardroom service logs process").contains("nobody"));
    wait_for_read(m1, "session_key", "process.1");
    wait_for_read(m1, "session_key", "container.1");
}

/// Returns the page, whose examples of a rotation and a revoke are still to be followed.
pub(crate) fn start_recipes(m1: &Machine) -> Manual {
    let page = Manual::open("machines");
    for example in ["/etc/systemd", "systemctl enable app", "/srv/shop", "wardroom secret create shop_key"] {
        page.follow(m1, example);
    }
    assert!(m1.ok("wardroom why app app_key").contains("/run/wardroom/files/app/session_key"));
    m1.run("sudo -u nobody cat /run/wardroom/files/app/session_key").refused(1, &["Permission denied"]);
    page
}

pub(crate) fn rotate(m1: &Machine, w1: &Machine, recipes: &Manual) {
    all_have_the_current_value(m1, w1);
    m1.ok("wardroom secret rotate session_key --generate 32 --yes");
    recipes.follow(m1, "wardroom secret rotate app_key");
    recipes.follow(m1, "wardroom secret rotate shop_key");
    all_have_the_current_value(m1, w1);
    m1.ok("wardroom service update --force --update-order start-first app; wardroom service update --force shop");
    all_have_the_current_value(m1, w1);
}

/// A unit that takes longer to refuse a value than the service's monitor time, and a unit that does not exist.
pub(crate) fn failed_restarts_are_failures(m1: &Machine) {
    let unit = "[Service]\nType=oneshot\nRemainAfterExit=yes\nLoadCredential=pw:/run/wardroom/files/slow/pw\n\
                ExecStart=sh -c 'grep -q good %d/pw || { sleep 4; exit 1; }'\n";
    m1.write("/etc/systemd/system/slow.service", unit);
    let create =
        "wardroom service create --update-monitor 1s --executor files --constraint node.hostname==m1 --secret pw";
    m1.ok(&format!("printf good | wardroom secret create pw -; {create} --name slow --restart-unit slow"));
    m1.run("printf bad | wardroom secret rotate pw - --erase-old --yes").refused(1, &["rolled back"]);
    m1.wait_until("systemctl is-active slow");
    m1.run(&format!("{create} --name typo --restart-unit sloe")).refused(1, &["sloe.service not found"]);
    let revoked = m1.ok("wardroom secret revoke pw --yes 2>&1");
    assert!(revoked.ends_with("no task has a file with it"), "a stopped unit is no reader: {revoked}");
    m1.ok("wardroom service rm slow typo; wardroom secret rm pw");
}

/// Waits until every program runs, and has printed the digest of its secret's current value at its last start.
pub(crate) fn all_have_the_current_value(m1: &Machine, w1: &Machine) {
    m1.wait_until("wardroom run --secret session_key -- true");
    let programs = [
        ("session_key", "wardroom service logs --tail 1 process".to_owned()),
        ("session_key", "wardroom service logs --tail 1 container".to_owned()),
        ("app_key", "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID app)".to_owned()),
        ("shop_key", format!("{COMPOSE} exec -T web cat /run/secrets/session_key >/dev/null && {COMPOSE} logs")),
    ];
    for (secret, output) in programs {
        let digest = m1.ok(&format!("wardroom run --secret {secret} -- sha256sum /run/secrets/{secret} | cut -c 1-64"));
        m1.wait_until(&format!("{output} | grep {digest}"));
    }
    m1.wait_until("systemctl is-active app");
    w1.wait_until(&format!("docker exec {FIND_CONTAINER} cat /run/secrets/session_key"));
}

/// Looks for each value right after its revoke has returned, without any wait.
pub(crate) fn revoke(m1: &Machine, w1: &Machine, recipes: Manual) {
    // Finds a value in every place where a machine keeps files in memory, the mounts of units and containers included.
    let search = |secret: &str| {
        format!(
            "grep -RlsF -f {secret}.value /run/wardroom /proc/*/root/run/secrets /proc/*/root/run/credentials || true"
        )
    };
    let save =
        |secret: &str| m1.ok(&format!("wardroom run --secret {secret} -- cat /run/secrets/{secret} > {secret}.value"));
    for (secret, seen_at) in [("app_key", "/root/run/credentials/"), ("shop_key", "/root/run/secrets/")] {
        save(secret);
        assert!(m1.ok(&search(secret)).contains(seen_at), "the search finds {secret} before its revoke");
        recipes.follow(m1, &format!("wardroom secret revoke {secret}"));
        assert_eq!(m1.ok(&search(secret)), "", "{secret}");
    }
    m1.wait_until("! docker ps | grep shop.web");
    m1.run("docker start shop_web_1").refused(1, &["session_key"]);
    save("session_key");
    assert_ne!(w1.ok(&search("session_key")), "");
    m1.ok("wardroom secret revoke session_key --yes");
    assert_eq!(w1.ok(&search("session_key")), "");
    recipes.close();
    m1.ok("wardroom service rm app shop process container");
    m1.wait_until("test ! -L /run/wardroom/files/app && test ! -L /run/wardroom/files/shop");
    m1.ok(&format!("systemctl disable app; {COMPOSE} down"));
}
