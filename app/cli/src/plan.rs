//! Formats the plan of a change as text or JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};
use wardroom_api::{Labeled, v1};
use wardroom_commands::output::{Plan, Table};
use wardroom_report::sanitize;
use wardroom_view::plan_text::{Outline, PlanLine, PlanText};

/// Formats the plan as the JSON document that `--plan` prints.
pub fn to_json(plan: &Plan, text: &PlanText) -> Value {
    let effects = &plan.effects;
    json!({
        "index": effects.index,
        "basis": effects.basis,
        "runnable": effects.runnable,
        "checked": plan.is_checked,
        "steps": effects.steps.iter().map(step_to_json).collect::<Value>(),
        "checks": plan.all_checks().iter().map(check_to_json).collect::<Value>(),
        "leaves": effects.leaves,
        "stays": effects.stays,
        "arrives": effects.arrives,
        "verdict": { "level": text.level.label(), "text": text.verdict },
    })
}

fn step_to_json(step: &v1::PlanStep) -> Value {
    json!({ "action": step.action().label(), "subject": step.subject, "detail": step.detail })
}

fn check_to_json(check: &v1::PlanCheck) -> Value {
    json!({ "level": check.level().label(), "text": check.text })
}

/// Formats the plan for a person: its verdict, steps, details, affected hosts and notes, in that order.
pub fn to_text(plan: &v1::Plan, text: &PlanText) -> String {
    let mut steps = Vec::new();
    let mut details = Vec::new();
    let mut notes = Vec::new();
    for line in &text.lines {
        if line.action != v1::PlanAction::Unspecified {
            steps.push(line);
        } else if line.subject.is_empty() {
            notes.push(line);
        } else {
            details.push(line);
        }
    }

    // A plan that was made on the client, and not by the leader, has index 0, which is not worth printing.
    let at_index = if plan.index == 0 { String::new() } else { format!(" at index {}", plan.index) };
    let mut page = format!("Plan{at_index}: {}\n", sanitize(&text.verdict));
    if !steps.is_empty() {
        page.push_str(&render_steps(&steps));
    }
    page.push_str(&render_details(&details));

    // If the plan has steps but its text has none, as for a rotation, the detail lines describe the steps and the hosts
    // instead. Do not list the hosts a second time.
    let details_replace_steps = steps.is_empty() && !plan.steps.is_empty();
    if !details_replace_steps {
        append_hosts(&mut page, "New files on:", &plan.arrives);
        append_hosts(&mut page, "Old files erased on:", &plan.leaves);
        append_hosts(&mut page, "Old files kept until reconnected:", &plan.stays);
    }
    for sentence in text.outline.iter().flat_map(Outline::sentences) {
        let _ = writeln!(page, "{}", sanitize(&sentence));
    }
    for note in notes {
        let _ = writeln!(page, "{}: {}", note.level.label(), sanitize(&note.text));
    }
    page
}

fn render_steps(steps: &[&PlanLine]) -> String {
    let mut table = Table::new(&["ACTION", "SUBJECT", "DETAIL"]);
    for step in steps {
        table.row([step.action.label(), &step.subject, &step.text]);
    }
    table.render()
}

/// Renders the lines as a table without headings, and marks those that describe a problem with `!`.
fn render_details(details: &[&PlanLine]) -> String {
    let mut table = Table::without_headings();
    for line in details {
        let mark = if line.level == v1::CheckLevel::Ok { "" } else { "! " };
        table.row([&line.subject, &line.amount, &format!("{mark}{}", line.text)]);
    }
    table.render()
}

fn append_hosts(page: &mut String, label: &str, hosts: &[String]) {
    if !hosts.is_empty() {
        // Writing to a string cannot fail.
        let _ = writeln!(page, "{label} {}", sanitize(&hosts.join(", ")));
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::ClusterView;

    use super::*;

    fn text() -> PlanText {
        PlanText::new(&plan(), None, &ClusterView::default(), 0)
    }

    fn plan() -> v1::Plan {
        v1::Plan {
            index: 42,
            basis: "b".into(),
            steps: vec![v1::PlanStep {
                action: v1::PlanAction::Swap as i32,
                subject: "service web".into(),
                detail: "4 tasks".into(),
            }],
            checks: vec![v1::PlanCheck { level: v1::CheckLevel::Blocked as i32, text: "a rotation is running".into() }],
            leaves: vec!["worker-1".into(), "worker-2".into()],
            ..v1::Plan::default()
        }
    }

    #[test]
    fn the_page_names_steps_hosts_and_checks() {
        assert_eq!(
            to_text(&plan(), &text()),
            "Plan at index 42: a rotation is running\n\
             ACTION   SUBJECT       DETAIL\n\
             swap     service web   4 tasks\n\
             Old files erased on: worker-1, worker-2\n\
             blocked: a rotation is running\n"
        );
        let document = to_json(&Plan { effects: plan(), ..Plan::new("", "", "") }, &text());
        assert_eq!(
            (&document["steps"][0]["action"], &document["verdict"]["level"]),
            (&"swap".into(), &"blocked".into())
        );
    }
}
