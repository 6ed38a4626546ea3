//! Writes off the copies on the nodes that were removed from a Docker Swarm.

use tonic::Status;
use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{self, CheckLevel, PlanAction, PlanCheck, PlanStep};

use super::{CallResult, Swarm};
use crate::lost_copies::{self, LostCopy};

impl Swarm {
    pub(super) async fn write_off_copies(
        &self,
        request: v1::WriteOffCopiesRequest,
    ) -> CallResult<v1::WriteOffCopiesResponse> {
        let v1::WriteOffCopiesRequest { reference, version, hostname, reason, .. } = &request;
        if reference.is_empty() && hostname.is_empty() {
            return Err(Status::invalid_argument("specify a secret, a machine, or both"));
        }
        let snapshot = self.snapshot().await?;
        let id = snapshot.secret(reference).map(|secret| secret.id).unwrap_or_default();
        let matches = |wanted: &str, name: &str| wanted.is_empty() || wanted.eq_ignore_ascii_case(name);
        let mut copies = snapshot.docker.lost_copies.clone();
        copies.retain(|copy| copy.secret_id == id || matches(reference, &copy.secret_name));
        copies.retain(|copy| matches(hostname, &copy.hostname) && (*version == 0 || copy.version == *version));
        if copies.is_empty() {
            return Err(Status::not_found(
                "there is no matching copy to write off; only copies on a node that was removed with `wardroom node \
                 rm` can be written off",
            ));
        }
        let step = |copy: &LostCopy| PlanStep {
            action: PlanAction::WriteOff.into(),
            subject: format!("{} v{}", copy.secret_name, copy.version),
            detail: copy.location(),
        };
        let mut plan = snapshot.plan(copies.iter().map(step).collect());
        let text = "nothing is erased: wardroom only stops reporting these copies".to_owned();
        plan.checks.push(PlanCheck { level: CheckLevel::Warn.into(), text });
        if !request.plan_only {
            lost_copies::remove(&self.engine, &copies).await?;
            let reason = if reason.is_empty() { "no reason given" } else { reason };
            for copy in &copies {
                let versions = Versions::one(&copy.secret_name, copy.version);
                self.audit_event(Event::WrittenOff { versions, place: &copy.location(), reason }).await;
            }
        }
        let written_off = plan.steps.iter().map(|step| format!("{}: {}", step.subject, step.detail)).collect();
        Ok(v1::WriteOffCopiesResponse { plan: Some(plan), written_off, index: self.read_index().await })
    }
}
