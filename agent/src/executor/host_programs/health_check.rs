//! Runs the health check of a files service on the host. Only that notices a program that hangs, or rejects a value.

use std::sync::Arc;
use std::time::Duration;

use wardroom_api::ProgramHealth;

use crate::executor::health::{Checks, RunningCheck, command_of};
use crate::executor::reload::run_command;
use crate::executor::{Job, WorkloadEvent};

#[derive(Default)]
pub(super) struct HealthCheck {
    checks: Option<Checks>,
    result: Option<ProgramHealth>,
}

impl HealthCheck {
    /// The start period begins now. Checks run only while a method is awaited.
    pub(super) fn new(job: &Job) -> Self {
        let Some(health) = job.run.health.as_ref().filter(|health| !command_of(&health.test).is_empty()) else {
            return Self::default();
        };
        let limit = Duration::from_millis(health.timeout_or_default_ms());
        let check = Arc::new((command_of(&health.test), job.clone()));
        let start = move || -> RunningCheck {
            let check = Arc::clone(&check);
            Box::pin(async move {
                let (command, job) = &*check;
                Ok(run_command(command, job, limit, |group| job.reads.set_check_group(group)).await?)
            })
        };
        let mut checks = Checks::new(health, Box::new(start));
        checks.check_at_once();
        Self { checks: Some(checks), result: None }
    }

    /// Waits until a check passes for the first time or again, or until too many have failed. Can be cancelled.
    pub(super) async fn next_result(&mut self) {
        let Some(checks) = &mut self.checks else { return std::future::pending().await };
        self.result = Some(loop {
            match checks.next().await {
                WorkloadEvent::Healthy => break ProgramHealth::Running,
                WorkloadEvent::Unhealthy(cause) => break ProgramHealth::Failed(format!("unhealthy: {cause}")),
                _ => {}
            }
        });
    }

    /// Lets the check decide about programs that have neither crashed nor stopped, and waits for its first result.
    pub(super) async fn confirm(&mut self, observed: ProgramHealth) -> ProgramHealth {
        if self.checks.is_none() || !observed.may_serve() {
            return observed;
        }
        if self.result.is_none() {
            self.next_result().await;
        }
        self.result.clone().unwrap_or(observed)
    }
}
