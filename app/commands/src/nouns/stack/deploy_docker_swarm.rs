//! Deploys a stack on a Docker Swarm with Docker's own client, and gives changed secrets new versions. Docker's client
//! supports every key of a compose file, but cannot change a secret. So a changed secret gets a new version, and a
//! second compose file that names it.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::ExitStatus;
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use wardroom_api::EngineHost;
use wardroom_api::v1;
use wardroom_engine::{Engine, escaped};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::{Problems, Stack, override_file};
use wardroom_view::format::service_name;

use super::StepAction;
use super::steps::external_networks;
use super::{StepRow, check_name, files, grant_rows, is_of, labels, swarm_versions};
use crate::input::Input;
use crate::nouns::stack::StackDeploy;
use crate::output::Ask;
use crate::output::Output;
use crate::session::Session;

/// The first version of Docker's client that can wait for a stack.
const FIRST_WITH_DETACH: u32 = 26;
/// The first version of Docker's client that has `docker stack config`.
const FIRST_WITH_CONFIG: u32 = 23;

pub async fn run(deploy: &StackDeploy, host: &EngineHost, session: &mut Session) -> Result<(), Report> {
    check_name(&deploy.name)?;
    let client = version()?;
    let mut input = stdin_kept(deploy, &session.input)?;
    let (files, mut problems) = files::load(&deploy.files.paths, false, &session.input)?;
    problems.check()?;
    // Problems with other keys are ignored here, because Docker's client checks them.
    let stack = files.stack(&deploy.name, &mut Problems::default())?;
    let values = files::values(&stack.secrets, &files.folder, &mut problems, &session.input, &session.output);
    files::note_warnings(&problems, &session.output);
    problems.check()?;

    let engine = session.target.engine()?;
    check_networks(&stack, &engine).await?;
    let (versions, mut steps) = swarm_versions::choose(&stack, &values, session).await?;
    drop(values);
    session.output.flush()?;
    if let Some(input) = &mut input {
        input.rewind().map_err(|error| Report::failure(format!("cannot read standard input again: {error}")))?;
    }
    if session.needs_plan(Ask::Never)? {
        if session.only_plans() && client >= FIRST_WITH_CONFIG {
            check_files(deploy, &session.output)?;
        }
        let present = session.services().await?;
        let is_pruned = |service: &&v1::Service| {
            let is_wanted = stack.services.iter().any(|wanted| wanted.value.name == service_name(service));
            deploy.prune && is_of(&labels(service), &deploy.name) && !is_wanted
        };
        let grants = grant_rows::edits(&stack, &present, present.iter().filter(is_pruned).map(service_name));
        steps.extend(grants.iter().map(grant_rows::row));
        let detail = "Docker checks the services and prints the changes only during the deployment";
        steps.push(StepRow {
            action: StepAction::Deploy,
            subject: format!("stack {}", deploy.name),
            detail: detail.to_owned(),
        });
        if !session.approve_plan(Ask::Never, super::deployment_plan(&deploy.name, &steps, grants)).await? {
            return Ok(());
        }
    }
    let tree = files.tree.as_ref();
    let second = tree.and_then(|tree| override_file(tree, &files.folder, &versions));
    let second = second.map(|text| in_memory(&text)).transpose()?;
    let mut docker = command(deploy, host, client);
    if let Some(second) = &second {
        docker.arg("-c").arg(format!("/proc/self/fd/{}", second.as_raw_fd()));
    }
    if session.output.is_json() && session.output.frontend.has_streams() {
        docker.stdout(Stdio::from(io::stderr()));
    }
    let ended = run_client(docker.arg(&deploy.name), &session.output)?;
    if !ended.success() {
        return Err(Report::failure(format!("`docker stack deploy` failed: {ended}"))
            .hint("see the output above; completed steps are kept, and the next deployment continues from there"));
    }
    wardroom_docker::record(&engine, "stack.deploy", &deploy.name, "").await;
    super::report_deployed(&deploy.name, &session.output);
    if session.output.is_json() {
        return session.output.json(&super::listing(&deploy.name, &steps).document);
    }
    if client < FIRST_WITH_DETACH && !deploy.detach {
        let text = format!(
            "this version of docker cannot wait for a stack; `wardroom stack ps {}` shows its tasks",
            deploy.name
        );
        session.output.info(&text);
    }
    Ok(())
}

/// Refuses an external network that the swarm lacks, as Docker's client would.
async fn check_networks(stack: &Stack, engine: &Engine) -> Result<(), Report> {
    for name in external_networks(stack) {
        if engine.get(&format!("/networks/{}", escaped(name))).await.is_err_and(|error| error.is_not_found()) {
            return Err(Report::usage(format!("network not found: {name}")).hint(format!(
                "nothing was changed; the network is external, so create it with `docker network create --driver \
                 overlay {name}`"
            )));
        }
    }
    Ok(())
}

/// Has Docker's client read the files, with which it also begins a deployment.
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

/// Runs Docker's client. The console gets what it has printed afterwards.
fn run_client(docker: &mut Command, output: &Output) -> Result<ExitStatus, Report> {
    if output.frontend.has_streams() {
        return docker.status().map_err(|error| no_client(&error));
    }
    // In a group of its own, it does not stop halfway when the terminal hangs up.
    let ended = docker.stdin(Stdio::null()).process_group(0).output().map_err(|error| no_client(&error))?;
    output.frontend.print(&ended.stdout)?;
    for line in String::from_utf8_lossy(&ended.stderr).lines() {
        output.warn(line);
    }
    Ok(ended.status)
}

fn command(deploy: &StackDeploy, host: &EngineHost, client: u32) -> Command {
    let mut docker = Command::new("docker");
    for (name, value) in variables(host) {
        docker.env(name, value);
    }
    docker.args(["stack", "deploy"]);
    for path in &deploy.files.paths {
        docker.arg("-c").arg(path);
    }
    let flags = [("--prune", deploy.prune), ("--with-registry-auth", deploy.with_registry_auth)];
    docker.args(flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag));
    if let Some(when) = &deploy.resolve_image {
        docker.args(["--resolve-image", when]);
    }
    if client >= FIRST_WITH_DETACH {
        docker.arg(format!("--detach={}", deploy.detach));
    }
    docker
}

/// The variables that make Docker's client use the same engine.
fn variables(host: &EngineHost) -> Vec<(&'static str, String)> {
    match host {
        EngineHost::Socket(path) => vec![("DOCKER_HOST", format!("unix://{}", path.display()))],
        EngineHost::Context(name) => vec![("DOCKER_HOST", String::new()), ("DOCKER_CONTEXT", name.clone())],
        EngineHost::Ssh(host) => vec![("DOCKER_HOST", format!("ssh://{host}"))],
        EngineHost::Tcp(address) => {
            vec![("DOCKER_HOST", format!("tcp://{address}")), ("DOCKER_TLS_VERIFY", "1".to_owned())]
        }
    }
}

/// Parses the major version: 28 for `Docker version 28.2.2, build e6534b4`.
fn version() -> Result<u32, Report> {
    let printed = Command::new("docker").arg("--version").output().map_err(|error| no_client(&error))?;
    let printed = String::from_utf8_lossy(&printed.stdout).into_owned();
    let number = printed.split_whitespace().nth(2).and_then(|version| version.split('.').next());
    Ok(number.and_then(|number| number.parse().ok()).unwrap_or(0))
}

fn no_client(error: &io::Error) -> Report {
    Report::new(
        Exit::Failure,
        format!("deploying a stack on a Docker Swarm requires the Docker CLI, which cannot be started: {error}"),
    )
    .hint("install the package docker-ce-cli, or docker-cli from your distribution")
}

/// Writes the text to a file in memory, which needs no cleanup. The names of versions are not secret.
fn in_memory(text: &str) -> Result<File, Report> {
    let failed = |error: io::Error| Report::failure(format!("cannot create a file in memory: {error}"));
    // Without CLOEXEC, because Docker's client reads this file.
    let mut file = File::from(memfd_create("versions.yml", MemfdFlags::empty()).map_err(|error| failed(error.into()))?);
    file.write_all(text.as_bytes()).map_err(failed)?;
    Ok(file)
}

/// Copies standard input, because Docker's client has to read it again.
fn stdin_kept(deploy: &StackDeploy, input: &Input) -> Result<Option<File>, Report> {
    if !deploy.files.paths.iter().any(|path| path.as_os_str() == "-") {
        return Ok(None);
    }
    if !matches!(input, Input::Standard) {
        return Err(Report::usage("the Docker CLI reads the stack file itself").hint("specify a file with -c"));
    }
    let mut text = String::new();
    let failed = |error: io::Error| Report::failure(format!("cannot read standard input: {error}"));
    // More than the largest compose file, so that the parser refuses it.
    io::stdin().take(2 * 1024 * 1024).read_to_string(&mut text).map_err(failed)?;
    let mut file = in_memory(&text)?;
    file.rewind().map_err(failed)?;
    rustix::stdio::dup2_stdin(&file).map_err(|error| failed(error.into()))?;
    Ok(Some(file))
}
