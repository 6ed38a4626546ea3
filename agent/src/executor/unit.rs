//! Stops and starts a systemd unit that copies a task's files at its start, as `LoadCredential=` does.
//!
//! systemd removes those copies when the unit stops. So the unit is stopped before a file is replaced or erased, and
//! the receipt of an erasure holds for the copy, too.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use wardroom_api::host_files::UNIT_TIMEOUT_MS;

use super::Job;
use super::reload::{ReloadError, host_command, systemctl};

const TIMEOUT: Duration = Duration::from_millis(UNIT_TIMEOUT_MS);

/// The folder whose paths `wardroom-files@.service` waits for.
const WATCHED_FOLDER: &str = "/run/wardroom/files";

/// Stops the units that are bound to the paths of these services in `folder`, and returns once they do not run. A
/// service may be a pattern.
pub(crate) async fn stop_bound_units(folder: &Path, services: &[String]) {
    if folder != Path::new(WATCHED_FOLDER) {
        return;
    }
    let stopped = services.iter().map(async |service| {
        if let Err(error) = stop(&format!("wardroom-files@{service}.service"), &Job::default()).await {
            tracing::error!(service, error = error.to_string(), "a unit may still run with its copies of secrets");
        }
    });
    futures_util::future::join_all(stopped).await;
}

/// Returns once the unit does not run.
pub(super) async fn stop(unit: &str, job: &Job) -> Result<(), ReloadError> {
    match systemctl("stop", unit, job, TIMEOUT).await {
        // A unit that does not exist cannot be stopped, but has no copies either.
        Err(error) if runs(unit).await => Err(error),
        _ => Ok(()),
    }
}

pub(super) async fn restart(unit: &str, job: &Job) -> Result<(), ReloadError> {
    // Resets the count of starts, because systemd refuses the sixth within ten seconds. Fails if there is no count yet.
    let _ = systemctl("reset-failed", unit, job, TIMEOUT).await;
    systemctl("restart", unit, job, TIMEOUT).await
}

/// False also on a machine without systemd.
async fn runs(unit: &str) -> bool {
    let mut show = host_command("systemctl");
    show.args(["show", "--property=ActiveState", "--value", "--", unit]).stdout(Stdio::piped());
    match tokio::time::timeout(TIMEOUT, show.output()).await {
        Ok(Ok(shown)) => !matches!(shown.stdout.trim_ascii(), b"" | b"inactive" | b"failed"),
        Ok(Err(_no_systemctl)) => false,
        Err(_elapsed) => true,
    }
}
