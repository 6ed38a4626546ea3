//! Draws the table of the services in a Docker Swarm into which wardroom syncs secrets.

use ratatui::layout::Rect;

use super::layout::{Height, TABLE_HEADER_HEIGHT, table_height};
use crate::rows::lists::services::swarm::columns;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, table};

/// The height that the table of a Docker Swarm's services asks for. An empty table is not drawn.
pub fn height(rows: &[Vec<Text>]) -> Height {
    let preferred = if rows.is_empty() { 0 } else { table_height(rows.len()) };
    Height::between(table_height(1), preferred)
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, rows: &[Vec<Text>]) {
    let visible_count = rows.len().min(area.height.saturating_sub(TABLE_HEADER_HEIGHT).into());
    let note = if visible_count < rows.len() { format!("{visible_count} of {}", rows.len()) } else { String::new() };
    let inner = canvas.section(area, "In the Docker Swarm, according to Docker", dim(note));
    if visible_count > 0 {
        table::draw(canvas, inner, &columns(), &rows[..visible_count]);
    }
}
