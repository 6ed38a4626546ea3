//! Sends one audit record to a file, syslog or a webhook.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use wardroom_api::receiver::{EMPTY_KEY, is_empty_key};
use wardroom_api::v1::AuditRecord;
use wardroom_report::{Report, sanitize};
use wardroom_sources::Webhook;

use crate::nouns::audit::forward::AuditForward;
use crate::nouns::audit::record_json;
use crate::time;

const LOCAL_SYSLOG: &str = "/dev/log";

/// The syslog priority of our messages: facility `authpriv` (10) and severity `notice` (5).
const SYSLOG_PRIORITY: u32 = 10 * 8 + 5;

/// A destination for audit records. A file or a connection is opened when the first record is sent.
pub enum Sink {
    File(PathBuf, Option<File>),
    LocalSyslog,
    Syslog(String, Option<TcpStream>),
    Webhook(Webhook),
}

impl Sink {
    /// Chooses the destination from the command's arguments.
    pub fn of(forward: &AuditForward) -> Result<Self, Report> {
        let to = forward.to.as_str();
        if to == "syslog" {
            return Ok(Self::LocalSyslog);
        }
        if let Some(address) = to.strip_prefix("syslog://") {
            let default_port = if address.contains(':') { "" } else { ":601" };
            return Ok(Self::Syslog(format!("{address}{default_port}"), None));
        }
        if to.starts_with("https://") || to.starts_with("http://") {
            let key = read_optional_file(forward.key_file.as_deref())?;
            if key.as_deref().is_some_and(|key| is_empty_key(key.as_bytes())) {
                return Err(Report::usage(EMPTY_KEY));
            }
            let roots = read_optional_file(forward.ca_file.as_deref())?;
            let webhook = Webhook::new(to, key.as_deref().map(str::trim), roots.as_deref());
            return webhook.map(Self::Webhook).map_err(|error| Report::usage(error.text));
        }
        if to.contains("://") {
            return Err(Report::usage(format!("cannot send records to {}", sanitize(to)))
                .hint("use a file, syslog, syslog://HOST:PORT or https://..."));
        }
        Ok(Self::file(to))
    }

    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self::File(path.into(), None)
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::File(..) => "file",
            Self::LocalSyslog | Self::Syslog(..) => "syslog",
            Self::Webhook(_) => "webhook",
        }
    }

    /// Sends one record. An error of the kind `InvalidData` means that the receiver will never accept this record, and
    /// `PermissionDenied` that it refuses all records. See [`wardroom_sources::WebhookError`].
    pub async fn send(&mut self, record: &AuditRecord) -> io::Result<()> {
        let line = wardroom_report::sanitize::escape_json(&record_json(record).to_string()).into_owned();
        match self {
            Self::File(path, open_file) => send_to_file(path, open_file, &line),
            Self::LocalSyslog => send_to_local_syslog(&line),
            Self::Syslog(address, connection) => {
                // Writing to a connection that the server has closed would appear to succeed, and the record would be
                // lost. So we drop such a connection first, and open a new one.
                connection.take_if(|stream| is_closed_by_peer(stream));
                let mut stream = match connection.take() {
                    Some(stream) => stream,
                    None => TcpStream::connect(&*address).await?,
                };

                // RFC 5424, with the length before each message.
                let at = time::rfc3339(record.at_ms);
                let text = format!("<{SYSLOG_PRIORITY}>1 {at} - wardroom {} audit - {line}", std::process::id());
                stream.write_all(format!("{} {text}", text.len()).as_bytes()).await?;
                *connection = Some(stream);
                Ok(())
            }
            Self::Webhook(webhook) => webhook.send(&record.hash, &line).await.map_err(|error| error.cause.into()),
        }
    }
}

fn read_optional_file(path: Option<&Path>) -> Result<Option<String>, Report> {
    let Some(path) = path else { return Ok(None) };
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) => Err(Report::failure(format!("cannot read {}: {error}", path.display()))),
    }
}

/// Appends a line to the file at `path`, which stays open in `open_file`. If the open file was moved, for example by
/// logrotate, a new file is created.
fn send_to_file(path: &Path, open_file: &mut Option<File>, line: &str) -> io::Result<()> {
    if let Some(file) = open_file
        && is_same_file(file, path)
    {
        return append(file, line);
    }

    let file = open_file.insert(OpenOptions::new().append(true).create(true).mode(0o600).open(path)?);
    // The previous run may have written this line and then stopped before it saved its position. In that case, don't
    // write the line twice.
    if ends_with_line(path, line) { file.sync_data() } else { append(file, line) }
}

/// Whether `path` still refers to the open file.
fn is_same_file(file: &File, path: &Path) -> bool {
    match (file.metadata(), std::fs::metadata(path)) {
        (Ok(open), Ok(at_path)) => open.ino() == at_path.ino() && open.dev() == at_path.dev(),
        _ => false,
    }
}

fn send_to_local_syslog(line: &str) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    let text = format!("<{SYSLOG_PRIORITY}>wardroom[{}]: {line}", std::process::id());
    match socket.send_to(text.as_bytes(), LOCAL_SYSLOG) {
        Ok(_) => Ok(()),
        // The record is too large for a datagram, so sending it again would not help.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) => {
            Err(io::Error::new(ErrorKind::InvalidData, error))
        }
        Err(error) => Err(error),
    }
}

/// Appends a line to the file, and removes it again if it couldn't be written completely. Otherwise a full disk would
/// leave half a line, to which the next record would be glued.
fn append(file: &mut File, line: &str) -> io::Result<()> {
    let metadata_before = file.metadata()?;
    let mut result = file.write_all(format!("{line}\n").as_bytes());
    if result.is_ok() && metadata_before.is_file() {
        // The line must be on the disk before the forwarder saves its new position. A pipe or device can't be synced.
        result = file.sync_data();
    }
    if result.is_err() {
        // Ignore errors: if the file cannot be shortened either, the partial line remains.
        let _ = file.set_len(metadata_before.len());
    }
    result
}

/// Whether `path` is a regular file that ends with `line`. Returns false if the file cannot be read.
fn ends_with_line(path: &Path, line: &str) -> bool {
    let line = format!("{line}\n");
    let Ok(metadata) = std::fs::metadata(path) else { return false };
    if !metadata.is_file() {
        return false;
    }
    let Some(start) = metadata.len().checked_sub(line.len() as u64) else { return false };
    let Ok(file) = File::open(path) else { return false };
    let mut tail = vec![0; line.len()];
    file.read_exact_at(&mut tail, start).is_ok() && tail == line.as_bytes()
}

/// Whether the server has closed the connection. We find out by trying to read, which is harmless because syslog
/// servers never send data.
fn is_closed_by_peer(stream: &TcpStream) -> bool {
    match stream.try_read(&mut [0; 256]) {
        Ok(length) => length == 0,
        Err(error) => error.kind() != ErrorKind::WouldBlock,
    }
}
