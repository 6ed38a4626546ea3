//! `wardroom secret`: creates, lists, shows, updates and removes secrets. `rotate`, `revoke` and `prune` have their own
//! files.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterObject, SOURCE, Word};
use wardroom_report::Report;
use wardroom_sources::TRIMMED;
use wardroom_view::states::States;

use crate::arguments::{Inspect, List, RotationSchedule, SecretCreate, SecretUpdate};
use crate::config::CONFIG;
use crate::filter::Filters;
use crate::id_prefix::Selected;
use crate::output::{PrintedPages, Table, natural_order, object};
use crate::session::Pages;
use crate::{Session, labels};
use crate::{batch, duration, holders, inspect, secret_policy, secret_value, time};

pub async fn inspect(arguments: &Inspect, session: &mut Session) -> Result<(), Report> {
    let look = async |session: &Session, reference: &str| Ok(inspect::secret(&session.look_up(reference).await?));
    batch::inspect(&arguments.of.references, arguments.pretty, session, look).await
}

/// The request without the value.
pub fn create_request(create: &SecretCreate) -> Result<v1::CreateSecretRequest, Report> {
    let labels = parse_labels(&create.labels)?;
    let schedule = secret_policy::schedule(&RotationSchedule { from: source_path(create), ..create.next.clone() });
    if schedule.is_some() && create.max_age.is_none() && create.next.from.is_none() {
        return Err(Report::usage("--rotate-generate and --rotate-hook need a maximum age")
            .hint("add for example --max-age 90d"));
    }
    Ok(v1::CreateSecretRequest {
        name: create.name.clone(),
        value: None,
        labels,
        max_age_ms: create.max_age.map_or(0, duration::millis),
        template_driver: create.template_driver.clone().unwrap_or_default(),
        schedule,
    })
}

/// The path at the source. With `--trim`, the managers trim each value that they read.
fn source_path(create: &SecretCreate) -> Option<String> {
    let end = if create.source.trim { TRIMMED } else { "" };
    create.next.from.as_ref().map(|from| format!("{from}{end}"))
}

pub async fn create(create: &SecretCreate, session: &mut Session) -> Result<(), Report> {
    let request = create_request(create)?;
    let value = match source_path(create) {
        None => secret_value::read(&create.source)?,
        Some(_) if create.source.file.is_some() || create.source.generate.is_some() => {
            return Err(Report::usage("a file and --from cannot be used together").hint("remove one of them"));
        }
        Some(from) => v1::Value::at_source(&from),
    };
    let message = v1::CreateSecretRequest { value: Some(value), ..request };
    let made = session.call(message).await?;
    let document =
        json!({ "id": made.id, "name": create.name, "version": 1, "version_id": made.version_id, "index": made.index });
    session.output.tell(&made.id, &document)
}

pub fn parse_labels(texts: &[String]) -> Result<BTreeMap<String, String>, Report> {
    labels::parse(texts.iter().map(String::as_str)).map_err(|wrong| {
        Report::usage(format!("invalid label '{wrong}': the key before = is missing")).hint("write -l key=value")
    })
}

/// The filter keys of Docker, and the state that `wardroom status` and the console show.
const FILTERS: &[&str] = &["id", "name", "label", "state"];

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, FILTERS)?;
    let states = if filters.has("state") {
        let kinds = [Kind::Secret, Kind::Service, Kind::Rotation, Kind::Holding];
        States::of(&session.summary(&kinds).await?, time::now_ms())
    } else {
        States::default()
    };
    let is_meant = |it: &v1::Secret| {
        !it.name.starts_with(CONFIG)
            && !it.name.starts_with(SOURCE)
            && filters.any("state", |wanted| states.state(it, time::now_ms()).word() == wanted)
            && filters.named(&it.id, &it.name, &it.labels)
    };
    let name_parts = filters.values("name").map(str::to_owned).collect();
    let mut pages = Pages::new(v1::ListRequest { kind: Kind::Secret.into(), name_parts, ..Default::default() });
    let mut printed = PrintedPages::default();
    while let Some(page) = pages.next(session).await? {
        let mut secrets: Vec<v1::Secret> = page.objects.into_iter().filter_map(v1::Secret::of).collect();
        secrets.retain(is_meant);
        printed.is_last = page.next.is_empty();
        // Several pages are in alphabetical order.
        if printed.is_whole() {
            secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
        }
        let table = || list_table(&secrets, time::now_ms());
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
        labels, max_age_ms, template_driver,
        rotates: secret_policy::rotates(secret),
        schedule_error,
        created: time::rfc3339(secret.created_at_ms),
        updated: time::rfc3339(secret.updated_at_ms),
    )
}

fn list_table(secrets: &[v1::Secret], now_ms: i64) -> Table {
    let mut table = Table::new(&["ID", "NAME", "VERSION", "STATE", "DRIVER", "CREATED", "UPDATED", "ROTATES"]);
    for secret in secrets {
        let version = if secret.current == 0 { "-".to_owned() } else { format!("v{}", secret.current) };
        table.row([
            secret.id.as_str(),
            &secret.name,
            &version,
            state(secret),
            &secret.template_driver,
            &time::ago(secret.created_at_ms, now_ms),
            &time::ago(secret.updated_at_ms, now_ms),
            &secret_policy::rotates(secret),
        ]);
    }
    table
}

/// The state of the current version, or of the newest one if none is current.
fn state(secret: &v1::Secret) -> &'static str {
    let version = secret.current_version().or(secret.versions.last());
    version.map_or("empty", |version| version.state().word())
}

pub async fn remove(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        let secret = whole_secret(reference, session).await?;
        let before = services_without_rollback(&session.services().await?, &secret.id);
        let message = v1::RemoveSecretRequest { reference: reference.to_owned() };
        let answer = session.call_about(message, Kind::Secret, reference).await?;
        if !before.is_empty() {
            session.output.note(&format!(
                "note: can no longer be rolled back, because the previous spec used {reference}: {before}"
            ));
        }
        Ok(answer.id)
    })
    .await
}

/// The services whose previous spec uses the secret. They cannot be rolled back once the secret is removed.
fn services_without_rollback(services: &[v1::Service], secret_id: &str) -> String {
    let names = services.iter().filter_map(|service| {
        let before = service.previous_spec.as_ref()?;
        before.grants_secret(secret_id).then_some(before.name.as_str())
    });
    names.collect::<Vec<_>>().join(", ")
}

/// The request for the given options. Omitted options change nothing.
fn update_request(update: &SecretUpdate) -> Result<v1::UpdateSecretRequest, Report> {
    let request = v1::UpdateSecretRequest {
        reference: update.reference.clone(),
        label_add: parse_labels(&update.label_add)?,
        label_rm: update.label_rm.clone(),
        max_age_ms: update.max_age.map(duration::millis),
        keep_versions: update.keep,
        lease_ms: update.lease.map(duration::millis),
        keep_ms: update.keep_for.map(duration::millis),
        schedule: secret_policy::schedule(&update.next),
        schedule_off: update.rotate_off,
    };
    let unchanged = v1::UpdateSecretRequest { reference: update.reference.clone(), ..Default::default() };
    if request == unchanged {
        return Err(Report::usage("nothing to change").hint(
            "give --label-add, --label-rm, --max-age, --keep, --keep-for, --from, --rotate-generate, --rotate-hook, \
             --rotate-off or --lease; to set a new value, use `secret rotate`",
        ));
    }
    Ok(request)
}

pub async fn update(update: &SecretUpdate, session: &mut Session) -> Result<(), Report> {
    let message = update_request(update)?;
    whole_secret(&update.reference, session).await?;
    let answer = session.call_about(message, Kind::Secret, &update.reference).await?;
    session.output.tell(&update.reference, &json!({ "id": answer.id, "index": answer.index }))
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
    Selected { noun: "secret", reference, id: &secret.id, name: &secret.name }.shown()
}

fn refuse_version_name(reference: &str, secret: &v1::Secret) -> Result<(), Report> {
    let is_secret = secret.name.eq_ignore_ascii_case(reference) || secret.id.starts_with(reference);
    let version = secret.versions.iter().find(|version| version.name.eq_ignore_ascii_case(reference));
    match version {
        Some(version) if !is_secret => {
            let (name, number) = (&secret.name, version.number);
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
    let mut table = Table::new(&["VERSION", "NAME", "STATE", "SINCE", "SIZE", "CREATED", "BY", "ID"]);
    for version in &secret.versions {
        table.row([
            &format!("v{}", version.number),
            &version.name,
            version.state().word(),
            &time::ago(version.state_since_ms, now),
            &if version.size == 0 { "-".to_owned() } else { format!("{}B", version.size) },
            &time::ago(version.created_at_ms, now),
            &version.created_by,
            &version.id,
        ]);
    }
    session.output.table(&table)?;
    if secret.keep_ms > 0 {
        let keep = duration::text(secret.keep_ms);
        session.output.note(&format!("kept for: old versions are destroyed after {keep}"));
    }
    if !secret.schedule_error.is_empty() {
        let ago = time::ago(secret.schedule_error_at_ms, now).to_lowercase();
        session.output.note(&format!("the scheduled rotation did not start ({ago}): {}", secret.schedule_error));
    }
    if secret.lease_ms > 0 {
        let lease = duration::text(secret.lease_ms);
        session.output.note(&format!("lease: a disconnected worker erases the secret after {lease}"));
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
        created_by, key_check,
    )
}

pub async fn holders(reference: &str, session: &mut Session) -> Result<(), Report> {
    let secret: v1::Secret = session.look_up(reference).await?;
    let nodes = session.view(&[Kind::Node]).await?;
    let ask = v1::ListRequest { secret: secret.id.clone(), ..Default::default() };
    let rows = holders::sorted(session.list(ask).await?.1, &nodes);
    if session.output.is_json() {
        return session.output.json(&holders::json(&secret, &rows, &nodes));
    }
    session.output.table(&holders::table(&rows, &nodes, time::now_ms()))
}

#[cfg(test)]
#[path = "secret_tests.rs"]
mod tests;
