//! Defines a finding, and the list to which the checks add their findings.

use std::collections::BTreeMap;

use wardroom_api::{Severity, v1};

use super::check::{Check, FindingName};
use crate::about::About;

/// A finding: one problem or notice, as `wardroom status` and the console show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFinding {
    pub check: Check,
    /// The name, `CHECK` or `CHECK/OBJECT`. It is unique, and stays the same as long as the problem exists.
    pub name: String,
    /// When the leader first saw the problem, or 0 if it has not recorded the finding.
    pub since_ms: i64,
    pub mute: Option<v1::Mute>,
    pub severity: Severity,
    /// States the problem, such as `autolock is off`.
    pub what: String,
    /// Explains the cause or the consequence. Empty if `what` is sufficient.
    pub why: String,
    /// The command that fixes the problem or shows more about it.
    pub command: String,
    pub about: About,
    /// The number of findings that this one represents. It is greater than 1 only for a summary line.
    pub finding_count: usize,
}

impl ClusterFinding {
    pub(super) fn why(&mut self, why: impl Into<String>) -> &mut Self {
        self.why = why.into();
        self
    }

    pub(super) fn command(&mut self, command: impl Into<String>) {
        self.command = command.into();
    }

    /// The `OBJECT` part of the finding's name, if it has one.
    pub fn object_name(&self) -> Option<&str> {
        self.name.split('/').nth(1)
    }

    /// Whether this finding summarizes many objects, so that it refers to a list and not to a single object.
    pub fn is_summary(&self) -> bool {
        !self.about.filter().is_empty() || self.finding_count > 1
    }

    /// The problem and its explanation in one line.
    pub fn text(&self) -> String {
        if self.why.is_empty() { self.what.clone() } else { format!("{}: {}", self.what, self.why) }
    }
}

/// Collects findings in the order in which the checks add them.
#[derive(Default)]
pub(super) struct Findings(Vec<ClusterFinding>);

impl Findings {
    /// Adds a finding and returns it, so that the caller can set its explanation and its command.
    pub(super) fn add(
        &mut self,
        severity: Severity,
        name: impl Into<FindingName>,
        what: impl Into<String>,
        about: About,
    ) -> &mut ClusterFinding {
        let position = self.0.len();
        let FindingName { check, text: name } = name.into();
        self.0.push(ClusterFinding {
            check,
            name,
            since_ms: 0,
            mute: None,
            severity,
            what: what.into(),
            why: String::new(),
            command: String::new(),
            about,
            finding_count: 1,
        });
        &mut self.0[position]
    }

    /// Sorts the findings by severity, worst first, and makes their names unique. If a name occurs again, for example
    /// because two nodes have the same hostname, the later finding gets a suffix such as `/2`.
    pub(super) fn into_sorted(self) -> Vec<ClusterFinding> {
        let mut findings = self.0;
        findings.sort_by_key(|finding| finding.severity);

        let mut occurrences_by_name: BTreeMap<String, u32> = BTreeMap::new();
        for finding in &mut findings {
            let occurrences = occurrences_by_name.entry(finding.name.clone()).or_default();
            *occurrences += 1;
            if *occurrences > 1 {
                finding.name = format!("{}/{occurrences}", finding.name);
            }
        }
        findings
    }
}
