//! Stops and starts a systemd unit that copies a task's files at its start, as `LoadCredential=` does.
//!
//! systemd removes those copies when the unit stops. So the unit is stopped before a file is replaced or erased. When
//! the worker then reports the file as erased, systemd's copy is gone too.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use wardroom_api::host_files::UNIT_TIMEOUT_MS;

use super::Job;
use super::reload::{ReloadError, host_command, systemctl};

const TIMEOUT: Duration = Duration::from_millis(UNIT_TIMEOUT_MS);

/// The directory in which the `wardroom-files@.service` units expect each service's files. If a worker uses a different
/// directory, no systemd unit depends on its files.
pub(super) const UNITS_FILES_DIR: &str = "/run/wardroom/files";

/// Stops `wardroom-files@NAME.service` for each of the `services`, and with it the units that are bound to it.
///
/// A name may be a systemd pattern such as `*`. Failures are only logged. The units look for files only in
/// `UNITS_FILES_DIR`, so nothing is stopped if this worker keeps its service paths in another `base_dir`.
pub(crate) async fn stop_bound_units(base_dir: &Path, services: &[String]) {
    if base_dir != Path::new(UNITS_FILES_DIR) {
        return;
    }
    let stops = services.iter().map(async |service| {
        if let Err(error) = stop(&format!("wardroom-files@{service}.service"), &Job::default()).await {
            tracing::error!(service, error = error.to_string(), "a unit may still run with its copies of secrets");
        }
    });
    futures_util::future::join_all(stops).await;
}

/// Stops the unit, and waits until it has stopped. Fails only if the unit may still be running.
pub(super) async fn stop(unit: &str, job: &Job) -> Result<(), ReloadError> {
    match systemctl("stop", &[unit.to_owned()], job, TIMEOUT).await {
        // Stopping also fails for a unit that does not exist, but such a unit is not running either.
        Err(error) if may_be_running(unit).await => Err(error),
        _ => Ok(()),
    }
}

/// `verb` is `start` or `restart`.
pub(super) async fn start(verb: &'static str, units: &[String], job: &Job) -> Result<(), ReloadError> {
    // Reset the count of starts, because systemd refuses the sixth start within ten seconds. This fails harmlessly for
    // a unit that has never started.
    let _ = systemctl("reset-failed", units, job, TIMEOUT).await;
    systemctl(verb, units, job, TIMEOUT).await
}

/// Whether the unit is running, or systemd does not answer in time. On a machine without systemd, no unit is running.
async fn may_be_running(unit: &str) -> bool {
    let mut show = host_command("systemctl");
    show.args(["show", "--property=ActiveState", "--value", "--", unit]).stdout(Stdio::piped());
    match tokio::time::timeout(TIMEOUT, show.output()).await {
        Ok(Ok(output)) => !matches!(output.stdout.trim_ascii(), b"" | b"inactive" | b"failed"),
        Ok(Err(_no_systemctl)) => false,
        Err(_elapsed) => true,
    }
}
