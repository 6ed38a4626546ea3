//! Resolves an image tag to a digest, and finds the credentials for its registry in Docker's `config.json` or its
//! credential helpers. The tag is resolved only once, so that all tasks run the same image. The workers receive the
//! credentials only with `--with-registry-auth`.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use wardroom_api::v1::{self, Confidential, Executor};
use wardroom_engine::{LocalEngine, registry};
use wardroom_report::Report;

use crate::connection::endpoint::{self, EnvLookup};
use crate::session::Session;

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct ImageOptions {
    /// Set the image
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    /// Send your registry credentials to the workers
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Do not pin the image to a digest; each worker resolves the tag itself
    #[arg(long)]
    pub no_resolve_image: bool,
}

/// With `--with-registry-auth`, returns the registry credentials for the new image, or else for the service's image.
pub async fn credentials(
    options: &ImageOptions,
    service: &str,
    session: &Session,
) -> Result<Option<v1::Confidential>, Report> {
    if !options.with_registry_auth {
        return Ok(None);
    }
    let image = if let Some(image) = &options.image {
        image.clone()
    } else {
        let spec = session.service(service).await?.spec.unwrap_or_default();
        spec.run.unwrap_or_default().image
    };
    registry_credentials(&image, &endpoint::environment)
}

/// The `current` image for [`resolve`] if there is no digest to fall back on.
pub const NO_CURRENT_IMAGE: &str = "";

/// Replaces the tag in `run.image` with the digest that the tag currently has in the registry.
///
/// `current` is the image that the service runs now, or [`NO_CURRENT_IMAGE`]. If the registry can't be reached, this
/// prints a note, and keeps the digest of `current` if that has the same tag, so that the tasks aren't replaced for no
/// reason.
pub async fn resolve(
    run: &mut v1::RunSpec,
    current: &str,
    credentials: Option<&v1::Confidential>,
    session: &mut Session,
) {
    if run.executor() != Executor::Container || run.image.is_empty() {
        return;
    }
    let engine = LocalEngine::from_environment();
    match registry::pin_digest(&engine, &run.image, credentials.map(|credentials| credentials.bytes.as_slice())).await {
        Ok(Some(image)) => run.image = image,
        // The image has a digest already, was built locally, or this machine has no engine to ask the registry.
        Ok(None) => {}
        Err(reason) => {
            let keeps_digest = is_pinned_form_of(current, &run.image);
            let fallback =
                if keeps_digest { "the service keeps its current digest" } else { "each node resolves the tag itself" };
            session
                .output
                .note(&format!("image {} cannot be resolved to a digest, so {fallback}: {reason}", run.image));
            if keeps_digest {
                current.clone_into(&mut run.image);
            }
        }
    }
}

/// Whether `resolved` is `image` pinned to a digest. An image without a tag means `latest`.
fn is_pinned_form_of(resolved: &str, image: &str) -> bool {
    let Some(suffix) = resolved.strip_prefix(image) else { return false };
    suffix.starts_with('@') || suffix.starts_with(":latest@")
}

/// The fields that wardroom reads from `config.json`, the configuration file of Docker's client.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientConfig {
    /// A [`StoredCredentials`] for each registry, in the order of the file.
    auths: Option<Map<String, Value>>,
    /// The credential helper program to use for specific registries, by registry address.
    cred_helpers: Option<BTreeMap<String, String>>,
    /// The credential helper program for any registry that isn't in `cred_helpers`.
    creds_store: Option<String>,
}

#[derive(Deserialize)]
struct StoredCredentials {
    #[serde(rename = "identitytoken")]
    identity_token: Option<String>,
    /// `NAME:PASSWORD` in base64.
    auth: Option<String>,
}

/// The answer of a credential helper.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperCredentials {
    /// The user name, or the literal text `<token>` if `secret` is an identity token instead of a password.
    username: Option<String>,
    secret: Option<String>,
}

/// The address under which Docker's client stores the credentials for Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// Looks up the user's credentials for the registry of `image`, and returns them as the JSON that the Docker Engine
/// expects. Returns `None` if there are none, which is fine for a public image.
pub fn registry_credentials(image: &str, environment: EnvLookup<'_>) -> Result<Option<Confidential>, Report> {
    let Some(path) = docker_config_path(environment) else {
        return Ok(None);
    };
    let display_path = path.display();
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            return Err(Report::failure(format!("cannot read {display_path}: {error}")).hint("check its permissions"));
        }
    };
    let config: Value = serde_json::from_slice(&bytes).map_err(|error| {
        Report::failure(format!("{display_path} is not valid JSON: {error}"))
            .hint("run `docker login` to create it again")
    })?;

    let server = registry_address(image);
    let config = ClientConfig::deserialize(config).unwrap_or_default();
    let registry_helper = config.cred_helpers.as_ref().and_then(|helpers| helpers.get(server));
    let helper = registry_helper.or(config.creds_store.as_ref());
    let credentials = match helper {
        Some(helper) => run_helper(helper, server)?,
        None => config.auths.and_then(|auths| stored_credentials(&auths, server)),
    };
    Ok(credentials.map(|credentials| Confidential::new(credentials.to_string().into_bytes())))
}

fn docker_config_path(environment: EnvLookup<'_>) -> Option<PathBuf> {
    let directory = match environment("DOCKER_CONFIG") {
        Some(directory) => PathBuf::from(directory),
        None => PathBuf::from(environment("HOME")?).join(".docker"),
    };
    Some(directory.join("config.json"))
}

/// Returns the registry of an image: the part before the first slash if it looks like a hostname, or else Docker Hub.
pub fn registry_address(image: &str) -> &str {
    let Some((host, _)) = image.split_once('/') else { return DOCKER_HUB };
    let is_hostname = host.contains(['.', ':']) || host == "localhost";
    let is_hub = matches!(host, "docker.io" | "index.docker.io");
    if is_hostname && !is_hub { host } else { DOCKER_HUB }
}

/// Removes the scheme and the path from an address.
fn host_part(address: &str) -> &str {
    let address = address.trim_start_matches("https://").trim_start_matches("http://");
    address.split('/').next().unwrap_or_default()
}

/// Finds the entry of a server in `auths`, whose keys may have a scheme and a path. An exact match is preferred.
fn find_auth_entry<'a>(auths: &'a Map<String, Value>, server: &str) -> Option<&'a Value> {
    if let Some(entry) = auths.get(server) {
        return Some(entry);
    }
    let (_, entry) = auths.iter().find(|(address, _)| host_part(address) == host_part(server))?;
    Some(entry)
}

/// Returns the credentials that `config.json` stores for a server, in the engine's format.
fn stored_credentials(auths: &Map<String, Value>, server: &str) -> Option<Value> {
    let entry = StoredCredentials::deserialize(find_auth_entry(auths, server)?).ok()?;
    if let Some(token) = entry.identity_token {
        return Some(json!({ "identitytoken": token, "serveraddress": server }));
    }
    // `auth` is `NAME:PASSWORD` in base64. Like Docker's client, we ignore NUL bytes after the password.
    let decoded = STANDARD.decode(entry.auth?).ok()?;
    let (name, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some(json!({ "username": name, "password": password.trim_end_matches('\0'), "serveraddress": server }))
}

/// Asks a Docker credential helper for the credentials of `server`, by running `docker-credential-NAME get`. Returns
/// `None` if the helper has none.
fn run_helper(helper: &str, server: &str) -> Result<Option<Value>, Report> {
    let program = format!("docker-credential-{helper}");
    let mut child = Command::new(&program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| helper_error(&program, server, &error.to_string()))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A write error is ignored, because the helper's exit status shows whether it has failed.
        let _ = stdin.write_all(server.as_bytes());
    }

    let output = child.wait_with_output().map_err(|error| helper_error(&program, server, &error.to_string()))?;
    if !output.status.success() {
        let text = String::from_utf8_lossy(&output.stdout);
        if text.contains("credentials not found") {
            return Ok(None);
        }
        return Err(helper_error(&program, server, text.trim()));
    }

    let HelperCredentials { username, secret } = serde_json::from_slice(&output.stdout)
        .map_err(|_| helper_error(&program, server, "its response is not valid JSON"))?;
    // In the helpers' protocol, the user name `<token>` means that the secret is a token instead of a password.
    let credentials = if username.as_deref() == Some("<token>") {
        json!({ "identitytoken": secret, "serveraddress": server })
    } else {
        json!({ "username": username, "password": secret, "serveraddress": server })
    };
    Ok(Some(credentials))
}

fn helper_error(program: &str, server: &str, reason: &str) -> Report {
    Report::failure(format!("{program} returned no credentials for {server}: {reason}"))
        .hint("try `docker login`, or remove --with-registry-auth if the image is public")
}

#[cfg(test)]
mod tests {
    use super::is_pinned_form_of;

    #[test]
    fn a_digest_is_kept_only_for_the_same_tag() {
        for (resolved, image, keeps_digest) in [
            ("redis:7@sha256:0", "redis:7", true),
            ("redis:latest@sha256:0", "redis", true),
            ("redis:7@sha256:0", "redis:8", false),
            ("redis:7@sha256:0", "redis", false),
            ("redis:7", "redis:7", false),
            ("", "redis:7", false),
        ] {
            assert_eq!(is_pinned_form_of(resolved, image), keeps_digest, "{resolved} for {image}");
        }
    }
}

#[cfg(test)]
mod registry_auth_tests {

    use super::*;

    #[test]
    fn the_registry_is_part_of_the_image_name() {
        for (image, expected) in [
            ("redis:7", DOCKER_HUB),
            ("library/redis", DOCKER_HUB),
            ("docker.io/library/redis", DOCKER_HUB),
            ("127.0.0.1:5000/web:1", "127.0.0.1:5000"),
            ("localhost/web", "localhost"),
            ("ghcr.io/a/b@sha256:00", "ghcr.io"),
        ] {
            assert_eq!(registry_address(image), expected, "{image}");
        }
    }

    #[test]
    fn logins_come_from_dockers_config_and_credential_helpers() {
        let folder = tempfile::tempdir().unwrap();
        let helper = folder.path().join("docker-credential-mock");
        wardroom_workbench::executable::write(
            &helper,
            "#!/bin/sh\nread -r server\necho \"{\\\"Username\\\":\\\"h\\\",\\\"Secret\\\":\\\"$server\\\"}\"\n",
        );
        let config = json!({
            "auths": {
                "127.0.0.1:5000": {"auth": STANDARD.encode("ada:pw:x")},
                "https://r.example/v1/": {"identitytoken": "t"},
            },
            "credHelpers": {"h.example": helper.to_str().unwrap().split("docker-credential-").last().unwrap()},
        });
        std::fs::write(folder.path().join("config.json"), config.to_string()).unwrap();
        let here = folder.path().as_os_str().to_owned();
        let variable = |name: &str| (name == "DOCKER_CONFIG").then(|| here.clone());
        let found = |image: &str| {
            let credentials = registry_credentials(image, &variable).unwrap()?;
            Some(serde_json::from_slice::<Value>(&credentials.bytes).unwrap())
        };
        let ada = found("127.0.0.1:5000/web").unwrap();
        assert_eq!((&ada["username"], &ada["password"]), (&json!("ada"), &json!("pw:x")));
        assert_eq!(found("r.example/web").unwrap()["identitytoken"], "t");
        assert!(found("other.example/web").is_none());
        let missing = registry_credentials("h.example/web", &variable).err().unwrap();
        assert!(missing.message.contains("docker-credential-mock"), "{missing}");
    }
}
