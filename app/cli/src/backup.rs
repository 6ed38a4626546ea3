//! `wardroom backup create`: writes an encrypted backup of the cluster to a file or standard output. The manager
//! encrypts the backup before sending it. The console writes backups with the same code.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tempfile::NamedTempFile;
use tokio::fs::File;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Status, Streaming};
use wardroom_api::channel::within;
use wardroom_api::{CallError, Client, v1};
use wardroom_ca::durable_file;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::format::count;

use crate::arguments::BackupCreate;
use crate::backup_key::PASSPHRASE_BYTES_MAX;
use crate::{Session, password_prompt};

/// The longest wait for the next part of a backup. The whole backup has no deadline. With a passphrase, the first part
/// takes longer.
const PART_DEADLINE: Duration = Duration::from_secs(60);

pub async fn create(create: &BackupCreate, session: &mut Session) -> Result<(), Report> {
    let path = create.file.as_path();
    let is_stdout = path.as_os_str() == "-";
    if is_stdout && io::stdout().is_terminal() {
        return Err(
            Report::usage("standard output is a terminal, but a backup is binary").hint("name a file, or use a pipe")
        );
    }
    let file = if is_stdout { None } else { Some(BackupFile::create(path)?) };
    let request = v1::BackupRequest { recipients: create.recipients.clone(), passphrase: passphrase(create)? };
    let written = match file {
        Some(file) => file.write(&session.client, request, |_| {}).await?,
        None => copy(ask(&session.client, request).await?, &mut tokio::io::stdout(), |_| {}, Report::from).await?,
    };
    let size = count(written.bytes, "byte");
    let text = format!("backup as of index {}, {size}", written.index);
    if is_stdout {
        session.output.note(&format!("note: {text}"));
        return Ok(());
    }
    let path = path.display().to_string();
    if session.output.is_json() {
        return session.output.json(&json!({ "file": path, "index": written.index, "bytes": written.bytes }));
    }
    session.output.line(&format!("{path}: {text}"))?;
    session.output.note("note: store the key or passphrase separately; check the backup with `wardroom backup verify`");
    Ok(())
}

/// The passphrase, unless the backup is encrypted for recipients.
fn passphrase(create: &BackupCreate) -> Result<Option<v1::Confidential>, Report> {
    if !create.recipients.is_empty() {
        return Ok(None);
    }
    let passphrase = match &create.passphrase_file {
        Some(file) => password_prompt::from_file(file, PASSPHRASE_BYTES_MAX)?,
        None => password_prompt::ask_twice(
            "Passphrase for the backup: ",
            "choose the encryption with --recipient age1... or --passphrase-file FILE|-",
        )?,
    };
    if passphrase.is_empty() {
        return Err(Report::usage("the passphrase is empty").hint("write a long passphrase into the file"));
    }
    crate::backup_key::check_new_passphrase(passphrase.expose())?;
    Ok(Some(v1::Confidential::new(passphrase.expose().to_vec())))
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct BackedUp {
    /// The Raft index of the saved state.
    pub index: u64,
    pub bytes: u64,
}

/// A new file for a backup. It gets its name when the backup is complete; until then, it is deleted on drop.
pub struct BackupFile<'a> {
    path: &'a Path,
    file: NamedTempFile,
}

impl<'a> BackupFile<'a> {
    /// Creates a file that only its owner can read, in the folder of the backup.
    pub fn create(path: &'a Path) -> Result<Self, Report> {
        if path.symlink_metadata().is_ok() {
            return Err(cannot_write(path, &io::ErrorKind::AlreadyExists.into()));
        }
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let file = tempfile::Builder::new().prefix(".wardroom-backup-").tempfile_in(folder.unwrap_or(Path::new(".")));
        Ok(Self { path, file: file.map_err(|error| cannot_write(path, &error))? })
    }

    /// Requests a backup and writes it. `told` receives the number of written bytes.
    pub async fn write(
        self,
        client: &Client,
        request: v1::BackupRequest,
        told: impl Fn(u64),
    ) -> Result<BackedUp, Report> {
        self.keep(ask(client, request).await?, told).await
    }

    /// Writes the parts, syncs the file to the disk, and gives it its name.
    async fn keep(
        self,
        parts: impl Stream<Item = Result<v1::BackupChunk, Status>> + Unpin,
        told: impl Fn(u64),
    ) -> Result<BackedUp, Report> {
        let Self { path, file } = self;
        let failed = |error: io::Error| cannot_write(path, &error);
        let mut to = File::from_std(file.reopen().map_err(failed)?);
        let written = copy(parts, &mut to, told, failed).await?;
        to.sync_all().await.map_err(failed)?;
        file.persist_noclobber(path).map_err(|error| failed(error.error))?;
        // Some file systems cannot sync a folder.
        let _ = durable_file::sync_folder_of(path);
        Ok(written)
    }
}

async fn ask(client: &Client, request: v1::BackupRequest) -> Result<Streaming<v1::BackupChunk>, CallError> {
    let mut control = client.control();
    // The deadline applies only to the start of the stream. In the request's metadata it would end the whole stream.
    within(PART_DEADLINE, control.backup(Request::new(request))).await
}

async fn copy(
    mut parts: impl Stream<Item = Result<v1::BackupChunk, Status>> + Unpin,
    to: &mut (impl AsyncWrite + Unpin),
    told: impl Fn(u64),
    failed: impl Fn(io::Error) -> Report,
) -> Result<BackedUp, Report> {
    let late = |_elapsed| Report::new(Exit::Timeout, "the backup was interrupted").hint("try again");
    let mut written = BackedUp::default();
    while let Some(part) = tokio::time::timeout(PART_DEADLINE, parts.next()).await.map_err(late)? {
        let part = part.map_err(CallError::from)?;
        to.write_all(&part.data).await.map_err(&failed)?;
        written.index = part.index;
        written.bytes += part.data.len() as u64;
        told(written.bytes);
    }
    if written.bytes == 0 {
        return Err(
            Report::failure("the manager sent an empty backup").hint("check the log of the manager, then try again")
        );
    }
    to.flush().await.map_err(failed)?;
    Ok(written)
}

fn cannot_write(path: &Path, error: &io::Error) -> Report {
    let shown = path.display().to_string();
    let shown = sanitize(&shown);
    if error.kind() == io::ErrorKind::AlreadyExists {
        return Report::new(Exit::Conflict, format!("{shown} exists already"))
            .hint("backups never replace a file; choose another name");
    }
    Report::failure(format!("cannot write {shown}: {error}")).hint("check the permissions and free space of the folder")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::cell::RefCell;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn part(data: &[u8]) -> v1::BackupChunk {
        v1::BackupChunk { index: 7, data: data.to_vec() }
    }

    async fn written(parts: Vec<Result<v1::BackupChunk, Status>>) -> (Result<BackedUp, Report>, Vec<u8>, Vec<u64>) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.age");
        let told = RefCell::new(Vec::new());
        let file = BackupFile::create(&path).unwrap();
        let outcome = file.keep(tokio_stream::iter(parts), |bytes| told.borrow_mut().push(bytes)).await;
        let files = fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(files, usize::from(outcome.is_ok()), "an incomplete file is deleted");
        (outcome, fs::read(&path).unwrap_or_default(), told.into_inner())
    }

    #[tokio::test]
    async fn the_parts_are_written_to_one_file_and_counted() {
        let (outcome, bytes, told) = written(vec![Ok(part(b"age-")), Ok(part(b"encrypted"))]).await;
        assert_eq!(outcome.unwrap(), BackedUp { index: 7, bytes: 13 });
        assert_eq!((bytes.as_slice(), told), (&b"age-encrypted"[..], vec![4, 13]));
    }

    #[tokio::test]
    async fn an_interrupted_stream_is_not_a_backup() {
        let (outcome, ..) = written(vec![Ok(part(b"age-")), Err(Status::unavailable("shutting down"))]).await;
        assert!(outcome.unwrap_err().message.contains("shutting down"));
        let (outcome, ..) = written(Vec::new()).await;
        assert!(outcome.unwrap_err().message.contains("sent an empty backup"));
    }

    #[test]
    fn the_file_is_new_and_only_its_owner_can_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.age");
        let mode = BackupFile::create(&path).unwrap().file.as_file().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::write(&path, b"before").unwrap();
        assert_eq!(BackupFile::create(&path).err().unwrap().exit, Exit::Conflict);
        assert_eq!(fs::read(&path).unwrap(), b"before");
        let nowhere = folder.path().join("no/folder");
        assert_eq!(BackupFile::create(&nowhere).err().unwrap().exit, Exit::Failure);
    }

    #[test]
    fn an_empty_passphrase_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "\n").unwrap();
        let create =
            BackupCreate { recipients: vec![], passphrase_file: Some(file.path().to_owned()), file: "-".into() };
        assert_eq!(passphrase(&create).unwrap_err().exit, Exit::Usage);
    }
}
