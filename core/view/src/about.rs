//! Identifies what a finding (a reported problem) or a due date is about, so that the console can open that object.

/// The subject of a finding or a due date: a list, or a single object identified by its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    Managers,
    Keys,
    Operators,
    Sources,
    Alerts,
    Due,
    Backups,
    /// The audit log, or only its refused calls if `refused` is set.
    Audit {
        refused: bool,
    },
    /// The list of nodes, narrowed by a filter such as `state=down`, as typed after the console's `/` key. `Secrets`
    /// and `Services` carry the same kind of filter.
    Nodes(&'static str),
    Secrets(&'static str),
    Services(&'static str),
    Node(String),
    Secret(String),
    Service(String),
    /// The rotation of this secret.
    Rotation {
        secret_id: String,
    },
}

impl About {
    pub(crate) const ALL_NODES: Self = Self::Nodes("");
    pub(crate) const ALL_SECRETS: Self = Self::Secrets("");
    pub(crate) const ALL_SERVICES: Self = Self::Services("");

    /// The filter of a list of nodes, secrets or services. Empty for any other subject.
    pub fn filter(&self) -> &'static str {
        match self {
            Self::Nodes(filter) | Self::Secrets(filter) | Self::Services(filter) => filter,
            _ => "",
        }
    }
}
