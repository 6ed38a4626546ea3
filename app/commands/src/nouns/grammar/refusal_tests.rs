//! Checks the next steps for command lines that are refused before any cluster is asked.

use std::ffi::OsString;

use wardroom_spec::did_you_mean::is_safe_to_suggest;

use super::foreign_syntax::{FOREIGN_SYNTAX, Meaning};
use super::mentioned_tests::check;
use super::suggest::find_command;
use super::{COMMANDS, parser, translate, with_next_step, without_wrong_tips};

/// What the program prints for the line. Each command in its advice must parse.
#[track_caller]
fn refusal(line: &str) -> String {
    let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
    let report = match translate(&parser(), &arguments) {
        Err(report) => report,
        Ok(words) => {
            let error = parser().no_binary_name(true).try_get_matches_from(&words).expect_err(line);
            let Some(report) = with_next_step(&error, &words) else { return without_wrong_tips(error).to_string() };
            report
        }
    };
    for quoted in report.hint.as_ref().unwrap().split('`').filter(|part| part.starts_with("wardroom ")) {
        assert_eq!(check(quoted), Ok(()), "{line}: {quoted}");
    }
    report.to_string()
}

#[test]
fn ordinary_mistakes_get_the_right_next_step() {
    for (line, expected) in [
        ("service update web --secret db", "exists: --secret-add"),
        ("service update web --remove-secret db", "exists: --secret-rm"),
        ("secret ls --quite", "exists: --quiet"),
        ("secret create --name db -", "`wardroom secret create NAME FILE`"),
        ("secret rotate db --max-age 30d", "an option of `wardroom secret update`"),
        ("--plan secret rm db", "put --plan after the command"),
        ("service create -name web redis", "use --name"),
        ("secret rm db --cascade", "`wardroom secret rm --help`"),
        ("stack deploy shop.yml shop", "`wardroom stack deploy -c FILE NAME`"),
        ("operator add ada viewer", "use --role viewer"),
        ("kv list secret/", "`wardroom secret ls --filter name=NAME`"),
        ("source add vault prod", "`wardroom source add NAME vault`"),
        ("service logs", "`wardroom service ls`"),
        ("rotation pause", "`wardroom rotation ls`"),
        ("team create billing", "use `wardroom team create NAME PATTERN`"),
        ("team update pay --add-member ada", "`wardroom operator update NAME --team TEAM`"),
        ("env import app.env", "use `wardroom env import NAME FILE`"),
        ("secret create db --generate", "--generate <N>: Generate a random value of N characters"),
        ("secret rotate db key --generate 32", "omit one of the two"),
        ("service web logs", "after the command `wardroom service logs`"),
        ("service rotate db", "`wardroom secret rotate`"),
        ("secert ls", "did you mean `wardroom secret`?"),
        ("secret delte db", "did you mean `wardroom secret rm`?"),
        ("secret-create db", "`wardroom secret create`"),
        ("rotat db", "`wardroom secret rotate`"),
        ("docker secret ls", "`wardroom secret ls`"),
        ("item list", "`wardroom secret ls`"),
        ("item delete db", "`wardroom secret rm`"),
        ("secretsmanager get-secret-value --secret-id db", "does not print secret values"),
        ("system prune", "`wardroom secret prune --plan`"),
        ("secret upload .env", "`wardroom env import`"),
        ("node update w1 --availability drian", "'drain'"),
    ] {
        let text = refusal(line);
        assert!(text.contains(expected), "{line}: {text}");
    }
}

#[test]
fn no_next_step_destroys_more_than_the_typed_line() {
    for (line, worse) in [
        ("service update web --secret db", "--secret-rm"),
        ("service update web --env A=b", "--env-rm"),
        ("secret rotate db --keep-old", "--erase-old"),
        ("stack deploy -c a.yml shop --no-prune", "--prune"),
        ("secret rn db", "`wardroom secret rm`"),
        ("secret rev db", "`wardroom secret revoke`"),
        ("swarm look", "`wardroom swarm lock`"),
        ("service prune", "secret prune"),
        ("secret rm -f db", "revoke"),
        ("logout", "context rm"),
    ] {
        let text = refusal(line);
        assert!(!text.contains(worse), "{line}: {text}");
    }
}

#[test]
fn the_rule_for_suggestions_knows_every_command_that_destroys() {
    for command in COMMANDS.iter().filter(|command| command.destroys) {
        assert!(!is_safe_to_suggest(command.verb, "list"), "{}", command.path());
    }
}

#[test]
fn only_a_habit_that_destroys_points_to_a_command_that_does() {
    for rule in FOREIGN_SYNTAX {
        let Meaning::Suggest(targets) = rule.meaning else { continue };
        let destroys = |target: &&str| match find_command(target) {
            Some(command) => command.destroys,
            None => COMMANDS.iter().any(|command| command.verb == *target && command.destroys),
        };
        // Vault's word for a lock.
        for typed in rule.spellings().filter(|typed| *typed != "seal" && targets.iter().any(destroys)) {
            assert!(!is_safe_to_suggest(typed, "list"), "{typed} points to {targets:?}");
        }
    }
}

#[test]
fn a_surplus_argument_is_not_printed() {
    for line in ["secret versions db hunter/2", "config create db - hunter/2", "secret ls --token=hunter/2"] {
        assert!(!refusal(line).contains("hunter"), "{line}");
    }
}
