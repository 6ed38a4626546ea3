//! Describes the list of what is due, each as a bar on one time line.

use wardroom_api::v1::Secret;
use wardroom_view::attention::About;
use wardroom_view::due::{Calendar, Due, Renewal, SOON_MS, calendar_with};
use wardroom_view::format;
use wardroom_view::time::{self, DAY};

use crate::input::char_key;
use crate::model::size::WIDE;
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, fix_command};
use crate::rows::lists::actions;
use crate::rows::{Description, Destination, Row, Selection, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, dim, line, plain, styled};

pub static DUE: Description = Description {
    tabs: &[Tab::new(1, "Due", ScreenId::Checks).part(ListId::Due)],
    gather: |model, screen_cache| {
        let with_value = model.secrets.iter().filter(|(_, entry)| entry.version > 0);
        screen_cache.calendar = calendar_with(&model.cluster, with_value.map(|(id, entry)| (id, entry.due)));
    },
    select,
    details: |model, row| Some(details(model, row.due?, row.secret)),
    open,
    fix: |_, row| Some(row.due?.command.clone()),
    actions: &[
        actions::OPEN,
        Binding::new("remedy", &[char_key('f'), char_key('r')], Action::Fix)
            .writing()
            .bar("fix")
            .help("renew the value, certificate, token or backup"),
        Binding::new("edit", &[char_key('e')], Action::EditSecret)
            .writing()
            .bar("edit")
            .help("change the expiry date, maximum age and labels")
            .only_if(|_, row| row.secret.is_some()),
        actions::MUTE,
    ],
    ..Description::new(table)
};

const WEEK_MS: i64 = 7 * DAY;
/// The time line shows a quarter of a year.
const WEEKS: usize = 13;
/// The room that a date on the axis needs, with the gap after it.
const DATE_WIDTH: usize = 8;
/// The room that is left for the other columns.
const TEXT_WIDTH: usize = 78;

pub fn is_soon(model: &Model, at_ms: i64, renewal: Renewal) -> bool {
    renewal == Renewal::ByPerson && at_ms.saturating_sub(model.now_ms) < SOON_MS
}

fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Due> {
    model.screen_cache.calendar.items.iter().find(|due| due.key == key)
}

/// The scale that all bars share. It starts now.
#[derive(Clone, Copy)]
struct TimeLine {
    now_ms: i64,
    cells_per_week: usize,
}

impl TimeLine {
    fn of(model: &Model) -> Self {
        let room = usize::from(model.size.width).saturating_sub(TEXT_WIDTH);
        Self { now_ms: model.now_ms, cells_per_week: (room / WEEKS).clamp(2, 10) }
    }

    fn width(self) -> usize {
        WEEKS * self.cells_per_week
    }

    /// The weeks between two dates of the axis.
    fn weeks_per_date(self) -> usize {
        DATE_WIDTH.div_ceil(self.cells_per_week)
    }

    /// The cell of a time, which may be after the last one. What is overdue is in the first.
    fn cell(self, at_ms: i64) -> usize {
        let hours = usize::try_from(at_ms.saturating_sub(self.now_ms) / (DAY / 24)).unwrap_or(0);
        hours.saturating_mul(self.cells_per_week) / (7 * 24)
    }

    /// `today   12 Jan  26 Jan`.
    fn axis(self) -> String {
        let mut axis = "today".to_owned();
        for (week, weeks_ahead) in (0..WEEKS).zip(0..).step_by(self.weeks_per_date()).skip(1) {
            let date = time::day(self.now_ms + weeks_ahead * WEEK_MS);
            let start = week * self.cells_per_week;
            if start + date.len() <= self.width() {
                axis = format!("{axis:<start$}{date}");
            }
        }
        axis
    }

    /// A bar from now to the date, then a dot below each later date of the axis.
    fn bar(self, due: &Due, tone: Tone) -> Text {
        let last = self.width() - 1;
        let cell = self.cell(due.at_ms);
        let length = cell.min(last);
        let end = match (due.renewal, tone) {
            _ if cell > last => symbol::RIGHT,
            (Renewal::Automatic { .. }, _) => symbol::RENEWED,
            (Renewal::ByPerson, Tone::Bad) => symbol::BAD,
            (Renewal::ByPerson, Tone::Warning) => symbol::WARNING,
            (Renewal::ByPerson, _) => symbol::GOOD,
        };
        let bar = match due.renewal {
            Renewal::ByPerson => styled(symbol::FULL.to_string().repeat(length), tone),
            Renewal::Automatic { .. } => line(symbol::EMPTY.to_string().repeat(length)),
        };
        let step = self.weeks_per_date() * self.cells_per_week;
        let grid: String =
            (length + 1..=last).map(|cell| if cell % step == 0 { symbol::NOTHING } else { " " }).collect();
        bar + styled(end, tone) + line(grid)
    }
}

fn tone(model: &Model, due: &Due) -> Tone {
    match due.renewal {
        Renewal::Automatic { .. } => Tone::Dim,
        Renewal::ByPerson if due.at_ms <= model.now_ms => Tone::Bad,
        Renewal::ByPerson if is_soon(model, due.at_ms, due.renewal) => Tone::Warning,
        Renewal::ByPerson => Tone::Good,
    }
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let time_line = TimeLine::of(model);
    // Cut to a few letters, it would say nothing. The details have it.
    let has_what = model.size.width >= WIDE;
    let rows = || {
        let row = |due: &'a Due| Row::new(&due.key, &due.name).problem(is_soon(model, due.at_ms, due.renewal));
        model.screen_cache.calendar.items.iter().map(row).collect()
    };
    let cells = move |key: &str| {
        let due = of_key(model, key)?;
        let tone = tone(model, due);
        let text_tone = if tone == Tone::Good { Tone::Plain } else { tone };
        let mut cells = cells![
            plain(&due.name),
            time_line.bar(due, tone).by_time(due.at_ms),
            styled(time::relative(model.now_ms, due.at_ms), text_tone).by_time(due.at_ms),
        ];
        if has_what {
            cells.push(dim(short_what(due)).into());
        }
        Some(cells)
    };
    let heading = |key: &str| {
        let heading = match of_key(model, key)?.renewal {
            Renewal::ByPerson => "Renewed manually",
            Renewal::Automatic { .. } => "Renewed automatically",
        };
        Some(heading.to_owned())
    };
    let mut columns = vec![Column::new("NAME"), Column::new(time_line.axis()), Column::new("WHEN")];
    columns.extend(has_what.then(|| Column::new("WHAT").optional(1)));
    Table::new(columns, rows, cells).grouped(heading).or_empty("nothing has an expiry date")
}

/// The time line and the heading already say when a certificate is renewed.
fn short_what(due: &Due) -> &str {
    due.short_what.unwrap_or(&due.what)
}

/// Says which secrets the list leaves out.
pub fn left_out(model: &Model) -> Text {
    let Calendar { later, undated, .. } = model.screen_cache.calendar;
    let mut parts = Vec::new();
    if later > 0 {
        parts.push(format!("{} due later", format::count(later, "more secret")));
    }
    if undated > 0 {
        parts.push(format!("no date is known for {}", format::count(undated, "secret")));
    }
    dim(parts.join("; "))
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
    let renewal = if due.command.is_empty() { plain("nothing to do") } else { fix_command(&due.command) };
    let facts = vec![
        ("when", plain(when)),
        (if due.renewal == Renewal::ByPerson { "fix" } else { "renew now" }, renewal),
        ("used by", plain(readers)),
        ("valid for", plain(version.map(|version| version.certificate_names.join(", ")).unwrap_or_default())),
    ];
    Details::new(format!("{}: {}", due.name, due.what), facts)
}
