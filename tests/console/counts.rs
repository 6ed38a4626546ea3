//! Makes random changes to a cluster with more secrets and audit records than the console gets at once, and compares
//! the numbers on its screens with the JSON of the command line. `FIRST_SEED` chooses other changes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};

use harness::process::Demo;
use harness::terminal::Terminal;
use serde_json::Value;

use crate::binary;

/// The console reads secrets in pages of 1,000, and its stream begins with 1,000 audit records.
const SECRETS_PER_GROUP: usize = 350;
const GROUPS: [&str; 3] = ["ident", "pay", "shop"];
/// Together they read so many secrets that the map folds them.
const SERVICES: usize = 6;
const GRANTS_PER_SERVICE: usize = 14;
const ROUNDS: usize = 2;
const CHANGES_PER_ROUND: usize = 6;

struct Scene {
    demo: Demo,
    random: u64,
    /// The number of secrets that were granted or revoked. The next one is neither.
    used: usize,
}

impl Scene {
    fn pick(&mut self, choices: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.random >> 33).unwrap() % choices
    }

    fn json(&self, line: &str) -> Value {
        self.demo.line(&format!("{line} --format json")).json()
    }

    fn unused_secret(&mut self) -> String {
        self.used += 1;
        format!("{}.KEY_{}", GROUPS[self.pick(GROUPS.len())], self.used)
    }

    fn create_service(&mut self, name: &str) {
        let mut line = format!("service create -d --name {name} --update-monitor 10ms --replicas {}", 1 + self.pick(2));
        for _ in 0..GRANTS_PER_SERVICE {
            write!(line, " --secret source={},on-change=swap", self.unused_secret()).unwrap();
        }
        self.demo.line(&format!("{line} -- sleep 600")).ok();
    }

    fn change(&mut self) {
        let services = self.json("service ls");
        let [one, other] = [self.pick(SERVICES), self.pick(SERVICES)].map(|at| &services[at]);
        let service = text(&one["name"]);
        let granted = text(&other["secrets"][self.pick(list(&other["secrets"]).len())]);
        let has_it = list(&one["secrets"]).contains(&granted.into());
        let line = match self.pick(6) {
            0 => format!("secret rotate -y {granted} --generate 16"),
            1 => format!("secret revoke -y {granted}"),
            2 => format!("secret rm {}", self.unused_secret()),
            3 => format!("service scale {service}={}", 1 + self.pick(3)),
            _ if has_it => format!("service update --secret-rm {granted} {service}"),
            _ => format!("service update --secret-add source={granted},on-change=swap {service}"),
        };
        self.demo.line(&line).ok();
    }

    /// The number of files of each granted secret, once every task has its files.
    fn files_by_secret(&self) -> BTreeMap<String, u64> {
        let mut files = BTreeMap::new();
        for service in list(&self.json("service ls")) {
            for secret in list(&service["secrets"]) {
                *files.entry(text(secret).to_owned()).or_default() += figure(&service["running"]);
            }
        }
        files
    }

    fn home(&self) -> Vec<String> {
        let status = self.json("status");
        let files = self.files_by_secret();
        let held = figure(&status["files_held"]);
        let workers = &status["workers"];
        let mut expected = vec![
            format!("{0} of {0} managers", list(&status["managers"]).len()),
            format!("{} of {} workers", workers["ready"], workers["known"]),
            format!("every file in memory is verified {held} of {held} "),
            format!("audit log is intact {}", count(figure(&self.json("audit verify")["records"]), "record")),
            format!("+{} not on a worker", figure(&status["secrets"]) - files.len() as u64),
        ];
        expected.extend(list(&status["attention"]).iter().map(|finding| text(finding).to_owned()));
        for group in GROUPS {
            let files: Vec<u64> =
                files.iter().filter(|(name, _)| name.starts_with(group)).map(|(_, count)| *count).collect();
            expected.push(format!("{group}.* {} ● {} ", files.len(), files.iter().sum::<u64>()));
        }
        expected
    }

    /// Where the secret is that the map has selected.
    fn headline(&self, screen: &str) -> Vec<String> {
        let before = screen.split_once(" is in ").or_else(|| screen.split_once(" is not on any worker"));
        let Some(secret) = before.and_then(|(before, _)| before.rsplit(' ').next()) else {
            return vec!["a headline".to_owned()];
        };
        let holders = self.json(&format!("secret holders {secret}"));
        let present: Vec<&Value> = list(&holders).iter().filter(|file| file["state"] == "present").collect();
        let workers: BTreeSet<&str> = present.iter().map(|file| text(&file["node_id"])).collect();
        vec![match present.len() {
            0 => format!("{secret} is not on any worker"),
            files => format!("{secret} is in {} on {} of ", count(files, "file"), workers.len()),
        }]
    }

    fn grants(&self) -> Vec<String> {
        let services = self.json("service ls");
        let grants: usize = list(&services).iter().map(|service| list(&service["secrets"]).len()).sum();
        let (granted, secrets) = (self.files_by_secret().len(), figure(&self.json("status")["secrets"]));
        let [grants, services] = [count(grants, "grant"), count(list(&services).len(), "service")];
        vec![format!(" {grants}: {granted} of {}, {services}", count(secrets, "secret"))]
    }

    fn audit(&self) -> Vec<String> {
        vec![format!(" {}, hash chain intact", count(figure(&self.json("audit verify")["records"]), "record"))]
    }

    fn compare(&self, terminal: &mut Terminal) {
        terminal.keys("1");
        agrees(terminal, "SECRET FILES", |screen| [self.home(), self.headline(screen)].concat());
        terminal.keys("5");
        terminal.shows("SERVICE ");
        terminal.keys("]");
        agrees(terminal, " grants: ", |_| self.grants());
        terminal.keys("7");
        agrees(terminal, "hash chain", |_| self.audit());
    }
}

fn count(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

/// The text without the layout's spaces, and without the commas of large numbers.
fn words(text: &str) -> String {
    text.replace(',', "").split_whitespace().collect::<Vec<_>>().join(" ")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn figure(value: &Value) -> u64 {
    value.as_u64().unwrap()
}

/// Waits until the screen with the landmark has all expected texts. Receipts may still arrive, so the command line is
/// asked again each time.
#[expect(clippy::print_stderr, reason = "it explains a failed test")]
fn agrees(terminal: &Terminal, landmark: &str, expected: impl Fn(&str) -> Vec<String>) {
    terminal.until("the screen agrees with the command line", |screen| {
        let screen = words(screen);
        if !screen.contains(landmark) {
            return false;
        }
        let mut missing = expected(&screen);
        missing.retain(|text| !screen.contains(&format!(" {} ", words(text))));
        if !missing.is_empty() {
            eprintln!("not on the screen yet: {missing:?}");
        }
        missing.is_empty()
    });
}

#[test]
fn the_numbers_on_home_grants_and_audit_are_those_of_the_command_line() {
    let seed = std::env::var("FIRST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut scene = Scene { demo: Demo::empty(&binary()), random: seed, used: 0 };
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("values.env");
    let values: Vec<String> = (1..=SECRETS_PER_GROUP).map(|number| format!("KEY_{number}={number}")).collect();
    std::fs::write(&file, values.join("\n")).unwrap();
    for group in GROUPS {
        scene.demo.line(&format!("env import -y {group} {}", file.display())).ok();
    }
    let host = scene.demo.host();
    let open = || Terminal::open(&binary(), &["--host", &host], &[], 60, 200);
    let mut terminal = open();
    agrees(&terminal, "Latest", |_| vec![format!("created {} secrets", scene.json("status")["secrets"])]);

    for number in 0..SERVICES {
        scene.create_service(&format!("web{number}"));
    }
    for _ in 0..ROUNDS {
        for _ in 0..CHANGES_PER_ROUND {
            scene.change();
        }
        scene.compare(&mut terminal);
    }
    // The first console has followed the changes. This one has to read their result.
    let mut terminal = open();
    terminal.shows("live");
    scene.compare(&mut terminal);
}
