//! Deploys a stack on a Docker Swarm with Docker's own client, and gives changed secrets new versions. Docker's client
//! supports every key of a compose file, but cannot change a secret. So a changed secret gets a new version, and a
//! second compose file that names it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use wardroom_api::{EngineHost, v1};
use wardroom_report::{Exit, Report};

use super::{Comparison, StepRow, check_name, compared, files, show_steps};
use crate::Session;
use crate::arguments::StackDeploy;
use crate::compose::{Problems, StackSecret, Version, override_file};
use crate::config::CONFIG;

/// The first version of Docker's client that can wait for a stack.
const WAITS: u32 = 26;

pub async fn run(deploy: &StackDeploy, host: &EngineHost, session: &mut Session) -> Result<(), Report> {
    check_name(&deploy.name)?;
    let client = version()?;
    let mut input = stdin_kept(deploy)?;
    let (files, mut problems) = files::load(&deploy.files.paths, false)?;
    problems.check()?;
    // Problems with other keys are ignored here, because Docker's client checks them.
    let stack = files.stack(&deploy.name, &mut Problems::default())?;
    let values = files::values(&stack.secrets, &files.folder, &mut problems);
    files::tell_remarks(&problems, &mut session.output);
    problems.check()?;

    let (versions, mut steps) = versions(&stack.secrets, values, session).await?;
    if deploy.plan {
        steps.push((
            "deploy",
            format!("stack {}", deploy.name),
            "Docker prints the changes during the deployment".to_owned(),
        ));
        return show_steps(&deploy.name, &steps, session);
    }
    let tree = files.tree.as_ref();
    let second = tree.and_then(|tree| override_file(tree, &files.folder, &versions));
    let second = second.map(|text| in_memory(&text)).transpose()?;
    session.output.flush()?;
    if let Some(input) = &mut input {
        input.rewind().map_err(|error| Report::failure(format!("cannot read standard input again: {error}")))?;
    }
    let mut docker = command(deploy, host, client);
    if let Some(second) = &second {
        docker.arg("-c").arg(format!("/proc/self/fd/{}", second.as_raw_fd()));
    }
    if session.output.is_json() {
        docker.stdout(Stdio::from(io::stderr()));
    }
    let ended = docker.arg(&deploy.name).status().map_err(|error| no_client(&error))?;
    if !ended.success() {
        return Err(Report::failure(format!("`docker stack deploy` failed: {ended}"))
            .hint("see its output above; completed steps remain, and another deployment continues from there"));
    }
    let engine = session.target.engine()?;
    wardroom_docker::record(&engine, "stack.deploy", &deploy.name, "").await;
    if session.output.is_json() {
        return show_steps(&deploy.name, &steps, session);
    }
    if client < WAITS && !deploy.detach {
        let text = format!(
            "this version of docker cannot wait for a stack; `wardroom stack ps {}` shows its tasks",
            deploy.name
        );
        session.output.note(&text);
    }
    Ok(())
}

type Versions = BTreeMap<(&'static str, String), Version>;

/// The current name of each secret in the files. Changed secrets get the next version's name.
async fn versions(
    wanted: &[StackSecret],
    values: Vec<Option<v1::Value>>,
    session: &mut Session,
) -> Result<(Versions, Vec<StepRow>), Report> {
    let present = session.secrets().await?;
    let (mut versions, mut steps) = (BTreeMap::new(), Vec::new());
    for (one, value) in wanted.iter().zip(values) {
        let (kind, noun, plain) = match one.name.strip_prefix(CONFIG) {
            Some(plain) => ("configs", "config", plain),
            None => ("secrets", "secret", one.name.as_str()),
        };
        let subject = format!("{noun} {plain}");
        let there = present.iter().find(|secret| secret.name == one.name);
        let (Some(value), Some(there)) = (value, there) else {
            let is_new = there.is_none();
            steps.push((if is_new { "create" } else { "keep" }, subject, String::new()));
            continue;
        };
        let (comparison, answer) = compared(&there.id, there, Some(&value), session).await?;
        let current = there.versions.iter().find(|version| version.number == there.current);
        let current = current.map_or_else(Default::default, |current| (current.name.clone(), current.number));
        let ((name, number), uses_file) = match comparison {
            Comparison::Current => {
                steps.push(("keep", subject, "the value has not changed".to_owned()));
                (current, true)
            }
            Comparison::Replaced(text) if there.current == 0 => {
                let hint =
                    format!("put a new value into the file, or remove the {noun} with `wardroom {noun} rm {plain}`");
                return Err(Report::new(Exit::Conflict, format!("{subject}: {text}")).hint(hint));
            }
            Comparison::Replaced(text) => {
                let restore = format!("to use the file's value, run `wardroom {noun} rotate {plain} FILE`");
                session.output.note(&format!("note: {subject}: {text}; {restore}"));
                steps.push(("keep", subject, text));
                (current, false)
            }
            Comparison::Changed(_) => {
                steps.push(("rotate", subject, format!("becomes {}", answer.version_name)));
                ((answer.version_name, answer.version), true)
            }
        };
        if name != plain || !uses_file {
            let labels = uses_file.then(|| wardroom_docker::labels_of(plain, number));
            versions.insert((kind, one.key.clone()), Version { name, labels });
        }
    }
    Ok((versions, steps))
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
    if client >= WAITS {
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
    let said = Command::new("docker").arg("--version").output().map_err(|error| no_client(&error))?;
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    let number = said.split_whitespace().nth(2).and_then(|version| version.split('.').next());
    Ok(number.and_then(|number| number.parse().ok()).unwrap_or(0))
}

fn no_client(error: &io::Error) -> Report {
    Report::new(
        Exit::Failure,
        format!("Docker's client is needed to deploy a stack on a Docker Swarm, but cannot be started: {error}"),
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
fn stdin_kept(deploy: &StackDeploy) -> Result<Option<File>, Report> {
    if !deploy.files.paths.iter().any(|path| path.as_os_str() == "-") {
        return Ok(None);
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
