//! Says which objects the selected row stands for. The description of each list finds them.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    AuditRecord, BackupRecord, Forwarder, Node, Operator, Receiver, Role, Secret, Service, Task, Team,
};
use wardroom_view::attention::{About, Attention, Check, Checked};
use wardroom_view::due::Due;
use wardroom_view::sources::Source;
use wardroom_view::{format, rotations};

use super::details::Details;
use super::lists::access::people;
use super::{Description, Destination, lists};
use crate::model::{List, ListId, Model, ScreenId};
use crate::operations::Selected;

/// A row can stand for several objects, such as a task and its service. The object of the screen is selected even if
/// the list has no row.
#[derive(Default)]
pub struct Selection<'a> {
    /// Empty if the list has no row.
    pub key: &'a str,
    /// The name of the row, unless it is that of its task, secret, service, operator or node.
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
    pub finding: Option<&'a Attention>,
    pub due: Option<&'a Due>,
    pub backup: Option<&'a BackupRecord>,
    pub receiver: Option<&'a Receiver>,
    pub forwarder: Option<&'a Forwarder>,
    pub record: Option<&'a AuditRecord>,
    /// The role of a join token.
    pub token_role: Option<Role>,
}

impl<'a> Selection<'a> {
    /// Selects a finding, and the one object that it is about.
    pub fn set_finding(&mut self, view: &'a ClusterView, finding: Option<&'a Attention>) {
        self.finding = finding;
        match finding.map(|finding| &finding.about) {
            Some(About::Secret(id) | About::Rotation { secret_id: id }) => self.secret = view.secrets.get(id),
            Some(About::Service(id)) => self.service = view.services.get(id),
            Some(About::Node(id)) => self.node = view.nodes.get(id),
            _ => {}
        }
    }
}

fn description(model: &Model) -> &'static Description {
    lists::of(lists::of_selected_row(model, model.focused()))
}

/// The selected row of the list that receives the keys.
pub fn of(model: &Model) -> Selection<'_> {
    let view = &model.cluster;
    let list = model.focused();
    let mut row = Selection { key: model.selected(list).unwrap_or_default(), ..Selection::default() };
    match model.screen() {
        ScreenId::Secret(id) => row.secret = view.secrets.get(id),
        ScreenId::Rotation(id) => row.secret = view.rotations.get(id).and_then(|it| view.secrets.get(&it.secret_id)),
        ScreenId::Service(id) | ScreenId::Logs { service: id, .. } => row.service = view.services.get(id),
        ScreenId::Node(id) => row.node = view.nodes.get(id),
        _ => {}
    }
    (description(model).select)(model, &mut row);
    row
}

pub fn secret(model: &Model) -> Option<&Secret> {
    of(model).secret
}

pub fn service(model: &Model) -> Option<&Service> {
    of(model).service
}

pub fn details(model: &Model) -> Option<Details> {
    model.selected(model.focused())?;
    (description(model).details)(model, &of(model))
}

pub fn destination(model: &Model) -> Option<Destination> {
    (description(model).open)(model, &of(model))
}

/// The command that solves the selected problem, or shows more about it.
pub fn fix(model: &Model) -> Option<String> {
    let command = (description(model).fix)(model, &of(model))?;
    if command.is_empty() { None } else { Some(command) }
}

/// A finding about several objects has no command for all of them.
pub fn fix_of_finding(_: &Model, row: &Selection<'_>) -> Option<String> {
    let finding = row.finding?;
    if finding.is_sum() { None } else { Some(finding.command.clone()) }
}

/// The finding of the selected row, or that about the selected date.
pub fn finding_to_mute(model: &Model) -> Option<&Attention> {
    model.cluster.monitoring.as_ref()?;
    let row = of(model);
    match row.due.map(|due| &due.about) {
        Some(about @ About::Secret(_)) => {
            let mut findings = model.screen_cache.checklist.iter().filter_map(Checked::finding);
            findings.find(|it| it.about == *about && matches!(it.check, Check::SecretEnds | Check::SecretAge))
        }
        _ if model.focused() == ListId::Memory => model.problems.first(),
        _ => row.finding,
    }
}

/// Whether the selected secret is being rotated.
pub fn rotates(model: &Model) -> bool {
    let rotation = secret(model).and_then(|secret| model.cluster.rotation_of_secret(&secret.id));
    rotation.is_some_and(rotations::is_running)
}

/// Whether the selected row has a chain from a grant to a program.
pub fn can_explain(model: &Model) -> bool {
    let row = of(model);
    let is_granted = |secret: &Secret| !model.states.readers(&secret.id).is_empty();
    let is_shown = matches!(model.screen(), ScreenId::Why { .. } | ScreenId::Logs { .. });
    !is_shown && (row.service.is_some() || row.secret.is_some_and(is_granted))
}

/// The filter that finds the audit records of the selected row.
pub fn history_filter(model: &Model) -> Option<String> {
    let row = of(model);
    if let Some(operator) = row.operator {
        return Some(format!("who={}", people::actor(operator)));
    }
    let name = (description(model).audit_name)(model, &row)?;
    // A version follows the name of its secret.
    Some(format!("object={}", name.split(' ').next()?))
}

pub fn audit_name(model: &Model, row: &Selection<'_>) -> Option<String> {
    match row.task {
        // The id of the node is part of the name that records have for a global service's task.
        Some(task) => Some(task.name.clone()),
        None => name(model),
    }
}

/// The role of the selected token, or else workers.
pub fn token_role(model: &Model) -> Role {
    of(model).token_role.unwrap_or(Role::Worker)
}

/// The name of the selected row's object.
pub fn name(model: &Model) -> Option<String> {
    let name = match of(model) {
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

/// Everything that an operation may apply to.
pub fn all(model: &Model) -> Selected<'_> {
    let view = &model.cluster;
    let row = of(model);
    let with_marks = model.list(model.focused()).filter(|list| !list.marked.is_empty());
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
        is_read_only: model.read_only(),
        now_ms: model.now_ms,
        marked: with_marks.map(List::marked_and_shown),
    }
}
