//! Reads and lists secrets in Vault or OpenBao. Both versions of the KV store are supported.

mod api;
mod login;

use std::collections::BTreeMap;

use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use wardroom_keys::SecretBytes;

use self::api::{Credentials, call_api, describe_error, parse_data};
use self::login::{check_secret_id_is_reusable, log_in, with_token};
pub(crate) use self::login::{expiry_warning, renew};
use crate::field::pick_field;
use crate::token_cache::Token;
use crate::{Key, LISTED_MAX, SourceError, SourceRequest, sanitize};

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
    let kv_version = configured_version.filter(|_| !is_static_role(path)).or(mount.kv_version());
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
