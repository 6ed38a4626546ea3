//! Copies a role's settings to an account, because PostgreSQL applies only those of the account that logs in. Messages
//! name settings without their values, which can be keys.

use std::collections::{BTreeMap, BTreeSet};

use super::connection::{Connection, identifier, literal};
use crate::database::one_line;
use crate::{SourceError, sanitize};

/// Settings whose items the server quotes one by one. `pg_dump` has the same list.
const LISTS: [&str; 4] = ["local_preload_libraries", "search_path", "session_preload_libraries", "temp_tablespaces"];
/// How the names of superusers' settings begin that change neither a program's rights nor its results.
const HARMLESS: [&str; 13] = [
    "auto_explain.",
    "backtrace_",
    "commit_delay",
    "compute_query_id",
    "deadlock_timeout",
    "jit_",
    "lc_messages",
    "log_",
    "pg_stat_statements.",
    "pgaudit.",
    "track_",
    "update_process_title",
    "wal_compression",
];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Setting {
    /// `None` for all databases.
    database: Option<String>,
    name: String,
}

struct Change {
    setting: Setting,
    /// The role's value as SQL, or `None` if only the account has the setting.
    value: Option<String>,
    is_allowed: bool,
}

/// The settings in which an account differs from its role.
pub(super) struct Differences<'a> {
    user: &'a str,
    role: &'a str,
    account: &'a str,
    changes: Vec<Change>,
    /// Whether the server has `GRANT SET ON PARAMETER`.
    can_grant: bool,
}

impl<'a> Differences<'a> {
    pub(super) async fn of(
        connection: &Connection,
        user: &'a str,
        role: &'a str,
        account: &'a str,
    ) -> Result<Self, SourceError> {
        let mut wanted = settings(connection, role).await?;
        wanted.entry(Setting { database: None, name: "role".to_owned() }).or_insert_with(|| literal(role));
        let found = settings(connection, account).await?;
        let can_grant = connection.is_true("current_setting('server_version_num')::int >= 150000").await?;
        let mut changes = Vec::new();
        for setting in wanted.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
            let value = wanted.get(setting);
            if value != found.get(setting) {
                let is_allowed = may_set(connection, &setting.name, can_grant).await?;
                changes.push(Change { setting: setting.clone(), value: value.cloned(), is_allowed });
            }
        }
        Ok(Self { user, role, account, changes, can_grant })
    }

    /// Refuses an account that would lack a setting on which rights or results may depend.
    pub(super) fn check(&self) -> Result<(), SourceError> {
        let needed = self.names(|change| !change.is_allowed && change.value.is_some() && !is_harmless(change));
        if needed.is_empty() {
            return Ok(());
        }
        Err(one_line(&self.cannot_copy(&needed)).into())
    }

    pub(super) fn warnings(&self, is_in_use: bool) -> Vec<String> {
        let Self { role, account, .. } = self;
        let mut warnings = Vec::new();
        let lacking = self.names(|change| !change.is_allowed && change.value.is_some());
        if !lacking.is_empty() {
            warnings.push(self.cannot_copy(&lacking));
        }
        let late = self.names(|change| change.is_allowed && change.value.is_some()).join(", ");
        if is_in_use && !late.is_empty() {
            warnings.push(format!("{account} differs from {role} in {late}; programs get that with the next rotation"));
        }
        let removed = self.names(|change| change.is_allowed && change.value.is_none()).join(", ");
        if !removed.is_empty() {
            warnings.push(format!(
                "{account} sets {removed}, but {role} does not; a rotation removes that, unless you set it on {role}"
            ));
        }
        let kept = self.names(|change| !change.is_allowed && change.value.is_none());
        if !kept.is_empty() {
            let (names, fix) = (kept.join(", "), self.fix(&kept));
            warnings.push(format!("{account} sets {names}, but {role} does not; to let a rotation remove that, {fix}"));
        }
        warnings
    }

    /// The statements that the source's user may run to remove the differences.
    pub(super) fn statements(&self) -> Vec<String> {
        let mut statements = Vec::new();
        for Change { setting, value, .. } in self.changes.iter().filter(|change| change.is_allowed) {
            let mut target = identifier(self.account);
            if let Some(database) = &setting.database {
                target = format!("{target} IN DATABASE {}", identifier(database));
            }
            statements.push(match value {
                Some(value) => format!("ALTER ROLE {target} SET {} TO {value}", identifier(&setting.name)),
                None => format!("ALTER ROLE {target} RESET {}", identifier(&setting.name)),
            });
        }
        statements
    }

    fn names(&self, fits: impl Fn(&Change) -> bool) -> Vec<&str> {
        let changes = self.changes.iter().filter(|change| fits(change));
        changes.map(|change| change.setting.name.as_str()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn cannot_copy(&self, names: &[&str]) -> String {
        let (user, role) = (sanitize(self.user), self.role);
        format!("{user} may not copy {} from {role} to its accounts; {}", names.join(", "), self.fix(names))
    }

    fn fix(&self, names: &[&str]) -> String {
        let user = identifier(&sanitize(self.user));
        if !self.can_grant {
            return format!("upgrade to PostgreSQL 15, or as a superuser, run: ALTER ROLE {user} SUPERUSER");
        }
        let names: Vec<String> = names.iter().map(|name| identifier(name)).collect();
        format!("as a superuser, run: GRANT SET ON PARAMETER {} TO {user}", names.join(", "))
    }
}

fn is_harmless(change: &Change) -> bool {
    HARMLESS.iter().any(|start| change.setting.name.starts_with(start))
}

/// A setting that the server does not list, such as a program's own, needs the same right as a superuser's.
async fn may_set(connection: &Connection, name: &str, can_grant: bool) -> Result<bool, SourceError> {
    let name = literal(name);
    let is_privileged = if can_grant {
        format!("has_parameter_privilege({name}, 'SET')")
    } else {
        "current_setting('is_superuser')::bool".to_owned()
    };
    let is_of_users = format!("EXISTS (SELECT FROM pg_settings WHERE lower(name) = {name} AND context = 'user')");
    connection.is_true(&format!("{name} = 'role' OR {is_of_users} OR {is_privileged}")).await
}

/// The settings of a role, with their values as SQL.
async fn settings(connection: &Connection, role: &str) -> Result<BTreeMap<Setting, String>, SourceError> {
    let query = format!(
        "SELECT datname, unnest(setconfig) FROM pg_db_role_setting JOIN pg_roles ON pg_roles.oid = setrole \
         LEFT JOIN pg_database ON pg_database.oid = setdatabase WHERE rolname = '{role}'"
    );
    let mut settings = BTreeMap::new();
    for [database, entry] in connection.rows(&query).await? {
        let Some((name, value)) = entry.split_once('=') else { continue };
        let name = name.to_ascii_lowercase();
        let value = if LISTS.contains(&name.as_str()) { list(value) } else { literal(value) };
        settings.insert(Setting { database: (!database.is_empty()).then_some(database), name }, value);
    }
    Ok(settings)
}

/// Turns a stored list such as `"$user", public` into one literal for each item.
fn list(stored: &str) -> String {
    let mut items = Vec::new();
    let mut item = String::new();
    let mut is_quoted = false;
    let mut characters = stored.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => item.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => item.push(character),
            ',' => items.push(literal(&std::mem::take(&mut item))),
            _ if character.is_ascii_whitespace() => {}
            _ => item.push(character.to_ascii_lowercase()),
        }
    }
    items.push(literal(&item));
    items.join(", ")
}
