//! Records denied calls in the audit chain, and counts repetitions in one record.
//!
//! Each refusal is recorded at once. Equal ones that follow are recorded as a count every few seconds, so that denied
//! calls cannot fill the log. Beyond the limits below, a record says only how many further calls were refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::Request;
use tower::ServiceExt;
use wardroom_api::audit;
use wardroom_api::channel::CALL_DEADLINE;
use wardroom_state::State;
use wardroom_state::command::Command;

use crate::auth::authorize::short;
use crate::auth::caller::{COUNT, Caller, Identity};
use crate::net::Peer;
use crate::net::channel_pool::Lane;
use crate::propose::forwarding::Proposer;
use crate::raft::ProposeError;

/// Time between two records of the same refusal.
const WINDOW: Duration = Duration::from_secs(5);
/// Maximum number of different refusals to track. Further ones are counted together.
const KINDS: usize = 128;
/// The same limit for callers without a certificate, who can use any number of addresses.
const STRANGERS: usize = 16;
/// The same limits for one caller, so that it cannot hide the refusals of others.
const KINDS_OF_CALLER: usize = 32;
const KINDS_OF_STRANGER: usize = 8;
/// The method in the record of calls that are counted together. This must be a valid path, because a follower may call
/// it on the leader.
const MANY_METHODS: &str = "/many";

/// Denied calls that are not in the audit chain yet. Cheap to clone. All clones share them.
#[derive(Clone, Default)]
pub(crate) struct DeniedCalls(Arc<Inner>);

#[derive(Default)]
struct Inner {
    kinds: Mutex<BTreeMap<Kind, DeniedCall>>,
    added: Notify,
}

/// What equal refusals have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    caller: String,
    path: String,
    reason: String,
}

/// Callers without a certificate are distinguished only by host.
fn name_of(caller: &Caller) -> String {
    if is_stranger(caller) { format!("stranger at {}", caller.host()) } else { caller.identity.actor_name() }
}

fn is_stranger(caller: &Caller) -> bool {
    matches!(caller.identity, Identity::Nobody | Identity::Unlisted(_))
}

#[derive(Clone)]
struct DeniedCall {
    caller: Caller,
    path: String,
    reason: String,
    /// Number of denied calls that no record includes yet.
    count: u32,
    due: Instant,
}

impl DeniedCall {
    fn new(caller: Caller, path: &str, reason: &str) -> Self {
        Self { caller, path: path.to_owned(), reason: reason.to_owned(), count: 0, due: Instant::now() }
    }

    fn kind(&self) -> Kind {
        Kind { caller: name_of(&self.caller), path: self.path.clone(), reason: self.reason.clone() }
    }

    /// The record that counts this call: its own, unless there is no room for another one.
    fn within_limits(mut self, kinds: &BTreeMap<Kind, Self>) -> Self {
        let name = name_of(&self.caller);
        let own_max = if is_stranger(&self.caller) { KINDS_OF_STRANGER } else { KINDS_OF_CALLER };
        let own = || kinds.keys().filter(|kind| kind.caller == name).count();
        if !kinds.contains_key(&self.kind()) && own() >= own_max {
            self =
                Self::new(self.caller, MANY_METHODS, "Permission denied: too many different refusals to record each");
        }
        let strangers = || kinds.values().filter(|waiting| is_stranger(&waiting.caller)).count();
        let is_full = kinds.len() >= KINDS || is_stranger(&self.caller) && strangers() >= STRANGERS;
        if is_full && !kinds.contains_key(&self.kind()) {
            // Use an unknown caller, so that no single caller is recorded for the calls of others.
            let reason = "Permission denied: too many different callers and methods to record each";
            return Self::new(Caller::new(Identity::Nobody, "many callers"), MANY_METHODS, reason);
        }
        self
    }
}

impl DeniedCalls {
    pub(crate) fn note(&self, caller: &Caller, path: &str, reason: &str, count: u32) {
        let path: String = path.chars().take(128).collect();
        tracing::info!(actor = caller.identity.actor_name(), from = caller.from, method = path, "refused a call");
        let mut kinds = self.0.kinds.lock();
        let denied = DeniedCall::new(caller.clone(), &path, reason).within_limits(&kinds);
        let waiting = kinds.entry(denied.kind()).or_insert(denied);
        waiting.count = waiting.count.saturating_add(count);
        drop(kinds);
        self.0.added.notify_one();
    }

    /// Takes the records that are due. Forgets kinds without new calls since their last record.
    fn take(&self, now: Instant) -> Vec<DeniedCall> {
        let mut kinds = self.0.kinds.lock();
        kinds.retain(|_, denied| denied.count > 0 || denied.due > now);
        let due = kinds.values_mut().filter(|denied| denied.due <= now && denied.count > 0);
        due.map(|denied| {
            let taken = denied.clone();
            denied.count = 0;
            denied.due = now + WINDOW;
            taken
        })
        .collect()
    }

    /// Counts the calls of a record again that could not be written. They are due after the next interval.
    fn put_back(&self, note: &DeniedCall) {
        if let Some(denied) = self.0.kinds.lock().get_mut(&note.kind()) {
            denied.count = denied.count.saturating_add(note.count);
        }
    }

    fn next_due(&self) -> Option<Instant> {
        self.0.kinds.lock().values().map(|denied| denied.due).min()
    }
}

pub(crate) async fn run(refusals: DeniedCalls, proposer: Proposer) {
    loop {
        for note in refusals.take(Instant::now()) {
            if !write(&proposer, &note).await {
                refusals.put_back(&note);
            }
        }
        let next = refusals.next_due();
        tokio::select! {
            biased;
            () = refusals.0.added.notified() => {}
            () = tokio::time::sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
        }
    }
}

/// Writes one record. A follower forwards it to the leader. Until all managers are upgraded, the leader may not accept
/// it, and gets the call itself.
async fn write(proposer: &Proposer, note: &DeniedCall) -> bool {
    let leader = proposer.other_leader();
    if let Some(leader) = &leader
        && !proposer.local.replica.read(State::has_format_4)
    {
        return repeat_on_leader(proposer, leader, note).await;
    }
    let proposer = if leader.is_some() { &proposer.routed() } else { proposer };
    let reason = audit::DeniedCall { reason: &note.reason, count: note.count }.to_string();
    let command = Command::NoteRefusal { method: short(&note.path), reason };
    // Before the cluster is created there is no audit chain, so the record is dropped.
    matches!(proposer.propose(note.caller.actor(), command).await, Ok(_) | Err(ProposeError::Refused(_)))
}

/// Repeats a denied call on the leader on behalf of the caller, so that the leader denies and records it. Returns
/// whether it did.
async fn repeat_on_leader(proposer: &Proposer, leader: &Peer, note: &DeniedCall) -> bool {
    let mut bodyless = note.caller.vouch(Request::new(()));
    bodyless.metadata_mut().insert(COUNT, note.count.into());
    let Ok(mut request) = http::Request::post(&note.path).body(tonic::body::Body::empty()) else {
        tracing::error!(path = note.path, "cannot record denied calls of a method with an invalid path");
        return true;
    };
    *request.headers_mut() = bodyless.into_parts().0.into_headers();
    request.headers_mut().insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/grpc"));
    let (connection, attempt) = proposer.channels.attempt(leader, Lane::Urgent);
    let is_answered = matches!(tokio::time::timeout(CALL_DEADLINE, connection.oneshot(request)).await, Ok(Ok(_)));
    if is_answered {
        attempt.answered();
    }
    is_answered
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
        let refusals = DeniedCalls::default();
        refusals.note(&worker("w1"), "/x/List", "no", 1);
        let taken = refusals.take(Instant::now());
        assert_eq!(taken.iter().map(|note| note.count).collect::<Vec<_>>(), [1]);
        for _ in 0..1_000 {
            refusals.note(&worker("w1"), "/x/List", "no", 1);
        }
        assert!(refusals.take(Instant::now()).is_empty());
        tokio::time::advance(WINDOW).await;
        let taken = refusals.take(Instant::now());
        assert_eq!(taken.iter().map(|note| note.count).collect::<Vec<_>>(), [1_000]);
        tokio::time::advance(WINDOW).await;
        assert!(refusals.take(Instant::now()).is_empty());
        assert_eq!(refusals.next_due(), None, "a kind without new calls is forgotten");
    }

    #[tokio::test(start_paused = true)]
    async fn invented_methods_cannot_use_unlimited_memory() {
        let refusals = DeniedCalls::default();
        for number in 0..10_000 {
            refusals.note(&worker("w1"), &format!("/x/{number}"), "no", 1);
        }
        for number in 0..1_000 {
            refusals.note(&worker(&format!("other{number}")), "/x/List", "no", 1);
        }
        let taken = refusals.take(Instant::now());
        assert_eq!(taken.len(), KINDS + 1);
        let of_first = taken.iter().filter(|note| name_of(&note.caller) == name_of(&worker("w1")));
        assert_eq!(of_first.count(), KINDS_OF_CALLER + 1, "one caller leaves room for others");
        assert_eq!(taken.iter().map(|note| note.count).sum::<u32>(), 11_000);
        let callable = |note: &DeniedCall| http::Request::post(&*note.path).body(()).is_ok();
        assert!(taken.iter().all(callable), "a follower can call each of these paths");
    }

    #[tokio::test(start_paused = true)]
    async fn callers_without_a_certificate_are_distinguished_by_host() {
        let refusals = DeniedCalls::default();
        for from in ["10.0.0.7:1", "10.0.0.7:2", "10.0.0.8:1"] {
            refusals.note(&Caller::new(Identity::Nobody, from), "/x/Admit", "no", 1);
        }
        let mut counts: Vec<_> = refusals.take(Instant::now()).iter().map(|note| note.count).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn callers_without_a_certificate_cannot_fill_the_audit_chain() {
        let refusals = DeniedCalls::default();
        for number in 0..1_000 {
            let from = format!("10.0.{}.{}:1", number / 200, number % 200);
            refusals.note(&Caller::new(Identity::Nobody, from), &format!("/a{number}"), "no", 1);
        }
        let taken = refusals.take(Instant::now());
        assert_eq!(taken.len(), STRANGERS + 1, "however many hosts and methods they use");
        assert_eq!(taken.iter().map(|note| note.count).sum::<u32>(), 1_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_forwarded_count_is_added_in_full() {
        let refusals = DeniedCalls::default();
        refusals.note(&worker("w1"), "/x/List", "no", 40);
        refusals.note(&worker("w1"), "/x/List", "no", 2);
        let taken = refusals.take(Instant::now());
        assert_eq!(taken.iter().map(|note| note.count).collect::<Vec<_>>(), [42]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_that_could_not_be_written_is_retried() {
        let refusals = DeniedCalls::default();
        refusals.note(&worker("w1"), "/x/List", "no", 1);
        let taken = refusals.take(Instant::now());
        refusals.put_back(&taken[0]);
        tokio::time::advance(WINDOW).await;
        assert_eq!(refusals.take(Instant::now()).len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_equal_refusals_are_counted_together() {
        for caller in [worker("w1"), Caller::new(Identity::Nobody, "10.0.0.7:1")] {
            let refusals = DeniedCalls::default();
            for reason in ["secret a", "secret b", "secret b", "secret c"] {
                refusals.note(&caller, "/x/Lend", reason, 1);
            }
            let taken = refusals.take(Instant::now());
            let records: Vec<_> = taken.iter().map(|note| (note.reason.as_str(), note.count)).collect();
            assert_eq!(records, [("secret a", 1), ("secret b", 2), ("secret c", 1)]);
        }
    }
}
