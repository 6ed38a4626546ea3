//! Checks how a daemon stops a container that it cannot adopt after a crash.

use harness::daemon::Daemon;
use harness::engine::image_or_skip;
use harness::until::until;
use wardroom_agent::executor::LocalEngine;

use crate::binary;

#[test]
fn a_container_with_a_lease_loses_its_files_and_then_gets_its_grace_period() {
    let Some(image) = image_or_skip("the grace period after a crash") else { return };
    let dir = tempfile::tempdir().unwrap();
    let shared = tempfile::tempdir().unwrap();
    let mut daemon =
        Daemon::with_engine(&binary(), dir.path(), "m1", LocalEngine::from_environment().socket().unwrap());
    daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
    daemon.run(&["secret", "create", "db", "--generate", "20"]).ok();
    daemon.run(&["secret", "update", "--lease", "1h", "db"]).ok();
    // It takes longer to stop than the default grace period allows.
    let program =
        "trap 'test -s /run/secrets/db || echo erased >> /log/events; sleep 11; echo stopped >> /log/events; exit' USR1
        echo started >> /log/events; while :; do sleep 1 & wait; done";
    let mount = format!("type=bind,source={},target=/log", shared.path().display());
    let name = format!("{image}-leased");
    let stop = ["--stop-signal", "USR1", "--stop-grace-period", "1m"];
    let create = ["service", "create", "--detach", "--name", &name, "--secret", "db", "--mount", &mount];
    daemon.run(&[&create[..], &stop, &[image, "sh", "-c", program]].concat()).ok();
    let events = |count: usize| {
        let text = std::fs::read_to_string(shared.path().join("events")).unwrap_or_default();
        (text.lines().count() >= count).then_some(text)
    };
    until("the container runs", || events(1));

    daemon.kill();
    daemon.start();
    assert_eq!(until("its successor runs", || events(4)), "started\nerased\nstopped\nstarted\n");
    super::docker(&["kill", &super::docker(&["ps", "--quiet", "--filter", &format!("label=wardroom.service={name}")])]);
}
