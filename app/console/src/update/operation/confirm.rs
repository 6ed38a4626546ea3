//! Runs the change of a page once it is confirmed, or says why it cannot be run yet.

use wardroom_commands::output::Stage;

use super::{paths, plan, refuse};
use crate::effect::Effect;
use crate::model::operation::LastKey;
use crate::model::operation::{DetachedJob, OperationPage};
use crate::model::{Level, Model};
use crate::operations::{Job, Operation};

/// How long a plan must be on the screen before it counts as read. A word such as "query" that is typed on a list opens
/// a page with its `r`, and its `y` must not run that.
const READING_MS: i64 = 300;

pub fn run(model: &mut Model) {
    if plan::follow_subjects(model) {
        return;
    }
    let is_read_only = model.read_only();
    let request_id = model.request_id();
    let Some(page) = &mut model.operation else { return };
    if let Some(reason) = refusal(page, is_read_only, model.now_ms) {
        page.last_key = LastKey::RefusedRun;
        focus_missing_input(page);
        // The user may have corrected the file or the cluster that the plan has refused.
        if page.is_refused() {
            page.path = None;
            plan::renew(model);
            paths::look(model);
        }
        return refuse(model, format!("nothing was changed: {reason}"));
    }
    let (Ok(operation), Some(shown)) = (&mut page.operation, &mut page.plan) else { return };
    let planned = std::mem::take(&mut operation.requests).into_iter().enumerate();
    operation.requests = planned.filter(|(at, _)| !shown.left_out.contains(at)).map(|(_, request)| request).collect();
    shown.left_out.clear();
    let stage = shown.confirmed.clone();
    let job = Job { requests: operation.requests.clone(), input: plan::input(&page.page), stage };
    page.sent = Some(request_id);
    page.note = Some((Level::Info, "the command is running; esc leaves it running".to_owned()));
    model.effects.push(Effect::Run(request_id, job));
}

/// Runs a command that changes nothing, or a change that the same key undoes.
pub fn run_unconfirmed(model: &mut Model, operation: Operation) {
    let request_id = model.request_id();
    let job = Job { requests: operation.requests.clone(), input: None, stage: Stage::Run(None) };
    model.effects.push(Effect::Run(request_id, job));
    model.detached_jobs.push(DetachedJob { request_id, operation });
}

/// Why the change cannot be run now, if it cannot.
fn refusal(page: &OperationPage, is_read_only: bool, now_ms: i64) -> Option<String> {
    let Ok(operation) = &page.operation else { return Some("correct the error first".to_owned()) };
    if is_read_only && operation.changes {
        return Some("this session is read-only".to_owned());
    }
    if let Some((_, mistake)) = page.taken_path() {
        return Some(mistake);
    }
    if page.lacks_value() {
        return Some("type or paste the value first; press tab to go to its field".to_owned());
    }
    if let Some(problem) = page.page.passphrase_problem() {
        return Some(problem);
    }
    let Some(shown) = page.current_plan() else {
        return Some("wait for the plan, then press the key again".to_owned());
    };
    if page.is_refused() {
        return Some("this command cannot run now; see the reason below".to_owned());
    }
    let name = shown.name();
    match page.confirmation.text().trim() {
        "" if page.needs_name() => Some(format!("type {name}, and press enter")),
        typed if page.needs_name() && typed != name => {
            Some(format!("the name does not match; type {name}, and press enter"))
        }
        _ if now_ms.saturating_sub(page.planned_ms) < READING_MS => {
            Some("read the plan first, then press the key again".to_owned())
        }
        _ => None,
    }
}

fn focus_missing_input(page: &mut OperationPage) {
    if let Some((place, _)) = page.taken_path() {
        page.page.form.focus = place;
    } else if page.needs_name() {
        page.page.form.focus = page.page.form.visible().len();
    } else if page.operation.is_ok() && page.page.passphrase_problem().is_some() {
        page.page.form.ask_again();
    }
}
