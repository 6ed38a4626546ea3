//! Draws the matrix: secrets down, and services across under headings that descend like stairs.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::{Secret, Service};
use wardroom_view::format;

use super::cell::{CellState, active_tasks};
use super::is_granted;
use crate::model::{List, ListId, Model};
use crate::rows::lists::services::grants::is_complete;
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, sign};
use crate::widgets::{SafeText, Text, accent, dim, extent, heading, names, plain, strong, toned};

/// The columns from one service to the next.
const PITCH: u16 = 4;
const SERVICE_NAME_MAX: u16 = 24;
/// The names of the secrets get at least these columns, which the count of services above them needs.
const SECRET_NAME_MIN: u16 = 16;

/// Where the services are. If there are more than lines for their names, another flight of stairs begins.
struct Stairs {
    steps: u16,
    name_width: u16,
}

impl Stairs {
    fn new(area: Rect, services: u16, name_width: u16) -> Self {
        let most = (area.height / 3).clamp(1, 12);
        // One more line is better than a second flight for one service.
        let flights = if services <= most + 1 { 1 } else { services.div_ceil(most) };
        Self { steps: services.div_ceil(flights).max(1), name_width }
    }

    /// A flight ends behind the name on its lowest step.
    fn flight_width(&self) -> u16 {
        (self.steps - 1) * PITCH + self.name_width + 4
    }

    /// The column of a service, counted from the first one.
    fn offset(&self, at: usize) -> u16 {
        let at = extent(at);
        at / self.steps * self.flight_width() + at % self.steps * PITCH
    }

    /// The number of services that fit.
    fn capacity(&self, width: u16) -> usize {
        let flights = width / self.flight_width();
        let rest = width % self.flight_width();
        let on_last_flight = (rest + PITCH).saturating_sub(self.name_width + 3) / PITCH;
        usize::from(flights * self.steps + on_last_flight.min(self.steps)).max(1)
    }
}

/// The part of the matrix that is shown.
pub struct Matrix<'a> {
    area: Rect,
    model: &'a Model,
    service_list: &'a List,
    secret_list: &'a List,
    stairs: Stairs,
    /// The lines above the first secret, and the columns before the first service.
    heading_height: u16,
    label_width: u16,
    first_service: usize,
    first_secret: usize,
    services: Vec<&'a Service>,
    secrets: Vec<&'a Secret>,
    /// For each service, its cells from the top.
    cells: Vec<Vec<CellState>>,
}

impl<'a> Matrix<'a> {
    /// Scrolls both axes to their selection.
    pub fn new(
        canvas: &mut Canvas<'_>,
        area: Rect,
        model: &'a Model,
        service_list: &'a List,
        secret_list: &'a List,
        is_roomy: bool,
    ) -> Self {
        let view = &model.cluster;
        let all_services = || service_list.keys.iter().filter_map(|id| view.services.get(id));
        let name_width = widest(all_services().map(format::service_name)).min(SERVICE_NAME_MAX).min(area.width / 3);
        let stairs = Stairs::new(area, extent(service_list.keys.len()), name_width);
        let heading_height = stairs.steps + u16::from(is_roomy);

        let rows = usize::from(area.height.saturating_sub(heading_height + 1));
        let viewport = canvas.geometry.viewport(ListId::MatrixSecrets, secret_list);
        let first_secret = viewport.scroll_to(secret_list.position(), secret_list.keys.len(), rows);
        let shown = secret_list.keys.iter().skip(first_secret).take(rows);
        let secrets: Vec<&Secret> = shown.filter_map(|id| view.secrets.get(id)).collect();
        let lines = Rect { y: area.y + heading_height, height: extent(secrets.len()), ..area };
        viewport.set_lines(lines, first_secret..first_secret + secrets.len());
        let secret_width = widest(secrets.iter().map(|secret| secret.name.as_str())).max(SECRET_NAME_MIN);
        let label_width = secret_width.min(area.width / 3) + 4;

        let capacity = stairs.capacity(area.width.saturating_sub(label_width));
        let viewport = canvas.geometry.viewport(ListId::Matrix, service_list);
        let first_service = viewport.scroll_to(service_list.position(), service_list.keys.len(), capacity);
        let services: Vec<&Service> = all_services().skip(first_service).take(capacity).collect();
        let column = |service: &&Service| {
            let tasks = active_tasks(view, &service.id);
            secrets.iter().map(|secret| CellState::of(model, service, &tasks, secret)).collect()
        };
        let cells = services.iter().map(column).collect();
        Self {
            area,
            model,
            service_list,
            secret_list,
            stairs,
            heading_height,
            label_width,
            first_service,
            first_secret,
            services,
            secrets,
            cells,
        }
    }

    pub fn width(&self) -> u16 {
        let last = self.stairs.offset(self.services.len().saturating_sub(1));
        self.label_width + last + self.stairs.name_width + 3
    }

    /// The last line says how many secrets are below.
    pub fn height(&self) -> u16 {
        (self.heading_height + extent(self.secrets.len()) + 1).min(self.area.height)
    }

    /// The states of the cells that are shown.
    pub fn legend(&self) -> Vec<CellState> {
        let mut states: BTreeSet<CellState> = self.cells.iter().flatten().copied().collect();
        states.remove(&CellState::NotGranted);
        states.into_iter().collect()
    }

    fn x(&self, service: usize) -> u16 {
        self.area.x + self.label_width + self.stairs.offset(service)
    }

    fn last_line(&self) -> (u16, u16) {
        (self.area.x + 1, (self.area.y + self.height()).saturating_sub(1))
    }

    pub fn draw(&self, canvas: &mut Canvas<'_>) {
        if self.secrets.is_empty() {
            return;
        }
        self.draw_services(canvas);
        for (at, name) in self.secret_names(canvas).into_iter().enumerate() {
            self.draw_row(canvas, at, name);
        }
        canvas.text(self.last_line(), self.area.width.saturating_sub(2), self.secrets_below());
    }

    /// For a screen without a panel: as much of the legend as fits on the last line.
    pub fn draw_short_legend(&self, canvas: &mut Canvas<'_>) {
        let room = usize::from(self.area.width).saturating_sub(self.secrets_below().width() + 3);
        let mut legend = Text::default();
        for item in self.legend().into_iter().map(|state| plain("  ") + state.short_legend()) {
            if legend.width() + item.width() <= room {
                legend = legend + item;
            }
        }
        canvas.right(self.last_line(), self.area.width.saturating_sub(2), legend);
    }

    fn draw_services(&self, canvas: &mut Canvas<'_>) {
        let top = self.area.y;
        let all = self.service_list.keys.len();
        if all == 0 {
            canvas.text((self.x(0), top), self.area.width.saturating_sub(self.label_width), dim("no services"));
        } else if self.services.len() < all {
            let last = self.first_service + self.services.len();
            let before = if self.first_service > 0 { sign::LEFT } else { " " };
            let after = if last < all { sign::RIGHT } else { "" };
            let range = dim(format!(" {}-{last} of {all} ", self.first_service + 1));
            canvas.text((self.area.x + 1, top), self.label_width - 2, accent(before) + range + accent(after));
        }
        for (at, service) in self.services.iter().enumerate() {
            let is_selected = self.service_list.selected.as_ref() == Some(&service.id);
            let (name_tone, tone) = if is_selected { (Tone::Strong, Tone::Accent) } else { (Tone::Plain, Tone::Line) };
            let step = top + extent(at) % self.stairs.steps;
            let name = SafeText::new(format::service_name(service)).cut_middle(self.stairs.name_width.into());
            let text = toned(sign::CORNERS[0], tone) + " ".into() + toned(name, name_tone);
            canvas.text((self.x(at), step), self.stairs.name_width + 2, text);
            for y in step + 1..top + self.heading_height {
                canvas.text((self.x(at), y), 1, toned(sign::VERTICAL, tone));
            }
        }
    }

    /// If a name does not fit, all lose what they have in common, which becomes their heading.
    fn secret_names(&self, canvas: &mut Canvas<'_>) -> Vec<SafeText> {
        let width = self.label_width - 4;
        let whole: Vec<&str> = self.secrets.iter().map(|secret| secret.name.as_str()).collect();
        if widest(whole.iter().copied()) <= width {
            return whole.into_iter().map(SafeText::new).collect();
        }
        let (common, rests) = names::without_common(&whole);
        let common = SafeText::new(&common).cut_middle(width.into());
        canvas.text((self.area.x + 1, self.area.y + self.heading_height - 1), width, heading(common));
        rests.iter().map(|rest| SafeText::new(rest).cut_middle(width.into())).collect()
    }

    fn draw_row(&self, canvas: &mut Canvas<'_>, row: usize, name: SafeText) {
        let secret = self.secrets[row];
        let y = self.area.y + self.heading_height + extent(row);
        let is_selected = self.secret_list.selected.as_ref() == Some(&secret.id);
        let name = if is_selected {
            strong(name)
        } else if is_granted(self.model, &secret.id) {
            plain(name)
        } else {
            dim(name)
        };
        canvas.text((self.area.x + 1, y), self.label_width - 3, name);
        if is_selected {
            let end = self.x(self.services.len().saturating_sub(1)) + 3;
            canvas.select(Rect::new(self.area.x, y, end - self.area.x, 1));
        }
        for (at, (service, column)) in self.services.iter().zip(&self.cells).enumerate() {
            let x = self.x(at);
            if is_selected && self.service_list.selected.as_ref() == Some(&service.id) {
                // The brackets show the cell where there are no tints.
                canvas.text((x - 1, y), 3, accent("[") + column[row].sign() + accent("]"));
                canvas.tint(Rect::new(x - 1, y, 3, 1), Tint::Accent);
            } else {
                canvas.text((x, y), 1, column[row].sign());
            }
        }
    }

    fn secrets_below(&self) -> Text {
        let list = self.secret_list;
        let is_complete = is_complete(self.model, list);
        let next = self.first_secret + self.secrets.len();
        let more = if is_complete { list.total } else { list.keys.len() }.saturating_sub(next);
        let count = format::number(more);
        dim(match list.keys.get(next) {
            _ if more == 0 => String::new(),
            None => format!("{count} more without a grant; / finds them"),
            Some(id) if is_complete && !is_granted(self.model, id) => {
                format!("{count} more, not granted to any service")
            }
            Some(_) => format!("{count} more"),
        })
    }
}

fn widest<'a>(names: impl Iterator<Item = &'a str>) -> u16 {
    extent(names.map(|name| SafeText::new(name).width()).max().unwrap_or(0))
}
