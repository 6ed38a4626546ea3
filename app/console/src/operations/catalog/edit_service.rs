//! Changes a service by editing its settings as a stack file.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, OnChange, RunSpec, Service, ServiceSpec};
use wardroom_spec::compose::{self, DeployContext, Origin, Problems};
use wardroom_view::format::service_name;

use crate::operations::Request;
use crate::operations::{ConsoleChange, EditError, Operation, OperationError, Page};

const HEAD: &str = "\
# The service's current settings, as a stack file. Edit them, save, and close the editor. Nothing changes until you
# confirm the plan. Secrets appear only by name, without their values. $ is a literal dollar sign.
";

/// The text of a service, and the version of the service from which it was created.
#[derive(Debug, PartialEq, Eq)]
pub struct Edited {
    pub service_id: String,
    pub version: u64,
    pub text: Vec<u8>,
}

pub fn stack_file(spec: &ServiceSpec) -> String {
    compose::emit_as_it_is(&compose::write(spec))
}

pub fn begin(service: &Service) -> Result<Edited, EditError> {
    let spec = service.spec.clone().unwrap_or_default();
    let text = format!("{HEAD}{}", stack_file(&spec)).into_bytes();
    if read(&text, &spec).ok().as_ref() != Some(&spec) {
        return Err(EditError::NoStackFile { service: service_name(service).to_owned() });
    }
    Ok(Edited { service_id: service.id.clone(), version: service.version_index, text })
}

pub fn page(edited: Edited) -> Page {
    Page::of_console_change(ConsoleChange::Edited(edited), Vec::new()).titled("Change a service")
}

pub fn operation(edited: &Edited, view: &ClusterView) -> Result<Operation, OperationError> {
    let service = view.services.get(&edited.service_id);
    let service = service.ok_or(EditError::ServiceRemoved)?;
    let name = service_name(service).to_owned();
    if service.version_index != edited.version {
        return Err(EditError::ServiceChanged(name).into());
    }
    let before = service.spec.clone().unwrap_or_default();
    let spec = read(&edited.text, &before)?;
    if spec == before {
        return Err(EditError::Unchanged.into());
    }
    Ok(Operation::of_services(Request::Spec { id: service.id.clone(), spec: Box::new(spec), expected: edited.version }))
}

/// Parses the text, or returns all its errors.
fn read(text: &[u8], before: &ServiceSpec) -> Result<ServiceSpec, EditError> {
    let mut problems = Problems::default();
    let around = DeployContext {
        stack: "",
        folder: "",
        lookup: &|_| None,
        file: &|path| Err(compose::EnvFileError::NoFolder { path: path.to_owned() }),
    };
    let found = compose::read("service.yml", text, &mut problems).map(|tree| {
        let compose = compose::shape(&tree, &mut problems);
        compose::convert(&compose, &around, &mut problems)
    });
    let Some(mut found) = found.filter(|_| problems.is_empty()) else {
        return Err(EditError::InvalidStackFile(problems));
    };
    if let Some(new) = found.secrets.iter().find(|secret| secret.origin != Origin::External) {
        return Err(EditError::NewSecret(new.name.clone()));
    }
    match (found.services.pop(), found.services.is_empty()) {
        (Some(one), true) if one.value.name == before.name => Ok(merged_with_previous(one.value, before)),
        _ => Err(EditError::OtherServices { service: before.name.clone() }),
    }
}

/// Adds the settings that a stack file does not have, and restores the order of lists, so that tasks are not replaced
/// without need.
fn merged_with_previous(new: ServiceSpec, before: &ServiceSpec) -> ServiceSpec {
    let run = new.run.map(|run| {
        let old = before.run.clone().unwrap_or_default();
        RunSpec {
            env: in_order(run.env, &old.env),
            networks: in_order(run.networks, &old.networks),
            mounts: in_order(run.mounts, &old.mounts),
            ports: in_order(run.ports, &old.ports),
            force: old.force,
            ..run
        }
    });
    let grants = new.grants.into_iter().map(|grant| known(grant, &before.grants)).collect();
    ServiceSpec {
        run,
        grants: in_order(grants, &before.grants),
        update: unset_if_default(new.update, before.update.as_ref(), &before.update_or_default()),
        rollback: unset_if_default(new.rollback, before.rollback.as_ref(), &before.rollback_or_default()),
        restart: unset_if_default(new.restart, before.restart.as_ref(), &before.restart_or_default()),
        one_off: before.one_off,
        ..new
    }
}

/// Keeps an unset field unset if the text has its default.
fn unset_if_default<T: PartialEq>(new: Option<T>, old: Option<&T>, default: &T) -> Option<T> {
    new.filter(|new| old.is_some() || new != default)
}

fn known(mut grant: Grant, before: &[Grant]) -> Grant {
    let same = |old: &&Grant| (&old.secret_name, &old.target) == (&grant.secret_name, &grant.target);
    let Some(old) = before.iter().find(same) else { return grant };
    grant.secret_id.clone_from(&old.secret_id);
    if grant.on_change() == OnChange::Unspecified {
        // Without the line, the default applies, not the previous setting.
        grant.on_change = match old.on_change() {
            OnChange::Unspecified => OnChange::Unspecified.into(),
            _ => OnChange::Auto.into(),
        };
    }
    grant
}

/// Returns the old list if the new one has the same items in another order.
fn in_order<T: PartialEq + Clone>(new: Vec<T>, old: &[T]) -> Vec<T> {
    let same = new.len() == old.len() && old.iter().all(|item| new.contains(item));
    if same { old.to_vec() } else { new }
}

#[cfg(test)]
#[path = "edit_service_tests.rs"]
mod tests;
