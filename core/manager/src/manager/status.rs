//! Publishes this manager's status whenever something worth showing changes.
//!
//! Raft's metrics change with every heartbeat. A new leader is published at once. A status is published only when more
//! than timestamps changed, and at most four times a second. Nothing here polls, except a full disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::v1;
use wardroom_keys::{KeyMemory, hex};
use wardroom_state::FORMAT;
use wardroom_state::model::ids::NodeId;

use crate::context::Context;
use crate::disk_keys::{KeyProgress, due_ms};
use crate::manager::background_tasks::BackgroundTasks;
use crate::net::Peer;
use crate::raft::{Leadership, RaftStatus};

/// Shortest time between two published statuses.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);
/// Shortest time between two looks at Raft's entries and heartbeats, which change many times for each write.
const DATA_INTERVAL: Duration = Duration::from_millis(20);
/// How many of the log's newest terms a status lists.
const TERMS_REPORTED: usize = 16;
/// How long a leader that is the only voter counts as confirmed.
const ALWAYS: Duration = Duration::from_secs(365 * 24 * 3600);
/// Pause between two checks of a full disk, because freed space may not show otherwise.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a follower may accept no entries before it is reported.
const STALLED_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Reporter {
    pub(crate) context: Context,
    pub(crate) key_progress: watch::Receiver<KeyProgress>,
    /// Problems that the surrounding process has found.
    pub(crate) problems: watch::Receiver<Vec<String>>,
    /// What is wrong with this manager's clock.
    pub(crate) clock_problem: watch::Receiver<Option<String>>,
    pub(crate) leadership: watch::Sender<Leadership>,
}

/// The values that a [`Reporter`] publishes besides the leadership.
#[derive(Clone)]
pub(crate) struct Reports {
    pub(crate) status: watch::Receiver<v1::ManagerStatus>,
    pub(crate) members: watch::Receiver<Vec<Peer>>,
}

struct Senders {
    status: watch::Sender<v1::ManagerStatus>,
    members: watch::Sender<Vec<Peer>>,
}

/// What the reporter has seen and published so far.
struct ReporterState {
    elections: Elections,
    /// The last Raft status, and whether a quorum had confirmed it.
    seen: Option<(RaftStatus, bool)>,
    /// On a leader: when its quorum's last answer becomes too old to rely on.
    confirmed_until: Option<Instant>,
    /// When a full disk is checked again.
    next_disk_check: Option<Instant>,
    /// Since when the leader has had each of its followers, by node id.
    follows_since: BTreeMap<String, Instant>,
    stalled: BTreeSet<String>,
}

impl Reporter {
    /// Starts publishing, until the manager stops.
    pub(crate) fn start(self, tasks: &BackgroundTasks) -> Reports {
        let mut memory = ReporterState {
            elections: Elections::default(),
            seen: None,
            confirmed_until: None,
            next_disk_check: None,
            follows_since: BTreeMap::new(),
            stalled: BTreeSet::new(),
        };
        let view = self.context.consensus.view();
        let senders = Senders {
            status: watch::Sender::new(self.status(&view, &mut memory)),
            members: watch::Sender::new(view.members()),
        };
        let reports = Reports { status: senders.status.subscribe(), members: senders.members.subscribe() };
        self.leadership.send_replace(view.leadership(self.confirmed_until(&view).is_some()));
        tasks.start(self.run(senders, memory));
        reports
    }

    async fn run(self, senders: Senders, mut memory: ReporterState) {
        let mut changes = self.context.consensus.changes();
        let mut key_progress = self.key_progress.clone();
        let mut problems = self.problems.clone();
        let mut clock_problem = self.clock_problem.clone();
        let mut sources = self.context.tables.sources.subscribe();
        let mut lost_entries = self.context.consensus.acknowledgements.changes();
        let mut slow_motion = self.context.consensus.timing.slow_motion();
        let failure = &self.context.consensus.failure;
        let mut next = Instant::now();
        let mut next_data = next;
        let mut pending = true;
        loop {
            // A new leader may act once it has applied the entries of before.
            let waits_to_lead = self.context.consensus.leads() && !self.leadership.borrow().mine;
            let with_data = waits_to_lead || Instant::now() >= next_data;
            tokio::select! {
            biased;
            () = self.context.stop.cancelled() => return,
            () = failure.reported() => return self.ended(&senders),
            moved = changes.next_of(with_data) => match moved {
                Ok(()) => {
                    next_data = Instant::now() + DATA_INTERVAL;
                    pending |= self.handle_raft_change(&senders, &mut memory);
                }
                Err(reason) => {
                    self.ended(&senders);
                    return failure.report(reason.to_string());
                }
            },
            () = tokio::time::sleep_until(next_data), if !with_data => {}
            // Other managers wait for these changes, so publish them at once.
            progress = key_progress.changed() => match progress {
                Ok(()) => {
                    pending = true;
                    next = Instant::now();
                }
                Err(_) => return,
            },
            Ok(()) = lost_entries.changed() => pending = true,
            Ok(()) = problems.changed() => pending = true,
            Ok(()) = clock_problem.changed() => pending = true,
            Ok(()) = sources.changed() => pending = true,
            Ok(()) = slow_motion.changed() => pending = true,
            () = at(memory.next_disk_check) => {
                // `room` updates whether the disk is full.
                self.context.consensus.log.room(0).await;
                memory.next_disk_check = None;
                pending = true;
            }
            () = at(memory.confirmed_until) => {
                memory.confirmed_until = None;
                pending |= self.publish_leadership(&senders, &mut memory, self.context.consensus.view());
            }
            () = tokio::time::sleep_until(next), if pending => {
                pending = false;
                next = Instant::now() + PUBLISH_INTERVAL;
                let status = self.status(&self.context.consensus.view(), &mut memory);
                senders.status.send_replace(status);
            }
                   }
        }
    }

    /// Reads Raft's new status. Returns whether the others have to know more than that there was a heartbeat.
    fn handle_raft_change(&self, senders: &Senders, memory: &mut ReporterState) -> bool {
        let view = self.context.consensus.view();
        memory.confirmed_until = self.confirmed_until(&view);
        let published_us = senders.status.borrow().answer_us;
        let has_stalled = self.update_stalled(&view, memory);
        self.publish_leadership(senders, memory, view)
            || has_stalled
            || self.context.consensus.timing.has_answer_time_changed(published_us)
    }

    /// Finds the followers that accept no entries, although they may answer other calls. Returns whether that is news.
    fn update_stalled(&self, view: &RaftStatus, memory: &mut ReporterState) -> bool {
        let since = |id: &String| memory.follows_since.get(id).copied().unwrap_or_else(Instant::now);
        let followers = view.followers().into_iter().map(|follower| (since(&follower.node_id), follower.node_id));
        memory.follows_since = followers.map(|(since, id)| (id, since)).collect();
        let is_stalled = |(id, since): &(&String, &Instant)| {
            since.elapsed() >= STALLED_AFTER && !self.context.managers.has_progressed(id, STALLED_AFTER)
        };
        let stalled: BTreeSet<String> =
            memory.follows_since.iter().filter(is_stalled).map(|(id, _)| id.clone()).collect();
        let is_news = stalled != memory.stalled;
        memory.stalled = stalled;
        is_news
    }

    fn publish_leadership(&self, senders: &Senders, memory: &mut ReporterState, view: RaftStatus) -> bool {
        let confirmed = memory.confirmed_until.is_some();
        let has_changed =
            !memory.seen.as_ref().is_some_and(|(seen, was)| *was == confirmed && seen.equals_except_times(&view));
        if has_changed {
            let leader = view.leader_peer().map(|peer| peer.node_id);
            memory.elections.observe(
                view.term,
                leader,
                self.context.clock.now_ms(),
                self.context.consensus.last_heard(),
            );
            publish_if_changed(&self.leadership, view.leadership(confirmed));
            publish_if_changed(&senders.members, view.members());
            memory.seen = Some((view, confirmed));
        }
        has_changed
    }

    /// Until when this leader may rely on its quorum's last answer. `None` if there was no recent answer. The time also
    /// runs out if Raft hangs.
    fn confirmed_until(&self, view: &RaftStatus) -> Option<Instant> {
        let now = Instant::now();
        if view.is_only_voter() {
            return Some(now + ALWAYS);
        }
        Some(now + view.confirmation_left(self.context.consensus.timing.now())?)
    }

    fn ended(&self, senders: &Senders) {
        let at_ms = self.context.clock.now_ms();
        senders.status.send_modify(|status| {
            "stopped".clone_into(&mut status.role);
            status.leader.clear();
            status.at_ms = at_ms;
        });
        publish_if_changed(&self.leadership, Leadership::default());
    }

    fn status(&self, view: &RaftStatus, memory: &mut ReporterState) -> v1::ManagerStatus {
        let (applied, digest) = self.context.consensus.run_blocking(|| self.context.replica.digest());
        let log = self.context.consensus.log_status();
        let at_ms = self.context.clock.now_ms();
        let is_full = self.context.consensus.log.is_full();
        if is_full && memory.next_disk_check.is_none() {
            memory.next_disk_check = Some(Instant::now() + DISK_CHECK_INTERVAL);
        }
        let timing = self.context.consensus.timing.now();
        let terms = self.context.consensus.log.reader().term_starts(TERMS_REPORTED).into_iter();
        let acked = |ms: u64| at_ms.saturating_sub_unsigned(ms);
        v1::ManagerStatus {
            node_id: self.context.config.node_id.clone(),
            hostname: self.context.config.hostname.clone(),
            raft_id: self.context.config.raft_id,
            format: FORMAT.into(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: view.role.to_owned(),
            term: view.term,
            voted_for: view.node_id_of(view.voted_for),
            leader: view.leader_peer().map(|peer| peer.node_id).unwrap_or_default(),
            first_index: view.pointers.first,
            last_index: view.pointers.last,
            committed: view.pointers.committed,
            applied,
            snapshot_index: view.snapshot,
            followers: view.followers(),
            stalled: memory.stalled.iter().cloned().collect(),
            elections: memory.elections.recent(),
            digest: hex(&digest[..8]),
            log: Some(log),
            keys: Some(self.keys()),
            at_ms,
            heartbeat_ms: timing.heartbeat_ms,
            election_min_ms: timing.election_min_ms,
            election_max_ms: timing.election_max_ms,
            quorum_acked_ms: view.quorum_acked_ms_ago.map(acked).unwrap_or_default(),
            troubles: self.problems(view, is_full, &log),
            answer_us: u64::try_from(self.context.consensus.timing.answer_time().as_micros()).unwrap_or(u64::MAX),
            is_disk_full: is_full,
            sources: self.context.tables.sources.all(),
            is_embedded: self.context.config.is_embedded,
            is_slowed: *self.context.consensus.timing.slow_motion().borrow(),
            terms: terms.map(|(term, index)| v1::TermStart { term, index }).collect(),
        }
    }

    fn problems(&self, view: &RaftStatus, is_disk_full: bool, log: &v1::LogStatus) -> Vec<String> {
        let clock = self.clock_problem.borrow().clone();
        let disk = disk_problems(&self.context.config.hostname, is_disk_full, log);
        let others = self.with_lost_entries(view);
        disk.into_iter().chain(clock).chain(others).chain(self.problems.borrow().iter().cloned()).collect()
    }

    /// Names the other managers that have lost entries which they had confirmed to this one.
    fn with_lost_entries(&self, view: &RaftStatus) -> Vec<String> {
        let describe = |raft_id| {
            let node_id = NodeId::new(view.node_id_of(raft_id));
            let name = self.context.replica.read(|state| Some(state.nodes().get(&node_id)?.hostname.clone()))?;
            Some(format!(
                "manager {name} has lost entries that it had confirmed, possibly because its disk was restored; it \
                 must rejoin as a manager: run `wardroom node demote {name}`, and then `wardroom node promote {name}`"
            ))
        };
        self.context.consensus.acknowledgements.broken().into_iter().filter_map(describe).collect()
    }

    fn keys(&self) -> v1::KeyStatus {
        let keys = self.context.keyring.status();
        let progress = self.key_progress.borrow().clone();
        let certificate = self.context.tls.facts();
        v1::KeyStatus {
            kek_epoch: keys.kek_epoch,
            autolock: keys.autolock,
            kek_check: hex(&keys.kek_check),
            dek_epoch: keys.dek_epoch,
            dek_created_at_ms: keys.dek_created_at_ms,
            dek_records: self.context.consensus.log.records(),
            dek_check: hex(&keys.dek_check),
            certificate_fingerprint: certificate.fingerprint,
            certificate_not_before_ms: certificate.not_before_ms,
            certificate_not_after_ms: certificate.not_after_ms,
            memory_locked: keys.memory != KeyMemory::Plain,
            memory: memory_name(keys.memory).to_owned(),
            master_key_check: hex(&self.context.keyring.master_key().check()),
            dek_order: keys.dek_order,
            pending_dek_epoch: keys.pending_dek_epoch.unwrap_or_default(),
            pending_dek_order: keys.pending_dek_order.unwrap_or_default(),
            step: progress.step.to_owned(),
            uses: self.context.consensus.dek_uses(),
            dek_due_ms: due_ms(&keys),
            trouble: progress.error,
        }
    }
}

/// What a manager's disk prevents, and what to do about it. A slow disk prevents nothing: clients find it in the log's
/// figures.
fn disk_problems(hostname: &str, is_full: bool, log: &v1::LogStatus) -> Vec<String> {
    let mut found = Vec::new();
    if is_full {
        found.push(format!(
            "the disk of manager {hostname} is almost full, so it accepts no changes; free up space on that disk"
        ));
    }
    if log.unsaved_snapshot_bytes > 0 {
        found.push(format!(
            "the disk of manager {hostname} has no room for a snapshot of {} MB, so removed data still uses space; \
             free up at least that much space on the disk",
            log.unsaved_snapshot_bytes.div_ceil(1_000_000)
        ));
    }
    found
}

fn memory_name(memory: KeyMemory) -> &'static str {
    match memory {
        KeyMemory::Secret => "secret",
        KeyMemory::Locked => "locked",
        KeyMemory::Plain => "plain",
    }
}

/// Waits until the instant, or forever without one.
async fn at(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}

fn publish_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let changed = *current != value;
        *current = value;
        changed
    });
}

const ELECTIONS: usize = 16;

/// The changes of leader that this manager has seen, newest last.
#[derive(Default)]
pub(crate) struct Elections {
    ring: VecDeque<v1::Election>,
    current: Option<(u64, String)>,
    /// Since when no leader is known.
    vacant_since_ms: Option<i64>,
}

impl Elections {
    pub(crate) fn recent(&self) -> Vec<v1::Election> {
        self.ring.iter().cloned().collect()
    }

    /// Records the current leader if it has changed. `last_heard`: the term of the leader that this manager has tried
    /// to replace, and how long ago it was last heard. Nobody led since then, although the loss was noticed only later.
    pub(crate) fn observe(
        &mut self,
        term: u64,
        leader: Option<String>,
        now_ms: i64,
        last_heard: Option<(u64, Duration)>,
    ) {
        let seen = leader.map(|leader| (term, leader));
        if seen == self.current {
            return;
        }
        match &seen {
            None => self.vacant_since_ms = Some(now_ms),
            Some((term, leader)) => {
                let vacant = self.vacant_since_ms.take().map_or(0, |since| now_ms.saturating_sub(since));
                let last_term = self.ring.back().map(|last| last.term);
                let unheard =
                    last_heard.filter(|(term, _)| Some(*term) == last_term).map_or(0, |(_, ago)| ago.as_millis());
                if self.ring.len() == ELECTIONS {
                    self.ring.pop_front();
                }
                let gap_ms = u64::try_from(vacant).unwrap_or(0).max(u64::try_from(unheard).unwrap_or(0));
                self.ring.push_back(v1::Election { term: *term, leader: leader.clone(), at_ms: now_ms, gap_ms });
            }
        }
        self.current = seen;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_named_with_a_fix() {
        let problems = |is_full, log: v1::LogStatus| disk_problems("ada", is_full, &log).join("\n");
        assert_eq!(problems(false, v1::LogStatus { fsync_p50_us: 100_900, ..v1::LogStatus::default() }), "");
        let full = problems(true, v1::LogStatus { unsaved_snapshot_bytes: 1_200_000, ..v1::LogStatus::default() });
        assert!(full.contains("almost full") && full.contains("no room for a snapshot of 2 MB"), "{full}");
    }
}

#[cfg(test)]
mod elections_tests {
    use super::*;

    #[test]
    fn an_election_is_recorded_once_with_the_time_without_a_leader() {
        let mut elections = Elections::default();
        elections.observe(0, None, 5, None);
        elections.observe(1, Some("ada".into()), 10, None);
        elections.observe(1, Some("ada".into()), 20, None);
        elections.observe(2, None, 30, None);
        elections.observe(3, None, 40, None);
        elections.observe(3, Some("bob".into()), 90, None);
        let seen: Vec<_> = elections.ring.iter().map(|e| (e.term, e.leader.as_str(), e.at_ms, e.gap_ms)).collect();
        assert_eq!(seen, [(1, "ada", 10, 0), (3, "bob", 90, 60)]);
    }

    #[test]
    fn the_time_without_a_leader_begins_when_it_was_last_heard() {
        let heard = |term, ago_ms| Some((term, Duration::from_millis(ago_ms)));
        let mut elections = Elections::default();
        elections.observe(1, Some("ada".into()), 10, None);
        elections.observe(2, None, 400, heard(1, 300));
        elections.observe(2, Some("bob".into()), 406, heard(1, 306));
        elections.observe(3, Some("ada".into()), 900, heard(1, 800));
        let gaps: Vec<_> = elections.ring.iter().map(|election| election.gap_ms).collect();
        assert_eq!(gaps, [0, 306, 0], "the last leader has handed over");
    }

    #[test]
    fn only_the_newest_elections_are_kept() {
        let mut elections = Elections::default();
        for term in 1..=40 {
            elections.observe(term, Some("ada".into()), 0, None);
        }
        assert_eq!(elections.ring.len(), ELECTIONS);
        assert_eq!(elections.ring.back().map(|e| e.term), Some(40));
    }
}
