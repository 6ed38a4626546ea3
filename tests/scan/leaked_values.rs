//! Checks that `wardroom scan` finds leaked values in Git histories, image layers and logs, and reports nothing
//! elsewhere.

use std::io::Write;
use std::path::Path;
use std::process::Command;

use harness::process::Demo;
use harness::skip::installed_or_skip;
use harness::terminal::Terminal;

use crate::binary;

const VALUE: &str = "Zq8-vT2mB_x4Kd";

fn demo() -> Demo {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], VALUE.as_bytes()).ok();
    demo
}

fn git(dir: &Path, arguments: &[&str]) {
    let identity = ["-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "commit.gpgsign=false"];
    let done = Command::new("git").args(identity).args(arguments).current_dir(dir).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
fn a_value_is_found_in_a_git_history_and_in_a_log() {
    if !installed_or_skip("a_value_is_found_in_a_git_history_and_in_a_log", "tools", &["git"]) {
        return;
    }
    let demo = demo();
    demo.feed(&["secret", "create", "plain", "-"], b"docker").ok();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    git(path, &["init", "-q"]);
    let origin = format!("https://app:{VALUE}@example.org/app.git");
    git(path, &["config", "remote.origin.url", &origin]);
    std::fs::write(path.join("broken.gz"), b"\x1f\x8b\x08 is no archive").unwrap();
    std::fs::write(path.join("app.env"), format!("HOST=x\nDB_PASSWORD={VALUE}\n")).unwrap();
    git(path, &["add", "."]);
    git(path, &["commit", "-qm", "First"]);
    std::fs::write(path.join("app.env"), "HOST=x\n").unwrap();
    git(path, &["commit", "-qam", "Take it out"]);
    let all = path.to_str().unwrap();
    let output = demo.run(&["scan", all]);
    assert_eq!(output.code, 1, "{}{}", output.out, output.err);
    assert!(
        output.out.contains("db") && output.out.contains(", app.env") && output.out.contains(".git/config"),
        "{}",
        output.out
    );
    assert!(!output.out.contains(VALUE) && output.err.contains("too short or too simple: plain"), "{}", output.err);

    let encoded = base64(format!("user:{VALUE}").as_bytes());
    let log = format!("{}\nGET / Authorization: Basic {encoded}\n", "an innocent line\n".repeat(100_000));
    let output = demo.feed(&["scan", "--format", "json", "-"], log.as_bytes());
    let found = serde_json::from_str::<serde_json::Value>(&output.out).unwrap();
    assert_eq!((output.code, &found["leaks"][0]["place"]), (1, &"standard input (base64)".into()));
    demo.feed(&["secret", "create", "dollar", "-"], b"Wq81$xZm4Lk9pT7vRb4M").ok();
    assert_eq!(demo.feed(&["scan", "-"], b"PW: Wq81$$xZm4Lk9pT7vRb4M").code, 1, "as a compose file has it");
    // Old values are searched for, too, because they may still be in use.
    demo.run(&["secret", "rotate", "db", "--generate", "32", "--yes"]).ok();
    assert_eq!(demo.feed(&["scan", "-"], log.as_bytes()).code, 1);
    let clean = demo.feed(&["scan", "-"], "an innocent line\n".repeat(100_000).as_bytes());
    assert!(clean.code == 0 && clean.err.contains("no secret value found in 1.6 MiB"), "{}", clean.err);
    let audit = demo.run(&["audit", "ls", "--format", "json"]).json();
    let scans = audit["records"].as_array().unwrap().iter().filter(|record| record["action"] == "secret.scan");
    assert!(scans.clone().any(|record| record["detail"].as_str().unwrap().ends_with("passages: db v1")));
}

#[test]
fn a_value_is_found_in_two_encodings_and_with_doubled_quotes() {
    let demo = Demo::reused(&binary());
    for (name, value) in [("url", "Kp7/Qw2+Zr9xVn4Lb8Tm"), ("quotes", "Wq8'1xZ\"m4Lk9pT7")] {
        demo.feed(&["secret", "create", name, "-"], value.as_bytes()).ok();
    }
    let locations = |text: &str| {
        let output = demo.feed(&["scan", "--format", "json", "-"], text.as_bytes());
        let found = serde_json::from_str::<serde_json::Value>(&output.out).expect(&output.err);
        found["leaks"].as_array().unwrap().iter().map(|leak| leak["place"].to_string()).collect::<Vec<_>>().concat()
    };
    let config = format!(r#"{{"auths":{{"r":{{"auth":"{}"}}}}}}"#, base64(b"app:Kp7/Qw2+Zr9xVn4Lb8Tm"));
    for (text, form) in [
        (base64(b"postgres://app:Kp7%2FQw2%2BZr9xVn4Lb8Tm@db/shop"), " (percent-encoded, then base64)"),
        (base64(config.as_bytes()), " (base64, then base64)"),
        (base64(br#"{"pw":"Wq8'1xZ\"m4Lk9pT7"}"#), " (escaped, then base64)"),
        (r#"pw: 'Wq8''1xZ"m4Lk9pT7'"#.to_owned(), " (doubled apostrophes)"),
        (r#"app,"Wq8'1xZ""m4Lk9pT7""#.to_owned(), " (doubled quotes)"),
        (r#"a="" b=%20 pw=Kp7/Qw2+Zr9xVn4Lb8Tm\n"#.to_owned(), ""),
    ] {
        assert_eq!(locations(&text), format!("\"standard input{form}\""), "{text}");
    }
    // Until now, only passages of ASCII had to be checked.
    demo.feed(&["secret", "create", "cyrillic", "-"], "жЯ7фЩ2юБ9".as_bytes()).ok();
    assert_eq!(locations(&base64("pw=жЯ7фЩ2юБ9".as_bytes())), "\"standard input (base64)\"");
}

#[test]
fn a_terminal_shows_the_progress_until_the_search_ends() {
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    // With both ends, opening the pipe does not wait for a reader.
    let mut writer = std::fs::File::options().read(true).write(true).open(&pipe).unwrap();
    let mut terminal =
        Terminal::open(&binary(), &["scan", pipe.to_str().unwrap()], &[("WARDROOM_HOST", &demo.host())], 24, 100);
    let writing = std::thread::spawn(move || writer.write_all(&vec![b'.'; 1_500_000]).map(|()| writer));
    terminal.shows("searched 1 MB");
    drop(writing.join().unwrap().unwrap());
    assert!(!terminal.shows("no secret value found").contains("searched"));
    assert_eq!(terminal.ended(), 0);
}

#[test]
fn only_the_password_of_a_login_is_searched_for() {
    let demo = Demo::reused(&binary());
    let login = format!("[app]\nhost=db-1.example.org\nport=5432\ndbname=postgres\nuser=app_2024\npassword={VALUE}\n");
    demo.feed(&["secret", "create", "login", "-"], login.as_bytes()).ok();
    let harmless = "host=db-1.example.org port=5432 dbname=postgres user=app_2024\n";
    demo.feed(&["scan", "-"], harmless.as_bytes()).ok();
    assert_eq!(demo.feed(&["scan", "-"], VALUE.as_bytes()).code, 1);
    // The name of a secret decides nothing.
    demo.feed(&["secret", "create", "db_user", "-"], b"Wq81&xZm4Lk9").ok();
    demo.feed(&["scan", "-"], b"<pw>Wq81&amp;xZm4Lk9</pw>").refused(1, &["found values of db_user"]);
}

#[test]
fn what_was_left_out_is_named() {
    if !installed_or_skip("what_was_left_out_is_named", "tools", &["git"]) {
        return;
    }
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name).display().to_string();
    git(dir.path(), &["init", "-q", "origin"]);
    for message in [VALUE, "Later"] {
        git(dir.path(), &["-C", "origin", "commit", "-q", "--allow-empty", "-m", message]);
    }
    git(dir.path(), &["clone", "-q", "--depth=1", &format!("file://{}", at("origin")), "clone"]);
    std::os::unix::fs::symlink("../origin", at("clone/outside")).unwrap();
    std::os::unix::fs::symlink(".git", at("clone/inside")).unwrap();
    let output = demo.run(&["scan", &at("clone")]);
    assert!(output.code == 0 && output.err.contains("a shallow clone"), "{}", output.err);
    assert!(
        output.err.contains("outside: this is a symbolic link") && !output.err.contains("inside"),
        "{}",
        output.err
    );
    demo.run(&["scan", &at("clnoe")]).refused(1, &["clnoe: no such file or directory", "check the name"]);
}

#[test]
fn a_file_that_cannot_be_searched_is_an_error() {
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    let closed = dir.path().join("app.zip");
    std::fs::write(&closed, b"PK\x03\x04").unwrap();
    demo.run(&["scan", closed.to_str().unwrap()]).refused(1, &["cannot search ", "app.zip"]);
    demo.run(&["scan", dir.path().to_str().unwrap()]).refused(1, &["cannot search ", "app.zip"]);
}

/// Encodes with the system's `base64`, so that the program does not test its own encoder.
fn base64(bytes: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let output = Command::new("base64").arg("-w0").arg(file.path()).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_value_is_found_in_a_layer_although_a_later_one_deletes_it() {
    let Some(image) = harness::engine::image_or_skip("a value in a layer") else {
        return;
    };
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("app.env"), format!("PW={VALUE}\n")).unwrap();
    let text = format!("FROM {image}\nCOPY app.env /app.env\nRUN rm /app.env\n");
    std::fs::write(dir.path().join("Dockerfile"), text).unwrap();
    let name = &format!("{image}-leak");
    let built = Command::new("docker").args(["build", "-q", "-t", name]).arg(dir.path()).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let output = demo.run(&["scan", name]);
    let removed = Command::new("docker").args(["rmi", "-f", name]).output().unwrap();
    assert!(removed.status.success());
    assert!(output.code == 1 && output.out.contains(": app.env"), "{}{}", output.out, output.err);
    assert_eq!(demo.run(&["scan", image]).code, 0);
}
