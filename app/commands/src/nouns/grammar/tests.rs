//! Checks how command lines are parsed, and that contradictory ones are usage errors.

use clap::FromArgMatches;

use super::*;
use crate::nouns::service::logs::Tail;
use crate::nouns::service::logs::parse_tail;

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    let matches = parser().try_get_matches_from(line.split(' '))?;
    Arguments::from_arg_matches(&matches)
}

#[test]
fn clap_accepts_the_definition_of_the_parser() {
    parser().debug_assert();
}

#[test]
fn format_and_host_are_accepted_after_the_command() {
    let arguments = parse("wardroom secret holders db_password --format json --host unix:///x").unwrap();
    assert_eq!(arguments.format, Format::Json);
    assert_eq!(arguments.selection.host.as_deref(), Some("unix:///x"));
}

#[test]
fn invalid_and_contradictory_options_are_usage_errors() {
    for line in [
        "wardroom secret rotate db file --generate 3",
        "wardroom secret create db --generate 0",
        "wardroom service create --name web --restart-condition always -- x",
        "wardroom service create --name web --update-monitor 5 -- x",
        "wardroom service create --name web --update-max-failure-ratio 2 -- x",
        "wardroom service create --name web --reload-signal HUP -- x",
        "wardroom service update --reload-unit a --reload-cmd b web",
        "wardroom service logs --tail some web",
        "wardroom service scale",
        "wardroom secret rm",
        "wardroom secret crate db",
        "wardroom --host unix:///x --context prod status",
        "wardroom --context prod --bundle b status",
        "wardroom swarm join --token a --token-file b c",
        "wardroom swarm join --token a",
        "wardroom swarm join-token --ttl 1h worker",
        "wardroom swarm join-token --rotate --ttl 0 worker",
        "wardroom swarm init --cert-expiry 1x",
        "wardroom swarm init --autolock --force-new-cluster",
        "wardroom swarm update --autolock true",
        "wardroom swarm update --autolock=1",
        "wardroom swarm unlock --key-file a --key-fd 3",
        "wardroom swarm unlock-key --shares 3",
        "wardroom swarm unlock-key --shares 3 --threshold 1",
        "wardroom swarm unlock-key --rotate --epoch 2",
        "wardroom swarm dek -d",
        "wardroom backup create --recipient age1x --passphrase-file - b",
        "wardroom audit ls --follow --stale",
        "wardroom operator add ada",
    ] {
        assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
    }
}

#[test]
fn commands_that_change_the_cluster_are_recognized_before_they_run() {
    let change = |line: &str| {
        let matches = parser().try_get_matches_from(line.split(' ')).unwrap();
        super::change(&matches).map(Command::path)
    };
    for (line, expected) in [
        ("wardroom", None),
        ("wardroom status", None),
        ("wardroom secret ls", None),
        ("wardroom why web db", None),
        ("wardroom service rollback web --plan", None),
        ("wardroom service update --read-only web", Some("service update")),
        ("wardroom service scale web=3", Some("service scale")),
        ("wardroom service logs -f web", None),
        ("wardroom secret remove db", Some("secret rm")),
        ("wardroom secret rotate db --generate 3", Some("secret rotate")),
        ("wardroom secret rotate db --plan", None),
        ("wardroom node demote w1 --plan", None),
        ("wardroom node promote w1", Some("node promote")),
        ("wardroom swarm join-token worker", None),
        ("wardroom swarm join-token --rotate worker", Some("swarm join-token")),
        ("wardroom swarm ca --rotate --plan", None),
        ("wardroom swarm ca --rotate", Some("swarm ca")),
        ("wardroom swarm unlock", Some("swarm unlock")),
        ("wardroom swarm lock", Some("swarm lock")),
        ("wardroom swarm unlock-key", None),
        ("wardroom swarm unlock-key --rotate", Some("swarm unlock-key")),
        ("wardroom swarm unlock-key --rotate --plan", None),
        ("wardroom swarm dek", None),
        ("wardroom swarm dek --rotate", Some("swarm dek")),
        ("wardroom swarm update --autolock --plan", None),
        ("wardroom secret revoke --shred db", Some("secret revoke")),
        ("wardroom context use default", None),
        ("wardroom backup create -", None),
    ] {
        assert_eq!(change(line).as_deref(), expected, "{line}");
    }
}

#[test]
fn read_only_is_accepted_before_and_after_the_command() {
    let only_looks = |line: &str| {
        let matches = parser().try_get_matches_from(line.split(' ')).unwrap();
        super::from_matches(&matches).unwrap().read_only
    };
    for line in [
        "wardroom --read-only secret rm db",
        "wardroom secret --read-only rm db",
        "wardroom secret rm db --read-only",
        "wardroom status --read-only",
        "wardroom --read-only service create --read-only redis",
    ] {
        assert!(only_looks(line), "{line}");
    }
    // Docker's option of the same name: it makes the container's root file system read-only.
    for line in [
        "wardroom secret rm db",
        "wardroom service create --read-only redis",
        "wardroom service update --read-only web",
    ] {
        assert!(!only_looks(line), "{line}");
    }
}

#[test]
fn autolock_takes_the_same_values_as_in_docker() {
    let autolock = |line: &str| match parse(line).unwrap().command {
        Some(Noun::Swarm(Swarm::Update(update))) => update.autolock,
        _ => panic!("another command"),
    };
    assert_eq!(autolock("wardroom swarm update --autolock=true"), Some(true));
    assert_eq!(autolock("wardroom swarm update --autolock"), Some(true));
    assert_eq!(autolock("wardroom swarm update --autolock=false"), Some(false));
    assert_eq!(autolock("wardroom swarm update --task-history-limit 3"), None);
}

#[test]
fn save_context_takes_a_name_only_after_an_equals_sign() {
    let operator = |line: &str| match parse(line).unwrap().command {
        Some(Noun::Operator(Operator::Add(add))) => (add.save_context, add.name),
        _ => panic!("another command"),
    };
    let ada = || "ada".to_owned();
    assert_eq!(operator("wardroom operator add --role viewer ada"), (None, ada()));
    assert_eq!(operator("wardroom operator add --role viewer --save-context ada"), (Some(String::new()), ada()));
    assert_eq!(operator("wardroom operator add --role viewer --save-context=prod ada"), (Some("prod".into()), ada()));
}

#[test]
fn a_mistyped_command_gets_a_suggestion() {
    let text = parse("wardroom secret rotat db -").unwrap_err().to_string();
    assert!(text.contains("rotate"), "{text}");
}

#[test]
fn line_counts_are_parsed() {
    assert_eq!((parse_tail("all"), parse_tail("3")), (Ok(Tail::All), Ok(Tail::Last(3))));
    assert!(parse_tail("-1").is_err());
}
