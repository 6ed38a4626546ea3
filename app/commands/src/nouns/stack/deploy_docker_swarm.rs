//! Deploys a stack on a Docker Swarm by running Docker's own client, and gives changed secrets new versions.
//!
//! Docker's client supports every key of a compose file, but it can't change a secret. We therefore pass it a second
//! compose file, which replaces the name of each changed secret with the name of a new version.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::ExitStatus;
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use wardroom_api::EngineHost;
use wardroom_api::v1;
use wardroom_engine::{Engine, percent_encode};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::{Problems, Stack, write_override_file};
use wardroom_view::format::service_name;

use super::StepAction;
use super::steps::external_networks;
use super::swarm_versions::Choices;
use super::{StepRow, belongs_to_stack, check_name, files, grant_rows, labels, swarm_versions};
use crate::follow::change::Watch;
use crate::follow::service::ServiceChange;
use crate::input::Input;
use crate::nouns::stack::StackDeploy;
use crate::output::Ask;
use crate::output::Output;
use crate::output::Plan;
use crate::session::Session;
use crate::{batch, follow};

/// The first version of Docker's client that can wait for a stack.
const FIRST_CLIENT_WITH_DETACH: u32 = 26;
/// The first version of Docker's client that has `docker stack config`.
const FIRST_CLIENT_WITH_STACK_CONFIG: u32 = 23;

/// Deploys the stack on the Docker Swarm at `host`: chooses a version for each secret, has the plan approved, and runs
/// `docker stack deploy`.
pub async fn run(deploy: &StackDeploy, host: &EngineHost, session: &mut Session) -> Result<(), Report> {
    check_name(&deploy.name)?;
    let client_version = client_major_version()?;
    let mut stdin_copy = copy_stdin(deploy, &session.input)?;
    let (files, mut problems) = files::load(&deploy.files.paths, files::Variables::Interpolate, &session.input)?;
    problems.check()?;
    // Discard any problems that this conversion finds. The files may use keys that only Docker supports, and Docker's
    // client checks them anyway.
    let stack = files.to_stack(&deploy.name, &mut Problems::default())?;
    let values = files::read_values(&stack.secrets, &files.directory, &mut problems, &session.input, &session.output);
    files::note_warnings(&problems, &session.output);
    problems.check()?;

    let engine = session.target.engine()?;
    check_networks(&stack, &engine).await?;
    let Choices { versions, mut steps, outages, caught_up, rotated_services } =
        swarm_versions::choose(&stack, &values, session).await?;
    // Docker's client reads the values from the files itself, so we don't keep them in memory.
    drop(values);
    session.output.flush()?;
    if let Some(stdin_copy) = &mut stdin_copy {
        stdin_copy.rewind().map_err(|error| Report::failure(format!("cannot read standard input again: {error}")))?;
    }

    if session.needs_plan(Ask::Never)? {
        // A real deployment checks the files anyway, but a plan has to ask Docker's client to do so.
        if session.only_plans() && client_version >= FIRST_CLIENT_WITH_STACK_CONFIG {
            check_files(deploy, &session.output)?;
        }
        let plan = complete_plan(deploy, &stack, &session.services().await?, &mut steps);
        if !session.approve_plan(Ask::Never, plan).await? {
            return Ok(());
        }
    }

    for outage in &outages {
        session.output.warn(outage);
    }

    // A second compose file overrides the names of secrets with those of the chosen versions.
    let mut versions_file = None;
    if let Some(tree) = &files.tree
        && let Some(text) = write_override_file(tree, &files.directory, &versions)
    {
        versions_file = Some(create_memory_file(&text)?);
    }
    let mut docker = deploy_command(deploy, host, client_version);
    if let Some(file) = &versions_file {
        docker.arg("-c").arg(format!("/proc/self/fd/{}", file.as_raw_fd()));
    }
    if session.output.is_json() && session.output.frontend.has_streams() {
        // Keep Docker's output out of our JSON by sending it to standard error.
        docker.stdout(Stdio::from(io::stderr()));
    }
    let exit_status = run_client(docker.arg(&deploy.name), &session.output)?;
    if !exit_status.success() {
        return Err(Report::failure(format!("`docker stack deploy` failed: {exit_status}"))
            .hint("see the output above; completed steps are kept, and the next deployment continues from there"));
    }

    for (name, version) in caught_up {
        super::deploy::record_deployed_version(&name, version, session).await?;
    }
    wardroom_docker::record(&engine, "stack.deploy", &deploy.name, "").await;
    super::report_deployed(&deploy.name, &session.output);
    if session.waits(deploy.detach == Some(true)) {
        wait_for_services(rotated_services, session).await?;
    }
    if session.output.is_json() {
        return session.output.json(&super::listing(&deploy.name, &steps).document);
    }
    if client_version < FIRST_CLIENT_WITH_DETACH && deploy.detach == Some(false) {
        let text = format!(
            "this version of docker cannot wait for a stack; `wardroom stack ps {}` shows its tasks",
            deploy.name
        );
        session.output.info(&text);
    }
    Ok(())
}

/// Waits for the services that get a new value. Docker's own wait would also include the jobs, and may never end.
async fn wait_for_services(
    services: BTreeMap<String, Option<v1::UpdateStatus>>,
    session: &mut Session,
) -> Result<(), Report> {
    let (index, _) = session.list::<v1::Service>(v1::ListRequest::default()).await?;
    let (mut watch, mut errors) = (Watch::default(), Vec::new());
    for (service_id, before) in services {
        let change = ServiceChange { service_id, index, before };
        let outcome = follow::service::wait(&change, &mut watch, follow::Verbosity::Normal, session).await;
        batch::collect_error(&mut errors, outcome)?;
    }
    batch::combine_errors(errors)
}

/// Completes `steps` with a row for each secret that a service gains or loses, and a final row for running Docker's
/// client. Returns the plan with all steps.
fn complete_plan(
    deploy: &StackDeploy,
    stack: &Stack,
    existing_services: &[v1::Service],
    steps: &mut Vec<StepRow>,
) -> Plan {
    let pruned_services = existing_services.iter().filter(|service| is_pruned(service, deploy, stack));
    let grants = grant_rows::edits(stack, existing_services, pruned_services.map(service_name));
    steps.extend(grants.iter().map(grant_rows::row));
    let detail = "Docker checks the services and prints the changes only during the deployment";
    steps.push(StepRow::new(StepAction::Deploy, format!("stack {}", deploy.name), detail));
    super::deployment_plan(&deploy.name, steps, grants)
}

fn is_pruned(service: &v1::Service, deploy: &StackDeploy, stack: &Stack) -> bool {
    let is_in_files = stack.services.iter().any(|spec| spec.value.name == service_name(service));
    deploy.prune && belongs_to_stack(&labels(service), &deploy.name) && !is_in_files
}

/// Fails if the swarm lacks one of the stack's external networks, as Docker's client would.
async fn check_networks(stack: &Stack, engine: &Engine) -> Result<(), Report> {
    for name in external_networks(stack) {
        if engine.get(&format!("/networks/{}", percent_encode(name))).await.is_err_and(|error| error.is_not_found()) {
            return Err(Report::usage(format!("network not found: {name}")).hint(format!(
                "nothing was changed; the network is external, so create it with `docker network create --driver \
                 overlay {name}`"
            )));
        }
    }
    Ok(())
}

/// Validates the files with `docker stack config`, which reads them in the same way as a deployment does.
fn check_files(deploy: &StackDeploy, output: &Output) -> Result<(), Report> {
    let mut docker = Command::new("docker");
    docker.args(["stack", "config"]).stdout(Stdio::null());
    for path in &deploy.files.paths {
        docker.arg("-c").arg(path);
    }
    if run_client(&mut docker, output)?.success() {
        return Ok(());
    }
    Err(Report::failure("the Docker CLI rejected the compose file").hint("fix the errors shown above"))
}

/// Runs Docker's client. On the command line it prints directly; for the console, its output is captured and forwarded.
fn run_client(docker: &mut Command, output: &Output) -> Result<ExitStatus, Report> {
    if output.frontend.has_streams() {
        return docker.status().map_err(|error| client_start_error(&error));
    }
    // Run the client in its own process group. Otherwise closing the terminal would kill it in the middle of a
    // deployment.
    let captured = docker.stdin(Stdio::null()).process_group(0).output().map_err(|error| client_start_error(&error))?;
    output.frontend.print(&captured.stdout)?;
    for line in String::from_utf8_lossy(&captured.stderr).lines() {
        output.warn(line);
    }
    Ok(captured.status)
}

/// Builds the `docker stack deploy` command with its options. The caller adds the name of the stack.
fn deploy_command(deploy: &StackDeploy, host: &EngineHost, client_version: u32) -> Command {
    let mut docker = Command::new("docker");
    for (name, value) in connection_variables(host) {
        docker.env(name, value);
    }
    docker.args(["stack", "deploy"]);
    for path in &deploy.files.paths {
        docker.arg("-c").arg(path);
    }
    if deploy.prune {
        docker.arg("--prune");
    }
    if deploy.with_registry_auth {
        docker.arg("--with-registry-auth");
    }
    if let Some(when) = &deploy.resolve_image {
        docker.args(["--resolve-image", when]);
    }
    if client_version >= FIRST_CLIENT_WITH_DETACH {
        docker.arg(format!("--detach={}", deploy.detach.unwrap_or(true)));
    }
    docker
}

/// Returns the environment variables that make Docker's client connect to this engine.
fn connection_variables(host: &EngineHost) -> Vec<(&'static str, String)> {
    match host {
        EngineHost::Socket(path) => vec![("DOCKER_HOST", format!("unix://{}", path.display()))],
        // An inherited `DOCKER_HOST` could override the context, so we clear it.
        EngineHost::Context(name) => vec![("DOCKER_HOST", String::new()), ("DOCKER_CONTEXT", name.clone())],
        EngineHost::Ssh(host) => vec![("DOCKER_HOST", format!("ssh://{host}"))],
        EngineHost::Tcp(address) => {
            vec![("DOCKER_HOST", format!("tcp://{address}")), ("DOCKER_TLS_VERIFY", "1".to_owned())]
        }
    }
}

/// Returns the major version of Docker's client: 28 for `Docker version 28.2.2, build e6534b4`, or 0 if it is unknown.
fn client_major_version() -> Result<u32, Report> {
    let output = Command::new("docker").arg("--version").output().map_err(|error| client_start_error(&error))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split_whitespace().nth(2).unwrap_or_default();
    let major = version.split('.').next().unwrap_or_default();
    Ok(major.parse().unwrap_or(0))
}

fn client_start_error(error: &io::Error) -> Report {
    Report::new(
        Exit::Failure,
        format!("deploying a stack on a Docker Swarm requires the Docker CLI, which cannot be started: {error}"),
    )
    .hint("install the package docker-ce-cli, or docker-cli from your distribution")
}

/// Writes the text to an anonymous in-memory file (a memfd), which disappears when it is closed. Its memory isn't
/// wiped.
fn create_memory_file(text: &str) -> Result<File, Report> {
    // The descriptor has no CLOEXEC flag, because Docker's client must inherit it.
    let descriptor =
        memfd_create("versions.yml", MemfdFlags::empty()).map_err(|error| memory_file_error(&error.into()))?;
    let mut file = File::from(descriptor);
    file.write_all(text.as_bytes()).map_err(|error| memory_file_error(&error))?;
    Ok(file)
}

fn memory_file_error(error: &io::Error) -> Report {
    Report::failure(format!("cannot create a file in memory: {error}"))
}

fn stdin_error(error: &io::Error) -> Report {
    Report::failure(format!("cannot read standard input: {error}"))
}

/// Lets both us and Docker's client read a compose file that comes from standard input.
///
/// This copies the input to an in-memory file, and makes that file our standard input. The file is returned so that the
/// caller can rewind it before starting Docker's client. Returns `None` if no compose file is `-`.
fn copy_stdin(deploy: &StackDeploy, input: &Input) -> Result<Option<File>, Report> {
    if !deploy.files.paths.iter().any(|path| path.as_os_str() == "-") {
        return Ok(None);
    }
    if !matches!(input, Input::Standard) {
        return Err(Report::usage("the Docker CLI reads the stack file itself").hint("specify a file with -c"));
    }

    let mut text = String::new();
    // This limit is higher than the size limit for a compose file. So if the input is cut off here, the parser still
    // refuses it as too large.
    io::stdin().take(2 * 1024 * 1024).read_to_string(&mut text).map_err(|error| stdin_error(&error))?;
    let mut file = create_memory_file(&text)?;
    file.rewind().map_err(|error| stdin_error(&error))?;
    rustix::stdio::dup2_stdin(&file).map_err(|error| stdin_error(&error.into()))?;
    Ok(Some(file))
}
