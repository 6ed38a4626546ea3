//! Has denied calls recorded by a leader of the first release, which accepts no forwarded audit records.

use tonic::Request;
use tower::ServiceExt;
use wardroom_api::channel::CALL_DEADLINE;

use crate::auth::caller::{COUNT_HEADER, Caller};
use crate::net::Peer;
use crate::net::channel_pool::Lane;
use crate::propose::forwarding::Proposer;

/// Repeats a denied call on the leader on behalf of the caller, so that the leader denies and records it. Returns
/// `false` if the leader did not answer, so that the call has to be retried.
pub(super) async fn repeat_on_leader(
    proposer: &Proposer,
    leader: &Peer,
    caller: &Caller,
    path: &str,
    count: u32,
) -> bool {
    // The leader checks access before it reads the body, so the request needs only headers.
    let mut grpc_request = caller.add_forwarding_headers(Request::new(()));
    grpc_request.metadata_mut().insert(COUNT_HEADER, count.into());
    let Ok(mut request) = http::Request::post(path).body(tonic::body::Body::empty()) else {
        tracing::error!(path, "cannot record denied calls of a method with an invalid path");
        return true;
    };
    let (metadata, _extensions, ()) = grpc_request.into_parts();
    *request.headers_mut() = metadata.into_headers();
    request.headers_mut().insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/grpc"));

    let (connection, attempt) = proposer.channels.start_attempt(leader, Lane::Urgent);
    let is_answered = matches!(tokio::time::timeout(CALL_DEADLINE, connection.oneshot(request)).await, Ok(Ok(_)));
    if is_answered {
        attempt.mark_answered();
    }
    is_answered
}
