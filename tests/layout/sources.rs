//! Reads the Rust files of the repository for the checks of this directory.

use std::path::{Path, PathBuf};

/// The top directory of the repository.
pub(crate) const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// All Rust files of the workspace with their texts, without generated code.
pub(crate) fn sources() -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for top in ["app", "core", "agent", "tests"] {
        collect_sources(&Path::new(ROOT).join(top), &mut files);
    }
    assert!(files.len() > 20, "too few source files were found");
    files
}

fn collect_sources(directory: &Path, files: &mut Vec<(PathBuf, String)>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            if !path.ends_with("generated") && !path.ends_with("target") {
                collect_sources(&path, files);
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            files.push((path, text));
        }
    }
}
