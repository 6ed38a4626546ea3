//! Checks how the workspace is built: all commands select the same features of each library, and a release optimizes
//! every crate.

use std::collections::BTreeSet;

use crate::cargo::{cargo, members};
use crate::sources::ROOT;

/// The members that are not default members. `cargo test` has not downloaded their libraries.
const ONLY_FOR_SYSTEM_TESTS: [&str; 2] = ["wardroom-api-generator", "wardroom-simulation"];

/// Each library that cargo compiles with these options, with its version and features.
fn libraries(options: &[&str]) -> BTreeSet<String> {
    let tree = cargo(&[&["tree", "--prefix=none", "--format={p} with features [{f}]"], options].concat()).ok();
    let lines = tree.lines().filter(|line| !line.is_empty() && !line.starts_with("wardroom"));
    lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn a_build_and_the_tests_of_one_package_share_the_libraries_of_all_tests() {
    let of_all_tests = libraries(&[]);
    assert!(of_all_tests.len() > 100, "too few libraries were found: {of_all_tests:?}");
    let mut selections = vec!["--edges=no-dev".to_owned()];
    for member in members() {
        if !ONLY_FOR_SYSTEM_TESTS.contains(&member.name.as_str()) {
            selections.push(format!("--package={}", member.name));
        }
    }
    for selection in selections {
        let selected = libraries(&[&selection]);
        let recompiled: Vec<_> = selected.difference(&of_all_tests).collect();
        assert!(
            recompiled.is_empty(),
            "{selection} compiles these again; add the features that `cargo tree --edges features --invert NAME` \
             shows for them to tests/features/Cargo.toml: {recompiled:#?}"
        );
    }
}

/// The profile `dist` would inherit a level that `release` sets for a single crate, in place of its own.
#[test]
fn the_released_binary_has_every_crate_at_the_highest_level() {
    let manifest = std::fs::read_to_string(format!("{ROOT}/Cargo.toml")).unwrap();
    let (_, optimized_profiles) = manifest.split_once("[profile.release]").unwrap();
    let mut levels = optimized_profiles.lines().filter(|line| line.contains("opt-level"));
    assert!(levels.all(|line| line.starts_with("opt-level")), "only `dev` may set a level for a single crate");
}
