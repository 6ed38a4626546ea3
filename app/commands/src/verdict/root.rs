//! Works out the progress and result of replacing the cluster's root CA.

use wardroom_api::ClusterView;
use wardroom_api::v1::NodeState;
use wardroom_report::{Exit, Report};
use wardroom_view::{Backend, Capabilities};

use super::{NODE_STEP_TIMEOUT, State, Verdict, VerdictInputs};
use crate::output::NoteLevel;

/// The command that shows how many nodes still need a new certificate.
pub const ROOT_COMMAND: &str = "wardroom swarm ca --format json";

/// Judges a rotation of the root CA. It is done once every node has a new certificate.
pub(super) fn judge(inputs: &VerdictInputs<'_>) -> Verdict {
    let view = inputs.view;
    let progress = RenewalProgress::of(view);
    let RenewalProgress { renewed, waiting, down, outdated_operators } = &progress;
    let mut text = format!("new root CA: {renewed} of {} done", progress.total());
    if !down.is_empty() {
        text = format!("{text}; waiting for {} to come back", down.join(", "));
    }
    // A Docker Swarm switches to its new root only once no old root is retiring any more.
    let awaits_new_root = Capabilities::of(view).backend == Backend::DockerSwarm
        && view.cluster.as_ref().is_none_or(|cluster| !cluster.retiring.is_empty());
    if !waiting.is_empty() || awaits_new_root {
        return Verdict::waiting(inputs, &text, NODE_STEP_TIMEOUT, || {
            Report::new(Exit::Timeout, &text)
                .hint(format!("the rotation continues; `{ROOT_COMMAND}` shows its progress"))
        });
    }

    let mut verdict = Verdict::done("every node has a certificate from the new root CA");
    if !down.is_empty() {
        verdict = Verdict::new(State::Deferred, text);
        let subject = if down.len() == 1 { "one node is" } else { "some nodes are" };
        let note = format!("{subject} down and will get new certificates after reconnecting: {}", down.join(", "));
        verdict.note(NoteLevel::Note, note);
    }
    if *outdated_operators > 0 {
        let note = format!(
            "operators with a certificate from the old root: {outdated_operators}; the old root stays trusted until \
             these certificates expire or the operators are removed"
        );
        verdict.note(NoteLevel::Note, note);
    }
    verdict
}

/// How far the replacement of the cluster's root CA certificate has got.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RenewalProgress {
    /// The number of nodes that have a certificate from the new root.
    pub renewed: usize,
    /// The hostnames of the nodes that are up, but still have a certificate from an older root CA.
    waiting: Vec<String>,
    /// The hostnames of the nodes that are down. They get new certificates when they reconnect.
    pub down: Vec<String>,
    /// The number of operators that still have a certificate from an older root.
    pub outdated_operators: usize,
}

impl RenewalProgress {
    /// Counts the nodes and operators by whether they already have a certificate from the cluster's newest root.
    pub fn of(view: &ClusterView) -> Self {
        let is_new = |issuer: &str| view.cluster.as_ref().is_some_and(|cluster| cluster.root_fingerprint == issuer);
        let mut progress = Self::default();
        for node in view.nodes.values() {
            if is_new(&node.certificate_issuer) {
                progress.renewed += 1;
            } else if node.state() == NodeState::Ready {
                progress.waiting.push(node.hostname.clone());
            } else {
                progress.down.push(node.hostname.clone());
            }
        }
        let operators = view.operators.values().filter(|operator| operator.unix_user.is_empty());
        progress.outdated_operators = operators.filter(|operator| !is_new(&operator.certificate_issuer)).count();
        progress.waiting.sort();
        progress.down.sort();
        progress
    }

    fn total(&self) -> usize {
        self.renewed + self.waiting.len() + self.down.len()
    }

    /// Formats the progress line as Docker does.
    pub fn text(&self) -> String {
        let mut parts = vec![format!("rotated TLS certificates: {}/{} nodes", self.renewed, self.total())];
        if !self.waiting.is_empty() {
            parts.push(format!("waiting for {}", abbreviated(&self.waiting)));
        }
        if !self.down.is_empty() {
            parts.push(format!("down: {}", abbreviated(&self.down)));
        }
        parts.join(", ")
    }
}

/// Joins the first four names, and counts the rest. For example, `w1, w2, w3, w4 and 2 more`.
fn abbreviated(names: &[String]) -> String {
    const NAMES_MAX: usize = 4;
    let first_names = names.iter().take(NAMES_MAX).cloned().collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first_names,
        more => format!("{first_names} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1;
    use wardroom_view::testing;

    use super::*;

    /// The progress line and the state of a rotation to the root `new`.
    fn judged(nodes: &[(&str, &str, NodeState)]) -> (String, State) {
        let nodes = nodes.iter().map(|&(hostname, issuer, state)| v1::Node {
            certificate_issuer: issuer.into(),
            state: state.into(),
            ..testing::node(hostname, hostname)
        });
        let mut view = testing::view().with_all(nodes).build();
        view.cluster.get_or_insert_default().root_fingerprint = "new".into();
        let verdict = judge(&VerdictInputs { view: &view, records: Ok(&[]), now_ms: 0, has_stalled: false });
        (RenewalProgress::of(&view).text(), verdict.state)
    }

    #[test]
    fn only_nodes_that_are_up_are_waited_for() {
        use NodeState::{Down, Ready};
        let (text, state) = judged(&[("m1", "new", Ready), ("w1", "old", Ready), ("w2", "old", Down)]);
        assert_eq!(text, "rotated TLS certificates: 1/3 nodes, waiting for w1, down: w2");
        assert!(matches!(state, State::UnderWay { .. }), "{state:?}");
        assert!(matches!(judged(&[("m1", "new", Ready), ("w2", "old", Down)]).1, State::Deferred));
        let (text, state) = judged(&[("m1", "new", Ready), ("w1", "new", Down)]);
        assert_eq!(text, "rotated TLS certificates: 2/2 nodes");
        assert!(matches!(state, State::Done), "{state:?}");
    }

    #[test]
    fn long_lists_of_names_are_shortened() {
        let names: Vec<String> = (1..=6).map(|number| format!("w{number}")).collect();
        assert_eq!(abbreviated(&names), "w1, w2, w3, w4 and 2 more");
    }
}
