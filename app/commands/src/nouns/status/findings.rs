//! Prints the findings of `wardroom status`, and its checklist.

use serde_json::{Value, json};
use wardroom_api::{ClusterView, v1};
use wardroom_report::Report;
use wardroom_view::attention::{About, Attention, Checked, Severity, checklist, is_shown};
use wardroom_view::{alerts, format};

use crate::advice::Advice;
use crate::output::Table;
use crate::{object, time};

/// The findings that ask for attention, without the advice.
pub fn attention<'a>(view: &'a ClusterView, findings: &'a [Attention]) -> impl Iterator<Item = &'a Attention> {
    findings.iter().filter(|entry| is_shown(view, entry) && entry.severity != Severity::Advice)
}

fn with_command(entry: &Attention, advice: &Advice) -> String {
    format!("{} ({})", entry.text(), advice.complete(&entry.command))
}

/// The label and the text of each line below the summary.
pub fn lines(view: &ClusterView, findings: &[Attention], advice: &Advice) -> Vec<(&'static str, String)> {
    let line =
        |entry: &Attention| format!("{} [{} {}]", with_command(entry, advice), entry.severity.word(), entry.name);
    let mut lines: Vec<_> = attention(view, findings).map(|entry| ("Attention:", line(entry))).collect();
    if lines.is_empty() {
        lines.push(("Attention:", "nothing".to_owned()));
    }
    let hints = findings.iter().filter(|entry| is_shown(view, entry) && entry.severity == Severity::Advice);
    lines.extend(hints.map(|entry| ("Advice:", with_command(entry, advice))));
    let muted = findings.iter().filter(|entry| entry.mute.is_some()).count();
    lines.extend((muted > 0).then(|| {
        ("Muted:", format!("{} ({})", format::count(muted, "finding"), advice.complete("wardroom status --all")))
    }));
    lines
}

pub fn table(view: &ClusterView, findings: &[Attention], now_ms: i64, advice: &Advice) -> Table {
    let mut table = Table::new(&["STATE", "NAME", "SINCE", "TEXT"]);
    for line in checklist(view, findings.to_vec()) {
        match line {
            Checked::Met(check) => table.row(["ok", check.name(), "", check.goal()]),
            Checked::Found(entry) => {
                let (state, text) = match &entry.mute {
                    Some(mute) => ("muted", format!("{}; muted {}", entry.what, alerts::mute(view, mute))),
                    None => (entry.severity.word(), with_command(&entry, advice)),
                };
                table.row([state, &entry.name, &time::ago(entry.since_ms, now_ms), &text]);
            }
        }
    }
    table
}

/// With `--all` the checks that are met, too.
pub fn add_json(document: &mut Value, view: &ClusterView, findings: &[Attention], is_whole: bool, advice: &Advice) {
    document["attention"] = attention(view, findings).map(Attention::text).collect();
    document["needs"] = attention(view, findings).map(|entry| entry_json(entry, advice)).collect();
    document["findings"] = findings.iter().map(|entry| entry_json(entry, advice)).collect();
    if is_whole {
        let name = |line| if let Checked::Met(check) = line { Some(check.name()) } else { None };
        document["met"] = checklist(view, findings.to_vec()).into_iter().filter_map(name).collect();
    }
}

fn entry_json(entry: &Attention, advice: &Advice) -> Value {
    json!({
        "name": entry.name,
        "check": entry.check.name(),
        "severity": entry.severity.word(),
        "since": time::rfc3339(entry.since_ms),
        "what": entry.what,
        "why": entry.why,
        "command": advice.complete(&entry.command),
        "filter": if let About::Secrets(filter) = entry.about { Some(filter) } else { None },
        "mute": entry.mute.as_ref().map(mute_json),
    })
}

pub fn mute_json(mute: &v1::Mute) -> Value {
    object!(mute => name, reason, by, until: time::rfc3339(mute.until_ms),)
}

/// Fails if a finding that is not muted has this severity, or a worse one.
pub fn check(view: &ClusterView, findings: &[Attention], least: Severity) -> Result<(), Report> {
    let failed = attention(view, findings).filter(|entry| entry.severity <= least);
    let names: Vec<String> = failed.map(|entry| entry.name.clone()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let or_mute = if view.monitoring.is_some() { ", or mute the finding with `wardroom alert mute`" } else { "" };
    Err(Report::failure(format!("the cluster needs attention: {}", wardroom_view::copies::list(&names)))
        .hint(format!("run the command shown next to each finding{or_mute}")))
}
