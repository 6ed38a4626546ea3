//! Reads MariaDB's privileges from `SHOW GRANTS`, compares them, and builds the statements that grant them.

use std::collections::{BTreeMap, BTreeSet};

use super::connection::{Connection, literal};
use crate::SourceError;

pub(super) const ALL_DATABASES: &str = "*.*";
pub(super) const SYSTEM_TABLES: &str = "`mysql`.*";
const ALL_PRIVILEGES: &str = "ALL PRIVILEGES";
const GRANT_OPTION: &str = "GRANT OPTION";

/// One privilege on one object, both spelled as in `SHOW GRANTS`. A grant on several columns is represented as one
/// privilege for each column, with a name such as `SELECT (price)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Privilege {
    pub(super) object: String,
    pub(super) name: String,
}

impl Privilege {
    pub(super) fn new(name: &str, object: &str) -> Self {
        Self { object: object.to_owned(), name: name.to_owned() }
    }
}

/// One line of `SHOW GRANTS`, in the form `GRANT privileges ON object TO grantee`.
struct GrantLine<'a> {
    privileges: &'a str,
    object: &'a str,
    /// The account or role, followed by options such as `WITH GRANT OPTION`.
    grantee: &'a str,
}

impl<'a> GrantLine<'a> {
    /// Returns `None` for a line in another form, such as one that grants a role.
    fn parse(line: &'a str) -> Option<Self> {
        let (privileges, object_and_grantee) = split_once_unquoted(line.strip_prefix("GRANT ")?, " ON ")?;
        let (object, grantee) = split_once_unquoted(object_and_grantee, " TO ")?;
        Some(Self { privileges, object, grantee })
    }

    /// The separate privileges that this line grants. `USAGE` is left out, because it means no privilege at all.
    fn to_privileges(&self) -> Vec<Privilege> {
        let mut privileges = Vec::new();
        if split_once_unquoted(self.grantee, " WITH GRANT OPTION").is_some() {
            privileges.push(Privilege::new(GRANT_OPTION, self.object));
        }
        for item in split_list(self.privileges) {
            if let Some((name, columns)) = split_columns(item) {
                for column in split_list(columns) {
                    privileges.push(Privilege::new(&format!("{name} ({column})"), self.object));
                }
            } else if item != "USAGE" {
                privileges.push(Privilege::new(item, self.object));
            }
        }
        privileges
    }
}

/// The privileges of an account or a role.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Grants(BTreeSet<Privilege>);

impl Grants {
    /// Reads the privileges of a role or an account, without those that everybody has through `PUBLIC`. For a role, the
    /// result includes the privileges of the roles that were granted to it. For an account, it does not.
    pub(super) async fn load(connection: &mut Connection, quoted_grantee: &str) -> Result<Self, SourceError> {
        let lines = connection.rows(&format!("SHOW GRANTS FOR {quoted_grantee}")).await?;
        Ok(Self::parse(&lines, |grantee| !grantee.starts_with("PUBLIC")))
    }

    /// Parses the result of `SHOW GRANTS`. Only the lines whose grantee satisfies `includes_grantee` count. `PROXY`
    /// grants are skipped, because they apply to another user rather than to a database object.
    fn parse(lines: &[[String; 1]], includes_grantee: impl Fn(&str) -> bool) -> Self {
        let mut privileges = BTreeSet::new();
        for [line] in lines {
            if let Some(grant) = GrantLine::parse(line)
                && grant.privileges != "PROXY"
                && includes_grantee(grant.grantee)
            {
                privileges.extend(grant.to_privileges());
            }
        }
        Self(privileges)
    }

    /// Whether these grants include a privilege, either exactly or as a part of a broader one.
    pub(super) fn allow(&self, privilege: &Privilege) -> bool {
        let Privilege { object, name } = privilege;
        let mut covering_objects = vec![object.clone(), ALL_DATABASES.to_owned()];
        if let Some(database) = database_of(object) {
            covering_objects.push(format!("{database}.*"));
        }

        let mut covering_names = vec![name.as_str()];
        // `SELECT` covers `SELECT (price)`, and `ALL PRIVILEGES` covers everything except `GRANT OPTION`.
        if let Some((name_without_column, _)) = name.split_once(" (") {
            covering_names.push(name_without_column);
        }
        if name != GRANT_OPTION {
            covering_names.push(ALL_PRIVILEGES);
        }

        covering_objects
            .iter()
            .any(|object| covering_names.iter().any(|name| self.0.contains(&Privilege::new(name, object))))
    }

    /// Whether these grants include at least one of the named privileges, on any object.
    pub(super) fn include_any(&self, names: &[&str]) -> bool {
        self.0.iter().any(|privilege| privilege.name == ALL_PRIVILEGES || names.contains(&privilege.name.as_str()))
    }

    /// Returns the privileges in these grants that `other` does not allow.
    pub(super) fn missing_from(&self, other: &Self) -> Vec<Privilege> {
        self.0.iter().filter(|privilege| !other.allow(privilege)).cloned().collect()
    }
}

/// The database account with which wardroom logs in to manage the other accounts, and its privileges.
pub(super) struct SourceUser {
    /// The full name for statements, such as `'wardroom'@'%'`.
    pub(super) quoted_name: String,
    /// The privileges that the user's sessions have, including those from roles.
    pub(super) grants: Grants,
    /// The privileges that were granted to the user itself, not through a role. A scheduled event that the user creates
    /// runs with only these.
    pub(super) direct_grants: Grants,
}

impl SourceUser {
    /// Reads the name and the privileges of the user that this connection has logged in with.
    pub(super) async fn load(connection: &mut Connection) -> Result<Self, SourceError> {
        let full_name = connection.value("SELECT CURRENT_USER()").await?.unwrap_or_default();
        let (user, host) = full_name.rsplit_once('@').unwrap_or((&full_name, "%"));
        let lines = connection.rows("SHOW GRANTS").await?;
        Ok(Self {
            quoted_name: format!("{}@{}", literal(user), literal(host)),
            grants: Grants::parse(&lines, |_any_grantee| true),
            // Keep only the grants to the user itself, not those to its roles. A user is written as `user@host`, and a
            // role has no `@`.
            direct_grants: Grants::parse(&lines, |grantee| split_once_unquoted(grantee, "@").is_some()),
        })
    }

    /// Whether this user may grant a privilege to other accounts, and revoke it from them.
    pub(super) fn may_grant(&self, privilege: &Privilege) -> bool {
        self.grants.allow(privilege) && self.grants.allow(&Privilege::new(GRANT_OPTION, &privilege.object))
    }

    /// Returns the statements with which an admin grants privileges to this user, one for each object.
    pub(super) fn grant_sql(&self, privileges: &[Privilege]) -> Vec<String> {
        let descriptions = format_by_object(privileges);
        descriptions.iter().map(|privileges| format!("GRANT {privileges} TO {}", self.quoted_name)).collect()
    }
}

/// Groups privileges by their object, and returns a text such as `SELECT, INSERT ON shop.*` for each object.
pub(super) fn format_by_object(privileges: &[Privilege]) -> Vec<String> {
    let mut names_by_object: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for privilege in privileges {
        names_by_object.entry(&privilege.object).or_default().push(&privilege.name);
    }

    let mut texts = Vec::new();
    for (object, names) in names_by_object {
        // The server does not accept `ALL PRIVILEGES` in a list with other privileges.
        let names = if names.contains(&ALL_PRIVILEGES) { ALL_PRIVILEGES.to_owned() } else { names.join(", ") };
        texts.push(format!("{names} ON {object}"));
    }
    texts
}

/// Returns the quoted name of the database that contains an object, or `None` for `*.*`.
fn database_of(object: &str) -> Option<&str> {
    // The name of a routine is preceded by `PROCEDURE` or `FUNCTION`, which this skips.
    let name_start = object.find('`')?;
    let (database, _) = split_once_unquoted(&object[name_start..], ".")?;
    Some(database)
}

/// Splits `SELECT (a, b)` into `SELECT` and `a, b`. Returns `None` for a privilege without columns.
fn split_columns(privilege: &str) -> Option<(&str, &str)> {
    privilege.strip_suffix(')')?.split_once(" (")
}

/// Splits a text at the first separator that is not inside backticks or parentheses.
fn split_once_unquoted<'t>(text: &'t str, separator: &str) -> Option<(&'t str, &'t str)> {
    let mut is_quoted = false;
    let mut is_in_parentheses = false;
    for (index, character) in text.char_indices() {
        match character {
            '`' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '(' => is_in_parentheses = true,
            ')' => is_in_parentheses = false,
            _ if !is_in_parentheses && text[index..].starts_with(separator) => {
                return Some((&text[..index], &text[index + separator.len()..]));
            }
            _ => {}
        }
    }
    None
}

/// Splits a list at the commas that are not inside backticks or parentheses.
fn split_list(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut remainder = list;
    while let Some((item, after_item)) = split_once_unquoted(remainder, ", ") {
        items.push(item);
        remainder = after_item;
    }
    items.push(remainder);
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_contain_the_words_of_a_grant() {
        let lines = [
            "GRANT `a ON b TO c` TO `app`",
            "GRANT USAGE ON *.* TO `app`",
            "GRANT SELECT (`b, c)`, `a`), INSERT ON `x TO y`.`t` TO `app` WITH GRANT OPTION",
            "GRANT EXECUTE ON PROCEDURE `shop`.`p` TO `app`",
        ];
        let role = Grants::parse(&lines.map(|line| [line.to_owned()]), |_| true);
        let account = Grants::parse(&[["GRANT ALL PRIVILEGES ON `shop`.* TO `app_1`@`%`".to_owned()]], |_| true);
        let lacking = format_by_object(&role.missing_from(&account));
        assert_eq!(lacking, ["GRANT OPTION, INSERT, SELECT (`a`), SELECT (`b, c)`) ON `x TO y`.`t`"]);
    }
}
