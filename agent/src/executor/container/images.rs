//! Pulls an image that the node lacks, and resolves image tags to digests. Pulls use the registry login of the service,
//! and report their progress.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use futures_util::StreamExt;
use serde_json::Value;
use tokio::time::{Duration, Instant};
use wardroom_engine::{Engine as Docker, EngineError, Headers, Method, escaped, json};

use super::create;
use super::engine::Engine;
use super::error::{ContainerError, PullError, RegistryError};
use super::objects::{Distribution, InspectedImage, Progress, PullMessage};
use crate::executor::Job;

/// How long to wait for a registry to resolve a tag.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two progress reports for an image. It is long, because each goes into the cluster's log.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn inspect(docker: &Docker, image: &str) -> Result<InspectedImage, EngineError> {
    docker.read(&format!("/images/{}/json", escaped(image))).await
}

/// Pulls a missing image. An existing one is never updated, because services name the digests of their images.
pub(crate) async fn fetch(
    job: &Job,
    docker: &Docker,
    engine: &Engine,
    report: impl Fn(String),
) -> Result<(), ContainerError> {
    match inspect(docker, &job.run.image).await {
        Ok(_image) => Ok(()),
        Err(error) if error.is_not_found() => pull(job, docker, engine, report).await,
        Err(error) => Err(engine.explain(error).into()),
    }
}

pub(super) async fn pull(
    job: &Job,
    docker: &Docker,
    engine: &Engine,
    report: impl Fn(String),
) -> Result<(), ContainerError> {
    download(job, docker, engine, report).await.map_err(|source| ContainerError::Pull {
        image: job.run.image.clone(),
        has_login: job.login.0.is_some(),
        source: Box::new(source),
    })
}

/// The header with a registry login, or `None` if the login is not in Docker's format.
fn header(login: &[u8]) -> Option<Headers> {
    let is_login = serde_json::from_slice::<Value>(login).is_ok_and(|login| login.is_object());
    is_login.then(|| vec![("x-registry-auth", URL_SAFE.encode(login))])
}

async fn download(job: &Job, docker: &Docker, engine: &Engine, report: impl Fn(String)) -> Result<(), PullError> {
    let platform = create::platform(&job.run);
    let path = format!("/images/create?fromImage={}&platform={}", escaped(&tagged(&job.run.image)), escaped(platform));
    let login = job.login.0.as_ref();
    let login = login.map(|login| header(login.bytes.expose()).ok_or(PullError::InvalidLogin)).transpose()?;
    let mut pulling = docker.objects(Method::POST, path, login.unwrap_or_default());
    let mut layers = Layers::default();
    let mut report_at = Instant::now();
    while let Some(line) = pulling.next().await {
        let message: PullMessage = json::read(&line.map_err(|error| PullError::Engine(engine.explain(error)))?);
        if let Some(error) = message.error_detail {
            return Err(PullError::Aborted { message: error.message });
        }
        layers.update(message);
        if Instant::now() >= report_at {
            report_at = Instant::now() + PROGRESS_INTERVAL;
            report(layers.describe(&job.run.image));
        }
    }
    Ok(())
}

/// Returns the image with the digest that its registry currently has for the tag, so that every node runs the same.
/// `None` if the image already has a digest, or was built on this engine and never came from a registry.
pub(crate) async fn resolve(
    docker: &Docker,
    image: &str,
    login: Option<&[u8]>,
) -> Result<Option<String>, RegistryError> {
    if image.contains('@') {
        return Ok(None);
    }
    let origin = inspect(&docker.with_newest_api(), image).await.ok().map(|found| Origin::of(&found, image));
    let own_digest = match origin {
        Some(Origin::ThisEngine) => return Ok(None),
        Some(Origin::Unknown { digest }) => Some(digest),
        Some(Origin::Registry) | None => None,
    };
    let login = login.and_then(header).unwrap_or_default();
    let image = tagged(image);
    let digest = match digest_in_registry(docker, &image, login.clone()).await {
        Err(error) if own_digest.is_some() && is_missing(&error, &image) => return Ok(None),
        found => found?,
    };
    // An image that was pulled before its tag moved is still in the registry. One that was built here is not.
    if let Some(own) = own_digest.filter(|own| Some(own) != digest.as_ref()) {
        let own = format!("{}@{own}", repository(&image));
        if digest_in_registry(docker, &own, login).await.is_err_and(|error| is_missing(&error, &own)) {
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

async fn digest_in_registry(docker: &Docker, image: &str, login: Headers) -> Result<Option<String>, RegistryError> {
    let path = format!("/distribution/{}/json", escaped(image));
    let response = tokio::time::timeout(REGISTRY_TIMEOUT, docker.call(Method::GET, &path, login, Vec::new())).await;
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
fn tagged(image: &str) -> String {
    let name = image.rsplit('/').next().unwrap_or(image);
    if name.contains([':', '@']) { image.to_owned() } else { format!("{image}:latest") }
}

/// The progress of each layer.
#[derive(Default)]
struct Layers(BTreeMap<String, Progress>);

impl Layers {
    fn update(&mut self, message: PullMessage) {
        if message.status == "Downloading" {
            self.0.insert(message.id, message.progress_detail);
        }
    }

    fn describe(&self, image: &str) -> String {
        let received: i64 = self.0.values().map(|layer| layer.current).sum();
        match self.0.values().map(|layer| layer.total).sum::<i64>() {
            0 => format!("pulling image {image}"),
            total => format!("pulling image {image}: {} of {} MB", received / 1_000_000, total / 1_000_000),
        }
    }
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
    fn the_progress_adds_up_all_layers() {
        let mut layers = Layers::default();
        assert_eq!(layers.describe("a"), "pulling image a");
        for (id, current) in [("x", 1_000_000), ("y", 2_000_000), ("x", 3_000_000)] {
            let progress = json!({ "current": current, "total": 4_000_000 });
            layers.update(json::read(&json!({ "id": id, "status": "Downloading", "progressDetail": progress })));
        }
        assert_eq!(layers.describe("a"), "pulling image a: 5 of 8 MB");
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
