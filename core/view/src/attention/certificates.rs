//! Reports expiring certificates, unfinished root rotations, risky join tokens, and problems with the managers' keys.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Cluster, Node, Operator, Role};

use super::{About, Check, FindingName, Findings, Severity};
use crate::due::SOON_MS;
use crate::keys::{self, ManagerKeyInfo};
use crate::{format, key_changes, members, time};

const DAY_MS: i64 = 86_400_000;
/// The age at which an unrotated manager token is reported, because it gives access to everything.
const MANAGER_TOKEN_OLD_MS: i64 = 90 * DAY_MS;
/// The number of joins with one unlimited token that is reported.
const MANY_USES: u32 = 100;

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    certificates(view, now_ms, findings);
    future_certificates(view, now_ms, findings);
    if let Some(cluster) = &view.cluster {
        roots(view, cluster, now_ms, findings);
        tokens(view, now_ms, findings);
    }
    manager_keys(view, now_ms, findings);
}

/// Whether a certificate is in the last tenth of its lifetime. It should have been renewed long before.
pub fn is_expiring(now_ms: i64, not_before_ms: i64, not_after_ms: i64) -> bool {
    let life = not_after_ms.saturating_sub(not_before_ms);
    not_after_ms > 0 && not_after_ms.saturating_sub(now_ms) < life / 10
}

/// Reports certificates that were issued while a clock was ahead. They work only until their connections end.
fn future_certificates(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    let mut report = |name: &str, whose: String, fix: &str, command: &str, about| {
        let what = format!("the certificate of {whose} is not valid yet");
        let why = format!("either the issuer's clock was ahead or this machine's clock is behind; {fix}");
        findings.add(Severity::Warning, Check::FutureCertificate.about(name), what, about).why(why).command(command);
    };
    let nodes = view.nodes.values().filter(|node| !node.has_left() && !node.runner);
    // A manager that has replaced its certificate by itself reports that in its status, before the cluster records it.
    let not_before_ms = |node: &Node| {
        let keys = view.managers.get(&node.id).and_then(|status| status.keys.as_ref());
        keys.map_or(node.certificate_not_before_ms, |keys| keys.certificate_not_before_ms)
    };
    for node in nodes.filter(|node| not_before_ms(node) > now_ms) {
        let fix = if node.role() == Role::Manager {
            "the manager replaces the certificate once its clock is correct"
        } else {
            "if the clocks are correct, run `wardroom swarm join` on that node"
        };
        report(&node.hostname, node.hostname.clone(), fix, "wardroom node ls", About::Keys);
    }
    for operator in view.operators.values().filter(|operator| operator.certificate_not_before_ms > now_ms) {
        let whose = format!("{} {}", members::operator_role(operator), operator.name);
        let fix = "if the clocks are correct, remove the operator and add them again";
        report(&operator.name, whose, fix, "wardroom operator ls", About::Operators);
    }
}

fn certificates(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    let mut report = |name: FindingName, what: &str, ends_ms: i64, command: &str, about| {
        let left = time::left(now_ms, ends_ms);
        let end = if ends_ms > now_ms { format!("expires in {left}") } else { "has expired".to_owned() };
        findings.add(Severity::Warning, name, format!("{what} {end}"), about).command(command);
    };
    // A node that has left the cluster needs no certificate, and that of a runner is never renewed.
    for node in view.nodes.values().filter(|node| !node.has_left() && !node.runner) {
        let ends_ms = node.certificate_not_after_ms;
        if is_expiring(now_ms, node.certificate_not_before_ms, ends_ms) {
            let what = format!("the certificate of {}", node.hostname);
            report(Check::Certificate.about(&node.hostname), &what, ends_ms, "wardroom node ls", About::Keys);
        }
    }
    for operator in view.operators.values() {
        let name = &operator.name;
        let renew = format!("wardroom operator renew {name}");
        if needs_renewal(now_ms, operator) {
            let what = format!("the certificate of {} {name}", members::operator_role(operator));
            report(Check::Certificate.about(name), &what, operator.certificate_not_after_ms, &renew, About::Operators);
        }
        let (from_ms, ends_ms) = (operator.created_at_ms, operator.ends_at_ms);
        // A token for one day ends as planned.
        if ends_ms.saturating_sub(from_ms) > DAY_MS && is_expiring(now_ms, from_ms, ends_ms) {
            let what = format!("the token of runner {name}");
            report(Check::RunnerToken.about(name), &what, ends_ms, &renew, About::Operators);
        }
    }
    if let Some(cluster) = &view.cluster
        && is_expiring(now_ms, cluster.created_at_ms, cluster.root_not_after_ms)
    {
        let (name, rotate) = (Check::Certificate.about("root"), "wardroom swarm ca --rotate");
        report(name, "the root certificate", cluster.root_not_after_ms, rotate, About::Keys);
    }
}

/// Nothing renews a person's certificate, so it is reported as early as everything else that needs a person.
fn needs_renewal(now_ms: i64, operator: &Operator) -> bool {
    let (from_ms, ends_ms) = (operator.certificate_not_before_ms, operator.certificate_not_after_ms);
    ends_ms > 0 && (ends_ms.saturating_sub(now_ms) < SOON_MS || is_expiring(now_ms, from_ms, ends_ms))
}

fn roots(view: &ClusterView, cluster: &Cluster, now_ms: i64, findings: &mut Findings) {
    let remaining: u32 = cluster.retiring.iter().map(|root| root.remaining).sum();
    if remaining == 0 {
        return;
    }
    let since = cluster.retiring.iter().map(|root| root.since_ms).min().unwrap_or(0);
    let age = time::age(now_ms, since);
    let is_older = |node: &&Node| members::is_under_older_root(view, &node.certificate_issuer);
    let mut nodes: Vec<&Node> = view.nodes.values().filter(is_older).collect();
    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    if nodes.is_empty() {
        let operators = format::count(remaining, "operator");
        let what = format!("{operators} still using a root CA that was replaced {age} ago");
        let why = "add the operators again to issue new certificates";
        findings
            .add(Severity::Warning, Check::OldRoot, what, About::Operators)
            .why(why)
            .command("wardroom operator ls");
        return;
    }
    let what = format!("{} still using a root CA that was replaced {age} ago", format::count(nodes.len(), "node"));
    let down: Vec<&str> =
        nodes.into_iter().filter(|node| members::is_down(node)).map(|node| node.hostname.as_str()).collect();
    let why = if down.is_empty() { String::new() } else { format!("{} is down", down.join(", ")) };
    findings.add(Severity::Warning, Check::OldRoot, what, About::Keys).why(why).command("wardroom swarm ca");
}

fn tokens(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    if let Some(facts) = members::join_token(view, Role::Manager) {
        let age = now_ms.saturating_sub(facts.created_at_ms);
        if facts.created_at_ms > 0 && age > MANAGER_TOKEN_OLD_MS && facts.expires_at_ms == 0 {
            let what = format!("the manager join token is {} old", time::span(age));
            let why = "rotate it";
            let command = "wardroom swarm join-token --rotate manager";
            findings
                .add(Severity::Warning, Check::JoinToken.about("manager"), what, About::Nodes(""))
                .why(why)
                .command(command);
        }
    }
    if let Some(facts) = members::join_token(view, Role::Worker)
        && facts.max_uses == 0
        && facts.uses >= MANY_USES
    {
        let what = format!("the worker join token has been used {} times and has no usage limit", facts.uses);
        let command = "wardroom swarm join-token --rotate worker";
        findings.add(Severity::Notice, Check::JoinToken.about("worker"), what, About::Nodes("")).command(command);
    }
}

fn manager_keys(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for manager in keys::of_managers(view) {
        about_keys(view, now_ms, &manager, findings);
    }
    for order in key_changes::key_changes(view).iter().filter(|it| it.key != "root") {
        let (_, away) = order.owing();
        if !away.is_empty() {
            let (are, need) = if away.len() == 1 { ("is", "needs") } else { ("are", "need") };
            let what = format!("{} {are} down and still {need}: {}", away.join(", "), order.what);
            findings
                .add(Severity::Warning, Check::ManagerKeys.about(&order.key), what, About::Keys)
                .command("wardroom swarm dek");
        }
    }
    if keys::autolock(view) && !keys::is_unlock_key_active(view) {
        let what = format!("unlock key {} is not confirmed yet", keys::unlock_epoch(view));
        let why = "the key takes effect only after you confirm it";
        findings
            .add(Severity::Warning, Check::UnlockKey, what, About::Keys)
            .why(why)
            .command("wardroom swarm unlock-key");
    }
}

/// The worst problem with a manager's keys.
fn about_keys(view: &ClusterView, now_ms: i64, manager: &ManagerKeyInfo<'_>, findings: &mut Findings) {
    let name = &manager.node.hostname;
    let mut add = |severity, check: Check, what: String, why: &str| {
        findings.add(severity, check.about(name), what, About::Keys).why(why).command("wardroom swarm dek");
    };
    let due_ms = manager.dek_due_ms();
    if let Some(error) = manager.trouble() {
        add(Severity::Failure, Check::ManagerKeys, format!("{name} has a problem with its keys"), error);
    } else if let Some(epoch) = manager.outdated_unlock_key(view) {
        let down = if manager.unreachable { ", and is down" } else { "" };
        add(Severity::Warning, Check::UnlockKey, format!("{name} still uses unlock key {epoch}{down}"), "");
    } else if manager.locks() && !keys::autolock(view) && manager.unreachable {
        let epoch = manager.unlock_epoch();
        let what = format!("{name} is down and still needs unlock key {epoch} to start");
        add(Severity::Warning, Check::UnlockKey, what, "");
    } else if keys::autolock(view) && keys::is_unlock_key_active(view) && manager.is_known() && !manager.locks() {
        add(Severity::Warning, Check::UnlockKey, format!("autolock is not in effect on {name} yet"), "");
    } else if due_ms > 0 && due_ms <= now_ms && manager.pending().is_none() {
        let age = time::age(now_ms, manager.dek_since_ms());
        add(Severity::Warning, Check::ManagerKeys, format!("the disk key of {name} is {age} old"), "rotate it");
    } else if manager.live().is_some_and(|live| keys::memory_of(live) == "plain") {
        add(
            Severity::Notice,
            Check::ManagerKeys,
            format!("the keys of {name} are in memory that may be swapped to disk"),
            "",
        );
    }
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
            crate::attention::attention(&view, day * DAY_MS).into_iter().map(|entry| entry.what).collect::<Vec<_>>()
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
            let findings = crate::attention::attention(&view, day * DAY_MS);
            findings.iter().any(|finding| finding.check == Check::FutureCertificate)
        };
        assert!(is_reported(0) && !is_reported(2));
    }

    #[test]
    fn a_person_s_certificate_is_reported_two_weeks_before_it_expires() {
        let is_reported = |day: i64| {
            let ben = Operator { name: "ben".into(), certificate_not_after_ms: 20 * DAY_MS, ..Operator::default() };
            let view = ClusterView { operators: [("o1".to_owned(), ben)].into(), ..ClusterView::default() };
            crate::attention::attention(&view, day * DAY_MS).iter().any(|entry| entry.name == "certificate/ben")
        };
        assert!(!is_reported(6) && is_reported(7));
    }

    #[test]
    fn the_end_of_a_runner_s_token_is_reported_in_time() {
        let reported = |days: i64, passed: i64| {
            let runner =
                Operator { id: "o1".into(), name: "ci".into(), ends_at_ms: days * DAY_MS, ..Default::default() };
            let view = ClusterView { operators: [("o1".to_owned(), runner)].into(), ..ClusterView::default() };
            let entries = crate::attention::attention(&view, passed * DAY_MS);
            entries.into_iter().map(|entry| entry.what).collect::<Vec<_>>()
        };
        assert_eq!(reported(30, 26), Vec::<String>::new());
        assert_eq!(reported(30, 28), ["the token of runner ci expires in 2d"]);
        assert_eq!(reported(30, 31), ["the token of runner ci has expired"]);
        assert_eq!(reported(1, 2), Vec::<String>::new());
        assert_eq!(reported(0, 2), Vec::<String>::new(), "it never ends");
    }
}
