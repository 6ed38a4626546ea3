//! Reads secret values from outside stores, and creates database logins and service certificates. Vault, `OpenBao`, AWS
//! and Azure are read one value at a time, and never written to. Databases and a CA for services create new values
//! instead.
//!
//! A refusal or an empty response is an error, never an empty value, so that the caller keeps the value it has.

mod aws;
mod azure;
mod database;
mod definition;
mod error;
mod field;
mod http_client;
mod instance_role;
pub mod job_identity;
mod masking;
mod proxy;
mod request;
#[cfg(test)]
mod server_tests;
mod service_ca;
mod token_cache;
mod vault;
mod webhook;

use std::time::Duration;

use futures_util::future::BoxFuture;
use wardroom_keys::{SecretBytes, saved_text};

pub use database::{account_in, accounts, disable_sql, end_sessions_sql};
pub use definition::{Definition, DefinitionError, Key, Kind, has_login};
pub use error::SourceError;
use http_client::HttpClient;
pub use request::{NewValue, NewValueRequest};
use request::{SourceRequest, sanitize, split};
pub use service_ca::authority;
use token_cache::TokenCache;
pub use webhook::{Webhook, WebhookError};

/// The most paths that one list returns.
pub const LISTED_MAX: usize = 1_000;

/// The end of a path whose value is read without a byte order mark and without a newline at its end.
pub const TRIMMED: &str = "|trim";

/// Removes what editors add to a value: a byte order mark and one newline at the end.
pub fn trimmed(value: &SecretBytes) -> SecretBytes {
    let text = saved_text(value.expose());
    let text = text.as_ref().unwrap_or(value).expose();
    let line = text.strip_suffix(b"\n").map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    SecretBytes::new(line.unwrap_or(text).to_vec())
}

/// A client for all kinds of sources, which caches their tokens.
#[derive(Default)]
pub struct Sources {
    token_cache: TokenCache,
}

pub struct SourceValue {
    pub value: SecretBytes,
    /// A problem at the source that needs action soon, such as a token that expires. One problem on each line.
    pub remark: String,
}

impl Sources {
    fn request<'a>(&'a self, definition: &'a Definition) -> Result<SourceRequest<'a>, SourceError> {
        Ok(SourceRequest {
            definition,
            http: HttpClient::with(
                definition.get(Key::Roots),
                definition.get(Key::Certificate).filter(|_| definition.kind == Kind::Vault),
            )?
            .masking(definition.secrets()),
            token_cache: &self.token_cache,
            is_test: false,
        })
    }

    /// Reads the value at `path`, or one of its fields with `path#field`. An empty path only tests the login. For a
    /// source that creates values, only checks whether it could.
    pub fn read<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
    ) -> BoxFuture<'a, Result<SourceValue, SourceError>> {
        Box::pin(async move {
            let request = SourceRequest { is_test: path.is_empty(), ..self.request(definition)? };
            if request.is_test {
                // A cached token would not test the login.
                self.token_cache.forget(definition);
            }
            let (place, field) = split(path);
            let value = match definition.kind {
                Kind::Vault => vault::read(&request, place, field).await?,
                Kind::AwsSm | Kind::AwsSsm => aws::read(&request, place, field).await?,
                Kind::AzureKv => azure::read(&request, place, field).await?,
                Kind::Postgres | Kind::Mariadb => {
                    let remark = database::check(&request, path).await?.join("\n");
                    return Ok(SourceValue { value: SecretBytes::default(), remark });
                }
                Kind::Certificate => service_ca::check(path)?,
                Kind::Exec => return Err("a program cannot be called over the network".into()),
            };
            if value.is_empty() && !path.is_empty() && !definition.kind.makes() {
                return Err(SourceError::missing(format!("the value of {} is empty", sanitize(path))));
            }
            let remark = self.token_cache.end(definition).map(vault::expiry_warning).unwrap_or_default();
            Ok(SourceValue { value, remark })
        })
    }

    /// Renews the source's token if it expires soon. Returns after which time it has to be renewed again, because it
    /// may expire before the next value is read.
    pub fn renew<'a>(&'a self, definition: &'a Definition) -> BoxFuture<'a, Result<Option<Duration>, SourceError>> {
        Box::pin(async move {
            match definition.kind {
                Kind::Vault => vault::renew(&self.request(definition)?).await,
                // Other sources issue a new token for each login.
                _ => Ok(None),
            }
        })
    }

    /// When the source's login ends, in Unix milliseconds, if its last use has shown that it does.
    pub fn credentials_expire_at_ms(&self, definition: &Definition) -> Option<i64> {
        self.token_cache.end(definition).map(jiff::Timestamp::as_millisecond)
    }

    /// The paths below a prefix, at most [`LISTED_MAX`].
    pub fn list<'a>(
        &'a self,
        definition: &'a Definition,
        prefix: &'a str,
    ) -> BoxFuture<'a, Result<Vec<String>, SourceError>> {
        Box::pin(async move {
            let request = self.request(definition)?;
            match definition.kind {
                Kind::Vault => vault::list(&request, prefix).await,
                Kind::AwsSm | Kind::AwsSsm => aws::list(&request, prefix).await,
                Kind::AzureKv => azure::list(&request, prefix).await,
                _ => Err("this kind of source cannot list its values".into()),
            }
        })
    }

    /// Creates a new value, which is valid at once. The previous one stays valid: a certificate until it expires, a
    /// login until [`Sources::disable_account`].
    pub fn make<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        order: &'a NewValueRequest<'a>,
    ) -> BoxFuture<'a, Result<NewValue, SourceError>> {
        Box::pin(async move {
            let request = self.request(definition)?;
            match definition.kind {
                Kind::Postgres | Kind::Mariadb => database::make(&request, path, order).await,
                Kind::Certificate => {
                    Ok(NewValue { value: service_ca::issue(definition, path, order.max_age)?, expires_at_ms: None })
                }
                _ => Err("this kind of source cannot create values".into()),
            }
        })
    }

    /// Makes the database refuse new logins of one of the path's [`accounts`], and removes its password. Open sessions
    /// continue. Succeeds without a change if the account does not exist, or if wardroom has not created it.
    pub fn disable_account<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        account: &'a str,
    ) -> BoxFuture<'a, Result<(), SourceError>> {
        Box::pin(async move { database::disable(&self.request(definition)?, path, account).await })
    }

    /// Ends the sessions of a disabled account, waits until they are gone, and returns their number. Fails if the
    /// account can log in, or if a session may be left.
    pub fn end_sessions<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        account: &'a str,
    ) -> BoxFuture<'a, Result<u32, SourceError>> {
        Box::pin(async move { database::end_sessions(&self.request(definition)?, path, account).await })
    }

    /// Whether the database accepts the credentials in a value. Fails if the database does not tell.
    pub fn can_log_in<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        value: &'a SecretBytes,
    ) -> BoxFuture<'a, Result<bool, SourceError>> {
        Box::pin(async move { database::can_log_in(&self.request(definition)?, path, value).await })
    }
}
