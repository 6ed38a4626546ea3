//! Combines what the users have asked for with what is really on the machines of a lab, at one moment.

use wardroom_api::v1::{Availability, NodeState, Service, ServiceSpec, Task, TaskState, UpdateState};

use crate::intent::Intent;
use crate::lab::Lab;
use crate::machines::{File, Machines, TaskDirectory};
use crate::swarm::{SYNC, Swarm};

pub(crate) struct World {
    pub intent: Intent,
    pub machines: Machines,
    pub swarm: Swarm,
}

/// A task that runs on a machine which works.
pub(crate) struct RunningTask<'a> {
    pub task: &'a Task,
    pub service: &'a Service,
    pub spec: &'a ServiceSpec,
    pub directory: Option<&'a TaskDirectory>,
}

impl World {
    pub(crate) fn read(lab: &Lab, intent: &mut Intent) -> Self {
        intent.refresh(lab);
        Self { intent: intent.clone(), machines: Machines::read(lab), swarm: Swarm::read(lab) }
    }

    pub(crate) fn hostname(&self, task: &Task) -> &str {
        match self.intent.view.nodes.get(&task.node_id) {
            Some(node) if node.runner => crate::machines::CI,
            Some(node) => &node.hostname,
            None => "",
        }
    }

    /// Whether the task is on a node that is ready, and whose machine works.
    pub(crate) fn is_reachable(&self, task: &Task) -> bool {
        let node = self.intent.view.nodes.get(&task.node_id);
        node.is_some_and(|node| node.state() == NodeState::Ready) && self.machines.works(self.hostname(task))
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = RunningTask<'_>> {
        let running = self.intent.view.tasks.values().filter(|task| task.state() == TaskState::Running);
        running.filter(|task| self.is_reachable(task)).filter_map(|task| {
            let service = self.intent.view.services.get(&task.service_id)?;
            let directory = self.machines.tasks.get(&task.id);
            Some(RunningTask { task, service, spec: service.spec.as_ref()?, directory })
        })
    }

    /// The files that have a value from this secret. If another secret has the same value, only their names tell.
    pub(crate) fn copies<'a>(&'a self, secret: &'a str, marker: &'a str) -> impl Iterator<Item = &'a File> {
        let is_shared = self.intent.is_shared(marker);
        self.machines.files_with(marker).filter(move |file| !is_shared || file.path.ends_with(secret))
    }

    /// Whether any secret that the spec grants has a lease.
    pub(crate) fn has_lease(&self, spec: &ServiceSpec) -> bool {
        let mut granted = spec.grants.iter().filter_map(|grant| self.intent.view.secrets.get(&grant.secret_id));
        granted.any(|secret| secret.lease_ms > 0)
    }

    /// Whether a service may have too few tasks, because no machine that it may use works.
    pub(crate) fn has_no_machine(&self, spec: &ServiceSpec) -> bool {
        let is_confined = spec.constraints.iter().any(|constraint| constraint.contains("wardroom.team"));
        let allowed: &[&str] = if is_confined { &["n4"] } else { &["n2", "n3"] };
        !self.intent.view.nodes.values().any(|node| {
            let name = node.hostname.as_str();
            allowed.contains(&name) && self.machines.works(name) && node.availability() == Availability::Active
        })
    }

    /// Whether a service has a reason not to be as its spec says, until a user acts or a fault ends. The check
    /// `setbacks` demands a reason for each pause.
    pub(crate) fn is_stuck(&self, service: &Service) -> bool {
        let spec = service.spec.as_ref().unwrap();
        let mut waiting = self.intent.view.tasks_of_service(&service.id).filter(|task| task.node_id.is_empty());
        let awaits_revoked_file =
            !service.revoked_grants.is_empty() && waiting.any(|task| task.message.contains("was revoked"));
        is_paused(service) || awaits_revoked_file || self.cannot_run(spec)
    }

    pub(crate) fn cannot_run(&self, spec: &ServiceSpec) -> bool {
        self.intent.is_impossible(spec) || self.intent.fails(spec) || self.has_no_machine(spec)
    }

    pub(crate) fn has_quorum(&self) -> bool {
        self.intent.has_quorum(&self.machines.faults.keys().copied().collect())
    }

    /// Whether `n1` works and has a leader.
    pub(crate) fn takes_commands(&self) -> bool {
        self.intent.accepts_commands(&self.machines.faults.keys().copied().collect())
    }

    /// Whether the service has a secret whose rotation has not ended.
    pub(crate) fn is_rotating(&self, spec: &ServiceSpec) -> bool {
        self.intent.rotating().iter().any(|secret| spec.grants_secret(secret))
    }

    /// Whether the service's tasks must have exactly what its spec says now.
    pub(crate) fn must_be_exact(&self, service: &Service) -> bool {
        let spec = service.spec.as_ref().unwrap();
        self.intent.is_current && !is_updating(service) && !self.is_stuck(service) && !self.is_rotating(spec)
    }

    /// The spec of the service that syncs the Docker Swarm, if it runs and nothing prevents it from syncing.
    pub(crate) fn syncing(&self) -> Option<&ServiceSpec> {
        let sync = self.running().find(|running| running.spec.name == SYNC && self.must_be_exact(running.service))?;
        self.machines.works("n1").then_some(sync.spec)
    }

    /// Whether no machine has a fault, and the service is neither stuck nor being changed.
    pub(crate) fn is_calm(&self, service: &Service) -> bool {
        self.machines.faults.is_empty() && self.must_be_exact(service)
    }
}

pub(crate) fn is_paused(service: &Service) -> bool {
    matches!(update_state(service), Some(UpdateState::Paused | UpdateState::RollbackPaused))
}

pub(crate) fn is_updating(service: &Service) -> bool {
    matches!(update_state(service), Some(UpdateState::Updating | UpdateState::RollbackStarted))
}

fn update_state(service: &Service) -> Option<UpdateState> {
    service.update_status.as_ref().map(wardroom_api::v1::UpdateStatus::state)
}
