//! `wardroom backup export`: writes the current values of a backup as plain files, without a cluster.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use wardroom_api::v1::PlanAction;
use wardroom_api::{CONFIG, SOURCE};
use wardroom_keys::SecretBytes;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::format::count;

use super::credential;
use crate::input::Input;
use crate::nouns::backup::credential::Opening;
use crate::output::Ask;
use crate::output::Output;
use crate::output::Plan;
use crate::time;

#[derive(Debug, Args)]
pub struct BackupExport {
    #[command(flatten)]
    pub opening: Opening,
    /// Backup file
    pub file: PathBuf,
    /// New directory to write the values to
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}

/// The prefix of the names of each kind, and its folder. Secrets have no prefix, so they come last.
const KINDS: [(&str, &str); 3] = [(CONFIG, "configs"), (SOURCE, "sources"), ("", "secrets")];

pub fn run(export: &BackupExport, input: &Input, output: &Output) -> Result<(), Report> {
    let shown = sanitize(&export.folder.display().to_string()).into_owned();
    if export.folder.symlink_metadata().is_ok() {
        return Err(Report::new(Exit::Conflict, format!("{shown} already exists"))
            .hint("specify a directory that does not exist yet"));
    }
    output.warn(&format!(
        "every current value in the backup will be written to {shown} in plain text. Reads of these files are not \
         audited, and revoking a secret does not erase them. Prefer an in-memory directory, for example under /dev/shm."
    ));
    let plan = Plan::new("Export the values of a backup", "write them", "export").with_step(
        PlanAction::Create,
        &shown,
        "one plain-text file for each secret, config and source",
    );
    if !output.approve(Ask::Always, plan)? {
        return Ok(());
    }
    let failed = |error: io::Error| {
        Report::failure(format!("cannot write {shown}: {error}"))
            .hint("no files were left behind; check that the parent directory exists, is writable and has free space")
    };
    let mut folder = NewFolder::create(&export.folder).map_err(failed)?;
    let mut take = |name: &str, value: &SecretBytes| folder.write(name, value).map_err(failed);
    let facts = credential::open(&export.opening, &export.file, input, Some(&mut take))?;
    folder.is_complete = true;
    let [configs, sources, secrets] = folder.files;
    let made = time::rfc3339(facts.created_at_ms);
    let files = [count(secrets, "secret"), count(configs, "config"), count(sources, "source")].join(", ");
    let document =
        json!({ "folder": shown, "created": made, "secrets": secrets, "configs": configs, "sources": sources });
    let text = format!("{shown}: {files}, as of {made}");
    output.done(&text);
    output.line_or_json(&text, &document)
}

/// A folder that only its owner can read. It is removed when it is dropped before it is complete.
struct NewFolder {
    path: PathBuf,
    /// The number of files of each kind.
    files: [usize; KINDS.len()],
    is_complete: bool,
}

impl NewFolder {
    fn create(path: &Path) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).create(path)?;
        Ok(Self { path: path.to_owned(), files: [0; KINDS.len()], is_complete: false })
    }

    fn write(&mut self, name: &str, value: &SecretBytes) -> io::Result<()> {
        let kind = KINDS.iter().position(|(prefix, _)| name.starts_with(prefix)).unwrap_or_default();
        let (prefix, folder) = KINDS[kind];
        let name = &name[prefix.len()..];
        // Whoever knows the recipient can make a file that it opens, with any names in it.
        if name.contains('/') || name.starts_with('.') {
            return Err(io::Error::other("the backup contains an invalid secret name"));
        }
        let folder = self.path.join(folder);
        DirBuilder::new().mode(0o700).recursive(true).create(&folder)?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(folder.join(name))?;
        file.write_all(value.expose())?;
        self.files[kind] += 1;
        Ok(())
    }
}

impl Drop for NewFolder {
    fn drop(&mut self) {
        if !self.is_complete {
            // The error that has ended the export matters more.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}
