//! Defines the `Hooks` trait, which runs programs, asks outside sources for secret values, sends alerts and stores
//! backups.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt, ready};
use wardroom_keys::SecretBytes;

/// A manager's access to the hook programs of its machine, and to outside systems.
///
/// The kind of an error tells the manager how to react:
///
/// - `NotFound`: the source does not have the value.
/// - `PermissionDenied`: the source has refused the credentials or the access.
/// - `Other`: the failure is permanent, so another attempt would fail as well.
/// - Any other kind: the source is unreachable at the moment.
///
/// An error from a hook contains only the end of the hook's standard error, with secret values masked.
pub trait Hooks: Send + Sync {
    /// Runs the named hook to generate a value for a secret, and returns its output. Dropping the future stops it.
    fn generate_with_hook<'a>(
        &'a self,
        hook: &'a str,
        secret: &'a str,
    ) -> BoxFuture<'a, Result<SecretBytes, HookFailure>>;

    /// Runs the named hook with an old value on its standard input, so that it revokes the value at its provider.
    fn retire<'a>(&'a self, _hook: &'a str, _value: OldValue<'a>) -> BoxFuture<'a, io::Result<()>> {
        ready(Err(io::Error::other("this manager has no hooks directory"))).boxed()
    }

    /// Returns whether the source generates a new value for each request, as a database does. Other sources return a
    /// value that they store.
    fn generates_values(&self, source: &SecretBytes) -> bool;

    /// If the source is a database, returns the names of the two accounts for the database role at `path`. Rotations
    /// alternate between the two, so that the old password keeps working while the new one is rolled out.
    fn accounts(&self, _source: &SecretBytes, _path: &str) -> Option<[String; 2]> {
        None
    }

    /// Returns which of the two [`Self::accounts`] the credentials in `value` belong to.
    fn account_in(&self, _source: &SecretBytes, _path: &str, _value: &SecretBytes) -> Option<String> {
        None
    }

    /// Returns the `HOST:PORT` of the database that has issued the credentials in `value`.
    fn server_in(&self, _value: &SecretBytes) -> Option<String> {
        None
    }

    /// Returns the SQL statement with which a database admin can disable `account` or end its sessions by hand,
    /// depending on `step`.
    fn sql_for(&self, _source: &SecretBytes, _step: AccountStep, _account: &str) -> String {
        String::new()
    }

    /// Sends a request about `path` to a source. `source` is the stored definition, which includes its credentials.
    fn query_source<'a>(
        &'a self,
        source: SecretBytes,
        path: &'a str,
        operation: SourceOperation<'a>,
    ) -> BoxFuture<'a, io::Result<SourceReply>>;

    /// Checks that this manager can fetch the public keys of a CI system that issues identity tokens to its jobs.
    fn check_issuer<'a>(&'a self, _issuer: JobIssuer<'a>) -> BoxFuture<'a, io::Result<()>> {
        ready(Err(io::Error::other("this manager cannot reach any issuer"))).boxed()
    }

    /// Verifies the identity token of a CI job with the keys that its issuer publishes, and returns the token's claims.
    /// Each claim has one value, unless it is a list.
    fn job_claims<'a>(
        &'a self,
        _issuer: JobIssuer<'a>,
        _audience: &'a str,
        _token: &'a SecretBytes,
        _now_ms: i64,
    ) -> BoxFuture<'a, io::Result<BTreeMap<String, Vec<String>>>> {
        ready(Err(io::Error::other("this manager cannot reach any issuer"))).boxed()
    }

    /// Posts an alert as JSON to a receiver's URL. The URL is secret, so an error may mention its host but no other
    /// part.
    fn post_alert<'a>(&'a self, _alert: AlertRequest<'a>) -> BoxFuture<'a, Result<(), AlertError>> {
        ready(Err(io::Error::other("this manager cannot reach any receiver").into())).boxed()
    }

    /// Runs the named hook with an alert as JSON on its standard input.
    fn run_alert_hook<'a>(&'a self, _hook: &'a str, _body: &'a str) -> BoxFuture<'a, io::Result<()>> {
        ready(Err(io::Error::other("this manager has no hooks directory"))).boxed()
    }

    /// Writes a new backup file, which appears under its name only once it is complete on the disk. This call blocks.
    fn write_backup(&self, _path: &Path, _bytes: &[u8]) -> io::Result<()> {
        Err(io::Error::other("this manager cannot write backups"))
    }

    /// Deletes a backup file. This call blocks.
    fn remove_backup(&self, _path: &Path) -> io::Result<()> {
        Err(io::Error::other("this manager cannot remove backups"))
    }

    /// Returns whether the backup file is known to be deleted. If its directory is missing too, that is not known,
    /// because the disk may just not be mounted.
    fn is_backup_gone(&self, _path: &Path) -> bool {
        false
    }
}

/// The failure of a hook that generates a value.
pub struct HookFailure {
    pub cause: io::Error,
    /// What the hook has written before it failed. It may be a key that works.
    pub output: SecretBytes,
}

impl From<io::Error> for HookFailure {
    fn from(cause: io::Error) -> Self {
        Self { cause, output: SecretBytes::default() }
    }
}

/// The value that a retire hook has to revoke.
#[derive(Clone, Copy)]
pub struct OldValue<'a> {
    pub secret: &'a str,
    pub version: u32,
    pub bytes: &'a SecretBytes,
}

/// One request to a receiver of alerts.
pub struct AlertRequest<'a> {
    pub address: &'a SecretBytes,
    /// The key with which the request is signed, if the receiver has one.
    pub key: Option<&'a SecretBytes>,
    /// The only CAs that are trusted for the server's certificate. If empty, the machine's CAs are trusted.
    pub ca_pem: &'a str,
    /// The id of the message. It stays the same for retries, so that the receiver can detect duplicates.
    pub id: &'a str,
    pub body: &'a str,
}

/// Why a receiver did not accept an alert.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct AlertError {
    /// The underlying error. Its kind is `InvalidData` if the receiver will never accept this request.
    pub cause: io::Error,
    /// How long the receiver has asked the sender to wait before the next request.
    pub retry_after: Option<Duration>,
}

impl From<io::Error> for AlertError {
    fn from(cause: io::Error) -> Self {
        Self { cause, retry_after: None }
    }
}

/// A CI system that signs the identity tokens of its jobs.
#[derive(Clone, Copy, Debug)]
pub struct JobIssuer<'a> {
    pub url: &'a str,
    /// CA certificates that are trusted for this issuer in addition to the machine's CAs. May be empty.
    pub ca_pem: &'a str,
}

/// A request to a source, that is, to an external secret store or a database.
pub enum SourceOperation<'a> {
    /// Reads the value at the path. With an empty path, only the source's credentials are tested.
    Read,
    /// Lists the paths below this one.
    List,
    /// Renews the source's credentials if they expire soon. The reply says when to renew them next.
    Renew,
    /// Generates a new value.
    Generate {
        /// The secret's current value.
        current: Option<SecretBytes>,
        /// Secret random bytes from which the source may derive the new value.
        entropy: &'a [u8; 20],
        /// How long the new value will be used.
        max_age_ms: u64,
    },
    /// Disables the named database account or ends its sessions. It is one of the two accounts between which rotations
    /// alternate.
    Withdraw(AccountStep, &'a str),
    /// Finds out whether the database accepts these credentials.
    TestLogin(SecretBytes),
    /// Asks the database about the role and its accounts.
    Inspect,
    /// Gives the password of a database account the lifetime of a new one, or an endless one if the age is 0.
    PostponeExpiry { account: &'a str, max_age_ms: u64 },
}

/// A step in withdrawing a database account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountStep {
    Disable,
    /// Ends the account's open sessions. This fails unless the account is already disabled.
    EndSessions,
}

/// A source's answer.
#[derive(Default)]
pub struct SourceReply {
    pub value: SecretBytes,
    pub paths: Vec<String>,
    /// Describes a problem that the source will soon have unless an operator acts. Empty if there is none.
    pub remark: String,
    /// How soon the source's credentials have to be renewed. `None` if they need no renewal.
    pub renew_after: Option<Duration>,
    /// When the source's credentials expire and can no longer be renewed, in Unix milliseconds. 0 if that is not known.
    pub credentials_expire_at_ms: i64,
    /// When the value that the source has generated expires, in Unix milliseconds.
    pub value_expires_at_ms: Option<i64>,
    /// How many sessions [`AccountStep::EndSessions`] has ended.
    pub sessions_ended: u32,
    /// Whether the database refused the credentials of [`SourceOperation::TestLogin`].
    pub is_login_refused: bool,
    pub inspection: Inspection,
}

/// A database's answer to [`SourceOperation::Inspect`].
#[derive(Default)]
pub struct Inspection {
    /// The `HOST:PORT` that was asked.
    pub server: String,
    pub enabled_accounts: Vec<String>,
    pub has_standbys: bool,
    /// Says that the role can log in by itself, and how to change that.
    pub role_login: Option<String>,
    /// Says that an account will not expire, and how to change that.
    pub expiry: Option<String>,
}

/// Hooks that refuse every request. They are for managers without access to the outside, as in a simulation.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoHooks;

impl Hooks for NoHooks {
    fn generate_with_hook<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, Result<SecretBytes, HookFailure>> {
        ready(Err(io::Error::other("this manager has no hooks directory").into())).boxed()
    }

    fn generates_values(&self, _: &SecretBytes) -> bool {
        false
    }

    fn query_source<'a>(
        &'a self,
        _: SecretBytes,
        _: &'a str,
        _: SourceOperation<'a>,
    ) -> BoxFuture<'a, io::Result<SourceReply>> {
        ready(Err(io::Error::other("this manager cannot reach any sources"))).boxed()
    }
}
