//! Decides who may use the manager's local socket: root, the user that runs the manager, and the members of one system
//! group. The kernel names the user at the other end of the socket, and the machine's name service lists the members.

use std::io;

use tokio::net::UnixStream;
use tokio::net::unix::UCred;
use wardroom_api::BoxStream;
use wardroom_state::model::team::{GROUP_ADMIN, NAMELESS};

use crate::auth::caller::{Caller, Identity};

/// The user at the other end of a local connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalUser {
    pub name: String,
    /// For root, the user who has logged in, as before `sudo`. Other users' processes could name anybody.
    pub login: Option<String>,
    /// Whether only the socket's group admits the user. The cluster may then give the user another role than admin.
    pub is_by_group: bool,
}

impl LocalUser {
    /// The user of a connection of the Unix socket, if that user may use this manager. The name service is asked each
    /// time, so that a user who is removed from the group loses access at once. That can block.
    pub fn of(peer: UCred, allowed_group: Option<&SocketGroup>) -> io::Result<Self> {
        let is_own = peer.uid() == 0 || peer.uid() == rustix::process::geteuid().as_raw();
        let name = name_of(peer.uid());
        if is_own || allowed_group.is_some_and(|group| groups_of(peer).contains(&group.gid)) {
            let login = peer.pid().filter(|_| peer.uid() == 0).and_then(login_uid).filter(|uid| *uid != 0);
            return Ok(Self { name, login: login.map(name_of), is_by_group: !is_own });
        }
        let others = match allowed_group {
            None => " or root".to_owned(),
            Some(allowed_group) => format!(" root, or a member of group {}", allowed_group.name),
        };
        let text = format!("user {name} may not administer this manager; use the account it runs under,{others}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
    }

    /// The id of the user with that name on this machine. This can block.
    pub fn id_of(name: &str) -> Option<u32> {
        uzers::get_user_by_name(name).map(|user| user.uid())
    }

    pub(crate) fn caller(self) -> Caller {
        let subject = self.is_by_group.then(|| format!("{GROUP_ADMIN}{}", self.name));
        let name = match self.login {
            Some(login) => format!("{} ({login})", self.name),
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
    /// Wraps a stream that this process made, on behalf of an admin.
    pub fn trusted(stream: BoxStream, user: impl Into<String>) -> Self {
        Self { stream, user: LocalUser { name: user.into(), login: None, is_by_group: false } }
    }

    /// Wraps a connection of the Unix socket, if its user may use this manager.
    pub fn unix(stream: UnixStream, allowed_group: Option<&SocketGroup>) -> io::Result<Self> {
        let user = LocalUser::of(stream.peer_cred()?, allowed_group)?;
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
    pub fn of(name: &str) -> Option<Self> {
        Some(Self { name: name.to_owned(), gid: uzers::get_group_by_name(name)?.gid() })
    }
}

fn name_of(uid: u32) -> String {
    uzers::get_user_by_uid(uid)
        .map_or_else(|| format!("{NAMELESS}{uid}"), |user| user.name().to_string_lossy().into_owned())
}

/// The group of the process, and those of its user. For a user that the name service lacks, the process has to tell.
fn groups_of(peer: UCred) -> Vec<u32> {
    let mut groups = if let Some(user) = uzers::get_user_by_uid(peer.uid()) {
        user.groups().unwrap_or_default().iter().map(uzers::Group::gid).collect()
    } else {
        let status = peer.pid().and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/status")).ok());
        groups_in(&status.unwrap_or_default(), peer.uid())
    };
    groups.push(peer.gid());
    groups
}

/// The groups in the status of a process, unless its id has passed to a process of another user.
fn groups_in(status: &str, uid: u32) -> Vec<u32> {
    let numbers = |name: &str| -> Vec<u32> {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        line.split_whitespace().filter_map(|number| number.parse().ok()).collect()
    };
    if numbers("Uid:").first() == Some(&uid) { numbers("Groups:") } else { Vec::new() }
}

/// The user with whose login a process began. The kernel keeps it across `sudo` and `su`.
fn login_uid(pid: i32) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?;
    // The largest number stands for no login.
    text.trim().parse().ok().filter(|uid| *uid != u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed_group() -> SocketGroup {
        SocketGroup { name: "wardroom".into(), gid: 27 }
    }

    #[test]
    fn users_and_groups_have_the_names_of_the_machine() {
        assert_eq!([name_of(0), name_of(4_711_001)], ["root", "uid 4711001"]);
        assert_eq!(SocketGroup::of("root").map(|group| group.gid), Some(0));
        assert_eq!(SocketGroup::of("no such group"), None);
    }

    #[test]
    fn only_the_users_own_process_tells_its_groups() {
        let status = "Name:\tsh\nUid:\t4711\t4711\t4711\t4711\nGroups:\t27 100 \n";
        assert_eq!([groups_in(status, 4711), groups_in(status, 4712)], [vec![27, 100], vec![]]);
    }

    #[tokio::test]
    async fn the_user_that_runs_the_manager_needs_no_group() {
        for allowed_group in [None, Some(allowed_group())] {
            let (near, _far) = UnixStream::pair().expect("a pair of sockets");
            assert!(LocalConnection::unix(near, allowed_group.as_ref()).is_ok());
        }
    }
}
