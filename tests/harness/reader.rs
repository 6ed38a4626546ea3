//! Runs the lines of the manual in a shell, as a reader would.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::process::CommandOutput;

/// The directory in which the examples run, and the texts that are replaced in them.
pub struct Reader {
    pub dir: PathBuf,
    pub replaced: Vec<(&'static str, String)>,
}

impl Reader {
    pub fn new(binary: &Path, dir: &Path, replaced: Vec<(&'static str, String)>) -> Self {
        let bin = dir.join("bin");
        std::fs::create_dir_all(&bin).unwrap();
        std::os::unix::fs::symlink(binary, bin.join("wardroom")).unwrap();
        Self { dir: dir.to_owned(), replaced }
    }

    /// Replaces the placeholders in an example of the manual by this test's values.
    pub fn substitute(&self, example: &str) -> String {
        let mut text = example.to_owned();
        for (placeholder, value) in &self.replaced {
            text = text.replace(placeholder, value);
        }
        text
    }

    /// The value of `PATH` with which a shell finds the binary under test.
    pub fn path(&self) -> String {
        format!("{}:{}", self.dir.join("bin").display(), std::env::var("PATH").unwrap())
    }

    /// Runs a line in a shell, for at most 60 seconds.
    pub fn run(&self, host: &str, line: &str) -> CommandOutput {
        Command::new("timeout")
            .args(["60", "sh", "-c", &self.substitute(line)])
            .current_dir(&self.dir)
            .env("PATH", self.path())
            .env("HOME", &self.dir)
            .env_remove("XDG_CONFIG_HOME")
            .env("WARDROOM_HOST", host)
            .env("NO_COLOR", "1")
            .env("VAULT_TOKEN", "root")
            .stdin(Stdio::null())
            .output()
            .unwrap()
            .into()
    }
}
