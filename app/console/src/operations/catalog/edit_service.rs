//! Changes a service by editing its settings as a stack file.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, OnChange, RunSpec, Service, ServiceSpec};
use wardroom_spec::compose::{self, DeployContext, Origin, Problems};
use wardroom_view::format::service_name;

use crate::operations::Request;
use crate::operations::{ConsoleChange, EditError, Operation, OperationError, Page};

const FILE_HEADER: &str = "\
# The service's current settings, as a stack file. Edit them, save, and close the editor. Nothing changes until you
# confirm the plan. Secrets appear only by name, without their values. $ is a literal dollar sign.
";

/// A service's settings as the text of a stack file, and the version of the service that the text is based on.
#[derive(Debug, PartialEq, Eq)]
pub struct EditedService {
    pub service_id: String,
    pub version: u64,
    pub text: Vec<u8>,
    /// The text of `version`, before the edit.
    pub before: Vec<u8>,
}

pub fn stack_file(spec: &ServiceSpec) -> String {
    compose::to_yaml(&compose::write_service(spec))
}

/// Formats the service's settings as a stack file for the editor. Fails if parsing that file would not give back the
/// same settings, because saving it would then silently change them.
pub fn begin_edit(service: &Service) -> Result<EditedService, EditError> {
    let spec = service.spec.clone().unwrap_or_default();
    let text = format!("{FILE_HEADER}{}", stack_file(&spec)).into_bytes();
    let is_lossless = parse_spec(&text, &spec).is_ok_and(|parsed_spec| parsed_spec == spec);
    if !is_lossless {
        return Err(EditError::NoStackFile { service: service_name(service).to_owned() });
    }
    Ok(EditedService { service_id: service.id.clone(), version: service.version_index, before: text.clone(), text })
}

pub fn page(edited: EditedService) -> Page {
    Page::from_console_change(ConsoleChange::Edited(edited), Vec::new()).titled("Change a service")
}

/// Creates the operation that applies the edited text. Fails if the service has changed or been removed in the
/// meantime, or if the text is invalid or changes nothing.
pub fn operation(edited: &EditedService, view: &ClusterView) -> Result<Operation, OperationError> {
    let service = view.services.get(&edited.service_id).ok_or(EditError::ServiceRemoved)?;
    let name = service_name(service).to_owned();
    if service.version_index != edited.version {
        return Err(EditError::ServiceChanged(name).into());
    }
    let before = service.spec.clone().unwrap_or_default();
    let spec = parse_spec(&edited.text, &before)?;
    if spec == before {
        return Err(EditError::Unchanged.into());
    }
    Ok(Operation::from_service_request(Request::Spec {
        id: service.id.clone(),
        spec: Box::new(spec),
        expected: edited.version,
    }))
}

/// Parses an edited stack file, and returns the service's new spec. `before` is its spec before the edit, and the file
/// must define no other service.
fn parse_spec(text: &[u8], before: &ServiceSpec) -> Result<ServiceSpec, EditError> {
    let mut problems = Problems::default();
    // The text belongs to no stack and no directory, so it cannot refer to variables or other files.
    let context = DeployContext {
        stack: "",
        directory: "",
        lookup_variable: &|_| None,
        read_env_file: &|path| Err(compose::EnvFileError::NoDirectory { path: path.to_owned() }),
    };
    let Some(tree) = compose::parse_file("service.yml", text, &mut problems) else {
        return Err(EditError::InvalidStackFile(problems));
    };
    let compose_file = compose::read_compose(&tree, &mut problems);
    let mut stack = compose::convert_to_stack(&compose_file, &context, &mut problems);
    if !problems.has_no_errors() {
        return Err(EditError::InvalidStackFile(problems));
    }

    if let Some(new_secret) = stack.secrets.iter().find(|secret| secret.origin != Origin::External) {
        return Err(EditError::NewSecret(new_secret.name.clone()));
    }
    if stack.services.len() != 1 || stack.services[0].value.name != before.name {
        return Err(EditError::OtherServices { service: before.name.clone() });
    }
    Ok(merged_with_previous(stack.services.remove(0).value, before))
}

/// Makes the spec parsed from the edited file match `before` wherever the user has changed nothing.
///
/// A stack file cannot express some settings, and does not keep the order of lists. Any such difference would look like
/// a change, and restart the service's tasks for no reason.
fn merged_with_previous(new: ServiceSpec, before: &ServiceSpec) -> ServiceSpec {
    let run = new.run.map(|run| {
        let old = before.run.clone().unwrap_or_default();
        RunSpec {
            env: keep_old_order(run.env, &old.env),
            networks: keep_old_order(run.networks, &old.networks),
            mounts: keep_old_order(run.mounts, &old.mounts),
            ports: keep_old_order(run.ports, &old.ports),
            // The counter that `service update --force` raises.
            force: old.force,
            ..run
        }
    });
    let grants = new.grants.into_iter().map(|grant| merge_grant(grant, &before.grants)).collect();
    ServiceSpec {
        run,
        grants: keep_old_order(grants, &before.grants),
        update: unset_if_default(new.update, before.update.as_ref(), &before.update_or_default()),
        rollback: unset_if_default(new.rollback, before.rollback.as_ref(), &before.rollback_or_default()),
        restart: unset_if_default(new.restart, before.restart.as_ref(), &before.restart_or_default()),
        one_off: before.one_off,
        ..new
    }
}

/// Returns `new`, except that a setting that was unset stays unset if its new value is just the default.
fn unset_if_default<T: PartialEq>(new: Option<T>, old: Option<&T>, default: &T) -> Option<T> {
    if old.is_none() && new.as_ref() == Some(default) { None } else { new }
}

/// Fills in what a stack file leaves out of a grant, such as the secret's id, from the old grant for the same secret
/// and target file. A new grant is returned unchanged.
fn merge_grant(mut grant: Grant, old_grants: &[Grant]) -> Grant {
    let old = old_grants.iter().find(|old| old.secret_name == grant.secret_name && old.target == grant.target);
    let Some(old) = old else { return grant };
    grant.secret_id.clone_from(&old.secret_id);
    if grant.on_change() == OnChange::Unspecified {
        // The file has no on-change setting for this grant. If the old grant had one, the user has deleted it, so ask
        // for the default (`Auto`) explicitly. Leaving it unspecified would keep the old setting.
        grant.on_change = match old.on_change() {
            OnChange::Unspecified => OnChange::Unspecified.into(),
            _ => OnChange::Auto.into(),
        };
    }
    grant
}

/// Returns the old list if the new one has the same items in any order. Otherwise returns the new list.
fn keep_old_order<T: PartialEq + Clone>(new: Vec<T>, old: &[T]) -> Vec<T> {
    let has_same_items = new.len() == old.len() && old.iter().all(|item| new.contains(item));
    if has_same_items { old.to_vec() } else { new }
}

#[cfg(test)]
#[path = "edit_service_tests.rs"]
mod tests;
