//! Names what a finding or a date is about.

/// An object, by its id, or a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    Managers,
    Keys,
    Operators,
    Sources,
    Alerts,
    Due,
    Backups,
    /// The audit records, or only those of refused calls.
    Audit {
        refused: bool,
    },
    /// The list of nodes, secrets or services with this filter, as the console's `/` takes it.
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
    /// The filter of the list. Empty for anything else.
    pub fn filter(&self) -> &'static str {
        match self {
            Self::Nodes(filter) | Self::Secrets(filter) | Self::Services(filter) => filter,
            _ => "",
        }
    }
}
