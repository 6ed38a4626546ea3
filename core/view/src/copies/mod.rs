//! Finds the copies of a secret's value that may still exist, and decides from them whether the value is erased.
//! [`Copies`] lists the copies of a version, and the `erasure` module turns such lists into the decision.
//!
//! # What this module guarantees
//!
//! An operator who is told that a leaked password is erased stops looking for it. A false "erased" therefore costs far
//! more than a false "not erased yet", and the rules below resolve doubt in favor of the copy.
//!
//! - A copy counts until its erasure is confirmed or an admin writes it off. Neither the passing of time nor an
//!   unreachable or removed node makes it disappear, because a machine that is offline still has its files.
//! - Copies are found wherever the managers know or suspect one: in the files of tasks, inside expanded templates, in
//!   rendered files, in Docker Swarms, and on suspect machines, which may have a value without a file record.
//! - Each copy is either *pending*, if its holder can still confirm the erasure, or *lost*, if nothing can at present.
//!   Both kinds keep an erasure incomplete. The difference only tells the caller whether waiting can help.
//! - The decision follows the value, not the version number. A rollback stores an old value in a new version, so all
//!   versions with the same value are examined.
//! - The result depends only on the arguments, so commands, findings and screens agree about the same view.
//!
//! # What this module assumes
//!
//! - The view contains all objects of [`KINDS`]. Objects that were not requested look like objects that do not exist,
//!   so an incomplete view can report a false "erased".
//! - The view already includes the revocation or rotation in question. In particular, the check after a revocation
//!   looks for copies of the revoked versions, but does not check again whether the managers still store them.
//! - The secret still lists the version. Suspect machines are matched by the version's creation time, so none is found
//!   for a version that is no longer listed. For a removed secret, pass the secret as it was before its removal.
//! - The managers keep a record of each copy until it is erased or written off. A cluster in an older format cannot
//!   report unconfirmed copies and suspect machines.
//! - Workers and Docker report truthfully. A client cannot inspect other machines, so it has no other evidence.
//!
//! # What "erased" does not cover
//!
//! A program that has read the value may keep it in memory, and backups still contain it: see
//! [`crate::exposure::remains`]. The value may also still work at its database or provider: see [`crate::credentials`].
//!
//! # Cost
//!
//! Copies are looked up through the view's indexes by secret and by task, so the file records of unrelated secrets are
//! not scanned. Keep it that way: callers ask again after every change, on clusters with thousands of objects.

mod erasure;
#[cfg(test)]
mod erasure_tests;
pub mod old_values;
pub mod reads;
pub mod swarm;

use std::collections::BTreeSet;

use wardroom_api::v1::{FileRecord, FileRecordState, Kind, Secret, SuspectMachine, Version};
use wardroom_api::{ClusterView, VersionScope, service_of};

pub use self::erasure::ErasureStatus;
use crate::{Capabilities, format, legacy, members, secrets};

/// The kinds of objects that a view must contain for this module to find every copy of a secret's value.
pub const KINDS: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::FileRecord, Kind::Node, Kind::Task, Kind::Service, Kind::Rotation];
/// The number of items that an abbreviated list shows before it ends with "and N more".
const MAX_LISTED_ITEMS: usize = 5;

/// The copies of a secret version's value, such as files on workers, that are not confirmed as erased.
#[derive(Debug, Default)]
pub struct Copies<'a> {
    /// The copies of the value, such as files on workers, for which a confirmation of erasure can still arrive. This
    /// includes files that are still in use.
    pub pending: Vec<&'a FileRecord>,
    /// The copies for which no machine can confirm the erasure, for example because the node was removed. They count as
    /// existing until an admin writes them off, that is, decides to stop waiting for a confirmation.
    pub lost: Vec<&'a FileRecord>,
    /// The expanded templates that may still contain the value, because their worker runs release 0.4 or earlier. Their
    /// locations are reported with the pending ones.
    pub old_templates: Vec<&'a FileRecord>,
    /// The machines that may have the value although no file record says so, such as former managers.
    pub suspect_machines: Vec<&'a SuspectMachine>,
}

impl<'a> Copies<'a> {
    /// Finds the copies of one version of a secret, or of all its versions. Machines that may have the value
    /// unrecorded, such as former managers, are found only if the view still lists the version.
    pub fn find(view: &'a ClusterView, secret_id: &str, version: VersionScope) -> Self {
        let listed_versions: &[Version] = match view.secrets.get(secret_id) {
            Some(secret) => &secret.versions,
            None => &[],
        };
        Self::collect(view, secret_id, listed_versions, version)
    }

    /// Finds the copies of all versions of `secret`. This also works after the secret was removed from the view.
    pub fn find_for_all_versions(view: &'a ClusterView, secret: &Secret) -> Self {
        Self::collect(view, &secret.id, &secret.versions, VersionScope::All)
    }

    /// Collects the copies of the `requested` versions.
    ///
    /// `listed_versions` are the secret's versions. We need their creation times, because a machine that left the
    /// cluster can only have values that existed at that time.
    fn collect(view: &'a ClusterView, secret_id: &str, listed_versions: &[Version], requested: VersionScope) -> Self {
        let mut copies = Self::default();

        for copy in view.unconfirmed_copies.owned_by(secret_id) {
            // Docker does not reveal which value a restored name has, so it may be any earlier one too.
            let is_earlier_requested = requested.number().is_some_and(|number| number < copy.version);
            let may_have_value =
                requested.includes(copy.version) || (is_earlier_requested && swarm::is_restored(view, copy));
            if !may_have_value {
                continue;
            }
            if can_confirm_erasure(view, copy) {
                copies.pending.push(copy);
            } else {
                copies.lost.push(copy);
            }
        }

        // A task has the value either in a file of its own, or inserted into an expanded template.
        let files = view.file_records_of_secret(secret_id).chain(view.insertions.owned_by(secret_id));
        for file in files.filter(|file| requested.includes(file.version)) {
            let is_erasure_confirmed = file.state() == FileRecordState::Erased && !file.erasure_pending;
            if is_erasure_confirmed {
                copies.old_templates.extend(legacy::templates_left_behind(view, file));
            } else {
                copies.pending.push(file);
            }
        }

        // A Docker Swarm stops listing a version that it has deleted, and so does not tell how old that was.
        let is_unlisted = |number| listed_versions.iter().all(|version| version.number != number);
        let has_unknown_age = !Capabilities::of(view).confirms_erasures && requested.number().is_some_and(is_unlisted);
        for machine in suspect_machines(view) {
            let mut versions = listed_versions.iter().filter(|version| requested.includes(version.number));
            if has_unknown_age || versions.any(|version| may_have_value(machine, secret_id, version)) {
                copies.suspect_machines.push(machine);
            }
        }
        copies
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
            && self.lost.is_empty()
            && self.old_templates.is_empty()
            && self.suspect_machines.is_empty()
    }

    /// Describes where the secret's value may still be, limited to the places that can still confirm its erasure.
    pub fn pending_locations(&self, view: &ClusterView) -> Vec<String> {
        let mut locations = self.pending_file_locations(view);
        let machines_in_cluster = self.suspect_machines.iter().filter(|machine| !is_machine_removed(view, machine));
        locations.extend(machines_in_cluster.map(|machine| machine.location.clone()));
        locations
    }

    /// Describes which files may still hold the secret's value and can still be confirmed as erased. Unlike
    /// [`Self::pending_locations`], this leaves out machines without a recorded file, such as former managers.
    fn pending_file_locations(&self, view: &ClusterView) -> Vec<String> {
        let mut locations = locations(view, self.pending.iter().copied());
        for template in &self.old_templates {
            let target = &template.target;
            locations
                .push(format!("the template {target} of {}, until that node is upgraded", location(view, template)));
        }
        locations
    }

    /// Describes where the secret's value may still be: first the places that can still confirm its erasure, then those
    /// that cannot.
    pub fn all_locations(&self, view: &ClusterView) -> Vec<String> {
        [self.pending_locations(view), self.lost_locations(view)].concat()
    }

    /// Describes where the secret's value may still be, limited to the places that cannot confirm its erasure, such as
    /// removed nodes.
    pub fn lost_locations(&self, view: &ClusterView) -> Vec<String> {
        let mut locations = locations(view, self.lost.iter().copied());
        let removed_machines = self.suspect_machines.iter().filter(|machine| is_machine_removed(view, machine));
        locations.extend(removed_machines.map(|machine| machine.location.clone()));
        locations
    }
}

/// The machines that may have secret values that the managers have no record of: former managers that have not deleted
/// their state, and workers that have not reported since the cluster was restored from a backup.
pub fn suspect_machines(view: &ClusterView) -> impl Iterator<Item = &SuspectMachine> {
    match &view.cluster {
        Some(cluster) => cluster.suspect_machines.iter(),
        None => [].iter(),
    }
}

/// Whether the machine's node was removed from the cluster, so that it can no longer confirm an erasure.
pub fn is_machine_removed(view: &ClusterView, machine: &SuspectMachine) -> bool {
    !view.nodes.contains_key(&machine.node_id)
}

/// Whether `machine`, such as a former manager, may still have the value of `version`. That is so if the value existed
/// when the cluster lost track of the machine's contents (`since_ms`), unless an admin has since given up on the
/// erasure of that value there.
pub(crate) fn may_have_value(machine: &SuspectMachine, secret_id: &str, version: &Version) -> bool {
    if version.created_at_ms > machine.since_ms {
        return false;
    }
    let mut write_offs = machine.written_off.iter().filter(|write_off| write_off.secret_id == secret_id);
    !write_offs.any(|write_off| VersionScope::from_proto(write_off.version).includes(version.number))
}

/// Whether we can still expect a confirmation that `copy` was erased.
///
/// For a copy in a Docker Swarm, the confirmation comes from the service that syncs that Swarm. For a file that
/// `wardroom render` wrote, it comes from that command, as long as it runs on a node that is up and is not a runner.
/// Nothing can confirm any other kind of unconfirmed copy.
pub fn can_confirm_erasure(view: &ClusterView, copy: &FileRecord) -> bool {
    if let Some(swarm_copy) = swarm::copy_of(copy) {
        return swarm::sync_service_of(view, swarm_copy).is_some() && !swarm::is_only_on_unreachable_nodes(swarm_copy);
    }
    let is_task_active = view.tasks.get(&copy.task_id).is_some_and(format::is_active);
    let can_node_report = view.nodes.get(&copy.node_id).is_some_and(|node| !node.runner && !members::is_down(node));
    is_rendered(copy) && is_task_active && can_node_report
}

/// Whether the record is about a secret value in the output files of `wardroom render`.
pub fn is_rendered(file_record: &FileRecord) -> bool {
    file_record.copy.as_ref().is_some_and(|copy| !copy.rendered_files.is_empty())
}

/// Whether the record is about a secret value that an operator has exported on purpose: to the output files of
/// `wardroom render`, or into a Docker Swarm. That is not a problem as long as the managers store the value too.
pub fn is_rendered_or_synced(file_record: &FileRecord) -> bool {
    is_rendered(file_record) || swarm::copy_of(file_record).is_some()
}

/// The hostname of the machine that has the recorded secret file. A record with a `copy` field stores the hostname
/// itself, so that it outlasts the removal of the node.
pub fn hostname<'a>(view: &'a ClusterView, file_record: &'a FileRecord) -> &'a str {
    match &file_record.copy {
        Some(copy) => &copy.hostname,
        None => view.hostname(&file_record.node_id),
    }
}

/// Describes where the recorded secret file is, such as `web.1 on worker-1`.
pub fn location(view: &ClusterView, file_record: &FileRecord) -> String {
    if let Some(copy) = &file_record.copy {
        return copy.location.clone();
    }
    let task = if file_record.task_name.is_empty() { &file_record.task_id } else { &file_record.task_name };
    format!("{task} on {}", view.hostname(&file_record.node_id))
}

/// Describes where the recorded secret files are, such as `web.1 on worker-1`. The list is sorted and has no
/// duplicates.
pub fn locations<'a>(view: &ClusterView, file_records: impl IntoIterator<Item = &'a FileRecord>) -> Vec<String> {
    let unique: BTreeSet<String> = file_records.into_iter().map(|file_record| location(view, file_record)).collect();
    unique.into_iter().collect()
}

/// The files of a secret that tasks keep although their service no longer grants it, until its update reaches them.
pub fn files_without_grant<'a>(view: &'a ClusterView, secret_id: &'a str) -> impl Iterator<Item = &'a FileRecord> {
    view.file_records_of_secret(secret_id).filter(move |file| {
        let spec = view.service_named(service_of(&file.task_name)).and_then(|service| service.spec.as_ref());
        secrets::is_verified_delivery(file)
            && spec.is_some_and(|spec| spec.grants.iter().all(|grant| grant.secret_id != secret_id))
    })
}

/// Says which tasks have these [`files_without_grant`], if any.
pub fn describe_files_without_grant<'a>(
    view: &ClusterView,
    files: impl Iterator<Item = &'a FileRecord>,
) -> Option<String> {
    let tasks = locations(view, files);
    (!tasks.is_empty()).then(|| format!("still used by {}, until an update is complete", abbreviated_list(&tasks)))
}

/// Joins the first five items with commas and counts the remaining ones: `a, b, c, d, e, and 3 more`.
pub fn abbreviated_list(items: &[String]) -> String {
    let (listed, omitted) = items.split_at(items.len().min(MAX_LISTED_ITEMS));
    if omitted.is_empty() {
        return listed.join(", ");
    }
    format!("{}, and {} more", listed.join(", "), format::number(omitted.len()))
}

#[cfg(test)]
pub(crate) mod tests {
    use wardroom_api::v1::{Node, NodeState, Task, TaskState, UnconfirmedCopy};

    use super::*;

    /// An unconfirmed copy of `db`, in the task `t` on the node `n`.
    pub(crate) fn unconfirmed_copy(version: u32, rendered_files: &str) -> FileRecord {
        let location = if rendered_files.is_empty() { "web.1 on the removed node w2" } else { rendered_files };
        let copy = UnconfirmedCopy {
            hostname: "w2".into(),
            location: location.into(),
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
            let copies = Copies::find(&view, "s", VersionScope::All);
            assert_eq!((copies.pending.len(), copies.lost.len()), if is_awaited { (1, 0) } else { (0, 1) });
            assert!(Copies::find(&view, "s", VersionScope::One(2)).is_empty());
        }
    }
}
