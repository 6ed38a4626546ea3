//! Opens text pages: manual, messages, details and explanations.

use wardroom_commands::inspect;
use wardroom_commands::manual::{self, Section, Style};
use wardroom_view::format::service_name;
use wardroom_view::order::Natural;
use wardroom_view::time;

use super::{command, navigation};
use crate::input::{Key, LineInput};
use crate::keymap::Action;
use crate::model::overlay::{Link, Overlay, TextPage};
use crate::model::{Level, ListId, Model, ScreenId};
use crate::operations::Pair;
use crate::rows::details::Details;
use crate::rows::{lists, selection};
use crate::widgets::{SafeText, Text, accent, dim, key as key_text, plain, strong, styled, wrap};

/// The columns by which long lines scroll.
const SCROLL: usize = 20;

pub fn key(model: &mut Model, action: Option<Action>) {
    if action == Some(Action::Help) {
        return self::manual(model, "");
    }
    if action == Some(Action::Command) {
        return command::open(model);
    }
    let Some(Overlay::Page(page)) = &mut model.overlay else { return };
    let last = page.last_top();
    let top = page.top.min(last);
    page.top = match action {
        Some(Action::Down) => top + 1,
        Some(Action::Up) => top.saturating_sub(1),
        Some(Action::PageDown) => top + page.height,
        Some(Action::PageUp) => top.saturating_sub(page.height),
        Some(Action::Left | Action::Right) => {
            let widest = page.lines.iter().map(Text::width).max().unwrap_or(0);
            let last_left = widest.saturating_sub(usize::from(model.size.width.saturating_sub(2)));
            let left = if action == Some(Action::Left) { page.left.saturating_sub(SCROLL) } else { page.left + SCROLL };
            page.left = left.min(last_left);
            top
        }
        Some(Action::Top) => 0,
        Some(Action::Bottom) => last,
        Some(Action::Filter) => {
            page.typed = Some(LineInput::default());
            top
        }
        Some(Action::NextHit) => return page.next_hit(top + 1),
        Some(Action::Next | Action::Previous) if !page.links.is_empty() => {
            return next_link(page, action == Some(Action::Next));
        }
        Some(Action::Open) => {
            if let Some(section) = page.link.and_then(|at| page.links.get(at)).map(|link| link.section) {
                follow_link(model, section);
            }
            return;
        }
        Some(Action::Back) if page.title != MANUAL && manual::page(&page.title).is_some() => {
            return self::manual(model, "");
        }
        Some(Action::Back) => {
            model.overlay = None;
            return;
        }
        _ => top,
    }
    .min(last);
}

/// Selects the next link, at first one that is visible.
fn next_link(page: &mut TextPage, forward: bool) {
    let count = page.links.len();
    let next = match page.link {
        Some(at) if forward => (at + 1) % count,
        Some(at) => (at + count - 1) % count,
        None => page.links.iter().position(|link| link.line >= page.top).unwrap_or(0),
    };
    page.link = Some(next);
    page.reveal(page.links[next].line);
}

/// Applies a key to the search that is being typed on a page.
pub fn search_key(mut page: TextPage, mut line: LineInput, action: Option<Action>, key: Key) -> TextPage {
    match action {
        Some(Action::Accept) => return page,
        Some(Action::Back) => {
            page.search.clear();
            return page;
        }
        Some(Action::Erase) if line.text().is_empty() => return page,
        Some(Action::Clear) => line.clear(),
        _ => line.input(key),
    }
    page.search = line.text().to_ascii_lowercase();
    page.next_hit(page.top);
    page.typed = Some(line);
    page
}

fn show(model: &mut Model, title: impl Into<String>, lines: Vec<Text>) {
    model.overlay = Some(Overlay::Page(TextPage::new(title, lines)));
}

/// Returns the text, broken where it is too wide. Continued lines are indented below the text.
fn wrapped(model: &Model, text: &str) -> Vec<Text> {
    let width = usize::from(model.size.width.saturating_sub(2)).max(20);
    let line = |line: &str| {
        let margin = line.len() - line.trim_start().len();
        if plain(line).width() <= width {
            return vec![plain(line)];
        }
        let parts = wrap(line, width.saturating_sub(margin + 2)).into_iter().enumerate();
        parts
            .map(|(at, part)| plain(format!("{}{part}", " ".repeat(if at == 0 { margin } else { margin + 2 }))))
            .collect()
    };
    text.lines().flat_map(line).collect()
}

const MANUAL: &str = "manual";

fn manual_width(model: &Model) -> usize {
    usize::from(model.size.width.saturating_sub(2))
}

/// Opens a page of the manual, with the heading of the section at the top.
fn follow_link(model: &mut Model, section: Section) {
    let heading = section.line(manual_width(model));
    manual(model, section.page().name);
    if let Some(Overlay::Page(page)) = &mut model.overlay {
        page.top = heading;
    }
}

/// The list of the manual's pages.
fn contents() -> Vec<Vec<(String, Style)>> {
    let mut lines = Vec::new();
    for (kind, pages) in manual::groups() {
        lines.push(vec![(kind.heading().to_owned(), Style::Strong)]);
        for page in pages {
            let spacing = " ".repeat(12_usize.saturating_sub(page.name.len()));
            lines.push(vec![
                ("  ".to_owned(), Style::Plain),
                (page.name.to_owned(), Section::find(page.name, None).map_or(Style::Plain, Style::Link)),
                (format!("{spacing}{}", page.summary()), Style::Plain),
            ]);
        }
    }
    lines
}

/// Shows a page of the manual, or the list of pages.
pub fn manual(model: &mut Model, name: &str) {
    let (title, styled) = match manual::page(name) {
        Some(page) => (name, page.styled_lines(manual_width(model))),
        None => (MANUAL, contents()),
    };
    let mut links = Vec::new();
    let mut shown = Vec::new();
    for (number, parts) in styled.into_iter().enumerate() {
        let mut line = Text::default();
        for (text, style) in parts {
            let column = line.width();
            let text = SafeText::from(text);
            if let Style::Link(section) = style {
                links.push(Link { line: number, column, width: text.width(), section });
            }
            line = line
                + match style {
                    Style::Plain => plain(text),
                    Style::Strong => strong(text),
                    Style::Code => accent(text),
                    Style::Link(_) => key_text(text),
                };
        }
        shown.push(line);
    }
    // In the list of pages, enter opens the first one at once.
    let link = (title == MANUAL).then_some(0);
    model.overlay = Some(Overlay::Page(TextPage { link, ..TextPage::new(title, shown).linked(links) }));
}

/// Shows the messages, newest first.
pub fn messages(model: &mut Model) {
    let line = |message: &crate::model::Message| {
        let text = styled(&message.text, message.level.tone());
        let times = if message.times > 1 { dim(format!("   {} times", message.times)) } else { Text::default() };
        dim(format!("{}  ", time::clock(message.at_ms))) + text + times
    };
    let lines = model.messages.iter().rev().map(line).collect();
    show(model, "Messages", lines);
}

pub fn details(model: &mut Model) {
    if model.focused() == ListId::Why {
        return steps(model);
    }
    if model.focused() == ListId::Configs {
        return show(
            model,
            selection::name(model).unwrap_or_default(),
            lists::secrets::secret::config_lines(model, usize::MAX),
        );
    }
    if let Some(details) = selection::details(model).map(Details::in_full) {
        let lines = details.lines(usize::from(model.size.width.saturating_sub(2)));
        return show(model, details.title, lines);
    }
    let view = &model.cluster;
    let title = selection::name(model).unwrap_or_default();
    let rotation = model.selected(ListId::Rotations).filter(|_| model.focused() == ListId::Rotations);
    let rotation = rotation.and_then(|id| view.rotations.get(id)).map(inspect::rotation::document);
    let leader = view.leader().map_or(String::new(), |leader| leader.node_id.clone());
    let value = rotation.or_else(|| selection::secret(model).map(inspect::secret));
    let value = value.or_else(|| selection::service(model).map(inspect::service::service));
    match value.or_else(|| selection::of(model).node.map(|node| inspect::node(node, &leader))) {
        Some(value) => {
            let lines = wrapped(model, &inspect::readable(&value));
            show(model, title, lines);
        }
        None => model.show_message(Level::Info, "there are no further details for this row"),
    }
}

/// Shows for the selected row why a service can or cannot read its secrets.
pub fn why(model: &mut Model) {
    let Some(service) = selection::service(model) else {
        let Some(secret) = selection::secret(model).map(|secret| secret.id.clone()) else {
            return model.show_message(Level::Info, "select a service, or one of its tasks or secrets");
        };
        let mut services: Vec<_> = model.cluster.services_granted(&secret).collect();
        services.sort_by_key(|service| Natural(service_name(service)));
        let pairs = services.into_iter().map(|service| Pair::new(&service.id, &secret)).collect();
        return navigation::show(model, ScreenId::Why { pairs, task: None });
    };
    let secrets: Vec<String> = match selection::secret(model) {
        Some(secret) => vec![secret.id.clone()],
        None => service.spec.iter().flat_map(|spec| &spec.grants).map(|grant| grant.secret_id.clone()).collect(),
    };
    let service = service.id.clone();
    let task = selection::of(model).task.map(|task| task.id.clone());
    let pairs = secrets.into_iter().map(|secret| Pair::new(&service, &secret)).collect();
    navigation::show(model, ScreenId::Why { pairs, task });
}

/// Explains every step of the selected chain, in full.
fn steps(model: &mut Model) {
    let ScreenId::Why { pairs, .. } = model.screen() else { return };
    let Some(chain) = lists::services::why::selected_chain(model) else { return };
    let Some(pair) = pairs.get(chain.pair) else { return };
    let task = selection::of(model).task.map(|task| task.id.as_str());
    let why = wardroom_view::why::why(&model.cluster, &pair.service_id, &pair.secret_id, task);
    let lines = wrapped(model, &inspect::why::page(&why, model.now_ms, &model.options.advice));
    show(model, "Every step from the grant to the program", lines);
}
