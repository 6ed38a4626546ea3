//! Writes files that a test will execute.
//!
//! Linux refuses to execute a file that is open for writing ("Text file busy"). If the test's process opened it, any
//! child that another test forks meanwhile would keep it open. So a separate process writes the file.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

/// Creates or replaces the file with mode 0755, and creates its directory.
///
/// # Panics
/// If the file cannot be written.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) {
    let mut install = Command::new("install");
    let mut child = install.args(["-D", "/dev/stdin"]).arg(path).stdin(Stdio::piped()).spawn().expect("install runs");
    child.stdin.take().expect("it is piped").write_all(contents.as_ref()).expect("install reads its input");
    assert!(child.wait().is_ok_and(|status| status.success()), "cannot write {}", path.display());
}
