//! Adds the next step to the error of any command, if an object or the order of the arguments is its cause.

use std::path::Path;

use wardroom_api::v1::{self, Kind};
use wardroom_api::{CONFIG, Condition, ObjectKind, Obstacle, SOURCE};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::compose::NAMESPACE;
use wardroom_view::format::service_name;

use crate::advice::quoted;
use crate::nouns::config::Config;
use crate::nouns::env::Env;
use crate::nouns::grammar::Noun;
use crate::nouns::secret::Secret;
use crate::nouns::service::Service;
use crate::obstacle::{Surroundings, next_step};
use crate::output::PlanRefusal;
use crate::session::{self, Pages, Session};

pub async fn with_next_step(report: Report, command: &Noun, session: &Session) -> Report {
    // What is unknown after a timeout matters more than the error for another argument.
    if report.quiet || report.exit == Exit::Timeout {
        return report;
    }
    let hint = match report.message.lines().find_map(|line| Obstacle::of(line).or_else(|| in_plan(line, command))) {
        Some(obstacle) => about_object(&obstacle, report.hint.is_some(), command, session).await,
        None => None,
    };
    match swapped(command).or(hint) {
        Some(hint) => report.hint(sanitize(&hint)),
        None => report,
    }
}

/// Reads the refusal of a plan, which does not repeat the kind of object that its command is about.
fn in_plan(line: &str, command: &Noun) -> Option<Obstacle> {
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

/// `list` has names between commas. A remark after a name, such as "and 3 more", is left out.
fn used_by(list: &str) -> Condition {
    let names = list.split(", ").filter_map(|entry| entry.split(' ').next());
    Condition::UsedBy(names.map(str::to_owned).collect())
}

/// `None` if the error's own advice is better.
async fn about_object(obstacle: &Obstacle, has_hint: bool, command: &Noun, session: &Session) -> Option<String> {
    let Obstacle { kind, name, condition } = obstacle;
    let mut known = Surroundings::default();
    match condition {
        Condition::Missing => {
            if let Some(hint) = for_one_version(name, command) {
                return Some(hint);
            }
            // It says that a change needs a longer prefix of the id.
            if has_hint && is_found_for_reading(*kind, name, session).await {
                return None;
            }
            known.names = names(*kind, session).await.unwrap_or_default();
            known.namesake = namesake(*kind, name, session).await;
            if let (Noun::Service(Service::Update(update)), ObjectKind::Service) = (command, kind)
                && known.namesake == Some(ObjectKind::Secret)
                && update.changes.secret_rm.is_empty()
            {
                let line = format!("wardroom service update --secret-add {} SERVICE", quoted(name));
                return Some(format!("{name} is a secret, and the service comes last, as in `{line}`"));
            }
            if let (Noun::Service(verb), ObjectKind::Secret | ObjectKind::Config) = (command, kind)
                && let Some(other @ (ObjectKind::Secret | ObjectKind::Config)) = known.namesake
            {
                let add = if matches!(verb, Service::Update(_)) { "-add" } else { "" };
                let (right, typed) = (other.word(), kind.word());
                return Some(format!("{name} is a {right}: write --{right}{add} instead of --{typed}{add}"));
            }
        }
        Condition::Exists if *kind == ObjectKind::Secret => {
            // A rotation by the name of a version would replace the value of another secret.
            if let Ok(found) = session.find::<v1::Secret>(name).await
                && !found.name.eq_ignore_ascii_case(name)
            {
                return Some(format!("choose another name; `wardroom secret versions {}` lists this one", found.name));
            }
            if let Noun::Secret(Secret::Create(create)) = command
                && let Some(from) = &create.next.from
            {
                let update = format!("wardroom secret update {} --from {}", quoted(name), quoted(from));
                return Some(format!("choose another name, or sync the existing secret with `{update}`"));
            }
            known.value = value_arguments(command, session);
        }
        Condition::Exists => known.value = value_arguments(command, session),
        _ => {}
    }
    Some(next_step(obstacle, &known))
}

/// For `NAME@N` after a command that takes a whole secret.
fn for_one_version(reference: &str, command: &Noun) -> Option<String> {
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

async fn is_found_for_reading(kind: ObjectKind, reference: &str, session: &Session) -> bool {
    match kind {
        ObjectKind::Secret => session.find::<v1::Secret>(reference).await.is_ok(),
        ObjectKind::Service => session.find::<v1::Service>(reference).await.is_ok(),
        ObjectKind::Node => session.find::<v1::Node>(reference).await.is_ok(),
        ObjectKind::Operator => session.find::<v1::Operator>(reference).await.is_ok(),
        ObjectKind::Config => {
            let configs = session.secrets_below(CONFIG).await.unwrap_or_default();
            configs.iter().any(|config| config.id.starts_with(reference))
        }
        _ => false,
    }
}

async fn names(kind: ObjectKind, session: &Session) -> Result<Vec<String>, Report> {
    let below = async |prefix: &str| {
        let secrets = session.secrets_below(prefix).await?;
        Ok(secrets.iter().filter_map(|secret| secret.name.strip_prefix(prefix)).map(str::to_owned).collect())
    };
    match kind {
        ObjectKind::Secret => {
            let mut names = listed(Kind::Secret, session).await?;
            names.retain(|name| !name.starts_with(CONFIG) && !name.starts_with(SOURCE));
            Ok(names)
        }
        ObjectKind::Config => below(CONFIG).await,
        ObjectKind::Source => below(SOURCE).await,
        ObjectKind::Service => listed(Kind::Service, session).await,
        ObjectKind::Node => listed(Kind::Node, session).await,
        ObjectKind::Operator => listed(Kind::Operator, session).await,
        ObjectKind::Stack => {
            let services = session.services().await?.into_iter();
            Ok(services.filter_map(|service| service.spec?.labels.remove(NAMESPACE)).collect())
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

async fn listed(kind: Kind, session: &Session) -> Result<Vec<String>, Report> {
    let mut pages = Pages::new(v1::ListRequest { kind: kind.into(), ..Default::default() });
    let mut names = Vec::new();
    while let Some(page) = pages.next(session).await? {
        names.extend(page.objects.into_iter().filter_map(session::name));
    }
    Ok(names)
}

/// Another kind of object that has exactly this name.
async fn namesake(missing: ObjectKind, name: &str, session: &Session) -> Option<ObjectKind> {
    let is_secret = async |name: &str| session.find::<v1::Secret>(name).await.is_ok_and(|found| found.name == name);
    for kind in [ObjectKind::Secret, ObjectKind::Config, ObjectKind::Service, ObjectKind::Stack, ObjectKind::Operator] {
        let exists = match kind {
            _ if kind == missing => false,
            ObjectKind::Secret => is_secret(name).await,
            ObjectKind::Config => is_secret(&format!("{CONFIG}{name}")).await,
            ObjectKind::Service => session.find::<v1::Service>(name).await.is_ok_and(|it| service_name(&it) == name),
            _ => names(kind, session).await.is_ok_and(|names| names.iter().any(|known| known == name)),
        };
        if exists {
            return Some(kind);
        }
    }
    None
}

/// The command, its name and its file, if it takes those two.
fn name_and_file(command: &Noun) -> Option<(&'static str, &str, &Path)> {
    Some(match command {
        Noun::Secret(Secret::Create(it)) => ("secret create", &it.name, it.source.file.as_ref()?),
        Noun::Secret(Secret::Rotate(it)) => ("secret rotate", &it.name, it.source.file.as_ref()?),
        Noun::Config(Config::Create(it)) => ("config create", &it.name, &it.file),
        Noun::Config(Config::Rotate(it)) => ("config rotate", &it.name, &it.file),
        Noun::Env(Env::Import(it)) => ("env import", &it.name, &it.file),
        _ => return None,
    })
}

/// For `secret create FILE NAME`. The second argument is not repeated, because it may be a secret value.
fn swapped(command: &Noun) -> Option<String> {
    let (path, name, file) = name_and_file(command)?;
    let is_file = |path: &Path| path == Path::new("-") || path.is_file();
    if !is_file(Path::new(name)) || is_file(file) || file.exists() {
        return None;
    }
    Some(format!("the name comes before the file: `wardroom {path} NAME {}`", quoted(name)))
}

fn value_arguments(command: &Noun, session: &Session) -> Option<String> {
    if let Noun::Secret(Secret::Create(create)) = command
        && let Some(length) = create.source.generate
    {
        return Some(format!("--generate {length}"));
    }
    let (_, _, file) = name_and_file(command)?;
    let trim = matches!(command, Noun::Secret(Secret::Create(create)) if create.source.trim);
    // A pipe has been read, and anything but a file may be a secret value.
    let file = if file.is_file() { file.to_string_lossy() } else { "-".into() };
    // With the value on a pipe, nobody can be asked to confirm.
    let yes = if file == "-" && !session.input.is_terminal() { " --yes" } else { "" };
    Some(format!("{}{}{yes}", quoted(&file), if trim { " --trim" } else { "" }))
}
