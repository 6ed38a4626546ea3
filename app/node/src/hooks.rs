//! Runs hook programs and asks outside stores for the next value of a secret. A hook writes the value to its file
//! descriptor 3. Its standard output is discarded, and no value is ever in an argument. If a hook fails, the error
//! contains the end of its standard error, in which everything that may be a value is masked.
//!
//! A hook runs with the rights of this process. Therefore the hooks folder and the program must belong to root or to
//! this user, and no other user may write to them.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::AsyncReadExt;
use tokio::process::Child;
use tokio::task::JoinHandle;
use wardroom_agent::executor::{ProcessGroup, host_command};
use wardroom_agent::output::{excerpt, read_end};
use wardroom_keys::SecretBytes;
use wardroom_manager::{Answer, Hooks, Question};
use wardroom_sources::job_identity::Issuers;
use wardroom_sources::{Definition, Key, Kind, NewValueRequest, SourceError, Sources, TRIMMED, trimmed};
use zeroize::Zeroizing;

/// Name of the folder in the directory of a daemon or demo.
pub const FOLDER: &str = "hooks";
const PATIENCE: Duration = Duration::from_secs(60);
/// One byte more than the largest value, so that a longer value is detected.
const MOST: usize = wardroom_manager::state::validate::SECRET_SIZE_LIMIT;
/// Words of this length with a digit may be a password or a token.
const SHORTEST_VALUE: usize = 10;
/// The value's pipe is the shell's standard output. The hook gets the pipe as descriptor 3, and no standard output.
const OPEN_3: &str = "exec \"$0\" 3>&1 >/dev/null";
const GROUP_AND_OTHERS_WRITE: u32 = 0o022;

pub struct FolderHooks {
    folder: PathBuf,
    patience: Duration,
    sources: Sources,
    issuers: Issuers,
}

impl FolderHooks {
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, patience: PATIENCE, sources: Sources::default(), issuers: Issuers::default() }
    }

    async fn made(&self, hook: &str, secret: &str) -> io::Result<SecretBytes> {
        let program = self.program(hook)?;
        let child = host_command("/bin/sh")
            .args(["-c", OPEN_3])
            .arg(&program)
            .env("WARDROOM_SECRET", secret)
            .env("WARDROOM_VALUE_FD", "3")
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| io::Error::other(format!("it could not be started: {error}")))?;
        let mut running = Running::of(child);
        let outcome = tokio::time::timeout(self.patience, running.value())
            .await
            .unwrap_or_else(|_elapsed| Err(self.late(" and was killed")));
        match outcome {
            Ok(value) => Ok(value),
            Err(error) => Err(io::Error::new(error.kind(), format!("{error}{}", running.reason().await))),
        }
    }

    async fn asked(&self, source: &Definition, place: &str, question: Question<'_>) -> io::Result<Answer> {
        let mut answer = Answer::default();
        let path = place.trim_end_matches(TRIMMED);
        match question {
            Question::Read => {
                answer = self.read(source, path).await?;
                if path != place {
                    answer.value = trimmed(&answer.value);
                }
            }
            Question::Renew => answer.renew_after = self.sources.renew(source).await?,
            Question::List => answer.paths = self.sources.list(source, path).await?,
            Question::Make { current, fresh, max_age_ms } => {
                let order =
                    NewValueRequest { current: current.as_ref(), fresh, max_age: Duration::from_millis(max_age_ms) };
                answer.value = self.in_time(Box::pin(self.sources.make(source, path, &order))).await?;
            }
            Question::Close(current) => {
                self.in_time(Box::pin(self.sources.close(source, path, current.as_ref()))).await?;
            }
        }
        Ok(answer)
    }

    async fn read(&self, source: &Definition, path: &str) -> io::Result<Answer> {
        if source.kind != Kind::Exec {
            let found = self.sources.read(source, path).await?;
            return Ok(Answer { value: found.value, remark: found.remark, ..Answer::default() });
        }
        let program = source.need(Key::Program).map_err(io::Error::other)?;
        if path.is_empty() {
            return self.program(program).map(|_| Answer::default());
        }
        Ok(Answer { value: self.made(program, path).await?, ..Answer::default() })
    }

    /// Limits the time, because a database can accept a connection and then stop responding.
    async fn in_time<T>(&self, asked: impl Future<Output = Result<T, SourceError>>) -> io::Result<T> {
        let answer = tokio::time::timeout(self.patience, asked).await;
        Ok(answer.map_err(|_elapsed| self.late(""))??)
    }

    fn late(&self, and: &str) -> io::Error {
        let text = format!("it did not finish within {} seconds{and}", self.patience.as_secs());
        io::Error::new(io::ErrorKind::TimedOut, text)
    }

    /// Returns the path of a hook. Refuses a program that another user than root and this one could have changed.
    fn program(&self, hook: &str) -> io::Result<PathBuf> {
        let folder = &self.folder;
        let is_name = !hook.is_empty() && !hook.contains('/') && hook != "." && hook != "..";
        if !is_name {
            return Err(io::Error::other("its name is not a valid file name"));
        }
        let found = fs::metadata(folder).map_err(|error| missing(folder, &error))?;
        trusted(folder, &found)?;
        let program = folder.join(hook);
        // A link is refused, because the owner of its target could change the program.
        let found = fs::symlink_metadata(&program).map_err(|error| missing(&program, &error))?;
        if !found.is_file() {
            return Err(io::Error::other(format!(
                "{} is not a regular file; put the program itself there",
                program.display()
            )));
        }
        trusted(&program, &found)?;
        Ok(program)
    }
}

impl Hooks for FolderHooks {
    fn run<'a>(&'a self, hook: &'a str, secret: &'a str) -> BoxFuture<'a, io::Result<SecretBytes>> {
        self.made(hook, secret).boxed()
    }

    fn makes(&self, source: &SecretBytes) -> bool {
        Definition::from_bytes(source).is_ok_and(|source| source.kind.makes())
    }

    fn check_issuer<'a>(&'a self, issuer: &'a str) -> BoxFuture<'a, io::Result<()>> {
        async move { Ok(wardroom_sources::job_identity::check_issuer(issuer).await?) }.boxed()
    }

    fn job_claims<'a>(
        &'a self,
        issuer: &'a str,
        audience: &'a str,
        token: &'a SecretBytes,
        now_ms: i64,
    ) -> BoxFuture<'a, io::Result<BTreeMap<String, Vec<String>>>> {
        async move { Ok(self.issuers.claims(issuer, audience, token, now_ms).await?) }.boxed()
    }

    fn ask<'a>(
        &'a self,
        source: SecretBytes,
        path: &'a str,
        question: Question<'a>,
    ) -> BoxFuture<'a, io::Result<Answer>> {
        async move { self.asked(&Definition::from_bytes(&source).map_err(io::Error::other)?, path, question).await }
            .boxed()
    }
}

fn missing(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{} cannot be used on this manager: {error}", path.display()))
}

fn trusted(path: &Path, found: &Metadata) -> io::Result<()> {
    let own = rustix::process::geteuid().as_raw();
    if found.uid() != 0 && found.uid() != own {
        return Err(io::Error::other(format!(
            "{} belongs to another user; make it root's, or that of the user that wardroom runs as",
            path.display()
        )));
    }
    if found.mode() & GROUP_AND_OTHERS_WRITE != 0 {
        return Err(io::Error::other(format!(
            "{path} can be written by others; run `chmod go-w {path}`",
            path = path.display()
        )));
    }
    Ok(())
}

/// A running hook and all processes that it has started. They are killed when this is dropped.
struct Running {
    child: Child,
    group: ProcessGroup,
    /// What the hook has written to descriptor 3.
    written: Zeroizing<Vec<u8>>,
    /// Reads the end of its standard error.
    errors: JoinHandle<SecretBytes>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.errors.abort();
    }
}

impl Running {
    fn of(mut child: Child) -> Self {
        let errors = tokio::spawn(read_end(child.stderr.take()));
        Self { group: ProcessGroup::of(&child), child, written: Zeroizing::default(), errors }
    }

    /// Ends the hook, and returns the end of its standard error: `: permission denied`.
    async fn reason(&mut self) -> String {
        self.group.kill();
        // A process that has left the group can keep the pipe open.
        let errors = tokio::time::timeout(Duration::from_secs(1), &mut self.errors).await;
        let errors = errors.ok().and_then(Result::ok).unwrap_or_default();
        // A hook can fail before it has written its new value, which only its form shows then.
        let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/_-=".contains(byte);
        let may_be_value = |word: &&[u8]| word.len() >= SHORTEST_VALUE && word.iter().any(u8::is_ascii_digit);
        let words = errors.expose().split(|byte| !is_of_word(byte)).filter(may_be_value);
        let written = self.written.split(|byte| *byte == 0).filter(|value| !value.is_empty());
        let values = words.chain(written).map(|value| SecretBytes::new(value.to_vec()));
        match excerpt(errors.expose(), values) {
            end if end.is_empty() => end,
            end => format!(": {end}"),
        }
    }

    /// Reads the value into one allocation that is wiped, so that no copy stays in memory.
    async fn value(&mut self) -> io::Result<SecretBytes> {
        let lost = |error: io::Error| io::Error::other(format!("its value could not be read: {error}"));
        let pipe = self.child.stdout.take();
        let mut pipe = pipe.ok_or_else(|| io::Error::other("its value could not be read"))?;
        self.written = Zeroizing::new(vec![0; MOST]);
        let written = &mut self.written;
        let mut length = 0;
        while length < MOST {
            match pipe.read(&mut written[length..]).await.map_err(lost)? {
                0 => break,
                read => length += read,
            }
        }
        if length >= MOST {
            return Err(io::Error::other(format!("it wrote more than the {} bytes that a value may have", MOST - 1)));
        }
        let status = self.child.wait().await.map_err(lost)?;
        if !status.success() {
            return Err(io::Error::other(format!("it ended with {status}")));
        }
        if length == 0 {
            return Err(io::Error::other("it wrote nothing to file descriptor 3"));
        }
        let mut value = Vec::with_capacity(length);
        value.extend_from_slice(&written[..length]);
        Ok(SecretBytes::new(value))
    }
}

#[cfg(test)]
#[path = "hooks_tests.rs"]
mod tests;
