//! Streams the cluster's changes as Docker's events. A client gets those from its request on; earlier ones are not
//! stored.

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
use wardroom_api::v1::{Kind, Object, WatchMessage, change, object, watch_message};
use wardroom_api::{Client, FeedEvent, SOURCE, WatchFeed, Word};

use super::ApiRequest;
use super::request::Filters;
use super::routes::ApiResult;
use crate::names::{CONFIG, id_from_name};

const TYPES: [&str; 5] = ["service", "secret", "config", "node", NETWORK];
const NETWORK: &str = "network";
/// Filters on types that this cluster has no events of.
const OTHER_FILTERS: [&str; 9] =
    ["container", "daemon", "event", "image", "label", "plugin", "scope", "type", "volume"];

pub(super) async fn handle(request: &ApiRequest, client: &Client) -> ApiResult {
    let known: Vec<&str> = TYPES.into_iter().chain(OTHER_FILTERS).collect();
    let filters = Filters::parse(request.query("filters"), &known)?;
    let end = until(request.query("until"), Timestamp::now().as_millisecond()).map(|rest| Instant::now() + rest);
    let mut feed = WatchFeed::new(client.clone(), &[Kind::Service, Kind::Secret, Kind::Node, Kind::Cluster], false);
    let mut objects = Objects::default();
    // Answers after the first snapshot, so that the client misses no change that follows.
    while !objects.is_complete {
        match feed.event().await {
            FeedEvent::Connected => {}
            FeedEvent::Message(message) => drop(objects.apply(message)),
            FeedEvent::Lost(error) => return Err(error.into()),
        }
    }
    let events = stream::unfold((feed, objects, filters), move |(mut feed, mut objects, filters)| async move {
        loop {
            let next = match end {
                Some(end) => tokio::time::timeout_at(end, feed.event()).await.ok()?,
                None => feed.event().await,
            };
            // The feed reconnects by itself.
            let FeedEvent::Message(message) = next else { continue };
            let now = Timestamp::now();
            let mut text = String::new();
            for event in objects.apply(message).iter().filter(|event| event.matches(&filters)) {
                text.push_str(&event.written(now).to_string());
                text.push('\n');
            }
            if !text.is_empty() {
                return Some((Ok(Frame::data(Bytes::from(text))), (feed, objects, filters)));
            }
        }
    });
    let mut response = Response::new(StreamBody::new(events).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

/// How long the client wants to wait, from `until` in seconds since 1970. `None` means for ever.
fn until(query: &str, now_ms: i64) -> Option<Duration> {
    let seconds = query.parse::<f64>().ok().filter(|seconds| *seconds > 0.0)?;
    #[expect(clippy::cast_precision_loss, reason = "milliseconds since 1970 have 41 bits")]
    let rest = seconds - now_ms as f64 / 1_000.0;
    Some(Duration::try_from_secs_f64(rest.max(0.0)).unwrap_or(Duration::ZERO))
}

/// What Docker's events say about an object.
#[derive(Clone, Debug, PartialEq)]
struct Actor {
    kind: &'static str,
    name: String,
    version: u64,
    /// Settings whose old and new value an update lists.
    settings: BTreeMap<&'static str, String>,
}

impl Actor {
    /// What clients see of an object, by id. The cluster contains its networks.
    fn of(object: &Object) -> BTreeMap<String, Self> {
        let Some(object::Kind::Cluster(cluster)) = &object.kind else { return Self::one(object).into_iter().collect() };
        let networks = cluster.networks.iter().map(|network| {
            let shown = Self { kind: NETWORK, name: network.name.clone(), version: 0, settings: BTreeMap::new() };
            (id_from_name(&network.name), shown)
        });
        networks.collect()
    }

    /// `None` for an object that clients do not see.
    fn one(object: &Object) -> Option<(String, Self)> {
        match object.kind.as_ref()? {
            object::Kind::Service(service) => {
                let spec = service.spec.as_ref().filter(|spec| !spec.one_off)?;
                let image = spec.run.as_ref().map(|run| run.image.clone()).unwrap_or_default();
                let mut settings = BTreeMap::from([("image", image)]);
                if !spec.global {
                    settings.insert("replicas", spec.replicas.to_string());
                }
                if let Some(status) = &service.update_status {
                    settings.insert("updatestate", status.state().word().to_owned());
                }
                let shown = Self { kind: "service", name: spec.name.clone(), version: service.version_index, settings };
                Some((service.id.clone(), shown))
            }
            object::Kind::Secret(secret) if secret.current > 0 && !secret.name.starts_with(SOURCE) => {
                let config = secret.name.strip_prefix(CONFIG);
                let kind = if config.is_some() { "config" } else { "secret" };
                let name = config.unwrap_or(&secret.name).to_owned();
                Some((secret.id.clone(), Self { kind, name, version: secret.version_index, settings: BTreeMap::new() }))
            }
            object::Kind::Node(node) => {
                let settings = [
                    ("availability", node.availability().word()),
                    ("role", node.role().word()),
                    ("state", node.state().word()),
                ];
                let settings = settings.map(|(name, value)| (name, value.to_owned())).into();
                let shown = Self { kind: "node", name: node.hostname.clone(), version: node.version_index, settings };
                Some((node.id.clone(), shown))
            }
            _ => None,
        }
    }
}

/// The objects that clients see, by id.
#[derive(Default)]
struct Objects {
    shown: BTreeMap<String, Actor>,
    /// Whether the first snapshot has arrived.
    is_complete: bool,
}

impl Objects {
    /// Applies a message, and returns an event for each change. The first snapshot is no change.
    fn apply(&mut self, message: WatchMessage) -> Vec<Event> {
        match message.body {
            Some(watch_message::Body::Snapshot(snapshot)) => {
                let events = self.replace(|_, _| true, snapshot.objects.iter().flat_map(Actor::of).collect());
                if std::mem::replace(&mut self.is_complete, true) { events } else { Vec::new() }
            }
            Some(watch_message::Body::Changes(changes)) => {
                let actions = changes.changes.into_iter().filter_map(|change| change.action);
                actions.flat_map(|action| self.change(action)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn change(&mut self, action: change::Action) -> Vec<Event> {
        match action {
            change::Action::Put(object) => {
                let key = object.key().unwrap_or_default();
                let is_cluster = key.kind() == Kind::Cluster;
                let is_part = |id: &str, shown: &Actor| if is_cluster { shown.kind == NETWORK } else { id == key.id };
                self.replace(is_part, Actor::of(&object))
            }
            change::Action::Removed(key) => self.replace(|id, _| id == key.id, BTreeMap::new()),
        }
    }

    /// Replaces the objects for which `is_old` is true, and returns an event for each difference.
    fn replace(&mut self, is_old: impl Fn(&str, &Actor) -> bool, new: BTreeMap<String, Actor>) -> Vec<Event> {
        let old = self.shown.iter().filter(|(id, shown)| is_old(id, shown)).map(|(id, _)| id.clone());
        let old: Vec<String> = old.collect();
        let old: BTreeMap<String, Actor> = old.iter().filter_map(|id| self.shown.remove_entry(id)).collect();
        let ids: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        let events = ids.into_iter().filter_map(|id| Event::between(id, old.get(id), new.get(id))).collect();
        self.shown.extend(new);
        events
    }
}

#[derive(Debug, PartialEq)]
struct Event {
    kind: &'static str,
    action: &'static str,
    id: String,
    attributes: BTreeMap<String, String>,
}

impl Event {
    /// `None` if clients see no difference.
    fn between(id: &str, old: Option<&Actor>, new: Option<&Actor>) -> Option<Self> {
        let shown = new.or(old).filter(|_| old != new)?;
        let mut attributes = BTreeMap::from([("name".to_owned(), shown.name.clone())]);
        let action = match (old, new) {
            (None, _) => "create",
            (_, None) => "remove",
            (Some(old), Some(new)) => {
                for (name, value) in new.settings.iter().filter(|(name, value)| old.settings.get(*name) != Some(value))
                {
                    attributes.extend(old.settings.get(name).map(|before| (format!("{name}.old"), before.clone())));
                    attributes.insert(format!("{name}.new"), value.clone());
                }
                "update"
            }
        };
        Some(Self { kind: shown.kind, action, id: id.to_owned(), attributes })
    }

    fn matches(&self, filters: &Filters) -> bool {
        let name = &self.attributes["name"];
        // Docker compares an event with the filters for objects of all types.
        let objects = TYPES.into_iter().chain(["container", "daemon", "image", "plugin", "volume"]);
        let is_it = |wanted: &str| self.id.starts_with(wanted) || name.starts_with(wanted);
        objects.into_iter().all(|kind| filters.any(kind, is_it))
            && filters.any("type", |wanted| wanted == self.kind)
            && filters.any("event", |wanted| wanted == self.action)
            && filters.any("scope", |wanted| wanted == "swarm")
            && filters.labels("label", &self.attributes)
    }

    fn written(&self, now: Timestamp) -> Value {
        json!({
            "Type": self.kind, "Action": self.action, "Actor": { "ID": self.id, "Attributes": self.attributes },
            "scope": "swarm", "time": now.as_second(),
            "timeNano": i64::try_from(now.as_nanosecond()).unwrap_or(i64::MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_api::v1::{
        Change, Changes, Cluster, ClusterNetwork, ObjectKey, Secret, Service, ServiceSpec, Snapshot,
    };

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
        events.iter().map(|event| format!("{} {} {:?}", event.kind, event.action, event.attributes)).collect()
    }

    #[test]
    fn changes_become_dockers_events() {
        let mut objects = Objects::default();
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
        let mut objects = Objects::default();
        objects.apply(snapshot(vec![service(1, 1), cluster(&["a"])]));
        let events = objects
            .apply(changes(vec![change::Action::Put(cluster(&["a", "b"])), change::Action::Put(cluster(&["b"]))]));
        assert_eq!(summaries(&events), [r#"network create {"name": "b"}"#, r#"network remove {"name": "a"}"#]);
    }

    #[test]
    fn changes_during_a_lost_connection_are_reported_too() {
        let mut objects = Objects::default();
        objects.apply(snapshot(vec![service(1, 1), secret("db", 1)]));
        let events = objects.apply(snapshot(vec![service(1, 4), secret("key", 1)]));
        let seen: Vec<_> = events.iter().map(|event| (event.id.as_str(), event.action)).collect();
        assert_eq!(seen, [("db", "remove"), ("key", "create"), ("s1", "update")]);
    }

    #[test]
    fn filters_are_applied_as_in_docker() {
        let mut objects = Objects::default();
        objects.apply(snapshot(Vec::new()));
        let event = objects.apply(changes(vec![change::Action::Put(service(1, 1))])).remove(0);
        let matches = |query: &str| {
            let known: Vec<&str> = TYPES.into_iter().chain(OTHER_FILTERS).collect();
            event.matches(&Filters::parse(query, &known).ok().unwrap())
        };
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
        assert_eq!(until("", 0), None);
        assert_eq!(until("0", 0), None);
        assert_eq!(until("1", 5_000), Some(Duration::ZERO));
        assert_eq!(until("7.5", 5_000), Some(Duration::from_millis(2_500)));
    }
}
