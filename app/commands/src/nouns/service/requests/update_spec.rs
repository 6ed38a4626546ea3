//! Applies the options of `service update` to a spec. Removals come before additions, so that one command can replace
//! an element of a list.

use wardroom_api::v1::{self, Executor};
use wardroom_api::{Labeled, TAKE_OVER_LABEL};
use wardroom_report::Report;

use super::parse_options::{self, container_only_error};
use crate::nouns::service::update::ServiceUpdate;

/// The changed spec, and a note for each element that could not be removed because it did not exist.
#[derive(Debug)]
pub struct UpdatedSpec {
    pub spec: v1::ServiceSpec,
    pub notes: Vec<String>,
}

/// Applies the options of `service update` to a copy of the spec `before`. The caller has looked up the secrets named
/// by `--secret-rm`, and passes them in `removed`, in the same order as the options. `revoked` are the
/// service's revoked grants.
pub fn apply_update(
    update: &ServiceUpdate,
    before: &v1::ServiceSpec,
    removed: &[v1::Secret],
    revoked: &[v1::Grant],
) -> Result<UpdatedSpec, Report> {
    let changes = &update.changes;
    let mut spec = before.clone();
    for (reference, secret) in changes.secret_rm.iter().zip(removed) {
        remove_grants(&mut spec, reference, secret)?;
    }
    let run = spec.run.get_or_insert_default();
    if let Some(image) = &changes.image.image {
        if run.executor() != Executor::Container {
            return Err(container_only_error("--image"));
        }
        run.image.clone_from(image);
    }
    parse_options::set_reload_hook(&changes.reload, run)?;

    if let Some(text) = &changes.args {
        run.command = parse_options::split_arguments("--args", text)?;
        check_command(run)?;
    }
    // `force` is a counter. Raising it changes the spec, which makes the managers replace the tasks.
    run.force = run.force.saturating_add(update.force.into());
    let mut notes = changes.settings.notes.clone();
    // A host's program must still be able to open a file whose secret is swapped for another.
    let swapped = before.grants.iter().filter(|_| before.executor() == Executor::Files);
    let former: Vec<v1::Grant> = swapped.chain(revoked).cloned().collect();
    notes.extend(parse_options::apply(&changes.settings.given, &former, &mut spec)?);
    set_take_over(changes.take_over, before, &mut spec);
    Ok(UpdatedSpec { spec, notes })
}

/// Makes `--take-over` apply to the names that this command adds or, if it adds none, to all names of the service.
fn set_take_over(option: Option<bool>, before: &v1::ServiceSpec, spec: &mut v1::ServiceSpec) {
    let added: Vec<&str> =
        spec.grants.iter().filter(|grant| !before.grants.contains(grant)).map(|grant| grant.target.as_str()).collect();
    if option.is_none() && added.is_empty() {
        return;
    }
    let run = spec.run.get_or_insert_default();
    run.take_over = option.unwrap_or(false);
    // This tells the managers that the option was given again.
    run.force = run.force.saturating_add(run.take_over.into());
    if run.take_over && !added.is_empty() {
        spec.labels.insert(TAKE_OVER_LABEL.to_owned(), added.join(","));
    } else {
        spec.labels.remove(TAKE_OVER_LABEL);
    }
}

/// Takes a secret away from the service. If `reference` is the name of one version, such as `db_v2`, only the grants
/// that are pinned to that version are removed. Fails if nothing was removed.
fn remove_grants(spec: &mut v1::ServiceSpec, reference: &str, secret: &v1::Secret) -> Result<(), Report> {
    let names_secret = secret.name.eq_ignore_ascii_case(reference) || secret.id.starts_with(reference);
    let old_length = spec.grants.len();
    if !names_secret
        && let Some(version) = secret.versions.iter().find(|version| version.name.eq_ignore_ascii_case(reference))
    {
        spec.grants.retain(|grant| !(grant.secret_id == secret.id && grant.pinned == version.number));
    } else {
        spec.grants.retain(|grant| grant.secret_id != secret.id);
    }

    if spec.grants.len() == old_length {
        let name = &spec.name;
        return Err(Report::usage(format!("secret {reference} is not granted to service {name}"))
            .hint(format!("`wardroom service inspect --pretty {name}` lists its secrets")));
    }
    Ok(())
}

/// Checks the command that `--args` has just set. A process needs a command that is not empty, and the `files` and
/// `swarm` executors don't accept `--args` at all.
fn check_command(run: &v1::RunSpec) -> Result<(), Report> {
    match run.executor() {
        executor @ (Executor::Files | Executor::Swarm) => {
            Err(Report::usage(format!("the {} executor does not run a command", executor.label()))
                .hint("remove --args"))
        }
        Executor::Process | Executor::Unspecified if run.command.is_empty() => {
            Err(Report::usage("a process requires a command").hint("use --args 'PROGRAM ARGUMENT...'"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
#[path = "update_spec_tests.rs"]
mod tests;
