//! Lays out the services as the columns of the matrix, and draws their names.
//!
//! If there are few services, each column has a name above it. Otherwise the columns are narrow and grouped below the
//! name of their stack, and mainly the services of the selected stack are named.

use std::collections::BTreeSet;
use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::Service;
use wardroom_view::format;

use super::labels::{self, CORNER_WIDTH, Label, Name};
use crate::model::{List, ListId, Model};
use crate::screens::Canvas;
use crate::screens::parts::layout::{COLUMN_GAP, MARGIN};
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, dim, line, strong, styled, to_u16};

/// The distances from one column to the next that are tried, in this order, until every service's name fits above its
/// column. The names are staggered over several lines, and need fewer lines if the columns are further apart.
const COLUMN_DISTANCES: [u16; 4] = [4, 6, 8, 12];
const MAX_NAME_LINES: u16 = 8;
/// Placing a name takes time, and no screen has room for more names than this.
const MAX_LABELS: usize = 32;
/// The least and the greatest distance between columns that are grouped by stack.
const GROUPED_COLUMN_DISTANCE: usize = 2;
const MAX_GROUPED_COLUMN_DISTANCE: usize = 8;
/// With this width, the name of a folded stack is recognizable above its column, and needs no label.
const FOLDED_NAME_WIDTH: usize = 8;
/// The services of other stacks than the selected one are named if the selected row has at most this many grants.
const FEW_GRANTS: usize = 8;
/// The extra gap in the grant matrix between the service columns of one stack and those of the next.
const STACK_GAP: usize = 1;
/// The width that is kept free on the right to count the services that are scrolled out of view.
const GUTTER_WIDTH: u16 = 12;
/// How far the highlight of the selected row extends to the right of the last column's x position.
const LAST_COLUMN_WIDTH: u16 = 3;

pub struct Column<'a> {
    /// One service, or all services of a folded stack.
    pub services: Vec<&'a Service>,
    pub x: u16,
}

impl Column<'_> {
    fn stack(&self) -> Option<&str> {
        format::stack_name(self.services[0])
    }
}

pub struct Columns<'a> {
    pub visible: Vec<Column<'a>>,
    /// The number of services that are scrolled out of view on the left.
    hidden_left: usize,
    /// The number of services that are scrolled out of view on the right.
    hidden_right: usize,
    /// The index of the selected service in `visible`.
    selected: Option<usize>,
    /// The number of screen lines over which the service names above the columns are staggered.
    name_lines: u16,
    /// The position of the service name above each column. Empty if the columns are grouped by stack, because only some
    /// of them are named then.
    all_labels: Vec<Label>,
    area: Rect,
}

impl<'a> Columns<'a> {
    /// Lays out the services of `list`, with the first column at `left`. Uses the smallest distance between columns at
    /// which all names fit. If there is none, groups the columns by stack and scrolls to the selected service.
    pub fn new(canvas: &mut Canvas<'_>, area: Rect, left: u16, model: &'a Model, list: &List) -> Self {
        let services: Vec<&Service> = list.keys.iter().filter_map(|id| model.cluster.services.get(id)).collect();
        let selected = services.iter().position(|service| list.selected.as_ref() == Some(&service.id));
        // The services are columns, so they have no screen lines that a click could select.
        canvas.geometry.viewport(ListId::Matrix, list).set_lines(Rect::default(), 0..services.len());
        for distance in COLUMN_DISTANCES {
            if let Some(columns) = Self::with_all_names(area, left, distance, &services, selected) {
                return columns;
            }
        }
        Self::grouped_by_stack(canvas, area, left, list, &services, selected)
    }

    /// Tries to place the columns `distance` cells apart, each with its service's name above it. Returns `None` if the
    /// columns do not fit, or if a name does not fit to the right of its column.
    fn with_all_names(
        area: Rect,
        left: u16,
        distance: u16,
        services: &[&'a Service],
        selected: Option<usize>,
    ) -> Option<Self> {
        if to_u16(services.len()).saturating_mul(distance) > area.right().saturating_sub(left) {
            return None;
        }
        let mut visible = Vec::new();
        let mut names = Vec::new();
        for (column, service) in services.iter().enumerate() {
            let x = left + to_u16(column) * distance;
            visible.push(Column { services: vec![service], x });
            names.push(Name { column, x, width: to_u16(SafeText::new(format::service_name(service)).width()) });
        }

        let max_name_lines = (area.height / 3).clamp(1, MAX_NAME_LINES);
        let all_labels = labels::place_all(names, &label_bounds(area), max_name_lines)?;
        if all_labels.iter().any(|label| label.is_left_of_stem) {
            return None;
        }
        let name_lines = all_labels.iter().map(|label| label.level + 1).max().unwrap_or(1);
        Some(Self { visible, hidden_left: 0, hidden_right: 0, selected, name_lines, all_labels, area })
    }

    /// Places narrow columns with a gap after each stack. If they do not all fit, each stack but that of the selected
    /// service is folded into one column. If that is not enough, the columns scroll sideways.
    fn grouped_by_stack(
        canvas: &mut Canvas<'_>,
        area: Rect,
        left: u16,
        list: &List,
        services: &[&'a Service],
        selected: Option<usize>,
    ) -> Self {
        let mut view_width = usize::from(area.right().saturating_sub(left + MARGIN));
        let selected = selected.map(|index| services[index]);
        let stacks: Vec<&[&Service]> =
            services.chunk_by(|a, b| format::stack_name(a) == format::stack_name(b)).collect();
        let all_fit = services.len() * GROUPED_COLUMN_DISTANCE + stacks.len() * STACK_GAP <= view_width;
        let is_open = |stack: &[&Service]| {
            all_fit || selected.is_some_and(|selected| stack.iter().any(|service| service.id == selected.id))
        };

        // Spare width goes to the names of the folded stacks first. The rest spreads the other columns, so that more
        // names fit above them.
        let open_count: usize = stacks.iter().filter(|stack| is_open(stack)).map(|stack| stack.len()).sum();
        let folded_count = stacks.iter().filter(|stack| !is_open(stack)).count();
        let width = view_width.saturating_sub(stacks.len() * STACK_GAP);
        let folded_width = width.saturating_sub(open_count * GROUPED_COLUMN_DISTANCE) / folded_count.max(1);
        let folded_width = folded_width.clamp(GROUPED_COLUMN_DISTANCE, 2 * FOLDED_NAME_WIDTH);
        let distance = width.saturating_sub(folded_count * folded_width) / open_count.max(1);
        let distance = distance.clamp(GROUPED_COLUMN_DISTANCE, MAX_GROUPED_COLUMN_DISTANCE);
        // Compute the offset of each column as if the screen were wide enough for all of them.
        let mut columns: Vec<(usize, &[&Service])> = Vec::new();
        let mut total_width = 0;
        let mut is_open_service = Vec::new();
        for stack in stacks {
            is_open_service.resize(is_open_service.len() + stack.len(), is_open(stack));
            for members in stack.chunks(if is_open(stack) { 1 } else { stack.len() }) {
                columns.push((total_width, members));
                total_width += if is_open(stack) { distance } else { folded_width };
            }
            total_width += STACK_GAP;
        }
        if total_width > view_width {
            view_width = view_width.saturating_sub(GUTTER_WIDTH.into()).max(1);
        }

        // Here the viewport scrolls over screen cells, not over the rows of a list.
        let selected =
            selected.and_then(|selected| columns.iter().position(|(_, members)| members[0].id == selected.id));
        let viewport = canvas.geometry.viewport(ListId::Matrix, list);
        let view_start = viewport.scroll_to(selected.map(|index| columns[index].0), total_width, view_width);
        let first = columns.partition_point(|(offset, _)| *offset < view_start);
        let end = columns.partition_point(|(offset, _)| *offset < view_start + view_width);
        let service_count = |columns: &[(usize, &[&Service])]| columns.iter().map(|(_, members)| members.len()).sum();
        let (hidden_left, hidden_right): (usize, usize) =
            (service_count(&columns[..first]), service_count(&columns[end..]));
        // Record which services are visible. They are columns, so they have no screen lines that a click could select.
        let is_unfolded = |index: &usize| is_open_service[*index];
        viewport.set_lines(Rect::default(), (hidden_left..services.len() - hidden_right).filter(is_unfolded));

        let visible = columns[first..end]
            .iter()
            .map(|(offset, members)| Column { services: members.to_vec(), x: left + to_u16(offset - view_start) });
        Self {
            visible: visible.collect(),
            hidden_left,
            hidden_right,
            selected: selected.map(|index| index - first),
            name_lines: name_lines_when_grouped(area),
            all_labels: Vec::new(),
            area,
        }
    }

    /// Whether the columns are grouped by stack, in which case they do not all have a label.
    fn is_grouped_by_stack(&self) -> bool {
        self.all_labels.len() < self.visible.len()
    }

    fn is_scrolled(&self) -> bool {
        self.hidden_left > 0 || self.hidden_right > 0
    }

    pub fn is_selected(&self, column: usize) -> bool {
        self.selected == Some(column)
    }

    /// Returns the height of the matrix's header, which holds the service names. It does not depend on the selection,
    /// so the rows stay in place while the user moves around.
    pub fn height(&self) -> u16 {
        const MIN_HEIGHT_FOR_STACK_NAMES: u16 = 6;
        const MIN_HEIGHT_FOR_LONGER_STEMS: u16 = 16;

        // A tall area has one more line below the names: for the names of the stacks, or else to lengthen the
        // vertical lines (stems) from the names to their columns.
        let min_height =
            if self.is_grouped_by_stack() { MIN_HEIGHT_FOR_STACK_NAMES } else { MIN_HEIGHT_FOR_LONGER_STEMS };
        if self.area.height >= min_height { self.name_lines + 1 } else { self.name_lines }
    }

    /// Returns the x coordinate at which the rows of the matrix end.
    pub fn cells_end(&self) -> u16 {
        match self.visible.last() {
            Some(last) if !self.is_scrolled() => last.x + LAST_COLUMN_WIDTH,
            _ => self.area.right(),
        }
    }

    /// Returns the x coordinate at which the service names above the columns end, including a margin.
    pub fn names_end(&self) -> u16 {
        if self.is_grouped_by_stack() {
            return self.area.right();
        }
        self.all_labels.iter().map(|label| label.cells().end + MARGIN).max().unwrap_or(self.area.right())
    }

    /// Draws the service names above the columns. `granted_columns` are the columns that have a grant in the selected
    /// row. If the columns are grouped by stack, those and the selected column are named first.
    pub fn draw(&self, canvas: &mut Canvas<'_>, granted_columns: &BTreeSet<usize>) {
        if !self.is_grouped_by_stack() {
            self.draw_labels(canvas, &self.all_labels, self.area.y + self.height());
            return;
        }

        // Names are placed in this order until space runs out, so put the selected column first.
        let mut ungranted_columns: Vec<usize> =
            (0..self.visible.len()).filter(|column| !granted_columns.contains(column)).collect();
        // Folded stacks come before single services.
        ungranted_columns.sort_by_key(|column| self.visible[*column].services.len() == 1);
        let other_columns = granted_columns.iter().copied().chain(ungranted_columns);
        let other_columns = other_columns.filter(|column| self.wants_label(*column, granted_columns)).take(MAX_LABELS);
        let names = self.selected.into_iter().chain(other_columns).map(|column| Name {
            column,
            x: self.visible[column].x,
            width: to_u16(self.service_name(column).width()),
        });
        let labels = labels::place_as_many_as_fit(names, &label_bounds(self.area), self.name_lines);
        let stacks_y = self.area.y + self.name_lines;
        self.draw_labels(canvas, &labels, stacks_y);
        let has_line_for_stacks = self.height() > self.name_lines;
        if has_line_for_stacks {
            self.draw_stack_names(canvas, stacks_y, granted_columns);
            self.draw_hidden_counts(canvas, stacks_y);
        }
    }

    /// Whether a column other than the selected one should be named. A few names here and there would only be noise.
    fn wants_label(&self, index: usize, granted_columns: &BTreeSet<usize>) -> bool {
        const MIN_LINES_FOR_MANY_NAMES: u16 = 3;
        /// Three letters and an ellipsis.
        const SHORTEST_STACK_NAME: usize = 4;

        let column = &self.visible[index];
        let has_few_lines = self.name_lines < MIN_LINES_FOR_MANY_NAMES;
        if column.services.len() > 1 {
            let needed_width = if has_few_lines { SHORTEST_STACK_NAME } else { FOLDED_NAME_WIDTH };
            return self.stack_name_width(index..index + 1) < needed_width;
        }
        if has_few_lines && column.stack().is_some() {
            return false;
        }
        let is_in_selected_stack =
            self.selected.is_some_and(|selected| self.visible[selected].stack() == column.stack());
        let has_rare_grant = granted_columns.len() <= FEW_GRANTS && granted_columns.contains(&index);
        !self.is_selected(index) && (is_in_selected_stack || has_rare_grant)
    }

    /// The width for the name of the stack that has these columns. It ends before the next stack.
    fn stack_name_width(&self, columns: Range<usize>) -> usize {
        let end_x = match self.visible.get(columns.end) {
            Some(next) => next.x - 1,
            None if self.hidden_right > 0 => self.visible[columns.end - 1].x + to_u16(GROUPED_COLUMN_DISTANCE),
            None => self.area.right().saturating_sub(MARGIN),
        };
        end_x.saturating_sub(self.visible[columns.start].x).into()
    }

    /// Returns the service name to show above a column. If the columns are grouped by stack, the stack's prefix is
    /// removed to save space, except from the selected service.
    fn service_name(&self, column: usize) -> SafeText {
        let Column { services, x } = &self.visible[column];
        let name = format::service_name(services[0]);
        if !self.is_grouped_by_stack() {
            return SafeText::new(name);
        }
        let stack = self.visible[column].stack();
        let name = match services.len() {
            1 => format::strip_stack_prefix(stack.filter(|_| !self.is_selected(column)), name).to_owned(),
            count => format!("{} {}{count}", stack.unwrap_or("no stack"), symbol::TIMES),
        };

        let bounds = label_bounds(self.area);
        // The label may extend to either side of its column, and includes the column's own cell.
        let space_on_left = (x + 1).saturating_sub(bounds.start);
        let space_on_right = bounds.end.saturating_sub(*x);
        let max_name_width = space_on_left.max(space_on_right).saturating_sub(CORNER_WIDTH);
        SafeText::from(name).cut_middle(max_name_width.into())
    }

    /// Draws each service name, and a vertical line from the name down to its column. The lines end just above screen
    /// row `bottom`.
    fn draw_labels(&self, canvas: &mut Canvas<'_>, labels: &[Label], bottom: u16) {
        let [top_left_corner, top_right_corner, ..] = symbol::CORNERS;
        // The highest label is drawn on the first line of the area.
        let highest_level = labels.iter().map(|label| label.level).max().unwrap_or(0);
        for label in labels {
            let Name { column, x, width } = label.name;
            let (name_tone, stem_tone) =
                if self.is_selected(column) { (Tone::Strong, Tone::Accent) } else { (Tone::Plain, Tone::Line) };
            let name = styled(self.service_name(column), name_tone);
            let text = if label.is_left_of_stem {
                name + " ".into() + styled(top_right_corner, stem_tone)
            } else {
                styled(top_left_corner, stem_tone) + " ".into() + name
            };
            let label_y = self.area.y + highest_level - label.level;
            canvas.text((label.cells().start, label_y), width + CORNER_WIDTH, text);
            for y in label_y + 1..bottom {
                canvas.text((x, y), 1, styled(symbol::VERTICAL, stem_tone));
            }
        }
    }

    /// Draws the name of each stack above its columns, followed by a horizontal line that spans them. The name is bold
    /// if one of the stack's columns is in `granted_columns`.
    fn draw_stack_names(&self, canvas: &mut Canvas<'_>, y: u16, granted_columns: &BTreeSet<usize>) {
        let mut first_column = 0;
        for stack in self.visible.chunk_by(|a, b| a.stack() == b.stack()) {
            let columns = first_column..first_column + stack.len();
            first_column = columns.end;
            let has_grant = granted_columns.range(columns.clone()).next().is_some();

            let last_x = stack[stack.len() - 1].x;
            let width = self.stack_name_width(columns);
            let name = SafeText::new(stack[0].stack().unwrap_or("no stack")).cut(width);
            // The horizontal line starts one space after the name, and ends above the stack's last column.
            let rule_start = name.width() + 1;
            let rule_end = usize::from(last_x - stack[0].x) + 1;
            let rule = symbol::RULE.to_string().repeat(rule_end.saturating_sub(rule_start));
            let name = if has_grant { strong(name) } else { dim(name) };
            let rule = if rule.is_empty() { Text::default() } else { line(format!(" {rule}")) };
            canvas.text((stack[0].x, y), to_u16(width), name + rule);
        }
    }

    /// Draws on each side how many services are scrolled out of view there.
    fn draw_hidden_counts(&self, canvas: &mut Canvas<'_>, y: u16) {
        if self.hidden_left > 0
            && let Some(first_column) = self.visible.first()
        {
            let width = first_column.x.saturating_sub(self.area.x + COLUMN_GAP);
            let text = dim(format!("{} {} more", symbol::LEFT, format::number(self.hidden_left)));
            canvas.text_right_aligned((self.area.x, y), width, text);
        }
        if self.hidden_right > 0 {
            let text = dim(format!("{} more {}", format::number(self.hidden_right), symbol::RIGHT));
            canvas.text_right_aligned((self.area.x, y), self.area.width.saturating_sub(MARGIN), text);
        }
    }
}

/// Returns how many lines the service names may use when the columns are grouped by stack.
fn name_lines_when_grouped(area: Rect) -> u16 {
    const MIN_HEIGHT_FOR_TWO_LINES: u16 = 10;
    const MIN_HEIGHT_FOR_MANY_LINES: u16 = 18;

    match area.height {
        ..MIN_HEIGHT_FOR_TWO_LINES => 1,
        MIN_HEIGHT_FOR_TWO_LINES..MIN_HEIGHT_FOR_MANY_LINES => 2,
        _ => (area.height / 3).min(MAX_NAME_LINES),
    }
}

/// Returns the range of x coordinates within which the service names above the matrix must stay.
fn label_bounds(area: Rect) -> Range<u16> {
    area.x + MARGIN..area.right().saturating_sub(MARGIN)
}
