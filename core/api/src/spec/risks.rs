//! Predicts the harm that a new secret value can do, for wardroom's services and for those of a Docker Swarm.

use crate::host_files::{mount_warning, short_unit_name};
use crate::v1::{Executor, Grant, Mount, MountKind, OnChange, Plan, Reload, RestartCondition, RollOrder, ServiceSpec};
use crate::{MAY_FAIL, OUTAGE, TAKE_OVER_LABEL};

impl ServiceSpec {
    pub fn reload_hook(&self) -> Option<&Reload> {
        self.run.as_ref()?.reload.as_ref()
    }

    /// Whether the service reloads host programs, and cannot ask them whether they still work.
    pub fn has_unchecked_hook(&self) -> bool {
        let check = self.run.as_ref().and_then(|run| run.health.as_ref());
        self.reload_hook().is_some() && check.is_none_or(|check| check.test == ["NONE"])
    }

    /// Whether a new value of the secret only makes a running program reload, through a signal or `systemctl reload`.
    pub fn only_reloads_for(&self, secret_id: &str) -> bool {
        let mut grants = self.grants.iter().filter(|grant| grant.secret_id == secret_id && grant.pinned == 0);
        grants
            .any(|grant| grant.on_change() == OnChange::Signal || self.reload_hook().is_some_and(Reload::only_reloads))
    }

    /// A file that a host program other than root can open. It can only while no file is open to all users.
    pub fn file_of_host_user(&self) -> Option<&Grant> {
        let is_reachable = self.executor() == Executor::Files && self.grants.iter().all(|grant| grant.mode & 0o6 == 0);
        self.grants.iter().find(|grant| is_reachable && (grant.uid, grant.gid) != (0, 0))
    }

    /// Warns of the host programs that an update from `old` to this spec stops for good, or leaves without their files.
    pub fn update_warnings(&self, old: &Self) -> Vec<String> {
        let named = self.reload_hook().map(|hook| [hook.restarted_units(), hook.reloaded_units()].concat());
        let is_named = |unit: &str| named.iter().flatten().any(|other| short_unit_name(other) == short_unit_name(unit));
        let dropped = old.reload_hook().into_iter().flat_map(Reload::restarted_units).filter(|unit| !is_named(unit));
        let warn = |unit| format!("unit {unit}{OUTAGE}the hook leaves it out; to keep it, add --restart-unit {unit}");
        let new_mounts = self.mount_warnings().filter(|new| old.mount_warnings().all(|old| old.1 != new.1));
        let warnings = dropped.map(warn).chain(self.lockout_warning(old)).chain(self.lost_file_warning(old));
        warnings.chain(new_mounts.map(|(_, warning)| warning)).collect()
    }

    /// The mounts that give the service more than its grants, each with a warning.
    pub fn mount_warnings(&self) -> impl Iterator<Item = (&Mount, String)> {
        let mounts = self.run.iter().flat_map(|run| &run.mounts).filter(|mount| mount.kind() == MountKind::Bind);
        mounts.filter_map(|mount| Some((mount, mount_warning(&self.name, &mount.source)?)))
    }

    /// See [`crate::passes_values_on`].
    pub fn passes_values_on(&self) -> bool {
        crate::passes_values_on(&self.labels, self.run.as_ref().map_or(&[], |run| &run.command))
    }

    fn lost_file_warning(&self, old: &Self) -> Option<String> {
        self.reload_hook().filter(|hook| hook.restarts())?;
        let is_lost = |target: &&str| self.grants.iter().all(|grant| grant.target != *target);
        let lost: Vec<&str> = old.grants.iter().map(|grant| grant.target.as_str()).filter(is_lost).collect();
        let (name, lost) = (&self.name, lost.join(", "));
        (!lost.is_empty()).then(|| {
            format!("the programs of {name} restart without {lost}; one that needs it may be down, or have no password")
        })
    }

    fn lockout_warning(&self, old: &Self) -> Option<String> {
        let Grant { uid, gid, mode, .. } = old.file_of_host_user()?;
        let Grant { target, .. } = self.grants.iter().find(|grant| grant.mode & 0o6 != 0)?;
        Some(format!(
            "the mode of {target} admits all users, so only root and containers can open the files of {} afterwards; \
             to keep them open for {uid}:{gid}, give it mode={mode:04o}",
            self.name
        ))
    }

    /// Whether the service's program runs once, so that a new value must not restart it.
    pub fn runs_once(&self) -> bool {
        let has_program = !matches!(self.executor(), Executor::Files | Executor::Swarm);
        has_program && (self.is_job() || self.restart_or_default().condition() == RestartCondition::None)
    }

    /// Returns a warning if restarting the service's `running` copies stops all of them at once.
    pub fn outage_warning(&self, running: usize) -> Option<String> {
        let (run, update) = (self.run.as_ref()?, self.update_or_default());
        let is_unit = self.executor() == Executor::Files;
        // The tasks of these services can be replaced without stopping a program.
        if self.executor() == Executor::Swarm || (is_unit && !self.reload_hook().is_some_and(Reload::restarts)) {
            return None;
        }
        let can_overlap = !is_unit && !run.ports.iter().any(|port| port.on_host && port.published != 0);
        let starts_first = can_overlap && update.order() == RollOrder::StartFirst;
        if running == 0 || starts_first || (1..running).contains(&(update.parallelism as usize)) {
            return None;
        }

        let name = &self.name;
        if running > 1 {
            return Some(format!("{name}{OUTAGE}all {running} tasks restart at once; use a parallelism of 1"));
        }
        // Two servers must not share a data directory.
        let has_data = run.mounts.iter().any(|mount| !mount.read_only && mount.kind() != MountKind::Tmpfs);
        let advice = match (has_data || self.replicas > 1, can_overlap) {
            (true, _) => "",
            (false, true) => "; use two replicas or `order: start-first`",
            (false, false) => "; run it on a second machine",
        };
        let task = if self.global || self.replicas > 1 { "available task" } else { "task" };
        Some(format!("{name}{OUTAGE}its only {task} restarts{advice}"))
    }

    /// Returns a warning if the service may replace values that a Docker Swarm already has.
    pub fn take_over_warning(&self) -> Option<String> {
        if !self.run.as_ref()?.take_over || self.grants.is_empty() {
            return None;
        }
        let names: Vec<&str> = match self.labels.get(TAKE_OVER_LABEL) {
            Some(names) => names.split(',').collect(),
            None => self.grants.iter().map(|grant| grant.target.as_str()).collect(),
        };
        Some(format!(
            "if Docker has another value for {}, that value is deleted, and its services restart; a service that \
             stops all its tasks at once, or has only one, is down meanwhile",
            names.join(", ")
        ))
    }
}

impl Plan {
    /// The warnings about services that the change stops completely, or can break unnoticed.
    pub fn outages(&self) -> impl Iterator<Item = String> {
        let texts = self.checks.iter().map(|check| &check.text);
        texts.filter(|text| text.contains(OUTAGE) || text.contains(MAY_FAIL)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use RollOrder::{StartFirst, StopFirst};

    use super::*;
    use crate::v1::reload::How;
    use crate::v1::{RollSettings, RunSpec};

    #[test]
    fn a_service_is_down_if_all_its_copies_stop_together() {
        for (executor, running, parallelism, order, is_down) in [
            (Executor::Container, 0, 1, StopFirst, false),
            (Executor::Container, 1, 1, StopFirst, true),
            (Executor::Container, 2, 1, StopFirst, false),
            (Executor::Container, 2, 2, StopFirst, true),
            (Executor::Container, 9, 0, StopFirst, true),
            (Executor::Container, 2, 0, StartFirst, false),
            (Executor::Files, 1, 1, StartFirst, true),
            (Executor::Files, 3, 2, StopFirst, false),
        ] {
            let reload = Some(Reload { how: How::restart_units(&["app".into()]) });
            let run = Some(RunSpec { executor: executor.into(), reload, ..RunSpec::default() });
            let update = Some(RollSettings { parallelism, order: order.into(), ..RollSettings::default() });
            let spec = ServiceSpec { run, update, ..ServiceSpec::default() };
            assert_eq!(spec.outage_warning(running).is_some(), is_down, "{running} of {spec:?}");
        }
    }

    #[test]
    fn no_second_task_is_advised_for_a_volume() {
        let run = Some(RunSpec { mounts: vec![Mount::default()], ..RunSpec::default() });
        let spec = ServiceSpec { name: "db".into(), run, ..ServiceSpec::default() };
        assert_eq!(spec.outage_warning(1).unwrap(), "db is down while its only task restarts");
    }
}
