//! Watches secrets and file records on a manager, as the console and `secret revoke` do, and records each version that
//! its answers show as erased.

use std::collections::BTreeMap;
use std::rc::Rc;

use wardroom_api::v1::{self, Kind, VersionState};
use wardroom_api::{Client, ClusterView, FeedEvent, Grouped, VersionScope, WatchFeed};
use wardroom_view::copies::Copies;

use crate::planted_bugs::PlantedBug;
use crate::world::World;

/// A version that an answer has listed. It is remembered, because its secret may be removed.
struct Listed {
    secret_id: String,
    number: u32,
    name: String,
    is_erased: bool,
}

/// Runs until the host crashes.
pub(crate) async fn run(client: Client, world: Rc<World>) {
    let mut feed = WatchFeed::new(client, &[Kind::Secret, Kind::FileRecord]);
    let mut view = ClusterView::default();
    let mut listed = BTreeMap::new();
    loop {
        let FeedEvent::Message(message) = feed.next_event().await else { continue };
        view.apply_owned(message);
        if world.cluster.plant == PlantedBug::FalseErasure {
            view.unconfirmed_copies = Grouped::default();
        }
        for secret in view.secrets.values() {
            for version in &secret.versions {
                if !listed.contains_key(&version.id) {
                    listed.insert(version.id.clone(), Listed::new(secret, version));
                }
            }
        }
        for (id, version) in &mut listed {
            if !version.is_erased && version.is_erased_in(&view) {
                version.is_erased = true;
                world.reported_erased.borrow_mut().push((id.clone(), version.name.clone()));
            }
        }
    }
}

impl Listed {
    fn new(secret: &v1::Secret, version: &v1::Version) -> Self {
        Self { secret_id: secret.id.clone(), number: version.number, name: version.name.clone(), is_erased: false }
    }

    /// Whether the version is revoked, destroyed or removed, and the view shows no remaining copy of it.
    fn is_erased_in(&self, view: &ClusterView) -> bool {
        let state = match view.secrets.get(&self.secret_id) {
            Some(secret) => {
                secret.versions.iter().find(|version| version.number == self.number).map(v1::Version::state)
            }
            None => None,
        };
        matches!(state, None | Some(VersionState::Revoked | VersionState::Destroyed))
            && Copies::find(view, &self.secret_id, VersionScope::One(self.number)).is_empty()
    }
}
