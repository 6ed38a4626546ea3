//! Describes the list of what is due, each with its dates on a time line.

use wardroom_api::v1::Secret;
use wardroom_view::attention::About;
use wardroom_view::due::{Calendar, Due, Renewal, SOON_MS, calendar};
use wardroom_view::format;
use wardroom_view::time::{self, DAY};

use crate::input::char_key;
use crate::model::{Model, ScreenId, Tab};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::lists::monitoring::checks;
use crate::rows::{Description, Destination, Row, Selection, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{self, Column, Text, dim, line, plain, toned};

pub static DUE: Description = Description {
    tabs: &[Tab::new(4, "Due", ScreenId::Due).not_on_docker_swarm()],
    gather: |model, gathered| {
        checks::gather(model, gathered);
        gathered.calendar = calendar(&model.cluster);
    },
    remarks: Some(remarks),
    select,
    details: |model, row| Some(details(model, row.due?, row.secret)),
    open,
    fix: |_, row| Some(row.due?.command.clone()),
    actions: &[
        actions::OPEN,
        Binding::new("remedy", &[char_key('r'), char_key('f')], Action::Remedy)
            .writing()
            .bar("renew")
            .help("a new value, certificate, token or backup"),
        Binding::new("edit", &[char_key('e')], Action::EditSecret)
            .writing()
            .bar("edit")
            .help("its end, maximum age and labels")
            .only_if(|_, row| row.secret.is_some()),
        actions::MUTE,
    ],
    ..Description::new(table)
};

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

fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Due> {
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

fn remarks(model: &Model, _width: usize) -> Vec<Text> {
    let Calendar { later, undated, .. } = model.gathered.calendar;
    let mut parts = Vec::new();
    if later > 0 {
        parts.push(format!("{} due later", format::count(later, "more secret")));
    }
    if undated > 0 {
        parts.push(format!("no date is known for {}", format::count(undated, "secret")));
    }
    vec![dim(parts.join("; "))]
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.due = of_key(model, row.key);
    if let Some(Due { about: About::Secret(id), .. }) = row.due {
        row.secret = model.cluster.secrets.get(id);
    }
    row.operator = row.key.strip_prefix("operator/").and_then(|id| model.cluster.operators.get(id));
}

fn open(_: &Model, row: &Selection<'_>) -> Option<Destination> {
    Some(match row.operator {
        Some(operator) => Destination::Row(ScreenId::People, operator.id.clone()),
        None => Destination::Screen(ScreenId::about(&row.due?.about)),
    })
}

fn details(model: &Model, due: &Due, secret: Option<&Secret>) -> Details {
    let when = format!("{} UTC, {}", time::date(due.at_ms), time::relative(model.now_ms, due.at_ms));
    let readers = if let About::Secret(id) = &due.about { model.states.readers(id) } else { String::new() };
    let version = secret.and_then(Secret::current_version);
    let renewal = if due.command.is_empty() {
        plain("nothing to do")
    } else {
        widgets::key("r") + dim("  $ ") + plain(&due.command)
    };
    let facts = vec![
        ("when", plain(when)),
        (if due.renewal == Renewal::ByPerson { "to do" } else { "renew now" }, renewal),
        ("used by", plain(readers)),
        ("valid for", plain(version.map(|version| version.certificate_names.join(", ")).unwrap_or_default())),
    ];
    Details::new(format!("{}: {}", due.name, due.what), facts)
}
