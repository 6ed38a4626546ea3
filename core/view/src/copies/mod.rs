//! Finds the copies of a version, whoever holds them. [`Erasure`] decides from them whether a value is erased.

mod erasure;
#[cfg(test)]
mod erasure_tests;
pub mod swarm;

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, Kind, Node, Secret, SuspectMachine, Version};

pub use self::erasure::Erasure;
use crate::{format, members, secrets};

/// The objects that [`Copies::of`] and [`Erasure`] need.
pub const KINDS: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::FileRecord, Kind::Node, Kind::Task, Kind::Service, Kind::Rotation];
/// More places than this are counted.
const NAMED: usize = 5;

/// The copies of a version that are not confirmed as erased.
#[derive(Debug, Default)]
pub struct Copies<'a> {
    /// Their holder can still confirm the erasure.
    pub awaited: Vec<&'a FileRecord>,
    /// Nobody will confirm the erasure. They stay until an admin writes them off.
    pub lost: Vec<&'a FileRecord>,
    /// The templates on workers of earlier releases that may have inserted it.
    pub old_templates: Vec<&'a FileRecord>,
    /// The machines that may have it, although no holding says so.
    pub machines: Vec<&'a SuspectMachine>,
}

impl<'a> Copies<'a> {
    /// Version 0 means all versions.
    pub fn of(view: &'a ClusterView, secret_id: &str, version: u32) -> Self {
        Self::with_versions(
            view,
            secret_id,
            view.secrets.get(secret_id).map_or(&[], |secret| &secret.versions),
            version,
        )
    }

    /// The copies of all versions of a secret that the view need not contain.
    pub fn of_secret(view: &'a ClusterView, secret: &Secret) -> Self {
        Self::with_versions(view, &secret.id, &secret.versions, 0)
    }

    fn with_versions(view: &'a ClusterView, secret_id: &str, versions: &[Version], version: u32) -> Self {
        let is_meant = |file_record: &&FileRecord| version == 0 || file_record.version == version;
        let open = view.unconfirmed_copies.of(secret_id).filter(is_meant);
        let (mut awaited, lost): (Vec<_>, Vec<_>) = open.partition(|copy| is_watched(view, copy));
        let mut old_templates = Vec::new();
        for file in view.file_records_of_secret(secret_id).chain(view.insertions.of(secret_id)).filter(is_meant) {
            if file.erasure_pending || file.state() != FileRecordState::Erased {
                awaited.push(file);
            } else {
                old_templates.extend(templates_left_behind(view, file));
            }
        }
        let versions = versions.iter().filter(|known| version == 0 || known.number == version);
        let may_have = |machine: &&SuspectMachine| versions.clone().any(|it| may_have(machine, secret_id, it));
        Self { awaited, lost, old_templates, machines: suspect_machines(view).filter(may_have).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.awaited.is_empty() && self.lost.is_empty() && self.old_templates.is_empty() && self.machines.is_empty()
    }

    /// The places on nodes of the cluster, which can still confirm the erasure.
    pub fn pending_places(&self, view: &ClusterView) -> Vec<String> {
        let mut all = places(view, self.awaited.iter().copied());
        for template in &self.old_templates {
            let target = &template.target;
            all.push(format!("the template {target} of {}, until that node is upgraded", place(view, template)));
        }
        all.extend(self.machines.iter().filter(|it| !is_removed(view, it)).map(|it| it.place.clone()));
        all
    }

    pub fn all_places(&self, view: &ClusterView) -> Vec<String> {
        [self.pending_places(view), self.lost_places(view)].concat()
    }

    /// The places where nobody will confirm the erasure.
    pub fn lost_places(&self, view: &ClusterView) -> Vec<String> {
        let mut all = places(view, self.lost.iter().copied());
        all.extend(self.machines.iter().filter(|it| is_removed(view, it)).map(|it| it.place.clone()));
        all
    }
}

pub fn suspect_machines(view: &ClusterView) -> impl Iterator<Item = &SuspectMachine> {
    view.cluster.iter().flat_map(|cluster| &cluster.suspect_machines)
}

pub fn is_removed(view: &ClusterView, machine: &SuspectMachine) -> bool {
    !view.nodes.contains_key(&machine.node_id)
}

pub(crate) fn may_have(machine: &SuspectMachine, secret_id: &str, version: &Version) -> bool {
    let mut written_off = machine.written_off.iter().filter(|values| values.secret_id == secret_id);
    version.created_at_ms <= machine.since_ms && written_off.all(|it| it.version != 0 && it.version != version.number)
}

/// Whether the node's release keeps the file of a template when it erases a value that the template has inserted.
pub fn keeps_templates(node: &Node) -> bool {
    ["0.1.", "0.2.", "0.3.", "0.4."].iter().any(|release| node.version.starts_with(release))
}

/// The templates that a worker of an earlier release may have kept when it erased this file. It expands them again for
/// another version, but keeps the replaced file while a program has it open.
fn templates_left_behind<'a>(view: &'a ClusterView, erased: &FileRecord) -> Vec<&'a FileRecord> {
    let Some(task) = view.tasks.get(&erased.task_id) else { return Vec::new() };
    if !view.nodes.get(&erased.node_id).is_some_and(keeps_templates) {
        return Vec::new();
    }
    let is_template =
        |file: &FileRecord| view.secrets.get(&file.secret_id).is_some_and(|it| !it.template_driver.is_empty());
    secrets::file_records_of(view, task).filter(|file| secrets::is_in_memory(file) && is_template(file)).collect()
}

/// Whether somebody will report the end of the copy: the `wardroom render` of a rendered file, if it still runs and can
/// reach the managers, or the service that syncs a Docker Swarm.
pub fn is_watched(view: &ClusterView, copy: &FileRecord) -> bool {
    if let Some(copy) = swarm::copy_of(copy) {
        return swarm::service_of(view, copy).is_some() && !swarm::is_out_of_reach(copy);
    }
    let is_running = view.tasks.get(&copy.task_id).is_some_and(format::is_active);
    let can_report = view.nodes.get(&copy.node_id).is_some_and(|node| !node.runner && !members::is_down(node));
    is_rendered(copy) && is_running && can_report
}

pub fn is_rendered(file_record: &FileRecord) -> bool {
    file_record.copy.as_ref().is_some_and(|copy| !copy.rendered_files.is_empty())
}

/// Whether somebody has asked for the copy, so that it is no problem as long as its value is stored.
pub fn is_intended(file_record: &FileRecord) -> bool {
    is_rendered(file_record) || swarm::copy_of(file_record).is_some()
}

/// The name of the machine that has the copy, also after its node was removed.
pub fn hostname<'a>(view: &'a ClusterView, file_record: &'a FileRecord) -> &'a str {
    file_record.copy.as_ref().map_or_else(|| view.hostname(&file_record.node_id), |copy| &copy.hostname)
}

/// Where a copy is, such as `web.1 on worker-1`.
pub fn place(view: &ClusterView, file_record: &FileRecord) -> String {
    if let Some(copy) = &file_record.copy {
        return copy.place.clone();
    }
    let task = if file_record.task_name.is_empty() { &file_record.task_id } else { &file_record.task_name };
    format!("{task} on {}", view.hostname(&file_record.node_id))
}

/// The places of the copies, sorted and without duplicates.
pub fn places<'a>(view: &ClusterView, file_records: impl IntoIterator<Item = &'a FileRecord>) -> Vec<String> {
    let places: BTreeSet<String> = file_records.into_iter().map(|file_record| place(view, file_record)).collect();
    places.into_iter().collect()
}

/// Joins the first places, and counts the others.
pub fn list(places: &[String]) -> String {
    let (named, others) = places.split_at(places.len().min(NAMED));
    match others.len() {
        0 => named.join(", "),
        others => format!("{}, and {} more", named.join(", "), format::number(others)),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use wardroom_api::v1::{NodeState, Task, TaskState, UnconfirmedCopy};

    use super::*;

    /// An open copy of `db`, in the task `t` on the node `n`.
    pub(crate) fn unconfirmed_copy(version: u32, rendered_files: &str) -> FileRecord {
        let place = if rendered_files.is_empty() { "web.1 on the removed node w2" } else { rendered_files };
        let copy = UnconfirmedCopy {
            hostname: "w2".into(),
            place: place.into(),
            rendered_files: rendered_files.into(),
            swarm: None,
        };
        FileRecord {
            node_id: "n".into(),
            task_id: "t".into(),
            secret_id: "s".into(),
            secret_name: "db".into(),
            version,
            never_confirmed: true,
            copy: Some(copy),
            ..FileRecord::default()
        }
    }

    #[test]
    fn a_rendered_file_is_awaited_only_while_its_program_can_report() {
        let running = TaskState::Running;
        for (files, task_state, node_state, runner, is_awaited) in [
            ("/dev/shm/a", running, NodeState::Ready, false, true),
            ("/dev/shm/a", TaskState::Shutdown, NodeState::Ready, false, false),
            ("/dev/shm/a", running, NodeState::Down, false, false),
            ("/dev/shm/a", running, NodeState::Ready, true, false),
            ("", running, NodeState::Ready, false, false),
        ] {
            let task = Task { state: task_state.into(), desired: task_state.into(), ..Task::default() };
            let view = ClusterView {
                nodes: [("n".to_owned(), Node { state: node_state.into(), runner, ..Node::default() })].into(),
                tasks: [("t".to_owned(), task)].into(),
                unconfirmed_copies: [("c".to_owned(), unconfirmed_copy(1, files))].into(),
                ..ClusterView::default()
            };
            let copies = Copies::of(&view, "s", 0);
            assert_eq!((copies.awaited.len(), copies.lost.len()), if is_awaited { (1, 0) } else { (0, 1) });
            assert!(Copies::of(&view, "s", 2).is_empty());
        }
    }
}
