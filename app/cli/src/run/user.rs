//! Resolves the user and groups that `wardroom run` starts its program as. Only root can choose another user.

use std::ffi::OsString;

use uzers::Group;
use wardroom_agent::executor::user::{look_up, number};
use wardroom_report::Report;

/// The owner of the files and the program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    /// The additional groups if the program runs as another user; `None` for the current user.
    pub switch_groups: Option<Vec<u32>>,
    /// `HOME`, `USER` and `LOGNAME` of another user.
    pub variables: Vec<(&'static str, OsString)>,
}

/// Finds `user`, `uid`, `user:group` or `uid:gid`.
pub fn find(text: Option<&str>) -> Result<User, Report> {
    let uid = uzers::get_effective_uid();
    let gid = uzers::get_effective_gid();
    let Some(text) = text else {
        return Ok(User { uid, gid, ..User::default() });
    };
    // A variable without a value must not make the program run as root.
    if text.is_empty() || text.starts_with(':') {
        return Err(Report::usage("the user name is empty").hint("specify a name, or a numeric uid:gid"));
    }
    let found = look_up(text, &[]).map_err(|error| {
        let reason = error.to_string();
        let (what, next) = reason.rsplit_once("; ").unwrap_or((&reason, "specify a numeric uid:gid"));
        Report::usage(what).hint(next)
    })?;
    if uid != 0 && (found.uid, found.gid) != (uid, gid) {
        return Err(Report::usage(format!("only root can run a program as {text}")).hint("remove --user, or use sudo"));
    }
    let mut variables = Vec::new();
    if found.uid != uid {
        // As in a container, a user without an entry has `/` as home.
        variables.push(("HOME", found.home.unwrap_or_else(|| "/".into())));
        let name = found.name.clone().unwrap_or_else(|| found.uid.to_string().into());
        variables.extend([("USER", name.clone()), ("LOGNAME", name)]);
    }
    let groups = found.name.and_then(|name| uzers::get_user_groups(&name, found.gid)).unwrap_or_default();
    let switch_groups = (uid == 0).then(|| groups.iter().map(Group::gid).collect());
    Ok(User { uid: found.uid, gid: found.gid, switch_groups, variables })
}

/// The owner of the files for a container. Only numbers are used, because names refer to the users of the image.
pub fn of_image(text: Option<&str>) -> User {
    let numbers = text.and_then(|text| {
        let (who, group) = text.split_once(':').unwrap_or((text, text));
        Some((number(who)?, number(group)?))
    });
    let (uid, gid) = numbers.unwrap_or_else(|| (uzers::get_effective_uid(), uzers::get_effective_gid()));
    User { uid, gid, ..User::default() }
}
