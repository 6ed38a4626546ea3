//! Finds the version of a secret that a task's program has read most recently.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::host_files::{IN_VARIABLES, RELOADED, short_unit_name};
use wardroom_api::legacy::Feature;
use wardroom_api::v1::{
    Executor, FileRecord, FileRecordState, MemoryCopy, OnChange, Reading, Secret, ServiceSpec, Task,
};
use wardroom_api::{ClusterView, TaskActivity, service_of};

use crate::members;
use crate::secrets;

/// The secret values that the task's program is presumably using. For each file, and for each value inside a template,
/// this returns the record of the version that the program read last.
pub fn values_in_use<'a>(view: &'a ClusterView, task: &Task) -> Vec<&'a FileRecord> {
    // Host programs that keep an earlier version are reported by their own names.
    let spec = view.services.get(&task.service_id).and_then(|service| service.spec.as_ref());
    let runs_program = spec.is_some_and(|spec| spec.executor() != Executor::Files);
    let mut latest_by_target: BTreeMap<&str, &FileRecord> = BTreeMap::new();
    for file in secrets::file_records_of_task(view, task).chain(secrets::insertions_of_task(view, task)) {
        // A process may have read a later version and dropped it, while another one has kept an earlier version.
        if file.reading() != Reading::Read || (runs_program && is_proved_unused(view, file)) {
            continue;
        }
        let latest = latest_by_target.entry(&file.target).or_insert(file);
        if file.read_at_ms >= latest.read_at_ms {
            *latest = file;
        }
    }
    latest_by_target.into_values().filter(|file| !is_proved_unused(view, file)).collect()
}

/// Whether the file is erased, and it is proved that no program has its value.
fn is_proved_unused(view: &ClusterView, file: &FileRecord) -> bool {
    file.state() == FileRecordState::Erased
        && file.memory.is_none()
        && view.cluster.as_ref().is_some_and(|cluster| cluster.supports(Feature::Proofs))
}

/// The record of the version that the task's program has read most recently from the file `target`.
pub(crate) fn version_in_use<'a>(view: &'a ClusterView, task: &Task, target: &str) -> Option<&'a FileRecord> {
    values_in_use(view, task).into_iter().find(|file| file.target == target)
}

/// What to check before the restart of a program that was signalled, but has not read the new value.
pub const CHECK_BEFORE_RESTART: &str = "a signalled program may have rejected the new value, and would not start with \
                                        it, so read its logs first";

/// Whether the service's programs may get a signal when the secret changes, also through a template.
pub fn is_signalled(view: &ClusterView, spec: &ServiceSpec, secret_id: &str) -> bool {
    let mut copies = view.insertions.owned_by(secret_id);
    let is_in_template = copies.any(|copy| service_of(&copy.task_name) == spec.name);
    let mut signals = spec.grants.iter().filter(|grant| grant.on_change() == OnChange::Signal);
    signals.any(|grant| is_in_template || grant.secret_id == secret_id)
}

/// Whether the program that has read this file was signalled or reloaded to read another version, and has not done so.
pub fn has_ignored_signal(view: &ClusterView, file: &FileRecord) -> bool {
    let Some(task) = view.tasks.get(&file.task_id) else { return false };
    let spec = view.services.get(&task.service_id).and_then(|service| service.spec.as_ref());
    let has_reloaded = TaskActivity::parse(&task.message) == Some(TaskActivity::Reloaded);
    (has_reloaded || spec.is_some_and(|spec| is_signalled(view, spec, &file.secret_id)))
        && task.files.iter().any(|own| own.secret_id == file.secret_id && own.version != file.version)
        && !view.nodes.get(&task.node_id).is_some_and(|node| members::is_node_unreachable(view, node))
        && values_in_use(view, task).contains(&file)
}

/// The command that restarts the service's programs, so that they read the secret again. wardroom does not run the
/// programs of a service with the files executor, so for such a service the command only lists who has the secret.
pub(crate) fn reread_command(spec: &ServiceSpec, secret_name: &str) -> String {
    match spec.executor() {
        Executor::Files => format!("wardroom secret holders {secret_name}"),
        _ => format!("wardroom service update --force {}", spec.name),
    }
}

/// These only start other programs, which read the file anew each time.
const SCHEDULERS: [&str; 3] = ["cron", "crond", "atd"];

fn has_same_value(secret: Option<&Secret>, file: &FileRecord, version: u32) -> bool {
    let value_of = |number| Some(secret?.version(number)?.first_with_value());
    file.version == version || value_of(file.version).is_some_and(|value| Some(value) == value_of(version))
}

fn unit_name(unit: &str) -> &str {
    short_unit_name(unit.trim_end_matches(IN_VARIABLES).trim_end_matches(RELOADED))
}

/// The erased files whose value is neither current nor pinned, and may still be used by a known program on a node.
pub(crate) fn outdated_in_host_programs(view: &ClusterView) -> impl Iterator<Item = &FileRecord> {
    let names_program = |copy: &MemoryCopy| {
        copy.units.iter().any(|unit| !SCHEDULERS.contains(&unit_name(unit))) || copy.location.contains("process ")
    };
    let is_wanted = |file: &FileRecord| {
        let Some(secret) = view.secrets.get(&file.secret_id).filter(|secret| secret.current != 0) else { return false };
        let specs = view.service_named(service_of(&file.task_name)).into_iter().flat_map(|service| &service.spec);
        let mut grants = specs.flat_map(|spec| &spec.grants).filter(|grant| grant.secret_id == secret.id);
        has_same_value(Some(secret), file, secret.current) || grants.any(|grant| grant.pinned == file.version)
    };
    view.file_records.values().chain(view.insertions.values()).filter(move |file| {
        file.memory.as_ref().is_some_and(names_program) && view.nodes.contains_key(&file.node_id) && !is_wanted(file)
    })
}

/// The units and containers that may still have an earlier value of this file, and show no sign that the service's hook
/// has replaced it.
pub fn units_left_behind<'a>(view: &'a ClusterView, spec: &ServiceSpec, file: &'a FileRecord) -> BTreeSet<&'a str> {
    let Some(hook) = spec.reload_hook() else { return BTreeSet::new() };
    let is_among = |units: &[String], name: &str| units.iter().any(|unit| unit_name(unit) == name);
    let secret = view.secrets.get(&file.secret_id);
    view.file_records_of_secret(&file.secret_id)
        .chain(view.insertions.owned_by(&file.secret_id))
        .filter(|old| old.node_id == file.node_id && service_of(&old.task_name) == spec.name)
        .filter(|old| !has_same_value(secret, old, file.version))
        .flat_map(|old| old.memory.iter().flat_map(|copy| &copy.units))
        .filter_map(|unit| {
            let name = unit_name(unit);
            // A restart would have ended the unit's processes.
            let has_reloaded = unit.ends_with(RELOADED) && !is_among(hook.restarted_units(), name);
            let is_left_out = !has_reloaded && !is_among(hook.reloaded_units(), name) && !SCHEDULERS.contains(&name);
            (is_left_out || unit.ends_with(IN_VARIABLES)).then_some(name)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{FileRecordState, SecretFile, TaskState, UpdateState, UpdateStatus};

    use super::*;
    use crate::attention::visible_findings;
    use crate::testing;

    const ROTATED: i64 = 1_000_000;

    /// A view in which the program of `web` has read version 1, and also version 2 if `has_read`.
    fn view(has_read: bool) -> ClusterView {
        let file_record = |version, state: FileRecordState, read_at_ms: i64| FileRecord {
            node_id: "n".into(),
            task_id: "t".into(),
            secret_id: "x".into(),
            version,
            target: "db".into(),
            state: state.into(),
            since_ms: ROTATED,
            verified: state == FileRecordState::Present,
            reading: if read_at_ms > 0 { Reading::Read } else { Reading::Watched }.into(),
            read_at_ms,
            ..FileRecord::default()
        };
        let read_at_ms = if has_read { ROTATED + 1 } else { 0 };
        let file_records =
            [file_record(1, FileRecordState::Erased, 5), file_record(2, FileRecordState::Present, read_at_ms)];
        let task = Task {
            name: "web.1".into(),
            slot: 1,
            state: TaskState::Running.into(),
            files: vec![SecretFile { secret_id: "x".into(), version: 2, target: "db".into(), ..SecretFile::default() }],
            ..testing::task("t", "s", "n")
        };
        let service =
            testing::service("s", ServiceSpec { grants: vec![testing::grant("x", "db")], ..testing::spec("web", 1) });
        let secret = testing::secret("x", "db_password");
        testing::view().with(task).with(service).with(secret).with_all(file_records).build()
    }

    fn earlier_value_findings(view: &ClusterView, now_ms: i64) -> Vec<String> {
        let findings = visible_findings(view, now_ms).into_iter();
        findings.filter(|entry| entry.name.starts_with("earlier-value/")).map(|entry| entry.text()).collect()
    }

    #[test]
    fn a_program_that_still_uses_the_old_value_is_reported() {
        let text = "service web still uses an earlier value of db_password: web.1 read it before the rotation, but not \
             since; restart its tasks";
        assert_eq!(earlier_value_findings(&view(false), ROTATED + 60_000), [text]);
        assert_eq!(earlier_value_findings(&view(true), ROTATED + 60_000), [""; 0]);
        assert_eq!(earlier_value_findings(&view(false), ROTATED + 59_000), [""; 0], "it has time to read the new one");
    }

    #[test]
    fn a_missing_file_is_blamed_on_the_grant_only_if_that_is_gone() {
        let mut view = view(false);
        for task in view.tasks.values_mut() {
            task.files.clear();
        }
        assert!(earlier_value_findings(&view, ROTATED)[0].contains("still uses db_password, although v1 was revoked"));
        for spec in view.services.values_mut().flat_map(|service| &mut service.spec) {
            spec.grants.clear();
        }
        assert!(earlier_value_findings(&view, ROTATED)[0].contains("although the grant was removed"));
        for service in view.services.values_mut() {
            service.updated_at_ms = ROTATED;
            service.spec.as_mut().unwrap().replicas = 2;
        }
        assert_eq!(earlier_value_findings(&view, ROTATED).len(), 1, "also while another task is starting");
    }

    #[test]
    fn a_host_program_is_reported_after_its_task_service_and_secret_are_gone() {
        let mut view = view(true);
        view.nodes.insert("n".into(), testing::node("n", "m2"));
        let units = vec!["container shop".to_owned()];
        let memory = MemoryCopy { location: "container shop on m2".into(), units, ends_with_task: false };
        let old = view.file_records.values_mut().find(|file| file.version == 1).unwrap();
        (old.memory, old.task_name, old.secret_name) = (Some(memory), "web.1".into(), "db_password".into());
        let set_current = |view: &mut ClusterView, number| view.secrets.values_mut().for_each(|s| s.current = number);
        let reported = |view: &ClusterView| earlier_value_findings(view, ROTATED).join("\n");
        set_current(&mut view, 2);
        assert_eq!(reported(&view), "", "it may have read the new file");

        view.tasks.clear();
        assert!(reported(&view).starts_with("container shop on m2 may still use an earlier value of db_password"));
        set_current(&mut view, 1);
        assert_eq!(reported(&view), "");
        set_current(&mut view, 0);
        let revoked = reported(&view);
        assert!(revoked.starts_with("container shop on m2 may still use a revoked value of db_password"));
        view.services.clear();
        view.secrets.clear();
        assert_eq!(reported(&view), revoked);
    }

    #[test]
    fn an_old_value_is_reported_after_an_update_was_rolled_back() {
        let mut view = view(false);
        for service in view.services.values_mut() {
            service.update_status = Some(UpdateStatus {
                state: UpdateState::RollbackCompleted.into(),
                completed_at_ms: ROTATED,
                ..UpdateStatus::default()
            });
        }
        let days_later = ROTATED + 2 * 24 * 60 * 60 * 1000;
        assert_eq!(earlier_value_findings(&view, days_later).len(), 1);
        let reports_update =
            |now_ms| visible_findings(&view, now_ms).iter().any(|entry| entry.name.starts_with("update/"));
        assert!(reports_update(ROTATED + 60_000));
        assert!(!reports_update(days_later));
    }
}
