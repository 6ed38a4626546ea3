//! Draws the matrix of services and secrets, with staged changes.

use ratatui::layout::Rect;
use wardroom_api::v1::{Grant, Secret, Service};
use wardroom_view::copies;
use wardroom_view::{format, grants};

use super::Canvas;
use super::parts::layout::{Height, stack};
use super::parts::list::height;
use super::parts::tabs;
use crate::model::{List, ListId, Model};
use crate::operations::{Edit, Pair};
use crate::rows::lists::services::grants::selected_pair;
use crate::rows::lists::services::service;
use crate::theme::sign;
use crate::widgets::{
    Column, SafeText, Text, accent, bad, dim, extent, good, heading, names, plain, strong, table, warning,
};

/// The possible widths of a secret's column. The narrowest one in which all names fit is used.
const CELLS: [u16; 9] = [5, 8, 9, 10, 11, 14, 16, 19, 22];
/// From this width on, a cell also shows the version.
const WITH_VERSION: u16 = 8;
const NAME_MAX: u16 = 24;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let marks = extent(model.staged.len());
    let below = if marks == 0 { 0 } else { marks.saturating_add(1).min(area.height / 3) };
    let [matrix, cell, plan] = stack(
        area,
        [Height::new(5, height(model, ListId::Matrix).saturating_add(1)), Height::new(3, 4), Height::new(below, below)],
    );
    self::matrix(canvas, matrix, model);
    selected(canvas, cell, model);
    staged_changes(canvas, plan, model);
}

fn matrix(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let (Some(services), Some(secrets)) = (model.list(ListId::Matrix), model.list(ListId::MatrixSecrets)) else {
        return;
    };
    if services.keys.is_empty() || secrets.keys.is_empty() {
        let inner = tabs::section(canvas, area, model, Text::default(), true);
        let is_filtered = !services.filter.is_empty() || !secrets.filter.is_empty();
        let text = if model.problems_only {
            "no grant has a problem; ! shows all"
        } else if is_filtered {
            "no service or secret matches the filter; esc clears it"
        } else {
            "nothing to grant yet: create a service and a secret first"
        };
        return canvas.lines(inner, [dim(text)]);
    }
    let Columns { shown, common, heads, width, name, per_page } = columns(model, secrets, area.width);
    let counts = format!("{} of {}", shown.len(), format::count(model.cluster.secret_count(), "secret"));
    let note = match [services, secrets].map(|list| list.filter.text()).concat().as_str() {
        "" if shown.len() < secrets.keys.len() => dim(format!("{counts}; right shows more")),
        "" => good(sign::GOOD) + dim(format!(" may read it   {} may not", sign::NOTHING)),
        text => warning(format!(
            "only '{text}': {counts}, {} of {}",
            services.count(),
            format::count(services.total, "service")
        )),
    };
    let inner = tabs::section(canvas, area, model, note, true);
    canvas.geometry.viewport(ListId::MatrixSecrets, secrets).scroll_to(
        secrets.position(),
        secrets.keys.len(),
        per_page,
    );
    let x = |at: usize| inner.x + 1 + name + extent(at) * width;
    let corner = if common.is_empty() { "SERVICE" } else { &common };
    canvas.text((inner.x + 1, inner.y), name - 1, heading(corner));
    let head_lines = 1 + u16::from(heads.iter().any(|[_, second]| !second.is_empty()));
    for (at, (secret, head)) in shown.iter().zip(heads).enumerate() {
        let selected = secrets.selected.as_ref() == Some(&secret.id);
        for (y, line) in (inner.y..inner.y + head_lines).zip(head) {
            let name = SafeText::new(&line).cut_middle(usize::from(width - 1));
            canvas.text((x(at), y), width - 1, if selected { strong(name) } else { heading(name) });
        }
    }
    let height = inner.height.saturating_sub(head_lines);
    let viewport = canvas.geometry.viewport(ListId::Matrix, services);
    let from = viewport.scroll_to(services.position(), services.keys.len(), usize::from(height));
    let rows: Vec<&Service> =
        services.keys.iter().skip(from).take(height.into()).filter_map(|id| model.cluster.services.get(id)).collect();
    let tasks = grants::Tasks::of(&model.cluster, |id| rows.iter().any(|service| service.id == id));
    for (y, service) in (inner.y + head_lines..inner.bottom()).zip(&rows) {
        canvas.text((inner.x + 1, y), name - 2, format::service_name(service));
        let granted = grants::by_secret(service);
        for (at, secret) in shown.iter().enumerate() {
            let held = granted.get(secret.id.as_str()).map_or(&[][..], Vec::as_slice);
            let edit = model.staged.get(&Pair::new(&service.id, &secret.id));
            let dense = width < WITH_VERSION;
            let text = match edit {
                Some(Edit::Add(_)) if dense => accent("+"),
                Some(Edit::Remove) if dense => accent("-"),
                Some(edit) => staged(edit),
                None => cell(model, &tasks, service, secret, held, dense),
            };
            canvas.text((x(at), y), width - 1, text);
            let selected =
                services.selected.as_ref() == Some(&service.id) && secrets.selected.as_ref() == Some(&secret.id);
            if selected {
                canvas.highlight(Rect::new(x(at), y, width - 1, 1));
            }
        }
    }
    let below = Rect { y: inner.y + head_lines, height, ..inner };
    canvas.geometry.viewport(ListId::Matrix, services).set_lines(below, from..from + rows.len());
}

/// The secrets across, with short headings.
struct Columns<'a> {
    shown: Vec<&'a Secret>,
    /// What all headings have in common.
    common: String,
    /// Each has two lines. The second is empty if the first has the whole name.
    heads: Vec<[String; 2]>,
    width: u16,
    /// The width of the column of service names, which has the common part as its heading.
    name: u16,
    /// The number of secrets that fit side by side.
    per_page: usize,
}

/// Returns the page of secrets that contains the selected one. Headings take two lines if more secrets fit that way.
fn columns<'a>(model: &'a Model, secrets: &List, room: u16) -> Columns<'a> {
    let [whole, broken] = [false, true].map(|may_break| narrowest_columns(model, secrets, room, may_break));
    if whole.per_page >= broken.per_page.min(secrets.keys.len()) { whole } else { broken }
}

fn narrowest_columns<'a>(model: &'a Model, secrets: &List, room: u16, may_break: bool) -> Columns<'a> {
    let at = secrets.position().unwrap_or(0);
    let services = model.cluster.services.values();
    let widest = services.map(|service| SafeText::new(format::service_name(service)).width()).max();
    let needed = |text: usize| extent(text + 3).clamp(12, NAME_MAX);
    let with_name = |width: u16, name: u16| {
        let count = usize::from((room.saturating_sub(name + 2) / width).max(1));
        let page = secrets.keys.iter().skip(at / count * count).take(count);
        let shown: Vec<&Secret> = page.filter_map(|id| model.cluster.secrets.get(id)).collect();
        let (common, heads) =
            names::without_common(&shown.iter().map(|secret| secret.name.as_str()).collect::<Vec<_>>());
        let longest = if may_break { usize::from(width - 1) } else { usize::MAX };
        let heads = heads.iter().map(|head| names::in_two_lines(head, longest)).collect();
        Columns { shown, common, heads, width, name, per_page: count }
    };
    let of_width = |width: u16| {
        let name = needed(widest.unwrap_or(0));
        let found = with_name(width, name);
        let common = needed(SafeText::new(&found.common).width());
        if common > name { with_name(width, common) } else { found }
    };
    let fits = |columns: &Columns<'_>| {
        columns.heads.iter().flatten().all(|head| SafeText::new(head).width() < usize::from(columns.width))
    };
    CELLS.into_iter().map(of_width).find(fits).unwrap_or_else(|| of_width(CELLS[CELLS.len() - 1]))
}

fn staged(edit: &Edit) -> Text {
    accent(match edit {
        Edit::Add(_) => "+ access",
        Edit::Remove => "- remove",
    })
}

fn cell(
    model: &Model,
    tasks: &grants::Tasks<'_>,
    service: &Service,
    secret: &Secret,
    held: &[&Grant],
    dense: bool,
) -> Text {
    let Some(grant) = held.first() else { return dim(sign::NOTHING) };
    let version = grants::version(secret, grant);
    let tasks = tasks.of_service(&service.id);
    let is_settled =
        held.iter().all(|grant| grants::is_settled(&model.cluster, tasks, grant, grants::version(secret, grant)));
    let mark = if is_settled { good(sign::GOOD) } else { warning(sign::WAITING) };
    if dense {
        return mark;
    }
    let more = if held.len() > 1 { format!(" {} files", held.len()) } else { String::new() };
    mark + plain(format!(" v{version}{more}"))
}

/// Draws the details of the selected pair, and its staged change.
fn selected(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some((service, secret)) = selected_pair(model) else { return };
    let name = format::service_name(service);
    let title = format!("{name} {} {}", sign::INTO, secret.name);
    let inner = canvas.section(area, title, Text::default(), false);
    let granted = grants::by_secret(service).remove(secret.id.as_str()).unwrap_or_default();
    let cell = Pair::new(&service.id, &secret.id);
    let mut lines: Vec<Text> = granted.iter().map(|grant| grant_summary(model, service, secret, grant)).collect();
    match model.staged.get(&cell) {
        Some(edit) => {
            let grant = edit.grant().map_or_else(Text::default, |grant| plain(format!(", as {}", file(grant))));
            lines.insert(0, staged(edit) + grant);
        }
        None if granted.is_empty() => lines.push(dim(format!("{name} may not read it; space marks it for access"))),
        None => {}
    }
    let others = model.cluster.services_granted(&secret.id).filter(|other| other.id != service.id);
    let others: Vec<String> = others.map(|other| format::service_name(other).to_owned()).collect();
    lines.push(dim(if others.is_empty() {
        "no other service reads it".to_owned()
    } else {
        format!("also read by {}", copies::list(&others))
    }));
    canvas.lines(inner, lines);
}

/// Draws what the marks would do, one line each.
fn staged_changes(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let note = accent(format!("{} not sent: y shows their plan", format::count(model.staged.len(), "mark")));
    let inner = canvas.section(area, "What will happen", note, false);
    let view = &model.cluster;
    let tasks = grants::Tasks::of(view, |id| model.staged.keys().any(|pair| pair.service_id == id));
    let row = |(Pair { service_id, secret_id }, edit): (&Pair, &Edit)| {
        let name = view.services.get(service_id).map_or("", format::service_name);
        let secret = view.secrets.get(secret_id).map_or("", |secret| secret.name.as_str());
        let effect = match edit {
            Edit::Add(grant) => plain(format!("get {secret} as /run/secrets/{}", grant.target)),
            Edit::Remove => warning(format!("lose {secret}")),
        };
        let tasks = format::count(tasks.of_service(service_id).len(), "task");
        vec![strong(name), plain(tasks), effect]
    };
    let rows: Vec<Vec<Text>> = model.staged.iter().take(inner.height.into()).map(row).collect();
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
}

fn file(grant: &Grant) -> String {
    let mode = format::mode(grant.mode);
    let owner = format!("{}:{}", grant.uid, grant.gid);
    format!("/run/secrets/{}, {mode}, {owner}, {}", grant.target, service::on_rotation(grant))
}

fn grant_summary(model: &Model, service: &Service, secret: &Secret, grant: &Grant) -> Text {
    let tasks = grants::Tasks::of(&model.cluster, |id| id == service.id);
    let tasks = tasks.of_service(&service.id);
    let proven = grants::proven(&model.cluster, tasks, grant, grants::version(secret, grant));
    let figure = format!(
        "{proven} of {} {} it",
        format::count(tasks.len(), "task"),
        if tasks.len() == 1 { "has" } else { "have" }
    );
    let figure = if proven == tasks.len() { dim(figure) } else { bad(figure) };
    plain(format!("{}   ", file(grant))) + figure
}
