//! Draws the header, the tabs and the footer of every screen.

use std::ops::Range;

use ratatui::layout::{Position, Rect, Size};
use wardroom_api::v1::NodeState;
use wardroom_view::attention::Severity;
use wardroom_view::managers::Quorum;
use wardroom_view::{format, members, time};

use super::layout::{BLANK_LINE, COLUMN_GAP, MARGIN, MARKER_WIDTH, line_at, scroll_offset, width_from};
use super::text::join_texts;
use super::tips;
use crate::input::Key;
use crate::keymap;
use crate::keymap::{Action, Binding};
use crate::model::navigation::Tab;
use crate::model::operation::Changed;
use crate::model::overlay::{Command, Overlay, TextPage};
use crate::model::size::WIDE;
use crate::model::{Level, Link, MESSAGE_VISIBLE_MS, Model, TABS};
use crate::operations::OperationId;
use crate::screens::{Canvas, lesson};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, good, key, plain, strong, styled, to_u16, warning, wrap};

/// The line of the terminal that has the tab bar.
const TAB_BAR_Y: u16 = 1;
/// The maximum number of lines for the message in the footer.
const MAX_NOTICE_LINES: usize = 4;
/// The first column of the input line's text, after the margin and the prompt character.
const INPUT_X: u16 = MARGIN + 1;
/// In the list of command completions, the help texts are aligned after this x coordinate. A longer completion pushes
/// its own help text further right.
const SUGGESTIONS_END_X: u16 = 34;
/// The lines at the top of the terminal that the list of command completions never covers.
const LINES_ABOVE_SUGGESTIONS: u16 = 3;

/// Draws the first two lines: the title on the left, the status of the cluster on the right, and the tab bar below.
pub fn draw_header(canvas: &mut Canvas<'_>, model: &Model) {
    let area = canvas.area();
    let is_wide = area.width >= WIDE;
    let gap = if is_wide { "   " } else { "  " };
    // The cluster's name is never given up. The program's name goes first, then an outdated count of workers.
    let fits = |title: &Text, status: &Text| to_u16(title.width() + status.width()) + 3 * MARGIN <= area.width;
    let mut items = status_items(model, is_wide);
    let mut title = header_title(model, canvas.theme.is_ascii, is_wide || model.identity_label().is_none());
    if !fits(&title, &join_texts(items.clone(), gap)) {
        title = header_title(model, canvas.theme.is_ascii, false);
    }
    if !fits(&title, &join_texts(items.clone(), gap)) && model.stale_since_ms().is_some() {
        items.retain(|item| !item.to_plain_string().contains(" worker"));
    }
    let status_x = canvas.text_right_aligned((MARGIN, 0), area.width - 2 * MARGIN, join_texts(items, gap));
    canvas.text((MARGIN, 0), status_x.saturating_sub(2 * MARGIN), title);
    if model.lock.is_none() {
        draw_tab_bar(canvas, model);
    }
}

/// The left part of the header: the program, the cluster, the context and the user.
fn header_title(model: &Model, is_ascii: bool, names_program: bool) -> Text {
    let cluster_name =
        if model.cluster.cluster.is_some() { members::cluster_name(&model.cluster) } else { model.address.clone() };
    let name = lesson::header_label(model).unwrap_or(cluster_name);
    let anchor = if is_ascii { "" } else { "⚓ " };
    let identity = model.identity_label();
    let program = if names_program { strong("wardroom") + "  ".into() } else { Text::default() };

    let mut title = accent(anchor) + program + accent(name);
    if let Some(context) = &model.options.context {
        title = title + styled(format!(" ({context})"), model.options.colour.unwrap_or(Tone::Dim));
    }
    if model.is_read_only() {
        title = title + warning("  read-only");
    }
    if let Some(identity) = identity {
        title = title + dim(format!("  {identity}"));
    }
    title
}

/// The items in the right part of the header, from left to right. The last one says how current the data is.
fn status_items(model: &Model, is_wide: bool) -> Vec<Text> {
    if model.lock.is_some() {
        return vec![bad(format!("{} locked", symbol::BAD))];
    }
    if matches!(model.link, Link::Connecting(_)) {
        return vec![warning("connecting")];
    }

    let mut items = vec![manager_status(model, is_wide)];
    if let Some(workers) = worker_status(model, is_wide) {
        items.push(workers);
    }
    for (severity, symbol, tone) in
        [(Severity::Failure, symbol::BAD, Tone::Bad), (Severity::Warning, symbol::WARNING, Tone::Warning)]
    {
        let problems = model.problems.iter().filter(|problem| problem.severity == severity);
        // One problem may sum up several findings.
        let finding_count: usize = problems.map(|problem| problem.finding_count).sum();
        if finding_count > 0 {
            items.push(styled(format!("{symbol} {}", format::number(finding_count)), tone));
        }
    }
    // Without a connection, the console cannot know whether the managers and workers are still reachable.
    if matches!(model.link, Link::Stale { .. }) {
        items = items.into_iter().map(Text::dimmed).collect();
    }

    if model.is_in_slow_motion() {
        items.push(accent(if is_wide { "slow motion" } else { "slow" }));
    } else if is_wide {
        items.push(dim(format!("{} UTC", time::hour_and_minute(model.now_ms))));
    }
    items.push(data_age(model, is_wide));
    items
}

/// How many managers are reachable, and whether they have a quorum and a leader.
fn manager_status(model: &Model, is_wide: bool) -> Text {
    // Just after the console has connected, the state of some managers is unknown. That is not shown as a problem.
    let quorum = Quorum::of(&model.cluster);
    let reachable = count_of_total(quorum.reachable, quorum.voters, "manager", is_wide);
    if matches!(model.link, Link::Stale { .. }) {
        dim(symbol::UNKNOWN) + plain(reachable)
    } else if model.cluster.has_lost_quorum() {
        bad(format!("{} no quorum,{reachable}", symbol::BAD))
    } else if !quorum.has_leader && quorum.unknown == 0 {
        bad(format!("{} no leader,", symbol::BAD)) + plain(reachable)
    } else if quorum.reachable + quorum.unknown < quorum.voters {
        warning(symbol::WARNING) + plain(reachable)
    } else {
        good(symbol::GOOD) + plain(count_of_total(quorum.voters, quorum.voters, "manager", is_wide))
    }
}

/// How many workers are ready. `None` if there are no workers, as in a small cluster whose managers run all tasks.
fn worker_status(model: &Model, is_wide: bool) -> Option<Text> {
    let total = members::workers(&model.cluster).count();
    if total == 0 {
        return None;
    }
    let ready = members::workers(&model.cluster).filter(|node| node.state() == NodeState::Ready).count();
    let count = plain(count_of_total(ready, total, "worker", is_wide));
    // Workers report only to the leader, so the count may be wrong without a leader or a connection.
    Some(match model.stale_since_ms() {
        Some(_) => dim(symbol::UNKNOWN) + count.dimmed(),
        None if ready == total => good(symbol::GOOD) + count,
        None => bad(symbol::BAD) + count,
    })
}

/// Formats a count as ` 2 of 3 workers`, or as ` 2/3 workers` on a narrow screen.
fn count_of_total(count: usize, total: usize, noun: &str, is_wide: bool) -> String {
    if is_wide { format!(" {count} of {}", format::count(total, noun)) } else { format!(" {count}/{total} {noun}s") }
}

/// Returns the header's note on how current the data is. That is `live`, or for stale data, its Raft index and its age.
fn data_age(model: &Model, is_wide: bool) -> Text {
    let Some(since_ms) = model.stale_since_ms() else { return good("live") };
    let age = time::elapsed(model.now_ms.saturating_sub(since_ms));
    if is_wide {
        warning(format!("change {}, {age} old", format::number(model.cluster.index)))
    } else {
        warning(format!("#{}, {age} old", model.cluster.index))
    }
}

/// The columns that each tab of the tab bar occupies, in a terminal of this width.
fn tab_columns(width: u16) -> Vec<Range<u16>> {
    /// The digit of a tab and the space after it.
    const DIGIT_WIDTH: u16 = 2;

    let gap = if width >= WIDE { 2 } else { 1 };
    let mut ranges = Vec::with_capacity(TABS.len());
    let mut x = MARGIN;
    for tab in &TABS {
        let end = x + DIGIT_WIDTH + to_u16(tab.name.len());
        ranges.push(x..end);
        x = end + gap;
    }
    ranges
}

/// The index of the tab at this position of a terminal that is `width` columns wide.
pub fn tab_at(width: u16, position: Position) -> Option<usize> {
    if position.y != TAB_BAR_Y {
        return None;
    }
    tab_columns(width).iter().position(|columns| columns.contains(&position.x))
}

fn draw_tab_bar(canvas: &mut Canvas<'_>, model: &Model) {
    let width = canvas.area().width;
    let current_tab = model.screen().tab();
    let mut tabs_end = 0;
    for (index, (Tab { name, .. }, columns)) in TABS.iter().zip(tab_columns(width)).enumerate() {
        let digit = (index + 1).to_string();
        let label =
            if index == current_tab { key(digit) + " ".into() + strong(*name) } else { dim(format!("{digit} {name}")) };
        tabs_end = canvas.text((columns.start, TAB_BAR_Y), columns.end - columns.start, label);
    }

    let key_hints = dim(": command  / filter  ? help");
    let free_width = width.saturating_sub(tabs_end + MARGIN);
    if COLUMN_GAP + to_u16(key_hints.width()) <= free_width {
        canvas.text_right_aligned((tabs_end, TAB_BAR_Y), free_width, key_hints);
    }
}

/// A message in the footer, with the symbol before it.
struct Notice {
    marker: Text,
    text: String,
}

fn level_marker(level: Level) -> Text {
    match level {
        Level::Info => dim(symbol::NOTHING),
        Level::Good => good(symbol::GOOD),
        Level::Warn => warning(symbol::WARNING),
        Level::Bad => bad(symbol::BAD),
    }
}

/// Chooses the message for the footer. In order of precedence, that is the result of the user's last action, a lost
/// connection, a missing leader, or a tip in the demo.
fn footer_notice(model: &Model) -> Option<Notice> {
    if let Some(result) = result_notice(model) {
        return Some(result);
    }
    if let Link::Stale { since_ms, reason } = &model.link {
        let text = format!("data as of {}, reconnecting: {reason}", time::clock(*since_ms));
        return Some(Notice { marker: warning(symbol::WARNING), text });
    }
    if let Some(since_ms) = model.leadership.gone_since_ms {
        return Some(no_leader_notice(model, since_ms));
    }
    let tip = tips::demo_tip(model)?;
    Some(Notice { marker: accent(symbol::INTO), text: tip.to_owned() })
}

/// Returns the footer's notice about what the user did last: the progress of the last change to the cluster, or the
/// latest message, whichever is newer. A message about a warning or a failure wins even if it is older.
fn result_notice(model: &Model) -> Option<Notice> {
    let message = match model.visible_message() {
        Some(message) if !predates_open_operation(model, message.at_ms) => Some(message),
        _ => None,
    };

    if let Some(change) = &model.last_change
        && shows_last_change(model)
        && message.is_none_or(|message| message.level < Level::Warn && message.at_ms <= change.since_ms)
    {
        let marker = match change.level {
            Some(level) => level_marker(level),
            // The change is still in progress.
            None => accent(symbol::UNDER_WAY),
        };
        // A warning stays for a while, during which it may stop being true.
        let is_old = change.level.is_some() && model.now_ms.saturating_sub(change.since_ms) >= MESSAGE_VISIBLE_MS;
        let at = if is_old { format!("as of {}: ", time::clock(change.since_ms)) } else { String::new() };
        return Some(Notice { marker, text: at + &change.text });
    }

    let message = message?;
    let repetitions = if message.times > 1 { format!(" ({} times)", message.times) } else { String::new() };
    Some(Notice { marker: level_marker(message.level), text: format!("{}{repetitions}", message.text) })
}

/// Whether the page of an operation is open, and was opened after `at_ms`. The footer hides results that are that old,
/// because the user would take them for results of the operation on the page.
fn predates_open_operation(model: &Model, at_ms: i64) -> bool {
    model.operation.is_some() && at_ms < model.opened_ms
}

/// Whether the footer should still show the progress or result of the last change that the user has made.
fn shows_last_change(model: &Model) -> bool {
    let Some(change) = &model.last_change else { return false };
    // The page that reveals a new token or key has its own instructions, which a notice in the footer would compete
    // with.
    if !change.is_visible(model.now_ms) || matches!(model.overlay, Some(Overlay::Reveal(_))) {
        return false;
    }
    match change.level {
        // The change is still in progress.
        None => true,
        // A failure stays when the user opens another screen. Any other result does not.
        Some(Level::Bad) => !predates_open_operation(model, change.since_ms),
        Some(_) => change.since_ms >= model.opened_ms,
    }
}

fn no_leader_notice(model: &Model, since_ms: i64) -> Notice {
    let duration = time::elapsed(model.now_ms.saturating_sub(since_ms));
    if model.cluster.has_lost_quorum() {
        let text = format!("no quorum for {duration}: a majority of the managers must be running");
        return Notice { marker: bad(symbol::BAD), text };
    }
    let text = format!("no leader for {duration}: nothing can be changed until a manager is elected");
    Notice { marker: warning(symbol::WARNING), text }
}

/// Draws the key bar on the last line, and the current message above it. Returns the first line of the footer.
pub fn draw_footer(canvas: &mut Canvas<'_>, model: &Model) -> u16 {
    let area = canvas.area();
    let key_bar_y = area.height - 1;
    draw_key_bar(canvas, key_bar_y, model);
    let Some(notice) = footer_notice(model) else { return key_bar_y.saturating_sub(BLANK_LINE) };

    let text_x = MARGIN + MARKER_WIDTH;
    let text_width = width_from(area, text_x);
    let mut lines = wrap(&notice.text, text_width.into());
    if lines.len() > MAX_NOTICE_LINES {
        lines.truncate(MAX_NOTICE_LINES - 1);
        lines.push(format!("{} :messages shows the rest", symbol::MORE));
    }

    let top = key_bar_y.saturating_sub(to_u16(lines.len()));
    canvas.text((MARGIN, top), 1, notice.marker);
    for (y, line) in (top..key_bar_y).zip(lines) {
        canvas.text((text_x, y), text_width, line);
    }
    top
}

/// Draws the key bar, the last line of the screen. It shows as many of the available keys as fit, and on the right a
/// status such as `1 of 5`.
fn draw_key_bar(canvas: &mut Canvas<'_>, y: u16, model: &Model) {
    let width = canvas.area().width;
    canvas.text_right_aligned((MARGIN, y), width - 2 * MARGIN, dim(key_bar_status(model)));
    for label in key_labels(model, width) {
        canvas.text((label.x, y), label.width, label.text);
    }
}

/// A key with its description, and its position in the key bar.
struct KeyLabel {
    key: Key,
    action: Action,
    priority: Priority,
    text: Text,
    x: u16,
    width: u16,
}

/// Decides which keys stay in the key bar if not all of them fit. Keys of the last variant are dropped first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// The keys for the menu and the help. All other actions can be found through them, so they are never dropped.
    Always,
    /// The actions that the console exists for.
    Main,
    /// Users are unlikely to guess these keys.
    High,
    Normal,
    /// Keys that users try even without a hint, such as Enter to open a row.
    Low,
}

/// The first two change grants on the Grants tab.
const MAIN_ACTIONS: [Action; 7] = [
    Action::Toggle,
    Action::Plan,
    Action::Change(OperationId::CreateSecret),
    Action::Change(OperationId::GrantSecret),
    Action::Change(OperationId::RotateSecret),
    Action::Change(OperationId::RevokeSecret),
    Action::Change(OperationId::WithdrawSecret),
];

/// Decides how long a key stays in the key bar when not all keys fit.
fn key_priority(binding: &Binding, terminal_width: u16) -> Priority {
    match binding.action {
        Action::Menu | Action::Help => Priority::Always,
        action if MAIN_ACTIONS.contains(&action) => Priority::Main,
        Action::NextTab | Action::Logs => Priority::High,
        // A key is obvious if users try it without being told.
        _ if binding.is_obvious && terminal_width < WIDE => Priority::Low,
        _ => Priority::Normal,
    }
}

/// Lays out the key bar from left to right, without the keys that do not fit.
fn key_labels(model: &Model, terminal_width: u16) -> Vec<KeyLabel> {
    let mut labels = Vec::new();
    for (bound_key, binding, description) in keymap::key_bar_entries(model) {
        let text = key(bound_key.name()) + plain(format!(" {description}"));
        let action = binding.action;
        let priority = key_priority(binding, terminal_width);
        labels.push(KeyLabel { key: bound_key, action, priority, x: 0, width: to_u16(text.width()), text });
    }
    // The main keys come first. The key for the next tab goes to the end, followed only by those that are always shown.
    labels.sort_by_key(|label| {
        let main_position = MAIN_ACTIONS.iter().position(|action| label.action == *action);
        (label.priority == Priority::Always, label.action == Action::NextTab, main_position.unwrap_or(usize::MAX))
    });

    let gap = if terminal_width >= WIDE { 3 } else { 2 };
    let status_width = to_u16(dim(key_bar_status(model)).width());
    let available_width = terminal_width.saturating_sub(status_width.saturating_add(COLUMN_GAP + MARGIN));
    drop_least_important_keys(&mut labels, gap, available_width);

    let mut x = MARGIN;
    for label in &mut labels {
        label.x = x;
        x += label.width + gap;
    }
    labels
}

/// Removes keys until the remaining ones fit, each with a gap after it.
fn drop_least_important_keys(labels: &mut Vec<KeyLabel>, gap: u16, available_width: u16) {
    while labels.iter().map(|label| label.width + gap).sum::<u16>() > available_width {
        // Among keys of equal priority, `max_by_key` finds the rightmost one.
        let least_important = labels.iter().enumerate().max_by_key(|(_, label)| label.priority);
        let Some((index, label)) = least_important else { break };
        if label.priority == Priority::Always {
            break;
        }
        labels.remove(index);
    }
}

/// The key whose label in the key bar is at this position of the terminal.
pub fn key_at(model: &Model, position: Position) -> Option<Key> {
    let Size { width, height } = model.terminal;
    let is_on_last_line = position.y + 1 == height;
    if !is_on_last_line {
        return None;
    }
    let labels = key_labels(model, width);
    let label = labels.iter().find(|label| (label.x..label.x + label.width).contains(&position.x))?;
    Some(label.key)
}

/// The text at the right end of the key bar: the position in the list or page, or the state of the open operation.
fn key_bar_status(model: &Model) -> String {
    if model.lock.is_some() {
        return String::new();
    }
    match &model.overlay {
        Some(Overlay::Reveal(_) | Overlay::Columns(_) | Overlay::Menu(_)) => return String::new(),
        Some(Overlay::Page(page)) => return page.line_count_label(),
        Some(Overlay::Command(_) | Overlay::Filter(..)) | None => {}
    }

    if let Some(page) = &model.operation {
        if page.running_job.is_some() {
            return "sent".to_owned();
        }
        let state = match page.changed {
            Changed::Unknown => "outcome unknown",
            Changed::Partly => "partly done",
            Changed::Nothing => "nothing has changed yet",
        };
        return state.to_owned();
    }

    if let Some(list) = model.list(model.focused_list())
        && let Some(index) = list.position()
    {
        return format!("{} of {}", format::number(index + 1), list.count_label());
    }
    String::new()
}

/// Draws the filter or command that the user is typing, directly above the key bar. `footer_y` is the first line of
/// the footer.
pub fn draw_input_line(canvas: &mut Canvas<'_>, footer_y: u16, model: &Model) {
    let area = canvas.area();
    let key_bar_y = area.height - 1;
    let input_y = key_bar_y - 1;
    let input_width = width_from(area, INPUT_X);
    match &model.overlay {
        Some(Overlay::Filter(_, input) | Overlay::Page(TextPage { search_input: Some(input), .. })) => {
            canvas.clear(line_at(area, input_y));
            canvas.text((MARGIN, input_y), 1, key("/"));
            canvas.input((INPUT_X, input_y), input_width, input, true);
        }
        Some(Overlay::Command(command)) => {
            let max_suggestions = input_y.saturating_sub(LINES_ABOVE_SUGGESTIONS) * 3 / 4;
            let count = to_u16(command.suggestions.len()).min(max_suggestions);
            let suggestions = Rect { y: input_y - count, height: count, ..area };
            // Erase the footer's message and whatever is behind the suggestions, and one more line above both.
            let covered_y = suggestions.y.min(footer_y);
            let covered_height = key_bar_y - covered_y;
            canvas.clear(Rect { y: covered_y.saturating_sub(BLANK_LINE), height: BLANK_LINE + covered_height, ..area });

            draw_suggestions(canvas, suggestions, command);
            canvas.text((MARGIN, input_y), 1, key(":"));
            canvas.input((INPUT_X, input_y), input_width, &command.input, true);
        }
        _ => {}
    }
}

/// Draws the suggestions from the bottom up, so that the best match is next to the input line.
fn draw_suggestions(canvas: &mut Canvas<'_>, area: Rect, command: &Command) {
    let right_margin = INPUT_X;
    let right = area.width - right_margin;
    let first = scroll_offset(command.selected, area.height.into());
    let suggestions = command.suggestions.iter().enumerate().skip(first);
    for (y, (index, suggestion)) in (area.y..area.bottom()).rev().zip(suggestions) {
        let end = canvas.text((INPUT_X, y), right - INPUT_X, suggestion.line.as_str());
        let help_x = end.max(SUGGESTIONS_END_X) + COLUMN_GAP;
        canvas.text((help_x, y), right.saturating_sub(help_x), dim(&suggestion.help));
        if command.selected == Some(index) {
            canvas.select(line_at(area, y));
        }
    }
}
