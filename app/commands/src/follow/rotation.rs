//! Waits until a rotation ends, is paused or makes no more progress. In the last case the rotation continues without
//! the command.

use std::time::Duration;

use wardroom_api::v1::{self, Kind, RotationPhase};
use wardroom_api::{ClusterView, RotationMessage, Word};
use wardroom_report::{Exit, Report};
use wardroom_spec::enum_names;
use wardroom_view::copies::swarm;
use wardroom_view::{rotations, service_status};

use super::proof::Proof;
use super::wait::{self, Observation};
use crate::inspect::rotation::is_over;
use crate::session::Session;

/// Only whoever runs a rotation in a Docker Swarm knows the time limits of its services, and reports when one is over.
const SWARM_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);
const WATCHED: &[Kind] = &[Kind::Secret, Kind::Service, Kind::Rotation, Kind::Holding, Kind::Node];

/// The last state of a rotation, and the tasks that have confirmed the new version.
pub struct RotationState {
    pub rotation: v1::Rotation,
    pub proof: Proof,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedEnd {
    Forward,
    /// All tasks return to the previous version.
    Back,
}

/// Waits for the end of a rotation. The error says why it did not end as expected, and what to do. `None` always comes
/// with an error, because no state was received.
pub async fn wait(
    rotation_id: &str,
    index: u64,
    expected: ExpectedEnd,
    session: &mut Session,
) -> (Option<RotationState>, Result<(), Report>) {
    let client = session.client.clone();
    let is_swarm = session.target.is_swarm();
    let output = &session.output;
    let seen;
    let mut steps: Vec<String> = Vec::new();
    // A task that fails again and again moves the numbers back and forth, which is no progress.
    let observe_new = |view: &ClusterView| match observe(view, rotation_id, is_swarm) {
        Observation::Pending { progress, timeout } => {
            if !steps.contains(&progress) {
                // This program waits for minutes then, which must not look like a hang in a log.
                let blocked = view.rotations.get(rotation_id).and_then(rotations::blocked_in_swarm);
                if let Some(cause) = blocked.filter(|_| is_swarm && !output.is_live()) {
                    output.note(&format!("the rotation has to wait: {cause}"));
                }
                steps.push(progress);
            }
            Observation::Pending { progress: steps[steps.len() - 1].clone(), timeout }
        }
        done @ Observation::Done(_) => done,
    };
    let following = wait::until_stalled(&client, WATCHED, index, observe_new, |word| {
        if output.is_live() {
            output.progress(word);
        }
    });
    let command = format!("wardroom rotation inspect {rotation_id}");
    let ended = wait::unless_interrupted(&command, following).await;
    session.output.end_progress();
    let outcome = match ended {
        Err(interrupted) => return (None, Err(interrupted)),
        Ok(Ok(followed)) => {
            let outcome = check(&followed.rotation, expected, is_swarm);
            seen = Some(followed);
            outcome
        }
        Ok(Err(view)) => {
            let rotation = view.rotations.get(rotation_id);
            seen = rotation.map(|rotation| followed(&view, rotation));
            match rotation.and_then(|rotation| rotations::blocking_node(&view, rotation)) {
                Some(node) => {
                    let text =
                        format!("the rollback is waiting for {}, which is down, to erase its files", node.hostname);
                    Err(Report::new(Exit::Timeout, text)
                        .hint("the rollback finishes when that node is back online or is removed"))
                }
                None => Err(incomplete_error(seen.as_ref(), is_swarm)),
            }
        }
    };
    (seen, outcome)
}

fn followed(view: &ClusterView, rotation: &v1::Rotation) -> RotationState {
    RotationState { rotation: rotation.clone(), proof: Proof::of_version(view, &rotation.secret_id, rotation.to) }
}

fn observe(view: &ClusterView, rotation_id: &str, is_swarm: bool) -> Observation<String, RotationState> {
    let Some(rotation) = view.rotations.get(rotation_id) else {
        return Observation::Pending { progress: "the rotation is starting".to_owned(), timeout: wait::DEADLINE };
    };
    if is_over(rotation) || rotation.paused || rotations::blocking_service(rotation).is_some() {
        return Observation::Done(followed(view, rotation));
    }
    let timeout = if is_swarm { SWARM_TIMEOUT } else { timeout(view, rotation) };
    let mut services = rotation.services.iter().filter_map(|progress| view.services.get(&progress.service_id));
    // The one task that syncs a Docker Swarm has its file at once. The message says how far the Swarm is.
    let progress = if (is_swarm || services.any(swarm::syncs)) && !rotation.message.is_empty() {
        format!("{}: {}", phase(rotation), rotation.message)
    } else {
        progress(rotation, is_swarm)
    };
    Observation::Pending { progress, timeout }
}

/// The service with the longest step determines how long to wait for progress.
fn timeout(view: &ClusterView, rotation: &v1::Rotation) -> Duration {
    match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::SwarmNotSynced { .. } | RotationMessage::SwarmBlocked { .. }) => return wait::DEADLINE,
        Some(RotationMessage::SwarmBusy { .. }) => return SWARM_TIMEOUT,
        _ => {}
    }
    let specs = rotation.services.iter().filter_map(|progress| {
        let service = view.services.get(&progress.service_id)?;
        service.spec.as_ref()
    });
    let longest_ms = specs.map(service_status::longest_step_ms).max();
    longest_ms.map_or(wait::DEADLINE, Duration::from_millis)
}

/// `rolling: web 1 of 4 tasks verified, 0 stable`. A Docker Swarm proves nothing, but its tasks run with the version.
fn progress(rotation: &v1::Rotation, is_swarm: bool) -> String {
    let verb = if is_swarm { "updated" } else { "verified" };
    let of_service = |progress: &v1::RotationProgress| {
        let tasks = enum_names::count(progress.tasks as usize, "task");
        format!("{} {} of {tasks} {verb}, {} stable", progress.service_name, progress.proven, progress.settled)
    };
    let services: Vec<String> = rotation.services.iter().map(of_service).collect();
    let phase = phase(rotation);
    if services.is_empty() { phase } else { format!("{phase}: {}", services.join("; ")) }
}

pub fn phase(rotation: &v1::Rotation) -> String {
    let phase = rotation.phase().word();
    if rotation.paused && !is_over(rotation) { format!("{phase}, paused") } else { phase.to_owned() }
}

fn check(rotation: &v1::Rotation, expected: ExpectedEnd, is_swarm: bool) -> Result<(), Report> {
    let name = &rotation.secret_name;
    let to = rotation.to;
    if let Some(service) = rotations::blocking_service(rotation).filter(|_| !rotation.paused) {
        let text = format!("version {to} of {name} was created, but its rotation is blocked: {}", rotation.message);
        return Err(Report::new(Exit::Timeout, text).hint(format!(
            "the rotation continues after you fix the service with `wardroom service update` or run `wardroom service \
             rollback {service}`"
        )));
    }
    match (rotation.phase(), expected) {
        (RotationPhase::Done, ExpectedEnd::Forward) | (RotationPhase::RolledBack, ExpectedEnd::Back) => Ok(()),
        (RotationPhase::Done, ExpectedEnd::Back) => Err(Report::new(
            Exit::Conflict,
            format!("the rotation of {name} to version {to} finished before it could be cancelled"),
        )
        .hint(format!("rotate to the old value again, or revoke the new version: wardroom secret revoke {name}@{to}"))),
        _ if !is_over(rotation) => Err(Report::failure(format!(
            "the rotation of {name} to version {to} is paused{}: {}",
            reason_suffix(rotation),
            progress(rotation, is_swarm)
        ))
        .hint(format!(
            "continue with `wardroom rotation resume {name}`, or run `wardroom rotation cancel {name}` to return to \
             version {}",
            rotation.from
        ))),
        _ => Err(Report::failure(format!(
            "the rotation of {name} to version {to} did not complete ({}): {}",
            rotation.phase().word(),
            rotation.message
        ))
        .hint(format!(
            "find the cause with `wardroom rotation inspect {}` and `wardroom secret holders {name}`, then rotate \
             again",
            rotation.id
        ))),
    }
}

fn reason_suffix(rotation: &v1::Rotation) -> String {
    if rotation.message.is_empty() { String::new() } else { format!(" ({})", rotation.message) }
}

fn incomplete_error(seen: Option<&RotationState>, is_swarm: bool) -> Report {
    let Some(RotationState { rotation, proof }) = seen else {
        return Report::new(Exit::Timeout, "the managers have not reported the rotation yet")
            .hint("`wardroom rotation ls` shows its progress");
    };
    let name = &rotation.secret_name;
    // The one task of a sync says nothing about the tasks of its Docker Swarm.
    if let Some(RotationMessage::SwarmNotSynced { .. } | RotationMessage::SwarmBlocked { .. }) =
        RotationMessage::parse(&rotation.message)
    {
        let text = format!("version {} of {name} was created, but its rotation {}", rotation.to, rotation.message);
        return Report::new(Exit::Timeout, text).hint(format!(
            "the rotation then continues by itself; until then, version {} stays in use",
            rotation.from
        ));
    }
    let progress = progress(rotation, is_swarm);
    let waiting = format!("{}{}", proof.waiting_text(), reason_suffix(rotation));
    let verb = if is_swarm { "have received it" } else { "have confirmed it" };
    let hint = if is_swarm {
        format!(
            "`wardroom rotation ls` shows whether the rotation is paused, and `wardroom rotation resume {name}` \
             resumes it"
        )
    } else {
        format!("the rotation continues; follow it with `wardroom rotation inspect {}`", rotation.id)
    };
    Report::new(
        Exit::Timeout,
        format!("version {} of {name} was created, but not all tasks {verb} yet: {progress}, {waiting}", rotation.to),
    )
    .hint(hint)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn rotation(phase: RotationPhase) -> v1::Rotation {
        v1::Rotation {
            id: "r".into(),
            secret_name: "db".into(),
            from: 1,
            to: 2,
            phase: phase.into(),
            message: "web.1 exited with 1".into(),
            services: vec![v1::RotationProgress {
                service_name: "web".into(),
                tasks: 4,
                proven: 1,
                ..v1::RotationProgress::default()
            }],
            ..v1::Rotation::default()
        }
    }

    #[test]
    fn progress_is_reported_for_each_service() {
        let rotation = rotation(RotationPhase::Rolling);
        assert_eq!(progress(&rotation, false), "rolling: web 1 of 4 tasks verified, 0 stable");
        assert_eq!(progress(&rotation, true), "rolling: web 1 of 4 tasks updated, 0 stable");
    }

    #[test]
    fn a_rotation_that_this_program_runs_is_waited_for() {
        let mut view = ClusterView::default();
        view.rotations.insert("r".into(), rotation(RotationPhase::Rolling));
        let timeout = |is_swarm| match observe(&view, "r", is_swarm) {
            Observation::Pending { timeout, .. } => timeout,
            Observation::Done(_) => Duration::ZERO,
        };
        assert_eq!(timeout(false), wait::DEADLINE);
        assert!(timeout(true) > Duration::from_secs(600), "longer than a rotation can go without progress");
    }

    #[test]
    fn only_the_expected_end_is_a_success() {
        assert!(check(&rotation(RotationPhase::Done), ExpectedEnd::Forward, false).is_ok());
        assert!(check(&rotation(RotationPhase::RolledBack), ExpectedEnd::Back, false).is_ok());
        let back = check(&rotation(RotationPhase::RolledBack), ExpectedEnd::Forward, false).unwrap_err();
        assert_eq!(back.message, "the rotation of db to version 2 did not complete (rolled back): web.1 exited with 1");
        assert_eq!(check(&rotation(RotationPhase::Done), ExpectedEnd::Back, false).unwrap_err().exit, Exit::Conflict);
        assert!(check(&rotation(RotationPhase::Failed), ExpectedEnd::Back, false).is_err());
    }

    #[test]
    fn the_error_for_a_paused_rotation_says_how_to_continue() {
        let paused = v1::Rotation { paused: true, ..rotation(RotationPhase::Rolling) };
        let report = check(&paused, ExpectedEnd::Forward, false).unwrap_err();
        assert_eq!(
            report.message,
            "the rotation of db to version 2 is paused (web.1 exited with 1): rolling, paused: web 1 of 4 tasks \
             verified, \
             0 stable"
        );
        let hint = report.hint.unwrap();
        assert!(hint.contains("rotation resume db") && hint.contains("rotation cancel db"), "{hint}");
    }
}
