//! Lays out where a new secret goes: encrypted to each manager, and to no worker.

use wardroom_view::{format, managers};

use crate::model::{Model, OperationPage};
use crate::operations::form::Input;
use crate::screens::parts::text::horizontal_rule;
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, accent, dim, line, plain, strong, warning};

const ARROW_LABEL: &str = "encrypted";
/// The width of a box's content, such as `v1 ••••••`.
const CONTENT_WIDTH: usize = 9;

/// Returns nothing unless the page is the form that creates a secret.
pub fn lines(model: &Model, page: &OperationPage, width: usize) -> Vec<Text> {
    let creates_secret = page.lines[0].iter().take(2).eq(["secret", "create"]);
    let Some(field) = page.page.form.fields.first().filter(|field| creates_secret && field.label == "Name") else {
        return Vec::new();
    };
    let name = match &field.input {
        Input::Line(input) if !input.text().trim().is_empty() => {
            strong(SafeText::new(input.text()).cut_middle(width / 2))
        }
        _ => dim("the value"),
    };
    let arrow = accent(format!(" {}{} ", symbol::RULE.to_string().repeat(ARROW_LABEL.len()), symbol::RIGHT));
    let indent = name.width() + arrow.width();
    let start = [dim(format!("{ARROW_LABEL}  ")), name + arrow, Text::default()];
    let start = start.map(|text| plain(" ".repeat(indent - text.width())) + text);

    let managers = managers::managers(&model.cluster);
    let stored = || accent(" v1 ") + dim(symbol::HIDDEN.repeat(6));
    let one_box_each = managers.iter().fold(start.clone(), |rows, manager| {
        let content = if manager.unreachable_reason.is_some() { warning(" later") } else { stored() };
        with_box(rows, &manager.node.hostname, content)
    });
    let fits = one_box_each[0].width() <= width;
    let reachable_count = managers.iter().filter(|manager| manager.unreachable_reason.is_none()).count();
    let rows = if fits { one_box_each } else { with_box(start, &format::count(reachable_count, "manager"), stored()) };
    let note = dim("No worker gets it until you grant it.");
    let note_indent = indent.min(width.saturating_sub(note.width()));
    rows.into_iter().chain([plain("").padded(note_indent) + note]).collect()
}

fn with_box([top, middle, bottom]: [Text; 3], title: &str, content: Text) -> [Text; 3] {
    let [top_left, top_right, bottom_right, bottom_left] = symbol::CORNERS;
    let title = plain(format!(" {title} "));
    let inner_width = title.width().max(CONTENT_WIDTH + 2);
    let rule = |width| horizontal_rule(width, Tone::Line);
    [
        top + line(top_left) + title.clone() + rule(inner_width - title.width()) + line(top_right),
        middle + line(symbol::VERTICAL) + content.padded(inner_width) + line(symbol::VERTICAL),
        bottom + line(bottom_left) + rule(inner_width) + line(bottom_right),
    ]
}
