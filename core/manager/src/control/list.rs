//! Lists objects by kind and reference, filtered by name, service, secret or node.
//!
//! References are resolved in the same order as in Docker. A page begins after the name or id of the last object of the
//! previous one, so changes in between neither repeat nor skip other objects.

use std::collections::BTreeSet;
use std::ops::Bound;

use v1::object::Kind as Body;
use wardroom_api::{EncodedList, v1};
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::{NodeId, RotationId, SecretId, TaskId};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::{Objects, State};

use crate::auth::member::Member;
use crate::control::teams::hidden::hide;
use crate::wire;
use crate::wire::error::Failure;

/// `now_ms` is the cluster's time.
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
    let narrow = ListFilter::of(state, request)?;
    let is_paged = request.limit > 0 || !request.name_prefix.is_empty() || !request.name_parts.is_empty();
    if is_paged && request.references.is_empty() && kind != v1::Kind::Audit {
        page(state, member, kind, request, &narrow, &mut list)?;
        return Ok(list);
    }
    let objects = if request.references.is_empty() {
        wire::objects(state, kind, request.after_sequence)
    } else {
        Box::new(referenced(state, kind, &request.references)?.into_iter())
    };
    if request.earlier_changes && kind == v1::Kind::Audit {
        let earlier = state.earlier_changes().records.iter();
        let earlier = earlier.filter(|record| record.sequence > request.after_sequence).map(wire::audit);
        // The cluster has the hashes that verify both chains, from the same index.
        let earlier = earlier.filter(|object| narrow.takes(state, object));
        wire::objects(state, v1::Kind::Cluster, 0).chain(earlier).for_each(|object| list.push(&object));
    }
    for mut object in objects.filter(|object| narrow.takes(state, object)) {
        hide(member, &mut object);
        list.push(&object);
    }
    Ok(list)
}

/// Adds the objects after the place that the request names, up to its limit.
fn page(
    state: &State,
    member: Option<Member<'_>>,
    kind: v1::Kind,
    request: &v1::ListRequest,
    narrow: &ListFilter,
    list: &mut EncodedList,
) -> Result<(), Failure> {
    let limit = if request.limit == 0 { usize::MAX } else { usize::try_from(request.limit).unwrap_or(usize::MAX) };
    let prefix = request.name_prefix.to_lowercase();
    let parts: Vec<String> = request.name_parts.iter().map(|part| part.to_lowercase()).collect();
    let is_named = |name: &str| {
        if prefix.is_empty() && parts.is_empty() {
            return true;
        }
        let name = name.to_lowercase();
        name.starts_with(&prefix) && (parts.is_empty() || parts.iter().any(|part| name.contains(part)))
    };
    let after = request.after.as_str();
    let all: Box<dyn Iterator<Item = v1::Object>> = match kind {
        v1::Kind::Secret => {
            let named = state.secrets_by_name(&prefix, after).filter(|it| is_named(&it.name));
            Box::new(named.map(|found| wire::secret(state, found)))
        }
        v1::Kind::Service => {
            let named = state.services_by_name(&prefix, after).filter(|it| is_named(&it.spec.name));
            Box::new(named.map(|found| wire::service(state, found)))
        }
        v1::Kind::Operator => {
            let named = state.operators_by_name(&prefix, after).filter(|it| is_named(&it.name));
            Box::new(named.map(|found| wire::operator(state, found)))
        }
        v1::Kind::Node => {
            let named = later(state.nodes(), &NodeId::new(after)).filter(|(_, it)| is_named(&it.hostname));
            Box::new(named.map(|(_, found)| wire::node(state, found)))
        }
        v1::Kind::Task => {
            let named = later(state.tasks(), &TaskId::new(after)).filter(|(_, it)| is_named(&it.name));
            Box::new(named.map(|(_, found)| wire::task(state, found)))
        }
        v1::Kind::Rotation => {
            Box::new(later(state.rotations(), &RotationId::new(after)).map(|(_, found)| wire::rotation(state, found)))
        }
        v1::Kind::FileRecord => {
            let after = file_record_key(after).ok_or_else(|| Failure::invalid("invalid page cursor for holdings"))?;
            Box::new(later(state.file_records(), &after).map(|(key, found)| wire::file_record(state, key, found)))
        }
        v1::Kind::Cluster | v1::Kind::Monitoring | v1::Kind::Teams | v1::Kind::Audit | v1::Kind::Unspecified => {
            wire::objects(state, kind, 0)
        }
    };
    let mut objects = all.filter(|object| narrow.takes(state, object));
    let mut previous = None;
    for mut object in objects.by_ref().take(limit) {
        hide(member, &mut object);
        list.push(&object);
        previous = Some(object);
    }
    list.answer.next =
        previous.filter(|_| objects.next().is_some()).map(|previous| place(&previous)).unwrap_or_default();
    Ok(())
}

fn later<'a, K: Ord, V>(entries: &'a Objects<K, V>, after: &K) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
    entries.starting_at(Bound::Excluded(after))
}

/// The place of an object in the order of pages.
fn place(object: &v1::Object) -> String {
    match &object.kind {
        Some(Body::Secret(secret)) => secret.name.to_lowercase(),
        Some(Body::Service(service)) => service.spec.as_ref().map(|spec| spec.name.to_lowercase()).unwrap_or_default(),
        Some(Body::Operator(operator)) => operator.name.to_lowercase(),
        _ => object.key().map(|key| key.id).unwrap_or_default(),
    }
}

/// The key of the holding with this id, `node/task/secret/version/target`. An empty text is before all holdings.
pub(super) fn file_record_key(id: &str) -> Option<FileRecordKey> {
    let mut parts = if id.is_empty() { "///0/" } else { id }.splitn(5, '/');
    let node = NodeId::new(parts.next()?);
    let task = TaskId::new(parts.next()?);
    let secret = SecretId::new(parts.next()?);
    Some(FileRecordKey { node, task, secret, version: parts.next()?.parse().ok()?, target: parts.next()?.to_owned() })
}

/// Resolves each reference to one object. Lists each object once, in the order of the references.
fn referenced(state: &State, kind: v1::Kind, references: &[String]) -> Result<Vec<v1::Object>, Failure> {
    let mut found = Vec::with_capacity(references.len());
    let mut ids = BTreeSet::new();
    for reference in references {
        let object = match kind {
            v1::Kind::Secret => wire::secret(state, state.for_reading().secret(reference)?),
            v1::Kind::Service => wire::service(state, state.for_reading().service(reference)?),
            v1::Kind::Node => wire::node(state, state.for_reading().node(reference)?),
            v1::Kind::Operator => wire::operator(state, state.for_reading().operator(reference)?),
            v1::Kind::Task => wire::task(state, state.for_reading().task(reference)?),
            v1::Kind::Rotation => {
                let missing = || Refusal::NotFound { noun: Noun::Rotation, reference: reference.clone() };
                let rotation = state.rotations().get(&RotationId::new(reference.as_str()));
                wire::rotation(state, rotation.ok_or_else(missing)?)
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
            found.push(object);
        }
    }
    Ok(found)
}

/// The request's filters, resolved like other references.
struct ListFilter {
    service: Option<String>,
    secret: Option<String>,
    node: Option<String>,
    audit: v1::AuditFilter,
}

impl ListFilter {
    fn of(state: &State, request: &v1::ListRequest) -> Result<Self, Failure> {
        let given = |text: &String| (!text.is_empty()).then(|| text.clone());
        let service =
            given(&request.service).map(|text| state.for_reading().service(&text).map(|found| found.id.to_string()));
        let secret =
            given(&request.secret).map(|text| state.for_reading().secret(&text).map(|found| found.id.to_string()));
        let node = given(&request.node).map(|text| state.for_reading().node(&text).map(|found| found.id.to_string()));
        let audit = request.audit.clone().unwrap_or_default();
        Ok(Self { service: service.transpose()?, secret: secret.transpose()?, node: node.transpose()?, audit })
    }

    fn takes(&self, state: &State, object: &v1::Object) -> bool {
        let is = |wanted: &Option<String>, id: &str| wanted.as_ref().is_none_or(|wanted| wanted == id);
        match &object.kind {
            Some(Body::Task(task)) => {
                let uses = |id: &String| task.files.iter().any(|file| file.secret_id == *id);
                is(&self.service, &task.service_id)
                    && is(&self.node, &task.node_id)
                    && self.secret.as_ref().is_none_or(uses)
            }
            Some(Body::FileRecord(file_record)) => {
                is(&self.secret, &file_record.secret_id) && is(&self.node, &file_record.node_id)
            }
            Some(Body::Audit(record)) => {
                self.audit.takes(record, |id| Some(state.nodes().get(&NodeId::new(id))?.hostname.as_str()))
            }
            Some(Body::Rotation(rotation)) => is(&self.secret, &rotation.secret_id),
            Some(Body::Service(service)) => {
                let granted =
                    |id: &String| service.spec.iter().flat_map(|spec| &spec.grants).any(|grant| grant.secret_id == *id);
                self.secret.as_ref().is_none_or(granted)
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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

    fn of(kind: v1::Kind) -> v1::ListRequest {
        v1::ListRequest { kind: kind.into(), ..Default::default() }
    }

    #[test]
    fn references_are_resolved_as_in_docker() {
        let cluster = cluster();
        let by =
            |text: &str| names(&cluster, &v1::ListRequest { references: vec![text.into()], ..of(v1::Kind::Secret) });
        assert_eq!(by("ALPHA"), Ok(vec!["alpha".into()]));
        assert_eq!(by("nope"), Err("secret nope not found".into()));
        assert_eq!(names(&cluster, &of(v1::Kind::Node)).unwrap().len(), 3);
    }

    #[test]
    fn tasks_and_file_records_can_be_filtered() {
        let cluster = cluster();
        let tasks = names(&cluster, &v1::ListRequest { service: "web".into(), ..of(v1::Kind::Task) });
        assert_eq!(tasks, Ok(vec!["web.1".into(), "web.2".into()]));
        let file_records = names(&cluster, &v1::ListRequest { secret: "beta".into(), ..of(v1::Kind::FileRecord) });
        assert_eq!(file_records, Ok(vec!["beta db.1".into()]));
        let on_node =
            names(&cluster, &v1::ListRequest { node: "w1".into(), service: "web".into(), ..of(v1::Kind::Task) });
        assert_eq!(on_node.unwrap().len(), 1);
    }

    #[test]
    fn a_filter_for_a_missing_object_is_an_error() {
        let cluster = cluster();
        let tasks = names(&cluster, &v1::ListRequest { service: "nope".into(), ..of(v1::Kind::Task) });
        assert_eq!(tasks, Err("service nope not found".into()));
    }

    #[test]
    fn pages_have_every_object_once_while_others_change() {
        for kind in [v1::Kind::Secret, v1::Kind::Service, v1::Kind::Node, v1::Kind::Task, v1::Kind::FileRecord] {
            let mut cluster = cluster();
            let mut all = names(&cluster, &of(kind)).unwrap();
            let mut after = String::new();
            let mut read = Vec::new();
            loop {
                let page = list(&cluster.state, &v1::ListRequest { limit: 1, after, ..of(kind) }, 0).unwrap();
                assert!(page.objects.len() <= 1);
                read.extend(page.objects.into_iter().map(name));
                if page.next.is_empty() {
                    break;
                }
                after = page.next;
                // Before the place where the next page begins.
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
            names(&cluster, &v1::ListRequest { name_prefix: prefix.into(), name_parts, ..of(v1::Kind::Secret) })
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

    /// What a client finds: what needs attention, and how many secrets there are.
    fn findings(cluster: &TestCluster, summary: bool, now_ms: i64) -> Findings {
        use wardroom_api::v1::watch_message::Body::Snapshot;

        let mut snapshot = v1::Snapshot::default();
        let facts = [v1::Kind::Rotation, v1::Kind::FileRecord];
        for kind in [v1::Kind::Node, v1::Kind::Secret, v1::Kind::Service, v1::Kind::Task].into_iter().chain(facts) {
            let answer = list(&cluster.state, &v1::ListRequest { summary, ..of(kind) }, now_ms).unwrap();
            snapshot.objects.extend(answer.objects);
            snapshot.left_out = snapshot.left_out.or(answer.left_out);
        }
        let mut view = wardroom_api::ClusterView::default();
        view.apply(&v1::WatchMessage { index: 1, body: Some(Snapshot(snapshot)) });
        let entries = wardroom_view::attention::attention(&view, now_ms);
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
        check(&cluster, "31 secrets are not used by any service");
        cluster.secret("source/vault");
        let policy = |name: &str| {
            let secret = SecretId::new(name);
            let max_age_ms = Some(1_000);
            let labels = None;
            let keep_versions = None;
            let lease_ms = None;
            let expected = None;
            Command::UpdateSecret(UpdateSecret { secret, labels, max_age_ms, keep_versions, lease_ms, expected })
        };
        cluster.apply(policy("alpha"));
        cluster.apply(policy("one"));
        cluster.wait_ms(2_000);
        check(&cluster, "one v1 is");
        for number in 0..20 {
            cluster.apply(policy(&format!("unused-{number}")));
        }
        check(&cluster, "22 secrets are older than their policy allows");
        check(&cluster, "10 secrets are not used by any service");
        cluster.apply(Command::RevokeSecret { secret: SecretId::new("unused-25"), version: None, expected: None });
        check(&cluster, "9 secrets are not used by any service");
        let summary = cluster.state.secret_summary(cluster.now_ms);
        assert!(summary.included.len() < 30 && summary.left_out > 3, "{summary:?}");
    }

    #[test]
    fn an_object_that_is_named_twice_is_listed_once() {
        let references = vec!["alpha".into(), "ALPHA".into(), "beta".into()];
        let listed = names(&cluster(), &v1::ListRequest { references, ..of(v1::Kind::Secret) });
        assert_eq!(listed.unwrap().len(), 2);
    }
}
