//! Creates links inside a container for secrets that are granted at absolute paths. The files themselves are in the
//! task's directory, and are replaced with the set.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use wardroom_engine::objects::Created;
use wardroom_engine::{Engine as Docker, EngineError, Method, escaped, json};

use super::error::SetUpError;
use super::images;
use super::remove::remove_container;
use crate::files::{ABSOLUTE, SEEN_AT};

/// The label of images that are created here, and of the containers they are created from.
pub(super) const LINKS: &str = "wardroom.links";

/// Creates a link at each of `paths`, and the missing directories above them.
pub(super) async fn put(docker: &Docker, container: &str, paths: &[String]) -> Result<(), SetUpError> {
    let mut missing = BTreeSet::new();
    for directory in directories(paths) {
        if !exists(docker, container, &directory).await? {
            missing.insert(directory);
        }
    }
    let archive = archive(&missing, paths).map_err(SetUpError::LinkTooLong)?;
    // A link must not replace a directory of the image.
    let path = format!("/containers/{container}/archive?path=/&noOverwriteDirNonDir=true");
    docker.call(Method::PUT, &path, vec![("content-type", "application/x-tar".to_owned())], archive).await?;
    Ok(())
}

/// Creates an image with the links, through a container that never runs. The caller must remove the image.
pub(super) async fn image(
    docker: &Docker,
    container: &str,
    image: &str,
    owner: [(&str, String); 3],
    paths: &[String],
) -> Result<String, SetUpError> {
    let name = format!("{container}.links");
    let config = images::inspect(docker, image).await?.config;
    let has_no_command = config.cmd.is_empty() && config.entrypoint.is_empty();
    // The engine refuses to create a container without a command, even if it never runs.
    let command = has_no_command.then_some(["no command was given"]);
    let labels: BTreeMap<&str, String> = owner.into_iter().chain([(LINKS, String::new())]).collect();
    let body = json!({ "Image": image, "Cmd": command, "Labels": labels });
    remove_container(docker, &name).await?;
    docker.post(&format!("/containers/create?name={name}"), &body).await?;
    let created = async {
        put(docker, &name, paths).await?;
        let created = docker.post(&format!("/commit?container={name}"), &json!({ "Labels": labels })).await?;
        Ok::<_, SetUpError>(json::read::<Created>(&created).id)
    };
    let created = created.await;
    remove_container(docker, &name).await?;
    created
}

async fn exists(docker: &Docker, container: &str, path: &str) -> Result<bool, EngineError> {
    let path = format!("/containers/{container}/archive?path={}", escaped(path));
    match docker.call(Method::HEAD, &path, Vec::new(), Vec::new()).await {
        Ok(_stat) => Ok(true),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

/// The directories above all of `paths`, outermost first.
fn directories(paths: &[String]) -> BTreeSet<String> {
    let above = |path: &String| -> Vec<String> {
        let ends = path.match_indices('/').map(|(at, _)| at).filter(|&at| at > 0);
        ends.map(|at| path[..at].to_owned()).collect()
    };
    paths.iter().flat_map(above).collect()
}

fn archive(directories: &BTreeSet<String>, links: &[String]) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for directory in directories {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o755);
        header.set_size(0);
        archive.append_data(&mut header, format!("{}/", &directory[1..]), std::io::empty())?;
    }
    for link in links {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_mode(0o777);
        header.set_size(0);
        archive.append_link(&mut header, &link[1..], format!("{SEEN_AT}/{ABSOLUTE}{link}"))?;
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
        let above = directories(&paths);
        assert_eq!(above.iter().map(String::as_str).collect::<Vec<_>>(), ["/etc", "/etc/tls", "/etc/tls/deep"]);
        let missing = ["/etc/tls".to_owned(), "/etc/tls/deep".to_owned()].into();
        let bytes = archive(&missing, &paths).unwrap();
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
