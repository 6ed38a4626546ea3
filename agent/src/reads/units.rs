//! Finds the systemd unit or the container of a process, and tells when that has ended.
//!
//! Both have a cgroup, which their processes inherit. The kernel lets a cgroup be removed only once it is empty, and a
//! restart creates a new one. So its removal proves that everything that could have inherited a value has ended.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wardroom_api::host_files::CONTAINER;

/// These programs pass what they get to containers, so neither their own end nor that of their unit proves anything.
pub const CONTAINER_CLIENTS: [&str; 5] = ["docker", "docker-compose", "podman", "podman-compose", "nerdctl"];

/// One run of a unit or a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Unit {
    directory: PathBuf,
    inode: u64,
}

/// Where the hierarchy of cgroups that systemd uses is mounted, and how `/proc/PID/cgroup` introduces it.
static HIERARCHY: LazyLock<(&str, &str)> = LazyLock::new(|| {
    let older = [("/sys/fs/cgroup/systemd", ":name=systemd:"), ("/sys/fs/cgroup/unified", "0::")];
    older.into_iter().find(|(mount, _)| Path::new(mount).is_dir()).unwrap_or(("/sys/fs/cgroup", "0::"))
});
static OWN_CGROUP: LazyLock<Option<PathBuf>> = LazyLock::new(|| cgroup_of(std::process::id()));

fn cgroup_of(pid: u32) -> Option<PathBuf> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    text.lines().find_map(|line| line.split_once(HIERARCHY.1)).map(|(_, path)| path.into())
}

impl Unit {
    pub(super) fn of_process(pid: u32) -> Option<Self> {
        Self::of_cgroup(&cgroup_of(pid)?)
    }

    /// Returns `None` for a cgroup that contains this worker. A reload hook runs there, and may pass a value anywhere.
    fn of_cgroup(cgroup: &Path) -> Option<Self> {
        // A unit may have cgroups of its own, between which its processes move.
        let mut ancestors = cgroup.ancestors();
        let unit = ancestors.find(|path| path.extension().is_some_and(|kind| kind == "service" || kind == "scope"));
        let cgroup = unit.unwrap_or(cgroup);
        // A path with `..` is outside this machine's cgroup namespace.
        if OWN_CGROUP.as_ref()?.starts_with(cgroup) || cgroup.starts_with("/..") {
            return None;
        }
        let directory = Path::new(HIERARCHY.0).join(cgroup.strip_prefix("/").ok()?);
        Some(Self { inode: directory.metadata().ok()?.ino(), directory })
    }

    /// Whether the unit's command is one of the [`CONTAINER_CLIENTS`]. systemd is asked once for each run of a unit.
    pub(super) fn starts_containers(&self) -> bool {
        static ANSWERS: Mutex<BTreeMap<Unit, bool>> = Mutex::new(BTreeMap::new());
        if !self.is_service() {
            return false;
        }
        let mut answers = ANSWERS.lock();
        if !answers.contains_key(self) {
            answers.retain(|unit, _| !unit.has_ended());
            answers.insert(self.clone(), runs_container_client(&ask_systemd(&self.name())));
        }
        answers[self]
    }

    /// It may, unless all its credentials come from the files of other services. Any other path could be a link.
    pub(super) fn may_load_credential_of(&self, service: &str) -> bool {
        let definition = systemctl(&["cat", "--", &self.name()]);
        let is_of_other_service = |line: &&str| {
            let directory = line.split_once(":/run/wardroom/files/").and_then(|(_, path)| path.split_once('/'));
            directory.is_some_and(|(name, _)| name != service && !name.contains('%'))
        };
        let settings: Vec<&str> = definition.lines().filter(|line| line.contains("Credential")).collect();
        settings.is_empty() || !settings.iter().all(is_of_other_service)
    }

    pub(super) fn is_service(&self) -> bool {
        self.directory.extension().is_some_and(|kind| kind == "service")
    }

    pub(super) fn has_ended(&self) -> bool {
        match self.directory.metadata() {
            Ok(metadata) => metadata.ino() != self.inode,
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }

    /// A name such as `app.service` or `container 4f2a09c1d7e3`.
    pub(super) fn name(&self) -> String {
        let name = self.directory.file_name().unwrap_or_default().to_string_lossy();
        let is_container_id = |part: &&str| part.len() == 64 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
        match name.split(['-', '.']).find(is_container_id) {
            Some(id) => format!("{CONTAINER}{}", &id[..12]),
            None => name.into_owned(),
        }
    }
}

/// An `EnvironmentFile=` of a service.
pub(super) struct EnvironmentFile {
    pub(super) path: PathBuf,
    /// `None` unless the service is running.
    pub(super) unit: Option<Unit>,
    pub(super) is_for_containers: bool,
}

pub(super) fn environment_files() -> Vec<EnvironmentFile> {
    let mut files = Vec::new();
    for properties in ask_systemd("*.service").split("\n\n") {
        let cgroup = properties.lines().find_map(|line| line.strip_prefix("ControlGroup=")).unwrap_or_default();
        for file in properties.lines().filter_map(|line| line.strip_prefix("EnvironmentFiles=")) {
            files.push(EnvironmentFile {
                path: file.split(" (ignore_errors=").next().unwrap_or(file).into(),
                unit: Unit::of_cgroup(Path::new(cgroup)),
                is_for_containers: runs_container_client(properties),
            });
        }
    }
    files
}

/// The properties of the units that match `pattern`, with an empty line between two units.
fn ask_systemd(pattern: &str) -> String {
    systemctl(&["show", "--all", "--property=ControlGroup,EnvironmentFiles,ExecStart", "--", pattern])
}

fn systemctl(arguments: &[&str]) -> String {
    Command::new("systemctl")
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_or_default(|output| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn runs_container_client(properties: &str) -> bool {
    let commands = properties.lines().filter(|line| line.starts_with("ExecStart="));
    commands
        .flat_map(str::split_whitespace)
        .filter_map(|word| word.rsplit(['/', '=']).next())
        .any(|name| CONTAINER_CLIENTS.contains(&name))
}
