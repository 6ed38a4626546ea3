//! Keeps a Unix account with a role from becoming an admin by the socket's group when it is renamed.
//!
//! The cluster knows such accounts by name, because their ids differ between machines. So each manager notes in a file
//! which id each name has here, and refuses that id under a name that has no role.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use wardroom_ca::durable_file;
use wardroom_manager::{LocalUser, Replica};

/// In the manager's folder. A JSON object with the ids by name; `null` for an account that was never seen here.
const FILE: &str = "unix-users.json";

type Ids = BTreeMap<String, Option<u32>>;

fn read(store: &Path) -> io::Result<Ids> {
    match std::fs::read(store.join(FILE)) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Ids::new()),
        Err(error) => Err(error),
    }
}

/// Fails if the user has the id of an account with a role, and another name.
pub fn check(store: &Path, user: &LocalUser, uid: u32) -> io::Result<()> {
    let path = store.join(FILE);
    let ids = read(store).map_err(|error| {
        io::Error::other(format!("cannot read {}: {error}; as root, remove it and restart the daemon", path.display()))
    })?;
    let Some(former) = former_name(&ids, &user.name, uid) else { return Ok(()) };
    let name = &user.name;
    Err(io::Error::other(format!(
        "Unix user {name} has the id that {former} had, and no role of its own; an admin can assign one with `wardroom \
         operator add {name} --role viewer --unix-user {name}`"
    )))
}

fn former_name<'a>(ids: &'a Ids, name: &str, uid: u32) -> Option<&'a str> {
    let found = ids.iter().find(|(_, id)| **id == Some(uid)).filter(|_| !ids.contains_key(name));
    found.map(|(former, _)| former.as_str())
}

/// Writes the file at the manager's start, and whenever the cluster names other accounts.
pub async fn record(replica: Replica, store: PathBuf) {
    let mut indices = replica.indices();
    let mut recorded: Vec<String> = Vec::new();
    loop {
        let names = replica.read(|state| {
            let names = state.teams().unix_users.keys();
            names.clone().ne(&recorded).then(|| names.cloned().collect())
        });
        if let Some(names) = names {
            recorded = names;
            let (store, names) = (store.clone(), recorded.clone());
            // The name service may be on another machine.
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write(&store, names, LocalUser::id_of)).await {
                tracing::warn!(%error, "could not record the ids of Unix users; a renamed account may become an admin");
            }
        }
        if indices.changed().await.is_err() {
            return;
        }
    }
}

/// A name that no longer exists keeps its last id.
fn write(store: &Path, names: Vec<String>, id_of: impl Fn(&str) -> Option<u32>) -> io::Result<()> {
    let before = read(store)?;
    let mut ids = before.clone();
    for name in names {
        let id = id_of(&name).or(before.get(&name).copied().flatten());
        ids.insert(name, id);
    }
    if ids == before { Ok(()) } else { durable_file::replace(&store.join(FILE), &serde_json::to_vec(&ids)?, 0o600) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_account_is_refused_until_its_new_name_has_a_role() -> io::Result<()> {
        let store = tempfile::tempdir()?;
        let passes = |name: &str, uid| {
            check(store.path(), &LocalUser { name: name.into(), login: None, is_by_group: true }, uid).is_ok()
        };
        assert!(passes("clara", 1001), "no account has a role yet");
        write(store.path(), vec!["cleo".into()], |_| Some(1001))?;
        let after_rename = |name: &str| (name == "clara").then_some(1001);
        write(store.path(), vec!["cleo".into()], after_rename)?;
        assert_eq!([passes("cleo", 1001), passes("clara", 1001), passes("zed", 1002)], [true, false, true]);
        write(store.path(), vec!["clara".into(), "cleo".into()], after_rename)?;
        assert!(passes("clara", 1001));
        Ok(())
    }
}
