//! Converts the cluster, nodes and operators for clients, and the epochs of their keys, but never a token or a key.

use wardroom_api::{RunnerHostname, v1};
use wardroom_keys::hex;
use wardroom_state::State;
use wardroom_state::model::access::{Access, AccessHistory};
use wardroom_state::model::audit::AUDIT_KEPT;
use wardroom_state::model::cluster::{Cluster, JoinToken, RetiringRoot};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::keys::{DekOrder, DekOrderReason, ManagerKeys};
use wardroom_state::model::node::{Certificate, Node, Role};
use wardroom_state::model::operator::Operator;
use wardroom_state::model::unconfirmed_copy::{SecretValues, SuspectMachine};

use super::enums::SameNames;
use super::networks::network;

pub(super) fn cluster(state: &State) -> Option<v1::Object> {
    let cluster: &Cluster = state.cluster()?;
    let shown = copied!(cluster => v1::Cluster [
        name created_at_ms root_fingerprint root_not_after_ms autolock heartbeat_ms version_index root_certificate
        certificate_lifetime_ms task_history snapshot_every refuse_env
    ] {
        id: cluster.id.to_string(),
        audit_length: state.audit_length(),
        audit_head: hex(&state.audit_head()),
        master_key_check: hex(&cluster.master_key_check),
        retiring: cluster.retiring.iter().map(|root| retiring(state, root)).collect(),
        join_tokens: [Role::Worker, Role::Manager].map(|role| token_facts(role, cluster.token(role))).into(),
        keys: Some(keys(state)),
        format: state.format().into(),
        networks: state.networks().values().map(network).collect(),
        outside_held_since_ms: state.outside_held_since_ms().unwrap_or(0),
        operators_on_managers: state.operators_on_managers(),
        refuses_runners: state.refuses_runners(),
        audit_kept: u32::try_from(AUDIT_KEPT).unwrap_or(u32::MAX),
        earlier_changes_base: hex(&state.earlier_changes().base),
        earlier_changes_head: hex(&state.earlier_changes().head),
        held_secrets: held_secrets(state),
        refusals: state.refusals(),
        removed_credentials: super::credentials::removed(state),
        refuses_group_admins: state.teams().refuses_group_admins,
        suspect_machines: state.suspect_machines().iter().map(|(id, machine)| suspect_machine(id, machine)).collect(),
    });
    Some(shown.into())
}

fn suspect_machine(id: &NodeId, machine: &SuspectMachine) -> v1::SuspectMachine {
    let values =
        |it: &SecretValues| v1::SecretValues { secret_id: it.secret.to_string(), version: it.version.unwrap_or(0) };
    copied!(machine => v1::SuspectMachine [hostname since_ms] {
        node_id: id.to_string(),
        place: machine.place(),
        written_off: machine.written_off.iter().map(values).collect(),
    })
}

fn held_secrets(state: &State) -> Vec<String> {
    if state.outside_held_since_ms().is_none() {
        return Vec::new();
    }
    let is_held = |schedule| state.held_since_ms(schedule).is_some();
    let held = state.scheduled_secrets().filter(|secret| secret.schedule.as_deref().is_some_and(is_held));
    held.map(|secret| secret.name.to_string()).collect()
}

fn retiring(state: &State, root: &RetiringRoot) -> v1::RetiringRoot {
    // Use the time in the state, so that every manager gets the same number.
    let remaining = state.holders_of_certificates_from(&root.key_id, state.at_ms()).len();
    v1::RetiringRoot {
        fingerprint: root.fingerprint.clone(),
        since_ms: root.since_ms,
        remaining: u32::try_from(remaining).unwrap_or(u32::MAX),
    }
}

/// When a token was created, and its remaining uses and time.
pub(crate) fn token_facts(of: Role, token: &JoinToken) -> v1::JoinTokenInfo {
    copied!(token => v1::JoinTokenInfo [created_at_ms expires_at_ms max_uses uses] {
        role: of.wire().into(),
    })
}

pub(crate) fn node(state: &State, node: &Node) -> v1::Object {
    let operator = state.operator_of_runner(&node.id).map(|(operator, _)| &operator.name);
    let hostname = match operator {
        Some(operator) => RunnerHostname { operator, machine: &node.hostname }.to_string(),
        None => node.hostname.clone(),
    };
    copied!(node => v1::Node [
        message state_since_ms address raft_id labels created_at_ms version_index runs_tasks version
    ] {
        id: node.id.to_string(),
        hostname: hostname,
        runner: state.is_runner(&node.id),
        role: node.role.wire().into(),
        availability: node.availability.wire().into(),
        state: node.state.wire().into(),
        certificate_fingerprint: node.certificate.fingerprint.clone(),
        certificate_not_before_ms: node.certificate.not_before_ms,
        certificate_not_after_ms: node.certificate.not_after_ms,
        desired_role: node.desired_role.wire().into(),
        certificate_issuer: issuer(state, &node.certificate),
        facts: state.node_facts(&node.id).clone(),
    })
    .into()
}

pub(crate) fn operator(state: &State, operator: &Operator) -> v1::Object {
    let runner = state.runner(&operator.id);
    copied!(operator => v1::Operator [name created_at_ms created_by version_index] {
        id: operator.id.to_string(),
        role: operator.role.wire().into(),
        certificate_fingerprint: operator.certificate.fingerprint.clone(),
        certificate_issuer: issuer(state, &operator.certificate),
        certificate_not_before_ms: operator.certificate.not_before_ms,
        certificate_not_after_ms: operator.certificate.not_after_ms,
        team: state.teams().members.get(&operator.id).cloned().unwrap_or_default(),
        unix_user: state.teams().unix_user_of(&operator.id).unwrap_or_default().to_owned(),
        secrets: runner.map(|runner| runner.secrets.clone()).unwrap_or_default(),
        ends_at_ms: runner.map(|runner| runner.ends_at_ms).filter(|at_ms| *at_ms != i64::MAX).unwrap_or(0),
        identity: runner.and_then(|runner| runner.identity.clone()).map(|identity| v1::JobIdentity {
            issuer: identity.issuer,
            audience: identity.audience,
            claims: identity.claims,
        }),
    })
    .into()
}

pub(super) fn teams(state: &State) -> Option<v1::Object> {
    let team = |(name, patterns): (&String, &Vec<String>)| v1::Team { name: name.clone(), patterns: patterns.clone() };
    let teams = state.teams().patterns.iter().map(team).collect();
    (state.format() >= 6).then(|| v1::Teams { teams, history: access_history(state) }.into())
}

pub(crate) fn access_history(state: &State) -> Option<v1::AccessHistory> {
    let AccessHistory { open, ended, complete_since_ms } = state.access_history();
    let mut history = v1::AccessHistory { complete_since_ms: *complete_since_ms, ..Default::default() };
    for period in ended.values().chain(open.values().flatten()) {
        let from_ms = period.from_ms;
        let until_ms = period.until_ms.unwrap_or(0);
        match &period.access {
            Access::Operator(rights) => history.operators.push(copied!(rights => v1::AccessPeriod [name secrets] {
                role: rights.role.wire().into(),
                team: rights.team.clone().map(|(name, patterns)| v1::Team { name, patterns }),
                expires_ms: rights.expires_ms.unwrap_or(0),
                from_ms,
                until_ms,
            })),
            Access::Share(share) => {
                history.shares.push(copied!(share => v1::SharePeriod [team service secret] { from_ms, until_ms, }));
            }
        }
    }
    (state.format() >= 7).then_some(history)
}

/// The fingerprint of the root that issued a certificate. If that root is no longer known, the id of its key.
fn issuer(state: &State, certificate: &Certificate) -> String {
    let issued_by = |key_id: &str| key_id == certificate.issuer;
    let known = state.cluster().and_then(|cluster| {
        let retiring = || cluster.retiring.iter().find(|root| issued_by(&root.key_id));
        if issued_by(&cluster.root_key_id) {
            Some(&cluster.root_fingerprint)
        } else {
            retiring().map(|root| &root.fingerprint)
        }
    });
    known.unwrap_or(&certificate.issuer).clone()
}

pub(super) fn keys(state: &State) -> v1::ClusterKeys {
    let keys = state.keys();
    let record = keys.unlock_key.as_ref();
    v1::ClusterKeys {
        unlock_key_epoch: keys.unlock_epoch(),
        unlock_key_check: record.map(|record| hex(&record.check)).unwrap_or_default(),
        unlock_key_since_ms: record.map_or(0, |record| record.since_ms),
        unlock_key_kept_at_ms: record.map_or(0, |record| record.kept_at_ms),
        unlock_key_by: record.map(|record| record.by.clone()).unwrap_or_default(),
        earlier_epochs: keys.earlier.keys().copied().collect(),
        managers: keys.managers.iter().map(|(node, keys)| manager(node, keys)).collect(),
        orders: keys.orders.iter().map(|given| order(state, given)).collect(),
    }
}

fn manager(node: &NodeId, keys: &ManagerKeys) -> v1::ManagerKeys {
    copied!(keys => v1::ManagerKeys [locks dek_epoch dek_created_at_ms order at_ms] {
        node_id: node.to_string(),
        unlock_key_epoch: keys.kek_epoch,
        dek_check: hex(&keys.dek_check),
    })
}

fn order(state: &State, order: &DekOrder) -> v1::DekOrder {
    let mut wire = v1::DekOrder {
        number: order.number,
        at_ms: order.at_ms,
        index: order.index,
        by: order.by.clone(),
        done: order.done.iter().map(|(node, at_ms)| done(node, *at_ms)).collect(),
        owing: state.owing(order.number).iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    let reason = match &order.reason {
        DekOrderReason::Autolock => v1::DekReason::Autolock,
        DekOrderReason::UnlockKey => v1::DekReason::UnlockKey,
        DekOrderReason::Shred { secret, name, versions } => {
            wire.secret_id = secret.to_string();
            wire.secret_name.clone_from(name);
            wire.versions.clone_from(versions);
            v1::DekReason::Shred
        }
        DekOrderReason::Demand => v1::DekReason::Demand,
    };
    wire.set_reason(reason);
    wire
}

fn done(node: &NodeId, at_ms: i64) -> v1::DekOrderDone {
    v1::DekOrderDone { node_id: node.to_string(), at_ms }
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::{Command, NewUnlockKey};
    use wardroom_state::model::ids::SecretId;

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    #[test]
    fn a_client_sees_which_managers_still_need_a_new_dek_but_no_key() {
        let mut cluster = TestCluster::with_managers(2);
        let before = keys(&cluster.state);
        assert_eq!((before.unlock_key_epoch, before.unlock_key_check.as_str()), (1, ""));
        for (epoch, byte) in [(2, 0xaa), (3, 0xbb)] {
            cluster.apply(Command::SetLock {
                autolock: true,
                unlock_key: Some(NewUnlockKey { epoch, check: [byte; 4], encrypted: vec![byte; 40].into() }),
                expected: None,
            });
            cluster.apply(Command::KeepUnlockKey { epoch });
        }
        cluster.secret("db");
        cluster.apply(Command::ShredSecret { secret: SecretId::new("db"), version: Some(1), expected: None });
        let keys_after = |order| ManagerKeys {
            kek_epoch: 2,
            locks: true,
            dek_epoch: 4,
            dek_check: [0xcc; 4],
            dek_created_at_ms: 5,
            order,
            at_ms: 0,
        };
        cluster.apply(Command::RecordKeys { node: node_id("m1"), keys: keys_after(2) });
        let seen = keys(&cluster.state);
        assert_eq!((seen.unlock_key_epoch, seen.unlock_key_check.as_str()), (3, "bbbbbbbb"));
        assert_eq!((seen.unlock_key_by.as_str(), seen.unlock_key_since_ms), ("test", 1_000));
        assert_eq!(seen.earlier_epochs, [2]);
        let manager = &seen.managers[0];
        let order = &seen.orders[2];
        assert_eq!((manager.node_id.as_str(), manager.dek_check.as_str()), ("m1", "cccccccc"));
        assert_eq!((manager.unlock_key_epoch, manager.order), (2, 2));
        assert_eq!((order.number, order.reason()), (3, v1::DekReason::Shred));
        assert_eq!((order.secret_name.as_str(), order.versions.as_slice()), ("db", &[1][..]));
        assert_eq!((order.owing.len(), order.done.len()), (2, 0));
        assert_eq!(seen.orders[0].reason(), v1::DekReason::Autolock);
        assert_eq!((seen.orders[1].owing.as_slice(), seen.orders[1].done.len()), (&["m2".to_owned()][..], 1));
        let text = format!("{seen:?}");
        assert!(!text.contains("170, 170") && !text.contains("187, 187"), "{text}");
    }
}
