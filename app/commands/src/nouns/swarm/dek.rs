//! `wardroom swarm dek`: rotates the DEKs of all managers, or lists them with the log and snapshots that each one
//! encrypts. The facts come from the managers themselves. For managers that do not answer, they come from the cluster's
//! last record.

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind, Role};
use wardroom_report::Report;
use wardroom_spec::enum_names;
use wardroom_view::format::size;

use crate::follow;
use crate::nouns::swarm;
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::verdict::keys::{KeyTarget, incomplete_error};
use crate::{object, time};

#[derive(Debug, Args)]
pub struct SwarmDek {
    /// Replace every manager's disk encryption key (DEK) and destroy the old one
    #[arg(long)]
    pub rotate: bool,
    /// Return without waiting for the managers to rotate their keys
    #[arg(short, long, requires = "rotate")]
    pub detach: bool,
}

pub async fn run(dek: &SwarmDek, session: &mut Session) -> Result<(), Report> {
    if dek.rotate {
        return rotate(dek, session).await;
    }
    super::check_plan_has_rotate(false, session)?;
    show(session).await
}

async fn show(session: &mut Session) -> Result<(), Report> {
    let status = session.status().await?;
    session.stale |= status.leader.is_empty();
    let deks = Deks { status: &status, cluster: &session.cluster().await?, view: &session.view(&[Kind::Node]).await? };
    if session.output.is_json() {
        return session.output.json(&deks.json());
    }
    session.output.table(&deks.table(time::now_ms()))?;
    for pending in deks.pending() {
        session.output.note(&pending);
    }
    Ok(())
}

async fn rotate(dek: &SwarmDek, session: &mut Session) -> Result<(), Report> {
    let mut request = v1::RotateDekRequest::default();
    let plan = Plan::for_cluster("New disk keys on every manager", "rotate its disk keys")
        .caution("existing copies of the disks can still be read with the old keys");
    if !session.approve_request(Ask::OnTerminal, &mut request, plan).await? {
        return Ok(());
    }
    let response = session.call(request).await?;
    let mut document = json!({ "order": response.order, "index": response.index });
    session.output.accepted(response.index, Change::DiskKeys { order: response.order });
    if !session.waits(dek.detach) {
        let given = format!("DEK rotation {} has started and continues in the background.", response.order);
        return session.output.line_or_json(&given, &document);
    }
    let target = KeyTarget { index: response.index, order: response.order, ..KeyTarget::default() };
    let parts = follow::keys::wait(target, false, session).await;
    if session.output.is_json() {
        document["complete"] = parts.is_complete().into();
        document["managers"] = parts.json();
        session.output.json(&document)?;
    } else if parts.is_complete() {
        let managers = enum_names::count(parts.0.len(), "manager");
        session.output.line(&format!("Successfully rotated the DEK of {managers}."))?;
    }
    if parts.is_complete() {
        return Ok(());
    }
    Err(incomplete_error(&format!("DEK rotation {} is not finished", response.order), &parts))
}

const HEADINGS: &[&str] =
    &["MANAGER", "DEK", "CHECK", "AGE", "RECORDS", "LOG", "SNAPSHOTS", "ORDER", "UNLOCK KEY", "STATE"];

/// The answers of the managers, and the cluster's record.
pub struct Deks<'a> {
    pub status: &'a v1::StatusResponse,
    pub cluster: &'a v1::Cluster,
    pub view: &'a ClusterView,
}

/// Where the facts about a manager come from.
enum Source<'a> {
    Manager(&'a v1::KeyStatus),
    Cluster(&'a v1::ManagerKeys),
    Nobody,
}

impl Deks<'_> {
    /// One line for each manager, and one for each further DEK that is still or will soon be in use.
    pub fn table(&self, now_ms: i64) -> Table {
        let mut table = Table::new(HEADINGS);
        for node in self.managers() {
            match self.source(node) {
                Source::Manager(keys) => self.rows(node, keys, now_ms, &mut table),
                Source::Cluster(keys) => table.row([
                    node.hostname.as_str(),
                    &keys.dek_epoch.to_string(),
                    &keys.dek_check,
                    &age(keys.dek_created_at_ms, now_ms),
                    "",
                    "",
                    "",
                    &self.order(keys.order),
                    &self.unlock_key(keys.locks, keys.unlock_key_epoch),
                    &self.lost(node),
                ]),
                Source::Nobody => table.row([&node.hostname, "", "", "", "", "", "", "", "", &self.lost(node)]),
            }
        }
        table
    }

    fn rows(&self, node: &v1::Node, keys: &v1::KeyStatus, now_ms: i64, table: &mut Table) {
        let in_force = use_of(keys, keys.dek_epoch);
        table.row([
            node.hostname.as_str(),
            &keys.dek_epoch.to_string(),
            &keys.dek_check,
            &age(keys.dek_created_at_ms, now_ms),
            &keys.dek_records.to_string(),
            &log(&in_force),
            &snapshots(&in_force),
            &self.order(keys.dek_order),
            &self.unlock_key(keys.autolock, keys.kek_epoch),
            &self.state(keys),
        ]);
        for (used, word) in others(keys) {
            let epoch = used.epoch.to_string();
            let records = used.records.to_string();
            table.row(["", &epoch, "", "", &records, &log(&used), &snapshots(&used), "", "", word]);
        }
    }

    /// Describes the unfinished DEK rotations, each in a sentence.
    pub fn pending(&self) -> Vec<String> {
        let keys = self.cluster.keys.as_ref();
        let orders = keys.map_or(&[][..], |keys| &keys.orders);
        orders.iter().filter_map(|order| swarm::pending(order, self.view)).collect()
    }

    pub fn json(&self) -> Value {
        let keys = self.cluster.keys.clone().unwrap_or_default();
        json!({
            "index": self.status.index,
            "autolock": self.cluster.autolock,
            "unlock_key": {
                "epoch": keys.unlock_key_epoch,
                "check": keys.unlock_key_check,
                "since": time::rfc3339(keys.unlock_key_since_ms),
                "by": keys.unlock_key_by,
                "earlier_epochs": keys.earlier_epochs,
            },
            "managers": self.managers().iter().map(|node| self.manager_json(node)).collect::<Value>(),
            "orders": keys.orders.iter().map(|order| self.order_json(order)).collect::<Value>(),
        })
    }

    fn manager_json(&self, node: &v1::Node) -> Value {
        match self.source(node) {
            Source::Manager(keys) => object!(keys =>
                node_id: node.id, hostname: node.hostname, owes: self.owes(node), state: self.state(keys),
                unlock_key_epoch: keys.kek_epoch,
                locks: keys.autolock,
                dek_epoch, dek_check,
                dek_created: time::rfc3339(keys.dek_created_at_ms),
                dek_due: time::rfc3339(keys.dek_due_ms),
                dek_records,
                order: keys.dek_order,
                pending_dek_epoch,
                uses: keys.uses.iter().map(use_json).collect::<Value>(),
            ),
            Source::Cluster(keys) => object!(keys =>
                node_id: node.id, hostname: node.hostname, owes: self.owes(node), state: self.lost(node),
                unlock_key_epoch, locks, dek_epoch, dek_check,
                dek_created: time::rfc3339(keys.dek_created_at_ms),
                order,
                as_of: time::rfc3339(keys.at_ms),
            ),
            Source::Nobody => object!(node =>
                node_id: node.id, hostname, owes: self.owes(node), state: self.lost(node),
            ),
        }
    }

    /// The numbers of the DEK rotations that this manager has not finished.
    fn owes(&self, node: &v1::Node) -> Vec<u64> {
        let keys = self.cluster.keys.as_ref();
        let orders = keys.map_or(&[][..], |keys| &keys.orders);
        let pending = orders.iter().filter(|order| order.owing.contains(&node.id));
        pending.map(|order| order.number).collect()
    }

    fn order_json(&self, order: &v1::DekOrder) -> Value {
        let done = |done: &v1::DekOrderDone| {
            let hostname = self.view.hostname(&done.node_id);
            json!({ "node_id": done.node_id, "hostname": hostname, "at": time::rfc3339(done.at_ms) })
        };
        json!({
            "number": order.number,
            "reason": enum_names::dek_reason(order),
            "at": time::rfc3339(order.at_ms),
            "by": order.by,
            "index": order.index,
            "done": order.done.iter().map(done).collect::<Value>(),
            "owing": order.owing.iter().map(|id| self.view.hostname(id)).collect::<Value>(),
        })
    }

    fn managers(&self) -> Vec<&v1::Node> {
        let mut managers: Vec<&v1::Node> =
            self.view.nodes.values().filter(|node| node.role() == Role::Manager).collect();
        managers.sort_by(|a, b| natural_order(&a.hostname, &b.hostname));
        managers
    }

    fn source(&self, node: &v1::Node) -> Source<'_> {
        let answers = self.status.managers.iter().find(|manager| manager.node_id == node.id);
        if let Some(keys) = answers.and_then(|manager| manager.keys.as_ref()) {
            return Source::Manager(keys);
        }
        let known = self.cluster.keys.as_ref().map_or(&[][..], |keys| &keys.managers);
        known.iter().find(|keys| keys.node_id == node.id).map_or(Source::Nobody, Source::Cluster)
    }

    fn newest_order(&self) -> u64 {
        let keys = self.cluster.keys.as_ref();
        keys.and_then(|keys| keys.orders.last()).map_or(0, |order| order.number)
    }

    /// The last DEK rotation that the manager has finished: `3`, or `2 of 3` if there is a newer one.
    fn order(&self, fulfilled: u64) -> String {
        match (fulfilled, self.newest_order()) {
            (0, 0) => "-".to_owned(),
            (fulfilled, newest) if fulfilled < newest => format!("{fulfilled} of {newest}"),
            (fulfilled, _) => fulfilled.to_string(),
        }
    }

    fn unlock_key(&self, locks: bool, epoch: u32) -> String {
        let in_force = self.cluster.keys.as_ref().map_or(0, |keys| keys.unlock_key_epoch);
        match (locks, epoch < in_force) {
            (false, _) => "none".to_owned(),
            (true, true) => format!("epoch {epoch} (old)"),
            (true, false) => format!("epoch {epoch}"),
        }
    }

    fn state(&self, keys: &v1::KeyStatus) -> String {
        if !keys.trouble.is_empty() {
            return format!("stuck: {}", keys.trouble);
        }
        if !keys.step.is_empty() {
            return format!("rotating: {}", keys.step);
        }
        if keys.dek_order < self.newest_order() { "pending" } else { "ok" }.to_owned()
    }

    fn lost(&self, node: &v1::Node) -> String {
        let lost = self.status.lost.iter().find(|lost| lost.node_id == node.id);
        lost.map_or("unreachable".to_owned(), |lost| format!("unreachable: {}", lost.reason))
    }
}

fn age(created_at_ms: i64, now_ms: i64) -> String {
    match created_at_ms {
        0 => String::new(),
        at_ms => time::duration(now_ms.saturating_sub(at_ms)).to_lowercase(),
    }
}

fn use_of(keys: &v1::KeyStatus, epoch: u32) -> v1::DekUse {
    let found = keys.uses.iter().find(|used| used.epoch == epoch);
    found.copied().unwrap_or_default()
}

/// The epochs other than the current one, newest first, and whether each is new or old.
fn others(keys: &v1::KeyStatus) -> Vec<(v1::DekUse, &'static str)> {
    let mut others: Vec<v1::DekUse> = keys.uses.iter().copied().filter(|used| used.epoch != keys.dek_epoch).collect();
    let pending = keys.pending_dek_epoch;
    if pending != 0 && pending != keys.dek_epoch && !others.iter().any(|used| used.epoch == pending) {
        others.push(v1::DekUse { epoch: pending, ..v1::DekUse::default() });
    }
    others.sort_by_key(|used| std::cmp::Reverse(used.epoch));
    let word = |used: &v1::DekUse| if used.epoch == pending { "new" } else { "old" };
    others.into_iter().map(|used| (used, word(&used))).collect()
}

fn log(used: &v1::DekUse) -> String {
    let segments = enum_names::count(used.segments as usize, "segment");
    format!("{segments}, {}", size(used.log_bytes))
}

fn snapshots(used: &v1::DekUse) -> String {
    match used.snapshots {
        0 => "-".to_owned(),
        number => format!("{number}, {}", size(used.snapshot_bytes)),
    }
}

fn use_json(used: &v1::DekUse) -> Value {
    object!(used =>
        epoch, segments, log_bytes, records, snapshots, snapshot_bytes,
    )
}

#[cfg(test)]
#[path = "dek_tests.rs"]
mod tests;
