//! Reports rotations that wait for an operator.

use wardroom_api::ClusterView;

use super::{About, Check, Findings, Severity};
use crate::{format, keys, rotations};

/// Reports secrets that wait after a restore, because the old cluster may still use the same logins.
pub(super) fn about_old_cluster(view: &ClusterView, findings: &mut Findings) {
    let held = view.cluster.as_ref().map_or(&[][..], |cluster| &cluster.held_secrets);
    let secrets = match held {
        [] => return,
        [only] => only.clone(),
        several => format!("{} secrets", several.len()),
    };
    let what = format!("{secrets} cannot get a new value yet");
    let why = "old managers of this cluster may still run and change the same logins; confirm that they are gone";
    findings
        .add(Severity::Warning, Check::OldCluster, what, About::Managers)
        .why(why)
        .command("wardroom swarm update --old-cluster-gone");
}

pub(super) fn about_paused(view: &ClusterView, findings: &mut Findings) {
    for rotation in view.rotations.values().filter(|rotation| !rotation.paused) {
        let (why, command) = if let Some(service) = rotations::blocking_service(rotation) {
            (rotation.message.clone(), format!("wardroom service ps --no-trunc {service}"))
        } else if let Some(node) = rotations::blocking_node(view, rotation) {
            let why = format!("its rollback waits for {}, which is down, to erase v{}", node.hostname, rotation.to);
            (why, "wardroom node ls".to_owned())
        } else {
            continue;
        };
        let name = &rotation.secret_name;
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        let what = format!("the rotation of {name} cannot go on");
        findings.add(Severity::Warning, Check::RotationPaused.about(name), what, about).why(why).command(command);
    }
    let paused = view.rotations.values().filter(|rotation| rotations::is_paused(rotation));
    for rotation in paused {
        let count = rotations::count(rotation);
        let have = format::count(count.tasks, "task");
        let why = format!("{} of {have} have v{}", count.proven, rotation.to);
        let is_paused = if keys::is_docker_swarm(view) {
            // Docker does not show whether another program runs the rotation.
            "is not over, and does not run here"
        } else {
            "is paused"
        };
        let what = format!("the rotation of {} {is_paused}", rotation.secret_name);
        let command = format!("wardroom rotation resume {}", rotation.secret_name);
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        findings
            .add(Severity::Warning, Check::RotationPaused.about(&rotation.secret_name), what, about)
            .why(why)
            .command(command);
    }
}
