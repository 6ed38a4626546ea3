//! Writes off the secret files that may remain on nodes which were removed from a Docker Swarm.
//!
//! Nobody can confirm that such a file was erased. By writing it off, the operator accepts that, and wardroom stops
//! reporting the file.

use tonic::Status;
use wardroom_api::VersionScope;
use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{self, PlanAction, PlanStep};

use super::plan::warning;
use super::{CallResult, Swarm};
use crate::lost_copies::{self, LostCopy};

impl Swarm {
    /// Deletes the records of the secret files on removed nodes that match the request, and notes each in the audit
    /// log. Nothing is erased on the nodes. A `version` of 0 matches all versions.
    pub(super) async fn write_off_copies(
        &self,
        request: v1::WriteOffCopiesRequest,
    ) -> CallResult<v1::WriteOffCopiesResponse> {
        let v1::WriteOffCopiesRequest { reference, version, hostname, reason, .. } = &request;
        if reference.is_empty() && hostname.is_empty() {
            return Err(Status::invalid_argument("specify a secret, a machine, or both"));
        }

        let snapshot = self.snapshot().await?;
        // The secret may have been deleted by now, so a failed lookup is not an error. Its copies are then matched by
        // the secret name that was recorded with them.
        let secret_id = snapshot.secret(reference).map_or_default(|secret| secret.id);
        let mut copies = snapshot.docker.lost_copies.clone();
        copies.retain(|copy| {
            let matches_secret = copy.secret_id == secret_id || is_empty_or_same_name(reference, &copy.secret_name);
            let matches_version = VersionScope::from_proto(*version).includes(copy.version);
            matches_secret && matches_version && is_empty_or_same_name(hostname, &copy.hostname)
        });
        if copies.is_empty() {
            return Err(Status::not_found(
                "there is no matching copy to write off; only copies on a node that was removed with `wardroom node \
                 rm` can be written off",
            ));
        }

        let mut plan = snapshot.plan(copies.iter().map(plan_step).collect());
        plan.checks.push(warning("nothing is erased: wardroom only stops reporting these copies".to_owned()));
        if !request.plan_only {
            lost_copies::remove(&self.engine, &copies).await?;
            let reason = if reason.is_empty() { "no reason given" } else { reason };
            for copy in &copies {
                let versions = Versions::one(&copy.secret_name, copy.version);
                self.audit_event(Event::WrittenOff { versions, location: &copy.location(), reason }).await;
            }
        }
        let written_off = plan.steps.iter().map(|step| format!("{}: {}", step.subject, step.detail)).collect();
        Ok(v1::WriteOffCopiesResponse { plan: Some(plan), written_off, index: self.refresh_and_get_index().await })
    }
}

/// Whether `name` equals the filter, ignoring case. An empty filter matches every name.
fn is_empty_or_same_name(filter: &str, name: &str) -> bool {
    filter.is_empty() || filter.eq_ignore_ascii_case(name)
}

fn plan_step(copy: &LostCopy) -> PlanStep {
    PlanStep {
        action: PlanAction::WriteOff.into(),
        subject: format!("{} v{}", copy.secret_name, copy.version),
        detail: copy.location(),
    }
}
