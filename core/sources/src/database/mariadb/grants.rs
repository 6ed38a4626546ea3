//! Reads MariaDB's privileges from `SHOW GRANTS`, compares them, and writes the statements that give them.

use std::collections::{BTreeMap, BTreeSet};

use super::connection::{Connection, literal};
use crate::SourceError;

pub(super) const EVERYWHERE: &str = "*.*";
pub(super) const SYSTEM_TABLES: &str = "`mysql`.*";
const ALL: &str = "ALL PRIVILEGES";
const GRANT_OPTION: &str = "GRANT OPTION";

/// One privilege on one object, both as the server writes them. A privilege on columns has one column.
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

#[derive(Debug, Default, PartialEq)]
pub(super) struct Grants(BTreeSet<Privilege>);

impl Grants {
    /// The privileges of a role with those of its roles, or the privileges of an account without those of its roles.
    pub(super) async fn of(connection: &mut Connection, grantee: &str) -> Result<Self, SourceError> {
        let lines = connection.rows(&format!("SHOW GRANTS FOR {grantee}")).await?;
        Ok(Self::parse(&lines, |grantee| !grantee.starts_with("PUBLIC")))
    }

    fn parse(lines: &[[String; 1]], counts: impl Fn(&str) -> bool) -> Self {
        let mut privileges = BTreeSet::new();
        for [line] in lines {
            let Some((names, rest)) = line.strip_prefix("GRANT ").and_then(|line| cut(line, " ON ")) else { continue };
            let Some((object, grantee)) = cut(rest, " TO ") else { continue };
            if names == "PROXY" || !counts(grantee) {
                continue;
            }
            if cut(grantee, " WITH GRANT OPTION").is_some() {
                privileges.insert(Privilege::new(GRANT_OPTION, object));
            }
            for name in items(names).into_iter().filter(|name| *name != "USAGE") {
                let Some((name, columns)) = name.strip_suffix(')').and_then(|name| name.split_once(" (")) else {
                    privileges.insert(Privilege::new(name, object));
                    continue;
                };
                for column in items(columns) {
                    privileges.insert(Privilege::new(&format!("{name} ({column})"), object));
                }
            }
        }
        Self(privileges)
    }

    /// Whether a privilege is given on its object, on the object's database or everywhere.
    pub(super) fn allow(&self, privilege: &Privilege) -> bool {
        let Privilege { object, name } = privilege;
        let mut objects = vec![object.clone(), EVERYWHERE.to_owned()];
        // The name of a routine follows its kind.
        if let Some((database, _)) = object.find('`').and_then(|start| cut(&object[start..], ".")) {
            objects.push(format!("{database}.*"));
        }
        let mut names = vec![name.as_str()];
        names.extend(name.split_once(" (").map(|(of_the_table, _)| of_the_table));
        if name != GRANT_OPTION {
            names.push(ALL);
        }
        objects.iter().any(|object| names.iter().any(|name| self.0.contains(&Privilege::new(name, object))))
    }

    pub(super) fn allow_to_grant(&self, privilege: &Privilege) -> bool {
        self.allow(privilege) && self.allow(&Privilege::new(GRANT_OPTION, &privilege.object))
    }

    /// Whether one of these privileges is given on any object.
    pub(super) fn include_any(&self, names: &[&str]) -> bool {
        self.0.iter().any(|privilege| privilege.name == ALL || names.contains(&privilege.name.as_str()))
    }

    /// The privileges that `other` does not allow.
    pub(super) fn beyond(&self, other: &Self) -> Vec<Privilege> {
        self.0.iter().filter(|privilege| !other.allow(privilege)).cloned().collect()
    }
}

/// The source's account.
pub(super) struct SourceUser {
    /// The full name, quoted.
    pub(super) name: String,
    /// What its sessions may do.
    pub(super) grants: Grants,
    /// What its events may do: they get nothing from roles.
    pub(super) direct: Grants,
}

impl SourceUser {
    pub(super) async fn of(connection: &mut Connection) -> Result<Self, SourceError> {
        let name = connection.value("SELECT CURRENT_USER()").await?.unwrap_or_default();
        let (user, host) = name.rsplit_once('@').unwrap_or((&name, "%"));
        let lines = connection.rows("SHOW GRANTS").await?;
        Ok(Self {
            name: format!("{}@{}", literal(user), literal(host)),
            grants: Grants::parse(&lines, |_| true),
            direct: Grants::parse(&lines, |grantee| cut(grantee, "@").is_some()),
        })
    }

    /// The statements that give this account the privileges, one for each object.
    pub(super) fn grant_sql(&self, privileges: &[Privilege]) -> Vec<String> {
        by_object(privileges).iter().map(|privileges| format!("GRANT {privileges} TO {}", self.name)).collect()
    }
}

/// Texts such as `SELECT, INSERT ON shop.*`.
pub(super) fn by_object(privileges: &[Privilege]) -> Vec<String> {
    let mut objects: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for privilege in privileges {
        objects.entry(&privilege.object).or_default().push(&privilege.name);
    }
    let mut texts = Vec::new();
    for (object, names) in objects {
        // `ALL PRIVILEGES` cannot be in a list.
        let names = if names.contains(&ALL) { ALL.to_owned() } else { names.join(", ") };
        texts.push(format!("{names} ON {object}"));
    }
    texts
}

/// Splits at the first separator outside of backticks and parentheses.
fn cut<'t>(text: &'t str, separator: &str) -> Option<(&'t str, &'t str)> {
    let (mut is_quoted, mut is_in_parentheses) = (false, false);
    for (at, character) in text.char_indices() {
        match character {
            '`' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '(' => is_in_parentheses = true,
            ')' => is_in_parentheses = false,
            _ if !is_in_parentheses && text[at..].starts_with(separator) => {
                return Some((&text[..at], &text[at + separator.len()..]));
            }
            _ => {}
        }
    }
    None
}

fn items(mut list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    while let Some((item, rest)) = cut(list, ", ") {
        items.push(item);
        list = rest;
    }
    items.push(list);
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
        let lacking = by_object(&role.beyond(&account));
        assert_eq!(lacking, ["GRANT OPTION, INSERT, SELECT (`a`), SELECT (`b, c)`) ON `x TO y`.`t`"]);
    }
}
