//! Draws the table of a synced Docker Swarm's services.

use ratatui::layout::Rect;

use super::layout::Height;
use crate::rows::lists::services::swarm::columns;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, table, to_u16};

pub fn height(rows: &[Vec<Text>]) -> Height {
    Height::new(3, if rows.is_empty() { 0 } else { to_u16(rows.len()).saturating_add(2) })
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, rows: &[Vec<Text>]) {
    let shown = rows.len().min(area.height.saturating_sub(2).into());
    let note = if shown < rows.len() { format!("{shown} of {}", rows.len()) } else { String::new() };
    let inner = canvas.section(area, "In the Docker Swarm, according to Docker", dim(note), false);
    if shown > 0 {
        table::draw(canvas, inner, &columns(), &rows[..shown]);
    }
}
