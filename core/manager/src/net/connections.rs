//! Tracks open TLS connections by certificate, so that they can be closed when a holder is removed.
//!
//! Callers without a valid certificate get few connections, and each of them only for a short time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Maximum number of open connections without a valid certificate.
const UNAUTHENTICATED_MAX: usize = 64;
/// Maximum duration of such a connection. A node needs only one call to join.
pub(crate) const UNAUTHENTICATED_LIFETIME: Duration = Duration::from_secs(30);

/// Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Connections(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    next: u64,
    /// By number, oldest first.
    open: BTreeMap<u64, Connection>,
}

struct Connection {
    holder: Holder,
    cut: CancellationToken,
}

enum Holder {
    /// The subject of a valid certificate. For a manager's, also whether the state listed the holder as a manager when
    /// the connection was accepted.
    Subject(String, Option<bool>),
    /// The host of a caller without a valid certificate.
    Stranger(String),
}

impl Connections {
    /// Registers an open connection until the ticket is dropped.
    pub(crate) fn open(&self, subject: &str, as_manager: Option<bool>) -> Ticket {
        self.register(Holder::Subject(subject.to_owned(), as_manager), None)
    }

    /// Registers a connection without a valid certificate. If the table is full, closes the oldest one of the host that
    /// has the most.
    pub(crate) fn stranger(&self, host: &str) -> Ticket {
        self.0.lock().evict();
        self.register(Holder::Stranger(host.to_owned()), Some(UNAUTHENTICATED_LIFETIME))
    }

    fn register(&self, holder: Holder, until: Option<Duration>) -> Ticket {
        let mut table = self.0.lock();
        let cut = CancellationToken::new();
        let number = table.next;
        table.next += 1;
        let is_stranger = matches!(holder, Holder::Stranger(_));
        table.open.insert(number, Connection { holder, cut: cut.clone() });
        Ticket { connections: self.clone(), number, is_stranger, cut, until }
    }

    pub(crate) fn cut(&self, subject: &str) {
        self.cut_if(|id, _| id == subject);
    }

    /// Closes connections with a manager's certificate whose holder has been promoted or demoted since. The holder
    /// reconnects and is identified by its current role.
    pub(crate) fn review(&self, is_manager: impl Fn(&str) -> bool) {
        self.cut_if(|id, as_manager| as_manager.is_some_and(|taken| taken != is_manager(id)));
    }

    fn cut_if(&self, is_affected: impl Fn(&str, Option<bool>) -> bool) {
        for connection in self.0.lock().open.values() {
            if matches!(&connection.holder, Holder::Subject(id, as_manager) if is_affected(id, *as_manager)) {
                connection.cut.cancel();
            }
        }
    }
}

impl Table {
    fn evict(&mut self) {
        let mut by_host: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (number, connection) in &self.open {
            if let Holder::Stranger(host) = &connection.holder {
                by_host.entry(host).or_default().push(*number);
            }
        }
        if by_host.values().map(Vec::len).sum::<usize>() < UNAUTHENTICATED_MAX {
            return;
        }
        let oldest = by_host.values().max_by_key(|numbers| numbers.len()).map(|numbers| numbers[0]);
        if let Some(connection) = oldest.and_then(|number| self.open.remove(&number)) {
            connection.cut.cancel();
        }
    }
}

/// The registration of one open connection. Dropped with the connection.
pub(crate) struct Ticket {
    connections: Connections,
    number: u64,
    is_stranger: bool,
    cut: CancellationToken,
    /// Maximum duration of the connection. `None` means no limit while its holder is a member.
    until: Option<Duration>,
}

impl Ticket {
    /// Limits the connection to `time` from now on. An earlier limit stays.
    pub(crate) fn for_at_most(mut self, time: Duration) -> Self {
        self.until = Some(self.until.map_or(time, |until| until.min(time)));
        self
    }

    /// Returns when the connection must close, with the reason. The registration lasts until then, or until the future
    /// is dropped.
    pub(crate) async fn ended(self) -> &'static str {
        let (cut, over) = if self.is_stranger {
            (
                "too many connections without a valid certificate, most of them from this host",
                "the time limit for connections without a valid certificate has passed",
            )
        } else {
            ("the client's role or membership has changed", "the client's certificate has expired")
        };
        match self.until {
            Some(time) if tokio::time::timeout(time, self.cut.cancelled()).await.is_err() => return over,
            Some(_) => {}
            None => self.cut.cancelled().await,
        }
        cut
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.connections.0.lock().open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use futures_util::FutureExt;

    use super::*;

    fn is_cut(ticket: &Ticket) -> bool {
        ticket.cut.is_cancelled()
    }

    #[tokio::test]
    async fn cut_closes_all_connections_of_one_subject_and_no_others() {
        let connections = Connections::default();
        let one = connections.open("w1", None);
        let two = connections.open("w1", None);
        let other = connections.open("w2", None);
        connections.cut("w1");
        assert_eq!([&one, &two, &other].map(is_cut), [true, true, false]);
        drop((one, two, other));
        assert!(connections.0.lock().open.is_empty());
    }

    #[tokio::test]
    async fn review_closes_only_managers_whose_role_has_changed() {
        let connections = Connections::default();
        let manager = connections.open("m1", Some(true));
        let demoted = connections.open("m2", Some(true));
        let promoted = connections.open("m3", Some(false));
        let worker = connections.open("m2", None);
        connections.review(|subject| subject != "m2");
        let found = [&manager, &demoted, &promoted, &worker].map(is_cut);
        assert_eq!(found, [false, true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn connections_without_a_certificate_are_closed_after_a_time_limit() {
        let connections = Connections::default();
        let before = tokio::time::Instant::now();
        connections.stranger("10.0.0.7").ended().await;
        assert_eq!(before.elapsed(), UNAUTHENTICATED_LIFETIME);
        let node = Box::pin(connections.open("w1", None).ended());
        assert!(tokio::time::timeout(UNAUTHENTICATED_LIFETIME * 2, node).await.is_err(), "a node has no time limit");
        let cut = connections.open("w1", None);
        connections.cut("w1");
        assert!(cut.ended().now_or_never().is_some());
        let operator = connections.open("o1", None).for_at_most(UNAUTHENTICATED_LIFETIME * 3);
        let before = tokio::time::Instant::now();
        operator.ended().await;
        assert_eq!(before.elapsed(), UNAUTHENTICATED_LIFETIME * 3, "closed when the certificate expires");
    }

    #[tokio::test]
    async fn a_full_table_closes_the_oldest_connection_of_the_busiest_host() {
        let connections = Connections::default();
        let honest = connections.stranger("10.0.0.8");
        let many: Vec<Ticket> = (1..UNAUTHENTICATED_MAX).map(|_| connections.stranger("10.0.0.7")).collect();
        assert!(many.iter().all(|ticket| !is_cut(ticket)));
        let late = connections.stranger("10.0.0.9");
        assert!(is_cut(&many[0]) && many[1..].iter().all(|ticket| !is_cut(ticket)));
        assert!(!is_cut(&honest) && !is_cut(&late));
        drop((honest, many, late));
        assert!(connections.0.lock().open.is_empty());
    }
}
