//! Tests that a restored cluster changes nothing at other systems while the old cluster may still run.

use crate::command::{Command, CreateSecret};
use crate::model::node::{Node, Role};
use crate::model::secret::Schedule;
use crate::testing::{Script, admit, create, desire_role, expect, joiner};

fn credentials(from: &str) -> Schedule {
    Schedule::Follow { from: from.into(), every_ms: 0 }
}

#[test]
fn a_restored_cluster_changes_nothing_outside_until_the_old_one_is_gone() {
    let mut script = Script::with_web(&["db"]).upgraded(5);
    let Command::CreateSecret(CreateSecret { id, version, template, .. }) = create("ca") else {
        unreachable!("a creation")
    };
    script.play(Command::CreateSecret(CreateSecret {
        name: "source/ca".into(),
        labels: [("kind".to_owned(), "certificate".to_owned())].into(),
        max_age_ms: 0,
        schedule: None,
        id,
        version,
        template,
    }));
    assert_eq!(script.state.outside_held_since_ms(), None);
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    let since_ms = Some(script.state.at_ms());
    assert_eq!(script.state.outside_held_since_ms(), since_ms);
    let held = |schedule: Schedule| script.state.schedule_suspended_since_ms(&schedule);
    assert_eq!((held(credentials("pg:app")), held(Schedule::Hook("rotate".into()))), (since_ms, since_ms));
    assert_eq!(held(credentials("CA:web.example.org")), None, "a certificate changes nothing outside");
    assert_eq!(held(Schedule::Follow { from: "vault:kv/app".into(), every_ms: 1_000 }), None);
    expect(&script.play(Command::ConfirmOldClusterGone), "cluster\ncluster.update demo [ok] the old cluster is gone");
    assert_eq!(script.state.outside_held_since_ms(), None);
    expect(&script.play(Command::ConfirmOldClusterGone), "");
}

#[test]
fn a_restored_state_of_an_earlier_format_waits_too() {
    let mut script = Script::new();
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    let since_ms = script.state.outside_held_since_ms();
    assert_eq!(since_ms, Some(script.state.at_ms()));
    script.play(create("db"));
    script.play(Command::RaiseFormat { format: 5 });
    assert_eq!(script.state.outside_held_since_ms(), since_ms);
}

#[test]
fn a_forced_cluster_waits_only_if_the_other_managers_can_have_a_quorum() {
    for (others, waits) in [(0, false), (1, false), (2, true)] {
        let mut script = Script::with_web(&["db"]).upgraded(5);
        for number in 0..others {
            let id = format!("m{}", number + 2);
            script.play(admit(&joiner(&id, &id, number + 7), 2));
        }
        let (id, survivor) = script.state.nodes().iter().find(|(_, node)| node.role == Role::Manager).unwrap();
        assert_eq!(id.as_str(), "m1");
        let survivor = Node { certificate: joiner("m1", "harbour", 1).certificate, ..survivor.clone() };
        script.play(Command::ForceNewCluster { node: survivor });
        assert_eq!(script.state.outside_held_since_ms().is_some(), waits, "{others} others");
    }
    // A node that was about to be promoted counts, because it may have been a voter already.
    let mut script = Script::with_web(&["db"]).upgraded(5);
    script.play(admit(&joiner("m2", "onyx", 7), 2));
    script.play(desire_role("n1", Role::Manager, 8));
    let survivor = script.state.nodes()[&crate::model::ids::NodeId::new("m1")].clone();
    script.play(Command::ForceNewCluster { node: survivor });
    assert!(script.state.outside_held_since_ms().is_some());
}
