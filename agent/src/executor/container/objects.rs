//! Declares the fields that this worker reads from the engine's answers about containers and images.
//! [`wardroom_engine::json`] explains how these structs are filled.

use std::collections::BTreeMap;

use serde::Deserialize;
use wardroom_engine::json;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct InspectedContainer {
    pub(crate) state: State,
    pub(crate) config: Config,
    /// The id of the container's image.
    pub(crate) image: String,
    /// The ids of the running health checks and `exec` sessions.
    #[serde(rename = "ExecIDs")]
    pub(crate) exec_ids: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct State {
    pub(crate) running: bool,
    pub(crate) pid: u32,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) exit_code: Option<i32>,
    pub(crate) error: String,
    #[serde(rename = "OOMKilled")]
    pub(crate) oom_killed: bool,
    pub(crate) health: Health,
}

impl State {
    /// The container's exit code, or -1 if the engine has reported none.
    pub(crate) fn exit_code(&self) -> i32 {
        self.exit_code.unwrap_or(-1)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Health {
    pub(crate) status: String,
    /// The last checks, oldest first.
    pub(crate) log: Vec<CheckResult>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct CheckResult {
    /// The exit code of the check. It is negative if the check could not run.
    #[serde(deserialize_with = "json::optional")]
    pub(crate) exit_code: Option<i64>,
    pub(crate) output: String,
}

/// The settings of an image, or of a container merged with those of its image. The environment variables are not read,
/// because they can contain secret values.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Config {
    pub(crate) cmd: Vec<String>,
    pub(crate) entrypoint: Vec<String>,
    pub(crate) stop_signal: String,
    /// How many seconds the container gets to stop before it is killed.
    #[serde(deserialize_with = "json::optional")]
    pub(crate) stop_timeout: Option<u64>,
    pub(crate) healthcheck: Healthcheck,
    pub(crate) labels: BTreeMap<String, String>,
    /// The paths that get an anonymous volume.
    pub(crate) volumes: BTreeMap<String, serde_json::Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Healthcheck {
    pub(crate) test: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Event {
    pub(crate) action: String,
    pub(crate) actor: Actor,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Actor {
    pub(crate) attributes: Attributes,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Attributes {
    #[serde(rename = "execID")]
    pub(crate) exec_id: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct InspectedImage {
    pub(crate) config: Config,
}

/// One line of the engine's response to a request to pull an image.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PullMessage {
    /// The id of the layer that the message is about.
    pub(crate) id: String,
    pub(crate) status: String,
    pub(crate) progress_detail: Progress,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) error_detail: Option<ErrorDetail>,
}

/// How many bytes of one layer have been downloaded, and its size.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    pub(crate) current: i64,
    pub(crate) total: i64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ErrorDetail {
    #[serde(deserialize_with = "json::optional")]
    pub(crate) message: Option<String>,
}
