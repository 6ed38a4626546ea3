//! `wardroom swarm info`: shows the role and state of this machine in its cluster.

use std::fmt::Write as _;

use serde_json::{Value, json};
use wardroom_api::Labeled;
use wardroom_api::v1::{self, LocalState, Role};
use wardroom_report::{Report, sanitize};

use super::unlock;
use crate::nouns::swarm;
use crate::session::Session;
use crate::time;

/// Whether this machine's manager is locked, with the details to show for each case. We have to request these
/// separately, because the daemon's `InfoResponse` doesn't include them.
enum Lock {
    Unknown,
    Locked(v1::LockStatus),
    Unlocked(Box<v1::Cluster>),
}

pub async fn run(session: &mut Session) -> Result<(), Report> {
    let info = session.call_daemon(v1::InfoRequest {}).await?;
    let lock = read_lock(&info, session).await;
    if session.output.is_json() {
        return session.output.json(&document(&info, &lock));
    }
    let page = render_page(&info, &lock, time::now_ms());
    session.output.text(&page)
}

/// Reads the lock state. An error results in `Lock::Unknown`, so that the command can still print the daemon's info.
/// Sets `session.stale`, so that the manager answers even without a leader.
async fn read_lock(info: &v1::InfoResponse, session: &mut Session) -> Lock {
    session.stale = true;
    let lock = match (info.state(), info.role()) {
        (LocalState::Locked, _) => unlock::lock_status(session).await.map(Lock::Locked),
        (LocalState::Active, Role::Manager) => session.cluster().await.map(|cluster| Lock::Unlocked(Box::new(cluster))),
        _ => Ok(Lock::Unknown),
    };
    lock.unwrap_or(Lock::Unknown)
}

/// Builds the JSON output, with the field names that `docker info` uses under `Swarm`.
fn document(info: &v1::InfoResponse, lock: &Lock) -> Value {
    let is_control_available = info.state() == LocalState::Active && info.role() == Role::Manager;
    let mut document = json!({
        "LocalNodeState": info.state().label(),
        "Error": info.error,
        "NodeID": info.node_id,
        "NodeAddr": info.address,
        "ControlAvailable": is_control_available,
        "RemoteManagers": info.managers.iter().map(|address| json!({ "Addr": address })).collect::<Value>(),
        "Cluster": { "ID": info.cluster_id },
        "Hostname": info.hostname,
        "Role": if info.role() == Role::Unspecified { "" } else { info.role().label() },
        "ListenAddr": info.listen,
        "CertificateNotAfter": time::rfc3339(info.certificate_not_after_ms),
        "Version": info.version,
        "StateDir": info.state_dir,
        "Pid": info.pid,
    });
    match lock {
        Lock::Unknown => {}
        Lock::Locked(status) => document["Lock"] = unlock::lock_status_json(status),
        Lock::Unlocked(cluster) => {
            document["Cluster"]["Spec"] = json!({ "EncryptionConfig": { "AutoLockManagers": cluster.autolock } });
        }
    }
    document
}

fn render_page(info: &v1::InfoResponse, lock: &Lock, now_ms: i64) -> String {
    let role = if info.role() == Role::Unspecified { "" } else { info.role().label() };
    let awaited_keys =
        if let Lock::Locked(status) = lock { unlock::describe_awaited_keys(status) } else { String::new() };
    let autolock = match lock {
        Lock::Unknown => String::new(),
        Lock::Locked(_) => "on".to_owned(),
        Lock::Unlocked(cluster) => swarm::autolock_text(cluster),
    };
    let lines = [
        ("Swarm", info.state().label()),
        ("Error", info.error.as_str()),
        ("Lock", &awaited_keys),
        ("Autolock", &autolock),
        ("Hostname", &info.hostname),
        ("Node ID", &info.node_id),
        ("Role", role),
        ("Cluster ID", &info.cluster_id),
        ("Address", &info.address),
        ("Listens on", &info.listen),
        ("Managers", &info.managers.join(", ")),
        ("Certificate", &time::validity(info.certificate_not_after_ms, now_ms)),
        ("Version", &info.version),
        ("State dir", &info.state_dir),
        ("Process", &info.pid.to_string()),
    ];
    let mut page = String::new();
    for (label, text) in lines.into_iter().filter(|(_, text)| !text.is_empty()) {
        // Writing to a string cannot fail.
        let _ = writeln!(page, "{:<13}{}", format!("{label}:"), sanitize(text));
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_a_cluster_shows_only_its_own_facts() {
        let info = v1::InfoResponse {
            state: LocalState::Inactive.into(),
            hostname: "m1".into(),
            version: "0.1.0".into(),
            pid: 7,
            ..v1::InfoResponse::default()
        };
        assert_eq!(
            render_page(&info, &Lock::Unknown, 0),
            "Swarm:       inactive\nHostname:    m1\nVersion:     0.1.0\nProcess:     7\n"
        );
        assert_eq!(document(&info, &Lock::Unknown)["LocalNodeState"], "inactive");
        assert_eq!(document(&info, &Lock::Unknown)["ControlAvailable"], false);
    }

    #[test]
    fn a_locked_manager_names_the_key_that_it_needs() {
        let info = v1::InfoResponse {
            state: LocalState::Locked.into(),
            role: Role::Manager.into(),
            ..v1::InfoResponse::default()
        };
        let waits = Lock::Locked(v1::LockStatus {
            locked: true,
            managers: vec![v1::LockedManager {
                hostname: "m1".into(),
                unlock_key_epoch: 2,
                ..v1::LockedManager::default()
            }],
            ..v1::LockStatus::default()
        });
        assert_eq!(
            render_page(&info, &waits, 0),
            "Swarm:       locked\nLock:        m1 waits for the unlock key of epoch 2\nAutolock:    on\n\
             Role:        manager\nProcess:     0\n"
        );
        assert_eq!(document(&info, &waits)["Lock"]["managers"][0]["unlock_key_epoch"], 2);
        assert_eq!(document(&info, &waits)["ControlAvailable"], false);
    }

    #[test]
    fn an_unlocked_manager_shows_whether_autolock_is_on() {
        let info = v1::InfoResponse {
            state: LocalState::Active.into(),
            role: Role::Manager.into(),
            ..v1::InfoResponse::default()
        };
        let open = |autolock| {
            Lock::Unlocked(Box::new(v1::Cluster {
                autolock,
                keys: Some(v1::ClusterKeys { unlock_key_epoch: 3, ..v1::ClusterKeys::default() }),
                ..v1::Cluster::default()
            }))
        };
        assert!(render_page(&info, &open(true), 0).contains("Autolock:    on, unlock key epoch 3\n"));
        assert!(render_page(&info, &open(false), 0).contains("Autolock:    off\n"));
        let spec = &document(&info, &open(true))["Cluster"]["Spec"];
        assert_eq!(spec["EncryptionConfig"]["AutoLockManagers"], true);
    }
}
