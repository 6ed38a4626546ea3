//! Runs a wardroom command in a child process, on the cluster of the console. So the console has every command, and
//! each is written once.

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;

use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use wardroom_api::CallError;
use wardroom_api::v1::Confidential;

use super::files::with_home;
use crate::lesson::OWN_EXECUTABLE;
use crate::operations::{CommandJob, CommandOutput};
use crate::options::TuiOptions;

/// Of each of its two streams, a command may print so much. The rest is dropped.
const OUTPUT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// More than any token, so that the buffer never moves while it has one, which would leave a copy.
const FIRST_CAPACITY: usize = 64 * 1024;

/// The variables that select the cluster of the console.
#[derive(Clone, Debug)]
pub struct ClusterSelection(Vec<(&'static str, OsString)>);

impl ClusterSelection {
    pub fn new(address: &str, options: &TuiOptions) -> Self {
        // An empty variable counts as not set.
        let host = if options.context.is_some() { "" } else { address };
        let context = options.context.clone().unwrap_or_default();
        let bundle = options.bundle.clone().map(|path| ("WARDROOM_BUNDLE", path.into()));
        Self([("WARDROOM_HOST", host.into()), ("WARDROOM_CONTEXT", context.into())].into_iter().chain(bundle).collect())
    }
}

/// `folder` is empty for the working directory.
pub async fn run(job: CommandJob, cluster: ClusterSelection, folder: &Path) -> Result<CommandOutput, CallError> {
    let mut command = Command::new(OWN_EXECUTABLE);
    command.args(job.arguments().map(with_home)).envs(cluster.0).env("NO_COLOR", "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // In a group of its own, a change does not end halfway when the terminal hangs up.
    command.process_group(0).kill_on_drop(true);
    if !folder.as_os_str().is_empty() {
        command.current_dir(folder);
    }
    let failed = |error| CallError::Precondition(format!("cannot run the command: {error}"));
    let mut child = command.spawn().map_err(failed)?;
    let stdin = child.stdin.take();
    let feed = async {
        if let (Some(mut stdin), Some(input)) = (stdin, &job.input) {
            // A command that ends without reading its input says why.
            let _ = stdin.write_all(&input.bytes).await;
        }
    };
    let stdout = read_limited(child.stdout.take());
    let stderr = read_limited(child.stderr.take());
    let ((), printed, notes) = tokio::join!(feed, stdout, stderr);
    let (printed, is_cut) = printed.map_err(failed)?;
    let (notes, _) = notes.map_err(failed)?;
    let mut notes = String::from_utf8_lossy(&notes.bytes).into_owned();
    if is_cut {
        notes.push_str("\nwarning: the output is too long for the console; a shell shows all of it");
    }
    let status = child.wait().await.map_err(failed)?;
    Ok(CommandOutput { is_success: status.success(), printed, notes })
}

/// Reads a stream to its end. Returns its beginning, and whether more has followed.
async fn read_limited(stream: Option<impl AsyncRead + Unpin>) -> io::Result<(Confidential, bool)> {
    let mut kept = Confidential::new(Vec::with_capacity(FIRST_CAPACITY));
    let Some(mut stream) = stream else { return Ok((kept, false)) };
    (&mut stream).take(OUTPUT_BYTES_MAX as u64).read_to_end(&mut kept.bytes).await?;
    let dropped = io::copy(&mut stream, &mut io::sink()).await?;
    Ok((kept, dropped > 0))
}
