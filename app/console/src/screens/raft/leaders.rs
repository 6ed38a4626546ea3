//! Draws who was the leader when, on a time line for each manager, and why the leader changed.

use ratatui::layout::Rect;
use wardroom_view::history::{self, LeaderTerm, TermCause};
use wardroom_view::managers::Manager;
use wardroom_view::time;

use super::term_tone;
use crate::model::Model;
use crate::rows::lists::cluster::raft::logs::Logs;
use crate::screens::Canvas;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, below, dim, plain, strong, styled, to_u16, warning};

/// A term gets at least these columns, so that a short one can be seen beside one of many days.
const TERM_MIN: u16 = 3;
const CAUSES_MAX: u16 = 4;
/// The width of the title, behind which the times may stand.
const NAME_MIN: u16 = 7;
const NAME_MAX: u16 = 22;

/// The lines that the section can use. Without room, they are the title, the managers and one cause.
pub fn height(model: &Model, managers: u16, is_roomy: bool) -> u16 {
    match to_u16(history::leader_terms(&model.cluster).len()) {
        0 => 2,
        terms if is_roomy => managers + 4 + terms.min(CAUSES_MAX),
        _ => managers + 2,
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>) {
    let widest = logs.all.iter().map(|log| plain(&log.manager.node.hostname).width()).max().unwrap_or(0);
    let names = to_u16(widest).clamp(NAME_MIN, NAME_MAX) + 2;
    let mut all = history::leader_terms(&model.cluster);
    // The last status of an idle leader may be much older than its failure.
    if let Some(until_ms) = all.last_mut().and_then(|last| last.until_ms.as_mut()) {
        *until_ms = model.leadership.gone_since_ms.unwrap_or(*until_ms);
    }
    let Some(timeline) = Timeline::new(&all, area.x + 1 + names, area.width.saturating_sub(names + 2), model.now_ms)
    else {
        let inner = canvas.section(area, "Leaders", Text::default(), false);
        return canvas.lines(inner, [dim("no known elections yet")]);
    };
    let managers = to_u16(logs.all.len());
    // The latest cause matters most, then the lines, a line for their times, and the air around them.
    let spare = area.height.saturating_sub(managers + 2);
    let are_times_in_title = area.height == managers + 2;
    let since = time::clock_or_day(model.now_ms, timeline.terms[0].from_ms);
    let note = if are_times_in_title { Text::default() } else { dim(format!("since {since}")) };
    let mut rest = canvas.section(area, "Leaders", note, false);
    if are_times_in_title {
        timeline.draw_times(canvas, area.y);
    }
    if rest.height > managers {
        rest = below(rest, u16::from(spare > 2));
        for (y, log) in (rest.y..).zip(&logs.all) {
            canvas.text((rest.x + 1, y), names - 2, log.manager.node.hostname.as_str());
            timeline.draw_manager(canvas, y, &log.manager);
        }
        rest = below(rest, managers);
        if spare > 0 {
            timeline.draw_times(canvas, rest.y);
            rest = below(rest, 1 + u16::from(spare > 1));
        }
    }
    draw_causes(canvas, rest, model, &all);
}

/// A line for each election, newest first.
fn draw_causes(canvas: &mut Canvas<'_>, area: Rect, model: &Model, terms: &[LeaderTerm]) {
    let shown = (0..terms.len()).rev().take(area.height.into());
    let causes: Vec<Text> = shown.map(|at| cause(model, &terms[at], terms[..at].last())).collect();
    let widest = causes.iter().map(Text::width).max().unwrap_or(0);
    let line = |(cause, term): (Text, &LeaderTerm)| {
        let gap = dim("   no leader for ") + plain(time::precise(term.gap_ms));
        let fits = widest + gap.width() + 2 <= usize::from(area.width);
        if term.gap_ms > 0 && fits { cause.padded(widest) + gap } else { cause }
    };
    canvas.lines(area, causes.into_iter().zip(terms.iter().rev()).map(line));
}

/// The terms that fit, with their places.
struct Timeline<'a> {
    terms: &'a [LeaderTerm],
    /// The first column of each term, and then the column after the line.
    edges: Vec<u16>,
    now_ms: i64,
}

impl<'a> Timeline<'a> {
    fn new(all: &'a [LeaderTerm], x: u16, width: u16, now_ms: i64) -> Option<Self> {
        let terms = &all[all.len().saturating_sub(usize::from(width / TERM_MIN))..];
        let from_ms = terms.first()?.from_ms;
        let shared = width - to_u16(terms.len()) * TERM_MIN;
        let edge = |(term, before): (&LeaderTerm, u16)| {
            x + before * TERM_MIN + share(term.from_ms - from_ms, now_ms - from_ms, shared)
        };
        let mut edges: Vec<u16> = terms.iter().zip(0..).map(edge).chain([x + width]).collect();
        // The times of elections come from several clocks.
        edges.sort_unstable();
        Some(Self { terms, edges, now_ms })
    }

    fn end(&self) -> u16 {
        self.edges[self.terms.len()]
    }

    /// The column of a time.
    fn x(&self, at_ms: i64) -> u16 {
        let Some(at) = self.terms.iter().rposition(|term| term.from_ms <= at_ms) else { return self.edges[0] };
        let from_ms = self.terms[at].from_ms;
        let until_ms = self.terms.get(at + 1).map_or(self.now_ms, |next| next.from_ms);
        let width = self.edges[at + 1] - self.edges[at];
        self.edges[at] + share(at_ms - from_ms, until_ms - from_ms, width.saturating_sub(1))
    }

    /// Since when a manager is unreachable is only known if that has ended its term.
    fn unreachable_from(&self, manager: &Manager<'_>) -> u16 {
        let led = manager.status.filter(|status| status.role == "leader");
        match self.terms.iter().find(|term| led.is_some_and(|status| status.term == term.term)) {
            Some(term) => self.x(term.until_ms.unwrap_or(self.now_ms)),
            None => self.end() - TERM_MIN,
        }
    }

    fn draw_manager(&self, canvas: &mut Canvas<'_>, y: u16, manager: &Manager<'_>) {
        let rule = |canvas: &mut Canvas<'_>, from: u16, to: u16, symbol: char, tone| {
            let width = to.saturating_sub(from);
            canvas.text((from, y), width, styled(symbol.to_string().repeat(width.into()), tone));
        };
        rule(canvas, self.edges[0], self.end(), symbol::EMPTY, Tone::Line);
        if manager.lost.is_some() {
            rule(canvas, self.unreachable_from(manager), self.end(), symbol::BROKEN_RULE, Tone::Line);
        }
        for (at, term) in self.terms.iter().enumerate().filter(|(_, term)| term.leader == manager.node.id) {
            let tone = term_tone(Some(term.term));
            let start = self.edges[at];
            let last = match term.until_ms {
                Some(until_ms) => self.x(until_ms).max(start + 1),
                None => self.end() - 1,
            };
            rule(canvas, start, last, symbol::FULL, tone);
            if term.cause.is_some() {
                canvas.text((start, y), 1, warning(symbol::KEY));
            }
            let end = match self.terms.get(at + 1) {
                Some(next) if next.cause == Some(TermCause::LeaderLost) => bad(symbol::BAD),
                None if term.until_ms.is_some() => bad(symbol::BAD),
                Some(_) => styled(symbol::END.to_string(), tone),
                None => styled(symbol::NOW.to_string(), tone),
            };
            canvas.text((last, y), 1, end);
        }
    }

    /// Writes the time of each election below it, from the newest one, unless the next time is in the way.
    fn draw_times(&self, canvas: &mut Canvas<'_>, y: u16) {
        let mut taken = canvas.right((self.edges[0], y), self.end() - self.edges[0], dim(" now"));
        for (term, x) in self.terms.iter().zip(&self.edges).rev() {
            let time = time::clock_or_day(self.now_ms, term.from_ms);
            let width = to_u16(time.len());
            if x + width <= taken {
                canvas.text((x - 1, y), width + 2, dim(format!(" {time} ")));
                taken = x - 1;
            }
        }
    }
}

/// `part` of `whole`, as a number of columns.
fn share(part: i64, whole: i64, columns: u16) -> u16 {
    let exact = i128::from(part.clamp(0, whole.max(0))) * i128::from(columns) / i128::from(whole.max(1));
    u16::try_from(exact).unwrap_or(columns)
}

fn cause(model: &Model, term: &LeaderTerm, before: Option<&LeaderTerm>) -> Text {
    let view = &model.cluster;
    let what = match before {
        None => "was elected".to_owned(),
        Some(before) if before.leader == term.leader => "was elected again".to_owned(),
        Some(before) if term.cause == Some(TermCause::LeaderLost) => {
            format!("was elected after {} became unreachable", view.hostname(&before.leader))
        }
        Some(before) => format!("took over when {} was asked to step down", view.hostname(&before.leader)),
    };
    let number = styled(format!("term {:<3} ", term.term), term_tone(Some(term.term)));
    number + strong(view.hostname(&term.leader)) + plain(format!(" {what}"))
}
