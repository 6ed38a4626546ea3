//! `wardroom context import`: copies secrets, configs and grants from a Docker Swarm. Docker never returns secret
//! values, so they come from files, or from a temporary service on the Swarm that reads them once.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::json;
use wardroom_api::v1;
use wardroom_report::Report;
use wardroom_spec::config_name::CONFIG;

use crate::arguments::ContextImport;
use crate::connection::endpoint::{self, ClusterEndpoint};
use crate::go_template::standard_output;
use crate::input::secret_value;
use crate::output::Table;
use crate::secret_value::Addition;
use crate::session::Session;
use crate::{batch, plan};

/// The first word of the detail of each secret that is copied.
const COPIED: &str = "copied";

/// A secret of the Swarm, and the value that was found for it.
struct SwarmSecret {
    secret: v1::Secret,
    /// The current version, with Docker's id and name.
    current: v1::Version,
    value: Option<v1::Value>,
    detail: &'static str,
}

pub async fn run(import: &ContextImport, session: &mut Session) -> Result<(), Report> {
    let theirs = ClusterEndpoint::of_name(&import.name, &endpoint::environment)?;
    if !theirs.is_swarm() || session.target.is_swarm() {
        return Err(Report::usage("secrets can only be imported from a Docker Swarm into a wardroom cluster")
            .hint("name the context of the Swarm, and select the target cluster with --context or --host"));
    }
    let source = Session::new(theirs, standard_output(session.output.format.clone()))?;
    let here: BTreeSet<String> = session.secrets().await?.into_iter().map(|secret| secret.name).collect();
    let mut found = Vec::new();
    for secret in source.secrets().await?.into_iter().filter(|secret| secret.current > 0) {
        let current = secret.versions.iter().find(|version| version.number == secret.current);
        let current = current.cloned().unwrap_or_default();
        let (value, detail) = if here.contains(&secret.name) {
            (None, "exists already")
        } else {
            value_of(&secret, &current.name, import, &source).await?
        };
        found.push(SwarmSecret { secret, current, value, detail });
    }
    if import.read_values && !import.plan {
        read(&mut found, import, &source).await?;
    }
    let mut grants = grants(&source, session).await?;
    let mut failed = Vec::new();
    if import.plan {
        let new = found.iter().filter(|one| one.detail.starts_with(COPIED));
        let new = new.map(|one| plan::new_secret(&one.secret.name)).collect();
        failed.extend(plan::check_new_secrets(new, session).await.err());
    } else {
        for one in found.iter_mut().filter(|one| one.value.is_some()) {
            let made = create(one, session).await;
            if made.is_err() {
                one.detail = "could not be created";
            }
            batch::keep(&mut failed, made)?;
        }
    }
    let copied = found.iter().filter(|one| one.detail.starts_with(COPIED));
    let copied: BTreeSet<&str> = copied.map(|one| one.secret.name.as_str()).collect();
    for change in &mut grants {
        let is_there =
            |grant: &v1::Grant| here.contains(&grant.secret_name) || copied.contains(grant.secret_name.as_str());
        change.add.retain(is_there);
        if !change.add.is_empty() && !import.plan {
            let granted = grant(change.clone(), session).await;
            if granted.is_err() {
                change.add.clear();
            }
            batch::keep(&mut failed, granted)?;
        }
    }
    show(import, &found, &grants, session)?;
    batch::combine_errors(failed)
}

async fn grant(change: v1::GrantChange, session: &Session) -> Result<(), Report> {
    let service = change.service.clone();
    let message = v1::UpdateGrantsRequest { changes: vec![change], ..Default::default() };
    let granted = session.call(message).await.map(drop);
    granted.map_err(|error| Report::from(error).after(format!("cannot grant secrets to service {service}")))
}

async fn value_of(
    secret: &v1::Secret,
    docker_name: &str,
    import: &ContextImport,
    source: &Session,
) -> Result<(Option<v1::Value>, &'static str), Report> {
    if secret.name.starts_with(CONFIG) {
        let message = v1::ReadConfigRequest { reference: secret.id.clone(), ..Default::default() };
        return Ok((Some(v1::Value::from_bytes(source.call(message).await?.data)), "copied with its data"));
    }
    let file = |folder: &Path| {
        [docker_name, &secret.name].map(|name| folder.join(name)).into_iter().find(|path| path.is_file())
    };
    if let Some(path) = import.values.as_deref().and_then(file) {
        let (value, additions) = secret_value::of_file(&path)?;
        let state = match additions.first() {
            None => "copied with the value in its file",
            Some(Addition::ByteOrderMark) => "copied with the value in its file, which begins with a byte order mark",
            Some(Addition::Utf16) => "copied with the value in its file, which is encoded as UTF-16",
            Some(Addition::Newline) => "copied with the value in its file, which ends with a newline",
        };
        return Ok((Some(value), state));
    }
    if !secret.template_driver.is_empty() {
        // A service would read the expanded template, not the template itself.
        return Ok((None, "is a template, which Docker does not return; use --values FOLDER"));
    }
    Ok(if import.read_values {
        (None, "copied with the value that a service reads")
    } else {
        (None, "has no known value; use --values FOLDER or --read-values")
    })
}

/// Reads all missing values with one service.
async fn read(found: &mut [SwarmSecret], import: &ContextImport, source: &Session) -> Result<(), Report> {
    let mut open: Vec<&mut SwarmSecret> =
        found.iter_mut().filter(|one| one.detail.ends_with("a service reads")).collect();
    if open.is_empty() {
        return Ok(());
    }
    let names: Vec<(String, String)> =
        open.iter().map(|one| (one.current.id.clone(), one.current.name.clone())).collect();
    let values = wardroom_docker::read_values::read(&source.target.engine()?, &import.image, &names).await;
    let values = values.map_err(|detail| {
        Report::failure(format!("cannot read the values, so nothing was imported: {detail}"))
            .hint("choose an image with --image that the engine can pull and that contains `cat`")
    })?;
    for (one, value) in open.iter_mut().zip(values) {
        one.value = Some(v1::Value::from_bytes(value.expose().to_vec()));
    }
    Ok(())
}

async fn create(one: &mut SwarmSecret, session: &Session) -> Result<(), Report> {
    let message = v1::CreateSecretRequest {
        name: one.secret.name.clone(),
        value: one.value.take(),
        labels: one.secret.labels.clone(),
        template_driver: one.secret.template_driver.clone(),
        ..Default::default()
    };
    let made = session.call(message).await.map(drop);
    made.map_err(|error| {
        Report::from(error)
            .after(&one.secret.name)
            .hint("resolve the cause, then import again; existing secrets are skipped")
    })
}

/// The grants of services on the Swarm that the services of the same name in this cluster do not have.
async fn grants(source: &Session, session: &Session) -> Result<Vec<v1::GrantChange>, Report> {
    let own: BTreeMap<String, v1::ServiceSpec> = specs(session).await?;
    let theirs = specs(source).await?;
    let mut changes = Vec::new();
    for (name, spec) in theirs {
        let Some(here) = own.get(&name) else { continue };
        let is_new = |grant: &v1::Grant| !here.grants.iter().any(|old| old.target == grant.target);
        let add = spec.grants.into_iter().filter(is_new).map(|grant| v1::Grant {
            secret_id: String::new(),
            on_change: v1::OnChange::Unspecified.into(),
            ..grant
        });
        let add: Vec<v1::Grant> = add.collect();
        if !add.is_empty() {
            changes.push(v1::GrantChange { service: name, add, ..Default::default() });
        }
    }
    Ok(changes)
}

async fn specs(session: &Session) -> Result<BTreeMap<String, v1::ServiceSpec>, Report> {
    let specs = session.services().await?.into_iter().filter_map(|service| service.spec);
    Ok(specs.map(|spec| (spec.name.clone(), spec)).collect())
}

fn show(
    import: &ContextImport,
    found: &[SwarmSecret],
    grants: &[v1::GrantChange],
    session: &mut Session,
) -> Result<(), Report> {
    let mut table = Table::new(&["ACTION", "SECRET", "DETAIL"]);
    for one in found {
        let action = if one.detail.starts_with(COPIED) { "create" } else { "leave" };
        table.row([action, &one.secret.name, one.detail]);
    }
    for change in grants {
        for grant in &change.add {
            let detail = format!("{} reads it at {}", change.service, grant.target);
            table.row(["grant", &grant.secret_name, &detail]);
        }
    }
    if session.output.is_json() {
        let document = json!({ "context": import.name, "plan": import.plan, "steps": table.objects() });
        return session.output.json(&document);
    }
    session.output.table(&table)
}
