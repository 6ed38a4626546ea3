//! Tests changes of the cluster's settings and join tokens.

use crate::command::{Command, UpdateCluster};
use crate::model::cluster::JoinToken;
use crate::model::node::Role;
use crate::testing::{Script, expect, token};

fn update(certificate_lifetime_ms: Option<u64>, heartbeat_ms: Option<u64>, snapshot_every: Option<u64>) -> Command {
    Command::UpdateCluster(UpdateCluster { certificate_lifetime_ms, heartbeat_ms, task_history: None, snapshot_every })
}

#[test]
fn a_setting_changes_without_the_others() {
    let mut script = Script::new();
    expect(
        &script.play(update(Some(3_600_000), None, None)),
        "cluster\ncluster.update demo [ok] certificate life 90d -> 1h",
    );
    expect(&script.play(update(Some(3_600_000), Some(5_000), None)), "");
    let all = Command::UpdateCluster(UpdateCluster {
        certificate_lifetime_ms: None,
        heartbeat_ms: Some(1_500),
        task_history: Some(2),
        snapshot_every: Some(100),
    });
    expect(
        &script.play(all),
        "cluster
         cluster.update demo [ok] heartbeat 5s -> 1500ms, task history 5 -> 2, snapshot every 10000 -> 100",
    );
    let cluster = script.state.cluster().unwrap();
    assert_eq!((cluster.certificate_lifetime_ms, cluster.task_history), (3_600_000, 2));
    assert_eq!(cluster.version_index, script.state.index());
}

#[test]
fn secrets_in_environments_can_be_refused_and_allowed() {
    let mut script = Script::new();
    let set = |refuse_env| Command::SetPolicy { refuse_env };
    expect(&script.play(set(false)), "");
    expect(&script.play(set(true)), "cluster\ncluster.update demo [ok] secrets in environments refused");
    assert!(script.state.cluster().unwrap().refuse_env);
    expect(&script.play(set(false)), "cluster\ncluster.update demo [ok] secrets in environments allowed");
}

#[test]
fn settings_have_limits() {
    let mut script = Script::new();
    expect(&script.play(update(Some(3_599_999), None, None)), "Invalid: minimum certificate expiry time is: 1h0m0s");
    expect(&script.play(update(Some(u64::MAX), None, None)), "Invalid: certificate life must be at most 10 years");
    for heartbeat in [0, 999, 60_001] {
        expect(
            &script.play(update(None, Some(heartbeat), None)),
            "Invalid: heartbeat period must be between 1 second and 1 minute",
        );
    }
    expect(&script.play(update(None, None, Some(99))), "Invalid: snapshot interval must be at least 100 entries");
}

#[test]
fn a_replaced_token_must_be_new_and_starts_unused() {
    let mut script = Script::new();
    let rotate = |role, token| Command::RotateToken { role, token };
    let used = JoinToken { created_at_ms: 1_000, expires_at_ms: 3_601_000, max_uses: 3, uses: 9, ..token(3) };
    expect(&script.play(rotate(Role::Worker, used)), "cluster\ntoken.rotate worker [ok] expires in 1h, for 3 nodes");
    assert_eq!(script.state.cluster().unwrap().worker_token.uses, 0);
    expect(
        &script.play(rotate(Role::Manager, token(4))),
        "cluster\ntoken.rotate manager [ok] does not expire, for any number of nodes",
    );
    let (role, found) = script.state.token_by_digest(&[3; 32]).unwrap();
    assert_eq!((role, found.max_uses), (Role::Worker, 3));
    assert_eq!(script.state.token_by_digest(&[1; 32]), None);
    let invalid = "Invalid: a join token needs a unique secret; propose again with a new one";
    // The current token, the other role's token, and one that admits no node.
    for token in [token(3), token(4), JoinToken::default()] {
        expect(&script.play(rotate(Role::Worker, token)), invalid);
    }
}

#[test]
fn debug_output_hides_a_token() {
    let text = format!("{:?}", token(7));
    assert!(text.contains("max_uses") && !text.contains("7, 7"), "{text}");
}
