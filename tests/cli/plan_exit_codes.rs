//! Runs every command that changes something as a viewer, as a member of another team and as an admin, first with
//! `--plan` and then without, and compares the exit codes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;

use harness::process::{CommandOutput, Demo};
use harness::receiver::Receiver;
use harness::until::until;
use wardroom_commands::command::{Changes, Command, Review};
use wardroom_commands::nouns::grammar::COMMANDS;

use super::backup::{IDENTITY, RECIPIENT};
use crate::binary;

/// The viewer and the member have a context of their name. The admin uses the local socket.
const PEOPLE: [&str; 3] = ["viewer", "member", "admin"];

/// The exit code for each of [`PEOPLE`], and the command. They run in this order, in the directory with [`FILES`].
const LINES: &str = "
    4 4 0  demo fault cut worker-2
    4 4 0  demo fault join worker-2
    4 4 0  demo slow off
    4 4 0  secret create new value
    4 4 7  secret create new value
    4 4 2  secret create a:b value
    4 4 3  secret create other --from nope:x
    4 4 2  secret create other --generate 8 --rotate-hours mon-fri
    4 4 2  secret create other --generate 8 --template-driver nope
    4 4 0  secret create tls --max-age 30d --from ca:web.example
    4 0 7  secret create pay_key --generate 8
    4 4 0  secret update --retire-hook drop pay_key
    4 4 0  secret update --label-add a=b spare
    4 4 2  secret update --lease 1s spare
    4 4 2  secret update --max-age 9d --rotate-generate 8 --rotate-hours never spare
    4 4 2  secret update --label-rm nope spare
    2 2 2  secret rotate spare
    4 4 0  secret rotate spare value
    4 4 0  secret rollback --to 1 spare
    4 4 1  secret revoke spare@1
    4 4 0  secret revoke spare@2
    4 4 0  secret prune --keep 0 spare
    4 4 3  secret write-off --node nope --reason lost
    4 4 7  secret rm slow
    3 3 3  secret rm nope
    4 4 0  secret rm new
    4 4 0  rotation pause slow
    4 4 0  rotation resume slow
    4 4 0  rotation cancel --detach slow
    4 4 7  rotation pause tls
    4 4 0  config create conf value
    4 4 7  config create conf value
    4 4 0  config rotate conf app.env
    4 4 0  config rollback conf
    4 4 0  config rm conf
    4 4 0  env import prod app.env
    4 4 0  source add new certificate
    2 2 2  source add other exec
    4 4 3  source import nope:x
    4 4 7  source rm ca
    4 4 0  source rm new
    4 4 0  service create --detach --name new --secret spare -- sleep 1000
    4 4 7  service create --detach --name new -- sleep 1000
    4 4 3  service create --detach --name other --secret nope -- sleep 1000
    4 4 0  service create --detach --name pay_web --secret spare -- sleep 1000
    4 4 0  service update --detach --label-add a=b new
    4 4 0  service rollback --detach new
    4 4 0  service scale --detach new=2
    4 3 3  service rm nope
    4 4 0  service rm new
    4 4 0  stack deploy -c stack.yml shop
    4 4 0  stack deploy --prune -c small.yml shop
    4 4 0  secret update --retire-hook drop shop_key
    4 4 7  stack rm shop
    4 4 0  secret update --retire-off shop_key
    4 4 0  stack rm shop
    4 4 0  node update --label-add zone=a worker-2
    0 0 0  node promote manager-1
    4 4 7  node rm worker-2
    0 0 0  node demote worker-2
    4 4 0  team create new new_*
    4 4 7  team create other *_b
    4 4 0  team update new --add billing_*
    4 4 7  team rm pay
    4 4 0  team rm new
    4 4 0  operator add ci --role runner --secret spare
    4 4 7  operator add ci --role viewer
    4 4 3  operator add zoe --role operator --team nope
    4 4 2  operator add zoe --role viewer --expiry 1s
    2 2 2  operator add zoe --role runner
    4 4 0  operator update ci --team pay
    4 4 0  operator renew ci
    4 4 0  operator rm ci
    4 4 0  operator exposure --rotate gone
    4 4 0  alert add ops webhook --url RECEIVER
    4 4 2  alert add other webhook --url nope
    4 4 0  alert mute node-down --until 30d --reason test
    4 4 3  alert mute nope --until 30d --reason test
    4 4 0  alert unmute node-down
    4 4 0  alert update --delay 9m
    4 4 2  alert update --delay 9h
    4 4 0  alert rm ops
    4 4 0  backup create --recipient RECIPIENT backup.age
    7 7 7  backup create --recipient RECIPIENT backup.age
    4 4 2  backup create --recipient nope other.age
    0 7 7  backup export --identity-file identity backup.age exported
    4 4 2  backup schedule --every 1s --folder /backups --recipient RECIPIENT
    4 4 0  backup schedule --off
    3 3 3  context rm nope
    3 3 3  context import nope
    4 4 0  swarm join-token --rotate worker
    4 4 0  swarm dek --rotate
    4 4 7  swarm unlock-key --rotate
    4 4 2  swarm update --cert-expiry 1s
    4 4 0  swarm update --task-history-limit 3
    4 4 2  swarm ca --rotate --cert-expiry 1s
    4 4 3  swarm step-down nope
    2 2 1  swarm leave --force
    2 2 7  swarm lock
";

const WITHOUT_PLAN: [&str; 8] =
    ["run", "build", "render", "swarm init", "swarm join", "swarm unlock", "backup restore", "backup verify"];

const STACK: &str = "\
services:
  cart: {x-wardroom: {executor: files}, secrets: [key]}
  old: {x-wardroom: {executor: files}}
secrets:
  key: {file: value}
";

const FILES: [(&str, &str); 4] =
    [("value", "a value"), ("app.env", "A=1\n"), ("stack.yml", STACK), ("identity", IDENTITY)];

const PREPARATION: &[&str] = &[
    "team create pay pay_*",
    "operator add viewer --role viewer --save-context",
    "operator add member --role operator --team pay --save-context",
    "source add ca certificate",
    "secret create spare --generate 8",
    "secret create known --generate 8",
    "operator add gone --role runner --secret known",
    "operator rm gone",
    "secret create slow --generate 8",
    "service create --detach --name web --update-monitor 1h --secret slow -- sleep 1000",
];

fn lines() -> impl Iterator<Item = (Vec<i32>, &'static str)> {
    let lines = LINES.lines().filter_map(|line| line.trim().split_once("  "));
    lines.map(|(codes, line)| (codes.split(' ').map(|code| code.parse().unwrap()).collect(), line))
}

/// Runs a line with `option` after its noun and verb.
fn run(demo: &Demo, dir: &Path, person: &str, line: &str, option: &str) -> CommandOutput {
    let mut args: Vec<&str> = line.split(' ').collect();
    args.insert(2, option);
    let mut command = demo.command(&args);
    command.current_dir(dir).env("XDG_CONFIG_HOME", dir).stdin(Stdio::null());
    if person != "admin" {
        command.env_remove("WARDROOM_HOST").env("WARDROOM_CONTEXT", person);
    }
    command.output().unwrap().into()
}

#[test]
fn every_command_that_changes_something_has_a_line() {
    let path = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    let covered: BTreeSet<String> = lines().map(|(_, line)| path(line)).chain(WITHOUT_PLAN.map(String::from)).collect();
    let changing =
        COMMANDS.iter().filter(|command| command.changes != Changes::Never || command.review != Review::None);
    assert_eq!(covered, changing.map(Command::path).collect());
    let mut excused = COMMANDS.iter().filter(|command| WITHOUT_PLAN.contains(&command.path().as_str()));
    assert!(excused.all(|command| command.review == Review::None));
}

#[test]
fn every_plan_has_the_exit_code_of_its_command_for_every_role() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    for (name, text) in FILES {
        std::fs::write(dir.join(name), text).unwrap();
    }
    std::fs::write(dir.join("small.yml"), STACK.replace("  old: {x-wardroom: {executor: files}}\n", "")).unwrap();
    let receiver = Receiver::start();
    let demo = Demo::empty(&binary());
    for line in PREPARATION {
        run(&demo, dir, "admin", line, "--yes").ok();
    }
    until("web has its file", || demo.line("secret holders slow").out.contains("digest matches").then_some(()));
    demo.line("secret rotate --yes --detach slow --generate 8").ok();

    let mut wrong = Vec::new();
    for (codes, line) in lines() {
        let line = line.replace("RECIPIENT", RECIPIENT).replace("RECEIVER", &format!("http://{}", receiver.address));
        for (person, code) in PEOPLE.into_iter().zip(codes) {
            let plan = run(&demo, dir, person, &line, "--plan");
            let change = run(&demo, dir, person, &line, "--yes");
            let is_false_promise = code != 0 && plan.out.contains("no problem found");
            if plan.code != code || change.code != code || is_false_promise {
                wrong.push(format!(
                    "{line}, as {person}, should exit with {code}\nplan: {} {}{}change: {} {}",
                    plan.code, plan.out, plan.err, change.code, change.err
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
