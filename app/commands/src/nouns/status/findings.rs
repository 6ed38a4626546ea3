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
pub fn attention<'a>(
    view: &'a ClusterView,
    findings: &'a [ClusterFinding],
) -> impl Iterator<Item = &'a ClusterFinding> {
    findings.iter().filter(|entry| is_visible(view, entry) && entry.severity != Severity::Advice)
}

fn with_command(entry: &ClusterFinding, advice: &Advice) -> String {
    format!("{} ({})", entry.text(), advice.add_options(&entry.command))
}

/// Returns the label and the text of each line that `wardroom status` prints below its summary.
pub fn lines(view: &ClusterView, findings: &[ClusterFinding], advice: &Advice) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    for entry in attention(view, findings) {
        let text = format!("{} [{} {}]", with_command(entry, advice), entry.severity.label(), entry.name);
        lines.push(("Attention:", text));
    }
    if lines.is_empty() {
        lines.push(("Attention:", "nothing".to_owned()));
    }

    for entry in findings.iter().filter(|entry| is_visible(view, entry) && entry.severity == Severity::Advice) {
        lines.push(("Advice:", with_command(entry, advice)));
    }

    let muted = findings.iter().filter(|entry| entry.mute.is_some()).count();
    if muted > 0 {
        let text = format!("{} ({})", format::count(muted, "finding"), advice.add_options("wardroom status --all"));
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
            CheckResult::Failed(entry) => {
                let (state, text) = match &entry.mute {
                    Some(mute) => ("muted", format!("{}; muted {}", entry.what, alerts::describe_mute(view, mute))),
                    None => (entry.severity.label(), with_command(&entry, advice)),
                };
                table.row([state, &entry.name, &time::ago(entry.since_ms, now_ms), &text]);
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
    document["attention"] = attention(view, findings).map(ClusterFinding::text).collect();
    document["needs"] = attention(view, findings).map(|entry| entry_json(entry, advice)).collect();
    document["findings"] = findings.iter().map(|entry| entry_json(entry, advice)).collect();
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

fn entry_json(entry: &ClusterFinding, advice: &Advice) -> Value {
    json!({
        "name": entry.name,
        "check": entry.check.name(),
        "severity": entry.severity.label(),
        "since": time::rfc3339(entry.since_ms),
        "what": entry.what,
        "why": entry.why,
        "command": advice.add_options(&entry.command),
        "filter": if let About::Secrets(filter) = entry.about { Some(filter) } else { None },
        "mute": entry.mute.as_ref().map(mute_json),
    })
}

pub fn mute_json(mute: &v1::Mute) -> Value {
    object!(mute => name, reason, by, until: time::rfc3339(mute.until_ms),)
}

/// Fails if a finding that is not muted has this severity, or a worse one.
pub fn check(view: &ClusterView, findings: &[ClusterFinding], threshold: Severity) -> Result<(), Report> {
    let failed = attention(view, findings).filter(|entry| entry.severity <= threshold);
    let names: Vec<String> = failed.map(|entry| entry.name.clone()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let or_mute = if view.monitoring.is_some() { ", or mute the finding with `wardroom alert mute`" } else { "" };
    Err(Report::failure(format!("the cluster needs attention: {}", wardroom_view::copies::abbreviated_list(&names)))
        .hint(format!("run the command shown next to each finding{or_mute}")))
}
