//! Describes the steps from a grant to its files, as a page and as JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};
use wardroom_report::sanitize;
use wardroom_view::why::{Link, Step, StepResult, Why};

use crate::advice::Advice;
use crate::{object, time};

/// Prints all steps from the grant to the file, and below them the first one that failed.
pub fn page(why: &Why, now_ms: i64, advice: &Advice) -> String {
    let mut text = String::new();
    let mut print = |indent: &str, link: &Link| {
        let mark = link.holds.name();
        let step = link.step.name();
        let since = match time::ago(link.since_ms, now_ms) {
            ago if ago.is_empty() => String::new(),
            ago => format!(" ({})", ago.to_lowercase()),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{indent}{mark:<8} {step:<11} {}{since}", sanitize(&link.text));
    };
    why.links.iter().for_each(|link| print("", link));
    for chain in &why.tasks {
        chain.links.iter().for_each(|link| print("  ", link));
    }
    match why.first_problem() {
        None => {
            let tasks = wardroom_spec::enum_names::count(why.tasks.len(), "file");
            let mut links = why.tasks.iter().flat_map(|chain| &chain.links);
            let is_open = links.any(|link| link.step == Step::Digest && link.holds == StepResult::Open);
            let verified = if is_open { "" } else { " and verified" };
            let _ = writeln!(text, "complete: {tasks} in place{verified}, at index {}", why.index);
        }
        Some((chain, link)) => {
            let at = chain.map_or_else(String::new, |chain| format!(" in {}", sanitize(&chain.task)));
            let word = if link.holds == StepResult::No { "broken" } else { "not complete yet" };
            let _ = writeln!(text, "{word} at the {} step{at}: {}", link.step.name(), sanitize(&link.text));
            let _ = writeln!(text, "Next: {}", advice.complete(&sanitize(&link.next)));
        }
    }
    text
}

pub fn document(why: &Why, advice: &Advice) -> Value {
    let link = |link: &Link| {
        json!({
            "step": link.step.name(),
            "holds": link.holds.name(),
            "text": link.text,
            "next": link.next,
            "command": advice.complete(&link.command),
            "since": time::rfc3339(link.since_ms),
        })
    };
    let breaks_at = why.first_problem().map(|(chain, broken)| {
        let mut at = link(broken);
        at["task"] = chain.map_or(Value::Null, |chain| json!(chain.task));
        at
    });
    json!({
        "index": why.index,
        "service": why.service,
        "secret": why.secret,
        "whole": why.is_whole(),
        "breaks_at": breaks_at,
        "links": why.links.iter().map(link).collect::<Value>(),
        "tasks": why.tasks.iter().map(|chain| object!(chain =>
            task, task_id, node, target,
            links: chain.links.iter().map(link).collect::<Value>(),
        )).collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_api::ClusterView;
    use wardroom_view::why::why;

    use super::*;

    #[test]
    fn page_and_json_show_the_step_that_failed() {
        let why = why(&ClusterView::default(), "w", "s", None);
        assert_eq!(
            page(&why, 0, &Advice::default()),
            "broken   grant       service w no longer exists\n\
             broken at the grant step: service w no longer exists\n\
             Next: `wardroom service ls` lists all services\n"
        );
        let document = document(&why, &Advice::default());
        assert_eq!(document["whole"], false);
        assert_eq!(document["breaks_at"]["step"], "grant");
        assert_eq!(document["breaks_at"]["task"], Value::Null);
    }
}
