//! Draws the column beside the map: the secrets in memory, the versions of the selected one, and the legend.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::VersionScope;
use wardroom_api::v1::{Secret, Version, VersionState};
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::{ErasureStatus, swarm};
use wardroom_view::due::{self, Renewal};
use wardroom_view::{Capabilities, format, managers, members, secrets, sources, time};

use super::{DrawContext, first_steps, running_rotation};
use crate::model::{ListId, Model};
use crate::rows::lists;
use crate::rows::lists::cluster::files::{Distribution, File, FileState};
use crate::rows::lists::cluster::memory;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, HEADINGS_HEIGHT, MARGIN, TITLE_HEIGHT, first_lines, wrap_width};
use crate::screens::parts::list;
use crate::theme::symbol;
use crate::widgets::{Text, bad, below, dim, plain, to_u16};

/// Only this many secret names are measured to choose the width of the list beside the map, so that a long list does
/// not slow down each frame.
const MAX_NAMES_MEASURED: usize = 60;
/// The width that a row needs in addition to the secret's name, for margins, gaps and the symbols for its files.
const ROW_PADDING: usize = 9;
const MAX_WORKERS_WITH_TASKS: usize = 6;
const MIN_COLUMN_WIDTH: u16 = 23;
const MAX_COLUMN_WIDTH: u16 = 44;
/// The width of the labels, such as `granted to`, in the details of the secret that is selected beside the map.
const LABEL_WIDTH: usize = 11;
const MAX_VERSIONS: usize = 3;
/// The height of the selected secret's details: the title, the versions, a separating line and three fields.
const DETAILS_HEIGHT: u16 = 8;
/// If fewer lines than this are left below the list, the details of the selected secret are left out.
const MIN_DETAILS_HEIGHT: u16 = 3;
const LEGEND_HEIGHT: u16 = 4;

/// The height of the list, including the line that counts the secrets that are not listed.
fn list_height(model: &Model) -> u16 {
    let screen = Rect::new(0, 0, model.size.width, model.size.height);
    let height = list::height_within(model, ListId::Memory, screen).saturating_sub(TITLE_HEIGHT);
    if memory::omitted_count(model) > 0 { height.saturating_add(1) } else { height }
}

/// Returns the width of the list of secrets beside the map: about a quarter of the screen, and more if the
/// names are long.
pub fn column_width(model: &Model, screen_width: u16) -> u16 {
    if model.first_steps().is_some() {
        return first_steps::WIDTH.max(screen_width / 4);
    }
    let ids = model.list(ListId::Memory).map_or_default(|list| list.keys.as_slice());
    let secrets = ids.iter().take(MAX_NAMES_MEASURED).filter_map(|id| model.cluster.secrets.get(id));
    let longest_name = secrets.map(|secret| secret.name.len()).max().unwrap_or(0);

    let quarter = screen_width / 4 + 2 * MARGIN;
    // Many workers are drawn without their tasks, and so need less width.
    let has_many_workers = members::workers(&model.cluster).nth(MAX_WORKERS_WITH_TASKS).is_some();
    let max_width = if has_many_workers { screen_width * 2 / 5 } else { screen_width / 3 } + 2 * MARGIN;
    let preferred_width = to_u16(longest_name + ROW_PADDING).clamp(quarter, max_width);
    preferred_width.clamp(MIN_COLUMN_WIDTH, MAX_COLUMN_WIDTH)
}

/// The height that the column of secrets beside the map can use.
pub fn preferred_height(context: &DrawContext<'_>) -> u16 {
    if context.model.first_steps().is_some() {
        first_steps::HEIGHT
    } else if context.is_spacious {
        list_height(context.model).saturating_add(BLANK_LINE + DETAILS_HEIGHT + BLANK_LINE + LEGEND_HEIGHT)
    } else if context.model.states.total_files.unknown > 0 {
        list_height(context.model).saturating_add(BLANK_LINE + LEGEND_HEIGHT)
    } else {
        list_height(context.model)
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>) {
    let model = context.model;
    if let Some(steps) = model.first_steps() {
        let area = first_steps::draw(canvas, area, model, steps);
        // With several secrets, the user has to see which one the keys act on.
        if model.cluster.secret_count() > 1 {
            draw_list(canvas, first_lines(area, list_height(model)), model);
        } else {
            first_steps::draw_explanation(canvas, area, model, steps);
        }
        return;
    }
    let distribution = match &context.selected_secret_files {
        Some(distribution) if context.is_spacious => distribution,
        _ => {
            draw_list(canvas, first_lines(area, list_height(model)), model);
            let free_area = below(area, list_height(model).saturating_add(BLANK_LINE));
            if model.states.total_files.unknown > 0 && free_area.height >= LEGEND_HEIGHT {
                canvas.lines(free_area, legend(model));
            }
            return;
        }
    };

    let max_list_height = area.height.saturating_sub(BLANK_LINE + DETAILS_HEIGHT);
    let list_area = first_lines(area, list_height(model).min(max_list_height));
    draw_list(canvas, list_area, model);

    let free_area = below(area, list_area.height + BLANK_LINE);
    if free_area.height >= MIN_DETAILS_HEIGHT {
        let inner = canvas.section(free_area, display_name(&distribution.secret.name), Text::default());
        canvas.lines(inner, detail_lines(model, distribution, wrap_width(inner)));
    }
    if free_area.height > DETAILS_HEIGHT + LEGEND_HEIGHT {
        canvas.lines(below(free_area, free_area.height - LEGEND_HEIGHT), legend(model));
    }
}

/// Draws the secrets that are on workers. If there are others, the last line counts them.
fn draw_list(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let unlisted_count = memory::omitted_count(model);
    let table_area = if unlisted_count > 0 { first_lines(area, area.height.saturating_sub(1)) } else { area };
    list::draw_body(canvas, table_area, model, ListId::Memory, &lists::table(model, ListId::Memory));

    // While the focus is elsewhere, an arrow shows which secret is selected.
    if model.focused_list() != ListId::Memory
        && let Some(list) = model.list(ListId::Memory)
    {
        let viewport = canvas.geometry.viewport(ListId::Memory, list);
        if let Some(line) = list.position().and_then(|row| viewport.line_of(row)) {
            canvas.text((area.x, area.y + HEADINGS_HEIGHT + to_u16(line)), 1, dim(symbol::INTO));
        }
    }
    if unlisted_count > 0 {
        let text = format!("+{} not on a worker", format::number(unlisted_count));
        canvas.lines(below(area, table_area.height), [dim(text)]);
    }
}

/// Returns the details shown below the list for the selected secret: its newest versions, the services that it is
/// granted to, its external source, and when it gets a new value.
fn detail_lines(model: &Model, distribution: &Distribution<'_>, width: usize) -> Vec<Text> {
    let secret = distribution.secret;
    let versions = secret.versions.iter().rev().take(MAX_VERSIONS);
    let mut lines: Vec<Text> = versions.map(|version| version_line(model, distribution, version, width)).collect();
    lines.push(match secret.versions.len().saturating_sub(MAX_VERSIONS) {
        0 => Text::default(),
        older_count => dim(format!("and {} older", format::number(older_count))),
    });

    let service_names = model.states.granted_service_names(&secret.id);
    let services = if service_names.is_empty() {
        "no service".to_owned()
    } else if LABEL_WIDTH + service_names.len() <= width {
        service_names
    } else {
        format::count(model.cluster.services_granted(&secret.id).count(), "service")
    };
    lines.push(labelled("granted to", &services));
    if let Some(source) = sources::followed_source_name(secret) {
        lines.push(labelled("origin", source));
    }
    if let Some(renewal) = renewal_line(model, secret) {
        lines.push(renewal);
    }
    lines
}

fn labelled(label: &str, value: &str) -> Text {
    dim(format!("{label:<LABEL_WIDTH$}")) + plain(value)
}

/// Says how often the secret is rotated automatically, or else when it is due. `None` if it is never due.
fn renewal_line(model: &Model, secret: &Secret) -> Option<Text> {
    Some(match due::secret_due_date(secret)? {
        (_, Renewal::Automatic { every_ms }) if every_ms > 0 => labelled("rotates", &time::every(every_ms)),
        (due_at_ms, _) => labelled("due", &time::relative(model.now_ms, due_at_ms)),
    })
}

/// The number and the state of a version, and its age on the right if that fits.
fn version_line(model: &Model, distribution: &Distribution<'_>, version: &Version, width: usize) -> Text {
    let number_width = format!("v{} ", distribution.secret.current).len();
    let text =
        plain(format!("v{} ", version.number)).padded(number_width) + version_state(model, distribution, version);
    let age = time::age(model.now_ms, version.created_at_ms);
    // After `erased`, the age would read as the time since then.
    if version.has_value() && text.width() + age.len() < width {
        text.padded(width - age.len()) + dim(age)
    } else {
        text
    }
}

/// Says where a version of the selected secret is now: in tasks, in files that must be erased, or in a Docker Swarm. If
/// it is in none of these, says whether the managers still keep it.
fn version_state(model: &Model, distribution: &Distribution<'_>, version: &Version) -> Text {
    let view = &model.cluster;
    let secret = distribution.secret;
    let files = distribution.in_memory().filter(|file| file.file_record.version == version.number);
    let (files, sent_files): (Vec<File<'_>>, Vec<File<'_>>) = files.copied().partition(File::was_held);
    let (unknown_files, files): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| file.state == FileState::Unknown);
    let (files_to_erase, files_in_use): (Vec<_>, Vec<_>) =
        files.into_iter().partition(|file| file.state == FileState::MustBeErased);
    let unknown = FileState::Unknown.symbol() + plain(format!(" {}", format::number(unknown_files.len())));
    if let Some(state) = FileState::most_urgent(&files_in_use) {
        let task_ids: BTreeSet<&str> = files_in_use.iter().map(|file| file.file_record.task_id.as_str()).collect();
        let text = state.symbol() + plain(format!(" in {}", format::count(task_ids.len(), "task")));
        return if unknown_files.is_empty() { text } else { text + plain(" ") + unknown };
    }
    if !unknown_files.is_empty() {
        return unknown + plain(" unknown");
    }
    if !files_to_erase.is_empty() {
        return bad(format!("{} {} to erase", symbol::BAD, format::number(files_to_erase.len())));
    }
    if let Some(state) = FileState::most_urgent(&sent_files) {
        return state.symbol() + plain(" not confirmed");
    }

    let copies = view.unconfirmed_copies.owned_by(&secret.id).filter(|copy| copy.version == version.number);
    if let Some(user) = swarm::users(copies).next() {
        return FileState::in_swarm(view, user.file_record).symbol() + plain(" in the Swarm");
    }

    if version.state() == VersionState::Failed {
        bad(symbol::BAD) + " failed".into()
    } else if running_rotation(model, secret).is_some_and(|rotation| rotation.to == version.number) {
        FileState::Arriving.symbol() + plain(" rolling out")
    } else if version.state() == VersionState::Current {
        dim(format!("{} current", symbol::NOTHING))
    } else if secrets::is_value_stored(view, &secret.id, version.number) {
        dim(format!("{} kept", symbol::NOTHING))
    } else if !ErasureStatus::after_revoke(view, &secret.id, VersionScope::One(version.number)).is_complete() {
        bad(symbol::BAD) + " may remain".into()
    } else if managers::may_remain_on(view, &secret.id, version.number).is_some() {
        FileState::Unknown.symbol() + plain(" unknown")
    } else {
        dim(format!("{} erased", symbol::NOTHING))
    }
}

fn legend(model: &Model) -> [Text; LEGEND_HEIGHT as usize] {
    // Unlike wardroom's workers, a Docker Swarm does not confirm what it has delivered, so its files cannot be called
    // verified.
    let verifies = Capabilities::of(&model.cluster).verifies_deliveries;
    let confirmed = if verifies { "verified" } else { "reported by Docker" };
    [
        (FileState::Verified, if model.stale_since_ms().is_some() { "at the last report" } else { confirmed }),
        (FileState::Arriving, "under way"),
        if model.states.total_files.unknown > 0 {
            (FileState::Unknown, "unknown")
        } else {
            (FileState::Old, "the old version")
        },
        (FileState::MustBeErased, "must be erased"),
    ]
    .map(|(state, meaning)| state.symbol() + dim(format!(" {meaning}")))
}
