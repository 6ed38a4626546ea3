//! Pulls an image that the node lacks, with the service's registry credentials, and reports the progress.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use tokio::time::{Duration, Instant};
use wardroom_engine::registry::{credentials_header, with_default_tag};
use wardroom_engine::{Engine as Docker, EngineError, LocalEngine, Method, json, percent_encode};

use super::create;
use super::error::{ContainerError, PullError};
use super::objects::{InspectedImage, Progress, PullMessage};
use crate::executor::Job;

/// The minimum time between two progress reports during an image pull. It is long because each report adds an entry to
/// the cluster's Raft log.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn inspect(docker: &Docker, image: &str) -> Result<InspectedImage, EngineError> {
    docker.read(&format!("/images/{}/json", percent_encode(image))).await
}

/// Pulls the job's image if the node lacks it, and passes the progress to `report`. An existing image is never updated,
/// because services specify their images by digest.
pub(crate) async fn fetch(
    job: &Job,
    docker: &Docker,
    engine: &LocalEngine,
    report: impl Fn(String),
) -> Result<(), ContainerError> {
    match inspect(docker, &job.run.image).await {
        Ok(_image) => Ok(()),
        Err(error) if error.is_not_found() => pull(job, docker, engine, report).await,
        Err(error) => Err(engine.explain(error).into()),
    }
}

/// Pulls the job's image, even if the node has one of that name.
pub(super) async fn pull(
    job: &Job,
    docker: &Docker,
    engine: &LocalEngine,
    report: impl Fn(String),
) -> Result<(), ContainerError> {
    download(job, docker, engine, report).await.map_err(|source| ContainerError::Pull {
        image: job.run.image.clone(),
        has_credentials: job.credentials.0.is_some(),
        source: Box::new(source),
    })
}

async fn download(job: &Job, docker: &Docker, engine: &LocalEngine, report: impl Fn(String)) -> Result<(), PullError> {
    let platform = create::platform(&job.run);
    let path = format!(
        "/images/create?fromImage={}&platform={}",
        percent_encode(&with_default_tag(&job.run.image)),
        percent_encode(platform)
    );
    let headers = match &job.credentials.0 {
        Some(credentials) => credentials_header(credentials.bytes.expose()).ok_or(PullError::InvalidCredentials)?,
        None => Vec::new(),
    };

    let mut lines = docker.stream_json_lines(Method::POST, path, headers);
    let mut layers = Layers::default();
    let mut report_at = Instant::now();
    while let Some(line) = lines.next().await {
        let line = line.map_err(|error| PullError::Engine(engine.explain(error)))?;
        let message: PullMessage = json::read(&line);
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

/// The progress of each layer of an image, by the layer's id.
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
    fn the_progress_adds_up_all_layers() {
        let mut layers = Layers::default();
        assert_eq!(layers.describe("a"), "pulling image a");
        for (id, current) in [("x", 1_000_000), ("y", 2_000_000), ("x", 3_000_000)] {
            let progress = json!({ "current": current, "total": 4_000_000 });
            layers.update(json::read(&json!({ "id": id, "status": "Downloading", "progressDetail": progress })));
        }
        assert_eq!(layers.describe("a"), "pulling image a: 5 of 8 MB");
    }
}
