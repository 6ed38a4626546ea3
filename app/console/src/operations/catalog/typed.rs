//! Finds the form for a typed command that omits arguments, such as `secret rotate db`. The parser would refuse such
//! a line, or give it defaults that the user has not seen.

use wardroom_api::Word;
use wardroom_api::v1::Role;

use super::monitoring::{alerts, backups};
use super::secrets::OldValue;
use super::{
    cluster, fault, from_files, grant_secret, leak, nodes, operators, policy, revoke, rollback, secrets, services,
    sources, unconfirmed_copies,
};
use crate::operations::selected::Targets;
use crate::operations::{Origin, Subject};
use crate::operations::{Page, PageError, Selected, lookup};

/// The page of a typed command: its form, or else the line itself for correction.
pub fn page(words: &[String], selected: &Selected<'_>) -> Result<Page, PageError> {
    let line: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut page = match form(&line, selected)? {
        Some(page) => page,
        None => Page::of_typed(&shlex::try_join(line).unwrap_or_default()).titled(words.join(" ")),
    };
    page.origin = Some(Origin::Typed(words.to_vec()));
    page.subjects = Subject::named(words, selected.view);
    Ok(page)
}

/// The page with a field for each omitted argument. `None` if the line has no form, and is parsed as it is.
pub fn form(line: &[&str], selected: &Selected<'_>) -> Result<Option<Page>, PageError> {
    let view = selected.view;
    let secret =
        |name: &str| selected.secret.filter(|it| it.name == name).map_or_else(|| lookup::secret(view, name), Ok);
    let secret_name = |name: &str| secret(name).map(|secret| Targets::one(secret.name.as_str()));
    let service = |name: &str| lookup::service(view, name).map(Targets::one);
    let node = |name: &str| lookup::node(view, name).map(Targets::one);
    Ok(Some(match *line {
        ["secret", "create"] => secrets::create_page(view, ""),
        ["secret", "create", name] => secrets::create_page(view, name),
        ["secret", "rotate", name] => {
            secrets::rotate_page(view, &Targets::one(secret(name)?), OldValue::ByKindOfSecret)
        }
        ["secret", "rotate", "--erase-old", name] | ["secret", "rotate", name, "--erase-old"] => {
            secrets::rotate_page(view, &Targets::one(secret(name)?), OldValue::Erased)
        }
        ["secret", "revoke", name] if selected.marked.is_some() => revoke::all_versions_page(view, &secret_name(name)?),
        ["secret", "revoke", reference] => {
            let (name, version) = reference.split_once('@').unwrap_or((reference, "0"));
            let Ok(version) = version.parse() else { return Ok(None) };
            let secret = secret(name)?;
            if revoke::is_gone(view, secret, version) {
                return Ok(None);
            }
            revoke::version_page(view, secret, version)
        }
        ["secret", "rollback", name] => rollback::page(view, secret(name)?, None)?,
        ["secret", "update", name] => policy::page(view, secret(name)?),
        ["scan"] => leak::find_page(),
        ["config", "create"] => from_files::config_page(),
        ["env", "import"] => from_files::environment_page(),
        ["stack", "deploy"] => from_files::stack_page(""),
        ["stack", "deploy", name] if !name.starts_with('-') => from_files::stack_page(name),
        ["source", "add"] => sources::add_page(view, ""),
        ["source", "add", name] | ["source", "add", "--replace", name, _] if !name.starts_with('-') => {
            sources::add_page(view, name)
        }
        ["source", "import", name] if !name.contains(':') => sources::import_page(name),
        ["operator", "add"] => operators::add_page(view, ""),
        ["operator", "add", name] if !name.starts_with('-') => operators::add_page(view, name),
        ["operator", "renew", name] if !name.starts_with('-') => {
            operators::renew_page(lookup::operator(view, name)?, selected.now_ms)?
        }
        ["team", "create"] => operators::team_page(None),
        ["backup", "verify"] => backups::verify_page(view, selected.backup, selected.is_read_only),
        ["backup", "export"] => backups::export_page(view, selected.backup),
        ["backup", "schedule"] => backups::schedule_page(view),
        ["alert", "add"] => alerts::add_page(),
        ["alert", "mute", name] => alerts::mute_page(name),
        ["alert", "update"] => alerts::settings_page(view),
        ["secret", "prune", name] => revoke::prune_page(&secret_name(name)?),
        ["secret", "write-off", name] if !name.contains('@') && !name.starts_with('-') => {
            unconfirmed_copies::write_off_page(view, &Targets::one(name))?
        }
        ["service", "create"] => services::create_page(view),
        ["service", "scale", size] => match size.split_once('=') {
            Some((name, replicas)) => {
                let Ok(replicas) = replicas.parse() else { return Ok(None) };
                services::scale_page(&service(name)?, Some(replicas))
            }
            None => services::scale_page(&service(size)?, None),
        },
        ["service", "update", "--secret-add"] => grant_secret::page(selected)?,
        ["node", "update", "--label-add"] => nodes::labels_page(selected.node()?),
        ["node", "update", name] => nodes::availability_page(&node(name)?),
        ["node", "rm", name] => nodes::remove_page(&node(name)?),
        ["swarm", "step-down"] => nodes::step_down_page(view, selected.manager),
        ["swarm", "join-token", "--rotate", role] => return Ok(Role::of_word(role).map(cluster::token_page)),

        ["backup", "create"] => cluster::backup_page(view, None),
        ["backup", "create", file] if !file.starts_with('-') => cluster::backup_page(view, Some(file)),
        ["demo", "fault"] => fault::page(view, selected.node),
        _ => return Ok(None),
    }))
}
