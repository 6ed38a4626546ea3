//! Checks runners: programs on a machine without a daemon get secrets with one token, and leave nothing behind.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use harness::issuer::Issuer;
use harness::process::{CommandOutput, Demo};
use harness::skip::installed_or_skip;
use harness::until::{exit_of, until};

use crate::binary;

const VALUE: &[u8] = b"runner-canary-51c0";

/// A cluster with the secrets `prod.db` and `test.db`, and quick heartbeats.
fn demo() -> Demo {
    let demo = Demo::empty(&binary());
    for name in ["prod.db", "test.db"] {
        demo.feed(&["secret", "create", name, "-"], VALUE).ok();
    }
    demo.run(&["swarm", "update", "--dispatcher-heartbeat", "1s"]).ok();
    demo
}

fn add(demo: &Demo, name: &str, options: &[&str]) -> String {
    let args = ["operator", "add", name, "--role", "runner", "--secret", "prod.*"];
    let output = demo.run(&[&args[..], options].concat());
    assert!(output.err.contains("only once"), "{}", output.err);
    output.ok().trim().to_owned()
}

/// A command on a machine without a daemon, with nothing but the token.
fn job(token: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(arguments).env_clear().env("PATH", "/usr/bin:/bin").env("WARDROOM_TOKEN", token);
    command
}

fn run(token: &str, arguments: &[&str]) -> CommandOutput {
    job(token, arguments).stdin(Stdio::null()).output().unwrap().into()
}

/// A shell below `wardroom run`, which executes one line after another.
struct Shell {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Shell {
    fn start(token: &str) -> Self {
        let script = "while read -r line; do eval \"$line\" 2>&1 | tr '\\n' ' '; echo; done";
        let mut process = job(token, &["run", "--secret", "prod.db", "--", "sh", "-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Self { process, output }
    }

    fn ask(&mut self, line: &str) -> String {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        self.output.read_line(&mut answer).unwrap();
        answer.trim().to_owned()
    }
}

/// The runners among the nodes, as the list shows them.
fn runners(demo: &Demo) -> Vec<String> {
    let nodes = demo.run(&["node", "ls", "--format", "json"]).json();
    let names = nodes.as_array().unwrap().iter().map(|node| node["hostname"].as_str().unwrap().to_owned());
    names.filter(|name| name.contains(" on ")).collect()
}

fn nothing_left(demo: &Demo) {
    until("the runner and its service are removed", || {
        let services = demo.run(&["service", "ls", "-q"]).ok();
        (runners(demo).is_empty() && services.is_empty()).then_some(())
    });
}

#[test]
fn a_program_gets_its_secrets_with_a_token_until_they_are_revoked() {
    let demo = demo();
    let token = add(&demo, "ci", &["--ttl", "1h"]);
    let mut shell = Shell::start(&token);
    let show = "cat $WARDROOM_SECRETS_DIR/prod.db";
    assert_eq!(shell.ask(show).as_bytes(), VALUE);
    assert_eq!(shell.ask("env | grep WARDROOM_TOKEN"), "", "the program does not inherit the token");
    assert!(matches!(&runners(&demo)[..], [name] if name.starts_with("ci on ")));
    let holders = demo.run(&["secret", "holders", "prod.db"]).ok();
    assert!(holders.contains("ci on "), "{holders}");

    demo.feed(&["secret", "rotate", "prod.db", "-", "--yes"], b"newer").ok();
    assert_eq!(shell.ask(show), "newer");
    demo.run(&["secret", "revoke", "prod.db", "--yes"]).ok();
    assert_eq!(shell.ask("ls $WARDROOM_SECRETS_DIR/"), "", "the file is erased when the command has ended");
    drop(shell.process.stdin.take());
    assert_eq!(exit_of(&mut shell.process).code(), Some(0));
    nothing_left(&demo);

    let audit = demo.run(&["audit", "ls", "--format", "json"]).ok();
    assert!(audit.contains("runner:ci") && !audit.contains(&token[token.len() - 25..]), "{audit}");
}

#[test]
fn a_killed_or_ended_runner_leaves_no_file() {
    let demo = demo();
    let token = add(&demo, "ci", &[]);
    let mut killed = Shell::start(&token);
    let dir = killed.ask("readlink -f $WARDROOM_SECRETS_DIR");
    assert!(Path::new(&dir).join("prod.db").exists());
    killed.process.kill().unwrap();
    exit_of(&mut killed.process);
    // The directory of the whole worker is gone, not only that of the task.
    let root = Path::new(&dir).parent().and_then(Path::parent).unwrap();
    until("the files are erased", || (!root.exists()).then_some(()));
    nothing_left(&demo);
    // The cluster cannot know that.
    assert!(demo.run(&["status"]).ok().contains("a lost job of runner ci on "));

    let mut ended = Shell::start(&token);
    assert_eq!(ended.ask("ls $WARDROOM_SECRETS_DIR/"), "prod.db");
    demo.run(&["operator", "rm", "ci", "--yes"]).ok();
    until("the runner has no file", || (!ended.ask("ls $WARDROOM_SECRETS_DIR/").contains("prod.db")).then_some(()));
    drop(ended.process.stdin.take());
    exit_of(&mut ended.process);
    nothing_left(&demo);
    run(&token, &["run", "--secret", "prod.db", "--", "true"]).refused(4, &["does not recognize this runner token"]);
}

#[test]
fn a_job_proves_its_identity_instead_of_a_stored_secret() {
    if !installed_or_skip("a_job_proves_its_identity_instead_of_a_stored_secret", "tools", &["openssl"]) {
        return;
    }
    let demo = demo();
    let issuer = Issuer::start();
    let options = ["--role", "runner", "--secret", "prod.*", "--issuer", &issuer.url, "--claim", "repository=org/*"];
    let token = demo.run(&[&["operator", "add", "ci"][..], &options].concat()).ok();
    let get_with = |token: &str, identity: &str| -> CommandOutput {
        let mut job =
            job(token.trim(), &["run", "--secret", "prod.db", "--", "sh", "-c", "env; cat $WARDROOM_SECRETS_DIR/*"]);
        job.env("WARDROOM_ID_TOKEN", identity).stdin(Stdio::null()).output().unwrap().into()
    };
    let get = |identity: &str| get_with(&token, identity);
    let job_of = |repository: &str| serde_json::json!({ "aud": "wardroom", "repository": repository });
    let output = get(&issuer.token(job_of("org/app")));
    assert!(
        output.out.ends_with("runner-canary-51c0") && !output.out.contains("ID_TOKEN"),
        "{}{}",
        output.out,
        output.err
    );
    get(&issuer.token(job_of("other/app"))).refused(4, &["may not use runner ci: its claim repository does not match"]);
    get(&Issuer::start().token(job_of("org/app"))).refused(4, &["no key of http://127.0.0.1"]);
    get("").refused(4, &["this job has no identity token", "id-token: write", "id_tokens"]);
    let add = |issuer: &str, claim: &str| {
        demo.line(&format!("operator add other --role runner --secret prod.db --issuer {issuer} --claim {claim}"))
    };
    for typo in ["/typo", "/"] {
        add(&format!("{}{typo}", issuer.url), "repository=org/app")
            .refused(7, &["cannot fetch the signing keys of", "identifies itself as"]);
    }
    let key = issuer.private_key();
    add(&issuer.url, &format!("repository=org/app --ca-file {}", key.display()))
        .refused(2, &["must not contain a private key"]);
    add(&issuer.url, "ref=refs/heads/main").refused(2, &["no claim restricts the owner"]);
    nothing_left(&demo);
}

#[test]
fn a_refusal_names_the_cause_and_the_next_step() {
    let demo = demo();
    let other = Demo::empty(&binary());
    let token = add(&demo, "ci", &[]);
    let get = |token: &str, secret: &str| run(token, &["run", "--secret", secret, "--", "true"]);
    get(&format!(" '{token}'\n"), "prod.db").ok();
    for outside in ["test.db", "no-such"] {
        get(&token, outside).refused(4, &[&format!("runner ci may not get secret {outside}, only prod.*")]);
    }
    get(&token, "prod.none").refused(3, &["secret not found: prod.none"]);
    let variables = run(&token, &["run", "--env-prefix", "prod.", "--", "sh", "-c", "printf %s \"$DB\""]);
    assert_eq!((variables.out.as_bytes(), variables.code), (VALUE, 0), "{}", variables.err);
    run(&token, &["run", "--env-prefix", "test.", "--", "true"]).refused(3, &["no secret name starts with test."]);

    demo.feed(&["secret", "create", "--template-driver", "golang", "prod.t", "-"], b"{{secret `no`}}").ok();
    get(&token, "prod.t").refused(1, &["cannot provide the secrets", "template"]);
    get("", "prod.db").refused(2, &["WARDROOM_TOKEN", "it is empty", "operator add"]);
    get(&token[..token.len() - 3], "prod.db").refused(2, &["WARDROOM_TOKEN", "truncated or modified", "operator add"]);
    let ours = token.rsplitn(3, '-');
    let theirs = add(&other, "ci", &[]);
    let secret = ours.take(2).collect::<Vec<_>>();
    let foreign = format!("{}-{}-{}", theirs.rsplitn(3, '-').nth(2).unwrap(), secret[1], secret[0]);
    get(&foreign, "prod.db").refused(4, &["another cluster", "nothing was sent"]);

    let short = add(&demo, "brief", &["--ttl", "1ms"]);
    get(&short, "prod.db").refused(4, &["the token of runner brief has expired", "operator renew brief"]);
    demo.run(&["swarm", "update", "--no-runners"]).ok();
    get(&token, "prod.db").refused(7, &["does not allow runners", "--runners"]);
    demo.run(&["swarm", "update", "--runners"]).ok();
    get(&token, "prod.db").ok();
    nothing_left(&demo);
}
