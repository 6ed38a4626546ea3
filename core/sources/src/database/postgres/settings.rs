//! Copies a PostgreSQL role's settings, such as `search_path`, to an account.
//!
//! That is needed because the server applies only the settings of the account that logs in, not those of its roles.
//! Messages name settings without their values, because a value can be secret.

use std::collections::{BTreeMap, BTreeSet};

use super::connection::{Connection, identifier, literal};
use crate::database::replace_control_characters;
use crate::{SourceError, sanitize};

/// The settings whose value is a list of individually quoted items. To copy such a value, each item has to be written
/// as an SQL string of its own. `pg_dump` makes the same exception for these settings.
const LIST_SETTINGS: [&str; 4] =
    ["local_preload_libraries", "search_path", "session_preload_libraries", "temp_tablespaces"];
/// Name prefixes of settings that a program can do without, because they affect neither its privileges nor its results.
///
/// Only superusers may change these settings. If wardroom cannot copy one of them to an account, it warns about that
/// but still rotates.
const HARMLESS_PREFIXES: [&str; 13] = [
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
    /// The database in which the setting applies, or `None` if it applies in all databases.
    database: Option<String>,
    name: String,
}

/// One setting in which an account differs from its role.
struct SettingDifference {
    setting: Setting,
    /// The role's value as SQL, or `None` if only the account has the setting.
    role_value: Option<String>,
    /// Whether wardroom's own database user is allowed to change this setting.
    may_change: bool,
}

/// What a rotation does about a setting in which an account differs from its role.
#[derive(Clone, Copy, PartialEq)]
enum SettingOutcome {
    /// The role's value is copied to the account.
    Copied,
    /// The role's value is not copied to the account, because wardroom's own database user is not allowed to set it.
    NotCopied,
    /// The setting is removed from the account, because the role does not have it.
    Removed,
    /// The account keeps a setting that its role does not have, because wardroom's own database user is not allowed to
    /// remove it.
    NotRemoved,
}

impl SettingDifference {
    fn outcome(&self) -> SettingOutcome {
        match self.role_value {
            Some(_) if self.may_change => SettingOutcome::Copied,
            Some(_) => SettingOutcome::NotCopied,
            None if self.may_change => SettingOutcome::Removed,
            None => SettingOutcome::NotRemoved,
        }
    }
}

/// All settings in which an account differs from its role.
pub(super) struct SettingDifferences<'a> {
    source_user: &'a str,
    role: &'a str,
    account: &'a str,
    entries: Vec<SettingDifference>,
    /// Whether the server supports `GRANT SET ON PARAMETER`, which PostgreSQL 15 has introduced.
    supports_parameter_grants: bool,
}

impl<'a> SettingDifferences<'a> {
    /// Reads the settings of a role and of an account from the server, and compares them.
    pub(super) async fn load(
        connection: &Connection,
        source_user: &'a str,
        role: &'a str,
        account: &'a str,
    ) -> Result<Self, SourceError> {
        let mut role_settings = query_settings(connection, role).await?;
        // In addition to the role's own settings, the account needs the setting `role`. It makes each of the account's
        // sessions switch to the role at login.
        role_settings.entry(Setting { database: None, name: "role".to_owned() }).or_insert_with(|| literal(role));
        let account_settings = query_settings(connection, account).await?;
        let supports_parameter_grants =
            connection.is_true("current_setting('server_version_num')::int >= 150000").await?;

        let all_settings: BTreeSet<&Setting> = role_settings.keys().chain(account_settings.keys()).collect();
        let mut entries = Vec::new();
        for setting in all_settings {
            let role_value = role_settings.get(setting);
            if role_value != account_settings.get(setting) {
                let may_change = may_change_setting(connection, &setting.name, supports_parameter_grants).await?;
                entries.push(SettingDifference {
                    setting: setting.clone(),
                    role_value: role_value.cloned(),
                    may_change,
                });
            }
        }
        Ok(Self { source_user, role, account, entries, supports_parameter_grants })
    }

    /// Fails if one of the role's settings cannot be copied to the account, and could affect a program's privileges or
    /// results. Settings that match `HARMLESS_PREFIXES` do not count.
    pub(super) fn check_can_copy_essential_settings(&self) -> Result<(), SourceError> {
        let mut essential_names = self.setting_names(SettingOutcome::NotCopied);
        essential_names.retain(|name| !is_harmless(name));
        if essential_names.is_empty() {
            return Ok(());
        }
        Err(replace_control_characters(&self.cannot_copy_message(&essential_names)).into())
    }

    /// Describes the differences for the operator. Settings that the next rotation will copy are reported only if
    /// programs may be using the account.
    pub(super) fn warnings(&self, is_account_in_use: bool) -> Vec<String> {
        let Self { role, account, .. } = self;
        let mut warnings = Vec::new();

        let not_copied = self.setting_names(SettingOutcome::NotCopied);
        if !not_copied.is_empty() {
            warnings.push(self.cannot_copy_message(&not_copied));
        }

        let names = self.setting_names(SettingOutcome::Copied).join(", ");
        if is_account_in_use && !names.is_empty() {
            warnings
                .push(format!("{account} differs from {role} in {names}; programs get that with the next rotation"));
        }

        let names = self.setting_names(SettingOutcome::Removed).join(", ");
        if !names.is_empty() {
            warnings.push(format!(
                "{account} sets {names}, but {role} does not; a rotation removes that, unless you set it on {role}"
            ));
        }

        let not_removed = self.setting_names(SettingOutcome::NotRemoved);
        if !not_removed.is_empty() {
            let names = not_removed.join(", ");
            let fix = self.advice_to_allow_changing(&not_removed);
            warnings.push(format!("{account} sets {names}, but {role} does not; to let a rotation remove that, {fix}"));
        }
        warnings
    }

    /// Returns the SQL statements that make the account's settings equal to the role's. Settings that wardroom's own
    /// database user is not allowed to change are skipped.
    pub(super) fn statements(&self) -> Vec<String> {
        let mut statements = Vec::new();
        for SettingDifference { setting, role_value, .. } in self.entries.iter().filter(|entry| entry.may_change) {
            let mut target = identifier(self.account);
            if let Some(database) = &setting.database {
                target = format!("{target} IN DATABASE {}", identifier(database));
            }
            statements.push(match role_value {
                Some(value) => format!("ALTER ROLE {target} SET {} TO {value}", identifier(&setting.name)),
                None => format!("ALTER ROLE {target} RESET {}", identifier(&setting.name)),
            });
        }
        statements
    }

    /// Returns the names of the settings with this outcome, sorted and without duplicates.
    fn setting_names(&self, outcome: SettingOutcome) -> Vec<&str> {
        let entries = self.entries.iter().filter(|entry| entry.outcome() == outcome);
        let names: BTreeSet<&str> = entries.map(|entry| entry.setting.name.as_str()).collect();
        names.into_iter().collect()
    }

    fn cannot_copy_message(&self, setting_names: &[&str]) -> String {
        let user = sanitize(self.source_user);
        let names = setting_names.join(", ");
        format!(
            "{user} may not copy {names} from {} to its accounts; {}",
            self.role,
            self.advice_to_allow_changing(setting_names)
        )
    }

    /// Returns advice for an admin on how to allow wardroom's own database user to change these PostgreSQL settings.
    fn advice_to_allow_changing(&self, setting_names: &[&str]) -> String {
        let user = identifier(&sanitize(self.source_user));
        if !self.supports_parameter_grants {
            return format!("upgrade to PostgreSQL 15, or as a superuser, run: ALTER ROLE {user} SUPERUSER");
        }
        let names: Vec<String> = setting_names.iter().map(|name| identifier(name)).collect();
        format!("as a superuser, run: GRANT SET ON PARAMETER {} TO {user}", names.join(", "))
    }
}

fn is_harmless(setting_name: &str) -> bool {
    HARMLESS_PREFIXES.iter().any(|prefix| setting_name.starts_with(prefix))
}

/// Whether wardroom's own database user may change this setting for another account.
///
/// A custom setting that the server does not know, such as `app.tenant`, needs the same privilege as a superuser-only
/// setting.
async fn may_change_setting(
    connection: &Connection,
    name: &str,
    supports_parameter_grants: bool,
) -> Result<bool, SourceError> {
    let name = literal(name);
    let is_privileged = if supports_parameter_grants {
        format!("has_parameter_privilege({name}, 'SET')")
    } else {
        "current_setting('is_superuser')::bool".to_owned()
    };
    let anybody_may_change =
        format!("EXISTS (SELECT FROM pg_settings WHERE lower(name) = {name} AND context = 'user')");
    // `role` is not listed in `pg_settings`, so it needs a condition of its own.
    connection.is_true(&format!("{name} = 'role' OR {anybody_may_change} OR {is_privileged}")).await
}

/// Reads the settings of a role or an account, and returns their values as SQL.
async fn query_settings(connection: &Connection, role: &str) -> Result<BTreeMap<Setting, String>, SourceError> {
    let query = format!(
        "SELECT datname, unnest(setconfig) FROM pg_db_role_setting JOIN pg_roles ON pg_roles.oid = setrole \
         LEFT JOIN pg_database ON pg_database.oid = setdatabase WHERE rolname = '{role}'"
    );
    let mut settings = BTreeMap::new();
    for [database, assignment] in connection.rows(&query).await? {
        let Some((name, value)) = assignment.split_once('=') else { continue };
        let name = name.to_ascii_lowercase();
        let value = if LIST_SETTINGS.contains(&name.as_str()) { list_to_literals(value) } else { literal(value) };
        let database = (!database.is_empty()).then_some(database);
        settings.insert(Setting { database, name }, value);
    }
    Ok(settings)
}

/// Converts a list as the server stores it, such as `"$user", public`, into SQL strings: `'$user', 'public'`.
fn list_to_literals(stored_list: &str) -> String {
    let mut literals = Vec::new();
    let mut item = String::new();
    let mut is_quoted = false;
    let mut characters = stored_list.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            // Inside quotes, two quotes stand for one.
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => item.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => item.push(character),
            ',' => literals.push(literal(&std::mem::take(&mut item))),
            _ if character.is_ascii_whitespace() => {}
            // Outside of quotes, names are case-insensitive.
            _ => item.push(character.to_ascii_lowercase()),
        }
    }
    literals.push(literal(&item));
    literals.join(", ")
}
