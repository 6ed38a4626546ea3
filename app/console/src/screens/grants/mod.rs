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
use super::parts::{layout, list, tabs};
use crate::model::size::WIDEST;
use crate::model::{FOLD, List, ListId, Model, group_name};
use crate::rows::lists::secrets::versions::history_table;
use crate::rows::lists::services::grants::{is_complete, secrets_of_row, selected_pair};
use crate::rows::lists::services::service::grants_table;
use crate::widgets::{Column, Text, below, dim, plain, table, to_u16, warning};
use matrix::Matrix;

/// The width that the panel needs beside the matrix.
const PANEL_MIN: u16 = 44;
/// The lines that the tables below the tree need.
const RELATED_MIN: u16 = 8;
/// From this height on, empty lines set off the headings.
const ROOMY_FROM: u16 = 28;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let (Some(services), Some(secrets)) = (model.list(ListId::Matrix), model.list(ListId::MatrixSecrets)) else {
        return;
    };
    let inner = tabs::section(canvas, area, model, summary(model, services, secrets), true);
    if secrets.keys.is_empty() {
        return canvas.lines(inner, [dim(why_empty(model, services, secrets))]);
    }
    let is_roomy = area.height >= ROOMY_FROM;
    let inner = below(inner, u16::from(is_roomy));
    // The height does not depend on the tree, so that the matrix stays in place while the selection moves.
    let top = Rect { height: (inner.height.saturating_mul(5) / 8).max(inner.height.min(5)), ..inner };
    let matrix = Matrix::new(canvas, top, model, services, secrets);
    matrix.draw(canvas);

    let panel_width = area.width.saturating_sub(matrix.width()).min((area.width / 2).max(PANEL_MIN));
    let rest = if panel_width >= PANEL_MIN {
        let height = matrix.height().max(panel::HEIGHT).min(top.height);
        let [_, side] = layout::columns(Rect { height, ..top }, area.width - panel_width);
        panel::draw(canvas, side, model, &matrix.legend());
        below(inner, height + 1)
    } else {
        matrix.draw_short_legend(canvas);
        let rest = below(inner, matrix.height() + u16::from(is_roomy || matrix.height() < top.height));
        let marks = to_u16(model.staged.len());
        let height = if marks == 0 { 0 } else { marks.saturating_add(1).min(rest.height / 2) };
        panel::draw_marks(canvas, Rect { height, ..rest }, model);
        below(rest, height)
    };
    let key = secrets.selected.as_deref().unwrap_or_default();
    if let Some(secret) = model.cluster.secrets.get(key) {
        tree::draw(canvas, rest, model, secret, is_roomy);
        draw_related(canvas, below(canvas.unused(rest), 1), model, secret);
    } else if let Some(prefix) = group_name(key) {
        draw_group(canvas, rest, model, prefix, &secrets_of_row(model, key));
    } else if key == FOLD {
        let inner = canvas.section(rest, "Not granted to any service", Text::default(), false);
        canvas.lines(inner, [dim("enter lists the first of them, and / finds any of them")]);
    }
}

/// Draws the services of each secret of a group.
fn draw_group(canvas: &mut Canvas<'_>, area: Rect, model: &Model, prefix: &str, secrets: &[&Secret]) {
    let note = dim(format::count(secrets.len(), "granted secret"));
    let inner = canvas.section(area, format!("Services that read {prefix}*"), note, false);
    let room = usize::from(inner.height);
    let shown = if secrets.len() > room { room.saturating_sub(1) } else { secrets.len() };
    let cells = |secret: &&Secret| {
        vec![plain(secret.name.strip_prefix(prefix).unwrap_or_default()), dim(model.states.readers(&secret.id))]
    };
    let mut rows: Vec<Vec<Text>> = secrets[..shown].iter().map(cells).collect();
    if shown < secrets.len() {
        rows.push(vec![dim(format!("{} more", format::number(secrets.len() - shown)))]);
    }
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled()], &rows);
}

/// Fills the rest of a large screen with the selected service's secrets and the selected secret's history.
fn draw_related(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model, secret: &Secret) {
    if area.height < RELATED_MIN || area.width < WIDEST {
        return;
    }
    if let Some((service, _)) = selected_pair(model) {
        let title = format!("Secrets of {}", format::service_name(service));
        area = list::draw_static(canvas, area, &title, Text::default(), &grants_table(model, &service.id));
    }
    let title = format!("History of {}", secret.name);
    list::draw_static(canvas, area, &title, Text::default(), &history_table(model, &[secret]));
}

fn summary(model: &Model, services: &List, secrets: &List) -> Text {
    if is_complete(model, secrets) {
        return dim(granted_summary(model));
    }
    let all = format::count(model.cluster.secret_count(), "secret");
    let all = if model.secrets.has_configs() { format!("{all} and configs") } else { all };
    match [services, secrets].map(|list| list.filter.text()).concat().as_str() {
        "" => dim(format!("{} of {all}", secrets.count())) + list::condition(secrets, &[]),
        text => warning(format!(
            "only '{text}': {} of {all}, {} of {}",
            secrets.count(),
            services.count(),
            format::count(services.total, "service")
        )),
    }
}

/// `9 grants: 6 of 11 secrets and 1 config, 6 services`
fn granted_summary(model: &Model) -> String {
    let view = &model.cluster;
    let index = &model.screen_cache.grants;
    let granted = format::number(index.services.len() - index.config_count);
    let all = format::count(view.secret_count().saturating_sub(model.secrets.config_count()), "secret");
    let configs = match index.config_count {
        0 => String::new(),
        count => format!(" and {}", format::count(count, "config")),
    };
    let services = format::count(view.services.len(), "service");
    format!("{}: {granted} of {all}{configs}, {services}", format::count(index.grant_count, "grant"))
}

fn why_empty(model: &Model, services: &List, secrets: &List) -> &'static str {
    if model.problems_only {
        "no secret has a problem; press ! to show all"
    } else if !services.filter.is_empty() {
        "these services have no secrets; esc clears the filter"
    } else if !secrets.filter.is_empty() {
        "no service or secret matches the filter; esc clears it"
    } else {
        "nothing to grant yet: create a service and a secret first"
    }
}
