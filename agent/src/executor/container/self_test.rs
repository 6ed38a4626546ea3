//! Has the engine read a file through the mount of a container, to test that containers would find their secrets.
//!
//! No image can be assumed on a machine. So the container has an empty one and never runs; the engine mounts its
//! directories to copy from them.

use std::sync::Arc;

use wardroom_api::v1::RunSpec;
use wardroom_engine::{Engine as Docker, EngineError, LocalEngine, Method, escaped};

use super::create::standalone_request;
use super::{ContainerError, remove_container};
use crate::executor::Job;
use crate::files::CONTAINER_SECRETS_DIR;

/// A tar archive without entries.
const EMPTY_ARCHIVE: [u8; 1024] = [0; 1024];

/// Returns whether there is an engine to try. `name` is for the image and the container, which are removed again.
pub(crate) async fn read_in_container(
    engine: &LocalEngine,
    job: &Job,
    name: &str,
    target: &str,
) -> Result<bool, ContainerError> {
    if engine.info().await?.is_none() {
        return Ok(false);
    }
    let docker = engine.connect().await?;
    let read = read(&docker, job, name, target).await;
    let removed = remove(&docker, name).await;
    read.and(removed).map(|()| true).map_err(|error| {
        let error = engine.explain(error);
        if error.to_string().contains("bind source path does not exist") {
            return ContainerError::FilesNotVisible(error);
        }
        error.into()
    })
}

async fn read(docker: &Docker, job: &Job, name: &str, target: &str) -> Result<(), EngineError> {
    let import = format!("/images/create?fromSrc=-&repo={name}");
    docker.call(Method::POST, &import, Vec::new(), EMPTY_ARCHIVE.to_vec()).await?;
    let run = RunSpec { image: name.to_owned(), command: vec!["never-started".to_owned()], ..RunSpec::default() };
    let job = Job { run: Arc::new(run), ..job.clone() };
    docker.post(&format!("/containers/create?name={name}"), &standalone_request(&job, false)).await?;
    // The target itself is a link, which the engine would copy without following it.
    let file = escaped(&format!("{CONTAINER_SECRETS_DIR}/..data/{target}"));
    docker.call(Method::GET, &format!("/containers/{name}/archive?path={file}"), Vec::new(), Vec::new()).await?;
    Ok(())
}

async fn remove(docker: &Docker, name: &str) -> Result<(), EngineError> {
    remove_container(docker, name).await?;
    docker.delete(&format!("/images/{name}")).await
}
