//! Lays out where a new secret goes: encrypted to each manager, and to no worker.

use wardroom_view::{format, managers};

use crate::model::{Model, OperationPage};
use crate::operations::form::{Field, Input};
use crate::rows::lists::cluster::machines;
use crate::screens::parts::text::horizontal_rule;
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, accent, dim, line, plain, strong, warning};

const ARROW_LABEL: &str = "encrypted";
/// The widths of a box, including the gap after it. The smallest fits `v1 ••••••`.
const MIN_BOX_WIDTH: usize = 14;
const MAX_BOX_WIDTH: usize = 34;
const MIN_HEIGHT: usize = 5;
/// With this many lines, the drawing runs from top to bottom and includes the workers.
const MIN_TALL_HEIGHT: usize = 17;

/// The title and the content of a box.
type Machine = (String, Text);

/// Returns the field for the name, if the page is the form that creates a secret.
pub fn name_field(page: &OperationPage) -> Option<&Field> {
    let creates_secret = page.lines[0].iter().take(2).eq(["secret", "create"]);
    page.page.form.fields.first().filter(|field| creates_secret && field.label == "Name")
}

/// Returns nothing unless the page is the form that creates a secret, and the drawing fits.
pub fn lines(model: &Model, page: &OperationPage, width: usize, height: usize) -> Vec<Text> {
    let Some(field) = name_field(page).filter(|_| height >= MIN_HEIGHT && !page.is_refused()) else {
        return Vec::new();
    };
    let name = match &field.input {
        Input::Line(input) if !input.text().trim().is_empty() => {
            strong(SafeText::new(input.text()).cut_middle(width / 2))
        }
        _ => dim("the value"),
    };
    let stored = || accent("v1 ") + dim(symbol::HIDDEN.repeat(6));
    let managers = managers::managers(&model.cluster);
    let reachable_count = managers.iter().filter(|manager| manager.is_reachable()).count();
    let all_managers = (format::count(reachable_count, "manager"), stored());
    let managers = managers.iter().map(|manager| {
        (manager.node.hostname.clone(), if manager.is_reachable() { stored() } else { warning("later") })
    });
    let note = dim("No worker gets it until you grant it.");

    if height < MIN_TALL_HEIGHT {
        let arrow = accent(format!(" {}{} ", symbol::RULE.to_string().repeat(ARROW_LABEL.len() + 2), symbol::RIGHT));
        let indent = name.width() + arrow.width();
        let starts = [dim(format!("{ARROW_LABEL}   ")), name + arrow, Text::default()];
        let (boxes, _) = boxes(managers.collect(), all_managers, width.saturating_sub(indent));
        let rows =
            starts.into_iter().zip(boxes).map(|(start, row)| plain("").padded(indent - start.width()) + start + row);
        let note_indent = indent.min(width.saturating_sub(note.width()));
        return [Text::default()].into_iter().chain(rows).chain([plain("").padded(note_indent) + note]).collect();
    }

    let centred = |text: Text| plain("").padded((width / 2).saturating_sub(text.width().div_ceil(2))) + text;
    let stem = centred(accent(symbol::VERTICAL)) + dim(format!(" {ARROW_LABEL}"));
    let (manager_boxes, count) = boxes(managers.collect(), all_managers, width);
    let box_width = manager_boxes[0].width() / count;
    let [fork, tips] = fork(count, box_width).map(centred);
    // Each of the three vertical lines takes a share of the spare height.
    let stretch = ((height - MIN_TALL_HEIGHT) / 3).min(2);
    let gap = vec![centred(line(symbol::BROKEN_VERTICAL)); 1 + stretch];
    let mut rows = vec![Text::default(), centred(name)];
    rows.extend(vec![centred(accent(symbol::VERTICAL)); stretch]);
    rows.extend([stem, fork, tips].into_iter().chain(manager_boxes.map(centred)));
    rows.extend(gap.iter().cloned().chain([centred(note)]));
    let workers = machines::sorted_workers(model);
    if !workers.is_empty() {
        let all_workers = (format::count(workers.len(), "worker"), dim("no file"));
        let workers = workers.iter().map(|node| (node.hostname.clone(), dim("no file"))).collect();
        rows.extend(gap);
        rows.extend(boxes(workers, all_workers, width).0.map(centred));
    }
    rows
}

/// A line that splits in its middle, and below it an arrow into each of `count` boxes.
fn fork(count: usize, box_width: usize) -> [Text; 2] {
    let (last, tip) = ((count - 1) * box_width, |x: usize| x.is_multiple_of(box_width));
    let joints = (0..=last).map(|x| symbol::joint(x == last / 2, tip(x), x > 0, x < last));
    let tips = (0..=last).map(|x| if tip(x) { symbol::DOWN } else { " " });
    [accent(String::from_iter(joints)), accent(String::from_iter(tips))]
}

/// Puts a box for each machine side by side, or one for `all` of them if they do not fit. Also returns their number.
fn boxes(mut machines: Vec<Machine>, all: Machine, width: usize) -> ([Text; 3], usize) {
    let needed = |(title, _): &Machine| (plain(title).width() + "(  ) ".len()).max(MIN_BOX_WIDTH);
    // An even width has a middle column, once the gap is taken away.
    let share = |count: usize| (width / count).min(MAX_BOX_WIDTH) / 2 * 2;
    if machines.is_empty() || machines.iter().any(|machine| needed(machine) > share(machines.len())) {
        machines = vec![all];
    }
    let count = machines.len();
    let inner_width = share(count).max(needed(&machines[0])) - "() ".len();
    let [top_left, top_right, bottom_right, bottom_left] = symbol::CORNERS.map(line);
    let side = line(symbol::VERTICAL);
    let [mut top, mut middle, mut bottom] = [""; 3].map(plain);
    for (title, content) in machines {
        let title = plain(format!(" {title} "));
        let rule = horizontal_rule(inner_width - title.width(), Tone::Line);
        let content = plain("").padded((inner_width - content.width()) / 2) + content;
        top = top + top_left.clone() + title + rule + top_right.clone() + " ".into();
        middle = middle + side.clone() + content.padded(inner_width) + side.clone() + " ".into();
        bottom =
            bottom + bottom_left.clone() + horizontal_rule(inner_width, Tone::Line) + bottom_right.clone() + " ".into();
    }
    ([top, middle, bottom], count)
}
