//! Resolves image tags to digests, through an engine that asks the registry.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use hyper::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Duration;

use crate::client::{Engine, Headers, escaped};
use crate::error::EngineError;
use crate::json::{self, AnyObject};
use crate::local::LocalEngine;

/// How long to wait for a registry to resolve a tag.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the digest of an image is unknown.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the registry is not responding")]
    Timeout,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct InspectedImage {
    id: String,
    /// Each as `REPOSITORY@DIGEST`.
    repo_digests: Vec<String>,
    identity: Identity,
}

/// How the engine got an image. Older engines do not record that.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Identity {
    pull: Option<Vec<AnyObject>>,
    build: Option<Vec<AnyObject>>,
}

/// An image in its registry.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Distribution {
    descriptor: Descriptor,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Descriptor {
    #[serde(deserialize_with = "json::optional")]
    digest: Option<String>,
}

/// The header with a registry login, or `None` if the login is not in Docker's format.
pub fn login_header(credentials: &[u8]) -> Option<Headers> {
    let is_login = serde_json::from_slice::<Value>(credentials).is_ok_and(|credentials| credentials.is_object());
    is_login.then(|| vec![("x-registry-auth", URL_SAFE.encode(credentials))])
}

/// Returns the image with the digest that its registry currently has for the tag, so that every node runs the same.
/// `None` if the image already has a digest, if it was built on this engine and never came from a registry, or if this
/// machine has no engine that can ask.
pub async fn resolve(
    local: &LocalEngine,
    image: &str,
    credentials: Option<&[u8]>,
) -> Result<Option<String>, RegistryError> {
    let Ok(engine) = local.connect().await else {
        return Ok(None);
    };
    if image.contains('@') {
        return Ok(None);
    }
    let inspected = engine.with_newest_api().read(&format!("/images/{}/json", escaped(image))).await;
    let origin = inspected.ok().map(|found| Origin::of(&found, image));
    let own_digest = match origin {
        Some(Origin::ThisEngine) => return Ok(None),
        Some(Origin::Unknown { digest }) => Some(digest),
        Some(Origin::Registry) | None => None,
    };
    let credentials = credentials.and_then(login_header).unwrap_or_default();
    let image = tagged(image);
    let digest = match digest_in_registry(&engine, &image, credentials.clone()).await {
        Err(error) if own_digest.is_some() && is_missing(&error, &image) => return Ok(None),
        found => found?,
    };
    // An image that was pulled before its tag moved is still in the registry. One that was built here is not.
    if let Some(own) = own_digest.filter(|own| Some(own) != digest.as_ref()) {
        let own = format!("{}@{own}", repository(&image));
        if digest_in_registry(&engine, &own, credentials).await.is_err_and(|error| is_missing(&error, &own)) {
            return Ok(None);
        }
    }
    Ok(digest.map(|digest| format!("{image}@{digest}")))
}

/// Where an image of this engine came from.
#[derive(Debug, PartialEq, Eq)]
enum Origin {
    Registry,
    ThisEngine,
    /// The containerd store gives every image a digest, and older engines do not record a pull.
    Unknown {
        digest: String,
    },
}

impl Origin {
    fn of(inspected: &InspectedImage, image: &str) -> Self {
        let prefix = format!("{}@", repository(image));
        let Some(digest) = inspected.repo_digests.iter().find_map(|digest| digest.strip_prefix(&prefix)) else {
            return Self::ThisEngine;
        };
        let identity = &inspected.identity;
        // Only in the containerd store, the digest is also the id.
        if inspected.id != digest || identity.pull.is_some() {
            Self::Registry
        } else if identity.build.is_some() {
            Self::ThisEngine
        } else {
            Self::Unknown { digest: digest.to_owned() }
        }
    }
}

async fn digest_in_registry(
    engine: &Engine,
    image: &str,
    credentials: Headers,
) -> Result<Option<String>, RegistryError> {
    let path = format!("/distribution/{}/json", escaped(image));
    let response =
        tokio::time::timeout(REGISTRY_TIMEOUT, engine.call(Method::GET, &path, credentials, Vec::new())).await;
    let found: Distribution = json::read(&response.map_err(|_elapsed| RegistryError::Timeout)??);
    Ok(found.descriptor.digest)
}

/// Whether the registry has answered that it lacks the image. Docker Hub denies access to unknown names, but a name
/// without an owner cannot be a private image.
fn is_missing(error: &RegistryError, image: &str) -> bool {
    let RegistryError::Engine(error) = error else { return false };
    let is_denied = matches!(error.status(), Some(401 | 403)) && !repository(image).contains('/');
    error.is_not_found() || error.mentions("manifest unknown") || is_denied
}

/// The image's name without tag and digest, shortened as the engine does it.
fn repository(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    let image = image.strip_prefix("docker.io/").unwrap_or(image);
    let image = image.strip_prefix("library/").unwrap_or(image);
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => name,
        _ => image,
    }
}

/// Adds `latest` to an image without a tag, because the engine would pull all tags otherwise.
pub fn tagged(image: &str) -> String {
    let name = image.rsplit('/').next().unwrap_or(image);
    if name.contains([':', '@']) { image.to_owned() } else { format!("{image}:latest") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_image_without_a_tag_gets_the_tag_latest() {
        for (image, pulled) in [
            ("redis", "redis:latest"),
            ("host:5000/team/redis", "host:5000/team/redis:latest"),
            ("redis:7", "redis:7"),
            ("redis@sha256:0", "redis@sha256:0"),
        ] {
            assert_eq!(tagged(image), pulled);
        }
    }

    #[test]
    fn the_repository_is_the_name_without_tag_and_digest() {
        for (image, expected) in [
            ("docker.io/library/redis:7", "redis"),
            ("host:5000/team/redis", "host:5000/team/redis"),
            ("host:5000/redis:7@sha256:0", "host:5000/redis"),
        ] {
            assert_eq!(repository(image), expected);
        }
    }

    #[test]
    fn a_digest_alone_does_not_show_a_pull_in_the_containerd_store() {
        let digests = ["app@sha256:d"];
        for (inspected, expected) in [
            (json!({ "Id": "sha256:c", "RepoDigests": [] }), Origin::ThisEngine),
            (json!({ "Id": "sha256:c", "RepoDigests": ["other@sha256:d"] }), Origin::ThisEngine),
            (json!({ "Id": "sha256:c", "RepoDigests": digests }), Origin::Registry),
            (json!({ "Id": "sha256:d", "RepoDigests": digests }), Origin::Unknown { digest: "sha256:d".into() }),
            (json!({ "Id": "sha256:d", "RepoDigests": digests, "Identity": { "Build": [{}] } }), Origin::ThisEngine),
            (json!({ "Id": "sha256:d", "RepoDigests": digests, "Identity": { "Pull": [{}] } }), Origin::Registry),
        ] {
            assert_eq!(Origin::of(&json::read(&inspected), "app:1"), expected, "{inspected}");
        }
    }

    #[test]
    fn only_an_answer_of_the_registry_shows_that_it_lacks_an_image() {
        for (status, image, expected) in
            [(404, "team/app:1", true), (403, "app:1", true), (403, "team/app:1", false), (500, "app:1", false)]
        {
            assert_eq!(
                is_missing(&EngineError::Response { status, message: String::new() }.into(), image),
                expected,
                "{status} {image}"
            );
        }
    }
}
