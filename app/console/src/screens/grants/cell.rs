//! Determines what a cell of the matrix shows: whether a service has a secret, and whether its tasks have read it.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, Secret, Service, Task};
use wardroom_view::{format, grants};

use crate::model::Model;
use crate::operations::{GrantCell, GrantEdit};
use crate::rows::lists::secrets::reader_summary::{Reads, is_revoked};
use crate::rows::lists::services::tasks::is_state_unknown;
use crate::theme::symbol;
use crate::widgets::{Text, accent, bad, dim, good, line, plain, warning};

/// What a cell of the grant matrix says about one service and one secret.
///
/// The legend lists the states in this order. If a row stands for a group of secrets, its cell shows the state that is
/// declared last among those of its secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CellState {
    Read,
    /// The secret is granted, but it is unknown whether it is read: no task is running, or the workers cannot observe
    /// reads.
    Granted,
    Unread,
    /// At least one task does not have the granted version yet.
    Pending,
    /// The worker of at least one task is unreachable.
    Unknown,
    Revoked,
    ToAdd,
    ToRemove,
    NotGranted,
}

impl CellState {
    /// Determines the state of the cell for `service` and `secret`. `tasks` are the service's active tasks. If the user
    /// has marked the grant to be added or removed, that is shown instead of its actual state.
    pub fn new(model: &Model, service: &Service, tasks: &[&Task], secret: &Secret) -> Self {
        match model.staged.get(&GrantCell::new(&service.id, &secret.id)) {
            Some(GrantEdit::Add(_)) => return Self::ToAdd,
            Some(GrantEdit::Remove) => return Self::ToRemove,
            None => {}
        }

        let view = &model.cluster;
        let secret_grants = grants_of_secret(service, secret);
        if secret_grants.is_empty() {
            return Self::NotGranted;
        }
        if secret_grants.iter().any(|grant| is_revoked(secret, grants::effective_version(secret, grant))) {
            return Self::Revoked;
        }
        if tasks.iter().any(|task| is_state_unknown(model, task)) {
            return Self::Unknown;
        }
        let is_delivered = tasks.is_empty()
            || secret_grants.iter().all(|grant| {
                grants::is_verified_in_all_tasks(view, tasks, grant, grants::effective_version(secret, grant))
            });
        if !is_delivered {
            return Self::Pending;
        }
        match Reads::of(view, tasks, &secret.id) {
            Reads::First { .. } => Self::Read,
            Reads::None => Self::Unread,
            Reads::Unknown => Self::Granted,
        }
    }

    pub fn symbol(self) -> Text {
        match self {
            Self::Read => good(symbol::GOOD),
            Self::Unread => warning(symbol::WAITING),
            Self::Granted => plain(symbol::ENTRY),
            Self::Pending => accent(symbol::UNDER_WAY),
            Self::Unknown => warning(symbol::UNKNOWN),
            Self::Revoked => bad(symbol::BAD),
            Self::ToAdd => accent("+"),
            Self::ToRemove => bad("-"),
            Self::NotGranted => line(symbol::NOTHING),
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Unread => "not read",
            Self::Granted => "granted",
            Self::Pending => "pending",
            Self::Unknown => "unknown",
            Self::Revoked => "revoked",
            Self::ToAdd => "to add",
            Self::ToRemove => "to remove",
            Self::NotGranted => "not granted",
        }
    }

    pub fn short_legend(self) -> Text {
        self.symbol() + dim(format!(" {}", self.label()))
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
    view.tasks.owned_by(service_id).filter(|task| format::is_active(task)).collect()
}

/// Returns the service's grants of one secret. There can be several, because a service can get the same secret under
/// several file names.
pub fn grants_of_secret<'a>(service: &'a Service, secret: &Secret) -> Vec<&'a Grant> {
    let Some(spec) = &service.spec else { return Vec::new() };
    spec.grants.iter().filter(|grant| grant.secret_id == secret.id).collect()
}
