//! Converts the cluster object, nodes and operators to API messages. The messages include the sequence numbers of keys,
//! but never a token or a key itself.

use wardroom_api::{RunnerHostname, v1};
use wardroom_keys::hex;
use wardroom_state::model::access::{Access, AccessHistory};
use wardroom_state::model::audit::AUDIT_KEPT;
use wardroom_state::model::cluster::{Cluster, JoinToken, RetiringRoot};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::keys::{DekOrder, DekOrderReason, ManagerKeys};
use wardroom_state::model::node::{Certificate, Node, Role};
use wardroom_state::model::operator::Operator;
use wardroom_state::model::runner::JobIdentity;
use wardroom_state::model::unconfirmed_copy::SuspectMachine;
use wardroom_state::{Feature, State};

use super::enums::SameNames;
use super::networks::network_to_proto;

pub(super) fn cluster_to_proto(state: &State) -> Option<v1::Object> {
    let cluster: &Cluster = state.cluster()?;
    let proto = copy_fields!(cluster => v1::Cluster [
        name created_at_ms root_fingerprint root_not_after_ms autolock heartbeat_ms version_index root_certificate
        certificate_lifetime_ms task_history snapshot_every refuse_env
    ] {
        id: cluster.id.to_string(),
        audit_length: state.audit_length(),
        audit_head: hex(&state.audit_head()),
        master_key_check: hex(&cluster.master_key_check),
        retiring: cluster.retiring.iter().map(|root| retiring_root_to_proto(state, root)).collect(),
        join_tokens: [Role::Worker, Role::Manager].map(|role| join_token_info(role, cluster.token(role))).into(),
        keys: Some(cluster_keys_to_proto(state)),
        format: state.format().into(),
        networks: state.networks().values().map(network_to_proto).collect(),
        outside_held_since_ms: state.outside_held_since_ms().unwrap_or(0),
        operators_on_managers: state.operators_on_managers(),
        refuses_runners: state.refuses_runners(),
        audit_kept: u32::try_from(AUDIT_KEPT).unwrap_or(u32::MAX),
        earlier_changes_base: hex(&state.earlier_changes().base),
        earlier_changes_head: hex(&state.earlier_changes().head),
        held_secrets: secrets_held_after_restore(state),
        refusals: state.refused_call_count(),
        removed_credentials: super::credentials::credentials_of_removed_secrets(state),
        refuses_group_admins: state.teams().refuses_group_admins,
        suspect_machines: state.suspect_machines().iter().map(|entry| suspect_machine_to_proto(state, entry)).collect(),
    });
    Some(proto.into())
}

/// Converts the record of a machine that may still hold secret values, such as a former manager. `written_off` lists
/// the values for which an admin has accepted that risk, where version 0 stands for all versions of the secret.
fn suspect_machine_to_proto(state: &State, (id, machine): (&NodeId, &SuspectMachine)) -> v1::SuspectMachine {
    let written_off = machine
        .written_off
        .iter()
        .map(|values| v1::SecretValues { secret_id: values.secret.to_string(), version: values.version.unwrap_or(0) });
    copy_fields!(machine => v1::SuspectMachine [hostname since_ms] {
        node_id: id.to_string(),
        location: machine.location(),
        written_off: written_off.collect(),
        newer_values: state.newer_values_kept_by(machine).into_iter().collect(),
    })
}

/// The names of the secrets whose scheduled rotations are on hold because this cluster was restored from a backup. They
/// resume once an admin confirms that the original cluster is shut down.
fn secrets_held_after_restore(state: &State) -> Vec<String> {
    if state.outside_held_since_ms().is_none() {
        return Vec::new();
    }
    state
        .scheduled_secrets()
        .filter(|secret| {
            secret.schedule.as_deref().is_some_and(|schedule| state.schedule_suspended_since_ms(schedule).is_some())
        })
        .map(|secret| secret.name.to_string())
        .collect()
}

fn retiring_root_to_proto(state: &State, root: &RetiringRoot) -> v1::RetiringRoot {
    // Count the unexpired certificates by the state's own timestamp instead of the local clock, so that every manager
    // reports the same number.
    let remaining = state.holders_of_certificates_from(&root.key_id, state.at_ms()).len();
    v1::RetiringRoot {
        fingerprint: root.fingerprint.clone(),
        since_ms: root.since_ms,
        remaining: u32::try_from(remaining).unwrap_or(u32::MAX),
    }
}

/// Describes a join token without its secret: its creation time, its expiry and its uses.
pub(crate) fn join_token_info(role: Role, token: &JoinToken) -> v1::JoinTokenInfo {
    copy_fields!(token => v1::JoinTokenInfo [created_at_ms expires_at_ms max_uses uses] {
        role: role.to_proto().into(),
    })
}

pub(crate) fn node_to_proto(state: &State, node: &Node) -> v1::Object {
    let operator = state.operator_of_runner(&node.id).map(|(operator, _)| &operator.name);
    let hostname = match operator {
        Some(operator) => RunnerHostname { operator, machine: &node.hostname }.to_string(),
        None => node.hostname.clone(),
    };
    copy_fields!(node => v1::Node [
        message state_since_ms address raft_id labels created_at_ms version_index runs_tasks version
    ] {
        id: node.id.to_string(),
        hostname,
        runner: state.is_runner(&node.id),
        role: node.role.to_proto().into(),
        availability: node.availability.to_proto().into(),
        state: node.state.to_proto().into(),
        certificate_fingerprint: node.certificate.fingerprint.clone(),
        certificate_not_before_ms: node.certificate.not_before_ms,
        certificate_not_after_ms: node.certificate.not_after_ms,
        desired_role: node.desired_role.to_proto().into(),
        certificate_issuer: issuer_fingerprint(state, &node.certificate),
        attributes: state.node_info(&node.id).clone(),
    })
    .into()
}

pub(crate) fn operator_to_proto(state: &State, operator: &Operator) -> v1::Object {
    let runner = state.runner(&operator.id);
    // A token that never expires has `i64::MAX` in the state, and 0 in the API.
    let token_expires_at_ms = match runner {
        Some(runner) if runner.expires_at_ms != i64::MAX => runner.expires_at_ms,
        _ => 0,
    };
    copy_fields!(operator => v1::Operator [name created_at_ms created_by version_index] {
        id: operator.id.to_string(),
        role: operator.role.to_proto().into(),
        certificate_fingerprint: operator.certificate.fingerprint.clone(),
        certificate_issuer: issuer_fingerprint(state, &operator.certificate),
        certificate_not_before_ms: operator.certificate.not_before_ms,
        certificate_not_after_ms: operator.certificate.not_after_ms,
        team: state.teams().members.get(&operator.id).cloned().unwrap_or_default(),
        unix_user: state.teams().unix_user_of(&operator.id).unwrap_or_default().to_owned(),
        secrets: runner.map_or_default(|runner| runner.secrets.clone()),
        ends_at_ms: token_expires_at_ms,
        identity: runner.and_then(|runner| runner.identity.clone()).map(job_identity_to_proto),
    })
    .into()
}

pub(crate) fn job_identity_to_proto(identity: JobIdentity) -> v1::JobIdentity {
    v1::JobIdentity { issuer: identity.issuer, audience: identity.audience, claims: identity.claims }
}

/// Converts the teams and the access history to an API object. Returns `None` if the cluster's state format is too old
/// to have teams.
pub(super) fn teams_to_proto(state: &State) -> Option<v1::Object> {
    if !state.supports(Feature::TEAMS) {
        return None;
    }
    let teams = state
        .teams()
        .patterns
        .iter()
        .map(|(name, patterns)| v1::Team { name: name.clone(), patterns: patterns.clone() });
    Some(v1::Teams { teams: teams.collect(), history: access_history_to_proto(state) }.into())
}

/// Converts the past and current periods in which operators had access and secrets were shared. Returns `None` while
/// the state's format has no such history.
pub(crate) fn access_history_to_proto(state: &State) -> Option<v1::AccessHistory> {
    if !state.supports(Feature::ACCESS_HISTORY) {
        return None;
    }
    let AccessHistory { open, ended, complete_since_ms } = state.access_history();
    let mut history = v1::AccessHistory { complete_since_ms: *complete_since_ms, ..Default::default() };
    for period in ended.values().chain(open.values().flatten()) {
        let from_ms = period.from_ms;
        let until_ms = period.until_ms.unwrap_or(0);
        match &period.access {
            Access::Operator(rights) => {
                history.operators.push(copy_fields!(rights => v1::AccessPeriod [name secrets] {
                    role: rights.role.to_proto().into(),
                    team: rights.team.clone().map(|(name, patterns)| v1::Team { name, patterns }),
                    expires_ms: rights.expires_ms.unwrap_or(0),
                    from_ms,
                    until_ms,
                }));
            }
            Access::Share(share) => {
                history
                    .shares
                    .push(copy_fields!(share => v1::SharePeriod [team service secret] { from_ms, until_ms, }));
            }
        }
    }
    Some(history)
}

/// The fingerprint of the root that issued a certificate. If that root is no longer known, the id of its key.
fn issuer_fingerprint(state: &State, certificate: &Certificate) -> String {
    let key_id = &certificate.issuer;
    let Some(cluster) = state.cluster() else { return key_id.clone() };
    if cluster.root_key_id == *key_id {
        return cluster.root_fingerprint.clone();
    }
    match cluster.retiring.iter().find(|root| root.key_id == *key_id) {
        Some(root) => root.fingerprint.clone(),
        None => key_id.clone(),
    }
}

pub(super) fn cluster_keys_to_proto(state: &State) -> v1::ClusterKeys {
    let keys = state.keys();
    let mut proto = v1::ClusterKeys {
        unlock_key_epoch: keys.unlock_epoch(),
        earlier_epochs: keys.earlier_unlock_keys.keys().copied().collect(),
        managers: keys.managers.iter().map(|(node, keys)| manager_keys_to_proto(node, keys)).collect(),
        orders: keys.dek_orders.iter().map(|dek_order| dek_order_to_proto(state, dek_order)).collect(),
        ..Default::default()
    };
    if let Some(unlock_key) = &keys.unlock_key {
        proto.unlock_key_check = hex(&unlock_key.check);
        proto.unlock_key_since_ms = unlock_key.since_ms;
        proto.unlock_key_kept_at_ms = unlock_key.confirmed_at_ms;
        proto.unlock_key_by.clone_from(&unlock_key.by);
    }
    proto
}

fn manager_keys_to_proto(node: &NodeId, keys: &ManagerKeys) -> v1::ManagerKeys {
    copy_fields!(keys => v1::ManagerKeys [dek_epoch dek_created_at_ms at_ms] {
        locks: keys.needs_unlock_key,
        order: keys.dek_order,
        node_id: node.to_string(),
        unlock_key_epoch: keys.kek_epoch,
        dek_check: hex(&keys.dek_check),
    })
}

/// Converts an order to all managers to replace their disk key (DEK), with the managers that have done so (`done`) and
/// those that have not yet (`owing`).
fn dek_order_to_proto(state: &State, order: &DekOrder) -> v1::DekOrder {
    let mut proto = v1::DekOrder {
        number: order.number,
        at_ms: order.at_ms,
        index: order.index,
        by: order.by.clone(),
        done: order
            .done
            .iter()
            .map(|(node, at_ms)| v1::DekOrderDone { node_id: node.to_string(), at_ms: *at_ms })
            .collect(),
        owing: state.pending_managers(order.number).iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    let reason = match &order.reason {
        DekOrderReason::Autolock => v1::DekReason::Autolock,
        DekOrderReason::UnlockKey => v1::DekReason::UnlockKey,
        DekOrderReason::Shred { secret, name, versions } => {
            proto.secret_id = secret.to_string();
            proto.secret_name.clone_from(name);
            proto.versions.clone_from(versions);
            v1::DekReason::Shred
        }
        DekOrderReason::Demand => v1::DekReason::Demand,
    };
    proto.set_reason(reason);
    proto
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
        let before = cluster_keys_to_proto(&cluster.state);
        assert_eq!((before.unlock_key_epoch, before.unlock_key_check.as_str()), (1, ""));
        for (epoch, byte) in [(2, 0xaa), (3, 0xbb)] {
            cluster.apply(Command::SetLock {
                autolock: true,
                unlock_key: Some(NewUnlockKey { epoch, check: [byte; 4], encrypted: vec![byte; 40].into() }),
                expected: None,
            });
            cluster.apply(Command::ConfirmUnlockKey { epoch });
        }
        cluster.secret("db");
        cluster.apply(Command::ShredSecret { secret: SecretId::new("db"), version: Some(1), expected: None });
        let keys_after = |order| ManagerKeys {
            kek_epoch: 2,
            needs_unlock_key: true,
            dek_epoch: 4,
            dek_check: [0xcc; 4],
            dek_created_at_ms: 5,
            dek_order: order,
            at_ms: 0,
        };
        cluster.apply(Command::RecordKeys { node: node_id("m1"), keys: keys_after(2) });
        let seen = cluster_keys_to_proto(&cluster.state);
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
