//! `wardroom swarm dek`: lists or rotates the managers' DEKs. A DEK (data encryption key) is the key with which a
//! manager encrypts its Raft log and snapshots on disk.
//!
//! Each manager reports its own keys. For an unreachable manager, the list shows the keys that the cluster last
//! recorded.

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind, Role};
use wardroom_report::Report;
use wardroom_spec::enum_names;
use wardroom_view::format::size;

use crate::follow::{self, Verbosity};
use crate::nouns::swarm;
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::output::{KeyTarget, Table, natural_order};
use crate::session::Session;
use crate::{object, time};

#[derive(Debug, Args)]
pub struct SwarmDek {
    /// Replace every manager's disk key (DEK) and destroy the old one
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
    super::check_plan_has_rotate(dek.rotate, session)?;
    show(session).await
}

async fn show(session: &mut Session) -> Result<(), Report> {
    let status = session.status().await?;
    // Without a leader, only reads that accept outdated data succeed.
    session.stale |= status.leader.is_empty();
    let deks = Deks { status: &status, cluster: &session.cluster().await?, view: &session.view(&[Kind::Node]).await? };
    if session.output.is_json() {
        return session.output.json(&deks.json());
    }
    session.output.table(&deks.table(time::now_ms()))?;
    for note in deks.unfinished_rotation_notes() {
        session.output.note(&note);
    }
    Ok(())
}

/// `swarm dek --rotate`: tells every manager to switch to a new disk encryption key. Unless detached, waits for them,
/// and fails if any doesn't finish.
async fn rotate(dek: &SwarmDek, session: &mut Session) -> Result<(), Report> {
    let mut request = v1::RotateDekRequest::default();
    let plan = Plan::for_cluster("New disk keys on every manager", "rotate its disk keys")
        .caution("existing copies of the disks can still be read with the old keys");
    if !session.approve_request(Ask::OnTerminal, &mut request, plan).await? {
        return Ok(());
    }

    let response = session.call(request).await?;
    let mut document = json!({ "order": response.order, "index": response.index });
    let change = Change::DiskKeys { order: response.order };
    session.output.accepted(response.index, change.clone());
    if !session.waits(dek.detach) {
        let message = format!("DEK rotation {} has started and continues in the background.", response.order);
        return session.output.line_or_json(&message, &document);
    }

    let target = KeyTarget { dek_order: response.order, ..KeyTarget::default() };
    let (verdict, progress) = follow::keys::wait(&change, target, response.index, Verbosity::Normal, session).await?;
    let result = verdict.into_result();
    if session.output.is_json() {
        document["complete"] = result.is_ok().into();
        document["managers"] = progress.json();
        session.output.json(&document)?;
    } else if result.is_ok() {
        let managers = enum_names::count(progress.0.len(), "manager");
        session.output.line(&format!("Successfully rotated the DEK of {managers}."))?;
    }
    result
}

const HEADINGS: &[&str] =
    &["MANAGER", "DEK", "CHECK", "AGE", "RECORDS", "LOG", "SNAPSHOTS", "ORDER", "UNLOCK KEY", "STATE"];

/// The data that `swarm dek` prints: the managers' own status reports, and the cluster's record of their keys.
pub struct Deks<'a> {
    pub status: &'a v1::StatusResponse,
    pub cluster: &'a v1::Cluster,
    pub view: &'a ClusterView,
}

/// Where the information about a manager's keys comes from.
enum KeyReport<'a> {
    /// The manager is reachable, and has just reported its keys.
    Live(&'a v1::KeyStatus),
    /// The manager is unreachable, so we use the keys that the cluster last recorded for it.
    LastRecorded(&'a v1::ManagerKeys),
    /// The manager is unreachable, and the cluster has no record of its keys.
    Unknown,
}

impl Deks<'_> {
    /// Builds the table of `swarm dek`. Each manager has a row for its current disk key (DEK), plus one for each old or
    /// upcoming key.
    pub fn table(&self, now_ms: i64) -> Table {
        let mut table = Table::new(HEADINGS);
        for node in self.managers() {
            match self.key_report(node) {
                KeyReport::Live(keys) => self.add_manager_rows(node, keys, now_ms, &mut table),
                // The manager didn't answer. Its last report has no record, log and snapshot counts.
                KeyReport::LastRecorded(keys) => table.row([
                    node.hostname.as_str(),
                    &keys.dek_epoch.to_string(),
                    &keys.dek_check,
                    &age_text(keys.dek_created_at_ms, now_ms),
                    "",
                    "",
                    "",
                    &self.order_text(keys.order),
                    &self.unlock_key_text(keys.locks, keys.unlock_key_epoch),
                    &self.unreachable_text(node),
                ]),
                KeyReport::Unknown => {
                    table.row([&node.hostname, "", "", "", "", "", "", "", "", &self.unreachable_text(node)]);
                }
            }
        }
        table
    }

    /// Adds the rows for a reachable manager: one for its current disk key, and one for each old or upcoming key.
    fn add_manager_rows(&self, node: &v1::Node, keys: &v1::KeyStatus, now_ms: i64, table: &mut Table) {
        let current_usage = dek_usage(keys, keys.dek_epoch);
        table.row([
            node.hostname.as_str(),
            &keys.dek_epoch.to_string(),
            &keys.dek_check,
            &age_text(keys.dek_created_at_ms, now_ms),
            &keys.dek_records.to_string(),
            &log_text(&current_usage),
            &snapshots_text(&current_usage),
            &self.order_text(keys.dek_order),
            &self.unlock_key_text(keys.autolock, keys.kek_epoch),
            &self.state_text(keys),
        ]);
        for usage in other_deks(keys) {
            let epoch = usage.epoch.to_string();
            let records = usage.records.to_string();
            let state = if usage.epoch == keys.pending_dek_epoch { "new" } else { "old" };
            table.row(["", &epoch, "", "", &records, &log_text(&usage), &snapshots_text(&usage), "", "", state]);
        }
    }

    /// Returns one sentence for each disk key (DEK) rotation that some manager hasn't finished.
    pub fn unfinished_rotation_notes(&self) -> Vec<String> {
        self.dek_orders().iter().filter_map(|order| swarm::describe_unfinished_rotation(order, self.view)).collect()
    }

    /// Returns the DEK rotations that the cluster has recorded, oldest first.
    fn dek_orders(&self) -> &[v1::DekOrder] {
        match &self.cluster.keys {
            Some(keys) => &keys.orders,
            None => &[],
        }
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
        match self.key_report(node) {
            KeyReport::Live(keys) => object!(keys =>
                node_id: node.id, hostname: node.hostname, owes: self.unfinished_rotations(node),
                state: self.state_text(keys),
                unlock_key_epoch: keys.kek_epoch,
                locks: keys.autolock,
                dek_epoch, dek_check,
                dek_created: time::rfc3339(keys.dek_created_at_ms),
                dek_due: time::rfc3339(keys.dek_due_ms),
                dek_records,
                order: keys.dek_order,
                pending_dek_epoch,
                uses: keys.uses.iter().map(usage_json).collect::<Value>(),
            ),
            KeyReport::LastRecorded(keys) => object!(keys =>
                node_id: node.id, hostname: node.hostname, owes: self.unfinished_rotations(node),
                state: self.unreachable_text(node),
                unlock_key_epoch, locks, dek_epoch, dek_check,
                dek_created: time::rfc3339(keys.dek_created_at_ms),
                order,
                as_of: time::rfc3339(keys.at_ms),
            ),
            KeyReport::Unknown => object!(node =>
                node_id: node.id, hostname, owes: self.unfinished_rotations(node),
                state: self.unreachable_text(node),
            ),
        }
    }

    /// The sequence numbers of the disk key (DEK) rotations that the manager on `node` has not finished.
    fn unfinished_rotations(&self, node: &v1::Node) -> Vec<u64> {
        let unfinished = self.dek_orders().iter().filter(|order| order.owing.contains(&node.id));
        unfinished.map(|order| order.number).collect()
    }

    fn completion_json(&self, done: &v1::DekOrderDone) -> Value {
        let hostname = self.view.hostname(&done.node_id);
        json!({ "node_id": done.node_id, "hostname": hostname, "at": time::rfc3339(done.at_ms) })
    }

    fn order_json(&self, order: &v1::DekOrder) -> Value {
        json!({
            "number": order.number,
            "reason": enum_names::describe_dek_reason(order),
            "at": time::rfc3339(order.at_ms),
            "by": order.by,
            "index": order.index,
            "done": order.done.iter().map(|done| self.completion_json(done)).collect::<Value>(),
            "owing": order.owing.iter().map(|id| self.view.hostname(id)).collect::<Value>(),
        })
    }

    fn managers(&self) -> Vec<&v1::Node> {
        let mut managers: Vec<&v1::Node> =
            self.view.nodes.values().filter(|node| node.role() == Role::Manager).collect();
        managers.sort_by(|a, b| natural_order(&a.hostname, &b.hostname));
        managers
    }

    /// Returns the best available information about the keys of the manager on `node`.
    fn key_report(&self, node: &v1::Node) -> KeyReport<'_> {
        if let Some(manager) = self.status.managers.iter().find(|manager| manager.node_id == node.id)
            && let Some(keys) = &manager.keys
        {
            return KeyReport::Live(keys);
        }
        if let Some(cluster_keys) = &self.cluster.keys
            && let Some(keys) = cluster_keys.managers.iter().find(|keys| keys.node_id == node.id)
        {
            return KeyReport::LastRecorded(keys);
        }
        KeyReport::Unknown
    }

    /// Returns the number of the newest DEK rotation, or 0 if there has been none.
    fn newest_order(&self) -> u64 {
        self.dek_orders().last().map_or(0, |order| order.number)
    }

    /// Formats the ORDER column, given the number of the last disk key rotation that a manager has finished. For
    /// example, `3` if the manager is up to date, or `2 of 3` if it is behind.
    fn order_text(&self, finished: u64) -> String {
        let newest = self.newest_order();
        if finished < newest {
            format!("{finished} of {newest}")
        } else if finished == 0 {
            "-".to_owned()
        } else {
            finished.to_string()
        }
    }

    /// Describes the unlock key that a manager needs. `locks` is false if the manager starts without a key.
    fn unlock_key_text(&self, locks: bool, epoch: u32) -> String {
        let current_epoch = self.cluster.keys.as_ref().map_or(0, |keys| keys.unlock_key_epoch);
        if !locks {
            "none".to_owned()
        } else if epoch < current_epoch {
            format!("epoch {epoch} (old)")
        } else {
            format!("epoch {epoch}")
        }
    }

    /// Says how far a manager is with replacing its keys. `pending` means that it has yet to start the newest rotation.
    fn state_text(&self, keys: &v1::KeyStatus) -> String {
        if !keys.trouble.is_empty() {
            return format!("stuck: {}", keys.trouble);
        }
        if !keys.step.is_empty() {
            return format!("rotating: {}", keys.step);
        }
        if keys.dek_order < self.newest_order() { "pending" } else { "ok" }.to_owned()
    }

    fn unreachable_text(&self, node: &v1::Node) -> String {
        match self.status.lost.iter().find(|manager| manager.node_id == node.id) {
            Some(manager) => format!("unreachable: {}", manager.reason),
            None => "unreachable".to_owned(),
        }
    }
}

fn age_text(created_at_ms: i64, now_ms: i64) -> String {
    match created_at_ms {
        0 => String::new(),
        at_ms => time::duration(now_ms.saturating_sub(at_ms)).to_lowercase(),
    }
}

/// Returns how much of a manager's log and snapshots is encrypted with the disk key (DEK) that has this epoch number.
fn dek_usage(keys: &v1::KeyStatus, epoch: u32) -> v1::DekUse {
    keys.uses.iter().find(|usage| usage.epoch == epoch).copied().unwrap_or_default()
}

/// For each of a manager's disk keys (DEKs) except the current one, returns how much data it encrypts. The newest key
/// comes first. A new key that isn't in use yet is included, with no data.
fn other_deks(keys: &v1::KeyStatus) -> Vec<v1::DekUse> {
    let mut others: Vec<v1::DekUse> = keys.uses.iter().copied().filter(|usage| usage.epoch != keys.dek_epoch).collect();
    let pending = keys.pending_dek_epoch;
    let has_new_dek = pending != 0 && pending != keys.dek_epoch;
    if has_new_dek && !others.iter().any(|usage| usage.epoch == pending) {
        others.push(v1::DekUse { epoch: pending, ..v1::DekUse::default() });
    }
    others.sort_by_key(|usage| std::cmp::Reverse(usage.epoch));
    others
}

fn log_text(usage: &v1::DekUse) -> String {
    let segments = enum_names::count(usage.segments as usize, "segment");
    format!("{segments}, {}", size(usage.log_bytes))
}

fn snapshots_text(usage: &v1::DekUse) -> String {
    match usage.snapshots {
        0 => "-".to_owned(),
        number => format!("{number}, {}", size(usage.snapshot_bytes)),
    }
}

fn usage_json(usage: &v1::DekUse) -> Value {
    object!(usage =>
        epoch, segments, log_bytes, records, snapshots, snapshot_bytes,
    )
}

#[cfg(test)]
#[path = "dek_tests.rs"]
mod tests;
