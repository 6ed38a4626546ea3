//! Reads secrets from Vault or OpenBao, logged in by token, AppRole or certificate. Supports both versions of the KV
//! store.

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
use crate::http_client::{HttpResponse, encoded};
use crate::token_cache::Token;
use crate::{Key, LISTED_MAX, SourceError, SourceRequest, sanitize};

/// How often a plain token is checked and renewed. The next request may come a day later, or just before the token
/// expires.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// How long a token is used after it was refused a path. Its role may get the permission meanwhile.
const REFUSED_TOKEN_LIFETIME: Duration = Duration::from_secs(3_600);
/// A token that expires within this time and cannot be renewed is reported.
const EXPIRY_WARNING: Duration = Duration::from_secs(7 * 86_400);

#[derive(Deserialize)]
struct Data<T> {
    data: T,
}

/// A response of KV version 2. A deleted version has metadata, no data and status 404.
#[derive(Deserialize)]
struct Versioned {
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

#[derive(Deserialize)]
struct LoggedIn {
    auth: Auth,
}

#[derive(Deserialize)]
struct Auth {
    client_token: Zeroizing<String>,
    lease_duration: u64,
}

#[derive(Deserialize)]
struct Errors {
    errors: Vec<String>,
}

#[derive(Deserialize)]
struct OwnToken {
    ttl: u64,
    /// The initial lifetime, which each full renewal restores.
    #[serde(default)]
    creation_ttl: u64,
    #[serde(default)]
    renewable: bool,
}

pub(crate) async fn read(
    request: &SourceRequest<'_>,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let was_known = request.token_cache.get(request.definition).is_some();
    let token = log_in(request).await?;
    if request.is_test {
        if request.definition.get(Key::RoleId).is_some() {
            // A secret ID that works only once would fail when its first token expires.
            request.token_cache.forget(request.definition);
            let again = log_in(request).await;
            again.map_err(|error| error.map_text(|why| format!("the source can log in only once: {why}")))?;
        }
        return Ok(SecretBytes::default());
    }
    match value(request, &token, path, field).await {
        Err(error) if was_known && error.kind == ErrorKind::PermissionDenied => {
            if is_good(request, &token).await {
                // A token keeps the permissions that it had when it was issued.
                request.token_cache.shorten(request.definition, REFUSED_TOKEN_LIFETIME);
                return Err(error);
            }
            // The token may have been revoked, so log in again.
            request.token_cache.forget(request.definition);
            let token = log_in(request).await?;
            value(request, &token, path, field).await
        }
        read => read,
    }
}

/// The warning about a token that ends at this time. Empty if that is not soon.
pub(crate) fn expiry_warning(end: Timestamp) -> String {
    if end > Timestamp::now() + EXPIRY_WARNING {
        return String::new();
    }
    let day = end.strftime("%Y-%m-%d");
    format!("its token expires on {day} and cannot be renewed; add the source again with a new one (--replace)")
}

/// Renews the source's own token. Other logins get a new token when theirs expires.
pub(crate) async fn renew(request: &SourceRequest<'_>) -> Result<Option<Duration>, SourceError> {
    if request.definition.get(Key::Token).is_none() {
        return Ok(None);
    }
    log_in(request).await?;
    Ok(request.token_cache.time_left(request.definition))
}

async fn value(
    request: &SourceRequest<'_>,
    token: &Token,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let (place, version) = place(request, token, path, "data").await?;
    let is_versioned = version != Some(1);
    let response = call(request, Some(token), Method::GET, &place, None).await?;
    match response.status {
        200 if is_versioned => {
            let Data { data }: Data<Versioned> = parse(&response)?;
            let data = data.data.ok_or_else(|| deleted(&place, &data.metadata))?;
            pick_field(data.get(), field)
        }
        200 => {
            let Data { data }: Data<Box<RawValue>> = parse(&response)?;
            pick_field(data.get(), field)
        }
        404 => Err(match parse::<Data<Versioned>>(&response) {
            Ok(Data { data }) => deleted(&place, &data.metadata),
            Err(_) => SourceError::missing(format!(
                "{} does not exist, or the credentials are not allowed to read it{}",
                sanitize(&place),
                guess(version)
            )),
        }),
        403 => Err(SourceError::denied(format!(
            "the credentials are not allowed to read {}, or the mount does not exist{}",
            sanitize(&place),
            guess(version)
        ))),
        _ => Err(words(&response)),
    }
}

/// The path of a value in the API, and the version of its store.
async fn place(
    request: &SourceRequest<'_>,
    token: &Token,
    path: &str,
    part: &str,
) -> Result<(String, Option<u8>), SourceError> {
    let path = path.trim_matches('/');
    let (mount, version) = mount(request, token, path).await?;
    let below = path[mount.len()..].trim_start_matches('/');
    if version == Some(1) {
        return Ok((format!("{mount}/{below}"), version));
    }
    // The command line uses `secret/app`, the API `secret/data/app`. Both are accepted.
    let below = below.strip_prefix("data/").unwrap_or(below);
    Ok((format!("{mount}/{part}/{below}"), version))
}

/// Lists the paths below a folder and its subfolders. A name can be both a value and a folder.
pub(crate) async fn list(request: &SourceRequest<'_>, prefix: &str) -> Result<Vec<String>, SourceError> {
    #[derive(Deserialize)]
    struct Keys {
        keys: Vec<String>,
    }
    let token = log_in(request).await?;
    let (top, _) = place(request, &token, prefix, "metadata").await?;
    let mut folders = vec![String::new()];
    let mut paths = Vec::new();
    while let Some(folder) = folders.pop() {
        let query = format!("{}/{folder}", top.trim_end_matches('/'));
        let response =
            call(request, Some(&token), Method::from_bytes(b"LIST").unwrap_or(Method::GET), &query, None).await?;
        match response.status {
            200 => {}
            404 => continue,
            403 => {
                return Err(SourceError::denied(format!(
                    "the credentials are not allowed to list {}",
                    sanitize(&query)
                )));
            }
            _ => return Err(words(&response)),
        }
        let Data { data }: Data<Keys> = parse(&response)?;
        for key in data.keys {
            if key.ends_with('/') {
                folders.push(format!("{folder}{key}"));
            } else {
                paths.push(format!("{}/{folder}{key}", prefix.trim_matches('/')));
            }
        }
        if paths.len() > LISTED_MAX || folders.len() > LISTED_MAX {
            break;
        }
    }
    Ok(paths)
}

/// Suggests `--kv 1` if the login may not read the version of the store.
fn guess(version: Option<u8>) -> &'static str {
    if version.is_none() { "; for a KV version 1 store, add the source with --kv 1" } else { "" }
}

fn deleted(place: &str, metadata: &Metadata) -> SourceError {
    let how = if metadata.destroyed { "destroyed" } else { "deleted" };
    let at = if metadata.deletion_time.is_empty() {
        String::new()
    } else {
        format!(" on {}", sanitize(&metadata.deletion_time))
    };
    SourceError::missing(format!("the latest version of {} was {how}{at}", sanitize(place)))
}

/// The mount of the path's KV store, and the store's version. If the login may not read them, the first part of the
/// path is the mount. That guess is not cached.
async fn mount<'p>(
    request: &SourceRequest<'_>,
    token: &Token,
    path: &'p str,
) -> Result<(&'p str, Option<u8>), SourceError> {
    let given = request.definition.get(Key::KvVersion).and_then(|version| version.parse().ok());
    let first = path.split('/').next().unwrap_or(path);
    let query = format!("sys/internal/ui/mounts/{path}");
    let Ok(response) = call(request, Some(token), Method::GET, &query, None).await else {
        return Ok((first, given));
    };
    let Ok(Data { data: found }) = parse::<Data<Mount>>(&response) else {
        return Ok((first, given));
    };
    // A static role has one value until Vault changes it.
    let is_static = path.split('/').any(|part| matches!(part, "static-creds" | "static-cred"));
    if !is_static && !["", "kv", "generic", "cubbyhole"].contains(&found.kind.as_str()) {
        return Err(format!(
            "{} has type {} and is not a KV store, so it may return a different value for each request; for database \
             credentials, add the database itself as a source",
            sanitize(&found.path),
            sanitize(&found.kind)
        )
        .into());
    }
    let mount = path.get(..found.path.trim_end_matches('/').len());
    let mount_version = found.options.and_then(|options| options.version);
    // A store without options has version 1.
    let mount_version = mount_version.map_or(Some(1), |version| version.parse().ok());
    Ok((mount.unwrap_or(first), given.or(mount_version)))
}

async fn log_in(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    let definition = request.definition;
    if let Some(known) = request.token_cache.get(definition) {
        return Ok(known);
    }
    let (place, body) = if let Some(role) = definition.get(Key::RoleId) {
        let secret = definition.need(Key::SecretId)?;
        let body = serde_json::json!({ "role_id": role, "secret_id": secret });
        ("auth/approle/login", body.to_string())
    } else if definition.get(Key::Certificate).is_some() {
        ("auth/cert/login", "{}".to_owned())
    } else {
        return own_token(request).await;
    };
    let response = call(request, None, Method::POST, place, Some(body)).await?;
    if response.status != 200 {
        let words = words(&response);
        if parse::<Errors>(&response).is_err() {
            return Err(words);
        }
        let hint = if words.text.contains("client certificate must be supplied") {
            "; a proxy in front of the server may be terminating TLS"
        } else if response.status == 400 && definition.get(Key::RoleId).is_some() {
            "; the secret ID may be expired or used up; add the source with one that has secret_id_num_uses=0"
        } else {
            ""
        };
        // A server that is sealed or overloaded has not judged the login.
        let kind = if words.kind == ErrorKind::Other { ErrorKind::PermissionDenied } else { words.kind };
        return Err(SourceError { kind, text: format!("the credentials were rejected: {words}{hint}") });
    }
    let LoggedIn { auth } = parse(&response)?;
    let life = Duration::from_secs(auth.lease_duration);
    request.token_cache.keep(definition, &auth.client_token, life, None);
    Ok(auth.client_token)
}

async fn is_good(request: &SourceRequest<'_>, token: &Token) -> bool {
    let response = call(request, Some(token), Method::GET, "auth/token/lookup-self", None).await;
    response.is_ok_and(|response| response.status == 200)
}

/// Checks the source's own token, and renews it if Vault allows that.
async fn own_token(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    let token = Zeroizing::new(request.definition.need(Key::Token)?.to_owned());
    let response = call(request, Some(&token), Method::GET, "auth/token/lookup-self", None).await?;
    let mut life = TOKEN_CHECK_INTERVAL;
    let mut end = None;
    // A token without the right to read its own data is used as it is, and may fail later.
    if let Ok(Data { data: own }) = parse::<Data<OwnToken>>(&response) {
        life = Duration::from_secs(own.ttl);
        let mut goes_on = own.ttl == 0;
        if own.renewable {
            let renewed = call(request, Some(&token), Method::POST, "auth/token/renew-self", None).await?;
            if let Ok(LoggedIn { auth }) = parse(&renewed) {
                life = Duration::from_secs(auth.lease_duration);
                // Close to a token's maximum lifetime, each renewal succeeds but grants less time.
                goes_on = auth.lease_duration >= own.creation_ttl;
            }
        }
        if !goes_on {
            end = Timestamp::now().checked_add(life).ok();
        }
    } else if response.status != 403 {
        return Err(words(&response));
    } else {
        match is_valid(request, &token, &response).await {
            Ok(false) => {
                let words = "its token is no longer valid; add the source again with a new one (--replace)";
                return Err(SourceError::denied(words.to_owned()));
            }
            Err(error) if request.is_test => {
                return Err(error.map_text(|why| format!("cannot check whether its token is valid: {why}")));
            }
            // After an error, the token may still read values.
            Ok(true) | Err(_) => {}
        }
    }
    // A token that never expires has a lifetime of 0.
    let life = if life.is_zero() { TOKEN_CHECK_INTERVAL } else { life };
    let known = life.min(TOKEN_CHECK_INTERVAL);
    request.token_cache.keep(request.definition, &token, known, end);
    Ok(token)
}

/// Whether a token that may not read its own data is valid. Vault's refusal says so. `OpenBao` refuses an invalid token
/// like a missing permission, but lists the mounts only for a valid one.
async fn is_valid(request: &SourceRequest<'_>, token: &Token, refusal: &HttpResponse) -> Result<bool, SourceError> {
    if words(refusal).text.contains("invalid token") {
        return Ok(false);
    }
    let response = call(request, Some(token), Method::GET, "sys/internal/ui/mounts", None).await?;
    match response.status {
        200 => Ok(true),
        // A proxy that blocks this path responds in another format.
        403 if parse::<Errors>(&response).is_ok() => Ok(false),
        _ => Err(words(&response)),
    }
}

async fn call(
    request: &SourceRequest<'_>,
    token: Option<&Token>,
    method: Method,
    place: &str,
    body: Option<String>,
) -> Result<HttpResponse, SourceError> {
    let endpoint = request.definition.need(Key::Endpoint)?.trim_end_matches('/');
    let mut builder = Request::builder()
        .method(method)
        .uri(format!("{endpoint}/v1/{}", encoded(place)))
        // Vault can be configured to refuse requests without this header.
        .header("X-Vault-Request", "true");
    if let Some(token) = token {
        builder = builder.header("X-Vault-Token", token.as_str());
    }
    if let Some(namespace) = request.definition.get(Key::Namespace) {
        builder = builder.header("X-Vault-Namespace", namespace);
    }
    request.http.ask(builder.body(Bytes::from(body.unwrap_or_default()))).await
}

fn parse<T: DeserializeOwned>(response: &HttpResponse) -> Result<T, SourceError> {
    // Omits the parser's error, which could show a part of the response.
    serde_json::from_slice(response.body.expose())
        .map_err(|_| SourceError::foreign(response.status, "Vault or OpenBao"))
}

/// Describes an error status that does not concern a single path.
fn words(response: &HttpResponse) -> SourceError {
    let (said, plain) = match parse::<Errors>(response) {
        Ok(said) => (sanitize(&said.errors.join(", ")), SourceError::status(response.status)),
        Err(foreign) => (String::new(), foreign),
    };
    let meaning = match response.status {
        307 | 308 => "the server redirects to another node; use the address of the active node or of the cluster",
        503 => "the server is sealed or in maintenance",
        _ => "",
    };
    plain.map_text(|plain| match (said.as_str(), meaning) {
        ("", "") => plain.to_owned(),
        ("", meaning) => meaning.to_owned(),
        (said, "") if response.status == 429 => format!("{plain}: {said}"),
        (said, "") => said.to_owned(),
        (said, meaning) => format!("{meaning}: {said}"),
    })
}
