//! Records denied calls in the audit log.
//!
//! The first denied call of each kind is recorded at once. Identical calls that follow are only counted, and recorded
//! together every few seconds, so that denied calls cannot fill the log. If there are too many different kinds, the
//! further calls share one record that only gives their number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use wardroom_api::audit;
use wardroom_state::Feature;
use wardroom_state::command::Command;

use crate::auth::authorize::short_method_name;
use crate::auth::caller::{Caller, Identity};
use crate::context::legacy;
use crate::propose::forwarding::Proposer;
use crate::raft::ProposeError;

/// The minimum time between two audit records for denied calls with the same caller, method and reason.
const RECORD_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of kinds of denied call that are counted separately. Two calls are of the same kind if they have
/// the same caller, method and reason.
const KINDS_MAX: usize = 128;
/// Denied calls are counted for each combination of caller, method and reason. All anonymous callers together get at
/// most this many counters, so that one of them cannot use up the rest by calling from many addresses.
const ANONYMOUS_KINDS_MAX: usize = 16;
/// The maximum number of counters of denied calls for one caller, which needs one for each method and reason. The limit
/// keeps one caller from crowding the others out of the audit log.
const KINDS_PER_CALLER_MAX: usize = 32;
const KINDS_PER_ANONYMOUS_CALLER_MAX: usize = 8;
/// The method name in the audit record that lumps together the denied calls for which no counter was left. It must be a
/// valid URL path, because a follower may repeat the denied call on the leader to have it recorded.
const MANY_METHODS: &str = "/many";

/// Counts the denied calls that are not in the audit log yet. Cheap to clone. All clones share the counters.
#[derive(Clone, Default)]
pub(crate) struct DeniedCalls(Arc<Inner>);

#[derive(Default)]
struct Inner {
    counters: Mutex<BTreeMap<DeniedCallKind, Counter>>,
    /// Wakes the loop that writes the records.
    added: Notify,
}

/// Denied calls that agree in all of these fields share one counter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DeniedCallKind {
    caller: String,
    path: String,
    reason: String,
}

/// Returns the name by which a caller's denied calls are grouped. Anonymous callers are distinguished only by host.
fn caller_key(caller: &Caller) -> String {
    if is_anonymous(caller) { format!("stranger at {}", caller.host()) } else { caller.identity.actor_name() }
}

/// Returns whether the caller has no identity that the cluster knows.
fn is_anonymous(caller: &Caller) -> bool {
    matches!(caller.identity, Identity::Nobody | Identity::Unlisted(_))
}

/// Counts the denied calls with one caller, method and reason, so that they can share an audit record.
#[derive(Clone)]
struct Counter {
    caller: Caller,
    path: String,
    reason: String,
    /// The number of denied calls that no audit record includes yet.
    count: u32,
    /// The earliest time at which the next audit record for these denied calls may be written.
    due_at: Instant,
}

impl Counter {
    fn new(caller: Caller, path: &str, reason: &str) -> Self {
        Self { caller, path: path.to_owned(), reason: reason.to_owned(), count: 0, due_at: Instant::now() }
    }

    fn kind(&self) -> DeniedCallKind {
        DeniedCallKind { caller: caller_key(&self.caller), path: self.path.clone(), reason: self.reason.clone() }
    }

    /// Chooses the counter for a denied call, so that the number of counters stays limited.
    ///
    /// Returns `self` if `counters` already has its kind, or has room for it. If the caller has too many counters, the
    /// call goes to one catch-all counter for that caller. If there is no room for the chosen counter either, the call
    /// goes to one catch-all counter for all callers.
    fn apply_limits(mut self, counters: &BTreeMap<DeniedCallKind, Self>) -> Self {
        if !counters.contains_key(&self.kind()) && is_caller_limit_reached(&self.caller, counters) {
            let reason = "Permission denied: too many different refusals to record each";
            self = Self::new(self.caller, MANY_METHODS, reason);
        }
        if !counters.contains_key(&self.kind()) && is_total_limit_reached(&self.caller, counters) {
            // This counter mixes the calls of many callers, so do not attribute it to any one of them.
            let reason = "Permission denied: too many different callers and methods to record each";
            return Self::new(Caller::new(Identity::Nobody, "many callers"), MANY_METHODS, reason);
        }
        self
    }
}

/// Returns whether this caller has used up its share of `counters`, which count denied calls for the audit log.
fn is_caller_limit_reached(caller: &Caller, counters: &BTreeMap<DeniedCallKind, Counter>) -> bool {
    let limit = if is_anonymous(caller) { KINDS_PER_ANONYMOUS_CALLER_MAX } else { KINDS_PER_CALLER_MAX };
    let key = caller_key(caller);
    counters.keys().filter(|kind| kind.caller == key).count() >= limit
}

/// Returns whether `counters`, which count denied calls for the audit log, has no room for another entry for this
/// caller. Anonymous callers also share a lower limit.
fn is_total_limit_reached(caller: &Caller, counters: &BTreeMap<DeniedCallKind, Counter>) -> bool {
    if counters.len() >= KINDS_MAX {
        return true;
    }
    let anonymous_counters = counters.values().filter(|counter| is_anonymous(&counter.caller));
    is_anonymous(caller) && anonymous_counters.count() >= ANONYMOUS_KINDS_MAX
}

impl DeniedCalls {
    /// Counts `count` identical denied calls. They are written to the audit log in the background.
    pub(crate) fn record(&self, caller: &Caller, path: &str, reason: &str, count: u32) {
        // The caller chooses the path, so limit its length.
        let path: String = path.chars().take(128).collect();
        tracing::info!(actor = caller.identity.actor_name(), from = caller.from, method = path, "refused a call");

        let mut counters = self.0.counters.lock();
        let new_counter = Counter::new(caller.clone(), &path, reason).apply_limits(&counters);
        let counter = counters.entry(new_counter.kind()).or_insert(new_counter);
        counter.count = counter.count.saturating_add(count);
        drop(counters);
        self.0.added.notify_one();
    }

    /// Returns copies of the counters of denied calls that are due to be written to the audit log, and resets the
    /// originals. Removes the counters that have had no new calls for `RECORD_INTERVAL`.
    fn take_due(&self, now: Instant) -> Vec<Counter> {
        let mut counters = self.0.counters.lock();
        counters.retain(|_, counter| counter.count > 0 || counter.due_at > now);

        let mut due_counters = Vec::new();
        for counter in counters.values_mut() {
            if counter.due_at <= now && counter.count > 0 {
                due_counters.push(counter.clone());
                counter.count = 0;
                counter.due_at = now + RECORD_INTERVAL;
            }
        }
        due_counters
    }

    /// Adds the calls back to their counter after the audit record could not be written. They are then included in the
    /// next record.
    fn put_back(&self, unwritten: &Counter) {
        if let Some(counter) = self.0.counters.lock().get_mut(&unwritten.kind()) {
            counter.count = counter.count.saturating_add(unwritten.count);
        }
    }

    fn next_due(&self) -> Option<Instant> {
        self.0.counters.lock().values().map(|counter| counter.due_at).min()
    }
}

/// Writes the denied calls to the audit log as their counters become due. Never returns.
pub(crate) async fn run(denied_calls: DeniedCalls, proposer: Proposer) {
    loop {
        for counter in denied_calls.take_due(Instant::now()) {
            let is_done = write_record(&proposer, &counter).await;
            if !is_done {
                denied_calls.put_back(&counter);
            }
        }
        let next_due = denied_calls.next_due();
        tokio::select! {
            biased;
            () = denied_calls.0.added.notified() => {}
            () = tokio::time::sleep_until(next_due.unwrap_or_else(Instant::now)), if next_due.is_some() => {}
        }
    }
}

/// Writes the audit record for one counter. Returns `false` if it has to be retried.
///
/// Only the leader can write the record, so a follower forwards it. During an upgrade, the leader may run a release
/// that does not accept forwarded records. The follower then repeats the denied call on the leader, which denies and
/// records it.
async fn write_record(proposer: &Proposer, counter: &Counter) -> bool {
    let other_leader = proposer.other_leader();
    if let Some(leader) = &other_leader
        && !proposer.local.replica.read(|state| state.supports(Feature::FORWARDED_PROPOSALS))
    {
        return legacy::repeat_on_leader(proposer, leader, &counter.caller, &counter.path, counter.count).await;
    }

    let proposer = if other_leader.is_some() { &proposer.with_forwarding() } else { proposer };
    let reason = audit::DeniedCall { reason: &counter.reason, count: counter.count }.to_string();
    let command = Command::NoteRefusal { method: short_method_name(&counter.path), reason };
    // The state machine refuses the record if the cluster has not been created yet. There is no audit log then, so a
    // refusal counts as done and is not retried.
    matches!(proposer.propose(counter.caller.actor(), command).await, Ok(_) | Err(ProposeError::Refused(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::caller::Identity;

    fn worker(name: &str) -> Caller {
        Caller::new(Identity::Worker(name.into()), "10.0.0.7:1")
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_denied_call_is_recorded_at_once_and_repetitions_are_counted() {
        let denied_calls = DeniedCalls::default();
        denied_calls.record(&worker("w1"), "/x/List", "no", 1);
        let taken = denied_calls.take_due(Instant::now());
        assert_eq!(taken.iter().map(|counter| counter.count).collect::<Vec<_>>(), [1]);
        for _ in 0..1_000 {
            denied_calls.record(&worker("w1"), "/x/List", "no", 1);
        }
        assert!(denied_calls.take_due(Instant::now()).is_empty());
        tokio::time::advance(RECORD_INTERVAL).await;
        let taken = denied_calls.take_due(Instant::now());
        assert_eq!(taken.iter().map(|counter| counter.count).collect::<Vec<_>>(), [1_000]);
        tokio::time::advance(RECORD_INTERVAL).await;
        assert!(denied_calls.take_due(Instant::now()).is_empty());
        assert_eq!(denied_calls.next_due(), None, "a kind without new calls is forgotten");
    }

    #[tokio::test(start_paused = true)]
    async fn invented_methods_cannot_use_unlimited_memory() {
        let denied_calls = DeniedCalls::default();
        for number in 0..10_000 {
            denied_calls.record(&worker("w1"), &format!("/x/{number}"), "no", 1);
        }
        for number in 0..1_000 {
            denied_calls.record(&worker(&format!("other{number}")), "/x/List", "no", 1);
        }
        let taken = denied_calls.take_due(Instant::now());
        assert_eq!(taken.len(), KINDS_MAX + 1);
        let of_first = taken.iter().filter(|counter| caller_key(&counter.caller) == caller_key(&worker("w1")));
        assert_eq!(of_first.count(), KINDS_PER_CALLER_MAX + 1, "one caller leaves room for others");
        assert_eq!(taken.iter().map(|counter| counter.count).sum::<u32>(), 11_000);
        let callable = |counter: &Counter| http::Request::post(&*counter.path).body(()).is_ok();
        assert!(taken.iter().all(callable), "a follower can call each of these paths");
    }

    #[tokio::test(start_paused = true)]
    async fn callers_without_a_certificate_are_distinguished_by_host() {
        let denied_calls = DeniedCalls::default();
        for from in ["10.0.0.7:1", "10.0.0.7:2", "10.0.0.8:1"] {
            denied_calls.record(&Caller::new(Identity::Nobody, from), "/x/Admit", "no", 1);
        }
        let mut counts: Vec<_> = denied_calls.take_due(Instant::now()).iter().map(|counter| counter.count).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn callers_without_a_certificate_cannot_fill_the_audit_chain() {
        let denied_calls = DeniedCalls::default();
        for number in 0..1_000 {
            let from = format!("10.0.{}.{}:1", number / 200, number % 200);
            denied_calls.record(&Caller::new(Identity::Nobody, from), &format!("/a{number}"), "no", 1);
        }
        let taken = denied_calls.take_due(Instant::now());
        assert_eq!(taken.len(), ANONYMOUS_KINDS_MAX + 1, "however many hosts and methods they use");
        assert_eq!(taken.iter().map(|counter| counter.count).sum::<u32>(), 1_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_forwarded_count_is_added_in_full() {
        let denied_calls = DeniedCalls::default();
        denied_calls.record(&worker("w1"), "/x/List", "no", 40);
        denied_calls.record(&worker("w1"), "/x/List", "no", 2);
        let taken = denied_calls.take_due(Instant::now());
        assert_eq!(taken.iter().map(|counter| counter.count).collect::<Vec<_>>(), [42]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_that_could_not_be_written_is_retried() {
        let denied_calls = DeniedCalls::default();
        denied_calls.record(&worker("w1"), "/x/List", "no", 1);
        let taken = denied_calls.take_due(Instant::now());
        denied_calls.put_back(&taken[0]);
        tokio::time::advance(RECORD_INTERVAL).await;
        assert_eq!(denied_calls.take_due(Instant::now()).len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_equal_refusals_are_counted_together() {
        for caller in [worker("w1"), Caller::new(Identity::Nobody, "10.0.0.7:1")] {
            let denied_calls = DeniedCalls::default();
            for reason in ["secret a", "secret b", "secret b", "secret c"] {
                denied_calls.record(&caller, "/x/Lend", reason, 1);
            }
            let taken = denied_calls.take_due(Instant::now());
            let records: Vec<_> = taken.iter().map(|counter| (counter.reason.as_str(), counter.count)).collect();
            assert_eq!(records, [("secret a", 1), ("secret b", 2), ("secret c", 1)]);
        }
    }
}
