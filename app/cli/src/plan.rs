//! Prints the plan of a change as text or JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};
use wardroom_api::{Word, v1};
use wardroom_commands::output::{Plan, Table};
use wardroom_report::sanitize;
use wardroom_view::plan_text::{PlanLine, PlanText};

pub fn json(whole: &Plan, text: &PlanText) -> Value {
    let plan = &whole.effects;
    let step =
        |step: &v1::PlanStep| json!({ "action": step.action().word(), "subject": step.subject, "detail": step.detail });
    let check = |check: &v1::PlanCheck| json!({ "level": check.level().word(), "text": check.text });
    json!({
        "index": plan.index,
        "basis": plan.basis,
        "runnable": plan.runnable,
        "checked": whole.is_checked,
        "steps": plan.steps.iter().map(step).collect::<Value>(),
        "checks": whole.all_checks().iter().map(check).collect::<Value>(),
        "leaves": plan.leaves,
        "stays": plan.stays,
        "arrives": plan.arrives,
        "verdict": { "level": text.level.word(), "text": text.verdict },
    })
}

/// The plan for a person: the verdict first.
pub fn page(plan: &v1::Plan, text: &PlanText) -> String {
    // Only the leader's plans have an index.
    let index = if plan.index == 0 { String::new() } else { format!(" at index {}", plan.index) };
    let mut page = format!("Plan{index}: {}\n", sanitize(&text.verdict));
    let (steps, facts): (Vec<&PlanLine>, Vec<&PlanLine>) =
        text.lines.iter().partition(|line| line.action != v1::PlanAction::Unspecified);
    // The lines of a rotation need no list of nodes.
    let names_nodes = steps.is_empty() && !plan.steps.is_empty();
    if !steps.is_empty() {
        let mut table = Table::new(&["ACTION", "SUBJECT", "DETAIL"]);
        for step in steps {
            table.row([step.action.word(), &step.subject, &step.text]);
        }
        page.push_str(&table.render());
    }
    let (about, notes): (Vec<&PlanLine>, Vec<&PlanLine>) = facts.into_iter().partition(|line| !line.subject.is_empty());
    let mut table = Table::without_headings();
    for line in about {
        let mark = if line.level == v1::CheckLevel::Ok { "" } else { "! " };
        table.row([&line.subject, &line.amount, &format!("{mark}{}", line.text)]);
    }
    page.push_str(&table.render());
    for (words, hosts) in [
        ("New files on:", &plan.arrives),
        ("Old files erased on:", &plan.leaves),
        ("Old files kept until reconnected:", &plan.stays),
    ] {
        if !hosts.is_empty() && !names_nodes {
            // Writing to a string cannot fail.
            let _ = writeln!(page, "{words} {}", sanitize(&hosts.join(", ")));
        }
    }
    for note in notes {
        let _ = writeln!(page, "{}: {}", note.level.word(), sanitize(&note.text));
    }
    page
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
            page(&plan(), &text()),
            "Plan at index 42: a rotation is running\n\
             ACTION   SUBJECT       DETAIL\n\
             swap     service web   4 tasks\n\
             Old files erased on: worker-1, worker-2\n\
             blocked: a rotation is running\n"
        );
        let document = json(&Plan { effects: plan(), ..Plan::new("", "", "") }, &text());
        assert_eq!(
            (&document["steps"][0]["action"], &document["verdict"]["level"]),
            (&"swap".into(), &"blocked".into())
        );
    }
}
