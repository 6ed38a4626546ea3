//! Decides whether a service may sync a secret or config of some name, before it writes that one.

use super::SyncedFile;
use crate::names::{CONFIG, REMOVED_LABEL, SECRET_LABEL, shown};
use crate::owner::Owner;
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::VersionedSecret;
use crate::{audit_log, lost_copies};

/// Docker allows 64 characters, and the names of later versions end in `_v` and a number.
const NAME_MAX: usize = 57;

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
        "{name} already exists in the Docker Swarm; to keep its value, remove the grant with `wardroom service update \
         --{noun}-rm {secret_id} {service}`; to replace its value for all services that use it, run `wardroom service \
         update --take-over {service}`"
    )]
    Exists { noun: &'static str, name: String, secret_id: String, service: String },
    #[error("{}", .owner.refusal(.name))]
    Owned { name: String, owner: Owner },
}

/// `secret` is what Docker stores under the file's name.
pub(super) fn check(
    docker: &EngineObjects,
    secret: Option<&VersionedSecret>,
    file: &SyncedFile,
    owner: &Owner,
    takes_over: bool,
) -> Result<(), Refusal> {
    let name = file.name.as_str();
    let plain = shown(name);
    if !is_valid(plain) {
        return Err(Refusal::Name(plain.to_owned()));
    }
    let taken = |other: &str| Err(Refusal::NameTaken { name: plain.to_owned(), other: other.to_owned() });
    let is_config = name.starts_with(CONFIG);
    if is_config && [audit_log::NAME, lost_copies::NAME].contains(&plain) {
        return taken("wardroom's own records");
    }
    // Docker ignores the case of names.
    let objects = if is_config { &docker.configs } else { &docker.secrets };
    let stored = objects.iter().filter(|object| !object.spec.labels.contains_key(REMOVED_LABEL));
    for object in stored.filter(|object| object.spec.name.eq_ignore_ascii_case(plain)) {
        let secret = object.spec.labels.get(SECRET_LABEL).unwrap_or(&object.spec.name);
        if secret != plain {
            return taken(secret);
        }
    }
    let Some(secret) = secret else { return Ok(()) };
    if let Some(driver) =
        secret.stored_versions().map(|version| &version.docker.spec.driver.name).find(|it| !it.is_empty())
    {
        return Err(Refusal::Driver { name: plain.to_owned(), driver: driver.clone() });
    }
    match secret.owner() {
        Some(other) if other != *owner => Err(Refusal::Owned { name: name.to_owned(), owner: other }),
        None if !takes_over => {
            let noun = if is_config { "config" } else { "secret" };
            let secret_id = file.values.first().map(|value| value.secret_id.clone()).unwrap_or_default();
            Err(Refusal::Exists { noun, name: plain.to_owned(), secret_id, service: owner.service.clone() })
        }
        _ => Ok(()),
    }
}

fn is_valid(name: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric();
    name.len() <= NAME_MAX
        && name.starts_with(is_plain)
        && name.ends_with(is_plain)
        && name.chars().all(|letter| is_plain(letter) || "._-".contains(letter))
}
