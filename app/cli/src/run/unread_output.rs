//! Waits until a program's output was read, if erasing the secrets would change it: programs such as busybox's `cat`
//! give a pipe the memory of a file instead of a copy.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;
use rustix::pipe::{SpliceFlags, fcntl_getpipe_size, fcntl_setpipe_size, tee};
use tokio::time::{sleep, timeout};
use wardroom_keys::SecretBytes;

use super::signals::Signals;

/// How long the secrets are kept for a slow reader.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(10);
/// The length of the shortest part of a secret that is noticed. Other output often contains shorter ones by chance.
const PART: usize = 4;

/// Returns once no part of these files is in the unread output, after a limited time, or at a signal that ends
/// programs.
pub async fn wait(outputs: &[BorrowedFd<'_>], secrets: &[PathBuf], signals: &mut Signals) {
    let is_read = async {
        while outputs.iter().any(|output| has_secret(*output, secrets)) {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        _ = timeout(READ_TIMEOUT, is_read) => {}
        _ = signals.next_fatal() => {}
    }
}

/// Whether a part of a file is in the unread output. Also returns true if that is unknown.
fn has_secret(output: BorrowedFd<'_>, secrets: &[PathBuf]) -> bool {
    let Ok(unread) = unread(output) else { return true };
    let unread = unread.expose();
    if unread.is_empty() {
        return false;
    }
    let length = PART.min(unread.len());
    let parts: HashSet<&[u8]> = unread.windows(length).collect();
    secrets.iter().any(|path| match fs::read(path).map(SecretBytes::new) {
        Ok(secret) if secret.len() < length => !secret.is_empty(),
        Ok(secret) => secret.expose().windows(length).any(|part| parts.contains(part)),
        Err(error) => error.kind() != ErrorKind::NotFound,
    })
}

/// A copy of what is in a pipe; empty if nobody can read it any more.
fn unread(output: BorrowedFd<'_>) -> io::Result<SecretBytes> {
    let is_pipe = FileType::from_raw_mode(fstat(output)?.st_mode) == FileType::Fifo;
    // The kernel reports an error for a pipe without a reader.
    let mut errors = [PollFd::from_borrowed_fd(output, PollFlags::empty())];
    let size = if is_pipe && poll(&mut errors, Some(&Timespec::default()))? == 0 { ioctl_fionread(output)? } else { 0 };
    let mut bytes = vec![0; usize::try_from(size).map_err(io::Error::other)?];
    if size > 0 {
        let pipe = File::open(format!("/proc/self/fd/{}", output.as_raw_fd()))?;
        let (mut copy, into) = io::pipe()?;
        fcntl_setpipe_size(&into, fcntl_getpipe_size(output)?)?;
        if tee(&pipe, &into, bytes.len(), SpliceFlags::NONBLOCK)? < bytes.len() {
            return Err(ErrorKind::WouldBlock.into());
        }
        copy.read_exact(&mut bytes)?;
    }
    Ok(SecretBytes::new(bytes))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::io::Write;
    use std::os::fd::AsFd;

    use tokio::sync::mpsc;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_unread_secret_delays_the_end_and_only_until_a_signal() {
        let secret = tempfile::NamedTempFile::new().unwrap();
        fs::write(&secret, "correct horse\n").unwrap();
        let (mut reader, mut writer) = io::pipe().unwrap();
        let (signal, incoming) = mpsc::unbounded_channel();
        let mut signals = Signals { incoming, ignored: Vec::new() };
        let mut waits = async |writer: &io::PipeWriter| {
            let begun = Instant::now();
            wait(&[writer.as_fd()], &[secret.path().to_owned()], &mut signals).await;
            begun.elapsed() >= READ_TIMEOUT
        };
        writer.write_all(b"building\n").unwrap();
        assert!(!waits(&writer).await, "erasing the secret does not change this output");
        writer.write_all(b"correct horse\n").unwrap();
        assert!(waits(&writer).await);
        signal.send(crate::run::signals::CaughtSignal { number: 2, is_from_terminal: true }).unwrap();
        assert!(!waits(&writer).await);
        reader.read_exact(&mut [0; 20]).unwrap();
        assert!(waits(&writer).await, "half of the secret is unread");
        reader.read_exact(&mut [0; 3]).unwrap();
        assert!(!waits(&writer).await);
        writer.write_all(b"user: rect hor").unwrap();
        assert!(waits(&writer).await, "a program such as `head` may also give the pipe a part of the file");
        reader.read_exact(&mut [0; 14]).unwrap();
        writer.write_all(b"correct horse\n").unwrap();
        drop(reader);
        assert!(!waits(&writer).await, "nobody can read it any more");
    }
}
