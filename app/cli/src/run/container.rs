//! Reads the options of `wardroom run --image`, which are those of `docker run`, and runs the container.

use std::env::VarError;
use std::fmt::Display;
use std::io::{ErrorKind, IsTerminal, stdin, stdout};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use signal_hook::consts::SIGPIPE;
use wardroom_agent::executor::LocalEngine;
use wardroom_agent::one_off::{Attachment, OneOff, OneOffError, PortBinding, fetch_image, run_attached};
use wardroom_api::v1::{self, MountKind};
use wardroom_commands::arguments::{ContainerOptions, Run};
use wardroom_commands::nouns::service::requests::parse_options;
use wardroom_report::sanitize::clean_lines;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::compose::absolute;
use wardroom_spec::mounts::short_mount;
use wardroom_spec::ports::short_bindings;

use super::grants::{EnvVariable, PLAIN_VARIABLE_HINT};
use super::signals::{Signals, Termination};

pub struct Container(OneOff);

impl Container {
    /// Checks the options before any secret is requested. `None` without `--image`.
    pub fn of(arguments: &Run) -> Result<Option<Self>, Report> {
        let options = &arguments.container;
        let Some(image) = &arguments.image else {
            return refuse_options(options).map(|()| None);
        };
        let mut run = v1::RunSpec {
            image: image.clone(),
            // As in `docker run`, it is one word, and an empty one removes the image's entrypoint.
            entrypoint: options.entrypoint.iter().cloned().collect(),
            command: arguments.command.clone(),
            user: arguments.user.clone().unwrap_or_default(),
            dir: arguments.workdir.clone().unwrap_or_default(),
            init: options.init,
            ..v1::RunSpec::default()
        };
        for text in &options.plain_env {
            run.env.push(plain_variable(text)?);
        }
        for text in &options.volume {
            run.mounts.push(mount(text)?);
        }
        let mut ports = Vec::new();
        for text in &options.publish {
            ports.extend(bindings(text)?);
        }
        let name = options.container_name.clone();
        let network = network(options)?;
        Ok(Some(Self(OneOff { run, name, network, ports, attachment: attachment(options)? })))
    }

    /// Waits until the container has ended, and returns its exit code.
    pub async fn run(
        self,
        secrets_dir: PathBuf,
        variables: Vec<EnvVariable>,
        signals: &mut Signals,
    ) -> Result<Termination, Report> {
        let Self(mut one_off) = self;
        for variable in variables {
            one_off.run.env.push(as_text(&variable)?);
        }
        let engine = LocalEngine::from_environment();
        let fetched = tokio::select! {
            biased;
            // A request to stop counts even if the image has just arrived.
            number = signals.next_fatal() => return Ok(Termination::Signalled(number)),
            fetched = fetch_image(&engine, &one_off.run.image) => fetched,
        };
        let (sender, mut for_container) = tokio::sync::mpsc::unbounded_channel();
        // A container cannot inherit that a signal is ignored, so it does not get that signal.
        let forward = async { while sender.send(signals.next_not_ignored().await).is_ok() {} };
        fetched.map_err(|error| container_failed(&error))?;
        let ended = tokio::select! {
            ended = run_attached(&engine, one_off, secrets_dir, &mut for_container) => ended,
            () = forward => return Err(container_failed(&"signals can no longer be forwarded to the container")),
        };
        match ended {
            Ok(code) => Ok(Termination::Exited(u8::try_from(code & 0xff).unwrap_or(u8::MAX))),
            // As a program ends that writes to a closed pipe.
            Err(OneOffError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {
                Ok(Termination::Signalled(SIGPIPE))
            }
            Err(OneOffError::Output(error)) => Err(Report::from(error).after("the container was removed")),
            Err(OneOffError::Engine(error)) => Err(container_failed(&error)),
            Err(error @ OneOffError::Remover(_)) => {
                Err(Report::new(Exit::CannotRun, error.to_string())
                    .hint("check the limits on processes and open files"))
            }
        }
    }
}

fn refuse_options(options: &ContainerOptions) -> Result<(), Report> {
    if !options.plain_env.is_empty() {
        return Err(Report::usage("-e applies only to containers")
            .hint(format!("specify the image with --image IMAGE, or use --env for a secret; {PLAIN_VARIABLE_HINT}")));
    }
    let given = [
        ("--name", options.container_name.is_some()),
        ("--network", !options.network.is_empty()),
        ("--entrypoint", options.entrypoint.is_some()),
        ("--init", options.init),
        ("--publish (-p)", !options.publish.is_empty()),
        ("--volume (-v)", !options.volume.is_empty()),
        ("--interactive (-i)", options.interactive),
        ("--tty (-t)", options.tty),
        ("--rm", options.rm),
    ];
    match given.into_iter().find(|(_, is_given)| *is_given) {
        None => Ok(()),
        Some((option, _)) => Err(Report::usage(format!("{option} applies only to containers"))
            .hint("specify the image with --image IMAGE; options for a program go after the program's name")),
    }
}

fn attachment(options: &ContainerOptions) -> Result<Attachment, Report> {
    let has_terminal = stdin().is_terminal();
    match (options.interactive, options.tty) {
        // Unlike `docker run`, so that a container is used in the same way as a program.
        (false, false) => Ok(Attachment { stdin: true, tty: has_terminal && stdout().is_terminal() }),
        // A terminal would echo the input, and never see its end.
        (true, true) if !has_terminal => {
            Err(Report::usage("the input device is not a TTY").hint("omit -t when the input is a pipe or a file"))
        }
        (stdin, tty) => Ok(Attachment { stdin, tty }),
    }
}

/// Parses `VAR=VALUE` or `VAR`. Errors do not quote a value, which may be a secret after all.
fn plain_variable(text: &str) -> Result<String, Report> {
    if text.is_empty() || text.starts_with('=') {
        return Err(Report::usage("invalid -e: the variable has no name").hint("write -e VAR=VALUE"));
    }
    if text.contains('=') {
        return Ok(text.to_owned());
    }
    match std::env::var(text) {
        Ok(value) => Ok(format!("{text}={value}")),
        // As in `docker run`, a name alone removes the image's variable.
        Err(VarError::NotPresent) => Ok(text.to_owned()),
        Err(VarError::NotUnicode(_)) => {
            Err(Report::usage(format!("the value of {} is not text, which the engine requires", sanitize(text)))
                .hint("put it in a file, and mount that with -v"))
        }
    }
}

fn network(options: &ContainerOptions) -> Result<Option<String>, Report> {
    let network = match options.network.as_slice() {
        [] => return Ok(None),
        [network] if !network.contains('=') => network,
        _ => {
            return Err(Report::usage("--network takes the name of one network").hint(
                "for more networks, addresses or aliases, add --name NAME, and run `docker network connect NETWORK \
                 NAME` while the container runs",
            ));
        }
    };
    // An unset variable in `--network "$NETWORK"` must not connect the container to the default network.
    if network.is_empty() {
        return Err(Report::usage("the name after --network is empty").hint("`docker network ls` lists the networks"));
    }
    if !options.publish.is_empty() && (network == "host" || network == "none") {
        super::note(&format!("-p has no effect with --network {network}"));
    }
    Ok(Some(network.clone()))
}

fn bindings(text: &str) -> Result<Vec<PortBinding>, Report> {
    if text.contains('=') {
        return Ok(parse_options::ports(text)?.into_iter().map(PortBinding::from).collect());
    }
    let invalid = |cause: &dyn Display| Report::usage(format!("invalid --publish '{}': {cause}", sanitize(text)));
    let bindings = short_bindings(text).map_err(|error| invalid(&error))?;
    let is_valid = |address: &str| address.is_empty() || address.parse::<IpAddr>().is_ok();
    if !bindings.iter().all(|binding| is_valid(&binding.port.address)) {
        return Err(invalid(&"expected an IP address before the ports, as in 127.0.0.1:8080:80"));
    }
    Ok(bindings)
}

fn mount(text: &str) -> Result<v1::Mount, Report> {
    let invalid = |cause: &str| Report::usage(format!("invalid --volume '{}': {cause}", sanitize(text)));
    let (mut mount, unknown) = short_mount(text).map_err(|error| invalid(&error.to_string()))?;
    if let Some(option) = unknown.first() {
        return Err(invalid(&format!("unknown option '{}'", sanitize(option))).hint("write :ro for a read-only mount"));
    }
    // An unset variable in `-v "$DATA:/data"` must not send the data to a volume that is removed with the container.
    if text.starts_with(':') {
        return Err(invalid("the source is empty").hint("specify a directory or a volume before the colon"));
    }
    if !mount.target.starts_with('/') {
        return Err(invalid("the path in the container must be absolute").hint("for example: -v ./data:/data"));
    }
    if hides_secrets(Path::new(&absolute(&mount.target, "/"))) {
        return Err(invalid("it would hide the secrets in /run/secrets").hint("mount it at another path"));
    }
    if mount.source.starts_with('~') {
        return Err(invalid("the shell has not expanded ~").hint("write $HOME instead"));
    }
    if mount.kind() == MountKind::Volume && mount.source.contains('/') {
        return Err(invalid("a volume name cannot contain a slash").hint("start a relative path with ./"));
    }
    if mount.source.starts_with('.') {
        let here = std::env::current_dir();
        let here = here.map_err(|error| invalid(&format!("cannot find the current directory: {error}")))?;
        mount.source = absolute(&mount.source, &here.to_string_lossy());
    }
    Ok(mount)
}

/// In most images `/var/run` is a link to `/run`. A mount at `/run` itself is harmless, because the engine mounts
/// shorter paths first.
fn hides_secrets(target: &Path) -> bool {
    target.starts_with("/run/secrets") || target.starts_with("/var/run/secrets") || target == Path::new("/var/run")
}

fn container_failed(error: &dyn Display) -> Report {
    let message = error.to_string();
    let report = |exit| Report::new(exit, clean_lines(&message));
    if message.contains("is already in use by container") {
        return report(Exit::CannotRun).hint("choose another --name; `docker ps --all` shows the other container");
    }
    if message.contains("Invalid container name") {
        return report(Exit::CannotRun).hint("choose another --name, with at least two characters");
    }
    if message.contains("address already in use") || message.contains("port is already allocated") {
        return report(Exit::CannotRun)
            .hint("publish another port with -p, or stop the process that is listening on this port (`ss -ltnp`)");
    }
    if ["invalid volume", "volume name", "mount point"].iter().any(|cause| message.contains(cause)) {
        return report(Exit::CannotRun).hint("check the names and paths after -v");
    }
    if message.contains("executable file not found") || message.contains("no such file or directory") {
        return report(Exit::NoProgram).hint("choose a program that the image contains");
    }
    if !message.starts_with("image ") && (message.contains("network ") || message.contains("No such container")) {
        return report(Exit::CannotRun).hint("check the name after --network with `docker network ls` or `docker ps`");
    }
    report(Exit::CannotRun).hint("check `docker images`, or select another engine with DOCKER_HOST")
}

/// Converts a variable to text, because the engine's API accepts only text.
fn as_text(variable: &EnvVariable) -> Result<String, Report> {
    let Some(value) = variable.value.to_str() else {
        return Err(Report::failure(format!("the value for {} is not text, which the engine requires", variable.name))
            .hint("use a file instead: --secret in place of --env"));
    };
    Ok(format!("{}={value}", variable.name))
}
