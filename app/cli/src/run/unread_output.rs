//! Delays the erasure of the secret files while the program's output pipe still holds unread parts of them.
//!
//! Programs such as busybox's `cat` splice a file's memory pages into the pipe instead of copying them. If we erased
//! the file too early, the reader of the pipe would get the erased pages and not the value.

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

/// The longest that we delay erasing the secret files while waiting for the program's output to be read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The output counts as containing a secret if this many consecutive bytes match. Shorter matches often occur by
/// chance.
const MATCH_BYTES: usize = 4;

/// Waits until the unread data in `outputs` contains no part of a secret file. Gives up after a timeout or a signal.
pub async fn wait_until_read(outputs: &[BorrowedFd<'_>], secret_paths: &[PathBuf], signals: &mut Signals) {
    let poll_until_read = async {
        while outputs.iter().any(|output| has_unread_secret(*output, secret_paths)) {
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        _ = timeout(READ_TIMEOUT, poll_until_read) => {}
        _ = signals.next_fatal() => {}
    }
}

/// Whether the unread data in `output` contains a part of a secret file. Also returns `true` if that cannot be checked.
fn has_unread_secret(output: BorrowedFd<'_>, secret_paths: &[PathBuf]) -> bool {
    let Ok(unread_data) = peek_pipe(output) else { return true };
    let unread_data = unread_data.expose();
    if unread_data.is_empty() {
        return false;
    }

    let part_length = MATCH_BYTES.min(unread_data.len());
    let unread_parts: HashSet<&[u8]> = unread_data.windows(part_length).collect();
    secret_paths.iter().any(|path| match fs::read(path).map(SecretBytes::new) {
        // A secret that is too short to be recognized is assumed to be in the output.
        Ok(secret) if secret.len() < part_length => !secret.is_empty(),
        Ok(secret) => secret.expose().windows(part_length).any(|part| unread_parts.contains(part)),
        Err(error) => error.kind() != ErrorKind::NotFound,
    })
}

/// Returns a copy of the unread data in a pipe, without consuming that data.
fn peek_pipe(output: BorrowedFd<'_>) -> io::Result<SecretBytes> {
    let mut bytes = vec![0; count_unread_bytes(output)?];
    if !bytes.is_empty() {
        // `output` is the writing end. Opening it through /proc gives a reading end of the same pipe.
        let pipe = File::open(format!("/proc/self/fd/{}", output.as_raw_fd()))?;
        // `tee` duplicates the data into a second pipe of the same size, from which we can read it.
        let (mut copy_reader, copy_writer) = io::pipe()?;
        fcntl_setpipe_size(&copy_writer, fcntl_getpipe_size(output)?)?;
        if tee(&pipe, &copy_writer, bytes.len(), SpliceFlags::NONBLOCK)? < bytes.len() {
            return Err(ErrorKind::WouldBlock.into());
        }
        copy_reader.read_exact(&mut bytes)?;
    }
    Ok(SecretBytes::new(bytes))
}

/// Returns the number of unread bytes in `output`. Returns 0 if it is not a pipe, or if its reader has closed it.
fn count_unread_bytes(output: BorrowedFd<'_>) -> io::Result<usize> {
    if FileType::from_raw_mode(fstat(output)?.st_mode) != FileType::Fifo {
        return Ok(0);
    }
    // Check whether the pipe still has a reader. With no events requested, `poll` reports only errors, and on the
    // writing end of a pipe an error means that the reader is gone.
    let mut poll_fds = [PollFd::from_borrowed_fd(output, PollFlags::empty())];
    if poll(&mut poll_fds, Some(&Timespec::default()))? != 0 {
        return Ok(0);
    }
    usize::try_from(ioctl_fionread(output)?).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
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
            wait_until_read(&[writer.as_fd()], &[secret.path().to_owned()], &mut signals).await;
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
