//! `wardroom swarm ca`: shows the root certificate, or replaces it and waits until the nodes have new certificates. The
//! command lists nodes that are down, but doesn't wait for them. They get new certificates when they reconnect.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1;
use wardroom_report::Report;
use wardroom_spec::duration;

use crate::follow::change::wait_without_deadline;
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::session::Session;
use crate::time;
use crate::verdict::Verdict;
use crate::verdict::root::{ROOT_COMMAND, RenewalProgress};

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
            .note(&format!("nodes get new certificates one at a time; `{ROOT_COMMAND}` shows how many remain"));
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

/// Waits until every node that is up has a certificate from the new root. If the user interrupts the command, the
/// rotation continues in the cluster.
async fn wait_for_rotation(
    ca: &SwarmCa,
    response: &v1::RotateRootResponse,
    session: &Session,
) -> Result<RenewalProgress, Report> {
    let output = &session.output;
    if !ca.quiet {
        // A Docker Swarm reveals its new root only when the rotation has ended.
        if !response.root_certificate.is_empty() {
            output.info(&format!("desired root digest: sha256:{}", response.fingerprint));
        }
        output.note("the rotation continues in the background; Ctrl-C stops only this command");
    }

    let mut progress = RenewalProgress::default();
    let show = |view: &ClusterView, _: &Verdict| {
        let previous = std::mem::replace(&mut progress, RenewalProgress::of(view));
        // A terminal's progress line is erased when the rotation stalls, so it is always drawn again.
        if !ca.quiet && output.is_live() {
            output.progress(&progress.text());
        } else if !ca.quiet && progress != previous {
            output.info(&progress.text());
        }
    };
    let verdict = wait_without_deadline(&Change::Root, response.index, ROOT_COMMAND, session, show).await?;
    output.notes(&verdict.notes);
    verdict.into_result()?;
    Ok(progress)
}

/// Prints the result of replacing the root CA, with the new root certificate. `progress` is `None` if the command did
/// not wait for the nodes to get new certificates.
fn print_result(
    ca: &SwarmCa,
    response: &v1::RotateRootResponse,
    progress: Option<&RenewalProgress>,
    session: &mut Session,
) -> Result<(), Report> {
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
    use super::*;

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
