//! Defines an entry of the list of what needs attention.

use std::collections::BTreeMap;

use wardroom_api::{Severity, v1};

use super::check::{Check, FindingName};
use crate::about::About;

/// The end of the name of a line that joins many findings. No object has such a name.
pub(super) const SUM: &str = "/*";

/// One problem or notice, as `status` and the console show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attention {
    pub check: Check,
    /// `CHECK` or `CHECK/OBJECT`. It is unique, and stays the same as long as the problem does.
    pub name: String,
    /// When the leader first saw it; 0 if it has not recorded the finding.
    pub since_ms: i64,
    pub mute: Option<v1::Mute>,
    pub severity: Severity,
    pub what: String,
    /// The reason. Empty if `what` is sufficient.
    pub why: String,
    /// The command that solves the problem or shows more.
    pub command: String,
    pub about: About,
    /// The number of findings that it stands for. More than 1 only after [`super::summed`].
    pub findings: usize,
}

impl Attention {
    pub(super) fn why(&mut self, why: impl Into<String>) -> &mut Self {
        self.why = why.into();
        self
    }

    pub(super) fn command(&mut self, command: impl Into<String>) {
        self.command = command.into();
    }

    /// The name of the object, if the check has a finding for each.
    pub fn object(&self) -> Option<&str> {
        self.name.split('/').nth(1)
    }

    /// Whether it stands for many objects, which a list shows.
    pub fn is_sum(&self) -> bool {
        !self.about.filter().is_empty() || self.name.ends_with(SUM)
    }

    pub fn text(&self) -> String {
        if self.why.is_empty() { self.what.clone() } else { format!("{}: {}", self.what, self.why) }
    }
}

/// The entries in the order in which they were found.
#[derive(Default)]
pub(super) struct Findings(Vec<Attention>);

impl Findings {
    /// Adds an entry, and returns it for its reason and its command.
    pub(super) fn add(
        &mut self,
        severity: Severity,
        name: impl Into<FindingName>,
        what: impl Into<String>,
        about: About,
    ) -> &mut Attention {
        let position = self.0.len();
        let FindingName { check, text: name } = name.into();
        let what = what.into();
        self.0.push(Attention {
            check,
            name,
            since_ms: 0,
            mute: None,
            severity,
            what,
            why: String::new(),
            command: String::new(),
            about,
            findings: 1,
        });
        &mut self.0[position]
    }

    /// Entries of the same severity keep their order. Those with the name of an earlier one, as of two nodes with one
    /// hostname, get a number.
    pub(super) fn worst_first(mut self) -> Vec<Attention> {
        self.0.sort_by_key(|entry| entry.severity);
        let mut uses: BTreeMap<String, u32> = BTreeMap::new();
        for entry in &mut self.0 {
            let uses = uses.entry(entry.name.clone()).and_modify(|uses| *uses += 1).or_insert(1);
            if *uses > 1 {
                entry.name = format!("{}/{uses}", entry.name);
            }
        }
        self.0
    }
}
