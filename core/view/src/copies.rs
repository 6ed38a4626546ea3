//! Decides for all clients whether a value is erased: it is once no copy of it is left on record, whoever holds it.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Holding, HoldingState, Kind};

use crate::{format, members};

/// The objects that [`Copies::of`] needs.
pub const KINDS: &[Kind] = &[Kind::Secret, Kind::Holding, Kind::Node, Kind::Task, Kind::Service];
/// More places than this are counted.
const NAMED: usize = 5;

/// The copies of a value that are not confirmed as erased.
#[derive(Debug, Default)]
pub struct Copies<'a> {
    /// Their holder can still confirm the erasure.
    pub awaited: Vec<&'a Holding>,
    /// Nobody will confirm the erasure. They stay until an admin writes them off.
    pub lost: Vec<&'a Holding>,
}

impl<'a> Copies<'a> {
    /// Version 0 means all versions.
    pub fn of(view: &'a ClusterView, secret_id: &str, version: u32) -> Self {
        let is_meant = |holding: &&Holding| version == 0 || holding.version == version;
        let open = view.open_copies.of(secret_id).filter(is_meant);
        let (mut awaited, lost): (Vec<_>, Vec<_>) = open.partition(|copy| is_watched(view, copy));
        let files = view.holdings_of_secret(secret_id).chain(view.insertions.of(secret_id)).filter(is_meant);
        awaited.extend(files.filter(|file| file.owed || file.state() != HoldingState::Erased));
        Self { awaited, lost }
    }

    pub fn is_empty(&self) -> bool {
        self.awaited.is_empty() && self.lost.is_empty()
    }
}

/// Whether the copy is a rendered file whose `wardroom render` still runs, and can report to the managers.
pub fn is_watched(view: &ClusterView, copy: &Holding) -> bool {
    let is_running = view.tasks.get(&copy.task_id).is_some_and(format::is_active);
    let can_report = view.nodes.get(&copy.node_id).is_some_and(|node| !node.runner && !members::is_down(node));
    is_rendered(copy) && is_running && can_report
}

pub fn is_rendered(holding: &Holding) -> bool {
    holding.copy.as_ref().is_some_and(|copy| !copy.rendered_files.is_empty())
}

/// The name of the machine that has the copy, also after its node was removed.
pub fn hostname<'a>(view: &'a ClusterView, holding: &'a Holding) -> &'a str {
    holding.copy.as_ref().map_or_else(|| view.hostname(&holding.node_id), |copy| &copy.hostname)
}

/// Where a copy is, such as `web.1 on worker-1`.
pub fn place(view: &ClusterView, holding: &Holding) -> String {
    if let Some(copy) = &holding.copy {
        return copy.place.clone();
    }
    let task = if holding.task_name.is_empty() { &holding.task_id } else { &holding.task_name };
    format!("{task} on {}", view.hostname(&holding.node_id))
}

/// The places of the copies, sorted and without duplicates.
pub fn places<'a>(view: &ClusterView, holdings: impl IntoIterator<Item = &'a Holding>) -> Vec<String> {
    let places: BTreeSet<String> = holdings.into_iter().map(|holding| place(view, holding)).collect();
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
    use wardroom_api::v1::{Node, NodeState, OpenCopy, Task, TaskState};

    use super::*;

    /// An open copy of `db`, in the task `t` on the node `n`.
    pub(crate) fn open_copy(version: u32, rendered_files: &str) -> Holding {
        let place = if rendered_files.is_empty() { "web.1 on the removed node w2" } else { rendered_files };
        let copy = OpenCopy { hostname: "w2".into(), place: place.into(), rendered_files: rendered_files.into() };
        Holding {
            node_id: "n".into(),
            task_id: "t".into(),
            secret_id: "s".into(),
            secret_name: "db".into(),
            version,
            never_confirmed: true,
            copy: Some(copy),
            ..Holding::default()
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
                open_copies: [("c".to_owned(), open_copy(1, files))].into(),
                ..ClusterView::default()
            };
            let copies = Copies::of(&view, "s", 0);
            assert_eq!((copies.awaited.len(), copies.lost.len()), if is_awaited { (1, 0) } else { (0, 1) });
            assert!(Copies::of(&view, "s", 2).is_empty());
        }
    }
}
