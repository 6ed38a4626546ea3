//! Prints the result of one seed as a line, and reads such lines to add up the results of many seeds.

use std::collections::BTreeMap;

use crate::history::CallCounts;
use crate::run::Report;

/// Counts by section and kind, such as `calls` and `refused`.
pub(crate) type Counts = BTreeMap<(String, String), u64>;

/// The line of a seed. It is the same in every run of the seed.
pub(crate) fn line(seed: u64, report: &Report) -> String {
    let CallCounts { confirmed, refused, unknown } = report.calls;
    let calls = [("confirmed", confirmed), ("refused", refused), ("unknown", unknown), ("lists", report.lists)];
    let calls = format_section("calls", calls.into_iter().map(|(kind, count)| (kind, count as u64)));
    let faults = format_section("faults", report.hits.iter().map(|(kind, count)| (*kind, u64::from(*count))));
    let changes =
        format_section("changes", report.confirmed_changes.iter().map(|(kind, count)| (*kind, u64::from(*count))));
    let time = format_section("simulated", [("ms", report.simulated_ms)].into_iter());
    format!("seed {seed}: trace {} | index {} | {calls} | {faults} | {changes} | {time}", report.trace, report.index)
}

fn format_section<'a>(section: &str, counts: impl Iterator<Item = (&'a str, u64)>) -> String {
    let counts: Vec<String> = counts.map(|(kind, count)| format!("{kind} {count}")).collect();
    format!("{section}: {}", counts.join(", "))
}

/// Adds the counts in the line of a seed to `sums`.
pub(crate) fn add(line: &str, sums: &mut Counts) {
    let sections = line.split(" | ").filter_map(|part| part.split_once(": "));
    for (section, counts) in sections {
        for (kind, count) in counts.split(", ").filter_map(|pair| pair.rsplit_once(' ')) {
            if let Ok(count) = count.parse::<u64>() {
                *sums.entry((section.to_owned(), kind.to_owned())).or_default() += count;
            }
        }
    }
}

/// The counts of a section, such as `faults: crash 12, isolate 3`.
pub(crate) fn sum(sums: &Counts, section: &str) -> String {
    let counts = sums.iter().filter(|((name, _), _)| name == section);
    format_section(section, counts.map(|((_, kind), count)| (kind.as_str(), *count)))
}
