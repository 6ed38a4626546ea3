//! Creates, scales and changes services, replaces their tasks, or returns them to their previous settings.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    CreateServiceRequest, Executor, NodeState, PlanAction, RollbackServiceRequest, Service, UpdateServiceRequest,
};
use wardroom_commands::arguments::{ImageOptions, ServiceCreate, ServiceUpdate, SpecChanges};
use wardroom_commands::requests::service::{create_spec, scale, update_spec};
use wardroom_view::format::{count, service_name};

use crate::operations::form::{Form, choice, line, number, word_list};
use crate::operations::page::words;
use crate::operations::plan::{blocked, plan, step, warning};
use crate::operations::selected::Targets;
use crate::operations::{Call, Operation, OperationError, Page, TrackedChange, lookup};

/// What the tasks of a new service run.
#[derive(PartialEq, Eq)]
enum Runs {
    Process,
    Container,
    Files,
}

pub fn create_page(view: &ClusterView) -> Page {
    let mut secrets: Vec<&str> = view.secrets.values().map(|secret| secret.name.as_str()).collect();
    secrets.sort_unstable();
    let secrets = std::iter::once((None, "none")).chain(secrets.into_iter().map(|name| (Some(name.to_owned()), name)));
    let runs =
        [(Runs::Process, "a program on the workers"), (Runs::Container, "a container"), (Runs::Files, "only files")];
    let mut form = Form::default();
    let name = form.add(line("Name", ""));
    let runs = form.add(choice("It runs", runs));
    let image = form.add(line("Image", "").only_with(&runs, &Runs::Container).hint("such as redis:7"));
    let command = form.add(word_list("Command", "").only_with(&runs, &Runs::Process).hint("such as sleep 1000"));
    let replicas = form.add(number("Tasks", 1));
    let secret = form.add(choice("Secret", secrets).hint("more can be granted later"));
    let page = Page::new(form, move |form| {
        let mut line = words(["service", "create", "--name"]);
        // An empty name stays an argument, or else `--replicas` would be the name.
        line.push(name.text(form).to_owned());
        line.extend(words(["--replicas", replicas.text(form)]));
        if let Some(secret) = secret.chosen(form) {
            line.extend(words(["--secret", secret]));
        }
        match runs.chosen(form) {
            Runs::Files => line.extend(words(["--executor", "files"])),
            Runs::Container => line.push(image.text(form).to_owned()),
            Runs::Process => {
                line.push("--".to_owned());
                line.extend(command.words(form));
            }
        }
        line
    });
    page.titled("New service")
}

pub fn create(line: &ServiceCreate, view: &ClusterView) -> Result<Operation, OperationError> {
    if line.name.as_deref() == Some("") {
        return Err(OperationError::NoName);
    }
    let spec = create_spec::spec(line)?;
    if !line.env_files.is_empty() || needs_registry(&line.image, spec.executor() == Executor::Container) {
        return Err(OperationError::NotInConsole);
    }
    let name = spec.name.clone();
    let tasks = if spec.global { "one task on every node".to_owned() } else { count(spec.replicas, "task") };
    let mut steps = vec![step(PlanAction::Create, name.clone(), tasks)];
    steps.extend(spec.grants.iter().map(|grant| {
        let text = format!("in each of them as /run/secrets/{}", grant.target);
        step(PlanAction::Create, grant.secret_name.clone(), text)
    }));
    let taken = view.service_named(&name).map(|_| blocked(format!("the name {name} is taken")));
    let ready = view.nodes.values().any(|node| node.runs_tasks && node.state() == NodeState::Ready);
    let nobody = (!ready).then(|| warning("no node that runs tasks is ready".to_owned()));
    let call = Call::CreateService(CreateServiceRequest { spec: Some(spec), ..CreateServiceRequest::default() });
    let operation = Operation::new(format!("New service {name}"), "create it", call, TrackedChange::Service(name));
    Ok(operation.planned(plan(view, steps, taken.into_iter().chain(nobody))))
}

/// Only the command itself reads files and asks registries.
fn needs_registry(options: &ImageOptions, names_image: bool) -> bool {
    options.with_registry_auth || (names_image && !options.no_resolve_image)
}

/// `typed` is the number of tasks that the user has already typed.
pub fn scale_page(services: &Targets<'_, Service>, typed: Option<u32>) -> Page {
    let current = |service: &Service| service.spec.as_ref().map_or(0, |spec| spec.replicas);
    let hint = services.common(current).map_or_else(String::new, |replicas| format!("{replicas} now"));
    let mut form = Form::default();
    let replicas = form.add(number("Tasks", typed.unwrap_or_else(|| current(services.first()))).hint(hint));
    Page::for_each(form, services.map(service_name).to_vec(), move |form, name| {
        words(["service", "scale", &format!("{name}={}", replicas.text(form))])
    })
}

pub fn scale(size: &str, view: &ClusterView) -> Result<Operation, OperationError> {
    let (reference, replicas) = scale::size(size)?;
    let service = lookup::service(view, reference)?;
    let name = service_name(service).to_owned();
    let before = service.spec.clone().unwrap_or_default();
    let resized = scale::resized(&before, replicas)?;
    if resized == before {
        return Err(OperationError::SameReplicas { service: name, replicas });
    }
    let call = Call::UpdateService(UpdateServiceRequest {
        reference: service.id.clone(),
        replicas: Some(replicas),
        ..UpdateServiceRequest::default()
    });
    let title = format!("Scale {name} to {}", count(replicas, "task"));
    Ok(Operation::new(title, "scale it", call, TrackedChange::Service(name)))
}

pub fn change(line: &ServiceUpdate, view: &ClusterView) -> Result<Operation, OperationError> {
    let image = &line.changes.image;
    let is_mixed_rollback = line.rollback && (line.force || line.changes != SpecChanges::default());
    if is_mixed_rollback || needs_registry(image, image.image.is_some()) {
        return Err(OperationError::NotInConsole);
    }
    if line.rollback {
        return roll_back(&line.reference, view);
    }
    let service = lookup::service(view, &line.reference)?;
    let name = service_name(service).to_owned();
    let removed = line.changes.secret_rm.iter().map(|name| lookup::secret(view, name).cloned());
    let removed = removed.collect::<Result<Vec<_>, _>>()?;
    let before = service.spec.clone().unwrap_or_default();
    let spec = update_spec::changed(line, &before, &removed)?.spec;
    let call = Call::UpdateService(UpdateServiceRequest {
        reference: service.id.clone(),
        spec: Some(spec),
        expected: Some(service.version_index),
        ..UpdateServiceRequest::default()
    });
    let title =
        match (line.changes.settings.given.iter().find(|given| given.key == "secrets"), line.changes.secret_rm.first())
        {
            (Some(_), None) => format!("Give {name} a secret"),
            (None, Some(gone)) => format!("Take {gone} from {name}"),
            _ if line.force => format!("Replace every task of {name}"),
            _ => format!("Change {name}"),
        };
    Ok(Operation::new(title, "do it", call, TrackedChange::Service(name)))
}

/// Returns a service to the settings before its last update.
pub fn roll_back(reference: &str, view: &ClusterView) -> Result<Operation, OperationError> {
    let service = lookup::service(view, reference)?;
    let name = service_name(service).to_owned();
    if service.previous_spec.is_none() {
        return Err(OperationError::NoPreviousSpec { service: name });
    }
    let call = Call::RollbackService(RollbackServiceRequest {
        reference: service.id.clone(),
        ..RollbackServiceRequest::default()
    });
    let title = format!("Roll {name} back to its previous settings");
    Ok(Operation::new(title, "roll it back", call, TrackedChange::Service(name)))
}
