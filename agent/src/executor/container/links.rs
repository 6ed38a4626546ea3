//! Creates links inside a container for secrets that are granted at absolute paths. The files themselves are in the
//! task's directory, and are replaced with the set.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::json;
use wardroom_api::spec::mistakes::{Mistake, is_own_volume, name_in_var_run};
use wardroom_api::v1::{Mount, RunSpec};
use wardroom_engine::objects::{Created, PathStat};
use wardroom_engine::{Engine as Docker, EngineError, Method, json};

use super::error::SetUpError;
use super::labels::LINKS_LABEL;
use super::requests::remove_container;
use super::{create, images};
use crate::files::{ABSOLUTE_DIR, CONTAINER_SECRETS_DIR};

/// Creates a link at each of `paths`, and the missing directories above them. The engine would write through `mounts`
/// into the node's own files, so a path that leads into one is refused, whichever links it takes.
pub(super) async fn put(
    docker: &Docker,
    container: &str,
    mounts: &[Mount],
    paths: &[String],
) -> Result<(), SetUpError> {
    let mut tree = Tree { docker, container, known: BTreeMap::new() };
    let mut mounted = Vec::new();
    for mount in mounts.iter().filter(|mount| !is_own_volume(mount)) {
        mounted.push((tree.real_path(&mount.target).await?, &mount.target));
    }
    let mut links = BTreeMap::new();
    for path in paths {
        let (directory, name) = path.rsplit_once('/').unwrap_or_default();
        let place = format!("{}/{name}", tree.real_path(directory).await?);
        let file = format!("{CONTAINER_SECRETS_DIR}/{ABSOLUTE_DIR}{path}");
        let is_in = |directory: &str| Path::new(&place).starts_with(directory);
        if is_in(CONTAINER_SECRETS_DIR) && name_in_var_run(path).is_some() {
            // The set has a link with that name.
            continue;
        }
        match mounted.iter().find(|(real, _)| is_in(real)) {
            // An earlier release has put it there.
            Some(_) if tree.leads_to_secrets(&place).await? => {}
            Some((_, mount)) => {
                return Err(SetUpError::Setting(Mistake::TargetInMount {
                    target: path.clone(),
                    mount: (*mount).clone(),
                }));
            }
            None => drop(links.insert(place, file)),
        }
    }
    let mut missing = BTreeSet::new();
    for directory in directories(links.keys()) {
        if tree.entry(&directory).await?.is_none() {
            missing.insert(directory);
        }
    }
    let archive = archive(&missing, &links).map_err(SetUpError::LinkTooLong)?;
    // A link must not replace a directory of the image.
    let path = format!("/containers/{container}/archive?path=/&noOverwriteDirNonDir=true");
    docker.call(Method::PUT, &path, vec![("content-type", "application/x-tar".to_owned())], archive).await?;
    Ok(())
}

/// The file system of a container, with its mounts.
struct Tree<'a> {
    docker: &'a Docker,
    container: &'a str,
    known: BTreeMap<String, Option<PathStat>>,
}

impl Tree<'_> {
    async fn entry(&mut self, path: &str) -> Result<Option<PathStat>, EngineError> {
        if let Some(known) = self.known.get(path) {
            return Ok(known.clone());
        }
        let found = self.docker.stat(self.container, path).await?;
        self.known.insert(path.to_owned(), found.clone());
        Ok(found)
    }

    /// The path without links. It is empty for the root.
    async fn real_path(&mut self, path: &str) -> Result<String, EngineError> {
        let mut real = String::new();
        for name in path.split('/').filter(|name| !name.is_empty() && *name != ".") {
            real = format!("{real}/{name}");
            if let Some(link) = self.entry(&real).await?.filter(|entry| !entry.link_target.is_empty()) {
                link.link_target.trim_end_matches('/').clone_into(&mut real);
            }
        }
        Ok(real)
    }

    async fn leads_to_secrets(&mut self, path: &str) -> Result<bool, EngineError> {
        Ok(self
            .entry(path)
            .await?
            .is_some_and(|entry| Path::new(&entry.link_target).starts_with(CONTAINER_SECRETS_DIR)))
    }
}

/// Creates an image with the links, through a container that never runs. The caller must remove the image.
pub(super) async fn image(
    docker: &Docker,
    container: &str,
    run: &RunSpec,
    owner: [(&str, String); 3],
    paths: &[String],
) -> Result<String, SetUpError> {
    let name = format!("{container}.links");
    let image = &run.image;
    let config = images::inspect(docker, image).await?.config;
    let has_no_command = config.cmd.is_empty() && config.entrypoint.is_empty();
    // The engine refuses to create a container without a command, even if it never runs.
    let command = has_no_command.then_some(["no command was given"]);
    let labels: BTreeMap<&str, String> = owner.into_iter().chain([(LINKS_LABEL, String::new())]).collect();
    let body = json!({ "Image": image, "Cmd": command, "Labels": labels });
    remove_container(docker, &name).await?;
    docker.post(&create::path(&name, run), &body).await?;
    let created = async {
        put(docker, &name, &[], paths).await?;
        let created = docker.post(&format!("/commit?container={name}"), &json!({ "Labels": labels })).await?;
        Ok::<_, SetUpError>(json::read::<Created>(&created).id)
    };
    let created = created.await;
    remove_container(docker, &name).await?;
    created
}

/// The directories above all of `paths`, outermost first.
fn directories<'a>(paths: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
    let above = |path: &String| -> Vec<String> {
        let ends = path.match_indices('/').map(|(at, _)| at).filter(|&at| at > 0);
        ends.map(|at| path[..at].to_owned()).collect()
    };
    paths.flat_map(above).collect()
}

/// `links` has the file to which each link leads.
fn archive(directories: &BTreeSet<String>, links: &BTreeMap<String, String>) -> std::io::Result<Vec<u8>> {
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
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn an_archive_contains_the_missing_directories_and_the_links() {
        let paths = ["/etc/tls/deep/key.pem".to_owned(), "/token".to_owned()];
        let above = directories(paths.iter());
        assert_eq!(above.iter().map(String::as_str).collect::<Vec<_>>(), ["/etc", "/etc/tls", "/etc/tls/deep"]);
        let missing = ["/etc/tls".to_owned(), "/etc/tls/deep".to_owned()].into();
        let bytes = archive(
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
