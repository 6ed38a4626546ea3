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

/// Facility `authpriv`, severity `notice`.
const PRIORITY: u32 = 10 * 8 + 5;

pub enum Sink {
    File(PathBuf, Option<File>),
    LocalSyslog,
    Syslog(String, Option<TcpStream>),
    Webhook(Webhook),
}

impl Sink {
    pub fn of(forward: &AuditForward) -> Result<Self, Report> {
        let to = forward.to.as_str();
        if to == "syslog" {
            return Ok(Self::LocalSyslog);
        }
        if let Some(address) = to.strip_prefix("syslog://") {
            let port = if address.contains(':') { "" } else { ":601" };
            return Ok(Self::Syslog(format!("{address}{port}"), None));
        }
        if to.starts_with("https://") || to.starts_with("http://") {
            let text = |path: &PathBuf| {
                let text = std::fs::read_to_string(path);
                text.map_err(|error| Report::failure(format!("cannot read {}: {error}", path.display())))
            };
            let key = forward.key_file.as_ref().map(text).transpose()?;
            if key.as_deref().is_some_and(|key| is_empty_key(key.as_bytes())) {
                return Err(Report::usage(EMPTY_KEY));
            }
            let roots = forward.ca_file.as_ref().map(text).transpose()?;
            let webhook = Webhook::new(to, key.as_deref().map(str::trim), roots.as_deref());
            return webhook.map(Self::Webhook).map_err(|error| Report::usage(error.text));
        }
        if to.contains("://") {
            return Err(Report::usage(format!("cannot send records to {}", sanitize(to)))
                .hint("use a file, syslog, syslog://HOST:PORT or https://..."));
        }
        Ok(Self::File(PathBuf::from(to), None))
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::File(..) => "file",
            Self::LocalSyslog | Self::Syslog(..) => "syslog",
            Self::Webhook(_) => "webhook",
        }
    }

    /// Sends a record. The kinds `InvalidData` and `PermissionDenied` of an error have the meaning that
    /// [`wardroom_sources::WebhookError`] describes.
    pub async fn send(&mut self, record: &AuditRecord) -> io::Result<()> {
        let line = wardroom_report::sanitize::escape_json(&record_json(record).to_string()).into_owned();
        match self {
            Self::File(path, open) => {
                // If the file was moved, for example by logrotate, a new file is created.
                let exists = |file: &File| {
                    let here = file.metadata();
                    let there = std::fs::metadata(&*path);
                    here.is_ok_and(|here| {
                        there.is_ok_and(|there| here.ino() == there.ino() && here.dev() == there.dev())
                    })
                };
                if !open.as_ref().is_some_and(exists) {
                    *open = Some(OpenOptions::new().append(true).create(true).mode(0o600).open(&*path)?);
                    // The last run may have ended after it wrote this line, and before it stored the position.
                    if ends_with_line(path, &line) {
                        return open.as_ref().map_or(Ok(()), File::sync_data);
                    }
                }
                open.as_mut().map_or(Ok(()), |file| append(file, &line))
            }
            Self::LocalSyslog => {
                let socket = UnixDatagram::unbound()?;
                let text = format!("<{PRIORITY}>wardroom[{}]: {line}", std::process::id());
                let sent = socket.send_to(text.as_bytes(), LOCAL_SYSLOG);
                sent.map(drop).map_err(|error| match Errno::from_io_error(&error) {
                    Some(Errno::MSGSIZE) => io::Error::new(ErrorKind::InvalidData, error),
                    _ => error,
                })
            }
            Self::Syslog(address, open) => {
                // Checks first whether the server has closed the connection, because a write would still seem to
                // succeed.
                let mut stream = match open.take().filter(|stream| !is_closed_by_peer(stream)) {
                    Some(stream) => stream,
                    None => TcpStream::connect(&*address).await?,
                };
                // RFC 5424, with the length before each message.
                let at = time::rfc3339(record.at_ms);
                let text = format!("<{PRIORITY}>1 {at} - wardroom {} audit - {line}", std::process::id());
                stream.write_all(format!("{} {text}", text.len()).as_bytes()).await?;
                *open = Some(stream);
                Ok(())
            }
            Self::Webhook(webhook) => webhook.send(&record.hash, &line).await.map_err(|error| error.cause.into()),
        }
    }
}

/// Appends the whole line or nothing. Otherwise, on a full disk, the next line would continue half a line.
fn append(file: &mut File, line: &str) -> io::Result<()> {
    let before = file.metadata()?;
    let written = file.write_all(format!("{line}\n").as_bytes()).and_then(|()| {
        // The line must reach the disk before the position that counts it.
        if before.is_file() { file.sync_data() } else { Ok(()) }
    });
    written.inspect_err(|_| {
        // Ignore errors: if the file cannot be shortened either, the partial line remains.
        let _ = file.set_len(before.len());
    })
}

/// Whether `line` is at the end of a regular file. A file that cannot be read gets the line again.
fn ends_with_line(path: &Path, line: &str) -> bool {
    let line = format!("{line}\n");
    let size = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
    let Some(start) = size.and_then(|size| size.checked_sub(line.len() as u64)) else { return false };
    let mut end = vec![0; line.len()];
    File::open(path).and_then(|file| file.read_exact_at(&mut end, start)).is_ok() && end == line.as_bytes()
}

/// Whether the server has closed the connection. Syslog servers never send data.
fn is_closed_by_peer(stream: &TcpStream) -> bool {
    match stream.try_read(&mut [0; 256]) {
        Ok(length) => length == 0,
        Err(error) => error.kind() != ErrorKind::WouldBlock,
    }
}
