//! Reports programs that still use a value which was rotated, was revoked or is no longer granted.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Service, Task, TaskState};

use super::{About, Check, Findings, Severity};
use crate::{format, reads, rotations, secrets};

/// The least time that a program gets to read a new value, because many poll their files.
const POLL_MS: i64 = 60_000;

/// Why a program should no longer have the value that it has read.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    GrantRemoved,
    Revoked(u32),
    Rotated,
}

/// Reports running programs that still use an old value: the secret was rotated longer ago than the service's monitor
/// time and [`POLL_MS`], or is no longer granted. Not reported during a rotation or an update, whose progress shows the
/// same.
pub(super) fn add_findings(
    view: &ClusterView,
    service: &Service,
    tasks: &[&Task],
    now_ms: i64,
    findings: &mut Findings,
) {
    let Some(spec) = &service.spec else { return };
    let monitor_ms = i64::try_from(spec.update_or_default().monitor_ms).unwrap_or(i64::MAX);
    // The names of tasks, by the id of the secret.
    let mut old: BTreeMap<(&str, Change), BTreeSet<&str>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.state() == TaskState::Running) {
        for read in reads::used(view, task) {
            let target = read.insertion().map_or(read.target.as_str(), |insertion| insertion.input);
            let Some(file) = task.files.iter().find(|file| file.target == target) else {
                let is_granted = spec.grants.iter().any(|it| it.target == target && it.secret_id == read.secret_id);
                let change = if is_granted { Change::Revoked(read.version) } else { Change::GrantRemoved };
                old.entry((&read.secret_id, change)).or_default().insert(&task.name);
                continue;
            };
            let present = secrets::file_record(view, task, file).filter(|present| secrets::is_proof(present));
            let had_time =
                present.is_some_and(|present| now_ms >= present.since_ms.saturating_add(monitor_ms.max(POLL_MS)));
            if had_time && (&read.secret_id, read.version) != (&file.secret_id, file.version) {
                old.entry((&file.secret_id, Change::Rotated)).or_default().insert(&task.name);
            }
        }
    }
    for ((secret_id, change), names) in old {
        let rotation = view.rotation_of_secret(secret_id);
        if rotation.is_some_and(rotations::is_running) {
            continue;
        }
        // A summary may not have the secret itself.
        let held = || view.file_records_of_secret(secret_id).next().map(|file_record| &file_record.secret_name);
        let secret = view.secrets.get(secret_id).map(|secret| &secret.name).or_else(held);
        let secret = secret.map_or(secret_id, String::as_str);
        let name = format::service_name(service);
        let names = names.into_iter().collect::<Vec<_>>().join(", ");
        let what = match change {
            Change::GrantRemoved => format!("service {name} still uses {secret}, although the grant was removed"),
            Change::Revoked(number) => format!("service {name} still uses {secret}, although v{number} was revoked"),
            Change::Rotated => format!("service {name} still uses an earlier value of {secret}"),
        };
        let when = if change == Change::Rotated { "before the rotation, but not since" } else { "earlier" };
        let why = format!("{names} read it {when}");
        let command = reads::renewal(spec, secret);
        let key = Check::EarlierValue.about(format!("{name}/{secret}"));
        findings.add(Severity::Warning, key, what, About::Service(service.id.clone())).why(why).command(command);
    }
}
