//! Checks that a backup of a running cluster is complete, encrypted and readable only with its key.

use harness::canary::Canary;
use harness::process::Demo;
use harness::terminal::Terminal;

use crate::binary;

const VALUE: &[u8] = b"canary-of-backups-4d1f";
const PASSPHRASE: &[u8] = b"correct horse battery staple\n";
/// A key pair from the tests of the age project.
pub(crate) const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";
pub(crate) const RECIPIENT: &str = "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa";

#[test]
fn a_backup_is_complete_and_encrypted_and_is_not_overwritten() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    demo.feed(&["secret", "create", "db", "-"], VALUE).ok();
    let file = path("b.age");
    let create = ["backup", "create", "--passphrase-file", "-", &file];
    let output = demo.feed(&create, PASSPHRASE).ok();
    assert!(output.contains("b.age: backup as of index"), "{output}");
    let bytes = std::fs::read(&file).unwrap();
    assert!(bytes.starts_with(b"age-encryption.org/v1\n"));
    assert_eq!(Canary::new(VALUE).found_in(&bytes), None);
    demo.feed(&create, PASSPHRASE).refused(7, &["already exists"]);
    assert_eq!(std::fs::read(&file).unwrap(), bytes);

    let verify =
        |file: &str, passphrase: &[u8]| demo.feed(&["backup", "verify", "--passphrase-file", "-", file], passphrase);
    let output = verify(&file, PASSPHRASE).ok();
    assert!(output.contains("1 secret, 0 services, 5 nodes"), "{output}");
    verify(&file, b"another horse battery\n").refused(1, &["b.age"]);
    let mut damaged = bytes.clone();
    let last = damaged.len() - 20;
    damaged[last] ^= 1;
    std::fs::write(path("damaged.age"), damaged).unwrap();
    verify(&path("damaged.age"), PASSPHRASE).refused(1, &["damaged"]);
    std::fs::write(path("cut.age"), &bytes[..bytes.len() / 2]).unwrap();
    verify(&path("cut.age"), PASSPHRASE).refused(1, &["damaged or incomplete"]);
    std::fs::write(path("letter.txt"), "dear").unwrap();
    verify(&path("letter.txt"), PASSPHRASE).refused(1, &["is not a backup"]);

    let short = path("short.age");
    demo.feed(&["backup", "create", "--passphrase-file", "-", &short], b"short\n")
        .refused(2, &["at least 12 characters"]);
    demo.feed(&["backup", "create", "--passphrase-file", "-", &short], b"\n").refused(2, &["empty"]);
    demo.run(&["backup", "create", &short]).refused(2, &["--recipient"]);
    demo.run(&["backup", "create", "--recipient", "age1rubbish", &short]).refused(2, &["is not an age recipient"]);
    let left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(!left.iter().any(|name| name.to_string_lossy().starts_with("short")), "{left:?}");
}

#[test]
fn a_backup_for_a_recipient_opens_only_with_its_identity() {
    let demo = Demo::reused(&binary());
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    demo.feed(&["secret", "create", "db", "-"], VALUE).ok();
    let file = path("b.age");
    let identity = path("key.txt");
    demo.run(&["backup", "create", "--recipient", RECIPIENT, &file]).ok();
    std::fs::write(&identity, format!("# created: some day\n# public key: {RECIPIENT}\n{IDENTITY}\n")).unwrap();
    let info = demo.run(&["backup", "verify", "--identity-file", &identity, &file, "--format", "json"]).json();
    assert_eq!((&info["secrets"], &info["nodes"]), (&1.into(), &5.into()));
    demo.run(&["backup", "verify", &file]).refused(2, &["--identity-file"]);
    demo.feed(&["backup", "verify", "--passphrase-file", "-", &file], PASSPHRASE).refused(2, &["--identity-file"]);
    std::fs::write(&identity, "rubbish\n").unwrap();
    demo.run(&["backup", "verify", "--identity-file", &identity, &file]).refused(1, &["not an age identity"]);
}

#[test]
fn a_passphrase_is_typed_twice_and_never_echoed() {
    let demo = Demo::reused(&binary());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("b.age").to_str().unwrap().to_owned();
    let host = demo.host();
    let open = || Terminal::open(&binary(), &["backup", "create", &file], &[("WARDROOM_HOST", &host)], 24, 100);
    let secret = "a long passphrase";

    let mut terminal = open();
    terminal.shows("Passphrase for the backup:");
    terminal.keys(&format!("{secret}\r"));
    terminal.shows("Enter it again:");
    terminal.keys("another one altogether\r");
    // Wait for the last message before the end of the program, because the terminal lags behind it.
    terminal.shows("the two entries do not match");
    assert_eq!(terminal.ended(), 2);

    let mut terminal = open();
    terminal.shows("Passphrase for the backup:");
    terminal.keys("half\u{3}");
    terminal.shows("cancelled");
    assert_eq!(terminal.ended(), 1);

    let mut terminal = open();
    terminal.shows("Passphrase for the backup:");
    terminal.keys(&format!("{secret}\r"));
    terminal.shows("Enter it again:");
    terminal.keys(&format!("{secret}\r"));
    assert_eq!(terminal.ended(), 0, "{}", terminal.contents());
    let seen = terminal.bytes();
    assert!(!String::from_utf8_lossy(&seen).contains("passphrase\r"), "nothing is echoed");
    assert_eq!(Canary::new(secret.as_bytes()).found_in(&seen), None);
    demo.feed(&["backup", "verify", "--passphrase-file", "-", &file], secret.as_bytes()).ok();
}

#[test]
fn demoting_a_manager_on_a_terminal_asks_for_its_name() {
    let demo = Demo::reused(&binary());
    let host = demo.host();
    let managers = || demo.run(&["node", "ls"]).ok().matches("Reachable").count();
    let before = managers();
    let arguments = ["node", "demote", "manager-3"];
    let mut terminal = Terminal::open(&binary(), &arguments, &[("WARDROOM_HOST", &host)], 30, 120);
    let page = terminal.shows("Type manager-3 to demote it:");
    assert!(page.contains("Cluster: unix://") && page.contains("can lose 0"), "{page}");
    terminal.keys("manager-2\r");
    assert_eq!(terminal.ended(), 1);
    assert!(terminal.contents().contains("cancelled, nothing was changed"));
    assert_eq!(managers(), before);
}
