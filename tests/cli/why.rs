//! Checks that `wardroom why` reports the first step from a grant to the file that fails.

use harness::process::Demo;

use crate::binary;

#[test]
fn why_names_the_step_that_fails() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"value").ok();
    demo.feed(&["secret", "create", "other", "-"], b"value").ok();
    demo.line("service create --name web --replicas 2 --update-monitor 0s --secret db -- sleep 1000").ok();

    let page = demo.run(&["why", "web", "db"]).ok();
    for text in ["ok       grant", "ok       digest", "complete: 2 files in place and verified"] {
        assert!(page.contains(text), "{text:?} is not in: {page}");
    }
    let whole = demo.run(&["why", "web", "db", "--format", "json"]).json();
    assert_eq!(whole["whole"], true);
    assert_eq!(whole["tasks"].as_array().unwrap().len(), 2);
    let of_task = demo.run(&["why", "web.1", "db", "--format", "json"]).json();
    assert_eq!(of_task["tasks"].as_array().unwrap().len(), 1);
    assert_eq!(of_task["tasks"][0]["task"], "web.1");

    // Without a grant the page and the exit code report the failure, and nothing is written to standard error.
    let broken = demo.run(&["why", "web", "other"]);
    assert_eq!((broken.code, broken.err.as_str()), (1, ""));
    for text in
        ["broken at the grant step: web was not granted other", "Next: wardroom service update --secret-add other web"]
    {
        assert!(broken.out.contains(text), "{text:?} is not in: {}", broken.out);
    }

    demo.run(&["secret", "revoke", "db@1", "--yes"]).ok();
    let revoked = demo.run(&["why", "web", "db", "--format", "json"]);
    assert_eq!(revoked.code, 1);
    let document: serde_json::Value = serde_json::from_str(&revoked.out).unwrap();
    assert_eq!(document["breaks_at"]["step"], "version", "{document}");

    demo.run(&["why", "wbe", "db"]).refused(3, &["service wbe not found", "did you mean web?"]);
    demo.run(&["why", "web", "nope"]).refused(3, &["secret nope not found"]);
}

#[test]
fn the_advice_after_a_revocation_brings_the_same_file_back() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"value").ok();
    demo.line("service create --name web --update-monitor 0s --secret source=db,target=pw -- sleep 1000").ok();
    demo.line("secret revoke db --yes").ok();
    let page = demo.line("why web db").out;
    let grant = "service update --secret-add source=db,target=pw web";
    assert!(page.contains(&format!("wardroom secret rotate db FILE; then: wardroom {grant}")), "{page}");

    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"another").ok();
    demo.line(grant).ok();
    assert!(demo.line("why web db").ok().contains("web may read db as pw"));
}
