//! Reports expiring certificates, unfinished replacements of the root CA, risky join tokens, and problems with the
//! managers' encryption keys.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Cluster, Node, Operator, Role};

use super::{About, Check, Findings, Severity};
use crate::due::{self, WARNING_PERIOD_MS};
use crate::keys::{self, ManagerKeyInfo};
use crate::time::DAY_MS;
use crate::{format, key_changes, members, time};

/// The age at which we warn about a manager join token that never expires. Whoever has that token can join as a manager
/// and so read every secret.
const MANAGER_TOKEN_MAX_AGE_MS: i64 = 90 * DAY_MS;
/// A worker join token without a usage limit is reported once it has been used this many times.
const WORKER_TOKEN_MAX_USES: u32 = 100;

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    report_expiring_node_certificates(view, now_ms, findings);
    for operator in view.operators.values() {
        report_expiring_operator(operator, now_ms, findings);
    }
    if let Some(cluster) = &view.cluster {
        report_expiring_root(cluster, now_ms, findings);
    }
    report_future_certificates(view, now_ms, findings);

    if let Some(cluster) = &view.cluster {
        report_old_roots(view, cluster, now_ms, findings);
        report_join_tokens(view, now_ms, findings);
    }

    for manager in keys::of_managers(view) {
        report_manager_keys(view, now_ms, &manager, findings);
    }
    report_blocked_dek_rotations(view, findings);
    report_unconfirmed_unlock_key(view, findings);
}

/// Whether a certificate or token has expired or is in the last tenth of its lifetime. Returns false if `not_after_ms`
/// is 0, which means that no expiry is known.
pub fn is_expiring(now_ms: i64, not_before_ms: i64, not_after_ms: i64) -> bool {
    let lifetime_ms = not_after_ms.saturating_sub(not_before_ms);
    not_after_ms > 0 && not_after_ms.saturating_sub(now_ms) < lifetime_ms / 10
}

/// Returns `expires in 2d` or `has expired`.
fn describe_expiry(now_ms: i64, expires_ms: i64) -> String {
    if expires_ms > now_ms {
        format!("expires in {}", time::short_remaining(now_ms, expires_ms))
    } else {
        "has expired".to_owned()
    }
}

fn report_expiring_node_certificates(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    // A node that has left the cluster needs no certificate, and a runner's certificate is never renewed.
    for node in members::permanent_nodes(view) {
        let expires_ms = node.certificate_not_after_ms;
        if is_expiring(now_ms, node.certificate_not_before_ms, expires_ms) {
            let what = format!("the certificate of {} {}", node.hostname, describe_expiry(now_ms, expires_ms));
            findings
                .add(Severity::Warning, Check::Certificate.finding_name(&node.hostname), what, About::Keys)
                .command("wardroom node ls");
        }
    }
}

/// Reports an operator's certificate or a runner's token that expires soon.
fn report_expiring_operator(operator: &Operator, now_ms: i64, findings: &mut Findings) {
    let name = &operator.name;
    let command = due::renew_command(operator);

    if certificate_needs_renewal(now_ms, operator) {
        let expiry = describe_expiry(now_ms, operator.certificate_not_after_ms);
        let what = format!("the certificate of {} {name} {expiry}", members::operator_role_label(operator));
        findings
            .add(Severity::Warning, Check::Certificate.finding_name(name), what, About::Operators)
            .command(&command);
    }

    // `ends_at_ms` is when a runner's token expires. A token that was issued for a day or less is meant to expire.
    let is_long_lived = operator.ends_at_ms.saturating_sub(operator.created_at_ms) > DAY_MS;
    if is_long_lived && is_expiring(now_ms, operator.created_at_ms, operator.ends_at_ms) {
        let what = format!("the token of runner {name} {}", describe_expiry(now_ms, operator.ends_at_ms));
        findings.add(Severity::Warning, Check::RunnerToken.finding_name(name), what, About::Operators).command(command);
    }
}

/// Whether it is time to warn that the operator's certificate will expire.
///
/// A person has to renew this certificate by hand. So we warn `WARNING_PERIOD_MS` ahead even if the certificate is not
/// yet in the last tenth of its lifetime.
fn certificate_needs_renewal(now_ms: i64, operator: &Operator) -> bool {
    let expires_ms = operator.certificate_not_after_ms;
    let expires_soon = expires_ms > 0 && expires_ms.saturating_sub(now_ms) < WARNING_PERIOD_MS;
    expires_soon || is_expiring(now_ms, operator.certificate_not_before_ms, expires_ms)
}

fn report_expiring_root(cluster: &Cluster, now_ms: i64, findings: &mut Findings) {
    if is_expiring(now_ms, cluster.created_at_ms, cluster.root_not_after_ms) {
        let what = format!("the root certificate {}", describe_expiry(now_ms, cluster.root_not_after_ms));
        findings
            .add(Severity::Warning, Check::Certificate.finding_name("root"), what, About::Keys)
            .command("wardroom swarm ca --rotate");
    }
}

/// Reports certificates that are not valid yet, usually because they were issued while a clock was ahead. Existing
/// connections keep working with such a certificate, but new ones fail.
fn report_future_certificates(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    const CAUSE: &str = "either the issuer's clock was ahead or this machine's clock is behind";

    for node in members::permanent_nodes(view).filter(|node| certificate_start_ms(view, node) > now_ms) {
        let what = format!("the certificate of {} is not valid yet", node.hostname);
        let fix = if node.role() == Role::Manager {
            "the manager replaces the certificate once its clock is correct"
        } else {
            "if the clocks are correct, run `wardroom swarm join` on that node"
        };
        findings
            .add(Severity::Warning, Check::FutureCertificate.finding_name(&node.hostname), what, About::Keys)
            .why(format!("{CAUSE}; {fix}"))
            .command("wardroom node ls");
    }

    for operator in view.operators.values().filter(|operator| operator.certificate_not_before_ms > now_ms) {
        let name = &operator.name;
        let what = format!("the certificate of {} {name} is not valid yet", members::operator_role_label(operator));
        let fix = "if the clocks are correct, renew it with `wardroom operator renew`";
        findings
            .add(Severity::Warning, Check::FutureCertificate.finding_name(name), what, About::Operators)
            .why(format!("{CAUSE}; {fix}"))
            .command("wardroom operator ls");
    }
}

/// When the node's certificate becomes valid. A manager's own status is preferred, because a manager can replace its
/// certificate before the cluster records that.
fn certificate_start_ms(view: &ClusterView, node: &Node) -> i64 {
    if let Some(status) = view.managers.get(&node.id)
        && let Some(keys) = &status.keys
    {
        return keys.certificate_not_before_ms;
    }
    node.certificate_not_before_ms
}

/// Reports the nodes whose certificate was issued by a root CA that has since been replaced. If no node has such a
/// certificate, the remaining ones belong to operators, and those are reported instead.
fn report_old_roots(view: &ClusterView, cluster: &Cluster, now_ms: i64, findings: &mut Findings) {
    let old_certificates: u32 = cluster.retiring.iter().map(|root| root.remaining).sum();
    if old_certificates == 0 {
        return;
    }
    let replaced_at_ms = cluster.retiring.iter().map(|root| root.since_ms).min().unwrap_or(0);
    let age = time::age(now_ms, replaced_at_ms);

    let mut nodes: Vec<&Node> =
        view.nodes.values().filter(|node| members::is_old_root(view, &node.certificate_issuer)).collect();
    if nodes.is_empty() {
        let operators = format::count(old_certificates, "operator");
        let what = format!("{operators} still using a root CA that was replaced {age} ago");
        findings
            .add(Severity::Warning, Check::OldRoot, what, About::Operators)
            .why("`wardroom operator renew NAME` issues a new certificate")
            .command("wardroom operator ls");
        return;
    }

    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let what = format!("{} still using a root CA that was replaced {age} ago", format::count(nodes.len(), "node"));
    let down_hostnames: Vec<&str> =
        nodes.into_iter().filter(|node| members::is_down(node)).map(|node| node.hostname.as_str()).collect();
    let why = if down_hostnames.is_empty() { String::new() } else { format!("{} is down", down_hostnames.join(", ")) };
    findings.add(Severity::Warning, Check::OldRoot, what, About::Keys).why(why).command("wardroom swarm ca");
}

/// Reports an old manager token that never expires, and a heavily used worker token that has no usage limit.
fn report_join_tokens(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    if let Some(token) = members::join_token(view, Role::Manager) {
        let age_ms = now_ms.saturating_sub(token.created_at_ms);
        let is_age_known = token.created_at_ms > 0;
        let never_expires = token.expires_at_ms == 0;
        if is_age_known && age_ms > MANAGER_TOKEN_MAX_AGE_MS && never_expires {
            let what = format!("the manager join token is {} old", time::short_duration(age_ms));
            findings
                .add(Severity::Warning, Check::JoinToken.finding_name("manager"), what, About::ALL_NODES)
                .why("rotate it")
                .command("wardroom swarm join-token --rotate --ttl 24h manager");
        }
    }

    if let Some(token) = members::join_token(view, Role::Worker)
        && token.max_uses == 0
        && token.uses >= WORKER_TOKEN_MAX_USES
    {
        let what = format!("the worker join token has been used {} times and has no usage limit", token.uses);
        findings
            .add(Severity::Notice, Check::JoinToken.finding_name("worker"), what, About::ALL_NODES)
            .command("wardroom swarm join-token --rotate --ttl 24h worker");
    }
}

/// Reports each rotation of the managers' disk encryption keys (DEKs) that cannot finish because a manager is down.
fn report_blocked_dek_rotations(view: &ClusterView, findings: &mut Findings) {
    for rotation in key_changes::dek_rotations(view) {
        let unreachable = rotation.unreachable_hostnames();
        if unreachable.is_empty() {
            continue;
        }
        let (are, need) = if unreachable.len() == 1 { ("is", "needs") } else { ("are", "need") };
        let what = format!("{} {are} down and still {need}: {}", unreachable.join(", "), rotation.description);
        findings
            .add(Severity::Warning, Check::ManagerKeys.finding_name(&rotation.key), what, About::Keys)
            .command("wardroom swarm dek");
    }
}

fn report_unconfirmed_unlock_key(view: &ClusterView, findings: &mut Findings) {
    if keys::is_autolock_on(view) && !keys::is_unlock_key_active(view) {
        let what = format!("unlock key {} is not confirmed yet", keys::unlock_epoch(view));
        findings
            .add(Severity::Warning, Check::UnlockKey, what, About::Keys)
            .why("the key takes effect only after you confirm it")
            .command("wardroom swarm unlock-key");
    }
}

/// Reports the most serious problem with one manager's keys, if it has any.
fn report_manager_keys(view: &ClusterView, now_ms: i64, manager: &ManagerKeyInfo<'_>, findings: &mut Findings) {
    let name = &manager.node.hostname;
    let is_autolock_on = keys::is_autolock_on(view);
    // The manager's disk may not reflect the last change of the autolock setting yet, in either direction.
    let missed_autolock_off = !is_autolock_on && manager.needs_unlock_key() && manager.is_unreachable;
    let missed_autolock_on =
        is_autolock_on && keys::is_unlock_key_active(view) && manager.has_reported() && !manager.needs_unlock_key();
    let dek_due_ms = manager.dek_due_ms();
    let is_dek_overdue = dek_due_ms > 0 && dek_due_ms <= now_ms && manager.dek_rotation_status().is_none();

    let finding = if let Some(problem) = manager.problem() {
        let what = format!("{name} has a problem with its keys");
        findings.add(Severity::Failure, Check::ManagerKeys.finding_name(name), what, About::Keys).why(problem)
    } else if let Some(epoch) = manager.outdated_unlock_key(view) {
        let down_note = if manager.is_unreachable { ", and is down" } else { "" };
        let what = format!("{name} still uses unlock key {epoch}{down_note}");
        findings.add(Severity::Warning, Check::UnlockKey.finding_name(name), what, About::Keys)
    } else if missed_autolock_off {
        let what = format!("{name} is down and still needs unlock key {} to start", manager.unlock_epoch());
        findings.add(Severity::Warning, Check::UnlockKey.finding_name(name), what, About::Keys)
    } else if missed_autolock_on {
        let what = format!("autolock is not in effect on {name} yet");
        findings.add(Severity::Warning, Check::UnlockKey.finding_name(name), what, About::Keys)
    } else if is_dek_overdue {
        let what = format!("the disk key of {name} is {} old", time::age(now_ms, manager.dek_created_at_ms()));
        let finding = findings.add(Severity::Warning, Check::ManagerKeys.finding_name(name), what, About::Keys);
        return finding.why("rotate it").command("wardroom swarm dek --rotate");
    } else if manager.live_status().is_some_and(|status| keys::memory_protection(status) == "plain") {
        let what = format!("the keys of {name} are in memory that may be swapped to disk");
        findings.add(Severity::Notice, Check::ManagerKeys.finding_name(name), what, About::Keys)
    } else {
        return;
    };
    finding.command("wardroom swarm dek");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn a_certificate_that_is_not_valid_yet_is_reported() {
        let reported = |day: i64| {
            let node = Node {
                certificate_not_before_ms: 100 * DAY_MS,
                certificate_not_after_ms: 190 * DAY_MS,
                ..testing::node("n1", "w1")
            };
            let view = ClusterView { nodes: [("n1".to_owned(), node)].into(), ..ClusterView::default() };
            crate::attention::visible_findings(&view, day * DAY_MS)
                .into_iter()
                .map(|entry| entry.what)
                .collect::<Vec<_>>()
        };
        assert_eq!(reported(99), ["the certificate of w1 is not valid yet"]);
        assert_eq!(reported(100), Vec::<String>::new());
    }

    #[test]
    fn a_manager_knows_its_own_certificate_better_than_the_cluster() {
        use wardroom_api::v1::{KeyStatus, ManagerStatus};

        let node = Node { id: "m1".into(), certificate_not_before_ms: 100 * DAY_MS, ..Node::default() };
        let keys = Some(KeyStatus { certificate_not_before_ms: DAY_MS, ..KeyStatus::default() });
        let view = ClusterView {
            nodes: [("m1".to_owned(), node)].into(),
            managers: [("m1".to_owned(), ManagerStatus { keys, ..ManagerStatus::default() })].into(),
            ..ClusterView::default()
        };
        let is_reported = |day: i64| {
            let findings = crate::attention::visible_findings(&view, day * DAY_MS);
            findings.iter().any(|finding| finding.check == Check::FutureCertificate)
        };
        assert!(is_reported(0) && !is_reported(2));
    }

    #[test]
    fn a_person_s_certificate_is_reported_two_weeks_before_it_expires() {
        let is_reported = |day: i64| {
            let ben = Operator { name: "ben".into(), certificate_not_after_ms: 20 * DAY_MS, ..Operator::default() };
            let view = ClusterView { operators: [("o1".to_owned(), ben)].into(), ..ClusterView::default() };
            crate::attention::visible_findings(&view, day * DAY_MS).iter().any(|entry| entry.name == "certificate/ben")
        };
        assert!(!is_reported(6) && is_reported(7));
    }

    #[test]
    fn a_short_lived_certificate_is_to_be_renewed_for_longer() {
        let ben =
            |days| Operator { name: "ben".into(), certificate_not_after_ms: days * DAY_MS, ..Operator::default() };
        assert_eq!(due::renew_command(&ben(2)), "wardroom operator renew ben --expiry 90d");
        assert_eq!(due::renew_command(&ben(20)), "wardroom operator renew ben");
    }

    #[test]
    fn the_end_of_a_runner_s_token_is_reported_in_time() {
        let reported = |days: i64, passed: i64| {
            let runner =
                Operator { id: "o1".into(), name: "ci".into(), ends_at_ms: days * DAY_MS, ..Default::default() };
            let view = ClusterView { operators: [("o1".to_owned(), runner)].into(), ..ClusterView::default() };
            let entries = crate::attention::visible_findings(&view, passed * DAY_MS);
            entries.into_iter().map(|entry| entry.what).collect::<Vec<_>>()
        };
        assert_eq!(reported(30, 26), Vec::<String>::new());
        assert_eq!(reported(30, 28), ["the token of runner ci expires in 2d"]);
        assert_eq!(reported(30, 31), ["the token of runner ci has expired"]);
        assert_eq!(reported(1, 2), Vec::<String>::new());
        assert_eq!(reported(0, 2), Vec::<String>::new(), "it never ends");
    }
}
