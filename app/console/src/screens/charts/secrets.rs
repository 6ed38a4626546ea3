//! Draws the list of secrets, with a bracket around the rows that share a prefix.

use ratatui::layout::Rect;

use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::secret::{own_team, shared_prefix};
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::{Tone, sign};
use crate::widgets::{Text, below, dim, extent, strong, toned};

/// The lines of the title and the headings.
const HEAD: u16 = 2;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let note = match own_team(model) {
        Some(team) => strong("bold") + dim(format!(": team {} owns it", team.name)),
        None => Text::default(),
    };
    list::draw(canvas, area, model, ListId::Secrets, "", note);
    let Some(list) = model.list(ListId::Secrets) else { return };
    if model.cluster.secret_count() == 0 {
        let text = "A secret is stored encrypted on the managers. When you grant a secret to a service, the service \
            gets it as an in-memory file.";
        canvas.paragraph(below(area, HEAD), text, Tone::Dim);
    } else if list.sort.is_none() {
        brackets(canvas, below(area, HEAD), model, list);
    }
}

fn brackets(canvas: &mut Canvas<'_>, area: Rect, model: &Model, list: &List) {
    let prefix = |row: usize| shared_prefix(model, &model.cluster.secrets.get(list.keys.get(row)?)?.name);
    let Some(selected) = list.position() else { return };
    let [top, .., bottom] = sign::CORNERS;
    let height = usize::from(area.height);
    // The selected row is always shown, so all others are near it.
    for row in selected.saturating_sub(height)..selected + height {
        let Some(line) = canvas.geometry.viewport(ListId::Secrets, list).line_of(row) else { continue };
        let Some(own) = prefix(row) else { continue };
        let continues = row > 0 && prefix(row - 1) == Some(own);
        let glyph = match (continues, prefix(row + 1) == Some(own)) {
            (false, true) => top,
            (true, true) => sign::VERTICAL,
            (true, false) => bottom,
            (false, false) => continue,
        };
        // The mark of a row has the same place.
        if !list.marked.contains(&list.keys[row]) {
            canvas.text((area.x, area.y + extent(line)), 1, toned(glyph, Tone::FirstTask));
        }
    }
}
