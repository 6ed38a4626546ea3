//! Prints the plan of a change, and asks for confirmation.

use std::fmt::Write as _;
use std::io::{self, BufRead, IsTerminal, Write as _};

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, Method, UNKNOWN_CALL, Word, Written};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::plan_text::{PlanLine, PlanText};

use crate::arguments::Confirmation;
use crate::output::Table;
use crate::session::Session;

/// Checks that the change can be confirmed, by `--yes` or by a person who sees the plan.
pub fn check_confirmable(confirmation: Confirmation) -> Result<(), Report> {
    if confirmation.plan || confirmation.yes || may_ask(false) {
        return Ok(());
    }
    Err(Report::usage("cannot ask for confirmation: standard input is not a terminal")
        .hint("check the plan with --plan, then run the command with --yes"))
}

/// Whether the command may ask: there is a terminal, and `--yes` is not given.
pub fn may_ask(yes: bool) -> bool {
    !yes && io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Shows the plan of a change for `--plan`. Otherwise, if the command may ask, has the plan confirmed and binds the
/// change to it. Returns whether to make the change.
///
/// `about` is the object, whose name has to be typed. For `Kind::Cluster` that is the cluster's name.
pub async fn approve<M: Method<Answer: Written>>(
    request: &mut M,
    confirmation: Confirmation,
    verb: &str,
    about: (Kind, &str),
    session: &mut Session,
) -> Result<bool, Report> {
    if !confirmation.plan && !may_ask(confirmation.yes) {
        return Ok(true);
    }
    let plan = request_plan(request, about, session).await?;
    if confirmation.plan {
        show(&plan, &plain_text(&plan), session)?;
        return Ok(false);
    }
    let name = match about {
        (Kind::Cluster, _) => session.cluster().await?.name,
        (_, name) => name.to_owned(),
    };
    ask(request, &plan, &plain_text(&plan), &name, verb, session)?;
    Ok(true)
}

/// Asks the leader what the change would do.
pub async fn request_plan<M: Method<Answer: Written>>(
    request: &M,
    (kind, reference): (Kind, &str),
    session: &Session,
) -> Result<v1::Plan, Report> {
    let mut request = request.clone();
    if let Some((plan_only, _)) = request.plan_fields() {
        *plan_only = true;
    }
    let answer = session.call_about(request, kind, reference).await?;
    Ok(answer.outcome().plan.unwrap_or_default())
}

/// Shows a list of the planned objects, and asks for confirmation. Returns false for `--plan`.
pub fn confirm_list(
    confirmation: Confirmation,
    list: &Table,
    name: &str,
    verb: &str,
    session: &mut Session,
) -> Result<bool, Report> {
    if confirmation.plan {
        session.output.rows(list)?;
    } else if !confirmation.yes {
        session.output.table(list)?;
    }
    if !confirmation.plan && !confirmation.yes {
        confirm(name, verb)?;
    }
    Ok(!confirmation.plan)
}

/// Prints the plan. A blocked one then fails, as its change would.
pub fn show(plan: &v1::Plan, text: &PlanText, session: &mut Session) -> Result<(), Report> {
    if session.output.is_json() {
        session.output.json(&json(plan, text))?;
    } else {
        session.output.text(&page(plan, text))?;
    }
    check_runnable(plan)
}

/// Refuses new secrets that the managers would refuse, without creating any. A Docker Swarm and an older manager cannot
/// tell.
pub async fn check_new_secrets(secrets: Vec<v1::PlannedSecret>, session: &Session) -> Result<(), Report> {
    if secrets.is_empty() || session.target.is_swarm() {
        return Ok(());
    }
    match session.call(v1::CheckDeploymentRequest { secrets, services: Vec::new() }).await {
        Err(error) if !error.to_string().starts_with(UNKNOWN_CALL) => Err(error.into()),
        _ => Ok(()),
    }
}

/// A new secret whose value is checked by the caller.
pub fn new_secret(name: &str) -> v1::PlannedSecret {
    v1::PlannedSecret { name: name.to_owned(), size: 1, ..Default::default() }
}

/// The text of a plan that needs no other facts.
pub fn plain_text(plan: &v1::Plan) -> PlanText {
    PlanText::new(plan, None, &ClusterView::default(), 0)
}

/// Shows the plan on the terminal and asks for confirmation. Then the managers refuse the change if the plan is
/// outdated.
pub fn ask(
    request: &mut impl Method,
    plan: &v1::Plan,
    text: &PlanText,
    name: &str,
    verb: &str,
    session: &Session,
) -> Result<(), Report> {
    let mut notes = io::stderr();
    writeln!(notes, "Cluster: {}", sanitize(&session.target.to_string()))?;
    notes.write_all(page(plan, text).as_bytes())?;
    check_runnable(plan)?;
    confirm(name, verb)?;
    if let Some((_, plan_basis)) = request.plan_fields() {
        plan_basis.clone_from(&plan.basis);
    }
    Ok(())
}

/// Asks the user to type the object's name. Any other input cancels.
pub fn confirm(name: &str, verb: &str) -> Result<(), Report> {
    let mut notes = io::stderr();
    let action = verb.strip_suffix(" back").map_or_else(|| format!("{verb} it"), |verb| format!("{verb} it back"));
    write!(notes, "Type {} to {action}: ", sanitize(name))?;
    notes.flush()?;
    let mut answer = String::new();
    let read = io::stdin().lock().read_line(&mut answer);
    read.map_err(|error| {
        Report::failure(format!("cannot read the answer: {error}")).hint("run the command with --yes")
    })?;
    if answer.trim() == name {
        return Ok(());
    }
    Err(Report::failure("cancelled, nothing was changed").hint("type the full name, then press Enter"))
}

pub fn check_runnable(plan: &v1::Plan) -> Result<(), Report> {
    if plan.runnable {
        return Ok(());
    }
    let blocks = |check: &&v1::PlanCheck| check.level == v1::CheckLevel::Blocked as i32;
    let reasons: Vec<&str> = plan.checks.iter().filter(blocks).map(|check| check.text.as_str()).collect();
    let reason = if reasons.is_empty() { "the plan cannot run now".to_owned() } else { reasons.join("; ") };
    Err(Report::new(Exit::Conflict, sanitize(&reason)).hint("resolve the reason, then check the plan again"))
}

fn json(plan: &v1::Plan, text: &PlanText) -> Value {
    let step =
        |step: &v1::PlanStep| json!({ "action": step.action().word(), "subject": step.subject, "detail": step.detail });
    let check = |check: &v1::PlanCheck| json!({ "level": check.level().word(), "text": check.text });
    json!({
        "index": plan.index,
        "basis": plan.basis,
        "runnable": plan.runnable,
        "steps": plan.steps.iter().map(step).collect::<Value>(),
        "checks": plan.checks.iter().map(check).collect::<Value>(),
        "leaves": plan.leaves,
        "stays": plan.stays,
        "arrives": plan.arrives,
        "verdict": { "level": text.level.word(), "text": text.verdict },
    })
}

/// The plan for a person: the verdict first.
fn page(plan: &v1::Plan, text: &PlanText) -> String {
    let mut page = format!("Plan at index {}: {}\n", plan.index, sanitize(&text.verdict));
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
        ("Old files kept until connected:", &plan.stays),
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
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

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
            page(&plan(), &plain_text(&plan())),
            "Plan at index 42: a rotation is running\n\
             ACTION   SUBJECT       DETAIL\n\
             swap     service web   4 tasks\n\
             Old files erased on: worker-1, worker-2\n\
             blocked: a rotation is running\n"
        );
        let document = json(&plan(), &plain_text(&plan()));
        assert_eq!(
            (&document["steps"][0]["action"], &document["verdict"]["level"]),
            (&"swap".into(), &"blocked".into())
        );
    }

    #[test]
    fn a_blocked_plan_returns_its_reason() {
        let report = check_runnable(&plan()).unwrap_err();
        assert_eq!(report.message, "a rotation is running");
        assert_eq!(report.exit, Exit::Conflict);
        assert!(check_runnable(&v1::Plan { runnable: true, ..plan() }).is_ok());
    }
}
