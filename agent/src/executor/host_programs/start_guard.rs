//! Keeps systemd from starting a unit without a revoked file, because its program may then ask for no password.
//!
//! `Restart=`, another unit's `Wants=` and a package upgrade all start a unit without asking the worker. So the unit
//! gets a drop-in under `/run`, which is also the only record: an operator who deletes it may run the unit as it is.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::observe::hook_units;
use super::unit_state::{UnitState, ask_systemd};
use super::{dependents, only_reloads};
use crate::executor::Job;
use crate::files::Target;

const RUNTIME_UNITS: &str = "/run/systemd/system";
const ASSERTION: &str = "AssertPathExists=";
const HEADER: &str = "# wardroom removes this file when the revoked secret is replaced. If the unit is safe without it,
# delete this file and run `systemctl daemon-reload`.\n";

/// Guards the hook's units against the loss of `targets`, which are files in `dir`.
pub(super) async fn add(job: &Job, dir: &Path, targets: &BTreeSet<String>) {
    let targets = targets.iter().filter_map(|target| Target::parse(target).ok());
    let paths: Vec<PathBuf> = targets.map(|target| dir.join(target.as_str())).collect();
    if paths.is_empty() {
        return;
    }
    let drop_ins = units(job).await.into_iter().map(|unit| drop_in(job, &Path::new(RUNTIME_UNITS).join(unit + ".d")));
    edit(drop_ins.collect(), |guarded| guarded.extend(paths.clone())).await;
}

/// Forgets the files that are back.
pub(super) async fn release(job: &Job) {
    edit(existing_drop_ins(job), |guarded| guarded.retain(|path| !path.exists())).await;
}

pub(super) async fn remove(job: &Job) {
    edit(existing_drop_ins(job), BTreeSet::clear).await;
}

/// The full names of the units whose programs use the files.
async fn units(job: &Job) -> BTreeSet<String> {
    let mut lists = Vec::new();
    for unit in hook_units(job) {
        if let Some(state) = UnitState::of(unit).await {
            let property = if state.get("Id").ends_with(".target") { "ConsistsOf" } else { "Id" };
            lists.push(state.get(property).to_owned());
        }
    }
    // A pidfile does not tell which unit is its own.
    if hook_units(job).is_empty()
        && only_reloads(job)
        && let Some(state) = UnitState::of(&dependents::files_unit(job)).await
    {
        lists.extend(["BoundBy", "RequiredBy"].map(|relation| state.get(relation).to_owned()));
    }
    lists.join(" ").split_whitespace().filter(|name| name.ends_with(".service")).map(str::to_owned).collect()
}

fn drop_in(job: &Job, dir: &Path) -> PathBuf {
    dir.join(format!("wardroom-{}.conf", job.task))
}

fn existing_drop_ins(job: &Job) -> Vec<PathBuf> {
    let entries = fs::read_dir(RUNTIME_UNITS).into_iter().flatten().flatten();
    entries.map(|entry| drop_in(job, &entry.path())).filter(|path| path.exists()).collect()
}

async fn edit(drop_ins: Vec<PathBuf>, change: impl Fn(&mut BTreeSet<PathBuf>)) {
    let mut has_changed = false;
    for drop_in in drop_ins {
        let old = parse(&fs::read_to_string(&drop_in).unwrap_or_default());
        let mut new = old.clone();
        change(&mut new);
        if new != old {
            has_changed = true;
            if let Err(error) = save(&drop_in, &new) {
                let path = drop_in.display();
                tracing::error!(%error, %path, "cannot change whether the unit may start without a revoked file");
            }
        }
    }
    if has_changed {
        ask_systemd(&["daemon-reload"]).await;
    }
}

fn parse(text: &str) -> BTreeSet<PathBuf> {
    text.lines().filter_map(|line| Some(line.strip_prefix(ASSERTION)?.replace("%%", "%").into())).collect()
}

fn save(drop_in: &Path, paths: &BTreeSet<PathBuf>) -> io::Result<()> {
    if paths.is_empty() {
        return fs::remove_file(drop_in);
    }
    let assertions = paths.iter().map(|path| format!("{ASSERTION}{}\n", path.to_string_lossy().replace('%', "%%")));
    // With `Restart=no`, a crash stays a failure, and does not depend on systemd checking the assertions again.
    let text = format!("{HEADER}[Service]\nRestart=no\n[Unit]\n{}", assertions.collect::<Vec<_>>().concat());
    fs::create_dir_all(drop_in.parent().unwrap_or(drop_in))?;
    fs::write(drop_in, text)
}
