//! Draws the matrix: secrets down, services across.

use std::collections::{BTreeMap, BTreeSet};

use ratatui::layout::Rect;
use wardroom_api::v1::Task;
use wardroom_view::format;

use super::cell::{CellState, active_tasks};
use super::columns::Columns;
use crate::model::{FOLD, List, ListId, Model, group_name};
use crate::rows::lists::services::grants::{is_complete, secrets_of_row};
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{SafeText, Text, accent, dim, names, plain, styled, to_u16};

/// The least width of the names of the secrets, and the most on a narrow screen.
const NAME_MIN: u16 = 12;
const NAME_MAX_NARROW: u16 = 20;
/// The free cells before and behind a name.
const AROUND_NAME: u16 = 4;

/// A secret, or a group of secrets.
struct Row<'a> {
    key: &'a str,
    /// By the index of their column. Empty for an open group, whose secrets have their own rows.
    cells: BTreeMap<usize, CellState>,
    /// The number of its services that are scrolled out of view.
    hidden: usize,
}

/// The part of the matrix that is shown.
pub struct Matrix<'a> {
    area: Rect,
    model: &'a Model,
    list: &'a List,
    columns: Columns<'a>,
    name_width: u16,
    first_row: usize,
    rows: Vec<Row<'a>>,
}

impl<'a> Matrix<'a> {
    /// Scrolls both axes to their selection.
    pub fn new(canvas: &mut Canvas<'_>, area: Rect, model: &'a Model, services: &List, list: &'a List) -> Self {
        // The names around the selection decide, so that the columns rarely move.
        let reach = usize::from(area.height);
        let near = list.keys.iter().skip(list.position().unwrap_or(0).saturating_sub(reach)).take(2 * reach);
        let widest = near.map(|key| name(model, list, key, usize::MAX).width()).max().unwrap_or(0);
        let name_width = to_u16(widest).max(NAME_MIN).min((area.width / 5).max(NAME_MAX_NARROW).min(area.width / 4));
        let columns = Columns::new(canvas, area, area.x + name_width + AROUND_NAME, model, services);

        let height = usize::from(area.height.saturating_sub(columns.height() + 1));
        let viewport = canvas.geometry.viewport(ListId::MatrixSecrets, list);
        let first_row = viewport.scroll_to(list.position(), list.keys.len(), height);
        let keys = &list.keys[first_row..list.keys.len().min(first_row + height)];
        let lines = Rect { y: area.y + columns.height(), height: to_u16(keys.len()), ..area };
        viewport.set_lines(lines, first_row..first_row + keys.len());
        let rows = rows(model, list, services, &columns, keys);
        Self { area, model, list, columns, name_width, first_row, rows }
    }

    pub fn width(&self) -> u16 {
        self.columns.end() - self.area.x
    }

    /// The last line says how many secrets are below.
    pub fn height(&self) -> u16 {
        (self.columns.height() + to_u16(self.rows.len()) + 1).min(self.area.height)
    }

    /// The states of the cells that are shown.
    pub fn legend(&self) -> Vec<CellState> {
        let states: BTreeSet<CellState> = self.rows.iter().flat_map(|row| row.cells.values().copied()).collect();
        states.into_iter().collect()
    }

    fn last_line(&self) -> (u16, u16) {
        (self.area.x + 1, (self.area.y + self.height()).saturating_sub(1))
    }

    fn is_selected(&self, row: &Row<'_>) -> bool {
        self.list.selected.as_deref() == Some(row.key)
    }

    pub fn draw(&self, canvas: &mut Canvas<'_>) {
        if self.rows.is_empty() {
            return;
        }
        if self.columns.shown.is_empty() {
            canvas.text(
                (self.area.x + self.name_width + AROUND_NAME, self.area.y),
                self.area.width,
                dim("no services"),
            );
        }
        let selected = self.rows.iter().filter(|row| self.is_selected(row));
        self.columns.draw(canvas, &selected.flat_map(|row| row.cells.keys().copied()).collect());
        for (y, row) in (self.area.y + self.columns.height()..).zip(&self.rows) {
            self.draw_row(canvas, y, row);
        }
        canvas.text(self.last_line(), self.area.width.saturating_sub(2), self.rows_below());
    }

    /// For a screen without a panel: as much of the legend as fits on the last line.
    pub fn draw_short_legend(&self, canvas: &mut Canvas<'_>) {
        let room = usize::from(self.area.width).saturating_sub(self.rows_below().width() + 3);
        let mut items: Vec<Text> = self.legend().into_iter().map(CellState::short_legend).collect();
        if self.rows.iter().any(|row| row.hidden > 0) {
            items.push(plain("+n") + dim(" out of view"));
        }
        let mut legend = Text::default();
        for item in items {
            if legend.width() + item.width() + 3 <= room {
                legend = legend + "   ".into() + item;
            }
        }
        canvas.right(self.last_line(), self.area.width.saturating_sub(2), legend);
    }

    fn draw_row(&self, canvas: &mut Canvas<'_>, y: u16, row: &Row<'_>) {
        let is_selected = self.is_selected(row);
        let has_cells = row.key != FOLD && !self.list.open_folds.contains(row.key);
        let width = if has_cells { self.name_width } else { self.area.width.saturating_sub(2) };
        canvas.text((self.area.x + 1, y), width, name(self.model, self.list, row.key, width.into()));
        if is_selected {
            canvas.select(Rect::new(self.area.x, y, self.columns.cells_end() - self.area.x, 1));
        }
        if !has_cells {
            return;
        }
        for (at, column) in self.columns.shown.iter().enumerate() {
            let symbol = row.cells.get(&at).unwrap_or(&CellState::NotGranted).symbol();
            if is_selected && self.columns.is_selected(at) {
                // The brackets show the cell where there are no tints.
                canvas.text((column.x - 1, y), 3, accent("[") + symbol + accent("]"));
                canvas.tint(Rect::new(column.x - 1, y, 3, 1), Tint::Accent);
            } else {
                canvas.text((column.x, y), 1, symbol);
            }
        }
        if row.hidden > 0 {
            let count = format!("+{}", format::number(row.hidden));
            let tone = if is_selected { Tone::Strong } else { Tone::Dim };
            canvas.right((self.area.x, y), self.area.width.saturating_sub(3), styled(count, tone));
        }
    }

    fn rows_below(&self) -> Text {
        let rest = &self.list.keys[self.first_row + self.rows.len()..];
        let index = &self.model.screen_cache.grants;
        let is_granted = |key: &String| group_name(key).is_some() || index.services.contains_key(key);
        if !is_complete(self.model, self.list) || rest.first().is_some_and(is_granted) {
            return if rest.is_empty() { Text::default() } else { dim(format::count(rest.len(), "more row")) };
        }
        let listed = &self.list.keys[..self.first_row + self.rows.len()];
        if self.list.folded.is_some() && !self.list.unfolded && listed.iter().any(|key| key == FOLD) {
            return Text::default();
        }
        let shown = listed.iter().rev().take_while(|key| *key != FOLD && !is_granted(key)).count();
        match self.list.total.saturating_sub(index.services.len() + shown) {
            0 => Text::default(),
            more if rest.is_empty() => dim(format!("{} more without a grant; / finds them", format::number(more))),
            more => dim(format!("{} more, not granted to any service", format::number(more))),
        }
    }
}

fn rows<'a>(model: &Model, list: &List, services: &List, columns: &Columns<'_>, keys: &'a [String]) -> Vec<Row<'a>> {
    let view = &model.cluster;
    let listed: BTreeSet<&String> = services.keys.iter().collect();
    let places: BTreeMap<&String, usize> = columns.shown.iter().map(|column| &column.service.id).zip(0..).collect();
    let mut tasks: BTreeMap<usize, Vec<&Task>> = BTreeMap::new();
    let mut rows = Vec::new();
    for key in keys {
        let mut cells: BTreeMap<usize, CellState> = BTreeMap::new();
        let mut hidden = BTreeSet::new();
        let secrets = if list.open_folds.contains(key) { Vec::new() } else { secrets_of_row(model, key) };
        for secret in secrets {
            let granted = model.screen_cache.grants.services.get(&secret.id).into_iter().flatten();
            let marked = model.staged.keys().filter(|pair| pair.secret_id == secret.id).map(|pair| &pair.service_id);
            for id in granted.chain(marked).filter(|id| listed.contains(id)) {
                let Some(&at) = places.get(id) else {
                    hidden.insert(id);
                    continue;
                };
                let tasks = tasks.entry(at).or_insert_with(|| active_tasks(view, id));
                let state = CellState::of(model, columns.shown[at].service, tasks, secret);
                let worst = cells.entry(at).or_insert(state);
                *worst = state.max(*worst);
            }
        }
        rows.push(Row { key, cells, hidden: hidden.len() });
    }
    rows
}

/// The name of a row in at most `width` cells. The secrets of a group do not repeat its prefix.
fn name(model: &Model, list: &List, key: &str, width: usize) -> Text {
    let index = &model.screen_cache.grants;
    let tone = match key {
        _ if list.selected.as_deref() == Some(key) => Tone::Strong,
        _ if group_name(key).is_some() || index.services.contains_key(key) => Tone::Plain,
        _ => Tone::Dim,
    };
    let fold = |is_open| dim(format!("{} ", if is_open { symbol::DOWN } else { symbol::RIGHT }));
    if let Some(folded) = list.folded.filter(|_| key == FOLD) {
        return fold(list.unfolded) + styled(format!("{} not granted", format::number(folded.count)), tone);
    }
    if let Some((prefix, secrets)) = group_name(key).and_then(|prefix| index.groups.get_key_value(prefix)) {
        let count = dim(format!("* {}", format::number(secrets.len())));
        let prefix = SafeText::new(prefix).cut(width.saturating_sub(count.width() + 2));
        return fold(list.open_folds.contains(key)) + styled(prefix, tone) + count;
    }
    let Some(secret) = model.cluster.secrets.get(key) else { return Text::default() };
    let prefix = index.prefixes.get(key).filter(|_| !list.folds.is_empty());
    match prefix.and_then(|prefix| secret.name.strip_prefix(prefix)) {
        Some(rest) => plain("  ") + styled(names::shortened(rest, width.saturating_sub(2)), tone),
        None => styled(names::shortened(&secret.name, width), tone),
    }
}
