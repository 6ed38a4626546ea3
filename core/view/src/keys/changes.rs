//! Determines how far each node has applied a new root, new DEKs or a new unlock key. All these changes have the same
//! type: the nodes that are done, those that are not, and those that are down. The Keys screen and the wizards show it.

use wardroom_api::ClusterView;
use wardroom_api::v1::{DekOrder, DekReason};

use crate::{format, keys, members, time};

/// The share of the new unlock key in the progress bar of a DEK rotation. It is the first step.
const WRAPPED: u64 = 1;
/// Longer times are shown in minutes, hours and days.
const EXACT_MS: i64 = 3_600_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeProgress {
    pub name: String,
    pub done: u64,
    pub total: u64,
    /// Whether the node does not respond.
    pub away: bool,
    pub words: String,
}

impl NodeProgress {
    pub fn is_done(&self) -> bool {
        self.done >= self.total
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// `root`, or `order/7`.
    pub key: String,
    pub what: String,
    pub at_ms: i64,
    pub by: String,
    pub index: u64,
    /// The nodes that are not done come first.
    pub parts: Vec<NodeProgress>,
}

impl KeyChange {
    pub fn done(&self) -> usize {
        self.parts.iter().filter(|part| part.is_done()).count()
    }

    pub fn is_done(&self) -> bool {
        self.done() == self.parts.len()
    }

    /// The names of the nodes that are not done, and of those among them that are down.
    pub fn owing(&self) -> (Vec<&str>, Vec<&str>) {
        let owing = || self.parts.iter().filter(|part| !part.is_done());
        let names = owing().map(|part| part.name.as_str()).collect();
        let away = owing().filter(|part| part.away).map(|part| part.name.as_str()).collect();
        (names, away)
    }

    /// The numbers of done and of all nodes, shown as `2/3`.
    pub fn share(&self) -> (u64, u64) {
        (self.done() as u64, self.parts.len() as u64)
    }
}

/// The current and recent changes: a new root first, then DEK rotations, newest first.
pub fn key_changes(view: &ClusterView) -> Vec<KeyChange> {
    let retiring = view.cluster.as_ref().is_some_and(|cluster| !cluster.retiring.is_empty());
    let orders = keys::of_cluster(view).into_iter().flat_map(|keys| keys.orders.iter().rev());
    let root = retiring.then(|| root(view));
    root.into_iter().chain(orders.map(|it| order(view, it))).collect()
}

/// The DEK rotation with that number. The managers forget the oldest complete ones.
pub fn numbered(view: &ClusterView, number: u64) -> Option<KeyChange> {
    let orders = &keys::of_cluster(view)?.orders;
    let found = orders.iter().find(|order| order.number == number)?;
    Some(order(view, found))
}

/// The number of the latest DEK rotation that came with a new unlock key.
pub fn of_unlock_key(view: &ClusterView) -> Option<u64> {
    let new_key = |it: &&DekOrder| matches!(it.reason(), DekReason::Autolock | DekReason::UnlockKey);
    let orders = &keys::of_cluster(view)?.orders;
    Some(orders.iter().rfind(new_key)?.number)
}

pub fn with_key(view: &ClusterView, key: &str) -> Option<KeyChange> {
    match key.strip_prefix("order/") {
        Some(number) => numbered(view, number.parse().ok()?),
        None => Some(root(view)),
    }
}

/// The root certificate's replacement, with the issuer of each node's certificate.
pub fn root(view: &ClusterView) -> KeyChange {
    let retiring = view.cluster.iter().flat_map(|cluster| &cluster.retiring);
    let older = |issuer: &str| members::is_under_older_root(view, issuer);
    let parts = view.nodes.values().map(|node| {
        let done = !older(&node.certificate_issuer);
        let away = members::is_down(node);
        let words = match (done, away) {
            (true, _) => "has a certificate from the new root",
            (false, true) => "DOWN ! renews when it is back",
            (false, false) => "still uses the old root CA",
        };
        NodeProgress { name: node.hostname.clone(), done: u64::from(done), total: 1, away, words: words.to_owned() }
    });
    KeyChange {
        key: "root".into(),
        what: "new root CA".into(),
        at_ms: retiring.map(|root| root.since_ms).min().unwrap_or(0),
        by: String::new(),
        index: 0,
        parts: owing_first(parts.collect()),
    }
}

fn owing_first(mut parts: Vec<NodeProgress>) -> Vec<NodeProgress> {
    parts.sort_by(|a, b| (a.is_done(), &a.name).cmp(&(b.is_done(), &b.name)));
    parts
}

/// `shred of db_password v2 v3`, `new unlock key`.
fn reason(order: &DekOrder) -> String {
    match order.reason() {
        DekReason::Autolock => "autolock turned on".to_owned(),
        DekReason::UnlockKey => "new unlock key".to_owned(),
        DekReason::Shred => format!("shred {}{}", order.secret_name, versions(&order.versions)),
        DekReason::Demand | DekReason::Unspecified => "new disk keys".to_owned(),
    }
}

fn versions(numbers: &[u32]) -> String {
    match numbers {
        [] => String::new(),
        few if few.len() <= 3 => {
            let words: Vec<String> = few.iter().map(|number| format!(" v{number}")).collect();
            words.concat()
        }
        many => format!(" {}", format::count(many.len(), "version")),
    }
}

fn order(view: &ClusterView, order: &DekOrder) -> KeyChange {
    // Only the latest change of the unlock key requires a certain key now.
    let wraps = of_unlock_key(view) == Some(order.number);
    let done = order.done.iter().map(|done| {
        let took = done.at_ms.saturating_sub(order.at_ms).max(0);
        let after = if took < EXACT_MS { time::precise(took.unsigned_abs()) } else { time::span(took) };
        NodeProgress {
            name: view.hostname(&done.node_id).to_owned(),
            done: 1,
            total: 1,
            away: false,
            words: format!("done after {after}"),
        }
    });
    let owing = order.owing.iter().map(|id| owing(view, order.number, id, wraps));
    KeyChange {
        key: format!("order/{}", order.number),
        what: reason(order),
        at_ms: order.at_ms,
        by: order.by.clone(),
        index: order.index,
        parts: owing_first(done.chain(owing).collect()),
    }
}

/// The progress of a manager that has not destroyed its earlier DEK yet.
fn owing(view: &ClusterView, number: u64, node_id: &str, wraps: bool) -> NodeProgress {
    let extra = if wraps { WRAPPED } else { 0 };
    let mut part = NodeProgress {
        name: view.hostname(node_id).to_owned(),
        done: 0,
        total: u64::try_from(keys::STEPS.len()).unwrap_or(1) + extra,
        away: view.lost_managers.contains_key(node_id) || view.nodes.get(node_id).is_some_and(members::is_down),
        words: "not started".to_owned(),
    };
    if part.away {
        part.words = "DOWN ! continues when it is back".into();
        return part;
    }
    let Some(found) = keys::of_manager(view, node_id) else { return part };
    if wraps && found.unlock_epoch() < keys::unlock_epoch(view) {
        part.words = format!("still uses unlock key {}", found.unlock_epoch());
    } else {
        part.done = extra;
    }
    if let Some(pending) = found.pending().filter(|pending| pending.pending_dek_order >= number) {
        let step = keys::step_number(&pending.step);
        part.done += step.saturating_sub(1);
        part.words =
            format!("disk key {}, step {step} of {}: {}", pending.pending_dek_epoch, keys::STEPS.len(), pending.step);
    } else if found.live().is_some_and(|live| live.dek_order >= number) {
        part.done = part.total - 1;
        part.words = "finishing".into();
    }
    if let Some(trouble) = found.trouble() {
        part.words = format!("{trouble} !");
    }
    part
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_short() {
        let mut order = DekOrder {
            reason: DekReason::Shred.into(),
            secret_name: "db".into(),
            versions: vec![2, 3],
            ..Default::default()
        };
        assert_eq!(reason(&order), "shred db v2 v3");
        order.versions = (1..=9).collect();
        assert_eq!(reason(&order), "shred db 9 versions");
        order.versions.clear();
        assert_eq!(reason(&order), "shred db");
    }

    #[test]
    fn unfinished_nodes_come_first() {
        let part = |name: &str, done| NodeProgress {
            name: name.into(),
            done,
            total: 1,
            away: name == "c",
            words: String::new(),
        };
        let found = KeyChange {
            key: "root".into(),
            what: String::new(),
            at_ms: 0,
            by: String::new(),
            index: 0,
            parts: owing_first(vec![part("a", 1), part("c", 0), part("b", 0)]),
        };
        assert_eq!(found.owing(), (vec!["b", "c"], vec!["c"]));
        assert_eq!((found.share(), found.is_done()), ((1, 3), false));
    }
}
