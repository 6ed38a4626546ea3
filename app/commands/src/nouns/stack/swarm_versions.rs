//! Chooses the version of each secret and config for a deployment on a Docker Swarm. Docker's client knows only fixed
//! names, and would go back to the first version.

use std::collections::BTreeMap;

use wardroom_api::CONFIG;
use wardroom_api::v1::{self, VersionState};
use wardroom_docker::{labels_of, shown};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::{Stack, StackSecret, Version};

use super::StepAction;
use super::StepRow;
use super::compare::{self, Comparison, noun, subject};
use super::steps::is_used;
use crate::session::Session;

/// The entries of the files that get another name, by their section and key.
pub type Versions = BTreeMap<(&'static str, String), Version>;

/// What happens to one entry of the files.
struct Choice {
    action: StepAction,
    detail: String,
    /// `None` if Docker's client may use the entry as it is written.
    version: Option<Version>,
}

pub async fn choose(
    stack: &Stack,
    values: &[Option<v1::Value>],
    session: &mut Session,
) -> Result<(Versions, Vec<StepRow>), Report> {
    let present = session.secrets().await?;
    let mut versions = Versions::new();
    let mut steps = Vec::new();
    let mut new_names = Vec::new();
    for (wanted, value) in stack.secrets.iter().zip(values) {
        let is_used = is_used(stack, &wanted.name);
        let choice = match (value, present.iter().find(|secret| secret.name == wanted.name)) {
            (None, _) if !is_used => continue,
            (None, _) => external(wanted, stack, &present, &mut |text| session.output.note(text))?,
            (Some(value), Some(secret)) => with_value(secret, value, is_used, session).await?,
            (Some(_), None) => {
                new_names.push(wanted.name.as_str());
                Choice { action: StepAction::Create, detail: String::new(), version: None }
            }
        };
        steps.push(StepRow { action: choice.action, subject: subject(&wanted.name), detail: choice.detail });
        let section = if wanted.name.starts_with(CONFIG) { "configs" } else { "secrets" };
        versions.extend(choice.version.map(|version| ((section, wanted.key.clone()), version)));
    }
    compare::note_removed(&new_names, session).await?;
    Ok((versions, steps))
}

/// The name of a secret means its current version. So does that of a version, unless the stack names the current one
/// too, as for checking older signatures.
fn external(
    wanted: &StackSecret,
    stack: &Stack,
    present: &[v1::Secret],
    note: &mut dyn FnMut(&str),
) -> Result<Choice, Report> {
    let subject = subject(&wanted.name);
    let name = shown(&wanted.name);
    let same_kind = || present.iter().filter(|secret| noun(&secret.name) == noun(&wanted.name));
    let by_secret = same_kind().find(|secret| secret.name == wanted.name).map(|it| (it, it.current_version()));
    let by_version =
        || same_kind().find_map(|secret| Some((secret, Some(secret.versions.iter().find(|it| it.name == name)?))));
    let Some((secret, version)) = by_secret.or_else(by_version) else {
        return Err(Report::usage(format!("{}: {} not found: {name}", wanted.place, noun(&wanted.name)))
            .hint("nothing was changed; it is external, so create it before you deploy the stack"));
    };
    let whole = shown(&secret.name);
    let Some(mut version) = version.filter(|version| version.state() != VersionState::Revoked) else {
        let hint = match secret.current {
            0 => format!("give it a new value with `wardroom {} rotate {whole} FILE`", noun(&secret.name)),
            _ => format!("set `name: {whole}` to use the current version"),
        };
        return Err(Report::new(Exit::Conflict, format!("{subject} is revoked"))
            .hint(format!("nothing was changed; {hint}, then deploy again")));
    };
    if secret.current == 0 {
        return Err(Report::new(Exit::Conflict, format!("the newest version of {whole} is revoked")).hint(format!(
            "nothing was changed; give it a new value with `wardroom {} rotate {whole} FILE`",
            noun(&secret.name)
        )));
    }
    if let Some(current) = secret.current_version().filter(|current| current.number != version.number) {
        let names_current = |other: &StackSecret| other.name == secret.name || shown(&other.name) == current.name;
        if !stack.secrets.iter().any(|other| names_current(other) && is_used(stack, &other.name)) {
            note(&format!(
                "{subject} was replaced, so the stack uses {}; set `name: {whole}` to use the current version",
                current.name
            ));
            version = current;
        }
    }
    Ok(Choice {
        action: StepAction::Keep,
        detail: format!("version {} ({})", version.number, version.name),
        version: (version.name != name).then(|| Version { name: version.name.clone(), labels: None }),
    })
}

/// A changed value gets the name of the next version.
async fn with_value(
    secret: &v1::Secret,
    value: &v1::Value,
    is_used: bool,
    session: &mut Session,
) -> Result<Choice, Report> {
    let plain = shown(&secret.name);
    let from_file = |name: &str, number| {
        (name != plain).then(|| Version { name: name.to_owned(), labels: Some(labels_of(plain, number)) })
    };
    let current = secret.current_version().map_or(plain, |current| current.name.as_str());
    Ok(match compare::compare(secret, Some(value), is_used, session).await? {
        Comparison::Current => Choice {
            action: StepAction::Keep,
            detail: "the value has not changed".to_owned(),
            version: from_file(current, secret.current),
        },
        Comparison::Replaced(detail) => Choice {
            action: StepAction::Keep,
            detail,
            version: Some(Version { name: current.to_owned(), labels: None }),
        },
        Comparison::Changed(next) => Choice {
            action: StepAction::Rotate,
            detail: format!("becomes {}", next.version_name),
            version: from_file(&next.version_name, next.version),
        },
    })
}

#[cfg(test)]
mod tests {
    use VersionState::{Current, Revoked, Superseded};

    use super::*;
    use wardroom_spec::compose::{Origin, Problems, read};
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
        let place = read("c.yml", b"a: b", &mut Problems::default()).expect("valid YAML").place;
        for (name, states, expected, notes) in [
            ("db", &[(1, Current)][..], Ok(None), 0),
            ("db", &[(1, Superseded), (2, Current)], Ok(Some("db_v2")), 0),
            ("db", &[(2, Current)], Ok(Some("db_v2")), 0),
            ("db", &[(1, Superseded), (2, Revoked)], Err(Exit::Conflict), 0),
            ("db_v2", &[(2, Superseded), (3, Current)], Ok(Some("db_v3")), 1),
            ("db_v2", &[(2, Revoked), (3, Current)], Err(Exit::Conflict), 0),
            ("config/db", &[(1, Current)], Err(Exit::Usage), 0),
        ] {
            let wanted = StackSecret {
                key: "key".into(),
                name: name.into(),
                place: place.clone(),
                origin: Origin::External,
                labels: BTreeMap::new(),
                template_driver: String::new(),
            };
            let mut noted = 0;
            let choice = external(&wanted, &Stack::default(), &[secret(states)], &mut |_| noted += 1);
            let chosen = choice.map(|it| it.version.map(|version| version.name)).map_err(|report| report.exit);
            assert_eq!((chosen, noted), (expected.map(|it| it.map(str::to_owned)), notes), "{name} {states:?}");
        }
    }
}
