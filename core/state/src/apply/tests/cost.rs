//! Tests that the cost of a change depends on the change, not on the number of secrets.

use crate::command::{Actor, Command, Proposal, UpdateRetention};
use crate::model::secret::Schedule;
use crate::store::State;
use crate::store::indexes::UPDATE_CALL_COUNT;
use crate::testing::{Script, create, rotate, secret};

/// A state with that many secrets, of which only `db` has a retention time and a schedule.
fn state_with(secrets: usize) -> State {
    let mut state = Script::with_web(&["db"]).state;
    for number in 0..secrets {
        apply(&mut state, create(&format!("other{number}")));
    }
    let schedule = Some(Some(Schedule::Follow { from: "vault:db".into(), every_ms: 60_000 }));
    apply(
        &mut state,
        Command::UpdateRetention(UpdateRetention {
            secret: secret("db"),
            keep_ms: Some(1_000),
            schedule,
            expected: None,
        }),
    );
    state
}

/// Returns how many objects were indexed again.
fn apply(state: &mut State, command: Command) -> usize {
    let before = UPDATE_CALL_COUNT.get();
    let index = state.index() + 1;
    let actor = Actor { name: "admin:root".into(), from: "local".into() };
    // A refusal costs something, too.
    let _ = state.apply(index, &Proposal { at_ms: state.at_ms() + 1, actor, command });
    UPDATE_CALL_COUNT.get() - before
}

#[test]
fn the_cost_of_a_change_does_not_depend_on_the_number_of_secrets() {
    let cost = |secrets| {
        let mut state = state_with(secrets);
        let missing = Command::RemoveSecret { secret: secret("missing") };
        let changes = [
            create("new"),
            rotate("db", 2),
            Command::All(vec![rotate("db", 3), missing]),
            Command::RevokeSecret { secret: secret("db"), version: None, expected: None },
        ];
        let due = |state: &State| (state.scheduled_secrets().count(), state.expiring_versions().count());
        let touched = changes.map(|change| (apply(&mut state, change), due(&state)));
        assert!(touched.iter().all(|(indexed, _)| *indexed > 0), "{touched:?}");
        touched
    };
    assert_eq!(cost(100), cost(10_000));
}
