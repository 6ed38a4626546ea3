//! Creates symlinks inside a container for secrets that should appear at an absolute path, such as `/etc/app/key`.
//!
//! Each link points into `/run/secrets`, where the real file is replaced together with the task's other files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::json;
use wardroom_api::spec::mistakes::{Mistake, is_anonymous_volume, name_in_var_run};
use wardroom_api::v1::{Mount, RunSpec};
use wardroom_engine::objects::{Created, PathStat};
use wardroom_engine::{Engine as Docker, EngineError, Method, json};

use super::error::SetUpError;
use super::labels::{LINKS_LABEL, OwnerLabels};
use super::requests::remove_container;
use super::{create, images};
use crate::files::{ABSOLUTE_DIR, CONTAINER_SECRETS_DIR};

/// Creates a link in the container at each of the `paths`, and the missing directories above them.
pub(super) async fn create_links(
    docker: &Docker,
    container: &str,
    mounts: &[Mount],
    paths: &[String],
) -> Result<(), SetUpError> {
    let mut file_system = ContainerFileSystem { docker, container, cache: BTreeMap::new() };
    let links = plan_links(&mut file_system, mounts, paths).await?;
    let mut missing_directories = BTreeSet::new();
    for directory in parent_directories(links.keys()) {
        if file_system.stat(&directory).await?.is_none() {
            missing_directories.insert(directory);
        }
    }

    let archive = build_archive(&missing_directories, &links).map_err(SetUpError::LinkTooLong)?;
    // A link must not replace a directory of the image.
    let path = format!("/containers/{container}/archive?path=/&noOverwriteDirNonDir=true");
    docker
        .request_with_headers(Method::PUT, &path, vec![("content-type", "application/x-tar".to_owned())], archive)
        .await?;
    Ok(())
}

/// Returns the links to create, as a map from the real location of each to the file that it points to. Refuses a path
/// that resolves into one of the `mounts`, because the engine would write through the mount into the node's own files.
async fn plan_links(
    file_system: &mut ContainerFileSystem<'_>,
    mounts: &[Mount],
    paths: &[String],
) -> Result<BTreeMap<String, String>, SetUpError> {
    let mut mount_points = Vec::new();
    for mount in mounts.iter().filter(|mount| !is_anonymous_volume(mount)) {
        mount_points.push((file_system.real_path(&mount.target).await?, mount));
    }

    let mut links = BTreeMap::new();
    for path in paths {
        let (directory, name) = path.rsplit_once('/').unwrap_or_default();
        let location = format!("{}/{name}", file_system.real_path(directory).await?);
        if is_below(&location, CONTAINER_SECRETS_DIR) && name_in_var_run(path).is_some() {
            // The path is below `/var/run/secrets`, which this image resolves to `/run/secrets`. The worker has already
            // put a link with this name into that directory.
            continue;
        }
        if let Some((_, mount)) = mount_points.iter().find(|(mount_point, _)| is_below(&location, mount_point)) {
            // Earlier wardroom releases did create links inside mounts. If such a link is there, keep using it.
            if file_system.is_link_to_secrets(&location).await? {
                continue;
            }
            let mistake = Mistake::TargetInMount { target: path.clone(), mount: mount.target.clone() };
            return Err(SetUpError::Setting(mistake));
        }
        links.insert(location, format!("{CONTAINER_SECRETS_DIR}/{ABSOLUTE_DIR}{path}"));
    }
    Ok(links)
}

fn is_below(path: &str, directory: &str) -> bool {
    Path::new(path).starts_with(directory)
}

/// The file system of a container with its mounts, as seen through the engine.
struct ContainerFileSystem<'a> {
    docker: &'a Docker,
    container: &'a str,
    cache: BTreeMap<String, Option<PathStat>>,
}

impl ContainerFileSystem<'_> {
    /// Returns `None` if nothing exists at `path`.
    async fn stat(&mut self, path: &str) -> Result<Option<PathStat>, EngineError> {
        if let Some(stat) = self.cache.get(path) {
            return Ok(stat.clone());
        }
        let stat = self.docker.stat(self.container, path).await?;
        self.cache.insert(path.to_owned(), stat.clone());
        Ok(stat)
    }

    /// Resolves all links in `path`. The root directory is returned as an empty string.
    async fn real_path(&mut self, path: &str) -> Result<String, EngineError> {
        let mut real_path = String::new();
        for name in path.split('/').filter(|name| !name.is_empty() && *name != ".") {
            real_path = format!("{real_path}/{name}");
            if let Some(stat) = self.stat(&real_path).await?
                && !stat.link_target.is_empty()
            {
                // The engine reports a link's final target as an absolute path, so it replaces the whole path so far.
                stat.link_target.trim_end_matches('/').clone_into(&mut real_path);
            }
        }
        Ok(real_path)
    }

    async fn is_link_to_secrets(&mut self, path: &str) -> Result<bool, EngineError> {
        Ok(self.stat(path).await?.is_some_and(|stat| is_below(&stat.link_target, CONTAINER_SECRETS_DIR)))
    }
}

/// Creates a copy of the service's image with links at `paths`, by committing a temporary container that never runs.
/// Returns the id of the new image, which the caller must remove.
pub(super) async fn create_image(
    docker: &Docker,
    container: &str,
    run: &RunSpec,
    owner: OwnerLabels,
    paths: &[String],
) -> Result<String, SetUpError> {
    let name = format!("{container}.links");
    let config = images::inspect(docker, &run.image).await?.config;
    // A commit omits the volumes, and with them the links.
    for volume in config.volumes.keys() {
        if let Some(path) = paths.iter().find(|path| is_below(path, volume) && name_in_var_run(path).is_none()) {
            return Err(SetUpError::Setting(Mistake::CoveredTarget { target: path.clone(), mount: volume.clone() }));
        }
    }
    let has_command = !config.cmd.is_empty() || !config.entrypoint.is_empty();
    // The engine refuses to create a container without a command, even if it never runs.
    let command = (!has_command).then_some(["no command was given"]);
    let mut labels = BTreeMap::from(owner);
    labels.insert(LINKS_LABEL, String::new());
    let body = json!({ "Image": run.image, "Cmd": command, "Labels": labels });

    // An earlier attempt may have left its temporary container.
    remove_container(docker, &name).await?;
    docker.post(&create::path(&name, run), &body).await?;
    let image_id = commit_with_links(docker, &name, &labels, paths).await;
    remove_container(docker, &name).await?;
    image_id
}

/// Creates a symlink to a secret file at each of the `paths` in `container`, saves the container as an image with these
/// `labels`, and returns the id of the image.
async fn commit_with_links(
    docker: &Docker,
    container: &str,
    labels: &BTreeMap<&str, String>,
    paths: &[String],
) -> Result<String, SetUpError> {
    create_links(docker, container, &[], paths).await?;
    let response = docker.post(&format!("/commit?container={container}"), &json!({ "Labels": labels })).await?;
    Ok(json::read::<Created>(&response).id)
}

/// All directories above the `paths` except the root, sorted so that each comes before its subdirectories.
fn parent_directories<'a>(paths: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
    let mut directories = BTreeSet::new();
    for path in paths {
        for (index, _) in path.match_indices('/') {
            if index > 0 {
                directories.insert(path[..index].to_owned());
            }
        }
    }
    directories
}

/// Builds a tar archive with the `directories` and the `links`, which map each link's path to the file it points to.
fn build_archive(directories: &BTreeSet<String>, links: &BTreeMap<String, String>) -> std::io::Result<Vec<u8>> {
    // Paths in an archive are relative, so `[1..]` drops the leading slash.
    let mut archive = tar::Builder::new(Vec::new());
    for directory in directories {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o755);
        header.set_size(0);
        archive.append_data(&mut header, format!("{}/", &directory[1..]), std::io::empty())?;
    }
    for (link, file) in links {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_mode(0o777);
        header.set_size(0);
        archive.append_link(&mut header, &link[1..], file)?;
    }
    archive.into_inner()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_contains_the_missing_directories_and_the_links() {
        let paths = ["/etc/tls/deep/key.pem".to_owned(), "/token".to_owned()];
        let above = parent_directories(paths.iter());
        assert_eq!(above.iter().map(String::as_str).collect::<Vec<_>>(), ["/etc", "/etc/tls", "/etc/tls/deep"]);
        let missing = ["/etc/tls".to_owned(), "/etc/tls/deep".to_owned()].into();
        let bytes = build_archive(
            &missing,
            &paths.map(|path| (path.clone(), format!("{CONTAINER_SECRETS_DIR}/{ABSOLUTE_DIR}{path}"))).into(),
        )
        .unwrap();
        let mut read = tar::Archive::new(bytes.as_slice());
        let entries: Vec<(String, Option<String>)> = read
            .entries()
            .unwrap()
            .map(|entry| {
                let entry = entry.unwrap();
                let link = entry.link_name().unwrap().map(|link| link.display().to_string());
                (entry.path().unwrap().display().to_string(), link)
            })
            .collect();
        assert_eq!(
            entries,
            [
                ("etc/tls/".to_owned(), None),
                ("etc/tls/deep/".to_owned(), None),
                ("etc/tls/deep/key.pem".to_owned(), Some("/run/secrets/..absolute/etc/tls/deep/key.pem".to_owned())),
                ("token".to_owned(), Some("/run/secrets/..absolute/token".to_owned())),
            ]
        );
    }
}
