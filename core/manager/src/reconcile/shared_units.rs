//! Finds the services whose hooks name the same systemd unit. Each of them restarts it on one machine at a time, so
//! together they could stop it everywhere.

use std::collections::BTreeSet;

use wardroom_api::host_files::short_unit_name;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::service::Service;

use crate::reconcile::settled::{has_reload_hook, is_healthy};
use crate::wire::run_spec_to_proto;

/// Names a unit of `service` that another service must finish changing first. Earlier rotations go first, and the
/// services of one rotation go by their ids.
pub(super) fn busy_before(state: &State, service: &Service, rotation: &Rotation) -> Option<String> {
    let own_units = units(service);
    if own_units.is_empty() {
        return None;
    }
    let is_earlier = |other: &&Rotation| (other.started_at_ms, &other.id) < (rotation.started_at_ms, &rotation.id);
    let earlier = state.running_rotations().filter(|other| is_earlier(other) && !other.paused);
    let ahead =
        state.services_in_rotation(rotation).filter(|other| other.id < service.id && !is_done(state, other, rotation));
    let mut others = earlier.flat_map(|other| state.services_in_rotation(other)).chain(ahead);
    others.find_map(|other| {
        let unit = units(other).intersection(&own_units).next()?.clone();
        (other.id != service.id && !nodes(state, other).is_disjoint(&nodes(state, service))).then_some(unit)
    })
}

fn is_done(state: &State, service: &Service, rotation: &Rotation) -> bool {
    let placed = state.tasks_of(&service.id).filter(|task| task.is_live() && task.node.is_some());
    let mut reachable = placed.filter(|task| !state.is_unreachable(task));
    reachable.all(|task| state.has_verified_rotation(service, task, rotation) && is_healthy(state, task))
}

fn units(service: &Service) -> BTreeSet<String> {
    if !has_reload_hook(service) {
        return BTreeSet::new();
    }
    let hook = run_spec_to_proto(&service.spec.run).reload.unwrap_or_default();
    let names = hook.restarted_units().iter().chain(hook.reloaded_units());
    names.map(|name| short_unit_name(name).to_owned()).collect()
}

fn nodes<'a>(state: &'a State, service: &Service) -> BTreeSet<&'a NodeId> {
    state.tasks_of(&service.id).filter(|task| task.is_live()).filter_map(|task| task.node.as_ref()).collect()
}
