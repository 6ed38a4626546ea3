//! Draws the column beside the map: the secrets in memory, the versions of the selected one, and the legend.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::{Secret, Version, VersionState};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::{Erasure, swarm};
use wardroom_view::due::{self, Renewal};
use wardroom_view::{Capabilities, format, rotations, secrets, sources, time};

use super::DrawContext;
use crate::model::{ListId, Model};
use crate::rows::lists;
use crate::rows::lists::cluster::files::{Distribution, File, FileState};
use crate::rows::lists::cluster::memory;
use crate::screens::Canvas;
use crate::screens::parts::{list, tips};
use crate::theme::symbol;
use crate::widgets::{Text, bad, below, dim, plain, to_u16};

const NAMES_MEASURED: usize = 60;
const LABEL_WIDTH: usize = 11;
const VERSIONS_SHOWN: usize = 3;
/// The title, the versions, an empty line and three facts.
const FACTS_HEIGHT: u16 = 8;
const LEGEND_HEIGHT: u16 = 4;

fn list_height(model: &Model) -> u16 {
    let rows = model.list(ListId::Memory).map_or(0, |list| list.keys.len());
    to_u16(rows.max(1)).saturating_add(1 + u16::from(memory::left_out(model) > 0))
}

/// A quarter of the screen, and up to a third for long names.
pub fn width(model: &Model, all: u16) -> u16 {
    let keys = model.list(ListId::Memory).into_iter().flat_map(|list| list.keys.iter().take(NAMES_MEASURED));
    let names = keys.filter_map(|id| model.cluster.secrets.get(id)).map(|secret| secret.name.len());
    let needed = to_u16(names.max().unwrap_or(0) + 9);
    needed.min(all / 3 + 2).max(all / 4 + 2).clamp(23, 44)
}

pub fn wanted_height(draw_context: &DrawContext<'_>) -> u16 {
    if draw_context.model.is_first_visit() {
        return tips::WELCOME_HEIGHT;
    }
    list_height(draw_context.model).saturating_add(if draw_context.is_roomy {
        FACTS_HEIGHT + LEGEND_HEIGHT + 2
    } else {
        0
    })
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>) {
    let model = draw_context.model;
    if model.is_first_visit() {
        return tips::welcome(canvas, area);
    }
    let for_facts = if draw_context.is_roomy && draw_context.distribution.is_some() { FACTS_HEIGHT + 1 } else { 0 };
    let height = list_height(model).min(area.height.saturating_sub(for_facts));
    let left_out = memory::left_out(model);
    let rows = Rect { height: height.saturating_sub(u16::from(left_out > 0)), ..area };
    list::draw_body(canvas, rows, model, ListId::Memory, &lists::table(model, ListId::Memory));
    // The selected secret stays marked while the keys move among the machines.
    if let Some(list) = model.list(ListId::Memory).filter(|_| model.focused() != ListId::Memory) {
        let viewport = canvas.geometry.viewport(ListId::Memory, list);
        if let Some(line) = list.position().and_then(|at| viewport.line_of(at)) {
            canvas.text((rows.x, rows.y + 1 + to_u16(line)), 1, dim(symbol::INTO));
        }
    }
    if left_out > 0 {
        let text = format!("{} not on a worker", format::number(left_out));
        canvas.lines(below(Rect { height, ..area }, rows.height), [dim(text)]);
    }
    let Some(distribution) = draw_context.distribution.as_ref().filter(|_| draw_context.is_roomy) else { return };
    let rest = below(area, height + 1);
    if rest.height > 2 {
        let inner = canvas.section(rest, shown(&distribution.secret.name), Text::default(), false);
        canvas.lines(inner, facts(model, distribution, inner.width.saturating_sub(2).into()));
    }
    if rest.height > FACTS_HEIGHT + LEGEND_HEIGHT {
        canvas.lines(below(rest, rest.height - LEGEND_HEIGHT), legend(model));
    }
}

fn facts(model: &Model, distribution: &Distribution<'_>, width: usize) -> Vec<Text> {
    let secret = distribution.secret;
    let versions = secret.versions.iter().rev().take(VERSIONS_SHOWN);
    let mut lines: Vec<Text> = versions.map(|version| version_line(model, distribution, version, width)).collect();
    lines.push(match secret.versions.len().saturating_sub(VERSIONS_SHOWN) {
        0 => Text::default(),
        older => dim(format!("and {} older", format::number(older))),
    });
    let fact = |name: &str, value: String| dim(format!("{name:<LABEL_WIDTH$}")) + plain(value);
    let readers = match model.states.readers(&secret.id) {
        names if names.is_empty() => "no service".to_owned(),
        names if LABEL_WIDTH + names.len() <= width => names,
        _ => format::count(model.cluster.services_granted(&secret.id).count(), "service"),
    };
    lines.push(fact("granted to", readers));
    lines.extend(sources::source_of(secret).map(|source| fact("origin", source.to_owned())));
    lines.extend(renewal(model, secret).map(|(name, value)| fact(name, value)));
    lines
}

fn renewal(model: &Model, secret: &Secret) -> Option<(&'static str, String)> {
    Some(match due::of_secret(secret)? {
        (_, Renewal::Automatic { every_ms }) if every_ms > 0 => ("rotates", time::every(every_ms)),
        (at_ms, _) => ("due", time::relative(model.now_ms, at_ms)),
    })
}

fn version_line(model: &Model, distribution: &Distribution<'_>, version: &Version, width: usize) -> Text {
    let view = &model.cluster;
    let secret = distribution.secret;
    let files: Vec<File<'_>> =
        distribution.in_memory().filter(|file| file.file_record.version == version.number).copied().collect();
    let (left, files): (Vec<File<'_>>, Vec<File<'_>>) =
        files.into_iter().partition(|it| it.state == FileState::MustBeErased);
    let tasks: BTreeSet<&str> = files.iter().map(|file| file.file_record.task_id.as_str()).collect();
    let copies = view.unconfirmed_copies.of(&secret.id).filter(|copy| copy.version == version.number);
    let in_swarm = swarm::users(copies).next().map(|user| FileState::in_swarm(view, user.file_record));
    let in_swarm = in_swarm.map(|state| state.symbol() + plain(" in the Swarm"));
    let rotation = view.rotation_of_secret(&secret.id).filter(|rotation| rotations::is_running(rotation));
    let is_rolling_out = rotation.is_some_and(|rotation| rotation.to == version.number);
    let state = match FileState::of_all(&files) {
        Some(FileState::Unknown) => FileState::Unknown.symbol() + plain(" partly unknown"),
        Some(state) => state.symbol() + plain(format!(" in {}", format::count(tasks.len(), "task"))),
        None if !left.is_empty() => bad(format!("{} {} to erase", symbol::BAD, format::number(left.len()))),
        None if in_swarm.is_some() => in_swarm.unwrap_or_default(),
        None if version.state() == VersionState::Failed => bad(symbol::BAD) + " failed".into(),
        None if is_rolling_out => FileState::Arriving.symbol() + plain(" rolling out"),
        None if secrets::is_encrypted(view, &secret.id, version.number) => dim(format!("{} kept", symbol::NOTHING)),
        None if Erasure::after_revoke(view, &secret.id, version.number).is_complete() => {
            dim(format!("{} erased", symbol::NOTHING))
        }
        None => bad(symbol::BAD) + " not erased".into(),
    };
    let name = plain(format!("v{} ", version.number)).padded(format!("v{} ", secret.current).len());
    let text = name + state;
    let age = time::age(model.now_ms, version.created_at_ms);
    if text.width() + age.len() < width { text.padded(width - age.len()) + dim(age) } else { text }
}

fn legend(model: &Model) -> [Text; LEGEND_HEIGHT as usize] {
    // Docker sends no receipts.
    let done = if Capabilities::of(&model.cluster).verifies_deliveries { "verified" } else { "reported by Docker" };
    [
        (FileState::Verified, done),
        (FileState::Arriving, "under way"),
        (FileState::Old, "the old version"),
        (FileState::MustBeErased, "must be erased"),
    ]
    .map(|(state, meaning)| state.symbol() + dim(format!(" {meaning}")))
}
