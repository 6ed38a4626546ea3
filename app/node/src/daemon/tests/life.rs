//! Tests which errors an administrator gets. `tests/cluster` tests how machines join and leave.

use tonic::Code;

use super::*;
use crate::messages;

#[tokio::test(flavor = "multi_thread")]
async fn refused_requests_get_dockers_messages() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let manager = Machine::start(&scratch.path().join("m1"), &clock).await;
    assert_eq!(manager.leave(false).await.unwrap_err().text, messages::NOT_IN_CLUSTER);
    assert_eq!(manager.nodes().await.unwrap_err().to_string(), messages::NOT_INITIALISED);
    let init = |message: v1::InitRequest| manager.request(|reply| DaemonRequest::Init(message, system_actor(), reply));
    let short = v1::InitRequest { listen: address(), certificate_lifetime_ms: 60_000, ..v1::InitRequest::default() };
    let refusal = init(short).await.unwrap_err();
    assert_eq!(
        (refusal.code, refusal.text.as_str()),
        (Code::InvalidArgument, "minimum certificate expiry time is: 1h0m0s")
    );

    let (_, token) = manager.init().await;
    let again = init(v1::InitRequest::default()).await.unwrap_err();
    assert_eq!(again.text, messages::ALREADY_IN_CLUSTER);
    assert_eq!(manager.join(&token, "127.0.0.1:1").await.unwrap_err().text, messages::ALREADY_IN_CLUSTER);
    let last = manager.leave(false).await.unwrap_err();
    assert!(last.text.contains("Removing the last manager erases all current state"), "{}", last.text);
    manager.leave(true).await.unwrap();
    assert_eq!(manager.status.borrow().membership, MembershipState::Inactive);
    let refusal = manager.join(&token, "127.0.0.1:1").await.unwrap_err();
    assert_eq!(refusal.code, Code::Unavailable, "{}", refusal.text);
    manager.init().await;
    manager.stop().await;
}
