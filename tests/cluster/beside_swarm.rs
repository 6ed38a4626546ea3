//! Runs a cluster on machines where a real Docker Swarm has port 2377.

use harness::own_engine::{OwnEngine, own_engine_or_skip};
use harness::process::CommandOutput;
use harness::skip;
use harness::until::until;

use super::namespaces::Machines;

#[test]
fn a_cluster_runs_beside_a_docker_swarm() {
    const NAME: &str = "a cluster beside a Docker Swarm";
    if !own_engine_or_skip(NAME) {
        return;
    }
    let mut machines = Machines::alone(&["m1", "w1"]);
    let mut engines = [0, 1].map(|number| {
        let dir = machines.dir.path().join(format!("engine{number}"));
        OwnEngine::start(dir, machines.namespaces.host(number).clone())
    });
    if let Err(error) = engines.iter_mut().try_for_each(OwnEngine::answers) {
        return skip::skipped(NAME, "docker", &format!("a Docker Engine that starts ({error})"));
    }
    engines[0].enter_swarm("init", &[]);
    let dockers_token = engines[0].docker(&["swarm", "join-token", "-q", "manager"]);
    let (m1, w1) = (machines.named("m1"), machines.named("w1"));

    let engine = format!("unix://{}", engines[0].socket().display());
    let checks = CommandOutput::from(m1.command(&["doctor"]).env("DOCKER_HOST", engine).output().unwrap()).out;
    assert!(checks.contains("this machine's Docker Swarm") && checks.contains("2378"), "{checks}");
    m1.run(&["swarm", "init", "--advertise-addr", "10.77.0.1:2377"]).refused(2, &["2377 is in use", "--listen-addr"]);
    let output = m1.run(&["swarm", "init", "--advertise-addr", "10.77.0.1"]);
    assert_eq!(output.err, "note: port 2377 is in use, so this node uses port 2378\n");
    assert!(output.ok().contains(" 10.77.0.1:2378\n"));

    let token = machines.token("worker");
    let join = |token: &str, to| w1.run(&["swarm", "join", "--token", token, to]);
    join(&token, "10.77.0.1").refused(7, &["this address belongs to a Docker Swarm"]);
    join(&dockers_token, "10.77.0.1:2377").refused(7, &["this address belongs to a Docker Swarm"]);
    join(&dockers_token, "10.77.0.1:2378").refused(7, &["A Docker Swarm token looks the same"]);
    let output = join(&token, "10.77.0.1:2378");
    assert_eq!((output.code, output.err.as_str()), (0, ""));

    // Docker takes the worker's port only after it has joined.
    engines[1].enter_swarm("join", &["--token", &dockers_token, "10.77.0.1"]);
    m1.run(&["node", "promote", "w1"]).ok();
    machines.wait_node("w1", |node| node["manager_status"] == "reachable");

    for engine in &mut engines {
        engine.end();
    }
    for daemon in &mut machines.all {
        daemon.stop();
        daemon.start();
    }
    machines.leader();
    for (daemon, host) in machines.all.iter().zip(["10.77.0.1", "10.77.0.2"]) {
        assert!(daemon.run(&["swarm", "info"]).ok().contains(&format!("{host}:2378")));
    }
    // The Swarm finds its port free, although wardroom has started first.
    engines.iter_mut().for_each(OwnEngine::restart);
    until("the Swarm has a leader again", || engines[0].ask(&["node", "ls"]).ok());
}
