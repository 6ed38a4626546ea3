//! Makes a command's API calls, each with a deadline, and adds hints to their errors. Each command has one connection
//! and one output.

mod approve;
pub mod id_prefix;
mod rehearse;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use wardroom_api::v1::{self, Kind, object};
use wardroom_api::{
    CallError, CallFuture, CallKind, Cause, Client, ClusterObject, ClusterView, MONITORING_FORMAT, Method,
};
use wardroom_report::{Exit, Report};
use wardroom_spec::did_you_mean;

use self::id_prefix::{ExplainedPrefixes, SelectedObject};
pub use self::rehearse::Calls;
use crate::connection::endpoint::ClusterEndpoint;
use crate::input::Input;
use crate::output::Output;

/// The most objects in one answer. Neither side then needs memory for a long list at once.
const PAGE: u32 = 5_000;

/// The deadline of calls that create, join or leave a cluster.
pub const LONG_DEADLINE: Duration = Duration::from_secs(60);

/// What a command does with an object that it looks up.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Show,
    Change,
}

pub struct Session {
    pub client: Client,
    pub input: Input,
    pub output: Output,
    pub target: ClusterEndpoint,
    /// Whether lists may be out of date: they come from the connected manager, even without a leader.
    pub stale: bool,
    pub read_only: bool,
    prefixes: ExplainedPrefixes,
    /// Whether a call of this command has made a change.
    has_changed: Arc<AtomicBool>,
    /// The last answer of [`Self::view_for_plan`], with its kinds.
    plan_view: Cell<Option<(Vec<Kind>, Rc<ClusterView>)>>,
    evidence: Cell<Option<Box<approve::Evidence>>>,
    /// Whether the manager can rehearse calls, once that is known.
    rehearses: Cell<Option<bool>>,
}

impl Session {
    /// Connects on first use.
    pub fn connect(target: ClusterEndpoint, output: Output) -> Result<Self, Report> {
        Ok(Self::new(target.client()?, target, Input::Standard, output))
    }

    pub fn new(client: Client, target: ClusterEndpoint, input: Input, output: Output) -> Self {
        Self {
            client,
            input,
            output,
            target,
            stale: false,
            read_only: false,
            prefixes: ExplainedPrefixes::default(),
            has_changed: Arc::default(),
            plan_view: Cell::default(),
            evidence: Cell::default(),
            rehearses: Cell::default(),
        }
    }

    /// Whether a call has made a change since this was last asked.
    pub fn take_has_changed(&self) -> bool {
        self.has_changed.swap(false, Ordering::Relaxed)
    }

    /// Whether the command waits for the result of a change that the cluster has accepted.
    pub fn waits(&self, detach: bool) -> bool {
        !detach && !self.output.frontend.follows_changes()
    }

    /// Makes a call. After a change, no error says that nothing was changed.
    pub fn call<M: Method>(&self, mut message: M) -> CallFuture<M::Answer> {
        let is_change = message.is_change();
        if is_change && self.only_plans() {
            let text = format!("a plan must not change anything, so {} was not called", M::PATH);
            return Box::pin(std::future::ready(Err(CallError::Internal(text))));
        }
        let has_changed = Arc::clone(&self.has_changed);
        Box::pin(self.client.call(message).map(move |answer| {
            let follows_change = has_changed.fetch_or(is_change && answer.is_ok(), Ordering::Relaxed);
            if follows_change { answer.map_err(CallError::after_change) } else { answer }
        }))
    }

    /// Makes one call about an object. If the reference matches nothing, the error suggests the most similar name.
    pub async fn call_about<M: Method>(&self, message: M, kind: Kind, reference: &str) -> Result<M::Answer, Report> {
        self.note_id_prefix(kind, reference).await;
        self.explained(self.call(message).await, kind, reference).await
    }

    /// Names the object that a change is about to select by a part of its id. The change itself reports every failure.
    pub async fn note_id_prefix(&self, kind: Kind, reference: &str) {
        if kind == Kind::Cluster || !id_prefix::is_possible(reference) || self.prefixes.has(noun(kind), reference) {
            return;
        }
        let references = vec![reference.to_owned()];
        let request = v1::ListRequest { kind: kind.into(), references, stale: true, ..Default::default() };
        if let Some(found) = self.call(request).await.ok().and_then(|answer| answer.objects.into_iter().next()) {
            let (id, name) = id_and_name(found);
            self.prefixes.note(&SelectedObject { noun: noun(kind), reference, id: &id, name: &name }, &self.output);
        }
    }

    /// Names the secrets that new grants select by a part of their ids.
    pub async fn note_granted(&self, grants: &[v1::Grant]) {
        // Each look-up is a call, and the managers refuse a service with more grants.
        const GRANTS_MAX: usize = 1_000;
        for grant in grants.iter().take(GRANTS_MAX).filter(|grant| grant.secret_id.is_empty()) {
            self.note_id_prefix(Kind::Secret, &grant.secret_name).await;
        }
    }

    pub async fn call_daemon<M: Method>(&self, message: M) -> Result<M::Answer, Report> {
        self.client.call_within(LONG_DEADLINE, message).await.map_err(|error| self.no_daemon(error))
    }

    /// Makes one call to the lock of the managers behind this socket.
    pub async fn call_lock<M: Method>(&self, message: M) -> Result<M::Answer, Report> {
        self.client.call_within(LONG_DEADLINE, message).await.map_err(|error| {
            if !matches!(error, CallError::UnknownCall(_)) {
                return error.into();
            }
            Report::failure(format!("{} cannot be locked", self.target))
                .hint("check that wardroom and the manager have the same version")
        })
    }

    /// Explains the error if the socket belongs to an embedded cluster, which has no daemon that could create or leave
    /// a cluster.
    pub fn no_daemon(&self, error: CallError) -> Report {
        if !matches!(error, CallError::UnknownCall(_)) {
            return error.into();
        }
        Report::failure(format!("{} is an embedded cluster, not a machine's daemon", self.target))
            .hint("start `wardroom daemon`, and select its socket with --host if it is not the default")
    }

    /// The objects that the request selects, and the Raft index of the answer. Sets the kind of the request.
    pub async fn list<T: ClusterObject>(&self, mut request: v1::ListRequest) -> Result<(u64, Vec<T>), CallError> {
        request.kind = T::KIND.into();
        let answer = self.objects(request).await?;
        Ok((answer.index, answer.objects.into_iter().filter_map(T::of).collect()))
    }

    /// The objects of any kind that the request selects.
    pub async fn objects(&self, request: v1::ListRequest) -> Result<v1::ListResponse, CallError> {
        let mut pages = Pages::new(request);
        let mut all = v1::ListResponse::default();
        while let Some(page) = pages.next(self).await? {
            all.index = page.index;
            all.objects.extend(page.objects);
            all.left_out = page.left_out;
        }
        Ok(all)
    }

    async fn all<T: ClusterObject>(&self) -> Result<Vec<T>, Report> {
        Ok(self.list(v1::ListRequest::default()).await?.1)
    }

    /// The object that the reference names, for a command that only shows it.
    pub async fn look_up<T: ClusterObject>(&self, reference: &str) -> Result<T, Report> {
        self.one(reference, Purpose::Show).await
    }

    /// The object that the reference names, for a command that may change it.
    async fn select<T: ClusterObject>(&self, reference: &str) -> Result<T, Report> {
        self.one(reference, Purpose::Change).await
    }

    /// If there is no such object, the error suggests the most similar name.
    async fn one<T: ClusterObject>(&self, reference: &str, purpose: Purpose) -> Result<T, Report> {
        let references = vec![reference.to_owned()];
        let request = v1::ListRequest { kind: T::KIND.into(), references, ..Default::default() };
        let found = self.objects(request).await.and_then(|answer| {
            let found = answer.objects.into_iter().next();
            let found = found.and_then(|object| Some((id_and_name(object.clone()), T::of(object)?)));
            found.ok_or_else(|| CallError::NotFound(format!("{} {reference} not found", noun(T::KIND))))
        });
        let ((id, name), object) = self.explained(found, T::KIND, reference).await?;
        let selected = SelectedObject { noun: noun(T::KIND), reference, id: &id, name: &name };
        if purpose == Purpose::Change {
            selected.check_for_change()?;
        }
        self.prefixes.note(&selected, &self.output);
        Ok(object)
    }

    pub async fn find<T: ClusterObject>(&self, reference: &str) -> Result<T, CallError> {
        let request = v1::ListRequest { references: vec![reference.to_owned()], ..Default::default() };
        let found = self.list(request).await?.1.into_iter().next();
        found.ok_or_else(|| CallError::NotFound(format!("{} {reference} not found", noun(T::KIND))))
    }

    /// The objects of these kinds in the connected manager's replica.
    pub async fn view(&self, kinds: &[Kind]) -> Result<ClusterView, Report> {
        self.read_view(kinds, false).await
    }

    /// The objects of these kinds, but only the secrets that may need attention.
    pub async fn summary(&self, kinds: &[Kind]) -> Result<ClusterView, Report> {
        self.read_view(kinds, true).await
    }

    async fn read_view(&self, kinds: &[Kind], summary: bool) -> Result<ClusterView, Report> {
        let mut snapshot = v1::Snapshot::default();
        let mut format = 0;
        for &kind in kinds {
            // An earlier manager would refuse the kind. The cluster must come before it.
            if matches!(kind, Kind::Monitoring | Kind::Teams) && format < MONITORING_FORMAT {
                continue;
            }
            let answer = self.objects(v1::ListRequest { kind: kind.into(), summary, ..Default::default() }).await?;
            if let Some(object::Kind::Cluster(cluster)) = answer.objects.first().and_then(|it| it.kind.as_ref()) {
                format = cluster.format;
            }
            snapshot.objects.extend(answer.objects);
            snapshot.left_out = snapshot.left_out.or(answer.left_out);
        }
        Ok(ClusterView::of(snapshot))
    }

    pub async fn secret(&self, reference: &str) -> Result<v1::Secret, Report> {
        self.select(reference).await
    }

    pub async fn service(&self, reference: &str) -> Result<v1::Service, Report> {
        self.select(reference).await
    }

    pub async fn node(&self, reference: &str) -> Result<v1::Node, Report> {
        self.select(reference).await
    }

    /// The cluster object, with its settings.
    pub async fn cluster(&self) -> Result<v1::Cluster, Report> {
        self.all().await?.pop().ok_or_else(|| {
            Report::failure("the cluster has not been initialized yet")
                .hint("wait until it has a leader, then try again")
        })
    }

    /// The record of findings, alerts and backups. `feature` names what a cluster without one lacks.
    pub async fn monitoring(&self, feature: &str) -> Result<v1::Monitoring, Report> {
        Ok(self.view_with(feature, &[Kind::Cluster, Kind::Monitoring]).await?.monitoring.unwrap_or_default())
    }

    pub fn not_on_docker_swarm(feature: &str) -> Report {
        Report::new(Exit::Conflict, wardroom_api::not_on_docker_swarm(feature))
    }

    /// A view that begins with the cluster. Fails unless that has a `feature` of format 6.
    pub async fn view_with(&self, feature: &str, kinds: &[Kind]) -> Result<ClusterView, Report> {
        // The features of format 6 are monitoring and teams of operators.
        let capabilities = self.target.capabilities();
        if !capabilities.has_monitoring || !capabilities.has_operators {
            return Err(Self::not_on_docker_swarm(feature));
        }
        let view = self.view(kinds).await?;
        if view.cluster.as_ref().is_none_or(|cluster| cluster.format < MONITORING_FORMAT) {
            return Err(Report::new(Exit::Conflict, format!("this cluster does not support {feature} yet"))
                .hint("upgrade all managers first; `wardroom node ls` shows their versions"));
        }
        Ok(view)
    }

    /// All audit records that the cluster keeps and the filter takes, oldest first, with the cluster at their index.
    pub async fn audit_records(&self, filter: v1::AuditFilter) -> Result<(v1::Cluster, Vec<v1::AuditRecord>), Report> {
        let audit = Some(filter);
        let request = v1::ListRequest { kind: Kind::Audit.into(), earlier_changes: true, audit, ..Default::default() };
        let mut cluster = None;
        let mut records = Vec::new();
        for object in self.objects(request).await?.objects {
            match object.kind {
                Some(v1::object::Kind::Cluster(found)) => cluster = Some(*found),
                Some(v1::object::Kind::Audit(record)) => records.push(record),
                _ => {}
            }
        }
        records.sort_by_key(|record| record.sequence);
        match cluster {
            Some(cluster) => Ok((cluster, records)),
            // A Docker Swarm and earlier versions send only the records.
            None => Ok((self.cluster().await?, records)),
        }
    }

    pub async fn operators(&self) -> Result<Vec<v1::Operator>, Report> {
        self.all().await
    }

    pub async fn nodes(&self) -> Result<Vec<v1::Node>, Report> {
        self.all().await
    }

    pub async fn secrets(&self) -> Result<Vec<v1::Secret>, Report> {
        self.all().await
    }

    /// The secrets whose names begin like this in any case, such as all configs.
    pub async fn secrets_below(&self, prefix: &str) -> Result<Vec<v1::Secret>, Report> {
        let request = v1::ListRequest { name_prefix: prefix.to_owned(), ..Default::default() };
        let mut secrets: Vec<v1::Secret> = self.list(request).await?.1;
        // Earlier managers and a Docker Swarm ignore the prefix.
        secrets.retain(|secret| secret.name.to_lowercase().starts_with(&prefix.to_lowercase()));
        Ok(secrets)
    }

    pub async fn services(&self) -> Result<Vec<v1::Service>, Report> {
        self.all().await
    }

    pub async fn status(&self) -> Result<v1::StatusResponse, Report> {
        Ok(self.call(v1::StatusRequest {}).await?)
    }

    /// Adds a hint to an answer that is an error: see [`Self::explain`].
    pub async fn explained<T>(&self, answer: Result<T, CallError>, kind: Kind, reference: &str) -> Result<T, Report> {
        match answer {
            Ok(answer) => Ok(answer),
            Err(error) => Err(self.explain(error, kind, reference).await),
        }
    }

    /// Converts a call's error into a report. If the reference matched nothing, the hint suggests the most similar
    /// name.
    pub async fn explain(&self, error: CallError, kind: Kind, reference: &str) -> Report {
        // A value that is missing at its source has no similar name here.
        let missing = error.kind() == CallKind::NotFound
            && !matches!(error.cause(), Some(Cause::AtSource | Cause::SourceNotFound));
        let report = Report::from(error);
        if !missing {
            return report;
        }
        let mut pages = Pages::new(v1::ListRequest { kind: kind.into(), ..Default::default() });
        let mut names: Vec<String> = Vec::new();
        while let Ok(Some(page)) = pages.next(self).await {
            names.extend(page.objects.into_iter().filter_map(name));
        }
        // Then something else is missing, such as a version.
        if names.iter().any(|name| name == reference) {
            return report;
        }
        let noun = noun(kind);
        match did_you_mean::suggest(reference, names.iter().map(String::as_str)) {
            Some(name) => report.hint(format!("did you mean {name}? `wardroom {noun} ls` lists them all")),
            None => report.hint(format!("`wardroom {noun} ls` lists them")),
        }
    }
}

pub struct Pages {
    request: v1::ListRequest,
    is_complete: bool,
}

impl Pages {
    pub fn new(request: v1::ListRequest) -> Self {
        Self { request: v1::ListRequest { limit: PAGE, ..request }, is_complete: false }
    }

    pub async fn next(&mut self, session: &Session) -> Result<Option<v1::ListResponse>, CallError> {
        if self.is_complete {
            return Ok(None);
        }
        let request = v1::ListRequest { stale: self.request.stale || session.stale, ..self.request.clone() };
        let page = session.call(request).await?;
        self.request.after.clone_from(&page.next);
        // Earlier managers and a Docker Swarm send the whole list at once.
        self.is_complete = page.next.is_empty();
        Ok(Some(page))
    }
}

fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Service => "service",
        Kind::Node => "node",
        Kind::Operator => "operator",
        _ => "secret",
    }
}

fn id_and_name(object: v1::Object) -> (String, String) {
    (object.key().map(|key| key.id).unwrap_or_default(), name(object).unwrap_or_default())
}

pub fn name(object: v1::Object) -> Option<String> {
    match object.kind? {
        object::Kind::Secret(secret) => Some(secret.name),
        object::Kind::Service(service) => service.spec.map(|spec| spec.name),
        object::Kind::Node(node) => Some(node.hostname),
        object::Kind::Operator(operator) => Some(operator.name),
        _ => None,
    }
}

pub struct ServiceOrTask {
    pub service_id: String,
    /// `None` for the whole service.
    pub task_id: Option<String>,
}

impl ServiceOrTask {
    /// The service that the reference names, or else the task, as in Docker.
    pub async fn of(reference: &str, session: &Session) -> Result<Self, Report> {
        let missing = match session.find::<v1::Service>(reference).await {
            Ok(service) => return Ok(Self { service_id: service.id, task_id: None }),
            Err(error) if error.kind() == CallKind::NotFound => error,
            Err(error) => return Err(error.into()),
        };
        match session.find::<v1::Task>(reference).await {
            Ok(task) => Ok(Self { service_id: task.service_id, task_id: Some(task.id) }),
            Err(error) if error.kind() == CallKind::NotFound => {
                Err(session.explain(missing, Kind::Service, reference).await)
            }
            Err(error) => Err(error.into()),
        }
    }
}
