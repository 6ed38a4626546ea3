//! Adds a hint to the error of any command, if the cause is a missing or conflicting object, or swapped arguments.

use std::path::Path;

use wardroom_api::v1::{self, Kind};
use wardroom_api::{CONFIG, Condition, ObjectKind, Obstacle, SOURCE};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::compose::NAMESPACE_LABEL;
use wardroom_view::format::service_name;

use crate::advice::quoted;
use crate::nouns::config::Config;
use crate::nouns::env::Env;
use crate::nouns::grammar::Noun;
use crate::nouns::secret::Secret;
use crate::nouns::service::Service;
use crate::obstacle::{HintContext, next_step};
use crate::output::PlanRefusal;
use crate::session::{self, Pages, Session};

/// Returns the error of a command with a more specific hint, if one can be found.
pub async fn with_next_step(report: Report, command: &Noun, session: &Session) -> Report {
    // A timeout already has a hint, which says that the change may or may not have happened. That is more important
    // than any hint we could add, so we keep it.
    if report.quiet || report.exit == Exit::Timeout {
        return report;
    }
    let object_hint = match find_obstacle(&report.message, command) {
        Some(obstacle) => obstacle_hint(&obstacle, report.hint.is_some(), command, session).await,
        None => None,
    };
    match swapped_arguments_hint(command).or(object_hint) {
        Some(hint) => report.hint(sanitize(&hint)),
        None => report,
    }
}

/// Looks through an error message for the first line that says an object exists already, is missing or is in use. The
/// line may come from a manager or from one of our own plans.
fn find_obstacle(message: &str, command: &Noun) -> Option<Obstacle> {
    message.lines().find_map(|line| match Obstacle::parse(line) {
        Some(obstacle) => Some(obstacle),
        None => plan_obstacle(line, command),
    })
}

/// Parses a line of an error in which a plan says that a name is taken or an object is in use. The line does not say
/// what kind of object that is, so we take the kind from `command`.
fn plan_obstacle(line: &str, command: &Noun) -> Option<Obstacle> {
    let kind = match command {
        Noun::Secret(_) => ObjectKind::Secret,
        Noun::Config(_) => ObjectKind::Config,
        Noun::Service(_) => ObjectKind::Service,
        Noun::Source(_) => ObjectKind::Source,
        Noun::Team(_) => ObjectKind::Team,
        _ => return None,
    };
    let (name, condition) = match PlanRefusal::parse(line)? {
        PlanRefusal::NameTaken { name } => (name, Condition::Exists),
        PlanRefusal::InUse { name, services } => (name, used_by(services)),
        PlanRefusal::SourceInUse { secrets } => ("", used_by(secrets)),
    };
    Some(Obstacle { kind, name: name.to_owned(), condition })
}

/// Parses a comma-separated list of an object's users. A remark after a name, such as "and 3 more", is ignored.
fn used_by(list: &str) -> Condition {
    let names = list.split(", ").filter_map(|entry| entry.split(' ').next());
    Condition::UsedBy(names.map(str::to_owned).collect())
}

/// Returns the hint for an object that exists already, is missing or is in use. Returns `None` if the error already has
/// a better hint.
async fn obstacle_hint(obstacle: &Obstacle, has_hint: bool, command: &Noun, session: &Session) -> Option<String> {
    match obstacle.condition {
        Condition::Missing => missing_object_hint(obstacle, has_hint, command, session).await,
        Condition::Exists => Some(existing_object_hint(obstacle, command, session).await),
        _ => Some(next_step(obstacle, &HintContext::default())),
    }
}

/// Returns the hint for an object that was not found, or `None` if the error already has a better one.
async fn missing_object_hint(obstacle: &Obstacle, has_hint: bool, command: &Noun, session: &Session) -> Option<String> {
    let Obstacle { kind, name, .. } = obstacle;
    if let Some(hint) = version_reference_hint(name, command) {
        return Some(hint);
    }
    // If a read-only lookup finds the object, the user gave an id prefix that is too short for a change. The error's
    // own hint already explains that.
    if has_hint && is_found_for_reading(*kind, name, session).await {
        return None;
    }

    let names = object_names(*kind, session).await.unwrap_or_default();
    let namesake = find_namesake(*kind, name, session).await;
    if let Noun::Service(service_command) = command
        && let Some(actual_kind) = namesake
        && let Some(hint) = wrong_kind_hint(obstacle, actual_kind, service_command)
    {
        return Some(hint);
    }
    Some(next_step(obstacle, &HintContext { names, namesake, value: None }))
}

/// Returns the hint for a `service` command that was given the wrong kind of object, such as a config for `--secret`.
/// `actual_kind` is the kind that the object really has.
fn wrong_kind_hint(obstacle: &Obstacle, actual_kind: ObjectKind, command: &Service) -> Option<String> {
    let name = &obstacle.name;
    match (command, obstacle.kind, actual_kind) {
        (Service::Update(update), ObjectKind::Service, ObjectKind::Secret) if update.changes.secret_rm.is_empty() => {
            let line = format!("wardroom service update --secret-add {} SERVICE", quoted(name));
            Some(format!("{name} is a secret, and the service comes last, as in `{line}`"))
        }
        (_, ObjectKind::Secret | ObjectKind::Config, ObjectKind::Secret | ObjectKind::Config) => {
            let suffix = if matches!(command, Service::Update(_)) { "-add" } else { "" };
            let (actual, expected) = (actual_kind.label(), obstacle.kind.label());
            Some(format!("{name} is a {actual}: write --{actual}{suffix} instead of --{expected}{suffix}"))
        }
        _ => None,
    }
}

/// Returns the hint for an object that cannot be created because its name is taken.
async fn existing_object_hint(obstacle: &Obstacle, command: &Noun, session: &Session) -> String {
    let name = &obstacle.name;
    if obstacle.kind == ObjectKind::Secret {
        // Versions have names too, so the name may be taken by a version of another secret. The usual hint is to rotate
        // the existing secret, which here would overwrite the value of that other secret.
        if let Ok(secret) = session.find::<v1::Secret>(name).await
            && !secret.name.eq_ignore_ascii_case(name)
        {
            return format!("choose another name; `wardroom secret versions {}` lists this one", secret.name);
        }
        if let Noun::Secret(Secret::Create(create)) = command
            && let Some(from) = &create.schedule.from
        {
            let update = format!("wardroom secret update {} --from {}", quoted(name), quoted(from));
            return format!("choose another name, or sync the existing secret with `{update}`");
        }
    }
    next_step(obstacle, &HintContext { value: value_arguments(command, session), ..HintContext::default() })
}

/// Returns the hint for a reference of the form `NAME@N` in a command that accepts only a whole secret or config.
fn version_reference_hint(reference: &str, command: &Noun) -> Option<String> {
    let (name, number) = reference.split_once('@')?;
    let number: u32 = number.trim_start_matches('v').parse().ok()?;
    let name = quoted(name);
    Some(match command {
        Noun::Secret(Secret::Rollback(_)) => format!("use `wardroom secret rollback {name} --to {number}`"),
        Noun::Config(Config::Rollback(_)) => format!("use `wardroom config rollback {name} --to {number}`"),
        Noun::Secret(Secret::Rm(_)) => format!(
            "`secret rm` takes no version; `wardroom secret versions {name}` lists the versions, and `wardroom secret \
             revoke {name}@{number}` erases only this one"
        ),
        _ => return None,
    })
}

/// Whether a read-only command would find the object. Such commands accept shorter id prefixes than changes do.
async fn is_found_for_reading(kind: ObjectKind, reference: &str, session: &Session) -> bool {
    match kind {
        ObjectKind::Secret => session.find::<v1::Secret>(reference).await.is_ok(),
        ObjectKind::Service => session.find::<v1::Service>(reference).await.is_ok(),
        ObjectKind::Node => session.find::<v1::Node>(reference).await.is_ok(),
        ObjectKind::Operator => session.find::<v1::Operator>(reference).await.is_ok(),
        ObjectKind::Config => {
            let configs = session.secrets_with_prefix(CONFIG).await.unwrap_or_default();
            configs.iter().any(|config| config.id.starts_with(reference))
        }
        _ => false,
    }
}

/// Returns the names of all objects of a kind.
async fn object_names(kind: ObjectKind, session: &Session) -> Result<Vec<String>, Report> {
    match kind {
        ObjectKind::Secret => {
            let mut names = list_names(Kind::Secret, session).await?;
            names.retain(|name| !name.starts_with(CONFIG) && !name.starts_with(SOURCE));
            Ok(names)
        }
        ObjectKind::Config => names_after_prefix(CONFIG, session).await,
        ObjectKind::Source => names_after_prefix(SOURCE, session).await,
        ObjectKind::Service => list_names(Kind::Service, session).await,
        ObjectKind::Node => list_names(Kind::Node, session).await,
        ObjectKind::Operator => list_names(Kind::Operator, session).await,
        ObjectKind::Stack => {
            let services = session.services().await?.into_iter();
            Ok(services.filter_map(|service| service.spec?.labels.remove(NAMESPACE_LABEL)).collect())
        }
        ObjectKind::Team => {
            let view = session.view(&[Kind::Cluster, Kind::Teams]).await?;
            Ok(wardroom_view::access::teams(&view).iter().map(|team| team.name.clone()).collect())
        }
        ObjectKind::Receiver => {
            Ok(session.monitoring("alerts").await?.receivers.into_iter().map(|receiver| receiver.name).collect())
        }
        ObjectKind::Rotation | ObjectKind::Context => Ok(Vec::new()),
    }
}

/// Lists the secrets whose names start with `prefix`, and returns the rest of each name. For example, the config `app`
/// is stored as the secret `config/app`, so the prefix `config/` lists all configs.
async fn names_after_prefix(prefix: &str, session: &Session) -> Result<Vec<String>, Report> {
    let secrets = session.secrets_with_prefix(prefix).await?;
    Ok(secrets.iter().filter_map(|secret| secret.name.strip_prefix(prefix)).map(str::to_owned).collect())
}

async fn list_names(kind: Kind, session: &Session) -> Result<Vec<String>, Report> {
    let mut pages = Pages::new(v1::ListRequest { kind: kind.into(), ..Default::default() });
    let mut names = Vec::new();
    while let Some(page) = pages.next(session).await? {
        names.extend(page.objects.into_iter().filter_map(session::object_name));
    }
    Ok(names)
}

/// After no object of `missing_kind` was found under `name`, looks for an object of another kind with exactly that
/// name. Returns that object's kind.
async fn find_namesake(missing_kind: ObjectKind, name: &str, session: &Session) -> Option<ObjectKind> {
    for kind in [ObjectKind::Secret, ObjectKind::Config, ObjectKind::Service, ObjectKind::Stack, ObjectKind::Operator] {
        if kind != missing_kind && object_exists(kind, name, session).await {
            return Some(kind);
        }
    }
    None
}

/// Whether an object of this kind has exactly this name. A matching id prefix does not count.
async fn object_exists(kind: ObjectKind, name: &str, session: &Session) -> bool {
    match kind {
        ObjectKind::Secret => secret_exists(name, session).await,
        ObjectKind::Config => secret_exists(&format!("{CONFIG}{name}"), session).await,
        ObjectKind::Service => {
            session.find::<v1::Service>(name).await.is_ok_and(|service| service_name(&service) == name)
        }
        _ => object_names(kind, session).await.unwrap_or_default().iter().any(|existing| existing == name),
    }
}

async fn secret_exists(name: &str, session: &Session) -> bool {
    session.find::<v1::Secret>(name).await.is_ok_and(|secret| secret.name == name)
}

/// The arguments of a command of the form `COMMAND NAME FILE`.
struct NameAndFile<'a> {
    command_path: &'static str,
    name: &'a str,
    file: &'a Path,
}

/// Returns the name and file arguments of the command, or `None` if it doesn't have that form.
fn name_and_file(command: &Noun) -> Option<NameAndFile<'_>> {
    let (command_path, name, file) = match command {
        Noun::Secret(Secret::Create(args)) => ("secret create", &args.name, args.source.file.as_ref()?),
        Noun::Secret(Secret::Rotate(args)) => ("secret rotate", &args.name, args.source.file.as_ref()?),
        Noun::Config(Config::Create(args)) => ("config create", &args.name, &args.file),
        Noun::Config(Config::Rotate(args)) => ("config rotate", &args.name, &args.file),
        Noun::Env(Env::Import(args)) => ("env import", &args.name, &args.file),
        _ => return None,
    };
    Some(NameAndFile { command_path, name, file })
}

/// Returns a hint if the file was given before the name, as in `secret create FILE NAME`. The hint does not repeat the
/// second argument, because that may be a secret value.
fn swapped_arguments_hint(command: &Noun) -> Option<String> {
    let NameAndFile { command_path, name, file } = name_and_file(command)?;
    let name_is_file = Path::new(name) == Path::new("-") || Path::new(name).is_file();
    let file_is_missing = file != Path::new("-") && !file.exists();
    (name_is_file && file_is_missing)
        .then(|| format!("the name comes before the file: `wardroom {command_path} NAME {}`", quoted(name)))
}

/// Returns the arguments that supplied the value in the failed command, such as a file name. A suggested command can
/// then repeat them. `--generate` is not repeated, because the existing secret may hold a provider's key.
fn value_arguments(command: &Noun, session: &Session) -> Option<String> {
    let file = name_and_file(command)?.file;
    // We only repeat the argument if it is a regular file. A pipe can't be read a second time, and anything else may be
    // a secret value that the user typed by mistake.
    let file = if file.is_file() { file.to_string_lossy() } else { "-".into() };
    let trim = match command {
        Noun::Secret(Secret::Create(create)) if create.source.trim => " --trim",
        _ => "",
    };
    // A command that reads its value from a pipe can't prompt for confirmation, so it needs `--yes`.
    let yes = if file == "-" && !session.input.is_terminal() { " --yes" } else { "" };
    Some(format!("{}{trim}{yes}", quoted(&file)))
}
