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
use crate::nouns::backup::credential::CredentialOptions;
use crate::output::Ask;
use crate::output::Output;
use crate::output::Plan;
use crate::time;

#[derive(Debug, Args)]
pub struct BackupExport {
    #[command(flatten)]
    pub credential: CredentialOptions,
    /// Backup file
    pub file: PathBuf,
    /// New directory to write the values to
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}

/// For each kind of value in a backup, the prefix of its stored name and the subdirectory that it is exported to.
/// Secrets come last, because their empty prefix matches every name.
const SUBDIRECTORY_BY_PREFIX: [(&str, &str); 3] = [(CONFIG, "configs"), (SOURCE, "sources"), ("", "secrets")];

/// `backup export`: after a confirmation, decrypts a backup and writes each current value to a plain file in a new
/// directory. The directory is removed again if the export fails.
pub fn run(export: &BackupExport, input: &Input, output: &Output) -> Result<(), Report> {
    let display_path = sanitize(&export.folder.display().to_string()).into_owned();
    if export.folder.symlink_metadata().is_ok() {
        return Err(Report::new(Exit::Conflict, format!("{display_path} already exists"))
            .hint("specify a directory that does not exist yet"));
    }
    output.warn(&format!(
        "every current value in the backup will be written to {display_path} in plain text. Reads of these files are \
         not audited, and revoking a secret does not erase them. Prefer an in-memory directory, for example under \
         /dev/shm."
    ));
    let plan = Plan::new("Export the values of a backup", "write them", "export").with_step(
        PlanAction::Create,
        &display_path,
        "one plain-text file for each secret, config and source",
    );
    if !output.approve(Ask::Always, plan)? {
        return Ok(());
    }

    let mut directory = ExportDir::create(&export.folder).map_err(|error| write_error(&display_path, &error))?;
    let mut write_value = |name: &str, value: &SecretBytes| {
        directory.write(name, value).map_err(|error| write_error(&display_path, &error))
    };
    let contents = credential::decrypt(&export.credential, &export.file, input, Some(&mut write_value))?;
    directory.is_complete = true;

    // The counts are in the order of `SUBDIRECTORY_BY_PREFIX`.
    let [configs, sources, secrets] = directory.file_counts;
    let created = time::rfc3339(contents.created_at_ms);
    let files = [count(secrets, "secret"), count(configs, "config"), count(sources, "source")].join(", ");
    let document = json!({
        "folder": display_path,
        "created": created,
        "secrets": secrets,
        "configs": configs,
        "sources": sources,
    });
    let text = format!("{display_path}: {files}, as of {created}");
    output.done(&text);
    output.line_or_json(&text, &document)
}

fn write_error(directory: &str, error: &io::Error) -> Report {
    Report::failure(format!("cannot write {directory}: {error}"))
        .hint("no files were left behind; check that the parent directory exists, is writable and has free space")
}

/// The directory of an export, which only its owner can read. Dropping an incomplete export removes the directory.
struct ExportDir {
    path: PathBuf,
    /// The number of files that were written, for each entry of [`SUBDIRECTORY_BY_PREFIX`].
    file_counts: [usize; SUBDIRECTORY_BY_PREFIX.len()],
    is_complete: bool,
}

impl ExportDir {
    fn create(path: &Path) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).create(path)?;
        Ok(Self { path: path.to_owned(), file_counts: [0; SUBDIRECTORY_BY_PREFIX.len()], is_complete: false })
    }

    /// Writes one value to a new file in the subdirectory for its kind, and counts the file.
    fn write(&mut self, name: &str, value: &SecretBytes) -> io::Result<()> {
        // One kind always matches, because the prefix of secrets is empty.
        let kind_index =
            SUBDIRECTORY_BY_PREFIX.iter().position(|(prefix, _)| name.starts_with(prefix)).unwrap_or_default();
        let (prefix, subdirectory) = SUBDIRECTORY_BY_PREFIX[kind_index];
        let name = &name[prefix.len()..];
        // We can't trust the names in a backup, since anyone who knows the public key can forge one. Refuse a name that
        // could lead out of the export directory.
        if name.contains('/') || name.starts_with('.') {
            return Err(io::Error::other("the backup contains an invalid secret name"));
        }

        let directory = self.path.join(subdirectory);
        DirBuilder::new().mode(0o700).recursive(true).create(&directory)?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(directory.join(name))?;
        file.write_all(value.expose())?;
        self.file_counts[kind_index] += 1;
        Ok(())
    }
}

impl Drop for ExportDir {
    fn drop(&mut self) {
        if !self.is_complete {
            // Ignore errors: the user needs to see the error that stopped the export.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}
