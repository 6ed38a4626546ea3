//! Waits until a change has finished or has stalled, and returns its verdict. A stalled change continues in the cluster
//! after the command has ended.

use std::time::Duration;

use tokio::time::Instant;
use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditFilter, AuditRecord, Kind, RotateSecretResponse};
use wardroom_report::Report;
use wardroom_view::managers::{self, Manager, with_managers};
use wardroom_view::{Capabilities, service_status};

use super::wait::{self, LiveView, Observation};
use crate::output::Change;
use crate::session::Session;
use crate::verdict::{self, State, Verdict, VerdictInputs};
use crate::{batch, time};

/// A view of the cluster that a command reuses when it waits for several changes of the same kind in turn. Without it,
/// the manager would have to send all objects again for each change.
#[derive(Default)]
pub struct Watch {
    live: Option<LiveView>,
    clock: ClusterClock,
    /// Whether the last wait has given up.
    has_stalled: bool,
}

impl Watch {
    /// Waits until the change has finished or stalled, and returns its verdict, without the notes from the audit
    /// records. `show` gets each verdict that has a new text, including the last.
    ///
    /// `index` is the Raft index of the change, or 0 to judge the object as it is now. This only fails if the user
    /// presses Ctrl-C, in which case the error suggests running `command` to see the progress.
    pub async fn wait(
        &mut self,
        change: &Change,
        index: u64,
        command: &str,
        session: &Session,
        mut show: impl FnMut(&ClusterView, &Verdict),
    ) -> Result<Verdict, Report> {
        let output = &session.output;
        let live = self.live.get_or_insert_with(|| LiveView::new(&session.client, verdict::kinds(change)));
        let mut now_ms = time::now_ms();
        // The clock normally takes its time from the service's latest event. If nothing was changed, that event may be
        // long past, so we start from this machine's time instead.
        let mut local_clock = ClusterClock::starting_at(now_ms);
        let clock = if index == 0 { &mut local_clock } else { &mut self.clock };

        let mut seen_texts: Vec<String> = Vec::new();
        let mut shown_text = String::new();
        let observe = |view: &ClusterView| {
            now_ms = clock.time_of_verdict(change, view);
            let verdict =
                Verdict::of(change, index, &VerdictInputs { view, records: Ok(&[]), now_ms, has_stalled: false });
            if verdict.text != shown_text || !verdict.is_under_way() {
                show(view, &verdict);
                shown_text.clone_from(&verdict.text);
            }
            let State::UnderWay { stall_timeout } = verdict.state else { return Observation::Done(verdict) };
            // A task that keeps failing makes the counts in the progress text go back and forth. That must not reset
            // the timeout forever, so only a text that we haven't seen before counts as progress.
            if !seen_texts.contains(&verdict.text) {
                seen_texts.push(verdict.text);
                // Without a live progress line, as in a script, only the notes tell the user why the command waits.
                if !output.is_live() {
                    output.notes(&verdict.notes);
                }
            }
            // Both times are rounded down to milliseconds. Wait one more, so that we don't wake up just too early.
            let until_due = |due_ms: i64| Duration::from_millis(due_ms.max(now_ms).abs_diff(now_ms).saturating_add(1));
            let timeout = verdict.due_ms.map_or(stall_timeout, until_due);
            Observation::Pending { progress: (seen_texts.len(), verdict.due_ms), timeout }
        };
        let result = wait::unless_interrupted(command, live.until_stalled(index, observe)).await;
        output.end_progress();

        let finished = result?;
        self.has_stalled = finished.is_none();
        // The connection may have been lost. So the time stays that of the last current view, because a service must
        // not count as stable unseen, and the view must have an index, because an empty one proves nothing.
        let inputs = VerdictInputs { view: live.view(), records: Ok(&[]), now_ms, has_stalled: true };
        Ok(finished.unwrap_or_else(|| Verdict::of(change, index.max(1), &inputs)))
    }
}

/// Waits like [`Watch::wait`], but keeps waiting if the change stalls or the connection is lost.
pub async fn wait_without_deadline(
    change: &Change,
    index: u64,
    command: &str,
    session: &Session,
    mut show: impl FnMut(&ClusterView, &Verdict),
) -> Result<Verdict, Report> {
    let mut watch = Watch::default();
    loop {
        let verdict = watch.wait(change, index, command, session, &mut show).await?;
        if !watch.has_stalled {
            return Ok(verdict);
        }
        if let Some(error) = watch.live.as_mut().and_then(|live| live.connection_error.take()) {
            wait::note_retry(error, &session.output)?;
        }
    }
}

/// The state of the cluster at the end of a wait.
pub struct FinalState {
    pub view: Box<ClusterView>,
    /// The audit records, or the reason why they couldn't be read. The list is empty if the records aren't needed to
    /// judge the change.
    records: Result<Vec<AuditRecord>, String>,
    has_stalled: bool,
}

impl FinalState {
    /// Wraps this state in the `VerdictInputs` that the functions in [`verdict`] take, and calls `judge` with them.
    pub fn with_inputs<T>(&self, judge: impl FnOnce(&VerdictInputs<'_>) -> T) -> T {
        let record_refs: Vec<&AuditRecord> = self.records.as_deref().unwrap_or_default().iter().collect();
        let records = match &self.records {
            Ok(_) => Ok(record_refs.as_slice()),
            Err(cause) => Err(cause.as_str()),
        };
        judge(&VerdictInputs { view: &self.view, records, now_ms: time::now_ms(), has_stalled: self.has_stalled })
    }
}

/// Waits like [`Watch::wait`], and shows the progress on a terminal. Returns the verdict with all its notes, and the
/// cluster's state at that point.
pub async fn wait(
    change: &Change,
    index: u64,
    command: &str,
    session: &Session,
) -> Result<(Verdict, FinalState), Report> {
    let mut watch = Watch::default();
    watch.wait(change, index, command, session, |_, verdict| show_progress(verdict, session)).await?;
    let Watch { live, mut has_stalled, .. } = watch;
    let mut view = live.map_or_default(LiveView::into_view);
    // The audit records don't affect progress, so they are only read for the final verdict.
    let records = if verdict::needs_records(change, &view) {
        let records = read_history(&mut view, session).await;
        has_stalled |= lacks_report(&view);
        records.map_err(|error| error.message)
    } else {
        Ok(Vec::new())
    };
    let final_state = FinalState { view, records, has_stalled };
    let verdict = final_state.with_inputs(|inputs| Verdict::of(change, index, inputs));
    Ok((verdict, final_state))
}

/// Waits for the rotations that a command has started together, and fails with the errors of all that did not succeed.
pub async fn wait_for_rotations(started: &[RotateSecretResponse], session: &Session) -> Result<(), Report> {
    let (mut watch, mut errors, mut kept) = (Watch::default(), Vec::new(), Vec::new());
    for answer in started {
        if answer.rotation_id.is_empty() {
            kept.extend((answer.version > 0).then_some(answer.version_name.as_str()));
            continue;
        }
        let change = Change::Rotation { id: answer.rotation_id.clone(), secret_id: String::new(), is_cancelled: false };
        let show = |_: &_, verdict: &_| show_progress(verdict, session);
        let verdict = watch.wait(&change, answer.index, "wardroom rotation ls", session, show).await?;
        session.output.notes(&verdict.notes);
        let result = verdict.into_result().inspect(|()| kept.push(&answer.version_name));
        batch::collect_error(&mut errors, result)?;
    }
    if !errors.is_empty() && !kept.is_empty() {
        let kept = kept.join(", ");
        session.output.warn(&format!("each secret rotates by itself, so these new values stay in use: {kept}"));
    }
    batch::combine_errors(errors)
}

pub(super) fn show_progress(verdict: &Verdict, session: &Session) {
    if verdict.is_under_way() {
        session.output.progress(&verdict.text);
    }
}

/// Returns the audit records. Also fills in `view.monitoring`, which holds the list of backups, and the managers'
/// statuses, which a short wait may not have seen.
async fn read_history(view: &mut ClusterView, session: &Session) -> Result<Vec<AuditRecord>, Report> {
    if Capabilities::of(view).has_monitoring {
        view.monitoring = session.view(&[Kind::Cluster, Kind::Monitoring]).await?.monitoring;
        add_managers(view, session).await?;
    }
    let (_cluster, records) = session.audit_records(AuditFilter::default()).await?;
    Ok(records)
}

/// Adds the managers' statuses to the view. They are published a few times a second, so this waits briefly for those
/// that are older than the view.
pub async fn add_managers(view: &mut ClusterView, session: &Session) -> Result<(), Report> {
    const POLL_INTERVAL: Duration = Duration::from_millis(50);
    const POLLS_MAX: usize = 40;

    for _ in 0..POLLS_MAX {
        let status = session.status().await?;
        *view = with_managers(std::mem::take(view), &status);
        if !lacks_report(view) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn lacks_report(view: &ClusterView) -> bool {
    managers::without_entry(view, view.index).iter().any(Manager::is_reachable)
}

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

    /// The time at which to judge the change. Only the verdict on a service has deadlines by the managers' clock.
    fn time_of_verdict(&mut self, change: &Change, view: &ClusterView) -> i64 {
        if let Change::Service { id, .. } = change
            && let Some(service) = view.services.get(id)
        {
            let tasks: Vec<_> = view.tasks_of_service(id).collect();
            return self.now_ms(service_status::last_event_ms(service, &tasks));
        }
        time::now_ms()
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
