//! Checks `env`, `render` and `audit forward`: variables from `.env` files, rendered configuration files and forwarded
//! audit records.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::Stdio;

use harness::process::Demo;
use harness::until::{exit_of, until};

use crate::binary;

#[test]
fn a_program_gets_the_variables_of_an_imported_env_file() {
    let demo = Demo::reused(&binary());
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let template = file("app.env.template", "DB_PASSWORD=\nAPI_TOKEN=\n");
    let app = file("app.env", "\u{feff}DB_PASSWORD=\"Zq8-vT2mB x4\"\r\nAPI_TOKEN=short\r\nEMPTY=\r\n");
    demo.run(&["env", "check", "--template", &template, &app]).refused(1, &["2 variables do not match"]);
    let plan = demo.run(&["env", "import", "prod", &app, "--plan"]).ok();
    assert!(plan.contains("prod.DB_PASSWORD") && plan.contains("12 ") && !plan.contains("vT2mB"), "{plan}");
    assert_eq!(demo.run(&["secret", "ls", "-q"]).ok(), "");
    let new_names = demo.run(&["env", "import", "prod", &app, "--yes"]).ok();
    assert_eq!(new_names, "prod.DB_PASSWORD\nprod.API_TOKEN\n");
    let changed = file("app.env", "DB_PASSWORD='Zq8-vT2mB x4'\nAPI_TOKEN=longer-than-before\n");
    let imported = demo.run(&["env", "import", "prod", &changed, "--yes"]);
    assert!(imported.err.contains("1 of these had another value"), "{}", imported.err);
    assert_eq!(imported.ok(), "prod.API_TOKEN\n");
    demo.run(&["env", "import", "test", &file("test.env", "DB_PASSWORD=a$b\n"), "--yes"])
        .refused(2, &["DB_PASSWORD has a dollar sign"]);
    let both = file("test.env", "http_proxy=a\nHTTP_PROXY=b\n");
    demo.run(&["env", "import", "test", &both, "--yes"])
        .refused(2, &["HTTP_PROXY and http_proxy would be the same secret"]);
    demo.run(&["env", "import", "test", &file("test.env", "DB_PASSWORD=other\n"), "--yes"]).ok();
    let differing = demo.run(&["env", "ls", "--differing", "--format", "json"]).json();
    assert_eq!(differing, serde_json::json!({ "API_TOKEN": { "prod": 2 } }));
    demo.run(&["env", "import", "net", &file("net.env", "HTTP_PROXY=a\nhttp_proxy=a\n"), "--yes"]).ok();
    let layered =
        "run --env-prefix prod. --env-prefix test. --env-prefix net. -- printenv DB_PASSWORD http_proxy HTTP_PROXY";
    assert_eq!(demo.line(layered).ok(), "other\na\na\n");
    let show = "printf '%s|%s' \"$DB_PASSWORD\" \"$API_TOKEN\"";
    let printed = demo.run(&["run", "--env-prefix", "prod.", "--", "sh", "-c", show]);
    assert_eq!((printed.out.as_str(), printed.code), ("Zq8-vT2mB x4|longer-than-before", 0));
    let printed = demo.run(&["run", "--env-prefix", "prod", "--", "true"]);
    assert!(printed.err.contains("did you mean --env-prefix prod.?"), "{}", printed.err);
    let path = ["run", "--env-path", "PW_FILE=prod.DB_PASSWORD", "--", "sh", "-c", "cat $PW_FILE"];
    let printed = demo.run(&path);
    assert_eq!((printed.out.as_str(), printed.err.as_str()), ("Zq8-vT2mB x4", ""));

    // The same file does not undo a rotation.
    demo.run(&["secret", "rotate", "prod.API_TOKEN", "--generate", "9", "--yes"]).ok();
    let again = demo.run(&["env", "import", "prod", &changed, "--yes"]);
    assert!(again.out.is_empty() && again.err.contains("still has the value of version 2"), "{}", again.err);
}

#[test]
fn a_failed_import_names_the_values_that_stay() {
    let demo = Demo::empty(&binary());
    let import = |text: &str| demo.feed(&["env", "import", "app", "-", "--yes"], text.as_bytes());
    import("A=good\nB=first\n").ok();
    let create = "service create --name web --executor files --secret app.A --update-monitor 1s --reload-cmd";
    let hook = "sh -c 'grep -q good $WARDROOM_SECRETS_DIR/app.A'";
    demo.run(&create.split(' ').chain([hook]).collect::<Vec<_>>()).ok();
    import("A=bad\nB=second\n").refused(1, &["rolled back", "stay in use: app.B_v2"]);
}

#[test]
fn a_rendered_configuration_follows_a_rotation() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"one").ok();
    let on_disk = tempfile::tempdir_in("/var/tmp").unwrap();
    let in_memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let template = on_disk.path().join("app.tmpl");
    std::fs::write(&template, "pw={{ secret \"db\" | json }}\n").unwrap();
    let template = template.display();
    let out = in_memory.path().join("app.conf");
    let to = |dir: &tempfile::TempDir, then: &str| format!("{template}:{}/app.conf{then}", dir.path().display());
    demo.run(&["render", &to(&on_disk, "")]).refused(2, &["is on a disk", "/dev/shm/app.conf"]);
    demo.run(&["render", &to(&in_memory, "")]).ok();
    assert_eq!(std::fs::read_to_string(&out).unwrap(), "pw=\"one\"\n");
    let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&out).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o400);

    let piped = in_memory.path().join("piped");
    let from_pipe = format!(r#""$0" "$@" render <(echo '{{{{ secret "db" }}}}'):{}"#, piped.display());
    assert!(super::run::script(&demo, &from_pipe).status().unwrap().success());
    assert_eq!(std::fs::read_to_string(&piped).unwrap(), "one\n");

    let again = to(&in_memory, &format!(":echo >> {}/reloads", in_memory.path().display()));
    let mut watching = demo.command(&["render", "--watch", &again]).spawn().unwrap();
    until("the secret is delivered to the running command", || {
        let holders = demo.run(&["secret", "holders", "db", "--format", "json"]).json();
        let mut holders = holders.as_array().unwrap().iter();
        holders.any(|holder| holder["state"] == "present").then_some(())
    });
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"two").ok();
    until("the file has the new value", || {
        std::fs::read_to_string(&out).is_ok_and(|text| text == "pw=\"two\"\n").then_some(())
    });
    until("the reload command has run once", || {
        std::fs::read(in_memory.path().join("reloads")).is_ok_and(|lines| lines.len() == 1).then_some(())
    });
    let pid = rustix::process::Pid::from_child(&watching);
    let has = |expected: &str| std::fs::read_to_string(&out).is_ok_and(|text| text == expected).then_some(());
    std::fs::remove_file(&out).unwrap();
    until("the deleted file is back", || has("pw=\"two\"\n"));
    std::fs::write(on_disk.path().join("app.tmpl"), "key={{ secret \"db\" }}").unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::HUP).unwrap();
    until("the new template is used", || has("key=two"));
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    exit_of(&mut watching);
    demo.run(&["render", &to(&in_memory, ""), &again]).refused(2, &["another template's output"]);
    demo.run(&["render", "--on-disk", &format!("{template}:{template}")]).refused(2, &["is a template"]);
}

#[test]
fn a_worker_refuses_a_template_beyond_the_limits_and_goes_on() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"one").ok();
    for (name, template, cause) in [
        ("deep", format!("{{{{if 0}}}}{}{{{{end}}}}", "{{else if 0}}".repeat(5_000)), "200 levels"),
        ("large", "{{$x := `a`}}{{range 40}}{{$x = print $x $x}}{{end}}".to_owned(), "64 MiB"),
        ("endless", "{{range 99999}}{{range 99999}}{{end}}{{end}}".to_owned(), "1,000,000 steps"),
    ] {
        demo.feed(&["secret", "create", "--template-driver", "golang", name, "-"], template.as_bytes()).ok();
        demo.run(&["run", "--secret", name, "--", "true"]).refused(1, &[cause]);
    }
    demo.run(&["run", "--secret", "db", "--", "true"]).ok();
}

#[test]
fn audit_records_are_forwarded_once_and_sent_later_after_a_failure() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.jsonl");
    let sequences = || -> Vec<u64> {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let records = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        records.map(|record| record["sequence"].as_u64().unwrap()).collect()
    };
    let all = |last: &str| {
        until("the file has every record once", || {
            let head = demo.run(&["audit", "verify", "--format", "json"]).json()["last_sequence"].as_u64().unwrap();
            (sequences() == (1..=head).collect::<Vec<_>>()).then_some(())
        });
        assert!(std::fs::read_to_string(&file).unwrap().contains(last));
    };
    for name in ["first", "second"] {
        let mut forward =
            demo.command(&["audit", "forward", file.to_str().unwrap()]).stderr(Stdio::null()).spawn().unwrap();
        demo.feed(&["secret", "create", name, "-"], b"x").ok();
        all(name);
        forward.kill().unwrap();
        exit_of(&mut forward);
    }

    // While the server does not run, the records wait and the command reports them.
    let address = harness::ports::reserved_address();
    let url = format!("http://{address}/hook");
    let position = dir.path().join("position");
    let args = ["audit", "forward", &url, "--position", position.to_str().unwrap()];
    let mut forward = demo.command(&args).stderr(Stdio::piped()).spawn().unwrap();
    let mut stderr = String::new();
    BufReader::new(forward.stderr.take().unwrap()).read_line(&mut stderr).unwrap();
    assert!(stderr.contains("are waiting"), "{stderr}");
    let listener = TcpListener::bind(address).unwrap();
    let (mut stream, _) = listener.accept().unwrap();
    let mut request = vec![0; 4096];
    let length = stream.read(&mut request).unwrap();
    let request = String::from_utf8_lossy(&request[..length]).into_owned();
    assert!(request.contains("webhook-id: ") && request.starts_with("POST /hook"), "{request}");
    stream.write_all(b"HTTP/1.1 204 X\r\n\r\n").unwrap();
    until("one record is sent", || std::fs::read_to_string(&position).ok().filter(|text| text.starts_with("1 ")));
    forward.kill().unwrap();
    exit_of(&mut forward);
}

#[test]
fn a_record_that_the_receiver_refuses_is_kept_in_a_file() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"x").ok();
    let dir = tempfile::tempdir().unwrap();
    let position = dir.path().join("position");
    let bind = || TcpListener::bind("127.0.0.1:0").unwrap();
    let start = |receiver: &TcpListener| {
        let url = format!("http://{}/", receiver.local_addr().unwrap());
        let args = ["audit", "forward", &url, "--position", position.to_str().unwrap()];
        demo.command(&args).stderr(Stdio::piped()).spawn().unwrap()
    };
    let answer = |receiver: &TcpListener, status: u16| {
        let (mut stream, _) = receiver.accept().unwrap();
        assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
        write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n").unwrap();
    };
    let receiver = bind();
    let mut forward = start(&receiver);
    answer(&receiver, 422);
    answer(&receiver, 204);
    until("the second record is sent", || {
        std::fs::read_to_string(&position).ok().filter(|text| text.starts_with("2 "))
    });
    forward.kill().unwrap();
    exit_of(&mut forward);
    let kept = std::fs::read_to_string(dir.path().join("position.refused")).unwrap();
    let kept: serde_json::Value = serde_json::from_str(&kept).unwrap();
    assert_eq!(kept["sequence"], 1);

    // No other record would be accepted either. A new receiver, because the ended program may have left a connection.
    let receiver = bind();
    let forward = start(&receiver);
    answer(&receiver, 401);
    let ended = forward.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(ended.status.code() == Some(4) && stderr.contains("refuses all records"), "{stderr}");
    assert!(std::fs::read_to_string(&position).unwrap().starts_with("2 "));
}
