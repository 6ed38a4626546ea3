//! Removes old and revoked versions of secrets from Docker's store, unless they are still needed.

use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{self, PlanAction};

use super::plan::services_using;
use super::{CallResult, Swarm};
use crate::names::SECRET_LABEL;
use crate::snapshot::SwarmSnapshot;
use crate::snapshot::versions::{Version, VersionedSecret};

/// A stored version that is not the current one.
struct OldVersion<'a> {
    version: &'a Version,
    /// `None` if the version can be deleted.
    reason_to_keep: Option<String>,
}

impl Swarm {
    /// Deletes the old versions of the requested secrets that are no longer needed, or those of all secrets if none is
    /// requested. Configs are skipped. With `plan_only`, only reports what would be deleted.
    pub(super) async fn prune_versions(
        &self,
        request: v1::PruneVersionsRequest,
    ) -> CallResult<v1::PruneVersionsResponse> {
        let snapshot = self.snapshot().await?;
        let mut requested_ids = Vec::new();
        for reference in &request.references {
            requested_ids.push(snapshot.secret(reference)?.id);
        }

        let mut steps = Vec::new();
        let mut unneeded_versions = Vec::new();
        for secret in snapshot.docker.versioned_secrets().into_values() {
            let is_requested = requested_ids.is_empty() || requested_ids.contains(&secret.id);
            if secret.is_config() || !is_requested {
                continue;
            }
            for old_version in old_versions(&snapshot, &secret, &request) {
                steps.push(plan_step(&secret, &old_version));
                if old_version.reason_to_keep.is_none() {
                    unneeded_versions.push((secret.path_of(old_version.version), old_version.version.name()));
                }
            }
        }

        if !request.plan_only {
            for (path, version) in &unneeded_versions {
                self.engine.delete(&format!("/{path}")).await?;
                self.audit_event(Event::Destroyed { versions: Versions::all(&version.name), note: "" }).await;
            }
        }
        Ok(v1::PruneVersionsResponse {
            plan: Some(snapshot.plan(steps)),
            destroyed: unneeded_versions.into_iter().map(|(_, version)| version.name).collect(),
            index: self.refresh_and_get_index().await,
        })
    }
}

fn plan_step(secret: &VersionedSecret, old_version: &OldVersion<'_>) -> v1::PlanStep {
    let version = old_version.version;
    let subject = format!("{} (version {} of {})", version.docker.spec.name, version.number, secret.name);
    let (action, detail) = match &old_version.reason_to_keep {
        Some(reason) => (PlanAction::Keep, format!("stays: {reason}")),
        None if version.is_tombstone() => (PlanAction::Destroy, "only the record of its revocation is left".to_owned()),
        None if version.is_revoked() => {
            (PlanAction::Destroy, "a stack file with this revoked value is then no longer recognized".to_owned())
        }
        None if version.docker.spec.name == secret.name => (
            PlanAction::Destroy,
            "`docker stack deploy` then fails on this name, or restores it from its file".to_owned(),
        ),
        None => (PlanAction::Destroy, "no service needs this version".to_owned()),
    };
    v1::PlanStep { action: action.into(), subject, detail }
}

/// Returns the secret's stored versions except the current one, oldest first, and decides which of them to keep.
fn old_versions<'a>(
    snapshot: &SwarmSnapshot,
    secret: &'a VersionedSecret,
    request: &v1::PruneVersionsRequest,
) -> Vec<OldVersion<'a>> {
    let current_number = secret.current_number();
    let versions: Vec<&Version> = secret.stored_versions().filter(|version| version.number != current_number).collect();
    let keep_count = usize::try_from(request.keep.unwrap_or(0)).unwrap_or(usize::MAX);

    let mut old_versions = Vec::new();
    for (position, &version) in versions.iter().enumerate() {
        let is_among_newest = versions.len() - position <= keep_count;
        let reason_to_keep = if is_among_newest {
            Some(format!("one of the newest {keep_count} versions"))
        } else if ms_since_replaced(snapshot, secret, version) < request.older_than_ms {
            Some("not old enough".to_owned())
        } else {
            why_still_needed(snapshot, secret, version)
        };
        old_versions.push(OldVersion { version, reason_to_keep });
    }
    keep_revoked_latest_if_needed(secret, &mut old_versions);
    old_versions
}

/// Marks the latest version as kept if it is revoked and an older, usable version is being kept. Deleting the revoked
/// version would make the older one the latest, and therefore current again.
fn keep_revoked_latest_if_needed(secret: &VersionedSecret, old_versions: &mut [OldVersion<'_>]) {
    let keeps_usable_version =
        old_versions.iter().any(|old| old.reason_to_keep.is_some() && !old.version.is_revoked_or_unreadable);
    if keeps_usable_version
        && let Some(latest) = secret.latest()
        && let Some(old) = old_versions.iter_mut().find(|old| old.version.number == latest.number)
        && old.reason_to_keep.is_none()
    {
        old.reason_to_keep = Some("an earlier version would become current again; revoke that version too".to_owned());
    }
}

/// Returns the time since the next version of the secret was created, or 0 if there is no later version.
fn ms_since_replaced(snapshot: &SwarmSnapshot, secret: &VersionedSecret, version: &Version) -> u64 {
    let Some(successor) = secret.versions.iter().find(|other| other.number > version.number) else { return 0 };
    // The difference can be negative, because the engine reports its time only to the second.
    let elapsed_ms = snapshot.docker.now_ms.saturating_sub(successor.docker.created_at.unix_ms);
    u64::try_from(elapsed_ms).unwrap_or(0)
}

/// Explains what still depends on the version, or returns `None` if nothing does.
fn why_still_needed(snapshot: &SwarmSnapshot, secret: &VersionedSecret, version: &Version) -> Option<String> {
    let id = &version.docker.id;
    if let Some(owner) = secret.owner() {
        return Some(format!(
            "service {} of a wardroom cluster syncs the secret, and removes old versions",
            owner.service
        ));
    }
    let has_plain_name = version.docker.spec.name == secret.name;
    if version.is_tombstone() && has_plain_name {
        return Some("its record keeps a stack's `file` from restoring the revoked value".to_owned());
    }
    // After a rollback, a deployment needs the plain name, even if no service uses it now.
    let mut journals = secret.journals();
    if let Some(journal) = journals.find(|journal| journal.may_restore(id) || (has_plain_name && !journal.is_over())) {
        return Some(format!("rotation {} may return to it", journal.id));
    }
    if let Some(service) = services_using(snapshot, std::slice::from_ref(id)).first() {
        return Some(format!("service {service} uses it"));
    }
    let is_ours = |version: &&Version| version.labels().contains_key(SECRET_LABEL) && version.has_taken_effect();
    if !version.is_revoked()
        && secret.stored_versions().filter(is_ours).last().is_some_and(|last| last.docker.id == *id)
    {
        return Some(format!("it may be the newest value, since {} was created again without wardroom", secret.name));
    }
    // A revoked version is not kept for rollbacks, because no service may return to it.
    if !version.is_revoked()
        && let Some(service) = snapshot.docker.services.iter().find(|service| service.previous_spec_has_version(id))
    {
        return Some(format!("a rollback of service {} would return to it", service.spec.name));
    }
    snapshot.docker.host_with_version(id).map(|host| format!("a container on {host} still has it"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::names::{REVOKED_LABEL, version_labels};
    use crate::snapshot::EngineObjects;
    use crate::tests::list;

    fn version(number: u32, is_revoked: bool) -> Value {
        let mut labels = json!(version_labels("db", number));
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
            let versions = old_versions(&snapshot, secret, &v1::PruneVersionsRequest::default());
            let removed = versions.iter().filter(|old| old.reason_to_keep.is_none()).map(|old| old.version.number);
            assert_eq!(removed.collect::<Vec<u32>>(), expected, "{case}");
        }
    }
}
