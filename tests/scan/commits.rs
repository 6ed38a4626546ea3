//! Keeps values out of git commits: `scan --staged`, its hook for `pre-commit`, and the warning of `env import`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixListener;
use std::process::{Command, Stdio};

use harness::process::{CommandOutput, Demo};
use harness::skip::installed_or_skip;
use serde_json::Value;

use crate::binary;

const VALUE: &str = "Zq8-vT2mB_x4Kd";
const NOT_SCANNED: &str = "the staged files were not scanned";

/// A home directory with the new repository `app`, and the file `leak.env` beside it.
struct Developer {
    home: tempfile::TempDir,
    host: String,
}

impl Developer {
    fn new(host: String) -> Self {
        let developer = Self { home: tempfile::tempdir().unwrap(), host };
        let home = developer.home.path();
        std::fs::create_dir(home.join("app")).unwrap();
        std::fs::create_dir(home.join("bin")).unwrap();
        std::os::unix::fs::symlink(binary(), home.join("bin/wardroom")).unwrap();
        std::fs::write(home.join("leak.env"), format!("HOST=db\nPW={VALUE}\n")).unwrap();
        std::fs::write(home.join(".gitconfig"), "[user]\nname = t\nemail = t@example.org\n").unwrap();
        developer.run("git init -q").ok();
        developer
    }

    /// Runs a script in the repository.
    fn run(&self, script: &str) -> CommandOutput {
        let home = self.home.path();
        Command::new("sh")
            .args(["-ec", script])
            .current_dir(home.join("app"))
            .env_clear()
            .env("PATH", format!("{}/bin:{}", home.display(), std::env::var("PATH").unwrap()))
            .env("HOME", home)
            .env("WARDROOM_HOST", &self.host)
            .stdin(Stdio::null())
            .output()
            .unwrap()
            .into()
    }

    /// The staged files with a value, after this script.
    #[track_caller]
    fn leaks_after(&self, script: &str) -> Vec<String> {
        let output = self.run(&format!("{script}\nwardroom scan --staged --format json"));
        let found: Value = serde_json::from_str(&output.out).expect(&output.err);
        let leaks = found["leaks"].as_array().expect(&output.err);
        assert_eq!(output.code, i32::from(!leaks.is_empty()), "{}", output.err);
        leaks.iter().map(|leak| leak["place"].as_str().unwrap().to_owned()).collect()
    }
}

fn with_cluster() -> (Demo, Developer) {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], VALUE.as_bytes()).ok();
    let developer = Developer::new(demo.host());
    (demo, developer)
}

#[test]
fn pre_commit_stops_the_commit_that_adds_a_value_and_passes_the_one_that_removes_it() {
    if !installed_or_skip("the hook for pre-commit", "pre-commit", &["git", "pre-commit"]) {
        return;
    }
    let (_demo, developer) = with_cluster();
    let hooks = concat!(env!("CARGO_MANIFEST_DIR"), "/../.pre-commit-hooks.yaml");
    let install = format!(
        r#"git init -q ~/hooks; cp '{hooks}' ~/hooks; git -C ~/hooks add .; git -C ~/hooks commit -qm Hooks
        echo "repos: [{{repo: $HOME/hooks, rev: '$(git -C ~/hooks rev-parse HEAD)', hooks: [id: wardroom-scan]}}]" \
            > .pre-commit-config.yaml
        pre-commit install; echo HOST=db > app.env; git add ."#
    );
    developer.run(&install).ok();
    developer.run("git commit -m First").refused(0, &["Passed", "no secret value found"]);

    let stopped = developer.run("cp ~/leak.env app.env; git commit -am Add");
    assert!(!stopped.err.contains(VALUE));
    stopped.refused(1, &["Failed", "app.env", "found values of db"]);
    assert_eq!(developer.run("git log --format=%s").ok(), "First\n");

    developer.run("WARDROOM_HOST=unix://$HOME/none git commit -am Offline").refused(0, &[NOT_SCANNED]);
    developer.run("echo HOST=db > app.env; git commit -am Remove").refused(0, &["Passed", "no secret value found"]);
    assert_eq!(developer.run("git log --format=%s").ok(), "Remove\nOffline\nFirst\n");
}

#[test]
fn the_index_is_searched_and_not_the_work_tree_or_the_history() {
    const NONE: [&str; 0] = [];
    if !installed_or_skip("the_index_is_searched_and_not_the_work_tree_or_the_history", "tools", &["git"]) {
        return;
    }
    let (_demo, developer) = with_cluster();
    assert_eq!(developer.leaks_after("mkdir sub; echo a > sub/a; git add .; cp ~/leak.env sub/a"), NONE);
    assert_eq!(developer.leaks_after("git add .; echo a > sub/a"), ["sub/a"], "before the first commit");
    assert_eq!(developer.leaks_after("git commit -qm First; git checkout -q ."), NONE);
    assert_eq!(developer.leaks_after("echo more >> sub/a; git add ."), ["sub/a"], "the whole file counts");
    let rename = "git reset -q --hard; git mv sub/a b; git config diff.relative true; mkdir -p sub; cd sub";
    assert_eq!(developer.leaks_after(rename), ["b"]);
    assert_eq!(developer.leaks_after("git rm -qf b"), NONE);
    let submodule = "git init -q lib; cp ~/leak.env lib; git -C lib add .; git -C lib commit -qm Lib; git add lib";
    assert_eq!(developer.leaks_after(submodule), NONE);
    let worktree = "git worktree add -q ../tree; cd ../tree; gzip < ~/leak.env > c.gz; git add .";
    assert_eq!(developer.leaks_after(worktree), ["c.gz"]);

    // `git commit --all` stages into another index.
    let hook = "mkdir -p .git/hooks; cd .git/hooks; printf '#!/bin/sh\\nwardroom scan --staged\\n' > pre-commit";
    developer.run(&format!("echo d > d; git add d; {hook}; chmod +x pre-commit")).ok();
    developer.run("cp ~/leak.env d; git commit -am All").refused(1, &["found values of db", "stage them again"]);
    developer.run("git commit -m Staged").ok();
}

#[test]
fn odd_names_and_files_that_cannot_be_searched() {
    if !installed_or_skip("odd_names_and_files_that_cannot_be_searched", "tools", &["git"]) {
        return;
    }
    let (_demo, developer) = with_cluster();
    developer.run("printf 'PK\\3\\4' > a.zip; git add .").ok();
    let output = developer.run("wardroom scan --staged");
    assert!(!output.err.contains("no secret value found"), "{}", output.err);
    output.refused(0, &["cannot search a.zip"]);

    let names: [&[u8]; 5] = [b"-n", b":1:a b", b"HEAD", b"line\nbreak\x1b[2J", b"not utf-8 \xff"];
    let home = developer.home.path();
    for name in names {
        std::fs::copy(home.join("leak.env"), home.join("app").join(OsStr::from_bytes(name))).unwrap();
    }
    assert_eq!(developer.leaks_after("git add ."), names.map(String::from_utf8_lossy));
    assert!(!developer.run("wardroom scan --staged").out.contains('\x1b'));
    developer.run("cd ..; wardroom scan --staged").refused(1, &["not a git repository"]);
    developer.run("wardroom scan --staged .").refused(2, &["--staged"]);
    developer.run("rm -r .git/objects/??; wardroom scan --staged").refused(1, &["git fsck"]);
}

#[test]
fn without_a_cluster_the_commit_passes_with_a_warning() {
    if !installed_or_skip("without_a_cluster_the_commit_passes_with_a_warning", "tools", &["git"]) {
        return;
    }
    let developer = Developer::new(String::new());
    developer.run("cp ~/leak.env .; git add .").ok();
    let _never_answers = UnixListener::bind(developer.home.path().join("silent")).unwrap();
    for (socket, reason) in [("none", "cannot connect"), ("silent", "")] {
        let output =
            developer.run(&format!("timeout 9 wardroom scan --staged --format json --host unix://$HOME/{socket}"));
        assert!(output.err.contains(NOT_SCANNED) && output.err.contains(reason), "{}", output.err);
        let answer = output.json();
        assert!(answer["skipped"].is_string() && answer.get("leaks").is_none(), "{answer}");
    }
    developer.run("wardroom scan --host unix://$HOME/none .").refused(1, &["cannot connect"]);
    developer.run("wardroom scan --staged --host wardroom://127.0.0.1:1 --bundle typo").refused(1, &["typo"]);
}

#[test]
fn env_import_warns_of_a_file_that_can_be_committed() {
    if !installed_or_skip("env_import_warns_of_a_file_that_can_be_committed", "tools", &["git"]) {
        return;
    }
    let (_demo, developer) = with_cluster();
    let warning = |script: &str, file: &str| {
        let output = developer.run(&format!("{script}\nwardroom env import prod {file} --plan"));
        assert_eq!(output.code, 0, "{}", output.err);
        output.err.lines().find(|line| line.contains(".gitignore")).unwrap_or_default().to_owned()
    };
    assert_eq!(warning("", "~/leak.env"), "");
    assert!(warning("mkdir sub; cp ~/leak.env sub/.env; cd ..", "app/sub/.env").contains("is not ignored"));
    assert_eq!(warning("cp ~/leak.env ./-", "- < ~/leak.env"), "");
    assert_eq!(warning("echo .env > .gitignore", "sub/.env"), "");
    assert!(warning("git add -f sub/.env", "sub/.env").contains("git rm --cached"));
    assert_eq!(warning("git rm -q --cached sub/.env", "sub/.env"), "");
}

#[test]
fn the_message_names_the_command_that_exempts_a_secret() {
    if !installed_or_skip("a secret that is not sensitive", "tools", &["git"]) {
        return;
    }
    let demo = Demo::reused(&binary());
    demo.feed(&["env", "import", "prod", "-", "--yes"], b"TZ=America/Los_Angeles\nAWS_REGION=eu-central-1\n").ok();
    let developer = Developer::new(demo.host());
    developer.run("echo 'region = eu-central-1' > main.tf; git add .; echo America/Los_Angeles > ~/zone").ok();
    for (scan, skipped) in
        [("wardroom scan --staged", "skipped 1 secret "), ("wardroom scan ~/zone", "skipped 2 secrets ")]
    {
        let stopped = developer.run(scan);
        assert_eq!(stopped.code, 1, "{}", stopped.err);
        developer.run(stopped.err.rsplit('`').nth(1).expect(&stopped.err)).ok();
        developer.run(scan).refused(0, &[skipped, "prod.AWS_REGION", "no secret value found"]);
    }
    let records = demo.line("audit ls --filter object=prod.TZ --format json").ok();
    assert!(records.contains("sensitive true -> false"), "{records}");
    demo.line("secret update --label-rm wardroom.sensitive prod.AWS_REGION").ok();
    assert_eq!(developer.leaks_after(""), ["main.tf"]);
}
