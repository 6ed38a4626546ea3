//! Reports expiring certificates, unfinished root rotations, risky join tokens, and problems with the managers' keys.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Cluster, Node, Operator, Role};

use super::attention::{About, Findings, Severity};
use super::keys::{self, ManagerKeyInfo};
use super::{format, key_changes, members, time};

const DAY_MS: i64 = 86_400_000;
/// The age at which an unrotated manager token is reported, because it gives access to everything.
const MANAGER_TOKEN_OLD_MS: i64 = 90 * DAY_MS;
/// The number of joins with one unlimited token that is reported.
const MANY_USES: u32 = 100;

pub fn add_findings(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    certificates(view, now_ms, found);
    future_certificates(view, now_ms, found);
    if let Some(cluster) = &view.cluster {
        roots(view, cluster, now_ms, found);
        tokens(view, now_ms, found);
    }
    manager_keys(view, now_ms, found);
}

/// Whether a certificate is in the last tenth of its lifetime. It should have been renewed long before.
pub fn is_expiring(now_ms: i64, not_before_ms: i64, not_after_ms: i64) -> bool {
    let life = not_after_ms.saturating_sub(not_before_ms);
    not_after_ms > 0 && not_after_ms.saturating_sub(now_ms) < life / 10
}

/// Reports certificates that were issued while a clock was ahead. They work only until their connections end.
fn future_certificates(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    let mut report = |id: &str, whose: String, remedy: &str, command: &str, about| {
        let what = format!("the certificate of {whose} is not valid yet");
        let why = format!("a clock was ahead when it was issued, or this one is behind; {remedy}");
        found.add(Severity::Warning, format!("future-certificate/{id}"), (what, why), command, about);
    };
    let nodes = view.nodes.values().filter(|node| !node.has_left() && !node.runner);
    for node in nodes.filter(|node| node.certificate_not_before_ms > now_ms) {
        let remedy = if node.role() == Role::Manager {
            "the manager replaces it once its clock is right"
        } else {
            "if the clocks are right, run `wardroom swarm join` there"
        };
        report(&node.id, node.hostname.clone(), remedy, "wardroom node ls", About::Keys);
    }
    for operator in view.operators.values().filter(|operator| operator.certificate_not_before_ms > now_ms) {
        let whose = format!("{} {}", members::operator_role(operator), operator.name);
        let remedy = "if the clocks are right, remove and add the operator again";
        report(&operator.id, whose, remedy, "wardroom operator ls", About::Operators);
    }
}

fn certificates(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    let mut ends = |key: String, what: String, (from, until): (i64, i64), command: &str, about| {
        if is_expiring(now_ms, from, until) {
            let left = time::left(now_ms, until);
            let end = if left == "expired" { "has expired".to_owned() } else { format!("expires in {left}") };
            found.add(Severity::Warning, key, (format!("{what} {end}"), ""), command, about);
        }
    };
    // A node that has left the cluster needs no certificate, and that of a runner is never renewed.
    for node in view.nodes.values().filter(|node| !node.has_left() && !node.runner) {
        let life = (node.certificate_not_before_ms, node.certificate_not_after_ms);
        let what = format!("the certificate of {}", node.hostname);
        ends(format!("certificate/{}", node.id), what, life, "wardroom node ls", About::Keys);
    }
    for operator in view.operators.values() {
        let Operator { id, name, .. } = operator;
        let life = (operator.certificate_not_before_ms, operator.certificate_not_after_ms);
        let what = format!("the certificate of {} {name}", members::operator_role(operator));
        ends(format!("certificate/{id}"), what, life, "wardroom operator ls", About::Operators);
        let life = (operator.created_at_ms, operator.ends_at_ms);
        // A token for one day ends as planned.
        if life.1.saturating_sub(life.0) > DAY_MS {
            let what = format!("the token of runner {name}");
            ends(format!("token/{id}"), what, life, "wardroom operator ls", About::Operators);
        }
    }
    if let Some(cluster) = &view.cluster {
        let life = (cluster.created_at_ms, cluster.root_not_after_ms);
        let (key, what) = ("certificate/root".to_owned(), "the certificate of the root".to_owned());
        ends(key, what, life, "wardroom swarm ca --rotate", About::Keys);
    }
}

fn roots(view: &ClusterView, cluster: &Cluster, now_ms: i64, found: &mut Findings) {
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
        let what = format!("{operators} still on an older root, replaced {age} ago");
        let text = (what, "add them again");
        found.add(Severity::Warning, "root", text, "wardroom operator ls", About::Operators);
        return;
    }
    let what = format!("{} still on an older root, replaced {age} ago", format::count(nodes.len(), "node"));
    let down: Vec<&str> =
        nodes.into_iter().filter(|node| members::is_down(node)).map(|node| node.hostname.as_str()).collect();
    let why = if down.is_empty() { String::new() } else { format!("{} is down", down.join(", ")) };
    found.add(Severity::Warning, "root", (what, why), "wardroom swarm ca", About::Keys);
}

fn tokens(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    if let Some(facts) = members::join_token(view, Role::Manager) {
        let age = now_ms.saturating_sub(facts.created_at_ms);
        if facts.created_at_ms > 0 && age > MANAGER_TOKEN_OLD_MS && facts.expires_at_ms == 0 {
            let text = (format!("the manager join token is {} old", time::span(age)), "rotate it");
            let command = "wardroom swarm join-token --rotate manager";
            found.add(Severity::Warning, "token/manager", text, command, About::Nodes(""));
        }
    }
    if let Some(facts) = members::join_token(view, Role::Worker)
        && facts.max_uses == 0
        && facts.uses >= MANY_USES
    {
        let what = format!("the worker join token was used {} times and has no limit", facts.uses);
        let command = "wardroom swarm join-token --rotate worker";
        found.add(Severity::Notice, "token/worker", (what, ""), command, About::Nodes(""));
    }
}

fn manager_keys(view: &ClusterView, now_ms: i64, found: &mut Findings) {
    for manager in keys::of_managers(view) {
        if let Some((severity, matter, text)) = about_keys(view, now_ms, &manager) {
            let key = format!("{matter}/{}", manager.node.id);
            found.add(severity, key, text, "wardroom swarm dek", About::Keys);
        }
    }
    for order in key_changes::key_changes(view).iter().filter(|it| it.key != "root") {
        let (_, away) = order.owing();
        if !away.is_empty() {
            let (are, need) = if away.len() == 1 { ("is", "needs") } else { ("are", "need") };
            let what = format!("{} {are} down and still {need}: {}", away.join(", "), order.what);
            found.add(Severity::Warning, &order.key, (what, ""), "wardroom swarm dek", About::Keys);
        }
    }
    if keys::autolock(view) && !keys::is_unlock_key_active(view) {
        let text = (format!("unlock key {} is not confirmed yet", keys::unlock_epoch(view)), "it has no effect before");
        found.add(Severity::Warning, "unlock-key", text, "wardroom swarm unlock-key", About::Keys);
    }
}

/// The worst problem with a manager's keys.
fn about_keys(
    view: &ClusterView,
    now_ms: i64,
    manager: &ManagerKeyInfo<'_>,
) -> Option<(Severity, &'static str, (String, String))> {
    let name = &manager.node.hostname;
    let warning = |matter, what: String| Some((Severity::Warning, matter, (what, String::new())));
    if let Some(trouble) = manager.trouble() {
        return Some((Severity::Failure, "trouble", (format!("the keys of {name}"), trouble.to_owned())));
    }
    if let Some(epoch) = manager.outdated_unlock_key(view) {
        let down = if manager.silent { ", and is down" } else { "" };
        return warning("unlock-key", format!("{name} still uses unlock key {epoch}{down}"));
    }
    if manager.locks() && !keys::autolock(view) && manager.silent {
        let epoch = manager.unlock_epoch();
        return warning("unlock-key", format!("{name} is down and stays locked: it needs unlock key {epoch}"));
    }
    if keys::autolock(view) && keys::is_unlock_key_active(view) && manager.is_known() && !manager.locks() {
        return warning("unlock-key", format!("{name} does not lock yet"));
    }
    let due_ms = manager.dek_due_ms();
    if due_ms > 0 && due_ms <= now_ms && manager.pending().is_none() {
        let age = time::age(now_ms, manager.dek_since_ms());
        return Some((Severity::Warning, "dek", (format!("the DEK of {name} is {age} old"), "rotate it".to_owned())));
    }
    let plain = manager.live().is_some_and(|live| keys::memory_of(live) == "plain");
    let what = format!("the keys of {name} are in memory that may be swapped to disk");
    plain.then_some((Severity::Notice, "memory", (what, String::new())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_is_not_valid_yet_is_reported() {
        let reported = |day: i64| {
            let node = Node {
                id: "n1".into(),
                hostname: "w1".into(),
                certificate_not_before_ms: 100 * DAY_MS,
                certificate_not_after_ms: 190 * DAY_MS,
                ..Node::default()
            };
            let view = ClusterView { nodes: [("n1".to_owned(), node)].into(), ..ClusterView::default() };
            crate::attention::attention(&view, day * DAY_MS).into_iter().map(|entry| entry.what).collect::<Vec<_>>()
        };
        assert_eq!(reported(99), ["the certificate of w1 is not valid yet"]);
        assert_eq!(reported(100), Vec::<String>::new());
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
