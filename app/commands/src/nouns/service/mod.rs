//! `wardroom service`: creates and inspects services; other subcommands have their own files.

pub mod edit;
pub mod image;
pub(crate) mod inspect_pretty;
pub mod list;
pub mod logs;
pub mod remove;
pub mod requests;
pub(crate) mod retry_on_conflict;
pub(crate) mod settings;
pub mod update;

use std::path::{Path, PathBuf};

use clap::Args;
use clap::Subcommand;
use serde_json::json;
use wardroom_api::v1::Executor;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self};
use wardroom_report::{Report, sanitize};
use wardroom_spec::compose::Problems;
use wardroom_view::format::count;
use wardroom_view::format::service_name;
use wardroom_view::plan_text::GrantEdit;

use crate::arguments::Choice;
use crate::arguments::Inspect;
use crate::arguments::List;
use crate::arguments::References;
use crate::arguments::TaskListing;
use crate::arguments::Waiting;
use crate::arguments::choice;
use crate::batch;
use crate::command::{Command, command};
use crate::connection::endpoint;
use crate::follow::change::Watch;
use crate::follow::service::ServiceChange;
use crate::inspect;
use crate::nouns::service::image::ImageOptions;
use crate::nouns::service::logs::ServiceLogs;
use crate::nouns::service::requests::{create_spec, parse_options};
use crate::nouns::service::settings::GivenSettings;
use crate::nouns::service::update::ServiceRollback;
use crate::nouns::service::update::ServiceScale;
use crate::nouns::service::update::ServiceUpdate;
use crate::output::Plan;
use crate::output::{Ask, PlanRefusal};
use crate::session::{Calls, Session};
use crate::trailing_args;

#[derive(Debug, Subcommand)]
pub enum Service {
    Create(Box<ServiceCreate>),
    Ls(List),
    Ps {
        /// Id, name or unique id prefix
        #[arg(value_name = "SERVICE", required = true)]
        references: Vec<String>,
        #[command(flatten)]
        listing: TaskListing,
    },
    Inspect(Inspect),
    Update(Box<ServiceUpdate>),
    Rollback(ServiceRollback),
    Scale(ServiceScale),
    Logs(ServiceLogs),
    Rm(References),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("service", "create", "Create a service and grant it secrets").key("5 n").changing(),
    command("service", "ls", "List services").alias("list").key("5"),
    command("service", "ps", "List the tasks of services").key("5 enter"),
    command("service", "inspect", "Show details of services").key("5 enter"),
    command("service", "update", "Update a service").key("5 a").changing(),
    command("service", "rollback", "Roll a service back to its previous configuration").key("5 b").changing(),
    command("service", "scale", "Scale one or more services").key("5 s").changing(),
    command("service", "logs", "Show the logs of a service or task").key("5 l"),
    command("service", "rm", "Remove services and erase their secret files")
        .alias("remove").key("5 x").changing().destroying(),
];

pub async fn dispatch(command: &Service, session: &mut Session) -> Result<(), Report> {
    match command {
        Service::Create(args) => create(args, session).await,
        Service::Ls(args) => list::list(args, session).await,
        Service::Ps { references, listing } => list::tasks(references, listing, session).await,
        Service::Inspect(args) => inspect(args, session).await,
        Service::Update(args) => Box::pin(update::update(args, session)).await,
        Service::Rollback(args) => update::roll_back(args, session).await,
        Service::Scale(args) => Box::pin(update::scale(args, session)).await,
        Service::Logs(args) => logs::logs(args, session).await,
        Service::Rm(args) => remove::run(&args.references, session).await,
    }
}

const EXECUTORS: &[Choice<Executor>] = &[
    Choice { word: "container", help: "Run a container", value: Executor::Container },
    Choice { word: "process", help: "Run a program directly on the worker", value: Executor::Process },
    Choice { word: "files", help: "Deliver secret and config files without running anything", value: Executor::Files },
    Choice { word: "swarm", help: "Sync the secrets and configs to a Docker Swarm", value: Executor::Swarm },
];

#[derive(Debug, Default, Args)]
pub struct ServiceCreate {
    // Accept a name that begins with a hyphen here, so that the manager refuses it with its message about names.
    /// Set the name (default: a random name)
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    pub name: Option<String>,
    /// Set how tasks are run (default: container, or process if a command follows --)
    #[arg(long, value_parser = choice(EXECUTORS))]
    pub executor: Option<Executor>,
    /// Swarm executor: also replace the values of secrets that already exist in the Docker Swarm
    #[arg(long)]
    pub take_over: bool,
    /// Read environment variables from a file, one per line (repeatable)
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    #[command(flatten)]
    pub image: ImageOptions,
    #[command(flatten)]
    pub settings: GivenSettings<false>,
    #[command(flatten)]
    pub reload: ReloadHook,
    #[command(flatten)]
    pub waiting: Waiting,
    /// Image and its arguments, as in Docker
    #[arg(value_name = "IMAGE [COMMAND] [ARG...]", allow_hyphen_values = true)]
    pub words: Vec<String>,
    /// Command to run directly on the worker; put it after --
    #[arg(last = true, value_name = "CMD")]
    pub command: Vec<String>,
}

/// How programs of the host learn that their files have changed. Only one way can be set.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct ReloadHook {
    /// Files executor: when the files change, signal the process in this PID file
    #[arg(long, value_name = "FILE")]
    pub reload_pidfile: Option<String>,
    /// Set the signal for --reload-pidfile (default SIGHUP)
    #[arg(long, value_name = "SIGNAL", requires = "reload_pidfile")]
    pub reload_signal: Option<String>,
    /// Files executor: when the files change, reload this systemd unit (repeatable)
    #[arg(long, value_name = "UNIT", conflicts_with = "reload_pidfile")]
    pub reload_unit: Vec<String>,
    /// Files executor: stop this systemd unit before the files change, and start it afterwards (repeatable)
    #[arg(long, value_name = "UNIT", conflicts_with_all = ["reload_pidfile", "reload_unit", "reload_cmd"])]
    pub restart_unit: Vec<String>,
    /// Files executor: when the files change, run this command
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["reload_pidfile", "reload_unit"])]
    pub reload_cmd: Option<String>,
}

pub async fn create(create: &ServiceCreate, session: &mut Session) -> Result<(), Report> {
    let mut spec = spec_from_arguments(create, session)?;
    let name = spec.name.clone();
    let options = &create.image;
    let run = spec.run.get_or_insert_default();
    let credentials = if options.with_registry_auth {
        image::registry_credentials(&run.image, &endpoint::environment)?
    } else {
        None
    };

    let calls = Calls::of(&v1::CreateServiceRequest { spec: Some(spec.clone()), ..Default::default() });
    let ask = Ask::on_terminal_if(create.take_over);
    if !session.approve(ask, calls, creation_plan(&spec, create.name.is_some(), session)).await? {
        return Ok(());
    }

    let run = spec.run.get_or_insert_default();
    if !options.no_resolve_image {
        image::resolve(run, image::NO_CURRENT_IMAGE, credentials.as_ref(), session).await;
    }
    session.note_id_prefixes_in_grants(&spec.grants).await;
    let message =
        v1::CreateServiceRequest { registry_credentials: credentials, spec: Some(spec), ..Default::default() };
    let response = session.call(message).await?;
    session.output.line_before_end(&response.id)?;

    let change = ServiceChange { service_id: response.id.clone(), index: response.index, before: None };
    let outcome = update::wait_for_outcome(&change, &create.waiting, &mut Watch::default(), session).await;
    update::print_result(json!({ "id": response.id, "name": name, "index": response.index }), outcome, session)
}

/// Builds the spec of the new service, including the variables from `--env-file`, and warns about likely mistakes.
fn spec_from_arguments(create: &ServiceCreate, session: &Session) -> Result<v1::ServiceSpec, Report> {
    // `words` is the image and its arguments, and `command` is what follows a leading `--`. Without that `--`, a final
    // `--plan` was probably meant for us.
    if create.command.is_empty() {
        let hint = "for a plan, put --plan before the image; to pass it on, put -- right after the image";
        trailing_args::check(&create.words, hint)?;
    }
    if let Some(warning) = trailing_args::misplaced_option_warning(&create.words) {
        session.output.warn(&warning);
    }
    let mut spec = create_spec::build_spec(create)?;
    if spec.grants.is_empty() && create.command.iter().any(|arg| arg.split('=').next() == Some("--secret")) {
        session.output.warn("--secret comes after --, so the program gets it; put wardroom's options before --");
    }
    if let [image, args @ ..] = &create.words[..]
        && !image.contains(':')
        && (image == "sh" || image.starts_with(['/', '.']) || args.iter().any(|arg| is_relative_file(Path::new(arg))))
    {
        let image = sanitize(image);
        session.output.warn(&format!("{image} is taken as an image; to run a program without one, put -- before it"));
    }
    // A plan has these among its own warnings.
    for (_, warning) in spec.mount_warnings().filter(|_| !session.only_plans()) {
        session.output.warn(&warning);
    }
    for note in &create.settings.notes {
        session.output.note(note);
    }

    let run = spec.run.get_or_insert_default();
    // In `IMAGE -- --plan`, the `--` only tells us that `--plan` is meant for the program, so we drop it. Any other
    // `--` is passed on to the program, as in Docker.
    if trailing_args::plan_option(&create.words).is_some() && run.command.first().is_some_and(|arg| arg == "--") {
        run.command.remove(0);
    }
    if run.dir.is_empty()
        && let Some(file) = create.command.iter().find(|arg| is_relative_file(Path::new(arg)))
    {
        let file = sanitize(file);
        session.output.warn(&format!("tasks do not start in this directory; if {file} is a file, give its full path"));
    }

    let mut problems = Problems::default();
    let file_variables = parse_options::read_env_files(
        &create.env_files,
        &session.input,
        &|name| std::env::var(name).ok(),
        &mut problems,
    )?;
    for warning in problems.warnings() {
        session.output.note(&warning);
    }
    // A variable from `--env` overrides one from a file.
    run.env = parse_options::deduplicate_variables([file_variables, std::mem::take(&mut run.env)].concat());
    Ok(spec)
}

fn is_relative_file(path: &Path) -> bool {
    path.is_relative() && path.is_file()
}

/// Plans `service create`. `is_named` is false if the user gave no `--name`, so that the spec has a random name.
async fn creation_plan(spec: &v1::ServiceSpec, is_named: bool, session: &Session) -> Result<Plan, Report> {
    let name = &spec.name;
    // A random name is not shown, because the real command would choose a different one than this plan.
    let (title, display_name) =
        if is_named { (name.as_str(), name.as_str()) } else { ("with a random name", "a random name") };
    let mut plan = Plan::new(format!("New service {title}"), "create it", name);
    let tasks = if spec.global { "one task on every node".to_owned() } else { count(spec.replicas, "task") };
    plan.step(PlanAction::Create, "service", format!("{display_name}, with {tasks}"));
    for grant in &spec.grants {
        let edit = GrantEdit::added(if is_named { name } else { "the new service" }, grant.clone());
        plan.step(PlanAction::Create, &edit.step_subject, format!("delivered to each task as {}", grant.target));
        plan.grants.push(edit);
    }

    for warning in spec.mount_warnings().map(|(_, warning)| warning).chain(spec.take_over_warning()) {
        plan.warn(warning);
    }
    if !session.nodes().await?.iter().any(|node| node.runs_tasks && node.state() == v1::NodeState::Ready) {
        plan.warn("no node is ready to run tasks");
    }
    // `find` also matches id prefixes, which don't make the name taken.
    let existing = session.find::<v1::Service>(name).await;
    if existing.is_ok_and(|service| service_name(&service).eq_ignore_ascii_case(name)) {
        plan.refuse(PlanRefusal::NameTaken { name }.to_string());
        return Ok(plan);
    }
    // Have the managers check the spec as well. A manager that is too old for a dry run of the whole call may still
    // support this check.
    let objects = v1::CheckDeploymentRequest { secrets: Vec::new(), services: vec![spec.clone()] };
    plan.is_checked = session.check_objects(objects).await?;
    Ok(plan)
}

pub async fn inspect(inspect: &Inspect, session: &mut Session) -> Result<(), Report> {
    if inspect.pretty && !session.output.is_json() {
        return inspect_pretty::services(&inspect.of.references, session).await;
    }
    batch::inspect(&inspect.of.references, batch::Layout::Json, session, async |session, reference| {
        Ok(inspect::service::service(&session.look_up::<v1::Service>(reference).await?))
    })
    .await
}
