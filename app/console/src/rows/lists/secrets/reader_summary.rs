//! Summarizes in one row the tasks of a service or a stack that receive a secret. This is for screens that have no
//! space for a row per task.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Reading, Secret, Task, Version, VersionState};
use wardroom_view::order::Natural;
use wardroom_view::{evidence, format, grants, secrets, time};

use super::readers::{self, Reader};
use crate::model::Model;
use crate::rows::lists::services::tasks::is_state_unknown;
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Text, bad, dim, plain, warning};

/// The maximum number of symbols for the tasks of a service.
const TASK_DOTS_MAX: usize = 6;
/// The maximum number of workers that are listed by name. More are only counted.
const WORKERS_NAMED: usize = 3;
/// The maximum number of cells that [`cells`] returns.
pub const MAX_CELLS: usize = 4;

/// Whether any program in a set of tasks has read a secret's file, in any version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    /// A program has read it. Workers report only the first read of each version, and this is that of the newest.
    First {
        at_ms: i64,
        version: u32,
    },
    /// The workers are watching all of the files for reads, and no program has read one.
    None,
    Unknown,
}

impl Reads {
    /// Determines from the workers' reports whether, and when first, any of the tasks has read the secret.
    pub fn of(view: &ClusterView, tasks: &[&Task], secret_id: &str) -> Self {
        let all_files = tasks.iter().flat_map(|task| secrets::file_records_of_task(view, task));
        let files: Vec<_> = all_files.filter(|file| file.secret_id == secret_id).collect();
        let read_files = files.iter().filter(|file| file.reading() == Reading::Read);
        if let Some(file) = read_files.max_by_key(|file| (file.version, Reverse(file.read_at_ms))) {
            return Self::First { at_ms: file.read_at_ms, version: file.version };
        }
        let are_all_watched =
            !files.is_empty() && files.iter().all(|file| evidence::reading(view, file) == Reading::Watched);
        if are_all_watched { Self::None } else { Self::Unknown }
    }
}

/// Whether version `number` of the secret is revoked or destroyed. The number 0 means that there is no current version.
/// The result is then true if the secret once had a version.
pub fn is_revoked(secret: &Secret, number: u32) -> bool {
    if number == 0 {
        return !secret.versions.is_empty();
    }
    let state = secret.versions.iter().find(|version| version.number == number).map(Version::state);
    matches!(state, Some(VersionState::Revoked | VersionState::Destroyed))
}

/// Summarizes the tasks that read one secret file in up to four cells: a symbol per task, the version, the workers, and
/// the time of the first read. Readers in a Docker Swarm get three cells instead: their number, the oldest version
/// among them, and their location.
pub fn cells(model: &Model, secret: &Secret, readers: &[Reader<'_>]) -> Vec<Text> {
    let swarm_users: Vec<_> = readers.iter().filter_map(|reader| reader.in_swarm).collect();
    if let Some(oldest) = swarm_users.iter().min_by_key(|user| user.file_record.version) {
        let service_names: BTreeSet<&String> = swarm_users.iter().map(|user| &user.service.name).collect();
        let [_, location, version] = readers::swarm_cells(model, oldest);
        return vec![plain(format::count(service_names.len(), "service")), version, location];
    }
    let tasks: Vec<&Task> = readers.iter().filter_map(|reader| reader.task).collect();
    if tasks.is_empty() {
        return vec![dim("no running task")];
    }

    let versions: BTreeSet<u32> =
        readers.iter().map(|reader| grants::effective_version(secret, reader.grant)).collect();
    let unknown_count = tasks.iter().filter(|task| is_state_unknown(model, task)).count();
    let verified_count = readers.iter().filter(|reader| is_verified(model, secret, reader)).count();
    let groups = [
        Dots { count: verified_count, symbol: symbol::GOOD, tone: Tone::Good },
        Dots { count: tasks.len() - verified_count - unknown_count, symbol: symbol::UNDER_WAY, tone: Tone::Accent },
        Dots { count: unknown_count, symbol: symbol::UNKNOWN, tone: Tone::Warning },
    ];
    vec![
        dots(&groups, TASK_DOTS_MAX),
        match Vec::from_iter(versions)[..] {
            [version] if unknown_count > 0 && version > 0 && !is_revoked(secret, version) => {
                warning(format!("v{version}, {} unknown", format::number(unknown_count)))
            }
            [version] => version_text(secret, version, verified_count, tasks.len()),
            ref several => plain(secrets::version_names(several.iter().copied())),
        },
        workers_text(model, &tasks),
        first_read_text(model, secret, &tasks),
    ]
}

/// Whether the reader is a task that is known to have the version that it should have.
pub fn is_verified(model: &Model, secret: &Secret, reader: &Reader<'_>) -> bool {
    let Some(task) = reader.task.filter(|task| !is_state_unknown(model, task)) else { return false };
    grants::is_verified_in_all_tasks(
        &model.cluster,
        &[task],
        reader.grant,
        grants::effective_version(secret, reader.grant),
    )
}

/// Shows the version that the tasks should have. If its delivery to some of them is not verified yet, the text counts
/// those that have it, as in `v4 in 2 of 3`.
fn version_text(secret: &Secret, version: u32, verified_count: usize, task_count: usize) -> Text {
    if is_revoked(secret, version) {
        bad(format!("{} revoked", symbol::BAD))
    } else if version == 0 {
        warning("no value")
    } else if verified_count == task_count {
        plain(format!("v{version}"))
    } else {
        warning(format!("v{version} in {} of {}", format::number(verified_count), format::number(task_count)))
    }
}

/// Lists the workers of the tasks, or counts them if there are many.
fn workers_text(model: &Model, tasks: &[&Task]) -> Text {
    let ids: BTreeSet<&str> = tasks.iter().map(|task| task.node_id.as_str()).filter(|id| !id.is_empty()).collect();
    if ids.len() > WORKERS_NAMED {
        return plain(format::count(ids.len(), "worker"));
    }
    let mut names: Vec<&str> = ids.into_iter().map(|id| model.cluster.hostname(id)).collect();
    names.sort_by_key(|name| Natural(*name));
    plain(names.join(", "))
}

fn first_read_text(model: &Model, secret: &Secret, tasks: &[&Task]) -> Text {
    match Reads::of(&model.cluster, tasks, &secret.id) {
        Reads::First { at_ms, version } => {
            let earlier = if version == secret.current { String::new() } else { format!("v{version}, ") };
            plain(format!("{earlier}{} ago", time::age(model.now_ms, at_ms)))
        }
        Reads::None => warning("not read"),
        Reads::Unknown => dim("-"),
    }
}
