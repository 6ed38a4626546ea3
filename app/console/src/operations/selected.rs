//! Describes the objects that the user has selected or marked, to which an operation applies.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{BackupRecord, Forwarder, Node, Operator, Receiver, Role, Secret, Service, Team};
use wardroom_view::attention::ClusterFinding;
use wardroom_view::exposure::Exposure;
use wardroom_view::format::service_name;

use super::PageError;

/// The objects that an operation can apply to, as given by the selected row. One row can refer to several kinds of
/// object. A grant's row, for example, has both a service and a secret.
pub struct Selected<'a> {
    pub view: &'a ClusterView,
    pub secret: Option<&'a Secret>,
    /// The version of the secret, in a list of versions.
    pub version: Option<u32>,
    /// The report on a leaked secret, if the screen shows one. The secret itself may no longer exist.
    pub leak: Option<&'a Exposure>,
    pub service: Option<&'a Service>,
    pub node: Option<&'a Node>,
    pub operator: Option<&'a Operator>,
    pub team: Option<&'a Team>,
    /// The name of the selected external source of secret values, such as a Vault server.
    pub source: Option<&'a str>,
    /// The name of the selected stack.
    pub stack: Option<&'a str>,
    pub finding: Option<&'a ClusterFinding>,
    pub backup: Option<&'a BackupRecord>,
    pub receiver: Option<&'a Receiver>,
    pub forwarder: Option<&'a Forwarder>,
    /// The manager that is selected in the list of managers, even if another list has the focus.
    pub manager: Option<&'a Node>,
    pub token_role: Role,
    pub is_read_only: bool,
    pub now_ms: i64,
    /// The ids of the marked rows that pass the filter, in list order. `None` if no row is marked.
    pub marked: Option<Vec<String>>,
}

impl<'a> Selected<'a> {
    pub fn source(&self) -> Result<&'a str, PageError> {
        self.source.ok_or(PageError::NoSourceSelected)
    }

    pub fn stack(&self) -> Result<&'a str, PageError> {
        self.stack.ok_or(PageError::NoStackSelected)
    }

    pub fn operator(&self) -> Result<&'a Operator, PageError> {
        self.operator.ok_or(PageError::NoOperatorSelected)
    }

    pub fn team(&self) -> Result<&'a Team, PageError> {
        self.team.ok_or(PageError::NoTeamSelected)
    }

    pub fn secret(&self) -> Result<&'a Secret, PageError> {
        self.secret.ok_or(PageError::NoSecretSelected)
    }

    pub fn service(&self) -> Result<&'a Service, PageError> {
        self.service.ok_or(PageError::NoServiceSelected)
    }

    pub fn node(&self) -> Result<&'a Node, PageError> {
        self.node.ok_or(PageError::NoNodeSelected)
    }

    /// The marked secrets, or else the selected one.
    pub fn secrets(&self) -> Result<Targets<'a, Secret>, PageError> {
        self.targets(self.secret, &self.view.secrets, PageError::NoSecretSelected)
    }

    /// The names of the marked secrets, or else of the selected one.
    pub fn secret_names(&self) -> Result<Targets<'a, str>, PageError> {
        Ok(self.secrets()?.map(|secret| secret.name.as_str()))
    }

    /// The names of the marked services, or else of the selected one.
    pub fn service_names(&self) -> Result<Targets<'a, str>, PageError> {
        Ok(self.services()?.map(service_name))
    }

    /// The marked services, or else the selected one.
    pub fn services(&self) -> Result<Targets<'a, Service>, PageError> {
        self.targets(self.service, &self.view.services, PageError::NoServiceSelected)
    }

    /// The marked nodes, or else the selected one.
    pub fn nodes(&self) -> Result<Targets<'a, Node>, PageError> {
        self.targets(self.node, &self.view.nodes, PageError::NoNodeSelected)
    }

    /// Returns an error if any row is marked. Operations that work on only one object call this.
    pub fn require_no_marked_rows(&self) -> Result<&Self, PageError> {
        if self.marked.is_some() { Err(PageError::RowsAreMarked) } else { Ok(self) }
    }

    /// Looks up the marked objects in `by_id`. If no row is marked, returns the `selected` object.
    fn targets<T>(
        &self,
        selected: Option<&'a T>,
        by_id: &'a BTreeMap<String, T>,
        missing: PageError,
    ) -> Result<Targets<'a, T>, PageError> {
        let objects = match &self.marked {
            None => selected.map(|object| vec![object]),
            // Rows are marked, but the filter hides all of them. We do not change rows that the user cannot see.
            Some(ids) if ids.is_empty() => return Err(PageError::NoMarkedRowShown),
            Some(ids) => ids.iter().map(|id| by_id.get(id)).collect(),
        };
        objects.map(Targets).ok_or(missing)
    }
}

/// The objects that one operation applies to. The list is never empty.
pub struct Targets<'a, T: ?Sized>(Vec<&'a T>);

impl<'a, T: ?Sized> Targets<'a, T> {
    pub fn one(object: &'a T) -> Self {
        Self(vec![object])
    }

    /// The first object, from which a form takes its defaults.
    pub fn first(&self) -> &'a T {
        self.0[0]
    }

    pub fn iter(&self) -> impl Iterator<Item = &'a T> {
        self.0.iter().copied()
    }

    /// Maps each object to a part of it, such as its name.
    pub fn map<U: ?Sized>(&self, part: impl Fn(&'a T) -> &'a U) -> Targets<'a, U> {
        Targets(self.iter().map(part).collect())
    }

    /// Returns the result of `value` if it is the same for all objects.
    pub fn common_value<V: PartialEq>(&self, value: impl Fn(&T) -> V) -> Option<V> {
        let first_value = value(self.first());
        let is_common = self.iter().skip(1).all(|object| value(object) == first_value);
        is_common.then_some(first_value)
    }
}

impl Targets<'_, str> {
    pub fn to_vec(&self) -> Vec<String> {
        self.iter().map(str::to_owned).collect()
    }
}
