//! Updates, rolls back and removes the services of a Docker Swarm, and changes their grants. Fields of a spec that
//! wardroom does not know are left unchanged.

use serde_json::{Value, json};
use tonic::Status;
use wardroom_api::v1::{self, Grant, PlanAction, ServiceSpec};
use wardroom_engine::settings::field_mut;
use wardroom_engine::{OUTDATED, json};

use super::plan::warning;
use super::{CallResult, Swarm, not_found};
use crate::names::{CONFIG_PREFIX, VersionName, is_internal_label};
use crate::objects::{self, FileChange, Reference, change_files};
use crate::rotation_journal::Journal;
use crate::service_spec::reference_json;
use crate::snapshot::SwarmSnapshot;
use crate::snapshot::versions::{Version, VersionedSecret};

impl Swarm {
    /// Gives the service the spec in the request. Without a spec, changes only the requested grants and replicas.
    pub(super) async fn update_service(
        &self,
        request: v1::UpdateServiceRequest,
    ) -> CallResult<v1::UpdateServiceResponse> {
        if request.registry_credentials.is_some() {
            return Err(Status::failed_precondition(
                "wardroom does not set registry credentials on a Docker Swarm; use `docker service update \
                 --with-registry-auth`",
            ));
        }

        let snapshot = self.snapshot().await?;
        let service = snapshot.service(&request.reference)?;
        let id = service.id.clone();
        let name = &service.spec.name;
        if request.expected.is_some_and(|expected| service.version.index != expected) {
            return Err(Status::aborted(OUTDATED));
        }

        let before = snapshot.service_spec(&id);
        let mut after = request.spec.unwrap_or_else(|| ServiceSpec {
            grants: changed_grants(&before.grants, &request.remove, &request.add),
            ..before.clone()
        });
        after.replicas = request.replicas.unwrap_or(after.replicas);
        let grant_changes = GrantChanges::between(&snapshot, &before.grants, &after.grants)?;
        // Try the changes on a copy of the spec first, so that an unsupported change fails before anything is written.
        let changes_settings = apply_spec_changes(&mut service.spec.raw.clone(), &before, &after)?;
        if request.plan_only {
            let is_changed = changes_settings || !grant_changes.removed.is_empty() || !grant_changes.added.is_empty();
            let action = if is_changed { PlanAction::Restart } else { PlanAction::Keep };
            let plan = snapshot.single_step_plan(name, action);
            return Ok(v1::UpdateServiceResponse { id, index: snapshot.index, plan: Some(plan) });
        }

        let path = format!("services/{id}");
        let edit = self.engine.edit_version(&path, request.expected, |spec| {
            // No error is expected, because the same changes have succeeded on the copy above.
            let has_changed_settings = apply_spec_changes(spec, &before, &after).unwrap_or(false);
            let has_changed_grants = grant_changes.apply(spec, &snapshot);
            has_changed_settings || has_changed_grants
        });
        edit.await?;
        self.audit("service.update", name).await;
        Ok(v1::UpdateServiceResponse { id, index: self.refresh_and_get_index().await, plan: None })
    }

    /// Changes the grants of several services. All changes are checked before the first service is updated.
    pub(super) async fn update_grants(&self, request: v1::UpdateGrantsRequest) -> CallResult<v1::UpdateGrantsResponse> {
        let snapshot = self.snapshot().await?;
        let mut steps = Vec::new();
        let mut edits = Vec::new();
        for change in &request.changes {
            let service = snapshot.service(&change.service)?;
            let before = snapshot.service_spec(&service.id).grants;
            let after = changed_grants(&before, &change.remove, &change.add);
            let difference = GrantChanges::between(&snapshot, &before, &after)?;
            steps.push(v1::PlanStep {
                action: PlanAction::Restart.into(),
                subject: format!("service {}", service.spec.name),
                detail: format!("secrets: {} added, {} removed", difference.added.len(), difference.removed.len()),
            });
            edits.push((service, difference));
        }

        if !request.plan_only {
            for (service, difference) in &edits {
                let path = format!("services/{}", service.id);
                self.engine.edit(&path, |spec| difference.apply(spec, &snapshot)).await?;
                self.audit_with_detail("service.update", &service.spec.name, "secrets").await;
            }
        }
        Ok(v1::UpdateGrantsResponse { plan: Some(snapshot.plan(steps)), index: self.refresh_and_get_index().await })
    }

    pub(super) async fn remove_service(
        &self,
        request: v1::RemoveServiceRequest,
    ) -> CallResult<v1::RemoveServiceResponse> {
        let snapshot = self.snapshot().await?;
        let service = snapshot.service(&request.reference)?;
        let id = service.id.clone();
        self.engine.delete(&format!("/services/{id}")).await?;
        self.audit("service.remove", &service.spec.name).await;
        Ok(v1::RemoveServiceResponse { id, index: self.refresh_and_get_index().await })
    }

    pub(super) async fn rollback_service(
        &self,
        request: v1::RollbackServiceRequest,
    ) -> CallResult<v1::RollbackServiceResponse> {
        let snapshot = self.snapshot().await?;
        let service = snapshot.service(&request.reference)?;
        let id = service.id.clone();
        let name = service.spec.name.clone();
        let mut plan = snapshot.single_step_plan(&name, PlanAction::Restart);
        plan.checks = check_rollback(&snapshot, service)?;
        if !request.plan_only {
            let path = format!("/services/{id}/update?version={}&rollback=previous", service.version.index);
            // Every update needs a spec as its body, but for a rollback Docker applies the previous spec instead.
            self.engine.post(&path, &service.spec.raw).await?;
            self.audit("service.rollback", &name).await;
        }
        Ok(v1::RollbackServiceResponse { id, index: self.refresh_and_get_index().await, plan: Some(plan) })
    }
}

/// Checks that rolling the service back would not undo a rotation or a revocation.
///
/// Docker's previous spec names fixed versions of secrets, so a rollback can bring old values back. This fails if such
/// a version was deleted or revoked, or if a rotation has replaced it and it is not a config. For any other version
/// that is not current, it returns a warning.
fn check_rollback(snapshot: &SwarmSnapshot, service: &objects::Service) -> Result<Vec<v1::PlanCheck>, Status> {
    let name = &service.spec.name;
    let Some(previous_spec) = &service.previous_spec else {
        return Err(Status::failed_precondition(format!("service {name} does not have a previous spec")));
    };

    let mut warnings = Vec::new();
    for previous in previous_spec.task_template.container_spec.references().map(Reference::version) {
        if service.spec.has_version(&previous.id) {
            continue;
        }
        let secrets = snapshot.docker.versioned_secrets();
        let secret_and_version =
            secrets.values().find_map(|secret| Some((secret, secret.stored_version(&previous.id)?)));
        let Some((secret, version)) = secret_and_version else {
            return Err(rollback_refusal(name, &previous.name, "was removed"));
        };
        if version.is_revoked() {
            return Err(rollback_refusal(name, &previous.name, "is revoked"));
        }
        if version.journal.as_ref().is_some_and(Journal::is_rollback) {
            return Err(rollback_refusal(name, &previous.name, "was rolled back"));
        }
        if secret.current().is_some_and(|current| current.docker.id == previous.id) {
            continue;
        }
        if !secret.is_config() && was_replaced_by_rotation(secret, version) {
            return Err(rollback_refusal(name, &previous.name, "was replaced by a rotation"));
        }
        warnings.push(warning(format!(
            "service {name} returns to version {} of {}, which is not current",
            version.number, secret.name
        )));
    }
    Ok(warnings)
}

/// Whether a rotation that was not rolled back has replaced this version or a later one.
fn was_replaced_by_rotation(secret: &VersionedSecret, version: &Version) -> bool {
    secret.journals().any(|journal| journal.from_number >= version.number && !journal.is_rollback())
}

fn rollback_refusal(service_name: &str, version_name: &str, problem: &str) -> Status {
    Status::failed_precondition(format!(
        "a rollback would give service {service_name} access to {version_name} again, which {problem}; change the \
         service with `wardroom service update` instead"
    ))
}

/// Returns `grants` without those for the secrets whose names or ids are in `remove`, followed by `add`.
fn changed_grants(grants: &[Grant], remove: &[String], add: &[Grant]) -> Vec<Grant> {
    let remaining_grants =
        grants.iter().filter(|grant| !remove.contains(&grant.secret_name) && !remove.contains(&grant.secret_id));
    remaining_grants.chain(add).cloned().collect()
}

/// The difference between a service's old and new grants.
#[derive(Debug, Default)]
pub(crate) struct GrantChanges {
    pub(crate) removed: Vec<Grant>,
    /// The new grants, each with the Docker secret or config that it resolves to.
    pub(crate) added: Vec<(Grant, VersionName)>,
}

impl GrantChanges {
    /// Compares two lists of grants. Fails if a new grant refers to a version that is missing or revoked.
    fn between(snapshot: &SwarmSnapshot, before: &[Grant], after: &[Grant]) -> Result<Self, Status> {
        let mut added = Vec::new();
        let mut added_files = Vec::new();
        for grant in after.iter().filter(|grant| !contains_grant(before, grant)) {
            let secret = snapshot.secret(&grant.secret_name)?;
            added.push((grant.clone(), usable_version(&secret, grant)?.name()));
            added_files.push((secret.name, grant.target.clone()));
        }

        let mut removed = Vec::new();
        for grant in before {
            // A file has only one version, so a new grant for the same secret and file replaces the old grant.
            let is_replaced = added_files.contains(&(grant.secret_name.clone(), grant.target.clone()));
            if is_replaced || !contains_grant(after, grant) {
                removed.push(grant.clone());
            }
        }
        Ok(Self { removed, added })
    }

    /// Applies the changes to a service's JSON spec. Returns whether the spec has changed.
    pub(crate) fn apply(&self, spec: &mut Value, snapshot: &SwarmSnapshot) -> bool {
        let has_removed_files = change_files(spec, &|file_name, version| {
            if self.removes_file(snapshot, file_name, &version.id) { FileChange::Remove } else { FileChange::Keep }
        });

        for (grant, VersionName { id, name }) in &self.added {
            let noun = if grant.secret_name.starts_with(CONFIG_PREFIX) { "Config" } else { "Secret" };
            let list = field_mut(spec, &format!("/TaskTemplate/ContainerSpec/{noun}s"));
            if !list.is_array() {
                *list = json!([]);
            }
            list.as_array_mut().expect("the list was created above").push(reference_json(noun, id, name, grant));
        }
        has_removed_files || !self.added.is_empty()
    }

    /// Whether the service's file `file_name`, which holds the Docker secret or config `version_id`, belongs to one of
    /// the removed grants.
    fn removes_file(&self, snapshot: &SwarmSnapshot, file_name: &str, version_id: &str) -> bool {
        self.removed.iter().filter(|grant| grant.target == file_name).any(|grant| {
            let Ok(secret) = snapshot.secret(&grant.secret_name) else { return false };
            secret.versions.iter().any(|version| version.docker.id == version_id)
        })
    }
}

/// Whether `grants` has a grant that equals `grant` in all fields that matter on a Docker Swarm.
fn contains_grant(grants: &[Grant], grant: &Grant) -> bool {
    grants.iter().any(|other| {
        other.secret_name == grant.secret_name
            && other.target == grant.target
            && other.uid == grant.uid
            && other.gid == grant.gid
            && other.mode == grant.mode
            && other.pinned == grant.pinned
    })
}

/// Returns the version that a new grant gets. Fails if that version is missing or revoked.
fn usable_version<'a>(secret: &'a VersionedSecret, grant: &Grant) -> Result<&'a Version, Status> {
    let Some(version) = requested_version(secret, grant) else {
        let version_suffix = if grant.pinned == 0 { String::new() } else { format!("@{}", grant.pinned) };
        return Err(not_found("secret", &format!("{}{version_suffix}", grant.secret_name)));
    };
    if version.is_revoked_or_unreadable {
        return Err(Status::failed_precondition(format!(
            "version {} of {name} is revoked; give the secret a new value with `wardroom secret rotate {name}`",
            version.number,
            name = secret.name
        )));
    }
    Ok(version)
}

/// Returns the version that a grant asks for. A grant can pin a version number, or use Docker's name of one version,
/// such as `db_v2`. Otherwise it gets the latest version.
fn requested_version<'a>(secret: &'a VersionedSecret, grant: &Grant) -> Option<&'a Version> {
    let mut versions = secret.versions.iter();
    if grant.pinned > 0 {
        return versions.find(|version| version.number == grant.pinned);
    }
    // A plain `db` means the latest version of the secret `db`, even though Docker also uses that name for the first
    // version.
    let name = &grant.secret_name;
    if *name != secret.name
        && let Some(version) = versions.find(|version| version.docker.spec.name.eq_ignore_ascii_case(name))
    {
        return Some(version);
    }
    secret.latest()
}

/// Applies the differences between `before` and `after` to a service's JSON spec, except for the grants. Returns
/// whether the spec has changed. Fails if they differ in a setting that only `docker service update` can change.
pub(crate) fn apply_spec_changes(spec: &mut Value, before: &ServiceSpec, after: &ServiceSpec) -> Result<bool, Status> {
    let old_run = before.run.clone().unwrap_or_default();
    let new_run = after.run.clone().unwrap_or_default();
    // Apply only the supported changes to `before`. If the result is not `after`, some other setting differs too.
    let with_supported_changes = ServiceSpec {
        labels: after.labels.clone(),
        replicas: after.replicas,
        grants: after.grants.clone(),
        run: Some(v1::RunSpec {
            image: new_run.image.clone(),
            env: new_run.env.clone(),
            force: new_run.force,
            ..old_run.clone()
        }),
        ..before.clone()
    };
    if with_supported_changes != *after {
        return Err(Status::failed_precondition(
            "on a Docker Swarm, wardroom can change only a service's replicas, image, variables, labels and secrets; \
             use `docker service update` for other settings",
        ));
    }
    let docker_spec: objects::ServiceSpec = json::read(spec);
    if before.replicas != after.replicas && docker_spec.mode.replicated.is_none() {
        return Err(Status::invalid_argument("scale can only be used with replicated mode"));
    }

    let original_spec = spec.clone();
    if old_run.image != new_run.image {
        *field_mut(spec, "/TaskTemplate/ContainerSpec/Image") = json!(new_run.image);
    }
    if old_run.env != new_run.env {
        *field_mut(spec, "/TaskTemplate/ContainerSpec/Env") = json!(new_run.env);
    }
    if old_run.force != new_run.force {
        *field_mut(spec, "/TaskTemplate/ForceUpdate") = json!(new_run.force);
    }
    if before.labels != after.labels {
        // `after` has none of wardroom's internal labels, because clients do not see them. Carry them over from
        // Docker's spec, so that they are not lost.
        let mut labels = docker_spec.labels;
        labels.retain(|label, _| is_internal_label(label));
        labels.extend(after.labels.clone());
        *field_mut(spec, "/Labels") = json!(labels);
    }
    if before.replicas != after.replicas {
        *field_mut(spec, "/Mode/Replicated/Replicas") = json!(after.replicas);
    }
    Ok(*spec != original_spec)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::names::{REVOKED_LABEL, version_labels};
    use crate::rotation_journal::{Phase, ROTATION_LABEL};
    use crate::snapshot::EngineObjects;
    use crate::tests::{journal, list};

    #[test]
    fn a_grant_gets_the_version_that_it_names() {
        let secret = |id: &str, name: &str, number: &str| {
            let labels = json!({ "com.wardroom.secret": "jwt", "com.wardroom.version": number });
            json!({ "ID": id, "Spec": { "Name": name, "Labels": labels } })
        };
        let snapshot = SwarmSnapshot {
            docker: EngineObjects {
                secrets: list(&[secret("a", "jwt", "1"), secret("b", "jwt_v2", "2"), secret("c", "jwt_v3", "3")]),
                ..EngineObjects::default()
            },
            ..SwarmSnapshot::default()
        };
        let grant = |secret_name: &str, pinned| v1::Grant {
            secret_name: secret_name.into(),
            pinned,
            target: "key".into(),
            ..Default::default()
        };
        let before = [grant("jwt", 0)];
        for (name, pinned, id) in [("jwt", 1, "a"), ("jwt_v2", 0, "b"), ("JWT_V3", 0, "c")] {
            let after = [grant("jwt", 0), grant(name, pinned)];
            let changed = GrantChanges::between(&snapshot, &before, &after).unwrap_or_default();
            assert_eq!(
                (changed.removed.as_slice(), changed.added.len()),
                (&before[..], 1),
                "{name}: one file has one version"
            );
            assert_eq!(changed.added[0].1.id, id);
        }
        let current = GrantChanges::between(&snapshot, &[], &before).unwrap_or_default().added;
        assert_eq!(current[0].1.id, "c");
        assert!(GrantChanges::between(&snapshot, &before, &[grant("jwt", 9)]).is_err());
    }

    #[test]
    fn a_rollback_or_a_grant_does_not_undo_a_rotation_or_a_revocation() {
        let secret = |number: u32, label: &str, value: &str| {
            let mut labels = json!(version_labels("db", number));
            labels[label] = json!(value);
            json!({ "ID": number.to_string(), "Spec": { "Name": format!("db_v{number}"), "Labels": labels } })
        };
        let plain = |number| secret(number, "team", "a");
        let spec = |id: &str| {
            let container = json!({ "Secrets": [{ "SecretID": id, "SecretName": "db", "File": {} }] });
            json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": container } })
        };
        let service = json::read(&json!({ "Spec": spec("2"), "PreviousSpec": spec("1") }));
        let snapshot = |secrets: Vec<Value>| SwarmSnapshot {
            docker: EngineObjects { secrets: list(&secrets), ..Default::default() },
            ..Default::default()
        };
        for (secrets, expected) in [
            (
                vec![plain(1), secret(2, ROTATION_LABEL, &journal(Phase::Done).to_json())],
                Err("which was replaced by a rotation"),
            ),
            (vec![secret(1, REVOKED_LABEL, ""), plain(2)], Err("which is revoked")),
            (vec![plain(2)], Err("which was removed")),
            (vec![plain(1), plain(2)], Ok(1)),
            (vec![plain(1), secret(2, ROTATION_LABEL, &journal(Phase::RolledBack).to_json())], Ok(0)),
        ] {
            match (check_rollback(&snapshot(secrets), &service), expected) {
                (Ok(warnings), Ok(count)) => assert_eq!(warnings.len(), count),
                (Err(error), Err(text)) => assert!(error.message().contains(text), "{error}"),
                (checked, _) => panic!("{checked:?} is not {expected:?}"),
            }
        }
        let pinned = v1::Grant { secret_name: "db".into(), pinned: 1, ..Default::default() };
        let granted = GrantChanges::between(&snapshot(vec![secret(1, REVOKED_LABEL, ""), plain(2)]), &[], &[pinned]);
        assert!(granted.is_err_and(|error| error.message().contains("version 1 of db is revoked")));
    }
}
