//! Defines the table of each list: its columns, rows and cells. One file for each subject; [`of`] names them all.

pub mod audit;
pub mod cluster;
pub mod due;
pub mod grants;
pub mod keys;
pub mod leak;
pub mod logs;
pub mod monitoring;
pub mod nodes;
pub mod people;
pub mod raft;
pub mod readers;
pub mod rotation;
pub mod secret;
pub mod service;
pub mod sources;
pub mod stacks;
pub mod tasks;
pub mod variables;
pub mod why;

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
        ListId::Attention => cluster::attention_table(model),
        ListId::Memory => cluster::memory_table(model),
        ListId::Managers => raft::managers_table(model),
        ListId::Changes => raft::changes_table(model),
        ListId::Keys => keys::tree_table(model),
        ListId::Certificates => keys::certificates_table(model),
        ListId::Tokens => keys::tokens_table(model),
        ListId::KeyChanges => keys::changes_table(model),
        ListId::Secrets => secret::table(model),
        ListId::People => people::table(model),
        ListId::Teams => people::teams(model),
        ListId::Backups => monitoring::backups::table(model),
        ListId::Checks => monitoring::checks::table(model),
        ListId::Alerts => monitoring::alerts::table(model),
        ListId::Configs => secret::configs_table(model),
        ListId::Variables => variables::table(model),
        ListId::Sources => sources::table(model),
        ListId::Due => due::table(model),
        ListId::LeakSteps => leak::steps_table(model),
        ListId::LeakHolders => leak::holders_table(model),
        ListId::Stacks => stacks::table(model),
        ListId::Joined => nodes::joined_table(model),
        ListId::Versions => secret::versions_table(model, shown),
        ListId::Readers => readers::table(model, shown),
        ListId::Services => service::table(model),
        ListId::ServiceTasks => tasks::table(model, move |task| task.service_id == shown),
        ListId::NodeTasks => tasks::table(model, move |task| task.node_id == shown),
        ListId::Tasks => tasks::table(model, |_| true),
        ListId::ServiceGrants => service::grants_table(model, shown),
        ListId::Matrix => grants::services_table(model),
        ListId::MatrixSecrets => grants::secrets_table(model),
        ListId::Nodes => nodes::table(model),
        ListId::NodeFiles => nodes::files_table(model, shown),
        ListId::Audit => audit::table(model),
        ListId::Rotations => tasks::rotations_table(model),
        ListId::RotationTasks => rotation::table(model),
        ListId::Logs => logs::table(model),
        ListId::Why => why::table(model),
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
    fn new(glyph: &'static str, tone: Tone, word: &'static str) -> Self {
        Self { glyph, tone, word }
    }

    fn text(self) -> Text {
        toned(format!("{} ", self.glyph), self.tone) + self.word.into()
    }
}
