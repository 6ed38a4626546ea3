//! Stores a rotation's progress in a label of the new secret, so that any client can continue it or roll it back. A
//! service's labels would not do, because Docker rolls them back with the service. A client that runs the rotation
//! writes the label again every few seconds, and Docker records the time of each write, so that others see that it
//! runs.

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

/// The time between two writes that show that a program runs the rotation.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Longer than several writes, because the clocks of two managers may differ, and an engine can be slow.
pub(crate) const HEARTBEAT_TIMEOUT_MS: i64 = 20_000;

pub(crate) const ROTATION_LABEL: &str = "com.wardroom.rotation";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    Rolling,
    /// Every service has the new version, and the previous one is being removed. From here on, there is no roll-back.
    Erasing,
    Done,
    /// The services get their previous version back.
    Back,
    RolledBack,
}

/// A service that a rotation changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RotatedService {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The previous version of each file, by file name, for a roll-back.
    pub(crate) files: BTreeMap<String, VersionName>,
    /// How often the rotation has updated it since somebody else last did.
    #[serde(default)]
    pub(crate) updates: u32,
    /// Whether it was failing when it got the new version.
    #[serde(default)]
    pub(crate) was_failing: bool,
    /// Whether all its tasks have run with the new version for the monitor time.
    #[serde(default)]
    pub(crate) has_settled: bool,
}

impl RotatedService {
    pub(crate) fn new(service: &Service, files: BTreeMap<String, VersionName>) -> Self {
        let (id, name) = (service.id.clone(), service.spec.name.clone());
        Self { id, name, files, updates: 0, was_failing: false, has_settled: false }
    }
}

/// What a rotation waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Such as `web is being deployed`. May be empty.
    pub text: String,
    /// Whether nothing more happens until somebody acts.
    pub needs_operator: bool,
}

/// The progress of one rotation. The names of its fields are stored, and other releases read them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Journal {
    pub(crate) id: String,
    /// The previous version.
    pub(crate) from: VersionName,
    pub(crate) from_number: u32,
    pub(crate) services: Vec<RotatedService>,
    pub(crate) phase: Phase,
    /// Whether to remove the previous version once no container has it.
    pub(crate) erases: bool,
    pub(crate) why: String,
    pub(crate) by: String,
    pub(crate) began_ms: i64,
    pub(crate) ended_ms: i64,
    pub(crate) is_config: bool,
    /// The result of the last round, for other clients.
    #[serde(default)]
    pub(crate) waiting: Option<Progress>,
}

impl Journal {
    /// The journal in the labels of a secret or config.
    pub(crate) fn from_labels(labels: &Labels) -> Option<Self> {
        serde_json::from_str(labels.get(ROTATION_LABEL)?).ok()
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::RolledBack)
    }

    /// Whether the rotation cannot continue. Later rotations do not wait for it.
    pub(crate) fn is_stuck(&self) -> bool {
        self.phase == Phase::Back && StuckRollback::parse(&self.why).is_some()
    }

    pub(crate) fn is_rollback(&self) -> bool {
        matches!(self.phase, Phase::Back | Phase::RolledBack)
    }

    /// Whether a roll-back may need this version.
    pub(crate) fn may_restore(&self, version: &str) -> bool {
        let mut files = self.services.iter().flat_map(|service| service.files.values());
        !self.is_over() && (self.from.id == version || files.any(|file| file.id == version))
    }

    /// Docker's id of the version that a service should have. `new` is that of the rotation's new version.
    pub(crate) fn target_version_id<'a>(&self, service: &'a RotatedService, new: &'a str) -> &'a str {
        let old = service.files.values().next().filter(|_| self.is_rollback());
        old.map_or(new, |old| &old.id)
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and texts are JSON")
    }

    /// The path of such objects in Docker's API.
    pub(crate) fn collection(&self) -> &'static str {
        if self.is_config { "configs" } else { "secrets" }
    }

    /// Writes the journal to the new version's labels, which affects no service. Returns false and writes nothing if
    /// another client has moved the rotation on from `before`.
    pub(crate) async fn write(&self, engine: &Engine, secret: &str, before: Phase) -> Result<bool, EngineError> {
        let text = self.to_json();
        let object = format!("{}/{secret}", self.collection());
        let write = |spec: &mut Value| {
            let is_ours =
                Self::from_labels(&json::read::<AnySpec>(spec).labels).is_some_and(|written| written.phase == before);
            if is_ours {
                spec["Labels"][ROTATION_LABEL] = Value::from(text.as_str());
            }
            is_ours
        };
        engine.edit(&object, write).await
    }

    /// Shows without end that this program runs the rotation. The caller stops it with the rotation.
    pub(crate) async fn send_heartbeats(engine: &Engine, collection: &str, secret: &str) -> Infallible {
        let object = format!("{collection}/{secret}");
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            // The next write follows soon. The rotation itself reports an engine that does not respond.
            let _ = engine.edit(&object, |_| true).await;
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
