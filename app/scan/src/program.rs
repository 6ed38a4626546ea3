//! Runs git or a container engine's client, and turns its failure into an error.

use std::io;
use std::process::{Child, Command, Stdio};

pub(crate) fn started(command: &mut Command, input: Stdio) -> io::Result<Child> {
    let name = command.get_program().to_string_lossy().into_owned();
    let started = command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    started.map_err(|error| io::Error::other(format!("cannot run {name}: {error}")))
}

/// Waits for the program, and returns the output that nobody has read. If it failed, the error contains its own
/// message.
pub(crate) fn ended(program: Child, name: &str) -> io::Result<Vec<u8>> {
    let output = program.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    match said.lines().next() {
        _ if output.status.success() => Ok(output.stdout),
        Some(line) => Err(io::Error::other(format!("{name}: {line}"))),
        None => Err(io::Error::other(format!("{name} failed with {}", output.status))),
    }
}
