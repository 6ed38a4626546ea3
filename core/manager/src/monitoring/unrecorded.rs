//! Keeps the changes of findings that full disks had no room for, so that the receivers get them all the same. They
//! are proposed again with each round. It only computes.

use std::collections::BTreeMap;

use wardroom_state::command::FindingChanges;
use wardroom_state::model::monitoring::Finding;

/// The oldest messages make way, so that the changes fit into one log entry.
const MESSAGES_MAX: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Unrecorded {
    pub(super) changes: FindingChanges,
    /// Whether the last changes were lost for another reason. The cluster then cannot report trouble.
    pub(super) is_failing: bool,
}

impl Unrecorded {
    /// The findings as they will be recorded.
    pub(super) fn findings(&self, recorded: &BTreeMap<String, Finding>) -> BTreeMap<String, Finding> {
        let mut findings = recorded.clone();
        findings.retain(|name, _| !self.changes.ended.contains(name));
        findings.extend(self.changes.open.iter().map(|finding| (finding.name.clone(), finding.clone())));
        findings
    }

    /// These changes and later ones, as one.
    pub(super) fn with(&self, later: FindingChanges) -> FindingChanges {
        let mut all = self.changes.clone();
        let is_changed = |name: &String| later.ended.contains(name) || later.open.iter().any(|it| it.name == *name);
        all.open.retain(|finding| !is_changed(&finding.name));
        all.ended.retain(|name| !is_changed(name));
        let room = MESSAGES_MAX.saturating_sub(later.messages.len());
        all.messages.drain(..all.messages.len().saturating_sub(room));
        all.open.extend(later.open);
        all.ended.extend(later.ended);
        all.messages.extend(later.messages);
        all
    }
}
