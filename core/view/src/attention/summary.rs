//! Prepares findings for a screen: sorts them, and replaces many findings of the same kind with one line.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::check::Summary;
use super::{Check, ClusterFinding, Severity};
use crate::format;

/// Ends the name of a summary line, which stands for many findings. No object is named `*`, so the name cannot collide
/// with that of an ordinary finding.
const SUMMARY_SUFFIX: &str = "/*";
/// If findings of the same check and severity affect more objects than this, they are replaced with one line.
const MAX_SEPARATE_OBJECTS: usize = 3;

/// Sorts findings for display, and replaces many findings of the same check and severity with one summary line.
///
/// The worst severity comes first, and within a severity the newest finding. A lost quorum goes before all other
/// failures, because nothing can be fixed without a quorum. Among findings of the same age, an old value that still
/// exists comes first.
pub fn summarize(mut findings: Vec<ClusterFinding>) -> Vec<ClusterFinding> {
    findings.sort_by_key(|finding| {
        // A finding that the leader has not recorded yet has only just started.
        let since_ms = if finding.since_ms == 0 { i64::MAX } else { finding.since_ms };
        // `false` sorts before `true`, so each `!=` moves its check to the front.
        (finding.severity, finding.check != Check::Quorum, Reverse(since_ms), finding.check != Check::OldValue)
    });

    let kinds: BTreeSet<(Check, Severity)> = findings.iter().map(kind_of).collect();
    for kind @ (check, severity) in kinds {
        if let Some(line) = summary_line(&findings, check, severity)
            && let Some(position) = findings.iter().position(|finding| kind_of(finding) == kind)
        {
            findings.retain(|finding| kind_of(finding) != kind);
            findings.insert(position, line);
        }
    }
    findings
}

fn kind_of(finding: &ClusterFinding) -> (Check, Severity) {
    (finding.check, finding.severity)
}

/// Builds the line that replaces all findings of one check and severity. Returns `None` if the check has no summary
/// text, or if so few objects are affected that each can keep its own line.
fn summary_line(findings: &[ClusterFinding], check: Check, severity: Severity) -> Option<ClusterFinding> {
    let Summary { what, command, about } = check.summary(severity)?;
    let group: Vec<&ClusterFinding> = findings.iter().filter(|finding| kind_of(finding) == (check, severity)).collect();
    // One object can have several findings.
    let objects: BTreeSet<&str> = group.iter().filter_map(|finding| finding.object_name()).collect();
    if objects.len() <= MAX_SEPARATE_OBJECTS {
        return None;
    }

    let have_same_reason = group.iter().all(|finding| finding.why == group[0].why);
    Some(ClusterFinding {
        check,
        // The name includes the severity, because a check can have one summary line for each.
        name: format!("{}/{}{SUMMARY_SUFFIX}", check.name(), severity.label()),
        since_ms: group.iter().map(|finding| finding.since_ms).min().unwrap_or(0),
        mute: None,
        severity,
        what: format!("{} {what}", format::number(objects.len())),
        why: if have_same_reason { group[0].why.clone() } else { String::new() },
        command: format!("wardroom {command}"),
        about,
        finding_count: group.len(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attention::{About, Severity};

    fn entry(number: usize, check: Check, why: &str) -> ClusterFinding {
        ClusterFinding {
            check,
            name: format!("{}/{number}", check.name()),
            since_ms: 0,
            mute: None,
            severity: Severity::Failure,
            what: format!("service {number}"),
            why: why.into(),
            command: String::new(),
            about: About::Managers,
            finding_count: 1,
        }
    }

    #[test]
    fn the_newest_failure_comes_first_after_a_lost_quorum() {
        let began = [(Check::OldValue, 20), (Check::Quorum, 10), (Check::Service, 30), (Check::ManagerDown, 0)];
        let entries = began.map(|(check, since_ms)| ClusterFinding { since_ms, ..entry(1, check, "") });
        let order: Vec<Check> = summarize(entries.into()).iter().map(|entry| entry.check).collect();
        assert_eq!(order, [Check::Quorum, Check::ManagerDown, Check::Service, Check::OldValue]);
    }

    #[test]
    fn many_entries_of_one_matter_are_one_line() {
        let texts =
            |entries: Vec<ClusterFinding>| summarize(entries).iter().map(ClusterFinding::text).collect::<Vec<_>>();
        let equal = |count: usize| (0..count).map(|number| entry(number, Check::Service, "exit code 1"));
        assert_eq!(texts(equal(3).collect()).len(), 3);
        let quorum = entry(0, Check::Quorum, "");
        let many = std::iter::once(quorum).chain(equal(1200)).chain([entry(7, Check::Update, "")]).collect();
        assert_eq!(texts(many), ["service 0", "1,200 services are failing or unreachable: exit code 1", "service 7"]);
        assert_eq!(summarize(equal(1200).collect())[0].finding_count, 1200);
        let different = equal(3).chain([entry(4, Check::Service, "exit code 2")]).collect();
        assert_eq!(texts(different), ["4 services are failing or unreachable"]);
    }
}
