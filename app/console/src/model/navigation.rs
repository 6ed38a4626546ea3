//! Keeps the current screen and the way back to earlier ones. Going back restores the selection, filters and focus.

use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_api::ClusterView;
use wardroom_view::attention::About;
use wardroom_view::keys;

use super::{List, ListId};
use crate::operations::Pair;

/// A screen and the object that it shows, by its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScreenId {
    Cluster,
    Raft,
    Keys,
    People,
    Teams,
    Backups,
    Secrets,
    Configs,
    Environments,
    Sources,
    Due,
    Secret(String),
    /// Who had the value of this version, and the steps that close its leak.
    Leak {
        /// The name, because the report outlasts the secret.
        secret: String,
        /// 0 for the last one of a removed secret.
        version: u32,
    },
    Rotation(String),
    Services,
    Service(String),
    Stacks,
    /// The matrix of services and secrets.
    Grants,
    /// Why services can read secrets, or cannot: for these pairs, and optionally for one task.
    Why {
        pairs: Vec<Pair>,
        task: Option<String>,
    },
    Nodes,
    Node(String),
    /// Shows how a machine joins, and waits for it.
    Join,
    Audit(AuditView),
    /// Every finding, and the checks that have none.
    Checks,
    Alerts,
    Tasks,
    /// The output of a service's tasks, or of one task.
    Logs {
        service: String,
        task: Option<String>,
    },
}

/// Which audit records a screen lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditView {
    /// What people, schedules and sources did, and what has failed. Receipts are folded under their cause.
    People,
    Everything,
    Refused,
}

pub struct Tab {
    pub screen: ScreenId,
    pub name: &'static str,
}

/// The screens in the tab bar, in the order of their digits.
pub const TABS: [Tab; 8] = [
    Tab { screen: ScreenId::Cluster, name: "Cluster" },
    Tab { screen: ScreenId::Raft, name: "Raft" },
    Tab { screen: ScreenId::Keys, name: "Keys" },
    Tab { screen: ScreenId::Secrets, name: "Secrets" },
    Tab { screen: ScreenId::Services, name: "Services" },
    Tab { screen: ScreenId::Nodes, name: "Nodes" },
    Tab { screen: ScreenId::Audit(AuditView::People), name: "Audit" },
    Tab { screen: ScreenId::Tasks, name: "Tasks" },
];

/// The lists that share a digit, in the order in which the digit goes through them.
pub static LIST_TABS: [Tab; 19] = [
    Tab { screen: ScreenId::Keys, name: "Keys" },
    Tab { screen: ScreenId::People, name: "People" },
    Tab { screen: ScreenId::Teams, name: "Teams" },
    Tab { screen: ScreenId::Backups, name: "Backups" },
    Tab { screen: ScreenId::Secrets, name: "Secrets" },
    Tab { screen: ScreenId::Configs, name: "Configs" },
    Tab { screen: ScreenId::Environments, name: "Environments" },
    Tab { screen: ScreenId::Sources, name: "Sources" },
    Tab { screen: ScreenId::Due, name: "Due" },
    Tab { screen: ScreenId::Services, name: "Services" },
    Tab { screen: ScreenId::Stacks, name: "Stacks" },
    Tab { screen: ScreenId::Grants, name: "Access" },
    Tab { screen: ScreenId::Nodes, name: "Nodes" },
    Tab { screen: ScreenId::Join, name: "Join" },
    Tab { screen: ScreenId::Audit(AuditView::People), name: "People" },
    Tab { screen: ScreenId::Audit(AuditView::Everything), name: "Everything" },
    Tab { screen: ScreenId::Audit(AuditView::Refused), name: "Refused" },
    Tab { screen: ScreenId::Checks, name: "Checks" },
    Tab { screen: ScreenId::Alerts, name: "Alerts" },
];

impl ScreenId {
    /// The lists of the screen, in the order in which `tab` selects them.
    pub fn lists(&self) -> &'static [ListId] {
        match self {
            Self::Cluster => &[ListId::Attention, ListId::Memory, ListId::Services],
            Self::Raft => &[ListId::Managers, ListId::Changes],
            Self::Keys => &[ListId::Keys, ListId::Certificates, ListId::Tokens, ListId::KeyChanges],
            Self::People => &[ListId::People],
            Self::Teams => &[ListId::Teams],
            Self::Backups => &[ListId::Backups],
            Self::Secrets => &[ListId::Secrets],
            Self::Configs => &[ListId::Configs],
            Self::Environments => &[ListId::Variables],
            Self::Sources => &[ListId::Sources],
            Self::Due => &[ListId::Due],
            Self::Leak { .. } => &[ListId::LeakSteps, ListId::LeakHolders],
            Self::Stacks => &[ListId::Stacks],
            Self::Join => &[ListId::Tokens, ListId::Joined],
            Self::Secret(_) => &[ListId::Versions, ListId::Readers],
            Self::Rotation(_) => &[ListId::RotationTasks],
            Self::Services => &[ListId::Services],
            Self::Service(_) => &[ListId::ServiceTasks, ListId::ServiceGrants],
            Self::Grants => &[ListId::Matrix, ListId::MatrixSecrets],
            Self::Why { .. } => &[ListId::Why],
            Self::Nodes => &[ListId::Nodes],
            Self::Node(_) => &[ListId::NodeFiles, ListId::NodeTasks],
            Self::Audit(_) => &[ListId::Audit],
            Self::Checks => &[ListId::Checks],
            Self::Alerts => &[ListId::Alerts],
            Self::Tasks => &[ListId::Rotations, ListId::Tasks],
            Self::Logs { .. } => &[ListId::Logs],
        }
    }

    pub fn tab(&self) -> usize {
        match self {
            Self::Cluster => 0,
            Self::Raft => 1,
            Self::Keys | Self::People | Self::Teams | Self::Backups => 2,
            Self::Secrets
            | Self::Configs
            | Self::Environments
            | Self::Sources
            | Self::Due
            | Self::Secret(_)
            | Self::Leak { .. }
            | Self::Rotation(_) => 3,
            Self::Services | Self::Service(_) | Self::Stacks | Self::Grants | Self::Why { .. } | Self::Logs { .. } => 4,
            Self::Nodes | Self::Node(_) | Self::Join => 5,
            Self::Audit(_) | Self::Checks | Self::Alerts => 6,
            Self::Tasks => 7,
        }
    }

    /// Whether this kind of cluster has what the screen shows.
    pub fn exists_on(&self, view: &ClusterView) -> bool {
        let is_own_feature = matches!(
            self,
            Self::People
                | Self::Teams
                | Self::Backups
                | Self::Sources
                | Self::Due
                | Self::Audit(AuditView::Refused)
                | Self::Alerts
        );
        !is_own_feature || !keys::is_docker_swarm(view)
    }

    /// This screen and the other lists of its digit. Empty for a screen that is no such list.
    pub fn list_tabs(&self, view: &ClusterView) -> Vec<&'static Tab> {
        let is_listed = LIST_TABS.iter().any(|tab| tab.screen == *self);
        LIST_TABS
            .iter()
            .filter(|tab| is_listed && tab.screen.tab() == self.tab() && tab.screen.exists_on(view))
            .collect()
    }

    /// The screen that shows more about a problem.
    pub fn about(about: &About) -> Self {
        match about {
            About::Managers => Self::Raft,
            About::Keys => Self::Keys,
            About::Operators => Self::People,
            About::Sources => Self::Sources,
            About::Alerts => Self::Alerts,
            About::Backups => Self::Backups,
            About::Due => Self::Due,
            About::Audit { refused } => Self::Audit(if *refused { AuditView::Refused } else { AuditView::People }),
            About::Nodes(_) => Self::Nodes,
            About::Secrets(_) => Self::Secrets,
            About::Services(_) => Self::Services,
            About::Node(id) => Self::Node(id.clone()),
            About::Secret(id) | About::Rotation { secret_id: id } => Self::Secret(id.clone()),
            About::Service(id) => Self::Service(id.clone()),
        }
    }
}

#[derive(Debug)]
pub struct Visit {
    pub screen: ScreenId,
    /// The filter that was set when this screen was opened. `esc` goes back without clearing it first.
    pub given: String,
    /// The index of the list that receives the keys. A new screen starts with the first list that has rows.
    pub focus: usize,
    pub is_new: bool,
    pub opened_ms: i64,
    pub lists: BTreeMap<ListId, List>,
}

impl Visit {
    fn new(screen: ScreenId) -> Self {
        Self { screen, given: String::new(), focus: 0, is_new: true, opened_ms: 0, lists: BTreeMap::new() }
    }
}

const VISITS_MAX: usize = 50;

/// The visited screens. The last one is the current screen.
#[derive(Debug)]
pub struct History(Vec<Visit>);

impl Default for History {
    fn default() -> Self {
        Self(vec![Visit::new(ScreenId::Cluster)])
    }
}

impl History {
    pub fn here(&self) -> &Visit {
        self.0.last().expect("the history is never empty")
    }

    pub fn here_mut(&mut self) -> &mut Visit {
        self.0.last_mut().expect("the history is never empty")
    }

    pub fn visit(&mut self, screen: ScreenId) {
        if self.here().screen == screen {
            return;
        }
        // Drop the rows, which are rebuilt when the user comes back.
        self.here_mut().lists.values_mut().for_each(|list| list.keys = Rc::default());
        self.0.push(Visit::new(screen));
        if self.0.len() > VISITS_MAX {
            self.0.remove(0);
        }
    }

    /// Removes the marks on all visited screens, after the marked rows have been changed.
    pub fn forget_marks(&mut self) {
        let lists = self.0.iter_mut().flat_map(|visit| visit.lists.values_mut());
        lists.for_each(|list| list.marked.clear());
    }

    /// Goes back to the previous screen. Returns false if there is none.
    pub fn back(&mut self) -> bool {
        self.0.len() > 1 && self.0.pop().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn going_back_restores_the_selection() {
        let mut history = History::default();
        history.visit(ScreenId::Secrets);
        let list = history.here_mut().lists.entry(ListId::Secrets).or_default();
        list.set_keys(vec!["a".into(), "b".into()], 2);
        list.step(1);
        history.visit(ScreenId::Secret("b".into()));
        assert!(history.back());
        let list = &history.here().lists[&ListId::Secrets];
        assert_eq!((&history.here().screen, list.selected.as_deref()), (&ScreenId::Secrets, Some("b")));
        assert!(history.back() && !history.back());
        (0..300).for_each(|number| history.visit(ScreenId::Secret(number.to_string())));
        assert_eq!(history.0.len(), VISITS_MAX);
    }
}
