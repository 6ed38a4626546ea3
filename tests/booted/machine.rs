//! Boots a Debian machine with its own systemd and Docker Engine, in a container of systemd-nspawn.
//!
//! The machines of a test share one root directory, and each writes to an overlay of its own. Commands run in a
//! directory that all of them see, in place of the copies that an administrator would make.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use harness::netns::Host;
use harness::process::CommandOutput;
use harness::terminal::Terminal;
use harness::until::until;
use rustix::process::{Pid, Signal, kill_process};

const SHARED: &str = "/srv/shared";
/// Where the machine's systemd manages its processes, with cgroups of version 1 or 2.
const HIERARCHIES: [&str; 3] = ["/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified", "/sys/fs/cgroup"];

/// Runs in a mount namespace of its own, so that the overlay ends with the machine. The system calls and capabilities
/// are those that a real machine has, and systemd-nspawn would take away.
const BOOT: &str = r#"
    for cgroup in $CGROUPS; do mkdir -p "$cgroup"; echo $$ > "$cgroup/cgroup.procs"; done
    mount -t overlay overlay -o "lowerdir=$DEBIAN,upperdir=upper,workdir=work" root
    exec systemd-nspawn --quiet --boot --directory=root --machine="$NAMESPACE" --register=no --keep-unit \
        --console=pipe --network-namespace-path="/run/netns/$NAMESPACE" --bind="$SHARED" \
        --capability=CAP_IPC_LOCK,CAP_NET_ADMIN \
        --system-call-filter='memfd_secret fanotify_init fanotify_mark add_key keyctl bpf'
"#;

/// What an engine needs inside a container: no overlay on an overlay, no firewall, and cgroups that it may write.
const ENGINE_FILES: [(&str, &str); 2] = [
    (
        "etc/docker/daemon.json",
        r#"{"storage-driver": "vfs", "iptables": false, "exec-opts": ["native.cgroupdriver=cgroupfs"]}"#,
    ),
    (
        "etc/systemd/system/docker.service.d/cgroups.conf",
        "[Service]\nExecStartPre=-/bin/sh -c 'for c in /sys/fs/cgroup/*/; do mount -o remount,bind,rw $$c; done'\n",
    ),
];

pub(crate) struct Machine {
    pub(crate) name: &'static str,
    host: Host,
    debian: PathBuf,
    dir: PathBuf,
    shared: PathBuf,
    nspawn: Option<Child>,
}

impl Machine {
    /// The machine is off. It keeps its disk in `scratch`, beside the directory `shared`.
    pub(crate) fn new(name: &'static str, host: &Host, debian: &Path, scratch: &Path) -> Self {
        let dir = scratch.join(name);
        for part in ["work", "root"] {
            fs::create_dir_all(dir.join(part)).unwrap();
        }
        let hosts = format!("127.0.0.1 localhost {name}\n");
        let identity = [("etc/hostname", name), ("etc/hosts", &hosts), ("etc/resolv.conf", ""), ("etc/machine-id", "")];
        for (path, text) in ENGINE_FILES.into_iter().chain(identity) {
            let path = dir.join("upper").join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        Self { name, host: host.clone(), debian: debian.to_owned(), dir, shared: scratch.join("shared"), nspawn: None }
    }

    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    fn cgroups(&self) -> Vec<String> {
        let mounted = HIERARCHIES.iter().filter(|hierarchy| Path::new(hierarchy).join("cgroup.procs").exists());
        mounted.map(|hierarchy| format!("{hierarchy}/{}", self.host.namespace)).collect()
    }

    /// Returns at once. Commands wait until the machine has a systemd.
    pub(crate) fn power_on(&mut self) {
        let log = fs::File::create(self.dir.join("console")).unwrap();
        let mut boot = Command::new("unshare");
        boot.args(["--mount", "sh", "-ec", BOOT]).current_dir(&self.dir);
        boot.env("CGROUPS", self.cgroups().join(" "))
            .env("DEBIAN", &self.debian)
            .env("NAMESPACE", &self.host.namespace);
        boot.env("SHARED", format!("{}:{SHARED}", self.shared.display()));
        boot.env("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "network");
        self.nspawn = Some(boot.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// Shuts the machine down in order, and waits for that.
    pub(crate) fn power_off(&mut self) {
        let Some(mut nspawn) = self.nspawn.take() else { return };
        kill_process(Pid::from_child(&nspawn), Signal::TERM).unwrap();
        nspawn.wait().unwrap();
        let mut remove = Command::new("find");
        let _ = remove.args(self.cgroups()).args(["-depth", "-type", "d", "-delete"]).status();
    }

    /// The process id of the machine's systemd, once it takes commands.
    fn systemd(&self) -> Option<String> {
        let nspawn = self.nspawn.as_ref()?.id();
        let children = fs::read_to_string(format!("/proc/{nspawn}/task/{nspawn}/children")).ok()?;
        let is_systemd = |pid: &&str| {
            let is_named = fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "systemd\n");
            is_named && Path::new(&format!("/proc/{pid}/root/run/systemd/private")).exists()
        };
        children.split_whitespace().find(is_systemd).map(str::to_owned)
    }

    /// Runs a line in a shell of root, for at most two minutes.
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        let systemd = until(&format!("{} has booted", self.name), || self.systemd());
        let mut command = Command::new("nsenter");
        command.args(["--target", &systemd, "--all", "env", "--chdir", SHARED, "timeout", "120", "sh", "-ec", line]);
        command.env_clear().env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", "/root");
        command.stdin(Stdio::null()).output().unwrap().into()
    }

    /// Runs a line in a terminal of 120x40.
    pub(crate) fn terminal(&self, line: &str) -> Terminal {
        let systemd = until(&format!("{} has booted", self.name), || self.systemd());
        let environment = ["env", "-i", "-C", "/", "PATH=/usr/bin", "TERM=xterm", "LANG=C.UTF-8", "COLORFGBG=15;0"];
        let arguments = [&["--target", &systemd, "--all"][..], &environment, &["sh", "-c", line]].concat();
        Terminal::open(Path::new("nsenter"), &arguments, &[], 40, 120)
    }

    /// Runs a line that has to succeed, and returns its output without the last line end.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let CommandOutput { code, out, err, .. } = self.run(line);
        assert_eq!(code, 0, "on {}: {line}\n{out}{err}", self.name);
        out.trim_end().to_owned()
    }

    /// Repeats a line until it succeeds.
    pub(crate) fn wait_until(&self, line: &str) {
        until(&format!("on {}: {line}", self.name), || (self.run(line).code == 0).then_some(()));
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        fs::write(self.shared.join("upload"), text).unwrap();
        self.ok(&format!("install -D -m 644 upload {path}"));
    }
}

impl Drop for Machine {
    #[expect(clippy::print_stderr, reason = "the journal explains a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            let journal = self.systemd().map(|_| {
                self.run("journalctl --no-pager | grep -v \"dockerd\\|containerd\\|skipped\" | tail -n 40").out
            });
            let console = || fs::read_to_string(self.dir.join("console")).unwrap_or_default();
            eprintln!("--- {}\n{}", self.name, journal.unwrap_or_else(console));
        }
        self.power_off();
    }
}
