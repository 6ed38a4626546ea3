//! Answers `List` and `Status` from the objects of a Docker Swarm.

use std::collections::BTreeSet;

use wardroom_api::v1::{self, Kind, object};

use super::{CallResult, FOR_READING, Swarm, missing};

impl Swarm {
    pub(super) async fn list(&self, request: v1::ListRequest) -> CallResult<v1::ListResponse> {
        let snapshot = self.snapshot().await?;
        let find = |kind: Kind, reference: &str| -> CallResult<String> {
            Ok(match kind {
                Kind::Secret => snapshot.find_secret(reference, FOR_READING)?.id,
                Kind::Service => snapshot.find_service(reference, FOR_READING)?.id.clone(),
                Kind::Node => snapshot.find_node(reference, FOR_READING)?.id.clone(),
                _ => {
                    let found = snapshot.of_kind(kind).filter_map(v1::Object::key);
                    let mut found = found.filter(|key| key.id.starts_with(reference));
                    found.next().ok_or_else(|| missing("object", reference))?.id
                }
            })
        };
        let given = |kind, reference: &str| (!reference.is_empty()).then(|| find(kind, reference)).transpose();
        let secret = given(Kind::Secret, &request.secret)?;
        let service = given(Kind::Service, &request.service)?;
        let node = given(Kind::Node, &request.node)?;
        let wanted = request.references.iter().map(|reference| find(request.kind(), reference));
        let wanted = wanted.collect::<Result<BTreeSet<_>, _>>()?;
        let is = |wanted: &Option<String>, id: &str| wanted.as_ref().is_none_or(|wanted| wanted == id);
        let is_selected = |object: &&v1::Object| match &object.kind {
            Some(object::Kind::Task(task)) => {
                let uses = |id: &String| task.files.iter().any(|file| file.secret_id == *id);
                is(&service, &task.service_id) && is(&node, &task.node_id) && secret.as_ref().is_none_or(uses)
            }
            Some(object::Kind::FileRecord(file_record)) => {
                is(&secret, &file_record.secret_id) && is(&node, &file_record.node_id)
            }
            Some(object::Kind::Rotation(rotation)) => is(&secret, &rotation.secret_id),
            Some(object::Kind::Service(service)) => secret.as_ref().is_none_or(|id| {
                let mut grants = service.spec.iter().flat_map(|spec| &spec.grants);
                grants.any(|grant| grant.secret_id == *id)
            }),
            Some(object::Kind::Audit(record)) => request.audit.iter().all(|filter| filter.takes(record, |_| None)),
            _ => true,
        };
        let named =
            |object: &&v1::Object| wanted.is_empty() || object.key().is_some_and(|key| wanted.contains(&key.id));
        let objects = snapshot.of_kind(request.kind()).filter(is_selected).filter(named);
        Ok(v1::ListResponse { index: snapshot.index, objects: objects.cloned().collect(), ..Default::default() })
    }

    pub(super) async fn status(&self, _: v1::StatusRequest) -> CallResult<v1::StatusResponse> {
        let snapshot = self.snapshot().await?;
        let info = self.engine.info().await?;
        let mut status = v1::StatusResponse {
            index: snapshot.index,
            answered_by: info.swarm.node_id,
            rehearses: true,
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
