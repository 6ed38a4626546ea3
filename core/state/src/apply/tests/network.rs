//! Tests how users create and remove networks.

use crate::command::Command;
use crate::model::service::{Executor, RunSpec};
use crate::testing::{Script, expect, service_id, spec, update};

fn network(name: &str) -> Command {
    Command::CreateNetwork { name: name.into(), settings: vec![1, 2] }
}

fn remove(name: &str) -> Command {
    Command::RemoveNetwork { name: name.into() }
}

#[test]
fn a_network_exists_until_it_is_removed() {
    let mut script = Script::with_web(&["db"]).upgraded(5);
    expect(&script.play(network("edge")), "cluster\nnetwork.create edge [ok]");
    assert_eq!(script.state.networks()["edge"].settings, [1, 2]);
    expect(&script.play(network("edge")), "AlreadyExists: network edge already exists");
    expect(
        &script.play(network("host")),
        "Invalid: invalid network: host is a predefined Docker network; choose another name",
    );
    expect(&script.play(network("a b")), "Invalid: invalid network: 'a b' is not a network name");

    let mut proxy = spec("web", &[]);
    proxy.run = RunSpec {
        executor: Executor::Container,
        image: "proxy".into(),
        networks: vec!["edge".into()],
        ..RunSpec::default()
    };
    script.play(update("web", proxy));
    expect(&script.play(remove("edge")), "Precondition: network edge is in use by service web");
    script.play(Command::RemoveService { id: service_id("web") });
    expect(&script.play(remove("edge")), "cluster\nnetwork.rm edge [ok]");
    expect(&script.play(remove("edge")), "NotFound: network edge not found");
}

#[test]
fn a_refused_group_creates_and_removes_no_network() {
    let mut script = Script::with_web(&["db"]).upgraded(5);
    script.play(network("edge"));
    let group = |last: &str| {
        let allow = Command::AllowOperatorsOnManagers { allowed: true };
        Command::All(vec![network("back"), remove("edge"), allow, remove(last)])
    };
    // The script checks that a refusal changes nothing.
    expect(&script.play(group("none")), "NotFound: network none not found");
    script.play(group("back"));
    assert!(script.state.networks().is_empty() && script.state.operators_on_managers());
}
