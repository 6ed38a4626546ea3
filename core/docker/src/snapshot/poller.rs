//! Reads the objects of a Docker Swarm while clients watch, and streams what changed. All watchers share one
//! snapshot. It is read after an event or a change, and every two seconds, because Docker sends no events for tasks.

use std::collections::BTreeMap;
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
use wardroom_engine::{Engine, EngineError, filters, json};

use super::{EngineObjects, SwarmSnapshot, convert, held_secrets, versions};
use crate::objects::Secret;
use crate::{active_rotations, audit_log, lost_copies};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before the next request to an engine that refused one.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Events come in bursts, so they are collected for this long.
pub(crate) const EVENT_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Poller {
    pub(crate) engine: Engine,
    latest: watch::Sender<Arc<SwarmSnapshot>>,
    wake_up: Arc<Notify>,
    /// Allows one read at a time. A caller that waits gets a read that began after its call.
    read_lock: Arc<tokio::sync::Mutex<()>>,
}

impl Poller {
    /// Starts to read the swarm whenever there are watchers, until the runtime ends.
    pub(crate) fn start(engine: Engine) -> Self {
        let poller = Self::on_demand(engine);
        tokio::spawn(poller.clone().poll());
        tokio::spawn(poller.clone().listen());
        poller
    }

    /// Reads the swarm only in [`Self::read`].
    pub(crate) fn on_demand(engine: Engine) -> Self {
        Self { engine, latest: watch::Sender::new(Arc::default()), wake_up: Arc::default(), read_lock: Arc::default() }
    }

    /// Opens the stream of the swarm's events.
    pub(crate) async fn events(&self) -> Result<Incoming, EngineError> {
        self.engine.open(&format!("/events?{}", filters(&[("scope", &["swarm"])]))).await
    }

    async fn poll(self) {
        loop {
            if self.latest.receiver_count() == 0 {
                self.wake_up.notified().await;
            }
            let wait = match self.read().await {
                Ok(_) => POLL_INTERVAL,
                Err(_) => RETRY_DELAY,
            };
            let _ = tokio::time::timeout(wait, self.wake_up.notified()).await;
            tokio::time::sleep(EVENT_DELAY).await;
        }
    }

    /// Uses events only as a signal to read again, because most are lost after a gap in the stream.
    async fn listen(self) {
        loop {
            if self.latest.receiver_count() > 0
                && let Ok(mut events) = self.events().await
            {
                while let Some(Ok(_)) = events.frame().await {
                    self.wake_up.notify_one();
                    if self.latest.receiver_count() == 0 {
                        break;
                    }
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn read_objects(&self) -> Result<EngineObjects, EngineError> {
        let engine = &self.engine;
        let (swarm, nodes, services, tasks, configs) = tokio::try_join!(
            engine.get("/swarm"),
            engine.get("/nodes"),
            engine.get("/services"),
            engine.get("/tasks"),
            engine.get("/configs"),
        )?;
        // Read last, so that a secret of a task that is missing here was removed, and not created in between.
        let secrets = engine.read("/secrets").await?;
        let configs = json::read::<Vec<Secret>>(&configs).into_iter();
        let (audit_logs, configs): (Vec<_>, Vec<_>) = configs.partition(|config| config.spec.name == audit_log::NAME);
        let (lost, configs): (Vec<_>, _) = configs.into_iter().partition(|it| it.spec.name == lost_copies::NAME);
        let mut docker = EngineObjects {
            // The answer has the join tokens.
            swarm: json::read_and_wipe(swarm),
            nodes: json::read(&nodes),
            services: json::read(&services),
            tasks: json::read(&tasks),
            secrets,
            configs,
            audit_records: audit_logs
                .first()
                .map(|config| audit_log::read_records(&config.spec.labels))
                .unwrap_or_default(),
            lost_copies: lost.first().map(|config| lost_copies::read(&config.spec.labels)).unwrap_or_default(),
            now_ms: engine.now_ms(),
        };
        versions::restore_revocations(&mut docker);
        let removed = held_secrets::removed_secrets(&docker);
        docker.secrets.extend(removed);
        Ok(docker)
    }

    /// Reads the swarm now, and sends the differences to all watchers.
    pub(crate) async fn read(&self) -> Result<Arc<SwarmSnapshot>, EngineError> {
        let _reading = self.read_lock.lock().await;
        let before = self.latest.borrow().clone();
        // Taken before the read, so that a rotation that ends during it does not count as unattended.
        let active = active_rotations::ids();
        let snapshot = match Box::pin(self.read_objects()).await {
            Ok(docker) => {
                let mut objects = convert::objects(&docker, &|rotation| {
                    active.contains(rotation)
                        || active_rotations::contains(rotation)
                        || docker.has_recent_heartbeat(rotation)
                });
                held_secrets::mark_pending_erasures(&mut objects, &docker);
                objects.extend(docker.lost_copies.iter().map(|copy| copy.file_record().into()));
                let keyed = objects.into_iter().filter_map(|object| {
                    let key = object.key()?;
                    Some(((key.kind, key.id), object))
                });
                let objects: BTreeMap<_, _> = keyed.collect();
                let managers = convert::managers(&docker.nodes);
                let is_same = before.objects == objects && before.managers == managers && before.failed.is_none();
                SwarmSnapshot { index: before.index + u64::from(!is_same), docker, objects, managers, failed: None }
            }
            Err(error) => SwarmSnapshot { index: before.index, failed: Some(error), ..SwarmSnapshot::default() },
        };
        let snapshot = Arc::new(snapshot);
        self.latest.send_if_modified(|latest| {
            let has_changed = latest.index != snapshot.index || error_of(latest) != error_of(&snapshot);
            *latest = Arc::clone(&snapshot);
            has_changed
        });
        snapshot.failed.clone().map_or(Ok(snapshot), Err)
    }

    /// Streams all objects first, then the changes. Ends with the engine's error if a read fails.
    pub(crate) fn watch(&self, request: &WatchRequest) -> BoxStream<'static, Result<WatchMessage, Status>> {
        let mut latest = self.latest.subscribe();
        latest.mark_changed();
        self.wake_up.notify_one();
        let kinds = request.kinds.clone();
        let is_wanted = move |kind: i32| kinds.is_empty() || kinds.contains(&kind);
        let wants_managers = request.managers;
        let sent: Option<Arc<SwarmSnapshot>> = None;
        let messages = stream::unfold(Some((latest, sent)), move |reading| {
            let is_wanted = is_wanted.clone();
            async move {
                let (mut latest, sent) = reading?;
                let snapshot = loop {
                    latest.changed().await.ok()?;
                    let snapshot = latest.borrow_and_update().clone();
                    if snapshot.index > 0 || snapshot.failed.is_some() {
                        break snapshot;
                    }
                };
                if let Some(error) = &snapshot.failed {
                    return Some((vec![Err(Status::from(error.clone()))], None));
                }
                let mut messages = vec![Ok(WatchMessage {
                    index: snapshot.index,
                    body: Some(difference(sent.as_deref(), &snapshot, &is_wanted)),
                })];
                if wants_managers && sent.as_ref().is_none_or(|sent| sent.managers != snapshot.managers) {
                    messages
                        .extend(snapshot.managers.iter().map(|manager| Ok(manager_message(snapshot.index, manager))));
                }
                Some((messages, Some((latest, Some(snapshot)))))
            }
        });
        messages.flat_map(stream::iter).boxed()
    }
}

/// What tells one failed read from another.
fn error_of(snapshot: &SwarmSnapshot) -> Option<(Option<u16>, String)> {
    snapshot.failed.as_ref().map(|error| (error.status(), error.to_string()))
}

fn manager_message(index: u64, manager: &Result<ManagerStatus, ManagerLost>) -> WatchMessage {
    let body = match manager.clone() {
        Ok(status) => watch_message::Body::Manager(status),
        Err(lost) => watch_message::Body::ManagerLost(lost),
    };
    WatchMessage { index, body: Some(body) }
}

fn difference(
    before: Option<&SwarmSnapshot>,
    now: &SwarmSnapshot,
    is_wanted: &dyn Fn(i32) -> bool,
) -> watch_message::Body {
    let Some(before) = before else {
        let objects = now.objects.iter().filter(|((kind, _), _)| is_wanted(*kind));
        return watch_message::Body::Snapshot(Snapshot {
            objects: objects.map(|(_, object)| object.clone()).collect(),
            ..Snapshot::default()
        });
    };
    let put = now.objects.iter().filter(|(key, object)| is_wanted(key.0) && before.objects.get(*key) != Some(*object));
    let put = put.map(|(_, object)| change::Action::Put(object.clone()));
    let removed = before.objects.keys().filter(|key| is_wanted(key.0) && !now.objects.contains_key(*key));
    let removed = removed.map(|(kind, id)| change::Action::Removed(ObjectKey { kind: *kind, id: id.clone() }));
    let changes = put.chain(removed).map(|action| Change { action: Some(action) });
    watch_message::Body::Changes(Changes { changes: changes.collect() })
}
