//! Streams the cluster's changes as Docker's events. A client receives only the events after its request, because
//! earlier ones are not stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::Response;
use hyper::body::{Bytes, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::Instant;
use wardroom_api::v1::{Kind, Node, Object, Secret, Service, WatchMessage, change, object, watch_message};
use wardroom_api::{Client, FeedEvent, Labeled, WatchFeed};

use super::request::Filters;
use super::routes::ApiResult;
use super::{ApiRequest, ErrorResponse, secrets};
use crate::names::{CONFIG_PREFIX, display_name, id_from_name};

/// The filters that select an object by its name or id, as in `service=web`.
const OBJECT_FILTERS: [&str; 10] =
    ["service", "secret", "config", "node", "network", "container", "daemon", "image", "plugin", "volume"];
/// The filters of `GET /events` that Docker accepts in addition to `OBJECT_FILTERS`.
const OTHER_FILTERS: [&str; 4] = ["event", "label", "scope", "type"];
/// An end time that is further away than this counts as none, because the clock may be unable to represent it.
const SECONDS_LEFT_MAX: f64 = 100.0 * 365.0 * 86_400.0;

/// Handles `GET /events`. The response streams one line of JSON for each event, until the time in the `until` parameter
/// or, without one, until the client disconnects.
pub(super) async fn handle(request: &ApiRequest, client: &Client) -> ApiResult {
    let filters = parse_filters(request.query("filters"))?;
    let time_left = time_until(request.query("until"), Timestamp::now().as_millisecond());
    let deadline = time_left.map(|time_left| Instant::now() + time_left);

    // Events are found by comparing with the cluster's previous state, so wait for the initial state before responding.
    // Otherwise a change that the client makes right after the response starts could produce no event.
    let kinds = [Kind::Service, Kind::Secret, Kind::Node, Kind::Cluster];
    let mut feed = WatchFeed::new(client.clone(), &kinds);
    let mut objects = KnownActors::default();
    while !objects.has_snapshot {
        match feed.next_event().await {
            FeedEvent::Connected => {}
            FeedEvent::Message(message) => drop(objects.apply(message)),
            FeedEvent::Lost(error) => return Err(error.into()),
        }
    }

    let frames = stream::unfold(EventStream { feed, objects, filters, deadline }, |mut events| async move {
        let lines = events.next_lines().await?;
        Some((Ok(Frame::data(Bytes::from(lines))), events))
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

fn parse_filters(query: &str) -> Result<Filters, ErrorResponse> {
    let supported_names: Vec<&str> = OBJECT_FILTERS.into_iter().chain(OTHER_FILTERS).collect();
    Filters::parse(query, &supported_names)
}

/// Returns the time left until `until`, which is a Unix time in seconds. Returns `None` if no end time is set.
fn time_until(until: &str, now_ms: i64) -> Option<Duration> {
    let end_seconds = match until.parse::<f64>() {
        Ok(seconds) if seconds > 0.0 => seconds,
        _ => return None,
    };
    #[expect(clippy::cast_precision_loss, reason = "milliseconds since 1970 have 41 bits")]
    let seconds_left = end_seconds - now_ms as f64 / 1_000.0;
    if seconds_left > SECONDS_LEFT_MAX {
        return None;
    }
    Some(Duration::from_secs_f64(seconds_left.max(0.0)))
}

/// The state of one client's stream of events.
struct EventStream {
    feed: WatchFeed,
    objects: KnownActors,
    filters: Filters,
    /// When the client wants the stream to end.
    deadline: Option<Instant>,
}

impl EventStream {
    /// Waits for events that pass the filters, and returns them as lines of JSON. Returns `None` at the deadline.
    async fn next_lines(&mut self) -> Option<String> {
        loop {
            let feed_event = match self.deadline {
                Some(deadline) => tokio::time::timeout_at(deadline, self.feed.next_event()).await.ok()?,
                None => self.feed.next_event().await,
            };
            // A lost connection needs no handling, because the feed reconnects by itself.
            let FeedEvent::Message(message) = feed_event else { continue };

            let now = Timestamp::now();
            let mut lines = String::new();
            for event in self.objects.apply(message).iter().filter(|event| event.matches(&self.filters)) {
                lines.push_str(&event.to_json(now).to_string());
                lines.push('\n');
            }
            if !lines.is_empty() {
                return Some(lines);
            }
        }
    }
}

/// The types of objects for which events are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ActorKind {
    Service,
    Secret,
    Config,
    Node,
    Network,
}

impl ActorKind {
    fn docker_name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Node => "node",
            Self::Network => "network",
        }
    }
}

/// The properties of an object that events report. Docker calls the object of an event its actor.
#[derive(Clone, Debug, PartialEq)]
struct Actor {
    kind: ActorKind,
    name: String,
    version: u64,
    /// The settings whose old and new values are listed in an `update` event.
    settings: BTreeMap<&'static str, String>,
}

/// Converts one of wardroom's objects into the objects ("actors") that Docker's events are about, keyed by id.
///
/// A service, secret or node gives one actor, or none if it is hidden from Docker's clients. The cluster object gives
/// one actor for each of its networks.
fn actors_of(object: &Object) -> BTreeMap<String, Actor> {
    let mut actors = BTreeMap::new();
    match &object.kind {
        Some(object::Kind::Cluster(cluster)) => {
            for network in &cluster.networks {
                // The version is constant, so a network never causes an `update` event.
                let name = network.name.clone();
                let actor = Actor { kind: ActorKind::Network, name, version: 0, settings: BTreeMap::new() };
                actors.insert(id_from_name(&network.name), actor);
            }
        }
        Some(object::Kind::Service(service)) => {
            if let Some(actor) = service_actor(service) {
                actors.insert(service.id.clone(), actor);
            }
        }
        Some(object::Kind::Secret(secret)) if secrets::is_visible(secret) => {
            actors.insert(secret.id.clone(), secret_actor(secret));
        }
        Some(object::Kind::Node(node)) => {
            actors.insert(node.id.clone(), node_actor(node));
        }
        _ => {}
    }
    actors
}

/// Returns what events report about a service. Returns `None` for a one-off service, because Docker's clients do not
/// see those.
fn service_actor(service: &Service) -> Option<Actor> {
    let spec = service.spec.as_ref()?;
    if spec.one_off {
        return None;
    }

    let image = spec.run.as_ref().map_or_default(|run| run.image.clone());
    let mut settings = BTreeMap::from([("image", image)]);
    if !spec.global {
        settings.insert("replicas", spec.replicas.to_string());
    }
    if let Some(status) = &service.update_status {
        settings.insert("updatestate", status.state().label().to_owned());
    }
    Some(Actor { kind: ActorKind::Service, name: spec.name.clone(), version: service.version_index, settings })
}

fn secret_actor(secret: &Secret) -> Actor {
    let kind = if secret.name.starts_with(CONFIG_PREFIX) { ActorKind::Config } else { ActorKind::Secret };
    Actor {
        kind,
        name: display_name(&secret.name).to_owned(),
        version: secret.version_index,
        settings: BTreeMap::new(),
    }
}

fn node_actor(node: &Node) -> Actor {
    let settings = BTreeMap::from([
        ("availability", node.availability().label().to_owned()),
        ("role", node.role().label().to_owned()),
        ("state", node.state().label().to_owned()),
    ]);
    Actor { kind: ActorKind::Node, name: node.hostname.clone(), version: node.version_index, settings }
}

/// The last known state of the services, secrets, nodes and networks. Each update from the cluster is compared with
/// this state, and every difference becomes an event.
#[derive(Default)]
struct KnownActors {
    /// The last known state of each service, secret, node and network, by its id.
    actors: BTreeMap<String, Actor>,
    has_snapshot: bool,
}

impl KnownActors {
    /// Updates the known objects from a message of the cluster's watch stream, and returns a Docker event for each
    /// change. The first full list of objects (`Snapshot`) causes no events.
    fn apply(&mut self, message: WatchMessage) -> Vec<Event> {
        match message.body {
            Some(watch_message::Body::Snapshot(snapshot)) => {
                let is_first_snapshot = !self.has_snapshot;
                self.has_snapshot = true;
                // A snapshot contains the whole cluster, so it replaces every known actor.
                let events = self.replace(|_, _| true, snapshot.objects.iter().flat_map(actors_of).collect());
                if is_first_snapshot { Vec::new() } else { events }
            }
            Some(watch_message::Body::Changes(changes)) => {
                let actions = changes.changes.into_iter().filter_map(|change| change.action);
                actions.flat_map(|action| self.apply_change(action)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Applies the change of one object, and returns its events.
    fn apply_change(&mut self, action: change::Action) -> Vec<Event> {
        match action {
            change::Action::Put(object) => {
                let key = object.key().unwrap_or_default();
                if key.kind() == Kind::Cluster {
                    // Networks are not separate objects, but a list in the cluster object. So a new cluster object
                    // replaces all known networks.
                    self.replace(|_, actor| actor.kind == ActorKind::Network, actors_of(&object))
                } else {
                    self.replace(|id, _| id == key.id, actors_of(&object))
                }
            }
            change::Action::Removed(key) => self.replace(|id, _| id == key.id, BTreeMap::new()),
        }
    }

    /// Removes each known object (an "actor") for which `is_replaced(id, actor)` is true, and adds `new_actors`.
    /// Compares the removed objects with the added ones by id, and returns an event for each difference.
    fn replace(
        &mut self,
        is_replaced: impl Fn(&str, &Actor) -> bool,
        new_actors: BTreeMap<String, Actor>,
    ) -> Vec<Event> {
        let old_ids: Vec<String> =
            self.actors.iter().filter(|(id, actor)| is_replaced(id, actor)).map(|(id, _)| id.clone()).collect();
        let old_actors: BTreeMap<String, Actor> =
            old_ids.iter().filter_map(|id| self.actors.remove_entry(id)).collect();

        let ids: BTreeSet<&String> = old_actors.keys().chain(new_actors.keys()).collect();
        let events =
            ids.into_iter().filter_map(|id| Event::between(id, old_actors.get(id), new_actors.get(id))).collect();
        self.actors.extend(new_actors);
        events
    }
}

#[derive(Debug, PartialEq)]
struct Event {
    kind: ActorKind,
    action: &'static str,
    id: String,
    attributes: BTreeMap<String, String>,
}

impl Event {
    /// Returns the event for an object that has changed from `old` to `new`, or `None` if they are equal.
    fn between(id: &str, old: Option<&Actor>, new: Option<&Actor>) -> Option<Self> {
        match (old, new) {
            (None, Some(new)) => Some(Self::new(id, new, "create")),
            (Some(old), None) => Some(Self::new(id, old, "remove")),
            (Some(old), Some(new)) if old != new => Some(Self::update(id, old, new)),
            _ => None,
        }
    }

    fn new(id: &str, actor: &Actor, action: &'static str) -> Self {
        let attributes = BTreeMap::from([("name".to_owned(), actor.name.clone())]);
        Self { kind: actor.kind, action, id: id.to_owned(), attributes }
    }

    /// Creates an `update` event that lists the old and new value of each changed setting.
    fn update(id: &str, old: &Actor, new: &Actor) -> Self {
        let mut event = Self::new(id, new, "update");
        for (name, new_value) in &new.settings {
            let old_value = old.settings.get(name);
            if old_value == Some(new_value) {
                continue;
            }
            if let Some(old_value) = old_value {
                event.attributes.insert(format!("{name}.old"), old_value.clone());
            }
            event.attributes.insert(format!("{name}.new"), new_value.clone());
        }
        event
    }

    /// Whether the event passes all of the client's filters.
    fn matches(&self, filters: &Filters) -> bool {
        let name = &self.attributes["name"];
        // In Docker, a filter such as `service=web` is compared with the name and id of every event's object, even if
        // that object is not a service. The same is done here.
        let is_selected_object = OBJECT_FILTERS
            .into_iter()
            .all(|filter| filters.passes(filter, |prefix| self.id.starts_with(prefix) || name.starts_with(prefix)));
        is_selected_object
            && filters.passes("type", |kind| kind == self.kind.docker_name())
            && filters.passes("event", |action| action == self.action)
            && filters.passes("scope", |scope| scope == "swarm")
            && filters.passes_labels("label", &self.attributes)
    }

    fn to_json(&self, now: Timestamp) -> Value {
        json!({
            "Type": self.kind.docker_name(), "Action": self.action,
            "Actor": { "ID": self.id, "Attributes": self.attributes },
            "scope": "swarm", "time": now.as_second(),
            "timeNano": i64::try_from(now.as_nanosecond()).unwrap_or(i64::MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Change, Changes, Cluster, ClusterNetwork, ObjectKey, ServiceSpec, Snapshot};

    use super::*;

    fn snapshot(objects: Vec<Object>) -> WatchMessage {
        WatchMessage {
            index: 1,
            body: Some(watch_message::Body::Snapshot(Snapshot { objects, ..Snapshot::default() })),
        }
    }

    fn changes(actions: Vec<change::Action>) -> WatchMessage {
        let changes = actions.into_iter().map(|action| Change { action: Some(action) }).collect();
        WatchMessage { index: 2, body: Some(watch_message::Body::Changes(Changes { changes })) }
    }

    fn service(replicas: u32, version_index: u64) -> Object {
        let spec = ServiceSpec { name: "web".into(), replicas, ..ServiceSpec::default() };
        Service { id: "s1".into(), spec: Some(spec), version_index, ..Service::default() }.into()
    }

    fn secret(name: &str, current: u32) -> Object {
        Secret { id: name.into(), name: name.into(), current, ..Secret::default() }.into()
    }

    fn summaries(events: &[Event]) -> Vec<String> {
        events
            .iter()
            .map(|event| format!("{} {} {:?}", event.kind.docker_name(), event.action, event.attributes))
            .collect()
    }

    #[test]
    fn changes_become_dockers_events() {
        let mut objects = KnownActors::default();
        assert_eq!(objects.apply(snapshot(vec![service(1, 1)])), [], "the first snapshot is no change");
        let put = change::Action::Put;
        let key = ObjectKey { kind: Kind::Service.into(), id: "s1".into() };
        let events = objects.apply(changes(vec![
            put(service(3, 2)),
            put(service(3, 2)),
            put(secret("config/site", 1)),
            put(secret("db", 1)),
            put(secret("db", 0)),
            put(secret("source/vault", 1)),
            change::Action::Removed(key),
        ]));
        assert_eq!(
            summaries(&events),
            [
                r#"service update {"name": "web", "replicas.new": "3", "replicas.old": "1"}"#,
                r#"config create {"name": "site"}"#,
                r#"secret create {"name": "db"}"#,
                r#"secret remove {"name": "db"}"#,
                r#"service remove {"name": "web"}"#,
            ]
        );
    }

    #[test]
    fn networks_are_compared_with_the_cluster_s_earlier_ones() {
        let cluster = |names: &[&str]| {
            let networks =
                names.iter().map(|name| ClusterNetwork { name: (*name).into(), ..ClusterNetwork::default() });
            Cluster { id: "c".into(), networks: networks.collect(), ..Cluster::default() }.into()
        };
        let mut objects = KnownActors::default();
        objects.apply(snapshot(vec![service(1, 1), cluster(&["a"])]));
        let events = objects
            .apply(changes(vec![change::Action::Put(cluster(&["a", "b"])), change::Action::Put(cluster(&["b"]))]));
        assert_eq!(summaries(&events), [r#"network create {"name": "b"}"#, r#"network remove {"name": "a"}"#]);
    }

    #[test]
    fn changes_during_a_lost_connection_are_reported_too() {
        let mut objects = KnownActors::default();
        objects.apply(snapshot(vec![service(1, 1), secret("db", 1)]));
        let events = objects.apply(snapshot(vec![service(1, 4), secret("key", 1)]));
        let seen: Vec<_> = events.iter().map(|event| (event.id.as_str(), event.action)).collect();
        assert_eq!(seen, [("db", "remove"), ("key", "create"), ("s1", "update")]);
    }

    #[test]
    fn filters_are_applied_as_in_docker() {
        let mut objects = KnownActors::default();
        objects.apply(snapshot(Vec::new()));
        let event = objects.apply(changes(vec![change::Action::Put(service(1, 1))])).remove(0);
        let matches = |query: &str| event.matches(&parse_filters(query).ok().unwrap());
        for query in ["", r#"{"type":["service"],"event":["create"]}"#, r#"{"service":{"we":true},"scope":["swarm"]}"#]
        {
            assert!(matches(query), "{query}");
        }
        for query in [r#"{"type":["container"]}"#, r#"{"service":["db"]}"#, r#"{"event":["update"]}"#] {
            assert!(!matches(query), "{query}");
        }
    }

    #[test]
    fn the_stream_ends_at_the_requested_time() {
        assert_eq!(time_until("", 0), None);
        assert_eq!(time_until("0", 0), None);
        assert_eq!(time_until("1", 5_000), Some(Duration::ZERO));
        assert_eq!(time_until("7.5", 5_000), Some(Duration::from_millis(2_500)));
        for never in ["1e19", "1e300", "inf", "NaN"] {
            assert_eq!(time_until(never, 5_000), None, "{never}");
        }
    }
}
