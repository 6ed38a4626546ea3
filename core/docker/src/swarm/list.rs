//! Answers `List` and `Status` from the objects of a Docker Swarm.

use std::collections::BTreeSet;

use wardroom_api::v1::{self, Kind, object};

use super::{CallResult, READ_ID_PREFIX_MIN, Swarm, not_found};
use crate::snapshot::SwarmSnapshot;

/// The filters of a `List` request. The names and id prefixes that the client has sent are resolved to full ids.
struct Selection<'a> {
    secret_id: Option<String>,
    service_id: Option<String>,
    node_id: Option<String>,
    /// The ids of the requested objects. An empty set selects all objects.
    ids: BTreeSet<String>,
    request: &'a v1::ListRequest,
}

impl<'a> Selection<'a> {
    fn resolve(snapshot: &SwarmSnapshot, request: &'a v1::ListRequest) -> CallResult<Self> {
        let secret_id = resolve_filter(snapshot, Kind::Secret, &request.secret)?;
        let service_id = resolve_filter(snapshot, Kind::Service, &request.service)?;
        let node_id = resolve_filter(snapshot, Kind::Node, &request.node)?;
        let mut ids = BTreeSet::new();
        for reference in &request.references {
            ids.insert(resolve_id(snapshot, request.kind(), reference)?);
        }
        Ok(Self { secret_id, service_id, node_id, ids, request })
    }

    /// Whether the object passes the filters that apply to its kind.
    fn passes_filters(&self, object: &v1::Object) -> bool {
        let secret_id = self.secret_id.as_deref();
        let service_id = self.service_id.as_deref();
        let node_id = self.node_id.as_deref();
        match &object.kind {
            Some(object::Kind::Task(task)) => {
                passes(service_id, &task.service_id)
                    && passes(node_id, &task.node_id)
                    && secret_id.is_none_or(|id| task.files.iter().any(|file| file.secret_id == id))
            }
            Some(object::Kind::FileRecord(record)) => {
                passes(secret_id, &record.secret_id) && passes(node_id, &record.node_id)
            }
            Some(object::Kind::Rotation(rotation)) => passes(secret_id, &rotation.secret_id),
            Some(object::Kind::Service(service)) => secret_id.is_none_or(|id| has_grant(service, id)),
            Some(object::Kind::Audit(record)) => {
                // A Swarm's records name nodes by hostname, so there are no node ids to look up.
                self.request.audit.as_ref().is_none_or(|filter| filter.matches(record, |_node_id| None))
            }
            _ => true,
        }
    }

    /// Whether the object is one of those that the request names. If the request names none, every object is requested.
    fn has_requested_id(&self, object: &v1::Object) -> bool {
        self.ids.is_empty() || object.key().is_some_and(|key| self.ids.contains(&key.id))
    }
}

/// Whether the filter is not set, or selects this id.
fn passes(filter: Option<&str>, id: &str) -> bool {
    filter.is_none_or(|selected_id| selected_id == id)
}

fn has_grant(service: &v1::Service, secret_id: &str) -> bool {
    let Some(spec) = &service.spec else { return false };
    spec.grants.iter().any(|grant| grant.secret_id == secret_id)
}

/// Resolves the reference in a filter to an id. An empty reference means that the filter is not set.
fn resolve_filter(snapshot: &SwarmSnapshot, kind: Kind, reference: &str) -> CallResult<Option<String>> {
    if reference.is_empty() {
        return Ok(None);
    }
    resolve_id(snapshot, kind, reference).map(Some)
}

/// Returns the id of the object that `reference` refers to. Only secrets, services and nodes can be found by name.
fn resolve_id(snapshot: &SwarmSnapshot, kind: Kind, reference: &str) -> CallResult<String> {
    match kind {
        Kind::Secret => Ok(snapshot.find_secret(reference, READ_ID_PREFIX_MIN)?.id),
        Kind::Service => Ok(snapshot.find_service(reference, READ_ID_PREFIX_MIN)?.id.clone()),
        Kind::Node => Ok(snapshot.find_node(reference, READ_ID_PREFIX_MIN)?.id.clone()),
        _ => {
            let mut ids = snapshot.of_kind(kind).filter_map(v1::Object::key).map(|key| key.id);
            ids.find(|id| id.starts_with(reference)).ok_or_else(|| not_found("object", reference))
        }
    }
}

impl Swarm {
    pub(super) async fn list(&self, request: v1::ListRequest) -> CallResult<v1::ListResponse> {
        let snapshot = self.snapshot().await?;
        let selection = Selection::resolve(&snapshot, &request)?;
        let mut objects: Vec<v1::Object> = snapshot
            .of_kind(request.kind())
            .filter(|object| selection.passes_filters(object) && selection.has_requested_id(object))
            .cloned()
            .collect();
        // The snapshot orders ids as text, which puts audit record 10 before record 9.
        objects.sort_by_key(|object| match &object.kind {
            Some(object::Kind::Audit(record)) => record.sequence,
            _ => 0,
        });
        Ok(v1::ListResponse { index: snapshot.index, objects, ..Default::default() })
    }

    /// Returns the status of each reachable Swarm manager. The unreachable ones are listed in the field `lost`.
    pub(super) async fn status(&self, _: v1::StatusRequest) -> CallResult<v1::StatusResponse> {
        let snapshot = self.snapshot().await?;
        let info = self.engine.info().await?;
        let mut status = v1::StatusResponse {
            index: snapshot.index,
            answered_by: info.swarm.node_id,
            rehearses: true, // Tells the client that this server implements the `Rehearse` call.
            ..Default::default()
        };
        for manager in &snapshot.managers {
            match manager {
                Ok(manager) => {
                    status.leader.clone_from(&manager.leader);
                    status.managers.push(manager.clone());
                }
                Err(lost) => status.lost.push(lost.clone()),
            }
        }
        Ok(status)
    }
}
