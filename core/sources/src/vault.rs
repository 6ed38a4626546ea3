//! Reads secrets from Vault or OpenBao. A source logs in with a token, an AppRole or a client certificate. Both
//! versions of the KV store are supported.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use http::{Method, Request};
use hyper::body::Bytes;
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::field::pick_field;
use crate::http_client::{HttpResponse, percent_encode_path};
use crate::token_cache::Token;
use crate::{Key, LISTED_MAX, SourceError, SourceRequest, sanitize};

/// The longest time between two checks and renewals of a Vault token from the source's definition. Renewing the token
/// only when a value is read would let it expire, because the next read may come a day later.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The longest time that a token stays cached after Vault has denied it access to a path.
///
/// An admin may fix that by adding a policy to the role, but existing tokens do not get new policies. Dropping the
/// token makes wardroom log in again and get one that has the policy.
const DENIED_TOKEN_LIFETIME: Duration = Duration::from_secs(3_600);
/// If a token cannot be renewed, the operator is warned this long before it expires.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_hours(7 * 24);

/// The envelope around the payload of most responses.
#[derive(Deserialize)]
struct Data<T> {
    data: T,
}

/// A secret in a KV version 2 store. For a deleted version, Vault sends the metadata without data, and the status 404.
#[derive(Deserialize)]
struct VersionedSecret {
    data: Option<Box<RawValue>>,
    #[serde(default)]
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
struct Metadata {
    #[serde(default)]
    deletion_time: String,
    #[serde(default)]
    destroyed: bool,
}

/// Vault's description of the secrets engine that serves a path.
#[derive(Deserialize)]
struct Mount {
    path: String,
    #[serde(default, rename = "type")]
    kind: String,
    options: Option<MountOptions>,
}

#[derive(Deserialize)]
struct MountOptions {
    version: Option<String>,
}

impl Mount {
    /// The version of the KV store, or `None` if it is not a number. A store that states no version has version 1.
    fn kv_version(&self) -> Option<u8> {
        match &self.options {
            Some(MountOptions { version: Some(version) }) => version.parse().ok(),
            _ => Some(1),
        }
    }
}

/// The KV store that contains a path.
struct Store<'p> {
    /// The first part of the path, at which the store is mounted.
    mount_path: &'p str,
    /// The version of the store, or `None` if it is unknown. An unknown version is treated as version 2.
    kv_version: Option<u8>,
}

impl Store<'_> {
    fn is_versioned(&self) -> bool {
        self.kv_version != Some(1)
    }

    /// Converts a path in this store into its path in Vault's API. For a versioned store, `section` is inserted after
    /// the mount: `data` to read a value, or `metadata` to list.
    fn api_path(&self, path: &str, section: &str) -> String {
        let mount_path = self.mount_path;
        let path_in_store = path[mount_path.len()..].trim_start_matches('/');
        if !self.is_versioned() {
            return format!("{mount_path}/{path_in_store}");
        }
        // Vault's command line writes `secret/app`, and its API writes `secret/data/app`. Users may write either.
        let path_in_store = path_in_store.strip_prefix("data/").unwrap_or(path_in_store);
        format!("{mount_path}/{section}/{path_in_store}")
    }

    /// Returns the path of an entry below `prefix`. If the entry is in a top-level directory that is itself named
    /// `data`, that is the API's path, because the short one would mean the entry outside of that directory.
    fn listed_path(&self, prefix: &str, entry: &str) -> String {
        let (mount_path, path) = (self.mount_path, format!("{prefix}/{entry}"));
        let data_path = format!("{mount_path}/data/");
        if self.is_versioned() && path.starts_with(&data_path) && !prefix.starts_with(&data_path) {
            return format!("{mount_path}/data{}", &path[mount_path.len()..]);
        }
        path
    }

    /// Returns advice to append to an error message, which suggests `--kv 1`. It is empty if Vault's KV version is
    /// known.
    fn kv_version_hint(&self) -> &'static str {
        if self.kv_version.is_none() { "; for a KV version 1 store, add the source with --kv 1" } else { "" }
    }
}

/// The response to a login, or to the renewal of a token.
#[derive(Deserialize)]
struct AuthResponse {
    auth: Auth,
}

#[derive(Deserialize)]
struct Auth {
    client_token: Zeroizing<String>,
    lease_duration: u64,
}

#[derive(Deserialize)]
struct ErrorResponse {
    errors: Vec<String>,
}

/// What Vault reports about a token.
#[derive(Deserialize)]
struct TokenInfo {
    /// The remaining lifetime in seconds, or 0 for a token that never expires.
    ttl: u64,
    /// The initial lifetime in seconds, which a full renewal restores.
    #[serde(default)]
    creation_ttl: u64,
    #[serde(default)]
    renewable: bool,
    /// In Unix seconds.
    #[serde(default)]
    creation_time: i64,
    /// The lifetime in seconds that no renewal extends, or 0.
    #[serde(default)]
    explicit_max_ttl: i64,
}

/// How long a token stays valid.
struct TokenLifetime {
    /// The time until the token expires unless it is renewed. It is zero for a token that never expires.
    remaining: Duration,
    /// When the token will expire even if it keeps being renewed. `None` if no such limit is known.
    expires_at: Option<Timestamp>,
}

/// Reads the secret at `path`, or one field of it. If `request.is_credentials_test` is set, only checks the login.
pub(crate) async fn read(
    request: &SourceRequest<'_>,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    if request.is_credentials_test {
        log_in(request).await?;
        check_secret_id_is_reusable(request).await?;
        return Ok(SecretBytes::default());
    }
    with_token(request, |token| async move { read_value(request, &token, path, field).await }).await
}

/// Makes a call with the source's token. If the call is denied and used a cached token that may no longer be valid,
/// logs in again and calls once more.
async fn with_token<T, F>(request: &SourceRequest<'_>, call: impl Fn(Token) -> F) -> Result<T, SourceError>
where
    F: Future<Output = Result<T, SourceError>>,
{
    let is_token_cached = request.token_cache.get(request.definition).is_some();
    let token = log_in(request).await?;
    let denial = match call(token.clone()).await {
        Err(error) if is_token_cached && error.kind == ErrorKind::PermissionDenied => error,
        result => return result,
    };
    if can_look_up_itself(request, &token).await {
        // The token is still valid, so it really lacks the permission. Logging in again now would probably not help.
        // But a later token may get more policies, so do not keep this one for too long.
        request.token_cache.limit_time_left(request.definition, DENIED_TOKEN_LIFETIME);
        return Err(denial);
    }

    // The cached token may have been revoked or used up.
    request.token_cache.remove(request.definition);
    call(log_in(request).await?).await
}

/// Checks that a source with an AppRole can log in more than once, by logging in a second time.
///
/// A secret ID that works only once would otherwise pass the source's test, and then fail as soon as the first token
/// expires.
async fn check_secret_id_is_reusable(request: &SourceRequest<'_>) -> Result<(), SourceError> {
    if request.definition.get(Key::RoleId).is_none() {
        return Ok(());
    }
    request.token_cache.remove(request.definition);
    match log_in(request).await {
        Ok(_) => Ok(()),
        Err(error) => Err(error.map_text(|cause| format!("the source can log in only once: {cause}"))),
    }
}

/// The warning about a token that cannot be renewed. It is empty if the token does not expire soon.
pub(crate) fn expiry_warning(expires_at: Timestamp) -> String {
    if expires_at > Timestamp::now() + EXPIRY_WARNING_PERIOD {
        return String::new();
    }
    let day = expires_at.strftime("%Y-%m-%d");
    format!("its token expires on {day} and cannot be renewed; add the source again with a new one (--replace)")
}

/// Renews the token that is stored in the source if that is due, and returns the time until the next renewal. Returns
/// `None` for a source with other credentials, which simply logs in again when its token expires.
pub(crate) async fn renew(request: &SourceRequest<'_>) -> Result<Option<Duration>, SourceError> {
    if request.definition.get(Key::Token).is_none() {
        return Ok(None);
    }
    // `log_in` renews the stored token whenever it has dropped out of the cache.
    log_in(request).await?;
    Ok(request.token_cache.time_left(request.definition))
}

async fn read_value(
    request: &SourceRequest<'_>,
    token: &Token,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let path = path.trim_matches('/');
    let store = find_store(request, token, path).await?;
    let api_path = store.api_path(path, "data");

    let response = call_api(request, Credentials::Token(token), Method::GET, &api_path).await?;
    match response.status {
        200 if store.is_versioned() => {
            let secret: VersionedSecret = parse_data(&response)?;
            let value = secret.data.ok_or_else(|| deleted_error(&api_path, &secret.metadata))?;
            pick_field(value.get(), field)
        }
        200 if is_static_role(path) && field.is_none() => {
            // This countdown would make every read a new value.
            let mut fields: BTreeMap<String, Box<RawValue>> = parse_data(&response)?;
            fields.remove("ttl");
            Ok(SecretBytes::new(serde_json::to_vec(&fields).map_err(|error| error.to_string())?))
        }
        200 => {
            let value: Box<RawValue> = parse_data(&response)?;
            pick_field(value.get(), field)
        }
        // A 404 has the secret's metadata if its latest version was deleted, and has none if there is no such secret.
        404 => match parse_data::<VersionedSecret>(&response) {
            Ok(secret) => Err(deleted_error(&api_path, &secret.metadata)),
            Err(_) => Err(SourceError::missing(format!(
                "{} does not exist, or the credentials are not allowed to read it{}",
                sanitize(&api_path),
                store.kv_version_hint()
            ))),
        },
        403 => Err(SourceError::denied(format!(
            "the credentials are not allowed to read {}, or the mount does not exist{}",
            sanitize(&api_path),
            store.kv_version_hint()
        ))),
        _ => Err(describe_error(&response)),
    }
}

/// Lists the paths in the directory `prefix` and in all its subdirectories. Stops once it has found more than
/// [`LISTED_MAX`] paths, or has that many directories left to visit.
pub(crate) async fn list(request: &SourceRequest<'_>, prefix: &str) -> Result<Vec<String>, SourceError> {
    with_token(request, |token| async move { list_paths(request, &token, prefix.trim_matches('/')).await }).await
}

async fn list_paths(request: &SourceRequest<'_>, token: &Token, prefix: &str) -> Result<Vec<String>, SourceError> {
    let store = find_store(request, token, prefix).await?;
    let api_prefix = store.api_path(prefix, "metadata");

    let mut pending_directories = vec![String::new()];
    let mut paths = Vec::new();
    while let Some(directory) = pending_directories.pop() {
        let api_path = format!("{}/{directory}", api_prefix.trim_end_matches('/'));
        for name in list_directory(request, token, &api_path).await? {
            if name.ends_with('/') {
                pending_directories.push(format!("{directory}{name}"));
            } else {
                paths.push(store.listed_path(prefix, &format!("{directory}{name}")));
            }
        }
        if paths.len() > LISTED_MAX || pending_directories.len() > LISTED_MAX {
            break;
        }
    }
    Ok(paths)
}

/// Returns the names in one directory, or none if it does not exist. The name of a subdirectory ends with a slash, and
/// a secret may have the same name without the slash.
async fn list_directory(
    request: &SourceRequest<'_>,
    token: &Token,
    api_path: &str,
) -> Result<Vec<String>, SourceError> {
    #[derive(Deserialize)]
    struct Directory {
        keys: Vec<String>,
    }

    let method = Method::from_bytes(b"LIST").unwrap_or(Method::GET);
    let response = call_api(request, Credentials::Token(token), method, api_path).await?;
    match response.status {
        200 => Ok(parse_data::<Directory>(&response)?.keys),
        404 => Ok(Vec::new()),
        403 => Err(SourceError::denied(format!("the credentials are not allowed to list {}", sanitize(api_path)))),
        _ => Err(describe_error(&response)),
    }
}

fn deleted_error(api_path: &str, metadata: &Metadata) -> SourceError {
    let action = if metadata.destroyed { "destroyed" } else { "deleted" };
    let on_date = if metadata.deletion_time.is_empty() {
        String::new()
    } else {
        format!(" on {}", sanitize(&metadata.deletion_time))
    };
    SourceError::missing(format!("the latest version of {} was {action}{on_date}", sanitize(api_path)))
}

/// Asks Vault which KV store contains a path. If Vault does not tell, for example because the token may not read that,
/// the store is assumed to be mounted at the first segment of the path.
async fn find_store<'p>(request: &SourceRequest<'_>, token: &Token, path: &'p str) -> Result<Store<'p>, SourceError> {
    let configured_version = request.definition.get(Key::KvVersion).and_then(|version| version.parse().ok());
    let first_segment = path.split('/').next().unwrap_or(path);
    let Some(mount) = look_up_mount(request, token, path).await else {
        return Ok(Store { mount_path: first_segment, kv_version: configured_version });
    };
    check_has_stable_values(&mount, path)?;

    // The mount's path is a prefix of `path`. Take it from there, so that the store can borrow it.
    let mount_length = mount.path.trim_end_matches('/').len();
    let mount_path = path.get(..mount_length).unwrap_or(first_segment);
    let kv_version = if configured_version.is_some() { configured_version } else { mount.kv_version() };
    Ok(Store { mount_path, kv_version })
}

/// Asks Vault which secrets engine serves a path. Returns `None` if the request fails for any reason.
async fn look_up_mount(request: &SourceRequest<'_>, token: &Token, path: &str) -> Option<Mount> {
    let api_path = format!("sys/internal/ui/mounts/{path}");
    let response = call_api(request, Credentials::Token(token), Method::GET, &api_path).await.ok()?;
    parse_data(&response).ok()
}

/// Refuses a path for which Vault may create a new value on every read, such as dynamic database credentials.
fn check_has_stable_values(mount: &Mount, path: &str) -> Result<(), SourceError> {
    // The kind is empty if Vault has not stated one.
    let is_kv_store = matches!(mount.kind.as_str(), "" | "kv" | "generic" | "cubbyhole");
    if is_kv_store || is_static_role(path) {
        return Ok(());
    }
    Err(format!(
        "{} has type {} and is not a KV store, so it may return a different value for each request; for database \
         credentials, add the database itself as a source",
        sanitize(&mount.path),
        sanitize(&mount.kind)
    )
    .into())
}

/// The credentials of a static role stay the same until Vault rotates them.
fn is_static_role(path: &str) -> bool {
    path.split('/').any(|segment| matches!(segment, "static-creds" | "static-cred"))
}

/// Returns the cached token of the source. If there is none, gets a token with the source's credentials and caches it.
async fn log_in(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    let definition = request.definition;
    if let Some(token) = request.token_cache.get(definition) {
        return Ok(token);
    }

    let (api_path, body) = if let Some(role_id) = definition.get(Key::RoleId) {
        let secret_id = definition.require(Key::SecretId)?;
        let body = serde_json::json!({ "role_id": role_id, "secret_id": secret_id });
        ("auth/approle/login", body.to_string())
    } else if definition.get(Key::Certificate).is_some() {
        ("auth/cert/login", "{}".to_owned())
    } else {
        return use_stored_token(request).await;
    };
    let response = call_api(request, Credentials::LoginBody(body), Method::POST, api_path).await?;
    if response.status != 200 {
        return Err(describe_login_error(request, &response));
    }

    let AuthResponse { auth } = parse(&response)?;
    request.token_cache.insert(definition, &auth.client_token, Duration::from_secs(auth.lease_duration));
    Ok(auth.client_token)
}

/// Describes a failed login with an AppRole or a certificate, with a hint for the common causes.
fn describe_login_error(request: &SourceRequest<'_>, response: &HttpResponse) -> SourceError {
    let error = describe_error(response);
    // A server that is sealed or overloaded has not checked the credentials at all.
    if error.kind == ErrorKind::NotConnected {
        return error;
    }
    let Ok(vault_message) = parse_error_message(response) else { return error };

    let hint = if vault_message.contains("client certificate must be supplied") {
        "; a proxy in front of the server may be terminating TLS"
    } else if response.status == 400 && request.definition.get(Key::RoleId).is_some() {
        "; the secret ID may be expired or used up; add the source with one that has secret_id_num_uses=0"
    } else {
        ""
    };
    SourceError::denied(format!("the credentials were rejected: {error}{hint}"))
}

/// Whether the token can look up its own details in Vault, which proves that it is still valid. False does not prove
/// the opposite, since a valid token may lack that permission.
async fn can_look_up_itself(request: &SourceRequest<'_>, token: &Token) -> bool {
    let response = call_api(request, Credentials::Token(token), Method::GET, "auth/token/lookup-self").await;
    response.is_ok_and(|response| response.status == 200)
}

/// Checks the token that is stored in the source, renews it if Vault allows that, and caches it until the next check.
async fn use_stored_token(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    let token = Zeroizing::new(request.definition.require(Key::Token)?.to_owned());
    let response = call_api(request, Credentials::Token(&token), Method::GET, "auth/token/lookup-self").await?;

    let lifetime = if let Ok(info) = parse_data::<TokenInfo>(&response) {
        renew_if_allowed(request, &token, &info).await?
    } else if response.status == 403 {
        // The lookup was denied, either because the token is invalid or because it may not look itself up. In the
        // second case, use the token without renewing it, although it may expire at some point.
        reject_invalid_token(request, &token, &response).await?;
        TokenLifetime { remaining: TOKEN_CHECK_INTERVAL, expires_at: None }
    } else {
        return Err(describe_error(&response));
    };

    let never_expires = lifetime.remaining.is_zero();
    let cache_lifetime =
        if never_expires { TOKEN_CHECK_INTERVAL } else { lifetime.remaining.min(TOKEN_CHECK_INTERVAL) };
    request.token_cache.insert_with_expiry(request.definition, &token, cache_lifetime, lifetime.expires_at);
    Ok(token)
}

/// Renews a token if it is renewable, and returns how long it is valid afterwards.
async fn renew_if_allowed(
    request: &SourceRequest<'_>,
    token: &Token,
    info: &TokenInfo,
) -> Result<TokenLifetime, SourceError> {
    let mut remaining = Duration::from_secs(info.ttl);
    let mut will_expire = info.ttl != 0; // A token that never expires has a TTL of 0.
    if info.renewable {
        let response = call_api(request, Credentials::Token(token), Method::POST, "auth/token/renew-self").await?;
        if let Ok(AuthResponse { auth }) = parse(&response) {
            remaining = Duration::from_secs(auth.lease_duration);
            // Near the end of a token's maximum lifetime, a renewal still succeeds but grants less time than at first.
            // That is the sign that the token is going to expire.
            will_expire = auth.lease_duration < info.creation_ttl;
        }
    }

    let expires_at = if will_expire {
        Timestamp::now().checked_add(remaining).ok()
    } else if info.explicit_max_ttl > 0 {
        Timestamp::from_second(info.creation_time.saturating_add(info.explicit_max_ttl)).ok()
    } else {
        None
    };
    Ok(TokenLifetime { remaining, expires_at })
}

/// Fails if Vault has refused to look up a token because the token is invalid.
///
/// If the reason for the refusal cannot be determined, this fails only while the source is being tested. At other times
/// the token is used anyway, because it may still be able to read values.
async fn reject_invalid_token(
    request: &SourceRequest<'_>,
    token: &Token,
    lookup_refusal: &HttpResponse,
) -> Result<(), SourceError> {
    match is_token_valid(request, token, lookup_refusal).await {
        Ok(false) => Err(SourceError::denied(
            "its token is no longer valid; add the source again with a new one (--replace)".to_owned(),
        )),
        Err(error) if request.is_credentials_test => {
            Err(error.map_text(|cause| format!("cannot check whether its token is valid: {cause}")))
        }
        Ok(true) | Err(_) => Ok(()),
    }
}

/// Finds out whether a token is valid, after the server has refused to look it up.
async fn is_token_valid(
    request: &SourceRequest<'_>,
    token: &Token,
    lookup_refusal: &HttpResponse,
) -> Result<bool, SourceError> {
    if parse_error_message(lookup_refusal).is_ok_and(|message| message.contains("invalid token")) {
        return Ok(false);
    }
    // Unlike Vault, OpenBao gives the same error for an invalid token as for a missing permission. To tell them apart,
    // request the list of mounts, which any valid token may read.
    let response = call_api(request, Credentials::Token(token), Method::GET, "sys/internal/ui/mounts").await?;
    match response.status {
        200 => Ok(true),
        // Only a 403 in Vault's own format shows that the token is invalid. Any other 403 may come from a proxy that
        // blocks this path.
        403 if parse::<ErrorResponse>(&response).is_ok() => Ok(false),
        _ => Err(describe_error(&response)),
    }
}

/// How a request to Vault is authenticated.
enum Credentials<'a> {
    Token(&'a Token),
    /// The JSON body of a login. A login has no token, and no other request has a body.
    LoginBody(String),
}

/// Sends a request to a path below `/v1/` of the source's server. The caller checks the status of the response.
async fn call_api(
    request: &SourceRequest<'_>,
    credentials: Credentials<'_>,
    method: Method,
    api_path: &str,
) -> Result<HttpResponse, SourceError> {
    let endpoint = request.definition.require(Key::Endpoint)?.trim_end_matches('/');
    let mut builder = Request::builder()
        .method(method)
        .uri(format!("{endpoint}/v1/{}", percent_encode_path(api_path)))
        // Vault can be configured to refuse requests without this header.
        .header("X-Vault-Request", "true");
    let mut body = String::new();
    match credentials {
        Credentials::Token(token) => builder = builder.header("X-Vault-Token", token.as_str()),
        Credentials::LoginBody(json) => body = json,
    }
    if let Some(namespace) = request.definition.get(Key::Namespace) {
        builder = builder.header("X-Vault-Namespace", namespace);
    }
    request.http.send(builder.body(Bytes::from(body))).await
}

fn parse<T: DeserializeOwned>(response: &HttpResponse) -> Result<T, SourceError> {
    // The parser's error is dropped, because it could quote a secret from the response.
    serde_json::from_slice(response.body.expose())
        .map_err(|_| SourceError::wrong_endpoint(response.status, "Vault or OpenBao"))
}

/// Parses the `data` field of a response.
fn parse_data<T: DeserializeOwned>(response: &HttpResponse) -> Result<T, SourceError> {
    Ok(parse::<Data<T>>(response)?.data)
}

/// Returns the messages in an error response as one sanitized line. Fails if the response is not in Vault's format.
fn parse_error_message(response: &HttpResponse) -> Result<String, SourceError> {
    let ErrorResponse { errors } = parse(response)?;
    Ok(sanitize(&errors.join(", ")))
}

/// Describes an error response by the meaning of its status and by Vault's own message, as far as they are known.
fn describe_error(response: &HttpResponse) -> SourceError {
    // `generic_error` provides the kind of the result, and also its text if nothing more specific is known.
    let (vault_message, generic_error) = match parse_error_message(response) {
        Ok(message) => (message, SourceError::from_status(response.status)),
        Err(format_error) => (String::new(), format_error),
    };
    let status_meaning = match response.status {
        307 | 308 => Some("the server redirects to another node; use the address of the active node or of the cluster"),
        // "Too many requests": keep the generic text even if Vault has sent a message.
        429 => Some(generic_error.text.as_str()),
        503 => Some("the server is sealed or in maintenance"),
        _ => None,
    };
    let text = match status_meaning {
        None if vault_message.is_empty() => return generic_error,
        None => vault_message,
        Some(meaning) if vault_message.is_empty() => meaning.to_owned(),
        Some(meaning) => format!("{meaning}: {vault_message}"),
    };
    SourceError { kind: generic_error.kind, text }
}
