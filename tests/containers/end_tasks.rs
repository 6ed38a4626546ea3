//! Checks that `wardroom daemon --end-tasks` stops the containers of a crashed daemon without its environment.

use harness::daemon::Daemon;
use harness::engine::image_or_skip;
use harness::process::CommandOutput;
use harness::until::until;
use wardroom_agent::executor::LocalEngine;

use super::docker;
use crate::binary;

#[test]
fn the_containers_are_stopped_on_the_engine_of_the_daemon() {
    let Some(image) = image_or_skip("the engine of --end-tasks") else { return };
    let dir = tempfile::tempdir().unwrap();
    let engine = LocalEngine::from_environment().socket().unwrap();
    let mut daemon = Daemon::with_engine(&binary(), dir.path(), "m1", engine);
    daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
    let name = format!("{image}-left");
    daemon.run(&["service", "create", "--detach", "--name", &name, "--init", image, "sleep", "1000"]).ok();
    let of_service = format!("label=wardroom.service={name}");
    until("the container runs", || (!docker(&["ps", "--quiet", "--filter", &of_service]).is_empty()).then_some(()));
    daemon.kill();

    let mut end = daemon.command(&["daemon", "--end-tasks", "--state-dir"]);
    end.arg(&daemon.state_dir).arg("--socket").arg(&daemon.socket);
    end.env("DOCKER_HOST", dir.path().join("other.sock"));
    CommandOutput::from(end.output().unwrap()).ok();
    assert_eq!(docker(&["ps", "--all", "--quiet", "--filter", &of_service]), "");
}
