//! Checks the dependencies of each crate with `cargo metadata`: on other crates of the workspace, and on certain
//! libraries.

use std::collections::{BTreeMap, BTreeSet};

use crate::cargo::members;

/// The normal dependencies of each member, by package name.
fn direct_dependencies() -> BTreeMap<String, BTreeSet<String>> {
    // `wardroom-features` lists libraries only to select their features, and does not use them.
    let users = members().into_iter().filter(|member| member.name != "wardroom-features");
    users.map(|member| (member.name, member.dependencies)).collect()
}

#[test]
fn crates_depend_only_on_the_allowed_crates() {
    let allowed: BTreeMap<&str, &[&str]> = BTreeMap::from([
        ("wardroom", &["api", "ca", "cli", "commands", "console", "keys", "report", "manager", "agent", "node"][..]),
        ("wardroom-console", &["api", "commands", "keys", "report", "spec", "view"][..]),
        (
            "wardroom-commands",
            // Not the agent: each change there would rebuild the commands and the console.
            &["api", "ca", "docker", "engine", "keys", "report", "scan", "sources", "spec", "template", "view"][..],
        ),
        ("wardroom-spec", &["api", "docker", "engine", "keys", "report", "view"][..]),
        (
            "wardroom-cli",
            &[
                "agent", "api", "ca", "commands", "docker", "engine", "keys", "report", "scan", "sources", "spec",
                "template", "view",
            ][..],
        ),
        (
            "wardroom-node",
            &["api", "agent", "ca", "docker", "engine", "keys", "log", "manager", "report", "sources", "view"][..],
        ),
        ("wardroom-view", &["api"][..]),
        ("wardroom-scan", &["api"][..]),
        ("wardroom-report", &["api"][..]),
        ("wardroom-agent", &["api", "ca", "docker", "engine", "keys", "template"][..]),
        ("wardroom-manager", &["api", "state", "keys", "log", "ca", "view"][..]),
        ("wardroom-log", &["keys"][..]),
        // Only tests may depend on it.
        ("wardroom-log-testing", &["keys", "log"][..]),
        ("wardroom-ca", &["keys"][..]),
        ("wardroom-docker", &["api", "engine", "keys"][..]),
        ("wardroom-engine", &["api", "keys"][..]),
        ("wardroom-sources", &["keys"][..]),
        ("wardroom-api", &["records", "text"][..]),
        ("wardroom-api-generator", &[][..]),
        ("wardroom-template", &[][..]),
        ("wardroom-text", &[][..]),
        ("wardroom-state", &["records", "text"][..]),
        ("wardroom-records", &[][..]),
        ("wardroom-keys", &[][..]),
        ("wardroom-tests", &["workbench"][..]),
        ("wardroom-workbench", &[][..]),
    ]);
    for (package, dependencies) in direct_dependencies() {
        if package == "wardroom-simulation" {
            continue;
        }
        let allowed = allowed[package.as_str()];
        for dependency in dependencies.iter().filter_map(|name| name.strip_prefix("wardroom-")) {
            assert!(allowed.contains(&dependency), "{package} -> {dependency} is not an allowed dependency");
        }
    }
}

#[test]
fn libraries_are_used_only_by_the_allowed_crates() {
    let restrictions: &[(&str, &[&str])] = &[
        ("ratatui", &["wardroom-console"]),
        ("crossterm", &["wardroom-console"]),
        ("clap", &["wardroom", "wardroom-cli", "wardroom-commands", "wardroom-console"]),
        ("saphyr", &["wardroom-spec"]),
        ("saphyr-parser", &["wardroom-spec"]),
        ("openraft", &["wardroom-manager"]),
        // The tests contain a second implementation of the keyring format.
        ("chacha20poly1305", &["wardroom-keys", "wardroom-tests"]),
        ("hkdf", &["wardroom-keys", "wardroom-tests"]),
        // Requests to AWS are signed with HMAC.
        ("hmac", &["wardroom-keys", "wardroom-sources"]),
        ("vsss-rs", &["wardroom-keys"]),
        ("rcgen", &["wardroom-ca", "wardroom-sources"]),
        ("x509-parser", &["wardroom-ca", "wardroom-sources"]),
        // The cluster's own certificates and the trust in outside servers are handled separately.
        ("rustls", &["wardroom-ca", "wardroom-sources", "wardroom-docker", "wardroom-engine"]),
        ("gotmpl", &["wardroom-agent", "wardroom-cli", "wardroom-commands", "wardroom-template"]),
        ("uzers", &["wardroom-agent", "wardroom-cli", "wardroom-manager"]),
    ];
    let direct = direct_dependencies();
    for (library, allowed_crates) in restrictions {
        for (package, dependencies) in &direct {
            assert!(
                !dependencies.contains(*library) || allowed_crates.contains(&package.as_str()),
                "only {allowed_crates:?} may use {library}, but {package} does"
            );
        }
    }
}

#[test]
fn the_state_machine_uses_no_io_library() {
    let direct = direct_dependencies();
    for forbidden in ["tokio", "rand", "getrandom", "rustix", "tracing", "tempfile", "tonic"] {
        assert!(
            !direct["wardroom-state"].contains(forbidden),
            "wardroom-state does no I/O and may not depend on {forbidden}"
        );
    }
}

/// The value of a line `key = "value"` in a package's block of `Cargo.lock`.
fn lock_field<'a>(block: &'a str, key: &str) -> Option<&'a str> {
    block.lines().find_map(|line| line.strip_prefix(key)?.trim().strip_prefix("= \"")?.strip_suffix('"'))
}

/// All versions of a package in the text of `Cargo.lock`.
fn locked_versions<'a>(lock: &'a str, package: &str) -> Vec<&'a str> {
    let blocks = lock.split("[[package]]").filter(|block| lock_field(block, "name") == Some(package));
    blocks.filter_map(|block| lock_field(block, "version")).collect()
}

#[test]
fn known_bad_versions_are_not_used() {
    let lock = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.lock")).unwrap();
    assert_eq!(locked_versions(&lock, "openraft"), ["0.9.26"], "older versions can lose committed data");
    assert_eq!(locked_versions(&lock, "ratatui-core").len(), 1, "types of two versions of ratatui are not compatible");
    assert_eq!(locked_versions(&lock, "rustls").len(), 1);
    assert!(locked_versions(&lock, "sharks").is_empty(), "RUSTSEC-2024-0398");
    assert!(locked_versions(&lock, "tui-textarea").is_empty(), "use its successor ratatui-textarea");
}
