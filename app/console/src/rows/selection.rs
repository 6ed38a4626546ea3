//! Finds the secret, service, node or task of the selected row.

use wardroom_api::v1::{AuditRecord, BackupRecord, Operator, Receiver};
use wardroom_api::v1::{Node, Role, Secret, Service, Task};
use wardroom_view::attention::{About, Attention, Check, Checked};
use wardroom_view::due::Due;
use wardroom_view::keys;
use wardroom_view::sources::Source;
use wardroom_view::{format, rotations};

use super::lists;
use super::lists::secrets::readers;
use super::lists::services::service as service_screen;
use super::lists::services::why;
use crate::model::{List, ListId, Model, ScreenId};
use crate::operations::{Pair, Selected};

/// The list that receives the keys, and the key of its selected row.
fn row(model: &Model) -> (ListId, &str) {
    let list = model.focused();
    (list, model.selected(list).unwrap_or_default())
}

/// The service and the secret of a row, whose key begins with the number of the pair.
fn why_pair<'a>(model: &'a Model, key: &str) -> Option<&'a Pair> {
    match model.screen() {
        ScreenId::Why { pairs, .. } => pairs.get(key.split('/').next()?.parse::<usize>().ok()?),
        _ => None,
    }
}

/// The finding of the selected row.
pub fn problem(model: &Model) -> Option<&Attention> {
    match row(model) {
        (ListId::Attention, key) => model.problems.iter().find(|item| item.name == key),
        (ListId::Checks | ListId::People, key) => lists::monitoring::checks::of_key(model, key)?.finding(),
        _ => None,
    }
}

/// The finding of the selected row, or that about the selected date.
pub fn finding_to_mute(model: &Model) -> Option<&Attention> {
    let of_date = || {
        let about = &due(model).filter(|due| matches!(due.about, About::Secret(_)))?.about;
        let mut findings = model.gathered.checklist.iter().filter_map(Checked::finding);
        findings.find(|it| it.about == *about && matches!(it.check, Check::SecretEnds | Check::SecretAge))
    };
    problem(model).or_else(of_date).filter(|_| model.cluster.monitoring.is_some())
}

pub fn backup(model: &Model) -> Option<&BackupRecord> {
    lists::monitoring::backups::of_key(model, model.selected(ListId::Backups)?)
}

pub fn receiver(model: &Model) -> Option<&Receiver> {
    lists::monitoring::alerts::receiver(model, model.selected(ListId::Alerts)?)
}

pub fn due(model: &Model) -> Option<&Due> {
    let (list, key) = row(model);
    lists::secrets::due::of_key(model, key).filter(|_| list == ListId::Due)
}

/// The object of the selected problem or date.
pub fn about(model: &Model) -> Option<&About> {
    problem(model).map(|item| &item.about).or_else(|| Some(&due(model)?.about))
}

/// What a new machine runs to join. wardroom's command then asks for the token.
pub fn join_command(model: &Model) -> Option<String> {
    let address = &model.cluster.nodes.get(model.attached.as_ref()?)?.address;
    Some(if keys::is_docker_swarm(&model.cluster) {
        format!("docker swarm join --token TOKEN {address}")
    } else {
        format!("sudo wardroom swarm join {address}")
    })
}

/// The command that solves the selected problem, or shows more about it. Several objects have none in common.
pub fn remedy(model: &Model) -> Option<String> {
    let command = match model.screen() {
        ScreenId::Due => due(model)?.command.clone(),
        ScreenId::Leak { .. } => model.gathered.exposure.as_ref()?.next_command()?.to_owned(),
        ScreenId::Join => join_command(model)?,
        ScreenId::Environments => {
            let (environment, name) = variable(model).filter(|_| secret(model).is_none())?;
            format!("wardroom secret create {environment}.{name}")
        }
        ScreenId::Why { .. } => why::selected_chain(model)?.remedy()?,
        _ => problem(model).filter(|item| !item.is_sum())?.command.clone(),
    };
    (!command.is_empty()).then_some(command)
}

/// The environment and the variable of the selected cell.
pub fn variable(model: &Model) -> Option<(&str, &str)> {
    let list = model.list(ListId::Variables)?;
    let environments = &model.gathered.environments;
    let environment = environments.iter().nth(list.cell).or(environments.last())?;
    Some((environment, list.selected.as_ref()?))
}

pub fn secret(model: &Model) -> Option<&Secret> {
    let view = &model.cluster;
    let (list, key) = row(model);
    let id = match (list, model.screen()) {
        (ListId::Secrets | ListId::Configs | ListId::Memory, _) => key,
        (ListId::Variables, _) => model.gathered.variables.get(key)?.get(variable(model)?.0)?,
        (ListId::ServiceGrants, _) => &service_screen::grant_of(model, key)?.1.secret_id,
        (ListId::Rotations, _) => &view.rotations.get(key)?.secret_id,
        (ListId::NodeFiles, _) => &view.holdings.get(key)?.secret_id,
        (ListId::Keys, _) => key.strip_prefix("secret/")?,
        (ListId::Attention | ListId::Checks | ListId::Due, _) => match about(model)? {
            About::Secret(id) | About::Rotation { secret_id: id } => id,
            _ => return None,
        },
        (ListId::Why, _) => &why_pair(model, key)?.secret_id,
        (_, ScreenId::Rotation(id)) => &view.rotations.get(id)?.secret_id,
        (_, ScreenId::Secret(id)) => id,
        (_, ScreenId::Leak { secret: name, .. }) => return view.secret_named(name),
        (_, ScreenId::Grants) => model.selected(ListId::MatrixSecrets)?,
        _ => return None,
    };
    view.secrets.get(id)
}

/// Whether the selected secret is being rotated.
pub fn rotates(model: &Model) -> bool {
    let rotation = secret(model).and_then(|secret| model.cluster.rotation_of_secret(&secret.id));
    rotation.is_some_and(rotations::is_running)
}

pub fn task(model: &Model) -> Option<&Task> {
    let (list, key) = row(model);
    let id = match list {
        ListId::Tasks | ListId::NodeTasks | ListId::ServiceTasks | ListId::RotationTasks => key,
        // The keys of both begin with another word, then have the id of the task.
        ListId::Readers | ListId::Why => readers::task_of(key)?,
        _ => return None,
    };
    model.cluster.tasks.get(id)
}

pub fn service(model: &Model) -> Option<&Service> {
    let view = &model.cluster;
    let (list, key) = row(model);
    let id = match (list, model.screen()) {
        (ListId::Services, _) => key,
        (ListId::Readers, _) => key.split('/').next()?,
        (ListId::Tasks | ListId::NodeTasks | ListId::RotationTasks, _) => &task(model)?.service_id,
        (ListId::Why, _) => &why_pair(model, key)?.service_id,
        (ListId::Attention | ListId::Checks, _) => match about(model)? {
            About::Service(id) => id,
            _ => return None,
        },
        (_, ScreenId::Service(id) | ScreenId::Logs { service: id, .. }) => id,
        (_, ScreenId::Grants) => model.selected(ListId::Matrix)?,
        _ => return None,
    };
    view.services.get(id)
}

pub fn node(model: &Model) -> Option<&Node> {
    let view = &model.cluster;
    let (list, key) = row(model);
    let id = match (list, model.screen()) {
        (ListId::Nodes | ListId::Managers | ListId::Certificates | ListId::Joined, _) => key,
        (ListId::Keys, _) => key.strip_prefix("disk/")?,
        (ListId::Attention | ListId::Checks, _) => match about(model)? {
            About::Node(id) => id,
            _ => return None,
        },
        (_, ScreenId::Node(id)) => id,
        _ => return None,
    };
    view.nodes.get(id)
}

pub fn operator(model: &Model) -> Option<&Operator> {
    let id = match row(model) {
        (ListId::People | ListId::Certificates, key) => key,
        (ListId::Due, key) => key.strip_prefix("operator/")?,
        _ => return None,
    };
    model.cluster.operators.get(id)
}

pub fn team(model: &Model) -> Option<&wardroom_api::v1::Team> {
    lists::access::people::team(model, model.selected(ListId::Teams)?)
}

pub fn source(model: &Model) -> Option<Source<'_>> {
    let (list, key) = row(model);
    let login = model.cluster.sources.get(key).filter(|_| list == ListId::Sources)?;
    Some(Source::new(&model.cluster, login))
}

/// The name of the selected stack.
pub fn stack(model: &Model) -> Option<&str> {
    model.selected(ListId::Stacks)
}

pub fn record(model: &Model) -> Option<&AuditRecord> {
    let (list, key) = row(model);
    model.record_of(key).filter(|_| matches!(list, ListId::Audit | ListId::Changes))
}

/// The number of the selected version, or of the one that has leaked.
pub fn version(model: &Model) -> Option<u32> {
    match (row(model), model.screen()) {
        (_, ScreenId::Leak { version, .. }) => Some(*version),
        ((ListId::Versions, key), _) => key.parse().ok(),
        _ => None,
    }
}

/// Whether the selected row has a chain from a grant to a program.
pub fn can_explain(model: &Model) -> bool {
    let is_granted = |secret: &Secret| !model.states.readers(&secret.id).is_empty();
    let is_shown = matches!(model.screen(), ScreenId::Why { .. } | ScreenId::Logs { .. });
    !is_shown && (service(model).is_some() || secret(model).is_some_and(is_granted))
}

/// The filter that finds the audit records of the selected row.
pub fn history_filter(model: &Model) -> Option<String> {
    if let Some(operator) = operator(model) {
        return Some(format!("who={}", lists::access::people::actor(operator)));
    }
    let name = match model.focused() {
        ListId::Logs | ListId::Backups => return None,
        ListId::Due | ListId::Variables => secret(model)?.name.clone(),
        ListId::Sources => source(model)?.login.name.clone(),
        // The id of the node is part of the name that records have for a global service's task.
        _ => task(model).map(|task| task.name.clone()).or_else(|| name(model))?,
    };
    Some(format!("object={}", name.split(' ').next()?))
}

/// The role of the selected token, or else workers.
pub fn token_role(model: &Model) -> Role {
    match model.selected(ListId::Tokens) {
        Some("manager") if model.focused() == ListId::Tokens => Role::Manager,
        _ => Role::Worker,
    }
}

/// The name of the selected row's object.
pub fn name(model: &Model) -> Option<String> {
    if let Some(task) = task(model) {
        return Some(format::with_hostnames(&model.cluster, &task.name));
    }
    let (list, key) = row(model);
    match list {
        ListId::Audit | ListId::Changes => return Some(format::with_hostnames(&model.cluster, &record(model)?.object)),
        ListId::Sources => return Some(source(model)?.name().to_owned()),
        ListId::Backups => return Some(backup(model)?.file.clone()),
        ListId::Alerts => return Some(receiver(model)?.name.clone()),
        ListId::Stacks | ListId::Teams | ListId::Variables => return model.selected(list).map(str::to_owned),
        ListId::Logs => return Some(model.logs.as_ref()?.get(key.parse().ok()?)?.text.clone()),
        _ => {}
    }
    let secret = secret(model).map(|secret| secret.name.clone());
    let service = || service(model).map(|service| format::service_name(service).to_owned());
    let operator = || operator(model).map(|operator| operator.name.clone());
    secret.or_else(service).or_else(operator).or_else(|| node(model).map(|node| node.hostname.clone()))
}

/// The service and the secret that the keys act on.
pub fn selected_pair(model: &Model) -> Option<(&Service, &Secret)> {
    let service = model.cluster.services.get(model.selected(ListId::Matrix)?)?;
    let secret = model.cluster.secrets.get(model.selected(ListId::MatrixSecrets)?)?;
    Some((service, secret))
}

/// Everything that an operation may apply to.
pub fn all(model: &Model) -> Selected<'_> {
    let view = &model.cluster;
    let with_marks = model.list(model.focused()).filter(|list| !list.marked.is_empty());
    Selected {
        view,
        secret: secret(model),
        version: version(model),
        leak: model.gathered.exposure.as_ref(),
        service: service(model),
        node: node(model),
        operator: operator(model),
        team: team(model),
        source: source(model).map(|source| source.name()),
        stack: stack(model),
        finding: finding_to_mute(model),
        backup: backup(model),
        receiver: receiver(model),
        forwarder: model.selected(ListId::Alerts).and_then(|key| lists::monitoring::alerts::forwarder(model, key)),
        manager: model.selected(ListId::Managers).and_then(|id| view.nodes.get(id)),
        token_role: token_role(model),
        is_read_only: model.read_only(),
        now_ms: model.now_ms,
        marked: with_marks.map(List::marked_and_shown),
    }
}
