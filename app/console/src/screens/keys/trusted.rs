//! Draws the certificates and the join tokens as one tree. Their bars share a logarithmic time scale, on which days and
//! decades can both be told apart.

use ratatui::layout::Rect;
use wardroom_view::{Capabilities, time};

use crate::model::geometry::NO_ROW;
use crate::model::key_cache::CertificateKind;
use crate::model::{ListId, Model};
use crate::rows::lists::access::keys::{certificates, tokens};
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, below, dim, line, plain, strong, styled, to_u16};

const HOUR: i64 = time::DAY / 24;
/// The time at the end of the scale: the lifetime of a root.
const LONGEST_MS: i64 = 20 * 365 * time::DAY;
const TICKS: &[(&str, i64)] =
    &[("1 week", 7 * time::DAY), ("1 month", 30 * time::DAY), ("1 year", 365 * time::DAY), ("20 years", LONGEST_MS)];
const FEW_TICKS: &[(&str, i64)] = &[TICKS[1], TICKS[3]];
const ALL_TICKS_FROM: u16 = 52;

const NAME_WIDTH: u16 = 18;
const REMARK_WIDTH: u16 = 20;
/// The room for the remaining time behind the longest bar.
const TIME_WIDTH: u16 = 9;
/// With a narrower scale, only the remaining time is written.
const SCALE_MIN: u16 = 22;
/// With fewer lines, the axis is drawn on the rule of the title.
const OWN_AXIS_FROM: u16 = 8;

/// A row of the tree.
struct Branch {
    name: Text,
    remark: Text,
    /// 0 for no expiry.
    expires_ms: i64,
    tone: Tone,
}

/// Where the bars begin, and the length of the longest one.
#[derive(Clone, Copy)]
struct Scale {
    x: u16,
    width: u16,
}

impl Scale {
    /// The length of the bar for this time. Only a time that has passed has none.
    fn cells(self, length_ms: i64) -> u16 {
        if length_ms <= 0 {
            return 0;
        }
        let share = logarithm(length_ms) / logarithm(LONGEST_MS);
        let filled = (1..=self.width).take_while(|cell| f64::from(*cell) <= share * f64::from(self.width) + 0.5);
        filled.last().unwrap_or(1)
    }

    /// Each label, and the column in which a bar of that time ends.
    fn ticks(self) -> impl Iterator<Item = (&'static str, u16)> {
        let ticks = if self.width < ALL_TICKS_FROM { FEW_TICKS } else { TICKS };
        ticks.iter().map(move |(label, length_ms)| (*label, self.x + self.cells(*length_ms) - 1))
    }
}

fn logarithm(length_ms: i64) -> f64 {
    let hours = u32::try_from(length_ms / HOUR).unwrap_or(u32::MAX);
    (f64::from(hours) / 24.0).ln_1p()
}

fn rows(model: &Model, id: ListId) -> &[String] {
    model.list(id).map_or(&[], |list| &list.keys)
}

fn row_count(model: &Model) -> usize {
    rows(model, ListId::Certificates).len() + rows(model, ListId::Tokens).len()
}

/// The height of the whole tree, with its title and axis.
pub fn height(model: &Model) -> u16 {
    to_u16(row_count(model)).saturating_add(2)
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let focused = model.focused();
    let is_focused = matches!(focused, ListId::Certificates | ListId::Tokens);
    let scale = scale(area, model);
    let has_own_axis = scale.is_some() && (area.height >= OWN_AXIS_FROM || area.height >= height(model));
    let body = below(area, 1 + u16::from(has_own_axis));
    let mut title = strong("Who is trusted");
    if let Some(list) = model.list(focused).filter(|list| is_focused && !list.filter.is_empty()) {
        title = title + "  ".into() + list::condition(list, &[]);
    } else if row_count(model) > usize::from(body.height) {
        title = title + dim(format!("  {} total", row_count(model)));
    }
    let note = if !Capabilities::of(&model.cluster).reports_certificate_expiry {
        dim("Docker reports no expiry dates")
    } else if has_own_axis {
        dim("time until each expires")
    } else {
        Text::default()
    };
    canvas.titled_section(area, title, note, is_focused);
    if let Some(scale) = scale.filter(|_| body.height > 0) {
        axis(canvas, body.y - 1, scale);
    }
    tree(canvas, body, model, scale);
}

fn name_width(area: Rect) -> u16 {
    NAME_WIDTH.max(area.width / 5)
}

fn scale(area: Rect, model: &Model) -> Option<Scale> {
    let before = 1 + name_width(area) + REMARK_WIDTH + 1;
    let width = area.width.saturating_sub(before + TIME_WIDTH + 1);
    if width < SCALE_MIN || !Capabilities::of(&model.cluster).reports_certificate_expiry {
        return None;
    }
    Some(Scale { x: area.x + before, width })
}

/// Centres each label on its time.
fn axis(canvas: &mut Canvas<'_>, y: u16, scale: Scale) {
    canvas.text((scale.x - 1, y), 5, dim(" now "));
    for (label, x) in scale.ticks() {
        let width = to_u16(label.len()) + 2;
        canvas.text((x - width / 2, y), width, dim(format!(" {label} ")));
    }
}

/// The two lists scroll as one. The viewport of the certificates keeps the offset.
fn tree(canvas: &mut Canvas<'_>, area: Rect, model: &Model, scale: Option<Scale>) {
    let (Some(certificates), Some(tokens)) = (model.list(ListId::Certificates), model.list(ListId::Tokens)) else {
        return;
    };
    let first_token = certificates.keys.len();
    let total = row_count(model);
    let selected = match model.focused() {
        ListId::Certificates => certificates.position(),
        ListId::Tokens => tokens.position().map(|at| first_token + at),
        _ => None,
    };
    let viewport = canvas.geometry.viewport(ListId::Certificates, certificates);
    let offset = viewport.scroll_to(selected.or(Some(0)), total, area.height.into());
    let shown = offset..total.min(offset + usize::from(area.height));
    viewport.set_lines(area, shown.clone().map(|at| if at < first_token { at } else { NO_ROW }));
    let token_lines = shown.clone().map(|at| at.checked_sub(first_token).unwrap_or(NO_ROW));
    canvas.geometry.viewport(ListId::Tokens, tokens).set_lines(area, token_lines);
    for (y, at) in (area.y..).zip(shown) {
        let stem = if at + 1 == total { symbol::LAST_BRANCH } else { symbol::BRANCH };
        let branch = match at.checked_sub(first_token) {
            None => of_certificate(model, &certificates.keys[at], stem),
            Some(at) => of_token(model, &tokens.keys[at], stem),
        };
        let row = Rect { y, height: 1, ..area };
        if let Some(branch) = branch {
            draw_branch(canvas, row, model, branch, scale);
        }
        if selected == Some(at) {
            canvas.select(row);
        }
    }
}

fn of_certificate(model: &Model, key: &str, stem: &str) -> Option<Branch> {
    let certificate = certificates::of_key(model, key)?;
    let name = if certificate.kind == CertificateKind::Root {
        styled(symbol::KEY, Tone::ThirdTask) + strong(format!(" {}", certificate.name))
    } else {
        line(stem) + plain(&certificate.name)
    };
    let tone = if certificate.problem.is_some() { Tone::Warning } else { Tone::Good };
    Some(Branch { name, remark: certificates::remark(certificate), expires_ms: certificate.expires_ms, tone })
}

fn of_token(model: &Model, key: &str, stem: &str) -> Option<Branch> {
    let facts = tokens::of_key(&model.cluster, key)?;
    Some(Branch {
        name: line(stem) + plain(format!("{key} token")),
        remark: tokens::remark(model, facts),
        expires_ms: facts.expires_at_ms,
        tone: if tokens::needs_rotation(model, facts) { Tone::Warning } else { Tone::Good },
    })
}

fn draw_branch(canvas: &mut Canvas<'_>, row: Rect, model: &Model, branch: Branch, scale: Option<Scale>) {
    let name_width = name_width(row);
    let x = row.x + 1 + name_width;
    let room = row.right().saturating_sub(x + 1);
    canvas.text((row.x + 1, row.y), name_width - 1, branch.name);
    if !Capabilities::of(&model.cluster).reports_certificate_expiry {
        canvas.text((x, row.y), room, branch.remark);
        return;
    }
    let left = match branch.expires_ms {
        0 => dim("no expiry"),
        at_ms if branch.tone == Tone::Good => plain(time::long_left(model.now_ms, at_ms)),
        at_ms => styled(time::long_left(model.now_ms, at_ms), branch.tone),
    };
    let Some(scale) = scale else {
        canvas.text((x, row.y), room, left.padded(TIME_WIDTH.into()) + " ".into() + branch.remark);
        return;
    };
    canvas.text((x, row.y), REMARK_WIDTH, branch.remark);
    let text = match scale.cells(branch.expires_ms.saturating_sub(model.now_ms)) {
        0 => left,
        cells => styled(symbol::FULL.to_string().repeat(cells.into()), branch.tone) + " ".into() + left,
    };
    let end = canvas.text((scale.x, row.y), scale.width + TIME_WIDTH + 1, text);
    for (_, x) in scale.ticks().filter(|(_, x)| *x > end) {
        canvas.text((x, row.y), 1, line(symbol::NOTHING));
    }
}
