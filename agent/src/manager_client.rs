//! Makes one-off calls to the managers: to join or leave the cluster, and to fetch certificates and secrets.
//!
//! Each call opens its own connection, and tries one manager after another. A joining node has no certificate yet, and
//! verifies the manager against the root CA hash in its join token. All other calls use the node's certificate.

use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};

use tonic::transport::Channel;
use tonic::{Code, Status};
use wardroom_api::channel::{self, CALL_DEADLINE, CONNECT_DEADLINE, request};
use wardroom_api::{BoxStream, CallError, Cause, Method, Net, v1};
use wardroom_ca::{ExpectPeer, HandshakeError, JoinTls, NodeTls, PeerRefusal};

/// Joins an error and its causes in one line, without repetitions.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next_cause = error.source();
    while let Some(cause) = next_cause {
        let cause_text = cause.to_string();
        // Many errors already include their cause in their own message.
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next_cause = cause.source();
    }
    text
}

#[derive(Debug, thiserror::Error)]
pub enum CallFailure {
    /// A manager has refused the request.
    #[error("{}", .0.message())]
    Refused(Status),
    /// No manager gave a definite answer. Holds the most serious `Obstacle`, and a message that says what went wrong at
    /// each address.
    #[error("{1}")]
    Unanswered(Obstacle, String),
    /// This node's own certificate has expired, so no manager would accept it.
    #[error("Swarm certificates have expired. To replace them, leave the swarm and join again.")]
    Expired,
}

/// Why a manager gave no answer, ordered from the least to the most serious reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    Unreachable,
    NoLeader,
    /// The server could not prove that it is a manager of the cluster. Nothing was sent to it.
    Unverified,
    /// The server does not have the root certificate that the token specifies. Nothing was sent to it.
    OtherRoot,
}

fn unreachable_failure(reason: impl Into<String>) -> CallFailure {
    CallFailure::Unanswered(Obstacle::Unreachable, reason.into())
}

/// Calls each manager address in turn, and returns the first definite answer, whether it is a success or a refusal.
async fn call_in_turn<T, F>(addresses: &[String], mut call_one: impl FnMut(String) -> F) -> Result<T, CallFailure>
where
    F: Future<Output = Result<T, CallFailure>>,
{
    let mut reasons = Vec::new();
    let mut worst_obstacle = Obstacle::Unreachable;
    for address in addresses {
        match call_one(address.clone()).await {
            Err(CallFailure::Unanswered(obstacle, reason)) => {
                worst_obstacle = worst_obstacle.max(obstacle);
                reasons.push(format!("{address}: {reason}"));
            }
            answer => return answer,
        }
    }
    if reasons.is_empty() {
        reasons.push("no manager address is known".to_owned());
    }
    Err(CallFailure::Unanswered(worst_obstacle, reasons.join("; ")))
}

/// Makes one call with the node's certificate.
pub async fn call<M: Method>(
    net: &dyn Net,
    tls: &NodeTls,
    addresses: &[String],
    message: &M,
) -> Result<M::Answer, CallFailure> {
    call_in_turn(addresses, |address| async move {
        let channel = connect(net, tls, &address).await?;
        wait_for_answer(channel::call(channel, request(message.clone(), CALL_DEADLINE))).await
    })
    .await
}

/// Connects to a manager with the node's certificate.
pub(crate) async fn connect(net: &dyn Net, tls: &NodeTls, address: &str) -> Result<Channel, CallFailure> {
    let stream = dial(net, address).await?;
    let tls_stream = tls.connect(stream, ExpectPeer::AnyManager).await.map_err(handshake_failure)?;
    channel_over(Box::new(tls_stream)).await
}

/// Sends a join request. `check_root` gets the verified root certificate, and can refuse it before anything is sent.
pub async fn join(
    net: &dyn Net,
    tls: &JoinTls,
    addresses: &[String],
    message: &v1::AdmitRequest,
    check_root: impl Fn(&str) -> Result<(), Status>,
) -> Result<v1::AdmitResponse, CallFailure> {
    let check_root = &check_root;
    call_in_turn(addresses, |address| async move {
        let stream = dial(net, &address).await?;
        let handshake = tls.connect(stream).await;
        // A protocol error may mean that the address belongs to a Docker Swarm, which gets a clearer message.
        if matches!(handshake, Err(HandshakeError::Protocol(_)))
            && let Ok(stream) = dial(net, &address).await
            && tls.is_docker_swarm(stream).await
        {
            return Err(handshake_failure(PeerRefusal::DockerSwarm.into()));
        }
        let (tls_stream, root_pem) = handshake.map_err(handshake_failure)?;
        check_root(&root_pem).map_err(CallFailure::Refused)?;

        let channel = channel_over(Box::new(tls_stream)).await?;
        let call = async { channel::join(channel).admit(request(message.clone(), CALL_DEADLINE)).await };
        wait_for_answer(call).await
    })
    .await
}

async fn dial(net: &dyn Net, address: &str) -> Result<BoxStream, CallFailure> {
    match tokio::time::timeout(CONNECT_DEADLINE, net.connect(address)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(unreachable_failure(error.to_string())),
        Err(_elapsed) => Err(unreachable_failure("no response in time")),
    }
}

fn handshake_failure(error: HandshakeError) -> CallFailure {
    match error {
        HandshakeError::OwnExpired => CallFailure::Expired,
        HandshakeError::Refused(refusal @ PeerRefusal::OtherPin(_)) => {
            CallFailure::Unanswered(Obstacle::OtherRoot, refusal.to_string())
        }
        HandshakeError::Refused(refusal) => CallFailure::Unanswered(Obstacle::Unverified, refusal.to_string()),
        other => unreachable_failure(error_chain(&other)),
    }
}

/// Creates a channel over one existing connection, without reconnecting.
async fn channel_over(stream: BoxStream) -> Result<Channel, CallFailure> {
    let stream = Arc::new(Mutex::new(Some(stream)));
    let connector = move || {
        let stream = stream.lock().unwrap_or_else(PoisonError::into_inner).take();
        async move { stream.ok_or_else(|| std::io::Error::other("the connection was closed")) }
    };
    channel::connect(connector).await.map_err(|error| unreachable_failure(error_chain(&error)))
}

/// Waits for the answer to a call, up to its deadline.
async fn wait_for_answer<T>(call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> Result<T, CallFailure> {
    match tokio::time::timeout(CALL_DEADLINE, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(status_failure(status)),
        Err(_elapsed) => Err(unreachable_failure("no response in time")),
    }
}

/// Distinguishes a final refusal from an error after which the next manager is asked.
fn status_failure(status: Status) -> CallFailure {
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled => {
            let error = CallError::from(status);
            let is_leaderless = error.cause() == Some(Cause::NoLeader);
            let obstacle = if is_leaderless { Obstacle::NoLeader } else { Obstacle::Unreachable };
            CallFailure::Unanswered(obstacle, error.to_string())
        }
        _ => CallFailure::Refused(status),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn call_one(answers: &[(&str, Option<bool>)]) -> (Result<u8, CallFailure>, Vec<String>) {
        let addresses: Vec<String> = answers.iter().map(|(address, _)| (*address).to_owned()).collect();
        let called = Mutex::new(Vec::new());
        let answer = call_in_turn(&addresses, |address| {
            called.lock().unwrap().push(address.clone());
            let (_, answer) = answers.iter().find(|(name, _)| *name == address).unwrap();
            std::future::ready(match answer {
                None => Err(unreachable_failure("silent")),
                Some(true) => Ok(1),
                Some(false) => Err(CallFailure::Refused(Status::permission_denied("no"))),
            })
        });
        (answer.await, called.into_inner().unwrap())
    }

    #[tokio::test]
    async fn a_manager_without_a_leader_outweighs_unreachable_ones() {
        let addresses = [wardroom_api::NO_LEADER, "shutting down"].map(str::to_owned);
        let answer =
            call_in_turn(&addresses, |text| wait_for_answer::<()>(std::future::ready(Err(Status::unavailable(text)))));
        assert!(matches!(answer.await, Err(CallFailure::Unanswered(Obstacle::NoLeader, _))));
    }

    #[tokio::test]
    async fn the_first_answer_is_final() {
        let (answer, called) = call_one(&[("a", None), ("b", Some(true)), ("c", Some(false))]).await;
        assert_eq!((answer.unwrap(), called.join(" ")), (1, "a b".into()));
        let (answer, called) = call_one(&[("a", Some(false)), ("b", Some(true))]).await;
        assert!(matches!(answer, Err(CallFailure::Refused(_))));
        assert_eq!(called, ["a"]);
    }

    #[tokio::test]
    async fn managers_that_do_not_answer_are_listed() {
        let (answer, _) = call_one(&[("a", None), ("b", None)]).await;
        assert_eq!(answer.unwrap_err().to_string(), "a: silent; b: silent");
        let (answer, _) = call_one(&[]).await;
        assert_eq!(answer.unwrap_err().to_string(), "no manager address is known");
    }
}
