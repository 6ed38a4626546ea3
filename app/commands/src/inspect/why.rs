//! Formats the result of `why`, as text and as JSON. The result lists each step that a secret takes, from being granted
//! to a service to arriving as a file in each task.

use serde_json::{Value, json};
use wardroom_report::sanitize;
use wardroom_view::why::{Link, Step, StepResult, TaskChain, Why};

use crate::advice::Advice;
use crate::{object, time};

/// Formats the result of `why` as text, with one line for each step of the secret's delivery. The text ends with the
/// first problem, or with a line that confirms success.
pub fn page(why: &Why, now_ms: i64, advice: &Advice) -> String {
    let mut text = String::new();
    // The steps that concern the whole service come first, followed by the indented steps of each task.
    for link in &why.links {
        text += &step_line("", link, now_ms);
    }
    for link in why.tasks.iter().flat_map(|chain| &chain.links) {
        text += &step_line("  ", link, now_ms);
    }
    text += &match why.first_problem() {
        Some((chain, link)) => problem_lines(chain, link, advice),
        None => success_line(why),
    };
    text
}

fn step_line(indent: &str, link: &Link, now_ms: i64) -> String {
    let result = link.result.name();
    let step = link.step.name();
    let age = time::ago(link.since_ms, now_ms);
    let since = if age.is_empty() { String::new() } else { format!(" ({})", age.to_lowercase()) };
    format!("{indent}{result:<8} {step:<11} {}{since}\n", sanitize(&link.text))
}

/// Formats the last line of the page for the case that no step has a problem.
fn success_line(why: &Why) -> String {
    let files = wardroom_spec::enum_names::count(why.tasks.len(), "file");
    let mut links = why.tasks.iter().flat_map(|chain| &chain.links);
    let has_unverified_file = links.any(|link| link.step == Step::Digest && link.result == StepResult::Inconclusive);
    let verified = if has_unverified_file { "" } else { " and verified" };
    let outdated = why.tasks.iter().find(|chain| chain.links.iter().any(Link::uses_earlier_version));
    let exception = outdated.map(|chain| format!("; an earlier value may be in use on {}", sanitize(&chain.hostname)));
    format!("complete: {files} in place{verified}, at index {}{}\n", why.index, exception.unwrap_or_default())
}

/// Describes a delivery step that hasn't succeeded, and what to do next. If the step concerns a single task, `chain`
/// holds that task's steps, and the text names the task.
fn problem_lines(chain: Option<&TaskChain>, link: &Link, advice: &Advice) -> String {
    let in_task = match chain {
        Some(chain) => format!(" in {}", sanitize(&chain.task_name)),
        None => String::new(),
    };
    let status = if link.result == StepResult::Failed { "broken" } else { "not complete yet" };
    let problem = format!("{status} at the {} step{in_task}: {}", link.step.name(), sanitize(&link.text));
    format!("{problem}\nNext: {}\n", advice.add_cluster_options(&sanitize(&link.advice)))
}

/// Builds the JSON of `wardroom why`.
pub fn document(why: &Why, advice: &Advice) -> Value {
    let mut breaks_at = Value::Null;
    if let Some((chain, link)) = why.first_problem() {
        breaks_at = link_json(link, advice);
        breaks_at["task"] = json!(chain.map(|chain| &chain.task_name));
    }
    json!({
        "index": why.index,
        "service": why.service,
        "secret": why.secret,
        "whole": why.has_no_problem(),
        "breaks_at": breaks_at,
        "links": why.links.iter().map(|link| link_json(link, advice)).collect::<Value>(),
        "tasks": why.tasks.iter().map(|chain| task_json(chain, advice)).collect::<Value>(),
    })
}

fn task_json(chain: &TaskChain, advice: &Advice) -> Value {
    object!(chain =>
        task: chain.task_name,
        task_id,
        node: chain.hostname,
        target,
        links: chain.links.iter().map(|link| link_json(link, advice)).collect::<Value>(),
    )
}

fn link_json(link: &Link, advice: &Advice) -> Value {
    json!({
        "step": link.step.name(),
        "holds": link.result.name(),
        "text": link.text,
        "next": link.advice,
        "command": advice.add_cluster_options(&link.command),
        "since": time::rfc3339(link.since_ms),
    })
}

#[cfg(test)]
mod tests {
    use wardroom_api::ClusterView;
    use wardroom_view::why::explain;

    use super::*;

    #[test]
    fn page_and_json_show_the_step_that_failed() {
        let why = explain(&ClusterView::default(), "w", "s", None);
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
