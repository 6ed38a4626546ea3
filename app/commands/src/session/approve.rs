//! Makes the plan of a change if the front end needs it, and has the front end approve it.

use std::path::Path;
use std::rc::Rc;

use wardroom_api::v1::{self, Kind};
use wardroom_api::{CallError, ClusterView, Method, Written};
use wardroom_report::{Exit, Report};
use wardroom_view::copies;

use super::{Calls, Session};
use crate::output::{Ask, Plan, ReviewedCluster};

/// The objects that the text of a rotation's plan needs.
const ROTATION_KINDS: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::FileRecord, Kind::Rotation];

/// The copies of values, the backups and the audit records. The view has only the secrets that need attention.
pub struct Evidence {
    pub view: ClusterView,
    /// The error says why they cannot be read, which must not prevent a revocation.
    pub records: Result<Vec<v1::AuditRecord>, Report>,
}

impl Session {
    /// Whether the command ends with its plan, as with `--plan`.
    pub fn only_plans(&self) -> bool {
        self.output.frontend.only_plans()
    }

    pub fn needs_plan(&self, ask: Ask) -> Result<bool, Report> {
        self.output.frontend.needs_plan(ask)
    }

    /// Whether somebody will read the plan. The console makes it a second time, only to compare its basis.
    pub fn shows_plan(&self, ask: Ask) -> Result<bool, Report> {
        Ok(self.needs_plan(ask)? && (self.only_plans() || !self.output.frontend.follows_changes()))
    }

    /// Fails before any work if a change that always needs a confirmation cannot get one.
    pub fn check_confirmable(&self) -> Result<(), Report> {
        self.needs_plan(Ask::Always).map(drop)
    }

    /// Whether the command only makes a plan, and the path stands for something that a person would have to type.
    pub fn is_typed_later(&self, path: &Path) -> bool {
        self.only_plans() && self.input.is_typed_later(path)
    }

    /// Returns whether to make the change that consists of these calls. They are rehearsed and `plan` is awaited only
    /// if somebody will see it.
    pub async fn approve(
        &self,
        ask: Ask,
        calls: Calls,
        plan: impl Future<Output = Result<Plan, Report>>,
    ) -> Result<bool, Report> {
        if !self.needs_plan(ask)? {
            return Ok(true);
        }
        let plan = Box::pin(plan);
        let plan = match self.rehearse(calls).await {
            Ok(false) => plan.await?,
            Ok(true) => {
                let mut plan = plan.await?;
                plan.accept();
                plan
            }
            // The plan may refuse for the same reason, and say more: what is in the way, or a similar name.
            Err(refusal) if matches!(refusal.exit, Exit::Conflict | Exit::NotFound) => match plan.await {
                Ok(plan) if !plan.effects.runnable && refusal.exit == Exit::Conflict => plan,
                Err(own) if own.exit == refusal.exit => return Err(own),
                _ => return Err(refusal),
            },
            Err(refusal) => return Err(refusal),
        };
        self.review(plan).await
    }

    /// Like [`Self::approve`], for a command that has the managers check its many calls itself.
    pub async fn approve_plan(&self, ask: Ask, plan: Plan) -> Result<bool, Report> {
        self.approve(ask, Calls::default().partial(), async { Ok(plan) }).await
    }

    /// Like [`Self::approve`], for a request whose effects the leader plans. Binds the request to them, so that the
    /// leader refuses it if they are outdated.
    pub async fn approve_request<M>(&self, ask: Ask, request: &mut M, mut plan: Plan) -> Result<bool, Report>
    where
        M: Method<Answer: Written>,
    {
        if !self.needs_plan(ask)? {
            return Ok(true);
        }
        plan.effects = self.leader_plan(request, plan.kind, &plan.name).await?;
        // Docker cannot check a change without making it.
        plan.is_checked = !plan.lacks_value && self.target.capabilities().checks_plans;
        if let Some((_, basis)) = request.plan_fields() {
            basis.clone_from(&plan.effects.basis);
        }
        self.review(plan).await
    }

    /// Asks the leader what the request would do to the object with this name.
    pub async fn leader_plan<M>(&self, request: &M, kind: Kind, reference: &str) -> Result<v1::Plan, Report>
    where
        M: Method<Answer: Written>,
    {
        let mut request = request.clone();
        if let Some((plan_only, _)) = request.plan_fields() {
            *plan_only = true;
        }
        let answer = self.call_about(request, kind, reference).await?;
        Ok(answer.outcome().plan.unwrap_or_default())
    }

    async fn review(&self, mut plan: Plan) -> Result<bool, Report> {
        let frontend = &self.output.frontend;
        if plan.kind == Kind::Cluster && plan.name.is_empty() {
            plan.name = self.cluster().await?.name;
        }
        // A front end that follows changes has a view of its own.
        let needs_view = plan.rotated.is_some() && !frontend.follows_changes();
        let view = if needs_view { self.view(ROTATION_KINDS).await? } else { ClusterView::default() };
        frontend.review(plan, &ReviewedCluster { name: self.target.to_string(), view: &view }, &self.output)
    }

    /// Like [`Self::view`]. While nothing is changed, the plans of many objects share one answer.
    pub async fn view_for_plan(&self, kinds: &[Kind]) -> Result<Rc<ClusterView>, Report> {
        let view = match self.plan_view.take() {
            Some((known, view)) if known == kinds && self.only_plans() => view,
            _ => Rc::new(self.view(kinds).await?),
        };
        self.plan_view.set(Some((kinds.to_vec(), Rc::clone(&view))));
        Ok(view)
    }

    /// Reads what a plan needs to tell where a value will remain, or takes what [`Self::keep_evidence`] has kept.
    pub async fn take_evidence(&self) -> Result<Box<Evidence>, Report> {
        if let Some(kept) = self.evidence.take() {
            return Ok(kept);
        }
        let view = self.summary(&[copies::KINDS, &[Kind::Monitoring]].concat()).await?;
        let records = self.audit_records(v1::AuditFilter::default()).await.map(|(_, records)| records);
        Ok(Box::new(Evidence { view, records }))
    }

    /// While nothing is changed, the plans of many objects share one answer.
    pub fn keep_evidence(&self, evidence: Box<Evidence>) {
        if self.only_plans() {
            self.evidence.set(Some(evidence));
        }
    }

    /// Refuses new secrets that the managers would refuse for their names, without creating any.
    pub async fn check_new_secrets(&self, names: impl IntoIterator<Item = &str>) -> Result<(), Report> {
        let secret = |name: &str| v1::PlannedSecret { name: name.to_owned(), size: 1, ..Default::default() };
        let secrets = names.into_iter().map(secret).collect();
        self.check_objects(v1::CheckDeploymentRequest { secrets, services: Vec::new() }).await.map(drop)
    }

    /// Has the managers check objects without storing them. Returns whether they did: a Docker Swarm and an older
    /// manager cannot.
    pub async fn check_objects(&self, objects: v1::CheckDeploymentRequest) -> Result<bool, Report> {
        if !self.target.capabilities().checks_plans || (objects.secrets.is_empty() && objects.services.is_empty()) {
            return Ok(false);
        }
        match self.call(objects).await {
            Ok(_) => Ok(true),
            Err(CallError::UnknownCall(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}
