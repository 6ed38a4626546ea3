//! Decides who may use the manager's local socket: root, the user that runs the manager, and the members of one system
//! group. The kernel reports the user at the other end of the socket, and the machine's name service lists the members
//! of the group.

use std::io;

use tokio::net::UnixStream;
use tokio::net::unix::UCred;
use wardroom_api::BoxStream;
use wardroom_state::model::team::{GROUP_ADMIN_PREFIX, NAMELESS_USER_PREFIX};

use crate::auth::caller::{Caller, Identity};

const ROOT_UID: u32 = 0;

/// The user at the other end of a local connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalUser {
    pub name: String,
    /// If the user is root: the user who originally logged in, for example before running `sudo`. This is not set for
    /// other users, because their processes could claim any login.
    pub login: Option<String>,
    /// Whether the user has access only as a member of the socket's group. The cluster may then give the user a role
    /// other than admin.
    pub is_admitted_by_group: bool,
}

impl LocalUser {
    /// Returns the user at the other end of a Unix socket, or an error if that user may not use this manager.
    ///
    /// The name service is asked each time, so that a user who is removed from the group loses access at once. This can
    /// block.
    pub fn authorize(peer: UCred, allowed_group: Option<&SocketGroup>) -> io::Result<Self> {
        let is_root_or_owner = peer.uid() == ROOT_UID || peer.uid() == rustix::process::geteuid().as_raw();
        let name = user_name(peer.uid());
        if is_root_or_owner || allowed_group.is_some_and(|group| group_ids(peer).contains(&group.gid)) {
            return Ok(Self { name, login: login_behind_root(peer), is_admitted_by_group: !is_root_or_owner });
        }

        let others = match allowed_group {
            None => " or root".to_owned(),
            Some(allowed_group) => format!(" root, or a member of group {}", allowed_group.name),
        };
        let text = format!("user {name} may not administer this manager; use the account it runs under,{others}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
    }

    /// Returns the id of the user with that name on this machine. This can block.
    pub fn find_uid(name: &str) -> Option<u32> {
        uzers::get_user_by_name(name).map(|user| user.uid())
    }

    pub(crate) fn into_caller(self) -> Caller {
        // For a user who has access only through the socket's group, set the id under which the cluster state may
        // assign that user a role other than admin.
        let subject = self.is_admitted_by_group.then(|| format!("{GROUP_ADMIN_PREFIX}{}", self.name));
        let name = match self.login {
            // Root's name is followed by that of the user who ran `sudo` or `su`.
            Some(original_user) => format!("{} ({original_user})", self.name),
            None => self.name,
        };
        Caller { subject, ..Caller::new(Identity::Local(name), "local") }
    }
}

/// A connection from this machine, with the user at its other end.
pub struct LocalConnection {
    pub stream: BoxStream,
    pub user: LocalUser,
}

impl LocalConnection {
    /// Wraps an in-process stream as a connection from the admin `user`. No access check is made.
    pub fn trusted(stream: BoxStream, user: impl Into<String>) -> Self {
        Self { stream, user: LocalUser { name: user.into(), login: None, is_admitted_by_group: false } }
    }

    /// Wraps a connection of the Unix socket, if its user may use this manager.
    pub fn unix(stream: UnixStream, allowed_group: Option<&SocketGroup>) -> io::Result<Self> {
        let user = LocalUser::authorize(stream.peer_cred()?, allowed_group)?;
        Ok(Self { stream: Box::new(stream), user })
    }
}

/// A group of this machine whose members may use the local socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketGroup {
    pub name: String,
    pub gid: u32,
}

impl SocketGroup {
    /// Finds the group by name, or returns `None` if this machine has no such group.
    pub fn find(name: &str) -> Option<Self> {
        let group = uzers::get_group_by_name(name)?;
        Some(Self { name: name.to_owned(), gid: group.gid() })
    }
}

/// Returns the name of a user, or a name made from `uid` if the name service does not know the user.
fn user_name(uid: u32) -> String {
    match uzers::get_user_by_uid(uid) {
        Some(user) => user.name().to_string_lossy().into_owned(),
        None => format!("{NAMELESS_USER_PREFIX}{uid}"),
    }
}

/// Returns the group ids of the user at the other end of a Unix socket, plus the group id of the connecting process. If
/// the system's user database does not know the user, the groups are read from `/proc/PID/status`.
fn group_ids(peer: UCred) -> Vec<u32> {
    let mut groups = if let Some(user) = uzers::get_user_by_uid(peer.uid()) {
        user.groups().unwrap_or_default().iter().map(uzers::Group::gid).collect()
    } else if let Some(pid) = peer.pid()
        && let Ok(status) = std::fs::read_to_string(format!("/proc/{pid}/status"))
    {
        groups_in_process_status(&status, peer.uid())
    } else {
        Vec::new()
    };
    groups.push(peer.gid());
    groups
}

/// Returns the groups listed in the text of `/proc/PID/status`. Returns none if the process does not belong to `uid`,
/// because the process id has then been reused by another user's process.
fn groups_in_process_status(status: &str, uid: u32) -> Vec<u32> {
    let is_same_user = numbers_in_field(status, "Uid:").first() == Some(&uid);
    if is_same_user { numbers_in_field(status, "Groups:") } else { Vec::new() }
}

/// Returns the numbers in the line of `status` that starts with `label`.
fn numbers_in_field(status: &str, label: &str) -> Vec<u32> {
    let values = status.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_default();
    values.split_whitespace().filter_map(|value| value.parse().ok()).collect()
}

/// If the peer runs as root, but another user originally logged in, returns the name of that user.
fn login_behind_root(peer: UCred) -> Option<String> {
    if peer.uid() != ROOT_UID {
        return None;
    }
    let uid = login_uid(peer.pid()?)?;
    (uid != ROOT_UID).then(|| user_name(uid))
}

/// Returns the user whose login session a process belongs to. The kernel preserves this across `sudo` and `su`.
fn login_uid(pid: i32) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?;
    let uid: u32 = text.trim().parse().ok()?;
    // The kernel reports the largest number for a process that belongs to no login session.
    (uid != u32::MAX).then_some(uid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed_group() -> SocketGroup {
        SocketGroup { name: "wardroom".into(), gid: 27 }
    }

    #[test]
    fn users_and_groups_have_the_names_of_the_machine() {
        assert_eq!([user_name(0), user_name(4_711_001)], ["root", "uid 4711001"]);
        assert_eq!(SocketGroup::find("root").map(|group| group.gid), Some(0));
        assert_eq!(SocketGroup::find("no such group"), None);
    }

    #[test]
    fn only_the_users_own_process_tells_its_groups() {
        let status = "Name:\tsh\nUid:\t4711\t4711\t4711\t4711\nGroups:\t27 100 \n";
        assert_eq!(
            [groups_in_process_status(status, 4711), groups_in_process_status(status, 4712)],
            [vec![27, 100], vec![]]
        );
    }

    #[tokio::test]
    async fn the_user_that_runs_the_manager_needs_no_group() {
        for allowed_group in [None, Some(allowed_group())] {
            let (near, _far) = UnixStream::pair().expect("a pair of sockets");
            assert!(LocalConnection::unix(near, allowed_group.as_ref()).is_ok());
        }
    }
}
