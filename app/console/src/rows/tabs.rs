//! Finds the tab for a name that the user has typed, and the tabs that belong to a screen. The tabs are declared in the
//! descriptions of the lists.

use wardroom_api::ClusterView;
use wardroom_view::Capabilities;

use super::lists;
use crate::model::{ScreenId, TABS, Tab};

/// Returns the tabs of all lists, in the order in which they are shown.
pub fn all_list_tabs() -> impl Iterator<Item = &'static Tab> {
    lists::all().flat_map(|list| list.tabs)
}

/// Returns the entries of the tab bar, followed by the tabs of all lists.
pub fn all() -> impl Iterator<Item = &'static Tab> {
    TABS.iter().chain(all_list_tabs())
}

/// Finds the tab that has `name` as its name or alias.
///
/// If the user has typed nothing else (`is_only_arg`), the singular of the tab's name and its command noun match too,
/// so `secret` opens the Secrets tab. Followed by more words, as in `secret create`, such a word starts a command
/// instead.
pub fn find_by_name(name: &str, is_only_arg: bool) -> Option<&'static Tab> {
    all().find(|tab| {
        let is_name_or_alias = tab.name.eq_ignore_ascii_case(name) || tab.aliases.contains(&name);
        let is_singular = tab.name.strip_suffix('s').is_some_and(|singular| singular.eq_ignore_ascii_case(name));
        let is_noun = tab.noun == Some(name.strip_suffix('s').unwrap_or(name));
        is_name_or_alias || (is_only_arg && (is_singular || is_noun))
    })
}

/// Finds the tab that shows what the command `NOUN ls` prints.
pub fn find_by_noun(noun: &str) -> Option<&'static Tab> {
    all_list_tabs().find(|tab| tab.noun == Some(noun))
}

impl ScreenId {
    /// Returns the index of the entry in the tab bar that this screen belongs to.
    pub fn tab(&self) -> usize {
        let list_screen = match self {
            Self::Secret(_) | Self::Leak { .. } => &Self::Secrets,
            Self::Rotation(_) => &Self::Tasks,
            Self::Service(_) | Self::Why { .. } | Self::Logs { .. } => &Self::Services,
            Self::Node(_) => &Self::Nodes,
            other => other,
        };
        match all().find(|tab| tab.screen == *list_screen) {
            // Digits are counted from 1.
            Some(tab) => tab.digit - 1,
            None => 0,
        }
    }

    /// Whether this screen is available on the connected cluster. For example, a Docker Swarm has no Backups screen.
    pub fn exists_on(&self, view: &ClusterView) -> bool {
        let capabilities = Capabilities::of(view);
        all_list_tabs().filter(|tab| tab.screen == *self).all(|tab| (tab.requirement)(capabilities))
    }

    /// Returns the row of tabs to draw at the top of this screen: the screen's own tab, and the other tabs that are
    /// reached with the same digit key. The result is empty if the screen has no tab of its own.
    pub fn list_tabs(&self, view: &ClusterView) -> Vec<&'static Tab> {
        let Some(own_tab) = all_list_tabs().find(|tab| tab.screen == *self) else { return Vec::new() };
        // An unlisted tab is reached only by its name or from another screen, and is shown alone.
        if !own_tab.is_listed {
            return vec![own_tab];
        }
        all_list_tabs()
            .filter(|tab| tab.digit == own_tab.digit && tab.is_listed && tab.screen.exists_on(view))
            .collect()
    }
}
