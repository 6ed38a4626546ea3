//! Sums up the tasks that have one file of a secret, for screens that have no room for a row per task.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Reading, Secret, Task, Version, VersionState};
use wardroom_view::order::Natural;
use wardroom_view::{format, grants, secrets, time};

use super::readers::{self, Reader};
use crate::model::Model;
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Text, bad, dim, plain, warning};

/// Beyond these numbers, the tasks and the workers of a service are counted.
const DOTS: usize = 6;
const WORKERS_NAMED: usize = 3;
/// The most that [`cells`] returns.
pub const CELLS: usize = 4;

/// Whether the programs of some tasks have read any version of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    /// With the time of the latest read.
    Last(i64),
    None,
    Unknown,
}

impl Reads {
    pub fn of(view: &ClusterView, tasks: &[&Task], secret_id: &str) -> Self {
        let file_records = tasks.iter().flat_map(|task| secrets::file_records_of(view, task));
        let file_records: Vec<_> = file_records.filter(|file_record| file_record.secret_id == secret_id).collect();
        let reads = file_records.iter().filter(|file_record| file_record.reading() == Reading::Read);
        match reads.map(|file_record| file_record.read_at_ms).max() {
            Some(at_ms) => Self::Last(at_ms),
            None if !file_records.is_empty() && file_records.iter().all(|it| it.reading() == Reading::Watched) => {
                Self::None
            }
            None => Self::Unknown,
        }
    }
}

/// Whether that version is gone. A revoked secret has no current version, for which 0 stands.
pub fn is_revoked(secret: &Secret, version: u32) -> bool {
    if version == 0 {
        return !secret.versions.is_empty();
    }
    let mut states = secret.versions.iter().filter(|known| known.number == version).map(Version::state);
    matches!(states.next(), Some(VersionState::Revoked | VersionState::Destroyed))
}

/// The tasks, their version, their workers and their last read. Cells that do not apply are left out at the end.
pub fn cells(model: &Model, secret: &Secret, file: &[Reader<'_>]) -> Vec<Text> {
    let view = &model.cluster;
    let grant = file[0].grant;
    let users: Vec<_> = file.iter().filter_map(|reader| reader.in_swarm).collect();
    if let Some(oldest) = users.iter().min_by_key(|user| user.file_record.version) {
        let names: BTreeSet<&String> = users.iter().map(|user| &user.service.name).collect();
        let [_, place, has] = readers::swarm_cells(model, oldest);
        return vec![plain(format::count(names.len(), "service")), has, place];
    }
    let tasks: Vec<&Task> = file.iter().filter_map(|reader| reader.task).collect();
    if tasks.is_empty() {
        return vec![dim("no running task")];
    }
    let version = grants::version(secret, grant);
    let verified = grants::verified(view, &tasks, grant, version);
    let has = match version {
        _ if is_revoked(secret, version) => bad(format!("{} revoked", symbol::BAD)),
        0 => warning("no value"),
        _ if verified == tasks.len() => plain(format!("v{version}")),
        _ => warning(format!("v{version} in {} of {}", format::number(verified), format::number(tasks.len()))),
    };
    let groups = [
        Dots { count: verified, symbol: symbol::GOOD, tone: Tone::Good },
        Dots { count: tasks.len() - verified, symbol: symbol::UNDER_WAY, tone: Tone::Accent },
    ];
    let read = match Reads::of(view, &tasks, &secret.id) {
        Reads::Last(at_ms) => plain(format!("{} ago", time::age(model.now_ms, at_ms))),
        Reads::None => warning("not read"),
        Reads::Unknown => dim("-"),
    };
    vec![dots(&groups, DOTS), has, workers(model, &tasks), read]
}

fn workers(model: &Model, tasks: &[&Task]) -> Text {
    let ids: BTreeSet<&str> = tasks.iter().map(|task| task.node_id.as_str()).filter(|id| !id.is_empty()).collect();
    if ids.len() > WORKERS_NAMED {
        return plain(format::count(ids.len(), "worker"));
    }
    let mut names: Vec<&str> = ids.into_iter().map(|id| model.cluster.hostname(id)).collect();
    names.sort_by_key(|name| Natural(*name));
    plain(names.join(", "))
}
