//! `wardroom secret`: lists and shows secrets. The commands that change secrets have their own files: `update` and
//! `prune` are in `policy`, and `write-off` is in `unconfirmed_copies`.

pub(crate) mod create;
pub mod exposure;
pub(crate) mod holders;
pub mod policy;
pub mod remove;
pub mod requests;
pub mod revoke;
pub mod rotate;
pub mod unconfirmed_copies;

use std::collections::BTreeSet;

use clap::Args;
use clap::Subcommand;
use serde_json::Value;
use wardroom_api::legacy::Feature;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterObject, Labeled, SOURCE, VersionScope};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_spec::duration;
use wardroom_view::copies::Copies;
use wardroom_view::secret_index::SecretIndex;
use wardroom_view::secrets::{expires_at_ms, version_names};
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
        Secret::Create(arguments) => create::create(arguments, session).await,
        Secret::Ls(arguments) => list(arguments, session).await,
        Secret::Inspect(arguments) => inspect(arguments, session).await,
        Secret::Update(arguments) => policy::update(arguments, session).await,
        Secret::Rm(arguments) => remove::run(&arguments.references, session).await,
        Secret::Rotate(arguments) => rotate::run(arguments, session).await,
        Secret::Rollback(arguments) => rotate::roll_back(&arguments.name, arguments, session).await,
        Secret::Exposure(arguments) => exposure::run(arguments, session).await,
        Secret::Revoke(arguments) => revoke::run(arguments, session).await,
        Secret::WriteOff(arguments) => unconfirmed_copies::write_off(arguments, session).await,
        Secret::Prune(arguments) => policy::prune(arguments, session).await,
        Secret::Versions(arguments) => versions(&arguments.name, session).await,
        Secret::Holders(arguments) => holders(&arguments.name, session).await,
        Secret::Access(arguments) => {
            crate::nouns::operator::access::print_secret_access(&arguments.name, session).await
        }
    }
}

#[derive(Debug, Args)]
pub struct OneSecret {
    /// Id, name or unique id prefix
    pub name: String,
}

pub async fn inspect(arguments: &Inspect, session: &mut Session) -> Result<(), Report> {
    let describe = async |session: &Session, reference: &str| Ok(inspect::secret(&session.look_up(reference).await?));
    let layout = if arguments.pretty { batch::Layout::Pretty } else { batch::Layout::Json };
    batch::inspect(&arguments.of.references, layout, session, describe).await
}

/// Fails if `--expires` is used with a cluster that would ignore it.
async fn check_expiry_supported(expires: Option<time::Expiry>, session: &Session) -> Result<(), Report> {
    if expires.is_some() {
        // Expiry dates are part of monitoring, so this call fails if the cluster doesn't support them.
        session.monitoring("expiry dates").await?;
    }
    Ok(())
}

/// Fails if `--retire-after` or `--rotate-hours` is used with a Docker Swarm, or with managers that would ignore it.
async fn check_schedule_supported(schedule: &create::RotationSchedule, session: &Session) -> Result<(), Report> {
    let (option, feature) = match (schedule.retire_after, &schedule.rotate_hours) {
        (Some(_), _) => ("--retire-after", Feature::Proofs),
        (None, Some(_)) => ("--rotate-hours", Feature::Credentials),
        (None, None) => return Ok(()),
    };
    if !session.target.capabilities().has_rotation_policies {
        return Err(Session::not_on_docker_swarm("schedules"));
    }
    if !session.cluster().await?.supports(feature) {
        let text = format!("{option} can be set only after every manager has been upgraded to this release");
        return Err(Report::new(Exit::Conflict, text).hint("`wardroom node ls` shows the release of each node"));
    }
    Ok(())
}

/// Fails if `--retire-hook` is used with a Docker Swarm, or with older managers, which would ignore it.
async fn check_retire_hook_supported(has_hook: bool, session: &Session) -> Result<(), Report> {
    if !has_hook {
        return Ok(());
    }
    if !session.target.capabilities().has_rotation_policies {
        return Err(Session::not_on_docker_swarm("hooks"));
    }
    if !session.cluster().await?.supports(Feature::RetireHooks) {
        let text = "a retire hook can be set only after every manager has been upgraded to this release";
        return Err(Report::new(Exit::Conflict, text).hint("`wardroom node ls` shows the release of each node"));
    }
    Ok(())
}

/// Returns a warning if the secret's name is so long that it limits the number of rotations. A version's name is the
/// secret's name with a suffix such as `_v10`, and must fit into the same maximum length.
fn long_name_warning(name: &str) -> Option<String> {
    const NAME_MAX: usize = 64;
    let space_for_suffix = NAME_MAX.checked_sub(name.len())?;
    let limit = match space_for_suffix {
        0..=2 => "it can never be rotated",
        3 => "it cannot be rotated after v9",
        4 => "it cannot be rotated after v99",
        _ => return None,
    };
    Some(format!(
        "{name} is so long that {limit}: a version's name has at most {NAME_MAX} characters; use a shorter name"
    ))
}

/// Prints a note if the date of `--expires` is in the past.
fn note_if_expired(expires: Option<time::Expiry>, output: &Output) {
    let Some(at_ms) = expires.map(time::Expiry::at_ms) else { return };
    let never_expires = at_ms <= 0;
    if !never_expires && at_ms < time::now_ms() {
        output.note(&format!("{} UTC is in the past", wardroom_view::time::date_and_time(at_ms)));
    }
}

/// The keys that `secret ls --filter` accepts. They are Docker's keys plus `state`, which is a secret's state as
/// `wardroom status` and the console show it.
const FILTERS: &[&str] = &["id", "name", "label", "state"];

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, FILTERS)?;
    // A secret's state depends on several other kinds of objects, so we read those only to filter by state.
    let states = if filters.has("state") {
        let kinds = [Kind::Secret, Kind::Service, Kind::Rotation, Kind::FileRecord, Kind::Node];
        SecretIndex::build(&session.summary(&kinds).await?, time::now_ms())
    } else {
        SecretIndex::default()
    };

    let name_parts = filters.values("name").map(str::to_owned).collect();
    let names_only = list.quiet && !filters.has("state");
    let request = v1::ListRequest { kind: Kind::Secret.into(), name_parts, names_only, ..Default::default() };
    let mut pages = Pages::new(request);
    let mut printed = PrintedPages::default();
    let capabilities = session.target.capabilities();
    while let Some(page) = pages.next(session).await? {
        let mut secrets: Vec<v1::Secret> = page.objects.into_iter().filter_map(v1::Secret::from_object).collect();
        secrets.retain(|secret| is_listed(secret, &filters, &states));
        printed.is_last = page.next.is_empty();
        // We can only sort the list if it fits on one page. With several pages, we keep the manager's alphabetical
        // order, which is consistent across pages.
        if printed.is_only_page() {
            secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
        }
        session.output.page(
            &mut printed,
            &secrets,
            list.quiet,
            |secret| &secret.id,
            list_json,
            || list_table(&secrets, capabilities, time::now_ms()),
        )?;
    }
    Ok(())
}

/// Whether `secret ls` shows this secret. Configs and sources are stored as secrets too, but have their own lists.
fn is_listed(secret: &v1::Secret, filters: &Filters, states: &SecretIndex) -> bool {
    !secret.name.starts_with(CONFIG_PREFIX)
        && !secret.name.starts_with(SOURCE)
        && filters.matches_any("state", |state| states.state(secret, time::now_ms()).label() == state)
        && filters.matches_object(&secret.id, &secret.name, &secret.labels)
}

fn list_json(secret: &v1::Secret) -> Value {
    object!(secret =>
        id, name,
        version: secret.current,
        versions: secret.versions.len(),
        state: state(secret),
        labels, max_age_ms, template_driver, driver,
        rotates: policy::schedule_text(secret),
        schedule_error, rotate_hours,
        next_rotation: time::rfc3339(secret.due_at_ms),
        ends: time::rfc3339(expires_at_ms(secret).unwrap_or(0)),
        created: time::rfc3339(secret.created_at_ms),
        updated: time::rfc3339(secret.updated_at_ms),
    )
}

fn list_table(secrets: &[v1::Secret], capabilities: Capabilities, now_ms: i64) -> Table {
    let no_expiry = if capabilities.has_expiry_dates { "" } else { "unknown" };
    Table::with_rows(secrets)
        .column("ID", |secret| &secret.id)
        .column("NAME", |secret| &secret.name)
        .column("VERSION", |secret| if secret.current == 0 { "-".to_owned() } else { format!("v{}", secret.current) })
        .column("STATE", state)
        .column("DRIVER", |secret| if secret.driver.is_empty() { &secret.template_driver } else { &secret.driver })
        .column("CREATED", |secret| time::ago(secret.created_at_ms, now_ms))
        .column("UPDATED", |secret| time::ago(secret.updated_at_ms, now_ms))
        .column("ROTATES", policy::schedule_text_with_interval)
        .column("EXPIRES", |secret| match expires_at_ms(secret) {
            Some(at_ms) => wardroom_view::time::relative(now_ms, at_ms),
            None => no_expiry.to_owned(),
        })
        .build()
}

/// The state of the current version, or of the newest one if none is current.
fn state(secret: &v1::Secret) -> &'static str {
    let version = secret.current_version().or(secret.versions.last());
    match version {
        Some(version) => wardroom_view::secrets::partly_revoked_label(secret).unwrap_or(version.state().label()),
        None => "empty",
    }
}

/// Returns the secret that `reference` names, for a command that affects all of its versions.
///
/// The name of a single version, such as `db_v2`, is refused. A user who types that probably means one version, and
/// must not change or revoke all of them by accident.
pub async fn secret_unless_version_name(reference: &str, session: &Session) -> Result<v1::Secret, Report> {
    let secret = session.secret(reference).await?;
    refuse_version_name(reference, &secret)?;
    Ok(secret)
}

/// Returns the name to print for a secret: the reference that the user has typed, unless that is a prefix of the id.
pub fn display_name<'a>(reference: &'a str, secret: &'a v1::Secret) -> &'a str {
    SelectedObject { noun: "secret", reference, id: &secret.id, name: &secret.name }.display_name()
}

/// Fails if the reference is the name of one of the secret's versions, such as `db_v2`, and not of the secret itself.
fn refuse_version_name(reference: &str, secret: &v1::Secret) -> Result<(), Report> {
    if secret.name.eq_ignore_ascii_case(reference) || secret.id.starts_with(reference) {
        return Ok(());
    }
    let Some(version) = secret.versions.iter().find(|version| version.name.eq_ignore_ascii_case(reference)) else {
        return Ok(());
    };
    let name = &secret.name;
    let number = version.number;
    Err(Report::failure(format!("{reference} is version {number} of secret {name}, not a secret"))
        .hint(format!("use {name} for all versions, or `wardroom secret revoke {name}@{number}` for this version")))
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
        .column("STATE", |version| version.state().label())
        .column("SINCE", |version| time::ago(version.state_since_ms, now))
        .column("SIZE", |version| if version.size == 0 { "-".to_owned() } else { format!("{}B", version.size) })
        .column("CREATED", |version| time::ago(version.created_at_ms, now))
        .column("BY", |version| &version.created_by)
        .column("ID", |version| &version.id)
        .build();
    session.output.table(&table)?;
    print_version_notes(&secret, now, &session.output);
    Ok(())
}

/// Prints the lines below the table of versions: repeated values, the secret's policy, and its problems.
fn print_version_notes(secret: &v1::Secret, now_ms: i64, output: &Output) {
    for version in secret.versions.iter().filter(|version| version.same_as != 0) {
        output.info(&format!("v{} has the same value as v{}", version.number, version.same_as));
    }
    if secret.keep_ms > 0 {
        let keep = duration::format(secret.keep_ms);
        output.info(&format!("retention: old versions are destroyed after {keep}"));
    }
    if !secret.schedule_error.is_empty() {
        let ago = time::ago(secret.schedule_error_at_ms, now_ms).to_lowercase();
        output.info(&format!("the scheduled rotation did not start ({ago}): {}", secret.schedule_error));
    }
    if !secret.rotate_hours.is_empty() {
        output.info(&format!("rotation hours: {}", secret.rotate_hours));
    }
    if !secret.credentials.is_empty() {
        let wait = duration::format(wardroom_view::credentials::retire_after_ms(secret));
        output.info(&format!("retire after: {wait}"));
    }
    for credential in wardroom_view::credentials::pending_withdrawals(secret) {
        if !wardroom_view::credentials::is_reused_by_current_version(&credential) {
            output.info(&wardroom_view::credentials::describe_problem(&credential));
        }
    }
    if secret.lease_ms > 0 {
        let lease = duration::format(secret.lease_ms);
        output.info(&format!("lease: a disconnected worker erases the secret after {lease}"));
    }
}

fn version_json(version: &v1::Version) -> Value {
    object!(version =>
        version: version.number,
        name, id,
        state: version.state().label(),
        since: time::rfc3339(version.state_since_ms),
        size,
        created: time::rfc3339(version.created_at_ms),
        created_by, key_check, same_as,
    )
}

/// `secret holders`: lists the files of a secret on the workers, and notes where else its value may be. This also works
/// for a removed secret, as long as it has copies whose erasure isn't confirmed.
pub async fn holders(reference: &str, session: &mut Session) -> Result<(), Report> {
    let (secret, file_records) = match session.look_up::<v1::Secret>(reference).await {
        Ok(secret) => {
            let request = v1::ListRequest { secret: secret.id.clone(), ..Default::default() };
            let (_, file_records) = session.list(request).await?;
            (secret, file_records)
        }
        Err(not_found) if not_found.exit == Exit::NotFound => {
            copies_of_removed_secret(reference, session).await?.ok_or(not_found)?
        }
        Err(report) => return Err(report),
    };
    // The functions below look the secret up in the view, which we read without any secrets.
    let mut view = session.view(&[Kind::Cluster, Kind::Node]).await?;
    view.secrets.insert(secret.id.clone(), secret.clone());

    // A suspect machine is one that may have any value from before a certain time.
    for machine in Copies::find(&view, &secret.id, VersionScope::All).suspect_machines {
        session.output.warn(&format!("the secret may also be in {}", machine.location));
    }
    let stored = secret.versions.iter().filter(|version| wardroom_view::secrets::is_stored_by_docker(version));
    // Docker stores a synced version twice: with its version suffix, and under the plain name.
    let stored: BTreeSet<u32> = stored.map(|version| version.number).collect();
    if !secret.driver.is_empty() {
        session.output.note(&format!("the driver {} provides the value to each task", sanitize(&secret.driver)));
    } else if session.target.capabilities().backend == Backend::DockerSwarm && !stored.is_empty() {
        session.output.note(&format!("Docker stores {} on every manager", version_names(stored)));
    }

    let rows = holders::sorted(file_records, &view);
    if session.output.is_json() {
        return session.output.json(&holders::json(&secret, &rows, &view));
    }
    session.output.table(&holders::table(&rows, &view, time::now_ms()))
}

/// Looks for copies of a removed secret whose erasure hasn't been confirmed. Returns `None` if there are none.
/// Otherwise returns the copies, along with a placeholder secret in which only the name is set.
async fn copies_of_removed_secret(
    name: &str,
    session: &Session,
) -> Result<Option<(v1::Secret, Vec<v1::FileRecord>)>, Report> {
    let (_, mut file_records): (_, Vec<v1::FileRecord>) = session.list(v1::ListRequest::default()).await?;
    file_records.retain(|file_record| file_record.secret_name.eq_ignore_ascii_case(name));
    let Some(first) = file_records.first() else { return Ok(None) };
    let secret = v1::Secret { name: first.secret_name.clone(), ..Default::default() };
    Ok(Some((secret, file_records)))
}

#[cfg(test)]
mod tests;
