//! Draws why services can read secrets, or cannot: for each task a chain from the grant to the program. A chain ends
//! where it breaks.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_view::why::{Link, Step, StepResult};
use wardroom_view::{copies, format};

use super::Canvas;
use super::logs;
use super::parts::layout::{Height, stack, subject};
use super::parts::list::{self, height};
use crate::model::{ListId, Model, ScreenId};
use crate::rows::details::Details;
use crate::rows::lists::services::why::{Chain, chains};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, below, dim, good, key, plain, strong, to_u16};

/// The lines that a long list leaves to the selected chain.
const EXPLANATION: u16 = 12;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let found = chains(model);
    let (Some(first), Some(list)) = (found.first(), model.list(ListId::Why)) else {
        return canvas.lines(area, [dim("there are no grants to show: press esc, then a, to grant a secret")]);
    };
    let one_secret = found.iter().all(|chain| chain.secret == first.secret);
    let one_service = found.iter().all(|chain| chain.service == first.service);
    let title = match (one_service, one_secret) {
        (true, true) => format!("{} reads {}", first.service, first.secret),
        (true, false) => format!("{} and its secrets", first.service),
        (false, _) => format!("services that read {}", first.secret),
    };
    let area = subject(canvas, area, "Why", &title, Text::default());
    let area = copies_to_erase(canvas, area, model);
    let rows = height(model, ListId::Why).min((area.height / 2).max(area.height.saturating_sub(EXPLANATION))).max(5);
    let [above, mut rest] = stack(area, [Height::new(5, rows), Height::new(5, area.height.saturating_sub(rows + 1))]);
    let broken = found.iter().filter(|chain| chain.problem().is_some()).count();
    let note = match broken {
        0 if found.iter().any(|chain| chain.links.iter().any(|link| chain.is_unverified(link))) => {
            accent(symbol::UNVERIFIED) + plain(" every task has it, according to Docker")
        }
        0 => good(symbol::GOOD) + plain(" every task has it"),
        _ => bad(format!("{} {broken} of {} incomplete", symbol::BAD, found.len())),
    };
    list::draw(canvas, above, model, ListId::Why, "From the grant to the program", note);
    let selected = list.selected.as_ref().and_then(|key| found.iter().find(|chain| chain.key == *key));
    let others = found.iter().filter(|chain| chain.problem().is_some() && Some(&chain.key) != list.selected.as_ref());
    for chain in selected.into_iter().chain(others) {
        if rest.height < 3 {
            break;
        }
        rest = explain(canvas, rest, chain, Some(&chain.key) == list.selected.as_ref());
    }
    logs::last_lines(canvas, Rect { height: logs::last_lines_height(model).min(rest.height), ..rest }, model);
}

/// Complete chains say nothing about the copies that earlier tasks have left. Returns the area below.
fn copies_to_erase(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let ScreenId::Why { pairs, .. } = model.screen() else { return area };
    let secrets: BTreeSet<&str> = pairs.iter().map(|pair| pair.secret_id.as_str()).collect();
    let left: Vec<_> = secrets.into_iter().flat_map(|id| model.states.pending_erasures(&model.cluster, id)).collect();
    if left.is_empty() {
        return area;
    }
    let text = format!("{} {} still to be erased", symbol::BAD, format::count(left.len(), "old file"));
    canvas.lines(area, [bad(text) + dim(format!(": {}", copies::list(&copies::places(&model.cluster, left))))]);
    below(area, 2)
}

/// Explains the first step that does not hold, and what to do. The key for that works on the selected chain. Returns
/// the area below.
fn explain(canvas: &mut Canvas<'_>, area: Rect, chain: &Chain<'_>, is_selected: bool) -> Rect {
    let Some(link) = chain.problem() else {
        let inner = canvas.section(area, format!("{}: complete", chain.name), Text::default(), false);
        return below(complete_steps(canvas, inner, chain), 1);
    };
    let title = match link.holds {
        StepResult::NotYet => format!("{} is waiting at the {} step", chain.name, link.step.name()),
        _ if link.uses_old() => format!("{} still uses an old value", chain.name),
        _ if link.step == Step::Read => format!("{}: its program has exited", chain.name),
        _ => format!("{} fails at the {} step", chain.name, link.step.name()),
    };
    let inner = canvas.section(area, title, Text::default(), false);
    let mut rest = canvas.paragraph(inner, chain.text(link), Tone::Plain);
    if !link.next.is_empty() && link.next != link.command {
        let label = strong("Fix") + " ".into();
        let end = canvas.text((rest.x + 1, rest.y), rest.width.saturating_sub(2), label);
        let right = Rect { x: end, width: rest.right().saturating_sub(end), ..rest };
        let Rect { y, height, .. } = canvas.paragraph(right, &link.next, Tone::Dim);
        rest = Rect { y, height, ..rest };
    }
    if let Some(command) = chain.fix().filter(|_| is_selected) {
        canvas.lines(rest, [key("f") + dim("  $ ") + plain(command)]);
        rest = below(rest, 1);
    }
    below(rest, 1)
}

/// Draws a line for each step of a chain without a problem. Returns the area below.
fn complete_steps(canvas: &mut Canvas<'_>, area: Rect, chain: &Chain<'_>) -> Rect {
    let step = |link: &Link| {
        let mark = match link.holds {
            _ if chain.is_unverified(link) => accent(symbol::UNVERIFIED),
            StepResult::Open => dim(symbol::NOTHING),
            _ => good(symbol::GOOD),
        };
        let text = chain.text(link);
        let text = match text.split_once(", ") {
            // The second path, on the host, consists of ids. The details have it.
            Some((in_task, _)) if link.step == Step::File => in_task,
            _ => &text,
        };
        (link.step.name(), mark + dim(format!(" {text}")))
    };
    let lines =
        Details::new("", chain.links.iter().copied().map(step).collect()).lines(area.width.saturating_sub(2).into());
    let used = to_u16(lines.len());
    canvas.lines(area, lines);
    below(area, used)
}
