//! Describes the "Needs attention" list below the cluster map, which shows the problems that the health checks have
//! found.

use wardroom_view::attention::Severity;

use crate::input::char_key;
use crate::model::Model;
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::lists::actions;
use crate::rows::lists::monitoring::checks;
use crate::rows::{Description, Destination, Row, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, bad, dim, plain, warning};

pub static ATTENTION: Description = Description {
    follows_records: true,
    // The map screen needs older audit records to count the latest changes, and to say whether the audit log's hash
    // chain is intact.
    needs_older_records: true,
    select: |model, row| row.set_finding(&model.cluster, model.problems.iter().find(|finding| finding.name == row.key)),
    details: checks::finding_details,
    open: Destination::finding,
    actions: &[
        TRY_DEMO,
        LESSONS,
        actions::FIX,
        actions::CREATE_SECRET,
        BACK_UP,
        actions::BREAK_NODE,
        actions::MUTE,
        ALL_CHECKS,
    ],
    ..Description::new(attention_table)
};

pub const BACK_UP: Binding = Binding::change("backup", NO_KEY, OperationId::BackUp)
    .menu("back up")
    .help("save the cluster in an encrypted file");
pub const TRY_DEMO: Binding = Binding::new("try-demo", &[char_key('T')], Action::Start("demo"))
    .menu("try the demo")
    .help("a temporary cluster with samples");
pub const LESSONS: Binding = Binding::new("lessons", &[char_key('L')], Action::Start("learn"))
    .menu("lessons")
    .help("thirteen lessons on a temporary cluster");
pub const ALL_CHECKS: Binding =
    Binding::new("checks", NO_KEY, Action::Checks).menu("all checks").help("include passed and muted checks");

/// Returns the command that fixes the most severe problem, if there is one. The key `f` opens this command while the
/// focus is on the list of secrets beside the map.
pub fn first_fix(model: &Model) -> Option<String> {
    let finding = model.problems.first()?;
    (!finding.is_summary() && !finding.command.is_empty()).then(|| finding.command.clone())
}

pub fn attention_table(model: &Model) -> Table<'_> {
    Table::from_objects(
        vec![Column::untitled()],
        model.problems.iter().collect(),
        |finding| Row::new(&finding.name, finding.text()).with_problem_flag(true),
        |finding| vec![severity_symbol(finding.severity) + " ".into() + plain(finding.text())],
    )
}

pub fn severity_symbol(severity: Severity) -> Text {
    match severity {
        Severity::Failure => bad(symbol::BAD),
        Severity::Warning => warning(symbol::WARNING),
        Severity::Notice => dim(symbol::WAITING),
        Severity::Advice => dim(symbol::NOTHING),
    }
}
