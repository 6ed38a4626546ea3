//! Tracks open TLS connections by certificate, so that they can be closed when their node or operator is removed.
//!
//! Callers without a valid certificate get few connections, and each of them only for a short time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Maximum number of open connections without a valid certificate.
const UNAUTHENTICATED_MAX: usize = 64;
/// How long a connection without a valid certificate may stay open. Such connections are for joining the cluster, which
/// takes only one call.
pub(crate) const UNAUTHENTICATED_LIFETIME: Duration = Duration::from_secs(30);

/// The open connections on the TLS port. Cheap to clone; all clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Connections(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    next_id: u64,
    /// The connections by id. Ids increase, so the oldest connection comes first.
    open: BTreeMap<u64, Connection>,
}

struct Connection {
    client: Client,
    /// Cancelling this token closes the connection.
    close: CancellationToken,
}

enum Client {
    /// A caller with a valid certificate.
    Authenticated {
        subject: String,
        /// Only for a client with a manager's certificate: whether it was treated as a manager when it connected. It is
        /// `Some(false)` for a demoted manager that still uses its old certificate.
        accepted_as_manager: Option<bool>,
    },
    Unauthenticated {
        host: String,
    },
}

impl Connections {
    /// Registers a connection from the node or operator `subject`, which has a valid certificate.
    ///
    /// `accepted_as_manager` is `None` unless that is a manager's certificate. It is `Some(false)` if the manager has
    /// been demoted since.
    pub(crate) fn register(&self, subject: &str, accepted_as_manager: Option<bool>) -> Registration {
        self.insert(Client::Authenticated { subject: subject.to_owned(), accepted_as_manager }, None)
    }

    /// Registers a connection without a valid certificate. If there are already too many such connections, an older one
    /// is closed to make room.
    pub(crate) fn register_unauthenticated(&self, host: &str) -> Registration {
        self.0.lock().evict_if_full();
        self.insert(Client::Unauthenticated { host: host.to_owned() }, Some(UNAUTHENTICATED_LIFETIME))
    }

    fn insert(&self, client: Client, time_limit: Option<Duration>) -> Registration {
        let mut table = self.0.lock();
        let close = CancellationToken::new();
        let id = table.next_id;
        table.next_id += 1;
        let is_authenticated = matches!(client, Client::Authenticated { .. });
        table.open.insert(id, Connection { client, close: close.clone() });
        Registration { connections: self.clone(), id, is_authenticated, close, time_limit }
    }

    /// Closes all connections of a node or operator.
    pub(crate) fn close_all_of(&self, removed_subject: &str) {
        for connection in self.0.lock().open.values() {
            if let Client::Authenticated { subject, .. } = &connection.client
                && subject == removed_subject
            {
                connection.close.cancel();
            }
        }
    }

    /// Closes connections with a manager's certificate whose holder has been promoted or demoted since it connected.
    /// The holder reconnects and is identified by its current role.
    pub(crate) fn close_if_role_changed(&self, is_manager: impl Fn(&str) -> bool) {
        for connection in self.0.lock().open.values() {
            if let Client::Authenticated { subject, accepted_as_manager: Some(was_manager) } = &connection.client
                && *was_manager != is_manager(subject)
            {
                connection.close.cancel();
            }
        }
    }
}

impl Table {
    /// Makes room for another unauthenticated connection if the limit is reached. It finds the host with the most such
    /// connections, and closes that host's oldest one.
    fn evict_if_full(&mut self) {
        let mut ids_by_host: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (id, connection) in &self.open {
            if let Client::Unauthenticated { host } = &connection.client {
                ids_by_host.entry(host).or_default().push(*id);
            }
        }
        let unauthenticated_count: usize = ids_by_host.values().map(Vec::len).sum();
        if unauthenticated_count < UNAUTHENTICATED_MAX {
            return;
        }

        let Some(ids_of_busiest_host) = ids_by_host.values().max_by_key(|ids| ids.len()) else {
            return;
        };
        let oldest_id = ids_of_busiest_host[0];
        if let Some(connection) = self.open.remove(&oldest_id) {
            connection.close.cancel();
        }
    }
}

/// A guard for one connection's entry in [`Connections`]. Dropping the guard removes the entry.
pub(crate) struct Registration {
    connections: Connections,
    id: u64,
    is_authenticated: bool,
    close: CancellationToken,
    /// Maximum duration of the connection. With `None`, it stays open for as long as its client is in the cluster.
    time_limit: Option<Duration>,
}

impl Registration {
    /// Limits the duration of the connection, unless it already has a shorter limit.
    pub(crate) fn with_time_limit(mut self, limit: Duration) -> Self {
        let existing_limit = self.time_limit.unwrap_or(Duration::MAX);
        self.time_limit = Some(existing_limit.min(limit));
        self
    }

    /// Waits until this manager wants the connection closed, and returns the reason. The connection stays registered
    /// until then, or until the future is dropped.
    pub(crate) async fn wait_for_close(self) -> &'static str {
        let (eviction_reason, timeout_reason) = if self.is_authenticated {
            ("the client's role or membership has changed", "the client's certificate has expired")
        } else {
            (
                "too many connections without a valid certificate, most of them from this host",
                "the time limit for connections without a valid certificate has passed",
            )
        };

        let Some(time_limit) = self.time_limit else {
            self.close.cancelled().await;
            return eviction_reason;
        };
        match tokio::time::timeout(time_limit, self.close.cancelled()).await {
            Ok(()) => eviction_reason,
            Err(_elapsed) => timeout_reason,
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.connections.0.lock().open.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn is_closed(registration: &Registration) -> bool {
        registration.close.is_cancelled()
    }

    #[tokio::test]
    async fn cut_closes_all_connections_of_one_subject_and_no_others() {
        let connections = Connections::default();
        let one = connections.register("w1", None);
        let two = connections.register("w1", None);
        let other = connections.register("w2", None);
        connections.close_all_of("w1");
        assert_eq!([&one, &two, &other].map(is_closed), [true, true, false]);
        drop((one, two, other));
        assert!(connections.0.lock().open.is_empty());
    }

    #[tokio::test]
    async fn review_closes_only_managers_whose_role_has_changed() {
        let connections = Connections::default();
        let manager = connections.register("m1", Some(true));
        let demoted = connections.register("m2", Some(true));
        let promoted = connections.register("m3", Some(false));
        let worker = connections.register("m2", None);
        connections.close_if_role_changed(|subject| subject != "m2");
        let closed = [&manager, &demoted, &promoted, &worker].map(is_closed);
        assert_eq!(closed, [false, true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn connections_without_a_certificate_are_closed_after_a_time_limit() {
        let connections = Connections::default();
        let before = tokio::time::Instant::now();
        connections.register_unauthenticated("10.0.0.7").wait_for_close().await;
        assert_eq!(before.elapsed(), UNAUTHENTICATED_LIFETIME);
        let node = Box::pin(connections.register("w1", None).wait_for_close());
        assert!(tokio::time::timeout(UNAUTHENTICATED_LIFETIME * 2, node).await.is_err(), "a node has no time limit");
        let cut = connections.register("w1", None);
        connections.close_all_of("w1");
        assert!(cut.wait_for_close().now_or_never().is_some());
        let operator = connections.register("o1", None).with_time_limit(UNAUTHENTICATED_LIFETIME * 3);
        let before = tokio::time::Instant::now();
        operator.wait_for_close().await;
        assert_eq!(before.elapsed(), UNAUTHENTICATED_LIFETIME * 3, "closed when the certificate expires");
    }

    #[tokio::test]
    async fn a_full_table_closes_the_oldest_connection_of_the_busiest_host() {
        let connections = Connections::default();
        let honest = connections.register_unauthenticated("10.0.0.8");
        let many: Vec<Registration> =
            (1..UNAUTHENTICATED_MAX).map(|_| connections.register_unauthenticated("10.0.0.7")).collect();
        assert!(many.iter().all(|registration| !is_closed(registration)));
        let newest = connections.register_unauthenticated("10.0.0.9");
        assert!(is_closed(&many[0]) && many[1..].iter().all(|registration| !is_closed(registration)));
        assert!(!is_closed(&honest) && !is_closed(&newest));
        drop((honest, many, newest));
        assert!(connections.0.lock().open.is_empty());
    }
}
