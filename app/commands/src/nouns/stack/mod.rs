//! `wardroom stack`: runs its subcommands. [`wardroom_spec::compose`] interprets the compose files; this module reads
//! them and changes the cluster.

mod check;
pub mod compare;
mod completed;
mod deploy;
mod deploy_docker_swarm;
mod files;
mod grant_rows;
mod images;
pub mod list;
pub mod remove;
mod steps;
mod swarm_restarts;
mod swarm_versions;
mod wait;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::ArgAction;
use clap::Args;
use clap::Subcommand;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_report::Report;
use wardroom_spec::compose::{
    NAMESPACE_LABEL, escape_dollars, is_valid_name, make_paths_absolute, read_compose, to_sorted_yaml,
};
use wardroom_view::format::service_name;
use wardroom_view::plan_text::GrantEdit;

use crate::arguments::List;
use crate::arguments::TaskListing;
use crate::command::{Command, command};
use crate::connection::endpoint::EndpointKind;
use crate::input::Input;
use crate::output::CreatedKind;
use crate::output::Listing;
use crate::output::Plan;
use crate::output::{Output, Table, natural_order};
use crate::session::Session;

pub(crate) use self::deploy::record_deployed_version;

#[derive(Debug, Subcommand)]
pub enum Stack {
    Deploy(StackDeploy),
    Config(StackConfig),
    Ls,
    Services {
        /// Name of the stack
        #[arg(value_name = "STACK")]
        name: String,
        #[command(flatten)]
        listing: List,
    },
    Ps {
        /// Name of the stack
        #[arg(value_name = "STACK")]
        name: String,
        #[command(flatten)]
        listing: TaskListing,
    },
    Rm {
        /// Stack names
        #[arg(value_name = "STACK", required = true)]
        names: Vec<String>,
    },
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("stack", "deploy", "Deploy or update a stack from compose files").key("5 +").alias("up").changing(),
    command("stack", "config", "Print the merged compose files, without secret values"),
    command("stack", "ls", "List stacks").key(":stacks").alias("list"),
    command("stack", "services", "List the services of a stack").key(":stacks enter"),
    command("stack", "ps", "List the tasks of a stack"),
    command("stack", "rm", "Remove stacks with their services and secrets")
        .key(":stacks x").alias("remove").changing().asking().destroying(),
];

pub async fn dispatch(command: &Stack, session: &mut Session) -> Result<(), Report> {
    match command {
        Stack::Deploy(args) => deploy(args, session).await,
        Stack::Ls => list::stacks(session).await,
        Stack::Services { name, listing } => list::services(name, listing, session).await,
        Stack::Ps { name, listing } => list::tasks(name, listing, session).await,
        Stack::Rm { names } => remove::run(names, session).await,
        Stack::Config(args) => config(args, &session.input, &session.output),
    }
}

/// The compose files of a stack.
#[derive(Debug, Args)]
pub struct Files {
    /// Read a compose file (- for stdin); later files override earlier ones
    #[arg(short = 'c', long = "compose-file", value_name = "FILE|-", required = true)]
    pub paths: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub struct StackDeploy {
    #[command(flatten)]
    pub files: Files,
    /// Remove services and unused secrets that the compose files no longer define
    #[arg(long)]
    pub prune: bool,
    /// Return at once; --detach=false waits for the tasks (default: wait only if a secret is rotated)
    #[arg(short, long, value_name = "BOOL", action = ArgAction::Set,
        num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub detach: Option<bool>,
    /// Send your registry credentials to the workers
    #[arg(long)]
    pub with_registry_auth: bool,
    /// When a Docker Swarm asks the registry for the digest of an image; a wardroom cluster ignores this
    #[arg(long, value_name = "WHEN", value_parser = ["always", "changed", "never"])]
    pub resolve_image: Option<String>,
    /// Name of the stack, used as a prefix for its service and secret names
    #[arg(value_name = "STACK")]
    pub name: String,
}

#[derive(Debug, Args)]
pub struct StackConfig {
    #[command(flatten)]
    pub files: Files,
    /// Do not expand variables
    #[arg(long)]
    pub skip_interpolation: bool,
}

/// Deploys a stack. On a Docker Swarm, Docker's client does the deployment, because a stack file can use any of
/// Docker's features.
pub async fn deploy(deploy: &StackDeploy, session: &mut Session) -> Result<(), Report> {
    match session.target.kind.clone() {
        EndpointKind::Swarm(host) => Box::pin(deploy_docker_swarm::run(deploy, &host, session)).await,
        _ => Box::pin(deploy::run(deploy, session)).await,
    }
}

/// `stack config`: prints the merged compose files as YAML, with all paths made absolute. Fails if the files have
/// errors.
pub fn config(config: &StackConfig, input: &Input, output: &Output) -> Result<(), Report> {
    let variables = if config.skip_interpolation { files::Variables::Keep } else { files::Variables::Interpolate };
    let (files, mut problems) = files::load(&config.files.paths, variables, input)?;
    if !config.skip_interpolation
        && let Some(tree) = &files.tree
    {
        // We don't need the result. The call checks the structure of the files, and adds any mistakes to `problems`.
        read_compose(tree, &mut problems);
    }
    files::note_warnings(&problems, output);
    problems.check()?;
    match files.tree {
        Some(tree) if config.skip_interpolation => output.text(&to_sorted_yaml(&tree)),
        Some(tree) => {
            let tree = make_paths_absolute(tree, &files.directory.to_string_lossy());
            // The output may be deployed, which must not replace variables a second time.
            output.text(&to_sorted_yaml(&escape_dollars(tree)))
        }
        None => Ok(()),
    }
}

/// A step of a deployment, as `--plan` shows it.
pub struct StepRow {
    action: StepAction,
    /// The object that the step changes, such as `service web`.
    subject: String,
    detail: String,
}

impl StepRow {
    fn new(action: StepAction, subject: String, detail: &str) -> Self {
        Self { action, subject, detail: detail.to_owned() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StepAction {
    Create,
    Compare,
    Rotate,
    Label,
    Update,
    Keep,
    Remove,
    Deploy,
    Grant,
    TakeAway,
}

impl StepAction {
    /// The name of the action in the output. Scripts depend on these names.
    fn label(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Compare => "compare",
            Self::Rotate => "rotate",
            Self::Label => "label",
            Self::Update => "update",
            Self::Keep => "keep",
            Self::Remove => "remove",
            Self::Deploy => "deploy",
            Self::Grant => "grant",
            Self::TakeAway => "take-away",
        }
    }

    /// Returns the more general kind of action under which a plan shows this step.
    fn effect(self) -> PlanAction {
        match self {
            Self::Create => PlanAction::Create,
            Self::Compare | Self::Rotate | Self::Label | Self::Update | Self::Deploy | Self::Grant | Self::TakeAway => {
                PlanAction::Swap
            }
            Self::Keep => PlanAction::Keep,
            Self::Remove => PlanAction::Destroy,
        }
    }
}

fn listing(stack: &str, steps: &[StepRow]) -> Listing {
    let table = Table::with_rows(steps)
        .column("ACTION", |step| step.action.label())
        .column("SUBJECT", |step| &step.subject)
        .column("DETAIL", |step| &step.detail)
        .build();
    Listing { document: json!({ "stack": stack, "steps": table.objects() }), table }
}

fn deployment_plan(stack: &str, steps: &[StepRow], grants: Vec<GrantEdit>) -> Plan {
    let mut plan = Plan::new(format!("Deploy the stack {stack}"), "deploy it", stack);
    for StepRow { action, subject, detail } in steps {
        plan.step(action.effect(), subject, detail);
    }
    Plan { listing: Some(listing(stack, steps)), grants, ..plan }
}

fn report_deployed(stack: &str, output: &Output) {
    output.created(
        CreatedKind::Stack,
        stack,
        format!("deployed stack {stack}; its state shows when all tasks are running"),
    );
}

fn belongs_to_stack(labels: &BTreeMap<String, String>, stack: &str) -> bool {
    labels.get(NAMESPACE_LABEL).is_some_and(|name| name == stack)
}

fn labels(service: &v1::Service) -> BTreeMap<String, String> {
    service.spec.as_ref().map_or_default(|spec| spec.labels.clone())
}

/// Refuses an invalid stack name, with the same message as Docker.
fn check_name(stack: &str) -> Result<(), Report> {
    const LENGTH_MAX: usize = 62;
    if is_valid_name(stack, LENGTH_MAX, "-_") {
        return Ok(());
    }
    let hint = if std::path::Path::new(stack).is_file() {
        "give the stack's name, not its file; `wardroom stack ls` lists all stacks"
    } else {
        "use letters, digits, - and _, and start and end with a letter or digit"
    };
    Err(Report::usage(format!("invalid stack name: {stack:?}")).hint(hint))
}

/// Returns the services and the secrets of a stack, each sorted by name.
async fn services_and_secrets(stack: &str, session: &Session) -> Result<(Vec<v1::Service>, Vec<v1::Secret>), Report> {
    let mut services = session.services().await?;
    services.retain(|service| belongs_to_stack(&labels(service), stack));
    services.sort_by(|a, b| natural_order(service_name(a), service_name(b)));
    let mut secrets = session.secrets().await?;
    secrets.retain(|secret| belongs_to_stack(&secret.labels, stack));
    secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
    Ok((services, secrets))
}
