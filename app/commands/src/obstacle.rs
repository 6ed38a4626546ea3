//! Says what to type when an object exists, is missing or is in use. No step destroys more than the refused command.

use wardroom_api::{Condition, ObjectKind, Obstacle};
use wardroom_report::Report;
use wardroom_spec::did_you_mean;

use crate::advice::quoted;

/// How many of an object's users get a command line of their own.
const USERS_MAX: usize = 3;

/// What is known besides the error. All of it is optional.
#[derive(Debug, Default)]
pub struct Surroundings {
    /// The names of the objects of the obstacle's kind.
    pub names: Vec<String>,
    /// The kind of another object that has the missing name.
    pub namesake: Option<ObjectKind>,
    /// The arguments with which the refused command has given its value, such as `--generate 32`.
    pub value: Option<String>,
}

pub fn next_step(obstacle: &Obstacle, known: &Surroundings) -> String {
    let Obstacle { kind, condition, .. } = obstacle;
    let name = quoted(&obstacle.name);
    match condition {
        Condition::Exists => format!("choose another name, or {}", change_existing(*kind, &name, known)),
        Condition::Missing => find_missing(obstacle, known),
        Condition::MissingVersion => list_versions(*kind, &name),
        Condition::UsedBy(users) => release(*kind, &name, users),
        Condition::KeptForRollback(services) => {
            format!("try again when the update has ended; `wardroom service ps {}` shows it", services.join(" "))
        }
        Condition::Online => format!(
            "move its tasks with `wardroom node update --availability drain {name}`, stop the daemon on that machine, \
             and try again when the node is down"
        ),
        Condition::Manager => {
            format!("make sure that `wardroom node ls` lists another manager, then run `wardroom node demote {name}`")
        }
    }
}

/// For an error that has got no next step, such as that of a runner, which cannot list any objects.
pub fn or_next_step(report: Report) -> Report {
    match report.message.lines().find_map(Obstacle::of) {
        Some(obstacle) if report.hint.is_none() => report.hint(next_step(&obstacle, &Surroundings::default())),
        _ => report,
    }
}

/// The first word of the commands for this kind.
fn noun(kind: ObjectKind) -> &'static str {
    if kind == ObjectKind::Receiver { "alert" } else { kind.word() }
}

fn change_existing(kind: ObjectKind, name: &str, known: &Surroundings) -> String {
    let value = known.value.as_deref().unwrap_or("-");
    let list = format!("`wardroom {} ls`", noun(kind));
    match kind {
        ObjectKind::Secret => format!("give it a new value with `wardroom secret rotate {name} {value}`"),
        ObjectKind::Config => format!("give it new data with `wardroom config rotate {name} {value}`"),
        ObjectKind::Service => format!("change it by adding options to `wardroom service update {name}`"),
        ObjectKind::Team => format!(
            "give it another pattern with `wardroom team update {name} --add PATTERN`, or a member with `wardroom \
             operator update NAME --team {name}`"
        ),
        ObjectKind::Context => format!("switch to it with `wardroom context use {name}`"),
        ObjectKind::Operator => format!(
            "see its access with `wardroom operator inspect {name}`; `wardroom operator renew {name} --role operator` \
             replaces its certificate with one for that role"
        ),
        ObjectKind::Source => {
            format!("add --replace to replace its credentials or its CA, which keeps its secrets; {list} shows it")
        }
        ObjectKind::Receiver => format!("add --replace to change it; {list} shows it"),
        ObjectKind::Stack | ObjectKind::Node | ObjectKind::Rotation => format!("see the existing one with {list}"),
    }
}

fn find_missing(Obstacle { kind, name, .. }: &Obstacle, known: &Surroundings) -> String {
    let list = format!("`wardroom {} ls` lists all {}s", noun(*kind), kind.word());
    if matches!(kind, ObjectKind::Secret | ObjectKind::Config)
        && let Some(step) = find_version(*kind, name, &known.names)
    {
        return step;
    }
    if name.contains('*') {
        return format!("this command takes names, not patterns; {list}");
    }
    if known.namesake == Some(ObjectKind::Operator) {
        return format!("{name} is an operator, and `wardroom operator inspect {name}` shows its access; {list}");
    }
    if let Some(other) = known.namesake {
        return format!("{name} is a {}, which `wardroom {} ls` shows; {list}", other.word(), noun(other));
    }
    if let Some(near) = similar_name(name, &known.names) {
        return format!("did you mean {near}? {list}");
    }
    match creation(*kind, name) {
        Some(command) => format!("{list}; to add one, run `{command}`"),
        None => list,
    }
}

/// For a name that ends in a version. The most similar name would be that of the whole secret, which `secret revoke
/// db:1` does not mean.
fn find_version(kind: ObjectKind, name: &str, names: &[String]) -> Option<String> {
    let (typed, version) = name.split_once(['@', ':', '#']).or_else(|| name.rsplit_once("_v"))?;
    let number = version.trim_start_matches('v').parse::<u32>().ok();
    let exists = names.iter().any(|known| known == typed);
    if exists && name.contains('@') {
        return Some(format!("this command does not take a version after @; {}", list_versions(kind, typed)));
    }
    let whole = if exists { typed } else { similar_name(typed, names)? };
    Some(format!("did you mean {whole}@{}? {}", number?, list_versions(kind, whole)))
}

/// A mistyped name, or one without the prefix of its stack or environment.
fn similar_name<'a>(wanted: &str, names: &'a [String]) -> Option<&'a str> {
    let names = || names.iter().map(String::as_str).filter(|name| *name != wanted);
    let has_prefix = |name: &&str| name.strip_suffix(wanted).is_some_and(|prefix| prefix.ends_with(['_', '.']));
    did_you_mean::suggest(wanted, names()).or_else(|| names().find(has_prefix))
}

fn creation(kind: ObjectKind, name: &str) -> Option<String> {
    let is_inner = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.ends_with(|last: char| last.is_ascii_alphanumeric())
        && name.chars().all(|letter| is_inner(letter) || (letter == '.' && kind == ObjectKind::Secret));
    let name = if is_valid { name } else { "NAME" };
    Some(match kind {
        ObjectKind::Secret => format!("wardroom secret create {name} -"),
        ObjectKind::Config => format!("wardroom config create {name} FILE"),
        ObjectKind::Service => format!("wardroom service create --name {name} IMAGE"),
        ObjectKind::Stack => format!("wardroom stack deploy -c FILE {name}"),
        ObjectKind::Operator => format!("wardroom operator add {name} --role viewer"),
        ObjectKind::Team => format!("wardroom team create {name} PATTERN"),
        ObjectKind::Context => format!("wardroom context create {name} --bundle FILE"),
        ObjectKind::Source => "wardroom source add".to_owned(),
        ObjectKind::Receiver => "wardroom alert add".to_owned(),
        ObjectKind::Node | ObjectKind::Rotation => return None,
    })
}

fn list_versions(kind: ObjectKind, name: &str) -> String {
    let prefix = if kind == ObjectKind::Config { wardroom_api::CONFIG } else { "" };
    format!("`wardroom secret versions {prefix}{name}` lists the versions")
}

fn release(kind: ObjectKind, name: &str, users: &[String]) -> String {
    let command = |user: &String| match kind {
        ObjectKind::Source => format!("`wardroom secret update --rotate-off {user}`"),
        // Without a team, an operator could access all secrets.
        ObjectKind::Team => format!("`wardroom operator update {user} --team TEAM`"),
        _ => format!("`wardroom service update --{}-rm {name} {user}`", kind.word()),
    };
    let commands: Vec<String> = users.iter().take(USERS_MAX).map(command).collect();
    let others = if users.len() > USERS_MAX { ", and the same for the others" } else { "" };
    format!("first run {}{others}", commands.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nouns::grammar::COMMANDS;
    use crate::nouns::grammar::mentioned_tests::check;

    fn step(kind: ObjectKind, name: &str, condition: Condition, known: &Surroundings) -> String {
        next_step(&Obstacle { kind, name: name.to_owned(), condition }, known)
    }

    #[test]
    fn every_kind_has_commands_that_parse_and_destroy_nothing() {
        let users = || vec!["a".to_owned(), "b".to_owned()];
        let mut cases = vec![(ObjectKind::Secret, Condition::KeptForRollback(users()))];
        cases.extend([Condition::Online, Condition::Manager].map(|condition| (ObjectKind::Node, condition)));
        cases.extend([ObjectKind::Secret, ObjectKind::Config].map(|kind| (kind, Condition::MissingVersion)));
        let used = [ObjectKind::Secret, ObjectKind::Config, ObjectKind::Source, ObjectKind::Team];
        cases.extend(used.map(|kind| (kind, Condition::UsedBy(users()))));
        cases.extend(ObjectKind::ALL.map(|kind| (kind, Condition::Exists)));
        cases.extend(ObjectKind::ALL.map(|kind| (kind, Condition::Missing)));
        for (kind, condition) in cases {
            let text = step(kind, "x", condition, &Surroundings::default());
            let lines: Vec<&str> = text.split('`').filter(|part| part.starts_with("wardroom ")).collect();
            assert!(!lines.is_empty(), "{text}");
            for line in lines {
                assert_eq!(check(line), Ok(()), "{line}");
                let mut destroying = COMMANDS.iter().filter(|command| command.destroys);
                assert!(!destroying.any(|command| line.contains(&command.path())), "{line}");
            }
        }
    }

    #[test]
    fn a_missing_name_is_compared_with_the_known_ones() {
        let known = Surroundings { names: vec!["db_password".into(), "shop_key".into()], ..Surroundings::default() };
        let missing = |name| step(ObjectKind::Secret, name, Condition::Missing, &known);
        assert!(missing("db_pasword").starts_with("did you mean db_password?"));
        assert!(missing("key").starts_with("did you mean shop_key?"));
        assert!(missing("db_password@1").starts_with("this command does not take a version"));
        for name in ["db_password:1", "db_password#1", "db_password:v1", "db_password_v1", "db_pasword@1"] {
            assert!(missing(name).starts_with("did you mean db_password@1?"), "{name}: {}", missing(name));
        }
        assert!(missing("a b").ends_with("`wardroom secret create NAME -`"));
    }
}
