//! Holds the plaintext of assigned versions in memory. A value is wiped when no task needs it, or when its lease has
//! expired. Each version is stored once.
//!
//! A *lease* is how long the worker may keep a value without contact with the leader. Leases use the monotonic clock,
//! which stops while the machine is suspended. During that time no program can read the secrets, and this worker could
//! not erase them. After the machine resumes, the rest of the lease still applies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use wardroom_keys::SecretBytes;

use crate::ids::VersionId;

/// The plaintext of one version of a secret, with the settings for its delivery.
#[derive(Default)]
pub(crate) struct Value {
    pub(crate) bytes: SecretBytes,
    /// The key for the keyed hash by which the worker proves to the managers that it has written this value correctly.
    pub(crate) digest_key: SecretBytes,
    pub(crate) driver: Driver,
    /// How long the value may be kept without contact with the leader. `None` means indefinitely.
    pub(crate) lease: Option<Duration>,
}

/// How a value becomes the content of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Driver {
    #[default]
    Plain,
    /// The value is a template in Go's template language.
    Golang,
    /// The name of a template driver that only newer versions know.
    Unknown(String),
}

impl Driver {
    pub(crate) fn from_name(name: &str) -> Self {
        match name {
            "" => Self::Plain,
            "golang" => Self::Golang,
            other => Self::Unknown(other.escape_default().to_string()),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leases {
    /// The shortest lease (time limit without contact) among the values held. The worker must reach the leader more
    /// often than this, or it has to erase that value.
    pub(crate) shortest: Option<Duration>,
    /// Whether an assigned value is missing because its lease has expired. Only a new session brings it back.
    pub(crate) any_expired: bool,
}

/// The values that the tasks of one worker share. A task borrows a value only while it writes the file.
pub(crate) struct Values(Mutex<Store>);

struct Store {
    /// When the worker last heard from the leader. A value expires when its lease time has passed since then.
    last_contact: Instant,
    values: BTreeMap<VersionId, Entry>,
}

enum Entry {
    Held(Arc<Value>),
    /// The version is still assigned, but its value was erased because its lease had expired.
    Expired,
}

impl Entry {
    fn value(&self) -> Option<&Arc<Value>> {
        match self {
            Self::Held(value) => Some(value),
            Self::Expired => None,
        }
    }
}

impl Default for Values {
    fn default() -> Self {
        Self(Mutex::new(Store { last_contact: Instant::now(), values: BTreeMap::new() }))
    }
}

impl Store {
    fn is_past_lease(&self, value: &Value) -> bool {
        value.lease.is_some_and(|lease| lease <= self.last_contact.elapsed())
    }
}

impl Values {
    /// Stores a value, and returns whether the tasks that use it must be sent their assignment again.
    ///
    /// That is the case if the value had expired and is now back, or if it has gained or lost a lease (a time limit).
    pub(crate) fn insert(&self, version: VersionId, value: Value) -> bool {
        let has_lease = value.lease.is_some();
        match self.0.lock().values.insert(version, Entry::Held(Arc::new(value))) {
            Some(Entry::Expired) => true,
            Some(Entry::Held(previous)) => previous.lease.is_some() != has_lease,
            // The value is new to this run of the worker, but an adopted task may already have it in a file. Adopted
            // tasks assume that their values have no lease, so they must be told if this one does.
            None => has_lease,
        }
    }

    /// Removes the values that are not needed. Their bytes are wiped as soon as no task is using them.
    pub(crate) fn retain(&self, is_needed: impl Fn(&VersionId) -> bool) {
        self.0.lock().values.retain(|version, _| is_needed(version));
    }

    pub(crate) fn clear(&self) {
        self.0.lock().values.clear();
    }

    pub(crate) fn find(&self, version: &VersionId) -> Option<Arc<Value>> {
        self.0.lock().values.get(version)?.value().cloned()
    }

    /// Restarts the leases of all values, because the worker was in contact with the leader at the time `contact`.
    ///
    /// That is when a message from the leader arrived, or when we sent a request that the leader then answered.
    pub(crate) fn renew_leases(&self, contact: Instant) {
        let mut store = self.0.lock();
        store.last_contact = store.last_contact.max(contact);
    }

    /// The versions whose leases have expired, and that are not erased yet.
    pub(crate) fn expired(&self) -> Vec<VersionId> {
        let store = self.0.lock();
        let mut versions = Vec::new();
        for (version, entry) in &store.values {
            if let Entry::Held(value) = entry
                && store.is_past_lease(value)
            {
                versions.push(version.clone());
            }
        }
        versions
    }

    /// Erases a version whose lease has expired, but remembers that it is assigned.
    pub(crate) fn expire(&self, version: &VersionId) {
        if let Some(entry) = self.0.lock().values.get_mut(version) {
            *entry = Entry::Expired;
        }
    }

    /// Whether the lease of `version` has expired, even if the value is not erased yet.
    pub(crate) fn has_expired(&self, version: &VersionId) -> bool {
        let store = self.0.lock();
        match store.values.get(version) {
            Some(Entry::Held(value)) => store.is_past_lease(value),
            Some(Entry::Expired) => true,
            None => false,
        }
    }

    /// Whether `version` has a lease, running or expired.
    pub(crate) fn has_lease(&self, version: &VersionId) -> bool {
        match self.0.lock().values.get(version) {
            Some(Entry::Held(value)) => value.lease.is_some(),
            Some(Entry::Expired) => true,
            None => false,
        }
    }

    pub(crate) fn leases(&self) -> Leases {
        let store = self.0.lock();
        Leases {
            shortest: store.values.values().filter_map(|entry| entry.value()?.lease).min(),
            any_expired: store.values.values().any(|entry| matches!(entry, Entry::Expired)),
        }
    }

    /// The time at which the next lease expires if there is no further contact with the leader. `None` if no lease is
    /// running, or if that time is too far in the future to be represented.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        let shortest = self.leases().shortest?;
        self.0.lock().last_contact.checked_add(shortest)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn version(name: &str) -> VersionId {
        VersionId::new(name)
    }

    fn leased(lease: Option<Duration>) -> Value {
        Value { lease, ..Value::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_counts_from_the_last_contact() {
        let begun = Instant::now();
        let values = Values::default();
        assert_eq!(values.next_expiry(), None);
        values.insert(version("long"), leased(Some(30 * SECOND)));
        values.insert(version("short"), leased(Some(10 * SECOND)));
        values.insert(version("for ever"), leased(None));
        assert_eq!(values.next_expiry(), Some(begun + 10 * SECOND));
        values.renew_leases(begun + 5 * SECOND);
        values.renew_leases(begun + 2 * SECOND);
        assert_eq!(values.next_expiry(), Some(begun + 15 * SECOND), "an older answer takes nothing back");
        advance(14 * SECOND).await;
        assert!(values.expired().is_empty());
        advance(SECOND).await;
        assert_eq!(values.expired(), [version("short")]);
        assert!(values.has_expired(&version("short")) && values.find(&version("short")).is_some());
        values.expire(&version("short"));
        assert!(values.has_expired(&version("short")) && values.find(&version("short")).is_none());
        assert_eq!(values.leases(), Leases { shortest: Some(30 * SECOND), any_expired: true });
        assert_eq!(values.next_expiry(), Some(begun + 35 * SECOND));
        assert!(values.expired().is_empty(), "it expires once");
    }

    #[tokio::test(start_paused = true)]
    async fn a_value_that_is_received_again_is_no_longer_missing() {
        let values = Values::default();
        for name in ["a", "b", "c"] {
            assert!(values.insert(version(name), leased(Some(SECOND))), "an adopted task has to learn of its lease");
            values.expire(&version(name));
        }
        assert!(values.insert(version("a"), leased(Some(SECOND))) && values.insert(version("b"), leased(None)));
        assert!(!values.insert(version("a"), leased(Some(SECOND * 2))), "a changed lease applies at once");
        assert!(values.insert(version("a"), leased(None)), "a task without a lease can be adopted");
        values.retain(|kept| *kept != version("c"));
        assert_eq!(values.leases(), Leases::default());
    }

    #[tokio::test]
    async fn a_lease_may_be_too_long_to_be_represented() {
        let values = Values::default();
        values.insert(version("a"), leased(Some(Duration::from_secs(u64::MAX))));
        assert_eq!(values.next_expiry(), None);
        assert!(!values.has_expired(&version("a")));
    }
}
