//! Checks how a daemon stops a container that it cannot adopt after a crash.

use harness::daemon::Daemon;
use harness::engine::busybox_image_with;
use harness::netns::Namespaces;
use harness::own_engine::{OwnEngine, own_engine_or_skip};
use harness::skip::skipped;
use harness::until::until;

use crate::binary;

#[test]
fn a_container_with_a_lease_loses_its_files_and_then_gets_its_grace_period() {
    const NAME: &str = "the grace period after a crash";
    if !own_engine_or_skip(NAME) {
        return;
    }
    let (dir, shared) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    // On a shared engine, any worker that starts while this daemon is down would remove its container.
    let network = Namespaces::new(1);
    let mut engine = OwnEngine::start(dir.path().join("engine"), network.host(0).clone());
    if engine.answers().is_err() || !busybox_image_with(engine.client(), "leased", |_| {}) {
        return skipped(NAME, "docker", "a Docker Engine that starts, and a static busybox");
    }
    let mut daemon = Daemon::beside(&binary(), dir.path(), "m1", &engine);
    daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
    daemon.run(&["secret", "create", "db", "--generate", "20"]).ok();
    daemon.run(&["secret", "update", "--lease", "1h", "db"]).ok();
    // It takes longer to stop than the default grace period allows.
    let program =
        "trap 'test -s /run/secrets/db || echo erased >> /log/events; sleep 11; echo stopped >> /log/events; exit' USR1
        echo started >> /log/events; while :; do sleep 1 & wait; done";
    let mount = format!("type=bind,source={},target=/log", shared.path().display());
    let stop = ["--stop-signal", "USR1", "--stop-grace-period", "1m"];
    let create = ["service", "create", "--detach", "--name", "leased", "--secret", "db", "--mount", &mount];
    daemon.run(&[&create[..], &stop, &["leased", "sh", "-c", program]].concat()).ok();
    let events = |count: usize| {
        let text = std::fs::read_to_string(shared.path().join("events")).unwrap_or_default();
        (text.lines().count() >= count).then_some(text)
    };
    until("the container runs", || events(1));

    daemon.kill();
    daemon.start();
    assert_eq!(until("its successor runs", || events(4)), "started\nerased\nstopped\nstarted\n");
    // A container's program can start before the engine lists it as running.
    let id = until("the engine lists it", || Some(engine.docker(&["ps", "--quiet"])).filter(|id| !id.is_empty()));
    engine.docker(&["kill", &id]);
}
