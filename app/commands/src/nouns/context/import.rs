//! `wardroom context import`: copies secrets, configs and grants from a Docker Swarm. Docker never returns secret
//! values, so they come from files, or from a temporary service on the Swarm that reads them once.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::{Executor, Kind, PlanAction};
use wardroom_docker::imports::{self, Imports, ValueId};
use wardroom_report::Report;
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_view::Backend;
use wardroom_view::format::count;
use wardroom_view::rotations::is_running;

use crate::connection::endpoint::{self, ClusterEndpoint};

use crate::batch;
use crate::input::secret_value;
use crate::output::Ask;
use crate::output::Listing;
use crate::output::Plan;
use crate::output::Table;
use crate::secret_value::Addition;
use crate::session::Session;

/// The target cluster is not an argument here: it comes from the global options `--context` and `--host`.
#[derive(Debug, Args)]
pub struct ContextImport {
    /// Context that points to the Docker Swarm
    pub name: String,
    /// Read values from the files in this directory, each named after its secret
    #[arg(long, value_name = "DIR")]
    pub values: Option<PathBuf>,
    /// Run a temporary service on the Swarm to read any missing values
    #[arg(long)]
    pub read_values: bool,
    /// Set the image for the temporary service; any image with `cat` works
    #[arg(long, value_name = "IMAGE", default_value = "busybox", requires = "read_values")]
    pub image: String,
}

/// What the import does with a secret of the Swarm.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ImportAction {
    /// The secret is copied, and we already have its value. The text tells the user where the value came from.
    Copy(&'static str),
    /// The secret is copied, but we first have to get its value by running a temporary service on the Swarm.
    ReadByService,
    /// The secret is not copied, for this reason.
    Skip(&'static str),
}

impl ImportAction {
    fn is_copied(self) -> bool {
        !matches!(self, Self::Skip(_))
    }

    fn detail(self) -> &'static str {
        match self {
            Self::Copy(detail) | Self::Skip(detail) => detail,
            Self::ReadByService => "copied, with the value read by a temporary service",
        }
    }
}

/// A secret of the Swarm, and the value that was found for it.
struct SwarmSecret {
    secret: v1::Secret,
    /// The current version, with Docker's id and name.
    current: v1::Version,
    value: Option<v1::Value>,
    action: ImportAction,
    /// The id of the secret that an earlier import has created, and that this one brings up to date.
    updates: Option<String>,
}

impl SwarmSecret {
    fn step(&self) -> (PlanAction, &'static str) {
        match (self.action.is_copied(), &self.updates) {
            (false, _) => (PlanAction::Keep, "leave"),
            (true, None) => (PlanAction::Create, "create"),
            (true, Some(_)) => (PlanAction::Swap, "update"),
        }
    }
}

/// `context import`: creates the Docker Swarm's secrets and configs in the selected cluster, and then grants them to
/// the services that have the same name in both clusters. A failure for one object doesn't stop the others.
pub async fn run(import: &ContextImport, session: &mut Session) -> Result<(), Report> {
    let swarm = connect_to_swarm(import, session)?;
    let existing = session.secrets().await?;
    let existing_names: BTreeSet<String> = existing.iter().map(|secret| secret.name.clone()).collect();
    let copies = untouched_copies(&existing, &swarm, session).await?;
    let mut entries = swarm_secrets(import, &existing_names, &copies, &swarm).await?;
    let mut grants = missing_grants(&swarm, session).await?;
    drop_impossible_grants(&mut grants, &existing_names, &entries);
    if !session.approve_plan(Ask::Never, plan(import, &entries, &grants)).await? {
        // The user only wanted the plan. Still report any name that the managers would refuse.
        return session.check_new_secrets(copied_names(&entries)).await;
    }

    read_missing_values(&mut entries, import, &swarm).await?;
    let mut errors = Vec::new();
    let mut imported = Imports::new();
    for entry in entries.iter_mut().filter(|entry| entry.value.is_some()) {
        let result =
            store(entry, session).await.map(|id| imported.extend(id.map(|id| (entry.secret.name.clone(), id))));
        if result.is_err() {
            entry.action = ImportAction::Skip("could not be created");
        }
        batch::collect_error(&mut errors, result)?;
    }

    if let Err(error) = imports::add(&swarm.target.engine()?, &imported).await {
        session
            .output
            .warn(&format!("a take-over will not notice if Docker's values change after this import: {error}"));
    }

    // Some secrets may have failed to be created, so check the grants again.
    drop_impossible_grants(&mut grants, &existing_names, &entries);
    for change in grants.iter_mut().filter(|change| !change.add.is_empty()) {
        let result = grant(change.clone(), session).await;
        if result.is_err() {
            // The final listing shows only the grants that were made.
            change.add.clear();
        }
        batch::collect_error(&mut errors, result)?;
    }

    let Listing { table, document } = listing(import, &entries, &grants, Stage::Done);
    if session.output.is_json() {
        session.output.json(&document)?;
    } else {
        session.output.table(&table)?;
    }
    batch::combine_errors(errors)
}

/// Connects to the context that we import from. Fails unless that context is a Docker Swarm and `session` is connected
/// to a wardroom cluster.
fn connect_to_swarm(import: &ContextImport, session: &Session) -> Result<Session, Report> {
    let swarm = ClusterEndpoint::from_context_name(&import.name, &endpoint::environment)?;
    if swarm.capabilities().backend == Backend::Wardroom
        || session.target.capabilities().backend == Backend::DockerSwarm
    {
        return Err(Report::usage("secrets can only be imported from a Docker Swarm into a wardroom cluster")
            .hint("specify the Swarm's context, and select the destination cluster with --context or --host"));
    }
    Session::connect(swarm, session.output.clone())
}

/// The secrets that are still as an earlier import has left them, and that no program of the cluster uses.
async fn untouched_copies(existing: &[v1::Secret], swarm: &Session, session: &Session) -> Result<Imports, Report> {
    let earlier = imports::read(&swarm.target.engine()?).await;
    let mut copies = earlier.map_err(|error| Report::failure(format!("cannot read the earlier imports: {error}")))?;
    let programs = specs_by_name(session).await?.into_values().filter(|spec| spec.executor() != Executor::Swarm);
    let used: BTreeSet<String> = programs.flat_map(|spec| spec.grants).map(|grant| grant.secret_id).collect();
    let unused = existing.iter().filter(|secret| secret.template_driver.is_empty() && !used.contains(&secret.id));
    let current: BTreeSet<_> = unused.map(|secret| (secret.id.as_str(), secret.current)).collect();
    copies.retain(|_, copy| current.contains(&(copy.secret_id.as_str(), copy.version)));
    Ok(copies)
}

/// Lists the Swarm's secrets and configs that have a current version, and decides what to do with each.
/// `existing_names` are those of the secrets in the destination cluster.
async fn swarm_secrets(
    import: &ContextImport,
    existing_names: &BTreeSet<String>,
    copies: &Imports,
    swarm: &Session,
) -> Result<Vec<SwarmSecret>, Report> {
    let rotations = swarm.view(&[Kind::Rotation]).await?;
    let mut entries = Vec::new();
    for secret in swarm.secrets().await?.into_iter().filter(|secret| secret.current > 0) {
        let current = secret.versions.iter().find(|version| version.number == secret.current);
        let current = current.cloned().unwrap_or_default();
        // A file may be outdated, so only Docker's own value updates a copy.
        let updates = copies
            .get(&secret.name)
            .filter(|_| import.read_values && import.values.is_none())
            .map(|copy| copy.secret_id.clone());
        let (value, action) = if existing_names.contains(&secret.name) && updates.is_none() {
            (None, ImportAction::Skip("already exists; Docker's value may differ, and is not copied"))
        } else if rotations.rotation_of_secret(&secret.id).is_some_and(is_running) {
            (None, ImportAction::Skip("is being rotated; import again when that has finished"))
        } else {
            find_value(&secret, &current.name, import, swarm).await?
        };
        entries.push(SwarmSecret { secret, current, value, action, updates });
    }
    Ok(entries)
}

fn plan(import: &ContextImport, entries: &[SwarmSecret], grants: &[v1::GrantChange]) -> Plan {
    let mut plan = Plan::new(format!("Import from {}", import.name), "import it", &import.name);
    for entry in entries {
        let (action, _) = entry.step();
        plan.step(action, &entry.secret.name, entry.action.detail());
    }
    for change in grants.iter().filter(|change| !change.add.is_empty()) {
        plan.step(PlanAction::Swap, &change.service, format!("gets {}", count(change.add.len(), "secret")));
    }
    plan.listing = Some(listing(import, entries, grants, Stage::Planned));
    plan
}

fn copied_names(entries: &[SwarmSecret]) -> BTreeSet<&str> {
    entries
        .iter()
        .filter(|entry| entry.action.is_copied() && entry.updates.is_none())
        .map(|entry| entry.secret.name.as_str())
        .collect()
}

/// Removes each grant whose secret will be missing from the destination cluster, because it doesn't exist there and
/// isn't being copied.
fn drop_impossible_grants(grants: &mut [v1::GrantChange], existing_names: &BTreeSet<String>, entries: &[SwarmSecret]) {
    let copied_names = copied_names(entries);
    for change in grants {
        change.add.retain(|grant| {
            existing_names.contains(&grant.secret_name) || copied_names.contains(grant.secret_name.as_str())
        });
    }
}

async fn grant(change: v1::GrantChange, session: &Session) -> Result<(), Report> {
    let service = change.service.clone();
    let message = v1::UpdateGrantsRequest { changes: vec![change], ..Default::default() };
    match session.call(message).await {
        Ok(_) => Ok(()),
        Err(error) => Err(Report::from(error).with_context(format!("cannot grant secrets to service {service}"))),
    }
}

/// Looks for the value of one of the Swarm's secrets or configs. Returns the value if it is available now, and what the
/// import should do with the secret.
async fn find_value(
    secret: &v1::Secret,
    docker_name: &str,
    import: &ContextImport,
    swarm: &Session,
) -> Result<(Option<v1::Value>, ImportAction), Report> {
    if secret.name.starts_with(CONFIG_PREFIX) {
        let message = v1::ReadConfigRequest { reference: secret.id.clone(), ..Default::default() };
        let data = swarm.call(message).await?.data;
        return Ok((Some(v1::Value::from_bytes(data)), ImportAction::Copy("copied with its data")));
    }

    if let Some(directory) = &import.values
        && let Some(path) = first_existing_file(directory, &[docker_name, &secret.name])
    {
        let (value, additions) = secret_value::from_file(&path, &swarm.input)?;
        let detail = match additions.first() {
            None => "copied, with the value from its file",
            Some(Addition::ByteOrderMark) => {
                "copied, with the value from its file, which starts with a byte order mark"
            }
            Some(Addition::Utf16) => "copied, with the value from its file, which is encoded as UTF-16",
            Some(Addition::Newline) => "copied, with the value from its file, which ends with a newline",
        };
        return Ok((Some(value), ImportAction::Copy(detail)));
    }

    let action = if !secret.template_driver.is_empty() {
        // Reading the value through a temporary service doesn't work for a template, because the service would see the
        // expanded text instead of the template.
        ImportAction::Skip("is a template, which Docker does not return; use --values DIR")
    } else if import.read_values {
        ImportAction::ReadByService
    } else {
        ImportAction::Skip("has no known value; use --values DIR or --read-values")
    };
    Ok((None, action))
}

fn first_existing_file(directory: &Path, names: &[&str]) -> Option<PathBuf> {
    names.iter().map(|name| directory.join(name)).find(|path| path.is_file())
}

/// Runs one temporary service on the Swarm to read all values that are still missing.
async fn read_missing_values(
    entries: &mut [SwarmSecret],
    import: &ContextImport,
    swarm: &Session,
) -> Result<(), Report> {
    let mut unread: Vec<&mut SwarmSecret> =
        entries.iter_mut().filter(|entry| entry.action == ImportAction::ReadByService).collect();
    if unread.is_empty() {
        return Ok(());
    }

    let ids_and_names: Vec<(String, String)> =
        unread.iter().map(|entry| (entry.current.id.clone(), entry.current.name.clone())).collect();
    let values = wardroom_docker::read_values::read(&swarm.target.engine()?, &import.image, &ids_and_names).await;
    let values = values.map_err(|detail| {
        Report::failure(format!("cannot read the values, so nothing was imported: {detail}"))
            .hint("use --image to choose an image that the engine can pull and that contains `cat`")
    })?;
    for (entry, value) in unread.iter_mut().zip(values) {
        entry.value = Some(v1::Value::from_bytes(value.expose().to_vec()));
    }
    Ok(())
}

/// Returns the new version, unless the value has not changed since the last import.
async fn store(entry: &mut SwarmSecret, session: &Session) -> Result<Option<ValueId>, Report> {
    if let Some(secret_id) = entry.updates.clone() {
        let (reference, value) = (secret_id.clone(), entry.value.take());
        let message = v1::RotateSecretRequest { reference, value, if_changed: true, ..Default::default() };
        let answer =
            session.call(message).await.map_err(|error| Report::from(error).with_context(&entry.secret.name))?;
        if answer.rotation_id.is_empty() {
            entry.action = ImportAction::Skip("already exists");
            return Ok(None);
        }
        return Ok(Some(ValueId { secret_id, version: answer.version }));
    }
    let message = v1::CreateSecretRequest {
        name: entry.secret.name.clone(),
        value: entry.value.take(),
        labels: entry.secret.labels.clone(),
        template_driver: entry.secret.template_driver.clone(),
        ..Default::default()
    };
    match session.call(message).await {
        Ok(created) => Ok(Some(ValueId { secret_id: created.id, version: 1 })),
        Err(error) => Err(Report::from(error)
            .with_context(&entry.secret.name)
            .hint("fix the cause, then import again; existing secrets are skipped")),
    }
}

/// For each service that exists in both clusters, returns the grants (uses of a secret) that it has on the Docker Swarm
/// but lacks in the destination. Two grants count as the same if they have the same target file name.
async fn missing_grants(swarm: &Session, session: &Session) -> Result<Vec<v1::GrantChange>, Report> {
    let destination_specs = specs_by_name(session).await?;
    let swarm_specs = specs_by_name(swarm).await?;
    let mut changes = Vec::new();
    for (name, swarm_spec) in swarm_specs {
        let Some(destination_spec) = destination_specs.get(&name) else { continue };
        let mut add = Vec::new();
        for grant in swarm_spec.grants {
            let has_target = destination_spec.grants.iter().any(|existing| existing.target == grant.target);
            if !has_target {
                // The destination finds the secret by name, and uses its own default for `on-change`.
                add.push(v1::Grant { secret_id: String::new(), on_change: v1::OnChange::Unspecified.into(), ..grant });
            }
        }
        if !add.is_empty() {
            changes.push(v1::GrantChange { service: name, add, ..Default::default() });
        }
    }
    Ok(changes)
}

async fn specs_by_name(session: &Session) -> Result<BTreeMap<String, v1::ServiceSpec>, Report> {
    let specs = session.services().await?.into_iter().filter_map(|service| service.spec);
    Ok(specs.map(|spec| (spec.name.clone(), spec)).collect())
}

/// How far an import has got.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Planned,
    Done,
}

/// Lists the secrets and grants of the import, as a table and as JSON.
fn listing(import: &ContextImport, entries: &[SwarmSecret], grants: &[v1::GrantChange], stage: Stage) -> Listing {
    let mut table = Table::new(&["ACTION", "SECRET", "DETAIL"]);
    for entry in entries {
        let (_, action) = entry.step();
        table.row([action, &entry.secret.name, entry.action.detail()]);
    }
    for change in grants {
        for grant in &change.add {
            let detail = format!("{} reads it at {}", change.service, grant.target);
            table.row(["grant", &grant.secret_name, &detail]);
        }
    }
    Listing {
        document: json!({ "context": import.name, "plan": stage == Stage::Planned, "steps": table.objects() }),
        table,
    }
}
