//! Chooses the cluster that a command talks to, from options, environment, contexts and local sockets.
//!
//! The first of these that is set applies: `--host`, `--context`, `WARDROOM_HOST`, `WARDROOM_CONTEXT`, the current
//! context.
//!
//! If none is set, we use this machine's daemon, provided that the user may open its socket. Otherwise we use the
//! embedded cluster, which is the user's own cluster that runs inside a `wardroom` process. If the machine has a daemon
//! that is down, we still choose the daemon, unless the embedded cluster is running.
//!
//! A running demo is never chosen automatically, so that nobody stores a real secret in it by accident. The error only
//! mentions the demo.

use std::ffi::OsString;
use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use wardroom_api::{Client, EngineHost, Host, SOCKET};
use wardroom_ca::Role;
use wardroom_report::Report;
use wardroom_view::Capabilities;

use super::context_store::{self, Contexts, absolute_path};
use super::remote;
use crate::advice::quoted;
use crate::arguments::Selection;
use crate::daemon_paths::{DAEMON_SOCKET, DAEMON_STATE, MEMBERSHIP};

const HOST_VARIABLE: &str = "WARDROOM_HOST";
const CONTEXT_VARIABLE: &str = "WARDROOM_CONTEXT";
const BUNDLE_VARIABLE: &str = "WARDROOM_BUNDLE";

/// A function that reads an environment variable. Tests pass their own instead of [`environment`].
pub type EnvLookup<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Reads a variable. systemd sets no `HOME` for root's units, so that falls back to the user database.
pub fn environment(name: &str) -> Option<OsString> {
    if name == "HOME" { std::env::home_dir().map(OsString::from) } else { std::env::var_os(name) }
}

/// Like [`environment`], but a value that is not valid UTF-8 counts as not set.
pub fn environment_text(name: &str) -> Option<String> {
    environment(name)?.into_string().ok()
}

/// The address of a cluster, and how it was selected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEndpoint {
    pub kind: EndpointKind,
    /// The name of the context that selected the cluster, if any.
    pub context: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndpointKind {
    /// A socket on this machine.
    Socket(PathBuf),
    /// Managers on other machines. `bundle` is the file with the certificate and key that authenticate this user.
    Managers { addresses: Vec<String>, bundle: PathBuf },
    /// The user's embedded cluster, which runs inside a `wardroom` process and keeps its state in this directory. The
    /// cluster isn't necessarily running.
    Embedded(PathBuf),
    /// A Docker Swarm, reached through the engine of one of its managers.
    Swarm(EngineHost),
}

/// Formats the endpoint as a URL with its context, such as `wardroom://a:2377 (context prod)`.
impl fmt::Display for ClusterEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            EndpointKind::Socket(path) => write!(f, "unix://{}", path.display())?,
            EndpointKind::Managers { addresses, .. } => write!(f, "wardroom://{}", addresses.join(","))?,
            EndpointKind::Embedded(dir) => write!(f, "unix://{}", dir.join(SOCKET).display())?,
            EndpointKind::Swarm(engine) => write!(f, "{engine}")?,
        }
        match &self.context {
            Some(name) => write!(f, " (context {name})"),
            None => Ok(()),
        }
    }
}

impl ClusterEndpoint {
    /// Chooses the cluster for a command, in the order that the module's documentation describes.
    pub fn choose(selection: &Selection, env: EnvLookup<'_>) -> Result<Self, Report> {
        Self::choose_with_daemon(selection, env, Path::new(DAEMON_SOCKET), Path::new(DAEMON_STATE))
    }

    /// Returns the cluster that the user has selected. Without a selection, chooses between this machine's daemon,
    /// whose socket and state directory are given, and the user's embedded cluster.
    fn choose_with_daemon(
        selection: &Selection,
        env: EnvLookup<'_>,
        daemon_socket: &Path,
        state_dir: &Path,
    ) -> Result<Self, Report> {
        if let Some(endpoint) = Self::selected(selection, env)? {
            return Ok(endpoint);
        }
        let embedded_dir = embedded_cluster_dir(env);
        let daemon = Self::at(EndpointKind::Socket(daemon_socket.to_owned()));
        if is_listening(daemon_socket) {
            return Ok(daemon);
        }
        // Unless the embedded cluster is running, choose even a daemon that is down. The error then says to start it.
        if is_daemon_down(daemon_socket, state_dir) {
            let is_embedded_running = embedded_dir.as_ref().is_ok_and(|dir| is_listening(&dir.join(SOCKET)));
            if !is_embedded_running {
                return Ok(daemon);
            }
        }
        Ok(Self::at(EndpointKind::Embedded(embedded_dir?)))
    }

    /// Chooses the endpoint for a command that must run on a machine's daemon. Uses the daemon's default socket if
    /// nothing is selected, and fails if the selected endpoint isn't a local socket.
    pub fn daemon(selection: &Selection, env: EnvLookup<'_>) -> Result<Self, Report> {
        let Some(endpoint) = Self::selected(selection, env)? else {
            return Ok(Self::at(EndpointKind::Socket(PathBuf::from(DAEMON_SOCKET))));
        };
        match endpoint.kind {
            EndpointKind::Socket(_) => Ok(endpoint),
            _ => Err(Report::usage(format!(
                "this command works only on this machine's daemon, but {endpoint} is selected"
            ))
            .hint("run the command on that machine, or select this machine with --context default")),
        }
    }

    /// Chooses the cluster for `swarm lock` and `swarm unlock`. Remote clusters are refused, because an unlock key is
    /// sent only over a manager's local socket.
    pub fn local(selection: &Selection, env: EnvLookup<'_>) -> Result<Self, Report> {
        let endpoint = Self::choose(selection, env)?;
        match endpoint.kind {
            EndpointKind::Socket(_) | EndpointKind::Embedded(_) => Ok(endpoint),
            EndpointKind::Swarm(_) => {
                Err(Report::usage(format!("{endpoint} is a Docker Swarm, which has its own lock"))
                    .hint("use `docker swarm unlock`"))
            }
            EndpointKind::Managers { .. } => Err(Report::usage(format!(
                "a manager can be locked or unlocked only through its local socket, but {endpoint} is a network \
                 address; no unlock key was sent"
            ))
            .hint("run the command on that machine, or select this machine with --context default")),
        }
    }

    /// Returns a client that connects on first use. Must be called within a Tokio runtime. Fails early, with a hint, if
    /// this machine's daemon is down or the embedded cluster has not been started.
    pub fn client(&self) -> Result<Client, Report> {
        match &self.kind {
            EndpointKind::Socket(path)
                if path == Path::new(DAEMON_SOCKET) && is_daemon_down(path, Path::new(DAEMON_STATE)) =>
            {
                Err(Report::failure("this machine belongs to a cluster, but its daemon is down").hint(
                    "start the daemon with `systemctl start wardroom`, or the way you started it before; `journalctl \
                     -u wardroom` shows why it stopped",
                ))
            }
            EndpointKind::Socket(path) => Ok(Client::unix(path)),
            EndpointKind::Managers { addresses, bundle } => remote::client(addresses, bundle),
            EndpointKind::Swarm(_) => {
                let engine = self.engine()?;
                // Docker doesn't speak our API, so we run an adapter in this process that translates the calls.
                let (client, incoming) = Client::in_memory(self.to_string());
                tokio::spawn(wardroom_docker::serve(engine, incoming));
                Ok(client.with_deadline(wardroom_docker::CALL_TIMEOUT))
            }
            EndpointKind::Embedded(dir) => embedded_client(dir),
        }
    }

    /// Returns the command-line options that would select this cluster.
    pub fn selection(&self) -> Selection {
        if self.context.is_some() {
            return Selection { context: self.context.clone(), ..Selection::default() };
        }
        let bundle = match &self.kind {
            EndpointKind::Managers { bundle, .. } => Some(bundle.clone()),
            _ => None,
        };
        Selection { host: Some(self.to_string()), context: None, bundle }
    }

    /// What the cluster at this endpoint can do. This is known without connecting to it.
    pub fn capabilities(&self) -> Capabilities {
        match self.kind {
            EndpointKind::Swarm(_) => Capabilities::DOCKER_SWARM,
            _ => Capabilities::WARDROOM,
        }
    }

    /// Returns a client of the Docker Engine at this endpoint. Fails unless the endpoint is a Docker Swarm.
    pub fn engine(&self) -> Result<wardroom_engine::Engine, Report> {
        let EndpointKind::Swarm(host) = &self.kind else {
            return Err(Report::usage(format!("{self} is not a Docker Swarm"))
                .hint("select a Docker Swarm with --host or --context"));
        };
        wardroom_engine::Engine::find(host, &environment_text).map_err(|reason| {
            Report::usage(format!("cannot use {self}: {reason}")).hint("`docker context ls` lists the Docker contexts")
        })
    }

    /// Returns the cluster of the context with this name. For `default`, it chooses as if no option were given.
    pub fn from_context_name(name: &str, env: EnvLookup<'_>) -> Result<Self, Report> {
        match context_endpoint(name, env)? {
            Some(endpoint) => Ok(endpoint),
            None => Self::choose(&Selection::default(), env),
        }
    }

    /// Returns the user's operator id and role, as stated by the client certificate in their bundle.
    ///
    /// Returns `None` if the endpoint needs no bundle, or if the bundle can't be read. [`Self::client`] reports that
    /// error.
    pub fn operator(&self) -> Option<(String, Role)> {
        let EndpointKind::Managers { bundle, .. } = &self.kind else {
            return None;
        };
        let contents = remote::read_bundle(bundle).ok()?;
        let identity = remote::tls_identity(&contents, bundle).ok()?.identity();
        Some((identity.node_id, identity.role))
    }

    fn at(kind: EndpointKind) -> Self {
        Self { kind, context: None }
    }

    /// Returns the cluster that the first of these selects: `--host`, `--context`, `WARDROOM_HOST`, `WARDROOM_CONTEXT`,
    /// the current context. Returns `None` if none is set, or if the context is `default`.
    fn selected(selection: &Selection, env: EnvLookup<'_>) -> Result<Option<Self>, Report> {
        let bundle = match &selection.bundle {
            Some(bundle) => Some(bundle.clone()),
            None => non_empty(env(BUNDLE_VARIABLE)).map(PathBuf::from),
        };
        if let Some(host) = &selection.host {
            return host_endpoint(host, bundle).map(Some);
        }

        // A context has its own bundle, so without `--host`, the option `--bundle` is only useful with `WARDROOM_HOST`.
        let host_variable = non_empty(env(HOST_VARIABLE));
        if selection.bundle.is_some() && host_variable.is_none() {
            return Err(Report::usage("--bundle requires --host").hint("add --host wardroom://HOST:PORT"));
        }
        if let Some(name) = &selection.context {
            // The parser misses this conflict if one option comes before the command and the other after it.
            if selection.bundle.is_some() {
                return Err(Report::usage("--bundle cannot be used with --context")
                    .hint("a context has its own bundle; to use another one, select the cluster with --host"));
            }
            return context_endpoint(name, env);
        }
        if let Some(host) = host_variable {
            return host_endpoint(&host.to_string_lossy(), bundle).map(Some);
        }
        if let Some(name) = non_empty(env(CONTEXT_VARIABLE)) {
            return context_endpoint(&name.to_string_lossy(), env);
        }

        let Some(dir) = context_store::config_dir(env) else {
            return Ok(None);
        };
        match Contexts::load(&dir)?.current() {
            Some(name) => context_endpoint(name, env),
            None => Ok(None),
        }
    }
}

/// Treats an empty environment variable as not set, as Docker does.
fn non_empty(value: Option<OsString>) -> Option<OsString> {
    let value = value?;
    (!value.is_empty()).then_some(value)
}

/// Returns a client of the embedded cluster in this directory, or an error that says how to start or select a cluster.
fn embedded_client(dir: &Path) -> Result<Client, Report> {
    let socket = dir.join(SOCKET);
    let demos = running_demos(&std::env::temp_dir());
    if !demos.is_empty() && !is_listening(&socket) {
        return Err(only_demos_error(&demos));
    }
    // If the socket exists but nothing listens on it, the client reports that when it is first used.
    if socket.exists() {
        return Ok(Client::unix(socket));
    }

    if UnixStream::connect(DAEMON_SOCKET).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied) {
        return Err(Report::failure(
            "your local cluster is not running, and you have no permission to use this machine's daemon",
        )
        .hint(
            "to start your local cluster, run `wardroom` in another terminal; to use the daemon, use sudo, \
             or add the user to the group `wardroom` and log in again",
        ));
    }
    Err(Report::failure("no cluster is running here").hint(
        "start a cluster with `wardroom` or `wardroom demo`, create one on this machine with \
         `systemctl enable --now wardroom` (or `wardroom daemon`) and `wardroom swarm init`, or select another one \
         with --host, --context NAME or WARDROOM_HOST \
         (unix://PATH, or docker:///var/run/docker.sock for this machine's Docker Swarm)",
    ))
}

/// Parses a value of `--host` into an endpoint. Managers on other machines also require a bundle.
fn host_endpoint(host: &str, bundle: Option<PathBuf>) -> Result<ClusterEndpoint, Report> {
    let kind = match Host::parse(host).map_err(|error| Report::usage(error.to_string()))? {
        Host::Socket(path) => EndpointKind::Socket(path),
        Host::Engine(engine) => EndpointKind::Swarm(engine),
        Host::Managers(addresses) => {
            let bundle = bundle.ok_or_else(|| {
                Report::usage(format!("{host} requires a client certificate")).hint(
                    "specify --bundle FILE or WARDROOM_BUNDLE, or save the host and the bundle with `wardroom context \
                     create`; an administrator creates the bundle with `wardroom operator add NAME --role ROLE --out \
                     FILE`",
                )
            })?;
            EndpointKind::Managers { addresses, bundle }
        }
    };
    Ok(ClusterEndpoint::at(kind))
}

/// Returns the endpoint of a saved context, or `None` for the name `default`, which means this machine's cluster.
fn context_endpoint(name: &str, env: EnvLookup<'_>) -> Result<Option<ClusterEndpoint>, Report> {
    if name == context_store::DEFAULT {
        return Ok(None);
    }
    let dir = context_store::config_dir(env).ok_or_else(no_config_dir_error)?;
    let context = Contexts::load(&dir)?.get(name)?;
    let cluster = host_endpoint(&context.host.to_string(), context.bundle)?;
    Ok(Some(ClusterEndpoint { context: Some(context.name), ..cluster }))
}

pub fn no_config_dir_error() -> Report {
    Report::failure("neither XDG_CONFIG_HOME nor HOME is set, so there is no directory for contexts")
        .hint("set one of these variables")
}

/// Returns the sockets of the demos that this user is running in the directory for temporary files.
pub fn running_demos(temp_dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(temp_dir) else { return Vec::new() };
    let mut sockets: Vec<PathBuf> = entries
        .filter_map(Result::ok)
        .filter(is_demo_of_this_user)
        .map(|demo| demo.path().join(SOCKET))
        .filter(|socket| is_listening(socket))
        .collect();
    sockets.sort();
    sockets
}

/// Whether the entry is the directory of a demo that this user started. We check the owner as well as the name, because
/// any user can create a directory with such a name.
fn is_demo_of_this_user(entry: &DirEntry) -> bool {
    entry.file_name().to_string_lossy().starts_with("wardroom-")
        && entry.metadata().is_ok_and(|metadata| metadata.uid() == rustix::process::geteuid().as_raw())
}

fn only_demos_error(sockets: &[PathBuf]) -> Report {
    let hosts: Vec<String> =
        sockets.iter().map(|socket| format!("--host {}", quoted(&format!("unix://{}", socket.display())))).collect();
    Report::failure("no cluster is running here except a temporary demo, which is not for real secrets").hint(format!(
        "to use the demo, add {} (or set WARDROOM_HOST); to start your own cluster, run `wardroom`",
        hosts.join(" or ")
    ))
}

/// Whether a process listens on the socket and accepts this user. A crash can leave a socket file without a listener.
fn is_listening(socket: &Path) -> bool {
    UnixStream::connect(socket).is_ok()
}

/// Whether this machine has a daemon that isn't running right now.
///
/// We can tell in two ways: the socket exists but nobody listens on it, or the socket is missing but the state
/// directory says that the machine belongs to a cluster. The caller then reports that the daemon is down, instead of
/// starting a new cluster.
fn is_daemon_down(socket: &Path, state_dir: &Path) -> bool {
    match UnixStream::connect(socket) {
        Ok(_) => false,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => true,
        Err(error) => error.kind() == io::ErrorKind::NotFound && state_dir.join(MEMBERSHIP).exists(),
    }
}

/// The directory of the user's embedded cluster: `$XDG_STATE_HOME/wardroom`, or `~/.local/state/wardroom`.
pub fn embedded_cluster_dir(env: EnvLookup<'_>) -> Result<PathBuf, Report> {
    if let Some(state_home) = absolute_path(env("XDG_STATE_HOME")) {
        return Ok(state_home.join("wardroom"));
    }
    if let Some(home) = absolute_path(env("HOME")) {
        return Ok(home.join(Path::new(".local/state/wardroom")));
    }
    Err(Report::failure("neither XDG_STATE_HOME nor HOME is set, so there is no directory for the cluster")
        .hint("set one of these variables, or choose a directory with `wardroom demo --dir DIR`"))
}

#[cfg(test)]
#[path = "endpoint_tests.rs"]
mod tests;
