//! Provides a container image for tests, if a container engine is available. Uses the engine of `DOCKER_HOST` or of the
//! default socket. The image is built from this machine's static busybox, so no registry is needed.

use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use crate::skip;

/// The name of the image on this machine's engine. It contains the pid of the test program, because several test
/// programs may run at the same time.
pub static IMAGE: LazyLock<String> =
    LazyLock::new(|| std::env::var(PARENTS_IMAGE).unwrap_or_else(|_| format!("wardroom-test-{}", std::process::id())));
/// The variable with which a test that starts itself again passes its image on.
pub const PARENTS_IMAGE: &str = "WARDROOM_TEST_IMAGE";

/// Removes the image `$0` and its containers once its input ends.
const REMOVE_IMAGE: &str = "read end; docker ps --all --quiet --filter \"ancestor=$0\" |
    xargs --no-run-if-empty docker rm --force --volumes; docker image rm --force \"$0\"";

/// The commands in the image, all of them links to busybox.
const APPLETS: [&str; 26] = [
    "sh",
    "cat",
    "sleep",
    "true",
    "false",
    "echo",
    "ls",
    "id",
    "stat",
    "env",
    "test",
    "head",
    "tail",
    "sha256sum",
    "kill",
    "date",
    "mkdir",
    "cp",
    "mv",
    "rm",
    "readlink",
    "wc",
    "grep",
    "seq",
    "httpd",
    "wget",
];

/// Returns the image's name if an engine and a static busybox are available. Otherwise prints that the test is skipped,
/// or fails if `WARDROOM_TEST_REQUIRE` contains `docker`.
pub fn image_or_skip(test: &str) -> Option<&'static str> {
    static REMOVER: LazyLock<Option<Child>> = LazyLock::new(|| busybox_image(&IMAGE, |_| {}).then(start_remover));
    if has_local_engine() && REMOVER.is_some() {
        return Some(&IMAGE);
    }
    skip::skipped(test, "docker", "a local container engine, the docker command and a static busybox");
    None
}

/// Whether an engine listens on the socket that a worker would use. Asking Docker's client is not enough, because it
/// also finds the engines of its contexts and of other machines.
fn has_local_engine() -> bool {
    let host = std::env::var("DOCKER_HOST").unwrap_or_default();
    let socket = if host.is_empty() { "/var/run/docker.sock" } else { host.trim_start_matches("unix://") };
    UnixStream::connect(socket).is_ok()
}

/// Starts a process that removes the image when its input closes. That happens when the test program ends, even if it
/// is killed.
fn start_remover() -> Child {
    let mut remover = Command::new("sh");
    // In a group of its own, it does not get the ctrl-c that ends the tests.
    remover.args(["-c", REMOVE_IMAGE, &IMAGE]).process_group(0);
    remover.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

/// Imports an image with this name that contains busybox, and what `add` puts into its root directory. Returns `false`
/// if that is not possible.
pub fn busybox_image(name: &str, add: impl FnOnce(&Path)) -> bool {
    busybox_image_with(Command::new("docker"), name, add)
}

/// Like [`busybox_image`], but uses the client `docker`, which may connect to another engine.
pub fn busybox_image_with(docker: Command, name: &str, add: impl FnOnce(&Path)) -> bool {
    let Some(busybox) = static_busybox() else { return false };
    let root = tempfile::tempdir().unwrap();
    for dir in ["bin", "tmp", "run", "etc", "root", "var"] {
        std::fs::create_dir(root.path().join(dir)).unwrap();
    }
    std::os::unix::fs::symlink("../run", root.path().join("var/run")).unwrap();
    std::fs::copy(&busybox, root.path().join("bin/busybox")).unwrap();
    for applet in APPLETS {
        std::os::unix::fs::symlink("busybox", root.path().join("bin").join(applet)).unwrap();
    }
    let users = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/sh\n";
    std::fs::write(root.path().join("etc/passwd"), users).unwrap();
    add(root.path());
    import(docker, root.path(), name)
}

fn import(mut docker: Command, root: &Path, name: &str) -> bool {
    let tar = Command::new("tar")
        .args(["--owner=0", "--group=0", "--directory"])
        .arg(root)
        .args(["--create", "."])
        .stdout(Stdio::piped())
        .spawn();
    let Ok(mut tar) = tar else { return false };
    let archive = tar.stdout.take().unwrap();
    let import = docker
        // No command is set, as in any imported image.
        .args(["import", "-", name])
        .stdin(archive)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    // The `Command` keeps the reading end of the pipe open. If the client has not read it all, tar would block forever.
    drop(docker);
    let _ = tar.wait();
    import.is_ok_and(|status| status.success())
}

/// Finds a busybox without shared libraries.
pub fn static_busybox() -> Option<PathBuf> {
    let candidates = ["/bin/busybox", "/usr/bin/busybox", "/usr/local/bin/busybox"];
    candidates.into_iter().map(PathBuf::from).find(|path| {
        let bytes = std::fs::read(path).unwrap_or_default();
        // A dynamically linked program names its interpreter.
        !bytes.is_empty() && !contains(&bytes, b"/ld-linux") && !contains(&bytes, b"/ld-musl")
    })
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
