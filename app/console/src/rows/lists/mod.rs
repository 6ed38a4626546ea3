//! Defines the table of each list: its columns, rows and cells. One file for each subject; [`of`] names them all.

pub mod access {
    pub mod keys;
    pub mod people;
}
pub mod cluster {
    pub mod nodes;
    pub mod overview;
    pub mod raft;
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
    pub mod readers;
    pub mod rotation;
    pub mod secret;
    pub mod sources;
    pub mod variables;
}
pub mod services {
    pub mod grants;
    pub mod logs;
    pub mod service;
    pub mod stacks;
    pub mod tasks;
    pub mod why;
}

use super::Table;
use crate::model::{ListId, Model, ScreenId};
use crate::theme::Tone;
use crate::widgets::{Text, toned};

pub fn of(model: &Model, id: ListId) -> Table<'_> {
    let shown = match model.screen() {
        ScreenId::Secret(id) | ScreenId::Service(id) | ScreenId::Node(id) => id.as_str(),
        _ => "",
    };
    match id {
        ListId::Attention => cluster::overview::attention_table(model),
        ListId::Memory => cluster::overview::memory_table(model),
        ListId::Managers => cluster::raft::managers_table(model),
        ListId::Changes => cluster::raft::changes_table(model),
        ListId::Keys => access::keys::tree_table(model),
        ListId::Certificates => access::keys::certificates_table(model),
        ListId::Tokens => access::keys::tokens_table(model),
        ListId::KeyChanges => access::keys::changes_table(model),
        ListId::Secrets => secrets::secret::table(model),
        ListId::People => access::people::table(model),
        ListId::Teams => access::people::teams(model),
        ListId::Backups => monitoring::backups::table(model),
        ListId::Checks => monitoring::checks::table(model),
        ListId::Alerts => monitoring::alerts::table(model),
        ListId::Configs => secrets::secret::configs_table(model),
        ListId::Variables => secrets::variables::table(model),
        ListId::Sources => secrets::sources::table(model),
        ListId::Due => secrets::due::table(model),
        ListId::LeakSteps => secrets::leak::steps_table(model),
        ListId::LeakHolders => secrets::leak::holders_table(model),
        ListId::Stacks => services::stacks::table(model),
        ListId::Joined => cluster::nodes::joined_table(model),
        ListId::Versions => secrets::secret::versions_table(model, shown),
        ListId::Readers => secrets::readers::table(model, shown),
        ListId::Services => services::service::table(model),
        ListId::ServiceTasks => services::tasks::table(model, move |task| task.service_id == shown),
        ListId::NodeTasks => services::tasks::table(model, move |task| task.node_id == shown),
        ListId::Tasks => services::tasks::table(model, |_| true),
        ListId::ServiceGrants => services::service::grants_table(model, shown),
        ListId::Matrix => services::grants::services_table(model),
        ListId::MatrixSecrets => services::grants::secrets_table(model),
        ListId::Nodes => cluster::nodes::table(model),
        ListId::NodeFiles => cluster::nodes::files_table(model, shown),
        ListId::Audit => monitoring::audit::table(model),
        ListId::Rotations => services::tasks::rotations_table(model),
        ListId::RotationTasks => secrets::rotation::table(model),
        ListId::Logs => services::logs::table(model),
        ListId::Why => services::why::table(model),
    }
}

/// The titles of a list's columns, without the columns that have none.
pub fn titles(model: &Model, id: ListId) -> Vec<String> {
    let columns = of(model, id).columns.into_iter();
    columns.map(|column| column.title).filter(|title| !title.is_empty()).collect()
}

/// The state of an object: a coloured glyph, and the word that means the same.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    glyph: &'static str,
    pub tone: Tone,
    pub word: &'static str,
}

impl Status {
    pub fn new(glyph: &'static str, tone: Tone, word: &'static str) -> Self {
        Self { glyph, tone, word }
    }

    pub fn text(self) -> Text {
        toned(format!("{} ", self.glyph), self.tone) + self.word.into()
    }
}
