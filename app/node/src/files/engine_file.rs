//! Records the container engine on which a daemon runs its tasks. `wardroom daemon --end-tasks` must stop them there,
//! but runs in another unit or shell, without the daemon's `DOCKER_HOST`.

use std::path::Path;
use std::{fs, io};

use wardroom_ca::durable_file;
use wardroom_engine::LocalEngine;

pub const ENGINE_FILE: &str = "engine";

/// Reads the recorded engine. Returns `None` if no agent has run in this directory, or only one of an earlier release.
pub fn read(dir: &Path) -> io::Result<Option<LocalEngine>> {
    match fs::read_to_string(dir.join(ENGINE_FILE)) {
        Ok(address) => Ok(Some(LocalEngine::at(&address))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Records the engine durably. An unchanged record is not written again, so that this also succeeds on a full disk.
pub fn write(dir: &Path, engine: &LocalEngine) -> io::Result<()> {
    if matches!(read(dir), Ok(Some(recorded)) if recorded == *engine) {
        return Ok(());
    }
    durable_file::replace(&dir.join(ENGINE_FILE), engine.address().as_bytes(), 0o600)
}
