//! Tests that a read includes every change that was confirmed before, whichever manager answers it.

use std::future::ready;
use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tonic::{Code, Request, Status};
use wardroom_api::v1;
use wardroom_state::command::{Command, Proposal};
use wardroom_state::encode_proposal;
use wardroom_state::model::ids::OperatorId;
use wardroom_state::model::node::Certificate;
use wardroom_state::model::operator::{Operator, OperatorRole};

use super::fleet::{Fleet, TEST_TIMEOUT, actor, secret};
use crate::auth::caller::{Caller, Identity};
use crate::control::forward::{catch_up_for_read, write_without_catch_up};
use crate::control::secrets;
use crate::raft::ProposeError;
use crate::wire::error::Failure;

#[tokio::test]
async fn a_restarted_manager_answers_reads_only_after_it_has_caught_up() {
    let mut fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let away = (fleet.wait_leader().await + 1) % 3;
    fleet.kill(away).await;
    for number in 0..20 {
        fleet.create(number).await;
    }
    // On this disk the new entries arrive well after the first heartbeat, which names the leader.
    fleet.fixtures[away].sync_ms.store(200, Ordering::Relaxed);
    fleet.start(away).await;
    let manager = fleet.manager(away);
    catch_up_for_read(manager.context()).await.unwrap();
    assert_eq!(manager.replica().read(|state| state.secrets().len()), 20);
}

#[tokio::test]
async fn a_leader_that_is_cut_off_answers_no_reads() {
    let fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let leader = fleet.wait_leader().await;
    catch_up_for_read(fleet.manager(leader).context()).await.unwrap();
    let _silence = [fleet.pause((leader + 1) % 3), fleet.pause((leader + 2) % 3)];
    let refused = catch_up_for_read(fleet.manager(leader).context()).await.unwrap_err();
    assert!(refused.to_string().contains("more than half of the managers are online"), "{refused}");
}

#[tokio::test]
async fn reads_that_wait_share_one_confirmation() {
    let fleet = Fleet::started(3, 5_000).await;
    let leader = fleet.manager(fleet.wait_leader().await);
    let index = fleet.create(0).await;
    let before = leader.context().consensus.confirmations();
    let confirmed = join_all((0..100).map(|_| leader.proposer().confirm_leadership())).await;
    let wrong: Vec<_> = confirmed.iter().filter(|confirmed| !matches!(confirmed, Ok(at) if *at >= index)).collect();
    assert!(wrong.is_empty(), "the change has index {index}: {wrong:?}");
    let confirmation_count = leader.context().consensus.confirmations() - before;
    assert!(confirmation_count <= 10, "100 reads have asked a quorum {confirmation_count} times");
    // A later read does not rely on an earlier confirmation.
    tokio::time::timeout(TEST_TIMEOUT, leader.proposer().confirm_leadership()).await.unwrap().unwrap();
    assert!(leader.context().consensus.confirmations() > before + confirmation_count);
}

#[tokio::test]
async fn a_leader_creates_a_secret_without_asking_the_others_first() {
    let fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let context = fleet.manager(fleet.wait_leader().await).context();
    let create = |name: &str| write_without_catch_up(context, creation(name), secrets::create);
    let before = context.consensus.confirmations();
    for number in 0..10 {
        create(&format!("secret-{number}")).await.unwrap();
    }
    assert_eq!(context.consensus.confirmations(), before);
    // The refusal of a taken name could come from an outdated state, so it needs a quorum.
    let refused = create("secret-1").await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::AlreadyExists, "secret secret-1 already exists"));
    assert!(context.consensus.confirmations() > before);
}

#[tokio::test]
async fn a_follower_creates_secrets_without_catching_up_each_time() {
    let fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let leader = fleet.wait_leader().await;
    let follower = fleet.manager((leader + 1) % 3).context();
    let leader = fleet.manager(leader).context();
    let create =
        |number: usize| write_without_catch_up(follower, creation(&format!("secret-{number}")), secrets::create);
    // Before format 4 is applied there, it would forward the whole call.
    catch_up_for_read(follower).await.unwrap();
    let before = leader.consensus.confirmations();
    for number in 0..50 {
        create(number).await.unwrap();
    }
    let confirmation_count = leader.consensus.confirmations() - before;
    assert!(confirmation_count < 25, "50 calls have asked a quorum {confirmation_count} times");
    // These share calls to the leader, and each gets its own result.
    let results = join_all((40..100).map(create)).await;
    let codes: Vec<_> = results.iter().map(|result| result.as_ref().err().map(Status::code)).collect();
    assert_eq!(codes, [[Some(Code::AlreadyExists); 10].as_slice(), &[None; 50]].concat());
    assert_eq!(follower.replica.read(|state| state.secrets().len()), 100);
}

#[tokio::test]
async fn the_leader_refuses_a_removed_caller_whom_a_follower_still_accepts() {
    let fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let leader = fleet.wait_leader().await;
    let follower = fleet.manager((leader + 1) % 3).context();
    let id = OperatorId::new("removed");
    let certificate = Certificate { key_fingerprint: "other".into(), ..fleet.fixtures[0].node().certificate };
    let name = "ci".into();
    let role = OperatorRole::Operator;
    let created_by = String::new();
    let operator = Operator { id: id.clone(), name, role, certificate, created_at_ms: 1, created_by, version_index: 0 };
    fleet.propose(Command::AddOperator { operator }).await;
    fleet.propose(Command::RemoveOperator { id }).await;
    catch_up_for_read(follower).await.unwrap();
    let term = follower.leadership.borrow().term;
    let propose = async |id: &str, number| {
        let caller = Caller::certified(Identity::Operator(role, "ci".into()), id, "10.0.0.7:1");
        follower.proposer.without_catch_up(term, &caller).propose(actor(), secret(number)).await
    };
    assert!(matches!(propose("removed", 1).await, Err(ProposeError::NotLeader { .. })));
    propose("other", 2).await.unwrap();
    assert_eq!(follower.replica.read(|state| state.secrets().len()), 1);
}

fn creation(name: &str) -> Request<v1::CreateSecretRequest> {
    let value = Some(v1::Value::from_bytes(b"value".to_vec()));
    Request::new(v1::CreateSecretRequest { name: name.to_owned(), value, ..Default::default() })
}

#[tokio::test]
async fn a_call_that_is_handled_again_has_the_same_value() {
    let fleet = Fleet::started(1, 5_000).await;
    fleet.wait_state("the manager supports format 4", |state| state.format() >= 4).await;
    let context = fleet.manager(fleet.wait_leader().await).context();
    let request =
        v1::CreateSecretRequest { value: Some(v1::Value::from_bytes(b"value".to_vec())), ..Default::default() };
    let handled = Mutex::new(Vec::new());
    let refuse = |_, request: v1::CreateSecretRequest| {
        handled.lock().push(request);
        ready(Err(Failure::conflict("the state is outdated")))
    };
    write_without_catch_up(context, Request::new(request.clone()), refuse).await.unwrap_err();
    assert_eq!(*handled.lock(), [request.clone(), request]);
}

#[tokio::test]
async fn a_leader_can_wait_for_a_proposal_whose_caller_has_left() {
    let fleet = Fleet::started(3, 1_000).await;
    let context = fleet.manager(fleet.wait_leader().await).context();
    let at_ms = context.replica.read(|state| context.time.now_ms(state));
    let proposal = encode_proposal(&Proposal { at_ms, actor: actor(), command: secret(1) });
    drop(context.consensus.write(proposal).now_or_never());
    tokio::time::timeout(TEST_TIMEOUT, context.consensus.wait_for_proposed_entries()).await.unwrap().unwrap();
    assert!(context.replica.read(|state| state.find_secret("s1").is_ok()));
}
