//! Tests how the format is raised, and which settings an upgraded cluster gets.

use crate::command::Command;
use crate::model::ids::OperatorId;
use crate::model::node::Certificate;
use crate::model::operator::{Operator, OperatorRole};
use crate::testing::{Script, expect};

#[test]
fn the_format_can_be_raised_only_once() {
    let mut script = Script::of_format_3(&["db"]);
    assert_eq!((script.state.format(), script.state.encode()[0]), (3, 3));
    let raise = Command::RaiseFormat { format: 4 };
    expect(&script.play(raise.clone()), "cluster\ncluster.upgrade demo [ok] format 3 -> 4, understood by 1 manager");
    assert_eq!((script.state.format(), script.state.encode()[0]), (4, 4));
    expect(&script.play(raise), "");
}

#[test]
fn operators_keep_their_access_to_managers_only_in_a_cluster_that_has_them_already() {
    let allow = |allowed| Command::AllowOperatorsOnManagers { allowed };
    let mut fresh = Script::new();
    assert!(fresh.state.operators_on_managers(), "an earlier format has no restriction");
    expect(&fresh.play(Command::RaiseFormat { format: 5 }), "cluster");
    assert!(!fresh.state.operators_on_managers());
    expect(&fresh.play(allow(false)), "");
    expect(&fresh.play(allow(true)), "cluster\ncluster.update demo [ok] operators' programs on managers allowed");
    assert!(fresh.state.operators_on_managers());

    for (role, is_allowed) in [(OperatorRole::Operator, true), (OperatorRole::Viewer, false)] {
        let mut running = Script::new();
        let operator = Operator {
            id: OperatorId::new("o1"),
            name: "ci".into(),
            role,
            certificate: Certificate::default(),
            created_at_ms: 0,
            created_by: String::new(),
            version_index: 0,
        };
        running.play(Command::AddOperator { operator });
        running.play(Command::RaiseFormat { format: 5 });
        assert_eq!(running.state.operators_on_managers(), is_allowed, "{role:?}");
    }
}
