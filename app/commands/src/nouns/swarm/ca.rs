//! `wardroom swarm ca`: shows the root certificate, or replaces it and waits until the nodes have new certificates. The
//! command lists nodes that are down, but doesn't wait for them. They get new certificates when they reconnect.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind, NodeState};
use wardroom_api::{ClusterView, WatchFeed};
use wardroom_ca::root_key_id;
use wardroom_report::Report;
use wardroom_spec::duration;

use crate::follow::wait::next_message;
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::session::Session;
use crate::time;

#[derive(Debug, Default, Args)]
pub struct SwarmCa {
    /// Replace the root certificate without disconnecting nodes
    #[arg(long)]
    pub rotate: bool,
    /// With --rotate: set how long node certificates are valid, at least 1h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub cert_expiry: Option<Duration>,
    /// Return without waiting for the nodes to get new certificates
    #[arg(short, long)]
    pub detach: bool,
    /// Hide progress output and the new root certificate
    #[arg(short, long)]
    pub quiet: bool,
}

const WATCHED: &[Kind] = &[Kind::Cluster, Kind::Node, Kind::Operator];

pub async fn run(ca: &SwarmCa, session: &mut Session) -> Result<(), Report> {
    check_options_need_rotate(ca, session.only_plans())?;
    if !ca.rotate {
        return show(session).await;
    }
    let mut request =
        v1::RotateRootRequest { certificate_lifetime_ms: ca.cert_expiry.map(duration::millis), ..Default::default() };
    let plan = Plan::for_cluster("New root certificate", "rotate its root certificate")
        .caution("an offline node gets its new certificate when it reconnects");
    if !session.approve_request(Ask::OnTerminal, &mut request, plan).await? {
        return Ok(());
    }

    let mut answer = session.call(request).await?;
    session.output.accepted(answer.index, Change::Root);
    if !session.waits(ca.detach) {
        session
            .output
            .note("nodes get new certificates one at a time; `wardroom swarm ca --format json` shows how many remain");
        return print_result(ca, &answer, None, session);
    }

    let progress = wait_for_rotation(ca, &answer, session).await?;
    if answer.root_certificate.is_empty() {
        // A Docker Swarm does not return its new root, so it is read after the rotation.
        let cluster = session.cluster().await?;
        answer.fingerprint = cluster.root_fingerprint;
        answer.root_certificate = cluster.root_certificate;
    }
    print_result(ca, &answer, Some(&progress), session)
}

/// Refuses options that have no effect without `--rotate`, with the same message as Docker.
fn check_options_need_rotate(ca: &SwarmCa, only_plans: bool) -> Result<(), Report> {
    let needs_rotate = ca.cert_expiry.is_some() || only_plans;
    if ca.rotate || !needs_rotate {
        return Ok(());
    }
    let flag = if only_plans { "--plan" } else { "--cert-expiry" };
    Err(Report::usage(format!("`{flag}` flag requires the `--rotate` flag to update the CA"))
        .hint("to change the validity of certificates without a new root, use `wardroom swarm update --cert-expiry`"))
}

async fn show(session: &mut Session) -> Result<(), Report> {
    let cluster = session.cluster().await?;
    if session.output.is_json() {
        return session.output.json(&root_json(&cluster));
    }
    session.output.text(&pem_text(&cluster.root_certificate))
}

/// Prepares a certificate for printing. Valid PEM has no control characters, so any that appear are replaced.
fn pem_text(pem: &str) -> String {
    format!("{}\n", wardroom_report::sanitize::sanitize_lines(pem.trim_end()))
}

fn retiring_root_json(root: &v1::RetiringRoot) -> Value {
    json!({ "fingerprint": root.fingerprint, "since": time::rfc3339(root.since_ms), "remaining": root.remaining })
}

fn root_json(cluster: &v1::Cluster) -> Value {
    json!({
        "fingerprint": cluster.root_fingerprint,
        "certificate": cluster.root_certificate,
        "not_after": time::rfc3339(cluster.root_not_after_ms),
        "certificate_life_ms": cluster.certificate_lifetime_ms,
        "retiring": cluster.retiring.iter().map(retiring_root_json).collect::<Value>(),
    })
}

/// How far the replacement of the cluster's root CA certificate has got.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RenewalProgress {
    /// The number of nodes that have a certificate from the new root.
    renewed: usize,
    /// The hostnames of the nodes that are up, but still have a certificate from an older root CA.
    waiting: Vec<String>,
    /// The hostnames of the nodes that are down. They get new certificates when they reconnect.
    down: Vec<String>,
    /// The number of operators that still have a certificate from an older root.
    outdated_operators: usize,
}

impl RenewalProgress {
    /// Counts the nodes and operators by whether they already have a certificate from the new root. `new_issuers` holds
    /// the identifiers by which a certificate may name the new root as its issuer.
    fn of(view: &ClusterView, new_issuers: &[String]) -> Self {
        let mut progress = Self::default();
        for node in view.nodes.values() {
            if new_issuers.contains(&node.certificate_issuer) {
                progress.renewed += 1;
            } else if node.state() == NodeState::Ready {
                progress.waiting.push(node.hostname.clone());
            } else {
                progress.down.push(node.hostname.clone());
            }
        }
        let operators = view.operators.values().filter(|operator| operator.unix_user.is_empty());
        progress.outdated_operators =
            operators.filter(|operator| !new_issuers.contains(&operator.certificate_issuer)).count();
        progress.waiting.sort();
        progress.down.sort();
        progress
    }

    fn text(&self) -> String {
        let total = self.renewed + self.waiting.len() + self.down.len();
        let mut parts = vec![format!("rotated TLS certificates: {}/{total} nodes", self.renewed)];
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

/// Waits until every node that is up has a certificate from the new root. There is no deadline. If the user interrupts
/// the command, the rotation continues in the cluster.
async fn wait_for_rotation(
    ca: &SwarmCa,
    response: &v1::RotateRootResponse,
    session: &mut Session,
) -> Result<RenewalProgress, Report> {
    let mut new_root_identifiers = vec![response.fingerprint.clone()];
    if let Ok(key_id) = root_key_id(&response.root_certificate) {
        new_root_identifiers.push(key_id);
    }
    // A Docker Swarm reveals its new root only when the rotation has ended.
    let is_root_known = !response.root_certificate.is_empty();
    if !ca.quiet && is_root_known {
        session.output.info(&format!("desired root digest: sha256:{}", response.fingerprint));
    }
    if !ca.quiet {
        session.output.note("the rotation continues in the background; Ctrl-C stops only this command");
    }

    let with_managers = false;
    let mut feed = WatchFeed::new(session.client.clone(), WATCHED, with_managers);
    let mut view = ClusterView::default();
    let mut printed_progress = None;
    loop {
        let message = next_message(&mut feed, &session.output).await?;
        let has_changed = view.apply(&message);
        if !has_changed || view.index < response.index {
            continue;
        }
        if !is_root_known {
            new_root_identifiers = match &view.cluster {
                Some(cluster) => vec![cluster.root_fingerprint.clone()],
                None => Vec::new(),
            };
        }
        let progress = RenewalProgress::of(&view, &new_root_identifiers);
        if !ca.quiet && printed_progress.as_ref() != Some(&progress) {
            session.output.progress(&progress.text());
            printed_progress = Some(progress.clone());
        }
        // On a Docker Swarm, `new_root_identifiers` has the new root only once no old root is retiring any more.
        let has_new_root = is_root_known || view.cluster.as_ref().is_some_and(|cluster| cluster.retiring.is_empty());
        if progress.waiting.is_empty() && has_new_root {
            session.output.end_progress();
            return Ok(progress);
        }
    }
}

/// Prints notes about the nodes and operators that still have a certificate from the old root.
fn note_old_certificates(progress: &RenewalProgress, session: &Session) {
    if !progress.down.is_empty() {
        session.output.note(&format!(
            "{} down and will get new certificates after reconnecting: {}",
            if progress.down.len() == 1 { "one node is" } else { "some nodes are" },
            progress.down.join(", ")
        ));
    }
    if progress.outdated_operators > 0 {
        session.output.note(&format!(
            "operators with a certificate from the old root: {}; the old root stays trusted until these \
             certificates expire or the operators are removed",
            progress.outdated_operators
        ));
    }
}

/// Prints the result of replacing the root CA, with the new root certificate. `progress` is `None` if the command did
/// not wait for the nodes to get new certificates.
fn print_result(
    ca: &SwarmCa,
    response: &v1::RotateRootResponse,
    progress: Option<&RenewalProgress>,
    session: &mut Session,
) -> Result<(), Report> {
    if let Some(progress) = progress {
        note_old_certificates(progress, session);
    }
    if session.output.is_json() {
        return session.output.json(&json!({
            "fingerprint": response.fingerprint,
            "certificate": response.root_certificate,
            "index": response.index,
            "renewed": progress.map(|progress| progress.renewed),
            "down": progress.map(|progress| progress.down.clone()),
            "operators_left": progress.map(|progress| progress.outdated_operators),
        }));
    }
    if ca.quiet || ca.detach {
        return Ok(());
    }
    session.output.text(&pem_text(&response.root_certificate))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_view::testing;

    use super::*;

    fn view(nodes: &[(&str, &str, NodeState)]) -> ClusterView {
        let nodes = nodes.iter().map(|&(hostname, issuer, state)| v1::Node {
            certificate_issuer: issuer.into(),
            state: state.into(),
            ..testing::node(hostname, hostname)
        });
        testing::view().with_all(nodes).build()
    }

    #[test]
    fn only_nodes_that_are_up_are_waited_for() {
        let new_root_identifiers = ["new".to_owned()];
        let nodes = [("m1", "new", NodeState::Ready), ("w1", "old", NodeState::Ready), ("w2", "old", NodeState::Down)];
        let progress = RenewalProgress::of(&view(&nodes), &new_root_identifiers);
        assert_eq!(progress.text(), "rotated TLS certificates: 1/3 nodes, waiting for w1, down: w2");
        let nodes = [("m1", "new", NodeState::Ready), ("w1", "new", NodeState::Down)];
        let progress = RenewalProgress::of(&view(&nodes), &new_root_identifiers);
        assert!(progress.waiting.is_empty() && progress.down.is_empty());
        assert_eq!(progress.text(), "rotated TLS certificates: 2/2 nodes");
    }

    #[test]
    fn long_lists_of_names_are_shortened() {
        let names: Vec<String> = (1..=6).map(|number| format!("w{number}")).collect();
        assert_eq!(abbreviated(&names), "w1, w2, w3, w4 and 2 more");
    }

    #[test]
    fn options_of_a_rotation_require_rotate() {
        let ca = |rotate, cert_expiry| SwarmCa { rotate, cert_expiry, ..SwarmCa::default() };
        let lifetime = Some(std::time::Duration::from_secs(3600));
        assert_eq!(
            check_options_need_rotate(&ca(false, lifetime), false).unwrap_err().message,
            "`--cert-expiry` flag requires the `--rotate` flag to update the CA"
        );
        assert!(
            check_options_need_rotate(&ca(true, lifetime), false).is_ok()
                && check_options_need_rotate(&ca(false, None), false).is_ok()
        );
    }
}
