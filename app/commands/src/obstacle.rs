//! Builds the hint for a command that failed because an object already exists, is missing or is in use. We call such a
//! cause an obstacle. A hint never suggests a command that destroys more than the failed command would have.

use wardroom_api::WITHOUT_FILE;
use wardroom_api::{Condition, ObjectKind, Obstacle};
use wardroom_report::Report;
use wardroom_spec::did_you_mean;

use crate::advice::quoted;

/// When an object is in use, the hint shows one command line for each service or other object that uses it, up to this
/// many.
const USERS_MAX: usize = 3;

/// Optional information about the cluster and the refused command, which makes a hint more specific.
#[derive(Debug, Default)]
pub struct HintContext {
    /// The names of all existing objects of the kind in question, from which a similar name can be suggested.
    pub names: Vec<String>,
    /// If the missing name belongs to an object of another kind, that kind. For example, the user asked for a secret
    /// `web`, but `web` is a service.
    pub namesake: Option<ObjectKind>,
    /// The arguments that supplied the value in the failed command, such as `--generate 32`. The suggested command
    /// repeats them.
    pub value: Option<String>,
}

/// Returns the hint that tells the user how to get past an obstacle.
pub fn next_step(obstacle: &Obstacle, context: &HintContext) -> String {
    let Obstacle { kind, condition, .. } = obstacle;
    let name = quoted(&obstacle.name);
    match condition {
        Condition::Exists => format!("choose another name, or {}", change_existing_hint(*kind, &name, context)),
        Condition::Missing => missing_hint(obstacle, context),
        Condition::MissingVersion => list_versions_hint(*kind, &name),
        Condition::UsedBy(users) => in_use_hint(*kind, &name, users),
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

/// Adds a generic hint to an error about an object that exists, is missing or is in use, unless the error already has a
/// hint. This is for callers that can't list the cluster's objects to find a more specific hint.
pub fn with_default_hint(report: Report) -> Report {
    match report.message.lines().find_map(Obstacle::parse) {
        Some(obstacle) if report.hint.is_none() => report.hint(next_step(&obstacle, &HintContext::default())),
        _ => report,
    }
}

/// Returns the first word of the commands for this kind of object, such as `secret` in `secret ls`.
fn noun(kind: ObjectKind) -> &'static str {
    if kind == ObjectKind::Receiver { "alert" } else { kind.label() }
}

/// Says how to change or use the existing object, instead of creating one with the same name.
fn change_existing_hint(kind: ObjectKind, name: &str, context: &HintContext) -> String {
    let value = context.value.as_deref().unwrap_or("-"); // `-` reads standard input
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
            "see its access with `wardroom operator inspect {name}`; `wardroom operator renew {name}` replaces its \
             certificate"
        ),
        ObjectKind::Source => {
            format!("add --replace to replace its credentials, or to destroy and replace its CA; {list} shows it")
        }
        ObjectKind::Receiver => format!("add --replace to change it; {list} shows it"),
        ObjectKind::Stack | ObjectKind::Node | ObjectKind::Rotation => format!("see the existing one with {list}"),
    }
}

/// Suggests what the user may have meant by a name that does not exist, or else how to create the object.
fn missing_hint(Obstacle { kind, name, .. }: &Obstacle, context: &HintContext) -> String {
    let list = format!("`wardroom {} ls` lists all {}s", noun(*kind), kind.label());
    if matches!(kind, ObjectKind::Secret | ObjectKind::Config)
        && let Some(hint) = version_suffix_hint(*kind, name, &context.names)
    {
        return hint;
    }
    if name.contains('*') {
        return format!("this command takes names, not patterns; {list}");
    }
    // The name may belong to an object of another kind (a namesake).
    if context.namesake == Some(ObjectKind::Operator) {
        return format!("{name} is an operator, and `wardroom operator inspect {name}` shows its access; {list}");
    }
    if let Some(actual_kind) = context.namesake {
        return format!("{name} is a {}, which `wardroom {} ls` shows; {list}", actual_kind.label(), noun(actual_kind));
    }
    if let Some(suggestion) = similar_name(name, &context.names) {
        return format!("did you mean {suggestion}? {list}");
    }
    match create_command(*kind, name) {
        Some(command) => format!("{list}; to add one, run `{command}`"),
        None => list,
    }
}

/// Returns a hint if `name` looks like an attempt to name a version, such as `db:1` or `db_v1`, and `None` otherwise.
/// `names` are the existing objects of this kind.
///
/// Simply suggesting the most similar name would be dangerous here: `secret revoke db:1` must not lead the user to
/// revoke all versions of `db`.
fn version_suffix_hint(kind: ObjectKind, name: &str, names: &[String]) -> Option<String> {
    let (base_name, version) = match name.split_once(['@', ':', '#']) {
        Some(parts) => parts,
        None => name.rsplit_once("_v")?,
    };
    let base_exists = names.iter().any(|existing| existing == base_name);
    // `NAME@VERSION` is the right syntax. So if the object exists, this command must be one that takes no version.
    if base_exists && name.contains('@') {
        return Some(format!("this command does not take a version after @; {}", list_versions_hint(kind, base_name)));
    }

    let number: u32 = version.trim_start_matches('v').parse().ok()?;
    let suggestion = if base_exists { base_name } else { similar_name(base_name, names)? };
    Some(format!(
        "`revoke`, `exposure` and grants name a version as {suggestion}@{number}, and other commands take only \
         {suggestion}; {}",
        list_versions_hint(kind, suggestion)
    ))
}

/// Returns the existing name that the user probably meant by `typed`. It is either spelled similarly, or has a stack or
/// environment prefix that the user left out, such as `shop_db` for `db`.
fn similar_name<'a>(typed: &str, names: &'a [String]) -> Option<&'a str> {
    let mut candidates = names.iter().map(String::as_str).filter(|name| *name != typed);
    if let Some(name) = did_you_mean::suggest(typed, candidates.clone()) {
        return Some(name);
    }
    candidates.find(|name| name.strip_suffix(typed).is_some_and(|prefix| prefix.ends_with(['_', '.'])))
}

/// Whether a new object of this kind could have this name.
fn is_valid_name(kind: ObjectKind, name: &str) -> bool {
    let punctuation = if kind == ObjectKind::Secret { "-_." } else { "-_" };
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.ends_with(|last: char| last.is_ascii_alphanumeric())
        && name.chars().all(|character| character.is_ascii_alphanumeric() || punctuation.contains(character))
}

/// Returns the command line that creates an object with this name, if its kind has such a command.
fn create_command(kind: ObjectKind, name: &str) -> Option<String> {
    let name = if is_valid_name(kind, name) { name } else { "NAME" };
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

fn list_versions_hint(kind: ObjectKind, name: &str) -> String {
    let prefix = if kind == ObjectKind::Config { wardroom_api::CONFIG } else { "" };
    format!("`wardroom secret versions {prefix}{name}` lists the versions")
}

/// Returns a hint with the commands that make `users`, such as services, stop using the object `name`.
fn in_use_hint(kind: ObjectKind, name: &str, users: &[String]) -> String {
    let commands: Vec<String> = users.iter().take(USERS_MAX).map(|user| release_command(kind, name, user)).collect();
    let others = if users.len() > USERS_MAX { ", and the same for the others" } else { "" };
    let effect = if kind == ObjectKind::Secret { format!("; {WITHOUT_FILE}") } else { String::new() };
    format!("first run {}{others}{effect}", commands.join(" and "))
}

/// Returns a command line that makes `user` stop using the object `name`. The user is a secret if the object is a
/// source, an operator if it is a team, and otherwise a service.
fn release_command(kind: ObjectKind, name: &str, user: &str) -> String {
    match kind {
        ObjectKind::Source => format!("`wardroom secret update --rotate-off {user}`"),
        // Suggest moving the member to another team, not just removing it from this one. An operator without a team can
        // access all secrets.
        ObjectKind::Team => format!("`wardroom operator update {user} --team TEAM`"),
        _ => format!("`wardroom service update --{}-rm {name} {user}`", kind.label()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nouns::grammar::COMMANDS;
    use crate::nouns::grammar::mentioned_tests::check;

    fn step(kind: ObjectKind, name: &str, condition: Condition, context: &HintContext) -> String {
        next_step(&Obstacle { kind, name: name.to_owned(), condition }, context)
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
            let text = step(kind, "x", condition, &HintContext::default());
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
        let context = HintContext { names: vec!["db_password".into(), "shop_key".into()], ..HintContext::default() };
        let missing = |name| step(ObjectKind::Secret, name, Condition::Missing, &context);
        assert!(missing("db_pasword").starts_with("did you mean db_password?"));
        assert!(missing("key").starts_with("did you mean shop_key?"));
        assert!(missing("db_password@1").starts_with("this command does not take a version"));
        for name in ["db_password:1", "db_password#1", "db_password:v1", "db_password_v1", "db_pasword@1"] {
            assert!(missing(name).contains("a version as db_password@1,"), "{name}: {}", missing(name));
        }
        assert!(missing("a b").ends_with("`wardroom secret create NAME -`"));
    }
}
