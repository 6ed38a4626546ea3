//! Opens text pages: manual, messages, details and explanations.

use serde_json::Value;
use wardroom_commands::inspect;
use wardroom_commands::manual::{self, Section, Style};
use wardroom_view::format::service_name;
use wardroom_view::order::Natural;
use wardroom_view::time;

use super::{command, navigation};
use crate::input::{Key, LineInput};
use crate::keymap::Action;
use crate::model::overlay::{Link, Overlay, TextPage};
use crate::model::{Level, ListId, Message, Model, ScreenId};
use crate::operations::GrantCell;
use crate::rows::details::Details;
use crate::rows::{lists, selection};
use crate::widgets::{SafeText, Text, accent, dim, key as key_text, plain, strong, styled, wrap};

/// The number of columns by which an arrow key scrolls long lines.
const SCROLL_COLUMNS: usize = 20;
/// The title of the manual's table of contents.
const CONTENTS_TITLE: &str = "manual";

/// Handles a key on a text page.
pub fn handle_key(model: &mut Model, action: Option<Action>) {
    if action == Some(Action::Help) {
        return show_table_of_contents(model);
    }
    if action == Some(Action::Command) {
        return command::open(model);
    }
    let width = page_width(model);
    let Some(Overlay::Page(page)) = &mut model.overlay else { return };
    match action {
        Some(Action::NextHit) => {
            let first_visible_line = page.top.min(page.max_top());
            page.scroll_to_next_hit(first_visible_line + 1);
        }
        Some(Action::Next) if !page.links.is_empty() => step_link(page, 1),
        Some(Action::Previous) if !page.links.is_empty() => step_link(page, -1),
        Some(Action::Open) => {
            if let Some(index) = page.selected_link
                && let Some(link) = page.links.get(index)
            {
                let section = link.section;
                show_manual_section(model, section);
            }
        }
        Some(Action::Back) if page.is_manual_page => show_table_of_contents(model),
        Some(Action::Back) => model.overlay = None,
        Some(Action::Filter) => {
            page.search_input = Some(LineInput::default());
            // The search starts at `top`, which must be the first line that is really visible.
            page.top = page.top.min(page.max_top());
        }
        _ => scroll(page, action, width),
    }
}

/// Scrolls a page that is `width` columns wide as the action says, but never past the end of its text.
fn scroll(page: &mut TextPage, action: Option<Action>, width: usize) {
    let max_top = page.max_top();
    let top = page.top.min(max_top);
    let new_top = match action {
        Some(Action::Down) => top + 1,
        Some(Action::Up) => top.saturating_sub(1),
        Some(Action::PageDown) => top + page.height,
        Some(Action::PageUp) => top.saturating_sub(page.height),
        Some(Action::Top) => 0,
        Some(Action::Bottom) => max_top,
        _ => top,
    };
    page.top = new_top.min(max_top);

    let new_left = match action {
        Some(Action::Left) => page.scrolled_columns.saturating_sub(SCROLL_COLUMNS),
        Some(Action::Right) => page.scrolled_columns + SCROLL_COLUMNS,
        _ => return,
    };
    let widest_line = page.lines.iter().map(Text::width).max().unwrap_or(0);
    page.scrolled_columns = new_left.min(widest_line.saturating_sub(width));
}

/// Selects the next (`step` is 1) or the previous (-1) link. If no link is selected yet, selects the first one that is
/// not above the visible lines.
fn step_link(page: &mut TextPage, step: isize) {
    let next = match page.selected_link {
        Some(index) => navigation::wrapping_step(index, step, page.links.len()),
        None => page.links.iter().position(|link| link.line >= page.top).unwrap_or(0),
    };
    page.selected_link = Some(next);
    page.scroll_into_view(page.links[next].line);
}

/// Applies a key to the search prompt of a text page, and returns the updated page. The caller has taken `input` out of
/// the page, and the end of this function puts it back. An early return therefore closes the prompt.
pub fn handle_search_key(mut page: TextPage, mut input: LineInput, action: Option<Action>, key: Key) -> TextPage {
    match action {
        Some(Action::Accept) => return page,
        Some(Action::Back) => {
            page.search.clear();
            return page;
        }
        Some(Action::Erase) if input.text().is_empty() => return page,
        Some(Action::Clear) => input.clear(),
        _ => input.handle_key(key),
    }
    page.search = input.text().to_ascii_lowercase();
    page.scroll_to_next_hit(page.top);
    page.search_input = Some(input);
    page
}

fn show_page(model: &mut Model, title: impl Into<String>, lines: Vec<Text>) {
    model.overlay = Some(Overlay::Page(TextPage::new(title, lines)));
}

/// The width that the text of a page may use: that of the screen, without a margin of one column on each side.
pub fn page_width(model: &Model) -> usize {
    usize::from(model.size.width.saturating_sub(2))
}

/// Wraps the lines that are too wide for a page. Continuation lines are indented further than their first line.
fn wrap_to_page(model: &Model, text: &str) -> Vec<Text> {
    const WIDTH_MIN: usize = 20;
    let width = page_width(model).max(WIDTH_MIN);
    let mut lines = Vec::new();
    for line in text.lines() {
        if plain(line).width() <= width {
            lines.push(plain(line));
            continue;
        }
        let first_indent = line.len() - line.trim_start().len();
        let continuation_indent = first_indent + 2;
        for (index, part) in wrap(line, width.saturating_sub(continuation_indent)).into_iter().enumerate() {
            let indent = if index == 0 { first_indent } else { continuation_indent };
            lines.push(plain(format!("{}{part}", " ".repeat(indent))));
        }
    }
    lines
}

/// Opens a page of the manual, with the heading of the section at the top.
fn show_manual_section(model: &mut Model, section: Section) {
    let heading_line = section.line(page_width(model));
    show_manual(model, section.page().name);
    if let Some(Overlay::Page(page)) = &mut model.overlay {
        page.top = heading_line;
    }
}

/// Returns the lines that list the manual's pages by group, each with a link and a summary.
fn table_of_contents() -> Vec<Vec<(String, Style)>> {
    let mut lines = Vec::new();
    for (heading, pages) in manual::groups() {
        lines.push(vec![(heading.to_owned(), Style::Strong)]);
        for page in pages {
            let name_style = match Section::find(page.name, None) {
                Some(section) => Style::Link(section),
                None => Style::Plain,
            };
            let padding = " ".repeat(manual::NAME_WIDTH.saturating_sub(page.name.len()));
            lines.push(vec![
                ("  ".to_owned(), Style::Plain),
                (page.name.to_owned(), name_style),
                (format!("{padding}{}", page.summary()), Style::Plain),
            ]);
        }
    }
    lines
}

/// Shows the page of the manual with this name, or the table of contents if there is no such page.
pub fn show_manual(model: &mut Model, name: &str) {
    let Some(manual_page) = manual::page(name) else { return show_table_of_contents(model) };
    let lines = manual_page.styled_lines(page_width(model));
    let page = TextPage { is_manual_page: true, ..manual_text_page(name, lines) };
    model.overlay = Some(Overlay::Page(page));
}

/// Shows the manual's table of contents. Its first link is selected, so that enter opens it at once.
pub fn show_table_of_contents(model: &mut Model) {
    let page = TextPage { selected_link: Some(0), ..manual_text_page(CONTENTS_TITLE, table_of_contents()) };
    model.overlay = Some(Overlay::Page(page));
}

/// Converts styled lines of the manual to a text page, and records where their links are.
fn manual_text_page(title: &str, styled_lines: Vec<Vec<(String, Style)>>) -> TextPage {
    let mut links = Vec::new();
    let mut text_lines = Vec::new();
    for parts in styled_lines {
        let mut line = Text::default();
        for (text, style) in parts {
            let text = SafeText::from(text);
            let styled_text = match style {
                Style::Plain => plain(text),
                Style::Strong => strong(text),
                Style::Code => accent(text),
                Style::Link(section) => {
                    links.push(Link { line: text_lines.len(), column: line.width(), width: text.width(), section });
                    key_text(text)
                }
            };
            line = line + styled_text;
        }
        text_lines.push(line);
    }
    TextPage::new(title, text_lines).with_links(links)
}

/// Shows the earlier messages, newest first.
pub fn show_messages(model: &mut Model) {
    let lines = model.messages.iter().rev().map(message_line).collect();
    show_page(model, "Messages", lines);
}

/// Formats a message with its time, and with its count if it was repeated.
fn message_line(message: &Message) -> Text {
    let time = dim(format!("{}  ", time::clock(message.at_ms)));
    let count = if message.times > 1 { dim(format!("   {} times", message.times)) } else { Text::default() };
    time + styled(&message.text, message.level.tone()) + count
}

/// Opens a text page with the details of the selected row. If its list defines no details, the page shows the output of
/// the object's `inspect` command.
pub fn show_details(model: &mut Model) {
    if model.focused_list() == ListId::Why {
        return show_chain_steps(model);
    }
    if model.focused_list() == ListId::Configs {
        let title = selection::name(model).unwrap_or_default();
        let lines = lists::secrets::secret::config_lines(model, usize::MAX);
        return show_page(model, title, lines);
    }
    if let Some(details) = selection::details(model).map(Details::expanded) {
        let lines = details.lines(page_width(model));
        return show_page(model, details.title, lines);
    }

    let Some(document) = inspect_selection(model) else {
        return model.show_message(Level::Info, "there are no further details for this row");
    };
    let title = selection::name(model).unwrap_or_default();
    let lines = wrap_to_page(model, &inspect::to_readable_text(&document));
    show_page(model, title, lines);
}

/// Returns the `inspect` document of the selected rotation, secret, service or node, in that order of preference.
fn inspect_selection(model: &Model) -> Option<Value> {
    let view = &model.cluster;
    if model.focused_list() == ListId::Rotations
        && let Some(id) = model.selected(ListId::Rotations)
        && let Some(rotation) = view.rotations.get(id)
    {
        return Some(inspect::rotation::document(rotation));
    }
    if let Some(secret) = selection::secret(model) {
        return Some(inspect::secret(secret));
    }
    if let Some(service) = selection::service(model) {
        return Some(inspect::service::service(service));
    }
    let node = selection::current(model).node?;
    let leader_id = view.leader().map_or_default(|leader| leader.node_id.as_str());
    Some(inspect::node(node, leader_id))
}

/// Opens the screen that explains why a service can or cannot read a secret. If the selected row has only a service,
/// the screen covers all of its secrets. If it has only a secret, the screen covers all services that are granted it.
pub fn show_why(model: &mut Model) {
    let screen = match (selection::service(model), selection::secret(model)) {
        (Some(service), secret) => {
            let pairs = match (secret, &service.spec) {
                (Some(secret), _) => vec![GrantCell::new(&service.id, &secret.id)],
                (None, Some(spec)) => {
                    spec.grants.iter().map(|grant| GrantCell::new(&service.id, &grant.secret_id)).collect()
                }
                (None, None) => Vec::new(),
            };
            ScreenId::Why { pairs, task: selection::current(model).task.map(|task| task.id.clone()) }
        }
        (None, Some(secret)) => {
            let mut services: Vec<_> = model.cluster.services_granted(&secret.id).collect();
            services.sort_by_key(|service| Natural(service_name(service)));
            let pairs = services.into_iter().map(|service| GrantCell::new(&service.id, &secret.id)).collect();
            ScreenId::Why { pairs, task: None }
        }
        (None, None) => return model.show_message(Level::Info, "select a service, or one of its tasks or secrets"),
    };
    navigation::show(model, screen);
}

/// Opens a text page for the service and secret that are selected on the Why screen. It explains each step by which the
/// value gets from the grant to the program.
fn show_chain_steps(model: &mut Model) {
    let ScreenId::Why { pairs, .. } = model.screen() else { return };
    let Some(chain) = lists::services::why::selected_chain(model) else { return };
    let Some(pair) = pairs.get(chain.pair_index) else { return };
    let task_id = selection::current(model).task.map(|task| task.id.as_str());
    let why = wardroom_view::why::explain(&model.cluster, &pair.service_id, &pair.secret_id, task_id);
    let lines = wrap_to_page(model, &inspect::why::page(&why, model.now_ms, &model.options.advice));
    show_page(model, "Every step from the grant to the program", lines);
}
