//! Draws the Environments screen: a grid with a row for each variable and a column for each environment, and a preview
//! of the selected cell. The first environment is the reference, with which the others are compared.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::{copies, format, history, time};

use super::diagram::draw_flat_tree;
use crate::model::screen_cache::{Environments, Presence};
use crate::model::size::{WIDEST, lists_width};
use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::variables::{self, Comparison, USED_BY, presence_symbol};
use crate::rows::lists::secrets::versions::history_table;
use crate::rows::lists::services::grants::people;
use crate::rows::{Selection, lists, selection};
use crate::screens::parts::layout::{
    BLANK_LINE, COLUMN_GAP, HEADINGS_HEIGHT, MARGIN, TITLE_HEIGHT, blank_line_if, draw_flowing, draw_selected_cell,
    first_lines, split_columns,
};
use crate::screens::parts::{list, tabs};
use crate::screens::{Canvas, map};
use crate::theme::{Tone, symbol};
use crate::widgets::table::Heading;
use crate::widgets::{SafeText, Text, bad, below, dim, good, heading, line, plain, strong, styled, to_u16, warning};

/// A value is shown as a row of dots whose length is proportional to its size. This is the number of dots for the
/// largest value.
const MAX_MASK_WIDTH: u32 = 16;
/// The minimum height of the legend and the preview below the grid, each with a blank line above it.
const MIN_HEIGHT_BELOW_GRID: u16 = 7;
/// With fewer lines than this, only the grid of variables is drawn, without a legend or a preview.
const MIN_HEIGHT_FOR_PREVIEW: u16 = 13;
/// The minimum width of an environment's column, which is enough for a symbol in brackets.
const MIN_COLUMN_WIDTH: u16 = 4;
/// The width that a hint such as `12 more ▶` needs.
const SCROLL_HINT_WIDTH: u16 = 10;
/// The lines above the explanation on a screen without environments: the title, a message and a blank line.
const EMPTY_LIST_HEIGHT: u16 = 3;
/// The index of the environment, usually production, with which the others are compared. Its column never scrolls.
const REFERENCE_ENVIRONMENT: usize = 0;
const FIRST_SCROLLING_ENVIRONMENT: usize = 1;
const MAX_HEADING_LINES: u16 = 4;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let environments = &model.screen_cache.environments;
    let Some(list) = model.list(ListId::Variables) else { return };
    if list.keys.is_empty() {
        list::draw_under_tabs(canvas, area, model, ListId::Variables, Text::default());
        if environments.names.is_empty() {
            let text = "An environment is a set of secrets such as prod.DATABASE_URL. This list compares environments, \
                        and shows which variables are missing.";
            canvas.paragraph(below(area, EMPTY_LIST_HEIGHT), text, Tone::Dim);
        }
        return;
    }

    let inner =
        tabs::draw_section(canvas, area, model, summary(model, list), list::is_focused(model, ListId::Variables));
    let full_grid_height = to_u16(list.keys.len()).saturating_add(heading_lines(environments, inner.width));
    let has_many_variables = environments.variables.len() > usize::from(inner.height / 2);
    if inner.width >= WIDEST && has_many_variables && heading_lines(environments, lists_width(inner.width)) == 1 {
        // The preview goes beside the grid, and the legend gets one line below it.
        let [left, right] = split_columns(inner, lists_width(inner.width));
        let grid_height = full_grid_height.min(left.height.saturating_sub(BLANK_LINE + 1));
        draw_grid(canvas, first_lines(left, grid_height), model, list);
        draw_flowing(canvas, below(left, grid_height + BLANK_LINE), legend());
        draw_preview(canvas, below(right, HEADINGS_HEIGHT), model);
    } else if inner.height >= MIN_HEIGHT_FOR_PREVIEW {
        // The preview lists the environments only if all of them fit.
        let lists_environments =
            usize::from(inner.height / 3) > usize::from(MIN_HEIGHT_BELOW_GRID) + environments.names.len();
        let max_grid_height = inner.height - if lists_environments { inner.height / 3 } else { MIN_HEIGHT_BELOW_GRID };
        let grid_height = full_grid_height.min(max_grid_height);
        let inner = below(inner, blank_line_if(grid_height < max_grid_height));
        draw_grid(canvas, first_lines(inner, grid_height), model, list);
        let free_area = below(inner, grid_height + BLANK_LINE);
        let legend_height = draw_flowing(canvas, free_area, legend());
        draw_preview(canvas, below(free_area, legend_height + BLANK_LINE), model);
    } else {
        draw_grid(canvas, first_lines(inner, full_grid_height), model, list);
    }
}

/// Returns the note for the heading of the Environments screen. It shows the list's filter and sort order if the user
/// has set any, and otherwise sums up how the environments differ.
fn summary(model: &Model, list: &List) -> Text {
    let list_settings = list::settings_note(list, &lists::table(model, ListId::Variables).columns);
    let has_unloaded_secrets = model.cluster.left_out.all > 0;
    if model.problems_only {
        list::problems_only_note() + list_settings
    } else if list_settings.width() > 0 {
        list_settings
    } else if has_unloaded_secrets {
        dim("loading secrets")
    } else {
        differences_note(&model.screen_cache.environments)
    }
}

/// Says how many variables are missing from some environment, and how many values are reused across environments. If
/// there are neither, it counts the variables that are not in the reference environment, the one with which the others
/// are compared.
fn differences_note(environments: &Environments) -> Text {
    let missing = bad(format!("{} missing", format::number(environments.missing)));
    let shared = warning(format::count(environments.shared.len(), "shared value"));
    match (environments.missing, environments.shared.len()) {
        (0, 0) => {}
        (_, 0) => return missing,
        (0, _) => return shared,
        _ => return missing + dim(", ") + shared,
    }

    let reference = environments.reference();
    let extra_count = environments.variables.values().filter(|secret_ids| !secret_ids.contains_key(reference)).count();
    if extra_count > 0 {
        dim(format!("{} not in {reference}", format::count(extra_count, "variable")))
    } else if environments.names.len() == 1 {
        Text::default()
    } else {
        good(format!("{} nothing is missing", symbol::GOOD))
    }
}

/// Explains the symbols of the grid. A variable is missing if it is revoked or if the reference environment, with which
/// the others are compared, has it. Otherwise it is just not set.
fn legend() -> [Text; 4] {
    [
        presence_symbol(Presence::Set) + dim(" set"),
        presence_symbol(Presence::Shared) + dim(" same value as another"),
        presence_symbol(Presence::Missing) + dim(" missing"),
        presence_symbol(Presence::Absent) + dim(" not set"),
    ]
}

/// Returns the index of the environment that a column shows. Column 0 holds the variable names, so the environments
/// start at column 1.
fn environment_index(column: &Heading) -> usize {
    column.column - 1
}

fn name_width(environments: &Environments, grid_width: u16) -> u16 {
    let longest_name = environments.variables.keys().map(String::len).max().unwrap_or(0).max("VARIABLE".len());
    to_u16(longest_name).min(grid_width / 3)
}

/// The number of lines over which the names of the environments are staggered, so that all of them fit.
fn heading_lines(environments: &Environments, grid_width: u16) -> u16 {
    let bounds = 0..grid_width.saturating_sub(name_width(environments, grid_width) + COLUMN_GAP + 2 * MARGIN);
    let count = environments.names.len();
    let all_fit = |lines: &u16| place_columns(environments, 0..count, bounds.clone(), *lines).len() == count;
    (1..MAX_HEADING_LINES).find(all_fit).unwrap_or(MAX_HEADING_LINES)
}

/// Draws the names of the variables, a column of symbols for each environment that fits, and then the services that
/// use each variable if there is space left.
fn draw_grid(canvas: &mut Canvas<'_>, area: Rect, model: &Model, list: &List) {
    let environments = &model.screen_cache.environments;
    let selected_environment = variables::selected_column(model);
    let name_width = name_width(environments, area.width);
    let lines = heading_lines(environments, area.width);
    let columns_x = area.x + MARGIN + name_width + COLUMN_GAP;
    let right = area.right().saturating_sub(MARGIN);

    // The selected environment is shown even if the user has hidden its column.
    let hidden_titles = model.hidden_columns.get(&ListId::Variables).map_or_default(Vec::as_slice);
    let enabled_environments: Vec<usize> = (0..environments.names.len())
        .filter(|index| *index == selected_environment || !hidden_titles.contains(&environments.names[*index]))
        .collect();
    let columns =
        scroll_columns(environments, &enabled_environments, list, selected_environment, columns_x..right, lines);
    let columns_end = match columns.last() {
        Some(last_column) => last_column.x.end + COLUMN_GAP,
        None => columns_x,
    };
    let last_name_end =
        columns.last().map(|last| last.x.start + label_width(environments, environment_index(last), lines));
    let columns_end = columns_end.max(last_name_end.unwrap_or(0));
    let readers_x = columns_end + COLUMN_GAP;
    // The services take the place of the scroll hint, which is not needed if all environments fit.
    let all_environments_fit = columns.len() == enabled_environments.len();
    let has_space_for_readers = all_environments_fit && columns_end + SCROLL_HINT_WIDTH < right;
    let has_readers = has_space_for_readers && !hidden_titles.iter().any(|title| title == USED_BY);

    draw_environment_headings(canvas, first_lines(area, lines), environments, &columns, selected_environment);
    let area = below(area, lines - 1);
    canvas.text((area.x + MARGIN, area.y), name_width, heading("VARIABLE"));
    if has_readers {
        canvas.text((readers_x, area.y), right - readers_x, heading(USED_BY));
    } else {
        let hint = scroll_hint(&enabled_environments, &columns);
        canvas.text_right_aligned((columns_end, area.y), right.saturating_sub(columns_end), hint);
    }

    let body = below(area, HEADINGS_HEIGHT);
    let viewport = canvas.geometry.viewport(ListId::Variables, list);
    let first_row = viewport.scroll_to(list.position(), list.keys.len(), body.height.into());
    viewport.set_lines(body, (first_row..list.keys.len()).take(body.height.into()));
    let has_problems = environments.missing > 0 || !environments.shared.is_empty();
    for (row, variable) in body.rows().zip(&list.keys[first_row..]) {
        let is_selected = list.selected.as_ref() == Some(variable);
        let name = SafeText::new(variable).cut_middle(name_width.into());
        canvas.text((row.x + MARGIN, row.y), name_width, if is_selected { strong(name) } else { plain(name) });
        if has_readers {
            canvas.text((readers_x, row.y), right - readers_x, variables::used_by_text(model, variable));
        }
        if is_selected {
            canvas.select(row);
        }
        // If some rows have a problem, the others are quiet.
        let is_quiet = has_problems && !variables::has_problem(environments, variable);
        for column in &columns {
            let index = environment_index(column);
            let symbol = presence_symbol(environments.presence(variable, &environments.names[index]));
            let symbol = if is_quiet { symbol.dimmed() } else { symbol };
            let centre_x = column.x.start + if lines == 1 { to_u16(column.x.len().saturating_sub(1)) / 2 } else { 0 };
            if is_selected && index == selected_environment {
                draw_selected_cell(canvas, (centre_x, row.y), symbol, Tone::Key);
            } else {
                canvas.text((centre_x, row.y), 1, symbol);
            }
        }
    }
    canvas.geometry.viewport(ListId::Variables, list).columns.headings = columns;
}

/// Draws the name of each environment above its column. Two are bold: the selected environment, and the reference
/// environment, with which the others are compared.
fn draw_environment_headings(
    canvas: &mut Canvas<'_>,
    area: Rect,
    environments: &Environments,
    columns: &[Heading],
    selected_environment: usize,
) {
    for (column, y) in columns.iter().zip((area.y..area.bottom()).cycle()) {
        let index = environment_index(column);
        let name = &environments.names[index];
        let title =
            if index == REFERENCE_ENVIRONMENT || index == selected_environment { strong(name) } else { heading(name) };
        let (x, title) = if area.height == 1 {
            (column.x.start + to_u16(column.x.len().saturating_sub(title.width())) / 2, title)
        } else {
            (column.x.start, line(symbol::CORNERS[0]) + title)
        };
        canvas.text((x, y), area.right().saturating_sub(x), title);
    }
}

/// Chooses which environments get a column within the x range `bounds`. `enabled` lists those that the user has not
/// hidden.
///
/// The reference environment stays in the first column. If the others do not all fit, they scroll sideways, moving as
/// little as possible from the previous frame while keeping the `selected` environment visible.
fn scroll_columns(
    environments: &Environments,
    enabled: &[usize],
    list: &List,
    selected: usize,
    bounds: Range<u16>,
    lines: u16,
) -> Vec<Heading> {
    let all_columns = place_columns(environments, enabled.iter().copied(), bounds.clone(), lines);
    if all_columns.len() == enabled.len() {
        return all_columns;
    }

    let bounds = bounds.start..bounds.end.saturating_sub(SCROLL_HINT_WIDTH);
    let previous_first = match list.viewport.columns.headings.get(FIRST_SCROLLING_ENVIRONMENT) {
        Some(first_scrolling_column) => environment_index(first_scrolling_column),
        None => FIRST_SCROLLING_ENVIRONMENT,
    };
    // Start at the previous scroll position, or at the selection if that is further left. Then scroll to the right, one
    // environment at a time, until the selected one fits.
    let max_first = selected.max(FIRST_SCROLLING_ENVIRONMENT);
    let min_first = previous_first.clamp(FIRST_SCROLLING_ENVIRONMENT, max_first);
    for first in min_first..=max_first {
        let indexes = enabled.iter().copied().filter(|index| *index == REFERENCE_ENVIRONMENT || *index >= first);
        let columns = place_columns(environments, indexes, bounds.clone(), lines);
        if columns.iter().any(|column| environment_index(column) == selected) {
            return columns;
        }
    }
    // The selected environment does not fit next to the reference, so it is shown alone.
    place_columns(environments, [selected].into_iter(), bounds, lines)
}

/// Places the columns of these environments from left to right, until one does not fit within `bounds`.
fn place_columns(
    environments: &Environments,
    indexes: impl Iterator<Item = usize>,
    bounds: Range<u16>,
    lines: u16,
) -> Vec<Heading> {
    let mut columns = Vec::new();
    let mut x = bounds.start;
    let longest_label = (0..environments.names.len()).map(|index| label_width(environments, index, lines)).max();
    let staggered_distance = (longest_label.unwrap_or(0) + 1).div_ceil(lines).max(1 + COLUMN_GAP);
    for index in indexes {
        let label_width = label_width(environments, index, lines).min(to_u16(bounds.len()));
        let width = if lines == 1 { label_width } else { 1 };
        if x + label_width > bounds.end {
            break;
        }
        // Column 0 of the list holds the names of the variables.
        columns.push(Heading { x: x..x + width, column: index + 1 });
        x += if lines == 1 { width + COLUMN_GAP } else { staggered_distance };
    }
    columns
}

/// The width of an environment's name, which begins with a corner if the names are staggered over several lines.
fn label_width(environments: &Environments, index: usize, lines: u16) -> u16 {
    (to_u16(environments.names[index].len()) + u16::from(lines > 1)).max(MIN_COLUMN_WIDTH)
}

/// Returns a hint such as `3 more ▶` that says how many environments are scrolled out of view on each side.
fn scroll_hint(enabled: &[usize], columns: &[Heading]) -> Text {
    let last_visible = columns.last().map_or_default(environment_index);
    let hidden_right = enabled.iter().filter(|index| **index > last_visible).count();
    let hidden_left = enabled.len().saturating_sub(columns.len() + hidden_right);
    match (hidden_left, hidden_right) {
        (0, 0) => Text::default(),
        (0, _) => dim(format!("{hidden_right} more {}", symbol::RIGHT)),
        (_, 0) => dim(format!("{} {hidden_left} more", symbol::LEFT)),
        _ => dim(format!("{} {hidden_left}  {hidden_right} {}", symbol::LEFT, symbol::RIGHT)),
    }
}

/// Draws the preview of the selected cell of the grid, that is, of one variable in one environment. It shows the
/// value's state and who can read it, then the same variable in all environments, then its history.
fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let row = selection::current(model);
    let environments = &model.screen_cache.environments;
    let environment = &environments.names[variables::selected_column(model)];
    let note = row.secret.map_or_default(|secret| value_summary(model, secret));
    let inner = canvas.section(area, format!("{environment}.{}", row.key), note);

    let mut lines = vec![comparison_sentence(model, &row, environment)];
    if let Some(secret) = row.secret {
        lines.extend(access_lines(model, secret));
    }
    lines.retain(|line| line.width() > 0);
    let free_area = below(inner, to_u16(lines.len()) + BLANK_LINE);
    canvas.lines(inner, lines);
    if usize::from(free_area.height) < usize::from(TITLE_HEIGHT) + environments.names.len() {
        return;
    }

    let secrets: Vec<Option<&Secret>> =
        environments.names.iter().map(|environment| variables::secret_in(model, row.key, environment)).collect();
    let free_area = draw_all_environments(canvas, free_area, model, row.key, &secrets);
    let existing_secrets: Vec<&Secret> = secrets.into_iter().flatten().collect();
    let history = history_table(model, &existing_secrets);
    list::draw_static_filling(canvas, below(free_area, BLANK_LINE), "History", Text::default(), &history);
    if let Some(secret) = row.secret {
        map::draw_in_free_space(canvas, area, model, secret);
    }
}

/// Returns a text such as `v1, 32 bytes, 8 months old`. Empty if the secret has no value.
fn value_summary(model: &Model, secret: &Secret) -> Text {
    let Some(version) = secret.current_version() else { return Text::default() };
    // A Docker Swarm does not report the size.
    let size = if version.size == 0 { String::new() } else { format!("{}, ", format::size(version.size.into())) };
    let age = time::long_duration(model.now_ms.saturating_sub(version.created_at_ms).max(0));
    dim(format!("v{}, {size}{age} old", version.number))
}

/// Says whether the selected variable is missing or revoked in this environment, or has the same value elsewhere.
fn comparison_sentence(model: &Model, row: &Selection<'_>, environment: &str) -> Text {
    let environments = &model.screen_cache.environments;
    let Some(secret) = row.secret else {
        if environments.presence(row.key, environment) == Presence::Missing {
            let reference = environments.reference();
            return bad(symbol::BAD) + plain(format!(" {reference} has this variable, {environment} does not."));
        }
        return dim(format!("{environment} does not have this variable."));
    };
    let has_value = secret.current != 0;
    if !has_value {
        return bad(symbol::BAD) + plain(" Its value is revoked.");
    }
    match Comparison::of(model, row.key, secret) {
        Comparison::Equal(equal_secrets) => {
            let names: Vec<String> = equal_secrets.iter().map(|secret| secret.name.clone()).collect();
            warning(symbol::WARNING)
                + plain(format!(" Whoever can read it also knows {}.", copies::abbreviated_list(&names)))
        }
        Comparison::Different => dim("No other environment has a value of this length."),
        Comparison::Unknown => Text::default(),
    }
}

/// One line for the services that use the secret, and one for the people who can currently read it.
fn access_lines(model: &Model, secret: &Secret) -> Vec<Text> {
    let service_names = model.states.granted_service_names(&secret.id);
    let services = if service_names.is_empty() { dim("no service") } else { plain(service_names) };
    let people = people::with_access_to(model, secret).into_iter().filter(|person| person.kind != people::Kind::Former);
    let people_names: Vec<String> = people.map(|person| person.name).collect();
    vec![dim("used by  ") + services, dim("read by  ") + plain(people_names.join(", "))]
}

/// Draws a small tree with the variable as its root, and a branch that describes its value in each environment.
/// `secrets` has one entry for each environment. Returns the area below.
fn draw_all_environments(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    variable: &str,
    secrets: &[Option<&Secret>],
) -> Rect {
    let names = &model.screen_cache.environments.names;
    let current_versions = secrets.iter().flatten().filter_map(|secret| secret.current_version());
    let max_size = current_versions.map(|version| version.size).max().unwrap_or(0);
    let branches = names.iter().zip(secrets).map(|(name, secret)| environment_cells(model, name, *secret, max_size));
    let inner = canvas.section(area, "In each environment", Text::default());
    draw_flat_tree(canvas, inner, strong(variable), names.len(), branches)
}

/// Builds the row for a variable in one environment: the environment's name, a row of dots whose length reflects the
/// size of the value, and when and by whom the value was set.
fn environment_cells(model: &Model, environment: &str, secret: Option<&Secret>, max_size: u32) -> Vec<Text> {
    let name = plain(environment);
    let Some(secret) = secret else { return vec![name, dim("not set")] };
    let Some(version) = secret.current_version() else {
        return vec![name, warning(format!("{} revoked", symbol::WARNING))];
    };

    // A Docker Swarm does not report the size.
    let value = if version.size == 0 {
        dim("length unknown")
    } else {
        let mask_width = version.size.saturating_mul(MAX_MASK_WIDTH).div_ceil(max_size);
        let mask =
            styled(symbol::HIDDEN.repeat(mask_width as usize), Tone::FirstSeries).padded(MAX_MASK_WIDTH as usize);
        mask + plain(format!(" {}", format::size(version.size.into())))
    };
    let set_at = time::clock_or_day(model.now_ms, version.created_at_ms);
    vec![name, value, dim(format!("set {set_at}{}", history::by_actor(&model.cluster, &version.created_by)))]
}
