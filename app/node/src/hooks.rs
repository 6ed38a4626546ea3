//! Does a manager's external I/O: runs hooks, calls sources, posts alerts and writes backups.
//!
//! A *hook* is a program that an administrator has installed. A *source* is an external system, such as a secret store
//! or a database.
//!
//! A hook that generates a value writes it to file descriptor 3, and its standard output is discarded. An alert hook
//! gets the alert as JSON on its standard input, and a retire hook gets the old value there. A value is never passed as
//! an argument. If a hook fails, the error contains the end of its standard error, with possible values masked.
//!
//! A hook runs with the rights of this process. Therefore the hooks directory and the program must belong to root or to
//! the user of this process, and no other user may write to them.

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
use wardroom_agent::output::{excerpt, read_ends};
use wardroom_keys::SecretBytes;
use wardroom_manager::{
    AccountStep, AlertError, AlertRequest, HookFailure, Hooks, Inspection, JobIssuer, OldValue, SourceOperation,
    SourceReply,
};
use wardroom_sources::job_identity::{Issuer, Issuers};
use wardroom_sources::{
    Definition, Key, Kind, NewValueRequest, SourceError, Sources, TRIM_SUFFIX, Webhook, trim_value,
};
use zeroize::Zeroizing;

use crate::files::backup_file;

/// The name of the hooks directory inside the directory of a daemon or demo.
pub const HOOKS_DIR: &str = "hooks";
/// The time limit for running a hook program, or for one call to an external secret store or database.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The size of the buffer for a hook's value. It has one byte more than the largest valid value, so a full buffer means
/// that the value is too long.
const VALUE_BUFFER_BYTES: usize = wardroom_manager::state::validate::SECRET_SIZE_LIMIT;
/// A word in a hook's standard error is masked if it contains a digit and has at least this many bytes, because it may
/// be a password or a token.
const MIN_MASKED_WORD_BYTES: usize = 10;
/// A shell script that runs the hook program `$0` with the right file descriptors.
///
/// The shell's stdout is the pipe from which we read the generated secret. The script hands it to the hook as
/// descriptor 3, and sends the hook's own stdout to `/dev/null`.
const EXEC_WITH_VALUE_FD: &str = "exec \"$0\" 3>&1 >/dev/null";
const GROUP_AND_OTHERS_WRITE: u32 = 0o022;

/// The real implementation of [`Hooks`]. It looks up hook programs by name in one directory.
pub struct DirectoryHooks {
    dir: PathBuf,
    timeout: Duration,
    sources: Sources,
    issuers: Issuers,
}

impl DirectoryHooks {
    pub fn new(dir: PathBuf) -> Self {
        Self { dir, timeout: TIMEOUT, sources: Sources::default(), issuers: Issuers::default() }
    }

    /// Runs a hook that generates a value for the secret named `secret`, and returns that value.
    async fn run_value_hook(&self, hook: &str, secret: &str) -> Result<SecretBytes, HookFailure> {
        let program = self.trusted_program(hook)?;
        // The shell connects the hook's file descriptor 3, to which it writes the value, to our pipe.
        let child = host_command("/bin/sh")
            .args(["-c", EXEC_WITH_VALUE_FD])
            .arg(&program)
            .env("WARDROOM_SECRET", secret)
            .env("WARDROOM_VALUE_FD", "3")
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| spawn_error(&error))?;

        let mut process = HookProcess::new(child);
        let result = self.with_hook_timeout(process.read_value()).await;
        process.add_stderr_to_error(result).await.map_err(|cause| {
            // The buffer is padded with zeros.
            let length = process.value.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            HookFailure { cause, output: SecretBytes::new(process.value[..length].to_vec()) }
        })
    }

    /// Runs a hook with `alert` as one line on its standard input.
    async fn send_alert_to_hook(&self, hook: &str, alert: &str) -> io::Result<()> {
        let program = self.trusted_program(hook)?;
        let child = host_command(program).stdin(Stdio::piped()).spawn().map_err(|error| spawn_error(&error))?;

        let mut process = HookProcess::new(child);
        let result = self.with_hook_timeout(process.write_input_and_wait(format!("{alert}\n").as_bytes())).await;
        process.add_stderr_to_error(result).await
    }

    /// Runs a retire hook, which revokes an old version of a secret at another system, for example by deleting an API
    /// key. The hook gets the old value on its standard input.
    async fn run_retire_hook(&self, hook: &str, value: OldValue<'_>) -> io::Result<()> {
        let program = self.trusted_program(hook)?;
        let child = host_command(program)
            .env("WARDROOM_SECRET", value.secret)
            .env("WARDROOM_SECRET_VERSION", value.version.to_string())
            .stdin(Stdio::piped())
            .spawn()
            .map_err(|error| spawn_error(&error))?;

        let mut process = HookProcess::new(child);
        // Remember the value, so that it is masked if the hook prints it in an error.
        process.value = Zeroizing::new(value.bytes.expose().to_vec());
        let result = self.with_hook_timeout(process.write_input_and_wait(value.bytes.expose())).await;
        process.add_stderr_to_error(result).await
    }

    /// Performs one operation, such as a read, at an external secret store or database. The fields of the reply that do
    /// not apply to this operation keep their defaults.
    ///
    /// `full_path` is the value's path in that system. If it ends with [`TRIM_SUFFIX`], a read removes a byte order
    /// mark and a final newline from the value, and converts UTF-16 to UTF-8.
    async fn run_source_operation(
        &self,
        source: &Definition,
        full_path: &str,
        operation: SourceOperation<'_>,
    ) -> io::Result<SourceReply> {
        let path = full_path.trim_end_matches(TRIM_SUFFIX);
        let should_trim = path != full_path;

        let mut reply = SourceReply::default();
        match operation {
            SourceOperation::Read => {
                reply = self.read_from_source(source, path).await?;
                if should_trim {
                    reply.value = trim_value(&reply.value);
                }
            }
            SourceOperation::Renew => {
                reply.renew_after = self.sources.renew(source).await?;
                reply.credentials_expire_at_ms = self.sources.credentials_expire_at_ms(source).unwrap_or(0);
            }
            SourceOperation::List => reply.paths = self.sources.list(source, path).await?,
            SourceOperation::Generate { current, entropy, max_age_ms } => {
                let max_age = Duration::from_millis(max_age_ms);
                let request = NewValueRequest { current: current.as_ref(), random_bytes: entropy, max_age };
                let new_value = self.with_source_timeout(self.sources.create_value(source, path, &request)).await?;
                reply.value = new_value.value;
                reply.value_expires_at_ms = new_value.expires_at_ms;
            }
            SourceOperation::Withdraw(AccountStep::Disable, account) => {
                self.with_source_timeout(self.sources.disable_account(source, path, account)).await?;
            }
            SourceOperation::Withdraw(AccountStep::EndSessions, account) => {
                reply.sessions_ended =
                    self.with_source_timeout(self.sources.end_sessions(source, path, account)).await?;
            }
            SourceOperation::TestLogin(value) => {
                let can_log_in = self.with_source_timeout(self.sources.can_log_in(source, path, &value)).await?;
                reply.is_login_refused = !can_log_in;
            }
            SourceOperation::Inspect => {
                let wardroom_sources::Inspection { server, enabled_accounts, has_standbys, role_login, expiry } =
                    self.with_source_timeout(self.sources.inspect(source, path)).await?;
                reply.inspection = Inspection { server, enabled_accounts, has_standbys, role_login, expiry };
            }
            SourceOperation::PostponeExpiry { account, max_age_ms } => {
                let request = self.sources.postpone_expiry(source, path, account, Duration::from_millis(max_age_ms));
                reply.value_expires_at_ms = self.with_source_timeout(request).await?;
            }
        }
        Ok(reply)
    }

    /// Reads the value at `path`. A source of the kind `exec` is read by running its program as a hook.
    async fn read_from_source(&self, source: &Definition, path: &str) -> io::Result<SourceReply> {
        if source.kind != Kind::Exec {
            let response = self.with_source_timeout(self.sources.read(source, path)).await?;
            return Ok(SourceReply { value: response.value, remark: response.warnings, ..SourceReply::default() });
        }

        let hook = source.require(Key::Program).map_err(io::Error::other)?;
        if path.is_empty() {
            // An empty path only tests the source, so the program is checked but not run.
            self.trusted_program(hook)?;
            return Ok(SourceReply::default());
        }
        let value = self.run_value_hook(hook, path).await.map_err(|failure| failure.cause)?;
        Ok(SourceReply { value, ..SourceReply::default() })
    }

    /// Limits how long to wait for a hook. After a timeout, the caller must kill the hook.
    async fn with_hook_timeout<T>(&self, hook_result: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        match tokio::time::timeout(self.timeout, hook_result).await {
            Ok(result) => result,
            Err(_elapsed) => Err(self.timeout_error(" and was killed")),
        }
    }

    /// Limits how long a call to an external secret store or database may take, because it can connect and then hang.
    async fn with_source_timeout<T>(&self, call: impl Future<Output = Result<T, SourceError>>) -> io::Result<T> {
        match tokio::time::timeout(self.timeout, call).await {
            Ok(result) => Ok(result?),
            Err(_elapsed) => Err(self.timeout_error("")),
        }
    }

    fn timeout_error(&self, suffix: &str) -> io::Error {
        let text = format!("it did not finish within {} seconds{suffix}", self.timeout.as_secs());
        io::Error::new(io::ErrorKind::TimedOut, text)
    }

    /// Returns the path of a hook's program. Fails if anyone but root or the user of this process could have changed
    /// the program.
    fn trusted_program(&self, hook: &str) -> io::Result<PathBuf> {
        let is_file_name = !hook.is_empty() && !hook.contains('/') && hook != "." && hook != "..";
        if !is_file_name {
            return Err(io::Error::other("its name is not a valid file name"));
        }

        let dir_metadata = fs::metadata(&self.dir).map_err(|error| unusable_path_error(&self.dir, &error))?;
        check_owner_and_mode(&self.dir, &dir_metadata)?;

        let program = self.dir.join(hook);
        // A symbolic link is refused, because the owner of its target could change the program.
        let metadata = fs::symlink_metadata(&program).map_err(|error| unusable_path_error(&program, &error))?;
        if !metadata.is_file() {
            return Err(io::Error::other(format!(
                "{} is not a regular file; replace it with the program itself",
                program.display()
            )));
        }
        check_owner_and_mode(&program, &metadata)?;
        // The kernel would look for an interpreter whose name ends with the CR, and only say "not found".
        let mut start = [0; 128];
        let _ = fs::File::open(&program).and_then(|mut file| io::Read::read(&mut file, &mut start));
        if start.starts_with(b"#!")
            && start.split(|byte| *byte == b'\n').next().is_some_and(|line| line.ends_with(b"\r"))
        {
            return Err(io::Error::other(format!("{} has Windows line endings; save it with LF", program.display())));
        }
        Ok(program)
    }
}

impl Hooks for DirectoryHooks {
    fn generate_with_hook<'a>(
        &'a self,
        hook: &'a str,
        secret: &'a str,
    ) -> BoxFuture<'a, Result<SecretBytes, HookFailure>> {
        self.run_value_hook(hook, secret).boxed()
    }

    fn retire<'a>(&'a self, hook: &'a str, value: OldValue<'a>) -> BoxFuture<'a, io::Result<()>> {
        self.run_retire_hook(hook, value).boxed()
    }

    fn generates_values(&self, source: &SecretBytes) -> bool {
        Definition::from_bytes(source).is_ok_and(|source| source.kind.creates_values())
    }

    fn accounts(&self, source: &SecretBytes, path: &str) -> Option<[String; 2]> {
        let source = Definition::from_bytes(source).ok()?;
        wardroom_sources::account_names(&source, path.trim_end_matches(TRIM_SUFFIX)).ok()
    }

    fn account_in(&self, source: &SecretBytes, path: &str, value: &SecretBytes) -> Option<String> {
        let source = Definition::from_bytes(source).ok()?;
        wardroom_sources::account_in(&source, path.trim_end_matches(TRIM_SUFFIX), value)
    }

    fn server_in(&self, value: &SecretBytes) -> Option<String> {
        wardroom_sources::server_in(value)
    }

    /// Returns the SQL that performs `step`, such as disabling, on a database account. `source` is the serialized
    /// definition of the database. Returns an empty text if that cannot be parsed.
    fn sql_for(&self, source: &SecretBytes, step: AccountStep, account: &str) -> String {
        let Ok(source) = Definition::from_bytes(source) else { return String::new() };
        match step {
            AccountStep::Disable => wardroom_sources::disable_sql(&source, account),
            AccountStep::EndSessions => wardroom_sources::end_sessions_sql(&source, account),
        }
    }

    fn check_issuer<'a>(&'a self, issuer: JobIssuer<'a>) -> BoxFuture<'a, io::Result<()>> {
        async move { Ok(wardroom_sources::job_identity::check_issuer(to_sources_issuer(issuer)).await?) }.boxed()
    }

    /// Verifies the identity token of a CI job, and returns its claims, such as the repository for which the job runs.
    fn job_claims<'a>(
        &'a self,
        issuer: JobIssuer<'a>,
        audience: &'a str,
        token: &'a SecretBytes,
        now_ms: i64,
    ) -> BoxFuture<'a, io::Result<BTreeMap<String, Vec<String>>>> {
        async move { Ok(self.issuers.verify_token(to_sources_issuer(issuer), audience, token, now_ms).await?) }.boxed()
    }

    fn post_alert<'a>(&'a self, alert: AlertRequest<'a>) -> BoxFuture<'a, Result<(), AlertError>> {
        post_webhook(alert).boxed()
    }

    fn run_alert_hook<'a>(&'a self, hook: &'a str, body: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.send_alert_to_hook(hook, body).boxed()
    }

    fn write_backup(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        backup_file::write(path, bytes)
    }

    fn remove_backup(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn is_backup_gone(&self, path: &Path) -> bool {
        let is_file_missing = matches!(path.try_exists(), Ok(false));
        // If the whole directory is missing, the file may still exist on a network share that is not mounted.
        is_file_missing && path.parent().is_some_and(Path::is_dir)
    }

    fn query_source<'a>(
        &'a self,
        source: SecretBytes,
        path: &'a str,
        operation: SourceOperation<'a>,
    ) -> BoxFuture<'a, io::Result<SourceReply>> {
        Box::pin(async move {
            let definition = Definition::from_bytes(&source).map_err(io::Error::other)?;
            self.run_source_operation(&definition, path, operation).await
        })
    }
}

async fn post_webhook(alert: AlertRequest<'_>) -> Result<(), AlertError> {
    let key = alert.key.map(|key| webhook_setting_as_text(key.expose())).transpose()?;
    let address = webhook_setting_as_text(alert.address.expose())?;
    let extra_roots = (!alert.ca_pem.is_empty()).then_some(alert.ca_pem);
    let webhook = Webhook::new(address, key, extra_roots).map_err(io::Error::from)?;

    let result = webhook.send(alert.id, alert.body).await;
    result.map_err(|error| AlertError { cause: error.cause.into(), retry_after: error.retry_after })
}

fn webhook_setting_as_text(bytes: &[u8]) -> io::Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| io::Error::other("its address or key is not text"))
}

fn spawn_error(error: &io::Error) -> io::Error {
    io::Error::other(format!("it could not be started: {error}"))
}

fn unusable_path_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{} cannot be used on this manager: {error}", path.display()))
}

/// Fails unless the file belongs to root or to the user of this process, and only its owner can write to it.
fn check_owner_and_mode(path: &Path, metadata: &Metadata) -> io::Result<()> {
    let own_uid = rustix::process::geteuid().as_raw();
    if metadata.uid() != 0 && metadata.uid() != own_uid {
        return Err(io::Error::other(format!(
            "{} belongs to another user; change its owner to root, or to the user that wardroom runs as",
            path.display()
        )));
    }
    if metadata.mode() & GROUP_AND_OTHERS_WRITE != 0 {
        return Err(io::Error::other(format!(
            "{path} is writable by other users; run `chmod go-w {path}`",
            path = path.display()
        )));
    }
    Ok(())
}

/// A running hook and all processes that it has started. They are killed when this is dropped.
struct HookProcess {
    child: Child,
    group: ProcessGroup,
    /// The secret value that the hook program has generated, or that it was given. It is masked in errors.
    value: Zeroizing<Vec<u8>>,
    /// The task that collects the end of the hook's standard error.
    stderr_reader: JoinHandle<SecretBytes>,
}

impl Drop for HookProcess {
    fn drop(&mut self) {
        self.stderr_reader.abort();
    }
}

impl HookProcess {
    fn new(mut child: Child) -> Self {
        let stderr_reader = tokio::spawn(read_ends(child.stderr.take()));
        Self { group: ProcessGroup::led_by(&child), child, value: Zeroizing::default(), stderr_reader }
    }

    /// If `result` is an error, kills the hook and appends the end of its standard error to the message.
    async fn add_stderr_to_error<T>(&mut self, result: io::Result<T>) -> io::Result<T> {
        let error = match result {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        self.group.kill();
        let stderr = self.masked_stderr().await;
        let text = if stderr.is_empty() { error.to_string() } else { format!("{error}: {stderr}") };
        Err(io::Error::new(error.kind(), text))
    }

    /// Writes `input` to the hook's standard input, and waits until the hook exits. Fails unless it exits with 0.
    async fn write_input_and_wait(&mut self, input: &[u8]) -> io::Result<()> {
        if let Some(mut stdin) = self.child.stdin.take() {
            // An error is ignored, because a hook does not have to read its input.
            let _ = stdin.write_all(input).await;
        }
        let status = self.child.wait().await?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("it failed with {status}"))) }
    }

    /// Returns the end of the hook's standard error as one line. Anything that may be a secret value is masked.
    async fn masked_stderr(&mut self) -> String {
        // The wait is limited, because a process that has left the process group can keep the pipe open.
        let stderr = match tokio::time::timeout(Duration::from_secs(1), &mut self.stderr_reader).await {
            Ok(Ok(stderr)) => stderr,
            _ => SecretBytes::default(),
        };

        // A hook may print its new secret to stderr and then fail before it gives us the value. We do not know that
        // value, so mask every word that looks like a secret.
        let suspect_words = stderr.expose().split(|byte| !is_word_byte(*byte)).filter(|word| looks_like_secret(word));
        // If the hook generates a value, `self.value` is a buffer padded with zeros. Splitting at the zeros drops them.
        let value_parts = self.value.split(|byte| *byte == 0).filter(|part| !part.is_empty());
        let values_to_mask = suspect_words.chain(value_parts).map(|value| SecretBytes::new(value.to_vec()));
        excerpt(stderr.expose(), values_to_mask)
    }

    /// Reads the value that the hook writes to file descriptor 3, and waits until the hook exits. Fails if the value is
    /// empty or too long, or if the hook fails.
    ///
    /// The value is read into `self.value`, so that it can be masked in an error. That buffer is allocated once and
    /// wiped on drop, so that no copy of the value stays in memory.
    async fn read_value(&mut self) -> io::Result<SecretBytes> {
        // `EXEC_WITH_VALUE_FD` has connected the hook's descriptor 3 to the child's standard output.
        let Some(mut pipe) = self.child.stdout.take() else {
            return Err(io::Error::other("its value could not be read"));
        };
        self.value = Zeroizing::new(vec![0; VALUE_BUFFER_BYTES]);
        let buffer = &mut self.value;
        let mut length = 0;
        while length < VALUE_BUFFER_BYTES {
            match pipe.read(&mut buffer[length..]).await.map_err(|error| value_read_error(&error))? {
                0 => break,
                count => length += count,
            }
        }
        if length >= VALUE_BUFFER_BYTES {
            let max_bytes = VALUE_BUFFER_BYTES - 1;
            return Err(io::Error::other(format!("it wrote more than the maximum value size of {max_bytes} bytes")));
        }

        let status = self.child.wait().await.map_err(|error| value_read_error(&error))?;
        if !status.success() {
            return Err(io::Error::other(format!("it failed with {status}")));
        }
        if length == 0 {
            let problem = "it wrote nothing to file descriptor 3 (>&3); if it has created a key, revoke that yourself";
            return Err(io::Error::other(problem));
        }

        let mut value = Vec::with_capacity(length);
        value.extend_from_slice(&buffer[..length]);
        Ok(SecretBytes::new(value))
    }
}

fn value_read_error(error: &io::Error) -> io::Error {
    io::Error::other(format!("its value could not be read: {error}"))
}

/// Whether a byte can be part of a typical password or token: a letter, a digit, or a symbol that Base64 uses.
fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/_-=".contains(&byte)
}

fn looks_like_secret(word: &[u8]) -> bool {
    word.len() >= MIN_MASKED_WORD_BYTES && word.iter().any(u8::is_ascii_digit)
}

/// Converts the URL and CA of a CI system that signs its jobs' tokens to the type that `wardroom_sources` expects.
fn to_sources_issuer(issuer: JobIssuer<'_>) -> Issuer {
    Issuer { url: issuer.url.to_owned(), extra_roots: issuer.ca_pem.to_owned() }
}

#[cfg(test)]
#[path = "hooks_tests.rs"]
mod tests;
