//! Reads what is really in the Docker Swarm of a lab: the files of its containers, and Docker's store.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::lab::Lab;
use crate::machines::{entries, file_name, variable};

/// The lab's one service of the swarm executor.
pub(crate) const SYNC: &str = "x_sync";

/// A running container of `deploy_in_swarm` in `lab.sh`.
#[derive(Debug)]
pub(crate) struct Container {
    pub pid: String,
    pub service: String,
    /// The contents of its secrets and configs, by the names of their files.
    pub files: BTreeMap<String, String>,
}

/// The Docker Swarm of a lab. In a lab without one, it has no socket and no containers.
#[derive(Default)]
pub(crate) struct Swarm {
    socket: Option<PathBuf>,
    pub containers: Vec<Container>,
}

impl Swarm {
    pub(crate) fn read(lab: &Lab) -> Self {
        let socket = lab.disks.join("swarm/socket");
        if !socket.exists() {
            return Self::default();
        }
        let containers = entries(Path::new("/proc")).filter_map(|process| read_container(&process, lab)).collect();
        Self { socket: Some(socket), containers }
    }

    pub(crate) fn container_with(&self, marker: &str) -> Option<&Container> {
        self.containers.iter().find(|container| container.files.values().any(|text| text.contains(marker)))
    }

    /// Docker's `services`, `tasks`, `secrets` or `configs`.
    pub(crate) fn list(&self, collection: &str) -> Vec<Value> {
        let Some(body) = self.call(&format!("GET /{collection}"), "") else { return Vec::new() };
        serde_json::from_str(&body).unwrap()
    }

    /// The name of a secret or config that has one of these contents. Docker returns no secret's value, but accepts an
    /// update only with the same one.
    pub(crate) fn stored_as(&self, contents: &[String]) -> Option<String> {
        for collection in ["secrets", "configs"] {
            for mut object in self.list(collection) {
                let (id, index) = (object["ID"].as_str().unwrap(), &object["Version"]["Index"]);
                let request = format!("POST /{collection}/{id}/update?version={index}");
                for content in contents {
                    object["Spec"]["Data"] = json!(content.as_bytes());
                    if self.call(&request, &object["Spec"].to_string()).is_some() {
                        return Some(object["Spec"]["Name"].to_string());
                    }
                }
            }
        }
        None
    }

    /// Returns the body of a successful answer.
    fn call(&self, request: &str, body: &str) -> Option<String> {
        let mut stream = UnixStream::connect(self.socket.as_ref()?).unwrap();
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        write!(stream, "{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        head.starts_with("HTTP/1.0 200").then(|| body.to_owned())
    }
}

pub(crate) fn is_running(container: &Container) -> bool {
    fs::read(format!("/proc/{}/cmdline", container.pid)).is_ok_and(|arguments| !arguments.is_empty())
}

/// Returns the container of this lab whose program is `process`, a directory in `/proc`.
fn read_container(process: &Path, lab: &Lab) -> Option<Container> {
    if fs::read(process.join("cmdline")).ok()? != b"sleep\09998\0" {
        return None;
    }
    let environment = fs::read_to_string(process.join("environ")).ok()?;
    if Path::new(variable(&environment, "LAB")?) != lab.disks {
        return None;
    }
    let mut files = BTreeMap::new();
    for path in entries(&process.join("root/run/secrets")) {
        files.insert(file_name(&path), fs::read_to_string(&path).ok()?);
    }
    Some(Container { pid: file_name(process), service: variable(&environment, "SERVICE")?.to_owned(), files })
}
