//! Draws the workers with as much detail as fits: a card for each, a tile with its name, or a single symbol.

use std::collections::BTreeMap;

use ratatui::layout::{Rect, Size};
use wardroom_api::v1::Node;
use wardroom_view::{format, members};

use super::card::FileLines;
use super::wires::Inlet;
use super::{DrawContext, card, place};
use crate::model::map::{Machine, MachinePlace};
use crate::model::motion::{Motion, Progress};
use crate::rows::lists::cluster::files::{self, FileState};
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, SafeText, Text, bad, dim, good, line, plain, strong, to_u16};

const CARD_WIDTH_MIN: u16 = 18;
const CARD_WIDTH_WHOLE_NAMES: u16 = 38;
const CARD_WIDTH_MAX: u16 = 76;
/// A card in one of several rows needs room for two tasks.
const CARD_HEIGHT_MIN: u16 = 5;
const TILE_DOTS: usize = 4;
const TILE_NAME_MAX: usize = 14;
/// A tile, two versions, the other files and an empty line.
const TILE_HEIGHT_MAX: u16 = 5;

pub struct Drawn {
    pub height: u16,
    pub has_cards: bool,
    pub inlets: Vec<Inlet>,
    /// The id of the worker at the right edge, unless all are in one box.
    pub rightmost: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Card,
    Tile,
    Symbol,
}

/// Equal cells in rows, each with the space that follows it.
#[derive(Clone, Copy)]
struct Grid {
    detail: Detail,
    cell: Size,
    per_row: u16,
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>) -> Drawn {
    let mut workers = draw_context.workers.clone();
    if workers.is_empty() {
        let text = "There are no workers yet. Press 6, then n, to see how to add one.";
        canvas.paragraph(area, text, Tone::Dim);
        return Drawn { height: 2, has_cards: true, inlets: Vec::new(), rightmost: None };
    }
    if to_u16(workers.len()).saturating_mul(CARD_WIDTH_MIN + 1) <= area.width + 1 {
        // A worker that syncs a Docker Swarm is next to it.
        workers.sort_by_key(|node| draw_context.swarms.iter().any(|swarm| swarm.is_synced_on(&node.id)));
        draw_side_by_side(canvas, area, draw_context, &workers)
    } else {
        draw_together(canvas, area, draw_context, workers)
    }
}

fn delivery(draw_context: &DrawContext<'_>, node: &Node) -> Option<(u32, Progress)> {
    let distribution = draw_context.distribution.as_ref()?;
    let motion = Motion::Delivered { secret_id: distribution.secret.id.clone(), node_id: node.id.clone() };
    let progress = draw_context.model.motions.progress(&motion, draw_context.model.now_ms)?;
    let in_memory = distribution.on(&node.id).iter().filter(|file| file.is_in_memory());
    Some((in_memory.max_by_key(|file| file.file_record.since_ms)?.file_record.version, progress))
}

/// Each worker has a card and a connection of its own.
fn draw_side_by_side(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, workers: &[&Node]) -> Drawn {
    let count = to_u16(workers.len());
    let gap = if area.width / count > 24 { 2 } else { 1 };
    let width = ((area.width + gap) / count - gap).min(CARD_WIDTH_MAX);
    let left = area.x + (area.width + gap - count * (width + gap)) / 2;
    let wanted = workers.iter().map(|node| card::wanted_height(draw_context, node)).max().unwrap_or(0);
    let height = wanted.saturating_add(1).min(area.height);
    // All cards look alike.
    let files =
        workers.iter().map(|node| card::fitting_files(draw_context, node, height)).min().unwrap_or(FileLines::All);
    let mut inlets = Vec::new();
    for (at, node) in (0..count).zip(workers) {
        let area = Rect::new(left + at * (width + gap), area.y, width, height);
        card::draw(canvas, area, draw_context, node, files);
        place(canvas, Machine::Worker(&node.id), area, true);
        inlets.push(Inlet {
            x: area.x + width / 2,
            is_lit: draw_context.is_lit(&node.id),
            is_cut: members::is_node_unreachable(&draw_context.model.cluster, node),
            delivery: delivery(draw_context, node),
        });
    }
    Drawn { height, has_cards: true, inlets, rightmost: workers.last().map(|node| node.id.clone()) }
}

/// All workers are in one box, the unreachable ones first, then those with the selected secret.
fn draw_together(
    canvas: &mut Canvas<'_>,
    area: Rect,
    draw_context: &DrawContext<'_>,
    mut workers: Vec<&Node>,
) -> Drawn {
    workers.sort_by_cached_key(|node| {
        (!members::is_node_unreachable(&draw_context.model.cluster, node), !draw_context.is_lit(&node.id))
    });
    let is_lit = workers.iter().any(|node| draw_context.is_lit(&node.id));
    let room = Rect { x: area.x + 2, y: area.y + 1, width: area.width - 4, height: area.height.saturating_sub(2) };
    let grid = choose_grid(room, &workers);
    let rows_per_page = (room.height / grid.cell.height).max(1);
    let per_page = usize::from(grid.per_row) * usize::from(rows_per_page);
    let selected = workers.iter().position(|node| draw_context.entered_worker() == Some(&node.id));
    let first = selected.map_or(0, |at| at / per_page * per_page);
    let rows = to_u16(workers.len().div_ceil(grid.per_row.into())).min(rows_per_page);
    let height = (rows * grid.cell.height + 2).min(area.height);

    let note = if workers.len() > per_page {
        let last = (first + per_page).min(workers.len());
        dim(format!("{} to {}", format::number(first + 1), format::number(last)))
    } else {
        dim(if is_lit { "holders of the secret first" } else { "" })
    };
    let border = Border::Solid(if is_lit { Tone::Accent } else { Tone::Line });
    canvas.boxed(Rect { height, ..area }, border, strong(format::count(workers.len(), "worker")), note);
    canvas.text(
        (area.x + 2, area.y + height.saturating_sub(1)),
        area.width - 4,
        totals(draw_context, &workers, area.width - 4),
    );
    for (at, node) in workers.iter().enumerate() {
        let column = to_u16(at % usize::from(grid.per_row));
        let row = to_u16(at / usize::from(grid.per_row));
        let cell = |row: u16| {
            let y = room.y.saturating_add(row.saturating_mul(grid.cell.height));
            let height = if grid.detail == Detail::Card { grid.cell.height } else { 1 };
            Rect::new(room.x + column * grid.cell.width, y, (grid.cell.width - 1).max(1), height)
        };
        let mut drawn = Rect::ZERO;
        if (first..first + per_page).contains(&at) && room.height > 0 {
            drawn = cell(row % rows_per_page);
            draw_cell(canvas, drawn, draw_context, node, grid.detail);
            if grid.detail == Detail::Tile {
                let lines = Rect { y: drawn.y + 1, height: grid.cell.height.saturating_sub(2), ..drawn };
                draw_versions(canvas, lines, draw_context, node);
            }
        }
        let key = Machine::Worker(&node.id).key();
        let shows_tasks = grid.detail == Detail::Card;
        canvas.geometry.machines.push(MachinePlace { key, area: cell(row), drawn, shows_tasks });
    }
    let delivery = workers.iter().take(per_page).find_map(|node| delivery(draw_context, node));
    let inlet = Inlet { x: area.x + area.width / 2, is_lit, is_cut: false, delivery };
    Drawn { height, has_cards: grid.detail == Detail::Card, inlets: vec![inlet], rightmost: None }
}

/// The first grid in which all workers fit. If there is none, the densest one has pages.
fn choose_grid(room: Rect, workers: &[&Node]) -> Grid {
    let grid = |detail, width: u16, height| Grid {
        detail,
        cell: Size::new(width, height),
        per_row: (room.width / width).max(1),
    };
    let rows = |grid: &Grid| to_u16(workers.len().div_ceil(grid.per_row.into()));
    let cards = |width_min: u16| {
        let mut cards = grid(Detail::Card, room.width / (room.width / width_min).max(1), 1);
        cards.cell.height = (room.height / rows(&cards)).clamp(CARD_HEIGHT_MIN, 12);
        cards
    };
    let name = workers.iter().map(|node| node.hostname.len()).max().unwrap_or(0).min(TILE_NAME_MAX);
    let tile = to_u16(name + TILE_DOTS + 3);
    let mut roomy_tiles = grid(Detail::Tile, room.width / (room.width / (tile + 1)).max(1), 1);
    roomy_tiles.cell.height = (room.height / rows(&roomy_tiles)).clamp(2, TILE_HEIGHT_MAX);
    let symbols = grid(Detail::Symbol, 1, 1);
    let tiles = grid(Detail::Tile, tile, 1);
    // The holders come first, so two pages of names say more than one of symbols.
    let grids = [
        (cards(CARD_WIDTH_WHOLE_NAMES), 1),
        (cards(28), 1),
        (cards(CARD_WIDTH_MIN + 1), 1),
        (roomy_tiles, 1),
        (tiles, 2),
        (grid(Detail::Symbol, 2, 1), 1),
    ];
    let fitting =
        grids.into_iter().find(|(grid, pages)| rows(grid).saturating_mul(grid.cell.height) <= room.height * pages);
    fitting.map_or(symbols, |(grid, _)| grid)
}

/// What the worker has of the selected secret.
fn state(draw_context: &DrawContext<'_>, node: &Node) -> Option<FileState> {
    FileState::of_all(draw_context.distribution.as_ref()?.on(&node.id)).filter(|state| *state != FileState::Erased)
}

fn draw_cell(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, node: &Node, detail: Detail) {
    if detail == Detail::Card {
        return card::draw(canvas, area, draw_context, node, FileLines::None);
    }
    let is_cut = members::is_node_unreachable(&draw_context.model.cluster, node);
    let state = state(draw_context, node);
    if detail == Detail::Tile {
        draw_tile(canvas, area, draw_context, node, is_cut);
    } else {
        let symbol = match state {
            _ if is_cut => bad(symbol::BAD),
            Some(state) => state.symbol(),
            None if draw_context.distribution.is_none() => good(symbol::GOOD),
            None => line(symbol::NOTHING),
        };
        canvas.text((area.x, area.y), 1, symbol);
    }
    let tint = match state {
        Some(_) if is_cut => Some(Tint::Bad),
        Some(_) if delivery(draw_context, node).is_some() => Some(Tint::Accent),
        Some(state) if detail == Detail::Tile => state.tint(),
        _ => None,
    };
    if let Some(tint) = tint {
        canvas.tint(area, tint);
    }
    if draw_context.entered_worker() == Some(&node.id) {
        canvas.select(area);
    }
}

fn draw_tile(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, node: &Node, is_cut: bool) {
    let held = draw_context.model.states.files_of_node(&node.id);
    let dots = match &draw_context.distribution {
        Some(distribution) => files::state_symbols(distribution.on(&node.id), TILE_DOTS),
        None if held.sum() > 0 => files::counted(held, false),
        None => Text::default(),
    };
    let name = SafeText::new(&node.hostname).cut_middle(TILE_NAME_MAX);
    let name = if is_cut {
        bad(symbol::BAD) + bad(name)
    } else if dots.width() > 0 {
        Text::from(" ") + plain(name)
    } else {
        Text::from(" ") + dim(name)
    };
    let name = name.padded(usize::from(area.width).saturating_sub(TILE_DOTS));
    canvas.text((area.x, area.y), area.width, name + if is_cut { dots.dimmed() } else { dots });
}

/// Counts the files of the selected secret by version, below the tile of their worker. Names would not fit.
fn draw_versions(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, node: &Node) {
    let Some(distribution) = &draw_context.distribution else { return };
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    for file in distribution.on(&node.id).iter().filter(|file| file.is_in_memory()) {
        *counts.entry(file.file_record.version).or_default() += 1;
    }
    let mut lines = Vec::new();
    for (version, count) in counts.into_iter().rev() {
        lines.push(plain(format!("v{version}")) + dim(format!(" in {}", format::count(count, "file"))));
    }
    lines.push(card::other_files_on(draw_context, distribution, node));
    canvas.lines(area, lines);
}

/// Counts the workers by what they have of the selected secret, also those on other pages.
fn totals(draw_context: &DrawContext<'_>, workers: &[&Node], width: u16) -> Text {
    let (cut, reachable): (Vec<&Node>, Vec<&Node>) =
        workers.iter().partition(|node| members::is_node_unreachable(&draw_context.model.cluster, node));
    let states: Vec<Option<FileState>> = reachable.iter().map(|node| state(draw_context, node)).collect();
    let count = |state: Option<FileState>| states.iter().filter(|known| **known == state).count();
    let stopping = draw_context
        .distribution
        .as_ref()
        .map_or("", |it| files::stopping_word(&draw_context.model.cluster, &it.secret.id));
    let mut parts = vec![(bad(symbol::BAD), cut.len(), "unreachable")];
    for (state, word) in [
        (FileState::MustBeErased, "must erase it"),
        (FileState::Failed, "failed"),
        (FileState::Verified, "with it"),
        (FileState::Arriving, "receiving"),
        (FileState::Monitored, "monitored"),
        (FileState::Stopping, stopping),
        (FileState::Old, "old"),
    ] {
        parts.push((state.symbol(), count(Some(state)), word));
    }
    if draw_context.distribution.is_some() {
        parts.push((line(symbol::NOTHING), count(None), "without"));
    }
    parts.retain(|(_, count, _)| *count > 0);
    let text = |has_words: bool| {
        let mut text = Text::default();
        for (symbol, count, word) in &parts {
            let word = if has_words { format!(" {word} ") } else { " ".to_owned() };
            text = text + " ".into() + symbol.clone() + plain(format!(" {}", format::number(*count))) + dim(word);
        }
        text
    };
    let long = text(true);
    if long.width() <= usize::from(width) { long } else { text(false) }
}
