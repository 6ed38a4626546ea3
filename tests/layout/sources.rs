//! Reads the Rust files of the repository for the checks of this folder.

use std::path::{Path, PathBuf};

/// The top folder of the repository.
pub(crate) const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// All Rust files of the workspace with their texts, without generated code.
pub(crate) fn sources() -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for top in ["app", "core", "agent", "tests"] {
        walk(&Path::new(ROOT).join(top), &mut found);
    }
    assert!(found.len() > 20, "too few source files were found");
    found
}

fn walk(folder: &Path, found: &mut Vec<(PathBuf, String)>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            if path.file_name().is_none_or(|name| name != "generated" && name != "target") {
                walk(&path, found);
            }
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            found.push((path, text));
        }
    }
}
