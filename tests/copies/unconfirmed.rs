//! Checks that no command says "erased" while a copy of the value is out of the workers' reach.

use std::process::Stdio;

use harness::process::Demo;
use harness::until::{exit_of, until};

use crate::binary;

#[test]
fn a_copy_on_a_removed_node_is_named_until_an_admin_writes_it_off() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"one").ok();
    let on_worker = ["--constraint", "node.hostname==worker-1", "--executor", "files", "--secret", "db"];
    demo.run(&[&["service", "create", "--name", "web"][..], &on_worker].concat()).ok();
    demo.run(&["secret", "write-off", "db", "--yes"]).refused(3, &["no matching copy"]);
    demo.run(&["node", "rm", "--force", "worker-1"]).ok();
    demo.run(&["service", "rm", "web"]).ok();

    let location = "web.1 on the removed node worker-1";
    demo.feed(&["secret", "rotate", "db", "-", "--erase-old", "--yes"], b"two")
        .refused(1, &[location, "write-off db@1"]);
    demo.run(&["secret", "revoke", "db", "--yes"]).refused(1, &[location]);
    let removed = demo.run(&["secret", "rm", "db"]);
    assert!(removed.code == 0 && removed.err.contains(location), "{}", removed.err);
    assert!(demo.run(&["secret", "holders", "db"]).ok().contains(location));
    assert!(demo.run(&["status"]).ok().contains(location));

    let written_off = demo.run(&["secret", "write-off", "db", "--reason", "disk shredded", "--yes"]).ok();
    assert_eq!(written_off, format!("written off: db v1: {location}\n"));
    assert!(!demo.run(&["status"]).ok().contains(location));
    assert!(demo.run(&["audit", "ls"]).ok().contains("secret.write-off"));
    demo.run(&["secret", "holders", "db"]).refused(3, &["db"]);
}

#[test]
fn a_value_is_not_erased_while_the_program_that_render_reloads_may_have_rejected_its_successor() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let (template, file) = (dir.path().join("template"), dir.path().join("file"));
    std::fs::write(&template, "{{ secret \"db\" }}").unwrap();
    demo.feed(&["secret", "create", "db", "-"], b"one").ok();
    let job = format!("{}:{}:true", template.display(), file.display());
    let mut watching = demo.command(&["render", "--watch", &job]).stderr(Stdio::null()).spawn().unwrap();
    until("the file is rendered", || file.exists().then_some(()));

    let rotate = |value: &[u8], option| demo.feed(&["secret", "rotate", "db", "-", "--erase-old", option], value);
    let plan = rotate(b"two", "--plan").out;
    assert!(plan.contains("v1 is kept until"), "{plan}");
    rotate(b"two", "--yes").refused(124, &["`wardroom secret revoke db@1`"]);
    let back = demo.line("secret rollback db --yes").ok();
    assert!(back.contains("its readers are not watched") && !back.contains("verified"), "{back}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "one");

    demo.line("secret rotate db --generate 8 --yes").ok();
    demo.line("secret revoke db@3 --yes").refused(1, &["db@1"]);
    demo.line("secret revoke db@1 --yes").ok();
    rustix::process::kill_process(rustix::process::Pid::from_child(&watching), rustix::process::Signal::TERM).unwrap();
    exit_of(&mut watching);
}

#[test]
fn a_rendered_file_is_erased_while_it_is_watched_and_named_otherwise() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let job = |secret: &str| {
        let template = dir.path().join(format!("{secret}.tmpl"));
        std::fs::write(&template, format!("{{{{ secret \"{secret}\" }}}}")).unwrap();
        demo.feed(&["secret", "create", secret, "-"], b"one").ok();
        let file = dir.path().join(secret);
        (format!("{}:{}", template.display(), file.display()), file)
    };

    let (watched, file) = job("watched");
    let mut watching = demo.command(&["render", "--watch", &watched]).stderr(Stdio::null()).spawn().unwrap();
    until("the file is rendered", || file.exists().then_some(()));
    demo.run(&["secret", "write-off", "watched", "--yes"]).refused(3, &["until its `render` command exits"]);
    let rotated = demo.feed(&["secret", "rotate", "watched", "-", "--erase-old", "--yes"], b"two").ok();
    assert!(rotated.contains("v1 is erased"), "{rotated}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "two");
    assert!(demo.run(&["secret", "revoke", "watched", "--yes"]).ok().contains("no task has a file with it"));
    assert!(!file.exists());
    let pid = rustix::process::Pid::from_child(&watching);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    exit_of(&mut watching);
    let is_closed = || demo.line("secret exposure watched@1 --format json").json()["closed"] == true;
    assert!(!is_closed(), "nobody knows who has read the file");
    demo.line("secret write-off watched@1 --yes").ok();
    assert!(is_closed());

    let (once, file) = job("once");
    let path = file.display().to_string();
    demo.run(&["render", &once]).ok();
    demo.feed(&["secret", "rotate", "once", "-", "--erase-old", "--yes"], b"two").refused(1, &[&path]);
    std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o640)).unwrap();
    demo.run(&["render", &once]).refused(0, &["loses its owner", "mode 0640"]);
    let holders = demo.run(&["secret", "holders", "once", "--format", "json"]).json();
    let open = holders.as_array().unwrap().iter().filter(|row| row["never_confirmed"] == true);
    assert_eq!(open.map(|row| row["version"].as_u64().unwrap()).collect::<Vec<_>>(), [2], "v1 is replaced");
    let back = demo.feed(&["secret", "rotate", "once", "-", "--yes"], b"one");
    assert!(back.code == 0 && back.err.contains("the value was used before, in version 1"), "{}", back.err);
    demo.run(&["secret", "revoke", "once", "--yes"]).refused(1, &[&path]);
}

#[test]
fn a_value_is_not_erased_while_another_version_has_it() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"one").ok();
    demo.line("service create --name pinned --executor files --secret source=db@1,target=db").ok();
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"two").ok();
    demo.line("secret rollback db --yes").ok();
    demo.feed(&["secret", "rotate", "db", "-", "--erase-old", "--yes"], b"three").refused(124, &["v1", "pinned"]);
    demo.feed(&["secret", "rotate", "db", "-", "--erase-old", "--yes"], b"four").refused(124, &["v1", "pinned"]);

    demo.line("service rm pinned").ok();
    until("no version has the value", || {
        let versions = demo.line("secret versions db --format json").json();
        (versions[0]["state"] == "destroyed" && versions[2]["state"] == "destroyed").then_some(())
    });
}

#[test]
fn the_removal_of_a_stack_warns_of_a_rendered_file() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    demo.feed(&["secret", "create", "--label", "com.docker.stack.namespace=shop", "shop_db", "-"], b"one").ok();
    std::fs::write(path("template"), r#"{{ secret "shop_db" }}"#).unwrap();
    demo.run(&["render", &format!("{}:{}", path("template"), path("rendered"))]).ok();
    until("the service of `render` is gone", || demo.line("service ls -q").ok().is_empty().then_some(()));
    demo.line("stack rm shop")
        .refused(0, &["shop_db was removed, but its erasure is not confirmed", &path("rendered")]);
}
