//! Builds the rows of what is due, each with its dates on a time line.

use wardroom_view::due::{Due, Renewal, SOON_MS};
use wardroom_view::time::{self, DAY};

use crate::model::Model;
use crate::rows::{Row, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, dim, line, plain, toned};

const WEEK: i64 = 7;
/// What needs a person after this time is listed apart.
const LATER_MS: i64 = 7 * WEEK * DAY;

/// The days of the time line, one sign each. A narrow screen needs the room for the reasons.
fn days(model: &Model) -> i64 {
    WEEK * if model.size.width >= 110 { 7 } else { 3 }
}

pub fn is_soon(model: &Model, at_ms: i64, renewal: Renewal) -> bool {
    renewal == Renewal::ByPerson && at_ms.saturating_sub(model.now_ms) < SOON_MS
}

pub fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Due> {
    model.gathered.calendar.items.iter().find(|due| due.key == key)
}

/// `today  2 Jan  9 Jan`, a date for each week.
fn axis(model: &Model) -> String {
    let now_ms = model.now_ms;
    let label = |week| if week == 0 { "today".to_owned() } else { time::day(now_ms + week * WEEK * DAY) };
    (0..days(model) / WEEK).map(|week| format!("{:<7}", label(week))).collect::<Vec<_>>().concat()
}

fn time_line(model: &Model, due: &Due, tone: Tone) -> Text {
    let today_ms = time::midnight(model.now_ms);
    // What is overdue stands at today.
    let first_ms = due.at_ms.max(today_ms);
    let has_date = |from_ms: i64| match due.renewal {
        Renewal::Automatic { every_ms } if every_ms > 0 && from_ms > first_ms => {
            (first_ms - from_ms).rem_euclid(every_ms) < DAY
        }
        _ => time::midnight(first_ms) == from_ms,
    };
    let last = days(model) - 1;
    let day = |number: i64| match due.renewal {
        Renewal::ByPerson if has_date(today_ms + number * DAY) => toned(sign::WARNING, tone),
        Renewal::Automatic { .. } if has_date(today_ms + number * DAY) => dim(sign::RENEWED),
        Renewal::ByPerson if number == last && first_ms >= today_ms + (last + 1) * DAY => dim(sign::INTO),
        _ => line(if number % WEEK == 0 { sign::NOTHING } else { " " }),
    };
    (0..=last).map(day).fold(Text::default(), |all, day| all + day)
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let row = |due: &'a Due| Row::new(&due.key, &due.name).problem(is_soon(model, due.at_ms, due.renewal));
        model.gathered.calendar.items.iter().map(row).collect()
    };
    let cells = move |key: &str| {
        let due = of_key(model, key)?;
        let tone = if is_soon(model, due.at_ms, due.renewal) { Tone::Warning } else { Tone::Plain };
        let when = match due.renewal {
            Renewal::ByPerson => toned(format!("{}: {}", time::relative(model.now_ms, due.at_ms), due.what), tone),
            Renewal::Automatic { .. } => dim(&due.what),
        };
        Some(cells![plain(&due.name), time_line(model, due, tone).by_time(due.at_ms), when.by_time(due.at_ms)])
    };
    let heading = |key: &str| {
        let due = of_key(model, key)?;
        Some(match due.renewal {
            Renewal::Automatic { .. } => format!("{} Renewed automatically", sign::RENEWED),
            Renewal::ByPerson if due.at_ms.saturating_sub(model.now_ms) < LATER_MS => {
                format!("{} Needs a person", sign::WARNING)
            }
            Renewal::ByPerson => "Needs a person later".to_owned(),
        })
    };
    let columns = [Column::new("WHAT"), Column::new(axis(model)), Column::new("WHEN")];
    Table::new(columns, rows, cells).grouped(heading).or_empty("nothing has a date")
}
