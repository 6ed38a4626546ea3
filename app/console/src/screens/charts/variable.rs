//! Draws the environments: a symbol for each variable in each of them, and the selected one in full.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::{copies, format, history, time};

use super::diagram::fan;
use crate::model::screen_cache::{Environments, Presence};
use crate::model::size::{WIDEST, left_width};
use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::variables::{self, Comparison, USED_BY, symbol};
use crate::rows::lists::secrets::versions::history_table;
use crate::rows::lists::services::grants::people;
use crate::rows::{Selection, lists, selection};
use crate::screens::parts::layout::{columns, flow};
use crate::screens::parts::{list, tabs};
use crate::screens::{Canvas, map};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::table::Heading;
use crate::widgets::{SafeText, Text, bad, below, dim, good, heading, key, plain, strong, styled, to_u16, warning};

/// The number of symbols for the longest value.
const MASK_WIDTH: u32 = 16;
/// The legend and the facts about the selected cell, each with an empty line above it.
const BELOW_GRID: u16 = 7;
/// A lower screen has only the grid.
const FACTS_FROM: u16 = 13;
const GAP: u16 = 2;
/// The least width of a column, with its gap. It has room for a symbol in brackets.
const COLUMN_MIN: u16 = 6;
/// The room for `12 more ▶`.
const MORE: u16 = 10;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let environments = &model.screen_cache.environments;
    let Some(list) = model.list(ListId::Variables) else { return };
    if list.keys.is_empty() {
        list::draw(canvas, area, model, ListId::Variables, "", Text::default());
        if environments.names.is_empty() {
            let text = "An environment is a set of secrets such as prod.DATABASE_URL. This list compares environments, \
                        and shows which variables are missing.";
            canvas.paragraph(below(area, 3), text, Tone::Dim);
        }
        return;
    }
    let inner = tabs::section(canvas, area, model, summary(model, list), true);
    if inner.width >= WIDEST && environments.variables.len() > usize::from(inner.height / 2) {
        let [left, right] = columns(inner, left_width(inner.width));
        let height = to_u16(list.keys.len() + 1).min(left.height.saturating_sub(2));
        grid(canvas, Rect { height, ..left }, model, list);
        flow(canvas, below(left, height + 1), legend());
        return draw_selected(canvas, below(right, 1), model, &selection::of(model));
    }
    let has_facts = inner.height >= FACTS_FROM;
    let room = if has_facts { inner.height - BELOW_GRID.max(inner.height / 3) } else { inner.height };
    let height = to_u16(list.keys.len() + 1).min(room);
    let inner = below(inner, u16::from(has_facts && height < room));
    grid(canvas, Rect { height, ..inner }, model, list);
    if has_facts {
        let rest = below(inner, height + 1);
        let used = flow(canvas, rest, legend());
        draw_selected(canvas, below(rest, used + 1), model, &selection::of(model));
    }
}

fn summary(model: &Model, list: &List) -> Text {
    let environments = &model.screen_cache.environments;
    let condition = list::condition(list, &lists::table(model, ListId::Variables).columns);
    if model.problems_only {
        return warning("only problems: ! shows all  ") + condition;
    }
    if condition.width() > 0 {
        return condition;
    }
    if model.cluster.left_out.all > 0 {
        return dim("loading secrets");
    }
    let reference = environments.reference();
    let others = environments.variables.values().filter(|in_each| !in_each.contains_key(reference)).count();
    let missing = bad(format!("{} missing", format::number(environments.missing)));
    let shared = warning(format::count(environments.shared.len(), "shared value"));
    match (environments.missing, environments.shared.len()) {
        (0, 0) if others > 0 => dim(format!("{} not in {reference}", format::count(others, "variable"))),
        (0, 0) if environments.names.len() == 1 => Text::default(),
        (0, 0) => good(format!("{} nothing is missing", symbol::GOOD)),
        (_, 0) => missing,
        (0, _) => shared,
        _ => missing + dim(", ") + shared,
    }
}

fn legend() -> [Text; 4] {
    [
        symbol(Presence::Set) + dim(" set"),
        symbol(Presence::Shared) + dim(" same value as another"),
        symbol(Presence::Missing) + dim(" missing"),
        symbol(Presence::Absent) + dim(" not set"),
    ]
}

fn grid(canvas: &mut Canvas<'_>, area: Rect, model: &Model, list: &List) {
    let environments = &model.screen_cache.environments;
    let selected = variables::selected_column(model);
    let widest = environments.variables.keys().map(String::len).max().unwrap_or(0).max("VARIABLE".len());
    let names_width = to_u16(widest).min(area.width / 2);
    let left = area.x + 1 + names_width + GAP;
    let right = area.right().saturating_sub(1);
    let hidden = model.hidden_columns.get(&ListId::Variables).map_or(&[][..], Vec::as_slice);
    let is_wanted = |at: &usize| *at == selected || !hidden.contains(&environments.names[*at]);
    let wanted: Vec<usize> = (0..environments.names.len()).filter(is_wanted).collect();
    let columns = place_columns(environments, &wanted, list, selected, left..right);
    let end = columns.last().map_or(left, |last| last.x.end + GAP);
    let has_readers = columns.len() == wanted.len() && end + MORE < right && !hidden.iter().any(|it| it == USED_BY);

    canvas.text((area.x + 1, area.y), names_width, heading("VARIABLE"));
    for column in &columns {
        let at = column.column - 1;
        let name = &environments.names[at];
        let title = if at == 0 || at == selected { strong(name) } else { heading(name) };
        let spare = to_u16(column.x.len().saturating_sub(title.width()));
        canvas.text((column.x.start + spare / 2, area.y), to_u16(column.x.len()), title);
    }
    if has_readers {
        canvas.text((end + GAP, area.y), right - end - GAP, heading(USED_BY));
    } else {
        canvas.right((end, area.y), right.saturating_sub(end), more(&wanted, &columns));
    }

    let body = below(area, 1);
    let viewport = canvas.geometry.viewport(ListId::Variables, list);
    let first = viewport.scroll_to(list.position(), list.keys.len(), body.height.into());
    viewport.set_lines(body, (first..list.keys.len()).take(body.height.into()));
    for (row, variable) in body.rows().zip(&list.keys[first..]) {
        let is_selected = list.selected.as_ref() == Some(variable);
        let name = SafeText::new(variable).cut_middle(names_width.into());
        canvas.text((row.x + 1, row.y), names_width, if is_selected { strong(name) } else { plain(name) });
        if has_readers {
            canvas.text((end + GAP, row.y), right - end - GAP, variables::readers(model, variable));
        }
        if is_selected {
            canvas.select(row);
        }
        for column in &columns {
            let symbol = symbol(environments.presence(variable, &environments.names[column.column - 1]));
            let x = column.x.start + to_u16(column.x.len().saturating_sub(1)) / 2;
            if is_selected && column.column - 1 == selected {
                canvas.text((x - 1, row.y), 3, key("[") + symbol + key("]"));
                canvas.tint(Rect::new(x - 1, row.y, 3, 1), Tint::Accent);
            } else {
                canvas.text((x, row.y), 1, symbol);
            }
        }
    }
    canvas.geometry.viewport(ListId::Variables, list).columns.headings = columns;
}

/// Places the first environment, and as many others as fit. These scroll as little as the selection needs.
fn place_columns(
    environments: &Environments,
    wanted: &[usize],
    list: &List,
    selected: usize,
    room: Range<u16>,
) -> Vec<Heading> {
    let all = columns_within(environments, wanted.iter().copied(), room.clone());
    if all.len() == wanted.len() {
        return all;
    }
    let room = room.start..room.end.saturating_sub(MORE);
    let before = list.viewport.columns.headings.get(1).map_or(1, |second| second.column - 1);
    for first in before.min(selected).max(1)..=selected.max(1) {
        let shown = wanted.iter().copied().filter(|at| *at == 0 || *at >= first);
        let columns = columns_within(environments, shown, room.clone());
        if columns.iter().any(|column| column.column - 1 == selected) {
            return columns;
        }
    }
    columns_within(environments, [selected].into_iter(), room)
}

fn columns_within(environments: &Environments, shown: impl Iterator<Item = usize>, room: Range<u16>) -> Vec<Heading> {
    let mut columns = Vec::new();
    let mut x = room.start;
    for at in shown {
        let width = to_u16(environments.names[at].len()).max(COLUMN_MIN - GAP).min(to_u16(room.len()));
        if x + width > room.end {
            break;
        }
        columns.push(Heading { x: x..x + width, column: at + 1 });
        x += width + GAP;
    }
    columns
}

/// Counts the environments that are scrolled out of view, and points to them.
fn more(wanted: &[usize], columns: &[Heading]) -> Text {
    let last = columns.last().map_or(0, |last| last.column - 1);
    let after = wanted.iter().filter(|at| **at > last).count();
    match (wanted.len().saturating_sub(columns.len() + after), after) {
        (0, 0) => Text::default(),
        (0, after) => dim(format!("{after} more {}", symbol::RIGHT)),
        (before, 0) => dim(format!("{} {before} more", symbol::LEFT)),
        (before, after) => dim(format!("{} {before}  {after} {}", symbol::LEFT, symbol::RIGHT)),
    }
}

fn draw_selected(canvas: &mut Canvas<'_>, area: Rect, model: &Model, row: &Selection<'_>) {
    let environments = &model.screen_cache.environments;
    let environment = &environments.names[variables::selected_column(model)];
    let title = format!("{environment}.{}", row.key);
    let inner = canvas.section(area, title, row.secret.map(|it| value_facts(model, it)).unwrap_or_default(), false);
    let mut lines = vec![verdict(model, row, environment)];
    lines.extend(row.secret.into_iter().flat_map(|secret| access_lines(model, secret)));
    lines.retain(|line| line.width() > 0);
    let rest = below(inner, to_u16(lines.len()) + 1);
    canvas.lines(inner, lines);
    if usize::from(rest.height) <= environments.names.len() {
        return;
    }
    let secrets: Vec<Option<&Secret>> =
        environments.names.iter().map(|it| variables::secret_in(model, row.key, it)).collect();
    let rest = in_each_environment(canvas, rest, model, row.key, &secrets);
    let history = history_table(model, &secrets.into_iter().flatten().collect::<Vec<_>>());
    list::draw_filling(canvas, below(rest, 1), "History", Text::default(), &history);
    if let Some(secret) = row.secret {
        map::draw_in_spare_room(canvas, area, model, secret);
    }
}

/// `v1, 32 bytes, 8 months old`
fn value_facts(model: &Model, secret: &Secret) -> Text {
    let Some(version) = secret.current_version() else { return Text::default() };
    // Docker does not report the size.
    let size = if version.size == 0 { String::new() } else { format!("{}, ", format::size(version.size.into())) };
    let age = time::long(model.now_ms.saturating_sub(version.created_at_ms).max(0));
    dim(format!("v{}, {size}{age} old", version.number))
}

fn verdict(model: &Model, row: &Selection<'_>, environment: &str) -> Text {
    let environments = &model.screen_cache.environments;
    let reference = environments.reference();
    let Some(secret) = row.secret else {
        return match environments.presence(row.key, environment) {
            Presence::Missing => {
                bad(symbol::BAD) + plain(format!(" {reference} has this variable, {environment} does not."))
            }
            _ => dim(format!("{environment} does not have this variable.")),
        };
    };
    if secret.current == 0 {
        return bad(symbol::BAD) + plain(" Its value is revoked.");
    }
    match Comparison::of(model, row.key, secret) {
        Comparison::Equal(others) => {
            let others = copies::list(&others.iter().map(|other| other.name.clone()).collect::<Vec<_>>());
            warning(symbol::WARNING) + plain(format!(" Whoever can read it also knows {others}."))
        }
        Comparison::Different => dim("No other environment has a value of this length."),
        Comparison::Unknown => Text::default(),
    }
}

fn access_lines(model: &Model, secret: &Secret) -> Vec<Text> {
    let services = model.states.readers(&secret.id);
    let services = if services.is_empty() { dim("no service") } else { plain(services) };
    let people: Vec<String> =
        people::of(model, secret).into_iter().filter(|it| it.kind != people::Kind::Former).map(|it| it.name).collect();
    vec![dim("used by  ") + services, dim("read by  ") + plain(people.join(", "))]
}

/// Draws a branch for each environment. Returns the area below.
fn in_each_environment(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    variable: &str,
    secrets: &[Option<&Secret>],
) -> Rect {
    let names = &model.screen_cache.environments.names;
    let longest = secrets.iter().flatten().filter_map(|secret| Some(secret.current_version()?.size)).max().unwrap_or(0);
    let branches =
        names.iter().zip(secrets).map(|(name, it)| [vec![plain(name)], value_cells(model, *it, longest)].concat());
    let inner = canvas.section(area, "In each environment", Text::default(), false);
    fan(canvas, inner, strong(variable), names.len(), branches)
}

/// A mask in proportion to the length of the value, and who has set it.
fn value_cells(model: &Model, secret: Option<&Secret>, longest: u32) -> Vec<Text> {
    let Some(secret) = secret else { return vec![dim("not set")] };
    let Some(version) = secret.current_version() else { return vec![warning(format!("{} revoked", symbol::WARNING))] };
    let value = match version.size {
        // Docker does not report the size.
        0 => dim("length unknown"),
        size => {
            let mask = symbol::HIDDEN.repeat(size.saturating_mul(MASK_WIDTH).div_ceil(longest) as usize);
            styled(mask, Tone::FirstTask).padded(MASK_WIDTH as usize) + plain(format!(" {}", format::size(size.into())))
        }
    };
    let when = time::clock_or_day(model.now_ms, version.created_at_ms);
    vec![value, dim(format!("set {when}{}", history::by(&model.cluster, &version.created_by)))]
}
