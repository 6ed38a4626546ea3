//! Creates, scales and changes services, replaces their tasks, or returns them to their previous settings.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    CheckLevel, CreateServiceRequest, NodeState, PlanAction, RollbackServiceRequest, Service, UpdateServiceRequest,
};
use wardroom_cli::arguments::{ServiceCreate, ServiceUpdate};
use wardroom_cli::service::{create_spec, update, update_spec};
use wardroom_view::format::{count, service_name};

use super::{
    Call, Operation, Page, TrackedChange, choice, line, number, plan, secret, service, told, word_list, words,
};

pub fn create_page(view: &ClusterView) -> Page {
    let mut secrets: Vec<&str> = view.secrets.values().map(|secret| secret.name.as_str()).collect();
    secrets.sort_unstable();
    let secrets = std::iter::once(("", "none")).chain(secrets.into_iter().map(|name| (name, name)));
    let runs = [("process", "a program on the workers"), ("container", "a container"), ("files", "only files")];
    let fields = [
        line("Name", ""),
        choice("It runs", runs),
        line("Image", "").only_with("It runs", "container").hint("such as redis:7"),
        word_list("Command", "").only_with("It runs", "process").hint("such as sleep 1000"),
        number("Tasks", 1),
        choice("Secret", secrets).hint("more can be granted later"),
    ];
    Page::new(fields, |form| {
        let mut line = words(["service", "create", "--name"]);
        // An empty name stays an argument, or else `--replicas` would be the name.
        line.push(form.text("Name").to_owned());
        line.extend(words(["--replicas", form.text("Tasks")]));
        if !form.text("Secret").is_empty() {
            line.extend(words(["--secret", form.text("Secret")]));
        }
        match form.text("It runs") {
            "files" => line.extend(words(["--executor", "files"])),
            "container" => line.push(form.text("Image").to_owned()),
            _ => {
                line.push("--".to_owned());
                line.extend(form.words("Command"));
            }
        }
        line
    })
}

pub fn create(line: &ServiceCreate, view: &ClusterView) -> Result<Operation, String> {
    if line.name.as_deref() == Some("") {
        return Err("type a name".to_owned());
    }
    let spec = create_spec::spec(line).map_err(told)?;
    let name = spec.name.clone();
    let tasks = if spec.global { "one task on every node".to_owned() } else { count(spec.replicas, "task") };
    let mut steps = vec![(PlanAction::Create, name.clone(), tasks)];
    steps.extend(spec.grants.iter().map(|grant| {
        let text = format!("in each of them as /run/secrets/{}", grant.target);
        (PlanAction::Create, grant.secret_name.clone(), text)
    }));
    let taken = view.service_named(&name).map(|_| (CheckLevel::Blocked, format!("the name {name} is taken")));
    let ready = view.nodes.values().any(|node| node.runs_tasks && node.state() == NodeState::Ready);
    let nobody = (!ready).then(|| (CheckLevel::Warn, "no node that runs tasks is ready".to_owned()));
    let call = Call::CreateService(CreateServiceRequest { spec: Some(spec), ..CreateServiceRequest::default() });
    let operation = Operation::new(format!("New service {name}"), "create it", call, TrackedChange::Service(name));
    Ok(operation.planned(plan(view, steps, taken.into_iter().chain(nobody))))
}

/// `tasks` is the number that the user has already typed.
pub fn scale_page(service: &Service, tasks: Option<&str>) -> Page {
    let now = service.spec.as_ref().map_or(0, |spec| spec.replicas);
    let name = service_name(service).to_owned();
    let wanted = tasks.and_then(|tasks| tasks.parse().ok()).unwrap_or(now);
    let field = number("Tasks", wanted).hint(format!("{now} now"));
    Page::new([field], move |form| {
        let size = format!("{name}={}", form.text("Tasks"));
        words(["service", "scale", &size])
    })
}

pub fn scale(size: &str, view: &ClusterView) -> Result<Operation, String> {
    let (reference, replicas) = update::size(size).map_err(told)?;
    let service = service(view, reference)?;
    let name = service_name(service).to_owned();
    let before = service.spec.clone().unwrap_or_default();
    let resized = update::resized(&before, replicas).map_err(told)?;
    if resized == before {
        return Err(format!("{name} already has {}", count(replicas, "task")));
    }
    let call = Call::UpdateService(UpdateServiceRequest {
        reference: service.id.clone(),
        replicas: Some(replicas),
        ..UpdateServiceRequest::default()
    });
    let title = format!("Scale {name} to {}", count(replicas, "task"));
    Ok(Operation::new(title, "scale it", call, TrackedChange::Service(name)))
}

pub fn change(line: &ServiceUpdate, view: &ClusterView) -> Result<Operation, String> {
    if line.rollback {
        return roll_back(&line.reference, view);
    }
    let service = service(view, &line.reference)?;
    let name = service_name(service).to_owned();
    let removed = line.changes.secret_rm.iter().map(|name| secret(view, name).cloned());
    let removed = removed.collect::<Result<Vec<_>, _>>()?;
    let before = service.spec.clone().unwrap_or_default();
    let spec = update_spec::changed(line, &before, &removed).map_err(told)?.spec;
    let call = Call::UpdateService(UpdateServiceRequest {
        reference: service.id.clone(),
        spec: Some(spec),
        expected: Some(service.version_index),
        ..UpdateServiceRequest::default()
    });
    let title = match (
        line.changes.settings.given.iter().find(|(key, ..)| *key == "secrets"),
        line.changes.secret_rm.first(),
    ) {
        (Some(_), None) => format!("Give {name} a secret"),
        (None, Some(gone)) => format!("Take {gone} from {name}"),
        _ if line.force => format!("Replace every task of {name}"),
        _ => format!("Change {name}"),
    };
    Ok(Operation::new(title, "do it", call, TrackedChange::Service(name)))
}

/// Returns a service to the settings before its last update.
pub fn roll_back(reference: &str, view: &ClusterView) -> Result<Operation, String> {
    let service = service(view, reference)?;
    let name = service_name(service).to_owned();
    if service.previous_spec.is_none() {
        return Err(format!("{name} was not updated yet, so it has no previous settings"));
    }
    let call = Call::RollbackService(RollbackServiceRequest {
        reference: service.id.clone(),
        ..RollbackServiceRequest::default()
    });
    let title = format!("Roll {name} back to its previous settings");
    Ok(Operation::new(title, "roll it back", call, TrackedChange::Service(name)))
}
