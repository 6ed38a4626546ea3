//! Names the lists and the screens. Keeps the current screen and the way back to earlier ones: going back restores the
//! selection, filters and focus.

use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_view::Requirement;
use wardroom_view::attention::About;

use super::{Filter, List};
use crate::operations::GrantCell;

/// All lists of the console. Each has a description in `rows/lists/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListId {
    Attention,
    /// The secrets that workers hold, as listed on the cluster map.
    Memory,
    /// The managers and workers on the cluster map, the console's first screen.
    Machines,
    /// The tasks of the worker that is selected on the cluster map, the console's first screen.
    MachineTasks,
    Managers,
    Changes,
    Keys,
    /// The secrets on the Keys screen. The diagram there shows which keys encrypt the selected one.
    KeyValues,
    /// Things that could be stolen, such as a manager's disk or a backup, and the secrets that each would expose.
    Stolen,
    Certificates,
    Tokens,
    KeyChanges,
    People,
    /// The team rows in the `People` list, each of which is the heading for its members.
    Teams,
    Backups,
    Secrets,
    Configs,
    /// The variables, such as `API_KEY`, of all environments, such as `prod` and `dev`.
    Variables,
    Sources,
    Due,
    LeakSteps,
    LeakHolders,
    /// The stack rows in the `Services` list, each of which is the heading for its services.
    Stacks,
    /// The nodes that have joined the cluster since the user opened the Join screen.
    Joined,
    Versions,
    Readers,
    Services,
    ServiceTasks,
    ServiceGrants,
    /// The service axis (the columns) of the grant matrix. `MatrixSecrets` is the secret axis (the rows).
    Matrix,
    MatrixSecrets,
    Nodes,
    NodeFiles,
    NodeTasks,
    Audit,
    Checks,
    Alerts,
    Rotations,
    RotationTasks,
    Tasks,
    Logs,
    /// The explanations of why a service can or cannot read a secret, step by step from the grant to the program.
    Why,
}

/// A screen of the console. Screens about one object, such as a secret, contain that object's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScreenId {
    Cluster,
    Raft,
    Keys,
    People,
    Backups,
    Secrets,
    Configs,
    Environments,
    Sources,
    Secret(String),
    /// The report on a leaked secret: who had this version's value, and what to do to contain the leak.
    Leak {
        /// The leaked secret's name. It is not an id, because this screen still works after the secret is removed.
        secret: String,
        /// The leaked version. 0 means all versions if the secret is revoked, or its last version if it is removed.
        version: u32,
        /// Whether the screen shows the result of a revocation, instead of the report about a leak.
        is_result: bool,
    },
    Rotation(String),
    Services,
    Service(String),
    /// The table that shows which secrets (rows) are granted to which services (columns).
    Grants,
    /// Explains for each pair of a service and a secret why the service can or cannot read it, optionally for one task.
    Why {
        pairs: Vec<GrantCell>,
        task: Option<String>,
    },
    Nodes,
    Node(String),
    /// Shows how to add a machine to the cluster, and lists the nodes as they join.
    Join,
    Audit(AuditView),
    /// The cluster's health checks: the problems found, the checks that have passed, and the renewals that are due.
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
    /// What people, schedules and sources did, and what has failed. Workers' confirmations of delivered or erased files
    /// are collapsed under the action that caused them.
    People,
    Everything,
    Refused,
}

impl AuditView {
    /// In the order in which they are shown.
    pub const ALL: [Self; 3] = [Self::People, Self::Everything, Self::Refused];
}

/// A screen that the user can open with a digit key, or by typing its name at the `:` prompt.
pub struct Tab {
    pub digit: usize,
    /// The name of the tab. After `:`, it may be typed in upper or lower case, and in the singular.
    pub name: &'static str,
    pub screen: ScreenId,
    /// Other names that `:` accepts, such as those that users of k9s type.
    pub aliases: &'static [&'static str],
    /// The noun of the matching wardroom commands. `:NOUN` and `:NOUN ls` open the tab.
    pub noun: Option<&'static str>,
    /// The screen exists only on a cluster that meets this requirement.
    pub requirement: Requirement,
    /// Whether the tab is shown next to the other tabs that have the same `digit` key. If not, the user reaches it only
    /// by typing its name at the `:` prompt, or from another screen.
    pub is_listed: bool,
    /// Set if this tab stands for just one of the lists on `screen`, and not for the whole screen.
    pub part: Option<ListId>,
}

impl Tab {
    pub const fn new(digit: usize, name: &'static str, screen: ScreenId) -> Self {
        Self { digit, name, screen, aliases: &[], noun: None, requirement: |_| true, is_listed: true, part: None }
    }

    pub const fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    pub const fn noun(mut self, noun: &'static str) -> Self {
        self.noun = Some(noun);
        self
    }

    pub const fn unlisted(mut self) -> Self {
        self.is_listed = false;
        self
    }

    pub const fn part(mut self, list: ListId) -> Self {
        self.part = Some(list);
        self.unlisted()
    }

    pub const fn requires(mut self, requirement: Requirement) -> Self {
        self.requirement = requirement;
        self
    }
}

/// The screens in the tab bar, which the keys 1 to 9 open.
pub static TABS: [Tab; 9] = [
    Tab::new(1, "Cluster", ScreenId::Cluster).aliases(&["status", "pulse", "pulses"]),
    Tab::new(2, "Raft", ScreenId::Raft),
    Tab::new(3, "Keys", ScreenId::Keys),
    Tab::new(4, "Secrets", ScreenId::Secrets),
    Tab::new(5, "Services", ScreenId::Services),
    Tab::new(6, "Nodes", ScreenId::Nodes),
    Tab::new(7, "Audit", ScreenId::Audit(AuditView::People)).aliases(&["ev", "events"]),
    Tab::new(8, "Tasks", ScreenId::Tasks).aliases(&["po", "pod", "pods"]),
    Tab::new(9, "People", ScreenId::People),
];

impl ScreenId {
    /// The lists of the screen, in the order in which `tab` selects them.
    pub fn lists(&self) -> &'static [ListId] {
        match self {
            Self::Cluster => &[ListId::Memory, ListId::Attention, ListId::Machines, ListId::MachineTasks],
            Self::Raft => &[ListId::Managers, ListId::Changes],
            Self::Keys => &[
                ListId::Keys,
                ListId::Stolen,
                ListId::Certificates,
                ListId::Tokens,
                ListId::KeyChanges,
                ListId::KeyValues,
            ],
            Self::People => &[ListId::People],
            Self::Backups => &[ListId::Backups],
            Self::Secrets => &[ListId::Secrets],
            Self::Configs => &[ListId::Configs],
            Self::Environments => &[ListId::Variables],
            Self::Sources => &[ListId::Sources],
            Self::Leak { .. } => &[ListId::LeakSteps, ListId::LeakHolders],
            Self::Join => &[ListId::Tokens, ListId::Joined],
            Self::Secret(_) => &[ListId::Versions, ListId::Readers],
            Self::Rotation(_) => &[ListId::RotationTasks],
            Self::Services => &[ListId::Services],
            Self::Service(_) => &[ListId::ServiceTasks, ListId::ServiceGrants],
            Self::Grants => &[ListId::MatrixSecrets, ListId::Matrix],
            Self::Why { .. } => &[ListId::Why],
            Self::Nodes => &[ListId::Nodes],
            Self::Node(_) => &[ListId::NodeFiles, ListId::NodeTasks],
            Self::Audit(_) => &[ListId::Audit],
            Self::Checks => &[ListId::Checks, ListId::Due],
            Self::Alerts => &[ListId::Alerts],
            Self::Tasks => &[ListId::Rotations, ListId::Tasks],
            Self::Logs { .. } => &[ListId::Logs],
        }
    }

    /// The id of the secret, service or node that the screen shows. Empty for other screens.
    pub fn object_id(&self) -> &str {
        match self {
            Self::Secret(id) | Self::Service(id) | Self::Node(id) => id,
            _ => "",
        }
    }

    /// The screen that shows more about a problem.
    pub fn for_problem(about: &About) -> Self {
        match about {
            About::Managers => Self::Raft,
            About::Keys => Self::Keys,
            About::Operators => Self::People,
            About::Sources => Self::Sources,
            About::Alerts => Self::Alerts,
            About::Backups => Self::Backups,
            About::Due => Self::Checks,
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

/// One screen in the history, with the state of its lists.
#[derive(Debug)]
pub struct Visit {
    pub screen: ScreenId,
    /// The filter that the screen was opened with. `esc` normally clears a filter before it goes back, but the user did
    /// not type this one, so `esc` goes back at once.
    pub initial_filter: String,
    /// Which of the screen's lists has the keyboard focus, as an index into `screen.lists()`.
    pub focus: usize,
    /// Whether the focus still has to move to the first list that has rows, as it does on a newly opened screen.
    pub needs_initial_focus: bool,
    pub opened_ms: i64,
    pub lists: BTreeMap<ListId, List>,
}

impl Visit {
    fn new(screen: ScreenId) -> Self {
        // A new screen normally moves the focus to the first list that has rows. The cluster map keeps it on the list
        // of secrets even if that is empty, so that `n` creates a secret.
        let needs_initial_focus = screen != ScreenId::Cluster;
        Self {
            screen,
            initial_filter: String::new(),
            focus: 0,
            needs_initial_focus,
            opened_ms: 0,
            lists: BTreeMap::new(),
        }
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
    pub fn current(&self) -> &Visit {
        self.0.last().expect("the history is never empty")
    }

    pub fn current_mut(&mut self) -> &mut Visit {
        self.0.last_mut().expect("the history is never empty")
    }

    /// Makes this screen the current one. If the history is full, its oldest screen is forgotten.
    pub fn visit(&mut self, screen: ScreenId) {
        if self.current().screen == screen {
            return;
        }
        // Drop the rows, which are rebuilt when the user comes back.
        for list in self.current_mut().lists.values_mut() {
            list.keys = Rc::default();
        }
        self.0.push(Visit::new(screen));
        if self.0.len() > VISITS_MAX {
            self.0.remove(0);
        }
    }

    /// Unmarks the rows on all screens in the history. Call this once a bulk action has been applied to the marked
    /// rows.
    pub fn forget_marks(&mut self) {
        for list in self.0.iter_mut().flat_map(|visit| visit.lists.values_mut()) {
            list.marked.clear();
        }
    }

    /// Selects a secret on the earlier screens that list secrets, so that it is still selected after `esc`.
    pub fn select_secret_on_earlier_screens(&mut self, id: &str) {
        for visit in self.0.iter_mut().rev().skip(1) {
            if !matches!(visit.screen, ScreenId::Cluster | ScreenId::Secrets) {
                continue;
            }
            visit.focus = 0;
            let list = visit.lists.entry(visit.screen.lists()[0]).or_default();
            if list.selected.as_deref() != Some(id) {
                list.filter = Filter::default();
                list.selected = Some(id.to_owned());
            }
        }
    }

    /// Goes back to the previous screen. Returns false if there is none.
    pub fn back(&mut self) -> bool {
        if self.0.len() <= 1 {
            return false;
        }
        self.0.pop();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn going_back_restores_the_selection() {
        let mut history = History::default();
        history.visit(ScreenId::Secrets);
        let list = history.current_mut().lists.entry(ListId::Secrets).or_default();
        list.set_keys(vec!["a".into(), "b".into()], 2);
        list.step(1);
        history.visit(ScreenId::Secret("b".into()));
        assert!(history.back());
        let list = &history.current().lists[&ListId::Secrets];
        assert_eq!((&history.current().screen, list.selected.as_deref()), (&ScreenId::Secrets, Some("b")));
        assert!(history.back() && !history.back());
        (0..300).for_each(|number| history.visit(ScreenId::Secret(number.to_string())));
        assert_eq!(history.0.len(), VISITS_MAX);
    }
}
