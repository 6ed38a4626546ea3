//! Draws the model. Each screen has its own file or directory, and `parts/` has what they share. Drawing never changes
//! the model. Layout information that is only known after drawing, such as scroll offsets and the positions of rows, is
//! returned as a [`Geometry`].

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
use crate::model::size::{MIN_TERMINAL_SIZE, WIDEST, lists_width};
use crate::model::{Link, Model, Overlay, ScreenId};
use crate::theme::{Theme, Tone, to_ascii};
use crate::widgets::{self, below, to_u16};
pub use parts::frame::{key_at, tab_at};
use parts::layout::{BLANK_LINE, TITLE_HEIGHT, blank_line_if, split_columns};
use parts::{frame, list};

type Canvas<'a> = widgets::Canvas<'a, Geometry>;

/// The lines of the header: the title and the tab bar.
const HEADER_HEIGHT: u16 = 2;
/// The minimum height of the terminal for a blank line below the header.
const MIN_HEIGHT_FOR_HEADER_GAP: u16 = 16;

/// The result of drawing one frame, apart from what was written into the screen buffer.
#[derive(Debug)]
pub struct DrawResult {
    /// The position of the terminal's own cursor.
    pub cursor: Option<Position>,
    /// Where things were drawn, and how far lists are scrolled. The caller must pass this to `update::store_geometry`
    /// before it handles the next message.
    pub geometry: Geometry,
}

/// Draws the whole console.
pub fn draw(model: &Model, buffer: &mut Buffer, theme: Theme) -> DrawResult {
    let mut canvas = Canvas::new(buffer, theme);
    canvas.capabilities = Capabilities::of(&model.cluster);
    draw_console(&mut canvas, model);
    let result = DrawResult { cursor: canvas.cursor, geometry: canvas.geometry };
    if theme.is_ascii {
        to_ascii(buffer);
    }
    result
}

fn draw_console(canvas: &mut Canvas<'_>, model: &Model) {
    let area = canvas.area();
    if area.width < MIN_TERMINAL_SIZE.width || area.height < MIN_TERMINAL_SIZE.height {
        let text = format!(
            "wardroom: {}x{}, needs {}x{}",
            area.width, area.height, MIN_TERMINAL_SIZE.width, MIN_TERMINAL_SIZE.height
        );
        canvas.text((0, 0), area.width, text);
        return;
    }

    frame::draw_header(canvas, model);
    let footer_y = frame::draw_footer(canvas, model);
    let body_y = HEADER_HEIGHT + blank_line_if(area.height >= MIN_HEIGHT_FOR_HEADER_GAP);
    let body = Rect { y: body_y, height: footer_y.saturating_sub(body_y), ..area };
    let [body, lesson_area] = lesson::split_area(model, body);
    lesson::draw(canvas, lesson_area, model);

    // Stale data is drawn without colours. The header says how old it is.
    let shows_stale_data = model.stale_since_ms().is_some() && model.overlay.is_none() && model.operation.is_none();
    canvas.set_faded(shows_stale_data);
    // The outcome of an audit record stays true, however old the data is.
    canvas.doubts_faded_states = model.stale_since_ms().is_some() && !matches!(model.screen(), ScreenId::Audit(_));
    draw_body(canvas, body, model);
    canvas.set_faded(false);

    lesson::highlight_goal_row(canvas, body, model);
    frame::draw_input_line(canvas, footer_y, model);
}

/// Draws what is between the header and the footer: the unlock screen, an overlay, an operation or the current screen.
fn draw_body(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    match &model.overlay {
        Some(Overlay::Page(page)) => {
            let area = cover_screen(canvas, area, model, page.lines.len());
            overlay::draw_text_page(canvas, area, page);
        }
        Some(Overlay::Reveal(reveal)) => overlay::draw_reveal(canvas, area, model, reveal),
        Some(Overlay::Menu(selected)) => {
            let area = cover_screen(canvas, area, model, overlay::menu_height(model));
            overlay::draw_menu(canvas, area, model, *selected);
        }
        Some(Overlay::Columns(columns)) => overlay::draw_column_picker(canvas, area, model, columns),
        // A command or a filter is typed on a line at the bottom, so the screen behind it is still drawn.
        None | Some(Overlay::Command(_) | Overlay::Filter(..)) => {
            if let Some(locked) = &model.lock {
                canvas.without_dimming(|canvas| lock::draw(canvas, area, model, locked));
            } else if let Some(page) = &model.operation {
                operation::draw(canvas, area, model, page);
            } else {
                draw_screen(canvas, area, model);
            }
        }
    }
}

/// Returns the area for an overlay with a title and this many lines. It covers the lower part of the screen, and what
/// fits of the screen stays in view above it, dimmed.
fn cover_screen(canvas: &mut Canvas<'_>, area: Rect, model: &Model, line_count: usize) -> Rect {
    const MIN_VISIBLE_HEIGHT: u16 = 4;

    let visible_height = area.height.saturating_sub(to_u16(line_count).saturating_add(TITLE_HEIGHT + BLANK_LINE));
    if visible_height < MIN_VISIBLE_HEIGHT || model.lock.is_some() {
        return area;
    }
    canvas.set_faded(true);
    draw_screen(canvas, area, model);
    canvas.set_faded(false);
    canvas.cursor = None;
    canvas.clear(below(area, visible_height));
    below(area, visible_height + BLANK_LINE)
}

/// Draws the current screen, and the preview of its selected row if there is space for one.
fn draw_screen(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if let Link::Connecting(reason) = &model.link {
        let text = match reason {
            None => format!("connecting to {} ...", model.address),
            Some(reason) => format!("cannot open the cluster at {} yet: {reason}", model.address),
        };
        canvas.paragraph(area, text, Tone::Plain);
        return;
    }

    let (area, side_area) = split_off_preview(area, model);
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
        ScreenId::Node(id) => nodes::draw(canvas, area, model, id),
        ScreenId::Audit(_) => audit::draw(canvas, area, model),
        ScreenId::Tasks => tasks::draw(canvas, area, model),
        ScreenId::Logs { .. } => logs::draw(canvas, area, model),
        _ => list::draw_alone(canvas, area, model),
    }

    if let Some(preview_area) = side_area {
        charts::draw_selected(canvas, preview_area, model);
    } else if let Some(preview_area) = preview::area_below_lists(canvas, area, model) {
        charts::draw_selected(canvas, preview_area, model);
    }
}

/// Splits off the right part of a wide screen for the preview of the selected row. Returns the area for the screen
/// itself, and the area for the preview, which is `None` if the preview does not go at the side.
fn split_off_preview(area: Rect, model: &Model) -> (Rect, Option<Rect>) {
    let screen = model.screen();
    // Short lists keep the whole width too, because their preview fits below them.
    let keeps_whole_width =
        charts::has_full_width_charts(screen) || preview::needs_whole_width(screen) || has_short_lists(area, model);
    if area.width < WIDEST || keeps_whole_width {
        return (area, None);
    }
    let [left, right] = split_columns(area, lists_width(area.width));
    (left, Some(right))
}

/// Whether the screen's lists fill at most half of the lines, so that the preview fits below them. Rows that a filter
/// hides are counted too, so that typing a filter does not change the layout.
fn has_short_lists(area: Rect, model: &Model) -> bool {
    let screen = model.screen();
    // This screen draws more than its lists, so the number of rows does not tell how many lines are free.
    if matches!(screen, ScreenId::Service(_)) {
        return false;
    }
    let lists = screen.lists().iter().filter_map(|id| model.list(*id));
    // A list that is grouped by prefix has far fewer rows than its `total`, because a closed group takes one row.
    let row_count: usize = lists.map(|list| if list.prefixes.is_empty() { list.total } else { list.keys.len() }).sum();
    row_count <= usize::from(area.height / 2)
}
