//! Reads the Swarm through its manager's socket, which takes far less CPU time than Docker's client.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::Verdict;

/// Longer than a finding takes to appear.
const PATIENCE: Duration = Duration::from_secs(100);
pub(crate) const PAUSE: Duration = Duration::from_millis(500);

/// Calls `check` until it succeeds. Returns its last error if it never does.
pub(crate) fn eventually<T>(mut check: impl FnMut() -> Verdict<T>) -> Verdict<T> {
    let started = Instant::now();
    loop {
        match check() {
            Err(_) if started.elapsed() < PATIENCE => std::thread::park_timeout(PAUSE),
            verdict => return verdict,
        }
    }
}

pub(crate) struct Swarm {
    pub socket: PathBuf,
}

/// A service, with its tasks that should run.
pub(crate) struct Service {
    raw: Value,
    tasks: Vec<Value>,
}

impl Swarm {
    /// Returns the body of a successful answer.
    fn call(&self, request: &str, body: &str) -> Option<Value> {
        let mut stream = UnixStream::connect(&self.socket).unwrap();
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        write!(stream, "{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        head.starts_with("HTTP/1.0 200").then(|| serde_json::from_str(body).unwrap_or_default())
    }

    pub(crate) fn list(&self, collection: &str) -> Vec<Value> {
        let answer = self.call(&format!("GET /{collection}"), "").unwrap_or_default();
        answer.as_array().cloned().unwrap_or_default()
    }

    pub(crate) fn service(&self, name: &str) -> Option<Service> {
        let raw = self.call(&format!("GET /services/{name}"), "")?;
        let filters = json!({ "service": [raw["ID"]], "desired-state": ["running", "ready"] }).to_string();
        Some(Service { tasks: self.list(&format!("tasks?filters={}", filters.replace('"', "%22"))), raw })
    }

    /// Docker returns no secret's value, but accepts an update only with the same one.
    pub(crate) fn secret_has(&self, name: &str, value: &str) -> bool {
        let Some(mut secret) = self.call(&format!("GET /secrets/{name}"), "") else { return false };
        let request = format!("POST /secrets/{}/update?version={}", text(&secret["ID"]), secret["Version"]["Index"]);
        secret["Spec"]["Data"] = json!(value.as_bytes());
        self.call(&request, &secret["Spec"].to_string()).is_some()
    }

    /// Waits until the service's update has ended or is paused.
    pub(crate) fn await_rest(&self, name: &str) -> Verdict<Service> {
        eventually(|| {
            let service = self.service(name).ok_or(format!("there is no service {name}"))?;
            let mut paused_nodes = self.list("nodes");
            paused_nodes.retain(|node| node["Spec"]["Availability"] == "pause");
            let is_done = |task: &Value| {
                let is_current = task["Spec"]["ContainerSpec"] == service.raw["Spec"]["TaskTemplate"]["ContainerSpec"];
                let stays =
                    service.replicas().is_none() && paused_nodes.iter().any(|node| node["ID"] == task["NodeID"]);
                task["Status"]["State"] == "running" && (is_current || stays)
            };
            let is_complete = service.healthy() >= service.replicas().unwrap_or(1) && service.tasks.iter().all(is_done);
            match service.state() {
                "paused" | "rollback_paused" => Ok(service),
                "" | "completed" | "rollback_completed" if is_complete => Ok(service),
                state => Err(format!("{name} does not come to rest: '{state}', {} healthy", service.healthy())),
            }
        })
    }
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Service {
    pub(crate) fn state(&self) -> &str {
        text(&self.raw["UpdateStatus"]["State"])
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state().ends_with("paused")
    }

    pub(crate) fn image(&self) -> &str {
        text(&self.raw["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])
    }

    /// Empty without a previous spec.
    pub(crate) fn previous_image(&self) -> &str {
        text(&self.raw["PreviousSpec"]["TaskTemplate"]["ContainerSpec"]["Image"])
    }

    pub(crate) fn replicas(&self) -> Option<u64> {
        self.raw["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64()
    }

    /// The names of the Docker secrets in its spec.
    pub(crate) fn secrets(&self) -> Vec<&str> {
        let secrets = self.raw["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"].as_array();
        secrets.into_iter().flatten().map(|secret| text(&secret["SecretName"])).collect()
    }

    /// A task with a health check is running only once it is healthy.
    fn running(&self) -> impl Iterator<Item = &Value> {
        self.tasks.iter().filter(|task| task["Status"]["State"] == "running")
    }

    pub(crate) fn healthy(&self) -> u64 {
        self.running().count() as u64
    }

    /// Whether the write that followed `before` has met an unfinished update.
    pub(crate) fn has_interrupted(&self, before: &Self) -> bool {
        before.state() == "updating" || !before.has_all_tasks() || self.raw["PreviousSpec"] != before.raw["Spec"]
    }

    pub(crate) fn has_all_tasks(&self) -> bool {
        let spec = &self.raw["Spec"]["TaskTemplate"]["ContainerSpec"];
        self.running().filter(|task| task["Spec"]["ContainerSpec"] == *spec).count() as u64
            >= self.replicas().unwrap_or(1)
    }

    pub(crate) fn runs_only_on(&self, node: &str) -> bool {
        self.running().all(|task| task["NodeID"] == node)
    }

    pub(crate) fn is_pending_on(&self, node: &str) -> bool {
        self.tasks.iter().any(|task| task["NodeID"] == node && task["Status"]["State"] == "pending")
    }

    pub(crate) fn runs_on(&self, node: &str) -> bool {
        self.tasks.iter().any(|task| task["NodeID"] == node)
    }

    /// What the file of this secret contains in each container.
    pub(crate) fn values(&self, secret: &str) -> Vec<String> {
        let path =
            |task: &Value| format!("/proc/{}/root/run/secrets/{secret}", task["Status"]["ContainerStatus"]["PID"]);
        self.running().map(|task| std::fs::read_to_string(path(task)).unwrap_or_default()).collect()
    }
}
