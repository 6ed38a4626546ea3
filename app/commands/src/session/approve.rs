//! Makes the plan of a change if the front end needs it, and has the front end approve it.

use std::path::Path;
use std::rc::Rc;

use wardroom_api::v1::{self, Kind};
use wardroom_api::{CallError, ChangeAnswer, ClusterView, Method};
use wardroom_report::{Exit, Report};
use wardroom_view::copies;

use super::{Calls, Session};
use crate::output::{Ask, Plan, ReviewedCluster};

/// The kinds of objects that are needed to describe the plan of a rotation.
const KINDS_FOR_ROTATION_PLAN: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::FileRecord, Kind::Rotation];
const KINDS_FOR_GRANT_PLAN: &[Kind] = &[Kind::Service, Kind::Task, Kind::Node];

/// The data that a plan needs to work out where a revoked value will still exist: the copies on nodes, the backups and
/// the audit records.
pub struct Evidence {
    /// A view of the cluster. To keep it small, it has only the secrets that may need the user's attention.
    pub view: ClusterView,
    /// The audit records, or why they cannot be read. Such an error must not prevent a revocation.
    pub records: Result<Vec<v1::AuditRecord>, Report>,
}

impl Session {
    /// Whether the command should only show its plan and change nothing, as with `--plan`.
    pub fn only_plans(&self) -> bool {
        self.output.frontend.only_plans()
    }

    pub fn needs_plan(&self, ask: Ask) -> Result<bool, Report> {
        self.output.frontend.needs_plan(ask)
    }

    /// Whether the plan will be shown to the user. It isn't when the console runs a command again after confirmation:
    /// that run only builds the plan to check that nothing has changed.
    pub fn shows_plan(&self, ask: Ask) -> Result<bool, Report> {
        let is_console = self.output.frontend.follows_changes();
        Ok(self.needs_plan(ask)? && (self.only_plans() || !is_console))
    }

    /// Fails if the user cannot be prompted for a required confirmation. Commands call this before they do any work.
    pub fn check_confirmable(&self) -> Result<(), Report> {
        self.needs_plan(Ask::Always)?;
        Ok(())
    }

    /// Whether the command is only making a plan, and `path` is `-` for input that the user would have to type. The
    /// caller then builds the plan without the input, instead of prompting.
    pub fn is_typed_later(&self, path: &Path) -> bool {
        self.only_plans() && self.input.is_typed_later(path)
    }

    /// Gets approval for a change that consists of the API calls in `calls`. Returns whether to go ahead.
    ///
    /// If the front end wants a plan, the managers first check the calls in a dry run. Then we await `build_plan` and
    /// pass the plan to the front end for review. If the front end wants no plan, this returns `true` at once.
    pub async fn approve(
        &self,
        ask: Ask,
        calls: Calls,
        build_plan: impl Future<Output = Result<Plan, Report>>,
    ) -> Result<bool, Report> {
        if !self.needs_plan(ask)? {
            return Ok(true);
        }
        let build_plan = Box::pin(build_plan);
        let plan = match self.rehearse(calls).await {
            Ok(is_fully_checked) => {
                let mut plan = build_plan.await?;
                // The managers have accepted the whole change, which overrules any refusal in our own plan.
                if is_fully_checked {
                    plan.mark_accepted_in_dry_run();
                }
                plan
            }
            // The managers have refused the dry run. If our own plan runs into the same kind of problem, we report the
            // plan's version, because it has more detail, such as which object is in the way or a similar name.
            Err(refusal) if matches!(refusal.exit, Exit::Conflict | Exit::NotFound) => match build_plan.await {
                Ok(plan) if !plan.effects.runnable && refusal.exit == Exit::Conflict => plan,
                Err(plan_error) if plan_error.exit == refusal.exit => return Err(plan_error),
                _ => return Err(refusal),
            },
            Err(refusal) => return Err(refusal),
        };
        self.review(plan).await
    }

    /// Has the front end review the plan, if it wants one, and returns whether to go ahead. Unlike [`Self::approve`],
    /// this does no dry run. It is for a command that has its calls checked in some other way.
    pub async fn approve_plan(&self, ask: Ask, plan: Plan) -> Result<bool, Report> {
        // `partial` keeps the empty list from counting as a successful check.
        self.approve(ask, Calls::default().partial(), async { Ok(plan) }).await
    }

    /// Gets approval for a request whose effects the leader computes. Returns whether to go ahead.
    ///
    /// This also stores the plan's basis, a digest of the affected objects, in `request`. The leader then refuses the
    /// request if those objects have changed since the plan was made.
    pub async fn approve_request<M>(&self, ask: Ask, request: &mut M, mut plan: Plan) -> Result<bool, Report>
    where
        M: Method<Answer: ChangeAnswer>,
    {
        if !self.needs_plan(ask)? {
            // Even without a plan, no change may take a service down unannounced.
            let mut warnings = plan.warnings;
            if plan.may_stop_services {
                warnings.extend(self.leader_plan(request, plan.kind, &plan.name).await.unwrap_or_default().outages());
            }
            for secret_id in plan.rotated.iter().flat_map(|rotation| &rotation.secret_ids) {
                warnings.extend(self.rotation_outages(secret_id).await);
            }
            for warning in &warnings {
                self.output.warn(warning);
            }
            return Ok(true);
        }
        plan.effects = self.leader_plan(request, plan.kind, &plan.name).await?;
        // The check is incomplete if the user has yet to type the value, or on a Docker Swarm, which has no dry run.
        plan.is_checked = !plan.lacks_value && self.target.capabilities().checks_plans;
        if let Some((_plan_only, basis)) = request.plan_fields() {
            basis.clone_from(&plan.effects.basis);
        }
        self.review(plan).await
    }

    /// Asks the leader what the request would do, without making the change. `kind` and `reference` name the affected
    /// object, for use in notes and errors.
    pub async fn leader_plan<M>(&self, request: &M, kind: Kind, reference: &str) -> Result<v1::Plan, Report>
    where
        M: Method<Answer: ChangeAnswer>,
    {
        let mut request = request.clone();
        if let Some((plan_only, _basis)) = request.plan_fields() {
            *plan_only = true;
        }
        let answer = self.call_about(request, kind, reference).await?;
        Ok(answer.outcome().plan.unwrap_or_default())
    }

    /// The outages that the plan of a rotation warns of. There are none if the rotation would be refused.
    pub async fn rotation_outages(&self, secret_id: &str) -> Vec<String> {
        let rotate = v1::RotateSecretRequest { reference: secret_id.to_owned(), ..Default::default() };
        self.leader_plan(&rotate, Kind::Secret, secret_id).await.unwrap_or_default().outages().collect()
    }

    /// Passes the plan to the front end with what is needed to display it. Returns whether to make the change.
    async fn review(&self, mut plan: Plan) -> Result<bool, Report> {
        let frontend = &self.output.frontend;
        // A change to the whole cluster is confirmed by typing the cluster's name.
        if plan.kind == Kind::Cluster && plan.name.is_empty() {
            plan.name = self.cluster().await?.name;
        }
        // Displaying the plan of a rotation or a grant requires a view of the cluster. The console, which follows
        // changes itself, already has a view, so we only fetch one for the command line.
        let needs_view = (plan.rotated.is_some() || !plan.grants.is_empty()) && !frontend.follows_changes();
        let kinds = if plan.rotated.is_some() { KINDS_FOR_ROTATION_PLAN } else { KINDS_FOR_GRANT_PLAN };
        let view = if needs_view { self.view(kinds).await? } else { ClusterView::default() };
        frontend.review(plan, &ReviewedCluster { name: self.target.to_string(), view: &view }, &self.output)
    }

    /// Like [`Self::view`], but cached while the command only makes plans, so that many plans share one view.
    pub async fn view_for_plan(&self, kinds: &[Kind]) -> Result<Rc<ClusterView>, Report> {
        let view = match self.cached_plan_view.take() {
            Some((cached_kinds, view)) if cached_kinds == kinds && self.only_plans() => view,
            _ => Rc::new(self.view(kinds).await?),
        };
        self.cached_plan_view.set(Some((kinds.to_vec(), Rc::clone(&view))));
        Ok(view)
    }

    /// Returns the data that says where copies of secret values exist. If [`Self::cache_evidence`] has cached the data,
    /// it is taken out of the cache. Otherwise it is read from the cluster.
    pub async fn take_evidence(&self) -> Result<Box<Evidence>, Report> {
        if let Some(cached) = self.evidence.take() {
            return Ok(cached);
        }
        let view = self.summary(&[copies::KINDS, &[Kind::Monitoring]].concat()).await?;
        let records = self.audit_records(v1::AuditFilter::default()).await.map(|(_, records)| records);
        Ok(Box::new(Evidence { view, records }))
    }

    /// Keeps `evidence`, the data about where copies of secret values exist, for the next plan. This does nothing
    /// unless the command only makes plans, because a real change would make the data outdated.
    pub fn cache_evidence(&self, evidence: Box<Evidence>) {
        if self.only_plans() {
            self.evidence.set(Some(evidence));
        }
    }

    /// Fails if the managers would refuse to create secrets with these names. Nothing is created.
    pub async fn check_new_secrets(&self, names: impl IntoIterator<Item = &str>) -> Result<(), Report> {
        let secrets = names
            .into_iter()
            .map(|name| v1::PlannedSecret { name: name.to_owned(), size: 1, ..Default::default() })
            .collect();
        self.check_objects(v1::CheckDeploymentRequest { secrets, services: Vec::new() }).await?;
        Ok(())
    }

    /// Has the managers check new secrets and services without storing them, and fails if they would be refused.
    /// Returns `false` if nothing was checked: there are no objects, or the cluster is a Docker Swarm or runs an
    /// earlier release.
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
