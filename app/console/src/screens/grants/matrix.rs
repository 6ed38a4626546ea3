//! Draws the matrix of grants, which has a row for each secret and a column for each service.

use std::collections::{BTreeMap, BTreeSet};

use ratatui::layout::Rect;
use wardroom_api::v1::{Service, Task};
use wardroom_view::format;

use super::cell::{CellState, active_tasks};
use super::columns::Columns;
use crate::model::{FOLDED_ROWS_KEY, List, ListId, Model, group_name};
use crate::rows::lists::services::grants::{is_default_view, secrets_of_row};
use crate::screens::Canvas;
use crate::screens::parts::layout::{COLUMN_GAP, MARGIN, content_width, draw_selected_cell};
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, dim, plain, styled, to_u16};

/// The minimum width of the column with the names of the secrets.
const MIN_NAME_WIDTH: u16 = 12;
/// The total padding to the left and right of the column of secret names.
const NAME_PADDING: u16 = 4;
/// The width of the arrow before the name of a group, and of the indentation of the group's secrets.
const GROUP_INDENT: usize = 2;
/// The height of the last line, which says how many rows are below.
const FOOTER_HEIGHT: u16 = 1;

/// One visible row of the grant matrix, which stands for a secret or a group of secrets.
struct Row<'a> {
    key: &'a str,
    /// The state of each cell that is not empty, by column index. A cell is empty unless the secret is granted or the
    /// user has marked it to be. An expanded group has no cells, because its secrets have their own rows.
    cells: BTreeMap<usize, CellState>,
    /// The services that have a grant, by column index.
    services: BTreeMap<usize, BTreeSet<&'a String>>,
    /// How many services that are scrolled out of view sideways have a grant, or one marked to be added, in this row.
    hidden_service_count: usize,
}

/// The visible part of the matrix.
pub struct Matrix<'a> {
    area: Rect,
    model: &'a Model,
    /// The list of secrets that provides the rows of the matrix, including those that are not visible.
    secrets: &'a List,
    columns: Columns<'a>,
    name_width: u16,
    /// The index in `secrets` of the first visible row.
    first_row: usize,
    rows: Vec<Row<'a>>,
}

impl<'a> Matrix<'a> {
    /// Lays out the matrix, scrolled so that the selected service and the selected secret are visible.
    pub fn new(canvas: &mut Canvas<'_>, area: Rect, model: &'a Model, services: &List, secrets: &'a List) -> Self {
        let name_width = name_column_width(area, model, secrets);
        let columns = Columns::new(canvas, area, area.x + name_width + NAME_PADDING, model, services);

        let max_rows = usize::from(area.height.saturating_sub(columns.height() + FOOTER_HEIGHT));
        let viewport = canvas.geometry.viewport(ListId::MatrixSecrets, secrets);
        let first_row = viewport.scroll_to(secrets.position(), secrets.keys.len(), max_rows);
        let visible_rows = first_row..secrets.keys.len().min(first_row + max_rows);
        let rows_area = Rect { y: area.y + columns.height(), height: to_u16(visible_rows.len()), ..area };
        viewport.set_lines(rows_area, visible_rows.clone());

        let rows = build_rows(model, secrets, services, &columns, &secrets.keys[visible_rows]);
        Self { area, model, secrets, columns, name_width, first_row, rows }
    }

    pub fn width(&self) -> u16 {
        self.columns.names_end() - self.area.x
    }

    /// The height of the column names, the rows and the footer.
    pub fn height(&self) -> u16 {
        (self.columns.height() + to_u16(self.rows.len()) + FOOTER_HEIGHT).min(self.area.height)
    }

    /// The states that occur in the visible cells, in the order of the legend.
    pub fn visible_states(&self) -> Vec<CellState> {
        let states: BTreeSet<CellState> = self.rows.iter().flat_map(|row| row.cells.values().copied()).collect();
        states.into_iter().collect()
    }

    fn footer_position(&self) -> (u16, u16) {
        (self.area.x + MARGIN, (self.area.y + self.height()).saturating_sub(FOOTER_HEIGHT))
    }

    fn is_selected(&self, row: &Row<'_>) -> bool {
        self.secrets.selected.as_deref() == Some(row.key)
    }

    pub fn draw(&self, canvas: &mut Canvas<'_>) {
        if self.rows.is_empty() {
            return;
        }
        if self.columns.visible.is_empty() {
            let x = self.area.x + self.name_width + NAME_PADDING;
            canvas.text((x, self.area.y), self.area.width, dim("no services"));
        }

        let granted_columns = match self.rows.iter().find(|row| self.is_selected(row)) {
            Some(row) => row.cells.keys().copied().collect(),
            None => BTreeSet::new(),
        };
        self.columns.draw(canvas, &granted_columns);
        for (y, row) in (self.area.y + self.columns.height()..).zip(&self.rows) {
            self.draw_row(canvas, y, row);
        }
        canvas.text(self.footer_position(), content_width(self.area), self.remaining_rows_note());
    }

    /// Draws as much of the legend as fits into the last line of the matrix. This is for screens that are too narrow
    /// for the side panel, which normally shows the legend.
    pub fn draw_short_legend(&self, canvas: &mut Canvas<'_>) {
        const GAP: &str = "   ";

        let mut items: Vec<Text> = self.visible_states().into_iter().map(CellState::short_legend).collect();
        if self.rows.iter().any(|row| row.hidden_service_count > 0) {
            items.push(plain("+n") + dim(" out of view"));
        }

        let max_width = usize::from(self.area.width).saturating_sub(self.remaining_rows_note().width() + GAP.len());
        let mut legend = Text::default();
        for item in items {
            if legend.width() + GAP.len() + item.width() <= max_width {
                legend = legend + GAP.into() + item;
            }
        }
        canvas.text_right_aligned(self.footer_position(), content_width(self.area), legend);
    }

    fn draw_row(&self, canvas: &mut Canvas<'_>, y: u16, row: &Row<'_>) {
        let is_selected = self.is_selected(row);
        // The summary row of the ungranted secrets and the heading of an open group use the whole line for their name.
        let has_cells = row.key != FOLDED_ROWS_KEY && !self.secrets.open_folds.contains(row.key);
        let name_width = if has_cells { self.name_width } else { content_width(self.area) };
        let name = row_name(self.model, self.secrets, row.key, name_width.into());
        canvas.text((self.area.x + MARGIN, y), name_width, name);
        if is_selected {
            canvas.select(Rect::new(self.area.x, y, self.columns.cells_end() - self.area.x, 1));
        }
        if !has_cells {
            return;
        }

        for (index, column) in self.columns.visible.iter().enumerate() {
            let symbol = row.cells.get(&index).unwrap_or(&CellState::NotGranted).symbol();
            if is_selected && self.columns.is_selected(index) {
                draw_selected_cell(canvas, (column.x, y), symbol, Tone::Accent);
            } else {
                // A folded stack says how many of its services have the grant, if that fits before the next column.
                let end = self.columns.visible.get(index + 1).map_or(self.area.right(), |next| next.x - 1);
                let count = row.services.get(&index).filter(|_| column.services.len() > 1);
                let count = count.map_or_default(|services| dim(format!(" {}", services.len())));
                let text = if count.width() < usize::from(end - column.x) { symbol + count } else { symbol };
                canvas.text((column.x, y), to_u16(text.width()), text);
            }
        }
        if row.hidden_service_count > 0 {
            let count = format!("+{}", format::number(row.hidden_service_count));
            let tone = if is_selected { Tone::Strong } else { Tone::Dim };
            let width = self.area.width.saturating_sub(COLUMN_GAP + MARGIN);
            canvas.text_right_aligned((self.area.x, y), width, styled(count, tone));
        }
    }

    /// Returns the note for the footer, which says how many more rows follow below the visible ones.
    ///
    /// Granted secrets are listed first. Once the user has scrolled past them, the note instead counts the remaining
    /// secrets that have no grant, including those that the list omits.
    fn remaining_rows_note(&self) -> Text {
        let (keys_so_far, keys_below) = self.secrets.keys.split_at(self.first_row + self.rows.len());
        let has_granted_row_below = keys_below.first().is_some_and(|key| is_granted(self.model, key));
        if !is_default_view(self.model, self.secrets) || has_granted_row_below {
            if keys_below.is_empty() {
                return Text::default();
            }
            return dim(format::count(keys_below.len(), "more row"));
        }

        // The ungranted secrets may be collapsed into a row such as `12 not granted`. That row already counts them, so
        // no note is needed.
        let is_fold_closed = self.secrets.folded_rows.is_some() && !self.secrets.shows_folded_rows;
        if is_fold_closed && keys_so_far.iter().any(|key| key == FOLDED_ROWS_KEY) {
            return Text::default();
        }

        let services_by_granted_secret = &self.model.screen_cache.grants.services;
        let granted_count = services_by_granted_secret.len();
        // The ungranted secrets come last, so those that the user has reached are at the end of `keys_so_far`.
        let ungranted_so_far =
            keys_so_far.iter().rev().take_while(|key| *key != FOLDED_ROWS_KEY && !is_granted(self.model, key));
        let remaining_count = self.secrets.total.saturating_sub(granted_count + ungranted_so_far.count());
        if remaining_count == 0 {
            Text::default()
        } else if keys_below.is_empty() {
            dim(format!("{} more without a grant; / finds them", format::number(remaining_count)))
        } else {
            dim(format!("{} more, not granted to any service", format::number(remaining_count)))
        }
    }
}

/// Whether the row with this key is a granted secret, or a group. Groups contain only granted secrets.
fn is_granted(model: &Model, key: &str) -> bool {
    group_name(key).is_some() || model.screen_cache.grants.services.contains_key(key)
}

/// The width of the column with the names of the secrets. It depends on all rows within one page of the selection,
/// not only on the visible ones, so that the columns rarely move while the user scrolls.
fn name_column_width(area: Rect, model: &Model, secrets: &List) -> u16 {
    let page_height = usize::from(area.height);
    let first_nearby_row = secrets.position().unwrap_or(0).saturating_sub(page_height);
    let nearby_keys = secrets.keys.iter().skip(first_nearby_row).take(2 * page_height);
    let widest_name = nearby_keys.map(|key| row_name(model, secrets, key, usize::MAX).width()).max().unwrap_or(0);

    to_u16(widest_name).max(MIN_NAME_WIDTH).min(area.width / 3)
}

/// Builds the matrix rows for these row keys. It visits only the services that have a grant, or a change marked by the
/// user, so the cost does not grow with the number of empty cells.
fn build_rows<'a>(
    model: &'a Model,
    secrets: &List,
    services: &List,
    columns: &Columns<'_>,
    keys: &'a [String],
) -> Vec<Row<'a>> {
    let listed_services: BTreeSet<&String> = services.keys.iter().collect();
    let mut column_of_service: BTreeMap<&String, (usize, &Service)> = BTreeMap::new();
    for (index, column) in columns.visible.iter().enumerate() {
        column_of_service.extend(column.services.iter().map(|service| (&service.id, (index, *service))));
    }
    let mut tasks_by_service: BTreeMap<&String, Vec<&Task>> = BTreeMap::new();

    let mut rows = Vec::new();
    for key in keys {
        let mut cells: BTreeMap<usize, CellState> = BTreeMap::new();
        let mut services: BTreeMap<usize, BTreeSet<&String>> = BTreeMap::new();
        let mut hidden_services = BTreeSet::new();
        // The heading of an open group has no cells, because its secrets have rows of their own.
        let row_secrets = if secrets.open_folds.contains(key) { Vec::new() } else { secrets_of_row(model, key) };
        for secret in row_secrets {
            for service_id in granted_or_marked_services(model, &secret.id).filter(|id| listed_services.contains(id)) {
                let Some(&(column, service)) = column_of_service.get(service_id) else {
                    hidden_services.insert(service_id);
                    continue;
                };
                let tasks =
                    tasks_by_service.entry(service_id).or_insert_with(|| active_tasks(&model.cluster, service_id));
                let state = CellState::new(model, service, tasks, secret);
                // A closed group of secrets or a folded stack has several grants in one cell. It shows
                // the most notable state.
                let cell = cells.entry(column).or_insert(state);
                *cell = state.max(*cell);
                services.entry(column).or_default().insert(service_id);
            }
        }
        rows.push(Row { key, cells, services, hidden_service_count: hidden_services.len() });
    }
    rows
}

/// Returns the ids of the services that were granted the secret, followed by those for which the user has marked that
/// grant to be added or removed. An id may occur twice.
fn granted_or_marked_services<'a>(model: &'a Model, secret_id: &'a str) -> impl Iterator<Item = &'a String> {
    let granted_ids = model.screen_cache.grants.services.get(secret_id).into_iter().flatten();
    let marked_pairs = model.staged.keys().filter(move |pair| pair.secret_id == secret_id);
    granted_ids.chain(marked_pairs.map(|pair| &pair.service_id))
}

/// Returns the name of a secret or group of secrets, shortened to `width` columns. A secret inside a group is indented,
/// and omits the name prefix that the group shares.
fn row_name(model: &Model, secrets: &List, key: &str, width: usize) -> Text {
    let grant_index = &model.screen_cache.grants;
    let tone = if secrets.selected.as_deref() == Some(key) {
        Tone::Strong
    } else if is_granted(model, key) {
        Tone::Plain
    } else {
        Tone::Dim
    };

    if key == FOLDED_ROWS_KEY
        && let Some(folded) = secrets.folded_rows
    {
        return fold_arrow(secrets.shows_folded_rows)
            + styled(format!("{} not granted", format::number(folded.count)), tone);
    }
    if let Some(prefix) = group_name(key)
        && let Some(members) = grant_index.groups.get(prefix)
    {
        let count = dim(format!("* {}", format::number(members.len())));
        let prefix = SafeText::new(prefix).cut(width.saturating_sub(GROUP_INDENT + count.width()));
        return fold_arrow(secrets.open_folds.contains(key)) + styled(prefix, tone) + count;
    }

    let Some(secret) = model.cluster.secrets.get(key) else { return Text::default() };
    let is_list_grouped = !secrets.folds.is_empty();
    if is_list_grouped
        && let Some(prefix) = grant_index.prefixes.get(key)
        && let Some(short_name) = secret.name.strip_prefix(prefix)
    {
        return plain("  ") + styled(SafeText::new(short_name).cut_middle(width.saturating_sub(GROUP_INDENT)), tone);
    }
    styled(SafeText::new(&secret.name).cut_middle(width), tone)
}

fn fold_arrow(is_open: bool) -> Text {
    dim(format!("{} ", if is_open { symbol::DOWN } else { symbol::RIGHT }))
}
