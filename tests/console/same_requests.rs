//! Types every command that changes something into a shell and into the console, and compares their requests.

use std::collections::BTreeSet;
use std::path::Path;

use harness::process::Demo;
use harness::receiver::Receiver;
use harness::servers::bao_or_skip;
use harness::terminal::Terminal;
use harness::until::until;
use rustix::process::Signal;
use wardroom_commands::command::{Changes, Command, Review};
use wardroom_commands::nouns::grammar::COMMANDS;

use super::change_recorder::{ChangeRecorder, RecordedChange};
use crate::binary;
use crate::cli::backup::{IDENTITY, RECIPIENT};

/// `DIR` stands for the directory with [`FILES`].
const LINES: &[&str] = &[
    "demo fault freeze worker-2",
    "demo slow on",
    "swarm join-token --rotate --ttl 1h worker",
    "swarm update --task-history-limit 3",
    "swarm unlock-key --rotate",
    "swarm lock",
    "swarm dek --rotate",
    "swarm ca --rotate --cert-expiry 100h",
    "swarm step-down",
    "secret create --label a=b --max-age 9d new DIR/value",
    "secret update --label-add a=b --keep 2 spare",
    "secret update --retire-hook drop spare",
    "secret rm spare",
    "secret rotate --trim --erase-old spare DIR/value",
    "secret rollback --to 1 spare",
    "secret revoke --shred spare@1",
    "secret prune --keep 0 spare",
    "secret write-off --node worker-1 --reason lost",
    "rotation pause slow",
    "rotation resume slow",
    "rotation cancel slow",
    "config create --label a=b new DIR/value",
    "config rotate conf DIR/value",
    "config rollback --to 1 conf",
    "config rm conf",
    "env import prod DIR/app.env",
    "source add new certificate",
    "source rm ca",
    "service create --name new --env-file DIR/app.env --secret spare -- true",
    "service create --name sync --executor swarm --take-over --secret spare",
    "service update --env-add A=1 --secret-add spare web",
    "service rollback web",
    "service scale web=3",
    "service rm web",
    "stack deploy --prune -c DIR/stack.yml other",
    "stack rm shop",
    "node update --label-add zone=a worker-2",
    "node promote worker-2",
    "node demote manager-3",
    "node rm --force worker-2",
    "operator add zoe --role operator --team pay --expiry 9d --out DIR/zoe.bundle",
    "operator update ci --team pay",
    "operator renew --expiry 9d ci",
    "operator rm ci",
    "operator exposure --rotate gone",
    "team create new new_*",
    "team update pay --add billing_*",
    "team rm pay",
    "backup schedule --every 9h --folder DIR --recipient RECIPIENT",
    "backup verify --record --identity-file DIR/identity DIR/backup.age",
    "alert add new webhook --url https://127.0.0.1:9/hook --heartbeat 9m",
    "alert rm ops",
    "alert mute node-down --until NEXT_WEEK --reason test",
    "alert unmute secret-ends",
    "alert update --delay 9m",
];

const IMPORT_FROM_VAULT: &str = "source import --prefix p_ vault:secret/shop";

/// The console refuses these, and says that they need a shell.
const ONLY_IN_A_SHELL: [&str; 8] =
    ["run", "build", "render", "swarm init", "swarm join", "swarm leave", "swarm unlock", "backup restore"];
/// It needs a Docker Swarm as its source.
const NEEDS_DOCKER: &str = "context import";

const STACK: &str = "\
services:
  cart:
    x-wardroom: {executor: process}
    command: [sleep, '1000']
    secrets: [key]
secrets:
  key: {file: value}
";

const FILES: [(&str, &str); 5] = [
    ("value", "a value\n"),
    ("first", "first"),
    ("app.env", "A=1\nB=2\n"),
    ("stack.yml", STACK),
    ("identity", IDENTITY),
];

const PREPARATION: &[&str] = &[
    "secret create copied --generate 8",
    "service create --name lost --constraint node.hostname==worker-1 --executor files --secret copied",
    "node rm --force worker-1",
    "service rm lost",
    "alert mute secret-ends --until 30d --reason test",
    "secret create spare --generate 8",
    "secret rotate --yes spare --generate 8",
    "secret create slow --generate 8",
    "service create --detach --name web --update-monitor 1h --secret slow -- sleep 1000",
    "service update --detach --label-add a=b web",
    "config create conf DIR/first",
    "config rotate --yes conf DIR/app.env",
    "source add ca certificate",
    "stack deploy -c DIR/stack.yml shop",
    "team create pay pay_*",
    "operator add ci --role runner --secret spare",
    "operator add gone --role runner --secret spare",
    "operator rm gone",
    "backup create --recipient RECIPIENT DIR/backup.age",
    "swarm update --yes --autolock=true",
];

fn command_of(line: &str) -> &'static Command {
    let matching = COMMANDS.iter().filter(|command| format!("{line} ").starts_with(&format!("{} ", command.path())));
    matching.max_by_key(|command| command.path().len()).unwrap()
}

#[test]
fn every_command_that_changes_something_has_a_line() {
    let changing = COMMANDS.iter().filter(|command| command.changes != Changes::Never);
    let mut covered: BTreeSet<String> =
        LINES.iter().chain([&IMPORT_FROM_VAULT]).map(|line| command_of(line).path()).collect();
    covered.extend(ONLY_IN_A_SHELL.into_iter().chain([NEEDS_DOCKER]).map(str::to_owned));
    assert_eq!(covered, changing.map(Command::path).collect());
}

#[test]
fn the_console_and_the_command_line_send_the_same_requests() {
    let directory = tempfile::tempdir().unwrap();
    // A duration would give each request another time.
    let next_week = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(7 * 24);
    let next_week = next_week.strftime("%Y-%m-%d").to_string();
    let expand = |line: &str| {
        let line = line.replace("NEXT_WEEK", &next_week).replace("RECIPIENT", RECIPIENT);
        line.replace("DIR", directory.path().to_str().unwrap())
    };
    let receiver = Receiver::start();
    let demo = prepared_cluster(directory.path(), &receiver, &expand);
    let recorder = ChangeRecorder::start(&directory.path().join("recorder.sock"), &demo.host());
    for line in LINES {
        assert_same_requests(&expand(line), &demo, &recorder);
    }
}

#[test]
fn an_import_from_a_source_sends_the_same_requests() {
    let Some(vault) = bao_or_skip("an import in the console") else { return };
    assert!(vault.bao(&["kv", "put", "secret/shop/app", "password=one"]));
    let demo = Demo::empty(&binary());
    let endpoint = format!("http://{}", vault.address());
    demo.feed(&["source", "add", "vault", "vault", "--endpoint", &endpoint, "--token-file", "-"], b"root").ok();
    let directory = tempfile::tempdir().unwrap();
    let recorder = ChangeRecorder::start(&directory.path().join("recorder.sock"), &demo.host());
    assert_same_requests(IMPORT_FROM_VAULT, &demo, &recorder);
}

/// Also checks that `--plan` prints something and sends no change.
fn assert_same_requests(line: &str, demo: &Demo, recorder: &ChangeRecorder) {
    let shell = |flag: Option<&str>| {
        let mut args: Vec<&str> = line.split(' ').collect();
        args.splice(2..2, flag);
        demo.run(&[&["--host", &recorder.host], &args[..]].concat())
    };
    let review = command_of(line).review;
    if review != Review::None {
        let planned = shell(Some("--plan"));
        assert!(planned.code == 0 && !planned.out.is_empty(), "{line} --plan: {}", planned.err);
        assert_eq!(recorder.take(), [], "{line} --plan");
    }
    let ran = shell((review == Review::PlanAndPrompt).then_some("--yes"));
    let from_shell = recorder.take();
    assert!(!from_shell.is_empty(), "{line} has sent no change: {}", ran.err);
    let from_console = confirm_in_console(line, recorder);
    // The key may have been pressed again after the refusal.
    let is_same = from_console.chunks(from_shell.len()).all(|run| run == from_shell);
    assert!(is_same, "{line}: the shell sends {from_shell:#?}, the console {from_console:#?}");
}

fn prepared_cluster(directory: &Path, receiver: &Receiver, expand: &dyn Fn(&str) -> String) -> Demo {
    for (name, text) in FILES {
        std::fs::write(directory.join(name), text).unwrap();
    }
    let demo = Demo::empty(&binary());
    for line in PREPARATION {
        demo.line(&expand(line)).ok();
    }
    demo.line(&format!("alert add ops webhook --url http://{}", receiver.address)).ok();
    until("web has its file", || demo.line("secret holders slow").out.contains("digest matches").then_some(()));
    demo.line("secret rotate --yes --detach slow --generate 8").ok();
    demo
}

fn confirm_in_console(line: &str, recorder: &ChangeRecorder) -> Vec<RecordedChange> {
    let mut terminal = Terminal::open(&binary(), &["--host", &recorder.host], &[], 40, 160);
    terminal.shows("3 of 3 managers");
    terminal.keys(&format!(":{line}\r"));
    let screen =
        terminal.until("the plan", |screen| screen.contains("What will ") && !screen.contains("preparing the plan"));
    let key = if command_of(line).destroys {
        let name = screen.split_once(" to confirm").unwrap().0.rsplit_once("Type ").unwrap().1;
        terminal.type_name(name);
        "\r"
    } else {
        "y"
    };
    until(&format!("the console sends {line}:\n{screen}"), || {
        if !recorder.has_changes() {
            terminal.press_and_await_output(key);
        }
        recorder.has_changes().then_some(())
    });
    // The console finishes its change before it ends.
    terminal.signal(Signal::HUP);
    terminal.ended();
    recorder.take()
}
