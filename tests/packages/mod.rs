//! Tests the container image and completion. tests/booted installs the Debian package.

mod completion;
pub(crate) mod image;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use harness::process::CommandOutput;

const ASSETS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets");

#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap();
    CommandOutput::from(output).ok()
}

/// Copies the libraries of a program into a root directory.
fn copy_libraries(program: &Path, root: &Path) {
    // Fails for a static program, which has none.
    let listed = Command::new("ldd").arg(program).output().unwrap();
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    for library in listed.split_whitespace().filter(|word| word.starts_with('/') && !word.ends_with(':')) {
        let copy = root.join(library.trim_start_matches('/'));
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(library, copy).unwrap();
    }
}
