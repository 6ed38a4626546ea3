//! Tests that calls to a follower succeed exactly once, even if the leader fails meanwhile.

use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use wardroom_api::v1;
use wardroom_state::State;

use super::fleet::{Fleet, TEST_TIMEOUT};
use crate::auth::caller::{Caller, Identity};
use crate::context::Context;
use crate::control::{forward, secrets};

const WRITERS: usize = 4;
const EACH: usize = 40;

/// Creates a secret as the Control service does for a local caller of this manager.
pub(super) async fn create(context: &Context, name: String) -> Result<Response<v1::CreateSecretResponse>, Status> {
    let mut request = Request::new(v1::CreateSecretRequest {
        name,
        value: Some(v1::Value::generated(8)),
        ..v1::CreateSecretRequest::default()
    });
    request.extensions_mut().insert(Caller::new(Identity::Local("test".into()), "local"));
    forward::write(context, request, secrets::create).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_is_lost_or_repeated_when_the_leader_stops_answering() {
    let fleet = Fleet::started(3, 5_000).await;
    fleet.wait_state("every manager supports format 4", |state| state.format() >= 4).await;
    let leader = fleet.wait_leader().await;
    let follower = fleet.manager((leader + 1) % 3);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let context = follower.context().clone();
        writers.spawn(async move {
            for number in 0..EACH {
                // A repeated change would fail, because the name is taken.
                let result = create(&context, format!("s-{writer}-{number}")).await;
                result.unwrap_or_else(|status| panic!("s-{writer}-{number}: {status}"));
            }
        });
    }
    let secret_count = |state: &State| state.secrets().len();
    let mut indices = follower.replica().subscribe_index();
    while follower.replica().read(secret_count) < EACH {
        indices.changed().await.unwrap();
    }
    let pause = fleet.pause(leader);
    timeout(TEST_TIMEOUT, writers.join_all()).await.expect("the next leader completes the remaining calls");
    drop(pause);
    fleet.assert_agreement(follower.replica().index(), WRITERS * EACH).await;
}
