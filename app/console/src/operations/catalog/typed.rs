//! Opens a form when the user types an incomplete command after `:`, such as `secret rotate db` without a value. Run as
//! it is, such a command would fail, or use defaults that the user has not seen.

use wardroom_api::v1::{Role, Secret};
use wardroom_api::{Labeled, VersionScope};

use super::monitoring::{alerts, backups};
use super::secrets::EraseDefault;
use super::{
    NO_NAME, cluster, fault, from_files, grant_secret, leak, nodes, operators, policy, revoke, rollback, secrets,
    services, sources, unconfirmed_copies,
};
use crate::operations::selected::Targets;
use crate::operations::{LookupError, Page, PageError, Selected, lookup};
use crate::operations::{Origin, Subject};

/// Builds the page for a typed command. If the command has no form, the page shows the line itself for correction.
pub fn page(typed_args: &[String], selected: &Selected<'_>) -> Result<Page, PageError> {
    let line: Vec<&str> = typed_args.iter().map(String::as_str).collect();
    let mut page = match form(&line, selected)? {
        Some(page) => page,
        None => Page::from_typed_command(&shlex::try_join(line).unwrap_or_default()).titled(typed_args.join(" ")),
    };
    page.origin = Some(Origin::Typed(typed_args.to_vec()));
    page.subjects = Subject::from_command_line(typed_args, selected.view);
    Ok(page)
}

/// Finds a secret by name or id. The selected secret takes precedence if it has that name.
fn find_secret<'a>(selected: &Selected<'a>, name: &str) -> Result<&'a Secret, LookupError> {
    match selected.secret {
        Some(secret) if secret.name == name => Ok(secret),
        _ => lookup::secret(selected.view, name),
    }
}

/// Returns the page whose form asks for the arguments that the typed `line` omits. Returns `None` if there is no such
/// form, and the line should be run as it is.
pub fn form(line: &[&str], selected: &Selected<'_>) -> Result<Option<Page>, PageError> {
    let view = selected.view;
    Ok(Some(match *line {
        ["secret", "create"] => secrets::create_page(view, NO_NAME),
        ["secret", "create", name] => secrets::create_page(view, name),
        ["secret", "rotate", name] => {
            secrets::rotate_page(&Targets::one(find_secret(selected, name)?), EraseDefault::OnIfReplaceable)
        }
        ["secret", "rotate", "--erase-old", name] | ["secret", "rotate", name, "--erase-old"] => {
            secrets::rotate_page(&Targets::one(find_secret(selected, name)?), EraseDefault::On)
        }
        // As with the key for revoking, the page offers no choice of versions while rows are marked.
        ["secret", "revoke", name] if selected.marked.is_some() => {
            revoke::all_versions_page(view, &Targets::one(find_secret(selected, name)?.name.as_str()))
        }
        ["secret", "revoke", reference] => {
            let (name, version) = reference.split_once('@').unwrap_or((reference, "0"));
            let Ok(number) = version.parse::<u32>() else { return Ok(None) };
            // As on the command line, version 0 means the whole secret.
            let version = VersionScope::from_proto(number).number();
            let secret = find_secret(selected, name)?;
            if version.is_some_and(|number| revoke::is_version_gone(view, secret, number)) {
                return Ok(None);
            }
            revoke::version_page(view, secret, version)
        }
        ["secret", "rollback", name] => rollback::page(view, find_secret(selected, name)?, None)?,
        ["secret", "update", name] => policy::page(view, find_secret(selected, name)?),
        ["scan"] => leak::find_page(),
        ["config", "create"] => from_files::config_page(),
        ["env", "import"] => from_files::environment_page(),
        ["stack", "deploy"] => from_files::stack_page(NO_NAME),
        ["stack", "deploy", name] if !name.starts_with('-') => from_files::stack_page(name),
        ["source", "add"] => sources::add_page(view, NO_NAME),
        ["source", "add", name] | ["source", "add", "--replace", name, _] if !name.starts_with('-') => {
            sources::add_page(view, name)
        }
        ["source", "import", name] if !name.contains(':') => sources::import_page(name),
        ["operator", "add"] => operators::add_page(view, NO_NAME),
        ["operator", "add", name] if !name.starts_with('-') => operators::add_page(view, name),
        ["operator", "renew", name] if !name.starts_with('-') => {
            operators::renew_page(lookup::operator(view, name)?, selected.now_ms)?
        }
        ["team", "create"] => operators::create_team_page(),
        ["backup", "verify"] => backups::verify_page(view, selected.backup, selected.is_read_only),
        ["backup", "export"] => backups::export_page(view, selected.backup),
        ["backup", "schedule"] => backups::schedule_page(view),
        ["alert", "add"] => alerts::add_page(),
        ["alert", "mute", name] => alerts::mute_page(name),
        ["alert", "update"] => alerts::settings_page(view),
        ["secret", "prune", name] => revoke::prune_page(&Targets::one(find_secret(selected, name)?.name.as_str())),
        ["secret", "write-off", name] if !name.contains('@') && !name.starts_with('-') => {
            unconfirmed_copies::write_off_page(view, &Targets::one(name))?
        }
        ["service", "create"] => services::create_page(view),
        ["service", "scale", argument] => match argument.split_once('=') {
            Some((name, replicas)) => {
                let Ok(replicas) = replicas.parse() else { return Ok(None) };
                services::scale_page(&Targets::one(lookup::service(view, name)?), Some(replicas))
            }
            None => services::scale_page(&Targets::one(lookup::service(view, argument)?), None),
        },
        ["service", "update", "--secret-add"] => grant_secret::page(selected)?,
        ["node", "update", "--label-add"] => nodes::labels_page(selected.node()?),
        ["node", "update", name] => nodes::availability_page(&Targets::one(lookup::node(view, name)?)),
        ["node", "rm", name] => nodes::remove_page(&Targets::one(lookup::node(view, name)?)),
        ["swarm", "step-down"] => nodes::step_down_page(view, selected.manager),
        ["swarm", "join-token", "--rotate", role] => return Ok(Role::from_label(role).map(cluster::token_page)),
        ["backup", "create"] => cluster::backup_page(view, None),
        ["backup", "create", file] if !file.starts_with('-') => cluster::backup_page(view, Some(file)),
        ["demo", "fault"] => fault::page(view, selected.node),
        _ => return Ok(None),
    }))
}
