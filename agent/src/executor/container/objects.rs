//! The engine's answers about containers and images, as far as they are read. [`wardroom_engine::json`] has the rules
//! of these structs.

use std::collections::BTreeMap;

use serde::Deserialize;
use wardroom_engine::json;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct InspectedContainer {
    pub(crate) state: State,
    pub(crate) config: Config,
    /// The id of its image.
    pub(crate) image: String,
    /// The running health checks and `exec` sessions.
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
    /// -1 if the engine has given none.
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
    /// Negative if the check could not run.
    #[serde(deserialize_with = "json::optional")]
    pub(crate) exit_code: Option<i64>,
    pub(crate) output: String,
}

/// The settings of an image, or those of a container together with its image's. The variables are left out, because
/// they can be secret values.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Config {
    pub(crate) cmd: Vec<String>,
    pub(crate) entrypoint: Vec<String>,
    pub(crate) stop_signal: String,
    /// In seconds.
    #[serde(deserialize_with = "json::optional")]
    pub(crate) stop_timeout: Option<u64>,
    pub(crate) healthcheck: Healthcheck,
    pub(crate) labels: BTreeMap<String, String>,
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

/// One line of the answer to a pull.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PullMessage {
    /// The layer.
    pub(crate) id: String,
    pub(crate) status: String,
    pub(crate) progress_detail: Progress,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) error_detail: Option<ErrorDetail>,
}

/// The bytes of one layer.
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
