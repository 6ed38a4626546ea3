//! Tests that a group of commands is atomic.

use crate::command::Command;
use crate::model::ids::NodeId;
use crate::model::node::Availability;
use crate::testing::{Script, expect, rotate};

#[test]
fn a_group_of_changes_is_applied_completely_or_not_at_all() {
    let drain = || Command::SetAvailability { node: NodeId::new("n1"), availability: Availability::Drain };
    let mut script = Script::with_web(&["db"]);
    let refused = Command::All(vec![drain(), rotate("db", 2), rotate("no", 3)]);
    expect(&script.play(refused), "NotFound: secret s-no not found");
    let nested = Command::All(vec![drain(), Command::All(Vec::new())]);
    expect(&script.play(nested), "Conflict: a group of changes cannot contain another group; propose one flat list");
    expect(&script.play(Command::All(vec![drain(), drain()])), "node n1\nnode.availability ember [ok] active -> drain");
}
