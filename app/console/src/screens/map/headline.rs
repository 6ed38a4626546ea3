//! Says in the map's heading what is happening to the selected secret, or else where it is.

use wardroom_api::v1::{Rotation, RotationPhase};
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::swarm;
use wardroom_view::rotations::Step;
use wardroom_view::{format, rotations, secrets};

use super::{DrawContext, running_rotation};
use crate::model::{ListId, Model};
use crate::rows::lists::cluster::files::{Distribution, File, FileState};
use crate::screens::parts::list;
use crate::screens::parts::text::{first_that_fits, join_texts};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, bar, dim, good, plain, strong, warning};

/// The width of the title line that is kept for the names of the tabs.
const TABS_WIDTH: u16 = 33;
const BAR_WIDTH: usize = 8;

pub fn text(context: &DrawContext<'_>, screen_width: u16) -> Text {
    let model = context.model;
    let list_settings = model.list(ListId::Memory).map_or_default(|list| list::settings_note(list, &[]));
    if model.problems_only {
        return list::problems_only_note() + list_settings;
    }
    let Some(distribution) = &context.selected_secret_files else { return list_settings };
    let name = display_name(&distribution.secret.name);
    // If space is short, the name of the secret is left out, because the list already shows which one is selected.
    let width = usize::from(screen_width.saturating_sub(TABS_WIDTH));

    if let Some(rotation) = running_rotation(model, distribution.secret) {
        return rotation_headline(model, rotation, Step::of(&model.cluster, rotation), name, width);
    }
    let erasure_count = distribution.in_memory().filter(|file| file.must_be_erased(&model.cluster)).count();
    if erasure_count > 0 {
        // A file that was only sent may have arrived.
        let is_in_doubt = |file: &&File<'_>| file.state == FileState::Unanswered && file.file_record.erasure_pending;
        let doubtful_count = distribution.in_memory().filter(is_in_doubt).count();
        let bound = if doubtful_count > 0 { "up to " } else { "" };
        let short_text =
            bad(format!("{bound}{} must be erased", format::count(erasure_count + doubtful_count, "file")));
        let long_text = strong(name) + ": ".into() + short_text.clone();
        return if long_text.width() <= width { long_text } else { short_text };
    }
    if let Some(rotation) = model.cluster.rotation_of_secret(&distribution.secret.id)
        && rotation.phase() == RotationPhase::Done
        && rotation.erases_old
        && secrets::is_value_stored(&model.cluster, &rotation.secret_id, rotation.from)
        && model.is_in_slow_motion()
    {
        // At full speed, this step ends at once, unless something keeps the value. That is a finding then.
        return rotation_headline(model, rotation, Step::Erase, name, width);
    }
    if list_settings.width() > 0 {
        return list_settings;
    }
    location_headline(context, distribution, width)
}

/// Says where the selected secret is, in the longest wording that fits.
fn location_headline(context: &DrawContext<'_>, distribution: &Distribution<'_>, width: usize) -> Text {
    let name = display_name(&distribution.secret.name);
    let mut copies = context.model.cluster.unconfirmed_copies.owned_by(&distribution.secret.id);
    let is_in_swarm = copies.any(|copy| swarm::copy_of(copy).is_some());
    let file_count = distribution.in_memory().filter(|file| file.was_held()).count();
    let files = match distribution.in_memory().filter(|file| file.state == FileState::Unknown).count() {
        0 => format::count(file_count, "file"),
        unknown => format!("{} ({} unknown)", format::count(file_count, "file"), format::number(unknown)),
    };

    let location = if file_count > 0 {
        let total = format::count(context.workers.len(), "worker");
        format!("in {files} on {} of {total}", format::number(distribution.worker_count()))
    } else if distribution.in_memory().next().is_some() {
        "not confirmed on any worker".to_owned()
    } else if is_in_swarm {
        "only in a Docker Swarm".to_owned()
    } else if context.model.cluster.unconfirmed_copies.owned_by(&distribution.secret.id).next().is_some() {
        "on no worker, but may remain elsewhere".to_owned()
    } else {
        "not on any worker".to_owned()
    };
    let swarm_suffix = if is_in_swarm && distribution.worker_count() > 0 { ", and in a Docker Swarm" } else { "" };

    let mut wordings = vec![strong(name) + dim(format!(" is {location}{swarm_suffix}"))];
    // Offer the short wording, which gives only the number of files, only if there are no copies in a Docker Swarm. It
    // would hide those copies.
    if !is_in_swarm && file_count > 0 {
        wordings.push(strong(name) + dim(format!(" in {files}")));
    }
    first_that_fits(wordings, width).unwrap_or_else(|| dim(location))
}

/// Shows the steps of a rotation that is at the step `current`, in the longest wording that fits.
fn rotation_headline(model: &Model, rotation: &Rotation, current: Step, secret_name: &str, width: usize) -> Text {
    let versions = dim(format!("v{} {} ", rotation.from, symbol::ARROW)) + plain(format!("v{}  ", rotation.to));
    let rotations::Progress { done, watched, tasks } = progress_including_swarms(model, rotation);
    let delivered = done + watched;
    let progress = if rotation.phase() == RotationPhase::RollingBack || rotation.paused {
        let state = warning(if rotation.phase() == RotationPhase::RollingBack { "rolling back " } else { "paused " });
        let count = plain(format!("  {delivered} of {}", format::count(tasks, "task")));
        state + bar(delivered, tasks, BAR_WIDTH, Tone::Warning) + count
    } else {
        let current = if current == Step::Watch && delivered < tasks { Step::Deliver } else { current };
        let steps = Step::ALL.into_iter().filter(|step| *step != Step::Erase || rotation.erases_old);
        let steps = steps.map(|step| match step {
            _ if step < current => good(symbol::GOOD) + dim(format!(" {}", step.name())),
            _ if step > current => dim(format!("{} {}", symbol::WAITING, step.name())),
            Step::Deliver => accent(symbol::UNDER_WAY) + strong(format!(" {} {delivered}/{tasks}", step.name())),
            _ => accent(symbol::UNDER_WAY) + strong(format!(" {}", step.name())),
        });
        join_texts(steps, "  ")
    };
    let wordings = [
        strong(secret_name) + "  ".into() + versions.clone() + progress.clone(),
        versions + progress.clone(),
        plain(format!("v{} ", rotation.to)) + progress.clone(),
    ];
    first_that_fits(wordings, width).unwrap_or(progress)
}

/// Returns the progress of a rotation, counting also the tasks in Docker Swarms to which the secret is synced.
///
/// Without them, the rotation would look complete too early, because the task that syncs a Swarm has the new version
/// long before the Swarm's own tasks do.
fn progress_including_swarms(model: &Model, rotation: &Rotation) -> rotations::Progress {
    let mut progress = rotations::progress(&model.cluster, rotation);
    for user in swarm::users(model.cluster.unconfirmed_copies.owned_by(&rotation.secret_id)) {
        let version = user.file_record.version;
        let task_count = u64::from(user.service.tasks);
        if version == rotation.from || version == rotation.to {
            progress.tasks += task_count;
        }
        if version == rotation.to {
            progress.done += task_count;
        }
    }
    progress
}
