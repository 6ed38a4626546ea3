//! Runs git or a container engine's client, and turns its failure into an error.

use std::io;
use std::process::{Child, Command, Stdio};

/// Starts a program with pipes for its standard output and standard error.
pub(crate) fn spawn_piped(command: &mut Command, stdin: Stdio) -> io::Result<Child> {
    let name = command.get_program().to_string_lossy().into_owned();
    command.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map_err(|error| io::Error::other(format!("cannot run {name}: {error}")))
}

/// Waits for a program to exit, and returns the part of its standard output that has not been read yet. If the program
/// has failed, the error contains the first line of its standard error.
pub(crate) fn wait_for_success(program: Child, name: &str) -> io::Result<Vec<u8>> {
    let output = program.wait_with_output()?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    match stderr.lines().next() {
        Some(line) => Err(io::Error::other(format!("{name}: {line}"))),
        None => Err(io::Error::other(format!("{name} failed with {}", output.status))),
    }
}
