//! Reads secret values from external stores, and creates database credentials and service certificates. Vault, OpenBao,
//! AWS and Azure are read one value at a time, and are never written to. Databases and a CA for services create new
//! values instead.
//!
//! A refused request or an empty response is always an error and never an empty value, so that the caller keeps the
//! value that it already has.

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
use wardroom_keys::{SecretBytes, normalize_to_utf8};

pub use database::inspection::Inspection;
pub use database::{account_in, account_names, disable_sql, end_sessions_sql, issues_verify_full, server_in};
pub use definition::{Definition, DefinitionError, Key, Kind, SslMode, has_credentials};
pub use error::SourceError;
use http_client::HttpClient;
pub use request::{NewValue, NewValueRequest};
use request::{SourceRequest, sanitize, split_field};
pub use service_ca::create_service_ca;
use token_cache::TokenCache;
pub use webhook::{Webhook, WebhookError};

/// The limit for listing the paths in an external store. Listing stops after the page or directory that takes it past
/// this number, so the result can be somewhat longer.
pub const LISTED_MAX: usize = 1_000;

/// A suffix that an operator can add to a value's path in a source, as in `app/db|trim`. It asks for the value without
/// a byte order mark and without a final newline.
pub const TRIM_SUFFIX: &str = "|trim";

/// Removes what editors add to a value: a byte order mark and one newline at the end. UTF-16 is converted to UTF-8.
pub fn trim_value(value: &SecretBytes) -> SecretBytes {
    let converted_if_needed = normalize_to_utf8(value.expose());
    let mut text = converted_if_needed.as_ref().unwrap_or(value).expose();
    // OpenSSH cannot load its keys without the final newline.
    if let Some(line) = text.strip_suffix(b"\n").filter(|line| !line.ends_with(b"OPENSSH PRIVATE KEY-----")) {
        text = line.strip_suffix(b"\r").unwrap_or(line);
    }
    SecretBytes::new(text.to_vec())
}

/// A client for all kinds of sources. It caches their tokens.
#[derive(Default)]
pub struct Sources {
    token_cache: TokenCache,
}

/// The result of reading from a source.
pub struct SourceValue {
    pub value: SecretBytes,
    /// Problems at the source that need action soon, such as a token that is about to expire, one on each line.
    pub warnings: String,
}

impl Sources {
    /// Prepares a request to a source, with an HTTP client that trusts the source's CAs and masks its credentials.
    fn request<'a>(&'a self, definition: &'a Definition) -> Result<SourceRequest<'a>, SourceError> {
        // `Key::Certificate` is a TLS client certificate only for Vault. In a source that issues certificates, the same
        // setting holds the CA's certificate and key, which must not be used for connections.
        let client_certificate = if definition.kind == Kind::Vault { definition.get(Key::Certificate) } else { None };
        let http = HttpClient::new(definition.get(Key::Roots), client_certificate)?;
        let http = http.with_masked_secrets(definition.secrets());
        Ok(SourceRequest { definition, http, token_cache: &self.token_cache, is_credentials_test: false })
    }

    /// Reads the value at `path`, or one of its fields with `path#field`. An empty path only tests the credentials.
    ///
    /// Databases and CAs have no values to read, because they create them. For those, this only checks that a value
    /// could be created, and returns an empty value.
    pub fn read<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
    ) -> BoxFuture<'a, Result<SourceValue, SourceError>> {
        Box::pin(async move {
            let request = SourceRequest { is_credentials_test: path.is_empty(), ..self.request(definition)? };
            if request.is_credentials_test {
                // Drop any cached token. Otherwise the test would use that token, and never try the credentials.
                self.token_cache.remove(definition);
            }

            let (value_path, field) = split_field(path);
            let value = match definition.kind {
                Kind::Vault => vault::read(&request, value_path, field).await?,
                Kind::AwsSm | Kind::AwsSsm => aws::read(&request, value_path, field).await?,
                Kind::AzureKv => azure::read(&request, value_path, field).await?,
                Kind::Postgres | Kind::Mariadb => {
                    let warnings = database::check(&request, path).await?;
                    return Ok(SourceValue { value: SecretBytes::default(), warnings: warnings.join("\n") });
                }
                Kind::Certificate => {
                    service_ca::check_path(path)?;
                    SecretBytes::default()
                }
                Kind::Exec => return Err("a program cannot be called over the network".into()),
            };
            let expects_value = !request.is_credentials_test && !definition.kind.creates_values();
            if expects_value && value.is_empty() {
                return Err(SourceError::missing(format!("the value of {} is empty", sanitize(path))));
            }

            let warning = self.token_cache.expires_at(definition).map(vault::expiry_warning);
            Ok(SourceValue { value, warnings: warning.unwrap_or_default() })
        })
    }

    /// Renews the source's token if that is due, because the token may otherwise expire before the next value is read.
    /// Returns the time until the next renewal, or `None` if the source needs none.
    pub fn renew<'a>(&'a self, definition: &'a Definition) -> BoxFuture<'a, Result<Option<Duration>, SourceError>> {
        Box::pin(async move {
            match definition.kind {
                Kind::Vault => vault::renew(&self.request(definition)?).await,
                // Other sources need no renewal, because wardroom can log in to them again at any time.
                _ => Ok(None),
            }
        })
    }

    /// Returns when the source's credentials expire, in Unix milliseconds.
    ///
    /// This is known only for a Vault token that, when it was last used, turned out not to be renewable indefinitely.
    /// In all other cases the result is `None`.
    pub fn credentials_expire_at_ms(&self, definition: &Definition) -> Option<i64> {
        self.token_cache.expires_at(definition).map(jiff::Timestamp::as_millisecond)
    }

    /// Lists the paths below a prefix. If there are more than [`LISTED_MAX`], the list may be incomplete.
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

    /// Creates a new value, which is valid at once. The previous value stays valid too: a certificate until it expires,
    /// and database credentials until [`Sources::disable_account`] is called.
    pub fn create_value<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        value_request: &'a NewValueRequest<'a>,
    ) -> BoxFuture<'a, Result<NewValue, SourceError>> {
        Box::pin(async move {
            let request = self.request(definition)?;
            match definition.kind {
                Kind::Postgres | Kind::Mariadb => database::create_credentials(&request, path, value_request).await,
                Kind::Certificate => {
                    let value = service_ca::issue(definition, path, value_request.max_age)?;
                    Ok(NewValue { value, expires_at_ms: None })
                }
                _ => Err("this kind of source cannot create values".into()),
            }
        })
    }

    /// Makes the database refuse new logins to `account`, one of the two accounts of the role in `path`, and removes
    /// its password. Open sessions continue. Succeeds without a change if the account does not exist, or somebody else
    /// has created it.
    pub fn disable_account<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        account: &'a str,
    ) -> BoxFuture<'a, Result<(), SourceError>> {
        Box::pin(async move { database::disable(&self.request(definition)?, path, account).await })
    }

    /// Ends the sessions of a disabled account, waits until they are gone, and returns how many there were. Fails if
    /// the account can log in, or if one of its sessions may still be open.
    pub fn end_sessions<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        account: &'a str,
    ) -> BoxFuture<'a, Result<u32, SourceError>> {
        Box::pin(async move { database::end_sessions(&self.request(definition)?, path, account).await })
    }

    /// Asks the database about the role in `path` and its accounts, without changing anything.
    pub fn inspect<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Inspection, SourceError>> {
        Box::pin(async move { database::inspection::inspect(&self.request(definition)?, path).await })
    }

    /// Gives the password of `account` a whole new lifetime. Returns when it expires, in Unix milliseconds.
    pub fn postpone_expiry<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        account: &'a str,
        max_age: Duration,
    ) -> BoxFuture<'a, Result<Option<i64>, SourceError>> {
        Box::pin(async move {
            database::inspection::postpone_expiry(&self.request(definition)?, path, account, max_age).await
        })
    }

    /// Tests whether the database accepts the credentials in a value. Fails if the database neither accepts nor rejects
    /// them, for example because it is unreachable.
    pub fn can_log_in<'a>(
        &'a self,
        definition: &'a Definition,
        path: &'a str,
        value: &'a SecretBytes,
    ) -> BoxFuture<'a, Result<bool, SourceError>> {
        Box::pin(async move { database::can_log_in(&self.request(definition)?, path, value).await })
    }
}
