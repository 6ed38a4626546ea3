//! Tests that containers on this machine would find their secrets, by asking Docker to copy a file out of a container's
//! secrets mount.
//!
//! The machine may have no image at all. The test therefore imports an empty image, and never starts its container. The
//! engine still mounts the container's directories when it is asked to copy a file from them.

use std::sync::Arc;

use wardroom_api::v1::RunSpec;
use wardroom_engine::objects::Selinux;
use wardroom_engine::{Engine as Docker, EngineError, LocalEngine, Method, percent_encode};

use super::create::standalone_request;
use super::error::MISSING_BIND_SOURCE;
use super::{ContainerError, remove_container};
use crate::executor::Job;
use crate::files::CONTAINER_SECRETS_DIR;

/// A tar archive without entries.
const EMPTY_ARCHIVE: [u8; 1024] = [0; 1024];

pub(crate) enum ContainerTest {
    Passed,
    /// The machine has no engine, so nothing was tested.
    NoEngine,
}

/// Tests that a container can read the job's file at `target`. The test creates an image and a container called `name`,
/// and removes both again.
pub(crate) async fn read_in_container(
    engine: &LocalEngine,
    job: &Job,
    name: &str,
    target: &str,
) -> Result<ContainerTest, ContainerError> {
    if engine.info().await?.is_none() {
        return Ok(ContainerTest::NoEngine);
    }
    let docker = engine.connect().await?;
    let read_result = create_and_read(&docker, job, name, target).await;
    let remove_result = remove_container_and_image(&docker, name).await;

    let Err(error) = read_result.and(remove_result) else { return Ok(ContainerTest::Passed) };
    let error = engine.explain(error);
    if error.to_string().contains(MISSING_BIND_SOURCE) {
        return Err(ContainerError::FilesNotVisible(error));
    }
    Err(error.into())
}

/// Creates an empty image and a container, both called `name`, and has the engine copy the file at `target` out of the
/// container. The container never runs.
async fn create_and_read(docker: &Docker, job: &Job, name: &str, target: &str) -> Result<(), EngineError> {
    let import = format!("/images/create?fromSrc=-&repo={name}");
    docker.request_with_headers(Method::POST, &import, Vec::new(), EMPTY_ARCHIVE.to_vec()).await?;
    let run = RunSpec { image: name.to_owned(), command: vec!["never-started".to_owned()], ..RunSpec::default() };
    let job = Job { run: Arc::new(run), ..job.clone() };
    docker.post(&format!("/containers/create?name={name}"), &standalone_request(&job, Selinux::Off)).await?;

    // Go through `..data`, because `/run/secrets/TARGET` is a symlink. Docker would copy the link without reading the
    // file.
    let file = percent_encode(&format!("{CONTAINER_SECRETS_DIR}/..data/{target}"));
    docker
        .request_with_headers(Method::GET, &format!("/containers/{name}/archive?path={file}"), Vec::new(), Vec::new())
        .await?;
    Ok(())
}

async fn remove_container_and_image(docker: &Docker, name: &str) -> Result<(), EngineError> {
    remove_container(docker, name).await?;
    docker.delete(&format!("/images/{name}")).await
}
