//! Draws the model: one file for each screen, and in `parts/` what they share. Drawing changes nothing. What only a
//! frame can know, such as scroll offsets and the places of rows, is returned as a [`Geometry`].

mod audit;
mod charts;
mod grants;
mod health;
mod keys;
mod leak;
mod lesson;
mod lock;
mod logs;
mod map;
mod nodes;
mod operation;
mod overlay;
mod parts;

mod preview;
mod raft;
mod rotation;
mod secret;
mod service;
mod tasks;
mod why;

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use wardroom_view::Capabilities;

use crate::model::geometry::Geometry;
use crate::model::size::{MIN_TERMINAL_SIZE, WIDEST, left_width};
use crate::model::{Link, Model, Overlay, ScreenId};
use crate::theme::{Theme, Tone, to_ascii};
use crate::widgets;
pub use parts::frame::{key_at, tab_at};
use parts::layout::columns;
use parts::{frame, list};

type Canvas<'a> = widgets::Canvas<'a, Geometry>;

/// What drawing returns, beside the cells in the buffer.
#[derive(Debug)]
pub struct Drawn {
    /// The position of the terminal's own cursor.
    pub cursor: Option<Position>,
    /// Has to be given to `update::store_geometry` before the next message.
    pub geometry: Geometry,
}

/// Draws the whole console.
pub fn draw(model: &Model, buffer: &mut Buffer, theme: Theme) -> Drawn {
    let mut canvas = Canvas::new(buffer, theme);
    canvas.capabilities = Capabilities::of(&model.cluster);
    all(&mut canvas, model);
    let drawn = Drawn { cursor: canvas.cursor, geometry: canvas.geometry };
    if theme.is_ascii {
        to_ascii(buffer);
    }
    drawn
}

fn all(canvas: &mut Canvas<'_>, model: &Model) {
    let area = canvas.area();
    if area.width < MIN_TERMINAL_SIZE.width || area.height < MIN_TERMINAL_SIZE.height {
        let text = format!(
            "wardroom: {}x{}, needs {}x{}",
            area.width, area.height, MIN_TERMINAL_SIZE.width, MIN_TERMINAL_SIZE.height
        );
        canvas.text((0, 0), area.width, text);
        return;
    }
    frame::header(canvas, model);
    let bottom = frame::footer(canvas, model);
    // Leave one line empty, if there is room.
    let top = if area.height < 16 { 2 } else { 3 };
    let body = Rect { y: top, height: bottom.saturating_sub(top), ..area };
    let [body, side] = lesson::split(model, body);
    lesson::draw(canvas, side, model);
    // What is old is drawn without colours. The header says how old it is.
    canvas.fade(model.old_since_ms().is_some() && model.overlay.is_none() && model.operation.is_none());
    self::body(canvas, body, model);
    canvas.fade(false);
    lesson::highlight(canvas, body, model);
    frame::line(canvas, bottom, model);
}

fn body(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    match (&model.lock, &model.overlay, &model.operation) {
        (Some(locked), None | Some(Overlay::Command(_) | Overlay::Filter(..)), _) => {
            canvas.unfaded(|canvas| lock::draw(canvas, area, model, locked));
        }
        (_, Some(Overlay::Page(page)), _) => overlay::page(canvas, area, page),
        (_, Some(Overlay::Shown(shown)), _) => overlay::shown(canvas, area, model, shown),
        (_, Some(Overlay::Menu(at)), _) => overlay::menu(canvas, area, model, *at),
        (_, Some(Overlay::Columns(columns)), _) => overlay::columns(canvas, area, model, columns),
        (_, _, Some(page)) => operation::draw(canvas, area, model, page),
        _ => screen(canvas, area, model),
    }
}

fn screen(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if let Link::Connecting(reason) = &model.link {
        let text = match reason {
            None => format!("connecting to {} ...", model.address),
            Some(reason) => format!("cannot open the cluster at {} yet: {reason}", model.address),
        };
        canvas.paragraph(area, text, Tone::Plain);
        return;
    }
    let (area, right) = split_off(area, model);
    match model.screen() {
        ScreenId::Cluster => map::draw(canvas, area, model),
        ScreenId::Raft => raft::draw(canvas, area, model),
        ScreenId::Keys => keys::draw(canvas, area, model),
        ScreenId::Checks => health::draw(canvas, area, model),
        ScreenId::Alerts => charts::alerts::draw(canvas, area, model),
        ScreenId::Backups => charts::backups::draw(canvas, area, model),
        ScreenId::Secrets => charts::secrets::draw(canvas, area, model),
        ScreenId::Environments => charts::variable::draw(canvas, area, model),
        ScreenId::Nodes => charts::node::draw(canvas, area, model),
        ScreenId::People => charts::people::draw(canvas, area, model),
        ScreenId::Services => service::draw_list(canvas, area, model),
        ScreenId::Leak { secret, version, .. } => leak::draw(canvas, area, model, secret, *version),
        ScreenId::Join => nodes::draw_join(canvas, area, model),
        ScreenId::Secret(id) => secret::draw(canvas, area, model, id),
        ScreenId::Rotation(id) => rotation::draw(canvas, area, model, id),
        ScreenId::Service(id) => service::draw(canvas, area, model, id),
        ScreenId::Grants => grants::draw(canvas, area, model),
        ScreenId::Why { .. } => why::draw(canvas, area, model),
        ScreenId::Node(id) => nodes::draw_one(canvas, area, model, id),
        ScreenId::Audit(_) => audit::draw(canvas, area, model),
        ScreenId::Tasks => tasks::draw(canvas, area, model),
        ScreenId::Logs { .. } => logs::draw(canvas, area, model),
        _ => list::draw_alone(canvas, area, model),
    }
    if let Some(room) = right.or_else(|| preview::room_below(canvas, area, model)) {
        charts::draw_selected(canvas, room, model);
    }
}

/// Splits off the room for the selected row.
fn split_off(area: Rect, model: &Model) -> (Rect, Option<Rect>) {
    let screen = model.screen();
    let is_stacked = charts::takes_whole_width(screen) || preview::needs_whole_width(screen) || is_short(area, model);
    if area.width < WIDEST || is_stacked {
        return (area, None);
    }
    let [left, right] = columns(area, left_width(area.width));
    (left, Some(right))
}

/// Whether the lists leave half of the lines to the selected row. A filter does not count, so that typing one does not
/// change the layout.
fn is_short(area: Rect, model: &Model) -> bool {
    let screen = model.screen();
    // These draw more than their lists.
    if matches!(screen, ScreenId::Service(_) | ScreenId::Why { .. }) {
        return false;
    }
    let lists = screen.lists().iter().filter_map(|id| model.list(*id));
    let rows: usize = lists.map(|list| if list.prefixes.is_empty() { list.total } else { list.keys.len() }).sum();
    rows <= usize::from(area.height / 2)
}
