//! Locates and opens the secret files that a worker has written for `wardroom run`.

use std::fs::File;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use wardroom_agent::reads::TaskReads;

use super::grants::RequiredSecrets;

/// The directory with the secret files of one run.
pub struct SecretFiles {
    pub dir: PathBuf,
    /// Whether the directory is mounted at `/run/secrets` for the program.
    pub is_mounted: bool,
    /// The worker's record of which secret files were read. Only set if the worker runs inside this process (a runner).
    ///
    /// Such a worker ignores reads by its own process. So when we open a file for the program, as for `--env`, we have
    /// to record that here.
    pub reads: Option<Arc<TaskReads>>,
}

/// The kind of program that receives the secrets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Recipient {
    Process,
    Container,
}

impl SecretFiles {
    /// Returns the path at which this process finds the secret file `target`.
    pub fn path(&self, target: &str) -> PathBuf {
        self.dir.join(target.trim_start_matches('/'))
    }

    /// Returns the path at which the program finds the secret file `target`.
    pub fn path_for_program(&self, target: &str, recipient: Recipient) -> PathBuf {
        if recipient == Recipient::Container || self.is_mounted {
            Path::new("/run/secrets").join(target)
        } else {
            self.path(target)
        }
    }

    /// Opens a secret file on behalf of the program, so that the worker counts the program as a user of that version.
    pub fn open_for_program(&self, target: &str) -> std::io::Result<File> {
        let file = File::open(self.path(target))?;
        if let Some(reads) = &self.reads {
            reads.opened_for_program(file.as_fd());
        }
        Ok(file)
    }

    /// Opens each secret file once, which tells the worker that the program has moved on to the current versions. An
    /// older version then counts as in use only if another process still has it.
    pub fn mark_as_read(&self, required: &RequiredSecrets) {
        for grant in &required.grants {
            // It is safe to ignore an error, because the earlier version then keeps counting as in use.
            let _ = self.open_for_program(&grant.target);
        }
    }
}
