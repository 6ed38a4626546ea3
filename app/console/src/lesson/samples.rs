//! Lists the commands that fill a demo. Its services are local processes that read their secret files.

use std::path::PathBuf;
use std::time::Duration;

use wardroom_commands::advice::quoted;

use super::file::{CommandLine, Outcome};

const STACK: &str = "\
services:
  cart:
    x-wardroom: {executor: process}
    command: [sleep, '1000000']
    deploy: {replicas: 2}
    secrets: [payment_key]
  search:
    x-wardroom: {executor: process}
    command: [sleep, '1000000']
    secrets: [payment_key]
secrets:
  payment_key: {external: true}
";

const FILES: [(&str, &str); 5] = [
    ("shop.yml", STACK),
    ("web-1.conf", "listen 8080\nworkers 2\nlog_level debug\ndatabase db.internal:5432\n"),
    ("web.conf", "listen 8080\nworkers 4\nlog_level info\ndatabase db.internal:5432\n"),
    (
        "staging.env",
        "DATABASE_URL=postgres://db.staging.internal/shop\nMAIL_FROM=test@shop.example\nDEBUG_USER=tester\n",
    ),
    ("prod.env", "DATABASE_URL=postgres://db.internal/shop\nMAIL_FROM=orders@shop.example\n"),
];

/// How old a new demo pretends to be. Its sample history starts this far in the past.
pub const DEMO_AGE: Duration = days(30);

/// The commands that make up a demo's history, each with how long ago it pretends to have run.
///
/// Some fall within the last day, because that is the period that the audit chart shows at first. No secret may come
/// close to its maximum age, because a console that is already open judges ages by the real clock.
const HISTORY: [(Duration, &str); 22] = [
    (DEMO_AGE, "operator add ada --role admin --save-context"),
    (DEMO_AGE, "secret create payment_key --generate 32 --label team=shop"),
    (days(28), "secret create tracking_key --generate 20 --label team=web"),
    (days(25), "config create web_conf web-1.conf"),
    (days(22), "operator add cleo --role viewer --save-context"),
    (days(19), "--context ada secret rotate -y payment_key --generate 32 --erase-old"),
    (days(17), "secret create api_token --generate 40 --label team=platform --max-age 20d --rotate-generate 40"),
    (days(15), "secret create jwt_key --generate 24 --label team=platform --max-age 30d"),
    (days(10), "config rotate -y web_conf web.conf"),
    (days(8), "--context ada secret rotate -y jwt_key --generate 24"),
    (days(6), "--context ada env import -y prod prod.env"),
    (days(4), "secret rotate -y api_token --generate 40"),
    (hours(21), "--context ada secret rotate -y tracking_key --generate 20 --erase-old"),
    (hours(17), "team create shop shop_* staging.*"),
    (hours(14), "! --context cleo secret rm jwt_key"),
    (hours(7), "--context ada secret rotate -y payment_key --generate 32 --erase-old"),
    (NOW, "operator add ci --role runner --secret staging.* --ttl 30d"),
    (NOW, "operator add ben --role operator --team shop --expiry 48h --save-context"),
    (NOW, "--context ben env import -y staging staging.env"),
    (NOW, "secret create session_key --generate 64 --label team=web --max-age 1m --rotate-generate 64"),
    (NOW, "source add services certificate"),
    (NOW, "secret create tls_key --from services:shop.example --max-age 1d --label team=platform"),
];

const NOW: Duration = Duration::ZERO;

const fn hours(count: u64) -> Duration {
    Duration::from_secs(count * 3_600)
}

const fn days(count: u64) -> Duration {
    hours(count * 24)
}

/// A command, and how long ago it appears to have run in a new demo.
pub struct DatedLine {
    pub ago: Duration,
    pub line: CommandLine,
}

struct SampleService {
    name: &'static str,
    options: &'static str,
    /// The values for `--secret`. Each must end with its `target=`, because `script` takes the file name from there.
    grants: &'static [&'static str],
}

const SERVICES: [SampleService; 4] = [
    SampleService {
        name: "web",
        options: "--replicas 3 --config web_conf",
        grants: &[
            "source=jwt_key,on-change=signal,target=jwt_key",
            "source=session_key,mode=0400,on-change=swap,target=session_key",
        ],
    },
    SampleService {
        name: "api",
        options: "--replicas 2",
        grants: &[
            "source=jwt_key,mode=0440,on-change=signal,target=jwt/key",
            "source=api_token,mode=0400,on-change=restart,target=token",
        ],
    },
    SampleService {
        name: "mail",
        options: "",
        grants: &["source=tracking_key,mode=0400,on-change=swap,target=tracking_key"],
    },
    SampleService {
        name: "edge",
        options: "--mode global",
        grants: &["source=tls_key,mode=0400,on-change=signal,target=tls.pem"],
    },
];

pub fn files() -> Vec<(String, String)> {
    FILES.iter().map(|(name, content)| ((*name).to_owned(), (*content).to_owned())).collect()
}

/// Returns the commands that fill a demo with sample secrets and services, oldest first.
pub fn lines() -> Vec<DatedLine> {
    let mut lines: Vec<DatedLine> = HISTORY.iter().map(|(ago, text)| dated_line(*ago, text)).collect();
    lines.extend(SERVICES.iter().map(|service| dated_line(NOW, &service.command())));
    lines.push(dated_line(NOW, "--context ada stack deploy -c shop.yml shop"));
    // This rotation comes last, so that a new user sees it being delivered to running tasks on the map.
    lines.push(dated_line(NOW, "secret rotate -y jwt_key --generate 24"));
    lines
}

/// Returns the commands that give a new demo an alert receiver, two backups and a change of leader.
///
/// They run once, and not again when the user resets the demo. They are allowed to fail, because a single manager
/// cannot step down, and some file systems do not allow running the alert hook.
pub fn cluster_history(files: &DemoFiles) -> Vec<DatedLine> {
    let alert_hook = files.alert_hook;
    let history = [
        (days(27), format!("alert add on-call hook --program {alert_hook}")),
        (days(12), backup_command(files, "first.age")),
        (hours(10), backup_command(files, "second.age")),
        // This comes last, because a leader cannot step down in the first 600 ms of its term.
        (hours(3), "swarm step-down".to_owned()),
    ];
    history.into_iter().map(|(ago, text)| DatedLine { ago, line: line(Outcome::Any, &text) }).collect()
}

fn backup_command(files: &DemoFiles, file_name: &str) -> String {
    let path = files.backups.join(file_name).display().to_string();
    format!("backup create --recipient {} {}", files.backup_recipient, quoted(&path))
}

/// The hook, key and directory that a new demo provides for its sample alert receiver and its sample backups.
pub struct DemoFiles {
    pub alert_hook: &'static str,
    pub backup_recipient: String,
    pub backups: PathBuf,
}

/// Parses a sample command, which should appear to have run `ago` before now. A leading `! ` means that the cluster
/// must refuse it.
fn dated_line(ago: Duration, text: &str) -> DatedLine {
    match text.strip_prefix("! ") {
        Some(refused) => DatedLine { ago, line: line(Outcome::Refusal, refused) },
        None => DatedLine { ago, line: line(Outcome::Success, text) },
    }
}

fn line(outcome: Outcome, text: &str) -> CommandLine {
    CommandLine { args: shlex::split(text).expect("a test reads every sample"), outcome }
}

impl SampleService {
    fn command(&self) -> String {
        let Self { name, options, grants } = self;
        let secrets = grants.iter().map(|grant| format!("--secret {grant}")).collect::<Vec<_>>().join(" ");
        let script = self.script();
        format!("service create -d --name {name} --update-monitor 1s {options} {secrets} -- sh -c {}", quoted(&script))
    }

    /// Returns a shell script that rereads its secret files regularly, like a program that opens new connections. It
    /// prints a line for each new value, and fails if a file is missing. SIGHUP makes it read at once. The files are in
    /// `/run/secrets` if the task has its own mount namespace, and otherwise in `WARDROOM_SECRETS_DIR`.
    ///
    /// The shell opens the files itself and leaves no child behind, which proves that it has dropped an old value.
    fn script(&self) -> String {
        // Each grant ends with `target=FILE`.
        let targets: Vec<&str> = self.grants.iter().filter_map(|grant| grant.rsplit('=').next()).collect();
        [
            "dir=\"${WARDROOM_SECRETS_DIR:-/run/secrets}\"; trap : HUP; while :; do now=;",
            &format!("for file in {}; do", targets.join(" ")),
            "[ -r \"$dir/$file\" ] || exit 1; { set -- $(cksum); } < \"$dir/$file\"; now=\"$now $file:$1\";",
            "case \"$seen \" in *\" $file:$1 \"*) ;; *) echo \"$file: reads a value of $2 bytes\" ;; esac;",
            "done; seen=$now; sleep 5 & wait $! || kill $!; done",
        ]
        .join(" ")
    }
}

#[cfg(test)]
mod tests {
    use wardroom_commands::nouns::grammar;

    use super::*;

    #[test]
    fn every_sample_is_a_command() {
        let files = DemoFiles { alert_hook: "log", backup_recipient: "age1".to_owned(), backups: "/a b's".into() };
        assert!(lines().is_sorted_by(|first, next| first.ago >= next.ago));
        for DatedLine { line, .. } in lines().into_iter().chain(cluster_history(&files)) {
            let parsed = grammar::parser().try_get_matches_from(["wardroom".to_owned()].iter().chain(&line.args));
            assert!(parsed.is_ok(), "{line:?}: {parsed:?}");
        }
    }
}
