//! Reports nodes that lack a permission which tasks need, because their kernel or their systemd unit forbids it. Each
//! daemon tests these permissions when it starts.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Ability, Availability};

use super::{About, Check, Findings, Severity};
use crate::format;

/// Reports each startup self-test that a node has failed, such as running processes. That is a failure if the node
/// cannot provide secret files, and a warning if only some kinds of tasks are affected.
pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    // A drained node runs no tasks, so it does not matter which permissions it lacks.
    let nodes = view.nodes.values().filter(|node| !node.has_left() && node.availability() != Availability::Drain);
    for node in nodes {
        for (ability, problem) in node.problems() {
            let severity = match ability {
                Ability::Files | Ability::Host => Severity::Failure,
                _ => Severity::Warning,
            };
            let ability_name = ability.as_str_name().trim_start_matches("ABILITY_").to_lowercase();
            let name = Check::Machine.finding_name(format!("{}/{ability_name}", node.hostname));
            let what = format!("{} cannot {}", format::node_name(view, node), ability.action());
            findings
                .add(severity, name, what, About::Node(node.id.clone()))
                .why(problem)
                .command("wardroom help install");
        }
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Node, Trial};

    use super::*;
    use crate::attention::visible_findings;
    use crate::testing;

    #[test]
    fn a_node_that_cannot_deliver_is_a_failure_unless_it_is_drained() {
        let reported = |availability: Availability| {
            let trial = Trial { ability: Ability::Files.into(), problem: "change this line".into() };
            let facts = trial.problem_fact().into_iter().collect();
            let availability = availability.into();
            let node = Node { attributes: facts, availability, ..testing::node("n", "w1") };
            let view = testing::view().with(node).build();
            let findings = visible_findings(&view, 0).into_iter().filter(|entry| entry.name.starts_with("machine/"));
            findings.map(|entry| (entry.severity, entry.text())).collect::<Vec<_>>()
        };
        let expected = (Severity::Failure, "w1 cannot deliver secrets: change this line".to_owned());
        assert_eq!(reported(Availability::Active), [expected]);
        assert_eq!(reported(Availability::Drain), []);
    }
}
