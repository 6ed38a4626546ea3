//! `wardroom secret`: lists and shows secrets. The changes have their own files; `update` and `prune` are in
//! `policy`, and `write-off` is in `unconfirmed_copies`.

pub(crate) mod create;
pub mod exposure;
pub(crate) mod holders;
pub mod policy;
pub mod remove;
pub mod requests;
pub mod revoke;
pub mod rotate;
pub mod unconfirmed_copies;

use clap::Args;
use clap::Subcommand;
use serde_json::Value;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterObject, SOURCE, Word};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::config_name::CONFIG;
use wardroom_spec::duration;
use wardroom_view::copies::Copies;
use wardroom_view::secrets::ends_at_ms;
use wardroom_view::states::States;
use wardroom_view::{Backend, Capabilities};

use crate::arguments::References;
use crate::arguments::{Inspect, List};
use crate::batch;
use crate::command::{Command, command};
use crate::filter::Filters;
use crate::nouns::secret::create::SecretCreate;
use crate::nouns::secret::exposure::SecretExposure;
use crate::nouns::secret::policy::SecretPrune;
use crate::nouns::secret::policy::SecretUpdate;
use crate::nouns::secret::revoke::SecretRevoke;
use crate::nouns::secret::rotate::SecretRollback;
use crate::nouns::secret::rotate::SecretRotate;
use crate::nouns::secret::unconfirmed_copies::SecretWriteOff;
use crate::output::{Output, PrintedPages, Table, natural_order};
use crate::session::id_prefix::SelectedObject;
use crate::session::{Pages, Session};
use crate::{inspect, object, time};

#[derive(Debug, Subcommand)]
pub enum Secret {
    Create(SecretCreate),
    Ls(List),
    Inspect(Inspect),
    Update(SecretUpdate),
    Rm(References),
    Rotate(SecretRotate),
    Rollback(SecretRollback),
    Revoke(SecretRevoke),
    Versions(OneSecret),
    Holders(OneSecret),
    Access(OneSecret),
    Exposure(SecretExposure),
    Prune(SecretPrune),
    WriteOff(SecretWriteOff),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("secret", "create", "Create a secret from a file, standard input or a source").key("4 n").changing(),
    command("secret", "ls", "List secrets").alias("list").key("4"),
    command("secret", "inspect", "Show details of secrets, without their values").key("4 enter"),
    command("secret", "update", "Update the labels and policy of a secret").key("4 e").changing(),
    command("secret", "rm", "Remove secrets that no service uses")
        .key("4 .").alias("remove").changing().asking().destroying(),
    command("secret", "rotate", "Replace the value of a secret with a new version").key("4 r").changing().asking(),
    command("secret", "rollback", "Roll a secret back to an earlier value").key("4 b").changing().asking(),
    command("secret", "revoke", "Revoke a secret and erase it from all workers")
        .key("4 x").changing().asking().destroying(),
    command("secret", "versions", "List the versions of a secret").key("4 enter"),
    command("secret", "holders", "List the tasks that hold a secret in memory").key("4 enter"),
    command("secret", "access", "List the people and runners who can read a secret").key("4 ."),
    command("secret", "exposure", "Show who had access to a leaked value, and what to do next").key("4 ."),
    command("secret", "prune", "Destroy old versions that no task uses").key("4 .").changing().asking().destroying(),
    command("secret", "write-off", "Give up on copies that cannot be erased, or on a failing revocation")
        .key("4 .").changing().asking().destroying(),
];

pub async fn dispatch(command: &Secret, session: &mut Session) -> Result<(), Report> {
    match command {
        Secret::Create(it) => create::create(it, session).await,
        Secret::Ls(it) => list(it, session).await,
        Secret::Inspect(it) => inspect(it, session).await,
        Secret::Update(it) => policy::update(it, session).await,
        Secret::Rm(it) => remove::run(&it.references, session).await,
        Secret::Rotate(it) => rotate::run(it, session).await,
        Secret::Rollback(it) => rotate::roll_back(&it.name, it, session).await,
        Secret::Exposure(it) => exposure::run(it, session).await,
        Secret::Revoke(it) => revoke::run(it, session).await,
        Secret::WriteOff(it) => unconfirmed_copies::write_off(it, session).await,
        Secret::Prune(it) => policy::prune(it, session).await,
        Secret::Versions(it) => versions(&it.name, session).await,
        Secret::Holders(it) => holders(&it.name, session).await,
        Secret::Access(it) => crate::nouns::operator::access::of_secret(&it.name, session).await,
    }
}

#[derive(Debug, Args)]
pub struct OneSecret {
    /// Id, name or unique id prefix
    pub name: String,
}

pub async fn inspect(arguments: &Inspect, session: &mut Session) -> Result<(), Report> {
    let describe = async |session: &Session, reference: &str| Ok(inspect::secret(&session.look_up(reference).await?));
    batch::inspect(&arguments.of.references, arguments.pretty, session, describe).await
}

/// Refuses `--expires` for a cluster that would ignore it.
async fn check_can_expire(end: Option<time::End>, session: &Session) -> Result<(), Report> {
    if end.is_some() {
        session.monitoring("expiry dates").await?;
    }
    Ok(())
}

/// A Docker Swarm has no hooks, and a manager of an earlier release would ignore this one.
/// Older managers would ignore the option.
async fn check_has_hours(hours: Option<&str>, session: &Session) -> Result<(), Report> {
    if hours.is_some() && !session.target.capabilities().has_rotation_policies {
        return Err(Session::not_on_docker_swarm("schedules"));
    }
    if hours.is_some() && session.cluster().await?.format < wardroom_api::CREDENTIALS_FORMAT {
        let text = "--rotate-hours can be set only after every manager has been upgraded to this release";
        return Err(Report::new(Exit::Conflict, text).hint("`wardroom node ls` shows the release of each node"));
    }
    Ok(())
}

/// The name of a version is the secret's with a suffix such as `_v10`, and has the same limit.
fn name_warning(name: &str) -> Option<String> {
    const NAME_MAX: usize = 64;
    let rotations = match NAME_MAX.checked_sub(name.len())? {
        0..=2 => "it can never be rotated",
        3 => "it cannot be rotated after v9",
        4 => "it cannot be rotated after v99",
        _ => return None,
    };
    Some(format!(
        "{name} is so long that {rotations}: a version's name has at most {NAME_MAX} characters; use a shorter name"
    ))
}

async fn check_can_retire(has_hook: bool, session: &Session) -> Result<(), Report> {
    if has_hook && !session.target.capabilities().has_rotation_policies {
        return Err(Session::not_on_docker_swarm("hooks"));
    }
    if has_hook && session.cluster().await?.format < 7 {
        return Err(Report::new(
            Exit::Conflict,
            "a retire hook can be set only after every manager has been upgraded to this release",
        )
        .hint("`wardroom node ls` shows the release of each node"));
    }
    Ok(())
}

fn note_past(end: Option<time::End>, output: &Output) {
    if let Some(at_ms) = end.map(time::End::at_ms).filter(|at_ms| (1..time::now_ms()).contains(at_ms)) {
        output.note(&format!("{} UTC is in the past", wardroom_view::time::date(at_ms)));
    }
}

/// The filter keys of Docker, and the state that `wardroom status` and the console show.
const FILTERS: &[&str] = &["id", "name", "label", "state"];

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, FILTERS)?;
    let states = if filters.has("state") {
        let kinds = [Kind::Secret, Kind::Service, Kind::Rotation, Kind::FileRecord];
        States::of(&session.summary(&kinds).await?, time::now_ms())
    } else {
        States::default()
    };
    let is_selected = |it: &v1::Secret| {
        !it.name.starts_with(CONFIG)
            && !it.name.starts_with(SOURCE)
            && filters.any("state", |wanted| states.state(it, time::now_ms()).word() == wanted)
            && filters.named(&it.id, &it.name, &it.labels)
    };
    let name_parts = filters.values("name").map(str::to_owned).collect();
    let mut pages = Pages::new(v1::ListRequest { kind: Kind::Secret.into(), name_parts, ..Default::default() });
    let mut printed = PrintedPages::default();
    let capabilities = session.target.capabilities();
    while let Some(page) = pages.next(session).await? {
        let mut secrets: Vec<v1::Secret> = page.objects.into_iter().filter_map(v1::Secret::of).collect();
        secrets.retain(is_selected);
        printed.is_last = page.next.is_empty();
        // Several pages are in alphabetical order.
        if printed.is_whole() {
            secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
        }
        let table = || list_table(&secrets, capabilities, time::now_ms());
        session.output.page(&mut printed, &secrets, list.quiet, |secret| &secret.id, list_json, table)?;
    }
    Ok(())
}

fn list_json(secret: &v1::Secret) -> Value {
    object!(secret =>
        id, name,
        version: secret.current,
        versions: secret.versions.len(),
        state: state(secret),
        labels, max_age_ms, template_driver, driver,
        rotates: policy::rotates(secret),
        schedule_error, rotate_hours,
        next_rotation: time::rfc3339(secret.due_at_ms),
        ends: time::rfc3339(ends_at_ms(secret).unwrap_or(0)),
        created: time::rfc3339(secret.created_at_ms),
        updated: time::rfc3339(secret.updated_at_ms),
    )
}

fn list_table(secrets: &[v1::Secret], capabilities: Capabilities, now_ms: i64) -> Table {
    let no_end = if capabilities.has_expiry_dates { "" } else { "unknown" };
    Table::with_rows(secrets)
        .column("ID", |secret| &secret.id)
        .column("NAME", |secret| &secret.name)
        .column("VERSION", |secret| if secret.current == 0 { "-".to_owned() } else { format!("v{}", secret.current) })
        .column("STATE", state)
        .column("DRIVER", |secret| if secret.driver.is_empty() { &secret.template_driver } else { &secret.driver })
        .column("CREATED", |secret| time::ago(secret.created_at_ms, now_ms))
        .column("UPDATED", |secret| time::ago(secret.updated_at_ms, now_ms))
        .column("ROTATES", policy::rotates_with_interval)
        .column("EXPIRES", |secret| match ends_at_ms(secret) {
            Some(at_ms) => wardroom_view::time::relative(now_ms, at_ms),
            None => no_end.to_owned(),
        })
        .build()
}

/// The state of the current version, or of the newest one if none is current.
fn state(secret: &v1::Secret) -> &'static str {
    let version = secret.current_version().or(secret.versions.last());
    version.map_or("empty", |version| version.state().word())
}

/// Returns the secret that the reference names. A version's name is refused, so that a typing error does not change or
/// revoke all versions.
pub async fn whole_secret(reference: &str, session: &Session) -> Result<v1::Secret, Report> {
    let secret = session.secret(reference).await?;
    refuse_version_name(reference, &secret)?;
    Ok(secret)
}

/// What an answer calls the secret that the reference has selected.
pub fn shown<'a>(reference: &'a str, secret: &'a v1::Secret) -> &'a str {
    SelectedObject { noun: "secret", reference, id: &secret.id, name: &secret.name }.shown()
}

fn refuse_version_name(reference: &str, secret: &v1::Secret) -> Result<(), Report> {
    let is_secret = secret.name.eq_ignore_ascii_case(reference) || secret.id.starts_with(reference);
    let version = secret.versions.iter().find(|version| version.name.eq_ignore_ascii_case(reference));
    match version {
        Some(version) if !is_secret => {
            let name = &secret.name;
            let number = version.number;
            Err(Report::failure(format!("{reference} is version {number} of secret {name}, not a secret")).hint(
                format!("use {name} for all versions, or `wardroom secret revoke {name}@{number}` for this version"),
            ))
        }
        _ => Ok(()),
    }
}

pub async fn versions(reference: &str, session: &mut Session) -> Result<(), Report> {
    let secret: v1::Secret = session.look_up(reference).await?;
    if session.output.is_json() {
        return session.output.json(&secret.versions.iter().map(version_json).collect());
    }
    let now = time::now_ms();
    let table = Table::with_rows(&secret.versions)
        .column("VERSION", |version| format!("v{}", version.number))
        .column("NAME", |version| &version.name)
        .column("STATE", |version| version.state().word())
        .column("SINCE", |version| time::ago(version.state_since_ms, now))
        .column("SIZE", |version| if version.size == 0 { "-".to_owned() } else { format!("{}B", version.size) })
        .column("CREATED", |version| time::ago(version.created_at_ms, now))
        .column("BY", |version| &version.created_by)
        .column("ID", |version| &version.id)
        .build();
    session.output.table(&table)?;
    for version in secret.versions.iter().filter(|version| version.same_as != 0) {
        session.output.info(&format!("v{} has the same value as v{}", version.number, version.same_as));
    }
    if secret.keep_ms > 0 {
        let keep = duration::text(secret.keep_ms);
        session.output.info(&format!("retention: old versions are destroyed after {keep}"));
    }
    if !secret.schedule_error.is_empty() {
        let ago = time::ago(secret.schedule_error_at_ms, now).to_lowercase();
        session.output.info(&format!("the scheduled rotation did not start ({ago}): {}", secret.schedule_error));
    }
    if !secret.rotate_hours.is_empty() {
        session.output.info(&format!("rotation hours: {}", secret.rotate_hours));
    }
    for credential in wardroom_view::credentials::unfinished(&secret) {
        session.output.info(&wardroom_view::credentials::problem(&credential));
    }
    if secret.lease_ms > 0 {
        let lease = duration::text(secret.lease_ms);
        session.output.info(&format!("lease: a disconnected worker erases the secret after {lease}"));
    }
    Ok(())
}

fn version_json(version: &v1::Version) -> Value {
    object!(version =>
        version: version.number,
        name, id,
        state: version.state().word(),
        since: time::rfc3339(version.state_since_ms),
        size,
        created: time::rfc3339(version.created_at_ms),
        created_by, key_check, same_as,
    )
}

pub async fn holders(reference: &str, session: &mut Session) -> Result<(), Report> {
    let (secret, file_records) = match session.look_up::<v1::Secret>(reference).await {
        Ok(secret) => {
            let request = v1::ListRequest { secret: secret.id.clone(), ..Default::default() };
            (secret, session.list(request).await?.1)
        }
        Err(missing) if missing.exit == Exit::NotFound => {
            held_after_removal(reference, session).await?.ok_or(missing)?
        }
        Err(report) => return Err(report),
    };
    let mut nodes = session.view(&[Kind::Cluster, Kind::Node]).await?;
    nodes.secrets.insert(secret.id.clone(), secret.clone());
    for machine in Copies::of(&nodes, &secret.id, 0).machines {
        session.output.warn(&format!("the secret may also be in {}", machine.place));
    }
    let rows = holders::sorted(file_records, &nodes);
    let stored = secret.versions.iter().filter(|version| wardroom_view::secrets::is_stored_by_docker(version));
    let stored: Vec<String> = stored.map(|version| format!("v{}", version.number)).collect();
    if !secret.driver.is_empty() {
        session.output.note(&format!("the driver {} provides the value to each task", sanitize(&secret.driver)));
    } else if session.target.capabilities().backend == Backend::DockerSwarm && !stored.is_empty() {
        session.output.note(&format!("Docker stores {} on every manager", stored.join(", ")));
    }
    if session.output.is_json() {
        return session.output.json(&holders::json(&secret, &rows, &nodes));
    }
    session.output.table(&holders::table(&rows, &nodes, time::now_ms()))
}

/// The copies of a removed secret with this name whose erasure is not confirmed. `None` if there are none.
async fn held_after_removal(
    name: &str,
    session: &Session,
) -> Result<Option<(v1::Secret, Vec<v1::FileRecord>)>, Report> {
    let mut file_records: Vec<v1::FileRecord> = session.list(v1::ListRequest::default()).await?.1;
    file_records.retain(|file_record| file_record.secret_name.eq_ignore_ascii_case(name));
    let secret = file_records.first().map(|first| v1::Secret { name: first.secret_name.clone(), ..Default::default() });
    Ok(secret.map(|secret| (secret, file_records)))
}

#[cfg(test)]
mod tests;
