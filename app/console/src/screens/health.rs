//! Draws the findings, and what is due.

use ratatui::layout::Rect;

use super::Canvas;
use super::parts::list;
use crate::model::Model;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw_alone(canvas, area, model);
}
