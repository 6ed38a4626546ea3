//! Keeps changes to findings in memory while full disks prevent recording them, so that their alerts are still sent.
//! Each round proposes them again. This file does no I/O.

use std::collections::BTreeMap;

use wardroom_state::command::FindingChanges;
use wardroom_state::model::monitoring::Finding;

/// The maximum number of alert messages to keep in memory. Older ones are dropped, so that everything still fits into
/// one log entry.
const MESSAGES_MAX: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnrecordedFindings {
    pub(super) changes: FindingChanges,
    /// Whether the last attempt to record findings failed for a reason other than full disks. The cluster cannot report
    /// problems then, so it stops sending heartbeats to the alert receivers.
    pub(super) is_failing: bool,
}

impl UnrecordedFindings {
    /// Returns the findings in the cluster state (`recorded`), updated with the changes that `self` holds only in
    /// memory.
    pub(super) fn applied_to(&self, recorded: &BTreeMap<String, Finding>) -> BTreeMap<String, Finding> {
        let mut findings = recorded.clone();
        findings.retain(|name, _| !self.changes.ended.contains(name));
        findings.extend(self.changes.open.iter().map(|finding| (finding.name.clone(), finding.clone())));
        findings
    }

    /// Combines the changes to findings that are not in the cluster state yet with `later` ones. If both change the
    /// same finding, the later change wins. Earlier alert messages are dropped to stay within [`MESSAGES_MAX`].
    pub(super) fn merged_with(&self, later: FindingChanges) -> FindingChanges {
        let mut merged = self.changes.clone();
        merged.open.retain(|finding| !changes_finding(&later, &finding.name));
        merged.ended.retain(|name| !changes_finding(&later, name));

        let space = MESSAGES_MAX.saturating_sub(later.messages.len());
        let excess = merged.messages.len().saturating_sub(space);
        merged.messages.drain(..excess);

        merged.open.extend(later.open);
        merged.ended.extend(later.ended);
        merged.messages.extend(later.messages);
        merged
    }
}

/// Whether `changes` opens, updates or resolves the finding with this name.
fn changes_finding(changes: &FindingChanges, name: &str) -> bool {
    changes.ended.iter().any(|ended| ended == name) || changes.open.iter().any(|finding| finding.name == name)
}
