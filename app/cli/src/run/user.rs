//! Resolves the user and groups that `wardroom run` starts its program as. Only root can choose another user.

use std::ffi::OsString;

use uzers::Group;
use wardroom_agent::executor::user::{look_up, parse_id};
use wardroom_report::Report;

/// The user that runs the program and owns its secret files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    /// The supplementary groups to set when we, as root, switch to this user to start the program. `None` means that
    /// there is no switch: the program keeps the user and groups of this process.
    pub switch_groups: Option<Vec<u32>>,
    /// The values of `HOME`, `USER` and `LOGNAME` for the program. Empty if it runs as the current user.
    pub variables: Vec<(&'static str, OsString)>,
}

/// Resolves `user`, `uid`, `user:group` or `uid:gid` on this machine. Without `text`, returns the current user.
pub fn resolve(text: Option<&str>) -> Result<User, Report> {
    let current = current_user();
    let Some(text) = text else { return Ok(current) };
    // `--user "$NAME"` is empty if the variable is unset. Refuse it, or the program could end up running as root.
    if text.is_empty() || text.starts_with(':') {
        return Err(Report::usage("the user name is empty").hint("specify a name, or a numeric uid:gid"));
    }
    let account = look_up(text, &[]).map_err(|error| Report::usage(error.problem()).hint(error.hint()))?;
    let is_root = current.uid == 0;
    if !is_root && (account.uid, account.gid) != (current.uid, current.gid) {
        return Err(Report::usage(format!("only root can run a program as {text}")).hint("remove --user, or use sudo"));
    }

    let mut variables = Vec::new();
    if account.uid != current.uid {
        // As in a container, a user without an entry in /etc/passwd has `/` as its home directory.
        variables.push(("HOME", account.home.unwrap_or_else(|| "/".into())));
        let name = account.name.clone().unwrap_or_else(|| account.uid.to_string().into());
        variables.extend([("USER", name.clone()), ("LOGNAME", name)]);
    }

    let groups = match &account.name {
        Some(name) => uzers::get_user_groups(name, account.gid).unwrap_or_default(),
        None => Vec::new(),
    };
    // Only root switches to the user and its groups. Anyone else already is that user, as checked above.
    let switch_groups = is_root.then(|| groups.iter().map(Group::gid).collect());
    Ok(User { uid: account.uid, gid: account.gid, switch_groups, variables })
}

/// Returns the owner of a container's secret files: the user in `text` if it is numeric, and otherwise the current
/// user. Names cannot be resolved here, because they refer to the users of the image.
pub fn resolve_for_container(text: Option<&str>) -> User {
    let Some(text) = text else { return current_user() };
    let (user, group) = text.split_once(':').unwrap_or((text, text));
    match (parse_id(user), parse_id(group)) {
        (Some(uid), Some(gid)) => User { uid, gid, ..User::default() },
        _ => current_user(),
    }
}

fn current_user() -> User {
    User { uid: uzers::get_effective_uid(), gid: uzers::get_effective_gid(), ..User::default() }
}
