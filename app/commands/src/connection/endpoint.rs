//! Chooses the cluster that a command talks to, from options, environment, contexts and local sockets.
//!
//! The first of these that is set applies: `--host`, `--context`, `WARDROOM_HOST`, `WARDROOM_CONTEXT`, the current
//! context. Without any, it is the daemon of this machine, if this user may use its socket, or else the user's embedded
//! cluster. A daemon that is down still counts, unless the user's own cluster runs. A running demo is only named
//! in the error, so that no real secret goes into it by surprise.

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

use super::context_store::{self, Contexts};
use super::remote;
use crate::advice::quoted;
use crate::arguments::Selection;
use crate::daemon_paths::{DAEMON_SOCKET, DAEMON_STATE, MEMBERSHIP};

const HOST: &str = "WARDROOM_HOST";
const CONTEXT: &str = "WARDROOM_CONTEXT";
const BUNDLE: &str = "WARDROOM_BUNDLE";

pub type Variable<'a> = &'a dyn Fn(&str) -> Option<OsString>;

pub fn environment(name: &str) -> Option<OsString> {
    std::env::var_os(name)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEndpoint {
    pub place: EndpointKind,
    /// The name of the context that selected the cluster, if any.
    pub context: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndpointKind {
    /// A socket on this machine.
    Socket(PathBuf),
    /// Managers on other machines, and the operator bundle that authenticates this user.
    Managers { addresses: Vec<String>, bundle: PathBuf },
    /// The embedded cluster of this user in this directory. It may not be running.
    Own(PathBuf),
    /// A Docker Swarm, reached through the engine of one of its managers.
    Swarm(EngineHost),
}

/// `wardroom://a:2377 (context prod)`, or `unix:///run/wardroom/wardroom.sock`.
impl fmt::Display for ClusterEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            EndpointKind::Socket(path) => write!(f, "unix://{}", path.display())?,
            EndpointKind::Managers { addresses, .. } => write!(f, "wardroom://{}", addresses.join(","))?,
            EndpointKind::Own(folder) => write!(f, "unix://{}", folder.join(SOCKET).display())?,
            EndpointKind::Swarm(engine) => write!(f, "{engine}")?,
        }
        match &self.context {
            Some(name) => write!(f, " (context {name})"),
            None => Ok(()),
        }
    }
}

impl ClusterEndpoint {
    pub fn choose(selection: &Selection, variable: Variable<'_>) -> Result<Self, Report> {
        Self::choose_with_daemon(selection, variable, Path::new(DAEMON_SOCKET), Path::new(DAEMON_STATE))
    }

    /// Like [`Self::choose`], for a daemon with this socket and this state directory.
    fn choose_with_daemon(
        selection: &Selection,
        variable: Variable<'_>,
        daemon: &Path,
        state: &Path,
    ) -> Result<Self, Report> {
        if let Some(target) = Self::selected(selection, variable)? {
            return Ok(target);
        }
        let own = own_cluster_dir(variable);
        let own_runs = || own.as_ref().is_ok_and(|folder| is_listening(&folder.join(SOCKET)));
        if is_listening(daemon) || (is_down(daemon, state) && !own_runs()) {
            return Ok(Self::at(EndpointKind::Socket(daemon.to_owned())));
        }
        Ok(Self::at(EndpointKind::Own(own?)))
    }

    /// Chooses the daemon for a command that only the daemon of a machine can execute.
    pub fn daemon(selection: &Selection, variable: Variable<'_>) -> Result<Self, Report> {
        let Some(target) = Self::selected(selection, variable)? else {
            return Ok(Self::at(EndpointKind::Socket(PathBuf::from(DAEMON_SOCKET))));
        };
        match target.place {
            EndpointKind::Socket(_) => Ok(target),
            _ => Err(Report::usage(format!(
                "this command works only on this machine's daemon, but {target} is selected"
            ))
            .hint("run the command on that machine, or select this machine with --context default")),
        }
    }

    /// Chooses the cluster whose managers on this machine are locked or unlocked. Unlock keys are sent only over the
    /// managers' own socket.
    pub fn local(selection: &Selection, variable: Variable<'_>) -> Result<Self, Report> {
        let target = Self::choose(selection, variable)?;
        match target.place {
            EndpointKind::Socket(_) | EndpointKind::Own(_) => Ok(target),
            EndpointKind::Swarm(_) => Err(Report::usage(format!("{target} is a Docker Swarm, which has its own lock"))
                .hint("use `docker swarm unlock`")),
            EndpointKind::Managers { .. } => Err(Report::usage(format!(
                "a manager can be locked or unlocked only through its local socket, but {target} is a network address; \
                 no unlock key was sent"
            ))
            .hint("run the command on that machine, or select this machine with --context default")),
        }
    }

    /// Returns a client that connects on first use. Must be called within a runtime.
    pub fn client(&self) -> Result<Client, Report> {
        match &self.place {
            EndpointKind::Socket(path)
                if path == Path::new(DAEMON_SOCKET) && is_down(path, Path::new(DAEMON_STATE)) =>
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
                let (client, incoming) = Client::in_memory(self.to_string());
                tokio::spawn(wardroom_docker::serve(engine, incoming));
                Ok(client.with_deadline(wardroom_docker::CALL_TIMEOUT))
            }
            EndpointKind::Own(folder) => {
                let socket = folder.join(SOCKET);
                let demos = running_demos(&std::env::temp_dir());
                if !demos.is_empty() && !is_listening(&socket) {
                    return Err(only_demos_run(&demos));
                }
                if socket.exists() {
                    return Ok(Client::unix(socket));
                }
                if UnixStream::connect(DAEMON_SOCKET)
                    .is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
                {
                    return Err(Report::failure(
                        "your local cluster is not running, and you have no permission to use this machine's daemon",
                    )
                    .hint(
                        "to start your local cluster, run `wardroom` in another terminal; to use the daemon, use sudo, \
                         or add the user to the group `wardroom` and log in again",
                    ));
                }
                Err(Report::failure("no cluster is running here").hint(
                    "start a cluster with `wardroom` or `wardroom demo`, create one on this machine with `wardroom \
                     daemon` and `wardroom swarm init`, or select another one with --host, --context NAME or \
                     WARDROOM_HOST (unix://PATH, or docker:///var/run/docker.sock for this machine's Docker Swarm)",
                ))
            }
        }
    }

    /// The options that select this cluster.
    pub fn selection(&self) -> Selection {
        if self.context.is_some() {
            return Selection { context: self.context.clone(), ..Selection::default() };
        }
        let bundle = if let EndpointKind::Managers { bundle, .. } = &self.place { Some(bundle.clone()) } else { None };
        Selection { host: Some(self.to_string()), context: None, bundle }
    }

    /// What the cluster at this endpoint can do. This is known without connecting to it.
    pub fn capabilities(&self) -> Capabilities {
        match self.place {
            EndpointKind::Swarm(_) => Capabilities::DOCKER_SWARM,
            _ => Capabilities::WARDROOM,
        }
    }

    pub fn engine(&self) -> Result<wardroom_engine::Engine, Report> {
        let EndpointKind::Swarm(host) = &self.place else {
            return Err(Report::usage(format!("{self} is not a Docker Swarm"))
                .hint("select a Docker Swarm with --host or --context"));
        };
        wardroom_engine::Engine::find(host, &|name| std::env::var(name).ok()).map_err(|reason| {
            Report::usage(format!("cannot use {self}: {reason}")).hint("`docker context ls` lists the Docker contexts")
        })
    }

    pub fn of_name(name: &str, variable: Variable<'_>) -> Result<Self, Report> {
        of_context(name, variable)?.map_or_else(|| Self::choose(&Selection::default(), variable), Ok)
    }

    /// The operator's id and role, from the certificate. `None` on a socket, and if the bundle cannot be read;
    /// [`Self::client`] reports that error.
    pub fn operator(&self) -> Option<(String, Role)> {
        let EndpointKind::Managers { bundle, .. } = &self.place else {
            return None;
        };
        let identity = remote::identity(&remote::read(bundle).ok()?, bundle).ok()?.identity();
        Some((identity.node_id, identity.role))
    }

    fn at(place: EndpointKind) -> Self {
        Self { place, context: None }
    }

    /// The cluster that options, environment or the current context select, if any does.
    fn selected(selection: &Selection, variable: Variable<'_>) -> Result<Option<Self>, Report> {
        // An empty variable counts as not set, as in Docker.
        let text =
            |name: &str| variable(name).filter(|text| !text.is_empty()).map(|text| text.to_string_lossy().into_owned());
        let bundle =
            selection.bundle.clone().or_else(|| variable(BUNDLE).filter(|path| !path.is_empty()).map(PathBuf::from));
        if let Some(host) = &selection.host {
            return named(host, bundle).map(Some);
        }
        let host = text(HOST);
        if selection.bundle.is_some() && host.is_none() {
            return Err(Report::usage("--bundle requires --host").hint("add --host wardroom://HOST:PORT"));
        }
        if let Some(name) = &selection.context {
            return of_context(name, variable);
        }
        if let Some(host) = host {
            return named(&host, bundle).map(Some);
        }
        if let Some(name) = text(CONTEXT) {
            return of_context(&name, variable);
        }
        let Some(folder) = context_store::folder(variable) else {
            return Ok(None);
        };
        match Contexts::load(&folder)?.current() {
            Some(name) => of_context(name, variable),
            None => Ok(None),
        }
    }
}

fn named(host: &str, bundle: Option<PathBuf>) -> Result<ClusterEndpoint, Report> {
    let place = match Host::parse(host).map_err(|error| Report::usage(error.to_string()))? {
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
    Ok(ClusterEndpoint::at(place))
}

/// The cluster of a context; `None` for the cluster of this machine.
fn of_context(name: &str, variable: Variable<'_>) -> Result<Option<ClusterEndpoint>, Report> {
    if name == context_store::DEFAULT {
        return Ok(None);
    }
    let folder = context_store::folder(variable).ok_or_else(no_config_dir)?;
    let context = Contexts::load(&folder)?.get(name)?;
    let cluster = named(&context.host.to_string(), context.bundle)?;
    Ok(Some(ClusterEndpoint { context: Some(context.name), ..cluster }))
}

pub fn no_config_dir() -> Report {
    Report::failure("neither XDG_CONFIG_HOME nor HOME is set, so there is no directory for contexts")
        .hint("set one of these variables")
}

/// The sockets of this user's demos in the directory for temporary files. Anybody can create a folder with such a name
/// there, so those of other users do not count.
pub fn running_demos(temp_dir: &Path) -> Vec<PathBuf> {
    let is_own_demo = |entry: &DirEntry| {
        entry.file_name().to_string_lossy().starts_with("wardroom-")
            && entry.metadata().is_ok_and(|found| found.uid() == rustix::process::geteuid().as_raw())
    };
    let demos = fs::read_dir(temp_dir).into_iter().flatten().filter_map(Result::ok).filter(is_own_demo);
    let mut sockets: Vec<PathBuf> = demos.map(|demo| demo.path().join(SOCKET)).filter(|it| is_listening(it)).collect();
    sockets.sort();
    sockets
}

fn only_demos_run(sockets: &[PathBuf]) -> Report {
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

/// Whether this machine has a daemon that does not run: it has left its socket, or its state. Then no new cluster must
/// take its place.
fn is_down(socket: &Path, state: &Path) -> bool {
    match UnixStream::connect(socket) {
        Ok(_) => false,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => true,
        Err(error) => error.kind() == io::ErrorKind::NotFound && state.join(MEMBERSHIP).exists(),
    }
}

/// The directory of the user's embedded cluster: `$XDG_STATE_HOME/wardroom`, or `~/.local/state/wardroom`.
pub fn own_cluster_dir(variable: Variable<'_>) -> Result<PathBuf, Report> {
    let absolute = |name: &str| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    if let Some(state) = absolute("XDG_STATE_HOME") {
        return Ok(state.join("wardroom"));
    }
    if let Some(home) = absolute("HOME") {
        return Ok(home.join(Path::new(".local/state/wardroom")));
    }
    Err(Report::failure("neither XDG_STATE_HOME nor HOME is set, so there is no directory for the cluster")
        .hint("set one of these variables, or choose a directory with `wardroom demo --dir DIR`"))
}

#[cfg(test)]
#[path = "endpoint_tests.rs"]
mod tests;
