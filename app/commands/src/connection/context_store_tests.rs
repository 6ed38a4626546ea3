//! Tests which contexts are stored and refused, and that other users cannot read them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use wardroom_ca::{Clock, IssueRequest, NODE_LIFETIME, Role, Root, SystemClock};
use wardroom_keys::SeededRandom;

use super::*;

/// An operator bundle of a cluster that does not exist.
fn bundle() -> Bundle {
    let random = SeededRandom::new(1);
    let root = Root::create("c1", &SystemClock, &random).unwrap();
    let request =
        IssueRequest { node_id: "ada", role: Role::Viewer, lifetime: NODE_LIFETIME, now_ms: SystemClock.now_ms() };
    let issued = root.issue(&request, &random).unwrap();
    Bundle {
        name: "ada".into(),
        roots_pem: root.certificate_pem().into(),
        certificate_pem: issued.certificate_pem,
        key: issued.key,
        managers: vec!["a:2377".into()],
    }
}

fn managers() -> Host {
    Host::parse("wardroom://a:2377,b:2377").unwrap()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn only_the_owner_can_read_a_context_and_its_bundle() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path().join("config/wardroom");
    change(&folder, |contexts| contexts.add("prod", &managers(), Some(&bundle()))).unwrap();
    change(&folder, |contexts| contexts.select("prod")).unwrap();
    let contexts = Contexts::load(&folder).unwrap();
    assert_eq!(contexts.current(), Some("prod"));
    let context = contexts.get("prod").unwrap();
    assert_eq!(context.host, managers());
    let bundle = context.bundle.unwrap();
    assert_eq!(Bundle::read(&bundle).unwrap().name, "ada");
    assert_eq!((mode(&folder), mode(&folder.join(FILE)), mode(&bundle)), (0o700, 0o600, 0o600));
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 2, "no temporary file is left");

    change(&folder, |contexts| contexts.remove("prod")).unwrap();
    let contexts = Contexts::load(&folder).unwrap();
    assert_eq!((contexts.current(), contexts.names().len()), (None, 0));
    assert!(!bundle.exists(), "the bundle is removed with its context");
}

#[test]
fn the_hint_for_an_existing_name_says_how_to_replace_the_context() {
    let folder = tempfile::tempdir().unwrap();
    change(folder.path(), |contexts| contexts.add("a", &managers(), Some(&bundle()))).unwrap();
    let refused = change(folder.path(), |contexts| contexts.add("a", &managers(), Some(&bundle())));
    let hint = refused.unwrap_err().hint.unwrap();
    assert!(hint.contains("context use a") && hint.contains("context rm a"), "{hint}");
}

#[test]
fn unknown_fields_are_kept() {
    let folder = tempfile::tempdir().unwrap();
    let text = r#"{"format":1,"theme":"dark","contexts":{"a":{"host":"unix:///a","colour":"red"}}}"#;
    fs::write(folder.path().join(FILE), text).unwrap();
    set_mode(&folder.path().join(FILE), 0o600);
    change(folder.path(), |contexts| contexts.add("b", &managers(), Some(&bundle()))).unwrap();
    let written = fs::read_to_string(folder.path().join(FILE)).unwrap();
    assert!(written.contains("dark") && written.contains("red"), "{written}");
    assert_eq!(Contexts::load(folder.path()).unwrap().names(), ["a", "b"]);
}

#[test]
fn a_failed_change_writes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    change(folder.path(), |contexts| contexts.add("a", &managers(), Some(&bundle()))).unwrap();
    let before = fs::read(folder.path().join(FILE)).unwrap();
    let refused = change(folder.path(), |contexts| {
        contexts.remove("a")?;
        contexts.select("nope")
    });
    assert_eq!(refused.unwrap_err().exit, Exit::NotFound);
    assert_eq!(fs::read(folder.path().join(FILE)).unwrap(), before);
    assert!(Bundle::read(&folder.path().join("a.bundle")).is_ok());
}

#[test]
fn files_that_others_can_write_are_refused() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path().join("wardroom");
    change(&folder, |contexts| contexts.add("a", &managers(), Some(&bundle()))).unwrap();
    for (path, broken, fixed) in [(folder.join(FILE), 0o620, 0o600), (folder.clone(), 0o702, 0o700)] {
        set_mode(&path, broken);
        let report = Contexts::load(&folder).unwrap_err();
        assert!(report.message.contains("is writable by other users"), "{}", report.message);
        assert!(report.hint.unwrap().contains("chmod"));
        set_mode(&path, fixed);
        Contexts::load(&folder).unwrap();
    }
}

#[test]
fn an_empty_folder_that_others_can_write_gets_private_permissions() {
    let folder = tempfile::tempdir().unwrap();
    set_mode(folder.path(), 0o775);
    change(folder.path(), |contexts| contexts.add("a", &managers(), None)).unwrap();
    assert_eq!(fs::metadata(folder.path()).unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn damaged_and_newer_files_are_reported_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(FILE);
    for (text, words) in [
        ("", "JSON"),
        ("[]", "JSON"),
        ("{\"format\":2}", "supports only format 1"),
        ("{\"format\":\"x\"}", "invalid type: string"),
        ("{\"contexts\":[]}", "contexts"),
    ] {
        fs::write(&path, text).unwrap();
        set_mode(&path, 0o600);
        let report = change(folder.path(), |contexts| contexts.select(DEFAULT)).unwrap_err();
        assert!(report.message.contains(words), "{text}: {}", report.message);
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
    }
    for entry in [
        "{}",
        r#"{"host":"ftp://x"}"#,
        r#"{"host":"wardroom://a"}"#,
        r#"{"host":"wardroom://a","bundle":"../x"}"#,
        r#"{"host":"wardroom://a","bundle":"/etc/x"}"#,
    ] {
        fs::write(&path, format!("{{\"contexts\":{{\"a\":{entry}}}}}")).unwrap();
        let report = Contexts::load(folder.path()).unwrap().get("a").unwrap_err();
        assert!(report.hint.unwrap().contains("context rm"), "{entry}");
    }
}

#[test]
fn context_names_must_be_valid_file_names() {
    for fine in ["prod", "a", "eu-1.west_2+x"] {
        check_name(fine).unwrap();
    }
    for wrong in ["", "default", "../x", ".x", "a/b", "-a", "a b", "ü", &"x".repeat(65)] {
        assert_eq!(check_name(wrong).unwrap_err().exit, Exit::Usage, "{wrong}");
    }
}

#[test]
fn the_error_for_an_unknown_context_suggests_the_nearest_name() {
    let folder = tempfile::tempdir().unwrap();
    change(folder.path(), |contexts| contexts.add("production", &managers(), Some(&bundle()))).unwrap();
    let report = Contexts::load(folder.path()).unwrap().get("producton").unwrap_err();
    assert_eq!(report.exit, Exit::NotFound);
    assert!(report.hint.unwrap().contains("production"));
    let kept = fs::read(folder.path().join("production.bundle")).unwrap();
    let twice = change(folder.path(), |contexts| contexts.add("production", &managers(), Some(&bundle())));
    assert_eq!(twice.unwrap_err().exit, Exit::Conflict);
    let now = fs::read(folder.path().join("production.bundle")).unwrap();
    assert_eq!(now, kept, "the file is not changed");
}

#[test]
fn the_folder_follows_xdg() {
    let with = |pairs: &'static [(&str, &str)]| {
        config_dir(&move |name| pairs.iter().find(|(key, _)| *key == name).map(|(_, value)| OsString::from(value)))
    };
    assert_eq!(with(&[("XDG_CONFIG_HOME", "/c"), ("HOME", "/h")]), Some("/c/wardroom".into()));
    assert_eq!(with(&[("XDG_CONFIG_HOME", "c"), ("HOME", "/h")]), Some("/h/.config/wardroom".into()));
    assert_eq!(with(&[]), None);
}

#[test]
fn a_file_that_is_too_large_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(FILE);
    fs::write(&path, " ".repeat(1024 * 1024) + "{}").unwrap();
    set_mode(&path, 0o600);
    let report = Contexts::load(folder.path()).err().unwrap();
    assert!(report.message.ends_with("it is larger than 1 MiB"), "{}", report.message);
}
