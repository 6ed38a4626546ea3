//! Finds the secret that a leaked value belongs to, and saves the report of a leak.

use wardroom_api::ClusterView;
use wardroom_api::v1::PlanAction;
use wardroom_view::exposure::Exposure;

use crate::operations::command::{self, Prints, StartedCommand};
use crate::operations::form::{Form, hidden, new_path};
use crate::operations::page::words;
use crate::operations::plan::{plan, step};
use crate::operations::{ConsoleChange, Operation, OperationError, Page, TrackedChange};

const FIND_TITLE: &str = "Find a leaked value";

pub fn find_page() -> Page {
    let mut form = Form::default();
    let text = form.add(hidden("Leaked text").hint("the value, or a text that contains it"));
    let mut page = Page::new(form, |_| words(["scan", "-"])).titled(FIND_TITLE).with_value(Some(text));
    page.console_change = Some(ConsoleChange::FindLeak);
    page
}

pub fn find(view: &ClusterView) -> Result<Operation, OperationError> {
    let operation = command::operation(&words(["scan", "--format", "json", "-"]), view)?;
    let tracked = StartedCommand { line: "scan -".to_owned(), changes: false, prints: Prints::Leaks, creates: None };
    let detail = "compare the text with every stored value, and record the search".to_owned();
    let plan = plan(view, [step(PlanAction::Create, "the managers".to_owned(), detail)], []);
    let title = FIND_TITLE.to_owned();
    Ok(Operation { title, verb: "search", tracked: TrackedChange::Command(tracked), ..operation.planned(plan) })
}

pub fn report_page(leak: &Exposure) -> Page {
    let version = leak.versions[0];
    let mut form = Form::default();
    let proposed = format!("leak-{}-v{version}.md", leak.secret.replace('/', "-"));
    let file = form.add(new_path("File", &proposed).required().hint("a new file on this machine"));
    let reference = format!("{}@{version}", leak.secret);
    Page::new(form, move |form| words(["secret", "exposure", &reference, "--report", file.text(form)]))
        .titled("Save the report")
}
