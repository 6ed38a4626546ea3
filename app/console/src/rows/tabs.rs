//! Finds screens by their digits and names. The tabs come from the descriptions of the lists.

use wardroom_api::ClusterView;
use wardroom_view::Capabilities;

use super::lists;
use crate::model::{ScreenId, TABS, Tab};

/// The tabs of the lists, in the order in which they are shown.
pub fn of_lists() -> impl Iterator<Item = &'static Tab> {
    lists::all().flat_map(|list| list.tabs)
}

/// The tab bar, then the tabs of the lists.
pub fn all() -> impl Iterator<Item = &'static Tab> {
    TABS.iter().chain(of_lists())
}

/// The tab with this name. The singular and the noun only count if the word is alone, because they begin commands.
pub fn named(word: &str, is_alone: bool) -> Option<&'static Tab> {
    let is_named = |tab: &&Tab| {
        let is_singular = tab.name.strip_suffix('s').is_some_and(|singular| singular.eq_ignore_ascii_case(word));
        let is_noun = tab.noun == Some(word.strip_suffix('s').unwrap_or(word));
        tab.name.eq_ignore_ascii_case(word) || tab.aliases.contains(&word) || (is_alone && (is_singular || is_noun))
    };
    all().find(is_named)
}

/// The tab that shows what `NOUN ls` prints.
pub fn of_noun(noun: &str) -> Option<&'static Tab> {
    of_lists().find(|tab| tab.noun == Some(noun))
}

impl ScreenId {
    /// The index of its digit in the tab bar.
    pub fn tab(&self) -> usize {
        let listed = match self {
            Self::Secret(_) | Self::Leak { .. } => &Self::Secrets,
            Self::Rotation(_) => &Self::Tasks,
            Self::Service(_) | Self::Why { .. } | Self::Logs { .. } => &Self::Services,
            Self::Node(_) => &Self::Nodes,
            other => other,
        };
        all().find(|tab| tab.screen == *listed).map_or(0, |tab| tab.digit - 1)
    }

    /// Whether this kind of cluster has what the screen shows.
    pub fn exists_on(&self, view: &ClusterView) -> bool {
        let capabilities = Capabilities::of(view);
        of_lists().filter(|tab| tab.screen == *self).all(|tab| (tab.requirement)(capabilities))
    }

    /// This screen and the other lists of its digit. Empty for a screen that is no such list.
    pub fn list_tabs(&self, view: &ClusterView) -> Vec<&'static Tab> {
        let Some(own) = of_lists().find(|tab| tab.screen == *self) else { return Vec::new() };
        if !own.is_listed {
            return vec![own];
        }
        of_lists().filter(|tab| tab.digit == own.digit && tab.is_listed && tab.screen.exists_on(view)).collect()
    }
}
