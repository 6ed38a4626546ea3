//! Lists objects by kind and reference, filtered by name, service, secret or node.
//!
//! References (names or ids) are resolved in the same order as in Docker. A page starts after the name or id of the
//! previous page's last object. So if objects are added or removed between two requests, no other object is repeated or
//! skipped.

use std::collections::BTreeSet;
use std::ops::Bound;

use v1::object::Kind as Body;
use wardroom_api::{EncodedList, v1};
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::{NodeId, RotationId, SecretId, TaskId};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::{Objects, State};

use crate::auth::member::Member;
use crate::control::teams::hidden::hide_from_member;
use crate::wire;
use crate::wire::error::Failure;

/// An `after_sequence` that omits no audit record. Other kinds of object ignore it.
const ALL_AUDIT_RECORDS: u64 = 0;

/// Answers a `List` request from the state. If the caller is a team `member`, the details of other teams' services and
/// tasks are hidden. `now_ms` is the cluster time.
pub(crate) fn list(
    state: &State,
    member: Option<Member<'_>>,
    request: &v1::ListRequest,
    now_ms: i64,
) -> Result<EncodedList, Failure> {
    let kind = request.kind();
    if kind == v1::Kind::Unspecified {
        return Err(Failure::invalid("specify the kind of objects to list"));
    }
    let mut list = EncodedList::default();
    list.answer.index = state.index();
    if request.summary && kind == v1::Kind::Secret {
        let (objects, left_out) = wire::secret_summary(state, now_ms);
        list.answer.objects = objects;
        list.answer.left_out = Some(left_out);
        return Ok(list);
    }

    let filter = ListFilter::resolve(state, request)?;
    // Only `add_page` goes by name, so it also serves such requests without a limit. Audit records have no page
    // cursor: the client sets `after_sequence` instead.
    let goes_by_name = !request.name_prefix.is_empty() || !request.name_parts.is_empty() || request.names_only;
    if (request.limit > 0 || goes_by_name) && request.references.is_empty() && kind != v1::Kind::Audit {
        add_page(state, member, request, &filter, &mut list)?;
        return Ok(list);
    }

    let objects = if request.references.is_empty() {
        wire::objects_of_kind(state, kind, request.after_sequence)
    } else {
        Box::new(resolve_references(state, kind, &request.references)?.into_iter())
    };
    if request.earlier_changes && kind == v1::Kind::Audit {
        add_earlier_changes(state, request.after_sequence, &filter, &mut list);
    }
    for mut object in objects.filter(|object| filter.matches(state, object)) {
        hide_from_member(member, &mut object);
        list.push(&object);
    }
    Ok(list)
}

/// Adds the old audit records about changes, which outlive the main audit log in a hash chain of their own.
///
/// The cluster object is added first. It contains the hashes that the client needs to verify both chains against the
/// same state.
fn add_earlier_changes(state: &State, after_sequence: u64, filter: &ListFilter, list: &mut EncodedList) {
    for cluster in wire::objects_of_kind(state, v1::Kind::Cluster, ALL_AUDIT_RECORDS) {
        list.push(&cluster);
    }
    for record in state.earlier_changes().records.iter().filter(|record| record.sequence > after_sequence) {
        let object = wire::audit_record_to_proto(record);
        if filter.matches(state, &object) {
            list.push(&object);
        }
    }
}

/// Adds one page of objects to the list. If more objects follow, also sets the cursor for the next page.
fn add_page(
    state: &State,
    member: Option<Member<'_>>,
    request: &v1::ListRequest,
    filter: &ListFilter,
    list: &mut EncodedList,
) -> Result<(), Failure> {
    let limit = if request.limit == 0 { usize::MAX } else { usize::try_from(request.limit).unwrap_or(usize::MAX) };
    let names = NameFilter::new(request);
    let candidates = objects_after(state, request, &names)?;
    let mut objects = candidates.filter(|object| filter.matches(state, object));

    let mut last_object = None;
    for mut object in objects.by_ref().take(limit) {
        hide_from_member(member, &mut object);
        list.push(&object);
        last_object = Some(object);
    }
    if let Some(last_object) = last_object
        && objects.next().is_some()
    {
        list.answer.next = page_cursor(&last_object);
    }
    Ok(())
}

/// Returns the requested objects that follow the page cursor, in page order. `names` is ignored for kinds without
/// names.
fn objects_after<'a>(
    state: &'a State,
    request: &v1::ListRequest,
    names: &'a NameFilter,
) -> Result<Box<dyn Iterator<Item = v1::Object> + 'a>, Failure> {
    let (kind, cursor) = (request.kind(), request.after.as_str());
    Ok(match kind {
        v1::Kind::Secret => {
            let secrets = state.secrets_by_name(&names.prefix, cursor).filter(|secret| names.matches(&secret.name));
            if request.names_only {
                Box::new(secrets.map(wire::secret_name_to_proto))
            } else {
                Box::new(secrets.map(|secret| wire::secret_to_proto(state, secret)))
            }
        }
        v1::Kind::Service => {
            let services =
                state.services_by_name(&names.prefix, cursor).filter(|service| names.matches(&service.spec.name));
            Box::new(services.map(|service| wire::service_to_proto(state, service)))
        }
        v1::Kind::Operator => {
            let operators =
                state.operators_by_name(&names.prefix, cursor).filter(|operator| names.matches(&operator.name));
            Box::new(operators.map(|operator| wire::operator_to_proto(state, operator)))
        }
        v1::Kind::Node => {
            let nodes =
                entries_after(state.nodes(), &NodeId::new(cursor)).filter(|(_, node)| names.matches(&node.hostname));
            Box::new(nodes.map(|(_, node)| wire::node_to_proto(state, node)))
        }
        v1::Kind::Task => {
            let tasks =
                entries_after(state.tasks(), &TaskId::new(cursor)).filter(|(_, task)| names.matches(&task.name));
            Box::new(tasks.map(|(_, task)| wire::task_to_proto(state, task)))
        }
        v1::Kind::Rotation => {
            let rotations = entries_after(state.rotations(), &RotationId::new(cursor));
            Box::new(rotations.map(|(_, rotation)| wire::rotation_to_proto(state, rotation)))
        }
        v1::Kind::FileRecord => {
            let cursor =
                parse_file_record_id(cursor).ok_or_else(|| Failure::invalid("invalid page cursor for holdings"))?;
            let records = entries_after(state.file_records(), &cursor);
            Box::new(records.map(|(key, record)| wire::file_record_to_proto(state, key, record)))
        }
        v1::Kind::Cluster | v1::Kind::Monitoring | v1::Kind::Teams | v1::Kind::Audit | v1::Kind::Unspecified => {
            wire::objects_of_kind(state, kind, ALL_AUDIT_RECORDS)
        }
    })
}

/// A request's conditions on the names of objects, in lower case.
struct NameFilter {
    prefix: String,
    /// An object is listed only if its name contains one of these texts. An empty list matches every name.
    parts: Vec<String>,
}

impl NameFilter {
    fn new(request: &v1::ListRequest) -> Self {
        Self {
            prefix: request.name_prefix.to_lowercase(),
            parts: request.name_parts.iter().map(|part| part.to_lowercase()).collect(),
        }
    }

    fn matches(&self, name: &str) -> bool {
        if self.prefix.is_empty() && self.parts.is_empty() {
            return true;
        }
        let name = name.to_lowercase();
        name.starts_with(&self.prefix) && (self.parts.is_empty() || self.parts.iter().any(|part| name.contains(part)))
    }
}

fn entries_after<'a, K: Ord, V>(
    entries: &'a Objects<K, V>,
    after: &K,
) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
    entries.starting_at(Bound::Excluded(after))
}

/// Returns the cursor for the page that begins after this object: its name in lower case, or its id.
fn page_cursor(object: &v1::Object) -> String {
    match &object.kind {
        Some(Body::Secret(secret)) => secret.name.to_lowercase(),
        Some(Body::Service(service)) => service.spec.as_ref().map_or_default(|spec| spec.name.to_lowercase()),
        Some(Body::Operator(operator)) => operator.name.to_lowercase(),
        _ => object.key().map_or_default(|key| key.id),
    }
}

/// Parses the id of a file record, `node/task/secret/version/target`. An empty id gives a key that sorts before all
/// file records.
pub(super) fn parse_file_record_id(id: &str) -> Option<FileRecordKey> {
    const LOWEST_ID: &str = "///0/";
    let id = if id.is_empty() { LOWEST_ID } else { id };
    let mut parts = id.splitn(5, '/');
    let node = NodeId::new(parts.next()?);
    let task = TaskId::new(parts.next()?);
    let secret = SecretId::new(parts.next()?);
    let version = parts.next()?.parse().ok()?;
    let target = parts.next()?.to_owned();
    Some(FileRecordKey { node, task, secret, version, target })
}

/// Resolves each reference to one object. Lists each object once, in the order of the references.
fn resolve_references(state: &State, kind: v1::Kind, references: &[String]) -> Result<Vec<v1::Object>, Failure> {
    let mut objects = Vec::with_capacity(references.len());
    let mut ids = BTreeSet::new();
    for reference in references {
        let object = match kind {
            v1::Kind::Secret => wire::secret_to_proto(state, state.lookup_by_any_id_prefix().secret(reference)?),
            v1::Kind::Service => wire::service_to_proto(state, state.lookup_by_any_id_prefix().service(reference)?),
            v1::Kind::Node => wire::node_to_proto(state, state.lookup_by_any_id_prefix().node(reference)?),
            v1::Kind::Operator => wire::operator_to_proto(state, state.lookup_by_any_id_prefix().operator(reference)?),
            v1::Kind::Task => wire::task_to_proto(state, state.lookup_by_any_id_prefix().task(reference)?),
            v1::Kind::Rotation => {
                let Some(rotation) = state.rotations().get(&RotationId::new(reference.as_str())) else {
                    return Err(Refusal::NotFound { noun: Noun::Rotation, reference: reference.clone() }.into());
                };
                wire::rotation_to_proto(state, rotation)
            }
            v1::Kind::Cluster
            | v1::Kind::Monitoring
            | v1::Kind::Teams
            | v1::Kind::FileRecord
            | v1::Kind::Audit
            | v1::Kind::Unspecified => {
                return Err(Failure::invalid("objects of this kind have no names; list them all"));
            }
        };
        if ids.insert(object.key().map(|key| key.id)) {
            objects.push(object);
        }
    }
    Ok(objects)
}

/// The filters of a request, with its references resolved to ids. `None` matches every object.
struct ListFilter {
    service_id: Option<String>,
    secret_id: Option<String>,
    node_id: Option<String>,
    audit: v1::AuditFilter,
}

impl ListFilter {
    fn resolve(state: &State, request: &v1::ListRequest) -> Result<Self, Failure> {
        let audit = request.audit.clone().unwrap_or_default();
        let mut filter = Self { service_id: None, secret_id: None, node_id: None, audit };
        if !request.service.is_empty() {
            filter.service_id = Some(state.lookup_by_any_id_prefix().service(&request.service)?.id.to_string());
        }
        if !request.secret.is_empty() {
            filter.secret_id = Some(state.lookup_by_any_id_prefix().secret(&request.secret)?.id.to_string());
        }
        if !request.node.is_empty() {
            filter.node_id = Some(state.lookup_by_any_id_prefix().node(&request.node)?.id.to_string());
        }
        Ok(filter)
    }

    /// Whether the object passes all filters that apply to its kind.
    fn matches(&self, state: &State, object: &v1::Object) -> bool {
        match &object.kind {
            Some(Body::Task(task)) => {
                self.matches_service(&task.service_id)
                    && self.matches_node(&task.node_id)
                    && (self.secret_id.is_none() || task.files.iter().any(|file| self.matches_secret(&file.secret_id)))
            }
            Some(Body::FileRecord(record)) => {
                self.matches_secret(&record.secret_id) && self.matches_node(&record.node_id)
            }
            Some(Body::Audit(record)) => {
                // The filter uses the closure to look up the hostname for a node id.
                self.audit.matches(record, |id| Some(state.nodes().get(&NodeId::new(id))?.hostname.as_str()))
            }
            Some(Body::Rotation(rotation)) => self.matches_secret(&rotation.secret_id),
            Some(Body::Service(service)) => {
                let Some(secret_id) = &self.secret_id else { return true };
                let Some(spec) = &service.spec else { return false };
                spec.grants.iter().any(|grant| grant.secret_id == *secret_id)
            }
            _ => true,
        }
    }

    fn matches_service(&self, id: &str) -> bool {
        self.service_id.as_ref().is_none_or(|service_id| service_id == id)
    }

    fn matches_secret(&self, id: &str) -> bool {
        self.secret_id.as_ref().is_none_or(|secret_id| secret_id == id)
    }

    fn matches_node(&self, id: &str) -> bool {
        self.node_id.as_ref().is_none_or(|node_id| node_id == id)
    }
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::{Command, UpdateSecret};
    use wardroom_state::model::service::{Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn list(state: &State, request: &v1::ListRequest, now_ms: i64) -> Result<v1::ListResponse, Failure> {
        super::list(state, None, request, now_ms).map(EncodedList::decode)
    }

    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(2);
        cluster.secret("alpha");
        cluster.secret("beta");
        cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("alpha", OnChange::Swap)]);
        cluster.service("db", Mode::Replicated(1), vec![TestCluster::grant("beta", OnChange::Swap)]);
        cluster.schedule();
        cluster
    }

    fn name(object: v1::Object) -> String {
        match object.kind.unwrap() {
            Body::Secret(secret) => secret.name,
            Body::Service(service) => service.spec.unwrap().name,
            Body::Node(node) => node.hostname,
            Body::Task(task) => task.name,
            Body::FileRecord(file_record) => format!("{} {}", file_record.secret_name, file_record.task_name),
            other => panic!("{other:?}"),
        }
    }

    fn names(cluster: &TestCluster, request: &v1::ListRequest) -> Result<Vec<String>, String> {
        let response = list(&cluster.state, request, cluster.now_ms).map_err(|failure| failure.to_string())?;
        assert_eq!(response.index, cluster.state.index());
        let mut names: Vec<_> = response.objects.into_iter().map(name).collect();
        names.sort();
        Ok(names)
    }

    fn list_request(kind: v1::Kind) -> v1::ListRequest {
        v1::ListRequest { kind: kind.into(), ..Default::default() }
    }

    #[test]
    fn a_list_of_names_has_no_versions() {
        let cluster = cluster();
        let request = v1::ListRequest { names_only: true, ..list_request(v1::Kind::Secret) };
        assert_eq!(names(&cluster, &request).unwrap(), ["alpha", "beta"]);
        let first = list(&cluster.state, &request, cluster.now_ms).unwrap().objects.remove(0);
        assert!(
            matches!(first.kind, Some(Body::Secret(secret)) if secret.versions.is_empty() && !secret.id.is_empty())
        );
    }

    #[test]
    fn references_are_resolved_as_in_docker() {
        let cluster = cluster();
        let by = |text: &str| {
            names(&cluster, &v1::ListRequest { references: vec![text.into()], ..list_request(v1::Kind::Secret) })
        };
        assert_eq!(by("ALPHA"), Ok(vec!["alpha".into()]));
        assert_eq!(by("nope"), Err("secret nope not found".into()));
        assert_eq!(names(&cluster, &list_request(v1::Kind::Node)).unwrap().len(), 3);
    }

    #[test]
    fn tasks_and_file_records_can_be_filtered() {
        let cluster = cluster();
        let tasks = names(&cluster, &v1::ListRequest { service: "web".into(), ..list_request(v1::Kind::Task) });
        assert_eq!(tasks, Ok(vec!["web.1".into(), "web.2".into()]));
        let file_records =
            names(&cluster, &v1::ListRequest { secret: "beta".into(), ..list_request(v1::Kind::FileRecord) });
        assert_eq!(file_records, Ok(vec!["beta db.1".into()]));
        let on_node = names(
            &cluster,
            &v1::ListRequest { node: "w1".into(), service: "web".into(), ..list_request(v1::Kind::Task) },
        );
        assert_eq!(on_node.unwrap().len(), 1);
    }

    #[test]
    fn a_filter_for_a_missing_object_is_an_error() {
        let cluster = cluster();
        let tasks = names(&cluster, &v1::ListRequest { service: "nope".into(), ..list_request(v1::Kind::Task) });
        assert_eq!(tasks, Err("service nope not found".into()));
    }

    #[test]
    fn pages_have_every_object_once_while_others_change() {
        for kind in [v1::Kind::Secret, v1::Kind::Service, v1::Kind::Node, v1::Kind::Task, v1::Kind::FileRecord] {
            let mut cluster = cluster();
            let mut all = names(&cluster, &list_request(kind)).unwrap();
            let mut after = String::new();
            let mut read = Vec::new();
            loop {
                let page = list(&cluster.state, &v1::ListRequest { limit: 1, after, ..list_request(kind) }, 0).unwrap();
                assert!(page.objects.len() <= 1);
                read.extend(page.objects.into_iter().map(name));
                if page.next.is_empty() {
                    break;
                }
                after = page.next;
                // This name sorts before the cursor, so it must not appear on a later page.
                cluster.secret(&format!("aaa-{}", read.len()));
            }
            read.sort();
            all.sort();
            assert_eq!(read, all, "{kind:?}");
        }
    }

    #[test]
    fn a_list_can_be_filtered_by_names() {
        let mut cluster = cluster();
        cluster.secret("Alpha-2");
        let named = |prefix: &str, parts: &[&str]| {
            let name_parts = parts.iter().map(|&part| part.to_owned()).collect();
            names(
                &cluster,
                &v1::ListRequest { name_prefix: prefix.into(), name_parts, ..list_request(v1::Kind::Secret) },
            )
            .unwrap()
        };
        assert_eq!(named("AL", &[]), ["Alpha-2", "alpha"]);
        assert_eq!(named("", &["-2", "ET"]), ["Alpha-2", "beta"]);
        assert_eq!(named("b", &["-2"]), [""; 0]);
    }

    #[derive(Debug, PartialEq, Eq)]
    struct Findings {
        texts: Vec<String>,
        secrets: usize,
        current_secrets: usize,
    }

    /// The findings and the numbers of secrets that a client computes, from either the full list or the summary.
    fn findings(cluster: &TestCluster, summary: bool, now_ms: i64) -> Findings {
        use wardroom_api::v1::watch_message::Body::Snapshot;

        let mut snapshot = v1::Snapshot::default();
        let other_kinds = [v1::Kind::Rotation, v1::Kind::FileRecord];
        for kind in [v1::Kind::Node, v1::Kind::Secret, v1::Kind::Service, v1::Kind::Task].into_iter().chain(other_kinds)
        {
            let answer = list(&cluster.state, &v1::ListRequest { summary, ..list_request(kind) }, now_ms).unwrap();
            snapshot.objects.extend(answer.objects);
            snapshot.left_out = snapshot.left_out.or(answer.left_out);
        }
        let mut view = wardroom_api::ClusterView::default();
        view.apply(&v1::WatchMessage { index: 1, body: Some(Snapshot(snapshot)) });
        let entries = wardroom_view::attention::visible_findings(&view, now_ms);
        let texts = entries.iter().map(|entry| format!("{:?} {}", entry.severity, entry.text())).collect();
        Findings { texts, secrets: view.secret_count(), current_secrets: view.current_secret_count() }
    }

    #[test]
    fn a_summary_has_all_secrets_that_need_attention() {
        let mut cluster = cluster();
        let check = |cluster: &TestCluster, expected: &str| {
            let now_ms = cluster.now_ms;
            let whole = findings(cluster, false, now_ms);
            let summary = findings(cluster, true, now_ms);
            assert_eq!(whole, summary);
            assert!(whole.texts.iter().any(|text| text.contains(expected)), "{expected}: {whole:?}");
        };
        cluster.secret("one");
        check(&cluster, "one v1 is not used by any service");
        for number in 0..30 {
            cluster.secret(&format!("unused-{number}"));
        }
        check(&cluster, "31 secrets or configs are not used by any service");
        cluster.secret("source/vault");
        let policy = |name: &str| {
            Command::UpdateSecret(UpdateSecret {
                secret: SecretId::new(name),
                labels: None,
                max_age_ms: Some(1_000),
                keep_versions: None,
                lease_ms: None,
                expected: None,
            })
        };
        cluster.apply(policy("alpha"));
        cluster.apply(policy("one"));
        cluster.wait_ms(2_000);
        check(&cluster, "one v1 is");
        for number in 0..20 {
            cluster.apply(policy(&format!("unused-{number}")));
        }
        check(&cluster, "22 secrets are older than their policy allows");
        check(&cluster, "10 secrets or configs are not used by any service");
        cluster.apply(Command::RevokeSecret { secret: SecretId::new("unused-25"), version: None, expected: None });
        check(&cluster, "9 secrets or configs are not used by any service");
        let summary = cluster.state.secret_summary(cluster.now_ms);
        assert!(summary.included.len() < 30 && summary.left_out > 3, "{summary:?}");
    }

    #[test]
    fn an_object_that_is_named_twice_is_listed_once() {
        let references = vec!["alpha".into(), "ALPHA".into(), "beta".into()];
        let listed = names(&cluster(), &v1::ListRequest { references, ..list_request(v1::Kind::Secret) });
        assert_eq!(listed.unwrap().len(), 2);
    }
}
