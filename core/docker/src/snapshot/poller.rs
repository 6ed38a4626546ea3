//! Reads the objects of a Docker Swarm while clients are watching, and streams the changes to them.
//!
//! All watchers share one snapshot. The Swarm is read again after each of Docker's events and after each change that
//! wardroom makes. It is also read every two seconds, because Docker sends no events for tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::sync::{Notify, watch};
use tonic::Status;
use wardroom_api::v1::{
    Change, Changes, ManagerLost, ManagerStatus, ObjectKey, Snapshot, WatchMessage, WatchRequest, change, watch_message,
};
use wardroom_engine::{Engine, EngineError, filters_query, json};

use super::{EngineObjects, SwarmSnapshot, convert, held_secrets, versions};
use crate::objects::Secret;
use crate::{active_rotations, audit_log, imports, lost_copies, revoked_names};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The delay before the next request, after a request to the engine has failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long to wait after an event from Docker before the Swarm is read again. Events often come in quick succession,
/// and after this wait one read covers all of them.
pub(crate) const EVENT_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Poller {
    pub(crate) engine: Engine,
    latest: watch::Sender<Arc<SwarmSnapshot>>,
    wake_up: Arc<Notify>,
    /// Allows only one read at a time, so that an older snapshot never replaces a newer one.
    read_lock: Arc<tokio::sync::Mutex<()>>,
}

impl Poller {
    /// Creates a poller that reads the Swarm in the background whenever there are watchers, until the runtime ends.
    pub(crate) fn start(engine: Engine) -> Self {
        let poller = Self::on_demand(engine);
        tokio::spawn(poller.clone().poll());
        tokio::spawn(poller.clone().listen_to_events());
        poller
    }

    /// Creates a poller without background tasks, which reads the Swarm only when [`Self::read`] is called.
    pub(crate) fn on_demand(engine: Engine) -> Self {
        Self { engine, latest: watch::Sender::new(Arc::default()), wake_up: Arc::default(), read_lock: Arc::default() }
    }

    /// Opens the stream of the swarm's events.
    pub(crate) async fn events(&self) -> Result<Incoming, EngineError> {
        self.engine.open_stream(&format!("/events?{}", filters_query(&[("scope", &["swarm"])]))).await
    }

    fn has_watchers(&self) -> bool {
        self.latest.receiver_count() > 0
    }

    /// Reads the Swarm at intervals, as long as clients are watching it. An event from Docker or a new watcher signals
    /// `wake_up`, which ends the wait early.
    async fn poll(self) {
        loop {
            if !self.has_watchers() {
                self.wake_up.notified().await;
            }
            let wait = match self.read().await {
                Ok(_) => POLL_INTERVAL,
                Err(_) => RETRY_DELAY,
            };
            let _ = tokio::time::timeout(wait, self.wake_up.notified()).await;
            // Events often come in quick succession. Wait a little longer, so that one read covers them all.
            tokio::time::sleep(EVENT_DELAY).await;
        }
    }

    /// Listens to Docker's events, and wakes up the polling loop after each one.
    ///
    /// What an event says is ignored. Events get lost while the stream is disconnected, so only a full read of the
    /// Swarm gives a reliable state.
    async fn listen_to_events(self) {
        loop {
            if self.has_watchers()
                && let Ok(mut events) = self.events().await
            {
                while let Some(Ok(_)) = events.frame().await {
                    self.wake_up.notify_one();
                    if !self.has_watchers() {
                        break;
                    }
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Reads all objects of the Swarm from the Docker Engine. Also adds a placeholder for each deleted secret that a
    /// container still has.
    async fn read_objects(&self) -> Result<EngineObjects, EngineError> {
        let engine = &self.engine;
        let (swarm, nodes, services, tasks, configs) = tokio::try_join!(
            engine.get("/swarm"),
            engine.get("/nodes"),
            engine.get("/services"),
            engine.get("/tasks"),
            engine.get("/configs"),
        )?;
        // Read the secrets only after the tasks. Then a secret that a task uses but that is missing here must have been
        // deleted. In the other order, it could also have been created between the two requests.
        let secrets = engine.read("/secrets").await?;

        // wardroom stores its audit log, and its list of secret files on removed nodes, in the labels of two special
        // configs. Take those two out of the list, so that users do not see them as configs.
        let configs: Vec<Secret> = json::read(&configs);
        let (audit_configs, configs): (Vec<_>, Vec<_>) =
            configs.into_iter().partition(|config| config.spec.name == audit_log::NAME);
        let (lost_copy_configs, configs): (Vec<_>, Vec<_>) =
            configs.into_iter().partition(|config| config.spec.name == lost_copies::NAME);
        let audit_records = audit_configs.first().map(|config| audit_log::read_records(&config.spec.labels));
        let lost_copies = lost_copy_configs.first().map(|config| lost_copies::read(&config.spec.labels));
        let revoked_names = lost_copy_configs.first().map(|config| revoked_names::read(&config.spec.labels));

        let mut docker = EngineObjects {
            // This response is wiped, because it contains the join tokens.
            swarm: json::read_and_wipe(swarm),
            nodes: json::read(&nodes),
            services: json::read(&services),
            tasks: json::read(&tasks),
            secrets,
            configs,
            audit_records: audit_records.unwrap_or_default(),
            lost_copies: lost_copies.unwrap_or_default(),
            revoked_names: revoked_names.unwrap_or_default(),
            imports: lost_copy_configs.iter().flat_map(|config| imports::from_labels(&config.spec.labels)).collect(),
            now_ms: engine.now_ms(),
        };
        versions::resolve_tombstones(&mut docker);
        versions::restore_revocations(&mut docker);
        let removed_secrets = held_secrets::deleted_secret_placeholders(&docker);
        docker.secrets.extend(removed_secrets);
        Ok(docker)
    }

    /// Reads the Swarm now, and notifies all watchers if anything has changed.
    pub(crate) async fn read(&self) -> Result<Arc<SwarmSnapshot>, EngineError> {
        let _read_guard = self.read_lock.lock().await;
        let previous = self.latest.borrow().clone();
        // Note before the read which rotations this process is running. One of them may end during the read, and would
        // then look unfinished in the snapshot, with nobody running it.
        let active_rotation_ids = active_rotations::ids();
        let snapshot = Arc::new(match Box::pin(self.read_objects()).await {
            Ok(docker) => next_snapshot(&previous, docker, &active_rotation_ids),
            Err(error) => SwarmSnapshot { index: previous.index, failed: Some(error), ..SwarmSnapshot::default() },
        });

        self.latest.send_if_modified(|latest| {
            let has_changed = latest.index != snapshot.index || comparable_error(latest) != comparable_error(&snapshot);
            *latest = Arc::clone(&snapshot);
            has_changed
        });
        match &snapshot.failed {
            Some(error) => Err(error.clone()),
            None => Ok(snapshot),
        }
    }

    /// Streams all objects first, and then their changes. Ends with the engine's error if a read fails.
    pub(crate) fn watch(&self, request: &WatchRequest) -> BoxStream<'static, Result<WatchMessage, Status>> {
        let mut snapshots = self.latest.subscribe();
        // Let the new watcher start with the latest snapshot, and wake up the polling loop in case it was idle.
        snapshots.mark_changed();
        self.wake_up.notify_one();

        let watcher =
            Watcher { snapshots, kinds: request.kinds.clone(), wants_managers: request.managers, last_sent: None };
        // The state becomes `None` after an error, which ends the stream once that error has been sent.
        let batches = stream::unfold(Some(watcher), |watcher| async move {
            let mut watcher = watcher?;
            let snapshot = watcher.wait_for_snapshot().await?;
            if let Some(error) = &snapshot.failed {
                return Some((vec![Err(Status::from(error.clone()))], None));
            }
            let messages = watcher.messages_for(&snapshot);
            watcher.last_sent = Some(snapshot);
            Some((messages, Some(watcher)))
        });
        batches.flat_map(stream::iter).boxed()
    }
}

/// Converts Docker's objects into the snapshot that follows `previous`. The index increases only if anything differs.
/// `active_rotation_ids` are the rotations that this process was running when the read began.
fn next_snapshot(
    previous: &SwarmSnapshot,
    docker: EngineObjects,
    active_rotation_ids: &BTreeSet<String>,
) -> SwarmSnapshot {
    let mut converted_objects = convert::objects(&docker, &|rotation_id| {
        active_rotation_ids.contains(rotation_id)
            || active_rotations::contains(rotation_id)
            || docker.has_recent_heartbeat(rotation_id)
    });
    held_secrets::mark_pending_erasures(&mut converted_objects, &docker);
    converted_objects.extend(docker.lost_copies.iter().map(|copy| copy.file_record().into()));

    let mut objects = BTreeMap::new();
    for object in converted_objects {
        if let Some(key) = object.key() {
            objects.insert((key.kind, key.id), object);
        }
    }
    let managers = convert::managers(&docker.nodes);

    let is_unchanged = previous.objects == objects && previous.managers == managers && previous.failed.is_none();
    let index = if is_unchanged { previous.index } else { previous.index + 1 };
    SwarmSnapshot { index, docker, objects, managers, failed: None }
}

/// Returns the HTTP status and the message of a failed read, so that the errors of two reads can be compared.
fn comparable_error(snapshot: &SwarmSnapshot) -> Option<(Option<u16>, String)> {
    snapshot.failed.as_ref().map(|error| (error.status(), error.to_string()))
}

/// The state of one client's `Watch` stream.
struct Watcher {
    snapshots: watch::Receiver<Arc<SwarmSnapshot>>,
    /// The kinds of objects that the client has requested. An empty list means all kinds.
    kinds: Vec<i32>,
    wants_managers: bool,
    last_sent: Option<Arc<SwarmSnapshot>>,
}

impl Watcher {
    /// Waits for the result of a read that this watcher has not seen yet. Returns `None` if the poller is gone.
    async fn wait_for_snapshot(&mut self) -> Option<Arc<SwarmSnapshot>> {
        loop {
            self.snapshots.changed().await.ok()?;
            let snapshot = self.snapshots.borrow_and_update().clone();
            // Until the first read, the channel holds an empty snapshot with the index 0.
            if snapshot.index > 0 || snapshot.failed.is_some() {
                return Some(snapshot);
            }
        }
    }

    /// Returns the messages that bring the client from the last snapshot that it was sent to this one.
    fn messages_for(&self, snapshot: &SwarmSnapshot) -> Vec<Result<WatchMessage, Status>> {
        let body = match &self.last_sent {
            Some(last_sent) => watch_message::Body::Changes(self.changes(last_sent, snapshot)),
            None => watch_message::Body::Snapshot(self.full_snapshot(snapshot)),
        };
        let mut messages = vec![Ok(WatchMessage { index: snapshot.index, body: Some(body) })];

        if self.wants_managers && self.last_sent.as_ref().is_none_or(|sent| sent.managers != snapshot.managers) {
            for manager in &snapshot.managers {
                messages.push(Ok(manager_message(snapshot.index, manager)));
            }
        }
        messages
    }

    /// Returns all objects of the kinds that the client has requested.
    fn full_snapshot(&self, snapshot: &SwarmSnapshot) -> Snapshot {
        let objects = snapshot.objects.iter().filter(|((kind, _), _)| self.wants(*kind));
        Snapshot { objects: objects.map(|(_, object)| object.clone()).collect(), ..Snapshot::default() }
    }

    /// Lists the requested objects that were added or changed between two snapshots, and then those that were removed.
    fn changes(&self, old: &SwarmSnapshot, new: &SwarmSnapshot) -> Changes {
        let mut changes = Vec::new();
        for (key @ (kind, _), object) in &new.objects {
            if self.wants(*kind) && old.objects.get(key) != Some(object) {
                changes.push(Change { action: Some(change::Action::Put(object.clone())) });
            }
        }
        for key @ (kind, id) in old.objects.keys() {
            if self.wants(*kind) && !new.objects.contains_key(key) {
                let key = ObjectKey { kind: *kind, id: id.clone() };
                changes.push(Change { action: Some(change::Action::Removed(key)) });
            }
        }
        Changes { changes }
    }

    fn wants(&self, kind: i32) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }
}

fn manager_message(index: u64, manager: &Result<ManagerStatus, ManagerLost>) -> WatchMessage {
    let body = match manager.clone() {
        Ok(status) => watch_message::Body::Manager(status),
        Err(lost) => watch_message::Body::ManagerLost(lost),
    };
    WatchMessage { index, body: Some(body) }
}
