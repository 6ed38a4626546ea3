//! Explains why a TLS handshake failed, and what to do about it.

use std::io;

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
        format_utc(*not_after),
        format_utc(*now)
    )]
    Expired { not_after: u64, now: u64 },
    #[error(
        "the other node's certificate is valid from {}, and the local time is {}: compare the clocks of both machines, \
         and correct the one that is wrong",
        format_utc(*not_before),
        format_utc(*now)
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
    /// The peer was removed from the cluster. The field is its node id or operator id.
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
    RefusedByPeer,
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
        // tokio-rustls reports errors of TLS itself wrapped in an I/O error.
        if let Some(cause) = error.get_ref()
            && let Some(tls_error) = cause.downcast_ref::<rustls::Error>()
        {
            return Self::from(tls_error.clone());
        }
        Self::Stream(error)
    }
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> Self {
        match &error {
            rustls::Error::InvalidCertificate(reason) => match to_refusal(reason) {
                Some(refusal) => Self::Refused(refusal),
                None => Self::Protocol(error),
            },
            rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => Self::RefusedAsExpired,
            rustls::Error::AlertReceived(
                AlertDescription::UnknownCA
                | AlertDescription::BadCertificate
                | AlertDescription::DecryptError
                | AlertDescription::CertificateUnknown
                | AlertDescription::CertificateRequired
                | AlertDescription::AccessDenied,
            ) => Self::RefusedByPeer,
            _ => Self::Protocol(error),
        }
    }
}

/// Translates the reason why rustls rejected a certificate. Returns `None` if wardroom has no specific message for it.
fn to_refusal(reason: &CertificateError) -> Option<PeerRefusal> {
    match reason {
        CertificateError::ExpiredContext { time, not_after } => {
            Some(PeerRefusal::Expired { not_after: not_after.as_secs(), now: time.as_secs() })
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            Some(PeerRefusal::NotYetValid { not_before: not_before.as_secs(), now: time.as_secs() })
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

/// Formats seconds since the Unix epoch as a date and time in UTC, or as a plain number if the date is out of range.
fn format_utc(seconds: u64) -> String {
    if let Ok(timestamp) = i64::try_from(seconds)
        && let Ok(time) = OffsetDateTime::from_unix_timestamp(timestamp)
    {
        let (hour, minute, second) = time.to_hms();
        return format!("{} {hour:02}:{minute:02}:{second:02} UTC", time.date());
    }
    format!("Unix second {seconds}")
}
