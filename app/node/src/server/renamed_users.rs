//! Prevents a Unix account with a limited role from becoming an admin by being renamed. Without this check, the new
//! name would have no role, and members of the socket's group who have no role are admins.
//!
//! The cluster knows Unix accounts by name, because their ids differ between machines. So each manager records in a
//! file the user id of each account that has a role. It refuses a user who has one of these ids, but a name that is not
//! in the file.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use wardroom_ca::durable_file;
use wardroom_manager::{LocalUser, Replica};

/// The name of the file in the manager's directory that stores the [`UidsByName`] as a JSON object.
const FILE: &str = "unix-users.json";

/// The user id of each account that has a role. The id is `None` if the account was never seen on this machine.
type UidsByName = BTreeMap<String, Option<u32>>;

/// Reads the recorded user ids of the Unix accounts that have a role. They reveal if such an account is renamed.
fn read_uids(manager_dir: &Path) -> io::Result<UidsByName> {
    match std::fs::read(manager_dir.join(FILE)) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(UidsByName::new()),
        Err(error) => Err(error),
    }
}

/// Fails if the Unix account seems to have been renamed: its current name has no role, but its `uid` used to belong to
/// a name that has one.
pub fn check_not_renamed(manager_dir: &Path, user: &LocalUser, uid: u32) -> io::Result<()> {
    let path = manager_dir.join(FILE);
    let uids = read_uids(manager_dir).map_err(|error| {
        io::Error::other(format!("cannot read {}: {error}; as root, remove it and restart the daemon", path.display()))
    })?;
    let Some(former) = former_name(&uids, &user.name, uid) else { return Ok(()) };
    let name = &user.name;
    Err(io::Error::other(format!(
        "Unix user {name} has the id that {former} had, and no role of its own; an admin can assign one with `wardroom \
         operator add {name} --role viewer --unix-user {name}`"
    )))
}

/// Returns the earlier name of the Unix account with this `uid`, if it seems to have been renamed. Returns `None` if
/// `uids` lists its current `name`, or does not list its `uid`.
fn former_name<'a>(uids: &'a UidsByName, name: &str, uid: u32) -> Option<&'a str> {
    if uids.contains_key(name) {
        return None;
    }
    let (former, _) = uids.iter().find(|(_, recorded_uid)| **recorded_uid == Some(uid))?;
    Some(former)
}

/// Records the user ids of the accounts that have a role: when the manager starts, and whenever these accounts change.
pub async fn keep_uids_recorded(replica: Replica, manager_dir: PathBuf) {
    let mut state_changes = replica.subscribe_index();
    let mut recorded_names: Vec<String> = Vec::new();
    loop {
        let changed_names = replica.read(|state| {
            let accounts = &state.teams().unix_users;
            (!accounts.keys().eq(&recorded_names)).then(|| accounts.keys().cloned().collect())
        });
        if let Some(names) = changed_names {
            recorded_names = names;
            let manager_dir = manager_dir.clone();
            let names = recorded_names.clone();
            // Looking up a user can block, because the name service may be on another machine.
            let task = tokio::task::spawn_blocking(move || record_uids(&manager_dir, names, LocalUser::find_uid));
            if let Ok(Err(error)) = task.await {
                tracing::warn!(%error, "could not record the ids of Unix users; a renamed account may become an admin");
            }
        }
        if state_changes.changed().await.is_err() {
            return;
        }
    }
}

/// Records the user id of each Unix account in `names`, so that a later rename can be detected. A name that no longer
/// exists on this machine keeps its last id, and one that never existed is recorded without an id.
fn record_uids(manager_dir: &Path, names: Vec<String>, look_up_uid: impl Fn(&str) -> Option<u32>) -> io::Result<()> {
    let old_uids = read_uids(manager_dir)?;
    let mut uids = old_uids.clone();
    for name in names {
        let current_uid = look_up_uid(&name);
        let recorded_uid = uids.entry(name).or_default();
        if current_uid.is_some() {
            *recorded_uid = current_uid;
        }
    }
    if uids == old_uids {
        return Ok(());
    }
    durable_file::replace(&manager_dir.join(FILE), &serde_json::to_vec(&uids)?, 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_account_is_refused_until_its_new_name_has_a_role() -> io::Result<()> {
        let store = tempfile::tempdir()?;
        let passes = |name: &str, uid| {
            check_not_renamed(
                store.path(),
                &LocalUser { name: name.into(), login: None, is_admitted_by_group: true },
                uid,
            )
            .is_ok()
        };
        assert!(passes("clara", 1001), "no account has a role yet");
        record_uids(store.path(), vec!["cleo".into()], |_| Some(1001))?;
        let after_rename = |name: &str| (name == "clara").then_some(1001);
        record_uids(store.path(), vec!["cleo".into()], after_rename)?;
        assert_eq!([passes("cleo", 1001), passes("clara", 1001), passes("zed", 1002)], [true, false, true]);
        record_uids(store.path(), vec!["clara".into(), "cleo".into()], after_rename)?;
        assert!(passes("clara", 1001));
        Ok(())
    }
}
