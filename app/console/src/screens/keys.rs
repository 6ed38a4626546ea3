//! Draws the keys, certificates, join tokens and key changes of the cluster.

use ratatui::layout::Rect;

use super::Canvas;
use super::parts::layout::{Height, columns, stack};
use super::parts::list::{self, height};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::widgets::{Text, dim};

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let wanted = |id| height(model, id);
    let focused = |id, least| if list::is_focused(model, id) { least + 4 } else { least };
    let tree = wanted(ListId::Keys) - 1;
    let certificates = ListId::Certificates;
    let tokens = ListId::Tokens;
    let changes = ListId::KeyChanges;
    let [tree, middle, below] = if area.width >= WIDE {
        stack(
            area,
            [
                Height::new(8, tree),
                Height::new(5, wanted(certificates).max(wanted(tokens))),
                Height::new(3, wanted(changes)),
            ],
        )
    } else {
        let [tree, certificates, tokens, changes] = stack(
            area,
            [
                Height::new(focused(ListId::Keys, 4), tree),
                Height::new(focused(certificates, 4), wanted(certificates)),
                Height::new(focused(tokens, 4).min(4), 4),
                Height::new(focused(changes, wanted(changes).min(3)), wanted(changes)),
            ],
        );
        list::draw(canvas, tokens, model, ListId::Tokens, "Join tokens", dim("enter shows one"));
        [tree, certificates, changes]
    };
    list::draw(canvas, tree, model, ListId::Keys, "", Text::default());
    list::draw(canvas, below, model, changes, "Key changes", Text::default());
    if area.width < WIDE {
        return list::draw(canvas, middle, model, certificates, "Certificates", Text::default());
    }
    let [left, right] = columns(middle, area.width * 3 / 5);
    list::draw(canvas, left, model, certificates, "Certificates", Text::default());
    list::draw(canvas, right, model, tokens, "Join tokens", dim("enter shows one"));
}
