//! Tests that a follower which receives a snapshot during a call gives the answer that matches the state.

use std::pin::pin;
use std::sync::Arc;

use tokio::time::timeout;
use wardroom_api::net::TcpNet;
use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;

use super::fleet::{Fleet, TEST_TIMEOUT, actor, secret};
use crate::net::channel_pool::ChannelPool;
use crate::propose::forwarding::Proposer;

#[tokio::test]
async fn an_earlier_refusal_is_not_the_answer_to_a_proposal_that_was_sent_again() {
    let fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let created = fleet.create(0).await;
    fleet.assert_agreement(created, 1).await;
    let leader_position = fleet.wait_leader().await;
    let follower_position = (leader_position + 1) % 3;
    let leader = fleet.manager(leader_position);
    let follower = fleet.manager(follower_position);
    // With connections of its own, the proposer works while the follower applies nothing.
    let channels = ChannelPool::new(Arc::new(TcpNet), fleet.fixtures[follower_position].tls());
    let proposer = Proposer::new(follower.proposer().local.clone(), channels, follower.leadership()).with_forwarding();
    let leader_id = follower.leadership().borrow().leader_id;
    let before = leader.replica().index();

    let pause = fleet.pause(follower_position);
    let mut proposing = pin!(proposer.propose(actor(), secret(0)));
    let meanwhile = async {
        leader.replica().wait_index(before + 1).await;
        // The proposal was refused, because the name was taken. From now on it would succeed.
        fleet.propose(Command::RemoveSecret { secret: SecretId::new("secret0") }).await;
        follower.context().consensus.pending.report_snapshot(leader_id);
        // During this change, the proposer reacts to the snapshot.
        fleet.create(1).await;
    };
    tokio::select! {
        biased;
        answer = &mut proposing => panic!("the follower answered without its log: {answer:?}"),
        () = meanwhile => {}
    }
    drop(pause);

    let committed = timeout(TEST_TIMEOUT, proposing).await.unwrap().expect("the second proposal succeeds");
    fleet.assert_agreement(committed.index, 2).await;
}
