//! Formats the findings of `wardroom status`, which are the problems that its checks have found, and the checklist of
//! `status --all`.

use serde_json::{Value, json};
use wardroom_api::{ClusterView, v1};
use wardroom_report::Report;
use wardroom_view::attention::{About, CheckResult, ClusterFinding, Severity, checklist, is_visible};
use wardroom_view::{alerts, format};

use crate::advice::Advice;
use crate::output::Table;
use crate::{object, time};

/// Returns the findings that need the user's attention. That leaves out hidden findings, such as muted ones, and those
/// that are mere advice.
pub fn needing_attention<'a>(
    view: &'a ClusterView,
    findings: &'a [ClusterFinding],
) -> impl Iterator<Item = &'a ClusterFinding> {
    findings.iter().filter(|finding| is_visible(view, finding) && finding.severity != Severity::Advice)
}

fn text_with_fix_command(finding: &ClusterFinding, advice: &Advice) -> String {
    format!("{} ({})", finding.text(), advice.add_cluster_options(&finding.command))
}

/// Returns the label and the text of each line that `wardroom status` prints below its summary.
pub fn lines(view: &ClusterView, findings: &[ClusterFinding], advice: &Advice) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    for finding in needing_attention(view, findings) {
        let text =
            format!("{} [{} {}]", text_with_fix_command(finding, advice), finding.severity.label(), finding.name);
        lines.push(("Attention:", text));
    }
    if lines.is_empty() {
        lines.push(("Attention:", "nothing".to_owned()));
    }

    for finding in findings.iter().filter(|finding| is_visible(view, finding) && finding.severity == Severity::Advice) {
        lines.push(("Advice:", text_with_fix_command(finding, advice)));
    }

    let muted = findings.iter().filter(|finding| finding.mute.is_some()).count();
    if muted > 0 {
        let text =
            format!("{} ({})", format::count(muted, "finding"), advice.add_cluster_options("wardroom status --all"));
        lines.push(("Muted:", text));
    }
    lines
}

/// Builds the checklist of `wardroom status --all`, which includes muted findings and the checks that have passed.
pub fn table(view: &ClusterView, findings: &[ClusterFinding], now_ms: i64, advice: &Advice) -> Table {
    let mut table = Table::new(&["STATE", "NAME", "SINCE", "TEXT"]);
    for line in checklist(view, findings.to_vec()) {
        match line {
            CheckResult::Passed(check) => table.row(["ok", check.name(), "", check.goal()]),
            CheckResult::Failed(finding) => {
                let (state, text) = match &finding.mute {
                    Some(mute) => ("muted", format!("{}; muted {}", finding.what, alerts::describe_mute(view, mute))),
                    None => (finding.severity.label(), text_with_fix_command(&finding, advice)),
                };
                table.row([state, &finding.name, &time::ago(finding.since_ms, now_ms), &text]);
            }
        }
    }
    table
}

/// Adds the findings to the JSON of `wardroom status`. With `include_passed`, also adds the checks that have passed.
pub fn add_json(
    document: &mut Value,
    view: &ClusterView,
    findings: &[ClusterFinding],
    include_passed: bool,
    advice: &Advice,
) {
    document["attention"] = needing_attention(view, findings).map(ClusterFinding::text).collect();
    document["needs"] = needing_attention(view, findings).map(|finding| finding_json(finding, advice)).collect();
    document["findings"] = findings.iter().map(|finding| finding_json(finding, advice)).collect();
    if include_passed {
        let mut passed = Vec::new();
        for line in checklist(view, findings.to_vec()) {
            if let CheckResult::Passed(check) = line {
                passed.push(check.name());
            }
        }
        document["met"] = passed.into();
    }
}

fn finding_json(finding: &ClusterFinding, advice: &Advice) -> Value {
    json!({
        "name": finding.name,
        "check": finding.check.name(),
        "severity": finding.severity.label(),
        "since": time::rfc3339(finding.since_ms),
        "what": finding.what,
        "why": finding.why,
        "command": advice.add_cluster_options(&finding.command),
        "filter": if let About::Secrets(filter) = finding.about { Some(filter) } else { None },
        "mute": finding.mute.as_ref().map(mute_json),
    })
}

pub fn mute_json(mute: &v1::Mute) -> Value {
    object!(mute => name, reason, by, until: time::rfc3339(mute.until_ms),)
}

/// Fails if a finding that is not muted has this severity, or a worse one.
pub fn fail_at_severity(view: &ClusterView, findings: &[ClusterFinding], threshold: Severity) -> Result<(), Report> {
    // Worse severities sort first.
    let failed = needing_attention(view, findings).filter(|finding| finding.severity <= threshold);
    let names: Vec<String> = failed.map(|finding| finding.name.clone()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let supports_mutes = view.monitoring.is_some();
    let or_mute = if supports_mutes { ", or mute the finding with `wardroom alert mute`" } else { "" };
    Err(Report::failure(format!("the cluster needs attention: {}", wardroom_view::copies::abbreviated_list(&names)))
        .hint(format!("run the command shown next to each finding{or_mute}")))
}
