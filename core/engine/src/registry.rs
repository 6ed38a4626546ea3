//! Resolves image tags to digests, by having this host's engine ask the registry.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use hyper::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Duration;

use crate::client::{Engine, Headers, percent_encode};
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
    /// The image's digests, each as `REPOSITORY@DIGEST`.
    repo_digests: Vec<String>,
    identity: Identity,
}

/// The engine's record of how it got an image: by pulling it or by building it. Older engines record neither.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Identity {
    pull: Option<Vec<AnyObject>>,
    build: Option<Vec<AnyObject>>,
}

/// What a registry reports about an image.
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

/// Returns the header that passes the credentials for a registry to the engine. Returns `None` if the credentials are
/// not a JSON object, as Docker's format requires.
pub fn credentials_header(credentials: &[u8]) -> Option<Headers> {
    let document: Value = serde_json::from_slice(credentials).ok()?;
    document.is_object().then(|| vec![("x-registry-auth", URL_SAFE.encode(credentials))])
}

/// Pins an image to the digest that its registry currently has for its tag, so that every node runs the same image.
///
/// Returns `None` if the image should be used as it is: if it has a digest already, if it was built on this engine and
/// is not in the registry, or if this machine has no engine that could ask the registry.
pub async fn pin_digest(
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

    // This is the digest of the engine's own copy of the image, if the engine cannot tell whether it built that copy.
    let digest_of_unknown_origin = match find_origin(&engine, image).await {
        Some(Origin::ThisEngine) => return Ok(None),
        Some(Origin::Unknown { digest }) => Some(digest),
        Some(Origin::Registry) | None => None,
    };

    let headers = credentials.and_then(credentials_header).unwrap_or_default();
    let image = with_default_tag(image);
    let registry_digest = match query_registry(&engine, &image, headers.clone()).await {
        Ok(digest) => digest,
        // The engine has this image but the registry does not, so the image must have been built locally.
        Err(error) if digest_of_unknown_origin.is_some() && is_missing(&error, &image) => return Ok(None),
        Err(error) => return Err(error),
    };

    // The local image differs from the one that the tag has in the registry. Either it was built locally, or it was
    // pulled before the tag moved to a newer image. To find out, ask the registry for the local image's digest. If the
    // registry does not know it, the image is a local build and is not pinned.
    if let Some(local_digest) = digest_of_unknown_origin
        && registry_digest.as_ref() != Some(&local_digest)
    {
        let local_image = format!("{}@{local_digest}", repository(&image));
        let result = query_registry(&engine, &local_image, headers).await;
        if result.is_err_and(|error| is_missing(&error, &local_image)) {
            return Ok(None);
        }
    }
    Ok(registry_digest.map(|digest| format!("{image}@{digest}")))
}

/// Where an image in this engine came from.
#[derive(Debug, PartialEq, Eq)]
enum Origin {
    Registry,
    ThisEngine,
    /// The engine cannot tell whether it has pulled or built the image. This happens with the containerd image store,
    /// which gives even locally built images a digest, if the engine is too old to record an image's origin.
    Unknown {
        digest: String,
    },
}

impl Origin {
    /// Determines the origin from the engine's description of the image with the name `image`.
    fn from_inspection(inspection: &InspectedImage, image: &str) -> Self {
        let prefix = format!("{}@", repository(image));
        let Some(digest) = inspection.repo_digests.iter().find_map(|digest| digest.strip_prefix(&prefix)) else {
            return Self::ThisEngine;
        };
        // Docker has two image stores. The containerd store uses the digest as the image's id, so a different id means
        // the classic store. There, an image has a digest only if it is from a registry.
        let is_in_classic_store = inspection.id != digest;
        // Only newer engines record whether they have pulled or built an image.
        let was_pulled = inspection.identity.pull.is_some();
        let was_built = inspection.identity.build.is_some();
        if is_in_classic_store || was_pulled {
            Self::Registry
        } else if was_built {
            Self::ThisEngine
        } else {
            Self::Unknown { digest: digest.to_owned() }
        }
    }
}

/// Finds out where the engine's copy of an image came from. Returns `None` if the engine cannot describe the image,
/// usually because it does not have it.
async fn find_origin(engine: &Engine, image: &str) -> Option<Origin> {
    let path = format!("/images/{}/json", percent_encode(image));
    let inspection = engine.with_newest_api().read(&path).await.ok()?;
    Some(Origin::from_inspection(&inspection, image))
}

/// Has the engine ask the registry for the digest of an image.
async fn query_registry(engine: &Engine, image: &str, headers: Headers) -> Result<Option<String>, RegistryError> {
    let path = format!("/distribution/{}/json", percent_encode(image));
    let request = engine.request_with_headers(Method::GET, &path, headers, Vec::new());
    let response =
        tokio::time::timeout(REGISTRY_TIMEOUT, request).await.map_err(|_elapsed| RegistryError::Timeout)??;
    let distribution: Distribution = json::read(&response);
    Ok(distribution.descriptor.digest)
}

/// Whether an error shows that the registry does not have an image.
fn is_missing(error: &RegistryError, image: &str) -> bool {
    let RegistryError::Engine(error) = error else { return false };
    // For an image that does not exist, Docker Hub answers "access denied", just as for a private image. But a private
    // image has an owner in its name, as in `acme/web`. For a name without an owner, a denial means "not found".
    let is_denied = matches!(error.status(), Some(401 | 403));
    let could_be_private = repository(image).contains('/');
    error.is_not_found() || error.mentions("manifest unknown") || (is_denied && !could_be_private)
}

/// Returns the name of an image without its tag and digest. Like the engine, it leaves out `docker.io/library/`.
fn repository(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    let image = image.strip_prefix("docker.io/").unwrap_or(image);
    let image = image.strip_prefix("library/").unwrap_or(image);
    match image.rsplit_once(':') {
        // A colon before a slash belongs to the registry's port, and not to a tag.
        Some((name, tag)) if !tag.contains('/') => name,
        _ => image,
    }
}

/// Adds `:latest` to an image that has neither a tag nor a digest, because the engine would otherwise pull all tags.
pub fn with_default_tag(image: &str) -> String {
    let last_segment = image.rsplit('/').next().unwrap_or(image);
    if last_segment.contains([':', '@']) { image.to_owned() } else { format!("{image}:latest") }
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
            assert_eq!(with_default_tag(image), pulled);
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
            assert_eq!(Origin::from_inspection(&json::read(&inspected), "app:1"), expected, "{inspected}");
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
