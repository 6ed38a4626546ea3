//! Describes the list on the Logs screen, which has a row for each line that a task has printed.

use wardroom_view::time;

use crate::input::{Code, char_key, key};
use crate::model::Model;
use crate::model::logs::Line;
use crate::rows::binding::{Action, Binding};
use crate::rows::details::Details;
use crate::rows::{Description, Row, Selection, Table};
use crate::widgets::{Column, plain};

pub static LOGS: Description = Description {
    select: |model, row| row.name = find_line(model, row.key).map(|line| line.text.as_str()),
    details,
    audit_name: |_, _| None,
    actions: &[
        Binding::new("hold", &[char_key(' ')], Action::PauseScrolling)
            .bar("stop scrolling")
            .help("press again to resume"),
        Binding::new("wrap", &[char_key('W')], Action::Wrap).bar("wrap").help("wrap or truncate long lines"),
        Binding::new("right", &[key(Code::Right)], Action::Right).help("scroll long lines to the right"),
        Binding::new("left", &[key(Code::Left)], Action::Left).help("scroll back to the left"),
        Binding::new("filter", &[char_key('/')], Action::Filter)
            .bar("find")
            .help("search and highlight matching lines"),
        Binding::new("next-hit", &[char_key('n')], Action::NextHit)
            .bar("next match")
            .help("go to the next match (older)"),
        Binding::new("previous-hit", &[char_key('N')], Action::PreviousHit).help("go to the next match (newer)"),
    ],
    ..Description::new(table)
};

pub fn table(model: &Model) -> Table<'_> {
    Table::new(vec![Column::new("TEXT")], || rows(model), |key| Some(vec![plain(&find_line(model, key)?.text)]))
}

/// Lists the log lines, oldest first. The key of a row is the number of its line.
fn rows(model: &Model) -> Vec<Row<'_>> {
    let Some(logs) = &model.logs else { return Vec::new() };
    logs.line_numbers().map(|number| Row::new(number.to_string(), "")).collect()
}

fn find_line<'a>(model: &'a Model, key: &str) -> Option<&'a Line> {
    model.logs.as_ref()?.get(key.parse().ok()?)
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let line = find_line(model, row.key)?;
    let properties =
        vec![("task", plain(&line.task)), ("time", plain(time::clock(line.at_ms))), ("text", plain(&line.text))];
    Some(Details::new("Log line", properties))
}
