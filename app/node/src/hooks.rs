//! Runs hook programs and asks outside stores for the next value of a secret. A hook writes the value to its file
//! descriptor 3. Its standard output is discarded, and no value is ever in an argument. If a hook fails, the error
//! contains the end of its standard error, in which everything that may be a value is masked.
//! A hook for alerts gets one as JSON on its standard input, and a retire hook gets the old value there.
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
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::task::JoinHandle;
use wardroom_agent::executor::{ProcessGroup, host_command};
use wardroom_agent::output::{excerpt, read_end};
use wardroom_keys::SecretBytes;
use wardroom_manager::{
    AccountStep, AlertError, AlertRequest, Hooks, JobIssuer, OldValue, SourceOperation, SourceReply,
};
use wardroom_sources::job_identity::{Issuer, Issuers};
use wardroom_sources::{Definition, Key, Kind, NewValueRequest, SourceError, Sources, TRIMMED, Webhook, trimmed};
use zeroize::Zeroizing;

use crate::files::backup_file;

/// Name of the folder in the directory of a daemon or demo.
pub const FOLDER: &str = "hooks";
const TIMEOUT: Duration = Duration::from_secs(60);
/// One byte more than the largest value, so that a longer value is detected.
const MOST: usize = wardroom_manager::state::validate::SECRET_SIZE_LIMIT;
/// Words of this length with a digit may be a password or a token.
const SHORTEST_VALUE: usize = 10;
/// The value's pipe is the shell's standard output. The hook gets the pipe as descriptor 3, and no standard output.
const OPEN_3: &str = "exec \"$0\" 3>&1 >/dev/null";
const GROUP_AND_OTHERS_WRITE: u32 = 0o022;

pub struct FolderHooks {
    folder: PathBuf,
    timeout: Duration,
    sources: Sources,
    issuers: Issuers,
}

impl FolderHooks {
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, timeout: TIMEOUT, sources: Sources::default(), issuers: Issuers::default() }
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
            .map_err(|error| not_started(&error))?;
        let mut running = Running::of(child);
        let outcome = tokio::time::timeout(self.timeout, running.value()).await;
        running.explained(outcome.unwrap_or_else(|_elapsed| Err(self.late(" and was killed")))).await
    }

    async fn told(&self, hook: &str, alert: &str) -> io::Result<()> {
        let child =
            host_command(self.program(hook)?).stdin(Stdio::piped()).spawn().map_err(|error| not_started(&error))?;
        let mut running = Running::of(child);
        let outcome = tokio::time::timeout(self.timeout, running.take(format!("{alert}\n").as_bytes())).await;
        running.explained(outcome.unwrap_or_else(|_elapsed| Err(self.late(" and was killed")))).await
    }

    async fn retired(&self, hook: &str, value: OldValue<'_>) -> io::Result<()> {
        let child = host_command(self.program(hook)?)
            .env("WARDROOM_SECRET", value.secret)
            .env("WARDROOM_SECRET_VERSION", value.version.to_string())
            .stdin(Stdio::piped())
            .spawn()
            .map_err(|error| not_started(&error))?;
        let mut running = Running::of(child);
        running.written = Zeroizing::new(value.bytes.expose().to_vec());
        let outcome = tokio::time::timeout(self.timeout, running.take(value.bytes.expose())).await;
        running.explained(outcome.unwrap_or_else(|_elapsed| Err(self.late(" and was killed")))).await
    }

    async fn asked(&self, source: &Definition, place: &str, question: SourceOperation<'_>) -> io::Result<SourceReply> {
        let mut answer = SourceReply::default();
        let path = place.trim_end_matches(TRIMMED);
        match question {
            SourceOperation::Read => {
                answer = self.read(source, path).await?;
                if path != place {
                    answer.value = trimmed(&answer.value);
                }
            }
            SourceOperation::Renew => {
                answer.renew_after = self.sources.renew(source).await?;
                answer.credentials_expire_at_ms = self.sources.credentials_expire_at_ms(source).unwrap_or(0);
            }
            SourceOperation::List => answer.paths = self.sources.list(source, path).await?,
            SourceOperation::Make { current, fresh, max_age_ms } => {
                let order =
                    NewValueRequest { current: current.as_ref(), fresh, max_age: Duration::from_millis(max_age_ms) };
                let new = self.in_time(self.sources.make(source, path, &order)).await?;
                answer.value = new.value;
                answer.value_ends_at_ms = new.expires_at_ms;
            }
            SourceOperation::Withdraw(AccountStep::Disable, account) => {
                self.in_time(self.sources.disable_account(source, path, account)).await?;
            }
            SourceOperation::Withdraw(AccountStep::EndSessions, account) => {
                answer.sessions_ended = self.in_time(self.sources.end_sessions(source, path, account)).await?;
            }
            SourceOperation::TestLogin(value) => {
                answer.is_refused = !self.in_time(self.sources.can_log_in(source, path, &value)).await?;
            }
        }
        Ok(answer)
    }

    async fn read(&self, source: &Definition, path: &str) -> io::Result<SourceReply> {
        if source.kind != Kind::Exec {
            let found = self.in_time(self.sources.read(source, path)).await?;
            return Ok(SourceReply { value: found.value, remark: found.remark, ..SourceReply::default() });
        }
        let program = source.need(Key::Program).map_err(io::Error::other)?;
        if path.is_empty() {
            return self.program(program).map(|_| SourceReply::default());
        }
        Ok(SourceReply { value: self.made(program, path).await?, ..SourceReply::default() })
    }

    /// Limits the time, because a database can accept a connection and then stop responding.
    async fn in_time<T>(&self, asked: impl Future<Output = Result<T, SourceError>>) -> io::Result<T> {
        let answer = tokio::time::timeout(self.timeout, asked).await;
        Ok(answer.map_err(|_elapsed| self.late(""))??)
    }

    fn late(&self, and: &str) -> io::Error {
        let text = format!("it did not finish within {} seconds{and}", self.timeout.as_secs());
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
                "{} is not a regular file; replace it with the program itself",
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

    fn retire<'a>(&'a self, hook: &'a str, value: OldValue<'a>) -> BoxFuture<'a, io::Result<()>> {
        self.retired(hook, value).boxed()
    }

    fn makes(&self, source: &SecretBytes) -> bool {
        Definition::from_bytes(source).is_ok_and(|source| source.kind.makes())
    }

    fn accounts(&self, source: &SecretBytes, path: &str) -> Option<[String; 2]> {
        wardroom_sources::accounts(&Definition::from_bytes(source).ok()?, path.trim_end_matches(TRIMMED)).ok()
    }

    fn account_in(&self, source: &SecretBytes, path: &str, value: &SecretBytes) -> Option<String> {
        wardroom_sources::account_in(&Definition::from_bytes(source).ok()?, path.trim_end_matches(TRIMMED), value)
    }

    fn sql_for(&self, source: &SecretBytes, step: AccountStep, account: &str) -> String {
        let Ok(source) = Definition::from_bytes(source) else { return String::new() };
        match step {
            AccountStep::Disable => wardroom_sources::disable_sql(&source, account),
            AccountStep::EndSessions => wardroom_sources::end_sessions_sql(&source, account),
        }
    }

    fn check_issuer<'a>(&'a self, issuer: JobIssuer<'a>) -> BoxFuture<'a, io::Result<()>> {
        async move { Ok(wardroom_sources::job_identity::check_issuer(of_sources(issuer)).await?) }.boxed()
    }

    fn job_claims<'a>(
        &'a self,
        issuer: JobIssuer<'a>,
        audience: &'a str,
        token: &'a SecretBytes,
        now_ms: i64,
    ) -> BoxFuture<'a, io::Result<BTreeMap<String, Vec<String>>>> {
        async move { Ok(self.issuers.claims(of_sources(issuer), audience, token, now_ms).await?) }.boxed()
    }

    fn post<'a>(&'a self, alert: AlertRequest<'a>) -> BoxFuture<'a, Result<(), AlertError>> {
        post(alert).boxed()
    }

    fn tell<'a>(&'a self, hook: &'a str, body: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.told(hook, body).boxed()
    }

    fn write_backup(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        backup_file::write(path, bytes)
    }

    fn remove_backup(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn is_backup_gone(&self, path: &Path) -> bool {
        path.try_exists().is_ok_and(|exists| !exists) && path.parent().is_some_and(Path::is_dir)
    }

    fn ask<'a>(
        &'a self,
        source: SecretBytes,
        path: &'a str,
        question: SourceOperation<'a>,
    ) -> BoxFuture<'a, io::Result<SourceReply>> {
        async move { self.asked(&Definition::from_bytes(&source).map_err(io::Error::other)?, path, question).await }
            .boxed()
    }
}

fn not_started(error: &io::Error) -> io::Error {
    io::Error::other(format!("it could not be started: {error}"))
}

async fn post(alert: AlertRequest<'_>) -> Result<(), AlertError> {
    let text = |bytes| std::str::from_utf8(bytes).map_err(|_| io::Error::other("its address or key is not text"));
    let key = alert.key.map(|key| text(key.expose())).transpose()?;
    let roots = Some(alert.ca_pem).filter(|pem| !pem.is_empty());
    let webhook = Webhook::new(text(alert.address.expose())?, key, roots).map_err(io::Error::from)?;
    let sent = webhook.send(alert.id, alert.body).await;
    sent.map_err(|error| AlertError { cause: error.cause.into(), retry_after: error.retry_after })
}

fn missing(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{} cannot be used on this manager: {error}", path.display()))
}

fn trusted(path: &Path, found: &Metadata) -> io::Result<()> {
    let own = rustix::process::geteuid().as_raw();
    if found.uid() != 0 && found.uid() != own {
        return Err(io::Error::other(format!(
            "{} belongs to another user; change its owner to root, or to the user that wardroom runs as",
            path.display()
        )));
    }
    if found.mode() & GROUP_AND_OTHERS_WRITE != 0 {
        return Err(io::Error::other(format!(
            "{path} is writable by other users; run `chmod go-w {path}`",
            path = path.display()
        )));
    }
    Ok(())
}

/// A running hook and all processes that it has started. They are killed when this is dropped.
struct Running {
    child: Child,
    group: ProcessGroup,
    /// What the hook has written to descriptor 3, or the value that it was given. It is masked in errors.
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

    /// Adds the hook's own words to an error.
    async fn explained<T>(&mut self, outcome: io::Result<T>) -> io::Result<T> {
        match outcome {
            Ok(value) => Ok(value),
            Err(error) => Err(io::Error::new(error.kind(), format!("{error}{}", self.reason().await))),
        }
    }

    /// Gives the hook its input, and waits for its success.
    async fn take(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(mut input) = self.child.stdin.take() {
            // A hook need not read its input.
            let _ = input.write_all(bytes).await;
        }
        let status = self.child.wait().await?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("it failed with {status}"))) }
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
            return Err(io::Error::other(format!("it wrote more than the maximum value size of {} bytes", MOST - 1)));
        }
        let status = self.child.wait().await.map_err(lost)?;
        if !status.success() {
            return Err(io::Error::other(format!("it failed with {status}")));
        }
        if length == 0 {
            return Err(io::Error::other("it wrote nothing to file descriptor 3"));
        }
        let mut value = Vec::with_capacity(length);
        value.extend_from_slice(&written[..length]);
        Ok(SecretBytes::new(value))
    }
}

fn of_sources(issuer: JobIssuer<'_>) -> Issuer {
    Issuer { url: issuer.url.to_owned(), extra_roots: issuer.ca_pem.to_owned() }
}

#[cfg(test)]
#[path = "hooks_tests.rs"]
mod tests;
