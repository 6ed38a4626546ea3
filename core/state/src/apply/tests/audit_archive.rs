//! Tests that operators' changes are archived when they drop out of the newest audit records.

use crate::command::{Actor, Command, Proposal};
use crate::model::audit::AUDIT_KEPT;
use crate::testing::{Script, create};

#[test]
fn changes_by_operators_outlive_the_other_records() {
    let mut state = Script::with_web(&["db"]).upgraded(5).state;
    let first = state.audit().next().unwrap();
    let mut apply = |name: &str, command: Command| {
        let actor = Actor { name: name.into(), from: "local".into() };
        state.apply(state.index() + 1, &Proposal { at_ms: 5_000, actor, command }).map(drop)
    };
    let noise = || Command::NoteAccess { action: "x".into(), object: String::new(), detail: String::new() };
    apply("operator:ada", create("key")).unwrap();
    apply("nobody", Command::NoteRefusal { method: "List".into(), reason: String::new() }).unwrap();
    for _ in 0..AUDIT_KEPT {
        apply("worker:n1", noise()).unwrap();
    }
    // A refused group of changes deletes no record.
    let refused = Command::All(vec![noise(), noise(), Command::RemoveNetwork { name: "none".into() }]);
    assert!(apply("worker:n1", refused).is_err());
    assert_eq!(state.invariant_violations(), Vec::<String>::new());
    let earlier = &state.earlier_changes().records;
    let last = earlier.iter().next_back().unwrap();
    assert_eq!((earlier.get(0), &*last.action, &*last.object), (Some(first), "secret.create", "key"));
    assert!(earlier.iter().all(|record| record.actor != "worker:n1" && record.outcome == "ok"));
    assert_eq!(crate::store::State::decode(&state.encode()).as_ref(), Ok(&state));
}
