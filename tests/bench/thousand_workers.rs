//! Measures the cost of many workers. Three managers serve real sessions of simulated machines. Reports joins, memory
//! and CPU time per session, the time until all workers have a secret, the effect of a restart of all workers,
//! and what a change for one worker costs the others.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use harness::daemon::Daemon;
use harness::until::{DEADLINE, until};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use wardroom_api::v1::change::Action;
use wardroom_api::v1::object::Kind as Thing;
use wardroom_api::v1::watch_message::Body;
use wardroom_api::{Client, FeedEvent, WatchFeed, v1};

use crate::console::{cpu, report_every_screen, rss_mib};
use crate::worker_group::{WorkerGroup, raise_descriptors};
use crate::{cluster, keys, ms, percentile, row, workloads};

/// Sets the number of workers.
const WORKERS: &str = "WARDROOM_BENCH_WORKERS";
const CROWDS: usize = 4;
/// Idle CPU time is measured while each worker receives so many answers to its heartbeats.
const ANSWERS: usize = 4;
/// How long writes are measured before the workers restart.
const IDLE: Duration = Duration::from_secs(2);
/// The default heartbeat interval of a cluster.
const HEARTBEAT: Duration = Duration::from_secs(5);

pub(crate) fn report() {
    let workers = worker_count();
    raise_descriptors();
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let daemons = cluster::three(dir.path());
    let leading = cluster::leader(&runtime, &daemons);
    let leader = &daemons[leading];
    let follower = &daemons[(leading + 1) % daemons.len()];
    let _inside = runtime.enter();
    let client = Client::unix(&leader.socket);
    settled(&runtime, &client);
    // All followers do the same work.
    let managers = [("the leader", leader), ("a follower", follower)];
    let before = managers.map(|(_, manager)| rss_mib(manager.pid()));
    let mut worker_groups = worker_groups(workers, &leader.address);
    join(leader, &mut worker_groups, workers);
    open(&runtime, &client, &mut worker_groups, workers);
    settled(&runtime, &client);
    let used = managers.map(|(_, manager)| cpu(manager.pid()));
    let began = Instant::now();
    let mut received = || worker_groups.iter_mut().map(WorkerGroup::received).sum::<u64>();
    let last = received() + (ANSWERS * workers) as u64;
    until("the heartbeats of idle workers are answered", || (received() >= last).then_some(()));
    let took = began.elapsed();
    for (((name, manager), before), used) in managers.into_iter().zip(before).zip(used) {
        let percent = cpu(manager.pid()).saturating_sub(used).as_secs_f64() / took.as_secs_f64() * 100.0;
        let now = rss_mib(manager.pid());
        row(
            &format!("{name} with {workers} idle workers: CPU"),
            &format!("{percent:.1} %"),
            &format!("of a core; memory {now:.0} MiB, {:.0} KiB for each", (now - before) * 1024.0 / count(workers)),
        );
    }
    let term = cluster::term(&runtime, leader);
    deliveries(&runtime, leader, workers);
    if cluster::term(&runtime, leader) != term {
        row("the leader has changed under this load", "", "the figures include an election");
    }
    workloads::clear(&runtime, &client);
    restart(&runtime, leader, &mut worker_groups, workers);
    one_worker(&runtime, &client, &mut worker_groups, workers);
}

/// Measures the console while every worker has a task with the same secret.
pub(crate) fn report_screens() {
    let workers = worker_count();
    raise_descriptors();
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let daemons = cluster::three(dir.path());
    let leader = &daemons[cluster::leader(&runtime, &daemons)];
    let _inside = runtime.enter();
    let client = &Client::unix(&leader.socket);
    let mut worker_groups = worker_groups(workers, &leader.address);
    join(leader, &mut worker_groups, workers);
    open(&runtime, client, &mut worker_groups, workers);
    let seen = &mut ObjectWatch::new(client, v1::Kind::FileRecord);
    runtime.block_on(workloads::create_secret(client));
    runtime.block_on(grant(client, seen, workers, "node.role==worker"));
    settled(&runtime, client);
    report_every_screen(leader, &format!("{workers} workers"));
}

fn worker_count() -> usize {
    std::env::var(WORKERS).map_or(1_000, |text| text.parse().unwrap())
}

/// Starts the workers, divided among several processes.
fn worker_groups(workers: usize, manager: &str) -> Vec<WorkerGroup> {
    let program = std::env::current_exe().unwrap();
    let first_of = |worker_group: usize| workers * worker_group / CROWDS;
    (0..CROWDS)
        .map(|worker_group| {
            let first = first_of(worker_group);
            let next = first_of(worker_group + 1);
            WorkerGroup::start(Path::new(&program), first + 1, next - first, manager)
        })
        .collect()
}

fn join(leader: &Daemon, worker_groups: &mut [WorkerGroup], workers: usize) {
    let token = leader.run(&["swarm", "join-token", "-q", "worker"]).ok();
    let started = Instant::now();
    for worker_group in worker_groups.iter_mut() {
        worker_group.join(&token);
    }
    worker_groups.iter_mut().for_each(WorkerGroup::wait_joined);
    let took = started.elapsed();
    row(&format!("{workers} workers join"), &ms(took), &format!("{:.0} joins/s", count(workers) / took.as_secs_f64()));
}

fn open(runtime: &Runtime, client: &Client, worker_groups: &mut [WorkerGroup], workers: usize) {
    let started = Instant::now();
    worker_groups.iter_mut().for_each(WorkerGroup::open);
    let mut ready = ObjectWatch::new(client, v1::Kind::Node);
    let is_ready = |thing: &Thing| match thing {
        Thing::Node(node) if node.role() == v1::Role::Worker && node.state() == v1::NodeState::Ready => {
            Some(node.id.clone())
        }
        _ => None,
    };
    runtime.block_on(ready.all("every worker is ready", workers, is_ready));
    worker_groups.iter_mut().for_each(WorkerGroup::wait_open);
    let took = started.elapsed();
    row(
        &format!("their {workers} sessions open"),
        &ms(took),
        &format!("{:.0} sessions/s", count(workers) / took.as_secs_f64()),
    );
}

/// Waits until no change has been made for a heartbeat interval.
fn settled(runtime: &Runtime, client: &Client) {
    let index = || {
        let answer = runtime.block_on(async { client.control().status(v1::StatusRequest {}).await });
        answer.map_or(0, |answer| answer.into_inner().index)
    };
    let mut last = (index(), Instant::now());
    until("the cluster is stable", || {
        let now = index();
        if now != last.0 {
            last = (now, Instant::now());
        }
        (last.1.elapsed() > HEARTBEAT).then_some(())
    });
}

/// Measures the delivery of a secret to all workers, of its next version, and its erasure.
fn deliveries(runtime: &Runtime, leader: &Daemon, workers: usize) {
    let client = &Client::unix(&leader.socket);
    let seen = &mut ObjectWatch::new(client, v1::Kind::FileRecord);
    runtime.block_on(workloads::create_secret(client));
    delivery(runtime, leader, workers, "grant to", grant(client, seen, workers, "node.role==worker"));
    delivery(runtime, leader, workers, "rotation for", workloads::rotate(client, seen, workers, 2));
    delivery(runtime, leader, workers, "revocation for", workloads::revoke(client, seen, workers));
}

/// Measures a change that returns the time until all workers have confirmed it.
fn delivery(runtime: &Runtime, leader: &Daemon, workers: usize, what: &str, change: impl Future<Output = Duration>) {
    let used = cpu(leader.pid());
    let took = runtime.block_on(change);
    let used = cpu(leader.pid()).saturating_sub(used);
    row(&format!("{what} all {workers} workers, confirmed"), &ms(took), &for_each(used, workers));
    // The workers have more to report, such as the start of their tasks. That would delay the next change.
    settled(runtime, &Client::unix(&leader.socket));
}

fn for_each(used: Duration, workers: usize) -> String {
    format!("{} of the leader's processor time for each", ms(used / u32::try_from(workers).unwrap()))
}

/// Creates a service on the `workers` that fulfil the constraint, and returns the time until they have the secret.
async fn grant(client: &Client, seen: &mut ObjectWatch, workers: usize, constraint: &str) -> Duration {
    let started = Instant::now();
    let simulated = vec!["simulated".to_owned()];
    let run = v1::RunSpec { executor: v1::Executor::Process.into(), command: simulated, ..Default::default() };
    let constraints = vec![constraint.to_owned()];
    let spec = v1::ServiceSpec { global: true, constraints, ..workloads::service(run, 0) };
    workloads::create_service(client, spec).await;
    seen.all("the workers have the secret", workers, workloads::held(1, v1::FileRecordState::Present)).await;
    started.elapsed()
}

/// Restarts all workers at once, and measures how much that delays writes.
fn restart(runtime: &Runtime, leader: &Daemon, worker_groups: &mut [WorkerGroup], workers: usize) {
    let client = &Client::unix(&leader.socket);
    let is_over = Arc::new(AtomicBool::new(false));
    let idle = keys::write_until(client, "calm", Instant::now() + IDLE, Arc::clone(&is_over));
    let mut idle = runtime.block_on(idle);
    let started = Instant::now();
    let used = cpu(leader.pid());
    let writing = runtime.spawn({
        let client = client.clone();
        let is_over = Arc::clone(&is_over);
        async move { keys::write_until(&client, "restart", started + DEADLINE, is_over).await }
    });
    worker_groups.iter_mut().for_each(WorkerGroup::restart);
    worker_groups.iter_mut().for_each(WorkerGroup::wait_open);
    let took = started.elapsed();
    let used = cpu(leader.pid()).saturating_sub(used);
    is_over.store(true, Ordering::Relaxed);
    let mut during_rotation = runtime.block_on(writing).unwrap();
    row(&format!("all {workers} workers restart at once: sessions open"), &ms(took), &for_each(used, workers));
    row(
        "writes meanwhile, p50",
        &ms(percentile(&mut during_rotation, 0.5)),
        &format!(
            "worst {}; before {}, worst {}",
            ms(percentile(&mut during_rotation, 1.0)),
            ms(percentile(&mut idle, 0.5)),
            ms(percentile(&mut idle, 1.0))
        ),
    );
}

/// Counts what the other workers receive while the secret of one worker changes.
fn one_worker(runtime: &Runtime, client: &Client, worker_groups: &mut [WorkerGroup], workers: usize) {
    const CHANGES: u32 = 20;
    let mut seen = ObjectWatch::new(client, v1::Kind::FileRecord);
    runtime.block_on(workloads::create_secret(client));
    runtime.block_on(grant(client, &mut seen, 1, "node.hostname==w1"));
    let mut received = || worker_groups[1..].iter_mut().map(WorkerGroup::received).sum::<u64>();
    let before = received();
    let began = Instant::now();
    for change in 1..=CHANGES {
        runtime.block_on(workloads::rotate(client, &mut seen, 1, change + 1));
    }
    let messages = received() - before;
    let took = began.elapsed();
    let others = workers - workers / CROWDS;
    let heartbeats = count(others) * took.as_secs_f64() / HEARTBEAT.as_secs_f64();
    row(
        &format!("messages to {others} other workers"),
        &messages.to_string(),
        &format!("during {CHANGES} rotations for one worker; they send about {heartbeats:.0} heartbeats meanwhile"),
    );
}

/// A watch on the leader, like that of a console screen.
pub(crate) struct ObjectWatch {
    feed: WatchFeed,
    /// Every state of an object that the watch has received. One message can contain what the next call waits for.
    received: Vec<Thing>,
}

impl ObjectWatch {
    pub(crate) fn new(client: &Client, kind: v1::Kind) -> Self {
        Self { feed: WatchFeed::new(client.clone(), &[kind]), received: Vec::new() }
    }

    /// Waits until `wanted` has returned this number of different ids. Fails if no further one appears for a long
    /// time.
    pub(crate) async fn all(&mut self, what: &str, nodes: usize, wanted: impl Fn(&Thing) -> Option<String>) {
        let mut found = BTreeSet::new();
        let mut checked = 0;
        let mut last = Instant::now();
        loop {
            let before = found.len();
            found.extend(self.received[checked..].iter().filter_map(&wanted));
            checked = self.received.len();
            if found.len() >= nodes {
                return;
            }
            if found.len() > before {
                last = Instant::now();
            }
            let event = timeout(DEADLINE.saturating_sub(last.elapsed()), self.feed.next_event()).await;
            let event = event.unwrap_or_else(|_elapsed| panic!("{what}: only {} of {nodes}", found.len()));
            self.received.extend(puts(event));
        }
    }
}

fn puts(event: FeedEvent) -> Vec<Thing> {
    let FeedEvent::Message(message) = event else {
        return Vec::new();
    };
    let objects = match message.body {
        Some(Body::Snapshot(snapshot)) => snapshot.objects,
        Some(Body::Changes(changes)) => {
            let put = |change: v1::Change| match change.action {
                Some(Action::Put(object)) => Some(object),
                _ => None,
            };
            changes.changes.into_iter().filter_map(put).collect()
        }
        _ => Vec::new(),
    };
    objects.into_iter().filter_map(|object| object.kind).collect()
}

#[allow(clippy::cast_precision_loss)] // small numbers
fn count(number: usize) -> f64 {
    number as f64
}
