//! Describes the list of upcoming due dates: when secret values, certificates and tokens must be renewed, and when the
//! next backup is due. Each is drawn as a bar on a shared time line.

use wardroom_api::v1::Secret;
use wardroom_view::attention::About;
use wardroom_view::due::{Calendar, DueItem, Renewal, WARNING_PERIOD_MS, calendar_with_dates};
use wardroom_view::format;
use wardroom_view::time::{self, DAY_MS};

use crate::input::char_key;
use crate::model::activity::HOUR_MS;
use crate::model::size::WIDE;
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, fix_command};
use crate::rows::lists::actions;
use crate::rows::{Columns, Description, Destination, Row, Selection, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, dim, line, plain, styled};

pub static DUE: Description = Description {
    tabs: &[Tab::new(1, "Due", ScreenId::Checks).part(ListId::Due)],
    gather: |model, screen_cache| {
        let with_value = model.secrets.iter().filter(|(_, entry)| entry.version > 0);
        // A config needs no date.
        let with_value = with_value.filter(|(_, entry)| !entry.is_config || entry.due.is_some());
        screen_cache.calendar = calendar_with_dates(&model.cluster, with_value.map(|(id, entry)| (id, entry.due)));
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

const WEEK_MS: i64 = 7 * DAY_MS;
const HOURS_PER_WEEK: usize = 7 * 24;
/// The time line shows a quarter of a year.
const WEEKS: usize = 13;
/// The width of a date on the axis, including the gap after it.
const DATE_WIDTH: usize = 8;
/// The width of the margins, the gaps and the column `WHEN`.
const FIXED_WIDTH: usize = 20;

/// Whether an item that is due at `at_ms` has to be renewed by hand soon, or is overdue. It is false for items that are
/// renewed automatically.
pub fn is_soon(model: &Model, at_ms: i64, renewal: Renewal) -> bool {
    renewal == Renewal::Manual && at_ms.saturating_sub(model.now_ms) < WARNING_PERIOD_MS
}

fn short_description(due: &DueItem) -> &str {
    due.short_description.unwrap_or(&due.description)
}

fn find_due<'a>(model: &'a Model, key: &str) -> Option<&'a DueItem> {
    model.screen_cache.calendar.items.iter().find(|due| due.key == key)
}

/// The time axis that all bars in the list of due dates share. It starts at the current time.
#[derive(Clone, Copy)]
struct TimeLine {
    now_ms: i64,
    cells_per_week: usize,
}

impl TimeLine {
    fn of(model: &Model) -> Self {
        let items = model.screen_cache.calendar.items.iter();
        let name_width = items.clone().map(|due| due.name.len()).max().unwrap_or(0);
        let description_width = items.map(|due| short_description(due).len()).max().unwrap_or(0);
        let available_width =
            usize::from(model.size.width).saturating_sub(FIXED_WIDTH + name_width + description_width);
        Self { now_ms: model.now_ms, cells_per_week: (available_width / WEEKS).clamp(2, 10) }
    }

    fn width(self) -> usize {
        WEEKS * self.cells_per_week
    }

    /// Returns the number of weeks between two dates on the axis.
    fn weeks_per_date(self) -> usize {
        DATE_WIDTH.div_ceil(self.cells_per_week)
    }

    /// Returns how many character cells from the left the time `at_ms` lies. The result is 0 for a past time, and may
    /// be beyond the end of the time line.
    fn cell_index(self, at_ms: i64) -> usize {
        let hours_ahead = usize::try_from(at_ms.saturating_sub(self.now_ms) / HOUR_MS).unwrap_or(0);
        hours_ahead.saturating_mul(self.cells_per_week) / HOURS_PER_WEEK
    }

    /// Returns the heading of the time line, such as `today   12 Jan  26 Jan`.
    fn axis(self) -> String {
        let mut axis = "today".to_owned();
        let weeks_per_date = self.weeks_per_date();
        for week in (weeks_per_date..WEEKS).step_by(weeks_per_date) {
            let date = time::day(self.now_ms + i64::try_from(week).unwrap_or(0) * WEEK_MS);
            let start = week * self.cells_per_week;
            if start + date.len() <= self.width() {
                axis = format!("{axis:<start$}{date}");
            }
        }
        axis
    }

    /// Draws a bar from now to the item's due date. If that date is beyond the end of the time line, the bar ends in an
    /// arrow. After the bar, grid dots mark the dates of the heading.
    fn bar(self, due: &DueItem, tone: Tone) -> Text {
        let last_cell = self.width() - 1;
        let due_cell = self.cell_index(due.at_ms);
        let length = due_cell.min(last_cell);
        let bar = match due.renewal {
            // Only what needs attention has a colour.
            Renewal::Manual if tone == Tone::Good => line(symbol::FULL.to_string().repeat(length)),
            Renewal::Manual => styled(symbol::FULL.to_string().repeat(length), tone),
            Renewal::Automatic { .. } => line(symbol::EMPTY.to_string().repeat(length)),
        };
        let tip = if due_cell > last_cell { symbol::RIGHT } else { due_symbol(due.renewal, tone) };

        let cells_per_date = self.weeks_per_date() * self.cells_per_week;
        let grid: String = (length + 1..=last_cell)
            .map(|cell| if cell % cells_per_date == 0 { symbol::NOTHING } else { " " })
            .collect();
        bar + styled(tip, tone) + line(grid)
    }
}

fn due_symbol(renewal: Renewal, tone: Tone) -> &'static str {
    match (renewal, tone) {
        (Renewal::Automatic { .. }, _) => symbol::RENEWED,
        (Renewal::Manual, Tone::Bad) => symbol::BAD,
        (Renewal::Manual, Tone::Warning) => symbol::WARNING,
        (Renewal::Manual, _) => symbol::GOOD,
    }
}

fn urgency_tone(model: &Model, due: &DueItem) -> Tone {
    match due.renewal {
        Renewal::Automatic { .. } => Tone::Dim,
        Renewal::Manual if due.at_ms <= model.now_ms => Tone::Bad,
        Renewal::Manual if is_soon(model, due.at_ms, due.renewal) => Tone::Warning,
        Renewal::Manual => Tone::Good,
    }
}

pub fn table(model: &Model) -> Table<'_> {
    let time_line = TimeLine::of(model);
    // A narrow screen would cut the description to a few useless letters. The details still show it.
    let shows_description = model.size.width >= WIDE;
    let (columns, cells) = Columns::<DueItem>::new()
        .with(Column::new("NAME"), |due| plain(&due.name))
        .with(Column::new(time_line.axis()), move |due| time_line.bar(due, urgency_tone(model, due)).by_time(due.at_ms))
        .with(Column::new("WHEN"), |due| time_left_text(model, due).by_time(due.at_ms))
        .with_if(shows_description, Column::new("WHAT").optional(1), |due| dim(short_description(due)))
        .into_columns_and_cell_builder();
    Table::new(columns, || rows(model), move |key| find_due(model, key).map(&cells))
        .grouped(|key| Some(group_heading(find_due(model, key)?).to_owned()))
        .with_empty_message("nothing has an expiry date")
}

fn rows(model: &Model) -> Vec<Row<'_>> {
    let items = model.screen_cache.calendar.items.iter();
    items.map(|due| Row::new(&due.key, &due.name).with_problem_flag(is_soon(model, due.at_ms, due.renewal))).collect()
}

/// Says how long it is until the due date. The text is coloured like the item's bar, except that it is plain instead of
/// green when there is plenty of time.
fn time_left_text(model: &Model, due: &DueItem) -> Text {
    let tone = match urgency_tone(model, due) {
        Tone::Good => Tone::Plain,
        tone => tone,
    };
    styled(time::relative(model.now_ms, due.at_ms), tone)
}

fn group_heading(due: &DueItem) -> &'static str {
    match due.renewal {
        Renewal::Manual => "Renewed manually",
        Renewal::Automatic { .. } => "Renewed automatically",
    }
}

/// Says how many secrets the list omits, because they are due later or have no date.
pub fn omitted_note(model: &Model) -> Text {
    let Calendar { omitted_secrets, undated_secrets, .. } = model.screen_cache.calendar;
    let mut parts = Vec::new();
    if omitted_secrets > 0 {
        parts.push(format!("{} due later", format::count(omitted_secrets, "more secret")));
    }
    if undated_secrets > 0 {
        parts.push(format!("no date is known for {}", format::count(undated_secrets, "secret")));
    }
    dim(parts.join("; "))
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.due = find_due(model, row.key);
    if let Some(DueItem { about: About::Secret(id), .. }) = row.due {
        row.secret = model.cluster.secrets.get(id);
    }
    if let Some(DueItem { operator_id: Some(id), .. }) = row.due {
        row.operator = model.cluster.operators.get(id);
    }
}

/// Returns where Enter leads: to the operator or other object whose expiry date the row shows.
fn open(_: &Model, row: &Selection<'_>) -> Option<Destination> {
    Some(match row.operator {
        Some(operator) => Destination::Row(ScreenId::People, operator.id.clone()),
        None => Destination::Screen(ScreenId::for_problem(&row.due?.about)),
    })
}

fn details(model: &Model, due: &DueItem, secret: Option<&Secret>) -> Details {
    let when = format!("{} UTC, {}", time::date_and_time(due.at_ms), time::relative(model.now_ms, due.at_ms));
    let readers =
        if let About::Secret(id) = &due.about { model.states.granted_service_names(id) } else { String::new() };
    let version = secret.and_then(Secret::current_version);
    let certificate_names = version.map_or_default(|version| version.certificate_names.join(", "));
    let renewal = if due.command.is_empty() { plain("nothing to do") } else { fix_command(&due.command) };
    let properties = vec![
        ("when", plain(when)),
        (if due.renewal == Renewal::Manual { "fix" } else { "renew now" }, renewal),
        ("used by", plain(readers)),
        ("valid for", plain(certificate_names)),
    ];
    Details::new(format!("{}: {}", due.name, due.description), properties)
}
