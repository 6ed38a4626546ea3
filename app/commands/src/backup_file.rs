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
use wardroom_api::channel::with_timeout;
use wardroom_api::{CallError, Client, v1};
use wardroom_ca::durable_file;
use wardroom_report::{Exit, Report, sanitize};

/// How long to wait for the next chunk of a backup; the backup as a whole has no deadline. The limit is generous,
/// because the first chunk takes longer if the backup is encrypted with a passphrase.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the text contains a private age key, which users easily mistake for the public key.
pub fn has_private_key(text: &str) -> bool {
    text.to_uppercase().contains("AGE-SECRET-KEY")
}

/// Fails if a recipient is a private key, so that it is never sent to a manager. The manager does all other checks.
pub fn refuse_private_keys(recipients: &[String]) -> Result<(), Report> {
    if recipients.iter().any(|recipient| has_private_key(recipient)) {
        return Err(Report::usage("one of the recipients is a private key")
            .hint("specify the public key (`age1...`) instead; `age-keygen -y FILE` prints it"));
    }
    Ok(())
}

/// Describes a backup that was written completely.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct BackupSummary {
    /// The Raft index of the saved state.
    pub index: u64,
    pub bytes: u64,
}

/// A backup file that is being written. It starts as a temporary file, and is renamed to `path` once the backup is
/// complete. Dropping this value before then deletes the temporary file.
pub struct BackupFile<'a> {
    path: &'a Path,
    file: NamedTempFile,
}

impl<'a> BackupFile<'a> {
    /// Checks that the path does not exist and that its directory is writable, without creating anything.
    pub fn check(path: &Path) -> Result<(), Report> {
        // Unlike `exists`, this also detects a symbolic link whose target is missing.
        if path.symlink_metadata().is_ok() {
            return Err(cannot_write(path, &io::ErrorKind::AlreadyExists.into()));
        }
        access(parent_dir(path), Access::WRITE_OK).map_err(|error| cannot_write(path, &error.into()))
    }

    /// Creates a temporary file that only its owner can read, in the directory of `path`.
    pub fn create(path: &'a Path) -> Result<Self, Report> {
        Self::check(path)?;
        let file = tempfile::Builder::new()
            .prefix(".wardroom-backup-")
            .tempfile_in(parent_dir(path))
            .map_err(|error| cannot_write(path, &error))?;
        Ok(Self { path, file })
    }

    /// Asks a manager for a backup, writes it to this file, and adds it to the cluster's list of backups. `on_progress`
    /// is called with the number of bytes written so far.
    pub async fn write(
        self,
        client: &Client,
        request: v1::BackupRequest,
        on_progress: impl Fn(u64),
    ) -> Result<BackupSummary, Report> {
        let path = std::path::absolute(self.path).unwrap_or_else(|_| self.path.to_owned());
        let chunks = request_stream(client, request).await?;
        let summary = self.save(chunks, on_progress).await?;
        record_backup(client, &summary, &path.display().to_string()).await;
        Ok(summary)
    }

    /// Writes the chunks, syncs the file to disk, and gives it its final name.
    async fn save(
        self,
        chunks: impl Stream<Item = Result<v1::BackupChunk, Status>> + Unpin,
        on_progress: impl Fn(u64),
    ) -> Result<BackupSummary, Report> {
        let Self { path, file } = self;
        let write_error = |error: io::Error| cannot_write(path, &error);
        let mut writer = File::from_std(file.reopen().map_err(write_error)?);
        let summary = copy(chunks, &mut writer, on_progress, write_error).await?;
        writer.sync_all().await.map_err(write_error)?;
        file.persist_noclobber(path).map_err(|error| write_error(error.error))?;
        // The error is ignored, because some file systems cannot sync a directory.
        let _ = durable_file::sync_parent_dir(path);
        Ok(summary)
    }
}

/// Adds a finished backup to the cluster's list of backups. `file` is the backup's path, or empty if the backup went to
/// standard output.
pub async fn record_backup(client: &Client, summary: &BackupSummary, file: &str) {
    let backup = v1::BackupRecord {
        index: summary.index,
        bytes: summary.bytes,
        hostname: wardroom_api::hostname().unwrap_or_default(),
        file: file.to_owned(),
        ..Default::default()
    };
    // The error is ignored, because the backup is valid without a record. A cluster cannot store the record if it has
    // no leader or runs an earlier release.
    let _ = client.call(v1::RecordBackupRequest { backup: Some(backup), ..Default::default() }).await;
}

/// Asks a manager for a backup, and returns the stream of its chunks.
pub async fn request_stream(
    client: &Client,
    request: v1::BackupRequest,
) -> Result<Streaming<v1::BackupChunk>, CallError> {
    let mut control = client.control();
    // The timeout covers only the start of the stream. A deadline in the request's metadata would limit the whole
    // transfer.
    with_timeout(CHUNK_TIMEOUT, control.backup(Request::new(request))).await
}

/// Copies the chunks of a backup to `writer`. `on_progress` receives the number of bytes written so far, and
/// `write_error` converts the errors of the writer.
pub async fn copy(
    mut chunks: impl Stream<Item = Result<v1::BackupChunk, Status>> + Unpin,
    writer: &mut (impl AsyncWrite + Unpin),
    on_progress: impl Fn(u64),
    write_error: impl Fn(io::Error) -> Report,
) -> Result<BackupSummary, Report> {
    let mut summary = BackupSummary::default();
    loop {
        let chunk = match tokio::time::timeout(CHUNK_TIMEOUT, chunks.next()).await {
            Ok(Some(chunk)) => chunk.map_err(CallError::from)?,
            Ok(None) => break,
            Err(_elapsed) => return Err(Report::new(Exit::Timeout, "the backup was interrupted").hint("try again")),
        };
        writer.write_all(&chunk.data).await.map_err(&write_error)?;
        summary.index = chunk.index;
        summary.bytes += chunk.data.len() as u64;
        on_progress(summary.bytes);
    }

    if summary.bytes == 0 {
        return Err(Report::failure("the manager sent an empty backup").hint("check the manager's log, then try again"));
    }
    writer.flush().await.map_err(write_error)?;
    Ok(summary)
}

/// Returns the directory that contains `path`, which is `.` for a bare file name.
fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> Report {
    let name = path.display().to_string();
    let name = sanitize(&name);
    if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() {
        return Report::new(Exit::Conflict, format!("{name} is a directory"))
            .hint(format!("name a new file in it, such as {}/cluster.age", name.trim_end_matches('/')));
    }
    if error.kind() == io::ErrorKind::AlreadyExists {
        return Report::new(Exit::Conflict, format!("{name} already exists"))
            .hint("a backup never overwrites a file; choose another name");
    }
    Report::failure(format!("cannot write {name}: {error}")).hint("check the directory's permissions and free space")
}

/// Checks that a passphrase for a new backup has no invisible characters, such as a tab or a trailing space.
///
/// A user who later types the passphrase would leave those characters out, and would only discover the problem when the
/// backup is needed for a restore.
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
    use std::cell::RefCell;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn part(data: &[u8]) -> v1::BackupChunk {
        v1::BackupChunk { index: 7, data: data.to_vec() }
    }

    async fn write_backup(
        parts: Vec<Result<v1::BackupChunk, Status>>,
    ) -> (Result<BackupSummary, Report>, Vec<u8>, Vec<u64>) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.age");
        let on_progress = RefCell::new(Vec::new());
        let file = BackupFile::create(&path).unwrap();
        let outcome = file.save(tokio_stream::iter(parts), |bytes| on_progress.borrow_mut().push(bytes)).await;
        let files = fs::read_dir(dir.path()).unwrap().count();
        assert_eq!(files, usize::from(outcome.is_ok()), "an incomplete file is deleted");
        (outcome, fs::read(&path).unwrap_or_default(), on_progress.into_inner())
    }

    #[tokio::test]
    async fn the_parts_are_written_to_one_file_and_counted() {
        let (outcome, bytes, on_progress) = write_backup(vec![Ok(part(b"age-")), Ok(part(b"encrypted"))]).await;
        assert_eq!(outcome.unwrap(), BackupSummary { index: 7, bytes: 13 });
        assert_eq!((bytes.as_slice(), on_progress), (&b"age-encrypted"[..], vec![4, 13]));
    }

    #[tokio::test]
    async fn an_interrupted_stream_is_not_a_backup() {
        let (outcome, ..) = write_backup(vec![Ok(part(b"age-")), Err(Status::unavailable("shutting down"))]).await;
        assert!(outcome.unwrap_err().message.contains("shutting down"));
        let (outcome, ..) = write_backup(Vec::new()).await;
        assert!(outcome.unwrap_err().message.contains("sent an empty backup"));
    }

    #[test]
    fn the_file_is_new_and_only_its_owner_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.age");
        let mode = BackupFile::create(&path).unwrap().file.as_file().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::write(&path, b"before").unwrap();
        assert_eq!(BackupFile::create(&path).err().unwrap().exit, Exit::Conflict);
        assert_eq!(fs::read(&path).unwrap(), b"before");
        let nowhere = dir.path().join("no/folder");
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
