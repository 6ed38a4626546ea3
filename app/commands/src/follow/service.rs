//! Waits until a changed service runs as it should, or reports why it does not. There is no fixed deadline: the wait
//! ends when the status of the service is final.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Exit, Report};
use wardroom_view::service_status::{self, ServiceStatus, Wait};

use super::wait::{self, LiveView, Observation};
use crate::session::Session;
use crate::{time, verdict};

const WATCHED_KINDS: &[Kind] = &[Kind::Service, Kind::Task, Kind::FileRecord, Kind::Node, Kind::Rotation];

/// A change to a service that the cluster has accepted, but may not have rolled out yet.
#[derive(Clone, Debug)]
pub struct ServiceChange {
    pub service_id: String,
    /// The Raft index of the change, or 0 if nothing was changed. With 0, the wait checks the service as it is now.
    pub index: u64,
    /// The service's update status from before this change. We need it so that we don't mistake an earlier, completed
    /// update for the completion of this change.
    pub before: Option<v1::UpdateStatus>,
}

/// A view of the cluster that a command reuses when it waits for several services in turn. Without it, the manager
/// would have to send all objects again for each service.
#[derive(Default)]
pub struct ServiceWatch {
    clock: ClusterClock,
    view: Option<LiveView>,
}

/// Waits until the changed service has reached a final status. Succeeds if the service has converged, or if it is a job
/// that has completed, and fails otherwise.
pub async fn wait(
    change: &ServiceChange,
    watch: &mut ServiceWatch,
    quiet: bool,
    session: &mut Session,
) -> Result<(), Report> {
    let ServiceWatch { clock, view } = watch;
    let view = view.get_or_insert_with(|| LiveView::new(&session.client, WATCHED_KINDS));
    // The clock normally takes its time from the service's latest event. If nothing was changed, that event may be long
    // past, so we start from this machine's time instead.
    let mut local_clock = ClusterClock::starting_at(time::now_ms());
    let is_unchanged = change.index == 0;
    let clock = if is_unchanged { &mut local_clock } else { clock };
    let output = &session.output;
    let on_progress = |wait: &Wait| {
        if !quiet && output.is_live() {
            output.progress(&wait.what);
        }
    };
    let command = format!("wardroom service ps {}", change.service_id);
    let watching = wait_for_final_status(view, change, clock, on_progress);
    let result = wait::unless_interrupted(&command, watching).await.flatten();
    session.output.end_progress();
    let (spec, status) = result?;

    let name = &spec.name;
    let id = &change.service_id;
    let condition = spec.restart_or_default().condition();
    let may_exit = matches!(condition, v1::RestartCondition::None | v1::RestartCondition::OnFailure);
    let has_tasks = spec.global || spec.replicas > 0;
    let message = match status {
        // A program that is expected to exit may still fail, so its result is not known yet.
        ServiceStatus::Settled if may_exit && has_tasks => {
            format!(
                "verify: Service {id} started and is still running; `wardroom service ps {name}` will show its result"
            )
        }
        // `Waiting` can't occur here, because it isn't a final status.
        ServiceStatus::Settled | ServiceStatus::Waiting(_) => format!("verify: Service {id} converged"),
        ServiceStatus::Done => format!("verify: Service {id} converged: its job is done"),
        ServiceStatus::Failed(_) | ServiceStatus::Paused(_) | ServiceStatus::RolledBack(_) => {
            return verdict::of_service_status(name, status).into_result();
        }
    };
    if !quiet {
        session.output.info(&message);
    }
    Ok(())
}

/// Tells the user that a change continues in the background, and that `command` shows its progress.
pub fn note_accepted(session: &mut Session, command: &str, quiet: bool) {
    if !quiet {
        let text = format!("the change was accepted and continues in the background; `{command}` shows its progress");
        session.output.info(&text);
    }
}

/// Adds the fields `converged` and `reason` (the error message) to a JSON document. `outcome` is `None` if the command
/// did not wait, and both fields are then null.
pub fn with_outcome(mut document: Value, outcome: Option<&Result<(), Report>>) -> Value {
    document["converged"] = outcome.map(Result::is_ok).into();
    document["reason"] = match outcome {
        Some(Err(report)) => json!(report.message),
        Some(Ok(())) | None => Value::Null,
    };
    document
}

/// Watches the service until its status is no longer `Waiting`, and returns its spec and that status. Fails if the
/// service is removed, or if the cluster stops responding.
async fn wait_for_final_status(
    view: &mut LiveView,
    change: &ServiceChange,
    clock: &mut ClusterClock,
    on_progress: impl FnMut(&Wait),
) -> Result<(v1::ServiceSpec, ServiceStatus), Report> {
    let observe = |view: &ClusterView| {
        let Some(service) = view.services.get(&change.service_id) else {
            return Observation::Done(Err(Report::new(Exit::Conflict, "the service was removed in the meantime")
                .hint("`wardroom audit ls` shows who removed it")));
        };
        let tasks: Vec<&v1::Task> = view.tasks_of_service(&service.id).collect();
        let now_ms = clock.now_ms(service_status::last_event_ms(service, &tasks));
        match service_status::evaluate(view, service, &tasks, change.before.as_ref(), now_ms) {
            ServiceStatus::Waiting(wait) => {
                let remaining_ms = u64::try_from(wait.until_ms.saturating_sub(now_ms)).unwrap_or(0);
                // At `until_ms`, the status changes even without a new event, so it must be evaluated again. Both times
                // are rounded down to milliseconds. Wait one more, so that we don't wake up just before the deadline.
                let timeout = Duration::from_millis(remaining_ms.saturating_add(1)).min(CHECK_INTERVAL_MAX);
                Observation::Pending { progress: wait, timeout }
            }
            final_status => Observation::Done(Ok((service.spec.clone().unwrap_or_default(), final_status))),
        }
    };
    match view.until_stalled(change.index, observe, on_progress).await {
        Some(result) => result,
        None => Err(Report::new(Exit::Timeout, "the change was accepted, but the cluster has stopped responding")
            .hint(format!("the change continues; `wardroom service ps {}` shows its progress", change.service_id))),
    }
}

/// The longest time between two checks of a service.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Estimates the current time on the managers' clock, without trusting this machine's clock.
///
/// The estimate is the timestamp of the newest event, plus the time that has passed since we saw that event. It can lag
/// behind the managers' clock but doesn't run ahead of it, so a service isn't declared stable too soon.
#[derive(Default)]
struct ClusterClock {
    /// A time on the managers' clock, and the instant at which this process learned it.
    last_known_time: Option<(i64, Instant)>,
}

impl ClusterClock {
    fn starting_at(now_ms: i64) -> Self {
        Self { last_known_time: Some((now_ms, Instant::now())) }
    }

    /// Returns the estimated time on the managers' clock. If `newest_event_ms` is later than the estimate, this clock
    /// first jumps forward to that time.
    fn now_ms(&mut self, newest_event_ms: i64) -> i64 {
        if let Some((known_ms, received_at)) = self.last_known_time {
            let elapsed_ms = i64::try_from(received_at.elapsed().as_millis()).unwrap_or(i64::MAX);
            let estimate_ms = known_ms.saturating_add(elapsed_ms);
            if estimate_ms >= newest_event_ms {
                return estimate_ms;
            }
        }
        *self = Self::starting_at(newest_event_ms);
        newest_event_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_clusters_clock_is_never_early() {
        let mut clock = ClusterClock::default();
        assert_eq!(clock.now_ms(1_000), 1_000);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(clock.now_ms(1_000), 3_000);
        assert_eq!(clock.now_ms(2_500), 3_000, "an older event");
        assert_eq!(clock.now_ms(9_000), 9_000, "the clock was late");
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(clock.now_ms(9_000), 10_000);
    }
}
