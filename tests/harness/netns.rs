//! Gives a test several hosts on one machine: network namespaces, each with its own address on a common bridge. A test
//! can unplug a host or cut single paths; neither end is notified. Needs root and iproute2. Everything is removed on
//! drop.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::skip::{installed_or_skip, root_or_skip};

/// Returns whether this machine can create such hosts. Skips the test otherwise.
pub fn namespaces_or_skip(test: &str) -> bool {
    root_or_skip(test) && installed_or_skip(test, "tools", &["ip", "nsenter"])
}

/// Hosts on one bridge. The bridge has its own namespace, so the machine's network stays unchanged.
pub struct Namespaces {
    hub: String,
    hosts: Vec<Host>,
}

/// A network namespace with its virtual cable and address.
#[derive(Clone, Debug)]
pub struct Host {
    /// Name of the namespace.
    pub namespace: String,
    /// The IPv4 address without a prefix length.
    pub address: String,
    cable: String,
    hub: String,
}

/// Counts the [`Namespaces`] of this process, so that they get different names.
static NETWORKS: AtomicU32 = AtomicU32::new(0);

impl Namespaces {
    pub fn new(hosts: usize) -> Self {
        let number = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let name = format!("wr{}-{number}", std::process::id());
        let hub = format!("{name}-hub");
        ip(&["netns", "add", &hub]);
        // Create the value first, so that its drop cleans up after a failure below.
        let mut namespaces = Self { hub, hosts: Vec::new() };
        namespaces.in_hub(&["link", "add", "hub", "type", "bridge", "forward_delay", "0"]);
        namespaces.in_hub(&["link", "set", "hub", "up"]);
        for number in 1..=hosts {
            namespaces.add(&name, number);
        }
        namespaces
    }

    pub fn host(&self, number: usize) -> &Host {
        &self.hosts[number]
    }

    fn add(&mut self, name: &str, number: usize) {
        let host = Host {
            namespace: format!("{name}-{number}"),
            address: format!("10.77.0.{number}"),
            cable: format!("cable{number}"),
            hub: self.hub.clone(),
        };
        ip(&["netns", "add", &host.namespace]);
        self.hosts.push(host.clone());
        self.in_hub(&["link", "add", &host.cable, "type", "veth", "peer", "name", "eth0", "netns", &host.namespace]);
        self.in_hub(&["link", "set", &host.cable, "master", "hub", "up"]);
        host.ip(&["link", "set", "lo", "up"]);
        host.ip(&["address", "add", &format!("{}/24", host.address), "dev", "eth0"]);
        host.ip(&["link", "set", "eth0", "up"]);
    }

    fn in_hub(&self, arguments: &[&str]) {
        ip(&[&["-n", self.hub.as_str()], arguments].concat());
    }

    /// Cuts the paths between two groups of hosts by dropping their packets. Neither end receives an error.
    pub fn part(&self, some: &[usize], others: &[usize]) {
        self.change_blackhole_routes(some, others, "add");
    }

    /// Undoes [`Self::part`].
    pub fn heal(&self, some: &[usize], others: &[usize]) {
        self.change_blackhole_routes(some, others, "del");
    }

    /// Runs `ip route VERB blackhole` in both directions between each host in `some` and each host in `others`.
    fn change_blackhole_routes(&self, some: &[usize], others: &[usize], verb: &str) {
        for &one in some {
            for &other in others {
                for (from, to) in [(one, other), (other, one)] {
                    let target = format!("{}/32", self.hosts[to].address);
                    self.hosts[from].ip(&["route", verb, "blackhole", &target]);
                }
            }
        }
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        let names = self.hosts.iter().map(|host| host.namespace.as_str());
        for name in names.chain([self.hub.as_str()]) {
            let _ = Command::new("ip").args(["netns", "del", name]).stderr(Stdio::null()).status();
        }
    }
}

impl Host {
    /// A command that runs a program in this host's network. The child process becomes the program itself.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace]).arg(program);
        command
    }

    /// Like [`Self::command`], but the program shares this machine's mounts, as a Docker Engine and its worker must.
    pub fn command_with_shared_mounts(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.namespace)).arg(program);
        command
    }

    /// Disconnects the host from the bridge. Its own interface stays up, so its programs are not notified.
    pub fn unplug(&self) {
        ip(&["-n", &self.hub, "link", "set", &self.cable, "nomaster"]);
    }

    pub fn plug_in(&self) {
        ip(&["-n", &self.hub, "link", "set", &self.cable, "master", "hub"]);
    }

    fn ip(&self, arguments: &[&str]) {
        ip(&[&["-n", self.namespace.as_str()], arguments].concat());
    }
}

#[track_caller]
fn ip(arguments: &[&str]) {
    let output = Command::new("ip").args(arguments).output().expect("iproute2 is installed");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "ip {}: {error}", arguments.join(" "));
}
