//! Types the habits of docker, kubectl and vault users against a real cluster. The tests beside the table of habits
//! cover every noun.

use harness::process::Demo;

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
