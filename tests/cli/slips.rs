//! Checks that ordinary slips change nothing unnoticed, and that the answer names the real cause.

use harness::process::{CommandOutput, Demo};

use crate::binary;

#[test]
fn a_mistake_gets_its_own_cause() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"typed").ok();
    let dir = tempfile::tempdir().unwrap();
    let env_file = dir.path().join(".env");
    std::fs::write(&env_file, "A=1").unwrap();
    for (line, code, text) in [
        ("service create --plan --name w --secret db sh app.sh", 0, "put -- before it"),
        ("service create --plan --name w -- sleep 100 --secret db", 0, "--secret comes after --"),
        ("service create --plan --mount type=bind,src=/run/wardroom,dst=/w app:1", 0, "admin socket"),
        ("secret rotate db_v1", 3, "other commands take only db"),
        ("secret rotate db api --generate 32", 2, "takes one secret"),
        ("secret rotate db --yes", 2, "command: a FILE, or - to type"),
        ("secret update --label-add k=v db api", 2, "one secret at a time"),
        ("secret revoke db --service web", 2, "--secret-rm"),
        (&format!("secret create --plan x {}", env_file.display()), 0, "env import"),
    ] {
        demo.line(line).refused(code, &[text]);
    }
    assert!(demo.line("secret rotate db --generate 9 --erase-old --plan").ok().contains("is generated, so no system"));
}

#[test]
fn a_command_says_what_it_waits_for_without_a_terminal() {
    let demo = Demo::reused(&binary());
    let created = demo.line("service create --name slow --update-monitor 4s -- sleep 1000");
    assert!(created.code == 0 && created.progress.contains("progress: "), "{}", created.err);
}

#[test]
fn a_missing_home_is_looked_up() {
    let mut command = std::process::Command::new(binary());
    let output = command.args(["context", "use", "no-such-context"]).env_clear().output().unwrap();
    CommandOutput::from(output).refused(3, &["no-such-context"]);
}
