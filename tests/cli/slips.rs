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
        ("secret rotate db_v1", 3, "other commands take only db"),
        ("secret rotate db api --generate 32", 2, "takes one secret"),
        ("secret rotate db --yes", 2, "command: a FILE, or - to type"),
        ("secret update --label-add k=v db api", 2, "one secret at a time"),
        ("secret revoke db --service web", 2, "--secret-rm"),
        (&format!("secret create --plan x {}", env_file.display()), 0, "env import"),
    ] {
        demo.line(line).refused(code, &[text]);
    }
    let plan = demo.line("service create --plan --mount type=bind,src=/run/wardroom,dst=/w app:1").ok();
    assert!(plan.contains("admin socket") && !plan.contains("no problem"), "{plan}");
    assert!(demo.line("secret rotate db --generate 9 --erase-old --plan").ok().contains("is generated, so no system"));
}

#[test]
fn a_command_says_what_it_waits_for_without_a_terminal() {
    let demo = Demo::reused(&binary());
    let created = demo.line("service create --name slow --update-monitor 4s -- sleep 1000");
    assert!(created.code == 0 && created.progress.contains("progress: "), "{}", created.err);
}

#[test]
fn a_stack_keeps_its_rotated_value_until_a_removal_is_confirmed() {
    let demo = Demo::reused(&binary());
    let dir = tempfile::tempdir().unwrap();
    let deploy = |secrets: &str| {
        let file = dir.path().join("stack.yml");
        let services = "services: {db: {command: sleep 1000, x-wardroom: {executor: process}}}";
        std::fs::write(&file, format!("{services}\n{secrets}")).unwrap();
        demo.line(&format!("stack deploy --prune -c {} shop", file.display()))
    };
    std::fs::write(dir.path().join("key"), "first").unwrap();
    deploy("secrets: {key: {file: key}}").ok();
    demo.feed(&["secret", "rotate", "shop_key", "-", "--yes"], b"second").ok();
    for removal in [deploy(""), demo.line("stack rm shop")] {
        removal.refused(0, &["secret shop_key is kept: its value is not from the stack's file"]);
    }
    demo.line("secret inspect shop_key").ok();
    demo.line("stack rm shop --yes").ok();
    demo.line("secret inspect shop_key").refused(3, &["shop_key"]);
}

#[test]
fn a_certificate_is_compared_with_the_key_of_its_service() {
    let demo = Demo::reused(&binary());
    let [key, other_key] = [(); 2].map(|()| rcgen::KeyPair::generate().unwrap());
    let certificate = |key| rcgen::CertificateParams::default().self_signed(key).unwrap().pem();
    demo.feed(&["secret", "create", "key", "-"], key.serialize_pem().as_bytes()).ok();
    demo.feed(&["secret", "create", "crt", "-"], certificate(&key).as_bytes()).ok();
    demo.line("service create --name proxy --replicas 0 --secret key --secret crt -- true").ok();
    let plan = |name, value: String| demo.feed(&["secret", "rotate", name, "-", "--plan"], value.as_bytes()).ok();
    assert!(!plan("crt", certificate(&key)).contains("does not match"));
    assert!(plan("crt", certificate(&other_key)).contains("does not match key"));
    assert!(plan("key", other_key.serialize_pem()).contains("does not match crt"));
}

#[test]
fn a_missing_home_is_looked_up() {
    let mut command = std::process::Command::new(binary());
    let output = command.args(["context", "use", "no-such-context"]).env_clear().output().unwrap();
    CommandOutput::from(output).refused(3, &["no-such-context"]);
}

#[test]
fn a_new_value_that_would_ruin_the_old_one_is_refused() {
    let demo = Demo::reused(&binary());
    let value = |region: &str| format!(r#"{{"key":"sk_9fK2mQ7xLp4Rt8Wz","region":"{region}"}}"#);
    let rotate = |text: &str, more: &[&str]| {
        demo.feed(&[&["secret", "rotate", "mail", "-", "--yes"], more].concat(), text.as_bytes())
    };
    demo.feed(&["secret", "create", "mail", "-"], value("eu").as_bytes()).ok();
    for filler in [
        "null\n",
        "$NEW_KEY",
        "[REDACTED]",
        "\"\"",
        "•••••",
        "{}",
        "<<<<<<< HEAD",
        r#"{"error": {"code": 429}}"#,
        "<html>502</html>",
        "sk_****5Ff2",
        "your-api-key-here",
        "<paste the key>",
        "xxxxxxxx",
    ] {
        rotate(filler, &[]).refused(7, &["would replace a real key"]);
    }
    rotate("-----BEGIN CERTIFICATE-----\nMIIBszCCAVmg", &[]).refused(7, &["truncated or damaged"]);
    rotate("Bearer sk_9fK2mQ7xLp4Rt8Wz", &["--erase-old"]).refused(7, &["still has every password and key"]);
    rotate(&value("us"), &["--erase-old"]).refused(7, &["still has every password and key"]);
    rotate("postgres://app:@db", &["--erase-old"]).refused(7, &["lacks a key", "omit --erase-old"]);
    let two_keys = |other: &str| format!("A=sk_9fK2mQ7xLp4Rt8Wz\nB={other}");
    rotate(&two_keys("Zq8vT2mB"), &[]).ok();
    rotate(&two_keys("Pk38dVn5"), &["--erase-old"]).refused(0, &["keeps 1 of the 2 passwords and keys"]);
    rotate(&value("us"), &[]).ok();
    assert!(demo.line("secret rotate mail --generate 32 --plan").ok().contains("the current one is JSON"));
    demo.line("secret update --retire-hook revoke mail").ok();
    rotate(&value("ap"), &[]).refused(7, &["which the retire hook would revoke"]);
    for broken in [r#"{"key":"sk_3dVn5Zq8vT2mBx4K",}"#, "\u{feff}{\"key\":\"sk_3dVn5Zq8vT2mBx4K\"}"] {
        rotate(broken, &[]).refused(7, &["is not a JSON object like the current one"]);
    }
    demo.line("secret update --retire-off mail").ok();
    demo.line("secret create mail --generate 9").refused(7, &["secret rotate mail -`"]);

    demo.feed(&["secret", "create", "line", "-"], b"Zq8vT2mB").ok();
    demo.feed(&["secret", "rotate", "line", "-", "-y", "--erase-old"], b"Pk38dVn5\n").refused(7, &["add --trim"]);
    demo.feed(&["secret", "rotate", "line", "-", "-y"], b"Pk38dVn5\n").refused(0, &["that the current one lacks"]);

    demo.feed(&["secret", "create", "tls", "-"], b"-----BEGIN PRIVATE KEY-----\nMIIEvQ").ok();
    let erase = ["secret", "rotate", "tls", "-", "--yes", "--erase-old"];
    demo.feed(&erase, b"only a certificate").refused(7, &["the old one must stay"]);

    let create = ["secret", "create", "--template-driver", "golang", "vars", "-"];
    for line in ["export A={}", "\u{feff}A={}", "A={} # key", "A=\"{}\""] {
        let template = line.replace("{}", r#"{{ secret "mail" | systemdQuote }}"#);
        demo.feed(&create, template.as_bytes()).refused(2, &["line 1 of the template"]);
    }
    demo.feed(&create, br#"A={{ secret "mail" }}"#).refused(0, &["add | systemdQuote"]);
    demo.line("secret rotate vars --generate 9 --yes").refused(2, &["cannot be generated"]);
}
