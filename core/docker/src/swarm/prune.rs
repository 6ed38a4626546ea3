//! Removes old and revoked versions of secrets from Docker's store, unless they are still needed.

use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{self, PlanAction};

use super::plan::users;
use super::{CallResult, Swarm};
use crate::names::CONFIG;
use crate::objects::Service;
use crate::snapshot::SwarmSnapshot;
use crate::snapshot::versions::{Version, VersionedSecret};

impl Swarm {
    pub(super) async fn prune_versions(
        &self,
        request: v1::PruneVersionsRequest,
    ) -> CallResult<v1::PruneVersionsResponse> {
        let snapshot = self.snapshot().await?;
        let wanted = request.references.iter().map(|reference| snapshot.secret(reference).map(|secret| secret.id));
        let wanted = wanted.collect::<CallResult<Vec<String>>>()?;
        let mut steps = Vec::new();
        let mut unneeded = Vec::new();
        let secrets =
            snapshot.docker.versioned_secrets().into_values().filter(|secret| !secret.name.starts_with(CONFIG));
        for secret in secrets.filter(|secret| wanted.is_empty() || wanted.contains(&secret.id)) {
            for (version, reason) in old_versions(&snapshot, &secret, &request) {
                let action = if reason.is_some() { PlanAction::Keep } else { PlanAction::Destroy };
                if reason.is_none() {
                    unneeded.push(version.clone());
                }
                steps.push(v1::PlanStep {
                    action: action.into(),
                    subject: format!("{} (version {} of {})", version.docker.spec.name, version.number, secret.name),
                    detail: reason
                        .map_or_else(|| "no service needs this version".to_owned(), |why| format!("stays: {why}")),
                });
            }
        }
        if !request.plan_only {
            for version in &unneeded {
                self.engine.delete(&format!("/secrets/{}", version.docker.id)).await?;
                self.audit_event(Event::Destroyed { versions: Versions::all(&version.docker.spec.name), note: "" })
                    .await;
            }
        }
        Ok(v1::PruneVersionsResponse {
            plan: Some(snapshot.plan(steps)),
            destroyed: unneeded.into_iter().map(|version| version.docker.spec.name).collect(),
            index: self.read_index().await,
        })
    }
}

/// The stored versions except the current one, oldest first, each with the reason to keep it, if any.
fn old_versions<'a>(
    snapshot: &SwarmSnapshot,
    secret: &'a VersionedSecret,
    request: &v1::PruneVersionsRequest,
) -> Vec<(&'a Version, Option<String>)> {
    let current = secret.current().map_or(0, |version| version.number);
    let old: Vec<&Version> = secret.stored_versions().filter(|version| version.number != current).collect();
    let keep = usize::try_from(request.keep.unwrap_or(0)).unwrap_or(usize::MAX);
    let reason = |position: usize, version: &Version| {
        // A version is old since the next one was created. The engine tells its time only to the second.
        let next = secret.versions.iter().find(|next| next.number > version.number);
        let age_ms = next.map_or(0, |next| snapshot.docker.now_ms.saturating_sub(next.docker.created_at.unix_ms));
        if old.len() - position <= keep {
            Some(format!("one of the newest {keep} versions"))
        } else if u64::try_from(age_ms).unwrap_or(0) < request.older_than_ms {
            Some("not old enough".to_owned())
        } else {
            reason_to_keep(snapshot, secret, version)
        }
    };
    let mut reasons: Vec<_> =
        old.iter().enumerate().map(|(position, version)| (*version, reason(position, version))).collect();
    // Without a revoked latest version, an earlier one would be current again.
    let keeps_earlier = reasons.iter().any(|(version, reason)| reason.is_some() && !version.is_unusable);
    let latest = secret.latest().map(|latest| latest.number);
    if let Some((_, reason)) = reasons.iter_mut().find(|(version, _)| keeps_earlier && Some(version.number) == latest) {
        reason
            .get_or_insert_with(|| "an earlier version would become current again; revoke that version too".to_owned());
    }
    reasons
}

/// Why the version is still needed, if it is.
fn reason_to_keep(snapshot: &SwarmSnapshot, secret: &VersionedSecret, version: &Version) -> Option<String> {
    let ids = [version.docker.id.clone()];
    if let Some(owner) = secret.owner() {
        return Some(format!(
            "service {} of a wardroom cluster syncs the secret, and removes old versions",
            owner.service
        ));
    }
    if let Some(journal) = secret.journals().find(|journal| journal.may_restore(&version.docker.id)) {
        return Some(format!("rotation {} may return to it", journal.id));
    }
    if let Some(service) = users(snapshot, &ids).first() {
        return Some(format!("service {service} uses it"));
    }
    let had_it =
        |service: &&Service| service.previous_spec.as_ref().is_some_and(|spec| spec.has_version(&version.docker.id));
    let previous = snapshot.docker.services.iter().find(had_it);
    if let Some(service) = previous.filter(|_| !version.is_revoked()) {
        return Some(format!("a rollback of service {} would return to it", service.spec.name));
    }
    snapshot.docker.host_with_version(&version.docker.id).map(|host| format!("a container on {host} still has it"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::names::{REVOKED_LABEL, labels_of};
    use crate::snapshot::EngineObjects;
    use crate::tests::list;

    fn version(number: u32, is_revoked: bool) -> Value {
        let mut labels = json!(labels_of("db", number));
        if is_revoked {
            labels[REVOKED_LABEL] = json!("");
        }
        let spec = json!({ "Name": format!("db_v{number}"), "Labels": labels });
        json!({ "ID": number.to_string(), "CreatedAt": "2020-01-01T00:00:00.9Z", "Spec": spec })
    }

    #[test]
    fn only_versions_that_nothing_needs_are_removed() {
        let first = json!({ "TaskTemplate": { "ContainerSpec": { "Secrets": [{ "SecretID": "1", "File": {} }] } } });
        let rotated = vec![json!({ "Spec": { "Name": "web" }, "PreviousSpec": first })];
        for (revoked, services, expected, case) in [
            ([false, false], vec![], vec![1], "the next version is less than a second old"),
            ([false, false], rotated.clone(), vec![], "a rollback needs it"),
            ([true, false], rotated.clone(), vec![1], "no rollback returns to a revoked version"),
            ([false, true], rotated.clone(), vec![], "the first version would be current again"),
            ([true, true], rotated, vec![1, 2], "all are revoked"),
        ] {
            let secrets = list(&[version(1, revoked[0]), version(2, revoked[1])]);
            let services = list(&services);
            let docker = EngineObjects { secrets, services, now_ms: 1_577_836_800_000, ..EngineObjects::default() };
            let snapshot = SwarmSnapshot { docker, ..SwarmSnapshot::default() };
            let secret = &snapshot.docker.versioned_secrets()["db"];
            let reasons = old_versions(&snapshot, secret, &v1::PruneVersionsRequest::default());
            let removed = reasons.iter().filter(|(_, reason)| reason.is_none()).map(|(version, _)| version.number);
            assert_eq!(removed.collect::<Vec<u32>>(), expected, "{case}");
        }
    }
}
