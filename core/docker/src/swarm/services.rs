//! Updates, rolls back and removes services of a Docker Swarm, and changes their grants. Keeps spec fields that
//! wardroom does not know.

use serde_json::{Value, json};
use tonic::Status;
use wardroom_api::v1::{self, CheckLevel, Grant, PlanAction, ServiceSpec};
use wardroom_engine::settings::field;
use wardroom_engine::{OUTDATED, json};

use super::{CallResult, Swarm, missing};
use crate::names::{CONFIG, VersionName, is_own_label};
use crate::objects::{self, Reference, change_files};
use crate::rotation_journal::Journal;
use crate::service_spec::reference;
use crate::snapshot::SwarmSnapshot;
use crate::snapshot::versions::{Version, VersionedSecret};

impl Swarm {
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
        let name = service.spec.name.clone();
        if request.expected.is_some_and(|expected| service.version.index != expected) {
            return Err(Status::aborted(OUTDATED));
        }
        let before = snapshot.spec(&id);
        let mut after = request.spec.unwrap_or_else(|| ServiceSpec {
            grants: regranted(&before.grants, &request.remove, &request.add),
            ..before.clone()
        });
        after.replicas = request.replicas.unwrap_or(after.replicas);
        let changed = GrantChanges::between(&snapshot, &before.grants, &after.grants)?;
        // Checked first, so that an unsupported change changes nothing.
        let is_spec_changed = apply_spec_changes(&mut service.spec.raw.clone(), &before, &after)?;
        if request.plan_only {
            let plan = snapshot
                .single_step_plan(&name, is_spec_changed || !changed.removed.is_empty() || !changed.new.is_empty());
            return Ok(v1::UpdateServiceResponse { id, index: snapshot.index, plan: Some(plan) });
        }
        let change = |spec: &mut Value| {
            let is_spec_changed = apply_spec_changes(spec, &before, &after).unwrap_or(false);
            changed.apply(spec, &snapshot) | is_spec_changed
        };
        self.engine.edit_version(&format!("services/{id}"), request.expected, change).await?;
        self.audit("service.update", &name, "").await;
        Ok(v1::UpdateServiceResponse { id, index: self.read_index().await, plan: None })
    }

    pub(super) async fn update_grants(&self, request: v1::UpdateGrantsRequest) -> CallResult<v1::UpdateGrantsResponse> {
        let snapshot = self.snapshot().await?;
        let mut steps = Vec::new();
        let mut edits = Vec::new();
        for change in &request.changes {
            let service = snapshot.service(&change.service)?;
            let before = snapshot.spec(&service.id).grants;
            let changed = GrantChanges::between(&snapshot, &before, &regranted(&before, &change.remove, &change.add))?;
            steps.push(v1::PlanStep {
                action: PlanAction::Restart.into(),
                subject: format!("service {}", service.spec.name),
                detail: format!("secrets: {} added, {} removed", changed.new.len(), changed.removed.len()),
            });
            edits.push((service, changed));
        }
        if !request.plan_only {
            for (service, changed) in &edits {
                self.engine.edit(&format!("services/{}", service.id), |spec| changed.apply(spec, &snapshot)).await?;
                self.audit("service.update", &service.spec.name, "secrets").await;
            }
        }
        Ok(v1::UpdateGrantsResponse { plan: Some(snapshot.plan(steps)), index: self.read_index().await })
    }

    pub(super) async fn remove_service(
        &self,
        request: v1::RemoveServiceRequest,
    ) -> CallResult<v1::RemoveServiceResponse> {
        let snapshot = self.snapshot().await?;
        let service = snapshot.service(&request.reference)?;
        let id = service.id.clone();
        self.engine.delete(&format!("/services/{id}")).await?;
        self.audit("service.remove", &service.spec.name, "").await;
        Ok(v1::RemoveServiceResponse { id, index: self.read_index().await })
    }

    pub(super) async fn rollback_service(
        &self,
        request: v1::RollbackServiceRequest,
    ) -> CallResult<v1::RollbackServiceResponse> {
        let snapshot = self.snapshot().await?;
        let service = snapshot.service(&request.reference)?;
        let id = service.id.clone();
        let name = service.spec.name.clone();
        let mut plan = snapshot.single_step_plan(&name, true);
        plan.checks = check_rollback(&snapshot, service)?;
        if !request.plan_only {
            let path = format!("/services/{id}/update?version={}&rollback=previous", service.version.index);
            self.engine.post(&path, &service.spec.raw).await?;
            self.audit("service.rollback", &name, "").await;
        }
        Ok(v1::RollbackServiceResponse { id, index: self.read_index().await, plan: Some(plan) })
    }
}

/// Docker's previous spec names fixed versions, so a rollback can undo a rotation or a revocation. That is refused.
/// Returns a warning for each other old version that comes back.
fn check_rollback(snapshot: &SwarmSnapshot, service: &objects::Service) -> Result<Vec<v1::PlanCheck>, Status> {
    let name = &service.spec.name;
    let Some(previous) = &service.previous_spec else {
        return Err(Status::failed_precondition(format!("service {name} does not have a previous spec")));
    };
    let mut warnings = Vec::new();
    for VersionName { id, name: docker_name } in
        previous.task_template.container_spec.references().map(Reference::version)
    {
        if service.spec.has_version(&id) {
            continue;
        }
        let refusal = |cause: &str| {
            Status::failed_precondition(format!(
                "a rollback would give service {name} access to {docker_name} again, which {cause}; change the service \
                 with `wardroom service update` instead"
            ))
        };
        let secrets = snapshot.docker.versioned_secrets();
        let found =
            secrets.values().find_map(|secret| Some((secret, secret.stored_versions().find(|it| it.docker.id == id)?)));
        let (secret, version) = found.ok_or_else(|| refusal("was removed"))?;
        if version.is_revoked() {
            return Err(refusal("is revoked"));
        }
        if secret.current().is_some_and(|current| current.docker.id == id) {
            continue;
        }
        let is_rotation = |journal: &Journal| journal.from_number >= version.number && !journal.is_rollback();
        if !secret.name.starts_with(CONFIG) && secret.journals().any(is_rotation) {
            return Err(refusal("was replaced by a rotation"));
        }
        let text =
            format!("service {name} returns to version {} of {}, which is not current", version.number, secret.name);
        warnings.push(v1::PlanCheck { level: CheckLevel::Warn.into(), text });
    }
    Ok(warnings)
}

/// The grants after removals, by the secret's name or id, and additions.
fn regranted(before: &[Grant], remove: &[String], add: &[Grant]) -> Vec<Grant> {
    let stays = |grant: &&Grant| !remove.contains(&grant.secret_name) && !remove.contains(&grant.secret_id);
    before.iter().filter(stays).chain(add).cloned().collect()
}

/// A change of a service's grants.
#[derive(Debug, Default)]
pub(crate) struct GrantChanges {
    pub(crate) removed: Vec<Grant>,
    /// Each with its version.
    pub(crate) new: Vec<(Grant, VersionName)>,
}

impl GrantChanges {
    fn between(snapshot: &SwarmSnapshot, before: &[Grant], after: &[Grant]) -> Result<Self, Status> {
        let is_in = |grants: &[Grant], grant: &Grant| {
            let parts = |it: &Grant| (it.secret_name.clone(), it.target.clone(), it.uid, it.gid, it.mode, it.pinned);
            grants.iter().any(|other| parts(other) == parts(grant))
        };
        let mut new = Vec::new();
        let mut replaced = Vec::new();
        for grant in after.iter().filter(|grant| !is_in(before, grant)) {
            let secret = snapshot.secret(&grant.secret_name)?;
            let version = named(&secret, grant).ok_or_else(|| {
                let number = if grant.pinned == 0 { String::new() } else { format!("@{}", grant.pinned) };
                missing("secret", &format!("{}{number}", grant.secret_name))
            })?;
            if version.is_unusable {
                return Err(Status::failed_precondition(format!(
                    "version {} of {name} is revoked; give the secret a new value with `wardroom secret rotate {name}`",
                    version.number,
                    name = secret.name
                )));
            }
            new.push((grant.clone(), version.name()));
            replaced.push((secret.name, grant.target.clone()));
        }
        let is_replaced = |grant: &Grant| replaced.contains(&(grant.secret_name.clone(), grant.target.clone()));
        let removed = before.iter().filter(|grant| !is_in(after, grant) || is_replaced(grant));
        Ok(Self { removed: removed.cloned().collect(), new })
    }

    pub(crate) fn apply(&self, spec: &mut Value, snapshot: &SwarmSnapshot) -> bool {
        let is_gone = |file: &str, id: &str| {
            let mut removed = self.removed.iter().filter(|grant| grant.target == file);
            removed.any(|grant| {
                snapshot.secret(&grant.secret_name).is_ok_and(|secret| secret.version_ids().iter().any(|own| own == id))
            })
        };
        let is_changed = change_files(spec, &|file, version| (!is_gone(file, &version.id)).then(|| version.clone()));
        for (grant, VersionName { id, name }) in &self.new {
            let noun = if grant.secret_name.starts_with(CONFIG) { "Config" } else { "Secret" };
            let list = field(spec, &format!("/TaskTemplate/ContainerSpec/{noun}s"));
            if !list.is_array() {
                *list = json!([]);
            }
            list.as_array_mut().expect("the list was created above").push(reference(noun, id, name, grant));
        }
        is_changed || !self.new.is_empty()
    }
}

/// The version of a grant: by its number, by Docker's name for it, or else the latest one.
fn named<'a>(secret: &'a VersionedSecret, grant: &Grant) -> Option<&'a Version> {
    let mut versions = secret.versions.iter();
    if grant.pinned > 0 {
        return versions.find(|version| version.number == grant.pinned);
    }
    let is_meant = |version: &&Version| version.docker.spec.name.eq_ignore_ascii_case(&grant.secret_name);
    let by_name = versions.find(is_meant).filter(|_| grant.secret_name != secret.name);
    by_name.or_else(|| secret.latest())
}

/// Applies the changes of a service that wardroom supports, and refuses all others, which `docker service update` can
/// make.
pub(crate) fn apply_spec_changes(spec: &mut Value, before: &ServiceSpec, after: &ServiceSpec) -> Result<bool, Status> {
    let old = before.run.clone().unwrap_or_default();
    let new = after.run.clone().unwrap_or_default();
    let known = ServiceSpec {
        labels: after.labels.clone(),
        replicas: after.replicas,
        grants: after.grants.clone(),
        run: Some(v1::RunSpec { image: new.image.clone(), env: new.env.clone(), force: new.force, ..old.clone() }),
        ..before.clone()
    };
    if known != *after {
        return Err(Status::failed_precondition(
            "on a Docker Swarm, wardroom can change only a service's replicas, image, variables, labels and secrets; \
             use `docker service update` for other settings",
        ));
    }
    let docker: objects::ServiceSpec = json::read(spec);
    if before.replicas != after.replicas && docker.mode.replicated.is_none() {
        return Err(Status::invalid_argument("scale can only be used with replicated mode"));
    }
    let mut all = docker.labels;
    all.retain(|label, _| is_own_label(label));
    all.extend(after.labels.clone());
    let raw = spec.clone();
    if old.image != new.image {
        *field(spec, "/TaskTemplate/ContainerSpec/Image") = json!(new.image);
    }
    if old.env != new.env {
        *field(spec, "/TaskTemplate/ContainerSpec/Env") = json!(new.env);
    }
    if old.force != new.force {
        *field(spec, "/TaskTemplate/ForceUpdate") = json!(new.force);
    }
    if before.labels != after.labels {
        *field(spec, "/Labels") = json!(all);
    }
    if before.replicas != after.replicas {
        *field(spec, "/Mode/Replicated/Replicas") = json!(after.replicas);
    }
    Ok(*spec != raw)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::names::{REVOKED_LABEL, labels_of};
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
                (changed.removed.as_slice(), changed.new.len()),
                (&before[..], 1),
                "{name}: one file has one version"
            );
            assert_eq!(changed.new[0].1.id, id);
        }
        let current = GrantChanges::between(&snapshot, &[], &before).unwrap_or_default().new;
        assert_eq!(current[0].1.id, "c");
        assert!(GrantChanges::between(&snapshot, &before, &[grant("jwt", 9)]).is_err());
    }

    #[test]
    fn a_rollback_or_a_grant_does_not_undo_a_rotation_or_a_revocation() {
        let secret = |number: u32, label: &str, value: &str| {
            let mut labels = json!(labels_of("db", number));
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
