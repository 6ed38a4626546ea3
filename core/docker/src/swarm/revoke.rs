//! Revokes secrets of a Docker Swarm.

use jiff::Timestamp;
use serde_json::json;
use tonic::Status;
use wardroom_api::audit::Event;
use wardroom_api::{VersionScope, v1};

use super::plan::plan_revocation;
use super::{CallResult, Swarm, check_plan_is_as_confirmed, not_found, unsupported_by_docker};
use crate::names::REVOKED_LABEL;
use crate::objects::{FileChange, change_files};
use crate::rotation_journal::{Journal, Phase, RotatedService};
use crate::snapshot::versions::VersionedSecret;
use crate::snapshot::{EngineObjects, jobs};
use crate::{read_values, rotation, tombstones};

impl Swarm {
    /// Removes one version, or all versions, from the services and marks them as revoked. Deletes their values if it
    /// can. Refuses `shred`, which would also replace the store's encryption keys.
    pub(super) async fn revoke_secret(&self, request: v1::RevokeSecretRequest) -> CallResult<v1::RevokeSecretResponse> {
        let snapshot = self.snapshot().await?;
        if request.shred {
            return Err(unsupported_by_docker("keys that can be destroyed"));
        }
        let secret = snapshot.secret(&request.reference)?;
        let revokes_all = VersionScope::from_proto(request.version) == VersionScope::All;
        let mut to_revoke = secret.clone();
        if !revokes_all {
            to_revoke.versions.retain(|version| version.number == request.version);
            if to_revoke.versions.is_empty() {
                return Err(not_found("version", &format!("{}@{}", secret.name, request.version)));
            }
        }

        let version_ids = to_revoke.version_ids();
        let change = plan_revocation(&snapshot, &secret, &version_ids, revokes_all);
        check_plan_is_as_confirmed(&request.plan_basis, &change.plan)?;
        if !request.plan_only {
            change.check_not_blocked()?;
            if revokes_all {
                self.end_rotation_for_revocation(&secret).await?;
            }
            self.remove_from_services(&snapshot.docker, &change.services, &version_ids).await?;
            read_values::remove_stale_services(&self.engine, &version_ids).await?;
            self.mark_as_revoked(&to_revoke).await?;
            // Delete no more than the plan has said.
            let planned = tombstones::deletable(&snapshot.docker, &secret, &version_ids);
            let ids: Vec<String> = planned.iter().map(|version| version.docker.id.clone()).collect();
            let now = self.snapshot().await?;
            tombstones::replace(&self.engine, &now.docker, &now.secret(&secret.name)?, &ids).await?;
        }
        let index = self.refresh_and_get_index().await;
        Ok(v1::RevokeSecretResponse { plan: Some(change.plan), index, ..Default::default() })
    }

    /// Ends the secret's running rotation, if it has one, by marking it as rolled back. This is for the revocation of
    /// all versions, which leaves the rotation with no version to move the services to.
    async fn end_rotation_for_revocation(&self, secret: &VersionedSecret) -> CallResult<()> {
        let Some((version, journal)) = secret.running_rotation() else { return Ok(()) };
        let failure_reason = "the secret was revoked".to_owned();
        let mut final_journal = Journal { phase: Phase::RolledBack, failure_reason, ..journal.clone() };
        let result = rotation::store_journal(&self.engine, &version.name(), &mut final_journal, journal.phase).await;
        result.map_err(|error| Status::aborted(format!("{error}; try again")))
    }

    /// Removes the files with these versions from the services, in a way that no rollback can undo.
    async fn remove_from_services(
        &self,
        docker: &EngineObjects,
        services: &[RotatedService],
        version_ids: &[String],
    ) -> CallResult<()> {
        for service in services {
            let path = format!("services/{}", service.id);
            let edit = self.engine.edit(&path, |spec| {
                if docker.service(&service.id).is_some_and(|service| jobs::runs_once(docker, service)) {
                    jobs::park(spec);
                }
                change_files(spec, &|_file_name, version| {
                    if version_ids.contains(&version.id) { FileChange::Remove } else { FileChange::Keep }
                })
            });
            edit.await?;
            // Docker keeps the spec from before the last write for rollbacks, and that spec still has the revoked
            // versions. Writing the service once more, unchanged, replaces it.
            self.engine.edit(&path, |_| true).await?;
        }
        Ok(())
    }

    /// Labels every version in `secret` as revoked, and records the revocation in the audit log.
    async fn mark_as_revoked(&self, secret: &VersionedSecret) -> CallResult<()> {
        for version in secret.stored_versions() {
            let path = secret.path_of(version);
            let edit = self.engine.edit(&path, |spec| {
                spec["Labels"][REVOKED_LABEL] = json!(Timestamp::now().to_string());
                true // The spec has changed.
            });
            edit.await?;
        }
        let versions =
            secret.versions.iter().map(|version| (version.docker.spec.name.as_str(), version.docker.id.as_str()));
        self.audit_event(Event::RevokedOnSwarm { secret: &secret.name, versions: versions.collect() }).await;
        Ok(())
    }
}
