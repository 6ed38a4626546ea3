//! Registers the [`Description`] of every list. To add a list with a screen of its own:
//!
//! 1. describe it in a file of one of these directories; `monitoring/checks.rs` is a short example
//! 2. declare that file here, and add a line to the registry
//! 3. in `model/navigation.rs`, add its `ListId`, its `ScreenId`, and their line in `ScreenId::lists`

pub mod actions;
pub mod access {
    pub mod keys;
    pub mod people;
    pub mod teams;
}
pub mod cluster {
    pub mod files;
    pub mod machines;
    pub mod memory;
    pub mod nodes;
    pub mod overview;
    pub mod raft;
    pub mod uptime;
}
pub mod monitoring {
    pub mod alerts;
    pub mod audit;
    pub mod backups;
    pub mod checks;
}
pub mod secrets {
    pub mod due;
    pub mod leak;
    pub mod leak_holders;
    pub mod prefixes;
    pub mod reader_summary;
    pub mod readers;
    pub mod rotation;
    pub mod search;
    pub mod secret;
    pub mod sources;
    pub mod variables;
    pub mod versions;
}
pub mod services {
    pub mod grants;
    pub mod logs;
    pub mod service;
    pub mod stacks;
    pub mod swarm;
    pub mod tasks;
    pub mod why;
}

use super::{Description, Table};
use crate::model::{ListId, Model, group_name};

/// Defines `IDS` and the lookup of descriptions. The lookup is a `match`, so a list without a description does not
/// compile.
macro_rules! registry {
    ($($id:ident => $description:path,)*) => {
        pub const IDS: &[ListId] = &[$(ListId::$id),*];

        /// Returns the description of a list.
        pub fn description(id: ListId) -> &'static Description {
            match id {
                $(ListId::$id => &$description,)*
            }
        }
    };
}

// Tabs that share a digit in the tab bar are shown in this order.
registry! {
    Attention => cluster::overview::ATTENTION,
    Memory => cluster::memory::MEMORY,
    Machines => cluster::machines::MACHINES,
    MachineTasks => cluster::machines::TASKS,
    Checks => monitoring::checks::CHECKS,
    Alerts => monitoring::alerts::ALERTS,
    Backups => monitoring::backups::BACKUPS,
    Managers => cluster::raft::MANAGERS,
    Changes => cluster::raft::CHANGES,
    Keys => access::keys::KEYS,
    KeyValues => access::keys::VALUES,
    Stolen => access::keys::STOLEN,
    Certificates => access::keys::CERTIFICATES,
    Tokens => access::keys::TOKENS,
    KeyChanges => access::keys::CHANGES,
    People => access::people::PEOPLE,
    Teams => access::teams::TEAMS,
    Secrets => secrets::secret::SECRETS,
    Configs => secrets::secret::CONFIGS,
    Variables => secrets::variables::VARIABLES,
    Sources => secrets::sources::SOURCES,
    Due => secrets::due::DUE,
    Versions => secrets::versions::VERSIONS,
    Readers => secrets::readers::READERS,
    LeakSteps => secrets::leak::STEPS,
    LeakHolders => secrets::leak_holders::HOLDERS,
    RotationTasks => secrets::rotation::TASKS,
    Services => services::service::SERVICES,
    ServiceTasks => services::service::TASKS,
    ServiceGrants => services::service::GRANTS,
    Stacks => services::stacks::STACKS,
    Matrix => services::grants::SERVICES,
    MatrixSecrets => services::grants::SECRETS,
    Why => services::why::WHY,
    Logs => services::logs::LOGS,
    Nodes => cluster::nodes::NODES,
    NodeFiles => cluster::nodes::FILES,
    NodeTasks => cluster::nodes::TASKS,
    Joined => cluster::nodes::JOINED,
    Audit => monitoring::audit::AUDIT,
    Rotations => services::tasks::ROTATIONS,
    Tasks => services::tasks::TASKS,
}

pub fn all() -> impl Iterator<Item = &'static Description> {
    IDS.iter().copied().map(description)
}

/// Returns the descriptions of the lists on the current screen.
pub fn on_current_screen(model: &Model) -> impl Iterator<Item = &'static Description> {
    model.screen().lists().iter().copied().map(description)
}

/// Returns the list whose description applies to the selected row of list `id`. That is `id` itself, unless the row is
/// a group heading, such as a stack among the services.
pub fn list_for_selected_row(model: &Model, id: ListId) -> ListId {
    if let Some(group_list) = description(id).group_list
        && let Some(key) = model.selected(id)
        && group_name(key).is_some()
    {
        return group_list;
    }
    id
}

pub fn table(model: &Model, id: ListId) -> Table<'_> {
    (description(id).table)(model)
}

/// Returns the titles of a list's columns. Untitled columns are skipped.
pub fn titles(model: &Model, id: ListId) -> Vec<String> {
    let columns = table(model, id).columns.into_iter();
    columns.map(|column| column.title).filter(|title| !title.is_empty()).collect()
}
