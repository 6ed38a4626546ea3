//! Lays out the services across the matrix, and draws their names. A few services all have a name above their column.
//! Many get two cells each below the name of their stack, and only those of the selected row are named.

use std::collections::BTreeSet;
use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::Service;
use wardroom_view::format;

use super::labels::{self, CORNER, Label, Name};
use crate::model::{List, ListId, Model};
use crate::rows::lists::services::stacks;
use crate::screens::Canvas;
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, dim, line, strong, styled, to_u16};

/// The cells from one service to the next. A wider pitch needs fewer lines for the names.
const NAMED_PITCHES: [u16; 4] = [4, 6, 8, 12];
const STACKED_PITCH: usize = 2;
/// The cells on the right for the services that are scrolled out of view.
const GUTTER: u16 = 12;

pub struct Column<'a> {
    pub service: &'a Service,
    pub x: u16,
}

pub struct Columns<'a> {
    /// The services in view.
    pub shown: Vec<Column<'a>>,
    /// The numbers of services that are out of view on the left and on the right.
    hidden: [usize; 2],
    selected: Option<usize>,
    /// The lines for the names.
    levels: u16,
    /// Empty if the stacks are the headings.
    all_labels: Vec<Label>,
    area: Rect,
}

impl<'a> Columns<'a> {
    /// `left` is where the first column begins. Scrolls to the selected service.
    pub fn new(canvas: &mut Canvas<'_>, area: Rect, left: u16, model: &'a Model, list: &List) -> Self {
        let services: Vec<&Service> = list.keys.iter().filter_map(|id| model.cluster.services.get(id)).collect();
        let selected = services.iter().position(|service| list.selected.as_ref() == Some(&service.id));
        canvas.geometry.viewport(ListId::Matrix, list).set_lines(Rect::default(), 0..services.len());
        let named = NAMED_PITCHES.into_iter().find_map(|pitch| Self::named(area, left, pitch, &services, selected));
        named.unwrap_or_else(|| Self::stacked(canvas, area, left, list, &services, selected))
    }

    fn named(area: Rect, left: u16, pitch: u16, services: &[&'a Service], selected: Option<usize>) -> Option<Self> {
        if to_u16(services.len()).saturating_mul(pitch) > area.right().saturating_sub(left) {
            return None;
        }
        let shown: Vec<_> = (0..).zip(services).map(|(at, service)| Column { service, x: left + at * pitch }).collect();
        let names = shown.iter().enumerate().map(|(column, Column { service, x })| Name {
            column,
            x: *x,
            width: to_u16(SafeText::new(format::service_name(service)).width()),
        });
        let all_labels = labels::place_all(names.collect(), &room(area), (area.height / 3).clamp(1, 8))?;
        if all_labels.iter().any(|label| label.is_left_of_stem) {
            return None;
        }
        let levels = all_labels.iter().map(|label| label.level + 1).max().unwrap_or(1);
        Some(Self { shown, hidden: [0, 0], selected, levels, all_labels, area })
    }

    fn stacked(
        canvas: &mut Canvas<'_>,
        area: Rect,
        left: u16,
        list: &List,
        services: &[&'a Service],
        selected: Option<usize>,
    ) -> Self {
        let mut offsets = Vec::new();
        let mut width = 0;
        let mut selected_stack = 0..0;
        for stack in services.chunk_by(|a, b| stacks::of_service(a) == stacks::of_service(b)) {
            let cells = width..width + stack.len() * STACKED_PITCH;
            if selected.is_some_and(|at| at >= offsets.len()) {
                selected_stack = cells.clone();
            }
            width = cells.end + 1;
            offsets.extend(cells.step_by(STACKED_PITCH));
        }
        let mut room = usize::from(area.right().saturating_sub(left));
        if width > room {
            room = room.saturating_sub(GUTTER.into()).max(1);
        }
        // The whole stack of the selected service comes into view, if it fits.
        let viewport = canvas.geometry.viewport(ListId::Matrix, list);
        if selected_stack.len() <= room {
            viewport.scroll_to(Some(selected_stack.end.saturating_sub(1)), width, room);
            viewport.scroll_to(Some(selected_stack.start), width, room);
        }
        let start = viewport.scroll_to(selected.map(|at| offsets[at]), width, room);
        let [first, end] = [start, start + room].map(|cell| offsets.partition_point(|offset| *offset < cell));
        viewport.set_lines(Rect::default(), first..end);
        let shown = (first..end).map(|at| Column { service: services[at], x: left + to_u16(offsets[at] - start) });
        Self {
            shown: shown.collect(),
            hidden: [first, services.len() - end],
            selected: selected.map(|at| at - first),
            levels: if area.height < 10 { 1 } else { (area.height / 6).clamp(2, 4) },
            all_labels: Vec::new(),
            area,
        }
    }

    fn is_stacked(&self) -> bool {
        self.all_labels.len() < self.shown.len()
    }

    pub fn is_scrolled(&self) -> bool {
        self.hidden != [0, 0]
    }

    pub fn is_selected(&self, column: usize) -> bool {
        self.selected == Some(column)
    }

    /// The lines above the first row. They stay the same while the selection moves.
    pub fn height(&self) -> u16 {
        self.levels + u16::from(self.area.height >= 16 || (self.is_stacked() && self.area.height > 5))
    }

    /// Where the last column ends.
    pub fn cells_end(&self) -> u16 {
        match self.shown.last() {
            Some(last) if !self.is_scrolled() => last.x + 3,
            _ => self.area.right(),
        }
    }

    /// Where the last name ends.
    pub fn end(&self) -> u16 {
        if self.is_stacked() {
            return self.area.right();
        }
        self.all_labels.iter().map(|label| label.cells().end + 1).max().unwrap_or(self.area.right())
    }

    /// `granted` are the columns that have a grant in the selected row.
    pub fn draw(&self, canvas: &mut Canvas<'_>, granted: &BTreeSet<usize>) {
        if !self.is_stacked() {
            return self.draw_labels(canvas, &self.all_labels, self.area.y + self.height());
        }
        let wanted = self.selected.into_iter().chain(granted.iter().copied().filter(|at| !self.is_selected(*at)));
        let names =
            wanted.map(|column| Name { column, x: self.shown[column].x, width: to_u16(self.name(column).width()) });
        let y = self.area.y + self.levels;
        self.draw_labels(canvas, &labels::place_most(names, &room(self.area), self.levels), y);
        if self.height() > self.levels {
            self.draw_stacks(canvas, y, granted);
        }
    }

    /// Above the name of its stack, only the selected service repeats that.
    fn name(&self, column: usize) -> SafeText {
        let service = self.shown[column].service;
        if !self.is_stacked() {
            return SafeText::new(format::service_name(service));
        }
        let stack = if self.is_selected(column) { None } else { stacks::of_service(service) };
        let name = stacks::within(stack, format::service_name(service));
        let x = self.shown[column].x;
        let Range { start, end } = room(self.area);
        let widest = (x + 1).saturating_sub(start).max(end.saturating_sub(x));
        SafeText::new(name).tail(widest.saturating_sub(CORNER).into())
    }

    fn draw_labels(&self, canvas: &mut Canvas<'_>, labels: &[Label], bottom: u16) {
        // The highest name is on the first line.
        let highest = labels.iter().map(|label| label.level).max().unwrap_or(0);
        for label in labels {
            let Name { column, x, width } = label.name;
            let (name_tone, tone) =
                if self.is_selected(column) { (Tone::Strong, Tone::Accent) } else { (Tone::Plain, Tone::Line) };
            let name = styled(self.name(column), name_tone);
            let [to_right, to_left, ..] = symbol::CORNERS;
            let text = if label.is_left_of_stem {
                name + " ".into() + styled(to_left, tone)
            } else {
                styled(to_right, tone) + " ".into() + name
            };
            let top = self.area.y + highest - label.level;
            canvas.text((label.cells().start, top), width + CORNER, text);
            for y in top + 1..bottom {
                canvas.text((x, y), 1, styled(symbol::VERTICAL, tone));
            }
        }
    }

    fn draw_stacks(&self, canvas: &mut Canvas<'_>, y: u16, granted: &BTreeSet<usize>) {
        let mut first = 0;
        for stack in self.shown.chunk_by(|a, b| stacks::of_service(a.service) == stacks::of_service(b.service)) {
            let columns = first..first + stack.len();
            first = columns.end;
            let width = stack.len() * STACKED_PITCH;
            let name = SafeText::new(stacks::of_service(stack[0].service).unwrap_or("no stack")).cut(width);
            let rule = symbol::RULE.to_string().repeat(width.saturating_sub(name.width() + 2));
            let name = if granted.range(columns).next().is_some() { strong(name) } else { dim(name) };
            let rule = if rule.is_empty() { Text::default() } else { line(format!(" {rule}")) };
            canvas.text((stack[0].x, y), to_u16(width), name + rule);
        }
        let [before, after] = self.hidden;
        if before > 0 {
            let width = self.shown.first().map_or(0, |column| column.x.saturating_sub(self.area.x + 2));
            canvas.right((self.area.x, y), width, dim(format!("{} {} more", symbol::LEFT, format::number(before))));
        }
        if after > 0 {
            let more = dim(format!("{} more {}", format::number(after), symbol::RIGHT));
            canvas.right((self.area.x, y), self.area.width.saturating_sub(1), more);
        }
    }
}

fn room(area: Rect) -> Range<u16> {
    area.x + 1..area.right().saturating_sub(1)
}
