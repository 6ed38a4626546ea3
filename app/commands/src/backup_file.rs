//! Receives a backup from a manager, and writes it to a file or a stream.

use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Access, access};
use tempfile::NamedTempFile;
use tokio::fs::File;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Status, Streaming};
use wardroom_api::channel::within;
use wardroom_api::{CallError, Client, v1};
use wardroom_ca::durable_file;
use wardroom_report::{Exit, Report, sanitize};

/// The longest wait for the next part of a backup. The whole backup has no deadline. With a passphrase, the first part
/// takes longer.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the text has a private key of age, which is easily taken for the public one.
pub fn has_private_key(text: &str) -> bool {
    text.to_uppercase().contains("AGE-SECRET-KEY")
}

/// Keeps a private key from being sent to a manager, which checks the rest.
pub fn refuse_private_keys(recipients: &[String]) -> Result<(), Report> {
    if recipients.iter().any(|recipient| has_private_key(recipient)) {
        return Err(Report::usage("one of the recipients is a private key")
            .hint("specify the public key (`age1...`) instead; `age-keygen -y FILE` prints it"));
    }
    Ok(())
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
    /// Refuses what [`Self::create`] would, without creating anything.
    pub fn check(path: &Path) -> Result<(), Report> {
        if path.symlink_metadata().is_ok() {
            return Err(cannot_write(path, &io::ErrorKind::AlreadyExists.into()));
        }
        access(folder_of(path), Access::WRITE_OK).map_err(|error| cannot_write(path, &error.into()))
    }

    pub fn create(path: &'a Path) -> Result<Self, Report> {
        Self::check(path)?;
        let file = tempfile::Builder::new().prefix(".wardroom-backup-").tempfile_in(folder_of(path));
        Ok(Self { path, file: file.map_err(|error| cannot_write(path, &error))? })
    }

    /// Requests a backup and writes it. `on_progress` receives the number of written bytes.
    pub async fn write(
        self,
        client: &Client,
        request: v1::BackupRequest,
        on_progress: impl Fn(u64),
    ) -> Result<BackedUp, Report> {
        let path = std::path::absolute(self.path).unwrap_or_else(|_| self.path.to_owned());
        let written = self.keep(request_stream(client, request).await?, on_progress).await?;
        record(client, &written, &path.display().to_string()).await;
        Ok(written)
    }

    /// Writes the parts, syncs the file to the disk, and gives it its name.
    async fn keep(
        self,
        parts: impl Stream<Item = Result<v1::BackupChunk, Status>> + Unpin,
        on_progress: impl Fn(u64),
    ) -> Result<BackedUp, Report> {
        let Self { path, file } = self;
        let failed = |error: io::Error| cannot_write(path, &error);
        let mut to = File::from_std(file.reopen().map_err(failed)?);
        let written = copy(parts, &mut to, on_progress, failed).await?;
        to.sync_all().await.map_err(failed)?;
        file.persist_noclobber(path).map_err(|error| failed(error.error))?;
        // Some file systems cannot sync a folder.
        let _ = durable_file::sync_folder_of(path);
        Ok(written)
    }
}

/// Puts a complete backup on the cluster's list. `file` is empty for standard output.
pub async fn record(client: &Client, written: &BackedUp, file: &str) {
    let backup = v1::BackupRecord {
        index: written.index,
        bytes: written.bytes,
        hostname: wardroom_api::hostname().unwrap_or_default(),
        file: file.to_owned(),
        ..Default::default()
    };
    // The backup is good without its record, which a cluster without a leader or of an earlier release cannot make.
    let _ = client.call(v1::RecordBackupRequest { backup: Some(backup), ..Default::default() }).await;
}

pub async fn request_stream(
    client: &Client,
    request: v1::BackupRequest,
) -> Result<Streaming<v1::BackupChunk>, CallError> {
    let mut control = client.control();
    // The deadline applies only to the start of the stream. In the request's metadata it would end the whole stream.
    within(CHUNK_TIMEOUT, control.backup(Request::new(request))).await
}

pub async fn copy(
    mut parts: impl Stream<Item = Result<v1::BackupChunk, Status>> + Unpin,
    to: &mut (impl AsyncWrite + Unpin),
    on_progress: impl Fn(u64),
    failed: impl Fn(io::Error) -> Report,
) -> Result<BackedUp, Report> {
    let timed_out = |_elapsed| Report::new(Exit::Timeout, "the backup was interrupted").hint("try again");
    let mut written = BackedUp::default();
    while let Some(part) = tokio::time::timeout(CHUNK_TIMEOUT, parts.next()).await.map_err(timed_out)? {
        let part = part.map_err(CallError::from)?;
        to.write_all(&part.data).await.map_err(&failed)?;
        written.index = part.index;
        written.bytes += part.data.len() as u64;
        on_progress(written.bytes);
    }
    if written.bytes == 0 {
        return Err(Report::failure("the manager sent an empty backup").hint("check the manager's log, then try again"));
    }
    to.flush().await.map_err(failed)?;
    Ok(written)
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn cannot_write(path: &Path, error: &io::Error) -> Report {
    let shown = path.display().to_string();
    let shown = sanitize(&shown);
    if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() {
        return Report::new(Exit::Conflict, format!("{shown} is a directory"))
            .hint(format!("name a new file in it, such as {}/cluster.age", shown.trim_end_matches('/')));
    }
    if error.kind() == io::ErrorKind::AlreadyExists {
        return Report::new(Exit::Conflict, format!("{shown} already exists"))
            .hint("a backup never overwrites a file; choose another name");
    }
    Report::failure(format!("cannot write {shown}: {error}")).hint("check the directory's permissions and free space")
}

/// Refuses a passphrase that its words alone would not repeat, because that would show only at the restore.
pub fn check_new_passphrase(passphrase: &[u8]) -> Result<(), Report> {
    let Ok(text) = std::str::from_utf8(passphrase) else {
        return Err(Report::usage("the passphrase is not UTF-8 text").hint("save it as UTF-8"));
    };
    let mistake = if text.contains(['\r', '\n']) {
        "contains several lines or an empty line"
    } else if text.trim() != text {
        "starts or ends with whitespace"
    } else if text.contains(|character: char| character.is_control() || character.is_whitespace() && character != ' ') {
        "contains a tab, a non-breaking space or a control character"
    } else {
        return Ok(());
    };
    Err(Report::usage(format!("the passphrase {mistake}, so you could not open the backup by typing it"))
        .hint("put the passphrase on one line, with nothing before or after it"))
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
        let on_progress = RefCell::new(Vec::new());
        let file = BackupFile::create(&path).unwrap();
        let outcome = file.keep(tokio_stream::iter(parts), |bytes| on_progress.borrow_mut().push(bytes)).await;
        let files = fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(files, usize::from(outcome.is_ok()), "an incomplete file is deleted");
        (outcome, fs::read(&path).unwrap_or_default(), on_progress.into_inner())
    }

    #[tokio::test]
    async fn the_parts_are_written_to_one_file_and_counted() {
        let (outcome, bytes, on_progress) = written(vec![Ok(part(b"age-")), Ok(part(b"encrypted"))]).await;
        assert_eq!(outcome.unwrap(), BackedUp { index: 7, bytes: 13 });
        assert_eq!((bytes.as_slice(), on_progress), (&b"age-encrypted"[..], vec![4, 13]));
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
    fn a_new_passphrase_is_one_line_without_invisible_parts() {
        assert!(check_new_passphrase("twelve wörds or so".as_bytes()).is_ok());
        for (passphrase, cause) in [
            (&b"twelve words\n"[..], "an empty line"),
            (b"twelve\r\nwords", "several lines"),
            (b"twelve words ", "whitespace"),
            (b" twelve words", "whitespace"),
            (b"twelve\xc2\xa0words", "non-breaking space"),
            (b"w\xf6rds", "UTF-8"),
        ] {
            assert!(check_new_passphrase(passphrase).unwrap_err().message.contains(cause), "{cause}");
        }
    }
}
