//! Decides whether a service in wardroom that syncs secrets into a Docker Swarm may use a given name there.

use std::collections::BTreeMap;

use wardroom_api::TAKE_OVER_LABEL;

use super::SyncedFile;
use crate::names::{CONFIG_PREFIX, SECRET_LABEL, display_name};
use crate::owner::Owner;
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::VersionedSecret;
use crate::{audit_log, lost_copies};

/// The maximum length of a synced secret's name. Docker allows 64 characters, and the rest is reserved for a version
/// suffix such as `_v12`.
const NAME_MAX: usize = 57;

/// The names whose values in the Swarm the operator has allowed to replace, unless another service syncs them.
pub enum TakeOver {
    None,
    Only(Vec<String>),
    All,
}

impl TakeOver {
    pub fn new(is_requested: bool, service_labels: &BTreeMap<String, String>) -> Self {
        match service_labels.get(TAKE_OVER_LABEL) {
            _ if !is_requested => Self::None,
            Some(names) => Self::Only(names.split(',').map(str::to_owned).collect()),
            None => Self::All,
        }
    }

    pub(super) fn allows(&self, name: &str) -> bool {
        match self {
            Self::None => false,
            Self::Only(names) => names.iter().any(|allowed| allowed == display_name(name)),
            Self::All => true,
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "Docker does not accept the name '{}': a name can contain letters, digits, '.', '_' and '-', must start and \
         end with a letter or digit, and is limited to {NAME_MAX} characters before the version number; choose another \
         name with target=NAME",
        .0.escape_default()
    )]
    Name(String),
    #[error("the name {name} is already used in the Docker Swarm by {other}; choose another name with target=NAME")]
    NameTaken { name: String, other: String },
    #[error(
        "the driver {driver} provides the value of {name} in the Docker Swarm; choose another name with target=NAME"
    )]
    Driver { name: String, driver: String },
    #[error(
        "{name} already exists in the Docker Swarm; `wardroom service update --take-over {service}` replaces its \
         value with wardroom's for all services that use it; to keep the value, import it before you take over, with \
         `wardroom context import CONTEXT --read-values` (which skips names that wardroom already has); to stop \
         syncing it, run `wardroom service update --{noun}-rm {secret_id} {service}`"
    )]
    Exists { noun: &'static str, name: String, secret_id: String, service: String },
    #[error(
        "Docker's value of {0} is not the one that was imported, and a take-over would delete it; run `wardroom \
         context import CONTEXT --read-values` again, or replace it with `wardroom secret rotate {0}`"
    )]
    ChangedSinceImport(String),
    #[error("{}", .owner.refusal(.name))]
    Owned { name: String, owner: Owner },
}

/// Checks that `owner`, the service in wardroom that syncs `file`, may write it into the Swarm. `existing` is the
/// secret that Docker already stores under the file's name, if any. `may_take_over` allows overwriting that secret if
/// no service syncs it yet.
pub(super) fn check(
    docker: &EngineObjects,
    existing: Option<&VersionedSecret>,
    file: &SyncedFile,
    owner: &Owner,
    may_take_over: bool,
) -> Result<(), Refusal> {
    let name = display_name(&file.name);
    let is_config = file.name.starts_with(CONFIG_PREFIX);
    check_name(docker, name, is_config)?;

    let Some(existing) = existing else { return Ok(()) };
    if let Some(version) = existing.stored_versions().find(|version| version.has_driver()) {
        return Err(Refusal::Driver { name: name.to_owned(), driver: version.docker.spec.driver.name.clone() });
    }
    match existing.owner() {
        Some(other) if other != *owner => Err(Refusal::Owned { name: file.name.clone(), owner: other }),
        None if !may_take_over => {
            let noun = if is_config { "config" } else { "secret" };
            let secret_id = file.values.first().map_or_default(|value| value.secret_id.clone());
            Err(Refusal::Exists { noun, name: name.to_owned(), secret_id, service: owner.service.clone() })
        }
        // The secret is this service's own, or it has no owner and may be taken over.
        Some(_) | None => Ok(()),
    }
}

/// Checks that Docker accepts `name`, and that neither wardroom's own records nor a different secret use it.
fn check_name(docker: &EngineObjects, name: &str, is_config: bool) -> Result<(), Refusal> {
    if !is_valid_name(name) {
        return Err(Refusal::Name(name.to_owned()));
    }
    if is_config && [audit_log::NAME, lost_copies::NAME].contains(&name) {
        return Err(Refusal::NameTaken { name: name.to_owned(), other: "wardroom's own records".to_owned() });
    }

    let objects = if is_config { &docker.configs } else { &docker.secrets };
    for object in objects {
        // Docker ignores the case of names.
        if object.is_removed() || !object.spec.name.eq_ignore_ascii_case(name) {
            continue;
        }
        // The object may be a version of another secret: `db_v2` is not a free name if it is a version of `db`.
        let secret_name = object.spec.labels.get(SECRET_LABEL).unwrap_or(&object.spec.name);
        if secret_name != name {
            return Err(Refusal::NameTaken { name: name.to_owned(), other: secret_name.clone() });
        }
    }
    Ok(())
}

fn is_valid_name(name: &str) -> bool {
    name.len() <= NAME_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.ends_with(|last: char| last.is_ascii_alphanumeric())
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "._-".contains(character))
}
