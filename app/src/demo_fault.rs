//! Implements `wardroom demo fault`, which causes and ends faults in the nodes of a running demo.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use wardroom_api::v1::{Fault, FaultRequest};
use wardroom_api::{SOCKET, UNKNOWN_CALL};
use wardroom_commands::arguments::{Arguments, DemoFault};
use wardroom_commands::connection::endpoint::{self, ClusterEndpoint, EndpointKind};
use wardroom_commands::go_template::standard_output;
use wardroom_report::{Exit, Report};

use crate::one_thread;

/// How long the demo may take to elect another leader and to measure that.
const FAULT_TIMEOUT: Duration = Duration::from_secs(30);

pub fn run(command: &DemoFault, arguments: &Arguments) -> Result<u8, Report> {
    let target = target(arguments)?;
    let name = format!("FAULT_{}", command.fault.to_uppercase().replace('-', "_"));
    let fault = Fault::from_str_name(&name).unwrap_or_default();
    let message = FaultRequest { node: command.node.clone(), fault: fault.into() };
    let caused = one_thread()?.block_on(async {
        let call = target.client()?.call_within(FAULT_TIMEOUT, message);
        call.await.map_err(|error| {
            if !error.to_string().starts_with(UNKNOWN_CALL) {
                return error.into();
            }
            Report::failure(format!("{target} is no demo, and only a demo can have faults on demand"))
                .hint("start one with `wardroom demo`, and select it with --host if there are several")
        })
    })?;
    let mut output = standard_output(arguments.format.clone());
    output.line(&caused.text)?;
    output.flush()?;
    Ok(Exit::Ok as u8)
}

/// Returns the selected cluster. Without a selection, that is the only demo in a temporary directory.
fn target(arguments: &Arguments) -> Result<ClusterEndpoint, Report> {
    let chosen = ClusterEndpoint::choose(&arguments.selection, &endpoint::environment)?;
    let is_selected = arguments.selection.host.is_some() || std::env::var_os("WARDROOM_HOST").is_some();
    if is_selected || chosen.context.is_some() {
        return Ok(chosen);
    }
    let folders = std::fs::read_dir(std::env::temp_dir()).into_iter().flatten().filter_map(Result::ok);
    let demos = folders.filter(|entry| entry.file_name().to_string_lossy().starts_with("wardroom-"));
    let sockets = demos.map(|entry| entry.path().join(SOCKET)).filter(|socket| UnixStream::connect(socket).is_ok());
    match sockets.collect::<Vec<PathBuf>>().as_slice() {
        [only] => Ok(ClusterEndpoint { place: EndpointKind::Socket(only.clone()), context: None }),
        _ => Ok(chosen),
    }
}
