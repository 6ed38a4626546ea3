//! Lists the commands that fill a demo. Its services are local processes that read their secret files.

use wardroom_commands::advice::quoted;

use super::file::{Line, Outcome};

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

const SECRETS: [&str; 17] = [
    "secret create jwt_key --generate 24 --label team=platform --max-age 30d",
    "secret create api_token --generate 40 --label team=platform --max-age 20d --rotate-generate 40",
    "secret create session_key --generate 64 --label team=web --max-age 1m --rotate-generate 64",
    "secret create tracking_key --generate 20 --label team=web",
    "secret create payment_key --generate 32 --label team=shop",
    "source add services certificate",
    "secret create tls_key --from services:shop.example --max-age 1d --label team=platform",
    "config create web_conf web-1.conf",
    "config rotate -y web_conf web.conf",
    "operator add ada --role admin --save-context",
    "team create shop shop_* staging.*",
    "operator add ben --role operator --team shop --expiry 48h --save-context",
    "operator add cleo --role viewer --save-context",
    "operator add ci --role runner --secret staging.* --ttl 30d",
    "--context ada secret rotate -y jwt_key --generate 24",
    "--context ada env import -y prod prod.env",
    "--context ben env import -y staging staging.env",
];

struct SampleService {
    name: &'static str,
    options: &'static str,
    /// Each is the value of `--secret`, and ends with the target.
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

pub fn lines() -> Vec<Line> {
    let line = |outcome, text: &str| Line { words: shlex::split(text).expect("a test reads every sample"), outcome };
    let mut lines: Vec<Line> = SECRETS.iter().map(|text| line(Outcome::Success, text)).collect();
    lines.extend(SERVICES.iter().map(|service| line(Outcome::Success, &service.command())));
    lines.push(line(Outcome::Success, "--context ada stack deploy -c shop.yml shop"));
    lines.push(line(Outcome::Refusal, "--context cleo secret rm jwt_key"));
    // Last, so that it travels to running tasks while a newcomer has the first look at the map.
    lines.push(line(Outcome::Success, "secret rotate -y jwt_key --generate 24"));
    lines
}

impl SampleService {
    fn command(&self) -> String {
        let Self { name, options, grants } = self;
        let secrets = grants.iter().map(|grant| format!("--secret {grant}")).collect::<Vec<_>>().join(" ");
        let script = self.script();
        format!("service create -d --name {name} --update-monitor 1s {options} {secrets} -- sh -c {}", quoted(&script))
    }

    /// A shell script that reads its secret files repeatedly, as a program does that opens connections. It prints a
    /// line for each new value, and fails if a file is missing. SIGHUP makes it read at once. The files are at
    /// `/run/secrets` if the task has its own mount namespace, otherwise in the folder that the variable names.
    fn script(&self) -> String {
        let targets: Vec<&str> = self.grants.iter().filter_map(|grant| grant.rsplit('=').next()).collect();
        [
            "dir=\"${WARDROOM_SECRETS_DIR:-/run/secrets}\"; trap : HUP; while :; do now=;",
            &format!("for file in {}; do", targets.join(" ")),
            "[ -r \"$dir/$file\" ] || exit 1; set -- $(cksum < \"$dir/$file\"); now=\"$now $file:$1\";",
            "case \"$seen \" in *\" $file:$1 \"*) ;; *) echo \"$file: reads a value of $2 bytes\" ;; esac;",
            "done; seen=$now; sleep 5 & wait $!; done",
        ]
        .join(" ")
    }
}

#[cfg(test)]
mod tests {
    use wardroom_commands::nouns::grammar;

    #[test]
    fn every_sample_is_a_command() {
        for line in super::lines() {
            let parsed = grammar::parser().try_get_matches_from(["wardroom".to_owned()].iter().chain(&line.words));
            assert!(parsed.is_ok(), "{line:?}: {parsed:?}");
        }
    }
}
