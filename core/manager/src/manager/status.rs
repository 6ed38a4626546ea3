//! Publishes this manager's status whenever something worth showing changes.
//!
//! Raft's metrics change with every heartbeat, so most changes are not published. A new leader is published at once. A
//! status is published only when more than timestamps have changed, and at most four times a second. Nothing is polled,
//! except for the free space on a full disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::v1;
use wardroom_keys::{KeyMemory, hex};
use wardroom_state::FORMAT;
use wardroom_state::model::ids::NodeId;

use crate::context::Context;
use crate::disk_keys::{KeyProgress, dek_rotation_due_ms};
use crate::manager::background_tasks::BackgroundTasks;
use crate::net::Peer;
use crate::raft::{Leadership, RaftStatus};

/// The minimum time between two published statuses.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum time between two looks at Raft's log positions and heartbeat times. These change several times for each
/// write, so reacting to every change would be wasteful.
const DATA_INTERVAL: Duration = Duration::from_millis(20);
/// The status says at which log index each Raft term began. This is how many of the newest terms it lists.
const TERMS_REPORTED: usize = 16;
/// How long a leader counts as confirmed by a quorum if it is the only voter. It is a quorum on its own, so this is
/// practically forever.
const ONLY_VOTER_CONFIRMED_FOR: Duration = Duration::from_hours(365 * 24);
/// How often the disk is checked. Nothing tells the manager when other programs use or free its space.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A follower that has accepted no entries for this long is reported as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// Builds and publishes this manager's status. It also tells the rest of the manager who the leader is, and who the
/// Raft members are.
pub(crate) struct Reporter {
    pub(crate) context: Context,
    pub(crate) key_progress: watch::Receiver<KeyProgress>,
    /// Problems that the process hosting this manager, such as the daemon, has reported.
    pub(crate) problems: watch::Receiver<Vec<String>>,
    /// A warning, while this machine's clock differs from those of the other managers.
    pub(crate) clock_problem: watch::Receiver<Option<String>>,
    pub(crate) leadership: watch::Sender<Leadership>,
}

/// The receivers through which the rest of the manager gets the status and the Raft members from a [`Reporter`].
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
#[derive(Default)]
struct ReporterState {
    elections: Elections,
    /// The Raft status from which the leadership and the members were last published.
    published_raft_status: Option<RaftStatus>,
    /// Whether a quorum had recently confirmed this manager as the leader when the leadership was last published.
    published_as_confirmed: bool,
    /// Only on a leader: the time at which the last acknowledgement from a quorum becomes too old to prove that this
    /// manager still leads.
    confirmed_until: Option<Instant>,
    /// Only on a leader: when it first saw each of its followers, by node id.
    follower_since: BTreeMap<String, Instant>,
    /// On a leader: the node ids of the followers that accept no entries.
    stalled_followers: BTreeSet<String>,
}

impl Reporter {
    /// Publishes the first status, and spawns the task that keeps it up to date until the manager stops.
    pub(crate) fn start(self, tasks: &BackgroundTasks) -> Reports {
        let state = ReporterState::default();
        let raft_status = self.context.consensus.status();
        let senders = Senders {
            status: watch::Sender::new(self.build_status(&raft_status, &state)),
            members: watch::Sender::new(raft_status.members()),
        };
        let reports = Reports { status: senders.status.subscribe(), members: senders.members.subscribe() };

        let is_confirmed = self.confirmed_until(&raft_status).is_some();
        self.leadership.send_replace(raft_status.leadership(is_confirmed));
        tasks.spawn(self.run(senders, state));
        reports
    }

    /// Waits for changes of all inputs, and publishes a new status when one is due. Returns when the manager stops or
    /// fails.
    async fn run(self, senders: Senders, mut state: ReporterState) {
        let mut raft_changes = self.context.consensus.changes();
        let mut key_progress = self.key_progress.clone();
        let mut problems = self.problems.clone();
        let mut clock_problem = self.clock_problem.clone();
        let mut sources = self.context.tables.source_statuses.subscribe();
        let mut lost_entries = self.context.consensus.acknowledgements.changes();
        let mut slow_motion = self.context.consensus.timing.slow_motion();
        let failure = &self.context.consensus.failure;

        let mut next_publish = Instant::now();
        let mut next_data_check = next_publish;
        let mut next_disk_check = next_publish + DISK_CHECK_INTERVAL;
        let mut is_status_outdated = true;
        loop {
            // Raft's log positions (its data metrics) are normally checked only every `DATA_INTERVAL`. But a new leader
            // may not act until it has applied the entries of earlier terms, so until then check every change at once.
            let is_becoming_leader = self.context.consensus.is_leader() && !self.leadership.borrow().leads_here;
            let watches_data = is_becoming_leader || Instant::now() >= next_data_check;
            tokio::select! {
                biased;
                () = self.context.stop.cancelled() => return,
                () = failure.wait() => return self.publish_stopped(&senders),
                change = raft_changes.next_filtered(watches_data) => match change {
                    Ok(()) => {
                        next_data_check = Instant::now() + DATA_INTERVAL;
                        is_status_outdated |= self.publish_raft_change(&senders, &mut state);
                    }
                    Err(reason) => {
                        self.publish_stopped(&senders);
                        failure.report(reason.to_string());
                        return;
                    }
                },
                () = tokio::time::sleep_until(next_data_check), if !watches_data => {}
                // Other managers wait for the progress of a key rotation, so publish it at once.
                change = key_progress.changed() => match change {
                    Ok(()) => {
                        is_status_outdated = true;
                        next_publish = Instant::now();
                    }
                    Err(_closed) => return,
                },
                Ok(()) = lost_entries.changed() => is_status_outdated = true,
                Ok(()) = problems.changed() => is_status_outdated = true,
                Ok(()) = clock_problem.changed() => is_status_outdated = true,
                Ok(()) = sources.changed() => is_status_outdated = true,
                Ok(()) = slow_motion.changed() => is_status_outdated = true,
                () = tokio::time::sleep_until(next_disk_check) => {
                    is_status_outdated |= self.check_disk(&senders).await;
                    next_disk_check = Instant::now() + DISK_CHECK_INTERVAL;
                }
                () = sleep_until_or_forever(state.confirmed_until) => {
                    state.confirmed_until = None;
                    let raft_status = self.context.consensus.status();
                    is_status_outdated |= self.publish_leadership(&senders, &mut state, raft_status);
                }
                () = tokio::time::sleep_until(next_publish), if is_status_outdated => {
                    is_status_outdated = false;
                    next_publish = Instant::now() + PUBLISH_INTERVAL;
                    // The timeouts, which the status reports, depend on the number of nodes.
                    let node_count = self.context.replica.read(|replicated| replicated.nodes().len());
                    self.context.consensus.timing.note_node_count(node_count);
                    let status = self.build_status(&self.context.consensus.status(), &state);
                    senders.status.send_replace(status);
                }
            }
        }
    }

    /// Returns whether the published status may be wrong about the disk's space.
    async fn check_disk(&self, senders: &Senders) -> bool {
        let log = &self.context.consensus.log;
        if senders.status.borrow().is_disk_full {
            // Asking the log for its free space makes it check again whether the disk is full.
            log.check_space(0).await;
            return true;
        }
        senders.status.borrow().log.is_some_and(|published| published.is_disk_low != log.is_low())
    }

    /// After a change in Raft, updates `state` and publishes the new leadership and members. Returns `true` if this
    /// manager's status has to be published again, which is not the case after a mere heartbeat.
    fn publish_raft_change(&self, senders: &Senders, state: &mut ReporterState) -> bool {
        let raft_status = self.context.consensus.status();
        state.confirmed_until = self.confirmed_until(&raft_status);
        let published_answer_us = senders.status.borrow().answer_us;
        let have_stalled_followers_changed = self.update_stalled_followers(&raft_status, state);
        let has_raft_status_changed = self.publish_leadership(senders, state, raft_status);
        has_raft_status_changed
            || have_stalled_followers_changed
            || self.context.consensus.timing.has_answer_time_changed(published_answer_us)
    }

    /// Updates `state.stalled_followers`, the followers that have stopped accepting log entries although they may still
    /// answer other calls. Returns whether that set has changed.
    fn update_stalled_followers(&self, raft_status: &RaftStatus, state: &mut ReporterState) -> bool {
        let mut follower_since = BTreeMap::new();
        for follower in raft_status.followers() {
            let since = state.follower_since.get(&follower.node_id).copied().unwrap_or_else(Instant::now);
            follower_since.insert(follower.node_id, since);
        }
        state.follower_since = follower_since;

        let mut stalled = BTreeSet::new();
        for (node_id, since) in &state.follower_since {
            // A new follower first gets some time to make progress.
            if since.elapsed() >= STALLED_AFTER && !self.context.managers.has_progressed(node_id, STALLED_AFTER) {
                stalled.insert(node_id.clone());
            }
        }
        let has_changed = stalled != state.stalled_followers;
        state.stalled_followers = stalled;
        has_changed
    }

    /// Publishes who leads and who the Raft members are, and records any election. Returns `false`, and does nothing,
    /// if only timestamps in Raft's status have changed since the last time.
    fn publish_leadership(&self, senders: &Senders, state: &mut ReporterState, raft_status: RaftStatus) -> bool {
        let is_confirmed = state.confirmed_until.is_some();
        if let Some(published) = &state.published_raft_status
            && state.published_as_confirmed == is_confirmed
            && published.equals_except_times(&raft_status)
        {
            return false;
        }

        let leader = raft_status.leader_peer().map(|peer| peer.node_id);
        let now_ms = self.context.clock.now_ms();
        state.elections.observe(raft_status.term, leader, now_ms, self.context.consensus.previous_leader_last_heard());
        publish_if_changed(&self.leadership, raft_status.leadership(is_confirmed));
        publish_if_changed(&senders.members, raft_status.members());

        state.published_raft_status = Some(raft_status);
        state.published_as_confirmed = is_confirmed;
        true
    }

    /// Returns the time until which this leader counts as confirmed by a quorum, or `None` if no quorum has answered
    /// recently.
    ///
    /// The result is a deadline and not a flag, so that the confirmation also expires if Raft hangs and reports
    /// nothing.
    fn confirmed_until(&self, raft_status: &RaftStatus) -> Option<Instant> {
        let now = Instant::now();
        if raft_status.is_only_voter() {
            return Some(now + ONLY_VOTER_CONFIRMED_FOR);
        }
        let remaining = raft_status.confirmation_time_left(self.context.consensus.timing.current())?;
        Some(now + remaining)
    }

    /// Publishes that this manager has stopped and knows no leader.
    fn publish_stopped(&self, senders: &Senders) {
        let at_ms = self.context.clock.now_ms();
        senders.status.send_modify(|status| {
            "stopped".clone_into(&mut status.role);
            status.leader.clear();
            status.at_ms = at_ms;
        });
        publish_if_changed(&self.leadership, Leadership::default());
    }

    /// Builds this manager's current status.
    fn build_status(&self, raft_status: &RaftStatus, state: &ReporterState) -> v1::ManagerStatus {
        let Context { config, consensus, .. } = &self.context;
        // The digest is a hash of the cluster state, which shows whether the managers' copies agree.
        let (applied, digest) = consensus.run_blocking(|| self.context.replica.digest());
        let log = consensus.log_status();
        let at_ms = self.context.clock.now_ms();

        let is_disk_full = consensus.log.is_full();
        let timing = consensus.timing.current();
        let term_starts = consensus.log.reader().term_starts(TERMS_REPORTED).into_iter();
        let quorum_acked_ms = match raft_status.quorum_acked_ms_ago {
            Some(ms_ago) => at_ms.saturating_sub_unsigned(ms_ago),
            None => 0,
        };
        v1::ManagerStatus {
            node_id: config.node_id.clone(),
            hostname: config.hostname.clone(),
            raft_id: config.raft_id,
            format: FORMAT.into(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: raft_status.role.to_owned(),
            term: raft_status.term,
            voted_for: raft_status.node_id_of(raft_status.voted_for),
            leader: raft_status.leader_peer().map_or_default(|peer| peer.node_id),
            first_index: raft_status.log_indexes.first,
            last_index: raft_status.log_indexes.last,
            committed: raft_status.log_indexes.committed,
            applied,
            snapshot_index: raft_status.snapshot_index,
            followers: raft_status.followers(),
            stalled: state.stalled_followers.iter().cloned().collect(),
            elections: state.elections.recent(),
            digest: hex(&digest[..8]),
            log: Some(log),
            keys: Some(self.key_status()),
            at_ms,
            heartbeat_ms: timing.heartbeat_ms,
            election_min_ms: timing.election_min_ms,
            election_max_ms: timing.election_max_ms,
            quorum_acked_ms,
            troubles: self.all_problems(raft_status, is_disk_full, &log),
            answer_us: u64::try_from(consensus.timing.answer_time().as_micros()).unwrap_or(u64::MAX),
            is_disk_full,
            sources: self.context.tables.source_statuses.all(),
            is_embedded: config.is_embedded,
            is_slowed: *consensus.timing.slow_motion().borrow(),
            terms: term_starts.map(|(term, index)| v1::TermStart { term, index }).collect(),
        }
    }

    /// Collects the problems of this manager's disk, of its clock, of its followers and of the surrounding process.
    fn all_problems(&self, raft_status: &RaftStatus, is_disk_full: bool, log: &v1::LogStatus) -> Vec<String> {
        let mut problems = disk_problems(&self.context.config.hostname, is_disk_full, log);
        if let Some(clock_problem) = self.clock_problem.borrow().clone() {
            problems.push(clock_problem);
        }
        problems.extend(self.lost_entries_problems(raft_status));
        problems.extend_from_slice(&self.problems.borrow());
        problems
    }

    /// Returns a warning for each manager that has lost log entries after acknowledging them to this manager, for
    /// example because its disk was restored from a backup.
    fn lost_entries_problems(&self, raft_status: &RaftStatus) -> Vec<String> {
        let mut problems = Vec::new();
        for raft_id in self.context.consensus.acknowledgements.managers_with_lost_entries() {
            let node_id = NodeId::new(raft_status.node_id_of(raft_id));
            let hostname = self.context.replica.read(|state| Some(state.nodes().get(&node_id)?.hostname.clone()));
            let Some(name) = hostname else { continue };
            problems.push(format!(
                "manager {name} has lost entries that it had confirmed, possibly because its disk was restored; it \
                 must rejoin as a manager: run `wardroom node demote {name}`, and then `wardroom node promote {name}`"
            ));
        }
        problems
    }

    fn key_status(&self) -> v1::KeyStatus {
        let keys = self.context.keyring.status();
        let progress = self.key_progress.borrow().clone();
        let certificate = self.context.tls.certificate_info();
        v1::KeyStatus {
            kek_epoch: keys.kek_epoch,
            autolock: keys.autolock,
            kek_check: hex(&keys.kek_check),
            dek_epoch: keys.dek_epoch,
            dek_created_at_ms: keys.dek_created_at_ms,
            dek_records: self.context.consensus.log.record_count(),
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
            dek_due_ms: dek_rotation_due_ms(&keys),
            trouble: progress.error,
        }
    }
}

/// Returns warnings if the manager's disk is almost full, or has no room for a snapshot. A slow disk is not reported
/// here, because clients detect that from the log statistics in the status.
fn disk_problems(hostname: &str, is_full: bool, log: &v1::LogStatus) -> Vec<String> {
    let mut problems = Vec::new();
    if is_full {
        problems.push(format!(
            "the disk of manager {hostname} is almost full, so it refuses changes while it leads; \
             free up space on that disk"
        ));
    }
    if log.unsaved_snapshot_bytes > 0 {
        problems.push(format!(
            "the disk of manager {hostname} has no room for a snapshot of {} MB, so removed data still uses space; \
             free up at least that much space on the disk",
            log.unsaved_snapshot_bytes.div_ceil(1_000_000)
        ));
    }
    problems
}

fn memory_name(memory: KeyMemory) -> &'static str {
    match memory {
        KeyMemory::Secret => "secret",
        KeyMemory::Locked => "locked",
        KeyMemory::Plain => "plain",
    }
}

async fn sleep_until_or_forever(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Stores the value, but notifies the receivers only if it differs from the previous one.
fn publish_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let has_changed = *current != value;
        *current = value;
        has_changed
    });
}

/// How many of the most recent elections a status lists.
const ELECTIONS_KEPT: usize = 16;

/// The changes of leader that this manager has seen.
#[derive(Default)]
struct Elections {
    /// The most recent elections, oldest first.
    history: VecDeque<v1::Election>,
    /// The term and the node id of the current leader.
    current_leader: Option<(u64, String)>,
    /// When this manager noticed that there is no leader.
    leaderless_since_ms: Option<i64>,
}

impl Elections {
    fn recent(&self) -> Vec<v1::Election> {
        self.history.iter().cloned().collect()
    }

    /// Records an election if the leader or its term has changed.
    ///
    /// `last_heard` is set if this manager has tried to replace a silent leader. It holds the term of that leader, and
    /// the time since this manager last heard from it.
    fn observe(&mut self, term: u64, leader: Option<String>, now_ms: i64, last_heard: Option<(u64, Duration)>) {
        let new_leader = leader.map(|node_id| (term, node_id));
        if new_leader == self.current_leader {
            return;
        }

        if let Some((_, node_id)) = &new_leader {
            let gap_ms = self.leaderless_ms(now_ms, last_heard);
            self.leaderless_since_ms = None;
            if self.history.len() == ELECTIONS_KEPT {
                self.history.pop_front();
            }
            self.history.push_back(v1::Election { term, leader: node_id.clone(), at_ms: now_ms, gap_ms });
        } else {
            self.leaderless_since_ms = Some(now_ms);
        }
        self.current_leader = new_leader;
    }

    /// Returns how long the cluster has been without a leader. `last_heard`, if known, is the previous leader's term
    /// and the time since this manager last heard from that leader.
    fn leaderless_ms(&self, now_ms: i64, last_heard: Option<(u64, Duration)>) -> u64 {
        let since_noticed_ms = match self.leaderless_since_ms {
            Some(since_ms) => u64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(0),
            None => 0,
        };
        // The cluster has really been without a leader since the old leader was last heard from. That is earlier than
        // the moment at which this manager noticed the loss.
        if let Some((heard_term, time_since_heard)) = last_heard
            && self.history.back().is_some_and(|previous| previous.term == heard_term)
        {
            let since_heard_ms = u64::try_from(time_since_heard.as_millis()).unwrap_or(0);
            return since_noticed_ms.max(since_heard_ms);
        }
        since_noticed_ms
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
        let seen: Vec<_> = elections
            .history
            .iter()
            .map(|election| (election.term, election.leader.as_str(), election.at_ms, election.gap_ms))
            .collect();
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
        let gaps: Vec<_> = elections.history.iter().map(|election| election.gap_ms).collect();
        assert_eq!(gaps, [0, 306, 0], "the last leader has handed over");
    }

    #[test]
    fn only_the_newest_elections_are_kept() {
        let mut elections = Elections::default();
        for term in 1..=40 {
            elections.observe(term, Some("ada".into()), 0, None);
        }
        assert_eq!(elections.history.len(), ELECTIONS_KEPT);
        assert_eq!(elections.history.back().map(|election| election.term), Some(40));
    }
}
