//! Finds the objects, such as a secret or a node, that the selected row of the focused list stands for.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    AuditRecord, BackupRecord, Forwarder, Node, Operator, Receiver, Role, Secret, Service, Task, Team,
};
use wardroom_view::attention::{About, Check, CheckResult, ClusterFinding};
use wardroom_view::due::DueItem;
use wardroom_view::sources::Source;
use wardroom_view::{format, rotations};

use super::details::Details;
use super::lists::access::people;
use super::{Description, Destination, lists};
use crate::model::{ListId, Model, ScreenId};
use crate::operations::Selected;

/// The objects that the selected row stands for. There can be several, such as a task and its service.
///
/// On a screen about one object, such as a service's screen, that object is set even if the focused list is empty.
#[derive(Default)]
pub struct Selection<'a> {
    /// The key of the selected row. Empty if the list has no rows.
    pub key: &'a str,
    /// The name of the row. If it is unset, the row is named after one of the objects below, such as its task.
    pub name: Option<&'a str>,
    pub secret: Option<&'a Secret>,
    pub version: Option<u32>,
    pub service: Option<&'a Service>,
    pub task: Option<&'a Task>,
    pub stack: Option<&'a str>,
    pub node: Option<&'a Node>,
    pub operator: Option<&'a Operator>,
    pub team: Option<&'a Team>,
    pub source: Option<Source<'a>>,
    pub finding: Option<&'a ClusterFinding>,
    pub due: Option<&'a DueItem>,
    pub backup: Option<&'a BackupRecord>,
    pub receiver: Option<&'a Receiver>,
    pub forwarder: Option<&'a Forwarder>,
    pub record: Option<&'a AuditRecord>,
    /// If the row is a join token, the role (manager or worker) that a node gets by joining with it.
    pub token_role: Option<Role>,
}

impl<'a> Selection<'a> {
    /// Selects a finding. If it is about a single secret, service or node, selects that object too.
    pub fn set_finding(&mut self, view: &'a ClusterView, finding: Option<&'a ClusterFinding>) {
        self.finding = finding;
        match finding.map(|finding| &finding.about) {
            Some(About::Secret(id) | About::Rotation { secret_id: id }) => self.secret = view.secrets.get(id),
            Some(About::Service(id)) => self.service = view.services.get(id),
            Some(About::Node(id)) => self.node = view.nodes.get(id),
            _ => {}
        }
    }
}

fn selected_description(model: &Model) -> &'static Description {
    lists::description(lists::list_for_selected_row(model, model.focused_list()))
}

/// Returns the objects of the selected row in the focused list.
pub fn current(model: &Model) -> Selection<'_> {
    let view = &model.cluster;
    let list = model.focused_list();
    let mut row = Selection { key: model.selected(list).unwrap_or_default(), ..Selection::default() };
    match model.screen() {
        ScreenId::Secret(id) => row.secret = view.secrets.get(id),
        ScreenId::Rotation(id) => {
            row.secret = view.rotations.get(id).and_then(|rotation| view.secrets.get(&rotation.secret_id));
        }
        ScreenId::Service(id) | ScreenId::Logs { service: id, .. } => row.service = view.services.get(id),
        ScreenId::Node(id) => row.node = view.nodes.get(id),
        _ => {}
    }
    (selected_description(model).select)(model, &mut row);
    row
}

/// Returns the selected secret.
pub fn secret(model: &Model) -> Option<&Secret> {
    current(model).secret
}

/// Returns the selected service.
pub fn service(model: &Model) -> Option<&Service> {
    current(model).service
}

/// Returns the service whose logs belong to a row: its own, or the only one that reads its secret.
pub fn service_with_logs<'a>(model: &'a Model, row: &Selection<'a>) -> Option<&'a Service> {
    row.service.or_else(|| {
        let mut readers = model.cluster.services_granted(&row.secret?.id);
        readers.next().filter(|_| readers.next().is_none())
    })
}

/// Returns the details of the selected row, or `None` if the list is empty or has no details.
pub fn details(model: &Model) -> Option<Details> {
    model.selected(model.focused_list())?;
    (selected_description(model).details)(model, &current(model))
}

/// Returns where `enter` leads from the selected row.
pub fn destination(model: &Model) -> Option<Destination> {
    (selected_description(model).open)(model, &current(model))
}

/// Returns the command that solves the selected problem, or shows more about it.
pub fn fix(model: &Model) -> Option<String> {
    let command = (selected_description(model).fix)(model, &current(model))?;
    (!command.is_empty()).then_some(command)
}

/// Returns the command that fixes the problem (finding) in the selected row. Returns `None` if the finding covers
/// several objects, because no single command fixes them all.
pub fn fix_of_finding(_: &Model, row: &Selection<'_>) -> Option<String> {
    let finding = row.finding?;
    (!finding.is_summary()).then(|| finding.command.clone())
}

/// Returns the problem (finding) that the mute key would silence, or `None` if the cluster does not support muting.
///
/// This is usually the finding in the selected row. In the list of due dates, it is the finding about the selected
/// secret's expiry or age. In the list of secrets beside the map, it is the cluster's most severe finding.
pub fn finding_to_mute(model: &Model) -> Option<&ClusterFinding> {
    // Mutes are part of the monitoring state, which not every cluster has.
    model.cluster.monitoring.as_ref()?;
    let row = current(model);
    if let Some(due) = row.due
        && matches!(due.about, About::Secret(_))
    {
        let mut findings = model.screen_cache.checklist.iter().filter_map(CheckResult::finding);
        return findings.find(|finding| {
            finding.about == due.about && matches!(finding.check, Check::SecretExpiry | Check::SecretAge)
        });
    }
    if model.focused_list() == ListId::Memory { model.problems.first() } else { row.finding }
}

/// Whether the selected secret is being rotated.
pub fn is_rotating(model: &Model) -> bool {
    let Some(secret) = secret(model) else { return false };
    model.cluster.rotation_of_secret(&secret.id).is_some_and(rotations::is_running)
}

/// Whether the Why screen can be opened for the selected row, which needs a service or a granted secret.
pub fn can_explain(model: &Model) -> bool {
    let row = current(model);
    if matches!(model.screen(), ScreenId::Why { .. } | ScreenId::Logs { .. }) {
        return false;
    }
    row.service.is_some() || row.secret.is_some_and(|secret| !model.states.granted_service_names(&secret.id).is_empty())
}

/// Returns the filter that finds the audit records of the selected row.
pub fn history_filter(model: &Model) -> Option<String> {
    let row = current(model);
    if let Some(operator) = row.operator {
        return Some(format!("who={}", people::actor_name(operator)));
    }
    let name = (selected_description(model).audit_name)(model, &row)?;
    // The name of a secret may be followed by a version, as in `db_password v3`.
    let without_version = name.split(' ').next()?;
    Some(format!("object={without_version}"))
}

/// Returns the name that audit records use for the row's object. This is the default for all lists.
pub fn audit_name(model: &Model, row: &Selection<'_>) -> Option<String> {
    match row.task {
        // Use the task's raw name. For a service that runs on every node, that name contains the node's id, as the
        // audit records do. The function `name` would replace the id with the hostname.
        Some(task) => Some(task.name.clone()),
        None => name(model),
    }
}

/// Returns the role of the selected join token, or the worker role if no token is selected.
pub fn token_role(model: &Model) -> Role {
    current(model).token_role.unwrap_or(Role::Worker)
}

/// Returns the name of the object that the selected row stands for. If the row has several, such as a task and its
/// service, the first arm of the `match` that applies decides.
pub fn name(model: &Model) -> Option<String> {
    let name = match current(model) {
        Selection { name: Some(name), .. } => name,
        Selection { task: Some(Task { name, .. }), .. }
        | Selection { record: Some(AuditRecord { object: name, .. }), .. } => {
            return Some(format::with_hostnames(&model.cluster, name));
        }
        Selection { secret: Some(secret), .. } => &secret.name,
        Selection { service: Some(service), .. } => format::service_name(service),
        Selection { operator: Some(operator), .. } => &operator.name,
        Selection { node: Some(node), .. } => &node.hostname,
        _ => return None,
    };
    Some(name.to_owned())
}

/// Collects all selected and marked objects that an operation may apply to.
pub fn operation_targets(model: &Model) -> Selected<'_> {
    let view = &model.cluster;
    let row = current(model);
    let marked = match model.list(model.focused_list()) {
        Some(list) if !list.marked.is_empty() => Some(list.visible_marks()),
        _ => None,
    };
    Selected {
        view,
        secret: row.secret,
        version: row.version,
        leak: model.screen_cache.exposure.as_ref(),
        service: row.service,
        node: row.node,
        operator: row.operator,
        team: row.team,
        source: row.source.map(|source| source.name()),
        stack: row.stack,
        finding: finding_to_mute(model),
        backup: row.backup,
        receiver: row.receiver,
        forwarder: row.forwarder,
        manager: model.selected(ListId::Managers).and_then(|id| view.nodes.get(id)),
        token_role: token_role(model),
        is_read_only: model.is_read_only(),
        now_ms: model.now_ms,
        marked,
    }
}
