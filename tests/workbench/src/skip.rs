//! Skips a test whose requirement this machine does not meet, and adds it to the list with which `cargo test` ends.
//! The test fails instead if `WARDROOM_TEST_REQUIRE` lists the requirement.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::thread::{CapabilitySet, capabilities};

/// The environment variable that names the file with the list of skipped tests. `.cargo/runner` gives each run of cargo
/// its own file.
pub const LIST: &str = "WARDROOM_TEST_SKIPPED";

/// Returns whether the test runs as a root that may mount, create networks and read the memory of other processes. The
/// root of a plain container may not. Skips the test otherwise.
pub fn root_or_skip(test: &str) -> bool {
    let needed = CapabilitySet::SYS_ADMIN | CapabilitySet::NET_ADMIN | CapabilitySet::SYS_PTRACE;
    if !rustix::process::geteuid().is_root() {
        skipped(test, "root", "root");
        return false;
    }
    if !capabilities(None).is_ok_and(|sets| sets.effective.contains(needed)) {
        skipped(test, "root", "CAP_SYS_ADMIN, CAP_NET_ADMIN and CAP_SYS_PTRACE");
        return false;
    }
    true
}

/// Returns whether a worker can start tasks here. As root, it mounts the secrets of each task, which the root of a
/// plain container may not. Skips the test otherwise.
pub fn tasks_or_skip(test: &str) -> bool {
    let may_mount = || Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|run| run.status.success());
    let can_start = !rustix::process::geteuid().is_root() || may_mount();
    if !can_start {
        skipped(test, "root", "CAP_SYS_ADMIN, or a user other than root");
    }
    can_start
}

/// Finds a program in `PATH`, or any file by its absolute path.
pub fn find(name: impl AsRef<Path>) -> Option<PathBuf> {
    let directories = std::env::var_os("PATH")?;
    std::env::split_paths(&directories).map(|directory| directory.join(&name)).find(|path| path.exists())
}

/// Returns whether [`find`] finds all programs and files in `names`. Otherwise skips the test, and reports the missing
/// ones. List each of them, because distributions put a server, its client and its tools into separate packages.
pub fn installed_or_skip(test: &str, requirement: &str, names: &[impl AsRef<Path>]) -> bool {
    let missing: Vec<String> =
        names.iter().filter(|name| find(name).is_none()).map(|name| name.as_ref().display().to_string()).collect();
    if !missing.is_empty() {
        skipped(test, requirement, &missing.join(", "));
    }
    missing.is_empty()
}

/// Returns whether the `python3` in `PATH` has the packages in `tests/formats/requirements.txt`; `.ci/run` puts such a
/// `python3` first. Skips the test otherwise.
pub fn python_or_skip(test: &str) -> bool {
    let imports = Command::new("python3")
        .args(["-c", "from Crypto.Cipher import ChaCha20_Poly1305"])
        .stderr(Stdio::null())
        .status();
    let has_packages = imports.is_ok_and(|status| status.success());
    if !has_packages {
        skipped(test, "python", "python3 with pycryptodome");
    }
    has_packages
}

/// Reports that `test` is skipped. `needs` describes what is missing, and `requirement` is its name in
/// `WARDROOM_TEST_REQUIRE`. Panics if that variable lists the requirement.
pub fn skipped(test: &str, requirement: &str, needs: &str) {
    let required = std::env::var("WARDROOM_TEST_REQUIRE").unwrap_or_default();
    let is_required = required.split(',').any(|name| name == requirement);
    assert!(!is_required, "{test} needs {needs}, which WARDROOM_TEST_REQUIRE demands");
    // Unlike `eprintln!`, this is not hidden for a test that passes.
    let _ = writeln!(std::io::stderr(), "SKIPPED {test}: it needs {needs}");
    if let Some(path) = std::env::var_os(LIST) {
        let mut list = File::options().create(true).append(true).open(path).expect("the list can be opened");
        // One write, so that the lines of parallel tests do not mix.
        list.write_all(format!("{needs}\t{test}\n").as_bytes()).expect("the list can be written");
    }
}
