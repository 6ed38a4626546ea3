//! Types the syntax of other tools and ordinary mistakes against a real cluster, and runs the next steps that the
//! errors suggest. The unit tests of the table of foreign syntax cover every noun.

use std::fs;

use harness::process::{CommandOutput, Demo};
use harness::receiver::Receiver;

use crate::binary;

#[test]
fn habits_work_or_point_to_the_right_command() {
    let demo = Demo::reused(&binary());
    demo.line("secret create session_key --generate 32 -y").ok();
    let listed = demo.line("secret ls --format json").ok();
    for line in ["get secrets -o json", "secret list -format=json", "--json kv list"] {
        assert_eq!(demo.line(line).ok(), listed, "{line}");
    }

    demo.line("secret delete session_key --dry-run -y").ok();
    demo.line("service create --dry-run --name web --secret session_key -- sleep 1000").ok();
    demo.line("run --dry-run --secret session_key -- true").refused(2, &["has no dry run"]);
    demo.line("secret get session_key").refused(2, &["does not print secret values"]);
    let refused = demo.line("secret set session_key hunter/2");
    assert!(!refused.err.contains("hunter"), "{}", refused.err);
    refused.refused(2, &["wardroom secret rotate"]);
    assert_eq!(demo.line("secret ls --json").ok(), listed);
    assert_eq!(demo.line("service ls -q").ok(), "");

    demo.line("secret delete session_key -y").ok();
    assert_eq!(demo.line("secret ls -q").ok(), "");
}

struct Site {
    demo: Demo,
    dir: tempfile::TempDir,
    receiver: Receiver,
}

impl Site {
    fn start() -> Self {
        let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let demo = Demo::at(&binary(), &dir.path().join("d"), &["--empty", "--managers", "1", "--workers", "2"]);
        fs::write(dir.path().join("data.txt"), "data").unwrap();
        fs::write(dir.path().join("new.txt"), "new data").unwrap();
        let site = Self { demo, dir, receiver: Receiver::start() };
        for line in [
            "secret create db --generate 16",
            "config create page data.txt",
            "service create --name web --update-monitor 0s --secret db --config page -- sleep 1000",
            "source add pki certificate",
            "secret create tls --from pki:shop.example --max-age 30d",
            "team create shop shop_*",
            "team create other other_*",
            "operator add ada --role operator --team shop",
            &site.alert_add(),
            &format!("context create prod --host {}", site.demo.host()),
        ] {
            site.line(line).ok();
        }
        site
    }

    fn alert_add(&self) -> String {
        format!("alert add pager webhook --url {}", self.receiver.url("/"))
    }

    fn line(&self, line: &str) -> CommandOutput {
        let mut command = self.demo.command(&line.split(' ').collect::<Vec<_>>());
        let dir = self.dir.path();
        command.current_dir(dir).env("XDG_CONFIG_HOME", dir.join("config")).output().unwrap().into()
    }

    /// Asserts that the line is refused with this command as its next step.
    #[track_caller]
    fn points_to(&self, line: &str, code: i32, command: &str) {
        let output = self.line(line);
        let next = output.err.split_once("\nNext: ").map_or("", |(_, next)| next);
        assert!(next.contains(&format!("`wardroom {command}`")), "{line}: {}", output.err);
        assert_eq!(output.code, code, "{line}: {}", output.err);
    }
}

#[test]
fn each_kind_of_object_has_a_next_step_that_works() {
    let site = Site::start();
    for (line, command) in [
        ("secret inspect nope", "secret ls"),
        ("service update web --secret-add nope", "secret ls"),
        ("run --secret nope -- true", "secret ls"),
        ("service update web --config-add nope", "config ls"),
        ("secret revoke db@9 --yes", "secret versions db"),
        ("secret rm db@1", "secret versions db"),
        ("config rollback page --to 9 --yes", "secret versions config/page"),
        ("config rm nope", "config ls"),
        ("service logs nope", "service ls"),
        ("service rm db", "secret ls"),
        ("stack ps nope", "stack ls"),
        ("node inspect nope", "node ls"),
        ("operator inspect nope", "operator ls"),
        ("operator add bo --role viewer --team nope", "team ls"),
        ("secret create x --from nope:x", "source ls"),
        ("alert test nope", "alert ls"),
        ("context use nope", "context ls"),
        ("why db web", "why web db"),
        ("help rotate", "help secret rotate"),
    ] {
        site.points_to(line, 3, command);
        site.line(command).ok();
    }
    site.line("service create --name w --secret page -- true").refused(3, &["write --config instead of --secret"]);
    site.line("secret create k --generate 32bytes").refused(2, &["expected a whole number", "without a unit"]);
    site.line("scan -r .").refused(2, &["subdirectories are always searched"]);
    site.line("rotation cancel db").refused(7, &["`wardroom secret rollback db`"]);
    site.line("rotation resume db").refused(7, &["`wardroom secret rotate db`"]);
    site.line("secret rm db@1").refused(3, &["`wardroom secret revoke db@1`"]);
    site.line("operator add ada --role viewer").refused(7, &["`wardroom operator renew ada`"]);
    let misplaced = site.line("service create --plan worker --secret db").err;
    assert!(misplaced.contains("--secret comes after the image"), "{misplaced}");
    let refused = site.line("backup create --passphrase-file hunter2 b.age");
    assert!(refused.code == 1 && !refused.err.contains("hunter2"), "{}", refused.err);
    site.points_to("secret revoke db web --yes", 2, "service update --secret-rm NAME SERVICE");
    site.points_to("service update --secret-add web db", 3, "service update --secret-add db SERVICE");
    site.line("secret revoke db:1 --yes").refused(3, &["a version as db@1,"]);
    site.line("stack rm data.txt").refused(2, &["not its file"]);
    site.line("render /dev/shm/none.conf:/etc/app.tmpl").refused(2, &["the template comes first"]);
    site.line("service update web --secret-add source=tls,target=db").refused(2, &["also give --secret-rm"]);
    fs::write(site.dir.path().join("pass"), "a long enough passphrase").unwrap();
    site.line("backup create --passphrase-file pass d/").refused(7, &["such as d/cluster.age"]);
    site.demo.feed(&["secret", "create", "db", "-"], b"new").refused(7, &["`wardroom secret rotate db - --yes`"]);
    let bundle = "operator add NAME --role ROLE --out FILE";
    site.points_to("context create stage --host wardroom://127.0.0.1:1", 2, bundle);
    let relative = site.line("service create --plan --name w -- cat data.txt").err;
    assert!(relative.contains("tasks do not start in this directory"), "{relative}");
    fs::write(site.dir.path().join("app.tmpl"), r#"{{ secret "db" }"#).unwrap();
    site.line("render --on-disk app.tmpl:app.conf").refused(1, &["1:16", "correct the template at that line"]);
    site.line("team rm shpo").refused(3, &["did you mean shop?"]);
    site.points_to("secret create data.txt key", 1, "secret create NAME data.txt");
    site.points_to("source add pki certificate", 1, "source ls");

    // Each step is taken, with what its placeholder stands for. The last ones make room for the removals below.
    for (line, command, ending) in [
        ("config create page new.txt", "config rotate page new.txt", " --yes"),
        ("service create --name web -- true", "service update web", ""),
        ("operator add ada --role viewer --out new.bundle", "operator inspect ada", ""),
        ("team create shop more_*", "team update shop --add PATTERN", ""),
        (&site.alert_add(), "alert ls", ""),
        ("secret rm db --yes", "service update --secret-rm db web", ""),
        ("config rm page", "service update --config-rm page web", ""),
        ("source rm pki", "secret update --rotate-off tls", ""),
        ("team rm shop", "operator update ada --team TEAM", ""),
        ("node rm worker-1 --yes", "node update --availability drain worker-1", " --yes"),
    ] {
        site.points_to(line, 7, command);
        site.points_to(&line.replacen(' ', " --dry-run ", 1), 7, command);
        site.line(&(command.replace("PATTERN", "more_*").replace("TEAM", "other") + ending)).ok();
    }
    for line in ["secret rm db --yes", "config rm page", "source rm pki", "team rm shop"] {
        site.line(line).ok();
    }
    site.points_to("node rm manager-1 --yes", 7, "node demote manager-1");
    site.points_to(&format!("context create prod --host {}", site.demo.host()), 7, "context use prod");
}
