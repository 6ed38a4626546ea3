//! Reads the plans of real commands in the console: what they name, and what they refuse before anything is typed.

use harness::process::Demo;
use harness::receiver::Receiver;
use harness::terminal::Terminal;

use crate::binary;

fn console(demo: &Demo) -> Terminal {
    let terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 30, 160);
    terminal.shows("3 of 3 managers");
    terminal
}

/// Opens the page of a command, and checks that it has these texts, whatever the spaces between their words.
#[track_caller]
fn plan_shows(demo: &Demo, line: &str, texts: &[&str]) -> (Terminal, String) {
    let mut terminal = console(demo);
    terminal.keys(&format!(":{line}\r"));
    let screen = terminal.until(&format!("the plan of {line} has {texts:?}"), |screen| {
        let words = screen.split_whitespace().collect::<Vec<_>>().join(" ");
        texts.iter().all(|text| words.contains(text))
    });
    (terminal, screen)
}

const STACK: &str = "\
services:
  cart:
    x-wardroom: {executor: process}
    command: [sleep, '1000']
    secrets: [payment_key]
    configs: [conf]
secrets:
  payment_key: {external: true}
configs:
  conf: {content: port=80}
";

#[test]
fn the_plan_of_a_removal_names_what_stops_what_is_destroyed_and_what_stays() {
    let demo = Demo::reused(&binary());
    demo.line("secret create payment_key --generate 8").ok();
    demo.feed(&["stack", "deploy", "-c", "-", "shop"], STACK.as_bytes()).ok();
    demo.line("secret create --label com.docker.stack.namespace=shop shop_db --generate 8").ok();
    let texts = [
        "Remove the stack shop",
        "STOPS shop_cart 1 task",
        "shop_conf a config, 1 version",
        "shop_db a secret, 1 version; the value was generated",
        "KEEPS payment_key no other service uses it",
        "Type shop to confirm",
    ];
    plan_shows(&demo, "stack rm shop", &texts);
    let printed = demo.line("stack rm --plan shop").ok();
    assert!(
        ["shop_cart", "shop_conf", "shop_db", "payment_key"].iter().all(|name| printed.contains(name)),
        "{printed}"
    );
    demo.line("service create --detach --name other --secret shop_db -- sleep 1000").ok();
    plan_shows(&demo, "stack rm shop", &["shop_db is in use by other"]);
    let planned = demo.line("stack rm --plan shop");
    let warning = "shop_db is in use by other: everything else will be removed, and then the command will fail";
    assert!(planned.code == 7 && planned.out.contains(warning), "{}", planned.out);
    demo.line("stack rm --yes shop").refused(7, &["everything else was removed"]);
    assert_eq!(demo.line("service ls --format {{.Name}}").ok(), "other\n");
    demo.line("secret inspect shop_db").ok();
}

#[test]
fn a_plan_refuses_what_the_command_would() {
    let demo = Demo::empty(&binary());
    let receiver = Receiver::start();
    demo.line(&format!("alert add ops webhook --url http://{}", receiver.address)).ok();
    for line in [
        "source add ca certificate",
        "secret create tls --max-age 1d --from ca:web.example",
        "team create shop shop_*",
        "operator add ci --role runner --team shop",
        "service create --detach --name api -- sleep 1000",
    ] {
        demo.line(line).ok();
    }
    for (line, reason) in [
        ("source rm ca", "synced from the source: tls"),
        ("team rm shop", "still has members: ci"),
        ("team create other shop_a*", "overlaps shop_* of team shop"),
        ("secret create tls --generate 8", "the name tls is already in use"),
        ("secret create a:b --generate 8", "invalid name"),
        ("alert add ops webhook --url https://127.0.0.1:9", "receiver ops already exists"),
        ("service scale api=many", "many"),
        ("node update --label-add =x worker-1", "=x"),
    ] {
        plan_shows(&demo, line, &[reason, "y check again"][..if line.contains(" rm ") { 1 } else { 2 }]);
        let planned = demo.line(&format!("{line} --plan"));
        assert!(planned.code != 0 && planned.err.contains(reason), "{line}: {}", planned.err);
    }
}

#[test]
fn a_new_team_is_compared_with_the_real_access_of_a_runner() {
    let demo = Demo::empty(&binary());
    for name in ["db_password", "staging.a", "staging.b"] {
        demo.line(&format!("secret create {name} --generate 8")).ok();
    }
    demo.line("team create shop staging.a").ok();
    demo.line("operator add ci --role runner --secret staging.*").ok();
    let (_, screen) = plan_shows(&demo, "operator update ci --team shop", &["loses secrets staging.b"]);
    assert!(!screen.contains("db_password"), "{screen}");
}

#[test]
fn the_result_of_a_prune_names_the_destroyed_version() {
    let demo = Demo::reused(&binary());
    demo.line("secret create db --generate 8").ok();
    demo.line("secret rotate --yes db --generate 8").ok();
    let (mut terminal, _) = plan_shows(&demo, "secret prune --keep 0 db", &["Type db to confirm"]);
    terminal.confirm_with_name("db", "db: v1 destroyed, v2 in use");
}

#[test]
fn a_file_with_a_byte_order_mark_is_stored_after_a_warning_or_converted() {
    let demo = Demo::reused(&binary());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), b"\xef\xbb\xbfpw").unwrap();
    for (name, option, size) in [("kept", "", "5B"), ("converted", " --trim", "2B")] {
        let line = format!("secret create {name} {}{option}", file.path().display());
        let (mut terminal, _) = plan_shows(&demo, &line, &["byte order mark"]);
        terminal.press_until("y", &format!("secret {name} is encrypted and stored"));
        assert!(demo.line(&format!("secret versions {name}")).ok().contains(size));
    }
}

#[test]
fn a_change_is_not_made_if_its_plan_has_got_another_object() {
    let demo = Demo::reused(&binary());
    let create =
        |name| demo.line(&format!("secret create --label com.docker.stack.namespace=shop {name} --generate 8")).ok();
    create("shop_a");
    let (mut terminal, _) = plan_shows(&demo, "stack rm shop", &["Type shop to confirm"]);
    create("shop_b");
    terminal.type_name("shop");
    confirm_in_vain(&mut terminal, "\r", "shop_b");
    assert_eq!(demo.line("secret ls --quiet").ok().lines().count(), 2);
}

/// Presses the key once the plan may be confirmed, and no more after the console has refused it for this reason.
fn confirm_in_vain(terminal: &mut Terminal, key: &str, reason: &str) {
    harness::until::until(reason, || {
        let screen = terminal.contents();
        if screen.contains(reason) {
            return Some(());
        }
        if !screen.contains("the command is running") {
            terminal.press_and_await_output(key);
        }
        None
    });
}

#[test]
fn a_file_that_is_edited_after_its_plan_needs_another_confirmation() {
    let demo = Demo::reused(&binary());
    demo.line("secret create db --generate 8").ok();
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().to_str().unwrap();
    let stack = "services: {web: {x-wardroom: {executor: process}, command: [sleep, '1000'], env_file: app.env}}";
    let files = [("stack.yml", stack), ("app.env", "A=1000"), ("value", "1000")];
    for (line, edited) in [
        ("stack deploy -c DIR/stack.yml shop", "stack.yml"),
        ("stack deploy -c DIR/stack.yml shop", "app.env"),
        ("env import prod DIR/app.env", "app.env"),
        ("secret create new DIR/value", "value"),
        ("secret rotate db DIR/value", "value"),
    ] {
        for (name, text) in files {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let (mut terminal, _) = plan_shows(&demo, &line.replace("DIR", dir), &["What will happen"]);
        terminal.until("the plan", |screen| !screen.contains("preparing the plan"));
        let path = directory.path().join(edited);
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace("1000", "2000")).unwrap();
        confirm_in_vain(&mut terminal, "y", &format!("{edited} has changed: review the new plan"));
    }
    assert_eq!(demo.line("service ls --quiet").ok(), "");
    assert_eq!(demo.line("secret ls --format {{.Name}}").ok(), "db\n");
    assert_eq!(demo.line("secret versions db --format json").json().as_array().unwrap().len(), 1);
}

#[test]
fn none_of_several_changes_is_made_if_one_plan_has_got_another_object() {
    let demo = Demo::reused(&binary());
    let create = |stack: &str, name: &str| {
        demo.line(&format!("secret create --label com.docker.stack.namespace={stack} {name} --generate 8")).ok()
    };
    create("bank", "bank_a");
    create("shop", "shop_a");
    let (mut terminal, _) = plan_shows(&demo, "stack rm bank shop", &["Type 2 stacks to confirm"]);
    create("shop", "shop_b");
    terminal.type_name("2 stacks");
    confirm_in_vain(&mut terminal, "\r", "shop_b");
    assert_eq!(demo.line("secret ls --quiet").ok().lines().count(), 3);
    terminal.confirm_with_name("2 stacks", "removed stack");
    assert_eq!(demo.line("secret ls --quiet").ok(), "");
}

#[test]
fn the_plan_of_a_grant_names_the_worker_and_the_people_that_it_newly_reaches() {
    let demo = Demo::empty(&binary());
    let directory = tempfile::tempdir().unwrap();
    for line in [
        "secret create db --generate 8",
        "service create --name api --executor files --constraint node.hostname==worker-1 --secret db",
        "service create --name shop_web --executor files --constraint node.hostname==worker-2",
        "team create shop shop_*",
        &format!("operator add ben --role operator --team shop --out {}", directory.path().join("ben").display()),
    ] {
        demo.line(line).ok();
    }
    let texts = [
        "Grant db to shop_web",
        "db v1 ─",
        "─ worker-2 new",
        "GRANTS shop_web 1 task gets the file, without a restart",
        "REACHES worker-2 will then hold it too ben can then read it, through shop_web",
    ];
    let (_, screen) = plan_shows(&demo, "service update --secret-add db shop_web", &texts);
    assert!(!screen.contains("CREATES"), "{screen}");
    let (_, screen) = plan_shows(&demo, "service update --secret-rm db api", &["TAKES FROM api 1 task loses the file"]);
    assert!(!screen.contains("ERASES"), "{screen}");
}

#[test]
fn the_plan_of_a_revocation_has_one_row_for_each_verb_on_a_small_terminal() {
    let demo = Demo::empty(&binary());
    demo.line("secret create db --generate 8").ok();
    for number in 0..12 {
        demo.line(&format!("service create --name customer_support_{number} --executor files --secret db")).ok();
    }
    let mut terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 24, 80);
    terminal.shows("3/3 managers");
    terminal.keys(":secret revoke db\r");
    for text in ["DESTROYS    v1 ", "ERASES      12 files ", "TAKES FROM  12 services ", "no known backup", "pgdn"] {
        terminal.shows(text);
    }
}

#[test]
fn a_plan_that_is_too_long_for_the_screen_has_one_line_for_each_verb() {
    let demo = Demo::empty(&binary());
    let mut file = "services:\n".to_owned();
    for number in 0..16 {
        let replicas = number % 3;
        let service = format!("  s{number}: {{x-wardroom: {{executor: files}}, deploy: {{replicas: {replicas}}}}}\n");
        file.push_str(&service);
    }
    demo.feed(&["stack", "deploy", "-c", "-", "shop"], file.as_bytes()).ok();
    let mut terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 24, 80);
    terminal.shows("3/3 managers");
    terminal.keys(":stack rm shop\r");
    terminal.shows("STOPS       16 × shop_…");
    terminal.shows("pgdn: the details");
}

/// Revokes a secret that `api` reads until its file is gone, and waits for the page of the result.
fn revoke_in_console(demo: &Demo, reference: &str) -> Terminal {
    demo.line("secret create db --generate 8").ok();
    let script = "while cat $WARDROOM_SECRETS_DIR/db >/dev/null; do sleep 0.1; done; exit 3";
    let create = ["service", "create", "--name", "api", "--secret", "db", "--update-monitor", "10ms"];
    demo.feed(&[&create[..], &["--", "sh", "-c", script]].concat(), b"").ok();
    let (mut terminal, _) = plan_shows(demo, &format!("secret revoke {reference}"), &["Type db to confirm"]);
    terminal.confirm_with_name("db", "is revoked");
    terminal
}

#[test]
fn the_result_of_a_revocation_names_the_service_that_has_failed_since() {
    let demo = Demo::empty(&binary());
    let terminal = revoke_in_console(&demo, "db");
    terminal.shows("failing now: api");
}

#[test]
fn the_result_of_revoking_the_current_version_asks_for_a_new_value() {
    let demo = Demo::empty(&binary());
    let terminal = revoke_in_console(&demo, "db@1");
    terminal.shows("new tasks of 1 service wait for one");
    demo.line("secret rotate --yes --detach db --generate 8").ok();
    terminal.until("the step is gone", |screen| !screen.contains("Set a new value"));
}
