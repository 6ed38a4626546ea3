//! Checks that bad input gets a clear error with the next step and a non-zero exit code, and changes nothing.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use harness::process::{CommandOutput, Demo};
use harness::terminal::Terminal;
use harness::until::until;

use crate::binary;

/// All secrets and services, as the program lists them.
fn everything(demo: &Demo) -> String {
    ["secret", "service"].map(|noun| demo.run(&[noun, "ls", "--format", "json"]).ok()).concat()
}

#[test]
fn refused_commands_report_the_reason_and_change_nothing() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "known", "-"], b"value").ok();
    let before = everything(&demo);
    let name_rule =
        "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]";
    for name in ["-x", "a b", "ünïcode", "a/b", "x\n", &"x".repeat(65)] {
        demo.feed(&["secret", "create", "--", name, "-"], b"v").refused(2, &[name_rule]);
    }
    demo.feed(&["secret", "create", "empty", "-"], b"").refused(2, &["data is empty"]);
    demo.feed(&["secret", "create", "big", "-"], &vec![b'x'; 512_000])
        .refused(2, &["secret data must be larger than 0 and less than 512000 bytes"]);
    demo.feed(&["secret", "create", "KNOWN", "-"], b"v").refused(7, &["already exists"]);
    demo.run(&["secret", "create", "x", "/nonexistent/file"]).refused(1, &["/nonexistent/file"]);
    demo.run(&["secret", "inspect", "nope"]).refused(3, &["secret nope not found"]);
    demo.run(&["secret", "rm", "nope"]).refused(3, &["secret nope not found"]);
    for line in ["secret rotate nope --generate 9", "secret revoke nope"] {
        demo.line(line).refused(3, &["secret nope not found"]);
    }
    demo.run(&["service", "inspect", "nope"]).refused(3, &["service nope not found"]);
    demo.line("service create --name w --secret nope -- true").refused(3, &["secret not found: nope"]);
    for target in ["../escape", "/etc/passwd", "a/../../b", "..data"] {
        let grant = format!("source=known,target={target}");
        demo.run(&["service", "create", "--name", "w", "--secret", &grant, "--", "true"]).refused(2, &[target]);
    }
    demo.line("service create --name w --secret source=known,target=t --secret source=known,target=t -- true")
        .refused(2, &["conflicting target: 't'"]);
    demo.line("service create --name -bad- --secret known -- true")
        .refused(2, &["name must be valid as a DNS name component", "use only letters, digits"]);
    demo.line("service create --name w --secret source=known,colour=red -- true")
        .refused(2, &["invalid field in secret request: colour"]);
    for (line, words) in [
        ("secret update --keep-for 1M known", "30d for a month"),
        ("secret revoke known --version 1 -y", "--version"),
        ("service create --name w --dns dns.example --no-resolve-image app", "is not an IP address"),
        (
            "service create --name w --mount type=bind,src=/etc,dst=/app --secret source=known,target=/app/db \
             --no-resolve-image app",
            "/app/db",
        ),
    ] {
        demo.line(line).refused(2, &[words]);
    }
    assert!(demo.line("secret revoke --version").ok().contains(env!("CARGO_PKG_VERSION")));
    assert_eq!(everything(&demo), before, "nothing changed");
}

#[test]
fn values_of_any_bytes_up_to_the_largest_size_are_accepted() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "largest", "-"], &vec![b'x'; 511_999]).ok();
    demo.feed(&["secret", "create", "bytes", "-"], &[0xff, 0xfe, 0, 0x80]).ok();
    let output = demo.feed(&["secret", "create", "newline", "-"], b"password\n");
    assert_eq!(output.code, 0);
    assert!(output.err.contains("newline"), "no warning about the newline: {}", output.err);
    let inspected = demo.run(&["secret", "inspect", "newline"]).ok();
    assert!(inspected.contains('9'), "the newline was removed: {inspected}");
}

#[test]
fn a_unique_id_prefix_is_accepted_and_an_ambiguous_one_refused() {
    let demo = Demo::reused(&binary());
    let ids: Vec<String> =
        (0..40).map(|n| demo.feed(&["secret", "create", &format!("s{n}"), "-"], b"v").ok().trim().to_owned()).collect();
    demo.run(&["secret", "inspect", &ids[0][..12]]).ok();
    let shared = ('0'..='9')
        .chain('a'..='z')
        .find(|&c| ids.iter().filter(|id| id.starts_with(c)).count() > 1)
        .expect("some of 40 ids begin with the same character");
    demo.run(&["secret", "inspect", &shared.to_string()]).refused(2, &["is ambiguous"]);

    // Five characters show a secret, but neither grant nor change it.
    let short = &ids[0][..5];
    let long = &ids[0][..6];
    demo.run(&["secret", "inspect", short]).ok();
    for line in [
        format!("secret rm {short}"),
        format!("secret revoke {short} --yes"),
        format!("secret rotate {short} --generate 9 --yes"),
        format!("secret update --keep 1 {short}"),
        format!("secret prune --keep 0 --yes {short}"),
        format!("service create -d --name web --secret {short} -- sleep 99"),
    ] {
        demo.line(&line).refused(3, &["not found"]);
    }
    let output = demo.run(&["secret", "revoke", long, "--yes"]);
    assert!(output.out.starts_with("s0: revoked"), "{}{}", output.out, output.err);
    let output = demo.run(&["secret", "rm", long]);
    assert_eq!((output.code, output.err), (0, format!("note: {long} is an id prefix of secret s0\n")));
}

#[test]
fn the_error_for_a_missing_socket_names_the_socket() {
    let scratch = tempfile::tempdir().unwrap();
    let socket = scratch.path().join("none.sock");
    let output = Command::new(binary())
        .args(["secret", "ls"])
        .env("WARDROOM_HOST", format!("unix://{}", socket.display()))
        .output()
        .unwrap();
    CommandOutput::from(output).refused(1, &["none.sock", "wardroom"]);
    let output = Command::new(binary()).args(["secret", "ls", "--host", "ftp://x"]).output().unwrap();
    CommandOutput::from(output).refused(2, &["ftp://x", "unix://"]);
}

#[test]
fn an_unlock_key_as_an_argument_is_refused_and_not_printed() {
    let demo = Demo::reused(&binary());
    let key = "SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
    let output = demo.run(&["swarm", "unlock", key]);
    assert!(!output.err.contains("AAAA") && output.out.is_empty(), "{}", output.err);
    output.refused(2, &["an unlock key cannot be passed as an argument", "--key-file"]);
    demo.run(&["swarm", "unlock", "--key-file", "a", "--key-fd", "3"]).refused(2, &["--key-fd"]);
    demo.run(&["swarm", "unlock", "--key-file", "/nonexistent/file"]).refused(1, &["/nonexistent/file"]);
    for line in [
        &["--shares", "3"][..],
        &["--threshold", "3"],
        &["--shares", "1", "--threshold", "1"],
        &["--shares", "256", "--threshold", "2"],
        &["--epoch", "0"],
        &["--rotate", "--epoch", "2"],
        &["--plan"],
    ] {
        demo.run(&[&["swarm", "unlock-key"], line].concat()).refused(2, &["--"]);
    }
    demo.line("swarm unlock-key --shares 2 --threshold 3").refused(2, &["--threshold 3 is larger than --shares 2"]);
    demo.run(&["swarm", "update", "--autolock=maybe"]).refused(2, &["--autolock"]);
    // Unlock keys are never sent over the network: the command is refused before it connects.
    let manager = TcpListener::bind("127.0.0.1:0").unwrap();
    manager.set_nonblocking(true).unwrap();
    let host = format!("wardroom://{}", manager.local_addr().unwrap());
    for verb in ["unlock", "lock"] {
        demo.run(&["swarm", verb, "--host", &host, "--bundle", "ada.pem"])
            .refused(2, &["only through its local socket", "on that machine"]);
    }
    assert_eq!(manager.accept().unwrap_err().kind(), ErrorKind::WouldBlock, "nothing connected");
}

#[test]
fn a_value_in_place_of_a_name_or_a_file_is_not_printed() {
    let demo = Demo::empty(&binary());
    let value = "Zq8vT2mBx4Kd77LmPq91";
    for line in [
        format!("run --env KEY={value} -- true"),
        format!("run --env URL=postgres://app:{value}@db/shop -- true"),
        format!("source add pg postgres --endpoint 127.0.0.1:1 --user admin --password-file {value}"),
    ] {
        let output = demo.line(&line);
        assert!(output.code != 0 && !output.err.contains(value), "{}", output.err);
    }
}

#[test]
fn only_an_operator_restarts_a_program_without_its_revoked_file() {
    const RISK: &str = "may ask for no password";
    let demo = Demo::empty(&binary());
    demo.line("secret create pw --generate 32").ok();
    let service = "service create --name db --update-monitor 1s --restart-delay 0s --secret pw -- sh -c";
    let script = "cat $WARDROOM_SECRETS_DIR/pw >/dev/null; echo pid $$; exec sleep 999";
    demo.run(&service.split(' ').chain([script]).collect::<Vec<_>>()).ok();
    assert!(demo.line("secret revoke pw --plan").ok().contains(RISK));
    demo.line("secret revoke pw --yes").refused(0, &[RISK]);
    let exposure = demo.line("secret exposure pw").out;
    assert!(exposure.contains(RISK) && exposure.contains("--secret-add source=NEW_SECRET,target=pw db"), "{exposure}");
    let logs = demo.line("service logs --raw db").ok();
    assert!(Command::new("sh").args(["-c", &logs.replace("pid", "kill")]).status().unwrap().success());
    until("the new task waits", || demo.line("status").out.contains("its file pw was revoked").then_some(()));
    assert_eq!(demo.line("service logs --raw db").ok(), logs);
    demo.line("service update --force db").refused(0, &["db can fail without the file pw", RISK]);
    assert!(!demo.line("service update --force db").err.contains(RISK));

    demo.line("secret create next --generate 32").ok();
    demo.line("service update --force --secret-add source=next,target=pw db").ok();
    for option in ["--secret-rm next", "--force"] {
        demo.line(&format!("service update {option} db")).refused(0, &[RISK]);
    }
}

#[test]
fn the_fix_for_a_revoked_file_names_that_file() {
    let demo = Demo::empty(&binary());
    for name in ["first", "second"] {
        demo.line(&format!("secret create {name} --generate 32")).ok();
    }
    let service = "service create --name db --update-monitor 1s --secret first --secret second -- sh -c";
    let script = "cat $WARDROOM_SECRETS_DIR/second >/dev/null; exec sleep 999";
    demo.run(&service.split(' ').chain([script]).collect::<Vec<_>>()).ok();
    for name in ["first", "second"] {
        assert_eq!(demo.line(&format!("secret revoke {name} --yes")).code, 0);
    }
    let status =
        until("the program is reported", || Some(demo.line("status").out).filter(|out| out.contains("target=")));
    assert!(status.contains("source=NEW_SECRET,target=second db"), "{status}");
}

#[test]
fn an_import_checks_a_new_value_as_a_rotation_does() {
    let demo = Demo::empty(&binary());
    let import = |password: &str| {
        demo.feed(&["env", "import", "e", "-", "-y"], format!("URL='postgres://app:{password}@db/shop'").as_bytes())
    };
    import("Zq8vT2mBx4Kd77Lm").ok();
    for password in ["", "password", "${PW}", "***", "undefined", "[YOUR-PASSWORD]"] {
        import(password).refused(7, &["an empty field or a placeholder", "wardroom.allow-placeholder=v1 e.URL"]);
    }
    import("weaker").refused(0, &["warning: secret e.URL: the new value seems to lack a key"]);
}

#[test]
fn a_rotation_notices_what_a_failed_or_careless_script_prints() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "key", "-"], b"Zq8vT2mBx4Kd77Lm").ok();
    let rotate = |value: &str| demo.feed(&["secret", "rotate", "key", "-", "--yes"], value.as_bytes());
    for message in ["Error: Invalid Auth token", "bash: line 1: vault: command not found"] {
        rotate(message).refused(7, &["would replace a real key"]);
    }
    rotate(r#""Yq8vT2mBx4Kd77Lm""#).refused(0, &["is in quotes"]);
}

fn demo_refused(dir: &std::path::Path, code: i32, texts: &[&str]) {
    let output =
        Command::new(binary()).args(["demo", "--headless", "--dir"]).arg(dir).stdin(Stdio::null()).output().unwrap();
    CommandOutput::from(output).refused(code, texts);
}

#[test]
fn a_directory_without_a_cluster_is_refused_and_not_changed() {
    let scratch = tempfile::tempdir().unwrap();
    std::fs::write(scratch.path().join("letter.txt"), "dear").unwrap();
    demo_refused(scratch.path(), 1, &[scratch.path().to_str().unwrap(), "letter.txt"]);
    assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 1, "a file was added");
}

#[test]
fn a_directory_of_another_cluster_or_a_newer_format_is_refused() {
    let scratch = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let ours = scratch.path().join("ours");
    let theirs = scratch.path().join("theirs");
    for dir in [&ours, &theirs] {
        assert_eq!(Demo::at(&binary(), dir, &["--empty", "--managers", "1", "--workers", "2"]).stop(), 0);
    }
    // The log of another cluster is refused.
    let manager = std::fs::read_dir(&ours)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .find(|name| name.starts_with("manager"))
        .unwrap();
    std::fs::remove_dir_all(ours.join(&manager).join("manager/log")).unwrap();
    copy(&theirs.join(&manager).join("manager/log"), &ours.join(&manager).join("manager/log"));
    demo_refused(&ours, 1, &["cluster"]);

    let manifest = std::fs::read_dir(&theirs)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.extension().is_some_and(|e| e == "json"))
        .unwrap();
    let text = std::fs::read_to_string(&manifest).unwrap();
    std::fs::write(&manifest, text.replacen("\"format\": ", "\"format\": 999", 1)).unwrap();
    demo_refused(&theirs, 1, &["999", "newer"]);
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            std::fs::copy(&path, target).unwrap();
        }
    }
}

#[test]
fn a_generated_value_is_removed_from_a_terminal_only_after_a_question() {
    let demo = Demo::reused(&binary());
    demo.line("secret create --generate 32 only_here").ok();
    for (typed, is_kept) in [("y\r", true), ("only_here\r", false)] {
        let mut terminal =
            Terminal::open(&binary(), &["--host", &demo.host(), "secret", "rm", "only_here"], &[], 24, 80);
        terminal.shows("Type only_here to remove it");
        terminal.keys(typed);
        assert_eq!((terminal.ended() != 0, everything(&demo).contains("only_here")), (is_kept, is_kept));
    }
}

#[test]
fn a_rotation_without_a_value_asks_for_one_only_on_a_terminal() {
    let demo = Demo::reused(&binary());
    demo.line("secret create --generate 32 asked").ok();
    demo.line("secret rotate asked --yes").refused(2, &["--generate 32"]);
    let arguments = ["--host", &demo.host(), "secret", "rotate", "asked", "--yes"];
    let mut terminal = Terminal::open(&binary(), &arguments, &[], 24, 80);
    for prompt in ["Value (hidden):", "Enter it again:"] {
        terminal.shows(prompt);
        terminal.keys("typed by hand\r");
    }
    assert_eq!(terminal.ended(), 0);
    assert_eq!(demo.line("run --env V=asked -- printenv V").ok().trim(), "typed by hand");
}

#[test]
fn a_placeholder_replaces_a_value_only_once_it_is_allowed() {
    type Route<'a> = &'a dyn Fn(&str) -> CommandOutput;
    const REFERENCE: &str = "op://shop/db/password";
    const SOPS: &str = "pw: ENC[AES256_GCM,data:MDAw,type:str]\nsops: {}\n";
    let demo = Demo::reused(&binary());
    let dir = tempfile::tempdir().unwrap();
    let stack = dir.path().join("stack.yml");
    let text = "services: {a: {command: ['true'], deploy: {replicas: 0}, x-wardroom: {executor: process}}}\n\
                secrets: {db: {file: db.txt}}\n";
    std::fs::write(&stack, text).unwrap();
    let deploy = |value: &str| {
        std::fs::write(dir.path().join("db.txt"), value).unwrap();
        demo.run(&["stack", "deploy", "-c", stack.to_str().unwrap(), "shop"])
    };
    let import = |value: &str| demo.feed(&["env", "import", "e", "-", "-y"], format!("A=1\nDB={value}\n").as_bytes());
    let rotate = |value: &str| demo.feed(&["secret", "rotate", "db", "-", "-y"], value.as_bytes());
    let rotated = || demo.line("secret ls --format {{.Version}}").ok().matches("v2").count();
    demo.feed(&["secret", "create", "db", "-"], b"first").ok();
    import("first").ok();
    deploy("first").ok();
    let routes: [(Route<'_>, &str, &str); 3] = [
        (&rotate, "-----BEGIN PGP MESSAGE-----\nhQEM", "still encrypted with PGP"),
        (&import, REFERENCE, "a reference to 1Password"),
        (&deploy, SOPS, "still encrypted with sops"),
    ];
    for (done, (route, value, cause)) in routes.into_iter().enumerate() {
        let refused = route(value);
        assert!(refused.code == 7 && refused.err.contains(cause) && !refused.err.contains(value), "{}", refused.err);
        assert_eq!(rotated(), done);
        let (_, command) = refused.err.split_once("is right, run `wardroom ").expect(&refused.err);
        demo.line(command.split('`').next().unwrap()).ok();
        route(value).refused(0, &[cause]);
        assert_eq!(rotated(), done + 1);
    }

    demo.feed(&["secret", "create", "file", "-"], SOPS.as_bytes()).refused(0, &["note: the value is still encrypted"]);
    demo.feed(&["secret", "rotate", "file", "-", "-y"], SOPS.replace("MDAw", "MTEx").as_bytes()).ok();
    demo.feed(&["env", "import", "new", "-", "-y"], format!("DB={REFERENCE}").as_bytes())
        .refused(0, &["note: new.DB: the value has a reference"]);
}
