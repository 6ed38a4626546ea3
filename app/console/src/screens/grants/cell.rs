//! Determines what a cell of the matrix shows: whether a service has a secret, and whether its tasks have read it.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, Secret, Service, Task};
use wardroom_view::{format, grants};

use crate::model::Model;
use crate::operations::{Edit, Pair};
use crate::rows::lists::secrets::reader_summary::{Reads, is_revoked};
use crate::theme::symbol;
use crate::widgets::{Text, accent, bad, dim, good, line, plain, warning};

/// In the order of the legend. A group of secrets shows the last one that applies to any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CellState {
    Read,
    /// No task runs, or the workers cannot see whether the file is read.
    Granted,
    Unread,
    /// Some task does not have the version that the grant means.
    Pending,
    Revoked,
    ToAdd,
    ToRemove,
    NotGranted,
}

impl CellState {
    pub fn of(model: &Model, service: &Service, tasks: &[&Task], secret: &Secret) -> Self {
        let view = &model.cluster;
        match model.staged.get(&Pair::new(&service.id, &secret.id)) {
            Some(Edit::Add(_)) => return Self::ToAdd,
            Some(Edit::Remove) => return Self::ToRemove,
            None => {}
        }
        let files = files(service, secret);
        let is_delivered = |grant: &&Grant| grants::is_settled(view, tasks, grant, grants::version(secret, grant));
        if files.is_empty() {
            Self::NotGranted
        } else if files.iter().any(|grant| is_revoked(secret, grants::version(secret, grant))) {
            Self::Revoked
        } else if !tasks.is_empty() && !files.iter().all(is_delivered) {
            Self::Pending
        } else {
            match Reads::of(view, tasks, &secret.id) {
                Reads::Last(_) => Self::Read,
                Reads::None => Self::Unread,
                Reads::Unknown => Self::Granted,
            }
        }
    }

    pub fn symbol(self) -> Text {
        match self {
            Self::Read => good(symbol::GOOD),
            Self::Unread => warning(symbol::WAITING),
            Self::Granted => plain(symbol::ENTRY),
            Self::Pending => accent(symbol::UNDER_WAY),
            Self::Revoked => bad(symbol::BAD),
            Self::ToAdd => accent("+"),
            Self::ToRemove => bad("-"),
            Self::NotGranted => line(symbol::NOTHING),
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Unread => "not read",
            Self::Granted => "granted",
            Self::Pending => "pending",
            Self::Revoked => "revoked",
            Self::ToAdd => "to add",
            Self::ToRemove => "to remove",
            Self::NotGranted => "not granted",
        }
    }

    pub fn short_legend(self) -> Text {
        self.symbol() + dim(format!(" {}", self.word()))
    }

    pub fn legend(self) -> Text {
        match self {
            Self::Read => self.symbol() + dim(" granted and read"),
            Self::Unread => self.symbol() + dim(" granted, not read"),
            Self::Pending => self.symbol() + dim(" delivery pending"),
            _ => self.short_legend(),
        }
    }
}

pub fn active_tasks<'a>(view: &'a ClusterView, service_id: &str) -> Vec<&'a Task> {
    view.tasks.of(service_id).filter(|task| format::is_active(task)).collect()
}

/// The grants of one secret to a service. Each is a file.
pub fn files<'a>(service: &'a Service, secret: &Secret) -> Vec<&'a Grant> {
    service.spec.iter().flat_map(|spec| &spec.grants).filter(|grant| grant.secret_id == secret.id).collect()
}
