//! Checks the table of foreign syntax against every noun, command and option of the parser.

use std::ffi::OsString;
use std::sync::LazyLock;

use wardroom_report::{Exit, Report};

use super::foreign_syntax::{FOREIGN_SYNTAX, Meaning, SURPLUS_ARGUMENT, Scope};
use super::mentioned_tests::check;
use super::{COMMANDS, NOUNS, parser, translate};
use crate::command::Review;

const VALUE: &str = "hunter/2";

/// Not built, like the parser that `main` passes.
static PARSER: LazyLock<clap::Command> = LazyLock::new(parser);

fn translated(line: &str) -> Result<String, Report> {
    let arguments: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
    let words = translate(&PARSER, &arguments)?;
    Ok(words.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" "))
}

/// Returns the advice for a line, after checking that each command in the advice parses.
#[track_caller]
fn advice(line: &str) -> String {
    let report = translated(line).expect_err(line);
    assert_eq!(report.exit, Exit::Usage, "{line}");
    for quoted in report.hint.as_ref().unwrap().split('`').filter(|part| part.starts_with("wardroom ")) {
        assert_eq!(check(quoted), Ok(()), "{line}: {quoted}");
    }
    report.to_string()
}

fn node<'a>(root: &'a clap::Command, path: &str) -> Option<&'a clap::Command> {
    path.split_whitespace().try_fold(root, |node, word| node.find_subcommand(word))
}

#[test]
fn habits_with_the_same_meaning_work() {
    for (typed, own) in [
        ("secret delete db", "secret rm db"),
        ("secrets list", "secret list"),
        ("secret describe db", "secret inspect db"),
        ("config cat nginx", "config inspect nginx"),
        ("operator create ada --role viewer", "operator add ada --role viewer"),
        ("get secrets -o json", "secret ls --format=json"),
        ("get svc web", "service inspect web"),
        ("describe node w1", "node inspect w1"),
        ("kv list", "secret ls"),
        ("logs -f -n 3 web", "service logs -f -n 3 web"),
        ("logs backup", "service logs backup"),
        ("--json status", "--format=json status"),
        ("secret ls -qojson", "secret ls -q --format=json"),
        ("-H unix:///x secret ls", "--host unix:///x secret ls"),
        ("-y --dry-run=client secret rm db", "secret rm --yes --plan db"),
        ("-y secret rm --plan db --dry-run -y", "secret rm --plan db -y"),
        ("service update -yd web", "service update -d web"),
        ("service create -y --dry-run --name web redis -y", "service create --plan --name web redis -y"),
        ("stack up -f a.yml --file=b.yml shop", "stack up --compose-file a.yml --compose-file=b.yml shop"),
    ] {
        assert_eq!(translated(typed).unwrap(), own);
        assert_eq!(check(&format!("wardroom {own}")), Ok(()), "{own}");
    }
}

#[test]
fn other_habits_point_to_the_right_command() {
    for (typed, expected) in [
        ("secret get db", "does not print secret values"),
        ("secret read db", "`wardroom run --secret"),
        ("get secret db", "`wardroom secret inspect"),
        ("kv get -field=password kv/db", "does not print secret values"),
        ("secret edit db", "`wardroom secret rotate`"),
        ("delete secret db", "`wardroom secret rm`"),
        ("create secret generic db", "`wardroom secret create`"),
        ("delete db", "`wardroom secret rm`"),
        ("get pods", "`wardroom service ps`"),
        ("ps -a", "`wardroom service ps`"),
        ("exec -it web sh", "`wardroom run`"),
        ("login", "`wardroom context create"),
        ("compose -f a.yml up -d", "`wardroom stack deploy"),
        ("compose down", "`wardroom stack rm`"),
        ("completion bash", "WARDROOM_COMPLETE=bash"),
        ("operator unseal", "`wardroom swarm unlock`"),
        ("secret rm -f db", "`wardroom service update --secret-rm"),
        ("-n prod get secrets", "no namespaces"),
        ("secret ls -o yaml", "only json, jsonl or table"),
        ("secret ls -o", "only json, jsonl or table"),
        ("secret create db --from-file=pw.txt", "last argument"),
        ("secret rm db --dry-run=none", "nothing was changed"),
        ("secret rotat db", "did you mean `wardroom secret rotate`?"),
    ] {
        let text = advice(typed);
        assert!(text.contains(expected), "{typed}: {text}");
    }
}

#[test]
fn a_value_that_is_typed_as_an_argument_is_not_printed() {
    for line in [
        "secret set db {}",
        "secret add db {}",
        "secret {}",
        "secret create db k=v {}",
        "secret create db - -- {}",
        "secret rotate db -----{}",
        "secret update db {}",
        "secret create db --value {}",
        "create secret generic db --from-literal=k={}",
        "kv put kv/db password={}",
        "write kv/db password={}",
        "login {}",
        "operator unseal {}",
    ] {
        let text = advice(&line.replace("{}", VALUE));
        assert!(!text.contains(VALUE), "{text}");
    }
}

#[test]
fn the_arguments_of_the_users_program_stay_unchanged() {
    for start in ["run --", "run --secret db prog", "build --secret db --", "service create redis", "service create --"]
    {
        let line = format!("{start} delete --json -y --dry-run -o json -format=json -n x -f");
        assert_eq!(translated(&line).unwrap(), line);
    }
    assert_eq!(translated("secret rm delete -- --json").unwrap(), "secret rm delete -- --json");
}

#[test]
fn every_option_of_every_command_keeps_its_meaning_and_its_value() {
    let mut built = parser();
    built.build();
    let paths = COMMANDS.iter().map(super::Command::path).chain(NOUNS.iter().map(|help| help.noun.to_owned()));
    for path in paths.chain([String::new()]) {
        for option in node(&built, &path).unwrap().get_arguments() {
            let longs = option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
            let short = option.get_short().map(|letter| format!("-{letter}"));
            let values = option.get_num_args().unwrap();
            for name in longs.map(|long| format!("--{long}")).chain(short) {
                assert!(values.max_values() <= 1, "{path} {name}: `translate` expects at most one value");
                let is_value = values.takes_values() && !option.is_require_equals_set();
                let ends_parsing = ["help", "version"].contains(&option.get_id().as_str());
                let last = if is_value || ends_parsing { "--json" } else { "--format=json" };
                let expected = format!("{path} {name} {last}");
                assert_eq!(translated(&format!("{path} {name} --json")).unwrap(), expected.trim_start());
            }
        }
    }
}

#[test]
fn every_command_accepts_yes_and_json_and_never_ignores_a_dry_run() {
    for command in COMMANDS.iter() {
        let path = command.path();
        for json in ["--json", "-o json", "-ojson", "-o=json", "--output json", "--output=json", "-format=json"] {
            assert_eq!(translated(&format!("{path} {json}")).unwrap(), format!("{path} --format=json"));
        }
        let yes = if command.review == Review::PlanAndPrompt { " --yes" } else { "" };
        assert_eq!(translated(&format!("-y {path}")).unwrap(), format!("{path}{yes}"));
        for line in [format!("{path} --dry-run"), format!("--dry-run {path}")] {
            if command.review == Review::None {
                assert!(advice(&line).contains("has no dry run"));
            } else {
                assert_eq!(translated(&line).unwrap(), format!("{path} --plan"));
            }
        }
    }
    for without_command in ["--dry-run", "secret --dry-run", "--dry-run --unknown secret rm db"] {
        assert_eq!(translated(without_command).unwrap(), without_command);
    }
}

#[test]
fn every_noun_answers_every_common_verb_in_both_orders() {
    let verbs = "get show read cat describe inspect list set put write add create edit apply delete del remove ps logs";
    let nouns = PARSER.get_subcommands().filter(|noun| noun.has_subcommands());
    for noun in nouns {
        let name = noun.get_name();
        assert!(noun.get_subcommands().all(|verb| !verb.has_subcommands()), "`Place` expects two levels");
        for verb in verbs.split(' ') {
            for line in [format!("{name} {verb}"), format!("{verb} {name}")] {
                match translated(&line) {
                    Ok(own) => assert!(own.starts_with("service logs") || node(&PARSER, &own).is_some(), "{line}"),
                    Err(_) => assert!(!advice(&line).contains("did you mean"), "{line}"),
                }
            }
        }
        if noun.find_subcommand("rm").is_some() {
            assert_eq!(translated(&format!("{name} delete x")).unwrap(), format!("{name} rm x"));
        }
    }
}

#[test]
fn every_row_of_the_table_leads_to_commands_that_exist() {
    let exists = |target: &str| COMMANDS.iter().any(|command| command.path() == target || command.verb == target);
    for rule in FOREIGN_SYNTAX {
        let paths: &[&str] = match rule.scope {
            Scope::Start => &[""],
            Scope::AnyNoun => &["team"],
            Scope::In(paths) => paths,
            Scope::Verb(_) => &["secret ls"],
            Scope::Anywhere => &["swarm"],
        };
        if let Meaning::Suggest(targets) = rule.meaning {
            assert!(targets.iter().all(|target| exists(target)), "{}", rule.typed);
        }
        if rule.typed == SURPLUS_ARGUMENT {
            assert!(paths.iter().all(|path| exists(path)), "{paths:?}");
            continue;
        }
        for path in paths {
            assert!(node(&PARSER, path).is_some(), "{path}");
            for line in rule.spellings().map(|typed| format!("{path} {typed}")) {
                match (rule.meaning, translated(&line)) {
                    (_, Err(_)) => assert!(!advice(&line).contains("did you mean"), "{line}"),
                    (Meaning::AliasOf(_), Ok(own)) => {
                        let own = own.replace("--host", "--host x");
                        assert!(own.ends_with(" x") || check(&format!("wardroom {own}")).is_ok(), "{line}: {own}");
                    }
                    (Meaning::Refuse(_) | Meaning::RefuseBecause(..), Ok(own)) => panic!("{line} is accepted as {own}"),
                    (_, Ok(_)) => {}
                }
            }
        }
    }
}
