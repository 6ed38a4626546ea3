//! Keeps the triggers, routines, views and events that programs create in MariaDB working across rotations.
//!
//! Such an object runs with the privileges of the account that has created it, which is called its definer. Privileges
//! that the definer has only through its role do not count. So wardroom also grants the role's privileges directly to
//! both accounts, as far as the source's user may do that. Without these direct privileges, views and events never
//! work. Triggers and routines work only in sessions of their definer, which means only until the next rotation.

use std::collections::BTreeSet;

use super::connection::{Connection, literal, quote_account};
use super::grants::{ALL_DATABASES, Grants, Privilege, SourceUser, format_by_object};
use crate::database::{Account, Owner, replace_control_characters};
use crate::{SourceError, SourceRequest};

/// The privileges that allow creating routines, views, events or triggers. Each of those runs as its creator (definer).
const DEFINING_PRIVILEGES: [&str; 4] = ["CREATE ROUTINE", "CREATE VIEW", "EVENT", "TRIGGER"];
/// MariaDB's error codes for a column, a table and a routine that do not exist.
///
/// A role keeps its privileges on an object that was dropped. Copying such a privilege to an account fails with one of
/// these codes, which is harmless.
const NO_SUCH_OBJECT_CODES: [u16; 3] = [1054, 1146, 1305];
/// MariaDB's error codes for revoking a privilege that the account does not have. These are harmless, and occur when an
/// earlier `REVOKE` has already removed the privilege along with a broader one.
const NOT_GRANTED_CODES: [u16; 3] = [1141, 1147, 1403];
/// The error code for switching to a role of which the user is not a member.
const NOT_A_MEMBER_CODES: [u16; 1] = [1959];
/// How many objects a message lists by name.
const OBJECTS_IN_MESSAGE_MAX: usize = 5;

/// The kinds of database objects that run as their definer, the account that has created them. They are grouped by how
/// they fail if the definer has its privileges only through a role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ObjectKind {
    /// If its creator has privileges only through a role, a trigger or routine works only in that account's own
    /// sessions.
    TriggerOrRoutine,
    /// If its creator has privileges only through a role, a view or event fails no matter who uses it.
    ViewOrEvent,
}

/// A trigger, routine, view or event that one of the role's accounts has created.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    kind: ObjectKind,
    /// How messages refer to the object, such as `trigger shop.audit`.
    display_name: String,
    /// The account that has created the object, such as `app_1@%`.
    definer: String,
}

/// A MariaDB role's privileges, and the triggers, routines, views and events that the role's accounts have created.
pub(super) struct Definers<'a> {
    role: &'a str,
    source_user: &'a SourceUser,
    role_grants: Grants,
    objects: BTreeSet<Object>,
    /// Whether `objects` is complete. It may not be if wardroom's own database user cannot see all triggers.
    sees_all_objects: bool,
}

impl<'a> Definers<'a> {
    /// Reads the role's privileges from the server, and searches for the triggers, routines, views and events that the
    /// role's accounts have created.
    pub(super) async fn load(
        request: &SourceRequest<'_>,
        connection: &mut Connection,
        source_user: &'a SourceUser,
        role: &'a str,
    ) -> Result<Self, SourceError> {
        let role_grants = Grants::load(connection, &literal(role)).await?;
        let mut objects = BTreeSet::new();
        add_routines_and_events(connection, role, &mut objects).await?;
        add_visible_triggers_and_views(connection, role, &mut objects).await?;

        let mut sees_all_objects = source_user.grants.allow(&Privilege::new("TRIGGER", ALL_DATABASES));
        if !sees_all_objects {
            // A session with the role sees every object that the role can create. It must be a separate session,
            // because `SET ROLE` replaces the role from which the source's user may have its own privileges.
            let mut role_session = Connection::log_in_as_source(request).await?;
            let has_role = role_session.run_ignoring_errors(&format!("SET ROLE '{role}'"), &NOT_A_MEMBER_CODES).await?;
            if has_role {
                add_visible_triggers_and_views(&mut role_session, role, &mut objects).await?;
                sees_all_objects = true;
            }
            role_session.close().await;
        }
        Ok(Self { role, source_user, role_grants, objects, sees_all_objects })
    }

    /// Whether the role's privileges must also be granted directly to its two accounts. That is needed if the accounts
    /// have created triggers, routines, views or events, or if the role allows them to.
    ///
    /// Direct grants are avoided otherwise, so that revoking a privilege from the role takes effect at once.
    fn accounts_need_direct_grants(&self) -> bool {
        self.role_grants.include_any(&DEFINING_PRIVILEGES) || !self.objects.is_empty()
    }

    /// Returns the privileges that wardroom would have to copy from the role to the account, but cannot, because the
    /// user with which wardroom logs in is not allowed to grant them.
    async fn ungrantable_privileges(
        &self,
        connection: &mut Connection,
        account: &Account,
    ) -> Result<Vec<Privilege>, SourceError> {
        let direct_grants = load_direct_grants(connection, account).await?;
        let mut missing_privileges = self.role_grants.missing_from(&direct_grants);
        missing_privileges.retain(|privilege| !self.source_user.may_grant(privilege));
        Ok(missing_privileges)
    }

    /// Checks whether triggers or routines of this account would break if programs switched to the other account. If
    /// so, returns the error with which such a rotation is refused.
    pub(super) async fn rotation_refusal(
        &self,
        connection: &mut Connection,
        account: &Account,
    ) -> Result<Option<SourceError>, SourceError> {
        // The account has its privileges through a role, which does not count for a definer. Nothing breaks if wardroom
        // can also grant all of those privileges to the account directly.
        let ungrantable = self.ungrantable_privileges(connection, account).await?;
        if ungrantable.is_empty() {
            return Ok(None);
        }
        let Some(objects) = self.describe_objects(account, Some(ObjectKind::TriggerOrRoutine)) else {
            return Ok(None);
        };
        let name = &account.name;
        let fix = self.advice_for_ungrantable(&ungrantable);
        Ok(Some(
            replace_control_characters(&format!("a rotation would break {objects}, whose definer is {name}; {fix}"))
                .into(),
        ))
    }

    /// Returns warnings about triggers, routines, views and events that may fail for lack of privileges, and about
    /// privileges that `accounts` have but their role does not.
    pub(super) async fn warnings(
        &self,
        connection: &mut Connection,
        accounts: &[Account; 2],
    ) -> Result<Vec<String>, SourceError> {
        let mut warnings = Vec::new();
        let mut all_ungrantable = Vec::new();
        for account in accounts {
            let direct_grants = load_direct_grants(connection, account).await?;
            let ungrantable = self.ungrantable_privileges(connection, account).await?;
            if let Some(warning) = self.failing_objects_warning(account, &direct_grants, &ungrantable) {
                warnings.push(warning);
            } else if let Some(objects) = self.describe_objects(account, None) {
                warnings.push(format!(
                    "the definer of {objects} is {}; the other account cannot dump such routines or alter such views, \
                     so create them again with DEFINER=CURRENT_ROLE",
                    account.name
                ));
            }
            if let Some(warning) = self.extra_privileges_warning(&account.name, &direct_grants) {
                warnings.push(warning);
            }
            all_ungrantable.extend(ungrantable);
        }

        all_ungrantable.sort();
        all_ungrantable.dedup();
        warnings.extend(self.future_objects_warnings(&all_ungrantable));
        Ok(warnings)
    }

    /// Warns if an account has created triggers, routines, views or events that may fail, because it has some
    /// privileges only through its role. `ungrantable` are those that wardroom's own database user may not grant it
    /// directly.
    fn failing_objects_warning(
        &self,
        account: &Account,
        direct_grants: &Grants,
        ungrantable: &[Privilege],
    ) -> Option<String> {
        // While programs still use this account, its triggers and routines work for them, and only its views and events
        // are affected. Once the account is disabled, objects of all kinds (`None`) are affected.
        let affected_kind = account.is_enabled.then_some(ObjectKind::ViewOrEvent);
        let objects = self.describe_objects(account, affected_kind)?;
        if self.role_grants.missing_from(direct_grants).is_empty() {
            return None;
        }
        let fix = if ungrantable.is_empty() {
            "the next rotation repairs that".to_owned()
        } else {
            self.advice_for_ungrantable(ungrantable)
        };
        Some(format!("{objects} may fail, because the definer {} lacks privileges; {fix}", account.name))
    }

    /// Warns if an account has direct privileges that its role does not have.
    fn extra_privileges_warning(&self, account: &str, direct_grants: &Grants) -> Option<String> {
        let extra_privileges = direct_grants.missing_from(&self.role_grants);
        if extra_privileges.is_empty() {
            return None;
        }

        let role = self.role;
        let descriptions = format_by_object(&extra_privileges);
        let may_revoke = extra_privileges.iter().all(|privilege| self.source_user.may_grant(privilege));
        let advice = if may_revoke {
            format!("a rotation revokes that, unless you grant it to {role}")
        } else {
            let quoted_account = quote_account(account);
            let statements: Vec<String> =
                descriptions.iter().map(|privileges| format!("REVOKE {privileges} FROM {quoted_account}")).collect();
            format!("to remove that, run: {}", statements.join("; "))
        };
        Some(format!("{account} has {}, but {role} does not; {advice}", descriptions.join(" and ")))
    }

    /// Warns if the role lets programs create triggers, routines, views or events, but wardroom cannot give the
    /// accounts the direct privileges that such objects need. `ungrantable` lists those privileges.
    fn future_objects_warnings(&self, ungrantable: &[Privilege]) -> Vec<String> {
        if ungrantable.is_empty() || !self.role_grants.include_any(&DEFINING_PRIVILEGES) {
            return Vec::new();
        }
        let role = self.role;
        let mut warnings = vec![format!(
            "views and events that the accounts of {role} create will fail, and their triggers and routines will \
             block rotations; {}",
            self.advice_for_ungrantable(ungrantable)
        )];
        if !self.sees_all_objects {
            warnings.push(format!(
                "wardroom cannot see the triggers that a rotation would break; as an admin, run: GRANT '{role}' \
                 TO {} WITH ADMIN OPTION",
                self.source_user.quoted_name
            ));
        }
        warnings
    }

    /// Revokes the privileges that an account has directly but its role does not have. Privileges that wardroom's own
    /// database user is not allowed to revoke are skipped.
    pub(super) async fn revoke_extra_privileges(
        &self,
        connection: &mut Connection,
        account: &str,
    ) -> Result<(), SourceError> {
        let account = quote_account(account);
        let direct_grants = Grants::load(connection, &account).await?;
        for privilege in direct_grants.missing_from(&self.role_grants) {
            if self.source_user.may_grant(&privilege) {
                let Privilege { object, name } = privilege;
                connection
                    .run_ignoring_errors(&format!("REVOKE {name} ON {object} FROM {account}"), &NOT_GRANTED_CODES)
                    .await?;
            }
        }
        Ok(())
    }

    /// Copies the role's privileges directly to an account, if triggers, routines, views or events may depend on that.
    /// Privileges that wardroom's own database user is not allowed to grant are skipped.
    pub(super) async fn grant_missing_privileges(
        &self,
        connection: &mut Connection,
        account: &str,
    ) -> Result<(), SourceError> {
        if !self.accounts_need_direct_grants() {
            return Ok(());
        }
        let account = quote_account(account);
        let direct_grants = Grants::load(connection, &account).await?;
        for privilege in self.role_grants.missing_from(&direct_grants) {
            if self.source_user.may_grant(&privilege) {
                let Privilege { object, name } = privilege;
                connection
                    .run_ignoring_errors(&format!("GRANT {name} ON {object} TO {account}"), &NO_SUCH_OBJECT_CODES)
                    .await?;
            }
        }
        Ok(())
    }

    /// Lists the objects that an account has created, for a message. `kind` selects one kind, and `None` selects all.
    /// Returns `None` if there are no such objects.
    fn describe_objects(&self, account: &Account, kind: Option<ObjectKind>) -> Option<String> {
        let definer = format!("{}@%", account.name);
        let mut names = Vec::new();
        for object in &self.objects {
            if object.definer == definer && kind.is_none_or(|kind| kind == object.kind) {
                names.push(object.display_name.as_str());
            }
        }

        match names.len() {
            0 => None,
            1..=OBJECTS_IN_MESSAGE_MAX => Some(names.join(", ")),
            count => {
                let first_names = names[..OBJECTS_IN_MESSAGE_MAX].join(", ");
                Some(format!("{first_names} and {} more", count - OBJECTS_IN_MESSAGE_MAX))
            }
        }
    }

    /// Returns advice for the operator on what to do about privileges that wardroom's own database user is not allowed
    /// to grant. The text includes the SQL statements that an admin can run.
    fn advice_for_ungrantable(&self, privileges: &[Privilege]) -> String {
        let mut statements = self.source_user.grant_sql(privileges);
        for statement in &mut statements {
            statement.push_str(" WITH GRANT OPTION");
        }
        format!("create such objects with DEFINER=CURRENT_ROLE, or as an admin, run: {}", statements.join("; "))
    }
}

/// Reads the privileges that were granted to the account itself, rather than to its role. Returns no privileges for an
/// account that wardroom has not created.
async fn load_direct_grants(connection: &mut Connection, account: &Account) -> Result<Grants, SourceError> {
    if account.owner != Owner::Wardroom {
        return Ok(Grants::default());
    }
    Grants::load(connection, &quote_account(&account.name)).await
}

/// Adds the routines and events that the role's accounts have created to `objects`.
async fn add_routines_and_events(
    connection: &mut Connection,
    role: &str,
    objects: &mut BTreeSet<Object>,
) -> Result<(), SourceError> {
    // `add_objects` completes each query with a condition on the definer.
    let routines = "SELECT LOWER(type), db, name, definer FROM mysql.proc WHERE security_type = 'DEFINER' AND";
    add_objects(connection, role, routines, ObjectKind::TriggerOrRoutine, objects).await?;
    let events = "SELECT 'event', db, name, definer FROM mysql.event WHERE";
    add_objects(connection, role, events, ObjectKind::ViewOrEvent, objects).await
}

/// Adds the triggers and views that the role's accounts have created to `objects`. The result may be incomplete,
/// because the server hides a trigger or view unless this session has privileges on its table.
async fn add_visible_triggers_and_views(
    connection: &mut Connection,
    role: &str,
    objects: &mut BTreeSet<Object>,
) -> Result<(), SourceError> {
    // `add_objects` completes each query with a condition on the definer.
    let triggers = "SELECT 'trigger', trigger_schema, trigger_name, definer FROM information_schema.triggers WHERE";
    add_objects(connection, role, triggers, ObjectKind::TriggerOrRoutine, objects).await?;
    let views = "SELECT 'view', table_schema, table_name, definer FROM information_schema.views \
                 WHERE security_type = 'DEFINER' AND";
    add_objects(connection, role, views, ObjectKind::ViewOrEvent, objects).await
}

/// Completes a query with the condition that one of the role's accounts is the definer, and adds its rows to `objects`.
/// `query_start` must select the type, the database, the name and the definer, and end with `WHERE` or `AND`.
async fn add_objects(
    connection: &mut Connection,
    role: &str,
    query_start: &str,
    kind: ObjectKind,
    objects: &mut BTreeSet<Object>,
) -> Result<(), SourceError> {
    let query = format!("{query_start} definer IN ('{role}_1@%', '{role}_2@%')");
    for [object_type, database, name, definer] in connection.rows(&query).await? {
        objects.insert(Object { kind, display_name: format!("{object_type} {database}.{name}"), definer });
    }
    Ok(())
}
