//! A rotation runs the reload hook of a service for one task at a time.

use wardroom_api::v1::RotationPhase;

use super::{Check, Turn, Verdict};
use crate::step::Disturbs;

#[derive(Default)]
pub(super) struct PacedHooks {
    /// How much of the hooks' log is from earlier steps.
    seen: usize,
}

impl Check for PacedHooks {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let (before, now) = (turn.before, turn.now);
        let log = std::fs::read_to_string(turn.lab.disks.join("reloads")).unwrap_or_default();
        let log = &log[std::mem::replace(&mut self.seen, log.len())..];
        if !before.machines.faults.is_empty() || turn.step.disturbs != Disturbs::Nobody || turn.has_node_changed() {
            return Ok(());
        }
        let rotations = now.intent.view.rotations.values().filter(|rotation| {
            rotation.phase() == RotationPhase::Done && before.intent.view.rotations.get(&rotation.id).is_none()
        });
        let services = rotations.flat_map(|rotation| before.intent.view.services_granted(&rotation.secret_id));
        for service in services.filter(|service| before.must_be_exact(service)) {
            let spec = service.spec.as_ref().unwrap();
            let tasks = now.running().filter(|running| running.service.id == service.id);
            let lines = tasks.filter_map(|running| log.lines().find(|line| line.contains(&running.task.id)));
            let mut times: Vec<u64> = lines.map(|line| line.split(' ').next().unwrap().parse().unwrap()).collect();
            times.sort_unstable();
            if times.windows(2).any(|pair| pair[1] - pair[0] < spec.update_or_default().delay_ms) {
                return Err(format!("the hooks of {} have run together, at {times:?} ms", spec.name));
            }
        }
        Ok(())
    }
}
