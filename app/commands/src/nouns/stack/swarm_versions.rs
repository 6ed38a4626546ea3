//! Chooses which version of each secret and config a deployment on a Docker Swarm should use.
//!
//! On a Docker Swarm, each version is a separate Docker secret with its own name. Docker's client only knows the name
//! in the compose file, so on its own it would switch the services back to the first version.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::CONFIG;
use wardroom_api::v1::{self, Kind, VersionState};
use wardroom_docker::{display_name, version_labels};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::{Stack, StackSecret, Version};

use super::StepAction;
use super::StepRow;
use super::compare::{self, Comparison, noun, subject};
use super::steps::is_used;
use super::swarm_restarts;
use crate::session::Session;

/// For each secret or config in the compose files that needs it, the version that Docker's client must use instead of
/// the one named there. The key is the section and the entry, such as `("secrets", "db")`.
pub type Versions = BTreeMap<(&'static str, String), Version>;

/// What the deployment does with all secrets and configs of the compose files.
#[derive(Default)]
pub struct Choices {
    pub versions: Versions,
    /// A row of the plan for each choice.
    pub steps: Vec<StepRow>,
    pub outages: BTreeSet<String>,
    /// The secrets whose files have caught up with a rotation, each with the number of that version.
    pub caught_up: Vec<(String, u32)>,
    /// The running services that get a new value, by id, each with its update status from before the deployment.
    pub rotated_services: BTreeMap<String, Option<v1::UpdateStatus>>,
}

/// What the deployment does with one secret or config of the compose files.
struct Choice {
    action: StepAction,
    detail: String,
    /// The version to use instead of the name in the compose file. `None` if Docker's client can use that name as it
    /// is.
    version: Option<Version>,
}

impl Choice {
    fn docker_name<'a>(&'a self, definition: &'a StackSecret) -> &'a str {
        self.version.as_ref().map_or(display_name(&definition.name), |version| &version.name)
    }
}

/// Chooses the version to deploy for each of the stack's secrets and configs.
pub async fn choose(stack: &Stack, values: &[Option<v1::Value>], session: &mut Session) -> Result<Choices, Report> {
    let existing_secrets = session.secrets().await?;
    let view = session.view(&[Kind::Service, Kind::Task]).await?;
    let mut choices = Choices::default();
    let mut new_names = Vec::new();
    for (definition, value) in stack.secrets.iter().zip(values) {
        let is_used = is_used(stack, &definition.name);
        let existing = existing_secrets.iter().find(|secret| secret.name == definition.name);
        let mut choice = match (value, existing) {
            // A secret without a value is external.
            (None, _) if !is_used => continue,
            (None, _) => choose_external(definition, stack, &existing_secrets, &mut |text| session.output.note(text))?,
            (Some(value), Some(secret)) => {
                let comparison = compare::compare(secret, Some(value), is_used, session).await?;
                // Docker's client records the deployed version by replacing its labels, but under only one name.
                let names = secret.versions.iter().filter(|version| version.number == secret.current).count();
                if matches!(comparison, Comparison::Current) && names > 1 {
                    choices.caught_up.push((secret.name.clone(), secret.current));
                }
                choose_by_value(secret, comparison)
            }
            (Some(_), None) => {
                new_names.push(definition.name.as_str());
                Choice { action: StepAction::Create, detail: String::new(), version: None }
            }
        };
        if let Some((secret, _)) = find_secret_or_version(&existing_secrets, &definition.name) {
            let users = swarm_restarts::users(&view, stack, secret);
            if let Some(name) = swarm_restarts::name_in_use(secret, choice.docker_name(definition), &users) {
                choice.version = Some(Version { name: name.to_owned(), labels: None });
            }
            let name = choice.docker_name(definition).to_owned();
            for user in users.iter().filter(|user| !user.has(&name)) {
                if let Some(outage) = user.outage_warning(stack) {
                    choice.detail = format!("{}; {outage}", choice.detail);
                    choices.outages.insert(outage);
                }
                if matches!(choice.action, StepAction::Rotate) {
                    choices.rotated_services.insert(user.service.id.clone(), user.service.update_status.clone());
                }
            }
        }
        choices.steps.push(StepRow {
            action: choice.action,
            subject: subject(&definition.name),
            detail: choice.detail,
        });
        if let Some(version) = choice.version {
            let section = if definition.name.starts_with(CONFIG) { "configs" } else { "secrets" };
            choices.versions.insert((section, definition.key.clone()), version);
        }
    }
    compare::check_recreated_secrets(&new_names, &compare::owner_label(stack), session).await?;
    Ok(choices)
}

/// Chooses the version to deploy for an external secret, which is one that the stack uses but doesn't define.
///
/// We choose the current version, even if the compose file names an older one. The exception is a stack that uses the
/// current version as well. It presumably wants both, for example to verify older signatures. If we replace the named
/// version, we call `note` with a message for the user. Fails if the named version or the whole secret is revoked.
fn choose_external(
    definition: &StackSecret,
    stack: &Stack,
    existing_secrets: &[v1::Secret],
    note: &mut dyn FnMut(&str),
) -> Result<Choice, Report> {
    let subject = subject(&definition.name);
    let name = display_name(&definition.name);
    let Some((secret, version)) = find_secret_or_version(existing_secrets, &definition.name) else {
        return Err(Report::usage(format!("{}: {} not found: {name}", definition.location, noun(&definition.name)))
            .hint("nothing was changed; it is external, so create it before you deploy the stack"));
    };

    let secret_name = display_name(&secret.name);
    let is_secret_revoked = secret.current == 0;
    let mut version = match version {
        Some(version) if version.state() != VersionState::Revoked => version,
        // The file names a revoked version, or a secret that has no current version.
        Some(_) | None => {
            let hint = if is_secret_revoked {
                format!("give it a new value with `wardroom {} rotate {secret_name} FILE`", noun(&secret.name))
            } else {
                format!("set `name: {secret_name}` to use the current version")
            };
            return Err(Report::new(Exit::Conflict, format!("{subject} is revoked"))
                .hint(format!("nothing was changed; {hint}, then deploy again")));
        }
    };
    if is_secret_revoked {
        let report = Report::new(Exit::Conflict, format!("the newest version of {secret_name} is revoked"));
        return Err(report.hint(format!(
            "nothing was changed; give it a new value with `wardroom {} rotate {secret_name} FILE`",
            noun(&secret.name)
        )));
    }

    if let Some(current) = secret.current_version()
        && current.number != version.number
        && !uses_current_version(stack, secret, current)
    {
        note(&format!(
            "{subject} was replaced, so the stack uses {}; set `name: {secret_name}` to use the current version",
            current.name
        ));
        version = current;
    }
    // Docker's client needs an override only if the file has another name. No labels means that the version exists.
    let is_named_in_file = version.name == name;
    Ok(Choice {
        action: StepAction::Keep,
        detail: format!("version {}", version.number),
        version: (!is_named_in_file).then(|| Version { name: version.name.clone(), labels: None }),
    })
}

/// Looks up `name`, which may be the name of a secret or of one of its versions. Returns the secret together with the
/// named version, or with its current version (if any) when `name` is the secret's own name.
fn find_secret_or_version<'a>(
    secrets: &'a [v1::Secret],
    name: &str,
) -> Option<(&'a v1::Secret, Option<&'a v1::Version>)> {
    if let Some(secret) = secrets.iter().find(|secret| secret.name == name) {
        return Some((secret, secret.current_version()));
    }
    let is_config = name.starts_with(CONFIG);
    for secret in secrets.iter().filter(|secret| secret.name.starts_with(CONFIG) == is_config) {
        if let Some(version) = secret.versions.iter().find(|version| version.name == display_name(name)) {
            return Some((secret, Some(version)));
        }
    }
    None
}

/// Whether a service of the stack uses the secret's `current` version. The compose file may refer to it by the secret's
/// name (`db`) or by the version's own name (`db_v2`).
fn uses_current_version(stack: &Stack, secret: &v1::Secret, current: &v1::Version) -> bool {
    stack.secrets.iter().any(|entry| {
        let names_current = entry.name == secret.name || display_name(&entry.name) == current.name;
        names_current && is_used(stack, &entry.name)
    })
}

/// Chooses which version of an existing secret to deploy: a new one if the stack's file has changed, and otherwise
/// the current one.
fn choose_by_value(secret: &v1::Secret, comparison: Comparison) -> Choice {
    let secret_name = display_name(&secret.name);
    let current_name = match secret.current_version() {
        Some(current) => current.name.as_str(),
        None => secret_name,
    };
    match comparison {
        Comparison::Current => Choice {
            action: StepAction::Keep,
            detail: "the value has not changed".to_owned(),
            version: labelled_version(secret_name, current_name, secret.current),
        },
        Comparison::FileOutdated(detail) => Choice {
            action: StepAction::Keep,
            detail,
            // Without labels, Docker's client uses the existing version and ignores the outdated value in the file.
            version: Some(Version { name: current_name.to_owned(), labels: None }),
        },
        Comparison::Changed(next) => {
            let version = labelled_version(secret_name, &next.version_name, next.version);
            Choice { action: StepAction::Rotate, detail: format!("becomes {}", next.version_name), version }
        }
    }
}

/// Returns the name (such as `db_v2`) and labels of the Docker secret that holds version `number` of a secret. Returns
/// `None` if that name is `secret_name`, which the compose file already uses.
fn labelled_version(secret_name: &str, version_name: &str, number: u32) -> Option<Version> {
    (version_name != secret_name)
        .then(|| Version { name: version_name.to_owned(), labels: Some(version_labels(secret_name, number)) })
}

#[cfg(test)]
mod tests {
    use VersionState::{Current, Revoked, Superseded};

    use super::*;
    use wardroom_spec::compose::{Origin, Problems, parse_file};
    use wardroom_view::testing;

    fn secret(states: &[(u32, VersionState)]) -> v1::Secret {
        let version = |&(number, state): &(u32, VersionState)| v1::Version {
            name: if number == 1 { "db".to_owned() } else { format!("db_v{number}") },
            ..testing::version(number, state)
        };
        let current = states.iter().find(|(_, state)| *state == Current).map_or(0, |(number, _)| *number);
        v1::Secret { name: "db".into(), current, versions: states.iter().map(version).collect(), ..Default::default() }
    }

    #[test]
    fn an_external_name_means_the_current_version_and_never_a_revoked_one() {
        let place = parse_file("c.yml", b"a: b", &mut Problems::default()).expect("valid YAML").location;
        for (name, states, expected, notes) in [
            ("db", &[(1, Current)][..], Ok(None), 0),
            ("db", &[(1, Superseded), (2, Current)], Ok(Some("db_v2")), 0),
            ("db", &[(2, Current)], Ok(Some("db_v2")), 0),
            ("db", &[(1, Superseded), (2, Revoked)], Err(Exit::Conflict), 0),
            ("db_v2", &[(2, Superseded), (3, Current)], Ok(Some("db_v3")), 1),
            ("db_v2", &[(2, Revoked), (3, Current)], Err(Exit::Conflict), 0),
            ("config/db", &[(1, Current)], Err(Exit::Usage), 0),
        ] {
            let definition = StackSecret {
                key: "key".into(),
                name: name.into(),
                location: place.clone(),
                origin: Origin::External,
                labels: BTreeMap::new(),
                template_driver: String::new(),
            };
            let mut noted = 0;
            let choice = choose_external(&definition, &Stack::default(), &[secret(states)], &mut |_| noted += 1);
            let chosen = choice.map(|choice| choice.version.map(|version| version.name)).map_err(|report| report.exit);
            assert_eq!((chosen, noted), (expected.map(|name| name.map(str::to_owned)), notes), "{name} {states:?}");
        }
    }
}
