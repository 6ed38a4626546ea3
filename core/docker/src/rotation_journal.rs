//! Stores the progress of a rotation on a Docker Swarm, called its journal. The journal is JSON in a label of the
//! secret's new version, so that any client can continue the rotation or roll it back.
//!
//! The labels of a service would not work for this, because Docker rolls them back with the service. The client that
//! runs a rotation also rewrites the label every few seconds as a heartbeat. Docker records the time of each write, so
//! other clients can see that the rotation is running.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use wardroom_api::StuckRollback;
use wardroom_engine::objects::Labels;
use wardroom_engine::{Engine, EngineError, json};

use crate::names::VersionName;
use crate::objects::{AnySpec, Service};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A rotation without a heartbeat for this long counts as abandoned. The time spans several heartbeats, because the
/// clocks of two managers may differ, and an engine can be slow.
pub(crate) const HEARTBEAT_TIMEOUT_MS: i64 = 20_000;

/// On a secret or config, this label contains the journal of the rotation to that version. On a service, it identifies
/// the last update that wardroom has made; see `deployments::wardroom_update_author`.
pub(crate) const ROTATION_LABEL: &str = "com.wardroom.rotation";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    /// The services are being moved to the new version.
    Rolling,
    /// Every service has the new version, and the previous one is being deleted. A rollback is no longer possible.
    Erasing,
    Done,
    /// The services are being moved back to their previous version.
    #[serde(rename = "back")]
    RollingBack,
    RolledBack,
}

/// The journal's entry for one service that the rotation changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RotatedService {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The version that each file had before the rotation, by file name. A rollback restores these versions.
    #[serde(rename = "files")]
    pub(crate) previous_versions: BTreeMap<String, VersionName>,
    /// How many times the rotation has updated the service. Starts again at 0 if another client overwrites the update.
    #[serde(default, rename = "updates")]
    pub(crate) update_count: u32,
    /// Whether the service was already failing when it got the new version.
    #[serde(default)]
    pub(crate) was_failing: bool,
    /// Whether all tasks of the service have run with the new version for as long as its `--update-monitor` requires.
    #[serde(default)]
    pub(crate) has_settled: bool,
    /// Whether the service should have run a task at some time during the rotation.
    #[serde(default)]
    pub(crate) had_tasks: bool,
    /// Lets a resumed rotation read the new value back, even if the service is gone.
    #[serde(default)]
    pub(crate) image: String,
}

impl RotatedService {
    pub(crate) fn new(service: &Service, previous_versions: BTreeMap<String, VersionName>) -> Self {
        Self {
            id: service.id.clone(),
            name: service.spec.name.clone(),
            previous_versions,
            update_count: 0,
            was_failing: false,
            has_settled: false,
            had_tasks: false,
            image: service.spec.task_template.container_spec.image.clone(),
        }
    }
}

/// What a rotation waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// A description for the operator, such as `web is being deployed`. May be empty.
    pub text: String,
    /// Whether the rotation cannot continue until an operator does something.
    pub needs_operator: bool,
}

/// The progress of one rotation. The names in the stored JSON must not change, because other releases read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Journal {
    pub(crate) id: String,
    /// The version that was current before the rotation.
    pub(crate) from: VersionName,
    pub(crate) from_number: u32,
    pub(crate) services: Vec<RotatedService>,
    pub(crate) phase: Phase,
    /// Whether to delete the earlier versions once no container has them.
    #[serde(rename = "erases")]
    pub(crate) erases_old: bool,
    /// Why the rotation is rolled back, or why the previous version was not deleted. Empty if nothing went wrong.
    #[serde(rename = "why")]
    pub(crate) failure_reason: String,
    /// Who started the rotation, as `user@host`.
    #[serde(rename = "by")]
    pub(crate) started_by: String,
    pub(crate) began_ms: i64,
    pub(crate) ended_ms: i64,
    pub(crate) is_config: bool,
    /// What the rotation was waiting for when it last checked the Swarm. It is stored so that other clients can show
    /// it.
    #[serde(default)]
    pub(crate) waiting: Option<Progress>,
    /// Docker's id of the copy of the new version that has the secret's base name. `docker stack deploy` may replace
    /// the labels of that copy.
    #[serde(default)]
    pub(crate) base_id: Option<String>,
}

impl Journal {
    /// Reads the journal from the labels of a secret or config. Returns `None` if it is missing or cannot be parsed.
    pub(crate) fn from_labels(labels: &Labels) -> Option<Self> {
        serde_json::from_str(labels.get(ROTATION_LABEL)?).ok()
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::RolledBack)
    }

    /// Whether the rollback cannot finish, because Docker has refused to give a service its earlier version again.
    /// Later rotations do not wait for a rotation that is stuck like this.
    pub(crate) fn is_stuck(&self) -> bool {
        self.phase == Phase::RollingBack && StuckRollback::parse(&self.failure_reason).is_some()
    }

    /// Whether the rotation can still make progress: it has not ended, and is not stuck in a rollback that Docker has
    /// refused.
    pub(crate) fn is_running(&self) -> bool {
        !self.is_over() && !self.is_stuck()
    }

    /// Whether the rotation is being rolled back, or has been.
    pub(crate) fn is_rollback(&self) -> bool {
        matches!(self.phase, Phase::RollingBack | Phase::RolledBack)
    }

    /// Whether the rotation is unfinished, and its rollback would return a service to this version.
    pub(crate) fn may_restore(&self, version_id: &str) -> bool {
        if self.is_over() {
            return false;
        }
        let mut previous_versions = self.services.iter().flat_map(|service| service.previous_versions.values());
        self.from.id == version_id || previous_versions.any(|version| version.id == version_id)
    }

    /// Returns Docker's id of the secret version that the service should have. That is `new_id`, except in a rollback,
    /// where it is the first entry of the service's `previous_versions`, if there is one.
    pub(crate) fn target_version_id<'a>(&self, service: &'a RotatedService, new_id: &'a str) -> &'a str {
        match service.previous_versions.values().next() {
            Some(previous_version) if self.is_rollback() => &previous_version.id,
            _ => new_id,
        }
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and texts are JSON")
    }

    /// Returns `configs` or `secrets`: the path in Docker's API under which the rotated object is found.
    pub(crate) fn collection(&self) -> &'static str {
        if self.is_config { "configs" } else { "secrets" }
    }

    /// Writes the journal to the labels of the version `version_id`, which affects no service. Returns false without
    /// writing if the stored journal is no longer in `expected_phase`, because another client has changed it.
    pub(crate) async fn write(
        &self,
        engine: &Engine,
        version_id: &str,
        expected_phase: Phase,
    ) -> Result<bool, EngineError> {
        let label = self.to_json();
        let path = format!("{}/{version_id}", self.collection());
        let edit = engine.edit(&path, |spec| {
            let stored_journal = Self::from_labels(&json::read::<AnySpec>(spec).labels);
            let has_expected_phase = stored_journal.is_some_and(|journal| journal.phase == expected_phase);
            if has_expected_phase {
                spec["Labels"][ROTATION_LABEL] = Value::from(label.as_str());
            }
            has_expected_phase
        });
        edit.await
    }

    /// Rewrites the new version's labels at intervals, to show other clients that this process is running the rotation.
    /// Never returns; the caller drops the future when the rotation ends.
    pub(crate) async fn send_heartbeats(engine: &Engine, collection: &str, version_id: &str) -> Infallible {
        let path = format!("{collection}/{version_id}");
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            // Writing the spec back unchanged is enough, because Docker records the time of the write.
            // An error is ignored: another heartbeat follows, and the rotation itself reports an unreachable engine.
            let _ = engine.edit(&path, |_| true).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_stored_as_a_list_of_its_id_and_its_name() {
        let journal = crate::tests::journal(Phase::Rolling);
        let text = journal.to_json();
        assert!(text.contains(r#""from":["old","old-name"]"#), "{text}");
        assert_eq!(Journal::from_labels(&[(ROTATION_LABEL.to_owned(), text)].into()), Some(journal));
    }
}
