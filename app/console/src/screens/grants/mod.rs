//! Draws the Grants screen: the matrix of secrets and services, what is selected or marked in it, and the tree of
//! everyone who can read the selected secret.

mod cell;
mod columns;
mod labels;
mod matrix;
mod panel;
mod tree;

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::format;

use super::Canvas;
use super::parts::layout::{
    BLANK_LINE, TITLE_HEIGHT, blank_line_if, first_lines, free_space, rows_that_fit, split_columns,
};
use super::parts::{list, tabs};
use crate::model::size::WIDEST;
use crate::model::{FOLDED_ROWS_KEY, List, ListId, Model, group_name};
use crate::rows::lists::secrets::versions::history_table;
use crate::rows::lists::services::grants::{is_default_view, secrets_of_row, selected_pair};
use crate::rows::lists::services::service::grants_table;
use crate::widgets::{Column, Text, below, dim, plain, table, to_u16, warning};
use matrix::Matrix;

/// The minimum width of the side panel that shows the legend and the selected cell. With less space beside the matrix,
/// the panel is left out.
const MIN_PANEL_WIDTH: u16 = 44;
/// The matrix gets five eighths of the screen's height, but at least this many lines.
const MIN_MATRIX_HEIGHT: u16 = 5;
/// The minimum height for the extra tables at the bottom of a large screen: the selected service's secrets, and the
/// selected secret's history.
const MIN_RELATED_HEIGHT: u16 = 8;
/// If the screen has at least this many lines, a blank line is added below each section title.
const MIN_SPACIOUS_HEIGHT: u16 = 28;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let (Some(services), Some(secrets)) = (model.list(ListId::Matrix), model.list(ListId::MatrixSecrets)) else {
        return;
    };
    // Both lists of this screen are axes of the matrix, so the matrix always has the focus.
    let inner = tabs::draw_section(canvas, area, model, summary(model, services, secrets), true);
    if secrets.keys.is_empty() {
        canvas.lines(inner, [dim(empty_matrix_message(model, services, secrets))]);
        return;
    }
    let is_spacious = area.height >= MIN_SPACIOUS_HEIGHT;
    let inner = below(inner, blank_line_if(is_spacious));

    // The tree of readers below the matrix differs in size from secret to secret. The matrix's height must not depend
    // on it, or the layout would jump whenever the selection moves.
    let matrix_area = first_lines(inner, (inner.height.saturating_mul(5) / 8).max(MIN_MATRIX_HEIGHT));
    let matrix = Matrix::new(canvas, matrix_area, model, services, secrets);
    matrix.draw(canvas);

    let max_panel_width = (area.width / 2).max(MIN_PANEL_WIDTH);
    let panel_width = area.width.saturating_sub(matrix.width()).min(max_panel_width);
    let free_area = if panel_width >= MIN_PANEL_WIDTH {
        let upper_area = first_lines(matrix_area, matrix.height().max(panel::MIN_HEIGHT));
        let [_, panel_area] = split_columns(upper_area, area.width - panel_width);
        panel::draw(canvas, panel_area, model, &matrix.visible_states());
        below(inner, upper_area.height + BLANK_LINE)
    } else {
        matrix.draw_short_legend(canvas);
        draw_edits_below_matrix(canvas, below(inner, matrix.height() + BLANK_LINE), model)
    };

    let selected_key = secrets.selected.as_deref().unwrap_or_default();
    draw_selected_row(canvas, free_area, model, selected_key, is_spacious);
}

/// Lists the grants that the user has marked to be added or removed, using at most half of the area. This is for
/// screens that are too narrow for the side panel. Returns the area below.
fn draw_edits_below_matrix(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    if model.staged.is_empty() {
        return area;
    }
    let height = to_u16(model.staged.len()).saturating_add(TITLE_HEIGHT).min(area.height / 2);
    panel::draw_marked_edits(canvas, first_lines(area, height), model);
    below(area, height)
}

/// Draws the details of the selected matrix row. That row is a secret, a group of secrets, or the summary row for the
/// secrets that have no grant.
fn draw_selected_row(canvas: &mut Canvas<'_>, area: Rect, model: &Model, key: &str, is_spacious: bool) {
    if let Some(secret) = model.cluster.secrets.get(key) {
        tree::draw(canvas, area, model, secret, is_spacious);
        draw_related(canvas, free_space(canvas, area), model, secret);
    } else if let Some(prefix) = group_name(key) {
        draw_group(canvas, area, model, prefix, &secrets_of_row(model, key));
    } else if key == FOLDED_ROWS_KEY {
        let inner = canvas.section(area, "Not granted to any service", Text::default());
        canvas.lines(inner, [dim("enter lists the first of them, and / finds any of them")]);
    }
}

/// Lists the secrets of a group, each with the services that read it.
fn draw_group(canvas: &mut Canvas<'_>, area: Rect, model: &Model, prefix: &str, secrets: &[&Secret]) {
    let note = dim(format::count(secrets.len(), "granted secret"));
    let inner = canvas.section(area, format!("Services that read {prefix}*"), note);

    let visible_count = rows_that_fit(secrets.len(), inner.height.into());
    let mut rows = Vec::new();
    for secret in &secrets[..visible_count] {
        let short_name = secret.name.strip_prefix(prefix).unwrap_or_default();
        let services = model.states.granted_service_names(&secret.id);
        let names = Vec::from_iter(services.split(", ").map(|name| name.strip_prefix(prefix).unwrap_or(name)));
        rows.push(vec![
            plain(short_name),
            dim(format!("{}: {}", format::count(names.len(), "service"), names.join(", "))),
        ]);
    }
    if visible_count < secrets.len() {
        rows.push(vec![dim(format!("{} more", format::number(secrets.len() - visible_count)))]);
    }
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled()], &rows);
}

/// Fills the rest of a large screen with the selected service's secrets and the selected secret's history.
fn draw_related(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model, secret: &Secret) {
    if area.height < MIN_RELATED_HEIGHT || area.width < WIDEST {
        return;
    }
    if let Some((service, _)) = selected_pair(model) {
        let title = format!("Secrets of {}", format::service_name(service));
        area = list::draw_static(canvas, area, &title, Text::default(), &grants_table(model, &service.id));
    }
    let title = format!("History of {}", secret.name);
    list::draw_static(canvas, area, &title, Text::default(), &history_table(model, &[secret]));
}

/// Returns the note for the screen's heading. It gives the totals of the whole matrix, or says how much of the matrix
/// is shown if it is filtered or sorted.
fn summary(model: &Model, services: &List, secrets: &List) -> Text {
    if is_default_view(model, secrets) {
        return dim(grant_totals(model));
    }
    let mut total_secrets = format::count(model.cluster.secret_count(), "secret");
    if model.secrets.has_configs() {
        total_secrets = format!("{total_secrets} and configs");
    }
    let filter = [services.filter.text(), secrets.filter.text()].concat();
    if filter.is_empty() {
        return dim(format!("{} of {total_secrets}", secrets.count_label())) + list::settings_note(secrets, &[]);
    }
    let total_services = format::count(services.total, "service");
    warning(format!(
        "only '{filter}': {} of {total_secrets}, {} of {total_services}",
        secrets.count_label(),
        services.count_label()
    ))
}

/// Returns a text such as `9 grants: 6 of 11 secrets and 1 config, 6 services`.
fn grant_totals(model: &Model) -> String {
    let view = &model.cluster;
    let index = &model.screen_cache.grants;
    let services_by_granted_secret = &index.services;
    let granted_secrets_and_configs = services_by_granted_secret.len();
    let granted_secrets = format::number(granted_secrets_and_configs - index.config_count);
    let total_secrets = format::count(view.secret_count().saturating_sub(model.secrets.config_count()), "secret");
    let configs = match index.config_count {
        0 => String::new(),
        count => format!(" and {}", format::count(count, "config")),
    };
    let services = format::count(view.services.len(), "service");
    format!("{}: {granted_secrets} of {total_secrets}{configs}, {services}", format::count(index.grant_count, "grant"))
}

fn empty_matrix_message(model: &Model, services: &List, secrets: &List) -> &'static str {
    if model.problems_only {
        "no secret has a problem; press ! to show all"
    } else if !services.filter.is_empty() {
        "these services have no grants; esc clears the filter"
    } else if !secrets.filter.is_empty() {
        "no service or secret matches the filter; esc clears it"
    } else {
        "nothing to grant yet: create a service and a secret first"
    }
}
