//! Keeps the rules that only logs and states of earlier formats need. They must never change: during an upgrade, old
//! and new managers apply the same entries, and must reach the same state.
//!
//! If a format has changed only one condition of a handler, that handler asks [`State::supports`] instead.

pub(super) mod retire;
pub(super) mod upgrade;

use wardroom_records::audit::FORCE_NEW_CLUSTER_ACTION;

use crate::command::Command;
use crate::encoding::Feature;
use crate::model::file_record::{FileRecordKey, FileRecordState, MemoryCopy, Readers, Reading};
use crate::refusal::Refusal;
use crate::store::State;

/// How long after a restore a state that does not record restores is treated as restored.
const RECENT_RESTORE_MS: i64 = 600_000;

/// Whether the command has no effect because the state's format cannot store its data. Such a command is still refused
/// if its object does not exist.
pub(super) fn ignores(state: &State, command: &Command) -> Result<bool, Refusal> {
    let feature = match command {
        Command::EraseOld { .. } => Feature::ERASE_OLD,
        Command::CreateNetwork { .. } | Command::RemoveNetwork { .. } => Feature::NETWORKS,
        Command::AllowOperatorsOnManagers { .. } => Feature::OPERATORS_ON_MANAGERS_POLICY,
        Command::AllowRunners { .. } => Feature::RUNNERS,
        Command::Monitoring(_) => Feature::MONITORING,
        Command::Team(_) => Feature::TEAMS,
        Command::SetNodeInfo { node, .. } => {
            state.require(node)?;
            Feature::NODE_INFO
        }
        Command::SetIssuerCa { operator, .. } => {
            state.require(operator)?;
            Feature::ISSUER_CAS
        }
        Command::SetValueExpiry { secret, version, .. } => {
            state.require(secret)?.require_version(version)?;
            Feature::VALUE_EXPIRIES
        }
        _ => return Ok(false),
    };
    Ok(!state.supports(feature))
}

impl State {
    /// Infers who may have the value of a file in memory, for the formats that store no proofs.
    ///
    /// A credential counts wherever it was delivered. Any other erased value counts if it is the last that was read.
    pub(crate) fn inferred_memory_copy(&self, key: &FileRecordKey) -> Option<MemoryCopy> {
        let record = self.file_records().get(key)?;
        let copy = self.new_memory_copy(key)?;
        let is_unread = copy.readers == Readers::Task && self.reading(key) == Some(Reading::Watched);
        let counts = match record.state {
            FileRecordState::Present | FileRecordState::Failed => true,
            FileRecordState::Erased if self.has_working_credential(&key.secret, key.version) => !is_unread,
            FileRecordState::Erased => super::version::is_last_read_of_live_task(self, key),
            FileRecordState::Pending | FileRecordState::Unconfirmed => false,
        };
        counts.then_some(copy)
    }

    /// Infers when the state was restored from a backup, for the formats that do not record that.
    ///
    /// The state counts as restored if it has a single manager, and that manager was added recently by
    /// `Command::ForceNewCluster`.
    pub(crate) fn inferred_restore_time_ms(&self) -> Option<i64> {
        let mut managers = self.managers();
        let only_manager = managers.next()?;
        if managers.next().is_some() {
            return None;
        }
        // The age is checked first, because searching the audit log decodes every record.
        if self.at_ms().saturating_sub(only_manager.created_at_ms) >= RECENT_RESTORE_MS {
            return None;
        }
        let force_record = self.audit().rev().find(|record| record.action == FORCE_NEW_CLUSTER_ACTION)?;
        let has_added_manager = force_record.at_ms == only_manager.created_at_ms;
        has_added_manager.then_some(force_record.at_ms)
    }
}
