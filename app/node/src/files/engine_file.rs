//! Saves the address of the Docker Engine that runs a daemon's containers.
//!
//! `wardroom daemon --end-tasks` needs that address to stop the containers. It runs in another unit or shell, where
//! `DOCKER_HOST` may be different.

use std::path::Path;
use std::{fs, io};

use wardroom_ca::durable_file;
use wardroom_engine::LocalEngine;

pub const ENGINE_FILE: &str = "engine";

/// Reads the saved Docker Engine address from the state directory `dir`. Returns `None` if none was saved, because no
/// agent has run here yet, or only one from an older release.
pub fn read(dir: &Path) -> io::Result<Option<LocalEngine>> {
    match fs::read_to_string(dir.join(ENGINE_FILE)) {
        Ok(address) => Ok(Some(LocalEngine::at(&address))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Saves the Docker Engine's address durably. The file is not rewritten if it is unchanged, so that a restart works
/// even on a full disk.
pub fn write(dir: &Path, engine: &LocalEngine) -> io::Result<()> {
    if matches!(read(dir), Ok(Some(recorded)) if recorded == *engine) {
        return Ok(());
    }
    durable_file::replace(&dir.join(ENGINE_FILE), engine.address().as_bytes(), 0o600)
}
