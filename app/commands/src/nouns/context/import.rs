//! `wardroom context import`: copies secrets, configs and grants from a Docker Swarm. Docker never returns secret
//! values, so they come from files, or from a temporary service on the Swarm that reads them once.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_report::Report;
use wardroom_spec::config_name::CONFIG;
use wardroom_view::Backend;
use wardroom_view::format::count;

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

/// What becomes of a secret of the Swarm.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It is copied with a value that is known, for this reason.
    Copied(&'static str),
    /// It is copied with the value that a temporary service reads.
    ReadByService,
    Left(&'static str),
}

impl Fate {
    fn is_copied(self) -> bool {
        !matches!(self, Self::Left(_))
    }

    fn detail(self) -> &'static str {
        match self {
            Self::Copied(detail) | Self::Left(detail) => detail,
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
    fate: Fate,
}

pub async fn run(import: &ContextImport, session: &mut Session) -> Result<(), Report> {
    let theirs = ClusterEndpoint::of_name(&import.name, &endpoint::environment)?;
    if theirs.capabilities().backend == Backend::Wardroom
        || session.target.capabilities().backend == Backend::DockerSwarm
    {
        return Err(Report::usage("secrets can only be imported from a Docker Swarm into a wardroom cluster")
            .hint("specify the Swarm's context, and select the destination cluster with --context or --host"));
    }
    let source = Session::connect(theirs, session.output.clone())?;
    let here: BTreeSet<String> = session.secrets().await?.into_iter().map(|secret| secret.name).collect();
    let mut found = Vec::new();
    for secret in source.secrets().await?.into_iter().filter(|secret| secret.current > 0) {
        let current = secret.versions.iter().find(|version| version.number == secret.current);
        let current = current.cloned().unwrap_or_default();
        let (value, fate) = if here.contains(&secret.name) {
            (None, Fate::Left("already exists"))
        } else {
            value_of(&secret, &current.name, import, &source).await?
        };
        found.push(SwarmSecret { secret, current, value, fate });
    }
    let mut grants = grants(&source, session).await?;
    keep_possible(&mut grants, &here, &found);
    let mut plan = Plan::new(format!("Import from {}", import.name), "import it", &import.name);
    for one in &found {
        let action = if one.fate.is_copied() { PlanAction::Create } else { PlanAction::Keep };
        plan.step(action, &one.secret.name, one.fate.detail());
    }
    for change in grants.iter().filter(|change| !change.add.is_empty()) {
        plan.step(PlanAction::Swap, &change.service, format!("gets {}", count(change.add.len(), "secret")));
    }
    plan.listing = Some(listing(import, &found, &grants, true));
    if !session.approve_plan(Ask::Never, plan).await? {
        return session.check_new_secrets(copied(&found)).await;
    }
    read(&mut found, import, &source).await?;
    let mut failed = Vec::new();
    for one in found.iter_mut().filter(|one| one.value.is_some()) {
        let made = create(one, session).await;
        if made.is_err() {
            one.fate = Fate::Left("could not be created");
        }
        batch::keep(&mut failed, made)?;
    }
    keep_possible(&mut grants, &here, &found);
    for change in grants.iter_mut().filter(|change| !change.add.is_empty()) {
        let granted = grant(change.clone(), session).await;
        if granted.is_err() {
            change.add.clear();
        }
        batch::keep(&mut failed, granted)?;
    }
    let Listing { table, document } = listing(import, &found, &grants, false);
    if session.output.is_json() {
        session.output.json(&document)?;
    } else {
        session.output.table(&table)?;
    }
    batch::combine_errors(failed)
}

fn copied(found: &[SwarmSecret]) -> BTreeSet<&str> {
    found.iter().filter(|one| one.fate.is_copied()).map(|one| one.secret.name.as_str()).collect()
}

/// Drops the grants of secrets that this cluster neither has nor gets.
fn keep_possible(grants: &mut [v1::GrantChange], here: &BTreeSet<String>, found: &[SwarmSecret]) {
    let copied = copied(found);
    for change in grants {
        change.add.retain(|grant| here.contains(&grant.secret_name) || copied.contains(grant.secret_name.as_str()));
    }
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
) -> Result<(Option<v1::Value>, Fate), Report> {
    if secret.name.starts_with(CONFIG) {
        let message = v1::ReadConfigRequest { reference: secret.id.clone(), ..Default::default() };
        return Ok((
            Some(v1::Value::from_bytes(source.call(message).await?.data)),
            Fate::Copied("copied with its data"),
        ));
    }
    let file = |folder: &Path| {
        [docker_name, &secret.name].map(|name| folder.join(name)).into_iter().find(|path| path.is_file())
    };
    if let Some(path) = import.values.as_deref().and_then(file) {
        let (value, additions) = secret_value::of_file(&path, &source.input)?;
        let state = match additions.first() {
            None => "copied, with the value from its file",
            Some(Addition::ByteOrderMark) => {
                "copied, with the value from its file, which starts with a byte order mark"
            }
            Some(Addition::Utf16) => "copied, with the value from its file, which is encoded as UTF-16",
            Some(Addition::Newline) => "copied, with the value from its file, which ends with a newline",
        };
        return Ok((Some(value), Fate::Copied(state)));
    }
    if !secret.template_driver.is_empty() {
        // A service would read the expanded template, not the template itself.
        return Ok((None, Fate::Left("is a template, which Docker does not return; use --values DIR")));
    }
    Ok(if import.read_values {
        (None, Fate::ReadByService)
    } else {
        (None, Fate::Left("has no known value; use --values DIR or --read-values"))
    })
}

/// Reads all missing values with one service.
async fn read(found: &mut [SwarmSecret], import: &ContextImport, source: &Session) -> Result<(), Report> {
    let mut open: Vec<&mut SwarmSecret> = found.iter_mut().filter(|one| one.fate == Fate::ReadByService).collect();
    if open.is_empty() {
        return Ok(());
    }
    let names: Vec<(String, String)> =
        open.iter().map(|one| (one.current.id.clone(), one.current.name.clone())).collect();
    let values = wardroom_docker::read_values::read(&source.target.engine()?, &import.image, &names).await;
    let values = values.map_err(|detail| {
        Report::failure(format!("cannot read the values, so nothing was imported: {detail}"))
            .hint("use --image to choose an image that the engine can pull and that contains `cat`")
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
            .hint("fix the cause, then import again; existing secrets are skipped")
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

fn listing(import: &ContextImport, found: &[SwarmSecret], grants: &[v1::GrantChange], is_plan: bool) -> Listing {
    let mut table = Table::new(&["ACTION", "SECRET", "DETAIL"]);
    for one in found {
        let action = if one.fate.is_copied() { "create" } else { "leave" };
        table.row([action, &one.secret.name, one.fate.detail()]);
    }
    for change in grants {
        for grant in &change.add {
            let detail = format!("{} reads it at {}", change.service, grant.target);
            table.row(["grant", &grant.secret_name, &detail]);
        }
    }
    Listing { document: json!({ "context": import.name, "plan": is_plan, "steps": table.objects() }), table }
}
