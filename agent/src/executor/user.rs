//! Resolves the user and groups that a task runs as on this host.

use std::ffi::OsString;

use rustix::process::geteuid;
use uzers::os::unix::UserExt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessUser {
    pub uid: u32,
    pub gid: u32,
    /// The additional groups. The process gets no others.
    pub groups: Vec<u32>,
    /// The name, if the host knows the user.
    pub name: Option<OsString>,
    pub home: Option<OsString>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}; {}", self.problem(), self.hint())]
pub enum UserError {
    UnknownUser { user: String },
    UnknownGroup { group: String },
    NoPrimaryGroup { user: String },
    NotRoot { user: String },
}

impl UserError {
    /// What is wrong with the user or group, without the advice on how to fix it.
    pub fn problem(&self) -> String {
        match self {
            Self::UnknownUser { user } => format!("user '{}' is unknown on this machine", user.escape_default()),
            Self::UnknownGroup { group } => format!("group '{}' is unknown on this machine", group.escape_default()),
            Self::NoPrimaryGroup { user } => {
                format!("user {user} is unknown on this machine, so its group is unknown too")
            }
            Self::NotRoot { user } => {
                format!("this worker does not run as root and cannot start a process as {}", user.escape_default())
            }
        }
    }

    /// The advice on how to fix this error, which is shown after the description of the problem.
    pub fn hint(&self) -> String {
        match self {
            Self::UnknownUser { .. } => "create it, or specify a numeric uid:gid".to_owned(),
            Self::UnknownGroup { .. } => "create it, or specify its numeric id".to_owned(),
            Self::NoPrimaryGroup { user } => format!("specify both, for example {user}:{user}"),
            Self::NotRoot { .. } => "start the worker as root, or omit the user".to_owned(),
        }
    }
}

/// Finds the user that a task runs as, and checks that this worker can switch to it. Returns `None` if the
/// task runs as the worker's own user.
pub(super) fn find(user: &str, groups: &[String]) -> Result<Option<ProcessUser>, UserError> {
    if user.is_empty() && groups.is_empty() {
        return Ok(None);
    }
    let process_user = look_up(user, groups)?;
    if !geteuid().is_root() && process_user.uid != geteuid().as_raw() {
        return Err(UserError::NotRoot { user: user.to_owned() });
    }
    Ok(Some(process_user))
}

/// Finds a user of this machine, written as `user`, `uid`, `user:group` or `uid:gid`. `groups` are the names or ids of
/// its additional groups.
pub fn look_up(user: &str, groups: &[String]) -> Result<ProcessUser, UserError> {
    let (name, group) = match user.split_once(':') {
        Some((name, group)) => (name, Some(group)),
        None => (user, None),
    };
    let account = find_account(name)?;
    let gid = match (group, &account) {
        (Some(group), _) => group_id(group)?,
        (None, Some(account)) => account.primary_group_id(),
        // A user id without an account has no group of its own.
        (None, None) => return Err(UserError::NoPrimaryGroup { user: name.to_owned() }),
    };
    let uid = match &account {
        Some(account) => account.uid(),
        None => parse_id(name).ok_or_else(|| unknown_user(name))?,
    };
    Ok(ProcessUser {
        uid,
        gid,
        groups: groups.iter().map(|group| group_id(group)).collect::<Result<_, _>>()?,
        name: account.as_ref().map(|account| account.name().to_owned()),
        home: account.as_ref().map(|account| account.home_dir().into()),
    })
}

/// Finds the account of a user name or id, or of the worker's own user if `name` is empty. An id need not have an
/// account, but a name must.
fn find_account(name: &str) -> Result<Option<uzers::User>, UserError> {
    if name.is_empty() {
        return Ok(uzers::get_user_by_uid(geteuid().as_raw()));
    }
    // As in Docker, a name that consists of digits is a user id.
    if let Some(uid) = parse_id(name) {
        return Ok(uzers::get_user_by_uid(uid));
    }
    let account = uzers::get_user_by_name(name).ok_or_else(|| unknown_user(name))?;
    Ok(Some(account))
}

fn group_id(group: &str) -> Result<u32, UserError> {
    if let Some(gid) = parse_id(group) {
        return Ok(gid);
    }
    match uzers::get_group_by_name(group) {
        Some(entry) => Ok(entry.gid()),
        None => Err(UserError::UnknownGroup { group: group.to_owned() }),
    }
}

/// Parses a user or group id. Refuses the id with all bits set, which the kernel treats as "do not change".
pub fn parse_id(text: &str) -> Option<u32> {
    match text.parse() {
        Ok(u32::MAX) | Err(_) => None,
        Ok(id) => Some(id),
    }
}

fn unknown_user(name: &str) -> UserError {
    UserError::UnknownUser { user: name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(user: &str, groups: &[&str]) -> String {
        let groups: Vec<String> = groups.iter().map(|&group| group.to_owned()).collect();
        find(user, &groups).expect_err("it is refused").to_string()
    }

    #[test]
    fn without_a_user_tasks_run_as_the_workers_own() {
        assert_eq!(find("", &[]), Ok(None));
    }

    #[test]
    fn the_error_names_an_unknown_user() {
        for user in ["no-such-user", "no-such-user:0", "4294967295:0", "-1:0", "12x"] {
            let error = refused(user, &[]);
            assert!(error.contains("is unknown"), "{error}");
        }
        assert!(refused("0:no-such-group", &[]).contains("group 'no-such-group'"));
        assert!(refused("", &["no-such-group"]).contains("group 'no-such-group'"));
        assert!(refused("3999999999", &[]).contains("3999999999:3999999999"));
    }

    #[test]
    fn names_and_numbers_are_found() {
        if !geteuid().is_root() {
            assert!(refused("0", &[]).contains("does not run as root"));
            return;
        }
        let root = find("root", &["7".to_owned()]).expect("root is known").expect("it was asked for");
        assert_eq!((root.uid, root.gid, root.groups), (0, 0, vec![7]));
        assert_eq!(root.name, Some("root".into()));
        let numbers = find("3999999999:5", &[]).expect("numbers need not be known").expect("asked for");
        assert_eq!((numbers.uid, numbers.gid, numbers.name), (3_999_999_999, 5, None));
    }
}
