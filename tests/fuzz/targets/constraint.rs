//! Fuzzes placement constraints, as managers and clients parse them. The second line is the text that a node has.
#![no_main]

use wardroom_fuzz::{assert_printable, run_limited};
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Availability, Certificate, Node, NodeState, Role};

libfuzzer_sys::fuzz_target!(|input: &str| run_limited(input, run));

fn run(input: &str) {
    let (text, actual) = input.split_once('\n').unwrap_or((input, ""));
    let of_client = wardroom_engine::settings::normalize_constraint(text);
    let constraint = match Constraint::parse(text) {
        Ok(constraint) => constraint,
        Err(refusal) => return assert_printable(&refusal.to_string()),
    };
    assert_eq!(constraint.to_string(), text);
    let plain = constraint.normalized();
    assert_eq!(Constraint::parse(&plain.to_string()).as_ref(), Ok(&plain));
    assert_eq!(of_client, Some(plain.to_string()), "client and manager disagree");

    let node = node(actual);
    let facts = ["platform.os", "platform.arch", "engine.labels.zone"].map(|fact| (fact.into(), actual.into())).into();
    let matches = constraint.matches(&node, &facts);
    assert_eq!(plain.matches(&node, &facts), matches);
    assert_ne!(Constraint { equal: !plain.equal, ..plain.clone() }.matches(&node, &facts), matches);
    if plain.key == "node.hostname" {
        let fits = glob(plain.value.to_lowercase().as_bytes(), actual.to_lowercase().as_bytes());
        assert_eq!(matches, fits == plain.equal);
    }
}

/// Matches by keeping every length of the text that the pattern so far can match.
fn glob(pattern: &[u8], text: &[u8]) -> bool {
    let mut lengths = vec![0];
    for byte in pattern {
        lengths = match lengths.first() {
            Some(shortest) if *byte == b'*' => (*shortest..=text.len()).collect(),
            _ => {
                lengths.into_iter().filter(|length| text.get(*length) == Some(byte)).map(|length| length + 1).collect()
            }
        };
    }
    lengths.contains(&text.len())
}

fn node(text: &str) -> Node {
    Node {
        id: NodeId::new("n1"),
        hostname: text.to_owned(),
        role: Role::Worker,
        desired_role: Role::Worker,
        availability: Availability::Active,
        state: NodeState::Ready,
        message: String::new(),
        state_since_ms: 0,
        address: String::new(),
        raft_id: 0,
        runs_tasks: true,
        version: String::new(),
        labels: [("zone".to_owned(), text.to_owned())].into(),
        certificate: Certificate::default(),
        created_at_ms: 0,
        version_index: 0,
    }
}
