//! Defines the `Hooks` trait, which runs programs, asks outside sources for secret values, sends alerts and stores
//! backups.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt, ready};
use wardroom_keys::SecretBytes;

/// Access to the hook programs of this machine, and to outside sources.
///
/// An error is `NotFound` if a source lacks the value, `PermissionDenied` if it refuses the login or the access, and
/// `Other` if another attempt would fail as well. Any other kind means that the source does not answer now. Of a hook's
/// output an error contains only the end of its standard error, masked.
pub trait Hooks: Send + Sync {
    /// Runs the named hook for a secret and returns its output. Dropping the future ends the hook.
    fn run<'a>(&'a self, hook: &'a str, secret: &'a str) -> BoxFuture<'a, io::Result<SecretBytes>>;

    /// Runs the named hook with a value of a secret on its standard input, to revoke that value at its provider.
    fn retire<'a>(&'a self, _hook: &'a str, _value: OldValue<'a>) -> BoxFuture<'a, io::Result<()>> {
        ready(Err(io::Error::other("this manager has no hooks directory"))).boxed()
    }

    /// Whether the source generates a new value for each request, as a database does. Other sources store one value.
    fn makes(&self, source: &SecretBytes) -> bool;

    /// The two accounts of the role at this path, if the source is a database.
    fn accounts(&self, _source: &SecretBytes, _path: &str) -> Option<[String; 2]> {
        None
    }

    /// Which of the [`Self::accounts`] a value logs in to.
    fn account_in(&self, _source: &SecretBytes, _path: &str, _value: &SecretBytes) -> Option<String> {
        None
    }

    /// The statement with which an admin can do a step by hand.
    fn sql_for(&self, _source: &SecretBytes, _step: AccountStep, _account: &str) -> String {
        String::new()
    }

    /// Sends a request about a path to the source with this definition.
    fn ask<'a>(
        &'a self,
        source: SecretBytes,
        path: &'a str,
        operation: SourceOperation<'a>,
    ) -> BoxFuture<'a, io::Result<SourceReply>>;

    /// Checks that the keys of this issuer of identity tokens can be read.
    fn check_issuer<'a>(&'a self, _issuer: JobIssuer<'a>) -> BoxFuture<'a, io::Result<()>> {
        ready(Err(io::Error::other("this manager cannot reach any issuer"))).boxed()
    }

    /// Checks the identity token of a CI job with the keys that its issuer publishes, and returns its claims. A claim
    /// that is a list has several values.
    fn job_claims<'a>(
        &'a self,
        _issuer: JobIssuer<'a>,
        _audience: &'a str,
        _token: &'a SecretBytes,
        _now_ms: i64,
    ) -> BoxFuture<'a, io::Result<BTreeMap<String, Vec<String>>>> {
        ready(Err(io::Error::other("this manager cannot reach any issuer"))).boxed()
    }

    /// Sends an alert as JSON. An error never contains more of the address than its host.
    fn post<'a>(&'a self, _alert: AlertRequest<'a>) -> BoxFuture<'a, Result<(), AlertError>> {
        ready(Err(io::Error::other("this manager cannot reach any receiver").into())).boxed()
    }

    /// Runs the named hook with an alert as JSON on its standard input.
    fn tell<'a>(&'a self, _hook: &'a str, _body: &'a str) -> BoxFuture<'a, io::Result<()>> {
        ready(Err(io::Error::other("this manager has no hooks directory"))).boxed()
    }

    /// Writes a new file. It has its name only once it is whole on the disk. Blocks, as the next method does.
    fn write_backup(&self, _path: &Path, _bytes: &[u8]) -> io::Result<()> {
        Err(io::Error::other("this manager cannot write backups"))
    }

    fn remove_backup(&self, _path: &Path) -> io::Result<()> {
        Err(io::Error::other("this manager cannot remove backups"))
    }

    /// Whether the file is known to be deleted. A missing directory may be a disk that is not mounted.
    fn is_backup_gone(&self, _path: &Path) -> bool {
        false
    }
}

/// What a retire hook gets.
#[derive(Clone, Copy)]
pub struct OldValue<'a> {
    pub secret: &'a str,
    pub version: u32,
    pub bytes: &'a SecretBytes,
}

/// One request to a receiver of alerts.
pub struct AlertRequest<'a> {
    pub address: &'a SecretBytes,
    /// Signs the request.
    pub key: Option<&'a SecretBytes>,
    /// The only CAs that may issue the server's certificate. If empty, those of the machine may.
    pub ca_pem: &'a str,
    /// The same when a message is sent again.
    pub id: &'a str,
    pub body: &'a str,
}

/// Why a receiver did not accept an alert.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct AlertError {
    /// Its kind is `InvalidData` if the receiver will never accept this request.
    pub cause: io::Error,
    /// How long the receiver wants no request.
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
    /// Certificates that are trusted for it besides those of the machine. May be empty.
    pub ca_pem: &'a str,
}

/// A request to a source.
pub enum SourceOperation<'a> {
    /// Reads the value at the path. With an empty path, only the login is tested.
    Read,
    /// Lists the paths below this one.
    List,
    /// Renews the login if it expires soon, and tells when to do so again.
    Renew,
    /// Generates a new value.
    Make {
        /// The secret's current value.
        current: Option<SecretBytes>,
        /// Secret random bytes for this request.
        fresh: &'a [u8; 20],
        /// How long the new value will be used.
        max_age_ms: u64,
    },
    /// Withdraws one of the role's two database accounts.
    Withdraw(AccountStep, &'a str),
    /// Finds out whether the database accepts these credentials.
    TestLogin(SecretBytes),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountStep {
    Disable,
    /// Fails unless the account is disabled.
    EndSessions,
}

/// A source's answer.
#[derive(Default)]
pub struct SourceReply {
    pub value: SecretBytes,
    pub paths: Vec<String>,
    /// A problem that the source will soon have unless an operator acts.
    pub remark: String,
    /// After which time the login has to be renewed. `None` if it need not be.
    pub renew_after: Option<Duration>,
    /// When a login ends that cannot be renewed for ever, in Unix milliseconds. 0 if that is not known.
    pub credentials_expire_at_ms: i64,
    /// From when on the source refuses the value that it has created, in Unix milliseconds.
    pub value_ends_at_ms: Option<i64>,
    pub sessions_ended: u32,
    /// Whether the credentials of [`SourceOperation::TestLogin`] were refused.
    pub is_refused: bool,
}

/// Refuses every request, for managers without hooks, as in a simulation.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoHooks;

impl Hooks for NoHooks {
    fn run<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<SecretBytes>> {
        ready(Err(io::Error::other("this manager has no hooks directory"))).boxed()
    }

    fn makes(&self, _: &SecretBytes) -> bool {
        false
    }

    fn ask<'a>(&'a self, _: SecretBytes, _: &'a str, _: SourceOperation<'a>) -> BoxFuture<'a, io::Result<SourceReply>> {
        ready(Err(io::Error::other("this manager cannot reach any sources"))).boxed()
    }
}
