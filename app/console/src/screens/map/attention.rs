//! Draws the "Needs attention" section below the cluster map: the problems that the health checks have found, and below
//! them the most important checks that have passed.

use ratatui::layout::Rect;
use wardroom_view::attention::{Check, ClusterFinding, Severity};
use wardroom_view::copies::swarm;
use wardroom_view::{Capabilities, format, keys, secrets, time};

use crate::model::records::OlderRecords;
use crate::model::size::WIDE;
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::overview::{first_fix, severity_symbol};
use crate::screens::Canvas;
use crate::screens::parts::layout::{MARGIN, MARKER_WIDTH, TITLE_HEIGHT, content_width, width_from};
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, below, dim, good, key, plain, strong, styled, to_u16, warning, wrap};

/// How far from the left edge the figure after a passed check, such as `14 of 14`, is drawn, so that the figures line
/// up.
const FIGURES_X: u16 = 42;
/// The part of a line's width that is not available for the text of a finding: both margins, the severity symbol, and
/// one spare column.
const FINDING_PADDING: u16 = 2 * MARGIN + MARKER_WIDTH + 1;
/// The width that is reserved for the title "Needs attention" when deciding whether a long note fits beside it.
const TITLE_WIDTH: u16 = 20;

/// A finding that is visible, with its text broken into lines.
struct VisibleFinding {
    /// The index of the finding in the list.
    row: usize,
    lines: Vec<String>,
}

/// The height that the section needs to show the first findings in full.
pub fn height(model: &Model, area: Rect) -> u16 {
    let section_width = if area.width < WIDE { area.width } else { area.width / 2 };
    let text_width = usize::from(section_width.saturating_sub(FINDING_PADDING));
    let first_findings = model.problems.iter().take(area.height.into());
    let line_count: usize = first_findings.map(|finding| wrap(&finding_text(finding), text_width).len()).sum();
    to_u16(line_count.max(1)).saturating_add(TITLE_HEIGHT)
}

pub fn has_finding_worse_than(model: &Model, severity: Severity) -> bool {
    model.problems.iter().any(|finding| finding.severity < severity)
}

fn finding_text(finding: &ClusterFinding) -> String {
    if finding.severity == Severity::Advice { format!("advice: {}", finding.what) } else { finding.text() }
}

/// Draws the findings, and below them the passed checks.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(list) = model.list(ListId::Attention) else { return };
    let has_focus = list::is_focused(model, ListId::Attention);
    let findings: Vec<&ClusterFinding> =
        list.keys.iter().filter_map(|key| model.problems.iter().find(|finding| finding.name == *key)).collect();

    let height = usize::from(area.height.saturating_sub(TITLE_HEIGHT));
    let text_width = usize::from(area.width.saturating_sub(FINDING_PADDING));
    let selected_row = list.position().unwrap_or(0);
    let viewport = canvas.geometry.viewport(ListId::Attention, list);
    let first_row = viewport.scroll_to(Some(selected_row), findings.len(), height);
    let expanded_row = has_focus.then_some(selected_row);
    let visible_findings = lay_out(&findings, first_row, expanded_row, text_width, height);

    let title =
        if has_finding_worse_than(model, Severity::Advice) { "Needs attention" } else { "Nothing needs attention" };
    let hidden_count = findings.len() - visible_findings.len();
    let inner = canvas.focusable_section(area, strong(title), title_note(model, hidden_count, area.width), has_focus);

    let mut row_of_line = Vec::new();
    for VisibleFinding { row, lines } in visible_findings {
        let finding = findings[row];
        let finding_area = below(inner, to_u16(row_of_line.len()));
        row_of_line.extend(std::iter::repeat_n(row, lines.len()));
        // Without a quorum, the whole screen is dimmed because its data may be stale. The finding that reports the lost
        // quorum is up to date, though, so it is drawn in full colour.
        if model.link == Link::Live && finding.check == Check::Quorum {
            canvas.without_dimming(|canvas| draw_finding(canvas, finding_area, finding, lines, Tone::Bad));
        } else {
            draw_finding(canvas, finding_area, finding, lines, Tone::Plain);
        }
    }

    let checks_area = below(inner, to_u16(row_of_line.len()));
    canvas.geometry.viewport(ListId::Attention, list).set_lines(inner, row_of_line);
    if has_focus {
        list::highlight_selected(canvas, inner, ListId::Attention, list);
    }
    draw_checks(canvas, checks_area, model);
}

/// Decides which findings, starting at `first_row`, fit into `height` lines, and wraps their texts.
///
/// The finding in `expanded_row` is shown in full, and each other finding gets one line. If lines are left over, the
/// other findings are shown in full too, starting at the top.
fn lay_out(
    findings: &[&ClusterFinding],
    first_row: usize,
    expanded_row: Option<usize>,
    width: usize,
    height: usize,
) -> Vec<VisibleFinding> {
    let mut visible = Vec::new();
    for (row, finding) in findings.iter().enumerate().skip(first_row).take(height) {
        let text = finding_text(finding);
        let mut lines = if expanded_row == Some(row) { wrap(&text, width) } else { vec![text] };
        lines.truncate(height);
        visible.push(VisibleFinding { row, lines });
    }

    // Make space for the expanded finding: first drop the findings below it, then those at the top. Each of them has
    // one line.
    let mut used_height: usize = visible.iter().map(|finding| finding.lines.len()).sum();
    while used_height > height {
        if visible.last().map(|finding| finding.row) == expanded_row {
            visible.remove(0);
        } else {
            visible.pop();
        }
        used_height -= 1;
    }

    for finding in &mut visible {
        let full_lines = wrap(&finding_text(findings[finding.row]), width);
        let needed_height = used_height + full_lines.len() - finding.lines.len();
        if needed_height <= height {
            used_height = needed_height;
            finding.lines = full_lines;
        }
    }
    visible
}

fn draw_finding(canvas: &mut Canvas<'_>, area: Rect, finding: &ClusterFinding, lines: Vec<String>, tone: Tone) {
    canvas.text((area.x + MARGIN, area.y), 1, severity_symbol(finding.severity));
    let text_x = area.x + MARGIN + MARKER_WIDTH;
    for (y, line) in (area.y..area.bottom()).zip(lines) {
        canvas.text((text_x, y), width_from(area, text_x), styled(line, tone));
    }
}

/// Returns the note for the section's heading: how many findings do not fit, and which keys the user can press to act
/// on the findings.
fn title_note(model: &Model, hidden_count: usize, width: u16) -> Text {
    if model.problems.is_empty() {
        return Text::default();
    }
    let more =
        if hidden_count == 0 { Text::default() } else { plain(format!("{} more  ", format::number(hidden_count))) };
    if list::is_focused(model, ListId::Attention) {
        return more + key("enter") + dim(" shows why");
    }

    let select_hint = key("tab") + dim(" selects");
    let is_focus_on_secrets = model.focused_list() == ListId::Memory;
    let can_fix = is_focus_on_secrets && !model.is_read_only() && first_fix(model).is_some();
    let long_note = more.clone() + key("f") + dim(" next step  ") + select_hint.clone();
    if can_fix && TITLE_WIDTH + to_u16(long_note.width()) <= width { long_note } else { more + select_hint }
}

/// A line that reports a passed or failed check, such as `certificates are valid`, with a supporting figure such as
/// `61 days`.
struct CheckLine {
    text: Text,
    figure: String,
}

fn draw_checks(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    for (y, CheckLine { text, figure }) in (area.y..area.bottom()).zip(check_lines(model)) {
        let text_end = canvas.text((area.x + MARGIN, y), content_width(area), text);
        // In a narrow area, the figure moves to the left. It is omitted if it would touch the text.
        let max_figure_x = area.right().saturating_sub(to_u16(figure.len()) + MARGIN);
        let figure_x = (area.x + FIGURES_X).min(max_figure_x);
        if figure_x > text_end {
            canvas.text((figure_x, y), area.right() - figure_x, dim(figure));
        }
    }
}

/// Returns the lines that sum up the state of the secret files, the certificates and the audit log. If the audit log's
/// hash chain is broken, that line comes first.
fn check_lines(model: &Model) -> Vec<CheckLine> {
    let mut lines = Vec::new();
    if let Some(files_line) = files_check(model) {
        lines.push(files_line);
    }

    let (certificate_count, expires_ms) = keys::certificate_count_and_first_expiry(&model.cluster);
    let has_certificate_problem = model.problems.iter().any(|problem| problem.check == Check::Certificate);
    if certificate_count > 0 && expires_ms > model.now_ms && !has_certificate_problem {
        let figure = time::long_remaining(model.now_ms, expires_ms);
        lines.push(CheckLine { text: passed("certificates are valid"), figure });
    }

    let older_broken_record =
        if let OlderRecords::Read(older) = &model.older_records { older.broken_record } else { None };
    if let Some(record) = older_broken_record.or(model.broken_record) {
        let text = bad(symbol::BAD) + plain(format!(" the audit log's hash chain is broken at record {record}"));
        lines.insert(0, CheckLine { text, figure: String::new() });
    } else if let Some(count) = verified_record_count(model) {
        lines.push(CheckLine { text: passed("audit log is intact"), figure: format::count(count, "record") });
    }
    lines
}

/// Says how many files are on unreachable workers, or else how many are verified. `None` if there are no files.
fn files_check(model: &Model) -> Option<CheckLine> {
    let total = model.states.total_files.held();
    let unreachable_count = model.states.total_files.unknown;
    if unreachable_count > 0 {
        return Some(CheckLine {
            text: warning(symbol::UNKNOWN) + plain(" files are on unreachable workers"),
            figure: format!("{} of {}", format::number(unreachable_count), format::number(total)),
        });
    }
    if total == 0 {
        return None;
    }

    let verified_count = model.states.total_files.verified;
    let verified_label = secrets::verified_label(&model.cluster);
    let text = if verified_count == total {
        // Copies in a Docker Swarm are in memory too, but are not counted here, so the sentence must not include them.
        let has_swarm = model.cluster.unconfirmed_copies.values().any(|copy| swarm::copy_of(copy).is_some());
        passed(&format!("every file {} is {verified_label}", if has_swarm { "on a worker" } else { "in memory" }))
    } else {
        warning(symbol::WAITING) + plain(format!(" files in memory are {verified_label}"))
    };
    Some(CheckLine { text, figure: format!("{} of {}", format::number(verified_count), format::number(total)) })
}

fn passed(text: &str) -> Text {
    good(symbol::GOOD) + plain(format!(" {text}"))
}

/// The number of audit records that the cluster retains. `None` until the console has checked their whole hash chain.
fn verified_record_count(model: &Model) -> Option<u64> {
    // A Docker Swarm has no complete hash chain, because changes by Docker's own client are not part of it.
    if !Capabilities::of(&model.cluster).chains_audit_records || !model.has_all_records() {
        return None;
    }
    let newest_sequence = *model.cluster.audit.keys().next_back()?;
    Some(match model.cluster.cluster.as_ref()?.audit_kept {
        // 0 means that the retention limit is unknown, so count every record ever written.
        0 => newest_sequence,
        retention_limit => newest_sequence.min(retention_limit.into()),
    })
}
