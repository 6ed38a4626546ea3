//! Draws what needs attention, and below it the most important checks that have passed.

use ratatui::layout::Rect;
use wardroom_view::attention::{Attention, Check, Severity};
use wardroom_view::copies::swarm;
use wardroom_view::{Capabilities, format, keys, secrets, time};

use crate::model::records::OlderRecords;
use crate::model::size::WIDE;
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::overview::{first_fix, mark};
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, below, dim, good, key, plain, styled, to_u16, warning, wrap};

/// The column of the figures of the passed checks.
const FIGURES_X: u16 = 42;

/// The height that shows the first findings in full.
pub fn height(model: &Model, area: Rect) -> u16 {
    let width = if area.width < WIDE { area.width } else { area.width / 2 };
    let lines = |finding: &Attention| wrap(&text(finding), width.saturating_sub(5).into()).len();
    let findings: usize = model.problems.iter().take(area.height.into()).map(lines).sum();
    to_u16(findings.max(1) + 1)
}

fn text(finding: &Attention) -> String {
    if finding.severity == Severity::Advice { format!("advice: {}", finding.what) } else { finding.text() }
}

/// Draws the findings, and below them the passed checks.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(list) = model.list(ListId::Attention) else { return };
    let focused = list::is_focused(model, ListId::Attention);
    let findings: Vec<&Attention> =
        list.keys.iter().filter_map(|key| model.problems.iter().find(|item| item.name == *key)).collect();
    let room = usize::from(area.height.saturating_sub(1));
    let width = usize::from(area.width.saturating_sub(5));
    let at = list.position().unwrap_or(0);
    let first = canvas.geometry.viewport(ListId::Attention, list).scroll_to(Some(at), findings.len(), room);
    let shown = lay_out(&findings, first, if focused { Some(at) } else { None }, (width, room));

    let is_quiet = model.problems.iter().all(|item| item.severity == Severity::Advice);
    let title = if is_quiet { "Nothing needs attention" } else { "Needs attention" };
    let inner = canvas.section(area, title, note(model, findings.len() - shown.len(), area.width), focused);
    let mut rows = Vec::new();
    for (row, lines) in shown {
        let place = below(inner, to_u16(rows.len()));
        rows.extend(std::iter::repeat_n(row, lines.len()));
        // A lost quorum is why the other data is old.
        if model.link == Link::Live && findings[row].check == Check::Quorum {
            canvas.unfaded(|canvas| draw_finding(canvas, place, findings[row], lines, Tone::Bad));
        } else {
            draw_finding(canvas, place, findings[row], lines, Tone::Plain);
        }
    }
    let rest = below(inner, to_u16(rows.len()));
    canvas.geometry.viewport(ListId::Attention, list).set_lines(inner, rows);
    list::select(canvas, inner, ListId::Attention, list, focused);
    for (y, (text, figure)) in (rest.y..rest.bottom()).zip(checked(model)) {
        let end = canvas.text((rest.x + 1, y), rest.width - 2, text);
        let x = (rest.x + FIGURES_X).min(rest.right().saturating_sub(to_u16(figure.len()) + 1));
        if x > end {
            canvas.text((x, y), rest.right() - x, dim(figure));
        }
    }
}

/// The rows from `first` on that fit, each with its lines. The selected finding is complete. Each other one gets one
/// line, and spare lines complete the first of them.
fn lay_out(
    findings: &[&Attention],
    first: usize,
    selected: Option<usize>,
    (width, room): (usize, usize),
) -> Vec<(usize, Vec<String>)> {
    let mut shown: Vec<(usize, Vec<String>)> = Vec::new();
    for (row, finding) in findings.iter().enumerate().skip(first).take(room) {
        let mut lines = if selected == Some(row) { wrap(&text(finding), width) } else { vec![text(finding)] };
        lines.truncate(room);
        shown.push((row, lines));
    }
    let mut used: usize = shown.iter().map(|(_, lines)| lines.len()).sum();
    while used > room {
        let is_last_selected = shown.last().map(|(row, _)| *row) == selected;
        shown.remove(if is_last_selected { 0 } else { shown.len() - 1 });
        used -= 1;
    }
    for (row, lines) in &mut shown {
        let complete = wrap(&text(findings[*row]), width);
        let needed = used + complete.len() - lines.len();
        if needed <= room {
            (used, *lines) = (needed, complete);
        }
    }
    shown
}

fn draw_finding(canvas: &mut Canvas<'_>, area: Rect, finding: &Attention, lines: Vec<String>, tone: Tone) {
    canvas.text((area.x + 1, area.y), 1, mark(finding.severity));
    for (y, line) in (area.y..area.bottom()).zip(lines) {
        canvas.text((area.x + 3, y), area.width.saturating_sub(4), styled(line, tone));
    }
}

/// The number of findings without a line, and the keys.
fn note(model: &Model, hidden: usize, width: u16) -> Text {
    if model.problems.is_empty() {
        return Text::default();
    }
    let more = if hidden == 0 { Text::default() } else { plain(format!("{} more  ", format::number(hidden))) };
    if list::is_focused(model, ListId::Attention) {
        return more + key("enter") + dim(" shows why");
    }
    let select = key("tab") + dim(" selects");
    let can_fix = model.focused() == ListId::Memory && !model.read_only() && first_fix(model).is_some();
    let with_fix = more.clone() + key("f") + dim(" next step  ") + select.clone();
    if can_fix && to_u16(with_fix.width()) + 20 <= width { with_fix } else { more + select }
}

/// Lists the passed checks, each with its figure. A failed check is shown as failed.
fn checked(model: &Model) -> Vec<(Text, String)> {
    let passed = |text: &str| good(symbol::GOOD) + plain(format!(" {text}"));
    let mut facts = Vec::new();
    let verified = model.states.all.verified;
    let all = model.states.all.sum();
    let unreachable = model.states.unreachable(&model.cluster).sum();
    if unreachable > 0 {
        let text = " files are on unreachable workers";
        facts.push((
            warning(symbol::WAITING) + plain(text),
            format!("{} of {}", format::number(unreachable), format::number(all)),
        ));
    } else if all > 0 {
        let word = secrets::verified(&model.cluster);
        let has_swarm = model.cluster.unconfirmed_copies.values().any(|copy| swarm::copy_of(copy).is_some());
        let text = if verified == all {
            passed(&format!("every file {} is {word}", if has_swarm { "on a worker" } else { "in memory" }))
        } else {
            warning(symbol::WAITING) + plain(format!(" files in memory are {word}"))
        };
        facts.push((text, format!("{} of {}", format::number(verified), format::number(all))));
    }
    let (count, expires_ms) = keys::certificates(&model.cluster);
    if count > 0 && expires_ms > model.now_ms && model.problems.iter().all(|it| it.check != Check::Certificate) {
        facts.push((passed("certificates are valid"), time::long_left(model.now_ms, expires_ms)));
    }
    let broken_earlier = if let OlderRecords::Read(read) = &model.older_records { read.broken } else { None };
    if let Some(record) = broken_earlier.or(model.broken_record) {
        let text = bad(symbol::BAD) + plain(format!(" the audit log's hash chain is broken at record {record}"));
        facts.insert(0, (text, String::new()));
    } else if let Some(records) = checked_records(model) {
        facts.push((passed("audit log is intact"), format::count(records, "record")));
    }
    facts
}

/// The length of the chain that the cluster keeps, once the console has checked all of it.
fn checked_records(model: &Model) -> Option<u64> {
    // Changes by Docker's own client are in no chain.
    if !Capabilities::of(&model.cluster).chains_audit_records || !model.has_all_records() {
        return None;
    }
    let newest = *model.cluster.audit.keys().next_back()?;
    Some(match model.cluster.cluster.as_ref()?.audit_kept {
        0 => newest,
        kept => newest.min(kept.into()),
    })
}
