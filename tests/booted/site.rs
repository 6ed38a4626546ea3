//! Sets up three booted machines on one bridge, and installs the package on them as the manual says.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::scope;

use harness::netns::{Namespaces, namespaces_or_skip};
use harness::process::{CommandOutput, binary};
use harness::skip::{installed_or_skip, skipped};

use crate::machine::Machine;
use crate::manual::Manual;

/// The variable with the root directory that `.ci/debian-root` prints.
const DEBIAN_ROOT: &str = "WARDROOM_DEBIAN_ROOT";

/// The program of the containers and units. It reads its secret once, as most do, and prints a digest of it.
const PROGRAM: &str = r#"#!/bin/sh
trap 'exit 0' TERM
echo "has $(sha256sum < "${CREDENTIALS_DIRECTORY:-/run/secrets}/session_key" | cut -c 1-64)"
sleep 9999 & wait
"#;
const IMPORT_IMAGE: &str = "mkdir -p /tmp/image/bin; cp /bin/busybox /usr/local/bin/app /tmp/image/bin
    for name in sh cat cut id sleep sha256sum; do ln -s busybox /tmp/image/bin/$name; done
    tar -C /tmp/image -c . | docker import --change 'CMD [\"/bin/app\"]' - shop";

/// The fields are dropped in this order: machines, their network, their disks.
pub(crate) struct Site {
    /// `m1`, `w1` and `m2`, at the addresses that end in 1, 2 and 3.
    pub(crate) machines: [Machine; 3],
    _lab: Namespaces,
    scratch: tempfile::TempDir,
}

impl Site {
    /// `None` if the test is skipped.
    pub(crate) fn boot(test: &str) -> Option<Self> {
        if !namespaces_or_skip(test) {
            return None;
        }
        let Some(debian) = std::env::var_os(DEBIAN_ROOT).map(PathBuf::from) else {
            skipped(test, "booted", &format!("{DEBIAN_ROOT}=$(.ci/debian-root)"));
            return None;
        };
        if !installed_or_skip(
            test,
            "booted",
            &["systemd-nspawn", "dpkg-deb", "readelf", "strip", debian.to_str().unwrap()],
        ) {
            return None;
        }
        let scratch = tempfile::Builder::new().prefix("wr-").tempdir_in("/var/tmp").unwrap();
        fs::create_dir(scratch.path().join("shared")).unwrap();
        let namespaces = Namespaces::new(3);
        let machine = |number, name| Machine::new(name, namespaces.host(number), &debian, scratch.path());
        let mut machines = [machine(0, "m1"), machine(1, "w1"), machine(2, "m2")];
        machines.iter_mut().for_each(Machine::power_on);
        for machine in &machines {
            machine.write("/usr/local/bin/app", PROGRAM);
            machine.ok("chmod 755 /usr/local/bin/app");
            machine.wait_until("docker version");
            machine.ok(IMPORT_IMAGE);
        }
        Some(Self { machines, _lab: namespaces, scratch })
    }

    /// Where the machines find the package.
    pub(crate) fn package(&self) -> PathBuf {
        self.shared().join("wardroom_tested_amd64.deb")
    }

    /// The directory in which the commands of all machines run.
    pub(crate) fn shared(&self) -> PathBuf {
        self.scratch.path().join("shared")
    }

    /// Makes the package of the program under test.
    pub(crate) fn make_package(&self) {
        let mut deb = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../assets/packages/deb"));
        deb.arg(binary(env!("CARGO_BIN_EXE_wardroom"))).arg(self.package()).arg("-Znone");
        CommandOutput::from(deb.output().unwrap()).ok();
    }

    pub(crate) fn install(&self) {
        let page = Manual::open("install");
        // The test has built its own package.
        page.skip("cargo build");
        for machine in &self.machines {
            page.follow(machine, "apt install");
        }
        page.close();
    }

    pub(crate) fn reboot(&mut self) {
        scope(|threads| {
            for machine in &mut self.machines {
                threads.spawn(|| machine.power_off());
            }
        });
        self.machines.iter_mut().for_each(Machine::power_on);
    }
}
