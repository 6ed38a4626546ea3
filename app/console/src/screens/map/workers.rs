//! Draws the workers on the cluster map with as much detail as fits. From most to least detail, a worker is drawn as a
//! card (a box that lists its tasks), as a tile (its name and symbols for its files), or as a single symbol.

use std::collections::BTreeMap;

use ratatui::layout::{Rect, Size};
use wardroom_api::v1::Node;
use wardroom_view::format;

use super::card::ListedFiles;
use super::wires::{Delivery, Endpoint};
use super::{DrawContext, MAX_EMBEDDED_WORKERS, card, make_selectable};
use crate::model::map::{Machine, MachineArea};
use crate::model::motion::Motion;
use crate::rows::lists::cluster::files::{self, FileState};
use crate::screens::Canvas;
use crate::screens::parts::layout::{
    BLANK_LINE, BORDER, BOX_INSET, COLUMN_GAP, centred_row, first_lines, width_per_box,
};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, SafeText, Text, bad, dim, good, line, plain, strong, to_u16};

const MIN_CARD_WIDTH: u16 = 18;
const MEDIUM_CARD_WIDTH: u16 = 28;
/// The preferred width of a worker's box (card) in a grid. At this width, names rarely have to be shortened.
const WIDE_CARD_WIDTH: u16 = 38;
const MAX_CARD_WIDTH: u16 = 76;
/// The minimum and maximum height of a worker's box (card) in a grid. The smallest card has room for two tasks.
const MIN_CARD_HEIGHT: u16 = 5;
const MAX_CARD_HEIGHT: u16 = 12;
/// The minimum number of blank columns between two workers that are drawn side by side.
const CELL_GAP: u16 = 1;
/// If at least this many columns are available per worker, the gap between their boxes is widened.
const MIN_WIDTH_FOR_WIDE_GAP: u16 = 25;

/// The maximum number of file symbols after a worker's name, when the worker is drawn as a tile rather than a box.
const MAX_TILE_DOTS: usize = 4;
const MAX_TILE_NAME_WIDTH: usize = 14;
/// The width that a tile needs in addition to the worker's name and file symbols: a marker before the name, a space
/// after it, and the gap to the next tile.
const TILE_PADDING: usize = 3;
/// The height of the first line of a tile, which shows the worker's name.
const TILE_NAME_HEIGHT: u16 = 1;
/// The maximum height of a worker's tile: its name, a line each for two versions of the selected secret, a count of its
/// other files, and a blank line.
const MAX_TILE_HEIGHT: u16 = 5;

/// Where the workers were drawn on the map. The caller needs this to draw the Docker Swarms beside them, and the lines
/// that lead to them from the leader.
pub struct WorkersLayout {
    pub height: u16,
    pub shows_tasks: bool,
    /// The points above the workers at which the lines drawn from the leader end.
    pub endpoints: Vec<Endpoint>,
    /// The id of the rightmost worker. `None` if the workers are drawn as a grid instead of a single row.
    pub rightmost_worker_id: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Card,
    Tile,
    Symbol,
}

/// A grid with one cell for each worker.
#[derive(Clone, Copy)]
struct Grid {
    detail: Detail,
    /// The size of a cell, including the gap that follows it.
    cell: Size,
    cells_per_row: u16,
}

impl Grid {
    /// A grid of cells that are one line high and have exactly this width.
    fn with_cell_width(detail: Detail, area: Rect, cell_width: u16) -> Self {
        Self { detail, cell: Size::new(cell_width, 1), cells_per_row: (area.width / cell_width).max(1) }
    }

    /// Creates a grid with as many workers per row as fit at `min_cell_width`. The cells are then stretched to fill the
    /// area, with their height kept within the limits for a card or a tile.
    fn stretched(detail: Detail, area: Rect, min_cell_width: u16, worker_count: usize) -> Self {
        let cells_per_row = (area.width / min_cell_width).max(1);
        let mut grid = Self::with_cell_width(detail, area, area.width / cells_per_row);
        let available_height = area.height / grid.row_count(worker_count);
        grid.cell.height = if detail == Detail::Card {
            available_height.clamp(MIN_CARD_HEIGHT, MAX_CARD_HEIGHT)
        } else {
            available_height.clamp(TILE_NAME_HEIGHT + BLANK_LINE, MAX_TILE_HEIGHT)
        };
        grid
    }

    fn row_count(self, worker_count: usize) -> u16 {
        to_u16(worker_count.div_ceil(self.cells_per_row.into()))
    }

    /// Returns the screen area that is highlighted when the worker at this index of the grid is selected. That is its
    /// whole card, or only the first line of a tile.
    fn cell_area(self, area: Rect, index: usize) -> Rect {
        let column = to_u16(index % usize::from(self.cells_per_row));
        let row = to_u16(index / usize::from(self.cells_per_row));
        let x = area.x + column * self.cell.width;
        let y = area.y.saturating_add(row.saturating_mul(self.cell.height));
        let height = if self.detail == Detail::Card { self.cell.height } else { 1 };
        Rect::new(x, y, (self.cell.width - CELL_GAP).max(1), height)
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>) -> WorkersLayout {
    let mut workers = context.workers.clone();
    if workers.is_empty() {
        let text = "There are no workers yet. Press 6, then n, to see how to add one.";
        canvas.paragraph(area, text, Tone::Dim);
        return WorkersLayout { height: 2, shows_tasks: true, endpoints: Vec::new(), rightmost_worker_id: None };
    }
    let cards_fit = width_per_box(area.width, to_u16(workers.len()), CELL_GAP) >= min_card_width(context);
    if cards_fit {
        // Workers that sync a Docker Swarm go to the right, next to that Swarm.
        workers.sort_by_key(|node| context.swarms.iter().any(|swarm| swarm.is_synced_from(&node.id)));
        draw_side_by_side(canvas, area, context, &workers)
    } else {
        draw_in_one_box(canvas, area, context, workers)
    }
}

/// In a narrow card, long names would all be cut to the same few letters. A few workers still get cards.
fn min_card_width(context: &DrawContext<'_>) -> u16 {
    let has_long_names = context.task_name_width > MIN_CARD_WIDTH.into();
    if has_long_names && context.workers.len() > MAX_EMBEDDED_WORKERS { MEDIUM_CARD_WIDTH } else { MIN_CARD_WIDTH }
}

/// The running animation for a delivery of the selected secret to this worker, if there is one.
fn delivery_animation(context: &DrawContext<'_>, node: &Node) -> Option<Delivery> {
    let distribution = context.selected_secret_files.as_ref()?;
    let motion = Motion::Delivered { secret_id: distribution.secret.id.clone(), node_id: node.id.clone() };
    let progress = context.animation(&motion)?;
    let files_in_memory = distribution.files_on(&node.id).iter().filter(|file| file.is_in_memory());
    let newest_file = files_in_memory.max_by_key(|file| file.file_record.since_ms)?;
    Some(Delivery { version: newest_file.file_record.version, progress })
}

/// Draws a centred row of cards, in which each worker has its own connection to the leader.
fn draw_side_by_side(
    canvas: &mut Canvas<'_>,
    area: Rect,
    context: &DrawContext<'_>,
    workers: &[&Node],
) -> WorkersLayout {
    let count = to_u16(workers.len());
    let gap = if area.width / count >= MIN_WIDTH_FOR_WIDE_GAP { COLUMN_GAP } else { CELL_GAP };
    let width = width_per_box(area.width, count, gap).min(MAX_CARD_WIDTH);

    // All cards have the same height and the same level of detail.
    let preferred_height = workers.iter().map(|node| card::preferred_height(context, node)).max().unwrap_or(0);
    let height = preferred_height.saturating_add(BLANK_LINE).min(area.height);
    let listed_files = workers.iter().map(|node| card::listed_files_that_fit(context, node, height)).min();
    let listed_files = listed_files.unwrap_or(ListedFiles::All);

    let mut endpoints = Vec::new();
    for (card_area, node) in centred_row(first_lines(area, height), count, width, gap).into_iter().zip(workers) {
        card::draw(canvas, card_area, context, node, listed_files);
        make_selectable(canvas, Machine::Worker(&node.id), card_area);
        endpoints.push(Endpoint {
            x: card_area.x + width / 2,
            has_selected_secret: context.has_selected_secret(node),
            is_unreachable: context.is_unreachable(node),
            delivery: delivery_animation(context, node),
        });
    }
    WorkersLayout {
        height,
        shows_tasks: true,
        endpoints,
        rightmost_worker_id: workers.last().map(|node| node.id.clone()),
    }
}

/// Draws all workers as a grid inside one box. Unreachable workers come first, then those with the selected secret. If
/// they do not all fit, they are split into pages, and the page with the selected worker is shown. The workers without
/// the secret shrink to their names, if those take at most half of the box.
fn draw_in_one_box(
    canvas: &mut Canvas<'_>,
    area: Rect,
    context: &DrawContext<'_>,
    mut workers: Vec<&Node>,
) -> WorkersLayout {
    workers.sort_by_cached_key(|node| (!context.is_unreachable(node), !context.has_selected_secret(node)));
    let has_selected_secret = workers.iter().any(|node| context.has_selected_secret(node));

    let grid_area = Rect {
        x: area.x + BOX_INSET,
        y: area.y + BORDER,
        width: area.width - 2 * BOX_INSET,
        height: area.height.saturating_sub(2 * BORDER),
    };
    let name_grid = Grid::with_cell_width(Detail::Tile, grid_area, to_u16(name_width(&workers) + 1) + CELL_GAP);
    let holder_count =
        workers.partition_point(|node| context.is_unreachable(node) || context.has_selected_secret(node));
    let shrinks = has_selected_secret && name_grid.row_count(workers.len() - holder_count) <= grid_area.height / 2;
    let (large, shrunk) = workers.split_at(if shrinks { holder_count } else { workers.len() });
    let names_height = name_grid.row_count(shrunk.len());
    let grid_area = first_lines(grid_area, grid_area.height - names_height);

    let grid = choose_grid(grid_area, large, min_card_width(context));
    let rows_per_page = (grid_area.height / grid.cell.height).max(1);
    let page_size = usize::from(grid.cells_per_row) * usize::from(rows_per_page);
    let selected_index = large.iter().position(|node| context.has_focus_within(node)).unwrap_or(0);
    let page_start = selected_index - selected_index % page_size;
    let page = page_start..(page_start + page_size).min(large.len());
    let page_height = grid.row_count(large.len()).min(rows_per_page) * grid.cell.height;
    let height = (page_height + names_height + 2 * BORDER).min(area.height);

    let note = if large.len() > page_size {
        dim(format!("{} to {}", format::number(page.start + 1), format::number(page.end)))
    } else {
        dim(if has_selected_secret { "holders of the secret first" } else { "" })
    };
    let border = Border::Solid(if has_selected_secret { Tone::Accent } else { Tone::Line });
    canvas.draw_box(first_lines(area, height), border, strong(format::count(workers.len(), "worker")), note);
    let bottom_border_y = area.y + height.saturating_sub(BORDER);
    canvas.text((grid_area.x, bottom_border_y), grid_area.width, totals_note(context, &workers, grid_area.width));

    // Workers on other pages are not drawn, but their positions are recorded so that the arrow keys can reach them.
    for (index, node) in large.iter().enumerate() {
        let drawn_area = if page.contains(&index) && grid_area.height > 0 {
            grid.cell_area(grid_area, index - page.start)
        } else {
            Rect::ZERO
        };
        place_cell(canvas, context, node, grid, grid.cell_area(grid_area, index), drawn_area);
    }
    let all_pages_height = grid.row_count(large.len()).saturating_mul(grid.cell.height);
    for (index, node) in shrunk.iter().enumerate() {
        let area_at = |offset| name_grid.cell_area(Rect { y: grid_area.y.saturating_add(offset), ..grid_area }, index);
        place_cell(canvas, context, node, name_grid, area_at(all_pages_height), area_at(page_height));
    }
    let shows_tasks = grid.detail == Detail::Card && !shrunk.iter().any(|node| context.has_focus_within(node));

    // A single connection leads to the box, so it animates one delivery, to a worker on the first page.
    let delivery = workers.iter().take(page_size).find_map(|node| delivery_animation(context, node));
    let endpoint = Endpoint { x: area.x + area.width / 2, has_selected_secret, is_unreachable: false, delivery };
    WorkersLayout { height, shows_tasks, endpoints: vec![endpoint], rightmost_worker_id: None }
}

/// Records a worker's place in the whole grid, and draws the worker unless `drawn_area` is empty.
fn place_cell(
    canvas: &mut Canvas<'_>,
    context: &DrawContext<'_>,
    node: &Node,
    grid: Grid,
    area: Rect,
    drawn_area: Rect,
) {
    if !drawn_area.is_empty() {
        draw_cell(canvas, drawn_area, context, node, grid);
    }
    let shows_tasks = grid.detail == Detail::Card;
    canvas.geometry.machines.push(MachineArea { key: Machine::Worker(&node.id).key(), area, drawn_area, shows_tasks });
}

fn name_width(workers: &[&Node]) -> usize {
    workers.iter().map(|node| node.hostname.len()).max().unwrap_or(0).min(MAX_TILE_NAME_WIDTH)
}

/// Returns the most detailed grid in which all workers fit. If none is dense enough, returns a grid with one character
/// per worker, which the caller splits into pages.
fn choose_grid(area: Rect, workers: &[&Node], min_card_width: u16) -> Grid {
    let count = workers.len();
    let tile_width = to_u16(name_width(workers) + MAX_TILE_DOTS + TILE_PADDING);

    // Each candidate is paired with the number of pages that it may take. Two pages of names are preferred to one page
    // of bare symbols, because the workers that matter, those with the selected secret, are on the first page anyway.
    let candidates = [
        (Grid::stretched(Detail::Card, area, WIDE_CARD_WIDTH, count), 1),
        (Grid::stretched(Detail::Card, area, MEDIUM_CARD_WIDTH, count), 1),
        (Grid::stretched(Detail::Card, area, min_card_width + CELL_GAP, count), 1),
        (Grid::stretched(Detail::Tile, area, tile_width + CELL_GAP, count), 1),
        (Grid::with_cell_width(Detail::Tile, area, tile_width), 2),
        (Grid::with_cell_width(Detail::Symbol, area, 1 + CELL_GAP), 1),
    ];
    for (grid, max_pages) in candidates {
        if grid.row_count(count).saturating_mul(grid.cell.height) <= area.height * max_pages {
            return grid;
        }
    }
    Grid::with_cell_width(Detail::Symbol, area, 1)
}

/// Returns the most urgent state among the worker's files of the selected secret. Returns `None` if the worker has no
/// such file, or has erased them all.
fn selected_secret_state(context: &DrawContext<'_>, node: &Node) -> Option<FileState> {
    match FileState::most_urgent(context.selected_secret_files.as_ref()?.files_on(&node.id)) {
        Some(FileState::Erased) => None,
        state => state,
    }
}

/// Draws one worker in the grid, as a card, a tile or a single symbol, depending on the grid's level of detail.
fn draw_cell(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>, node: &Node, grid: Grid) {
    if grid.detail == Detail::Card {
        card::draw(canvas, area, context, node, ListedFiles::None);
        return;
    }
    let state = selected_secret_state(context, node);
    if grid.detail == Detail::Tile {
        canvas.text((area.x, area.y), area.width, tile_text(context, node, area.width));
        let versions_height = grid.cell.height.saturating_sub(TILE_NAME_HEIGHT + BLANK_LINE);
        draw_versions(canvas, Rect { y: area.y + TILE_NAME_HEIGHT, height: versions_height, ..area }, context, node);
    } else {
        canvas.text((area.x, area.y), 1, worker_symbol(context, node, state));
    }

    // Only workers that have the selected secret get a background colour.
    if let Some(state) = state {
        if context.is_unreachable(node) {
            canvas.tint(area, Tint::Bad);
        } else if delivery_animation(context, node).is_some() {
            canvas.tint(area, Tint::Accent);
        } else if grid.detail == Detail::Tile
            && let Some(tint) = state.tint()
        {
            canvas.tint(area, tint);
        }
    }
    if context.has_focus_within(node) {
        canvas.select(area);
    }
}

/// Returns the one character that stands for a worker in the densest grid. `state` is the state of the worker's files
/// of the selected secret, if it has any.
fn worker_symbol(context: &DrawContext<'_>, node: &Node, state: Option<FileState>) -> Text {
    if context.is_unreachable(node) {
        bad(symbol::BAD)
    } else if let Some(state) = state {
        state.symbol()
    } else if context.selected_secret_files.is_none() {
        // No secret is selected, so the symbol only says that the worker is reachable.
        good(symbol::GOOD)
    } else {
        line(symbol::NOTHING)
    }
}

/// The name of a worker, followed by symbols for its files: those of the selected secret, or all if none is selected.
fn tile_text(context: &DrawContext<'_>, node: &Node, width: u16) -> Text {
    let file_counts = context.model.states.files_of_node(&node.id);
    let dots = match &context.selected_secret_files {
        Some(distribution) => files::state_symbols(distribution.files_on(&node.id), MAX_TILE_DOTS),
        None if file_counts.total() > 0 => files::counts_text(file_counts, files::FileState::Verified),
        None => Text::default(),
    };
    let name = SafeText::new(&node.hostname).cut_middle(MAX_TILE_NAME_WIDTH);
    let name_width = usize::from(width).saturating_sub(MAX_TILE_DOTS);
    if context.is_unreachable(node) {
        return (bad(symbol::BAD) + bad(name)).padded(name_width) + dots.dimmed();
    }
    let name = if dots.width() > 0 { plain(name) } else { dim(name) };
    (Text::from(" ") + name).padded(name_width) + dots
}

/// Draws the lines below a worker's name on a tile, such as `v4 in 2 files`. They count the files of the selected
/// secret by version, since a tile is too small to name the tasks.
fn draw_versions(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>, node: &Node) {
    let Some(distribution) = &context.selected_secret_files else { return };
    let mut count_by_version: BTreeMap<u32, usize> = BTreeMap::new();
    for file in distribution.files_on(&node.id).iter().filter(|file| file.was_held()) {
        *count_by_version.entry(file.file_record.version).or_default() += 1;
    }
    let mut lines = Vec::new();
    for (version, count) in count_by_version.into_iter().rev() {
        lines.push(if context.is_unreachable(node) {
            dim("had ") + plain(format!("v{version}"))
        } else {
            plain(format!("v{version}")) + dim(format!(" in {}", format::count(count, "file")))
        });
    }
    lines.push(card::other_files_note(context, distribution, node));
    canvas.lines(area, lines);
}

/// The number of workers that are in the same state.
struct Total {
    symbol: Text,
    count: usize,
    label: &'static str,
}

/// Shows how many workers are in each state, including those on other pages. The labels are left out if they do not
/// fit into `width`.
fn totals_note(context: &DrawContext<'_>, workers: &[&Node], width: u16) -> Text {
    let mut long_text = Text::default();
    let mut short_text = Text::default();
    for Total { symbol, count, label } in count_by_state(context, workers) {
        if count > 0 {
            let figure = Text::from(" ") + symbol + plain(format!(" {}", format::number(count)));
            long_text = long_text + figure.clone() + dim(format!(" {label} "));
            short_text = short_text + figure + dim(" ");
        }
    }
    if long_text.width() <= usize::from(width) { long_text } else { short_text }
}

/// Counts the unreachable workers, and the others by the state of their files of the selected secret.
fn count_by_state(context: &DrawContext<'_>, workers: &[&Node]) -> Vec<Total> {
    let reachable_workers = workers.iter().filter(|node| !context.is_unreachable(node));
    let states: Vec<Option<FileState>> = reachable_workers.map(|node| selected_secret_state(context, node)).collect();
    let mut totals =
        vec![Total { symbol: bad(symbol::BAD), count: workers.len() - states.len(), label: "unreachable" }];
    let Some(distribution) = &context.selected_secret_files else { return totals };

    for (state, label) in [
        (FileState::MustBeErased, "must erase it"),
        (FileState::Failed, "failed"),
        (FileState::Verified, "with it"),
        (FileState::Arriving, "receiving"),
        (FileState::Watched, "watched"),
        (FileState::Stopping, files::stopping_label(&context.model.cluster, &distribution.secret.id)),
        (FileState::Old, "old"),
    ] {
        let count = states.iter().filter(|worker_state| **worker_state == Some(state)).count();
        totals.push(Total { symbol: state.symbol(), count, label });
    }
    let count = states.iter().filter(|state| state.is_none()).count();
    totals.push(Total { symbol: line(symbol::NOTHING), count, label: "without" });
    totals
}
