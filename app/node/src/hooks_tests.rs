//! Tests that hooks create values, and that a program which another user could have changed is refused.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use rustix::process::Pid;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use super::*;

struct HooksDir(tempfile::TempDir);

impl HooksDir {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(0o700)).unwrap();
        Self(dir)
    }

    /// Creates a directory with `script` as its hook `make`.
    fn with(script: &str) -> Self {
        let dir = Self::new();
        dir.put("make", script, 0o700);
        dir
    }

    fn put(&self, name: &str, script: &str, mode: u32) {
        let path = self.0.path().join(name);
        wardroom_workbench::executable::write(&path, format!("#!/bin/sh\n{script}\n"));
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    fn hooks(&self) -> DirectoryHooks {
        DirectoryHooks::new(self.0.path().to_owned())
    }

    async fn run(&self, hook: &str) -> Result<String, String> {
        let result = self.hooks().generate_with_hook(hook, "db").await.map_err(|failure| failure.cause);
        result.map(|value| String::from_utf8_lossy(value.expose()).into_owned()).map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn the_value_is_read_from_descriptor_3() {
    let dir = HooksDir::with(
        "echo not-this; echo nor-this >&2; printf 'c4n4ry %s' \"$WARDROOM_SECRET\" >&$WARDROOM_VALUE_FD",
    );
    assert_eq!(dir.run("make").await.as_deref(), Ok("c4n4ry db"));
    let bytes = HooksDir::with("printf 'a\\000b\\n' >&3");
    assert_eq!(bytes.run("make").await.as_deref(), Ok("a\0b\n"), "byte for byte");
}

#[tokio::test]
async fn a_hook_gets_only_the_name_of_its_secret() {
    let dir = HooksDir::with("env | sed 's/=.*//' | sort | tr '\\n' ' ' >&3; pwd >&3");
    let seen = dir.run("make").await.unwrap();
    let ours = ["PATH", "PWD", "WARDROOM_SECRET", "WARDROOM_VALUE_FD"];
    // The script's shell adds variables of its own.
    let shell = ["_", "OLDPWD", "SHLVL", "/"];
    let strange = seen.split_whitespace().find(|name| !ours.contains(name) && !shell.contains(name));
    assert_eq!(strange, None, "{seen}");
    assert!(seen.contains("WARDROOM_SECRET") && seen.trim_end().ends_with('/'), "{seen}");
}

#[tokio::test]
async fn an_error_does_not_contain_the_output() {
    for (script, expected) in [
        ("echo c4n4ry >&3; exit 3", "it failed with exit status: 3"),
        ("echo c4n4ry", "it wrote nothing to file descriptor 3 (>&3); if it has created a key, revoke that yourself"),
        ("head -c 600000 /dev/zero >&3", "it wrote more than the maximum value size of 511999 bytes"),
    ] {
        let text = HooksDir::with(script).run("make").await.unwrap_err();
        assert!(text.contains(expected) && !text.contains("c4n4ry"), "{text}");
    }
}

#[tokio::test]
async fn the_error_of_a_hook_contains_the_end_of_its_standard_error_without_values() {
    for (script, expected) in [
        ("echo 'login: permission denied' >&2; exit 3", "it failed with exit status: 3: login: permission denied"),
        ("echo first >&2; printf canary >&3; echo 'made canary' >&2; exit 3", "exit status: 3: first made •••••"),
        ("echo \"+ psql -c 'PASSWORD Zq8vT2mBx4Kd'\" >&2; exit 3", "exit status: 3: + psql -c 'PASSWORD •••••'"),
        (
            "echo 'no such key' >&2",
            "it wrote nothing to file descriptor 3 (>&3); if it has created a key, revoke that yourself: no such key",
        ),
        ("(setsid sleep 3 3>&- &); exit 3", "it failed with exit status: 3"),
    ] {
        let text = HooksDir::with(script).run("make").await.unwrap_err();
        assert!(text.ends_with(expected), "{text}");
    }
    let long = HooksDir::with("head -c 300000 /dev/zero | tr '\\0' x >&2; echo; echo end >&2; exit 3");
    assert!(long.run("make").await.unwrap_err().ends_with("xend"));
}

#[tokio::test]
async fn a_hook_that_hangs_is_killed_with_its_child_processes() {
    let dir = HooksDir::with("echo $$ > \"$(dirname \"$0\")/pid\"; sleep 600 & wait");
    let hooks = DirectoryHooks { timeout: Duration::from_secs(1), ..dir.hooks() };
    // On a busy machine the hook may be killed before its first line.
    let mut pid = String::new();
    while pid.is_empty() {
        let text = hooks
            .generate_with_hook("make", "db")
            .await
            .map_err(|failure| failure.cause)
            .map(|_| ())
            .unwrap_err()
            .to_string();
        assert_eq!(text, "it did not finish within 1 seconds and was killed");
        pid = fs::read_to_string(dir.0.path().join("pid")).unwrap_or_default();
    }
    let group = Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
    // The kernel needs a moment to remove the processes.
    tokio::time::timeout(Duration::from_secs(30), async {
        while rustix::process::test_kill_process_group(group).is_ok() && !all_dead(group) {
            tokio::task::yield_now().await;
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn a_request_to_a_database_that_stops_responding_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut source = Definition::new(Kind::Postgres);
    let address = listener.local_addr().unwrap().to_string();
    let credentials = [(Key::User, "admin"), (Key::Password, "pw"), (Key::Plain, "yes")];
    for (key, value) in [(Key::Endpoint, &*address)].into_iter().chain(credentials) {
        source.set(key, Zeroizing::new(value.to_owned()));
    }
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        // Accepts the login, and reports that the server is ready for a query.
        stream.write_all(b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I").await.unwrap();
        // Waits until the client has disconnected.
        let _ = stream.read_to_end(&mut Vec::new()).await;
    });
    let hooks = DirectoryHooks { timeout: Duration::from_secs(1), ..HooksDir::new().hooks() };
    let answer =
        hooks.query_source(source.to_bytes(), "app", SourceOperation::Withdraw(AccountStep::Disable, "app_1")).await;
    assert_eq!(answer.err().unwrap().to_string(), "it did not finish within 1 seconds");
    server.await.unwrap();
}

/// Whether no process of the group runs. Zombies, which wait for their parent, do not count.
fn all_dead(group: Pid) -> bool {
    let group = group.as_raw_nonzero().get().to_string();
    let stats = fs::read_dir("/proc").unwrap().filter_map(Result::ok);
    let mut stats = stats.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
    !stats.any(|stat| {
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        matches!(fields.as_slice(), [now, _, of, ..] if *of == group && *now != "Z")
    })
}

#[tokio::test]
async fn only_a_program_that_no_other_user_can_change_is_run() {
    let dir = HooksDir::with("printf x >&3");
    dir.put("loose", "printf x >&3", 0o722);
    dir.put("still", "printf x >&3", 0o600);
    symlink("make", dir.0.path().join("link")).unwrap();
    fs::create_dir(dir.0.path().join("dir")).unwrap();
    for (hook, expected) in [
        ("loose", "is writable by other users; run `chmod go-w"),
        ("still", "it failed with exit status: 126"),
        ("link", "is not a regular file"),
        ("dir", "is not a regular file"),
        ("nope", "cannot be used on this manager"),
        ("../make", "its name is not a valid file name"),
        ("..", "its name is not a valid file name"),
        ("", "its name is not a valid file name"),
    ] {
        let text = dir.run(hook).await.unwrap_err();
        assert!(text.contains(expected), "{hook}: {text}");
    }
    fs::set_permissions(dir.0.path(), Permissions::from_mode(0o777)).unwrap();
    assert!(dir.run("make").await.unwrap_err().contains("is writable by other users"));
}
