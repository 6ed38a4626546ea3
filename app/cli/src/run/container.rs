//! Reads the options of `wardroom run --image`, which are those of `docker run`, and runs the container.

use std::env::VarError;
use std::io::{ErrorKind, IsTerminal, stdin, stdout};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use signal_hook::consts::SIGPIPE;
use wardroom_agent::executor::{ContainerError, LocalEngine};
use wardroom_agent::one_off::{Attachment, OneOff, OneOffError, PortBinding, fetch_image, run_attached};
use wardroom_api::v1::{self, MountKind};
use wardroom_commands::arguments::{ContainerOptions, Run};
use wardroom_commands::nouns::service::requests::parse_options;
use wardroom_report::sanitize::sanitize_lines;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::compose::absolute_path;
use wardroom_spec::mounts::parse_short_mount;
use wardroom_spec::ports::parse_short_bindings;

use super::grants::{EnvVariable, PLAIN_VARIABLE_HINT};
use super::signals::{Signals, Termination};

/// The hint for a container that cannot be run, if there is no more specific one.
const ENGINE_HINT: &str = "check `docker images`, or select another engine with DOCKER_HOST";

/// The validated settings of the container that `wardroom run --image` starts.
pub struct Container(OneOff);

impl Container {
    /// Parses the container options. Without `--image`, returns `None`, or fails if such an option was specified.
    pub fn from_arguments(arguments: &Run) -> Result<Option<Self>, Report> {
        let options = &arguments.container;
        let Some(image) = &arguments.image else {
            refuse_container_options(options)?;
            return Ok(None);
        };

        let mut run = v1::RunSpec {
            image: image.clone(),
            command: arguments.command.clone(),
            user: arguments.user.clone().unwrap_or_default(),
            dir: arguments.workdir.clone().unwrap_or_default(),
            init: options.init,
            ..v1::RunSpec::default()
        };
        if let Some(entrypoint) = &options.entrypoint {
            // As in `docker run`, the entrypoint is a single argument, and an empty one removes that of the image.
            run.entrypoint.push(entrypoint.clone());
        }
        for text in &options.plain_env {
            run.env.push(parse_plain_variable(text)?);
        }
        for text in &options.volume {
            run.mounts.push(parse_mount(text)?);
        }
        let mut ports = Vec::new();
        for text in &options.publish {
            ports.extend(parse_port_bindings(text)?);
        }

        let name = options.container_name.clone();
        let network = parse_network(options)?;
        let attachment = choose_attachment(options)?;
        Ok(Some(Self(OneOff { run, name, network, ports, attachment })))
    }

    /// Pulls the image if necessary, runs the container, and forwards signals to it until it exits.
    pub async fn run(
        self,
        secrets_dir: PathBuf,
        variables: Vec<EnvVariable>,
        signals: &mut Signals,
    ) -> Result<Termination, Report> {
        let Self(mut one_off) = self;
        for variable in variables {
            one_off.run.env.push(to_engine_variable(&variable)?);
        }

        let engine = LocalEngine::from_environment();
        let fetch_result = tokio::select! {
            // Check for a signal first, so that it prevents the start even if the image has arrived at the same time.
            biased;
            number = signals.next_fatal() => return Ok(Termination::Signalled(number)),
            result = fetch_image(&engine, &one_off.run.image) => result,
        };
        fetch_result.map_err(|error| container_error(&error))?;

        let (sender, mut container_signals) = tokio::sync::mpsc::unbounded_channel();
        // A child process would inherit the signals that we ignore (under `nohup`, say), but a container does not.
        // Forwarding such a signal could kill the container, so we skip it.
        let forward_signals = async { while sender.send(signals.next_not_ignored().await).is_ok() {} };
        let result = tokio::select! {
            result = run_attached(&engine, one_off, secrets_dir, &mut container_signals) => result,
            () = forward_signals => {
                let message = "signals can no longer be forwarded to the container";
                return Err(Report::new(Exit::CannotRun, message).hint(ENGINE_HINT));
            }
        };

        match result {
            Ok(code) => Ok(Termination::Exited(u8::try_from(code & 0xff).unwrap_or(u8::MAX))),
            // Behave like an ordinary program, which is killed by SIGPIPE when it writes to a closed pipe.
            Err(OneOffError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {
                Ok(Termination::Signalled(SIGPIPE))
            }
            Err(OneOffError::Output(error)) => Err(Report::from(error).with_context("the container was removed")),
            Err(OneOffError::Engine(error)) => Err(container_error(&error.into())),
            Err(error @ OneOffError::CleanupHelper(_)) => {
                Err(Report::new(Exit::CannotRun, error.to_string())
                    .hint("check the limits on processes and open files"))
            }
        }
    }
}

/// Fails if any option for containers was specified. Called when there is no `--image`.
fn refuse_container_options(options: &ContainerOptions) -> Result<(), Report> {
    if !options.plain_env.is_empty() {
        return Err(Report::usage("-e applies only to containers")
            .hint(format!("specify the image with --image IMAGE, or use --env for a secret; {PLAIN_VARIABLE_HINT}")));
    }
    let container_options = [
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
    for (option, is_set) in container_options {
        if is_set {
            return Err(Report::usage(format!("{option} applies only to containers"))
                .hint("specify the image with --image IMAGE; options for a program go after the program's name"));
        }
    }
    Ok(())
}

/// Decides from `-i` and `-t` whether the container gets standard input and a terminal.
fn choose_attachment(options: &ContainerOptions) -> Result<Attachment, Report> {
    let has_terminal = stdin().is_terminal();
    match (options.interactive, options.tty) {
        // Unlike `docker run`, attach by default, so that a container can be used in the same way as a program.
        (false, false) => Ok(Attachment { stdin: true, tty: has_terminal && stdout().is_terminal() }),
        // Refuse `-it` with piped input. The container's terminal would echo the input, and the program would never see
        // end-of-file.
        (true, true) if !has_terminal => {
            Err(Report::usage("the input device is not a TTY").hint("omit -t when the input is a pipe or a file"))
        }
        (stdin, tty) => Ok(Attachment { stdin, tty }),
    }
}

/// Parses the argument of `-e`: `VAR=VALUE`, or `VAR` to use the value from the environment of this process. Errors
/// never quote the value, because it may be sensitive.
fn parse_plain_variable(text: &str) -> Result<String, Report> {
    if text.is_empty() || text.starts_with('=') {
        return Err(Report::usage("invalid -e: the variable has no name").hint("write -e VAR=VALUE"));
    }
    if text.contains('=') {
        return Ok(text.to_owned());
    }
    match std::env::var(text) {
        Ok(value) => Ok(format!("{text}={value}")),
        // As in `docker run`, a name without a value unsets the variable if the image defines it.
        Err(VarError::NotPresent) => Ok(text.to_owned()),
        Err(VarError::NotUnicode(_)) => {
            Err(Report::usage(format!("the value of {} is not text, which the engine requires", sanitize(text)))
                .hint("put it in a file, and mount that with -v"))
        }
    }
}

/// Returns the network that `--network` specifies. Only a single name is supported, without further settings.
fn parse_network(options: &ContainerOptions) -> Result<Option<String>, Report> {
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
    // `--network "$NETWORK"` gives an empty name if the variable is unset. Refuse it, or the container would silently
    // join the default network.
    if network.is_empty() {
        return Err(Report::usage("the name after --network is empty").hint("`docker network ls` lists the networks"));
    }
    if !options.publish.is_empty() && (network == "host" || network == "none") {
        super::note(&format!("-p has no effect with --network {network}"));
    }
    Ok(Some(network.clone()))
}

/// Parses the argument of `--publish`, either in the long form with `key=value` fields or in the form `8080:80`.
fn parse_port_bindings(text: &str) -> Result<Vec<PortBinding>, Report> {
    if text.contains('=') {
        return Ok(parse_options::parse_ports(text)?.into_iter().map(PortBinding::from).collect());
    }

    let bindings = parse_short_bindings(text).map_err(|error| invalid_publish(text, &error.to_string()))?;
    for binding in &bindings {
        let address = &binding.port.address;
        if !address.is_empty() && address.parse::<IpAddr>().is_err() {
            return Err(invalid_publish(text, "expected an IP address before the ports, as in 127.0.0.1:8080:80"));
        }
    }
    Ok(bindings)
}

fn invalid_publish(text: &str, cause: &str) -> Report {
    Report::usage(format!("invalid --publish '{}': {cause}", sanitize(text)))
}

/// Parses and validates the argument of `--volume`, and makes a relative source path absolute.
fn parse_mount(text: &str) -> Result<v1::Mount, Report> {
    let (mut mount, unknown_options) =
        parse_short_mount(text).map_err(|error| invalid_volume(text, &error.to_string()))?;
    if let Some(option) = unknown_options.first() {
        let cause = format!("unknown option '{}'", sanitize(option));
        return Err(invalid_volume(text, &cause).hint("write :ro for a read-only mount"));
    }
    // `-v "$DATA:/data"` has an empty source if the variable is unset. Refuse it, or the data would go to an anonymous
    // volume and be lost when the container is removed.
    if text.starts_with(':') {
        return Err(
            invalid_volume(text, "the source is empty").hint("specify a directory or a volume before the colon")
        );
    }
    if !mount.target.starts_with('/') {
        return Err(
            invalid_volume(text, "the path in the container must be absolute").hint("for example: -v ./data:/data")
        );
    }
    if hides_secrets(Path::new(&absolute_path(&mount.target, "/"))) {
        return Err(invalid_volume(text, "it would hide the secrets in /run/secrets").hint("mount it at another path"));
    }
    if mount.source.starts_with('~') {
        return Err(invalid_volume(text, "the shell has not expanded ~").hint("write $HOME instead"));
    }
    if mount.kind() == MountKind::Volume && mount.source.contains('/') {
        return Err(invalid_volume(text, "a volume name cannot contain a slash").hint("start a relative path with ./"));
    }

    if mount.source.starts_with('.') {
        let current_dir = std::env::current_dir()
            .map_err(|error| invalid_volume(text, &format!("cannot find the current directory: {error}")))?;
        mount.source = absolute_path(&mount.source, &current_dir.to_string_lossy());
    }
    Ok(mount)
}

fn invalid_volume(text: &str, cause: &str) -> Report {
    Report::usage(format!("invalid --volume '{}': {cause}", sanitize(text)))
}

/// Whether a mount at `target` would cover the secret files. In most images, `/var/run` is a link to `/run`. A mount at
/// `/run` itself is harmless, because the engine mounts shorter paths first.
fn hides_secrets(target: &Path) -> bool {
    target.starts_with("/run/secrets") || target.starts_with("/var/run/secrets") || target == Path::new("/var/run")
}

/// Converts an error of the engine to a report. The exit code and the hint depend on the engine's message.
fn container_error(error: &ContainerError) -> Report {
    let message = error.to_string();
    // A failed pull can mention a network too, but not the one after `--network`.
    let is_pull_error = matches!(error, ContainerError::Pull { .. });
    let (exit, hint) = if message.contains("is already in use by container") {
        (Exit::CannotRun, "choose another --name; `docker ps --all` shows the other container")
    } else if message.contains("Invalid container name") {
        (Exit::CannotRun, "choose another --name, with at least two characters")
    } else if contains_any(&message, &["address already in use", "port is already allocated"]) {
        (
            Exit::CannotRun,
            "publish another port with -p, or stop the process that is listening on this port (`ss -ltnp`)",
        )
    } else if contains_any(&message, &["invalid volume", "volume name", "mount point"]) {
        (Exit::CannotRun, "check the names and paths after -v")
    } else if contains_any(&message, &["executable file not found", "no such file or directory"]) {
        (Exit::NoProgram, "choose a program that the image contains")
    } else if !is_pull_error && contains_any(&message, &["network ", "No such container"]) {
        (Exit::CannotRun, "check the name after --network with `docker network ls` or `docker ps`")
    } else {
        (Exit::CannotRun, ENGINE_HINT)
    };
    Report::new(exit, sanitize_lines(&message)).hint(hint)
}

fn contains_any(message: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| message.contains(phrase))
}

/// Formats a variable as `NAME=VALUE`. Fails if the value is not UTF-8, because the engine's API accepts only text.
fn to_engine_variable(variable: &EnvVariable) -> Result<String, Report> {
    let Some(value) = variable.value.to_str() else {
        return Err(Report::failure(format!("the value for {} is not text, which the engine requires", variable.name))
            .hint("use a file instead: --secret in place of --env"));
    };
    Ok(format!("{}={value}", variable.name))
}
