//! Checks that a plan refuses what its change refuses, and that a change that cannot reach a task says so.

use harness::process::Demo;
use harness::until::until;

use crate::binary;

#[test]
fn a_plan_fails_with_the_exit_code_of_its_change() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"same").ok();
    for flag in ["--plan", "--yes"] {
        assert_eq!(demo.feed(&["secret", "rotate", "db", "-", flag], b"same").code, 7, "{flag}");
    }
    demo.line("secret revoke db --yes").ok();
    for flag in ["--plan", "--yes"] {
        assert_eq!(demo.run(&["secret", "revoke", "db", flag]).code, 7, "{flag}");
    }
}

#[test]
fn a_service_of_files_cannot_get_a_signal() {
    let demo = Demo::reused(&binary());
    demo.line("secret create db --generate 8").ok();
    demo.line("service create -d --name f --executor files --secret source=db,on-change=signal:HUP")
        .refused(2, &["no process to signal"]);
}

#[test]
fn a_service_without_its_revoked_version_is_a_finding() {
    let demo = Demo::reused(&binary());
    demo.line("secret create db --generate 8").ok();
    demo.line("service create --name web --update-monitor 1s --secret db -- sleep 1000").ok();
    demo.line("secret revoke db@1 --yes").ok();
    until("the finding", || demo.line("status").out.contains("service web is running without db").then_some(()));
}

#[test]
fn an_import_warns_of_a_revoked_value() {
    let demo = Demo::reused(&binary());
    let import = |text: &[u8]| demo.feed(&["env", "import", "p", "-", "--yes"], text);
    import(b"A=first").ok();
    import(b"A=second").ok();
    demo.line("secret revoke p.A@1 --yes").ok();
    let said = import(b"A=first").err;
    assert!(said.contains("set back to the value of version 1, which was revoked"), "{said}");
}

#[test]
fn a_certificate_can_be_renewed_while_a_program_uses_an_earlier_one() {
    let demo = Demo::reused(&binary());
    demo.line("source add ca certificate").ok();
    demo.line("secret create tls --max-age 30d --from ca:web.example.org").ok();
    let create =
        ["service", "create", "--name", "web", "--update-monitor", "1s", "--secret", "source=tls,on-change=swap"];
    demo.run(&[&create[..], &["--", "sh", "-c", "wc -c $WARDROOM_SECRETS_DIR/tls; exec sleep 1000"]].concat()).ok();
    for flag in ["--yes", "--plan", "--yes"] {
        demo.run(&["secret", "rotate", "tls", flag]).ok();
    }
}
