//! Draws the header, the tabs and the footer of every screen.

use std::ops::Range;

use ratatui::layout::{Position, Rect, Size};
use wardroom_api::v1::NodeState;
use wardroom_view::attention::Severity;
use wardroom_view::managers::Quorum;
use wardroom_view::{format, members, time};

use super::tips;
use crate::input::Key;
use crate::keymap;
use crate::keymap::Action;
use crate::model::navigation::Tab;
use crate::model::operation::Changed;
use crate::model::overlay::{Overlay, TextPage};
use crate::model::size::WIDE;
use crate::model::{Level, Link, Model, TABS};
use crate::screens::{Canvas, lesson};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, good, key, plain, strong, styled, to_u16, warning, wrap};

/// The most lines of the screen that a message may use.
const NOTICE_LINES: usize = 4;

pub fn header(canvas: &mut Canvas<'_>, model: &Model) {
    let area = canvas.area();
    let wide = area.width >= WIDE;
    let facts = facts(model, wide);
    let gap = if wide { "   " } else { "  " };
    let joined = facts.into_iter().reduce(|all, fact| all + gap.into() + fact).unwrap_or_default();
    let from = canvas.right((1, 0), area.width - 2, joined);
    let name =
        if model.cluster.cluster.is_some() { members::cluster_name(&model.cluster) } else { model.address.clone() };
    let name = lesson::heading(model).unwrap_or(name);
    let anchor = if canvas.theme.is_ascii { "" } else { "⚓ " };
    let identity = model.identity();
    // On a narrow screen, who you are matters more than the program's name.
    let program = if identity.is_some() && !wide { Text::default() } else { strong("wardroom") + "  ".into() };
    let mut title = accent(anchor) + program + accent(name);
    if let Some(context) = &model.options.context {
        title = title + styled(format!(" ({context})"), model.options.colour.unwrap_or(Tone::Dim));
    }
    if model.read_only() {
        title = title + warning("  read-only");
    }
    if let Some(identity) = identity {
        title = title + dim(format!("  {identity}"));
    }
    canvas.text((1, 0), from.saturating_sub(2), title);
    if model.lock.is_none() {
        tabs(canvas, model);
    }
}

/// Facts for the header, the least important first. The last one shows how current the view is.
fn facts(model: &Model, wide: bool) -> Vec<Text> {
    if model.lock.is_some() {
        return vec![bad(format!("{} locked", symbol::BAD))];
    }
    if matches!(model.link, Link::Connecting(_)) {
        return vec![warning("connecting")];
    }
    let view = &model.cluster;
    let quorum = Quorum::of(view);
    let count = |have: usize, all: usize, noun: &str| {
        if wide { format!(" {have} of {}", format::count(all, noun)) } else { format!(" {have}/{all} {noun}s") }
    };
    let managers = if view.has_lost_quorum() {
        bad(format!("{} no quorum,{}", symbol::BAD, count(quorum.answering, quorum.members, "manager")))
    } else if !quorum.has_leader && quorum.unheard == 0 {
        bad(format!("{} no leader,", symbol::BAD)) + plain(count(quorum.answering, quorum.members, "manager"))
    } else if quorum.answering + quorum.unheard < quorum.members {
        warning(symbol::WARNING) + plain(count(quorum.answering, quorum.members, "manager"))
    } else {
        good(symbol::GOOD) + plain(count(quorum.members, quorum.members, "manager"))
    };
    let workers = || members::workers(view);
    let ready = workers().filter(|node| node.state() == NodeState::Ready).count();
    let all = workers().count();
    let mark = if ready == all { good(symbol::GOOD) } else { bad(symbol::BAD) };
    let workers = mark + plain(count(ready, all, "worker"));
    // Only a leader hears from the workers.
    let workers = if model.old_since_ms().is_some() { workers.dimmed() } else { workers };
    // In a small cluster the managers run all tasks.
    let mut facts = if all == 0 { vec![managers] } else { vec![managers, workers] };
    for (severity, symbol, tone) in
        [(Severity::Failure, symbol::BAD, Tone::Bad), (Severity::Warning, symbol::WARNING, Tone::Warning)]
    {
        let findings: usize = model.problems.iter().filter(|it| it.severity == severity).map(|it| it.findings).sum();
        if findings > 0 {
            facts.push(styled(format!("{symbol} {}", format::number(findings)), tone));
        }
    }
    // Without a connection, nobody knows whether the managers and workers are reachable.
    if matches!(model.link, Link::Stale { .. }) {
        facts = facts.into_iter().map(Text::dimmed).collect();
    }
    if model.is_in_slow_motion() {
        facts.push(accent(if wide { "slow motion" } else { "slow" }));
    } else if wide {
        facts.push(dim(format!("{} UTC", time::minute(model.now_ms))));
    }
    facts.push(match model.old_since_ms() {
        None => good("live"),
        Some(since) => {
            let age = time::counted(model.now_ms.saturating_sub(since));
            warning(if wide {
                format!("change {}, {age} old", format::number(view.index))
            } else {
                format!("#{}, {age} old", view.index)
            })
        }
    });
    facts
}

/// The columns of each tab.
fn tab_places(width: u16) -> Vec<Range<u16>> {
    let gap = if width >= WIDE { 2 } else { 1 };
    let mut x = 1;
    let places = TABS.iter().map(|tab| {
        let place = x..x + to_u16(tab.name.len()) + 2;
        x = place.end + gap;
        place
    });
    places.collect()
}

pub fn tab_at(width: u16, at: Position) -> Option<usize> {
    let hit = |place: &Range<u16>| place.contains(&at.x);
    (at.y == 1).then(|| tab_places(width).iter().position(hit)).flatten()
}

fn tabs(canvas: &mut Canvas<'_>, model: &Model) {
    let width = canvas.area().width;
    let here = model.screen().tab();
    let mut end = 0;
    for (at, (Tab { name, .. }, place)) in TABS.iter().zip(tab_places(width)).enumerate() {
        let digit = (at + 1).to_string();
        let text = if at == here { key(digit) + " ".into() + strong(*name) } else { dim(format!("{digit} {name}")) };
        end = canvas.text((place.start, 1), place.end - place.start, text);
    }
    let keys = dim(": command  / filter  ? help");
    if end + to_u16(keys.width()) + 3 <= width {
        canvas.right((end, 1), width - end - 1, keys);
    }
}

fn mark(level: Level) -> Text {
    match level {
        Level::Info => dim(symbol::NOTHING),
        Level::Good => good(symbol::GOOD),
        Level::Warn => warning(symbol::WARNING),
        Level::Bad => bad(symbol::BAD),
    }
}

/// The latest result. A failure takes precedence over a success.
fn notice(model: &Model) -> Option<(Text, String)> {
    // On the page of the next change, an earlier result would read as the result of that one.
    let is_current = |at_ms: i64| model.operation.is_none() || at_ms >= model.opened_ms;
    let message = model.message().filter(|message| is_current(message.at_ms));
    let last_change = model.last_change.as_ref().filter(|it| it.is_shown(model.now_ms));
    let last_change = last_change.filter(|it| match it.level {
        None => true,
        Some(Level::Bad) => is_current(it.since_ms),
        Some(_) => it.since_ms >= model.opened_ms,
    });
    // The page of a new key says by itself what comes next.
    let last_change = last_change.filter(|_| !matches!(model.overlay, Some(Overlay::Shown(_))));
    if let Some(last_change) = last_change
        && message.is_none_or(|message| message.level < Level::Warn && message.at_ms <= last_change.since_ms)
    {
        return Some((last_change.level.map_or_else(|| accent(symbol::UNDER_WAY), mark), last_change.text.clone()));
    }
    if let Some(message) = message {
        let times = if message.times > 1 { format!(" ({} times)", message.times) } else { String::new() };
        return Some((mark(message.level), format!("{}{times}", message.text)));
    }
    if let Link::Stale { since_ms, reason } = &model.link {
        let since = time::clock(*since_ms);
        return Some((warning(symbol::WARNING), format!("data as of {since}, reconnecting: {reason}")));
    }
    let Some(since) = model.leadership.gone_since_ms else {
        return tips::of_demo(model).map(|tip| (accent(symbol::INTO), tip.to_owned()));
    };
    let length = time::counted(model.now_ms.saturating_sub(since));
    if model.cluster.has_lost_quorum() {
        let text = format!("no quorum for {length}: a majority of the managers must be running");
        return Some((bad(symbol::BAD), text));
    }
    let text = format!("no leader for {length}: nothing can be changed until a manager is elected");
    Some((warning(symbol::WARNING), text))
}

/// Draws the lines below the screen. Returns the row where they begin.
pub fn footer(canvas: &mut Canvas<'_>, model: &Model) -> u16 {
    let area = canvas.area();
    let last = area.height - 1;
    keys(canvas, last, model);
    let room = usize::from(area.width.saturating_sub(4));
    let Some((mark, text)) = notice(model) else { return last.saturating_sub(1) };
    let mut lines = wrap(&text, room);
    if lines.len() > NOTICE_LINES {
        lines[NOTICE_LINES - 1] = format!("{} :messages shows the rest", symbol::MORE);
    }
    let count = lines.len().min(NOTICE_LINES);
    let top = last.saturating_sub(to_u16(count));
    canvas.text((1, top), 1, mark);
    for (y, line) in (top..last).zip(lines) {
        canvas.text((3, y), area.width - 4, line);
    }
    top
}

/// Draws the keys that work now, as many as fit, and the position of the selection.
fn keys(canvas: &mut Canvas<'_>, y: u16, model: &Model) {
    let width = canvas.area().width;
    canvas.right((1, y), width - 2, dim(position(model)));
    for label in key_labels(model, width) {
        canvas.text((label.x, y), label.width, label.text);
    }
}

/// A key on the last line.
struct KeyLabel {
    key: Key,
    text: Text,
    x: u16,
    width: u16,
}

/// Which keys stay on the last line if it has no room for all. The first ones stay longest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// These lead to everything else, so they are shown however little room there is.
    Always,
    /// Nobody would guess these.
    High,
    Normal,
    /// Everybody tries `enter` on a row.
    Low,
}

fn priority(action: Action, word: &str, width: u16) -> Priority {
    match action {
        Action::Menu | Action::Help => Priority::Always,
        Action::Leak | Action::NextTab => Priority::High,
        Action::Open if word == "open" && width < WIDE => Priority::Low,
        _ => Priority::Normal,
    }
}

fn key_labels(model: &Model, width: u16) -> Vec<KeyLabel> {
    let taken = to_u16(dim(position(model)).width());
    let gap = if width >= WIDE { 3 } else { 2 };
    let text = |(pressed, _, word): &(Key, Action, &str)| key(pressed.name()) + plain(format!(" {word}"));
    let priority = |(_, action, word): &(Key, Action, &str)| priority(*action, word, width);
    let mut offers = keymap::bar(model);
    offers.sort_by_key(|offer| (priority(offer) == Priority::Always, offer.1 == Action::NextTab));
    let needed = |offers: &[_]| offers.iter().map(|offer| to_u16(text(offer).width()) + gap).sum::<u16>();
    while needed(&offers) > width.saturating_sub(taken.saturating_add(3)) {
        // Of equally important keys, this finds the last one.
        match offers.iter().map(priority).enumerate().max_by_key(|(_, priority)| *priority) {
            Some((at, priority)) if priority > Priority::Always => _ = offers.remove(at),
            _ => break,
        }
    }
    let mut x = 1_u16;
    let mut places = Vec::new();
    for offer in &offers {
        let text = text(offer);
        let width = to_u16(text.width());
        places.push(KeyLabel { key: offer.0, text, x, width });
        x += width + gap;
    }
    places
}

pub fn key_at(model: &Model, at: Position) -> Option<Key> {
    let Size { width, height } = model.terminal;
    let mut labels = key_labels(model, width).into_iter().filter(|_| at.y + 1 == height);
    labels.find(|label| (label.x..label.x + label.width).contains(&at.x)).map(|label| label.key)
}

fn position(model: &Model) -> String {
    if model.lock.is_some() || matches!(model.overlay, Some(Overlay::Shown(_) | Overlay::Columns(_) | Overlay::Menu(_)))
    {
        return String::new();
    }
    if let Some(Overlay::Page(page)) = &model.overlay {
        return page.position();
    }
    if let Some(page) = &model.operation {
        let state = match page.changed {
            _ if page.sent.is_some() => "sent",
            Changed::Unknown => "outcome unknown",
            Changed::Partly => "partly done",
            Changed::Nothing => "nothing has changed yet",
        };
        return state.to_owned();
    }
    let list = model.list(model.focused());
    let at = list.and_then(|list| Some((format::number(list.position()? + 1), list.count())));
    at.map_or_else(String::new, |(at, all)| format!("{at} of {all}"))
}

/// Draws the line that is being typed above the keys, with its suggestions above it.
pub fn line(canvas: &mut Canvas<'_>, bottom: u16, model: &Model) {
    let area = canvas.area();
    let whole = |y, height| Rect { y, height, ..area };
    let y = area.height - 2;
    match &model.overlay {
        Some(Overlay::Filter(_, input) | Overlay::Page(TextPage { typed: Some(input), .. })) => {
            canvas.clear(whole(y, 1));
            canvas.text((1, y), 1, key("/"));
            canvas.input((2, y), area.width - 3, input, true);
        }
        Some(Overlay::Command(command)) => {
            let count = to_u16(command.suggestions.len());
            let count = count.min(y.saturating_sub(3) * 3 / 4);
            let top = (y - count).min(bottom);
            canvas.clear(whole(top.saturating_sub(1), y + 2 - top));
            // The best match is next to the line that is being typed.
            let shown = usize::from(count);
            let first = command.selected.map_or(0, |at| (at + 1).saturating_sub(shown));
            let suggestions = command.suggestions.iter().enumerate().skip(first);
            for (y, (at, found)) in (y - count..y).rev().zip(suggestions) {
                let end = canvas.text((2, y), area.width - 4, found.line.as_str());
                canvas.text((end.max(34) + 2, y), (area.width - 2).saturating_sub(end.max(34) + 2), dim(&found.help));
                if command.selected == Some(at) {
                    canvas.select(whole(y, 1));
                }
            }
            canvas.text((1, y), 1, key(":"));
            canvas.input((2, y), area.width - 3, &command.input, true);
        }
        _ => {}
    }
}
