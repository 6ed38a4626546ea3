//! Reports rotations that wait for an operator.

use wardroom_api::ClusterView;

use super::{About, Check, Findings, Severity};
use crate::{Capabilities, copies, format, rotations};

/// Reports rotations and alerts that are on hold because this cluster was restored from a backup. The original cluster
/// may still be running, and both would then change the same credentials and send the same alerts.
pub(super) fn report_hold_after_restore(view: &ClusterView, findings: &mut Findings) {
    let held_secrets: &[String] = match &view.cluster {
        Some(cluster) => &cluster.held_secrets,
        None => &[],
    };
    let are_alerts_held = match &view.monitoring {
        Some(monitoring) => monitoring.receivers.iter().any(|receiver| receiver.is_held),
        None => false,
    };

    let held_rotations = match held_secrets {
        [] => None,
        [only] => Some(format!("{only} cannot be rotated yet")),
        several => Some(format!("{} secrets cannot be rotated yet", several.len())),
    };
    let what = match held_rotations {
        Some(text) if are_alerts_held => format!("{text}, and alerts are on hold"),
        Some(text) => text,
        None if are_alerts_held => "alerts are on hold".to_owned(),
        None => return,
    };
    let risk = if held_secrets.is_empty() { "send the same alerts" } else { "change the same credentials" };
    let why = format!(
        "the cluster was restored, and the old managers could still {risk}; confirm they are permanently shut down"
    );
    findings
        .add(Severity::Warning, Check::OldCluster, what, About::Managers)
        .why(why)
        .command("wardroom swarm update --old-cluster-gone");
}

/// Reports the workers that a restored cluster leaves alone, because they have values that it does not know.
pub(super) fn report_newer_values(view: &ClusterView, findings: &mut Findings) {
    for machine in copies::suspect_machines(view).filter(|machine| !machine.newer_values.is_empty()) {
        let describe = |value: &String| {
            let mut rotations = view.rotations.values().filter(|rotation| rotation.started_at_ms > machine.since_ms);
            let is_rotated = rotations.any(|rotation| value.starts_with(&format!("{}@", rotation.secret_name)));
            if is_rotated { format!("{value} (rotated here since)") } else { value.clone() }
        };
        let values: Vec<String> = machine.newer_values.iter().map(describe).collect();
        let (hostname, values) = (&machine.hostname, copies::abbreviated_list(&values));
        let what = format!("{hostname} has values that are newer than the backup: {values}");
        findings
            .add(Severity::Warning, Check::OldCluster.finding_name(hostname), what, About::ALL_NODES)
            .why(
                "it gets no changes until you confirm that the old cluster is gone, which replaces its files and \
                 can restart its programs; first store each value that you need, by passing its file to \
                 `secret rotate --detach`",
            )
            .command("wardroom swarm update --old-cluster-gone");
    }
}

/// Reports rotations that cannot continue, because a service's update is paused or a node is down.
pub(super) fn report_blocked(view: &ClusterView, findings: &mut Findings) {
    for rotation in view.rotations.values().filter(|rotation| !rotation.paused) {
        let (why, command) = if let Some(service) = rotations::blocking_service(rotation) {
            (rotation.message.clone(), format!("wardroom service ps --no-trunc {service}"))
        } else if let Some(node) = rotations::blocking_node(view, rotation) {
            let why =
                format!("the rollback is waiting for the offline node {} to erase v{}", node.hostname, rotation.to);
            (why, "wardroom node ls".to_owned())
        } else {
            continue;
        };
        let name = &rotation.secret_name;
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        let what = format!("the rotation of {name} cannot continue");
        findings
            .add(Severity::Warning, Check::RotationPaused.finding_name(name), what, about)
            .why(why)
            .command(command);
    }
}

pub(super) fn report_paused(view: &ClusterView, findings: &mut Findings) {
    for rotation in view.rotations.values().filter(|rotation| rotations::is_paused(rotation)) {
        let name = &rotation.secret_name;
        let state = if Capabilities::of(view).runs_rotations {
            "is paused"
        } else {
            // On a Docker Swarm, rotations are driven by a client process. We cannot see whether some other process is
            // driving this rotation, so we do not claim that it is paused.
            "is unfinished, and this process is not running it"
        };
        let counts = rotations::task_counts(rotation);
        let why = format!("{} of {} have v{}", counts.verified, format::count(counts.tasks, "task"), rotation.to);
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        findings
            .add(
                Severity::Warning,
                Check::RotationPaused.finding_name(name),
                format!("the rotation of {name} {state}"),
                about,
            )
            .why(why)
            .command(format!("wardroom rotation resume {name}"));
    }
}
