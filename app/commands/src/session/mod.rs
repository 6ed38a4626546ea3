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
use futures_util::future::LocalBoxFuture;
use wardroom_api::legacy::Feature;
use wardroom_api::v1::{self, Kind, object};
use wardroom_api::{CallError, CallKind, Cause, Client, ClusterObject, ClusterView, Method};
use wardroom_report::{Exit, Report};
use wardroom_spec::did_you_mean;

use self::id_prefix::{ExplainedPrefixes, SelectedObject};
pub use self::rehearse::Calls;
use crate::connection::endpoint::ClusterEndpoint;
use crate::input::Input;
use crate::output::Output;

/// The maximum number of objects that we request in one page of a list. Paging keeps each response small, even in a
/// cluster with very many objects.
const PAGE_SIZE: u32 = 5_000;

/// The deadline of calls that create, join or leave a cluster.
pub const LONG_DEADLINE: Duration = Duration::from_secs(60);

/// What a command does with an object that it looks up.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Show,
    Change,
}

/// Everything that a command needs to run on a cluster: the connection, the input and the output.
pub struct Session {
    pub client: Client,
    pub input: Input,
    pub output: Output,
    pub target: ClusterEndpoint,
    /// Whether lists are allowed to be out of date. If so, the connected manager answers from its own state, which
    /// works even while the cluster has no leader.
    pub stale: bool,
    /// Whether `--read-only` was given.
    pub read_only: bool,
    explained_prefixes: ExplainedPrefixes,
    /// Whether a call of this command has made a change.
    has_changed: Arc<AtomicBool>,
    /// The view that [`Self::view_for_plan`] has cached, with the kinds of objects that it contains.
    cached_plan_view: Cell<Option<(Vec<Kind>, Rc<ClusterView>)>>,
    /// Data about where secret values exist, kept by [`Self::cache_evidence`] for reuse in the next plan.
    evidence: Cell<Option<Box<approve::Evidence>>>,
    /// Whether the manager supports dry runs of API calls. `None` until we have asked it.
    supports_dry_run: Cell<Option<bool>>,
}

impl Session {
    /// Creates a session that reads standard input. The connection is opened by the first call.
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
            explained_prefixes: ExplainedPrefixes::default(),
            has_changed: Arc::default(),
            cached_plan_view: Cell::default(),
            evidence: Cell::default(),
            supports_dry_run: Cell::default(),
        }
    }

    /// Returns whether an API call of this session has changed the cluster, and resets that flag.
    pub fn take_has_changed(&self) -> bool {
        self.has_changed.swap(false, Ordering::Relaxed)
    }

    /// Whether the command waits for the result of a change that the cluster has accepted.
    pub fn waits(&self, detach: bool) -> bool {
        !detach && !self.output.frontend.follows_changes()
    }

    /// Makes an API call. If the command is only making a plan, a call that would change something is refused.
    ///
    /// The session remembers when a call has made a change, so that the errors of later calls don't claim that nothing
    /// was changed.
    pub fn call<M: Method>(&self, mut message: M) -> LocalBoxFuture<'static, Result<M::Answer, CallError>> {
        let is_change = message.is_change();
        if is_change && self.only_plans() {
            let text = format!("a plan must not change anything, so {} was not called", M::PATH);
            return Box::pin(std::future::ready(Err(CallError::Internal(text))));
        }
        let has_changed = Arc::clone(&self.has_changed);
        Box::pin(self.output.await_call(self.client.call(message)).map(move |response| {
            let made_change = is_change && response.is_ok();
            let had_changed_before = has_changed.fetch_or(made_change, Ordering::Relaxed);
            if had_changed_before { response.map_err(CallError::after_change) } else { response }
        }))
    }

    /// Makes an API call that concerns the object which the user named with `reference` (a name, id or id prefix). For
    /// an id prefix, prints a note with the object's name. If there is no such object, the error suggests the most
    /// similar name.
    pub async fn call_about<M: Method>(&self, message: M, kind: Kind, reference: &str) -> Result<M::Answer, Report> {
        self.note_id_prefix(kind, reference).await;
        self.explain_result(self.call(message).await, kind, reference).await
    }

    /// If the reference is an id prefix, prints a note with the name of the object that it selects. Errors are ignored,
    /// because the change that follows reports them.
    pub async fn note_id_prefix(&self, kind: Kind, reference: &str) {
        if kind == Kind::Cluster
            || !id_prefix::could_be_prefix(reference)
            || self.explained_prefixes.has(noun(kind), reference)
        {
            return;
        }
        let references = vec![reference.to_owned()];
        let request = v1::ListRequest { kind: kind.into(), references, stale: true, ..Default::default() };
        let Ok(response) = self.call(request).await else { return };
        if let Some(object) = response.objects.into_iter().next() {
            let (id, name) = id_and_name(object);
            self.explained_prefixes
                .note(&SelectedObject { noun: noun(kind), reference, id: &id, name: &name }, &self.output);
        }
    }

    /// Prints a note with the secret's name for each new grant in which the user named the secret by an id prefix. A
    /// new grant has no `secret_id` yet, and its `secret_name` is what the user typed.
    pub async fn note_id_prefixes_in_grants(&self, grants: &[v1::Grant]) {
        // Each lookup costs a call, and the managers refuse a service with more grants than this anyway.
        const GRANTS_MAX: usize = 1_000;
        for grant in grants.iter().take(GRANTS_MAX).filter(|grant| grant.secret_id.is_empty()) {
            self.note_id_prefix(Kind::Secret, &grant.secret_name).await;
        }
    }

    /// Makes a call that only a machine's daemon can serve, with a long deadline.
    pub async fn call_daemon<M: Method>(&self, message: M) -> Result<M::Answer, Report> {
        self.output
            .await_call(self.client.call_within(LONG_DEADLINE, message))
            .await
            .map_err(|error| self.daemon_error(error))
    }

    /// Makes a call that locks or unlocks the managers on this machine, or reads their lock state.
    pub async fn call_lock<M: Method>(&self, message: M) -> Result<M::Answer, Report> {
        self.output.await_call(self.client.call_within(LONG_DEADLINE, message)).await.map_err(|error| {
            if !matches!(error, CallError::UnknownCall(_)) {
                return error.into();
            }
            Report::failure(format!("{} cannot be locked", self.target))
                .hint("check that wardroom and the manager have the same version")
        })
    }

    /// Converts the error of a call to the daemon. If the call is unknown, the socket belongs to an embedded cluster,
    /// which has no daemon.
    pub fn daemon_error(&self, error: CallError) -> Report {
        if !matches!(error, CallError::UnknownCall(_)) {
            return error.into();
        }
        Report::failure(format!("{} is an embedded cluster, not a machine's daemon", self.target)).hint(
            "start the daemon with `systemctl enable --now wardroom` or `wardroom daemon`, and select its socket with \
             --host if it is not the default",
        )
    }

    /// Returns the Raft index of the response and the objects of type `T` that the request selects.
    pub async fn list<T: ClusterObject>(&self, mut request: v1::ListRequest) -> Result<(u64, Vec<T>), CallError> {
        request.kind = T::KIND.into();
        let response = self.objects(request).await?;
        Ok((response.index, response.objects.into_iter().filter_map(T::from_object).collect()))
    }

    /// Requests all pages of a list, and combines them into one response.
    pub async fn objects(&self, request: v1::ListRequest) -> Result<v1::ListResponse, CallError> {
        let mut pages = Pages::new(request);
        let mut combined = v1::ListResponse::default();
        while let Some(page) = pages.next(self).await? {
            combined.index = page.index;
            combined.objects.extend(page.objects);
            combined.left_out = page.left_out;
            combined.caller = page.caller;
        }
        Ok(combined)
    }

    async fn list_all<T: ClusterObject>(&self) -> Result<Vec<T>, Report> {
        let (_index, objects) = self.list(v1::ListRequest::default()).await?;
        Ok(objects)
    }

    /// Returns the object that the reference names, for a command that only shows it.
    pub async fn look_up<T: ClusterObject>(&self, reference: &str) -> Result<T, Report> {
        self.resolve(reference, Purpose::Show).await
    }

    /// Returns the object that the reference names, for a command that may change it.
    async fn select<T: ClusterObject>(&self, reference: &str) -> Result<T, Report> {
        self.resolve(reference, Purpose::Change).await
    }

    /// Returns the object with this name, id or id prefix. If there is none, the error suggests the most similar name.
    /// For an id prefix, prints a note with the object's name. For a change, a very short prefix is refused.
    async fn resolve<T: ClusterObject>(&self, reference: &str, purpose: Purpose) -> Result<T, Report> {
        let references = vec![reference.to_owned()];
        let request = v1::ListRequest { kind: T::KIND.into(), references, ..Default::default() };
        let response = self.explain_result(self.objects(request).await, T::KIND, reference).await?;
        if let Some(wire_object) = response.objects.into_iter().next()
            && let Some(object) = T::from_object(wire_object.clone())
        {
            let (id, name) = id_and_name(wire_object);
            let selected = SelectedObject { noun: noun(T::KIND), reference, id: &id, name: &name };
            if purpose == Purpose::Change {
                selected.check_for_change()?;
            }
            self.explained_prefixes.note(&selected, &self.output);
            return Ok(object);
        }
        Err(self.explain(not_found_error(T::KIND, reference), T::KIND, reference).await)
    }

    /// Like [`Self::look_up`], but prints no note and adds no hint to the error.
    pub async fn find<T: ClusterObject>(&self, reference: &str) -> Result<T, CallError> {
        let request = v1::ListRequest { references: vec![reference.to_owned()], ..Default::default() };
        let (_index, objects) = self.list(request).await?;
        objects.into_iter().next().ok_or_else(|| not_found_error(T::KIND, reference))
    }

    /// Fetches all objects of these kinds as one view of the cluster.
    ///
    /// In `kinds`, `Kind::Cluster` must come before `Monitoring` and `Teams`. Those two are skipped unless the cluster
    /// object has shown that the managers support them.
    pub async fn view(&self, kinds: &[Kind]) -> Result<ClusterView, Report> {
        self.read_view(kinds, false).await
    }

    /// Fetches a view of the cluster with objects of these kinds. To keep it small, it has only the secrets that may
    /// need the user's attention.
    pub async fn summary(&self, kinds: &[Kind]) -> Result<ClusterView, Report> {
        self.read_view(kinds, true).await
    }

    /// Lists the objects of each kind in turn, and combines them into one view. With `summary`, it has only the secrets
    /// that may need the user's attention. `Kind::Cluster` must come before `Monitoring` and `Teams` in `kinds`.
    async fn read_view(&self, kinds: &[Kind], summary: bool) -> Result<ClusterView, Report> {
        let mut snapshot = v1::Snapshot::default();
        let mut has_monitoring = false;
        for &kind in kinds {
            // The managers of a cluster with an older state format would refuse to list these kinds, so skip them.
            // `has_monitoring` is set below, when the cluster object arrives.
            if matches!(kind, Kind::Monitoring | Kind::Teams) && !has_monitoring {
                continue;
            }
            let response = self.objects(v1::ListRequest { kind: kind.into(), summary, ..Default::default() }).await?;
            if let Some(first) = response.objects.first()
                && let Some(object::Kind::Cluster(cluster)) = &first.kind
            {
                has_monitoring = cluster.supports(Feature::Monitoring);
            }
            snapshot.objects.extend(response.objects);
            snapshot.caller = snapshot.caller.or(response.caller);
            // `left_out` describes the secrets that a summary omits. Only the list of secrets has it.
            if snapshot.left_out.is_none() {
                snapshot.left_out = response.left_out;
            }
        }
        Ok(ClusterView::from_snapshot(snapshot))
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
        self.list_all().await?.pop().ok_or_else(|| {
            Report::failure("the cluster has not been initialized yet")
                .hint("wait until it has a leader, then try again")
        })
    }

    /// Returns the cluster's findings, alerts and backups. If the cluster has no monitoring, the error names `feature`.
    pub async fn monitoring(&self, feature: &str) -> Result<v1::Monitoring, Report> {
        Ok(self.view_requiring(feature, &[Kind::Cluster, Kind::Monitoring]).await?.monitoring.unwrap_or_default())
    }

    pub fn not_on_docker_swarm(feature: &str) -> Report {
        Report::new(Exit::Conflict, wardroom_api::not_on_docker_swarm(feature))
    }

    /// Fetches all objects of these kinds, which must start with `Kind::Cluster`. Fails if the cluster is a Docker
    /// Swarm or is too old to have monitoring and teams. The error says that `feature` is not supported.
    pub async fn view_requiring(&self, feature: &str, kinds: &[Kind]) -> Result<ClusterView, Report> {
        let capabilities = self.target.capabilities();
        if !capabilities.has_monitoring || !capabilities.has_operators {
            return Err(Self::not_on_docker_swarm(feature));
        }
        let view = self.view(kinds).await?;
        if view.cluster.as_ref().is_none_or(|cluster| !cluster.supports(Feature::Monitoring)) {
            return Err(Report::new(Exit::Conflict, format!("this cluster does not support {feature} yet"))
                .hint("upgrade all managers first; `wardroom node ls` shows their versions"));
        }
        Ok(view)
    }

    /// Returns the audit records that match the filter, oldest first, and the cluster object at the same Raft index.
    pub async fn audit_records(&self, filter: v1::AuditFilter) -> Result<(v1::Cluster, Vec<v1::AuditRecord>), Report> {
        let audit = Some(filter);
        // With `earlier_changes`, the manager also sends the cluster object, and the records of operators' changes that
        // have been moved from the audit log to its archive.
        let request = v1::ListRequest { kind: Kind::Audit.into(), earlier_changes: true, audit, ..Default::default() };
        let mut cluster = None;
        let mut records = Vec::new();
        for object in self.objects(request).await?.objects {
            match object.kind {
                Some(v1::object::Kind::Cluster(cluster_object)) => cluster = Some(*cluster_object),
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
        self.list_all().await
    }

    pub async fn nodes(&self) -> Result<Vec<v1::Node>, Report> {
        self.list_all().await
    }

    pub async fn secrets(&self) -> Result<Vec<v1::Secret>, Report> {
        self.list_all().await
    }

    /// Returns the secrets whose names start with `prefix`, ignoring case. Configs, for example, share a prefix.
    pub async fn secrets_with_prefix(&self, prefix: &str) -> Result<Vec<v1::Secret>, Report> {
        let request = v1::ListRequest { name_prefix: prefix.to_owned(), ..Default::default() };
        let (_index, mut secrets) = self.list::<v1::Secret>(request).await?;
        // Managers of earlier releases and Docker Swarms ignore `name_prefix`, so we filter here as well.
        secrets.retain(|secret| secret.name.to_lowercase().starts_with(&prefix.to_lowercase()));
        Ok(secrets)
    }

    pub async fn services(&self) -> Result<Vec<v1::Service>, Report> {
        self.list_all().await
    }

    pub async fn status(&self) -> Result<v1::StatusResponse, Report> {
        Ok(self.call(v1::StatusRequest {}).await?)
    }

    /// Passes a successful result through, and converts an error with [`Self::explain`].
    pub async fn explain_result<T>(
        &self,
        result: Result<T, CallError>,
        kind: Kind,
        reference: &str,
    ) -> Result<T, Report> {
        match result {
            Ok(response) => Ok(response),
            Err(error) => Err(self.explain(error, kind, reference).await),
        }
    }

    /// Converts a call's error into a report. If no object matched `reference`, fetches the names of all objects of
    /// this kind, and suggests the most similar one in the hint.
    pub async fn explain(&self, error: CallError, kind: Kind, reference: &str) -> Report {
        // Similar names in the cluster do not help if the value is missing at an external source.
        let is_missing_in_cluster = error.kind() == CallKind::NotFound
            && !matches!(error.cause(), Some(Cause::AtSource | Cause::SourceNotFound));
        let report = Report::from(error);
        if !is_missing_in_cluster {
            return report;
        }

        let mut pages = Pages::new(v1::ListRequest { kind: kind.into(), ..Default::default() });
        let mut names: Vec<String> = Vec::new();
        while let Ok(Some(page)) = pages.next(self).await {
            names.extend(page.objects.into_iter().filter_map(object_name));
        }
        // If the object exists, the error is about something else, such as one of its versions.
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

/// Requests a list page by page.
pub struct Pages {
    request: v1::ListRequest,
    is_complete: bool,
}

impl Pages {
    pub fn new(request: v1::ListRequest) -> Self {
        Self { request: v1::ListRequest { limit: PAGE_SIZE, ..request }, is_complete: false }
    }

    /// Requests the next page, or returns `None` after the last one.
    pub async fn next(&mut self, session: &Session) -> Result<Option<v1::ListResponse>, CallError> {
        if self.is_complete {
            return Ok(None);
        }
        // `stale` accepts a list that may be out of date, which a manager can send even if the cluster has no leader.
        let request = v1::ListRequest { stale: self.request.stale || session.stale, ..self.request.clone() };
        let page = session.call(request).await?;
        self.request.after.clone_from(&page.next);
        // Managers of earlier releases and Docker Swarms send the whole list at once, and leave `next` empty.
        self.is_complete = page.next.is_empty();
        Ok(Some(page))
    }
}

fn not_found_error(kind: Kind, reference: &str) -> CallError {
    CallError::NotFound(format!("{} {reference} not found", noun(kind)))
}

/// Returns the noun by which messages and commands refer to objects of this kind.
fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Service => "service",
        Kind::Node => "node",
        Kind::Operator => "operator",
        _ => "secret",
    }
}

fn id_and_name(object: v1::Object) -> (String, String) {
    let id = object.key().map_or_default(|key| key.id);
    (id, object_name(object).unwrap_or_default())
}

/// Returns the name of a secret, a service, a node or an operator, and `None` for other objects.
pub fn object_name(object: v1::Object) -> Option<String> {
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
    /// Resolves the reference as a service, or else as a task, as Docker does.
    pub async fn of(reference: &str, session: &Session) -> Result<Self, Report> {
        let service_not_found = match session.find::<v1::Service>(reference).await {
            Ok(service) => return Ok(Self { service_id: service.id, task_id: None }),
            Err(error) if error.kind() == CallKind::NotFound => error,
            Err(error) => return Err(error.into()),
        };
        match session.find::<v1::Task>(reference).await {
            Ok(task) => Ok(Self { service_id: task.service_id, task_id: Some(task.id) }),
            Err(error) if error.kind() == CallKind::NotFound => {
                Err(session.explain(service_not_found, Kind::Service, reference).await)
            }
            Err(error) => Err(error.into()),
        }
    }
}
