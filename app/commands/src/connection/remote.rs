//! Connects to a manager on another machine over TLS, with the operator's certificate. The connection is accepted only
//! if the other side is a manager of the operator's cluster. Of several managers, the first that answers is used.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::{Instant, timeout_at};
use wardroom_api::channel::ConnectFailure;
use wardroom_api::{BoxStream, Client, Keepalive, Net, TcpNet};
use wardroom_ca::{Bundle, ExpectPeer, HandshakeError, NodeTls, PeerRefusal, SystemClock};
use wardroom_report::Report;

use crate::time;

/// How long we wait for one manager to answer before we also start connecting to the next one.
const ATTEMPT_DELAY: Duration = Duration::from_millis(700);
/// The time limit for all connection attempts together.
///
/// It is slightly shorter than the time that an API call waits for a connection. That way the attempts time out first,
/// and the call's error can say why each manager failed.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(4500);

/// Returns a client that talks to whichever of the managers answers first. It connects on first use. Must be called
/// within a Tokio runtime.
pub fn client(managers: &[String], bundle: &Path) -> Result<Client, Report> {
    let tls = tls_identity(&read_bundle(bundle)?, bundle)?;
    let managers: Arc<[String]> = managers.into();
    let address = format!("wardroom://{}", managers.join(","));
    let address_for_errors: Arc<str> = address.as_str().into();
    Ok(Client::with_connector(address, Keepalive::Pings, move || {
        let tls = tls.clone();
        let managers = Arc::clone(&managers);
        let address = Arc::clone(&address_for_errors);
        async move {
            let result = connect_to_any(&tls, &managers).await;
            result.map_err(|failures| combine_failures(&address, &tls, &failures))
        }
    }))
}

/// Reads a bundle, the file that holds an operator's certificate and key. Fails if other users can read the file.
pub fn read_bundle(path: &Path) -> Result<Bundle, Report> {
    Bundle::read(path).map_err(|error| {
        let message = match std::error::Error::source(&error) {
            Some(cause) => format!("{error} ({cause})"),
            None => error.to_string(),
        };
        Report::failure(message).hint("an administrator creates a bundle with `wardroom operator add`")
    })
}

/// Builds the operator's TLS configuration from a bundle. `path` is only used in the error.
pub fn tls_identity(bundle: &Bundle, path: &Path) -> Result<NodeTls, Report> {
    NodeTls::new(&bundle.roots_pem, &bundle.certificate_pem, &bundle.key, Arc::new(SystemClock)).map_err(|error| {
        Report::failure(format!("{} cannot be used: {error}", path.display()))
            .hint("ask an administrator to renew the operator, which creates a new bundle")
    })
}

/// A manager that could not be reached.
struct Failure {
    manager: String,
    error: HandshakeError,
}

/// Returns the first connection that succeeds, or the failures of all managers. The managers are tried in order, and
/// the next attempt starts as soon as an earlier one has failed or has taken [`ATTEMPT_DELAY`].
async fn connect_to_any(tls: &NodeTls, managers: &[String]) -> Result<BufReader<BoxStream>, Vec<Failure>> {
    let mut untried_managers = managers.iter();
    let mut attempts = FuturesUnordered::new();
    let mut failures = Vec::new();
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    // Each round starts one more attempt, if a manager is left. The loop ends when an attempt succeeds or all have
    // failed.
    loop {
        if let Some(manager) = untried_managers.next() {
            attempts.push(async move {
                let result = timeout_at(deadline, connect(tls, manager)).await;
                (manager, result.unwrap_or(Err(HandshakeError::Timeout)))
            });
        } else if attempts.is_empty() {
            return Err(failures);
        }
        let has_untried = untried_managers.len() > 0;
        tokio::select! {
            biased;
            Some((manager, result)) = attempts.next() => match result {
                Ok(stream) => return Ok(stream),
                Err(error) => failures.push(Failure { manager: manager.clone(), error }),
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if has_untried => {}
        }
    }
}

/// Opens a TLS connection to one manager, and waits until the manager has accepted our certificate.
async fn connect(tls: &NodeTls, manager: &str) -> Result<BufReader<BoxStream>, HandshakeError> {
    let stream = TcpNet.connect(manager).await?;
    let stream: BoxStream = Box::new(tls.connect(stream, ExpectPeer::AnyManager).await?);
    let mut stream = BufReader::new(stream);
    // In TLS 1.3, the handshake succeeds even if the manager refuses the certificate. Only the manager's first bytes
    // show the result: either an alert, or its HTTP/2 settings.
    if stream.fill_buf().await?.is_empty() {
        return Err(HandshakeError::Stream(io::ErrorKind::UnexpectedEof.into()));
    }
    Ok(stream)
}

/// Combines the causes of all failures into one error, with the hint for the most serious failure.
fn combine_failures(address: &str, tls: &NodeTls, failures: &[Failure]) -> ConnectFailure {
    let not_after_ms = tls.certificate_info().not_after_ms;
    let cause = match failures {
        [only] => diagnose(&only.error, not_after_ms).cause,
        // If our own certificate has expired, every manager fails alike, so the cause is reported only once.
        [first, ..] if matches!(first.error, HandshakeError::OwnExpired) => diagnose(&first.error, not_after_ms).cause,
        _ => {
            let causes: Vec<String> = failures
                .iter()
                .map(|failure| format!("{}: {}", failure.manager, diagnose(&failure.error, not_after_ms).cause))
                .collect();
            causes.join("; ")
        }
    };

    let diagnoses = failures.iter().map(|failure| diagnose(&failure.error, not_after_ms));
    let hint = match diagnoses.max_by_key(|diagnosis| diagnosis.severity) {
        Some(most_serious) => most_serious.hint.to_owned(),
        None => "specify the address of a manager".to_owned(),
    };
    let is_denied = failures.iter().any(|failure| matches!(failure.error, HandshakeError::RefusedByPeer));
    ConnectFailure { address: address.to_owned(), cause, hint, is_denied }
}

/// The kinds of connection failure, ordered from the least to the most serious.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Connection,
    Handshake,
    NotAccepted,
    Validity,
    Untrusted,
}

struct Diagnosis {
    severity: Severity,
    cause: String,
    hint: &'static str,
}

const EXPIRED_HINT: &str = "check this machine's clock; if it is correct, ask an administrator to renew the operator";
const NOT_A_MANAGER_HINT: &str = "check that the address is a manager's TLS port";

/// Describes a failed connection attempt. `not_after_ms` is the expiry date of the operator's certificate.
fn diagnose(error: &HandshakeError, not_after_ms: i64) -> Diagnosis {
    match error {
        HandshakeError::OwnExpired => Diagnosis {
            severity: Severity::Validity,
            cause: format!("your certificate expired at {}", time::rfc3339(not_after_ms)),
            hint: EXPIRED_HINT,
        },
        // TLS uses the same alert for "expired" and "not valid yet", so we can't tell which the manager means. By this
        // machine's clock the certificate hasn't expired, so one of the two clocks may be wrong.
        HandshakeError::RefusedAsExpired => Diagnosis {
            severity: Severity::Validity,
            cause: "according to the manager's clock, your certificate is not valid yet or has expired".to_owned(),
            hint: "compare this machine's clock with the manager's; if both are correct, ask an administrator for a \
                 new bundle",
        },
        HandshakeError::RefusedByPeer => Diagnosis {
            severity: Severity::NotAccepted,
            cause: "the manager does not accept this certificate: this operator was removed, or belongs to another \
                    cluster"
                .to_owned(),
            hint: "ask an administrator to check `wardroom operator ls`, and to create a new bundle if you are not \
                   listed",
        },
        HandshakeError::Refused(PeerRefusal::Expired { .. } | PeerRefusal::NotYetValid { .. }) => Diagnosis {
            severity: Severity::Validity,
            cause: error.to_string(),
            hint: "compare this machine's clock with the manager's, and correct whichever is wrong",
        },
        HandshakeError::Refused(refusal) => {
            let cause = match refusal {
                PeerRefusal::OtherRoot => {
                    "the server's certificate was not issued by this cluster's CA: the address belongs to another \
                     cluster, or the connection is intercepted; nothing was sent"
                        .to_owned()
                }
                _ => error.to_string(),
            };
            let hint = "do not continue until you know the cause: check the address; if the cluster was re-created, \
                 ask for a new bundle";
            Diagnosis { severity: Severity::Untrusted, cause, hint }
        }
        HandshakeError::Timeout => {
            Diagnosis { severity: Severity::Handshake, cause: "timeout".to_owned(), hint: NOT_A_MANAGER_HINT }
        }
        HandshakeError::Protocol(_) => {
            Diagnosis { severity: Severity::Handshake, cause: error.to_string(), hint: NOT_A_MANAGER_HINT }
        }
        HandshakeError::Stream(error) => {
            let cause = match error.kind() {
                io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
                io::ErrorKind::UnexpectedEof => "the connection was closed immediately".to_owned(),
                _ => error.to_string(),
            };
            Diagnosis {
                severity: Severity::Connection,
                cause,
                hint: "check the address, and check that the manager is running and reachable from this machine",
            }
        }
    }
}

#[cfg(test)]
#[path = "remote_tests.rs"]
mod tests;
