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
use wardroom_api::{BoxStream, Client, Net, TcpNet};
use wardroom_ca::{Bundle, ExpectPeer, HandshakeError, NodeTls, PeerRefusal, SystemClock};
use wardroom_report::Report;

use crate::time;

/// The time after which the next manager is tried in parallel.
const ATTEMPT_DELAY: Duration = Duration::from_millis(700);
/// The time for all managers together. A call waits slightly longer for its connection, so that the error can list
/// every manager.
const DEADLINE: Duration = Duration::from_millis(4500);

/// Returns a client of the first manager that answers. Connects on first use; must be called within a runtime.
pub fn client(managers: &[String], bundle: &Path) -> Result<Client, Report> {
    let tls = identity(&read(bundle)?, bundle)?;
    let managers: Arc<[String]> = managers.into();
    let address = format!("wardroom://{}", managers.join(","));
    let name: Arc<str> = address.as_str().into();
    Ok(Client::over(address, move || {
        let tls = tls.clone();
        let managers = Arc::clone(&managers);
        let name = Arc::clone(&name);
        async move {
            let connected = first(&tls, &managers).await;
            connected.map_err(|failures| explain(&name, &tls, &failures))
        }
    }))
}

/// Reads a bundle from a file that only its owner can read.
pub fn read(path: &Path) -> Result<Bundle, Report> {
    Bundle::read(path).map_err(|error| {
        let cause = std::error::Error::source(&error).map(|cause| format!(" ({cause})"));
        Report::failure(format!("{error}{}", cause.unwrap_or_default()))
            .hint("an administrator creates a bundle with `wardroom operator add`")
    })
}

pub fn identity(bundle: &Bundle, path: &Path) -> Result<NodeTls, Report> {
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

/// Tries the managers in turn. The next one starts as soon as another has failed or has not answered for
/// [`ATTEMPT_DELAY`].
async fn first(tls: &NodeTls, managers: &[String]) -> Result<BufReader<BoxStream>, Vec<Failure>> {
    let mut waiting = managers.iter();
    let mut attempts = FuturesUnordered::new();
    let mut failures = Vec::new();
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(manager) = waiting.next() {
            attempts.push(async move {
                let connected = timeout_at(deadline, connect(tls, manager)).await;
                (manager, connected.unwrap_or(Err(HandshakeError::Timeout)))
            });
        } else if attempts.is_empty() {
            return Err(failures);
        }
        let more = waiting.len() > 0;
        tokio::select! {
            biased;
            Some((manager, answer)) = attempts.next() => match answer {
                Ok(stream) => return Ok(stream),
                Err(error) => failures.push(Failure { manager: manager.clone(), error }),
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if more => {}
        }
    }
}

async fn connect(tls: &NodeTls, manager: &str) -> Result<BufReader<BoxStream>, HandshakeError> {
    let stream = TcpNet.connect(manager).await?;
    let stream: BoxStream = Box::new(tls.connect(stream, ExpectPeer::AnyManager).await?);
    let mut stream = BufReader::new(stream);
    // In TLS 1.3, a manager reports a refused certificate in its first bytes. If it accepts the certificate, it sends
    // its HTTP/2 settings first.
    if stream.fill_buf().await?.is_empty() {
        return Err(HandshakeError::Stream(io::ErrorKind::UnexpectedEof.into()));
    }
    Ok(stream)
}

/// The causes of all failures, with a hint for the most serious one.
fn explain(address: &str, tls: &NodeTls, failures: &[Failure]) -> ConnectFailure {
    let diagnose = |failure: &Failure| diagnosis(&failure.error, tls.facts().not_after_ms);
    // An expired certificate is refused by all managers, so it is reported only once.
    let cause = match failures {
        [only] | [only @ Failure { error: HandshakeError::OwnExpired, .. }, ..] => diagnose(only).cause,
        all => {
            let each = all.iter().map(|failure| format!("{}: {}", failure.manager, diagnose(failure).cause));
            each.collect::<Vec<_>>().join("; ")
        }
    };
    let most_serious = failures.iter().map(diagnose).max_by_key(|diagnosis| diagnosis.stage);
    let hint = most_serious.map_or("specify the address of a manager", |diagnosis| diagnosis.hint).to_owned();
    let is_denied = failures.iter().any(|failure| matches!(failure.error, HandshakeError::ToldRefused));
    ConnectFailure { address: address.to_owned(), cause, hint, is_denied }
}

/// What has failed, from the least to the most serious.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Connection,
    Handshake,
    NotAccepted,
    Validity,
    Untrusted,
}

struct Diagnosis {
    stage: Stage,
    cause: String,
    hint: &'static str,
}

const EXPIRED: &str = "check this machine's clock; if it is correct, ask an administrator to renew the operator";
const NO_MANAGER: &str = "check that the address is a manager's TLS port";

fn diagnosis(error: &HandshakeError, not_after_ms: i64) -> Diagnosis {
    match error {
        HandshakeError::OwnExpired => Diagnosis {
            stage: Stage::Validity,
            cause: format!("your certificate expired at {}", time::rfc3339(not_after_ms)),
            hint: EXPIRED,
        },
        // TLS has one alert for both causes. By this machine's clock, the certificate has not expired.
        HandshakeError::RefusedAsExpired => Diagnosis {
            stage: Stage::Validity,
            cause: "according to the manager's clock, your certificate is not valid yet or has expired".to_owned(),
            hint: "compare this machine's clock with the manager's; if both are correct, ask an administrator for a \
                 new bundle",
        },
        HandshakeError::ToldRefused => Diagnosis {
            stage: Stage::NotAccepted,
            cause: "the manager does not accept this certificate: this operator was removed, or belongs to another \
                    cluster"
                .to_owned(),
            hint: "ask an administrator to check `wardroom operator ls`, and to create a new bundle if you are not \
                   listed",
        },
        HandshakeError::Refused(PeerRefusal::Expired { .. } | PeerRefusal::NotYetValid { .. }) => Diagnosis {
            stage: Stage::Validity,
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
            Diagnosis { stage: Stage::Untrusted, cause, hint }
        }
        HandshakeError::Timeout => Diagnosis { stage: Stage::Handshake, cause: "timeout".to_owned(), hint: NO_MANAGER },
        HandshakeError::Protocol(_) => {
            Diagnosis { stage: Stage::Handshake, cause: error.to_string(), hint: NO_MANAGER }
        }
        HandshakeError::Stream(error) => {
            let cause = match error.kind() {
                io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
                io::ErrorKind::UnexpectedEof => "the connection was closed immediately".to_owned(),
                _ => error.to_string(),
            };
            Diagnosis {
                stage: Stage::Connection,
                cause,
                hint: "check the address, and check that the manager is running and reachable from this machine",
            }
        }
    }
}

#[cfg(test)]
#[path = "remote_tests.rs"]
mod tests;
