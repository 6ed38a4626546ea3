//! Keeps the triggers, routines, views and events working that programs create in MariaDB.
//!
//! They run with the privileges of the account that has created them, their definer, but without its role. So where
//! wardroom may, it gives the role's privileges to the accounts directly. Without those, views and events never work,
//! and triggers and routines work only in the sessions of their definer, which means until the next rotation.

use std::collections::BTreeSet;

use super::connection::{Connection, from_any_host, literal};
use super::grants::{EVERYWHERE, Grants, Privilege, SourceUser, by_object};
use crate::database::{Account, Owner, one_line};
use crate::{SourceError, SourceRequest};

/// The privileges with which a program becomes a definer.
const DEFINING: [&str; 4] = ["CREATE ROUTINE", "CREATE VIEW", "EVENT", "TRIGGER"];
/// The codes for a column, a table and a routine that do not exist. A role keeps its privileges on them.
const OBJECT_IS_GONE: [u16; 3] = [1054, 1146, 1305];
/// The code for a privilege that is not given, because an earlier `REVOKE` has included it.
const NOT_GRANTED: [u16; 3] = [1141, 1147, 1403];
/// The codes for a role that is not granted.
const NOT_A_MEMBER: [u16; 1] = [1959];
const OBJECTS_NAMED_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Runs {
    /// Triggers and routines run with the session's privileges if the session is their definer's.
    InSessions,
    /// Views and events.
    AsDefiner,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    runs: Runs,
    /// Its kind and its name.
    title: String,
    definer: String,
}

/// A role's privileges, and the objects that its accounts have defined.
pub(super) struct Definers<'a> {
    role: &'a str,
    source_user: &'a SourceUser,
    grants: Grants,
    objects: BTreeSet<Object>,
    sees_all: bool,
}

impl<'a> Definers<'a> {
    pub(super) async fn of(
        request: &SourceRequest<'_>,
        connection: &mut Connection,
        source_user: &'a SourceUser,
        role: &'a str,
    ) -> Result<Self, SourceError> {
        let grants = Grants::of(connection, &literal(role)).await?;
        let mut objects = BTreeSet::new();
        find(connection, role, &mut objects).await?;
        let mut sees_all = source_user.grants.allow(&Privilege::new("TRIGGER", EVERYWHERE));
        if !sees_all {
            // The role sees what it can create. It would replace the source's own role, so it gets its own session.
            let mut as_role = Connection::log_in_as_source(request).await?;
            sees_all = as_role.run_unless(&format!("SET ROLE '{role}'"), &NOT_A_MEMBER).await?;
            if sees_all {
                find_visible(&mut as_role, role, &mut objects).await?;
            }
            as_role.close().await;
        }
        Ok(Self { role, source_user, grants, objects, sees_all })
    }

    /// Whether the accounts need the role's privileges directly. Others are better without: they lose a privilege at
    /// the same moment as the role.
    fn need_copies(&self) -> bool {
        self.grants.include_any(&DEFINING) || !self.objects.is_empty()
    }

    async fn direct(connection: &mut Connection, account: &Account) -> Result<Grants, SourceError> {
        if account.owner == Owner::Wardroom {
            Grants::of(connection, &from_any_host(&account.name)).await
        } else {
            Ok(Grants::default())
        }
    }

    /// The role's privileges that an account lacks, and that wardroom may not give to it.
    async fn out_of_reach(
        &self,
        connection: &mut Connection,
        account: &Account,
    ) -> Result<Vec<Privilege>, SourceError> {
        let mut lacking = self.grants.beyond(&Self::direct(connection, account).await?);
        lacking.retain(|privilege| !self.source_user.grants.allow_to_grant(privilege));
        Ok(lacking)
    }

    /// The error for a rotation away from this account, if that would break one of its objects.
    pub(super) async fn objection(
        &self,
        connection: &mut Connection,
        account: &Account,
    ) -> Result<Option<SourceError>, SourceError> {
        let lacking = self.out_of_reach(connection, account).await?;
        let Some(objects) = self.named(account, Some(Runs::InSessions)).filter(|_| !lacking.is_empty()) else {
            return Ok(None);
        };
        let (name, fix) = (&account.name, self.fix(&lacking));
        Ok(Some(one_line(&format!("a rotation would break {objects}, whose definer is {name}; {fix}")).into()))
    }

    pub(super) async fn warnings(
        &self,
        connection: &mut Connection,
        accounts: &[Account; 2],
    ) -> Result<Vec<String>, SourceError> {
        let (role, source_user) = (self.role, &self.source_user.name);
        let mut warnings = Vec::new();
        let mut out_of_reach = Vec::new();
        for account in accounts {
            let name = &account.name;
            let direct = Self::direct(connection, account).await?;
            let lacking = self.out_of_reach(connection, account).await?;
            let failing = self.named(account, account.is_enabled.then_some(Runs::AsDefiner));
            if let Some(objects) = failing.filter(|_| !self.grants.beyond(&direct).is_empty()) {
                let fix = if lacking.is_empty() { "the next rotation repairs that".into() } else { self.fix(&lacking) };
                warnings.push(format!("{objects} may fail, because the definer {name} lacks privileges; {fix}"));
            }
            let extra = direct.beyond(&self.grants);
            if !extra.is_empty() {
                let privileges = by_object(&extra);
                let next = if extra.iter().all(|privilege| self.source_user.grants.allow_to_grant(privilege)) {
                    format!("a rotation revokes that, unless you grant it to {role}")
                } else {
                    let revoke = |privileges| format!("REVOKE {privileges} FROM {}", from_any_host(name));
                    format!("to remove that, run: {}", privileges.iter().map(revoke).collect::<Vec<_>>().join("; "))
                };
                warnings.push(format!("{name} has {}, but {role} does not; {next}", privileges.join(" and ")));
            }
            out_of_reach.extend(lacking);
        }
        out_of_reach.sort();
        out_of_reach.dedup();
        if self.grants.include_any(&DEFINING) && !out_of_reach.is_empty() {
            warnings.push(format!(
                "views and events that the accounts of {role} create will fail, and their triggers and routines will \
                 block rotations; {}",
                self.fix(&out_of_reach)
            ));
            if !self.sees_all {
                warnings.push(format!(
                    "wardroom cannot see the triggers that a rotation would break; as an admin, run: GRANT '{role}' \
                     TO {source_user} WITH ADMIN OPTION"
                ));
            }
        }
        Ok(warnings)
    }

    /// Revokes an account's own privileges that the role does not have, as far as wardroom may.
    pub(super) async fn revoke_extra(&self, connection: &mut Connection, account: &str) -> Result<(), SourceError> {
        let account = from_any_host(account);
        for privilege in Grants::of(connection, &account).await?.beyond(&self.grants) {
            if self.source_user.grants.allow_to_grant(&privilege) {
                let Privilege { object, name } = privilege;
                connection.run_unless(&format!("REVOKE {name} ON {object} FROM {account}"), &NOT_GRANTED).await?;
            }
        }
        Ok(())
    }

    /// Gives an account the role's privileges, as far as it needs them and wardroom may.
    pub(super) async fn grant_missing(&self, connection: &mut Connection, account: &str) -> Result<(), SourceError> {
        if !self.need_copies() {
            return Ok(());
        }
        let account = from_any_host(account);
        for privilege in self.grants.beyond(&Grants::of(connection, &account).await?) {
            if self.source_user.grants.allow_to_grant(&privilege) {
                let Privilege { object, name } = privilege;
                connection.run_unless(&format!("GRANT {name} ON {object} TO {account}"), &OBJECT_IS_GONE).await?;
            }
        }
        Ok(())
    }

    /// Names the objects of a definer, of one sort or all.
    fn named(&self, account: &Account, runs: Option<Runs>) -> Option<String> {
        let definer = format!("{}@%", account.name);
        let fits = |object: &&Object| object.definer == definer && runs.is_none_or(|runs| runs == object.runs);
        let titles: Vec<&str> = self.objects.iter().filter(fits).map(|object| object.title.as_str()).collect();
        match titles.len() {
            0 => None,
            1..=OBJECTS_NAMED_MAX => Some(titles.join(", ")),
            all => Some(format!("{} and {} more", titles[..OBJECTS_NAMED_MAX].join(", "), all - OBJECTS_NAMED_MAX)),
        }
    }

    fn fix(&self, lacking: &[Privilege]) -> String {
        let mut statements = self.source_user.grant_sql(lacking);
        for statement in &mut statements {
            statement.push_str(" WITH GRANT OPTION");
        }
        format!("create such objects with DEFINER=CURRENT_ROLE, or as an admin, run: {}", statements.join("; "))
    }
}

async fn find(connection: &mut Connection, role: &str, objects: &mut BTreeSet<Object>) -> Result<(), SourceError> {
    let routines = "SELECT LOWER(type), db, name, definer FROM mysql.proc WHERE security_type = 'DEFINER' AND";
    add(connection, role, routines, Runs::InSessions, objects).await?;
    add(connection, role, "SELECT 'event', db, name, definer FROM mysql.event WHERE", Runs::AsDefiner, objects).await?;
    find_visible(connection, role, objects).await
}

/// Finds the objects that are listed only for a session with privileges on their tables.
async fn find_visible(session: &mut Connection, role: &str, objects: &mut BTreeSet<Object>) -> Result<(), SourceError> {
    let triggers = "SELECT 'trigger', trigger_schema, trigger_name, definer FROM information_schema.triggers WHERE";
    add(session, role, triggers, Runs::InSessions, objects).await?;
    let views = "SELECT 'view', table_schema, table_name, definer FROM information_schema.views \
                 WHERE security_type = 'DEFINER' AND";
    add(session, role, views, Runs::AsDefiner, objects).await
}

async fn add(
    session: &mut Connection,
    role: &str,
    select: &str,
    runs: Runs,
    objects: &mut BTreeSet<Object>,
) -> Result<(), SourceError> {
    let query = format!("{select} definer IN ('{role}_1@%', '{role}_2@%')");
    for [kind, database, name, definer] in session.rows(&query).await? {
        objects.insert(Object { runs, title: format!("{kind} {database}.{name}"), definer });
    }
    Ok(())
}
