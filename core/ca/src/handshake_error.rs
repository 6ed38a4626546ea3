//! Explains why a TLS handshake failed, and what to do about it.

use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};
use time::OffsetDateTime;

use crate::identity::IdentityError;
use crate::join_token::RootPin;

/// Why this node refuses a peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerRefusal {
    #[error(
        "the other node's certificate was not issued by this cluster's root: check that the address belongs to a node \
         of this cluster"
    )]
    OtherRoot,
    #[error(
        "the other node's certificate expired at {}, and the local time is {}: correct this machine's clock if it is \
         wrong; otherwise renew that certificate, or let that node join again",
        utc(*not_after),
        utc(*now)
    )]
    Expired { not_after: u64, now: u64 },
    #[error(
        "the other node's certificate is valid from {}, and the local time is {}: compare the clocks of both machines, \
         and correct the one that is wrong",
        utc(*not_before),
        utc(*now)
    )]
    NotYetValid { not_before: u64, now: u64 },
    #[error(
        "remote CA does not match fingerprint. Expected: {0}. Nothing was sent. Check the address; if it is right, get \
         a new token from `wardroom swarm join-token` on a manager, because the root may have been rotated. A Docker \
         Swarm token looks the same, but does not work here. If a new token fails too, somebody may be intercepting \
         the connection"
    )]
    OtherPin(RootPin),
    #[error(
        "this address belongs to a Docker Swarm, not to wardroom. Nothing was sent. On a machine that also runs a \
         Swarm, wardroom uses another port, usually 2378, and has its own tokens: `wardroom swarm join-token worker` \
         on a manager shows the port and the token"
    )]
    DockerSwarm,
    #[error(
        "the other node sent the root {0}, but its own certificate was not issued by that root. Nothing was sent. If \
         the cluster is rotating its root, try again in a minute. If the error persists, somebody may be intercepting \
         the connection"
    )]
    NotUnderPin(RootPin),
    #[error("the remote certificate is not a server certificate: check that the address belongs to a manager")]
    NoServer,
    #[error(
        "Permission denied: remote certificate not part of organization: {expected}. It belongs to cluster {found}: \
         check the address"
    )]
    OtherCluster { expected: String, found: String },
    #[error(
        "Permission denied: remote certificate not part of OUs: [{expected}]. It belongs to node {node_id}, which has \
         another role: connect to a manager"
    )]
    OtherRole { expected: &'static str, node_id: String },
    #[error("node {found} responded instead of {expected}: check the address, which another node may be using now")]
    OtherNode { expected: String, found: String },
    /// The id of a node or an operator.
    #[error("Permission denied: node {0} was removed from swarm. It must join the cluster again")]
    Removed(String),
    #[error("the other node's certificate cannot be used: {0}")]
    Unusable(IdentityError),
}

/// Why a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error(transparent)]
    Refused(#[from] PeerRefusal),
    /// This node's certificate has expired, so no peer would accept it.
    #[error(
        "Swarm certificates have expired. To replace them, leave the swarm and join again. In wardroom, you do not \
         need to leave first: `wardroom swarm join` with a token gives this node new certificates and keeps its id"
    )]
    OwnExpired,
    #[error(
        "the other node reports that this node's certificate has expired or is not valid yet: compare the clocks of \
         both machines; if they are right, `wardroom swarm join` with a token gives this node a new certificate and \
         keeps its id"
    )]
    RefusedAsExpired,
    #[error(
        "the other node does not accept this node's certificate: this node was removed, has the wrong role, or belongs \
         to another cluster"
    )]
    ToldRefused,
    #[error(
        "the other node did not finish the handshake in time: check that a wardroom manager is listening on that \
         address"
    )]
    Timeout,
    /// The peer does not support TLS 1.3 with X25519MLKEM768, or violates the protocol.
    #[error(
        "the remote side does not use wardroom's TLS protocol: check that an up-to-date wardroom manager, not a Docker \
         Swarm, is listening on that address"
    )]
    Protocol(#[source] rustls::Error),
    #[error("the connection was lost: check that the other node is running")]
    Stream(#[source] io::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(cause) => Self::from(cause.clone()),
            None => Self::Stream(error),
        }
    }
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> Self {
        match &error {
            rustls::Error::InvalidCertificate(reason) => refusal(reason).map_or(Self::Protocol(error), Self::Refused),
            rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => Self::RefusedAsExpired,
            rustls::Error::AlertReceived(
                AlertDescription::UnknownCA
                | AlertDescription::BadCertificate
                | AlertDescription::DecryptError
                | AlertDescription::CertificateUnknown
                | AlertDescription::CertificateRequired
                | AlertDescription::AccessDenied,
            ) => Self::ToldRefused,
            _ => Self::Protocol(error),
        }
    }
}

fn refusal(reason: &CertificateError) -> Option<PeerRefusal> {
    let seconds = |time: &UnixTime| time.as_secs();
    match reason {
        CertificateError::ExpiredContext { time, not_after } => {
            Some(PeerRefusal::Expired { not_after: seconds(not_after), now: seconds(time) })
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            Some(PeerRefusal::NotYetValid { not_before: seconds(not_before), now: seconds(time) })
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => Some(PeerRefusal::OtherRoot),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            Some(PeerRefusal::NoServer)
        }
        CertificateError::BadEncoding => Some(PeerRefusal::Unusable(IdentityError::Malformed)),
        CertificateError::Other(other) => other.0.downcast_ref::<PeerRefusal>().cloned(),
        _ => None,
    }
}

/// Formats a Unix second as a date and time.
fn utc(seconds: u64) -> String {
    let known = i64::try_from(seconds).ok();
    match known.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok()) {
        Some(at) => {
            let (hour, minute, second) = at.to_hms();
            format!("{} {hour:02}:{minute:02}:{second:02} UTC", at.date())
        }
        None => format!("Unix second {seconds}"),
    }
}
