//! Checks a second process on a machine where a cluster runs: it attaches to that cluster or names its socket.

use harness::process::{CommandOutput, Demo};
use harness::terminal::Terminal;
use harness::until::until;

use crate::binary;

#[test]
fn a_second_console_attaches_to_the_first_ones_socket() {
    let home = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let home_text = home.path().to_str().unwrap();
    // An existing state directory keeps the console from asking about a Docker Swarm, which another test may run on
    // this machine.
    std::fs::create_dir(home.path().join("wardroom")).unwrap();
    let environment = [("XDG_STATE_HOME", home_text), ("HOME", home_text), ("XDG_RUNTIME_DIR", "")];
    let first = Terminal::open(&binary(), &[], &environment, 24, 80);
    first.shows("3/3 managers");
    let mut second = Terminal::open(&binary(), &[], &environment, 24, 80);
    second.shows("3/3 managers");
    second.keys(":q\r");
    assert_eq!(second.ended(), 0);
    first.shows("3/3 managers");
}

#[test]
fn a_directory_in_use_is_refused_with_the_socket_of_its_cluster() {
    let demo = Demo::reused(&binary());
    let output = std::process::Command::new(binary())
        .args(["demo", "--headless", "--dir"])
        .arg(&demo.dir)
        .stdin(std::process::Stdio::null())
        .output()
        .unwrap();
    CommandOutput::from(output).refused(7, &["wardroom.sock"]);
}

#[test]
fn others_can_watch_a_shared_demo_until_it_ends() {
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let mut demo = Demo::at(&binary(), &dir.path().join("d"), &["--empty", "--share"]);
    until("the demo tells others how to watch", || demo.output().contains("wardroom is ready").then_some(()));
    let output = demo.output();
    let path = output.lines().find_map(|line| line.strip_prefix("install -m 600 ")?.strip_suffix(" ~/watcher.bundle"));
    let bundle = std::path::Path::new(path.expect(&output));
    assert!(bundle.exists());
    let is_operator = |demo: &Demo| demo.line("operator ls").ok().contains("watcher");
    assert!(is_operator(&demo));
    assert_eq!(demo.stop(), 0);
    assert!(!bundle.exists());
    demo.start(&[]);
    assert!(!is_operator(&demo), "nobody has its key any more");
}
