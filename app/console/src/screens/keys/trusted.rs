//! Draws the certificates and the join tokens as one tree, each with a bar for the time until it expires. The bars
//! share a logarithmic scale, so that differences of days are as visible as differences of decades.

use ratatui::layout::Rect;
use wardroom_view::{Capabilities, time};

use crate::model::geometry::NO_ROW;
use crate::model::key_cache::CertificateKind;
use crate::model::{ListId, Model};
use crate::rows::lists::access::keys::{certificates, tokens};
use crate::screens::Canvas;
use crate::screens::charts::axis;
use crate::screens::parts::layout::{MARGIN, TITLE_HEIGHT, line_at, width_from};
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, below, dim, line, plain, strong, styled, to_u16};

const HOUR_MS: i64 = time::DAY_MS / 24;
/// The longest remaining time that the bars can show. It is the lifetime of a root certificate.
const LONGEST_MS: i64 = 20 * 365 * time::DAY_MS;
/// The labels of the axis that shows the time left until a certificate or token expires, each with its milliseconds.
const TICKS: &[(&str, i64)] = &[
    ("1 week", 7 * time::DAY_MS),
    ("1 month", 30 * time::DAY_MS),
    ("1 year", 365 * time::DAY_MS),
    ("20 years", LONGEST_MS),
];
const FEW_TICKS: &[(&str, i64)] = &[TICKS[1], TICKS[3]];
const MIN_WIDTH_FOR_ALL_TICKS: u16 = 52;

/// The space after a name, a remark or a bar.
const GAP: u16 = 1;
const MIN_NAME_WIDTH: u16 = 18;
const REMARK_WIDTH: u16 = 20;
/// The width of the remaining time, which is written after the bar.
const TIME_WIDTH: u16 = 9;
/// If less width than this is left for the bars, they are omitted, and only the remaining time is written.
const MIN_SCALE_WIDTH: u16 = 22;
/// If the section has at least this many lines, the time axis always gets a line of its own. Otherwise it may have to
/// share the line of the title.
const MIN_HEIGHT_FOR_AXIS_LINE: u16 = 8;

/// One certificate or join token, as a row in the tree "Who is trusted".
struct Branch {
    name: Text,
    remark: Text,
    /// When the certificate or token expires, or 0 if it never does.
    expires_ms: i64,
    needs_attention: bool,
}

/// The logarithmic scale of the bars that show how long each certificate or token remains valid.
#[derive(Clone, Copy)]
struct Scale {
    /// The column at which the bars begin.
    x: u16,
    /// The width of the longest possible bar, which means that a certificate is valid for another [`LONGEST_MS`].
    width: u16,
}

impl Scale {
    /// Places the scale in the space to the right of the names and remarks. Returns `None` if that space is too narrow,
    /// or if the cluster does not report expiry dates.
    fn fit(area: Rect, model: &Model) -> Option<Self> {
        let x = area.x + MARGIN + name_column_width(area) + REMARK_WIDTH + GAP;
        let width = width_from(area, x).saturating_sub(TIME_WIDTH);
        if width < MIN_SCALE_WIDTH || !Capabilities::of(&model.cluster).reports_certificate_expiry {
            return None;
        }
        Some(Self { x, width })
    }

    /// The width of the bar, on a logarithmic scale, for the time until a certificate or token expires. It is at least
    /// 1 unless that time has already passed.
    fn bar_width(self, remaining_ms: i64) -> u16 {
        if remaining_ms <= 0 {
            return 0;
        }
        let exact_width = log_of_days(remaining_ms) / log_of_days(LONGEST_MS) * f64::from(self.width);
        // Round to the nearest whole cell within the scale.
        let filled_cells = (1..=self.width).take_while(|cell| f64::from(*cell) <= exact_width + 0.5);
        filled_cells.last().unwrap_or(1)
    }

    /// Returns each label of the axis, such as `1 month`, with the x coordinate at which a bar for that duration ends.
    fn ticks(self) -> impl Iterator<Item = (&'static str, u16)> {
        let ticks = if self.width < MIN_WIDTH_FOR_ALL_TICKS { FEW_TICKS } else { TICKS };
        ticks.iter().map(move |(label, duration_ms)| (*label, self.x + self.bar_width(*duration_ms) - 1))
    }
}

/// Returns `ln(1 + days)` for a duration that is first rounded down to whole hours.
fn log_of_days(duration_ms: i64) -> f64 {
    let hours = u32::try_from(duration_ms / HOUR_MS).unwrap_or(u32::MAX);
    (f64::from(hours) / 24.0).ln_1p()
}

fn row_count(model: &Model) -> usize {
    let lists = [ListId::Certificates, ListId::Tokens].into_iter().filter_map(|id| model.list(id));
    lists.map(|list| list.keys.len()).sum()
}

/// The height of the whole tree, with its title and its axis.
pub fn height(model: &Model) -> u16 {
    to_u16(row_count(model)).saturating_add(TITLE_HEIGHT + axis::HEIGHT)
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let has_focus = matches!(model.focused_list(), ListId::Certificates | ListId::Tokens);
    let scale = Scale::fit(area, model);
    let has_axis_line = scale.is_some() && (area.height >= MIN_HEIGHT_FOR_AXIS_LINE || area.height >= height(model));
    let body = below(area, if has_axis_line { TITLE_HEIGHT + axis::HEIGHT } else { TITLE_HEIGHT });

    let mut title = strong("Who is trusted");
    if has_focus
        && let Some(list) = model.list(model.focused_list())
        && !list.filter.is_empty()
    {
        title = title + "  ".into() + list::settings_note(list, &[]);
    } else if row_count(model) > usize::from(body.height) {
        title = title + dim(format!("  {} total", row_count(model)));
    }
    let note = if !Capabilities::of(&model.cluster).reports_certificate_expiry {
        dim("Docker reports no expiry dates")
    } else if has_axis_line {
        dim("time until each expires")
    } else {
        Text::default()
    };
    canvas.focusable_section(area, title, note, has_focus);

    if let Some(scale) = scale
        && body.height > 0
    {
        // If the axis has no line of its own, this is the line of the title.
        draw_axis(canvas, body.y - axis::HEIGHT, scale);
    }
    draw_tree(canvas, body, model, scale);
}

/// The width of the names, including a space after them.
fn name_column_width(area: Rect) -> u16 {
    MIN_NAME_WIDTH.max(area.width / 5)
}

/// Draws the labels of the scale. `now` starts where the bars do, and each other label is centred on its time.
fn draw_axis(canvas: &mut Canvas<'_>, y: u16, scale: Scale) {
    let now_label = dim(" now ");
    canvas.text((scale.x - GAP, y), to_u16(now_label.width()), now_label);
    for (label, x) in scale.ticks() {
        let label = dim(format!(" {label} "));
        let width = to_u16(label.width());
        canvas.text((x - width / 2, y), width, label);
    }
}

/// Draws the certificates, followed by the join tokens. They are two lists, but scroll as one. The shared scroll
/// position is kept in the viewport of the certificates.
fn draw_tree(canvas: &mut Canvas<'_>, area: Rect, model: &Model, scale: Option<Scale>) {
    let (Some(certificates), Some(tokens)) = (model.list(ListId::Certificates), model.list(ListId::Tokens)) else {
        return;
    };
    let first_token_row = certificates.keys.len();
    let total = row_count(model);
    let selected_row = match model.focused_list() {
        ListId::Certificates => certificates.position(),
        ListId::Tokens => tokens.position().map(|index| first_token_row + index),
        _ => None,
    };

    let viewport = canvas.geometry.viewport(ListId::Certificates, certificates);
    let first_row = viewport.scroll_to(Some(selected_row.unwrap_or(0)), total, area.height.into());
    let visible_rows = first_row..total.min(first_row + usize::from(area.height));
    let certificate_of_line = visible_rows.clone().map(|row| if row < first_token_row { row } else { NO_ROW });
    viewport.set_lines(area, certificate_of_line);
    let token_of_line = visible_rows.clone().map(|row| row.checked_sub(first_token_row).unwrap_or(NO_ROW));
    canvas.geometry.viewport(ListId::Tokens, tokens).set_lines(area, token_of_line);

    for (y, row) in (area.y..).zip(visible_rows) {
        let tree_prefix = if row + 1 == total { symbol::LAST_BRANCH } else { symbol::BRANCH };
        let branch = if row < first_token_row {
            certificate_branch(model, &certificates.keys[row], tree_prefix)
        } else {
            token_branch(model, &tokens.keys[row - first_token_row], tree_prefix)
        };
        if let Some(branch) = branch {
            draw_branch(canvas, line_at(area, y), model, branch, scale);
        }
        if selected_row == Some(row) {
            canvas.select(line_at(area, y));
        }
    }
}

/// Builds the row of the "Who is trusted" tree for the certificate with this row key. `tree_prefix` is the piece of
/// tree line in front of its name, which the root does not get.
fn certificate_branch(model: &Model, key: &str, tree_prefix: &str) -> Option<Branch> {
    let certificate = certificates::find_certificate(model, key)?;
    let name = if certificate.kind == CertificateKind::Root {
        styled(symbol::KEY, Tone::ThirdSeries) + strong(format!(" {}", certificate.name))
    } else {
        line(tree_prefix) + plain(&certificate.name)
    };
    Some(Branch {
        name,
        remark: certificates::remark(certificate),
        expires_ms: certificate.expires_ms,
        needs_attention: certificate.problem.is_some(),
    })
}

fn token_branch(model: &Model, key: &str, tree_prefix: &str) -> Option<Branch> {
    let token = tokens::find_token(&model.cluster, key)?;
    Some(Branch {
        name: line(tree_prefix) + plain(format!("{key} token")),
        remark: tokens::remark(model, token),
        expires_ms: token.expires_at_ms,
        needs_attention: tokens::needs_rotation(model, token),
    })
}

/// Draws the row of one certificate or join token: its name, a remark, and the time until it expires. With a `scale`,
/// that time is also drawn as a bar.
fn draw_branch(canvas: &mut Canvas<'_>, area: Rect, model: &Model, branch: Branch, scale: Option<Scale>) {
    let name_width = name_column_width(area);
    canvas.text((area.x + MARGIN, area.y), name_width - GAP, branch.name);
    let x = area.x + MARGIN + name_width;
    if !Capabilities::of(&model.cluster).reports_certificate_expiry {
        canvas.text((x, area.y), width_from(area, x), branch.remark);
        return;
    }

    let (time_tone, bar_tone) =
        if branch.needs_attention { (Tone::Warning, Tone::Warning) } else { (Tone::Plain, Tone::Good) };
    let remaining_time = match branch.expires_ms {
        0 => dim("no expiry"),
        expires_ms => styled(time::long_remaining(model.now_ms, expires_ms), time_tone),
    };
    let Some(scale) = scale else {
        let text = remaining_time.padded(TIME_WIDTH.into()) + " ".into() + branch.remark;
        canvas.text((x, area.y), width_from(area, x), text);
        return;
    };

    canvas.text((x, area.y), REMARK_WIDTH, branch.remark);
    let text = match scale.bar_width(branch.expires_ms.saturating_sub(model.now_ms)) {
        0 => remaining_time,
        width => styled(symbol::FULL.to_string().repeat(width.into()), bar_tone) + " ".into() + remaining_time,
    };
    let text_end = canvas.text((scale.x, area.y), scale.width + GAP + TIME_WIDTH, text);
    // In the empty part of the row, draw a grid dot below each label of the axis.
    for (_, tick_x) in scale.ticks() {
        if tick_x > text_end {
            canvas.text((tick_x, area.y), 1, line(symbol::NOTHING));
        }
    }
}
