//! Decides who may use the manager's local socket: root, the user that runs the manager, and the members of one system
//! group. The kernel names the user at the other end of the socket, and the system's account files list the members.

use std::io;

use tokio::net::UnixStream;
use wardroom_api::BoxStream;
use wardroom_state::model::team::GROUP_ADMIN;

use crate::auth::caller::{Caller, Identity};

/// The user at the other end of a local connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalUser {
    pub name: String,
    /// The user who has logged in, if that was another one, as before `sudo`.
    pub login: Option<String>,
    /// Whether only the socket's group admits the user. The cluster may then give the user another role than admin.
    pub is_by_group: bool,
}

impl LocalUser {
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
        let peer = stream.peer_cred()?;
        let users = accounts("/etc/passwd");
        let user = user_in(&users, peer.uid());
        let is_own = peer.uid() == 0 || peer.uid() == rustix::process::geteuid().as_raw();
        if is_own
            || allowed_group
                .is_some_and(|allowed_group| allowed_group.admits(user, peer.gid(), &accounts("/etc/group")))
        {
            let name_of = |uid| user_in(&users, uid).map_or_else(|| format!("uid {uid}"), |(name, _)| name.to_owned());
            let login = peer.pid().and_then(login_uid).filter(|uid| *uid != peer.uid()).map(name_of);
            let user = LocalUser { name: name_of(peer.uid()), login, is_by_group: !is_own };
            return Ok(Self { stream: Box::new(stream), user });
        }
        let others = match allowed_group {
            None => " or root".to_owned(),
            Some(allowed_group) => format!(" root, or a member of group {}", allowed_group.name),
        };
        let text =
            format!("user {} may not administer this manager; use the account it runs under,{others}", peer.uid());
        Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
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
        let gid = gid_in(&accounts("/etc/group"), name)?;
        Some(Self { name: name.to_owned(), gid })
    }

    /// Whether a process belongs to the group: by its own group id, by its user's primary group, or because the group
    /// lists the user.
    fn admits(&self, user: Option<(&str, u32)>, gid: u32, groups: &str) -> bool {
        let lists = |name: &str| members_in(groups, self.gid).any(|member| member == name);
        gid == self.gid || user.is_some_and(|(name, primary)| primary == self.gid || lists(name))
    }
}

/// The user with whose login a process began. The kernel keeps it across `sudo` and `su`.
fn login_uid(pid: i32) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?;
    // The largest number stands for no login.
    text.trim().parse().ok().filter(|uid| *uid != u32::MAX)
}

/// Reads the file for every connection, so that a user who is removed from the group loses access at once.
fn accounts(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The name and primary group of the user in the text of `/etc/passwd`.
fn user_in(users: &str, uid: u32) -> Option<(&str, u32)> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let _password = fields.next()?;
        let number = fields.next()?;
        let group = fields.next()?;
        (number.parse() == Ok(uid)).then_some((name, group.parse().ok()?))
    })
}

fn gid_in(groups: &str, wanted: &str) -> Option<u32> {
    groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == wanted).then(|| fields.nth(1)?.parse().ok())?
    })
}

fn members_in(groups: &str, gid: u32) -> impl Iterator<Item = &str> {
    groups.lines().flat_map(move |line| {
        let mut fields = line.split(':').skip(2);
        let is_it = fields.next().is_some_and(|number| number.parse() == Ok(gid));
        let members = fields.next().filter(|_| is_it).unwrap_or_default();
        members.split(',').map(str::trim).filter(|member| !member.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str = "root:x:0:0::/root:/bin/sh\n\
        ada:x:1000:1000::/home/ada:/bin/sh\nbroken\nbo:x:1001:27::/:/bin/sh\n\
                         eve:x:1002:1002::/:/bin/sh\n";
    const GROUPS: &str = "root:x:0:\nwardroom:x:27:ada, kim\nbroken\nother:x:28:eve\n";

    fn allowed_group() -> SocketGroup {
        SocketGroup { name: "wardroom".into(), gid: 27 }
    }

    #[test]
    fn a_group_is_found_by_name() {
        assert_eq!(gid_in(GROUPS, "wardroom"), Some(27));
        assert_eq!(gid_in(GROUPS, "ward"), None);
        assert_eq!(gid_in("wardroom:x:many:", "wardroom"), None);
    }

    #[test]
    fn users_are_named_by_their_account() {
        assert_eq!(user_in(USERS, 1000), Some(("ada", 1000)));
        assert_eq!(user_in(USERS, 7), None);
    }

    #[test]
    fn every_kind_of_group_membership_gives_access() {
        let admits = |uid, gid| allowed_group().admits(user_in(USERS, uid), gid, GROUPS);
        assert!(admits(1000, 1000), "listed as a member");
        assert!(admits(1001, 1001), "the user's primary group");
        assert!(admits(4711, 27), "the process runs in the group");
        assert!(!admits(1002, 1002), "a member of another group");
        assert!(!admits(4711, 4711), "a user without an account");
    }

    #[tokio::test]
    async fn the_user_that_runs_the_manager_needs_no_group() {
        for allowed_group in [None, Some(allowed_group())] {
            let (near, _far) = UnixStream::pair().expect("a pair of sockets");
            assert!(LocalConnection::unix(near, allowed_group.as_ref()).is_ok());
        }
    }
}
