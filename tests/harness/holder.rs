//! Runs a process that holds known bytes in its memory, unprotected. A scan must find them there, which proves that it
//! can find them at all.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::canary::Canary;
use crate::memory::scan;
use crate::until::until;

/// A `dd` that has these bytes in its buffer and waits for more input. Killed on drop.
pub struct Holder(Child);

impl Holder {
    pub fn of(bytes: &[u8]) -> Self {
        Self::in_dir(bytes, &std::env::temp_dir())
    }

    /// Like [`Self::of`], with `dir` as the working directory, to which its core file goes.
    pub fn in_dir(bytes: &[u8], dir: &Path) -> Self {
        let mut child = Command::new("dd")
            .args(["bs=4096", "of=/dev/null", "status=none"])
            .current_dir(dir)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.as_mut().expect("stdin is piped").write_all(bytes).unwrap();
        let pid = child.id();
        let canary = Canary::new(bytes);
        until("the holder has read its bytes", || {
            let scan = scan(pid, &canary).ok()?;
            (!scan.hits.is_empty()).then_some(())
        });
        Self(child)
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Waits until the process has ended. The caller has ended it by other means.
    pub fn ended(&mut self) {
        self.0.wait().unwrap();
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
