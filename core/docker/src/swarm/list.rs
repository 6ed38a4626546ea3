//! Answers `List` and `Status` from the objects of a Docker Swarm.

use std::collections::BTreeSet;

use wardroom_api::v1::{self, Kind, object};

use super::{Answer, FOR_READING, Swarm, missing};
use crate::from_docker::text;

impl Swarm {
    pub(super) async fn list(&self, request: v1::ListRequest) -> Answer<v1::ListResponse> {
        let look = self.look().await?;
        let find = |kind: Kind, reference: &str| -> Answer<String> {
            Ok(match kind {
                Kind::Secret => look.find_family(reference, FOR_READING)?.id,
                Kind::Service => text(&look.find_service(reference, FOR_READING)?["ID"]),
                Kind::Node => text(&look.find_node(reference, FOR_READING)?["ID"]),
                _ => {
                    let found = look.of_kind(kind).filter_map(v1::Object::key);
                    let mut found = found.filter(|key| key.id.starts_with(reference));
                    found.next().ok_or_else(|| missing("object", reference))?.id
                }
            })
        };
        let given = |kind, reference: &str| (!reference.is_empty()).then(|| find(kind, reference)).transpose();
        let secret = given(Kind::Secret, &request.secret)?;
        let (service, node) = (given(Kind::Service, &request.service)?, given(Kind::Node, &request.node)?);
        let wanted = request.references.iter().map(|reference| find(request.kind(), reference));
        let wanted = wanted.collect::<Result<BTreeSet<_>, _>>()?;
        let is = |wanted: &Option<String>, id: &str| wanted.as_ref().is_none_or(|wanted| wanted == id);
        let takes = |object: &&v1::Object| match &object.kind {
            Some(object::Kind::Task(task)) => {
                let uses = |id: &String| task.files.iter().any(|file| file.secret_id == *id);
                is(&service, &task.service_id) && is(&node, &task.node_id) && secret.as_ref().is_none_or(uses)
            }
            Some(object::Kind::Holding(holding)) => is(&secret, &holding.secret_id) && is(&node, &holding.node_id),
            Some(object::Kind::Rotation(rotation)) => is(&secret, &rotation.secret_id),
            Some(object::Kind::Service(service)) => secret.as_ref().is_none_or(|id| {
                let mut grants = service.spec.iter().flat_map(|spec| &spec.grants);
                grants.any(|grant| grant.secret_id == *id)
            }),
            _ => true,
        };
        let named =
            |object: &&v1::Object| wanted.is_empty() || object.key().is_some_and(|key| wanted.contains(&key.id));
        let objects = look.of_kind(request.kind()).filter(takes).filter(named);
        Ok(v1::ListResponse { index: look.index, objects: objects.cloned().collect(), ..Default::default() })
    }

    pub(super) async fn status(&self, _: v1::StatusRequest) -> Answer<v1::StatusResponse> {
        let look = self.look().await?;
        let info = self.engine.get("/info").await?;
        let mut status =
            v1::StatusResponse { index: look.index, answered_by: text(&info["Swarm"]["NodeID"]), ..Default::default() };
        for manager in &look.managers {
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
