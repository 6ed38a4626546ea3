//! Checks that the file of a template is a copy of the values that it inserts.

use harness::process::Demo;
use harness::until::until;

use crate::binary;

/// A cluster with `pw`, and with the template `url` that inserts it.
fn with_template() -> Demo {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"hunter-one").ok();
    demo.feed(&["secret", "create", "--template-driver", "golang", "url", "-"], br#"app:{{secret "pw"}}@db"#).ok();
    demo
}

fn create(demo: &Demo, name: &str, on_change: &str, script: &str) {
    let url = format!("source=url,on-change={on_change}");
    let options = ["--secret", "pw", "--secret", &url, "--update-monitor", "1s", "--", "sh", "-c", script];
    demo.run(&[&["service", "create", "--name", name][..], &options].concat()).ok();
}

#[test]
fn a_template_is_erased_with_its_input_and_returns_with_it() {
    let demo = with_template();
    create(&demo, "app", "swap", "exec sleep 1000");
    let url = demo.files("app", "url").remove(0);
    assert!(demo.line("secret holders pw").ok().contains("inserted by its template"));
    assert!(demo.line("secret revoke pw --plan").ok().contains("template url of app"));

    assert!(demo.line("secret revoke pw@1 --yes").ok().contains("no task has a file with it"));
    assert!(!url.exists());
    let cause = "the template of url needs pw, which the task no longer has";
    until("status names the cause", || demo.line("status").out.contains(cause).then_some(()));
    let why = demo.line("why app url");
    assert!(why.code != 0 && why.out.contains(&format!("has erased the file: {cause}")), "{}", why.out);

    demo.feed(&["secret", "rotate", "pw", "-", "--yes"], b"hunter-two").ok();
    assert_eq!(std::fs::read_to_string(&url).unwrap(), "app:hunter-two@db", "in the same task");
    demo.line("why app url").ok();

    let plan = demo.line("service update --plan --secret-rm pw app").ok();
    assert!(plan.contains("template url inserts pw: its file is erased too"), "{plan}");
    demo.feed(&["secret", "create", "--template-driver", "golang", "typo", "-"], br#"{{secret "wp"}}"#).ok();
    let plan = demo.line("service update --plan --secret-add typo app").ok();
    assert!(plan.contains("template typo is not checked"), "{plan}");

    demo.line("service update --detach --secret-rm pw app").ok();
    until("the template is erased with the grant", || (!url.exists()).then_some(()));
}

#[test]
fn a_rotation_of_an_input_follows_the_on_change_of_the_template() {
    let demo = with_template();
    let out = tempfile::tempdir().unwrap();
    let read = |name: &str| format!("cat $WARDROOM_SECRETS_DIR/url > {}/{name}", out.path().display());
    create(&demo, "restart", "restart", &format!("{}; exec sleep 1000", read("restart")));
    create(&demo, "auto", "auto", &format!("{}; exec sleep 1000", read("auto")));
    let reload = read("signal");
    create(&demo, "signal", "signal:USR1", &format!("trap '{reload}' USR1; {reload}; while :; do sleep 0.1; done"));
    let signalled = demo.files("signal", "url");

    let rotated = demo.feed(&["secret", "rotate", "pw", "-", "--erase-old", "--yes"], b"hunter-two").ok();
    assert!(rotated.contains("v1 is erased"), "{rotated}");
    for name in ["restart", "auto", "signal"] {
        let has_new = || std::fs::read_to_string(out.path().join(name)).unwrap() == "app:hunter-two@db";
        until(&format!("{name} uses the new value"), || has_new().then_some(()));
    }
    assert_eq!(demo.files("signal", "url"), signalled, "a signal restarts nothing");
}

#[test]
fn an_expanded_secret_is_masked_in_logs() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "--template-driver", "golang", "url", "-"], b"hunter-two@{{.Service.Name}}").ok();
    let script = "cat $WARDROOM_SECRETS_DIR/url; echo; echo end; exec sleep 1000";
    demo.run(&["service", "create", "--name", "app", "--secret", "url", "--", "sh", "-c", script]).ok();
    let logs = until("the program has written", || {
        Some(demo.line("service logs --raw app").ok()).filter(|logs| logs.contains("end"))
    });
    assert_eq!(logs, "•••••\nend\n");
}
