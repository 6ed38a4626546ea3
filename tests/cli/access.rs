//! Checks remote access: operators connect with their own certificates over TLS and through contexts, and all others
//! are refused.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use harness::process::{CommandOutput, Demo};
use harness::until::until;

use crate::binary;

/// The configuration of an operator on a machine without a daemon.
struct Person {
    config: tempfile::TempDir,
}

impl Person {
    fn new() -> Self {
        Self { config: tempfile::tempdir().unwrap() }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command
            .args(arguments)
            .env_remove("WARDROOM_HOST")
            .env_remove("WARDROOM_CONTEXT")
            .env_remove("WARDROOM_BUNDLE")
            .env("XDG_CONFIG_HOME", self.config.path())
            .env("XDG_STATE_HOME", self.config.path())
            .stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.command(arguments).output().unwrap().into()
    }

    fn dir(&self) -> PathBuf {
        self.config.path().join("wardroom")
    }
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// `wardroom://` with the addresses of the demo's managers.
fn managers(demo: &Demo) -> String {
    let nodes = demo.run(&["node", "ls", "--format", "json"]).json();
    let addresses: Vec<&str> = nodes
        .as_array()
        .unwrap()
        .iter()
        .filter(|node| node["role"] == "manager")
        .map(|node| node["address"].as_str().unwrap())
        .collect();
    format!("wardroom://{}", addresses.join(","))
}

fn add(demo: &Demo, dir: &Path, name: &str, role: &str) -> String {
    let out = dir.join(format!("{name}.bundle"));
    let out = out.to_str().unwrap().to_owned();
    demo.run(&["operator", "add", name, "--role", role, "--out", &out]).ok();
    out
}

#[test]
fn operators_connect_with_a_certificate_and_have_its_role() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let vera = add(&demo, dir.path(), "vera", "viewer");
    assert_eq!(mode(Path::new(&vera)), 0o600);
    demo.run(&["operator", "add", "vic", "--role", "admin", "--out", &vera]).refused(7, &["already exists", "--out"]);
    let other = dir.path().join("other");
    demo.run(&["operator", "add", "VERA", "--role", "admin", "--out", other.to_str().unwrap()])
        .refused(7, &["already exists"]);
    assert!(!other.exists(), "a refused command writes no file");

    let person = Person::new();
    person.run(&["context", "create", "look", "--bundle", &vera]).ok();
    person.run(&["context", "use", "look"]).ok();
    let status = person.run(&["status", "--format", "json"]).json();
    assert!(status["host"].as_str().unwrap().starts_with("wardroom://127.0.0."));
    assert!(person.run(&["status"]).ok().contains("(context look)"));
    person.run(&["secret", "rm", "nothing"]).refused(3, &["secret nothing not found"]);
    person.run(&["secret", "create", "x", &vera]).refused(4, &["Permission denied", "vera"]);
    person.run(&["swarm", "join-token", "worker"]).refused(4, &["Permission denied"]);
    person.run(&["backup", "create", "-"]).refused(2, &["cannot prompt for"]);
    person.run(&["swarm", "leave", "--force"]).refused(2, &["works only on this machine's daemon", "wardroom://"]);

    // Connects as an administrator, with `--host` and `--bundle`.
    let ada = add(&demo, dir.path(), "ada", "admin");
    let host = managers(&demo);
    let by_ada = |arguments: &[&str]| person.run(&[arguments, &["--host", &host, "--bundle", &ada]].concat());
    by_ada(&["secret", "create", "made_by_ada", &vera]).ok();
    let versions = demo.run(&["secret", "versions", "made_by_ada"]).ok();
    assert!(versions.contains("ada"), "{versions}");

    by_ada(&["operator", "rm", "vera"]).ok();
    person.run(&["secret", "ls"]).refused(4, &["Permission denied", "vera", "removed"]);
    let audit = demo.run(&["audit", "ls", "--format", "json"]).json().to_string();
    for word in ["operator.add", "operator.rm", "access.refuse", "denied"] {
        assert!(audit.contains(word), "{word} is not recorded");
    }
}

#[test]
fn a_renewal_replaces_a_certificate_or_token_and_keeps_the_limits() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| dir.path().join(name).to_str().unwrap().to_owned());
    let named = |name: &str| {
        let all = demo.line("operator ls --format json").json();
        all.as_array().unwrap().iter().find(|operator| operator["name"] == name).unwrap().clone()
    };
    let days_left = |end: &serde_json::Value| {
        let end: jiff::Timestamp = end.as_str().unwrap().parse().unwrap();
        (end.duration_since(jiff::Timestamp::now()).as_hours() + 12) / 24
    };
    demo.line("team create shop shop_*").ok();
    demo.line(&format!("operator add ben --role viewer --team shop --expiry 9d --out {old}")).ok();
    demo.line(&format!("operator renew -y ben --role runner --out {new}")).refused(2, &["person into a runner"]);
    demo.line(&format!("operator renew -y ben --out {old}")).refused(7, &["already exists"]);
    let host = managers(&demo);
    let person = Person::new();
    let with = |bundle: &str, line: &[&str]| person.run(&[line, &["--host", &host, "--bundle", bundle]].concat());
    with(&old, &["secret", "ls"]).ok();

    demo.line(&format!("operator renew -y ben --role operator --out {new}")).ok();
    with(&old, &["secret", "ls"]).refused(4, &["Permission denied"]);
    with(&new, &["secret", "create", "shop_db", "--generate", "9"]).ok();
    with(&new, &["secret", "create", "other", "--generate", "9"]).refused(4, &["team shop"]);
    demo.line("secret create shared --generate 9").ok();
    demo.line("service create -d --name shop_web --replicas 0 --secret shared -- true").ok();
    let exempt = |name| with(&new, &["secret", "update", "--label-add", "wardroom.sensitive=false", name]);
    exempt("shop_db").ok();
    exempt("shared").refused(4, &["team shop"]);
    assert_eq!(days_left(&named("ben")["certificate_not_after"]), 9);

    let first = demo.line("operator add ci --role runner --team shop --secret shop_d* --ttl 30d").ok();
    let second = demo.line("operator renew -y ci").ok();
    let runner = named("ci");
    assert_eq!((&runner["team"], &runner["secrets"][0]), (&"shop".into(), &"shop_d*".into()));
    assert_eq!(days_left(&runner["ends"]), 30);
    let job = |token: &str| -> CommandOutput {
        let mut job = demo.command(&["run", "--secret", "shop_db", "--", "true"]);
        job.env_remove("WARDROOM_HOST").env("WARDROOM_TOKEN", token.trim()).output().unwrap().into()
    };
    job(&second).ok();
    job(&first).refused(4, &["token"]);

    demo.line("operator renew ci").refused(2, &["--yes"]);
    let ada = add(&demo, dir.path(), "ada", "admin");
    person.run(&["context", "create", "own", "--bundle", &ada]).ok();
    person.run(&["--context", "own", "operator", "renew", "-y", "ada", "--out", &format!("{ada}2")]).ok();
    person.run(&["--context", "own", "secret", "ls"]).ok();
    with(&ada, &["secret", "ls"]).refused(4, &["renewed"]);

    demo.line("operator add cleo --role viewer --unix-user nobody").ok();
    demo.line("operator renew cleo").refused(2, &["Unix user", "operator update"]);
}

#[test]
fn a_connection_needs_a_bundle_and_the_right_cluster() {
    let ours = Demo::empty(&binary());
    let theirs = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let person = Person::new();
    let vera = add(&ours, dir.path(), "vera", "viewer");
    let host = managers(&ours);
    let elsewhere = managers(&theirs);
    let ask = |host: &str, bundle: &str| person.run(&["secret", "ls", "--host", host, "--bundle", bundle]);
    ask(&host, &vera).ok();
    person.run(&["secret", "ls", "--host", &host]).refused(2, &["requires a client certificate", "--bundle"]);
    // The bundle trusts only the root certificate of its own cluster.
    ask(&elsewhere, &vera).refused(1, &["is intercepted", "do not continue"]);
    let one_of_ours = format!("wardroom://127.0.0.1:9,{}", host.strip_prefix("wardroom://").unwrap());
    ask(&one_of_ours, &vera).ok();

    std::fs::set_permissions(&vera, std::fs::Permissions::from_mode(0o644)).unwrap();
    ask(&host, &vera).refused(1, &["other users can read", "chmod 600"]);
    let rubbish = dir.path().join("rubbish");
    std::fs::write(&rubbish, "rubbish").unwrap();
    std::fs::set_permissions(&rubbish, std::fs::Permissions::from_mode(0o600)).unwrap();
    ask(&host, rubbish.to_str().unwrap()).refused(1, &["not an operator bundle"]);
    ask(&host, "/nonexistent/bundle").refused(1, &["/nonexistent/bundle"]);
}

#[test]
fn a_console_attaches_through_a_context() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let person = Person::new();
    let vera = add(&demo, dir.path(), "vera", "viewer");
    person.run(&["context", "create", "far-away", "--bundle", &vera]).ok();
    let config = person.config.path().to_str().unwrap();
    let environment = [("XDG_CONFIG_HOME", config), ("XDG_STATE_HOME", config), ("WARDROOM_HOST", "")];
    let mut console = harness::terminal::Terminal::open(&binary(), &["--context", "far-away"], &environment, 30, 100);
    console.shows("3/3 managers");
    console.keys(":q\r");
    assert_eq!(console.ended(), 0);
}

#[test]
fn contexts_are_created_used_and_removed() {
    let person = Person::new();
    let created = person.run(&["context", "create", "lab", "--host", "unix:///nonexistent/w.sock"]);
    assert_eq!((created.out.as_str(), created.code), ("lab\n", 0), "{}", created.err);
    assert!(created.err.contains("Successfully created context \"lab\""));
    assert_eq!((mode(&person.dir()), mode(&person.dir().join("contexts.json"))), (0o700, 0o600));
    person.run(&["context", "create", "lab", "--host", "unix:///x"]).refused(7, &["already exists"]);
    person.run(&["context", "create", "bare"]).refused(2, &["--host"]);
    person.run(&["context", "create", "far", "--host", "wardroom://a"]).refused(2, &["--bundle"]);
    person.run(&["context", "use", "labb"]).refused(3, &["does not exist", "lab"]);
    person.run(&["context", "use", "lab"]).ok();
    assert_eq!(person.run(&["context", "ls", "-q"]).ok(), "default\nlab\n");
    assert!(person.run(&["context", "ls"]).ok().contains("lab *"));
    person.run(&["secret", "ls"]).refused(1, &["unix:///nonexistent/w.sock"]);
    let overridden = person.command(&["context", "use", "lab"]).env("WARDROOM_HOST", "unix:///y").output().unwrap();
    assert!(CommandOutput::from(overridden).err.contains("WARDROOM_HOST environment variable overrides"));

    person.run(&["context", "rm", "lab", "nope"]).refused(1, &["is in use", "does not exist"]);
    person.run(&["context", "rm", "-f", "lab"]).ok();
    assert_eq!(person.run(&["context", "ls", "-q"]).ok(), "default\n");
    person.run(&["--context", "lab", "secret", "ls"]).refused(3, &["context \"lab\" does not exist"]);

    // A file that other users can write is refused.
    person.run(&["context", "create", "lab", "--host", "unix:///x"]).ok();
    let file = person.dir().join("contexts.json");
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o666)).unwrap();
    person.run(&["secret", "ls"]).refused(1, &["writable by other users", "chmod"]);
    until("the file is private again", || std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).ok());
    assert!(person.run(&["context", "ls", "-q"]).ok().contains("lab"));
}

#[test]
fn an_operator_changes_no_source_and_every_refusal_is_recorded() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let bundle = add(&demo, dir.path(), "op", "operator");
    let host = managers(&demo);
    let person = Person::new();
    demo.line("source add ca certificate").ok();
    for line in ["secret revoke source/ca --yes", "source rm ca", "secret update --label-add a=b source/ca"] {
        let args: Vec<&str> = ["--host", &host, "--bundle", &bundle].into_iter().chain(line.split(' ')).collect();
        person.run(&args).refused(4, &["may not change or remove a source"]);
    }
    demo.line("secret revoke source/ca --yes").refused(7, &["holds the credentials of source ca", "source rm ca"]);
    demo.line("secret create tls --max-age 30d --from ca:a.example.org").ok();
    demo.line("swarm update --refuse-env").ok();
    demo.line("run --env A=tls -- true").refused(7, &["does not allow secrets in environment variables"]);
    until("all refusals are recorded", || {
        let records = demo.line("audit ls --format json").ok();
        ["RevokeSecret", "RemoveSecret", "UpdateSecret", "does not allow secrets in environment"]
            .iter()
            .all(|text| records.contains(text))
            .then_some(())
    });
}

#[test]
fn a_copy_in_another_team_keeps_the_report_open_and_stays_hidden_from_a_member() {
    let demo = Demo::empty(&binary());
    demo.line("team create shop shop_*").ok();
    for name in ["shop_key", "ads_key"] {
        demo.feed(&["secret", "create", name, "-"], b"Zq8vT2mBx4Kd77Lm").ok();
    }
    let (person, host) = (Person::new(), managers(&demo));
    let bundle = person.config.path().join("ben.pem").display().to_string();
    demo.line(&format!("operator add ben --role operator --team shop --out {bundle}")).ok();
    let as_member =
        |line: &str| person.run(&Vec::from_iter(line.split(' ').chain(["--host", &host, "--bundle", &bundle])));
    let (revoke, report) = (as_member("secret revoke shop_key --yes"), as_member("secret exposure shop_key@1").ok());
    assert!(revoke.code == 0 && !(revoke.out + &revoke.err + &report).contains("ads_key"));
    assert!(report.contains("Copies in other teams are hidden"), "{report}");
    assert!(demo.line("secret exposure shop_key@1").ok().contains("it is also in ads_key@1"));
}
