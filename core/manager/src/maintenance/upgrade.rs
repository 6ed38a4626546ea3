//! Raises the cluster's format once every manager understands it.
//!
//! Until then nothing is proposed that an older version would treat as damage. So a running cluster can be upgraded
//! node by node.

use std::time::Duration;

use wardroom_state::command::Command;
use wardroom_state::model::node::Role;
use wardroom_state::{FORMAT, State};

use crate::context::Context;
use crate::status_table::StatusTable;

/// Pause after a proposal that was not confirmed.
const PAUSE: Duration = Duration::from_secs(1);

/// Checks the managers' statuses while this manager leads, until the format is raised. The format is never lowered.
pub(crate) async fn lead(context: Context) {
    let mut table = context.managers.subscribe();
    while context.replica.read(|state| state.cluster().is_none() || state.format() < FORMAT) {
        let ready = context.replica.read(|state| is_understood(state, &table.borrow_and_update()));
        if ready && propose(&context).await.is_ok() {
            // Workers have to register again, to send details that the old format could not store.
            for node in context.replica.read(|state| state.nodes().keys().cloned().collect::<Vec<_>>()) {
                context.tables.sessions.drop_node(&node);
            }
            return;
        }
        tokio::select! {
            biased;
            changed = table.changed(), if !ready => if changed.is_err() { return },
            () = tokio::time::sleep(PAUSE), if ready => {}
        }
    }
}

/// Whether every manager supports the new format. A manager without a status may run any version.
fn is_understood(state: &State, table: &StatusTable) -> bool {
    let mut managers = state.nodes().values().filter(|node| node.is_in_raft() || node.desired_role == Role::Manager);
    let understands =
        |id: &str| table.statuses().any(|(node, status)| node == id && status.format >= u32::from(FORMAT));
    state.cluster().is_some() && managers.all(|node| understands(node.id.as_str()))
}

pub(crate) async fn propose(context: &Context) -> Result<(), crate::raft::ProposeError> {
    context.proposer.propose_as_system(Command::RaiseFormat { format: FORMAT }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use wardroom_api::v1;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::status_table::StatusEntry;

    #[test]
    fn a_format_is_raised_only_when_every_manager_supports_it() {
        let cluster = TestCluster::with_managers(3);
        let managers: Vec<String> = cluster
            .state
            .nodes()
            .values()
            .filter(|node| node.role == Role::Manager)
            .map(|node| node.id.to_string())
            .collect();
        assert!(!managers.is_empty());
        let status = |format| StatusEntry::Status(Arc::new(v1::ManagerStatus { format, ..Default::default() }));
        let table = |last: Option<StatusEntry>| {
            let mut entries: BTreeMap<String, (u64, StatusEntry)> =
                managers.iter().map(|id| (id.clone(), (1, status(FORMAT.into())))).collect();
            match last {
                Some(entry) => entries.insert(managers[0].clone(), (1, entry)),
                None => entries.remove(&managers[0]),
            };
            StatusTable { revision: 1, entries, ..StatusTable::default() }
        };
        assert!(is_understood(&cluster.state, &table(Some(status(FORMAT.into())))));
        for missing in [Some(status(0)), Some(status(4)), Some(StatusEntry::Lost("gone".into())), None] {
            assert!(!is_understood(&cluster.state, &table(missing)));
        }
        assert!(!is_understood(&State::default(), &table(Some(status(FORMAT.into())))));
    }
}
